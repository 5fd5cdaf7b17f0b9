//! Finds the unknown fields, kinds, classes and annotation prefixes that translation ignores, and that are probably
//! typos.

use config::text::sanitize;
use k8s_openapi::api::core::v1::{ConfigMap, Namespace, Secret, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::{Ingress, IngressClass};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_ignored::Path;
use serde_json::Value;
use translate::objects::{FleetTemplateSpec, GatewayObjectSpec, ProxyFleetSpec, ProxySettings};
use translate::{
    BUILTIN_GATEWAY_CLASSES, ClusterState, DecodeError, ForeignClass, NamespacedName, Object, ObjectKind, spelling,
};

use super::findings::{Finding, Level};
use crate::repository::kinds;

pub(super) const UNKNOWN_CLASS: &str = "UnknownClass";

/// Returns the names of the defined and built-in GatewayClasses.
pub(super) fn gateway_classes(cluster: &ClusterState) -> Vec<&str> {
    let defined = cluster.gateway_objects().filter(|class| class.kind() == ObjectKind::GatewayClass);
    defined.map(|class| class.metadata().name()).chain(BUILTIN_GATEWAY_CLASSES).collect()
}

/// Checks one object of the file `path`. Invalid objects are skipped, because they are already errors.
pub(super) fn find(path: &str, value: Value, cluster: &ClusterState, gateway_classes: &[&str]) -> Vec<Finding> {
    let typo = |object: &dyn std::fmt::Display, reason, message| {
        Finding::new(Level::Warning, reason, path, &object.to_string(), message)
    };
    match Object::from_value(value.clone()) {
        Ok(object) => {
            let id = object.id();
            let fields = unknown_fields(&object, value).into_iter();
            let fields = fields.map(|field| typo(&id, "UnknownField", format!("{field}: unknown field")));
            let class =
                unknown_class(&object, cluster, gateway_classes).map(|message| typo(&id, UNKNOWN_CLASS, message));
            let prefixes = mistyped_prefixes(&object).map(|message| typo(&id, "UnknownPrefix", message));
            fields.chain(class).chain(prefixes).collect()
        }
        Err(DecodeError::UnknownKind { api_version, kind }) => {
            let text = |key: &str| sanitize(value["metadata"][key].as_str().unwrap_or("default"), 253);
            let id = format!("{}/{}", sanitize(&kind, 64), NamespacedName::new(text("namespace"), text("name")));
            Vec::from_iter(kinds::describe_typo(&api_version, &kind).map(|message| typo(&id, "UnknownKind", message)))
        }
        Err(DecodeError::Invalid { .. }) => Vec::new(),
    }
}

/// Describes the annotations whose prefix resembles the default one. Such a typo can switch off access control.
fn mistyped_prefixes(object: &Object) -> impl Iterator<Item = String> {
    let meant = ProxySettings::default().ingress.annotations_prefix;
    object.metadata().annotations.iter().filter_map(move |(key, _)| {
        let (prefix, name) = key.split_once('/')?;
        if prefix == meant {
            return None;
        }
        spelling::distance(prefix, &meant)?;
        Some(sanitize(&format!("annotation {key} is ignored; did you mean {meant}/{name}?"), 253))
    })
}

/// Describes a class that the input does not define. The object is not checked any further in that case.
fn unknown_class(object: &Object, cluster: &ClusterState, gateway_classes: &[&str]) -> Option<String> {
    let advice = |name: &str, known: Vec<&str>| match spelling::closest(name, known) {
        Some(meant) => format!("did you mean {meant}?"),
        None => "add the class to the input, or pass it to --ingress-class or --gateway-class".to_owned(),
    };
    match object {
        Object::Ingress(ingress) => {
            let class = ForeignClass::of(cluster, ingress).filter(|class| class.controller.is_none())?;
            let Some(name) = class.name else {
                return Some("spec.ingressClassName is not set, and no IngressClass is the default".to_owned());
            };
            let advice = advice(&name, class.ours.iter().map(String::as_str).collect());
            Some(format!("IngressClass \"{}\" does not exist; {advice}", sanitize(&name, 253)))
        }
        Object::Gateway(object) => {
            let GatewayObjectSpec::Gateway(gateway) = &object.spec else { return None };
            let known = gateway_classes.to_vec();
            let name = gateway.gateway_class_name.as_str();
            (!known.contains(&name))
                .then(|| format!("GatewayClass \"{}\" does not exist; {}", sanitize(name, 253), advice(name, known)))
        }
        _ => None,
    }
}

/// The fields of a custom resource.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
#[allow(dead_code, reason = "only the names of the fields matter")]
struct CustomResource<S> {
    api_version: String,
    kind: String,
    metadata: ObjectMeta,
    spec: S,
    status: Option<Value>,
}

/// Returns the paths of the fields that the object's API does not have.
fn unknown_fields(object: &Object, mut value: Value) -> Vec<String> {
    // Translation reports unknown settings, and unknown fields in the spec of a Gateway API object.
    if let (Object::ProxyFleet(_) | Object::FleetTemplate(_), Some(Value::Object(spec))) =
        (object, value.get_mut("spec"))
    {
        spec.remove("settings");
    }
    match object {
        Object::Ingress(_) => ignored_by::<Ingress>(value),
        Object::IngressClass(_) => ignored_by::<IngressClass>(value),
        Object::Service(_) => ignored_by::<Service>(value),
        Object::EndpointSlice(_) => ignored_by::<EndpointSlice>(value),
        Object::Secret(_) => {
            // Line breaks in base64 are valid, but would end the deserialization.
            value["data"] = Value::Null;
            ignored_by::<Secret>(value)
        }
        Object::ConfigMap(_) => ignored_by::<ConfigMap>(value),
        Object::Namespace(_) => ignored_by::<Namespace>(value),
        Object::ProxyFleet(_) => ignored_by::<CustomResource<ProxyFleetSpec>>(value),
        Object::FleetTemplate(_) => ignored_by::<CustomResource<FleetTemplateSpec>>(value),
        Object::Gateway(_) => ignored_by::<CustomResource<Value>>(value),
    }
}

fn ignored_by<T: DeserializeOwned>(value: Value) -> Vec<String> {
    let mut fields = Vec::new();
    // The error is dropped because it may quote a Secret. It can only concern a field that translation does not read.
    let _: Result<T, _> = serde_ignored::deserialize(value, |path| {
        fields.push(field_path(&path).trim_start_matches('.').to_owned());
    });
    fields
}

fn field_path(path: &Path<'_>) -> String {
    match path {
        Path::Root => String::new(),
        Path::Seq { parent, index } => format!("{}[{index}]", field_path(parent)),
        Path::Map { parent, key } => format!("{}.{}", field_path(parent), sanitize(key, 64)),
        Path::Some { parent } | Path::NewtypeStruct { parent } | Path::NewtypeVariant { parent } => field_path(parent),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn messages(api_version: &str, kind: &str, rest: &str) -> Vec<String> {
        let text = format!("{{apiVersion: {api_version}, kind: {kind}, metadata: {{name: a}}, {rest}}}");
        let value = manifests::values(text.as_bytes()).remove(0).unwrap();
        assert!(!matches!(Object::from_value(value.clone()), Err(DecodeError::Invalid { .. })), "{text}");
        let cluster = ClusterState::new(translate::Settings::local(80, 443));
        find("a.yaml", value, &cluster, &gateway_classes(&cluster)).into_iter().map(|typo| typo.message).collect()
    }

    #[test]
    fn unknown_fields_are_reported_but_fields_that_translation_does_not_read_are_not() {
        for (api_version, kind, rest, field) in [
            (
                "networking.k8s.io/v1",
                "Ingress",
                "spec: {ingressClassName: nginx, rules: [{host: a.test}], tls: [{secretname: a}]}, status: {}",
                "spec.tls[0].secretname",
            ),
            ("v1", "Service", "spec: {selector: {a: b}, ports: [{port: 80, target: 1}]}", "spec.ports[0].target"),
            ("v1", "Secret", r#"data: {a: "YW\nJj"}, immutable: true, stringdata: {}"#, "stringdata"),
            (
                "scalws.io/v1alpha1",
                "ProxyFleet",
                "spec: {workload: {kind: Deployment, name: a}, address: [], settings: {limitstatus: 1}}",
                "spec.address",
            ),
            ("gateway.networking.k8s.io/v1", "HTTPRoute", "spec: {}, status: {parents: []}, rules: []", "rules"),
        ] {
            assert_eq!(messages(api_version, kind, rest), [format!("{field}: unknown field")]);
        }
    }

    #[test]
    fn mistyped_kinds_are_reported_but_those_of_other_projects_are_not() {
        for (api_version, kind, meant) in [
            ("networking.k8s.io/v1", "Ingres", Some("networking.k8s.io/v1 Ingress?")),
            ("v1", "Ingress", Some("networking.k8s.io/v1 Ingress?")),
            ("networking.k8.io/v1", "Ingress", Some("networking.k8s.io/v1 Ingress?")),
            ("v1", "service", Some("v1 Service?")),
            ("v1", "ServiceAccount", None),
            ("apps/v1", "Deployment", None),
            ("networking.istio.io/v1", "Gateway", None),
            ("serving.knative.dev/v1", "Service", None),
        ] {
            let found = messages(api_version, kind, "spec: {}");
            assert_eq!(found.first().and_then(|it| it.split("did you mean ").nth(1)), meant, "{api_version} {kind}");
        }
    }

    #[test]
    fn undefined_classes_are_reported() {
        let ingress = |class: &str| {
            messages("networking.k8s.io/v1", "Ingress", &format!("spec: {{rules: [{{host: a.test}}], {class}}}"))
        };
        assert_eq!(ingress("ingressClassName: ngnix"), [r#"IngressClass "ngnix" does not exist; did you mean nginx?"#]);
        assert!(ingress("ingressClassName: traefik")[0].contains("add the class to the input"));
        assert!(ingress("tls: []")[0].starts_with("spec.ingressClassName is not set"));
        let gateway = |class: &str| {
            let spec = format!("spec: {{gatewayClassName: {class}, listeners: []}}");
            messages("gateway.networking.k8s.io/v1", "Gateway", &spec)
        };
        assert_eq!(gateway("scalsw"), [r#"GatewayClass "scalsw" does not exist; did you mean scalws?"#]);
        assert!(gateway("scalws").is_empty());
    }
}
