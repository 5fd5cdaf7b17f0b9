//! Checks that an authenticated agent still belongs to its fleet.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use pki::AgentIdentity;
use tokio::sync::watch;

use super::pod_index::PodIndex;
use crate::fleets::convert;
use crate::fleets::declared::{Declared, Workload};

/// How long an agent whose fleet has no class may take to remove its routes and keys. It exceeds a trial of fleet
/// settings, which delays the push.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);

/// How far this replica has brought an agent toward the latest configuration of its fleet.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Progress {
    /// This replica does not lead, so it sends nothing.
    Parked,
    /// The ACK is outstanding.
    Pending,
    Acknowledged,
}

/// Authorizes agents against the current cluster state, which may have changed since their certificates were issued.
#[derive(Debug)]
pub struct Membership {
    declared: watch::Receiver<Arc<Declared>>,
    pod_index: Arc<PodIndex>,
    /// When each agent of a fleet without a class loses its access. No further agent can enroll in such a fleet.
    deadlines: Mutex<HashMap<AgentIdentity, Instant>>,
}

impl Membership {
    /// Creates a check over the declared fleets and their pods.
    pub fn new(declared: watch::Receiver<Arc<Declared>>, pod_index: Arc<PodIndex>) -> Membership {
        Membership { declared, pod_index, deadlines: Mutex::default() }
    }

    /// Returns whether the agent's pod exists, its fleet still declares its workload, and a class references that
    /// fleet.
    ///
    /// A fleet that loses its class is published without routes and keys. An agent would serve the old ones forever if
    /// it missed that, so it stays a member until its ACK, or until a leader has waited for [`REMOVAL_TIMEOUT`].
    pub(crate) fn is_member(&self, agent: &AgentIdentity, progress: impl FnOnce() -> Progress, now: Instant) -> bool {
        let declared = Arc::clone(&self.declared.borrow());
        let Some(declaration) = declared.get(&convert::fleet_name(&agent.fleet)) else { return false };
        let is_of = |workload: &Workload| agent.workload == workload.to_string();
        if !declaration.workload.as_ref().is_some_and(is_of) {
            return false;
        }
        if !self.pod_index.contains(&agent.fleet.namespace, &agent.uid, now) {
            return false;
        }

        if declaration.consented {
            self.deadlines.lock().remove(agent);
            return true;
        }

        let latest = match progress() {
            Progress::Pending => now + REMOVAL_TIMEOUT,
            Progress::Acknowledged => now,
            Progress::Parked => {
                self.deadlines.lock().remove(agent);
                return true;
            }
        };
        // The deadline never moves later, so an agent cannot extend its access by reconnecting.
        let mut deadlines = self.deadlines.lock();
        let deadline = deadlines.entry(agent.clone()).or_insert(latest);
        *deadline = latest.min(*deadline);
        now < *deadline
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use pki::FleetId;
    use translate::FleetName;

    use super::Progress::{Acknowledged, Parked, Pending};
    use super::*;
    use crate::auth::pod_index::PodScope;
    use crate::fleets::declared::WorkloadKind;

    fn declared(workload: Option<&str>, has_class: bool) -> Arc<Declared> {
        let fleet = FleetName::new("proxies", "edge");
        let workload = workload.map(|name| Workload { kind: WorkloadKind::Deployment, name: name.to_owned() });
        let named: BTreeSet<_> = has_class.then(|| fleet.clone()).into_iter().collect();
        Arc::new(Declared::new([(fleet, workload)], &named))
    }

    fn agent(uid: &str) -> AgentIdentity {
        AgentIdentity::new(FleetId::new("proxies", "edge"), "edge-1", uid).unwrap().of_workload("Deployment/edge")
    }

    #[test]
    fn membership_requires_the_pod_workload_and_fleet() {
        let now = Instant::now();
        for has_class in [true, false] {
            let sender = watch::Sender::new(declared(Some("edge"), has_class));
            let pod_index = Arc::new(PodIndex::default());
            let membership = Membership::new(sender.subscribe(), Arc::clone(&pod_index));
            let is_member = || membership.is_member(&agent("u-1"), || Pending, now);
            assert!(!is_member(), "its pod is unknown");
            let scope = PodScope::Namespace("proxies".to_owned());
            pod_index.listed(&scope, [("u-1".to_owned(), None)], now);
            assert!(is_member());
            sender.send_replace(declared(Some("other"), has_class));
            assert!(!is_member(), "the fleet has another workload");
            sender.send_replace(declared(None, has_class));
            assert!(!is_member(), "a fleet of a flag has no pods");
            sender.send_replace(Arc::default());
            assert!(!is_member(), "the fleet is gone");
            sender.send_replace(declared(Some("edge"), has_class));
            pod_index.remove(&scope, "u-1");
            assert!(!is_member(), "its pod is gone");
        }
    }

    #[test]
    fn without_a_class_membership_ends_with_the_ack_or_the_timeout() {
        let now = Instant::now();
        let later = now + REMOVAL_TIMEOUT;
        let sender = watch::Sender::new(declared(Some("edge"), false));
        let pod_index = Arc::new(PodIndex::default());
        let pods = ["prompt", "silent", "late"].map(|uid| (uid.to_owned(), None));
        pod_index.listed(&PodScope::Namespace("proxies".to_owned()), pods, now);
        let membership = Membership::new(sender.subscribe(), pod_index);
        let is_member = |uid, progress, at| membership.is_member(&agent(uid), || progress, at);

        assert!(is_member("prompt", Pending, now));
        assert!(!is_member("prompt", Acknowledged, now));
        assert!(!is_member("prompt", Pending, now), "it cannot reconnect");
        assert!(is_member("silent", Pending, now));
        assert!(is_member("silent", Pending, now + REMOVAL_TIMEOUT / 2));
        assert!(!is_member("silent", Pending, later));
        assert!(is_member("late", Parked, now));
        assert!(is_member("late", Pending, later), "its time starts when it reaches a leader");

        sender.send_replace(declared(Some("edge"), true));
        assert!(is_member("prompt", Acknowledged, later));
        sender.send_replace(declared(Some("edge"), false));
        assert!(is_member("prompt", Pending, later), "a second deletion must reach it too");
    }
}
