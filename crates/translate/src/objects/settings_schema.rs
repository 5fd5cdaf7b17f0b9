//! These schemas constrain fleet settings beyond their Rust types; each CEL rule has a Rust equivalent.

use config::Network;
use config::text::changeable_header;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde_json::{Value, json};

/// The maximum length of a list of networks.
pub(super) const NETWORKS_MAX: usize = 4096;
/// A DNS label (RFC 1123 section 2.1).
pub(super) const LABEL: &str = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$";
/// A DNS name in lower case.
pub(super) const SUBDOMAIN: &str = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$";
/// The name of an object, with an optional `namespace/` in front.
pub(super) const REFERENCE: &str =
    "^([a-z0-9]([-a-z0-9]*[a-z0-9])?/)?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$";
/// The name of a header.
pub(super) const HEADER: &str = "^[-A-Za-z0-9_.]+$";
/// An HTTP or HTTPS URL without whitespace.
pub(super) const URL: &str = "^(https?|[$]scheme)://[!-~]+$";

/// A rule that an API server checks in CEL.
pub(super) struct Rule {
    pub(super) message: &'static str,
    /// The equivalent check for manifests that bypass the API server.
    pub(super) holds: fn(&Value) -> bool,
}

const NETWORK: Rule = Rule {
    message: "must be a CIDR such as 10.0.0.0/8, or an IP address",
    holds: |value| value.as_str().is_some_and(|text| text.parse::<Network>().is_ok()),
};
const NAME: Rule = Rule {
    message: "must be a header name, excluding reserved headers such as Host and Connection",
    holds: |value| value.as_str().is_some_and(is_changeable),
};
const NAMES: Rule = Rule {
    message: "each key must be a header name, excluding reserved headers such as Host and Connection",
    holds: |value| value.as_object().is_some_and(|headers| headers.keys().all(|name| is_changeable(name))),
};
const ASSIGNMENT: Rule = Rule {
    message: "must have either domain or host, and namespaces or namespaceSelector",
    holds: |value| {
        let has = |field| !value[field].is_null();
        has("domain") != has("host") && (has("namespaces") || has("namespaceSelector"))
    },
};
const VALUES: Rule = Rule {
    message: "must have values for In and NotIn, and none for Exists and DoesNotExist",
    holds: |value| matches!(value["operator"].as_str(), Some("In" | "NotIn")) != value["values"][0].is_null(),
};
const REQUIREMENT: Rule = Rule {
    message: "must have either domain or gateway",
    holds: |value| value["domain"].is_null() != value["gateway"].is_null(),
};
const HOPS: Rule = Rule {
    message: "must have trustedProxies if it has trustedHops; list the load balancer, or 0.0.0.0/0 and ::/0 for any peer",
    holds: |value| value["trustedHops"].as_u64().unwrap_or(0) == 0 || !value["trustedProxies"][0].is_null(),
};

/// All rules. A schema identifies a rule by its message.
pub(super) const RULES: [Rule; 7] = [HOPS, NETWORK, NAME, NAMES, ASSIGNMENT, VALUES, REQUIREMENT];

fn is_changeable(name: &str) -> bool {
    name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
        && changeable_header(&name.to_ascii_lowercase()).is_ok()
}

/// [`is_changeable`] in CEL.
fn changeable(name: &str) -> String {
    let own = "connection|content-length|expect|host|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings";
    format!("{name}.matches('^[-A-Za-z0-9_.]{{1,256}}$') && !{name}.matches('^(?i)({own})$')")
}

pub(super) fn hops_rule() -> Value {
    let rule =
        "!has(self.trustedHops) || self.trustedHops == 0 || has(self.trustedProxies) && size(self.trustedProxies) > 0";
    json!([{ "rule": rule, "message": HOPS.message }])
}

fn list(items_max: usize, items: Value) -> Schema {
    json_schema!({ "type": "array", "maxItems": items_max, "items": items })
}

fn ruled_text(length_max: usize, cel: &str, rule: &Rule) -> Value {
    json!({ "type": "string", "maxLength": length_max, "x-kubernetes-validations": [{ "rule": cel, "message": rule.message }] })
}

pub(super) fn networks(_: &mut SchemaGenerator) -> Schema {
    list(NETWORKS_MAX, ruled_text(49, "isCIDR(self) || isIP(self)", &NETWORK))
}

pub(super) fn header_names(_: &mut SchemaGenerator) -> Schema {
    list(64, ruled_text(256, &changeable("self"), &NAME))
}

/// Allows visible ASCII (RFC 9110 section 5.5). The bounds keep a listener within the resource size limit.
pub(super) fn header_values(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 32,
        "additionalProperties": { "type": "string", "maxLength": 4096, "pattern": "^([!-~]([ -~]*[!-~])?)?$" },
        "x-kubernetes-validations": [{ "rule": format!("self.all(k, {})", changeable("k")), "message": NAMES.message }],
    })
}

pub(super) fn paths(_: &mut SchemaGenerator) -> Schema {
    list(64, json!({ "type": "string", "maxLength": 1024, "pattern": "^/[!-~]*$" }))
}

