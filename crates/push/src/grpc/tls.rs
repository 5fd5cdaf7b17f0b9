//! Configures TLS 1.3 without session resumption, so that every connection is fully authenticated.

#[cfg(feature = "server")]
mod server;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::crypto::CryptoProvider;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use zeroize::Zeroizing;

#[cfg(feature = "server")]
pub use server::*;

/// The DNS name in the controller's certificate, regardless of its address.
pub const CONTROLLER_NAME: &str = "controller.scalws.internal";

/// An error from building a TLS configuration.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A certificate or key is invalid.
    #[error("invalid TLS configuration: {0}")]
    Rustls(#[from] rustls::Error),
    /// The CA bundle has no usable certificate.
    #[error("the CA bundle has no usable certificate")]
    CaBundle,
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

fn roots(ca_bundle: &[CertificateDer<'static>]) -> Result<RootCertStore, TlsError> {
    let mut store = RootCertStore::empty();
    for ca in ca_bundle {
        store.add(ca.clone())?;
    }
    if store.is_empty() { Err(TlsError::CaBundle) } else { Ok(store) }
}

/// Returns when a certificate expires, or `None` if it cannot be parsed.
pub(super) fn not_after(certificate: &CertificateDer<'_>) -> Option<SystemTime> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    Some(SystemTime::UNIX_EPOCH + Duration::from_secs(parsed.validity().not_after.timestamp().try_into().ok()?))
}

/// Returns a client configuration with a CA bundle and an optional client certificate.
pub fn client(
    ca_bundle: &[CertificateDer<'static>],
    own: Option<(&[CertificateDer<'static>], &Zeroizing<Vec<u8>>)>,
) -> Result<ClientConfig, TlsError> {
    let config = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
    let config = config.with_root_certificates(roots(ca_bundle)?);
    let mut config = match own {
        Some((chain, key)) => {
            let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.to_vec()));
            config.with_client_auth_cert(chain.to_vec(), key)?
        }
        None => config.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    config.resumption = rustls::client::Resumption::disabled();
    Ok(config)
}
