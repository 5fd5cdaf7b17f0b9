//! Pools, member sets, certificates, policies and secret files are reference-counted, because objects share them.

use std::collections::BTreeSet;
use std::hash::Hash;
use std::sync::Arc;

use config::{CertificateName, MemberSetName, Resource, ResourceId, SecretDigest};

use super::ledger::Ledger;
use crate::cluster::FleetName;
use crate::collections::{SmallMap, Table};
use crate::model::{BackendRef, Members, ServicePool, SharedResources};
use crate::objects::{NamespacedName, SecretBytes};
use crate::references::certificate::{self, CertificateState};
use crate::references::derived::DerivedSets;
use crate::references::pool;
use crate::stages::Stages;

/// Reference counts, grouped by the object from which the resources are built.
type Counts<K, Of = NamespacedName> = Table<Of, SmallMap<K, usize>>;

#[derive(Clone, Debug, Default)]
pub(crate) struct RefCounts {
    /// By Service.
    pools: Counts<(ServicePool, FleetName)>,
    /// By Secret.
    certificates: Counts<(CertificateName, FleetName)>,
    /// By Service.
    backends: Counts<BackendRef>,
    policies: Counts<(ResourceId, FleetName), ResourceId>,
    /// The contents that each policy was last emitted with.
    policy_contents: Table<(ResourceId, FleetName), Arc<SharedResources>>,
    /// The private key that each certificate was last emitted with.
    keys: Table<(CertificateName, FleetName), SecretDigest>,
    /// The derived sets that each member set was last emitted with.
    derived: Table<(BackendRef, FleetName), DerivedSets>,
    secrets: Counted<SecretDigest, SecretBytes>,
    resources: Counted<ResourceId, Resource>,
    sets: Counted<MemberSetName, Members>,
    stale_pools: BTreeSet<(ServicePool, FleetName)>,
    stale_certificates: BTreeSet<(CertificateName, FleetName)>,
    stale_backends: BTreeSet<BackendRef>,
    stale_policies: BTreeSet<(ResourceId, FleetName)>,
}

/// Values that their users build. All users of a value change in the same step, so the last write wins.
#[derive(Clone, Debug)]
struct Counted<K: Ord + Hash, V> {
    counts: Table<(FleetName, K), usize>,
    /// Pending ledger writes, in order.
    writes: Vec<(FleetName, K, Option<V>)>,
}

impl<K: Ord + Hash, V> Default for Counted<K, V> {
    fn default() -> Counted<K, V> {
        Counted { counts: Table::default(), writes: Vec::new() }
    }
}

impl<K: Ord + Hash + Clone, V: Clone> Counted<K, V> {
    /// Adds a reference if `value` is given, and otherwise drops one.
    fn count(&mut self, fleet: &FleetName, key: &K, value: Option<&V>) {
        let place = (fleet.clone(), key.clone());
        let number = self.counts.or_default(&place);
        *number = if value.is_some() { *number + 1 } else { number.saturating_sub(1) };
        let last = *number == 0;
        if last {
            self.counts.remove(&place);
        }
        if last || value.is_some() {
            self.writes.push((place.0, place.1, value.cloned()));
        }
    }

    fn flush(&mut self, ledger: &mut Ledger, write: fn(&mut Ledger, &FleetName, &K, Option<V>)) {
        for (fleet, key, value) in std::mem::take(&mut self.writes) {
            write(ledger, &fleet, &key, value);
        }
    }
}

fn count<K: Ord + Clone, Of: Ord + Hash + Clone>(
    counts: &mut Counts<K, Of>,
    stale: &mut BTreeSet<K>,
    of: &Of,
    key: K,
    add: bool,
) {
    let named = counts.or_default(of);
    let number = named.or_default(key.clone());
    *number = if add { *number + 1 } else { number.saturating_sub(1) };
    let first = add && *number == 1;
    let last = *number == 0;
    if last {
        named.remove(&key);
        if named.is_empty() {
            counts.remove(of);
        }
    }
    if first || last {
        stale.insert(key);
    }
}

fn all<'a, K: Ord + Clone, Of: Ord + Hash>(counts: &'a Counts<K, Of>, of: &Of) -> impl Iterator<Item = &'a K> {
    counts.get(of).into_iter().flat_map(SmallMap::keys)
}

fn is_referenced<K: Ord + Clone, Of: Ord + Hash>(counts: &Counts<K, Of>, of: &Of, key: &K) -> bool {
    counts.get(of).is_some_and(|named| named.contains(key))
}

impl RefCounts {
    /// Adds or drops one reference to everything in `shared`.
    pub(crate) fn update(&mut self, fleet: &FleetName, shared: &SharedResources, add: bool) {
        shared.pools.keys().for_each(|pool| self.pool(fleet, pool, add));
        let Some(extras) = &shared.extras else { return };
        extras.certificates.keys().for_each(|certificate| self.certificate(fleet, certificate, add));
        extras.policies.keys().for_each(|id| self.policy(fleet, id, add));
        extras.resources.iter().for_each(|(id, resource)| self.resources.count(fleet, id, add.then_some(resource)));
        extras.files.iter().for_each(|(digest, bytes)| self.secrets.count(fleet, digest, add.then_some(bytes)));
        extras.sets.iter().for_each(|(name, members)| self.sets.count(fleet, name, add.then_some(members)));
    }

