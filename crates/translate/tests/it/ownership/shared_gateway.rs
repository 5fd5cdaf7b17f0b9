//! On a shared Gateway, the requests that match none of a team's routes fall to the routes of the Gateway's namespace.

use serde_json::{Value, json};
use translate::{Change, Engine};

use super::{HOST, gateway, hostless, listener, puts, restart_after, route, start, step, with};
use crate::support::proxy::{Outcome, Proxy, Request};
use crate::support::{object, shared_hosts};

/// Returns a listener that is named after its port, such as `l80`.
pub(super) fn on_port(port: u16, hostname: Option<&str>) -> Value {
    let mut listener = listener(hostname);
    listener["name"] = json!(format!("l{port}"));
    listener["port"] = json!(port);
    listener["protocol"] = json!(if port == 443 { "HTTPS" } else { "HTTP" });
    listener
}

pub(super) fn shared(listeners: &[Value]) -> Value {
    with(gateway("infra", 0, None), &["spec", "listeners"], json!(listeners))
}

pub(super) fn only_on(port: u16, route: Value) -> Value {
    with(route, &["spec", "parentRefs"], json!([{"namespace": "infra", "name": "g", "port": port}]))
}

pub(super) fn below(prefix: &str, route: Value) -> Value {
    with(route, &["spec", "rules"], json!([{"matches": [{"path": {"value": prefix}}]}]))
}

/// Returns the namespace whose route matches a plain HTTP request for [`HOST`], or an empty string.
pub(super) fn matched(engine: &Engine, path: &str) -> String {
    let response = Proxy::new(&engine.translation()).send(Request { tls: false, host: HOST, path, ca: None });
    response.route.map(|(source, _)| source.namespace).unwrap_or_default()
}

fn permutations(objects: &[Value]) -> Vec<Vec<Value>> {
    if objects.is_empty() {
        return vec![Vec::new()];
    }

    let mut all = Vec::new();
    for at in 0..objects.len() {
        let mut rest = objects.to_vec();
        let last = rest.remove(at);
        for mut order in permutations(&rest) {
            order.push(last.clone());
            all.push(order);
        }
    }
    all
}

/// Creates the objects one by one in every order, and checks the result before and after a restart.
pub(super) fn in_every_order(objects: &[Value], check: impl Fn(&Engine, &str)) {
    for order in permutations(objects) {
        let mut engine = start(&[]);
        for (created, object) in order.iter().enumerate() {
            let time = json!(format!("2024-01-01T00:00:{created:02}Z"));
            step(&mut engine, puts(&[with(object.clone(), &["metadata", "creationTimestamp"], time)]));
        }

        let context = json!(order).to_string();
        check(&engine, &context);
        check(&restart_after(&engine, Vec::new()), &context);
    }
}

#[test]
fn unmatched_requests_fall_to_the_gateways_namespace_in_every_order() {
    for https_hostname in [None, Some(HOST), Some("*.x.io")] {
        for of_gateway in [hostless(route("infra", 0, HOST)), route("infra", 0, "*.io")] {
            let gateway = shared(&[on_port(80, None), on_port(443, https_hostname)]);
            let objects = [gateway, of_gateway, below("/app", route("shop", 0, HOST))];
            in_every_order(&objects, |engine, context| {
                assert_eq!(["/app", "/other"].map(|path| matched(engine, path)), ["shop", "infra"], "{context}");
            });
        }
    }
}

#[test]
fn a_team_that_keeps_its_host_when_the_listener_gets_a_hostname_still_falls_to_the_gateways_namespace() {
    for listeners in [[on_port(80, Some("*.x.io")), on_port(443, None)], [on_port(80, None), on_port(443, Some(HOST))]]
    {
        let team = below("/app", route("shop", 2, HOST));
        let mut engine = start(&[gateway("infra", 0, None), hostless(route("infra", 1, HOST)), team]);
        step(&mut engine, puts(&[shared(&listeners)]));
        for engine in [restart_after(&engine, Vec::new()), engine] {
            assert_eq!(["/app", "/other"].map(|path| matched(&engine, path)), ["shop", "infra"], "{listeners:?}");
        }
    }
}

