//! Verifies the two kinds of client certificate that OpenSSL accepts and webpki does not: X.509 version 1, and CA:TRUE.
//!
//! No path is built here. The certificate must be a root of the bundle, or be version 1 and signed by one (ADR 0028).

use rustls_pki_types::{CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime};
use webpki::RawPublicKeyEntity;
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

use super::ca_bundle::{CaBundle, is_valid_at, may_issue, parse};

/// Verifies a client's leaf certificate. The error is the reason for the access log.
pub(super) fn verify(bundle: &CaBundle, der: &CertificateDer<'_>, now: UnixTime) -> Result<(), &'static str> {
    let leaf = parse(der).ok_or("certificate cannot be verified")?;
    let is_root = bundle.roots().any(|(_, root)| root == der);
    if !is_root && leaf.is_ca() {
        return Err("certificate has CA:TRUE and is not a root of the CA bundle");
    }
    if bundle.has_crl() {
        return Err("with a revocation list, a certificate must be X.509 version 3 without CA:TRUE");
    }
    if !is_valid_at(&leaf, now) {
        return Err("certificate has expired or is not yet valid");
    }
    if is_root {
        return allows_client_auth(&leaf).then_some(()).ok_or("certificate is not valid for client authentication");
    }
    // Version 1 has no extensions, so it carries no restriction that would have to be checked.
    if leaf.version() != X509Version::V1 || !leaf.extensions().is_empty() {
        return Err("certificate or an intermediate is not X.509 version 3");
    }
    // An anchor holds the subject without its DER header. The names are compared exactly once the root is parsed.
    let issuer = leaf.issuer().as_raw();
    let roots =
        bundle.roots().filter(|(anchor, _)| anchor.name_constraints.is_none() && issuer.ends_with(&anchor.subject));
    let mut roots = roots.filter_map(|(_, root)| parse(root)).filter(|root| root.subject().as_raw() == issuer);
    if roots.any(|root| is_valid_at(&root, now) && may_issue(&root) && has_signed(&root, &leaf, bundle.algorithms.all))
    {
        return Ok(());
    }
    Err("certificate is X.509 version 1 and not issued directly by a valid root without name constraints")
}

/// An absent extension allows every use (RFC 5280 sections 4.2.1.3 and 4.2.1.12).
fn allows_client_auth(certificate: &X509Certificate<'_>) -> bool {
    certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.digital_signature()))
        && certificate.extended_key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.client_auth))
}

/// Tries every supported algorithm. Those for another key type fail at once, and none of them is weak.
fn has_signed(
    root: &X509Certificate<'_>,
    leaf: &X509Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> bool {
    let message = leaf.tbs_certificate.as_ref();
    let signature = &*leaf.signature_value.data;
    let key = SubjectPublicKeyInfoDer::from(root.public_key().raw);
    RawPublicKeyEntity::try_from(&key).is_ok_and(|key| {
        algorithms.iter().any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
    })
}
