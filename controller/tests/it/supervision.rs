//! Tests that a controller process either works or leaves the Lease to another.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::process::ExitStatus;

use fake_apiserver::{Effect, Fault, Kind};
use serde_json::{Value, json};

use crate::replicas::{Fixture, Replica, until};

/// No Lease expires during a test, so a new leader shows that it was released.
pub(crate) const FLAGS: [&str; 3] = ["--source=cluster", "--claims-configmap=scalws/claims", "--lease-duration=120s"];

/// Returns a cluster with the IngressClass `c`.
pub(crate) async fn cluster() -> Fixture {
    let fixture = Fixture::start().await;
    let class = json!({ "metadata": { "name": "c" }, "spec": { "controller": translate::INGRESS_CONTROLLER } });
    fixture.send("POST", "/apis/networking.k8s.io/v1/ingressclasses", &class).await;
    fixture.send("POST", "/api/v1/namespaces/scalws/configmaps", &json!({ "metadata": { "name": "claims" } })).await;
    fixture
}

pub(crate) fn apply(fixture: &Fixture, object: Value) {
    fixture.api.with(|server| server.apply(0, object)).unwrap();
}

pub(crate) async fn exit_status(replica: &mut Replica) -> ExitStatus {
    let child = std::cell::RefCell::new(&mut replica.child);
    until("the replica exits", &[], || async { child.borrow_mut().try_wait().unwrap().is_some() }).await;
    replica.child.wait().unwrap()
}

pub(crate) async fn until_ready(replica: &Replica) {
    until("the replica is ready", &[replica], || async { replica.get("/readyz").await.starts_with("ready") }).await;
}

async fn holder(fixture: &Fixture) -> String {
    fixture.lease().await["spec"]["holderIdentity"].as_str().unwrap_or_default().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_that_panics_makes_the_leader_release_the_lease_and_fail() {
    let fixture = cluster().await;
    let more = ["--agent-auth=pod-token", "--provision-gateways", "--webhook-configuration=w"];
    let flags = [&FLAGS[..], &more, &["--webhook-listen=127.0.0.1:0", "--webhook-service=scalws/w"]].concat();
    let spawned = ["watch", "status writer", "provisioning", "webhook CA", "claims", "pods", "signing keys"];
    for (number, task) in spawned.into_iter().chain(["push server", "roles"]).enumerate() {
        let name = format!("replica-{number}");
        let mut replica = fixture.replica_with(&name, &flags);
        until("the replica leads", &[&replica], || replica.leads()).await;
        fs::write(fixture.directory.path().join(name).join("fail-task"), task).unwrap();
        assert_eq!(exit_status(&mut replica).await.code(), Some(1), "{}", replica.stderr());
        assert!(replica.stderr().contains(&format!("the {task} task panicked")), "{}", replica.stderr());
        assert_eq!(holder(&fixture).await, "", "after {task} panicked");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_is_not_ready_while_it_releases_the_lease_after_a_failure() {
    let fixture = cluster().await;
    let replica = fixture.replica_with("first", &FLAGS);
    until("the replica leads", &[&replica], || replica.leads()).await;
    let hang = Fault::of("leases.coordination.k8s.io", Effect::Hang);
    fixture.api.with(|server| server.faults.add(hang));
    fs::write(fixture.directory.path().join("first/fail-task"), "claims").unwrap();
    let is_unready = || async { replica.get("/readyz").await == "the claims task panicked\n" };
    until("the replica is not ready", &[&replica], is_unready).await;
}

/// Returns an Ingress for the host `NAME.test` and the Service `web`.
pub(crate) fn ingress(name: &str, annotations: Value) -> Value {
    let backend = json!({ "service": { "name": "web", "port": { "number": 80 } } });
    let http = json!({ "paths": [{ "path": "/", "pathType": "Prefix", "backend": backend }] });
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": { "namespace": "shop", "name": name, "annotations": annotations },
        "spec": { "ingressClassName": "c", "rules": [{ "host": format!("{name}.test"), "http": http }] },
    })
}

/// Runs the replica `first` until it has saved the counts of a cluster with one RoutePolicy, and then deletes that.
async fn delete_the_only_policy_during_a_restart() -> Fixture {
    let fixture = cluster().await;
    let kind = Kind::custom("scalws.io", &["v1alpha1"], "RoutePolicy", "routepolicies", true);
    fixture.api.with(|server| server.define(kind));
    let metadata = json!({ "namespace": "shop", "name": "only" });
    apply(
        &fixture,
        json!({ "apiVersion": "scalws.io/v1alpha1", "kind": "RoutePolicy", "metadata": metadata, "spec": {} }),
    );
    let first = fixture.replica_with("first", &FLAGS);
    until_ready(&first).await;
    first.signal(rustix::process::Signal::TERM);
    exit_status(&mut { first }).await;
    assert!(fixture.api.with(|server| server.remove("routepolicies.scalws.io", "shop", "only")));
    fixture
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_the_only_object_of_a_kind_pauses_nothing_even_during_a_restart() {
    let fixture = delete_the_only_policy_during_a_restart().await;
    let first = fixture.replica_with("first", &FLAGS);
    until_ready(&first).await;
    assert!(!first.stderr().contains("paused"), "{}", first.stderr());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_whose_initial_sync_is_paused_leaves_the_lease_to_one_that_can_publish() {
    let fixture = delete_the_only_policy_during_a_restart().await;
    // The cluster no longer looks like the one in which the policy was counted.
    assert!(fixture.api.with(|server| server.remove("namespaces", "", "kube-system")));
    let first = fixture.replica_with("first", &FLAGS);
    until("the first leads", &[&first], || async { first.stderr().contains("\"leading\"") }).await;
    let second = fixture.replica_with("second", &FLAGS);
    until("the second leads", &[&first, &second], || second.leads()).await;
    assert!(first.get("/readyz").await.contains("no RoutePolicy objects left"));
    assert_eq!(holder(&fixture).await, second.started_with("identity"));
}
