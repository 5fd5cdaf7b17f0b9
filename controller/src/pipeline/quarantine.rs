//! Remembers which versions of objects crashed translation, and replaces them until they change (decision 0100).

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use translate::{Change, FleetName, Object, ObjectId, Settings};

use crate::atomic_file::replace;

/// [`Entry::level`] by [`Entry::key`].
pub(crate) type Entries = BTreeMap<String, usize>;

/// One quarantined version of an object.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    /// The digests of the object's ID and of its contents, joined by a dot.
    key: String,
    /// How many of its stand-ins crashed too.
    level: usize,
}

/// The quarantined objects. The default keeps them only in memory.
#[derive(Debug, Default)]
pub(crate) struct Quarantine {
    path: Option<PathBuf>,
    entries: watch::Sender<Entries>,
    /// The objects as the source has them, with their entries.
    objects: BTreeMap<ObjectId, (Arc<Object>, Entry)>,
}

impl Quarantine {
    /// Combines the entries in the file at `path`, which is kept up to date, with those of other replicas.
    pub(crate) fn open(path: PathBuf, shared: Entries) -> Quarantine {
        // Lost entries are found again.
        let saved: Entries = serde_json::from_slice(&std::fs::read(&path).unwrap_or_default()).unwrap_or_default();
        let mut entries = shared;
        for (key, level) in saved {
            let known = entries.entry(key).or_default();
            *known = level.max(*known);
        }
        Quarantine { path: Some(path), entries: watch::Sender::new(entries), objects: BTreeMap::new() }
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Entries> {
        self.entries.subscribe()
    }

    pub(super) fn contains(&self, id: &ObjectId) -> bool {
        self.objects.contains_key(id)
    }

    /// Returns the change to translate in place of one from the source. Releases an object that was edited or deleted.
    pub(super) fn filter(&mut self, change: Change, settings: &Settings) -> Change {
        if self.entries.borrow().is_empty() {
            return change;
        }
        let Some(id) = change.object_id() else { return change };
        if let Some((_, old)) = self.objects.remove(&id)
            && !matches!(&change, Change::Put(new) if key_of(new) == old.key)
        {
            tracing::info!(object = %id, "released a changed object from quarantine");
            self.update(|entries| entries.remove(&old.key).is_some());
        }
        let Change::Put(object) = &change else { return change };
        let Some(entry) = self.find(object) else { return change };
        tracing::error!(object = %id, "this version of the object crashed or hung translation and is quarantined");
        let stand_in = stand_in(object, entry.level, settings);
        self.objects.insert(id, (Arc::clone(object), entry));
        stand_in
    }

    fn find(&self, object: &Object) -> Option<Entry> {
        let entries = self.entries.borrow();
        // Avoid reading the contents of all other objects.
        let prefix = id_digest(&object.id());
        if !entries.range(prefix.clone()..).next()?.0.starts_with(&prefix) {
            return None;
        }
        let key = key_of(object);
        Some(Entry { level: *entries.get(&key)?, key })
    }

    /// Forgets the entries of versions that no longer exist. Call this once all objects have been filtered.
    pub(super) fn prune(&self) {
        self.update(|entries| {
            let before = entries.len();
            entries.retain(|key, _| self.objects.values().any(|(_, entry)| entry.key == *key));
            entries.len() < before
        });
    }

    /// Returns the entry for a crash on `object`, which may be a stand-in.
    pub(super) fn entry_for(&self, object: &Object) -> Entry {
        match self.objects.get(&object.id()) {
            Some((_, old)) => Entry { key: old.key.clone(), level: old.level.saturating_add(1) },
            None => Entry { key: key_of(object), level: 0 },
        }
    }

    pub(super) fn add(&self, Entry { key, level }: Entry) {
        self.update(|entries| {
            let is_new = entries.get(&key).is_none_or(|known| *known < level);
            if is_new {
                entries.insert(key, level);
            }
            is_new
        });
    }

    /// Records that `object`, which may be a stand-in, made translation panic. Returns the change to try next.
    pub(super) fn replace(&mut self, object: &Arc<Object>, settings: &Settings) -> Change {
        self.add(self.entry_for(object));
        let original = self.objects.get(&object.id()).map_or(object, |(original, _)| original);
        self.filter(Change::Put(Arc::clone(original)), settings)
    }

    /// `change` returns whether it changed anything.
    fn update(&self, change: impl FnOnce(&mut Entries) -> bool) {
        let is_changed = self.entries.send_if_modified(change);
        let Some(path) = &self.path else { return };
        if !is_changed {
            return;
        }
        let json = serde_json::to_vec(&*self.entries.borrow()).map_err(std::io::Error::other);
        if let Err(error) = json.and_then(|json| replace(path, &json, false)) {
            tracing::warn!(%error, repeats = true, "failed to save the quarantined objects");
        }
    }
}

/// Returns the stand-in at `level`. After the last one, the object counts as deleted, unless that would remove
/// protection from other objects.
fn stand_in(object: &Arc<Object>, level: usize, settings: &Settings) -> Change {
    let mut stand_ins = object.stand_ins();
    let key = object.key();
    // Such a fleet may exist without its ProxyFleet, and so without its access control.
    let is_configured_fleet =
        object.kind() == "ProxyFleet" && settings.fleets.contains_key(&FleetName::new(&key.namespace, &key.name));
    if level >= stand_ins.len() && !object.kind().ends_with("Policy") && !is_configured_fleet {
        return Change::Delete(object.reference());
    }
    stand_ins.truncate(level.saturating_add(1));
    Change::Put(stand_ins.pop().map_or_else(|| Arc::clone(object), Arc::new))
}

pub(super) fn id_digest(id: &ObjectId) -> String {
    blake3::hash(id.to_string().as_bytes()).to_hex()[..16].to_owned()
}

/// Covers everything that translation reads, and so not the status of a route. It also covers the controller's version,
/// because an upgrade may fix the bug.
fn key_of(object: &Object) -> String {
    let mut hasher = blake3::Hasher::new();
    // Writing to a hasher cannot fail.
    let _ = write!(hasher, "{} {object:?}", env!("CARGO_PKG_VERSION"));
    // `Debug` omits these values.
    let _ = match object {
        Object::Secret(secret) => secret.data.values().try_for_each(|value| hasher.write_all(value.as_slice())),
        Object::ConfigMap(map) => write!(hasher, "{:?} {:?}", map.data, map.headers),
        _ => Ok(()),
    };
    format!("{}.{}", id_digest(&object.id()), &hasher.finalize().to_hex()[..32])
}
