//! This module models the fencing rules of push sessions.

use std::cmp::Ordering;

pub const OBJECTS: usize = 3;

/// The version of each object.
pub type Versions = [u8; OBJECTS];

/// A generation of a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Push {
    pub epoch: u8,
    /// Counts within the epoch.
    pub generation: u8,
    /// The objects that it was made from.
    pub content: Versions,
}

impl Push {
    pub fn version(&self) -> (u8, u8) {
        (self.epoch, self.generation)
    }
}

/// What an agent has on its volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Agent {
    /// The highest epoch that it has seen.
    pub seen: u8,
    /// The active configuration.
    pub applied: Option<Push>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taken {
    /// It has an outdated epoch or generation.
    Refused,
    /// The push was already active.
    Same,
    /// The push was applied.
    Applied,
}

impl Agent {
    /// Receives a push, with or without fencing.
    pub fn take(&mut self, push: Push, fence: bool) -> Taken {
        let below = self.applied.is_some_and(|applied| push.version() < applied.version());
        if fence && (push.epoch < self.seen || below) {
            return Taken::Refused;
        }
        self.seen = self.seen.max(push.epoch);
        if self.applied.replace(push) == Some(push) { Taken::Same } else { Taken::Applied }
    }

    /// Receives only the start of a push.
    pub fn record_epoch(&mut self, push: Push, fence: bool) {
        if !fence || push.epoch >= self.seen {
            self.seen = self.seen.max(push.epoch);
        }
    }

    /// Returns the epoch that a leader at `newest` must exceed, or `None` if it can serve this agent.
    pub fn reports(&self, newest: Push) -> Option<u8> {
        let beyond = self.applied.is_some_and(|applied| match applied.version().cmp(&newest.version()) {
            Ordering::Greater => true,
            Ordering::Equal => applied.content != newest.content,
            Ordering::Less => false,
        });
        (self.seen > newest.epoch || beyond).then_some(self.seen)
    }
}
