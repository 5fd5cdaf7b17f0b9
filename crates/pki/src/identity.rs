//! Identifies an agent by the SPIFFE ID in its certificate.

use std::fmt;
use std::str::FromStr;

use x509_parser::extensions::GeneralName;
use x509_parser::oid_registry::{OID_X509_DESCRIPTION, OID_X509_NAME};
use x509_parser::prelude::{FromDer, X509Certificate};

/// The trust domain of every identity that this project issues.
pub const TRUST_DOMAIN: &str = "scalws.local";

/// The longest fleet name. That of a Gateway's own fleet adds a prefix and a hash to a name of 253 bytes.
const MAX_FLEET_NAME: usize = 300;

/// A fleet: namespace and name of its ProxyFleet, or of a Gateway's own fleet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FleetId {
    /// The namespace, a DNS label.
    pub namespace: String,
    /// The name: a DNS subdomain, or several joined by `_`.
    pub name: String,
}

impl FleetId {
    /// Creates an ID without validation; [`AgentIdentity::new`] validates it.
    pub fn new(namespace: &str, name: &str) -> FleetId {
        FleetId { namespace: namespace.to_owned(), name: name.to_owned() }
    }
}

impl fmt::Display for FleetId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// An agent's identity, as stated in its certificate. The pod name is for display only.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AgentIdentity {
    /// The agent's fleet.
    pub fleet: FleetId,
    /// The pod's name, or empty.
    pub pod: String,
    /// The pod's UID.
    pub uid: String,
    /// The pod's workload at enrollment, such as `Deployment/edge`, or empty.
    pub workload: String,
}

/// The reason for which an identity is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// Not `spiffe://<trust domain>/fleet/<namespace>/<name>/pod/<uid>` of our trust domain.
    #[error("not a SPIFFE ID of an agent of this trust domain")]
    Form,
    /// A segment is empty, too long or has a character that is invalid in Kubernetes names.
    #[error("a part of the SPIFFE ID is not a valid name")]
    Name,
    /// The certificate cannot be read.
    #[error("not an X.509 certificate")]
    Certificate,
    /// The certificate does not have exactly one subject alternative name of type URI.
    #[error("the certificate does not have exactly one subject alternative name")]
    Names,
}

impl AgentIdentity {
    /// Creates an identity. Fails if a name is invalid.
    pub fn new(fleet: FleetId, pod: &str, uid: &str) -> Result<AgentIdentity, IdentityError> {
        let is_fleet = fleet.name.len() <= MAX_FLEET_NAME && fleet.name.split('_').all(|part| is_name(part, 253));
        if !(is_fleet && is_name(&fleet.namespace, 63) && is_name(uid, 253) && (pod.is_empty() || is_name(pod, 253))) {
            return Err(IdentityError::Name);
        }
        Ok(AgentIdentity { fleet, pod: pod.to_owned(), uid: uid.to_owned(), workload: String::new() })
    }

    /// Sets the workload.
    pub fn of_workload(mut self, workload: impl fmt::Display) -> AgentIdentity {
        self.workload = workload.to_string();
        self
    }

    /// Returns the SPIFFE ID.
    pub fn spiffe_id(&self) -> String {
        format!("spiffe://{TRUST_DOMAIN}/fleet/{}/{}/pod/{}", self.fleet.namespace, self.fleet.name, self.uid)
    }

    /// Parses the identity in a leaf certificate. The caller must have verified the chain.
    pub fn from_certificate(der: &[u8]) -> Result<AgentIdentity, IdentityError> {
        let (rest, certificate) = X509Certificate::from_der(der).map_err(|_| IdentityError::Certificate)?;
        if !rest.is_empty() {
            return Err(IdentityError::Certificate);
        }
        let names = certificate.subject_alternative_name().map_err(|_| IdentityError::Names)?;
        let identity: AgentIdentity = match names.map(|names| &*names.value.general_names) {
            Some([GeneralName::URI(uri)]) => uri.parse()?,
            _ => return Err(IdentityError::Names),
        };
        let attribute =
            |oid| certificate.subject().iter_by_oid(oid).find_map(|value| value.as_str().ok()).unwrap_or_default();
        let name = OID_X509_NAME;
        let description = OID_X509_DESCRIPTION;
        Ok(AgentIdentity::new(identity.fleet, attribute(&name), &identity.uid)?.of_workload(attribute(&description)))
    }
}

impl FromStr for AgentIdentity {
    type Err = IdentityError;

    fn from_str(text: &str) -> Result<AgentIdentity, IdentityError> {
        let path = text.strip_prefix("spiffe://").and_then(|text| text.strip_prefix(TRUST_DOMAIN));
        let path = path.and_then(|path| path.strip_prefix("/fleet/")).ok_or(IdentityError::Form)?;
        let parts: Vec<&str> = path.split('/').collect();
        match parts[..] {
            [namespace, name, "pod", uid] => AgentIdentity::new(FleetId::new(namespace, name), "", uid),
            _ => Err(IdentityError::Form),
        }
    }
}

/// Allows only lowercase letters, digits, `-` and `.`, which rules out separators, escapes and case variants. Full RFC
/// 1123 validation is left to the API server.
fn is_name(text: &str, max_len: usize) -> bool {
    let inner = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-' || b == b'.';
    let edge = |b: Option<&u8>| b.is_some_and(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
    let bytes = text.as_bytes();
    bytes.len() <= max_len && bytes.iter().all(|b| inner(*b)) && edge(bytes.first()) && edge(bytes.last())
}
