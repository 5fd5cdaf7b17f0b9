//! Defines references between objects, and the ReferenceGrants that allow them across namespaces.

use compact_str::CompactString;
use serde::{Deserialize, Serialize};

use crate::or_default;

/// A reference to an object. The field that contains it defines the default kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ObjectReference {
    /// The API group. Defaults to the core group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The kind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// The name.
    pub name: String,
    /// Defaults to the namespace of the referring object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
}

/// A reference to a Gateway or ListenerSet, or to some of its listeners.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ParentReference {
    /// The API group. Defaults to [`crate::GROUP`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<CompactString>,
    /// Defaults to `Gateway`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<CompactString>,
    /// The name.
    pub name: CompactString,
    /// Defaults to the namespace of the referring object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<CompactString>,
    /// Selects the listener with this name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub section_name: Option<CompactString>,
    /// Selects the listeners with this port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
}

/// A reference to a port of a backend.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServiceReference {
    /// The API group. Defaults to the core group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Defaults to `Service`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// The name.
    pub name: String,
    /// Defaults to the namespace of the referring object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The port, which is required for a Service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
}

/// The spec of a ReferenceGrant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReferenceGrantSpec {
    /// The objects that may refer to the namespace of the grant.
    #[serde(default, deserialize_with = "or_default")]
    pub from: Vec<GrantFrom>,
    /// The objects that they may refer to.
    #[serde(default, deserialize_with = "or_default")]
    pub to: Vec<GrantTo>,
}

/// The objects of one kind in one namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GrantFrom {
    /// The API group; empty for the core group.
    #[serde(default, deserialize_with = "or_default")]
    pub group: String,
    /// The kind.
    pub kind: String,
    /// The namespace.
    pub namespace: String,
}

/// The objects of one kind in the namespace of a grant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GrantTo {
    /// The API group; empty for the core group.
    #[serde(default, deserialize_with = "or_default")]
    pub group: String,
    /// The kind.
    pub kind: String,
    /// Restricts the grant to one object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}
