//! Finds the logins that the routes of a host use.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{ListenerName, LoginExceptions, PolicyName};

use super::Snapshot;
use crate::policy::{LoginLookup, Policy, Refreshes};

/// The logins of one listener.
#[derive(Debug)]
pub struct ListenerLogins<'a> {
    /// The configuration of the request.
    pub snapshot: &'a Snapshot,
    /// The listener of the request.
    pub listener: ListenerName,
}

impl LoginLookup for ListenerLogins<'_> {
    fn policies_of_host(&self, host: &str) -> Vec<Arc<Policy>> {
        let Some(host) = self.snapshot.router.find_host(self.listener, host) else { return Vec::new() };
        let mut found = BTreeMap::new();
        host.for_each_match(&mut |fragment, claim| {
            let Some(route) = fragment.payload().by_claim.as_ref().and_then(|routes| routes.get(claim)) else { return };
            for policy in route.checks.policies(&self.snapshot.policies).filter(|policy| policy.payload.has_login()) {
                if !found.contains_key(policy.name()) {
                    found.insert(policy.name().clone(), Arc::clone(policy));
                }
            }
        });
        found.into_values().collect()
    }

    fn exceptions(&self, policy: &PolicyName) -> Option<&LoginExceptions> {
        self.snapshot.logins.exceptions(policy)
    }

    fn refreshes(&self) -> &Refreshes {
        &self.snapshot.logins.refreshes
    }
}
