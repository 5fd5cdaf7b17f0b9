//! This fixture runs the charts and one application on three nodes, each in its own zone.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use http::Method;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::networking::v1::Ingress;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::{Api, Client};
use rustix::process::Signal;
use serde_json::json;
use testkit::until;
use tokio::runtime::Runtime;

use super::pods::{PodState, Program};
use crate::cluster::release::{NAMESPACE, Release, charts};
use crate::cluster::{ControlPlane, Settings};
use crate::http_client::{Connection, Reply};
use crate::process::{send, stderr};
use crate::traffic::{Plan, Target, Traffic};

/// Requests per second.
pub const RATE: u32 = 20;
/// The chart's default number of proxies.
pub const PROXIES: usize = 2;
/// The chart's default number of controllers.
pub(super) const CONTROLLERS: usize = 3;
const BACKENDS: usize = 3;
const CLIENT_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout of every wait. After an API server outage, Kubernetes components can take a minute to watch again.
const TIMEOUT: Duration = Duration::from_secs(120);
const SYSTEM: &str = NAMESPACE[1];

/// The Services `web` and `zonal` select the same pods, one on each node.
const APPLICATION: &str = "
apiVersion: v1
kind: Namespace
metadata: {name: team}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: team}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
        labelSelector: {matchLabels: {app: web}}
        matchLabelKeys: [pod-template-hash]
      containers:
      - name: web
        image: localhost/echo-server:1
        env:
        - {name: SERVICE, value: team/web}
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
        lifecycle: {preStop: {sleep: {seconds: 2}}}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: team}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: zonal, namespace: team}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}], trafficDistribution: PreferSameZone}
";

/// The holder of the Lease.
#[derive(Clone, Debug)]
pub struct Leader {
    /// Its pod.
    pub pod: PodState,
    /// How often the Lease has changed holders.
    pub transitions: i32,
}

/// Ends a fault when it is dropped, so that an error in one scenario does not spoil the next.
#[must_use]
pub struct Undo<'a>(Box<dyn Fn() -> Result<()> + 'a>);

impl<'a> Undo<'a> {
    /// Calls `undo` on drop.
    pub fn new(undo: impl Fn() -> Result<()> + 'a) -> Undo<'a> {
        Undo(Box::new(undo))
    }

    /// Sends SIGSTOP to a process, and SIGCONT on drop.
    pub fn freeze(pid: i32) -> Result<Undo<'a>> {
        send(pid, Signal::STOP)?;
        Ok(Undo::new(move || send(pid, Signal::CONT)))
    }
}

impl Drop for Undo<'_> {
    fn drop(&mut self) {
        // A frozen process may have been killed. `Installation::settle` reports a fault that lasts.
        let _ = self.0();
    }
}

/// The running installation. It has the chart's defaults, except for a ClusterIP Service and no webhook.
pub struct Installation {
    /// The cluster IP of the proxies' Service.
    pub service: IpAddr,
    client: Client,
    runtime: Runtime,
    /// Makes the names of Ingresses and rollouts unique.
    serial: Cell<u32>,
    /// The release and its cluster.
    pub release: Release,
}

impl Installation {
    /// Starts the cluster as [`ControlPlane::start`] does, moves this thread into its network and installs everything.
    pub fn start(what: &str) -> Result<Option<Installation>> {
        let Some(plane) = ControlPlane::start(what, &Settings { nodes: 3, ..Settings::default() })? else {
            return Ok(None);
        };
        let runtime = plane.enter()?;
        for node in ["node-1", "node-2", "node-3"] {
            plane.kubectl(&["label", "node", node, &format!("topology.kubernetes.io/zone=zone-of-{node}")])?;
        }
        // The only DNS pod must survive the loss of a node.
        let pin = json!({ "spec": { "template": { "spec": { "nodeName": "node-1" } } } });
        plane.kubectl(&["patch", "deployment/coredns", "--namespace=kube-system", &format!("--patch={pin}")])?;
        plane.image_of("echo-server")?;
        plane.apply(APPLICATION)?;
        plane.images(&[])?;
        plane.helm(&[&["install", "scalws-crds", &charts("scalws-crds"), "--create-namespace"], NAMESPACE].concat())?;
        // A frozen controller would add the webhook's timeout to the measured times.
        let values = "--set=fleet.service.type=ClusterIP,webhook.enabled=false";
        plane.helm(&[&["install", "scalws", &charts("scalws"), values], NAMESPACE].concat())?;
        let client = runtime.block_on(plane.client())?;
        let release = Release { plane };
        release.is_rolled_out()?;
        let service = release.kubectl(&["get", "service", "scalws-default", "--output=jsonpath={.spec.clusterIP}"])?;
        let installation = Installation { service: service.parse()?, client, runtime, serial: Cell::new(0), release };
        for name in ["web", "zonal"] {
            installation.create_ingress(name, name)?;
        }
        installation.settle().with_context(|| installation.release.logs())?;
        // kube-proxy rejects connections until it has seen a ready endpoint.
        let service = (installation.service, 80).into();
        installation.wait("the Service accepts connections", || installation.call(Connection::open_at(service)))?;
        Ok(Some(installation))
    }

