//! Finds the policies and annotations of other implementations that apply to an object that we serve.
//!
//! The proxies ignore them, so a route that they protect would be served without that protection. Policies are
//! recognized by their shape (GEP-713) and annotations by the words in their name, rather than by vendor.

use std::collections::{BTreeMap, BTreeSet};

use config::text::sanitize;
use gateway_types::{LabelRequirement, LabelSelector};
use serde::Deserialize;
use serde_json::Value;
use translate::ObjectKind;
use translate::objects::ProxySettings;

use crate::client::cluster::{list, text};
use crate::repository::group_of;

/// With the value `true`, nothing is reported for the annotated object. The prefix is not `scalws.io`, because the
/// controller rejects an Ingress with an unknown annotation of that prefix.
const ACKNOWLEDGED: &str = "lint.scalws.io/ignore-foreign-policy";
/// What to do about a finding.
pub(super) const FIX: &str = "replace it with a RoutePolicy (docs/guides/migrate-policies.md) and remove it, or \
                              annotate the object with lint.scalws.io/ignore-foreign-policy: \"true\"";

/// The fields of `spec` that hold one target or a list of them.
const TARGET_FIELDS: [&str; 3] = ["targetRef", "targetRefs", "targetSelectors"];
/// Istio's policies that select pods if they have no target, and so can apply to the pods of a Gateway.
const ISTIO_KINDS: [&str; 4] = ["AuthorizationPolicy", "RequestAuthentication", "EnvoyFilter", "WasmPlugin"];
/// Istio's default root namespace, whose policies apply to all namespaces.
const ISTIO_ROOT: &str = "istio-system";
/// The words in an annotation's name that configure access control, or attach an object that may.
const PROTECTIVE_WORDS: &str = "auth authentication authorization oauth oidc jwt mtls waf wafv2 modsecurity allowlist \
    allow-list whitelist denylist deny-list blacklist blocklist inbound-cidrs middlewares plugins plugin-config \
    policies backend-config tls-options security-groups snippet snippets";
/// Pomerium requires a login unless an annotation says otherwise, so any of its annotations is a sign of one.
const POMERIUM_PREFIX: &str = "ingress.pomerium.io";
/// The maximum number of targets that one message names.
const MAX_TARGETS: usize = 3;

/// The kind, namespace and name of an object.
type Key<'a> = (ObjectKind, &'a str, &'a str);

/// The objects that we serve.
pub(super) struct Served<'a> {
    /// A manifest is null if only a reference to the object is known.
    objects: BTreeMap<Key<'a>, &'a Value>,
    /// The annotation prefixes that the fleets read on an Ingress.
    prefixes: BTreeSet<String>,
}

