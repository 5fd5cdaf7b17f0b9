//! Fleets learn the public addresses of Services that they do not route to (ADR 0017).

use config::MemberSetName;
use serde_json::{Value, json};
use translate::{Change, Engine, Settings, translate};

use crate::support::object;

fn service(namespace: &str, name: &str, mut spec: Value, balancer: &str) -> Value {
    spec["ports"] = json!([
        {"name": "https", "port": 443}, {"name": "sql", "port": 5432}, {"name": "dns", "port": 53, "protocol": "UDP"},
    ]);
    json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": namespace, "name": name}, "spec": spec,
        "status": {"loadBalancer": {"ingress": [{"ip": balancer}]}},
    })
}

fn slice(namespace: &str, service: &str, addresses: &[impl AsRef<str>]) -> Value {
    let endpoint = |address: &str| json!({"addresses": [address], "conditions": {"ready": false}});
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv6",
        "metadata": {"namespace": namespace, "name": service, "labels": {"kubernetes.io/service-name": service}},
        "endpoints": addresses.iter().map(|address| endpoint(address.as_ref())).collect::<Vec<_>>(),
        "ports": [{"name": "https", "port": 8443}],
    })
}

fn put(value: Value) -> Change {
    Change::Put(object(value))
}

/// Applies a step, and returns the addresses of a namespace, on which all fleets must agree.
fn step(engine: &mut Engine, changes: Vec<Change>, namespace: &str) -> String {
    engine.apply(changes);
    let translation = engine.translation();
    assert!(translation == translate(engine.cluster()));
    let set = MemberSetName::public_addresses(namespace);
    let mut sets: Vec<_> = translation.fleets.values().map(|fleet| fleet.members.get(&set)).collect();
    sets.dedup();
    assert_eq!(sets.len(), 1);
    sets[0].map(|members| members.join(" ")).unwrap_or_default()
}

#[test]
fn only_the_public_addresses_that_kubernetes_assigns_are_sent() {
    let mut engine = Engine::new(Settings::local(80, 443));
    let spec = json!({"selector": {"app": "a"}, "clusterIP": "10.96.0.1", "clusterIPs": ["10.96.0.1", "2a00::a"]});
    let pods = service("a", "pods", spec, "10.1.0.1");
    let manual = service("a", "manual", json!({"externalIPs": ["8.8.4.4"]}), "8.8.8.8");
    let objects =
        [pods.clone(), slice("a", "pods", &["2a00::1", "fd00::1"]), manual.clone(), slice("a", "manual", &["2a00::2"])];
    assert_eq!(
        step(&mut engine, objects.map(put).into(), "a"),
        "8.8.8.8:443 8.8.8.8:5432 [2a00::1]:8443 [2a00::a]:443 [2a00::a]:5432"
    );
    let delete = |value| Change::Delete(object(value).reference());
    let changes = vec![delete(manual), put(slice("a", "pods", &["2a00::3"]))];
    assert_eq!(step(&mut engine, changes, "a"), "[2a00::3]:8443 [2a00::a]:443 [2a00::a]:5432");
    assert_eq!(step(&mut engine, vec![delete(pods)], "a"), "");
}

#[test]
fn the_service_of_a_fleet_is_closed_only_on_its_tcp_ports() {
    let mut engine = Engine::new(Settings::local(80, 443));
    let objects = ["edge", "other"].into_iter().flat_map(|namespace| {
        [service(namespace, "s", json!({"selector": {"app": "a"}}), "8.8.8.8"), slice(namespace, "s", &["2a00::1"])]
    });
    let all = "8.8.8.8:443 8.8.8.8:5432 [2a00::1]:8443";
    assert_eq!(step(&mut engine, objects.map(put).collect(), "edge"), all);
    let fleet = json!({
        "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": {"namespace": "edge", "name": "f"},
        "spec": {
            "workload": {"kind": "Deployment", "name": "f"}, "serviceName": "s",
            "extraPorts": [{"port": 5432, "protocol": "TCP"}],
        },
    });
    assert_eq!(step(&mut engine, vec![put(fleet.clone())], "edge"), "8.8.8.8:5432");
    assert_eq!(step(&mut engine, Vec::new(), "other"), all);
    assert_eq!(step(&mut engine, vec![Change::Delete(object(fleet).reference())], "edge"), all);
}

#[test]
fn many_services_for_the_same_pods_send_a_bounded_set() {
    let pods: Vec<_> = (0..1_000).map(|number| format!("2a00::{number:x}")).collect();
    let objects = (0..11).flat_map(|number| {
        let name = format!("s{number}");
        let mut slice = slice("a", &name, &pods);
        slice["ports"][0]["port"] = json!(number + 1);
        [service("a", &name, json!({"selector": {"app": "a"}}), ""), slice]
    });
    let addresses = step(&mut Engine::new(Settings::local(80, 443)), objects.map(put).collect(), "a");
    assert_eq!(addresses.split(' ').count(), 10_000);
}
