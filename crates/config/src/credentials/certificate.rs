//! Parses certificate chains and their private keys.

use std::sync::Arc;

use rustls::sign::{CertifiedKey, SigningKey};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};
use zeroize::Zeroizing;

use super::private_key::{LazyRsaKey, load_private_key};
use crate::{CertificateBody, Domain};

/// The names and validity period of a leaf certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// The DNS subject alternative names. The common name is ignored (RFC 9525 section 2).
    pub names: Vec<Domain>,
    /// The start of the validity period in Unix seconds (RFC 5280 section 4.1.2.5). Reported, but not enforced.
    pub not_before: i64,
    /// The inclusive end of the validity period.
    pub not_after: i64,
}

impl CertificateBody {
    /// Pairs the chain with its PEM private key. Translation never sends a certificate for which this fails.
    ///
    /// # Errors
    /// Fails if either is invalid or the key does not match the leaf. The error never quotes the key.
    pub fn with_key(&self, key: &[u8]) -> Result<CertifiedKey, String> {
        let chain = self.certificates().collect::<Result<Vec<_>, _>>()?;
        let leaf = chain.first().ok_or(EMPTY)?;
        // The parser's error could quote the key.
        let key =
            PrivateKeyDer::from_pem_slice(key).map_err(|_| "key: not a PEM private key (PKCS#8, PKCS#1 or SEC1)")?;
        let key = Zeroizing::new(key);
        let key: Arc<dyn SigningKey> = match LazyRsaKey::new(&key, leaf) {
            Some(key) => Arc::new(key),
            None => load_private_key(&key).map_err(|why| format!("key: {why}"))?,
        };
        let certified = CertifiedKey::new(chain, key);
        match certified.keys_match() {
            Ok(()) => Ok(certified),
            Err(rustls::Error::InvalidCertificate(why)) => {
                Err(format!("chain: the leaf certificate cannot be used for TLS ({why})"))
            }
            Err(other) => Err(format!("key: {other}")),
        }
    }

    /// Parses the first certificate of the chain.
    ///
    /// # Errors
    /// Fails if it is missing or invalid.
    pub fn leaf(&self) -> Result<Leaf, String> {
        let der = self.certificates().next().ok_or(EMPTY)??;
        let (_, leaf) = X509Certificate::from_der(&der).map_err(|_| "chain: failed to parse the leaf certificate")?;
        Ok(Leaf::of(&leaf))
    }

    fn certificates(&self) -> impl Iterator<Item = Result<CertificateDer<'static>, String>> {
        CertificateDer::pem_slice_iter(self.chain.as_bytes()).map(|read| read.map_err(|e| format!("chain: {e}")))
    }
}

const EMPTY: &str = "chain: no certificate found";

/// Drops invalid names so that they never reach a message. `*` and `**.x` mean nothing to TLS clients.
fn domain(name: &GeneralName<'_>) -> Option<Domain> {
    let GeneralName::DNSName(text) = name else { return None };
    text.parse().ok().filter(|domain: &Domain| !domain.is_any() && !text.starts_with("**"))
}

impl Leaf {
    /// Extracts the names and validity period of a parsed certificate.
    pub fn of(leaf: &X509Certificate<'_>) -> Leaf {
        let extension = leaf.subject_alternative_name().ok().flatten();
        let names = extension.iter().flat_map(|extension| &extension.value.general_names).filter_map(domain);
        let not_before = leaf.validity().not_before.timestamp();
        let not_after = leaf.validity().not_after.timestamp();
        Leaf { names: names.collect(), not_before, not_after }
    }

    /// Returns whether the certificate is valid for `domain`. A leading `*` matches one label (RFC 9525 section 6.3); a
    /// wildcard domain requires the same wildcard in the certificate.
    pub fn covers(&self, domain: &Domain) -> bool {
        self.names.iter().any(|name| name == domain || (!domain.is_wildcard() && name.covers(domain.as_str())))
    }
}
