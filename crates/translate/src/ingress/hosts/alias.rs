//! After hosts are decided, each name from `server-alias` or `from-to-www-redirect` is assigned to one host.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::Domain;

use super::{AliasKind, HostState, HostView, Modes};
use crate::model::{Claimant, HostKey};
use crate::objects::NamespacedName;
use crate::references::certificate;
use crate::tenancy::owner::{HostTlsChoice, Ownership};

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
    /// No claim wins, because this Ingress uses the name as a host.
    Taken(NamespacedName),
}

impl HostState {
    /// Returns the aliases that this host claims.
    pub(crate) fn alias_claims(&self, key: &HostKey) -> impl Iterator<Item = (HostKey, AliasClaim)> {
        self.modes().names.iter().map(|(name, (claimant, kind))| {
            (key.with(name), AliasClaim { claimant: claimant.clone(), kind: *kind, host: key.clone() })
        })
    }
}

/// Assigns an alias to the oldest eligible claim. A host with a rule always beats an alias. A name that is owned
/// without a rule, or is below an older wildcard, is available only to the owning namespace.
pub(crate) fn decide(view: &dyn HostView, key: &HostKey) -> Option<AliasState> {
    let mut alias_claims = view.alias_claims(key)?.keys().peekable();
    alias_claims.peek()?;
    let existing = view.host(key);
    let wildcard = key.parent().and_then(|parent| view.host(&parent));
    let is_eligible = |claim: &&AliasClaim| {
        let is_own = |host: &HostState| host.namespace() == &*claim.claimant.source.namespace;
        match existing {
            Some(existing) => is_own(existing) && !existing.has_rule,
            None => wildcard.is_none_or(|wildcard| is_own(wildcard) || claim.claimant < wildcard.owner),
        }
    };
    let Some(claim) = alias_claims.find(is_eligible) else {
        return existing.or(wildcard).map(|host| AliasState::Taken(host.owner.source.clone()));
    };
    let host = view.host(&claim.host)?;
    let own_tls = existing.and_then(|existing| existing.tls.clone());
    let tls = own_tls.clone().filter(|tls| !tls.certificates.is_empty()).or_else(|| covering(view, host, &key.domain));
    let above = wildcard.filter(|wildcard| wildcard.namespace() == host.namespace());
    let modes = match claim.kind {
        AliasKind::Alias => Modes { names: BTreeMap::new(), ..host.modes().clone() }.boxed(),
        AliasKind::WwwRedirect => None,
    };
    let ownership = Ownership {
        listeners: host.listeners,
        owner: claim.claimant.clone(),
        covered_by: None,
        first: Some(claim.claimant.source.clone()),
        has_rule: false,
        tls: tls.or(own_tls).or_else(|| above?.tls.clone()),
    };
    Some(AliasState::Granted(claim.clone(), Arc::new(HostState { ownership, modes })))
}

/// Returns the certificates of `host` that are also valid for `name`.
fn covering(view: &dyn HostView, host: &HostState, name: &Domain) -> Option<HostTlsChoice> {
    let mut tls = host.tls.clone()?;
    tls.certificates.retain(|certificate| view.covers(&certificate::secret_of(certificate), name));
    (!tls.certificates.is_empty()).then_some(tls)
}
