//! A canary claims nothing: its routes are candidates, which the owner of each path accepts or declines (ADR 0019).

use std::collections::BTreeMap;
use std::sync::Arc;

use compact_str::CompactString;
use config::{Domain, ResourceId};

use super::parse::{Parsed, Route};
use super::path_claims::{PathKind, PathSlot};
use crate::collections::{SmallMap, Table};
use crate::model::HostKey;
use crate::objects::NamespacedName;
use crate::references::ReferenceView;
use crate::references::backend::Target;

/// A canary route whose Service exists.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    pub(crate) canary: Arc<Parsed>,
    /// The index in [`Parsed::canary_routes`].
    pub(crate) at: usize,
    pub(crate) target: Target,
}

/// The main Ingress's decision on a candidate.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Decision {
    /// The route is served once these resources are live.
    Accepted(Vec<ResourceId>),
    /// The path already has this canary.
    Conflict(NamespacedName),
    SameService,
    /// The main Ingress lacks access control that the canary has.
    Unprotected,
    /// The header regexes of the canaries of the main Ingress exceed their combined limit.
    TooLarge,
}

/// The decisions of one Ingress for one canary, by [`Candidate::at`] and served host name.
pub(crate) type Decisions = BTreeMap<(usize, Domain), Decision>;

/// Sorts oldest first.
type Rank = ((i64, NamespacedName), usize);

/// The index of all candidates and decisions.
#[derive(Clone, Debug, Default)]
pub(crate) struct Canaries {
    /// By path and namespace.
    candidates: Table<(PathSlot, CompactString), SmallMap<Rank, Candidate>>,
    /// The keys of each canary's candidates, for removal.
    placed: Table<NamespacedName, Vec<(PathSlot, Rank)>>,
    /// By canary, then by main Ingress.
    decisions: Table<NamespacedName, SmallMap<NamespacedName, Decisions>>,
}

impl Candidate {
    /// Returns whether the candidate matches a route in the same slot. Regular expressions ignore the path type.
    pub(crate) fn is_for(&self, main: &Route) -> bool {
        let (_, own) = &self.canary.canary_routes[self.at];
        match &main.expression {
            None => own.kind == main.kind && own.fault().is_none(),
            Some(expression) => own.written() == main.written() && (own.kind == main.kind || !expression.is_plain),
        }
    }
}

/// Returns the candidates of a canary. The main Ingress decides if a path is a regex, so both slots are listed.
pub(crate) fn candidates(view: &dyn ReferenceView, canary: &Arc<Parsed>) -> Vec<(PathSlot, Candidate)> {
    let mut candidates = Vec::new();
    if !canary.annotations.rejections.is_empty() {
        return candidates;
    }
    let Some(fleet) = &canary.fleet else { return candidates };
    for (at, (domain, route)) in canary.canary_routes.iter().enumerate() {
        let Some(target) = target(view, canary, route) else { continue };
        let candidate = Candidate { canary: Arc::clone(canary), at, target };
        let as_text = route.slot(HostKey { fleet: fleet.clone(), domain: domain.clone() });
        let path = config::compared(route.written()).into_owned();
        let as_expression = PathSlot { kind: PathKind::Prefix, path: path.into(), ..as_text.clone() };
        if route.kind != PathKind::Default && as_expression != as_text {
            candidates.push((as_expression, candidate.clone()));
        }
        candidates.push((as_text, candidate));
    }
    candidates
}

impl Canaries {
    /// Replaces the candidates of a canary and returns the old and new slots.
    pub(crate) fn set_candidates(
        &mut self,
        canary: &NamespacedName,
        candidates: Vec<(PathSlot, Candidate)>,
    ) -> Vec<PathSlot> {
        let mut slots = Vec::new();
        for (slot, rank) in self.placed.remove(canary).into_iter().flatten() {
            self.candidates.remove_nested(&(slot.clone(), canary.namespace.clone()), &rank);
            slots.push(slot);
        }
        for (slot, candidate) in candidates {
            let rank = (candidate.canary.age(), candidate.at);
            self.candidates.or_default(&(slot.clone(), canary.namespace.clone())).insert(rank.clone(), candidate);
            self.placed.or_default(canary).push((slot.clone(), rank));
            slots.push(slot);
        }
        slots
    }

    /// Returns the candidates in `namespace` for a route, oldest first.
    pub(crate) fn candidates(&self, host: &HostKey, route: &Route, namespace: &str) -> Vec<&Candidate> {
        let candidates =
            (!self.candidates.is_empty()).then(|| self.candidates.get(&(route.slot(host.clone()), namespace.into())));
        candidates
            .flatten()
            .into_iter()
            .flat_map(SmallMap::values)
            .filter(|candidate| candidate.is_for(route))
            .collect()
    }

    /// Sets or removes the decisions of `main` for a canary.
    pub(crate) fn set_decisions(
        &mut self,
        canary: &NamespacedName,
        main: &NamespacedName,
        decisions: Option<&Decisions>,
    ) {
        match decisions {
            Some(decisions) => drop(self.decisions.or_default(canary).insert(main.clone(), decisions.clone())),
            None => self.decisions.remove_nested(canary, main),
        }
    }

    /// Returns the decisions for a canary, by main Ingress.
    pub(crate) fn decisions(&self, canary: &NamespacedName) -> Option<&SmallMap<NamespacedName, Decisions>> {
        self.decisions.get(canary)
    }
}

/// Resolves the backend of a route without reporting findings.
pub(crate) fn target(view: &dyn ReferenceView, ingress: &Parsed, route: &Route) -> Option<Target> {
    let (service, wanted) = route.service.as_ref()?;
    let info = view.backend(service).filter(|info| info.refused_external_name(ingress.external_names).is_none())?;
    crate::references::target(view, service, info, info.find(wanted)?.port).ok()
}
