//! This module tracks what each agent has acknowledged, and when.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use proxy_api::Digest;
use push::Version;

#[derive(Clone, Copy, Debug, Default)]
struct Reached {
    epoch: u64,
    generation: u64,
    /// The generation that the controller announced.
    target: u64,
    sets: usize,
    live: bool,
    /// The configuration root and the member root.
    roots: Option<(Digest, Digest)>,
    /// The highest version ever applied.
    highest: Version,
}

/// An acknowledgement to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// A member set with this serial number or a later one.
    Serial(u64),
    /// A generation after this one.
    Above(u64),
}

#[derive(Debug, Default)]
struct State {
    agents: Vec<Reached>,
    mark: Option<Mark>,
    /// The agents that passed the mark.
    passed: Vec<bool>,
    count: usize,
    /// The count that [`Progress::wait_passed`] waits for.
    awaited: usize,
    last: Option<Instant>,
    counts: Counts,
    staleness: Option<Staleness>,
    reached_at: Option<Instant>,
    first_invalid_update: Option<String>,
}

/// Totals over all agents.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Changes of member sets.
    pub members: u64,
    /// Messages that carried those changes.
    pub member_messages: u64,
    /// Configuration transfers.
    pub transfers: u64,
    /// Requests of a controller to list member sets, because it did not recognize the member root.
    pub set_listings: u64,
    /// Queries for traffic views.
    pub queries: u64,
    /// Streams accepted.
    pub welcomes: u64,
    /// Streams closed.
    pub ends: u64,
    /// Rollbacks to an older version or epoch.
    pub back: u64,
}

/// A histogram of the time from a change to its acknowledgement, with one sample per change and agent.
#[derive(Debug)]
struct Staleness {
    /// The serial number of `written[0]`. Updates go to `sets` member sets in turn.
    first: u64,
    sets: u64,
    written: Vec<Instant>,
    /// Each bucket covers 100 microseconds.
    buckets: Vec<u64>,
    samples: u64,
    /// The samples of each element of `written`, after [`Progress::keep_lags`].
    lags: Option<Vec<Vec<Duration>>>,
}

/// The staleness samples of one change.
#[derive(Debug)]
pub struct Lags {
    /// When the change was written.
    pub written: Instant,
    /// The time until each agent acknowledged it.
    pub lags: Vec<Duration>,
}

const BUCKET: Duration = Duration::from_micros(100);
const BUCKETS: usize = 100_000;

/// The shared progress of a group of agents.
#[derive(Debug, Default)]
pub struct Progress {
    state: Mutex<State>,
    changed: Condvar,
    /// The agents whose number is a multiple of this are frozen, unless it is 0.
    frozen_one_in: AtomicUsize,
}

impl Progress {
    fn with_agent(&self, agent: usize, change: impl FnOnce(&mut State, usize)) {
        let mut state = self.state.lock();
        if state.agents.len() <= agent {
            state.agents.resize(agent + 1, Reached::default());
            state.passed.resize(agent + 1, false);
        }
        change(&mut state, agent);
        drop(state);
    }

    fn pass(&self, state: &mut State, agent: usize) {
        if !std::mem::replace(&mut state.passed[agent], true) {
            state.count += 1;
            state.last = Some(Instant::now());
            // Waking the waiting thread for each agent would take CPU time from the others.
            if state.count >= state.awaited {
                self.changed.notify_all();
            }
        }
    }

    /// Makes one in `count` agents stop for good at its next message, without closing its stream.
    pub fn freeze_one_in(&self, count: usize) {
        self.frozen_one_in.store(count, Ordering::Relaxed);
    }

    pub(super) fn is_frozen(&self, agent: usize) -> bool {
        agent.checked_rem(self.frozen_one_in.load(Ordering::Relaxed)) == Some(0)
    }

    /// Records that a controller accepted the agent and announced `target`.
    pub fn welcomed(&self, agent: usize, target: Version) {
        self.with_agent(agent, |state, agent| {
            state.counts.welcomes += 1;
            let entry = &mut state.agents[agent];
            entry.live = true;
            let back = target.epoch < entry.highest.epoch;
            (entry.epoch, entry.target) = (target.epoch, target.generation);
            entry.generation = 0;
            state.counts.back += u64::from(back);
        });
    }

    /// Records that the agent's stream closed.
    pub fn ended(&self, agent: usize) {
        self.with_agent(agent, |state, agent| {
            state.counts.ends += u64::from(state.agents[agent].live);
            state.agents[agent].live = false;
        });
    }

