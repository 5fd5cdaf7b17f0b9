//! Every product gets the same cluster: an API server with a Gateway and its routes, and nginx as all endpoints.

use std::fs::OpenOptions;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cluster::gateway_api_crds;
use e2e::process::ChildGuard;
use e2e::replicas::HTTP;
use e2e::replicas::environment::Environment;
use e2e::replicas::workload::{NAMESPACE, Workload, concurrently, service, slice};
use http::Request;
use serde_json::{Value, json};

use crate::proxy::servers::{LOAD_CPU, nginx};

pub(super) const API: &str = "gateway.networking.k8s.io/v1";
/// In one large namespace, the time of Traefik 3.7.1 to find the EndpointSlices would be quadratic.
const ROUTES_PER_NAMESPACE: u64 = 20;

/// The port of all endpoints. Envoy Gateway binds 8080 on every address.
pub(super) const PORT: u16 = 9000;

/// Endpoints that respond with the same name.
#[derive(Clone, Copy)]
pub(super) struct Endpoints {
    pub(super) name: &'static str,
    pub(super) addresses: &'static [&'static str],
}

pub(super) const BLUE: Endpoints = Endpoints { name: "blue", addresses: &["198.51.100.21", "198.51.100.22"] };
pub(super) const GREEN: Endpoints = Endpoints { name: "green", addresses: &["198.51.100.31", "198.51.100.32"] };
/// The last endpoint resets the connection of every request in every other second.
pub(super) const FLAPPING: Endpoints =
    Endpoints { name: "blue", addresses: &["198.51.100.21", "198.51.100.22", "198.51.100.23", "198.51.100.24"] };

const NGINX: &str = r#"access_log off; keepalive_timeout 1h; reset_timedout_connection on;
    server { listen 9000 backlog=4096; return 200 '{"service": "blue"}'; }
    server { listen 198.51.100.31:9000; listen 198.51.100.32:9000; return 200 '{"service": "green"}'; }
    server { listen 198.51.100.24:9000; if ($msec ~ "[02468]\.") { return 444; } return 200 '{"service": "blue"}'; }"#;

impl Endpoints {
    pub(super) fn slice(self, service: &str) -> Value {
        let mut slice = slice(service, &self.addresses.iter().map(ToString::to_string).collect::<Vec<_>>());
        slice["ports"][0]["port"] = PORT.into();
        slice
    }
}

/// Returns the namespace of the route `app-N`. The first routes are in that of the Gateway.
pub(super) fn namespace_of(number: u64) -> String {
    match number / ROUTES_PER_NAMESPACE {
        0 => NAMESPACE.to_owned(),
        other => format!("{NAMESPACE}-{other}"),
    }
}

pub(super) fn routes_in(namespace: &str) -> String {
    format!("/apis/{API}/namespaces/{namespace}/httproutes")
}

/// Returns a route for the host `NAME.test`, with two rules and a header filter.
pub(super) fn route(name: &str, service: &str) -> Value {
    let backends = json!([{ "name": service, "port": 80 }]);
    let modifier = json!({ "set": [{ "name": "x-route", "value": name }] });
    let rules = json!([
        { "filters": [{ "type": "RequestHeaderModifier", "requestHeaderModifier": modifier }], "backendRefs": backends },
        { "matches": [{ "path": { "value": "/api" } }], "backendRefs": backends },
    ]);
    json!({
        "apiVersion": API, "kind": "HTTPRoute", "metadata": { "name": name },
        "spec": { "parentRefs": [parent()], "hostnames": [format!("{name}.test")], "rules": rules },
    })
}

pub(super) fn parent() -> Value {
    json!({ "namespace": NAMESPACE, "name": "shared" })
}

pub(super) struct Cluster {
    pub(super) routes: u64,
    pub(super) workload: Workload,
    deadline: Duration,
    _backend: ChildGuard,
    pub(super) environment: Environment,
}

