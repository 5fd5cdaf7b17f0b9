//! Tests the status writer against a failing API server and agents that reject resources.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use fake_apiserver::http::Running;
use fake_apiserver::{Fault, Kind, Server, Verb, What};
use proxy_api::admin::NotLive;
use serde_json::{Value, json};
use tokio_util::task::AbortOnDropHandle;
use translate::{FleetName, NamespacedName, ObjectId, Settings};

use super::*;
use crate::deletion_guard::Memory;
use crate::pipeline::{Publisher, Worker, WorkerHandle};
use crate::report::AgentNews;
use crate::source::cluster::{Cluster, KindWatchSettings};
use crate::telemetry::metrics::Registry;

const PROXY_FLEETS: &str = "proxyfleets.scalws.io";
const INGRESSES: &str = "ingresses.networking.k8s.io";
const EVENTS: &str = "events.events.k8s.io";

/// A new leader, and an API server with one ProxyFleet and one Ingress.
struct Scene {
    api: Running,
    publisher: Publisher,
    metrics: StatusMetrics,
    term: Arc<Term>,
    role: watch::Sender<Role>,
    _parts: (AbortOnDropHandle<()>, WorkerHandle, tempfile::TempDir),
}

fn fleet() -> FleetName {
    Settings::local(80, 443).default_fleet
}

