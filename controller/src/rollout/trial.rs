//! Runs the trial of one change to a fleet's settings, as a state machine without I/O or a clock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proxy_api::traffic::TrafficSample;
use push::Version;

use super::comparison::{Comparison, Side};

/// How long traffic is sampled before the canaries get the new settings, in milliseconds.
const BASELINE_MS: u64 = 2_200;
/// More than an agent sends in that time.
const BASELINE_SAMPLES_MAX: usize = 8;
/// How long the canaries serve them, at most.
const TRIAL_MS: u64 = 10_000;
/// The interval between comparisons. Two in a row must agree, because samples arrive at different times.
const COMPARISON_MS: u64 = 1_000;
/// The canaries are a tenth of the proxies, but no more than this. More would add little evidence.
const CANARIES_MAX: usize = 16;
/// The maximum number of proxies that send samples.
const SAMPLED_MAX: usize = 48;
/// The change is rolled back once it has stopped this many canaries. One may have a fault of its own.
const STOPPED_MAX: usize = 2;

/// A connected proxy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Proxy {
    /// The version that it has acknowledged.
    pub applied: Version,
    /// Whether `scalwsd` is not serving.
    pub is_down: bool,
    /// The number of listeners that it cannot serve.
    pub failed_listeners: usize,
}

/// What a trial needs to know about its fleet.
#[derive(Clone, Debug, Default)]
pub struct FleetView {
    /// The newest version.
    pub version: Version,
    /// The number of quarantined resources.
    pub quarantined: usize,
    /// The connected proxies by the UID of their pod.
    pub proxies: BTreeMap<Arc<str>, Proxy>,
}

/// What the caller of [`Trial::step`] must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Ask these agents for samples.
    Sample(BTreeSet<Arc<str>>),
    /// Publish the new settings to these agents only.
    Begin(BTreeSet<Arc<str>>),
    /// Return to the last good settings, because no canary is left. Another attempt follows.
    Retry,
    /// Release the new settings, for this reason.
    Promote(String),
    /// Return to the last good settings, for this reason.
    RollBack(String),
}

/// The trial of one change.
#[derive(Clone, Debug, Default)]
pub struct Trial {
    /// Whether the change affects the PROXY protocol. Only then do unreadable connections count, because one client can
    /// make any number of them.
    pub(super) changes_proxy_protocol: bool,
    phase: Phase,
    /// The canaries that stopped serving or did not load the settings, in any attempt.
    stopped: BTreeSet<Arc<str>>,
}

#[derive(Clone, Debug, Default)]
enum Phase {
    #[default]
    Selecting,
    Baseline(Baseline),
    Running(Box<Running>),
}

#[derive(Clone, Debug)]
struct Baseline {
    until_ms: u64,
    /// A version with the last good settings, which replaces that of any earlier trial.
    version: Option<Version>,
    samples: BTreeMap<Arc<str>, Vec<(Version, TrafficSample)>>,
}

#[derive(Clone, Debug)]
struct Running {
    /// The fleet and the canaries at the beginning.
    before: FleetView,
    others: BTreeSet<Arc<str>>,
    /// The first version with the new settings, and when it was published.
    published: Option<(Version, u64)>,
    has_loaded: bool,
    comparison: Comparison,
    compared_ms: u64,
    was_worse: bool,
}

impl Trial {
    /// Adds a sample that an agent took while it served `applied`.
    pub fn sample(&mut self, agent: &str, applied: Version, sample: TrafficSample) {
        match &mut self.phase {
            Phase::Selecting => {}
            Phase::Baseline(baseline) => {
                if let Some(samples) = baseline.samples.get_mut(agent).filter(|it| it.len() < BASELINE_SAMPLES_MAX) {
                    samples.push((applied, sample));
                }
            }
            Phase::Running(running) if running.before.proxies.contains_key(agent) => {
                let has_settings = running.published.is_some_and(|(version, _)| applied >= version);
                running.has_loaded |= has_settings;
                // Without the version, the sample may or may not be of the new settings.
                if running.published.is_some() {
                    running.comparison.add(if has_settings { Side::Canaries } else { Side::Before }, sample);
                }
            }
            Phase::Running(running) if running.has_loaded && running.others.contains(agent) => {
                running.comparison.add(Side::Others, sample);
            }
            Phase::Running(_) => {}
        }
    }

    /// Advances the trial. The caller must have published the result of the previous step.
    pub fn step(&mut self, now_ms: u64, fleet: &FleetView) -> Option<Action> {
        let is_usable =
            |agent: &str| fleet.proxies.get(agent).is_some_and(|it| !it.is_down) && !self.stopped.contains(agent);
        match &mut self.phase {
            Phase::Selecting => {
                let usable = fleet.proxies.keys().filter(|agent| is_usable(agent));
                let sampled: BTreeSet<_> = usable.take(SAMPLED_MAX).cloned().collect();
                if sampled.len() < 2 {
                    return None;
                }
                let samples = sampled.iter().map(|agent| (Arc::clone(agent), Vec::new())).collect();
                self.phase = Phase::Baseline(Baseline { until_ms: now_ms + BASELINE_MS, version: None, samples });
                Some(Action::Sample(sampled))
            }
            Phase::Baseline(baseline) => {
                let version = *baseline.version.get_or_insert(fleet.version);
                if now_ms < baseline.until_ms {
                    return None;
                }
                let mut samples = std::mem::take(&mut baseline.samples);
                samples.retain(|agent, _| is_usable(agent) && fleet.proxies[agent].applied >= version);
                // An agent's first sample may reach back into an interrupted trial.
                let current = |all: Vec<_>| all.into_iter().filter(|(applied, _)| *applied >= version).skip(1);
                let samples: BTreeMap<_, _> = samples
                    .into_iter()
                    .map(|(agent, all)| (agent, current(all).map(|(_, one)| one).collect()))
                    .collect();
                if samples.len() < 2 {
                    self.phase = Phase::Selecting;
                    return None;
                }
                let running = Running::new(samples, fleet, now_ms);
                let canaries = running.before.proxies.keys().cloned().collect();
                self.phase = Phase::Running(Box::new(running));
                Some(Action::Begin(canaries))
            }
            Phase::Running(running) => {
                if self.changes_proxy_protocol && running.comparison.has_unreadable_connections() {
                    let summary = running.comparison.summary();
                    self.phase = Phase::Selecting;
                    return Some(Action::RollBack(summary));
                }
                let action = running.step(now_ms, fleet, &mut self.stopped)?;
                self.phase = Phase::Selecting;
                Some(action)
            }
        }
    }
}

