//! Implements the agent's side of the protocol as a state machine without I/O or a clock.
//!
//! The session validates pushes and responds to the controller. The agent's core owns the local state and applies them.

mod config_lane;
mod freshness;
mod member_lane;
mod set_names;
mod staging;
mod types;

use proto::v1::agent_message::Message as ToController;
use proto::v1::controller_message::Message as FromController;
use proto::v1::{
    Heartbeat, HeartbeatReply, Hello, MemberBuckets, MemberSet, MemberSets, MembersAck, MembersRefused, MembersResync,
    Refused, ServedRoot, Welcome,
};
use proxy_api::Digest;
use proxy_api::traffic::TrafficSample;

use crate::Version;
use crate::wire::{self, ProtocolError};
use crate::{limits, rejection};

use config_lane::{ConfigLane, Stop};
use freshness::Freshness;
use member_lane::{Decoded, MemberLane};
pub use types::*;

#[derive(Debug, PartialEq, Eq)]
enum Phase {
    New,
    /// Hello was sent, and Welcome has not arrived.
    Waiting,
    /// Welcome was sent, and pushes are allowed.
    Live,
    Closed,
}

/// The agent's state for one stream. Times are milliseconds of a monotonic clock.
#[derive(Debug)]
pub struct AgentSession {
    phase: Phase,
    last_received: u64,
    heartbeat_ms: u64,
    /// Timeout for the first response to Hello.
    response_ms: u64,
    /// Whether any message has arrived on this stream.
    responded: bool,
    config: ConfigLane,
    members: MemberLane,
    freshness: Freshness,
    /// Whether the last heartbeat has reported that the API server is unavailable.
    api_server_unavailable: bool,
    /// The root reported in Hello, which may be stale by the time Welcome arrives.
    hello_root: Option<Digest>,
    proxy_down: bool,
    /// See [`limits::MEMBER_SETS`].
    sets_per_page: usize,
}

/// Bounds for the heartbeat interval that a controller announces, in milliseconds.
const HEARTBEAT_RANGE: (u64, u64) = (100, 60_000);
/// How late a heartbeat may be before the member sets count as stale, in milliseconds.
const HEARTBEAT_GRACE_MS: u64 = 1_000;

impl AgentSession {
    /// Creates a session that buffers at most `staging_limit` bytes per transfer (see [`limits::STAGING`]).
    pub fn new(staging_limit: u64) -> AgentSession {
        AgentSession {
            phase: Phase::New,
            last_received: 0,
            heartbeat_ms: limits::HEARTBEAT_MS,
            response_ms: limits::MISSES * limits::HEARTBEAT_MS,
            responded: false,
            config: ConfigLane::new(staging_limit),
            members: MemberLane::default(),
            freshness: Freshness::Stale,
            api_server_unavailable: false,
            hello_root: None,
            proxy_down: false,
            sets_per_page: limits::MEMBER_SETS,
        }
    }

    /// Replaces the default sizes.
    pub fn with_sizes(mut self, sizes: &limits::Sizes) -> AgentSession {
        self.sets_per_page = sizes.member_sets;
        self.config.blobs_per_request = sizes.blobs;
        self
    }

    /// Shortens the timeout for the first response to Hello, which defaults to three heartbeats. This speeds up
    /// failover from a stopped or overloaded controller that still accepts connections.
    pub fn with_response_timeout(mut self, ms: u64) -> AgentSession {
        self.response_ms = ms.min(self.response_ms);
        self
    }

    /// Returns whether the controller is serving this stream.
    pub fn is_live(&self) -> bool {
        self.phase == Phase::Live
    }

    /// Returns until when the member sets count as current if nothing more arrives, or `None` if they are stale.
    pub fn current_until(&self) -> Option<u64> {
        (self.is_live() && self.freshness == Freshness::Current).then(|| self.heartbeat_overdue_at())
    }

    /// Returns until when the controller's report of an API server outage is valid if nothing more arrives.
    pub fn outage_until(&self) -> Option<u64> {
        self.api_server_unavailable.then(|| self.heartbeat_overdue_at())
    }

    fn heartbeat_overdue_at(&self) -> u64 {
        // A busy controller delays a heartbeat by up to a fifth of the interval.
        let silence = self.heartbeat_ms + self.heartbeat_ms / 5 + HEARTBEAT_GRACE_MS;
        self.last_received.saturating_add(silence)
    }

    /// Returns when the next [`Input::Tick`] is due.
    pub fn deadline(&self) -> Option<u64> {
        match self.phase {
            Phase::New | Phase::Closed => None,
            Phase::Waiting | Phase::Live => {
                let silence = self.silent_at();
                Some(self.config.deadline().map_or(silence, |at| at.min(silence)))
            }
        }
    }

