//! Stores accounts and records as Secrets or, without an API server, as private files. Writes are compare-and-swap.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{DeleteParams, ObjectMeta, PostParams, Preconditions};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use translate::{Change, NamespacedName, Object, ObjectId, ObjectKind, SecretBytes};
use zeroize::Zeroizing;

use super::record::Data;
use crate::atomic_file;
use crate::pipeline::WorkerHandle;
use crate::source::api_server::Connections;

/// The namespace in which translation sees the files of a directory. No manifest can use this name.
pub(super) const DIRECTORY_NAMESPACE: &str = "_acme";
/// The label that says whether a Secret holds an `account` or a `certificate`.
const LABEL: &str = "scalws.io/acme";
const CONCURRENT_REQUESTS: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(15);

/// One version of a stored entry. The default stands for an entry that does not exist.
#[derive(Clone, Debug, Default)]
pub(super) struct Entry {
    pub(super) data: Data,
    /// Kept so that an update preserves the labels and annotations of others.
    metadata: Option<ObjectMeta>,
}

impl Entry {
    pub(super) fn exists(&self) -> bool {
        self.metadata.is_some()
    }
}

/// Where entries are kept.
pub(super) enum Store {
    Cluster(Box<ClusterStore>),
    Directory(DirectoryStore),
}

impl Store {
    pub(super) async fn get(&self, name: &str) -> Result<Entry> {
        match self {
            Store::Cluster(store) => store.get(name).await,
            Store::Directory(store) => tokio::task::block_in_place(|| store.get(name)),
        }
    }

    /// Replaces `old`, or deletes it if `data` is `None`. Fails if the entry has changed since `old` was read.
    pub(super) async fn set(&self, name: &str, old: &Entry, data: Option<Data>) -> Result<Entry> {
        match self {
            Store::Cluster(store) => store.set(name, old, data).await,
            Store::Directory(store) => tokio::task::block_in_place(|| store.set(name, old, data)),
        }
    }
}

/// The Secrets of one namespace. Translation gets them from a watch.
pub(super) struct ClusterStore {
    connections: Mutex<Connections>,
    namespace: String,
    permits: Semaphore,
}

impl ClusterStore {
    pub(super) fn new(connections: Connections, namespace: String) -> ClusterStore {
        ClusterStore { connections: Mutex::new(connections), namespace, permits: Semaphore::new(CONCURRENT_REQUESTS) }
    }

    fn api(&self) -> Api<Secret> {
        Api::namespaced(self.connections.lock().client().clone(), &self.namespace)
    }

    async fn call<T>(&self, verb: &str, name: &str, request: impl Future<Output = kube::Result<T>>) -> Result<T> {
        let _permit = self.permits.acquire().await;
        let why = match tokio::time::timeout(TIMEOUT, request).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(kube::Error::Api(status))) => status.message,
            Ok(Err(error)) => error.to_string(),
            Err(_) => {
                self.connections.lock().reconnect();
                format!("no response within {TIMEOUT:?}")
            }
        };
        Err(anyhow!("failed to {verb} Secret {}/{name}: {why}", self.namespace))
    }

    async fn get(&self, name: &str) -> Result<Entry> {
        Ok(self.call("get", name, self.api().get_opt(name)).await?.map(entry_of).unwrap_or_default())
    }

    async fn set(&self, name: &str, old: &Entry, data: Option<Data>) -> Result<Entry> {
        let api = self.api();
        let mut metadata = old.metadata.clone().unwrap_or_default();
        let Some(data) = data else {
            let preconditions = Preconditions { resource_version: metadata.resource_version, uid: metadata.uid };
            let params = DeleteParams::default().preconditions(preconditions);
            return self.call("delete", name, api.delete(name, &params)).await.map(|_| Entry::default());
        };
        let kind = if name.starts_with("account-") { "account" } else { "certificate" };
        metadata.labels.get_or_insert_default().insert(LABEL.to_owned(), kind.to_owned());
        metadata.name = Some(name.to_owned());
        let data = data.into_iter().map(|(key, value)| (key, ByteString(value.as_slice().to_vec()))).collect();
        let secret = Secret { metadata, data: Some(data), ..Secret::default() };
        let params = PostParams::default();
        let written = if old.exists() {
            self.call("update", name, api.replace(name, &params, &secret)).await
        } else {
            self.call("create", name, api.create(&params, &secret)).await
        };
        written.map(entry_of)
    }
}

