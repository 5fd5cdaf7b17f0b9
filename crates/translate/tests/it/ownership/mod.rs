//! A namespace keeps a host for as long as it claims it, and the fleet can decide who may (ADR 0015).

mod histories;
mod logins;
mod model;
mod paths;
mod reservations;
mod settings;
mod shared_gateway;
mod solvers;

use serde_json::{Value, json};
use translate::{Change, Engine, KeptCertificates, OwnerTable, Settings, Translation, translate};

use crate::support::gateway_api::manifest;
use crate::support::proxy::{Proxy, Request};
use crate::support::{object, prefixed, shared_hosts};

const HOST: &str = "www.x.io";
/// The default of `tenancy.hostReservationSeconds`.
const RESERVED_SECONDS: u32 = 3600;

fn settings() -> Settings {
    Settings { acme_namespace: Some("acme".to_owned()), ..Settings::local(80, 443) }
}

fn ingress(namespace: &str, created: usize, hosts: &[&str]) -> Value {
    let backend = json!({"service": {"name": "s", "port": {"number": 80}}});
    let http = json!({"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]});
    let rules: Vec<_> = hosts.iter().map(|host| json!({"host": host, "http": http})).collect();
    let spec = json!({"ingressClassName": "nginx", "rules": rules});
    let mut ingress = manifest("Ingress", namespace, &format!("i{created}"), created, spec);
    ingress["apiVersion"] = json!("networking.k8s.io/v1");
    ingress
}

fn listener(hostname: Option<&str>) -> Value {
    let all = json!({"namespaces": {"from": "All"}});
    json!({"name": "l", "port": 80, "protocol": "HTTP", "hostname": hostname, "allowedRoutes": all})
}

fn gateway(namespace: &str, created: usize, hostname: Option<&str>) -> Value {
    let all = json!({"namespaces": {"from": "All"}});
    let spec = json!({"gatewayClassName": "scalws", "listeners": [listener(hostname)], "allowedListeners": all});
    manifest("Gateway", namespace, "g", created, spec)
}

/// Returns a route on the Gateway of namespace `infra`.
fn route(namespace: &str, created: usize, host: &str) -> Value {
    let spec = json!({"parentRefs": [{"namespace": "infra", "name": "g"}], "hostnames": [host], "rules": [{}]});
    manifest("HTTPRoute", namespace, "r", created, spec)
}

fn hostless(route: Value) -> Value {
    with(route, &["spec", "hostnames"], Value::Null)
}

fn with(mut value: Value, path: &[&str], new: Value) -> Value {
    *path.iter().fold(&mut value, |value, key| &mut value[*key]) = new;
    value
}

fn puts(objects: &[Value]) -> Vec<Change> {
    objects.iter().map(|value| Change::Put(object(value.clone()))).collect()
}

fn step(engine: &mut Engine, changes: Vec<Change>) {
    engine.apply(changes);
    assert_eq!(engine.translation(), translate(engine.cluster()));
}

fn start(objects: &[Value]) -> Engine {
    let mut engine = Engine::new(settings());
    step(&mut engine, puts(objects));
    engine
}

fn stored(engine: &Engine) -> OwnerTable {
    OwnerTable::decode(&engine.cluster().owner_table().encode(1 << 20).0).unwrap()
}

/// Returns a new engine with the stored table of `old`, which first sees its objects after `changes`.
pub(crate) fn restart_after(old: &Engine, changes: Vec<Change>) -> Engine {
    restart_with(old, changes, KeptCertificates::default())
}

/// Checks that the objects of a namespace give the same rows about it as the list of all hosts.
pub(crate) fn assert_namespaces_list_their_hosts(engine: &Engine) {
    let all = engine.hosts();
    let mut objects: Vec<_> = engine.cluster().iter().map(|object| object.id()).collect();
    objects.sort_by_key(|id| id.key().clone());
    for own in objects.chunk_by(|one, other| one.key().namespace == other.key().namespace) {
        let namespace = own[0].key().namespace.as_str();
        let names_it = |row: &&translate::HostOwner| {
            row.owner.as_deref() == Ok(namespace)
                || row.shared_with.contains(namespace)
                || row.waiting.iter().any(|id| id.key().namespace == namespace)
        };
        let narrow = engine.hosts_of(own);
        assert_eq!(Vec::from_iter(narrow.iter().filter(names_it)), Vec::from_iter(all.iter().filter(names_it)));
    }
}

/// Like [`restart_after`], but the new engine starts with `kept`.
pub(crate) fn restart_with(old: &Engine, changes: Vec<Change>, kept: KeptCertificates) -> Engine {
    let mut engine = Engine::new(old.cluster().settings().clone());
    engine.restore_owner_table(&stored(old));
    engine.restore_fleet_shares(old.cluster().fleet_shares.latest().clone());
    engine.restore_kept_certificates(kept);
    let objects = old.cluster().iter().cloned().map(Change::Put).chain(changes).collect();
    let mut published = Translation::default();
    published.apply(&engine.apply(objects));
    assert!(published == translate(engine.cluster()), "the first delta is not the whole translation");
    engine
}

/// Like [`restart_after`] without changes, for an engine that starts at `time`.
fn restart_at(old: &Engine, time: u32) -> Engine {
    let mut engine = Engine::new(old.cluster().settings().clone());
    engine.set_time(time);
    engine.restore_owner_table(&stored(old));
    step(&mut engine, old.cluster().iter().cloned().map(Change::Put).collect());
    engine
}

/// Lets the reservations end that began at time 0.
pub(crate) fn end_reservations(engine: &mut Engine) {
    engine.set_time(RESERVED_SECONDS);
    step(engine, Vec::new());
}

fn deletes(objects: &[Value]) -> Vec<Change> {
    objects.iter().map(|value| Change::Delete(object(value.clone()).reference())).collect()
}

fn owner(engine: &Engine, host: &str) -> String {
    let response = Proxy::new(&engine.translation()).send(Request { tls: false, host, path: "/", ca: None });
    response.route.map(|(source, _)| source.namespace).or(response.owner).unwrap_or_default()
}

/// Each case has the old objects of namespace `thief`, and an edit that claims [`HOST`].
fn edits() -> Vec<(&'static str, Vec<Value>, Value)> {
    let (own, taken) = (ingress("thief", 1, &["x.io"]), ingress("thief", 1, &[HOST]));
    let annotated = |annotations| with(own.clone(), &["metadata", "annotations"], prefixed(&annotations));
    let (own_gateway, taken_gateway) = (gateway("thief", 1, Some("own.io")), gateway("thief", 1, Some(HOST)));
    let set = |host| {
        let spec = json!({"parentRef": {"namespace": "infra", "name": "g"}, "listeners": [listener(Some(host))]});
        manifest("ListenerSet", "thief", "s", 1, spec)
    };
    let (own_route, taken_route) = (route("thief", 1, "own.io"), route("thief", 1, HOST));
    let only = |namespaces| {
        let listener = with(listener(None), &["allowedRoutes", "namespaces"], namespaces);
        with(gateway("infra", 0, None), &["spec", "listeners"], json!([listener]))
    };
    let selective = only(
        json!({"from": "Selector", "selector": {"matchExpressions": [{"key": "out", "operator": "DoesNotExist"}]}}),
    );
    let namespace = with(manifest("Namespace", "", "thief", 0, json!({})), &["apiVersion"], json!("v1"));
    let excluded = with(namespace.clone(), &["metadata", "labels"], json!({"out": "true"}));
    vec![
        ("rule", vec![own.clone()], taken.clone()),
        ("spec.tls", vec![own.clone()], with(own.clone(), &["spec", "tls"], json!([{"hosts": [HOST]}]))),
        ("server-alias", vec![own.clone()], annotated(json!({"server-alias": HOST}))),
        ("www redirect", vec![own.clone()], annotated(json!({"from-to-www-redirect": "true"}))),
        ("wildcard rule", vec![own.clone()], ingress("thief", 1, &["*.x.io"])),
        ("Ingress class", vec![with(taken.clone(), &["spec", "ingressClassName"], json!("other"))], taken.clone()),
        ("listener", vec![own_gateway.clone()], taken_gateway.clone()),
        ("wildcard listener", vec![own_gateway], gateway("thief", 1, Some("*.x.io"))),
        (
            "Gateway class",
            vec![with(taken_gateway.clone(), &["spec", "gatewayClassName"], json!("other"))],
            taken_gateway,
        ),
        ("ListenerSet", vec![set("own.io")], set(HOST)),
        ("hostnames", vec![own_route.clone()], taken_route.clone()),
        ("wildcard route", vec![own_route], route("thief", 1, "*.x.io")),
        ("parentRefs", vec![with(taken_route.clone(), &["spec", "parentRefs"], json!([]))], taken_route.clone()),
        ("allowedRoutes", vec![taken_route.clone(), excluded.clone(), selective.clone()], gateway("infra", 0, None)),
        ("Namespace labels", vec![taken_route, excluded, selective], namespace),
    ]
}

#[test]
fn no_kind_of_edit_takes_a_host_from_any_kind_of_claim_even_after_a_restart() {
    let holders = [
        ingress("shop", 5, &[HOST]),
        ingress("shop", 5, &["*.x.io"]),
        gateway("shop", 5, Some(HOST)),
        gateway("shop", 5, Some("*.x.io")),
        route("shop", 5, HOST),
    ];
    for (name, old, edit) in edits() {
        let mut taken_without_table = 0;
        for holder in &holders {
            let mut engine = start(&[&[gateway("infra", 0, None), holder.clone()], &old[..]].concat());
            assert_eq!(owner(&engine, HOST), "shop", "before {name} against {holder}");
            let unseen = restart_after(&engine, puts(std::slice::from_ref(&edit)));
            assert_eq!(owner(&unseen, HOST), "shop", "unseen {name} against {holder}");
            assert_eq!(owner(&restart_after(&unseen, Vec::new()), HOST), "shop", "unseen {name} against {holder}");

            step(&mut engine, puts(std::slice::from_ref(&edit)));
            assert_eq!(owner(&engine, HOST), "shop", "{name} against {holder}");
            assert_eq!(
                restart_after(&engine, Vec::new()).translation(),
                engine.translation(),
                "{name} against {holder}"
            );

            // A replica that started after the edit gets the table when it becomes the leader.
            let mut late = Engine::new(settings());
            step(&mut late, engine.cluster().iter().cloned().map(Change::Put).collect());
            taken_without_table += usize::from(owner(&late, HOST) != "shop");
            let mut published = late.translation();
            published.apply(&late.restore_owner_table(&stored(&engine)));
            assert_eq!(published, engine.translation(), "{name} against {holder}");
        }
        assert!(taken_without_table > 0, "{name} is no attack");
    }
}

#[test]
fn a_default_backend_that_an_edit_adds_does_not_take_the_catch_all() {
    let backend = json!({"service": {"name": "s", "port": {"number": 80}}});
    let default = |ingress| with(ingress, &["spec", "defaultBackend"], backend.clone());
    for (of_shop, of_thief) in [(&[][..], &[][..]), (&[HOST][..], &["own.io"][..])] {
        let mut engine = start(&[default(ingress("shop", 5, of_shop)), ingress("thief", 1, &["own.io"])]);
        step(&mut engine, puts(&[default(ingress("thief", 1, of_thief))]));
        assert_eq!(owner(&engine, "unknown.io"), "shop");
    }
}

#[test]
fn a_listener_on_another_port_does_not_get_the_certificate() {
    let tls = json!({"options": {"scalws.io/acme": "true"}});
    let https = json!([{"name": "l", "port": 8443, "protocol": "HTTPS", "hostname": HOST, "tls": tls}]);
    let shop = with(ingress("shop", 5, &[HOST]), &["spec", "tls"], json!([{"hosts": [HOST]}]));
    let mut engine = start(&[shop, gateway("thief", 1, Some("own.io"))]);
    step(&mut engine, puts(&[with(gateway("thief", 1, None), &["spec", "listeners"], https)]));
    let requests = engine.translation().drafts.into_values().flat_map(|draft| draft.certificate_requests.to_vec());
    assert_eq!(requests.map(|request| request.host.namespace).collect::<Vec<_>>(), ["shop"]);
}

#[test]
fn the_holder_can_move_a_host_to_another_object_while_others_wait() {
    let mut engine =
        start(&[ingress("shop", 1, &["own.io"]), ingress("shop", 5, &[HOST]), ingress("waiting", 7, &[HOST])]);
    step(&mut engine, puts(&[ingress("shop", 1, &[HOST])]));
    step(&mut engine, puts(&[ingress("shop", 5, &["own.io"])]));
    assert_eq!(owner(&engine, HOST), "shop");
}

#[test]
fn an_edit_does_not_outrank_the_later_objects_of_the_owner() {
    let mut engine =
        start(&[ingress("thief", 1, &["own.io"]), ingress("shop", 5, &[HOST]), ingress("shop", 8, &["b.io"])]);
    step(&mut engine, puts(&[ingress("thief", 1, &[HOST])]));
    step(&mut engine, puts(&[ingress("shop", 8, &[HOST])]));
    step(&mut engine, puts(&[ingress("shop", 5, &["b.io"])]));
    assert_eq!(owner(&engine, HOST), "shop");
}

#[test]
fn an_edit_takes_no_host_while_the_fleet_is_rejected() {
    let fleet = shared_hosts::fleet(&json!({}));
    let rejected = with(fleet.clone(), &["spec", "listeners"], json!([{"name": "l", "protocol": "HTTP", "port": 80}]));
    let mut old = Engine::new(Settings { fleets_are_fixed: false, ..settings() });
    step(&mut old, puts(&[fleet.clone(), ingress("thief", 1, &["own.io"]), ingress("shop", 5, &[HOST])]));
    let mut engine = restart_after(&old, puts(&[rejected]));
    step(&mut engine, puts(&[ingress("thief", 1, &[HOST])]));
    step(&mut engine, puts(&[fleet]));
    assert_eq!(owner(&engine, HOST), "shop");
}

#[test]
fn a_previous_or_waiting_claim_does_not_excuse_an_unseen_edit() {
    let (own, taken, shop) =
        (ingress("thief", 1, &["own.io"]), ingress("thief", 1, &[HOST]), ingress("shop", 5, &[HOST]));
    let waiting = start(&[own.clone(), shop.clone(), ingress("thief", 7, &[HOST])]);
    let mut previous = start(std::slice::from_ref(&taken));
    step(&mut previous, puts(std::slice::from_ref(&own)));
    step(&mut previous, puts(std::slice::from_ref(&shop)));
    end_reservations(&mut previous);
    for engine in [waiting, previous] {
        assert_eq!(owner(&restart_after(&engine, puts(std::slice::from_ref(&taken))), HOST), "shop");
    }
    // The thief owns the wildcard, but only since after the name below it was claimed.
    let wildcard = start(&[own, shop, ingress("thief", 7, &["*.x.io"])]);
    let engine = restart_after(&wildcard, puts(&[ingress("thief", 1, &["*.x.io"])]));
    assert_eq!([HOST, "other.x.io"].map(|host| owner(&engine, host)), ["shop", "thief"]);
}

#[test]
fn an_owner_can_move_a_host_unseen_while_others_wait() {
    let engine = start(&[ingress("shop", 1, &["own.io"]), ingress("shop", 5, &[HOST]), ingress("waiting", 7, &[HOST])]);
    let engine = restart_after(&engine, puts(&[ingress("shop", 1, &[HOST]), ingress("shop", 5, &["own.io"])]));
    assert_eq!(owner(&engine, HOST), "shop");
}

#[test]
fn a_backup_moves_a_host_only_to_a_stored_owner_that_still_claims_it() {
    let name = "name.y.io";
    let mut released = start(&[ingress("first", 5, &[name])]);
    step(&mut released, puts(&[ingress("first", 5, &["other.io"])]));
    let backups = [start(&[ingress("first", 5, &[name])]), start(&[ingress("first", 5, &["*.y.io"])]), released];

    let restore = |engine: &mut Engine, backup: &Engine| {
        engine.restore_owner_table(&stored(backup));
        assert_eq!(engine.translation(), translate(engine.cluster()));
    };
    for (number, backup) in backups.iter().enumerate() {
        let mut engine = restart_at(&start(&[]), 1);
        step(&mut engine, puts(&[ingress("second", 7, &[name])]));
        step(&mut engine, puts(&[ingress("oldest", 1, &[name])]));
        restore(&mut engine, backup);
        assert_eq!(owner(&engine, name), "second", "backup {number}");

        step(&mut engine, puts(&[ingress("first", 5, &[name])]));
        restore(&mut engine, backup);
        assert_eq!(owner(&engine, name), if number == 0 { "first" } else { "second" }, "backup {number}");
    }
}

#[test]
fn a_backup_returns_the_host_of_a_route_to_its_owner() {
    // A listener without a hostname leaves each name to the namespace of a route.
    let shared = gateway("infra", 1, None);
    let backup = start(&[shared.clone(), route("first", 5, "name.y.io")]);
    let mut engine = start(&[shared, route("first", 5, "name.y.io"), route("oldest", 2, "name.y.io")]);
    assert_eq!(owner(&engine, "name.y.io"), "oldest");
    engine.restore_owner_table(&stored(&backup));
    assert_eq!(owner(&engine, "name.y.io"), "first");
}

#[test]
fn a_namespace_with_too_many_hosts_displaces_no_other_from_the_stored_table() {
    let hosts: Vec<_> = (0..50).flat_map(|number| [format!("h{number}.io"), format!("h{number}.y.io")]).collect();
    let hosts: Vec<_> = hosts.iter().map(String::as_str).collect();
    let old =
        start(&[ingress("thief", 1, &["own.io"]), ingress("shop", 5, &[HOST, "*.y.io"]), ingress("thief", 7, &hosts)]);
    let (bytes, is_whole) = old.cluster().owner_table().encode(100);
    assert!(bytes.len() <= 100 && !is_whole);
    for length in 0..bytes.len() {
        OwnerTable::decode(&bytes[..length]).unwrap();
    }
    let mut engine = Engine::new(settings());
    engine.restore_owner_table(&OwnerTable::decode(&bytes).unwrap());
    let edit = puts(&[ingress("thief", 1, &[HOST, "*.y.io"])]);
    step(&mut engine, old.cluster().iter().cloned().map(Change::Put).chain(edit).collect());
    assert_eq!([HOST, "other.y.io"].map(|host| owner(&engine, host)), ["shop", "shop"]);
}

#[test]
fn an_edited_route_takes_no_host_when_its_gateway_is_recreated() {
    let mut engine = start(&[gateway("infra", 0, None), route("thief", 1, "own.io"), route("shop", 5, HOST)]);
    step(&mut engine, puts(&[route("thief", 1, HOST)]));
    step(&mut engine, deletes(&[gateway("infra", 0, None)]));
    step(&mut engine, puts(&[gateway("infra", 9, None)]));
    assert_eq!(owner(&engine, HOST), "shop");
}

#[test]
fn an_edit_that_makes_an_ingress_too_large_keeps_its_hosts_wherever_it_lists_them() {
    let oversized = |prefix: &str| {
        let hosts: Vec<_> = (0..1_260).map(|number| format!("{prefix}{number}.y.io")).collect();
        let mut rules: Vec<_> = hosts.iter().map(|host| json!({"host": host})).collect();
        let ingress = ingress("owner", 1, &[HOST]);
        rules.push(ingress["spec"]["rules"][0].clone());
        puts(&[with(ingress, &["spec", "rules"], json!(rules))])
    };
    let objects = [ingress("owner", 1, &[HOST]), ingress("waiting", 2, &[HOST])];
    let mut engine = start(&objects);
    assert_eq!(owner(&restart_after(&engine, oversized("a")), HOST), "owner", "no controller saw the edit");
    for prefix in ["a", "b"] {
        step(&mut engine, oversized(prefix));
        assert_eq!(owner(&engine, HOST), "owner", "{prefix}");
    }
    assert_eq!(owner(&restart_after(&engine, Vec::new()), HOST), "owner");
    step(&mut engine, puts(&[ingress("owner", 1, &["other.io"])]));
    end_reservations(&mut engine);
    assert_eq!(owner(&engine, HOST), "waiting");
}

#[test]
fn a_host_survives_a_rename_and_a_move_between_the_apis_while_others_wait() {
    let waiting = [ingress("waiting", 2, &[HOST]), route("waiting", 2, HOST), gateway("waiting", 2, Some(HOST))];
    let forms = [ingress("shop", 5, &[HOST]), route("shop", 6, HOST), gateway("shop", 7, Some(HOST))];
    let mut previous = ingress("shop", 1, &[HOST]);
    let mut engine = start(&[&waiting[..], &[gateway("infra", 0, None), previous.clone()]].concat());
    for next in forms {
        step(&mut engine, puts(std::slice::from_ref(&next)));
        step(&mut engine, deletes(&[std::mem::replace(&mut previous, next)]));
        assert_eq!(owner(&engine, HOST), "shop", "{previous}");
        assert_eq!(owner(&restart_after(&engine, Vec::new()), HOST), "shop", "{previous}");
    }
    step(&mut engine, deletes(&[previous]));
    end_reservations(&mut engine);
    assert_eq!(owner(&engine, HOST), "waiting");
}

#[test]
fn a_gateway_gets_no_other_host_of_the_namespaces_that_attach_to_it() {
    let hostless = with(route("shop", 5, HOST), &["spec", "hostnames"], Value::Null);
    let mut engine = start(&[gateway("infra", 0, Some("own.io")), hostless, ingress("shop", 5, &[HOST])]);
    step(&mut engine, puts(&[gateway("infra", 0, Some(HOST)), route("infra", 0, HOST)]));
    let response = Proxy::new(&engine.translation()).send(Request { tls: false, host: HOST, path: "/", ca: None });
    assert_eq!(response.route.unwrap().0.kind, "Ingress");
}

#[test]
fn the_port_that_an_owner_does_not_serve_reaches_only_the_namespaces_that_it_trusts() {
    let https = json!([{"name": "l", "port": 443, "protocol": "HTTPS", "hostname": HOST}]);
    let own = with(gateway("shop", 5, None), &["spec", "listeners"], https.clone());
    let catch_all = |namespace| with(route(namespace, 9, HOST), &["spec", "hostnames"], Value::Null);
    let shared = gateway("infra", 0, None);
    for others in [
        vec![ingress("thief", 9, &[HOST])],
        vec![ingress("thief", 9, &["*.x.io"])],
        vec![ingress("thief", 9, &[""])],
        vec![gateway("thief", 9, Some("*.io"))],
        vec![shared.clone(), route("thief", 9, HOST)],
        vec![shared.clone(), route("thief", 9, "*.x.io")],
        vec![shared.clone(), catch_all("thief")],
    ] {
        let engine = start(&[std::slice::from_ref(&own), &others].concat());
        let response = Proxy::new(&engine.translation()).send(Request { tls: false, host: HOST, path: "/", ca: None });
        assert_eq!(response.route, None, "{others:?}");
    }
    // The usual redirect to HTTPS is a route of the Gateway's namespace.
    let set = json!({"parentRef": {"namespace": "infra", "name": "g"}, "listeners": https});
    let engine = start(&[shared, catch_all("infra"), manifest("ListenerSet", "shop", "s", 5, set)]);
    assert_eq!(owner(&engine, HOST), "infra");
}

#[test]
fn a_row_without_claims_decides_between_returning_claims_for_a_day() {
    let (shop, thief) = (ingress("shop", 5, &[HOST]), ingress("thief", 1, &[HOST]));
    for (later, winner) in [(24 * 3600, "shop"), (24 * 3600 + 1, "thief")] {
        let mut engine = start(std::slice::from_ref(&shop));
        step(&mut engine, deletes(std::slice::from_ref(&shop)));
        engine.set_time(later);
        step(&mut engine, Vec::new());
        step(&mut engine, puts(&[shop.clone(), thief.clone()]));
        assert_eq!(owner(&engine, HOST), winner);
    }
}

#[test]
fn a_row_whose_reservation_has_ended_takes_no_name_from_a_wildcard_even_after_a_restart() {
    let thief = [ingress("thief", 1, &[HOST])];
    let mut engine = start(&thief);
    step(&mut engine, deletes(&thief));
    step(&mut engine, puts(&[ingress("shop", 5, &["*.x.io"])]));
    end_reservations(&mut engine);
    for mut engine in [restart_at(&engine, RESERVED_SECONDS), engine] {
        step(&mut engine, puts(&thief));
        assert_eq!(owner(&engine, HOST), "shop");
    }
}

/// The usual shared Gateway has a listener without a hostname on one port, and a listener with one on the other.
#[test]
fn no_later_wildcard_changes_what_serves_either_port_of_an_owned_host() {
    let on = |port: u16, hostname| {
        let mut listener = with(listener(hostname), &["name"], json!(format!("l{port}")));
        listener["port"] = json!(port);
        with(listener, &["protocol"], json!(if port == 443 { "HTTPS" } else { "HTTP" }))
    };
    let listening =
        |namespace, created, listeners| with(gateway(namespace, created, None), &["spec", "listeners"], listeners);
    let attached = |route, parents| with(route, &["spec", "parentRefs"], parents);
    let section = |port: u16| json!([{"namespace": "infra", "name": "g", "sectionName": format!("l{port}")}]);
    let hostless = |namespace, created| with(route(namespace, created, HOST), &["spec", "hostnames"], Value::Null);
    let redirect = attached(hostless("infra", 0), section(80));
    let setups = [
        vec![listening("infra", 0, json!([on(80, None), on(443, Some(HOST))])), route("shop", 1, HOST)],
        vec![listening("infra", 0, json!([on(80, Some("*.x.io")), on(443, None)])), route("shop", 1, HOST)],
        vec![
            listening("infra", 0, json!([on(80, None), on(443, None)])),
            attached(route("shop", 1, HOST), section(443)),
            redirect,
        ],
    ];
    let both = json!([{"namespace": "infra", "name": "g", "sectionName": "none"}, {"name": "g"}]);
    let mut attacks = vec![vec![ingress("thief", 9, &["*.x.io"])], vec![route("thief", 9, "*.io")]];
    for (port, wildcard) in [(80, "*.io"), (443, "*.io"), (80, "*.x.io"), (443, "*.x.io")] {
        let own = listening("thief", 9, json!([on(port, Some(wildcard))]));
        attacks.push(vec![own.clone(), attached(hostless("thief", 9), json!([{"name": "g"}]))]);
        attacks.push(vec![own.clone(), attached(route("thief", 9, HOST), both.clone())]);
        attacks.push(vec![own]);
    }
    let routes = |engine: &Engine| {
        let proxy = Proxy::new(&engine.translation());
        [false, true].map(|tls| proxy.send(Request { tls, host: HOST, path: "/", ca: None }).route.unwrap().0)
    };
    for setup in &setups {
        for attack in &attacks {
            let mut engine = start(setup);
            let before = routes(&engine);
            step(&mut engine, puts(attack));
            assert_eq!(routes(&engine), before, "{setup:?}\n{attack:?}");
        }
    }

    // A namespace that one listener admits does not get the other port through a listener of its own.
    let only_shop = json!({"namespaces": {"from": "Selector", "selector": {"matchLabels": {"team": "none"}}}});
    let shared =
        listening("infra", 0, json!([on(80, Some("*.x.io")), with(on(443, None), &["allowedRoutes"], only_shop)]));
    let mut engine = start(&[shared, route("shop", 1, HOST)]);
    let thief = attached(route("thief", 9, HOST), json!([{"namespace": "infra", "name": "g"}, {"name": "g"}]));
    step(&mut engine, puts(&[listening("thief", 9, json!([on(443, Some("*.io"))])), thief]));
    assert_eq!(
        Proxy::new(&engine.translation()).send(Request { tls: true, host: HOST, path: "/", ca: None }).route,
        None
    );
}

#[test]
fn a_listener_set_gets_a_delegated_name_unless_other_namespaces_use_it() {
    let https = json!([{"name": "l", "port": 443, "protocol": "HTTPS", "hostname": HOST}]);
    let set = manifest(
        "ListenerSet",
        "shop",
        "s",
        9,
        json!({"parentRef": {"namespace": "infra", "name": "g"}, "listeners": https}),
    );
    for (users, expected) in [(&["shop"][..], "shop"), (&["shop", "blog"], "infra"), (&["blog"], "infra")] {
        let routes = users.iter().map(|namespace| route(namespace, 1, HOST));
        let mut engine = start(&Vec::from_iter(routes.chain([gateway("infra", 0, Some("*.x.io"))])));
        step(&mut engine, puts(std::slice::from_ref(&set)));
        let row = engine.hosts().into_iter().find(|row| row.host.as_ref().is_some_and(|host| host.as_str() == HOST));
        assert_eq!(row.unwrap().owner.as_deref(), Ok(expected), "{users:?}");
    }
}
