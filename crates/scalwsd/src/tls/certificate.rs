//! Loads server certificates and selects one that the client supports.

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use aws_lc_rs::hmac;
use config::CertificateBody;
use proxy_api::Digest;
use proxy_api::admin::codes;
use rustls::client::verify_server_name;
use rustls::crypto::CryptoProvider;
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{SignatureAlgorithm, SignatureScheme};
use rustls_pki_types::{PrivateKeyDer, ServerName};

use crate::budget::BackendId;
use crate::resource::{Fault, Keys};

/// A certificate with its private key.
#[derive(Clone)]
pub struct Certificate {
    pub(crate) certified: Arc<CertifiedKey>,
    /// Known only to those who have the private key. It is an input to the keys of session tickets.
    secret: Digest,
}

impl Certificate {
    pub(super) fn new(certified: CertifiedKey, private_key: &[u8]) -> Certificate {
        // The plain digest of the key would not be secret, because it is the name of its file.
        let mut hasher = Context::new(&SHA256);
        hasher.update(private_key);
        hasher.update(certified.cert.first().map_or(&[], |leaf| leaf));
        Certificate { certified: Arc::new(certified), secret: Digest::of(hasher.finish().as_ref()) }
    }
}

/// Omits the secret.
impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.certified.fmt(f)
    }
}

/// Loads a certificate and its private key.
///
/// # Errors
/// Returns `key_missing` if the key file cannot be read, and `invalid` if the chain and key are invalid or do not
/// match.
pub fn load(body: &CertificateBody, keys: &Keys) -> Result<Certificate, Fault> {
    let pem = keys.read(&body.key).map_err(|why| Fault {
        code: codes::KEY_MISSING,
        message: format!("failed to load key file {}: {why}", body.key),
    })?;
    Ok(Certificate::new(body.with_key(&pem).map_err(Fault::invalid)?, &pem))
}

/// Serves the first of several certificates whose key the client can verify (RFC 8446 section 4.4.2.2), preferably one
/// that is valid for the SNI.
#[derive(Debug, Default)]
pub struct Candidates {
    pub(super) keys: Vec<Certificate>,
    /// The namespace of the largest RSA key, in whose queue the handshakes wait. Otherwise a tenant could list a shared
    /// certificate first, and fill its queue with slow signatures.
    pub(crate) rsa_owner: Option<BackendId>,
}

impl Candidates {
    /// Returns the size of the largest chain.
    pub(crate) fn chain_bytes(&self) -> u64 {
        let size = |key: &Certificate| key.certified.cert.iter().map(|one| one.len() as u64).sum();
        self.keys.iter().map(size).max().unwrap_or(0)
    }

    /// Appends a certificate of `namespace`.
    pub(crate) fn push(&mut self, namespace: &str, certificate: Certificate) {
        let certified = &certificate.certified;
        let size = |certified: &CertifiedKey| certified.key.public_key().map_or(0, |public| public.len());
        let is_rsa = certified.key.algorithm() == SignatureAlgorithm::RSA;
        if is_rsa && self.keys.iter().all(|other| size(&other.certified) < size(certified)) {
            self.rsa_owner = Some(BackendId::new(namespace, ""));
        }
        self.keys.push(certificate);
    }

    /// Derives the key for the session tickets of these certificates from a ticket key.
    pub(super) fn derive_ticket_key(&self, ticket_key: &[u8]) -> hmac::Tag {
        let mut mac = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, ticket_key));
        for certificate in &self.keys {
            mac.update(&certificate.secret.0);
        }
        mac.sign()
    }

    /// Returns the certificates whose keys can sign with one of `schemes`.
    pub(super) fn supported(&self, schemes: &[SignatureScheme]) -> impl Iterator<Item = &Arc<CertifiedKey>> {
        let all = self.keys.iter().map(|certificate| &certificate.certified);
        all.filter(move |certified| certified.key.choose_scheme(schemes).is_some())
    }

    /// Returns whether there is no certificate.
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }
}

impl ResolvesServerCert for Candidates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let supported = || self.supported(hello.signature_schemes());
        let name = if self.keys.len() > 1 {
            hello.server_name().and_then(|name| ServerName::try_from(name).ok())
        } else {
            None
        };
        name.and_then(|name| supported().find(|c| is_valid_for(c, &name))).or_else(|| supported().next()).cloned()
    }
}

fn is_valid_for(certificate: &CertifiedKey, name: &ServerName<'_>) -> bool {
    let leaf = certificate.end_entity_cert().and_then(ParsedCertificate::try_from);
    leaf.and_then(|leaf| verify_server_name(&leaf, name)).is_ok()
}

/// Generates the self-signed default certificate, which exists only in this process's memory.
///
/// # Errors
/// Fails if key generation fails.
pub fn self_signed(provider: &CryptoProvider) -> Result<Certificate, String> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(|e| e.to_string())?;
    let mut params =
        rcgen::CertificateParams::new(vec!["default.scalws.invalid".to_owned()]).map_err(|e| e.to_string())?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(rcgen::DnType::CommonName, "ScalWS default certificate");
    let certificate = params.self_signed(&key).map_err(|e| e.to_string())?;
    let der = PrivateKeyDer::try_from(key.serialize_der()).map_err(str::to_owned)?;
    let certified =
        CertifiedKey::from_der(vec![certificate.der().clone()], der, provider).map_err(|e| e.to_string())?;
    Ok(Certificate::new(certified, key.serialized_der()))
}

#[cfg(test)]
mod tests {
    use rustls_pki_types::pem::PemObject;

    use super::*;

    const PAIRS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../translate/tests/pairs");

    #[test]
    fn handshakes_wait_in_the_queue_of_the_largest_rsa_key() {
        for names in [["p521", "pkcs1", "rsa8192"], ["rsa8192", "pkcs1", "p521"]] {
            let mut candidates = Candidates::default();
            for name in names {
                let der = PrivateKeyDer::from_pem_file(format!("{PAIRS}/{name}.key")).unwrap();
                let key = config::load_private_key(&der).unwrap();
                candidates.push(name, Certificate::new(CertifiedKey::new(Vec::new(), key), der.secret_der()));
            }
            assert_eq!(candidates.rsa_owner, Some(BackendId::new("rsa8192", "")), "{names:?}");
        }
    }
}
