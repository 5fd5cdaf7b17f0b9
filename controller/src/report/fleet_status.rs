//! `ProxyFleet.status` at the API server: written by whoever leads, only what changed, at its own pace.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::{Method, Request, header};
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use push::server_session::Role;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::Instant;
use translate::FleetName;
use translate::objects::{FLEET_GROUP, FLEET_VERSION, ProxyFleetStatus};

use super::Report;
use crate::election::Term;
use crate::hub::Hub;

/// How long after a write about a fleet it may be written again.
const PAUSE: Duration = Duration::from_secs(1);
/// How long after a write that failed it is tried again.
const AGAIN: Duration = Duration::from_secs(10);
/// How long one request may take.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long agents have to come to a new leader before it writes: until then the one before it said it better.
const ARRIVAL: Duration = Duration::from_secs(3);
/// Who writes, in `managedFields`.
const MANAGER: &str = "scalws-controller";

/// Gives the conditions their times: that of before where the status is the same.
fn with_times(mut status: ProxyFleetStatus, before: &ProxyFleetStatus, now: &str) -> ProxyFleetStatus {
    for condition in &mut status.conditions {
        let same = before.conditions.iter().find(|old| old.kind == condition.kind && old.status == condition.status);
        condition.last_transition_time = same.map_or_else(|| now.to_owned(), |old| old.last_transition_time.clone());
    }
    status
}

/// A status as the API server has it.
#[derive(Debug)]
struct There {
    /// The version of the object. What is written over another one is refused, so that a leader that was stopped, or whose request was
    /// on its way for long, undoes nothing.
    version: String,
    status: ProxyFleetStatus,
}

/// What is known of one ProxyFleet at the API server.
#[derive(Debug)]
struct Known {
    there: Option<There>,
    /// Nothing is asked about it before.
    next: Instant,
    failing: bool,
}

/// Who writes.
struct Writer {
    client: Client,
    term: Arc<Term>,
    known: BTreeMap<FleetName, Known>,
}

/// Writes while we lead, until the process ends.
pub(crate) async fn run(hub: Arc<Hub>, mut role: watch::Receiver<Role>, term: Arc<Term>, client: Client) {
    while role.wait_for(|role| *role == Role::Leading).await.is_ok() {
        // Another one may have written meanwhile.
        let mut writer = Writer { client: client.clone(), term: Arc::clone(&term), known: BTreeMap::new() };
        tokio::select! {
            // A request that is under way ends with the lead.
            biased;
            ended = role.wait_for(|role| *role != Role::Leading) => if ended.is_err() { return },
            () = writer.lead(&hub) => return,
        }
    }
}

impl Writer {
    /// Writes whatever changes, as long as there is a hub.
    async fn lead(&mut self, hub: &Hub) {
        let mut changed = hub.subscribe();
        tokio::time::sleep(ARRIVAL).await;
        loop {
            changed.mark_unchanged();
            let next = self.round(hub.read(Report::proxy_fleets)).await;
            tokio::time::sleep(PAUSE).await;
            tokio::select! {
                changed = changed.changed() => if changed.is_err() { return },
                () = async { tokio::time::sleep_until(next.unwrap_or_else(Instant::now)).await }, if next.is_some() => {}
            }
        }
    }

    /// Writes what is another now. Gives when there is more to do even if nothing changes.
    async fn round(&mut self, wanted: Vec<(FleetName, ProxyFleetStatus)>) -> Option<Instant> {
        self.known.retain(|name, _| wanted.iter().any(|(known, _)| known == name));
        let mut later = None;
        for (name, status) in wanted {
            let now = Instant::now();
            let fresh = Known { there: None, next: now, failing: false };
            let mut known = self.known.remove(&name).unwrap_or(fresh);
            if known.next <= now {
                match self.settle(&name, status, known.there.take()).await {
                    Ok(there) => known = Known { there: Some(there), next: now, failing: false },
                    // It was written since we looked: we look again.
                    Err(Fault::Overtaken) => known.next = Instant::now() + PAUSE,
                    // It went, and its end is on its way to us; or there is a new one that is the same to us.
                    Err(Fault::Gone) => known.next = Instant::now() + AGAIN,
                    Err(Fault::Other(error)) => {
                        // Once, not at each attempt.
                        if !std::mem::replace(&mut known.failing, true) {
                            tracing::warn!(fleet = %name, error, "the status of the ProxyFleet cannot be written");
                        }
                        known.next = Instant::now() + AGAIN;
                    }
                }
            }
            if known.there.is_none() {
                later = later.into_iter().chain([known.next]).min();
            }
            self.known.insert(name, known);
        }
        later
    }

    /// Writes a status if another one is there. Gives what is there then.
    async fn settle(&self, name: &FleetName, status: ProxyFleetStatus, there: Option<There>) -> Result<There, Fault> {
        let there = match there {
            Some(there) => there,
            None => There::read(&self.send(Method::GET, path(name), Vec::new()).await?),
        };
        let now = Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
        let status = with_times(status, &there.status, &now);
        if status == there.status {
            return Ok(there);
        }
        if !self.term.holds() {
            return Err(Fault::Overtaken);
        }
        let patch = json!({ "metadata": { "resourceVersion": there.version }, "status": status });
        let path = format!("{}/status?fieldManager={MANAGER}", path(name));
        let written = self.send(Method::PATCH, path, patch.to_string().into_bytes()).await?;
        Ok(There { status, ..There::read(&written) })
    }

    async fn send(&self, method: Method, path: String, body: Vec<u8>) -> Result<Value, Fault> {
        let kind = if method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
        let request = Request::builder().method(method).uri(path).header(header::CONTENT_TYPE, kind).body(body);
        let request = request.map_err(|error| Fault::Other(error.to_string()))?;
        match tokio::time::timeout(TIMEOUT, self.client.request::<Value>(request)).await {
            Ok(Ok(object)) => Ok(object),
            Ok(Err(kube::Error::Api(status))) if status.code == 404 => Err(Fault::Gone),
            Ok(Err(kube::Error::Api(status))) if status.code == 409 => Err(Fault::Overtaken),
            Ok(Err(error)) => Err(Fault::Other(error.to_string())),
            Err(_) => Err(Fault::Other(format!("no answer within {TIMEOUT:?}"))),
        }
    }
}

impl There {
    fn read(object: &Value) -> There {
        There {
            version: object["metadata"]["resourceVersion"].as_str().unwrap_or_default().to_owned(),
            // One that somebody mangled is written anew.
            status: serde_json::from_value(object["status"].clone()).unwrap_or_default(),
        }
    }
}

/// Why a request led to nothing.
enum Fault {
    Gone,
    /// Somebody else wrote it, or may write it now.
    Overtaken,
    Other(String),
}

fn path(name: &FleetName) -> String {
    format!("/apis/{FLEET_GROUP}/{FLEET_VERSION}/namespaces/{}/proxyfleets/{}", name.namespace, name.name)
}

#[cfg(test)]
mod tests;
