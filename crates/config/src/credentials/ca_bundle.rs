//! Parses PEM bundles of CA certificates and revocation lists.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, TrustAnchor};
use webpki::{CertRevocationList, OwnedCertRevocationList};

/// The contents of a CA bundle.
///
/// Translation rejects a bundle that does not parse: in the proxy it would take down a whole host, not one Ingress.
#[derive(Debug, Default)]
pub struct ParsedCaBundle {
    /// The certificates that are self-issued or whose issuer is not in the bundle.
    pub anchors: Vec<TrustAnchor<'static>>,
    /// The validity period of each anchor, in Unix seconds.
    pub validities: Vec<RangeInclusive<i64>>,
    /// The other certificates. They are not anchors so that their issuer can revoke them.
    pub intermediates: Vec<CertificateDer<'static>>,
    /// The certificate revocation lists.
    pub revocations: Vec<CertRevocationList<'static>>,
    /// The DER-encoded subject of every certificate.
    pub subjects: Vec<Vec<u8>>,
}

/// The reason a CA bundle is invalid. It never quotes the bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CaBundleError {
    /// The certificate at this position, counted from 1, does not parse.
    #[error("certificate {0} is not a valid X.509 certificate")]
    Certificate(usize),
    /// The bundle is empty, or its certificates issue each other in a cycle.
    #[error("no root CA certificate found")]
    NoRoot,
    /// A revocation list does not parse.
    #[error("a revocation list is not a valid version 2 CRL (RFC 5280 section 5)")]
    Crl,
}

impl ParsedCaBundle {
    /// Parses the certificates and revocation lists in `pem`.
    pub fn from_pem(pem: &[u8]) -> Result<ParsedCaBundle, CaBundleError> {
        let mut bundle = ParsedCaBundle::default();
        let mut certificates = Vec::new();
        for (i, der) in CertificateDer::pem_slice_iter(pem).enumerate() {
            let invalid = CaBundleError::Certificate(i + 1);
            let der = der.map_err(|_| invalid)?;
            let anchor = webpki::anchor_from_trusted_cert(&der).map_err(|_| invalid)?.to_owned();
            let (_, parsed) = x509_parser::parse_x509_certificate(&der).map_err(|_| invalid)?;
            let validity = parsed.validity().not_before.timestamp()..=parsed.validity().not_after.timestamp();
            bundle.subjects.push(parsed.subject().as_raw().to_vec());
            certificates.push((parsed.issuer().as_raw().to_vec(), anchor, validity, der.clone()));
        }
        let subjects: BTreeSet<&Vec<u8>> = bundle.subjects.iter().collect();
        for (subject, (issuer, anchor, validity, der)) in bundle.subjects.iter().zip(certificates) {
            if issuer != *subject && subjects.contains(&issuer) {
                bundle.intermediates.push(der);
            } else {
                bundle.anchors.push(anchor);
                bundle.validities.push(validity);
            }
        }
        if bundle.anchors.is_empty() {
            return Err(CaBundleError::NoRoot);
        }
        bundle.revocations = CertificateRevocationListDer::pem_slice_iter(pem)
            .map(|der| Some(OwnedCertRevocationList::from_der(&der.ok()?).ok()?.into()))
            .collect::<Option<_>>()
            .ok_or(CaBundleError::Crl)?;
        Ok(bundle)
    }
}

/// Returns `thisUpdate` and `nextUpdate` (RFC 5280 section 5.1.2) of the revocation list in `pem` that expires first, in
/// Unix seconds.
pub fn first_crl_to_expire(pem: &[u8]) -> Option<RangeInclusive<i64>> {
    let validity = |der: CertificateRevocationListDer<'_>| {
        let (_, list) = x509_parser::parse_x509_crl(&der).ok()?;
        Some(list.last_update().timestamp()..=list.next_update()?.timestamp())
    };
    CertificateRevocationListDer::pem_slice_iter(pem).flatten().filter_map(validity).min_by_key(|dates| *dates.end())
}
