//! This test runs the commands of the migration guides on a cluster with a node: conversion, trial, cut-over, rollback
//! and clean-up.

mod external_dns;
mod nginx;
mod verify;

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::guides::markdown;
use anyhow::{Context, Result, ensure};
use e2e::cluster::release::{Release, charts};
use e2e::cluster::{ControlPlane, Settings, built};
use e2e::http_client::Connection;
use e2e::process::{program, stderr};
use nginx::Nginx;
use serde_json::Value;
use tempfile::TempDir;
use testkit::{not_run, until};
use tokio::runtime::Runtime;

const WHAT: &str = "the migration guide on a real cluster";
const GUIDE: &str = concat!(
    include_str!("../../../../../docs/guides/migrate-from-ingress-nginx.md"),
    include_str!("../../../../../docs/guides/migrate-cut-over.md"),
);
const TIMEOUT: Duration = Duration::from_secs(120);

const INSTALLATION: &str = r#"
{apiVersion: v1, kind: Namespace, metadata: {name: ingress-nginx}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: ingress-nginx-controller, namespace: ingress-nginx}
data: {allow-snippet-annotations: "true", annotations-risk-level: Critical, proxy-body-size: 8m, worker-processes: "1"}
---
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: nginx}, spec: {controller: k8s.io/ingress-nginx}}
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
      - {name: web, image: "localhost/echo-server:1", env: [{name: SERVICE, value: shop/web}, {name: POD, value: web}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: api, namespace: shop}
spec:
  ingressClassName: nginx
  rules:
  - {host: shop.example.com, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: admin
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/configuration-snippet: |
      add_header X-Frame-Options DENY;
      proxy_set_header X-Team staff;
    nginx.ingress.kubernetes.io/server-snippet: |
      location /private { deny all; }
spec:
  ingressClassName: nginx
  rules:
  - {host: admin.example.com, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}
"#;

const REQUESTS: [(&str, &str); 3] =
    [("shop.example.com", "/api/items"), ("admin.example.com", "/"), ("admin.example.com", "/private/keys")];
/// For each request: the status, `X-Frame-Options` in the response, and `X-Team` at the backend.
const SERVED: [&str; 3] = ["200 - -", "200 DENY staff", "403 - -"];
const NOT_SERVED: [&str; 3] = ["404 - -"; 3];

fn responses(runtime: &Runtime, address: SocketAddr) -> Result<Vec<String>> {
    let send = async |host, path| {
        let reply = Connection::open_at(address).await?.get(host, path).await?;
        let echo: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
        let frame = reply.headers.get("x-frame-options").and_then(|value| value.to_str().ok()).unwrap_or("-");
        Ok(format!("{} {frame} {}", reply.status.as_u16(), echo["headers"]["x-team"].as_str().unwrap_or("-")))
    };
    REQUESTS.into_iter().map(|(host, path)| runtime.block_on(send(host, path))).collect()
}

fn wait_for(runtime: &Runtime, address: SocketAddr, wanted: [&str; 3]) -> Result<()> {
    let mut last = Ok(Vec::new());
    let waited = until(TIMEOUT, &format!("{address} responds with {wanted:?}"), || {
        last = responses(runtime, address);
        Ok(last.as_ref().is_ok_and(|seen| *seen == wanted))
    });
    waited.with_context(|| format!("the last responses were {last:?}"))
}

/// Runs `steps`, and fails if a response from `address` changes meanwhile.
fn without_downtime(runtime: &Runtime, address: SocketAddr, steps: impl FnOnce() -> Result<()>) -> Result<()> {
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let client = scope.spawn(|| {
            until(10 * TIMEOUT, "the steps are done", || {
                let is_last = done.load(Ordering::Relaxed);
                let seen = responses(runtime, address)?;
                ensure!(seen == SERVED, "{address} responded with {seen:?}");
                Ok(is_last)
            })
        });
        let result = steps();
        done.store(true, Ordering::Relaxed);
        result.and(client.join().ok().context("the client panicked")?)
    })
}

/// Returns the guide's first command that contains `part`. It uses the charts of the clone.
fn command(part: &str) -> Result<String> {
    let text = markdown::commands(GUIDE).join("\n");
    let text = text.replace("\\\n", "").replace("oci://REGISTRY/", "").replace(" --version VERSION", "");
    let mut commands = text.lines();
    Ok(commands.find(|command| command.contains(part)).with_context(|| format!("the guide lacks `{part}`"))?.to_owned())
}

/// A working directory with the charts, and the tools that the guide uses.
struct Shell {
    home: TempDir,
    path: OsString,
    kubeconfig: PathBuf,
}

