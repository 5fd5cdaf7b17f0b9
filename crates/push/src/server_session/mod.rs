//! Implements the controller's side of the protocol as a state machine without I/O or a clock.
//!
//! `step` processes inputs. `poll` builds the next message from the current desired state, so updates are never queued.
//! The configuration and member lanes alternate so that neither blocks the other.

mod config_lane;
mod hello;
mod interest;
pub mod measure;
mod member_lane;
mod outage;
mod responses;
mod types;
mod views;

use std::sync::Arc;

use proto::v1::agent_message::Message as FromAgent;
use proto::v1::controller_message::Message as ToAgent;
use proto::v1::{AgentMessage, ControllerMessage, Heartbeat, MemberSets, RetryAfter, Standby, Superseded, Target};
use proxy_api::Digest;

use crate::Version;
use crate::fleet::{Desired, Fleet, FullSyncPermit};
use crate::wire::{self, ProtocolError};
use crate::{limits, rejection};

use config_lane::ConfigLane;
pub use interest::Interest;
use member_lane::MemberLane;
use outage::Outage;
pub use types::*;
use views::Views;

#[derive(Debug)]
enum Phase {
    /// Waiting for Hello until the given time.
    Hello(u64),
    /// Hello arrived, but the controller cannot serve yet. The flag is set once no Standby needs to be sent.
    Parked {
        notified: bool,
    },
    /// Waiting for the controller to raise its epoch above the reported one.
    Epoch {
        reported: u64,
        until: u64,
    },
    /// Welcome is next.
    Welcome,
    /// Welcome was sent, and pushes are allowed.
    Live,
    /// A final message is pending.
    GoAway(Box<ToAgent>, Close),
    Closed(Close),
}

/// The controller's state for one stream. Times are milliseconds of a monotonic clock.
#[derive(Debug)]
pub struct ServerSession {
    agent: Agent,
    role: Role,
    phase: Phase,
    hello: Option<HelloFacts>,
    /// The negotiated protocol version.
    protocol: u32,
    /// Set after Hello.
    lanes: Option<Lanes>,
    last_received: u64,
    heartbeat_ms: u64,
    next_heartbeat: u64,
    /// Whether the heartbeat waits for the next batch of member updates.
    heartbeat_waits: bool,
    /// Alternates the lane that is polled first.
    members_first: bool,
    unsure_sent: bool,
    outage: Outage,
    /// Whether Welcome was sent on this stream.
    welcomed: bool,
    /// The permit for a full sync, released at the first ACK or NACK or when it expires.
    permit: Option<Permit>,
    /// When to ask again, while the session waits for a permit.
    permit_retry: Option<u64>,
    events: Vec<Event>,
    views: Views,
    /// Estimates of what the controller keeps of the latest not-live list, and of all rejections of member sets.
    not_live_bytes: usize,
    rejection_bytes: usize,
}

/// A permit for a full sync. A transfer that outlasts it continues without one, so that slow or unresponsive agents
/// cannot block others.
#[derive(Debug)]
struct Permit {
    _guard: FullSyncPermit,
    until: u64,
    /// Whether the first transfer has started and reset `until`.
    used: bool,
}

#[derive(Debug)]
struct Lanes {
    config: ConfigLane,
    members: MemberLane,
    /// Whether the agent had no configuration when it connected, and so was not ready.
    is_cold: bool,
    /// The member version that was reported last.
    reported: Option<u64>,
    /// The first heartbeat after the member lane last caught up. Changes are never deferred beyond it.
    changes_due: u64,
    /// Set while member changes are pending, but wait for other agents to reconnect.
    deferred_until: Option<u64>,
}

impl Lanes {
    fn deadline(&self) -> Option<u64> {
        [self.config.deadline(), self.members.deadline(), self.deferred_until].into_iter().flatten().min()
    }

    /// Returns whether a change of a member set would have to wait for an ACK or a timer.
    fn members_wait(&self) -> bool {
        self.members.awaits_ack() || self.deferred_until.is_some()
    }
}

