//! A fake API server holds recorded objects, including the fields that only a real one can set.

use std::fs;

use anyhow::{Result, anyhow};
use fake_apiserver::changes::SAMPLES;
use fake_apiserver::http::Running;
use fake_apiserver::{Kind, Server};
use serde_json::{Value, json};

use super::sandbox::Sandbox;

/// The flags of a controller that uses the sandbox's kubeconfig.
pub(super) const CLUSTER_FLAGS: &str = "--source cluster --kubeconfig kubeconfig --ca-secret scalws/scalws-ca";

/// Starts a server with every kind that the controller reads, and writes the sandbox's kubeconfig.
pub(super) fn start(sandbox: &Sandbox) -> Result<Running> {
    let mut server = Server::default();
    for sample in SAMPLES.iter().filter(|sample| sample.is_custom()) {
        server.define(sample.custom_kind());
    }
    for (group, version, kind, plural) in [
        ("apps", "v1", "DaemonSet", "daemonsets"),
        ("apps", "v1", "ReplicaSet", "replicasets"),
        ("autoscaling", "v2", "HorizontalPodAutoscaler", "horizontalpodautoscalers"),
        ("gateway.networking.k8s.io", "v1", "TCPRoute", "tcproutes"),
        ("policy", "v1", "PodDisruptionBudget", "poddisruptionbudgets"),
    ] {
        server.define(Kind::custom(group, &[version], kind, plural, true));
    }
    let running = sandbox.runtime.block_on(Running::start(server))?;

    let kubeconfig = json!({
        "clusters": [{ "name": "fake", "cluster": { "server": running.url() } }],
        "users": [{ "name": "fake", "user": {} }],
        "contexts": [{ "name": "fake", "context": { "cluster": "fake", "user": "fake" } }],
        "current-context": "fake",
    });
    fs::write(sandbox.path("kubeconfig"), kubeconfig.to_string())?;
    Ok(running)
}

/// Creates or replaces an object with its status. A new object keeps its UID and creation time.
pub(super) fn apply(api: &Running, object: &Value) -> Result<()> {
    api.with(|server| server.apply(0, object.clone())).map_err(|failure| anyhow!("{failure:?}"))
}

/// Returns the Lease as the chart creates it. It has no holder, so a controller acquires it at once.
pub(super) fn free_lease() -> Value {
    let metadata = json!({ "namespace": "scalws", "name": "scalws-controller" });
    json!({ "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": {} })
}
