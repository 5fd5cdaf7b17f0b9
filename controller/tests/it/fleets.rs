//! Tests the creation and deletion of fleets through ProxyFleet manifests.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on should stop where it is")]

use std::fs;
use std::path::Path;
use std::time::Duration;

use controller::deletion_guard::SavedCounts;
use controller::fleets::declared::{Declaration, Workload, WorkloadKind};
use controller::pipeline::{Publisher, Worker, WorkerHandle};
use controller::report::AgentEvent;
use controller::telemetry::metrics::Registry;
use manifests::Directory;
use push::Version;
use serde_json::{Value, json};
use tempfile::TempDir;
use translate::{FleetName, NamespacedName, Settings};

/// The timeout for any awaited condition.
const LIMIT: Duration = Duration::from_secs(10);

struct Controller {
    dir: TempDir,
    publisher: Publisher,
    registry: Registry,
    worker: WorkerHandle,
}

fn manifests(dir: &Path) -> std::path::PathBuf {
    dir.join("manifests")
}

fn class(fleet: &str) -> Value {
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": {"name": fleet},
        "spec": {"controller": "scalws.io/ingress-controller", "parameters": {
            "apiGroup": "scalws.io", "kind": "ProxyFleet", "scope": "Namespace", "namespace": "proxies", "name": fleet,
        }},
    })
}

fn proxy_fleet(name: &str, http: u16) -> Value {
    json!({
        "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": {"namespace": "proxies", "name": name},
        "spec": {"workload": {"kind": "StatefulSet", "name": name}, "listeners": [
            {"name": "http", "port": http, "protocol": "HTTP"}, {"name": "https", "port": 8443, "protocol": "HTTPS"},
        ]},
    })
}

fn ingress(name: &str, class: &str) -> Value {
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"namespace": "shop", "name": name},
        "spec": {"ingressClassName": class, "rules": [{"host": "shop.example", "http": {"paths": [
            {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 80}}}},
        ]}}]},
    })
}

impl Controller {
    fn start(files: &[(&str, Value)]) -> Controller {
        Controller::with(Settings::local(80, 443), files)
    }

    fn with(settings: Settings, files: &[(&str, Value)]) -> Controller {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(manifests(dir.path())).unwrap();
        for (name, object) in files {
            fs::write(manifests(dir.path()).join(name), object.to_string()).unwrap();
        }
        let mut registry = Registry::default();
        let publisher = Publisher::new(settings.fleets.keys().cloned(), 3, &mut registry);
        let directory = Directory::open(&manifests(dir.path())).unwrap();
        let saved_counts = SavedCounts::new(&dir.path().join("state"), dir.path());
        let (worker, handle) = Worker::new(directory, settings, saved_counts, false, publisher.clone()).unwrap();
        std::thread::spawn(move || worker.run());
        Controller { dir, publisher, registry, worker: handle }
    }

    /// Writes (`Some`) or deletes (`None`) a manifest and waits until the change is published.
    async fn write_manifest(&self, name: &str, object: Option<Value>) {
        let path = manifests(self.dir.path()).join(name);
        match object {
            Some(object) => {
                let part = self.dir.path().join("part");
                fs::write(&part, object.to_string()).unwrap();
                fs::rename(part, path).unwrap();
            }
            None => fs::remove_file(path).unwrap(),
        }
        self.catch_up().await;
    }

    async fn catch_up(&self) {
        testkit::within(LIMIT, self.worker.rescan()).await.expect("in time").unwrap();
    }

    fn fleets(&self) -> Vec<String> {
        self.publisher.status().document().fleets.into_iter().map(|fleet| fleet.name).collect()
    }

    fn resources(&self, fleet: &FleetName) -> Vec<String> {
        self.publisher
            .fleets
            .get(fleet)
            .unwrap()
            .with(|fleet| fleet.resources().map(|(key, _)| key.to_string()).collect())
    }

    fn version(&self, fleet: &FleetName) -> Version {
        self.publisher.fleets.get(fleet).unwrap().with(|fleet| fleet.version())
    }

