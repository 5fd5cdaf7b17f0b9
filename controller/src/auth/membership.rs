//! Checks that an authenticated agent still belongs to its fleet.

use std::sync::Arc;
use std::time::Instant;

use pki::AgentIdentity;
use tokio::sync::watch;

use super::pod_index::PodIndex;
use crate::fleets::convert;
use crate::fleets::declared::{Declared, Workload};

/// Authorizes agents against the current cluster state, which may have changed since their certificates were issued.
#[derive(Clone, Debug)]
pub struct Membership {
    declared: watch::Receiver<Arc<Declared>>,
    pod_index: Arc<PodIndex>,
}

impl Membership {
    /// Creates a check over the declared fleets and their pods.
    pub fn new(declared: watch::Receiver<Arc<Declared>>, pod_index: Arc<PodIndex>) -> Membership {
        Membership { declared, pod_index }
    }

    /// Returns whether the agent's pod exists, its fleet still declares its workload, and a class references that
    /// fleet.
    pub fn is_member(&self, agent: &AgentIdentity, now: Instant) -> bool {
        let declared = self.declared.borrow();
        let declaration = declared.get(&convert::fleet_name(&agent.fleet));
        let is_of = |workload: &Workload| agent.workload == workload.to_string();
        declaration.is_some_and(|declaration| declaration.workload.as_ref().is_some_and(is_of) && declaration.consented)
            && self.pod_index.contains(&agent.fleet.namespace, &agent.uid, now)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use pki::FleetId;
    use translate::FleetName;

    use super::*;
    use crate::auth::pod_index::PodScope;
    use crate::fleets::declared::WorkloadKind;

    #[test]
    fn membership_requires_the_pod_workload_fleet_and_class() {
        let now = Instant::now();
        let fleet = FleetName::new("proxies", "edge");
        let named = |name: &str| Some(Workload { kind: WorkloadKind::Deployment, name: name.to_owned() });
        let workload = named("edge");
        let of = |workload: Option<Workload>, named: bool| {
            let named: BTreeSet<_> = named.then(|| fleet.clone()).into_iter().collect();
            Arc::new(Declared::new([(fleet.clone(), workload)], &named))
        };
        let sender = watch::Sender::new(of(workload.clone(), true));
        let pod_index = Arc::new(PodIndex::default());
        let membership = Membership::new(sender.subscribe(), Arc::clone(&pod_index));
        let agent = AgentIdentity::new(FleetId::new("proxies", "edge"), "edge-1", "u-1").expect("a valid name");
        let agent = agent.of_workload("Deployment/edge");
        assert!(!membership.is_member(&agent, now), "its pod is unknown");
        let scope = PodScope::Namespace("proxies".to_owned());
        pod_index.listed(&scope, [("u-1".to_owned(), None)], now);
        assert!(membership.is_member(&agent, now));
        sender.send_replace(of(workload.clone(), false));
        assert!(!membership.is_member(&agent, now), "no class names the fleet any more");
        sender.send_replace(of(named("other"), true));
        assert!(!membership.is_member(&agent, now), "the fleet has another workload");
        sender.send_replace(of(None, true));
        assert!(!membership.is_member(&agent, now), "a fleet of a flag has no pods");
        sender.send_replace(Arc::default());
        assert!(!membership.is_member(&agent, now), "the fleet is gone");
        sender.send_replace(of(workload, true));
        pod_index.remove(&scope, "u-1");
        assert!(!membership.is_member(&agent, now), "its pod is gone");
    }
}
