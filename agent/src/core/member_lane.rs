//! Applies member updates in order, first to `scalwsd` and then to the journal.

mod journal;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use proxy_api::admin::PutMemberSets;
use proxy_api::members::MemberSet;
use proxy_api::packed::{Digests, MemberSets};
use proxy_api::{Digest, RestoredMembers};
use push::agent_session::MembersChange;
use push::rejection;

use super::compaction;
use super::types::{CallError, Effect, File, MemberChange, Report};

/// A set is rejected after crashing `scalwsd` this many times.
const MAX_CRASHES: u32 = 2;
/// The maximum number of members in one [`Effect::PutMemberSets`].
const BATCH_MEMBERS: usize = 8_192;

/// The operation in progress.
#[derive(Debug)]
enum Operation {
    Idle,
    Listing,
    /// A change from the stream; `None` drops the set.
    Change(MemberChange, Option<MemberSet>),
    /// Full sets from the stream.
    Batch {
        changes: Vec<(MemberChange, MemberSet)>,
        /// Whether the stream is still open.
        is_current: bool,
    },
    /// A correction of a set that differs in `scalwsd`.
    Repair(Arc<str>, Option<MemberSet>),
    /// A read of a set that is newer in `scalwsd` than in the journal.
    Adopt(Arc<str>),
    Compacting,
}

/// What is blamed if a lost connection turns out to be a crash of `scalwsd`.
#[derive(Clone, Copy, Debug)]
pub(super) enum CrashSuspect {
    /// A reload was in progress, so a concurrent member update is not blamed.
    Reload,
    MemberUpdate,
}

/// The member lane. See [`super::AgentCore`].
#[derive(Debug)]
pub struct MemberLane {
    boot_id: String,
    journals: u64,
    /// Shared with a journal that is being written.
    sets: Arc<MemberSets>,
    /// The size of the journal, in bytes.
    len: u64,
    /// The estimated size of the journal after a compaction.
    live: u64,
    /// The size at which a failed compaction is retried.
    compact_from: u64,
    /// Minimum journal size for compaction.
    pub(super) floor: u64,
    /// The values of `len` and `live` to restore if the compaction in progress fails.
    lens_before: Option<(u64, u64)>,
    /// The start id of the connected `scalwsd`.
    up: Option<Arc<str>>,
    /// Whether the sets in `scalwsd` were compared with the journal.
    compared: bool,
    queue: VecDeque<MemberChange>,
    /// The number of queued changes to send one by one, because their batch failed.
    unbatched: usize,
    repairs: VecDeque<Arc<str>>,
    /// Whether `scalwsd` was not compared since this agent started. It gets each update before the journal does, so its
    /// sets are the newer ones, also if the journal is damaged.
    first_contact: bool,
    /// The sets to copy from `scalwsd` to the journal.
    adoptions: VecDeque<Arc<str>>,
    /// Whether the journal is damaged.
    needs_rewrite: bool,
    operation: Operation,
    /// The `scalwsd` start ID and the set digest of the call that a disconnect interrupted.
    interrupted: Option<(Arc<str>, Digest)>,
    /// The number of `scalwsd` crashes per set digest.
    crashes: BTreeMap<Digest, u32>,
}

impl MemberLane {
    pub(super) fn open(replay: RestoredMembers, boot_id: &str, out: &mut Vec<Effect>) -> MemberLane {
        let mut lane = MemberLane {
            boot_id: boot_id.to_owned(),
            journals: 0,
            live: replay.sets.iter().map(|(name, set)| compaction::set_len(&name, &set)).sum(),
            sets: Arc::new(replay.sets),
            len: replay.len,
            compact_from: 0,
            floor: compaction::FLOOR,
            lens_before: None,
            up: None,
            compared: false,
            queue: VecDeque::new(),
            unbatched: 0,
            repairs: VecDeque::new(),
            first_contact: true,
            adoptions: VecDeque::new(),
            needs_rewrite: false,
            operation: Operation::Idle,
            interrupted: None,
            crashes: BTreeMap::new(),
        };

        if !replay.is_intact {
            // Rewrite the journal, without waiting for the result.
            lane.compact(out);
            lane.operation = Operation::Idle;
            lane.lens_before = None;
        } else if replay.settled != lane.len {
            lane.len = replay.settled;
            out.push(Effect::Truncate { file: File::Members, len: lane.len });
        }
        lane
    }

    pub(super) fn sets(&self) -> &MemberSets {
        &self.sets
    }

    pub(super) fn change(&mut self, change: MemberChange, out: &mut Vec<Effect>) {
        self.queue.push_back(change);
        self.advance(out);
    }

