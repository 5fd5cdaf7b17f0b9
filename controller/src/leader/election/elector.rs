//! Implements leader election as a state machine without I/O or a clock.
//!
//! Safety rests on the API server's compare-and-swap and on agents rejecting old epochs. As in client-go, timestamps in
//! the Lease are never compared with a clock: it expires only after a follower has seen it unchanged for its
//! whole duration. The same wait applies to a deleted or restored Lease, whose leader may still act in an unknown
//! epoch. A leader stops when its last successful renewal, counted from when it was sent, is older than the renew
//! deadline.
//!
//! A follower does not poll while its watch delivers each renewal on time. It acquires the Lease only after a read.
//!
//! [`Evidence`] that the holder has failed shortens the wait. If the holder is alive after all, two replicas lead in
//! different epochs until it next accesses the Lease (ADR 0006).

use push::limits;

use super::lease::{Observed, Record, is_renewal, is_unrenewed};
use super::settings::Settings;
use super::types::{Effect, ElectionState, Evidence, Failed, Input, Moment, WriteFailed};

/// Caps the duration that another holder claims, as a multiple of the configured one.
const MAX_LEASE_FACTOR: u64 = 10;
/// Bounds how long a follower without a watch takes to notice a release.
const MAX_POLL_MS: u64 = 500;
/// The minimum polls per lease duration. A renewal that is seen late delays the takeover.
const MIN_POLLS: u64 = 12;

/// An epoch further than this above all known ones is a manual edit and is ignored. A leader can be ahead by
/// [`limits::EPOCH_JUMP`].
const EPOCH_JUMP: u64 = 2 * limits::EPOCH_JUMP;
/// The highest epoch accepted while none is known: one election per millisecond for 30 years.
const MAX_FIRST_EPOCH: u64 = 1 << 40;
/// The epochs that a leader skips when it recreates a deleted Lease. Other replicas may have taken over on wrong
/// [`Evidence`] since its last renewal, and the deletion has erased their epochs.
const UNSEEN_EPOCHS: u64 = 16;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Request {
    Read {
        sent_ms: u64,
    },
    Write {
        sent_ms: u64,
        record: Record,
    },
    Release,
    /// A release after which this replica remains a candidate.
    StepDown,
}

/// The last observed Lease and when it was last seen to be renewed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct LastRead {
    lease: Option<Observed>,
    changed_ms: u64,
    requested_ms: u64,
    /// The evidence against its holder.
    evidence: Option<Evidence>,
}

/// The last record that this replica wrote, and when its leadership expires.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Term {
    record: Record,
    until_ms: u64,
}

/// The election state machine of one replica.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Elector {
    settings: Settings,
    last_read: Option<LastRead>,
    request: Option<Request>,
    /// The last write conflicted, so a read must come next.
    conflicted: bool,
    /// The Lease was deleted during this term and is still missing, so this replica may recreate it at once.
    deleted_while_leading: bool,
    /// A write with an unknown outcome, and when it was sent.
    unknown: Option<(u64, Record)>,
    term: Option<Term>,
    state: ElectionState,
    next_ms: u64,
    /// The highest epoch read or written.
    highest: u64,
    /// The highest epoch that an agent reported.
    reported: u64,
    releasing: bool,
    stepping_down: bool,
}

impl Elector {
    /// Creates a follower that reads the Lease at its first tick.
    pub fn new(settings: Settings) -> Elector {
        Elector {
            settings,
            last_read: None,
            request: None,
            conflicted: false,
            deleted_while_leading: false,
            unknown: None,
            term: None,
            state: ElectionState::Following { leader: None },
            next_ms: 0,
            highest: 0,
            reported: 0,
            releasing: false,
            stepping_down: false,
        }
    }

    /// Returns the current state.
    pub fn state(&self) -> &ElectionState {
        &self.state
    }

    /// Returns the last observed contents of the Lease.
    pub fn record(&self) -> Option<&Record> {
        self.last_read.as_ref()?.lease.as_ref().map(|lease| &lease.record)
    }

    /// Returns when leadership expires without a renewal, in milliseconds.
    pub fn leads_until(&self) -> Option<u64> {
        if self.leads() { self.term.as_ref().map(|term| term.until_ms) } else { None }
    }

    /// Returns when the next [`Input::Tick`] is due, in milliseconds.
    pub fn deadline(&self) -> Option<u64> {
        let act = (self.request.is_none() && !self.releasing).then_some(self.next_ms);
        let stop = self.leads_until();
        let expiry =
            matches!(self.state, ElectionState::Following { leader: Some(_) }).then(|| self.leader_expiry_ms());
        [act, stop, expiry].into_iter().flatten().min()
    }

