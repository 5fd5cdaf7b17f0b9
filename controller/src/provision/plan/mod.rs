//! Computes the objects of a Gateway's own fleet. The same input gives the same bytes on every replica.

use std::collections::BTreeMap;

use pki::ca_dir::CERTIFICATE;
use serde_json::{Map, Value, json};
use translate::{GATEWAY_CLASS_LABEL, GatewayPort, GatewayService, Infrastructure};

use super::slot::SLOTS;
use crate::fleets::declared::GATEWAY_FLEET_LABEL;
use crate::source::cluster::FIELD_MANAGER;

/// The annotation that holds a digest of everything else that the controller applied.
pub(super) const DIGEST: &str = "scalws.io/applied-digest";
/// The volume of the pod template that holds the CA bundle.
const CA_VOLUME: &str = "ca-bundle";
/// The container whose resources a Gateway's parameters override.
const PROXY_CONTAINER: &str = "scalwsd";
/// The prefix of the name of a Service port that is being replaced.
const EDITED_PORT: &str = "edited-";
/// The longest label value.
const LABEL_BYTES: usize = 63;
/// The digits of the hash that ends a shortened label value.
const HASH_DIGITS: usize = 10;

/// Returns the fields that the controller owns for each of [`SLOTS`], or `None` if the object must not exist. They lack
/// the type, name and namespace, which have no owner. `ca_bundle` is in PEM format.
pub(super) fn objects(infrastructure: &Infrastructure, ca_bundle: &str) -> [Option<Value>; SLOTS.len()] {
    let name = infrastructure.fleet.workload_name();
    let selector = json!({ GATEWAY_FLEET_LABEL: name });
    let of_gateway = [&infrastructure.labels, &infrastructure.annotations];
    let object = |fields| with_metadata(infrastructure, &[of_gateway], fields);
    let service = |service: &GatewayService, overrides: &[Metadata]| {
        let layers = [&[[&service.labels, &service.annotations]], overrides].concat();
        with_metadata(infrastructure, &layers, json!({ "spec": service_spec(service, &selector) }))
    };
    [
        Some(object(json!({ "data": { CERTIFICATE: ca_bundle } }))),
        Some(object(json!({ "automountServiceAccountToken": false }))),
        Some(service(&infrastructure.service, &[of_gateway])),
        // Any label or annotation of the Gateway could select a public load balancer or address pool.
        infrastructure.internal_service.as_ref().map(|internal| service(internal, &[])),
        Some(object(json!({ "spec": deployment_spec(infrastructure, &name, &selector) }))),
        infrastructure.autoscaling.as_deref().map(|spec| object(json!({ "spec": autoscaler_spec(spec, &name) }))),
        Some(object(json!({ "spec": budget_spec(infrastructure, &selector) }))),
    ]
}

/// Labels and annotations.
type Metadata<'a> = [&'a BTreeMap<String, String>; 2];

/// Adds the metadata to an object's fields. Later layers override earlier ones.
fn with_metadata(infrastructure: &Infrastructure, layers: &[Metadata], mut fields: Value) -> Value {
    let merged = |part: usize| layers.iter().flat_map(|layer| layer[part].clone()).collect::<BTreeMap<_, _>>();
    let mut labels = merged(0);
    let annotations = merged(1);
    labels.extend(own_labels(infrastructure));
    // With `blockOwnerDeletion`, the controller would need the right to update the finalizers of Gateways.
    let owner = json!({
        "apiVersion": format!("{}/v1", gateway_types::GROUP), "kind": "Gateway",
        "name": infrastructure.gateway.name, "uid": infrastructure.uid, "controller": true,
    });
    fields["metadata"] = json!({ "labels": labels, "annotations": annotations, "ownerReferences": [owner] });
    let digest = blake3::hash(fields.to_string().as_bytes()).to_hex();
    fields["metadata"]["annotations"][DIGEST] = digest[..32].into();
    fields
}

