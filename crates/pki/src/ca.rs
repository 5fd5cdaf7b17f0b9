//! Signs agent and controller certificates and keeps the CA bundle.

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType,
};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateSigningRequestDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use time::OffsetDateTime;
use zeroize::Zeroizing;

use crate::identity::AgentIdentity;

/// The default lifetime of an agent certificate.
pub const LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);
/// How far `notBefore` is backdated to tolerate clock skew. This is safe because the key is new.
pub const BACKDATED: Duration = Duration::from_secs(24 * 60 * 60);
/// The `description` attribute (X.520, 6.5.1), which is long enough for a workload name.
const DESCRIPTION: [u64; 4] = [2, 5, 4, 13];
/// The `name` attribute (X.520, 6.2.1). A common name is too short for a pod name.
const NAME: [u64; 4] = [2, 5, 4, 41];
/// Maximum CSR size in bytes. A P-256 CSR has about 250.
const MAX_CSR_LEN: usize = 4_096;

/// An error from loading or using the CA.
#[derive(Debug, thiserror::Error)]
pub enum CaError {
    /// The CA certificate or key is invalid.
    #[error("invalid CA {0}")]
    Material(&'static str),
    /// Key generation or signing failed.
    #[error("failed to generate a certificate")]
    Sign,
}

/// The reason for which a CSR is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// It is not a correctly signed PKCS#10 request.
    #[error("malformed CSR or invalid signature")]
    Request,
    /// Only P-256 keys are signed.
    #[error("the key is not an ECDSA P-256 key")]
    Key,
    /// Signing failed.
    #[error("failed to sign the certificate")]
    Sign,
}

/// A CA certificate and key in PEM format.
pub struct CaPem {
    /// The certificate.
    pub certificate_pem: String,
    /// The key.
    pub key_pem: Zeroizing<String>,
}

/// A certificate with its key.
pub struct ServerIdentity {
    /// The chain, leaf first.
    pub chain: Vec<CertificateDer<'static>>,
    /// The key, PKCS#8 in DER.
    pub key: Zeroizing<Vec<u8>>,
}

impl ServerIdentity {
    /// Returns a copy of the key for rustls.
    pub fn private_key(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(self.key.to_vec()))
    }
}

/// An issued agent certificate.
pub struct Signed {
    /// The chain, leaf first.
    pub chain: Vec<CertificateDer<'static>>,
    /// The time until renewal, which is half the lifetime.
    pub renew_after: Duration,
}

/// A CA. Its `Debug` output omits the key.
pub struct Ca {
    issuer: Issuer<'static, KeyPair>,
    certificate: CertificateDer<'static>,
    bundle: Vec<CertificateDer<'static>>,
    lifetime: Duration,
}

impl std::fmt::Debug for Ca {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ca").field("bundle", &self.bundle.len()).finish_non_exhaustive()
    }
}

