//! Tracks which member sets an agent has and sends it updates.

mod batch;
mod resync;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use proto::v1::controller_message::Message;
use proto::v1::{Drop, Members, SendMemberBuckets, SendMemberSets};
use proxy_api::Digest;

use crate::fleet::{Fleet, MemberSet, UpdateSize};
use crate::limits;
use crate::wire::{self, ProtocolError};

/// Timeout after which a request for buckets or sets is repeated.
const REQUEST_RETRY_MS: u64 = 10_000;
/// Maximum number of sent versions to track until the stream catches up.
const RECENT: usize = 4_096;
/// Collections with a larger capacity are freed when they become empty.
const RETAINED_CAPACITY: usize = 16;

/// Progress in determining which sets the agent started with.
#[derive(Debug)]
enum Baseline {
    /// The agent's sets match the cursor.
    Known,
    /// The bucket digests must be requested.
    NeedBuckets,
    /// The request was sent and is repeated at the given time.
    AwaitingBuckets(u64),
    /// The sets in these differing buckets must be requested.
    NeedSets(Vec<u8>),
    /// The requested buckets, the sets received so far and the retry time.
    AwaitingSets(Vec<u8>, BTreeMap<Arc<str>, Digest>, u64),
}

/// A set to drop once the agent runs a configuration that does not reference it.
#[derive(Debug)]
struct PendingDrop {
    /// The serial of that configuration.
    after: u64,
    /// The digest of the agent's copy, if known.
    digest: Option<Digest>,
}

/// Every set with a version up to `cursor` was sent or already present, so no state is kept per set.
#[derive(Debug)]
pub(super) struct MemberLane {
    seq: u64,
    acked: u64,
    cursor: u64,
    /// Whether the agent had no sets when the stream opened.
    began_empty: bool,
    baseline: Baseline,
    announced: Announced,
    /// The member version at which the lane last caught up. It is the delta base for sets not in `recent`, or `None` if
    /// `recent` overflowed.
    caught_up: Option<u64>,
    /// The versions sent since then, by set ID.
    recent: HashMap<u32, u64>,
    /// Versions that were sent before the cursor reached them, by set ID.
    ahead: HashMap<u32, u64>,
    /// Sets to send in full even if unchanged.
    resend: BTreeSet<Arc<str>>,
    /// Sets to send in full when the cursor reaches them.
    whole: BTreeSet<Arc<str>>,
    drops: BTreeMap<Arc<str>, PendingDrop>,
    /// Sets that the agent rejected. They are not resent until they change.
    refused: BTreeMap<Arc<str>, Digest>,
    /// Whether the last report to the handler included a rejected set.
    refusal_reported: bool,
    /// Oversized sets that have not been reported yet.
    too_large: Vec<Arc<str>>,
    /// Unacknowledged messages, each with the member version that it completes.
    in_flight: VecDeque<(u64, Option<u64>)>,
    /// Whether the agent supports `MembersBatch`.
    batches: bool,
    /// Whether changes accumulate until all updates are acknowledged. The batch size thus follows the load.
    paused: bool,
    /// The size of the last message.
    last_size: UpdateSize,
}

impl MemberLane {
    pub(super) fn new(agent_root: Digest, fleet: &Fleet, batches: bool) -> MemberLane {
        let sets = fleet.members();
        let began_empty = agent_root == proxy_api::MemberTree::default().root();
        let (cursor, baseline) = if began_empty && agent_root != sets.root() {
            (0, Baseline::Known)
        } else if let Some(version) = sets.version_of(agent_root) {
            (version, Baseline::Known)
        } else {
            (sets.version(), Baseline::NeedBuckets)
        };
        MemberLane {
            seq: 0,
            acked: 0,
            cursor,
            began_empty,
            baseline,
            announced: Announced::default(),
            caught_up: Some(cursor),
            recent: HashMap::new(),
            ahead: HashMap::new(),
            resend: BTreeSet::new(),
            whole: BTreeSet::new(),
            drops: BTreeMap::new(),
            refused: BTreeMap::new(),
            refusal_reported: false,
            too_large: Vec::new(),
            in_flight: VecDeque::new(),
            batches,
            paused: false,
            last_size: UpdateSize::default(),
        }
    }

