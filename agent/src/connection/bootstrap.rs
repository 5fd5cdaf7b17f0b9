//! Where an agent gets its tokens and the controllers' addresses from.

use std::path::PathBuf;

use rustls_pki_types::CertificateDer;
use zeroize::Zeroizing;

/// Both listeners of a controller, `host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// The host as it was given, for hints that name it.
    pub host: String,
    /// Enrollment.
    pub enroll: String,
    /// The stream.
    pub push: String,
}

/// What an agent enrolls with.
pub struct Bootstrapped {
    /// Proves once, or for a short time, which pod this is.
    pub token: Zeroizing<String>,
    /// Authorities of the controller's certificate.
    pub trust_bundle: Vec<CertificateDer<'static>>,
}

impl std::fmt::Debug for Bootstrapped {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Bootstrapped").field("trust_bundle", &self.trust_bundle.len()).finish_non_exhaustive()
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
    /// A fresh token with what goes with it.
    fn credentials(&mut self) -> impl Future<Output = Result<Bootstrapped, BootstrapError>> + Send;
    /// Where controllers may be now; none while they are down. `anew`: all that are known failed, so what was looked up
    /// before is not to be relied on.
    fn candidates(&mut self, anew: bool) -> impl Future<Output = Vec<Addresses>> + Send;
}
