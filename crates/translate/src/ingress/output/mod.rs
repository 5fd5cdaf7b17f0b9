//! The last stage of an Ingress builds its fragments, their pools and its status draft.

mod acme;
mod action;
mod backend;
mod canary;
mod conflicts;
mod forward;
mod fragment;
mod host;
mod modes;
mod order;
mod solver;
mod verification;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Domain, HostTls, Level, ObjectRef, Resource, ResourceId};

pub(crate) use self::backend::service_port;
pub use self::verification::is_private_name;

use super::canary::{Candidate, Decisions};
use super::hosts::{AliasState, HostView};
use super::parse::{Parsed, Route};
use super::path_claims::{Contender, PathSlot};
use super::resolve::{self, ResolvedAnnotations};
use super::tls::TlsChoices;
use crate::cluster::FleetName;
use crate::collections::{SmallMap, SmallSet};
use crate::fleet_rules::Rules;
use crate::model::{BackendRef, Draft, Finding, HostKey, Reason, Served, Severity, SharedResources, annotation_field};
use crate::objects::{FINDINGS_MAX, NamespacedName, Tenancy};
use crate::references::pool::Server;
use crate::references::route_policy::{RoutePolicy, redirect_uri_note, route_policy_resource};
use crate::tenancy::login_hosts::MissingAssignment;
use crate::tenancy::port_claims::ListenerId;

/// Read access to the results of all earlier stages.
pub(crate) trait OutputView: HostView {
    fn parsed(&self, key: &NamespacedName) -> Option<&Parsed>;
    fn tls(&self, key: &NamespacedName) -> Option<&TlsChoices>;
    fn alias(&self, key: &HostKey) -> Option<&AliasState>;
    /// Returns what some fleet lacks to answer the authentication requests of the namespace `sender` for a server.
    fn missing_assignment(&self, server: &Server, sender: &str) -> Option<MissingAssignment>;
    /// Returns the winner of a path on a host that `namespace` owns. `None` means that the path is not contested.
    fn path_winner(&self, slot: &PathSlot, namespace: &str) -> Option<&Contender>;
    /// Returns the canary routes in `namespace` that match `route`, oldest first.
    fn candidates(&self, host: &HostKey, route: &Route, namespace: &str) -> Vec<&Candidate>;
    fn decisions(&self, canary: &NamespacedName) -> Option<&SmallMap<NamespacedName, Decisions>>;
    /// Returns what a route for `host` on these listeners inherits, outermost first, or why it cannot be applied.
    fn listener_policies(
        &self,
        tenancy: &Tenancy,
        host: &Domain,
        listeners: &[ListenerId],
    ) -> Result<Vec<(Level, &RoutePolicy)>, String>;
}

/// The translation of one Ingress, without the bodies of its fragments.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Output {
    pub(crate) fleet: Option<FleetName>,
    pub(crate) fragments: SmallSet<ResourceId>,
    /// The hosts with TLS passthrough.
    pub(crate) passthrough_hosts: BTreeMap<Domain, HostTls>,
    /// The resources that the fragments and passthrough hosts refer to.
    pub(crate) shared: SharedResources,
    /// All resolved Service ports, served or not.
    pub(crate) backends: SmallSet<BackendRef>,
    /// By canary.
    pub(crate) decisions: SmallMap<NamespacedName, Decisions>,
    pub(crate) draft: Arc<Draft>,
}

/// Builds the output and the fragments of an Ingress. Returns `None` if this controller does not serve it.
pub(crate) fn output(view: &dyn OutputView, key: &NamespacedName) -> Option<(Output, Vec<Resource>)> {
    let parsed = view.parsed(key)?;
    let mut builder = Builder {
        view,
        parsed,
        findings: parsed.findings.clone(),
        fragments: BTreeMap::new(),
        shared: SharedResources::default(),
        rules: parsed.fleet.as_ref().and_then(|fleet| view.rules(fleet)),
        resolved: view.tls(key).map_or(&resolve::NONE, |tls| tls.resolved()),
        backends: SmallSet::default(),
        resources: BTreeSet::new(),
        passthrough_hosts: BTreeMap::new(),
        decisions: SmallMap::default(),
        totals: action::Totals::default(),
        canaries: BTreeSet::new(),
        canary_patterns: config::PatternCompiler::new(canary::PATTERN_BYTES_MAX),
        partial: false,
        blocked: false,
        serves: false,
        omitted: 0,
    };
    if let Some(fleet) = &parsed.fleet
        && builder.rules.is_some()
    {
        for rejection in builder.rejections() {
            builder.findings.push(rejection.clone().so(&builder.consequence("the Ingress")));
        }
        for (domain, claim) in parsed.domains.iter() {
            builder.domain(&HostKey { fleet: fleet.clone(), domain: domain.clone() }, claim);
        }
        if parsed.annotations.routing.canary.is_some() && builder.rejections().next().is_none() {
            builder.report_canary_routes();
        }
        for login in builder.resolved.route_policies.iter().filter_map(|(_, policy)| policy.login()) {
            let hosts = parsed.domains.iter().filter(|(_, claim)| !claim.weak).map(|(host, _)| host.as_str());
            builder.findings.push(redirect_uri_note(login, hosts));
        }
        builder.findings.extend(parsed.annotations.findings.iter().chain(&builder.resolved.findings).cloned());
        if builder.rejections().next().is_none()
            && let Some(tls) = view.tls(key)
        {
            builder.findings.extend(tls.findings.iter().cloned());
        }
    }
    Some(builder.finish())
}

