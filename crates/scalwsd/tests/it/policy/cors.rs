//! Tests CORS.

use config::{Action, Body, FragmentBody, Kind, Method, PathMatch};
use serde_json::{Value, json};

use super::{ALI, Guarded, UPGRADE, UPGRADED, guarded_route, lines};
use crate::backend::refusing;
use crate::fixture::{act, claims, forward_to, fragment_id, put};

const ALLOWED_ORIGIN: &str = "Origin: https://x.b.example";
const OTHER_ORIGIN: &str = "Origin: https://evil.example";
const PREFLIGHT: &str = "Access-Control-Request-Method: PUT";
const ALLOWED: &str = "access-control-allow-origin";

fn cors(origin: &str) -> Value {
    json!({"origins": [origin], "methods": "PUT", "headers": "X-A", "expose": "X-B", "credentials": true, "maxAge": 7})
}

#[tokio::test]
async fn only_the_preflight_of_an_allowed_origin_needs_no_password() {
    let mut guarded = Guarded::new().await;
    let basic = json!({"users": guarded.fixture.write_key(ALI)});
    let (listed, friend) = ("https://*.b.example", Some("https://x.b.example"));
    for (origins, client, line, headers, expected) in [
        (listed, 1, "OPTIONS /", &[ALLOWED_ORIGIN, PREFLIGHT][..], (204, friend)),
        (listed, 2, "OPTIONS /", &[ALLOWED_ORIGIN, PREFLIGHT], (403, friend)),
        (listed, 1, "OPTIONS /", &[ALLOWED_ORIGIN], (401, friend)),
        (listed, 1, "GET /", &[ALLOWED_ORIGIN, PREFLIGHT], (401, friend)),
        (listed, 1, "OPTIONS /", &[OTHER_ORIGIN, PREFLIGHT], (401, None)),
        ("*", 1, "OPTIONS /", &[OTHER_ORIGIN, PREFLIGHT], (204, Some("*"))),
        ("*", 1, "OPTIONS /", &[PREFLIGHT], (401, Some("*"))),
    ] {
        guarded.set_policy(json!({"cors": cors(origins), "basic": basic, "deny": ["127.0.0.2/32"]})).await;
        let reply = guarded.fetch(client, line, headers).await;
        assert_eq!(
            (reply.status, reply.header(ALLOWED)),
            expected,
            "{line} {headers:?} of client {client} for {origins}"
        );
        assert_eq!(reply.header("vary"), (origins != "*").then_some("Origin"));
    }
    let reply = guarded.fetch(1, "OPTIONS /", &[ALLOWED_ORIGIN, PREFLIGHT]).await;
    let reported = ["allow-methods", "allow-headers", "expose-headers", "allow-credentials", "max-age"];
    assert_eq!(
        reported.map(|name| reply.header(&format!("access-control-{name}"))),
        ["PUT", "X-A", "X-B", "true", "7"].map(Some)
    );
    assert_eq!(guarded.backend.requests(), 0);
}

#[tokio::test]
async fn a_backend_grants_no_origin_of_its_own_and_keeps_its_vary() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(json!({"cors": cors("https://x.b.example")})).await;
    guarded.app_responds("404 X\r\nContent-Length: 0\r\nVary: Accept\r\nAccess-Control-Allow-Origin: *").await;
    for (origin, expected) in [(ALLOWED_ORIGIN, vec!["https://x.b.example"]), (OTHER_ORIGIN, vec![])] {
        let reply = guarded.get(&[origin]).await;
        assert_eq!((lines(&reply, ALLOWED), lines(&reply, "vary")), (expected, vec!["Accept", "Origin"]), "{origin}");
    }
}

#[tokio::test]
async fn a_switch_of_protocols_a_denial_and_an_error_of_the_proxy_are_decorated_once() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(json!({"cors": cors("*"), "deny": ["127.0.0.2/32"]})).await;
    let mut route = guarded_route();
    route.response_headers.add.push(("x-route".into(), "1".into()));
    guarded.routes(vec![("/", route)]).await;
    guarded.app_responds(UPGRADED).await;
    let switched = guarded.get(&[UPGRADE]).await;
    guarded.fixture.members("app", &[&refusing()]);
    for (reply, status) in [(switched, 101), (guarded.fetch(2, "GET /", &[]).await, 403), (guarded.get(&[]).await, 502)]
    {
        assert_eq!((reply.status, lines(&reply, ALLOWED), lines(&reply, "x-route")), (status, vec!["*"], vec!["1"]));
    }
}

fn gateway_cors(origins: &[&str], list: &str, credentials: bool) -> Value {
    json!({"cors": {
        "origins": origins, "methods": list, "headers": list, "expose": list, "credentials": credentials, "maxAge": 5,
        "gatewayApi": true,
    }})
}

