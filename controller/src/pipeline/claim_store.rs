//! Stores the dates of edited claims in `--claims-configmap`, so that they survive a restart (ADR 0087).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::{ObjectMeta, Patch, PatchParams};
use parking_lot::Mutex;
use push::server_session::Role;
use tokio::sync::watch;
use translate::ClaimDates;

use crate::source::api_server::{Connections, Named};

const KEY: &str = "dates";
/// A ConfigMap holds at most 1 MiB.
const SIZE_MAX: usize = 900 * 1024;
const TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The ConfigMap with the dates. It is read directly, so `--namespace` and `--config-map-selector` do not apply.
pub struct ClaimStore {
    connections: Mutex<Connections>,
    named: Named,
    /// The text that was last read or written, if it is known.
    stored: Mutex<Option<String>>,
    was_forbidden: AtomicBool,
}

/// Warns once, at the first date, that no ConfigMap stores it.
pub(crate) async fn warn_without_store(mut dates: watch::Receiver<Option<Arc<ClaimDates>>>) {
    if dates.wait_for(|dates| dates.as_ref().is_some_and(|dates| !dates.is_empty())).await.is_ok() {
        tracing::warn!(
            "an edit claims a host of another namespace; without --claims-configmap, a restart gives the host to the edited object"
        );
    }
}

impl std::fmt::Debug for ClaimStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("ClaimStore").field(&self.named).finish()
    }
}

enum Failure {
    Forbidden,
    Other,
}

impl ClaimStore {
    pub(crate) fn new(connections: Connections, named: Named) -> ClaimStore {
        let (connections, stored) = (Mutex::new(connections), Mutex::default());
        ClaimStore { connections, named, stored, was_forbidden: AtomicBool::new(false) }
    }

    /// Uses a new connection, because requests are rare and an idle connection may be dead.
    fn api(&self) -> Api<ConfigMap> {
        let mut connections = self.connections.lock();
        connections.reconnect();
        Api::namespaced(connections.client().clone(), &self.named.namespace)
    }

    async fn call<T>(&self, request: impl Future<Output = kube::Result<T>>) -> Result<T, Failure> {
        let config_map = format!("{}/{}", self.named.namespace, self.named.name);
        let error = match tokio::time::timeout(TIMEOUT, request).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(kube::Error::Api(status))) if status.code == 403 => {
                if !self.was_forbidden.swap(true, Ordering::Relaxed) {
                    let error = &status.message;
                    tracing::warn!(
                        config_map,
                        error,
                        "not allowed to get, create or patch --claims-configmap; a restart can give a contested host to an edited object"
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

    /// Reads the dates, and retries until the API server responds. Returns none if reading is forbidden.
    pub(crate) async fn load(&self) -> ClaimDates {
        loop {
            match self.call(self.api().get_opt(&self.named.name)).await {
                Ok(map) => {
                    let text = map.and_then(|map| map.data?.remove(KEY)).unwrap_or_default();
                    let dates = ClaimDates::decode(&text);
                    *self.stored.lock() = Some(text);
                    return dates;
                }
                Err(Failure::Forbidden) => return ClaimDates::default(),
                Err(Failure::Other) => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
    }

    /// Writes the dates whenever they change while this replica leads. `holds_term` is checked before each write.
    pub(crate) async fn save_changes(
        self: Arc<Self>,
        mut dates: watch::Receiver<Option<Arc<ClaimDates>>>,
        mut role: watch::Receiver<Role>,
        holds_term: impl Fn() -> bool,
    ) {
        loop {
            let leads = *role.borrow_and_update() == Role::Leading;
            let current = dates.borrow_and_update().clone().filter(|_| leads);
            if let Some(text) = current.map(|dates| dates.encode(SIZE_MAX))
                && !(holds_term() && self.save(text).await)
            {
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
            let changed = tokio::select! {
                changed = dates.changed() => changed,
                changed = role.changed() => changed,
            };
            if changed.is_err() {
                return;
            }
        }
    }

    /// Returns `false` if the write must be retried. A forbidden write is retried at the next change.
    async fn save(&self, text: String) -> bool {
        if self.stored.lock().as_ref() == Some(&text) {
            return true;
        }
        let Named { namespace, name } = &self.named;
        let metadata =
            ObjectMeta { namespace: Some(namespace.clone()), name: Some(name.clone()), ..ObjectMeta::default() };
        let data = Some(BTreeMap::from([(KEY.to_owned(), text.clone())]));
        let (map, by) =
            (ConfigMap { metadata, data, ..ConfigMap::default() }, PatchParams::apply("scalws-controller").force());
        let (api, params) = (self.api(), PatchParams::default());
        let write = async {
            match api.patch(name, &params, &Patch::Merge(&map)).await {
                // RBAC can restrict creation by name only with server-side apply.
                Err(kube::Error::Api(status)) if status.code == 404 => api.patch(name, &by, &Patch::Apply(&map)).await,
                result => result,
            }
        };
        let result = self.call(write).await;
        // A write that timed out may have succeeded.
        *self.stored.lock() = result.is_ok().then_some(text);
        !matches!(result, Err(Failure::Other))
    }
}
