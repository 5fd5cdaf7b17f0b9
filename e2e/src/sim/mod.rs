//! The simulation drives the production controller and agent state machines through seeded faults in virtual time.
//!
//! Every step asserts safety: an agent never rolls back, holds a dangling reference or another fleet's resource, or
//! loses a route that was not deleted, and no two controllers act in one epoch. Once faults stop, one controller must
//! lead, and every agent must converge byte for byte on what a cold start produces.

mod api;
mod candidate;
mod clock;
mod control;
mod faults;
mod lease;
mod ledger;
mod manifests;
mod node;
mod pipeline;
mod proxy;
mod rollouts;
mod scenarios;
mod sizes;
mod watches;

use proto::v1::agent_message::Message as ToController;
use proto::v1::controller_message::Message as ToAgent;
use proto::v1::{AgentMessage, ControllerMessage};
use push::Version;
use push::server_session::{self, Agent, ServerSession};
use testkit::Rng;

use candidate::Candidate;
use control::Control;
use faults::Faults;
use manifests::Objects;
use node::Node;
use proxy::Readings;
pub use rollouts::Disruption;

/// Messages that a link holds before the sender waits.
const LINK: usize = 12;

/// A cluster of two fleets with two and four pods, and two or three controllers.
pub struct Simulation {
    now: u64,
    rng: Rng,
    faults: Faults,
    poison: bool,
    objects: Objects,
    /// The edit counter, embedded in objects to detect rollbacks.
    mark: u64,
    control: Control,
    nodes: Vec<Node>,
    readings: Readings,
    messages: u64,
}

/// Coverage counters, which show that a run exercised the interesting cases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Messages sent to agents.
    pub messages: u64,
    /// Completed journal compactions.
    pub compactions: u64,
    /// Changes of the acting leader.
    pub leader_changes: u64,
    /// Promotions that had to wait for stale watch caches.
    pub held_back: u64,
    /// Leaders that missed the renew deadline.
    pub unsure: u64,
    /// Turns in which two controllers considered themselves leader.
    pub overlaps: u64,
    /// Lease writes that failed with a conflict.
    pub conflicts: u64,
    /// Reports of an agent that is ahead of its leader.
    pub overtaken: u64,
    /// Redirects to another controller.
    pub redirected: u64,
    /// Connections that waited at a follower.
    pub parked: u64,
    /// Evidence against a holder that had exited.
    pub exits_noticed: u64,
    /// Evidence against a holder that was still running.
    pub wrong_evidence: u64,
}

impl Tally {
    /// Returns each counter with its name.
    pub fn counts(&self) -> [(&'static str, u64); 12] {
        [
            ("messages carried", self.messages),
            ("journal compactions", self.compactions),
            ("changes of the leader", self.leader_changes),
            ("delayed promotions", self.held_back),
            ("leaders that became unsure", self.unsure),
            ("turns with two leaders", self.overlaps),
            ("Lease conflicts", self.conflicts),
            ("agents beyond their leader", self.overtaken),
            ("agents sent elsewhere", self.redirected),
            ("agents parked", self.parked),
            ("exits noticed", self.exits_noticed),
            ("wrong evidence", self.wrong_evidence),
        ]
    }
}

impl std::ops::AddAssign for Tally {
    fn add_assign(&mut self, other: Tally) {
        self.messages += other.messages;
        self.compactions += other.compactions;
        self.leader_changes += other.leader_changes;
        self.held_back += other.held_back;
        self.unsure += other.unsure;
        self.overlaps += other.overlaps;
        self.conflicts += other.conflicts;
        self.overtaken += other.overtaken;
        self.redirected += other.redirected;
        self.parked += other.parked;
        self.exits_noticed += other.exits_noticed;
        self.wrong_evidence += other.wrong_evidence;
    }
}

impl Simulation {
    /// Creates a deterministic simulation.
    pub fn new(seed: u64) -> Simulation {
        let mut rng = Rng::new(seed);
        let faults = Faults::of(&mut rng);
        let mut readings = Readings::default();
        let nodes = (0..6).map(|number| Node::new(usize::from(number >= 2), number, &mut readings)).collect();
        let poison = rng.one_in(3);
        let objects = manifests::first();
        let now = 1_000;
        let control = Control::new(now, &mut rng, &objects);
        Simulation { now, rng, faults, poison, objects, mark: 0, control, nodes, readings, messages: 0 }
    }

