//! Runs the pipeline against the fake API server.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use controller::deletion_guard::SavedCounts;
use controller::pipeline::{DebugView, Publisher, Scan, Worker, WorkerHandle};
use controller::source::api_server::Connections;
use controller::source::cluster::{Cluster, Timing, WatchSettings, WatchStates, WatchStatus};
use fake_apiserver::http::Running;
use fake_apiserver::{Kind, Server};
use serde_json::{Value, json};
use translate::Settings;

pub(crate) const LIMIT: Duration = Duration::from_secs(20);

/// Returns short intervals, without periodic verification.
pub(crate) fn timing() -> Timing {
    Timing {
        initial_backoff_ms: 20,
        max_backoff_ms: 200,
        absent_retry_ms: 100,
        verify_interval_ms: 3_600_000,
        mismatch_grace_ms: 200,
        ..Timing::default()
    }
}

pub(crate) fn settings() -> WatchSettings {
    WatchSettings { timing: timing(), ..WatchSettings::default() }
}

/// Returns the Unix time in milliseconds.
pub(crate) fn now() -> u64 {
    u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap()
}

pub(crate) fn gateway_kinds() -> Vec<Kind> {
    let kind = |version: &str, kind: &str, plural: &str, namespaced| {
        Kind::custom("gateway.networking.k8s.io", &[version], kind, plural, namespaced)
    };
    vec![
        kind("v1", "GatewayClass", "gatewayclasses", false),
        kind("v1", "Gateway", "gateways", true),
        kind("v1", "HTTPRoute", "httproutes", true),
        kind("v1", "GRPCRoute", "grpcroutes", true),
        kind("v1alpha2", "TLSRoute", "tlsroutes", true),
        kind("v1beta1", "ReferenceGrant", "referencegrants", true),
    ]
}

pub(crate) struct Controller {
    outer: tempfile::TempDir,
    pub(crate) api: Running,
    pub(crate) publisher: Publisher,
    pub(crate) watches: Arc<WatchStates>,
    pub(crate) worker: WorkerHandle,
}

impl Controller {
    pub(crate) async fn start(server: Server, settings: &WatchSettings) -> Controller {
        let api = Running::start(server).await.unwrap();
        Controller::over(api, tempfile::tempdir().unwrap(), settings)
    }

    /// Starts a controller on an existing state directory.
    pub(crate) fn over(api: Running, outer: tempfile::TempDir, settings: &WatchSettings) -> Controller {
        let mut config = kube::Config::new(api.url().parse().unwrap());
        config.default_retry = false;
        let connections = Connections::new(config).unwrap();
        let objects = Settings::local(80, 443);
        let publisher = Publisher::new(objects.fleets.keys().cloned(), 1, &mut Default::default());
        let watches = Arc::default();
        let cluster = Cluster::start(&connections, settings, &watches, &Default::default()).unwrap();
        let saved_counts = SavedCounts::new(outer.path(), outer.path());
        let (worker, handle) = Worker::new(cluster, objects, saved_counts, false, publisher.clone()).unwrap();
        std::thread::spawn(move || worker.run());
        Controller { outer, api, publisher, watches, worker: handle }
    }

    /// Restarts the controller with the same state directory and API server.
    pub(crate) fn again(self, settings: &WatchSettings) -> Controller {
        let Controller { outer, api, .. } = self;
        Controller::over(api, outer, settings)
    }

    pub(crate) async fn until(&self, what: &str, mut holds: impl AsyncFnMut(&Controller) -> bool) {
        let mut deadline = testkit::Deadline::after(LIMIT);
        while !holds(self).await {
            if deadline.has_passed() {
                panic!("never: {what}; objects {:?}, watches {:?}", self.objects().await, self.watches.all());
            }
            // sleep: polls the cluster state, which has no change notification.
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Returns the names of all active objects.
    pub(crate) async fn objects(&self) -> BTreeSet<String> {
        let objects = self.worker.debug(DebugView::Objects).await.unwrap();
        objects["objects"].as_array().unwrap().iter().map(|object| object["ref"].as_str().unwrap().to_owned()).collect()
    }

    pub(crate) async fn has(&self, name: &str) -> bool {
        self.objects().await.contains(name)
    }

    /// Waits until an object is active.
    pub(crate) async fn until_has(&self, name: &str) {
        self.until(&format!("{name} is active"), async |controller| controller.has(name).await).await;
    }

    /// Waits until the initial state is published.
    pub(crate) async fn ready(&self) {
        self.until("the initial state is published", async |controller| controller.publisher.fleets.is_published())
            .await;
    }

    /// Waits until everything that the API server has is published.
    pub(crate) async fn caught_up(&self) {
        let caught_up = testkit::within(LIMIT, self.worker.rescan()).await;
        let states = || self.watches.all();
        caught_up.unwrap_or_else(|| panic!("never caught up: {:?}", states())).unwrap();
        assert!(self.publisher.fleets.is_published());
    }

    /// Syncs with the API server and returns the reason if updates are paused.
    pub(crate) async fn paused(&self) -> Option<String> {
        match testkit::within(LIMIT, self.worker.rescan()).await.unwrap().unwrap() {
            Scan::Published(_) => None,
            Scan::Paused(why) => Some(why),
        }
    }

    pub(crate) fn watch(&self, kind: &'static str) -> WatchStatus {
        self.watches.all().remove(&(kind, String::new())).unwrap()
    }

    pub(crate) fn restarts(&self, kind: &'static str, reason: &str) -> u64 {
        self.watch(kind).counts.restarts.get(reason).copied().unwrap_or(0)
    }

    pub(crate) fn apply(&self, object: Value) {
        self.api.with(|server| server.apply(now(), object)).unwrap();
    }

    pub(crate) fn remove(&self, resource: &str, name: &str) {
        assert!(self.api.with(|server| server.remove(resource, "shop", name)), "{name} is there to be removed");
    }
}

pub(crate) fn config_map(name: &str, value: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name, "namespace": "shop" }, "data": { "value": value },
    })
}

pub(crate) fn ingress(name: &str) -> Value {
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": { "name": name, "namespace": "shop" },
        "spec": { "ingressClassName": "nginx", "rules": [{ "host": format!("{name}.example"), "http": { "paths": [{
            "path": "/", "pathType": "Prefix", "backend": { "service": { "name": "web", "port": { "number": 80 } } },
        }] } }] },
    })
}

pub(crate) fn service(name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "name": name, "namespace": "shop" },
        "spec": { "ports": [{ "port": 80, "targetPort": 8080 }] },
    })
}

pub(crate) fn route(name: &str) -> Value {
    json!({
        "apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute",
        "metadata": { "name": name, "namespace": "shop" },
        "spec": { "parentRefs": [{ "name": "gate" }], "rules": [{ "backendRefs": [{ "name": "web", "port": 80 }] }] },
    })
}

pub(crate) fn gateway(name: &str) -> Value {
    json!({
        "apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway", "metadata": { "name": name, "namespace": "shop" },
        "spec": { "gatewayClassName": "scalws", "listeners": [{ "name": "web", "port": 80, "protocol": "HTTP" }] },
    })
}

/// A server with some objects of several kinds.
pub(crate) fn shop() -> Server {
    let mut server = Server::default();
    for kind in gateway_kinds() {
        server.define(kind);
    }
    for number in 0..3 {
        for object in
            [ingress(&format!("i{number}")), service(&format!("s{number}")), config_map(&format!("m{number}"), "1")]
        {
            server.apply(now(), object).unwrap();
        }
    }
    server.apply(now(), gateway("gate")).unwrap();
    server.apply(now(), route("r0")).unwrap();
    server
}
