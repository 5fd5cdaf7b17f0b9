//! Translation agrees with the model over random histories of creations, edits, renames, deletions and restarts.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use testkit::Rng;
use translate::{Change, Engine, translate};

use super::model::{self, Host, Namespace, Object, Spec, TCP_PORT, Table};
use super::{RESERVED_SECONDS, ingress, restart_after, restart_at, settings, with};
use crate::support::gateway_api::manifest;
use crate::support::proxy::{Proxy, Request};
use crate::support::shared_hosts::TOKEN_PATH;
use crate::support::{object, shared_hosts};

const NAMESPACES: [Namespace; 3] = ["a", "b", "c"];
const NAMES: [Host; 4] = ["a.x.io", "b.x.io", "a.b.x.io", "a.org"];

fn written(host: Host) -> Option<String> {
    (host != "*").then(|| host.replace("**", "*"))
}

fn to_manifest(Object { namespace, name, created, spec }: &Object) -> Value {
    match spec {
        Spec::Ingress(hosts) => {
            let hosts: Vec<_> = hosts.iter().map(|host| if *host == "*" { "" } else { host }).collect();
            with(ingress(namespace, *created, &hosts), &["metadata", "name"], json!(name))
        }
        Spec::Solver(host) => shared_hosts::solver(namespace, name, *created, host),
        Spec::Gateway(listeners) => {
            let listeners = listeners.iter().enumerate().map(|(at, (host, port))| {
                let (protocol, hostname) = match (*host, port) {
                    (TCP_PORT, _) => ("TCP", None),
                    (_, 443) => ("HTTPS", written(host)),
                    _ => ("HTTP", written(host)),
                };
                let all = json!({"namespaces": {"from": "All"}});
                json!({"name": format!("l{at}"), "port": port, "protocol": protocol, "hostname": hostname, "allowedRoutes": all})
            });
            let spec = json!({"gatewayClassName": "scalws", "listeners": Vec::from_iter(listeners)});
            manifest("Gateway", namespace, name, *created, spec)
        }
        Spec::Route { gateway, hostname, prefix } => {
            let parents = json!([{"namespace": gateway.0, "name": gateway.1}]);
            let rules = json!([{"matches": [{"path": {"value": prefix}}]}]);
            let spec = json!({"parentRefs": parents, "hostnames": Vec::from_iter(written(hostname)), "rules": rules});
            manifest("HTTPRoute", namespace, name, *created, spec)
        }
    }
}

/// `kind` is the first letter of the object's name.
fn random_spec(rng: &mut Rng, kind: char, objects: &[Object]) -> Spec {
    let host = |rng: &mut Rng, wildcards: &[Host]| *rng.pick(&[&NAMES[..], wildcards].concat());
    let of_gateway = ["**.x.io", "**.x.io", "**.b.x.io", "**.org", "*", "*"];
    match kind {
        'i' if rng.one_in(4) => Spec::Solver(host(rng, &[])),
        'i' => Spec::Ingress((0..=rng.index(2)).map(|_| host(rng, &["*.x.io", "*"])).collect()),
        'g' => {
            let listener = |rng: &mut Rng| {
                if rng.one_in(8) { (TCP_PORT, 9000) } else { (host(rng, &of_gateway), *rng.pick(&[80, 443])) }
            };
            Spec::Gateway((0..=rng.index(2)).map(|_| listener(rng)).collect())
        }
        _ => {
            let gateways = objects.iter().filter(|one| matches!(one.spec, Spec::Gateway(_)));
            let gateways: Vec<_> = gateways.map(|one| (one.namespace, one.name.clone())).collect();
            let gateway = if gateways.is_empty() { ("a", "none".to_owned()) } else { rng.pick(&gateways).clone() };
            Spec::Route { gateway, hostname: host(rng, &of_gateway), prefix: if rng.one_in(2) { "/" } else { "/app" } }
        }
    }
}

