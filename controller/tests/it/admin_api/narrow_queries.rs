//! A query for one namespace or one host name gets its part of the whole answer, and no more.

use serde_json::{Value, json};

use super::{Controller, served};

/// More than one chunk of objects or backends.
const APPS: usize = 70;

fn object(api_version: &str, kind: &str, namespace: &str, name: &str, spec: &Value) -> String {
    let metadata = json!({ "namespace": namespace, "name": name });
    format!("---\n{}\n", json!({ "apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec }))
}

fn gateway_object(kind: &str, namespace: &str, name: &str, spec: &Value) -> String {
    object("gateway.networking.k8s.io/v1", kind, namespace, name, spec)
}

fn route(namespace: &str, name: &str, hostnames: &[&str]) -> String {
    let rules = json!([{ "backendRefs": [{ "name": name, "port": 80 }] }]);
    let spec =
        json!({ "parentRefs": [{ "namespace": "edge", "name": "web" }], "hostnames": hostnames, "rules": rules });
    let service = object("v1", "Service", namespace, name, &json!({ "ports": [{ "port": 80 }] }));
    service + &gateway_object("HTTPRoute", namespace, name, &spec)
}

/// The names of the namespaces begin with each other.
fn manifests() -> String {
    let listener = json!({
        "name": "http", "port": 80, "protocol": "HTTP", "hostname": "*.apps.example",
        "allowedRoutes": { "namespaces": { "from": "All" } },
    });
    let mut text =
        gateway_object("GatewayClass", "", "web", &json!({ "controllerName": gateway_types::GATEWAY_CONTROLLER }));
    text += &gateway_object("Gateway", "edge", "web", &json!({ "gatewayClassName": "web", "listeners": [listener] }));
    for namespace in ["a", "a-1", "ab"] {
        for number in 0..APPS {
            text += &route(namespace, &format!("app-{number}"), &[&format!("app-{number}.{namespace}.apps.example")]);
        }
        let rules = json!([{ "host": format!("{namespace}.example") }, { "host": "contested.example" }]);
        let spec = json!({ "ingressClassName": "nginx", "rules": rules });
        text += &object("networking.k8s.io/v1", "Ingress", namespace, "web", &spec);
    }
    text + &route("edge", "any", &[]) + &route("a", "wider", &["*.a.apps.example", "other.apps.example"])
}

async fn get(controller: &Controller, path: &str) -> Value {
    let (code, body) = controller.call("GET", path, Value::Null).await;
    assert_eq!(code, 200, "{path}: {body}");
    body
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_of_a_namespace_has_exactly_its_objects_and_backends() {
    let controller = served(&[("all.yaml", manifests())]).await;
    let whole = controller.status().await;

    for (namespace, count) in [("a", APPS + 2), ("a-1", APPS + 1), ("edge", 2), ("absent", 0)] {
        let narrow = get(&controller, &format!("/v1/status?namespace={namespace}")).await;
        for (list, field, part) in [("objects", "ref", 1), ("backends", "service", 0)] {
            let mut expected = whole[list].as_array().unwrap().clone();
            expected.retain(|entry| entry[field].as_str().unwrap().split('/').nth(part) == Some(namespace));
            assert_eq!(narrow[list], Value::from(expected), "{list} of {namespace}");
        }
        assert_eq!(narrow["objects"].as_array().unwrap().len(), count);
        assert_eq!(narrow["fleets"][0]["agents"].as_array().unwrap().len(), 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_owners_for_a_namespace_are_those_of_the_hosts_that_it_claims() {
    let controller = served(&[("all.yaml", manifests())]).await;
    let mut expected = get(&controller, "/v1/owners").await.as_array().unwrap().clone();
    expected.retain(|row| {
        let host = row["host"].as_str().unwrap_or_default();
        host.ends_with(".ab.apps.example") || ["ab.example", "contested.example"].contains(&host)
    });

    assert!(expected.len() >= APPS);
    assert_eq!(get(&controller, "/v1/owners?namespace=ab").await, Value::from(expected));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_excerpt_of_a_wildcard_listener_has_only_the_routes_that_admit_the_name() {
    let controller = served(&[("all.yaml", manifests())]).await;
    let routes = async |name: &str| {
        let excerpts = get(&controller, &format!("/v1/hosts/{name}")).await;
        let resources = excerpts["fleets"][0]["resources"].as_object().unwrap().keys();
        let fragments = resources.filter_map(|id| id.strip_prefix("fragment/HTTPRoute/"));
        Vec::from_iter(fragments.map(|name| Vec::from_iter(name.split('/').take(2)).join("/")))
    };

    assert_eq!(routes("app-7.a.apps.example").await, ["a/app-7", "a/wider", "edge/any"]);
    assert_eq!(routes("app-7.ab.apps.example").await, ["ab/app-7", "edge/any"]);
    assert_eq!(routes("absent.apps.example").await, ["edge/any"]);

    controller.write_manifest("all.yaml", &manifests().replace("app-7.ab.apps", "moved.apps"));
    controller.worker.rescan().await.unwrap();
    assert_eq!(routes("app-7.ab.apps.example").await, ["edge/any"]);
    assert_eq!(routes("moved.apps.example").await, ["ab/app-7", "edge/any"]);
}