    pub(super) fn last_size(&self) -> UpdateSize {
        self.last_size
    }

    pub(super) fn seq(&self) -> u64 {
        self.seq
    }

    /// Returns whether all changes up to this member version were sent.
    pub(super) fn sent_up_to(&self, version: u64) -> bool {
        matches!(self.baseline, Baseline::Known) && self.cursor >= version && self.resend.is_empty()
    }

    /// Returns the fleet's member version if nothing remains to be sent.
    fn complete(&self, fleet: &Fleet) -> Option<u64> {
        let version = fleet.members().version();
        let settled = self.sent_up_to(version) && self.whole.is_empty() && self.drops.is_empty();
        settled.then_some(version)
    }

    /// Returns the fleet's member version if everything was sent and acknowledged.
    pub(super) fn current(&self, fleet: &Fleet) -> Option<u64> {
        if self.in_flight.is_empty() { self.complete(fleet) } else { None }
    }

    /// Returns the agent's member root after all sent messages, if it can be predicted.
    pub(super) fn expected_root(&self, fleet: &Fleet) -> Option<Digest> {
        let sets = fleet.members();
        if !self.sent_up_to(sets.version()) || !self.whole.is_empty() || !self.refused.is_empty() {
            return None;
        }
        if self.drops.is_empty() {
            return Some(sets.root());
        }
        let extra = self.drops.iter().map(|(name, drop)| drop.digest.map(|digest| (Arc::clone(name), Some(digest))));
        Some(sets.tree().root_after(&extra.collect::<Option<BTreeMap<_, _>>>()?))
    }

    /// Returns when the lane's next timer expires.
    pub(super) fn deadline(&self) -> Option<u64> {
        match self.baseline {
            Baseline::AwaitingBuckets(at) | Baseline::AwaitingSets(_, _, at) => Some(at),
            _ => None,
        }
    }

    /// Returns the next message. `applied` is the oldest serial that the agent may be running or loading.
    /// `urgent` overrides a pause.
    pub(super) fn poll(&mut self, now: u64, fleet: &mut Fleet, applied: Option<u64>, urgent: bool) -> Option<Message> {
        if !fleet.members().remembers(self.cursor) {
            self.start_resync(fleet);
        }
        match &self.baseline {
            Baseline::NeedBuckets => return Some(self.request_buckets(now)),
            Baseline::AwaitingBuckets(at) if now >= *at => return Some(self.request_buckets(now)),
            Baseline::NeedSets(buckets) | Baseline::AwaitingSets(buckets, _, _) if !matches!(self.baseline, Baseline::AwaitingSets(_, _, at) if now < at) =>
            {
                let buckets = buckets.clone();
                let message = SendMemberSets { buckets: buckets.clone().into() };
                self.baseline = Baseline::AwaitingSets(buckets, BTreeMap::new(), now + REQUEST_RETRY_MS);
                return Some(Message::SendMemberSets(message));
            }
            _ => {}
        }
        if self.is_full() || self.paused && !urgent {
            return None;
        }
        let message = match self.drop_next(fleet, applied) {
            Some(drop) => Some(drop),
            None if self.batches => self.next_batch(fleet),
            None => self.next_update(fleet).inspect(|one| self.last_size = UpdateSize::of(one)).map(Message::Members),
        };
        match message {
            Some(_) => self.in_flight.push_back((self.seq, self.complete(fleet))),
            None => self.paused = self.batches && self.acked < self.seq,
        }
        message
    }

    fn next_update(&mut self, fleet: &Fleet) -> Option<Members> {
        self.resend_next(fleet).or_else(|| self.changed_next(fleet))
    }

