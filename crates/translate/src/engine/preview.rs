//! Tries objects on a copy of the engine, and looks up what is needed to compare the copy with the original.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use config::{Domain, Kind, ResourceId};

use super::Engine;
use crate::cluster::{Change, FleetName};
use crate::collections::SmallMap;
use crate::ingress::hosts::AliasState;
use crate::model::{Delta, Draft, HostKey};
use crate::objects::{Object, ObjectId, ObjectKind};
use crate::stages::emit;
use crate::tenancy::claims::HostClaims;
use crate::tenancy::port_claims::{ClaimKind, PortClaims};

impl Engine {
    /// Returns a copy of this engine that has applied `objects`, with the delta of that step.
    ///
    /// `may_continue` is called before each unit of work. If it returns `false`, the result is `None`.
    pub fn preview(&self, objects: Vec<Arc<Object>>, may_continue: &dyn Fn() -> bool) -> Option<(Engine, Delta)> {
        let changes = Vec::from_iter(objects.into_iter().map(Change::Put));
        let mut copy = self.clone();
        if !copy.started {
            copy.rebuild();
        }

        copy.queue_changes(&changes);
        while !copy.queue.is_empty() {
            if !may_continue() {
                return None;
            }
            copy.run_first_unit();
        }

        copy.run();
        let delta = copy.ledger.finish();
        Some((copy, delta))
    }

    /// Returns the fleets, sorted.
    pub fn fleets(&self) -> impl Iterator<Item = &FleetName> {
        self.ledger.fleets()
    }

    /// Returns the bytes of a resource.
    pub fn resource_bytes(&self, fleet: &FleetName, id: &ResourceId) -> Option<Bytes> {
        self.ledger.bytes(fleet, id)
    }

    /// Returns the IDs of all resources of a fleet. Sorts on every call.
    pub fn resource_ids(&self, fleet: &FleetName) -> impl Iterator<Item = &ResourceId> + use<'_> {
        self.ledger.ids(fleet)
    }

    /// Returns the draft of an object.
    pub fn draft_of(&self, object: &ObjectId) -> Option<&Draft> {
        self.ledger.drafts().get(object).map(Arc::as_ref)
    }

    /// Returns the fragments that serve exactly this hostname, and the other fragments of their objects.
    pub fn fragments_of_host(&self, fleet: &FleetName, domain: &Domain) -> BTreeSet<ResourceId> {
        let stages = &self.stages;
        let key = HostKey { fleet: fleet.clone(), domain: domain.clone() };
        let mut ids = BTreeSet::from_iter(emit::host(stages, &key).into_iter().map(|resource| resource.id));

        let mut hosts = vec![&key];
        if let Some(AliasState::Granted(claim, _)) = stages.aliases.get(&key) {
            hosts.push(&claim.host);
        }
        let ingresses = hosts.into_iter().filter_map(|host| stages.claims.host(host)).flat_map(HostClaims::all);
        let ingresses = ingresses.map(|claimant| ObjectId::new(ObjectKind::Ingress, claimant.source.clone()));

        let ports = stages.gateway.claims.get(&key).into_iter().flat_map(SmallMap::values);
        let routes = ports.flat_map(PortClaims::claims).filter(|claim| claim.kind == ClaimKind::Route);

        for object in ingresses.chain(routes.map(|claim| claim.source.clone())) {
            let resources = self.draft_of(&object).into_iter().flat_map(|draft| &draft.resources);
            ids.extend(resources.filter(|(of, _)| of == fleet).map(|(_, id)| id.clone()));
        }
        ids.retain(|id| id.kind == Kind::Fragment);
        ids
    }
}
