//! A state consists of two controllers, one Lease, three objects and up to two agents.
//!
//! Time advances in ticks. Actions interleave in any order and can be postponed, so controllers, messages and watches
//! can be delayed arbitrarily.

use std::sync::Arc;

use controller::leader::election::{ElectionState, Elector, Evidence, Input, Moment, Observed, Record, Settings};

use super::sessions::{Agent, OBJECTS, Push, Versions};

pub const CONTROLLERS: usize = 2;
/// Lease, renew deadline and retry period, in ticks.
pub const TIMES: (u64, u64, u64) = (3, 2, 1);
/// The silence timeout in ticks, which like the default is shorter than the renew deadline.
const SILENCE: u64 = 1;
/// Epochs that a run can reach, with some to spare.
const EPOCHS: usize = 32;

/// The limits of the exhaustive search.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The last tick.
    pub ticks: u8,
    /// Edits of objects.
    pub edits: u8,
    /// The total number of stalls, dropped messages, late writes and controller exits.
    pub faults: u8,
    pub agents: usize,
    /// The number of pushes in flight.
    pub in_flight: usize,
    /// Whether the Lease may be deleted once.
    pub deletion: bool,
    pub probes: Probes,
}

/// The evidence that followers can have against the holder of the Lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probes {
    Off,
    /// They may notice that it has crashed.
    Accurate,
    /// They may also suspect one that is running, which counts as a fault.
    Fallible,
}

/// A deliberate bug that the checker must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    Nothing,
    /// Agents accept every push.
    NoFence,
    /// A new leader serves from a stale cache.
    NoBarrier,
    /// Another holder's Lease expires immediately.
    NoWait,
    /// The API server ignores resource versions.
    NoVersionCheck,
    /// A leader pushes without checking its renew deadline.
    NoClock,
    /// No bug, but a repeated epoch is tolerated in order to explore its consequences.
    EpochMayRepeat,
    /// No bug, but two leaders at once and the rollback of an object are tolerated, as wrong evidence allows both.
    LeadersMayOverlap,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Violation {
    TwoInOneEpoch,
    VersionWentBack,
    ObjectWentBack,
}

/// A Lease request (`Read`, `Write`) or response in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Request {
    Read,
    Write(Write),
    ReadIs(Option<Arc<Observed>>),
    Written(Arc<Observed>),
    Conflict,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Write {
    pub record: Arc<Record>,
    pub over: Option<(String, String)>,
}

/// A period of leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Term {
    pub epoch: u8,
    /// Counts from 1.
    pub generation: u8,
    /// The object versions that the watches must reach before the leader serves.
    pub needs: Option<Versions>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Controller {
    /// Identifies the process across restarts.
    pub life: u8,
    pub elector: Arc<Elector>,
    /// The election round is delayed.
    pub stalled: bool,
    /// It has had evidence that a holder crashed.
    pub noticed_exit: bool,
    pub request: Option<Request>,
    /// A timed-out write that can still take effect.
    pub late: Option<Write>,
    /// The object versions in the watch caches.
    pub view: Versions,
    /// Set while the controller leads or is unsure.
    pub term: Option<Term>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    /// The tick.
    pub now: u8,
    /// The Lease at the API server.
    pub lease: Option<Arc<Observed>>,
    /// Writes of the Lease in this tick.
    pub written: u8,
    /// The objects at the API server.
    pub objects: Versions,
    pub controllers: [Controller; CONTROLLERS],
    pub agents: Vec<Agent>,
    /// Pushes with their destination agent.
    pub in_flight: Vec<(usize, Push)>,
    /// Which process led in an epoch.
    pub led: [u8; EPOCHS],
    /// The first thing that went wrong. Nothing happens after it.
    pub violation: Option<Violation>,
    /// Whether the first controller did anything.
    pub begun: bool,
    pub faults: u8,
    /// The number of processes started.
    pub lives: u8,
    pub deleted: bool,
    /// Pushes that this step saw refused; not a part of the state.
    pub refused: u8,
}

