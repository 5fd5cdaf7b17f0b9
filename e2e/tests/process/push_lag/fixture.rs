//! Controllers with short timeouts watch a fake API server, and push to one real proxy through relays.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, anyhow};
use e2e::http_client::{Reply, get, metric, unix_json};
use e2e::process::{ChildGuard, TIMEOUT, program, tail};
use e2e::replicas::proxy::Proxy;
use e2e::replicas::relay::{Relay, RelayMode};
use fake_apiserver::Server;
use fake_apiserver::http::Running;
use pki::join_token::{Claims, JoinKey};
use pki::{AgentIdentity, FleetId, ca_dir};
use scalwsctl::up::echo::endpoints::Endpoint;
use scalwsctl::up::echo::server::{self, Owner};
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::until;
use tokio::runtime::Runtime;

const ENROLL: u16 = 19543;
const PUSH: u16 = 19544;
const BACKEND: u16 = 19580;
const HOUR: Duration = Duration::from_secs(3600);

/// The pods that the Service can point to.
const PODS: [&str; 2] = ["old", "new"];

/// Returns a loopback address that no other test uses.
fn address(number: u8) -> Ipv4Addr {
    let [_, _, high, low] = std::process::id().to_be_bytes();
    Ipv4Addr::new(127, high, low, number)
}

fn pod_address(pod: &str) -> Ipv4Addr {
    address(if pod == PODS[0] { 50 } else { 51 })
}

pub(super) struct Controller {
    pub(super) child: ChildGuard,
    dir: PathBuf,
    advertised: Ipv4Addr,
    relays: Vec<Relay>,
}

pub(super) struct Fixture {
    /// The leader comes first.
    pub(super) controllers: Vec<Controller>,
    proxy: Option<Proxy>,
    http: u16,
    https: u16,
    api: Running,
    runtime: Runtime,
    dir: TempDir,
}

impl Fixture {
    /// Returns once the proxy serves `old.example.com` from the pod `old`, and all controllers have published that.
    pub(super) fn start(controllers: u8) -> Result<Fixture> {
        let runtime = Runtime::new()?;
        let api = runtime.block_on(Running::start(Server::default()))?;
        let listeners = [TcpListener::bind("127.0.0.1:0")?, TcpListener::bind("127.0.0.1:0")?];
        let http = listeners[0].local_addr()?.port();
        let https = listeners[1].local_addr()?.port();
        let dir = tempfile::tempdir()?;
        let mut fixture = Fixture { controllers: Vec::new(), proxy: None, http, https, api, runtime, dir };

        fixture.create_cluster()?;
        ca_dir::create(&fixture.dir.path().join("ca"), "test", SystemTime::now(), HOUR)?;
        for number in 0..controllers {
            let controller = fixture.start_controller(number)?;
            fixture.controllers.push(controller);
            fixture.until("the controller has published", || {
                Ok(fixture.metric_of(number.into(), "generation", "").is_ok_and(|generation| generation > 0.0))
            })?;
        }

        drop(listeners);
        fixture.proxy = Some(fixture.start_proxy()?);
        fixture.until("the proxy serves", || Ok(fixture.get("old").is_ok_and(|reply| reply.echo("pod") == "old")))?;

        let mut leader = None;
        fixture.until("a leader has the proxy's ACKs", || {
            let is_current = |at: &usize| fixture.metric_of(*at, "agents", "\"current\"").is_ok_and(|it| it == 1.0);
            leader = (0..fixture.controllers.len()).find(is_current);
            Ok(leader.is_some())
        })?;
        fixture.controllers.swap(0, leader.context("no leader")?);
        Ok(fixture)
    }

    fn create_cluster(&self) -> Result<()> {
        let kubeconfig = json!({
            "clusters": [{ "name": "fake", "cluster": { "server": self.api.url() } }],
            "users": [{ "name": "fake", "user": {} }],
            "contexts": [{ "name": "fake", "context": { "cluster": "fake", "user": "fake" } }],
            "current-context": "fake",
        });
        fs::write(self.dir.path().join("kubeconfig"), kubeconfig.to_string())?;

        for namespace in ["scalws", "team"] {
            self.apply(json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": namespace } }))?;
        }
        self.apply(json!({
            "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": { "namespace": "scalws", "name": "scalws-controller" }, "spec": {},
        }))?;
        self.apply(json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": { "name": "nginx" },
            "spec": { "controller": "scalws.io/ingress-controller" },
        }))?;
        self.apply(json!({
            "apiVersion": "v1", "kind": "Service", "metadata": { "namespace": "team", "name": "app" },
            "spec": { "ports": [{ "name": "http", "port": 80 }] },
        }))?;

