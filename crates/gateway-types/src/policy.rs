//! Defines BackendTLSPolicy.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::or_default;

/// The spec of a BackendTLSPolicy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackendTlsPolicySpec {
    /// The Services that require TLS.
    #[serde(default, deserialize_with = "or_default")]
    pub target_refs: Vec<PolicyTarget>,
    /// How their certificates are verified.
    pub validation: BackendValidation,
    /// Implementation-specific settings.
    #[serde(default, deserialize_with = "or_default")]
    pub options: BTreeMap<String, String>,
}

/// An object in the namespace of a policy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PolicyTarget {
    /// The API group; empty for the core group.
    #[serde(default, deserialize_with = "or_default")]
    pub group: String,
    /// The kind.
    pub kind: String,
    /// The name.
    pub name: String,
    /// For a Service, the name of one port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub section_name: Option<String>,
}

/// How the certificate of a backend is verified.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackendValidation {
    /// The objects whose `ca.crt` holds the CAs.
    #[serde(default, deserialize_with = "or_default")]
    pub ca_certificate_refs: Vec<LocalReference>,
    /// `System` trusts the CAs of the operating system.
    #[serde(rename = "wellKnownCACertificates", skip_serializing_if = "Option::is_none")]
    pub well_known_ca_certificates: Option<String>,
    /// The SNI, and the name to verify unless `subjectAltNames` is set.
    pub hostname: String,
    /// The certificate must have one of these.
    #[serde(default, deserialize_with = "or_default")]
    pub subject_alt_names: Vec<SubjectAltName>,
}

/// A reference to an object in the same namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LocalReference {
    /// The API group; empty for the core group.
    #[serde(default, deserialize_with = "or_default")]
    pub group: String,
    /// The kind.
    pub kind: String,
    /// The name.
    pub name: String,
}

/// A subject alternative name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SubjectAltName {
    /// `Hostname` or `URI`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The DNS name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
    /// The URI.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uri: Option<String>,
}
