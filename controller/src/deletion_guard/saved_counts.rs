//! Persists object counts in `STATEDIR/status/last.json`, so that the guard works across controller restarts.
//!
//! The counts apply only to the same run of `scalwsctl up`, because the proxies exit with it.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};
use translate::ObjectId;

use super::kind::Baseline;
use crate::atomic_file::replace;
use crate::source::Batch;

/// The number of objects by kind and namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectCounts(BTreeMap<String, BTreeMap<String, usize>>);

impl ObjectCounts {
    /// Counts a new object.
    pub fn add(&mut self, object: &ObjectId) {
        let kind = object.kind().as_str();
        let namespace = &*object.key().namespace;
        // `entry` would allocate both keys for every object.
        if let Some(count) = self.0.get_mut(kind).and_then(|namespaces| namespaces.get_mut(namespace)) {
            *count += 1;
        } else {
            self.0.entry(kind.to_owned()).or_default().insert(namespace.to_owned(), 1);
        }
    }

    /// Stops counting an object. Its kind stays, even with no objects.
    pub fn remove(&mut self, object: &ObjectId) {
        let Some(namespaces) = self.0.get_mut(object.kind().as_str()) else { return };
        let namespace = &*object.key().namespace;
        if let Some(count) = namespaces.get_mut(namespace)
            && *count > 1
        {
            *count -= 1;
        } else {
            namespaces.remove(namespace);
        }
    }

    /// Returns the total of each kind.
    pub fn by_kind(&self) -> BTreeMap<String, usize> {
        self.0.iter().map(|(kind, namespaces)| (kind.clone(), namespaces.values().sum())).collect()
    }
}

/// The file that stores the object counts.
#[derive(Clone, Debug)]
pub struct SavedCounts {
    path: PathBuf,
    run: String,
    /// Shared by all clones.
    cluster_id: Arc<OnceLock<String>>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Record {
    /// The runtime directory, which identifies the run.
    run: String,
    /// The total number of active objects.
    objects: usize,
    /// The number per kind.
    #[serde(default)]
    kinds: BTreeMap<String, usize>,
    /// The number per kind and namespace.
    #[serde(default)]
    namespaces: ObjectCounts,
    /// See [`Baseline::cluster_id`].
    #[serde(default)]
    cluster_id: Option<String>,
}

/// The counts from before the controller restarted.
#[derive(Debug)]
pub struct LoadedCounts(Record);

impl LoadedCounts {
    /// Returns what the first list of a part is compared with. See [`Batch::part`].
    pub fn baseline(&self, part: &str) -> Baseline {
        let LoadedCounts(record) = self;
        let objects =
            if part == Batch::WHOLE_DIRECTORY { record.objects } else { record.kinds.get(part).copied().unwrap_or(0) };
        let namespaces = record.namespaces.0.get(part).cloned().unwrap_or_default();
        Baseline { objects, namespaces, cluster_id: record.cluster_id.clone() }
    }
}

impl SavedCounts {
    /// Locates the file in the `state` directory, for the run with runtime directory `run`.
    pub fn new(state: &Path, run: &Path) -> SavedCounts {
        let path = state.join("status").join("last.json");
        SavedCounts { path, run: run.to_string_lossy().into_owned(), cluster_id: Arc::default() }
    }

    /// Sets the cluster that is saved with the counts. Only the first call has an effect.
    pub fn set_cluster_id(&self, uid: &str) {
        self.cluster_id.get_or_init(|| uid.to_owned());
    }

    /// Reads the file. All counts are 0 if it is unreadable or from another run.
    pub fn load(&self) -> LoadedCounts {
        LoadedCounts(self.read().unwrap_or_default())
    }

    fn read(&self) -> Option<Record> {
        let bytes = match std::fs::read(&self.path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            Err(error) => {
                tracing::warn!(path = %self.path.display(), %error, "failed to read the saved object counts");
                return None;
            }
        };

        let record = serde_json::from_slice::<Record>(&bytes).inspect_err(|error| {
            tracing::warn!(path = %self.path.display(), %error, "failed to read the saved object counts");
        });
        record.ok().filter(|record| record.run == self.run)
    }

    /// Saves the number of active objects.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn save(&self, counts: &ObjectCounts) -> io::Result<()> {
        let kinds = counts.by_kind();
        let record = Record {
            run: self.run.clone(),
            objects: kinds.values().sum(),
            kinds,
            namespaces: counts.clone(),
            cluster_id: self.cluster_id.get().cloned(),
        };
        replace(&self.path, &serde_json::to_vec(&record).map_err(io::Error::other)?, false)
    }
}