/// Makes one change. `now` is the creation time of a new object.
fn change(rng: &mut Rng, objects: &mut Vec<Object>, now: usize) -> Vec<Change> {
    let put = |one: &Object| Change::Put(object(to_manifest(one)));
    let delete = |one: &Object| Change::Delete(object(to_manifest(one)).reference());
    let action = if objects.len() < 4 { 0 } else { rng.index(5) };
    if action < 2 {
        let kind = *rng.pick(&['i', 'g', 'r', 'r']);
        let spec = random_spec(rng, kind, objects);
        let namespace = *rng.pick(&NAMESPACES);
        objects.push(Object { namespace, name: format!("{kind}{now}"), created: now, spec });
        return vec![put(&objects[objects.len() - 1])];
    }
    let old = objects.swap_remove(rng.index(objects.len()));
    let kind = old.name.chars().next().unwrap();
    let new = match action {
        2 => return vec![delete(&old)],
        3 => Object { spec: random_spec(rng, kind, objects), ..old.clone() },
        _ => Object { name: format!("{kind}{now}"), created: now, ..old.clone() },
    };
    let changes = [put(&new)].into_iter().chain((new.name != old.name).then(|| delete(&old))).collect();
    objects.push(new);
    changes
}

fn owners_of(engine: &Engine) -> Vec<(String, String)> {
    let rows = engine.hosts().into_iter().filter(|row| !row.is_for_routes);
    let mut owners = Vec::from_iter(rows.filter_map(|row| {
        Some((row.host.map_or_else(|| TCP_PORT.to_owned(), |host| host.to_string()), row.owner.ok()?))
    }));
    owners.sort();
    owners
}

#[test]
fn translation_agrees_with_the_model() {
    let (mut against_age, mut to_owner, mut to_non_owner) = (0, 0, 0);
    for seed in 0..testkit::scaled(60, 5_000) {
        let mut rng = Rng::new(seed);
        let mut engine = Engine::new(settings());
        // The model knows no budget, because none may change an owner.
        let budget = [json!({}), json!({"namespaceBytes": 16 << 10}), json!({"fleetBytes": 32 << 10})]
            [seed as usize % 3]
            .clone();
        // The model knows no time either. The next test covers reservations.
        let mut first = vec![shared_hosts::fleet(&json!({"budget": budget, "hostReservationSeconds": 0}))];
        if seed % 30 == 1 {
            first.push(shared_hosts::ballast("a"));
        }
        engine.apply(first.into_iter().map(object).map(Change::Put).collect());
        let (mut objects, mut table, mut domains) = (Vec::new(), Table::new(), Vec::new());
        let mut owners = Table::new();
        for now in 0..25 {
            let mut changes = [2 * now, 2 * now + 1][..=rng.index(2)]
                .iter()
                .flat_map(|now| change(&mut rng, &mut objects, *now))
                .collect::<Vec<_>>();
            if rng.one_in(10) {
                domains = Vec::from_iter(
                    ["x.io", "b.x.io"].map(|domain| (domain, vec![*rng.pick(&NAMESPACES), *rng.pick(&NAMESPACES)])),
                );
                domains.retain(|_| rng.one_in(2));
                let entries = domains.iter().map(|(domain, names)| json!({"domain": domain, "namespaces": names}));
                changes.push(Change::Put(object(shared_hosts::fleet(
                    &json!({"domains": Vec::from_iter(entries), "budget": budget, "hostReservationSeconds": 0}),
                ))));
            }
            // The table from before the step is an input of the pure function.
            let mut input = engine.cluster().clone();
            for change in changes.iter() {
                input.apply(change);
            }
            if rng.one_in(5) {
                engine = restart_after(&engine, changes);
            } else {
                engine.apply(changes);
            }
            let context = format!("seed {seed}, step {now}: {domains:?} {table:?}\n{objects:#?}");
            input.fleet_shares = engine.cluster().fleet_shares.clone();
            assert!(translate(&input) == engine.translation(), "{context}");
            assert!(translate(engine.cluster()) == engine.translation(), "{context}");

            owners = model::step(&mut table, &owners, &objects, &domains);
            let expected = owners.iter().map(|(host, namespace)| ((*host).to_owned(), (*namespace).to_owned()));
            assert_eq!(owners_of(&engine), Vec::from_iter(expected), "{context}");
            super::assert_namespaces_list_their_hosts(&engine);
            against_age += usize::from(owners != model::step(&mut Table::new(), &Table::new(), &objects, &domains));

            let proxy = Proxy::new(&engine.translation());
            for host in NAMES.into_iter().filter(|name| owners.contains_key(name)) {
                // A request for `/` falls through the routes for `/app`.
                for (tls, path) in [(false, "/app"), (true, "/app"), (false, "/"), (true, "/"), (false, TOKEN_PATH)] {
                    let Some((route, _)) = proxy.send(Request { tls, host, path, ca: None }).route else {
                        continue;
                    };
                    let recipients = model::recipients(&owners, &objects, host);
                    assert!(
                        recipients.contains(&*route.namespace),
                        "{host}{path} reaches {route}, TLS: {tls}, {context}"
                    );
                    *(if route.namespace == owners[host] { &mut to_owner } else { &mut to_non_owner }) += 1;
                }
            }
        }
    }
    assert!(against_age > 200 && to_owner > 4_000 && to_non_owner > 200, "{against_age}, {to_owner}, {to_non_owner}");
}

