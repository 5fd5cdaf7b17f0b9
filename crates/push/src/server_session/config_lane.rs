//! Sends configuration to one agent, one transfer at a time, tracking desired, sent and applied state separately.

mod target;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use proto::v1::controller_message::Message;
use proto::v1::{Abort, Begin, Chunk, Commit, SendBuckets};
use proxy_api::Digest;

use crate::Version;
use crate::fleet::{Fleet, Frames};
use crate::limits;
use crate::wire::{self, ProtocolError};

/// Timeout after which `SendBuckets` is repeated.
const REQUEST_RETRY_MS: u64 = 10_000;

/// A transfer that is being sent or awaits its ACK.
#[derive(Debug)]
struct Transfer {
    transfer: u64,
    version: Version,
    frames: Arc<Frames>,
    next_chunk: usize,
    committed: bool,
    began: u64,
    /// When the connection last accepted a chunk.
    last_progress: u64,
    /// Milliseconds allowed from then until the next chunk or the ACK.
    timeout_ms: u64,
    /// The transfer does not time out before this, because the agent is applying it.
    applying_until: u64,
    /// The secrets that the agent requested. They are encoded one at a time, because it chooses their total size.
    pending_secrets: VecDeque<Digest>,
    /// The rest of the secret that is being sent.
    secret_chunks: VecDeque<Bytes>,
    sent: u64,
    /// The number of secrets that the agent has requested.
    requested: usize,
}

#[derive(Debug)]
enum State {
    Idle,
    /// The agent already has the root in Welcome. Its ACK is due at the given time.
    Adopting(Version, u64),
    /// The agent's bucket digests must be requested.
    NeedBuckets,
    /// The request was sent and is repeated at the given time.
    AwaitingBuckets(u64),
    InFlight(Box<Transfer>),
}

#[derive(Debug)]
pub(super) struct ConfigLane {
    agent: Arc<str>,
    scalwsd_version: String,
    /// The state that the agent last acknowledged. Sending a push never changes this.
    applied: Option<(Version, Digest)>,
    /// The highest version that was sent or acknowledged. The agent may fence lower ones.
    highest: Version,
    /// Whether the agent's proxy is down, which makes it a poor canary.
    pub(super) is_proxy_down: bool,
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
    /// When a rejected root may be retried, or the agent may become a canary.
    retry_at: Option<u64>,
    /// The number of consecutive timeouts, which suggest a slow link.
    overdue: u32,
    /// Until when the heartbeat timeout is suspended after a push timed out.
    quiet_until: u64,
    /// A root that cannot be pushed because the agent requested an unknown secret.
    blocked_root: Option<Digest>,
}