/// Returns a Service's ports with those renamed that have a planned name but another number or protocol, if any.
///
/// Number and protocol are the key of a port, so an apply adds the planned port beside an edited one, and would fail
/// on their equal names. Removing the edited one first could leave the Service without a port.
pub(super) fn with_edited_ports_renamed(planned: &Value, current: &Value) -> Option<Vec<Value>> {
    let planned = planned["spec"]["ports"].as_array()?;
    let current = current["spec"]["ports"].as_array()?;
    let key = |port: &Value| (port["port"].clone(), port["protocol"].clone());
    let mut ports = current.clone();
    for port in &mut ports {
        if planned.iter().any(|own| own["name"] == port["name"] && key(own) != key(port)) {
            port["name"] = format!("{EDITED_PORT}{}", port["name"].as_str()?).into();
        }
    }
    (ports != *current).then_some(ports)
}

/// Returns a Service's ports without those that [`with_edited_ports_renamed`] has renamed, if any.
pub(super) fn without_edited_ports(current: &Value) -> Option<Vec<Value>> {
    let current = current["spec"]["ports"].as_array()?;
    let is_edited = |port: &Value| port["name"].as_str().is_some_and(|name| name.starts_with(EDITED_PORT));
    current.iter().any(is_edited).then(|| current.iter().filter(|port| !is_edited(port)).cloned().collect())
}

/// Returns the labels that no one else may set (GEP-1762).
fn own_labels(infrastructure: &Infrastructure) -> [(String, String); 4] {
    [
        (GATEWAY_FLEET_LABEL, infrastructure.fleet.workload_name()),
        ("app.kubernetes.io/managed-by", FIELD_MANAGER.to_owned()),
        ("gateway.networking.k8s.io/gateway-name", label_value(&infrastructure.gateway.name)),
        (GATEWAY_CLASS_LABEL, label_value(&infrastructure.class)),
    ]
    .map(|(key, value)| (key.to_owned(), value))
}

/// Returns an object's name, or its beginning and a hash if it is too long for a label value.
pub(super) fn label_value(name: &str) -> String {
    if name.len() <= LABEL_BYTES {
        return name.to_owned();
    }
    let start = &name[..name.floor_char_boundary(LABEL_BYTES - HASH_DIGITS - 1)];
    format!("{start}-{}", &blake3::hash(name.as_bytes()).to_hex()[..HASH_DIGITS])
}

fn service_spec(service: &GatewayService, selector: &Value) -> Value {
    let port = |&GatewayPort { port, is_udp, target_port }| {
        let protocol = if is_udp { "UDP" } else { "TCP" };
        let name = format!("{}-{port}", protocol.to_lowercase());
        json!({ "name": name, "port": port, "protocol": protocol, "targetPort": target_port })
    };
    let mut ports: Vec<_> = service.ports.iter().map(port).collect();
    if ports.is_empty() {
        // A Service needs a port, and deleting it would release its address. No route uses this one.
        ports.push(json!({ "name": "placeholder", "port": 80, "protocol": "TCP", "targetPort": 80 }));
    }
    let unless_empty = |list: &[String]| (!list.is_empty()).then(|| json!(list));
    // Helm values unset a string by leaving it empty, but the API server rejects an empty class.
    let class = service.load_balancer_class.as_deref().filter(|class| !class.is_empty());
    without_nulls(json!({
        "type": service.kind, "selector": selector, "ports": ports,
        "externalTrafficPolicy": service.external_traffic_policy,
        "loadBalancerClass": class, "loadBalancerIP": service.address,
        "loadBalancerSourceRanges": unless_empty(&service.load_balancer_source_ranges),
        "ipFamilyPolicy": service.ip_family_policy, "ipFamilies": unless_empty(&service.ip_families),
    }))
}

fn autoscaler_spec(of_template: &Map<String, Value>, name: &str) -> Value {
    let mut spec = without_nulls(json!(of_template));
    spec["scaleTargetRef"] = json!({ "apiVersion": "apps/v1", "kind": "Deployment", "name": name });
    spec
}

