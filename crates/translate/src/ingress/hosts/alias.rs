//! After hosts are decided, each name from `server-alias` or `from-to-www-redirect` is assigned to one host.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::Domain;

use super::{HostState, HostView, Modes, Purpose};
use crate::model::{Claimant, HostKey};
use crate::objects::NamespacedName;
use crate::references::certificate;
use crate::tenancy::owner::{HostTlsChoice, Ownership};

/// A host's claim to an alias. The best claim sorts first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Applicant {
    pub(crate) claimant: Claimant,
    pub(crate) purpose: Purpose,
    pub(crate) host: HostKey,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AliasState {
    /// The winning claim, and how the alias is served.
    Granted(Applicant, Arc<HostState>),
    /// No claim wins, because this Ingress uses the name as a host.
    Taken(NamespacedName),
}

impl HostState {
    /// Returns the aliases that this host claims.
    pub(crate) fn applications(&self, key: &HostKey) -> impl Iterator<Item = (HostKey, Applicant)> {
        self.modes().names.iter().map(|(name, (claimant, purpose))| {
            (key.with(name), Applicant { claimant: claimant.clone(), purpose: *purpose, host: key.clone() })
        })
    }
}

/// Assigns an alias to the oldest eligible claim. A host with a rule always beats an alias. A name that is owned
/// without a rule, or is below an older wildcard, is available only to the owning namespace.
pub(crate) fn decide(view: &dyn HostView, key: &HostKey) -> Option<AliasState> {
    let mut applicants = view.applicants(key)?.keys().peekable();
    applicants.peek()?;
    let held = view.host(key);
    let wildcard = key.parent().and_then(|parent| view.host(&parent));
    let may = |applicant: &&Applicant| {
        let is_own = |host: &HostState| host.namespace() == &*applicant.claimant.ingress.namespace;
        match held {
            Some(held) => is_own(held) && !held.has_rule,
            None => wildcard.is_none_or(|wildcard| is_own(wildcard) || applicant.claimant < wildcard.owner),
        }
    };
    let Some(applicant) = applicants.find(may) else {
        return held.or(wildcard).map(|host| AliasState::Taken(host.owner.ingress.clone()));
    };
    let host = view.host(&applicant.host)?;
    let own_tls = held.and_then(|held| held.tls.clone());
    let tls = own_tls.clone().filter(|tls| !tls.certificates.is_empty()).or_else(|| covering(view, host, &key.domain));
    let above = wildcard.filter(|wildcard| wildcard.namespace() == host.namespace());
    let modes = match applicant.purpose {
        Purpose::Alias => Modes { names: BTreeMap::new(), ..host.modes().clone() }.boxed(),
        Purpose::Twin => None,
    };
    let ownership = Ownership {
        listeners: host.listeners,
        owner: applicant.claimant.clone(),
        covered_by: None,
        first: Some(applicant.claimant.ingress.clone()),
        has_rule: false,
        tls: tls.or(own_tls).or_else(|| above?.tls.clone()),
    };
    Some(AliasState::Granted(applicant.clone(), Arc::new(HostState { ownership, modes })))
}

/// Returns the certificates of `host` that are also valid for `name`.
fn covering(view: &dyn HostView, host: &HostState, name: &Domain) -> Option<HostTlsChoice> {
    let mut tls = host.tls.clone()?;
    tls.certificates.retain(|certificate| view.covers(&certificate::secret_of(certificate), name));
    (!tls.certificates.is_empty()).then_some(tls)
}
