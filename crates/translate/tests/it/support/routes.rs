//! These generators combine annotations, referenced objects and canaries on two hosts of one namespace.

use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use serde_json::{Value, json};
use translate::Change;

use super::{contents, object, prefixed, time};

fn annotations() -> impl Strategy<Value = Value> {
    let groups = vec![
        json!({"auth-type": "basic", "auth-secret": "t0"}),
        json!({"auth-url": "https://auth.x.io/", "auth-proxy-set-headers": "m0", "satisfy": "any"}),
        json!({"auth-tls-secret": "a/t0"}),
        json!({"allowlist-source-range": "10.0.0.0/8", "limit-rps": 1}),
        json!({"custom-headers": "m0"}),
        json!({"backend-protocol": "GRPC"}),
        json!({"backend-protocol": "HTTPS", "proxy-ssl-secret": "t0"}),
        json!({"service-upstream": true}),
        json!({"default-backend": "s1"}),
        json!({"custom-http-errors": 404, "mirror-target": "https://auth.x.io/"}),
        json!({"auth-url": "http://s1.a.svc/", "mirror-target": "http://s0.scalws/"}),
        json!({"rewrite-target": "/", "affinity": "cookie"}),
        json!({"permanent-redirect": "https://y.io"}),
        json!({"server-alias": "h2.x.io"}),
    ];
    (subsequence(groups, 0..3), prop::bool::weighted(0.4)).prop_map(|(groups, canary)| {
        let all = groups.iter().flat_map(|group| group.as_object().unwrap().clone());
        prefixed(&all.chain([("canary".to_owned(), json!(canary))]).collect())
    })
}

fn ingress() -> impl Strategy<Value = Value> {
    let rule = (select(vec!["h1.x.io", "h1.x.io", "h2.x.io"]), select(vec!["/", "/p", "/p/"]));
    let spec = (prop::collection::vec(rule, 1..3), 0..2u8, prop::bool::weighted(0.2));
    (0..4u8, 0..4u8, annotations(), spec).prop_map(|(name, created, annotations, (rules, service, default))| {
        let backend = json!({"service": {"name": format!("s{service}"), "port": {"number": 80}}});
        let rule = |(host, path)| json!({"host": host, "http": {"paths": [{"path": path, "pathType": "Prefix", "backend": backend}]}});
        let rules: Vec<Value> = rules.into_iter().map(rule).collect();
        json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
            "metadata": {"namespace": "a", "name": format!("i{name}"), "creationTimestamp": time(created), "annotations": annotations},
            "spec": {"ingressClassName": "nginx", "rules": rules, "defaultBackend": default.then_some(backend)},
        })
    })
}

fn core(kind: &str, namespace: &str, name: &str, field: &str, value: Value) -> Value {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"namespace": namespace, "name": name}, field: value})
}

fn referenced_object() -> impl Strategy<Value = Value> {
    let names = select(vec![("a", "s0"), ("a", "s0"), ("a", "s1"), ("a", "s1"), ("scalws", "s0")]);
    let service = (names, select(vec!["None", "10.96.0.1", "10.96.0.2"])).prop_map(|((namespace, name), ip)| {
        core("Service", namespace, name, "spec", json!({"clusterIP": ip, "ports": [{"port": 80}]}))
    });
    let secret = (0..5usize, select(vec!["ann", "bob", ""])).prop_map(|(content, user)| {
        let (chain, key) = &contents()[content];
        let users = format!("{user}:{{SHA}}piGucRdTwGb7+i3S1svNik60+fw=");
        core(
            "Secret",
            "a",
            "t0",
            "stringData",
            json!({"auth": users, "ca.crt": chain, "tls.crt": chain, "tls.key": key}),
        )
    });
    let map =
        select(vec!["1", "2", "a\nb"]).prop_map(|text| core("ConfigMap", "a", "m0", "data", json!({"X-A": text})));
    prop_oneof![4 => service, 2 => secret, 1 => map]
}

fn fleet() -> impl Strategy<Value = Value> {
    let settings = vec![
        ("tenancy", json!({"allowedResponseHeaders": ["x-a"], "externalNames": ["*"]})),
        ("tenancy", json!({"allowedResponseHeaders": ["x-a"], "subrequestTargets": ["scalws/s0", "10.0.0.0/8"]})),
        ("globalAuth", json!({"url": "http://auth.x.io/"})),
        ("defaultAllowSourceRanges", json!(["10.1.0.0/16"])),
        ("defaultAllowSourceRanges", json!(["10.2.0.0/16"])),
        ("defaultBackend", json!({"serviceName": "s0"})),
        ("noAuthPaths", json!(["/p"])),
    ];
    subsequence(settings, 1..6).prop_map(|settings| {
        json!({
            "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": {"namespace": "scalws", "name": "default"},
            "spec": {"workload": {"kind": "Deployment", "name": "edge"}, "settings": Value::from_iter(settings)},
        })
    })
}

pub(super) fn change() -> impl Strategy<Value = Change> {
    let value = prop_oneof![6 => ingress(), 5 => referenced_object(), 1 => fleet()];
    (value.prop_map(object), prop::bool::weighted(0.1))
        .prop_map(|(object, gone)| if gone { Change::Delete(object.reference()) } else { Change::Put(object) })
}