/// CEL cannot tell whether a regex compiles, so only the webhook and the controller check that.
pub(super) fn regexes(_: &mut SchemaGenerator) -> Schema {
    list(256, json!({ "type": "string", "minLength": 1, "maxLength": 1024 }))
}

/// Lowercase media types without parameters (RFC 6838 section 4.2), or `*`.
pub(super) fn media_types(_: &mut SchemaGenerator) -> Schema {
    let item = json!({ "type": "string", "maxLength": 128, "pattern": "^([*]|[-+._a-z0-9]+/[-+._a-z0-9]+)$" });
    json_schema!({ "type": "array", "minItems": 1, "maxItems": 64, "items": item })
}

pub(super) fn namespaces(_: &mut SchemaGenerator) -> Schema {
    list(4096, json!({ "type": "string", "maxLength": 63, "pattern": "^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$" }))
}

/// Returns a string that is `*`, or a DNS name after what `prefix` matches.
fn domain(prefix: &str, description: &str) -> Value {
    let pattern = format!("^([*]|{prefix}{})$", SUBDOMAIN.trim_matches(['^', '$']));
    json!({ "type": "string", "maxLength": 253, "pattern": pattern, "description": description })
}

fn described(mut schema: Value, description: &str) -> Value {
    schema["description"] = json!(description);
    schema
}

fn ruled_object(properties: Value, required: &[&str], cel: &str, rule: &Rule) -> Value {
    let rules = json!([{ "rule": cel, "message": rule.message }]);
    let mut object = json!({ "type": "object", "properties": properties, "x-kubernetes-validations": rules });
    if !required.is_empty() {
        object["required"] = json!(required);
    }
    object
}

pub(super) fn domain_assignments(generator: &mut SchemaGenerator) -> Schema {
    let text = json!({ "type": "string", "maxLength": 317 });
    let operator = json!({ "type": "string", "maxLength": 12, "enum": ["In", "NotIn", "Exists", "DoesNotExist"] });
    let properties = json!({
        "key": described(text.clone(), "The key of the label."),
        "operator": described(operator, "How the label relates to the values."),
        "values": described(list(256, text.clone()).to_value(), "The values for In and NotIn."),
    });
    let labels = json!({ "type": "object", "minProperties": 1, "maxProperties": 64, "additionalProperties": text });
    let cel = "(self.operator == 'In' || self.operator == 'NotIn') == (has(self.values) && size(self.values) > 0)";
    let requirement = ruled_object(properties, &["key", "operator"], cel, &VALUES);
    let requirements = json!({ "type": "array", "minItems": 1, "maxItems": 8, "items": requirement });
    // An API server drops a misspelled field, and an empty selector would match every namespace.
    let selector = json!({
        "type": "object",
        "description": "Selects further namespaces by their labels.",
        "minProperties": 1,
        "properties": {
            "matchLabels": described(labels, "Labels that must have these values."),
            "matchExpressions": described(requirements, "Further requirements."),
        },
    });
    let properties = json!({
        "domain": domain("", "A name such as example.com with everything below it, or `*` for all hosts."),
        "host": domain("([*][.])?", "One name, one wildcard such as *.example.com, or `*` for the catch-all."),
        "namespaces": described(namespaces(generator).to_value(), "The namespaces that may own it; `*` matches all."),
        "namespaceSelector": selector,
    });
    let cel = "has(self.domain) != has(self.host) && (has(self.namespaces) || has(self.namespaceSelector))";
    list(10_000, ruled_object(properties, &[], cel, &ASSIGNMENT))
}

pub(super) fn required_policies(_: &mut SchemaGenerator) -> Schema {
    let pattern = format!("{}/{}", LABEL.trim_end_matches('$'), SUBDOMAIN.trim_start_matches('^'));
    let reference =
        |description| json!({ "type": "string", "maxLength": 317, "pattern": pattern, "description": description });
    let properties = json!({
        "policy": reference("The RoutePolicy, as NAMESPACE/NAME."),
        "domain": domain("", "A name such as example.com with everything below it, or `*` for all hosts."),
        "gateway": reference("A Gateway, as NAMESPACE/NAME."),
    });
    list(256, ruled_object(properties, &["policy"], "has(self.domain) != has(self.gateway)", &REQUIREMENT))
}

pub(super) fn subrequest_targets(_: &mut SchemaGenerator) -> Schema {
    list(256, json!({ "type": "string", "maxLength": 253, "pattern": "^[-_.:a-z0-9]+(/([*]|[-a-z0-9]+))?$" }))
}

pub(super) fn retry_conditions(_: &mut SchemaGenerator) -> Schema {
    let words = "error timeout invalid_header non_idempotent off http_403 http_404 http_429 http_500 http_502 \
         http_503 http_504";
    let words: Vec<&str> = words.split(' ').collect();
    json_schema!({ "type": "array", "minItems": 1, "maxItems": words.len(), "items": { "type": "string", "enum": words } })
}
