//! On a shared host, protected paths reserve their prefixes against non-owner Ingresses (ADR 0014, 0015).

use std::collections::{BTreeMap, BTreeSet};

use compact_str::CompactString;

use super::requests::{HostRequests, Mode};
use crate::model::Claimant;

/// The protected paths of a shared host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reservations {
    /// Whether the owning namespace has the prefix path `/`.
    pub(crate) owner_has_root: bool,
    /// Whether a non-owner Ingress has access control or is rejected.
    pub(crate) non_owner_protected: bool,
    /// The namespaces that claim the host although `tenancy.domains` assigns it to others.
    pub(super) excluded: BTreeSet<CompactString>,
    regex_mode: bool,
    /// The lowercase prefixes, each with its best claim.
    prefixes: BTreeMap<String, Reservation>,
    /// The protected regexes of non-owners, by literal prefix without trailing slashes.
    patterns: BTreeMap<String, Vec<ReservedPattern>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reservation {
    pub(crate) claimant: Claimant,
    /// Whether the path belongs to an Ingress of the owning namespace that is not rejected.
    pub(crate) served_by_owner: bool,
    /// Whether a default backend of such an Ingress is among the routes with this prefix.
    pub(crate) has_default: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct ReservedPattern {
    claimant: Claimant,
    /// The length of its text.
    length: usize,
}

impl Reservations {
    pub(super) fn new(requests: &HostRequests, owner: &str, owner_has_root: bool, regex_mode: bool) -> Reservations {
        let mut reservations = Reservations { owner_has_root, regex_mode, ..Reservations::default() };
        let is_owner = |claimant: &Claimant| &*claimant.source.namespace == owner;

        // The first claim for a prefix reserves it: those of the owner go first, with its rejected ones last.
        let mut all: Vec<_> = requests.values().flat_map(|namespace| namespace.requests(Mode::Protected)).collect();
        all.sort_by_key(|(claimant, request)| (!is_owner(claimant), is_owner(claimant) && request.rejected, *claimant));

        for (claimant, request) in all {
            let non_owner = !is_owner(claimant);
            reservations.non_owner_protected |= non_owner;

            // Outside regex mode, an exact path has nothing below it.
            for path in request.protected.iter().filter(|path| regex_mode || !path.exact || !path.literal) {
                let pattern = if regex_mode || !path.literal { path.pattern.as_ref() } else { None };
                let prefix = pattern.map_or(&path.prefix, |(prefix, _)| prefix);

                // The owner's `/` takes all requests of a non-owner's, which then has nothing to protect.
                if !(non_owner && owner_has_root && prefix == "/") {
                    let served_by_owner = !non_owner && !request.rejected;
                    let reservation =
                        || Reservation { claimant: claimant.clone(), served_by_owner, has_default: false };
                    let entry = reservations.prefixes.entry(prefix.clone()).or_insert_with(reservation);
                    entry.has_default |= served_by_owner && path.is_default;
                }

                if non_owner && let Some((prefix, length)) = pattern {
                    let trimmed = prefix.trim_end_matches('/');
                    let key = if trimmed.is_empty() { "/" } else { trimmed };
                    let patterns = reservations.patterns.entry(key.to_owned()).or_default();
                    patterns.push(ReservedPattern { claimant: claimant.clone(), length: *length });
                }
            }
        }
        reservations
    }

    /// Returns the prefixes of the owner's protected paths.
    pub(crate) fn served_paths(&self) -> impl Iterator<Item = &str> {
        self.prefixes.iter().filter(|(_, one)| one.served_by_owner).map(|(prefix, _)| prefix.as_str())
    }

    /// Returns the reserved prefixes that cover the lowercase `path`, shortest first.
    pub(crate) fn above(&self, path: &str) -> impl Iterator<Item = (&String, &Reservation)> {
        let is_element =
            move |part: &str| part.ends_with('/') || matches!(path.as_bytes().get(part.len()), None | Some(b'/'));
        let above = prefixes(path).filter(move |part| self.regex_mode || is_element(part));
        above.filter_map(|part| self.prefixes.get_key_value(part))
    }

    /// Returns another Ingress in the namespace of `own` whose protected regex a path would bypass. A non-owner's regex
    /// ranks by its literal prefix, so a shorter path below that prefix would take its requests.
    pub(crate) fn bypassed(&self, own: &Claimant, path: &str, exact: bool, length: usize) -> Option<&Claimant> {
        // In regex mode, the longer of two paths with the same prefix wins, unless the other is exact.
        let outranks = |part: &&str| !self.regex_mode || exact || part.len() < path.trim_end_matches('/').len();
        let patterns = prefixes(path).filter(outranks).filter_map(|part| self.patterns.get(part)).flatten();
        let mut longer = patterns.filter(|pattern| pattern.length >= length).map(|pattern| &pattern.claimant);
        longer.find(|other| other.source.namespace == own.source.namespace && other.source != own.source)
    }
}

/// Returns all non-empty prefixes of `text`.
fn prefixes(text: &str) -> impl Iterator<Item = &str> {
    (1..=text.len()).filter_map(|end| text.get(..end))
}
