//! Parsing extracts the hosts, routes and annotations of one Ingress, independently of all others.

mod acme;
mod annotated;
mod domains;
mod size;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use compact_str::CompactString;
use config::{ACME_CHALLENGE_PATH, Domain, is_challenge_path};

use self::acme::AcmeHosts;
pub(crate) use self::size::HOSTS_MAX;
use super::class::{self, Class, ClassView};
use super::hosts::AliasKind;
use super::path_claims::{Contender, PathKind, PathSlot};
use super::regex::{Expression, Expressions};
use crate::annotations::{self, Annotations};
use crate::cluster::FleetName;
use crate::collections::SmallMap;
use crate::fleet_rules::Rules;
use crate::model::{Claimant, Finding, HostKey, Reason};
use crate::objects::{Ingress, NamespacedName, PortRef, ProxySettings, QUARANTINED, Tenancy};
use crate::references::backend::ExternalNames;
use crate::tenancy::required_policies;

/// A parsed Ingress of this controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Parsed {
    pub(crate) key: NamespacedName,
    pub(crate) created: i64,
    /// Whether the Ingress only solves ACME challenges.
    pub(crate) is_solver: bool,
    /// Whether a budget has refused the Ingress, so that no regex of it may reach a proxy.
    pub(crate) is_over_budget: bool,
    /// See [`config::Claims::closes_namespace`].
    pub(crate) closes_namespace: bool,
    /// Whether the fleet allows ExternalName Services as backends.
    pub(crate) external_names: ExternalNames,
    /// `None` if the fleet of the class is missing or invalid.
    pub(crate) fleet: Option<FleetName>,
    pub(crate) domains: SmallMap<Domain, DomainClaim>,
    /// The hosts that an oversized Ingress does not claim. They are taken out before the result is stored.
    pub(crate) unclaimed: BTreeSet<Domain>,
    /// The routes of a canary, which claims nothing.
    pub(crate) canary_routes: Box<[(Domain, Route)]>,
    /// The cost of its regexes, in bytes, including those that are invalid or were dropped.
    pub(crate) regex_work: usize,
    pub(crate) tls: Vec<TlsEntry>,
    pub(crate) acme: Option<Box<AcmeHosts>>,
    pub(crate) annotations: Arc<Annotations>,
    pub(crate) findings: Vec<Finding>,
}

/// One host that an Ingress claims.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DomainClaim {
    /// See [`Claimant::weak`].
    pub(crate) weak: bool,
    pub(crate) wants_tls: bool,
    /// The first field that names the host.
    pub(crate) field: Field,
    pub(crate) routes: Vec<Route>,
    /// The requested aliases, sorted.
    pub(crate) names: Box<[(Domain, AliasKind)]>,
}

/// The path of an Ingress field, which is formatted only when a finding needs it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Field {
    #[default]
    None,
    Host(usize),
    Path(usize, usize),
    TlsHost(usize, usize),
    DefaultBackend,
    /// `server-alias` or `from-to-www-redirect`.
    Alias,
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Field::None => Ok(()),
            Field::Host(rule) => write!(f, "spec.rules[{rule}].host"),
            Field::Path(rule, path) => write!(f, "spec.rules[{rule}].http.paths[{path}]"),
            Field::TlsHost(entry, host) => write!(f, "spec.tls[{entry}].hosts[{host}]"),
            Field::DefaultBackend => f.write_str("spec.defaultBackend"),
            Field::Alias => f.write_str("metadata.annotations"),
        }
    }
}

/// One path of one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) kind: PathKind,
    /// The claimed path: a prefix without trailing slashes, or the replacement of an invalid path.
    pub(crate) path: CompactString,
    /// Set if `path` differs from the manifest or is invalid.
    original: Option<Box<OriginalPath>>,
    /// Set if the path is a regular expression.
    pub(crate) expression: Option<Arc<Expression>>,
    /// Whether the route replaces all paths of an oversized Ingress on its host. `path` is their common prefix.
    pub(crate) merged: bool,
    /// The position in the Ingress. Invalid routes come last, so that they never win a path from a valid one.
    pub(crate) number: u32,
    /// `None` if the backend is not a Service.
    pub(crate) service: Option<(NamespacedName, PortRef)>,
    pub(crate) field: Field,
}

/// A path as it is in the manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
struct OriginalPath {
    text: CompactString,
    fault: Option<Box<str>>,
}

/// One entry of `spec.tls`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TlsEntry {
    pub(crate) hosts: Box<[Domain]>,
    pub(crate) secret: Option<NamespacedName>,
}

impl Parsed {
    pub(crate) fn claimant(&self, claim: &DomainClaim) -> Claimant {
        Claimant { weak: claim.weak, created: self.created, source: self.key.clone() }
    }

    /// Returns a key that sorts oldest first.
    pub(crate) fn age(&self) -> (i64, NamespacedName) {
        (self.created, self.key.clone())
    }

