//! Keeps the objects of one Gateway equal to one plan.
//!
//! The watches only show that an object may need a write. The object is then read from the API server and applied or
//! deleted with its resourceVersion as a precondition, so neither a stale cache nor a race can modify a foreign object.

use std::sync::Arc;
use std::time::Duration;

use http::{Request, header, request};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use translate::{Infrastructure, NamespacedName};

use super::metrics::ProvisionMetrics;
use super::observed::{Difference, Observed};
use super::plan;
use super::slot::{SLOTS, Slot};
use crate::leader::election::Term;
use crate::report::SharedReport;
use crate::source::api_server::Connections;
use crate::source::cluster::{FIELD_MANAGER, Kind};

/// The timeout of one request.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The pause after a round of requests. It doubles with each further round, which also bounds a write loop with another
/// controller.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// How long the objects must stay as planned for the pause to be reset.
const STABLE: Duration = Duration::from_secs(5);
/// The rounds that a transient error must last before it appears on the Gateway.
const TRANSIENT_ROUNDS: u32 = 4;
/// The attempts per round to write an object that others write at the same time.
const CONFLICT_ATTEMPTS: usize = 3;
/// The maximum number of Gateways with a request in flight, separately for first attempts and for retries.
const CONCURRENCY: usize = 16;
/// A resourceVersion that no object has. An apply with it creates the object, or fails if one exists. A POST would
/// record the fields under another manager, and later applies could not remove them.
const MUST_NOT_EXIST: &str = "1";
/// The field manager that keeps `spec.replicas` from when the controller gives it up until someone else changes it. The
/// API server resets a field without a manager to its default, which is one replica.
const HANDOVER_MANAGER: &str = "scalws-replicas-handover";

/// The watched objects of one Gateway, in the order of [`SLOTS`].
pub(super) type Cached = [Option<Arc<Observed>>; SLOTS.len()];

/// The desired state of one object.
struct Planned {
    kind: &'static Kind,
    name: String,
    /// The path of its URL.
    path: String,
    /// `None` if the object must not exist.
    fields: Option<Value>,
}

impl Planned {
    fn new(infrastructure: &Infrastructure, &Slot { kind, suffix }: &Slot, fields: Option<Value>) -> Planned {
        let name = infrastructure.fleet.workload_name() + suffix;
        let namespace = &infrastructure.gateway.namespace;
        let root = if kind.group.is_empty() { "api" } else { "apis" };
        let path =
            format!("/{root}/{}/namespaces/{namespace}/{}/{name}", kind.api_version(kind.versions[0]), kind.plural);
        Planned { kind, name, path, fields }
    }
}

/// What all reconcilers of a leadership term share.
pub(super) struct Context {
    connections: Mutex<Connections>,
    term: Arc<Term>,
    report: Arc<SharedReport>,
    metrics: ProvisionMetrics,
    first_attempts: Semaphore,
    /// Separate, so that Gateways whose requests keep timing out do not delay the others.
    retries: Semaphore,
}

#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error("it exists and the Gateway does not own it; delete it")]
    Foreign,
    #[error("{message}")]
    Status { code: u16, message: String },
    #[error("{0}")]
    NoResponse(String),
}

impl RequestError {
    fn is_transient(&self) -> bool {
        matches!(self, RequestError::NoResponse(_) | RequestError::Status { code: 401 | 409 | 429 | 500.., .. })
    }
}

/// Returns the pause that follows a round of requests, counted from zero.
fn pause(round: u32) -> Duration {
    FIRST_PAUSE.saturating_mul(1 << round.min(16)).min(LONGEST_PAUSE)
}

impl Context {
    pub(super) fn new(
        mut connections: Connections,
        term: Arc<Term>,
        report: Arc<SharedReport>,
        metrics: ProvisionMetrics,
    ) -> Context {
        connections.reconnect();
        let [first_attempts, retries] = [CONCURRENCY; 2].map(Semaphore::new);
        Context { connections: Mutex::new(connections), term, report, metrics, first_attempts, retries }
    }

