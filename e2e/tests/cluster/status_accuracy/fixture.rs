//! This fixture applies the chart and acts as the kubelet, running each proxy pod in its own network namespace.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use e2e::cluster::{ControlPlane, Pod, Settings};
use e2e::http_client::Connection;
use e2e::machine::network::Network;
use e2e::process::{children_of, scalwsctl, send, stderr};
use e2e::replicas::controller::{ENROLL, PUSH};
use e2e::replicas::proxy::Proxy;
use e2e::replicas::relay::{Relay, RelayMode};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::process::Signal;
use scalwsctl::up::echo::endpoints::Endpoint;
use scalwsctl::up::echo::server::{self, Owner};
use serde::de::DeserializeOwned;
use serde_json::json;
use status::{AgentState, Overview};
use tempfile::TempDir;
use testkit::until;
use tokio::runtime::Runtime;

use crate::status_accuracy::apps::{self, APPS, App};

const CHART: &str = include_str!("../../../../charts/scalws/snapshots/defaults.yaml");
pub(crate) const HOME: &str = "scalws-system";
pub(crate) const PROXIES: usize = 20;
const CONTROLLERS: [&str; 2] = ["127.0.0.1", "127.0.0.2"];
/// Long enough for the backoff with which rejected pushes are retried.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// A fault to inject into a proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// It is partitioned from the controllers and keeps serving its configuration.
    Blackholed,
    /// Its agent is stopped (SIGSTOP). It serves what it has.
    AgentStopped,
    /// `scalwsd` is stopped. The agent responds, but no request is served.
    ProxyStopped,
    /// Its volume cannot store keys, so it rejects every generation after the next key rotation.
    Refusing,
}

pub(crate) const FAULTS: [Fault; 4] = [Fault::Blackholed, Fault::AgentStopped, Fault::ProxyStopped, Fault::Refusing];

/// One proxy.
pub(crate) struct ProxyPod {
    pub(crate) name: String,
    pub(crate) node: String,
    proxy: Proxy,
    relays: Vec<Relay>,
    network: Network,
}

/// Runs `work` on a thread in a network namespace, which its sockets and child processes inherit.
fn within<T: Send>(network: &Network, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    std::thread::scope(|scope| scope.spawn(|| network.enter().and_then(|()| work())).join())
        .map_err(|_| anyhow!("it panicked"))?
}

impl ProxyPod {
    fn signal(&self, program: &str, signal: Signal) -> Result<()> {
        let one = &self.proxy.process(program)?;
        // Include the worker process of `scalwsd`.
        children_of(one.pid).iter().chain([one]).try_for_each(|one| send(one.pid, signal))
    }

    /// Begins or ends a fault.
    pub(crate) fn set_fault(&self, fault: Fault, begins: bool) -> Result<()> {
        let signal = if begins { Signal::STOP } else { Signal::CONT };
        let [keys, away] = [proxy_api::KEYS_DIR, "away"].map(|name| self.proxy.volume().join(name));
        match fault {
            Fault::Blackholed => {
                self.relays.iter().for_each(|relay| relay.set(if begins { RelayMode::Silent } else { RelayMode::Open }))
            }
            Fault::AgentStopped => self.signal("scalws-agent", signal)?,
            Fault::ProxyStopped => self.signal("scalwsd", signal)?,
            Fault::Refusing => {
                // The agent would recreate a missing directory, so swap it with a file.
                if begins {
                    fs::write(&away, "")?;
                }
                renameat_with(CWD, &keys, CWD, &away, RenameFlags::EXCHANGE)?;
            }
        }
        Ok(())
    }
}

