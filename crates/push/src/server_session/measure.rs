//! What messages mean to whoever measures the conversation. Nothing in it depends on this.

use proto::v1::agent_message::Message as FromAgent;
use proto::v1::controller_message::Message as ToAgent;
use proto::v1::{AgentMessage, ControllerMessage, members};

use super::ServerSession;
use crate::Version;
use crate::fleet::Fleet;

/// A state of one lane of a fleet. Of the same lane, a later one is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Position {
    /// A version of the configuration.
    Configuration(Version),
    /// A member version.
    Members(u64),
}

/// A transfer of configuration, or a message about one member set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Push {
    /// What was desired when it began.
    pub towards: Position,
    /// It holds everything, whole buckets or a whole set, and is no difference.
    pub full: bool,
    /// The length of the transfer, or of the message.
    pub bytes: u64,
    /// Resources and secrets, or members, that it puts or removes.
    pub items: usize,
}

/// What a message of an agent tells beside the events that it leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measurement {
    /// It gives the digests of its configuration, because no difference fits what it holds.
    ConfigurationResync,
    /// It gives the digests of its member sets, or asks for a whole one.
    MembersResync,
    /// A traced transfer took it so many microseconds.
    ConfigurationTook(u64),
    /// Traced member sets took it so many microseconds.
    MembersTook(u64),
}

impl Measurement {
    /// What this message tells; most tell nothing.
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
    /// The push that a message begins which [`ServerSession::poll`] has just given, with the fleet as it was then.
    pub fn push_of(&self, message: &ControllerMessage, fleet: &Fleet) -> Option<Push> {
        let (full, items) = match message.message.as_ref()? {
            ToAgent::Begin(_) => {
                let frames = self.lanes.as_ref()?.config.frames()?;
                return Some(Push {
                    towards: Position::Configuration(fleet.version()),
                    full: frames.base() == fleet.empty_root() || !frames.replaced().is_empty(),
                    bytes: frames.len(),
                    items: frames.items(),
                });
            }
            ToAgent::Members(set) => match set.content.as_ref()? {
                members::Content::Full(full) => (true, full.members.len()),
                members::Content::Delta(delta) => (false, delta.add.len() + delta.remove.len()),
            },
            ToAgent::Drop(_) => (false, 0),
            _ => return None,
        };
        let bytes = prost::Message::encoded_len(message) as u64;
        Some(Push { towards: Position::Members(fleet.members().version()), full, bytes, items })
    }
}
