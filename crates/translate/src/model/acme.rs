//! Translation asks for ACME certificates, and reads the results from Secrets that the controller writes (ADR 0009).

use config::{ChallengeName, Domain, Kind, ResourceId};
use serde::{Deserialize, Serialize};

use crate::cluster::FleetName;

/// What one ACME certificate is for. A certificate is never shared between fleets or namespaces.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AcmeHost {
    /// The fleet that serves the certificate.
    pub fleet: FleetName,
    /// The namespace that owns the host.
    pub namespace: String,
    /// An exact host.
    pub host: Domain,
}

impl AcmeHost {
    /// Returns the name of the certificate's Secret in [`crate::Settings::acme_namespace`]: `cert-HOST-HASH`.
    pub fn secret_name(&self) -> String {
        let AcmeHost { fleet, namespace, host } = self;
        let hash = blake3::hash(format!("{fleet} {namespace} {host}").as_bytes()).to_hex();
        let host = host.as_str().chars().take(40).map(|c| if c.is_ascii_alphanumeric() { c } else { '-' });
        // 128 bits, because a tenant who found a collision would get the key of another.
        format!("cert-{}-{}", host.collect::<String>(), &hash[..32])
    }

    /// Returns the ID of the resource that responds to a challenge.
    pub fn challenge_id(&self, token: &str) -> ResourceId {
        let name = ChallengeName { domain: self.host.clone(), token: token.to_owned(), owner: self.namespace.clone() };
        ResourceId { kind: Kind::Challenge, name: name.to_name() }
    }
}

/// An object's need for an ACME certificate. It lasts after issuance, until a Secret covers the host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CertificateRequest {
    /// What the certificate is for.
    pub host: AcmeHost,
    /// Whether the object names a Secret that someone may be about to create.
    pub awaits_secret: bool,
}

/// The JSON value under [`crate::objects::Secret::ACME_CHALLENGE`] while the fleet must respond to a challenge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeChallenge {
    /// What the order is for.
    #[serde(flatten)]
    pub host: AcmeHost,
    /// The last segment of the path that the CA requests.
    pub token: String,
    /// The response body.
    pub key_authorization: String,
}
