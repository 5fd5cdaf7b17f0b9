//! In random clusters with both Ingresses and the Gateway API, the engine matches the full translation and the
//! guarantees of `docs/reference/tenancy.md` hold.

use std::collections::BTreeMap;

use config::ListenerName;
use serde_json::{Value, json};
use testkit::Rng;
use translate::{Change, ClusterState, Engine, FleetName, ObjectId, Settings, Translation, translate};

use crate::fail_closed::{self, REQUEST_PATHS, requests};
use crate::ownership::{restart_after, restart_with};
use crate::support::gateway_api::{self, NAMESPACES, manifest};
use crate::support::proxy::{INTRUDER, Outcome, Proxy, Request, Response};
use crate::support::shared_hosts::TOKEN_PATH;
use crate::support::{assert_consistent, object, shared_hosts};

const INGRESS_HOSTS: [&str; 6] = ["h.x.io", "g.x.io", "www.h.x.io", "*.x.io", "*.h.x.io", ""];
const ROUTE_KINDS: [&str; 5] = ["HTTPRoute", "GRPCRoute", "TLSRoute", "TCPRoute", "UDPRoute"];

/// The objects of a cluster, by `Kind/namespace/name`.
struct Cluster(BTreeMap<String, Value>);

impl Cluster {
    fn random(rng: &mut Rng) -> Cluster {
        let mut cluster = Cluster(BTreeMap::new());
        for mut value in ["a", "b", "c", INTRUDER].into_iter().flat_map(fail_closed::referenced) {
            if value["kind"] == "ConfigMap" {
                value["data"] = json!({"ca.crt": ca(&value)});
            } else if value["kind"] == "Service" {
                value["spec"]["ports"] =
                    json!([{"name": "tcp", "port": 80}, {"name": "udp", "port": 80, "protocol": "UDP"}]);
            }
            cluster.put(value);
        }
        for policy in fail_closed::policies(rng).into_iter() {
            drop(cluster.put(policy));
        }
        cluster.put(shared_hosts::fleet(&json!({"crossNamespacePaths": rng.one_in(5)})));
        for from in ["a", "b"].into_iter() {
            drop(cluster.put(gateway_api::grant(from)));
        }
        let kinds = [
            ("Gateway", 1 + rng.index(3)),
            ("ListenerSet", rng.index(2)),
            ("Route", 3 + rng.index(6)),
            ("Ingress", rng.index(3)),
            ("RoutePolicy", rng.index(3)),
        ];
        for (kind, i) in kinds.into_iter().flat_map(|(kind, count)| (0..count).map(move |i| (kind, i))) {
            let (namespace, created) = (*rng.pick(&NAMESPACES), rng.index(5));
            cluster.put(cluster.generate(rng, kind, namespace, &format!("n{i}"), created));
        }
        cluster
    }

    fn put(&mut self, value: Value) -> Change {
        let object = object(value.clone());
        self.0.insert(object.id().to_string(), value);
        Change::Put(object)
    }

    fn of_kinds(&self, kinds: &[&str]) -> Vec<&Value> {
        self.0.values().filter(|value| kinds.iter().any(|kind| value["kind"] == *kind)).collect()
    }

    fn pick(&self, rng: &mut Rng, kinds: &[&str]) -> Option<Value> {
        Some(self.of_kinds(kinds)).filter(|all| !all.is_empty()).map(|all| (*rng.pick(&all)).clone())
    }

    fn generate(&self, rng: &mut Rng, kind: &str, namespace: &str, name: &str, created: usize) -> Value {
        let (gateways, parents) = (self.of_kinds(&["Gateway"]), self.of_kinds(&["Gateway", "ListenerSet"]));
        match kind {
            "Ingress" => fail_closed::ingress(rng, &INGRESS_HOSTS, namespace, name, created),
            "Policy" => gateway_api::tls_policy(rng, namespace, name, created),
            "RoutePolicy" => match self.pick(rng, &[&["Gateway", "ListenerSet"], &ROUTE_KINDS[..]].concat()) {
                Some(target) => gateway_api::targeted_policy(rng, &target, name, created),
                None => gateway_api::route_policy(rng, namespace, name, created),
            },
            "ListenerSet" if !gateways.is_empty() => {
                gateway_api::listener_set(rng, &gateways, namespace, name, created)
            }
            "Route" if !parents.is_empty() => gateway_api::route(rng, &parents, namespace, name, created),
            _ => gateway_api::gateway(rng, namespace, name, created),
        }
    }

