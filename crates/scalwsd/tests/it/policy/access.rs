//! Tests IP lists, `satisfy`, and the order of policy checks.

use config::{Action, RouteAction, ToHttps};
use scalwsd::telemetry::access_log::Destination;
use serde_json::json;

use super::{ALI, Guarded, guarded_route, lines, login, request};
use crate::client::{Tls, send, until};
use crate::fixture::{Fixture, fragment, host, policy, policy_name, pool_name, terminate};

#[tokio::test]
async fn deny_overrides_allow_and_an_empty_allow_list_denies_all() {
    let mut guarded = Guarded::new().await;
    for (body, expected) in [
        (json!({"allow": ["127.0.0.2/31"]}), [403, 200, 200]),
        (json!({"allow": ["127.0.0.2/31"], "deny": ["127.0.0.3/32"], "satisfy": "any"}), [403, 200, 403]),
        (json!({"deny": ["127.0.0.3/32"], "satisfy": "any"}), [200, 200, 403]),
        (json!({"allow": []}), [403, 403, 403]),
    ] {
        guarded.set_policy(body.clone()).await;
        for (client, expected) in (1..).zip(expected) {
            let reply = guarded.fetch(client, "GET /", &["X-Forwarded-For: 127.0.0.2"]).await;
            assert_eq!(reply.status, expected, "client {client} of {body}");
        }
    }
    assert_eq!((guarded.backend.requests(), guarded.denied("address")), (5, 7));
}

#[tokio::test]
async fn satisfy_combines_controls_and_always_strips_credentials() {
    let mut guarded = Guarded::new().await;
    let basic = json!({"users": guarded.fixture.write_key(ALI)});
    let external = json!({"pool": pool_name("auth"), "target": [], "responseHeaders": ["x-role"]});
    // The expected statuses when the service returns 200, 401, 403 and 502.
    for (satisfy, listed, password, expected) in [
        ("all", true, true, [200, 401, 403, 500]),
        ("all", true, false, [401; 4]),
        ("all", false, true, [403; 4]),
        ("all", false, false, [403; 4]),
        ("any", true, true, [200; 4]),
        ("any", true, false, [200; 4]),
        ("any", false, true, [200; 4]),
        ("any", false, false, [200, 401, 401, 500]),
    ] {
        guarded
            .set_policy(json!({"allow": ["127.0.0.2/32"], "basic": basic, "external": external, "satisfy": satisfy}))
            .await;
        let login = login(if password { "ali:open sesame" } else { "ali:open barley" });
        for (response, expected) in [200, 401, 403, 502].into_iter().zip(expected) {
            let headers = [&login, &format!("X-Status: {response}"), "X-Role: forged"];
            let reply = guarded.fetch(1 + u8::from(listed), "GET /", &headers).await;
            assert_eq!(reply.status, expected, "{satisfy}: listed {listed}, password {password}, service {response}");
            assert!(!reply.body.contains("forged") && !reply.body.contains("authorization"), "{reply:?}");
        }
    }
    assert_eq!(lines(&guarded.get(&["X-Status: 401"]).await, "www-authenticate"), ["Basic realm=\"\"", "Bearer"]);
}

#[tokio::test]
async fn every_policy_must_agree_before_a_redirect_but_not_before_the_one_to_https() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(json!({"allow": ["127.0.0.0/8"], "satisfy": "any"})).await;
    guarded.fixture.commit([policy("second", &json!({"allow": ["127.0.0.2/32"]}))]).await;
    let action: Action = serde_json::from_value(json!({"redirect": {"status": 301, "host": "b.example"}})).unwrap();
    let moved = RouteAction { action, policies: ["p", "second"].map(policy_name).into(), ..guarded_route() };
    let to_https = Some(ToHttps { status: 308, port: 443, trim_slash: false });
    guarded.routes(vec![("/", moved.clone()), ("/tls", RouteAction { to_https, tls_only: true, ..moved })]).await;
    for (client, line, expected) in [(1, "GET /", 403), (2, "GET /", 301), (1, "GET /tls", 308)] {
        assert_eq!(guarded.fetch(client, line, &[]).await.status, expected, "{line} of client {client}");
    }
}

