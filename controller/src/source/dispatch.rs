//! Gives the pipeline one interface to both kinds of source.

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::time::Instant;

use super::batch::Batch;
use super::cluster::Cluster;
use manifests::Directory;

/// A source of objects.
#[derive(Debug)]
pub enum Source {
    /// A manifest directory and its latest ticket. Syncs complete immediately.
    Directory(Box<Directory>, u64),
    /// An API server.
    Cluster(Cluster),
}

impl From<Directory> for Source {
    fn from(directory: Directory) -> Source {
        Source::Directory(Box::new(directory), 0)
    }
}

impl From<Cluster> for Source {
    fn from(cluster: Cluster) -> Source {
        Source::Cluster(cluster)
    }
}

impl Source {
    /// Returns the possible values of [`Batch::part`].
    pub fn parts(&self) -> Vec<&'static str> {
        match self {
            Source::Directory(..) => vec![""],
            Source::Cluster(cluster) => cluster.parts(),
        }
    }

    /// Returns a descriptor that is readable when [`Source::step`] has work.
    pub fn fd(&self) -> Option<BorrowedFd<'_>> {
        match self {
            Source::Directory(directory, _) => directory.fd(),
            Source::Cluster(cluster) => Some(cluster.fd()),
        }
    }

    /// Returns when [`Source::step`] is due even without input.
    pub fn wake_at(&self) -> Option<Instant> {
        match self {
            Source::Directory(directory, _) => directory.wake_at(),
            Source::Cluster(cluster) => cluster.wake_at(),
        }
    }

    /// Returns whether deletions are being debounced, so that a sync should wait.
    pub fn is_settling(&self) -> bool {
        match self {
            Source::Directory(directory, _) => directory.is_settling(),
            Source::Cluster(_) => false,
        }
    }

    /// Performs the initial scan of a directory. Cluster watches are already running.
    pub fn begin(&mut self, now: Instant) -> Option<Batch> {
        match self {
            Source::Directory(directory, _) => Some(directory.rescan(now).into()),
            Source::Cluster(_) => None,
        }
    }

    /// Takes the pending updates.
    pub fn step(&mut self, now: Instant) -> Vec<Batch> {
        match self {
            Source::Directory(directory, _) => vec![directory.step(now).into()],
            Source::Cluster(cluster) => cluster.step(),
        }
    }

    /// Requests that one part, or all parts, catch up. Returns any immediate result and an increasing ticket.
    pub fn request_sync(&mut self, now: Instant, part: Option<&str>) -> (Option<Batch>, u64) {
        match self {
            Source::Directory(directory, ticket) => {
                *ticket += 1;
                (Some(directory.rescan(now).into()), *ticket)
            }
            Source::Cluster(cluster) => (None, cluster.request_sync(part)),
        }
    }

    /// Returns the latest ticket that all parts have completed.
    pub fn synced_ticket(&self) -> u64 {
        match self {
            Source::Directory(_, ticket) => *ticket,
            Source::Cluster(cluster) => cluster.synced_ticket(),
        }
    }

    /// Returns the namespaces that lists omit because the controller may not read them.
    pub fn excluded(&self) -> BTreeSet<Arc<str>> {
        match self {
            Source::Directory(..) => BTreeSet::new(),
            Source::Cluster(cluster) => cluster.excluded(),
        }
    }

    /// Returns the unsupported kinds in a directory, with their files.
    pub fn ignored(&self) -> BTreeMap<String, BTreeSet<String>> {
        match self {
            Source::Directory(directory, _) => directory.ignored(),
            Source::Cluster(_) => BTreeMap::new(),
        }
    }
}
