//! Canaries claim nothing. Each bids for paths, and the Ingress that has a path answers every bid for it (ADR 0058).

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

/// One route of a canary whose Service is there.
#[derive(Clone, Debug)]
pub(crate) struct Bid {
    pub(crate) canary: Arc<Parsed>,
    /// Its place in [`Parsed::shadows`].
    pub(crate) at: usize,
    pub(crate) target: Target,
}

/// What comes of a bid.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Answer {
    /// It is served once these are live.
    Taken(Vec<ResourceId>),
    /// This canary came first.
    Second(NamespacedName),
    SameService,
    /// The main Ingress lets in whom the canary would keep out.
    Unguarded,
}

/// The answers of one Ingress to one canary, by [`Bid::at`] and the name that the host is served under.
pub(crate) type Answers = BTreeMap<(usize, Domain), Answer>;

/// The smallest is the oldest.
type Rank = ((i64, NamespacedName), usize);

/// All bids and answers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Canaries {
    /// By path and namespace.
    bids: Table<(PathSlot, Box<str>), Map<Rank, Bid>>,
    /// Where the bids of each canary stand.
    placed: Table<NamespacedName, Vec<(PathSlot, Rank)>>,
    /// By canary, then by who answers.
    answers: Table<NamespacedName, Map<NamespacedName, Answers>>,
}

impl Bid {
    /// Whether it is for this route, given that it stands at its path. No path type changes what an expression matches.
    pub(crate) fn is_for(&self, main: &Route) -> bool {
        let (_, own) = &self.canary.shadows[self.at];
        match &main.expression {
            None => own.kind == main.kind && own.fault.is_none(),
            Some(expression) => own.written() == main.written() && (own.kind == main.kind || !expression.is_plain),
        }
    }
}

/// The bids of an Ingress. Only the main Ingress knows whether a path is an expression, so both readings get one.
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
    /// Replaces the bids of an Ingress, and tells the paths of the old and the new ones.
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

    /// The bids of a namespace for a route, the oldest first.
    pub(crate) fn bids(&self, host: &HostKey, route: &Route, namespace: &str) -> Vec<&Bid> {
        let bids = (self.bids.len() > 0).then(|| self.bids.get(&(route.slot(host.clone()), namespace.into())));
        bids.flatten().into_iter().flat_map(Map::values).filter(|bid| bid.is_for(route)).collect()
    }

    /// Puts or removes what an Ingress answers a canary.
    pub(crate) fn answer(&mut self, canary: &NamespacedName, main: &NamespacedName, answers: Option<&Answers>) {
        match answers {
            Some(answers) => drop(self.answers.or_default(canary).insert(main.clone(), answers.clone())),
            None => self.answers.remove_nested(canary, main),
        }
    }

    /// What a canary is answered, by who answers.
    pub(crate) fn answers(&self, canary: &NamespacedName) -> Option<&Map<NamespacedName, Answers>> {
        self.answers.get(canary)
    }
}

/// That of a route, without a word if there is none.
fn target(view: &dyn ReferenceView, route: &Route) -> Option<Target> {
    let (service, wanted) = route.service.as_ref()?;
    let shape =
        view.backend(service).filter(|shape| shape.external.as_deref().and_then(address::refused_name).is_none())?;
    Some(Target { service: service.clone(), shape: Arc::clone(shape), port: shape.find(wanted)?.port })
}