    /// Replaces the protocol's sizes and counts with values drawn from the seed, most of them tiny.
    pub fn with_tiny_sizes(mut self) -> Simulation {
        self.control.sizes = sizes::draw(&mut self.rng);
        self
    }

    /// Injects faults and edits for `turns` turns, and then waits for convergence.
    ///
    /// # Errors
    /// Describes what has not converged after `limit_ms` of virtual time.
    pub fn run(mut self, turns: u64, limit_ms: u64) -> Result<Simulation, String> {
        for _ in 0..turns {
            self.now += 1 + self.rng.below(40);
            self.inject_faults();
            if self.rng.one_in(6) {
                self.edit(self.poison);
            }
            if self.rng.one_in(100) {
                self.add_pod();
            }
            if self.rng.one_in(150) {
                manifests::renew_certificates(&mut self.objects);
            }
            if self.rng.one_in(150) {
                let user_agent = *self.rng.pick(&[manifests::HARMFUL, "old-bot", "new-bot"]);
                manifests::block_user_agent(&mut self.objects, user_agent);
            }
            self.turn();
        }
        self.settle(limit_ms)?;
        Ok(self)
    }

    /// Returns the coverage counters.
    pub fn tally(&self) -> Tally {
        let ledger = &self.control.ledger;
        let of_nodes = |count: fn(&Node) -> u64| self.nodes.iter().map(count).sum();
        Tally {
            messages: self.messages,
            compactions: of_nodes(|node| node.compactions),
            leader_changes: ledger.changes,
            held_back: ledger.held_back,
            unsure: ledger.unsure,
            overlaps: ledger.overlaps,
            conflicts: self.control.lease.conflicts,
            overtaken: ledger.overtaken,
            redirected: of_nodes(|node| node.redirected),
            parked: of_nodes(|node| node.parked),
            exits_noticed: ledger.exits_noticed,
            wrong_evidence: ledger.wrong_evidence,
        }
    }

    fn add_pod(&mut self) {
        self.nodes.push(Node::new(0, self.nodes.len(), &mut self.readings));
    }

    fn edit(&mut self, poison: bool) {
        manifests::edit(&mut self.rng, &mut self.objects, poison, &mut self.mark);
    }

    fn inject_faults(&mut self) {
        let Simulation { now, rng, faults, nodes, readings, .. } = self;
        let (now, faults) = (*now, *faults);
        for node in nodes.iter_mut() {
            if rng.one_in(faults.cut) {
                let wait = rng.below(300);
                node.cut(now, wait, rng, faults, readings);
            }
            if rng.one_in(faults.proxy) {
                node.crash_proxy(now, readings);
            }
            if rng.one_in(faults.full) {
                node.set_full(true);
            } else if rng.one_in(20) {
                node.set_full(false);
            }
            node.reload_ms = if rng.one_in(faults.stuck) { 1_000 + rng.below(30_000) } else { 1 + rng.below(30) };
            node.member_ms = if rng.one_in(faults.stuck / 20) { rng.below(3_000) } else { 0 };
            if let Some(stream) = &mut node.stream {
                stream.dead_link |= rng.one_in(faults.dead_link);
                if rng.one_in(faults.slow) {
                    stream.reads_from = now + rng.below(20_000);
                }
            }
        }
        self.control.inject_faults(now, &mut self.rng, faults);
    }

    /// Runs one turn and returns whether anything happened.
    fn turn(&mut self) -> bool {
        self.control.set_pods(&self.nodes);
        let mut busy = self.control.turn(self.now, &mut self.rng, self.faults, &self.objects);
        for at in 0..self.nodes.len() {
            busy |= self.turn_node(at);
        }
        busy
    }

    fn turn_node(&mut self, at: usize) -> bool {
        let now = self.now;
        if self.nodes[at].may_connect(now) {
            self.connect(at);
        }
        let busy = self.serve(at);
        let Simulation { rng, faults, nodes, readings, control, .. } = self;
        let ledger = &control.ledger;
        nodes[at].counted = !control.lease.forgot;
        nodes[at].in_order = !control.lease.forgot && !ledger.blind && ledger.overlaps + ledger.wrong_evidence == 0;
        nodes[at].turn(now, rng, *faults, readings) || busy
    }

