//! Tests under delays, dropped requests, pauses, deletions and restores that each epoch has one leader, epochs never
//! decrease, and a leader eventually emerges.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;

use controller::leader::election::{
    Effect, ElectionState, Elector, Evidence, Failed, Input, Moment, Observed, Record, Settings, SettingsError,
    WriteFailed,
};
use proptest::prelude::*;

const LEASE: u64 = 15_000;
const DEADLINE: u64 = 10_000;
const RETRY: u64 = 2_000;
const SILENCE: u64 = 3_000;

fn settings(name: &str) -> Settings {
    Settings::new(name.to_owned(), format!("{name}.example"), [LEASE, DEADLINE, RETRY])
}

/// A model API server with one Lease.
#[derive(Default)]
struct Server {
    lease: Option<Observed>,
    version: u64,
    uids: u64,
    /// Copies of the Lease, for restores.
    backups: Vec<Record>,
}

impl Server {
    fn store(&mut self, uid: String, record: Record) -> Observed {
        self.version += 1;
        let observed = Observed { uid, version: self.version.to_string(), record };
        self.lease = Some(observed.clone());
        observed
    }

    fn write(&mut self, record: Record, over: Option<(String, String)>) -> Result<Observed, WriteFailed> {
        match (&self.lease, over) {
            (None, None) => {
                self.uids += 1;
                Ok(self.store(format!("uid-{}", self.uids), record))
            }
            (Some(lease), Some((uid, version))) if lease.uid == uid && lease.version == version => {
                Ok(self.store(uid, record))
            }
            _ => Err(WriteFailed::Conflict),
        }
    }

    fn restore(&mut self, which: usize) {
        let record = self.backups[which % self.backups.len()].clone();
        self.uids += 1;
        self.store(format!("uid-{}", self.uids), record);
    }

    fn foreign_write(&mut self, record: Record) {
        let uid = self.lease.as_ref().map_or("uid-0".to_owned(), |lease| lease.uid.clone());
        self.store(uid, record);
    }
}

/// A candidate with its own clock.
struct Candidate {
    elector: Elector,
    /// Percent of the real rate.
    rate: u64,
    /// The offset of its wall clock.
    wall_off_us: i64,
    responses: Vec<(u64, Input)>,
    paused_until: u64,
    released: bool,
}

impl Candidate {
    fn new(name: &str, rate: u64, wall_off_us: i64) -> Candidate {
        let elector = Elector::new(settings(name));
        Candidate { elector, rate, wall_off_us, responses: Vec::new(), paused_until: 0, released: false }
    }

    fn moment(&self, now: u64) -> Moment {
        let wall = i64::try_from(now).unwrap() * 1_000 + 1_700_000_000_000_000;
        Moment { ms: now * self.rate / 100, wall_us: wall + self.wall_off_us }
    }

    fn epoch(&self) -> Option<u64> {
        match self.elector.state() {
            ElectionState::Leading { epoch } => Some(*epoch),
            _ => None,
        }
    }
}

/// The outcome of one request.
#[derive(Clone, Copy, Debug)]
enum Delivery {
    Delivered,
    /// The request is dropped.
    RequestDropped,
    /// The request is applied and the response is dropped.
    ResponseDropped,
}

#[derive(Clone, Debug)]
enum Fault {
    Pause { index: usize, ms: u64 },
    Delete,
    Restore(usize),
    ForeignWrite { lease_s: u64 },
    Annotate,
    Report { index: usize, above: u64 },
    Cut { ms: u64 },
    Slow { ms: u64 },
    Crash { index: usize },
    StepDown { index: usize },
    Suspect { index: usize, evidence: Option<Evidence> },
}

