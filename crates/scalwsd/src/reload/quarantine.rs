//! Disables accepted resources that crash or hang `scalwsd` at startup, without needing the agent or a controller.
//!
//! A file on the volume counts the starts that did not finish loading. After such a start, `scalwsd check` identifies
//! the resources. They are loaded without their bodies, so their requests get 503, until they change.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use config::{Disabled, Envelope, Resource, ResourceId};
use proxy_api::admin::{Checker, codes};
use proxy_api::{Digest, JournalReader, Key, digest};
use serde::{Deserialize, Serialize};

use crate::resource::{Fault, Faults};

const FILE: &str = "startup.json";
/// After this many consecutive failed starts, one start loads nothing, so that the agent can deliver a correction.
const MAX_FAILED_STARTS: u32 = 3;
const MESSAGE: &str = "the resource crashed this proxy at startup; change its source object to retry";

/// The content of [`FILE`].
#[derive(Debug, Default, Serialize, Deserialize)]
struct Record {
    failed_starts: u32,
    /// Kind, name and leaf digest.
    quarantined: Vec<(String, String, Digest)>,
}

/// The resources that this proxy does not build, with their leaf digests.
#[derive(Clone, Debug, Default)]
pub struct Quarantine(BTreeMap<Key, Digest>);

impl Quarantine {
    /// Returns the bytes to load for a resource: `body`, or only its envelope and claims if it is quarantined.
    pub(super) fn filter(&self, id: &ResourceId, key: &Key, body: Bytes) -> Bytes {
        if !self.0.contains_key(key) {
            return body;
        }
        let resource = Resource { id: id.clone(), bytes: body, secrets: Vec::new() };
        let reason = Disabled { code: codes::CRASHED.to_owned(), message: MESSAGE.to_owned() };
        // The load reports an invalid envelope.
        Envelope::disable(&resource, reason).map_or(resource.bytes, |disabled| disabled.bytes)
    }

    /// Ends the quarantine of a resource that has changed.
    pub(super) fn release(&mut self, key: &Key) {
        self.0.remove(key);
    }

    pub(super) fn faults(&self) -> Faults {
        let fault = Fault { code: codes::CRASHED, message: MESSAGE.to_owned() };
        self.0.keys().map(|key| (key.to_string(), fault.clone())).collect()
    }
}

/// A start that counts as failed until [`Startup::finish`] is called.
#[derive(Debug)]
pub struct Startup {
    path: PathBuf,
    /// The resources to disable, or `None` if nothing should be loaded.
    pub quarantine: Option<Quarantine>,
}

impl Startup {
    /// Records a start. If the previous one failed, first checks the accepted configuration in child processes.
    pub async fn begin(volume: &Path, reader: &JournalReader) -> Startup {
        let path = volume.join(FILE);
        let record = fs::read(&path).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let Record { failed_starts, quarantined } = record.unwrap_or_default();
        if failed_starts >= MAX_FAILED_STARTS {
            tracing::error!(failed_starts, "failed to start repeatedly; starting without a configuration");
            return Startup { path, quarantine: None };
        }
        let leaf = |key: &Key| Some(digest::leaf(key, &reader.body(key).ok()??));
        let known = quarantined.iter().map(|(kind, name, leaf)| (Key::new(kind, name), *leaf));
        let mut resources: BTreeMap<Key, Digest> = known.filter(|(key, known)| leaf(key) == Some(*known)).collect();
        if let (1.., Some(journal)) = (failed_starts, reader.journal()) {
            tracing::warn!("the previous start failed; searching for the resource that caused it");
            let checker = Checker { scalwsd: "/proc/self/exe".into(), volume: volume.to_owned() };
            let crashing = checker.find_crashing(journal, reader.commit()).await;
            resources.extend(crashing.into_iter().filter_map(|key| leaf(&key).map(|leaf| (key, leaf))));
        }
        for resource in resources.keys() {
            tracing::error!(%resource, "resource crashes scalwsd at startup; quarantining it");
        }
        let startup = Startup { path, quarantine: Some(Quarantine(resources)) };
        startup.save(failed_starts + 1);
        startup
    }

    /// Records that the start has succeeded.
    pub fn finish(self) {
        self.save(0);
    }

    fn save(&self, failed_starts: u32) {
        let resources = self.quarantine.iter().flat_map(|quarantine| &quarantine.0);
        let quarantined = resources.map(|(key, leaf)| (key.kind.to_string(), key.name.to_string(), *leaf)).collect();
        if let Err(error) = write(&self.path, &Record { failed_starts, quarantined }) {
            tracing::warn!(
                %error,
                "failed to record the start on the volume; a crash at startup will not be diagnosed"
            );
        }
    }
}

fn write(path: &Path, record: &Record) -> io::Result<()> {
    if record.failed_starts == 0 && record.quarantined.is_empty() {
        return fs::remove_file(path).or_else(|e| if e.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(e) });
    }
    let mut file = OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(path)?;
    file.write_all(&serde_json::to_vec(record)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn repeated_failed_starts_skip_the_configuration_once() {
        let volume = tempfile::tempdir().unwrap();
        let (reader, _) = JournalReader::open(&volume.path().join(proxy_api::CONFIG_FILE)).unwrap();
        fs::write(volume.path().join(FILE), "damaged").unwrap();
        for _ in 0..MAX_FAILED_STARTS {
            assert!(Startup::begin(volume.path(), &reader).await.quarantine.is_some());
        }
        let startup = Startup::begin(volume.path(), &reader).await;
        assert!(startup.quarantine.is_none());
        startup.finish();
        assert!(Startup::begin(volume.path(), &reader).await.quarantine.is_some());
    }
}
