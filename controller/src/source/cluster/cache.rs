//! Caches the objects of one kind and computes the changes that lists and events cause.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::ObjectRef;
use translate::{Change, NamespacedName, Object, ObjectId, ObjectKind};

use super::allowance::{Allowance, Refusal};
use crate::source::retention::Retention;
use crate::source::stored::Stored;
use crate::source::version::{Uid, Version};

/// A type of object that a watch caches.
pub trait Watched: std::fmt::Debug + PartialEq + Sized {
    /// What the consumer of the watch receives when an object changes.
    type Change: std::fmt::Debug;

    /// Describes the step from `old` to `new`. At least one of them is `Some`.
    fn change(kind: &str, key: &NamespacedName, old: Option<&Arc<Self>>, new: Option<&Arc<Self>>) -> Self::Change;

    /// Returns the value for [`Stored::object`].
    fn translation_input(_: &Arc<Self>) -> Option<Arc<Object>> {
        None
    }

    /// Returns what to cache of a new version.
    fn retained(object: Arc<Self>, _: &Retention) -> Arc<Self> {
        object
    }
}

impl Watched for Object {
    type Change = Change;

    fn change(kind: &str, key: &NamespacedName, _: Option<&Arc<Object>>, new: Option<&Arc<Object>>) -> Change {
        match new {
            Some(object) => Change::Put(Arc::clone(object)),
            None => Change::Delete(reference(kind, key)),
        }
    }

    fn translation_input(object: &Arc<Object>) -> Option<Arc<Object>> {
        Some(Arc::clone(object))
    }

    fn retained(object: Arc<Object>, retention: &Retention) -> Arc<Object> {
        retention.filter(object)
    }
}

/// One version of an object from the API server.
#[derive(Clone, Debug)]
pub struct Item<T = Object> {
    /// Namespace and name.
    pub key: NamespacedName,
    /// The UID.
    pub uid: Uid,
    /// The resourceVersion.
    pub version: Version,
    /// The newest time in its `managedFields`, in seconds since 1970.
    pub written: Option<u32>,
    /// The latest field manager that did not write a subresource, with its time.
    pub writer: Option<(Box<str>, u32)>,
    /// The object, or its parse error.
    pub object: Result<Arc<T>, String>,
    /// The data for status writes, if the controller writes this kind's status.
    pub stored: Option<Arc<Stored>>,
}

impl<T: Watched> Item<T> {
    fn translation_input(&self) -> Option<Arc<Object>> {
        T::translation_input(self.object.as_ref().ok()?)
    }
}

/// Identifies one version of an object, or its deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectVersion {
    /// Namespace and name.
    pub key: NamespacedName,
    /// The UID.
    pub uid: Uid,
    /// The resourceVersion of the object or of its deletion.
    pub version: Version,
}

#[derive(Clone, Debug)]
struct Cached<T> {
    uid: Uid,
    version: Version,
    written: Option<u32>,
    /// The last valid version, shared with the cluster state.
    object: Option<Arc<T>>,
    /// The parse error of the current version.
    error: Option<Box<str>>,
    stored: Option<Arc<Stored>>,
}

impl<T: Watched> Cached<T> {
    /// Returns the object that stays in effect when the next version, which has `uid`, is invalid.
    fn last_valid(&self, uid: &Uid) -> Option<Arc<T>> {
        // A recreated object does not inherit its predecessor's last valid version.
        if self.uid != *uid {
            return None;
        }

        // The addresses of an old EndpointSlice pass to the pods of other namespaces.
        let last = self.object.as_ref()?;
        if T::translation_input(last).is_some_and(|object| object.kind() == ObjectKind::EndpointSlice) {
            return None;
        }
        Some(Arc::clone(last))
    }
}

/// The objects of one kind, or of one kind in one namespace.
#[derive(Debug)]
pub struct Cache<T: Watched = Object> {
    kind: &'static str,
    entries: BTreeMap<NamespacedName, Cached<T>>,
    pending_list: BTreeMap<NamespacedName, Cached<T>>,
    /// Deletions since `floor`.
    tombstones: BTreeMap<NamespacedName, Version>,
    /// All events up to this version have been applied, so older ones for uncached objects are replays.
    floor: Version,
    changes: Vec<T::Change>,
    /// The write time of the oldest entry in `changes`.
    written: Option<u32>,
    findings: BTreeMap<NamespacedName, Option<String>>,
    stored: Vec<(NamespacedName, Option<Arc<Stored>>)>,
    /// The write behind each change, if they are collected.
    pub(super) writers: Option<Vec<ObservedWrite>>,
    pub(super) retention: Option<Arc<Retention>>,
    pub(super) allowance: Option<Allowance>,
}

