//! Certificate authorities with their revocation lists, and the path from a certificate to one of them (RFC 5280 section 6).

use std::ops::RangeInclusive;

use config::ParsedCaBundle;
use rustls::DistinguishedName;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls_pki_types::{CertificateDer, TrustAnchor, UnixTime};
use webpki::{
    CertRevocationList, EndEntityCert, Error, ExpirationPolicy, KeyUsage, RevocationOptionsBuilder, VerifiedPath,
};

/// How many of the certificates that a client sends beside its own are looked at.
const SENT_MAX: usize = 8;
/// The most bytes of names that clients are told; the message that holds them ends at 64 KiB (RFC 8446 section 4.2.4).
const NAME_BYTES_MAX: usize = 32 * 1024;

/// One PEM file of authorities.
#[derive(Debug)]
pub struct CaBundle {
    anchors: Vec<TrustAnchor<'static>>,
    /// When each anchor is valid, in seconds since 1970.
    validities: Vec<RangeInclusive<i64>>,
    /// Those whose issuer is in the file too. As anchors, their issuer could not revoke them.
    intermediates: Vec<CertificateDer<'static>>,
    revocations: Vec<CertRevocationList<'static>>,
    /// What clients choose their certificate by; empty if that would be too long.
    pub(super) names: Vec<DistinguishedName>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl CaBundle {
    /// Reads certificates and revocation lists.
    ///
    /// # Errors
    /// When there is no authority, or anything cannot be read. The sentence quotes nothing of the file.
    pub fn read(pem: &[u8], provider: &CryptoProvider) -> Result<CaBundle, String> {
        let ParsedCaBundle { anchors, validities, intermediates, revocations, subjects } =
            ParsedCaBundle::from_pem(pem).map_err(|error| error.to_string())?;
        let fit = subjects.iter().map(|name| name.len() + 2).sum::<usize>() <= NAME_BYTES_MAX;
        let names = subjects.iter().filter(|_| fit).map(|name| name.to_vec().into()).collect();
        let algorithms = provider.signature_verification_algorithms;
        Ok(CaBundle { anchors, validities, intermediates, revocations, names, algorithms })
    }

    /// Checks a chain, leaf first, with at most `depth` certificates between the leaf and an authority.
    ///
    /// If there is any revocation list, each issuer on the path must have one that is current.
    ///
    /// # Errors
    /// Why there is no such path.
    pub fn verify(&self, chain: &[CertificateDer<'_>], usage: KeyUsage, depth: u8, now: UnixTime) -> Result<(), Error> {
        let (leaf, sent) = chain.split_first().ok_or(Error::BadDer)?;
        let leaf = EndEntityCert::try_from(leaf)?;
        let between = sent.iter().take(SENT_MAX).chain(&self.intermediates);
        let between: Vec<CertificateDer<'_>> = between.map(|der| der.as_ref().into()).collect();
        let lists: Vec<_> = self.revocations.iter().collect();
        let revocation = RevocationOptionsBuilder::new(&lists).ok();
        let revocation = revocation.map(|options| options.with_expiration_policy(ExpirationPolicy::Enforce).build());
        let acceptable = |path: &VerifiedPath<'_>| {
            if path.intermediate_certificates().count() > usize::from(depth) {
                return Err(Error::PathLenConstraintViolated);
            }
            self.is_valid(path.anchor(), now).then_some(()).ok_or(Error::InvalidCertValidity)
        };
        leaf.verify_for_usage(self.algorithms.all, &self.anchors, &between, now, usage, revocation, Some(&acceptable))?;
        Ok(())
    }

    fn is_valid(&self, anchor: &TrustAnchor<'_>, now: UnixTime) -> bool {
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        self.anchors.iter().zip(&self.validities).any(|(known, validity)| known == anchor && validity.contains(&now))
    }
}