impl Scene {
    async fn start(faults: impl IntoIterator<Item = Fault>) -> Scene {
        let mut server = Server::default();
        server.define(Kind::custom("scalws.io", &["v1alpha1"], "ProxyFleet", "proxyfleets", true));
        let of_fleet = json!({ "workload": { "kind": "DaemonSet", "name": "edge" }, "addresses": ["192.0.2.1"] });
        let backend = json!({ "service": { "name": fleet().name, "port": { "number": 80 } } });
        for (version, kind, spec) in [
            ("scalws.io/v1alpha1", "ProxyFleet", of_fleet),
            ("v1", "Service", json!({ "ports": [{ "port": 80 }] })),
            ("networking.k8s.io/v1", "Ingress", json!({ "ingressClassName": "nginx", "defaultBackend": backend })),
        ] {
            let metadata = json!({ "namespace": fleet().namespace, "name": fleet().name });
            let object = json!({ "apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec });
            server.apply(0, object).unwrap();
        }
        for fault in faults {
            server.faults.add(fault);
        }
        let api = Running::start(server).await.unwrap();
        let mut config = kube::Config::new(api.url().parse().unwrap());
        config.default_retry = false;
        let connections = Connections::new(config).unwrap();
        let (publisher, folder) =
            (Publisher::new([fleet()], 1, &mut Registry::default()), tempfile::tempdir().unwrap());
        let cluster = Cluster::start(&connections, &KindWatchSettings::default(), &Arc::default());
        let (settings, memory) = (Settings::local(80, 443), Memory::new(folder.path(), folder.path()));
        let (worker, handle) = Worker::new(cluster.unwrap(), settings, memory, false, publisher.clone()).unwrap();
        std::thread::spawn(move || worker.run());
        handle.catch_up().await.unwrap();
        let (term, role) = (Arc::new(Term::endless()), watch::Sender::new(Role::Leading));
        let (instance, namespaces, rate) = ("one".into(), Vec::new(), NonZeroU16::MAX);
        let (Publisher { report, fleets, .. }, metrics) =
            (publisher.clone(), StatusMetrics::new(&mut Registry::default()));
        let writer = Writer {
            report,
            fleets,
            metrics: metrics.clone(),
            term: Arc::clone(&term),
            connections,
            instance,
            namespaces,
            rate,
        };
        let writing = AbortOnDropHandle::new(tokio::spawn(writer.run(role.subscribe())));
        Scene { api, publisher, metrics, term, role, _parts: (writing, handle, folder) }
    }

    fn object(&self, resource: &str) -> Value {
        self.api.with(|server| server.objects(resource).next().cloned().unwrap_or_default())
    }

    fn address(&self) -> Value {
        self.object(INGRESSES)["status"]["loadBalancer"]["ingress"][0]["ip"].clone()
    }

    /// Counts requests, including failed ones.
    fn count(&self, verb: Verb, resource: &str) -> u64 {
        self.api.with(|server| server.counts.of(verb, resource))
    }

    fn depth(&self) -> i64 {
        self.metrics.depth.get()
    }

    /// Connects an agent and acknowledges the published state.
    fn applies(&self, agent: &str, not_live: Vec<NotLive>) {
        let published = self.publisher.fleets.get(&fleet()).unwrap().with(|fleet| fleet.published());
        let applied = AgentNews::Applied { version: published.version, root: published.root, not_live };
        let members = AgentNews::Members { member_version: published.member_version };
        for news in [AgentNews::Welcomed { session: 1 }, applied, members] {
            self.publisher.report.news(&fleet(), agent, news);
        }
    }
}

fn ingress() -> ObjectId {
    ObjectId::new("Ingress", NamespacedName::new(&fleet().namespace, &fleet().name))
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    testkit::until_async(Duration::from_secs(60), what, async || holds()).await;
}

#[tokio::test]
async fn a_write_that_failed_is_repeated_and_one_whose_answer_was_lost_is_not() {
    let faults = [What::Refuse(500, None), What::LoseAnswer];
    let scene = Scene::start(faults.map(|what| Fault::of(INGRESSES, what).verb(Verb::Patch).once())).await;
    until("the address is there, and nothing waits", || scene.address() == "192.0.2.1" && scene.depth() == 0).await;
    assert_eq!(scene.count(Verb::Patch, INGRESSES), 2);
    let why = scene.publisher.report.read(|report| report.why(&ingress(), None, &scene.publisher.fleets, 0)).unwrap();
    assert_eq!(why.object.addresses, ["192.0.2.1"]);
}

#[tokio::test]
async fn a_write_that_comes_late_does_not_reach_an_ingress_that_went_to_another_controller() {
    let scene = Scene::start([Fault::of(INGRESSES, What::Hang).verb(Verb::Patch)]).await;
    until("it is on its way", || scene.count(Verb::Patch, INGRESSES) == 1).await;
    let mut object = scene.object(INGRESSES);
    object["spec"]["ingressClassName"] = "another".into();
    scene.api.with(|server| {
        server.apply(0, object).unwrap();
        server.faults.clear();
    });
    until("nothing waits", || scene.depth() == 0).await;
    assert_eq!(scene.address(), Value::Null);
}

#[tokio::test]
async fn nothing_is_written_after_the_term_even_before_the_election_says_so() {
    let scene = Scene::start([]).await;
    scene.term.set(None);
    until("both statuses wait", || scene.depth() == 2).await;
    scene.role.send_replace(Role::Standby);
    until("the queues end with the lead", || scene.depth() == 0).await;
    assert_eq!([INGRESSES, PROXY_FLEETS].map(|resource| scene.count(Verb::Patch, resource)), [0, 0]);
    scene.term.set(Some(u64::MAX));
    scene.role.send_replace(Role::Leading);
    until("the next lead writes", || scene.address() == "192.0.2.1").await;
}

#[tokio::test]
async fn a_new_leader_says_nothing_before_the_agents_have_come_to_it() {
    let scene = Scene::start([]).await;
    // sleep: agents need a moment to find a new leader.
    tokio::time::sleep(Duration::from_millis(300)).await;
    scene.applies("a", Vec::new());
    until("it writes", || !scene.object(PROXY_FLEETS)["status"]["agents"].is_null()).await;
    assert_eq!(scene.object(PROXY_FLEETS)["status"]["agents"], 1, "the first thing that it writes");
}

#[tokio::test]
async fn the_same_verdict_of_twenty_agents_is_one_event() {
    let scene = Scene::start([]).await;
    until("all is written", || scene.address() == "192.0.2.1" && scene.depth() == 0).await;
    let resource = scene.publisher.report.read(|report| report.drafts[&ingress()].resources[0].1.to_string());
    let verdict = NotLive { resource, code: "invalid".to_owned(), message: "no".to_owned() };
    for agent in 0..20 {
        scene.applies(&agent.to_string(), vec![verdict.clone()]);
        until("it is said", || scene.object(EVENTS)["reason"] == "NotLive").await;
    }
    until("all are counted", || scene.object(PROXY_FLEETS)["status"]["agents"] == 20 && scene.depth() == 0).await;
    assert_eq!(scene.count(Verb::Create, EVENTS), 1);
}

#[tokio::test]
async fn live_is_said_of_every_proxy_late_ones_are_named_and_old_news_is_none() {
    let scene = Scene::start([]).await;
    let next = |age_s, awaited_us| {
        scene.publisher.report.read(|report| {
            let written_s = report.subjects.all[&ingress()].stored.spec_written_s;
            let time = k8s_openapi::jiff::Timestamp::from_second(written_s + age_s).unwrap();
            let look = plan::Look {
                report,
                desired: &scene.publisher.fleets,
                now_us: scene.publisher.report.now_us(),
                time,
                awaited_us,
            };
            match plan::Plan::default().need(&(ingress(), queue::Part::Events), &look) {
                queue::Need::Write(plan::Write::Event(_, event)) => format!("{}: {}", event.reason, event.message),
                other => format!("{other:?}"),
            }
        })
    };
    assert_eq!(next(0, 60 * SECOND), "Later", "without a proxy");
    scene.applies("a", Vec::new());
    scene.publisher.report.news(&fleet(), "b", AgentNews::Welcomed { session: 1 });
    assert_eq!(next(0, SECOND), "Later");
    assert_eq!(next(0, 10 * SECOND), "PartlyLive: generation 1 is live on 1 of 2 proxies; not on b");
    scene.applies("b", Vec::new());
    assert_eq!(next(0, 0), "Live: generation 1 is live on 2 of 2 proxies");
    assert_eq!(next(3_600, 0), "Nothing");
}
