//! Defines the updates that a source sends to the pipeline.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use manifests::FileFinding;
use translate::{Change, ObjectId};

use super::stored::Stored;

/// One update from a source.
#[derive(Debug, Default)]
pub struct Batch {
    /// The unit that the mass-deletion guard tracks: a kind, or [`Batch::WHOLE_DIRECTORY`].
    pub part: &'static str,
    /// Changes from watch events. They apply before `listed`.
    pub observed: Vec<Change>,
    /// The result of a full list.
    pub listed: Option<Listing>,
    /// Files or objects whose findings changed. An empty list clears them.
    pub findings: Vec<(PathBuf, Vec<FileFinding>)>,
    /// New versions of objects whose status the controller writes, or `None` for deleted ones.
    pub stored: Vec<(ObjectId, Option<Arc<Stored>>)>,
    /// Whether the deletions in `observed` are caused by the deletion of their CRD.
    pub is_crd_deleted: bool,
    /// The writes that caused the changes, except deletions and those of the first list.
    pub writes: Vec<(ObjectId, Write)>,
    /// When the update arrived, if it was queued.
    pub seen: Option<Seen>,
}

impl Batch {
    /// The only part of a manifest directory, which has the objects of all kinds.
    pub const WHOLE_DIRECTORY: &'static str = "";
}

impl From<manifests::Update> for Batch {
    fn from(manifests::Update { observed, listed, findings }: manifests::Update) -> Batch {
        let listed =
            listed.map(|manifests::Listing { changes, objects, missing }| Listing { changes, objects, missing });
        Batch { part: Batch::WHOLE_DIRECTORY, observed, listed, findings, ..Batch::default() }
    }
}

/// A write to an object in the API server.
#[derive(Debug, Default)]
pub struct Write {
    /// The field manager, or empty if it is unknown.
    pub manager: String,
    /// The resourceVersion that resulted.
    pub resource_version: String,
}

/// The time at which a change was observed.
#[derive(Clone, Copy, Debug)]
pub struct Seen {
    /// The arrival time.
    pub at: Instant,
    /// A lower bound on the delay since the write, if known.
    pub after_write: Option<Duration>,
}

impl Seen {
    /// Returns an observation with an unknown write time.
    pub fn at(at: Instant) -> Seen {
        Seen { at, after_write: None }
    }

    /// `second` is the Unix time of the write. The API server truncates it, so the delay counts from the end of that
    /// second.
    pub(super) fn written(at: Instant, time: SystemTime, second: Option<u32>) -> Seen {
        let end = second.map(|second| SystemTime::UNIX_EPOCH + Duration::from_secs(u64::from(second) + 1));
        Seen { at, after_write: end.map(|end| time.duration_since(end).unwrap_or_default()) }
    }

    /// Merges the observations of batched changes, keeping the oldest.
    pub(crate) fn with(self, other: Seen) -> Seen {
        Seen { at: self.at.min(other.at), after_write: self.after_write.max(other.after_write) }
    }
}

/// The difference between a full list and the cache.
#[derive(Debug, Default)]
pub struct Listing {
    /// The differences.
    pub changes: Vec<Change>,
    /// The number of objects in the list.
    pub objects: usize,
    /// Whether the directory or kind does not exist.
    pub missing: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_is_measured_from_the_end_of_the_second_of_the_write() {
        let time = SystemTime::UNIX_EPOCH + Duration::from_millis(10_900);
        let delay_ms = |second| Seen::written(Instant::now(), time, second).after_write.map(|delay| delay.as_millis());
        assert_eq!([Some(7), Some(10), Some(99), None].map(delay_ms), [Some(2_900), Some(0), Some(0), None]);
    }
}