    /// Returns whether a change of a set would have to wait for an ACK.
    pub(super) fn awaits_ack(&self) -> bool {
        self.paused || self.is_full()
    }

    pub(super) fn is_paused(&self) -> bool {
        self.paused
    }

    /// Returns whether the window of unacknowledged updates is full.
    fn is_full(&self) -> bool {
        self.seq - self.acked >= limits::MEMBER_WINDOW
    }

    fn request_buckets(&mut self, now: u64) -> Message {
        self.baseline = Baseline::AwaitingBuckets(now + REQUEST_RETRY_MS);
        Message::SendMemberBuckets(SendMemberBuckets {})
    }

    /// Starts a resync because the history no longer reaches back to the cursor.
    fn start_resync(&mut self, fleet: &Fleet) {
        self.cursor = fleet.members().version();
        self.mark_caught_up();
        self.baseline = Baseline::NeedBuckets;
        self.whole.clear();
        self.ahead.clear();
        self.began_empty = false;
    }

    fn drop_next(&mut self, fleet: &Fleet, applied: Option<u64>) -> Option<Message> {
        // A recreated set is not dropped. It is sent in full when the cursor reaches it.
        // If it was deleted again meanwhile, that deletion must have been applied too.
        let is_unused = |name: &str, applied| {
            fleet.members().get(name).is_none_or(|set| set.gone().is_some_and(|gone| applied >= gone.after))
        };
        let due = |(name, drop): &(&Arc<str>, &PendingDrop)| {
            applied.is_some_and(|applied| applied >= drop.after && is_unused(name, applied))
        };
        let name = Arc::clone(self.drops.iter().find(due)?.0);
        self.drops.remove(&name);
        self.seq += 1;
        Some(Message::Drop(Drop { epoch: fleet.epoch(), seq: self.seq, set_name: name.to_string() }))
    }

    fn resend_next(&mut self, fleet: &Fleet) -> Option<Members> {
        while let Some(name) = self.resend.pop_first() {
            match fleet.members().get(&name) {
                Some(set) if set.gone().is_some() => {}
                // The cursor will reach this set later.
                Some(set) if set.version() > self.cursor => {
                    self.whole.insert(name);
                }
                Some(set) if self.refused.get(&name) == Some(&set.digest()) => {}
                Some(set) => {
                    if let Some(message) = self.send(fleet, set, false) {
                        return Some(message);
                    }
                }
                None => {}
            }
        }
        None
    }

    fn changed_next(&mut self, fleet: &Fleet) -> Option<Members> {
        while let Some((version, set)) = fleet.members().next_after(self.cursor) {
            let before = std::mem::replace(&mut self.cursor, version);
            let name = set.name();
            if let Some(gone) = set.gone() {
                self.whole.remove(name);
                self.resend.remove(name);
                self.refused.remove(name);
                let never_had = self.began_empty && !self.announced.contains(set.id());
                if !never_had {
                    let known = matches!(self.baseline, Baseline::Known) && gone.last_version <= before;
                    let digest = known.then_some(gone.last_digest);
                    self.drops.insert(Arc::clone(name), PendingDrop { after: gone.after, digest });
                }
                continue;
            }
            if version < set.version() {
                self.ahead.insert(set.id(), set.version());
            } else if self.ahead.remove(&set.id()) == Some(version)
                && !self.whole.contains(name)
                && !self.resend.contains(name)
            {
                continue;
            }
            let dropped = self.drops.remove(name).is_some();
            let whole = self.whole.remove(name) | self.resend.remove(name) | self.refused.remove(name).is_some();
            let based = matches!(self.baseline, Baseline::Known) && !whole && !dropped;
            if let Some(message) = self.send(fleet, set, based) {
                return Some(message);
            }
        }
        self.mark_caught_up();
        None
    }

    /// Records that the cursor has reached the latest version.
    fn mark_caught_up(&mut self) {
        self.caught_up = Some(self.cursor);
        if self.recent.capacity() > RETAINED_CAPACITY {
            self.recent = HashMap::new();
        }
        self.recent.clear();
    }

