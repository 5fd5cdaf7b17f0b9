//! Tests the routes that are exempt from authentication, and what variables and backends see of a client's identity.

use config::{ACME_CHALLENGE_PATH, AuthExemption, Kind, PolicyName, ResourceId, RouteAction};
use serde_json::{Value, json};

use super::{ALI, Guarded, guarded_route, lines, login};
use crate::fixture::{policy_name, pool_name, raw};

fn exempt_route(name: PolicyName, exemption: AuthExemption) -> RouteAction {
    RouteAction { policies: vec![name.clone()], auth_exemptions: vec![(name, exemption)], ..guarded_route() }
}

fn external(response_headers: &[&str]) -> Value {
    json!({"pool": pool_name("auth"), "target": [{"text": "/check"}], "responseHeaders": response_headers})
}

fn jwt() -> Value {
    let keys = json!({"remote": {"pool": pool_name("auth"), "host": "id.example", "target": "/"}});
    json!({"issuer": "a", "audiences": ["a"], "keys": keys, "claimHeaders": [["sub", "x-role"]]})
}

#[tokio::test]
async fn only_a_read_of_one_acme_token_skips_any_method() {
    let mut guarded = Guarded::new().await;
    guarded.routes(vec![("/", exempt_route(policy_name("p"), AuthExemption::AcmeChallenges))]).await;
    let basic = json!({"users": guarded.fixture.write_key(ALI)});

    for body in [json!({"basic": basic}), json!({"jwt": jwt()}), json!({"external": external(&[])})] {
        guarded.set_policy(body.clone()).await;
        let status = async |method, rest| {
            guarded.fetch(1, &format!("{method} {ACME_CHALLENGE_PATH}{rest}"), &["X-Status: 401"]).await.status
        };
        assert_eq!(status("GET", "/a-B_9").await, 200, "{body}");
        for method in ["POST", "PUT", "DELETE", "OPTIONS"] {
            assert_eq!(status(method, "/a").await, 401, "{body}: {method}");
        }
        for rest in ["", "/", "a", "/a/", "/a/b", "/a%2Fb", "/a;b", "/a?b", "/a.php", "/b/../a"] {
            assert_eq!(status("GET", rest).await, 401, "{body}: {rest}");
        }
    }
    assert!(AuthExemption::AcmeChallenges.covers("HEAD", &format!("{ACME_CHALLENGE_PATH}/a")));
}

#[tokio::test]
async fn an_exempt_route_keeps_the_other_checks_and_serves_no_alias_of_a_protected_path() {
    let mut guarded = Guarded::new().await;
    guarded.routes(vec![("/", exempt_route(policy_name("p"), AuthExemption::All)), ("/admin", guarded_route())]).await;
    let limits =
        json!({"rates": [{"requests": 1, "seconds": 3600, "burst": 0}], "status": 429, "key": {"claim": "sub"}});
    guarded.set_policy(json!({"jwt": jwt(), "satisfy": "any", "allow": ["127.0.0.2/31"], "limits": limits})).await;

    for (client, path, status) in [(1, "/", 403), (2, "/", 200), (2, "/", 429), (3, "/ADMIN", 400), (3, "/", 200)] {
        assert_eq!(guarded.fetch(client, &format!("GET {path}"), &[]).await.status, status, "{client} {path}");
    }
}

