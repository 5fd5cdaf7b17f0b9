//! A workload creates routes in a real API server and keeps changing them.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use http::{Method, Request};
use kube::Client;
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// The namespace of all objects.
pub const NAMESPACE: &str = "team";
/// A host whose route and endpoint never change.
pub const STILL: &str = "still.example.com";
/// How long a write is retried while the API server is down.
const WRITE: Duration = Duration::from_secs(60);
const REQUEST: Duration = Duration::from_secs(2);
const AT_ONCE: usize = 16;
const PAUSE: Duration = Duration::from_millis(20);

/// A writer of Ingresses, Services and EndpointSlices.
#[derive(Clone)]
pub struct Workload {
    client: Client,
    routes: u64,
    endpoints: u64,
}

/// Returns the host of a route.
pub fn host(number: u64) -> String {
    format!("app-{number}.example.com")
}

/// Encodes a serial number as an IP address.
fn serial_address(serial: u64) -> String {
    format!("11.{}.{}.{}", serial / 65_536 % 256, serial / 256 % 256, serial % 256)
}

/// Returns a Service that maps port 80 to port 8080.
pub fn service(name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "name": name, "namespace": NAMESPACE },
        "spec": { "ports": [{ "name": "http", "port": 80, "targetPort": 8080 }] },
    })
}

/// Returns the EndpointSlice `NAME-1` of a Service.
pub fn slice(name: &str, addresses: &[String]) -> Value {
    let endpoints: Vec<Value> =
        addresses.iter().map(|address| json!({ "addresses": [address], "conditions": { "ready": true } })).collect();
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {
            "name": format!("{name}-1"), "namespace": NAMESPACE, "labels": { "kubernetes.io/service-name": name },
        },
        "ports": [{ "name": "http", "port": 8080, "protocol": "TCP" }], "endpoints": endpoints,
    })
}

fn ingress(name: &str, host: &str, paths: &[String]) -> Value {
    let backend = json!({ "service": { "name": name, "port": { "number": 80 } } });
    let paths: Vec<Value> =
        paths.iter().map(|path| json!({ "path": path, "pathType": "Prefix", "backend": backend })).collect();
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": { "name": name, "namespace": NAMESPACE },
        "spec": { "ingressClassName": "nginx", "rules": [{ "host": host, "http": { "paths": paths } }] },
    })
}

/// Calls `write` for each number, 16 at a time.
pub async fn concurrently(numbers: impl Iterator<Item = u64>, write: impl AsyncFn(u64) -> Result<()>) -> Result<()> {
    stream::iter(numbers).map(|number| write(number)).buffer_unordered(AT_ONCE).try_collect().await
}

impl Workload {
    /// Creates the namespace and, for each of `routes` routes, a Service `app-N` with `endpoints` endpoints.
    pub async fn create_backends(client: Client, routes: u64, endpoints: u64) -> Result<Workload> {
        let workload = Workload { client, routes, endpoints };
        let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": NAMESPACE } });
        workload.post("/api/v1/namespaces", &namespace).await?;
        concurrently(0..routes, async |number| {
            workload.add_backend(&format!("app-{number}"), &workload.addresses(number, 0)).await
        })
        .await?;
        Ok(workload)
    }

