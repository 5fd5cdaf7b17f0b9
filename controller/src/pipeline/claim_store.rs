//! Stores the owner table in `--claims-configmap`, for the next leader (ADR 0015).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::{ObjectMeta, Patch, PatchParams};
use parking_lot::Mutex;
use proxy_api::Digest;
use push::server_session::Role;
use tokio::sync::watch;
use translate::OwnerTable;

use super::handle::WorkerHandle;
use crate::source::api_server::{Connections, Named};

const KEY: &str = "owners";
/// A ConfigMap holds at most 1 MiB. The rest is for the quarantine.
const SIZE_MAX: usize = 1000 * 1024;
/// Limits the load on etcd: after a write, the next waits for one second, and one more per this many bytes.
const BYTES_PER_SECOND: usize = 32 * 1024;
const TIMEOUT: Duration = Duration::from_secs(5);
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(30);
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The ConfigMap with the owner table. It is read directly, so `--namespace` and `--config-map-selector` do not apply.
pub struct ClaimStore {
    connections: Mutex<Connections>,
    pub(super) named: Named,
    known: Mutex<KnownTables>,
    was_forbidden: AtomicBool,
    /// The size of the last good settings, which take room from the table.
    pub(super) state_bytes: AtomicUsize,
}

impl std::fmt::Debug for ClaimStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("ClaimStore").field(&self.named).finish()
    }
}

/// The digests of the stored tables that have nothing to add to this replica's.
#[derive(Default)]
struct KnownTables {
    /// The last one that was read or written.
    stored: Option<Digest>,
    /// Those of the writes that have failed since, one of which may still arrive.
    attempted: BTreeSet<Digest>,
}

impl KnownTables {
    /// Notes the table that is now stored, and returns whether it was known.
    fn found(&mut self, digest: Digest) -> bool {
        if self.stored == Some(digest) {
            return true;
        }

        // The failed writes were conditional on an earlier version, so none can arrive any more.
        self.stored = Some(digest);
        std::mem::take(&mut self.attempted).contains(&digest)
    }
}

/// The value of one key, as it was read. It is empty if the key is missing.
pub(super) struct Stored {
    pub(super) bytes: Vec<u8>,
    /// That of the ConfigMap, or `None` if the ConfigMap is missing.
    resource_version: Option<String>,
}

pub(super) enum Failure {
    Forbidden,
    Other,
}

impl ClaimStore {
    pub(crate) fn new(connections: Connections, named: Named) -> ClaimStore {
        let connections = Mutex::new(connections);
        ClaimStore {
            connections,
            named,
            known: Mutex::default(),
            was_forbidden: AtomicBool::new(false),
            state_bytes: AtomicUsize::new(0),
        }
    }

    /// Uses a new connection, because requests are rare and an idle connection may be dead.
    pub(super) fn api(&self) -> Api<ConfigMap> {
        let mut connections = self.connections.lock();
        connections.reconnect();
        Api::namespaced(connections.client().clone(), &self.named.namespace)
    }

