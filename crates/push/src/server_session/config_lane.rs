//! Sends configuration to one agent, one transfer at a time, tracking desired, sent and applied state separately.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use proto::v1::controller_message::Message;
use proto::v1::{Abort, Begin, Chunk, Commit, SendBuckets};
use proxy_api::Digest;

use crate::Version;
use crate::fleet::{Fleet, Frames, Retry};
use crate::limits;
use crate::wire::{self, Broken};

/// Timeout after which `SendBuckets` is repeated.
const ASK_AGAIN_MS: u64 = 10_000;

/// A transfer that is being sent or awaits its ACK.
#[derive(Debug)]
struct Flight {
    transfer: u64,
    version: Version,
    frames: Arc<Frames>,
    next_chunk: usize,
    committed: bool,
    began: u64,
    /// When the connection last accepted a chunk.
    went_on: u64,
    /// Milliseconds allowed from then until the next chunk or the ACK.
    patience: u64,
    /// Chunks of the secrets that the agent requested.
    blobs: VecDeque<Bytes>,
    sent: u64,
    asked: bool,
}

#[derive(Debug)]
enum State {
    Idle,
    /// The agent already has the root in Welcome. Its ACK is due at the given time.
    Adopting(Version, u64),
    /// The agent's bucket digests must be requested.
    AskBuckets,
    /// The request was sent and is repeated at the given time.
    AskedBuckets(u64),
    Flying(Box<Flight>),
}

#[derive(Debug)]
pub(super) struct ConfigLane {
    agent: Arc<str>,
    scalwsd_version: String,
    /// The state that the agent last acknowledged. Sending a push never changes this.
    applied: Option<(Version, Digest)>,
    /// The base for the next delta, as reported by the agent.
    base: Option<Digest>,
    /// The agent's bucket digests. If set, the next transfer replaces whole buckets.
    buckets: Option<Vec<Digest>>,
    state: State,
    transfers: u64,
    /// A pending Abort message: transfer number and reason.
    abort: Option<(u64, &'static str)>,
    /// Since when a transfer has been waiting for the member lane.
    waiting_for_members: Option<u64>,
    /// When a rejected root may be retried.
    retry_at: Option<u64>,
    /// The number of consecutive timeouts, which suggest a slow link.
    overdue: u32,
    /// Until when the heartbeat timeout is suspended after a push timed out.
    quiet_until: u64,
    /// A root that cannot be pushed because the agent requested an unknown secret.
    impossible: Option<Digest>,
}

/// How to handle an ACK.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Report,
    /// The ACK is outdated.
    Ignore,
}

impl ConfigLane {
    pub(super) fn new(
        agent: Arc<str>,
        scalwsd_version: String,
        applied: Option<(Version, Digest)>,
        base: Digest,
    ) -> ConfigLane {
        ConfigLane {
            agent,
            scalwsd_version,
            applied,
            base: Some(base),
            buckets: None,
            state: State::Idle,
            transfers: 0,
            abort: None,
            waiting_for_members: None,
            retry_at: None,
            overdue: 0,
            quiet_until: 0,
            impossible: None,
        }
    }

    pub(super) fn applied(&self) -> Option<(Version, Digest)> {
        self.applied
    }

    /// Returns the oldest serial that the agent may be running or loading, if known. Member sets deleted up to that
    /// serial are safe to drop.
    pub(super) fn serial_in_use(&self, fleet: &Fleet) -> Option<u64> {
        let runs = fleet.serial_of(&self.applied?.1)?;
        match &self.state {
            State::Idle | State::Adopting(..) => Some(runs),
            State::Flying(flight) => Some(runs.min(fleet.serial_of(&flight.frames.root())?)),
            // An aborted push may still be applied.
            State::AskBuckets | State::AskedBuckets(_) => None,
        }
    }

    /// Whether a transfer waits for its end or its verdict.
    pub(super) fn is_flying(&self) -> bool {
        matches!(self.state, State::Flying(_))
    }

