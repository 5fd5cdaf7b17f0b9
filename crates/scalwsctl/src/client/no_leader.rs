//! Tells a leader election from an installation without a running controller.

use serde_json::Value;

use super::ClientError;
use super::cluster::{CHART_SELECTOR, Cluster, holder, list, text};

/// Why no leader responds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NoLeader {
    /// Controller replicas are running, and none of them leads yet.
    Election,
    /// No controller container is running.
    NotRunning,
}

impl NoLeader {
    /// Returns the cause in words.
    pub(super) fn summary(self) -> &'static str {
        match self {
            NoLeader::Election => "a leader election is in progress",
            NoLeader::NotRunning => "no controller is running",
        }
    }

    /// Returns the error of a request that failed for this cause.
    pub(super) fn to_error(self) -> ClientError {
        let consequence = match self {
            NoLeader::Election => "try again in a few seconds",
            NoLeader::NotRunning => "proxies keep their last configuration, and the status of all objects is stale",
        };
        ClientError::Transient(format!("{}; {consequence}", self.summary()))
    }

    /// Reads the controller pods and the Lease. Returns `None` if that fails or the holder of the Lease is running.
    /// `follower` is a pod that has just responded that it is not the leader.
    pub(super) async fn find(cluster: &Cluster, follower: Option<&str>) -> Option<NoLeader> {
        let namespace = &cluster.installation().await.ok()?.namespace;
        let path =
            format!("/api/v1/namespaces/{namespace}/pods?{CHART_SELECTOR},app.kubernetes.io/component%3Dcontroller");
        let (pods, lease) = tokio::join!(cluster.items(&path), cluster.lease());
        let lease = match lease {
            // The first leader creates the Lease.
            Err(ClientError::NotFound(_)) => Value::Null,
            lease => lease.ok()?,
        };
        NoLeader::of(&pods.ok()?, holder(&lease), follower)
    }

    fn of(pods: &[Value], holder: &str, follower: Option<&str>) -> Option<NoLeader> {
        let running = pods.iter().filter(|pod| {
            let mut containers = list(&pod["status"]["containerStatuses"]).iter();
            pod["metadata"]["deletionTimestamp"].is_null() && containers.any(|it| !it["state"]["running"].is_null())
        });
        let running: Vec<&str> = running.map(|pod| text(&pod["metadata"]["name"])).collect();
        if running.is_empty() {
            return Some(NoLeader::NotRunning);
        }
        (!running.contains(&holder) || follower == Some(holder)).then_some(NoLeader::Election)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_election_needs_a_running_replica_and_no_working_holder() {
        let pod = |name: &str, state: &str| json!({ "metadata": { "name": name }, "status": { "containerStatuses": [{ "state": { state: {} } }] } });
        let [a, b, crashed] = [pod("a", "running"), pod("b", "running"), pod("a", "waiting")];
        let mut terminating = a.clone();
        terminating["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
        let pending = json!({ "metadata": { "name": "c" }, "status": { "phase": "Pending" } });
        let (election, not_running) = (Some(NoLeader::Election), Some(NoLeader::NotRunning));
        for (what, pods, holder, follower, expected) in [
            ("scaled to zero", vec![], "a", None, not_running),
            ("none can start", vec![&crashed, &pending], "a", None, not_running),
            ("the last one is terminating", vec![&terminating], "", None, not_running),
            ("the Lease was released", vec![&a, &b], "", None, election),
            ("the holder was deleted", vec![&b], "a", None, election),
            ("the holder crashed", vec![&crashed, &b], "a", None, election),
            ("the holder restarted or is verifying its cache", vec![&a, &b], "a", Some("a"), election),
            ("the election has just ended", vec![&a, &b], "b", Some("a"), None),
            ("only port forwarding fails", vec![&a, &b], "a", None, None),
        ] {
            let pods: Vec<Value> = pods.into_iter().cloned().collect();
            assert_eq!(NoLeader::of(&pods, holder, follower), expected, "{what}");
        }
    }
}
