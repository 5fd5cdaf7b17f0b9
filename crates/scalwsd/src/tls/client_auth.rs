//! Verifies client certificates. Unless `failHandshake` is set, the handshake only proves possession of the key; the
//! chain is verified afterward, so that a failure produces an HTTP response.

use std::sync::Arc;

use arc_swap::ArcSwap;
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use config::{CertificateField, ClientVerify, MatchBudget, Pattern};
use http::{HeaderValue, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, SignatureScheme};
use rustls_pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use webpki::RawPublicKeyEntity;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

use super::ca_bundle::CaBundle;
use super::direct_trust;
use super::distinguished_name::rfc4514;
use crate::protocol::headers::CertificateHeaders;
use crate::protocol::validate::Rejection;

/// A host's client certificate requirements.
#[derive(Debug)]
pub struct ClientAuth {
    config: config::ClientAuth,
    ca_bundle: Arc<CaBundle>,
    subject: Option<Pattern>,
}

/// The result of client certificate verification for one connection.
#[derive(Debug)]
pub struct ClientAuthResult {
    /// The settings that were applied. They include the CA bundle's digest, so any change makes them unequal.
    config: config::ClientAuth,
    reject: Option<Rejection>,
    /// The headers for the upstream.
    pub headers: CertificateHeaders,
}

/// The chain, possibly empty, that a client presented when it was asked for a certificate.
#[derive(Debug)]
pub struct PresentedChain {
    chain: Box<[CertificateDer<'static>]>,
    /// The result under the settings of the last request.
    result: ArcSwap<ClientAuthResult>,
}

impl PresentedChain {
    /// Verifies the chain of a completed handshake.
    pub(crate) fn verify(auth: &ClientAuth, chain: &[CertificateDer<'static>]) -> PresentedChain {
        PresentedChain { chain: chain.into(), result: ArcSwap::from_pointee(auth.verify_chain(chain, UnixTime::now())) }
    }

    /// Returns the result under `auth`, verifying the chain again if the settings have changed.
    fn result(&self, auth: &ClientAuth) -> Arc<ClientAuthResult> {
        let last = self.result.load_full();
        if last.config == auth.config {
            return last;
        }

        let result = auth.verify_chain(&self.chain, UnixTime::now());
        // The client may present another certificate in a new handshake.
        let reject = result.reject.map(|reject| Rejection { status: StatusCode::MISDIRECTED_REQUEST, ..reject });
        let result = Arc::new(ClientAuthResult { reject, ..result });
        self.result.store(Arc::clone(&result));
        result
    }
}

/// Checks a connection against the current requirements of the request's host. `of_sni` are those of the host that
/// the connection's SNI selects now. Returns `None` if the host asks for no certificate.
///
/// # Errors
/// Returns 421 if the request needs a new handshake (RFC 9110 section 15.5.20), 400 without a valid certificate, and
/// 403 if the subject does not match.
pub fn admit(
    required: Option<&ClientAuth>,
    of_sni: Option<&ClientAuth>,
    presented: Option<&PresentedChain>,
) -> Result<Option<Arc<ClientAuthResult>>, Rejection> {
    let misdirected = |why| Rejection { status: StatusCode::MISDIRECTED_REQUEST, why };
    if required.map(|auth| &auth.config) != of_sni.map(|auth| &auth.config) {
        return Err(misdirected("the SNI selects different client certificate settings"));
    }

    let Some(required) = required else { return Ok(None) };
    let Some(presented) = presented else {
        return Err(misdirected("the handshake requested no client certificate"));
    };

    let result = presented.result(required);
    if let Some(rejection) = &result.reject {
        return Err(rejection.clone());
    }
    Ok(Some(result))
}

impl ClientAuth {
    /// Builds the requirements.
    ///
    /// # Errors
    /// Fails if the subject pattern is invalid.
    pub fn build(config: &config::ClientAuth, ca_bundle: Arc<CaBundle>) -> Result<ClientAuth, String> {
        let subject = config.subject.as_deref().map(Pattern::anywhere).transpose()?;
        Ok(ClientAuth { config: config.clone(), ca_bundle, subject })
    }