    /// Applies an input and returns the resulting effects.
    pub fn step(&mut self, now: Moment, input: Input) -> Vec<Effect> {
        let mut effects = Vec::new();
        match input {
            Input::Tick => {}
            Input::Read(response) => self.read(now, response, &mut effects),
            Input::Written(response) => self.written(now, response, &mut effects),
            Input::Watched(lease) => self.watched(now, lease),
            Input::EpochReported(epoch) => {
                self.reported = self.reported.max(epoch);
                if self.behind_agents() {
                    self.next_ms = now.ms;
                }
            }
            Input::Evidence(evidence) => {
                if self.term.is_none()
                    && let Some(last_read) = self.last_read.as_mut()
                {
                    last_read.evidence = evidence;
                    self.next_ms = self.next_ms.min(now.ms);
                }
            }
            Input::StepDown => {
                self.stepping_down = self.leads();
                self.next_ms = if self.stepping_down { now.ms } else { self.next_ms };
            }
            Input::Release => self.release(&mut effects),
        }
        self.expire(now, &mut effects);
        if self.request.is_none() && now.ms >= self.next_ms && !self.releasing {
            self.act(now, &mut effects);
        }
        effects
    }

    fn leads(&self) -> bool {
        matches!(self.state, ElectionState::Leading { .. })
    }

    fn set_state(&mut self, state: ElectionState, effects: &mut Vec<Effect>) {
        if self.state != state {
            self.state = state.clone();
            effects.push(Effect::Become(state));
        }
    }

    fn behind_agents(&self) -> bool {
        matches!(self.state, ElectionState::Leading { epoch } if self.reported >= epoch)
    }

    /// Returns when the observed leader stops by itself, assuming the same renew deadline.
    fn leader_expiry_ms(&self) -> u64 {
        self.last_read
            .as_ref()
            .map_or(0, |last_read| last_read.changed_ms.saturating_add(self.settings.renew_deadline_ms))
    }

    fn expire(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        if self.leads_until().is_some_and(|until| now.ms >= until) {
            self.set_state(ElectionState::Unsure, effects);
        }
        if matches!(self.state, ElectionState::Following { leader: Some(_) }) && now.ms >= self.leader_expiry_ms() {
            self.set_state(ElectionState::Following { leader: None }, effects);
        }
    }

    fn read(&mut self, now: Moment, response: Result<Option<Observed>, Failed>, effects: &mut Vec<Effect>) {
        let Some(Request::Read { sent_ms }) = self.request.take_if(|request| matches!(request, Request::Read { .. }))
        else {
            return;
        };
        match response {
            Ok(lease) => {
                self.observe(now, sent_ms, lease, effects);
                self.decide(now, sent_ms, effects);
            }
            // Ownership is unknown, so let the Lease expire.
            Err(Failed) if self.releasing => effects.push(Effect::Released),
            Err(Failed) => self.next_ms = now.ms.saturating_add(self.poll_ms()),
        }
    }

    /// Postpones the next read after a renewal by the known leader. Any other change makes the read due.
    fn watched(&mut self, now: Moment, lease: Option<Observed>) {
        // The response to a request sets the time of the next one. A replica that has stepped down must keep waiting.
        let is_holder = self.record().is_some_and(|record| record.holder == self.settings.identity);
        if self.request.is_some() || is_holder {
            return;
        }

        let poll_ms = self.poll_ms();
        let knows_leader = matches!(self.state, ElectionState::Following { leader: Some(_) });
        let Some(last_read) = self.last_read.as_mut().filter(|last_read| last_read.lease != lease) else { return };
        if !knows_leader || !is_renewal(last_read.lease.as_ref(), lease.as_ref()) {
            self.next_ms = self.next_ms.min(now.ms);
            return;
        }

        *last_read = LastRead { lease, changed_ms: now.ms, requested_ms: now.ms, evidence: last_read.evidence };
        self.next_ms = now.ms.saturating_add(self.settings.retry_ms + poll_ms);
    }

    fn written(&mut self, now: Moment, response: Result<Observed, WriteFailed>, effects: &mut Vec<Effect>) {
        match self.request.take_if(|request| !matches!(request, Request::Read { .. })) {
            Some(Request::Release) => effects.push(Effect::Released),
            Some(Request::StepDown) if self.releasing => effects.push(Effect::Released),
            // Regardless of the result, give other replicas time to acquire it.
            Some(Request::StepDown) => self.next_ms = now.ms.saturating_add(self.settings.silence_ms),
            Some(Request::Write { sent_ms, record }) => match response {
                Ok(lease) => {
                    self.last_read = Some(LastRead {
                        lease: Some(lease),
                        changed_ms: now.ms,
                        requested_ms: sent_ms,
                        evidence: None,
                    });
                    self.unknown = None;
                    self.won(now, sent_ms, record, effects);
                }
                Err(_) if self.releasing => effects.push(Effect::Released),
                Err(WriteFailed::Conflict) => {
                    self.unknown = None;
                    self.conflicted = true;
                    self.next_ms = now.ms;
                }
                Err(WriteFailed::Unknown) => {
                    self.unknown = Some((sent_ms, record));
                    self.next_ms = now.ms.saturating_add(self.poll_ms());
                }
            },
            Some(Request::Read { .. }) | None => {}
        }
    }

