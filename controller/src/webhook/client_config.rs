//! Writes the CA bundle and the token to the `clientConfig` of each webhook in a ValidatingWebhookConfiguration.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use arc_swap::ArcSwap;
use k8s_openapi::ByteString;
use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use pki::Ca;
use serde_json::json;
use tokio::sync::watch;

use super::token;
use crate::ca::{POLL_INTERVAL, with_timeout};
use crate::leader::election::Term;

/// How often a follower checks whether it leads. After an install, nothing is checked until the first write.
const FOLLOWER_INTERVAL: Duration = Duration::from_secs(1);

/// As leader, keeps `bundle` in the `caBundle` of the configuration `name`, and the token of `ca` in its
/// `service.path`.
/// Never returns.
pub(crate) async fn publish(
    client: Client,
    name: String,
    bundle: watch::Receiver<Option<Arc<str>>>,
    ca: Arc<ArcSwap<Ca>>,
    term: Arc<Term>,
) {
    let api = Api::all(client);
    let mut reported = None;
    loop {
        let pem = if term.holds() { bundle.borrow().clone() } else { None };
        let Some(pem) = pem else {
            tokio::time::sleep(FOLLOWER_INTERVAL).await;
            continue;
        };
        let token = token::of(&ca.load());
        let result = write(&api, &name, &pem, &token, &term).await;
        // An admission policy may quote the path that it denies.
        let failure = result.err().map(|error| format!("{error:#}").replace(token.as_str(), "(token)"));
        if let Some(error) = failure.as_ref().filter(|error| reported.as_ref() != Some(*error)) {
            tracing::error!(
                configuration = name,
                error,
                "failed to publish the webhook's CA bundle; the API server may admit objects unchecked"
            );
        }
        reported = failure;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn write(
    api: &Api<ValidatingWebhookConfiguration>,
    name: &str,
    pem: &str,
    token: &str,
    term: &Term,
) -> anyhow::Result<()> {
    // Helm creates it after the Deployment, and an administrator may delete it to switch the webhook off.
    let Some(found) = with_timeout(api.get_opt(name)).await.context("get failed")? else { return Ok(()) };
    let webhooks = found.webhooks.iter().flatten().filter_map(|webhook| {
        let mut wanted = webhook.client_config.clone();
        wanted.ca_bundle = Some(ByteString(pem.as_bytes().to_vec()));
        // A webhook with a `url` gets no token.
        wanted.service.iter_mut().for_each(|service| service.path = Some(format!("/{token}")));
        (wanted != webhook.client_config).then(|| json!({ "name": webhook.name, "clientConfig": wanted }))
    });
    let webhooks: Vec<_> = webhooks.collect();
    if webhooks.is_empty() || !term.holds() {
        return Ok(());
    }
    // The patch takes ownership only of the fields that it changes, so it never conflicts with the tool that applies
    // the chart.
    let patch = json!({ "metadata": { "resourceVersion": found.metadata.resource_version }, "webhooks": webhooks });
    let by = PatchParams { field_manager: Some("scalws-controller".to_owned()), ..PatchParams::default() };
    with_timeout(api.patch(name, &by, &Patch::Strategic(patch))).await.context("patch failed")?;
    tracing::info!(configuration = name, "published the webhook's CA bundle");
    Ok(())
}
