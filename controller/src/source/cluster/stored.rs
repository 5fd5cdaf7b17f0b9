//! What an API server holds of an object whose status we may write. Translation never sees it, so a status is no change.

use std::borrow::Cow;
use std::sync::Arc;

use k8s_openapi::jiff::Timestamp;
use serde::Deserialize;
use serde_json::value::RawValue;
use translate::Object;

use super::version::Version;

/// Who we are in `metadata.managedFields`.
pub const FIELD_MANAGER: &str = "scalws-controller";

/// One version of an object.
#[derive(Clone, Debug)]
pub struct Stored {
    /// The group and version in which it was read.
    pub api_version: Box<str>,
    /// Its uid.
    pub uid: Box<str>,
    /// Its resourceVersion.
    pub version: Version,
    /// The generation of its spec.
    pub generation: i64,
    /// When its spec was written last, in seconds since 1970 by the API server's clock.
    pub spec_written_s: i64,
    /// Its status, as JSON.
    pub status: Box<str>,
    /// Whether `status.loadBalancer.ingress` was last changed by us.
    pub has_our_addresses: bool,
    /// What translation is given of it; none when this version cannot be read.
    pub object: Option<Arc<Object>>,
}

#[derive(Deserialize)]
struct Whole<'a> {
    #[serde(borrow)]
    metadata: Metadata<'a>,
    #[serde(borrow)]
    status: Option<&'a RawValue>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Metadata<'a> {
    uid: Box<str>,
    #[serde(borrow)]
    resource_version: Cow<'a, str>,
    generation: i64,
    creation_timestamp: Option<&'a str>,
    managed_fields: Vec<Managed<'a>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Managed<'a> {
    #[serde(borrow)]
    manager: Cow<'a, str>,
    time: Option<&'a str>,
    #[serde(borrow)]
    fields_v1: Option<&'a RawValue>,
}

impl Stored {
    /// Whether objects of this kind are told their status.
    pub fn has_status(kind: &str) -> bool {
        matches!(kind, "Ingress" | "ProxyFleet" | "Gateway") || kind.ends_with("Route")
    }

    /// Of an object as the API server sends it, without [`Stored::object`] yet. None when it has no proper metadata.
    pub fn read(api_version: &str, json: &str) -> Option<Stored> {
        let Whole { metadata, status } = serde_json::from_str(json).ok()?;
        let owners = |field: &'static str| {
            let entries = metadata.managed_fields.iter();
            entries.filter(move |entry| entry.fields_v1.is_some_and(|fields| fields.get().contains(field)))
        };
        let times = owners("\"f:spec\"").filter_map(|entry| entry.time).chain(metadata.creation_timestamp);
        let spec_written = times.filter_map(|time| time.parse::<Timestamp>().ok()).max();
        Some(Stored {
            api_version: api_version.into(),
            version: Version::from(&*metadata.resource_version),
            generation: metadata.generation,
            spec_written_s: spec_written.map_or(0, Timestamp::as_second),
            status: status.map_or("{}", RawValue::get).into(),
            has_our_addresses: owners("\"f:ingress\"").any(|entry| entry.manager == FIELD_MANAGER),
            uid: metadata.uid,
            object: None,
        })
    }
}
