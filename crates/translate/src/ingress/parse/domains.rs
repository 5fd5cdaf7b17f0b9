//! The hosts and paths that the spec of an Ingress claims.

use std::sync::Arc;

use config::Domain;

use super::{DomainClaim, Field, Route};
use crate::collections::Map;
use crate::ingress::annotations::Routing;
use crate::ingress::path_claims::PathKind;
use crate::ingress::regex::Expressions;
use crate::model::{Finding, reasons};
use crate::objects::{Backend, Ingress, NamespacedName};

/// The most paths that rules without host give to hosts that stand only in `spec.tls`.
const COPIES_MAX: usize = 20_000;

pub(super) fn domains(ingress: &Ingress, routing: &Routing, findings: &mut Vec<Finding>) -> Map<Domain, DomainClaim> {
    let spec = &ingress.spec;
    let namespace = ingress.metadata.namespace();
    let mut domains: Map<Domain, DomainClaim> = Map::default();
    // The paths of an Ingress mostly lead to one Service.
    let mut named: Option<NamespacedName> = None;
    let mut service = |backend: &Backend| {
        let service = backend.service.as_ref()?;
        if named.as_ref().is_none_or(|named| *named.name != *service.name) {
            named = Some(NamespacedName::new(namespace, &service.name));
        }
        Some((named.clone()?, service.port.clone()))
    };
    let mut read = |text: &str, field: Field| match text.parse::<Domain>() {
        Ok(domain) => Some(domain),
        Err(error) => {
            findings.push(Finding::warning(reasons::HOST_INVALID, field.to_string(), error.to_string()));
            None
        }
    };
    let (mut number, mut expressions) = (0, Expressions::default());
    for (i, rule) in spec.rules.iter().enumerate() {
        let field = Field::Host(i);
        let domain = match rule.host.as_deref().filter(|host| !host.is_empty()) {
            None => Some(Domain::any()),
            Some(host) => read(host, field),
        };
        let Some(domain) = domain else { continue };
        let claim = domains.or_default(domain);
        if claim.field == Field::None {
            claim.field = field;
        }
        for (j, path) in rule.http.iter().flat_map(|http| &http.paths).enumerate() {
            let written = path.path.as_deref().filter(|text| !text.is_empty()).unwrap_or("/");
            // The main Ingress decides how the path of a canary is read.
            let is_regex = routing.canary.is_none() && routing.is_regex(written);
            let expression = is_regex.then(|| Arc::new(expressions.read(written)));
            let (kind, text, fault) = match &expression {
                Some(one) if one.is_plain && path.path_type == "Exact" => (PathKind::Exact, written.into(), None),
                Some(_) => (PathKind::Prefix, written.into(), None),
                None => read_path(written, &path.path_type),
            };
            let written = (*text != *written).then(|| written.into());
            let field = Field::Path(i, j);
            let service = service(&path.backend);
            claim.routes.push(Route { kind, path: text, written, expression, fault, number, service, field });
            number += 1;
        }
    }
    let routes = domains.iter_mut().flat_map(|(_, claim)| &mut claim.routes);
    let mut faulty: Vec<&mut Route> = routes.filter(|route| route.fault.is_some()).collect();
    faulty.sort_by_key(|route| route.number);
    for route in faulty {
        route.number = number;
        number += 1;
    }
    // A host that stands only in `spec.tls` is claimed too: else another namespace could take it, and answer under the
    // certificate. Rules without host are for all traffic of the Ingress, so they hold for such a host as well.
    let hostless = domains.get(&Domain::any()).map(|claim| claim.routes.clone());
    let copied = hostless.as_deref().unwrap_or_default();
    let mut room = COPIES_MAX;
    let mut too_large = None;
    for (i, entry) in spec.tls.iter().enumerate() {
        for (j, host) in entry.hosts.iter().enumerate() {
            let field = Field::TlsHost(i, j);
            let Some(domain) = read(host, field) else { continue };
            if only_names_the_certificate(&domain, &domains, routing) {
                continue;
            }
            domains.or_insert_with(domain, || {
                let fits = copied.len() <= room;
                if fits {
                    room -= copied.len();
                } else {
                    too_large.get_or_insert(field);
                }
                let routes = if fits { copied.to_vec() } else { Vec::new() };
                DomainClaim { field, routes, ..DomainClaim::default() }
            });
        }
    }
    if let Some(field) = too_large {
        let message = format!(
            "applying the rules without a host to the hosts listed only in spec.tls exceeds {COPIES_MAX} paths; this \
             host and later ones are not served; add rules for them"
        );
        findings.push(Finding::warning(reasons::TOO_LARGE, field.to_string(), message));
    }
    if let Some(backend) = &spec.default_backend {
        // The API says that the default backend handles "requests that don't match any rule", which holds for unmatched
        // paths of the Ingress's own hosts and for hosts that nobody names. ingress-nginx does the first when the
        // Ingress created the host, and the second only for an Ingress without rules. Here both always hold, but beside
        // rules the claim on every other host is weak: it yields to whoever asks for all hosts explicitly, so that no
        // Ingress takes the catch-all of a fleet by the way.
        let explicit = spec.rules.is_empty() || hostless.is_some();
        let any = domains.or_default(Domain::any());
        if any.field == Field::None {
            any.field = Field::DefaultBackend;
        }
        any.weak = !explicit;
        let service = service(backend);
        for (_, claim) in domains.iter_mut() {
            claim.routes.push(Route {
                kind: PathKind::Default,
                path: "/".into(),
                written: None,
                expression: None,
                fault: None,
                number,
                service: service.clone(),
                field: Field::DefaultBackend,
            });
        }
    }
    for (domain, claim) in domains.iter_mut() {
        // A redirect needs no backend, so people write its rule without paths.
        if claim.routes.is_empty()
            && routing.redirect.is_some()
            && matches!(claim.field, Field::Host(_))
            && !domain.is_any()
        {
            claim.routes.push(Route { kind: PathKind::Default, number, field: claim.field, ..Route::root() });
        }
        claim.routes.shrink_to_fit();
        // The catch-all never has a certificate of its own: nothing says which names it is for.
        claim.wants_tls = !spec.tls.is_empty() && !domain.is_any();
    }
    domains
}

