//! Stores the owner table in `--claims-configmap`, for the next leader (ADR 0015).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::{ObjectMeta, Patch, PatchParams};
use parking_lot::Mutex;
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
    /// What was last read or written, if it is known.
    stored: Mutex<Option<Vec<u8>>>,
    was_forbidden: AtomicBool,
    /// The size of the last good settings, which take room from the table.
    pub(super) state_bytes: AtomicUsize,
}

impl std::fmt::Debug for ClaimStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("ClaimStore").field(&self.named).finish()
    }
}

pub(super) enum Failure {
    Forbidden,
    Other,
}

impl ClaimStore {
    pub(crate) fn new(connections: Connections, named: Named) -> ClaimStore {
        let connections = Mutex::new(connections);
        let stored = Mutex::default();
        ClaimStore {
            connections,
            named,
            stored,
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
    pub(super) async fn read(&self, key: &str) -> Option<Vec<u8>> {
        Some(self.fetch().await?.binary_data.and_then(|mut data| data.remove(key)).unwrap_or_default().0)
    }

    /// Reads the table. It is empty if reading is forbidden.
    pub(crate) async fn load(&self) -> OwnerTable {
        let Some(bytes) = self.read(KEY).await else { return OwnerTable::default() };
        OwnerTable::decode(self.stored.lock().insert(bytes))
    }

    /// Writes the table whenever it changes while this replica leads. `holds_term` is checked before each write.
    pub(crate) async fn save_changes(
        self: Arc<Self>,
        worker: WorkerHandle,
        mut role: watch::Receiver<Role>,
        holds_term: impl Fn() -> bool,
    ) {
        let mut version = worker.owner_table_version();
        let mut was_whole = true;
        loop {
            let leads = *role.borrow_and_update() == Role::Leading;
            let has_published = version.borrow_and_update().is_some();
            if leads && has_published {
                let Ok(table) = worker.owner_table().await else { return };
                let (bytes, is_whole) = table.encode(SIZE_MAX.saturating_sub(self.state_bytes.load(Ordering::Relaxed)));
                if was_whole && !is_whole {
                    tracing::warn!(
                        "--claims-configmap is full; a restart gives some hosts of the largest namespaces to their oldest claims"
                    );
                }
                was_whole = is_whole;
                let pause = Duration::from_secs(1 + (bytes.len() / BYTES_PER_SECOND) as u64);
                if !(holds_term() && self.save(bytes).await) {
                    tokio::time::sleep(RETRY_DELAY).await;
                    continue;
                }
                // Otherwise a tenant could rewrite the whole ConfigMap with each edit.
                tokio::time::sleep(pause).await;
            }
            let changed = tokio::select! {
                changed = version.changed() => changed,
                changed = role.changed() => changed,
                // The next write restores the ConfigMap if it was deleted or changed.
                () = tokio::time::sleep(CHECK_INTERVAL), if leads => {
                    self.load().await;
                    Ok(())
                }
            };
            if changed.is_err() {
                return;
            }
        }
    }

    /// Returns `false` if the write must be retried. A forbidden write is retried at the next change.
    async fn save(&self, contents: Vec<u8>) -> bool {
        if self.stored.lock().as_ref() == Some(&contents) {
            return true;
        }
        let result = self.write(KEY, contents.clone()).await;
        // A write that timed out may have succeeded.
        *self.stored.lock() = result.is_ok().then_some(contents);
        !matches!(result, Err(Failure::Other))
    }

    pub(super) async fn write(&self, key: &str, contents: Vec<u8>) -> Result<(), Failure> {
        let Named { namespace, name } = &self.named;
        let metadata =
            ObjectMeta { namespace: Some(namespace.clone()), name: Some(name.clone()), ..ObjectMeta::default() };
        let binary_data = Some(BTreeMap::from([(key.to_owned(), ByteString(contents))]));
        let map = ConfigMap { metadata, binary_data, ..ConfigMap::default() };
        // With one manager, applying a key would remove the others.
        let by = PatchParams::apply(&format!("scalws-controller-{key}")).force();
        let api = self.api();
        let params = PatchParams::default();
        let write = async {
            match api.patch(name, &params, &Patch::Merge(&map)).await {
                // RBAC can restrict creation by name only with server-side apply.
                Err(kube::Error::Api(status)) if status.code == 404 => api.patch(name, &by, &Patch::Apply(&map)).await,
                result => result,
            }
        };
        self.call(write).await.map(drop)
    }
}
