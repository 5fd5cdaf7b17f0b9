//! The test cluster itself must keep its objects through faults and clean up afterwards.

use anyhow::{Result, ensure};
use e2e::cluster::{Component, ControlPlane, Settings};

const INGRESS: &str = "
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web, namespace: shop}
spec:
  rules:
  - host: web.example.com
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}
";

fn ingresses(plane: &ControlPlane) -> Result<String> {
    let wanted = "jsonpath={range .items[*]}{.metadata.namespace}/{.metadata.name} {.spec.rules[0].host}{end}";
    plane.kubectl(&["get", "ingresses", "--all-namespaces", "--output", wanted])
}

#[test]
fn the_control_plane_survives_faults_and_cleans_up() -> Result<()> {
    let what = "a real API server whose processes are killed and hang";
    let Some(plane) = ControlPlane::start(what, &Settings::default())? else { return Ok(()) };
    plane.kubectl(&["create", "namespace", "shop"])?;
    plane.apply(INGRESS)?;
    ensure!(ingresses(&plane)? == "shop/web web.example.com", "what was made is listed: {}", ingresses(&plane)?);

    plane.stop(Component::ApiServer)?;
    ensure!(!plane.is_ready()?, "a stopped API server responded");
    plane.start_again(Component::ApiServer)?;
    plane.wait_ready()?;
    ensure!(ingresses(&plane)? == "shop/web web.example.com", "missing after a restart: {}", ingresses(&plane)?);

    plane.hang(Component::ApiServer)?;
    let hung = plane.kubectl(&["get", "ingresses", "--all-namespaces", "--request-timeout=1s"]);
    ensure!(hung.is_err(), "a suspended API server returned {hung:?}");
    plane.resume(Component::ApiServer)?;
    plane.kill(Component::Etcd)?;
    plane.wait_ready()?;
    ensure!(ingresses(&plane)? == "shop/web web.example.com", "etcd lost it: {}", ingresses(&plane)?);

    let state = plane.keys();
    plane.end()?;
    ensure!(!state.exists(), "{} is left behind", state.display());
    Ok(())
}
