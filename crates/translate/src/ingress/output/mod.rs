//! The last stage of an Ingress builds its fragments, their pools and its status draft.

mod action;
mod backend;
mod canary;
mod conflicts;
mod forward;
mod fragment;
mod issuance;
mod modes;
mod order;
mod site;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Domain, HostTls, ObjectRef, Resource, ResourceId};

use super::annotations::Refusal;
use super::canary::{Answers, Bid};
use super::hosts::{AliasState, HostView};
use super::parse::{Parsed, Route};
use super::path_claims::{Contender, PathSlot};
use super::resolve::{self, Referents};
use super::rules::Rules;
use super::tls::TlsChoices;
use crate::cluster::FleetName;
use crate::collections::Map;
use crate::model::{BackendRef, Draft, Finding, Held, HostKey, Served, Severity, reasons};
use crate::objects::{FINDINGS_MAX, NamespacedName};

/// Read access to the results of all earlier stages.
pub(crate) trait OutputView: HostView {
    fn parsed(&self, key: &NamespacedName) -> Option<&Parsed>;
    fn tls(&self, key: &NamespacedName) -> Option<&TlsChoices>;
    fn alias(&self, key: &HostKey) -> Option<&AliasState>;
    /// Returns the winner of a path on a host that `namespace` owns.
    fn path_winner(&self, slot: &PathSlot, namespace: &str) -> Option<&Contender>;
    /// Returns the canary routes in `namespace` that match `route`, oldest first.
    fn bids(&self, host: &HostKey, route: &Route, namespace: &str) -> Vec<&Bid>;
    fn answers(&self, canary: &NamespacedName) -> Option<&Map<NamespacedName, Answers>>;
}

/// The translation of one Ingress.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Output {
    pub(crate) fleet: Option<FleetName>,
    /// Sorted by ID.
    pub(crate) fragments: Box<[Resource]>,
    /// The hosts with TLS passthrough.
    pub(crate) passed: BTreeMap<Domain, HostTls>,
    /// The resources that the fragments and passthrough hosts refer to.
    pub(crate) held: Held,
    /// All resolved Service ports, served or not, sorted.
    pub(crate) backends: Box<[BackendRef]>,
    /// By canary.
    pub(crate) answers: Map<NamespacedName, Answers>,
    pub(crate) draft: Arc<Draft>,
}

impl Output {
    pub(crate) fn fragment(&self, id: &ResourceId) -> Option<&Resource> {
        let at = self.fragments.binary_search_by(|resource| resource.id.cmp(id)).ok()?;
        Some(&self.fragments[at])
    }
}

/// Builds the output of an Ingress. Returns `None` if this controller does not serve it.
pub(crate) fn output(view: &dyn OutputView, key: &NamespacedName) -> Option<Output> {
    let parsed = view.parsed(key)?;
    let mut work = Work {
        view,
        parsed,
        findings: parsed.findings.clone(),
        fragments: BTreeMap::new(),
        held: Held::default(),
        rules: parsed.fleet.as_ref().and_then(|fleet| view.rules(fleet)),
        referents: view.tls(key).map_or(&resolve::NONE, |tls| tls.referents()),
        backends: BTreeSet::new(),
        resources: BTreeSet::new(),
        passed: BTreeMap::new(),
        answers: Map::default(),
        room: action::Room::default(),
        canaries: BTreeSet::new(),
        lost: false,
        barred: false,
        serves: false,
        more: 0,
    };
    if let Some(fleet) = &parsed.fleet
        && work.rules.is_some()
    {
        for Refusal { annotation, why } in work.refusals() {
            let field =
                if annotation.is_empty() { "spec".to_owned() } else { format!("metadata.annotations[{annotation}]") };
            let message = format!("{why}; {}", work.consequence());
            work.findings.push(Finding::warning(reasons::REJECTED, field, message));
        }
        for (domain, claim) in parsed.domains.iter() {
            work.domain(&HostKey { fleet: fleet.clone(), domain: domain.clone() }, claim);
        }
        if parsed.annotations.routing.canary.is_some() && work.refusals().next().is_none() {
            work.shadows();
        }
        work.findings.extend(parsed.annotations.findings.iter().chain(&work.referents.findings).cloned());
        if work.refusals().next().is_none()
            && let Some(tls) = view.tls(key)
        {
            work.findings.extend(tls.findings.iter().cloned());
        }
    }
    Some(work.finish())
}