    fn delete(&mut self, value: Value) -> Change {
        let object = object(value);
        self.0.remove(&object.id().to_string());
        Change::Delete(object.reference())
    }

    /// Makes one random change that the guarantee covers.
    fn disturb(&mut self, rng: &mut Rng) -> Option<Change> {
        Some(match rng.index(16) {
            13..=15 => {
                let mut policy = self.pick(rng, &["RoutePolicy"])?;
                // Deleting a policy detaches it from its targets, which the guarantee excludes.
                if policy["spec"]["targetRefs"].is_null() && rng.one_in(2) {
                    return Some(self.delete(policy));
                }
                gateway_api::break_policy(rng, &mut policy);
                self.put(policy)
            }
            0 | 1 => self.delete(self.pick(rng, &["Secret", "Service", "ConfigMap", "ReferenceGrant"])?),
            2 => {
                let mut value = self.pick(rng, &["Secret", "ConfigMap"])?;
                let field = if value["kind"] == "Secret" { "stringData" } else { "data" };
                value[field] = json!({"tls.crt": "x", "tls.key": "x", "ca.crt": "x"});
                self.put(value)
            }
            3..=5 => {
                let mut value = self.pick(rng, &[&["Gateway", "ListenerSet", "Ingress"], &ROUTE_KINDS[..]].concat())?;
                if value["kind"] == "Ingress" {
                    fail_closed::refuse(rng, &mut value);
                } else {
                    gateway_api::refuse(rng, &mut value);
                }
                self.put(value)
            }
            6 => {
                let mut fleet = self.0.get("ProxyFleet/scalws/default")?.clone();
                let bytes = json!(rng.index(60) << 10);
                fleet["spec"]["settings"]["tenancy"]["budget"]["namespaces"][*rng.pick(&NAMESPACES)] = bytes;
                self.put(fleet)
            }
            7 => {
                let spec = json!({"controllerName": gateway_types::GATEWAY_CONTROLLER, "futureField": true});
                self.put(manifest("GatewayClass", "", "scalws", 0, spec))
            }
            _ => {
                let kind = *rng.pick(&["Ingress", "Route", "Route", "Gateway", "ListenerSet"]);
                let name = format!("new{}", rng.index(1_000_000));
                self.put(self.generate(rng, kind, INTRUDER, &name, 9))
            }
        })
    }