#[test]
fn unmatched_requests_skip_a_third_namespace_in_every_order() {
    // A wildcard for a public suffix blocks no name, so the team gets its host in every order.
    let wildcard = |namespace| route(namespace, 0, "*.io");
    let catch_all = |namespace| hostless(route(namespace, 0, HOST));
    for [of_gateway, of_third] in [[catch_all("infra"), wildcard("third")], [wildcard("infra"), catch_all("third")]] {
        let team = below("/app", route("shop", 0, HOST));
        let objects = [gateway("infra", 0, None), below("/oauth2", of_gateway), of_third, team];
        in_every_order(&objects, |engine, context| {
            let namespaces = ["/app", "/oauth2", "/other"].map(|path| matched(engine, path));
            assert_eq!(namespaces, ["shop", "infra", ""], "{context}");
        });
    }
}

#[test]
fn unmatched_requests_skip_the_wildcard_of_a_namespace_that_only_another_listener_admits_to_the_host() {
    let engine = start(&[
        shared(&[on_port(80, None), on_port(443, Some("*.x.io"))]),
        hostless(route("infra", 1, HOST)),
        route("third", 2, "*.x.io"),
        below("/app", route("shop", 3, HOST)),
    ]);
    assert_eq!(["/app", "/other"].map(|path| matched(&engine, path)), ["shop", "infra"]);
}

#[test]
fn a_route_of_the_gateways_namespace_does_not_hide_the_wider_routes_of_the_owner() {
    let redirect = with(only_on(80, hostless(route("shop", 2, HOST))), &["metadata", "name"], json!("redirect"));
    let engine = start(&[
        shared(&[on_port(80, None), on_port(443, None)]),
        only_on(443, route("shop", 1, HOST)),
        redirect,
        below("/token", only_on(80, route("infra", 3, HOST))),
    ]);
    assert_eq!(["/token", "/other"].map(|path| matched(&engine, path)), ["infra", "shop"]);
}

#[test]
fn an_invalid_refused_or_quarantined_route_does_not_fall_to_the_gateways_namespace() {
    let team = below("/app", route("shop", 2, HOST));
    let mut invalid = team.clone();
    invalid["spec"]["rules"][0]["filters"] = json!([{"type": "Unknown"}]);
    let no_budget = shared_hosts::fleet(&json!({"budget": {"namespaces": {"shop": 1}}}));
    let quarantined = Change::Put(object(team.clone()).stand_in().unwrap().into());

    for changes in [puts(&[invalid]), puts(&[no_budget]), vec![quarantined]] {
        let mut engine = start(&[gateway("infra", 0, None), hostless(route("infra", 1, HOST)), team.clone()]);
        step(&mut engine, changes);
        assert_eq!(["/app/x", "/other"].map(|path| matched(&engine, path)), ["shop", "infra"]);
    }
}

#[test]
fn a_route_that_keeps_only_one_path_lets_no_request_fall_to_the_gateways_namespace() {
    for refused_hostname in [HOST, "*.x.io"] {
        let matches = Vec::from_iter((0..40).map(|number| json!({"path": {"value": format!("/p{number}")}})));
        let refused = with(route("shop", 3, refused_hostname), &["spec", "rules"], json!([{"matches": matches}]));
        let served = with(below("/app", route("shop", 2, HOST)), &["metadata", "name"], json!("served"));
        let engine = start(&[
            shared_hosts::fleet(&json!({"budget": {"namespaces": {"shop": 20 << 10}}})),
            shared_hosts::ballast("shop"),
            gateway("infra", 0, None),
            hostless(route("infra", 1, HOST)),
            served,
            refused,
        ]);

        let proxy = Proxy::new(&engine.translation());
        for path in ["/p0", "/p39", "/other"] {
            let response = proxy.send(Request { tls: false, host: HOST, path, ca: None });
            assert_eq!(response.outcome, Outcome::Status(503), "{path} with {refused_hostname}");
        }
    }
}