    /// Returns the content of the transfer in flight.
    pub(super) fn frames(&self) -> Option<&Frames> {
        match &self.state {
            State::Flying(flight) => Some(&flight.frames),
            _ => None,
        }
    }

    /// Returns until when heartbeats may be stuck behind a transfer on a slow link.
    pub(super) fn silent_until(&self) -> u64 {
        match &self.state {
            State::Flying(flight) => flight.arrives().max(self.quiet_until),
            _ => self.quiet_until,
        }
    }

    pub(super) fn base(&self) -> Option<Digest> {
        self.base
    }

    /// Returns whether a delta can be computed without requesting the agent's digests.
    pub(super) fn base_is_known(&self, fleet: &Fleet) -> bool {
        self.base
            .is_some_and(|base| base == fleet.root() || base == fleet.empty_root() || fleet.serial_of(&base).is_some())
    }

    /// Expects an ACK without a transfer, because the agent already has the root in Welcome.
    pub(super) fn adopting(&mut self, version: Version, now: u64) {
        self.state = State::Adopting(version, now + limits::PUSH_MS);
    }

    /// Returns when the lane's next timer expires.
    pub(super) fn deadline(&self) -> Option<u64> {
        let state = match &self.state {
            State::Idle => self.retry_at,
            State::Adopting(_, at) | State::AskedBuckets(at) => Some(*at),
            State::AskBuckets => None,
            State::Flying(flight) => Some(flight.deadline()),
        };
        let waiting = self.waiting_for_members.filter(|_| matches!(self.state, State::Idle));
        let members = waiting.map(|since| since.saturating_add(limits::MEMBER_WAIT_MS));
        [state, members].into_iter().flatten().min()
    }

    /// Handles expired timers. Returns the version of a push that timed out.
    pub(super) fn tick(&mut self, now: u64) -> Option<Version> {
        match &self.state {
            State::Adopting(_, at) if now >= *at => {
                self.state = State::Idle;
                None
            }
            State::AskedBuckets(at) if now >= *at => {
                self.state = State::AskBuckets;
                None
            }
            State::Flying(flight) if now >= flight.deadline() => {
                let version = flight.version;
                self.abort = Some((flight.transfer, "overdue"));
                // The agent cannot respond until the data in flight has arrived.
                self.quiet_until = flight.arrives();
                self.overdue = self.overdue.saturating_add(1);
                self.lose_base();
                Some(version)
            }
            _ => None,
        }
    }

    fn lose_base(&mut self) {
        self.base = None;
        self.buckets = None;
        self.state = State::AskBuckets;
    }

    /// Returns the next message. `members_ready` is whether every set referenced by the current root has been sent, and
    /// `member_seq` is the latest member message.
    pub(super) fn poll(
        &mut self,
        now: u64,
        fleet: &mut Fleet,
        members_ready: bool,
        member_seq: u64,
    ) -> Option<Message> {
        if let State::Flying(flight) = &self.state
            && flight.version.epoch != fleet.epoch()
            && !flight.committed
        {
            self.abort = Some((flight.transfer, "a new epoch began"));
            self.state = State::Idle;
        }
        if let Some((transfer, reason)) = self.abort.take() {
            return Some(Message::Abort(Abort { transfer, reason: reason.to_owned() }));
        }
        match &mut self.state {
            State::Flying(flight) => flight.next(now),
            State::AskBuckets => {
                self.state = State::AskedBuckets(now + ASK_AGAIN_MS);
                Some(Message::SendBuckets(SendBuckets {}))
            }
            State::Idle => self.begin(now, fleet, members_ready, member_seq),
            State::Adopting(..) | State::AskedBuckets(_) => None,
        }
    }

