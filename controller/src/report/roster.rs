//! Which agents there ought to be: one for each running pod of a fleet's workload. So a new leader misses who never came to it.

use std::collections::BTreeMap;

use translate::FleetName;

use super::{Agent, Report};

/// A running pod of a fleet's workload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProxyPod {
    /// `spec.nodeName`.
    pub node: String,
    /// Whether the pod's `Ready` condition is true, so that Services route to it.
    pub ready: bool,
}

/// The running pods of a fleet by name. They let a new leader report agents that never connected.
pub type ExpectedPods = BTreeMap<String, ProxyPod>;

impl Agent {
    /// Returns the pod's node, or "" if unknown.
    pub fn node(&self) -> &str {
        self.pod.as_ref().map_or("", |pod| &pod.node)
    }
}

impl Report {
    /// Replaces a fleet's expected pods, and drops agents that have neither a pod nor a stream.
    pub fn set_expected_pods(&mut self, name: &FleetName, mut roster: ExpectedPods, now_us: u64) {
        let Some(fleet) = self.fleet_mut(name) else { return };
        fleet.has_expected_pods = true;
        fleet.agents.retain(|name, agent| {
            agent.pod = roster.remove(name);
            agent.has_stream || agent.pod.is_some()
        });
        let new = |(name, pod)| (name, Agent { pod: Some(pod), came_us: now_us, ..Agent::default() });
        fleet.agents.extend(roster.into_iter().map(new));
    }
}
