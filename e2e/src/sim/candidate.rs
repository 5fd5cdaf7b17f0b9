//! A candidate is one controller process, built from the production election and pipeline code.

use std::sync::Arc;

use controller::leader::election::{Effect, ElectionState, Elector, Evidence, Input, Moment, Settings};
use controller::leader::leadership::PromotionBarrier;
use controller::pipeline::StoredState;
use controller::report::AgentEvent;
use push::server_session::{Event, Role};
use testkit::Rng;
use translate::FleetName;

use super::api::Api;
use super::faults::Faults;
use super::lease::{Lease, Request};
use super::ledger::Ledger;
use super::pipeline::{Pipeline, SavedCounts};
use super::watches::Watches;

/// The lease duration, renew deadline and retry period in milliseconds.
pub(crate) const TIMES: (u64, u64, u64) = (1_000, 600, 150);
/// The silence timeout in milliseconds, which like the default is shorter than the renew deadline.
const SILENCE_MS: u64 = 225;

/// A candidate's environment during one turn.
pub(crate) struct Context<'a> {
    pub(crate) now: u64,
    /// The pod's local time.
    pub(crate) moment: Moment,
    pub(crate) lease: &'a mut Lease,
    pub(crate) api: &'a Api,
    pub(crate) ledger: &'a mut Ledger,
    pub(crate) store: &'a mut StoredState,
    pub(crate) proxy_pods: &'a [Arc<str>],
    pub(crate) rng: &'a mut Rng,
    pub(crate) faults: Faults,
    /// Whether the Lease can be reached.
    pub(crate) reachable: bool,
}

/// A pending Lease request and its deadline in local time.
#[derive(Clone, Copy, Debug)]
struct Call {
    number: u64,
    is_read: bool,
    until_ms: u64,
}

pub(crate) struct Candidate {
    /// Unique for each process start.
    pub(crate) number: u64,
    elector: Elector,
    barrier: PromotionBarrier,
    call: Option<Call>,
    /// The role announced to sessions.
    pub(crate) role: Role,
    pub(crate) pipeline: Pipeline,
    pub(crate) watches: Watches,
    /// The epoch and ticket of the pending check that the watch caches are current.
    proving: Option<(u64, u64)>,
    /// The highest epoch reported by an agent, and whether the elector has received it.
    reported: (u64, bool),
    step_down: bool,
    /// Evidence against the holder with this identity, until the elector receives it.
    evidence: Option<(String, Evidence)>,
    /// Shutdown has started. `asked_to_end` stays set until the elector is notified.
    releasing: bool,
    asked_to_end: bool,
    /// The Lease is released and the process exits.
    pub(crate) ended: bool,
    /// The process is suspended until this time, while its clock runs.
    pub(crate) paused_until: u64,
}

impl Candidate {
    pub(crate) fn new(number: u64, own_ms: u64, saved: &SavedCounts, late: bool, rng: &mut Rng) -> Candidate {
        let (lease_ms, renew_deadline_ms, retry_ms) = TIMES;
        let (identity, address) = (format!("controller-{number}"), number.to_string());
        let settings = Settings { identity, address, lease_ms, renew_deadline_ms, retry_ms, silence_ms: SILENCE_MS };
        settings.check().expect("settings that the controller accepts");
        Candidate {
            number,
            elector: Elector::new(settings),
            barrier: PromotionBarrier::default(),
            call: None,
            role: Role::Standby,
            pipeline: Pipeline::new(saved),
            watches: Watches::new(own_ms, late, rng),
            proving: None,
            reported: (0, true),
            step_down: false,
            evidence: None,
            releasing: false,
            asked_to_end: false,
            ended: false,
            paused_until: 0,
        }
    }

    pub(crate) fn is_paused(&self, now: u64) -> bool {
        now < self.paused_until
    }

    /// Returns the epoch if the elector considers itself the leader.
    pub(crate) fn leading_epoch(&self) -> Option<u64> {
        match self.elector.state() {
            ElectionState::Leading { epoch } => Some(*epoch),
            _ => None,
        }
    }

    /// Gives up leadership, as after losing all agents.
    pub(crate) fn step_down(&mut self) {
        self.step_down = true;
    }

    /// Returns the number of the other controller that was last seen to hold the Lease.
    pub(crate) fn holder(&self) -> Option<u64> {
        let number = self.elector.record()?.holder.strip_prefix("controller-")?.parse().ok();
        number.filter(|number| *number != self.number)
    }

    /// Reports evidence against that holder, as the prober does.
    pub(crate) fn suspect(&mut self, evidence: Evidence) {
        self.evidence = self.elector.record().map(|record| (record.holder.clone(), evidence));
    }

    pub(crate) fn release(&mut self) {
        if !self.releasing {
            (self.releasing, self.asked_to_end) = (true, true);
            // Nothing more is pushed from here on.
            self.role = Role::Standby;
        }
    }

