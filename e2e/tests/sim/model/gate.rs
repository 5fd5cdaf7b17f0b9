//! The model checker explores the production load gate with three agents, a crash, a trial, failovers and restarts.

use std::collections::BTreeSet;
use std::sync::Arc;

use push::fleet::{Gate, Retry};
use stateright::{Checker, Model, Property};

const AGENTS: usize = 3;
const NAMES: [&str; AGENTS] = ["a", "b", "c"];
/// The only agent of a trial.
const CANARY: usize = 0;
/// The time after which a second canary is asked.
const TICK_MS: u64 = 250;

/// What a configuration does to a proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Content {
    Good,
    Deadly,
    /// It has settings that are being tried, and will be rolled back.
    Tried,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Agent {
    Absent,
    /// It runs this serial of the current leader, or 0.
    Idle(u64),
    Loading(u64),
    Crashed,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    gate: Gate,
    now: u64,
    /// The configurations of the current leader. The serial of the first one is 1.
    published: Vec<Content>,
    agents: [Agent; AGENTS],
    /// The canaries that disconnected from this leader while they had a deadly configuration.
    lost: usize,
    edits: u8,
    faults: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Publish(Content),
    Send(usize),
    Load(usize),
    Join(usize),
    Leave(usize),
    Failover,
    Tick,
}

impl State {
    fn newest(&self) -> u64 {
        self.published.len() as u64
    }

    fn content(&self, serial: u64) -> Content {
        serial.checked_sub(1).map_or(Content::Good, |at| self.published[at as usize])
    }

    fn has(&self, agent: usize, content: Content) -> bool {
        match self.agents[agent] {
            Agent::Absent => false,
            Agent::Idle(serial) | Agent::Loading(serial) => self.content(serial) == content,
            Agent::Crashed => content == Content::Deadly,
        }
    }

    fn count(&self, content: Content) -> usize {
        (0..AGENTS).filter(|agent| self.has(*agent, content)).count()
    }

    /// Applies an action as a session or a rollout does. Returns `None` if it is not possible.
    fn apply(mut self, action: Action, is_gated: bool) -> Option<State> {
        let newest = self.newest();
        match action {
            Action::Publish(content) => {
                self.edits = self.edits.checked_sub(1)?;
                if content == Content::Tried && self.content(newest) != Content::Tried {
                    self.gate.begin_trial(newest + 1, BTreeSet::from([NAMES[CANARY].into()]));
                }
                self.published.push(content);
                if content != Content::Tried {
                    self.gate.end_trial(newest + 1);
                }
            }
            Action::Send(agent) => {
                let name = Arc::from(NAMES[agent]);
                let Agent::Idle(applied) = self.agents[agent] else { return None };
                let released = self.gate.released(&name).filter(|serial| *serial > applied);
                if released.is_none() {
                    let may_ask = applied < newest;
                    let retry = may_ask.then(|| self.gate.ask(&name, newest, false, self.now))?;
                    if is_gated && retry != Retry::Now {
                        return Some(self);
                    }
                }
                let serial = released.unwrap_or(newest);
                self.gate.sent(&name, serial, false, self.now);
                self.agents[agent] = Agent::Loading(serial);
            }
            Action::Load(agent) => {
                let Agent::Loading(serial) = self.agents[agent] else { return None };
                if self.content(serial) == Content::Deadly {
                    self.gate.crashed(NAMES[agent]);
                    self.agents[agent] = Agent::Crashed;
                } else {
                    self.gate.acknowledged(NAMES[agent], serial);
                    self.agents[agent] = Agent::Idle(serial);
                }
            }
            Action::Join(agent) if self.agents[agent] == Agent::Absent => {
                self.gate.join(&NAMES[agent].into(), "1");
                self.agents[agent] = Agent::Idle(0);
            }
            Action::Leave(agent) if self.agents[agent] != Agent::Absent => {
                self.faults = self.faults.checked_sub(1)?;
                self.lost += usize::from(self.has(agent, Content::Deadly));
                self.gate.leave(NAMES[agent]);
                self.agents[agent] = Agent::Absent;
            }
            Action::Failover => {
                // A new leader begins with the last good settings.
                let is_deadly = self.content(newest) == Content::Deadly;
                return Some(State {
                    gate: Gate::default(),
                    published: vec![if is_deadly { Content::Deadly } else { Content::Good }],
                    agents: [Agent::Absent; AGENTS],
                    faults: self.faults.checked_sub(1)?,
                    lost: 0,
                    ..self
                });
            }
            Action::Tick if self.now < TICK_MS => self.now += TICK_MS,
            Action::Join(_) | Action::Leave(_) | Action::Tick => return None,
        }
        Some(self)
    }