/// How to handle an ACK.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum AckResult {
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
            highest: applied.map(|(version, _)| version).unwrap_or_default(),
            is_proxy_down: false,
            base: Some(base),
            buckets: None,
            state: State::Idle,
            transfers: 0,
            abort: None,
            waiting_for_members: None,
            retry_at: None,
            overdue: 0,
            quiet_until: 0,
            blocked_root: None,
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
            State::InFlight(flight) => Some(runs.min(fleet.serial_of(&flight.frames.root())?)),
            // An aborted push may still be applied.
            State::NeedBuckets | State::AwaitingBuckets(_) => None,
        }
    }

    /// Returns the version and the content of the transfer in flight.
    pub(super) fn frames(&self) -> Option<(Version, &Frames)> {
        match &self.state {
            State::InFlight(flight) => Some((flight.version, &flight.frames)),
            _ => None,
        }
    }

    /// Returns this session's share of the memory of the transfer in flight.
    pub(super) fn held_bytes(&self) -> usize {
        let State::InFlight(flight) = &self.state else { return 0 };
        let secrets = flight.pending_secrets.capacity() * size_of::<Digest>()
            + flight.secret_chunks.capacity() * limits::SENT_CHUNK;
        flight.frames.memory() / Arc::strong_count(&flight.frames) + secrets
    }

    /// Returns until when heartbeats may be stuck behind a transfer on a slow link.
    pub(super) fn silent_until(&self) -> u64 {
        match &self.state {
            State::InFlight(flight) => flight.arrives().max(self.quiet_until),
            _ => self.quiet_until,
        }
    }

    /// Returns whether a transfer could begin.
    pub(super) fn is_idle(&self) -> bool {
        matches!(self.state, State::Idle)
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
            State::Adopting(_, at) | State::AwaitingBuckets(at) => Some(*at),
            State::NeedBuckets => None,
            State::InFlight(flight) => Some(flight.deadline()),
        };
        let waiting = if self.is_idle() { self.waiting_for_members } else { None };
        let members = waiting.map(|since| since.saturating_add(limits::MEMBER_WAIT_MS));
        [state, members].into_iter().flatten().min()
    }

    /// Handles expired timers. Returns the version of a push that timed out.
    pub(super) fn tick(&mut self, now: u64, fleet: &mut Fleet) -> Option<Version> {
        match &self.state {
            State::Adopting(_, at) if now >= *at => {
                self.state = State::Idle;
                None
            }
            State::AwaitingBuckets(at) if now >= *at => {
                self.state = State::NeedBuckets;
                None
            }
            State::InFlight(flight) if now >= flight.deadline() => {
                let version = flight.version;
                if !flight.committed {
                    fleet.with_gate(|gate| gate.declined(&self.agent));
                }
                self.abort = Some((flight.transfer, "overdue"));
                // The agent cannot respond until the data in flight has arrived.
                self.quiet_until = flight.arrives();
                self.overdue = self.overdue.saturating_add(1);
                self.start_resync();
                Some(version)
            }
            _ => None,
        }
    }

    fn start_resync(&mut self) {
        self.base = None;
        self.buckets = None;
        self.state = State::NeedBuckets;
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
        if let State::InFlight(flight) = &self.state
            && flight.version.epoch != fleet.epoch()
            && !flight.committed
        {
            self.abort = Some((flight.transfer, "a new epoch began"));
            fleet.with_gate(|gate| gate.declined(&self.agent));
            self.state = State::Idle;
        }
        if let Some((transfer, reason)) = self.abort.take() {
            return Some(Message::Abort(Abort { transfer, reason: reason.to_owned() }));
        }

        match &mut self.state {
            State::InFlight(flight) => flight.next(now),
            State::NeedBuckets => self.request_buckets(now),
            State::Idle => self.begin(now, fleet, members_ready, member_seq),
            State::Adopting(..) | State::AwaitingBuckets(_) => None,
        }
    }

    fn begin(&mut self, now: u64, fleet: &mut Fleet, members_ready: bool, member_seq: u64) -> Option<Message> {
        let Some(to) = self.next_push(now, fleet) else {
            self.waiting_for_members = None;
            return None;
        };

        // Routes without their endpoints would return 503, so the member sets go first if they can.
        if !members_ready && self.base != Some(to.root) {
            let since = *self.waiting_for_members.get_or_insert(now);
            if now < since.saturating_add(limits::MEMBER_WAIT_MS) {
                return None;
            }
        }
        self.waiting_for_members = None;

        let frames = match (self.buckets.take(), self.base) {
            (Some(buckets), _) => fleet.replacement(&buckets, &to),
            (None, Some(base)) => match fleet.delta(&base, &to) {
                Some(frames) => frames,
                None => return self.request_buckets(now),
            },
            (None, None) => return self.request_buckets(now),
        };
        if frames.base() != to.root {
            fleet.with_gate(|gate| gate.sent(&self.agent, to.serial, self.is_proxy_down, now));
        }

        self.highest = to.version;
        self.transfers += 1;
        let whole = frames.whole();
        let timeout_ms = limits::push_deadline_ms(frames.len()) << self.overdue.min(limits::TIMEOUT_DOUBLINGS);
        let flight = Transfer {
            transfer: self.transfers,
            version: to.version,
            next_chunk: whole.as_ref().map_or(0, |_| frames.chunks()),
            committed: whole.is_some(),
            began: now,
            last_progress: now,
            timeout_ms,
            applying_until: 0,
            pending_secrets: VecDeque::new(),
            secret_chunks: VecDeque::new(),
            sent: whole.as_ref().map_or(0, |whole| whole.len() as u64),
            requested: 0,
            frames,
        };

        let begin = Begin {
            version: Some(flight.version.to_wire()),
            base_root: wire::raw_prefix(&flight.frames.base()),
            root: wire::raw(&flight.frames.root()),
            bytes: flight.frames.len(),
            member_seq,
            replaced_buckets: Bytes::copy_from_slice(flight.frames.replaced()),
            transfer: flight.transfer,
            whole,
        };
        self.state = State::InFlight(Box::new(flight));
        Some(Message::Begin(begin))
    }

    fn request_buckets(&mut self, now: u64) -> Option<Message> {
        self.state = State::AwaitingBuckets(now + REQUEST_RETRY_MS);
        Some(Message::SendBuckets(SendBuckets {}))
    }

    /// Handles the agent's bucket digests. `transfer` is the transfer whose base it lacks, or 0.
    pub(super) fn resync(&mut self, buckets: Vec<Digest>, transfer: u64, fleet: &Fleet) {
        let base = proxy_api::digest::root_of(&buckets);
        if let State::InFlight(flight) = &self.state
            && flight.transfer != transfer
        {
            if flight.frames.base() == base {
                // The transfer in flight already has the right base.
                return;
            }
            self.abort = Some((flight.transfer, "base mismatch"));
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
    ) -> Result<AckResult, ProtocolError> {
        if version > fleet.version() {
            return Err(ProtocolError("ACK for an unpublished version"));
        }
        if self.applied.is_some_and(|(applied, _)| version < applied) {
            return Ok(AckResult::Ignore);
        }

        match &self.state {
            State::InFlight(flight) if flight.version == version && flight.frames.root() == root => {
                self.state = State::Idle
            }
            State::Adopting(adopting, _) if *adopting <= version => self.state = State::Idle,
            // A late ACK is still authoritative, as are any bucket digests that follow.
            _ => {}
        }

        self.highest = self.highest.max(version);
        fleet.gate.join(&self.agent, &self.scalwsd_version);
        fleet.acknowledged(&self.agent, version, &root);
        self.applied = Some((version, root));
        self.base = Some(root);
        self.overdue = 0;
        fleet.refusals(&self.agent, &self.scalwsd_version).applied(&root);
        Ok(AckResult::Report)
    }

    /// Handles a NACK. The base stays unchanged.
    pub(super) fn agent_refused(
        &mut self,
        version: Version,
        root: Digest,
        transient: bool,
        now: u64,
        fleet: &mut Fleet,
    ) -> Result<(), ProtocolError> {
        if version > fleet.version() {
            return Err(ProtocolError("NACK for an unpublished version"));
        }
        match &self.state {
            State::InFlight(flight) if flight.version == version => self.state = State::Idle,
            State::Adopting(adopting, _) if *adopting == version => self.state = State::Idle,
            _ => {}
        }
        fleet.refusals(&self.agent, &self.scalwsd_version).add(root, transient, now);
        Ok(())
    }

    /// Handles a request for secrets of the transfer in flight.
    pub(super) fn blob_request(&mut self, transfer: u64, digests: &[Digest]) -> Result<(), ProtocolError> {
        let State::InFlight(flight) = &mut self.state else { return Ok(()) };
        if flight.transfer != transfer {
            return Ok(());
        }
        let is_duplicate = flight.requested > 0 && flight.requested + digests.len() > flight.frames.secrets();
        if is_duplicate || !flight.committed {
            return Err(ProtocolError("duplicate BlobRequest, or BlobRequest before Commit"));
        }

        if !digests.iter().all(|digest| flight.frames.has_secret(digest)) {
            self.blocked_root = Some(flight.frames.root());
            self.abort = Some((transfer, "unknown secret"));
            self.state = State::Idle;
            return Ok(());
        }

        // An empty request counts too, because each one restarts the timeout.
        flight.requested += digests.len().max(1);
        flight.committed = false;
        flight.pending_secrets.extend(digests);
        Ok(())
    }

    /// Handles the agent's report that it is applying a transfer. A resync would only add to its work.
    pub(super) fn agent_applies(&mut self, now: u64) {
        if let State::InFlight(flight) = &mut self.state
            && flight.committed
        {
            flight.applying_until = (now + limits::PUSH_MS).min(flight.last_progress + limits::APPLY_MS);
        }
    }

    /// Starts a resync if the root in a heartbeat reply differs from the base.
    pub(super) fn compare(&mut self, root: Digest) {
        if matches!(self.state, State::Idle) && self.base.is_some_and(|base| base != root) {
            self.start_resync();
        }
    }
}