struct Simulation {
    now: u64,
    server: Server,
    candidates: Vec<Candidate>,
    born: usize,
    made_at: u64,
    /// After a restore, only agents know the earlier epochs.
    restored: bool,
    cut_until: u64,
    slow: (u64, u64),
    /// The delay of watch events, or `None` without a watch.
    watch_delay: Option<u64>,
    /// The Lease in the last watch event.
    watched: Option<Observed>,
    requests: u64,
    /// The leader of each epoch.
    led: BTreeMap<u64, String>,
}

impl Simulation {
    fn new(clocks: &[(u64, i64)]) -> Simulation {
        let candidates = clocks
            .iter()
            .enumerate()
            .map(|(number, (rate, off))| Candidate::new(&format!("c{number}"), *rate, *off))
            .collect();
        Simulation {
            now: 1_000,
            server: Server::default(),
            candidates,
            born: clocks.len(),
            made_at: 0,
            restored: false,
            cut_until: 0,
            slow: (0, 0),
            watch_delay: None,
            watched: None,
            requests: 0,
            led: BTreeMap::new(),
        }
    }

    fn fault(&mut self, fault: &Fault) {
        let count = self.candidates.len();
        match fault {
            Fault::Pause { index, ms } => self.candidates[index % count].paused_until = self.now + ms,
            // A candidate cannot see a Lease that is created and deleted between two polls, and could reuse its epoch.
            // Only agents detect that (ADR 0006).
            Fault::Delete if self.now > self.made_at + 2_000 => self.server.lease = None,
            Fault::Delete => {}
            Fault::Restore(which) => {
                if !self.server.backups.is_empty() {
                    self.server.restore(*which);
                    self.restored = true;
                }
            }
            Fault::ForeignWrite { lease_s } => {
                let before = self.server.lease.as_ref().map(|lease| lease.record.clone()).unwrap_or_default();
                let record = Record { holder: "foreign".to_owned(), lease_ms: lease_s * 1_000, ..before };
                self.server.foreign_write(record);
            }
            Fault::Annotate => {
                if let Some(lease) = self.server.lease.clone() {
                    self.server.store(lease.uid, lease.record);
                }
            }
            Fault::Report { index, above } => {
                let highest = self.led.keys().max().copied().unwrap_or(0);
                self.step(index % count, Input::EpochReported(highest + above));
            }
            Fault::StepDown { index } => self.step(index % count, Input::StepDown),
            // The evidence is unrelated to the state of the holder, and so mostly wrong.
            Fault::Suspect { index, evidence } => self.step(index % count, Input::Evidence(*evidence)),
            Fault::Cut { ms } => self.cut_until = self.now + ms,
            Fault::Slow { ms } => self.slow = (self.now + 5_000, *ms),
            Fault::Crash { index } => {
                let index = index % count;
                let old = &self.candidates[index];
                let fresh = Candidate::new(&format!("c{}", self.born), old.rate, old.wall_off_us);
                self.born += 1;
                self.candidates[index] = fresh;
            }
        }
    }

    fn step(&mut self, index: usize, input: Input) {
        let moment = self.candidates[index].moment(self.now);
        let effects = self.candidates[index].elector.step(moment, input);
        for effect in effects {
            self.effect(index, effect);
        }
    }

