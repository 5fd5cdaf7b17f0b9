//! Replaces the member lane of a swarm agent's session with lookups in a cache that many agents share.
//!
//! Real agents decode updates on their own machines. For one thread, decoding 500 updates per second for each of 1,000
//! agents is more work than the controller's. Here an agent still checks every sequence number and member root, tracks
//! the state of every set and sends the same ACKs. But each distinct update is decoded only once. Epochs are not
//! checked.

use std::sync::{Arc, LazyLock};

use anyhow::{Context, Result, ensure};
use foldhash::HashMap;
use parking_lot::Mutex;
use prost::Message;
use proto::v1::agent_message::Message as ToController;
use proto::v1::controller_message::Message as ToAgent;
use proto::v1::members::Content;
use proto::v1::{AgentMessage, ControllerMessage, Members, MembersAck};
use proxy_api::Digest;
use push::Prefix;
use push::agent_session::MembersChange;

use super::members::{CACHED, SharedSet, SwarmMembers};

/// A decoded update.
#[derive(Default)]
struct KnownUpdate {
    set_id: usize,
    /// Whether the update introduces the set ID.
    is_named: bool,
    /// The result for each base that the update was applied to.
    results: Vec<(Option<usize>, &'static SharedSet)>,
}

/// The updates that the agents of this process have received, by their encoding.
static UPDATES: LazyLock<Mutex<HashMap<Box<[u8]>, KnownUpdate>>> = LazyLock::new(Mutex::default);

/// The member lane of one stream. Its session sees no member messages.
#[derive(Default)]
pub(super) struct CachedLane {
    /// The state that introduced each set ID.
    names: Vec<Option<&'static SharedSet>>,
    seq: u64,
}

impl CachedLane {
    /// Applies a member message, appends the old and new serial numbers of its sets to `changed`, and returns the ACK.
    /// Any other message is prepared for the session, and the result is `None`.
    pub(super) fn receive(
        &mut self,
        message: &mut ControllerMessage,
        members: &mut SwarmMembers,
        changed: &mut Vec<(u64, u64)>,
    ) -> Result<Option<AgentMessage>> {
        match &mut message.message {
            Some(ToAgent::MembersBatch(batch)) => self.apply(batch.seq, &batch.updates, members, changed)?,
            Some(ToAgent::Heartbeat(heartbeat)) if heartbeat.target.is_some() => {
                ensure!(std::mem::take(&mut heartbeat.member_seq) == self.seq, "a member message is missing");
                return Ok(None);
            }
            Some(ToAgent::Begin(begin)) => {
                // A first configuration can precede its member sets, but this agent serves nothing.
                begin.member_seq = 0;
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

    fn apply(
        &mut self,
        first_seq: u64,
        mut updates: &[u8],
        members: &mut SwarmMembers,
        changed: &mut Vec<(u64, u64)>,
    ) -> Result<()> {
        self.advance(first_seq)?;
        let (mut cache, before) = (UPDATES.lock(), changed.len());
        if cache.len() >= CACHED {
            cache.clear();
        }
        while !updates.is_empty() {
            let len = prost::decode_length_delimiter(&mut updates)?;
            let encoded = updates.split_off(..len).context("a truncated member update")?;
            let known = match cache.get_mut(encoded) {
                Some(known) => known,
                None => cache.entry(encoded.into()).or_default(),
            };
            let set = match known.results.iter().find(|(base, set)| *base == members.base_of(set)) {
                Some((_, set)) => *set,
                None => {
                    let update = Members::decode(encoded)?;
                    if let Some(Content::Drop(_)) = update.content {
                        members.remove(&update.set_name);
                        changed.push((0, 0));
                        continue;
                    }
                    self.verify(update, members, known)?
                }
            };
            self.names.resize(self.names.len().max(known.set_id + 1), None);
            if known.is_named {
                self.names[known.set_id] = Some(set);
            }
            ensure!(self.names[known.set_id].is_some(), "unknown member set ID");
            changed.push(members.insert(set));
        }
        self.seq += (changed.len() - before).checked_sub(1).context("an empty batch")? as u64;
        Ok(())
    }

    /// Returns the result of an update that no agent has applied to this base yet, and adds it to `known`.
    fn verify(&self, update: Members, members: &SwarmMembers, known: &mut KnownUpdate) -> Result<&'static SharedSet> {
        known.set_id = update.set_id as usize;
        known.is_named = !update.set_name.is_empty();
        let name = match update.set_name.as_str() {
            "" => Arc::clone(&self.names.get(known.set_id).copied().flatten().context("unknown member set ID")?.name),
            name => name.into(),
        };
        let base = members.digest_of(&name);
        let shared = |members: Vec<String>| members.into_iter().map(Arc::from).collect();
        let change = match update.content.context("an update without content")? {
            Content::Full(full) => MembersChange::Full(shared(full.members)),
            Content::Drop(_) => MembersChange::Drop,
            Content::Delta(delta) => {
                let base = Prefix::of(&base.context("a delta without a base")?);
                MembersChange::Delta { base, add: shared(delta.add), remove: delta.remove }
            }
        };
        let padded = Digest::from_slice(&[&update.digest[..], &[0; 32 - Prefix::LEN]].concat());
        let set = members.verify(&name, &change, Prefix::of(&padded.context("a malformed digest")?));
        let set = set.with_context(|| format!("the update of {name} does not produce its digest"))?;
        known.results.push((members.base_of(set), set));
        Ok(set)
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::MembersBatch;
    use proxy_api::packed::Digests;
    use push::fleet::{Fleet, FleetChange};

    use super::*;
    use crate::swarm::manifest_set;

    /// Moves an endpoint of one set to `serial`, adds `extra` endpoints, and returns the batch with this change.
    fn change(fleet: &mut Fleet, serial: u64, extra: u8) -> MembersBatch {
        let fixed = (0..4 + extra).map(|number| format!("10.0.0.{number}:8080").into());
        let members = fixed.chain([manifest_set::member_of(serial).into()]).collect();
        let from = fleet.members().version();
        fleet.publish(FleetChange { members: vec![("set".into(), Some(members))], ..FleetChange::default() });
        let update = fleet.members().get("set").unwrap().encode_update(Some(from), from == 0).unwrap();
        MembersBatch { epoch: 1, seq: from + 1, updates: update.bytes.to_vec().into(), ..MembersBatch::default() }
    }

    type Agent = (CachedLane, SwarmMembers);

    fn receive((lane, members): &mut Agent, batch: &MembersBatch) -> Result<Vec<(u64, u64)>> {
        let mut message =
            ControllerMessage { message: Some(ToAgent::MembersBatch(batch.clone())), ..Default::default() };
        let mut changed = Vec::new();
        let ack = lane.receive(&mut message, members, &mut changed)?.and_then(|ack| ack.message);
        assert_eq!(ack, Some(ToController::MembersAck(MembersAck { seq: batch.seq })));
        Ok(changed)
    }

    #[test]
    fn agents_share_updates_and_each_detects_one_that_it_missed() {
        let mut fleet = Fleet::new(1);
        let batches = [(1, 0), (2, 1), (3, 1)].map(|(serial, extra)| change(&mut fleet, serial, extra));
        for _ in 0..2 {
            let mut agent = Agent::default();
            let changed: Vec<_> = batches.iter().flat_map(|batch| receive(&mut agent, batch).unwrap()).collect();
            assert_eq!((changed, agent.1.current_root()), (vec![(0, 1), (1, 2), (2, 3)], fleet.members().root()));
        }
        // A new stream keeps the sets, but not their IDs.
        let mut agent = Agent::default();
        receive(&mut agent, &batches[0]).unwrap();
        agent.0 = CachedLane::default();
        let error = receive(&mut agent, &MembersBatch { seq: 1, ..batches[1].clone() }).unwrap_err();
        assert_eq!(error.to_string(), "unknown member set ID");
        for (seq, error) in [(3, "member message 3 follows 1"), (2, "the update of set does not produce its digest")] {
            let mut agent = Agent::default();
            receive(&mut agent, &batches[0]).unwrap();
            assert_eq!(
                receive(&mut agent, &MembersBatch { seq, ..batches[2].clone() }).unwrap_err().to_string(),
                error
            );
        }
    }
}