    fn call<T, E: Into<anyhow::Error>>(&self, request: impl Future<Output = Result<T, E>>) -> Result<T> {
        self.runtime.block_on(async { tokio::time::timeout(CLIENT_TIMEOUT, request).await })?.map_err(Into::into)
    }

    /// Polls until `check` returns a value. Errors are expected during a fault, so only a timeout reports the last one.
    pub fn wait<T>(&self, what: &str, mut check: impl FnMut() -> Result<T>) -> Result<T> {
        let mut last = Err(anyhow!("not checked"));
        let waited = until(TIMEOUT, what, || {
            last = check();
            if last.is_err() {
                // sleep: faster polling would compete with the cluster for the CPU.
                std::thread::sleep(Duration::from_millis(50));
            }
            Ok(last.is_ok())
        });
        last.with_context(|| waited.err().map(|error| error.to_string()).unwrap_or_default())
    }

    /// Returns the pods that run `program`, without terminating proxies, which drain for a long time.
    pub fn pods(&self, program: Program) -> Result<Vec<PodState>> {
        let api = Api::<Pod>::all(self.client.clone());
        let pods = self.call(api.list(&ListParams::default().labels(program.selector())))?;
        let drains = matches!(program, Program::Agent | Program::Proxy);
        Ok(pods.into_iter().map(PodState::from).filter(|pod| !(drains && pod.terminating)).collect())
    }

    /// Returns the current state of a proxy pod.
    pub(super) fn refresh(&self, proxy: &PodState) -> Result<PodState> {
        Ok(self.call(Api::<Pod>::namespaced(self.client.clone(), SYSTEM).get(&proxy.name))?.into())
    }

    /// Deletes a pod, without waiting for it to terminate.
    pub(super) fn delete(&self, pod: &PodState) -> Result<()> {
        let api = Api::<Pod>::namespaced(self.client.clone(), &pod.namespace);
        self.call(api.delete(&pod.name, &DeleteParams::default())).map(drop)
    }

    /// Returns the holder of the Lease, and fails if there is none.
    pub fn leader(&self) -> Result<Leader> {
        let lease = self.call(Api::<Lease>::namespaced(self.client.clone(), SYSTEM).get("scalws-controller"))?;
        let spec = lease.spec.unwrap_or_default();
        let holder = spec.holder_identity.unwrap_or_default();
        let pod = self.pods(Program::Controller)?.into_iter().find(|pod| holder.starts_with(&pod.name));
        let pod = pod.with_context(|| format!("the holder of the Lease is {holder:?}, which is not a pod"))?;
        Ok(Leader { pod, transitions: spec.lease_transitions.unwrap_or_default() })
    }

    /// Waits until another process holds the Lease.
    pub fn successor(&self, of: &Leader) -> Result<Leader> {
        self.wait("another controller leads", || {
            let leader = self.leader()?;
            ensure!(leader.transitions > of.transitions, "{} still leads", of.pod.name);
            Ok(leader)
        })
    }

    /// Sends `GET /` for the Ingress `name` to one proxy, and fails unless the application responds.
    pub fn get(&self, proxy: &PodState, name: &str) -> Result<Reply> {
        let reply = self.request(proxy, 80, &host(name), "/")?;
        ensure!(reply.echo("service") == "team/web", "{} responds to {name} with {}", proxy.name, reply.status);
        Ok(reply)
    }

    /// Returns the sum of the series with `labels` of a metric of the agent or `scalwsd` in one pod.
    pub(super) fn metric(&self, proxy: &PodState, name: &str, labels: &str) -> Result<f64> {
        let reply = self.request(proxy, 9446, "localhost", "/metrics")?;
        reply.metric(name, labels).with_context(|| format!("{} has no metric {name}", proxy.name))
    }

    fn request(&self, pod: &PodState, port: u16, host: &str, path: &str) -> Result<Reply> {
        self.call(async { Connection::open_at((pod.address, port).into()).await?.get(host, path).await })
            .with_context(|| format!("GET {host}{path} at {}", pod.name))
    }

    /// Starts GET and POST requests for the Ingress `name`, at [`RATE`] in total.
    pub fn traffic(&self, name: &str, addresses: impl IntoIterator<Item = IpAddr>) -> Result<Traffic> {
        Traffic::start(plan(name, addresses))
    }

    fn create_ingress(&self, name: &str, service: &str) -> Result<()> {
        let text = crate::shop::ingress("team", name, &host(name), service, 80).replace("nginx", "scalws");
        let api = Api::<Ingress>::namespaced(self.client.clone(), "team");
        self.call(api.create(&PostParams::default(), &serde_saphyr::from_str(&text)?)).map(drop)
    }

    /// Creates an Ingress, waits until all of `proxies` serve it and returns its name.
    pub fn new_ingress(&self, proxies: &[PodState]) -> Result<String> {
        let name = self.wait("an Ingress is created", || {
            let name = format!("new-{}", self.serial.replace(self.serial.get() + 1));
            self.create_ingress(&name, "zonal").map(|()| name)
        })?;
        self.wait("a new Ingress is live", || proxies.iter().try_for_each(|proxy| self.get(proxy, &name).map(drop)))?;
        Ok(name)
    }

