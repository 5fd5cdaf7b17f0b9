//! Keeps the data that status writes need apart from translation, so that a status update is not a change.

use std::borrow::Cow;
use std::sync::Arc;

use k8s_openapi::jiff::Timestamp;
use serde::Deserialize;
use serde_json::value::RawValue;
use translate::{Object, ObjectKind};

use super::version::Version;

/// The controller's name in `metadata.managedFields`.
pub const FIELD_MANAGER: &str = "scalws-controller";

/// One version of an object.
#[derive(Clone, Debug)]
pub struct Stored {
    /// The group and version in which it was read.
    pub api_version: Box<str>,
    /// The UID.
    pub uid: Box<str>,
    /// The resourceVersion.
    pub version: Version,
    /// `metadata.generation`.
    pub generation: i64,
    /// The Unix time of the last write to the spec, by the API server's clock.
    pub spec_written_s: i64,
    /// The status as JSON.
    pub status: Box<str>,
    /// The field manager of `status.loadBalancer.ingress`, if that is any installation of this controller.
    pub address_manager: Option<Box<str>>,
    /// The parsed object, or `None` if this version is invalid.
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
    /// Returns whether the controller writes the status of this kind.
    pub fn has_status(kind: ObjectKind) -> bool {
        matches!(
            kind,
            ObjectKind::Ingress
                | ObjectKind::ProxyFleet
                | ObjectKind::GatewayClass
                | ObjectKind::Gateway
                | ObjectKind::ListenerSet
                | ObjectKind::BackendTlsPolicy
        ) || kind == ObjectKind::RoutePolicy
            || kind.is_route()
    }

    /// Parses everything except [`Stored::object`]. Returns `None` if the metadata is invalid.
    pub fn read(api_version: &str, json: &str) -> Option<Stored> {
        let Whole { metadata, status } = serde_json::from_str(json).ok()?;
        let owners = |field: &'static str| {
            let entries = metadata.managed_fields.iter();
            entries.filter(move |entry| entry.fields_v1.is_some_and(|fields| fields.get().contains(field)))
        };
        let times = owners("\"f:spec\"").filter_map(|entry| entry.time).chain(metadata.creation_timestamp);
        let spec_written = times.filter_map(|time| time.parse::<Timestamp>().ok()).max();
        let mut address_managers = owners("\"f:ingress\"").map(|entry| &*entry.manager);
        Some(Stored {
            api_version: api_version.into(),
            version: Version::from(&*metadata.resource_version),
            generation: metadata.generation,
            spec_written_s: spec_written.map_or(0, Timestamp::as_second),
            status: status.map_or("{}", RawValue::get).into(),
            address_manager: address_managers.find(|manager| manager.starts_with(FIELD_MANAGER)).map(Box::from),
            uid: metadata.uid,
            object: None,
        })
    }
}