    pub(super) fn stream_ended(&mut self) {
        // Sequence numbers are per stream, so finish a pending update without an ACK. The next Hello reports the root.
        self.queue.clear();
        match &mut self.operation {
            Operation::Change(change, result) => self.operation = Operation::Repair(change.set.clone(), result.take()),
            Operation::Batch { is_current, .. } => *is_current = false,
            _ => {}
        }
    }

    pub(super) fn up(&mut self, start: Arc<str>, out: &mut Vec<Effect>) {
        // A new start ID means that scalwsd restarted, which counts as a crash on the interrupted update.
        if let Some((before, digest)) = self.interrupted.take()
            && before != start
        {
            *self.crashes.entry(digest).or_default() += 1;
        }

        self.up = Some(start);
        self.compared = false;
        self.advance(out);
    }

    /// Handles a connection that closed before the response arrived.
    pub(super) fn interrupted(&mut self, suspect: CrashSuspect) {
        if matches!(self.operation, Operation::Change(..) | Operation::Batch { .. } | Operation::Repair(..)) {
            self.down(suspect);
        }
    }

    /// Abandons the call in progress. A change from the stream is queued again.
    pub(super) fn down(&mut self, suspect: CrashSuspect) {
        let Some(start) = self.up.take() else { return };
        let interrupted = |result: Option<MemberSet>| match suspect {
            CrashSuspect::Reload => None,
            CrashSuspect::MemberUpdate => result.map(|set| (start, set.digest)),
        };

        match std::mem::replace(&mut self.operation, Operation::Idle) {
            Operation::Change(change, result) => {
                self.interrupted = interrupted(result);
                self.queue.push_front(change);
            }
            Operation::Batch { changes, is_current } => self.split_batch(changes, is_current),
            Operation::Repair(_, result) => self.interrupted = interrupted(result),
            Operation::Compacting => self.operation = Operation::Compacting,
            Operation::Adopt(_) => self.first_contact = true,
            Operation::Idle | Operation::Listing => {}
        }

        // The comparison after the reconnect finds these again.
        self.adoptions.clear();
        self.repairs.clear();
    }

    /// Starts the next operation, in order of priority, unless one is in progress.
    fn advance(&mut self, out: &mut Vec<Effect>) {
        while matches!(self.operation, Operation::Idle) {
            if std::mem::take(&mut self.needs_rewrite) {
                return self.compact(out);
            }
            if self.up.is_none() {
                return;
            }
            if !self.compared {
                self.operation = Operation::Listing;
                out.push(Effect::ListUpstreams);
                return;
            }

            if let Some(set) = self.adoptions.pop_front() {
                self.operation = Operation::Adopt(set.clone());
                out.push(Effect::GetMembers { set });
            } else if let Some(name) = self.repairs.pop_front() {
                self.repair(name, out);
            } else if let Some(changes) = self.take_batch() {
                self.begin_batch(changes, out);
            } else if let Some(change) = self.queue.pop_front() {
                self.unbatched = self.unbatched.saturating_sub(1);
                self.begin(change, out);
            } else if compaction::is_due(self.len, self.live, self.floor) && self.len >= self.compact_from {
                self.compact(out);
            } else {
                return;
            }
        }
    }

    /// Takes the valid full sets from the front of the queue if there are several, as after a cold start.
    fn take_batch(&mut self) -> Option<Vec<(MemberChange, MemberSet)>> {
        if self.unbatched > 0 || self.queue.len() < 2 {
            return None;
        }

        let mut room = BATCH_MEMBERS;
        let mut sets = Vec::new();
        for change in &self.queue {
            let MembersChange::Full(members) = &change.change else { break };
            if members.len() > room {
                break;
            }
            room -= members.len();

            let set = MemberSet::new(&change.set, members.clone());
            // A crash can be blamed on a set only if it is sent alone.
            if !change.digest.fits(&set.digest) || self.crashes.contains_key(&set.digest) {
                break;
            }
            sets.push(set);
        }

        if sets.len() < 2 {
            return None;
        }
        Some(self.queue.drain(..sets.len()).zip(sets).collect())
    }

    fn begin_batch(&mut self, changes: Vec<(MemberChange, MemberSet)>, out: &mut Vec<Effect>) {
        let sets = changes.iter().map(|(change, set)| (change.set.clone(), set.members.clone())).collect();
        out.push(Effect::PutMemberSets(PutMemberSets { sets }));
        self.operation = Operation::Batch { changes, is_current: true };
    }