    fn effect(&mut self, index: usize, effect: Effect) {
        let delivery = if self.now < self.cut_until {
            if self.now.is_multiple_of(3) { Delivery::ResponseDropped } else { Delivery::RequestDropped }
        } else {
            Delivery::Delivered
        };
        let delay = if self.now < self.slow.0 { self.slow.1 } else { 3 };
        let response = match effect {
            Effect::Read => match delivery {
                Delivery::Delivered => Input::Read(Ok(self.server.lease.clone())),
                Delivery::RequestDropped | Delivery::ResponseDropped => Input::Read(Err(Failed)),
            },
            Effect::Write { record, over } => {
                let written = match delivery {
                    Delivery::RequestDropped => Err(WriteFailed::Unknown),
                    Delivery::Delivered | Delivery::ResponseDropped => {
                        let missing = self.server.lease.is_none();
                        self.made_at = if missing { self.now } else { self.made_at };
                        self.server.write(record, over)
                    }
                };
                if let Ok(observed) = &written {
                    self.server.backups.push(observed.record.clone());
                }
                Input::Written(if matches!(delivery, Delivery::Delivered) {
                    written
                } else {
                    Err(WriteFailed::Unknown)
                })
            }
            Effect::Become(ElectionState::Leading { epoch }) => {
                let name = self.candidates[index].elector_name();
                let others = self.candidates.iter().enumerate().filter(|(other, _)| *other != index);
                for (_, other) in others {
                    // A paused candidate checks its clock before it acts.
                    let mut awake = other.elector.clone();
                    awake.step(other.moment(self.now), Input::Tick);
                    let leads = *awake.state() == ElectionState::Leading { epoch };
                    assert!(!leads || self.restored, "{} and {name} lead in one epoch", other.elector_name());
                }
                self.led.insert(epoch, name);
                return;
            }
            Effect::Become(_) => return,
            Effect::Released => {
                self.candidates[index].released = true;
                return;
            }
        };
        self.requests += 1;
        self.candidates[index].responses.push((self.now + delay, response));
    }

    fn send_watch_events(&mut self) {
        let Some(delay) = self.watch_delay else { return };
        if self.watched == self.server.lease || self.now < self.cut_until {
            return;
        }

        self.watched = self.server.lease.clone();
        for candidate in &mut self.candidates {
            candidate.responses.push((self.now + delay, Input::Watched(self.watched.clone())));
        }
    }

    /// Advances all candidates by `by` milliseconds.
    fn turn(&mut self, by: u64) {
        self.send_watch_events();
        self.now += by;
        for index in 0..self.candidates.len() {
            if self.now < self.candidates[index].paused_until || self.candidates[index].released {
                continue;
            }
            let due: Vec<Input> = {
                let now = self.now;
                let (due, later) =
                    std::mem::take(&mut self.candidates[index].responses).into_iter().partition(|(at, _)| *at <= now);
                self.candidates[index].responses = later;
                due.into_iter().map(|(_, input): (u64, Input)| input).collect()
            };
            for input in due {
                self.step(index, input);
            }
            let moment = self.candidates[index].moment(self.now);
            if self.candidates[index].elector.deadline().is_some_and(|at| moment.ms >= at) {
                self.step(index, Input::Tick);
            }
        }
    }

    fn leaders(&self) -> Vec<usize> {
        (0..self.candidates.len()).filter(|index| self.candidates[*index].epoch().is_some()).collect()
    }

    fn until_one_leads(&mut self, limit_ms: u64) -> Result<(), String> {
        let end = self.now + limit_ms;
        while self.leaders().len() != 1 {
            if self.now > end {
                let states: Vec<_> = self.candidates.iter().map(|c| c.elector.state().clone()).collect();
                return Err(format!("not exactly one leader after {limit_ms} ms: {states:?}"));
            }
            self.turn(20);
        }
        Ok(())
    }
}

impl Candidate {
    fn elector_name(&self) -> String {
        format!("{:?}", self.elector).split("identity: \"").nth(1).unwrap().split('"').next().unwrap().to_owned()
    }
}

