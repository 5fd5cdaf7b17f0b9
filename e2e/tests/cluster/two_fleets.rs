//! Two fleets in different namespaces must both receive the CA bundle, and never each other's secrets.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{API_SERVER, ControlPlane, Pod, Settings};
use e2e::http_client::Connection;
use e2e::process::{Process, children_of, events_in};
use e2e::replicas::proxy::Proxy;
use e2e::secrets::{Artifact, Secrets, files, views};
use e2e::shop::Pair;
use pki::{Ca, bundle_from_pem};
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::until;
use tokio::runtime::Runtime;

/// The rendered default release and a fleet-only release.
const FIRST: &str = include_str!("../../../charts/scalws/snapshots/defaults.yaml");
const SECOND: &str = include_str!("../../../charts/scalws/snapshots/another-fleet.yaml");
const CONTROLLERS: [&str; 2] = ["127.0.0.1", "127.0.0.2"];
const HOME: &str = "scalws-system";
/// The timeout for operations that should be immediate, with a margin for slow machines.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The agent certificate lifetime in seconds, which is also the length of each CA rotation step.
const CERTIFICATE: u64 = 10;
/// A password that appears nowhere else.
const PASSWORD: &str = "Tr0ub4dor-canary-3";
const LOG: &str = "trace";

/// A fleet, and an Ingress of its class.
struct Fleet {
    namespace: &'static str,
    deployment: &'static str,
    class: &'static str,
    https: u16,
    /// The namespace of the Ingress. Its host begins with it.
    team: &'static str,
}

const FLEETS: [Fleet; 2] = [
    Fleet { namespace: HOME, deployment: "scalws-default", class: "scalws", https: 443, team: "shop" },
    Fleet { namespace: "proxies", deployment: "edge-default", class: "edge", https: 8443, team: "blog" },
];

impl Fleet {
    fn host(&self) -> String {
        format!("{}.example.com", self.team)
    }

    fn pair(&self) -> Result<Pair> {
        Pair::new(&self.host())
    }

