//! Tells the transport which changes of the fleet a session must be woken for.

use super::{Phase, ServerSession};

/// The lanes in which a change could produce a message. A lane that waits for an ACK is polled when the ACK arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interest {
    /// The configuration lane.
    pub configuration: bool,
    /// The member lane.
    pub members: bool,
}

impl ServerSession {
    /// Returns the session's interest. It is valid from when [`ServerSession::poll`] returns `None` until the next
    /// step.
    pub fn interest(&self) -> Interest {
        match (&self.phase, &self.lanes) {
            (Phase::Live, Some(lanes)) if self.permit_retry.is_some() => {
                Interest { configuration: false, members: !lanes.is_cold && !lanes.members_wait() }
            }
            (Phase::Live, Some(lanes)) => {
                Interest { configuration: lanes.config.is_idle(), members: !lanes.members_wait() }
            }
            // During a failover, thousands of sessions wait for Hello or for the lead. Of all changes, only the fleet's
            // first publication concerns them.
            _ => Interest { configuration: true, members: false },
        }
    }
}
