//! Tests the admin API over a manifest directory, with scripted agents.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on should stop where it is")]

mod narrow_queries;

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use controller::admin::{self, Api};
use controller::deletion_guard::SavedCounts;
use controller::fleets::declared::{Workload, WorkloadKind};
use controller::pipeline::{Publisher, Worker, WorkerHandle};
use controller::report::{AgentEvent, ProxyPod, Rejection};
use http::Request;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use manifests::Directory;
use proxy_api::Digest;
use proxy_api::admin::NotLive;
use push::{Prefix, Version};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use translate::{FleetName, ObjectKind, Settings};

/// The timeout for any awaited condition.
const LIMIT: Duration = Duration::from_secs(10);

struct Controller {
    dir: tempfile::TempDir,
    publisher: Publisher,
    worker: WorkerHandle,
    socket: PathBuf,
    api: Api,
    sessions: std::sync::atomic::AtomicU64,
}

fn fleet() -> FleetName {
    FleetName::new("scalws", "default")
}

fn ingress(name: &str, host: &str) -> String {
    format!(
        "apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {{name: {name}}}\nspec:\n  ingressClassName: nginx\n  rules:\n  - host: {host}\n    http:\n      paths:\n      - path: /\n        pathType: Prefix\n        backend: {{service: {{name: web, port: {{number: 80}}}}}}\n"
    )
}

const SERVICE: &str = "apiVersion: v1\nkind: Service\nmetadata: {name: web}\nspec: {ports: [{port: 80, targetPort: 8080}]}\n---\napiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\nmetadata: {name: web-1, labels: {kubernetes.io/service-name: web}}\naddressType: IPv4\nports: [{name: '', port: 8080}]\nendpoints: [{addresses: [10.0.0.1], conditions: {ready: true}}]\n";

impl Controller {
    fn start(files: &[(&str, String)]) -> Controller {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("manifests")).unwrap();
        for (name, text) in files {
            fs::write(dir.path().join("manifests").join(name), text).unwrap();
        }
        Controller::start_in(dir, 1)
    }

    fn start_in(dir: tempfile::TempDir, epoch: u64) -> Controller {
        let settings = Settings::local(80, 443);
        let mut registry = Default::default();
        let publisher = Publisher::new(settings.fleets.keys().cloned(), epoch, &mut registry);
        let directory = Directory::open(&dir.path().join("manifests")).unwrap();
        let saved_counts = SavedCounts::new(&dir.path().join("state"), dir.path());
        let (worker, handle) = Worker::new(directory, settings, saved_counts, false, publisher.clone()).unwrap();
        std::thread::spawn(move || worker.run());
        let socket = dir.path().join(format!("c{epoch}.sock"));
        let api = Api {
            tasks: Default::default(),
            identity: "test".to_owned(),
            status: publisher.status(),
            traffic: Arc::default(),
            watches: Arc::default(),
            registry: Arc::new(registry),
            worker: handle.clone(),
            page: false,
            previews: Arc::new(tokio::sync::Semaphore::new(1)),
            confirm_command: "scalwsctl confirm --state S".to_owned(),
        };
        tokio::spawn(admin::serve(admin::bind(&socket).unwrap(), api.clone()));
        Controller { dir, publisher, worker: handle, socket, api, sessions: 0.into() }
    }

    async fn call(&self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let stream = UnixStream::connect(&self.socket).await.unwrap();
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
        let connection = tokio::spawn(connection);
        let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
        let request =
            Request::builder().method(method).uri(path).header("host", "local").body(Full::new(body)).unwrap();
        let response = sender.send_request(request).await.unwrap();
        let status = response.status().as_u16();
        let bytes = response.into_body().collect().await.unwrap().to_bytes();
        drop(sender);
        connection.await.unwrap().unwrap();
        let text = || Value::String(String::from_utf8_lossy(&bytes).into_owned());
        (status, serde_json::from_slice(&bytes).unwrap_or_else(|_| text()))
    }

    async fn wait(&self, agents: &[&str], timeout_ms: u64) -> (u16, Value) {
        let body = json!({ "replicas": agents.len(), "agents": agents, "timeout_ms": timeout_ms });
        self.call("POST", "/v1/wait", body).await
    }

    async fn status(&self) -> Value {
        self.call("GET", "/v1/status", Value::Null).await.1
    }

    async fn object(&self, reference: &str) -> Value {
        let status = self.status().await;
        let objects = status["objects"].as_array().unwrap();
        objects.iter().find(|o| o["ref"] == reference).cloned().unwrap_or(Value::Null)
    }

    fn write_manifest(&self, name: &str, text: &str) {
        let part = self.dir.path().join("part");
        fs::write(&part, text).unwrap();
        fs::rename(part, self.dir.path().join("manifests").join(name)).unwrap();
    }

    fn record(&self, agent: &str, event: AgentEvent) {
        self.publisher.report.record(&fleet(), agent, event);
    }

    fn connect(&self, agent: &str) -> u64 {
        let session = self.sessions.fetch_add(1, std::sync::atomic::Ordering::Relaxed) + 1;
        let uid = format!("uid-of-{agent}");
        self.record(agent, AgentEvent::Hello { session, uid, scalwsd_version: "1".to_owned() });
        self.record(agent, AgentEvent::Welcomed { session });
        session
    }

    /// Acknowledges everything that is currently published.
    fn apply(&self, agent: &str, not_live: Vec<NotLive>) -> Version {
        let published = self.publisher.fleets.get(&fleet()).unwrap().with(|fleet| fleet.published());
        let (version, root) = (published.version, published.root);
        self.record(agent, AgentEvent::Members { member_version: published.member_version });
        self.record(agent, AgentEvent::Applied { version, root, not_live });
        version
    }

    fn active_objects(&self) -> usize {
        self.publisher.report.read(|report| report.objects().object_counts().by_kind().values().sum())
    }

    fn generation(&self) -> u64 {
        self.publisher.fleets.get(&fleet()).unwrap().with(|fleet| fleet.version().generation)
    }

    /// Waits for a condition, rechecking it on every report change.
    async fn until(&self, what: &str, condition: impl Fn() -> bool) {
        let mut changed = self.publisher.report.subscribe();
        let holds = async {
            loop {
                changed.mark_unchanged();
                if condition() {
                    return;
                }
                changed.changed().await.unwrap();
            }
        };
        assert!(testkit::within(LIMIT, holds).await.is_some(), "never: {what}");
    }
}

