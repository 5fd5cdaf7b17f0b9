//! Finds the objects whose drafts list a resource, any pool of a backend, or a fragment for a hostname.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};

use config::{Domain, FragmentName, HostName, Kind, PoolName, ResourceId};
use translate::collections::{SmallSet, Table};
use translate::{BackendRef, Draft, FleetName, ObjectId, ObjectKind, route_fragment_hostname};

use super::ranges;

/// Returns the pools among some resources.
pub(super) fn pools<'a>(resources: impl Iterator<Item = &'a ResourceId>) -> impl Iterator<Item = PoolName> {
    resources.filter(|id| id.kind == Kind::Pool).filter_map(|id| PoolName::from_name(&id.name).ok())
}

/// Returns the Service ports behind the pools of a draft.
pub(super) fn backends(resources: &[(FleetName, ResourceId)]) -> BTreeSet<BackendRef> {
    pools(resources.iter().map(|(_, id)| id)).map(|pool| BackendRef::from(&pool)).collect()
}

/// The objects that use each resource.
///
/// The key is a 64-bit hash, which is a quarter of the size of the fleet and ID. Its seed is random, so that tenants
/// cannot choose names that collide. A collision would attribute the resource to one more object in status and logs.
#[derive(Clone, Debug, Default)]
pub(in crate::report) struct ResourceUsers {
    hasher: RandomState,
    users: Table<u64, SmallSet<ObjectId>>,
}

impl ResourceUsers {
    fn key(&self, fleet: &FleetName, resource: &ResourceId) -> u64 {
        self.hasher.hash_one((&fleet.namespace, &fleet.name, resource))
    }

    fn hostname_key(&self, fleet: &FleetName, host: &Domain, hostname: &str) -> u64 {
        self.hasher.hash_one((&fleet.namespace, &fleet.name, host.as_str(), hostname))
    }

    /// Returns the keys under which an object with these resources is a user.
    fn keys(&self, object: &ObjectId, resources: &[(FleetName, ResourceId)]) -> Vec<u64> {
        let mut keys = Vec::from_iter(backends(resources).into_iter().map(|backend| self.hasher.hash_one(backend)));
        for (fleet, resource) in resources {
            keys.push(self.key(fleet, resource));
            if object.kind().is_route()
                && resource.kind == Kind::Fragment
                && let Ok(fragment) = FragmentName::from_name(&resource.name)
            {
                keys.push(self.hostname_key(fleet, &fragment.domain, route_fragment_hostname(&fragment)));
            }
        }
        keys
    }

    /// Records that the draft of an object was replaced.
    pub(super) fn redrafted(&mut self, object: &ObjectId, old: Option<&Draft>, new: Option<&Draft>) {
        let [old, new] = [old, new].map(|draft| draft.map_or(&[][..], |draft| &draft.resources));
        if old == new {
            return;
        }
        for key in self.keys(object, old) {
            self.users.remove_nested(&key, object);
        }
        for key in self.keys(object, new) {
            self.users.or_default(&key).insert(object.clone(), ());
        }
    }

    /// Returns the Ingresses on a host, and its routes for one of the `covering` hostnames, in one namespace or in all.
    /// Returns `None` if the namespace has nothing on the host, for any hostname.
    pub(super) fn of_name(
        &self,
        fleet: &FleetName,
        host: &HostName,
        covering: &[Domain],
        namespace: Option<&str>,
    ) -> Option<Vec<ObjectId>> {
        let select = |key: u64, is_wanted: fn(ObjectKind) -> bool| {
            let users = self.users.get(&key).into_iter();
            users.flat_map(move |users| ranges::select(is_wanted, namespace, move |first| users.keys_from(first)))
        };
        let of_host = self.key(fleet, &ResourceId { kind: Kind::Host, name: host.to_name() });
        if namespace.is_some() && select(of_host, |_| true).next().is_none() {
            return None;
        }

        let mut users = Vec::from_iter(select(of_host, |kind| kind == ObjectKind::Ingress).cloned());
        for hostname in covering {
            let of_hostname = self.hostname_key(fleet, &host.domain, hostname.as_str());
            users.extend(select(of_hostname, ObjectKind::is_route).cloned());
        }
        Some(users)
    }

    /// Returns the objects that use a backend in any fleet, sorted.
    pub(in crate::report) fn of_backend<'a>(
        &'a self,
        backend: &BackendRef,
    ) -> impl Iterator<Item = &'a ObjectId> + use<'a> {
        self.users.get(&self.hasher.hash_one(backend)).into_iter().flat_map(SmallSet::keys)
    }

    /// Returns the objects that use a resource, sorted.
    pub(in crate::report) fn of<'a>(
        &'a self,
        fleet: &FleetName,
        id: &ResourceId,
    ) -> impl Iterator<Item = &'a ObjectId> + use<'a> {
        self.users.get(&self.key(fleet, id)).into_iter().flat_map(SmallSet::keys)
    }
}
