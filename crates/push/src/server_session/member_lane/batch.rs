//! Fills a batch with the member updates that an agent lacks, from the encodings that the fleet has cached.

use std::sync::Arc;

use prost::Message as _;
use proto::v1::members::Content;
use proto::v1::{Members, MembersDrop};

use super::{Baseline, MemberLane, PendingDrop, SentVersions};
use crate::fleet::{Fleet, MemberSet, Tombstone, UpdateBuffer, UpdateSize};

fn has_room(batch: &UpdateBuffer, fleet: &Fleet) -> bool {
    batch.bytes() < fleet.sizes.member_batch
}

impl MemberLane {
    /// Returns the next updates, if any. `applied` is the oldest serial that the agent may be running or loading.
    pub(super) fn next_batch(&mut self, fleet: &Fleet, applied: Option<u64>) -> Option<UpdateBuffer> {
        let mut batch = if self.queued.is_empty() { UpdateBuffer::default() } else { UpdateBuffer::queued() };
        // Drops come first, so that a backlog of changes cannot make them pile up.
        self.add_drops(fleet, applied, &mut batch);
        self.add_full_sets(fleet, &mut batch);
        self.add_changes(fleet, &mut batch);
        self.add_drops(fleet, applied, &mut batch);
        (batch.count() > 0).then_some(batch)
    }

    fn add_drops(&mut self, fleet: &Fleet, applied: Option<u64>, batch: &mut UpdateBuffer) {
        let Some(applied) = applied else { return };
        let sets = fleet.members();
        // A recreated set is not dropped. If it was deleted again, that deletion must have been applied too.
        let is_unused = |name: &str| sets.get(name).is_none_or(|set| set.gone().is_some_and(|it| applied >= it.after));
        let mut due = self.drops.extract_if(.., |name, drop| applied >= drop.after && is_unused(name));

        while has_room(batch, fleet)
            && let Some((name, _)) = due.next()
        {
            let content = Some(Content::Drop(MembersDrop {}));
            let mut update = Members { set_name: name.to_string(), content, ..Members::default() };
            if let Some(set) = sets.get(&name) {
                update.set_id = set.id();
                self.announced.remove(set.id());
            }
            batch.copy(&update.encode_length_delimited_to_vec(), UpdateSize::default());
        }
    }

    fn add_full_sets(&mut self, fleet: &Fleet, batch: &mut UpdateBuffer) {
        while has_room(batch, fleet)
            && let Some(id) = self.initial.next().or_else(|| self.resend.pop())
        {
            let set = &fleet.members().by_id()[id as usize];
            if set.gone().is_none() && self.refused.get(set.name()) != Some(&set.digest()) {
                self.add_set(fleet, set, None, batch);
            }
        }
    }

    fn add_changes(&mut self, fleet: &Fleet, batch: &mut UpdateBuffer) {
        for (version, set) in fleet.members().changes_after(self.cursor) {
            if !has_room(batch, fleet) {
                return;
            }

            if let Some(gone) = set.gone() {
                self.schedule_drop(set, gone);
            } else if !self.sent.contains(set.version()) {
                self.add_set(fleet, set, self.base_of(set), batch);
            }
            self.cursor = version;
        }
        self.sent = SentVersions::up_to(self.cursor);
    }

    /// Returns the member version of the agent's copy of a set, if a delta can start from it.
    fn base_of(&self, set: &MemberSet) -> Option<u64> {
        if !matches!(self.baseline, Baseline::Known) {
            return None;
        }
        set.earlier_versions().find(|version| self.sent.contains(*version))
    }

    fn schedule_drop(&mut self, set: &MemberSet, gone: &Tombstone) {
        if !self.began_empty || self.announced.contains(set.id()) {
            let is_known = matches!(self.baseline, Baseline::Known) && gone.last_version <= self.cursor;
            let digest = is_known.then_some(gone.last_digest);
            self.drops.insert(Arc::clone(set.name()), PendingDrop { after: gone.after, digest });
        }
        self.refused.remove(set.name());
        // The ID may go to another set before this one is dropped.
        self.announced.remove(set.id());
    }

    /// Adds the current state of a set, for an agent that was sent its state as of member version `from`.
    fn add_set(&mut self, fleet: &Fleet, set: &MemberSet, from: Option<u64>, batch: &mut UpdateBuffer) {
        let was_deleted = self.drops.remove(set.name()).is_some();
        let was_refused = self.refused.remove(set.name()).is_some();
        let from = if was_deleted || was_refused { None } else { from };
        self.sent.insert(set.version(), self.cursor, fleet.sizes.sent_versions);

        let named = !self.announced.contains(set.id());
        if !fleet.members().append_update(set, from, named, batch) {
            self.refused.insert(Arc::clone(set.name()), set.digest());
            self.refusal_reported = true;
            self.too_large.push(Arc::clone(set.name()));
            return;
        }
        self.announced.insert(set.id());
    }
}