    /// See [`crate::model::HostClaim::has_rule`].
    pub(crate) fn has_rule(&self, claim: &DomainClaim) -> bool {
        !self.is_solver && matches!(claim.field, Field::Host(_) | Field::DefaultBackend)
    }

    /// See [`crate::model::HostClaim::is_solver`]. HTTP-01 cannot validate a wildcard.
    pub(crate) fn answers_only_tokens(&self, host: &Domain, claim: &DomainClaim) -> bool {
        let is_token = |route: &Route| !route.merged && route.fault().is_none() && is_challenge_path(&route.path);
        self.is_solver && !host.is_wildcard() && !claim.routes.is_empty() && claim.routes.iter().all(is_token)
    }

    pub(crate) fn hosts(&self) -> impl Iterator<Item = HostKey> {
        self.fleet.iter().flat_map(|fleet| {
            self.domains.keys().map(|domain| HostKey { fleet: fleet.clone(), domain: domain.clone() })
        })
    }

    /// Returns the claimed paths.
    pub(crate) fn slots(&self) -> impl Iterator<Item = (PathSlot, Contender)> {
        self.hosts().flat_map(|host| self.slots_on(host))
    }

    /// Returns the claimed paths of one host.
    pub(crate) fn slots_on(&self, host: HostKey) -> impl Iterator<Item = (PathSlot, Contender)> {
        let claim = self.domains.get(&host.domain);
        let routes = claim.into_iter().flat_map(|claim| claim.routes.iter().map(move |route| (claim, route)));
        routes.map(move |(claim, route)| {
            (route.slot(host.clone()), Contender { claimant: self.claimant(claim), number: route.number })
        })
    }

    /// Returns the routes on all hosts, including canary routes.
    pub(crate) fn routes(&self) -> impl Iterator<Item = &Route> {
        self.domains.values().flat_map(|claim| &claim.routes).chain(self.canary_routes.iter().map(|(_, route)| route))
    }

    /// Makes the policies that the fleet requires for any host the first ones of the whole Ingress.
    fn add_required_policies(&mut self, tenancy: &Tenancy) {
        let hosts = self.domains.iter().filter(|(_, claim)| !claim.weak);
        let mut selected: BTreeSet<_> =
            hosts.flat_map(|(host, _)| required_policies::of_host(tenancy, host, true)).collect();
        // In the order of the fleet's list, as for a route.
        let required: Vec<_> = required_policies::all(tenancy).filter(|policy| selected.remove(policy)).collect();
        if required.is_empty() {
            return;
        }
        let notes = required.iter().map(required_policies::applied);
        self.findings.extend(notes.map(|message| Finding::note(Reason::PolicyRequired, "spec", message)));
        let access = &mut Arc::make_mut(&mut self.annotations).access;
        access.policies_of_fleet = required.iter().filter(|it| !access.policies.contains(it)).cloned().collect();
        access.policies.retain(|policy| !required.contains(policy));
        access.policies.splice(..0, required);
    }

    /// Returns the Services that may receive requests.
    pub(crate) fn services(&self) -> impl Iterator<Item = NamespacedName> {
        let served = self.fleet.is_some() && self.annotations.rejections.is_empty();
        let routes = self.routes().filter(move |_| served);
        let backends = routes.filter_map(|route| Some(route.service.as_ref()?.0.clone()));
        backends.chain(self.annotations.upstream.error_services())
    }

    /// Returns the Secrets in `spec.tls`, which are always in the namespace of the Ingress, and their substitutes.
    pub(crate) fn secrets(&self) -> impl Iterator<Item = NamespacedName> {
        let acme = self.acme.iter().flat_map(|acme| acme.secrets.values().chain(&acme.default_certificate));
        self.tls.iter().filter_map(|entry| entry.secret.as_ref()).chain(acme).cloned()
    }
}

impl Route {
    /// Returns a route for exactly `/`, without a backend.
    pub(crate) fn root() -> Route {
        let kind = PathKind::Exact;
        let path = "/".into();
        let field = Field::None;
        Route { kind, path, original: None, expression: None, merged: false, number: 0, service: None, field }
    }

    /// Returns the path as written in the manifest, or `/` if it is omitted.
    pub(crate) fn written(&self) -> &str {
        self.original.as_ref().map_or(&self.path, |original| &original.text)
    }

    /// Returns why no request can match the path. The route then returns 503.
    pub(crate) fn fault(&self) -> Option<&str> {
        self.original.as_ref()?.fault.as_deref()
    }

    pub(crate) fn backend_field(&self) -> String {
        match self.field {
            Field::Path(..) => format!("{}.backend", self.field),
            field => field.to_string(),
        }
    }

    pub(crate) fn slot(&self, host: HostKey) -> PathSlot {
        PathSlot { host, kind: self.kind, path: CompactString::new(config::compared(&self.path)) }
    }

    /// Returns the lowercase prefix of every path that the route matches.
    pub(crate) fn literal_prefix(&self) -> String {
        match &self.expression {
            Some(expression) if !self.merged => expression.literal_prefix.clone(),
            _ => config::compared(&self.path).to_ascii_lowercase(),
        }
    }

