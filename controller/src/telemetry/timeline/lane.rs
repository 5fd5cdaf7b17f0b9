//! Tracks the publications in one lane of one fleet and the progress of each session.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use push::agent_session::Timings;
use push::server_session::measure::Position;

use super::branch::{Branch, Delivery, Outcome};
use super::stages::{Lane, Origin, RoundTrip, Stage};

/// The number of publications kept. An agent that is further behind is measured from the oldest.
const MAX_PUBLICATIONS: usize = 4_096;
/// The number of unacknowledged pushes tracked per session. Further pushes merge into the last.
const MAX_PENDING: usize = 16;

#[derive(Clone, Copy, Debug)]
struct Publication {
    position: Position,
    seen_us: u64,
    queued_us: u64,
}

/// A change that a proxy lacks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Missing {
    pub(crate) position: Position,
    pub(crate) seen_us: u64,
}

/// An unacknowledged push.
#[derive(Clone, Copy, Debug)]
struct PendingPush {
    /// The newest publication in the push.
    newest: Position,
    /// The timestamps of the oldest publication.
    seen_us: u64,
    queued_us: u64,
    sent_us: u64,
}

/// A session's progress. Earlier publications count only through [`LaneTimeline::already_serves`].
#[derive(Debug)]
struct Progress {
    agent: Arc<str>,
    /// `None` during the initial sync, which is not lag.
    serves_since_us: Option<u64>,
    sent: Option<Position>,
    responded: Option<Position>,
    pending: VecDeque<PendingPush>,
    /// The processing time that the agent reported for its next response.
    took_us: u64,
}

impl Progress {
    fn is_behind(&self, branch: &Branch) -> bool {
        self.responded < Some(branch.position)
    }

    /// Returns this session's part of a trace, ending now.
    fn delivery(&self, session: u64, branch: &Branch, outcome: Outcome, steps: Timings, now_us: u64) -> Delivery {
        let push = self.pending.iter().find(|push| push.newest >= branch.position);
        let trip = push.map(|push| RoundTrip::new(push.sent_us, now_us, self.took_us, steps));
        Delivery { session, agent: Arc::clone(&self.agent), trip, ended_us: now_us, outcome }
    }
}

/// The durations measured by an ACK, in microseconds.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct AckTimes {
    pub(super) lag_us: u64,
    pub(super) stages: [(Stage, u64); 4],
}

/// The timeline of one lane, keyed by session ID. It reads no clock.
#[derive(Debug, Default)]
pub(super) struct LaneTimeline {
    publications: VecDeque<Publication>,
    sessions: BTreeMap<u64, Progress>,
    /// Traced publications, oldest first.
    branches: Vec<Branch>,
}

impl LaneTimeline {
    /// Records a publication.
    pub(super) fn published(&mut self, position: Position, origin: &Origin, queued_us: u64) {
        if self.publications.len() == MAX_PUBLICATIONS {
            self.publications.pop_front();
        }
        self.publications.push_back(Publication { position, seen_us: origin.seen_us, queued_us });
        if let Some(trace) = origin.trace {
            // After a translation panic, a batch is published in parts; the last part covers them all.
            self.branches.retain(|branch| branch.trace != trace);
            self.branches.push(Branch::new(trace, position, queued_us, self.sessions.len()));
        }
    }

    /// Starts tracking a session. Returns false for a session that resumes after being parked.
    pub(super) fn connected(&mut self, session: u64, agent: &Arc<str>) -> bool {
        if self.sessions.contains_key(&session) {
            return false;
        }
        let newest = self.publications.back().map(|publication| publication.position);
        let agent = Arc::clone(agent);
        let pending = VecDeque::new();
        self.sessions.insert(
            session,
            Progress { agent, serves_since_us: None, sent: newest, responded: newest, pending, took_us: 0 },
        );
        true
    }

    /// Records that a session's proxy was serving before it connected, and the oldest change that it lacks.
    pub(super) fn already_serves(&mut self, session: u64, oldest: Option<Missing>, now_us: u64) {
        let Some(progress) = self.sessions.get_mut(&session) else { return };
        progress.serves_since_us.get_or_insert(0);

        // A session that resumes after being parked may have the change among its pushes.
        if let Some(Missing { position, seen_us }) = oldest
            && progress.pending.is_empty()
        {
            progress.pending.push_back(PendingPush { newest: position, seen_us, queued_us: seen_us, sent_us: now_us });
        }
    }

