//! This index finds the claimed hosts that a wildcard covers.

use std::cmp::Ordering;

use config::Domain;

use crate::collections::ChunkedMap;
use crate::model::HostKey;

/// The claimed hosts of all fleets. Names with a common suffix are adjacent.
#[derive(Clone, Debug, Default)]
pub(super) struct Subdomains(ChunkedMap<BySuffix, ()>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct BySuffix(HostKey);

impl Ord for BySuffix {
    fn cmp(&self, other: &BySuffix) -> Ordering {
        let [own, others] = [self, other].map(|key| key.0.domain.as_str().bytes().rev());
        self.0.fleet.cmp(&other.0.fleet).then_with(|| own.cmp(others))
    }
}

impl PartialOrd for BySuffix {
    fn partial_cmp(&self, other: &BySuffix) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Subdomains {
    pub(super) fn set(&mut self, key: &HostKey, is_claimed: bool) {
        let key = BySuffix(key.clone());
        if is_claimed {
            self.0.insert_new(key, ());
        } else {
            self.0.remove(&key);
        }
    }

    /// Returns the other hosts that a wildcard or the catch-all covers, and none for an exact name.
    pub(super) fn below<'a>(&'a self, wildcard: &'a HostKey) -> impl Iterator<Item = &'a HostKey> {
        let domain = &wildcard.domain;
        let suffix = domain.is_wildcard().then(|| domain.as_str().trim_start_matches('*'));
        // `*` sorts before every other character of a name.
        let first = suffix.and_then(|suffix| format!("*{suffix}").parse::<Domain>().ok());
        let hosts =
            first.into_iter().flat_map(|first| self.0.keys_from(&BySuffix(wildcard.with(&first)))).map(|key| &key.0);
        let is_child = |name: &Domain| !name.is_wildcard() && domain.covers(name.as_str());
        hosts
            .take_while(move |key| {
                key.fleet == wildcard.fleet && key.domain.as_str().ends_with(suffix.unwrap_or_default())
            })
            .filter(move |key| *key != wildcard && (!is_single_label(domain) || is_child(&key.domain)))
    }
}

fn is_single_label(wildcard: &Domain) -> bool {
    wildcard.as_str().starts_with("*.")
}
