//! Defines the callbacks through which the controller authorizes and observes sessions.

use pki::AgentIdentity;
use proto::v1::ControllerMessage;
use proto::v1::controller_message::Message;
use tokio::sync::watch;

use super::shared_fleet::SharedFleet;
use crate::server_session::measure::{self, Measurement};
use crate::server_session::{Event, Role};
use crate::{ViewReport, limits};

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

    /// Returns whether an agent is authorized. Called after its handshake, and then every 2 s; `false` closes its
    /// session.
    fn is_authorized(&self, agent: &AgentIdentity) -> bool {
        let _ = agent;
        true
    }

    /// Returns whether a tenant controls the agent's pod. Such agents share a budget of CPU time and memory per
    /// namespace.
    fn is_tenant(&self, agent: &AgentIdentity) -> bool {
        let _ = agent;
        false
    }

    /// Returns the number of agents that are connected or known to run. Called for each new connection.
    fn expected_agents(&self) -> usize {
        0
    }

    /// Returns a receiver for the controller's role.
    fn role(&self) -> watch::Receiver<Role>;

    /// Returns whether [`Role::Leading`] is still valid by the clock. A paused process can resume after its Lease
    /// expired and before the role is updated.
    fn still_leads(&self) -> bool {
        true
    }

    /// Returns whether the controller's requests fail because the API server is unreachable or too slow.
    fn is_api_server_unavailable(&self) -> bool {
        false
    }

    /// Returns the heartbeat interval for a new stream, which is clamped to [`limits::HEARTBEAT_RANGE_MS`].
    fn heartbeat_ms(&self) -> u64 {
        limits::HEARTBEAT_MS
    }

    /// Handles a session event. `session` distinguishes sessions of one agent. Called in order on the session's task,
    /// with no fleet locked. It must not block.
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

    /// Receives a response to [`SharedFleet::query`]. The agent chooses its content, including the number of the
    /// collection. Called like [`Self::event`].
    fn view_report(&self, agent: &AgentIdentity, context: &Self::Context, report: ViewReport) {
        let _ = (agent, context, report);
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
    /// Control messages, such as Welcome, Heartbeat and Abort, and queries for traffic views.
    Session,
}

impl Lane {
    pub(super) fn of(message: &ControllerMessage) -> Lane {
        match message.message {
            // Abort carries no configuration.
            Some(Message::Begin(_) | Message::Chunk(_) | Message::Commit(_)) => Lane::Configuration,
            Some(Message::MembersBatch(_)) => Lane::Members,
            _ => Lane::Session,
        }
    }
}
