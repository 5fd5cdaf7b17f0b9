//! Derives telemetry from protocol messages, without affecting the protocol.

use proto::v1::agent_message::Message as FromAgent;
use proto::v1::controller_message::Message as ToAgent;
use proto::v1::{AgentMessage, ControllerMessage};

use super::ServerSession;
use crate::Version;
use crate::fleet::{Fleet, UpdateSize};

/// A position in one lane of a fleet. Positions of the same lane are ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Position {
    /// A version of the configuration.
    Configuration(Version),
    /// A member version.
    Members(u64),
}

/// A configuration transfer, or a batch of member updates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Push {
    /// The desired position when the push started.
    pub towards: Position,
    /// Whether it carries a full configuration, whole buckets or a full set rather than a delta.
    pub full: bool,
    /// The encoded size.
    pub bytes: u64,
    /// The number of resources, secrets or members that are added or removed.
    pub items: usize,
}

/// Telemetry from an agent's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measurement {
    /// The agent started a configuration resync.
    ConfigurationResync,
    /// The agent started a member resync.
    MembersResync,
    /// The agent's processing time for a traced transfer, in microseconds.
    ConfigurationTook(u64),
    /// The agent's processing time for traced member updates, in microseconds.
    MembersTook(u64),
}

impl Measurement {
    /// Returns the measurement in a message, if any.
    pub fn of(message: &AgentMessage) -> Option<Measurement> {
        match (message.message.as_ref()?, message.took_us) {
            (FromAgent::Resync(_), _) => Some(Measurement::ConfigurationResync),
            (FromAgent::MembersResync(_) | FromAgent::MemberBuckets(_), _) => Some(Measurement::MembersResync),
            (FromAgent::Applied(_) | FromAgent::Refused(_), us @ 1..) => Some(Measurement::ConfigurationTook(us)),
            (FromAgent::MembersAck(_), us @ 1..) => Some(Measurement::MembersTook(us)),
            _ => None,
        }
    }
}

impl ServerSession {
    /// Returns the number of member updates and drops sent on this stream.
    pub fn member_updates_sent(&self) -> u64 {
        self.lanes.as_ref().map_or(0, |lanes| lanes.members.seq())
    }

    /// Estimates the bytes that the controller keeps because of what the agent has sent, or has not acknowledged.
    pub fn held_bytes(&self) -> usize {
        let lanes = self.lanes.as_ref().map_or(0, |lanes| lanes.config.held_bytes() + lanes.members.held_bytes());
        lanes + self.not_live_bytes + self.rejection_bytes
    }

    /// Returns the push that `message` starts. Call this right after [`ServerSession::poll`], before the fleet changes.
    pub fn push_of(&self, message: &ControllerMessage, fleet: &Fleet) -> Option<Push> {
        let remaining = match message.message.as_ref()? {
            ToAgent::Begin(_) => {
                let (version, frames) = self.lanes.as_ref()?.config.frames()?;
                return Some(Push {
                    towards: Position::Configuration(version),
                    full: frames.base() == fleet.empty_root() || !frames.replaced().is_empty(),
                    bytes: frames.len(),
                    items: frames.items(),
                });
            }
            ToAgent::MembersBatch(batch) if batch.offset == 0 => batch.remaining,
            _ => return None,
        };
        let UpdateSize { full, items } = self.lanes.as_ref()?.members.last_size();
        let bytes = prost::Message::encoded_len(message) as u64 + remaining;
        Some(Push { towards: Position::Members(fleet.members().version()), full, bytes, items })
    }
}