#[tokio::test]
async fn tls_only_ignores_forwarded_headers() {
    let mut guarded = Guarded::new().await;
    guarded.listen(json!({"forwarded": {"trusted": ["127.0.0.0/8"]}})).await;
    let (http, https) = (guarded.fixture.http, guarded.fixture.https);
    let routes = vec![("/", RouteAction { tls_only: true, ..guarded_route() }), ("/plain", guarded_route())];
    guarded
        .fixture
        .commit([host(https, "a.example", terminate(&[])), fragment(&[http, https], "a.example", routes)])
        .await;
    let claim = ["X-Forwarded-Proto: https"];
    assert_eq!(
        guarded.fetch(1, "GET /plain", &claim).await.upstream_header("x-forwarded-proto"),
        ["https"],
        "the peer is not trusted"
    );
    assert_eq!((guarded.get(&claim).await.status, guarded.denied("tls_only")), (403, 1));
    let mut stream = Tls::default().connect(https, Some("a.example")).await.unwrap();
    assert_eq!(send(&mut stream, &request("GET /", &[])).await.status, 200);
}

#[tokio::test]
async fn the_denial_reason_is_logged_but_not_returned() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut guarded = Guarded::on(Fixture::with_log(Destination::File(log.path().into())).await).await;
    guarded.set_policy(json!({"basic": {"users": guarded.fixture.write_key(ALI)}})).await;
    assert_eq!(guarded.get(&[&login("cassim:open barley")]).await.body, "401 Unauthorized\n");
    let read = || std::fs::read_to_string(log.path()).unwrap();
    until(|| read().ends_with('\n')).await;
    assert!(read().contains(r#""why":"no such user""#) && !read().contains("barley"), "{}", read());
}

#[tokio::test]
async fn an_ambiguous_path_is_served_unless_it_bypasses_a_check() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(json!({"allow": ["127.0.0.2/32"]})).await;
    let open = RouteAction { policies: Vec::new(), ..guarded_route() };
    let to_https = Some(ToHttps { status: 308, port: 443, trim_slash: false });
    guarded
        .routes(vec![
            ("/list", guarded_route()),
            ("/tls", RouteAction { tls_only: true, ..open.clone() }),
            ("/https", RouteAction { to_https, ..open.clone() }),
            ("/missing", RouteAction { policies: vec![policy_name("missing")], ..open.clone() }),
            ("/refused", RouteAction::of(Action::Respond(503))),
            ("/open", open.clone()),
            ("/", open),
        ])
        .await;
    for (name, status) in [("list", 403), ("tls", 403), ("https", 308), ("missing", 503), ("refused", 503)] {
        for (spelling, status) in [("//@", status), ("/@%2Fx", status), ("/@;v", 400), ("/@%5Cx", 400), ("/@%0A", 400)]
        {
            let path = spelling.replace('@', name);
            assert_eq!(guarded.fetch(1, &format!("GET {path}"), &[]).await.status, status, "{path}");
        }
    }
    assert_eq!(guarded.backend.requests(), 0);
    for (client, path) in [(1, "//open/x"), (1, "/open;jsessionid=1"), (1, "/open%0d%0a%1F"), (2, "//list")] {
        assert_eq!(guarded.fetch(client, &format!("GET {path}"), &[]).await.echo()["target"], path);
    }
}

#[tokio::test]
async fn a_method_that_a_backend_could_convert_to_upper_case_reaches_no_route() {
    let guarded = Guarded::new().await;
    for (method, status) in [("delete", 400), ("DELETe", 400), ("DELETE", 200), ("VERSION-CONTROL", 200)] {
        assert_eq!(guarded.fetch(1, &format!("{method} /"), &[]).await.status, status, "{method}");
    }
}
