//! Reads, watches and writes the Lease (`coordination.k8s.io/v1`), preserving the fields that others have set.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::TryStreamExt as _;
use k8s_openapi::api::coordination::v1::{self, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ApiResource, NotUsed, Object, PostParams, WatchEvent, WatchParams};
use kube::{Api, ResourceExt as _};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, error::Elapsed, sleep_until, timeout};

use super::lease::{Observed, Record};
use super::types::{Failed, WriteFailed};
use crate::source::api_server::{Connections, Named};

/// The annotation with the epoch.
const EPOCH: &str = "scalws.io/epoch";
/// The annotation with the holder's advertised address.
const ADDRESS: &str = "scalws.io/address";

type LeaseObject = Object<Option<Spec>, NotUsed>;

/// [`LeaseSpec`] alone would drop the fields of newer Kubernetes versions on update.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
struct Spec {
    #[serde(flatten)]
    known: LeaseSpec,
    #[serde(flatten)]
    unknown: serde_json::Map<String, serde_json::Value>,
}

fn resource() -> ApiResource {
    ApiResource::erase::<v1::Lease>(&())
}

/// A client for one Lease.
#[derive(Clone)]
pub struct Lease {
    connections: Connections,
    /// When the last request ended.
    idle_since: Instant,
    namespace: String,
    name: String,
    timeout: Duration,
    /// The last version seen, which is the base for the next update.
    last: Option<LeaseObject>,
    failing: bool,
    /// Set from a request that finds the API server unavailable until the Lease changes or a request is refused.
    api_server_unavailable: Arc<AtomicBool>,
    /// The invalid annotation value that was last logged.
    invalid_epoch: Option<String>,
}

impl std::fmt::Debug for Lease {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lease").field("namespace", &self.namespace).field("name", &self.name).finish_non_exhaustive()
    }
}

impl Lease {
    /// Creates a client with a `timeout` per request. It keeps `api_server_unavailable` up to date.
    pub fn new(
        connections: Connections,
        Named { namespace, name }: Named,
        timeout: Duration,
        api_server_unavailable: Arc<AtomicBool>,
    ) -> Lease {
        Lease {
            connections,
            idle_since: Instant::now(),
            namespace,
            name,
            timeout,
            last: None,
            failing: false,
            api_server_unavailable,
            invalid_epoch: None,
        }
    }

    fn api(&mut self) -> Api<LeaseObject> {
        // A follower's connection may have died while it was idle, and a timeout would delay the takeover.
        if self.idle_since.elapsed() > self.timeout {
            self.connections.reconnect();
        }
        Api::namespaced_with(self.connections.client().clone(), &self.namespace, &resource())
    }

    /// Sends each version of the Lease to `versions`, and `None` for a deletion or the end of a watch. Never returns.
    pub(super) async fn watch(mut self, versions: watch::Sender<Option<Observed>>) {
        // This is the renew deadline, within which a working watch delivers a renewal.
        let silence = self.timeout * 2;
        loop {
            let began = Instant::now();
            // The watch must not leave an idle connection in the pool of the renewals.
            self.connections.reconnect();
            if let Err(error) = self.watch_once(&versions, silence).await {
                tracing::debug!(lease = ?self, %error, "failed to watch the Lease; polling it");
            }

            versions.send_replace(None);
            sleep_until(began + silence).await;
        }
    }

    async fn watch_once(
        &mut self,
        versions: &watch::Sender<Option<Observed>>,
        silence: Duration,
    ) -> anyhow::Result<()> {
        // RBAC takes the resource name of a watch from this selector.
        let params = WatchParams::default().fields(&format!("metadata.name={}", self.name));
        let api = self.api();
        let mut events = std::pin::pin!(timeout(silence, api.watch(&params, "0")).await??);

        while let Some(event) = timeout(silence, events.try_next()).await?? {
            match event {
                WatchEvent::Added(lease) | WatchEvent::Modified(lease) => _ = versions.send_replace(observed(&lease)),
                WatchEvent::Deleted(_) => _ = versions.send_replace(None),
                WatchEvent::Bookmark(_) => {}
                WatchEvent::Error(status) => return Err(kube::Error::Api(status).into()),
            }
        }
        Ok(())
    }

