//! Chooses which controller replica to try next, and when.
//!
//! A *round* is one attempt at each candidate. Attempts within a round follow each other immediately, and only a failed
//! round increases the backoff. The caller supplies random numbers and monotonic time in milliseconds.

use std::collections::VecDeque;

use super::backoff::{requested_delay_ms, wait_ms};
use super::bootstrap::Addresses;

/// Maximum number of candidates.
pub const MAX_CANDIDATES: usize = 64;
/// Maximum attempts per second, raised to the number of candidates if that is higher.
pub const ATTEMPTS_PER_SECOND: usize = 10;
/// Maximum delay between attempts within a round.
const JITTER_MS: u64 = 100;
/// Maximum delay between rounds while any replica responds, because one of them will soon be the leader.
const MAX_RESPONDING_BACKOFF_MS: u64 = 2_000;
/// Maximum delay between rounds otherwise.
const MAX_BACKOFF_MS: u64 = 10_000;
/// How long hints to a failed candidate are ignored as stale. A candidate that timed out is also skipped for this long
/// while others respond.
const RECENT_MS: u64 = 2_000;
/// Minimum interval between attempts to leave an unsure leader, since other replicas may redirect back to it.
const SEARCH_INTERVAL_MS: u64 = 1_000;
/// Minimum delay after a NotLeader without a usable hint.
const MIN_RETRY_MS: u64 = 50;
/// Delay after a newer session with the same identity took over.
const SUPERSEDED_MS: u64 = 5_000;
/// Maximum consecutive retries of one candidate at its request.
const MAX_RETRIES: u32 = 8;
/// Initial limits with several candidates. They double each time that the same candidate exceeds one.
const CONNECT_MS: u64 = 1_000;
const ENROLL_MS: u64 = 3_000;
/// Long, because a replica that has opened the stream is busy rather than down.
const RESPONSE_MS: u64 = 8_000;
/// Maximum limits, which also apply to a single candidate.
const MAX_CONNECT_MS: u64 = 4_000;
/// Replaces [`MAX_CONNECT_MS`] after a redirect. The leader is then probably busy, and trying a follower again would
/// only get the same redirect.
const MAX_HINTED_CONNECT_MS: u64 = 16_000;
const MAX_ENROLL_MS: u64 = 30_000;
const MAX_RESPONSE_MS: u64 = 15_000;

/// A connection attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// The controller replica to connect to.
    pub address: Addresses,
    /// Timeout for an enrollment, if one is needed.
    pub enroll_ms: u64,
    /// How long to wait for the stream before the next candidate is tried beside this one.
    pub connect_ms: u64,
    /// Timeout for the first response to Hello.
    pub response_ms: u64,
}

/// How an attempt or its stream ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The candidate was unreachable or sent no usable response.
    Failed,
    /// The candidate timed out.
    Silent,
    /// The attempt has exceeded [`Attempt::connect_ms`], and continues.
    Slow,
    /// The candidate responded, and the connection dropped later.
    Dropped,
    /// The candidate is not the leader.
    NotLeader {
        /// The leader's address, if known.
        leader_address: Option<String>,
        /// The requested delay.
        retry_ms: u64,
    },
    /// The leader has not raised its epoch in time, or no longer serves the fleet.
    RetryAfter {
        /// The requested delay.
        ms: u64,
    },
    /// A newer session of this identity took over.
    Superseded,
}

#[derive(Debug)]
struct Candidate {
    address: Addresses,
    failed_at: Option<u64>,
    /// Whether the failure was a timeout.
    silent: bool,
    /// The attempts that were slow or timed out since the agent was last served.
    timeouts: u32,
    /// Whether it was tried in this round.
    tried: bool,
    /// Whether it is part of the current chain of redirects.
    hinted: bool,
}

impl Candidate {
    fn failed_recently(&self, now: u64) -> bool {
        self.failed_at.is_some_and(|at| now.saturating_sub(at) < RECENT_MS)
    }
}

/// The controller replicas and the schedule for trying them.
#[derive(Debug, Default)]
pub struct Candidates {
    list: Vec<Candidate>,
    /// The index of the last attempt.
    current: usize,
    /// The index of the next attempt, which may start at `due`.
    planned: usize,
    due: u64,
    /// Failed rounds since the agent was last served.
    rounds: u32,
    /// Whether any candidate responded in this round.
    responded: bool,
    retries: u32,
    /// The unsure leader whose stream stays open, and which is skipped meanwhile.
    unsure_leader: Option<usize>,
    /// When the agent last tried to leave an unsure leader.
    searched_at: Option<u64>,
    /// The times of the last attempts.
    recent: VecDeque<u64>,
}

