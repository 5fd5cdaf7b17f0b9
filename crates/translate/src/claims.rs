//! Who claims which host and which path, oldest first: indexes by host and by path.

use std::sync::Arc;

use config::{CertificateName, Domain};

use crate::FleetName;
use crate::few::{Map, Set};
use crate::host::{Offer, Topic, Wishes};
use crate::objects::NamespacedName;
use crate::table::Table;

/// A host of a fleet.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct HostKey {
    pub(crate) fleet: FleetName,
    pub(crate) domain: Domain,
}

/// An Ingress as a claimant. The smallest has the best claim: explicit ones first, then the oldest, then by name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Claimant {
    /// The claim follows from a default backend beside rules; it yields to every explicit one.
    pub(crate) weak: bool,
    /// Creation time in seconds since 1970.
    pub(crate) created: i64,
    pub(crate) ingress: NamespacedName,
}

/// Everything claimed for one host.
#[derive(Clone, Debug, Default)]
pub(crate) struct HostClaims {
    all: Set<Claimant>,
    by_namespace: Map<Box<str>, NamespaceClaims>,
}

/// What one namespace claims of a host.
#[derive(Clone, Debug, Default)]
pub(crate) struct NamespaceClaims {
    all: Set<Claimant>,
    /// How many of them have a rule for it.
    rules: usize,
    /// Those with a rule first, and among them those that bring a certificate.
    tls: Map<(bool, bool, Claimant), Vec<CertificateName>>,
    wishes: Option<Box<ByTopic>>,
}

type ByTopic = Map<Topic, Map<Claimant, Arc<Wishes>>>;

impl NamespaceClaims {
    /// The best claim.
    pub(crate) fn first(&self) -> Option<&Claimant> {
        self.all.keys().next()
    }

    pub(crate) fn has_rule(&self) -> bool {
        self.rules > 0
    }

    /// The claim that decides TLS, and its certificates. One without a rule must not change how the rules of others are reached.
    pub(crate) fn tls(&self) -> Option<(&Claimant, &Vec<CertificateName>)> {
        let ((without_rule, _, claimant), certificates) = self.tls.first()?;
        (!without_rule || !self.has_rule()).then_some((claimant, certificates))
    }

    /// Those who say something about a topic, the oldest first.
    pub(crate) fn wishing(&self, topic: Topic) -> impl Iterator<Item = (&Claimant, &Arc<Wishes>)> {
        self.wishes.as_ref().and_then(|wishes| wishes.get(&topic)).into_iter().flat_map(Map::iter)
    }

    pub(crate) fn oldest(&self, topic: Topic) -> Option<&Claimant> {
        self.wishing(topic).next().map(|(claimant, _)| claimant)
    }

    fn add(&mut self, claimant: &Claimant, offer: &Offer) {
        self.all.insert(claimant.clone(), ());
        self.rules += usize::from(offer.has_rule);
        if let Some(certificates) = &offer.certificates {
            self.tls.insert((!offer.has_rule, certificates.is_empty(), claimant.clone()), certificates.clone());
        }
        let Some(wishes) = &offer.wishes else { return };
        for topic in &wishes.topics {
            self.wishes.get_or_insert_default().or_default(*topic).insert(claimant.clone(), Arc::clone(wishes));
        }
    }

    fn remove(&mut self, claimant: &Claimant, offer: &Offer) {
        self.all.remove(claimant);
        self.rules -= usize::from(offer.has_rule);
        if let Some(certificates) = &offer.certificates {
            self.tls.remove(&(!offer.has_rule, certificates.is_empty(), claimant.clone()));
        }
        for (_, wishing) in self.wishes.iter_mut().flat_map(|wishes| wishes.iter_mut()) {
            wishing.remove(claimant);
        }
    }
}

impl HostClaims {
    /// The best claim of all.
    pub(crate) fn first(&self) -> Option<&Claimant> {
        self.all.first().map(|(claimant, ())| claimant)
    }

