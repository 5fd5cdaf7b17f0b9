//! Asks the API server whether objects are being deleted because their CRD is.
//!
//! The API server first marks the CRD as terminating and then deletes each object, with ordinary watch events.

use std::time::Duration;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::{Api, Client};
use translate::{Change, Object, ObjectKind};

use super::requests::Scope;
use super::types::Output;
use super::watcher::Watcher;

/// Without a response in this time, the deletions count as ordinary ones.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns whether `outputs` has deletions that the deletion of the CRD causes. The watch continues meanwhile, so that
/// one request covers all events that have accumulated.
pub(super) async fn is_cause(outputs: &[Output], watcher: &mut Watcher<Object>) -> bool {
    let scope = watcher.scope.clone();
    let is_deletion = |change: &Change| matches!(change, Change::Delete(_));
    let deletes = |output: &Output| matches!(output, Output::Observed(changes) if changes.iter().any(is_deletion));
    // Deleting a ProxyFleet revokes its agents, which never waits. Their proxies keep their routes.
    if !scope.kind.is_optional() || scope.kind.name == ObjectKind::ProxyFleet || !outputs.iter().any(deletes) {
        return false;
    }
    let request = is_deleted(watcher.connections.client().clone(), scope, watcher.kind.api_version());
    let mut request = std::pin::pin!(tokio::time::timeout(TIMEOUT, request));
    loop {
        tokio::select! {
            result = &mut request => return result.unwrap_or_default(),
            () = watcher.step() => {}
        }
    }
}

async fn is_deleted(client: Client, scope: Scope, api_version: String) -> bool {
    let name = format!("{}.{}", scope.kind.plural, scope.kind.group);
    match Api::<CustomResourceDefinition>::all(client.clone()).get_metadata_opt(&name).await {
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