    /// Applies the plan whenever `cached` differs from it, and records the result in the report.
    pub(super) async fn reconcile(
        self: Arc<Self>,
        infrastructure: Arc<Infrastructure>,
        ca_bundle: Arc<str>,
        mut cached: watch::Receiver<Cached>,
    ) {
        let slots = SLOTS.iter().zip(plan::objects(&infrastructure, &ca_bundle));
        let planned: Vec<_> = slots.map(|(slot, fields)| Planned::new(&infrastructure, slot, fields)).collect();
        let record = |error| self.report.update(|report| report.set_provisioned(&infrastructure, error));
        let mut rounds = 0_u32;
        let mut failed_rounds = 0_u32;
        loop {
            let objects = cached.borrow_and_update().clone();
            let is_stale = |(planned, object): &(&Planned, &Option<Arc<Observed>>)| match &planned.fields {
                Some(fields) => object.as_ref().is_none_or(|object| object.difference(fields) != Difference::None),
                None => object.as_ref().is_some_and(|object| object.is_deletable_by(&infrastructure.uid)),
            };
            let mut stale: Vec<_> = planned.iter().zip(&objects).filter(is_stale).map(|(planned, _)| planned).collect();
            // Deletions come first, so that an autoscaler is gone before the controller sets the replicas.
            stale.sort_by_key(|planned| planned.fields.is_some());
            let pod_error = objects.iter().flatten().find_map(|object| object.pod_error.as_ref());
            let pod_error = pod_error.map(|why| format!("failed to create pods: {why}"));
            if stale.is_empty() {
                record(pod_error);
                let since = Instant::now();
                if cached.changed().await.is_err() {
                    return;
                }
                rounds = if since.elapsed() < STABLE { rounds } else { 0 };
                failed_rounds = 0;
                continue;
            }
            let permit = if failed_rounds == 0 { &self.first_attempts } else { &self.retries }.acquire().await;
            let failure = self.write_all(&infrastructure, &stale).await;
            drop(permit);
            failed_rounds = if failure.is_some() { failed_rounds.saturating_add(1) } else { 0 };
            match failure {
                None => record(pod_error),
                Some((_, error)) if error.is_transient() && failed_rounds < TRANSIENT_ROUNDS => {}
                Some((write, error)) => record(Some(format!("failed to {write}: {error}"))),
            }
            tokio::time::sleep(pause(rounds)).await;
            rounds = rounds.saturating_add(1);
        }
    }

    /// Deletes the Deployment with this name and UID, and retries until it is gone.
    pub(super) async fn delete_deployment(self: Arc<Self>, deployment: NamespacedName, uid: String) {
        let path = format!("/apis/apps/v1/namespaces/{}/deployments/{}", deployment.namespace, deployment.name);
        for round in 0..u32::MAX {
            let permit = if round == 0 { &self.first_attempts } else { &self.retries }.acquire().await;
            if self.term.holds() {
                match self.delete(&path, json!({ "uid": uid })).await {
                    Ok(_) => {
                        self.metrics.count("Deployment", "deleted");
                        return tracing::info!(%deployment, "deleted a Deployment that no Gateway's fleet uses");
                    }
                    Err(RequestError::Status { code: 404 | 409, .. }) => return,
                    Err(error) => {
                        self.metrics.count("Deployment", "failed");
                        tracing::warn!(
                            %deployment, %error, repeats = true,
                            "failed to delete an unused Deployment; its pods keep serving their last configuration"
                        );
                    }
                }
            }
            drop(permit);
            tokio::time::sleep(pause(round)).await;
        }
    }

    /// Returns the first failure, with a description of the write.
    async fn write_all(&self, infrastructure: &Infrastructure, stale: &[&Planned]) -> Option<(String, RequestError)> {
        let mut first = None;
        for planned @ Planned { kind, name, fields, .. } in stale {
            let mut attempts = 1;
            let result = loop {
                let result = match fields {
                    Some(fields) => self.apply(infrastructure, planned, fields).await,
                    None => self.delete_unplanned(infrastructure, planned).await,
                };
                match result {
                    Err(RequestError::Status { code: 409, .. }) if attempts < CONFLICT_ATTEMPTS => attempts += 1,
                    result => break result,
                }
            };
            let (Err(error), kind) = (result, kind.name) else { continue };
            let gateway = &infrastructure.gateway;
            let verb = if fields.is_some() { "apply" } else { "delete" };
            tracing::warn!(%gateway, kind, verb, %error, repeats = true, "failed to write an object of a Gateway");
            // Pods must not start with a foreign account or CA bundle, and no autoscaler may target a foreign
            // Deployment.
            let is_last = matches!(
                (kind, &error),
                ("ConfigMap" | "ServiceAccount", _)
                    | ("Deployment", RequestError::Foreign)
                    | (_, RequestError::NoResponse(_))
            );
            first.get_or_insert((format!("{verb} {kind} {name}"), error));
            if is_last {
                break;
            }
        }
        first
    }