fn faults() -> impl Strategy<Value = Vec<(u64, Fault)>> {
    let fault = prop_oneof![
        (0usize..3, 100u64..40_000).prop_map(|(index, ms)| Fault::Pause { index, ms }),
        Just(Fault::Delete),
        (0usize..50).prop_map(Fault::Restore),
        (1u64..100_000).prop_map(|lease_s| Fault::ForeignWrite { lease_s }),
        Just(Fault::Annotate),
        (0usize..3, 0u64..5).prop_map(|(index, above)| Fault::Report { index, above }),
        (100u64..60_000).prop_map(|ms| Fault::Cut { ms }),
        (100u64..12_000).prop_map(|ms| Fault::Slow { ms }),
        (0usize..3).prop_map(|index| Fault::Crash { index }),
        (0usize..3).prop_map(|index| Fault::StepDown { index }),
        (0usize..3).prop_map(|index| Fault::Suspect { index, evidence: Some(Evidence::Exited) }),
        (0usize..3, any::<bool>())
            .prop_map(|(index, silent)| Fault::Suspect { index, evidence: silent.then_some(Evidence::Silent) }),
    ];
    prop::collection::vec((100u64..20_000, fault), 0..12)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: testkit::scaled(40, 200), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn each_epoch_has_one_leader_and_a_leader_emerges_after_faults(
        // Clock rates may differ by the ratio of lease duration to renew deadline. Beyond that, safety rests on
        // fencing.
        clocks in prop::collection::vec((100u64..150, -3_600_000_000i64..3_600_000_000), 1..=3),
        faults in faults(),
        watch_delay in prop::option::of(prop_oneof![0u64..50, 0u64..20_000]),
    ) {
        let mut simulation = Simulation::new(&clocks);
        simulation.watch_delay = watch_delay;
        for (wait, fault) in &faults {
            let end = simulation.now + wait;
            while simulation.now < end {
                simulation.turn(20);
            }
            simulation.fault(fault);
        }
        simulation.cut_until = 0;
        simulation.candidates.iter_mut().for_each(|candidate| candidate.paused_until = 0);
        // A foreign duration is capped at ten lease durations.
        let limit = 10 * LEASE + 3 * LEASE;
        run(&mut simulation, 2 * LEASE);
        simulation.until_one_leads(limit).map_err(TestCaseError::fail)?;
        let highest = simulation.led.keys().max().copied().unwrap();
        let leader = simulation.leaders()[0];
        if simulation.candidates[leader].epoch() < Some(highest) {
            // The Lease was restored to the leader's own write. Agents report the later epochs.
            simulation.step(leader, Input::EpochReported(highest));
            run(&mut simulation, LEASE);
            simulation.until_one_leads(limit).map_err(TestCaseError::fail)?;
        }
        let epoch = simulation.candidates[simulation.leaders()[0]].epoch().unwrap();
        let highest = simulation.led.keys().max().copied().unwrap();
        prop_assert_eq!(epoch, highest, "the last leader has the highest epoch");
    }
}

/// Returns candidates with accurate clocks.
fn simulation(count: usize) -> Simulation {
    let mut simulation = Simulation::new(&vec![(100, 0); count]);
    simulation.until_one_leads(LEASE + 5_000).unwrap();
    simulation
}

fn run(simulation: &mut Simulation, ms: u64) {
    let end = simulation.now + ms;
    while simulation.now < end {
        simulation.turn(20);
    }
}

#[test]
fn a_renewing_leader_keeps_the_lease_and_its_epoch() {
    let mut simulation = simulation(3);
    run(&mut simulation, 10 * LEASE);
    assert_eq!(simulation.led.len(), 1, "{:?}", simulation.led);
    assert_eq!(simulation.leaders().len(), 1);
}

#[test]
fn a_follower_reports_the_leader_only_while_it_renews() {
    let mut simulation = simulation(2);
    run(&mut simulation, 3_000);
    let leader = simulation.leaders()[0];
    let follower = 1 - leader;
    let address = format!("c{leader}.example");
    assert_eq!(*simulation.candidates[follower].elector.state(), ElectionState::Following { leader: Some(address) });
    simulation.candidates[leader].paused_until = u64::MAX;
    run(&mut simulation, DEADLINE + RETRY);
    assert_eq!(*simulation.candidates[follower].elector.state(), ElectionState::Following { leader: None });
}

#[test]
fn a_partitioned_leader_becomes_unsure_and_resumes_its_epoch_if_not_replaced() {
    let mut simulation = simulation(1);
    let epoch = simulation.candidates[0].epoch().unwrap();
    simulation.cut_until = simulation.now + 60_000;
    run(&mut simulation, DEADLINE + RETRY + 100);
    assert_eq!(*simulation.candidates[0].elector.state(), ElectionState::Unsure);
    run(&mut simulation, 60_000);
    assert_eq!(simulation.candidates[0].epoch(), Some(epoch), "no other candidate wrote");
}

