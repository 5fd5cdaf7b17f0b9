//! This module generates the objects and random edits of a small cluster with two fleets.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::ObjectRef;
use serde_json::{Value, json};
use testkit::Rng;
use translate::{FleetName, FleetSettings, Object, Settings};

pub(crate) type Objects = BTreeMap<ObjectRef, Arc<Object>>;

/// The namespaces of each fleet. They are disjoint, so that a leak between fleets is detectable.
pub(crate) const NAMESPACES: [[&str; 2]; 2] = [["a-1", "a-2"], ["b-1", "b-2"]];
/// A Service whose routes kill the simulated proxy while it loads them.
pub(crate) const DEADLY: &str = "deadly";
/// A Service whose routes the simulated proxy cannot build.
pub(crate) const UNBUILT: &str = "unbuilt";
/// With this blocked user agent, the simulated proxy denies every request.
pub(crate) const HARMFUL: &str = "harmful";
/// The Ingress in each namespace that is never deleted.
pub(crate) const KEPT: &str = "kept";

/// The path prefix of the edit counter (the mark) in a kept Ingress.
const MARK: &str = "mark-";

/// The fleets, in the order of [`NAMESPACES`].
pub(crate) fn fleets() -> [FleetName; 2] {
    [Settings::local(80, 443).default_fleet, FleetName::new("edge", "second")]
}

pub(crate) fn settings() -> Settings {
    let mut settings = Settings::local(80, 443);
    settings.fleets.insert(fleets()[1].clone(), FleetSettings { http_port: 8080, https_port: 8443 });
    settings
}

/// Returns the initial objects.
pub(crate) fn first() -> Objects {
    let mut objects = Objects::new();
    put(&mut objects, class());
    block_user_agent(&mut objects, "old-bot");
    for (fleet, namespaces) in NAMESPACES.iter().enumerate() {
        for (pair, namespace) in namespaces.iter().enumerate() {
            put(&mut objects, service(namespace, "kept"));
            put(&mut objects, slice(namespace, "kept", &[address(0)]));
            put(&mut objects, secret(namespace, "kept-tls", pair));
            put(&mut objects, kept(fleet, namespace, 0));
            for name in ["s0", DEADLY, UNBUILT] {
                put(&mut objects, service(namespace, name));
            }
        }
    }
    objects
}

/// Creates, updates or deletes a few objects.
pub(crate) fn edit(rng: &mut Rng, objects: &mut Objects, poison: bool, mark: &mut u64) {
    for _ in 0..1 + rng.below(4) {
        let fleet = rng.index(2);
        let namespace = *rng.pick(&NAMESPACES[fleet]);
        let name = |prefix: &str, rng: &mut Rng| format!("{prefix}{}", rng.below(4));
        let value = match rng.below(12) {
            0..=3 => ingress(rng, fleet, namespace, poison),
            4..=6 => {
                let addresses: Vec<Value> =
                    (0..rng.below(5)).map(|_| json!(format!("10.0.0.{}", 1 + rng.below(20)))).collect();
                let service = name("s", rng);
                slice(namespace, &service, &addresses)
            }
            7 => service(namespace, &name("s", rng)),
            8 => {
                let name = name("t", rng);
                secret(namespace, &name, rng.index(3))
            }
            9 => {
                touch_kept(objects, fleet, namespace, mark);
                continue;
            }
            10 => {
                move_kept(objects, namespace, mark);
                continue;
            }
            _ => {
                let (kind, prefix) =
                    *rng.pick(&[("Ingress", "i"), ("Service", "s"), ("EndpointSlice", "s"), ("Secret", "t")]);
                let name = name(prefix, rng);
                objects.remove(&ObjectRef { kind: kind.to_owned(), namespace: namespace.to_owned(), name });
                continue;
            }
        };
        put(objects, value);
    }
}

/// Gives each kept Ingress a key that no other edit uses, so that an agent lacks several at once.
pub(crate) fn renew_certificates(objects: &mut Objects) {
    for namespaces in NAMESPACES {
        for (pair, namespace) in (3..).zip(namespaces) {
            put(objects, secret(namespace, "kept-tls", pair));
        }
    }
}

/// Changes the settings of the second fleet.
pub(crate) fn block_user_agent(objects: &mut Objects, pattern: &str) {
    let fleet = &fleets()[1];
    let spec = json!({
        "workload": {"kind": "Deployment", "name": "proxies"},
        "rollout": {"strategy": "Canary"},
        "settings": {"blockedUserAgents": [pattern]},
    });
    let metadata = json!({"namespace": fleet.namespace, "name": fleet.name});
    put(objects, json!({"apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": metadata, "spec": spec}));
}

/// Adds an Ingress that kills the proxies of the second fleet.
pub(crate) fn add_deadly(objects: &mut Objects) {
    let mut ingress = kept(1, NAMESPACES[1][0], 0);
    ingress["metadata"]["name"] = DEADLY.into();
    ingress["spec"]["rules"][0]["http"]["paths"] = json!([path("/deadly", DEADLY)]);
    put(objects, ingress);
}

/// Changes only the members of the kept Service.
pub(crate) fn move_kept(objects: &mut Objects, namespace: &str, mark: &mut u64) {
    *mark += 1;
    put(objects, slice(namespace, "kept", &[address(*mark)]));
}