fn entry_of(secret: Secret) -> Entry {
    let data = secret.data.into_iter().flatten().map(|(key, value)| (key, SecretBytes::new(value.0))).collect();
    Entry { data, metadata: Some(secret.metadata) }
}

/// A directory with one JSON file per entry. It passes each change to translation itself.
pub(super) struct DirectoryStore {
    path: PathBuf,
    /// The directory, locked against other processes.
    lock: Mutex<File>,
    pub(super) worker: OnceLock<WorkerHandle>,
}

impl DirectoryStore {
    /// Creates the directory if necessary, and locks it.
    pub(super) fn open(path: &Path) -> Result<DirectoryStore> {
        DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        let directory = File::open(path)?;
        let is_private = directory.metadata()?.permissions().mode() & 0o077 == 0;
        if !is_private {
            // An existing directory may be one whose mode others depend on.
            ensure!(fs::read_dir(path)?.next().is_none(), "other users can access it; run `chmod 700` on it");
            directory.set_permissions(fs::Permissions::from_mode(0o700))?;
        }
        directory.try_lock().context("another controller uses it")?;
        Ok(DirectoryStore { path: path.to_owned(), lock: Mutex::new(directory), worker: OnceLock::new() })
    }

    /// Returns all entries as Secrets.
    pub(super) fn list(&self) -> Result<Vec<Change>> {
        let mut changes = Vec::new();
        for file in fs::read_dir(&self.path)? {
            if let Some(name) = file?.file_name().to_str().and_then(|name| name.strip_suffix(".json")) {
                changes.push(change(name, Some(self.get(name)?.data)));
            }
        }
        Ok(changes)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.path.join(format!("{name}.json"))
    }

    /// A damaged file reads as an entry without data, so that it affects only its own host.
    fn get(&self, name: &str) -> Result<Entry> {
        let bytes = match fs::read(self.file(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Entry::default()),
            read => Zeroizing::new(read.with_context(|| format!("failed to read {}", self.file(name).display()))?),
        };
        let values: BTreeMap<String, String> = serde_json::from_slice(&bytes).unwrap_or_default();
        let data = values.into_iter().map(|(key, value)| (key, SecretBytes::new(value.into_bytes()))).collect();
        Ok(Entry { data, metadata: Some(ObjectMeta::default()) })
    }

    fn set(&self, name: &str, old: &Entry, data: Option<Data>) -> Result<Entry> {
        let _lock = self.lock.lock();
        let file = self.file(name);
        ensure!(self.get(name)?.data == old.data, "{} has changed", file.display());
        let written = match &data {
            Some(data) => {
                let text: BTreeMap<_, _> =
                    data.iter().map(|(key, value)| (key, String::from_utf8_lossy(value.as_slice()))).collect();
                atomic_file::replace_private(&file, &Zeroizing::new(serde_json::to_vec_pretty(&text)?))
            }
            None => fs::remove_file(&file),
        };
        written.with_context(|| format!("failed to write {}", file.display()))?;
        if let Some(worker) = self.worker.get() {
            worker.apply(change(name, data.clone()))?;
        }
        Ok(data.map(|data| Entry { data, metadata: Some(ObjectMeta::default()) }).unwrap_or_default())
    }
}

fn change(name: &str, data: Option<Data>) -> Change {
    use translate::objects::{ObjectMeta, Secret};
    let key = NamespacedName::new(DIRECTORY_NAMESPACE, name);
    let Some(mut data) = data else { return Change::Delete(ObjectId::new(ObjectKind::Secret, key).reference()) };
    data.retain(|key, _| Secret::VALUES.contains(&key.as_str()));
    let metadata = ObjectMeta { key, ..ObjectMeta::default() };
    Change::Put(Arc::new(Object::Secret(Secret { metadata, data, ..Secret::default() })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_private_exclusive_and_rejects_a_stale_write() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("store");
        let store = DirectoryStore::open(&path).unwrap();
        assert!(DirectoryStore::open(&path).is_err());
        let data = |text: &str| Some(Data::from([("tls.key".to_owned(), SecretBytes::new(text.into()))]));
        let first = store.set("a", &Entry::default(), data("1")).unwrap();
        let second = store.set("a", &first, data("2")).unwrap();
        assert!(store.set("a", &first, data("3")).is_err() && store.set("a", &first, None).is_err());
        assert_eq!(Some(store.get("a").unwrap().data), data("2"));
        let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!([mode(&path), mode(&store.file("a"))], [0o700, 0o600]);
        store.set("a", &second, None).unwrap();
        assert!(store.list().unwrap().is_empty());
    }
}