    /// Makes any change.
    fn change(&mut self, rng: &mut Rng) -> Option<Change> {
        let (namespace, name, created) = (*rng.pick(&NAMESPACES), format!("n{}", rng.index(4)), rng.index(5));
        let value = match rng.index(32) {
            27 | 28 => self.generate(rng, "RoutePolicy", namespace, &name, created),
            29 | 30 => rng.pick(&fail_closed::policies(&mut Rng::new(created as u64))).clone(),
            31 => return Some(self.delete(self.pick(rng, &["RoutePolicy"])?)),
            0..=4 => return self.disturb(rng),
            5..=7 => {
                let kinds = [
                    "Gateway",
                    "ListenerSet",
                    "HTTPRoute",
                    "TLSRoute",
                    "TCPRoute",
                    "UDPRoute",
                    "Ingress",
                    "BackendTLSPolicy",
                    "GatewayClass",
                    "Namespace",
                    "ProxyFleet",
                    "ProxyFleetTemplate",
                ];
                return Some(self.delete(self.pick(rng, &kinds)?));
            }
            8 if rng.one_in(2) => {
                let ports = json!([{"name": "tcp", "port": 8080}, {"name": "udp", "port": 53 + rng.index(2), "protocol": "UDP"}]);
                json!({
                    "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
                    "metadata": {"namespace": namespace, "name": "o0", "labels": {"kubernetes.io/service-name": "o0"}},
                    "endpoints": [{"addresses": [format!("10.0.0.{created}")]}], "ports": ports,
                })
            }
            8 => rng.pick(&fail_closed::referenced(namespace)).clone(),
            9 => gateway_api::grant(namespace),
            10 => {
                json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace, "labels": {"team": rng.pick(&["red", "blue"])}}})
            }
            11 => {
                let fleet = json!({"group": "scalws.io", "kind": "ProxyFleet", "namespace": "scalws", "name": rng.pick(&["default", "second"])});
                let spec = json!({"controllerName": gateway_types::GATEWAY_CONTROLLER, "parametersRef": fleet});
                manifest("GatewayClass", "", if rng.one_in(2) { "scalws" } else { "other" }, 0, spec)
            }
            12 | 13 => fleet(rng),
            14 => {
                let mut gateway = self.pick(rng, &["Gateway"])?;
                gateway["spec"]["gatewayClassName"] = json!(rng.pick(&["scalws", "other"]));
                gateway["spec"]["addresses"] =
                    if rng.one_in(2) { json!([{"value": "192.0.2.1"}]) } else { Value::Null };
                gateway
            }
            15 => {
                let spec = json!({"ports": [{"port": 80}], "clusterIP": rng.pick(&["192.0.2.1", "192.0.2.2"])});
                json!({"apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "scalws", "name": "edge"}, "spec": spec})
            }
            16 => gateway_api::template_class(if rng.one_in(2) { "scalws" } else { "other" }),
            17 => template(rng),
            18 => {
                let mut gateway = self.pick(rng, &["Gateway"])?;
                if rng.one_in(2) {
                    let fleet = FleetName::of_gateway(object(gateway).key(), "");
                    let mut service = manifest(
                        "Service",
                        &fleet.namespace,
                        &fleet.workload_name(),
                        created,
                        json!({"ports": [{"port": 80}]}),
                    );
                    service["apiVersion"] = json!("v1");
                    service
                } else {
                    gateway["metadata"]["uid"] = json!(rng.pick(&["", "other"]));
                    gateway
                }
            }
            _ => {
                let kind = *rng.pick(&[
                    "Ingress",
                    "Ingress",
                    "Route",
                    "Route",
                    "Route",
                    "Gateway",
                    "ListenerSet",
                    "Policy",
                    "Policy",
                ]);
                self.generate(rng, kind, namespace, &name, created)
            }
        };
        Some(self.put(value))
    }

    fn changes(&self) -> Vec<Change> {
        self.0.values().map(|value| Change::Put(object(value.clone()))).collect()
    }

    fn describe(&self) -> String {
        let kinds = [&["Gateway", "ListenerSet", "Ingress", "ProxyFleet", "RoutePolicy"], &ROUTE_KINDS[..]].concat();
        let lines = self
            .of_kinds(&kinds)
            .into_iter()
            .map(|one| format!("{} {} {:.2000}\n", one["kind"], one["metadata"], one["spec"].to_string()));
        lines.collect::<String>().replace('"', "")
    }
}

/// Returns the CA of the Secret with the same name as a ConfigMap.
fn ca(config_map: &Value) -> Value {
    let is_twin = |one: &Value| one["kind"] == "Secret" && one["metadata"]["name"] == config_map["metadata"]["name"];
    fail_closed::referenced("a").into_iter().find(is_twin).unwrap()["stringData"]["ca.crt"].clone()
}