    /// Records a successful write. The term counts from when it was sent.
    fn won(&mut self, now: Moment, sent_ms: u64, record: Record, effects: &mut Vec<Effect>) {
        let until_ms = sent_ms.saturating_add(self.settings.renew_deadline_ms);
        let epoch = record.epoch;
        self.highest = self.highest.max(epoch);
        self.term = Some(Term { record, until_ms });
        self.deleted_while_leading = false;
        self.next_ms = sent_ms.saturating_add(self.settings.retry_ms).max(now.ms);
        if self.releasing {
            return self.release_lease(effects);
        }
        // The term may have expired before the response arrived.
        if now.ms < until_ms {
            self.set_state(ElectionState::Leading { epoch }, effects);
        }
        if self.behind_agents() {
            self.next_ms = now.ms;
        }
    }

    fn observe(&mut self, now: Moment, requested_ms: u64, lease: Option<Observed>, effects: &mut Vec<Effect>) {
        if let Some(lease) = &lease {
            self.note_epoch(lease.record.epoch);
            self.deleted_while_leading = false;
        }
        self.conflicted = false;
        let record = lease.as_ref().map(|lease| lease.record.clone());
        // A Lease created and deleted between two reads leaves no trace, so a missing one allows a smaller gap.
        let Settings { retry_ms, renew_deadline_ms, .. } = self.settings;
        let max_gap_ms = if lease.is_none() { retry_ms.max(2 * self.poll_ms()) } else { renew_deadline_ms };
        let same = self.last_read.as_ref().is_some_and(|last_read| {
            let watched = now.ms.saturating_sub(last_read.requested_ms) <= max_gap_ms;
            watched && is_unrenewed(last_read.lease.as_ref(), lease.as_ref())
        });
        let changed_ms = match &self.last_read {
            Some(last_read) if same => last_read.changed_ms,
            _ => now.ms,
        };
        let same_holder = self.record().map(|before| &before.holder) == record.as_ref().map(|after| &after.holder);
        let evidence =
            if same_holder { self.last_read.as_ref().and_then(|last_read| last_read.evidence) } else { None };
        self.last_read = Some(LastRead { lease, changed_ms, requested_ms, evidence });
        // The unknown write can still take effect until a later one completes.
        if let Some((sent_ms, written)) = self.unknown.take_if(|(_, written)| record.as_ref() == Some(written)) {
            return self.won(now, sent_ms, written, effects);
        }
        // The Lease was taken over, deleted or restored from a backup.
        if let Some(term) = self.term.take_if(|term| record.as_ref() != Some(&term.record)) {
            self.deleted_while_leading = record.is_none() && self.leads() && now.ms < term.until_ms;
        }
    }

    /// Records an epoch from the Lease unless it is implausibly high.
    fn note_epoch(&mut self, epoch: u64) {
        let most = match self.highest.max(self.reported) {
            0 => MAX_FIRST_EPOCH,
            known => known.saturating_add(EPOCH_JUMP),
        };
        if epoch <= most {
            self.highest = self.highest.max(epoch);
        }
    }

    /// Acquires, renews or waits after a read, whose result may be as old as `requested_ms`.
    fn decide(&mut self, now: Moment, requested_ms: u64, effects: &mut Vec<Effect>) {
        if self.releasing {
            return if self.term.is_some() { self.release_lease(effects) } else { effects.push(Effect::Released) };
        }
        if self.term.is_some() {
            // The record is unchanged, so the epoch is still valid.
            return self.write(now, false, effects);
        }
        let free_at = self.free_at();
        if requested_ms >= free_at {
            self.set_state(ElectionState::Following { leader: None }, effects);
            return self.write(now, true, effects);
        }
        let leader =
            self.last_read.as_ref().and_then(|last_read| last_read.lease.as_ref()).map(|lease| &lease.record.address);
        let leader = leader.filter(|address| !address.is_empty() && now.ms < self.leader_expiry_ms()).cloned();
        self.set_state(ElectionState::Following { leader }, effects);
        self.next_ms = free_at.min(now.ms.saturating_add(self.poll_ms())).max(now.ms);
    }

