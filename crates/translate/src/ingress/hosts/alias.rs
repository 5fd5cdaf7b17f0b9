//! The stage after the hosts: which of them gets a further name, an alias or its `www` twin.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::Domain;

use super::{HostState, HostView, Modes, Purpose};
use crate::model::{Claimant, HostKey};
use crate::objects::NamespacedName;
use crate::references::certificate;
use crate::tenancy::owner::{HostTlsChoice, Ownership};

/// A host that asks for a further name. The smallest has the best claim.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Applicant {
    pub(crate) claimant: Claimant,
    pub(crate) purpose: Purpose,
    pub(crate) host: HostKey,
}

/// What becomes of a name that is asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AliasState {
    /// This one has it, and it is served so.
    Granted(Applicant, Arc<HostState>),
    /// Nobody has it, because this Ingress claims it as a host.
    Taken(NamespacedName),
}

impl HostState {
    /// The further names that this host asks for.
    pub(crate) fn applications(&self, key: &HostKey) -> impl Iterator<Item = (HostKey, Applicant)> {
        self.modes().names.iter().map(|(name, (claimant, purpose))| {
            (key.with(name), Applicant { claimant: claimant.clone(), purpose: *purpose, host: key.clone() })
        })
    }
}

/// A host with a rule beats every further name, whatever its age. Else the oldest applicant has it that may: a name that
/// is held without a rule is for its owner alone, and so is one below an older wildcard.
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

/// Those certificates of a host that cover another name too.
fn covering(view: &dyn HostView, host: &HostState, name: &Domain) -> Option<HostTlsChoice> {
    let mut tls = host.tls.clone()?;
    tls.certificates.retain(|certificate| view.covers(&certificate::secret_of(certificate), name));
    (!tls.certificates.is_empty()).then_some(tls)
}