impl ServerSession {
    /// Creates a session that waits for Hello.
    pub fn new(agent: Agent, role: Role, now: u64) -> ServerSession {
        ServerSession {
            agent,
            role,
            phase: Phase::Hello(now.saturating_add(limits::HELLO_MS)),
            hello: None,
            protocol: 0,
            lanes: None,
            last_received: now,
            heartbeat_ms: limits::HEARTBEAT_MS,
            next_heartbeat: now.saturating_add(limits::HEARTBEAT_MS),
            heartbeat_waits: false,
            members_first: false,
            unsure_sent: false,
            outage: Outage::None,
            welcomed: false,
            permit: None,
            permit_retry: None,
            events: Vec::new(),
            views: Views::default(),
            not_live_bytes: 0,
            rejection_bytes: 0,
        }
    }

    /// Sets the heartbeat interval, clamped to [`limits::HEARTBEAT_RANGE_MS`]. Call this before the first step.
    pub fn with_heartbeat(mut self, ms: u64) -> ServerSession {
        let (shortest, max) = limits::HEARTBEAT_RANGE_MS;
        self.heartbeat_ms = ms.clamp(shortest, max);
        self.next_heartbeat = self.last_received.saturating_add(self.heartbeat_ms);
        self
    }

    /// Returns the version and root that the agent last acknowledged.
    pub fn applied(&self) -> Option<(Version, Digest)> {
        self.lanes.as_ref().and_then(|lanes| lanes.config.applied())
    }

    /// Returns the reason if the session is closed. Close the stream once [`ServerSession::poll`] returns `None`.
    pub fn closed(&self) -> Option<&Close> {
        match &self.phase {
            Phase::Closed(close) => Some(close),
            _ => None,
        }
    }

