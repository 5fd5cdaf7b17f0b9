//! Compares the cache with a metadata-only list while events continue to arrive.

use std::collections::{BTreeMap, BTreeSet};

use translate::NamespacedName;

use super::cache::{Cache, ObjectVersion, Watched};
use crate::source::version::Version;

/// A comparison in progress. The list is a snapshot, and each cached object may be newer.
#[derive(Debug, Default)]
pub struct Comparison {
    /// The resourceVersion of the list.
    version: Version,
    listed: BTreeMap<NamespacedName, ObjectVersion>,
    /// Listed objects that are absent or outdated in the cache.
    missing: BTreeMap<NamespacedName, ObjectVersion>,
    /// Cached objects that no longer exist.
    extra: BTreeSet<NamespacedName>,
    complete: bool,
}

impl Comparison {
    /// Adds a page of the list.
    pub fn page(&mut self, versions: Vec<ObjectVersion>, version: Version) {
        self.version = version;
        self.listed.extend(versions.into_iter().map(|object_version| (object_version.key.clone(), object_version)));
    }

    /// Computes the differences after the last page.
    pub fn complete(&mut self, cache: &Cache<impl Watched>) {
        let listed = std::mem::take(&mut self.listed);
        self.extra =
            cache.keys().filter(|key| !listed.contains_key(key) && self.is_extra(key, cache)).cloned().collect();
        self.missing =
            listed.into_iter().filter(|(_, object_version)| !self.is_cached(object_version, cache)).collect();
        self.complete = true;
    }

    /// Rechecks an object after an event.
    pub fn touched(&mut self, key: &NamespacedName, cache: &Cache<impl Watched>) {
        if self.extra.contains(key) && !self.is_extra(key, cache) {
            self.extra.remove(key);
        }
        if self.missing.get(key).is_some_and(|object_version| self.is_cached(object_version, cache)) {
            self.missing.remove(key);
        }
    }

    /// Returns the resourceVersion of the list.
    pub fn version(&self) -> &Version {
        &self.version
    }

    /// Returns whether the cache matches the complete list.
    pub fn agrees(&self) -> bool {
        self.complete && self.differences() == 0
    }

    /// Returns the number of objects that differ.
    pub fn differences(&self) -> usize {
        self.missing.len() + self.extra.len()
    }

    /// Returns whether the cache has the listed version or a change made after the list.
    fn is_cached(&self, listed: &ObjectVersion, cache: &Cache<impl Watched>) -> bool {
        match cache.get(&listed.key) {
            Some((uid, version)) => {
                (*version == listed.version && *uid == listed.uid) || version.is_newer_than(&self.version)
            }
            None => cache.deleted_at(&listed.key).is_some_and(|ended| ended.is_newer_than(&self.version)),
        }
    }

    /// Returns whether an unlisted object is cached and predates the list.
    fn is_extra(&self, key: &NamespacedName, cache: &Cache<impl Watched>) -> bool {
        cache.get(key).is_some_and(|(_, version)| !version.is_newer_than(&self.version))
    }
}
