//! The CustomResourceDefinitions are generated from the Rust types.

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use super::proxy_fleet::{GROUP, ProxyFleetSpec, ProxyFleetStatus, VERSION};
use super::{FleetTemplateSpec, RoutePolicySpec};

/// The description in `kubectl explain proxyfleet`.
const DESCRIPTION: &str = "ProxyFleet declares a set of proxy pods that share one configuration. It serves no routes \
                           until an IngressClass or GatewayClass references it in its parameters.";

/// The description in `kubectl explain proxyfleettemplate`.
const TEMPLATE_DESCRIPTION: &str = "ProxyFleetTemplate gives each Gateway of a GatewayClass its own proxies. It has no \
                                    effect until a GatewayClass or a Gateway references it in its parameters.";

/// The description in `kubectl explain routepolicy`.
const POLICY_DESCRIPTION: &str = "RoutePolicy adds access control, header changes and fixed responses to the Ingresses \
                                  and Gateway API routes of its namespace.";

/// The columns of `kubectl get proxyfleets`: name, type, path.
const COLUMNS: [(&str, &str, &str); 8] = [
    ("AGENTS", "integer", ".status.agents"),
    ("CURRENT", "integer", ".status.current"),
    ("GENERATION", "integer", ".status.generation"),
    ("LAG", "number", ".status.lagSeconds"),
    ("NOTLIVE", "integer", ".status.notLive"),
    ("STUCK", "string", ".status.stuck"),
    ("CONFIRMED", "date", ".status.lastConfirmedTime"),
    ("AGE", "date", ".metadata.creationTimestamp"),
];

/// Returns the CustomResourceDefinition of ProxyFleet.
pub fn fleet_definition() -> Value {
    let mut definition = definition("ProxyFleet", "pf", DESCRIPTION, schema::<ProxyFleetSpec>());
    let version = &mut definition["spec"]["versions"][0];
    version["subresources"] = json!({ "status": {} });
    let columns = COLUMNS.map(|(name, kind, path)| json!({ "name": name, "type": kind, "jsonPath": path }));
    version["additionalPrinterColumns"] = json!(columns);
    version["schema"]["openAPIV3Schema"]["properties"]["status"] =
        with_unobserved_default(schema::<ProxyFleetStatus>());
    definition
}

/// Returns the CustomResourceDefinition of ProxyFleetTemplate.
pub fn fleet_template_definition() -> Value {
    definition("ProxyFleetTemplate", "pft", TEMPLATE_DESCRIPTION, schema::<FleetTemplateSpec>())
}

/// Returns the CustomResourceDefinition of RoutePolicy.
pub fn route_policy_definition() -> Value {
    let mut spec = schema::<RoutePolicySpec>();
    preserve_unknown_fields(&mut spec);
    let mut definition = definition("RoutePolicy", "rpol", POLICY_DESCRIPTION, spec);
    let version = &mut definition["spec"]["versions"][0];
    version["subresources"] = json!({ "status": {} });
    version["additionalPrinterColumns"] = json!([
        { "name": "ACCEPTED", "type": "string", "jsonPath": ".status.conditions[?(@.type==\"Accepted\")].status" },
        { "name": "REASON", "type": "string", "jsonPath": ".status.conditions[?(@.type==\"Accepted\")].reason" },
        { "name": "READY", "type": "string", "jsonPath": ".status.conditions[?(@.type==\"Ready\")].status" },
        { "name": "AGE", "type": "date", "jsonPath": ".metadata.creationTimestamp" },
    ]);
    let mut of_fleet = schema::<ProxyFleetStatus>()["properties"].take();
    let conditions = |description: &str| {
        let mut conditions = of_fleet["conditions"].clone();
        conditions["description"] = description.into();
        conditions
    };
    let text = |description: &str| json!({ "type": "string", "description": description });
    let reference = json!({
        "group": text("The API group."),
        "kind": text("The kind."),
        "namespace": text("The namespace."),
        "name": text("The name."),
        "sectionName": text("The listener or rule."),
    });
    let ancestor = json!({
        "ancestorRef": { "type": "object", "description": "The target.", "properties": reference },
        "controllerName": text("The controller that wrote this entry."),
        "conditions": conditions("Accepted."),
    });
    let properties = json!({
        "conditions": conditions("Accepted, ResolvedRefs and Ready. What one fleet refuses is reported on the routes."),
        "ancestors": {
            "type": "array", "maxItems": 16, "description": "The status for each of targetRefs (GEP-713).",
            "items": { "type": "object", "properties": ancestor },
        },
        "observedGeneration": of_fleet["observedGeneration"].take(),
    });
    version["schema"]["openAPIV3Schema"]["properties"]["status"] =
        with_unobserved_default(json!({ "type": "object", "description": "The status.", "properties": properties }));
    definition["metadata"]["labels"] = json!({ "gateway.networking.k8s.io/policy": "Inherited" });
    definition
}

