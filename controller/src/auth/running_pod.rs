//! Extracts the name, workload, node and readiness of a pod for status reports.

use k8s_openapi::api::core::v1::Pod;

use super::bound_token;
use crate::fleets::declared::{Workload, WorkloadKind};
use crate::report::ProxyPod;

/// A running pod that belongs to a workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunningPod {
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) workload: Workload,
    pub(super) pod: ProxyPod,
}

impl RunningPod {
    /// Returns `None` if the pod is not running, is terminating or has no workload.
    pub(super) fn of(pod: &Pod) -> Option<RunningPod> {
        let status = pod.status.as_ref()?;
        if status.phase.as_deref() != Some("Running") || pod.metadata.deletion_timestamp.is_some() {
            return None;
        }
        let owner = bound_token::controller(&pod.metadata).ok()?;
        let workload = match bound_token::workload_kind(&owner) {
            Some(kind) => Workload { kind, name: owner.name },
            // A Deployment's ReplicaSets are named `<deployment>-<hash>`.
            None => Workload { kind: WorkloadKind::Deployment, name: owner.name.rsplit_once('-')?.0.to_owned() },
        };
        let ready = status
            .conditions
            .iter()
            .flatten()
            .any(|condition| condition.type_ == "Ready" && condition.status == "True");
        let node = pod.spec.as_ref()?.node_name.clone().unwrap_or_default();
        let namespace = pod.metadata.namespace.clone()?;
        let name = pod.metadata.name.clone()?;
        Some(RunningPod { namespace, name, workload, pod: ProxyPod { node, ready } })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_is_expected_while_running_and_not_terminating() {
        let workload = |kind: &str, owner: &str, phase: &str, deleted: Option<&str>| {
            let owner = json!({ "apiVersion": "apps/v1", "kind": kind, "name": owner, "uid": "u", "controller": true });
            let metadata =
                json!({ "namespace": "n", "name": "p", "ownerReferences": [owner], "deletionTimestamp": deleted });
            let pod = json!({ "metadata": metadata, "spec": { "containers": [] }, "status": { "phase": phase } });
            RunningPod::of(&serde_json::from_value(pod).unwrap()).map(|running| running.workload.to_string())
        };
        assert_eq!(workload("ReplicaSet", "edge-two-7f9c", "Running", None).unwrap(), "Deployment/edge-two");
        assert_eq!(workload("DaemonSet", "edge-two", "Running", None).unwrap(), "DaemonSet/edge-two");
        assert_eq!(workload("DaemonSet", "edge", "Pending", None), None);
        assert_eq!(workload("DaemonSet", "edge", "Running", Some("2026-01-01T00:00:00Z")), None);
    }
}
