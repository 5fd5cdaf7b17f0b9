//! Tells the agent of a parked stream that the Lease or the API server is unavailable.

use proto::v1::Unsure;
use proto::v1::controller_message::Message as ToAgent;

use super::{Role, ServerSession};
use crate::limits;

/// An outage of the API server, and whether the agent knows of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outage {
    None,
    Unreported,
    Reported { at: u64 },
}

impl ServerSession {
    /// Sets whether the controller's requests fail because the API server is unreachable or too slow.
    pub fn set_api_server_unavailable(&mut self, is_unavailable: bool) {
        if !is_unavailable {
            self.outage = Outage::None;
        } else if self.outage == Outage::None {
            self.outage = Outage::Unreported;
        }
    }

    /// Returns the next message of a parked stream.
    pub(super) fn poll_parked(&mut self, now: u64) -> Option<ToAgent> {
        // This report precedes Unsure, after which the agent may leave at once.
        if self.outage == Outage::Unreported {
            self.outage = Outage::Reported { at: now };
            self.next_heartbeat = now;
            return self.heartbeat(now, None);
        }

        if self.is_unsure(now) && !self.unsure_sent {
            self.unsure_sent = true;
            return Some(ToAgent::Unsure(Unsure {}));
        }
        self.heartbeat(now, None)
    }

    /// Returns whether another replica may lead without this one learning of it.
    fn is_unsure(&self, now: u64) -> bool {
        if self.role == Role::Unsure {
            return true;
        }
        matches!(self.outage, Outage::Reported { at } if now >= at.saturating_add(limits::OUTAGE_SEARCH_MS))
    }
}
