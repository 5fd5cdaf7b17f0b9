//! Collects the data for `check` and `dump`, continuing past failures and never reading Secrets.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use http::Method;
use serde_json::Value;
use status::{Overview, OwnerStatus};
use traffic_views::FailingObjects;

use super::{policies, rbac};
use crate::client::cluster::{CHART_SELECTOR, Cluster, Installation, text};
use crate::client::{Channel, ClientError, Connection, Controller, Response, Target, with_timeout};

/// The result of one lookup.
pub(crate) type Fetched<T> = Result<T, ClientError>;

/// The collected data. `None` means that the lookup was skipped.
#[derive(Default)]
pub(crate) struct Snapshot {
    /// `/version` of the API server.
    pub server: Option<Fetched<Value>>,
    /// The ProxyFleet CRD.
    pub crd: Option<Fetched<Value>>,
    /// Whether the API server has responded that it does not have the RoutePolicy CRD.
    pub lacks_policy_crd: bool,
    pub installed: Option<Fetched<Installed>>,
    /// The running controller replicas by name.
    pub replicas: Vec<(String, Fetched<Replica>)>,
    /// The leader's overview.
    pub overview: Option<Fetched<Overview>>,
    /// The owners of the hosts, if the leader is reachable.
    pub hosts: Option<Fetched<Vec<OwnerStatus>>>,
    /// The objects whose requests fail most, if the leader is reachable.
    pub failing: Option<Fetched<FailingObjects>>,
    /// The foreign policies in a cluster whose leader is reachable.
    pub policies: Option<policies::Search>,
}

/// The installation's Kubernetes objects.
pub(crate) struct Installed {
    pub installation: Installation,
    /// The permissions that the controller lacks.
    pub denied: Fetched<Vec<String>>,
    pub fleets: Fetched<Vec<Value>>,
    /// The controller's namespace, followed by other namespaces with a fleet.
    pub namespaces: Vec<Namespace>,
}

pub(crate) struct Namespace {
    pub name: String,
    /// The chart's pods.
    pub pods: Fetched<Vec<Value>>,
    /// The CA bundle ConfigMap.
    pub ca_bundle: Fetched<Value>,
}

/// The `/readyz` and `/metrics` responses of one controller replica.
pub(crate) struct Replica {
    pub ready: Response,
    pub metrics: String,
}

impl Snapshot {
    pub(crate) async fn take(target: &Target) -> Snapshot {
        let mut snapshot = Snapshot::default();
        let mut controller = Controller::at(target.clone());
        if let Target::Cluster(cluster) = target {
            if snapshot.server.insert(cluster.get("/version").await).is_err() {
                return snapshot;
            }
            let crd = |plural| format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{plural}.scalws.io");
            snapshot.crd = Some(cluster.get(&crd("proxyfleets")).await);
            snapshot.lacks_policy_crd =
                matches!(cluster.get(&crd("routepolicies")).await, Err(ClientError::NotFound(_)));
            let Ok(installed) = snapshot.installed.insert(installed(cluster).await) else { return snapshot };
            let pods = installed.namespaces.iter().take(1).flat_map(|namespace| &namespace.pods).flatten();
            let running =
                pods.filter(|pod| is_controller(pod) && pod["status"]["phase"] == "Running" && !is_terminated(pod));
            let names = running.map(|pod| text(&pod["metadata"]["name"]));
            let requests = names.map(async |name| (name.to_owned(), replica(cluster.forward(name).await).await));
            snapshot.replicas = join_all(requests).await;
        } else if let Ok(Channel::Admin(connection)) = controller.take_channel().await {
            snapshot.replicas = vec![("controller".to_owned(), replica(Ok(connection)).await)];
        }
        snapshot.overview = Some(with_timeout("the leader", controller.overview()).await);
        if matches!(snapshot.overview, Some(Ok(_))) {
            snapshot.hosts = Some(with_timeout("the leader", controller.owners(None)).await);
            snapshot.failing = Some(with_timeout("the leader", controller.view("/v1/failing-objects")).await);
        }
        if let (Target::Cluster(cluster), Some(Ok(_))) = (target, &snapshot.overview) {
            snapshot.policies = Some(policies::search(cluster, &mut controller).await);
        }
        snapshot
    }
}

pub(crate) fn is_controller(pod: &Value) -> bool {
    pod["metadata"]["labels"]["app.kubernetes.io/component"] == "controller"
}

/// Returns whether a pod is terminating or has terminated.
pub(crate) fn is_terminated(pod: &Value) -> bool {
    !pod["metadata"]["deletionTimestamp"].is_null() || matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed")
}

async fn installed(cluster: &Cluster) -> Fetched<Installed> {
    let installation = cluster.installation().await?.clone();
    // Other fleets belong to other installations.
    let selector = installation.values_of("--fleet-selector").concat().replace(' ', "+");
    let fleets = format!("/apis/scalws.io/v1alpha1/proxyfleets?labelSelector={selector}");
    let (denied, fleets) = tokio::join!(rbac::denied(cluster, &installation), cluster.items(&fleets));
    let mut others: BTreeSet<_> = fleets.iter().flatten().map(|fleet| text(&fleet["metadata"]["namespace"])).collect();
    others.remove(installation.namespace.as_str());
    let ca_bundle = installation.flag("--ca-configmap").unwrap_or("scalws-ca-bundle");
    let mut namespaces = Vec::new();
    for name in [installation.namespace.as_str()].into_iter().chain(others) {
        namespaces.push(Namespace {
            name: name.to_owned(),
            pods: cluster.items(&format!("/api/v1/namespaces/{name}/pods?{CHART_SELECTOR}")).await,
            ca_bundle: cluster.get(&format!("/api/v1/namespaces/{name}/configmaps/{ca_bundle}")).await,
        });
    }
    Ok(Installed { installation, denied, fleets, namespaces })
}

async fn replica(connection: Fetched<Connection>) -> Fetched<Replica> {
    let mut connection = connection?;
    let requests = async {
        let ready = connection.send(Method::GET, "/readyz", Vec::new()).await?;
        let metrics = connection.send(Method::GET, "/metrics", Vec::new()).await?.success()?.text();
        Ok(Replica { ready, metrics })
    };
    with_timeout("the controller", requests).await
}
