//! Shares the quarantine through `--claims-configmap`, so that other replicas and new pods need not crash to learn it.
//!
//! Each entry has its own key, so every replica can write without conflicts. Replicas read them only when they start,
//! because a running one has either survived the object or is about to restart.

use std::collections::BTreeMap;
use std::sync::Arc;

use kube::api::{Patch, PatchParams};
use serde_json::json;
use tokio::sync::watch;

use super::claim_store::{ClaimStore, Failure, RETRY_DELAY};
use super::quarantine::{Entries, VERSION_CRASHES};

const KEY_PREFIX: &str = "quarantine.";
/// These fit into the 24 KiB that the claims leave.
const MAX_SHARED: usize = 256;

impl ClaimStore {
    /// Reads the entries, and retries until the API server responds. Returns none if reading is forbidden.
    pub(crate) async fn load_quarantine(&self) -> Entries {
        let entry = |(key, json): (String, String)| {
            Some((key.strip_prefix(KEY_PREFIX)?.into(), serde_json::from_str(&json).ok()?))
        };
        self.fetch().await.and_then(|map| map.data).into_iter().flatten().filter_map(entry).collect()
    }

    /// Writes each change of `entries`. `stored` is the result of [`ClaimStore::load_quarantine`].
    pub(crate) async fn share_quarantine(self: Arc<Self>, mut stored: Entries, mut entries: watch::Receiver<Entries>) {
        loop {
            let all = entries.borrow_and_update().clone().into_iter();
            let wanted: Entries =
                all.filter(|(_, crashes)| crashes.count >= VERSION_CRASHES).take(MAX_SHARED).collect();
            if wanted != stored {
                let result = self.call(self.write_quarantine(&stored, &wanted)).await;
                // This also limits the rate of writes.
                tokio::time::sleep(RETRY_DELAY).await;
                match result {
                    Ok(()) => stored = wanted,
                    Err(Failure::Forbidden) => {}
                    Err(Failure::Other) => continue,
                }
            }
            if entries.changed().await.is_err() {
                // The pipeline has exited, and its failure is the one to report.
                std::future::pending::<()>().await;
            }
        }
    }

    async fn write_quarantine(&self, stored: &Entries, wanted: &Entries) -> kube::Result<()> {
        let name = &self.named.name;
        let data = |keys: Vec<&String>| -> BTreeMap<String, Option<String>> {
            let value = |key| wanted.get(key).map(|crashes| json!(crashes).to_string());
            keys.into_iter().map(|key| (format!("{KEY_PREFIX}{key}"), value(key))).collect()
        };
        let api = self.api();
        let patch = json!({ "data": data(stored.keys().chain(wanted.keys()).collect()) });
        match api.patch(name, &PatchParams::default(), &Patch::Merge(patch)).await {
            // RBAC can restrict creation by name only with server-side apply.
            Err(kube::Error::Api(status)) if status.code == 404 => {
                let data = data(wanted.keys().collect());
                let map =
                    json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name }, "data": data });
                let params = PatchParams::apply("scalws-controller-quarantine").force();
                api.patch(name, &params, &Patch::Apply(map)).await.map(drop)
            }
            result => result.map(drop),
        }
    }
}