    /// An Ingress with TLS, and a Service for it.
    fn ingress(&self) -> Value {
        let backend = json!({ "service": { "name": "web", "port": { "number": 80 } } });
        let path = json!({ "path": "/", "pathType": "Prefix", "backend": backend });
        let service = json!({
            "apiVersion": "v1", "kind": "Service", "metadata": { "name": "web", "namespace": self.team },
            "spec": { "ports": [{ "port": 80 }] },
        });
        let ingress = json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": { "name": "web", "namespace": self.team },
            "spec": {
                "ingressClassName": self.class, "tls": [{ "hosts": [self.host()], "secretName": "web" }],
                "rules": [{ "host": self.host(), "http": { "paths": [path] } }],
            },
        });
        json!({ "apiVersion": "v1", "kind": "List", "items": [service, ingress] })
    }

    /// Applies the Ingress's TLS Secret.
    fn give(&self, plane: &ControlPlane, certificate: &str, key: &str) -> Result<()> {
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls",
            "metadata": { "name": "web", "namespace": self.team }, "stringData": { "tls.crt": certificate, "tls.key": key },
        });
        apply(plane, self.team, &secret.to_string())
    }

    /// Creates a pod of the fleet's Deployment and returns its token.
    fn pod(&self, plane: &ControlPlane) -> Result<String> {
        let uid = "--output=jsonpath={.metadata.uid}";
        let deployment = plane.kubectl(&["get", "deployment", self.deployment, "--namespace", self.namespace, uid])?;
        let mut owner =
            json!({ "apiVersion": "apps/v1", "kind": "Deployment", "name": self.deployment, "uid": deployment });
        let spec = json!({ "serviceAccountName": self.deployment, "containers": [{ "name": "agent", "image": "localhost/a:1" }] });
        let template = json!({ "metadata": { "labels": { "a": "b" } }, "spec": spec });
        let set = json!({ "selector": { "matchLabels": { "a": "b" } }, "template": template });
        for (version, kind, spec) in [("apps/v1", "ReplicaSet", set), ("v1", "Pod", spec)] {
            owner["controller"] = json!(true);
            let metadata = json!({ "name": self.class, "namespace": self.namespace, "ownerReferences": [owner] });
            let object = json!({ "apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec });
            let made = plane.create(&object)?;
            owner = json!({ "apiVersion": version, "kind": kind, "name": self.class, "uid": made });
        }
        plane.pod_token(self.namespace, self.deployment, self.class)
    }

    /// Returns the CA bundle published in the fleet's namespace, or an empty string.
    fn ca_bundle(&self, plane: &ControlPlane) -> Result<String> {
        plane.ca_bundle(self.namespace, "scalws-ca-bundle")
    }
}

fn apply(plane: &ControlPlane, namespace: &str, objects: &str) -> Result<()> {
    plane.kubectl_stdin(objects, &["apply", "--namespace", namespace, "--filename", "-"]).map(drop)
}

/// Returns the ProxyFleet's condition for the CA bundle.
fn condition(plane: &ControlPlane, namespace: &str) -> Result<String> {
    let of = |field: &str| format!("{{.status.conditions[?(@.type==\"CABundlePublished\")].{field}}}");
    let output = format!("--output=jsonpath={} {}", of("status"), of("message"));
    plane.kubectl(&["get", "proxyfleet", "default", "--namespace", namespace, &output])
}

/// The cluster with both charts, and what runs in it.
struct Fixture {
    secrets: Secrets,
    /// The first CA certificate.
    ca: String,
    proxies: Vec<Proxy>,
    controllers: Vec<Pod>,
    plane: ControlPlane,
    dir: TempDir,
    runtime: Runtime,
}

impl Fixture {
    fn until(&self, what: &str, holds: impl FnMut() -> Result<bool>) -> Result<()> {
        let printed = || {
            let controllers = self.controllers.iter().map(|pod| last(&pod.log()));
            controllers.chain(self.proxies.iter().map(Proxy::logs)).collect::<Vec<_>>().join("\n")
        };
        until(TIMEOUT, what, holds).with_context(printed)
    }

    fn leads(&self, controller: usize) -> Result<bool> {
        Ok(self.controllers[controller].metric("scalws_controller_leader", "")? == 1.0)
    }

    fn controller(&mut self) -> Result<()> {
        let token = self.plane.token(HOME, "scalws-controller", &[])?;
        self.secrets.add("a token of the controllers", signature(&token)?);
        let (own, certificate) = (CONTROLLERS[self.controllers.len()], format!("{CERTIFICATE}s"));
        let [fleet, lease, ca, ca_bundle] =
            ["default", "scalws-controller", "scalws-ca", "scalws-ca-bundle"].map(|name| format!("{HOME}/{name}"));
        let arguments = [
            ["--agent-auth", "pod-token"],
            ["--listen", own],
            ["--fleet", &fleet],
            ["--lease", &lease],
            ["--ca-secret", &ca],
            ["--ca-configmap", &ca_bundle],
            ["--certificate-lifetime", &certificate],
        ];
        let runtime = self.runtime.handle();
        let pod =
            Pod::start_logging(runtime, &self.plane, API_SERVER.parse()?, &token, arguments.as_flattened(), Some(LOG))?;
        self.controllers.push(pod);
        self.until("the controller is ready", || Ok(self.controllers.iter().all(Pod::is_healthy)))
    }

    /// Starts a proxy of each fleet, which trusts what is published in its namespace.
    fn proxies(&mut self) -> Result<()> {
        for fleet in &FLEETS {
            let token = fleet.pod(&self.plane)?;
            self.secrets.add(&format!("the token of {}", fleet.class), signature(&token)?);
            let dir = self.dir.path().join(fleet.class);
            fs::create_dir(&dir)?;
            let ca_bundle = dir.join("ca.crt");
            fs::write(&ca_bundle, fleet.ca_bundle(&self.plane)?)?;
            let controllers = CONTROLLERS.map(str::to_owned);
            let proxy = Proxy::start_logging(&dir, &controllers, [9443, 9444], &ca_bundle, &token, Some(LOG))?;
            self.proxies.push(proxy);
        }
        Ok(())
    }

    /// Gives both fleets new keys, and waits until they are in use.
    fn rotate(&mut self, which: &str) -> Result<Vec<Pair>> {
        let pairs: Vec<Pair> = FLEETS.iter().map(Fleet::pair).collect::<Result<_>>()?;
        for (fleet, pair) in FLEETS.iter().zip(&pairs) {
            self.secrets.add_key(&format!("the {which} key of {}", fleet.class), &pair.key)?;
            fleet.give(&self.plane, &pair.certificate, &pair.key)?;
        }
        for (fleet, pair) in FLEETS.iter().zip(&pairs) {
            self.until(&format!("{} shows its {which} certificate", fleet.class), || {
                let host = fleet.host();
                let connection = Connection::open_tls(fleet.https, &host, &pair.certificate);
                Ok(self.runtime.block_on(connection).is_ok())
            })?;
        }
        Ok(pairs)
    }

    /// Returns whether the leader reports the first Ingress's Secret as invalid.
    fn is_refused(&self) -> Result<bool> {
        let events = events_in(&self.controllers[0].view("/v1/status")?, "Ingress/shop/web")?;
        Ok(events.iter().any(|event| event.contains("CertificateInvalid")))
    }

    /// Adds the current CA keys to the secrets to search for.
    fn record_ca_keys(&mut self, when: &str) -> Result<()> {
        let secret = self.plane.kubectl(&["get", "secret", "scalws-ca", "--namespace", HOME, "--output=json"])?;
        let secret: Value = serde_json::from_str(&secret)?;
        for name in ["ca.key", "next.key"] {
            if let Some(key) = secret["data"][name].as_str() {
                let pem = base64::Engine::decode(&base64::prelude::BASE64_STANDARD, key)?;
                self.secrets.add_key(&format!("{name} of the CA {when}"), &String::from_utf8(pem)?)?;
            }
        }
        Ok(())
    }
}

/// The part of a token that is secret.
fn signature(token: &str) -> Result<&str> {
    Ok(token.rsplit_once('.').context("a token has a signature")?.1)
}

fn last(text: &str) -> String {
    let lines: Vec<_> = text.lines().rev().filter(|line| !line.contains("DEBUG")).take(20).collect();
    lines.into_iter().rev().collect::<Vec<_>>().join("\n")
}

/// Applies both releases, a CA that is due for rotation, a conflicting ConfigMap and a third fleet without RBAC rules.
fn start(what: &str) -> Result<Option<Fixture>> {
    let Some(plane) = ControlPlane::start(what, &Settings::default())? else { return Ok(None) };
    let runtime = plane.enter()?;
    plane.define_fleets()?;
    for namespace in [HOME, "proxies", "tenant", "shop", "blog"] {
        plane.kubectl(&["create", "namespace", namespace])?;
    }
    let day = Duration::from_secs(24 * 3600);
    let minted = Ca::generate("an old one", SystemTime::now() - 200 * day, 365 * day)?;
    let (certificate, key) = (minted.certificate_pem.as_str(), minted.key_pem.as_str());
    let objects = [
        json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "scalws-ca", "namespace": HOME },
            "stringData": { "ca.crt": certificate, "ca.key": key },
        }),
        json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "db", "namespace": "shop" },
            "stringData": { "password": PASSWORD },
        }),
        json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "scalws-ca-bundle", "namespace": "proxies" },
            "data": { "ca.crt": "mine" },
        }),
        json!({
            "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": { "name": "default", "namespace": "tenant" },
            "spec": { "workload": { "kind": "Deployment", "name": "own" } },
        }),
    ];
    for object in objects.iter().chain(&FLEETS.each_ref().map(Fleet::ingress)) {
        plane.create(object)?;
    }
    apply(&plane, HOME, FIRST)?;
    plane.delete_webhook()?;
    apply(&plane, "proxies", SECOND)?;
    let mut secrets = Secrets::default();
    secrets.add("the password", PASSWORD);
    secrets.add_key("the first CA key", key)?;
    let dir = tempfile::tempdir()?;
    let ca = minted.certificate_pem;
    Ok(Some(Fixture { secrets, ca, proxies: Vec::new(), controllers: Vec::new(), plane, dir, runtime }))
}

