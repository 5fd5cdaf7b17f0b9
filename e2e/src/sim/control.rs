//! The simulated control plane consists of the controller pods, the Lease and the API server.

use std::collections::BTreeSet;
use std::sync::Arc;

use controller::leader::election::Evidence;
use controller::pipeline::StoredState;
use push::limits::Sizes;
use push::server_session::Role;
use testkit::Rng;

use super::api::{Api, List};
use super::candidate::{Candidate, Context, TIMES};
use super::clock::Clock;
use super::faults::Faults;
use super::lease::Lease;
use super::ledger::Ledger;
use super::manifests::Objects;
use super::node::Node;
use super::pipeline::SavedCounts;

/// Clock rates in percent whose ratio stays within that of the lease duration to the renew deadline.
const ALIKE: (u64, u64) = (80, 125);
const ANY: (u64, u64) = (50, 200);

/// A pod: its clocks and its state directory outlive the process.
struct Pod {
    clock: Clock,
    saved: SavedCounts,
    process: Option<Candidate>,
    starts_at: u64,
    /// The Lease cannot be reached before this time.
    cut_until: u64,
}

pub(crate) struct Control {
    pods: Vec<Pod>,
    pub(crate) lease: Lease,
    pub(crate) api: Api,
    pub(crate) ledger: Ledger,
    /// The ConfigMap with the last good settings.
    store: StoredState,
    /// The names of the second fleet's pods.
    proxy_pods: Vec<Arc<str>>,
    rates: (u64, u64),
    born: u64,
    /// The sizes of the controllers that start from now on.
    pub(crate) sizes: Sizes,
}

impl Control {
    pub(crate) fn new(now: u64, rng: &mut Rng, objects: &Objects) -> Control {
        let mut saved = SavedCounts::new();
        for reference in objects.keys() {
            *saved.entry(reference.kind.clone()).or_default() += 1;
        }
        let count = if rng.one_in(3) { 3 } else { 2 };
        let pod = |_| Pod { clock: Clock::new(now), saved: saved.clone(), process: None, starts_at: now, cut_until: 0 };
        Control {
            pods: (0..count).map(pod).collect(),
            lease: if rng.one_in(4) { Lease::default() } else { Lease::made() },
            api: Api::default(),
            ledger: Ledger::default(),
            store: StoredState::default(),
            proxy_pods: Vec::new(),
            rates: if rng.one_in(2) { ALIKE } else { ANY },
            born: 0,
            sizes: Sizes::default(),
        }
    }

    pub(crate) fn set_pods(&mut self, nodes: &[Node]) {
        self.proxy_pods = nodes.iter().filter(|node| node.fleet == 1).map(|node| Arc::clone(&node.name)).collect();
    }

