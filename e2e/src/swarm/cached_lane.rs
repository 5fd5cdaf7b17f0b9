//! Replaces the member lane of a swarm agent's session with lookups in a cache that many agents share.
//!
//! Real agents decode updates on their own machines. For one thread, decoding 500 updates per second for each of 1,000
//! agents is more work than the controller's. Here an agent still checks every sequence number, tracks the state of
//! every set and sends the same ACKs. But each distinct update is decoded, applied to its base and checked against its
//! digest only once. Epochs and member roots are not checked.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use foldhash::HashMap;
use parking_lot::Mutex;
use prost::Message;
use proto::v1::agent_message::Message as ToController;
use proto::v1::controller_message::Message as ToAgent;
use proto::v1::members::Content;
use proto::v1::{AgentMessage, ControllerMessage, Members, MembersAck};
use proxy_api::Digest;
use proxy_api::members::MemberSet;
use push::Prefix;
use push::agent_session::MembersChange;

use super::manifest_set;

/// An agent's copy of a set.
#[derive(Clone, Copy, Debug, Default)]
struct SetState {
    /// The index into [`UpdateCache::sets`], if this stream has carried the set.
    index: Option<u32>,
    /// The highest serial number among its members.
    serial: u64,
}

/// An encoded update, and its result for each base that it was applied to.
#[derive(Debug)]
struct KnownUpdate {
    set_id: usize,
    results: Vec<(Option<u32>, SetState)>,
}

/// Every update and set that the agents of one controller have received.
#[derive(Debug, Default)]
pub(super) struct UpdateCache {
    updates: HashMap<Box<[u8]>, KnownUpdate>,
    sets: Vec<(Arc<str>, MemberSet)>,
    indexes: HashMap<Digest, u32>,
}

impl UpdateCache {
    /// Applies an encoded `Members` to an agent's sets, and returns the set's old and new state.
    fn apply(&mut self, encoded: &[u8], sets: &mut Vec<SetState>) -> Result<(SetState, SetState)> {
        if let Some(known) = self.updates.get(encoded)
            && let Some(state) = sets.get_mut(known.set_id)
            && let Some((_, new)) = known.results.iter().find(|(base, _)| *base == state.index)
        {
            return Ok((std::mem::replace(state, *new), *new));
        }
        let update = Members::decode(encoded)?;
        let set_id = update.set_id as usize;
        sets.resize(sets.len().max(set_id + 1), SetState::default());
        let old = sets[set_id];
        let new = self.verify(update, old.index)?;
        let known = self.updates.entry(encoded.into()).or_insert(KnownUpdate { set_id, results: Vec::new() });
        if known.results.iter().all(|(base, _)| *base != old.index) {
            known.results.push((old.index, new));
        }
        sets[set_id] = new;
        Ok((old, new))
    }

    fn verify(&mut self, update: Members, base: Option<u32>) -> Result<SetState> {
        let base = base.map(|index| &self.sets[index as usize]);
        let name: Arc<str> = match update.set_name.as_str() {
            "" => Arc::clone(&base.context("unknown member set ID")?.0),
            name => name.into(),
        };
        let base = base.map(|(_, set)| set);
        let shared = |members: Vec<String>| members.into_iter().map(Arc::from).collect();
        let change = match update.content.context("an update without content")? {
            Content::Full(full) => MembersChange::Full(shared(full.members)),
            Content::Delta(delta) => {
                let base = Prefix::of(&base.context("a delta without a base")?.digest);
                MembersChange::Delta { base, add: shared(delta.add), remove: delta.remove }
            }
        };
        let set = change.result(&name, base).filter(|set| Prefix::of(&set.digest).bytes()[..] == update.digest[..]);
        let set = set.with_context(|| format!("the update of {name} does not produce its digest"))?;
        let (serial, next) = (manifest_set::highest_serial(&set), u32::try_from(self.sets.len())?);
        let index = *self.indexes.entry(set.digest).or_insert(next);
        if index == next {
            self.sets.push((name, set));
        }
        Ok(SetState { index: Some(index), serial })
    }
}

/// The member lane of one agent. Its session sees no member messages, and so reports no sets in Hello.
pub(super) struct CachedLane {
    cache: Arc<Mutex<UpdateCache>>,
    /// Indexed by set ID.
    sets: Vec<SetState>,
    len: usize,
    seq: u64,
}

impl CachedLane {
    pub(super) fn new(cache: Arc<Mutex<UpdateCache>>) -> CachedLane {
        CachedLane { cache, sets: Vec::new(), len: 0, seq: 0 }
    }

    /// Returns the number of sets.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Starts a new stream, on which the controller sends every set again.
    pub(super) fn restart(&mut self) {
        self.sets.iter_mut().for_each(|set| set.index = None);
        (self.len, self.seq) = (0, 0);
    }