impl Cluster {
    /// Starts a cluster with the routes `app-N`, each with a blue Service of its own, and the Service `green`.
    pub(super) fn start(controller: &str, routes: u64, deadline: Duration) -> Result<Cluster> {
        let what = "bench peers";
        let environment = Environment::start(what, 1, ["15s", "10s", "2s"])?.context("failed to start a cluster")?;
        let crds = gateway_api_crds(what, "v1.7.0/standard").context("the Gateway API CRDs are missing")?;
        environment.plane.install_crds(&crds)?;
        let workload = environment.runtime.block_on(Workload::create_backends(environment.client.clone(), 0, 0))?;
        environment.plane.apply(&format!(
            "{{apiVersion: {API}, kind: GatewayClass, metadata: {{name: bench}}, spec: {{controllerName: {controller}}}}}\n\
             ---\n\
             {{apiVersion: {API}, kind: Gateway, metadata: {{name: shared, namespace: {NAMESPACE}}}, \
             spec: {{gatewayClassName: bench, \
             listeners: [{{name: http, port: {HTTP}, protocol: HTTP, allowedRoutes: {{namespaces: {{from: All}}}}}}]}}}}"
        ))?;

        let backend = nginx(LOAD_CPU, None, environment.dir.path(), "", NGINX, PORT)?;
        let cluster = Cluster { routes, workload, deadline, _backend: backend, environment };
        cluster.environment.runtime.block_on(cluster.create_routes())?;
        Ok(cluster)
    }

    async fn create_routes(&self) -> Result<()> {
        for number in (0..self.routes).filter(|number| number.is_multiple_of(ROUTES_PER_NAMESPACE)) {
            self.workload.post("/api/v1/namespaces", &json!({ "metadata": { "name": namespace_of(number) } })).await?;
        }
        self.create_service(NAMESPACE, GREEN.name, GREEN).await?;
        concurrently(0..self.routes, async |number| {
            let (namespace, name) = (namespace_of(number), format!("app-{number}"));
            self.create_service(&namespace, &name, BLUE).await?;
            self.workload.post(&routes_in(&namespace), &route(&name, &name)).await
        })
        .await
    }

    pub(super) async fn create_service(&self, namespace: &str, name: &str, endpoints: Endpoints) -> Result<()> {
        let services = format!("/api/v1/namespaces/{namespace}/services");
        let slices = format!("/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices");
        let mut service = service(name);
        service["spec"]["ports"][0]["targetPort"] = PORT.into();
        // All products use the endpoints, and allocating thousands of cluster IPs makes the API server time out.
        service["spec"]["clusterIP"] = "None".into();
        for (path, mut object) in [(services, service), (slices, endpoints.slice(name))] {
            object["metadata"]["namespace"] = namespace.into();
            self.workload.post(&path, &object).await?;
        }
        Ok(())
    }

    pub(super) fn get(&self, path: &str) -> Result<Value> {
        let request = self.environment.client.request(Request::get(path).body(Vec::new())?);
        Ok(self.environment.runtime.block_on(request)?)
    }

    /// Polls until `condition` holds, and returns how long that took, to within 2 % or 0.25 ms.
    pub(super) fn wait(&self, what: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<Duration> {
        let began = Instant::now();
        while !condition()? {
            ensure!(began.elapsed() < self.deadline, "timed out after {:?} waiting until {what}", self.deadline);
            // sleep: the pause grows, so that polling takes little CPU time from a slow product.
            std::thread::sleep((began.elapsed() / 50).max(Duration::from_micros(250)));
        }
        Ok(began.elapsed())
    }

    /// Returns the log of all of the product's processes.
    pub(super) fn log(&self) -> PathBuf {
        self.environment.dir.path().join("proxy.log")
    }

    /// Starts a process of the product, with the rights of an administrator.
    pub(super) fn spawn(&self, command: &mut Command) -> Result<ChildGuard> {
        let log = OpenOptions::new().create(true).append(true).open(self.log())?;
        // Inside a pod, Traefik would prefer the API server of that pod.
        command.env("KUBECONFIG", self.environment.plane.kubeconfig()).env_remove("KUBERNETES_SERVICE_HOST");
        ChildGuard::spawn(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log))
    }
}