impl Running {
    fn new(samples: BTreeMap<Arc<str>, Vec<TrafficSample>>, fleet: &FleetView, now_ms: u64) -> Running {
        let mut comparison = Comparison::default();
        let mut sampled = Vec::from_iter(samples);
        // A proxy without traffic would test nothing. Those with most clients come first.
        let clients = |sample: &TrafficSample| sample.hosts.values().map(|host| host.seen.count_ones()).sum::<u32>();
        sampled.sort_by_cached_key(|(_, samples)| std::cmp::Reverse(samples.iter().map(clients).sum::<u32>()));
        let others = sampled.split_off((fleet.proxies.len() / 10).clamp(1, CANARIES_MAX.min(sampled.len() / 2)));
        let mut before = FleetView { proxies: BTreeMap::new(), ..*fleet };
        for (agent, samples) in sampled {
            for sample in samples {
                comparison.add(Side::Before, sample);
            }
            before.proxies.insert(Arc::clone(&agent), fleet.proxies[&agent]);
        }
        let others = others.into_iter().map(|(agent, _)| agent).collect();
        Running {
            before,
            others,
            published: None,
            has_loaded: false,
            comparison,
            compared_ms: now_ms,
            was_worse: false,
        }
    }

    fn step(&mut self, now_ms: u64, fleet: &FleetView, stopped: &mut BTreeSet<Arc<str>>) -> Option<Action> {
        let (version, since_ms) = *self.published.get_or_insert((fleet.version, now_ms));
        if version == self.before.version {
            return Some(Action::Promote("the configuration is unchanged".to_owned()));
        }
        if fleet.quarantined > self.before.quarantined {
            return Some(Action::RollBack("a canary crashed while it loaded them or another change".to_owned()));
        }
        let is_over = now_ms >= since_ms + TRIAL_MS;
        let mut remaining = 0;
        for (agent, before) in &self.before.proxies {
            // A pod that is deleted says nothing about the settings.
            let Some(now) = fleet.proxies.get(agent) else { continue };
            let is_late = is_over && now.applied < version;
            if now.is_down || now.failed_listeners > before.failed_listeners || is_late {
                stopped.insert(Arc::clone(agent));
            }
            remaining += usize::from(!stopped.contains(agent));
        }
        if stopped.len() >= STOPPED_MAX {
            return Some(Action::RollBack(format!("{} canaries stopped serving or did not load them", stopped.len())));
        }
        if remaining == 0 {
            return Some(Action::Retry);
        }
        if now_ms < self.compared_ms + COMPARISON_MS && !is_over {
            return None;
        }
        self.compared_ms = now_ms;
        let is_worse = self.comparison.is_worse();
        let was_worse = std::mem::replace(&mut self.was_worse, is_worse == Some(true));
        match is_worse {
            Some(true) if was_worse || is_over => Some(Action::RollBack(self.comparison.summary())),
            _ if !is_over => None,
            Some(_) => Some(Action::Promote(self.comparison.summary())),
            None => Some(Action::Promote(format!(
                "not tested, for lack of traffic from several clients to several hosts; {}",
                self.comparison.summary()
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a trial on three proxies for a minute, and returns its result. `fails` gets the time and whether the proxy
    /// has the new settings.
    fn run(fails: impl Fn(u64, bool) -> bool) -> Option<Action> {
        let proxies = ["a", "b", "c"].map(|name| (name.into(), Proxy::default()));
        let mut fleet = FleetView { proxies: proxies.into(), ..FleetView::default() };
        let mut trial = Trial::default();
        let mut canaries = BTreeSet::new();
        for now_ms in (500..60_000).step_by(500) {
            for (name, proxy) in &mut fleet.proxies {
                proxy.applied = fleet.version;
                let status = if fails(now_ms, canaries.contains(name)) { 403 } else { 200 };
                let mut sample = TrafficSample::default();
                // The baseline has no traffic after its first sample.
                let clients = if now_ms <= 1_000 || !canaries.is_empty() { 16 } else { 0 };
                for client in 0..clients {
                    let host = (client % 2).to_string();
                    sample.record(&host, &host, [10, 0, 0, client].into(), status);
                }
                trial.sample(name, proxy.applied, sample);
            }
            match trial.step(now_ms, &fleet) {
                None | Some(Action::Sample(_)) => {}
                Some(Action::Begin(chosen)) => {
                    canaries = chosen;
                    fleet.version.generation += 1;
                }
                result => return result,
            }
        }
        None
    }

    #[test]
    fn the_failures_of_an_interrupted_trial_are_no_baseline() {
        let result = run(|now_ms, is_canary| is_canary || now_ms <= 1_000);
        assert!(matches!(result, Some(Action::RollBack(_))), "{result:?}");
    }
}