    /// Returns whether a push is needed and allowed.
    fn wanted(&mut self, now: u64, fleet: &mut Fleet) -> bool {
        let (version, root) = (fleet.version(), fleet.root());
        self.retry_at = None;
        if self.applied == Some((version, root)) && self.buckets.is_none() || self.impossible == Some(root) {
            return false;
        }
        // A new version of the root that the agent already runs sends no quarantined leaves.
        if !(fleet.may_push() || fleet.is_published() && self.base == Some(root)) {
            return false;
        }
        match fleet.refusals(&self.agent, &self.scalwsd_version).retry(&root) {
            Retry::Now => true,
            Retry::At(at) if at <= now => true,
            Retry::At(at) => {
                self.retry_at = Some(at);
                false
            }
            Retry::Never => false,
        }
    }

    fn begin(&mut self, now: u64, fleet: &mut Fleet, members_ready: bool, member_seq: u64) -> Option<Message> {
        if !self.wanted(now, fleet) {
            self.waiting_for_members = None;
            return None;
        }
        if !members_ready && self.base != Some(fleet.root()) {
            let since = *self.waiting_for_members.get_or_insert(now);
            if now < since.saturating_add(limits::MEMBER_WAIT_MS) {
                return None;
            }
        }
        self.waiting_for_members = None;
        let frames = match (self.buckets.take(), self.base) {
            (Some(buckets), _) => fleet.replacement(&buckets),
            (None, Some(base)) => match fleet.delta(&base) {
                Some(frames) => frames,
                None => return self.ask_buckets(now),
            },
            (None, None) => return self.ask_buckets(now),
        };
        self.transfers += 1;
        let whole = frames.whole();
        let patience = limits::push_deadline_ms(frames.len()) << self.overdue.min(limits::PATIENCE);
        let flight = Flight {
            transfer: self.transfers,
            version: fleet.version(),
            next_chunk: whole.as_ref().map_or(0, |_| frames.chunks()),
            committed: whole.is_some(),
            began: now,
            went_on: now,
            patience,
            blobs: VecDeque::new(),
            sent: whole.as_ref().map_or(0, |whole| whole.len() as u64),
            asked: false,
            frames,
        };
        let begin = Begin {
            version: Some(flight.version.to_wire()),
            base_root: wire::beginning(&flight.frames.base()),
            root: wire::raw(&flight.frames.root()),
            bytes: flight.frames.len(),
            member_seq,
            replaced_buckets: Bytes::copy_from_slice(flight.frames.replaced()),
            transfer: flight.transfer,
            whole,
        };
        self.state = State::Flying(Box::new(flight));
        Some(Message::Begin(begin))
    }

    fn ask_buckets(&mut self, now: u64) -> Option<Message> {
        self.state = State::AskedBuckets(now + ASK_AGAIN_MS);
        Some(Message::SendBuckets(SendBuckets {}))
    }

    /// Handles the agent's bucket digests. `transfer` is the transfer whose base it lacks, or 0.
    pub(super) fn resync(&mut self, buckets: Vec<Digest>, transfer: u64, fleet: &Fleet) {
        let base = proxy_api::digest::root_of(&buckets);
        if let State::Flying(flight) = &self.state
            && flight.transfer != transfer
        {
            if flight.frames.base() == base {
                // The transfer in flight already has the right base.
                return;
            }
            self.abort = Some((flight.transfer, "the base is not there"));
        }
        self.state = State::Idle;
        self.base = Some(base);
        if self.applied.is_some_and(|(_, root)| root != base) {
            self.applied = None;
        }
        self.buckets = (base != fleet.root()).then_some(buckets);
    }

    /// Handles an ACK.
    pub(super) fn agent_applied(
        &mut self,
        version: Version,
        root: Digest,
        fleet: &mut Fleet,
    ) -> Result<Verdict, Broken> {
        if version > fleet.version() {
            return Err(Broken("a version is reported that was never published"));
        }
        if self.applied.is_some_and(|(applied, _)| version < applied) {
            return Ok(Verdict::Ignore);
        }
        match &self.state {
            State::Flying(flight) if flight.version == version && flight.frames.root() == root => {
                self.state = State::Idle
            }
            State::Adopting(adopting, _) if *adopting <= version => self.state = State::Idle,
            // A late ACK is still authoritative, as are any bucket digests that follow.
            _ => {}
        }
        self.applied = Some((version, root));
        self.base = Some(root);
        self.overdue = 0;
        fleet.refusals(&self.agent, &self.scalwsd_version).applied(&root);
        Ok(Verdict::Report)
    }

