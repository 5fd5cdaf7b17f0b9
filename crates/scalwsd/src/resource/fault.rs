//! Describes why a loaded resource is not live.

use std::collections::BTreeMap;

use proxy_api::admin::{NotLive, codes};

/// Why a resource is not live.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// One of [`codes`].
    pub code: &'static str,
    /// A human-readable description.
    pub message: String,
}

impl Fault {
    /// Reports a body that cannot be parsed or built.
    pub fn invalid(message: impl Into<String>) -> Fault {
        Fault { code: codes::INVALID, message: message.into() }
    }

    /// Reports a feature that this version does not implement.
    pub fn unsupported(message: impl Into<String>) -> Fault {
        Fault { code: codes::UNSUPPORTED, message: message.into() }
    }

    /// Reports a missing referenced resource.
    pub fn missing(message: impl Into<String>) -> Fault {
        Fault { code: codes::MISSING, message: message.into() }
    }
}

/// Every resource that is not live, by `kind/name`.
pub type Faults = BTreeMap<String, Fault>;

/// Converts faults to their admin API representation.
pub fn list<'a>(faults: impl IntoIterator<Item = (&'a String, &'a Fault)>) -> Vec<NotLive> {
    let entry = |(resource, fault): (&String, &Fault)| NotLive {
        resource: resource.clone(),
        code: fault.code.to_owned(),
        message: fault.message.clone(),
    };
    faults.into_iter().map(entry).collect()
}
