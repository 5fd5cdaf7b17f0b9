//! Publishes the CA bundle to `--ca-configmap` and to a ConfigMap of the same name in every namespace with a
//! ProxyFleet.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, stream};
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use pki::ca_dir::CERTIFICATE;

use super::{RequestFailed, with_timeout};
use crate::fleets::declared::Declared;
use crate::leader::election::Term;
use crate::report::CaBundleStatus;
use crate::source::api_server::Named;

/// The field manager for server-side apply.
const MANAGER: &str = "scalws-controller";
/// Marks the ConfigMaps that the controller owns.
const LABEL: &str = "app.kubernetes.io/managed-by";
/// Namespaces are written concurrently so that a slow one does not block the others.
const CONCURRENCY: usize = 16;

pub(super) struct BundlePublisher {
    client: Client,
    named: Named,
    published: CaBundleStatus,
}

impl BundlePublisher {
    pub(super) fn new(client: Client, named: Named) -> BundlePublisher {
        BundlePublisher { client, named, published: CaBundleStatus::new() }
    }

    /// Updates the outdated ConfigMaps and logs each new error once.
    pub(super) async fn publish(&mut self, declared: &Declared, certificates: &str, term: &Term) -> CaBundleStatus {
        // A Gateway's own fleet has its own ConfigMap.
        let fleets = declared.with_workload().filter(|name| name.gateway().is_none());
        let mut namespaces: BTreeSet<String> = fleets.map(|name| name.namespace.to_string()).collect();
        namespaces.insert(self.named.namespace.clone());
        let all = stream::iter(namespaces).map(|namespace| self.publish_one(namespace, certificates, term));
        let published: CaBundleStatus = all.buffer_unordered(CONCURRENCY).collect().await;
        for (namespace, published) in &published {
            if let Err(error) = published
                && self.published.get(namespace) != Some(&Err(error.clone()))
            {
                let name = &self.named.name;
                tracing::error!(
                    config_map = %format_args!("{namespace}/{name}"),
                    error,
                    "failed to publish the CA bundle; new agents in this namespace cannot verify the controller"
                );
            }
        }
        self.published = published;
        self.published.clone()
    }

    async fn publish_one(&self, namespace: String, certificates: &str, term: &Term) -> (String, Result<(), String>) {
        let published = self.write(&namespace, certificates, term).await;
        (namespace, published)
    }

    async fn write(&self, namespace: &str, certificates: &str, term: &Term) -> Result<(), String> {
        let Named { namespace: own, name } = &self.named;
        let api: Api<ConfigMap> = Api::namespaced(self.client.clone(), namespace);
        if let Some(map) = with_timeout(api.get_opt(name)).await.map_err(with_hint)? {
            let is_ours = map.metadata.labels.is_some_and(|labels| labels.get(LABEL).is_some_and(|by| by == MANAGER));
            // The flag grants ownership of one ConfigMap. In other namespaces, one with that name may be unrelated.
            if !is_ours && namespace != own {
                return Err(format!(
                    "the ConfigMap has no label {LABEL}={MANAGER}; delete it so that the controller can recreate it"
                ));
            }
            if map.data.is_some_and(|data| data.get(CERTIFICATE).is_some_and(|known| known == certificates)) {
                return Ok(());
            }
        }
        if !term.holds() {
            return Ok(());
        }
        let metadata = ObjectMeta {
            namespace: Some(namespace.to_owned()),
            name: Some(name.clone()),
            labels: Some(BTreeMap::from([(LABEL.to_owned(), MANAGER.to_owned())])),
            ..ObjectMeta::default()
        };
        let data = Some(BTreeMap::from([(CERTIFICATE.to_owned(), certificates.to_owned())]));
        let map = ConfigMap { metadata, data, ..ConfigMap::default() };
        let by = PatchParams::apply(MANAGER).force();
        with_timeout(api.patch(name, &by, &Patch::Apply(&map))).await.map_err(with_hint)?;
        tracing::info!(config_map = %format_args!("{namespace}/{name}"), "published the CA bundle");
        Ok(())
    }
}

fn with_hint(error: RequestFailed) -> String {
    match error {
        RequestFailed::Api(kube::Error::Api(status)) if status.code == 403 => format!(
            "{}; add a Role that lets the controllers get, create and patch it, as the chart does with controller.enabled=false",
            status.message
        ),
        error => error.to_string(),
    }
}
