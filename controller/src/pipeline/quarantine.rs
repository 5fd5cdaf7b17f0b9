//! Counts the crashes of translation on each object, and replaces the objects that cause them (ADR 0013).

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use k8s_openapi::jiff::Timestamp;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use translate::{Change, FleetName, Object, ObjectId, ObjectKind, Settings};

use crate::atomic_file::replace;

/// The crashes that quarantine a version. A single one may have another cause.
pub(super) const VERSION_CRASHES: u32 = 2;
/// The crashes that quarantine all versions of an object, and all objects of a kind in a namespace.
const OBJECT_CRASHES: u32 = 4;
const NAMESPACE_CRASHES: u32 = 8;
/// For how long after the last crash those two limits apply.
pub(super) const BACKOFF_SECONDS: u32 = 30 * 60;
/// For how long the crashes of a version count after it was edited or deleted.
const HISTORY_SECONDS: i64 = 24 * 3600;
/// The end of a quarantine that lasts as long as its version.
const NEVER: i64 = i64::MAX;

/// The crashes of each version, by [`key_of`].
pub(crate) type Entries = BTreeMap<String, Crashes>;

/// The crashes on one version of an object, including those on its stand-in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Crashes {
    pub(super) count: u32,
    /// The Unix time of the last one.
    last: i64,
}

/// One more crash on a version. It has the new total, so adding it twice does no harm.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    key: String,
    count: u32,
}

#[derive(Debug)]
struct Quarantined {
    /// The object as the source has it.
    object: Arc<Object>,
    key: String,
    /// The Unix time at which it is tried again.
    until: i64,
}

/// The quarantined objects. The default keeps them only in memory.
#[derive(Debug, Default)]
pub(crate) struct Quarantine {
    path: Option<PathBuf>,
    entries: watch::Sender<Entries>,
    objects: BTreeMap<ObjectId, Quarantined>,
}

