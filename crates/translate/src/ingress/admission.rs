//! An Ingress has a cost, and is rejected if that exceeds the budget of its namespace or fleet (ADR 0016).

use std::sync::Arc;

use super::annotations::{self, Annotations, Rejection};
use super::parse::{Parsed, Route};
use crate::model::{Finding, reasons};
use crate::objects::{Ingress, NamespacedName, ObjectId, ObjectKind, ProxySettings, StringMap};
use crate::references::subrequest::ServiceHost;
use crate::tenancy::admission::{Age, Refusal};
use crate::tenancy::cost::{self, Usage};

/// The most annotation text that the action of one path repeats.
const ACTION_BYTES_MAX: usize = 8 << 10;

/// The paths of other Ingresses that an alias is charged for copying.
const ALIAS_PATHS: u64 = 16;

pub(crate) fn age(parsed: &Parsed) -> Age {
    Age::new(parsed.created, ObjectId::new(ObjectKind::Ingress, parsed.key.clone()))
}

/// Rejects an Ingress. It keeps its claims if it may, or its requests would reach another route or namespace.
pub(crate) fn refuse(requested: &Parsed, refusal: &Refusal) -> Parsed {
    let mut parsed = requested.clone();
    if !refusal.keeps_claims {
        parsed.domains = Default::default();
        parsed.canary_routes = Box::default();
        parsed.tls = Vec::new();
        parsed.acme = None;
        let none = annotations::read(&StringMap::default(), &parsed.key.namespace, &ProxySettings::default());
        parsed.annotations = Arc::new(none);
    }
    let message = refusal.message(&age(requested).id);
    parsed.findings.push(Finding::warning(reasons::BUDGET_EXCEEDED, "spec", message));
    let rejection = Rejection { annotation: String::new(), why: "the Ingress exceeds a budget".to_owned() };
    Arc::make_mut(&mut parsed.annotations).rejections.push(rejection);
    parsed
}

/// Returns what an Ingress asks of the budget.
pub(crate) fn usage(ingress: &Ingress, parsed: &Parsed) -> Usage {
    let annotation_bytes: usize = ingress.metadata.annotations.iter().map(|(_, value)| value.len()).sum();
    let of_route = |route: &Route| {
        let regex = route.expression.as_ref().filter(|expression| !expression.is_plain && expression.text.is_ok());
        let regex = regex.map_or(0, |expression| expression.bytes as u64);
        cost::PATH + cost::text(route.written().len()) + annotation_bytes.min(ACTION_BYTES_MAX) as u64 + regex
    };
    let mut bytes = cost::OBJECT + cost::text(annotation_bytes);
    bytes += parsed.canary_routes.iter().map(|(_, route)| of_route(route)).sum::<u64>();
    for claim in parsed.domains.values() {
        let routes: u64 = claim.routes.iter().map(of_route).sum();
        bytes += cost::HOST + routes + claim.copies() as u64 * (routes + ALIAS_PATHS * cost::PATH);
    }
    // An Ingress that is too large keeps few routes, but its regexes are compiled at every start.
    let bytes = bytes.max(parsed.regex_work as u64);
    Usage::new(&parsed.key.namespace, bytes, references(parsed))
}

fn references(parsed: &Parsed) -> impl Iterator<Item = ObjectId> {
    let Annotations { access, routing, upstream, .. } = &*parsed.annotations;
    let of = |kind: ObjectKind| move |name: &NamespacedName| ObjectId::new(kind, name.clone());
    let secrets = parsed.tls.iter().flat_map(|entry| &entry.secret);
    let secrets = secrets
        .chain(access.basic.iter().map(|basic| &basic.secret))
        .chain(access.client_certificates.iter().map(|wanted| &wanted.secret))
        .chain(upstream.tls.iter().flat_map(|tls| &tls.secret));
    let config_maps = access.external.iter().flat_map(|external| &external.headers).chain(&routing.custom_headers);
    let servers = parsed.annotations.subrequest_servers();
    let subrequests = servers.filter_map(|server| Some(ServiceHost::parse(&server.host)?.service));
    let services = parsed.services().chain(subrequests).map(|name| ObjectId::new(ObjectKind::Service, name));
    services
        .chain(secrets.map(of(ObjectKind::Secret)))
        .chain(config_maps.map(of(ObjectKind::ConfigMap)))
        .chain(access.policies.iter().map(of(ObjectKind::RoutePolicy)))
        .chain(access.policies.first().map(|_| cost::policy_data(&parsed.key.namespace)))
}
