//! Serves the push stream, with one session per authenticated agent.

pub mod accept;
mod auth_layer;
pub mod enroll;
mod rate_limit;
mod registry;
mod shared_fleet;
mod signal;
pub mod unauthenticated;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

use futures_util::Stream;
use parking_lot::{Mutex, MutexGuard};
use prost::Message as _;
use proto::v1::controller_message::Message;
use proto::v1::push_server::{Push, PushServer};
use proto::v1::{AgentMessage, ControllerMessage};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use tower::Layer;

use super::{CONNECTION_WINDOW, HEADERS, PING, PING_TIMEOUT, STREAM_WINDOW};
use crate::fleet::Fleet;
use crate::grpc::tls::TlsSlot;
use crate::limits;
use crate::server_session::measure::{self, Measurement};
use crate::server_session::{Agent, Close, Event, Input, Role, ServerSession};
use accept::{ClientCertificate, Limits, Peer, accept};
use auth_layer::{AllowOnly, Guarded};
use pki::AgentIdentity;
use rate_limit::MessageLimit;
use registry::{DEADLINE, REVOKED, ROLE, Registered, SUPERSEDED, Sessions, WRITTEN};
use shared_fleet::Subscription;
use signal::Signal;

pub use auth_layer::Method;
pub use shared_fleet::SharedFleet;

/// Maximum concurrent streams per connection. An agent needs one.
const STREAMS: u32 = 2;
/// How long a closed session may take to write its last message before the connection is aborted.
const GRACE: Duration = Duration::from_secs(2);

/// Minimum interval between ticks of a session.
const TICK: Duration = Duration::from_millis(50);

/// The result of admitting an agent.
#[derive(Clone, Debug)]
pub struct Welcome<P> {
    /// The agent's fleet.
    pub fleet: SharedFleet,
    /// The agent's name in status and logs.
    pub name: String,
    /// Handler data that is passed back with each event.
    pub context: P,
}

/// The controller's callbacks for authorizing agents and observing their sessions.
pub trait SessionHandler: Send + Sync + 'static {
    /// Data that the handler attaches to a session.
    type Context: Send + Sync + 'static;

    /// Authorizes an authenticated agent. Returns `None` to deny it, for example if its fleet or pod does not exist.
    fn admit(&self, agent: &AgentIdentity) -> Option<Welcome<Self::Context>>;

    /// Returns whether an admitted agent is still authorized. Called every 2 s; `false` closes the session.
    fn is_authorized(&self, agent: &AgentIdentity) -> bool {
        let _ = agent;
        true
    }

    /// Returns a receiver for the controller's role.
    fn role(&self) -> watch::Receiver<Role>;

    /// Returns whether [`Role::Leading`] is still valid by the clock. A paused process can resume after its Lease
    /// expired and before the role is updated.
    fn still_leads(&self) -> bool {
        true
    }

    /// Returns the heartbeat interval for a new stream, which is clamped to [`limits::HEARTBEAT_RANGE_MS`].
    fn heartbeat_ms(&self) -> u64 {
        limits::HEARTBEAT_MS
    }

    /// Handles a session event. `session` distinguishes sessions of one agent. Called in order with the session locked
    /// and no fleet locked, so it must not block.
    fn event(&self, agent: &AgentIdentity, context: &Self::Context, session: u64, event: Event);

    /// Records the start of a push and returns its W3C `traceparent` if it is traced. Called like [`Self::event`].
    fn push_started(&self, context: &Self::Context, session: u64, push: measure::Push) -> Option<String> {
        let _ = (context, session, push);
        None
    }

    /// Records a measurement from an agent's message, before the message's events. No lock is held.
    fn measure(&self, context: &Self::Context, session: u64, measurement: Measurement) {
        let _ = (context, session, measurement);
    }

    /// Counts an outgoing message. `bytes` excludes gRPC and TLS framing. No lock is held.
    fn sent(&self, lane: Lane, bytes: usize) {
        let _ = (lane, bytes);
    }
}