    /// Runs one turn and returns whether anything happened.
    pub(crate) fn turn(&mut self, context: &mut Context, saved: &mut SavedCounts) -> bool {
        let mut busy = self.elect(context);
        let own_ms = context.moment.ms;
        self.pipeline.set_environment(&self.role, context.proxy_pods);
        if self.role != Role::Leading {
            self.pipeline.restore(own_ms, context.store);
        }
        let (heard, outs) = self.watches.turn(context.now, own_ms, context.api, context.rng);
        busy |= heard;
        if let Some(new) = self.pipeline.take(own_ms, outs) {
            *saved = new;
        }
        if self.role == Role::Leading && context.reachable {
            self.pipeline.store(context.store);
        }
        for part in self.pipeline.due(own_ms) {
            self.watches.ask(own_ms, Some(part), context.rng);
        }
        if let Some((epoch, _)) = self.proving.take_if(|(_, ticket)| *ticket <= self.watches.seen()) {
            busy = true;
            // While updates are paused, the leader's state can be arbitrarily old.
            context.ledger.blind |= self.pipeline.is_held();
            let role = self.barrier.verified(epoch);
            self.set(role);
        }
        busy
    }

    fn elect(&mut self, context: &mut Context) -> bool {
        let own_ms = context.moment.ms;
        let mut busy = false;
        // Tick first, so that a resumed leader notices its expired Lease before it acts.
        if self.elector.deadline().is_some_and(|at| at <= own_ms) {
            self.step(context, Input::Tick);
        }
        if std::mem::take(&mut self.asked_to_end) {
            self.step(context, Input::Release);
        }
        if let Some(call) = self.call {
            let response = context.lease.respond(context.now, call.number);
            let late = (own_ms >= call.until_ms).then(|| Lease::no_answer(call.is_read));
            if let Some(input) = response.or(late) {
                self.call = None;
                busy = true;
                self.step(context, input);
            }
        }
        if let Some((holder, evidence)) = self.evidence.take()
            && self.elector.record().is_some_and(|record| record.holder == holder)
        {
            self.step(context, Input::Evidence(Some(evidence)));
        }
        if std::mem::take(&mut self.step_down) {
            self.step(context, Input::StepDown);
        }
        if !std::mem::replace(&mut self.reported.1, true) {
            self.step(context, Input::EpochReported(self.reported.0));
        }
        busy
    }

    fn step(&mut self, context: &mut Context, input: Input) {
        let effects = self.elector.step(context.moment, input);
        let mut state = None;
        for effect in effects {
            let request = match effect {
                Effect::Become(new) => {
                    state = Some(new);
                    continue;
                }
                Effect::Released => {
                    self.ended = true;
                    continue;
                }
                Effect::Read => Request::Read,
                Effect::Write { record, over } => Request::Write(record, over),
            };
            let is_read = matches!(request, Request::Read);
            let number = context.lease.send(context.now, request, context.reachable, context.rng, context.faults);
            self.call = Some(Call { number, is_read, until_ms: context.moment.ms + TIMES.1 / 2 });
        }
        if let Some(state) = state {
            self.follow(context, &state);
        }
    }

    /// Handles an election state change as the production task does.
    fn follow(&mut self, context: &mut Context, state: &ElectionState) {
        context.ledger.unsure += u64::from(*state == ElectionState::Unsure);
        let transition = self.barrier.on_state_change(state);
        self.set(transition.role);
        if let Some(epoch) = transition.epoch
            && self.pipeline.publisher.fleets.epoch() < epoch
        {
            self.pipeline.publisher.raise_epoch(epoch);
        }
        self.proving = None;
        if let Some(epoch) = transition.epoch.filter(|_| transition.verify) {
            context.ledger.held_back += u64::from(self.watches.is_behind(context.api));
            let ticket = self.watches.ask(context.moment.ms, None, context.rng);
            self.proving = Some((epoch, ticket));
        }
    }

    fn set(&mut self, role: Role) {
        // A process that is shutting down never leads again.
        if !self.releasing {
            self.role = role;
        }
    }

    /// Handles a session event as the production handler does.
    pub(crate) fn event(&mut self, fleet: &FleetName, agent: &str, session: u64, event: Event) {
        let report = &self.pipeline.publisher.report;
        let record = |event| report.record(fleet, agent, event);
        match event {
            Event::EpochReported(epoch) => {
                if epoch > self.reported.0 {
                    self.reported = (epoch, false);
                }
            }
            Event::EpochRejected(epoch) => panic!("{agent} reports epoch {epoch}"),
            Event::Quarantined { leaves, .. } => {
                self.pipeline.publisher.quarantine(fleet, agent, &leaves);
            }
            Event::Applied { version, root, not_live, .. } => record(AgentEvent::Applied { version, root, not_live }),
            Event::Hello(facts) => {
                record(AgentEvent::Hello { session, uid: agent.to_owned(), scalwsd_version: facts.scalwsd_version });
            }
            Event::Welcomed => record(AgentEvent::Welcomed { session }),
            Event::HeartbeatReply { proxy_down } => record(AgentEvent::HeartbeatReply { proxy_down }),
            Event::Traffic { applied, sample } => report.add_traffic_sample(fleet, (agent.to_owned(), applied, sample)),
            Event::Closed(_) => record(AgentEvent::Disconnected { session, why: String::new(), silent: false }),
            Event::Refused { .. }
            | Event::AwaitsPermit
            | Event::Overdue { .. }
            | Event::MembersCurrent { .. }
            | Event::MembersRefused { .. }
            | Event::MembersStillRefused(_) => {}
        }
    }

    /// Returns the next wake-up in local time and in virtual time.
    pub(crate) fn next_at(&self) -> (Option<u64>, Option<u64>) {
        let (own, real) = self.watches.next_at();
        let call = self.call.map(|call| call.until_ms);
        let own = [own, call, self.elector.deadline(), self.pipeline.next_own_ms()].into_iter().flatten().min();
        (own, real)
    }
}