    /// Retries a failed batch one set at a time, which finds the set at fault.
    fn split_batch(&mut self, changes: Vec<(MemberChange, MemberSet)>, is_current: bool) {
        self.unbatched = changes.len();
        if is_current {
            for (change, _) in changes.into_iter().rev() {
                self.queue.push_front(change);
            }
        }
    }

    pub(super) fn on_batch_response(&mut self, result: Result<Vec<Digest>, CallError>, out: &mut Vec<Effect>) {
        let Operation::Batch { changes, is_current } = &mut self.operation else { return };
        let changes = std::mem::take(changes);
        let is_current = *is_current;
        self.operation = Operation::Idle;

        match result {
            Ok(digests) if digests.iter().eq(changes.iter().map(|(_, set)| &set.digest)) => {
                let last_seq = if is_current { changes.last().map(|(change, _)| change.seq) } else { None };
                self.record_all(changes.into_iter().map(|(change, set)| (change.set, Some(set))), out);
                match last_seq {
                    Some(seq) => self.done(seq, out),
                    None => out.push(Effect::Report(Report::LocalStateChanged)),
                }
            }
            Ok(_) => {
                // With unexpected digests, the sets in scalwsd may have changed.
                self.compared = false;
                self.split_batch(changes, is_current);
            }
            Err(_) => self.split_batch(changes, is_current),
        }
        self.advance(out);
    }

    /// Rewrites the journal from memory.
    pub(super) fn damaged(&mut self, out: &mut Vec<Effect>) {
        self.needs_rewrite = true;
        self.advance(out);
    }

    /// Journals a set that was read from `scalwsd`.
    pub(super) fn adopt(&mut self, members: Option<Vec<Arc<str>>>, out: &mut Vec<Effect>) {
        let Operation::Adopt(name) = &self.operation else { return };
        let name = name.clone();
        self.operation = Operation::Idle;

        match members {
            Some(members) => self.record(&name, Some(MemberSet::new(&name, members)), out),
            None => self.repairs.push_back(name),
        }
        if self.adoptions.is_empty() {
            out.push(Effect::Report(Report::LocalStateChanged));
        }
        self.advance(out);
    }

    fn crashes_proxy(&self, digest: &Digest) -> bool {
        self.crashes.get(digest).is_some_and(|n| *n >= MAX_CRASHES)
    }

    fn repair(&mut self, name: Arc<str>, out: &mut Vec<Effect>) {
        let set = self.sets.get(&name);
        match &set {
            // This set now crashes scalwsd, so do not resend it.
            Some(set) if self.crashes_proxy(&set.digest) => return,
            Some(set) => out.push(Effect::PutMembers { set: name.clone(), members: set.members.clone() }),
            None => out.push(Effect::DeleteMembers { set: name.clone() }),
        }
        self.operation = Operation::Repair(name, set);
    }

    fn begin(&mut self, change: MemberChange, out: &mut Vec<Effect>) {
        let name = change.set.clone();
        if change.change == MembersChange::Drop {
            out.push(Effect::DeleteMembers { set: name });
            self.operation = Operation::Change(change, None);
            return;
        }

        let current = self.sets.get(&name);
        let result = change.change.result(&name, current.as_ref()).filter(|set| change.digest.fits(&set.digest));
        let Some(set) = result else { return self.base_unknown(&change, out) };
        if self.crashes_proxy(&set.digest) {
            let message = format!("scalwsd crashed {MAX_CRASHES} times while applying the member set");
            return self.refused(change, rejection::CRASHED, message, out);
        }

        let call = match (&change.change, current) {
            (MembersChange::Delta { add, remove, .. }, Some(current)) => {
                let removed = remove.iter().filter_map(|at| current.members.get(usize::try_from(*at).ok()?).cloned());
                Effect::PatchMembers { set: name, base: current.digest, add: add.clone(), remove: removed.collect() }
            }
            _ => Effect::PutMembers { set: name, members: set.members.clone() },
        };
        out.push(call);
        self.operation = Operation::Change(change, Some(set));
    }

    fn base_unknown(&mut self, change: &MemberChange, out: &mut Vec<Effect>) {
        out.push(Effect::Report(Report::MembersBaseUnknown { set: change.set.clone() }));
        self.done(change.seq, out);
    }

    fn refused(&mut self, change: MemberChange, code: &'static str, message: String, out: &mut Vec<Effect>) {
        let MemberChange { seq, set, .. } = change;
        out.push(Effect::Report(Report::MembersRefused { seq, set, code, message }));
        self.done(seq, out);
    }

