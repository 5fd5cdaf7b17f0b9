//! A preview equals the comparison of two full translations, and its work does not grow with the cluster.

use serde_json::json;
use testkit::Rng;
use translate::{Change, Settings, Translation};

use super::*;

const GATEWAY_API: &str = "gateway.networking.k8s.io/v1";

fn manifest(api_version: &str, kind: &str, namespace: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"namespace": namespace, "name": name}, "spec": spec})
}

fn ingress(namespace: &str, name: &str, host: &str, path: &str, annotations: Value) -> Value {
    let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
    let paths = json!([{"path": path, "pathType": "Prefix", "backend": backend}]);
    let spec = json!({"ingressClassName": "nginx", "rules": [{"host": host, "http": {"paths": paths}}]});
    let mut ingress = manifest("networking.k8s.io/v1", "Ingress", namespace, name, spec);
    ingress["metadata"]["annotations"] = annotations;
    ingress
}

fn route(namespace: &str, name: &str, hostnames: &[&str], path: &str) -> Value {
    let rule = json!({"matches": [{"path": {"value": path}}], "backendRefs": [{"name": "web", "port": 80}]});
    let spec = json!({"parentRefs": [{"namespace": "a", "name": "gate"}], "hostnames": hostnames, "rules": [rule]});
    manifest(GATEWAY_API, "HTTPRoute", namespace, name, spec)
}

fn gateway(hostname: &str) -> Value {
    let anyone = json!({"namespaces": {"from": "All"}});
    let listener =
        json!({"name": "web", "port": 80, "protocol": "HTTP", "hostname": hostname, "allowedRoutes": anyone});
    manifest(GATEWAY_API, "Gateway", "a", "gate", json!({"gatewayClassName": "scalws", "listeners": [listener]}))
}

fn service(namespace: &str, name: &str, port: u16) -> Value {
    manifest("v1", "Service", namespace, name, json!({"ports": [{"port": port}]}))
}

fn policy(namespace: &str, name: &str, spec: Value) -> Value {
    manifest("scalws.io/v1alpha1", "RoutePolicy", namespace, name, spec)
}

fn fleet(settings: Value) -> Value {
    let spec = json!({"workload": {"kind": "Deployment", "name": "local"}, "settings": settings});
    manifest("scalws.io/v1alpha1", "ProxyFleet", "scalws", "default", spec)
}

/// Few names, hosts and paths, so that objects replace each other and compete.
fn random_manifest(rng: &mut Rng) -> Value {
    let namespace = *rng.pick(&["a", "a", "a", "b"]);
    let name = *rng.pick(&["one", "two", "three"]);
    let path = *rng.pick(&["/", "/api", "/api/v1"]);
    let ranges = json!([rng.pick(&["10.0.0.0/8", "10.1.0.0/16", "192.0.2.0/24"])]);
    let annotations = [
        json!({}),
        json!({"scalws.io/policy": "one"}),
        json!({"scalws.io/policy": "one", "nginx.ingress.kubernetes.io/ssl-passthrough": "true"}),
        json!({"nginx.ingress.kubernetes.io/whitelist-source-range": ranges[0]}),
        json!({"nginx.ingress.kubernetes.io/server-alias": "alias.test"}),
        json!({"nginx.ingress.kubernetes.io/canary": "true", "nginx.ingress.kubernetes.io/canary-weight": "10"}),
    ];
    let hostnames: [&[&str]; 4] = [&[], &["x.gw.test"], &["x.gw.test", "y.gw.test"], &["*.gw.test"]];
    let targets = [
        json!([]),
        json!([{"group": "gateway.networking.k8s.io", "kind": "Gateway", "name": "gate"}]),
        json!([{"group": "gateway.networking.k8s.io", "kind": "HTTPRoute", "name": "two"}]),
    ];
    let default_backend = json!({"serviceName": "web", "port": 80});
    let settings = [
        json!({}),
        json!({"blockedSourceRanges": ranges}),
        json!({"defaultBackend": default_backend}),
        json!({"defaultBackend": default_backend, "defaultAllowSourceRanges": ranges}),
    ];

    match rng.below(12) {
        0..4 => {
            let host = *rng.pick(&["shop.test", "shop.test", "shop.test", "alias.test", "*.test", "x.gw.test"]);
            ingress(namespace, name, host, path, rng.pick(&annotations).clone())
        }
        4..7 => route(namespace, name, rng.pick(&hostnames), path),
        7..9 => policy(namespace, "one", json!({"allowSourceRanges": ranges, "targetRefs": rng.pick(&targets)})),
        9 => service(namespace, "web", *rng.pick(&[80, 80, 81])),
        10 => gateway(rng.pick(&["*.gw.test", "*.gw.test", "x.gw.test"])),
        _ => fleet(rng.pick(&settings).clone()),
    }
}

fn puts(engine: &Engine, manifests: &[Value]) -> Vec<Change> {
    let objects = manifests.iter().map(|value| decode(engine, value.clone()).unwrap().unwrap());
    objects.map(|object| Change::Put(Arc::new(object))).collect()
}

