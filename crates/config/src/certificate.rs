//! Certificates: the one reading of a chain with its key, and what its leaf says.

use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::{CertificateBody, Domain};

/// What the first certificate of a chain says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// The domains among its subject alternative names. The common name does not count (RFC 9525 section 2).
    pub names: Vec<Domain>,
    /// The first second in which it is valid, since 1970 (RFC 5280 section 4.1.2.5). Dates are reported and decide nothing.
    pub not_before: i64,
    /// The last one.
    pub not_after: i64,
}

impl CertificateBody {
    /// The chain with `key`, the bytes of its key file, as a handshake uses them. The translator sends no certificate
    /// for which this fails, and `scalwsd` serves what it gives.
    ///
    /// # Errors
    /// When either cannot be used, or the key is not that of the first certificate. The sentence quotes nothing of the key.
    pub fn with_key(&self, key: &[u8]) -> Result<CertifiedKey, String> {
        let chain = self.certificates().collect::<Result<Vec<_>, _>>()?;
        if chain.is_empty() {
            return Err(EMPTY.to_owned());
        }
        // What the parser says could quote the file.
        let key = PrivateKeyDer::from_pem_slice(key)
            .map_err(|_| "key: it is no private key in PEM (PKCS#8, PKCS#1 or SEC1)")?;
        CertifiedKey::from_der(chain, key, &rustls::crypto::ring::default_provider()).map_err(|error| match error {
            rustls::Error::InvalidCertificate(why) => format!("chain: the leaf cannot be used for TLS ({why})"),
            other => format!("key: {other}"),
        })
    }

    /// What its first certificate says.
    ///
    /// # Errors
    /// When there is none that can be read.
    pub fn leaf(&self) -> Result<Leaf, String> {
        let der = self.certificates().next().ok_or(EMPTY)??;
        let (_, leaf) = X509Certificate::from_der(&der).map_err(|_| "chain: the leaf cannot be read")?;
        let extension = leaf.subject_alternative_name().ok().flatten();
        let names = extension.iter().flat_map(|extension| &extension.value.general_names).filter_map(domain);
        let (not_before, not_after) = (leaf.validity().not_before.timestamp(), leaf.validity().not_after.timestamp());
        Ok(Leaf { names: names.collect(), not_before, not_after })
    }

    fn certificates(&self) -> impl Iterator<Item = Result<CertificateDer<'static>, String>> {
        CertificateDer::pem_slice_iter(self.chain.as_bytes()).map(|read| read.map_err(|e| format!("chain: {e}")))
    }
}

const EMPTY: &str = "chain: there is no certificate in it";

/// What is no domain covers none, and must not reach a message. `*` and `**.x` are forms of ours that no client knows.
fn domain(name: &GeneralName<'_>) -> Option<Domain> {
    let GeneralName::DNSName(text) = name else { return None };
    text.parse().ok().filter(|domain: &Domain| !domain.is_any() && !text.starts_with("**"))
}

impl Leaf {
    /// Whether it covers a domain. A `*` in front is exactly one label (RFC 9525 section 6.3); a wildcard domain needs the
    /// same wildcard in the certificate.
    pub fn covers(&self, domain: &Domain) -> bool {
        self.names.iter().any(|name| name == domain || (!domain.is_wildcard() && name.covers(domain.as_str())))
    }
}
