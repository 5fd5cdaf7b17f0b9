//! Records what `scalwsctl why`, `tail` and `top` show of a namespace's requests.
//!
//! - `finished` describes a request, and decides what of it may leave the proxy.
//! - `failures` has the table of a namespace, which only failed and slow requests touch.
//! - `watches` records requests and rates while a query has leased a watch.
//! - `shares` keeps a report within its size.

mod failures;
mod finished;
mod recent_count;
mod shares;
#[cfg(test)]
mod tests;
mod watches;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use tokio::sync::Semaphore;
use traffic_views::{Ejection, Query, Report};

use failures::{FailureTable, SHARED_GROUPS};
pub(super) use finished::{Class, Failure, Finished, Outcome};
pub use shares::QUERY_PARTS_MAX;
use shares::{Shares, limit_failing_objects};
use watches::Watches;

/// The recent failures and the watches of all namespaces. Times are from [`crate::clock::now_ms`].
#[derive(Debug)]
pub struct Views {
    /// By namespace. It is locked for writing only to add or remove a table, and never while a table is awaited.
    tables: RwLock<BTreeMap<Arc<str>, Arc<Mutex<FailureTable>>>>,
    shared_groups: Arc<Semaphore>,
    watches: Watches,
}

impl Default for Views {
    fn default() -> Views {
        let shared_groups = Arc::new(Semaphore::new(SHARED_GROUPS));
        Views { tables: RwLock::default(), shared_groups, watches: Watches::default() }
    }
}

impl Views {
    /// Returns whether successful requests must be recorded too.
    pub fn is_watched(&self) -> bool {
        self.watches.is_any_leased()
    }

    pub(super) fn record(&self, request: &Finished<'_>, now_ms: u64) {
        self.watches.record(request, now_ms);
        if request.outcomes().all(|outcome| outcome.failure.is_none()) {
            return;
        }

        let table = match self.table(request.namespace) {
            Some(table) => table,
            None => Arc::clone(self.tables.write().entry(request.namespace.into()).or_default()),
        };
        let mut table = table.lock();
        for outcome in request.outcomes() {
            table.record(request, &outcome, &self.shared_groups, now_ms);
        }
    }

    fn table(&self, namespace: &str) -> Option<Arc<Mutex<FailureTable>>> {
        self.tables.read().get(namespace).cloned()
    }

    /// Responds to a query of at most [`QUERY_PARTS_MAX`] parts. `ejections` has a list for each of its scopes.
    pub(crate) fn report(&self, query: &Query, ejections: Vec<Vec<Ejection>>, now_ms: u64) -> Report {
        let shares = Shares::of(query);
        let mut report = Report::default();

        for (scope, ejections) in query.failures.iter().zip(ejections) {
            let table = self.table(&scope.namespace);
            let mut failures = table.map(|table| table.lock().failures(scope, now_ms)).unwrap_or_default();
            failures.ejections = ejections;
            shares.limit_failures(scope, &mut failures);
            report.failures.push(failures);
        }

        if query.failing_objects {
            let tables = self.tables.read().clone();
            report.failing_objects = tables.values().flat_map(|table| table.lock().failing_objects(now_ms)).collect();
            limit_failing_objects(&mut report.failing_objects);
        }

        let watches: Vec<_> = query.watches.iter().map(|watch| (watch, shares.capacity(&watch.scope))).collect();
        for (watch, mut recorded) in query.watches.iter().zip(self.watches.renew(&watches, now_ms)) {
            shares.limit_watch(&watch.scope, &mut recorded);
            if !recorded.requests.is_empty() || !recorded.rates.is_empty() || recorded.dropped > 0 {
                report.watches.push(recorded);
            }
        }
        report
    }

    /// Frees what has expired, and forgets the namespaces that are not among the `configured` ones.
    pub(crate) fn sweep(&self, configured: impl FnOnce() -> HashSet<String>, now_ms: u64) {
        self.watches.expire(now_ms);

        let tables = self.tables.read().clone();
        if tables.is_empty() {
            return;
        }

        let configured = configured();
        for (namespace, table) in tables {
            let mut table = table.lock();
            table.expire(now_ms);
            if table.is_empty(now_ms) || !configured.contains(&*namespace) {
                self.tables.write().remove(&namespace);
            }
        }
    }
}
