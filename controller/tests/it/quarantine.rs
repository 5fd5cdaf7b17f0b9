//! Tests that an object which crashes or hangs a controller process is quarantined, and that no other is.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::cell::RefCell;

use serde_json::{Value, json};

use crate::replicas::{Fixture, Replica, until};
use crate::supervision::{FLAGS, apply, cluster, exit_status, ingress, until_ready};

fn poisoned(trigger: &str) -> Value {
    ingress("bad", json!({ "test.scalws.io/poison": trigger }))
}

async fn shop() -> Fixture {
    let fixture = cluster().await;
    let metadata = json!({ "namespace": "shop", "name": "web" });
    let spec = json!({ "ports": [{ "port": 80 }] });
    apply(&fixture, json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec }));
    apply(&fixture, ingress("good", json!({})));
    fixture
}

/// Starts a replica, and restarts it until it becomes ready. Also returns the number of crashes.
async fn start(fixture: &Fixture, name: &str) -> (Replica, usize) {
    for crashes in 0..12 {
        let mut replica = fixture.replica_with(name, &FLAGS);
        let pid = rustix::process::Pid::from_child(&replica.child);
        let is_ready = RefCell::new(false);
        until("the replica is ready or has exited", &[&replica], || async {
            is_ready.replace(replica.get("/readyz").await.starts_with("ready"));
            *is_ready.borrow() || has_exited(pid)
        })
        .await;
        if is_ready.into_inner() {
            return (replica, crashes);
        }
        assert!(!exit_status(&mut replica).await.success());
    }
    panic!("{name} keeps crashing");
}

fn has_exited(pid: rustix::process::Pid) -> bool {
    use rustix::process::{WaitId, WaitIdOptions, waitid};
    waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT).unwrap().is_some()
}

/// Returns the entry of an Ingress in the status document.
async fn status(replica: &Replica, name: &str) -> Value {
    let document: Value = serde_json::from_str(&replica.get("/v1/status").await).unwrap_or_default();
    let mut objects = document["objects"].as_array().into_iter().flatten();
    objects.find(|object| object["ref"] == format!("Ingress/shop/{name}")).cloned().unwrap_or_default()
}

async fn until_served(replica: &Replica, name: &str) {
    until("the Ingress is served", &[replica], || async { status(replica, name).await["served"] == "full" }).await;
}

async fn assert_quarantined(replica: &Replica) {
    let bad = status(replica, "bad").await;
    assert!(bad["served"] == "refused" && bad.to_string().contains("TranslationFault"), "{bad}");
    assert!(replica.get("/debug/config").await.contains("Ingress/shop/bad/bad.test"), "it keeps its claim");
    until_served(replica, "good").await;
}

async fn is_shared(fixture: &Fixture) -> bool {
    let claims = fixture.send("GET", "/api/v1/namespaces/scalws/configmaps/claims", &Value::Null).await;
    claims["data"].to_string().contains("quarantine.")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_that_crashes_or_hangs_a_replica_spares_the_next_and_is_released_by_an_edit() {
    for trigger in ["abort", "overflow", "kill", "hang"] {
        let fixture = shop().await;
        apply(&fixture, ingress("bad", json!({})));
        let (mut first, _) = start(&fixture, "first").await;
        until_served(&first, "bad").await;
        apply(&fixture, poisoned(trigger));
        assert!(!exit_status(&mut first).await.success());
        let (first, crashes) = start(&fixture, "first").await;
        assert_eq!(crashes, 1, "{trigger}: one more crash confirms the suspect");
        assert_quarantined(&first).await;

        until("the entry is shared", &[&first], || is_shared(&fixture)).await;
        let (second, crashes) = start(&fixture, "second").await;
        assert_eq!(crashes, 0, "{trigger}");
        assert_quarantined(&second).await;

        apply(&fixture, poisoned("fixed"));
        until_served(&first, "bad").await;
        until_served(&second, "bad").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_in_the_initial_sync_is_found_and_its_owner_is_told() {
    let fixture = shop().await;
    (0..20).for_each(|number| apply(&fixture, ingress(&format!("other-{number}"), json!({}))));
    apply(&fixture, poisoned("abort"));
    let (first, crashes) = start(&fixture, "first").await;
    assert_eq!(crashes, 3);
    assert_quarantined(&first).await;

    // The Lease of a crashed process may not have been released.
    drop(first);
    let mut lease = fixture.lease().await;
    lease["spec"] = json!({});
    apply(&fixture, lease);
    // Without the ConfigMap, only the state directory has the entry.
    let first = fixture.replica_with("first", &["--source=cluster"]);
    until_ready(&first).await;
    let has_event = || async {
        let events = fixture.send("GET", "/apis/events.k8s.io/v1/namespaces/shop/events", &Value::Null).await;
        events.to_string().contains("quarantined")
    };
    until("the Ingress has an Event", &[&first], has_event).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_of_a_crashing_object_cost_a_bounded_number_of_restarts() {
    let fixture = shop().await;
    for number in 0..30 {
        apply(&fixture, ingress(&format!("copy-{number}"), json!({ "test.scalws.io/poison": "abort" })));
    }
    let (first, crashes) = start(&fixture, "first").await;
    assert_eq!(crashes, 9, "one for the initial sync, and the limit of the namespace");
    let copy = status(&first, "copy-29").await;
    assert!(copy["served"] == "refused" && copy.to_string().contains("retried after 30 min"), "{copy}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_counts_even_if_its_object_is_deleted_before_the_restart() {
    let fixture = shop().await;
    for _ in 0..4 {
        let (mut first, _) = start(&fixture, "first").await;
        apply(&fixture, poisoned("abort"));
        assert!(!exit_status(&mut first).await.success());
        assert!(fixture.api.with(|server| server.remove("ingresses.networking.k8s.io", "shop", "bad")));
    }
    let (first, _) = start(&fixture, "first").await;
    apply(&fixture, poisoned("abort"));
    until("it is refused", &[&first], || async { status(&first, "bad").await["served"] == "refused" }).await;
    assert_quarantined(&first).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_or_a_suspension_during_translation_quarantines_nothing() {
    let fixture = shop().await;
    let (mut first, _) = start(&fixture, "first").await;
    std::fs::write(fixture.directory.path().join("first/kill"), "").unwrap();
    apply(&fixture, poisoned("kill once"));
    assert!(!exit_status(&mut first).await.success());
    let (first, crashes) = start(&fixture, "first").await;
    assert_eq!(crashes, 0);
    assert!(first.stderr().contains("the previous process ended during translation"), "{}", first.stderr());
    until_served(&first, "bad").await;

    apply(&fixture, ingress("slow", json!({ "test.scalws.io/poison": "suspend" })));
    until_served(&first, "slow").await;
    assert!(first.get("/readyz").await.starts_with("ready") && !is_shared(&fixture).await);
}
