//! Tests what a subrequest can reach, also when it passes through a proxy.

use config::{
    Action, Body, Kind, MemberSource, Mirror, PolicyName, PoolBody, Restriction, RouteAction, Template,
    UpstreamProtocol,
};
use serde_json::{Value, json};

use super::{Guarded, guarded_route, values};
use crate::backend::refusing;
use crate::client::{get, within};
use crate::fixture::{act, assignments, forward_to, fragment, host, pool_name, put, set_name};

/// Returns a policy whose authentication request has these headers.
fn external_auth(headers: &[(&str, &str)]) -> Value {
    let headers: Vec<_> = headers.iter().map(|(name, value)| (name, Template::text(*value))).collect();
    json!({"external": {"pool": pool_name("auth"), "target": [{"text": "/check"}], "requestHeaders": headers}})
}

/// Sends the authentication requests of `from` to the proxy `to`.
fn authenticate_at(from: &Guarded, to: &Guarded) {
    from.fixture.members("auth", &[&format!("127.0.0.1:{}", to.fixture.http)]);
}

#[tokio::test]
async fn a_restricted_pool_connects_to_no_private_address_and_no_endpoint_of_another_namespace() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(external_auth(&[])).await;
    guarded.fixture.worker.members.put("other/web%3A80/tcp", vec!["192.0.2.1:80".into()]).unwrap();
    guarded.fixture.members("auth", &["192.0.2.1:80"]);
    let by_name = MemberSource::Dns { host: "192.0.2.2".to_owned(), port: 80 };
    for (members, why) in
        [(MemberSource::Set(set_name("auth")), "of another namespace"), (by_name, "not a public address")]
    {
        let restriction = Some(Restriction { namespace: "t".to_owned(), ..Restriction::default() });
        let body = Body::Pool(PoolBody {
            members,
            protocol: UpstreamProtocol::Http1,
            tls: None,
            restriction,
            other_servers: None,
        });
        guarded.fixture.commit([put(Kind::Pool, pool_name("auth").to_name(), None, &body)]).await;
        guarded.routes(vec![("/", guarded_route()), ("/direct", act(Action::Forward(forward_to("auth"))))]).await;
        assert_eq!(guarded.get(&[]).await.status, 500, "{why}");
        assert_eq!(get(guarded.fixture.http, "a.example", "/direct").await.status, 502, "{why}");
        let metrics = guarded.fixture.worker.proxy.metrics().text();
        assert!(metrics.contains("connect_errors_total 0\n"), "{why}: it tried to connect: {metrics}");
    }
    assert_eq!(guarded.backend.requests(), 0);
}

#[tokio::test]
async fn a_subrequest_passes_an_address_check_only_if_its_client_does() {
    let mut tenant = Guarded::new().await;
    let mut other = Guarded::new().await;
    authenticate_at(&tenant, &other);
    let forged = "127.0.0.3";
    let headers = [("x-forwarded-for", forged), ("x-client", forged), ("cdn-loop", "")];
    tenant.set_policy(external_auth(&headers)).await;
    let rule = json!({"when": [{"test": {"client": ["127.0.0.2"]}}], "status": 403});
    let trusting = |header| json!({"forwarded": {"trusted": ["127.0.0.1"], "header": header}});
    for options in [json!({}), trusting("x-forwarded-for"), trusting("x-client")] {
        tenant.listen(options.clone()).await;
        other.listen(options.clone()).await;
        // The proxies connect from 127.0.0.1.
        for policy in
            [json!({"allow": ["127.0.0.1", "127.0.0.3"]}), json!({"deny": ["127.0.0.2"]}), json!({"rules": [rule]})]
        {
            other.set_policy(policy.clone()).await;
            assert_eq!(tenant.fetch(2, "GET /", &[]).await.status, 403, "{options} {policy}");
            assert_eq!(tenant.fetch(3, "GET /", &[]).await.status, 200, "{options} {policy}");
        }
    }
}

#[tokio::test]
async fn a_shared_host_serves_clients_and_mirrors_but_no_authentication_request() {
    let mut tenant = Guarded::new().await;
    let mut other = Guarded::new().await;
    authenticate_at(&tenant, &other);
    tenant.set_policy(external_auth(&[("cdn-loop", "")])).await;
    other.set_policy(json!({"external": {"target": [{"text": "/check"}]}})).await;
    let mirror = "CDN-Loop: scalws-1; for=\"192.0.2.1\"";
    for (shared_host, status) in [(true, 500), (false, 200)] {
        let login = RouteAction { shared_host, ..act(Action::Forward(forward_to("app"))) };
        other.routes(vec![("/check", login), ("/", guarded_route())]).await;
        for headers in [&[][..], &[mirror]] {
            assert_eq!(tenant.get(headers).await.status, status, "by name");
            assert_eq!(other.get(headers).await.status, status, "on $host");
            assert_eq!(other.fetch(2, "GET /check", headers).await.status, 200);
        }
    }
}

