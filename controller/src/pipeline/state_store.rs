//! Stores the last good settings and the classes in effect: in `--claims-configmap`, or in a file without an election.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use push::server_session::Role;
use tokio::sync::watch;

use super::claim_store::{CHECK_INTERVAL, ClaimStore, Failure, RETRY_DELAY};
use super::handle::WorkerHandle;
use super::safeguards::StoredState;

const KEY: &str = "state";
/// The settings of a fleet are left out above this size, because the owner table shares the ConfigMap.
const FLEET_BYTES_MAX: usize = 256 * 1024;
/// The interval at which a follower reads the state while a rollout or a deletion is undecided.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(2);

fn decode(bytes: &[u8]) -> StoredState {
    if bytes.is_empty() {
        return StoredState::default();
    }
    serde_json::from_slice(bytes).unwrap_or_else(|error| {
        tracing::warn!(
            line = error.line(),
            column = error.column(),
            "failed to read the last good settings; ignoring them"
        );
        StoredState::default()
    })
}

fn encode(state: &StoredState) -> Vec<u8> {
    let mut state = state.clone();
    state.fleets.retain(|fleet, good| {
        let fits = serde_json::to_vec(good).is_ok_and(|bytes| bytes.len() <= FLEET_BYTES_MAX);
        if !fits {
            tracing::warn!(
                fleet,
                repeats = true,
                "the settings are too large to store; a restart cannot return to them"
            );
        }
        fits
    });
    serde_json::to_vec(&state).unwrap_or_default()
}

impl ClaimStore {
    /// Reads the state, and retries until the API server responds. Returns `None` if reading is forbidden.
    pub(crate) async fn load_state(&self) -> Option<StoredState> {
        Some(decode(&self.read(KEY).await?))
    }

    /// Writes the state whenever it changes while this replica leads, and otherwise follows what the leader writes.
    pub(crate) async fn sync_state(
        self: Arc<Self>,
        worker: WorkerHandle,
        mut role: watch::Receiver<Role>,
        holds_term: impl Fn() -> bool,
    ) {
        let mut shared = worker.shared_state.clone();
        loop {
            let stored = self.read(KEY).await;
            let leads = *role.borrow_and_update() == Role::Leading;
            let own = shared.borrow_and_update().clone();
            let mut delay = CHECK_INTERVAL;
            if !leads {
                // The promotion to leader reads the state itself.
                if !holds_term() && worker.restore_state(stored.as_deref().map(decode)).await.is_err() {
                    return;
                }
                delay = if own.awaits_leader || own.state.is_none() { FOLLOW_INTERVAL } else { delay };
            } else if let Some(bytes) = own.state.as_deref().map(encode) {
                self.state_bytes.store(bytes.len(), Ordering::Relaxed);
                let is_current = stored.is_none_or(|stored| stored == bytes);
                if !is_current {
                    let result = if holds_term() { self.write(KEY, bytes).await } else { Err(Failure::Other) };
                    delay = if matches!(result, Err(Failure::Other)) { RETRY_DELAY } else { delay };
                }
            }
            let changed = tokio::select! {
                changed = shared.changed() => changed,
                changed = role.changed() => changed,
                () = tokio::time::sleep(delay) => Ok(()),
            };
            if changed.is_err() {
                // The pipeline has exited, and its failure is the one to report.
                std::future::pending::<()>().await;
            }
        }
    }
}

/// The file of a controller without an election.
#[derive(Debug)]
pub(crate) struct StateFile(PathBuf);

impl StateFile {
    /// Locates the file in the state directory. Each manifest directory has its own.
    pub(crate) fn new(state: &Path, manifests: &Path) -> StateFile {
        let manifests = manifests.canonicalize().unwrap_or_else(|_| manifests.to_owned());
        let digest = proxy_api::Digest::of(manifests.as_os_str().as_encoded_bytes());
        StateFile(state.join(format!("last-good-{}.json", digest.short())))
    }

    pub(crate) fn load(&self) -> StoredState {
        decode(&std::fs::read(&self.0).unwrap_or_default())
    }

    /// Writes each new state. Never returns.
    pub(crate) async fn save_changes(self, worker: WorkerHandle) {
        let mut shared = worker.shared_state.clone();
        let mut saved = Arc::new(self.load());
        loop {
            let own = shared.borrow_and_update().state.clone();
            if let Some(own) = own.filter(|own| *own != saved) {
                let path = self.0.clone();
                saved = Arc::clone(&own);
                // Settings may hold credentials, such as header values.
                let write =
                    tokio::task::spawn_blocking(move || crate::atomic_file::replace_private(&path, &encode(&own)));
                if let Ok(Err(error)) = write.await {
                    tracing::warn!(%error, repeats = true, "failed to save the last good settings");
                }
            }
            if shared.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}