impl Ca {
    /// Generates a self-signed P-256 CA.
    pub fn generate(name: &str, now: SystemTime, lifetime: Duration) -> Result<CaPem, CaError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(|_| CaError::Sign)?;
        let mut params = validity(now, lifetime);
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key).map_err(|_| CaError::Sign)?;
        Ok(CaPem { certificate_pem: certificate.pem(), key_pem: Zeroizing::new(key.serialize_pem()) })
    }

    /// Loads a CA. The first certificate must match the key. All are trusted, which allows rotation with overlap.
    pub fn from_pem(certificates: &str, key: &str) -> Result<Ca, CaError> {
        let bundle = bundle_from_pem(certificates)?;
        let certificate = bundle.first().cloned().ok_or(CaError::Material("certificate"))?;
        let key = KeyPair::from_pem(key).map_err(|_| CaError::Material("key"))?;
        let (_, parsed) =
            x509_parser::parse_x509_certificate(&certificate).map_err(|_| CaError::Material("certificate"))?;
        if parsed.public_key().subject_public_key.data.as_ref() != key.public_key_raw() {
            return Err(CaError::Material("key: does not match the certificate"));
        }
        if !parsed.is_ca() {
            return Err(CaError::Material("certificate: basicConstraints does not allow signing"));
        }
        let issuer = Issuer::from_ca_cert_der(&certificate, key).map_err(|_| CaError::Material("certificate"))?;
        Ok(Ca { issuer, certificate, bundle, lifetime: LIFETIME })
    }

    /// Sets the lifetime of agent certificates, which defaults to [`LIFETIME`].
    pub fn with_lifetime(mut self, lifetime: Duration) -> Ca {
        self.lifetime = lifetime;
        self
    }

    /// Returns the CA bundle, with the signing certificate first.
    pub fn bundle(&self) -> &[CertificateDer<'static>] {
        &self.bundle
    }

    /// Issues a client certificate for an agent. Only the CSR's public key is used, never its names or extensions.
    pub fn sign(&self, request: &[u8], agent: &AgentIdentity, now: SystemTime) -> Result<Signed, RequestError> {
        let key = public_key(request)?;
        let mut params = validity(now, self.lifetime);
        for (attribute, value) in [(NAME, &agent.pod), (DESCRIPTION, &agent.workload)] {
            if !value.is_empty() {
                params.distinguished_name.push(DnType::CustomDnType(attribute.to_vec()), value.as_str());
            }
        }
        let uri = agent.spiffe_id().try_into().map_err(|_| RequestError::Sign)?;
        params.subject_alt_names = vec![SanType::URI(uri)];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let leaf = params.signed_by(&key, &self.issuer).map_err(|_| RequestError::Sign)?;
        Ok(Signed { chain: vec![leaf.into()], renew_after: self.lifetime / 2 })
    }

    /// Generates a key and a server certificate for the controller's listeners.
    pub fn server_identity(&self, name: &str, now: SystemTime, lifetime: Duration) -> Result<ServerIdentity, CaError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(|_| CaError::Sign)?;
        let mut params = validity(now, lifetime);
        let dns = name.try_into().map_err(|_| CaError::Sign)?;
        params.subject_alt_names = vec![SanType::DnsName(dns)];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let leaf = params.signed_by(&key, &self.issuer).map_err(|_| CaError::Sign)?;
        Ok(ServerIdentity { chain: vec![leaf.into()], key: Zeroizing::new(key.serialize_der()) })
    }

    /// Derives a key from the private key. `context` is a constant that is unique to its purpose.
    pub fn derive_key(&self, context: &'static str) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(blake3::derive_key(context, &Zeroizing::new(self.issuer.key().serialize_der())))
    }

    /// Returns the signing certificate.
    pub fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }
}

/// Parses a PEM bundle. Fails if it is empty or malformed.
pub fn bundle_from_pem(pem: &str) -> Result<Vec<CertificateDer<'static>>, CaError> {
    let bundle: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    let bundle = bundle.map_err(|_| CaError::Material("certificate"))?;
    if bundle.is_empty() { Err(CaError::Material("certificate")) } else { Ok(bundle) }
}

/// Encodes certificates as PEM (RFC 7468).
pub fn bundle_to_pem(bundle: &[CertificateDer<'_>]) -> String {
    let one = |certificate: &CertificateDer<'_>| {
        let text = STANDARD.encode(certificate);
        let lines: Vec<_> = text.as_bytes().chunks(64).map(String::from_utf8_lossy).collect();
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
    };
    bundle.iter().map(one).collect()
}

/// The validity period of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The issue time, assuming that `notBefore` is [`BACKDATED`].
    pub signed_at: SystemTime,
    /// The expiration time.
    pub not_after: SystemTime,
}

/// Returns the validity period of a certificate. Fails if it cannot be parsed.
pub fn validity_of(certificate: &CertificateDer<'_>) -> Result<Validity, CaError> {
    let unusable = || CaError::Material("certificate");
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).map_err(|_| unusable())?;
    let at = |seconds: i64| {
        let seconds = u64::try_from(seconds).ok()?;
        SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds))
    };
    let validity = parsed.validity();
    let begin = at(validity.not_before.timestamp()).ok_or_else(unusable)?;
    let not_after = at(validity.not_after.timestamp()).ok_or_else(unusable)?;
    Ok(Validity { signed_at: begin + BACKDATED, not_after })
}

fn validity(now: SystemTime, lifetime: Duration) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.not_before = OffsetDateTime::from(now) - BACKDATED;
    params.not_after = OffsetDateTime::from(now) + lifetime;
    params
}

/// Validates a CSR without signing it.
pub fn check_request(request: &[u8]) -> Result<(), RequestError> {
    public_key(request).map(|_| ())
}

fn public_key(request: &[u8]) -> Result<impl PublicKeyData, RequestError> {
    if request.len() > MAX_CSR_LEN {
        return Err(RequestError::Request);
    }
    let request = CertificateSigningRequestDer::from(request);
    let request = CertificateSigningRequestParams::from_der(&request).map_err(|_| RequestError::Request)?;
    let key = request.public_key;
    // `algorithm` describes only the signature, so also require an uncompressed P-256 point (SEC 1, 2.3.3).
    let point = PublicKeyData::der_bytes(&key);
    if key.algorithm() != &PKCS_ECDSA_P256_SHA256 || point.len() != 65 || point.first() != Some(&4) {
        return Err(RequestError::Key);
    }
    Ok(key)
}