impl<'a> Served<'a> {
    /// Looks up `references`, each `Kind/namespace/name`, in `manifests`, which should include the fleets.
    pub(super) fn new(references: &'a [String], manifests: impl IntoIterator<Item = &'a Value>) -> Served<'a> {
        let mut objects = BTreeMap::new();
        for reference in references {
            let [kind, namespace, name] = reference.split('/').collect::<Vec<_>>()[..] else { continue };
            let Some(kind) = ObjectKind::parse(kind).filter(|kind| is_target(*kind)) else { continue };
            objects.insert((kind, namespace, name), &Value::Null);
        }
        let mut prefixes = BTreeSet::from([ProxySettings::default().ingress.annotations_prefix]);
        for manifest in manifests {
            let Some(key) = key_of(manifest) else { continue };
            let spec = &manifest["spec"];
            prefixes.extend(spec["settings"]["ingress"]["annotationsPrefix"].as_str().map(str::to_owned));
            let Some(entry) = objects.get_mut(&key) else { continue };
            *entry = manifest;
            if let Some(class) = spec["gatewayClassName"].as_str() {
                objects.entry((ObjectKind::GatewayClass, "", class)).or_insert(&Value::Null);
            }
        }
        Served { objects, prefixes }
    }

    /// Describes what `object` configures for the served objects without effect.
    pub(super) fn find(&self, object: &Value) -> Vec<String> {
        if is_acknowledged(object) {
            return Vec::new();
        }
        match key_of(object) {
            Some(key) if self.objects.contains_key(&key) => self.foreign_annotations(key.0, object),
            Some(_) => Vec::new(),
            None => Vec::from_iter(self.describe_targets(object)),
        }
    }

    /// Describes the routes, Gateways and Ingresses that a foreign policy targets, and that are none of these objects.
    pub(super) fn unknown_targets(&self, policy: &Value) -> Vec<String> {
        if is_acknowledged(policy) || key_of(policy).is_some() {
            return Vec::new();
        }
        let home = policy["metadata"]["namespace"].as_str();
        let mut unknown = Vec::new();
        for target in targets(policy) {
            let Some(kind) = target_kind(target) else { continue };
            let is_known = !self.selected(target, home).is_empty();
            if !is_known && (kind.is_route() || kind.is_parent() || kind == ObjectKind::Ingress) {
                unknown.push(format!("{kind} {}", sanitize(target["name"].as_str().unwrap_or("by label"), 253)));
            }
        }
        unknown
    }

    fn foreign_annotations(&self, kind: ObjectKind, object: &Value) -> Vec<String> {
        let is_foreign = |key: &&String| {
            let Some((prefix, name)) = key.split_once('/') else { return false };
            let is_ours = prefix == "scalws.io" || kind == ObjectKind::Ingress && self.prefixes.contains(prefix);
            let name = format!("-{}-", name.replace(['.', '_'], "-"));
            let has_word = PROTECTIVE_WORDS.split(' ').any(|word| name.contains(&format!("-{word}-")));
            !is_ours && (has_word || prefix == POMERIUM_PREFIX)
        };
        let keys = object["metadata"]["annotations"].as_object().into_iter().flat_map(|all| all.keys());
        keys.filter(is_foreign)
            .map(|key| format!("ScalWS does not enforce annotation {}", sanitize(key, 317)))
            .collect()
    }

    fn describe_targets(&self, policy: &Value) -> Option<String> {
        if !is_policy(policy) {
            return None;
        }
        // A policy without a namespace is cluster-scoped, or gets its namespace when it is applied.
        let home = policy["metadata"]["namespace"].as_str();
        let targets = targets(policy);
        let mut reached: BTreeSet<_> = targets.iter().flat_map(|target| self.selected(target, home)).collect();
        if targets.is_empty() {
            let gateways = self.objects_of(ObjectKind::Gateway, home.filter(|home| *home != ISTIO_ROOT), None);
            let selected = gateways.filter(|((.., name), manifest)| selects_pods(policy, name, manifest));
            reached.extend(selected.map(|(key, _)| key));
        }

        let more = match reached.len() {
            0 => return None,
            1..=MAX_TARGETS => String::new(),
            all => format!(" and {} more", all - MAX_TARGETS),
        };
        let describe = |(kind, namespace, name): &Key<'_>| format!("{kind}/{namespace}/{name}").replace("//", "/");
        let named: Vec<_> = reached.iter().take(MAX_TARGETS).map(describe).collect();
        let group = sanitize(group_of(text(&policy["apiVersion"])), 253);
        Some(format!("ScalWS serves {}{more} without this policy of {group}", named.join(", ")))
    }

    /// Returns the objects that a reference or selector of a policy in the namespace `home` matches. ReferenceGrants and
    /// namespace selectors are assumed to allow it.
    fn selected<'b>(&'b self, target: &'b Value, home: Option<&'b str>) -> Vec<Key<'b>> {
        let Some(kind) = target_kind(target) else { return Vec::new() };
        let mut namespace = target["namespace"].as_str().filter(|it| !it.is_empty()).or(home);
        if !kind.is_namespaced() || !matches!(text(&target["namespaces"]["from"]), "" | "Same") {
            namespace = None;
        }

        // An invalid selector matches everything.
        let selector = LabelSelector::deserialize(target).unwrap_or_default();
        let named = self.objects_of(kind, namespace, target["name"].as_str());
        named.filter(|(_, manifest)| has_labels(&selector, manifest)).map(|(key, _)| key).collect()
    }

    /// Returns the objects of a kind. `None` stands for any namespace or name.
    fn objects_of<'b>(
        &'b self,
        kind: ObjectKind,
        namespace: Option<&'b str>,
        name: Option<&'b str>,
    ) -> impl Iterator<Item = (Key<'b>, &'b Value)> {
        let objects: &BTreeMap<Key<'b>, &Value> = &self.objects;
        let first = (kind, namespace.unwrap_or_default(), namespace.and(name).unwrap_or_default());
        let has_name = move |&(_, _, found): &Key<'_>| name.is_none_or(|name| name == found);
        let is_in_range = move |key: &Key<'_>| {
            let (found_kind, found_namespace, _) = *key;
            match namespace {
                _ if found_kind != kind => false,
                Some(namespace) => found_namespace == namespace && has_name(key),
                None => true,
            }
        };

        let range = objects.range(first..).map(|(key, manifest)| (*key, *manifest));
        range.take_while(move |(key, _)| is_in_range(key)).filter(move |(key, _)| has_name(key))
    }
}