fn events(object: &Value) -> Vec<(String, String)> {
    let events = object["events"].as_array().unwrap();
    events.iter().map(|e| (e["type"].as_str().unwrap().to_owned(), e["reason"].as_str().unwrap().to_owned())).collect()
}

fn two_ingresses() -> Vec<(&'static str, String)> {
    vec![("web.yaml", SERVICE.to_owned()), ("a.yaml", ingress("a", "a.example")), ("b.yaml", ingress("b", "b.example"))]
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_returns_when_the_last_named_agent_is_current() {
    let controller = Arc::new(Controller::start(&two_ingresses()));
    let waiting = tokio::spawn({
        let controller = Arc::clone(&controller);
        async move { controller.wait(&["replica-0", "replica-1"], 10_000).await }
    });
    controller.until("the first publication", || controller.generation() == 1).await;
    controller.connect("replica-0");
    controller.connect("replica-1");
    controller.apply("replica-0", Vec::new());
    let (code, response) = controller.wait(&["replica-0", "replica-1"], 500).await;
    assert_eq!(code, 408, "{response}");
    assert_eq!(response["lagging"][0]["agent"], "replica-1");
    assert!(!waiting.is_finished());
    controller.apply("replica-1", Vec::new());
    let (code, response) = testkit::within(LIMIT, waiting).await.unwrap().unwrap();
    assert_eq!((code, &response["live"]), (200, &json!(true)), "{response}");
    assert_eq!(response["generations"]["scalws/default"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_sees_an_edit_that_was_made_just_before_it() {
    let controller = Controller::start(&two_ingresses());
    controller.until("the first publication", || controller.generation() == 1).await;
    controller.connect("replica-0");
    controller.apply("replica-0", Vec::new());
    assert_eq!(controller.wait(&["replica-0"], 10_000).await.0, 200);
    for round in 0..5 {
        controller.write_manifest("a.yaml", &ingress("a", &format!("host-{round}.example")));
        let (code, response) = controller.wait(&["replica-0"], 500).await;
        assert_eq!(code, 408, "round {round}: {response}");
        assert!(response["lagging"][0]["why"].as_str().unwrap().contains("the proxy runs"), "{response}");
        controller.apply("replica-0", Vec::new());
        assert_eq!(controller.wait(&["replica-0"], 10_000).await.0, 200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn absent_agents_and_members_and_restarts_count_as_lagging() {
    let controller = Controller::start(&two_ingresses());
    controller.until("the first publication", || controller.generation() == 1).await;
    let (code, response) = controller.wait(&["replica-0"], 500).await;
    assert_eq!((code, &response["lagging"][0]["why"]), (408, &json!("the agent never connected")));
    let session = controller.connect("replica-0");
    let version = controller.apply("replica-0", Vec::new());
    let endpoints = SERVICE.replace("10.0.0.1", "10.0.0.2");
    controller.write_manifest("web.yaml", &endpoints);
    let (code, response) = controller.wait(&["replica-0"], 500).await;
    assert_eq!(code, 408, "{response}");
    assert!(response["lagging"][0]["why"].as_str().unwrap().contains("newest endpoints"), "{response}");
    assert_eq!(controller.apply("replica-0", Vec::new()), version, "an endpoint makes no generation");
    assert_eq!(controller.wait(&["replica-0"], 10_000).await.0, 200);
    let status = controller.status().await;
    assert_eq!(status["backends"][0], json!({ "service": "default/web:80", "endpoints": ["10.0.0.2:8080"] }));
    // Closing an older session must not disconnect a newer one.
    let newer = controller.connect("replica-0");
    controller.record("replica-0", AgentEvent::Disconnected { session, why: "superseded".to_owned(), silent: false });
    controller.apply("replica-0", Vec::new());
    assert_eq!(controller.wait(&["replica-0"], 10_000).await.0, 200);
    controller
        .record("replica-0", AgentEvent::Disconnected { session: newer, why: "killed".to_owned(), silent: false });
    let (code, response) = controller.wait(&["replica-0"], 500).await;
    assert_eq!((code, &response["lagging"][0]["why"]), (408, &json!("the agent is not connected")));
}

#[tokio::test(flavor = "multi_thread")]
async fn rejections_appear_on_the_object_and_on_the_agent() {
    let controller = Controller::start(&two_ingresses());
    controller.until("the first publication", || controller.generation() == 1).await;
    controller.connect("replica-0");
    let entry = |resource: &str, code: &str| NotLive {
        resource: resource.to_owned(),
        code: code.to_owned(),
        message: "cannot be built".to_owned(),
    };
    controller.apply(
        "replica-0",
        vec![entry("fragment/Ingress/default/a/a.example", "invalid"), entry("listener/tcp/443", "unsupported")],
    );
    assert_eq!(controller.wait(&["replica-0"], 10_000).await.0, 200, "a permanent rejection completes the wait");
    let a = controller.object("Ingress/default/a").await;
    assert!(events(&a).contains(&("Warning".to_owned(), "NotLive".to_owned())), "{a}");
    let why = "fragment/Ingress/default/a/a.example is not live: cannot be built (invalid)";
    assert_eq!(a["liveness"], json!({ "live": 0, "of": 1, "lagging": ["replica-0"], "why": why }));
    let b = controller.object("Ingress/default/b").await;
    assert!(!events(&b).iter().any(|(_, reason)| reason == "Rejected"), "{b}");
    let status = controller.status().await;
    let agent = &status["fleets"][0]["agents"][0];
    assert_eq!((&agent["name"], &agent["applied"]), (&json!("replica-0"), &json!(1)));
    assert_eq!(agent["refused"][0]["code"], "invalid");
    controller.apply("replica-0", vec![entry("fragment/Ingress/default/a/a.example", "key_missing")]);
    let a = controller.object("Ingress/default/a").await;
    assert!(!events(&a).iter().any(|(_, reason)| reason == "NotLive"), "environment failures cause no Event: {a}");
    controller.apply("replica-0", Vec::new());
    let a = controller.object("Ingress/default/a").await;
    assert_eq!(a["liveness"], json!({ "live": 1, "of": 1 }));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_permanent_nack_completes_a_wait() {
    let controller = Controller::start(&two_ingresses());
    controller.until("the first publication", || controller.generation() == 1).await;
    controller.connect("replica-0");
    let published = controller.publisher.fleets.get(&fleet()).unwrap().with(|fleet| fleet.published());
    controller.record("replica-0", AgentEvent::Members { member_version: published.member_version });
    let rejection = |transient| {
        let (code, message) = ("volume".to_owned(), "the volume is full".to_owned());
        AgentEvent::Rejected(Rejection { version: published.version, code, message, transient })
    };
    controller.record("replica-0", rejection(true));
    assert_eq!(controller.wait(&["replica-0"], 500).await.0, 408);
    controller.record("replica-0", rejection(false));
    assert_eq!(controller.wait(&["replica-0"], 10_000).await.0, 200);
    let agent = controller.status().await["fleets"][0]["agents"][0].clone();
    assert!(agent["refused"][0]["message"].as_str().unwrap().contains("the volume is full"), "{agent}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_publishes_nothing_until_a_broken_file_is_fixed_removed_or_confirmed() {
    let invalid = ingress("c", "c.example").replace("- host: c.example", "- host: [1]");
    let too_long = "#".repeat(manifests::MAX_FILE_BYTES + 1);
    for (text, remedy) in [("kind: [", "fix"), (&invalid, "remove"), (&too_long, "fix"), ("kind: [", "confirm")] {
        let controller = Controller::start(&[("a.yaml", ingress("a", "a.example")), ("c.yaml", text.to_owned())]);
        controller.write_manifest("b.yaml", &ingress("b", "b.example"));
        let (code, response) = controller.wait(&[], 10_000).await;
        assert_eq!(code, 409, "{response}");
        for why in [&response["paused"]["message"], &controller.status().await["paused"]] {
            assert!(why.as_str().unwrap().starts_with("fix or remove the file c.yaml ("), "{why}");
        }
        assert!(!controller.publisher.fleets.is_published());

        match remedy {
            "fix" => controller.write_manifest("c.yaml", &ingress("c", "c.example")),
            "remove" => fs::remove_file(controller.dir.path().join("manifests/c.yaml")).unwrap(),
            _ => assert_eq!(controller.call("POST", "/v1/confirm", Value::Null).await.0, 200),
        }
        let objects = if remedy == "fix" { 3 } else { 2 };
        controller.until("the first publication", || controller.active_objects() == objects).await;
        assert!(controller.status().await["paused"].is_null(), "{remedy}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_object_that_protects_nothing_does_not_delay_a_start() {
    let service = SERVICE.replace("port: 80,", "port: [],");
    let controller = Controller::start(&[("a.yaml", ingress("a", "a.example")), ("service.yaml", service)]);
    controller.until("the first publication", || controller.generation() == 1).await;
    controller.worker.rescan().await.unwrap();
    let file = controller.object("File//service.yaml").await;
    assert_eq!(events(&file), [("Warning".to_owned(), "ManifestInvalid".to_owned())]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_edit_is_reported_on_the_object_and_the_file() {
    let controller = Controller::start(&two_ingresses());
    controller.until("the first publication", || controller.generation() == 1).await;
    controller.write_manifest("a.yaml", &ingress("a", "a.example").replace("- host: a.example", "- host: [1]"));
    controller.write_manifest("new.yaml", &ingress("new", "n.example").replace("- host: n.example", "- host: [1]"));
    controller.worker.rescan().await.unwrap();
    let a = controller.object("Ingress/default/a").await;
    assert!(events(&a).contains(&("Warning".to_owned(), "ManifestInvalid".to_owned())), "{a}");
    assert_eq!(controller.generation(), 1, "the last good version stays");
    let file = controller.object("File//a.yaml").await;
    assert_eq!(events(&file), [("Warning".to_owned(), "ManifestInvalid".to_owned())]);
    let new = controller.object("Ingress/default/new").await;
    assert_eq!(events(&new), [("Warning".to_owned(), "Rejected".to_owned())], "the object is not served");
    controller.write_manifest("a.yaml", &ingress("a", "a.example"));
    controller.worker.rescan().await.unwrap();
    assert!(controller.object("File//a.yaml").await.is_null());
}

#[tokio::test(flavor = "multi_thread")]
async fn every_ingress_and_route_is_in_the_status_served_or_not() {
    let other = ingress("other", "o.example").replace("ingressClassName: nginx", "ingressClassName: traefik");
    let route = "apiVersion: gateway.networking.k8s.io/v1\nkind: HTTPRoute\nmetadata: {name: r}\nspec: {}\n".to_owned();
    let controller = Controller::start(&[("other.yaml", other), ("route.yaml", route)]);
    controller.until("the first publication", || controller.generation() == 1).await;
    let other = controller.object("Ingress/default/other").await;
    assert_eq!(other["served"], "not ours", "{other}");
    assert_eq!(other["not_ours"], r#"its class "traefik" does not exist; this controller's classes: nginx"#);
    let class = |name: &str, controller: &str| {
        let head = "apiVersion: networking.k8s.io/v1\nkind: IngressClass";
        format!("{head}\nmetadata: {{name: {name}}}\nspec: {{controller: {controller}}}\n---\n")
    };
    let classes = class("traefik", "traefik.io/ingress") + &class("edge", translate::INGRESS_CONTROLLER);
    controller.write_manifest("classes.yaml", &classes);
    controller.worker.rescan().await.unwrap();
    let reason = r#"its class "traefik" belongs to traefik.io/ingress; this controller's classes: edge, nginx"#;
    assert_eq!(controller.object("Ingress/default/other").await["not_ours"], reason);
    let route = controller.object("HTTPRoute/default/r").await;
    assert_eq!(events(&route), [("Warning".to_owned(), "Rejected".to_owned())], "{route}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_directory_pauses_updates_until_confirmed() {
    let controller = Controller::start(&two_ingresses());
    controller.until("the first publication", || controller.generation() == 1).await;
    let (manifests, away) = (controller.dir.path().join("manifests"), controller.dir.path().join("away"));
    fs::rename(&manifests, &away).unwrap();
    let (code, response) = controller.wait(&["replica-0"], 10_000).await;
    assert_eq!(code, 409, "{response}");
    assert!(response["paused"]["message"].as_str().unwrap().contains("scalwsctl confirm --state S"), "{response}");
    assert_eq!(controller.generation(), 1);
    assert!(controller.status().await["paused"].is_string());
    fs::rename(&away, &manifests).unwrap();
    controller
        .until("updates resume", || controller.publisher.report.read(|report| report.objects().paused().is_none()))
        .await;
    assert_eq!(controller.generation(), 1, "restored before anything was lost");
    fs::rename(&manifests, &away).unwrap();
    controller
        .until("updates are paused again", || {
            controller.publisher.report.read(|report| report.objects().paused().is_some())
        })
        .await;
    assert_eq!(controller.call("POST", "/v1/confirm", Value::Null).await.0, 200);
    assert_eq!(controller.generation(), 2);
    assert_eq!(controller.active_objects(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_restart_an_empty_directory_pauses_the_initial_sync() {
    let mut controller = Controller::start(&two_ingresses());
    controller.until("the first publication", || controller.generation() == 1).await;
    let dir = std::mem::replace(&mut controller.dir, tempfile::tempdir().unwrap());
    for entry in fs::read_dir(dir.path().join("manifests")).unwrap() {
        fs::remove_file(entry.unwrap().path()).unwrap();
    }
    controller.until("removals that are seen pass", || controller.active_objects() == 0).await;
    let second = Controller::start_in(dir, 2);
    let (code, response) = second.wait(&[], 10_000).await;
    assert_eq!(code, 409, "{response}");
    assert_eq!(second.call("GET", "/readyz", Value::Null).await.0, 503);
    assert_eq!(second.generation(), 0);
    assert_eq!(second.call("POST", "/v1/confirm", Value::Null).await.0, 200);
    assert_eq!(second.call("GET", "/readyz", Value::Null).await.0, 200);
    assert_eq!(second.generation(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crashing_resource_is_quarantined_until_its_object_changes() {
    let controller = Controller::start(&two_ingresses());
    controller.until("the first publication", || controller.generation() == 1).await;
    let key = proxy_api::Key::new("fragment", "Ingress/default/a/a.example");
    let body = || controller.publisher.fleets.get(&fleet()).unwrap().with(|fleet| fleet.body(&key).cloned().unwrap());
    let leaf: Digest = proxy_api::digest::leaf(&key, &body());
    for agent in ["replica-0", "replica-1"] {
        controller.connect(agent);
        controller.apply(agent, Vec::new());
    }
    assert!(controller.publisher.quarantine(&fleet(), "replica-1", &[leaf]));
    assert_eq!(controller.generation(), 2);
    for agent in ["replica-0", "replica-1"] {
        controller.apply(agent, Vec::new());
    }
    assert!(String::from_utf8_lossy(&body()).contains("\"disabled\""));
    assert!(controller.publisher.fleets.get(&fleet()).unwrap().with(|fleet| fleet.may_push()));
    let a = controller.object("Ingress/default/a").await;
    assert!(events(&a).contains(&("Warning".to_owned(), "Quarantined".to_owned())), "{a}");
    // Both agents applied the generation but return 503, so the object is not live.
    assert_eq!(a["served"], "refused", "{a}");
    let why = "the object crashed a proxy and is quarantined; it returns 503";
    assert_eq!(a["liveness"], json!({ "live": 0, "of": 2, "lagging": ["replica-0", "replica-1"], "why": why }));
    assert!(a.to_string().contains("crashed a proxy (replica-1) and returns 503"), "{a}");
    let other = controller.object("Ingress/default/b").await;
    assert_eq!((&other["served"], &other["liveness"]["live"]), (&json!("full"), &json!(2)), "{other}");
    assert!(!controller.publisher.quarantine(&fleet(), "replica-1", &[leaf]), "quarantine is idempotent");
    controller.write_manifest("a.yaml", &ingress("a", "other.example"));
    controller.until("another version", || controller.generation() == 3).await;
    let a = controller.object("Ingress/default/a").await;
    assert!(!events(&a).iter().any(|(_, reason)| reason == "Quarantined"), "{a}");
    assert_eq!(a["served"], "full", "{a}");
    controller.write_manifest("a.yaml", &ingress("a", "a.example"));
    controller.until("the same bytes again", || controller.generation() == 4).await;
    assert!(String::from_utf8_lossy(&body()).contains("\"disabled\""), "they stay quarantined");
}

#[tokio::test(flavor = "multi_thread")]
async fn debug_views_and_metrics_contain_no_secrets() {
    let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData: {password: hunter2}\n";
    let mut files = two_ingresses();
    files.push(("s.yaml", secret.to_owned()));
    files.push(("odd.yaml", "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: d}\n".to_owned()));
    let controller = Controller::start(&files);
    controller.until("the first publication", || controller.generation() == 1).await;
    controller.connect("replica-0");
    controller.apply("replica-0", Vec::new());
    assert_eq!(controller.call("GET", "/healthz", Value::Null).await.0, 200);
    let mut all = String::new();
    for path in ["/debug/objects", "/debug/config", "/debug/agents", "/metrics", "/v1/status"] {
        let (code, response) = controller.call("GET", path, Value::Null).await;
        assert_eq!(code, 200, "{path}");
        all.push_str(&response.to_string());
    }
    assert!(!all.contains("hunter2"));
    for part in [
        "Secret/default/s",
        "Deployment",
        "fragment/Ingress/default/a/a.example",
        "scalws_controller_agents{fleet=\\\"scalws/default\\\",state=\\\"current\\\"} 1",
        "scalws_controller_objects{kind=\\\"Ingress\\\"} 2",
        // The initial list is not timed.
        "scalws_controller_push_stage_seconds_count{fleet=\\\"scalws/default\\\",lane=\\\"configuration\\\",stage=\\\"publish\\\"} 0",
        "scalws_controller_changes_total 5",
    ] {
        assert!(all.contains(part), "{part} is missing in {all}");
    }
    assert_eq!(controller.call("DELETE", "/v1/status", Value::Null).await.0, 405);
    assert_eq!(controller.call("GET", "/nothing", Value::Null).await.0, 404);
    assert_eq!(controller.call("POST", "/v1/wait", json!({ "timeout": 1 })).await.0, 400);
}

#[tokio::test(flavor = "multi_thread")]
async fn many_edits_at_once_lead_to_few_generations_and_none_is_lost() {
    let controller = Controller::start(&two_ingresses());
    controller.until("the first publication", || controller.generation() == 1).await;
    // The worker cannot publish without the report's lock, so the edits queue up.
    controller.publisher.report.read(|_| {
        for i in 0..200 {
            controller.write_manifest(&format!("i{i}.yaml"), &ingress(&format!("i{i}"), &format!("h{i}.example")));
        }
    });
    controller.worker.rescan().await.unwrap();
    assert_eq!(controller.active_objects(), 204);
    let resources = controller
        .publisher
        .fleets
        .get(&fleet())
        .unwrap()
        .with(|f| f.resources().filter(|(k, _)| &*k.kind == "fragment").count());
    assert_eq!(resources, 202);
    assert!(controller.generation() <= 5, "{} generations", controller.generation());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_of_many_objects_names_each_once_and_in_order() {
    // More objects than fit in one chunk, including some that have no draft.
    let mut text = String::new();
    for number in 0..200 {
        text += &format!(
            "apiVersion: v1\nkind: Service\nmetadata: {{name: s-{number}}}\nspec: {{ports: [{{port: 80}}]}}\n---\n"
        );
        text += &ingress(&format!("i-{number}"), &format!("h-{number}.example"))
            .replace("name: web", &format!("name: s-{number}"));
        text += "---\n";
    }
    for number in 0..100 {
        text += &ingress(&format!("other-{number}"), "other.example").replace("nginx", "another-controllers");
        text += "---\n";
    }
    let broken = "apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {name: broken}\nspec: 7\n".to_owned();
    let controller = Controller::start(&[("all.yaml", text)]);
    controller.until("the first publication", || controller.generation() == 1).await;
    controller.write_manifest("broken.yaml", &broken);
    controller.worker.rescan().await.unwrap();
    let status = controller.status().await;
    let mut objects: Vec<String> = (0..200).map(|n| format!("Ingress/default/i-{n}")).collect();
    objects.extend((0..100).map(|n| format!("Ingress/default/other-{n}")));
    objects.push("Ingress/default/broken".to_owned());
    objects.sort();
    objects.push("File//broken.yaml".to_owned());
    let listed = |key: &str, name: &str| -> Vec<String> {
        status[key].as_array().unwrap().iter().map(|one| one[name].as_str().unwrap_or_default().to_owned()).collect()
    };
    assert_eq!(listed("objects", "ref"), objects);
    let mut services: Vec<String> = (0..200).map(|n| format!("s-{n}")).collect();
    services.sort();
    let backends: Vec<String> = services.iter().map(|name| format!("default/{name}:80")).collect();
    assert_eq!(listed("backends", "service"), backends);
}

/// Starts a controller with two up-to-date agents.
async fn served(files: &[(&str, String)]) -> Controller {
    let controller = Controller::start(files);
    controller.worker.rescan().await.unwrap();
    for agent in ["good", "other"] {
        controller.connect(agent);
        controller.apply(agent, Vec::new());
    }
    controller
}

impl Controller {
    /// Returns why an Ingress is not live on agent `other`, or "".
    async fn not_live_reason(&self, name: &str) -> String {
        let (_, why) = self.call("GET", &format!("/v1/objects/Ingress/default/{name}"), Value::Null).await;
        let why: status::Why = serde_json::from_value(why).unwrap();
        let other = why.agents.iter().find(|at| at.agent == "other").unwrap();
        assert_eq!([why.live, other.live, other.for_ms.is_some()], [other.why.is_empty(); 3], "{why:?}");
        other.why.clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_object_is_live_only_on_agents_that_applied_it() {
    let rule = |host| ingress("a", host).split_once("  rules:\n").unwrap().1.to_owned();
    let (plain, wider) = (ingress("a", "a.example"), ingress("a", "a.example") + &rule("more.example"));
    let moved = SERVICE.replace("10.0.0.1", "10.0.0.2");
    for (what, file, before, after, not_live_reason) in [
        ("an endpoint moves", "web.yaml", SERVICE.to_owned(), moved, "newest endpoints"),
        ("a host is taken out", "a.yaml", wider, plain, "runs generation 1"),
        (
            "a rival for its path leaves",
            "0.yaml",
            ingress("0-rival", "a.example"),
            ingress("0-rival", "z.example"),
            "runs generation 1",
        ),
        ("a neighbor changes", "b.yaml", ingress("b", "b.example"), ingress("b", "z.example"), ""),
    ] {
        let controller = served(&[two_ingresses(), vec![(file, before)]].concat()).await;
        controller.write_manifest(file, &after);
        controller.worker.rescan().await.unwrap();
        controller.apply("good", Vec::new());
        let why = controller.not_live_reason("a").await;
        assert!(why.contains(not_live_reason) && why.is_empty() == not_live_reason.is_empty(), "{what}: {why:?}");
        controller.apply("other", Vec::new());
        assert_eq!(controller.not_live_reason("a").await, "", "{what}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_applied_object_is_not_live_if_the_proxy_cannot_serve_it() {
    let controller = served(&two_ingresses()).await;
    controller.record("other", AgentEvent::HeartbeatReply { proxy_down: true });
    assert!(controller.not_live_reason("a").await.contains("scalwsd is not serving"));
    controller.record("other", AgentEvent::HeartbeatReply { proxy_down: false });

    let (resource, code) = ("listener/tcp/80".to_owned(), "port_taken".to_owned());
    controller.apply("other", vec![NotLive { resource, code, message: "in use".to_owned() }]);
    assert!(controller.not_live_reason("a").await.contains("listener/tcp/80"));

    let set = controller
        .publisher
        .fleets
        .get(&fleet())
        .unwrap()
        .with(|fleet| fleet.members().iter().next().unwrap().0.to_string());
    controller.record("other", AgentEvent::MembersRejected { set, message: "too many".to_owned() });
    controller.apply("other", Vec::new());
    assert!(controller.not_live_reason("a").await.contains("too many"), "an ACK does not clear the rejection");
    let (code, response) = controller.wait(&[], 10_000).await;
    assert_eq!((code, &response["unserved"]), (200, &json!(2)), "{response}");
    let elsewhere = controller.call("POST", "/v1/wait", json!({ "namespace": "shop", "timeout_ms": 10_000 })).await.1;
    assert_eq!((&elsewhere["objects"], &elsewhere["unserved"]), (&json!(0), &json!(0)), "{elsewhere}");
    controller.record("other", AgentEvent::MembersStillRejected(Vec::new()));
    assert_eq!(controller.not_live_reason("a").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_live_without_a_proxy_and_a_follower_claims_nothing() {
    let controller = Controller::start(&two_ingresses());
    controller.worker.rescan().await.unwrap();
    let (code, response) = controller.wait(&[], 500).await;
    assert_eq!((code, &response["lagging"][0]["why"]), (408, &json!("the fleet has no proxy")), "{response}");
    assert_eq!(controller.call("GET", "/v1/objects/Ingress/default/a", Value::Null).await.1["live"], false);
    assert_eq!(controller.call("GET", "/v1/objects/Ingress/default/none", Value::Null).await.0, 404);

    let controller = served(&two_ingresses()).await;
    controller.publisher.report.set_role(push::server_session::Role::Unsure);
    assert_eq!(controller.wait(&[], 10_000).await.0, 421);
    assert_eq!(controller.call("GET", "/v1/objects/Ingress/default/a", Value::Null).await.0, 421);
    assert!(controller.object("Ingress/default/a").await["liveness"].is_null());
    assert_eq!(controller.status().await["fleets"][0]["agents"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_edit_is_never_reported_live() {
    let plain = ingress("a", "a.example");
    for (what, text) in [
        ("no YAML", "spec: [[".to_owned()),
        ("what an API server refuses", plain.replace("path: /", "path: x")),
        ("a certificate that is not there", format!("{plain}  tls: [{{hosts: [a.example], secretName: none}}]\n")),
        ("a Service that is not there", plain.replace("name: web", "name: none")),
    ] {
        let controller = served(&two_ingresses()).await;
        controller.write_manifest("a.yaml", &text);
        controller.worker.rescan().await.unwrap();
        for agent in ["good", "other"] {
            controller.apply(agent, Vec::new());
        }
        let (_, why) = controller.call("GET", "/v1/objects/Ingress/default/a", Value::Null).await;
        assert!(why["live"] == false, "{what}: {why}");
        assert_eq!(controller.wait(&[], 10_000).await.1["unserved"], 1, "{what}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejection_without_an_object_still_counts_as_not_live() {
    let controller = served(&two_ingresses()).await;
    let entry = |n| NotLive { resource: format!("pool/{n}"), code: "invalid".to_owned(), message: String::new() };
    controller.apply("other", (0..push::limits::NOT_LIVE).map(entry).collect());
    assert!(controller.not_live_reason("a").await.contains("failed resources is truncated"));
    controller.apply("other", Vec::new());

    for set in 0..push::limits::NOT_LIVE {
        controller.record("other", AgentEvent::MembersRejected { set: set.to_string(), message: String::new() });
    }
    assert!(controller.not_live_reason("a").await.contains("failed resources is truncated"));
    controller.record("other", AgentEvent::MembersStillRejected(Vec::new()));

    controller.write_manifest("b.yaml", &ingress("b", "b.example").replace("nginx", "another"));
    controller.worker.rescan().await.unwrap();
    let version = controller.apply("good", Vec::new());
    let rejection = Rejection { version, code: "broken".to_owned(), message: "no".to_owned(), transient: false };
    controller.record("other", AgentEvent::Rejected(rejection));
    let (_, response) = controller.wait(&[], 10_000).await;
    assert_eq!(response["troubles"][0]["ref"], "ProxyFleet/scalws/default", "it still serves b: {response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_overview_and_searches_are_bounded_and_start_with_what_matters() {
    let apps = testkit::scaled(200, 10_000);
    let app = |at| ingress(&format!("app-{at}"), &format!("host-{at}.example")).replace("name: web", "name: gone");
    let denied = "annotations: {nginx.ingress.kubernetes.io/whitelist-source-range: office}, name: zebra";
    let controller = served(&[
        ("web.yaml", SERVICE.to_owned()),
        ("apps.yaml", (0..apps).map(app).collect::<Vec<_>>().join("---\n")),
        ("wild.yaml", ingress("wild", "'*.example'")),
        ("zebra.yaml", ingress("zebra", "z.test").replace("name: zebra", denied)),
        ("other.yaml", ingress("other", "z.test").replace("nginx", "traefik")),
    ])
    .await;
    for agent in (0..498).map(|at| format!("proxy-{at}")) {
        controller.connect(&agent);
        controller.apply(&agent, Vec::new());
    }
    let get = async |path: &str| controller.call("GET", path, Value::Null).await.1;
    let overview: status::Overview = serde_json::from_value(get("/v1/overview").await).unwrap();
    assert_eq!((overview.unserved, overview.troubles.len()), (apps + 1, 100));
    assert_eq!(overview.troubles[0].reference, "Ingress/default/zebra", "refused objects come first");
    assert_eq!(overview.push_lag_us, [None; 60], "an initial sync is not lag");
    for (text, total, first) in [
        ("HOST-7.example", 2, &["app-7", "wild"][..]),
        ("z.test", 2, &["other", "zebra"]),
        ("ebr", 1, &["zebra"]),
        ("default%2Fapp", apps, &["app-0", "app-1"]),
        ("nothing", 0, &[]),
    ] {
        let found: status::SearchResults = serde_json::from_value(get(&format!("/v1/search?q={text}")).await).unwrap();
        let names: Vec<_> = found.results.iter().filter_map(|it| it.object.reference.rsplit('/').next()).collect();
        assert_eq!((found.total, names.len()), (total, total.min(50)), "{text}");
        assert!(names.starts_with(first), "{text}: {names:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn access_rules_cover_the_api_the_page_and_unknown_paths() {
    let controller = served(&two_ingresses()).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(admin::serve_status(listener, true, Api { page: true, ..controller.api.clone() }));
    for (request, local, foreign) in [
        ("GET /healthz", "200", "200"),
        ("GET /", "200", "403"),
        ("GET /v1/overview", "200", "403"),
        ("GET /v1/search?q=a", "200", "403"),
        ("GET /v1/hosts/a.example", "403", "403"),
        ("GET /%64ebug/config", "404", "403"),
        ("POST /v1/confirm", "403", "403"),
    ] {
        for (host, code) in [("localhost", local), ("example.com", foreign)] {
            let (mut stream, mut response) = (TcpStream::connect(address).await.unwrap(), String::new());
            stream.write_all(format!("{request} HTTP/1.0\r\nhost: {host}\r\n\r\n").as_bytes()).await.unwrap();
            stream.read_to_string(&mut response).await.unwrap();
            assert_eq!(response.split(' ').nth(1), Some(code), "{request} for {host}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_starting_controller_does_not_report_objects_as_missing() {
    let mut controller = Controller::start(&two_ingresses());
    let status = Publisher::new([fleet()], 1, &mut Default::default()).status();
    controller.socket = controller.dir.path().join("starting.sock");
    tokio::spawn(admin::serve(admin::bind(&controller.socket).unwrap(), Api { status, ..controller.api.clone() }));
    for path in ["/v1/overview", "/v1/search?q=a", "/v1/objects/Ingress/default/a", "/v1/hosts/a.example"] {
        assert_eq!(controller.call("GET", path, Value::Null).await.0, 503, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_do_not_block_probes() {
    let controller = served(&two_ingresses()).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(admin::serve_probes(listener, controller.api.clone()));
    let probe = async {
        let mut idle = Vec::new();
        for _ in 0..300 {
            idle.push(TcpStream::connect(address).await.unwrap());
        }
        let (mut stream, mut response) = (TcpStream::connect(address).await.unwrap(), String::new());
        stream.write_all(b"GET /healthz HTTP/1.0\r\n\r\n").await.unwrap();
        stream.read_to_string(&mut response).await.unwrap();
        response
    };
    // Idle connections time out after 10 s, which must not be what lets the probe in.
    let response = tokio::time::timeout(Duration::from_secs(9), probe).await.unwrap();
    assert_eq!(response.split(' ').nth(1), Some("200"));
}

const HOUR_MS: u64 = 3_600_000;

impl Controller {
    /// Rescans the directory and returns the published root.
    async fn root(&self) -> Digest {
        self.worker.rescan().await.unwrap();
        self.publisher.fleets.get(&fleet()).unwrap().with(|fleet| fleet.root())
    }

    /// Connects a current agent that has served these roots, newest first, for an hour each.
    fn connect_after_serving(&self, roots: &[Digest]) {
        self.connect("proxy");
        let served = roots.iter().zip(1..).map(|(root, hours)| (Prefix::of(root), hours * HOUR_MS));
        self.record("proxy", AgentEvent::Served(served.collect()));
        self.apply("proxy", Vec::new());
    }

    /// Returns the whole hours for which the Ingresses `a` to `d` have been live.
    fn hours_live(&self) -> [u64; 4] {
        let Publisher { report, fleets, .. } = &self.publisher;
        ["a", "b", "c", "d"].map(|name| {
            let object = translate::ObjectId::new(ObjectKind::Ingress, translate::NamespacedName::new("default", name));
            let why = report.read(|locked| locked.why(&object, None, fleets, report.now_us())).unwrap();
            why.agents[0].for_ms.unwrap() / HOUR_MS
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_time_for_which_an_object_is_live_survives_a_change_of_leader_and_is_never_overstated() {
    let rivals = vec![("c.yaml", ingress("c", "c.example")), ("0.yaml", ingress("0-rival", "c.example"))];
    let follower = Controller::start(&[two_ingresses(), rivals].concat());
    let first = follower.root().await;
    follower.write_manifest("b.yaml", &ingress("b", "new.example"));
    let b_changed = follower.root().await;
    follower.write_manifest("0.yaml", &ingress("0-rival", "z.example"));
    let c_won = follower.root().await;
    follower.write_manifest("d.yaml", &ingress("d", "d.example"));
    let d_added = follower.root().await;
    follower.publisher.raise_epoch(2);
    let unknown = Digest::of(b"unknown");
    for (what, roots, hours) in [
        ("an agent that has served nothing", vec![], [0, 0, 0, 0]),
        ("a root that this replica never had", vec![c_won, unknown, first], [1, 1, 1, 0]),
        ("a rollback", vec![d_added, first, d_added], [3, 1, 1, 1]),
        ("d was added during the failover", vec![c_won, b_changed, first], [3, 2, 1, 0]),
    ] {
        follower.connect_after_serving(&roots);
        assert_eq!(follower.hours_live(), hours, "{what}");
    }
    follower.write_manifest("b.yaml", &ingress("b", "b.example"));
    let b_restored = follower.root().await;
    follower.apply("proxy", Vec::new());
    assert_eq!(follower.hours_live(), [3, 0, 1, 0], "a later change resets only its object");

    let restarted = Controller::start_in(follower.dir, 3);
    assert_eq!(restarted.root().await, b_restored);
    restarted.connect_after_serving(&[b_restored, d_added]);
    assert_eq!(restarted.hours_live(), [1; 4], "a new process knows only the current root");
    for proxy_down in [true, false] {
        restarted.record("proxy", AgentEvent::HeartbeatReply { proxy_down });
    }
    assert_eq!(restarted.hours_live(), [0; 4], "the proxy was down");
}

const PROXY_FLEET: &str = "apiVersion: scalws.io/v1alpha1\nkind: ProxyFleet\nmetadata: {name: default, namespace: scalws}\nspec: {workload: {kind: Deployment, name: edge}}\n";

impl Controller {
    /// Lists the running pods of a Deployment, with their readiness, as those of the fleet.
    fn list_pods(&self, deployment: &str, pods: &[(&str, bool)]) {
        let workload = Workload { kind: WorkloadKind::Deployment, name: deployment.to_owned() };
        let pods = pods.iter().map(|&(name, ready)| (name.to_owned(), ProxyPod { node: String::new(), ready }));
        self.publisher.report.set_workload_pods([(fleet(), (Some(workload), pods.collect()))].into());
    }

    /// Returns what a wait is still waiting for at its timeout, or "" if it succeeds.
    async fn awaited(&self, mut request: Value) -> String {
        request["timeout_ms"] = 100.into();
        loop {
            let (code, response) = self.call("POST", "/v1/wait", request.clone()).await;
            let response: status::WaitResponse = serde_json::from_value(response).unwrap();
            assert_eq!(code, if response.live { 200 } else { 408 });
            // On a busy machine, the timeout can expire before the agents are checked.
            if response.lagging.iter().all(|one| one.agent != "controller") {
                return response.lagging.iter().map(|one| format!("{}: {}", one.agent, one.why)).collect();
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_strict_wait_never_succeeds_without_an_ack_from_every_running_proxy() {
    let controller = Controller::start(&[two_ingresses(), vec![("fleet.yaml", PROXY_FLEET.to_owned())]].concat());
    controller.worker.rescan().await.unwrap();
    let strict = async || controller.awaited(json!({ "strict": true })).await;
    let not_listed = "scalws/default: the pods of the fleet have not been listed yet";
    controller.publisher.report.set_workload_pods([].into());
    assert_eq!(strict().await, not_listed);
    controller.list_pods("edge", &[]);
    assert_eq!(strict().await, "scalws/default: the fleet has no proxy");

    controller.publisher.report.set_workload_pods([].into());
    controller.connect("first");
    controller.apply("first", Vec::new());
    assert_eq!([strict().await, controller.awaited(json!({})).await], [not_listed; 2], "one agent is not all");
    let why = controller.call("GET", "/v1/objects/Ingress/default/a", Value::Null).await.1;
    assert_eq!((&why["live"], why["stale_reason"].is_string()), (&json!(false), true), "{why}");
    controller.list_pods("previous", &[("first", true)]);
    assert_eq!(strict().await, not_listed, "the list is of another workload");

    for ready in [true, false] {
        controller.list_pods("edge", &[("first", true), ("second", ready)]);
        assert_eq!(strict().await, "second: the agent is not connected");
    }
    assert_eq!(controller.awaited(json!({})).await, "", "only a strict wait includes a pod that is not ready");
    let session = controller.connect("second");
    assert!(strict().await.starts_with("second: the proxy runs 0.0"));
    controller.apply("second", Vec::new());
    assert_eq!(strict().await, "");

    controller.record("second", AgentEvent::Disconnected { session, why: "lost".to_owned(), silent: true });
    assert_eq!(strict().await, "second: the agent is not connected");
    controller.list_pods("edge", &[("first", true)]);
    assert_eq!(strict().await, "", "its pod was deleted");
    let hello = AgentEvent::Hello { session: 9, uid: "u".to_owned(), scalwsd_version: "1".to_owned() };
    controller.record("parked", hello);
    assert_eq!(strict().await, "parked: the agent is not connected");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_strict_wait_needs_the_number_of_proxies_if_pods_are_not_watched() {
    let controller = served(&two_ingresses()).await;
    let (code, response) = controller.call("POST", "/v1/wait", json!({ "strict": true, "timeout_ms": 10_000 })).await;
    assert!(code == 400 && response["error"].as_str().unwrap().contains("--replicas"), "{response}");
    assert_eq!(controller.awaited(json!({ "strict": true, "replicas": 2 })).await, "");
    assert!(controller.awaited(json!({ "strict": true, "replicas": 3 })).await.contains("1 of 3 agents"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_for_a_policy_needs_a_proxy_of_its_gateway() {
    let object = |kind: &str, spec: &str| {
        format!("---\napiVersion: gateway.networking.k8s.io/v1\nkind: {kind}\nmetadata: {{name: web}}\nspec: {spec}\n")
    };
    let objects = [
        object("GatewayClass", &format!("{{controllerName: {}}}", gateway_types::GATEWAY_CONTROLLER)),
        object("Gateway", "{gatewayClassName: web, listeners: [{name: http, port: 80, protocol: HTTP}]}"),
        object("HTTPRoute", "{parentRefs: [{name: web}], rules: [{backendRefs: [{name: web, port: 80}]}]}"),
        object(
            "BackendTLSPolicy",
            "{targetRefs: [{group: '', kind: Service, name: web}], \
             validation: {hostname: web.example, wellKnownCACertificates: System}}",
        ),
    ];
    let controller = Controller::start(&[("web.yaml", SERVICE.to_owned()), ("gateway.yaml", objects.concat())]);
    let awaited = controller.awaited(json!({ "kinds": ["BackendTLSPolicy"] })).await;
    assert_eq!(awaited, "scalws/default: the fleet has no proxy");
}