/// The write that has changed a cached object.
#[derive(Clone, Debug)]
pub(super) struct ObservedWrite {
    pub(super) key: NamespacedName,
    pub(super) version: Version,
    /// See [`Item::writer`].
    pub(super) writer: Option<(Box<str>, u32)>,
}

impl<T: Watched> Cache<T> {
    /// Creates an empty cache.
    pub fn new(kind: &'static str) -> Self {
        Cache {
            kind,
            entries: BTreeMap::new(),
            pending_list: BTreeMap::new(),
            tombstones: BTreeMap::new(),
            floor: Version::default(),
            changes: Vec::new(),
            written: None,
            findings: BTreeMap::new(),
            stored: Vec::new(),
            writers: None,
            retention: None,
            allowance: None,
        }
    }

    /// Returns the number of objects, including invalid ones.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether the cache is empty.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the keys in order.
    pub fn keys(&self) -> impl Iterator<Item = &NamespacedName> {
        self.entries.keys()
    }

    /// Returns the last valid state of every object.
    pub fn objects(&self) -> impl Iterator<Item = &Arc<T>> {
        self.entries.values().filter_map(|cached| cached.object.as_ref())
    }

    /// Returns the UID and resourceVersion of an object.
    pub fn get(&self, key: &NamespacedName) -> Option<(&Uid, &Version)> {
        self.entries.get(key).map(|cached| (&cached.uid, &cached.version))
    }

    /// Returns whether an object may be missing because its namespace has no room for it.
    pub(super) fn may_ignore(&self, key: &NamespacedName) -> bool {
        self.allowance.as_ref().is_some_and(|allowance| allowance.is_incomplete(&key.namespace))
            && !self.entries.contains_key(key)
    }

    /// Returns whether there is room for objects that were ignored.
    pub(super) fn needs_list(&self) -> bool {
        self.allowance.as_ref().is_some_and(Allowance::needs_list)
    }

    /// Returns the resourceVersion of a recent deletion.
    pub fn deleted_at(&self, key: &NamespacedName) -> Option<&Version> {
        self.tombstones.get(key)
    }

    /// Takes the changes that events have caused.
    pub fn take_changes(&mut self) -> Vec<T::Change> {
        std::mem::take(&mut self.changes)
    }

    /// Takes the Unix time of the oldest write among recent events, if known.
    pub(super) fn take_written(&mut self) -> Option<u32> {
        self.written.take()
    }

    /// Takes the changed parse errors. `None` clears an error.
    pub fn take_findings(&mut self) -> Vec<(NamespacedName, Option<String>)> {
        std::mem::take(&mut self.findings).into_iter().collect()
    }

    /// Takes the updates for the status writer.
    pub fn take_stored(&mut self) -> Vec<(NamespacedName, Option<Arc<Stored>>)> {
        std::mem::take(&mut self.stored)
    }

    /// Applies an `ADDED` or `MODIFIED` event unless it is stale.
    pub fn put(&mut self, item: Item<T>) {
        if self.is_stale(&item) {
            return;
        }
        let Some(mut item) = self.admit(item) else { return };

        let writer = item.writer.take();
        self.tombstones.remove(&item.key);
        let (key, new) = self.build_entry(item);
        let old = self.entries.remove(&key);

        if let Some(change) = self.diff(&key, old.as_ref(), Some(&new)) {
            self.changes.push(change);
            if let Some(writers) = &mut self.writers {
                writers.push(ObservedWrite { key: key.clone(), version: new.version.clone(), writer });
            }
            // Some writes, such as removing a field, do not update the timestamps.
            if new.written > old.and_then(|old| old.written) {
                self.written = self.written.into_iter().chain(new.written).min();
            }
        }
        self.entries.insert(key, new);
    }