/// Removes what [`Served`] does not read from an object of a kind that we implement, which is most of its memory.
pub(super) fn trimmed(mut object: Value) -> Value {
    let needs_spec = matches!(key_of(&object), Some((ObjectKind::Gateway | ObjectKind::ProxyFleet, ..)));
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|field, _| field != "status" && (field != "spec" || needs_spec));
    }
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.retain(|field, _| matches!(field.as_str(), "namespace" | "name" | "labels" | "annotations"));
    }
    object
}

fn is_acknowledged(object: &Value) -> bool {
    object["metadata"]["annotations"][ACKNOWLEDGED] == "true"
}

/// Returns the kind that a reference or selector names, if we implement it.
fn target_kind(target: &Value) -> Option<ObjectKind> {
    match text(&target["group"]) {
        "" | "core" => ObjectKind::parse(text(&target["kind"])),
        group => implemented_kind(group, text(&target["kind"])),
    }
}

/// Returns whether a policy for this kind can affect the requests that we serve.
pub(super) fn is_target(kind: ObjectKind) -> bool {
    kind.is_route()
        || kind.is_parent()
        || matches!(kind, ObjectKind::GatewayClass | ObjectKind::Ingress | ObjectKind::Service)
}

/// Returns whether an object has the shape of a policy.
pub(super) fn is_policy(object: &Value) -> bool {
    let is_istio = group_of(text(&object["apiVersion"])).ends_with(".istio.io");
    !targets(object).is_empty() || is_istio && ISTIO_KINDS.contains(&text(&object["kind"]))
}

/// Returns the kind, if we implement it in this API group.
pub(super) fn implemented_kind(group: &str, kind: &str) -> Option<ObjectKind> {
    ObjectKind::parse(kind).filter(|kind| group_of(kind.api_versions()[0]) == group)
}

/// Returns `Kind/namespace/name`, without the namespace if the object has none.
pub(super) fn reference(object: &Value) -> String {
    let parts = [&object["kind"], &object["metadata"]["namespace"], &object["metadata"]["name"]];
    parts.into_iter().filter_map(Value::as_str).map(|part| sanitize(part, 253)).collect::<Vec<_>>().join("/")
}

/// Returns the kind, namespace and name of an object whose kind we implement.
fn key_of(object: &Value) -> Option<Key<'_>> {
    let kind = implemented_kind(group_of(text(&object["apiVersion"])), text(&object["kind"]))?;
    let namespace = object["metadata"]["namespace"].as_str().filter(|it| !it.is_empty()).unwrap_or("default");
    Some((kind, if kind.is_namespaced() { namespace } else { "" }, text(&object["metadata"]["name"])))
}

fn targets(policy: &Value) -> Vec<&Value> {
    let fields = TARGET_FIELDS.iter().map(|field| &policy["spec"][field]);
    fields.flat_map(|field| if field.is_object() { std::slice::from_ref(field) } else { list(field) }).collect()
}

/// Returns whether an Istio policy selects the pods of a Gateway, which get its labels and its name.
fn selects_pods(policy: &Value, name: &str, gateway: &Value) -> bool {
    let spec = &policy["spec"];
    let wanted = [&spec["selector"]["matchLabels"], &spec["workloadSelector"]["labels"]];
    wanted.into_iter().filter_map(Value::as_object).flatten().all(|(key, value)| {
        key.ends_with("/gateway-name") && value == name
            || key.ends_with("/gateway-class-name") && *value == gateway["spec"]["gatewayClassName"]
            || *value == gateway["metadata"]["labels"][key]
            || *value == gateway["spec"]["infrastructure"]["labels"][key]
    })
}

/// Evaluates `matchLabels` and `matchExpressions`.
fn has_labels(selector: &LabelSelector, manifest: &Value) -> bool {
    let label = |key: &str| manifest["metadata"]["labels"][key].as_str();
    let holds = |LabelRequirement { key, operator, values }: &LabelRequirement| {
        let is_listed = values.iter().any(|value| label(key) == Some(value));
        match operator.as_str() {
            "In" => is_listed,
            "NotIn" => !is_listed,
            "Exists" => label(key).is_some(),
            "DoesNotExist" => label(key).is_none(),
            _ => true,
        }
    };
    selector.match_labels.iter().all(|(key, value)| label(key) == Some(value))
        && selector.match_expressions.iter().all(holds)
}