#[tokio::test]
async fn a_client_that_the_listener_blocks_reaches_no_route_even_through_a_subrequest() {
    let mut tenant = Guarded::new().await;
    let mut other = Guarded::new().await;
    authenticate_at(&tenant, &other);
    tenant.set_policy(external_auth(&[])).await;
    other.routes(vec![("/", act(Action::Forward(forward_to("app"))))]).await;
    other.listen(json!({"blocked": ["127.0.0.2"]})).await;
    for proxy in [&tenant, &other] {
        assert_eq!(proxy.fetch(2, "GET /", &[]).await.status, 403);
        assert_eq!(proxy.fetch(3, "GET /", &[]).await.status, 200);
    }
}

#[tokio::test]
async fn a_forged_mark_grants_nothing() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(json!({"allow": ["127.0.0.3"]})).await;
    assert_eq!(guarded.fetch(2, "GET /", &["CDN-Loop: scalws-1; for=\"127.0.0.3\""]).await.status, 403);
}

#[tokio::test]
async fn a_proxy_that_trusts_the_sender_passes_on_no_forged_header_of_a_mirror_request() {
    let mut tenant = Guarded::new().await;
    let mut other = Guarded::new().await;
    authenticate_at(&tenant, &other);
    other.listen(json!({"forwarded": {"trusted": ["127.0.0.1"]}})).await;
    other.routes(vec![("/", act(Action::Forward(forward_to("auth"))))]).await;
    let mut forward = forward_to("app");
    let mirror = Mirror { pool: pool_name("auth"), host: None, target: None, fraction: None, without_body: false };
    forward.options.mirrors.push(mirror);
    for name in
        ["x-forwarded-for", "x-forwarded-user", "x-forwarded-host", "forwarded", "ssl-client-verify", "x-real-ip"]
    {
        forward.request_headers.set.push((name.to_owned(), "6.6.6.6".to_owned()));
    }
    forward.request_headers.remove.push("cdn-loop".to_owned());
    tenant.routes(vec![("/", RouteAction::of(Action::Forward(forward)))]).await;
    assert_eq!(tenant.fetch(2, "GET /", &[]).await.status, 200);
    let head = within(other.requested.recv()).await.unwrap();
    assert!(!head.contains("6.6.6.6"), "{head}");
    assert_eq!(values(&head, "x-forwarded-for"), ["127.0.0.2"]);
}

#[tokio::test]
async fn an_authentication_loop_between_proxies_ends_whatever_the_tenant_does_to_the_mark() {
    for value in ["", "other", "\"unclosed"] {
        let mut one = Guarded::new().await;
        let mut two = Guarded::new().await;
        authenticate_at(&one, &two);
        authenticate_at(&two, &one);
        let policy = external_auth(&[("cdn-loop", value), ("cdn_loop", "")]);
        one.set_policy(policy.clone()).await;
        two.set_policy(policy).await;
        assert_eq!(one.get(&[]).await.status, 500, "{value}");
        assert_eq!([one.denied("external_error"), two.denied("external_error")], [2, 2], "{value}");
    }
}

#[tokio::test]
async fn a_chain_of_subrequests_is_served_up_to_its_maximum_depth() {
    let guarded = Guarded::new().await;
    for (depth, status) in [(router::subrequest::DEPTH_MAX, 200), (router::subrequest::DEPTH_MAX + 1, 508)] {
        let marks = vec!["CDN-Loop: scalws-1; for=\"192.0.2.1\""; depth];
        assert_eq!(guarded.get(&marks).await.status, status, "{depth}");
    }
}

#[tokio::test]
async fn the_error_pages_of_a_login_route_admit_nobody_and_keep_the_redirect_to_it() {
    let mut tenant = Guarded::new().await;
    let mut login = Guarded::new().await;
    authenticate_at(&tenant, &login);
    let mut policy = external_auth(&[]);
    policy["external"]["signin"] = json!({"target": [{"text": "/login"}]});
    tenant.set_policy(policy).await;
    let pages = json!({"pool": pool_name("app"), "statuses": [401, 403, 502], "whenEmpty": true});
    for (guarded, service, policies) in [(&mut tenant, "app", guarded_route().policies), (&mut login, "auth", vec![])] {
        let mut forward = forward_to(service);
        forward.options.error_pages = serde_json::from_value(pages.clone()).unwrap();
        guarded.routes(vec![("/", RouteAction { policies, ..act(Action::Forward(forward)) })]).await;
    }

    assert_eq!(tenant.get(&["X-Status: 200"]).await.status, 200);
    let reply = tenant.get(&["X-Status: 401"]).await;
    assert_eq!((reply.status, reply.header("location")), (302, Some("/login")));
    assert_eq!(tenant.get(&["X-Status: 403"]).await.status, 403);
    for members in [&[refusing().as_str()][..], &[]] {
        login.fixture.members("auth", members);
        assert_eq!(login.get(&[]).await.status, 200, "a client gets the page");
        assert_eq!(tenant.get(&[]).await.status, 500, "with the members {members:?}");
    }
    assert_eq!(tenant.backend.requests(), 1);
}