    /// Returns whether all agents get a good configuration if nothing else happens. A crashed proxy restarts.
    fn converges(&self) -> bool {
        let mut state = self.clone();
        for agent in state.agents.iter_mut().filter(|agent| **agent == Agent::Crashed) {
            *agent = Agent::Idle(0);
        }
        for _ in 0..6 {
            state.now += TICK_MS;
            for agent in 0..AGENTS {
                for action in [Action::Join(agent), Action::Send(agent), Action::Load(agent)] {
                    state = state.clone().apply(action, true).unwrap_or(state);
                }
                if state.agents[agent] == Agent::Crashed {
                    state.agents[agent] = Agent::Idle(0);
                }
            }
        }
        state.agents == [Agent::Idle(state.newest()); AGENTS]
    }
}

struct Fleet {
    /// Without it, the invariants must fail.
    is_gated: bool,
}

const CRASH: &str = "at most two connected proxies have a deadly configuration";
const TRIAL: &str = "only the canary has settings that are being tried or were rolled back";

impl Model for Fleet {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut gate = Gate::default();
        for name in NAMES {
            gate.join(&name.into(), "1");
            gate.acknowledged(name, 1);
        }
        let agents = [Agent::Idle(1); AGENTS];
        vec![State {
            gate,
            now: 0,
            published: vec![Content::Good],
            agents,
            lost: 0,
            edits: 2 + super::deeper(),
            faults: 1,
        }]
    }

    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        actions.extend([Content::Good, Content::Deadly, Content::Tried].map(Action::Publish));
        actions.extend([Action::Failover, Action::Tick]);
        for agent in 0..AGENTS {
            actions.extend([Action::Send(agent), Action::Load(agent), Action::Join(agent), Action::Leave(agent)]);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        state.clone().apply(action, self.is_gated)
    }

    fn properties(&self) -> Vec<Property<Fleet>> {
        let mut properties = vec![
            Property::always(CRASH, |_, state: &State| state.count(Content::Deadly) <= 2),
            Property::always(TRIAL, |_, state: &State| {
                (0..AGENTS).all(|agent| agent == CANARY || !state.has(agent, Content::Tried))
            }),
        ];
        if self.is_gated {
            properties.extend([
                Property::always("a good configuration reaches every proxy", |_, state: &State| {
                    state.content(state.newest()) != Content::Good || state.converges()
                }),
                Property::sometimes("a second canary is asked", |_, state: &State| state.count(Content::Deadly) == 2),
                Property::sometimes("a crashed canary leaves", |_, state: &State| state.lost > 0),
                Property::sometimes("the canary has the settings", |_, state: &State| state.count(Content::Tried) == 1),
            ]);
        }
        properties
    }
}

#[test]
fn the_gate_contains_a_crash_and_a_trial_and_never_blocks_a_good_configuration() {
    let checker = Fleet { is_gated: true }.checker().threads(2).spawn_bfs().join();
    println!("gate: {} unique states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
fn without_the_gate_a_crash_and_a_trial_reach_every_proxy() {
    let checker = Fleet { is_gated: false }.checker().spawn_bfs().join();
    assert!(checker.discovery(CRASH).is_some() && checker.discovery(TRIAL).is_some());
}
