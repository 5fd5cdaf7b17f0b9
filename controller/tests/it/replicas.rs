//! Tests leader election and failover between controller processes against the fake API server.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use fake_apiserver::http::Running;
use fake_apiserver::{Effect, Fault, Server, Settings};
use http::Request;
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use pki::join_token::{Claims, JoinKey};
use pki::{AgentIdentity, FleetId, ca_dir};
use push::grpc::client;
use serde_json::{Value, json};
use tokio::net::UnixStream;

use crate::process::fake_agent::FakeAgent;

const LIMIT: Duration = Duration::from_secs(30);
const TIMES: [&str; 6] = ["--lease-duration", "2s", "--renew-deadline", "1300ms", "--retry-period", "300ms"];
const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/scalws/leases/scalws-controller";

pub(crate) struct Fixture {
    pub(crate) directory: tempfile::TempDir,
    pub(crate) api: Running,
    client: Client<HttpConnector, Full<Bytes>>,
}

pub(crate) struct Replica {
    pub(crate) child: Child,
    socket: PathBuf,
    log: PathBuf,
}

impl Drop for Replica {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Fixture {
    pub(crate) async fn start() -> Fixture {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("manifests")).unwrap();
        let ca = directory.path().join("ca");
        ca_dir::create(&ca, "test", SystemTime::now(), Duration::from_secs(3600)).unwrap();
        let api = Running::start(Server::new(Settings::default())).await.unwrap();
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "c", "users": [{ "name": "u", "user": {} }],
            "clusters": [{ "name": "k", "cluster": { "server": api.url() } }],
            "contexts": [{ "name": "c", "context": { "cluster": "k", "user": "u" } }],
        });
        fs::write(directory.path().join("kubeconfig"), config.to_string()).unwrap();
        let client = Client::builder(TokioExecutor::new()).build_http();
        let fixture = Fixture { directory, api, client };
        fixture.send("POST", "/api/v1/namespaces", &json!({ "metadata": { "name": "scalws" } })).await;
        // Like the chart, create an empty Lease that is free immediately.
        let lease = json!({ "metadata": { "name": "scalws-controller", "namespace": "scalws" } });
        fixture.send("POST", "/apis/coordination.k8s.io/v1/namespaces/scalws/leases", &lease).await;
        fixture
    }

    pub(crate) async fn send(&self, method: &str, path: &str, object: &Value) -> Value {
        let request = Request::builder().method(method).uri(format!("{}{path}", self.api.url()));
        let request = request.header("content-type", "application/json").body(object.to_string().into()).unwrap();
        let body = self.client.request(request).await.unwrap().into_body().collect().await.unwrap().to_bytes();
        serde_json::from_slice(&body).unwrap_or_default()
    }

    pub(crate) async fn lease(&self) -> Value {
        let request = Request::get(format!("{}{LEASE}", self.api.url())).body(Full::default()).unwrap();
        let body = self.client.request(request).await.unwrap().into_body().collect().await.unwrap().to_bytes();
        serde_json::from_slice(&body).unwrap()
    }

    async fn epoch(&self) -> u64 {
        self.lease().await["metadata"]["annotations"]["scalws.io/epoch"].as_str().unwrap_or("0").parse().unwrap()
    }

    fn command(&self, name: &str) -> Command {
        let mut command = self.command_without_source(name);
        command.arg("--manifests").arg(self.directory.path().join("manifests"));
        command
    }

    fn command_without_source(&self, name: &str) -> Command {
        let directory = self.directory.path().join(name);
        fs::create_dir_all(&directory).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_scalws-controller"));
        command.arg("--kubeconfig").arg(self.directory.path().join("kubeconfig"));
        command.arg("--ca-dir").arg(self.directory.path().join("ca"));
        command.arg("--state").arg(directory.join("state")).arg("--socket").arg(directory.join("c.sock"));
        command.args(["--listen", "127.0.0.1", "--enroll-port", "0", "--push-port", "0", "--advertise", name]);
        command.env("SCALWS_TEST_FAIL_TASK", directory.join("fail-task"));
        command.env("SCALWS_TEST_KILL_SWITCH", directory.join("kill")).env("SCALWS_TEST_STEP_LIMIT_MS", "700");
        command.args(["--http", "8080", "--https", "8443", "--log", "json"]).stdin(Stdio::null());
        command
    }

    fn replica(&self, name: &str) -> Replica {
        self.replica_with(name, &TIMES)
    }

    /// Starts a replica that can be probed, at a loopback address that no other test uses.
    fn probed_replica(&self, number: u8, times: &[&str]) -> Replica {
        let [_, _, high, low] = std::process::id().to_be_bytes();
        let address = format!("127.{high}.{low}.{}", 100 + number);
        self.replica_with(&address, &[times, &["--metrics-listen", &format!("{address}:19445")]].concat())
    }

    pub(crate) fn replica_with(&self, name: &str, arguments: &[&str]) -> Replica {
        let log = self.directory.path().join(format!("{name}.log"));
        let reads_cluster = arguments.contains(&"--source=cluster");
        let mut command = if reads_cluster { self.command_without_source(name) } else { self.command(name) };
        let child = command.args(arguments).stderr(fs::File::create(&log).unwrap()).spawn().unwrap();
        Replica { child, socket: self.directory.path().join(name).join("c.sock"), log }
    }
}