    fn silent_at(&self) -> u64 {
        let limit = if self.responded { limits::MISSES * self.heartbeat_ms } else { self.response_ms };
        self.last_received.saturating_add(limit)
    }

    /// Processes one input and returns the effects to perform, in order.
    pub fn step(&mut self, now: u64, input: Input, local: &dyn LocalState) -> Vec<Effect> {
        let mut out = Vec::new();
        if self.phase == Phase::Closed {
            return out;
        }
        let stopped = match input {
            Input::Received(message) => {
                self.last_received = now;
                self.responded = true;
                self.receive(now, message, local, &mut out)
            }
            input => {
                self.event(now, input, local, &mut out);
                Ok(())
            }
        };
        match stopped {
            Ok(()) => {}
            Err(Stop::ProtocolError(ProtocolError(what))) => self.close(Close::Protocol(what), &mut out),
            Err(Stop::Close(close)) => self.close(close, &mut out),
        }
        if self.phase == Phase::Live {
            self.config.proceed(now, self.members.applied(), local, &mut out);
            self.freshness.advance(self.members.applied(), || member_root(local));
        }
        out
    }

    fn close(&mut self, close: Close, out: &mut Vec<Effect>) {
        if self.phase != Phase::Closed {
            self.phase = Phase::Closed;
            out.push(Effect::Close(close));
        }
    }

    fn event(&mut self, now: u64, input: Input, local: &dyn LocalState, out: &mut Vec<Effect>) {
        match input {
            // Handled by the caller.
            Input::Received(_) => {}
            Input::Connected(facts) => self.connected(now, facts, local, out),
            Input::Applied { version, root, timings, not_live } => {
                self.config.done(version, root, timings, &not_live, out);
            }
            Input::Refused { version, root, code, message, leaves, transient } => {
                let leaves = leaves.iter().take(limits::QUARANTINED).map(wire::raw).collect();
                let code = wire::truncate(code, 64);
                let message = wire::truncate(message, limits::TEXT);
                let refused = Refused { code, message, leaves, transient, ..Refused::default() };
                self.config.refused(refused, version, root, out);
            }
            Input::MembersApplied { seq, root } => {
                let advanced = self.members.done(seq);
                self.acknowledge(advanced, root, local, out);
            }
            Input::MembersBaseUnknown { set } => {
                let set_name = set.to_string();
                send(ToController::MembersResync(MembersResync { set_name }), out);
            }
            Input::MembersRefused { seq, set, code, message } => {
                let code = wire::truncate(code, 64);
                let message = wire::truncate(message, limits::TEXT);
                send(
                    ToController::MembersRefused(MembersRefused { seq, set_name: set.to_string(), code, message }),
                    out,
                );
            }
            Input::ProxyDown(is_down) => {
                self.proxy_down = is_down;
                self.reply(None, local, out);
            }
            Input::Traffic(sample) if self.phase == Phase::Live => self.reply(Some(sample), local, out),
            Input::Traffic(_) => {}
            Input::NotLiveChanged(not_live) => self.config.send_ack(&not_live, out),
            Input::LocalStateChanged if self.phase == Phase::Live => {
                self.config.compare(now, local);
                send_member_buckets(local, out);
            }
            Input::LocalStateChanged => {}
            Input::Tick => {
                if self.phase != Phase::New && now >= self.silent_at() {
                    self.close(Close::Silent, out);
                }
            }
        }
    }

    fn connected(&mut self, now: u64, facts: HelloFacts, local: &dyn LocalState, out: &mut Vec<Effect>) {
        if self.phase != Phase::New {
            return;
        }
        #[cfg(all(feature = "skew", debug_assertions))]
        let facts = HelloFacts { schema_version: facts.schema_version + u32::from(crate::skew::is_newer()), ..facts };
        self.phase = Phase::Waiting;
        self.last_received = now;
        self.config.connected(facts.highest_epoch, facts.applied);
        let root = local.tree().current_root();
        self.hello_root = Some(root);
        let served = facts.served.iter().map(|&(root, age_ms)| ServedRoot { root: root.0.to_vec().into(), age_ms });
        send(
            ToController::Hello(Hello {
                protocol_min: limits::protocol().0,
                protocol_max: limits::protocol().1,
                schema_version: facts.schema_version,
                boot_id: facts.boot_id,
                highest_epoch: facts.highest_epoch,
                applied: facts.applied.map(Version::to_wire),
                applied_root: facts.applied.map(|_| wire::raw(&root)).unwrap_or_default(),
                member_root: wire::raw(&member_root(local)),
                quarantined: facts.quarantined.iter().take(limits::QUARANTINED).map(wire::raw).collect(),
                scalwsd_version: facts.scalwsd_version,
                scalwsd_state: facts.scalwsd_state,
                served: served.collect(),
                lacks_rate_limit_store: facts.lacks_rate_limit_store,
            }),
            out,
        );
    }