#[tokio::test]
async fn no_variable_or_backend_sees_a_forged_identity_or_the_password() {
    let mut guarded = Guarded::new().await;
    let copy = json!([{"header": "x-user"}, {"header": "x-role"}, {"header": "authorization"}, {"header": "x-other"}]);
    let of_fleet = json!([["x-of-fleet", copy]]);
    let options =
        json!({"underscoresInHeaders": true, "computedRequestHeaders": of_fleet, "computedResponseHeaders": of_fleet});
    guarded.listen(options).await;
    let body = json!({
        "satisfy": "any",
        "basic": {"users": guarded.fixture.write_key(ALI)},
        "jwt": jwt(),
        "external": external(&["x-user"]),
        "requestHeaders": guarded.fixture.write_key(&json!([["x-of-policy", copy]]).to_string()),
        "responseHeaders": [{"name": "x-of-policy", "value": copy}],
    });
    let name = PolicyName { variant: PolicyName::ROUTE_POLICY.to_owned(), ..policy_name("p") };
    let id = ResourceId { kind: Kind::Policy, name: name.to_name() };
    assert_eq!(guarded.fixture.commit([raw(id, None, &body.to_string())]).await.not_live, []);

    let headers = [&login("ali:open sesame"), "X-User: forged", "X_User: forged", "X-Role: forged", "X-Other: kept"];
    for route in [
        RouteAction { policies: vec![name.clone()], ..guarded_route() },
        exempt_route(name.clone(), AuthExemption::AcmeChallenges),
        exempt_route(name.clone(), AuthExemption::All),
    ] {
        guarded.routes(vec![("/", route.clone())]).await;
        let reply = guarded.fetch(1, &format!("GET {ACME_CHALLENGE_PATH}/a"), &headers).await;
        assert!(!reply.body.contains("forged") && !reply.body.contains("Basic"), "{route:?}: {}", reply.body);
        for name in ["x-of-fleet", "x-of-policy"] {
            assert_eq!(reply.upstream_header(name), ["kept"], "{route:?}: {name}");
            assert_eq!(lines(&reply, name), ["kept"], "{route:?}: {name}");
        }
    }
}

#[tokio::test]
async fn only_an_exempt_backend_keeps_the_credentials_that_a_service_may_replace() {
    let mut guarded = Guarded::new().await;
    guarded.routes(vec![("/", guarded_route()), ("/login", exempt_route(policy_name("p"), AuthExemption::All))]).await;
    guarded.set_policy(json!({"external": external(&["authorization", "cookie"])})).await;
    guarded.listen(json!({"computedRequestHeaders": [["x-token", [{"header": "authorization"}]]]})).await;

    for (line, expected) in [("GET /", ["", ""]), ("GET /login", ["Basic YTpi", "a=1"])] {
        let reply = guarded.fetch(1, line, &["Authorization: Basic YTpi", "Cookie: a=1"]).await;
        assert_eq!(["authorization", "cookie"].map(|name| reply.upstream_header(name).concat()), expected, "{line}");
    }
    let subrequest = guarded.requested.try_recv().unwrap();
    assert_eq!(super::values(&subrequest, "x-token"), ["Basic YTpi"], "variables for the service see them");
}

#[tokio::test]
async fn no_variable_for_another_service_has_the_password_of_a_policy() {
    let mut guarded = Guarded::new().await;
    guarded.listen(json!({"computedRequestHeaders": [["x-token", [{"header": "authorization"}]]]})).await;
    guarded.set_policy(json!({"external": external(&[])})).await;
    let variant = PolicyName::ROUTE_POLICY.to_owned();
    let required = PolicyName { namespace: "platform".to_owned(), variant, ..policy_name("p") };
    let body = json!({"basic": {"users": guarded.fixture.write_key(ALI)}});
    let id = ResourceId { kind: Kind::Policy, name: required.to_name() };
    guarded.fixture.commit([raw(id, None, &body.to_string())]).await;
    guarded.routes(vec![("/", RouteAction { policies: vec![required, policy_name("p")], ..guarded_route() })]).await;

    assert_eq!(guarded.get(&[&login("ali:open sesame")]).await.status, 200);
    let subrequest = guarded.requested.try_recv().unwrap();
    assert!(!subrequest.contains("Basic"), "{subrequest}");
}

#[tokio::test]
async fn another_spelling_of_a_protected_acme_path_does_not_reach_an_open_route() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(json!({"jwt": jwt()})).await;
    let open = RouteAction { policies: Vec::new(), ..guarded_route() };
    let exempt = exempt_route(policy_name("p"), AuthExemption::AcmeChallenges);
    guarded.routes(vec![("/", open), (ACME_CHALLENGE_PATH, exempt)]).await;
    for (path, status) in [("acme-challenge/Token", 200), ("acme-challenge/a/b", 401), ("ACME-challenge/a/b", 400)] {
        assert_eq!(guarded.fetch(1, &format!("GET /.well-known/{path}"), &[]).await.status, status, "{path}");
    }
}
