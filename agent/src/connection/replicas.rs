//! Resolves the controller hosts and reads the token and CA files given on the command line.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use tokio::io::AsyncReadExt;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::bootstrap::{Addresses, Bootstrap, BootstrapError, Bootstrapped};

/// How long resolved addresses are cached.
const DNS_TTL: Duration = Duration::from_secs(5);
/// How long an attempt waits for a lookup if addresses are known. The DNS server may have failed with the leader's
/// node.
const DNS_WAIT: Duration = Duration::from_millis(100);
/// Timeout for a DNS lookup. On failure the previous addresses are kept.
const DNS_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of the token or CA file, in bytes.
const MAX_LEN: u64 = 64 * 1024;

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
    pub ca_file: PathBuf,
    /// The token file.
    pub token: PathBuf,
}

/// The source of tokens and addresses of an agent.
#[derive(Debug)]
pub struct Replicas {
    options: Options,
    /// The resolved addresses of each host.
    known: Vec<Vec<SocketAddr>>,
    /// When the last lookup started.
    resolved_at: Option<Instant>,
    lookup: Option<JoinHandle<Vec<Vec<SocketAddr>>>>,
}

impl Replicas {
    /// Creates the source without reading or resolving anything.
    pub fn new(options: Options) -> Replicas {
        let known = vec![Vec::new(); options.hosts.len()];
        Replicas { options, known, resolved_at: None, lookup: None }
    }

    /// Checks that both files are usable, so that a wrong path fails at startup.
    pub async fn check(&self) -> Result<(), BootstrapError> {
        self.files().await.map(drop)
    }

    async fn files(&self) -> Result<Bootstrapped, BootstrapError> {
        let token = read(&self.options.token).await?;
        let token = Zeroizing::new(token.trim().to_owned());
        if token.is_empty() {
            return Err(file(&self.options.token, "file is empty; create a token with `scalwsctl join-token`"));
        }
        let ca_file = read(&self.options.ca_file).await?;
        let bundle: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(ca_file.as_bytes()).collect();
        let ca_bundle = bundle
            .ok()
            .filter(|bundle| !bundle.is_empty())
            .ok_or_else(|| file(&self.options.ca_file, "no valid PEM certificates found; use the CA's ca.crt"))?;
        Ok(Bootstrapped { token, ca_bundle })
    }

    /// Takes the result of the lookup in progress if it completes within `limit`.
    async fn finish_lookup(&mut self, limit: Duration) {
        let Some(lookup) = &mut self.lookup else { return };
        let Ok(result) = tokio::time::timeout(limit, lookup).await else { return };
        self.lookup = None;
        if let Ok(known) = result {
            self.known = known;
        }
    }
}

/// Returns the addresses of each host. One that fails to resolve keeps those in `known`.
async fn resolve(hosts: Vec<String>, port: u16, mut known: Vec<Vec<SocketAddr>>) -> Vec<Vec<SocketAddr>> {
    for (host, known) in hosts.iter().zip(&mut known) {
        match tokio::time::timeout(DNS_TIMEOUT, tokio::net::lookup_host((host.as_str(), port))).await {
            Ok(Ok(addresses)) => {
                *known = addresses.collect();
                // Ignore round-robin reordering by the resolver.
                known.sort();
            }
            Ok(Err(e)) => tracing::warn!(%host, error = %e, repeats = true, "failed to resolve the controller address"),
            Err(_) => tracing::warn!(%host, repeats = true, "timed out resolving the controller address"),
        }
    }
    known
}

impl Bootstrap for Replicas {
    async fn credentials(&mut self) -> Result<Bootstrapped, BootstrapError> {
        self.files().await
    }

    async fn candidates(&mut self, refresh: bool) -> Vec<Addresses> {
        self.finish_lookup(Duration::ZERO).await;
        if self.lookup.is_none() && (refresh || self.resolved_at.is_none_or(|at| at.elapsed() >= DNS_TTL)) {
            let lookup = resolve(self.options.hosts.clone(), self.options.push_port, self.known.clone());
            self.lookup = Some(tokio::spawn(lookup));
            self.resolved_at = Some(Instant::now());
            self.finish_lookup(if self.known.iter().all(Vec::is_empty) { Duration::MAX } else { DNS_WAIT }).await;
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
    let mut text = Zeroizing::new(String::with_capacity(MAX_LEN as usize + 1));
    opened.take(MAX_LEN + 1).read_to_string(&mut text).await.map_err(|e| file(path, e))?;
    if text.len() as u64 > MAX_LEN {
        return Err(file(path, format_args!("file exceeds {MAX_LEN} bytes")));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn known_addresses_are_used_while_a_lookup_hangs_and_replaced_when_it_completes() {
        let (hosts, ca_file, token) = (vec!["127.0.0.1".to_owned()], PathBuf::new(), PathBuf::new());
        let mut replicas = Replicas::new(Options { hosts, enroll_port: 1, push_port: 2, ca_file, token });
        assert_eq!(replicas.candidates(false).await[0].push, "127.0.0.1:2");

        let (respond, response) = tokio::sync::oneshot::channel();
        replicas.lookup = Some(tokio::spawn(async { response.await.unwrap() }));
        assert_eq!(replicas.candidates(true).await[0].push, "127.0.0.1:2");

        respond.send(vec![vec!["127.0.0.2:2".parse().unwrap()]]).unwrap();
        replicas.resolved_at = Some(Instant::now());
        tokio::task::yield_now().await;
        assert_eq!(replicas.candidates(false).await[0].push, "127.0.0.2:2");
    }
}
