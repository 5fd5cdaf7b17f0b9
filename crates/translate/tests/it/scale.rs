//! The cost of a change does not grow with the cluster, and an oversized object affects only itself.

use config::State;
use serde_json::{Value, json};
use translate::{Change, Delta, Engine, Served, Settings, Translation};

use crate::support::{self, gateway_api, object};

fn ingress(name: &str, host: &str, path: &str, service: &str, tls: bool) -> Value {
    let tls = if tls { json!([{"hosts": [host]}]) } else { json!([]) };
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"namespace": "demo", "name": name},
        "spec": {"ingressClassName": "nginx", "tls": tls, "rules": [{"host": host, "http": {"paths": [
            {"path": path, "pathType": "Prefix", "backend": {"service": {"name": service, "port": {"number": 80}}}},
        ]}}]},
    })
}

fn service(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "demo", "name": name}, "spec": {"ports": [{"port": 80}]}})
}

fn slice(service: &str, address: &str) -> Value {
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"namespace": "demo", "name": service, "labels": {"kubernetes.io/service-name": service}},
        "endpoints": [{"addresses": [address]}], "ports": [{"port": 8080}],
    })
}

fn put(value: Value) -> Change {
    Change::Put(object(value))
}

/// Creates an engine with `n` Ingresses, on one host each or all on the same.
fn engine(n: usize, one_host: bool) -> Engine {
    let mut engine = Engine::new(Settings::local(80, 443));
    let mut changes = Vec::new();
    for i in 0..n {
        let host = if one_host { "all.x.io".to_owned() } else { format!("h{i}.x.io") };
        changes.push(put(ingress(&format!("i{i:05}"), &host, &format!("/{i}"), &format!("s{i}"), true)));
        changes.push(put(service(&format!("s{i}"))));
        changes.push(put(slice(&format!("s{i}"), "10.0.0.1")));
    }
    engine.apply(changes);
    engine
}

fn resources(delta: &Delta) -> usize {
    delta.fleets.values().map(|fleet| fleet.puts.len() + fleet.removes.len() + fleet.sets.len()).sum()
}

/// Returns the units run and resources sent for each kind of single-object change.
fn costs(n: usize, one_host: bool) -> Vec<(usize, usize)> {
    let mut engine = engine(n, one_host);
    let host = if one_host { "all.x.io".to_owned() } else { format!("h{}.x.io", n / 2) };
    let (name, at) = (format!("i{:05}", n / 2), format!("/{}", n / 2));
    let changes = [
        put(slice(&format!("s{}", n / 2), "10.0.0.2")),
        put(ingress(&name, &host, &at, "s0", true)),
        put(ingress(&name, &host, &format!("{at}/below"), "s0", true)),
        put(ingress("new", "new.x.io", "/", "s0", false)),
        Change::Delete(object(ingress(&name, &host, &at, "s0", true)).reference()),
    ];
    changes
        .map(|change| {
            let delta = engine.apply(vec![change]);
            (engine.units_run(), resources(&delta))
        })
        .into()
}

#[test]
fn a_point_change_costs_the_same_in_a_large_cluster() {
    assert_eq!(costs(20, false), costs(testkit::scaled(500, 3_000), false));
}

#[test]
fn a_point_change_costs_the_same_on_a_crowded_host() {
    let (few, many) = (costs(20, true), costs(1_000, true));
    assert_eq!(few, many);
    // A changed path of one of a thousand Ingresses sends one fragment.
    assert_eq!(many[2].1, 1);
}

#[test]
fn a_preview_allocates_about_the_same_in_a_large_cluster() {
    let [few, many] = [150, testkit::scaled(1_500, 15_000)].map(|n| {
        let engine = engine(n, false);
        let objects = [ingress("i00007", "h7.x.io", "/new", "s0", true), ingress("new", "new.x.io", "/", "s0", false)];
        let preview = || assert!(engine.preview(objects.map(object).into(), &|| true).is_some());
        allocation_counter::measure(preview).bytes_total
    });
    assert!(many < 2 * few, "{few} and {many} bytes");
}

fn annotated(mut ingress: Value, annotations: &Value) -> Change {
    ingress["metadata"]["annotations"] = support::prefixed(annotations);
    put(ingress)
}

