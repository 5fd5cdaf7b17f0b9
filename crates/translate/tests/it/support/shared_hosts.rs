//! These generators produce Ingresses that compete for host-wide modes under changing tenancy settings.

use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Map, Value, json};
use translate::Change;

use super::{NAMESPACES, contents, object, time, tls};

const ANNOTATIONS: [(&str, &str); 19] = [
    ("use-regex", "true"),
    ("rewrite-target", "/$1"),
    ("app-root", "/one"),
    ("app-root", "/two"),
    ("server-alias", "h2.x.io,only.x.io"),
    ("server-alias", "only.x.io,www.h1.x.io"),
    ("server-alias", "*.x.io,more.x.io"),
    ("from-to-www-redirect", "true"),
    ("auth-tls-secret", "t0"),
    ("auth-tls-secret", "t1"),
    ("ssl-passthrough", "true"),
    ("ssl-passthrough", "true"),
    ("allowlist-source-range", "10.0.0.0/8"),
    ("auth-url", "http://h1.x.io/p/q"),
    ("auth-url", "http://only.x.io/p/q"),
    ("server-snippet", "deny all;"),
    ("custom-headers", "m0"),
    ("canary", "true"),
    ("canary-weight", "10"),
];

pub(crate) const TOKEN_PATH: &str = "/.well-known/acme-challenge/Tok_en-1";

/// Returns an Ingress like those of cert-manager's HTTP-01 solver.
pub(crate) fn solver(namespace: &str, name: &str, created: usize, host: &str) -> Value {
    let backend = json!({"service": {"name": "o0", "port": {"number": 80}}});
    let path = json!({"path": TOKEN_PATH, "pathType": "ImplementationSpecific", "backend": backend});
    let spec = json!({"ingressClassName": "nginx", "rules": [{"host": host, "http": {"paths": [path]}}]});
    let mut ingress = super::gateway_api::manifest("Ingress", namespace, name, created, spec);
    ingress["apiVersion"] = json!("networking.k8s.io/v1");
    ingress
}

/// The default fleet with this tenancy.
pub(crate) fn fleet(tenancy: &Value) -> Value {
    json!({
        "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": {"namespace": "scalws", "name": "default"},
        "spec": {"workload": {"kind": "Deployment", "name": "edge"}, "settings": {"tenancy": tenancy}},
    })
}

fn core(kind: &str, namespace: &str, name: &str, field: &str, value: &Value) -> Value {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"namespace": namespace, "name": name}, field: value})
}

fn service(namespace: &str, name: u8) -> Value {
    core("Service", namespace, &format!("s{name}"), "spec", &json!({"ports": [{"port": 80}]}))
}

/// `t0` or `t1`. Content 0 covers `h1.x.io` alone, content 2 all of `*.x.io`.
pub(crate) fn secret(namespace: &str, name: u8, content: usize) -> Value {
    let (chain, key) = &contents()[content];
    core(
        "Secret",
        namespace,
        &format!("t{name}"),
        "stringData",
        &json!({"tls.crt": chain, "tls.key": key, "ca.crt": chain}),
    )
}

fn ingress() -> impl Strategy<Value = Value> {
    let backend = |n: u8| json!({"service": {"name": format!("s{n}"), "port": {"number": 80}}});
    let hosts = vec!["h1.x.io", "h1.x.io", "h1.x.io", "h1.x.io", "h2.x.io", "www.h1.x.io", "*.x.io", ""];
    let paths = vec!["/", "/", "/", "/p", "/p/", "/p/q", "/p.q", "/(.*)", "/p(?=q)", "/.well-known/acme-challenge/t"];
    let rule = (select(hosts), select(paths), select(vec!["Exact", "Prefix", "Prefix"]), 0..2u8).prop_map(move |(host, path, kind, to)| {
        json!({"host": host, "http": {"paths": [{"path": path, "pathType": kind, "backend": backend(to)}]}})
    });
    let meta = (select(NAMESPACES.to_vec()), 0..4u8, 0..4u8, prop::collection::vec(select(ANNOTATIONS.to_vec()), 0..3));
    let spec =
        (prop::collection::vec(rule, 1..3), prop::collection::vec(tls(), 0..2), prop::option::weighted(0.2, 0..2u8));
    (meta, spec).prop_map(move |((namespace, name, created, annotations), (rules, tls, default))| {
        let annotations: Map<_, _> = annotations.iter().map(|(name, value)| (format!("nginx.ingress.kubernetes.io/{name}"), json!(value))).collect();
        json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
            "metadata": {"namespace": namespace, "name": format!("i{name}"), "creationTimestamp": time(created), "annotations": annotations},
            "spec": {"ingressClassName": "nginx", "rules": rules, "tls": tls, "defaultBackend": default.map(backend)},
        })
    })
}

/// Returns the Services and Secrets that the Ingresses need.
pub(crate) fn start() -> Vec<Change> {
    let objects = ["a", "b"].map(|at| [service(at, 0), service(at, 1), secret(at, 0, 2), secret(at, 1, 0)]);
    objects.into_iter().flatten().map(|value| Change::Put(object(value))).collect()
}

pub(crate) fn change() -> impl Strategy<Value = Change> {
    let budgets = vec![
        json!({}),
        json!({}),
        json!({"namespaceBytes": 16 << 10}),
        json!({"namespaceBytes": 48 << 10}),
        json!({"fleetBytes": 40 << 10}),
    ];
    let tenancy = (prop::bool::weighted(0.7), select(budgets)).prop_map(|(shared, budget)| {
        fleet(&json!({"crossNamespacePaths": shared, "budget": budget, "allowedResponseHeaders": ["x-a"]}))
    });
    let value = prop_oneof![
        12 => ingress(),
        3 => tenancy,
        1 => (0..2u8).prop_map(|name| service("a", name)),
        3 => (0..2u8, 0..5usize).prop_map(|(name, content)| secret("a", name, content)),
        2 => select(vec!["1", "a long value"]).prop_map(|text| core("ConfigMap", "a", "m0", "data", &json!({"x-a": text}))),
    ];
    (value.prop_map(object), prop::bool::weighted(0.2))
        .prop_map(|(object, gone)| if gone { Change::Delete(object.reference()) } else { Change::Put(object) })
}

/// Returns a refused canary that is older than all others and claims nothing. It uses up the allowance of its
/// namespace, so that later refused objects cannot keep their paths.
pub(crate) fn ballast(namespace: &str) -> Value {
    let secrets = Vec::from_iter((0..1_024).map(|number| json!({"secretName": format!("b{number}")})));
    let mut ingress = super::gateway_api::manifest(
        "Ingress",
        namespace,
        "ballast",
        0,
        json!({"ingressClassName": "nginx", "tls": secrets, "defaultBackend": {"service": {"name": "s", "port": {"number": 80}}}}),
    );
    ingress["metadata"]["annotations"] = super::prefixed(&json!({"canary": true}));
    ingress["apiVersion"] = json!("networking.k8s.io/v1");
    ingress["metadata"]["creationTimestamp"] = json!("2020-01-01T00:00:00Z");
    ingress
}