fn fleet(rng: &mut Rng) -> Value {
    let mut fleet = shared_hosts::fleet(&json!({"crossNamespacePaths": rng.one_in(3)}));
    fleet["metadata"]["name"] = json!(rng.pick(&["default", "default", "second"]));
    let listener = |port, protocol| json!({"name": "x", "port": port, "protocol": protocol});
    let options = [
        (
            "/spec",
            "extraPorts",
            json!([
                {"port": 9000, "containerPort": 9001, "protocol": rng.pick(&["HTTP", "HTTPS", "TLS", "TCP"])},
                {"port": 9000, "protocol": "UDP"},
            ]),
        ),
        ("/spec", "serviceName", json!("edge")),
        ("/spec", "listeners", json!([listener(8080, "HTTP"), listener(*rng.pick(&[8443, 8443, 8080]), "HTTPS")])),
        ("/spec/settings", "tls", json!({"http3": true})),
        ("/spec/settings", "defaultBackend", json!({"serviceName": "edge"})),
        ("/spec/settings", "blockedSourceRanges", json!([rng.pick(&["10.0.0.0/8", "10.0.0.0/8", "invalid"])])),
        ("/spec/settings", "blockedUserAgents", json!([rng.pick(&["a", "b"])])),
        ("/spec/settings", "globalAuth", json!({"url": "http://h.x.io/p"})),
        ("/spec/settings/tenancy", "globalAuthOptOut", json!(["a"])),
        ("/spec/settings/tenancy", "budget", json!({"namespaceBytes": 40 << 10})),
    ];
    for (at, field, value) in options.into_iter().filter(|_| rng.one_in(3)) {
        fleet.pointer_mut(at).unwrap()[field] = value;
    }
    fleet
}

fn template(rng: &mut Rng) -> Value {
    let limits =
        json!({"gateways": 1 + rng.index(4), "gatewaysPerNamespace": 1 + rng.index(3), "addresses": ["192.0.2.0/24"]});
    gateway_api::fleet_template(&json!({"limits": limits, "settings": fleet(rng)["spec"]["settings"]}))
}

/// Asserts that the fleet of a Gateway has fragments only of routes that name it or one of its ListenerSets. Returns
/// their number.
fn assert_fleets_are_separate(cluster: &Cluster, translation: &Translation) -> usize {
    let mut fragments = 0;
    for (gateway, fleet) in translation.fleets.iter().filter_map(|(name, fleet)| Some((name.gateway()?, fleet))) {
        let target = |from: &Value, to: &Value| {
            let namespace = to["namespace"].as_str().or(from["metadata"]["namespace"].as_str()).unwrap();
            format!("{}/{namespace}/{}", to["kind"].as_str().unwrap_or("Gateway"), to["name"].as_str().unwrap())
        };
        for id in fleet.resources.keys().filter(|id| id.kind == config::Kind::Fragment) {
            let config::TypedName::Fragment(name) = config::TypedName::of(id).unwrap() else { unreachable!() };
            let route = &cluster.0[&ObjectId::of(&name.source).unwrap().to_string()];
            let mut parents = route["spec"]["parentRefs"].as_array().unwrap().iter().map(|to| target(route, to));
            let leads_there = |parent: String| {
                let set = cluster.0.get(&parent).filter(|set| set["kind"] == "ListenerSet");
                set.map_or(parent, |set| target(set, &set["spec"]["parentRef"])) == format!("Gateway/{gateway}")
            };
            assert!(parents.any(leads_there), "{id} is in the fleet of {gateway}");
            fragments += 1;
        }
    }
    fragments
}

/// Creates, moves or deletes the ACME solver of a namespace.
fn change_solver(rng: &mut Rng) -> Change {
    let namespace = *rng.pick(&NAMESPACES);
    let host = *rng.pick(&INGRESS_HOSTS);
    let solver = object(shared_hosts::solver(namespace, "solver", rng.index(5), host));
    if rng.one_in(3) { Change::Delete(solver.reference()) } else { Change::Put(solver) }
}