/// The category of a message to an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Configuration transfers, including their secrets.
    Configuration,
    /// Member sets.
    Members,
    /// Control messages, such as Welcome, Heartbeat and Abort.
    Session,
}

impl Lane {
    fn of(message: &ControllerMessage) -> Lane {
        match message.message {
            // Abort carries no configuration.
            Some(Message::Begin(_) | Message::Chunk(_) | Message::Commit(_)) => Lane::Configuration,
            Some(Message::Members(_) | Message::Drop(_)) => Lane::Members,
            _ => Lane::Session,
        }
    }
}

/// A fatal error of a listener.
#[derive(Debug, thiserror::Error)]
#[error("the gRPC server failed: {0}")]
pub struct ServeError(#[from] tonic::transport::Error);

/// Serves agents until `shutdown`.
pub async fn serve<H: SessionHandler>(
    listener: TcpListener,
    tls: TlsSlot,
    limits: Limits,
    handler: Arc<H>,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), ServeError> {
    let sessions = Arc::new(Sessions::default());
    let role = sessions.clone().watch_role(handler.role());
    let reauthorize = sessions.clone().reauthorize(Arc::clone(&handler));
    let service = Service { handler, sessions, clock: Clock(Instant::now()) };
    let service =
        PushServer::new(service).max_decoding_message_size(limits::MESSAGE).max_encoding_message_size(limits::MESSAGE);
    let routes = tonic::service::Routes::new(service);
    tokio::select! {
        served = serve_on(listener, tls, limits, AllowOnly(Method::Sync), None, routes, shutdown) => served,
        never = role => match never {},
        never = reauthorize => match never {},
    }
}

/// Runs either listener, with the authorization layer around all routes.
async fn serve_on(
    listener: TcpListener,
    tls: TlsSlot,
    limits: Limits,
    only: AllowOnly,
    max_age: Option<Duration>,
    routes: tonic::service::Routes,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), ServeError>
where
    AllowOnly: Layer<tonic::service::Routes, Service = Guarded<tonic::service::Routes>>,
{
    let (ready, connections) = mpsc::channel(64);
    let mut server = tonic::transport::Server::builder();
    if let Some(max) = max_age {
        server = server.max_connection_age(max).max_connection_age_grace(max);
    }
    let server = server
        .http2_keepalive_interval(Some(PING))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_concurrent_streams(STREAMS)
        .http2_max_header_list_size(HEADERS)
        .layer(only)
        .add_routes(routes)
        .serve_with_incoming(ReceiverStream::new(connections));
    tokio::select! {
        served = server => Ok(served?),
        () = accept(listener, tls, limits, ready) => Ok(()),
        () = shutdown => Ok(()),
    }
}

/// Milliseconds since the server started.
#[derive(Clone, Copy)]
struct Clock(Instant);

impl Clock {
    fn now(self) -> u64 {
        u64::try_from(self.0.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn at(self, ms: u64) -> tokio::time::Instant {
        tokio::time::Instant::from_std(self.0 + Duration::from_millis(ms))
    }
}

/// Writer signal: there may be a message to send.
const WRITE: u8 = 1;

struct Service<H> {
    handler: Arc<H>,
    sessions: Arc<Sessions>,
    clock: Clock,
}

/// State shared by a session's reader and writer. Lock the session before the fleet.
struct Shared<H: SessionHandler> {
    handler: Arc<H>,
    agent: AgentIdentity,
    context: H::Context,
    number: u64,
    fleet: SharedFleet,
    state: Mutex<SessionState>,
    clock: Clock,
    /// The number of messages sent to the agent.
    sent: AtomicU64,
    writer: Arc<Signal>,
    reader: Arc<Signal>,
    /// The reader's current deadline in milliseconds. Accessed only with the session locked.
    armed: AtomicU64,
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

impl<H: SessionHandler> Shared<H> {
    /// Reports events under the session lock to keep them in order.
    fn step(&self, input: Input) {
        let mut state = self.lock();
        let events = self.fleet.with(|fleet| {
            let now = self.clock.now();
            let mut events = state.sync_role(self.handler.still_leads(), now, fleet);
            events.extend(state.session.step(now, input, fleet));
            events
        });
        self.report(events);
        let wake = state.session.take_wakeup();
        drop(state);
        if wake {
            self.writer.notify(WRITE);
        }
    }

    fn poll(&self) -> (Option<ControllerMessage>, bool) {
        let mut state = self.lock();
        let (events, push, mut message) = self.fleet.with(|fleet| {
            let now = self.clock.now();
            let events = state.sync_role(self.handler.still_leads(), now, fleet);
            let message = state.session.poll(now, fleet);
            (events, message.as_ref().and_then(|message| state.session.push_of(message, fleet)), message)
        });
        self.report(events);
        let session = &mut state.session;
        self.report(session.take_events());
        if let (Some(push), Some(message)) = (push, &mut message) {
            message.traceparent = self.handler.push_started(&self.context, self.number, push).unwrap_or_default();
        }
        // Wake the reader only for an earlier deadline. Wake-ups are costly with thousands of agents.
        if session.deadline().is_none_or(|at| at < self.armed.load(Ordering::Relaxed)) {
            self.reader.notify(DEADLINE);
        }
        let closed = session.closed().is_some();
        drop(state);
        if let Some(message) = &message {
            self.sent.fetch_add(1, Ordering::Relaxed);
            self.handler.sent(Lane::of(message), message.encoded_len());
        }
        (message, closed)
    }

    /// Records and returns the reader's next deadline, or `None` if the session is closed.
    fn arm(&self) -> Option<u64> {
        let state = self.lock();
        let deadline = state.session.deadline();
        self.armed.store(deadline.unwrap_or(u64::MAX), Ordering::Relaxed);
        deadline
    }

    fn report(&self, events: Vec<Event>) {
        for event in events {
            self.handler.event(&self.agent, &self.context, self.number, event);
        }
    }

    fn lock(&self) -> MutexGuard<'_, SessionState> {
        self.state.lock()
    }
}

type Messages = Pin<Box<dyn Stream<Item = Result<ControllerMessage, Status>> + Send>>;

#[tonic::async_trait]
impl<H: SessionHandler> Push for Service<H> {
    type SyncStream = Messages;

    async fn sync(&self, request: Request<Streaming<AgentMessage>>) -> Result<Response<Messages>, Status> {
        let denied = || Status::permission_denied("not permitted");
        let (_, extensions, inbound) = request.into_parts();
        // The authorization layer guarantees both extensions. Fail closed regardless.
        let verified = extensions.get::<ClientCertificate>().cloned().ok_or_else(denied)?;
        let peer = extensions.get::<Peer>().cloned().ok_or_else(denied)?;
        let agent = verified.identity.clone();
        let Welcome { fleet, name, context } = self.handler.admit(&agent).ok_or_else(denied)?;
        // Register before reading the role so that no change is missed.
        let registered = self.sessions.begin(&agent);
        let role = self.handler.role();
        let authenticated = Agent { uid: agent.uid.as_str().into(), name };
        let now = self.clock.now();
        let last_role = role_now(&role, self.handler.still_leads());
        let session =
            ServerSession::new(authenticated, last_role.clone(), now).with_heartbeat(self.handler.heartbeat_ms());
        let shared = Arc::new(Shared {
            handler: Arc::clone(&self.handler),
            agent,
            context,
            number: registered.number,
            fleet,
            state: Mutex::new(SessionState { session, role, last_role }),
            clock: self.clock,
            sent: AtomicU64::new(0),
            writer: Arc::default(),
            reader: Arc::clone(&registered.reader),
            armed: AtomicU64::new(u64::MAX),
        });
        let subscription = shared.fleet.subscribe(&shared.writer, WRITE);
        let outbound: Messages =
            Box::pin(Outbound { shared: Arc::clone(&shared), quiet: false, _subscription: subscription });
        tokio::spawn(read(shared, inbound, registered, peer, verified.not_after));
        Ok(Response::new(outbound))
    }
}

/// The stream of messages to the agent. Each is built only when the connection can accept it.
struct Outbound<H: SessionHandler> {
    shared: Arc<Shared<H>>,
    /// Whether the last poll produced no message.
    quiet: bool,
    _subscription: Subscription,
}

impl<H: SessionHandler> Stream for Outbound<H> {
    type Item = Result<ControllerMessage, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        // The connection polls several times per message. Skip the locks unless signaled.
        let signal = self.shared.writer.poll_take(context).is_ready();
        if self.quiet && !signal {
            return Poll::Pending;
        }
        let (message, closed) = self.shared.poll();
        self.quiet = message.is_none();
        match message {
            Some(message) => Poll::Ready(Some(Ok(message))),
            None if closed => Poll::Ready(None),
            // `poll_take` registered the waker.
            None => Poll::Pending,
        }
    }
}

impl<H: SessionHandler> Drop for Outbound<H> {
    fn drop(&mut self) {
        self.shared.reader.notify(WRITTEN);
    }
}

/// Reads the agent's messages and drives the session's timers. Never waits for the writer.
async fn read<H: SessionHandler>(
    shared: Arc<Shared<H>>,
    mut inbound: Streaming<AgentMessage>,
    registered: Registered,
    peer: Peer,
    not_after: SystemTime,
) {
    // A stream must not outlive the certificate that opened it.
    let expiry = tokio::time::sleep(not_after.duration_since(SystemTime::now()).unwrap_or_default());
    tokio::pin!(expiry);
    // A deadline stays due while the writer is blocked by the peer, so throttle ticks to avoid spinning.
    let mut not_before = tokio::time::Instant::now();
    let timer = tokio::time::sleep_until(not_before);
    tokio::pin!(timer);
    let mut rate_limit = MessageLimit::new(not_before);
    let why = loop {
        // A closed session has no deadline.
        let Some(deadline) = shared.arm() else { break None };
        let tick = shared.clock.at(deadline).max(not_before);
        if timer.deadline() != tick || timer.is_elapsed() {
            timer.as_mut().reset(tick);
        }
        let sent = || shared.sent.load(Ordering::Relaxed);
        let throttled_until = rate_limit.until(tokio::time::Instant::now(), sent());
        tokio::select! {
            message = inbound.message(), if throttled_until.is_none() => match message {
                Ok(Some(message)) => {
                    rate_limit.on_message(tokio::time::Instant::now(), sent());
                    if let Some(measurement) = Measurement::of(&message) {
                        shared.handler.measure(&shared.context, shared.number, measurement);
                    }
                    shared.step(Input::Received(message));
                }
                Ok(None) | Err(_) => break Some(Close::Gone),
            },
            () = &mut timer => {
                not_before = tokio::time::Instant::now() + TICK;
                shared.step(Input::Tick);
            }
            // The async block creates the timer only if the branch is enabled.
            () = async { tokio::time::sleep_until(throttled_until.unwrap_or(not_before)).await }, if throttled_until.is_some() => {}
            signal = shared.reader.take() => {
                if signal & ROLE != 0 {
                    // Every step updates the role first.
                    shared.step(Input::FleetChanged);
                }
                if signal & SUPERSEDED != 0 {
                    shared.step(Input::Supersede);
                }
                if signal & REVOKED != 0 {
                    break Some(Close::Revoked);
                }
                if signal & WRITTEN != 0 {
                    break Some(Close::Gone);
                }
            }
            () = &mut expiry => break Some(Close::Expired),
        }
    };
    drop(registered);
    if let Some(why) = why {
        shared.step(Input::Ended(why));
    }
    // Give the peer time to read the last message and close, then abort the connection.
    let _ = tokio::time::timeout(GRACE, peer.gone.cancelled()).await;
    peer.abort.abort();
}
