//! This index lists the claims for each host, best first.

use compact_str::CompactString;
use config::CertificateName;

use crate::collections::{SmallMap, SmallSet, Table};
use crate::model::{Claimant, HostClaim, HostKey};

/// All claims for one host.
#[derive(Clone, Debug, Default)]
pub(crate) struct HostClaims {
    all: SmallSet<Claimant>,
    by_namespace: SmallMap<CompactString, NamespaceClaims>,
}

/// The claims of one namespace for one host.
#[derive(Clone, Debug, Default)]
pub(crate) struct NamespaceClaims {
    all: SmallMap<Claimant, Role>,
    /// The number of claims of solvers.
    solvers: usize,
    /// The number of claims with a rule.
    rules: usize,
    /// The number of claims with the prefix path `/`.
    roots: usize,
    /// The sum of [`HostClaim::size`].
    pub(crate) size: usize,
    /// The claims with TLS.
    tls: SmallMap<TlsRank, Vec<CertificateName>>,
}

/// See [`HostClaim::has_rule`] and [`HostClaim::is_solver`].
#[derive(Clone, Copy, Debug)]
struct Role {
    has_rule: bool,
    is_solver: bool,
}

/// The rank of a claim with TLS. The best sorts first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TlsRank {
    lacks_rule: bool,
    source: Source,
    claimant: Claimant,
}

/// Where a claim gets its certificates. The best source sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Secret,
    Acme,
    PendingAcme,
    None,
}

impl NamespaceClaims {
    /// Returns the best claim with a rule, or else the best claim.
    pub(crate) fn first(&self) -> Option<&Claimant> {
        self.all.iter().find(|(_, role)| role.has_rule == self.has_rule()).map(|(claimant, _)| claimant)
    }

    /// Returns the best claim.
    pub(crate) fn oldest(&self) -> Option<&Claimant> {
        self.all.keys().next()
    }

    /// Returns the best claim that is not that of a solver.
    pub(crate) fn oldest_except_solvers(&self) -> Option<&Claimant> {
        self.all.iter().find(|(_, role)| !role.is_solver).map(|(claimant, _)| claimant)
    }

    pub(crate) fn has_root(&self) -> bool {
        self.roots > 0
    }

    pub(crate) fn has_rule(&self) -> bool {
        self.rules > 0
    }

    /// Returns the claim that decides TLS. A claim without a rule must not change TLS for the rules of others, except
    /// that its Secret makes ACME unnecessary.
    pub(crate) fn tls(&self) -> Option<(&Claimant, &Vec<CertificateName>)> {
        let (best, certificates) = self.tls.first()?;
        if best.lacks_rule && self.has_rule() {
            return None;
        }

        if matches!(best.source, Source::Acme | Source::PendingAcme)
            && let Some((with_secret, certificates)) = self.tls.iter().find(|(rank, _)| rank.source == Source::Secret)
        {
            return Some((&with_secret.claimant, certificates));
        }
        Some((&best.claimant, certificates))
    }

    fn add(&mut self, claim: &HostClaim) {
        let claimant = &claim.claimant;
        self.all.insert(claimant.clone(), Role { has_rule: claim.has_rule, is_solver: claim.is_solver });
        self.solvers += usize::from(claim.is_solver);
        self.rules += usize::from(claim.has_rule);
        self.roots += usize::from(claim.has_root);
        self.size += claim.size;
        if let Some(certificates) = &claim.certificates {
            self.tls.insert(tls_rank(claim, certificates), certificates.clone());
        }
    }

    fn remove(&mut self, claim: &HostClaim) {
        let claimant = &claim.claimant;
        self.all.remove(claimant);
        self.solvers -= usize::from(claim.is_solver);
        self.rules -= usize::from(claim.has_rule);
        self.roots -= usize::from(claim.has_root);
        self.size -= claim.size;
        if let Some(certificates) = &claim.certificates {
            self.tls.remove(&tls_rank(claim, certificates));
        }
    }
}

fn tls_rank(claim: &HostClaim, certificates: &[CertificateName]) -> TlsRank {
    let source = match (certificates.is_empty(), claim.uses_acme) {
        (false, false) => Source::Secret,
        (false, true) => Source::Acme,
        (true, true) => Source::PendingAcme,
        (true, false) => Source::None,
    };
    TlsRank { lacks_rule: !claim.has_rule, source, claimant: claim.claimant.clone() }
}

impl HostClaims {
    /// Returns the best claim.
    pub(crate) fn first(&self) -> Option<&Claimant> {
        self.all.first().map(|(claimant, ())| claimant)
    }

    /// Returns all claims, best first.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Claimant> {
        self.all.keys()
    }

    pub(crate) fn oldest_of_each_namespace(&self) -> impl Iterator<Item = &Claimant> {
        self.by_namespace.values().filter_map(NamespaceClaims::oldest)
    }

    pub(crate) fn namespaces(&self) -> impl Iterator<Item = &NamespaceClaims> {
        self.by_namespace.values()
    }

    /// Returns the claims with [`HostClaim::is_solver`].
    pub(crate) fn solvers(&self) -> impl Iterator<Item = &Claimant> {
        let claims = self.namespaces().filter(|claims| claims.solvers > 0).flat_map(|claims| claims.all.iter());
        claims.filter(|(_, role)| role.is_solver).map(|(claimant, _)| claimant)
    }

    pub(crate) fn has_solver(&self) -> bool {
        self.solvers().next().is_some()
    }

    /// Returns the claim if there is exactly one.
    pub(crate) fn only(&self) -> Option<&Claimant> {
        if self.all().nth(1).is_none() { self.first() } else { None }
    }

    /// Returns whether more than one namespace claims the host.
    pub(crate) fn is_shared(&self) -> bool {
        self.by_namespace.keys().nth(1).is_some()
    }

    /// Returns the sum of [`HostClaim::size`] over all namespaces.
    pub(crate) fn size(&self) -> usize {
        self.by_namespace.values().map(|namespace| namespace.size).sum()
    }

    pub(crate) fn of(&self, namespace: &str) -> Option<&NamespaceClaims> {
        self.by_namespace.get(namespace)
    }
}

/// The claims for all hosts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Claims {
    hosts: Table<HostKey, HostClaims>,
}

impl Claims {
    pub(crate) fn host(&self, key: &HostKey) -> Option<&HostClaims> {
        self.hosts.get(key)
    }

    /// Returns all claimed hosts, sorted.
    pub(crate) fn host_keys(&self) -> impl Iterator<Item = &HostKey> {
        self.hosts.sorted().into_iter().map(|(key, _)| key)
    }

    pub(crate) fn add_host(&mut self, key: &HostKey, claim: &HostClaim) {
        let claimant = claim.claimant.clone();
        let host = self.hosts.or_default(key);
        host.by_namespace.or_default(claimant.source.namespace.clone()).add(claim);
        host.all.insert(claimant, ());
    }

    pub(crate) fn remove_host(&mut self, key: &HostKey, claim: &HostClaim) {
        let claimant = &claim.claimant;
        let Some(host) = self.hosts.get_mut(key) else { return };

        host.all.remove(claimant);
        if let Some(namespace) = host.by_namespace.get_mut(&claimant.source.namespace) {
            namespace.remove(claim);
            if namespace.all.is_empty() {
                host.by_namespace.remove(&claimant.source.namespace);
            }
        }

        if host.all.is_empty() {
            self.hosts.remove(key);
        }
    }
}