    /// Records that the agent acknowledged a version.
    pub fn applied(&self, agent: usize, version: Version) {
        self.with_agent(agent, |state, agent| {
            let entry = &mut state.agents[agent];
            (entry.epoch, entry.generation) = (version.epoch, version.generation);
            entry.target = entry.target.max(version.generation);
            let back = version < entry.highest;
            entry.highest = entry.highest.max(version);
            state.counts.back += u64::from(back);
            state.reached_at = Some(Instant::now());
            if matches!(state.mark, Some(Mark::Above(above)) if version.generation > above) {
                self.pass(state, agent);
            }
        });
    }

    /// Records that the agent acknowledged member sets, each given by its old and new serial number.
    pub fn member_batch(&self, agent: usize, changed: &[(u64, u64)], sets: usize) {
        self.with_agent(agent, |state, agent| {
            state.counts.members += changed.len() as u64;
            let grew = std::mem::replace(&mut state.agents[agent].sets, sets) != sets;
            if matches!(state.mark, Some(Mark::Serial(serial)) if changed.iter().any(|(_, now)| *now >= serial)) {
                self.pass(state, agent);
            }
            if let Some(staleness) = &mut state.staleness {
                let at = Instant::now();
                for (was, now) in changed.iter() {
                    staleness.sample(*was, *now, at);
                }
            }
            if grew {
                state.reached_at = Some(Instant::now());
            }
        });
    }

    /// Records a member update that was out of sequence or did not apply.
    pub fn invalid_update(&self, description: String) {
        self.state.lock().first_invalid_update.get_or_insert(description);
    }

    /// Fails if an invalid member update was recorded, even if the agent has since reconnected and caught up.
    pub fn check_updates(&self) -> anyhow::Result<()> {
        self.state.lock().first_invalid_update.clone().map_or(Ok(()), |description| Err(anyhow::anyhow!(description)))
    }

    /// Records the agent's configuration root and member root.
    pub fn holds(&self, agent: usize, root: Digest, member_root: Digest) {
        self.with_agent(agent, |state, agent| state.agents[agent].roots = Some((root, member_root)));
    }

    /// Returns the number of connected agents with these roots.
    pub fn holding(&self, roots: (Digest, Digest)) -> usize {
        self.state.lock().agents.iter().filter(|agent| agent.live && agent.roots == Some(roots)).count()
    }

    /// Returns the number of agents connected in `epoch` or later.
    pub fn served(&self, epoch: u64) -> usize {
        self.state.lock().agents.iter().filter(|agent| agent.live && agent.epoch >= epoch).count()
    }

    /// Returns the highest epoch of any agent.
    pub fn epoch(&self) -> u64 {
        self.state.lock().agents.iter().map(|agent| agent.epoch).max().unwrap_or(0)
    }

    /// Updates the totals.
    pub fn count(&self, count: impl FnOnce(&mut Counts)) {
        count(&mut self.state.lock().counts);
    }

    /// Returns the totals.
    pub fn counts(&self) -> Counts {
        self.state.lock().counts
    }

    /// Returns the highest generation of any agent.
    pub fn generation(&self) -> u64 {
        self.state.lock().agents.iter().map(|agent| agent.generation).max().unwrap_or(0)
    }

    /// Sets the mark for [`Progress::wait_passed`]. Call this before making the change.
    pub fn expect(&self, mark: Mark) {
        let mut state = self.state.lock();
        state.mark = Some(mark);
        state.passed.fill(false);
        (state.count, state.last) = (0, None);
    }

    /// Waits until `agents` agents pass the mark, and returns when the last one did.
    pub fn wait_passed(&self, agents: usize, limit: Duration) -> Option<Instant> {
        let mut state = self.state.lock();
        state.awaited = agents;
        let timeout = self.changed.wait_while_for(&mut state, |state| state.count < agents, limit);
        if timeout.timed_out() { None } else { state.last }
    }

    /// Waits until `agents` agents are current in `epoch` or later and have `sets` member sets. This polls, to disturb
    /// measurements less; [`Progress::reached_at`] has the exact time.
    pub fn wait_current(&self, epoch: u64, sets: usize, agents: usize, limit: Duration) -> bool {
        let all_current = || {
            let state = self.state.lock();
            let target = state.agents.iter().map(|agent| (agent.epoch, agent.target)).max().unwrap_or_default();
            let current = |agent: &&Reached| {
                agent.live && agent.epoch >= epoch && (agent.epoch, agent.generation) >= target && agent.sets >= sets
            };
            Ok(state.agents.iter().filter(current).count() >= agents)
        };
        testkit::until(limit, "all agents are current", all_current).is_ok()
    }