impl Candidates {
    /// Replaces the candidates, keeping the state of those that remain. The very first attempt goes to a random
    /// candidate to spread the load.
    pub fn replace(&mut self, addresses: Vec<Addresses>, rng: u64) {
        if addresses.len() == self.list.len() && self.list.iter().zip(&addresses).all(|(old, new)| old.address == *new)
        {
            return;
        }
        let address_at = |list: &[Candidate], at: usize| list.get(at).map(|candidate| candidate.address.clone());
        let current = address_at(&self.list, self.current);
        let planned = address_at(&self.list, self.planned);
        let unsure_leader = self.unsure_leader.and_then(|at| address_at(&self.list, at));
        let mut old = std::mem::take(&mut self.list);
        for address in addresses.into_iter().take(MAX_CANDIDATES) {
            if self.list.iter().any(|known| known.address == address) {
                continue;
            }
            let known = old.iter().position(|known| known.address == address).map(|at| old.swap_remove(at));
            self.list.push(known.unwrap_or(Candidate {
                address,
                failed_at: None,
                silent: false,
                timeouts: 0,
                tried: false,
                hinted: false,
            }));
        }
        let find =
            |wanted: Option<Addresses>| self.list.iter().position(|known| Some(&known.address) == wanted.as_ref());
        let random = usize::try_from(rng % self.list.len().max(1) as u64).unwrap_or(0);
        let fresh = self.list.iter().position(|known| !known.tried).unwrap_or(random);
        let first = planned.is_none();
        let planned = find(planned).unwrap_or(if first { random } else { fresh });
        self.current = find(current).unwrap_or(planned);
        self.unsure_leader = find(unsure_leader);
        self.planned = planned;
    }

    /// Returns the number of candidates.
    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// Returns whether there are no candidates.
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Returns whether a round has just failed, in which case host names should be resolved again.
    pub fn all_failed(&self) -> bool {
        self.rounds > 0 && self.list.iter().all(|candidate| !candidate.tried)
    }

    /// Returns the candidate of the last attempt.
    pub fn current(&self) -> Option<&Addresses> {
        self.list.get(self.current).map(|candidate| &candidate.address)
    }

    /// Returns the earliest time to call [`Candidates::next`].
    pub fn due(&self) -> u64 {
        let most = ATTEMPTS_PER_SECOND.max(self.list.len());
        let pace = self.recent.len().checked_sub(most).and_then(|at| self.recent.get(at));
        self.due.max(pace.map_or(0, |at| at.saturating_add(1_000)))
    }

    /// Starts the next attempt, if there is a candidate. Report its outcome to [`Candidates::ended`].
    pub fn next(&mut self, now: u64) -> Option<Attempt> {
        let candidate = self.list.get(self.planned)?;
        self.current = self.planned;
        self.recent.push_back(now);
        if self.recent.len() > ATTEMPTS_PER_SECOND.max(self.list.len()) {
            self.recent.pop_front();
        }
        let several = self.list.len() > 1;
        let limit = |first: u64, max: u64| {
            if several { first.saturating_mul(1 << candidate.timeouts.min(16)).min(max) } else { max }
        };
        let follows_hint = self.list.iter().any(|candidate| candidate.hinted);
        Some(Attempt {
            address: candidate.address.clone(),
            enroll_ms: limit(ENROLL_MS, MAX_ENROLL_MS),
            connect_ms: limit(CONNECT_MS, if follows_hint { MAX_HINTED_CONNECT_MS } else { MAX_CONNECT_MS }),
            response_ms: limit(RESPONSE_MS, MAX_RESPONSE_MS),
        })
    }

    /// Records the outcome of an attempt. `served` is whether the candidate had sent Welcome.
    pub fn ended(&mut self, now: u64, rng: u64, served: bool, outcome: &Outcome) {
        self.unsure_leader = None;
        self.settle(now, rng, served, outcome);
    }

    fn settle(&mut self, now: u64, rng: u64, served: bool, outcome: &Outcome) {
        if served {
            self.begin_round();
            self.rounds = 0;
            self.list.iter_mut().for_each(|candidate| candidate.timeouts = 0);
        }
        let Some(candidate) = self.list.get_mut(self.current) else { return };
        candidate.tried = true;
        let failed = matches!(outcome, Outcome::Failed | Outcome::Silent | Outcome::Dropped);
        candidate.failed_at = failed.then_some(now);
        candidate.silent = *outcome == Outcome::Silent;
        if !served && matches!(outcome, Outcome::Silent | Outcome::Slow) {
            candidate.timeouts = candidate.timeouts.saturating_add(1);
        }
        self.responded |= !matches!(outcome, Outcome::Failed | Outcome::Silent | Outcome::Slow);
        if !matches!(outcome, Outcome::NotLeader { .. }) {
            self.list.iter_mut().for_each(|candidate| candidate.hinted = false);
        }
        match outcome {
            Outcome::Failed | Outcome::Silent | Outcome::Slow | Outcome::Dropped => self.advance(now, rng, 0),
            Outcome::NotLeader { leader_address, retry_ms } => {
                if let Some(leader) = leader_address.as_deref().and_then(|hint| self.leader(hint, now)) {
                    self.list[self.current].hinted = true;
                    self.plan(leader, now, rng % (JITTER_MS + 1));
                } else {
                    self.list.iter_mut().for_each(|candidate| candidate.hinted = false);
                    let wait = requested_delay_ms((*retry_ms).clamp(MIN_RETRY_MS, MAX_RESPONDING_BACKOFF_MS), rng);
                    self.advance(now, rng, wait);
                }
            }
            Outcome::RetryAfter { ms } => self.retry_current(now, rng, requested_delay_ms(*ms, rng)),
            Outcome::Superseded => self.retry_current(now, rng, requested_delay_ms(SUPERSEDED_MS, rng)),
        }
    }