#[test]
fn the_engine_matches_the_full_translation() {
    let mut in_own_fleets = 0;
    for seed in 0..testkit::scaled(8, 1_500) {
        let mut rng = Rng::new(seed);
        let mut cluster = Cluster::random(&mut rng);
        let is_local = rng.one_in(3);
        if rng.one_in(2) {
            cluster.put(gateway_api::template_class("scalws"));
            cluster.put(template(&mut rng));
        }
        let settings = Settings { opens_ports: is_local, fleets_are_fixed: is_local, ..Settings::local(80, 443) };
        let mut engine = Engine::new(settings);
        let (mut follower, mut step) = (Translation::default(), cluster.changes());
        let mut solver_rng = Rng::new(seed);
        for number in 0..25 {
            if solver_rng.one_in(2) {
                step.push(change_solver(&mut solver_rng));
            }
            let mut state = engine.cluster().clone();
            for change in step.iter() {
                state.apply(change);
            }
            let ids: Vec<_> = step.iter().map(Change::object_id).collect();
            follower.apply(&engine.apply(step));
            state.kept_certificates = engine.cluster().kept_certificates.clone();
            state.fleet_shares = engine.cluster().fleet_shares.clone();
            let whole = translate(&state);
            let difference = whole.difference(&follower);
            assert!(whole == follower, "seed {seed}, step {number}: {ids:?}\n{difference:?}\n{}", cluster.describe());
            assert!(whole == engine.translation(), "seed {seed}, step {number}: the engine's state differs");
            assert_consistent(&whole);
            crate::ownership::assert_namespaces_list_their_hosts(&engine);
            in_own_fleets += assert_fleets_are_separate(&cluster, &whole);
            step = (0..=rng.index(3)).filter_map(|_| cluster.change(&mut rng)).collect();
        }
    }
    assert!(in_own_fleets > 100, "only {in_own_fleets} fragments were in the fleets of Gateways");
}

/// Returns the response to each request. The routes of a name are also delegated if its owner has a listener for it on
/// any port (`docs/reference/hosts.md#grants`), which the proxy cannot tell. Those of an Ingress never are.
fn baseline(engine: &Engine, cluster: &Cluster) -> Vec<(Request<'static>, Response)> {
    let covers = |hostname: &str, name: &str| {
        hostname == name || hostname.starts_with('*') && name.ends_with(hostname.trim_start_matches('*'))
    };
    let rows = engine.hosts();
    let is_delegated = |name: &str| {
        let owned = rows.iter().filter_map(|row| Some((row.host.as_ref()?.as_str(), row.owner.as_deref().ok()?)));
        let nearest = owned.filter(|(host, _)| covers(host, name)).max_by_key(|(host, _)| host.trim_matches('*').len());
        let Some((_, owner)) = nearest else { return false };
        let parents = cluster.of_kinds(&["Gateway", "ListenerSet"]);
        let own = parents.iter().filter(|parent| parent["metadata"]["namespace"] == owner);
        own.flat_map(|parent| parent["spec"]["listeners"].as_array().unwrap()).any(|listener| {
            let admits_others = listener["allowedRoutes"]["namespaces"]["from"] != "Same";
            admits_others && listener["hostname"].as_str().is_some_and(|hostname| covers(hostname, name))
        })
    };
    let proxy = Proxy::new(&engine.translation());
    let respond = |request: Request<'static>| {
        let mut response = proxy.send(request);
        if response.route.as_ref().is_none_or(|(source, _)| source.kind != "Ingress") {
            response.is_delegated |= is_delegated(request.host);
        }
        (request, response)
    };
    requests(&REQUEST_PATHS).map(respond).collect()
}

/// Returns how a response breaks the guarantee, given the response before the cluster was disturbed.
fn violation(before: &Response, after: &Response, shares_hosts: bool) -> Option<&'static str> {
    let Outcome::Forwarded(to) = &after.outcome else { return None };
    // A name that reached only the catch-all is free. A shared or delegated host is open to other namespaces.
    let was_free = before.owner.is_none()
        && (after.owner.is_some() || before.route.as_ref().is_none_or(|(_, is_default)| *is_default));
    if to == INTRUDER && (was_free || before.is_delegated || shares_hosts) {
        return None;
    }
    // The first route for a delegated name takes it from a wildcard, and leaves its other requests to the Gateway.
    if before.is_delegated && after.owner.as_deref() == Some(INTRUDER) && before.owner != after.owner {
        return None;
    }
    if before.outcome == Outcome::Denied {
        return Some("a denied request is let through");
    }
    let from = before.route.as_ref().map(|(source, _)| &source.namespace).or(before.owner.as_ref());
    from.is_some_and(|from| from != to).then_some("a request goes to another namespace")
}