/// Checks that the leader writes the ConfigMap in each fleet's namespace, and reports conflicts and denials.
fn ca_bundle_is_published_to_each_fleet(fixture: &Fixture) -> Result<()> {
    let plane = &fixture.plane;
    let [first, second] = &FLEETS;
    let says = |namespace: &str, status: &str, why: &str| -> Result<bool> {
        let condition = condition(plane, namespace)?;
        Ok(condition.starts_with(status) && condition.contains(why))
    };
    fixture.until("a foreign ConfigMap is reported", || says("proxies", "False", "delete it"))?;
    ensure!(second.ca_bundle(plane)? == "mine", "it was overwritten");
    plane.kubectl(&["delete", "configmap", "scalws-ca-bundle", "--namespace", "proxies"])?;
    fixture.until("the ConfigMap is recreated", || says("proxies", "True", ""))?;
    fixture.until("both bundles match", || Ok(first.ca_bundle(plane)? == second.ca_bundle(plane)?))?;
    fixture.until("the forbidden write is reported", || says("tenant", "False", "controller.enabled=false"))
}

/// Checks that a failure is logged once and that the bundle is written only for its three changes.
fn is_logged_and_written_once(leader: &Pod) -> Result<()> {
    let log = leader.log();
    let lines =
        |message: &str, place: &str| log.lines().filter(|line| line.contains(message) && line.contains(place)).count();
    let printed = lines("failed to publish the CA bundle", "tenant/scalws-ca-bundle");
    let written = lines("published the CA bundle", "proxies/scalws-ca-bundle");
    ensure!(printed == 1 && written <= 3, "logged {printed} times, written {written} times\n{}", last(&log));
    Ok(())
}

