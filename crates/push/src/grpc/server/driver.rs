//! Drives one session: its connection, its stream and its timer, all on one task.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::{Duration, SystemTime};

use pki::AgentIdentity;
use proto::v1::ControllerMessage;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep};

use super::accept::ClientCertificate;
use super::handler::{Lane, SessionHandler, Welcome};
use super::rate_limit::MessageLimit;
use super::read_delay::ReadDelay;
use super::registry::{Registered, Sessions};
use super::shared_fleet::{SharedFleet, Subscription};
use super::signal::{CONNECTION, FLEET, REVOKED, STREAM, SUPERSEDED, TIMER, TURNS};
use super::sync_stream::{Closed, Http2, SyncStream};
use super::tenant_budget::MemoryCharge;
use super::ticket_keys::{FleetKeys, KeySubscription};
use crate::fleet::Fleet;
use crate::grpc::framing;
use crate::grpc::stream::WRITE_BYTES;
use crate::server_session::measure::Measurement;
use crate::server_session::{Agent, Close, Event, Input, Role, ServerSession};

/// Minimum interval between ticks. A deadline stays due while the peer blocks writes.
const TICK: Duration = Duration::from_millis(50);
/// A session yields once it has sent this many member updates. If each caught up at once, the last of thousands would
/// wait so long for its turn that its agent would miss the heartbeats and reconnect.
const UPDATES_PER_POLL: u64 = 128;

/// How long a session handles messages in one turn, and after its connection has closed.
const READ_TIME: Duration = Duration::from_millis(2);
const LAST_READ_TIME: Duration = Duration::from_millis(100);

/// The state that all sessions of a listener share.
pub(super) struct Listener<H> {
    pub(super) handler: Arc<H>,
    pub(super) sessions: Arc<Sessions>,
    pub(super) ticket_keys: FleetKeys,
    pub(super) read_delay: ReadDelay,
    /// The origin of the sessions' clock.
    pub(super) started: Instant,
}

impl<H> Listener<H> {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    pub(super) async fn expire_ticket_keys(&self) -> Infallible {
        loop {
            // An expired key is not used, even before it is destroyed.
            tokio::time::sleep(Duration::from_secs(10)).await;
            self.ticket_keys.expire(self.now_ms());
        }
    }
}

/// A session and the role that it last received.
struct SessionState {
    session: ServerSession,
    role: watch::Receiver<Role>,
    last_role: Role,
}

impl SessionState {
    /// Passes the current role to the session. The fleet must be locked: the role changes before the epoch is raised,
    /// so no message of the new epoch is sent under the old role.
    fn sync_role(&mut self, still_leads: bool, now: u64, fleet: &mut Fleet) -> Vec<Event> {
        let role = role_now(&self.role, still_leads);
        if role == self.last_role {
            return Vec::new();
        }
        self.last_role = role.clone();
        self.session.step(now, Input::Role(role), fleet)
    }
}

/// Returns the role, treating an expired leadership as [`Role::Unsure`].
fn role_now(role: &watch::Receiver<Role>, still_leads: bool) -> Role {
    let role = role.borrow();
    if *role == Role::Leading && !still_leads { Role::Unsure } else { role.clone() }
}

/// Connects a session to its stream, its fleet and the handler.
pub(super) struct Driver<H: SessionHandler> {
    listener: Arc<Listener<H>>,
    agent: AgentIdentity,
    context: H::Context,
    fleet: SharedFleet,
    state: SessionState,
    stream: SyncStream,
    registered: Registered,
    subscription: Subscription,
    ticket_keys: KeySubscription,
    connection_waker: Waker,
    stream_waker: Waker,
    timer_waker: Waker,
    timer: Pin<Box<Sleep>>,
    next_tick: Instant,
    /// A stream must not outlive the certificate that opened it.
    expires: Option<Instant>,
    rate_limit: MessageLimit,
    throttled_until: Option<Instant>,
    /// The number of messages sent to the agent.
    sent: u64,
    /// The part of the listener's read delay that the session knows of.
    delay_ms: u64,
}