#[test]
fn the_requests_of_a_quarantined_route_or_ingress_reach_no_other_route() {
    let mut checked = 0;
    for seed in 0..testkit::scaled(30, 2_000) {
        let cluster = Cluster::random(&mut Rng::new(seed));
        let mut engine = Engine::new(Settings::local(80, 443));
        engine.apply(cluster.changes());
        let proxy = Proxy::new(&engine.translation());
        let before: Vec<_> = requests(&REQUEST_PATHS).map(|request| (request, proxy.send(request))).collect();
        for value in cluster.of_kinds(&["Ingress", "HTTPRoute", "GRPCRoute"]) {
            let original = object(value.clone());
            engine.apply(vec![Change::Put(original.stand_in().unwrap().into())]);
            let proxy = Proxy::new(&engine.translation());
            let own_route = Some((original.reference(), false));
            for (request, before) in before.iter().filter(|(_, before)| before.route == own_route) {
                let after = proxy.send(*request);
                let is_closed = !matches!(after.outcome, Outcome::Forwarded(_));
                assert!(is_closed, "seed {seed}: {request:?}\n{before:?}\n{after:?}\n{}", cluster.describe());
                checked += 1;
            }
            engine.apply(vec![Change::Put(original)]);
        }
    }
    assert!(checked > 500, "only {checked} requests");
}

#[test]
fn breaking_refusing_capping_or_adding_never_admits_or_diverts_a_request() {
    let (mut denied, mut forwarded, mut streams) = (0, 0, BTreeMap::<String, usize>::new());
    for seed in 0..testkit::scaled(150, 4_000) {
        let mut rng = Rng::new(seed);
        let mut cluster = Cluster::random(&mut rng);
        let shares_hosts =
            cluster.0["ProxyFleet/scalws/default"]["spec"]["settings"]["tenancy"]["crossNamespacePaths"] == true;
        let mut engine = Engine::new(Settings::local(80, 443));
        engine.apply(cluster.changes());
        let proxy = Proxy::new(&engine.translation());
        let before = baseline(&engine, &cluster);
        let of_routes =
            before.iter().filter(|(_, one)| one.route.as_ref().is_some_and(|(source, _)| source.kind == "HTTPRoute"));
        denied += of_routes.clone().filter(|(_, one)| one.outcome == Outcome::Denied).count();
        forwarded += of_routes.filter(|(_, one)| matches!(one.outcome, Outcome::Forwarded(_))).count();
        let ports = [ListenerName::tcp(9000), ListenerName::udp(9000)].map(|port| (port, proxy.connect(port)));
        for one in before.iter().map(|(_, one)| one).chain(ports.iter().map(|(_, one)| one)) {
            let route = one.route.as_ref().filter(|_| matches!(one.outcome, Outcome::Forwarded(_)));
            for (source, _) in route.iter() {
                *streams.entry(source.kind.clone()).or_default() += 1;
            }
        }
        let mut changes = Vec::new();
        for _ in 0..5 {
            let Some(change) = cluster.disturb(&mut rng) else { continue };
            changes.push(change.object_id());
            engine.apply(vec![change]);
            let proxy = Proxy::new(&engine.translation());
            for (port, before) in &ports {
                // Not even crossNamespacePaths shares a TCP or UDP port.
                let after = proxy.connect(*port);
                let Some(kind) = violation(before, &after, false) else { continue };
                panic!("seed {seed}: {kind} after {changes:?}\n{port}\n{before:?}\n{after:?}\n{}", cluster.describe());
            }
            for (request, before) in &before {
                let after = proxy.send(*request);
                let Some(kind) = violation(before, &after, shares_hosts) else { continue };
                let request = Request { ca: request.ca.map(|_| "some"), ..*request };
                panic!(
                    "seed {seed}: {kind} after {changes:?}\n{request:?}\n{before:?}\n{after:?}\n{}",
                    cluster.describe()
                );
            }
        }
    }
    assert!(denied > 1_000 && forwarded > 1_000, "routes denied only {denied} and forwarded {forwarded} requests");
    assert!(ROUTE_KINDS[2..].iter().all(|kind| streams.get(*kind) > Some(&10)), "too few streams: {streams:?}");
}

