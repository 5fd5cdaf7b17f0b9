//! Derives the pods that each fleet should have, for status and alerts but never for authorization.

use std::sync::Arc;
use std::time::Duration;

use super::pod_index::PodIndex;
use crate::fleets::Fleets;
use crate::report::SharedReport;

/// Batches updates, because every pod changes several times during a rollout.
const MIN_INTERVAL: Duration = Duration::from_millis(100);

/// Keeps each fleet's expected pods in the report up to date. Never returns.
pub(crate) async fn publish(pod_index: Arc<PodIndex>, fleets: Arc<Fleets>, report: Arc<SharedReport>) {
    let mut declared = fleets.declared();
    loop {
        let now = Arc::clone(&declared.borrow_and_update());
        report.set_workload_pods(pod_index.workload_pods(&now));
        tokio::time::sleep(MIN_INTERVAL).await;
        tokio::select! {
            () = pod_index.changed() => {}
            _ = declared.changed() => {}
        }
    }
}