    pub(crate) fn get_mut(&mut self, number: u64) -> Option<&mut Candidate> {
        self.pods.iter_mut().filter_map(|pod| pod.process.as_mut()).find(|process| process.number == number)
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &Candidate> {
        self.pods.iter().filter_map(|pod| pod.process.as_ref())
    }

    /// Returns the leader if there is exactly one.
    pub(crate) fn leader(&self) -> Option<&Candidate> {
        let mut leaders = self.running().filter(|process| process.role == Role::Leading);
        leaders.next().filter(|_| leaders.next().is_none())
    }

    pub(crate) fn pod_of(&self, number: u64) -> Option<usize> {
        self.pods.iter().position(|pod| pod.process.as_ref().is_some_and(|process| process.number == number))
    }

    pub(crate) fn inject_faults(&mut self, now: u64, rng: &mut Rng, faults: Faults) {
        let running: Vec<u64> = self.running().map(|process| process.number).collect();
        for pod in &mut self.pods {
            if rng.one_in(faults.clock) {
                pod.clock.disturb(now, rng, self.rates);
            }
            if rng.one_in(faults.unreachable) {
                pod.cut_until = now + rng.below(3_000);
            }
            let own_ms = pod.clock.moment(now).ms;
            let Some(process) = &mut pod.process else { continue };
            process.watches.inject_faults(own_ms, rng, faults);
            if rng.one_in(faults.pause) {
                process.paused_until = now + rng.below(3_000);
            }
            if rng.one_in(faults.step_down) {
                process.step_down();
            }
            match process.holder().map(|holder| running.contains(&holder)) {
                Some(false) if rng.one_in(faults.exit_noticed) => {
                    self.ledger.exits_noticed += 1;
                    process.suspect(Evidence::Exited);
                }
                Some(true) if rng.one_in(faults.wrong_evidence) => {
                    self.ledger.wrong_evidence += 1;
                    process.suspect(*rng.pick(&[Evidence::Exited, Evidence::Silent]));
                }
                _ => {}
            }
            if rng.one_in(faults.release) {
                process.release();
            }
            if rng.one_in(faults.kill) {
                pod.process = None;
                pod.starts_at = now + rng.below(1_500);
            }
        }
        if rng.one_in(faults.foreign_holder) {
            self.lease.hold(rng);
        }
        if rng.one_in(faults.annotate) {
            self.lease.annotate();
        }
        if rng.one_in(faults.forget) {
            if rng.one_in(2) {
                self.lease.delete();
            } else {
                self.lease.restore(rng);
            }
        }
    }

    /// Runs one turn and returns whether anything happened.
    pub(crate) fn turn(&mut self, now: u64, rng: &mut Rng, faults: Faults, objects: &Objects) -> bool {
        self.api.follow(objects);
        let mut busy = self.lease.turn(now);
        for pod in &mut self.pods {
            let moment = pod.clock.moment(now);
            if pod.process.is_none() && now >= pod.starts_at {
                self.born += 1;
                let late = rng.one_in(4);
                let process = Candidate::new(self.born, moment.ms, &pod.saved, late, rng);
                process.pipeline.set_sizes(self.sizes);
                pod.process = Some(process);
                busy = true;
            }
            let Some(process) = pod.process.as_mut().filter(|process| !process.is_paused(now)) else { continue };
            let mut context = Context {
                now,
                moment,
                lease: &mut self.lease,
                api: &self.api,
                ledger: &mut self.ledger,
                store: &mut self.store,
                proxy_pods: &self.proxy_pods,
                rng,
                faults,
                reachable: now >= pod.cut_until,
            };
            busy |= process.turn(&mut context, &mut pod.saved);
            if process.ended {
                pod.process = None;
                pod.starts_at = now + 500;
            }
        }
        let leaders = self.running().filter(|process| !process.is_paused(now) && process.leading_epoch().is_some());
        let leaders: Vec<u64> = leaders.map(|process| process.number).collect();
        let forgot = self.lease.forgot;
        self.ledger.in_office(&leaders, self.rates == ALIKE, forgot);
        busy
    }

    /// Returns the time of the next scheduled event.
    pub(crate) fn next_at(&self, now: u64) -> u64 {
        let pods = self.pods.iter().map(|pod| match &pod.process {
            None => pod.starts_at,
            Some(process) if process.is_paused(now) => process.paused_until,
            Some(process) => {
                let (own, real) = process.next_at();
                let own = own.map(|own| pod.clock.when(own));
                own.into_iter().chain(real).min().unwrap_or(u64::MAX)
            }
        });
        pods.chain(self.lease.next_at()).min().unwrap_or(u64::MAX)
    }

    /// Clears all faults and corrects the clocks.
    pub(crate) fn heal(&mut self, now: u64, rng: &mut Rng) {
        for pod in &mut self.pods {
            pod.clock.set_right(now);
            pod.cut_until = 0;
            pod.starts_at = pod.starts_at.min(now);
            let own_ms = pod.clock.moment(now).ms;
            if let Some(process) = &mut pod.process {
                process.paused_until = 0;
                process.watches.silent = false;
                for kind in super::api::KINDS {
                    process.watches.set_next(kind, List::Whole);
                }
                // Trigger the resync that a controller otherwise runs every ten minutes.
                process.watches.ask(own_ms, None, rng);
            }
        }
    }

    /// Kills every controller and restarts only those in these pods.
    pub(crate) fn restart_only(&mut self, now: u64, which: &BTreeSet<usize>) {
        for (number, pod) in self.pods.iter_mut().enumerate() {
            pod.process = None;
            pod.starts_at = if which.contains(&number) { now } else { u64::MAX };
        }
    }

    /// Stalls the watches of all other controllers.
    pub(crate) fn silence_others(&mut self, number: u64) {
        let others = self.pods.iter_mut().filter_map(|pod| pod.process.as_mut()).filter(|other| other.number != number);
        others.for_each(|other| other.watches.silent = true);
    }

    /// Kills a controller without restarting it.
    pub(crate) fn kill_for_good(&mut self, number: u64) {
        if let Some(pod) = self.pod_of(number).and_then(|pod| self.pods.get_mut(pod)) {
            (pod.process, pod.starts_at) = (None, u64::MAX);
        }
    }

    /// Freezes a pod's clock and partitions it from the Lease.
    pub(crate) fn strand(&mut self, now: u64, pod: usize) {
        self.rates = ANY;
        self.pods[pod].clock.set_rate(now, 0);
        self.pods[pod].cut_until = u64::MAX;
    }

    pub(crate) fn own_ms(&self, now: u64, pod: usize) -> u64 {
        self.pods[pod].clock.moment(now).ms
    }

    /// The longest wait for a failed leader's Lease to expire.
    pub(crate) const WAIT_MS: u64 = TIMES.0 * 2;
}
