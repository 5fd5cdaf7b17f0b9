//! This module starts a Pebble process and counts what it did from its log.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use serde_json::json;
use tempfile::TempDir;
use testkit::{not_run, until};
use tokio::runtime::Runtime;

use super::dns::{self, Zone};
use crate::http_client::Connection;
use crate::process::{ChildGuard, TIMEOUT, tail};
use crate::shop::Pair;

/// Options for [`Pebble`].
#[derive(Clone, Debug)]
pub struct PebbleOptions {
    /// The address to listen on, which the certificate of the HTTPS endpoint covers.
    pub ip: Ipv4Addr,
    /// The port to which validation requests are sent.
    pub http_port: u16,
    /// The lifetime of issued certificates, in whole seconds.
    pub lifetime: Duration,
    /// The key ID and base64url key of an external account. If set, every account must be bound to it.
    pub external_account: Option<(String, String)>,
    /// Domains for which orders are rejected.
    pub blocked: Vec<String>,
}

impl Default for PebbleOptions {
    fn default() -> PebbleOptions {
        PebbleOptions {
            ip: Ipv4Addr::LOCALHOST,
            http_port: 80,
            lifetime: Duration::from_hours(90 * 24),
            external_account: None,
            blocked: Vec::new(),
        }
    }
}

/// What the CA has done since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Accounts created.
    pub accounts: usize,
    /// Orders created.
    pub orders: usize,
    /// Challenges whose validation has started. Each one is fetched three times.
    pub validations: usize,
    /// Validations that failed.
    pub failed_validations: usize,
    /// Certificates issued.
    pub certificates: usize,
}

/// A running CA that validates challenges and rejects 5% of the valid nonces. It is killed on drop.
#[derive(Debug)]
pub struct Pebble {
    _child: ChildGuard,
    address: SocketAddr,
    resolver: String,
    root: String,
    zone: Arc<Mutex<Zone>>,
    _runtime: Runtime,
    dir: TempDir,
}

impl Pebble {
    /// Starts the CA on free ports in this thread's network namespace. Every name resolves to 127.0.0.1.
    ///
    /// If Pebble is not built, reports `what` as not run and returns `None`.
    pub fn start(what: &str, options: &PebbleOptions) -> Result<Option<Pebble>> {
        let this = std::env::current_exe()?;
        let Some(program) = this.ancestors().map(|dir| dir.join("cluster/pebble")).find(|path| path.is_file()) else {
            not_run(what, "missing: Pebble; run `cargo xtask cluster build --control-plane`");
            return Ok(None);
        };
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let zone = Arc::new(Mutex::new(Zone::default()));
        zone.lock().domains.insert(String::new(), vec![Ipv4Addr::LOCALHOST]);
        let resolver = runtime.block_on(tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))?;
        let resolver_address = resolver.local_addr()?.to_string();
        runtime.spawn(dns::serve(resolver, Arc::clone(&zone)));

        let dir = tempfile::tempdir()?;
        let pair = Pair::new(&options.ip.to_string())?;
        fs::write(dir.path().join("tls.crt"), &pair.certificate)?;
        fs::write(dir.path().join("tls.key"), &pair.key)?;
        // Pebble does not report which ports it bound, so they are chosen here.
        let free = [TcpListener::bind((options.ip, 0))?, TcpListener::bind((options.ip, 0))?];
        let (address, management) = (free[0].local_addr()?, free[1].local_addr()?);
        drop(free);
        let config = json!({ "pebble": {
            "listenAddress": address.to_string(),
            "managementListenAddress": management.to_string(),
            "certificate": "tls.crt",
            "privateKey": "tls.key",
            "httpPort": options.http_port,
            "keyAlgorithm": "ecdsa",
            "profiles": { "default": { "validityPeriod": options.lifetime.as_secs() } },
            "retryAfter": { "authz": 1, "order": 1 },
            "domainBlocklist": options.blocked,
            "externalAccountBindingRequired": options.external_account.is_some(),
            "externalAccountMACKeys": options.external_account.as_ref().map(|(id, key)| json!({ id: key })),
        } });
        fs::write(dir.path().join("config.json"), config.to_string())?;

        let log = File::create(dir.path().join("log"))?;
        let mut command = Command::new(program);
        command.args(["-config", "config.json", "-strict", "-dnsserver", &resolver_address]).current_dir(&dir);
        // An inherited variable could switch validation or nonce rejection off.
        command.env_clear().env("PEBBLE_VA_NOSLEEP", "1").env("PEBBLE_WFE_NONCEREJECT", "5");
        let child = ChildGuard::spawn(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log))?;
        let get = |at, path| {
            runtime.block_on(async {
                let host = options.ip.to_string();
                Connection::open_tls_at(at, &host, &pair.certificate).await?.get(&host, path).await
            })
        };
        until(TIMEOUT, "Pebble listens", || Ok(get(address, "/dir").is_ok() && get(management, "/").is_ok()))
            .with_context(|| tail(&dir.path().join("log"), 20))?;
        let root = get(management, "/roots/0")?;
        ensure!(root.status.is_success(), "failed to get Pebble's root certificate: {root:?}");
        let root = String::from_utf8(root.body.to_vec())?;
        Ok(Some(Pebble { _child: child, address, resolver: resolver_address, root, zone, _runtime: runtime, dir }))
    }

    /// Resolves `domain` and the names below it to an address. The longest domain wins, and `""` matches every name.
    pub fn resolve(&self, domain: &str, to: Ipv4Addr) {
        self.resolve_round_robin(domain, &[to]);
    }

    /// Like [`Pebble::resolve`], but rotates the addresses for each name, so that a validation reaches three of them.
    pub fn resolve_round_robin(&self, domain: &str, to: &[Ipv4Addr]) {
        self.zone.lock().domains.insert(domain.to_owned(), to.to_vec());
    }

    /// Returns the address of the ACME endpoint.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the `IP:PORT` of the DNS server, which serves only TCP.
    pub fn resolver(&self) -> &str {
        &self.resolver
    }

    /// Returns the URL of the ACME directory.
    pub fn directory(&self) -> String {
        format!("https://{}/dir", self.address)
    }

    /// Returns the PEM file that a client must trust to reach the directory.
    pub fn ca_file(&self) -> PathBuf {
        self.dir.path().join("tls.crt")
    }

    /// Returns the root of the issued certificates in PEM.
    pub fn root(&self) -> &str {
        &self.root
    }

    /// Returns what the CA has done so far.
    pub fn counts(&self) -> Counts {
        let log = fs::read_to_string(self.dir.path().join("log")).unwrap_or_default();
        let count = |message: &str| log.matches(message).count();
        Counts {
            accounts: count(" accounts in memory"),
            orders: count("Added order "),
            validations: count("Pulled a task from the Tasks queue"),
            failed_validations: count("set INVALID by completed challenge"),
            certificates: count("Issued certificate serial"),
        }
    }

    /// Returns the last log lines.
    pub fn logs(&self) -> String {
        format!("Pebble, {:?}:\n{}", self.counts(), tail(&self.dir.path().join("log"), 25))
    }
}