pub(crate) struct FleetFixture {
    pub(crate) proxies: Vec<ProxyPod>,
    /// With their addresses.
    controllers: Vec<(&'static str, Pod)>,
    pub(crate) plane: ControlPlane,
    dir: TempDir,
    runtime: Runtime,
}

impl FleetFixture {
    pub(crate) fn start(what: &str) -> Result<Option<FleetFixture>> {
        let Some(plane) = ControlPlane::start(what, &Settings::default())? else { return Ok(None) };
        let runtime = plane.enter()?;
        plane.define_fleets()?;
        plane.kubectl(&["create", "namespace", HOME])?;
        apps::apply(&plane, HOME, CHART)?;
        plane.delete_webhook()?;
        apps::create(&plane)?;
        let mut fixture =
            FleetFixture { proxies: Vec::new(), controllers: Vec::new(), plane, dir: tempfile::tempdir()?, runtime };
        CONTROLLERS.into_iter().try_for_each(|address| fixture.start_controller(address))?;
        until(TIMEOUT, "the CA bundle is published", || {
            let ca_file = fixture.plane.ca_bundle(HOME, "scalws-ca-bundle")?;
            fs::write(fixture.dir.path().join("ca.crt"), &ca_file)?;
            Ok(!ca_file.is_empty())
        })?;
        fixture.start_proxies()?;
        fixture.all_are_current().with_context(|| fixture.logs())?;
        Ok(Some(fixture))
    }

    pub(crate) fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        Ok(self.plane.kubectl(&[arguments, &["--namespace", HOME]].concat())?.trim().to_owned())
    }

    fn start_controller(&mut self, address: &'static str) -> Result<()> {
        let token = self.kubectl(&["create", "token", "scalws-controller"])?;
        let arguments = format!(
            "--agent-auth pod-token --listen {address} --fleet {HOME}/default --lease {HOME}/scalws-controller \
             --ca-secret {HOME}/scalws-ca --ca-configmap {HOME}/scalws-ca-bundle"
        );
        let arguments: Vec<_> = arguments.split(' ').collect();
        let pod = Pod::start(self.runtime.handle(), &self.plane, "127.0.0.1:6443".parse()?, &token, &arguments)?;
        until(TIMEOUT, "the controller is ready", || Ok(pod.is_healthy())).with_context(|| pod.log())?;
        self.controllers.push((address, pod));
        Ok(())
    }