impl Replica {
    pub(crate) async fn leads(&self) -> bool {
        self.get("/metrics").await.lines().any(|line| line == "scalws_controller_leader 1")
    }

    /// Returns a response of the admin API, or an empty string if there is none.
    pub(crate) async fn get(&self, path: &str) -> String {
        let Ok(stream) = UnixStream::connect(&self.socket).await else { return String::new() };
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        let request =
            Request::get(format!("http://c{path}")).header("host", "c").body(Full::<Bytes>::default()).unwrap();
        let Ok(response) = sender.send_request(request).await else { return String::new() };
        let body = response.into_body().collect().await.unwrap().to_bytes();
        String::from_utf8_lossy(&body).into_owned()
    }

    pub(crate) fn stderr(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    /// Returns a field of the line that the replica logs at startup.
    pub(crate) fn started_with(&self, field: &str) -> String {
        let stderr = self.stderr();
        let line = stderr.lines().find(|line| line.contains("controller started")).expect(&stderr);
        serde_json::from_str::<Value>(line).unwrap()["fields"][field].as_str().unwrap().to_owned()
    }

    async fn until_it_probes(&self, leader: &Replica) {
        let identity = leader.started_with("identity");
        let is_response = |line: &str| line.contains("the leader responds to probes") && line.contains(&identity);
        until("the leader responds to probes", &[self, leader], || async { self.stderr().lines().any(is_response) })
            .await;
    }

    pub(crate) fn signal(&self, signal: rustix::process::Signal) {
        let pid = rustix::process::Pid::from_raw(self.child.id().cast_signed()).unwrap();
        rustix::process::kill_process(pid, signal).unwrap();
    }
}

pub(crate) async fn until<F: Future<Output = bool>>(what: &str, replicas: &[&Replica], mut holds: impl FnMut() -> F) {
    let mut deadline = testkit::Deadline::after(LIMIT);
    while !holds().await {
        let stderr = || replicas.iter().map(|replica| replica.stderr()).collect::<Vec<_>>().join("\n");
        assert!(!deadline.has_passed(), "not within {LIMIT:?}: {what}\n{}", stderr());
        // sleep: polls a condition.
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_leads_another_takes_over_in_a_higher_epoch_and_sigterm_gives_the_lease_back() {
    let fixture = Fixture::start().await;
    let first = fixture.replica("first");
    until("the first leads", &[&first], || first.leads()).await;
    let mut second = fixture.replica("second");
    until("the second follows", &[&second], || async { second.stderr().contains("\"leader\":\"first\"") }).await;
    assert!(!second.leads().await, "two lead");
    let epoch = fixture.epoch().await;

    drop(first);
    until("the second leads after the first was killed", &[&second], || second.leads()).await;
    assert!(fixture.epoch().await > epoch, "the epoch did not grow: {}", fixture.lease().await);

    let third = fixture.replica("third");
    until("the third follows", &[&third], || async { third.stderr().contains("\"leader\":\"second\"") }).await;
    let epoch = fixture.epoch().await;
    second.signal(rustix::process::Signal::TERM);
    let status = second.child.wait().unwrap();
    assert!(status.success(), "{status}\n{}", second.stderr());
    until("the third leads after the second ended", &[&third], || third.leads()).await;
    assert!(fixture.epoch().await > epoch, "{}", fixture.lease().await);

    // A released Lease has no holder and keeps its epoch.
    let epoch = fixture.epoch().await;
    third.signal(rustix::process::Signal::TERM);
    until("the Lease is free", &[&third], || async { fixture.lease().await["spec"]["holderIdentity"].is_null() }).await;
    assert_eq!(fixture.epoch().await, epoch);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_frozen_or_restarted_leader_is_replaced_before_its_lease_expires() {
    // The Lease outlasts the test, so only evidence can cause a takeover.
    let times = ["--lease-duration", "3600s", "--renew-deadline", "1800s"];
    let fixture = Fixture::start().await;
    let first = fixture.probed_replica(1, &times);
    until("the first leads", &[&first], || first.leads()).await;
    let second = fixture.probed_replica(2, &times);
    second.until_it_probes(&first).await;

    drop(first);
    until("the second leads after the first was killed", &[&second], || second.leads()).await;
    assert_eq!(fixture.epoch().await, 2);

    let third = fixture.probed_replica(3, &times);
    third.until_it_probes(&second).await;
    second.signal(rustix::process::Signal::STOP);
    until("the third leads while the second is frozen", &[&third], || third.leads()).await;
    second.signal(rustix::process::Signal::CONT);
    second.until_it_probes(&third).await;
    until("the second follows", &[&second], || async { !second.leads().await }).await;
    assert_eq!(fixture.epoch().await, 3);

    drop((second, third));
    let restarted = fixture.probed_replica(3, &times);
    until("the only replica leads again after a restart", &[&restarted], || restarted.leads()).await;
    assert_eq!(fixture.epoch().await, 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_api_server_that_responds_two_seconds_late_changes_no_leader_and_interrupts_no_push() {
    let fixture = Fixture::start().await;
    let (part, manifests) = (fixture.directory.path().join("part"), fixture.directory.path().join("manifests"));
    let class = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": { "name": "nginx" },
        "spec": { "controller": "scalws.io/ingress-controller" },
    });
    fs::write(manifests.join("class.yaml"), class.to_string()).unwrap();
    let leader = fixture.probed_replica(4, &[]);
    until("the first leads", &[&leader], || leader.leads()).await;
    let follower = fixture.probed_replica(5, &[]);
    follower.until_it_probes(&leader).await;
    let ca = ca_dir::read(&fixture.directory.path().join("ca")).unwrap();
    let agent = AgentIdentity::new(FleetId::new("scalws", "default"), "proxy", "proxy").unwrap();
    let token = JoinKey::of(&ca).issue(&Claims { agent, not_after: u64::MAX }).unwrap();
    let credentials = client::enroll(&leader.started_with("enroll"), ca.bundle(), token).await.unwrap();
    let agent = FakeAgent::connect(&leader.started_with("push"), &credentials, Arc::default()).await;

    fixture.api.with(|server| server.faults.add(Fault::of_all(Effect::Delay(2_000))));
    // Reading the Lease takes 2 s too, so the rounds outlast the default lease duration.
    for round in 0..9 {
        let host = format!("round-{round}.example");
        let backend = json!({ "service": { "name": "web", "port": { "number": 80 } } });
        let paths = json!([{ "path": "/", "pathType": "Prefix", "backend": backend }]);
        let ingress = json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": { "name": format!("round-{round}") },
            "spec": { "ingressClassName": "nginx", "rules": [{ "host": host, "http": { "paths": paths } }] },
        });
        fs::write(&part, ingress.to_string()).unwrap();
        fs::rename(&part, manifests.join(format!("{round}.yaml"))).unwrap();
        let arrived = || agent.volume.lock().unwrap().bodies.keys().any(|key| key.to_string().contains(&host));
        until("the agent has the new Ingress", &[&leader, &follower], || async { arrived() }).await;
        assert_eq!(fixture.epoch().await, 1, "{}\n{}", leader.stderr(), follower.stderr());
    }
    assert!(!leader.stderr().contains("failed to renew the Lease in time"), "{}", leader.stderr());
}

#[tokio::test(flavor = "multi_thread")]
async fn agents_are_told_of_an_outage_while_the_api_server_fails_or_hangs_but_not_while_it_forbids_access() {
    let fixture = Fixture::start().await;
    let only = fixture.replica("only");
    until("it leads", &[&only], || only.leads()).await;
    let ca = ca_dir::read(&fixture.directory.path().join("ca")).unwrap();
    let agent = AgentIdentity::new(FleetId::new("scalws", "default"), "proxy", "proxy").unwrap();
    let token = JoinKey::of(&ca).issue(&Claims { agent, not_after: u64::MAX }).unwrap();
    let credentials = client::enroll(&only.started_with("enroll"), ca.bundle(), token).await.unwrap();
    let agent = FakeAgent::connect(&only.started_with("push"), &credentials, Arc::default()).await;

    let unavailable = Some(Effect::Reject(503, None));
    let forbidden = Some(Effect::Reject(403, None));
    for (effect, expected) in [(unavailable, true), (forbidden, false), (Some(Effect::Hang), true), (None, false)] {
        fixture.api.with(|server| {
            server.faults.clear();
            effect.map(|effect| server.faults.add(Fault::of_all(effect)))
        });
        let has_outage = || agent.volume.lock().unwrap().has_outage;
        until(&format!("{effect:?} is reported"), &[&only], || async { has_outage() == expected }).await;
    }
}

/// Returns the status and body from the metrics listener.
async fn probe(fixture: &Fixture, address: &str, method: &str, path: &str) -> (u16, String) {
    let request =
        Request::builder().method(method).uri(format!("http://{address}{path}")).body(Full::default()).unwrap();
    let response = fixture.client.request(request).await.unwrap();
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (status, String::from_utf8_lossy(&body).into_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn over_tcp_there_are_health_and_metrics_and_nothing_else() {
    let fixture = Fixture::start().await;
    let log = fixture.directory.path().join("only.log");
    let mut command = fixture.command("only");
    command.args(TIMES).args(["--metrics-listen", "127.0.0.1:0"]).stderr(fs::File::create(&log).unwrap());
    let only = Replica { child: command.spawn().unwrap(), socket: fixture.directory.path().join("only/c.sock"), log };
    until("it leads", &[&only], || only.leads()).await;
    let stderr = only.stderr();
    let serving = stderr.lines().find(|line| line.contains("serving health and metrics")).expect(&stderr);
    let serving: Value = serde_json::from_str(serving).unwrap();
    let address = serving["fields"]["address"].as_str().unwrap();

    assert_eq!(probe(&fixture, address, "GET", "/healthz").await, (200, "ok\n".to_owned()));
    assert_eq!(probe(&fixture, address, "GET", "/readyz").await.0, 200);
    let (status, metrics) = probe(&fixture, address, "GET", "/metrics").await;
    assert!(status == 200 && metrics.contains("scalws_controller_leader 1"), "{status} {metrics}");
    let scrape = Request::get(format!("http://{address}/metrics")).header("accept-encoding", "gzip");
    let compressed = fixture.client.request(scrape.body(Full::default()).unwrap()).await.unwrap();
    assert_eq!(compressed.headers()["content-encoding"], "gzip");
    assert!(compressed.collect().await.unwrap().to_bytes().len() < metrics.len() / 2);
    for path in ["/v1/status", "/debug/objects", "/debug/config", "/debug/agents", "/", "/metrics/"] {
        assert_eq!(probe(&fixture, address, "GET", path).await.0, 404, "{path} is exposed without authentication");
    }
    for (method, path) in [("POST", "/v1/confirm"), ("POST", "/v1/wait"), ("POST", "/metrics")] {
        assert_eq!(
            probe(&fixture, address, method, path).await.0,
            404,
            "{method} {path} is exposed without authentication"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_pauses_during_an_api_server_outage_and_then_resumes() {
    let mut fixture = Fixture::start().await;
    let only = fixture.replica("only");
    until("it leads", &[&only], || only.leads()).await;
    let epoch = fixture.epoch().await;
    fixture.api.stop().await;
    until("it leads no more", &[&only], || async { !only.leads().await }).await;
    assert!(only.stderr().contains("failed to renew the Lease in time"), "{}", only.stderr());
    fixture.api.start_again().await.unwrap();
    until("it leads again", &[&only], || only.leads()).await;
    assert_eq!(fixture.epoch().await, epoch, "no other replica led, so the epoch is the same");
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_that_cannot_work_end_the_process_with_the_reason() {
    let fixture = Fixture::start().await;
    let stderr_with = |more: &[&str]| {
        let output = fixture.command("wrong").args(more).output().unwrap();
        assert!(!output.status.success());
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let text = stderr_with(&["--renew-deadline", "15s"]);
    assert!(text.contains("--renew-deadline must be shorter"), "{text}");
    let text = stderr_with(&["--lease", "no-namespace"]);
    assert!(text.contains("--lease") && text.contains("namespace"), "{text}");
    let mut command = fixture.command("unreachable");
    command.args(["--ca-secret=scalws/ca"]);
    let text = String::from_utf8_lossy(&command.output().unwrap().stderr).into_owned();
    assert!(text.contains("--ca-secret") && text.contains("--ca-dir"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn repairing_an_old_object_that_could_not_be_decoded_takes_no_host() {
    let fixture = Fixture::start().await;
    let ingress = |namespace: &str, hosts: &[&str], tls_host: &str| {
        let backend = json!({ "service": { "name": "s", "port": { "number": 80 } } });
        let http = json!({ "paths": [{ "path": "/", "pathType": "Prefix", "backend": backend }] });
        let rules: Vec<_> = hosts.iter().map(|host| json!({ "host": host, "http": http })).collect();
        let spec = json!({ "ingressClassName": "c", "rules": rules, "tls": [{ "hosts": [tls_host] }] });
        json!({ "metadata": { "namespace": namespace, "name": "i" }, "spec": spec })
    };
    let ingresses = |namespace: &str| format!("/apis/networking.k8s.io/v1/namespaces/{namespace}/ingresses");
    let class = json!({ "metadata": { "name": "c" }, "spec": { "controller": translate::INGRESS_CONTROLLER } });
    fixture.send("POST", "/apis/networking.k8s.io/v1/ingressclasses", &class).await;
    // The Ingress in blog is older, or sorts first. An API server accepts its TLS host, but the decoder does not.
    for (namespace, host, tls_host) in [("blog", "blog.test", "192.0.2.1"), ("shop", "shop.test", "shop.test")] {
        fixture.send("POST", "/api/v1/namespaces", &json!({ "metadata": { "name": namespace } })).await;
        fixture.send("POST", &ingresses(namespace), &ingress(namespace, &[host], tls_host)).await;
    }
    let only = fixture.replica_with("only", &["--source=cluster"]);
    let config = || only.get("/debug/config");
    until("it has synced", &[&only], || async { config().await.contains("Ingress/shop/i/shop.test") }).await;
    assert!(!config().await.contains("blog.test"));

    let repaired = ingress("blog", &["blog.test", "shop.test"], "blog.test");
    fixture.send("PUT", &format!("{}/i", ingresses("blog")), &repaired).await;
    until("the repair is published", &[&only], || async { config().await.contains("Ingress/blog/i/blog.test") }).await;
    let config = config().await;
    assert!(config.contains("Ingress/shop/i/shop.test") && !config.contains("Ingress/blog/i/shop.test"), "{config}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_takes_no_host_across_a_failover_and_a_restart() {
    const CLAIMS: &str = "/api/v1/namespaces/scalws/configmaps/claims";
    let fixture = Fixture::start().await;
    let ingress = |namespace: &str, hosts: &[&str]| {
        let backend = json!({ "service": { "name": "s", "port": { "number": 80 } } });
        let http = json!({ "paths": [{ "path": "/", "pathType": "Prefix", "backend": backend }] });
        let rules: Vec<_> = hosts.iter().map(|host| json!({ "host": host, "http": http })).collect();
        json!({ "metadata": { "namespace": namespace, "name": "i" }, "spec": { "ingressClassName": "c", "rules": rules } })
    };
    let ingresses = |namespace: &str| format!("/apis/networking.k8s.io/v1/namespaces/{namespace}/ingresses");
    let class = json!({ "metadata": { "name": "c" }, "spec": { "controller": translate::INGRESS_CONTROLLER } });
    fixture.send("POST", "/apis/networking.k8s.io/v1/ingressclasses", &class).await;
    // The fake API server has no server-side apply, with which the controller would create the ConfigMap.
    fixture.send("POST", "/api/v1/namespaces/scalws/configmaps", &json!({ "metadata": { "name": "claims" } })).await;
    // The Ingress in blog is older, or sorts first.
    for namespace in ["blog", "shop"] {
        fixture.send("POST", "/api/v1/namespaces", &json!({ "metadata": { "name": namespace } })).await;
        fixture.send("POST", &ingresses(namespace), &ingress(namespace, &[&format!("{namespace}.test")])).await;
    }
    // No Lease expires during the test.
    let flags = ["--source=cluster", "--claims-configmap=scalws/claims", "--lease-duration=120s"];
    let start = |name: &str| fixture.replica_with(name, &flags);
    let assert_shop_keeps_its_host = async |replica: &Replica| {
        let is_edited = || async { replica.get("/debug/config").await.contains("Ingress/blog/i/new.test") };
        until("the edit is published", &[replica], is_edited).await;
        let config = replica.get("/debug/config").await;
        assert!(
            config.contains("Ingress/shop/i/shop.test") && !config.contains("Ingress/blog/i/shop.test"),
            "{config}"
        );
    };

    let first = start("first");
    until("the first leads", &[&first], || first.leads()).await;
    until("the first has synced", &[&first], || async { first.get("/debug/config").await.contains("shop.test") }).await;
    let stored = || fixture.send("GET", CLAIMS, &Value::Null);
    until("the owners are stored", &[&first], || async { stores_owner(&stored().await, "shop") }).await;
    fixture.send("PUT", &format!("{}/i", ingresses("blog")), &ingress("blog", &["shop.test", "new.test"])).await;
    assert_shop_keeps_its_host(&first).await;

    // The second replica has missed the edit, and finds the table only when it takes over.
    let mut claims = stored().await;
    claims["metadata"] = json!({ "name": "claims" });
    drop(first);
    let set_holder = async |holder: &str| loop {
        let mut lease = fixture.lease().await;
        lease["spec"] = json!({ "holderIdentity": holder, "leaseDurationSeconds": 120 });
        // The last renewal of the first replica may still be in flight.
        if fixture.send("PUT", LEASE, &lease).await["kind"] == "Lease" {
            break;
        }
    };
    set_holder("other").await;
    fixture.send("PUT", CLAIMS, &json!({ "metadata": { "name": "claims" } })).await;
    let second = start("second");
    until("the second has synced", &[&second], || async { second.get("/debug/config").await.contains("new.test") })
        .await;
    fixture.send("PUT", CLAIMS, &claims).await;
    set_holder("").await;
    until("the second leads", &[&second], || second.leads()).await;
    assert_shop_keeps_its_host(&second).await;

    // The third replica remains a follower, so it has only what it read at its start.
    drop(second);
    assert_shop_keeps_its_host(&start("third")).await;
}

/// Returns whether the owner table in a ConfigMap has a row of `namespace`.
fn stores_owner(config_map: &Value, namespace: &str) -> bool {
    let table = serde_json::from_value::<k8s_openapi::ByteString>(config_map["binaryData"]["owners"].clone());
    table.is_ok_and(|table| String::from_utf8_lossy(&table.0).contains(namespace))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_takes_no_host_while_no_controller_runs() {
    let fixture = Fixture::start().await;
    let put = |namespace: &str, year: u16, hosts: &[&str]| {
        let backend = json!({ "service": { "name": "s", "port": { "number": 80 } } });
        let http = json!({ "paths": [{ "path": "/", "pathType": "Prefix", "backend": backend }] });
        let rules: Vec<_> = hosts.iter().map(|host| json!({ "host": host, "http": http })).collect();
        let ingress = json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
            "metadata": { "namespace": namespace, "name": "i", "creationTimestamp": format!("{year}-01-01T00:00:00Z") },
            "spec": { "ingressClassName": "c", "rules": rules },
        });
        fixture.api.with(|server| server.apply(0, ingress)).unwrap();
    };
    let class = json!({ "metadata": { "name": "c" }, "spec": { "controller": translate::INGRESS_CONTROLLER } });
    fixture.send("POST", "/apis/networking.k8s.io/v1/ingressclasses", &class).await;
    fixture.send("POST", "/api/v1/namespaces/scalws/configmaps", &json!({ "metadata": { "name": "claims" } })).await;
    let flags = ["--source=cluster", "--claims-configmap=scalws/claims"];
    let stored = || fixture.send("GET", "/api/v1/namespaces/scalws/configmaps/claims", &Value::Null);

    put("blog", 2020, &["blog.test"]);
    let first = fixture.replica_with("first", &flags);
    until("the first claim is stored", &[&first], || async { stores_owner(&stored().await, "blog") }).await;
    put("shop", 2021, &["shop.test"]);
    until("the second claim is stored", &[&first], || async { stores_owner(&stored().await, "shop") }).await;
    drop(first);

    put("blog", 2020, &["shop.test", "new.test"]);
    let second = fixture.replica_with("second", &flags);
    let config = || second.get("/debug/config");
    until("the edit is published", &[&second], || async { config().await.contains("Ingress/blog/i/new.test") }).await;
    let config = config().await;
    assert!(config.contains("Ingress/shop/i/shop.test") && !config.contains("Ingress/blog/i/shop.test"), "{config}");
}

/// AWS-LC has such a destructor. It aborts the process if another thread then starts its first TLS handshake.
#[tokio::test(flavor = "multi_thread")]
async fn the_controller_exits_without_running_the_destructors_of_c_libraries() {
    const SOURCE: &str = "void abort(void); __attribute__((destructor)) static void on_exit_abort(void) { abort(); }";
    let fixture = Fixture::start().await;
    let source = fixture.directory.path().join("destructor.c");
    let library = source.with_extension("so");
    fs::write(&source, SOURCE).unwrap();
    let mut cc = Command::new("cc");
    assert!(cc.args(["-shared", "-fPIC", "-o"]).args([&library, &source]).status().unwrap().success());

    // This flag needs a cluster as the source, so the controller exits by itself.
    let mut command = fixture.command("first");
    let output = command.arg("--tenant-listen=127.0.0.1:0").env("LD_PRELOAD", library).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
}
