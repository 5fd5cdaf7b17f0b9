//! Whether what is held is what the API server has: one list of uids and versions, compared while everything goes on. Pure.

use std::collections::{BTreeMap, BTreeSet};

use translate::NamespacedName;

use super::cache::{Cache, ObjectVersion, Watched};
use super::version::Version;

/// A comparison. The server's list is of one moment; what is held may be of any later one, for each object by itself.
#[derive(Debug, Default)]
pub struct Comparison {
    /// The version of the list.
    version: Version,
    listed: BTreeMap<NamespacedName, ObjectVersion>,
    /// What the list has and is not held so.
    missing: BTreeMap<NamespacedName, ObjectVersion>,
    /// What is held and should not be.
    extra: BTreeSet<NamespacedName>,
    complete: bool,
}

impl Comparison {
    /// Takes in a page of the list.
    pub fn page(&mut self, versions: Vec<ObjectVersion>, version: Version) {
        self.version = version;
        self.listed.extend(versions.into_iter().map(|object_version| (object_version.key.clone(), object_version)));
    }

    /// The list is complete.
    pub fn complete(&mut self, cache: &Cache<impl Watched>) {
        let listed = std::mem::take(&mut self.listed);
        self.extra =
            cache.keys().filter(|key| !listed.contains_key(key) && self.is_extra(key, cache)).cloned().collect();
        self.missing =
            listed.into_iter().filter(|(_, object_version)| !self.is_cached(object_version, cache)).collect();
        self.complete = true;
    }

    /// An object changed in the store.
    pub fn touched(&mut self, key: &NamespacedName, cache: &Cache<impl Watched>) {
        if self.extra.contains(key) && !self.is_extra(key, cache) {
            self.extra.remove(key);
        }
        if self.missing.get(key).is_some_and(|object_version| self.is_cached(object_version, cache)) {
            self.missing.remove(key);
        }
    }

    /// The version of the server's list.
    pub fn version(&self) -> &Version {
        &self.version
    }

    /// Whether the list is complete.
    pub fn is_complete(&self) -> bool {
        self.complete
    }

    /// Whether everything agrees.
    pub fn agrees(&self) -> bool {
        self.complete && self.differences() == 0
    }

    /// How many objects differ.
    pub fn differences(&self) -> usize {
        self.missing.len() + self.extra.len()
    }

    /// Whether what is held of an object is what was listed, or of a time after the list.
    fn is_cached(&self, listed: &ObjectVersion, cache: &Cache<impl Watched>) -> bool {
        match cache.get(&listed.key) {
            Some((uid, version)) => {
                (*version == listed.version && *uid == listed.uid) || version.is_newer_than(&self.version)
            }
            None => cache.deleted_at(&listed.key).is_some_and(|ended| ended.is_newer_than(&self.version)),
        }
    }

    /// Whether an object that was not listed is held although it was not made after the list.
    fn is_extra(&self, key: &NamespacedName, cache: &Cache<impl Watched>) -> bool {
        cache.get(key).is_some_and(|(_, version)| !version.is_newer_than(&self.version))
    }
}
