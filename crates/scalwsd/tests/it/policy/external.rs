//! Tests external authentication subrequests and the handling of their responses.

use config::{Action, ForwardAction, PathRewrite, RouteAction};
use http::Request;
use serde_json::{Value, json};

use super::{Guarded, UPGRADE, guarded_route, lines, request, values};
use crate::backend::refusing;
use crate::client::{H2, send};
use crate::fixture::{Edit, act, forward_to, pool_id, pool_name};

/// Returns a policy that calls `/check` on the pool `auth`, with `fields` overridden.
fn external_auth(fields: Value) -> Value {
    let mut external = json!({"pool": pool_name("auth"), "target": [{"text": "/check"}]});
    external.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    json!({"external": external})
}

#[tokio::test]
async fn the_subrequest_has_no_spoofed_headers() {
    let mut guarded = Guarded::new().await;
    guarded.listen(json!({"underscoresInHeaders": true})).await;
    let more = json!([["x-from", [{"header": "x-real-ip"}]], ["x-empty", []]]);
    guarded.set_policy(external_auth(json!({"host": "auth.example", "requestHeaders": more}))).await;
    let forged = "X-Original-URL X_Original_Method X-Original-Host X-Forwarded-Uri X-Forwarded-Proto X-Real-IP \
                  X-Auth-Request-Redirect X_From X-Empty Ssl-Client-Verify";
    let forged = forged.replace(' ', ": forged\r\n") + ": forged";
    let headers = [&forged, "Cookie: s=1", "Connection: x-original-url", "Content-Length: 4", "Proxy-Authorization: x"];
    let reply = send(&mut guarded.connect(2).await, &(request("PUT /public/../admin?q=1", &headers) + "body")).await;
    assert_eq!(reply.echo()["body"], "body");
    assert!(reply.upstream_header("proxy-authorization").is_empty());
    let head = guarded.requested.try_recv().unwrap();
    assert!(head.starts_with("GET /check ") && !head.contains("forged") && !head.contains("content-length"), "{head}");
    for (name, expected) in [
        ("host", "auth.example"),
        ("x-original-url", "http://a.example/admin?q=1"),
        ("x-original-method", "PUT"),
        ("x-auth-request-redirect", "/admin?q=1"),
        ("x-forwarded-for", "127.0.0.2"),
        ("x-forwarded-proto", "http"),
        ("proxy-authorization", "x"),
        ("x-from", "127.0.0.2"),
        ("cookie", "s=1"),
        ("x-request-id", &reply.upstream_header("x-request-id")[0]),
    ] {
        assert_eq!(values(&head, name), [expected], "{name}");
    }
    guarded.set_policy(external_auth(json!({"method": "POST"}))).await;
    guarded.get(&[UPGRADE]).await;
    let head = guarded.requested.try_recv().unwrap();
    assert!(head.starts_with("POST /check ") && !head.contains("upgrade"), "{head}");
}

#[tokio::test]
async fn the_cookies_of_an_http_2_client_reach_the_service_in_one_line() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(external_auth(json!({}))).await;
    let request = Request::get("http://a.example/").header("cookie", "a=1").header("cookie", "b=2");
    H2::over(guarded.connect(1).await).await.send(request.body(Default::default()).unwrap()).await;
    let head = guarded.requested.try_recv().unwrap();
    assert_eq!((values(&head, "cookie"), values(&head, "host")), (vec!["a=1; b=2"], vec!["a.example"]));
}

