//! Monitors the health of `scalwsd` and updates readiness and metrics.

use std::path::PathBuf;
use std::time::Duration;

use proxy_api::AdminClient;
use tokio::sync::watch;

use super::Driver;
use crate::core::ScalwsdState;

/// Interval between health checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for a health check.
const LIMIT: Duration = Duration::from_secs(1);

/// Reports whether `scalwsd` hangs. A stopped process keeps its connections open, so nothing else detects this.
pub(super) fn watch_for_hangs(socket: PathBuf) -> watch::Receiver<bool> {
    let (hangs, receiver) = watch::channel(false);
    tokio::spawn(async move {
        while !hangs.is_closed() {
            tokio::time::sleep(INTERVAL).await;
            // An error also counts as a response. The client tasks detect a crash.
            let mut call = std::pin::pin!(async { AdminClient::connect(&socket).await?.ready().await });
            if tokio::time::timeout(LIMIT, &mut call).await.is_err() {
                tracing::warn!("scalwsd is not responding");
                hangs.send_replace(true);
                let _ended = call.await;
                tracing::info!("scalwsd is responding again");
                hangs.send_replace(false);
            }
        }
    });
    receiver
}

impl Driver {
    /// Updates readiness and gauges. A proxy stays ready when it lags or has no controller.
    pub(super) fn update_status(&mut self) {
        let facts = self.agent.core.facts();
        self.status.set_ready(facts.scalwsd == ScalwsdState::Ready);
        self.status.epoch.set(i64::try_from(facts.highest_epoch).unwrap_or(i64::MAX));
        let generation = facts.applied.map_or(0, |(version, _)| version.generation);
        self.status.generation.set(i64::try_from(generation).unwrap_or(i64::MAX));
        self.status.not_live.set(i64::try_from(self.agent.core.not_live().len()).unwrap_or(i64::MAX));
    }
}
