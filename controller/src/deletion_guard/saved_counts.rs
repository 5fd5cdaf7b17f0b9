//! Persists object counts in `STATEDIR/status/last.json`, so that the guard works across controller restarts.
//!
//! The counts apply only to the same run of `scalwsctl up`, because the proxies exit with it.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::kind::Baseline;
use crate::atomic_file::replace;

/// The file that stores the object counts.
#[derive(Clone, Debug)]
pub struct SavedCounts {
    path: PathBuf,
    run: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct Record {
    /// The runtime directory, which identifies the run.
    run: String,
    /// The total number of active objects.
    objects: usize,
    /// The number per kind.
    #[serde(default)]
    kinds: BTreeMap<String, usize>,
}

impl SavedCounts {
    /// Locates the file in the `state` directory, for the run with runtime directory `run`.
    pub fn new(state: &Path, run: &Path) -> SavedCounts {
        SavedCounts { path: state.join("status").join("last.json"), run: run.to_string_lossy().into_owned() }
    }

    /// Reads the file and returns a lookup by kind ("" for the total). Counts are 0 if the file is unreadable or from
    /// another run.
    pub fn load(&self) -> impl Fn(&str) -> Baseline + use<> {
        let record = self.read();
        move |kind| {
            let objects = record.as_ref().map(|record| match kind {
                "" => record.objects,
                kind => record.kinds.get(kind).copied().unwrap_or(0),
            });
            Baseline { objects: objects.unwrap_or(0) }
        }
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

    /// Saves the number of active objects of each kind.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn save(&self, kinds: &BTreeMap<String, usize>) -> io::Result<()> {
        let record = Record { run: self.run.clone(), objects: kinds.values().sum(), kinds: kinds.clone() };
        replace(&self.path, &serde_json::to_vec(&record).map_err(io::Error::other)?, false)
    }
}