    /// Applies a member message, appends the old and new serial numbers of its sets to `changed`, and returns the ACK.
    /// Any other message is prepared for the session, and the result is `None`.
    pub(super) fn receive(
        &mut self,
        message: &mut ControllerMessage,
        changed: &mut Vec<(u64, u64)>,
    ) -> Result<Option<AgentMessage>> {
        match &mut message.message {
            Some(ToAgent::MembersBatch(batch)) => self.apply(batch.seq, &batch.updates, changed)?,
            Some(ToAgent::Members(update)) => {
                let seq = std::mem::take(&mut update.seq);
                self.apply(seq, &update.encode_length_delimited_to_vec(), changed)?;
            }
            Some(ToAgent::Drop(drop)) => {
                self.advance(drop.seq)?;
                let cache = self.cache.lock();
                let is_dropped = |index: &mut u32| *cache.sets[*index as usize].0 == *drop.set_name;
                self.len -= self.sets.iter_mut().filter_map(|set| set.index.take_if(is_dropped)).count();
            }
            Some(ToAgent::Heartbeat(heartbeat)) if heartbeat.target.is_some() => {
                ensure!(std::mem::take(&mut heartbeat.member_seq) == self.seq, "a member message is missing");
                heartbeat.member_root.clear();
                return Ok(None);
            }
            Some(ToAgent::Begin(begin)) => {
                ensure!(std::mem::take(&mut begin.member_seq) <= self.seq, "a member message is missing");
                return Ok(None);
            }
            _ => return Ok(None),
        }
        let ack = ToController::MembersAck(MembersAck { seq: self.seq });
        Ok(Some(AgentMessage { message: Some(ack), ..AgentMessage::default() }))
    }

    fn advance(&mut self, seq: u64) -> Result<()> {
        ensure!(seq == self.seq + 1, "member message {seq} follows {}", self.seq);
        self.seq = seq;
        Ok(())
    }

    fn apply(&mut self, first_seq: u64, mut updates: &[u8], changed: &mut Vec<(u64, u64)>) -> Result<()> {
        self.advance(first_seq)?;
        let (mut cache, before) = (self.cache.lock(), changed.len());
        while !updates.is_empty() {
            let len = prost::decode_length_delimiter(&mut updates)?;
            let encoded = updates.split_off(..len).context("a truncated member update")?;
            let (old, new) = cache.apply(encoded, &mut self.sets)?;
            self.len += usize::from(old.index.is_none());
            changed.push((old.serial, new.serial));
        }
        self.seq += (changed.len() - before).checked_sub(1).context("an empty batch")? as u64;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::MembersBatch;
    use push::fleet::{Fleet, FleetChange};

    use super::*;

    /// Moves an endpoint of one set to `serial`, adds `extra` endpoints, and returns the batch with this change.
    fn change(fleet: &mut Fleet, serial: u64, extra: u8) -> MembersBatch {
        let fixed = (0..4 + extra).map(|number| format!("10.0.0.{number}:8080").into());
        let members = fixed.chain([manifest_set::member_of(serial).into()]).collect();
        let from = fleet.members().version();
        fleet.publish(FleetChange { members: vec![("set".into(), Some(members))], ..FleetChange::default() });
        let updates = fleet.member_batch(from, 1, |_| from > 0).unwrap().encoded.clone();
        MembersBatch { epoch: 1, seq: from + 1, updates }
    }

    fn receive(lane: &mut CachedLane, batch: &MembersBatch) -> Result<Vec<(u64, u64)>> {
        let mut message =
            ControllerMessage { message: Some(ToAgent::MembersBatch(batch.clone())), ..Default::default() };
        let mut changed = Vec::new();
        let ack = lane.receive(&mut message, &mut changed)?.and_then(|ack| ack.message);
        assert_eq!(ack, Some(ToController::MembersAck(MembersAck { seq: batch.seq })));
        Ok(changed)
    }

    #[test]
    fn agents_share_updates_and_each_detects_one_that_it_missed() {
        let (mut fleet, cache) = (Fleet::new(1), Arc::<Mutex<UpdateCache>>::default());
        let batches = [(1, 0), (2, 1), (3, 1)].map(|(serial, extra)| change(&mut fleet, serial, extra));
        for _ in 0..2 {
            let mut lane = CachedLane::new(Arc::clone(&cache));
            let changed: Vec<_> = batches.iter().flat_map(|batch| receive(&mut lane, batch).unwrap()).collect();
            assert_eq!((changed, lane.len(), cache.lock().sets.len()), (vec![(0, 1), (1, 2), (2, 3)], 1, 3));
        }
        for (seq, error) in [(3, "member message 3 follows 1"), (2, "the update of set does not produce its digest")] {
            let mut lane = CachedLane::new(Arc::clone(&cache));
            receive(&mut lane, &batches[0]).unwrap();
            assert_eq!(receive(&mut lane, &MembersBatch { seq, ..batches[2].clone() }).unwrap_err().to_string(), error);
        }
    }
}