    /// Returns whether the route matches only ACME challenges.
    pub(crate) fn solves_acme(&self) -> bool {
        self.expression.is_none()
            && self.path.strip_prefix(ACME_CHALLENGE_PATH).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

impl DomainClaim {
    /// Returns the number of requested aliases that copy the routes.
    pub(crate) fn copies(&self) -> usize {
        self.names.iter().filter(|(_, kind)| kind.copies_routes()).count()
    }

    /// Returns the route for `/`, or else the default backend.
    pub(crate) fn root(&self) -> Option<&Route> {
        self.routes.iter().find(|route| &*route.path == "/" && route.fault().is_none())
    }
}

/// Parses an Ingress. Returns `None` if it is missing or does not belong to this controller.
pub(crate) fn parse(view: &dyn ClassView, key: &NamespacedName, pinned: Option<&BTreeSet<Domain>>) -> Option<Parsed> {
    let ingress = view.ingress(key)?;
    let mut findings = Vec::new();
    let fleet = match class::resolve(view, ingress) {
        Class::NotOurs => return None,
        Class::Fleet(name) => Some(name),
        Class::NoFleet(message) => {
            findings.push(Finding::warning(Reason::Rejected, "spec.ingressClassName", message));
            None
        }
    };
    let rules = fleet.as_ref().and_then(|fleet| view.rules(fleet));
    let mut parsed = read(ingress, fleet, rules, pinned, findings);
    if let Some(rules) = rules {
        parsed.acme = parsed.acme_hosts(view.settings(), rules, &ingress.metadata.annotations).map(Box::new);
    }
    Some(parsed)
}

/// Parses an Ingress whose class is resolved, without its ACME hosts. `findings` are those about the class.
pub(crate) fn read(
    ingress: &Ingress,
    fleet: Option<FleetName>,
    rules: Option<&Rules>,
    pinned: Option<&BTreeSet<Domain>>,
    mut findings: Vec<Finding>,
) -> Parsed {
    let key = &ingress.metadata.key;
    let texts = &ingress.metadata.annotations;
    let mut annotations = match rules {
        Some(rules) => rules.annotations(texts, &key.namespace),
        None => Arc::new(annotations::read(texts, &key.namespace, &ProxySettings::default())),
    };
    if ingress.metadata.is_quarantined {
        let rejection = Finding::warning(Reason::Rejected, "spec", QUARANTINED);
        Arc::make_mut(&mut annotations).rejections.push(rejection);
    }
    let mut expressions = Expressions::new(ingress.metadata.is_quarantined);
    let mut domains = domains::domains(ingress, &annotations, &mut expressions, &mut findings);
    let mut canary_routes = Vec::new();
    if annotations.routing.canary.is_some() {
        for (domain, claim) in std::mem::take(&mut domains).iter().filter(|(_, claim)| !claim.weak) {
            canary_routes.extend(claim.routes.iter().map(|route| (domain.clone(), route.clone())));
        }
    }
    let tls = ingress.spec.tls.iter().map(|entry| TlsEntry {
        hosts: hosts(&entry.hosts),
        secret: entry
            .secret_name
            .as_ref()
            .filter(|name| !name.is_empty())
            .map(|name| NamespacedName::new(&key.namespace, name)),
    });
    let solves = |claim: &DomainClaim| !claim.routes.is_empty() && claim.routes.iter().all(Route::solves_acme);
    let decides_tls = annotations.routing.passthrough || annotations.access.client_certificates.is_some();
    let external_names = match rules {
        Some(rules) if !rules.settings.tenancy.external_names.contains(&key.namespace) => ExternalNames::Refused,
        _ => ExternalNames::Allowed,
    };
    let mut parsed = Parsed {
        is_solver: !decides_tls && domains.values().all(solves),
        is_over_budget: false,
        closes_namespace: false,
        external_names,
        key: key.clone(),
        created: ingress.metadata.creation_timestamp,
        fleet,
        domains,
        unclaimed: BTreeSet::new(),
        canary_routes: canary_routes.into(),
        regex_work: expressions.work(),
        tls: tls.collect(),
        acme: None,
        annotations,
        findings,
    };
    if let Some(rules) = rules {
        if !ingress.metadata.is_quarantined {
            parsed.reject_invalid_regex(texts, &rules.settings.ingress.annotations_prefix);
        }
        parsed.add_aliases(&rules.settings.ingress.annotations_prefix);
        parsed.add_tls_hosts();
        let is_pinned = |host: &Domain| pinned.is_some_and(|pinned| pinned.contains(host));
        parsed.reject_oversized(rules.settings.tenancy.cross_namespace_paths, &is_pinned);
        parsed.add_required_policies(&rules.settings.tenancy);
    }
    parsed
}

/// Returns the valid hosts, sorted and unique.
fn hosts(texts: &[String]) -> Box<[Domain]> {
    let mut hosts: Vec<Domain> = texts.iter().filter_map(|host| host.parse().ok()).collect();
    hosts.sort_unstable();
    hosts.dedup();
    hosts.into()
}
