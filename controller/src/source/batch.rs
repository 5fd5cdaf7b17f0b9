//! What a source of objects tells the store, whatever the source is.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use manifests::FileFinding;
use translate::{Change, ObjectId};

use super::cluster::Stored;

/// What a source tells the store.
#[derive(Debug, Default)]
pub struct Batch {
    /// The part of the source that it is about, which is guarded by itself: a kind of an API server; empty for a folder.
    pub part: &'static str,
    /// Edits and removals that were seen to happen. They come before what a list showed.
    pub observed: Vec<Change>,
    /// What a list showed to be different.
    pub listed: Option<Listing>,
    /// Files or objects whose findings changed; no findings means that it is fine or gone.
    pub findings: Vec<(PathBuf, Vec<FileFinding>)>,
    /// What an API server has now of objects that are told their status; none for those that are gone.
    pub stored: Vec<(ObjectId, Option<Arc<Stored>>)>,
    /// When it came, if that was before the source was asked.
    pub seen: Option<Seen>,
}

impl From<manifests::Update> for Batch {
    fn from(manifests::Update { observed, listed, findings }: manifests::Update) -> Batch {
        let listed =
            listed.map(|manifests::Listing { changes, objects, missing }| Listing { changes, objects, missing });
        Batch { observed, listed, findings, ..Batch::default() }
    }
}

/// When a change was seen.
#[derive(Clone, Copy, Debug)]
pub struct Seen {
    /// The moment.
    pub at: Instant,
    /// How long at least it had been written by then, where the object tells.
    pub after_write: Option<Duration>,
}

impl Seen {
    /// At this moment, with nothing known of its write.
    pub fn at(at: Instant) -> Seen {
        Seen { at, after_write: None }
    }

    /// At this moment and time of day, written in this second since 1970. An API server tells whole seconds, so only what lies
    /// beyond the end of that second is known to be delay.
    pub(super) fn written(at: Instant, time: SystemTime, second: Option<u32>) -> Seen {
        let end = second.map(|second| SystemTime::UNIX_EPOCH + Duration::from_secs(u64::from(second) + 1));
        Seen { at, after_write: end.map(|end| time.duration_since(end).unwrap_or_default()) }
    }

    /// Of changes that go on together the oldest counts.
    pub(crate) fn with(self, other: Seen) -> Seen {
        Seen { at: self.at.min(other.at), after_write: self.after_write.max(other.after_write) }
    }
}

/// What a list of the source, or of a part of it, showed to be different from what was known.
#[derive(Debug, Default)]
pub struct Listing {
    /// The differences.
    pub changes: Vec<Change>,
    /// How many objects there are now.
    pub objects: usize,
    /// Whether the folder, or the kind, is not there at all.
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