    /// Schedules an attempt at another candidate while the stream to an unsure leader stays open. Returns `false` if
    /// there is no other candidate.
    pub fn start_search(&mut self, now: u64, rng: u64) -> bool {
        if self.list.len() < 2 {
            return false;
        }
        self.begin_round();
        self.rounds = 0;
        self.responded = true;
        self.unsure_leader = Some(self.current);
        self.list[self.current].tried = true;
        // Avoid a tight loop while there is no leader.
        let wait = self.searched_at.map_or(0, |at| at.saturating_add(SEARCH_INTERVAL_MS).saturating_sub(now));
        self.searched_at = Some(now.saturating_add(wait));
        self.advance(now, rng, wait);
        true
    }

    /// Records an attempt that has not opened a stream. That to an unsure leader stays open.
    pub fn not_opened(&mut self, now: u64, rng: u64, outcome: &Outcome) {
        self.settle(now, rng, false, outcome);
    }

    /// Makes this candidate the one that the next outcome is about.
    pub fn select(&mut self, address: &Addresses) {
        if let Some(at) = self.list.iter().position(|known| known.address == *address) {
            self.current = at;
        }
    }

    /// Stops the search and makes this candidate the current one again.
    pub fn cancel_search(&mut self, address: &Addresses) {
        self.select(address);
        self.unsure_leader = None;
    }

    fn begin_round(&mut self) {
        self.list.iter_mut().for_each(|candidate| candidate.tried = false);
        self.responded = false;
    }

    fn plan(&mut self, next: usize, now: u64, wait: u64) {
        self.planned = next;
        self.due = now.saturating_add(wait);
        self.retries = 0;
    }

    /// Retries the same candidate, unless it has requested that too often.
    fn retry_current(&mut self, now: u64, rng: u64, wait: u64) {
        let retries = self.retries + 1;
        if retries > MAX_RETRIES && self.list.len() > 1 {
            return self.advance(now, rng, wait);
        }
        self.plan(self.current, now, wait);
        self.retries = retries;
    }

    /// Schedules the next candidate in this round, or starts a new round.
    fn advance(&mut self, now: u64, rng: u64, wait: u64) {
        let count = self.list.len();
        let following =
            || (1..=count).map(|step| (self.current + step) % count).filter(|at| Some(*at) != self.unsure_leader);
        let is_skipped = |at: &usize| self.responded && self.list[*at].silent && self.list[*at].failed_recently(now);
        if let Some(next) = following().find(|at| !self.list[*at].tried && !is_skipped(at)) {
            return self.plan(next, now, wait.max(rng % (JITTER_MS + 1)));
        }
        let first = following().find(|at| !is_skipped(at)).or_else(|| following().next()).unwrap_or(self.current);
        let max = if self.responded { MAX_RESPONDING_BACKOFF_MS } else { MAX_BACKOFF_MS };
        let pause = wait_ms(self.rounds, max, rng);
        self.begin_round();
        // An open stream counts as a response.
        self.responded = self.unsure_leader.is_some();
        self.rounds = self.rounds.saturating_add(1);
        self.plan(first, now, wait.max(pause));
    }

    /// Resolves a leader hint to a candidate, unless that one failed recently, has an open stream, or the hints form
    /// a loop.
    fn leader(&self, hint: &str, now: u64) -> Option<usize> {
        let exact = self.list.iter().position(|known| known.address.push == hint);
        let host = host_of(hint);
        let named =
            || self.list.iter().position(|known| host_of(&known.address.push) == host || known.address.host == host);
        let leader = exact.or_else(named).filter(|at| *at != self.current && Some(*at) != self.unsure_leader)?;
        let candidate = &self.list[leader];
        (!candidate.hinted && !candidate.failed_recently(now)).then_some(leader)
    }
}

/// Returns the host of `host:port`, `[v6]:port` or an address without a port.
pub fn host_of(address: &str) -> &str {
    let address = address.trim();
    if let Some((host, _)) = address.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        return host;
    }
    match address.rsplit_once(':') {
        Some((host, _)) if !host.contains(':') => host,
        _ => address,
    }
}

#[cfg(test)]
mod tests;