    /// Records the version being sent and returns the agent's previous version, if known.
    fn record_sent(&mut self, id: u32, version: u64) -> Option<u64> {
        if self.caught_up == Some(0) {
            // The initial sync of an empty agent sends full sets and needs no tracking.
            return None;
        }
        let before = self.recent.get(&id).copied().or(self.caught_up);
        if self.recent.len() >= RECENT && !self.recent.contains_key(&id) {
            self.caught_up = None;
        } else {
            self.recent.insert(id, version);
        }
        before
    }

    /// Returns the sets found to be oversized since the last call. The agent keeps their old members.
    pub(super) fn take_too_large(&mut self) -> Vec<Arc<str>> {
        std::mem::take(&mut self.too_large)
    }

    /// Builds the message for a set, or returns `None` if it is too large. `based` allows a delta.
    fn send(&mut self, fleet: &Fleet, set: &MemberSet, based: bool) -> Option<Members> {
        if !set.fits() {
            self.refused.insert(Arc::clone(set.name()), set.digest());
            self.refusal_reported = true;
            self.too_large.push(Arc::clone(set.name()));
            return None;
        }
        self.seq += 1;
        let first = self.announced.insert(set.id());
        let sent = self.record_sent(set.id(), set.version());
        let before = if based { sent } else { None };
        Some(Members { epoch: fleet.epoch(), seq: self.seq, ..set.update(before, first) })
    }

    /// Handles a cumulative ACK. Returns the member version that it completes, if any.
    pub(super) fn acknowledge(&mut self, seq: u64) -> Result<Option<u64>, ProtocolError> {
        if seq > self.seq {
            return Err(ProtocolError("ACK for a member message that was not sent"));
        }
        let mut complete = None;
        while let Some((number, version)) = self.in_flight.front()
            && *number <= seq
        {
            complete = version.or(complete);
            self.in_flight.pop_front();
        }
        if self.in_flight.is_empty() && self.in_flight.capacity() > RETAINED_CAPACITY {
            self.in_flight = VecDeque::new();
        }
        self.acked = self.acked.max(seq);
        self.paused &= self.acked < self.seq;
        Ok(complete)
    }

    /// Schedules a set to be sent in full.
    pub(super) fn resync(&mut self, name: &str) -> Result<(), ProtocolError> {
        wire::name(name, limits::SET_NAME)?;
        self.resend.insert(name.into());
        Ok(())
    }

    /// Handles a NACK for a set.
    pub(super) fn refuse(&mut self, name: &str, fleet: &Fleet) -> Result<(), ProtocolError> {
        wire::name(name, limits::SET_NAME)?;
        self.refusal_reported = true;
        // A set that has changed since will be sent anyway.
        if let Some(set) = fleet.members().get(name).filter(|set| set.version() <= self.cursor && set.gone().is_none())
        {
            self.refused.insert(name.into(), set.digest());
        }
        Ok(())
    }

    /// Returns the rejected sets, or `None` if there are none and that was already reported.
    pub(super) fn still_refused(&mut self) -> Option<Vec<Arc<str>>> {
        let notified = std::mem::replace(&mut self.refusal_reported, !self.refused.is_empty());
        notified.then(|| self.refused.keys().cloned().collect())
    }
}

/// A bitmap of the set IDs whose names were sent on this stream.
#[derive(Debug, Default)]
struct Announced(Vec<u64>);

impl Announced {
    fn contains(&self, id: u32) -> bool {
        self.0.get(id as usize / 64).is_some_and(|word| (word >> (id % 64)) & 1 == 1)
    }

    /// Returns whether the ID is new.
    fn insert(&mut self, id: u32) -> bool {
        let new = !self.contains(id);
        let at = id as usize / 64;
        if self.0.len() <= at {
            self.0.resize(at + 1, 0);
        }
        self.0[at] |= 1 << (id % 64);
        new
    }
}