#[tokio::test]
async fn only_the_namespace_of_the_sender_or_an_assigned_host_answers_an_authentication_request() {
    let mut tenant = Guarded::new().await;
    let mut login = Guarded::new().await;
    authenticate_at(&tenant, &login);
    let forged = "CDN-Loop: scalws-1; for=\"127.0.0.1\"; purpose=auth; from=t";
    for (sender, assigned, status) in [("t", &[][..], 200), ("other", &[], 500), ("other", &["a.example"], 200)] {
        let name = PolicyName { namespace: sender.to_owned(), name: "p".to_owned(), variant: String::new() };
        let body = Body::Policy(serde_json::from_value(external_auth(&[("cdn-loop", "")])).unwrap());
        tenant.fixture.commit([put(Kind::Policy, name.to_name(), None, &body)]).await;
        tenant.routes(vec![("/", RouteAction { policies: vec![name], ..guarded_route() })]).await;
        assert_eq!(login.fixture.commit([assignments(assigned)]).await.not_live, []);
        for headers in [&[][..], &[forged]] {
            assert_eq!(tenant.get(headers).await.status, status, "{sender} {assigned:?} {headers:?}");
        }
    }

    login.fixture.commit([assignments(&[])]).await;
    let of_previous_release = "CDN-Loop: scalws-1; for=\"192.0.2.1\"; purpose=auth";
    assert_eq!(login.get(&[of_previous_release]).await.status, 200);
}

#[tokio::test]
async fn a_route_without_a_hostname_answers_only_the_requests_for_its_own_host() {
    let mut tenant = Guarded::new().await;
    let mut login = Guarded::new().await;
    authenticate_at(&tenant, &login);
    tenant.set_policy(external_auth(&[("host", "unknown.example")])).await;
    login.set_policy(json!({"external": {"target": [{"text": "/check"}]}})).await;
    let port = login.fixture.http;
    let routes = vec![("/check", act(Action::Forward(forward_to("app")))), ("/", guarded_route())];
    login.fixture.commit([assignments(&["*"]), host(port, "*", None), fragment(&[port], "*", routes)]).await;

    assert_eq!(get(port, "unknown.example", "/").await.status, 200);
    assert_eq!(tenant.get(&[]).await.status, 500);
}

#[tokio::test]
async fn a_forged_mark_reveals_neither_an_error_behind_its_page_nor_the_rule_of_another_address() {
    let mut guarded = Guarded::new().await;
    let mark = "CDN-Loop: scalws-1; for=\"127.0.0.3\"; purpose=auth";
    let rule = json!({"when": [{"test": {"client": ["127.0.0.3"]}}], "status": 200, "body": "secret"});
    guarded.set_policy(json!({"rules": [rule]})).await;
    assert_eq!(guarded.fetch(3, "GET /", &[mark]).await.body, "secret");
    let reply = guarded.fetch(2, "GET /", &[mark]).await;
    assert!(reply.status == 403 && !reply.body.contains("secret"), "{}", reply.body);

    let mut forward = forward_to("auth");
    let pages = json!({"pool": pool_name("app"), "statuses": [401]});
    forward.options.error_pages = serde_json::from_value(pages).unwrap();
    guarded.routes(vec![("/", act(Action::Forward(forward)))]).await;
    let reply = guarded.get(&[mark, "x-status: 401"]).await;
    assert_eq!(
        (reply.status, reply.header("www-authenticate"), reply.header("x-unlisted")),
        (401, Some("Bearer"), None)
    );
    assert!(!reply.body.contains("secret"), "{}", reply.body);
}

#[tokio::test]
async fn the_mark_of_an_authentication_request_turns_off_no_mirror() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(external_auth(&[])).await;
    guarded.get(&[]).await;
    let head = within(guarded.requested.recv()).await.unwrap();
    let replayed = format!("CDN-Loop: {}", values(&head, "cdn-loop")[0]);

    let mut forward = forward_to("app");
    let mirror = Mirror { pool: pool_name("auth"), host: None, target: None, fraction: None, without_body: false };
    forward.options.mirrors.push(mirror);
    guarded.routes(vec![("/", act(Action::Forward(forward)))]).await;
    assert_eq!(guarded.fetch(1, "GET /copied", &[&replayed]).await.status, 200);
    assert!(within(guarded.requested.recv()).await.unwrap().contains("/copied"));
}