/// Changes a path of the kept Ingress.
pub(crate) fn touch_kept(objects: &mut Objects, fleet: usize, namespace: &str, mark: &mut u64) {
    *mark += 1;
    put(objects, kept(fleet, namespace, *mark));
}

/// Encodes a mark as an address.
fn address(mark: u64) -> Value {
    json!(format!("10.1.{}.{}", mark / 250, 1 + mark % 250))
}

/// Decodes the mark from an `address:port`.
pub(crate) fn mark_of_member(member: &str) -> Option<u64> {
    let (address, _) = member.strip_prefix("10.1.")?.split_once(':')?;
    let (high, low) = address.split_once('.')?;
    Some(high.parse::<u64>().ok()? * 250 + low.parse::<u64>().ok()? - 1)
}

/// The mark in the path of a kept Ingress, in the body of its fragment.
pub(crate) fn mark_of_body(body: &[u8]) -> Option<u64> {
    let at = body.windows(MARK.len()).position(|window| window == MARK.as_bytes())? + MARK.len();
    let digits: Vec<u8> = body[at..].iter().copied().take_while(u8::is_ascii_digit).collect();
    std::str::from_utf8(&digits).ok()?.parse().ok()
}

fn put(objects: &mut Objects, value: Value) {
    let object = Object::from_value(value).expect("the simulation makes objects that an API server would admit");
    objects.insert(object.reference(), Arc::new(object));
}

fn class() -> Value {
    let fleet = &fleets()[1];
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": {"name": "second"},
        "spec": {"controller": translate::INGRESS_CONTROLLER, "parameters": {"apiGroup": "scalws.io",
            "kind": "ProxyFleet", "scope": "Namespace", "namespace": fleet.namespace, "name": fleet.name}}})
}

fn class_of(fleet: usize) -> &'static str {
    ["nginx", "second"][fleet]
}

fn kept(fleet: usize, namespace: &str, mark: u64) -> Value {
    let host = format!("kept.{namespace}.example");
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": {"name": KEPT, "namespace": namespace, "creationTimestamp": "2020-01-01T00:00:00Z"},
        "spec": {"ingressClassName": class_of(fleet), "tls": [{"hosts": [host], "secretName": "kept-tls"}],
            "rules": [{"host": host, "http": {"paths": [path("/", "kept"), path(&format!("/{MARK}{mark}"), "kept")]}}]}})
}

fn path(path: &str, service: &str) -> Value {
    json!({"path": path, "pathType": "Prefix", "backend": {"service": {"name": service, "port": {"number": 80}}}})
}

fn ingress(rng: &mut Rng, fleet: usize, namespace: &str, poison: bool) -> Value {
    let service = |rng: &mut Rng| match rng.below(if poison { 8 } else { 4 }) {
        6 => UNBUILT.to_owned(),
        7 => DEADLY.to_owned(),
        n => format!("s{}", n % 4),
    };
    let hosts = ["h1.example", "h2.example", "*.example"];
    let host = format!("{}.{}", rng.pick(&hosts), ["a", "b"][fleet]);
    let paths: Vec<Value> = (0..1 + rng.below(3))
        .map(|_| {
            let at = format!("/p{}", rng.below(6));
            path(&at, &service(rng))
        })
        .collect();
    let tls =
        if rng.one_in(2) { json!([{"hosts": [host], "secretName": format!("t{}", rng.below(4))}]) } else { json!([]) };
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": {"name": format!("i{}", rng.below(4)), "namespace": namespace,
            "creationTimestamp": format!("2024-01-01T00:00:0{}Z", rng.below(4))},
        "spec": {"ingressClassName": class_of(fleet), "tls": tls,
            "rules": [{"host": host, "http": {"paths": paths}}]}})
}

fn service(namespace: &str, name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": namespace},
        "spec": {"ports": [{"port": 80, "targetPort": 8080}]}})
}

fn slice(namespace: &str, service: &str, addresses: &[Value]) -> Value {
    let endpoints: Vec<Value> = addresses.iter().map(|address| json!({"addresses": [address]})).collect();
    json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": service, "namespace": namespace, "labels": {"kubernetes.io/service-name": service}},
        "endpoints": endpoints, "ports": [{"port": 8080, "protocol": "TCP"}]})
}

/// A TLS Secret with one of the [`PAIRS`], which all cover every host of the simulation.
fn secret(namespace: &str, name: &str, content: usize) -> Value {
    let (chain, key) = PAIRS[content];
    json!({"apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls",
        "metadata": {"name": name, "namespace": namespace}, "stringData": {"tls.crt": chain, "tls.key": key}})
}

/// Self-signed test certificates and keys. Generating them at run time would break determinism.
const PAIRS: [(&str, &str); 5] = [
    (include_str!("pairs/0.crt"), include_str!("pairs/0.key")),
    (include_str!("pairs/1.crt"), include_str!("pairs/1.key")),
    (include_str!("pairs/2.crt"), include_str!("pairs/2.key")),
    (include_str!("pairs/3.crt"), include_str!("pairs/3.key")),
    (include_str!("pairs/4.crt"), include_str!("pairs/4.key")),
];
