//! Fetches the migration input from a cluster, reading only the Secrets that Ingresses reference.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use futures_util::{StreamExt as _, stream};
use translate::{NamespacedName, ObjectId, ObjectKind};

use super::inventory::Inventory;
use super::nginx::{AmbiguousTarget, NAMES, Nginx};
use super::{metric_users, other_gateways, placeholders, settings};
use crate::cli::{MigrateArguments, TargetArguments};
use crate::client::ClientError;
use crate::client::cluster::{Cluster, escaped};
use crate::output::progress;

/// The maximum number of requests in flight.
const CONCURRENCY: usize = 8;
/// The number of listed objects between two updates of the progress line.
const PROGRESS_INTERVAL: usize = 250;

pub(super) fn inventory(arguments: &MigrateArguments) -> Result<Inventory> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let gathered = runtime.block_on(gather(arguments));
    // Do not wait for a hung DNS lookup.
    runtime.shutdown_background();
    gathered
}

async fn gather(arguments: &MigrateArguments) -> Result<Inventory> {
    let kubeconfig = arguments.kubeconfig.clone();
    let context = arguments.context.clone();
    let at = TargetArguments { kubeconfig, context, ..TargetArguments::default() };
    let cluster = Cluster::open(&at).await.map_err(|error| AmbiguousTarget(error.to_string()))?;
    let mut fetch = Fetch { cluster, inventory: Inventory::default(), listed: 0 };
    for path in ["/apis/networking.k8s.io/v1/ingresses?", "/apis/networking.k8s.io/v1/ingressclasses?"] {
        fetch.list(path).await.context("failed to list Ingresses in all namespaces and IngressClasses")?;
    }
    let selector = escaped(&format!("app.kubernetes.io/name in ({})", NAMES.join(",")));
    for path in ["/apis/apps/v1/deployments", "/apis/apps/v1/daemonsets", "/api/v1/configmaps"] {
        fetch.list_if_allowed(&format!("{path}?labelSelector={selector}&")).await?;
    }
    fetch.list_if_allowed("/api/v1/configmaps?fieldSelector=metadata.name%3Dingress-nginx-controller&").await?;
    let has_all_services = fetch.list_if_allowed("/api/v1/services?").await?;
    fetch.list_if_allowed("/apis/scalws.io/v1alpha1/routepolicies?").await?;
    fetch.list_if_allowed("/apis/gateway.networking.k8s.io/v1beta1/referencegrants?").await?;
    fetch.list_if_allowed("/apis/discovery.k8s.io/v1/endpointslices?").await?;
    for kind in metric_users::KINDS {
        fetch.list_if_allowed(&format!("{}?", kind.path)).await?;
    }
    for path in other_gateways::PATHS {
        fetch.list_if_allowed(&format!("{path}?")).await?;
    }

    let nginx = Nginx::find(&fetch.inventory, arguments)?;
    let config_map = |name: NamespacedName| ObjectId::new(ObjectKind::ConfigMap, name);
    fetch.get(nginx.config_map.clone().map(config_map).into_iter().collect()).await?;
    let mut wanted: BTreeSet<_> =
        settings::referenced_config_maps(&fetch.inventory, &nginx).into_iter().map(config_map).collect();
    let ingresses = nginx.ingresses(&fetch.inventory).selected;
    wanted.extend(ingresses.iter().flat_map(placeholders::references).map(|(id, _)| id));
    if has_all_services {
        let services = wanted.iter().filter(|id| id.kind() == ObjectKind::Service);
        let missing = Vec::from_iter(services.filter(|id| fetch.inventory.is_unavailable(id)).cloned());
        fetch.inventory.absent.extend(missing);
    }
    fetch.get(wanted).await?;
    Ok(fetch.inventory)
}

struct Fetch {
    cluster: Cluster,
    inventory: Inventory,
    /// The number of objects that the lists had so far.
    listed: usize,
}

impl Fetch {
    /// `query` must end in `?` or `&`.
    async fn list(&mut self, query: &str) -> Result<(), ClientError> {
        let add = |item| {
            if self.listed.is_multiple_of(PROGRESS_INTERVAL) {
                progress::show(&format!("listing objects ({})", self.listed));
            }
            self.listed += 1;
            self.inventory.add(item);
        };
        self.cluster.for_each(query, add).await
    }

    /// Skips a kind that is forbidden or whose CRD is not installed. Returns whether the kind was listed.
    async fn list_if_allowed(&mut self, query: &str) -> Result<bool, ClientError> {
        match self.list(query).await {
            Err(ClientError::Forbidden(_) | ClientError::NotFound(_)) => Ok(false),
            listed => listed.map(|()| true),
        }
    }

    /// Gets Services, Secrets and ConfigMaps by name, skipping forbidden ones.
    async fn get(&mut self, mut wanted: BTreeSet<ObjectId>) -> Result<(), ClientError> {
        wanted.retain(|id| self.inventory.is_unavailable(id));
        let cluster = &self.cluster;
        let requests = progress::track("reading referenced objects", wanted.into_iter()).map(|id| async move {
            let kind = id.kind().as_str().to_ascii_lowercase();
            let key = id.key();
            (cluster.get(&format!("/api/v1/namespaces/{}/{kind}s/{}", key.namespace, key.name)).await, id)
        });
        let mut responses = stream::iter(requests).buffer_unordered(CONCURRENCY);
        while let Some((response, id)) = responses.next().await {
            match response {
                Ok(object) => self.inventory.add(object),
                Err(ClientError::NotFound(_)) => self.inventory.absent.extend([id]),
                Err(ClientError::Forbidden(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