    /// Returns whether the cache has already applied this version of an object, or a later event.
    fn is_stale(&self, item: &Item<T>) -> bool {
        if let Some(cached) = self.entries.get(&item.key) {
            return !item.version.supersedes(&cached.version);
        }

        // Only numeric versions have an order.
        let is_covered = |by: &Version| matches!(by, Version::Number(_)) && !item.version.supersedes(by);
        is_covered(&self.floor) || self.tombstones.get(&item.key).is_some_and(is_covered)
    }

    /// Applies an object that was read again. Any other version than the cached one comes with an event instead.
    pub(super) fn reload(&mut self, item: Item<T>) {
        let is_same = |cached: &Cached<T>| cached.version == item.version;
        let is_cached = self.entries.get(&item.key).is_some_and(is_same);
        let is_listed = self.pending_list.get(&item.key).is_some_and(is_same);
        if !is_cached && !is_listed {
            return;
        }

        let Some(item) = self.admit(item) else { return };
        let (key, new) = self.build_entry(item);

        if let Some(listed) = self.pending_list.get_mut(&key)
            && listed.version == new.version
        {
            listed.object.clone_from(&new.object);
            listed.error.clone_from(&new.error);
            listed.stored.clone_from(&new.stored);
        }

        if is_cached {
            let old = self.entries.remove(&key);
            if let Some(change) = self.diff(&key, old.as_ref(), Some(&new)) {
                self.changes.push(change);
            }
            self.entries.insert(key, new);
        }
    }

    /// Applies a `DELETED` event unless it is stale.
    pub fn remove(&mut self, deleted: ObjectVersion) {
        if let Some(cached) = self.entries.get(&deleted.key) {
            if cached.version.is_newer_than(&deleted.version) {
                return;
            }

            let old = self.entries.remove(&deleted.key);
            if let Some(allowance) = &mut self.allowance {
                allowance.remove(&deleted.key);
            }
            if let Some(change) = self.diff(&deleted.key, old.as_ref(), None) {
                self.changes.push(change);
            }
        }

        // The tombstone keeps a replayed event from bringing the object back.
        let has_newer = self.deleted_at(&deleted.key).is_some_and(|version| version.is_newer_than(&deleted.version));
        if !has_newer {
            self.tombstones.insert(deleted.key, deleted.version);
        }
    }

    /// Records that all events up to `version` have arrived, and prunes tombstones.
    pub fn raise_floor(&mut self, version: &Version) {
        if version.supersedes(&self.floor) {
            self.floor = version.clone();
            self.tombstones.retain(|_, deleted_at| deleted_at.is_newer_than(version));
        }
    }

    /// Starts a list. The cache is unchanged until [`Cache::end_list`].
    pub fn begin_list(&mut self) {
        self.pending_list.clear();
        if let Some(allowance) = &mut self.allowance {
            allowance.begin_list();
        }
    }

    /// Adds an object to the pending list.
    pub fn list_put(&mut self, item: Item<T>) {
        if self.pending_list.get(&item.key).is_some_and(|cached| !item.version.supersedes(&cached.version)) {
            return;
        }

        let mut displaced = Vec::new();
        let item = match &mut self.allowance {
            Some(allowance) if self.entries.is_empty() => {
                displaced = allowance.admit_by_age(&item.key, item.translation_input().as_deref());
                Some(item)
            }
            _ => self.admit(item),
        };
        let Some(item) = item else { return };

        let (key, new) = self.build_entry(item);
        self.pending_list.insert(key, new);
        for (key, refusal) in displaced {
            self.displace(key, refusal);
        }
    }

    /// Drops an object from the first list.
    fn displace(&mut self, key: NamespacedName, refusal: Refusal) {
        if let Some(retention) = &self.retention
            && let Some(kind) = ObjectKind::parse(self.kind)
        {
            retention.forget(&ObjectId::new(kind, key.clone()));
        }

        let Some(mut listed) = self.pending_list.remove(&key) else { return };
        let Refusal::Reported(why) = refusal else { return };

        // An object whose refusal is reported stays in the list as an invalid one.
        if let Some(stored) = &mut listed.stored {
            Arc::make_mut(stored).object = None;
        }
        self.pending_list.insert(key, Cached { object: None, error: Some(why.into()), ..listed });
    }

