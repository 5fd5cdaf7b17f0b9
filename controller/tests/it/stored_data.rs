//! Tests what a controller does with stored data that it has not written: a restored backup, and a newer format.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::cell::RefCell;

use k8s_openapi::ByteString;
use serde_json::{Value, json};

use crate::replicas::{Fixture, Replica, until};

const FLAGS: [&str; 2] = ["--source=cluster", "--claims-configmap=scalws/claims"];
const CLAIMS: &str = "/api/v1/namespaces/scalws/configmaps/claims";
/// Data of the keys `owners` and `state` in a format that no release has.
const NEWER: [(&str, &[u8]); 2] = [("owners", b"\x0aformat=999\0\0\0\0"), ("state", br#"{"format":999}"#)];

async fn start() -> Fixture {
    let fixture = Fixture::start().await;
    add_class(&fixture, "c").await;
    fixture.send("POST", "/api/v1/namespaces/scalws/configmaps", &json!({ "metadata": { "name": "claims" } })).await;
    fixture
}

async fn add_class(fixture: &Fixture, name: &str) {
    let class = json!({ "metadata": { "name": name }, "spec": { "controller": translate::INGRESS_CONTROLLER } });
    fixture.send("POST", "/apis/networking.k8s.io/v1/ingressclasses", &class).await;
}

fn claim(fixture: &Fixture, namespace: &str, year: u16, host: &str) {
    let backend = json!({ "service": { "name": "s", "port": { "number": 80 } } });
    let http = json!({ "paths": [{ "path": "/", "pathType": "Prefix", "backend": backend }] });
    let ingress = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": { "namespace": namespace, "name": "i", "creationTimestamp": format!("{year}-01-01T00:00:00Z") },
        "spec": { "ingressClassName": "c", "rules": [{ "host": host, "http": http }] },
    });
    fixture.api.with(|server| server.apply(0, ingress)).unwrap();
}

async fn stored(fixture: &Fixture, key: &str) -> Vec<u8> {
    let value = fixture.send("GET", CLAIMS, &Value::Null).await["binaryData"][key].take();
    serde_json::from_value::<ByteString>(value).unwrap_or_default().0
}

async fn store(fixture: &Fixture, key: &str, bytes: &[u8]) {
    let map = json!({ "metadata": { "name": "claims" }, "binaryData": { key: ByteString(bytes.to_vec()) } });
    assert_eq!(fixture.send("PUT", CLAIMS, &map).await["kind"], "ConfigMap");
}

async fn until_it_is_stored(fixture: &Fixture, leader: &Replica, namespace: &str) {
    let is_stored = || async { String::from_utf8_lossy(&stored(fixture, "owners").await).contains(namespace) };
    until(&format!("a host of {namespace} is stored"), &[leader], is_stored).await;
}

async fn serves(replica: &Replica, namespace: &str, host: &str) -> bool {
    replica.get("/debug/config").await.contains(&format!("Ingress/{namespace}/i/{host}"))
}

/// Waits until the replica has failed, and checks that it says why and has left the key as it was.
async fn assert_it_refuses(fixture: &Fixture, replica: Replica, key: &str, newer: &[u8]) {
    let replica = RefCell::new(replica);
    until("the controller exits", &[], || async { replica.borrow_mut().child.try_wait().unwrap().is_some() }).await;

    let mut replica = replica.into_inner();
    assert_eq!(replica.child.wait().unwrap().code(), Some(1));
    let message = format!("cannot read the key {key} of ConfigMap scalws/claims: it has format 999");
    assert!(replica.stderr().contains(&message), "{}", replica.stderr());
    assert_eq!(stored(fixture, key).await, newer);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_leader_applies_a_restored_table_and_keeps_the_hosts_that_it_lacks() {
    let fixture = start().await;
    claim(&fixture, "shop", 2021, "shop.test");
    let first = fixture.replica_with("first", &FLAGS);
    until_it_is_stored(&fixture, &first, "shop").await;
    let backup = stored(&fixture, "owners").await;
    drop(first);

    // Without the table, the oldest claim gets the host.
    store(&fixture, "owners", b"").await;
    claim(&fixture, "blog", 2020, "shop.test");
    claim(&fixture, "news", 2023, "news.test");
    let second = fixture.replica_with("second", &FLAGS);
    until_it_is_stored(&fixture, &second, "news").await;
    assert!(serves(&second, "blog", "shop.test").await);

    // A change of owners makes the leader write before its next periodic check.
    store(&fixture, "owners", &backup).await;
    claim(&fixture, "older", 2019, "news.test");
    claim(&fixture, "wiki", 2024, "wiki.test");
    until_it_is_stored(&fixture, &second, "wiki").await;
    assert!(serves(&second, "shop", "shop.test").await && !serves(&second, "blog", "shop.test").await);
    assert!(serves(&second, "news", "news.test").await && !serves(&second, "older", "news.test").await);
    let table = String::from_utf8_lossy(&stored(&fixture, "owners").await).into_owned();
    assert!(table.contains("shop") && table.contains("news") && !table.contains("blog"), "{table:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_controller_does_not_start_with_a_newer_format_and_recovers_without_it() {
    let fixture = start().await;
    claim(&fixture, "shop", 2021, "shop.test");
    for (key, newer) in NEWER {
        store(&fixture, key, newer).await;
        assert_it_refuses(&fixture, fixture.replica_with(key, &FLAGS), key, newer).await;
    }

    store(&fixture, "state", b"").await;
    until_it_is_stored(&fixture, &fixture.replica_with("last", &FLAGS), "shop").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_exits_instead_of_overwriting_a_newer_format() {
    for (key, newer) in NEWER {
        let fixture = start().await;
        claim(&fixture, "shop", 2021, "shop.test");
        let leader = fixture.replica_with("leader", &FLAGS);
        until_it_is_stored(&fixture, &leader, "shop").await;

        store(&fixture, key, newer).await;
        // These change the table and the state.
        claim(&fixture, "blog", 2022, "blog.test");
        add_class(&fixture, "d").await;
        assert_it_refuses(&fixture, leader, key, newer).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_does_not_take_over_with_a_newer_table() {
    let fixture = start().await;
    claim(&fixture, "shop", 2021, "shop.test");
    let leader = fixture.replica_with("leader", &FLAGS);
    until_it_is_stored(&fixture, &leader, "shop").await;
    let follower = fixture.replica_with("follower", &FLAGS);
    until("the follower has translated the cluster", &[&follower], || serves(&follower, "shop", "shop.test")).await;

    let (key, newer) = NEWER[0];
    store(&fixture, key, newer).await;
    leader.signal(rustix::process::Signal::TERM);
    assert_it_refuses(&fixture, follower, key, newer).await;
}