    /// All claims, the best first.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Claimant> {
        self.all.keys()
    }

    pub(crate) fn of(&self, namespace: &str) -> Option<&NamespaceClaims> {
        self.by_namespace.get(namespace)
    }

    pub(crate) fn namespaces(&self) -> impl Iterator<Item = &NamespaceClaims> {
        self.by_namespace.values()
    }
}

/// A path of a host: two matches with one slot can never both win.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct PathSlot {
    pub(crate) host: HostKey,
    pub(crate) kind: PathKind,
    pub(crate) path: String,
}

/// How a path is matched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum PathKind {
    Exact,
    Prefix,
    /// What a default backend fills in.
    Default,
}

/// A match that wants a path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Contender {
    pub(crate) claimant: Claimant,
    /// The number of the match within its Ingress.
    pub(crate) number: u32,
}

/// Both indexes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Claims {
    hosts: Table<HostKey, HostClaims>,
    paths: Table<PathSlot, Map<Box<str>, Set<Contender>>>,
}

impl Claims {
    pub(crate) fn host(&self, key: &HostKey) -> Option<&HostClaims> {
        self.hosts.get(key)
    }

    /// Every host that somebody claims, sorted.
    pub(crate) fn host_keys(&self) -> impl Iterator<Item = &HostKey> {
        self.hosts.sorted().into_iter().map(|(key, _)| key)
    }

    /// The oldest of the namespace that owns the host, else the oldest of all.
    pub(crate) fn winner(&self, slot: &PathSlot, owner: &str) -> Option<&Contender> {
        let namespaces = self.paths.get(slot)?;
        let first =
            namespaces.get(owner).and_then(Set::first).or_else(|| namespaces.values().filter_map(Set::first).min());
        first.map(|(contender, ())| contender)
    }

    /// Everybody who wants a path.
    pub(crate) fn contenders(&self, slot: &PathSlot) -> impl Iterator<Item = &Contender> {
        self.paths.get(slot).into_iter().flat_map(Map::values).flat_map(Set::keys)
    }

    pub(crate) fn add_host(&mut self, key: HostKey, claimant: Claimant, offer: &Offer) {
        let host = self.hosts.or_default(&key);
        host.by_namespace.or_default(claimant.ingress.namespace.clone()).add(&claimant, offer);
        host.all.insert(claimant, ());
    }

    pub(crate) fn remove_host(&mut self, key: &HostKey, claimant: &Claimant, offer: &Offer) {
        let Some(host) = self.hosts.get_mut(key) else { return };
        host.all.remove(claimant);
        if let Some(namespace) = host.by_namespace.get_mut(&claimant.ingress.namespace) {
            namespace.remove(claimant, offer);
            if namespace.all.is_empty() {
                host.by_namespace.remove(&claimant.ingress.namespace);
            }
        }
        if host.all.is_empty() {
            self.hosts.remove(key);
        }
    }

    /// Tells whether the winner of the slot within the namespace is another now.
    pub(crate) fn add_path(&mut self, slot: PathSlot, contender: Contender) -> bool {
        let namespaces = self.paths.or_default(&slot);
        let set = namespaces.or_default(contender.claimant.ingress.namespace.clone());
        let wins = set.first().is_none_or(|(first, ())| contender < *first);
        set.insert(contender, ());
        wins
    }

    /// Tells whether the winner of the slot within the namespace is another now.
    pub(crate) fn remove_path(&mut self, slot: &PathSlot, contender: &Contender) -> bool {
        let Some(namespaces) = self.paths.get_mut(slot) else { return false };
        let namespace = &contender.claimant.ingress.namespace;
        let Some(set) = namespaces.get_mut(namespace) else { return false };
        let won = set.first().is_some_and(|(first, ())| first == contender);
        set.remove(contender);
        if set.is_empty() {
            namespaces.remove(namespace);
        }
        if namespaces.is_empty() {
            self.paths.remove(slot);
        }
        won
    }
}