        for pod in PODS {
            let owner = Owner::new(Endpoint { service: "team/app".to_owned(), pod: pod.to_owned() });
            self.runtime.block_on(server::open((pod_address(pod), BACKEND).into(), owner))?;
        }
        self.set_endpoint("old")?;
        self.add_ingress("old")
    }

    fn start_controller(&self, number: u8) -> Result<Controller> {
        let listen = address(10 + number);
        let advertised = address(20 + number);
        let relay = |port| {
            Relay::start(self.runtime.handle(), SocketAddr::from((advertised, port)), SocketAddr::from((listen, port)))
        };
        let relays = vec![relay(ENROLL)?, relay(PUSH)?];

        let dir = self.dir.path().join(format!("controller-{number}"));
        fs::create_dir(&dir)?;
        let arguments = format!(
            "--source cluster --kubeconfig ../kubeconfig --ca-dir ../ca --allow-loopback-endpoints \
             --expect-agent proxy --listen {listen} --advertise {advertised} --enroll-port {ENROLL} --push-port {PUSH} \
             --http {} --https {} --lease-duration 2s --renew-deadline 1300ms --retry-period 300ms",
            self.http, self.https
        );
        let mut command = Command::new(program("scalws-controller")?);
        command.args(arguments.split(' ')).current_dir(&dir).stderr(fs::File::create(dir.join("log"))?);
        command.arg("--state").arg(dir.join("state")).arg("--socket").arg(dir.join("c.sock"));
        Ok(Controller { child: ChildGuard::spawn(&mut command)?, dir, advertised, relays })
    }

    fn start_proxy(&self) -> Result<Proxy> {
        let ca = self.dir.path().join("ca");
        let agent = AgentIdentity::new(FleetId::new("scalws", "default"), "proxy", "uid")?;
        let not_after = (SystemTime::UNIX_EPOCH.elapsed()? + HOUR).as_secs();
        let token = JoinKey::of(&ca_dir::read(&ca)?).issue(&Claims { agent, not_after })?;

        let hosts: Vec<_> = self.controllers.iter().map(|controller| controller.advertised.to_string()).collect();
        Proxy::start(self.dir.path(), &hosts, [ENROLL, PUSH], &ca.join(ca_dir::CERTIFICATE), token.as_str())
    }

    pub(super) fn proxy(&self) -> Result<&Proxy> {
        self.proxy.as_ref().context("no proxy")
    }

    fn apply(&self, object: Value) -> Result<()> {
        self.api.with(|server| server.apply(0, object)).map_err(|failure| anyhow!("{failure:?}"))
    }

    /// Routes `NAME.example.com` to the Service.
    pub(super) fn add_ingress(&self, name: &str) -> Result<()> {
        let backend = json!({ "service": { "name": "app", "port": { "number": 80 } } });
        let paths = json!([{ "path": "/", "pathType": "Prefix", "backend": backend }]);
        let rule = json!({ "host": format!("{name}.example.com"), "http": { "paths": paths } });
        self.apply(json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": { "namespace": "team", "name": name },
            "spec": { "ingressClassName": "nginx", "rules": [rule] },
        }))
    }

    pub(super) fn set_endpoint(&self, pod: &str) -> Result<()> {
        self.apply(json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
            "metadata": { "namespace": "team", "name": "app", "labels": { "kubernetes.io/service-name": "app" } },
            "ports": [{ "name": "http", "port": BACKEND, "protocol": "TCP" }],
            "endpoints": [{ "addresses": [pod_address(pod).to_string()], "conditions": { "ready": true } }],
        }))
    }

    pub(super) fn set_relays(&self, mode: RelayMode) {
        self.controllers.iter().flat_map(|controller| &controller.relays).for_each(|relay| relay.set(mode));
    }

    /// Requests `NAME.example.com` from the proxy.
    pub(super) fn get(&self, name: &str) -> Result<Reply> {
        self.runtime.block_on(get(self.http, &format!("{name}.example.com"), "/"))
    }

    fn metric_of(&self, controller: usize, name: &str, labels: &str) -> Result<f64> {
        let socket = self.controllers[controller].dir.join("c.sock");
        self.runtime.block_on(metric(&socket, &format!("scalws_controller_{name}"), labels))
    }

    /// Returns a metric of the last controller, which outlasts every fault.
    pub(super) fn metric(&self, name: &str, labels: &str) -> Result<f64> {
        self.metric_of(self.controllers.len() - 1, name, labels)
    }

    /// Returns a document from the last controller.
    pub(super) fn json(&self, path: &str) -> Result<Value> {
        let socket = self.controllers.last().context("no controller")?.dir.join("c.sock");
        self.runtime.block_on(unix_json(&socket, path))
    }

    pub(super) fn until(&self, what: &str, condition: impl FnMut() -> Result<bool>) -> Result<()> {
        until(TIMEOUT, what, condition).with_context(|| self.logs())
    }

    pub(super) fn logs(&self) -> String {
        let controllers = self.controllers.iter().map(|controller| tail(&controller.dir.join("log"), 25));
        controllers.chain(self.proxy.iter().map(Proxy::logs)).collect::<Vec<_>>().join("\n\n")
    }
}