    /// Creates `routes` routes with `endpoints` endpoints each, and the route [`STILL`] to the address `still`.
    pub async fn create(client: Client, routes: u64, endpoints: u64, still: &str) -> Result<Workload> {
        let workload = Workload::create_backends(client, routes, endpoints).await?;
        let class = json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": { "name": "nginx" },
            "spec": { "controller": "scalws.io/ingress-controller" },
        });
        workload.post("/apis/networking.k8s.io/v1/ingressclasses", &class).await?;
        workload.add_backend("still", &[still.to_owned()]).await?;
        workload.add_ingress("still", STILL, &["/".to_owned()]).await?;
        let paths = ["/".to_owned(), "/v0".to_owned()];
        concurrently(0..routes, async |number| {
            workload.add_ingress(&format!("app-{number}"), &host(number), &paths).await
        })
        .await?;
        Ok(workload)
    }

    /// Creates more Ingresses, each with its own host, for the existing Services in turn.
    pub async fn add_ingresses(&self, numbers: Range<u64>) -> Result<()> {
        let paths = ["/".to_owned(), "/v0".to_owned()];
        concurrently(numbers, async |number| {
            let mut ingress = ingress(&format!("app-{}", number % self.routes), &host(number), &paths);
            ingress["metadata"]["name"] = json!(format!("app-{number}"));
            self.post(&format!("/apis/networking.k8s.io/v1/namespaces/{NAMESPACE}/ingresses"), &ingress).await
        })
        .await
    }

    /// Creates unreferenced Secrets like those of Helm releases.
    pub async fn add_secrets(&self, count: u64, bytes: usize) -> Result<()> {
        concurrently(0..count, async |number| {
            let secret = json!({
                "apiVersion": "v1", "kind": "Secret", "type": "helm.sh/release.v1",
                "metadata": { "name": format!("sh.helm.release.v1.app-{number}.v1"), "namespace": NAMESPACE },
                "stringData": { "release": "A".repeat(bytes) },
            });
            self.post(&format!("/api/v1/namespaces/{NAMESPACE}/secrets"), &secret).await
        })
        .await
    }

    /// Returns a route's endpoints, the last of which encodes `serial`.
    fn addresses(&self, number: u64, serial: u64) -> Vec<String> {
        let plain = (1..self.endpoints).map(|at| format!("10.{at}.{}.{}", number / 250 % 250, number % 250 + 1));
        plain.chain([serial_address(serial)]).collect()
    }

    /// Creates a Service and its EndpointSlice, whose endpoints listen on port 8080.
    pub async fn add_backend(&self, name: &str, addresses: &[String]) -> Result<()> {
        self.post(&format!("/api/v1/namespaces/{NAMESPACE}/services"), &service(name)).await?;
        self.post(&format!("/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices"), &slice(name, addresses))
            .await
    }

    async fn add_ingress(&self, name: &str, host: &str, paths: &[String]) -> Result<()> {
        self.post(&format!("/apis/networking.k8s.io/v1/namespaces/{NAMESPACE}/ingresses"), &ingress(name, host, paths))
            .await
    }

    /// Changes an endpoint of a route to encode `serial`.
    pub async fn move_endpoint(&self, number: u64, serial: u64) -> Result<()> {
        let name = format!("app-{number}");
        let endpoints = slice(&name, &self.addresses(number, serial))["endpoints"].clone();
        let path = format!("/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices/{name}-1");
        self.patch(&path, &json!({ "endpoints": endpoints })).await
    }

    /// Writes a route's EndpointSlice like [`Workload::move_endpoint`], but changes only an annotation.
    pub async fn annotate_slice(&self, number: u64, serial: u64) -> Result<()> {
        let path = format!("/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices/app-{number}-1");
        self.patch(&path, &json!({ "metadata": { "annotations": { "serial": serial.to_string() } } })).await
    }

    /// Changes a path of a route to encode `serial`.
    pub async fn change_path(&self, number: u64, serial: u64) -> Result<()> {
        let name = format!("app-{number}");
        let spec = ingress(&name, &host(number), &["/".to_owned(), format!("/v{serial}")])["spec"].clone();
        let path = format!("/apis/networking.k8s.io/v1/namespaces/{NAMESPACE}/ingresses/{name}");
        self.patch(&path, &json!({ "spec": spec })).await
    }

    /// Starts changing an endpoint at each interval, and a path at every tenth.
    pub fn churn(&self, runtime: &Handle, every: Duration, first: u64) -> Churn {
        let (workload, stop) = (self.clone(), CancellationToken::new());
        let stopped = stop.clone();
        let task = runtime.spawn(async move {
            let mut serial = first;
            let mut tick = tokio::time::interval(every);
            tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            loop {
                tokio::select! {
                    () = stopped.cancelled() => return Ok(serial),
                    _ = tick.tick() => {}
                }
                serial += 1;
                let number = serial % workload.routes;
                workload.move_endpoint(number, serial).await?;
                if serial.is_multiple_of(10) {
                    workload.change_path(number, serial).await?;
                }
            }
        });
        Churn { stop, task }
    }

    /// Creates an object.
    pub async fn post(&self, path: &str, object: &Value) -> Result<()> {
        self.send(Method::POST, path, "application/json", object).await
    }

    /// Sends a JSON merge patch.
    pub async fn patch(&self, path: &str, patch: &Value) -> Result<()> {
        self.send(Method::PATCH, path, "application/merge-patch+json", patch).await
    }

    /// Sends a request with content type `kind`, retrying transient failures for up to a minute.
    pub async fn send(&self, method: Method, path: &str, kind: &str, body: &Value) -> Result<()> {
        let end = Instant::now() + WRITE;
        loop {
            let request = Request::builder().method(&method).uri(path).header(http::header::CONTENT_TYPE, kind);
            let request = request.body(serde_json::to_vec(body)?)?;
            let why = match tokio::time::timeout(REQUEST, self.client.request::<Value>(request)).await {
                Ok(Ok(_)) => return Ok(()),
                // An earlier attempt succeeded but its response was dropped.
                Ok(Err(kube::Error::Api(status))) if status.code == 409 && method == Method::POST => return Ok(()),
                Ok(Err(kube::Error::Api(status))) if status.code == 404 && method == Method::DELETE => return Ok(()),
                Ok(Err(kube::Error::Api(status))) if (400..500).contains(&status.code) && status.code != 429 => {
                    bail!("{method} {path}: {status:?}")
                }
                Ok(Err(error)) => error.to_string(),
                Err(_) => format!("no response within {REQUEST:?}"),
            };
            ensure!(Instant::now() < end, "{method} {path}: {why}, for {WRITE:?}");
            // sleep: backoff.
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// A task that keeps changing a workload.
#[derive(Debug)]
pub struct Churn {
    stop: CancellationToken,
    task: JoinHandle<Result<u64>>,
}

impl Churn {
    /// Stops the task and returns the last serial number.
    pub async fn end(self) -> Result<u64> {
        self.stop.cancel();
        self.task.await.context("the writer panicked")?
    }
}