/// Deletes an object, or creates a deleted one again.
fn delete_or_recreate(rng: &mut Rng, objects: &mut Vec<Object>, deleted: &mut Vec<Object>, now: usize) -> Change {
    if let Some(old) = deleted.pop_if(|_| rng.one_in(2)) {
        objects.push(Object { created: now, ..old });
        return Change::Put(object(to_manifest(&objects[objects.len() - 1])));
    }
    deleted.push(objects.swap_remove(rng.index(objects.len())));
    Change::Delete(object(to_manifest(&deleted[deleted.len() - 1])).reference())
}

#[test]
fn no_history_hands_over_a_reserved_host_or_lets_another_namespace_answer_a_login() {
    let (mut reserved, mut returned, mut passed, mut answered, mut denied) = (0, 0, 0, 0, 0);
    for seed in 0..testkit::scaled(60, 5_000) {
        let mut rng = Rng::new(seed);
        let mut engine = Engine::new(settings());
        let (mut objects, mut deleted, mut time) = (Vec::new(), Vec::new(), 0);
        // The last owner of each host, and when it released the host.
        let mut history: BTreeMap<String, (String, Option<u32>)> = BTreeMap::new();
        for now in 0..40 {
            time += *rng.pick(&[0, 1, 60, RESERVED_SECONDS / 2, RESERVED_SECONDS - 1]);
            engine.set_time(time);
            if rng.one_in(5) {
                engine = restart_at(&engine, time);
            }
            let changes = if objects.len() > 4 && rng.one_in(2) {
                vec![delete_or_recreate(&mut rng, &mut objects, &mut deleted, now)]
            } else {
                change(&mut rng, &mut objects, now)
            };

            // A reservation may end before the change, and let another namespace own the host for no time at all.
            for changes in [Vec::new(), changes] {
                engine.apply(changes);
                let context = format!("seed {seed}, step {now}, time {time}: {history:?}\n{objects:#?}");
                assert!(translate(engine.cluster()) == engine.translation(), "{context}");

                let owners = BTreeMap::from_iter(owners_of(&engine));
                for (host, (last, released)) in &mut history {
                    if owners.get(host) == Some(last) {
                        returned += usize::from(released.is_some());
                    } else if time < *released.get_or_insert(time) + RESERVED_SECONDS {
                        assert_eq!(owners.get(host), None, "{host}, {context}");
                    } else {
                        passed += usize::from(owners.contains_key(host));
                    }
                }
                history.extend(owners.into_iter().map(|(host, namespace)| (host, (namespace, None))));
            }

            let proxy = Proxy::new(&engine.translation());
            for host in NAMES {
                let context = format!("{host}, seed {seed}, step {now}, time {time}: {history:?}\n{objects:#?}");
                let route = proxy.send(Request { tls: false, host, path: "/app", ca: None }).route;
                if let Some((last, Some(released))) = history.get(host)
                    && time < released + RESERVED_SECONDS
                {
                    // Only a wildcard of the last owner may pass the requests on.
                    let has_wildcard = history.iter().any(|(other, own)| other.starts_with('*') && own.0 == *last);
                    assert!(has_wildcard || route.iter().all(|(route, _)| route.namespace == *last), "{context}");
                    reserved += 1;
                }
                for sender in NAMESPACES {
                    let answerer = proxy.answerer(sender, host, "/app");
                    assert!(answerer.iter().all(|namespace| namespace == sender), "{sender}: {answerer:?}, {context}");
                    answered += usize::from(answerer.is_some());
                    denied += usize::from(answerer.is_none() && route.is_some());
                }
            }
        }
    }
    assert!(
        [reserved, returned, passed, answered, denied].iter().all(|count| *count > 20),
        "{reserved}, {returned}, {passed}, {answered}, {denied}"
    );
}
