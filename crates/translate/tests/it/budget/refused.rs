//! A refused object costs other namespaces nothing, and neither opens a path nor releases a host.

use super::*;

fn send(proxy: &Proxy, host: &str, path: &str) -> Outcome {
    proxy.send(Request { tls: false, host, path, ca: None }).outcome
}

fn forwarded(namespace: &str) -> Outcome {
    Outcome::Forwarded(namespace.to_owned())
}

fn gateway() -> Change {
    let all = json!({"namespaces": {"from": "All"}});
    let listener = json!({"name": "web", "protocol": "HTTP", "port": 80, "hostname": "*.g.io", "allowedRoutes": all});
    put(gateway_api::manifest("Gateway", "g", "g", 0, json!({"gatewayClassName": "scalws", "listeners": [listener]})))
}

fn route(namespace: &str, created: usize, host: &str, matches: &Value) -> Value {
    let rule = json!({"matches": matches, "backendRefs": [{"name": "s", "port": 80}]});
    let spec = json!({"parentRefs": [{"namespace": "g", "name": "g"}], "hostnames": [host], "rules": [rule]});
    gateway_api::manifest("HTTPRoute", namespace, &format!("o{created}"), created, spec)
}

/// Returns an HTTPRoute if the Gateway has the host, or else an Ingress.
fn with_paths(namespace: &str, created: usize, host: &str, paths: &[&str]) -> Value {
    if host.ends_with(".g.io") {
        return route(namespace, created, host, &paths.iter().map(|path| json!({"path": {"value": path}})).collect());
    }
    let backend = json!({"service": {"name": "s", "port": {"number": 80}}});
    let paths =
        Vec::from_iter(paths.iter().map(|path| json!({"path": path, "pathType": "Prefix", "backend": backend})));
    let mut ingress = ingress(namespace, &format!("o{created}"), created, 0);
    ingress["spec"]["rules"] = json!([{"host": host, "http": {"paths": paths}}]);
    ingress
}

#[test]
fn the_controller_compiles_no_regex_and_a_proxy_gets_none_of_a_refused_object() {
    const REGEX: &str = "/x[a-z]{10000}";
    let annotated = |annotations: Value| {
        let mut ingress = with_paths("a", 2, "h.io", &["/"]);
        ingress["metadata"]["annotations"] = support::prefixed(&annotations);
        ingress
    };
    let mut canary = annotated(json!({"canary": true, "canary-by-header": "x", "canary-by-header-pattern": REGEX}));
    canary["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]["name"] = json!("o0");
    let value = json!([{"name": "x", "type": "RegularExpression", "value": REGEX}]);
    for subject in [
        costly("a", 2),
        canary,
        annotated(json!({"auth-tls-secret": "o0", "auth-tls-match-cn": format!("CN={REGEX}")})),
        route("a", 2, "h.g.io", &json!([{"path": {"type": "RegularExpression", "value": REGEX}}])),
        route("a", 2, "h.g.io", &json!([{"headers": value}])),
        route("a", 2, "h.g.io", &json!([{"queryParams": value}])),
    ] {
        let others = [gateway(), service("a", "s"), put(with_paths("a", 1, "h.io", &["/"]))];
        let mut engine = start(crate::fail_closed::referenced("a").into_iter().map(put).chain(others));
        for (budget, is_admitted) in [(100 * KIB, false), (10_000 * KIB, true)] {
            let changes = vec![fleet(&json!({"namespaceBytes": budget})), put(subject.clone())];
            let work = allocation_counter::measure(|| drop(engine.apply(changes)));
            assert!(work.bytes_max < 256 << 10, "{work:?} for {subject}");

            let translation = engine.translation();
            let mut resources = translation.fleets.values().flat_map(|fleet| fleet.resources.values());
            let has_regex = resources.any(|one| String::from_utf8_lossy(&one.bytes).contains("{10000}"));
            assert_eq!((refused(&engine).is_empty(), has_regex), (is_admitted, is_admitted), "{subject}");
        }
    }
}

#[test]
fn refused_objects_take_no_room_in_the_fleet() {
    let budget = fleet(&json!({"namespaceBytes": 100 * KIB, "fleetBytes": 100 * KIB}));
    let mut engine = start((0..20).map(|number| put(costly(&format!("n{}", number % 5), number))).chain([budget]));
    assert_eq!(engine.cost(), 0);
    engine.apply(vec![service("shop", "new"), put(ingress("shop", "new", 99, 80))]);
    assert_eq!(get(&engine, "new.shop.io").0, forwarded("shop"));
    assert_eq!(get(&engine, "i0.n0.io").0, Outcome::Status(503));
}

#[test]
fn only_beyond_its_allowance_a_namespace_loses_its_other_routes_on_the_host() {
    const CLOSED: Outcome = Outcome::Status(503);
    for (host, other_host, of_neighbor) in
        [("h.io", "k.io", "h.io"), ("h.g.io", "k.g.io", "h.g.io"), ("h.g.io", "k.g.io", "*.g.io")]
    {
        let tenancy = json!({"crossNamespacePaths": host == "h.io", "budget": {"namespaceBytes": 20 * KIB}});
        let objects = [
            shared_hosts::fleet(&tenancy),
            with_paths("a", 1, host, &["/a"]),
            with_paths("a", 2, other_host, &["/"]),
            with_paths("b", 3, of_neighbor, &["/b"]),
            with_paths("a", 4, host, &["/a/first", "/a/admin", "/last"]),
        ];
        let mut engine = start(objects.map(put).into_iter().chain([gateway(), service("a", "s"), service("b", "s")]));
        let ballast = || shared_hosts::ballast("a");
        for (changes, own) in
            [(vec![], forwarded("a")), (vec![put(ballast())], CLOSED), (vec![delete(ballast())], forwarded("a"))]
        {
            engine.apply(changes);
            assert_eq!(refusals(&engine)["a/o4"].contains("none of its routes"), own == CLOSED);
            let proxy = Proxy::new(&engine.translation());
            let outcomes = ["/a/admin", "/last", "/a", "/b"].map(|path| send(&proxy, host, path));
            assert_eq!(outcomes, [CLOSED, CLOSED, own, forwarded("b")], "{host}");
            assert_eq!(send(&proxy, other_host, "/"), forwarded("a"));
        }
    }
}

#[test]
fn a_flood_of_refused_hosts_is_bounded_and_costs_no_host_that_is_in_use() {
    let mut engine = start([
        fleet(&json!({"namespaceBytes": 20 * KIB})),
        service("a", "s"),
        put(with_paths("a", 20, "held.io", &["/"; 20])),
        put(with_paths("b", 21, "held.io", &["/"])),
    ]);
    // Repeating the hosts keeps this test fast.
    let flood = (1..=6).map(|number| {
        let mut ingress = with_paths("a", number, "", &[]);
        ingress["spec"]["rules"] =
            (0..1_024).map(|host| json!({"host": format!("h{host}.f{}.io", number / 5)})).collect();
        ingress
    });
    let later = [with_paths("a", 30, "new.io", &["/"]), with_paths("a", 31, "new.io", &["/admin"; 20])];
    engine.apply(flood.chain(later).chain([shared_hosts::ballast("a")]).map(put).collect());

    assert_eq!(engine.hosts().len(), 1_024 + 2);
    let proxy = Proxy::new(&engine.translation());
    let held = proxy.send(Request { tls: false, host: "held.io", path: "/", ca: None });
    assert_eq!((held.outcome, held.owner.as_deref()), (Outcome::Status(503), Some("a")));
    assert_eq!(send(&proxy, "new.io", "/admin"), Outcome::Status(503));
}
