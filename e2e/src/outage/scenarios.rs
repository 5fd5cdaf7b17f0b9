//! Each scenario injects one fault and measures its cost. A test asserts on the result, and a benchmark prints it.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::hostile::{self, Addresses, Flood};
use super::installation::{CONTROLLERS, Installation, RATE, Undo, plan};
use super::pods::{PodState, Program};
use crate::machine::network::enter_network_of;
use crate::swarm::usage;
use crate::traffic::{Plan, Report, Traffic};

/// The name of the time from the loss of the leader until every proxy serves an Ingress that was created afterwards.
pub const LIVE: &str = "a new Ingress is live";
const FALLBACKS: &str = "scalwsd_service_fallbacks_total";
const REFUSALS: &str = "scalwsd_overload_refusals_total";
const STALE: &str = "scalwsd_endpoints_stale_seconds";

/// A fault and the number of requests that it may cost.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The name.
    pub name: &'static str,
    /// The largest acceptable number of failed requests.
    pub allowed_failures: usize,
    inject: fn(&Installation) -> Result<Outcome>,
}

/// All scenarios. Those that restart a proxy pod's containers come last, because replacing that pod takes time.
pub const ALL: [Scenario; 11] = [
    Scenario { name: "endpoint-hangs", allowed_failures: 6, inject: |at| endpoint_hangs(at, usize::MAX) },
    Scenario { name: "endpoint-hangs-sequential", allowed_failures: 6, inject: |at| endpoint_hangs(at, 1) },
    Scenario { name: "leader-killed", allowed_failures: 0, inject: leader_killed },
    Scenario { name: "leader-frozen", allowed_failures: 0, inject: leader_frozen },
    Scenario { name: "leader-cut-off", allowed_failures: 0, inject: leader_cut_off },
    Scenario { name: "leader-killed-rollout", allowed_failures: 0, inject: leader_killed_rollout },
    Scenario { name: "no-controller-rollout", allowed_failures: 0, inject: |at| no_controller_rollout(at, false) },
    Scenario { name: "no-controller-rollout-drop", allowed_failures: 0, inject: |at| no_controller_rollout(at, true) },
    Scenario { name: "hostile-neighbor", allowed_failures: 0, inject: hostile_neighbor },
    Scenario { name: "agent-frozen", allowed_failures: 0, inject: agent_frozen },
    // The frozen proxy gets half of the requests until it is unready, so this allows for 10 s.
    Scenario { name: "proxy-frozen", allowed_failures: 100, inject: proxy_frozen },
];