#[test]
fn a_solver_takes_only_its_token_from_routes_and_that_of_the_owner_is_always_answered() {
    let (mut beside_routes, mut refused) = (0, 0);
    for seed in 0..testkit::scaled(30, 2_000) {
        let cluster = Cluster::random(&mut Rng::new(seed));
        let mut engine = Engine::new(Settings::local(80, 443));
        engine.apply(cluster.changes());
        let proxy = Proxy::new(&engine.translation());
        let mut before = Vec::from_iter(requests(&REQUEST_PATHS).map(|request| (request, proxy.send(request))));
        before.retain(|(_, response)| response.route.as_ref().is_some_and(|(source, _)| source.kind != "Ingress"));

        for row in engine.hosts().into_iter().filter(|row| row.port.is_none()) {
            let Some(host) = row.host.filter(|host| !host.is_wildcard()) else { continue };
            let Ok(owner) = row.owner else { continue };
            let solvers =
                [owner.as_str(), INTRUDER].map(|at| object(shared_hosts::solver(at, "solver", 9, host.as_str())));

            for solver in solvers {
                engine.apply(vec![Change::Put(solver.clone())]);
                let context = format!("seed {seed}: {} for {host}\n{}", solver.id(), cluster.describe());
                assert!(translate(engine.cluster()) == engine.translation(), "{context}");

                let proxy = Proxy::new(&engine.translation());
                let of_host = Vec::from_iter(before.iter().filter(|(request, _)| request.host == host.as_str()));
                for (request, before) in &of_host {
                    let after = proxy.send(*request);
                    assert_eq!((&after.route, &after.outcome), (&before.route, &before.outcome), "{context}");
                }

                let token = proxy.send(Request { tls: false, host: host.as_str(), path: TOKEN_PATH, ca: None });
                let answerer = token.route.map(|(source, _)| source);
                if solver.key().namespace == INTRUDER {
                    let is_intruder = answerer.is_some_and(|source| source.namespace == INTRUDER);
                    assert!(!is_intruder || !matches!(token.outcome, Outcome::Forwarded(_)), "{context}");
                    refused += 1;
                } else if of_host.iter().any(|(request, _)| !request.tls) {
                    assert!(answerer.is_some_and(|source| source.kind == "Ingress"), "{context}");
                    beside_routes += 1;
                }
                engine.apply(vec![Change::Delete(solver.reference())]);
            }
        }
    }
    assert!(beside_routes > 5 && refused > 20, "{beside_routes}, {refused}");
}

/// Returns whether the objects alone would give another translation.
fn differs_from_age(engine: &Engine) -> bool {
    let mut state = ClusterState::new(engine.cluster().settings().clone());
    engine.cluster().iter().for_each(|object| state.apply(&Change::Put(object.clone())));
    translate(&state).fleets != engine.translation().fleets
}