    fn pool(&mut self, fleet: &FleetName, pool: &ServicePool, add: bool) {
        count(&mut self.pools, &mut self.stale_pools, &pool.backend.service, (pool.clone(), fleet.clone()), add);
    }

    fn policy(&mut self, fleet: &FleetName, id: &ResourceId, add: bool) {
        count(&mut self.policies, &mut self.stale_policies, id, (id.clone(), fleet.clone()), add);
    }

    pub(crate) fn certificate(&mut self, fleet: &FleetName, certificate: &CertificateName, add: bool) {
        let secret = certificate::secret_of(certificate);
        let key = (certificate.clone(), fleet.clone());
        count(&mut self.certificates, &mut self.stale_certificates, &secret, key, add);
    }

    pub(crate) fn backend(&mut self, backend: &BackendRef, add: bool) {
        count(&mut self.backends, &mut self.stale_backends, &backend.service, backend.clone(), add);
    }

    pub(crate) fn service_changed(&mut self, service: &NamespacedName) {
        self.stale_pools.extend(all(&self.pools, service).cloned());
        self.stale_backends.extend(all(&self.backends, service).cloned());
    }

    pub(crate) fn secret_changed(&mut self, secret: &NamespacedName) {
        self.stale_certificates.extend(all(&self.certificates, secret).cloned());
    }

    pub(crate) fn policy_changed(&mut self, id: &ResourceId) {
        self.stale_policies.extend(all(&self.policies, id).cloned());
    }

    /// Writes everything that is stale to the ledger.
    pub(crate) fn flush(&mut self, stages: &Stages, ledger: &mut Ledger) {
        for key in std::mem::take(&mut self.stale_policies) {
            self.count_policy_contents(&key, stages);
        }
        for key in std::mem::take(&mut self.stale_pools) {
            self.flush_pool(&key, stages, ledger);
        }
        for key in std::mem::take(&mut self.stale_certificates) {
            self.flush_certificate(&key, stages, ledger);
        }
        self.secrets.flush(ledger, Ledger::secret);
        self.resources.flush(ledger, Ledger::resource);
        self.sets.flush(ledger, |ledger, fleet, set, members| ledger.members(fleet, &set.into(), members));
        for backend in std::mem::take(&mut self.stale_backends) {
            let wanted = is_referenced(&self.backends, &backend.service, &backend);
            ledger.backend(&backend, if wanted { stages.endpoints(&backend) } else { None });
        }
    }

    /// Replaces the reference to the old contents of a policy with one to the current contents, while it has users.
    fn count_policy_contents(&mut self, key: &(ResourceId, FleetName), stages: &Stages) {
        let (id, fleet) = key;
        let new = if is_referenced(&self.policies, id, key) { stages.policy_contents(fleet, id) } else { None };
        if let Some(new) = new {
            self.update(fleet, new, true);
        }
        if let Some(old) = self.policy_contents.set(key, new.cloned()) {
            self.update(fleet, &old, false);
        }
    }

    fn flush_pool(&mut self, key: &(ServicePool, FleetName), stages: &Stages, ledger: &mut Ledger) {
        let (ServicePool { backend, is_plain }, fleet) = key;
        let info = stages.backends.get(&backend.service).and_then(|state| state.info.as_ref());
        let named = is_referenced(&self.pools, &backend.service, key);
        if *is_plain {
            let pool = if named { info.map(|info| pool::plain(backend, info)) } else { None };
            let removed = || ResourceId { kind: config::Kind::Pool, name: backend.plain_pool().to_name() };
            ledger.resource(fleet, &pool.as_ref().map_or_else(removed, |pool| pool.id.clone()), pool);
        }
        // All pool variants of a port share one member set.
        let in_use =
            named || all(&self.pools, &backend.service).any(|(other, of)| other.backend == *backend && of == fleet);
        let set = info.filter(|info| in_use && info.external.is_none());
        ledger.members(fleet, backend, set.map(|_| stages.members(backend)));
        let new = set.and_then(|_| stages.derived(backend));
        let old = self.derived.set(&(backend.clone(), fleet.clone()), new.cloned());
        // The ledger cancels a removal against a write of the same members.
        let removed = old.iter().flat_map(|sets| sets.iter()).map(|(set, _)| (set, None));
        let written = new.iter().flat_map(|sets| sets.iter()).map(|(set, members)| (set, Some(members.clone())));
        for (set, members) in removed.chain(written) {
            ledger.members(fleet, &BackendRef::from(&set.name(&backend.set_name())), members);
        }
    }

    fn flush_certificate(&mut self, key: &(CertificateName, FleetName), stages: &Stages, ledger: &mut Ledger) {
        let (certificate, fleet) = key;
        let secret = certificate::secret_of(certificate);
        let usable = match stages.certificates.get(&secret) {
            Some(CertificateState::Usable(usable)) if is_referenced(&self.certificates, &secret, key) => Some(usable),
            _ => None,
        };
        let id = ResourceId { kind: config::Kind::Certificate, name: certificate.to_name() };
        ledger.resource(fleet, &id, usable.map(|usable| certificate::resource(certificate, usable)));
        // Two certificates may share one key, so keys are counted too.
        let old = match usable {
            Some(usable) => {
                let digest = usable.digest.clone();
                self.secrets.count(fleet, &digest, Some(&usable.key));
                self.keys.insert(key.clone(), digest)
            }
            None => self.keys.remove(key),
        };
        if let Some(digest) = old {
            self.secrets.count(fleet, &digest, None);
        }
    }
}
