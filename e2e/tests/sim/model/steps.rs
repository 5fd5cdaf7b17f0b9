//! This module implements the model's transitions.

use std::sync::Arc;

use controller::leader::election::{Effect, ElectionState, Evidence, Failed, Input, Observed, WriteFailed};

use super::sessions::{OBJECTS, Push, Taken};
use super::state::{Action, Controller, Mutation, Request, State, Term, Violation, Where, Write, controller};

impl State {
    pub fn apply(&mut self, action: Action, mutation: Mutation) -> bool {
        let done = match action {
            Action::Round(who)
            | Action::Stall(who, _)
            | Action::Lose(who)
            | Action::LoseAnswer(who)
            | Action::GiveUp(who) => {
                self.begun = true;
                self.elect(who, action, mutation)
            }
            Action::Watch(who, object) => {
                self.watch(who, object);
                true
            }
            Action::Push(who, agent) | Action::Break(who, agent) | Action::Send(who, agent) => {
                self.push(who, agent, action, mutation)
            }
            _ => {
                self.trouble(action, mutation);
                true
            }
        };
        self.forget(mutation);
        self.sort();
        done
    }

    fn elect(&mut self, who: usize, action: Action, mutation: Mutation) -> bool {
        self.controllers[who].stalled = matches!(action, Action::Stall(..));
        if action == Action::Stall(who, Where::Before) {
            self.faults += 1;
            return self.controllers[who].request.is_none();
        }
        if self.controllers[who].request.is_none() {
            self.step(who, Input::Tick, mutation);
        }
        let fresh = matches!(self.controllers[who].request, Some(Request::Read | Request::Write(_)));
        let write = match &self.controllers[who].request {
            Some(Request::Write(write)) => Some(write.clone()),
            _ => None,
        };
        match action {
            Action::Round(_) => {
                self.serve(who, mutation);
                self.respond(who, mutation);
                return true;
            }
            Action::Stall(_, at) => {
                if at == Where::Served {
                    self.serve(who, mutation);
                }
                self.faults += 1;
                return fresh;
            }
            // Dropping a read's response is equivalent to dropping its request.
            Action::LoseAnswer(_) if write.is_some() => self.serve(who, mutation),
            Action::LoseAnswer(_) => return false,
            Action::GiveUp(_) if write.is_none() || self.controllers[who].late.is_some() => return false,
            Action::GiveUp(_) => self.controllers[who].late = write,
            _ => {}
        }
        let asked = self.controllers[who].request.is_some();
        self.fail(who, mutation);
        asked
    }

    fn serve(&mut self, who: usize, mutation: Mutation) {
        let request = match self.controllers[who].request.take() {
            Some(Request::Read) => Some(Request::ReadIs(self.lease.clone())),
            Some(Request::Write(write)) => Some(self.write(write, mutation)),
            other => other,
        };
        self.controllers[who].request = request;
    }

    fn respond(&mut self, who: usize, mutation: Mutation) {
        let input = match self.controllers[who].request.take() {
            Some(Request::ReadIs(lease)) => Input::Read(Ok(lease.map(|lease| (*lease).clone()))),
            Some(Request::Written(lease)) => Input::Written(Ok((*lease).clone())),
            Some(Request::Conflict) => Input::Written(Err(WriteFailed::Conflict)),
            other => {
                self.controllers[who].request = other;
                return;
            }
        };
        self.step(who, input, mutation);
    }

    fn fail(&mut self, who: usize, mutation: Mutation) {
        self.faults += 1;
        let input = match self.controllers[who].request.take() {
            Some(Request::Read | Request::ReadIs(_)) => Input::Read(Err(Failed)),
            _ => Input::Written(Err(WriteFailed::Unknown)),
        };
        self.step(who, input, mutation);
    }

    fn trouble(&mut self, action: Action, mutation: Mutation) {
        match action {
            Action::Pass => (self.now, self.written) = (self.now + 1, 0),
            Action::Edit(object) => self.objects[object] += 1,
            Action::Delete => (self.lease, self.deleted) = (None, true),
            Action::ServeLate(who) => {
                if let Some(write) = self.controllers[who].late.take() {
                    self.write(write, mutation);
                }
            }
            Action::Crash(who) => {
                self.faults += 1;
                if let Some(Request::Write(write)) = self.controllers[who].request.take() {
                    self.controllers[who].late = Some(write);
                }
                self.restart(who, mutation);
            }
            Action::Release(who) => {
                self.faults += 1;
                self.step(who, Input::Release, mutation);
            }
            Action::StepDown(who) => {
                self.faults += 1;
                self.step(who, Input::StepDown, mutation);
            }
            Action::NoticeExit(who) => {
                self.controllers[who].noticed_exit = true;
                self.step(who, Input::Evidence(Some(Evidence::Exited)), mutation);
            }
            Action::Suspect(who, evidence) => {
                self.faults += 1;
                self.step(who, Input::Evidence(Some(evidence)), mutation);
            }
            Action::Arrive(which) => {
                let (agent, push) = self.in_flight.remove(which);
                self.arrive(agent, push, mutation);
            }
            Action::Report(who, agent) => {
                let reported = self.controllers[who].newest().and_then(|push| self.agents[agent].reports(push));
                if let Some(epoch) = reported {
                    self.step(who, Input::EpochReported(epoch.into()), mutation);
                }
            }
            _ => {}
        }
    }

