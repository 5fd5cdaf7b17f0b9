//! Tests the status writer against a failing API server and agents that reject resources.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod gateway_api;

use fake_apiserver::http::Running;
use fake_apiserver::{Effect, Fault, Kind, Server, Verb};
use proxy_api::admin::NotLive;
use serde_json::{Value, json};
use tokio_util::task::AbortOnDropHandle;
use translate::{FleetName, NamespacedName, ObjectId, ObjectKind, Settings};

use super::*;
use crate::deletion_guard::SavedCounts;
use crate::pipeline::{Publisher, Worker, WorkerHandle};
use crate::report::AgentEvent;
use crate::source::cluster::{Cluster, Stored, WatchSettings};
use crate::telemetry::metrics::Registry;

const PROXY_FLEETS: &str = "proxyfleets.scalws.io";
const INGRESSES: &str = "ingresses.networking.k8s.io";
const EVENTS: &str = "events.events.k8s.io";

/// A new leader, and an API server with one ProxyFleet and one Ingress.
struct Fixture {
    api: Running,
    publisher: Publisher,
    metrics: StatusMetrics,
    term: Arc<Term>,
    role: watch::Sender<Role>,
    worker: WorkerHandle,
    _parts: (AbortOnDropHandle<()>, tempfile::TempDir),
}

fn fleet() -> FleetName {
    Settings::local(80, 443).default_fleet
}

impl Fixture {
    async fn start(faults: impl IntoIterator<Item = Fault>) -> Fixture {
        Fixture::on(Server::default(), faults).await
    }

    /// Like [`Fixture::start`], on a server that may have more objects.
    async fn on(mut server: Server, faults: impl IntoIterator<Item = Fault>) -> Fixture {
        server.define(Kind::custom("scalws.io", &["v1alpha1"], "ProxyFleet", "proxyfleets", true));
        let of_fleet = json!({ "workload": { "kind": "DaemonSet", "name": "edge" }, "addresses": ["192.0.2.1"] });
        let backend = json!({ "service": { "name": fleet().name, "port": { "number": 80 } } });
        for (version, kind, spec) in [
            ("scalws.io/v1alpha1", "ProxyFleet", of_fleet),
            ("networking.k8s.io/v1", "IngressClass", json!({ "controller": translate::INGRESS_CONTROLLER })),
            ("v1", "Service", json!({ "ports": [{ "port": 80 }] })),
            ("networking.k8s.io/v1", "Ingress", json!({ "ingressClassName": fleet().name, "defaultBackend": backend })),
        ] {
            let metadata = json!({ "namespace": (kind != "IngressClass").then(|| fleet().namespace.clone()), "name": fleet().name });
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
        let (publisher, directory) =
            (Publisher::new([fleet()], 1, &mut Registry::default()), tempfile::tempdir().unwrap());
        let cluster = Cluster::start(&connections, &WatchSettings::default(), &Arc::default(), &Default::default());
        let settings = Settings { opens_ports: false, builtin_classes: false, ..Settings::local(80, 443) };
        let saved_counts = SavedCounts::new(directory.path(), directory.path());
        let (worker, handle) = Worker::new(cluster.unwrap(), settings, saved_counts, false, publisher.clone()).unwrap();
        std::thread::spawn(move || worker.run());
        handle.rescan().await.unwrap();
        assert!(publisher.fleets.is_published());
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
            gateway_controller: gateway_types::GATEWAY_CONTROLLER.into(),
            field_manager: field_manager(translate::INGRESS_CONTROLLER),
        };
        let writing = AbortOnDropHandle::new(tokio::spawn(writer.run(role.subscribe())));
        Fixture { api, publisher, metrics, term, role, worker: handle, _parts: (writing, directory) }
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
        let applied = AgentEvent::Applied { version: published.version, root: published.root, not_live };
        let members = AgentEvent::Members { member_version: published.member_version };
        for event in [AgentEvent::Welcomed { session: 1 }, applied, members] {
            self.publisher.report.record(&fleet(), agent, event);
        }
    }
}

fn ingress() -> ObjectId {
    ObjectId::new(ObjectKind::Ingress, NamespacedName::new(&fleet().namespace, &fleet().name))
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    testkit::until_async(Duration::from_secs(60), what, async || holds()).await;
}