fn engine_with(manifests: impl IntoIterator<Item = Value>) -> Engine {
    let services = ["a", "b", "scalws"].map(|namespace| service(namespace, "web", 80));
    let start = services.into_iter().chain([gateway("*.gw.test"), fleet(json!({}))]);
    let mut engine = Engine::new(Settings::local(80, 443));
    engine.apply(puts(&engine, &Vec::from_iter(start.chain(manifests))));
    engine
}

fn diff(engine: &Engine, manifests: &[Value], memory_limit: Option<u64>) -> Result<Vec<Effect>, PreviewError> {
    let users_of = |fleet: &FleetName, id: &ResourceId| {
        let mut drafts = engine.translation().drafts;
        drafts.retain(|_, draft| draft.resources.contains(&(fleet.clone(), id.clone())));
        drafts.into_keys().collect()
    };
    preview(engine, manifests.to_vec(), &users_of, &MemoryGuard::new(memory_limit)).map(|diff| diff.effects)
}

/// Translates the whole cluster with the manifests, and compares every resource.
fn diff_in_full(engine: &Engine, manifests: &[Value]) -> Vec<Effect> {
    let mut effects = BTreeSet::new();
    let mut cluster = engine.cluster().clone();
    for change in puts(engine, manifests) {
        if let Change::Put(object) = &change
            && let Object::ProxyFleet(new) = &**object
            && let Some(Object::ProxyFleet(old)) = engine.cluster().object(&object.id()).map(Arc::as_ref)
        {
            effects.extend(fleet_effects(&object.id(), old, new));
        }
        cluster.apply(&change);
    }

    let (before, after) = (engine.translation(), translate::translate(&cluster));
    for (fleet, config) in before.fleets.iter().chain(&after.fleets) {
        let bytes = |of: &Translation, id: &ResourceId| Some(of.fleets.get(fleet)?.resources.get(id)?.bytes.clone());
        let others = [&before, &after].into_iter().filter_map(|translation| translation.fleets.get(fleet));
        let ids = others.chain([config]).flat_map(|config| config.resources.keys().cloned()).collect();
        effects.extend(summarize(fleet, &ids, &|id| bytes(&before, id), &|id| bytes(&after, id), BYTES_MAX).unwrap());
    }
    effects.extend(new_warnings(engine, &before.difference(&after)));
    effects.into_iter().collect()
}

#[test]
fn a_preview_equals_the_comparison_of_full_translations_and_changes_nothing() {
    let mut kinds = BTreeSet::new();
    for seed in 0..testkit::scaled(4, 100) {
        let rng = &mut Rng::new(seed);
        let mut engine = engine_with(Vec::from_iter((0..8).map(|_| random_manifest(rng))));
        for step in 0..16 {
            let manifests = Vec::from_iter((0..=rng.below(2)).map(|_| random_manifest(rng)));
            let published = (engine.translation(), engine.cluster().owner_table().encode(usize::MAX));

            let effects = diff(&engine, &manifests, None).unwrap();
            assert_eq!(effects, diff_in_full(&engine, &manifests), "seed {seed}, step {step}: {manifests:?}");
            assert_eq!(published, (engine.translation(), engine.cluster().owner_table().encode(usize::MAX)));
            kinds.extend(effects.into_iter().map(|effect| effect.kind));

            if !rng.one_in(3) {
                engine.apply(puts(&engine, &manifests));
            }
        }
    }

    for kind in [EffectKind::ProtectionLost, EffectKind::Conflict, EffectKind::RouteRemoved, EffectKind::HostAdded] {
        assert!(kinds.contains(&kind), "no preview had {kind:?}");
    }
}

/// With a limit of 0, the guard refuses every preview that is large enough to be measured.
#[test]
fn without_free_memory_only_a_preview_that_affects_many_routes_is_refused() {
    let allowing = |name: &str, range: &str| policy("a", name, json!({"allowSourceRanges": [range]}));
    let mut manifests = vec![allowing("shared", "10.0.0.0/8"), allowing("own", "10.0.0.0/8"), service("a", "own", 80)];
    for number in 0..150 {
        let name = format!("app-{number}");
        let annotations = json!({"scalws.io/policy": if number == 0 { "own" } else { "shared" }});
        manifests.push(ingress("a", &name, &format!("{name}.test"), "/", annotations));
        manifests.push(route("a", &name, &[&format!("{name}.gw.test")], "/"));
    }
    let engine = engine_with(manifests);

    for large in [allowing("shared", "0.0.0.0/0"), service("a", "web", 81), gateway("*.other.test")] {
        assert_eq!(diff(&engine, std::slice::from_ref(&large), Some(0)), Err(PreviewError::OutOfMemory), "{large}");
    }
    assert!(diff(&engine, &[allowing("shared", "0.0.0.0/0")], Some(u64::MAX)).unwrap().len() >= 149);

    for small in [
        ingress("a", "app-7", "app-7.test", "/new", json!({})),
        route("a", "app-7", &["app-7.gw.test"], "/new"),
        allowing("own", "0.0.0.0/0"),
    ] {
        assert!(!diff(&engine, std::slice::from_ref(&small), Some(0)).unwrap().is_empty(), "{small}");
    }
    assert_eq!(diff(&engine, &[gateway("*.gw.test"), service("a", "own", 81)], Some(0)), Ok(Vec::new()));
}
