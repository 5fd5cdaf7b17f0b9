//! After hosts are decided, each name from `server-alias` or `from-to-www-redirect` is assigned to one host.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::Domain;

use super::{AliasKind, HostState, HostTlsChoice, HostView, Modes};
use crate::model::{Claimant, HostKey};
use crate::objects::NamespacedName;
use crate::references::certificate;
use crate::tenancy::owner::Conflict;

/// A host's claim to an alias. The best claim sorts first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AliasClaim {
    pub(crate) claimant: Claimant,
    pub(crate) kind: AliasKind,
    pub(crate) host: HostKey,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AliasState {
    /// The winning claim, and how the alias is served.
    Granted(AliasClaim, Arc<HostState>),
    /// No claim wins, because this Ingress has a rule for the name or gave it to another namespace.
    Taken(NamespacedName),
    /// No Ingress gets the name.
    Lost(Conflict),
}

impl HostState {
    /// Returns the aliases that this host claims.
    pub(crate) fn alias_claims(&self, key: &HostKey) -> impl Iterator<Item = (HostKey, AliasClaim)> {
        self.modes().names.iter().map(|(name, (claimant, kind))| {
            (key.with(name), AliasClaim { claimant: claimant.clone(), kind: *kind, host: key.clone() })
        })
    }
}

/// Assigns an alias to the oldest claim of the namespace that owns the name, unless that namespace has a rule for it.
pub(crate) fn decide(view: &dyn HostView, key: &HostKey) -> Option<AliasState> {
    let mut alias_claims = view.alias_claims(key)?.keys().peekable();
    alias_claims.peek()?;
    let existing = view.host(key)?;
    if existing.first.is_none() {
        return Some(AliasState::Lost(existing.conflict()));
    }

    let is_own = |claim: &&AliasClaim| existing.belongs_to(&claim.claimant.source.namespace);
    let own_claim = if existing.has_rule { None } else { alias_claims.find(is_own) };
    let Some(claim) = own_claim else {
        let with_rule = if existing.has_rule { existing.first.as_ref() } else { None };
        return Some(AliasState::Taken(with_rule.unwrap_or(&existing.owner.source).clone()));
    };

    let host = view.host(&claim.host)?;
    let listed = existing.tls.clone().filter(|tls| !tls.certificates.is_empty() && tls.inherited.is_none());
    // If the Secret of the host is unusable, the alias must keep redirecting to HTTPS, as the host does.
    let unusable = || host.tls.clone().filter(|tls| tls.certificates.is_empty());
    let tls = listed.or_else(|| covering(view, host, &key.domain)).or_else(|| existing.tls.clone()).or_else(unusable);

    let modes = if claim.kind.copies_routes() {
        Modes { names: BTreeMap::new(), ..host.modes().clone() }.boxed()
    } else {
        None
    };
    let state = HostState {
        ports: existing.ports,
        lost_to: existing.lost_to.clone(),
        solver_site: None,
        owner: claim.claimant.clone(),
        first: Some(claim.claimant.source.clone()),
        has_rule: false,
        reservation: None,
        tls,
        modes,
    };
    Some(AliasState::Granted(claim.clone(), Arc::new(state)))
}

/// Returns the certificates of `host` that are also valid for `name`.
fn covering(view: &dyn HostView, host: &HostState, name: &Domain) -> Option<HostTlsChoice> {
    let mut tls = host.tls.clone()?;
    tls.certificates.retain(|certificate| view.covers(&certificate::secret_of(certificate), name));
    if tls.certificates.is_empty() { None } else { Some(tls) }
}
