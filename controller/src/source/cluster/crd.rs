//! Asks the API server whether objects are being deleted because their CRD is.
//!
//! The API server first marks the CRD as terminating and then deletes each object, with ordinary watch events.

use std::time::{Duration, Instant};

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::GetParams;
use kube::{Api, Client};
use translate::{Change, Object, ObjectKind};

use super::requests::Scope;
use super::types::Output;
use super::watcher::Watcher;

/// Without a response in this time, the deletions count as ordinary ones.
const TIMEOUT: Duration = Duration::from_secs(2);
/// A deletion that follows another one within this time may be one of many.
const QUIET_PERIOD: Duration = Duration::from_millis(100);

/// Finds the cause of the deletions of one watch.
#[derive(Debug, Default)]
pub(super) struct CrdCheck {
    last_checked: Option<Instant>,
}

impl CrdCheck {
    /// Returns whether `outputs` has deletions that the deletion of the CRD causes. The watch continues meanwhile, so
    /// that one request covers all events that have accumulated.
    pub(super) async fn is_cause(&mut self, outputs: &[Output], watcher: &mut Watcher<Object>) -> bool {
        let scope = watcher.scope.clone();
        let deletions: usize = outputs.iter().map(count_deletions).sum();
        // Deleting a ProxyFleet revokes its agents, which never waits. Their proxies keep their routes.
        if !scope.kind.is_optional() || scope.kind.name == ObjectKind::ProxyFleet || deletions == 0 {
            return false;
        }

        let params = self.read_params(scope.kind.object_kind(), deletions, Instant::now());
        let request = is_deleted(watcher.connections.client().clone(), scope, watcher.kind.api_version(), params);
        let mut request = std::pin::pin!(tokio::time::timeout(TIMEOUT, request));
        let is_cause = loop {
            tokio::select! {
                result = &mut request => break result.unwrap_or_default(),
                () = watcher.step() => {}
            }
        };
        self.last_checked = Some(Instant::now());
        is_cause
    }

    /// Reading a large CRD from etcd takes longer than a push, so an isolated deletion asks the API server's cache. The
    /// objects of a CRD are deleted in quick succession, so a cache that lags can let only the first one through.
    ///
    /// That is acceptable only for a route. One Gateway can serve all routes, and one policy can protect them.
    fn read_params(&self, kind: Option<ObjectKind>, deletions: usize, now: Instant) -> GetParams {
        let was_quiet = self.last_checked.is_none_or(|last| now - last >= QUIET_PERIOD);
        let is_route = kind.is_some_and(ObjectKind::is_route);
        if is_route && deletions == 1 && was_quiet { GetParams::any() } else { GetParams::default() }
    }
}

fn count_deletions(output: &Output) -> usize {
    let Output::Observed(changes) = output else { return 0 };
    changes.iter().filter(|change| matches!(change, Change::Delete(_))).count()
}

async fn is_deleted(client: Client, scope: Scope, api_version: String, params: GetParams) -> bool {
    let name = format!("{}.{}", scope.kind.plural, scope.kind.group);
    match Api::<CustomResourceDefinition>::all(client.clone()).get_metadata_opt_with(&name, &params).await {
        Ok(Some(crd)) => crd.metadata.deletion_timestamp.is_some(),
        // Either its deletion is complete, or the kind is served without a CRD.
        Ok(None) => {
            let Ok(list) = http::Request::get(scope.page(&api_version, 1, None)).body(Vec::new()) else { return false };
            matches!(client.request_text(list).await, Err(kube::Error::Api(status)) if status.code == 404)
        }
        Err(error) => {
            tracing::warn!(crd = name, %error, repeats = true, "failed to get a CRD; its deletion would not be guarded");
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_isolated_deletion_trusts_the_cache_of_the_api_server() {
        let start = Instant::now();
        let is_cached = |last_checked, deletions, after| {
            let params = CrdCheck { last_checked }.read_params(Some(ObjectKind::HttpRoute), deletions, start + after);
            params.resource_version.is_some()
        };

        assert!(is_cached(None, 1, Duration::ZERO));
        assert!(is_cached(Some(start), 1, QUIET_PERIOD));
        assert!(!is_cached(Some(start), 1, QUIET_PERIOD / 2));
        assert!(!is_cached(None, 2, Duration::ZERO));
    }

    #[test]
    fn the_deletion_of_a_gateway_or_policy_never_trusts_that_cache() {
        for kind in [ObjectKind::GatewayClass, ObjectKind::Gateway, ObjectKind::RoutePolicy] {
            assert_eq!(CrdCheck::default().read_params(Some(kind), 1, Instant::now()).resource_version, None, "{kind}");
        }
    }
}
