//! A stand-in replaces a quarantined object. It is rejected but keeps its claims, so it fails closed (decision 0100).

use std::collections::BTreeMap;

use compact_str::CompactString;
use gateway_types::{HttpMatch, PathMatch, Rule};

use super::{GatewayObject, GatewayObjectSpec, Ingress, Object, RoutePolicySpec};

/// Why a stand-in is rejected.
pub(crate) const QUARANTINED: &str = "this version crashed or hung the controller and is quarantined; edit it to retry";
/// The only unknown field of a Gateway API stand-in. Every real one is below it.
pub(crate) const WHOLE_SPEC: &str = "spec";

/// The annotations, without their prefix, that select a class, claim a host or protect a whole host.
const HOST_ANNOTATIONS: [&str; 7] = [
    "ingress.class",
    "canary",
    "server-alias",
    "from-to-www-redirect",
    "ssl-passthrough",
    "auth-tls-secret",
    "auth-tls-verify-client",
];

impl Object {
    /// Returns the stand-ins of this object, in the order in which to try them: first the whole object, and then little
    /// more than its hosts, literal paths and targets. Kinds that are only referred to have none.
    pub fn stand_ins(&self) -> Vec<Object> {
        match self {
            Object::Ingress(ingress) => {
                let mut whole = ingress.clone();
                whole.metadata.is_quarantined = true;
                vec![Object::Ingress(whole.clone()), Object::Ingress(reduce_ingress(whole))]
            }
            Object::Gateway(object) => {
                let mut whole = GatewayObject { unknown: [WHOLE_SPEC.to_owned()].into(), ..object.clone() };
                whole.metadata.is_quarantined = true;
                vec![Object::Gateway(whole.clone()), Object::Gateway(reduce(whole))]
            }
            _ => Vec::new(),
        }
    }
}

fn reduce_ingress(mut ingress: Ingress) -> Ingress {
    let annotations = || ingress.metadata.annotations.iter();
    let is_one_of = |name: &str, names: &[&str]| name.rsplit('/').next().is_some_and(|name| names.contains(&name));
    let has_regex = annotations().any(|(name, _)| is_one_of(name, &["use-regex", "rewrite-target"]));
    let kept = annotations().filter(|(name, _)| is_one_of(name, &HOST_ANNOTATIONS));
    let kept: BTreeMap<_, _> = kept.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    ingress.metadata.annotations = kept.into();
    ingress.spec.tls.iter_mut().for_each(|tls| tls.secret_name = None);
    if has_regex {
        for path in ingress.spec.rules.iter_mut().flat_map(|rule| &mut rule.http).flat_map(|http| &mut http.paths) {
            path.path = path.path.as_deref().map(literal_prefix);
            path.path_type = "ImplementationSpecific".into();
        }
    }
    ingress
}

/// Returns the text before the first special character of a regex, without parsing it.
fn literal_prefix(regex: &str) -> CompactString {
    let regex = regex.trim_start_matches('^');
    let end = regex.find(|c: char| !c.is_ascii_alphanumeric() && !"/-_".contains(c)).unwrap_or(regex.len());
    let (mut prefix, rest) = regex.split_at(end);
    if rest.starts_with(['?', '*', '{']) {
        // The last character is optional.
        prefix = &prefix[..end.saturating_sub(1)];
    }
    if prefix.starts_with('/') { prefix.into() } else { "/".into() }
}

fn reduce(mut object: GatewayObject) -> GatewayObject {
    object.metadata.annotations = Default::default();
    match &mut object.spec {
        GatewayObjectSpec::HttpRoute(spec) => reduce_rules(&mut spec.rules, |matcher| {
            let mut path = matcher.path.take();
            if let Some(PathMatch { kind, value }) = &mut path
                && is_regex(kind.as_deref())
            {
                *kind = Some("PathPrefix".into());
                *value = value.as_deref().map(literal_prefix);
            }
            *matcher = HttpMatch { path, method: matcher.method.take(), ..HttpMatch::default() };
        }),
        GatewayObjectSpec::GrpcRoute(spec) => reduce_rules(&mut spec.rules, |matcher| {
            matcher.headers.clear();
            matcher.method.take_if(|method| is_regex(method.kind.as_deref()));
        }),
        GatewayObjectSpec::RoutePolicy(policy) => {
            let target_refs = std::mem::take(&mut policy.spec.target_refs);
            policy.spec = RoutePolicySpec { target_refs, ..RoutePolicySpec::default() };
        }
        GatewayObjectSpec::BackendTlsPolicy(spec) => spec.validation.ca_certificate_refs = Default::default(),
        _ => {}
    }
    object
}

fn is_regex(kind: Option<&str>) -> bool {
    kind == Some("RegularExpression")
}

fn reduce_rules<M: Default>(rules: &mut Option<Vec<Rule<M>>>, reduce_match: impl Fn(&mut M)) {
    for rule in rules.iter_mut().flatten() {
        let mut matches = std::mem::take(&mut rule.matches);
        matches.iter_mut().for_each(&reduce_match);
        *rule = Rule { name: rule.name.take(), matches, ..Rule::default() };
    }
}
