//! Defines what the leader asks a proxy.

use serde::{Deserialize, Serialize};

use crate::Filter;

/// Everything that callers currently want from one fleet. It is the body of `POST /v1/views` of `scalwsd`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Query {
    /// The scopes whose recent failures are wanted.
    pub failures: Vec<Scope>,
    /// Whether the objects that fail most are wanted, from all namespaces.
    pub failing_objects: bool,
    /// The running watches. The first query that lists a watch starts it.
    pub watches: Vec<Watch>,
}

/// The requests that a view covers.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Scope {
    /// The namespace of the matched route, or of the policy whose login callback was requested.
    pub namespace: String,
    /// Objects of that namespace as `Kind/namespace/name`, or empty for all of them.
    pub objects: Vec<String>,
}

impl Scope {
    /// Returns whether the scope covers the requests of `object`, which is in `namespace`.
    pub fn covers(&self, namespace: &str, object: &str) -> bool {
        self.namespace == namespace && (self.objects.is_empty() || self.objects.iter().any(|named| named == object))
    }
}

/// A view that a proxy computes only while somebody looks at it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Watch {
    /// Never reused for another scope or subject, also not by another leader.
    pub id: u64,
    /// Its requests.
    pub scope: Scope,
    /// What it shows of them.
    pub subject: Subject,
}

/// What a watch shows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Subject {
    /// Counts and latency per backend pod.
    #[default]
    Rates,
    /// Each request that passes the filter.
    Requests(Filter),
}
