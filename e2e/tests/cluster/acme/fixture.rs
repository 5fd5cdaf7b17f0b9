//! This fixture runs an API server, Pebble, controllers with the documented RBAC rules and a fleet of three proxies.

use std::fs;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use e2e::acme::{Pebble, PebbleOptions};
use e2e::cluster::CONTROLLER_RBAC;
use e2e::http_client::{Connection, Reply, connected_agents, unix_json};
use e2e::operator::Operator;
use e2e::replicas::controller::Replica;
use e2e::replicas::environment::Environment;
use e2e::secrets::Secrets;
use serde_json::{Value, json};
use status::{AcmeState, AcmeStatus, Document};

use super::fleet::{self, ProxyPod};
use super::interceptor::Interceptor;
use super::objects;
use super::store::{self, Record, Store};

const TIMEOUT: Duration = Duration::from_secs(120);
/// The addresses of the default fleet's proxies. Every validation reaches all three.
pub(super) const PROXIES: [Ipv4Addr; 3] =
    [Ipv4Addr::new(127, 0, 4, 1), Ipv4Addr::new(127, 0, 4, 2), Ipv4Addr::new(127, 0, 4, 3)];
/// The namespace that every test has.
pub(super) const TEAM: &str = "team";

/// How a test's installation differs from the others.
#[derive(Default)]
pub(super) struct Options {
    pub(super) pebble: PebbleOptions,
    /// Whether the controllers reach Pebble through the [`Interceptor`].
    pub(super) intercept: bool,
    /// Whether there is a second controller, and a short Lease.
    pub(super) failover: bool,
    /// The controllers' `SCALWS_LOG` filter.
    pub(super) log: Option<&'static str>,
}

pub(super) struct Fixture {
    pub(super) proxies: Vec<ProxyPod>,
    pub(super) controllers: Vec<Replica>,
    pub(super) pebble: Pebble,
    pub(super) interceptor: Interceptor,
    pub(super) store: Store,
    replicas: u8,
    /// The flags of every controller.
    flags: String,
    /// What must not leak, apart from the keys in the store.
    secrets: Secrets,
    pub(super) environment: Environment,
}

impl Fixture {
    /// Starts everything but the controllers.
    pub(super) fn start(what: &str, options: &Options) -> Result<Option<Fixture>> {
        let (replicas, lease) = if options.failover { (2, ["3s", "2s", "500ms"]) } else { (1, ["60s", "50s", "2s"]) };
        let Some(mut environment) = Environment::start(what, 0, lease)? else { return Ok(None) };
        let Some(pebble) = Pebble::start(what, &options.pebble)? else { return Ok(None) };
        pebble.resolve_round_robin("", &PROXIES);
        let interceptor = Interceptor::start(&environment.runtime, &pebble)?;
        environment.plane.apply(CONTROLLER_RBAC)?;
        environment.plane.define_fleets()?;
        let store = Store::create(&environment)?;

        let write = |name: &str, text: &str| {
            let path = environment.dir.path().join(name);
            fs::write(&path, text).map(|()| path)
        };
        let admin = fs::read_to_string(&environment.config.kubeconfig)?;
        let limited = admin.replace("user: {", r#"user: {as: "system:serviceaccount:scalws:scalws-controller", "#);
        ensure!(limited != admin, "the kubeconfig has no user");
        environment.config.kubeconfig = write("limited-kubeconfig", &limited)?;
        environment.config.log = options.log.map(str::to_owned);

        let (directory, ca_file) = if options.intercept {
            (interceptor.directory.clone(), write("interceptor.crt", &interceptor.certificate)?)
        } else {
            (pebble.directory(), pebble.ca_file())
        };
        let mut flags = format!(
            "--agent-auth pod-token --acme-directory {directory} --acme-ca-bundle {} --acme-accept-terms \
             --acme-contact admin@example.com --acme-namespace {}",
            ca_file.display(),
            store::NAMESPACE
        );
        let mut secrets = Secrets::default();
        if let Some((id, key)) = &options.pebble.external_account {
            let file = write("eab.key", &format!("{key}\n"))?;
            flags += &format!(" --acme-eab-key-id {id} --acme-eab-key-file {}", file.display());
            secrets.add("the external account's key", BASE64_URL_SAFE_NO_PAD.decode(key)?);
            secrets.add("the external account's key file", key);
        }
        let (proxies, controllers) = (fleet::start(&environment, "default", &PROXIES, replicas)?, Vec::new());
        let fixture =
            Fixture { proxies, controllers, pebble, interceptor, store, replicas, flags, secrets, environment };
        fixture.apply(&objects::namespace(TEAM))?;
        Ok(Some(fixture))
    }

    /// Starts or restarts the controllers with additional flags, and waits until all agents are connected.
    pub(super) fn run_controllers(&mut self, flags: &str) -> Result<()> {
        self.controllers.iter_mut().try_for_each(Replica::end)?;
        let config = &mut self.environment.config;
        config.more = self.flags.split(' ').chain(flags.split_whitespace()).map(str::to_owned).collect();
        for controller in &mut self.controllers {
            controller.set_args(config.more.clone());
            controller.start_again()?;
        }
        for number in (1..=self.replicas).skip(self.controllers.len()) {
            self.controllers.push(Replica::start(self.environment.runtime.handle(), number, config)?);
        }
        let socket = self.controllers[self.leader()?].socket();
        self.until("all agents are connected", || Ok(self.block_on(connected_agents(&socket))? == self.proxies.len()))
    }

    pub(super) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.environment.runtime.block_on(future)
    }