    fn done(&mut self, seq: u64, out: &mut Vec<Effect>) {
        out.push(Effect::Report(Report::MembersApplied { seq, root: self.sets.current_root() }));
    }

    pub(super) fn on_response(&mut self, result: Result<Option<Digest>, CallError>, out: &mut Vec<Effect>) {
        match std::mem::replace(&mut self.operation, Operation::Idle) {
            Operation::Change(change, wanted) => self.on_change_response(change, wanted, result, out),
            Operation::Repair(name, wanted) => self.on_repair_response(name, wanted, result, out),
            other => self.operation = other,
        }
        self.advance(out);
    }

    fn on_change_response(
        &mut self,
        change: MemberChange,
        wanted: Option<MemberSet>,
        result: Result<Option<Digest>, CallError>,
        out: &mut Vec<Effect>,
    ) {
        match (result, wanted) {
            (Ok(_), None) => {
                self.record(&change.set, None, out);
                self.done(change.seq, out);
            }
            (Ok(Some(digest)), Some(set)) if digest == set.digest => {
                self.crashes.remove(&digest);
                self.record(&change.set, Some(set), out);
                self.done(change.seq, out);
            }
            (Ok(_), Some(_)) => {
                let message = "scalwsd reports a different digest for the member set".to_owned();
                // The set in scalwsd may have changed. Reconcile before the next update.
                self.compared = false;
                self.refused(change, rejection::READ_BACK, message, out);
            }
            (Err(CallError::Conflict(_)), Some(set)) => {
                // scalwsd does not have the base of the patch, so send the full set.
                out.push(Effect::PutMembers { set: change.set.clone(), members: set.members.clone() });
                self.operation = Operation::Change(change, Some(set));
            }
            (Err(CallError::Refused(message) | CallError::Journal(message)), _) => {
                self.refused(change, rejection::PROXY_ERROR, message, out)
            }
            (Err(CallError::Conflict(_)), None) => {
                self.refused(change, rejection::READ_BACK, "scalwsd did not drop the set".to_owned(), out);
            }
            // Handled by [`MemberLane::interrupted`].
            (Err(CallError::Gone), _) => {}
        }
    }

    fn on_repair_response(
        &mut self,
        name: Arc<str>,
        wanted: Option<MemberSet>,
        result: Result<Option<Digest>, CallError>,
        out: &mut Vec<Effect>,
    ) {
        // This also records an update whose stream has closed. After an error, the next comparison retries the repair.
        if result.is_ok() && self.sets.get(&name) != wanted {
            self.record(&name, wanted, out);
            out.push(Effect::Report(Report::LocalStateChanged));
        }
    }

    pub(super) fn listed(&mut self, theirs: Vec<(Arc<str>, Digest)>, out: &mut Vec<Effect>) {
        if !matches!(self.operation, Operation::Listing) {
            return;
        }
        self.operation = Operation::Idle;
        self.compared = true;
        self.reconcile(theirs);
        self.advance(out);
    }

    /// Schedules an adoption or a repair for each set that differs between `scalwsd` and the journal.
    fn reconcile(&mut self, mut theirs: Vec<(Arc<str>, Digest)>) {
        theirs.sort_unstable();
        let is_theirs = |name: &str| theirs.binary_search_by(|(other, _)| (**other).cmp(name)).is_ok();

        let wrong = theirs.iter().filter(|(name, digest)| self.sets.leaf(name) != Some(*digest));
        let mut differing: BTreeSet<Arc<str>> = wrong.map(|(name, _)| name.clone()).collect();
        let ours = self.sets.digests().map(|(key, _)| key.name());
        differing.extend(ours.filter(|name| !is_theirs(name)).map(Arc::from));

        let first_contact = std::mem::take(&mut self.first_contact);
        let is_newer_in_scalwsd = |name: &Arc<str>| first_contact && is_theirs(name);
        (self.adoptions, self.repairs) = differing.into_iter().partition(is_newer_in_scalwsd);
    }

    /// Completes a comparison that found no difference.
    pub(super) fn matched(&mut self, out: &mut Vec<Effect>) {
        if matches!(self.operation, Operation::Listing) {
            self.operation = Operation::Idle;
            self.compared = true;
            self.first_contact = false;
            self.advance(out);
        }
    }

    /// Starts a comparison with `scalwsd` if the lane is idle.
    pub(super) fn poll(&mut self, out: &mut Vec<Effect>) {
        if matches!(self.operation, Operation::Idle) && self.queue.is_empty() {
            self.compared = false;
            self.advance(out);
        }
    }
}
