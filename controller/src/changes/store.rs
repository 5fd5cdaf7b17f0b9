//! Stores the history in `--history-secret`, for the next leader (ADR 0011).
//!
//! The history describes the routes and access rules of all namespaces. It is in a Secret, because a reader of the
//! Secrets of this namespace has the CA anyway.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::PostParams;
use push::server_session::Role;
use tokio::sync::watch;

use crate::report::history::stored::{self, Revision};
use crate::report::{Report, SharedReport};
use crate::source::api_server::{Connections, Named};

const KEY: &str = "history";
/// The interval between writes while the history changes. Every watch of Secrets receives each write.
const SYNC_INTERVAL: Duration = Duration::from_mins(5);
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// Also the longest delay of a shutdown, during which the leader still pushes.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The Secret with the history.
pub(crate) struct HistoryStore {
    connections: Connections,
    secret: Named,
    report: Arc<SharedReport>,
    /// The revision of the history that is stored, or `None` if the Secret may have entries that this replica lacks.
    synced: Option<Revision>,
}

impl HistoryStore {
    pub(crate) fn new(connections: Connections, secret: Named, report: Arc<SharedReport>) -> HistoryStore {
        HistoryStore { connections, secret, report, synced: None }
    }

    /// Keeps the Secret current until `stop` completes. A leader then writes once more, before it releases the Lease.
    pub(crate) async fn run_until<T>(
        mut self,
        stop: impl Future<Output = Result<T>>,
        role: watch::Receiver<Role>,
    ) -> Result<T> {
        // After a failure, the next leader must not wait.
        let output = tokio::select! {
            output = stop => output?,
            never = self.sync_while_leading(role) => match never {},
        };

        if self.report.read(Report::leads) {
            self.sync_if_changed().await;
        }
        Ok(output)
    }

    async fn sync_while_leading(&mut self, mut role: watch::Receiver<Role>) -> Infallible {
        let mut was_leading = false;
        loop {
            let leads = *role.borrow_and_update() == Role::Leading;
            if leads && !was_leading {
                self.synced = None;
            }
            // A former leader may write too, because each write includes what is stored.
            if leads || was_leading {
                self.sync_if_changed().await;
            }
            was_leading = leads;

            tokio::select! {
                Ok(()) = role.changed() => {}
                () = tokio::time::sleep(if self.synced.is_some() { SYNC_INTERVAL } else { RETRY_DELAY }) => {}
            }
        }
    }

    async fn sync_if_changed(&mut self) {
        if self.synced == Some(self.report.read(Report::history_revision)) {
            return;
        }

        let result = tokio::time::timeout(TIMEOUT, self.sync()).await.context("no response in time").flatten();
        if let Err(error) = &result {
            let error = format!("{error:#}");
            tracing::warn!(error, repeats = true, "failed to sync --history-secret; a restart may lose history");
        }
        self.synced = result.ok();
    }

    /// Merges the stored entries into the history and stores the result. Returns its revision.
    async fn sync(&mut self) -> Result<Revision> {
        // Requests are rare, and an idle connection may be dead.
        self.connections.reconnect();
        let api: Api<Secret> = Api::namespaced(self.connections.client().clone(), &self.secret.namespace);
        let mut secret = api.get_opt(&self.secret.name).await?.unwrap_or_default();
        let data = secret.data.get_or_insert_default();
        let old = data.remove(KEY).unwrap_or_default().0;

        let report = Arc::clone(&self.report);
        let (revision, new) = tokio::task::spawn_blocking(move || merge(&report, &old)).await??;
        let Some(new) = new else { return Ok(revision) };

        data.insert(KEY.to_owned(), ByteString(new));
        if secret.metadata.resource_version.is_some() {
            api.replace(&self.secret.name, &PostParams::default(), &secret).await?;
        } else {
            secret.metadata.name = Some(self.secret.name.clone());
            api.create(&PostParams::default(), &secret).await?;
        }
        Ok(revision)
    }
}

/// Merges `old` into the history. Returns its revision, and the bytes to store unless they add nothing.
fn merge(shared: &SharedReport, old: &[u8]) -> Result<(Revision, Option<Vec<u8>>)> {
    let decoded = if old.is_empty() { Ok(Vec::new()) } else { stored::decode(old) };
    let restored = decoded.unwrap_or_else(|error| {
        tracing::warn!(%error, "the stored history is invalid; ignoring it");
        Vec::new()
    });

    let (revision, entries) = shared.update(|report| {
        report.check_history(shared.now_us());
        report.restore_history(restored, shared.now());
        (report.history_revision(), report.stored_history())
    });

    let new = stored::encode(&entries)?;
    let is_needed = !entries.is_empty() && new != old;
    Ok((revision, is_needed.then_some(new)))
}
