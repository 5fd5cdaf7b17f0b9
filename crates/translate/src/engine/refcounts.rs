//! Pools, member sets, certificates, policies and secret files are reference-counted, because objects share them.

use std::collections::BTreeSet;
use std::hash::Hash;

use config::{CertificateName, MemberSetName, PoolName, Resource, ResourceId, SecretDigest};

use super::ledger::Ledger;
use crate::cluster::FleetName;
use crate::collections::{Map, Table};
use crate::model::{BackendRef, Held, Members};
use crate::objects::{NamespacedName, SecretBytes};
use crate::references::certificate::{self, CertificateState};
use crate::references::pool;
use crate::stages::Stages;

/// Reference counts, grouped by the object from which the resources are built.
type Counts<K> = Table<NamespacedName, Map<K, usize>>;

#[derive(Debug, Default)]
pub(crate) struct Needs {
    /// By Service.
    pools: Counts<(PoolName, FleetName)>,
    /// By Secret.
    certificates: Counts<(CertificateName, FleetName)>,
    /// By Service.
    backends: Counts<BackendRef>,
    /// The private key that each certificate was last emitted with.
    keys: Table<(CertificateName, FleetName), SecretDigest>,
    secrets: Shared<SecretDigest, SecretBytes>,
    resources: Shared<ResourceId, Resource>,
    sets: Shared<MemberSetName, Members>,
    stale_pools: BTreeSet<(PoolName, FleetName)>,
    stale_certificates: BTreeSet<(CertificateName, FleetName)>,
    stale_backends: BTreeSet<BackendRef>,
}

/// Values that their users build. All users of a value change in the same step, so the last write wins.
#[derive(Debug)]
struct Shared<K: Ord + Hash, V> {
    holders: Table<(FleetName, K), usize>,
    /// Pending ledger writes, in order.
    writes: Vec<(FleetName, K, Option<V>)>,
}

impl<K: Ord + Hash, V> Default for Shared<K, V> {
    fn default() -> Shared<K, V> {
        Shared { holders: Table::default(), writes: Vec::new() }
    }
}

impl<K: Ord + Hash + Clone, V: Clone> Shared<K, V> {
    /// Adds a reference if `value` is given, and otherwise drops one.
    fn count(&mut self, fleet: &FleetName, key: &K, value: Option<&V>) {
        let place = (fleet.clone(), key.clone());
        let number = self.holders.or_default(&place);
        *number = if value.is_some() { *number + 1 } else { number.saturating_sub(1) };
        let last = *number == 0;
        if last {
            self.holders.remove(&place);
        }
        if last || value.is_some() {
            self.writes.push((place.0, place.1, value.cloned()));
        }
    }

    fn settle(&mut self, ledger: &mut Ledger, write: fn(&mut Ledger, &FleetName, &K, Option<V>)) {
        for (fleet, key, value) in std::mem::take(&mut self.writes) {
            write(ledger, &fleet, &key, value);
        }
    }
}

fn count<K: Ord + Clone>(counts: &mut Counts<K>, stale: &mut BTreeSet<K>, of: &NamespacedName, key: K, more: bool) {
    let named = counts.or_default(of);
    let number = named.or_default(key.clone());
    *number = if more { *number + 1 } else { number.saturating_sub(1) };
    let (first, last) = (more && *number == 1, *number == 0);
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

fn all<'a, K: Ord>(counts: &'a Counts<K>, of: &NamespacedName) -> impl Iterator<Item = &'a K> {
    counts.get(of).into_iter().flat_map(Map::keys)
}

fn is_named<K: Ord>(counts: &Counts<K>, of: &NamespacedName, key: &K) -> bool {
    counts.get(of).is_some_and(|named| named.contains(key))
}