    fn acknowledge(&mut self, advanced: Option<u64>, root: Digest, local: &dyn LocalState, out: &mut Vec<Effect>) {
        if let Some(seq) = advanced {
            send(ToController::MembersAck(MembersAck { seq }), out);
        }
        if self.members.differs(root) {
            send_member_buckets(local, out);
        }
    }

    fn receive(
        &mut self,
        now: u64,
        message: ControllerMessage,
        local: &dyn LocalState,
        out: &mut Vec<Effect>,
    ) -> Result<(), Stop> {
        if self.phase == Phase::New {
            return Err(ProtocolError("a message before Hello").into());
        }
        let message = message.message.ok_or(ProtocolError("an empty or unknown message"))?;
        let live = self.phase == Phase::Live;
        match message {
            FromController::Welcome(welcome) => self.welcome(now, &welcome, local, out),
            FromController::Standby(standby) => {
                self.phase = Phase::Waiting;
                self.set_heartbeat(standby.heartbeat_ms);
                Ok(())
            }
            FromController::NotLeader(to) => {
                let address = wire::truncate(to.leader_address, limits::LEADER_ADDRESS);
                let leader_address = Some(address).filter(|address| !address.is_empty());
                Err(Stop::Close(Close::NotLeader { leader_address, retry_ms: u64::from(to.retry_ms) }))
            }
            FromController::Superseded(_) => Err(Stop::Close(Close::Superseded)),
            FromController::Unsupported(unsupported) if unsupported.what == "epoch" => {
                Err(Stop::Close(Close::EpochRejected))
            }
            FromController::Unsupported(unsupported) => {
                Err(Stop::Close(Close::Unsupported { what: wire::truncate(unsupported.what, 256) }))
            }
            FromController::RetryAfter(retry) => Err(Stop::Close(Close::RetryAfter { ms: u64::from(retry.ms) })),
            FromController::Unsure(_) => {
                self.freshness = Freshness::Stale;
                out.push(Effect::LeaderUnsure);
                Ok(())
            }
            FromController::Heartbeat(heartbeat) => self.heartbeat(now, &heartbeat, local, out),
            _ if !live => Err(ProtocolError("a push before Welcome").into()),
            FromController::Begin(begin) => self.config.begin(&begin, now, local, out),
            FromController::Chunk(chunk) => self.config.chunk(&chunk),
            FromController::Commit(commit) => self.config.commit(&commit, now, local, out),
            FromController::Abort(abort) => {
                self.config.abort(abort.transfer);
                Ok(())
            }
            FromController::MembersBatch(batch) => {
                self.config.fence(batch.epoch, out)?;
                if batch.remaining > 0 {
                    // Heartbeats wait behind the other parts.
                    send(ToController::MembersAck(MembersAck { seq: self.members.applied() }), out);
                }
                let updates = self.members.take_batch(batch)?;
                out.reserve(updates.len());
                for decoded in updates {
                    self.decoded(decoded, local, out);
                }
                Ok(())
            }
            FromController::ViewQuery(query) => {
                out.push(Effect::Query(query));
                Ok(())
            }
            FromController::SendBuckets(_) => {
                self.config.send_buckets();
                Ok(())
            }
            FromController::SendMemberBuckets(_) => {
                send_member_buckets(local, out);
                Ok(())
            }
            FromController::SendMemberSets(request) => {
                send_member_sets(wire::bucket_numbers(&request.buckets)?, self.sets_per_page, local, out);
                Ok(())
            }
        }
    }

    fn decoded(&mut self, decoded: Decoded, local: &dyn LocalState, out: &mut Vec<Effect>) {
        match decoded {
            Decoded::Change(member_lane::Change { seq, set, change, digest }) => {
                out.push(Effect::Members { seq, set, change, digest })
            }
            Decoded::Rejection { seq, set, why } => {
                let code = rejection::INVALID_MEMBERS.to_owned();
                let message = why.to_owned();
                send(
                    ToController::MembersRefused(MembersRefused { seq, set_name: set.to_string(), code, message }),
                    out,
                );
                let advanced = self.members.settle(seq);
                self.acknowledge(advanced, member_root(local), local, out);
            }
        }
    }

