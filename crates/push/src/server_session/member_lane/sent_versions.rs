//! Records which states of member sets a stream has carried, so that the next update can be a delta.

use super::id_set::IdSet;

/// A set of member versions. Each version is one state of one member set.
#[derive(Debug)]
pub(super) struct SentVersions {
    origin: u64,
    /// Whether the agent was sent every set as of `origin`.
    includes_earlier: bool,
    /// The versions from `origin` on, as offsets.
    later: IdSet,
}

impl SentVersions {
    /// Starts from an agent that was sent every set as of `version`.
    pub(super) fn up_to(version: u64) -> SentVersions {
        SentVersions { origin: version, includes_earlier: true, later: IdSet::default() }
    }

    pub(super) fn contains(&self, version: u64) -> bool {
        if version <= self.origin {
            return self.includes_earlier;
        }
        u32::try_from(version - self.origin).is_ok_and(|offset| self.later.contains(offset))
    }

    /// Records a version. One that is over `span` ahead of the origin starts the record again at `cursor`, and each set
    /// is then sent in full once.
    pub(super) fn insert(&mut self, version: u64, cursor: u64, span: usize) {
        let span = span as u64;
        if version > self.origin + span {
            *self = SentVersions { origin: cursor, includes_earlier: false, later: IdSet::default() };
        }
        if version > self.origin && version <= self.origin + span {
            self.later.insert((version - self.origin) as u32);
        }
    }
}