    fn push(&mut self, who: usize, agent: usize, action: Action, mutation: Mutation) -> bool {
        let Some(push) = self.controllers[who].newest() else { return false };
        match action {
            Action::Push(..) => self.arrive(agent, push, mutation),
            Action::Break(..) => self.agents[agent].record_epoch(push, mutation != Mutation::NoFence),
            _ if self.in_flight.contains(&(agent, push)) => return false,
            _ => self.in_flight.push((agent, push)),
        }
        true
    }

    /// Discards messages that can no longer have an effect, to reduce the state space.
    fn forget(&mut self, mutation: Mutation) {
        if mutation != Mutation::NoVersionCheck {
            for controller in &mut self.controllers {
                let lease = &self.lease;
                controller.late.take_if(|late| match (&late.over, lease) {
                    // A Lease that is deleted may be made again.
                    (None, _) => false,
                    (Some(_), None) => true,
                    (Some((uid, version)), Some(lease)) => lease.uid != *uid || lease.version != *version,
                });
            }
        }
        if mutation != Mutation::NoFence {
            let agents = &self.agents;
            let refused = &mut self.refused;
            self.in_flight.retain(|(agent, push)| {
                let mut agent = agents[*agent];
                let taken = agent.take(*push, true);
                *refused += u8::from(taken == Taken::Refused);
                taken == Taken::Applied
            });
        }
    }

    /// Normalizes the order of the agents and of the messages in flight, which is irrelevant.
    fn sort(&mut self) {
        self.in_flight.sort_unstable();
        if self.agents.len() != 2 {
            return;
        }
        let to = |agent: usize| -> Vec<Push> {
            self.in_flight.iter().filter(|(to, _)| *to == agent).map(|(_, push)| *push).collect()
        };
        if (self.agents[0], to(0)) > (self.agents[1], to(1)) {
            self.agents.swap(0, 1);
            self.in_flight.iter_mut().for_each(|(agent, _)| *agent = 1 - *agent);
            self.in_flight.sort_unstable();
        }
    }

    fn restart(&mut self, who: usize, mutation: Mutation) {
        self.lives += 1;
        let late = self.controllers[who].late.take();
        self.controllers[who] = Controller { late, ..controller(self.lives, mutation) };
    }

    /// Applies a write with the API server's optimistic concurrency.
    fn write(&mut self, Write { record, over }: Write, mutation: Mutation) -> Request {
        let uid = match (&self.lease, over) {
            (None, None) => format!("b{}", self.now),
            (Some(lease), Some((uid, version))) if lease.uid == uid && lease.version == version => uid,
            (Some(lease), _) if mutation == Mutation::NoVersionCheck => lease.uid.clone(),
            _ => return Request::Conflict,
        };
        self.written += 1;
        // Only the order of resource versions matters, so equivalent histories share them.
        let version = u16::from(self.now) * 16 + u16::from(self.written);
        let lease = Arc::new(Observed { uid, version: version.to_string(), record: (*record).clone() });
        self.lease = Some(Arc::clone(&lease));
        Request::Written(lease)
    }

    fn step(&mut self, who: usize, input: Input, mutation: Mutation) {
        let effects = Arc::make_mut(&mut self.controllers[who].elector).step(Controller::moment(self.now), input);
        for effect in effects {
            match effect {
                Effect::Read => self.controllers[who].request = Some(Request::Read),
                Effect::Write { record, over } => {
                    let record = Arc::new(record);
                    self.controllers[who].request = Some(Request::Write(Write { record, over }));
                }
                Effect::Become(ElectionState::Leading { epoch }) => self.lead(who, epoch, mutation),
                Effect::Become(ElectionState::Unsure) => {}
                Effect::Become(ElectionState::Following { .. }) => {
                    // A follower's cache is irrelevant until it leads, and may then be arbitrarily stale.
                    (self.controllers[who].term, self.controllers[who].view) = (None, [0; OBJECTS]);
                }
                Effect::Released => self.restart(who, mutation),
            }
        }
    }

    fn lead(&mut self, who: usize, epoch: u64, mutation: Mutation) {
        let epoch = u8::try_from(epoch).unwrap_or(u8::MAX);
        let Controller { life, term, view, .. } = &mut self.controllers[who];
        if let Some(led) = self.led.get_mut(usize::from(epoch)) {
            if *led != 0 && led != life && mutation != Mutation::EpochMayRepeat {
                self.violation = Some(Violation::TwoInOneEpoch);
            }
            *led = *life;
        }
        *term = match *term {
            // The Lease never changed hands, so no other controller served anything newer.
            Some(term) if term.epoch == epoch => Some(term),
            Some(term) => Some(Term { epoch, generation: 1, ..term }),
            None => {
                let needs = (mutation != Mutation::NoBarrier && *view != self.objects).then_some(self.objects);
                Some(Term { epoch, generation: 1, needs })
            }
        };
    }

    fn watch(&mut self, who: usize, object: usize) {
        let Controller { view, term, .. } = &mut self.controllers[who];
        view[object] += 1;
        let Some(term) = term else { return };
        match term.needs {
            None => term.generation += 1,
            Some(needs) if (0..OBJECTS).all(|object| view[object] >= needs[object]) => term.needs = None,
            Some(_) => {}
        }
    }

    fn arrive(&mut self, agent: usize, push: Push, mutation: Mutation) {
        let before = self.agents[agent].applied;
        if self.agents[agent].take(push, mutation != Mutation::NoFence) != Taken::Applied {
            return;
        }
        let Some(before) = before else { return };
        if push.version() < before.version() {
            self.violation = Some(Violation::VersionWentBack);
        } else if mutation != Mutation::LeadersMayOverlap
            && (0..OBJECTS).any(|object| push.content[object] < before.content[object])
        {
            self.violation = Some(Violation::ObjectWentBack);
        }
    }
}
