//! Tests the history of changes across restarts of the controllers.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use k8s_openapi::ByteString;
use rustix::process::Signal;
use serde_json::{Value, json};
use status::ChangeRecord;

use crate::replicas::{Fixture, Replica, until};
use crate::supervision::{FLAGS, apply, cluster, exit_status, until_ready};

const SECRET: &str = "/api/v1/namespaces/scalws/secrets/history";

async fn start(fixture: &Fixture, name: &str) -> Replica {
    let replica = fixture.replica_with(name, &[&FLAGS[..], &["--history-secret=scalws/history"]].concat());
    until_ready(&replica).await;
    replica
}

async fn stop(mut replica: Replica) {
    replica.signal(Signal::TERM);
    assert!(exit_status(&mut replica).await.success(), "{}", replica.stderr());
}

fn set_target_port(fixture: &Fixture, target_port: u16) {
    let metadata = json!({ "namespace": "shop", "name": "web" });
    let spec = json!({ "ports": [{ "port": 80, "targetPort": target_port }] });
    apply(fixture, json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec }));
}

/// Returns a cluster with an Ingress for a Service whose `targetPort` is 8000.
async fn shop() -> Fixture {
    let fixture = cluster().await;
    set_target_port(&fixture, 8000);
    let backend = json!({ "service": { "name": "web", "port": { "number": 80 } } });
    let http = json!({ "paths": [{ "path": "/", "pathType": "Prefix", "backend": backend }] });
    let ingress = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": { "namespace": "shop", "name": "web" },
        "spec": { "ingressClassName": "c", "rules": [{ "host": "shop.test", "http": http }] },
    });
    apply(&fixture, ingress);
    fixture
}

/// Waits until the leader lists exactly the edits to these target ports, and returns their times.
async fn until_listed(leader: &Replica, target_ports: &[u16]) -> Vec<String> {
    let history = async || -> Vec<ChangeRecord> {
        serde_json::from_str(&leader.get("/v1/history?object=Ingress/shop/web").await).unwrap_or_default()
    };
    let message = |port| format!("shop/web:80: targetPort is {port} instead of {}", port - 1);
    let expected: Vec<_> = target_ports.iter().map(message).collect();
    let is_listed = || async {
        let messages = history().await.into_iter().flat_map(|change| change.effects).map(|effect| effect.message);
        messages.eq(expected.clone())
    };
    until(&format!("the history has {expected:?}"), &[leader], is_listed).await;
    history().await.into_iter().map(|change| change.time).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_edit_is_listed_once_with_its_time_after_a_rolling_restart_and_a_full_one() {
    let fixture = shop().await;
    let first = start(&fixture, "first").await;
    until("the first leads", &[&first], || first.leads()).await;
    set_target_port(&fixture, 8001);
    until_listed(&first, &[8001]).await;

    // Both replicas see this edit.
    let second = start(&fixture, "second").await;
    set_target_port(&fixture, 8002);
    let before = until_listed(&first, &[8001, 8002]).await;
    stop(first).await;
    assert_eq!(until_listed(&second, &[8001, 8002]).await, before);

    set_target_port(&fixture, 8003);
    let before = until_listed(&second, &[8001, 8002, 8003]).await;
    stop(second).await;
    let third = start(&fixture, "third").await;
    assert_eq!(until_listed(&third, &[8001, 8002, 8003]).await, before);

    // Without a new entry, nothing is written.
    let stored = fixture.send("GET", SECRET, &Value::Null).await;
    stop(third).await;
    assert_eq!(fixture.send("GET", SECRET, &Value::Null).await, stored);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_history_is_replaced() {
    let fixture = shop().await;
    let metadata = json!({ "namespace": "scalws", "name": "history" });
    let data = json!({ "history": ByteString(b"not gzip".to_vec()) });
    apply(&fixture, json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data }));

    let first = start(&fixture, "first").await;
    until("the first warns", &[&first], || async { first.stderr().contains("the stored history is invalid") }).await;
    set_target_port(&fixture, 8001);
    until_listed(&first, &[8001]).await;
    stop(first).await;
    until_listed(&start(&fixture, "second").await, &[8001]).await;
}
