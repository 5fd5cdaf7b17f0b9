//! Configures upstream TLS: server verification and client certificates.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use config::{BackendTls, Domain, SubjectAltName, TlsVersions, UpstreamProtocol};
use futures_util::future::Either;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureAlgorithm,
    SignatureScheme,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::TlsConnector;
use webpki::KeyUsage;
use x509_parser::extensions::GeneralName;

use super::member::ConnectError;
use super::member_stream::MemberStream;
use crate::budget::{self, BackendId, TlsRole};
use crate::protocol::headers::subrequest::TlsMark;
use crate::protocol::socket::{Socket, TlsSocket};
use crate::resource::{Fault, Keys};
use crate::tls::ca_bundle::{CaBundle, is_valid_at};

static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(rustls::crypto::aws_lc_rs::default_provider()));

/// The system's root CAs, loaded on first use.
static SYSTEM: LazyLock<RootCertStore> = LazyLock::new(|| {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
});

static NEXT_IDENTITY: AtomicU64 = AtomicU64::new(1);

/// The runtime form of [`BackendTls`].
#[derive(Debug)]
pub struct MemberTls {
    /// A nonzero ID that is unique per build, so that changed settings never reuse a connection.
    pub(super) identity: u64,
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
    has_rsa_key: bool,
}

impl MemberTls {
    /// Builds the settings for a pool of `namespace`, with an optional client `certificate`.
    ///
    /// # Errors
    /// Returns `key_missing` if the CA bundle cannot be read, and `invalid` if it or the server name is invalid.
    pub fn build(
        tls: &BackendTls,
        protocol: UpstreamProtocol,
        namespace: &str,
        is_restricted: bool,
        certificate: Option<Arc<CertifiedKey>>,
        keys: &Keys,
    ) -> Result<MemberTls, Fault> {
        let mut alpn = match protocol {
            UpstreamProtocol::Http1 => vec![b"http/1.1".to_vec()],
            UpstreamProtocol::H2 => vec![b"h2".to_vec()],
            UpstreamProtocol::Raw => Vec::new(),
        };
        if is_restricted || tls.subrequests {
            alpn.extend(TlsMark::protocols(namespace, is_restricted));
        }
        let name = ServerName::try_from(tls.server_name.clone())
            .map_err(|e| Fault::invalid(format!("tls.serverName: {e}")))?;
        let versions: &[_] = match tls.versions {
            TlsVersions::Both => &[&TLS13, &TLS12],
            TlsVersions::Tls12 => &[&TLS12],
            TlsVersions::Tls13 => &[&TLS13],
        };
        let verifier = Verifier {
            roots: Roots::of(tls, keys)?,
            depth: tls.depth.unwrap_or(u8::MAX),
            names: tls.subject_alt_names.clone(),
        };
        let builder = ClientConfig::builder_with_provider(Arc::clone(&PROVIDER))
            .with_protocol_versions(versions)
            .map_err(|e| Fault::invalid(format!("tls.versions: {e}")))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let has_rsa_key = certificate.as_ref().is_some_and(|own| own.key.algorithm() == SignatureAlgorithm::RSA);
        let mut config = match certificate {
            Some(certificate) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(certificate))),
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = alpn;
        config.enable_sni = !tls.without_sni;
        // Sessions are cached by server name, which all members share, and resumption skips verification.
        config.resumption = Resumption::disabled();
        let identity = NEXT_IDENTITY.fetch_add(1, Ordering::Relaxed);
        Ok(MemberTls { identity, config: Arc::new(config), name, has_rsa_key })
    }

    /// Returns the same settings for another server name.
    pub(super) fn for_server(&self, host: &str) -> Result<MemberTls, String> {
        let name = ServerName::try_from(host.to_owned()).map_err(|_| format!("{host:?} is not a valid server name"))?;
        let identity = NEXT_IDENTITY.fetch_add(1, Ordering::Relaxed);
        Ok(MemberTls { identity, config: Arc::clone(&self.config), name, has_rsa_key: self.has_rsa_key })
    }

    /// Performs the handshake within `ms` milliseconds; 0 disables the timeout.
    pub(super) async fn connect(
        &self,
        stream: MemberStream,
        pool: BackendId,
        address: SocketAddr,
        ms: u64,
    ) -> Result<TlsSocket<MemberStream>, ConnectError> {
        let limit = if ms == 0 { Duration::MAX } else { Duration::from_millis(ms) };
        stream.tcp().begin_handshake();
        let handshake = TlsConnector::from(Arc::clone(&self.config)).connect(self.name.clone(), stream);
        let handshake = if self.has_rsa_key {
            Either::Left(Box::pin(budget::offload_rsa(TlsRole::Client(pool), handshake)))
        } else {
            Either::Right(handshake)
        };
        let result =
            tokio::time::timeout(limit, handshake).await.map_err(|_| ConnectError::TimedOut { address, ms })?;
        result.map(TlsSocket::new).map_err(|error| ConnectError::Tls {
            address,
            name: self.name.to_str().into_owned(),
            why: reason(&error),
        })
    }
}

