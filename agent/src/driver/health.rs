//! Whether `scalwsd` serves, for probes, metrics and the controller.

use std::path::PathBuf;
use std::time::Duration;

use proxy_api::AdminClient;
use tokio::sync::watch;

use super::Driver;
use crate::core::ScalwsdState;

/// How often `scalwsd` is asked for a sign of life.
const EVERY: Duration = Duration::from_secs(1);
/// How long that may take.
const LIMIT: Duration = Duration::from_secs(1);

/// Tells whether `scalwsd` hangs: a process that is stopped keeps its connections, so the lanes notice nothing.
pub(super) fn watch_for_hangs(socket: PathBuf) -> watch::Receiver<bool> {
    let (hangs, told) = watch::channel(false);
    tokio::spawn(async move {
        while !hangs.is_closed() {
            tokio::time::sleep(EVERY).await;
            // Any end of the call will do: the death of the process is heard by the lanes.
            let mut call = std::pin::pin!(async { AdminClient::connect(&socket).await?.ready().await });
            if tokio::time::timeout(LIMIT, &mut call).await.is_err() {
                tracing::warn!("scalwsd hangs");
                hangs.send_replace(true);
                let _ended = call.await;
                tracing::info!("scalwsd hangs no more");
                hangs.send_replace(false);
            }
        }
    });
    told
}

impl Driver {
    /// Readiness and figures. Being behind, or without a controller, never makes a proxy unready. Nor does hanging: one that is only
    /// overloaded would pass its load on to the others.
    pub(super) fn update_status(&mut self) {
        let facts = self.agent.core.facts();
        self.status.set_ready(facts.scalwsd == ScalwsdState::Ready);
        self.status.epoch.set(i64::try_from(facts.highest_epoch).unwrap_or(i64::MAX));
        let generation = facts.applied.map_or(0, |(version, _)| version.generation);
        self.status.generation.set(i64::try_from(generation).unwrap_or(i64::MAX));
        self.status.not_live.set(i64::try_from(self.agent.core.not_live().len()).unwrap_or(i64::MAX));
    }
}