    /// Runs the controller's end of a stream.
    fn serve(&mut self, at: usize) -> bool {
        let Simulation { now, rng, faults, nodes, readings, control, messages, .. } = self;
        let (now, faults, forgot) = (*now, *faults, control.lease.forgot);
        let node = &mut nodes[at];
        let fleet = node.fleet_name();
        for mut stream in std::mem::take(&mut node.closed) {
            let Some(candidate) = control.get_mut(stream.controller) else { continue };
            let input = server_session::Input::Ended(server_session::Close::Silent);
            for event in candidate.pipeline.with(&fleet, |fleet| stream.server.step(now, input, fleet)) {
                candidate.event(&fleet, &node.name, stream.session, event);
            }
        }
        let Some(stream) = &mut node.stream else { return false };
        let Some(candidate) = control.get_mut(stream.controller) else {
            let wait = rng.below(300);
            node.cut(now, wait, rng, faults, readings);
            return true;
        };
        if candidate.is_paused(now) {
            return false;
        }
        let (mut busy, mut events, mut acts) = (false, Vec::new(), None);
        let number = candidate.number;
        let step = |candidate: &Candidate, server: &mut ServerSession, input| {
            candidate.pipeline.with(&fleet, |fleet| server.step(now, input, fleet))
        };
        // A role change takes priority over all other inputs.
        if stream.announced_role != candidate.role && stream.server.closed().is_none() {
            stream.announced_role = candidate.role.clone();
            let input = server_session::Input::Role(stream.announced_role.clone());
            events.extend(step(candidate, &mut stream.server, input));
        }
        if stream.down.len() < LINK
            && let Some(message) = candidate.pipeline.with(&fleet, |fleet| stream.server.poll(now, fleet))
        {
            busy = true;
            *messages += 1;
            one_at_a_time(&message, &mut stream.unanswered);
            acts = candidate.leading_epoch().filter(|_| is_act(&message));
            if !stream.dead_link {
                faults.carry(rng, &mut stream.down, message);
            }
        }
        if stream.server.deadline().is_some_and(|at| now >= at) {
            events.extend(step(candidate, &mut stream.server, server_session::Input::Tick));
        }
        if !rng.one_in(3)
            && let Some(message) = stream.up.pop_front()
        {
            busy = true;
            stream.unanswered &= !is_answer(&message);
            events.extend(step(candidate, &mut stream.server, server_session::Input::Received(message)));
        }
        events.extend(step(candidate, &mut stream.server, server_session::Input::FleetChanged));
        let beyond = events.iter().filter(|event| matches!(event, server_session::Event::EpochReported(_))).count();
        for event in events {
            candidate.event(&fleet, &node.name, stream.session, event);
        }
        control.ledger.overtaken += beyond as u64;
        if let Some(epoch) = acts {
            control.ledger.acts(number, epoch, forgot);
        }
        if stream.server.closed().is_some() && stream.down.is_empty() {
            let wait = rng.below(300);
            node.cut(now, wait, rng, faults, readings);
        }
        busy
    }

    /// Connects a pod to its redirect target or to a random controller.
    fn connect(&mut self, at: usize) {
        let Simulation { now, rng, nodes, control, .. } = self;
        let node = &mut nodes[at];
        node.sizes = control.sizes;
        let sent = node.sent_to.take().and_then(|number| control.get_mut(number).map(|process| process.number));
        let numbers: Vec<u64> = control.running().map(|process| process.number).collect();
        if numbers.is_empty() {
            node.connect_at = *now + 50;
            return;
        }
        let number = sent.unwrap_or_else(|| *rng.pick(&numbers));
        let Some(process) = control.get_mut(number) else { return };
        let role = process.role.clone();

        // Every second agent is of a release that reads a redirect only on a stream.
        if let Some(redirect) = role.redirect()
            && at.is_multiple_of(2)
            && !process.is_paused(*now)
        {
            node.connect_at = *now + node.follow_redirect(&redirect.leader_address, redirect.retry_ms.into(), rng);
            return;
        }

        let agent = Agent { uid: node.name.clone(), name: node.name.to_string() };
        node.connect(*now, number, ServerSession::new(agent, role.clone(), *now), role);
    }