/// Checks that the chart's fleet, which is also `--fleet`, never falls back to default settings.
fn a_deleted_default_fleet_keeps_its_configuration(fixture: &mut Fixture, pair: &Pair) -> Result<()> {
    let is_gone = |fixture: &Fixture| {
        let config = fixture.controllers[0].view("/debug/config")?;
        let fleets = config["fleets"].as_array().context("no fleets")?;
        Ok(fleets.iter().map(|fleet| &fleet["name"]).eq(["proxies/default", "tenant/default"]))
    };
    fixture.plane.kubectl(&["delete", "proxyfleet", "default", "--namespace", HOME])?;
    fixture.until("the fleet is removed", || is_gone(fixture))?;
    fixture.plane.kubectl(&["delete", "ingressclass", FLEETS[0].class])?;
    fixture.controllers.clear();
    fixture.controller()?;
    fixture.until("a new controller does not restore it, even without its class", || is_gone(fixture))?;
    let host = FLEETS[0].host();
    fixture.runtime.block_on(Connection::open_tls(FLEETS[0].https, &host, &pair.certificate)).map(drop)
}

/// Collects all observable output.
fn outputs(fixture: &Fixture) -> Result<Vec<Artifact>> {
    let mut seen = files(fixture.dir.path())?;
    let ask = |socket: PathBuf, calls: &[&str]| fixture.runtime.block_on(views(&socket, calls));
    for controller in &fixture.controllers {
        seen.extend(of_controller(controller)?);
        let calls = ["/metrics", "/readyz", "/v1/status", "/debug/objects", "/debug/config", "/debug/agents"];
        seen.extend(ask(controller.socket(), &calls)?);
    }
    for proxy in &fixture.proxies {
        seen.extend(ask(proxy.volume().join("admin.sock"), &["/metrics", "/v1/config", "/v1/upstreams"])?);
        seen.extend(ask(proxy.volume().join("agent.sock"), &["/metrics", "/readyz"])?);
    }
    let kinds = fixture.plane.kubectl(&["api-resources", "--verbs=list", "--output=name"])?;
    let kinds: Vec<_> = kinds.lines().filter(|kind| *kind != "secrets").collect();
    let all = ["get", &kinds.join(","), "--all-namespaces", "--output=json", "--show-managed-fields"];
    seen.push(("all objects but Secrets".to_owned(), fixture.plane.kubectl(&all)?.into_bytes()));
    Ok(seen)
}

fn of_controller(controller: &Pod) -> Result<Vec<Artifact>> {
    let mut seen = files(&controller.state())?;
    seen.push(("a controller's log".to_owned(), controller.log().into_bytes()));
    Ok(seen)
}