/// Where a round stalls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Where {
    /// Before the request is sent.
    Before,
    /// On the way to the API server.
    Asked,
    /// On the way back.
    Served,
}

/// What happens next. The numbers are those of controllers, agents and objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Time advances, once every controller is idle or stalled.
    Pass,
    Edit(usize),
    /// A watch shows the next version of an object.
    Watch(usize, usize),
    /// The elector sends its due request and receives the response immediately.
    Round(usize),
    /// Fault: the controller or the network stalls until the next round.
    Stall(usize, Where),
    /// Fault: the request is dropped.
    Lose(usize),
    /// Fault: the response is dropped.
    LoseAnswer(usize),
    /// Fault: a write times out but stays in flight.
    GiveUp(usize),
    /// A timed-out write takes effect.
    ServeLate(usize),
    /// Fault: the controller crashes and restarts.
    Crash(usize),
    /// Fault: the controller releases the Lease and restarts.
    Release(usize),
    /// Fault: the leader steps down.
    StepDown(usize),
    /// A follower notices that the holder has crashed.
    NoticeExit(usize),
    /// Fault: a follower has evidence against a holder that is running.
    Suspect(usize, Evidence),
    Delete,
    /// A leader sends its newest generation, which arrives at once.
    Push(usize, usize),
    /// A push is aborted after its epoch has arrived.
    Break(usize, usize),
    /// A push is delayed indefinitely.
    Send(usize, usize),
    /// A delayed push arrives.
    Arrive(usize),
    /// A leader learns that an agent is ahead of it.
    Report(usize, usize),
}

fn elector(life: u8, mutation: Mutation) -> Arc<Elector> {
    let (lease_ms, renew_deadline_ms, retry_ms) = TIMES;
    // The elector uses its own lease duration to expire other holders.
    let lease_ms = if mutation == Mutation::NoWait { 0 } else { lease_ms };
    let (identity, address) = (life.to_string(), String::new());
    Arc::new(Elector::new(Settings { identity, address, lease_ms, renew_deadline_ms, retry_ms, silence_ms: SILENCE }))
}

pub fn controller(life: u8, mutation: Mutation) -> Controller {
    // The first list may come from a cache that is as old as the cluster.
    let view = [0; OBJECTS];
    Controller {
        life,
        elector: elector(life, mutation),
        stalled: false,
        noticed_exit: false,
        request: None,
        late: None,
        view,
        term: None,
    }
}

impl Controller {
    /// Converts a tick to a time. Clocks do not drift.
    pub fn moment(now: u8) -> Moment {
        Moment { ms: now.into(), wall_us: now.into() }
    }

    pub fn is_due(&self, now: u8) -> bool {
        self.elector.deadline().is_some_and(|at| at <= now.into())
    }

    pub fn is_busy(&self, now: u8) -> bool {
        self.request.is_some() || self.is_due(now)
    }

    /// Returns whether the controller would still lead after checking its clock.
    pub fn leads(&self, now: u8) -> bool {
        let mut elector = self.elector.clone();
        if self.is_due(now) {
            Arc::make_mut(&mut elector).step(Controller::moment(now), Input::Tick);
        }
        matches!(elector.state(), ElectionState::Leading { .. })
    }

    pub fn newest(&self) -> Option<Push> {
        let Term { epoch, generation, needs } = self.term?;
        let leads = matches!(self.elector.state(), ElectionState::Leading { .. });
        (leads && needs.is_none()).then_some(Push { epoch, generation, content: self.view })
    }
}

