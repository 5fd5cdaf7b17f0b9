//! Builds the TLS configurations of the controller's listeners.

use std::sync::Arc;

use arc_swap::ArcSwap;
use pki::ServerIdentity;
use rustls::ServerConfig;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls_pki_types::CertificateDer;

use super::{TlsError, provider, roots};

/// A swappable server configuration. A swap affects only new connections.
pub type TlsSlot = Arc<ArcSwap<ServerConfig>>;

/// Creates a slot.
pub fn slot(config: ServerConfig) -> TlsSlot {
    Arc::new(ArcSwap::from_pointee(config))
}

/// Returns the push listener's configuration, which requires a client certificate signed by the CA bundle.
pub fn push_server(own: &ServerIdentity, ca_bundle: &[CertificateDer<'static>]) -> Result<ServerConfig, TlsError> {
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots(ca_bundle)?), provider());
    let verifier = verifier.build().map_err(|_| TlsError::CaBundle)?;
    let config = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
    finish(config.with_client_cert_verifier(verifier).with_single_cert(own.chain.clone(), own.private_key())?)
}

/// Returns the enrollment listener's configuration, which has no client authentication.
pub fn enrollment_server(own: &ServerIdentity) -> Result<ServerConfig, TlsError> {
    let config = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
    finish(config.with_no_client_auth().with_single_cert(own.chain.clone(), own.private_key())?)
}

fn finish(mut config: ServerConfig) -> Result<ServerConfig, TlsError> {
    config.alpn_protocols = vec![b"h2".to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    Ok(config)
}
