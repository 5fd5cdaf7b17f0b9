//! Finds the sets in which an agent differs: from its bucket digests if they are recent, or else from its list.

use std::sync::Arc;

use proxy_api::Digest;

use super::{Baseline, MemberLane, PendingDrop};
use crate::fleet::{Fleet, MemberSet};

impl MemberLane {
    /// Compares the agent's bucket digests with the fleet's.
    pub(in crate::server_session) fn buckets(&mut self, agent: &[Digest], fleet: &mut Fleet) {
        let ours = fleet.member_bucket_digests();
        let sets = fleet.members();

        // An equal bucket needs nothing. For one that matches no recent version, the agent must list its sets.
        let mut versions = sets.bucket_versions(agent);
        let mut unknown = Vec::new();
        for (number, version) in (0..=u8::MAX).zip(&mut versions) {
            if agent.get(usize::from(number)) == ours.get(usize::from(number)) {
                *version = None;
            } else if version.is_none() {
                unknown.push(number);
            }
        }

        // The other buckets lack the changes after their version.
        let oldest = versions.iter().flatten().copied().min().unwrap_or(sets.version());
        for (version, set) in sets.changes_after(oldest) {
            let Some(has) = versions[usize::from(set.bucket())].filter(|has| *has < version) else { continue };
            if let Some(gone) = set.gone() {
                let digest = (gone.last_version <= has).then_some(gone.last_digest);
                self.drops.insert(Arc::clone(set.name()), PendingDrop { after: gone.after, digest });
            } else {
                self.resend.insert(set.id());
            }
        }

        self.baseline = if unknown.is_empty() { Baseline::Known } else { Baseline::NeedSets(unknown) };
    }

    /// Handles one page of the response to `SendMemberSets`.
    pub(in crate::server_session) fn sets(&mut self, page: Vec<(Arc<str>, Digest)>, last: bool, fleet: &Fleet) {
        // Ignore the response to an obsolete request.
        let Baseline::AwaitingSets { buckets, current, .. } = &mut self.baseline else { return };
        for (name, digest) in page {
            let set = fleet.members().get(&name);
            if let Some(set) = set.filter(|set| set.gone().is_none()) {
                if set.digest() == digest {
                    current.insert(set.id());
                }
            } else if set.is_some() || self.drops.len() < fleet.sizes.stray_sets {
                // The agent's configuration may reference an unknown set, so drop it only after the current root.
                let after = set.and_then(MemberSet::gone).map_or(fleet.serial(), |gone| gone.after);
                self.longest_listed = self.longest_listed.max(name.len());
                self.drops.insert(name, PendingDrop { after, digest: Some(digest) });
            }
        }
        if !last {
            return;
        }

        for set in fleet.members().by_id() {
            if set.gone().is_none() && !current.contains(set.id()) && buckets.binary_search(&set.bucket()).is_ok() {
                self.resend.insert(set.id());
            }
        }
        self.baseline = Baseline::Known;
    }
}