#[test]
fn a_leader_that_stopped_for_long_does_not_lead_when_it_wakes() {
    let mut simulation = simulation(2);
    let old = simulation.leaders()[0];
    simulation.candidates[old].paused_until = simulation.now + 3 * LEASE;
    run(&mut simulation, 3 * LEASE + 100);
    assert_eq!(simulation.leaders(), [1 - old], "the other leads, and the first knows");
    assert_eq!(simulation.led.len(), 2);
}

#[test]
fn a_released_lease_is_acquired_at_the_next_poll() {
    let mut simulation = simulation(2);
    run(&mut simulation, 3_000);
    let old = simulation.leaders()[0];
    simulation.step(old, Input::Release);
    assert!(simulation.candidates[old].epoch().is_none(), "it stops before it gives the Lease back");
    run(&mut simulation, 1_000);
    assert!(simulation.candidates[old].released);
    assert_eq!(simulation.leaders(), [1 - old]);
}

#[test]
fn a_leader_that_steps_down_is_followed_by_another_and_leads_again_only_when_there_is_none() {
    let mut simulation = simulation(2);
    run(&mut simulation, 3_000);
    let old = simulation.leaders()[0];
    simulation.step(old, Input::StepDown);
    assert!(simulation.leaders().is_empty(), "it stops before the Lease is free");
    run(&mut simulation, 1_000);
    assert_eq!(simulation.leaders(), [1 - old]);
    run(&mut simulation, 2 * LEASE);
    assert_eq!(simulation.leaders(), [1 - old], "it does not take it back");
    simulation.candidates[old].paused_until = u64::MAX;
    let left = 1 - old;
    simulation.step(left, Input::StepDown);
    run(&mut simulation, LEASE + 2_000);
    assert_eq!(simulation.leaders(), [left], "no other candidate took it");
}

/// Returns three candidates that agree on a leader, the leader, and the followers.
fn three_in_agreement() -> (Simulation, usize, [usize; 2]) {
    let mut simulation = simulation(3);
    run(&mut simulation, 3_000);
    let leader = simulation.leaders()[0];
    (simulation, leader, [(leader + 1) % 3, (leader + 2) % 3])
}

fn suspect(simulation: &mut Simulation, followers: [usize; 2], evidence: Option<Evidence>) {
    for follower in followers.into_iter() {
        simulation.step(follower, Input::Evidence(evidence));
    }
}

#[test]
fn evidence_of_an_exit_causes_one_immediate_takeover_even_if_it_is_wrong() {
    for wrong in [false, true] {
        let (mut simulation, old, followers) = three_in_agreement();
        simulation.candidates[old].paused_until = if wrong { 0 } else { u64::MAX };
        suspect(&mut simulation, followers, Some(Evidence::Exited));
        run(&mut simulation, 100);
        assert_eq!(simulation.led.len(), 2, "wrong {wrong}: {:?}", simulation.led);
        simulation.candidates[old].paused_until = 0;
        run(&mut simulation, RETRY + 100);
        assert!(matches!(simulation.leaders()[..], [new] if new != old), "the next renewal ends the overlap");
        run(&mut simulation, 3 * LEASE);
        assert_eq!(simulation.led.len(), 2, "the evidence was applied to the next holder");
    }
}

#[test]
fn a_silent_leader_is_replaced_when_it_has_not_renewed_for_the_silence_timeout() {
    // At every point between two renewals.
    for offset in (0..RETRY).step_by(100) {
        let (mut simulation, old, followers) = three_in_agreement();
        run(&mut simulation, offset);
        simulation.candidates[old].paused_until = u64::MAX;
        run(&mut simulation, SILENCE);
        assert_eq!(simulation.led.len(), 1);
        suspect(&mut simulation, followers, Some(Evidence::Silent));
        run(&mut simulation, 700);
        assert_eq!(simulation.led.len(), 2, "offset {offset}");
    }
}

