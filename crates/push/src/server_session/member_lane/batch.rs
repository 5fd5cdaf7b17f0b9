//! Fills a batch with the member updates that an agent lacks, from the encodings that the fleet has cached.

use std::ops::Range;
use std::sync::Arc;

use prost::Message as _;
use proto::v1::members::Content;
use proto::v1::{Members, MembersDrop};

use super::{Baseline, MemberLane, PendingDrop};
use crate::fleet::{Fleet, MemberSet, Tombstone, UpdateSize};

#[derive(Debug, Default)]
pub(super) struct Batch {
    /// The length-delimited `Members` messages. They are not copied, because a tenant chooses their size, and thousands
    /// of sessions can hold them at once.
    updates: Vec<Arc<[u8]>>,
    pub(super) bytes: usize,
    pub(super) size: UpdateSize,
}

impl Batch {
    /// Returns the number of updates, each of which takes a sequence number.
    pub(super) fn count(&self) -> u64 {
        self.updates.len() as u64
    }

    /// Copies a range of the batch's bytes.
    pub(super) fn part(&self, range: Range<usize>) -> Vec<u8> {
        let mut part = Vec::with_capacity(range.len());
        let mut position = 0;
        for update in &self.updates {
            let start = range.start.saturating_sub(position).min(update.len());
            let end = range.end.saturating_sub(position).min(update.len());
            part.extend_from_slice(&update[start..end]);
            position += update.len();
        }
        part
    }

    fn has_room(&self, fleet: &Fleet) -> bool {
        self.bytes < fleet.sizes.member_batch
    }

    fn push(&mut self, update: Arc<[u8]>) {
        self.bytes += update.len();
        self.updates.push(update);
    }
}

impl MemberLane {
    /// Returns the next updates, if any. `applied` is the oldest serial that the agent may be running or loading.
    pub(super) fn next_batch(&mut self, fleet: &Fleet, applied: Option<u64>) -> Option<Batch> {
        let mut batch = Batch::default();
        // Drops come first, so that a backlog of changes cannot make them pile up.
        self.add_drops(fleet, applied, &mut batch);
        self.add_full_sets(fleet, &mut batch);
        self.add_changes(fleet, &mut batch);
        self.add_drops(fleet, applied, &mut batch);
        (batch.count() > 0).then_some(batch)
    }

    fn add_drops(&mut self, fleet: &Fleet, applied: Option<u64>, batch: &mut Batch) {
        let Some(applied) = applied else { return };
        let sets = fleet.members();
        // A recreated set is not dropped. If it was deleted again, that deletion must have been applied too.
        let is_unused = |name: &str| sets.get(name).is_none_or(|set| set.gone().is_some_and(|it| applied >= it.after));
        let mut due = self.drops.extract_if(.., |name, drop| applied >= drop.after && is_unused(name));

        while batch.has_room(fleet)
            && let Some((name, _)) = due.next()
        {
            let content = Some(Content::Drop(MembersDrop {}));
            let mut update = Members { set_name: name.to_string(), content, ..Members::default() };
            if let Some(set) = sets.get(&name) {
                update.set_id = set.id();
                self.announced.remove(set.id());
            }
            batch.push(update.encode_length_delimited_to_vec().into());
        }
    }

    fn add_full_sets(&mut self, fleet: &Fleet, batch: &mut Batch) {
        while batch.has_room(fleet)
            && let Some(id) = self.initial.next().or_else(|| self.resend.pop_first())
        {
            let set = &fleet.members().by_id()[id as usize];
            if set.gone().is_none() && self.refused.get(set.name()) != Some(&set.digest()) {
                self.add_set(fleet, set, None, batch);
            }
        }
    }

    fn add_changes(&mut self, fleet: &Fleet, batch: &mut Batch) {
        for (version, set) in fleet.members().changes_after(self.cursor) {
            if !batch.has_room(fleet) {
                return;
            }

            let sent = self.sent.get(&set.id()).copied();
            if let Some(gone) = set.gone() {
                self.schedule_drop(set, gone);
            } else if sent != Some(set.version()) {
                let from = if matches!(self.baseline, Baseline::Known) { sent.or(self.caught_up) } else { None };
                self.add_set(fleet, set, from, batch);
            }
            self.cursor = version;
        }
        self.mark_caught_up();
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
    fn add_set(&mut self, fleet: &Fleet, set: &MemberSet, from: Option<u64>, batch: &mut Batch) {
        let was_deleted = self.drops.remove(set.name()).is_some();
        let was_refused = self.refused.remove(set.name()).is_some();
        let from = if was_deleted || was_refused { None } else { from };
        self.record_sent(fleet, set);

        let named = !self.announced.contains(set.id());
        let Some(update) = set.encode_update(from, named) else {
            self.refused.insert(Arc::clone(set.name()), set.digest());
            self.refusal_reported = true;
            self.too_large.push(Arc::clone(set.name()));
            return;
        };
        self.announced.insert(set.id());
        batch.push(update.bytes);
        batch.size.include(update.size);
    }

    fn record_sent(&mut self, fleet: &Fleet, set: &MemberSet) {
        if self.caught_up.is_some_and(|version| set.version() <= version) {
            return;
        }
        if self.sent.len() < fleet.sizes.sent_sets || self.sent.contains_key(&set.id()) {
            self.sent.insert(set.id(), set.version());
        } else {
            self.caught_up = None;
        }
    }
}