impl Transfer {
    /// Returns when the data sent so far arrives at the minimum rate.
    fn arrives(&self) -> u64 {
        let late = self.sent.min(limits::IN_FLIGHT) * 1_000 / limits::PUSH_BYTES_PER_S;
        self.last_progress.saturating_add(late)
    }

    /// Returns when the transfer times out because it stalled or fell below the minimum rate. Without that rate, an
    /// agent could keep it open forever by reading an occasional chunk.
    fn deadline(&self) -> u64 {
        let earned = self.sent.saturating_mul(1_000) / limits::PUSH_BYTES_PER_S;
        let stalled = self.last_progress.min(self.began.saturating_add(earned)).saturating_add(self.timeout_ms);
        stalled.max(self.applying_until)
    }

    fn next_secret_chunk(&mut self) -> Option<Bytes> {
        if self.secret_chunks.is_empty() {
            self.secret_chunks = self.frames.secret_chunks(&self.pending_secrets.pop_front()?).into();
        }
        self.secret_chunks.pop_front()
    }

    fn next(&mut self, now: u64) -> Option<Message> {
        if self.committed {
            return None;
        }
        // The connection polls only after sending the previous chunk, so this is progress.
        self.last_progress = now;
        let data = match self.frames.chunk(self.next_chunk) {
            Some(chunk) => {
                self.next_chunk += 1;
                Some(chunk)
            }
            None => self.next_secret_chunk(),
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