impl Shell {
    fn new(plane: &ControlPlane) -> Result<Shell> {
        let home = tempfile::tempdir()?;
        std::os::unix::fs::symlink(charts(""), home.path().join("charts"))?;
        let ours = program("scalwsctl")?.parent().map(Path::to_owned).into_iter().chain(built("current/bin"));
        let inherited = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths(ours.chain(std::env::split_paths(&inherited)))?;
        Ok(Shell { home, path, kubeconfig: plane.kubeconfig() })
    }

    /// Runs a command and returns its output. Fails unless it exits with `code`.
    fn run(&self, command: &str, code: i32) -> Result<String> {
        let mut shell = Command::new("bash");
        shell.args(["-o", "pipefail", "-c", command]).current_dir(&self.home).stdin(Stdio::null()).env_clear();
        shell.env("HOME", self.home.path()).env("PATH", &self.path).env("KUBECONFIG", &self.kubeconfig);
        let output = shell.output()?;
        let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), stderr(&output));
        eprintln!("$ {command}\n{text}");
        ensure!(output.status.code() == Some(code), "`{command}` exited with {}, not {code}:\n{text}", output.status);
        Ok(text)
    }

    /// Runs the guide's commands that contain `parts`, in that order.
    fn follow(&self, parts: &[&str]) -> Result<()> {
        parts.iter().try_for_each(|part| self.run(&command(part)?, 0).map(drop))
    }
}

#[test]
fn the_guide_migrates_an_ingress_with_snippets_and_rolls_back_without_downtime() -> Result<()> {
    if Command::new("nginx").arg("-v").output().is_err() {
        not_run(WHAT, "it needs nginx");
        return Ok(());
    }
    let settings = Settings { nodes: 1, load_balancer: true, ..Settings::default() };
    let Some(plane) = ControlPlane::start(WHAT, &settings)? else { return Ok(()) };
    let runtime = plane.enter()?;
    plane.images(&[])?;
    plane.image_of("echo-server")?;
    plane.apply(INSTALLATION)?;
    let (shell, release) = (Shell::new(&plane)?, Release { plane });
    let mut nginx = Nginx::start(&release.plane)?;
    let mut nginx_responds = |wanted| {
        nginx.sync(&release.plane)?;
        wait_for(&runtime, SocketAddr::from(([127, 0, 0, 1], nginx::PORT)), wanted)
    };
    nginx_responds(SERVED)?;

    let report = shell.run(&command("scalwsctl migrate --cluster")?, 1)?;
    ensure!(report.contains("1 refused"), "{report}");
    let report = shell.run("kubectl -n shop get ingress -o yaml | scalwsctl migrate -", 1)?;
    ensure!(report.contains("1 work the same"), "{report}");
    // This nginx runs outside the cluster, so it has neither a workload nor a Service.
    shell.run(&format!("{} --accept flags,service,response-headers", command("migrate --cluster --write")?), 0)?;
    shell.follow(&["helm install scalws-crds"])?;
    release.plane.wait_for_crds()?;
    let install = command("helm install scalws ")?;
    shell.run(&format!("{install} --set controller.replicas=1,fleet.replicas=1"), 0)?;
    release.is_rolled_out()?;
    shell.follow(&["kubectl apply"])?;
    nginx_responds(SERVED)?;

    shell.follow(&["> old.json", "-copy\")", "scalwsctl wait -n shop --strict"])?;
    let address = release.kubectl(&["get", "service", "scalws-default", "--output=jsonpath={.spec.clusterIP}"])?;
    let address = SocketAddr::new(address.parse()?, 80);
    wait_for(&runtime, address, SERVED).with_context(|| release.logs())?;
    shell.follow(&["get service scalws-default", "scalwsctl explain"])?;
    shell.run(&command("curl ")?.replace("ADDRESS", &address.ip().to_string()), 0)?;
    nginx_responds(SERVED)?;

    let (cut_over, roll_back) = (r#"{"spec":{"ingressClassName":"scalws"}"#, r#"{"spec":{"ingressClassName":"nginx"}"#);
    // The pod's address stays reachable if a loaded machine fails a readiness probe.
    let (proxy, _) = release.proxies()?.pop().context("no proxy")?;
    without_downtime(&runtime, proxy, || {
        for (patch, of_nginx) in [(cut_over, NOT_SERVED), (roll_back, SERVED), (cut_over, NOT_SERVED)] {
            shell.follow(&[patch])?;
            shell.run("scalwsctl wait -n shop", 0)?;
            nginx_responds(of_nginx)?;
        }
        shell.follow(&["delete ingress -l scalws-copy"])?;
        shell.run("scalwsctl wait -n shop", 0).map(drop)
    })
    .with_context(|| release.logs())?;
    shell.run(&command("scalwsctl migrate --cluster")?, 4).map(drop)
}
