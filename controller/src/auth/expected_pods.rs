//! Derives the pods that each fleet should have, for status and alerts but never for authorization.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::pod_index::PodIndex;
use crate::fleets::Fleets;
use crate::report::SharedReport;

/// Batches updates, because every pod changes several times during a rollout.
const MIN_INTERVAL: Duration = Duration::from_millis(100);

/// Keeps each fleet's expected pods in the report up to date. Never returns.
pub(crate) async fn publish(pod_index: Arc<PodIndex>, fleets: Arc<Fleets>, report: Arc<SharedReport>) {
    let (mut declared, mut published) = (fleets.declared(), BTreeMap::new());
    loop {
        let (now, running) = (Arc::clone(&declared.borrow()), pod_index.running_pods());
        for (fleet, declaration) in &now.fleets {
            // Creating a ProxyFleet for an arbitrary workload must not be enough to raise an alert.
            let workload = declaration.workload.as_ref().filter(|_| declaration.consented);
            let pods = workload.and_then(|workload| running.get(&(fleet.namespace.to_string(), workload.to_string())));
            let expected_pods = pods.cloned().unwrap_or_default();
            if published.get(fleet) != Some(&expected_pods) {
                report.set_expected_pods(fleet, expected_pods.clone());
                published.insert(fleet.clone(), expected_pods);
            }
        }
        tokio::time::sleep(MIN_INTERVAL).await;
        tokio::select! {
            () = pod_index.changed() => {}
            // A fleet may have been deleted and recreated.
            _ = declared.changed() => published.clear(),
        }
    }
}
