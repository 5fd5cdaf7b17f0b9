//! Holds the quotas of memory and disk space for buffering bodies, which namespaces share.

use std::path::PathBuf;
use std::sync::Arc;

use crate::budget::{Budget, Limits, Quota};

/// The quotas of the process.
#[derive(Debug)]
pub struct Buffers {
    /// The budget that the memory quotas are derived from.
    pub budget: Arc<Budget>,
    /// The directory for request bodies that do not fit in memory.
    pub(super) directory: PathBuf,
    pub(super) request_files: Arc<Quota>,
    pub(super) requests: Arc<Quota>,
    /// For responses read ahead of the client.
    pub(super) responses: Arc<Quota>,
    /// For request bodies copied to mirrors.
    pub(super) mirrors: Arc<Quota>,
}

impl Buffers {
    /// Allows the memory that `budget` sets aside, and `disk_bytes` of files in `directory`.
    pub fn new(budget: Arc<Budget>, directory: PathBuf, disk_bytes: u64) -> Arc<Buffers> {
        let [requests, responses, mirrors] = [budget.limits().buffer_bytes; 3].map(Quota::new);
        Arc::new(Buffers { budget, directory, request_files: Quota::lending(disk_bytes), requests, responses, mirrors })
    }

    /// Returns quotas that allow no buffering, with a budget whose metrics are not exported.
    pub fn none() -> Arc<Buffers> {
        Buffers::new(Budget::new(Limits { buffer_bytes: 0, ..Limits::of_process() }, Arc::default()), PathBuf::new(), 0)
    }
}

/// The quotas, and the namespace that is charged for using them.
#[derive(Clone, Debug)]
pub struct Account {
    /// The quotas of the process.
    pub buffers: Arc<Buffers>,
    /// The namespace.
    pub namespace: Arc<str>,
}