#[test]
fn a_canary_or_a_password_costs_the_same_among_many_and_sends_one_resource() {
    let canary = |i: usize, weight: u8| {
        let ingress = ingress(&format!("c{i}"), "all.x.io", &format!("/{i}"), "s0", false);
        annotated(ingress, &json!({"canary": true, "canary-weight": weight}))
    };
    let users = |user: &str| {
        let data = json!({"auth": format!("{user}:{{SHA}}piGucRdTwGb7+i3S1svNik60+fw=")});
        put(
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": "demo", "name": "u"}, "stringData": data}),
        )
    };
    let [few, many] = [10, 300].map(|n| {
        let mut engine = engine(n, true);
        let basic = json!({"auth-type": "basic", "auth-secret": "u"});
        let guarded = annotated(ingress("z", "all.x.io", "/z", "s0", false), &basic);
        engine.apply((1..n).map(|i| canary(i, 1)).chain([guarded, users("ann")]).collect());
        [canary(5, 50), users("bob")].map(|change| (resources(&engine.apply(vec![change])), engine.units_run()))
    });
    assert_eq!(few, many);
    assert_eq!(many.map(|(sent, _)| sent), [1, 1], "the main fragment, and the policy");
}

#[test]
fn annotations_times_paths_do_not_multiply_without_bound() {
    let mut wide = ingress("wide", "h.x.io", "/", "s0", false);
    let http = with_paths(&(0..50).map(|i| format!("/{i}")).collect::<Vec<_>>())["spec"]["rules"][0]["http"].clone();
    wide["spec"]["rules"] = (0..90).map(|i| json!({"host": format!("w{i}.x.io"), "http": http})).collect();
    let redirect = json!({"permanent-redirect": format!("/{}", "a".repeat(4_000))});
    let delta = engine(1, false).apply(vec![annotated(wide, &redirect)]);
    let bytes: usize = delta.fleets.values().flat_map(|fleet| &fleet.puts).map(|put| put.bytes.len()).sum();
    assert!(bytes < 12 << 20, "{bytes} bytes are sent");
    assert_eq!(delta.drafts.values().flatten().next().unwrap().findings[0].field, "spec.rules");
}

#[test]
fn an_endpoint_change_sends_one_set_and_no_configuration() {
    let mut engine = engine(50, true);
    let delta = engine.apply(vec![put(slice("s7", "10.0.0.9"))]);
    let fleet = delta.fleets.values().next().unwrap();
    assert_eq!((fleet.puts.len(), fleet.removes.len(), fleet.sets.len(), delta.drafts.len()), (0, 0, 1, 0));
}

#[test]
fn the_same_object_again_is_no_change() {
    let mut engine = engine(5, false);
    assert!(engine.apply(vec![put(service("s1")), put(slice("s1", "10.0.0.1"))]).is_empty());
    assert_eq!(engine.units_run(), 0);
}

fn with_paths(paths: &[String]) -> Value {
    let backend = json!({"service": {"name": "s0", "port": {"number": 80}}});
    let paths: Vec<Value> =
        paths.iter().map(|p| json!({"path": p, "pathType": "Prefix", "backend": backend})).collect();
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"namespace": "demo", "name": "big"},
        "spec": {"ingressClassName": "nginx", "rules": [{"host": "big.x.io", "http": {"paths": paths}}]},
    })
}

fn big(paths: &[String], annotations: &Value) -> (Translation, config::Loaded) {
    let mut engine = engine(1, false);
    engine.apply(vec![annotated(with_paths(paths), annotations)]);
    let translation = engine.translation();
    let fleet = translation.fleets.values().next().unwrap();
    let id = fleet.resources.keys().find(|id| id.to_string() == "fragment/Ingress/demo/big/big.x.io").unwrap();
    let loaded = config::load(id.clone(), &fleet.resources[id].bytes).unwrap();
    (translation, loaded)
}

#[test]
fn an_oversized_path_claims_its_parent_and_returns_503() {
    let long = format!("/a/{}/{}", "b".repeat(3_000), "c".repeat(9_000));
    let (translation, loaded) = big(&["/ok".to_owned(), long], &json!({}));
    let claims = loaded.claims.unwrap();
    assert_eq!(claims.matches[1].path, config::PathMatch::Prefix(format!("/a/{}", "b".repeat(3_000))));
    let State::Live(config::Body::Fragment(body)) = loaded.state else { panic!("{:?}", loaded.state) };
    assert_eq!(body.actions[1].action, config::Action::Respond(503));
    assert!(matches!(body.actions[0].action, config::Action::Forward(_)));
    let draft = translation.drafts.iter().find(|(object, _)| &*object.key().name == "big").unwrap().1;
    assert_eq!(draft.findings[0].reason.as_str(), "PathInvalid");
    assert!(draft.findings[0].message.to_string().len() < 600);
}

