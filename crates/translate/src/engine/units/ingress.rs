//! These units parse an Ingress, resolve its references and build its output.

use std::sync::{Arc, LazyLock};

use config::ResourceId;

use crate::engine::Engine;
use crate::fleet_name::BudgetScope;
use crate::ingress::output::{self, Output};
use crate::ingress::parse::Parsed;
use crate::ingress::tls::TlsChoices;
use crate::ingress::{admission, canary};
use crate::model::HostKey;
use crate::objects::{NamespacedName, ObjectId, ObjectKind};
use crate::stages::{IngressStages, Key, Unit, View};

impl Engine {
    pub(super) fn parse(&mut self, unit: &Unit, key: &NamespacedName) {
        let exists = self.cluster.ingress(key).is_some();
        let declared_reads = if exists { unit.declared_reads(&self.cluster, &self.stages) } else { Vec::new() };
        self.declare(unit, declared_reads);
        let mut new = View::new(&self.cluster, &self.stages, unit).parse_ingress(key);
        if self.pin_hosts(key, new.as_ref().map(|(parsed, unclaimed)| (&**parsed, unclaimed))) {
            new = View::new(&self.cluster, &self.stages, unit).parse_ingress(key);
        }
        let new = new.map(|(parsed, _)| parsed);
        let old = std::mem::replace(&mut self.stages.ingresses.or_default(key).requested, new.clone());
        if let Some(old) = old
            && let Some(fleet) = &old.fleet
        {
            self.request_admission(&BudgetScope::of(fleet), admission::age(&old), None);
        }
        if let Some(new) = &new
            && let Some(fleet) = &new.fleet
            && let Some(ingress) = self.cluster.ingress(key)
        {
            self.request_admission(&BudgetScope::of(fleet), admission::age(new), Some(admission::usage(ingress, new)));
        } else {
            self.set_parsed(key, new);
        }
    }

    /// Stores the parsed Ingress and queues its later units if it changed.
    pub(super) fn set_parsed(&mut self, key: &NamespacedName, new: Option<Arc<Parsed>>) {
        let ours = new.is_some();
        let ingress = self.stages.ingresses.or_default(key);
        if ingress.parsed == new {
            self.prune(key);
            return;
        }
        ingress.parsed = new;
        for later in [Unit::Tls(key.clone()), Unit::Output(key.clone())] {
            let declared_reads = if ours { later.declared_reads(&self.cluster, &self.stages) } else { Vec::new() };
            self.declare(&later, declared_reads);
            self.queue.insert(later);
        }
    }

    pub(super) fn tls(&mut self, unit: &Unit, key: &NamespacedName) {
        let new = View::new(&self.cluster, &self.stages, unit).choose_tls(key);
        let ingress = self.stages.ingresses.or_default(key);
        if ingress.tls.as_deref() != new.as_ref() {
            // Ingresses without TLS and annotations share one result.
            static NONE: LazyLock<Arc<TlsChoices>> = LazyLock::new(Arc::default);
            ingress.tls = new.map(|new| if new == **NONE { Arc::clone(&NONE) } else { Arc::new(new) });
            self.invalidate(&Key::Tls(key.clone()));
        }
        self.register(key);
        let canary = self.stages.parsed(key).filter(|parsed| !parsed.canary_routes.is_empty());
        let candidates = canary.map(|parsed| canary::candidates(&View::new(&self.cluster, &self.stages, unit), parsed));
        for slot in self.stages.canaries.set_candidates(key, candidates.unwrap_or_default()) {
            self.invalidate(&Key::Path(slot.into()));
        }
    }

    pub(super) fn output(&mut self, unit: &Unit, key: &NamespacedName) {
        // The policies that a solver reads depend on the listener that its host has now.
        if matches!(unit, Unit::Output(_)) && self.stages.parsed(key).is_some_and(|parsed| parsed.is_solver) {
            self.declare(unit, unit.declared_reads(&self.cluster, &self.stages));
        }

        let (mut new, fragments) = output::output(&View::new(&self.cluster, &self.stages, unit), key).unzip();
        if let Some(fleet) = new.as_ref().and_then(|new| new.fleet.as_ref()) {
            fragments.into_iter().flatten().for_each(|resource| self.ledger.put(fleet, resource));
        }
        for new in new.iter_mut() {
            self.ledger.share_names(&mut new.draft);
        }
        let ingress = self.stages.ingresses.or_default(key);
        if ingress.output.as_deref() == new.as_ref() {
            self.prune(key);
            return;
        }
        let new = new.map(Arc::new);
        let old = std::mem::replace(&mut ingress.output, new.clone());
        self.count(new.as_deref(), true);
        self.count(old.as_deref(), false);
        for canary in old.iter().chain(&new).flat_map(|output| output.decisions.keys()) {
            self.stages.canaries.set_decisions(canary, key, new.as_ref().and_then(|new| new.decisions.get(canary)));
            self.invalidate(&Key::Decisions(canary.clone()));
        }
        if let Some(old) = &old
            && let Some(fleet) = &old.fleet
        {
            let stays =
                |id: &ResourceId| new.as_ref().is_some_and(|new| new.fleet == old.fleet && new.fragments.contains(id));
            for id in old.fragments.keys().filter(|id| !stays(id)) {
                self.ledger.resource(fleet, id, None);
            }
        }
        for output in old.iter().chain(&new) {
            let Some(fleet) = &output.fleet else { continue };
            output
                .passthrough_hosts
                .keys()
                .for_each(|domain| self.emit_host(&HostKey { fleet: fleet.clone(), domain: domain.clone() }));
        }
        let draft = new.as_ref().map(|new| Arc::clone(&new.draft));
        self.ledger.draft(&ObjectId::new(ObjectKind::Ingress, key.clone()), draft);
        self.prune(key);
    }

    fn count(&mut self, output: Option<&Output>, add: bool) {
        let Some(output) = output else { return };
        if let Some(fleet) = &output.fleet {
            self.refcounts.update(fleet, &output.shared, add);
        }
        output.backends.keys().for_each(|backend| self.refcounts.backend(backend, add));
    }

    /// Removes the entry of an Ingress once it is empty.
    fn prune(&mut self, key: &NamespacedName) {
        if self.stages.ingresses.get(key).is_some_and(|ingress| *ingress == IngressStages::default()) {
            self.stages.ingresses.remove(key);
        }
    }
}
