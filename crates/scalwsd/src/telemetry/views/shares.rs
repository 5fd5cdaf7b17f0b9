//! Divides the size of a report among the namespaces of its query, and cuts each part down to its share.

use std::collections::BTreeMap;

use serde::Serialize;
use traffic_views::{FailingObject, Failures, Query, REPORT_BYTES_MAX, Scope, WatchReport};

/// The most scopes and watches of a query. Without any entries, they then take less than a report.
pub const QUERY_PARTS_MAX: usize = 1_000;
/// The most that a part takes without its entries.
const EMPTY_PART_BYTES: usize = 100;
/// The room for the failing objects, and for the keys of the report.
const COMMON_BYTES: usize = 8 << 10;
/// Few requests or rates take less, so a watch that keeps more would only drop them later.
const ENTRY_BYTES_MIN: usize = 128;

/// The room that a report has for each part of a query.
pub(super) struct Shares<'a> {
    parts_by_namespace: BTreeMap<&'a str, usize>,
    namespace_bytes: usize,
}

impl<'a> Shares<'a> {
    pub(super) fn of(query: &'a Query) -> Shares<'a> {
        let mut parts_by_namespace = BTreeMap::new();
        for scope in query.failures.iter().chain(query.watches.iter().map(|watch| &watch.scope)) {
            *parts_by_namespace.entry(scope.namespace.as_str()).or_default() += 1;
        }

        let parts = query.failures.len() + query.watches.len();
        let bytes = (REPORT_BYTES_MAX - COMMON_BYTES).saturating_sub(parts * EMPTY_PART_BYTES);
        Shares { namespace_bytes: bytes / parts_by_namespace.len().max(1), parts_by_namespace }
    }

    fn bytes(&self, scope: &Scope) -> usize {
        self.parts_by_namespace.get(scope.namespace.as_str()).map_or(0, |parts| self.namespace_bytes / parts)
    }

    /// Returns how many requests or rates a watch of `scope` keeps.
    pub(super) fn capacity(&self, scope: &Scope) -> usize {
        self.bytes(scope) / ENTRY_BYTES_MIN
    }

    pub(super) fn limit_failures(&self, scope: &Scope, failures: &mut Failures) {
        let bytes = self.bytes(scope);
        let mut for_ejections = bytes / 2;
        failures.omitted += split_off_excess(&mut failures.ejections, &mut for_ejections).len() as u64;

        let mut for_groups = bytes / 2 + for_ejections;
        let excess = split_off_excess(&mut failures.groups, &mut for_groups);
        failures.omitted += excess.iter().map(|group| group.count).sum::<u64>();
    }

    pub(super) fn limit_watch(&self, scope: &Scope, report: &mut WatchReport) {
        let mut bytes = self.bytes(scope);
        report.dropped += split_off_excess(&mut report.requests, &mut bytes).len() as u64;

        let excess = split_off_excess(&mut report.rates, &mut bytes);
        report.dropped += excess.iter().map(|rates| rates.requests).sum::<u64>();
    }
}

/// Keeps the objects that fail most.
pub(super) fn limit_failing_objects(objects: &mut Vec<FailingObject>) {
    *objects = FailingObject::worst(std::mem::take(objects));
    split_off_excess(objects, &mut (COMMON_BYTES - EMPTY_PART_BYTES));
}

/// Keeps the first entries whose JSON fits into `bytes_left`, subtracts their size, and returns the others.
fn split_off_excess<T: Serialize>(entries: &mut Vec<T>, bytes_left: &mut usize) -> Vec<T> {
    for (index, entry) in entries.iter().enumerate() {
        let bytes = serde_json::to_vec(entry).map_or(usize::MAX, |json| json.len() + ",".len());
        if bytes > *bytes_left {
            return entries.split_off(index);
        }
        *bytes_left -= bytes;
    }
    Vec::new()
}