    pub(super) async fn call<T>(&self, request: impl Future<Output = kube::Result<T>>) -> Result<T, Failure> {
        let config_map = format!("{}/{}", self.named.namespace, self.named.name);
        let error = match tokio::time::timeout(TIMEOUT, request).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(kube::Error::Api(status))) if status.code == 403 => {
                if !self.was_forbidden.swap(true, Ordering::Relaxed) {
                    let error = &status.message;
                    tracing::warn!(
                        config_map,
                        error,
                        "not allowed to get, create or patch --claims-configmap; a restart gives each host to its oldest claim"
                    );
                }
                return Err(Failure::Forbidden);
            }
            // Several tasks write the ConfigMap, so a conflict is normal.
            Ok(Err(kube::Error::Api(status))) if status.code == 409 => return Err(Failure::Other),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no response within {TIMEOUT:?}"),
        };
        tracing::warn!(config_map, error, repeats = true, "failed to read or write --claims-configmap; retrying");
        Err(Failure::Other)
    }

    /// Reads the ConfigMap, which is empty if it is missing, and retries until the API server responds. Returns `None`
    /// if reading is forbidden.
    pub(super) async fn fetch(&self) -> Option<ConfigMap> {
        loop {
            match self.call(self.api().get_opt(&self.named.name)).await {
                Ok(map) => return Some(map.unwrap_or_default()),
                Err(Failure::Forbidden) => return None,
                Err(Failure::Other) => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
    }

    /// Like [`ClaimStore::fetch`], for one key.
    pub(super) async fn read(&self, key: &str) -> Option<Stored> {
        let ConfigMap { metadata, binary_data, .. } = self.fetch().await?;
        let bytes = binary_data.and_then(|mut data| data.remove(key)).unwrap_or_default().0;
        Some(Stored { bytes, resource_version: metadata.resource_version })
    }

    /// Returns the context of an error about the value of `key`.
    pub(super) fn unreadable(&self, key: &str) -> String {
        format!("cannot read the key {key} of ConfigMap {}/{}", self.named.namespace, self.named.name)
    }

    /// Reads the table. It is empty if reading is forbidden.
    ///
    /// # Errors
    /// Fails if the table has a newer format. Without the owners, a host could go to the wrong namespace.
    pub(crate) async fn load(&self) -> Result<OwnerTable> {
        let Some(stored) = self.read(KEY).await else { return Ok(OwnerTable::default()) };
        self.known.lock().found(Digest::of(&stored.bytes));
        self.decode(&stored.bytes)
    }

    fn decode(&self, bytes: &[u8]) -> Result<OwnerTable> {
        OwnerTable::decode(bytes).with_context(|| self.unreadable(KEY))
    }

    /// Writes the table whenever it changes while this replica leads. `holds_term` is checked before each write.
    ///
    /// # Errors
    /// Fails, and writes nothing more, if the stored table has a newer format.
    pub(crate) async fn save_changes(
        self: Arc<Self>,
        worker: WorkerHandle,
        mut role: watch::Receiver<Role>,
        holds_term: impl Fn() -> bool,
    ) -> Result<()> {
        let mut version = worker.owner_table_version();
        let mut was_whole = true;
        loop {
            let leads = *role.borrow_and_update() == Role::Leading;
            let has_published = version.borrow_and_update().is_some();
            if leads
                && has_published
                && let Some(stored) = self.read(KEY).await
            {
                self.apply_if_restored(&stored, &worker).await?;

                let table = worker.owner_table().await?;
                let (bytes, is_whole) = table.encode(SIZE_MAX.saturating_sub(self.state_bytes.load(Ordering::Relaxed)));
                if was_whole && !is_whole {
                    tracing::warn!(
                        "--claims-configmap is full; a restart gives some hosts of the largest namespaces to their oldest claims"
                    );
                }
                was_whole = is_whole;

                let pause = Duration::from_secs(1 + (bytes.len() / BYTES_PER_SECOND) as u64);
                if !(holds_term() && self.save(bytes, &stored).await) {
                    tokio::time::sleep(RETRY_DELAY).await;
                    continue;
                }
                // Otherwise a tenant could rewrite the whole ConfigMap with each edit.
                tokio::time::sleep(pause).await;
            }

            tokio::select! {
                changed = version.changed() => changed?,
                changed = role.changed() => changed?,
                // Notices that the ConfigMap was deleted or restored.
                () = tokio::time::sleep(CHECK_INTERVAL), if leads => {}
            }
        }
    }

    /// Applies a table that somebody else has stored, such as an administrator who restores a backup.
    async fn apply_if_restored(&self, stored: &Stored, worker: &WorkerHandle) -> Result<()> {
        let table = self.decode(&stored.bytes)?;
        let is_known = self.known.lock().found(Digest::of(&stored.bytes));
        if is_known || stored.bytes.is_empty() {
            return Ok(());
        }

        let config_map = format!("{}/{}", self.named.namespace, self.named.name);
        tracing::info!(config_map, "the stored table of host owners was replaced; applying it");
        Ok(worker.restore_owner_table(table).await?)
    }

    /// Returns `false` if the write must be retried. A forbidden write is retried at the next change.
    async fn save(&self, contents: Vec<u8>, stored: &Stored) -> bool {
        if stored.bytes == contents {
            return true;
        }

        let digest = Digest::of(&contents);
        match self.write(KEY, contents, stored).await {
            Ok(()) => {
                self.known.lock().found(digest);
                true
            }
            Err(Failure::Forbidden) => true,
            Err(Failure::Other) => {
                self.known.lock().attempted.insert(digest);
                false
            }
        }
    }

    /// Replaces `stored`. Fails if the ConfigMap has changed since, so that nothing is overwritten unread.
    pub(super) async fn write(&self, key: &str, contents: Vec<u8>, stored: &Stored) -> Result<(), Failure> {
        let Named { namespace, name } = &self.named;
        let metadata = ObjectMeta {
            namespace: Some(namespace.clone()),
            name: Some(name.clone()),
            resource_version: stored.resource_version.clone(),
            ..ObjectMeta::default()
        };
        let binary_data = Some(BTreeMap::from([(key.to_owned(), ByteString(contents))]));
        let map = ConfigMap { metadata, binary_data, ..ConfigMap::default() };

        let api = self.api();
        if stored.resource_version.is_some() {
            return self.call(api.patch(name, &PatchParams::default(), &Patch::Merge(&map))).await.map(drop);
        }
        // RBAC can restrict creation by name only with server-side apply. With one manager, applying a key would remove
        // the others. Without force, it fails if an administrator has set the key meanwhile.
        let manager = PatchParams::apply(&format!("scalws-controller-{key}"));
        self.call(api.patch(name, &manager, &Patch::Apply(&map))).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_write_that_timed_out_is_known_when_it_arrives_and_an_earlier_table_is_not() {
        let [before, first, second] = [b"0", b"1", b"2"].map(|bytes| Digest::of(bytes));
        let mut known = KnownTables::default();
        known.found(before);
        for attempted in [first, second] {
            known.attempted.insert(attempted);
            assert!(known.found(before), "the write has not arrived yet");
        }
        assert!(known.found(first));
        assert!(!known.found(before), "only a restore brings it back");
    }
}
