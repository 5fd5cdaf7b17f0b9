//! Defines the inputs, effects and states of the elector.

use super::lease::{Observed, Record};

/// The current time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Moment {
    /// Monotonic milliseconds. All decisions use this clock.
    pub ms: u64,
    /// Unix time in microseconds, which is only written to the Lease.
    pub wall_us: i64,
}

/// A failed read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Failed;

/// A failed write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum WriteFailed {
    /// The Lease changed since the last read. Nothing was written.
    Conflict,
    /// The write may or may not have been applied.
    Unknown,
}

/// A sign that the holder of the Lease has failed. It may be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Evidence {
    /// Its process has exited. The Lease may be acquired immediately.
    Exited,
    /// It does not respond to probes. The Lease may be acquired once it has not been renewed for the silence timeout.
    Silent,
}

/// An input to the elector.
#[derive(Clone, Debug)]
pub enum Input {
    /// The timer for [`Elector::deadline`](super::Elector::deadline) fired.
    Tick,
    /// The result of [`Effect::Read`]. `None` means that the Lease does not exist.
    Read(Result<Option<Observed>, Failed>),
    /// The result of [`Effect::Write`].
    Written(Result<Observed, WriteFailed>),
    /// The watch has delivered this version of the Lease, possibly late. `None` means that the Lease was deleted or that
    /// the watch has ended. The election also works without this input.
    Watched(Option<Observed>),
    /// An authenticated agent has seen this epoch, or a later generation in it.
    EpochReported(u64),
    /// The evidence against the last observed holder changed. It is discarded when the holder changes.
    Evidence(Option<Evidence>),
    /// No agent reaches this leader. Release the Lease and do not campaign for the silence timeout.
    StepDown,
    /// Shut down. The caller has already stopped acting as leader.
    Release,
}

/// An action for the driver. At most one request is in flight, and each must produce an [`Input`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Perform a quorum read of the Lease.
    Read,
    /// Write the Lease.
    Write {
        /// The new contents.
        record: Record,
        /// The UID and resourceVersion to replace, or `None` to create the Lease.
        over: Option<(String, String)>,
    },
    /// The state changed.
    Become(ElectionState),
    /// Shutdown is complete.
    Released,
}

/// The state of this replica in the election.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ElectionState {
    /// This replica is not the leader.
    Following {
        /// The leader's address, while it is seen to renew.
        leader: Option<String>,
    },
    /// This replica is the leader.
    Leading {
        /// Greater than every earlier epoch.
        epoch: u64,
    },
    /// This replica was the leader and missed its renew deadline.
    Unsure,
}
