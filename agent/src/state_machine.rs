//! Joins the push session and the core into one state machine without I/O, clock or randomness.
//!
//! The shipped driver, the simulation and the benchmarks all run this code. The caller passes each event to
//! [`Agent::handle`], then calls [`Agent::step`] and acts on each [`Output`] until there is none. Outputs are returned
//! one at a time so that nothing is acknowledged before the preceding writes have succeeded.

use std::collections::VecDeque;

use proxy_api::Digest;
use proxy_api::admin::codes;
use push::agent_session::{self as session, AgentMessage, AgentSession, Close, ControllerMessage, HelloFacts};
use push::{Stopwatch, Version, ViewQuery, limits};

use crate::core::{self, AgentCore, Effect, MemberChange, Report, ScalwsdState, VolumeImage};
use crate::served_roots::ServedRoots;

/// How long a new stream waits for [`Agent::is_ready_for_hello`].
pub const HELLO_WAIT_MS: u64 = 2_000;
/// Interval between read-backs.
const POLL_MS: u64 = 15_000;
/// Interval between read-backs while `scalwsd` reports environment errors, which it recovers from by itself.
const FAST_POLL_MS: u64 = 1_000;
/// Interval between comparisons of the member sets with those of `scalwsd`.
const COMPARE_MS: u64 = 60_000;

/// An event for [`Agent::handle`].
#[derive(Debug)]
pub enum Input {
    /// A stream to a controller is open and replaces the previous one. The agent sends Hello.
    Connected {
        /// Timeout for the first response to Hello.
        response_ms: u64,
    },
    /// The controller sent a message.
    Received(ControllerMessage),
    /// The stream closed.
    Disconnected,
    /// `scalwsd` stopped or resumed responding to health checks.
    ProxyHangs(bool),
    /// The result of [`Output::SampleTraffic`].
    Traffic(proxy_api::traffic::TrafficSample),
    /// An [`Effect`] completed, or the connection to `scalwsd` changed.
    Core(core::Input),
    /// [`Agent::deadline_ms`] has passed.
    Tick,
}

/// An action or notification from [`Agent::step`].
#[derive(Debug)]
pub enum Output<'a> {
    /// Perform this effect. Report a failed write before the next step. [`Effect::Report`] is informational.
    Core(Effect),
    /// Send this message to the controller.
    Send(AgentMessage),
    /// The session accepted a push and queued it for the core. Informational.
    Queued(&'a core::Input),
    /// The controller sent Welcome with this desired version and root.
    Welcomed(Version, Digest),
    /// The controller cannot access the Lease. Keep the stream and try other controller replicas.
    LeaderUnsure,
    /// Take a sample of the proxy's traffic and report it with [`Input::Traffic`]. A failure needs no report.
    SampleTraffic,
    /// Pass this query for traffic views to `scalwsd`, and its response to the stream.
    Query(ViewQuery),
    /// Close the stream, then report [`Input::Disconnected`].
    Close(Close),
}

#[derive(Debug)]
enum Job {
    Core(core::Input),
    Session(session::Input),
    Timers,
}

#[derive(Debug)]
struct Stream {
    session: AgentSession,
    stopwatch: Stopwatch,
    reported_proxy_down: bool,
}

#[derive(Debug, Default)]
struct Proxy {
    connected: bool,
    hangs: bool,
    version: String,
    schema: u32,
    lacks_rate_limit_store: bool,
}

/// The complete state of an agent.
#[derive(Debug)]
pub struct Agent {
    /// The volume and `scalwsd` state, for inspection. Inputs must go through [`Agent::handle`].
    pub core: AgentCore,
    /// The sizes for the next stream. Only the simulation changes them.
    pub sizes: limits::Sizes,
    boot_id: String,
    proxy: Proxy,
    served: ServedRoots,
    stream: Option<Stream>,
    jobs: VecDeque<Job>,
    core_effects: VecDeque<Effect>,
    session_effects: VecDeque<session::Effect>,
    poll_at: u64,
    compare_at: u64,
}

impl Agent {
    /// Restores an agent from its volume, as [`AgentCore::open`] does. The first outputs repair the volume.
    pub fn open(image: VolumeImage, boot_id: &str, now_ms: u64) -> Agent {
        let (core, effects) = AgentCore::open(image, boot_id);
        Agent {
            core,
            sizes: limits::Sizes::default(),
            boot_id: boot_id.to_owned(),
            proxy: Proxy::default(),
            served: ServedRoots::default(),
            stream: None,
            jobs: VecDeque::new(),
            core_effects: effects.into(),
            session_effects: VecDeque::new(),
            poll_at: now_ms + POLL_MS,
            compare_at: now_ms + COMPARE_MS,
        }
    }

