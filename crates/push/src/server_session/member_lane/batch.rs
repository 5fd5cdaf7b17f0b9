//! Combines all pending member updates into one message.

use bytes::Bytes;
use prost::Message as _;
use proto::v1::controller_message::Message;
use proto::v1::{Members, MembersBatch};

use super::{Baseline, MemberLane};
use crate::fleet::{Fleet, UpdateSize};
use crate::limits;

impl MemberLane {
    /// Returns the pending updates that fit into the window and into one batch.
    pub(super) fn next_batch(&mut self, fleet: &mut Fleet) -> Option<Message> {
        let seq = self.seq + 1;
        let (updates, size) = self.cached_batch(fleet).or_else(|| self.encode_batch(fleet))?;
        self.last_size = size;
        Some(Message::MembersBatch(MembersBatch { epoch: fleet.epoch(), seq, updates }))
    }

    /// Catches up with the fleet's cached encodings, if one batch suffices and no set needs special handling.
    fn cached_batch(&mut self, fleet: &mut Fleet) -> Option<(Bytes, UpdateSize)> {
        if self.cursor == fleet.members().version() || !self.is_uniform() {
            return None;
        }
        let room = usize::try_from(limits::MEMBER_WINDOW.saturating_sub(self.seq - self.acked)).ok()?;
        let batch = fleet.member_batch(self.cursor, room, |id| self.announced.contains(id))?;
        batch.sets.iter().filter(|(_, named)| *named).for_each(|(id, _)| _ = self.announced.insert(*id));
        self.seq += batch.sets.len() as u64;
        self.cursor = fleet.members().version();
        self.mark_caught_up();
        Some((batch.encoded.clone(), batch.size))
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

    fn encode_batch(&mut self, fleet: &Fleet) -> Option<(Bytes, UpdateSize)> {
        let mut encoded = Vec::new();
        let mut size = UpdateSize::default();
        while !self.is_full()
            && encoded.len() < limits::MEMBER_BATCH
            && let Some(update) = self.next_update(fleet)
        {
            size.include(UpdateSize::of(&update));
            // A `Vec` grows as needed, so this cannot fail.
            let _ = Members { epoch: 0, seq: 0, ..update }.encode_length_delimited(&mut encoded);
        }
        (!encoded.is_empty()).then(|| (encoded.into(), size))
    }
}
