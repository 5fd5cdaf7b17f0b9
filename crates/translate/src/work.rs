//! Estimates how much work an object is to translate, so that the controller can limit the size of a step (ADR 0016).

use config::Anchoring;

use crate::cluster::ClusterState;
use crate::gateway::route;
use crate::objects::{GatewayObjectSpec, Ingress, Object};
use crate::tenancy::cost;

/// The regexes of a larger object are not parsed for an estimate. Its size alone fills a step.
const PARSED_BYTES_MAX: usize = 64 << 10;

/// Returns the work of translating `object`, in the estimated bytes of a budget. An ordinary Ingress has about 8 KiB.
///
/// It includes regexes and the copies of routes for hosts and aliases, but not the objects that depend on this one.
pub fn estimate_work(cluster: &ClusterState, object: &Object) -> u64 {
    let size = object.size();
    if size > PARSED_BYTES_MAX {
        return 32 * size as u64;
    }
    let expanded = match object {
        Object::Ingress(ingress) => of_ingress(ingress),
        Object::Gateway(object) => match &object.spec {
            GatewayObjectSpec::RoutePolicy(policy) => cost::policy_regexes(&policy.spec),
            GatewayObjectSpec::Gateway(spec) => spec.listeners.len() as u64 * cost::HOST,
            GatewayObjectSpec::ListenerSet(spec) => spec.listeners.len() as u64 * cost::HOST,
            _ => route::admission::estimate_work(cluster, object),
        },
        _ => 0,
    };
    cost::OBJECT + cost::text(size) + expanded
}

fn of_ingress(Ingress { metadata, spec }: &Ingress) -> u64 {
    let of_text = |text: &str| {
        if text.contains(['(', '[', '{', '\\', '?', '*', '+', '|']) { cost::regex(Anchoring::Path, text) } else { 0 }
    };
    let mut copies = 1;
    let mut bytes = 0;
    for (name, value) in metadata.annotations.iter() {
        if name.ends_with("/server-alias") {
            copies += value.split(',').count() as u64;
        } else if name.ends_with("-pattern") || name.ends_with("-match-cn") {
            bytes += of_text(value);
        }
    }
    let hosts = spec.rules.len() + spec.tls.iter().map(|entry| entry.hosts.len()).sum::<usize>();
    let paths = spec.rules.iter().flat_map(|rule| &rule.http).flat_map(|http| &http.paths);
    bytes += paths.map(|path| copies * (cost::PATH + path.path.as_deref().map_or(0, of_text))).sum::<u64>();
    bytes + (hosts as u64 + copies - 1) * cost::HOST
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn work(api_version: &str, kind: &str, annotations: &Value, spec: &Value) -> u64 {
        let metadata = json!({"name": "a", "annotations": annotations});
        let object = json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec});
        estimate_work(&ClusterState::new(crate::Settings::local(80, 443)), &Object::from_value(object).unwrap())
    }

    #[test]
    fn a_short_object_that_expands_is_much_more_work_than_an_ordinary_one() {
        let ingress = |path: &str, annotations: Value| {
            let backend = json!({"service": {"name": "s", "port": {"number": 80}}});
            let path = json!({"path": path, "pathType": "ImplementationSpecific", "backend": backend});
            let spec = json!({"rules": [{"host": "a.io", "http": {"paths": [path]}}]});
            work("networking.k8s.io/v1", "Ingress", &annotations, &spec)
        };
        let route = |kind: &str| {
            let rule = json!({"matches": [{"path": {"type": kind, "value": "/[a-z]{9000}"}}]});
            let spec = json!({"parentRefs": [{"name": "g"}], "rules": [rule]});
            work("gateway.networking.k8s.io/v1", "HTTPRoute", &json!({}), &spec)
        };
        for ordinary in [ingress("/", json!({})), route("Exact")] {
            assert!(ordinary <= 8 << 10, "{ordinary}");
        }
        let aliases = json!({"nginx.ingress.kubernetes.io/server-alias": vec!["b.io"; 100].join(",")});
        for costly in [ingress("/[a-z]{9000}", json!({})), ingress("/", aliases), route("RegularExpression")] {
            assert!(costly >= 256 << 10, "{costly}");
        }
    }
}
