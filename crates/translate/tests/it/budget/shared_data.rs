//! Data that objects use in another namespace counts once, and only with the permission of its owner.

use super::*;

/// Returns an Ingress that sends authentication requests to Service `auth` of namespace `owner`.
pub(super) fn with_auth(mut ingress: Value, owner: &str) -> Value {
    ingress["metadata"]["annotations"] = support::prefixed(&json!({"auth-url": format!("http://auth.{owner}.svc/")}));
    ingress
}

fn grant(group: &str, kind: &str) -> Value {
    let from = ["a", "b"].map(|namespace| json!({"group": group, "kind": kind, "namespace": namespace}));
    let spec = json!({"from": from, "to": [{"group": "", "kind": "Service"}]});
    gateway_api::manifest("ReferenceGrant", "owner", "grant", 0, spec)
}

fn budget(targets: &[&str]) -> Change {
    put(shared_hosts::fleet(&json!({"budget": {"namespaceBytes": 100 * KIB}, "subrequestTargets": targets})))
}

#[test]
fn data_counts_once_for_all_its_users_and_only_while_they_may_use_it() {
    let users = ["a", "b"].map(|namespace| put(with_auth(ingress(namespace, "user", 1, 1), "owner")));
    let data = [service("owner", "auth"), slice("owner", "auth", 100)];
    let mut engine = start(users.into_iter().chain(data).chain([budget(&[])]));
    let without_data = engine.cost();

    let grant = grant("networking.k8s.io", "Ingress");
    for [allow, forbid] in [[put(grant.clone()), delete(grant)], [budget(&["owner/auth"]), budget(&[])]] {
        engine.apply(vec![allow]);
        assert_eq!(engine.cost() - without_data, 100 * 192);
        engine.apply(vec![forbid]);
        assert_eq!(engine.cost(), without_data);
    }
}

#[test]
fn data_beyond_the_budget_of_its_namespace_closes_only_its_users_until_it_shrinks() {
    let of = |kind, name, spec| put(gateway_api::manifest(kind, "a", name, 0, spec));
    let listeners = json!([{"name": "l", "port": 80, "protocol": "HTTP"}]);
    let backends = json!([{"namespace": "owner", "name": "auth", "port": 80}]);
    let route = vec![
        put(grant("gateway.networking.k8s.io", "HTTPRoute")),
        of("Gateway", "g", json!({"gatewayClassName": "scalws", "listeners": listeners})),
        of("HTTPRoute", "user", json!({"parentRefs": [{"name": "g"}], "rules": [{"backendRefs": backends}]})),
    ];
    let mut named = ingress("a", "user", 1, 1);
    named["metadata"]["annotations"] = json!({"scalws.io/policy": "p"});
    let policy = vec![
        put(grant("scalws.io", "RoutePolicy")),
        of("RoutePolicy", "p", json!({"externalAuth": {"url": "http://auth.owner.svc/"}})),
        put(named),
    ];
    let annotation =
        vec![put(grant("networking.k8s.io", "Ingress")), put(with_auth(ingress("a", "user", 1, 1), "owner"))];

    for objects in [route, policy, annotation] {
        let others = [put(ingress("a", "newer", 9, 1)), put(ingress("owner", "own", 9, 1)), service("owner", "auth")];
        let mut engine = start(objects.into_iter().chain(others).chain([budget(&[]), slice("owner", "auth", 266)]));
        assert_eq!(refused(&engine), [""; 0]);

        engine.apply(vec![slice("owner", "auth", 267)]);
        assert_eq!(refused(&engine), ["a/user"]);
        assert!(refusals(&engine)["a/user"].contains("of another namespace"));
        let translation = engine.translation();
        let mut sets = translation.fleets.values().flat_map(|fleet| fleet.members.keys());
        assert!(!sets.any(|name| name.to_string().contains("owner/auth")), "the proxies get the refused endpoints");

        engine.apply(vec![slice("owner", "auth", 266)]);
        assert_eq!(refused(&engine), [""; 0]);
    }
}

#[test]
fn a_first_use_by_another_namespace_leaves_served_data_room_to_grow() {
    let user = put(with_auth(ingress("a", "user", 1, 1), "owner"));
    let mut other = ingress("b", "other", 2, 1);
    other["metadata"]["annotations"] = support::prefixed(&json!({"mirror-target": "http://a-large.owner.svc/"}));

    // The data of `owner` may have 266 endpoints.
    for (endpoints, refused_objects) in [(205, &[][..]), (260, &["b/other"][..])] {
        let services = [service("owner", "auth"), service("owner", "a-large"), slice("owner", "a-large", endpoints)];
        let mut engine =
            start(services.into_iter().chain([user.clone(), slice("owner", "auth", 6), budget(&["owner/*"])]));
        engine.apply(vec![put(other.clone())]);
        engine.apply(vec![slice("owner", "auth", 7)]);
        assert_eq!(refused(&engine), refused_objects, "{endpoints}");
    }
}

#[test]
fn the_data_behind_the_policy_of_a_gateway_counts_even_if_its_namespace_has_no_route() {
    let of = |kind, name, spec| put(gateway_api::manifest(kind, "a", name, 0, spec));
    let listeners = json!([{"name": "l", "port": 80, "protocol": "HTTP"}]);
    let target = json!({"group": "gateway.networking.k8s.io", "kind": "Gateway", "name": "g"});
    let mut engine = start([
        budget(&[]),
        of("Gateway", "g", json!({"gatewayClassName": "scalws", "listeners": listeners})),
        of("RoutePolicy", "unused", json!({"basicAuth": {"secretName": "large"}})),
        secret("a", "large", 90 * KIB),
    ]);
    engine.apply(vec![of("RoutePolicy", "p", json!({"targetRefs": [target], "basicAuth": {"secretName": "users"}}))]);
    for (bytes, is_served) in [(30 * KIB, true), (40 * KIB, false), (30 * KIB, true)] {
        engine.apply(vec![secret("a", "users", bytes)]);
        assert_eq!(refused(&engine).is_empty(), is_served, "{bytes}");
    }
}

#[test]
fn the_upgrade_keeps_data_that_the_previous_release_has_not_counted() {
    let user = put(with_auth(ingress("a", "user", 1, 1), "owner"));
    let objects = [user, service("owner", "auth"), slice("owner", "auth", 500), budget(&["owner/auth"])];
    let upgraded = start_from(serde_json::from_value(json!({})).unwrap(), objects);
    let mut engine = start_from(stored_shares(&upgraded), objects_of(&upgraded));
    for (endpoints, is_served) in [(500, true), (0, true), (500, true), (501, false)] {
        engine.apply(vec![slice("owner", "auth", endpoints)]);
        assert_eq!(refused(&engine).is_empty(), is_served, "{endpoints}");
    }
}