/// Returns the command line and environment of each process, and checks that core dumps are disabled.
fn of_processes() -> Result<Vec<Artifact>> {
    let mut ours = children_of(i32::try_from(std::process::id())?);
    ours.retain(|process| ["scalws-controller", "scalws-agent", "scalwsd"].iter().any(|name| process.is(name)));
    let workers: Vec<Process> = ours.iter().flat_map(|process| children_of(process.pid)).collect();
    ours.extend(workers);
    ensure!(ours.len() >= 5, "a controller, two agents and two proxies: {ours:?}");
    let mut seen = Vec::new();
    for process in &ours {
        let file = |name: &str| fs::read(format!("/proc/{}/{name}", process.pid));
        let limits = String::from_utf8(file("limits")?)?;
        let core = limits.lines().find(|line| line.starts_with("Max core file size")).context("no such limit")?;
        ensure!(core.split_whitespace().skip(4).take(2).eq(["0", "0"]), "{process:?}: {core}");
        seen.push((format!("arguments of {process:?}"), file("cmdline")?));
        seen.push((format!("variables of {process:?}"), file("environ")?));
    }
    Ok(seen)
}

#[test]
fn two_fleets_trust_the_same_controllers_and_no_secret_shows_outside_of_its_fleet() -> Result<()> {
    let Some(mut fixture) = start("two fleets at a real API server, and a search for their secrets")? else {
        return Ok(());
    };
    fixture.controller()?;
    fixture.until("it leads", || fixture.leads(0))?;
    ca_bundle_is_published_to_each_fleet(&fixture)?;
    fixture.controller()?;
    fixture.proxies()?;
    fixture.record_ca_keys("at the start")?;
    fixture.rotate("first")?;
    let second = fixture.rotate("second")?;

    // Make a Secret invalid in two ways.
    let odd = FLEETS[0].pair()?;
    fixture.secrets.add_key("a key without a certificate", &odd.key)?;
    for (certificate, key) in [(&*second[0].certificate, &*odd.key), (PASSWORD, PASSWORD)] {
        FLEETS[0].give(&fixture.plane, certificate, key)?;
        fixture.until("the Secret is refused", || fixture.is_refused())?;
        FLEETS[0].give(&fixture.plane, &second[0].certificate, &second[0].key)?;
        fixture.until("the Secret is accepted", || Ok(!fixture.is_refused()?))?;
    }

    // The leader dies, and the other one serves both.
    is_logged_and_written_once(&fixture.controllers[0])?;
    let mut seen = of_controller(&fixture.controllers[0])?;
    drop(fixture.controllers.remove(0));
    fixture.until("the other controller leads", || fixture.leads(0))?;
    fixture.rotate("third")?;

    // After the rotation, both namespaces have only the new CA.
    fixture.until("only the new CA remains", || {
        let ca_bundle = FLEETS[1].ca_bundle(&fixture.plane)?;
        Ok(ca_bundle == FLEETS[0].ca_bundle(&fixture.plane)?
            && !ca_bundle.contains(fixture.ca.trim())
            && bundle_from_pem(&ca_bundle)?.len() == 1)
    })?;
    fixture.record_ca_keys("at the end")?;
    let fourth = fixture.rotate("fourth")?;

    is_logged_and_written_once(&fixture.controllers[0])?;

    let search = fixture.secrets.search()?;
    for (fleet, proxy) in FLEETS.iter().zip(&fixture.proxies) {
        let expected = [format!("the fourth key of {}", fleet.class), format!("the token of {}", fleet.class)];
        let expected = BTreeSet::from(expected.each_ref().map(String::as_str));
        fixture.until(&format!("the volume of {} has its own present key, and no other", fleet.class), || {
            let files = files(proxy.volume())?;
            Ok(files.iter().flat_map(|(_, bytes)| search.found(bytes)).collect::<BTreeSet<_>>() == expected)
        })?;
        let places = files(proxy.volume())?;
        // The test itself put the token on the volume.
        seen.extend(places.into_iter().filter(|(path, _)| !path.contains("/keys/") && !path.ends_with("/join-token")));
    }
    seen.extend(outputs(&fixture)?);
    seen.extend(of_processes()?);
    let says_little =
        |(place, bytes): &&Artifact| place.ends_with("log") && !String::from_utf8_lossy(bytes).contains("DEBUG");
    let quiet = seen.iter().find(says_little);
    ensure!(quiet.is_none(), "debug logging is off in {:?}", quiet.map(|(place, _)| place));
    let bytes = search.none_in(&seen)?;
    eprintln!("{bytes} bytes of {} outputs, no secret in them", seen.len());
    a_deleted_default_fleet_keeps_its_configuration(&mut fixture, &fourth[0])
}
