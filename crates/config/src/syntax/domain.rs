//! Parses and matches domains: exact, `*.x` (one label), `**.x` (one or more labels) and `*` (any name).

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A normalized domain: lowercase, no trailing dot, a wildcard only as the first label. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Domain(Arc<str>);

/// The error for an invalid domain.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a host name: {why}")]
pub struct DomainError {
    text: String,
    why: &'static str,
}

impl Domain {
    /// Returns the catch-all domain `*`.
    pub fn any() -> Domain {
        Domain("*".into())
    }

    /// Returns the normalized domain.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the domain as a manifest has it, where both kinds of wildcard start with `*.`.
    pub fn as_written(&self) -> &str {
        if self.0.starts_with("**") { &self.0[1..] } else { &self.0 }
    }

    /// Returns the domains that hold every name of this one, longest first: `a.x`, `x` and `*` for `a.x` or `*.a.x`.
    pub fn enclosing_domains(&self) -> impl Iterator<Item = &str> {
        let suffixes = std::iter::successors(Some(&*self.0), |name| Some(name.split_once('.')?.1));
        suffixes.filter(|name| !name.starts_with('*')).chain(["*"])
    }

    /// Returns the normalized domain without copying it.
    pub fn shared(&self) -> Arc<str> {
        Arc::clone(&self.0)
    }

    /// Returns whether this is `*`.
    pub fn is_any(&self) -> bool {
        &*self.0 == "*"
    }

    /// Returns whether this is `*`, `*.x` or `**.x`.
    pub fn is_wildcard(&self) -> bool {
        self.0.starts_with('*')
    }

    /// Returns whether the domain matches the lowercase host name `name`.
    pub fn covers(&self, name: &str) -> bool {
        if self.is_any() {
            return true;
        }
        if let Some(suffix) = self.0.strip_prefix("**") {
            return name.len() > suffix.len() && name.ends_with(suffix);
        }
        if let Some(suffix) = self.0.strip_prefix('*') {
            return name.strip_suffix(suffix).is_some_and(|label| !label.is_empty() && !label.contains('.'));
        }
        &*self.0 == name
    }

    /// Returns whether the domain matches every name that `other` matches.
    pub fn includes(&self, other: &Domain) -> bool {
        // `covers` takes a leading wildcard for one label, but `**` stands for several.
        self.covers(&other.0) && (!other.0.starts_with("**") || !self.0.starts_with("*."))
    }
}

impl FromStr for Domain {
    type Err = DomainError;

    /// Parses a domain, ignoring case and one trailing dot (RFC 4343, RFC 1034 section 3.1).
    fn from_str(text: &str) -> Result<Domain, DomainError> {
        let fail = |why| Err(DomainError { text: text.chars().take(300).collect(), why });
        // The catch-all is not a DNS name, so `*.` is invalid.
        let undotted = text.strip_suffix('.').filter(|rest| !rest.ends_with('*'));
        let lower = undotted.unwrap_or(text).to_ascii_lowercase();
        if lower == "*" {
            return Ok(Domain::any());
        }
        if lower.len() > 253 {
            return fail("longer than 253 characters");
        }
        let labels = lower.strip_prefix("**.").or_else(|| lower.strip_prefix("*.")).unwrap_or(&lower);
        for label in labels.split('.') {
            if label.is_empty() {
                return fail("it has an empty label");
            }
            if label.len() > 63 {
                return fail("a label is longer than 63 characters");
            }
            if !label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_') {
                return fail(
                    "only letters, digits, '-', '_' and '.' are allowed, and a wildcard only as the first label",
                );
            }
        }
        Ok(Domain(lower.into()))
    }
}

impl fmt::Display for Domain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Serialize for Domain {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Domain {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let domain: Domain = text.parse().map_err(serde::de::Error::custom)?;
        if *domain.0 != *text {
            return Err(serde::de::Error::custom(format!("{text:?} is not normalized")));
        }
        Ok(domain)
    }
}
