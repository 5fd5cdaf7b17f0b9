//! This fixture installs the charts with a fleet per Gateway on one node.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use e2e::cluster::release::{NAMESPACE, Release, charts};
use e2e::cluster::{ControlPlane, Settings, gateway_api_crds};
use serde_json::{Value, json};
use testkit::until;
use tokio::runtime::Runtime;

/// The address of `node-1`, which pods can reach.
pub(super) const NODE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 10);

/// The only backend. Routes in any namespace may use it.
const BACKEND: &str = "
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: default, labels: {app: web}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: web
    image: localhost/echo-server:1
    env: [{name: SERVICE, value: default/web}, {name: POD, value: web}]
    resources: {requests: {cpu: 200m}}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
";

pub(super) struct Fixture {
    pub(super) runtime: Runtime,
    pub(super) release: Release,
    /// The directory of the installed charts.
    pub(super) charts: PathBuf,
    timeout: Duration,
}

impl Fixture {
    /// Starts the cluster and installs this build.
    pub(super) fn start(
        what: &str,
        settings: Settings,
        controllers: u8,
        namespaces: &[&str],
    ) -> Result<Option<Fixture>> {
        let Some(fixture) = Fixture::start_empty(what, settings, namespaces)? else { return Ok(None) };
        fixture.release.plane.images(&[])?;
        fixture.install(&format!("controller.replicas={controllers}"))?;
        Ok(Some(fixture))
    }

    /// Starts the cluster and creates `namespaces`, which enforce the restricted Pod Security Standard. The cluster has
    /// one node and a load balancer, regardless of `settings`.
    pub(super) fn start_empty(what: &str, settings: Settings, namespaces: &[&str]) -> Result<Option<Fixture>> {
        let Some(crds) = gateway_api_crds(what, "v1.7.0/standard") else { return Ok(None) };
        let settings = Settings { nodes: 1, load_balancer: true, ..settings };
        let Some(plane) = ControlPlane::start(what, &settings)? else { return Ok(None) };
        let runtime = plane.enter()?;
        plane.image_of("echo-server")?;
        plane.apply(BACKEND)?;
        plane.install_crds(&crds)?;
        let mut from = Vec::new();
        for namespace in namespaces {
            let metadata =
                json!({ "name": namespace, "labels": { "pod-security.kubernetes.io/enforce": "restricted" } });
            plane.create(&json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": metadata }))?;
            from.push(json!({ "group": "gateway.networking.k8s.io", "kind": "HTTPRoute", "namespace": namespace }));
        }
        let grant = json!({ "from": from, "to": [{ "group": "", "kind": "Service" }] });
        plane.create(&object("ReferenceGrant", "default", "web", &grant))?;
        let timeout = Duration::from_secs(testkit::scaled(90, 900));
        Ok(Some(Fixture { runtime, release: Release { plane }, charts: charts("").into(), timeout }))
    }

    /// Returns the path of an installed chart.
    pub(super) fn chart(&self, name: &str) -> String {
        self.charts.join(name).display().to_string()
    }

    /// Installs both charts with the values of the conformance suite and then `values`.
    pub(super) fn install(&self, values: &str) -> Result<()> {
        let plane = &self.release.plane;
        plane.helm(
            &[&["install", "scalws-crds", &self.chart("scalws-crds"), "--create-namespace"], NAMESPACE].concat(),
        )?;
        plane.wait_for_crds()?;
        let file = charts("../e2e/conformance/values.yaml");
        let install = ["install", "scalws", &self.chart("scalws"), "--values", &file, "--set", values];
        plane.helm(&[&install, NAMESPACE].concat()).map(drop)
    }

    /// Runs `kubectl` with the space-separated arguments in `line`.
    pub(super) fn kubectl(&self, line: &str) -> Result<String> {
        self.release.plane.kubectl(&line.split(' ').collect::<Vec<_>>())
    }

    pub(super) fn apply(&self, objects: &[Value]) -> Result<()> {
        self.release.plane.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": objects }).to_string())
    }

    pub(super) fn until(&self, what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
        let result = until(self.timeout, what, || {
            // sleep: each poll spawns a process, which competes with the cluster for the CPU.
            std::thread::sleep(Duration::from_millis(testkit::scaled(200, 1000)));
            holds()
        });
        result.with_context(|| {
            let objects = self.kubectl("get gateways,pods,services --all-namespaces").unwrap_or_default();
            format!("{objects}\n{}", self.release.logs())
        })
    }

    /// Waits until a Gateway is programmed, and returns its address.
    pub(super) fn address(&self, namespace: &str, name: &str) -> Result<IpAddr> {
        let fields = r#"{.status.conditions[?(@.type=="Programmed")].status},{.status.addresses[0].value}"#;
        let mut status = String::new();
        self.until(&format!("Gateway {namespace}/{name} is programmed"), || {
            status = self.kubectl(&format!("get gateway {name} -n {namespace} -o jsonpath={fields}"))?;
            Ok(status.starts_with("True,"))
        })?;
        Ok(status.trim_start_matches("True,").parse()?)
    }
}

/// Returns whether the backend responds through `address`. Port 443 uses TLS.
pub(super) fn serves(address: IpAddr, port: u16, host: &str) -> Result<bool> {
    let mut curl = Command::new("curl");
    curl.args(["--insecure", "--noproxy", "*", "--max-time", "2", "--resolve", &format!("{host}:{port}:{address}")]);
    let output = curl.arg(format!("{}://{host}:{port}/", if port == 443 { "https" } else { "http" })).output()?;
    Ok(String::from_utf8_lossy(&output.stdout).contains("default/web"))
}

fn object(kind: &str, namespace: &str, name: &str, spec: &Value) -> Value {
    let metadata = json!({ "name": name, "namespace": namespace });
    json!({ "apiVersion": "gateway.networking.k8s.io/v1", "kind": kind, "metadata": metadata, "spec": spec })
}

/// Returns an Ingress in `default` that is named like its host.
pub(super) fn ingress(class: &str, host: &str) -> Value {
    let backend = json!({ "service": { "name": "web", "port": { "number": 80 } } });
    let rule =
        json!({ "host": host, "http": { "paths": [{ "path": "/", "pathType": "Prefix", "backend": backend }] } });
    let metadata = json!({ "name": host, "namespace": "default" });
    let spec = json!({ "ingressClassName": class, "rules": [rule] });
    json!({ "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec })
}

/// Returns a Gateway and its route for `host`. The listener on port 443 uses the Secret named like the host.
pub(super) fn gateway(namespace: &str, name: &str, host: &str, ports: &[u16]) -> [Value; 2] {
    let listeners = ports.iter().map(|port| match port {
        443 => json!({ "name": "https", "port": port, "protocol": "HTTPS", "tls": { "certificateRefs": [{ "name": host }] } }),
        _ => json!({ "name": format!("http-{port}"), "port": port, "protocol": "HTTP" }),
    });
    let gateway = json!({ "gatewayClassName": "scalws-per-gateway", "listeners": Value::from_iter(listeners) });
    let rule = json!({ "backendRefs": [{ "name": "web", "namespace": "default", "port": 80 }] });
    let route = json!({ "parentRefs": [{ "name": name }], "hostnames": [host], "rules": [rule] });
    [object("Gateway", namespace, name, &gateway), object("HTTPRoute", namespace, name, &route)]
}