impl Needs {
    /// Adds or drops one reference to everything in `shared`.
    pub(crate) fn hold(&mut self, fleet: &FleetName, held: &Held, more: bool) {
        held.pools.keys().for_each(|pool| self.pool(fleet, pool, more));
        let Some(rare) = &held.rare else { return };
        rare.certificates.keys().for_each(|certificate| self.certificate(fleet, certificate, more));
        rare.resources.iter().for_each(|(id, resource)| self.resources.count(fleet, id, more.then_some(resource)));
        rare.files.iter().for_each(|(digest, bytes)| self.secrets.count(fleet, digest, more.then_some(bytes)));
        rare.sets.iter().for_each(|(name, members)| self.sets.count(fleet, name, more.then_some(members)));
    }

    fn pool(&mut self, fleet: &FleetName, pool: &PoolName, more: bool) {
        let service = NamespacedName::new(&pool.namespace, &pool.service);
        count(&mut self.pools, &mut self.stale_pools, &service, (pool.clone(), fleet.clone()), more);
    }

    pub(crate) fn certificate(&mut self, fleet: &FleetName, certificate: &CertificateName, more: bool) {
        let secret = NamespacedName::new(&certificate.namespace, &certificate.name);
        let key = (certificate.clone(), fleet.clone());
        count(&mut self.certificates, &mut self.stale_certificates, &secret, key, more);
    }

    pub(crate) fn backend(&mut self, backend: &BackendRef, more: bool) {
        let service = NamespacedName::new(&backend.namespace, &backend.service);
        count(&mut self.backends, &mut self.stale_backends, &service, backend.clone(), more);
    }

    pub(crate) fn service_changed(&mut self, service: &NamespacedName) {
        self.stale_pools.extend(all(&self.pools, service).cloned());
        self.stale_backends.extend(all(&self.backends, service).cloned());
    }

    pub(crate) fn secret_changed(&mut self, secret: &NamespacedName) {
        self.stale_certificates.extend(all(&self.certificates, secret).cloned());
    }

    /// Writes everything that is stale to the ledger.
    pub(crate) fn settle(&mut self, stages: &Stages, ledger: &mut Ledger) {
        for key in std::mem::take(&mut self.stale_pools) {
            self.settle_pool(&key, stages, ledger);
        }
        for key in std::mem::take(&mut self.stale_certificates) {
            self.settle_certificate(&key, stages, ledger);
        }
        self.secrets.settle(ledger, Ledger::secret);
        self.resources.settle(ledger, Ledger::resource);
        self.sets.settle(ledger, Ledger::members);
        for backend in std::mem::take(&mut self.stale_backends) {
            let service = NamespacedName::new(&backend.namespace, &backend.service);
            let wanted = is_named(&self.backends, &service, &backend);
            ledger.backend(&backend, wanted.then(|| stages.members(&service, backend.port)));
        }
    }

    fn settle_pool(&self, key: &(PoolName, FleetName), stages: &Stages, ledger: &mut Ledger) {
        let (pool, fleet) = key;
        let service = NamespacedName::new(&pool.namespace, &pool.service);
        let shape = stages.backends.get(&service).and_then(|state| state.shape.as_ref());
        let named = is_named(&self.pools, &service, key);
        if pool.variant.is_empty() {
            let id = ResourceId { kind: config::Kind::Pool, name: pool.to_name() };
            ledger.resource(fleet, &id, shape.filter(|_| named).map(|shape| pool::plain(pool, shape)));
        }
        // All pool variants of a port share one member set.
        let drawn_on = named || all(&self.pools, &service).any(|(other, of)| other.port == pool.port && of == fleet);
        let set = shape.filter(|shape| drawn_on && shape.external.is_none());
        ledger.members(fleet, &pool::set_name(pool), set.map(|_| stages.members(&service, pool.port)));
    }

    fn settle_certificate(&mut self, key: &(CertificateName, FleetName), stages: &Stages, ledger: &mut Ledger) {
        let (certificate, fleet) = key;
        let secret = NamespacedName::new(&certificate.namespace, &certificate.name);
        let usable = match stages.certificates.get(&secret) {
            Some(CertificateState::Usable(usable)) if is_named(&self.certificates, &secret, key) => Some(usable),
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
