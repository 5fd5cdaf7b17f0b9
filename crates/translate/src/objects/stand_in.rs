//! A stand-in replaces a quarantined object. It is rejected but keeps its claims, so it fails closed (ADR 0013).

use std::collections::BTreeMap;

use gateway_types::{Rule, StreamRule};

use super::{GatewayObject, GatewayObjectSpec, Ingress, Object, RoutePolicySpec};

/// Why a stand-in is rejected.
pub(crate) const QUARANTINED: &str = "the object is quarantined because the controller crashed or hung";
/// The only unknown field of a Gateway API stand-in. Every real one is below it.
pub(crate) const WHOLE_SPEC: &str = "spec";

/// The annotations, without their prefix, that select a class, decide what is claimed or protect a whole host.
const CLAIM_ANNOTATIONS: [&str; 10] = [
    "ingress.class",
    "canary",
    "server-alias",
    "from-to-www-redirect",
    "app-root",
    "use-regex",
    "rewrite-target",
    "ssl-passthrough",
    "auth-tls-secret",
    "auth-tls-verify-client",
];

impl Object {
    /// Returns a rejected copy with little more than the hosts, matches and targets, or `None` for a kind that is only
    /// referred to. Its regexes are not compiled; like invalid ones, they claim their literal prefix.
    pub fn stand_in(&self) -> Option<Object> {
        match self {
            Object::Ingress(ingress) => Some(Object::Ingress(reduce_ingress(ingress.clone()))),
            Object::Gateway(object) => reduce(object.clone()).map(Object::Gateway),
            _ => None,
        }
    }
}

fn reduce_ingress(mut ingress: Ingress) -> Ingress {
    let is_kept = |name: &str| name.rsplit('/').next().is_some_and(|name| CLAIM_ANNOTATIONS.contains(&name));
    let kept = ingress.metadata.annotations.iter().filter(|(name, _)| is_kept(name));
    let kept: BTreeMap<_, _> = kept.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    ingress.metadata.annotations = kept.into();
    ingress.metadata.is_quarantined = true;
    ingress.spec.tls.iter_mut().for_each(|tls| tls.secret_name = None);
    ingress
}

fn reduce(mut object: GatewayObject) -> Option<GatewayObject> {
    object.metadata.annotations = Default::default();
    object.metadata.is_quarantined = true;
    object.unknown = [WHOLE_SPEC.to_owned()].into();
    match &mut object.spec {
        GatewayObjectSpec::HttpRoute(spec) => keep_matches(&mut spec.rules),
        GatewayObjectSpec::GrpcRoute(spec) => keep_matches(&mut spec.rules),
        GatewayObjectSpec::TlsRoute(spec) => remove_backends(&mut spec.rules),
        GatewayObjectSpec::TcpRoute(spec) | GatewayObjectSpec::UdpRoute(spec) => remove_backends(&mut spec.rules),
        GatewayObjectSpec::RoutePolicy(policy) => {
            let target_refs = std::mem::take(&mut policy.spec.target_refs);
            policy.spec = RoutePolicySpec { target_refs, ..RoutePolicySpec::default() };
        }
        GatewayObjectSpec::BackendTlsPolicy(spec) => spec.validation.ca_certificate_refs = Default::default(),
        GatewayObjectSpec::GatewayClass(_) | GatewayObjectSpec::Gateway(_) | GatewayObjectSpec::ListenerSet(_) => {}
        GatewayObjectSpec::ReferenceGrant(_) => return None,
    }
    Some(object)
}

fn keep_matches<M: Default>(rules: &mut Option<Vec<Rule<M>>>) {
    for rule in rules.iter_mut().flatten() {
        *rule = Rule { name: rule.name.take(), matches: std::mem::take(&mut rule.matches), ..Rule::default() };
    }
}

fn remove_backends(rules: &mut [StreamRule]) {
    for rule in rules.iter_mut() {
        rule.backend_refs.clear();
    }
}
