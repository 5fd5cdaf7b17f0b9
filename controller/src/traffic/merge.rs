//! Adds up the entries of reports, within bounds that hold whatever a proxy sends.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;
use traffic_views::{Backend, BackendRates, Ejection, FailingObject, FailureGroup};

/// The different entries of a sum.
const ENTRIES_MAX: usize = 4_096;
/// The size of a list in a response, and of the requests of a watch in one second, as JSON.
pub(super) const LIST_BYTES_MAX: usize = 128 << 10;

/// An entry of a report that can be added to those of other proxies.
pub(crate) trait Entry: Serialize {
    type Key: Ord + std::fmt::Debug;

    fn key(&self) -> Self::Key;
    fn count(&self) -> u64;
    /// Adds an entry with the same key.
    fn add(&mut self, other: Self);
}

/// The sum of entries by their key.
#[derive(Debug, Default)]
pub(crate) struct Sum<T: Entry> {
    entries: BTreeMap<T::Key, T>,
    omitted: u64,
}

impl<T: Entry> Sum<T> {
    pub(crate) fn add(&mut self, entries: impl IntoIterator<Item = T>) {
        for entry in entries {
            let key = entry.key();
            if let Some(known) = self.entries.get_mut(&key) {
                known.add(entry);
            } else if self.entries.len() < ENTRIES_MAX {
                self.entries.insert(key, entry);
            } else {
                self.omit(entry.count());
            }
        }
    }

    /// Counts what no entry shows.
    pub(crate) fn omit(&mut self, count: u64) {
        self.omitted = self.omitted.saturating_add(count);
    }

    /// Returns the entries that fit into a list, the largest first, and the count of all others.
    pub(crate) fn finish(mut self) -> (Vec<T>, u64) {
        let mut entries: Vec<T> = std::mem::take(&mut self.entries).into_values().collect();
        entries.sort_by_key(|entry| Reverse(entry.count()));

        let mut room = LIST_BYTES_MAX;
        for left_out in remove_excess(&mut entries, &mut room) {
            self.omit(left_out.count());
        }
        (entries, self.omitted)
    }
}

/// Keeps the items that fit into `room` bytes of JSON, and subtracts their size. Returns the others.
pub(super) fn remove_excess<T: Serialize>(items: &mut Vec<T>, room: &mut usize) -> Vec<T> {
    let is_excess = |item: &mut T| {
        let rest = room.checked_sub(json_bytes(item));
        *room = rest.unwrap_or(*room);
        rest.is_none()
    };
    let excess = items.extract_if(.., is_excess).collect();
    items.shrink_to_fit();
    excess
}

/// Returns the size of an item in a JSON list, with its comma.
pub(super) fn json_bytes(item: &impl Serialize) -> usize {
    serde_json::to_vec(item).unwrap_or_default().len() + 1
}

impl Entry for FailureGroup {
    type Key = (String, String, Option<u16>, Option<String>, Backend);

    fn key(&self) -> Self::Key {
        let FailureGroup { object, reason, status, grpc_status, backend, count: _, example: _ } = self;
        (object.clone(), reason.clone(), *status, grpc_status.clone(), backend.clone())
    }

    fn count(&self) -> u64 {
        self.count
    }

    fn add(&mut self, other: FailureGroup) {
        self.count = self.count.saturating_add(other.count);
        if other.example.time_ms > self.example.time_ms {
            self.example = other.example;
        }
    }
}

impl Entry for Ejection {
    type Key = (Backend, String);

    fn key(&self) -> Self::Key {
        (self.backend.clone(), self.reason.clone())
    }

    fn count(&self) -> u64 {
        self.proxies
    }

    fn add(&mut self, other: Ejection) {
        self.proxies = self.proxies.saturating_add(other.proxies);
    }
}

impl Entry for FailingObject {
    type Key = String;

    fn key(&self) -> String {
        self.object.clone()
    }

    fn count(&self) -> u64 {
        self.count
    }

    fn add(&mut self, other: FailingObject) {
        if other.count > self.count {
            self.reason = other.reason;
        }
        self.count = self.count.saturating_add(other.count);
    }
}

impl Entry for BackendRates {
    type Key = Backend;

    fn key(&self) -> Backend {
        self.backend.clone()
    }

    fn count(&self) -> u64 {
        self.requests
    }

    fn add(&mut self, other: BackendRates) {
        self.requests = self.requests.saturating_add(other.requests);
        self.errors = self.errors.saturating_add(other.errors);
        self.latency.merge(&other.latency);
    }
}