struct Work<'a> {
    view: &'a dyn OutputView,
    parsed: &'a Parsed,
    findings: Vec<Finding>,
    fragments: BTreeMap<ResourceId, Resource>,
    held: Held,
    rules: Option<&'a Rules>,
    referents: &'a Referents,
    backends: BTreeSet<BackendRef>,
    resources: BTreeSet<ResourceId>,
    passed: BTreeMap<Domain, HostTls>,
    answers: Map<NamespacedName, Answers>,
    room: action::Room,
    /// The canaries accepted into the current fragment, for its origin.
    canaries: BTreeSet<ObjectRef>,
    lost: bool,
    /// Whether the TLS mode of a host, or the main Ingress of a canary, blocks this Ingress.
    barred: bool,
    /// Whether the Ingress has routes on a host that does not block it.
    serves: bool,
    /// The number of findings above the limit.
    more: usize,
}

impl<'a> Work<'a> {
    fn refusals(&self) -> impl Iterator<Item = &'a Refusal> + use<'a> {
        self.parsed.annotations.refusals.iter().chain(&self.referents.refusals)
    }

    /// Describes what happens to requests when the Ingress or a route is not served.
    fn consequence(&self) -> &'static str {
        if self.parsed.annotations.routing.canary.is_some() {
            "the canary receives no requests until this is fixed"
        } else {
            "the Ingress returns 503 until this is fixed"
        }
    }

    fn about(
        &mut self,
        name: &str,
        make: fn(&'static str, String, String) -> Finding,
        reason: &'static str,
        what: &str,
    ) {
        let prefix = self.rules.map_or("", |rules| &rules.settings.annotations_prefix);
        self.say(make(reason, format!("metadata.annotations[{prefix}/{name}]"), what.to_owned()));
    }

    fn say(&mut self, finding: Finding) {
        if self.findings.len() >= FINDINGS_MAX {
            self.more += 1;
        } else if !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
    }

    fn finish(mut self) -> Output {
        let fleet = self.parsed.fleet.clone();
        let barred = self.barred && !self.serves;
        if barred {
            let conflicts = self.findings.iter_mut().filter(|finding| finding.reason == reasons::TLS_MODE_CONFLICT);
            conflicts.for_each(|finding| finding.reason = reasons::REJECTED);
        }
        let refused = barred || self.refusals().next().is_some() || fleet.is_none();
        let faulty = self.parsed.findings.iter().any(|finding| finding.severity == Severity::Warning);
        let served = match (refused, self.lost || faulty) {
            (true, _) => Served::Refused,
            (false, true) => Served::Partly,
            (false, false) => Served::Full,
        };
        if self.more > 0 {
            let message = format!("{} more findings are not listed; fix the listed ones first", self.more);
            self.findings.push(Finding::warning(reasons::MORE, "", message));
        }
        // Warnings come first. The sort is stable, which preserves field order.
        self.findings.sort_by_key(|finding| finding.severity);
        debug_assert!(Severity::Warning < Severity::Note);
        self.resources.extend(self.held.ids());
        let resources = fleet.iter().flat_map(|fleet| self.resources.iter().map(|id| (fleet.clone(), id.clone())));
        let draft = Draft {
            uncertified: if refused { Box::default() } else { issuance::candidates(self.view, self.parsed) },
            conditions: Vec::new(),
            served,
            fleets: fleet.iter().cloned().collect(),
            resources: resources.collect(),
            findings: self.findings,
        };
        Output {
            fleet,
            fragments: self.fragments.into_values().collect(),
            passed: self.passed,
            held: self.held,
            answers: self.answers,
            backends: self.backends.into_iter().collect(),
            draft: Arc::new(draft),
        }
    }
}
