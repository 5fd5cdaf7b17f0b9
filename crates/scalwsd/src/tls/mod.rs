//! TLS towards clients: what a handshake for a name gets, and what all handshakes share.

pub mod ca_bundle;
pub mod certificate;
pub mod client_auth;
mod distinguished_name;

use std::sync::{Arc, OnceLock};

use config::{ListenerBody, TlsVersions};
use rustls::crypto::CryptoProvider;
use rustls::server::{NoServerSessionStorage, ProducesTickets};
use rustls::version::{TLS12, TLS13};
use rustls::{ConfigBuilder, ServerConfig, WantsVerifier};

use certificate::Candidates;
use client_auth::ClientAuth;

/// What all listeners share.
#[derive(Debug)]
pub struct Tls {
    provider: Arc<CryptoProvider>,
    /// For all hosts that ask for no client certificate. The others neither give nor take tickets.
    ticketer: Arc<dyn ProducesTickets>,
    self_signed: OnceLock<Result<Arc<Candidates>, String>>,
}

/// The listener's part of a handshake. It is joined with the host's for each connection, so no host holds a stale copy.
#[derive(Debug)]
pub struct Termination {
    versions: ConfigBuilder<ServerConfig, WantsVerifier>,
    /// All but the certificates, for hosts that ask for no client certificate.
    template: ServerConfig,
    default: Option<Arc<Candidates>>,
}

impl Tls {
    /// Settings with ring.
    ///
    /// # Errors
    /// When there is no randomness for the keys of session tickets.
    pub fn new() -> Result<Tls, rustls::Error> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let ticketer = rustls::crypto::ring::Ticketer::new()?;
        Ok(Tls { provider, ticketer, self_signed: OnceLock::new() })
    }

    /// The cryptography in use.
    pub fn provider(&self) -> &CryptoProvider {
        &self.provider
    }

    /// How a listener ends TLS. Without a `default`, names that have no certificate are refused.
    ///
    /// # Errors
    /// When the provider lacks the protocol versions; it does not.
    pub fn termination(
        &self,
        body: &ListenerBody,
        default: Option<Arc<Candidates>>,
    ) -> Result<Termination, rustls::Error> {
        let builder = ServerConfig::builder_with_provider(Arc::clone(&self.provider));
        let versions = match body.options.tls_versions {
            TlsVersions::Both => builder.with_protocol_versions(&[&TLS13, &TLS12]),
            TlsVersions::Tls12 => builder.with_protocol_versions(&[&TLS12]),
            TlsVersions::Tls13 => builder.with_protocol_versions(&[&TLS13]),
        }?;
        let mut template = versions.clone().with_no_client_auth().with_cert_resolver(Arc::new(Candidates(Vec::new())));
        if !body.options.http1_only {
            template.alpn_protocols.push(b"h2".to_vec());
        }
        template.alpn_protocols.push(b"http/1.1".to_vec());
        // Sessions are kept by clients, in tickets, and take no memory here.
        template.session_storage = Arc::new(NoServerSessionStorage {});
        template.ticketer = Arc::clone(&self.ticketer);
        template.send_tls13_tickets = 2;
        // Early data could be replayed (RFC 8446 section 8).
        template.max_early_data_size = 0;
        Ok(Termination { versions, template, default })
    }

    /// The certificate that this process made for itself.
    ///
    /// # Errors
    /// When there is no randomness.
    pub fn self_signed(&self) -> Result<Arc<Candidates>, String> {
        self.self_signed
            .get_or_init(|| Ok(Arc::new(Candidates(vec![certificate::self_signed(&self.provider)?]))))
            .clone()
    }
}

impl Termination {
    /// The configuration of one handshake; nothing if there is no certificate for it.
    pub(crate) fn server(
        &self,
        own: Option<&Arc<Candidates>>,
        client_auth: Option<&Arc<ClientAuth>>,
    ) -> Option<ServerConfig> {
        let certificates = Arc::clone(own.or(self.default.as_ref())?);
        let Some(client_auth) = client_auth.cloned() else {
            let mut server = self.template.clone();
            server.cert_resolver = certificates;
            return Some(server);
        };
        let mut server = self.versions.clone().with_client_cert_verifier(client_auth).with_cert_resolver(certificates);
        server.alpn_protocols.clone_from(&self.template.alpn_protocols);
        // No store and no ticketer: nothing is resumed, so every connection proves its key anew.
        server.session_storage = Arc::clone(&self.template.session_storage);
        server.send_tls13_tickets = 0;
        Some(server)
    }
}
