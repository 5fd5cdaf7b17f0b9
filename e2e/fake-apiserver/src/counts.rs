//! Counts requests by verb and resource.

use std::collections::BTreeMap;

use crate::api::request::Verb;

/// The received requests, including those without a response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    requests: BTreeMap<(Verb, String), u64>,
}

impl Counts {
    pub(crate) fn add(&mut self, verb: Verb, resource: &str) {
        *self.requests.entry((verb, resource.to_owned())).or_default() += 1;
    }

    /// Returns the count for a verb and a resource such as `ingresses.networking.k8s.io`.
    pub fn of(&self, verb: Verb, resource: &str) -> u64 {
        self.requests.get(&(verb, resource.to_owned())).copied().unwrap_or(0)
    }

    /// Returns all counts. The resource is empty for non-resource URLs.
    pub fn all(&self) -> impl Iterator<Item = (Verb, &str, u64)> {
        self.requests.iter().map(|((verb, resource), count)| (*verb, resource.as_str(), *count))
    }

    /// Returns the total number of requests.
    pub fn total(&self) -> u64 {
        self.requests.values().sum()
    }

    /// Resets all counts.
    pub fn clear(&mut self) {
        self.requests.clear();
    }
}
