//! Which object gets a request when several that share a host could match it.

use serde_json::{Value, json};
use translate::{Change, Engine};

use super::{HOST, deletes, gateway, ingress, listener, puts, route, start, step, with};
use crate::support::gateway_api::manifest;
use crate::support::proxy::{Proxy, Request};
use crate::support::{object, prefixed, shared_hosts};

/// Returns the object whose route matches a plain HTTP request for [`HOST`], as `namespace/name`.
fn matched(engine: &Engine, path: &str) -> Option<String> {
    let response = Proxy::new(&engine.translation()).send(Request { tls: false, host: HOST, path, ca: None });
    response.route.map(|(source, _)| format!("{}/{}", source.namespace, source.name))
}

fn with_prefix(route: Value, prefix: &str) -> Value {
    with(route, &["spec", "rules"], json!([{"matches": [{"path": {"value": prefix}}]}]))
}

fn without_hostnames(namespace: &str, created: usize) -> Value {
    with(route(namespace, created, HOST), &["spec", "hostnames"], Value::Null)
}

#[test]
fn the_oldest_ingress_has_a_path_in_whatever_order_they_come_and_go() {
    // The host itself does not change, because its oldest Ingress has another path.
    let mut oldest = ingress("shop", 0, &[HOST]);
    oldest["spec"]["rules"][0]["http"]["paths"][0]["path"] = json!("/other");
    let mut engine = start(&[oldest]);
    for (created, winner) in [(3, "shop/i3"), (4, "shop/i3"), (1, "shop/i1"), (2, "shop/i1")] {
        step(&mut engine, puts(&[ingress("shop", created, &[HOST])]));
        assert_eq!(matched(&engine, "/").unwrap(), winner);
    }
    for (created, winner) in [(2, "shop/i1"), (1, "shop/i3"), (3, "shop/i4")] {
        step(&mut engine, deletes(&[ingress("shop", created, &[HOST])]));
        assert_eq!(matched(&engine, "/").unwrap(), winner);
    }
}

#[test]
fn an_older_route_or_listener_of_a_non_owner_does_not_take_a_shared_host_from_an_ingress() {
    let fleet = shared_hosts::fleet(&json!({"crossNamespacePaths": true}));
    for older in [route("thief", 1, HOST), gateway("thief", 1, Some(HOST))] {
        let mut engine = start(&[fleet.clone(), gateway("infra", 0, None), ingress("shop", 5, &[HOST])]);
        step(&mut engine, puts(std::slice::from_ref(&older)));
        assert_eq!(matched(&engine, "/").as_deref(), Some("shop/i5"), "{older}");
    }
}

/// Gateway API, listener isolation.
#[test]
fn a_wildcard_listener_isolates_the_routes_of_a_wider_listener() {
    let wide = with(listener(None), &["name"], json!("wide"));
    let parents = json!([{"name": "g", "sectionName": "wide"}]);
    let route = with(route("infra", 1, HOST), &["spec", "parentRefs"], parents);
    for (listeners, expected) in [(json!([wide]), Some("infra/r")), (json!([wide, listener(Some("*.x.io"))]), None)] {
        let engine = start(&[with(gateway("infra", 0, None), &["spec", "listeners"], listeners), route.clone()]);
        assert_eq!(matched(&engine, "/").as_deref(), expected);
    }
}

#[test]
fn a_namespace_behind_trusted_routes_does_not_get_the_port_that_the_owner_does_not_serve() {
    let https = json!([{"name": "l", "port": 443, "protocol": "HTTPS", "hostname": HOST}]);
    let set = json!({"parentRef": {"namespace": "infra", "name": "g"}, "listeners": https});
    let shared = [gateway("infra", 0, Some("*.io")), manifest("ListenerSet", "shop", "s", 5, set)];
    for trusted in [
        vec![with_prefix(without_hostnames("infra", 1), "/a"), with_prefix(without_hostnames("shop", 1), "/b")],
        vec![with_prefix(route("infra", 1, "*.x.io"), "/a")],
    ] {
        let mut engine = start(&shared);
        step(&mut engine, puts(&trusted));
        step(&mut engine, puts(&[without_hostnames("thief", 9)]));
        assert_eq!(matched(&engine, "/a").as_deref(), Some("infra/r"), "{trusted:?}");
        assert_eq!(matched(&engine, "/"), None, "{trusted:?}");
    }
}

#[test]
fn a_quarantined_route_keeps_its_paths_and_takes_no_others() {
    let admin = with_prefix(route("shop", 1, HOST), "/admin");
    let rest = with(route("shop", 2, HOST), &["metadata", "name"], json!("rest"));
    let mut engine = start(&[gateway("infra", 0, None), rest]);
    step(&mut engine, vec![Change::Put(object(admin).stand_in().unwrap().into())]);
    assert_eq!(matched(&engine, "/admin").as_deref(), Some("shop/r"));
    assert_eq!(matched(&engine, "/other").as_deref(), Some("shop/rest"));
}

#[test]
fn a_quarantined_ingress_keeps_the_root_that_it_redirected() {
    let mut redirecting =
        with(ingress("shop", 1, &[HOST]), &["metadata", "annotations"], prefixed(&json!({"app-root": "/app"})));
    redirecting["spec"]["rules"][0]["http"]["paths"][0]["path"] = json!("/app");
    let mut engine = start(&[redirecting.clone(), ingress("shop", 2, &[HOST])]);
    assert_eq!(matched(&engine, "/").as_deref(), Some("shop/i1"));
    step(&mut engine, vec![Change::Put(object(redirecting).stand_in().unwrap().into())]);
    assert_eq!(matched(&engine, "/").as_deref(), Some("shop/i1"));
}