    /// Performs a quorum read.
    pub(super) async fn read(&mut self) -> Result<Option<Observed>, Failed> {
        let api = self.api();
        let response = timeout(self.timeout, api.get(&self.name)).await;
        let found = match self.check(response) {
            Ok(value) => Some(value),
            Err(Some(404)) => None,
            Err(_) => return Err(Failed),
        };
        self.last = found.clone();
        self.log_invalid_epoch();
        found.map(|value| observed(&value).ok_or(Failed)).transpose()
    }

    /// Creates the Lease or updates it by compare-and-swap.
    pub(super) async fn write(
        &mut self,
        record: Record,
        over: Option<(String, String)>,
    ) -> Result<Observed, WriteFailed> {
        let mut lease = match &self.last {
            Some(last) if over.is_some() => last.clone(),
            _ => Object::new(&self.name, &resource(), None).within(&self.namespace),
        };
        fill(&mut lease, &record, over.as_ref());
        let params = PostParams::default();
        let api = self.api();
        let response = match over {
            Some(_) => timeout(self.timeout, api.replace(&self.name, &params, &lease)).await,
            None => timeout(self.timeout, api.create(&params, &lease)).await,
        };
        match self.check(response) {
            Ok(value) => {
                let written = observed(&value);
                self.last = Some(value);
                written.ok_or(WriteFailed::Unknown)
            }
            // The Lease was deleted, updated or created concurrently.
            Err(Some(404 | 409)) => Err(WriteFailed::Conflict),
            Err(_) => Err(WriteFailed::Unknown),
        }
    }

    fn log_invalid_epoch(&mut self) {
        let text = self.last.as_ref().and_then(|lease| lease.annotations().get(EPOCH));
        let text = text.filter(|text| text.parse::<u64>().is_err()).cloned();
        if text.is_some() && text != self.invalid_epoch {
            tracing::error!(
                lease = ?self,
                epoch = text,
                annotation = EPOCH,
                repeats = true,
                "ignoring a non-numeric epoch on the Lease"
            );
        }
        self.invalid_epoch = text;
    }

    /// Records whether the API server is unavailable. A refusal such as 403 shows that it serves other clients.
    fn track_availability(&self, response: &Result<kube::Result<LeaseObject>, Elapsed>) {
        let last_version = self.last.as_ref().and_then(|last| last.resource_version());
        let is_unavailable = match response {
            // Reads can succeed while every write fails.
            Ok(Ok(lease)) if lease.resource_version() == last_version => return,
            Ok(Ok(_)) => false,
            Ok(Err(kube::Error::Api(status))) => status.code == 429 || status.code >= 500,
            Ok(Err(_)) | Err(_) => true,
        };
        self.api_server_unavailable.store(is_unavailable, Ordering::Relaxed);
    }

    /// Logs the start and end of an outage. The error is the status code for 404 and 409, otherwise `None`.
    fn check(&mut self, response: Result<kube::Result<LeaseObject>, Elapsed>) -> Result<LeaseObject, Option<u16>> {
        self.idle_since = Instant::now();
        self.track_availability(&response);

        let why = match response {
            Ok(Ok(value)) => {
                if std::mem::take(&mut self.failing) {
                    tracing::info!(lease = ?self, "the Lease is accessible again");
                }
                return Ok(value);
            }
            Ok(Err(kube::Error::Api(status))) if matches!(status.code, 404 | 409) => return Err(Some(status.code)),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no response within {:?}", self.timeout),
        };
        if !std::mem::replace(&mut self.failing, true) {
            tracing::warn!(lease = ?self, error = why, "failed to access the Lease");
        }
        Err(None)
    }
}

fn observed(lease: &LeaseObject) -> Option<Observed> {
    let annotations = lease.annotations();
    let spec = lease.spec.clone().unwrap_or_default().known;
    let count = |field: Option<i32>| field.and_then(|n| u32::try_from(n).ok()).unwrap_or(0);
    let micros = |time: &Option<MicroTime>| time.as_ref().map_or(0, |time| time.0.as_microsecond());
    let record = Record {
        holder: spec.holder_identity.clone().unwrap_or_default(),
        address: annotations.get(ADDRESS).cloned().unwrap_or_default(),
        lease_ms: u64::from(count(spec.lease_duration_seconds)) * 1_000,
        transitions: count(spec.lease_transitions),
        epoch: annotations.get(EPOCH).and_then(|text| text.parse().ok()).unwrap_or(0),
        acquired_us: micros(&spec.acquire_time),
        renewed_us: micros(&spec.renew_time),
    };
    Some(Observed { uid: lease.uid()?, version: lease.resource_version()?, record })
}