    /// Returns the events produced by polls since the last step.
    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }

    /// Returns when the next [`Input::Tick`] is due. Call [`ServerSession::poll`] after the tick.
    pub fn deadline(&self) -> Option<u64> {
        let silence = self.silent_at();
        let phase = match &self.phase {
            Phase::Closed(_) => return None,
            Phase::Hello(until) => return Some(*until),
            Phase::Epoch { until, .. } => Some(*until),
            _ => None,
        };
        let lanes =
            if matches!(self.phase, Phase::Live) { self.lanes.as_ref().and_then(Lanes::deadline) } else { None };
        let permit = self.permit.as_ref().map(|permit| permit.until);
        let heartbeat = if self.heartbeat_waits { self.latest_heartbeat() } else { self.next_heartbeat };
        [Some(silence), Some(heartbeat), phase, lanes, permit, self.permit_retry].into_iter().flatten().min()
    }

    /// Extends the heartbeat timeout by a time for which the controller may not have read the agent's messages.
    pub fn discount_delay(&mut self, now: u64, delay_ms: u64) {
        self.last_received = self.last_received.saturating_add(delay_ms).min(now);
    }

    /// Processes one input and returns the resulting events.
    pub fn step(&mut self, now: u64, input: Input, fleet: &mut Fleet) -> Vec<Event> {
        if !matches!(self.phase, Phase::Closed(_)) {
            match input {
                Input::Received(message) => {
                    self.last_received = now;
                    if let Err(ProtocolError(what)) = self.receive(now, message, fleet) {
                        self.close(Close::Protocol(what));
                    }
                }
                Input::FleetChanged => {}
                Input::Role(role) => self.set_role(now, role),
                Input::Supersede => self.go_away(ToAgent::Superseded(Superseded {}), "superseded"),
                Input::Ended(close) => self.close(close),
                Input::Tick => self.tick(now, fleet),
            }
            self.advance(now, fleet);
        }
        // If the session was superseded, the agent's record belongs to the newer session.
        if let Phase::Closed(close) = &self.phase
            && *close != Close::GoAway("superseded")
        {
            fleet.agent_left(&self.agent.uid);
        }
        self.take_events()
    }

    fn close(&mut self, close: Close) {
        self.phase = Phase::Closed(close.clone());
        self.permit = None;
        self.events.push(Event::Closed(close));
    }

    fn go_away(&mut self, message: ToAgent, reason: &'static str) {
        if !matches!(self.phase, Phase::GoAway(..)) {
            self.phase = Phase::GoAway(Box::new(message), Close::GoAway(reason));
        }
    }

    /// Returns the heartbeat deadline, which is extended while a transfer may delay heartbeats.
    fn silent_at(&self) -> u64 {
        let transfer = self.lanes.as_ref().map_or(0, |lanes| lanes.config.silent_until());
        self.last_received.saturating_add(limits::MISSES * self.heartbeat_ms).max(transfer)
    }

    fn tick(&mut self, now: u64, fleet: &mut Fleet) {
        if self.permit_retry.is_some_and(|at| now >= at) {
            self.request_permit(now, fleet);
        }
        self.permit.take_if(|permit| now >= permit.until);
        if now >= self.silent_at() && !matches!(self.phase, Phase::Hello(_)) {
            return self.close(Close::Silent);
        }
        match &self.phase {
            Phase::Hello(until) if now >= *until => self.close(Close::NoHello),
            Phase::Epoch { until, .. } if now >= *until => {
                self.go_away(ToAgent::RetryAfter(RetryAfter { ms: 1_000 }), "retry_after");
            }
            Phase::Live => {
                if let Some(lanes) = &mut self.lanes
                    && let Some(version) = lanes.config.tick(now, fleet)
                {
                    self.events.push(Event::Overdue { version });
                }
            }
            _ => {}
        }
    }

    fn set_role(&mut self, now: u64, role: Role) {
        let served = matches!(self.phase, Phase::Welcome | Phase::Live | Phase::Epoch { .. });
        match &role {
            Role::Leading => self.unsure_sent = false,
            Role::Standby if served => self.phase = Phase::Parked { notified: false },
            // Stop pushing but keep the stream.
            Role::Unsure if served => self.phase = Phase::Parked { notified: true },
            Role::Standby | Role::Unsure | Role::NotLeader { .. } => {}
        }
        if let Some(redirect) = role.redirect()
            && self.hello.is_some()
        {
            self.go_away(ToAgent::NotLeader(redirect), "not_leader");
        }
        self.next_heartbeat = self.next_heartbeat.min(now.saturating_add(self.heartbeat_ms));
        self.role = role;
    }

    /// Leaves a waiting phase once its condition is met.
    fn advance(&mut self, now: u64, fleet: &mut Fleet) {
        if fleet.is_ended() && !matches!(self.phase, Phase::Hello(_) | Phase::GoAway(..) | Phase::Closed(_)) {
            // The fleet may be recreated with the same name.
            return self.go_away(ToAgent::RetryAfter(RetryAfter { ms: ENDED_MS }), FLEET_ENDED);
        }
        match self.phase {
            Phase::Parked { .. } if self.role == Role::Leading && fleet.is_published() => self.try_welcome(now, fleet),
            Phase::Epoch { reported, .. } if fleet.epoch() > reported => self.try_welcome(now, fleet),
            _ => {}
        }
    }

    fn receive(&mut self, now: u64, message: AgentMessage, fleet: &mut Fleet) -> Result<(), ProtocolError> {
        let message = message.message.ok_or(ProtocolError("an empty or unknown message"))?;
        if let FromAgent::Hello(hello) = message {
            return self.hello(now, hello, fleet);
        }
        let Some(lanes) = &mut self.lanes else { return Err(ProtocolError("the first message is not Hello")) };
        match message {
            FromAgent::Hello(_) => Ok(()),
            FromAgent::Applied(applied) => self.applied_message(applied, fleet),
            FromAgent::Refused(refused) => self.refused_message(now, refused, fleet),
            FromAgent::Resync(resync) => {
                let digests = if resync.bucket_digests.is_empty() {
                    proxy_api::Tree::default().bucket_digests().to_vec()
                } else {
                    wire::buckets(&resync.bucket_digests)?
                };
                lanes.config.resync(digests, resync.transfer, fleet);
                Ok(())
            }
            FromAgent::BlobRequest(request) => {
                lanes.config.blob_request(request.transfer, &wire::digests(&request.digests, limits::BLOBS)?)
            }
            FromAgent::MembersAck(ack) => lanes.members.acknowledge(ack.seq).map(|done| self.report_members(done)),
            FromAgent::MembersResync(resync) => lanes.members.resync(&resync.set_name, fleet),
            FromAgent::MembersRefused(refused) => self.members_refused(refused, fleet),
            FromAgent::HeartbeatReply(reply) => self.reply(now, reply, fleet),
            FromAgent::ViewReport(report) => self.views.receive(report),
            FromAgent::MemberBuckets(buckets) => {
                lanes.members.buckets(&wire::buckets(&buckets.bucket_digests)?, fleet);
                Ok(())
            }
            FromAgent::MemberSets(sets) => {
                let MemberSets { sets, last } = sets;
                if sets.len() > limits::MEMBER_SETS {
                    return Err(ProtocolError("too many member sets in one message"));
                }
                let set = |set: proto::v1::MemberSet| {
                    wire::name(&set.name, limits::SET_NAME)?;
                    Ok((Arc::from(set.name), wire::digest(&set.digest)?))
                };
                lanes.members.sets(sets.into_iter().map(set).collect::<Result<_, _>>()?, last, fleet);
                Ok(())
            }
        }
    }

    fn report_members(&mut self, version: Option<u64>) {
        if let (Some(lanes), Some(member_version)) = (&mut self.lanes, version)
            && lanes.reported.is_none_or(|reported| reported < member_version)
        {
            lanes.reported = Some(member_version);
            self.events.extend(lanes.members.still_refused().map(Event::MembersStillRefused));
            self.events.push(Event::MembersCurrent { member_version });
        }
    }

    /// Returns the next message, built from the current desired state. Call until it returns `None`.
    pub fn poll(&mut self, now: u64, fleet: &mut Fleet) -> Option<ControllerMessage> {
        self.advance(now, fleet);
        let message = match &mut self.phase {
            Phase::Hello(_) | Phase::Closed(_) => None,
            Phase::GoAway(message, close) => {
                let message = (**message).clone();
                let close = close.clone();
                self.close(close);
                Some(message)
            }
            Phase::Parked { notified } if !*notified => {
                *notified = true;
                Some(ToAgent::Standby(Standby { heartbeat_ms: self.heartbeat_on_the_wire() }))
            }
            Phase::Parked { .. } => self.poll_parked(now),
            Phase::Epoch { .. } => self.heartbeat(now, None),
            Phase::Welcome => Some(self.welcome(now, fleet)),
            Phase::Live => self.poll_lanes(now, fleet),
        };
        message.map(wire::to_agent)
    }

    /// A heartbeat may be a fifth of the interval late, so that pending updates make the member roots comparable.
    fn latest_heartbeat(&self) -> u64 {
        self.next_heartbeat.saturating_add(self.heartbeat_ms / 5)
    }

    fn poll_lanes(&mut self, now: u64, fleet: &mut Fleet) -> Option<ToAgent> {
        if let Some(part) = self.lanes.as_mut()?.members.next_part(fleet) {
            return Some(part);
        }
        if fleet.is_sampled(&self.agent.uid) {
            self.next_heartbeat = self.next_heartbeat.min(now.saturating_add(limits::SAMPLE_MS));
        }
        if now >= self.latest_heartbeat() {
            return self.heartbeat(now, Some(fleet));
        }

        self.members_first = !self.members_first;
        let mut message = if self.members_first { None } else { self.poll_config(now, fleet) };
        // Even without a message, the member lane can end the wait of a configuration.
        message = message.or_else(|| self.poll_members(now, fleet)).or_else(|| self.poll_config(now, fleet));
        if message.is_some() {
            return message;
        }

        let lanes = self.lanes.as_ref()?;
        let current = lanes.members.current(fleet);
        self.heartbeat_waits = lanes.members.is_paused() && !lanes.members.sent_up_to(fleet.members().version());
        self.report_members(current);
        if self.heartbeat_waits { None } else { self.heartbeat(now, Some(fleet)) }
    }

    fn poll_config(&mut self, now: u64, fleet: &mut Fleet) -> Option<ToAgent> {
        let lanes = self.lanes.as_mut()?;
        // The first configuration makes a pod ready, so it waits for the endpoints without a timeout.
        let is_first = lanes.is_cold && lanes.config.applied().is_none();
        let lacks_endpoints = is_first && lanes.config.is_idle() && !lanes.members.lacks_only_changes();
        if lacks_endpoints || self.permit_retry.is_some() {
            return None;
        }

        let ready = lanes.members.sent_up_to(fleet.member_version_at_root());
        let mut message = lanes.config.poll(now, fleet, ready, lanes.members.seq())?;
        let ToAgent::Begin(begin) = &mut message else { return Some(message) };
        if is_first {
            // The lane may never catch up with a busy tenant, so the agent waits for the sets as they are now.
            begin.member_seq = lanes.members.queue_changes(fleet);
        }
        if let Some(permit) = &mut self.permit
            && !permit.used
        {
            permit.used = true;
            permit.until = now.saturating_add(limits::push_deadline_ms(begin.bytes));
        }
        Some(message)
    }

    fn poll_members(&mut self, now: u64, fleet: &Fleet) -> Option<ToAgent> {
        let lanes = self.lanes.as_mut()?;
        // A pod that serves needs its endpoints even while it waits for a permit.
        if lanes.is_cold && self.permit_retry.is_some() {
            return None;
        }

        // A transfer that could begin does not wait for a member ACK.
        let urgent = lanes.config.is_idle() && !lanes.members.sent_up_to(fleet.member_version_at_root());

        // While other agents reconnect, changes share the write and the response of a heartbeat.
        let version = fleet.members().version();
        let until = lanes.changes_due.min(fleet.reconnects.defer_until());
        let may_defer = lanes.members.lacks_only_changes() && !lanes.members.sent_up_to(version) && !urgent;
        lanes.deferred_until = (may_defer && now < until).then_some(until);
        if lanes.deferred_until.is_some() {
            return None;
        }

        let message = lanes.members.poll(now, fleet, lanes.config.serial_in_use(fleet), urgent);
        if lanes.members.sent_up_to(version) {
            lanes.changes_due = self.next_heartbeat;
        }
        for set in lanes.members.take_too_large() {
            let code = rejection::TOO_LARGE.to_owned();
            let message = "the member set exceeds the size limit".to_owned();
            self.events.push(Event::MembersRefused { set: set.to_string(), code, message });
        }
        message
    }

    fn heartbeat_on_the_wire(&self) -> u32 {
        u32::try_from(self.heartbeat_ms).unwrap_or(u32::MAX)
    }

    fn heartbeat(&mut self, now: u64, fleet: Option<&mut Fleet>) -> Option<ToAgent> {
        if now < self.next_heartbeat {
            return None;
        }
        self.next_heartbeat = now.saturating_add(self.heartbeat_ms);
        self.heartbeat_waits = false;
        let (Some(fleet), Some(lanes)) = (fleet, &self.lanes) else {
            let api_server_unavailable = self.outage != Outage::None;
            return Some(ToAgent::Heartbeat(Heartbeat { api_server_unavailable, ..Heartbeat::default() }));
        };
        Some(ToAgent::Heartbeat(Heartbeat {
            epoch: fleet.epoch(),
            target: Some(target(&lanes.config.target(fleet))),
            sample_traffic: fleet.is_sampled(&self.agent.uid),
            member_seq: lanes.members.seq(),
            member_root: lanes.members.expected_root(fleet).map(|root| wire::raw(&root)).unwrap_or_default(),
            api_server_unavailable: false,
        }))
    }
}

/// The [`Close::GoAway`] reason when the agent's fleet was deleted.
pub const FLEET_ENDED: &str = "fleet_deleted";

/// The retry delay for agents of a deleted fleet.
const ENDED_MS: u32 = 1_000;

fn target(desired: &Desired) -> Target {
    Target { generation: desired.version.generation, root: wire::raw(&desired.root) }
}
