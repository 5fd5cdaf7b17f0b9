//! An Ingress that an edit makes too large keeps the hosts that it had, wherever it lists them (ADR 0098).
//!
//! Such an Ingress claims its dated hosts first. So a pin is a claim date that is too old to change any rank.

use std::collections::BTreeSet;

use config::Domain;

use super::Engine;
use crate::claim_dates::ClaimKey;
use crate::claim_record::HostDigest;
use crate::ingress::parse::{HOSTS_MAX, Parsed};
use crate::objects::{NamespacedName, ObjectId};

impl Engine {
    /// Returns the previous claims of an Ingress if it would lose one of them, and otherwise none.
    pub(super) fn claims_to_pin(&self, new: &Parsed, unclaimed: &BTreeSet<Domain>) -> Vec<ClaimKey> {
        let Some(fleet) = &new.fleet else { return Vec::new() };
        let was_claimed = |host: &&Domain| match self.stages.parsed(&new.key) {
            Some(old) => old.domains.contains(*host),
            // No controller may have seen the edit.
            None => self.record.get(&new.key.namespace, HostDigest::new(fleet, host, None, false)).is_some(),
        };
        if !unclaimed.iter().any(|host| was_claimed(&host)) {
            return Vec::new();
        }
        let hosts = new.domains.keys().chain(unclaimed).filter(was_claimed).take(HOSTS_MAX);
        hosts.map(|host| (fleet.clone(), host.clone(), None)).collect()
    }

    pub(super) fn pin_claims(&mut self, key: &NamespacedName, claims: Vec<ClaimKey>) {
        let id = ObjectId::new("Ingress", key.clone());
        let Some(ingress) = self.cluster.object(&id).cloned() else { return };
        for claim in claims {
            self.cluster.claim_dates_mut().insert(&id, &ingress.metadata().uid, claim, 0);
        }
    }
}