    /// Returns whether `scalwsd` is connected and no push is in progress, so that Hello would be accurate.
    pub fn is_ready_for_hello(&self) -> bool {
        self.proxy.connected && self.core.is_settled()
    }

    /// Returns when the next [`Input::Tick`] is due.
    pub fn deadline_ms(&self) -> u64 {
        let session = self.stream.as_ref().and_then(|stream| stream.session.deadline());
        session.unwrap_or(u64::MAX).min(self.poll_at).min(self.compare_at)
    }

    /// Returns until when the member sets count as current, or `None` if they are stale.
    pub fn current_until_ms(&self) -> Option<u64> {
        self.stream.as_ref()?.session.current_until()
    }

    /// Returns until when a controller's report of an API server outage is valid, if there is one.
    pub fn outage_until_ms(&self) -> Option<u64> {
        self.stream.as_ref()?.session.outage_until()
    }

    /// Returns the trace ID of the transfer in progress, if it is traced.
    pub fn trace_id(&self) -> Option<&str> {
        self.stream.as_ref()?.stopwatch.trace_id()
    }

    /// Queues an event. Only [`Input::Core`] may be passed while outputs are pending.
    pub fn handle(&mut self, input: Input) {
        match input {
            Input::Connected { response_ms } => self.connect(response_ms),
            Input::Received(message) => self.jobs.push_back(Job::Session(session::Input::Received(message))),
            Input::Disconnected => self.disconnect(),
            Input::ProxyHangs(hangs) => self.proxy.hangs = hangs,
            Input::Traffic(sample) => self.jobs.push_back(Job::Session(session::Input::Traffic(sample))),
            Input::Tick => self.jobs.push_back(Job::Timers),
            Input::Core(input) => {
                self.observe_core_input(&input);
                self.jobs.push_back(Job::Core(input));
            }
        }
    }

    /// Updates the state outside the core, before the input is queued.
    fn observe_core_input(&mut self, input: &core::Input) {
        match input {
            core::Input::Up(config) => {
                self.proxy.connected = true;
                self.proxy.version = config.version.clone();
                self.proxy.schema = config.schema;
                self.proxy.lacks_rate_limit_store = !config.has_rate_limit_store;
            }
            core::Input::Down => self.proxy.connected = false,
            // The remaining effects for this file, including its ACK, depend on the failed write.
            core::Input::VolumeFailed { file, .. } => self.core_effects.retain(|e| e.file() != Some(*file)),
            _ => {}
        }
    }