impl State {
    /// Returns the initial state: an unheld Lease and two new controllers.
    pub fn new(agents: usize, mutation: Mutation) -> State {
        let lease = Observed { uid: "a".to_owned(), version: "0".to_owned(), record: Record::default() };
        State {
            now: 0,
            lease: Some(Arc::new(lease)),
            written: 0,
            objects: [0; OBJECTS],
            controllers: [controller(1, mutation), controller(2, mutation)],
            agents: vec![Agent::default(); agents],
            in_flight: Vec::new(),
            led: [0; EPOCHS],
            violation: None,
            begun: false,
            faults: 0,
            lives: 2,
            deleted: false,
            refused: 0,
        }
    }

    pub fn actions(&self, bounds: &Bounds, mutation: Mutation, actions: &mut Vec<Action>) {
        if self.violation.is_some() {
            return;
        }
        if self.now < bounds.ticks && self.controllers.iter().all(|one| one.stalled || !one.is_busy(self.now)) {
            actions.push(Action::Pass);
        }
        if self.objects.iter().sum::<u8>() < bounds.edits {
            // Objects are symmetric, so edit them in order.
            let touched = self.objects.iter().take_while(|version| **version > 0).count();
            actions.extend((0..OBJECTS.min(touched + 1)).map(Action::Edit));
        }
        if bounds.deletion && !self.deleted && self.lease.is_some() {
            actions.push(Action::Delete);
        }
        // Controllers are symmetric, so the first one acts first.
        for who in 0..if self.begun { CONTROLLERS } else { 1 } {
            self.of_elector(who, bounds, actions);
            self.of_leader(who, bounds, mutation, actions);
        }
        actions.extend((0..self.in_flight.len()).map(Action::Arrive));
    }

    fn of_elector(&self, who: usize, bounds: &Bounds, actions: &mut Vec<Action>) {
        let controller = &self.controllers[who];
        let may_fail = self.faults < bounds.faults;
        if controller.is_busy(self.now) {
            actions.push(Action::Round(who));
            if may_fail {
                actions.extend([Action::Lose(who), Action::LoseAnswer(who), Action::GiveUp(who)]);
                let at = [Where::Before, Where::Asked, Where::Served];
                actions.extend(at.map(|at| Action::Stall(who, at)));
            }
        }
        if controller.late.is_some() {
            actions.push(Action::ServeLate(who));
        }
        if may_fail {
            actions.extend([Action::Crash(who), Action::Release(who)]);
        }
        if may_fail && controller.term.is_some() {
            actions.push(Action::StepDown(who));
        }
        let holder = controller.elector.record().and_then(|record| record.holder.parse::<u8>().ok());
        if let Some(holder) = holder.filter(|holder| *holder != controller.life && bounds.probes != Probes::Off) {
            if self.controllers.iter().all(|other| other.life != holder) {
                actions.push(Action::NoticeExit(who));
            } else if may_fail && bounds.probes == Probes::Fallible {
                actions.extend([Evidence::Exited, Evidence::Silent].map(|evidence| Action::Suspect(who, evidence)));
            }
        }
    }

    fn of_leader(&self, who: usize, bounds: &Bounds, mutation: Mutation, actions: &mut Vec<Action>) {
        let controller = &self.controllers[who];
        // After a pause, a controller checks its deadline first.
        if controller.is_due(self.now) && mutation != Mutation::NoClock {
            return;
        }
        if controller.term.is_none() {
            return;
        }
        let behind = (0..OBJECTS).filter(|object| controller.view[*object] < self.objects[*object]);
        actions.extend(behind.map(|object| Action::Watch(who, object)));
        let Some(push) = controller.newest() else { return };
        for (number, agent) in self.agents.iter().enumerate() {
            if agent.applied != Some(push) {
                actions.push(Action::Push(who, number));
                if agent.seen != push.epoch {
                    actions.push(Action::Break(who, number));
                }
                if self.in_flight.len() < bounds.in_flight {
                    actions.push(Action::Send(who, number));
                }
            }
            if agent.reports(push).is_some() {
                actions.push(Action::Report(who, number));
            }
        }
    }
}
