//! Defines the version that orders configurations.

use std::fmt;

/// An `(epoch, generation)` pair, ordered lexicographically. Generations count a fleet's roots in one epoch, from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    /// The leader's epoch.
    pub epoch: u64,
    /// The fleet's generation within the epoch.
    pub generation: u64,
}

impl Version {
    /// Creates a version.
    pub fn new(epoch: u64, generation: u64) -> Version {
        Version { epoch, generation }
    }

    /// Converts to the protobuf type.
    pub fn to_wire(self) -> proto::v1::Version {
        proto::v1::Version { epoch: self.epoch, generation: self.generation }
    }
}

impl From<proto::v1::Version> for Version {
    fn from(wire: proto::v1::Version) -> Version {
        Version { epoch: wire.epoch, generation: wire.generation }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch, self.generation)
    }
}
