//! This fixture runs a leader, a follower and a proxy that is the pod `edge-1` on `node-7`.

use std::time::Duration;

use anyhow::{Context, Result};
use e2e::cluster::{CONTROLLER_RBAC, ControlPlane, Pod, Settings};
use e2e::http_client::get;
use e2e::replicas::proxy::Proxy;
use e2e::replicas::workload::{STILL, Workload};
use scalwsctl::up::echo::endpoints::Endpoint;
use scalwsctl::up::echo::server::{self, Owner};
use tempfile::TempDir;
use testkit::until;
use tokio::runtime::Runtime;

pub(crate) const LIMIT: Duration = Duration::from_secs(120);
/// The status ports of the leader and the follower. Only the follower serves the page.
pub(crate) const STATUS: [u16; 2] = [9501, 9502];
/// The metrics ports.
pub(crate) const METRICS: [u16; 2] = [9601, 9602];
/// The port of the proxy.
pub(crate) const HTTP: u16 = 8088;
const CONTROLLERS: [&str; 2] = ["127.0.1.1", "127.0.1.2"];
const ENDPOINT: &str = "198.51.100.20";

const FLEET: &str = "
{apiVersion: v1, kind: Node, metadata: {name: node-7}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: edge}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: edge}
spec:
  selector: {matchLabels: {app: edge}}
  template: {metadata: {labels: {app: edge}}, spec: {serviceAccountName: edge, containers: [{name: agent, image: agent}]}}
---
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata: {name: edge}
spec:
  workload: {kind: DaemonSet, name: edge}
  listeners: [{name: http, port: 8088, protocol: HTTP}, {name: https, port: 8443, protocol: HTTPS}]
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: nginx}
spec:
  controller: scalws.io/ingress-controller
  parameters: {apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: scalws, name: edge}
";
const POD: &str = "
apiVersion: v1
kind: Pod
metadata: {name: edge-1, ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: edge, uid: OWNER, controller: true}]}
spec: {nodeName: node-7, serviceAccountName: edge, containers: [{name: agent, image: agent}]}
";
const RUNNING: &str = r#"{"status":{"phase":"Running","conditions":[{"type":"Ready","status":"True"}]}}"#;

pub(crate) struct MonitoringFixture {
    pub(crate) controllers: Vec<Pod>,
    pub(crate) proxy: Proxy,
    pub(crate) workload: Workload,
    pub(crate) runtime: Runtime,
    pub(crate) plane: ControlPlane,
    _folder: TempDir,
}

impl MonitoringFixture {
    /// Enters a new cluster's network namespace and waits until the proxy serves.
    pub(crate) fn start(what: &str) -> Result<Option<MonitoringFixture>> {
        let Some(plane) = ControlPlane::start(what, &Settings::default())? else { return Ok(None) };
        let runtime = plane.enter()?;
        let kubectl = |line: &str| plane.kubectl(&line.split(' ').chain(["--namespace=scalws"]).collect::<Vec<_>>());
        let apply = |text: &str| plane.kubectl_stdin(text, &["apply", "--namespace=scalws", "--filename=-"]);
        apply(CONTROLLER_RBAC)?;
        plane.define_fleets()?;
        let client = runtime.block_on(plane.client())?;
        let workload = runtime.block_on(Workload::create(client, 3, 2, ENDPOINT))?;
        let echo = Owner::new(Endpoint { service: "team/still".to_owned(), pod: "still".to_owned() });
        let _serving = runtime.block_on(server::open(format!("{ENDPOINT}:8080").parse()?, echo))?;
        apply(FLEET)?;
        apply(&POD.replace("OWNER", &kubectl("get daemonset edge --output=jsonpath={.metadata.uid}")?))?;
        kubectl(&format!("patch pod edge-1 --subresource=status --patch={RUNNING}"))?;

        let token = kubectl("create token scalws-controller")?;
        let mut controllers = Vec::new();
        for (at, address) in CONTROLLERS.into_iter().enumerate() {
            let line = format!(
                "--agent-auth pod-token --fleet scalws/edge --ca-secret scalws/ca --ca-configmap scalws/ca-bundle \
                 --listen {address} --advertise {address} --status-listen 127.0.0.1:{} --metrics-listen 127.0.0.1:{}",
                STATUS[at], METRICS[at]
            );
            let arguments: Vec<&str> = line.split(' ').chain((at == 1).then_some("--status-page")).collect();
            let pod = Pod::start(runtime.handle(), &plane, "127.0.0.1:6443".parse()?, token.trim(), &arguments)?;
            let is_up = || Ok(pod.is_healthy() && pod.log().contains(["published the CA bundle", "following"][at]));
            until(LIMIT, "a controller has its role", is_up).with_context(|| pod.log())?;
            controllers.push(pod);
        }

        let dir = tempfile::tempdir()?;
        let ca_file = dir.path().join("ca.crt");
        std::fs::write(&ca_file, kubectl(r"get configmap ca-bundle --output=jsonpath={.data.ca\.crt}")?)?;
        let token = plane.pod_token("scalws", "edge", "edge-1")?;
        let proxy = Proxy::start(dir.path(), &CONTROLLERS.map(str::to_owned), [9443, 9444], &ca_file, &token)?;
        let serves = || Ok(runtime.block_on(get(HTTP, STILL, "/")).is_ok_and(|reply| reply.status == 200));
        until(LIMIT, "the proxy serves", serves)
            .with_context(|| format!("{}{}", controllers[0].log(), proxy.logs()))?;
        Ok(Some(MonitoringFixture { controllers, proxy, workload, runtime, plane, _folder: dir }))
    }
}