    /// Records the start of a push and returns the newest trace ID among its changes.
    pub(super) fn sent(&mut self, session: u64, towards: Position, now_us: u64) -> Option<u128> {
        let progress = self.sessions.get_mut(&session)?;
        let after = |position| self.publications.partition_point(|publication| Some(publication.position) <= position);
        let from = after(progress.sent);
        let to = after(Some(towards));
        if from < to {
            let oldest = self.publications[from];
            let newest = self.publications[to - 1].position;
            let mut push =
                PendingPush { newest, seen_us: oldest.seen_us, queued_us: oldest.queued_us, sent_us: now_us };
            if progress.pending.len() == MAX_PENDING
                && let Some(last) = progress.pending.pop_back()
            {
                push.seen_us = last.seen_us;
                push.queued_us = last.queued_us;
            }
            progress.pending.push_back(push);
            progress.sent = Some(newest);
        } else if let (Position::Configuration(_), Some(push)) = (towards, progress.pending.back_mut()) {
            // Resent after a NACK or a resync: the time so far counts as queueing.
            push.sent_us = now_us;
        }
        let before = progress.pending.iter().nth_back(1).map(|push| push.newest);
        let newest = self.branches.iter().rfind(|branch| branch.position <= towards)?;
        (progress.is_behind(newest) && before < Some(newest.position)).then_some(newest.trace)
    }

    /// Records the processing time that the agent reports ahead of its response.
    pub(super) fn took(&mut self, session: u64, us: u64) {
        if let Some(progress) = self.sessions.get_mut(&session) {
            progress.took_us = us;
        }
    }

    /// Records an ACK up to `position`. Returns `None` if it covers no pending push, or ends the initial sync.
    pub(super) fn acknowledged(
        &mut self,
        session: u64,
        position: Position,
        steps: Timings,
        now_us: u64,
    ) -> Option<AckTimes> {
        let progress = self.responded(session, position, &Outcome::Applied, steps, now_us)?;
        // A change may need no message to this agent.
        progress.sent = progress.sent.max(Some(position));
        let covered = progress.pending.partition_point(|push| push.newest <= position);
        let mut acked = progress.pending.drain(..covered);
        let Some(serves_since_us) = progress.serves_since_us else {
            progress.serves_since_us = Some(now_us);
            return None;
        };

        let oldest = acked.next()?;
        let trip = RoundTrip::new(acked.next_back().unwrap_or(oldest).sent_us, now_us, 0, steps);
        let lag_us = now_us.saturating_sub(oldest.seen_us.max(serves_since_us));
        Some(AckTimes { lag_us, stages: trip.stages(Lane::of(position), oldest.queued_us) })
    }

    /// Records a NACK of `position`, or of the last push. It completes the agent's span, but the lag keeps growing.
    pub(super) fn refused(&mut self, session: u64, position: Option<Position>, code: &str, now_us: u64) {
        if let Some(position) = position.or_else(|| self.sessions.get(&session)?.sent) {
            self.responded(session, position, &Outcome::Refused(code.to_owned()), Timings::default(), now_us);
        }
    }

    /// Stops tracking a session and returns whether it was tracked.
    pub(super) fn disconnected(&mut self, session: u64, now_us: u64) -> bool {
        if let Some(newest) = self.branches.last().map(|branch| branch.position) {
            self.responded(session, newest, &Outcome::Disconnected, Timings::default(), now_us);
        }
        self.sessions.remove(&session).is_some()
    }

    fn responded(
        &mut self,
        session: u64,
        position: Position,
        outcome: &Outcome,
        steps: Timings,
        now_us: u64,
    ) -> Option<&mut Progress> {
        let progress = self.sessions.get_mut(&session)?;
        for branch in
            self.branches.iter_mut().filter(|branch| branch.position <= position && progress.is_behind(branch))
        {
            branch.add(progress.delivery(session, branch, outcome.clone(), steps, now_us));
        }
        progress.responded = progress.responded.max(Some(position));
        progress.took_us = 0;
        Some(progress)
    }

    /// Returns the sessions with an unacknowledged push.
    pub(super) fn awaited(&self) -> impl Iterator<Item = u64> {
        self.sessions.iter().filter(|(_, progress)| !progress.pending.is_empty()).map(|(session, _)| *session)
    }

    /// Returns whether a trace still waits for an agent in this lane.
    pub(super) fn is_waiting(&self, trace: u128) -> bool {
        self.branches.iter().any(|branch| branch.trace == trace && !branch.is_complete())
    }

    /// Finishes this lane's part of a trace, marking outstanding agents as timed out.
    pub(super) fn end_trace(&mut self, trace: u128, now_us: u64) -> Option<Branch> {
        let mut branch = self.branches.remove(self.branches.iter().position(|branch| branch.trace == trace)?);
        for (session, progress) in &self.sessions {
            if branch.is_complete() {
                break;
            }
            if progress.is_behind(&branch) {
                branch.add(progress.delivery(*session, &branch, Outcome::TimedOut, Timings::default(), now_us));
            }
        }
        Some(branch)
    }
}

#[cfg(test)]
mod tests;