impl<H: SessionHandler> Driver<H> {
    pub(super) fn new(
        listener: Arc<Listener<H>>,
        verified: ClientCertificate,
        welcome: Welcome<H::Context>,
        stream: SyncStream,
    ) -> Driver<H> {
        let ClientCertificate { identity: agent, not_after } = verified;
        let Welcome { fleet, name, context } = welcome;

        // Register before reading the role so that no change is missed.
        let registered = listener.sessions.begin(&agent);
        let handler = &listener.handler;
        let signal = &registered.signal;
        let now = Instant::now();

        let role = handler.role();
        let last_role = role_now(&role, handler.still_leads());
        let authenticated = Agent { uid: agent.uid.as_str().into(), name };
        let session = ServerSession::new(authenticated, last_role.clone(), listener.now_ms())
            .with_heartbeat(handler.heartbeat_ms());

        // The first turn registers each waker.
        signal.notify(CONNECTION | STREAM | TIMER);
        Driver {
            state: SessionState { session, role, last_role },
            subscription: fleet.subscribe(&agent.uid, signal),
            ticket_keys: listener.ticket_keys.subscribe(&agent.fleet),
            connection_waker: signal.waker(CONNECTION),
            stream_waker: signal.waker(STREAM),
            timer_waker: signal.waker(TIMER),
            timer: Box::pin(tokio::time::sleep_until(now)),
            next_tick: now,
            expires: now.checked_add(not_after.duration_since(SystemTime::now()).unwrap_or_default()),
            rate_limit: MessageLimit::new(now),
            throttled_until: None,
            sent: 0,
            delay_ms: listener.read_delay.total_ms(listener.now_ms()),
            listener,
            agent,
            context,
            fleet,
            stream,
            registered,
        }
    }

