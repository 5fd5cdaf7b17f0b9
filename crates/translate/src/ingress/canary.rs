//! A canary claims nothing: its routes are candidates, which the owner of each path accepts or declines (ADR 0058).

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{Domain, ResourceId};

use super::parse::{Parsed, Route};
use super::path_claims::{PathKind, PathSlot};
use crate::collections::{Map, Table};
use crate::model::HostKey;
use crate::objects::NamespacedName;
use crate::references::backend::Target;
use crate::references::{ReferenceView, address};

/// A canary route whose Service exists.
#[derive(Clone, Debug)]
pub(crate) struct Bid {
    pub(crate) canary: Arc<Parsed>,
    /// The index in [`Parsed::canary_routes`].
    pub(crate) at: usize,
    pub(crate) target: Target,
}

/// The main Ingress's decision on a candidate.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Answer {
    /// The route is served once these resources are live.
    Taken(Vec<ResourceId>),
    /// The path already has this canary.
    Second(NamespacedName),
    SameService,
    /// The main Ingress lacks access control that the canary has.
    Unguarded,
}

/// The decisions of one Ingress for one canary, by [`Candidate::at`] and served host name.
pub(crate) type Answers = BTreeMap<(usize, Domain), Answer>;

/// Sorts oldest first.
type Rank = ((i64, NamespacedName), usize);

/// The index of all candidates and decisions.
#[derive(Clone, Debug, Default)]
pub(crate) struct Canaries {
    /// By path and namespace.
    bids: Table<(PathSlot, Box<str>), Map<Rank, Bid>>,
    /// The keys of each canary's candidates, for removal.
    placed: Table<NamespacedName, Vec<(PathSlot, Rank)>>,
    /// By canary, then by main Ingress.
    answers: Table<NamespacedName, Map<NamespacedName, Answers>>,
}

impl Bid {
    /// Returns whether the candidate matches a route in the same slot. Regular expressions ignore the path type.
    pub(crate) fn is_for(&self, main: &Route) -> bool {
        let (_, own) = &self.canary.shadows[self.at];
        match &main.expression {
            None => own.kind == main.kind && own.fault.is_none(),
            Some(expression) => own.written() == main.written() && (own.kind == main.kind || !expression.is_plain),
        }
    }
}

/// Returns the candidates of a canary. The main Ingress decides if a path is a regex, so both slots are listed.
pub(crate) fn bids(view: &dyn ReferenceView, canary: &Arc<Parsed>) -> Vec<(PathSlot, Bid)> {
    let mut bids = Vec::new();
    let Some(fleet) = canary.fleet.as_ref().filter(|_| canary.annotations.refusals.is_empty()) else { return bids };
    for (at, (domain, route)) in canary.shadows.iter().enumerate() {
        let Some(target) = target(view, route) else { continue };
        let bid = Bid { canary: Arc::clone(canary), at, target };
        let as_text = route.slot(HostKey { fleet: fleet.clone(), domain: domain.clone() });
        let path = config::compared(route.written()).into_owned();
        let as_expression = PathSlot { kind: PathKind::Prefix, path, ..as_text.clone() };
        if route.kind != PathKind::Default && as_expression != as_text {
            bids.push((as_expression, bid.clone()));
        }
        bids.push((as_text, bid));
    }
    bids
}

impl Canaries {
    /// Replaces the candidates of a canary and returns the old and new slots.
    pub(crate) fn bid(&mut self, canary: &NamespacedName, bids: Vec<(PathSlot, Bid)>) -> Vec<PathSlot> {
        let mut slots = Vec::new();
        for (slot, rank) in self.placed.remove(canary).into_iter().flatten() {
            self.bids.remove_nested(&(slot.clone(), canary.namespace.clone()), &rank);
            slots.push(slot);
        }
        for (slot, bid) in bids {
            let rank = (bid.canary.age(), bid.at);
            self.bids.or_default(&(slot.clone(), canary.namespace.clone())).insert(rank.clone(), bid);
            self.placed.or_default(canary).push((slot.clone(), rank));
            slots.push(slot);
        }
        slots
    }

    /// Returns the candidates in `namespace` for a route, oldest first.
    pub(crate) fn bids(&self, host: &HostKey, route: &Route, namespace: &str) -> Vec<&Bid> {
        let bids = (self.bids.len() > 0).then(|| self.bids.get(&(route.slot(host.clone()), namespace.into())));
        bids.flatten().into_iter().flat_map(Map::values).filter(|bid| bid.is_for(route)).collect()
    }

    /// Sets or removes the decisions of `main` for a canary.
    pub(crate) fn answer(&mut self, canary: &NamespacedName, main: &NamespacedName, answers: Option<&Answers>) {
        match answers {
            Some(answers) => drop(self.answers.or_default(canary).insert(main.clone(), answers.clone())),
            None => self.answers.remove_nested(canary, main),
        }
    }

    /// Returns the decisions for a canary, by main Ingress.
    pub(crate) fn answers(&self, canary: &NamespacedName) -> Option<&Map<NamespacedName, Answers>> {
        self.answers.get(canary)
    }
}

/// Resolves the backend of a route without reporting findings.
fn target(view: &dyn ReferenceView, route: &Route) -> Option<Target> {
    let (service, wanted) = route.service.as_ref()?;
    let shape =
        view.backend(service).filter(|shape| shape.external.as_deref().and_then(address::refused_name).is_none())?;
    Some(Target { service: service.clone(), shape: Arc::clone(shape), port: shape.find(wanted)?.port })
}
