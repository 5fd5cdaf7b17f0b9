//! This module watches the controller's ACME Secrets, and records every private key that they ever hold.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use e2e::replicas::environment::Environment;
use e2e::secrets::Secrets;
use futures_util::StreamExt;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{WatchEvent, WatchParams};
use kube::{Api, ResourceExt};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;
use x509_parser::pem::parse_x509_pem;

/// The value of `--acme-namespace`.
pub(super) const NAMESPACE: &str = "acme";

/// The namespace, and the only rights that the controller has to write Secrets in it.
const RBAC: &str = "
apiVersion: v1
kind: Namespace
metadata: {name: acme}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: store, namespace: acme}
rules: [{apiGroups: [''], resources: [secrets], verbs: [get, list, watch, create, update, delete]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: store, namespace: acme}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: store}
subjects: [{kind: ServiceAccount, name: scalws-controller, namespace: scalws}]
";

/// The Secret of one host. Times are Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    pub(super) namespace: String,
    pub(super) host: String,
    /// Why the last attempt failed.
    pub(super) error: Option<String>,
    pub(super) retry_at: u64,
    #[serde(skip)]
    pub(super) name: String,
    #[serde(skip)]
    pub(super) chain: Option<String>,
}

impl Record {
    /// Returns `notBefore` of the certificate.
    pub(super) fn issued_at(&self) -> Result<u64> {
        let (_, pem) = parse_x509_pem(self.chain.as_ref().context("no certificate")?.as_bytes())?;
        Ok(pem.parse_x509()?.validity().not_before.timestamp().try_into()?)
    }
}

#[derive(Default)]
struct Seen {
    records: BTreeMap<String, Record>,
    /// The field name and PEM text of each key.
    keys: BTreeSet<(String, String)>,
}

impl Seen {
    fn update(&mut self, secret: &Secret) {
        let fields = secret.data.iter().flatten().filter(|(_, value)| !value.0.is_empty());
        let fields: BTreeMap<_, _> =
            fields.map(|(name, value)| (name.as_str(), String::from_utf8_lossy(&value.0).into_owned())).collect();
        for (name, text) in &fields {
            let key = if text.contains("PRIVATE KEY") { Some(text.clone()) } else { account_key(text) };
            self.keys.extend(key.map(|key| ((*name).to_owned(), key)));
        }
        if let Some(state) = fields.get("scalws-state.json") {
            let state = serde_json::from_str(state).expect("the state is valid JSON");
            let record = Record { name: secret.name_any(), chain: fields.get("tls.crt").cloned(), ..state };
            self.records.insert(secret.name_any(), record);
        }
    }
}

/// Returns the key in the account credentials of `instant-acme` as PEM.
fn account_key(json: &str) -> Option<String> {
    let credentials: Value = serde_json::from_str(json).ok()?;
    let der = BASE64_URL_SAFE_NO_PAD.decode(credentials["key_pkcs8"].as_str()?).ok()?;
    Some(rcgen::KeyPair::try_from(der).ok()?.serialize_pem())
}

/// A copy of the store, kept current by a watch.
pub(super) struct Store(Arc<Mutex<Seen>>);

impl Store {
    /// Creates the namespace and starts the watch.
    pub(super) fn create(environment: &Environment) -> Result<Store> {
        environment.plane.apply(RBAC)?;
        let api = Api::<Secret>::namespaced(environment.client.clone(), NAMESPACE);
        let seen = Arc::new(Mutex::new(Seen::default()));
        let store = Store(Arc::clone(&seen));
        environment.runtime.spawn(async move {
            let mut version = "0".to_owned();
            while let Ok(events) = api.watch(&WatchParams::default(), &version).await {
                let mut events = events.boxed();
                while let Some(Ok(event)) = events.next().await {
                    match &event {
                        WatchEvent::Added(secret) | WatchEvent::Modified(secret) => {
                            version = secret.resource_version().unwrap_or_default();
                            seen.lock().update(secret);
                        }
                        WatchEvent::Deleted(secret) => drop(seen.lock().records.remove(&secret.name_any())),
                        _ => {}
                    }
                }
            }
        });
        Ok(store)
    }

    pub(super) fn get(&self, namespace: &str, host: &str) -> Option<Record> {
        self.0.lock().records.values().find(|record| record.namespace == namespace && record.host == host).cloned()
    }

    /// Adds every key to `secrets`. Fails unless keys of certificates, orders and accounts were all seen.
    pub(super) fn add_keys(&self, secrets: &mut Secrets) -> Result<()> {
        let seen = self.0.lock();
        let fields: BTreeSet<_> = seen.keys.iter().map(|(field, _)| field).collect();
        ensure!(fields.len() == 3, "expected keys in three fields, found them in {fields:?}");
        seen.keys.iter().try_for_each(|(field, key)| secrets.add_key(field, key))
    }
}
