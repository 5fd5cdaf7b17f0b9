//! These units parse an Ingress, resolve its references and build its output.

use std::sync::Arc;

use crate::engine::Engine;
use crate::ingress::output::{self, Output};
use crate::ingress::parse::{self, Parsed};
use crate::ingress::{admission, canary};
use crate::model::HostKey;
use crate::objects::{NamespacedName, ObjectId};
use crate::stages::{IngressStages, Key, Unit, View};

impl Engine {
    pub(super) fn parse(&mut self, unit: &Unit, key: &NamespacedName) {
        let exists = self.world.ingress(key).is_some();
        let refs = if exists { unit.refs(&self.world, &self.stages) } else { Vec::new() };
        self.declare(unit, refs);
        let view = View::new(&self.world, &self.stages, unit);
        let new = parse::parse(&view, key).map(Arc::new);
        if let Some(tenant) = new.as_ref().and_then(|parsed| admission::capped_tenant(&view, parsed)) {
            self.demand(key, new.map(|parsed| (tenant, parsed)));
        } else {
            self.demand(key, None);
            self.pass_on(key, new);
        }
    }

    /// Stores the parsed Ingress and queues its later units if it changed.
    pub(super) fn pass_on(&mut self, key: &NamespacedName, new: Option<Arc<Parsed>>) {
        let ours = new.is_some();
        let ingress = self.stages.ingresses.or_default(key);
        if ingress.parsed == new {
            self.prune(key);
            return;
        }
        ingress.parsed = new;
        for later in [Unit::Tls(key.clone()), Unit::Output(key.clone())] {
            let refs = if ours { later.refs(&self.world, &self.stages) } else { Vec::new() };
            self.declare(&later, refs);
            self.queue.insert(later);
        }
    }

    pub(super) fn tls(&mut self, unit: &Unit, key: &NamespacedName) {
        let new = View::new(&self.world, &self.stages, unit).choose_tls(key);
        let ingress = self.stages.ingresses.or_default(key);
        if ingress.tls.as_deref() != new.as_ref() {
            ingress.tls = new.map(Arc::new);
            self.touch(&Key::Tls(key.clone()));
        }
        self.register(key);
        let canary = self.stages.parsed(key).filter(|parsed| !parsed.shadows.is_empty());
        let bids = canary.map(|parsed| canary::bids(&View::new(&self.world, &self.stages, unit), parsed));
        for slot in self.stages.canaries.bid(key, bids.unwrap_or_default()) {
            self.touch(&Key::Path(slot));
        }
    }

    pub(super) fn output(&mut self, unit: &Unit, key: &NamespacedName) {
        let new = output::output(&View::new(&self.world, &self.stages, unit), key);
        let ingress = self.stages.ingresses.or_default(key);
        if ingress.output.as_deref() == new.as_ref() {
            self.prune(key);
            return;
        }
        let new = new.map(Arc::new);
        let old = std::mem::replace(&mut ingress.output, new.clone());
        self.count(new.as_deref(), true);
        self.count(old.as_deref(), false);
        for canary in old.iter().chain(&new).flat_map(|output| output.answers.keys()) {
            self.stages.canaries.answer(canary, key, new.as_ref().and_then(|new| new.answers.get(canary)));
            self.touch(&Key::Answers(canary.clone()));
        }
        if let Some(old) = &old
            && let Some(fleet) = &old.fleet
        {
            let stays = |id| new.as_ref().is_some_and(|new| new.fleet == old.fleet && new.fragment(id).is_some());
            for id in old.fragments.iter().map(|resource| &resource.id).filter(|id| !stays(id)) {
                self.ledger.resource(fleet, id, None);
            }
        }
        for output in old.iter().chain(&new) {
            let Some(fleet) = &output.fleet else { continue };
            output
                .passed
                .keys()
                .for_each(|domain| self.emit_host(&HostKey { fleet: fleet.clone(), domain: domain.clone() }));
        }
        let draft = new.as_ref().map(|new| Arc::clone(&new.draft));
        self.ledger.draft(&ObjectId::new("Ingress", key.clone()), draft);
        if let Some(new) = &new
            && let Some(fleet) = &new.fleet
        {
            for resource in &new.fragments {
                self.ledger.resource(fleet, &resource.id, Some(resource.clone()));
            }
        }
        self.prune(key);
    }

    fn count(&mut self, output: Option<&Output>, more: bool) {
        let Some(output) = output else { return };
        if let Some(fleet) = &output.fleet {
            self.needs.hold(fleet, &output.held, more);
        }
        output.backends.iter().for_each(|backend| self.needs.backend(backend, more));
    }

    /// Removes the entry of an Ingress once it is empty.
    fn prune(&mut self, key: &NamespacedName) {
        if self.stages.ingresses.get(key).is_some_and(|ingress| *ingress == IngressStages::default()) {
            self.stages.ingresses.remove(key);
        }
    }
}