struct Builder<'a> {
    view: &'a dyn OutputView,
    parsed: &'a Parsed,
    findings: Vec<Finding>,
    fragments: BTreeMap<ResourceId, Resource>,
    shared: SharedResources,
    rules: Option<&'a Rules>,
    resolved: &'a ResolvedAnnotations,
    backends: SmallSet<BackendRef>,
    resources: BTreeSet<ResourceId>,
    passthrough_hosts: BTreeMap<Domain, HostTls>,
    decisions: SmallMap<NamespacedName, Decisions>,
    totals: action::Totals,
    /// The canaries accepted into the current fragment, for its origin.
    canaries: BTreeSet<ObjectRef>,
    canary_patterns: config::PatternCompiler,
    partial: bool,
    /// Whether the TLS mode of a host, or the main Ingress of a canary, blocks this Ingress.
    blocked: bool,
    /// Whether the Ingress has routes on a host that does not block it.
    serves: bool,
    /// The number of findings above the limit.
    omitted: usize,
}

impl<'a> Builder<'a> {
    fn rejections(&self) -> impl Iterator<Item = &'a Finding> + use<'a> {
        self.parsed.annotations.rejections.iter().chain(&self.resolved.rejections)
    }

    /// Describes what happens to requests when `subject`, the Ingress or one of its paths, is not served.
    fn consequence(&self, subject: &str) -> String {
        if self.parsed.annotations.routing.canary.is_some() {
            "the canary receives no requests until this is fixed".to_owned()
        } else {
            format!("{subject} returns 503 until this is fixed")
        }
    }

    fn report_annotation(
        &mut self,
        name: &str,
        make: fn(Reason, String, String) -> Finding,
        reason: Reason,
        what: &str,
    ) {
        self.report(make(reason, self.annotation_field(name), what.to_owned()));
    }

    fn annotation_field(&self, name: &str) -> String {
        let prefix = self.rules.map_or("", |rules| &rules.settings.ingress.annotations_prefix);
        annotation_field(&format!("{prefix}/{name}"))
    }

    fn report(&mut self, finding: Finding) {
        if self.findings.len() >= FINDINGS_MAX {
            self.omitted += 1;
        } else if !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
    }

    fn finish(mut self) -> (Output, Vec<Resource>) {
        let fleet = self.parsed.fleet.clone();
        let blocked = self.blocked && !self.serves;
        if blocked {
            let conflicts = self.findings.iter_mut().filter(|finding| finding.reason == Reason::TlsModeConflict);
            conflicts.for_each(|finding| finding.reason = Reason::Rejected);
        }
        let refused = blocked || self.rejections().next().is_some() || fleet.is_none();
        let certificate_requests = if refused { Box::default() } else { self.certificate_requests() };
        let faulty = self.parsed.findings.iter().any(|finding| finding.severity == Severity::Warning);
        let served = match (refused, self.partial || faulty) {
            (true, _) => Served::Refused,
            (false, true) => Served::Partly,
            (false, false) => Served::Full,
        };
        if self.omitted > 0 {
            let message = format!("{} more findings are not listed; fix the listed ones first", self.omitted);
            self.findings.push(Finding::warning(Reason::MoreFindings, "", message));
        }
        // Warnings come first. The sort is stable, which preserves field order.
        self.findings.sort_by_key(|finding| finding.severity);
        debug_assert!(Severity::Warning < Severity::Note);

        self.resources.extend(self.shared.ids());
        if !refused && !self.fragments.is_empty() {
            for (_, policy) in self.resolved.forwarding() {
                let (namespace, name) = &policy.policy;
                self.resources.insert(route_policy_resource(&NamespacedName::new(namespace, name)));
            }
        }
        let resources = fleet.iter().flat_map(|fleet| self.resources.iter().map(|id| (fleet.clone(), id.clone())));
        let draft = Draft {
            certificate_requests,
            conditions: Box::default(),
            gateway: None,
            served,
            fleets: fleet.iter().cloned().collect(),
            resources: resources.collect(),
            findings: self.findings,
        };
        let output = Output {
            fleet,
            fragments: self.fragments.keys().map(|id| (id.clone(), ())).collect(),
            passthrough_hosts: self.passthrough_hosts,
            shared: self.shared,
            decisions: self.decisions,
            backends: self.backends,
            draft: Arc::new(draft),
        };
        (output, self.fragments.into_values().collect())
    }
}
