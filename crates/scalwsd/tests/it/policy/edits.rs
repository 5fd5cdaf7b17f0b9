//! Tests that an edit of a policy takes effect atomically, and rebuilds its routes only if it must.

use std::sync::Arc;

use config::{Kind, ListenerName, ResourceId, RouteAction};
use http::HeaderMap;
use scalwsd::snapshot::Snapshot;
use scalwsd::snapshot::route::{self, Route};
use serde_json::{Value, json};

use super::{ALI, Guarded, guarded_route, login};
use crate::fixture::{Edit, policy, policy_name, pool_name};

/// Returns the active snapshot and its route for `a.example/`.
fn active(guarded: &Guarded) -> (Arc<Snapshot>, Arc<Route>) {
    let snapshot = guarded.fixture.worker.proxy.snapshot.load_full();
    let route = {
        let host = snapshot.router.find_host(ListenerName::tcp(guarded.fixture.http), "a.example").unwrap();
        let found = host.route("GET", "/", &HeaderMap::new(), None, &Default::default()).unwrap().unwrap();
        Arc::clone(route::of(&found).unwrap())
    };
    (snapshot, route)
}

fn service(identity_headers: &[&str]) -> Value {
    json!({"pool": pool_name("auth"), "target": [{"text": "/login"}], "responseHeaders": identity_headers})
}

/// Returns a rule that rejects the requests without this value in a header.
fn require(header: &str, value: &str) -> Value {
    json!({"when": [{"test": {"header": [header, [{"exact": value}]]}, "not": true}], "status": 403})
}

#[tokio::test]
async fn new_addresses_passwords_and_values_take_effect_without_rebuilding_a_route() {
    let mut guarded = Guarded::new().await;
    let (_, first) = active(&guarded);
    let [ali, bob] = [ALI, &ALI.replace("ali", "bob")].map(|users| guarded.fixture.write_key(users));
    let for_client = |range: &str| json!({"rules": [{"when": [{"test": {"client": [range]}}], "status": 451}]});
    for (body, status) in [
        (json!({"deny": ["127.0.0.1/32"]}), 403),
        (json!({"deny": ["127.0.0.2/32"]}), 200),
        (json!({"allow": ["127.0.0.2/32"]}), 403),
        (json!({"basic": {"users": ali}}), 200),
        (json!({"basic": {"users": bob}}), 401),
        (for_client("127.0.0.1/32"), 451),
        (for_client("127.0.0.2/32"), 200),
    ] {
        guarded.set_policy(body.clone()).await;
        assert_eq!(guarded.get(&[&login("ali:open sesame")]).await.status, status, "{body}");
        assert!(Arc::ptr_eq(&first, &active(&guarded).1), "{body} has rebuilt the route");
    }
}

#[tokio::test]
async fn a_snapshot_keeps_its_version_of_a_policy_and_a_route_keeps_none() {
    let mut guarded = Guarded::new().await;
    let (before, route) = active(&guarded);
    let old_policy = Arc::downgrade(&route.checks.bind(&before.policies).policies()[0]);

    guarded.set_policy(json!({"deny": ["127.0.0.1/32"]})).await;
    let admits = |snapshot: &Snapshot| route.checks.bind(&snapshot.policies).admits_stream([127, 0, 0, 1].into());
    assert!(admits(&before));
    assert!(!admits(&active(&guarded).0));

    drop(before);
    assert!(old_policy.upgrade().is_none());
}

#[tokio::test]
async fn a_rejected_reload_keeps_the_policy() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(json!({"deny": ["127.0.0.1/32"]})).await;
    let invalid = Edit::Unchecked("fragment", "Ingress/t/x/x.example", r#"{"body":{"actions":[]}}"#);
    guarded.fixture.commit_rejected([policy("p", &json!({})), invalid]).await;
    guarded.fixture.commit([policy("other", &json!({}))]).await;
    assert_eq!(guarded.get(&[]).await.status, 403);
}

#[tokio::test]
async fn a_route_is_closed_while_its_policy_is_missing_or_not_live() {
    let mut guarded = Guarded::new().await;
    let removal = Edit::Remove(ResourceId { kind: Kind::Policy, name: policy_name("p").to_name() });
    let without_file = policy("p", &json!({"basic": {"users": "a".repeat(64)}}));
    for loss in [removal, without_file] {
        let (_, stale) = active(&guarded);
        assert_eq!(guarded.fixture.commit([loss]).await.not_live.len(), 1);
        assert_eq!(guarded.get(&[]).await.status, 503);
        // A route whose fragment cannot be reread stays in the router.
        assert!(!stale.checks.bind(&active(&guarded).0.policies).is_live());

        guarded.set_policy(json!({})).await;
        assert_eq!(guarded.get(&[]).await.status, 200);
    }
}

#[tokio::test]
async fn a_rule_waits_for_authentication_once_an_edit_makes_it_test_an_identity_header() {
    let protected = json!({"external": service(&["x-user"]), "rules": [require("x-user", "admin")]});
    let forged = ["X-User: admin", "X-Other: admin"];
    let mut guarded = Guarded::new().await;
    for before in [
        json!({"external": service(&[]), "rules": [require("x-user", "admin")]}),
        json!({"external": service(&["x-user"]), "rules": [require("x-other", "admin")]}),
        json!({"external": service(&["x-user"])}),
    ] {
        guarded.set_policy(before.clone()).await;
        assert_eq!(guarded.get(&forged).await.status, 200, "{before}");
        guarded.set_policy(protected.clone()).await;
        assert_eq!(guarded.get(&forged).await.status, 403, "{before}");
    }
}

#[tokio::test]
async fn the_check_for_ambiguous_paths_sees_an_edit() {
    let allow = |range: &str| json!({"allow": [range]});
    let mut guarded = Guarded::new().await;
    guarded.set_policy(allow("127.0.0.0/8")).await;
    guarded.fixture.commit([policy("admin", &allow("127.0.0.0/8"))]).await;
    let admin = RouteAction { policies: vec![policy_name("admin")], ..guarded_route() };
    guarded.routes(vec![("/admin", admin), ("/", guarded_route())]).await;

    for (range, status) in [("127.0.0.2/32", 400), ("127.0.0.0/8", 200)] {
        guarded.fixture.commit([policy("admin", &allow(range))]).await;
        assert_eq!(guarded.fetch(1, "GET /admin;v", &[]).await.status, status, "{range}");
    }
}