    async fn apply(
        &self,
        infrastructure: &Infrastructure,
        Planned { kind, name, path, .. }: &Planned,
        fields: &Value,
    ) -> Result<(), RequestError> {
        let apply_as = |manager: &str, mut object: Value, version: Value| {
            object["apiVersion"] = kind.api_version(kind.versions[0]).into();
            object["kind"] = kind.name.into();
            object["metadata"]["name"] = name.as_str().into();
            object["metadata"]["resourceVersion"] = version;
            let request = Request::patch(format!("{path}?fieldManager={manager}&force=true"))
                .header(header::CONTENT_TYPE, "application/apply-patch+yaml");
            self.send(request, object.to_string().into_bytes())
        };
        let (version, verb) = match self.send(Request::get(path), Vec::new()).await {
            Err(RequestError::Status { code: 404, .. }) => (MUST_NOT_EXIST.into(), "created"),
            Err(error) => return Err(error),
            Ok(current) => {
                let observed = Observed::of(&current);
                match observed.difference(fields) {
                    Difference::None => return Ok(()),
                    Difference::Owner => return Err(RequestError::Foreign),
                    Difference::Fields => {}
                }
                let mut version =
                    self.set_ports(path, &current, plan::with_edited_ports_renamed(fields, &current)).await?;
                // Zero is not kept, because an autoscaler ignores a Deployment without replicas.
                let replicas = current["spec"]["replicas"].as_u64().filter(|replicas| *replicas > 0);
                if replicas.is_some() && observed.would_release_replicas(fields) {
                    self.ensure_leader()?;
                    let kept = apply_as(HANDOVER_MANAGER, json!({ "spec": { "replicas": replicas } }), version).await?;
                    version = kept["metadata"]["resourceVersion"].clone();
                }
                (version, "updated")
            }
        };
        self.ensure_leader()?;
        let response = apply_as(FIELD_MANAGER, fields.clone(), version).await;
        self.count(kind, verb, &response);
        let applied = response?;
        self.set_ports(path, &applied, plan::without_edited_ports(&applied)).await?;
        let gateway = &infrastructure.gateway;
        tracing::info!(%gateway, kind = kind.name, result = verb, "applied an object of a Gateway");
        Ok(())
    }

    /// Deletes an object that the plan no longer has, unless it belongs to someone else.
    async fn delete_unplanned(
        &self,
        infrastructure: &Infrastructure,
        Planned { kind, path, .. }: &Planned,
    ) -> Result<(), RequestError> {
        let current = match self.send(Request::get(path), Vec::new()).await {
            Ok(current) if Observed::of(&current).is_deletable_by(&infrastructure.uid) => current,
            Ok(_) | Err(RequestError::Status { code: 404, .. }) => return Ok(()),
            Err(error) => return Err(error),
        };
        self.ensure_leader()?;
        let uid = &current["metadata"]["uid"];
        let version = &current["metadata"]["resourceVersion"];
        let response = self.delete(path, json!({ "uid": uid, "resourceVersion": version })).await;
        self.count(kind, "deleted", &response);
        response?;
        let gateway = &infrastructure.gateway;
        tracing::info!(%gateway, kind = kind.name, "deleted an object that a Gateway no longer needs");
        Ok(())
    }

    async fn delete(&self, path: &str, preconditions: Value) -> Result<Value, RequestError> {
        let options = json!({ "preconditions": preconditions, "propagationPolicy": "Background" });
        let request = Request::delete(path).header(header::CONTENT_TYPE, "application/json");
        self.send(request, options.to_string().into_bytes()).await
    }

    fn ensure_leader(&self) -> Result<(), RequestError> {
        let lost = || RequestError::NoResponse("this replica is no longer the leader".to_owned());
        self.term.holds().then_some(()).ok_or_else(lost)
    }

    fn count(&self, kind: &Kind, success: &str, response: &Result<Value, RequestError>) {
        let result = match response {
            Ok(_) => success,
            Err(RequestError::Status { code: 409, .. }) => "conflict",
            Err(_) => "failed",
        };
        self.metrics.count(kind.name, result);
    }

    /// Replaces the ports of a Service if `ports` is set. Returns the object's resourceVersion afterwards.
    async fn set_ports(&self, path: &str, current: &Value, ports: Option<Vec<Value>>) -> Result<Value, RequestError> {
        let version = &current["metadata"]["resourceVersion"];
        if !self.term.holds() {
            return Ok(version.clone());
        }
        let Some(ports) = ports else { return Ok(version.clone()) };
        let patch = json!({ "metadata": { "resourceVersion": version }, "spec": { "ports": ports } });
        let request = Request::patch(path).header(header::CONTENT_TYPE, "application/merge-patch+json");
        Ok(self.send(request, patch.to_string().into_bytes()).await?["metadata"]["resourceVersion"].clone())
    }

    async fn send(&self, request: request::Builder, body: Vec<u8>) -> Result<Value, RequestError> {
        let request = request.body(body).map_err(|error| RequestError::NoResponse(error.to_string()))?;
        let client = self.connections.lock().client().clone();
        let why = match tokio::time::timeout(TIMEOUT, client.request(request)).await {
            Ok(Ok(object)) => return Ok(object),
            Ok(Err(kube::Error::Api(status))) => {
                return Err(RequestError::Status { code: status.code, message: status.message });
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("the API server did not respond within {TIMEOUT:?}"),
        };
        self.connections.lock().reconnect();
        Err(RequestError::NoResponse(why))
    }
}
