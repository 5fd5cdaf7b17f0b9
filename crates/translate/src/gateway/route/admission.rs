//! A route has a cost in each of its fleets, and is not served where that exceeds a budget (ADR 0016).

use std::collections::BTreeSet;

use config::limits::MATCHES_MAX;
use config::{ACME_CHALLENGE_PATH, Anchoring, Domain};
use gateway_types::{ParentReference, ValueMatch};

use super::fragment::ROUTE_BYTES_MAX;
use super::matches::method_of_any_service;
use super::spec::{MatchSpec, RouteSpec, RuleSpec};
use super::{Attachment, Route, Site, parent_id};
use crate::cluster::{ClusterState, FleetName};
use crate::fleet_name::BudgetScope;
use crate::model::{ConditionReason, Finding};
use crate::objects::{GatewayObject, GatewayObjectSpec, Object, ObjectId, ObjectKind};
use crate::tenancy::cost::{self, HostUse, Usage};
use crate::tenancy::namespace_budget::Age;
use crate::tenancy::refusal::{Kept, Refusal};

/// One backend in an action.
const BACKEND: u64 = 128;

impl Attachment {
    /// Returns the fleet if it has this budget.
    fn fleet_in(&self, scope: &BudgetScope) -> Option<FleetName> {
        self.fleet.clone().filter(|fleet| BudgetScope::of(fleet) == *scope)
    }
}

impl Route {
    pub(crate) fn age(&self) -> Age {
        Age::new(self.object.metadata().creation_timestamp, self.id.clone())
    }

    /// Returns whether the route matches only ACME challenges.
    pub(super) fn is_solver(&self) -> bool {
        let rules = self.spec().map(RouteSpec::rules).unwrap_or_default();
        !rules.is_empty() && rules.iter().all(solves_acme)
    }

    /// Returns the budgets of the route's parents.
    pub(crate) fn budget_scopes(&self) -> BTreeSet<BudgetScope> {
        self.attachments.iter().filter_map(|attachment| attachment.fleet.as_ref()).map(BudgetScope::of).collect()
    }

    /// Returns what the route asks of a budget.
    pub(crate) fn usage(&self, scope: &BudgetScope) -> Usage {
        let mut hosts = Vec::new();
        // The ports of a hostname share one fragment.
        let mut fragments = BTreeSet::new();
        for attachment in &self.attachments {
            let Some(fleet) = attachment.fleet_in(scope) else { continue };
            for site in attachment.sites.iter().flatten() {
                hosts.extend(site.hostnames.iter().map(|(name, _)| site.host_use(&fleet, name)));
                fragments.extend(site.hostnames.iter().map(|(name, _)| (&attachment.fleet, &site.host, name)));
            }
        }

        let fragments = fragments.len() as u64;
        let total = |fragment: u64| {
            // Larger fragments are cut down.
            let most = (MATCHES_MAX as u64 + fragments) * cost::PATH + cost::text(ROUTE_BYTES_MAX);
            cost::OBJECT + hosts.len() as u64 * cost::HOST + (fragments * fragment.max(cost::PATH)).min(most)
        };
        let rules = self.spec().map(|spec| spec.rules()).unwrap_or_default();
        let fragment: u64 = rules.iter().map(of_rule).sum();
        let hostnames = self.spec().and_then(|spec| spec.0.hostnames()).map_or(1, |names| names.len().max(1));
        let usage = Usage {
            bytes: total(fragment),
            refused_bytes: total(rules.iter().map(of_refused_rule).sum()),
            hosts: hosts.into(),
            references: Box::default(),
            without_listeners: Some((self.attachments.len() * hostnames) as u64 * (cost::HOST + fragment)),
            is_solver: self.is_solver(),
        };

        let namespace = &self.id.key().namespace;
        let services = self.services().into_iter().map(|name| ObjectId::new(ObjectKind::Service, name));
        let policies = self.policy_references().into_iter().map(|name| ObjectId::new(ObjectKind::RoutePolicy, name));
        let of_namespace = [cost::attached_policies(namespace), cost::policy_data(namespace)];
        usage.with_references(services.chain(policies).chain(of_namespace))
    }

    /// Closes the route in the fleets of a budget.
    pub(crate) fn refuse(&mut self, scope: &BudgetScope, refusal: &Refusal) {
        let message = refusal.message(&self.id);
        for attachment in &mut self.attachments {
            let Some(fleet) = attachment.fleet_in(scope) else { continue };
            let field = format!("spec.parentRefs[{}]", attachment.index);
            attachment.refusal = Some(Box::new(Finding::new(ConditionReason::BudgetExceeded, field, &message)));

            let (Kept::Hosts(kept), Ok(sites)) = (&refusal.kept, &mut attachment.sites) else { continue };
            attachment.closes_namespace = true;
            *sites = sites.iter().filter_map(|site| site.reduced_to(&fleet, kept)).collect();
        }
    }
}