    /// Returns the next output, or `None` when the agent is idle. `now_us` must come from a monotonic clock.
    pub fn step(&mut self, now_us: u64) -> Option<Output<'_>> {
        let now = now_us / 1_000;
        loop {
            if let Some(effect) = self.core_effects.pop_front() {
                if let Effect::Report(report) = &effect {
                    self.jobs.push_back(Job::Session(session_input(report.clone())));
                }
                return Some(Output::Core(effect));
            }
            if let Some(effect) = self.session_effects.pop_front() {
                return Some(self.session_output(effect, now_us));
            }

            // A job runs only after all effects of the previous one were returned.
            match self.jobs.pop_front().or_else(|| self.proxy_health_change()) {
                Some(Job::Core(input)) => self.core_effects = self.core.step(input).into(),
                Some(Job::Session(input)) => self.step_session(input, now_us),
                Some(Job::Timers) => self.fire_timers(now),
                None => {
                    self.observe_served_root(now);
                    if self.core.not_live().iter().any(|entry| codes::is_environment(&entry.code)) {
                        self.poll_at = self.poll_at.min(now + FAST_POLL_MS);
                    }
                    return None;
                }
            }
        }
    }

    /// Passes an input to the session, or discards it if the stream has closed.
    fn step_session(&mut self, mut input: session::Input, now_us: u64) {
        let Some(stream) = &mut self.stream else { return };
        let now = now_us / 1_000;

        match &mut input {
            session::Input::Received(message) => stream.stopwatch.received(message, now_us),
            session::Input::Connected(facts) => facts.served = self.served.ages(now),
            _ => {}
        }
        self.session_effects = stream.session.step(now, input, &self.core).into();
    }

    fn disconnect(&mut self) {
        if self.stream.take().is_some() {
            self.jobs.push_back(Job::Core(core::Input::StreamEnded));
        }
    }

    fn connect(&mut self, response_ms: u64) {
        self.disconnect();
        let session = AgentSession::new(limits::STAGING).with_sizes(&self.sizes).with_response_timeout(response_ms);
        self.stream = Some(Stream { session, stopwatch: Stopwatch::default(), reported_proxy_down: false });

        let facts = self.core.facts();
        self.jobs.push_back(Job::Session(session::Input::Connected(HelloFacts {
            boot_id: self.boot_id.clone(),
            schema_version: self.proxy.schema,
            highest_epoch: facts.highest_epoch,
            applied: facts.applied.map(|(version, _)| version),
            quarantined: facts.quarantined,
            scalwsd_version: self.proxy.version.clone(),
            scalwsd_state: facts.scalwsd.as_str().to_owned(),
            // Set in `step_session`, which knows the time.
            served: Vec::new(),
            lacks_rate_limit_store: self.proxy.lacks_rate_limit_store,
        })));
    }

    fn observe_served_root(&mut self, now: u64) {
        let facts = self.core.facts();
        let serves_all = facts.scalwsd == ScalwsdState::Ready && !self.proxy.hangs && self.core.not_live().is_empty();
        let served_root = if serves_all { facts.applied.map(|(_, root)| root) } else { None };
        self.served.observe(served_root, now);
    }

    fn fire_timers(&mut self, now: u64) {
        if now >= self.poll_at {
            self.poll_at = now + POLL_MS;
            self.jobs.push_back(Job::Core(core::Input::Poll));
        }
        if now >= self.compare_at {
            self.compare_at = now + COMPARE_MS;
            self.jobs.push_back(Job::Core(core::Input::Compare));
        }
        self.jobs.push_back(Job::Session(session::Input::Tick));
    }

    /// Returns a job that notifies the controller if `scalwsd` stopped or resumed serving the applied configuration.
    fn proxy_health_change(&mut self) -> Option<Job> {
        let stream = self.stream.as_mut()?;
        let facts = self.core.facts();
        let not_loaded = facts.applied.is_some() && facts.scalwsd == ScalwsdState::Starting;
        let down = facts.scalwsd == ScalwsdState::Down || not_loaded || self.proxy.hangs;
        if down == stream.reported_proxy_down {
            return None;
        }

        stream.reported_proxy_down = down;
        Some(Job::Session(session::Input::ProxyDown(down)))
    }

    /// Converts an effect of the session to an output. One that is meant for the core is also queued as a job.
    fn session_output(&mut self, effect: session::Effect, now_us: u64) -> Output<'_> {
        let input = match effect {
            session::Effect::Apply(transfer) => core::Input::Transfer(transfer),
            session::Effect::Adopt { version, root } => core::Input::Adopt { version, root },
            session::Effect::RecordEpoch(epoch) => core::Input::Epoch(epoch),
            session::Effect::Members { seq, set, change, digest } => {
                core::Input::Members(MemberChange { seq, set, change, digest })
            }
            session::Effect::Send(mut message) => {
                if let Some(stream) = &mut self.stream {
                    stream.stopwatch.stamp(&mut message, now_us);
                }
                return Output::Send(message);
            }
            session::Effect::Welcomed { version, root } => return Output::Welcomed(version, root),
            session::Effect::LeaderUnsure => return Output::LeaderUnsure,
            session::Effect::SampleTraffic => return Output::SampleTraffic,
            session::Effect::Query(query) => return Output::Query(query),
            session::Effect::Close(close) => return Output::Close(close),
        };

        self.jobs.push_back(Job::Core(input));
        let Some(Job::Core(input)) = self.jobs.back() else { unreachable!("a core job was just queued") };
        Output::Queued(input)
    }
}

fn session_input(report: Report) -> session::Input {
    match report {
        Report::Applied { version, root, timings, not_live } => {
            session::Input::Applied { version, root, timings, not_live }
        }
        Report::Refused { version, root, code, message, leaves, transient } => {
            session::Input::Refused { version, root, code: code.to_owned(), message, leaves, transient }
        }
        Report::NotLiveChanged(not_live) => session::Input::NotLiveChanged(not_live),
        Report::LocalStateChanged => session::Input::LocalStateChanged,
        Report::MembersApplied { seq, root } => session::Input::MembersApplied { seq, root },
        Report::MembersBaseUnknown { set } => session::Input::MembersBaseUnknown { set },
        Report::MembersRefused { seq, set, code, message } => {
            session::Input::MembersRefused { seq, set, code: code.to_owned(), message }
        }
    }
}
