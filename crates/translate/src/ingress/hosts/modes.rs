//! Modes are settings that one Ingress of the owning namespace applies to the whole host (ADR 0059).

use std::collections::BTreeMap;

use config::{ClientAuth, Domain, UrlTemplate};

use super::requests::{HostRequests, NamespaceRequests, Purpose, Topic};
use crate::model::{Claimant, SecretFile};
use crate::objects::NamespacedName;

/// The maximum number of aliases of a host. Each alias copies all its routes.
pub(crate) const NAMES_MAX: usize = 100;

/// The modes of a host, each with the Ingress that set it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Modes {
    pub(crate) regex: Option<RegexMode>,
    pub(crate) app_root: Option<(NamespacedName, UrlTemplate)>,
    pub(crate) client_auth: Option<(NamespacedName, ClientAuth, SecretFile)>,
    /// An Ingress with invalid client certificate settings, if no other has valid ones.
    pub(crate) broken_client_auth: Option<Claimant>,
    pub(crate) passthrough: Option<NamespacedName>,
    /// The older Ingress whose access control the requested passthrough would bypass.
    pub(crate) passthrough_barred_by: Option<NamespacedName>,
    /// The requested aliases. [`super::alias::decide`] grants them.
    pub(crate) names: BTreeMap<Domain, (Claimant, Purpose)>,
    /// On a shared host, the prefixes of protected paths, each with its best claim.
    pub(crate) guarded: BTreeMap<String, Claimant>,
}

/// In regex mode, all paths of a host are case-insensitive and anchored only at the start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RegexMode {
    pub(crate) cause: NamespacedName,
    /// See [`RegexMode::longest_above`].
    above: BTreeMap<String, usize>,
}

impl RegexMode {
    fn of(owner: &NamespaceRequests) -> Option<RegexMode> {
        let cause = owner.oldest(Topic::Regex)?.ingress.clone();
        let mut longest: BTreeMap<&str, usize> = BTreeMap::new();
        // Scan all expressions only if one of them is invalid.
        if owner.oldest(Topic::Unbuilt).is_some() {
            for (beginning, length) in owner.wishing(Topic::Regex).flat_map(|(_, wishes)| &wishes.expressions) {
                let known = longest.entry(beginning).or_default();
                *known = (*known).max(*length);
            }
        }
        let unbuilt = owner.wishing(Topic::Unbuilt).flat_map(|(_, wishes)| &wishes.unbuilt);
        let above = unbuilt
            .filter_map(|text| Some((text.clone(), *beginnings(text).filter_map(|part| longest.get(part)).max()?)));
        Some(RegexMode { cause, above: above.collect() })
    }

    /// Given the literal prefix of an invalid expression, returns the length of the longest one that covers it.
    pub(crate) fn longest_above(&self, beginning: &str) -> usize {
        self.above.get(beginning).copied().unwrap_or(0)
    }
}

impl Modes {
    pub(super) const NONE: &Modes = &Modes {
        regex: None,
        app_root: None,
        client_auth: None,
        broken_client_auth: None,
        passthrough: None,
        passthrough_barred_by: None,
        names: BTreeMap::new(),
        guarded: BTreeMap::new(),
    };

    /// For each mode, the oldest Ingress of the owning namespace that requests it wins.
    pub(super) fn of(owner: &NamespaceRequests) -> Modes {
        let name = |claimant: &Claimant| claimant.ingress.clone();
        let app_root = owner
            .wishing(Topic::AppRoot)
            .find_map(|(claimant, wishes)| Some((name(claimant), wishes.app_root.clone()?)));
        let mut modes = Modes { regex: RegexMode::of(owner), app_root, ..Modes::default() };
        match (owner.oldest(Topic::Passthrough), owner.oldest(Topic::Guarded)) {
            (Some(passing), Some(guarded)) if guarded < passing => modes.passthrough_barred_by = Some(name(guarded)),
            (passing, _) => modes.passthrough = passing.map(name),
        }
        if modes.passthrough.is_none() {
            modes.client_auth = owner.wishing(Topic::ClientAuth).find_map(|(claimant, wishes)| {
                let (auth, file) = wishes.client_auth.clone()?;
                Some((name(claimant), auth, file))
            });
            modes.broken_client_auth =
                owner.oldest(Topic::BrokenClientAuth).filter(|_| modes.client_auth.is_none()).cloned();
        }
        for (claimant, wishes) in owner.wishing(Topic::Names) {
            for (domain, purpose) in &wishes.names {
                if modes.names.len() < NAMES_MAX {
                    modes.names.entry(domain.clone()).or_insert_with(|| (claimant.clone(), *purpose));
                }
            }
        }
        modes
    }

    /// Records the paths that non-owner Ingresses must stay out of. Only the owner can reserve `/`.
    pub(super) fn guard(&mut self, requests: &HostRequests, owner: &str) {
        let is_guest = |claimant: &Claimant| &*claimant.ingress.namespace != owner;
        let mut all: Vec<_> = requests.values().flat_map(|namespace| namespace.wishing(Topic::Guarded)).collect();
        all.sort_by_key(|(claimant, _)| (is_guest(claimant), *claimant));
        for (claimant, wishes) in all {
            for path in wishes.guarded.iter().filter(|path| *path != "/" || !is_guest(claimant)) {
                self.guarded.entry(path.clone()).or_insert_with(|| claimant.clone());
            }
        }
    }

    /// Returns the protected prefixes that cover `path`.
    pub(crate) fn guarded_above(&self, path: &str) -> impl Iterator<Item = (&String, &Claimant)> {
        let is_element =
            move |part: &str| part.ends_with('/') || matches!(path.as_bytes().get(part.len()), None | Some(b'/'));
        let above = beginnings(path).filter(move |part| self.regex.is_some() || is_element(part));
        above.filter_map(|part| self.guarded.get_key_value(part))
    }

    /// Returns `None` if no mode is set.
    pub(super) fn boxed(self) -> Option<Box<Modes>> {
        (self != *Modes::NONE).then(|| Box::new(self))
    }
}

/// Returns all non-empty prefixes of `text`.
fn beginnings(text: &str) -> impl Iterator<Item = &str> {
    (1..=text.len()).filter_map(|end| text.get(..end))
}
