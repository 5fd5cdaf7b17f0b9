//! Loads the TLS configuration for connections to the collector.

use std::sync::Arc;

use anyhow::{Result, ensure};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::settings::{Settings, Variable};

/// Reads the certificate files, which blocks.
pub(crate) fn client_config(settings: &Settings) -> Result<ClientConfig> {
    let mut roots = RootCertStore::empty();
    if let Some(ca) = &settings.ca {
        for certificate in certificates(ca)? {
            roots.add(certificate).map_err(|error| ca.invalid(format!("expected CA certificates: {error}")))?;
        }
    } else if settings.endpoint.scheme_str() == Some("https") {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        ensure!(!roots.is_empty(), "the system has no CA certificates; set OTEL_EXPORTER_OTLP_CERTIFICATE");
    }
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots);
    let Some((certificate, key)) = &settings.identity else { return Ok(builder.with_no_client_auth()) };
    // A PEM error can quote a line of the file.
    let private = PrivateKeyDer::from_pem_file(&key.value)
        .map_err(|_| key.invalid("expected a readable PEM file with an unencrypted private key"))?;
    builder
        .with_client_auth_cert(certificates(certificate)?, private)
        .map_err(|error| key.invalid(format!("expected the key of the client certificate: {error}")))
}

fn certificates(file: &Variable) -> Result<Vec<CertificateDer<'static>>> {
    let all = CertificateDer::pem_file_iter(&file.value).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    all.ok().filter(|all| !all.is_empty()).ok_or_else(|| file.invalid("expected a readable PEM file with certificates"))
}
