//! Tracks the publications in one lane of one fleet and the progress of each session.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use push::agent_session::Timings;
use push::server_session::measure::Position;

use super::branch::{Branch, Delivery, Outcome};
use super::stages::{Lane, Origin, RoundTrip, Stage};

/// The number of publications kept. An agent that is further behind is measured from the oldest.
const PUBLICATIONS: usize = 4_096;
/// The number of unacknowledged pushes tracked per session. Further pushes merge into the last.
const FLIGHTS: usize = 16;

#[derive(Clone, Copy, Debug)]
struct Publication {
    position: Position,
    seen_us: u64,
    queued_us: u64,
}

/// An unacknowledged push.
#[derive(Clone, Copy, Debug)]
struct Flight {
    /// The newest publication in the push.
    newest: Position,
    /// The timestamps of the oldest publication.
    seen_us: u64,
    queued_us: u64,
    sent_us: u64,
}

/// A session's progress. Publications from before it connected count as acknowledged.
#[derive(Debug)]
struct Track {
    agent: Arc<str>,
    came_us: u64,
    sent: Option<Position>,
    answered: Option<Position>,
    flights: VecDeque<Flight>,
    /// The processing time that the agent reported for its next response.
    took_us: u64,
}

impl Track {
    fn owes(&self, branch: &Branch) -> bool {
        self.answered < Some(branch.position)
    }

    /// Returns this session's part of a trace, ending now.
    fn delivery(&self, session: u64, branch: &Branch, outcome: Outcome, steps: Timings, now_us: u64) -> Delivery {
        let flight = self.flights.iter().find(|flight| flight.newest >= branch.position);
        let trip = flight.map(|flight| RoundTrip::new(flight.sent_us, now_us, self.took_us, steps));
        Delivery { session, agent: Arc::clone(&self.agent), trip, ended_us: now_us, outcome }
    }
}

/// The durations measured by an ACK, in microseconds.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Landed {
    pub(super) lag_us: u64,
    pub(super) stages: [(Stage, u64); 4],
}

/// The timeline of one lane, keyed by session ID. It reads no clock.
#[derive(Debug, Default)]
pub(super) struct Line {
    publications: VecDeque<Publication>,
    tracks: BTreeMap<u64, Track>,
    /// Traced publications, oldest first.
    branches: Vec<Branch>,
}

impl Line {
    /// Records a publication.
    pub(super) fn published(&mut self, position: Position, origin: &Origin, queued_us: u64) {
        if self.publications.len() == PUBLICATIONS {
            self.publications.pop_front();
        }
        self.publications.push_back(Publication { position, seen_us: origin.seen_us, queued_us });
        if let Some(trace) = origin.trace {
            // After a translation panic, a batch is published in parts; the last part covers them all.
            self.branches.retain(|branch| branch.trace != trace);
            self.branches.push(Branch::new(trace, position, queued_us, self.tracks.len()));
        }
    }

    /// Starts tracking a session. Returns false for a session that resumes after being parked.
    pub(super) fn came(&mut self, session: u64, agent: &Arc<str>, now_us: u64) -> bool {
        if self.tracks.contains_key(&session) {
            return false;
        }
        let newest = self.publications.back().map(|publication| publication.position);
        let (agent, flights) = (Arc::clone(agent), VecDeque::new());
        self.tracks
            .insert(session, Track { agent, came_us: now_us, sent: newest, answered: newest, flights, took_us: 0 });
        true
    }

    /// Records the start of a push and returns the newest trace ID among its changes.
    pub(super) fn sent(&mut self, session: u64, towards: Position, now_us: u64) -> Option<u128> {
        let track = self.tracks.get_mut(&session)?;
        let after = |position| self.publications.partition_point(|publication| Some(publication.position) <= position);
        let (from, to) = (after(track.sent), after(Some(towards)));
        if from < to {
            let (oldest, newest) = (self.publications[from], self.publications[to - 1].position);
            let mut flight = Flight { newest, seen_us: oldest.seen_us, queued_us: oldest.queued_us, sent_us: now_us };
            if track.flights.len() == FLIGHTS
                && let Some(last) = track.flights.pop_back()
            {
                (flight.seen_us, flight.queued_us) = (last.seen_us, last.queued_us);
            }
            track.flights.push_back(flight);
            track.sent = Some(newest);
        } else if let (Position::Configuration(_), Some(flight)) = (towards, track.flights.back_mut()) {
            // Resent after a NACK or a resync: the time so far counts as queueing.
            flight.sent_us = now_us;
        }
        let before = track.flights.iter().nth_back(1).map(|flight| flight.newest);
        let newest = self.branches.iter().rfind(|branch| branch.position <= towards)?;
        (track.owes(newest) && before < Some(newest.position)).then_some(newest.trace)
    }

