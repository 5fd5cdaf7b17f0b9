//! Decoding turns JSON into objects and rejects what the API server would reject.

use std::collections::BTreeMap;

use base64::Engine as _;
use serde::de::DeserializeOwned;
use serde_json::Value;
use zeroize::Zeroize;

use super::gateway::RawObject;
use super::nulls::{fill_in_nulls, remove_nulls};
use super::type_error::{self, TypeError};
use super::validate::{self, Fault};
use super::{
    BadSetting, DecodedRoutePolicy, FleetTemplate, GatewayObject, GatewayObjectSpec, NamespacedName, Object,
    ObjectKind, ObjectMeta, PolicyTarget, ProxyFleet, RoutePolicySpec, Secret, SecretBytes,
};

/// An error from [`Object::from_value`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The kind is not used by translation, and can be ignored.
    #[error("{api_version} {kind} is not supported")]
    UnknownKind {
        /// The API group and version.
        api_version: String,
        /// The kind.
        kind: String,
    },
    /// The API server would reject the object.
    #[error("{object}: {field}: {value}: {why}")]
    Invalid {
        /// `Kind/namespace/name`, as far as known.
        object: String,
        /// The path of the field.
        field: String,
        /// The value, shortened; never a value of a Secret.
        value: String,
        /// The problem and how to fix it.
        why: String,
    },
}

/// The annotation in which `kubectl apply` stores a copy of the whole object, including Secret data.
pub const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Truncates untrusted text and escapes control characters for terminals and logs.
fn shown(text: &str, characters: usize) -> String {
    let mut out = String::new();
    for c in text.chars().take(characters) {
        if c.is_control() { out.extend(c.escape_default()) } else { out.push(c) }
    }
    out
}

pub(super) fn decode(mut value: Value) -> Result<Object, DecodeError> {
    let text = |value: &Value, key: &str| value.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
    let kind = text(&value, "kind");
    let api_version = text(&value, "apiVersion");
    let fail = |object: &str, (field, value, why): Fault| DecodeError::Invalid {
        object: shown(object, 600),
        field: shown(&field, 600),
        value: shown(&value, 200),
        why,
    };
    if kind.is_empty() || api_version.is_empty() {
        let field = if kind.is_empty() { "kind" } else { "apiVersion" };
        let why = "every object must have an apiVersion and a kind";
        return Err(fail("(unknown)", (field.to_owned(), "not set".to_owned(), why.to_owned())));
    }
    let Some(kind) = ObjectKind::parse(&kind) else {
        return Err(DecodeError::UnknownKind { api_version, kind });
    };
    let group = |v: &str| v.rsplit_once('/').map_or(String::new(), |(g, _)| g.to_owned());
    let versions = kind.api_versions();
    let wanted = versions[0];
    if !versions.contains(&api_version.as_str()) {
        // An old version such as networking.k8s.io/v1beta1 is an error. The same name in another group is another kind.
        if group(&api_version) == group(wanted) || (kind == ObjectKind::Ingress && group(&api_version) == "extensions")
        {
            let name = value.pointer("/metadata/name").and_then(Value::as_str).unwrap_or("(unnamed)").to_owned();
            let why = format!("this API version is no longer served; use {wanted}");
            return Err(fail(&format!("{kind}/{name}"), ("apiVersion".to_owned(), api_version, why)));
        }
        return Err(DecodeError::UnknownKind { api_version, kind: kind.to_string() });
    }
    let name = prepare_metadata(&mut value, kind.is_namespaced());
    let fail = |fault| fail(&format!("{kind}/{name}"), fault);
    check_name_types(&value["metadata"]).map_err(fail)?;
    validate::metadata(kind, &name).map_err(fail)?;
    fill_in_nulls(&mut value);
    let decoded = match kind {
        ObjectKind::Ingress => typed(value).map(Object::Ingress),
        ObjectKind::IngressClass => typed(value).map(Object::IngressClass),
        ObjectKind::Service => typed(value).map(Object::Service),
        ObjectKind::EndpointSlice => typed(value).map(Object::EndpointSlice),
        ObjectKind::Secret => secret(value).map(Object::Secret),
        ObjectKind::ConfigMap => typed(value).map(Object::ConfigMap),
        ObjectKind::Namespace => typed(value).map(Object::Namespace),
        ObjectKind::ProxyFleet => {
            let bad_settings = bad_settings(&mut value);
            remove_nulls(&mut value);
            typed(value).map(|fleet| Object::ProxyFleet(Box::new(ProxyFleet { bad_settings, ..fleet })))
        }
        ObjectKind::ProxyFleetTemplate => {
            let bad_settings = bad_settings(&mut value);
            remove_nulls(&mut value);
            typed(value).map(|template| Object::FleetTemplate(FleetTemplate { bad_settings, ..template }))
        }
        ObjectKind::RoutePolicy => route_policy(value),
        ObjectKind::GatewayClass => gateway(value, GatewayObjectSpec::GatewayClass),
        ObjectKind::Gateway => gateway(value, GatewayObjectSpec::Gateway),
        ObjectKind::ListenerSet => gateway(value, GatewayObjectSpec::ListenerSet),
        ObjectKind::HttpRoute => gateway(value, GatewayObjectSpec::HttpRoute),
        ObjectKind::GrpcRoute => gateway(value, GatewayObjectSpec::GrpcRoute),
        ObjectKind::TlsRoute => gateway(value, GatewayObjectSpec::TlsRoute),
        ObjectKind::TcpRoute => gateway(value, GatewayObjectSpec::TcpRoute),
        ObjectKind::UdpRoute => gateway(value, GatewayObjectSpec::UdpRoute),
        ObjectKind::ReferenceGrant => gateway(value, GatewayObjectSpec::ReferenceGrant),
        ObjectKind::BackendTlsPolicy => gateway(value, GatewayObjectSpec::BackendTlsPolicy),
    };
    decoded.and_then(finish).map_err(fail)
}

