//! Collects the data for `check` and `dump`, continuing past failures and never reading Secrets.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use http::Method;
use serde_json::Value;
use status::Overview;

use super::rights;
use crate::client::cluster::{Cluster, Installation, OF_THE_CHART, text};
use crate::client::{Answer, ClientError, Connection, Controller, Target, within};

/// The result of one lookup.
pub(crate) type Seen<T> = Result<T, ClientError>;

/// The collected data. `None` means that the lookup was skipped.
#[derive(Default)]
pub(crate) struct Survey {
    /// `/version` of the API server.
    pub server: Option<Seen<Value>>,
    /// The ProxyFleet CRD.
    pub definition: Option<Seen<Value>>,
    pub installed: Option<Seen<Installed>>,
    /// The running controller replicas by name.
    pub replicas: Vec<(String, Seen<Replica>)>,
    /// The leader's overview.
    pub overview: Option<Seen<Overview>>,
}

/// The installation's Kubernetes objects.
pub(crate) struct Installed {
    pub installation: Installation,
    /// The permissions that the controller lacks.
    pub denied: Seen<Vec<String>>,
    pub fleets: Seen<Vec<Value>>,
    /// The controller's namespace, followed by other namespaces with a fleet.
    pub namespaces: Vec<Namespace>,
}

pub(crate) struct Namespace {
    pub name: String,
    /// The chart's pods.
    pub pods: Seen<Vec<Value>>,
    /// The CA bundle ConfigMap.
    pub trust: Seen<Value>,
}

/// The `/readyz` and `/metrics` responses of one controller replica.
pub(crate) struct Replica {
    pub ready: Answer,
    pub metrics: String,
}

impl Survey {
    pub(crate) async fn take(target: &Target) -> Survey {
        let mut survey = Survey::default();
        let mut controller = Controller::at(target.clone());
        if let Target::Cluster(cluster) = target {
            if survey.server.insert(cluster.get("/version").await).is_err() {
                return survey;
            }
            let definition = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/proxyfleets.scalws.io";
            survey.definition = Some(cluster.get(definition).await);
            let Ok(installed) = survey.installed.insert(installed(cluster).await) else { return survey };
            let pods = installed.namespaces.iter().take(1).flat_map(|namespace| &namespace.pods).flatten();
            let running = pods.filter(|pod| is_controller(pod) && pod["status"]["phase"] == "Running" && !is_over(pod));
            let names = running.map(|pod| text(&pod["metadata"]["name"]));
            let asked = names.map(async |name| (name.to_owned(), replica(cluster.forward(name).await).await));
            survey.replicas = join_all(asked).await;
        } else if let Ok(connection) = controller.take_connection().await {
            survey.replicas = vec![("controller".to_owned(), replica(Ok(connection)).await)];
        }
        survey.overview = Some(within("the leader", controller.overview()).await);
        survey
    }
}

pub(crate) fn is_controller(pod: &Value) -> bool {
    pod["metadata"]["labels"]["app.kubernetes.io/component"] == "controller"
}

/// Returns whether a pod is terminating or has terminated.
pub(crate) fn is_over(pod: &Value) -> bool {
    !pod["metadata"]["deletionTimestamp"].is_null() || matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed")
}

async fn installed(cluster: &Cluster) -> Seen<Installed> {
    let installation = cluster.installation().await?.clone();
    let (denied, fleets) =
        tokio::join!(rights::denied(cluster, &installation), cluster.items("/apis/scalws.io/v1alpha1/proxyfleets"));
    let mut others: BTreeSet<_> = fleets.iter().flatten().map(|fleet| text(&fleet["metadata"]["namespace"])).collect();
    others.remove(installation.namespace.as_str());
    let trust = installation.flag("--ca-configmap").unwrap_or("scalws-ca-bundle");
    let mut namespaces = Vec::new();
    for name in [installation.namespace.as_str()].into_iter().chain(others) {
        namespaces.push(Namespace {
            name: name.to_owned(),
            pods: cluster.items(&format!("/api/v1/namespaces/{name}/pods?{OF_THE_CHART}")).await,
            trust: cluster.get(&format!("/api/v1/namespaces/{name}/configmaps/{trust}")).await,
        });
    }
    Ok(Installed { installation, denied, fleets, namespaces })
}

async fn replica(connection: Seen<Connection>) -> Seen<Replica> {
    let mut connection = connection?;
    let asked = async {
        let ready = connection.send(Method::GET, "/readyz", Vec::new()).await?;
        let metrics = connection.send(Method::GET, "/metrics", Vec::new()).await?.success()?.text();
        Ok(Replica { ready, metrics })
    };
    within("it", asked).await
}