#[tokio::test]
async fn identity_headers_come_only_from_the_service() {
    let mut guarded = Guarded::new().await;
    guarded.listen(json!({"underscoresInHeaders": true})).await;
    guarded
        .set_policy(external_auth(
            json!({"responseHeaders": ["x-user", "x-forwarded-groups", "x-role", "authorization"]}),
        ))
        .await;
    let forged = [
        "X-User: forged",
        "X_User: forged",
        "X_Role: forged",
        "Authorization: forged",
        "Connection: x-user",
        "X_Kept: 1",
    ];
    let reply = guarded.get(&forged).await;
    assert!(!reply.body.contains("forged") && !reply.body.contains("x-unlisted"), "{reply:?}");
    assert_eq!(
        ["x-user", "x-forwarded-groups", "x_kept"].map(|name| reply.upstream_header(name).join("|")),
        ["ali", "one|two", "1"]
    );
    assert_eq!(
        values(&guarded.requested.try_recv().unwrap(), "authorization"),
        ["forged"],
        "the service judges the token"
    );
    let chunked = request("POST /", &["Transfer-Encoding: chunked", "Trailer: x-role, x-sum"]);
    let reply =
        send(&mut guarded.connect(1).await, &(chunked + "1\r\na\r\n0\r\nX-Role: forged\r\nX-Sum: 1\r\n\r\n")).await;
    assert_eq!(reply.echo()["trailers"], r#"{"x-sum": "1"}"#);
}

#[tokio::test]
async fn only_2xx_allows_a_request_even_with_error_pages() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(external_auth(json!({}))).await;
    let mut forward = forward_to("app");
    let pages = json!({"pool": pool_name("app"), "statuses": [401, 403, 404, 500, 502, 503]});
    forward.options.error_pages = serde_json::from_value(pages).unwrap();
    guarded.routes(vec![("/", RouteAction { action: Action::Forward(forward), ..guarded_route() })]).await;
    let odd = ["101", "302", "304", "404", "503", "no status"].map(|response| (response, 500));
    for (response, expected) in [("202", 200), ("401", 401), ("403", 403)].into_iter().chain(odd) {
        let reply = guarded.get(&[&format!("X-Status: {response}")]).await;
        assert_eq!(
            (reply.status, reply.header("www-authenticate")),
            (expected, (expected == 401).then_some("Bearer")),
            "{response}"
        );
        assert!(!reply.body.contains("secret"), "the service's body reached the client");
    }
    for members in [&[refusing().as_str()][..], &[]] {
        guarded.fixture.members("auth", members);
        assert_eq!(guarded.get(&[]).await.status, 500, "with the members {members:?}");
    }
    guarded.fixture.commit([Edit::Remove(pool_id("auth"))]).await;
    assert_eq!(guarded.get(&[]).await.status, 500, "without the pool");
    assert_eq!((guarded.backend.requests(), guarded.denied("external"), guarded.denied("external_error")), (1, 2, 9));
}

#[tokio::test]
async fn only_401_leads_to_the_sign_in_and_cookies_come_below_400_or_always() {
    let mut guarded = Guarded::new().await;
    let signin =
        json!({"origin": [{"text": "https://id.example"}], "target": [{"text": "/?rd="}, {"escaped": ["target"]}]});
    for (always, response, status, cookies) in
        [(false, 200, 200, "a=1 b=2"), (false, 401, 302, "a=1 b=2"), (false, 403, 403, ""), (true, 403, 403, "a=1 b=2")]
    {
        guarded.set_policy(external_auth(json!({"signin": signin, "alwaysSetCookie": always}))).await;
        let reply = guarded.fetch(1, "GET /a?b&c", &[&format!("X-Status: {response}")]).await;
        assert_eq!(
            (reply.status, &*lines(&reply, "set-cookie").join(" ")),
            (status, cookies),
            "{response}, always: {always}"
        );
        assert_eq!(reply.header("location"), (status == 302).then_some("https://id.example/?rd=%2Fa%3Fb%26c"));
    }
}

#[tokio::test]
async fn the_subrequest_path_cannot_be_traversed() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(external_auth(json!({"target": [{"text": "/check/"}, {"header": "x-team"}, "target"]}))).await;
    assert_eq!(guarded.fetch(1, "GET /health", &["X-Team: .."]).await.status, 500);
    assert_eq!(guarded.fetch(1, "GET /a/%2e%2e/health", &["X-Team: red"]).await.status, 200);
    assert_eq!(guarded.requested.try_recv().unwrap().lines().next(), Some("GET /check/red/health HTTP/1.1"));
}

#[tokio::test]
async fn a_same_host_subrequest_needs_an_unauthenticated_forward_route() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(external_auth(json!({"pool": null, "target": [{"text": "/oauth2/auth?a=1"}]}))).await;
    let (path, host) = (Some(PathRewrite::Prefix("/v2".into())), Some("inner.example".into()));
    let service = act(Action::Forward(ForwardAction { path, host, ..forward_to("auth") }));
    guarded.routes(vec![("/", guarded_route()), ("/oauth2", service)]).await;
    assert_eq!((guarded.get(&[]).await.status, guarded.get(&["X-Status: 401"]).await.status), (200, 401));
    let head = guarded.requested.try_recv().unwrap();
    assert_eq!(
        (head.lines().next(), values(&head, "host")),
        (Some("GET /v2/auth?a=1 HTTP/1.1"), vec!["inner.example"])
    );
    for (what, routes) in [
        ("the guarded route itself", vec![("/", guarded_route())]),
        ("a fixed 200", vec![("/", guarded_route()), ("/oauth2", act(Action::Respond(200)))]),
        ("no route", vec![("/app", guarded_route())]),
    ] {
        guarded.routes(routes).await;
        assert_eq!(guarded.fetch(1, "GET /app", &[]).await.status, 500, "the subrequest matches {what}");
    }
    assert_eq!(guarded.backend.requests(), 1);
}

