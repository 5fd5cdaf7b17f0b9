//! Combines all pending member updates into one message, which is encoded once for sessions in the same state.

use std::sync::Arc;

use prost::Message as _;
use proto::v1::controller_message::Message;
use proto::v1::{Members, MembersBatch, members};

use super::{Baseline, MemberLane};
use crate::fleet::{Fleet, MemberBatch};
use crate::limits;

/// Returns whether an update is a full set, and how many members it adds or removes.
pub(super) fn size_of_update(update: &Members) -> (bool, usize) {
    match &update.content {
        Some(members::Content::Full(full)) => (true, full.members.len()),
        Some(members::Content::Delta(delta)) => (false, delta.add.len() + delta.remove.len()),
        None => (false, 0),
    }
}

impl MemberLane {
    /// Returns the pending updates that fit into the window and into one batch.
    pub(super) fn next_batch(&mut self, fleet: &mut Fleet) -> Option<Message> {
        let (seq, was_uniform) = (self.seq + 1, self.is_uniform());
        let shared = fleet.members().batches().iter().find(|batch| was_uniform && self.can_send(batch));
        let batch = match shared.cloned() {
            Some(batch) => {
                batch.sets.iter().for_each(|(id, _)| _ = self.announced.insert(*id));
                self.seq += batch.sets.len() as u64;
                self.cursor = fleet.members().version();
                self.mark_caught_up();
                batch
            }
            None => {
                let batch = Arc::new(self.encode_batch(fleet)?);
                if was_uniform && self.is_uniform() {
                    fleet.share_member_batch(&batch);
                }
                batch
            }
        };
        self.last_size = (batch.full, batch.items);
        Some(Message::MembersBatch(MembersBatch { epoch: fleet.epoch(), seq, updates: batch.encoded.clone() }))
    }

    /// Returns whether the agent was sent exactly the sets at the cursor. The next batch then depends only on the
    /// cursor and on which names were announced.
    fn is_uniform(&self) -> bool {
        matches!(self.baseline, Baseline::Known)
            && self.caught_up == Some(self.cursor)
            && self.recent.is_empty()
            && self.ahead.is_empty()
            && self.resend.is_empty()
            && self.whole.is_empty()
            && self.drops.is_empty()
            && self.refused.is_empty()
    }

    fn can_send(&self, batch: &MemberBatch) -> bool {
        batch.from == self.cursor
            && self.seq - self.acked + batch.sets.len() as u64 <= limits::MEMBER_WINDOW
            && batch.sets.iter().all(|(id, named)| self.announced.contains(*id) != *named)
    }

    fn encode_batch(&mut self, fleet: &Fleet) -> Option<MemberBatch> {
        let (from, mut sets, mut encoded, mut full, mut items) = (self.cursor, Vec::new(), Vec::new(), false, 0);
        while !self.is_full()
            && encoded.len() < limits::MEMBER_BATCH
            && let Some(update) = self.next_update(fleet)
        {
            let size = size_of_update(&update);
            (full, items) = (full || size.0, items + size.1);
            sets.push((update.set_id, !update.set_name.is_empty()));
            // A `Vec` grows as needed, so this cannot fail.
            let _ = Members { epoch: 0, seq: 0, ..update }.encode_length_delimited(&mut encoded);
        }
        (!sets.is_empty()).then(|| MemberBatch { from, sets, encoded: encoded.into(), full, items })
    }
}