#[tokio::test]
async fn a_failed_write_is_retried_but_an_applied_one_is_not() {
    let faults = [Effect::Reject(500, None), Effect::DropResponse];
    let fixture = Fixture::start(faults.map(|what| Fault::of(INGRESSES, what).verb(Verb::Patch).once())).await;
    until("the address is there, and nothing waits", || fixture.address() == "192.0.2.1" && fixture.depth() == 0).await;
    assert_eq!(fixture.count(Verb::Patch, INGRESSES), 2);
    let why =
        fixture.publisher.report.read(|report| report.why(&ingress(), None, &fixture.publisher.fleets, 0)).unwrap();
    assert_eq!(why.object.addresses, ["192.0.2.1"]);
}

#[tokio::test]
async fn a_delayed_write_does_not_modify_an_ingress_that_changed_class() {
    let fixture = Fixture::start([Fault::of(INGRESSES, Effect::Hang).verb(Verb::Patch)]).await;
    until("it is on its way", || fixture.count(Verb::Patch, INGRESSES) == 1).await;
    let mut object = fixture.object(INGRESSES);
    object["spec"]["ingressClassName"] = "another".into();
    fixture.api.with(|server| {
        server.apply(0, object).unwrap();
        server.faults.clear();
    });
    until("nothing waits", || fixture.depth() == 0).await;
    assert_eq!(fixture.address(), Value::Null);
}

#[tokio::test]
async fn nothing_is_written_after_the_term_expires() {
    let fixture = Fixture::start([]).await;
    fixture.term.set(None);
    until("both statuses wait", || fixture.depth() == 2).await;
    fixture.role.send_replace(Role::Standby);
    until("the queues end with the lead", || fixture.depth() == 0).await;
    assert_eq!([INGRESSES, PROXY_FLEETS].map(|resource| fixture.count(Verb::Patch, resource)), [0, 0]);
    fixture.term.set(Some(u64::MAX));
    fixture.role.send_replace(Role::Leading);
    until("the next lead writes", || fixture.address() == "192.0.2.1").await;
}

#[tokio::test]
async fn a_new_leader_waits_for_agents_before_writing() {
    let fixture = Fixture::start([]).await;
    // sleep: agents need a moment to find a new leader.
    sleep(Duration::from_millis(300)).await;
    fixture.applies("a", Vec::new());
    until("it writes", || !fixture.object(PROXY_FLEETS)["status"]["agents"].is_null()).await;
    assert_eq!(fixture.object(PROXY_FLEETS)["status"]["agents"], 1, "the first thing that it writes");
}

#[tokio::test]
async fn the_same_rejection_from_twenty_agents_is_one_event() {
    let fixture = Fixture::start([]).await;
    until("all is written", || fixture.address() == "192.0.2.1" && fixture.depth() == 0).await;
    let resource =
        fixture.publisher.report.read(|report| report.objects().drafts()[&ingress()].resources[0].1.to_string());
    let rejection = NotLive { resource, code: "invalid".to_owned(), message: "no".to_owned() };
    for agent in 0..20 {
        fixture.applies(&agent.to_string(), vec![rejection.clone()]);
        until("the Event exists", || fixture.object(EVENTS)["reason"] == "NotLive").await;
    }
    until("all are counted", || fixture.object(PROXY_FLEETS)["status"]["agents"] == 20 && fixture.depth() == 0).await;
    assert_eq!(fixture.count(Verb::Create, EVENTS), 1);
}

#[tokio::test]
async fn live_events_need_all_proxies_and_a_recent_change() {
    let fixture = Fixture::start([]).await;
    let next = |age_s, awaited_us| {
        fixture.publisher.report.read(|report| {
            let written_s = report.status_targets().all[&ingress()].stored.spec_written_s;
            let time = k8s_openapi::jiff::Timestamp::from_second(written_s + age_s).unwrap();
            let snapshot = plan::Snapshot {
                report,
                desired: &fixture.publisher.fleets,
                field_manager: FIELD_MANAGER,
                now_us: fixture.publisher.report.now_us(),
                controller: "",
                time,
                awaited_us,
            };
            match plan::Plan::default().action(&(ingress(), queue::Part::Events), &snapshot) {
                queue::Action::Write(plan::Write::Event(_, event)) => format!("{}: {}", event.reason, event.message),
                other => format!("{other:?}"),
            }
        })
    };
    assert_eq!(next(0, 29 * SECOND), "Later", "without a proxy");
    assert!(next(0, 30 * SECOND).starts_with("NoEndpoints: Service scalws/default:80"));
    fixture.applies("a", Vec::new());
    fixture.publisher.report.record(&fleet(), "b", AgentEvent::Welcomed { session: 1 });
    assert_eq!(next(0, SECOND), "Later");
    assert_eq!(next(0, 10 * SECOND), "PartlyLive: generation 1 is live on 1 of 2 proxies; not on b");
    fixture.applies("b", Vec::new());
    assert_eq!(next(0, 0), "Live: generation 1 is live on 2 of 2 proxies");
    assert_eq!(next(3_600, 0), "Later", "only for the missing endpoints");
}