/// Returns the reads and writes of three idle candidates with a watch.
pub(crate) fn lease_requests(minutes: u64) -> u64 {
    let (mut simulation, ..) = three_in_agreement();
    simulation.watch_delay = Some(3);
    run(&mut simulation, 2 * RETRY);
    simulation.requests = 0;
    run(&mut simulation, minutes * 60_000);
    assert_eq!(simulation.led.len(), 1);
    simulation.requests
}

#[test]
fn followers_with_a_watch_send_no_request_while_the_leader_renews() {
    assert_eq!(lease_requests(1), 60_000 / RETRY);
}

#[derive(Clone, Copy, Debug)]
enum Loss {
    Exits,
    Freezes,
    LosesApiServer,
    StepsDown,
}

/// Returns the longest time until another candidate leads, for a loss at each point between two renewals.
fn slowest_takeover_ms(loss: Loss, watch_delay: Option<u64>) -> u64 {
    let takeover_ms = |offset| {
        let (mut simulation, old, followers) = three_in_agreement();
        simulation.watch_delay = watch_delay;
        run(&mut simulation, 2 * RETRY + offset);
        let began = simulation.now;
        match loss {
            Loss::StepsDown => simulation.step(old, Input::StepDown),
            _ => simulation.candidates[old].paused_until = u64::MAX,
        }
        match loss {
            Loss::Exits => suspect(&mut simulation, followers, Some(Evidence::Exited)),
            Loss::Freezes => {
                run(&mut simulation, SILENCE);
                suspect(&mut simulation, followers, Some(Evidence::Silent));
            }
            Loss::LosesApiServer | Loss::StepsDown => {}
        }
        while followers.iter().all(|follower| simulation.candidates[*follower].epoch().is_none()) {
            assert!(simulation.now < began + 2 * LEASE, "{loss:?}: no other candidate leads");
            simulation.turn(20);
        }
        simulation.now - began
    };
    (0..RETRY).step_by(100).map(takeover_ms).max().unwrap()
}

#[test]
fn no_takeover_is_slower_with_a_watch_than_with_polling() {
    for loss in [Loss::Exits, Loss::Freezes, Loss::LosesApiServer, Loss::StepsDown] {
        let (watching, polling) = (slowest_takeover_ms(loss, Some(3)), slowest_takeover_ms(loss, None));
        assert!(watching <= polling, "{loss:?}: {watching} ms with a watch, {polling} ms without");
    }
}

#[test]
fn followers_poll_again_when_their_watch_goes_silent() {
    let (mut simulation, leader, followers) = three_in_agreement();
    simulation.watch_delay = Some(3);
    run(&mut simulation, 2 * RETRY);
    simulation.watch_delay = None;
    let following = ElectionState::Following { leader: Some(format!("c{leader}.example")) };
    for _ in 0..2 * LEASE / 20 {
        simulation.turn(20);
        assert!(followers.iter().all(|follower| *simulation.candidates[*follower].elector.state() == following));
    }
}

#[test]
fn withdrawn_evidence_leaves_a_stalled_leader_its_whole_lease() {
    let (mut simulation, leader, followers) = three_in_agreement();
    suspect(&mut simulation, followers, Some(Evidence::Silent));
    run(&mut simulation, LEASE);
    suspect(&mut simulation, followers, None);
    simulation.candidates[leader].paused_until = simulation.now + DEADLINE;
    run(&mut simulation, 2 * LEASE);
    assert_eq!((simulation.led.len(), simulation.leaders()), (1, vec![leader]));
}