    /// Waits for a condition. A timeout reports the logs.
    pub(super) fn until(&self, what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
        let poll = || {
            // sleep: most conditions start a process or make the controller build its status.
            std::thread::sleep(Duration::from_millis(50));
            holds()
        };
        testkit::until(TIMEOUT, what, poll).with_context(|| self.logs())
    }

    pub(super) fn logs(&self) -> String {
        let proxies = self.proxies.iter().map(|pod| pod.proxy.logs());
        let logs: Vec<_> = proxies.chain(self.controllers.iter().map(Replica::logs)).collect();
        format!("{}\n{}", logs.join("\n"), self.pebble.logs())
    }

    /// Waits for a leader and returns its index.
    pub(super) fn leader(&self) -> Result<usize> {
        let leads = |one: &Replica| self.block_on(one.metric("scalws_controller_leader", "")).is_ok_and(|is| is == 1.0);
        let mut found = None;
        self.until("a controller leads", || {
            found = self.controllers.iter().position(leads);
            Ok(found.is_some())
        })?;
        found.context("no leader")
    }

    /// Waits until a metric of the leader has the `expected` value.
    pub(super) fn wait_metric(&self, name: &str, labels: &str, expected: f64) -> Result<()> {
        self.until(&format!("{name}{{{labels}}} is {expected}"), || {
            Ok(self.block_on(self.controllers[self.leader()?].metric(name, labels))? == expected)
        })
    }

    /// Runs `kubectl apply`.
    pub(super) fn apply(&self, objects: &[Value]) -> Result<()> {
        self.environment.plane.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": objects }).to_string())
    }

    pub(super) fn delete(&self, namespace: &str, object: &str) -> Result<()> {
        self.environment.plane.kubectl(&["delete", "--namespace", namespace, object]).map(drop)
    }

    /// Returns what the status API reports about the certificates of the object `Kind/namespace/name`.
    pub(super) fn status(&self, reference: &str) -> Result<Vec<AcmeStatus>> {
        let status = self.block_on(unix_json(&self.controllers[self.leader()?].socket(), "/v1/status"))?;
        let objects = serde_json::from_value::<Document>(status)?.objects;
        Ok(objects.into_iter().filter(|object| object.reference == reference).flat_map(|object| object.acme).collect())
    }

    /// Waits until the status of the Ingress for `host` has a state and a message that contains `text`.
    pub(super) fn wait_state(&self, namespace: &str, host: &str, state: AcmeState, text: &str) -> Result<()> {
        let mut seen = Vec::new();
        self.until(&format!("{host} in {namespace} is {state:?} with {text:?}"), || {
            seen = self.status(&format!("Ingress/{namespace}/{host}"))?;
            Ok(seen.iter().any(|one| one.host == host && one.state == state && one.message.contains(text)))
        })
        .with_context(|| format!("the status is {seen:?}"))?;
        eprintln!("{seen:?}");
        Ok(())
    }

