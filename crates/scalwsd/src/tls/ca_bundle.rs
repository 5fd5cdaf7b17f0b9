//! Verifies certificate chains against a CA bundle and its CRLs (RFC 5280 section 6).

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};

use config::{ParsedCaBundle, SecretDigest};
use parking_lot::Mutex;
use proxy_api::admin::codes;
use rustls::DistinguishedName;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, TrustAnchor, UnixTime};
use webpki::{
    CertRevocationList, EndEntityCert, Error, ExpirationPolicy, KeyUsage, RevocationOptionsBuilder, VerifiedPath,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

use crate::resource::{Fault, Keys};

/// The maximum number of peer-supplied intermediates that are considered.
const SENT_MAX: usize = 8;
/// The size limit for advertised CA names. Their TLS extension holds at most 64 KiB (RFC 8446 section 4.2.4).
const NAME_BYTES_MAX: usize = 32 * 1024;

/// A parsed PEM file of CA certificates and CRLs.
#[derive(Debug)]
pub struct CaBundle {
    anchors: Vec<TrustAnchor<'static>>,
    /// The certificate of each anchor.
    roots: Vec<CertificateDer<'static>>,
    /// The validity period of each anchor, in Unix seconds.
    validities: Vec<RangeInclusive<i64>>,
    /// Certificates whose issuer is also in the bundle. As trust anchors they could not be revoked.
    intermediates: Vec<CertificateDer<'static>>,
    revocations: Vec<CertRevocationList<'static>>,
    /// The CA names advertised to clients; empty if they exceed the size limit.
    pub(super) names: Vec<DistinguishedName>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl CaBundle {
    /// Returns the bundle with a digest. All hosts and pools share one copy, because its namespace pays for only one.
    ///
    /// # Errors
    /// Returns `key_missing` if the file cannot be read, and `invalid` if it cannot be parsed.
    pub fn load(digest: &SecretDigest, keys: &Keys, provider: &CryptoProvider) -> Result<Arc<CaBundle>, Fault> {
        static LOADED: Mutex<BTreeMap<SecretDigest, Weak<CaBundle>>> = Mutex::new(BTreeMap::new());
        let mut loaded = LOADED.lock();
        if let Some(bundle) = loaded.get(digest).and_then(Weak::upgrade) {
            return Ok(bundle);
        }
        let fault = |code, why: String| Fault { code, message: format!("failed to load CA bundle {digest}: {why}") };
        let pem = keys.read(digest).map_err(|why| fault(codes::KEY_MISSING, why))?;
        let bundle = Arc::new(CaBundle::read(&pem, provider).map_err(|why| fault(codes::INVALID, why))?);
        loaded.retain(|_, other| other.strong_count() > 0);
        loaded.insert(digest.clone(), Arc::downgrade(&bundle));
        Ok(bundle)
    }

    /// Returns whether a server may present `leaf` without a chain. That would bypass revocation, so a CRL rules it
    /// out.
    pub fn pins(&self, leaf: &CertificateDer<'_>) -> bool {
        self.revocations.is_empty() && self.roots.iter().chain(&self.intermediates).any(|own| own == leaf)
    }

    /// Parses certificates and CRLs.
    ///
    /// # Errors
    /// Fails if the bundle is malformed or has no CA. The message never includes its content.
    pub fn read(pem: &[u8], provider: &CryptoProvider) -> Result<CaBundle, String> {
        let ParsedCaBundle { anchors, validities, intermediates, revocations, subjects } =
            ParsedCaBundle::from_pem(pem).map_err(|error| error.to_string())?;
        let fit = subjects.iter().map(|name| name.len() + 2).sum::<usize>() <= NAME_BYTES_MAX;
        let names = if fit { subjects.iter().map(|name| name.to_vec().into()).collect() } else { Default::default() };
        let algorithms = provider.signature_verification_algorithms;
        let roots = CertificateDer::pem_slice_iter(pem).flatten().filter(|der| !intermediates.contains(der)).collect();
        Ok(CaBundle { anchors, roots, validities, intermediates, revocations, names, algorithms })
    }

    /// Returns the trust anchors with their certificates.
    pub(super) fn roots(&self) -> impl Iterator<Item = (&TrustAnchor<'static>, &CertificateDer<'static>)> {
        self.anchors.iter().zip(&self.roots)
    }

    pub(super) fn has_crl(&self) -> bool {
        !self.revocations.is_empty()
    }

    /// Verifies a chain, leaf first, with at most `depth` intermediates.
    ///
    /// If the bundle has any CRL, every issuer on the path needs a current one.
    ///
    /// # Errors
    /// Fails if there is no valid path.
    pub fn verify(&self, chain: &[CertificateDer<'_>], usage: KeyUsage, depth: u8, now: UnixTime) -> Result<(), Error> {
        let (leaf_der, sent) = chain.split_first().ok_or(Error::BadDer)?;
        let leaf = EndEntityCert::try_from(leaf_der)?;
        let between = sent.iter().take(SENT_MAX).chain(&self.intermediates);
        let between: Vec<CertificateDer<'_>> = between.map(|der| der.as_ref().into()).collect();
        let lists: Vec<_> = self.revocations.iter().collect();
        let revocation = RevocationOptionsBuilder::new(&lists).ok();
        let revocation = revocation.map(|options| options.with_expiration_policy(ExpirationPolicy::Enforce).build());
        let acceptable = |path: &VerifiedPath<'_>| {
            if path.intermediate_certificates().count() > usize::from(depth) {
                return Err(Error::PathLenConstraintViolated);
            }
            if !self.is_valid(path.anchor(), now) {
                return Err(Error::InvalidCertValidity);
            }
            // webpki treats every anchor as a CA, so the holder of a trusted leaf certificate could issue any identity.
            let mut roots = self.roots().filter(|(anchor, _)| *anchor == path.anchor());
            let is_trusted = roots.any(|(_, root)| root == leaf_der || parse(root).is_some_and(|it| may_issue(&it)));
            is_trusted.then_some(()).ok_or(Error::EndEntityUsedAsCa)
        };
        leaf.verify_for_usage(self.algorithms.all, &self.anchors, &between, now, usage, revocation, Some(&acceptable))?;
        Ok(())
    }

    fn is_valid(&self, anchor: &TrustAnchor<'_>, now: UnixTime) -> bool {
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        self.anchors.iter().zip(&self.validities).any(|(known, validity)| known == anchor && validity.contains(&now))
    }
}

pub(super) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    let (rest, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    rest.is_empty().then_some(certificate)
}

/// Returns whether `now` is within the validity period of a certificate.
pub(crate) fn is_valid_at(certificate: &X509Certificate<'_>, now: UnixTime) -> bool {
    let validity = certificate.validity();
    let period = validity.not_before.timestamp()..=validity.not_after.timestamp();
    i64::try_from(now.as_secs()).is_ok_and(|now| period.contains(&now))
}

/// Returns whether a root may sign certificates. As in OpenSSL, one without basic constraints must be version 1 or have
/// the key usage `keyCertSign`.
pub(super) fn may_issue(root: &X509Certificate<'_>) -> bool {
    let (Ok(constraints), Ok(usage)) = (root.basic_constraints(), root.key_usage()) else { return false };
    let signs_certificates = usage.map(|usage| usage.value.key_cert_sign());
    match constraints {
        Some(constraints) => constraints.value.ca && signs_certificates != Some(false),
        None => signs_certificates.unwrap_or(root.version() == X509Version::V1),
    }
}
