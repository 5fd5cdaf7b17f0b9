//! Tests routing and actions, including resources that are not live.

use config::{Action, Kind, PathMatch, PolicyName, Redirect, RedirectPath, Share, ToHttps, UpstreamProtocol};
use proxy_api::admin::codes;

use crate::backend::Backend;
use crate::client::{Tls, get, send};
use crate::fixture::{
    Edit, Fixture, act, claims, forward_to, fragment, fragment_id, fragment_of, host, host_id, pool, pool_id,
    pool_name, raw, terminate,
};

#[tokio::test]
async fn unknown_hosts_and_routes_are_404_and_empty_pools_503() {
    let mut fixture = Fixture::new().await;
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 404);
    fixture.serve("a.example", &[], |_| {}).await;
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 503);
    let only = fragment(&[fixture.http], "b.example", vec![("/x", act(Action::Respond(204)))]);
    fixture.commit([host(fixture.http, "b.example", None), only]).await;
    assert_eq!(get(fixture.http, "b.example", "/x/y").await.status, 204);
    let missed = get(fixture.http, "b.example", "/y").await;
    assert_eq!((missed.status, missed.body.as_str()), (404, "404 Not Found\n"));
}

#[tokio::test]
async fn an_acme_challenge_is_served_before_routing_for_exactly_its_host_and_token() {
    let mut fixture = Fixture::new().await;
    let id = |owner: &str| {
        let name =
            config::ChallengeName { domain: "a.example".parse().unwrap(), token: "Tok".into(), owner: owner.into() };
        config::ResourceId { kind: Kind::Challenge, name: name.to_name() }
    };
    let challenge = |owner, text: &str| raw(id(owner), None, &format!(r#"{{"keyAuthorization":"{text}"}}"#));
    let denies = fragment(&[fixture.http], "a.example", vec![("/", act(Action::Respond(403)))]);
    let path = "/.well-known/acme-challenge/Tok";
    fixture.commit([challenge("old", "Tok.key"), challenge("new", "Tok.key")]).await;
    assert_eq!(get(fixture.http, "A.example:80", path).await.body, "Tok.key", "the host need not exist");
    fixture.commit([host(fixture.http, "a.example", None), denies, Edit::Remove(id("old"))]).await;
    assert_eq!(get(fixture.http, "a.example", path).await.body, "Tok.key");
    assert_eq!(get(fixture.http, "b.example", path).await.status, 404);
    for other in ["", "To", "tok", "Tok/", "Tokk", "Tok/../../../admin"] {
        let reply = get(fixture.http, "a.example", &format!("/.well-known/acme-challenge/{other}")).await;
        assert_eq!(reply.status, 403, "{other}");
    }
    assert_eq!(fixture.commit([challenge("new", "Tok.<b>")]).await.not_live[0].code, codes::INVALID);
    assert_eq!(get(fixture.http, "a.example", path).await.status, 403);
}

#[tokio::test]
async fn a_fragment_that_is_not_live_keeps_its_claims_and_returns_503() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let paths = [PathMatch::Prefix("/dead".to_owned())];
    let claims = claims(&[fixture.http], "a.example", &paths);
    let id = config::ResourceId {
        kind: Kind::Fragment,
        name: config::FragmentName {
            source: config::ObjectRef { kind: "Ingress".into(), namespace: "t".into(), name: "dead".into() },
            domain: "a.example".parse().unwrap(),
            variant: String::new(),
        }
        .to_name(),
    };
    let response = fixture.commit([raw(id.clone(), Some(claims), r#"{"actions":[{"action":{"teleport":{}}}]}"#)]).await;
    assert_eq!((response.not_live.len(), response.not_live[0].code.as_str()), (1, codes::UNSUPPORTED));
    assert_eq!(response.not_live[0].resource, id.to_string());
    assert_eq!(get(fixture.http, "a.example", "/dead/x").await.status, 503);
    assert_eq!(get(fixture.http, "a.example", "/alive").await.status, 200);
    let response = fixture.commit([Edit::Remove(id)]).await;
    assert_eq!(response.not_live, []);
    assert_eq!(get(fixture.http, "a.example", "/dead/x").await.status, 200);
}

#[tokio::test]
async fn an_invalid_regex_returns_503_for_its_literal_prefix() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.members("s", &[&backend.address]);
    let paths = [PathMatch::Regex("/ab(".to_owned()), PathMatch::Prefix("/".to_owned())];
    let forward = || act(Action::Forward(forward_to("s")));
    let edits = [
        pool("s", UpstreamProtocol::Http1),
        host(fixture.http, "a.example", None),
        fragment_of(&[fixture.http], "a.example", &paths, vec![forward(), forward()]),
    ];
    let response = fixture.commit(edits).await;
    assert_eq!(response.not_live[0].resource, fragment_id("a.example").to_string());
    assert!(response.not_live[0].message.starts_with("matches[0]"), "{:?}", response.not_live);
    assert_eq!(get(fixture.http, "a.example", "/c").await.status, 200);
    assert_eq!(get(fixture.http, "a.example", "/abc").await.status, 503);
}

#[tokio::test]
async fn a_missing_pool_returns_503_until_it_is_added() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.members("s", &[&backend.address]);
    let edits = [
        host(fixture.http, "a.example", None),
        fragment(&[fixture.http], "a.example", vec![("/", act(Action::Forward(forward_to("s"))))]),
    ];
    let response = fixture.commit(edits).await;
    assert_eq!(response.not_live[0].code, codes::MISSING);
    assert!(response.not_live[0].message.contains(&pool_id("s").to_string()), "{:?}", response.not_live);
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 503);
    let response = fixture.commit([pool("s", UpstreamProtocol::Http1)]).await;
    assert_eq!(response.not_live, []);
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 200);
    fixture.commit([raw(pool_id("s"), None, r#"{"members":{"nowhere":1}}"#)]).await;
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 503);
    let response = fixture.commit([Edit::Remove(pool_id("s"))]).await;
    assert_eq!((response.not_live.len(), response.not_live[0].code.as_str()), (1, codes::MISSING));
}

#[tokio::test]
async fn shares_without_weight_get_nothing_and_all_without_weight_is_500() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.members("s", &[&backend.address]);
    let shares = |weights: [u32; 2]| {
        let mut forward = forward_to("s");
        forward.shares = vec![
            Share::Pool { name: pool_name("s"), weight: weights[0] },
            Share::Status { status: 418, weight: weights[1] },
        ];
        act(Action::Forward(forward))
    };
    let routes = vec![("/pool", shares([5, 0])), ("/status", shares([0, 1])), ("/none", shares([0, 0]))];
    let edits = [
        pool("s", UpstreamProtocol::Http1),
        host(fixture.http, "a.example", None),
        fragment(&[fixture.http], "a.example", routes),
    ];
    fixture.commit(edits).await;
    for (path, status) in [("/pool", 200), ("/status", 418), ("/none", 500)] {
        assert_eq!(get(fixture.http, "a.example", path).await.status, status, "{path}");
    }
}

#[tokio::test]
async fn a_policy_is_never_skipped() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.members("s", &[&backend.address]);
    let policy = PolicyName { namespace: "t".to_owned(), name: "allow".to_owned(), variant: String::new() };
    let id = config::ResourceId { kind: Kind::Policy, name: policy.to_name() };
    let mut guarded = act(Action::Forward(forward_to("s")));
    guarded.policies = vec![policy];
    let edits = [
        pool("s", UpstreamProtocol::Http1),
        raw(id.clone(), None, r#"{"allow":["127.0.0.0/8"]}"#),
        host(fixture.http, "a.example", None),
        fragment(&[fixture.http], "a.example", vec![("/", guarded)]),
    ];
    fixture.commit(edits).await;
    for (what, edit, status) in [
        ("does not read", raw(id.clone(), None, r#"{"newer":true}"#), 503),
        ("is live", raw(id.clone(), None, "{}"), 200),
        ("is gone", Edit::Remove(id), 503),
    ] {
        assert_eq!(fixture.commit([edit]).await.not_live.is_empty(), status == 200, "the policy {what}");
        assert_eq!(get(fixture.http, "a.example", "/").await.status, status, "the policy {what}");
    }
    assert_eq!(backend.requests(), 1);
}

#[tokio::test]
async fn a_host_that_is_not_live_does_not_fall_back_to_a_wildcard() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("*.example", &[&backend.address], |_| {}).await;
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 200);
    let response = fixture.commit([raw(host_id(fixture.http, "a.example"), None, r#"{"owner":"t","more":1}"#)]).await;
    assert_eq!(response.not_live[0].code, codes::UNSUPPORTED);
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 503);
    assert_eq!(get(fixture.http, "b.example", "/").await.status, 200);
}

#[tokio::test]
async fn redirects_keep_what_they_do_not_change() {
    let mut fixture = Fixture::new().await;
    let redirect = Redirect {
        status: 302,
        scheme: Some("https".to_owned()),
        host: Some("new.example".to_owned()),
        port: None,
        path: Some(RedirectPath::Prefix("/to".to_owned())),
    };
    let mut upgraded = act(Action::Respond(200));
    upgraded.to_https = Some(ToHttps { status: 308, port: 443, trim_slash: false });
    let mut odd = upgraded.clone();
    odd.to_https = Some(ToHttps { status: 301, port: 8443, trim_slash: false });
    let routes = vec![("/from", act(Action::Redirect(redirect))), ("/up", upgraded), ("/odd", odd)];
    let ports = [fixture.http, fixture.https];
    let edits = [
        host(ports[0], "a.example", None),
        host(ports[1], "a.example", terminate(&[])),
        fragment(&ports, "a.example", routes),
    ];
    fixture.commit(edits).await;
    for (path, status, location) in [
        ("/from/x?y=1", 302, "https://new.example/to/x?y=1"),
        ("/up//x%20y?z", 308, "https://a.example/up//x%20y?z"),
        ("/odd", 301, "https://a.example:8443/odd"),
    ] {
        let reply = get(fixture.http, "A.example.:80", path).await;
        assert_eq!((reply.status, reply.header("location")), (status, Some(location)), "{path}");
    }
    let mut tls = Tls::default().connect(fixture.https, Some("a.example")).await.unwrap();
    let reply = send(&mut tls, "GET /up HTTP/1.1\r\nHost: a.example\r\n\r\n").await;
    assert_eq!(reply.status, 200, "over TLS nothing is redirected");
}
