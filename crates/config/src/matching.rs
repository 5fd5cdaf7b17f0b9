//! Defines request matches and their precedence. The format is the same in every schema version.

use std::cmp::Ordering;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The conditions that a request must all meet to match a route.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Match {
    /// The path condition.
    pub path: PathMatch,
    /// The HTTP method, if only one is matched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub method: Option<Method>,
    /// Header conditions. Names are lowercase and unique.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<HeaderMatch>,
    /// Query parameter conditions. Names are unique.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub query: Vec<QueryMatch>,
    /// The precedence among the host's matches.
    pub key: OrderKey,
}

impl Match {
    /// Returns the match of a stream route, which has no condition.
    pub fn stream(key: OrderKey) -> Match {
        Match { path: PathMatch::Prefix("/".to_owned()), method: None, headers: Vec::new(), query: Vec::new(), key }
    }
}

/// How a path is compared. Paths start with `/`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum PathMatch {
    /// Equal, byte for byte.
    Exact(String),
    /// A prefix of whole segments: `/a` matches `/a`, `/a/` and `/a/b`, not `/ab`. Only `/` may end in a slash.
    Prefix(String),
    /// A regex anchored at the start of the path only. Use `(?i)` to ignore case.
    Regex(String),
}

/// An HTTP method as it is written in a request (RFC 9110 section 9): a token, case-sensitive.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Method(pub String);

/// How a header or parameter value is compared.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum ValueMatch {
    /// Equal, byte for byte.
    Exact(String),
    /// The whole value matches this regular expression.
    Regex(String),
    /// Present with any value.
    Present,
}

/// A condition on a header.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HeaderMatch {
    /// The name in lower case.
    pub name: String,
    /// The condition on the value.
    pub value: ValueMatch,
}

/// A condition on a query parameter.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct QueryMatch {
    /// The name, compared after percent-decoding, case-sensitive.
    pub name: String,
    /// The condition on the value.
    pub value: ValueMatch,
}

/// The precedence of a match within its host: highest rank first, then oldest, then smallest tie-breaker. Translation
/// assigns ranks; the router only compares them.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OrderKey {
    /// Compared from the left; greater comes first; a missing number is 0.
    pub rank: Vec<u32>,
    /// Creation time of the source object in seconds since 1970; smaller comes first.
    pub created: i64,
    /// The tie-breaker, unique within a host: namespace, name and rule index. Smaller comes first.
    pub tie: (String, String, u32),
}

/// A borrowed [`OrderKey`] with the same ordering.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OrderParts<'a> {
    /// As in [`OrderKey::rank`].
    pub rank: &'a [u32],
    /// As in [`OrderKey::created`].
    pub created: i64,
    /// As in [`OrderKey::tie`].
    pub tie: (&'a str, &'a str, u32),
}

impl OrderKey {
    /// Borrows the key.
    pub fn parts(&self) -> OrderParts<'_> {
        let (namespace, name, number) = &self.tie;
        OrderParts { rank: &self.rank, created: self.created, tie: (namespace, name, *number) }
    }
}

impl Ord for OrderParts<'_> {
    /// `Less` comes first.
    fn cmp(&self, other: &OrderParts<'_>) -> Ordering {
        for i in 0..self.rank.len().max(other.rank.len()) {
            let ours = self.rank.get(i).unwrap_or(&0);
            let theirs = other.rank.get(i).unwrap_or(&0);
            match theirs.cmp(ours) {
                Ordering::Equal => {}
                order => return order,
            }
        }
        self.created
            .cmp(&other.created)
            .then_with(|| self.tie.cmp(&other.tie))
            .then_with(|| self.rank.len().cmp(&other.rank.len()))
    }
}

impl PartialOrd for OrderParts<'_> {
    fn partial_cmp(&self, other: &OrderParts<'_>) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for OrderKey {
    /// `Less` comes first.
    fn cmp(&self, other: &OrderKey) -> Ordering {
        self.parts().cmp(&other.parts())
    }
}

impl PartialOrd for OrderKey {
    fn partial_cmp(&self, other: &OrderKey) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