/// Validates an object and drops what translation does not read.
fn finish(mut object: Object) -> Result<Object, Fault> {
    if let Object::EndpointSlice(slice) = &mut object {
        slice.read_labels();
    }
    match &object {
        Object::Ingress(o) => validate::ingress(o),
        Object::IngressClass(o) => validate::ingress_class(o),
        Object::Service(o) => validate::service(o),
        Object::EndpointSlice(o) => validate::endpoint_slice(o),
        Object::ProxyFleet(o) => validate::proxy_fleet(o),
        Object::Secret(_) | Object::ConfigMap(_) | Object::Namespace(_) => Ok(()),
        Object::FleetTemplate(_) | Object::Gateway(_) => Ok(()),
    }?;
    Ok(object)
}

/// Defaults the namespace as `kubectl` does, and returns the name.
fn prepare_metadata(value: &mut Value, namespaced: bool) -> NamespacedName {
    let [name, mut namespace] =
        ["name", "namespace"].map(|at| value["metadata"][at].as_str().unwrap_or_default().to_owned());
    if let Some(Value::Object(metadata)) = value.get_mut("metadata") {
        if !namespaced {
            namespace.clear();
            metadata.remove("namespace");
        } else if namespace.is_empty() && metadata.get("namespace").is_none_or(|n| n.is_null() || n == "") {
            namespace = "default".to_owned();
            metadata.insert("namespace".to_owned(), Value::String(namespace.clone()));
        }
    }
    NamespacedName::new(namespace, name)
}

/// Reports a name such as `2024`, which YAML reads as a number, before it would be reported as empty.
fn check_name_types(metadata: &Value) -> Result<(), Fault> {
    for field in ["name", "namespace"] {
        if let Err(error) = type_error::deserialize::<Option<String>>(&metadata[field]) {
            return Err((format!("metadata.{field}"), error.value, error.why));
        }
    }
    Ok(())
}

fn typed<T: DeserializeOwned>(value: Value) -> Result<T, Fault> {
    type_error::deserialize(&value).map_err(|error| (error.field, error.value, error.why))
}

/// Tolerates invalid settings, because failing would remove the fleet or keep an older, more permissive version.
fn bad_settings(value: &mut Value) -> Box<[BadSetting]> {
    let mut bad = value.pointer_mut("/spec/settings").map(super::remove_bad_settings).unwrap_or_default();
    bad.extend(super::settings_check::misplaced_settings(&value["spec"]));
    bad.into()
}

fn gateway<S: DeserializeOwned>(mut value: Value, wrap: fn(S) -> GatewayObjectSpec) -> Result<Object, Fault> {
    if let Some(spec) = value.get_mut("spec") {
        remove_nulls(spec);
    }
    typed::<RawObject<S>>(value).map(|whole| Object::Gateway(whole.object(wrap)))
}