#[test]
fn a_fragment_that_is_too_large_to_load_is_disabled_and_keeps_its_paths() {
    let paths: Vec<String> = (0..600).map(|i| format!("/{i}")).collect();
    let (translation, loaded) = big(&paths, &json!({"permanent-redirect": format!("/{}", "a".repeat(2_000))}));
    let State::Disabled(reason) = &loaded.state else { panic!("a body above the limit is live") };
    assert_eq!(reason.code, "TooLarge");
    assert_eq!(loaded.claims.unwrap().matches.len(), paths.len());
    let draft = translation.drafts.iter().find(|(object, _)| &*object.key().name == "big").unwrap().1;
    assert!(draft.findings.iter().any(|finding| finding.reason.as_str() == "TooLarge"));
}

#[test]
fn the_findings_of_an_ingress_are_bounded() {
    let host = |i: usize| format!("h{i}.x.io");
    let rules: Vec<Value> = (0..800)
        .map(|i| {
            let backend = json!({"service": {"name": "gone", "port": {"number": 80}}});
            json!({"host": host(i), "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}})
        })
        .collect();
    let tls: Vec<Value> = (0..800).map(|i| json!({"hosts": [host(i)], "secretName": format!("gone{i}")})).collect();
    let mut engine = engine(1, false);
    engine.apply(vec![put(json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"namespace": "demo", "name": "bad"},
        "spec": {"ingressClassName": "nginx", "rules": rules, "tls": tls},
    }))]);
    let translation = engine.translation();
    let draft = translation.drafts.iter().find(|(object, _)| &*object.key().name == "bad").unwrap().1;
    assert!(draft.findings.len() < 250, "{}", draft.findings.len());
    assert!(draft.findings.iter().any(|finding| finding.reason.as_str() == "MoreFindings"));
    assert!(draft.findings.iter().any(|finding| finding.reason.as_str() == "SecretMissing"));
}

#[test]
fn host_modes_and_unrelated_budgets_keep_a_point_change_cheap() {
    let cost = |n| {
        let mut engine = engine(n, true);
        let annotated = |name: &str, path: &str| {
            let mut value = ingress(name, "all.x.io", path, "s0", true);
            value["metadata"]["annotations"] = json!({
                "nginx.ingress.kubernetes.io/use-regex": "true", "nginx.ingress.kubernetes.io/server-alias": "too.x.io",
                "nginx.ingress.kubernetes.io/app-root": "/app", "nginx.ingress.kubernetes.io/allowlist-source-range": "10.0.0.0/8",
            });
            put(value)
        };
        let tenancy = json!({"crossNamespacePaths": true, "budget": {"namespaces": {"other": 1}}});
        engine.apply(vec![annotated("a", "/a.*"), put(support::shared_hosts::fleet(&tenancy))]);
        [annotated("b", "/b.*"), annotated("b", "/longer.*"), annotated("a", "/c.*")].map(|change| {
            let delta = engine.apply(vec![change]);
            (engine.units_run(), resources(&delta))
        })
    };
    let many = cost(300);
    assert_eq!(cost(10), many);
    assert_eq!(many[1].1, 2, "a changed path sends its fragment and the copy for the alias");
}

#[test]
fn a_change_in_a_full_namespace_costs_the_same_however_large_it_is() {
    let route = |i: usize, path: &str| {
        let rule = json!({"matches": [{"path": {"value": path}}], "backendRefs": [{"name": "s0", "port": 80}]});
        let spec = json!({"parentRefs": [{"name": "g"}], "hostnames": [format!("r{i}.x.io")], "rules": [rule]});
        put(gateway_api::manifest("HTTPRoute", "demo", &format!("r{i:05}"), 0, spec))
    };
    let mut over = with_paths(&(0..4_000).map(|i| format!("/{i}")).collect::<Vec<_>>());
    over["metadata"]["name"] = json!("over");
    let [few, many] = [10, testkit::scaled(300, 3_000)].map(|n| {
        let mut engine = engine(n, false);
        let gateway =
            json!({"gatewayClassName": "scalws", "listeners": [{"name": "l", "port": 80, "protocol": "HTTP"}]});
        // This leaves room for an ordinary Ingress, but not for one with 4,000 paths.
        let fleet = support::shared_hosts::fleet(&json!({"budget": {"namespaceBytes": (16 * n + 100) << 10}}));
        let first = [put(gateway_api::manifest("Gateway", "demo", "g", 0, gateway)), put(fleet)];
        engine.apply(first.into_iter().chain((0..n).map(|i| route(i, "/"))).collect());
        let changes = [
            put(ingress("i00005", "h5.x.io", "/edited", "s0", true)),
            route(5, "/edited"),
            put(ingress("last", "last.x.io", "/", "s0", false)),
            put(over.clone()),
            route(6, "/edited"),
            Change::Delete(object(ingress("i00007", "h7.x.io", "/", "s0", true)).reference()),
        ];
        changes.map(|change| {
            let delta = engine.apply(vec![change]);
            let rejected = delta.drafts.values().flatten().filter(|draft| draft.served == Served::Refused).count();
            (engine.units_run(), resources(&delta), rejected)
        })
    });
    assert_eq!(few, many);
    // The deletion changes the excess that the rejected Ingress reports.
    assert_eq!(many.map(|(.., rejected)| rejected), [0, 0, 0, 1, 0, 1]);
}