/// kstatus takes an object without a status for current.
fn with_unobserved_default(mut status: Value) -> Value {
    status["default"] = json!({ "observedGeneration": -1 });
    status
}

/// Otherwise the API server would drop a misspelled `basicAuth`, and the policy would admit every request.
fn preserve_unknown_fields(schema: &mut Value) {
    if schema["type"] == "object" {
        schema["x-kubernetes-preserve-unknown-fields"] = true.into();
    }
    schema.get_mut("items").into_iter().for_each(preserve_unknown_fields);
    let properties = schema.get_mut("properties").and_then(Value::as_object_mut);
    properties.into_iter().flat_map(Map::values_mut).for_each(preserve_unknown_fields);
}

fn definition(kind: &str, short_name: &str, description: &str, spec: Value) -> Value {
    let singular = kind.to_ascii_lowercase();
    let plural = singular.strip_suffix('y').map_or_else(|| format!("{singular}s"), |stem| format!("{stem}ies"));
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {
            "name": format!("{plural}.{GROUP}"),
            // Deleting a CRD deletes its objects, and routes would lose their policies.
            "annotations": { "helm.sh/resource-policy": "keep", "argocd.argoproj.io/sync-options": "Delete=false" },
        },
        "spec": {
            "group": GROUP,
            "scope": "Namespaced",
            "names": {
                "kind": kind,
                "listKind": format!("{kind}List"),
                "plural": plural,
                "singular": singular,
                "shortNames": [short_name],
                "categories": ["scalws"],
            },
            "versions": [{
                "name": VERSION,
                "served": true,
                "storage": true,
                "schema": { "openAPIV3Schema": {
                    "type": "object",
                    "description": description,
                    "required": ["spec"],
                    "properties": {
                        "apiVersion": { "type": "string" },
                        "kind": { "type": "string" },
                        "metadata": { "type": "object" },
                        "spec": spec,
                    },
                } },
            }],
        },
    })
}

/// Returns the OpenAPI schema of `spec.settings`.
pub fn settings_schema() -> Value {
    schema::<super::ProxySettings>()
}

fn schema<T: JsonSchema>() -> Value {
    let mut generator = SchemaSettings::openapi3()
        .with(|settings| {
            // A structural schema cannot contain `$ref`.
            settings.inline_subschemas = true;
            settings.meta_schema = None;
        })
        .into_generator();
    let mut schema = T::json_schema(&mut generator).to_value();
    make_structural(&mut schema);
    schema
}