    /// Returns when the Lease may be acquired.
    fn free_at(&self) -> u64 {
        let Some(LastRead { lease, changed_ms, evidence, .. }) = &self.last_read else { return u64::MAX };
        let lease_ms = match lease {
            None if self.deleted_while_leading => return 0,
            Some(Observed { record, .. }) if record.holder.is_empty() => return 0,
            None => self.settings.lease_ms,
            Some(_) if *evidence == Some(Evidence::Exited) => return 0,
            Some(_) if *evidence == Some(Evidence::Silent) => self.settings.silence_ms,
            Some(Observed { record, .. }) => {
                record.lease_ms.max(self.settings.lease_ms).min(self.settings.lease_ms * MAX_LEASE_FACTOR)
            }
        };
        changed_ms.saturating_add(lease_ms)
    }

    fn poll_ms(&self) -> u64 {
        self.settings.retry_ms.min(MAX_POLL_MS).min((self.settings.lease_ms / MIN_POLLS).max(1))
    }

    /// Sends the next request.
    fn act(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        if std::mem::take(&mut self.stepping_down) && self.leads() && !self.conflicted && self.still_as_written() {
            self.set_state(ElectionState::Following { leader: None }, effects);
            return self.free(Request::StepDown, effects);
        }
        let known = !self.conflicted && self.unknown.is_none() && self.still_as_written();
        if self.leads() && known {
            return self.write(now, false, effects);
        }
        self.request = Some(Request::Read { sent_ms: now.ms });
        effects.push(Effect::Read);
    }

    /// Returns whether the last observed Lease is this replica's own write.
    fn still_as_written(&self) -> bool {
        let lease = self.last_read.as_ref().and_then(|last_read| last_read.lease.as_ref());
        lease.zip(self.term.as_ref()).is_some_and(|(lease, term)| lease.record == term.record)
    }

    /// Acquires the Lease in a higher epoch, or renews it.
    fn write(&mut self, now: Moment, acquire: bool, effects: &mut Vec<Effect>) {
        let lease = self.last_read.as_ref().and_then(|last_read| last_read.lease.as_ref());
        let before = self.term.as_ref().map(|term| &term.record).or(lease.map(|lease| &lease.record));
        let previous = before.cloned().unwrap_or_default();
        let raise = acquire || self.reported >= previous.epoch;
        let unseen = if self.deleted_while_leading { UNSEEN_EPOCHS } else { 0 };
        let highest = self.highest.saturating_add(unseen);
        let epoch = if raise { crate::leader::epoch::next(highest, self.reported) } else { Some(previous.epoch) };
        let Some(epoch) = epoch else {
            // Only a manual edit can exhaust the epoch. There is no leader until it is fixed.
            self.next_ms = now.ms.saturating_add(self.settings.lease_ms);
            return;
        };
        let same_holder = previous.holder == self.settings.identity;
        let record = Record {
            holder: self.settings.identity.clone(),
            address: self.settings.address.clone(),
            lease_ms: self.settings.lease_ms,
            transitions: if same_holder { previous.transitions } else { previous.transitions.saturating_add(1) },
            epoch,
            acquired_us: if same_holder && !acquire { previous.acquired_us } else { now.wall_us },
            // Must change even if the wall clock does not, because that is how followers detect a renewal.
            renewed_us: if now.wall_us == previous.renewed_us {
                previous.renewed_us.wrapping_add(1)
            } else {
                now.wall_us
            },
        };
        let over = lease.map(|lease| (lease.uid.clone(), lease.version.clone()));
        self.request = Some(Request::Write { sent_ms: now.ms, record: record.clone() });
        effects.push(Effect::Write { record, over });
    }

    fn release(&mut self, effects: &mut Vec<Effect>) {
        self.releasing = true;
        self.set_state(ElectionState::Following { leader: None }, effects);
        match &self.request {
            // Its response determines whether there is a Lease to release.
            Some(_) => {}
            None if self.still_as_written() => self.release_lease(effects),
            None => effects.push(Effect::Released),
        }
    }

    fn release_lease(&mut self, effects: &mut Vec<Effect>) {
        self.free(Request::Release, effects);
        if self.request.is_none() {
            effects.push(Effect::Released);
        }
    }

    /// Clears the holder and keeps the epoch.
    fn free(&mut self, request: Request, effects: &mut Vec<Effect>) {
        let lease = self.last_read.as_ref().and_then(|last_read| last_read.lease.as_ref());
        let Some((term, lease)) = self.term.take().zip(lease) else { return };
        let record = Record { holder: String::new(), address: String::new(), ..term.record };
        self.request = Some(request);
        effects.push(Effect::Write { record, over: Some((lease.uid.clone(), lease.version.clone())) });
    }
}