    fn events_of(&self, reference: &str) -> Vec<String> {
        let status = self.publisher.status().document();
        let object = status.objects.into_iter().find(|object| object.reference == reference).unwrap();
        object.events.into_iter().map(|event| event.reason).collect()
    }

    fn metrics(&self) -> String {
        self.registry.text()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fleet_is_created_and_deleted_with_its_object() {
    let controller = Controller::start(&[("class.yaml", class("edge")), ("ingress.yaml", ingress("web", "edge"))]);
    controller.catch_up().await;
    let (default, edge) = (FleetName::new("scalws", "default"), FleetName::new("proxies", "edge"));
    let mut declared = controller.publisher.fleets.declared();
    assert_eq!(controller.fleets(), ["scalws/default"]);
    assert!(controller.events_of("Ingress/shop/web").contains(&"Rejected".to_owned()), "its fleet is not there yet");
    assert_eq!(declared.borrow_and_update().fleets.keys().collect::<Vec<_>>(), [&default]);
    let before = controller.version(&default);

    controller.write_manifest("fleet.yaml", Some(proxy_fleet("edge", 8080))).await;
    assert_eq!(controller.fleets(), ["proxies/edge", "scalws/default"]);
    let resources = controller.resources(&edge);
    assert!(resources.contains(&"listener/tcp/8080".to_owned()), "{resources:?}");
    assert!(resources.iter().any(|resource| resource.starts_with("fragment/Ingress/shop/web/")), "{resources:?}");
    assert_eq!(controller.version(&edge), Version::new(3, 1), "in the present epoch");
    assert!(declared.has_changed().unwrap());
    let declaration = declared.borrow_and_update().get(&edge).cloned();
    let workload = Workload { kind: WorkloadKind::StatefulSet, name: "edge".to_owned() };
    assert_eq!(declaration, Some(Declaration { workload: Some(workload), consented: true }));
    let series = controller.metrics().matches("fleet=\"proxies/edge\"").count();
    assert!((1..20).contains(&series), "{series} series of a fleet that no agent came to");

    let hello = AgentEvent::Hello { session: 1, uid: "u".to_owned(), scalwsd_version: "1".to_owned() };
    controller.publisher.report.record(&edge, "edge-0", hello);
    controller.publisher.report.record(&edge, "edge-0", AgentEvent::Welcomed { session: 1 });
    let shared = controller.publisher.fleets.get(&edge).unwrap();
    controller.write_manifest("fleet.yaml", None).await;
    assert_eq!(controller.fleets(), ["scalws/default"]);
    assert!(shared.with(|fleet| fleet.is_ended()), "its sessions are closed");
    assert!(shared.with(|fleet| fleet.resources().next().is_some()), "and that is no removal");
    assert!(!declared.borrow_and_update().fleets.contains_key(&edge));
    let gone = AgentEvent::Disconnected { session: 1, why: "closed".to_owned(), silent: false };
    controller.publisher.report.record(&edge, "edge-0", gone);
    assert_eq!(controller.fleets(), ["scalws/default"], "a late event must not recreate the fleet");
    assert!(!controller.publisher.quarantine(&edge, "edge-0", &[]));
    assert!(!controller.metrics().contains("proxies/edge"), "{}", controller.metrics());
    assert_eq!(controller.version(&default), before, "nothing of another fleet changed");

    controller.write_manifest("fleet.yaml", Some(proxy_fleet("edge", 8081))).await;
    assert_eq!(controller.version(&edge), Version::new(3, 2), "its agents have 3.1, and take nothing older");
}

#[tokio::test(flavor = "multi_thread")]
async fn two_fleets_with_one_host_have_their_own_routes_only() {
    let controller = Controller::start(&[
        ("class-a.yaml", class("a")),
        ("class-b.yaml", class("b")),
        ("fleet-a.yaml", proxy_fleet("a", 8080)),
        ("fleet-b.yaml", proxy_fleet("b", 8080)),
        ("ingress-a.yaml", ingress("one", "a")),
        ("ingress-b.yaml", ingress("two", "b")),
    ]);
    controller.catch_up().await;
    let fragments = |name: &str| {
        let all = controller.resources(&FleetName::new("proxies", name));
        all.into_iter().filter(|resource| resource.starts_with("fragment/")).collect::<Vec<_>>()
    };
    assert_eq!(fragments("a"), ["fragment/Ingress/shop/one/shop.example"]);
    assert_eq!(fragments("b"), ["fragment/Ingress/shop/two/shop.example"]);
    let b = controller.version(&FleetName::new("proxies", "b"));
    controller.write_manifest("ingress-a.yaml", None).await;
    assert_eq!(fragments("a"), [] as [String; 0]);
    assert_eq!(controller.version(&FleetName::new("proxies", "b")), b);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_proxy_fleet_is_rejected() {
    let mut wrong = proxy_fleet("edge", 8443);
    let controller = Controller::start(&[("fleet.yaml", wrong.clone())]);
    controller.catch_up().await;
    assert_eq!(controller.fleets(), ["scalws/default"]);
    assert!(
        controller.events_of("ProxyFleet/proxies/edge").contains(&"Rejected".to_owned()),
        "two listeners, one port"
    );
    wrong["spec"]["listeners"][0]["port"] = json!(8080);
    controller.write_manifest("fleet.yaml", Some(wrong)).await;
    assert_eq!(controller.fleets(), ["proxies/edge", "scalws/default"]);
    assert!(controller.events_of("ProxyFleet/proxies/edge").contains(&"NoClass".to_owned()));
    let declared = controller.publisher.fleets.declared();
    assert!(!declared.borrow().get(&FleetName::new("proxies", "edge")).unwrap().consented);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_declared_fleets_of_gateways_follow_every_kind_that_decides_them() {
    const GATEWAY_API: &str = "gateway.networking.k8s.io/v1";
    let object = |version: &str, kind: &str, name: &str, spec: Value| {
        let metadata = json!({"namespace": (kind != "GatewayClass").then_some("team"), "name": name, "uid": name});
        json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec})
    };
    let template = |gateways: u32| {
        let pod = json!({"spec": {"containers": [{"name": "scalwsd"}]}});
        object("scalws.io/v1alpha1", "ProxyFleetTemplate", "own", json!({"pod": pod, "limits": {"gateways": gateways}}))
    };
    let parameters = json!({"group": "scalws.io", "kind": "ProxyFleetTemplate", "namespace": "team", "name": "own"});
    let class = json!({"controllerName": "scalws.io/gateway-controller", "parametersRef": parameters});
    let spec = json!({"gatewayClassName": "own", "listeners": [{"name": "http", "port": 80, "protocol": "HTTP"}]});
    let gateway = |name| object(GATEWAY_API, "Gateway", name, spec.clone());
    let fleet = |name| FleetName::of_gateway(&NamespacedName::new("team", name), name);
    let service = object("v1", "Service", &fleet("b").workload_name(), json!({"ports": [{"port": 80}]}));
    let files = [("class.yaml", object(GATEWAY_API, "GatewayClass", "own", class)), ("a.yaml", gateway("a"))];
    let controller = Controller::with(Settings { opens_ports: false, ..Settings::local(80, 443) }, &files);
    for (file, object, expected) in [
        ("template.yaml", Some(template(2)), &["a"][..]),
        ("b.yaml", Some(gateway("b")), &["a", "b"]),
        ("template.yaml", Some(template(1)), &["a"]),
        ("service.yaml", Some(service), &["b"]),
        ("b.yaml", None, &["a"]),
        ("class.yaml", None, &[]),
    ] {
        controller.write_manifest(file, object).await;
        let mut expected: Vec<_> = expected.iter().map(|name| fleet(name).to_string()).collect();
        expected.insert(0, "scalws/default".to_owned());
        let declared: Vec<_> =
            controller.publisher.fleets.declared().borrow().fleets.keys().map(FleetName::to_string).collect();
        assert_eq!([declared, controller.fleets()], [expected.clone(), expected], "after {file}");
    }
    assert!(!controller.metrics().contains("team/gateway_"), "{}", controller.metrics());
}
