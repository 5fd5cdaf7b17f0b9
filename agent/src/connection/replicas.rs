//! Resolves the controller hosts and reads the token and CA files given on the command line.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use tokio::io::AsyncReadExt;
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::bootstrap::{Addresses, Bootstrap, BootstrapError, Bootstrapped};

/// How long resolved addresses are cached.
const BELIEVED: Duration = Duration::from_secs(60);
/// Timeout for a DNS lookup. On failure the previous addresses are kept.
const LOOK_UP: Duration = Duration::from_secs(2);
/// Maximum size of the token or CA file, in bytes.
const LONGEST: u64 = 64 * 1024;

/// The connection settings from the command line.
#[derive(Clone, Debug)]
pub struct Options {
    /// IP addresses or DNS names of the controller.
    pub hosts: Vec<String>,
    /// The enrollment port.
    pub enroll_port: u16,
    /// The push port.
    pub push_port: u16,
    /// The CA bundle file, in PEM format.
    pub trust: PathBuf,
    /// The token file.
    pub token: PathBuf,
}

/// The source of tokens and addresses of an agent.
#[derive(Debug)]
pub struct Replicas {
    options: Options,
    /// The resolved addresses of each host.
    known: Vec<Vec<SocketAddr>>,
    looked_up: Option<Instant>,
}

impl Replicas {
    /// Creates the source without reading or resolving anything.
    pub fn new(options: Options) -> Replicas {
        let known = vec![Vec::new(); options.hosts.len()];
        Replicas { options, known, looked_up: None }
    }

    /// Checks that both files are usable, so that a wrong path fails at startup.
    pub async fn check(&self) -> Result<(), BootstrapError> {
        self.files().await.map(drop)
    }

    async fn files(&self) -> Result<Bootstrapped, BootstrapError> {
        let token = read(&self.options.token).await?;
        let token = Zeroizing::new(token.trim().to_owned());
        if token.is_empty() {
            return Err(file(&self.options.token, "it is empty; `scalwsctl join-token` prints what belongs there"));
        }
        let trust = read(&self.options.trust).await?;
        let bundle: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(trust.as_bytes()).collect();
        let trust_bundle = bundle.ok().filter(|bundle| !bundle.is_empty()).ok_or_else(|| {
            file(&self.options.trust, "it holds no certificates in PEM; it should be the authority's ca.crt")
        })?;
        Ok(Bootstrapped { token, trust_bundle })
    }

    async fn look_up(&mut self) {
        for (host, known) in self.options.hosts.iter().zip(&mut self.known) {
            let looked =
                tokio::time::timeout(LOOK_UP, tokio::net::lookup_host((host.as_str(), self.options.push_port)));
            match looked.await {
                Ok(Ok(addresses)) => {
                    *known = addresses.collect();
                    // Ignore round-robin reordering by the resolver.
                    known.sort();
                }
                Ok(Err(e)) => tracing::warn!(%host, error = %e, repeats = true, "cannot look up the controller"),
                Err(_) => tracing::warn!(%host, repeats = true, "looking up the controller takes too long"),
            }
        }
        self.looked_up = Some(Instant::now());
    }
}

impl Bootstrap for Replicas {
    async fn credentials(&mut self) -> Result<Bootstrapped, BootstrapError> {
        self.files().await
    }

    async fn candidates(&mut self, anew: bool) -> Vec<Addresses> {
        if anew || self.looked_up.is_none_or(|at| at.elapsed() >= BELIEVED) {
            self.look_up().await;
        }
        let mut candidates = Vec::new();
        for (host, known) in self.options.hosts.iter().zip(&self.known) {
            candidates.extend(known.iter().map(|push| Addresses {
                host: host.clone(),
                enroll: SocketAddr::new(push.ip(), self.options.enroll_port).to_string(),
                push: push.to_string(),
            }));
        }
        candidates
    }
}

fn file(path: &Path, what: impl std::fmt::Display) -> BootstrapError {
    BootstrapError { path: path.to_owned(), what: what.to_string() }
}

/// Reads a small text file into a buffer that is zeroized on drop.
async fn read(path: &Path) -> Result<Zeroizing<String>, BootstrapError> {
    let opened = tokio::fs::File::open(path).await.map_err(|e| file(path, e))?;
    // Allocate up front so that no reallocation leaves an unzeroized copy.
    let mut text = Zeroizing::new(String::with_capacity(LONGEST as usize + 1));
    opened.take(LONGEST + 1).read_to_string(&mut text).await.map_err(|e| file(path, e))?;
    if text.len() as u64 > LONGEST {
        return Err(file(path, format_args!("it is longer than {LONGEST} bytes")));
    }
    Ok(text)
}