    /// Runs the session until it is closed.
    pub(super) fn poll(&mut self, http2: &mut Http2, context: &mut Context<'_>) -> Poll<()> {
        let updates_before = self.state.session.member_updates_sent();
        for _ in 0..TURNS {
            let ready = ready!(self.registered.signal.poll_take(context));
            if let Err(close) = self.turn(http2, ready) {
                self.step(Input::Ended(close));
            }

            // Only a closed session has no deadline.
            let Some(deadline) = self.state.session.deadline() else { return Poll::Ready(()) };
            let has_fired = ready & TIMER != 0;
            self.arm(deadline, has_fired);

            let has_flushed = ready & CONNECTION != 0;
            if has_flushed && self.state.session.member_updates_sent() > updates_before + UPDATES_PER_POLL {
                break;
            }
        }

        // Yield to the other tasks, and continue afterwards.
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Charges the session's memory. Returns `Ready` if it does not fit, and the session must end.
    pub(super) fn charge(&mut self, memory: &mut MemoryCharge) -> Poll<()> {
        let buffered = self.stream.buffer_frames(&mut Context::from_waker(&self.stream_waker));
        if memory.resize(buffered + self.state.session.held_bytes()) {
            return Poll::Pending;
        }
        tracing::warn!(
            fleet = %self.agent.fleet,
            repeats = true,
            "the agents of a namespace's Gateways exceed their memory budget; closing a stream"
        );
        Poll::Ready(())
    }

    /// Closes the session if it is still open, unregisters it and returns its stream.
    pub(super) fn into_stream(mut self) -> SyncStream {
        if self.state.session.closed().is_none() {
            self.step(Input::Ended(Close::Gone));
        }
        self.stream
    }

    /// Handles the signals in `ready`. An error ends the session.
    fn turn(&mut self, http2: &mut Http2, ready: u8) -> Result<(), Close> {
        if ready & REVOKED != 0 {
            return Err(Close::Revoked);
        }
        if ready & SUPERSEDED != 0 {
            self.step(Input::Supersede);
        }

        // The timer also fires when the rate limit allows the next message.
        if ready & (STREAM | TIMER) != 0 {
            self.read(READ_TIME).map_err(|Closed| Close::Gone)?;
        }
        if ready & TIMER != 0 {
            self.tick()?;
        }

        // Any other signal may have given the session something to send.
        if ready != CONNECTION {
            let is_blocked = self.write().map_err(|Closed| Close::Gone)?.is_pending();
            if is_blocked && ready & FLEET != 0 {
                // The role may have changed.
                self.step(Input::FleetChanged);
            }
        }

        if ready & CONNECTION != 0 && self.poll_connection(http2).is_ready() {
            // Messages that arrived before the connection closed still count.
            let _ = self.read(LAST_READ_TIME);
            return Err(Close::Gone);
        }
        Ok(())
    }

    /// Runs the session's timers, unless the agent's certificate has expired.
    fn tick(&mut self) -> Result<(), Close> {
        let now = Instant::now();
        if self.expires.is_some_and(|at| now >= at) {
            return Err(Close::Expired);
        }

        self.next_tick = now + TICK;
        self.discount_delay();
        self.step(Input::Tick);
        Ok(())
    }

    fn discount_delay(&mut self) {
        let now = self.listener.now_ms();
        let added = self.listener.read_delay.total_ms(now).saturating_sub(self.delay_ms);
        self.delay_ms += added;
        self.state.session.discount_delay(now, added);
    }

    /// Reads from and writes to the socket until the connection closes. Further requests are dropped, which resets
    /// them.
    fn poll_connection(&self, http2: &mut Http2) -> Poll<()> {
        while let Some(Ok(_)) = ready!(http2.poll_accept(&mut Context::from_waker(&self.connection_waker))) {}
        Poll::Ready(())
    }

    /// Passes the agent's messages to the session, as far as the rate limit and `time` allow.
    fn read(&mut self, time: Duration) -> Result<(), Closed> {
        let now = Instant::now();
        // Each update of a batch may need a response of its own.
        let sent = self.sent + self.state.session.member_updates_sent();

        loop {
            self.throttled_until = self.rate_limit.until(now, sent);
            if self.throttled_until.is_some() {
                break;
            }
            let Poll::Ready(mut message) = self.stream.poll_message(&mut Context::from_waker(&self.stream_waker))?
            else {
                return Ok(());
            };
            self.rate_limit.on_message(now, sent);

            self.ticket_keys.receive(&mut message, self.listener.now_ms());
            if let Some(measurement) = Measurement::of(&message) {
                self.listener.handler.measure(&self.context, self.registered.number, measurement);
            }
            self.step(Input::Received(message));
            if let Some(report) = self.state.session.take_report() {
                self.listener.handler.view_report(&self.agent, &self.context, report);
            }

            if now.elapsed() >= time {
                self.registered.signal.notify(STREAM);
                break;
            }
        }

        self.stream.buffer_frames(&mut Context::from_waker(&self.stream_waker));
        Ok(())
    }

    /// Sends all ready messages. Each is built only when the stream can accept it; until then this returns `Pending`.
    fn write(&mut self) -> Result<Poll<()>, Closed> {
        while self.stream.poll_writable(&mut Context::from_waker(&self.stream_waker))?.is_ready() {
            let mut messages = Vec::new();
            let mut may_have_keys = false;
            while messages.len() < WRITE_BYTES
                && let Some(mut message) = self.next_message()
            {
                self.sent += 1;
                self.ticket_keys.attach(&mut message, self.listener.now_ms());
                let lane = Lane::of(&message);
                may_have_keys |= lane == Lane::Configuration || !message.ticket_keys.is_empty();
                self.listener.handler.sent(lane, framing::encode(&message, &mut messages));
            }

            let is_last = messages.len() < WRITE_BYTES;
            if !messages.is_empty() {
                self.stream.send(messages, may_have_keys)?;
            }
            if is_last {
                return Ok(Poll::Ready(()));
            }
        }
        Ok(Poll::Pending)
    }

    fn next_message(&mut self) -> Option<ControllerMessage> {
        let Driver { listener, fleet, state, subscription, .. } = self;
        let (role_events, push, mut message) = fleet.change(|fleet| {
            let now = listener.now_ms();
            let role_events = state.sync_role(listener.handler.still_leads(), now, fleet);
            state.session.set_api_server_unavailable(listener.handler.is_api_server_unavailable());
            let message = state.session.poll(now, fleet);
            let message = message.or_else(|| state.session.send_query(subscription.take_query()?));
            subscription.set_queryable(state.session.is_queryable());
            // The lock orders this before the next change, which reads it.
            subscription.set_interest(state.session.interest());
            let push = message.as_ref().and_then(|message| state.session.push_of(message, fleet));
            (role_events, push, message)
        });

        // Events and pushes must be reported with no fleet locked.
        let events = self.state.session.take_events();
        self.report(role_events);
        self.report(events);
        if let (Some(push), Some(message)) = (push, &mut message) {
            let traceparent = self.listener.handler.push_started(&self.context, self.registered.number, push);
            message.traceparent = traceparent.unwrap_or_default();
        }
        message
    }

    fn step(&mut self, input: Input) {
        let Driver { listener, fleet, state, .. } = self;
        let (role_events, events) = fleet.change(|fleet| {
            let now = listener.now_ms();
            let role_events = state.sync_role(listener.handler.still_leads(), now, fleet);
            let events = state.session.step(now, input, fleet);
            (role_events, events)
        });

        self.report(role_events);
        self.report(events);
    }

    fn report(&self, events: Vec<Event>) {
        for event in events {
            self.listener.handler.event(&self.agent, &self.context, self.registered.number, event);
        }
    }

    /// Sets the timer if it has fired or would be late. An early tick is harmless and cheaper than a reset per message.
    fn arm(&mut self, deadline_ms: u64, has_fired: bool) {
        let tick = (self.listener.started + Duration::from_millis(deadline_ms)).max(self.next_tick);
        let due = [self.expires, self.throttled_until].into_iter().flatten().fold(tick, Instant::min);
        if has_fired || due < self.timer.deadline() {
            self.timer.as_mut().reset(due);
            if self.timer.as_mut().poll(&mut Context::from_waker(&self.timer_waker)).is_ready() {
                self.registered.signal.notify(TIMER);
            }
        }
    }
}
