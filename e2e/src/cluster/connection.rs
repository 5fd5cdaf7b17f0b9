//! A connector opens raw TLS connections to the API server as the cluster administrator.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Opens connections from a thread inside the cluster's network namespace.
#[derive(Clone)]
pub struct Connector {
    tls: TlsConnector,
}

impl Connector {
    /// Loads the administrator's credentials from the control plane's PKI directory.
    pub fn admin(keys: &Path) -> Result<Connector> {
        let mut roots = RootCertStore::empty();
        let certificates = |name: &str| -> Result<Vec<CertificateDer<'static>>> {
            let path = keys.join(name);
            let all = CertificateDer::pem_file_iter(&path).with_context(|| path.display().to_string())?;
            Ok(all.collect::<Result<_, _>>()?)
        };
        for certificate in certificates("ca.crt")? {
            roots.add(certificate)?;
        }
        let key = PrivateKeyDer::from_pem_file(keys.join("admin.key")).context("admin.key")?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(certificates("admin.crt")?, key)?;
        Ok(Connector { tls: TlsConnector::from(Arc::new(config)) })
    }

    /// Opens a connection.
    pub async fn open(&self) -> Result<TlsStream<TcpStream>> {
        let stream = TcpStream::connect(super::API_SERVER).await?;
        Ok(self.tls.connect(ServerName::try_from("localhost")?, stream).await?)
    }
}