/// Describes a handshake error for the access log, with the fix if verification failed.
fn reason(error: &std::io::Error) -> String {
    use CertificateError::{
        ApplicationVerificationFailure, Expired, ExpiredContext, NotValidForName, NotValidForNameContext, Other,
    };
    const SET_CA: &str = "for an Ingress backend, set proxy-ssl-secret to a Secret with the ca.crt that validates it; \
        for an OIDC provider, put its CA into ca.crt of the login's Secret; for any authentication or key URL without \
        that, into the fleet setting tenancy.subrequestCAs";
    // The error may contain names from the member's certificate.
    let text = config::text::sanitize(&error.to_string(), 300);
    let why = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(Error::InvalidCertificate(why)) => why,
        Some(Error::InvalidMessage(_)) => return format!("{text}; check that this port speaks TLS"),
        _ => return text,
    };
    match why {
        NotValidForName | NotValidForNameContext { .. } => {
            format!("{text}; for an Ingress backend, set proxy-ssl-name to a name in its certificate")
        }
        ApplicationVerificationFailure => "the certificate has none of the required subjectAltNames".to_owned(),
        Expired | ExpiredContext { .. } => format!("{text}; renew it"),
        Other(why) => format!("invalid peer certificate: {why}; {SET_CA}"),
        _ => format!("{text}; {SET_CA}"),
    }
}

#[derive(Debug)]
enum Roots {
    Insecure,
    System(&'static RootCertStore),
    Custom(Arc<CaBundle>),
    CustomAndSystem(Arc<CaBundle>),
}

impl Roots {
    fn of(tls: &BackendTls, keys: &Keys) -> Result<Roots, Fault> {
        if tls.insecure_skip_verify {
            return Ok(Roots::Insecure);
        }
        let Some(digest) = &tls.ca_bundle else { return Ok(Roots::System(&SYSTEM)) };
        let ca_bundle = CaBundle::load(digest, keys, &PROVIDER)?;
        Ok(if tls.with_system_cas { Roots::CustomAndSystem(ca_bundle) } else { Roots::Custom(ca_bundle) })
    }
}

#[derive(Debug)]
struct Verifier {
    roots: Roots,
    depth: u8,
    /// If there are any, they replace the server name.
    names: Vec<SubjectAltName>,
}

/// Returns whether the certificate has a subject alternative name that `wanted` accepts.
fn has_name(leaf: &CertificateDer<'_>, parsed: &ParsedCertificate<'_>, wanted: &SubjectAltName) -> bool {
    let any = |accepts: &dyn Fn(&GeneralName<'_>) -> bool| {
        let Ok((_, leaf)) = x509_parser::parse_x509_certificate(leaf) else { return false };
        matches!(leaf.subject_alternative_name(), Ok(Some(names)) if names.value.general_names.iter().any(accepts))
    };
    match wanted {
        SubjectAltName::Uri(wanted) => any(&|name| matches!(name, GeneralName::URI(uri) if uri == wanted)),
        // A wildcard stands for one or more labels (Gateway API, `Hostname`).
        SubjectAltName::Dns(wanted) if wanted.starts_with("*.") => {
            format!("*{wanted}").parse().is_ok_and(|wanted: Domain| {
                any(&|name| matches!(name, GeneralName::DNSName(name) if wanted.covers(&name.to_ascii_lowercase())))
            })
        }
        SubjectAltName::Dns(wanted) => {
            ServerName::try_from(wanted.as_str()).is_ok_and(|wanted| verify_server_name(parsed, &wanted).is_ok())
        }
    }
}

impl Verifier {
    fn verify_by_system(
        &self,
        roots: &RootCertStore,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if roots.is_empty() {
            return Err(Error::General("no system CA certificates found; set SSL_CERT_FILE".to_owned()));
        }
        // Chains are ordered (RFC 8446 section 4.4.2), so truncating enforces the depth.
        let allowed = intermediates.get(..usize::from(self.depth)).unwrap_or(intermediates);
        let algorithms = PROVIDER.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&leaf.try_into()?, roots, allowed, now, algorithms)
    }

    fn verify_by_bundle(
        &self,
        ca_bundle: &CaBundle,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        // Self-signed certificates usually have CA:TRUE, which webpki rejects for a leaf.
        let is_valid = || x509_parser::parse_x509_certificate(leaf).is_ok_and(|(_, it)| is_valid_at(&it, now));
        if ca_bundle.pins(leaf) && is_valid() {
            return Ok(());
        }
        let chain: Vec<_> = std::iter::once(leaf).chain(intermediates).cloned().collect();
        let verified = ca_bundle.verify(&chain, KeyUsage::server_auth(), self.depth, now);
        verified.map_err(|why| CertificateError::Other(OtherError(Arc::new(why))))?;
        Ok(())
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match &self.roots {
            Roots::Insecure => return Ok(ServerCertVerified::assertion()),
            Roots::System(roots) => self.verify_by_system(roots, leaf, intermediates, now)?,
            Roots::Custom(ca_bundle) => self.verify_by_bundle(ca_bundle, leaf, intermediates, now)?,
            Roots::CustomAndSystem(ca_bundle) => {
                if self.verify_by_system(&SYSTEM, leaf, intermediates, now).is_err() {
                    self.verify_by_bundle(ca_bundle, leaf, intermediates, now)?;
                }
            }
        }
        let parsed = ParsedCertificate::try_from(leaf)?;
        if self.names.is_empty() {
            verify_server_name(&parsed, name)?;
        } else if !self.names.iter().any(|wanted| has_name(leaf, &parsed, wanted)) {
            return Err(CertificateError::ApplicationVerificationFailure.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.roots {
            // Without verification the signature proves nothing, and checking it fails for X.509 v1.
            Roots::Insecure => Ok(HandshakeSignatureValid::assertion()),
            _ => verify_tls12_signature(message, certificate, signed, &PROVIDER.signature_verification_algorithms),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.roots {
            Roots::Insecure => Ok(HandshakeSignatureValid::assertion()),
            _ => verify_tls13_signature(message, certificate, signed, &PROVIDER.signature_verification_algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        PROVIDER.signature_verification_algorithms.supported_schemes()
    }
}