#[tokio::test]
async fn a_stale_confirmation_is_replaced_by_one_write_that_changes_nothing_else() {
    const OLD: &str = "2020-01-01T00:00:00Z";
    let fixture = Fixture::start([]).await;
    let confirmed = || fixture.object(PROXY_FLEETS)["status"]["lastConfirmedTime"].clone();
    until("all is written", || confirmed().is_string() && fixture.address() == "192.0.2.1" && fixture.depth() == 0)
        .await;
    let others = || {
        let version = fixture.publisher.fleets.targets()[0].version;
        (version, fixture.publisher.report.read(Report::revision), fixture.count(Verb::Create, EVENTS))
    };
    let (before, writes) = (others(), fixture.count(Verb::Patch, PROXY_FLEETS));
    let mut config = kube::Config::new(fixture.api.url().parse().unwrap());
    config.default_retry = false;
    let (namespace, name) = (fleet().namespace.clone(), fleet().name.clone());
    let request =
        http::Request::patch(format!("/apis/scalws.io/v1alpha1/namespaces/{namespace}/proxyfleets/{name}/status"))
            .header("content-type", "application/merge-patch+json")
            .body(json!({ "status": { "lastConfirmedTime": OLD } }).to_string().into_bytes());
    Connections::new(config).unwrap().client().request_text(request.unwrap()).await.unwrap();
    until("it is confirmed again", || confirmed() != OLD && fixture.depth() == 0).await;
    fixture.worker.rescan().await.unwrap();
    assert_eq!((others(), fixture.count(Verb::Patch, PROXY_FLEETS)), (before, writes + 2), "the test's and one more");
}

#[tokio::test]
async fn an_unchanged_fleet_is_confirmed_once_a_minute_even_if_the_crd_prunes_the_time() {
    let fixture = Fixture::start([]).await;
    fixture.term.set(None);
    let object = ObjectId::new(ObjectKind::ProxyFleet, NamespacedName::new(&fleet().namespace, &fleet().name));
    // Returns the seconds at which the status is written, if the API server drops the field `pruned`.
    let writes = |report: &Report, pruned: &str| {
        let (mut plan, mut written_s) = (plan::Plan::default(), Vec::new());
        // The clock is set back at the end.
        for second in (1_000..1_200).chain(0..30) {
            let time = k8s_openapi::jiff::Timestamp::from_second(second).unwrap();
            plan.set_fleets(report.proxy_fleets(), time);
            plan.confirm_fleets(time);
            let desired = &fixture.publisher.fleets;
            let snapshot =
                plan::Snapshot { report, desired, now_us: 0, controller: "", field_manager: "", time, awaited_us: 0 };
            let action = plan.action(&(object.clone(), queue::Part::Status), &snapshot);
            let queue::Action::Write(plan::Write::Status(old, patch)) = action else { continue };
            let mut status = patch.clone();
            status.as_object_mut().unwrap().remove(pruned);
            let mut new = Stored { status: status.to_string().into(), ..Stored::clone(&old) };
            if new.status != old.status {
                new.version = (1_000_000 + written_s.len()).to_string().as_str().into();
            }
            plan.patched(&object, &old, &patch, Some(new));
            written_s.push(second);
        }
        written_s
    };
    fixture.publisher.report.read(|report| {
        assert_eq!(writes(report, ""), [1_000, 1_060, 1_120, 1_180, 0]);
        // Only a write that changes nothing shows that a field is pruned.
        assert_eq!(writes(report, "lastConfirmedTime"), [1_000, 1_001, 1_060, 1_120, 1_180, 0]);
    });
}

#[tokio::test]
async fn a_new_leader_writes_nothing_until_agents_stop_arriving() {
    let counts = std::cell::RefCell::new([0, 100, 100, 200, 200, 200].into_iter());
    wait_for_reconnects(200, || counts.borrow_mut().next().expect("the wait ends when the count is unchanged")).await;
    assert_eq!(counts.borrow().len(), 0);
}

#[test]
fn a_new_leader_waits_longer_for_the_next_agent_while_thousands_are_absent() {
    assert_eq!([0, 10, 5_000].map(|absent| reconnect_interval(absent).as_millis()), [1_000, 1_010, 6_000]);
}
