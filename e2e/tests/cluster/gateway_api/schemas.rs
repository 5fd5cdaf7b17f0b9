//! Our types must have exactly the fields of the CRD schemas. A missing field would make a valid rule answer 500, and a
//! misspelled one would never be set.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, bail, ensure};
use e2e::cluster::gateway_api_crds;
use gateway_types::{
    BackendTlsPolicySpec, GatewayClassSpec, GatewaySpec, GrpcRouteSpec, HttpRouteSpec, ListenerSetSpec,
    ReferenceGrantSpec, StreamRouteSpec, TlsRouteSpec,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use translate::Object;

use super::fields::{self, Field};

const BUNDLES: [&str; 4] = ["v1.6.3/standard", "v1.6.3/experimental", "v1.7.0/standard", "v1.7.0/experimental"];

/// Returns a value with every field of `schema`. No value is a default, and integers are at their maximum.
fn example(schema: &Value) -> Result<Value> {
    Ok(match schema["type"].as_str() {
        Some("object") => match schema["properties"].as_object() {
            Some(fields) => {
                let fields = fields.iter().map(|(name, schema)| Ok((name.clone(), example(schema)?)));
                Value::Object(fields.collect::<Result<_>>()?)
            }
            None => json!({ "key": example(&schema["additionalProperties"])? }),
        },
        Some("array") => json!([example(&schema["items"])?]),
        _ if schema["enum"].is_array() => schema["enum"][0].clone(),
        Some("integer") => schema.get("maximum").cloned().unwrap_or(json!(1)),
        Some("string") => json!("text"),
        Some("boolean") => json!(true),
        _ => bail!("unsupported schema: {schema}"),
    })
}

/// Returns the JSON pointer and value of each scalar.
fn scalars(pointer: &str, value: &Value) -> Vec<(String, Value)> {
    let below = |segment: &dyn std::fmt::Display, value| scalars(&format!("{pointer}/{segment}"), value);
    match value {
        Value::Object(fields) => fields.iter().flat_map(|(name, value)| below(name, value)).collect(),
        Value::Array(items) => items.iter().enumerate().flat_map(|(index, value)| below(&index, value)).collect(),
        _ => vec![(pointer.to_owned(), value.clone())],
    }
}

/// Checks that `T` keeps every field of one CRD in every bundle. Returns the fields of `T`, and whether a schema has
/// each.
fn compare<T: Serialize + DeserializeOwned>(crds: &[(&str, Value)], kind: &str) -> Result<Vec<(Field, bool)>> {
    let mut specs = Vec::new();
    for (bundle, crd) in crds.iter().filter(|(_, crd)| crd["spec"]["names"]["kind"] == kind) {
        for version in crd["spec"]["versions"].as_array().context("no versions")? {
            let (true, Some(name)) = (version["served"] == true, version["name"].as_str()) else { continue };
            let at = format!("{kind} {name} of {bundle}");
            let spec = example(&version["schema"]["openAPIV3Schema"]["properties"]["spec"]).context(at.clone())?;
            let mut object = json!({
                "apiVersion": format!("{}/{name}", gateway_types::GROUP), "kind": kind,
                "metadata": { "name": "example" }, "spec": spec,
            });
            if crd["spec"]["scope"] == "Namespaced" {
                object["metadata"]["namespace"] = json!("team");
            }
            let Object::Gateway(decoded) = Object::from_value(object).context(at.clone())? else {
                bail!("{at} is not a Gateway API object")
            };
            ensure!(decoded.unknown.is_empty(), "{at} has fields that we do not know: {:?}", decoded.unknown);
            let ours = serde_json::to_value(serde_json::from_value::<T>(spec.clone())?)?;
            for (pointer, value) in scalars("", &spec) {
                ensure!(ours.pointer(&pointer) == Some(&value), "{at} loses {pointer}");
            }
            specs.push(spec);
        }
    }
    ensure!(specs.len() >= BUNDLES.len(), "a bundle lacks {kind}");
    let is_defined = |pointer: &str| specs.iter().any(|spec| spec.pointer(pointer).is_some());
    Ok(fields::of::<T>()?.into_iter().map(|field| (field.clone(), is_defined(&field.1))).collect())
}

#[test]
fn our_types_have_exactly_the_fields_of_the_crds() -> Result<()> {
    let mut crds = Vec::new();
    for bundle in BUNDLES {
        let Some(dir) = gateway_api_crds("our types against the CRD schemas", bundle) else { return Ok(()) };
        for entry in fs::read_dir(dir)? {
            let documents: Vec<Value> = serde_saphyr::from_multiple(&fs::read_to_string(entry?.path())?)?;
            crds.extend(documents.into_iter().map(|document| (bundle, document)));
        }
    }
    let fields = [
        compare::<GatewayClassSpec>(&crds, "GatewayClass")?,
        compare::<GatewaySpec>(&crds, "Gateway")?,
        compare::<ListenerSetSpec>(&crds, "ListenerSet")?,
        compare::<HttpRouteSpec>(&crds, "HTTPRoute")?,
        compare::<GrpcRouteSpec>(&crds, "GRPCRoute")?,
        compare::<TlsRouteSpec>(&crds, "TLSRoute")?,
        compare::<StreamRouteSpec>(&crds, "TCPRoute")?,
        compare::<StreamRouteSpec>(&crds, "UDPRoute")?,
        compare::<ReferenceGrantSpec>(&crds, "ReferenceGrant")?,
        compare::<BackendTlsPolicySpec>(&crds, "BackendTLSPolicy")?,
    ]
    .concat();
    // Kinds share structs, so a field needs a schema in only one of the places that use it.
    let defined: BTreeSet<_> = fields.iter().filter(|(_, defined)| *defined).map(|((name, _), _)| name).collect();
    let invented: Vec<_> = fields.iter().map(|(field, _)| field).filter(|(name, _)| !defined.contains(name)).collect();
    ensure!(invented.is_empty(), "no schema has these fields: {invented:?}");
    ensure!(defined.contains(&"Fraction.denominator".to_owned()), "nested fields were not recorded");
    Ok(())
}