    fn start_proxies(&mut self) -> Result<()> {
        let (workload, set, uid) = ("scalws-default", "scalws-default-7f9c", "--output=jsonpath={.metadata.uid}");
        let owner = |kind, name, uid| json!([{ "apiVersion": "apps/v1", "kind": kind, "name": name, "uid": uid, "controller": true }]);
        let create = |object: serde_json::Value| {
            self.plane.kubectl_stdin(&object.to_string(), &["create", "--namespace", HOME, "--filename=-", uid])
        };
        let mut spec =
            json!({ "serviceAccountName": workload, "containers": [{ "name": "agent", "image": "localhost/a:1" }] });
        let owners = owner("Deployment", workload, self.kubectl(&["get", "deployment", workload, uid])?);
        let made = create(json!({
            "apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": { "name": set, "ownerReferences": owners },
            "spec": { "selector": { "matchLabels": { "a": "b" } }, "template": { "metadata": { "labels": { "a": "b" } }, "spec": spec } },
        }))?;
        let owners = owner("ReplicaSet", set, made);
        for number in 0..PROXIES {
            let (name, node) = (format!("proxy-{number:02}"), format!("node-{number:02}"));
            spec["nodeName"] = json!(node);
            create(
                json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name, "ownerReferences": owners }, "spec": spec }),
            )?;
            self.set_ready(&name, "True")?;
            let token = self.plane.pod_token(HOME, workload, &name)?;
            let proxy = self.start_proxy(name, node, &token)?;
            self.proxies.push(proxy);
        }
        Ok(())
    }

    pub(crate) fn set_ready(&self, pod: &str, status: &str) -> Result<()> {
        let patch = json!({ "status": { "phase": "Running", "conditions": [{ "type": "Ready", "status": status }] } });
        self.kubectl(&["patch", "pod", pod, "--subresource=status", "--patch", &patch.to_string()]).map(drop)
    }

    fn start_proxy(&self, name: String, node: String, token: &str) -> Result<ProxyPod> {
        let network = Network::new(true).context("no network for a proxy")?;
        network.ip(&["address", "add", "198.51.100.1/24", "dev", "lo"])?;
        let (dir, ca_file, runtime) = (self.dir.path().join(&name), self.dir.path().join("ca.crt"), &self.runtime);
        fs::create_dir(&dir)?;
        let (relays, proxy) = within(&network, || {
            for address in (0..APPS).flat_map(|number| App::new(number).addresses()) {
                let at = SocketAddr::new(address.parse()?, 8080);
                runtime.block_on(server::open(at, Owner::new(Endpoint { service: "app".to_owned(), pod: address })))?;
            }
            // The relays listen in this namespace and connect from the runtime's.
            let ends = CONTROLLERS.iter().flat_map(|address| [ENROLL, PUSH].map(|port| format!("{address}:{port}")));
            let relays =
                ends.map(|end| Relay::start(runtime.handle(), end.parse()?, end.parse()?)).collect::<Result<_>>()?;
            Ok((relays, Proxy::start(&dir, &CONTROLLERS.map(str::to_owned), [ENROLL, PUSH], &ca_file, token)?))
        })?;
        Ok(ProxyPod { name, node, proxy, relays, network })
    }

    fn leading(&self) -> Result<usize> {
        let mut found = None;
        until(TIMEOUT, "a controller leads", || {
            found = self
                .controllers
                .iter()
                .position(|(_, pod)| pod.view("/v1/overview").is_ok_and(|view| view["leading"] == true));
            Ok(found.is_some())
        })?;
        found.context("none leads")
    }

    pub(crate) fn leader(&self) -> Result<&Pod> {
        Ok(&self.controllers[self.leading()?].1)
    }

    /// Kills the leader, and starts another replica in its place. Returns when one leads.
    pub(crate) fn fail_over(&mut self) -> Result<()> {
        let (address, leader) = self.controllers.remove(self.leading()?);
        drop(leader);
        self.start_controller(address)?;
        self.leading().map(drop)
    }

    /// Returns the JSON output of `scalwsctl` at the leader, whatever its exit code.
    pub(crate) fn scalwsctl_json<T: DeserializeOwned>(&self, command: &[&str]) -> Result<T> {
        let mut output = None;
        // The command is bound to one replica, and a leader that gets no CPU time for a second is replaced.
        until(TIMEOUT, "the leader responds", || {
            let socket = self.leader()?.socket().display().to_string();
            let ran = output.insert(scalwsctl([command, &["--socket", &socket, "-o", "json"]].concat())?);
            Ok(!stderr(ran).contains("is not the leader"))
        })?;
        let output = output.context("scalwsctl did not run")?;
        serde_json::from_slice(&output.stdout).with_context(|| format!("scalwsctl {command:?}: {}", stderr(&output)))
    }

    /// The agents that are not current, from what the status page shows.
    pub(crate) fn stuck(&self) -> Result<Vec<(String, AgentState)>> {
        let overview: Overview = serde_json::from_value(self.leader()?.view("/v1/overview")?)?;
        let agents = overview.fleets.into_iter().flat_map(|fleet| fleet.agents);
        Ok(agents.filter(|agent| agent.state != AgentState::Current).map(|agent| (agent.name, agent.state)).collect())
    }

    pub(crate) fn all_are_current(&self) -> Result<()> {
        let columns = "--output=jsonpath={.status.agents} {.status.current} {.status.stuck}";
        until(TIMEOUT, "all proxies are current", || {
            Ok(self.stuck()?.is_empty()
                && self.kubectl(&["get", "proxyfleet/default", columns])? == format!("{PROXIES} {PROXIES}"))
        })
    }

    /// Returns the endpoint that serves each host and path through one proxy, or an empty string.
    pub(crate) fn requests(&self, proxy: &ProxyPod, targets: &[(&str, &str)]) -> Result<Vec<String>> {
        let runtime = &self.runtime;
        within(&proxy.network, || {
            let mut connection = runtime.block_on(Connection::open(80))?;
            targets.iter().map(|(host, path)| Ok(runtime.block_on(connection.get(host, path))?.echo("pod"))).collect()
        })
    }

    pub(crate) fn logs(&self) -> String {
        let last = |(_, pod): &(_, Pod)| pod.log().lines().rev().take(20).collect::<Vec<_>>().join("\n");
        let logs: Vec<_> = self.controllers.iter().map(last).collect();
        format!("not current: {:?}\nthe controllers, newest first:\n{}", self.stuck(), logs.join("\n\n"))
    }
}