#[test]
fn a_slow_api_server_interrupts_no_leader_even_if_followers_cannot_reach_it() {
    for evidence in [None, Some(Evidence::Silent)] {
        let (mut simulation, leader, followers) = three_in_agreement();
        suspect(&mut simulation, followers, evidence);
        simulation.slow = (u64::MAX, 2_000);
        for _ in 0..10 * LEASE / 20 {
            simulation.turn(20);
            assert_eq!(simulation.leaders(), [leader], "{evidence:?} at {} ms", simulation.now);
        }
    }
}

#[test]
fn short_api_server_outages_change_no_leader() {
    let (mut simulation, leader, _) = three_in_agreement();
    for outage in (1_000..DEADLINE).step_by(700) {
        simulation.fault(&Fault::Cut { ms: outage });
        run(&mut simulation, outage + 2 * RETRY);
        assert_eq!((simulation.led.len(), simulation.leaders()), (1, vec![leader]), "after {outage} ms");
    }
}

#[test]
fn the_silence_timeout_and_heartbeats_follow_the_other_durations() {
    let derived = |times| {
        let settings = Settings::new(String::new(), String::new(), times);
        (settings.silence_ms, settings.heartbeat_ms())
    };
    assert_eq!(derived([LEASE, DEADLINE, RETRY]), (SILENCE, 1_500));
    assert_eq!(derived([60_000, 40_000, 10_000]), (15_000, 7_500));
    assert_eq!(derived([2_000, 1_300, 300]), (2_000, 666));
}

#[test]
fn a_release_completes_regardless_of_the_previous_request() {
    let free = Observed { uid: "uid".to_owned(), version: "1".to_owned(), record: Record::default() };
    for response in [
        Input::Written(Err(WriteFailed::Conflict)),
        Input::Written(Err(WriteFailed::Unknown)),
        Input::Read(Err(Failed)),
    ] {
        let mut elector = Elector::new(settings("a"));
        let moment = |ms| Moment { ms, wall_us: 0 };
        assert_eq!(elector.step(moment(0), Input::Tick), [Effect::Read]);
        if !matches!(response, Input::Read(_)) {
            let effects = elector.step(moment(1), Input::Read(Ok(Some(free.clone()))));
            assert!(matches!(effects[..], [Effect::Write { .. }]), "{effects:?}");
        }
        assert!(elector.step(moment(2), Input::Release).is_empty(), "the request under way tells more");
        assert_eq!(elector.step(moment(3), response.clone()), [Effect::Released], "after {response:?}");
    }
}

#[test]
fn an_agent_that_saw_a_later_epoch_makes_the_leader_write_a_higher_one() {
    let mut simulation = simulation(1);
    simulation.step(0, Input::EpochReported(41));
    run(&mut simulation, 200);
    assert_eq!(simulation.candidates[0].epoch(), Some(42));
    assert_eq!(simulation.server.lease.as_ref().unwrap().record.epoch, 42, "on the Lease first");
}

#[test]
fn an_implausible_epoch_is_ignored_and_interrupts_leadership_at_most_once() {
    let most = 1 << 40;
    for written in [3_000_000, most - 1, most, most + 1, (1 << 53) - 1, 1 << 53, (1 << 53) + 1, u64::MAX - 1, u64::MAX]
    {
        // With a current leader, and without any known epoch.
        for known in [true, false] {
            let mut simulation = if known { simulation(2) } else { Simulation::new(&[(100, 0), (100, 0)]) };
            let before = simulation.led.len();
            let record = simulation.server.lease.clone().map(|lease| lease.record).unwrap_or_default();
            simulation.server.foreign_write(Record { epoch: written, ..record });
            run(&mut simulation, 2 * LEASE);
            assert_eq!(
                simulation.led.len(),
                before + 1,
                "epoch {written} written, known {known}: {:?}",
                simulation.led
            );
            let epoch = *simulation.led.keys().max().unwrap();
            let believed = !known && written <= most;
            assert_eq!(
                epoch,
                if believed { written + 1 } else { before as u64 + 1 },
                "{written} written, known {known}"
            );
            run(&mut simulation, 5 * LEASE);
            assert_eq!(simulation.led.len(), before + 1, "epoch {written} is still written: {:?}", simulation.led);
            assert_eq!(simulation.leaders().len(), 1);
        }
    }
}

