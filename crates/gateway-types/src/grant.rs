//! These types model ReferenceGrant and BackendTLSPolicy.

use serde::Deserialize;

use crate::or_default;

/// `ReferenceGrant.spec`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct ReferenceGrantSpec {
    /// The kinds and namespaces that may hold references.
    #[serde(default, deserialize_with = "or_default")]
    pub from: Vec<GrantFrom>,
    /// The objects that may be referenced.
    #[serde(default, deserialize_with = "or_default")]
    pub to: Vec<GrantTo>,
}

/// `ReferenceGrant.spec.from[]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct GrantFrom {
    /// The API group.
    #[serde(default, deserialize_with = "or_default")]
    pub group: String,
    /// The kind.
    pub kind: String,
    /// The namespace.
    pub namespace: String,
}

/// `ReferenceGrant.spec.to[]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct GrantTo {
    /// The API group.
    #[serde(default, deserialize_with = "or_default")]
    pub group: String,
    /// The kind.
    pub kind: String,
    /// The name. Unset allows all objects of the kind.
    #[serde(default)]
    pub name: Option<String>,
}

/// `BackendTLSPolicy.spec`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackendTlsPolicySpec {
    /// The objects that the policy applies to.
    #[serde(default, deserialize_with = "or_default")]
    pub target_refs: Vec<PolicyTarget>,
    /// How the backend's certificate is verified.
    #[serde(default, deserialize_with = "or_default")]
    pub validation: BackendValidation,
}

/// `BackendTLSPolicy.spec.targetRefs[]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PolicyTarget {
    /// The API group.
    #[serde(default, deserialize_with = "or_default")]
    pub group: String,
    /// The kind.
    pub kind: String,
    /// The name.
    pub name: String,
    /// The port name. Unset selects all ports.
    #[serde(default)]
    pub section_name: Option<String>,
}

/// `BackendTLSPolicy.spec.validation`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackendValidation {
    /// The name that the certificate must cover, and the SNI.
    #[serde(default, deserialize_with = "or_default")]
    pub hostname: String,
    /// ConfigMaps with CA certificates.
    #[serde(default, deserialize_with = "or_default")]
    pub ca_certificate_refs: Vec<PolicyTarget>,
    /// `System` to use the system's CA bundle.
    #[serde(default)]
    pub well_known_ca_certificates: Option<String>,
}