    /// Returns when an agent last applied a configuration or gained a member set.
    pub fn reached_at(&self) -> Option<Instant> {
        self.state.lock().reached_at
    }

    /// Returns a summary for error messages.
    pub fn describe(&self) -> String {
        let state = self.state.lock();
        let live = state.agents.iter().filter(|agent| agent.live).count();
        let least = state.agents.iter().map(|agent| (agent.epoch, agent.generation, agent.sets)).min();
        format!("{live} live, the least has (epoch, generation, sets) {least:?}, {:?}", state.counts)
    }

    /// Starts measuring staleness from serial number `first`, with updates to `sets` member sets in turn.
    pub fn measure_staleness(&self, first: u64, sets: u64) {
        let (written, buckets) = (Vec::new(), vec![0; BUCKETS]);
        self.state.lock().staleness = Some(Staleness { first, sets, written, buckets, samples: 0, lags: None });
    }

    /// Keeps every sample of the current staleness measurement for [`Progress::take_lags`].
    pub fn keep_lags(&self) {
        if let Some(staleness) = &mut self.state.lock().staleness {
            staleness.lags = Some(Vec::new());
        }
    }

    /// Ends the staleness measurement and returns its samples, in the order of the changes.
    pub fn take_lags(&self) -> Vec<Lags> {
        let Some(Staleness { written, lags: Some(lags), .. }) = self.state.lock().staleness.take() else {
            return Vec::new();
        };
        written.into_iter().zip(lags).map(|(written, lags)| Lags { written, lags }).collect()
    }

    /// Records the write time of the next serial number.
    pub fn written(&self) {
        if let Some(staleness) = &mut self.state.lock().staleness {
            staleness.written.push(Instant::now());
        }
    }

    /// Returns the number of acknowledged changes, summed over all agents, since [`Progress::measure_staleness`].
    pub fn staleness_samples(&self) -> u64 {
        self.state.lock().staleness.as_ref().map_or(0, |staleness| staleness.samples)
    }

    /// Returns staleness quantiles (0 to 1) at a resolution of 0.1 ms.
    pub fn staleness(&self, shares: &[f64]) -> Vec<Duration> {
        let state = self.state.lock();
        let Some(staleness) = &state.staleness else { return Vec::new() };
        shares.iter().map(|share| staleness.percentile(*share)).collect()
    }
}

impl Staleness {
    /// Records the age of each change that an acknowledgement covers, including those that a later one replaced.
    fn sample(&mut self, was: u64, now: u64, at: Instant) {
        let mut serial = now;
        while serial > was && serial >= self.first {
            let index = usize::try_from(serial - self.first).unwrap_or(usize::MAX);
            let Some(written) = self.written.get(index) else { return };
            let lag = at.saturating_duration_since(*written);
            let bucket = usize::try_from(lag.as_micros()).unwrap_or(usize::MAX) / BUCKET.as_micros() as usize;
            self.buckets[bucket.min(BUCKETS - 1)] += 1;
            self.samples += 1;
            if let Some(lags) = &mut self.lags {
                lags.resize_with(self.written.len(), Vec::new);
                lags[index].push(lag);
            }
            serial = serial.saturating_sub(self.sets.max(1));
        }
    }

    fn percentile(&self, share: f64) -> Duration {
        let rank = (self.samples as f64 * share).ceil() as u64;
        let mut seen = 0;
        for (bucket, count) in self.buckets.iter().enumerate() {
            seen += count;
            if seen >= rank.max(1) {
                return BUCKET * u32::try_from(bucket + 1).unwrap_or(u32::MAX);
            }
        }
        Duration::ZERO
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_that_was_replaced_before_its_delivery_is_still_sampled() {
        let progress = Progress::default();
        progress.measure_staleness(11, 2);
        (11..=16).for_each(|_| progress.written());
        progress.member_batch(0, &[(9, 15), (0, 12)], 2);
        assert_eq!(progress.staleness_samples(), 4, "11, 13, 15 and 12");
        progress.member_batch(0, &[(12, 16)], 2);
        assert_eq!(progress.staleness_samples(), 6);
    }
}