/// What a fault cost.
#[derive(Debug)]
pub struct Outcome {
    /// The times from the fault to each step of the recovery.
    pub times: Vec<(&'static str, Duration)>,
    /// The requests.
    pub report: Report,
}

impl Scenario {
    /// Waits for a healthy installation, injects the fault and ends it.
    ///
    /// # Errors
    /// Fails if the installation does not recover as it should. Failed requests are only reported.
    pub fn run(&self, installation: &Installation) -> Result<Outcome> {
        installation.settle().and_then(|()| (self.inject)(installation)).context(self.name)
    }
}

/// Starts traffic through the proxies' Service, and waits until the proxies have connections to the backends.
fn warm_traffic(installation: &Installation) -> Result<Traffic> {
    let traffic = installation.traffic("web", [installation.service])?;
    traffic.wait_completed(RATE)?;
    Ok(traffic)
}

fn finish(traffic: Traffic, times: Vec<(&'static str, Duration)>) -> Result<Outcome> {
    traffic.wait_completed(RATE)?;
    Ok(Outcome { times, report: traffic.stop()? })
}

/// Measures how long changes wait for a new leader.
fn takeover(installation: &Installation, proxies: &[PodState], traffic: Traffic) -> Result<Outcome> {
    let began = Instant::now();
    installation.new_ingress(proxies)?;
    finish(traffic, vec![(LIVE, began.elapsed())])
}

fn leader_killed(installation: &Installation) -> Result<Outcome> {
    let (proxies, traffic) = (installation.pods(Program::Proxy)?, warm_traffic(installation)?);
    installation.leader()?.pod.kill(Program::Controller)?;
    takeover(installation, &proxies, traffic)
}

fn leader_frozen(installation: &Installation) -> Result<Outcome> {
    let (proxies, traffic) = (installation.pods(Program::Proxy)?, warm_traffic(installation)?);
    let _frozen = Undo::freeze(installation.leader()?.pod.process(Program::Controller)?)?;
    takeover(installation, &proxies, traffic)
}

/// The node may also have a proxy and a backend. Only the other proxies get requests, and keep them in their zones.
fn leader_cut_off(installation: &Installation) -> Result<Outcome> {
    let mut leader = installation.leader()?;
    // The control plane and the client are on node-1.
    while leader.pod.node == "node-1" {
        installation.delete(&leader.pod)?;
        installation.successor(&leader)?;
        installation.settle()?;
        leader = installation.leader()?;
    }
    let mut proxies = installation.pods(Program::Proxy)?;
    proxies.retain(|proxy| proxy.node != leader.pod.node);
    let traffic = installation.traffic("zonal", proxies.iter().map(|proxy| proxy.address))?;
    traffic.wait_completed(RATE)?;
    let _cut = installation.cut_off(&leader.pod.node)?;
    takeover(installation, &proxies, traffic)
}

fn leader_killed_rollout(installation: &Installation) -> Result<Outcome> {
    let traffic = warm_traffic(installation)?;
    installation.leader()?.pod.kill(Program::Controller)?;
    installation.wait_rollout(&installation.start_rollout()?)?;
    finish(traffic, Vec::new())
}

/// The address of a deleted pod may refuse connections, be unreachable or drop packets, depending on the network
/// plugin. With `drop_packets`, it always drops them.
fn no_controller_rollout(installation: &Installation, drop_packets: bool) -> Result<Outcome> {
    let scale = |replicas: usize| {
        let replicas = format!("--replicas={replicas}");
        installation.release.kubectl(&["scale", "deployment/scalws-controller", &replicas]).map(drop)
    };
    let proxies = installation.pods(Program::Proxy)?;
    let metric = |name| proxies.iter().map(|proxy| installation.metric(proxy, name, "")).collect::<Result<Vec<_>>>();
    let (before, traffic) = (metric(FALLBACKS)?, warm_traffic(installation)?);
    let controllers = Undo::new(|| scale(CONTROLLERS));
    scale(0)?;
    installation.wait("no controller is left", || {
        ensure!(installation.pods(Program::Controller)?.is_empty(), "a controller pod exists");
        Ok(())
    })?;

    let old = installation.start_rollout()?;
    let mut firewalls = Vec::new();
    for proxy in proxies.iter().filter(|_| drop_packets) {
        // Established connections last until their pod closes them. The cluster IP is translated outside the pod.
        let addresses = old.iter().map(|pod| pod.address.to_string()).collect::<Vec<_>>().join(", ");
        let rule = format!("ip daddr {{ {addresses} }} tcp flags syn drop");
        proxy.nft(&format!("table ip old {{ chain sent {{ type filter hook output priority 0; {rule}; }}; }}"))?;
        firewalls.push(Undo::new(|| proxy.nft("delete table ip old")));
    }
    installation.wait_rollout(&old)?;
    traffic.wait_completed(2 * RATE)?;
    let during = metric(FALLBACKS)?;
    ensure!(before.iter().zip(&during).all(|(before, during)| during > before), "{FALLBACKS}: {before:?}, {during:?}");

    let began = Instant::now();
    drop(controllers);
    installation.wait("the fallback ends", || {
        let stale = metric(STALE)?;
        ensure!(stale.iter().all(|seconds| *seconds == 0.0), "{STALE}: {stale:?}");
        Ok(())
    })?;
    let times = vec![("the fallback ends, after scaling up", began.elapsed())];
    // Handshakes that began before the end may still reach the cluster IP.
    traffic.wait_completed(RATE)?;
    // Round robin reaches every new pod, whereas a connection to the cluster IP stays with one.
    let ended = metric(FALLBACKS)?;
    for proxy in &proxies {
        let pods = responding_pods(installation, proxy, "web")?;
        ensure!(pods.len() == old.len(), "after the fallback, {} uses only {pods:?}", proxy.name);
    }
    ensure!(metric(FALLBACKS)? == ended, "{FALLBACKS} rises although the endpoints are current");
    finish(traffic, times)
}

fn proxy_frozen(installation: &Installation) -> Result<Outcome> {
    const REMOVED: &str = "the frozen proxy is out of the Service";
    let proxy = installation.pods(Program::Proxy)?.pop().context("no proxy")?;
    let traffic = warm_traffic(installation)?;
    let (_frozen, began) = (Undo::freeze(proxy.process(Program::Proxy)?)?, Instant::now());
    let is_ready = |ready: bool| {
        ensure!(installation.refresh(&proxy)?.ready == ready, "{} has not changed", proxy.name);
        Ok(began.elapsed())
    };
    let unready = installation.wait("the pod is unready", || is_ready(false))?;
    // The change has yet to reach kube-proxy.
    traffic.wait_completed(2 * RATE)?;
    traffic.set_phase(REMOVED);
    let serving = installation.wait("the pod serves again", || {
        is_ready(true)?;
        installation.get(&proxy, "web").map(|_| began.elapsed())
    })?;
    let outcome = finish(traffic, vec![("the pod is unready", unready), ("it is ready and serves again", serving)])?;
    let late = outcome.report.unexplained(|failed| *failed.phase != *REMOVED);
    ensure!(late.is_empty(), "requests failed after the pod became unready: {late:#?}");
    Ok(outcome)
}

fn agent_frozen(installation: &Installation) -> Result<Outcome> {
    let proxy = installation.pods(Program::Proxy)?.pop().context("no proxy")?;
    let (agent, scalwsd) = (proxy.process(Program::Agent)?, proxy.process(Program::Proxy)?);
    let traffic = warm_traffic(installation)?;
    let (_frozen, began) = (Undo::freeze(agent)?, Instant::now());
    installation.new_ingress(std::slice::from_ref(&proxy))?;
    let outcome = finish(traffic, vec![("a new agent has applied a change", began.elapsed())])?;
    let now = installation.refresh(&proxy)?;
    ensure!(now.ready && now.ready_changed == proxy.ready_changed, "the pod became unready: {proxy:?}, then {now:?}");
    ensure!(proxy.process(Program::Proxy)? == scalwsd, "scalwsd was restarted along with the agent");
    Ok(outcome)
}

/// The kernel accepts connections for a frozen process, so its pod stays ready.
///
/// Least-request balancing avoids it while requests wait there. With one request in flight at a time, only the
/// cancelled requests show that it hangs.
fn endpoint_hangs(installation: &Installation, max_in_flight: usize) -> Result<Outcome> {
    let backend = installation.pods(Program::Backend)?.pop().context("no backend")?;
    warm_traffic(installation)?.stop()?.ensure_undisturbed()?;
    // A later round must not find this endpoint avoided already.
    let _replace = Undo::new(|| installation.delete(&backend));
    let _frozen = Undo::freeze(backend.process(Program::Backend)?)?;
    let traffic = Traffic::start(Plan { max_in_flight, ..plan("web", [installation.service]) })?;
    traffic.wait_completed(2 * RATE)?;
    finish(traffic, Vec::new())
}

/// Another namespace creates costly objects, while one client floods a proxy.
fn hostile_neighbor(installation: &Installation) -> Result<Outcome> {
    let plane = &installation.release.plane;
    let proxies = installation.pods(Program::Proxy)?;
    let flooded = SocketAddr::new(proxies[0].address, 80);
    let silent = TcpListener::bind((TcpStream::connect(flooded)?.local_addr()?.ip(), 0))?;
    let backend = installation.pods(Program::Backend)?.pop().context("no backend")?;
    let victim = backend.address;
    let objects = hostile::objects(&Addresses { fleet: installation.service, victim, silent: silent.local_addr()? });
    let before = processes(installation)?;
    // The floods saturate an unoptimized build, so `bench overload` measures the latency. A proxy that is full closes
    // idle connections, which can race with a request, so each request has its own.
    let quiet = plan("web", proxies.iter().map(|proxy| proxy.address));
    let traffic = Traffic::start(Plan { kept: 0, limit: Duration::from_secs(30), ..quiet })?;

    plane.apply(&format!("{{apiVersion: v1, kind: Namespace, metadata: {{name: {}}}}}", hostile::NAMESPACE))?;
    let delete = ["delete", hostile::KINDS, "--all", "--wait=false", "--namespace", hostile::NAMESPACE];
    let created = Undo::new(|| plane.kubectl(&delete).map(drop));
    let list = serde_json::json!({ "apiVersion": "v1", "kind": "List", "items": objects });
    plane.kubectl_stdin(&list.to_string(), &["create", "--validate=false", "--filename=-"])?;
    installation.wait("the hostile objects are live", || hostile::expect_status(flooded, "login", 401))?;

    usage::raise_descriptors();
    let floods = hostile::floods();
    // The client needs an address of its own, and any pod has one.
    let pod = backend.process(Program::Backend)?;
    let send = |flood: &Flood| enter_network_of(pod).and_then(|()| flood.send(flooded));
    let mut slowest = Duration::ZERO;
    let connections = std::thread::scope(|scope| {
        let clients: Vec<_> = floods.iter().map(|flood| scope.spawn(|| send(flood))).collect();
        loop {
            let began = Instant::now();
            installation.new_ingress(&proxies)?;
            slowest = slowest.max(began.elapsed());
            if clients.iter().all(|client| client.is_finished()) {
                break;
            }
        }
        let joined = clients.into_iter().map(|client| client.join().ok().context("a client panicked")?);
        joined.collect::<Result<Vec<_>>>()
    })?;
    for reason in ["idle", "http2_flood"] {
        installation.wait("the proxy has refused work", || {
            let refusals = installation.metric(&proxies[0], REFUSALS, &format!("reason=\"{reason}\""))?;
            ensure!(refusals > 0.0, "no refusal has the reason {reason}");
            Ok(())
        })?;
    }
    installation.new_ingress(&proxies)?;
    drop(connections);
    drop(created);
    installation.wait("the hostile objects are gone", || hostile::expect_status(flooded, "login", 404))?;

    let after = processes(installation)?;
    ensure!(after == before, "a process restarted, or a pod was unready: {before:#?}, then {after:#?}");
    finish(traffic, vec![("the slowest change is live", slowest)])
}

/// Returns the pod and the PID of every controller, agent and proxy.
fn processes(installation: &Installation) -> Result<Vec<(i32, PodState)>> {
    let mut processes = Vec::new();
    for program in [Program::Controller, Program::Agent, Program::Proxy] {
        for pod in installation.pods(program)? {
            processes.push((pod.process(program)?, pod));
        }
    }
    Ok(processes)
}

/// Returns the names of the pods that respond to 60 requests through one proxy.
fn responding_pods(installation: &Installation, proxy: &PodState, ingress: &str) -> Result<BTreeSet<String>> {
    (0..60).map(|_| Ok(installation.get(proxy, ingress)?.echo("pod"))).collect()
}

/// Checks that each proxy stays in its zone for a Service with `trafficDistribution: PreferSameZone`, and only for it.
pub fn check_zones(installation: &Installation) -> Result<()> {
    let backends = installation.pods(Program::Backend)?;
    for proxy in installation.pods(Program::Proxy)? {
        let local = backends.iter().filter(|pod| pod.node == proxy.node).map(|pod| pod.name.clone()).collect();
        let [zonal, all] = ["zonal", "web"].map(|ingress| responding_pods(installation, &proxy, ingress));
        let (zonal, all) = (zonal?, all?);
        ensure!(zonal == local, "the proxy on {} uses {zonal:?} instead of {local:?}", proxy.node);
        ensure!(all.len() == backends.len(), "without a preference, the proxy on {} uses only {all:?}", proxy.node);
    }
    Ok(())
}