fn budget_spec(infrastructure: &Infrastructure, selector: &Value) -> Value {
    let of_template = infrastructure.pod_disruption_budget.as_deref();
    let mut spec = of_template.map_or_else(|| json!({ "maxUnavailable": 1 }), |spec| json!(spec));
    spec["selector"] = json!({ "matchLabels": selector });
    spec
}

fn deployment_spec(infrastructure: &Infrastructure, name: &str, selector: &Value) -> Value {
    // A new proxy is ready before an old one terminates.
    let surge = || json!({ "type": "RollingUpdate", "rollingUpdate": { "maxSurge": 1, "maxUnavailable": 0 } });
    without_nulls(json!({
        "replicas": infrastructure.replicas,
        "selector": { "matchLabels": selector },
        "strategy": infrastructure.strategy.as_deref().map_or_else(surge, |strategy| json!(strategy)),
        "template": { "metadata": pod_metadata(infrastructure), "spec": pod_spec(infrastructure, name, selector) },
    }))
}

/// The template's labels and annotations override the Gateway's.
fn pod_metadata(infrastructure: &Infrastructure) -> Value {
    let merged = |field: &str, of_gateway: &BTreeMap<String, String>| {
        let mut all: Map<_, _> = of_gateway.iter().map(|(key, value)| (key.clone(), json!(value))).collect();
        let of_template = infrastructure.pod.get("metadata").and_then(|metadata| metadata[field].as_object());
        all.extend(of_template.cloned().unwrap_or_default());
        all
    };
    let mut labels = merged("labels", &infrastructure.labels);
    labels.extend(own_labels(infrastructure).map(|(key, value)| (key, value.into())));
    json!({ "labels": labels, "annotations": merged("annotations", &infrastructure.annotations) })
}

/// Does not depend on the listeners or the CA, so that a change of either replaces no pod.
fn pod_spec(infrastructure: &Infrastructure, name: &str, selector: &Value) -> Map<String, Value> {
    let mut spec = infrastructure.pod.get("spec").and_then(Value::as_object).cloned().unwrap_or_default();
    // A deprecated alias of `serviceAccountName`.
    spec.remove("serviceAccount");
    spec.insert("serviceAccountName".to_owned(), name.into());
    spec.insert("automountServiceAccountToken".to_owned(), false.into());
    for volume in entries(&mut spec, "volumes").filter(|volume| is_named(volume, CA_VOLUME)) {
        volume.retain(|field, _| field == "name");
        volume.insert("configMap".to_owned(), json!({ "name": name }));
    }
    for constraint in entries(&mut spec, "topologySpreadConstraints") {
        constraint.insert("labelSelector".to_owned(), json!({ "matchLabels": selector }));
    }
    if let Some(resources) = &infrastructure.resources {
        for container in entries(&mut spec, "containers").filter(|container| is_named(container, PROXY_CONTAINER)) {
            let mut merged = json!(resources);
            for part in ["requests", "limits"] {
                let of_template = container.get("resources").and_then(|resources| resources[part].as_object());
                for (name, quantity) in of_template.into_iter().flatten() {
                    if merged[part][name].is_null() {
                        merged[part][name] = quantity.clone();
                    }
                }
            }
            container.insert("resources".to_owned(), merged);
        }
    }
    spec
}

/// Returns the objects in a list. The CRD does not validate the pod template, so it can have any shape.
fn entries<'a>(spec: &'a mut Map<String, Value>, list: &str) -> impl Iterator<Item = &'a mut Map<String, Value>> {
    spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten().filter_map(Value::as_object_mut)
}

fn is_named(entry: &Map<String, Value>, name: &str) -> bool {
    entry.get("name").is_some_and(|own| own == name)
}

/// Applying a null would take the field from its owner.
fn without_nulls(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    object
}

#[cfg(test)]
mod tests;