/// Adapts a schema for a CRD. Defaults are removed because the API server would write them into objects.
fn make_structural(schema: &mut Value) {
    let Value::Object(fields) = schema else { return };
    for field in ["title", "default"] {
        fields.remove(field);
    }
    if let Some(Value::String(text)) = fields.get_mut("description") {
        // Undo the line wrapping of doc comments.
        *text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    }
    // The only integer formats of Kubernetes are int32 and int64, and YAML tools keep only 53 bits. The schemas of
    // 8-bit and 16-bit types have their own bounds.
    let signed = match fields.get("format").and_then(Value::as_str) {
        Some("int8" | "int16" | "uint8" | "uint16" | "uint32") => Some(("int32", i64::from(i32::MAX))),
        Some("int" | "int128" | "uint" | "uint64" | "uint128") => Some(("int64", 1 << 50)),
        _ => None,
    };
    if let Some((format, maximum)) = signed {
        fields.insert("format".to_owned(), format.into());
        fields.entry("maximum").or_insert(maximum.into());
    }
    for inner in ["items", "additionalProperties"] {
        fields.get_mut(inner).into_iter().for_each(make_structural);
    }
    let properties = fields.get_mut("properties").and_then(Value::as_object_mut);
    properties.into_iter().flat_map(Map::values_mut).for_each(make_structural);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the formats that the API server knows for a type. It warns about any other when the CRD is applied.
    fn known_formats(schema_type: &Value) -> &'static [&'static str] {
        match schema_type.as_str() {
            Some("integer") => &["int32", "int64"],
            Some("number") => &["float", "double"],
            Some("string") => &["byte", "cidr", "date", "date-time", "duration", "hostname", "ipv4", "ipv6", "uri"],
            _ => &[],
        }
    }

    /// Collects missing descriptions, unknown formats and violations of the rules for structural schemas.
    fn faults(schema: &Value, at: &str, out: &mut Vec<String>) {
        let fields = schema.as_object().unwrap();
        for field in ["$ref", "allOf", "anyOf", "oneOf", "not", "nullable", "default", "title"] {
            if fields.contains_key(field) && (at, field) != ("/status", "default") {
                out.push(format!("{at}: {field}"));
            }
        }
        if !fields.get("type").is_some_and(Value::is_string) && !fields.contains_key("x-kubernetes-int-or-string") {
            out.push(format!("{at}: no type"));
        }
        if let Some(format) = fields.get("format").and_then(Value::as_str)
            && !known_formats(&schema["type"]).contains(&format)
        {
            out.push(format!("{at}: unknown format {format}"));
        }
        if !fields.contains_key("description")
            && !["/apiVersion", "/kind", "/metadata"].contains(&at)
            && !at.ends_with("[]")
        {
            out.push(format!("{at}: no description"));
        }
        if fields.contains_key("properties") && fields.contains_key("additionalProperties") {
            out.push(format!("{at}: both properties and additionalProperties"));
        }
        if let Some(items) = fields.get("items").or(fields.get("additionalProperties")) {
            faults(items, &format!("{at}[]"), out);
        }
        for (name, property) in fields.get("properties").and_then(Value::as_object).into_iter().flatten() {
            faults(property, &format!("{at}/{name}"), out);
        }
    }

    #[test]
    fn the_schema_is_structural_and_describes_every_field() {
        let definition = fleet_definition();
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let mut found = Vec::new();
        faults(schema, "", &mut found);
        faults(&fleet_template_definition()["spec"]["versions"][0]["schema"]["openAPIV3Schema"], "", &mut found);
        faults(&route_policy_definition()["spec"]["versions"][0]["schema"]["openAPIV3Schema"], "", &mut found);
        assert!(found.is_empty(), "{found:#?}\n{schema:#}");
        let spec = &schema["properties"]["spec"];
        assert_eq!(spec["required"], json!(["workload"]));
        assert_eq!(
            spec["properties"]["workload"]["properties"]["kind"]["enum"],
            json!(["Deployment", "DaemonSet", "StatefulSet"])
        );
        let listener = &spec["properties"]["listeners"]["items"]["properties"];
        assert_eq!(listener["protocol"]["enum"], json!(["HTTP", "HTTPS"]));
        assert_eq!(listener["port"]["format"], json!("int32"));
    }

    #[test]
    fn every_integer_type_gets_a_format_that_kubernetes_knows() {
        let signed = [schema::<i8>(), schema::<i16>(), schema::<i32>(), schema::<i64>(), schema::<isize>()];
        let unsigned = [schema::<u8>(), schema::<u16>(), schema::<u32>(), schema::<u64>(), schema::<usize>()];
        let mut found = Vec::new();
        for integer in signed.iter().chain(&unsigned).chain(&[schema::<i128>(), schema::<u128>()]) {
            faults(integer, "[]", &mut found);
        }
        assert!(found.is_empty(), "{found:#?}");
        assert_eq!(schema::<u8>()["maximum"], json!(255));

        faults(&json!({ "type": "integer", "format": "uint8" }), "[]", &mut found);
        assert_eq!(found, ["[]: unknown format uint8"]);
    }

    #[test]
    fn every_column_shows_a_field_of_the_status_with_its_type() {
        let definition = fleet_definition();
        let version = &definition["spec"]["versions"][0];
        let status = &version["schema"]["openAPIV3Schema"]["properties"]["status"]["properties"];
        for (name, kind, path) in COLUMNS {
            if let Some(field) = path.strip_prefix(".status.") {
                let (key, value) = if kind == "date" { ("format", "date-time") } else { ("type", kind) };
                assert_eq!(status[field][key], json!(value), "{name}");
            }
        }
    }
}