impl Site {
    fn host_use(&self, fleet: &FleetName, name: &Domain) -> HostUse {
        HostUse::new(fleet, name, (&self.listener.parent, &self.listener.section))
    }

    /// Returns the site with only the hostnames in `kept`, if it has any of them.
    fn reduced_to(&self, fleet: &FleetName, kept: &BTreeSet<HostUse>) -> Option<Site> {
        let mut site = self.clone();
        site.hostnames.retain(|(name, _)| kept.contains(&self.host_use(fleet, name)));
        (!site.hostnames.is_empty()).then_some(site)
    }
}

/// Returns about the cost of a route without attaching it, or 0 for another kind.
pub(crate) fn estimate_work(cluster: &ClusterState, route: &GatewayObject) -> u64 {
    let fragment: u64 = RouteSpec(route).rules().iter().map(of_rule).sum();
    let of_parent = |reference: &ParentReference| {
        let parent = parent_id(route.metadata.namespace(), reference).and_then(|id| cluster.object(&id));
        let Some(Object::Gateway(parent)) = parent.map(|parent| &**parent) else { return fragment };
        let listeners = match &parent.spec {
            _ if reference.section_name.is_some() => 1,
            GatewayObjectSpec::Gateway(spec) => spec.listeners.len(),
            GatewayObjectSpec::ListenerSet(spec) => spec.listeners.len(),
            _ => 0,
        };
        fragment + listeners as u64 * cost::HOST
    };
    let hostnames = route.hostnames().map_or(1, |names| names.len().max(1));
    hostnames as u64 * route.parents().into_iter().flatten().map(of_parent).sum::<u64>()
}

/// Returns whether a rule matches only ACME challenges.
fn solves_acme(rule: &RuleSpec<'_>) -> bool {
    let is_challenge = |one: &MatchSpec<'_>| {
        let MatchSpec::Http(spec) = one else { return false };
        let path = spec.path.as_ref().and_then(|path| path.value.as_deref());
        path.is_some_and(|path| path.starts_with(ACME_CHALLENGE_PATH))
    };
    !rule.matches.is_empty() && rule.matches.iter().all(is_challenge)
}

/// Returns the cost of a rule in one fragment, where each match has its own copy of the action.
fn of_rule(rule: &RuleSpec<'_>) -> u64 {
    let backends: u64 = rule.backends.iter().map(|backend| BACKEND + cost::json(&backend.filters)).sum();
    let action = cost::PATH + cost::json(&rule.filters) + backends;
    let matches = rule.matches.iter().map(|one| of_match(*one, cost::regex));
    action * rule.matches.len().max(1) as u64 + matches.sum::<u64>()
}

/// Like [`of_rule`], without actions and compiled regexes.
fn of_refused_rule(rule: &RuleSpec<'_>) -> u64 {
    let matches = rule.matches.iter().map(|one| of_match(*one, |_, regex| cost::text(regex.len())));
    cost::PATH * rule.matches.len().max(1) as u64 + matches.sum::<u64>()
}

fn of_match(spec: MatchSpec<'_>, of_regex: fn(Anchoring, &str) -> u64) -> u64 {
    let of_text = |anchoring, kind: Option<&str>, text: Option<&str>| match (kind, text) {
        (Some("RegularExpression"), Some(pattern)) => of_regex(anchoring, pattern),
        _ => cost::text(text.map_or(0, str::len)),
    };
    let of_values = |values: &[ValueMatch]| {
        let of_value = |one: &ValueMatch| {
            cost::text(one.name.len()) + of_text(Anchoring::Value, one.kind.as_deref(), Some(&one.value))
        };
        values.iter().map(of_value).sum::<u64>()
    };
    match spec {
        MatchSpec::Http(spec) => {
            let path = spec
                .path
                .as_ref()
                .map_or(0, |path| of_text(Anchoring::Path, path.kind.as_deref(), path.value.as_deref()));
            path + of_values(&spec.headers) + of_values(&spec.query_params)
        }
        MatchSpec::Grpc(spec) => {
            let method = spec.method.as_ref().map_or(0, |method| {
                let kind = method.kind.as_deref();
                let has_service = method.service.as_ref().is_some_and(|service| !service.is_empty());
                match (kind.unwrap_or("Exact"), &method.method) {
                    ("Exact", Some(name)) if !has_service => of_regex(Anchoring::Path, &method_of_any_service(name)),
                    _ => {
                        of_text(Anchoring::Path, kind, method.service.as_deref())
                            + of_text(Anchoring::Path, kind, method.method.as_deref())
                    }
                }
            });
            method + of_values(&spec.headers)
        }
    }
}