#[test]
fn a_deleted_lease_comes_back_above_what_was_seen() {
    let mut simulation = simulation(2);
    run(&mut simulation, 3_000);
    let before = *simulation.led.keys().max().unwrap();
    simulation.server.lease = None;
    run(&mut simulation, RETRY + 1_000);
    assert_eq!(simulation.leaders().len(), 1);
    assert!(simulation.server.lease.as_ref().unwrap().record.epoch > before, "{:?}", simulation.server.lease);
}

#[test]
fn a_leader_that_recreates_the_lease_repeats_no_epoch_of_a_takeover_that_it_missed() {
    for offset in (0..RETRY).step_by(100) {
        let (mut simulation, _, followers) = three_in_agreement();
        run(&mut simulation, offset);
        suspect(&mut simulation, followers, Some(Evidence::Exited));
        run(&mut simulation, 100);
        let before = simulation.led.clone();
        assert_eq!(before.len(), 2, "offset {offset}");
        simulation.server.lease = None;
        run(&mut simulation, 2 * RETRY);
        assert_eq!(simulation.leaders().len(), 1, "offset {offset}");
        assert!(before.iter().all(|(epoch, name)| simulation.led[epoch] == *name), "offset {offset}");
    }
}

#[test]
fn a_candidate_that_finds_no_lease_waits_as_long_as_a_leader_could_still_act() {
    let mut simulation = Simulation::new(&[(100, 0)]);
    run(&mut simulation, LEASE - 1_000);
    assert!(simulation.leaders().is_empty());
    run(&mut simulation, 2_000);
    assert_eq!(simulation.candidates[0].epoch(), Some(1));
    // Also when the poll interval equals the retry period.
    let mut simulation = Simulation::new(&[(100, 0)]);
    let quick = Settings { lease_ms: 2_000, renew_deadline_ms: 1_300, retry_ms: 300, ..settings("c0") };
    simulation.candidates[0].elector = Elector::new(quick);
    run(&mut simulation, 3_000);
    assert_eq!(simulation.candidates[0].epoch(), Some(1));
    // An empty Lease, as the chart creates, is free immediately.
    let mut simulation = Simulation::new(&[(100, 0)]);
    simulation.server.store("uid".to_owned(), Record::default());
    run(&mut simulation, 100);
    assert_eq!(simulation.candidates[0].epoch(), Some(1));
}

#[test]
fn annotating_the_lease_does_not_renew_it() {
    let mut simulation = simulation(2);
    run(&mut simulation, 3_000);
    let old = simulation.leaders()[0];
    simulation.candidates[old].paused_until = u64::MAX;
    for _ in 0..20 {
        run(&mut simulation, 1_000);
        simulation.fault(&Fault::Annotate);
    }
    assert_eq!(simulation.candidates[1 - old].epoch(), Some(2), "the holder did not renew for a whole lease");
}

#[test]
fn settings_with_which_two_might_lead_are_refused() {
    let with =
        |lease_ms, renew_deadline_ms, retry_ms| Settings { lease_ms, renew_deadline_ms, retry_ms, ..settings("a") };
    assert_eq!(with(15_000, 10_000, 2_000).check(), Ok(()));
    assert_eq!(with(15_500, 10_000, 2_000).check(), Err(SettingsError::Duration));
    assert_eq!(with(0, 0, 0).check(), Err(SettingsError::Duration));
    assert_eq!(with(10_000, 10_000, 2_000).check(), Err(SettingsError::Deadline));
    assert_eq!(with(15_000, 10_000, 6_000).check(), Err(SettingsError::Retry));
    assert_eq!(with(15_000, 10_000, 0).check(), Err(SettingsError::Retry));
}