impl Quarantine {
    /// Combines the entries in the file at `path`, which is kept up to date, with those of other replicas.
    pub(crate) fn open(path: PathBuf, shared: Entries) -> Quarantine {
        // Lost entries are found again.
        let saved: Entries = serde_json::from_slice(&std::fs::read(&path).unwrap_or_default()).unwrap_or_default();
        let mut entries = shared;
        for (key, crashes) in saved {
            let known = entries.entry(key).or_default();
            *known = crashes.max(*known);
        }
        Quarantine { path: Some(path), entries: watch::Sender::new(entries), objects: BTreeMap::new() }
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Entries> {
        self.entries.subscribe()
    }

    pub(super) fn contains(&self, id: &ObjectId) -> bool {
        self.objects.contains_key(id)
    }

    /// Returns the change to translate in place of one from the source. Without `backs_off`, only the crashes on this
    /// very version count.
    pub(super) fn filter(&mut self, change: Change, settings: &Settings, backs_off: bool) -> Change {
        if self.entries.borrow().is_empty() && self.objects.is_empty() {
            return change;
        }
        let Some(id) = change.object_id() else { return change };
        let was_quarantined = self.objects.remove(&id).is_some();
        if let Change::Put(object) = &change
            && let Some(quarantined) = self.check(object, backs_off)
        {
            tracing::error!(object = %id, "quarantined an object because translation crashed or hung");
            let stand_in = stand_in(object, self.crashes(&quarantined.key).count, settings);
            self.objects.insert(id, quarantined);
            return stand_in;
        }
        if was_quarantined {
            tracing::info!(object = %id, "released an object from quarantine");
        }
        change
    }

    fn check(&self, object: &Arc<Object>, backs_off: bool) -> Option<Quarantined> {
        let id = object.id();
        let in_namespace = self.crashes(&namespace_prefix(&id));
        // Avoid reading the contents of all other objects.
        if in_namespace.count == 0 {
            return None;
        }
        let key = key_of(object);
        let of_object = self.crashes(&object_prefix(&id));
        let until = if self.crashes(&key).count >= VERSION_CRASHES {
            NEVER
        } else if !backs_off {
            return None;
        } else if in_namespace.count >= NAMESPACE_CRASHES && !id.key().namespace.is_empty() {
            in_namespace.last.saturating_add(BACKOFF_SECONDS.into())
        } else if of_object.count >= OBJECT_CRASHES {
            of_object.last.saturating_add(BACKOFF_SECONDS.into())
        } else {
            return None;
        };
        (until > now()).then(|| Quarantined { object: Arc::clone(object), key, until })
    }

    /// Returns the total of the entries whose key starts with `prefix`.
    fn crashes(&self, prefix: &str) -> Crashes {
        let entries = self.entries.borrow();
        let mut total = Crashes::default();
        for (_, crashes) in entries.range(prefix.to_owned()..).take_while(|(key, _)| key.starts_with(prefix)) {
            total.count = total.count.saturating_add(crashes.count);
            total.last = total.last.max(crashes.last);
        }
        total
    }

    /// Returns when to call [`Quarantine::due`] next.
    pub(super) fn retry_at(&self) -> Option<Instant> {
        let until = self.objects.values().map(|one| one.until).min()?;
        let seconds = until.saturating_sub(now()).clamp(0, BACKOFF_SECONDS.into());
        Some(Instant::now() + Duration::from_secs(seconds.unsigned_abs()))
    }

    /// Returns the objects whose backoff has ended. They must be applied before any later change from the source.
    pub(super) fn due(&self) -> Vec<Change> {
        let now = now();
        self.objects.values().filter(|one| one.until <= now).map(|one| Change::Put(Arc::clone(&one.object))).collect()
    }

    /// Forgets old crashes on versions that no longer exist. All objects must have been filtered.
    pub(super) fn prune(&self) {
        let oldest = now() - HISTORY_SECONDS;
        self.update(|entries| {
            let before = entries.len();
            entries.retain(|key, crashes| crashes.last > oldest || self.objects.values().any(|one| one.key == *key));
            entries.len() < before
        });
    }

    /// Returns the entry for `crashes` more crashes on `object`, which may be a stand-in.
    pub(super) fn entry_for(&self, object: &Object, crashes: u32) -> Entry {
        let key = self.objects.get(&object.id()).map_or_else(|| key_of(object), |one| one.key.clone());
        Entry { count: self.crashes(&key).count.saturating_add(crashes), key }
    }

    pub(super) fn add(&self, Entry { key, count }: Entry) {
        self.update(|entries| {
            let is_new = entries.get(&key).is_none_or(|known| known.count < count);
            if is_new {
                entries.insert(key, Crashes { count, last: now() });
            }
            is_new
        });
    }

    /// Records that `object`, which may be a stand-in, made translation panic. Returns the change to try next.
    pub(super) fn replace(&mut self, object: &Arc<Object>, settings: &Settings) -> Change {
        // A panic has no other cause, so it needs no confirmation.
        self.add(self.entry_for(object, VERSION_CRASHES));
        let original = self.objects.get(&object.id()).map_or(object, |one| &one.object);
        self.filter(Change::Put(Arc::clone(original)), settings, false)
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

fn now() -> i64 {
    Timestamp::now().as_second()
}

/// Returns the stand-in of an object. Without one that works, the object counts as deleted, unless that would send its
/// requests to another route or remove access control.
fn stand_in(object: &Arc<Object>, crashes: u32, settings: &Settings) -> Change {
    let kind = object.kind();
    let key = object.key();
    // Such a fleet may exist without its ProxyFleet, and so without its access control.
    if kind == ObjectKind::ProxyFleet && settings.fleets.contains_key(&FleetName::new(&key.namespace, &key.name)) {
        return Change::Put(Arc::clone(object));
    }
    let must_stay = kind == ObjectKind::Ingress || kind.is_route() || kind.is_policy();
    match object.stand_in() {
        Some(stand_in) if must_stay || crashes < 2 * VERSION_CRASHES => Change::Put(Arc::new(stand_in)),
        _ => Change::Delete(object.reference()),
    }
}

/// Covers the kind and the namespace, and also the controller's version, because an upgrade may fix the bug.
fn namespace_prefix(id: &ObjectId) -> String {
    let text = format!("{} {} {}", env!("CARGO_PKG_VERSION"), id.kind(), id.key().namespace);
    format!("{}.", &blake3::hash(text.as_bytes()).to_hex()[..16])
}

fn object_prefix(id: &ObjectId) -> String {
    format!("{}{}.", namespace_prefix(id), &blake3::hash(id.key().name.as_bytes()).to_hex()[..8])
}

/// Covers everything that translation reads, and so not the status of a route.
fn key_of(object: &Object) -> String {
    let mut hasher = blake3::Hasher::new();
    // Writing to a hasher cannot fail.
    let _ = write!(hasher, "{object:?}");
    // `Debug` omits these values.
    let _ = match object {
        Object::Secret(secret) => secret.data.values().try_for_each(|value| hasher.write_all(value.as_slice())),
        Object::ConfigMap(map) => write!(hasher, "{:?} {:?}", map.data, map.headers),
        _ => Ok(()),
    };
    format!("{}{}", object_prefix(&object.id()), &hasher.finalize().to_hex()[..16])
}

#[cfg(test)]
impl Quarantine {
    /// Moves everything that has happened into the past.
    pub(super) fn advance(&mut self, seconds: u32) {
        self.entries.send_modify(|entries| entries.values_mut().for_each(|one| one.last -= i64::from(seconds)));
        self.objects.values_mut().for_each(|one| one.until -= i64::from(seconds));
    }
}
