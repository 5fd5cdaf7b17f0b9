//! Keeps the latest changes of a fleet, to tell since when a proxy has lacked one.
//!
//! Followers keep the log too. Versions differ between replicas but root digests do not, so a new leader finds the
//! position of a proxy from the roots in its Hello.

use std::collections::VecDeque;

use proxy_api::Digest;
use push::fleet::Published;
use push::server_session::measure::Position;
use push::{Prefix, Version};

use crate::telemetry::timeline::{Lane, Missing};

/// The number of changes kept per shared fleet.
pub(super) const KEPT_CHANGES: usize = 4_096;
/// Tenants choose the number of Gateway fleets, and one Service can change all of them.
pub(super) const KEPT_GATEWAY_CHANGES: usize = 256;

/// A publication that changed the configuration, the endpoints or both.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    /// The version that introduced `root`.
    pub(super) version: Version,
    pub(super) member_version: u64,
    root: Prefix,
    member_root: Prefix,
    pub(super) seen_us: u64,
    /// Whether this replica has counted the change for the objective.
    pub(super) is_counted: bool,
}

impl Change {
    pub(super) fn position(&self, lane: Lane) -> Position {
        match lane {
            Lane::Configuration => Position::Configuration(self.version),
            Lane::Members => Position::Members(self.member_version),
        }
    }

    fn root(&self, lane: Lane) -> Prefix {
        match lane {
            Lane::Configuration => self.root,
            Lane::Members => self.member_root,
        }
    }
}

/// How far a proxy has come in one lane.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// `None` until the proxy is known to serve.
    pub(super) has: Option<Position>,
    /// A copy of the oldest missing change, because the log is bounded.
    pub(super) oldest: Option<Missing>,
}

impl Progress {
    pub(super) fn acknowledged(&mut self, position: Position) {
        self.has = self.has.max(Some(position));
        self.oldest.take_if(|oldest| oldest.position <= position);
    }
}

/// The changes that this replica has published. The first entry is the initial sync, until it is evicted.
#[derive(Clone, Debug, Default)]
pub(in crate::report) struct ChangeLog {
    changes: VecDeque<Change>,
    /// The latest change when this replica last knew of another leader.
    followed: Option<Change>,
}

impl ChangeLog {
    /// Adds a change, and keeps the latest `kept`.
    pub(super) fn published(&mut self, published: &Published, kept: usize, now_us: u64) {
        let mut change = Change {
            version: published.version,
            member_version: published.member_version,
            root: Prefix::of(&published.root),
            member_root: Prefix::of(&published.member_root),
            seen_us: now_us,
            is_counted: false,
        };

        // A new epoch gives the same configuration a new version, which no proxy lacks.
        if let Some(last) = self.changes.back().filter(|last| last.root == change.root) {
            if last.member_version == change.member_version {
                return;
            }
            change.version = last.version;
        }

        if self.changes.len() == kept {
            self.changes.pop_front();
        }
        self.changes.push_back(change);
    }

    pub(super) fn latest(&self) -> Option<&Change> {
        self.changes.back()
    }

    pub(super) fn latest_mut(&mut self) -> Option<&mut Change> {
        self.changes.back_mut()
    }

    /// Records that another leader was responsible for all changes so far.
    pub(super) fn followed(&mut self) {
        self.followed = self.changes.back().copied();
    }

    /// Returns the position of a proxy that serves `root`. If the root is unknown, only the changes that no other
    /// leader can have pushed are certain to be missing.
    pub(super) fn position_of(&self, lane: Lane, root: &Digest) -> Option<Position> {
        let known = self.changes.iter().rfind(|change| change.root(lane).fits(root));
        let change = known.or(self.followed.as_ref()).or(self.changes.front())?;
        Some(change.position(lane))
    }

    pub(super) fn first_after(&self, lane: Lane, position: Position) -> Option<&Change> {
        self.changes.get(self.index_after(lane, position))
    }

    pub(super) fn all_after(&mut self, lane: Lane, position: Position) -> impl Iterator<Item = &mut Change> {
        let first = self.index_after(lane, position);
        self.changes.range_mut(first..)
    }

    fn index_after(&self, lane: Lane, position: Position) -> usize {
        self.changes.partition_point(|change| change.position(lane) <= position)
    }
}