/// Tolerates an invalid spec, because failing would leave the targets unprotected or keep an older version.
fn route_policy(mut value: Value) -> Result<Object, Fault> {
    let metadata: ObjectMeta = typed(value["metadata"].clone()).map_err(|(f, v, w)| (format!("metadata.{f}"), v, w))?;
    remove_nulls(&mut value);
    let bytes = value["spec"].to_string().len();
    // Older policies of the Gateway API have the singular. It stays an unknown field, which then closes its target.
    if let Some(spec) =
        value.get_mut("spec").and_then(Value::as_object_mut).filter(|spec| !spec.contains_key("targetRefs"))
        && let Some(singular) = spec.get("targetRef").cloned()
    {
        spec.insert("targetRefs".to_owned(), if singular.is_array() { singular } else { vec![singular].into() });
    }
    let targets = value["spec"]["targetRefs"].as_array().into_iter().flatten().map(|target| {
        let text = |field: &str| target[field].as_str().map(str::to_owned);
        let [group, kind, name] = ["group", "kind", "name"].map(|field| text(field).unwrap_or_default());
        PolicyTarget { group, kind, name, section_name: text("sectionName") }
    });
    let only_targets = RoutePolicySpec { target_refs: targets.collect(), ..RoutePolicySpec::default() };
    let wrap = |spec, fault| GatewayObjectSpec::RoutePolicy(Box::new(DecodedRoutePolicy { spec, bytes, fault }));
    let mut fault = None;
    if bytes <= DecodedRoutePolicy::BYTES_MAX {
        match type_error::deserialize::<RawObject<RoutePolicySpec>>(&value) {
            Ok(whole) => return Ok(Object::Gateway(whole.object(|spec| wrap(spec, None)))),
            Err(error) => fault = Some(policy_fault(error)),
        }
    }
    Ok(Object::Gateway(GatewayObject { metadata, spec: wrap(only_targets, fault), unknown: Box::default() }))
}

/// Returns the field and the message for the status of a policy, which others than its owner can read.
fn policy_fault(TypeError { field, value, may_be_credential, why }: TypeError) -> (String, String) {
    let message = if may_be_credential { why } else { format!("{}: {why}", shown(&value, 200)) };
    (shown(&field, 600), message)
}

/// Decodes a Secret without serde, so that values are zeroized and never appear in errors.
fn secret(mut value: Value) -> Result<Secret, Fault> {
    let hidden = || "(not shown)".to_owned();
    let mut data = BTreeMap::new();
    // As in the API server, `stringData` overrides `data`.
    for (field, encoded) in [("data", true), ("stringData", false)] {
        let values = match value.get_mut(field).map(Value::take) {
            None | Some(Value::Null) => continue,
            Some(Value::Object(values)) => values,
            Some(_) => {
                return Err((field.to_owned(), hidden(), "expected a mapping of `name: value` lines".to_owned()));
            }
        };
        for (key, entry) in values {
            let mut text = match entry {
                Value::String(text) => text,
                Value::Null => String::new(),
                _ => {
                    return Err((format!("{field}.{key}"), hidden(), "expected a string; put it in quotes".to_owned()));
                }
            };
            let bytes = if encoded {
                // The API server accepts line breaks in base64.
                let mut joined: String = text.chars().filter(|c| !matches!(c, '\n' | '\r')).collect();
                let bytes = base64::engine::general_purpose::STANDARD.decode(&joined);
                joined.zeroize();
                text.zeroize();
                let why = "must be base64; put plain text in stringData";
                bytes.map_err(|_| (format!("{field}.{key}"), hidden(), why.to_owned()))?
            } else {
                text.into_bytes()
            };
            data.insert(key, SecretBytes::new(bytes));
        }
    }
    let all = data.len();
    let read = |(key, bytes): &(String, SecretBytes)| {
        Secret::VALUES.contains(&key.as_str()) || config::password::is_supported_hash(bytes.as_slice().trim_ascii())
    };
    let data: BTreeMap<_, _> = data.into_iter().filter(read).collect();
    let metadata: Value = value.get_mut("metadata").map(Value::take).unwrap_or_default();
    // Wrong indentation can move the data into the metadata.
    let metadata: ObjectMeta =
        typed(metadata).map_err(|(field, _, why)| (format!("metadata.{field}"), hidden(), why))?;
    Ok(Secret { metadata, other_values: all - data.len(), data, dropped_bytes: None })
}