    /// Records the processing time that the agent reports ahead of its response.
    pub(super) fn took(&mut self, session: u64, us: u64) {
        if let Some(track) = self.tracks.get_mut(&session) {
            track.took_us = us;
        }
    }

    /// Records an ACK up to `position`. Returns `None` if it covers no pending push.
    pub(super) fn acknowledged(
        &mut self,
        session: u64,
        position: Position,
        steps: Timings,
        now_us: u64,
    ) -> Option<Landed> {
        let track = self.answered(session, position, &Outcome::Applied, steps, now_us)?;
        // A change may need no message to this agent.
        track.sent = track.sent.max(Some(position));
        let covered = track.flights.partition_point(|flight| flight.newest <= position);
        let mut landed = track.flights.drain(..covered);
        let oldest = landed.next()?;
        let trip = RoundTrip::new(landed.next_back().unwrap_or(oldest).sent_us, now_us, 0, steps);
        let lag_us = now_us.saturating_sub(oldest.seen_us.max(track.came_us));
        Some(Landed { lag_us, stages: trip.stages(Lane::of(position), oldest.queued_us) })
    }

    /// Records a NACK of `position`, or of the last push. It completes the agent's span, but the lag keeps growing.
    pub(super) fn refused(&mut self, session: u64, position: Option<Position>, code: &str, now_us: u64) {
        if let Some(position) = position.or_else(|| self.tracks.get(&session)?.sent) {
            self.answered(session, position, &Outcome::Refused(code.to_owned()), Timings::default(), now_us);
        }
    }

    /// Stops tracking a session and returns whether it was tracked.
    pub(super) fn left(&mut self, session: u64, now_us: u64) -> bool {
        if let Some(newest) = self.branches.last().map(|branch| branch.position) {
            self.answered(session, newest, &Outcome::Disconnected, Timings::default(), now_us);
        }
        self.tracks.remove(&session).is_some()
    }

    fn answered(
        &mut self,
        session: u64,
        position: Position,
        outcome: &Outcome,
        steps: Timings,
        now_us: u64,
    ) -> Option<&mut Track> {
        let track = self.tracks.get_mut(&session)?;
        for branch in self.branches.iter_mut().filter(|branch| branch.position <= position && track.owes(branch)) {
            branch.add(track.delivery(session, branch, outcome.clone(), steps, now_us));
        }
        (track.answered, track.took_us) = (track.answered.max(Some(position)), 0);
        Some(track)
    }

    /// Returns the sessions with an unacknowledged push.
    pub(super) fn awaited(&self) -> impl Iterator<Item = u64> {
        self.tracks.iter().filter(|(_, track)| !track.flights.is_empty()).map(|(session, _)| *session)
    }

    /// Returns whether a trace still waits for an agent in this lane.
    pub(super) fn holds_up(&self, trace: u128) -> bool {
        self.branches.iter().any(|branch| branch.trace == trace && !branch.is_complete())
    }

    /// Finishes this lane's part of a trace, marking outstanding agents as timed out.
    pub(super) fn end_trace(&mut self, trace: u128, now_us: u64) -> Option<Branch> {
        let mut branch = self.branches.remove(self.branches.iter().position(|branch| branch.trace == trace)?);
        for (session, track) in &self.tracks {
            if branch.is_complete() {
                break;
            }
            if track.owes(&branch) {
                branch.add(track.delivery(*session, &branch, Outcome::Unanswered, Timings::default(), now_us));
            }
        }
        Some(branch)
    }
}

#[cfg(test)]
mod tests;