#[test]
fn editing_old_objects_seen_or_unseen_never_admits_or_diverts_a_request() {
    let mut against_age = 0;
    for seed in 0..testkit::scaled(30, 2_000) {
        let mut rng = Rng::new(seed);
        let mut cluster = Cluster::random(&mut rng);
        let shares_hosts =
            cluster.0["ProxyFleet/scalws/default"]["spec"]["settings"]["tenancy"]["crossNamespacePaths"] == true;
        // As in a cluster, the fleet fixes the protocol of each port.
        let ports = json!([{"port": 9000, "protocol": "TCP"}, {"port": 9000, "protocol": "UDP"}]);
        cluster.0.get_mut("ProxyFleet/scalws/default").unwrap()["spec"]["extraPorts"] = ports;
        // The intruder has the oldest object of each kind, and none of them claims anything yet.
        let mut ingress = manifest("Ingress", INTRUDER, "old", 0, json!({"ingressClassName": "none", "rules": [{}]}));
        ingress["apiVersion"] = json!("networking.k8s.io/v1");
        let mut gateway = cluster.generate(&mut rng, "Gateway", INTRUDER, "old", 0);
        gateway["spec"]["gatewayClassName"] = json!("none");
        let mut set = cluster.generate(&mut rng, "ListenerSet", INTRUDER, "old", 0);
        set["spec"]["parentRef"]["name"] = json!("none");
        let routes = ROUTE_KINDS.map(|kind| manifest(kind, INTRUDER, "old", 0, json!({})));
        [ingress, gateway, set].into_iter().chain(routes).for_each(|value| drop(cluster.put(value)));
        let mut engine = Engine::new(Settings::local(80, 443));
        engine.apply(cluster.changes());
        let responses = |engine: &Engine| {
            let proxy = Proxy::new(&engine.translation());
            let ports = [ListenerName::tcp(9000), ListenerName::udp(9000)].map(|port| (proxy.connect(port), false));
            requests(&REQUEST_PATHS).map(|request| (proxy.send(request), shares_hosts)).chain(ports).collect::<Vec<_>>()
        };
        let mut before = responses(&engine);
        for ((response, _), (_, delegated)) in before.iter_mut().zip(baseline(&engine, &cluster)) {
            *response = delegated;
        }
        for _ in 0..5 {
            let kind = *rng.pick(&["Ingress", "Route", "Route", "Gateway", "ListenerSet"]);
            let edit = cluster.put(cluster.generate(&mut rng, kind, INTRUDER, "old", 0));
            if rng.index(2) == 0 {
                engine.apply(vec![edit]);
            } else {
                engine = restart_after(&engine, vec![edit]);
            }
            against_age += usize::from(differs_from_age(&engine));
            for ((before, is_shared), (after, _)) in before.iter().zip(responses(&engine)) {
                let Some(kind) = violation(before, &after, *is_shared) else { continue };
                panic!("seed {seed}: {kind}\n{before:?}\n{after:?}\n{}", cluster.describe());
            }
        }
    }
    assert!(against_age > 50, "the owner table mattered in only {against_age} steps");
}

#[test]
fn a_restart_with_the_stored_table_changes_no_response() {
    let mut against_age = 0;
    for seed in 0..testkit::scaled(8, 1_000) {
        let mut rng = Rng::new(seed);
        let mut cluster = Cluster::random(&mut rng);
        let mut engine = Engine::new(Settings::local(80, 443));
        let (mut follower, mut step) = (Translation::default(), cluster.changes());
        for number in 0..20 {
            follower.apply(&engine.apply(step));
            assert!(translate(engine.cluster()) == follower, "seed {seed}, step {number}\n{}", cluster.describe());
            against_age += usize::from(differs_from_age(&engine));
            if number % 5 == 0 && follower.fleets.contains_key(&FleetName::new("scalws", "default")) {
                // A real restart loses these (ADR 0014), which changes responses for a reason other than ownership.
                let kept = engine.cluster().kept_certificates.clone();
                let [running, restarted] = [&engine, &restart_with(&engine, Vec::new(), kept)].map(|engine| {
                    let proxy = Proxy::new(&engine.translation());
                    requests(&REQUEST_PATHS).map(|request| proxy.send(request)).collect::<Vec<_>>()
                });
                let changed = running.iter().zip(&restarted).find(|(running, restarted)| running != restarted);
                assert!(
                    changed.is_none(),
                    "seed {seed}, step {number}: a restart changed {changed:?}\n{}",
                    cluster.describe()
                );
            }
            step = (0..rng.index(3)).filter_map(|_| cluster.change(&mut rng)).collect();
            let kind = *rng.pick(&["Ingress", "Gateway", "ListenerSet", "HTTPRoute"]);
            if let Some(old) = cluster.pick(&mut rng, &[kind]) {
                let [namespace, name] = ["namespace", "name"].map(|key| old["metadata"][key].as_str().unwrap());
                let mut new = cluster.generate(&mut rng, kind.trim_start_matches("HTTP"), namespace, name, 0);
                new["metadata"]["creationTimestamp"] = old["metadata"]["creationTimestamp"].clone();
                step.push(cluster.put(new));
            }
        }
    }
    assert!(against_age > 50, "the owner table mattered in only {against_age} steps");
}