    fn welcome(
        &mut self,
        now: u64,
        welcome: &Welcome,
        local: &dyn LocalState,
        out: &mut Vec<Effect>,
    ) -> Result<(), Stop> {
        let target = welcome.target.as_ref().ok_or(ProtocolError("Welcome without a target"))?;
        let root = wire::digest(&target.root)?;
        let member_root = wire::digest(&welcome.member_root)?;
        let (lowest, highest) = limits::protocol();
        if !(lowest..=highest).contains(&welcome.protocol) {
            return Err(ProtocolError("Welcome selects a protocol version that Hello did not offer").into());
        }
        self.config.fence(welcome.epoch, out)?;
        let version = Version::new(welcome.epoch, target.generation);
        let beyond = |applied: &Version| version < *applied;
        if let Some(applied) = self.config.applied().filter(beyond) {
            return Err(Stop::Close(Close::Fenced { got: version, seen: applied }));
        }
        self.set_heartbeat(welcome.heartbeat_ms);
        self.phase = Phase::Live;
        self.api_server_unavailable = false;
        self.freshness = Freshness::welcomed(member_root, local.members());
        out.push(Effect::Welcomed { version, root });
        // The controller would otherwise compute its delta from the stale root in Hello.
        if self.hello_root.take().is_some_and(|hello| hello != local.tree().current_root()) {
            self.config.send_buckets();
        }
        self.config.target(version, root, true, now, local);
        Ok(())
    }

    fn set_heartbeat(&mut self, ms: u32) {
        self.heartbeat_ms = u64::from(ms).clamp(HEARTBEAT_RANGE.0, HEARTBEAT_RANGE.1);
    }

    fn heartbeat(
        &mut self,
        now: u64,
        heartbeat: &Heartbeat,
        local: &dyn LocalState,
        out: &mut Vec<Effect>,
    ) -> Result<(), Stop> {
        self.api_server_unavailable = heartbeat.api_server_unavailable;
        if self.phase == Phase::Live
            && let Some(target) = heartbeat.target.as_ref()
        {
            self.config.fence(heartbeat.epoch, out)?;
            let root = wire::digest(&target.root)?;
            self.config.target(Version::new(heartbeat.epoch, target.generation), root, false, now, local);
            let expected =
                if heartbeat.member_root.is_empty() { None } else { Some(wire::digest(&heartbeat.member_root)?) };
            self.members.expect(heartbeat.member_seq, expected)?;
            self.freshness.heartbeat(heartbeat.member_seq, expected.is_some());
            if self.members.differs(member_root(local)) {
                send_member_buckets(local, out);
            }
            out.extend(heartbeat.sample_traffic.then_some(Effect::SampleTraffic));
        }
        self.reply(None, local, out);
        Ok(())
    }

    fn reply(&self, sample: Option<TrafficSample>, local: &dyn LocalState, out: &mut Vec<Effect>) {
        let reply = HeartbeatReply {
            applied: self.config.applied().map(Version::to_wire),
            root: wire::raw(&local.tree().current_root()),
            member_seq: self.members.applied(),
            member_root: wire::raw(&member_root(local)),
            proxy_down: self.proxy_down,
            traffic: sample.map(wire::traffic),
            applying: self.config.is_applying(),
        };
        send(ToController::HeartbeatReply(reply), out);
    }
}

fn send(message: ToController, out: &mut Vec<Effect>) {
    out.push(Effect::Send(wire::to_controller(message)));
}

fn member_root(local: &dyn LocalState) -> Digest {
    local.members().current_root()
}

fn send_member_buckets(local: &dyn LocalState, out: &mut Vec<Effect>) {
    let digests = local.members().current_buckets();
    send(ToController::MemberBuckets(MemberBuckets { bucket_digests: wire::raw_all(&digests) }), out);
}

/// Lists the sets in these buckets, in messages of bounded size.
fn send_member_sets(buckets: &[u8], per_page: usize, local: &dyn LocalState, out: &mut Vec<Effect>) {
    let sets = buckets.iter().flat_map(|number| {
        let mut sets = Vec::new();
        local.members().for_each_leaf(*number, &mut |key, digest| {
            sets.push(MemberSet { name: key.name().into_owned(), digest: wire::raw(&digest) });
        });
        sets
    });
    let mut sets = sets.peekable();
    loop {
        let part = wire::take_list(&mut sets, per_page);
        let last = sets.peek().is_none();
        send(ToController::MemberSets(MemberSets { sets: part, last }), out);
        if last {
            break;
        }
    }
}