#[tokio::test]
async fn the_spelling_of_a_path_does_not_select_another_same_host_service() {
    let mut guarded = Guarded::new().await;
    let service = || act(Action::Forward(forward_to("auth")));
    for (path, status) in [("/auth/admin", 200), ("/auth/ADMIN", 500), ("/auth/admin;x", 500), ("/auth/admin%5Cx", 500)]
    {
        guarded.set_policy(external_auth(json!({"pool": null, "target": [{"text": path}]}))).await;
        guarded.routes(vec![("/", guarded_route()), ("/auth", service()), ("/auth/admin", service())]).await;
        assert_eq!(guarded.get(&[]).await.status, status, "{path}");
    }
}

#[tokio::test]
async fn the_password_for_a_route_policy_reaches_no_policy_of_another_namespace() {
    let mut guarded = Guarded::new().await;
    let echo = json!([{"header": "authorization"}]);
    let mut tenant = external_auth(json!({}));
    tenant["responseHeaders"] = json!([{"name": "x-echo", "value": echo}]);
    tenant["rules"] = json!([{"when": [{"test": {"header": ["authorization", [{"prefix": "Basic"}]]}}, {"test": {"method": ["PUT"]}}], "status": 418}]);
    guarded.set_policy(tenant).await;
    let basic = json!({"basic": {"users": guarded.fixture.write_key(super::ALI)}}).to_string();
    let route_policy = config::PolicyName::ROUTE_POLICY;
    for (namespace, variant, exemption, is_visible) in [
        ("infra", route_policy.to_owned(), None, false),
        ("infra", route_policy.to_owned(), Some(config::AuthExemption::All), false),
        ("t", route_policy.to_owned(), None, true),
        // The policy of annotations: ingress-nginx sends this password to the global authentication service.
        ("infra", "access".to_owned(), None, true),
    ] {
        let name = config::PolicyName { namespace: namespace.to_owned(), name: "gateway".to_owned(), variant };
        let id = config::ResourceId { kind: config::Kind::Policy, name: name.to_name() };
        guarded.fixture.commit([crate::fixture::raw(id, None, &basic)]).await;
        let mut route = guarded_route();
        route.auth_exemptions.extend(exemption.map(|exemption| (name.clone(), exemption)));
        route.policies.insert(0, name);
        guarded.routes(vec![("/", route)]).await;

        let login = super::login("ali:open sesame");
        let reply = guarded.get(&[&login, "X-Other: 1"]).await;
        assert_eq!((reply.status, lines(&reply, "x-echo").len()), (200, 0));
        assert!(reply.upstream_header("authorization").is_empty());
        let subrequest = guarded.requested.recv().await.unwrap();
        assert_eq!(subrequest.contains("Basic"), is_visible, "{subrequest}");
        assert_eq!(values(&subrequest, "x-other"), ["1"], "only the password is hidden");
        assert_eq!(guarded.fetch(1, "PUT /", &[&login]).await.status, if is_visible { 418 } else { 200 });
        while guarded.requested.try_recv().is_ok() {}
    }
}

#[tokio::test]
async fn a_redirect_to_the_login_page_counts_as_a_failure_in_a_trial() {
    let mut guarded = Guarded::new().await;
    let signin = json!({"origin": [{"text": "https://id.example"}], "target": [{"text": "/"}]});
    guarded.set_policy(external_auth(json!({"signin": signin}))).await;
    guarded.app_responds("302 Found\r\nContent-Length: 0").await;
    let socket = guarded.fixture.dir.path().join("admin");
    tokio::spawn(guarded.fixture.worker.admin().serve(scalwsd::admin::bind(&socket).unwrap()));
    let mut admin = proxy_api::admin::AdminClient::connect(&socket).await.unwrap();

    // The first call starts the sampling.
    admin.sample_traffic().await.unwrap();
    for (header, has_failed) in [("X-Status: 200", false), ("X-Status: 401", true)] {
        assert_eq!(guarded.get(&[header]).await.status, 302);
        let sample = admin.sample_traffic().await.unwrap();
        assert_eq!(sample.hosts["a.example"].failed != 0, has_failed, "{header}");
    }
}