#[tokio::test]
async fn the_gateway_api_answers_every_preflight_and_never_sends_a_star_with_credentials() {
    let mut guarded = Guarded::new().await;
    let origin = Some("https://x.b.example");
    for (origins, list, credentials, expected) in [
        (&["*"][..], "*", true, [origin, Some("PUT"), Some("x-a, x-b"), Some("server"), Some("true")]),
        (&["*"], "*", false, [origin, Some("*"), Some("*"), Some("*"), None]),
        (&["https://*.example:443"], "A,B", true, [origin, Some("A,B"), Some("A,B"), Some("A,B"), Some("true")]),
        (&["https://*"], "", false, [origin, None, None, None, None]),
        (&["http://*"], "*", true, [None; 5]),
        (&[], "*", true, [None; 5]),
    ] {
        guarded.set_policy(gateway_cors(origins, list, credentials)).await;
        let reply = guarded
            .fetch(1, "OPTIONS /", &[ALLOWED_ORIGIN, PREFLIGHT, "Access-Control-Request-Headers: x-a, x-b"])
            .await;
        let names = ["allow-origin", "allow-methods", "allow-headers", "expose-headers", "allow-credentials"];
        assert_eq!(names.map(|name| reply.header(&format!("access-control-{name}"))), expected, "{origins:?} {list}");
        assert_eq!((reply.status, reply.header("vary"), guarded.backend.requests()), (204, Some("Origin"), 0));
    }
    guarded.set_policy(gateway_cors(&["*"], "*", true)).await;
    let reply = guarded.get(&[ALLOWED_ORIGIN]).await;
    assert!(reply.header("access-control-expose-headers").unwrap().contains("x-backend"), "{reply:?}");
    assert_eq!((reply.header(ALLOWED), reply.header("access-control-allow-methods")), (origin, None));
}

#[tokio::test]
async fn a_gateway_preflight_skips_authentication_but_not_an_earlier_allow_list() {
    let mut guarded = Guarded::new().await;
    let fleet = json!({"allow": ["127.0.0.1/32"], "basic": {"users": guarded.fixture.write_key(ALI)}});
    guarded.fixture.commit([crate::fixture::policy("fleet", &fleet)]).await;
    guarded.set_policy(gateway_cors(&["*"], "*", false)).await;
    let mut route = guarded_route();
    route.policies.insert(0, crate::fixture::policy_name("fleet"));
    guarded.routes(vec![("/", route)]).await;
    for (client, status) in [(1, 204), (2, 403)] {
        assert_eq!(guarded.fetch(client, "OPTIONS /", &[ALLOWED_ORIGIN, PREFLIGHT]).await.status, status);
    }
}

#[tokio::test]
async fn a_preflight_goes_to_the_route_of_its_method_only_if_that_has_cors_and_none_matches_options() {
    let mut guarded = Guarded::new().await;
    let mut settings = cors("https://*.b.example");
    settings["gatewayApi"] = json!(true);
    guarded.set_policy(json!({"cors": settings})).await;
    let plain = act(Action::Forward(forward_to("app")));
    let routes = [
        ("/cors", Some("PUT"), guarded_route()),
        ("/plain", Some("PUT"), plain.clone()),
        ("/explicit", Some("PUT"), guarded_route()),
        ("/explicit", Some("OPTIONS"), plain.clone()),
        ("/wide/cors", Some("PUT"), guarded_route()),
        ("/wide", None, plain),
    ];
    let paths = routes.clone().map(|(path, ..)| PathMatch::Prefix(path.to_owned()));
    let mut claims = claims(&[guarded.fixture.http], "a.example", &paths);
    for (claim, (_, method, _)) in claims.matches.iter_mut().zip(&routes) {
        claim.method = method.map(|method| Method(method.to_owned()));
    }
    let body = Body::Fragment(FragmentBody { actions: routes.map(|(.., action)| action).into() });
    guarded.fixture.commit([put(Kind::Fragment, fragment_id("a.example").name, Some(claims), &body)]).await;
    for (path, headers, status) in [
        ("/cors", &[ALLOWED_ORIGIN, PREFLIGHT][..], 204),
        ("/cors", &[PREFLIGHT], 404),
        ("/cors", &[ALLOWED_ORIGIN, "Access-Control-Request-Method: DELETE"], 404),
        ("/plain", &[ALLOWED_ORIGIN, PREFLIGHT], 404),
        ("/explicit", &[ALLOWED_ORIGIN, PREFLIGHT], 200),
        ("/wide/cors", &[ALLOWED_ORIGIN, PREFLIGHT], 204),
    ] {
        assert_eq!(guarded.fetch(1, &format!("OPTIONS {path}"), headers).await.status, status, "{path} {headers:?}");
    }
    assert_eq!(guarded.backend.requests(), 1);
}