/// Whether a host of `spec.tls` is no claim of its own. Many namespaces list one wildcard, each for its own hosts: the oldest must
/// not take all the others'. And a name below a wildcard rule is held by that rule; as a host it would hide the rule's paths.
fn only_names_the_certificate(name: &Domain, domains: &Map<Domain, DomainClaim>, routing: &Routing) -> bool {
    let has_rule = |claim: &DomainClaim| matches!(claim.field, Field::Host(_));
    if name.is_wildcard() {
        return !domains.contains(&Domain::any()) && !routing.aliases.contains(name) && domains.values().any(has_rule);
    }
    let wildcard = name.as_str().split_once('.').and_then(|(_, rest)| format!("*.{rest}").parse::<Domain>().ok());
    wildcard.and_then(|wildcard| domains.get(&wildcard)).is_some_and(has_rule)
}

/// A trailing slash in a prefix does not count (Ingress API reference, `pathType`); in an exact path it does.
///
/// A path that no request can have is claimed as the prefix above it, with the place that this prefix has by itself: what
/// its owner meant falls through to nothing wider, and nothing more specific is taken away.
fn read_path(text: &str, path_type: &str) -> (PathKind, Box<str>, Option<Box<str>>) {
    let (kind, path) = if path_type == "Exact" {
        (PathKind::Exact, text)
    } else {
        let trimmed = text.trim_end_matches('/');
        (PathKind::Prefix, if trimmed.is_empty() { "/" } else { trimmed })
    };
    match config::check_matchable(path) {
        // A path that does not begin with '/' is not one: the check of the match says so.
        Err(why) if path.starts_with('/') => {
            (PathKind::Prefix, config::matchable_prefix(path).into(), Some(why.to_string().into()))
        }
        _ => (kind, path.into(), None),
    }
}