fn fill(lease: &mut LeaseObject, record: &Record, over: Option<&(String, String)>) {
    lease.annotations_mut().insert(EPOCH.to_owned(), record.epoch.to_string());
    lease.annotations_mut().insert(ADDRESS.to_owned(), record.address.clone());
    // Without the UID, a PUT would recreate a deleted Lease.
    (lease.metadata.uid, lease.metadata.resource_version) = over.cloned().unzip();
    let spec = &mut lease.spec.get_or_insert_default().known;
    let time = |us| Timestamp::from_microsecond(us).ok().map(MicroTime);
    spec.holder_identity = Some(record.holder.clone()).filter(|holder| !holder.is_empty());
    spec.lease_duration_seconds = (record.lease_ms / 1_000).try_into().ok();
    spec.lease_transitions = Some(record.transitions.try_into().unwrap_or(i32::MAX));
    spec.acquire_time = time(record.acquired_us);
    spec.renew_time = time(record.renewed_us);
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    fn record() -> Record {
        Record {
            holder: "a_1".to_owned(),
            address: "10.0.0.1".to_owned(),
            lease_ms: 15_000,
            transitions: 3,
            epoch: 7,
            acquired_us: 1_700_000_000_000_001,
            renewed_us: 1_700_000_100_200_300,
        }
    }

    #[test]
    fn a_record_round_trips_and_other_fields_are_preserved() {
        let lease = json!({
            "metadata": { "annotations": { "them": "x" }, "labels": { "l": "1" }, "uid": "u", "resourceVersion": "4" },
            "spec": { "preferredHolder": "z", "future": 1, "holderIdentity": "old" },
        });
        let mut lease = from_value(lease).unwrap();
        fill(&mut lease, &record(), Some(&("u".to_owned(), "9".to_owned())));
        let lease = json!(lease);
        let last_read = observed(&from_value(lease.clone()).unwrap()).unwrap();
        assert_eq!((last_read.uid.as_str(), last_read.version.as_str(), last_read.record), ("u", "9", record()));
        assert_eq!(lease["metadata"]["annotations"]["them"], "x");
        assert_eq!(lease["metadata"]["labels"]["l"], "1");
        assert_eq!(lease["spec"]["preferredHolder"], "z");
        assert_eq!(lease["spec"]["future"], 1);
        assert_eq!(lease["spec"]["renewTime"], "2023-11-14T22:15:00.200300Z");
    }

    #[tokio::test]
    async fn the_api_server_is_unavailable_from_a_failure_until_the_lease_changes_or_a_request_is_refused() {
        let connections = Connections::new(kube::Config::new("http://127.0.0.1:1".parse().unwrap())).unwrap();
        let unavailable = Arc::new(AtomicBool::new(false));
        let mut lease = Lease::new(connections, "a/b".parse().unwrap(), Duration::ZERO, Arc::clone(&unavailable));
        let version = |version: &str| from_value(json!({ "metadata": { "resourceVersion": version } })).unwrap();
        let status = |code: u16| Ok(Err(kube::Error::Api(from_value(json!({ "code": code })).unwrap())));
        let timed_out = timeout(Duration::ZERO, std::future::pending()).await;
        lease.last = Some(version("1"));

        let responses = [
            (timed_out, true),
            (Ok(Ok(version("1"))), true),
            (Ok(Ok(version("2"))), false),
            (Ok(Ok(version("1"))), false),
            (status(503), true),
            (status(403), false),
            (status(429), true),
            (status(401), false),
            (Ok(Err(kube::Error::Service("connection refused".into()))), true),
        ];
        for (response, expected) in responses {
            lease.track_availability(&response);
            assert_eq!(unavailable.load(Ordering::Relaxed), expected, "after {response:?}");
        }
    }

    #[test]
    fn invalid_lease_fields_are_read_as_defaults() {
        let annotations = json!({ EPOCH: "18446744073709551616" });
        let lease = json!({
            "metadata": { "uid": "u", "resourceVersion": "1", "annotations": annotations },
            "spec": { "renewTime": null, "leaseDurationSeconds": -4, "leaseTransitions": -1 },
        });
        assert_eq!(observed(&from_value(lease).unwrap()).unwrap().record, Record::default());
        assert!(observed(&from_value(json!({ "metadata": {} })).unwrap()).is_none());
    }
}