    /// Does what `kubectl rollout restart` does to the application, and returns the pods that it will replace.
    pub fn start_rollout(&self) -> Result<Vec<PodState>> {
        let old = self.pods(Program::Backend)?;
        let annotations = json!({ "example.com/restart": self.serial.replace(self.serial.get() + 1).to_string() });
        let patch = Patch::Merge(json!({ "spec": { "template": { "metadata": { "annotations": annotations } } } }));
        let api = Api::<Deployment>::namespaced(self.client.clone(), "team");
        self.call(api.patch("web", &PatchParams::default(), &patch))?;
        Ok(old)
    }

    /// Waits until the pods in `old` are gone and their replacements are ready.
    pub fn wait_rollout(&self, old: &[PodState]) -> Result<()> {
        self.wait("the application is rolled out", || {
            let pods = self.all_ready(Program::Backend, BACKENDS)?;
            ensure!(pods.iter().all(|pod| old.iter().all(|old| old.uid != pod.uid)), "an old pod is left");
            Ok(())
        })
    }

    /// Disconnects a node other than `node-1` from the network.
    pub fn cut_off(&self, node: &str) -> Result<Undo<'_>> {
        let (plane, node) = (&self.release.plane, node.to_owned());
        plane.plug(&node, false)?;
        Ok(Undo::new(move || plane.plug(&node, true)))
    }

    /// Waits until Kubernetes has noticed a lost node, and the client's kube-proxy forwards to none of its proxies and
    /// backends.
    pub fn wait_noticed(&self, node: &str) -> Result<()> {
        self.wait("the pods of the lost node are out of their Services", || {
            let mut pods = [self.pods(Program::Proxy)?, self.pods(Program::Backend)?].concat();
            pods.retain(|pod| pod.node == node);
            ensure!(!pods.iter().any(|pod| pod.ready), "a pod on {node} is ready");
            let output = Command::new("nft").args(["list", "table", "ip", "kube-proxy"]).output()?;
            ensure!(output.status.success(), "nft: {}", stderr(&output));
            let rules = String::from_utf8(output.stdout)?;
            let mut words = rules.lines().filter(|rule| rule.contains("dnat")).flat_map(|rule| rule.split([' ', ':']));
            ensure!(
                !words.any(|word| pods.iter().any(|pod| word.parse() == Ok(pod.address))),
                "kube-proxy uses {node}"
            );
            Ok(())
        })?;
        // An unanswered SYN keeps its conntrack entry for two minutes, which would send a later connection from the
        // same port to the lost pod. The exit code is 1 if there is no such entry.
        Command::new("conntrack")
            .args(["--delete", "--proto=tcp", "--state=SYN_SENT"])
            .output()
            .context("conntrack")?;
        Ok(())
    }

    fn all_ready(&self, program: Program, count: usize) -> Result<Vec<PodState>> {
        let pods = self.pods(program)?;
        ensure!(pods.len() == count && pods.iter().all(|pod| pod.ready && !pod.terminating), "{pods:?}");
        Ok(pods)
    }

    /// Waits until every pod is ready and a change reaches every proxy, and returns the name of the Ingress that
    /// showed it.
    pub fn converge(&self) -> Result<String> {
        let proxies = self.wait("all pods are ready", || {
            self.all_ready(Program::Backend, BACKENDS)?;
            self.all_ready(Program::Controller, CONTROLLERS)?;
            self.all_ready(Program::Proxy, PROXIES)
        })?;
        self.new_ingress(&proxies)
    }

    /// Restores the conditions of a new installation.
    ///
    /// It replaces pods that have restarted, because the kubelet delays each further restart of a container by 10 s to
    /// 5 min. It also replaces a pod if all its siblings share its node.
    pub fn settle(&self) -> Result<()> {
        for (program, count) in [(Program::Proxy, PROXIES), (Program::Controller, CONTROLLERS)] {
            self.wait("no pod has restarted", || {
                let pods = self.all_ready(program, count)?;
                let spread = pods.iter().map(|pod| &pod.node).collect::<BTreeSet<_>>().len() > 1;
                let Some(pod) = pods.iter().find(|pod| pod.restarts > 0 || !spread) else { return Ok(()) };
                self.delete(pod)?;
                Err(anyhow!("{} is being replaced", pod.name))
            })?;
        }
        self.converge().map(drop)
    }
}

pub(super) fn plan(name: &str, addresses: impl IntoIterator<Item = IpAddr>) -> Plan {
    let get = Target::http(80, &host(name), &["team/web"]);
    let targets = addresses
        .into_iter()
        .flat_map(|address| [Method::GET, Method::POST].map(|method| Target { method, address, ..get.clone() }));
    Plan { per_second: RATE, kept: 2, limit: CLIENT_TIMEOUT, ..Plan::of(targets.collect()) }
}

fn host(ingress: &str) -> String {
    format!("{ingress}.example.com")
}
