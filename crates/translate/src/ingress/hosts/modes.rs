//! Modes are settings that one Ingress of the owning namespace applies to the whole host (ADR 0059).

use std::collections::BTreeMap;

use config::{ClientAuth, Domain, UrlTemplate};

use super::requests::{AliasKind, HostRequests, Mode, NamespaceRequests};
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
    pub(crate) invalid_client_auth: Option<Claimant>,
    pub(crate) passthrough: Option<NamespacedName>,
    /// The older Ingress whose access control the requested passthrough would bypass.
    pub(crate) passthrough_blocked_by: Option<NamespacedName>,
    /// The requested aliases. [`super::alias::decide`] grants them.
    pub(crate) names: BTreeMap<Domain, (Claimant, AliasKind)>,
    /// On a shared host, the prefixes of protected paths, each with its best claim.
    pub(crate) protected: BTreeMap<String, Claimant>,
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
        let cause = owner.oldest(Mode::Regex)?.source.clone();
        let mut longest: BTreeMap<&str, usize> = BTreeMap::new();
        // Scan all expressions only if one of them is invalid.
        if owner.oldest(Mode::InvalidRegex).is_some() {
            for (literal_prefix, length) in owner.requests(Mode::Regex).flat_map(|(_, request)| &request.expressions) {
                let known = longest.entry(literal_prefix).or_default();
                *known = (*known).max(*length);
            }
        }
        let invalid_regexes = owner.requests(Mode::InvalidRegex).flat_map(|(_, request)| &request.invalid_regexes);
        let above = invalid_regexes
            .filter_map(|text| Some((text.clone(), *prefixes(text).filter_map(|part| longest.get(part)).max()?)));
        Some(RegexMode { cause, above: above.collect() })
    }

    /// Given the literal prefix of an invalid expression, returns the length of the longest one that covers it.
    pub(crate) fn longest_above(&self, literal_prefix: &str) -> usize {
        self.above.get(literal_prefix).copied().unwrap_or(0)
    }
}

impl Modes {
    pub(super) const NONE: &Modes = &Modes {
        regex: None,
        app_root: None,
        client_auth: None,
        invalid_client_auth: None,
        passthrough: None,
        passthrough_blocked_by: None,
        names: BTreeMap::new(),
        protected: BTreeMap::new(),
    };

    /// For each mode, the oldest Ingress of the owning namespace that requests it wins.
    pub(super) fn of(owner: &NamespaceRequests) -> Modes {
        let name = |claimant: &Claimant| claimant.source.clone();
        let app_root = owner
            .requests(Mode::AppRoot)
            .find_map(|(claimant, request)| Some((name(claimant), request.app_root.clone()?)));
        let mut modes = Modes { regex: RegexMode::of(owner), app_root, ..Modes::default() };
        match (owner.oldest(Mode::Passthrough), owner.oldest(Mode::Protected)) {
            (Some(passing), Some(protected)) if protected < passing => {
                modes.passthrough_blocked_by = Some(name(protected))
            }
            (passing, _) => modes.passthrough = passing.map(name),
        }
        if modes.passthrough.is_none() {
            modes.client_auth = owner.requests(Mode::ClientAuth).find_map(|(claimant, request)| {
                let (auth, file) = request.client_auth.clone()?;
                Some((name(claimant), auth, file))
            });
            modes.invalid_client_auth =
                owner.oldest(Mode::InvalidClientAuth).filter(|_| modes.client_auth.is_none()).cloned();
        }
        for (claimant, request) in owner.requests(Mode::RouteVariables) {
            for (domain, kind) in &request.names {
                if modes.names.len() < NAMES_MAX {
                    modes.names.entry(domain.clone()).or_insert_with(|| (claimant.clone(), *kind));
                }
            }
        }
        modes
    }

    /// Records the paths that non-owner Ingresses must stay out of. Only the owner can reserve `/`.
    pub(super) fn reserve_protected_paths(&mut self, requests: &HostRequests, owner: &str) {
        let is_non_owner = |claimant: &Claimant| &*claimant.source.namespace != owner;
        let mut all: Vec<_> = requests.values().flat_map(|namespace| namespace.requests(Mode::Protected)).collect();
        all.sort_by_key(|(claimant, _)| (is_non_owner(claimant), *claimant));
        for (claimant, request) in all {
            for path in request.protected.iter().filter(|path| *path != "/" || !is_non_owner(claimant)) {
                self.protected.entry(path.clone()).or_insert_with(|| claimant.clone());
            }
        }
    }

    /// Returns the protected prefixes that cover `path`.
    pub(crate) fn protected_above(&self, path: &str) -> impl Iterator<Item = (&String, &Claimant)> {
        let is_element =
            move |part: &str| part.ends_with('/') || matches!(path.as_bytes().get(part.len()), None | Some(b'/'));
        let above = prefixes(path).filter(move |part| self.regex.is_some() || is_element(part));
        above.filter_map(|part| self.protected.get_key_value(part))
    }

    /// Returns `None` if no mode is set.
    pub(super) fn boxed(self) -> Option<Box<Modes>> {
        (self != *Modes::NONE).then(|| Box::new(self))
    }
}

/// Returns all non-empty prefixes of `text`.
fn prefixes(text: &str) -> impl Iterator<Item = &str> {
    (1..=text.len()).filter_map(|end| text.get(..end))
}
