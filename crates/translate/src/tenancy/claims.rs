//! Who claims which host and which path, oldest first: indexes by host and by path.

use config::CertificateName;

use crate::collections::{Map, Set, Table};
use crate::model::{Claimant, HostClaim, HostKey};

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
}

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

    fn add(&mut self, claim: &HostClaim) {
        let claimant = &claim.claimant;
        self.all.insert(claimant.clone(), ());
        self.rules += usize::from(claim.has_rule);
        if let Some(certificates) = &claim.certificates {
            self.tls.insert((!claim.has_rule, certificates.is_empty(), claimant.clone()), certificates.clone());
        }
    }

    fn remove(&mut self, claim: &HostClaim) {
        let claimant = &claim.claimant;
        self.all.remove(claimant);
        self.rules -= usize::from(claim.has_rule);
        if let Some(certificates) = &claim.certificates {
            self.tls.remove(&(!claim.has_rule, certificates.is_empty(), claimant.clone()));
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

    /// Returns whether more than one namespace claims the host.
    pub(crate) fn is_shared(&self) -> bool {
        self.by_namespace.keys().nth(1).is_some()
    }

    pub(crate) fn of(&self, namespace: &str) -> Option<&NamespaceClaims> {
        self.by_namespace.get(namespace)
    }
}

/// Both indexes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Claims {
    hosts: Table<HostKey, HostClaims>,
}

impl Claims {
    pub(crate) fn host(&self, key: &HostKey) -> Option<&HostClaims> {
        self.hosts.get(key)
    }

    /// Every host that somebody claims, sorted.
    pub(crate) fn host_keys(&self) -> impl Iterator<Item = &HostKey> {
        self.hosts.sorted().into_iter().map(|(key, _)| key)
    }

    pub(crate) fn add_host(&mut self, key: &HostKey, claim: &HostClaim) {
        let claimant = claim.claimant.clone();
        let host = self.hosts.or_default(key);
        host.by_namespace.or_default(claimant.ingress.namespace.clone()).add(claim);
        host.all.insert(claimant, ());
    }

    pub(crate) fn remove_host(&mut self, key: &HostKey, claim: &HostClaim) {
        let claimant = &claim.claimant;
        let Some(host) = self.hosts.get_mut(key) else { return };
        host.all.remove(claimant);
        if let Some(namespace) = host.by_namespace.get_mut(&claimant.ingress.namespace) {
            namespace.remove(claim);
            if namespace.all.is_empty() {
                host.by_namespace.remove(&claimant.ingress.namespace);
            }
        }
        if host.all.is_empty() {
            self.hosts.remove(key);
        }
    }
}
