//! Finds the sets in which an agent differs: from its bucket digests if they are recent, or else from its list.

use std::sync::Arc;

use proxy_api::Digest;
use proxy_api::digest::Bucketed;

use super::{Baseline, MemberLane, PendingDrop};
use crate::fleet::{Fleet, MemberSet};
use crate::wire::ProtocolError;

/// Maximum number of sets in the response to one request.
const LISTED: usize = 262_144;

impl MemberLane {
    /// Compares the agent's bucket digests with the fleet's.
    pub(in crate::server_session) fn buckets(&mut self, agent: &[Digest], fleet: &mut Fleet) {
        let ours = fleet.member_bucket_digests();
        let sets = fleet.members();
        let mut versions = sets.bucket_versions(agent);
        let mut unknown = Vec::new();
        for (number, version) in (0..=u8::MAX).zip(&mut versions) {
            if agent.get(usize::from(number)) == ours.get(usize::from(number)) {
                *version = None;
            } else if version.is_none() {
                unknown.push(number);
            }
        }
        let mut cursor = versions.iter().flatten().copied().min().unwrap_or(sets.version());
        while let Some((version, set)) = sets.next_after(cursor) {
            cursor = version;
            let name = set.name();
            let Some(has) = versions[usize::from(name.bucket_number())].filter(|has| *has < version) else { continue };
            if let Some(gone) = set.gone() {
                let digest = (gone.last_version <= has).then_some(gone.last_digest);
                self.drops.insert(Arc::clone(name), PendingDrop { after: gone.after, digest });
            } else {
                self.resend.insert(Arc::clone(name));
            }
        }
        self.baseline = if unknown.is_empty() { Baseline::Known } else { Baseline::NeedSets(unknown) };
    }

    /// Handles one page of the response to `SendMemberSets`.
    pub(in crate::server_session) fn sets(
        &mut self,
        sets: Vec<(Arc<str>, Digest)>,
        last: bool,
        fleet: &Fleet,
    ) -> Result<(), ProtocolError> {
        // Ignore the response to an obsolete request.
        let Baseline::AwaitingSets(buckets, got, _) = &mut self.baseline else { return Ok(()) };
        got.extend(sets);
        if got.len() > LISTED {
            return Err(ProtocolError("too many member sets"));
        }
        if !last {
            return Ok(());
        }
        let buckets = std::mem::take(buckets);
        let got = std::mem::take(got);
        self.baseline = Baseline::Known;
        let sets = fleet.members();
        for number in buckets {
            for (name, digest) in sets.tree().bucket(number) {
                if got.get(name) != Some(digest) {
                    self.resend.insert(Arc::clone(name));
                }
            }
        }
        for (name, digest) in got {
            if sets.tree().get(&name).is_none() {
                // The agent's configuration may reference an unknown set, so drop it only after the current root.
                let after = sets.get(&name).and_then(MemberSet::gone).map_or(fleet.serial(), |gone| gone.after);
                self.drops.insert(name, PendingDrop { after, digest: Some(digest) });
            }
        }
        Ok(())
    }
}