/// Returns the units run and resources sent for changes among `n` routes and `n / 10` ListenerSets on one Gateway.
fn gateway_costs(n: usize, one_host: bool) -> Vec<(usize, usize)> {
    let of = |kind, name: &str, spec| put(gateway_api::manifest(kind, "demo", name, 0, spec));
    let route = |i: usize, path: &str| {
        let host = if one_host { "all.x.io".to_owned() } else { format!("h{i}.x.io") };
        let rule = json!({"matches": [{"path": {"value": path}}], "backendRefs": [{"name": "s", "port": 80}]});
        of(
            "HTTPRoute",
            &format!("r{i:05}"),
            json!({"parentRefs": [{"name": "g"}], "hostnames": [host], "rules": [rule]}),
        )
    };
    let listener = |host: Option<String>| json!([{"name": "l", "port": 443, "protocol": "HTTPS", "hostname": host, "tls": {"certificateRefs": [{"name": "t"}]}}]);
    let set = |i: usize| {
        of(
            "ListenerSet",
            &format!("l{i}"),
            json!({"parentRef": {"name": "g"}, "listeners": listener(Some(format!("*.l{i}.io")))}),
        )
    };
    let secret = || {
        let (chain, key) = support::certificate(&["*.x.io"]);
        put(
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": "demo", "name": "t"}, "stringData": {"tls.crt": chain, "tls.key": key}}),
        )
    };
    let gateway = json!({"gatewayClassName": "scalws", "listeners": listener(None), "allowedListeners": {"namespaces": {"from": "Same"}}});
    let mut engine = Engine::new(Settings::local(80, 443));
    let first = [of("Gateway", "g", gateway), put(service("s")), secret()];
    engine.apply(first.into_iter().chain((0..n).map(|i| route(i, &format!("/{i}")))).collect());
    // The ListenerSets come later, because they share the Secret.
    let renewed = (resources(&engine.apply(vec![secret()])), engine.units_run());
    engine.apply((0..n / 10).map(set).collect());
    let deleted = config::ObjectRef { kind: "HTTPRoute".into(), namespace: "demo".into(), name: "r00007".into() };
    let changes = [route(5, "/edited"), route(n, "/new"), Change::Delete(deleted), set(n), put(slice("s", "10.0.0.2"))];
    changes
        .into_iter()
        .map(|change| (resources(&engine.apply(vec![change])), engine.units_run()))
        .chain([renewed])
        .collect()
}

#[test]
fn a_route_or_listener_set_costs_the_same_on_a_large_gateway_and_sends_one_resource() {
    for one_host in [false, true] {
        let (few, many) = (gateway_costs(20, one_host), gateway_costs(testkit::scaled(500, 5_000), one_host));
        assert_eq!(few, many);
        assert!(many.iter().all(|(resources, _)| *resources == 1), "{many:?}");
    }
}

#[test]
fn an_unrelated_listener_costs_the_same_at_any_position() {
    let of = |kind, name: &str, spec| put(gateway_api::manifest(kind, "demo", name, 0, spec));
    let gateway = |names: &[&str]| {
        let listener = |name| json!({"name": name, "port": 80, "protocol": "HTTP", "hostname": format!("*.{name}.io")});
        let listeners: Vec<_> = names.iter().map(listener).collect();
        of("Gateway", "g", json!({"gatewayClassName": "scalws", "listeners": listeners}))
    };
    let route = |i| {
        let spec = json!({"parentRefs": [{"name": "g"}], "hostnames": [format!("r{i}.used.io")]});
        of("HTTPRoute", &format!("r{i}"), spec)
    };
    let costs = |names: &[&str]| {
        let mut engine = Engine::new(Settings::local(80, 443));
        engine.apply((0..50).map(route).chain([gateway(&["used"])]).collect());
        [names, &["used"]].map(|names| (resources(&engine.apply(vec![gateway(names)])), engine.units_run()))
    };
    assert_eq!(costs(&["other", "used"]), costs(&["used", "other"]));
}