    /// Returns whether a missing or invalid certificate fails the handshake.
    pub(crate) fn fails_handshake(&self) -> bool {
        self.config.fail_handshake
    }

    /// Returns a copy that lets every handshake succeed. Requests are still checked.
    pub(crate) fn deferred(&self) -> ClientAuth {
        let config = config::ClientAuth { fail_handshake: false, ..self.config.clone() };
        ClientAuth { config, ca_bundle: Arc::clone(&self.ca_bundle), subject: self.subject.clone() }
    }

    /// Verifies the chain of a client that has proven possession of the leaf's key.
    pub(crate) fn verify_chain(&self, chain: &[CertificateDer<'_>], now: UnixTime) -> ClientAuthResult {
        let depth = self.config.depth.unwrap_or(1);
        let verify = |leaf| match self.ca_bundle.verify(chain, webpki::KeyUsage::client_auth(), depth, now) {
            Err(webpki::Error::UnsupportedCertVersion | webpki::Error::CaUsedAsEndEntity) => {
                direct_trust::verify(&self.ca_bundle, leaf, now)
            }
            result => result.map_err(|error| reason(&error)),
        };
        let checked = chain.first().map(verify);
        let headers = headers(chain.first(), checked);

        let verified = if checked == Some(Ok(())) { headers.subject.as_ref() } else { None };
        // The result holds for a connection, so it has its own budget.
        let fits = |wanted: &Pattern| {
            verified.is_some_and(|subject| wanted.is_match(subject.as_bytes(), &MatchBudget::default()) == Ok(true))
        };
        let reject = match (checked, self.config.verify) {
            (None, ClientVerify::Required) => Some((StatusCode::BAD_REQUEST, "no client certificate")),
            (Some(Err(why)), ClientVerify::Required | ClientVerify::Optional) => Some((StatusCode::BAD_REQUEST, why)),
            _ if self.subject.as_ref().is_none_or(fits) => None,
            _ => Some((StatusCode::FORBIDDEN, "no verified client certificate matches the required subject")),
        };
        ClientAuthResult {
            config: self.config.clone(),
            reject: reject.map(|(status, why)| Rejection { status, why }),
            headers,
        }
    }
}

fn reason(error: &webpki::Error) -> &'static str {
    use webpki::Error;
    match error {
        Error::UnknownIssuer => "certificate issuer is unknown",
        Error::CertExpired { .. } => "certificate has expired",
        Error::CertNotValidYet { .. } => "certificate is not yet valid",
        Error::InvalidCertValidity => "certificate or its CA is not valid now",
        Error::EndEntityUsedAsCa => "certificate issuer is not a CA",
        Error::CertRevoked => "certificate revoked",
        Error::UnknownRevocationStatus => "certificate issuer has no revocation list",
        Error::CrlExpired { .. } => "certificate revocation list has expired",
        Error::PathLenConstraintViolated | Error::MaximumPathDepthExceeded => "certificate chain too long",
        Error::RequiredEkuNotFoundContext(_) => "certificate is not valid for client authentication",
        _ => "certificate cannot be verified",
    }
}

fn headers(leaf: Option<&CertificateDer<'_>>, checked: Option<Result<(), &str>>) -> CertificateHeaders {
    let value = |text: String| HeaderValue::try_from(text).ok();
    let parsed = leaf.and_then(|leaf| parse_x509_certificate(leaf).ok()).map(|(_, parsed)| parsed);
    let mut headers = CertificateHeaders {
        verify: match checked {
            None => HeaderValue::from_static("NONE"),
            Some(Ok(())) => HeaderValue::from_static("SUCCESS"),
            Some(Err(why)) => value(format!("FAILED:{why}")).unwrap_or(HeaderValue::from_static("FAILED")),
        },
        subject: parsed.as_ref().and_then(|parsed| value(rfc4514(parsed.subject()))),
        issuer: parsed.as_ref().and_then(|parsed| value(rfc4514(parsed.issuer()))),
        pem: leaf.and_then(|leaf| value(escaped_pem(leaf))),
        principal: None,
        variables: Vec::new(),
    };
    headers.variables.push((CertificateField::Verify, headers.verify.clone()));

    // Anyone can make a certificate with any name, so only a verified one has a principal and further variables.
    let (Some(Ok(())), Some(leaf), Some(parsed)) = (checked, leaf, parsed) else { return headers };

    let (uris, dns_names) = alternative_names(&parsed);
    let first_name = uris.first().or(dns_names.first());
    headers.principal = Some(first_name.map_or_else(|| rfc4514(parsed.subject()), |name| (*name).to_owned()));

    // A backend would take a name with a comma for two names.
    let list = |names: Vec<&str>| value(Vec::from_iter(names.into_iter().filter(|it| !it.contains(','))).join(","));
    let hex = |bytes: &[u8]| bytes.iter().fold(String::new(), |text, byte| format!("{text}{byte:02x}"));
    // The serial number has at most 20 bytes (RFC 5280 section 4.1.2.2).
    let serial = Some(parsed.serial.to_bytes_be()).filter(|bytes| bytes.len() <= 20);
    let fields = [
        (CertificateField::Pem, headers.pem.clone()),
        (CertificateField::Subject, headers.subject.clone()),
        (CertificateField::Issuer, headers.issuer.clone()),
        (CertificateField::Serial, serial.and_then(|bytes| value(hex(&bytes).to_ascii_uppercase()))),
        (CertificateField::Fingerprint, value(hex(digest(&SHA1_FOR_LEGACY_USE_ONLY, leaf).as_ref()))),
        (CertificateField::DnsNames, list(dns_names)),
        (CertificateField::Uris, list(uris)),
    ];
    headers.variables.extend(fields.into_iter().filter_map(|(field, value)| Some((field, value?))));
    headers
}

/// Returns the URIs and the DNS names among the subject alternative names.
fn alternative_names<'c>(certificate: &'c X509Certificate<'_>) -> (Vec<&'c str>, Vec<&'c str>) {
    let mut uris = Vec::new();
    let mut dns_names = Vec::new();
    let extension = certificate.subject_alternative_name().ok().flatten();
    for name in extension.iter().flat_map(|extension| &extension.value.general_names) {
        match name {
            GeneralName::URI(uri) => uris.push(*uri),
            GeneralName::DNSName(dns) => dns_names.push(*dns),
            _ => {}
        }
    }
    (uris, dns_names)
}

/// Encodes a certificate as percent-encoded PEM (RFC 7468 section 2).
fn escaped_pem(der: &[u8]) -> String {
    let mut out = "-----BEGIN%20CERTIFICATE-----%0A".to_owned();
    for line in STANDARD.encode(der).as_bytes().chunks(64) {
        out.extend(percent_encode(line, NON_ALPHANUMERIC));
        out.push_str("%0A");
    }
    out + "-----END%20CERTIFICATE-----%0A"
}

/// Extracts the public key even from an unverifiable certificate, so that its client gets a logged HTTP error.
fn public_key(certificate: &CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'static>, CertificateError> {
    if let Ok(verifiable) = webpki::EndEntityCert::try_from(certificate) {
        return Ok(verifiable.subject_public_key_info());
    }
    let (_, parsed) = parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
    Ok(parsed.public_key().raw.to_vec().into())
}

/// Without `failHandshake`, accepts any chain and checks only possession of the key. `verify_chain` does the rest.
impl ClientCertVerifier for ClientAuth {
    fn client_auth_mandatory(&self) -> bool {
        self.config.fail_handshake && self.config.verify == ClientVerify::Required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.ca_bundle.names
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        if self.config.fail_handshake {
            let chain: Vec<_> = std::iter::once(leaf).chain(intermediates).cloned().collect();
            if self.verify_chain(&chain, now).reject.is_some() {
                return Err(CertificateError::ApplicationVerificationFailure.into());
            }
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let key = public_key(certificate)?;
        let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
        // In TLS 1.2 a scheme does not name the curve, so it stands for several algorithms.
        let of_scheme = self.ca_bundle.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = of_scheme.flat_map(|(_, algorithms)| algorithms.iter());
        if algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signed.signature()).is_ok()) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        Err(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let key = public_key(certificate)?;
        rustls::crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.ca_bundle.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.ca_bundle.algorithms.supported_schemes()
    }
}