    /// Handles a NACK. The base stays unchanged.
    pub(super) fn agent_refused(
        &mut self,
        version: Version,
        root: Digest,
        transient: bool,
        now: u64,
        fleet: &mut Fleet,
    ) -> Result<(), Broken> {
        if version > fleet.version() {
            return Err(Broken("a version is refused that was never published"));
        }
        match &self.state {
            State::Flying(flight) if flight.version == version => self.state = State::Idle,
            State::Adopting(adopting, _) if *adopting == version => self.state = State::Idle,
            _ => {}
        }
        fleet.refusals(&self.agent, &self.scalwsd_version).add(root, transient, now);
        Ok(())
    }

    /// Handles a request for secrets of the transfer in flight.
    pub(super) fn blob_request(&mut self, transfer: u64, digests: &[Digest]) -> Result<(), Broken> {
        let State::Flying(flight) = &mut self.state else { return Ok(()) };
        if flight.transfer != transfer {
            return Ok(());
        }
        if flight.asked || !flight.committed {
            return Err(Broken("secrets are asked for twice, or before Commit"));
        }
        match flight.frames.blobs(digests) {
            Ok(blobs) => {
                flight.asked = true;
                flight.committed = false;
                flight.blobs = blobs.into_iter().flat_map(split).collect();
            }
            Err(_) => {
                // The secret is unknown or not referenced by this transfer, so send none.
                self.impossible = Some(flight.frames.root());
                self.abort = Some((transfer, "a secret is not known"));
                self.state = State::Idle;
            }
        }
        Ok(())
    }

    /// Starts a resync if the root in a heartbeat reply differs from the base.
    pub(super) fn compare(&mut self, root: Digest) {
        if matches!(self.state, State::Idle) && self.base.is_some_and(|base| base != root) {
            self.lose_base();
        }
    }
}

fn split(blob: Bytes) -> Vec<Bytes> {
    (0..blob.len())
        .step_by(limits::SENT_CHUNK)
        .map(|at| blob.slice(at..(at + limits::SENT_CHUNK).min(blob.len())))
        .collect()
}

impl Flight {
    /// Returns when the data sent so far arrives at the minimum rate.
    fn arrives(&self) -> u64 {
        let late = self.sent.min(limits::UNDER_WAY) * 1_000 / limits::PUSH_BYTES_PER_S;
        self.went_on.saturating_add(late)
    }

    /// Returns when the transfer times out because it stalled or fell below the minimum rate. Without that rate, an
    /// agent could keep it open forever by reading an occasional chunk.
    fn deadline(&self) -> u64 {
        let earned = self.sent.saturating_mul(1_000) / limits::PUSH_BYTES_PER_S;
        self.went_on.min(self.began.saturating_add(earned)).saturating_add(self.patience)
    }

    fn next(&mut self, now: u64) -> Option<Message> {
        if self.committed {
            return None;
        }
        // The connection polls only after sending the previous chunk, so this is progress.
        self.went_on = now;
        let data = match self.frames.chunk(self.next_chunk) {
            Some(chunk) => {
                self.next_chunk += 1;
                Some(chunk)
            }
            None => self.blobs.pop_front(),
        };
        let Some(data) = data else {
            self.committed = true;
            return Some(Message::Commit(Commit { transfer: self.transfer }));
        };
        let offset = self.sent;
        self.sent += data.len() as u64;
        Some(Message::Chunk(Chunk { transfer: self.transfer, data, offset }))
    }
}