    /// Clears the faults and waits for convergence.
    fn settle(&mut self, limit_ms: u64) -> Result<(), String> {
        self.faults = Faults::default();
        self.control.heal(self.now, &mut self.rng);
        for node in &mut self.nodes {
            node.set_full(false);
            node.reload_ms = 1;
            node.member_ms = 0;
        }
        let start = self.now;
        loop {
            let busy = self.turn();
            let difference = if busy { Some(String::new()) } else { self.difference() };
            match difference {
                None => return Ok(()),
                Some(difference) if self.now - start > limit_ms => {
                    let difference = if difference.is_empty() { self.difference() } else { Some(difference) };
                    return match difference {
                        None => Ok(()),
                        Some(difference) => Err(difference),
                    };
                }
                Some(_) if busy => self.now += 1,
                Some(_) => {
                    let nodes = self.nodes.iter().map(Node::next_at).min().unwrap_or(self.now);
                    self.now = nodes.min(self.control.next_at(self.now)).max(self.now + 1);
                }
            }
        }
    }

    /// Edits until the fleet's desired version changes.
    fn change(&mut self, fleet: &translate::FleetName) {
        let before = self.desired(fleet);
        for edits in 0.. {
            if self.desired(fleet).is_some_and(|desired| Some(desired) != before) {
                return;
            }
            assert!(edits < 1_000, "edits do not change the leader's desired state");
            self.edit(false);
            self.now += 5;
            self.turn();
        }
    }

    fn desired(&self, fleet: &translate::FleetName) -> Option<Version> {
        Some(self.control.leader()?.pipeline.with(fleet, |fleet| fleet.version()))
    }

    fn difference(&mut self) -> Option<String> {
        let Some(leader) = self.control.leader() else { return Some("there is not one leader".to_owned()) };
        for candidate in self.control.running() {
            if candidate.watches.is_behind(&self.control.api) || candidate.pipeline.is_held() {
                return Some(format!("controller {} has not seen everything", candidate.number));
            }
        }
        for node in &mut self.nodes {
            let fleet = node.fleet_name();
            let difference = leader.pipeline.with(&fleet, |fleet| node.difference(fleet));
            if let Some(difference) = difference {
                return Some(format!("{difference} ({})", node.describe()));
            }
        }
        if leader.pipeline.rollout().is_progressing() {
            return Some("the rollout has not ended".to_owned());
        }
        // After a rollback, the leader translates other settings than those of the API server.
        let mut objects = self.objects.clone();
        objects.extend(leader.pipeline.active_fleet().map(|fleet| (fleet.reference(), fleet)));
        let objects: Vec<_> = objects.into_values().map(translate::Change::Put).collect();
        // Followers too. They may have seen the claims for a host in another order, and so have another owner table.
        let differs = |candidate: &Candidate| {
            let difference = candidate.pipeline.differs_from_cold_start(objects.clone())?;
            Some(format!("controller {}: {difference}", candidate.number))
        };
        self.control.running().find_map(differs)
    }
}

/// Returns whether only a leader may send this message.
fn is_act(message: &ControllerMessage) -> bool {
    matches!(
        message.message,
        Some(ToAgent::Welcome(_) | ToAgent::Begin(_) | ToAgent::Commit(_) | ToAgent::MembersBatch(_))
    )
}

/// Asserts that a transfer starts only after the previous one was acknowledged or aborted.
fn one_at_a_time(message: &ControllerMessage, unanswered: &mut bool) {
    match message.message {
        Some(ToAgent::Begin(_)) => {
            assert!(!*unanswered, "a transfer started before the previous one was acknowledged");
            *unanswered = true;
        }
        Some(ToAgent::Abort(_)) => *unanswered = false,
        _ => {}
    }
}

/// Whether this ends a transfer.
fn is_answer(message: &AgentMessage) -> bool {
    matches!(message.message, Some(ToController::Applied(_) | ToController::Refused(_) | ToController::Resync(_)))
}
