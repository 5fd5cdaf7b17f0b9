//! Defines the source of an agent's token, CA bundle and controller addresses.

use std::path::PathBuf;

use rustls_pki_types::CertificateDer;
use zeroize::Zeroizing;

/// The `host:port` addresses of a controller replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// The configured host name, for matching leader hints.
    pub host: String,
    /// The enrollment listener.
    pub enroll: String,
    /// The push listener.
    pub push: String,
}

/// The inputs for enrollment.
pub struct Bootstrapped {
    /// The token that authenticates the agent.
    pub token: Zeroizing<String>,
    /// The CA bundle for verifying the controller.
    pub ca_bundle: Vec<CertificateDer<'static>>,
}

impl std::fmt::Debug for Bootstrapped {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Bootstrapped").field("ca_bundle", &self.ca_bundle.len()).finish_non_exhaustive()
    }
}

/// The token file or the CA file is unusable. Both are read again at the next enrollment.
#[derive(Debug, thiserror::Error)]
#[error("{}: {what}", path.display())]
pub struct BootstrapError {
    /// The file.
    pub path: PathBuf,
    /// The cause.
    pub what: String,
}

/// A source of tokens and controller addresses.
pub trait Bootstrap: Send {
    /// Returns the current token and CA bundle.
    fn credentials(&mut self) -> impl Future<Output = Result<Bootstrapped, BootstrapError>> + Send;
    /// Returns the controller addresses. `refresh` bypasses any cache, because all known addresses have failed.
    fn candidates(&mut self, refresh: bool) -> impl Future<Output = Vec<Addresses>> + Send;
}
