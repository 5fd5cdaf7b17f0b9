//! Configures TLS termination: protocol versions, certificates, session tickets and client authentication.

pub mod ca_bundle;
pub mod certificate;
pub mod client_auth;
mod direct_trust;
mod distinguished_name;
mod ticketer;

use std::io;
use std::sync::{Arc, OnceLock};

use config::{ListenerBody, TlsVersions};
use rustls::crypto::CryptoProvider;
use rustls::server::{Accepted, ClientHello, NoServerSessionStorage};
use rustls::version::{TLS12, TLS13};
use rustls::{ConfigBuilder, ServerConfig, WantsVerifier};
use tokio_rustls::server::{StartHandshake, TlsStream};

use crate::budget::{self, MeteredStream, TlsRole};
use certificate::Candidates;
use client_auth::ClientAuth;
use ticketer::HostTicketer;
pub use ticketer::Ticketer;

/// The TLS state shared by all listeners.
#[derive(Debug)]
pub struct Tls {
    provider: Arc<CryptoProvider>,
    /// Not used for hosts with client authentication.
    pub ticketer: Arc<Ticketer>,
    self_signed: OnceLock<Result<Arc<Candidates>, String>>,
}

/// A listener's TLS settings. They are combined with the host's per connection, so hosts need no rebuild when they
/// change.
#[derive(Debug)]
pub struct Termination {
    versions: ConfigBuilder<ServerConfig, WantsVerifier>,
    /// The configuration for hosts without client authentication, minus the certificates and the ticketer.
    template: ServerConfig,
    ticketer: Arc<Ticketer>,
    default: Option<Arc<Candidates>>,
    is_default_configured: bool,
}

/// The server side of one handshake.
pub(crate) struct Server {
    config: Arc<ServerConfig>,
    pub(crate) certificates: Arc<Candidates>,
}

impl Tls {
    /// Creates the state with the aws-lc-rs provider.
    ///
    /// # Errors
    /// Fails if session ticket keys cannot be generated.
    pub fn new() -> Result<Tls, rustls::Error> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let ticketer = Arc::new(Ticketer::new()?);
        Ok(Tls { provider, ticketer, self_signed: OnceLock::new() })
    }

    /// Returns the cryptography provider.
    pub fn provider(&self) -> &CryptoProvider {
        &self.provider
    }

    /// Builds a listener's settings. Without a `default` certificate, names that have none are rejected.
    ///
    /// # Errors
    /// Fails if the provider does not support the protocol versions.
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
        let mut template = versions.clone().with_no_client_auth().with_cert_resolver(Arc::new(Candidates::default()));
        if !body.options.http1_only {
            template.alpn_protocols.push(b"h2".to_vec());
        }
        template.alpn_protocols.push(b"http/1.1".to_vec());
        // Stateless tickets need no server memory.
        template.session_storage = Arc::new(NoServerSessionStorage {});
        template.send_tls13_tickets = 2;
        // Early data could be replayed (RFC 8446 section 8).
        template.max_early_data_size = 0;
        Ok(Termination {
            versions,
            template,
            ticketer: Arc::clone(&self.ticketer),
            default,
            is_default_configured: body.default_certificate.is_some(),
        })
    }

    /// Returns the self-signed default certificate, generating it on first use.
    ///
    /// # Errors
    /// Fails if key generation fails.
    pub fn self_signed(&self) -> Result<Arc<Candidates>, String> {
        let generate = || {
            let keys = vec![certificate::self_signed(&self.provider)?];
            Ok(Arc::new(Candidates { keys, rsa_owner: None }))
        };
        self.self_signed.get_or_init(generate).clone()
    }
}

impl Termination {
    /// Returns the configuration for the handshake of a stream.
    pub(crate) fn stream_server(&self, certificates: &Arc<Candidates>, hello: &ClientHello<'_>) -> Server {
        let mut server = self.template.clone();
        server.cert_resolver = Arc::clone(certificates) as _;
        server.ticketer = Arc::new(HostTicketer::new(&self.ticketer, certificates));
        // The member's protocol is unknown, so none is negotiated. PostgreSQL clients are the exception: with
        // `sslnegotiation=direct` they offer nothing else and fail without it.
        let offered = hello.alpn().into_iter().flatten();
        server.alpn_protocols = offered.filter(|protocol| *protocol == b"postgresql").map(<[u8]>::to_vec).collect();
        Server { config: Arc::new(server), certificates: Arc::clone(certificates) }
    }

    /// Returns the certificates for a client without SNI. Those of the catch-all come before a self-signed default.
    pub(crate) fn without_sni(
        &self,
        of_catch_all: Option<&Arc<Candidates>>,
        hello: &ClientHello<'_>,
    ) -> Arc<Candidates> {
        let default = self.default.as_ref();
        let order = if self.is_default_configured { [default, of_catch_all] } else { [of_catch_all, default] };
        let is_supported =
            |candidates: &&Arc<Candidates>| candidates.supported(hello.signature_schemes()).next().is_some();
        order.into_iter().flatten().find(is_supported).cloned().unwrap_or_default()
    }

    /// Returns the configuration for one handshake, or `None` if there is no certificate.
    pub(crate) fn server(
        &self,
        own: Option<&Arc<Candidates>>,
        client_auth: Option<&Arc<ClientAuth>>,
    ) -> Option<Server> {
        let certificates = Arc::clone(own.or(self.default.as_ref())?);
        let Some(client_auth) = client_auth.cloned() else {
            let mut server = self.template.clone();
            server.ticketer = Arc::new(HostTicketer::new(&self.ticketer, &certificates));
            server.cert_resolver = Arc::clone(&certificates) as _;
            return Some(Server { config: Arc::new(server), certificates });
        };
        let builder = self.versions.clone().with_client_cert_verifier(client_auth);
        let mut server = builder.with_cert_resolver(Arc::clone(&certificates) as _);
        server.alpn_protocols.clone_from(&self.template.alpn_protocols);
        // Disable resumption, so that every connection proves possession of its key.
        server.session_storage = Arc::clone(&self.template.session_storage);
        server.send_tls13_tickets = 0;
        Some(Server { config: Arc::new(server), certificates })
    }
}

impl Server {
    /// Returns the configuration for a handshake over QUIC.
    pub(crate) fn into_http3(self) -> ServerConfig {
        let mut config = Arc::unwrap_or_clone(self.config);
        config.alpn_protocols = vec![b"h3".to_vec()];
        config
    }

    /// Completes the handshake that began with `hello`.
    pub(crate) async fn accept(self, hello: Accepted, socket: MeteredStream) -> io::Result<TlsStream<MeteredStream>> {
        // `into_stream` already signs.
        let handshake = async move { StartHandshake::from_parts(hello, socket).into_stream(self.config).await };
        let Some(owner) = self.certificates.rsa_owner else { return handshake.await };
        budget::offload_rsa(TlsRole::Server(owner), Box::pin(handshake)).await
    }
}
