//! This module acts as the kubelet of a fleet, and runs each proxy pod in its own network namespace.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;

use anyhow::{Context, Result, anyhow};
use e2e::machine::network::Network;
use e2e::process::{children_of, send};
use e2e::replicas::controller::{ENROLL, PUSH, advertised_ip};
use e2e::replicas::environment::Environment;
use e2e::replicas::proxy::Proxy;
use e2e::replicas::relay::Relay;
use rustix::process::Signal;
use rustls::ClientConnection;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use scalwsctl::up::echo::endpoints::Endpoint;
use scalwsctl::up::echo::server::{self, Owner};
use serde_json::json;
use tokio::runtime::{Builder, Runtime};

use super::objects::BACKEND;

/// The namespace of the controller and of all fleets.
const HOME: &str = "scalws";

/// A ready proxy pod with its own echo server.
pub(super) struct ProxyPod {
    pub(super) name: String,
    /// The address of its ports 80 and 443 in the cluster's network namespace.
    pub(super) ip: Ipv4Addr,
    pub(super) proxy: Proxy,
    _relays: Vec<Relay>,
    _runtime: Runtime,
    _network: Network,
}

/// Creates a ProxyFleet and an IngressClass called `name`, and starts one pod for each address.
pub(super) fn start(environment: &Environment, name: &str, ips: &[Ipv4Addr], controllers: u8) -> Result<Vec<ProxyPod>> {
    let plane = &environment.plane;
    plane.apply(&format!(
        "
apiVersion: v1
kind: ServiceAccount
metadata: {{name: {name}, namespace: {HOME}}}
---
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata: {{name: {name}, namespace: {HOME}}}
spec: {{workload: {{kind: DaemonSet, name: {name}}}, addresses: [192.0.2.1]}}
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {{name: {name}}}
spec:
  controller: scalws.io/ingress-controller
  parameters: {{apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: {HOME}, name: {name}}}
"
    ))?;
    let spec = json!({ "serviceAccountName": name, "containers": [{ "name": "agent", "image": "localhost/a:1" }] });
    let labels = json!({ "fleet": name });
    let uid = plane.create(&json!({
        "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": { "name": name, "namespace": HOME },
        "spec": { "selector": { "matchLabels": labels }, "template": { "metadata": { "labels": labels }, "spec": spec } },
    }))?;
    let owner = json!({ "apiVersion": "apps/v1", "kind": "DaemonSet", "name": name, "uid": uid, "controller": true });
    let ready = json!({ "status": { "phase": "Running", "conditions": [{ "type": "Ready", "status": "True" }] } });
    let start = |(number, ip): (usize, &Ipv4Addr)| {
        let pod = format!("{name}-{number}");
        let metadata = json!({ "name": pod, "namespace": HOME, "ownerReferences": [owner] });
        plane.create(&json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec }))?;
        plane.kubectl(&["patch", "pod", &pod, "-n", HOME, "--subresource=status", "--patch", &ready.to_string()])?;
        ProxyPod::start(environment, &plane.pod_token(HOME, name, &pod)?, pod, *ip, controllers)
    };
    ips.iter().enumerate().map(start).collect()
}

impl ProxyPod {
    /// A relay listens in the namespace of the thread that starts it, and connects from that of its runtime.
    fn start(environment: &Environment, token: &str, name: String, ip: Ipv4Addr, controllers: u8) -> Result<ProxyPod> {
        let network = Network::new(true).context("failed to create a network namespace")?;
        network.ip(&["address", "add", &format!("{BACKEND}/24"), "dev", "lo"])?;
        let (dir, ca_file) = (environment.dir.path().join(&name), &environment.ca_file);
        fs::create_dir(&dir)?;
        let cluster = environment.runtime.handle();
        let inside = || {
            network.enter()?;
            let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
            let owner = Owner::new(Endpoint { service: "web".to_owned(), pod: name.clone() });
            runtime.block_on(server::open(SocketAddr::new(BACKEND.parse()?, 8080), owner))?;
            let controllers = (1..=controllers).map(advertised_ip);
            let ends = controllers.clone().flat_map(|ip| [ENROLL, PUSH].map(|port| SocketAddr::new(ip, port)));
            let relays = ends.map(|end| Relay::start(cluster, end, end)).collect::<Result<Vec<_>>>()?;
            let hosts: Vec<_> = controllers.map(|ip| ip.to_string()).collect();
            anyhow::Ok((runtime, relays, Proxy::start(&dir, &hosts, [ENROLL, PUSH], ca_file, token)?))
        };
        let started = std::thread::scope(|scope| scope.spawn(inside).join());
        let (runtime, mut relays, proxy) = started.map_err(|_| anyhow!("starting {name} panicked"))??;
        for port in [80, 443] {
            relays.push(Relay::start(runtime.handle(), (ip, port).into(), (Ipv4Addr::LOCALHOST, port).into())?);
        }
        Ok(ProxyPod { name, ip, proxy, _relays: relays, _runtime: runtime, _network: network })
    }

    /// Returns whether a handshake for `host` presents the first certificate of a PEM chain.
    pub(super) fn presents(&self, host: &str, chain: &str) -> Result<bool> {
        let config = Arc::new(testkit::trust_all_client().with_no_client_auth());
        let mut tls = ClientConnection::new(config, host.to_owned().try_into()?)?;
        tls.complete_io(&mut TcpStream::connect((self.ip, 443))?)?;
        Ok(tls.peer_certificates().and_then(<[_]>::first) == Some(&CertificateDer::from_pem_slice(chain.as_bytes())?))
    }

    /// Sends a signal to `scalwsd` and its worker.
    pub(super) fn signal(&self, signal: Signal) -> Result<()> {
        let parent = self.proxy.process("scalwsd")?;
        children_of(parent.pid).iter().chain([&parent]).try_for_each(|process| send(process.pid, signal))
    }
}