    /// Waits for an Event about the object `name`. `kind` is its type and reason, such as `Normal CertificateIssued`.
    pub(super) fn wait_event(&self, namespace: &str, name: &str, kind: &str, text: &str) -> Result<()> {
        let format =
            r#"--output=jsonpath={range .items[*]}{.involvedObject.name} {.type} {.reason} {.message}{"\n"}{end}"#;
        let (start, mut seen) = (format!("{name} {kind} "), String::new());
        self.until(&format!("an Event {start}has {text:?}"), || {
            seen = self.environment.plane.kubectl(&["get", "events", "--namespace", namespace, format])?;
            Ok(seen.lines().any(|line| line.starts_with(&start) && line.contains(text)))
        })
        .with_context(|| format!("the Events are:\n{seen}"))
    }

    /// Waits until the Secret for `host` satisfies a condition, and returns it.
    pub(super) fn wait_record(&self, host: &str, what: &str, holds: impl Fn(&Record) -> bool) -> Result<Record> {
        let mut seen = None;
        self.until(&format!("the Secret for {host} has {what}"), || {
            seen = self.store.get(TEAM, host);
            Ok(seen.as_ref().is_some_and(&holds))
        })
        .with_context(|| format!("it has {seen:?}"))?;
        seen.context("no Secret")
    }

    /// Sends a request over TLS, and verifies the certificate against the PEM `root`.
    pub(super) fn https(&self, pod: &ProxyPod, host: &str, root: &str) -> Result<Reply> {
        self.block_on(async { Connection::open_tls_at((pod.ip, 443).into(), host, root).await?.get(host, "/").await })
    }

    /// Waits until each proxy of the default fleet responds with `status` and a certificate that `root` verifies.
    pub(super) fn wait_https(&self, host: &str, root: &str, status: u16) -> Result<()> {
        for pod in &self.proxies[..PROXIES.len()] {
            let is_served = || self.https(pod, host, root).is_ok_and(|reply| reply.status == status);
            if !is_served() {
                self.until(&format!("{} serves {host}", pod.name), || Ok(is_served()))
                    .with_context(|| format!("the last response is {:?}", self.https(pod, host, root)))?;
            }
        }
        Ok(())
    }

    /// Waits until the default fleet serves the backend with a certificate from Pebble.
    pub(super) fn wait_served(&self, host: &str) -> Result<()> {
        self.wait_https(host, self.pebble.root(), 200)
    }

    /// Creates an Ingress and waits until it is served with a certificate from Pebble.
    pub(super) fn obtain(&self, namespace: &str, host: &str) -> Result<()> {
        self.apply(&[objects::ingress(namespace, host)])?;
        self.wait_served(host)
    }

    /// Fails if a process panicked, or a private key is in a log, an Event or a support bundle.
    pub(super) fn finish(mut self) -> Result<()> {
        let dump = format!("dump --socket {}", self.controllers[self.leader()?].socket().display());
        let mut seen = Operator::new(None)?.dump(&dump, &[("status.json", "\"issued\"")])?;
        let events = self.environment.plane.kubectl(&["get", "events", "--all-namespaces", "--output=json"])?;
        seen.push(("the Events".to_owned(), events.into()));
        let proxies = self.proxies.iter().map(|pod| self.environment.dir.path().join(&pod.name).join("proxy.log"));
        for path in proxies.chain(self.controllers.iter().map(Replica::log)) {
            let log = fs::read_to_string(&path)?;
            let panic = log.lines().find(|line| line.contains("panicked"));
            ensure!(panic.is_none(), "{}: {panic:?}", path.display());
            seen.push((path.display().to_string(), log.into()));
        }
        self.store.add_keys(&mut self.secrets)?;
        let searched = self.secrets.search()?.none_in(&seen)?;
        eprintln!("{:?}; no key in {searched} bytes", self.pebble.counts());
        Ok(())
    }
}
