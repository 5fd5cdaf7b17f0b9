//! This fixture runs the charts, Prometheus and an application whose releases can fail, on a cluster with one node.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::release::{NAMESPACE, Release, charts};
use e2e::cluster::{ControlPlane, Settings};
use e2e::http_client::{Connection, Reply};
use e2e::process::ChildGuard;
use serde_json::json;
use testkit::until;
use tokio::runtime::Runtime;

use crate::monitoring::has;
use crate::monitoring::prometheus::Prometheus;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/canary-releases");
const EXAMPLE_PROMETHEUS: &str = "http://prometheus-operated.monitoring:9090";
const HOST: &str = "shop.example.com";
const TIMEOUT: Duration = Duration::from_mins(5);
/// The number of requests between two checks of a condition.
const BATCH: usize = 20;

/// `/` returns `VERSION`, and `/healthz` returns 503 until `READY_AFTER` has passed. The probe does not notice that.
const APPLICATION: &str = "
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        image: localhost/hello:1
        env: [{name: VERSION, value: first}]
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web, namespace: shop}
spec:
  ingressClassName: scalws
  rules:
  - {host: shop.example.com, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}
";

pub(super) struct Fixture {
    pub(super) prometheus: Prometheus,
    proxy: SocketAddr,
    pub(super) runtime: Runtime,
    pub(super) release: Release,
}

impl Fixture {
    /// Moves this thread into the cluster's network. Returns `None` if `what` cannot run.
    pub(super) fn start(what: &str) -> Result<Option<Fixture>> {
        if !has("prometheus", what) {
            return Ok(None);
        }
        let Some(plane) = ControlPlane::start(what, &Settings { nodes: 1, ..Settings::default() })? else {
            return Ok(None);
        };
        let runtime = plane.enter()?;
        plane.images(&[])?;
        plane.hello_image()?;

        plane.helm(&[&["install", "scalws-crds", &charts("scalws-crds"), "--create-namespace"], NAMESPACE].concat())?;
        plane.wait_for_crds()?;
        let values = "--set=controller.replicas=1,fleet.replicas=1,fleet.service.type=ClusterIP";
        plane.helm(&[&["install", "scalws", &charts("scalws"), values], NAMESPACE].concat())?;
        let release = Release { plane };
        release.is_rolled_out()?;
        release.plane.apply(APPLICATION)?;

        let (proxy, _) = release.proxies()?.pop().context("no proxy")?;
        let jobs =
            json!([{ "job_name": "proxies", "static_configs": [{ "targets": [format!("{}:9446", proxy.ip())] }] }]);
        let prometheus = Prometheus::scraping(runtime.handle(), "1s", &jobs, "", 1)?;
        Ok(Some(Fixture { prometheus, proxy, runtime, release }))
    }

    /// Starts a controller as the cluster's administrator. It logs to the output of the test.
    pub(super) fn spawn(&self, controller: &mut Command) -> Result<ChildGuard> {
        ChildGuard::spawn(controller.arg("--kubeconfig").arg(self.release.plane.kubeconfig()))
    }

    /// Runs `kubectl` in the application's namespace.
    pub(super) fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        self.release.plane.kubectl(&[&["--namespace=shop"], arguments].concat())
    }

    /// Applies an example with the address of this Prometheus, and with the shortest interval that Flagger allows.
    pub(super) fn apply_example(&self, name: &str) -> Result<()> {
        let text = fs::read_to_string(format!("{EXAMPLES}/{name}"))?;
        let text = text.replace(EXAMPLE_PROMETHEUS, &self.prometheus.url()).replace("1m", "10s");
        self.release.plane.kubectl_stdin(&text, &["--namespace=shop", "apply", "--filename=-"]).map(drop)
    }

    /// Starts the release of version `good`.
    pub(super) fn deploy_good_version(&self) -> Result<()> {
        self.kubectl(&["set", "env", "deployment/web", "VERSION=good"]).map(drop)
    }

    /// Starts the release of a version whose pods are ready, but answer the traffic of this fixture with 503.
    pub(super) fn deploy_failing_version(&self) -> Result<()> {
        self.kubectl(&["set", "env", "deployment/web", "VERSION=failing", "READY_AFTER=1h"]).map(drop)
    }

    fn send_batch(&self, path: &str) -> Result<Vec<Reply>> {
        self.runtime.block_on(async {
            let mut connection = Connection::open_at(self.proxy).await?;
            let mut replies = Vec::new();
            for _ in 0..BATCH {
                replies.push(connection.get(HOST, path).await?);
            }
            Ok(replies)
        })
    }

    /// Sends traffic until `object` has this `status.phase`.
    pub(super) fn send_traffic_until(&self, object: &str, phase: &str) -> Result<()> {
        let condition = format!("--for=jsonpath={{.status.phase}}={phase}");
        let waited = until(TIMEOUT, &format!("{object} is {phase}"), || {
            self.send_batch("/healthz")?;
            // The timeout paces the traffic.
            Ok(self.kubectl(&["wait", object, &condition, "--timeout=1s"]).is_ok())
        });
        waited.with_context(|| self.kubectl(&["describe", object]).unwrap_or_default())
    }

    /// Waits until every response comes from `version`, and the canary Ingress has no weight.
    pub(super) fn serves_only(&self, version: &str) -> Result<()> {
        let mut seen = BTreeSet::new();
        let first_word = |reply: &Reply| String::from_utf8_lossy(&reply.body).split(' ').next().map(str::to_owned);
        let waited = until(TIMEOUT, &format!("only version {version} responds"), || {
            seen = self.send_batch("/")?.iter().filter_map(first_word).collect();
            Ok(seen.iter().eq([version]))
        });
        waited.with_context(|| format!("the last responses were from {seen:?}"))?;

        let weight = r"--output=jsonpath={.items[*].metadata.annotations.nginx\.ingress\.kubernetes\.io/canary-weight}";
        let weight = self.kubectl(&["get", "ingress", weight])?;
        ensure!(weight == "0", "the weight of the canary Ingress is {weight:?}");
        Ok(())
    }
}