    /// Removes an object that was deleted during a streaming list.
    pub fn list_remove(&mut self, deleted: &ObjectVersion) {
        if self.pending_list.get(&deleted.key).is_some_and(|cached| !cached.version.is_newer_than(&deleted.version)) {
            self.pending_list.remove(&deleted.key);
        }
    }

    /// Replaces the cache with the pending list and returns the differences.
    pub fn end_list(&mut self, version: &Version) -> Vec<T::Change> {
        let new = std::mem::take(&mut self.pending_list);
        let old = std::mem::take(&mut self.entries);

        let mut changes = Vec::new();
        for (key, cached) in old.iter().filter(|(key, _)| !new.contains_key(key)) {
            changes.extend(self.diff(key, Some(cached), None));
        }
        for (key, cached) in &new {
            let Some(change) = self.diff(key, old.get(key), Some(cached)) else { continue };
            changes.push(change);
            // The history omits the first list, which is large.
            if !old.is_empty()
                && let Some(writers) = &mut self.writers
            {
                writers.push(ObservedWrite { key: key.clone(), version: cached.version.clone(), writer: None });
            }
        }

        // Collecting fills the nodes of the tree, which inserting leaves half empty.
        self.entries = new.into_iter().collect();
        if let Some(allowance) = &mut self.allowance {
            allowance.end_list(|key| self.entries.contains_key(key));
        }
        self.floor = version.clone();
        self.tombstones.clear();
        changes
    }

    /// Makes an item invalid if its namespace has no room for it. Returns `None` if it is to be ignored.
    fn admit(&mut self, item: Item<T>) -> Option<Item<T>> {
        let Some(allowance) = &mut self.allowance else { return Some(item) };
        match allowance.admit(&item.key, item.translation_input().as_deref()) {
            Ok(()) => Some(item),
            Err(Refusal::Reported(why)) => Some(Item { object: Err(why), ..item }),
            Err(Refusal::Ignored) => None,
        }
    }

    /// Builds the new entry for `item`.
    fn build_entry(&mut self, item: Item<T>) -> (NamespacedName, Cached<T>) {
        let Item { mut key, uid, version, written, object, stored, .. } = item;
        let old = self.entries.get(&key);
        let mut new = Cached { uid, version, written, object: None, error: None, stored };

        match object {
            Ok(mut object) => {
                if let Some(retention) = &self.retention {
                    object = T::retained(object, retention);
                }
                // Reuse the allocation, so that pointer equality means no change.
                if let Some(known) = old.and_then(|cached| cached.object.as_ref())
                    && **known == *object
                {
                    object = Arc::clone(known);
                }
                if let Some(stored) = &mut new.stored {
                    Arc::make_mut(stored).object = T::translation_input(&object);
                }
                new.object = Some(object);
            }
            Err(why) => {
                new.object = old.and_then(|cached| cached.last_valid(&new.uid));
                new.error = Some(why.into_boxed_str());
            }
        }

        // The object has the same name, and one copy is enough.
        if let Some(object) = new.object.as_ref().and_then(T::translation_input)
            && *object.key() == key
        {
            key = object.key().clone();
        }
        (key, new)
    }

    /// Queues status updates and findings, and returns the change, if any.
    fn diff(&mut self, key: &NamespacedName, old: Option<&Cached<T>>, new: Option<&Cached<T>>) -> Option<T::Change> {
        if old.iter().chain(&new).any(|cached| cached.stored.is_some()) {
            self.stored.push((key.clone(), new.and_then(|cached| cached.stored.clone())));
        }

        let old_error = old.and_then(|cached| cached.error.as_ref());
        let new_error = new.and_then(|cached| cached.error.as_ref());
        if old_error != new_error {
            self.findings.insert(key.clone(), new_error.map(|why| why.to_string()));
        }

        let old_object = old.and_then(|cached| cached.object.as_ref());
        let new_object = new.and_then(|cached| cached.object.as_ref());
        match (old_object, new_object) {
            (Some(old), Some(new)) if Arc::ptr_eq(old, new) => None,
            (None, None) => None,
            (old, new) => Some(T::change(self.kind, key, old, new)),
        }
    }
}

pub(super) fn reference(kind: &str, key: &NamespacedName) -> ObjectRef {
    ObjectRef { kind: kind.to_owned(), namespace: key.namespace.to_string(), name: key.name.to_string() }
}
