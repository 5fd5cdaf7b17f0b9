//! `kubectl exec` reaches a container through the proxy, the API server and the kubelet.

use std::fs::{self, File};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{ControlPlane, Settings};
use e2e::process::{Options, Up};
use serde_json::json;

use super::program;
use crate::ingress::fixture::objects::{ingress, object, rule};
use crate::ingress::fixture::pods::SERVICE_PORT;

const POD: &str = "
apiVersion: v1
kind: ServiceAccount
metadata: {name: admin}
---
apiVersion: v1
kind: Pod
metadata: {name: hello}
spec: {serviceAccountName: admin, containers: [{name: hello, image: 'localhost/hello:1'}]}
";

/// Returns manifests that publish the API server as `https://localhost`, with its own certificate.
fn manifests(plane: &ControlPlane) -> Result<String> {
    let read = |name: &str| fs::read_to_string(plane.keys().join(name));
    let data = json!({"tls.crt": read("apiserver.crt")?, "tls.key": read("apiserver.key")?});
    let annotations =
        [("backend-protocol", "HTTPS"), ("proxy-ssl-secret", "shop/ca"), ("proxy-ssl-name", "kubernetes")];
    let mut ingress = ingress("api", 0, annotations, &[rule("localhost", "/", "Prefix", "api")]);
    ingress["spec"]["tls"] = json!([{"hosts": ["localhost"], "secretName": "tls"}]);
    let slice = json!({
        "metadata": {"labels": {"kubernetes.io/service-name": "api"}},
        "addressType": "IPv4",
        "ports": [{"name": "https", "port": 6443}],
        // One of the addresses that the cluster routes to its first node.
        "endpoints": [{"addresses": ["198.51.100.1"]}],
    });
    let items = [
        ingress,
        object("v1", "Service", "api", json!({"spec": {"ports": [{"name": "https", "port": SERVICE_PORT}]}})),
        object("discovery.k8s.io/v1", "EndpointSlice", "api", slice),
        object("v1", "Secret", "tls", json!({"type": "kubernetes.io/tls", "stringData": data})),
        object("v1", "Secret", "ca", json!({"stringData": {"ca.crt": read("ca.crt")?}})),
    ];
    Ok(json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string())
}

#[test]
fn kubectl_exec_streams_both_ways_over_spdy_and_websocket() -> Result<()> {
    let what = "kubectl exec through the proxy";
    let Some(kubectl) = program::find(what, "cluster/current/bin/kubectl") else { return Ok(()) };
    let Some(plane) = ControlPlane::start(what, &Settings { nodes: 1, ..Settings::default() })? else { return Ok(()) };
    let _runtime = plane.enter()?;
    plane.hello_image()?;
    plane.apply(POD)?;
    plane.kubectl(&[
        "create",
        "clusterrolebinding",
        "admin",
        "--clusterrole=cluster-admin",
        "--serviceaccount=default:admin",
    ])?;

    let dir = tempfile::tempdir()?;
    let path = |name: &str| dir.path().join(name);
    fs::create_dir(path("manifests"))?;
    fs::write(path("manifests/api.json"), manifests(&plane)?)?;
    let up = Up::start(
        &path("manifests"),
        &path("state"),
        &Options { replicas: 1, more: Vec::new(), ..Options::default() },
    )?;
    up.wait()?;
    plane.kubectl(&["wait", "--for=condition=Ready", "pod/hello", "--timeout=120s"]).with_context(|| plane.logs())?;

    let (server, token) = (format!("https://localhost:{}", up.file().https), plane.token("default", "admin", &[])?);
    let input: String = (0..200_000).map(|line| format!("{line}\n")).collect();
    fs::write(path("input"), &input)?;
    // SPDY upgrades a POST and WebSocket a GET, so the log shows that kubectl did not fall back to the other.
    for (websockets, method) in [("false", "POST"), ("true", "GET")] {
        let mut exec = program::isolated(&kubectl, dir.path());
        exec.env("KUBECTL_REMOTE_COMMAND_WEBSOCKETS", websockets).stdin(File::open(path("input"))?);
        exec.args(["--v=6", "--server", &server, "--token", &token, "--certificate-authority"])
            .arg(plane.keys().join("ca.crt"));
        exec.args(["exec", "--stdin", "hello", "--", "/hello", "cat", "/dev/stdin"]);
        let (output, log) = program::run(&mut exec).with_context(|| up.logs())?;
        let upgraded =
            |line: &str| line.contains(&format!("verb=\"{method}\"")) && line.contains("101 Switching Protocols");
        ensure!(log.lines().any(upgraded), "no {method} was upgraded: {log}");
        ensure!(output == input, "{method}: sent {} bytes, received {}", input.len(), output.len());
    }
    up.stop()
}
