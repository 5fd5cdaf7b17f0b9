//! Counts the rates of fleet-wide limits in Valkey or Redis (ADR 0021).

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use anyhow::anyhow;
use arc_swap::ArcSwapOption;
use prometheus_client::metrics::counter::Counter;
use redis::aio::MultiplexedConnection;
use redis::io::tcp::TcpSettings;
use redis::{AsyncConnectionConfig, Client, ConnectionAddr, ConnectionInfo, Script, TlsCertificates};

use crate::budget::Quota;

static SCRIPT: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("rate_limit_store.lua")));

/// A store that takes longer to respond is down, and requests no longer wait for it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between health checks, and between connection attempts.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The calls in flight, which namespaces share.
const CALLS_MAX: u64 = 4_096;

/// How to reach the store.
#[derive(Clone, Debug)]
pub struct StoreSettings {
    /// The address, user and database.
    pub server: ConnectionInfo,
    /// Read for each connection, so that a new password needs no restart.
    pub password_file: Option<PathBuf>,
    /// PEM certificates to trust instead of the system's roots.
    pub ca_file: Option<PathBuf>,
    /// Separates the keys of fleets that share a store.
    pub fleet: String,
    /// How long a request waits for the store.
    pub timeout: Duration,
}

/// One rate of a limit for one client.
pub(super) struct StoredRate {
    /// The same on every proxy.
    pub(super) counter: Vec<u8>,
    pub(super) interval_ns: u64,
    pub(super) tolerance_ns: u64,
}

/// The store's decision about a request.
pub(super) struct Decision {
    pub(super) is_admitted: bool,
    /// How far the client is ahead of each rate.
    pub(super) debts_ns: Vec<u64>,
}

/// The connection to the store. It has none until [`RateLimitStore::maintain`] runs.
#[derive(Debug)]
pub struct RateLimitStore {
    connected: ArcSwapOption<(MultiplexedConnection, Arc<StoreSettings>)>,
    calls: Arc<Quota>,
    checks: Counter,
    fallbacks: Counter,
}

impl Default for RateLimitStore {
    fn default() -> RateLimitStore {
        RateLimitStore::new(Counter::default(), Counter::default())
    }
}

impl RateLimitStore {
    /// Creates a store that counts all requests in `checks`, and those without its decision in `fallbacks`.
    pub fn new(checks: Counter, fallbacks: Counter) -> RateLimitStore {
        RateLimitStore { connected: ArcSwapOption::empty(), calls: Quota::new(CALLS_MAX), checks, fallbacks }
    }

    /// Connects, and reconnects whenever the store fails a health check. Never returns.
    pub async fn maintain(self: Arc<Self>, settings: StoreSettings) {
        let settings = Arc::new(settings);
        loop {
            let Err(error) = self.stay_connected(&settings).await;
            self.connected.store(None);
            tracing::warn!(
                server = %settings.server.addr(),
                %error,
                repeats = true,
                "the rate limit store is unavailable; each proxy counts alone"
            );
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    async fn stay_connected(&self, settings: &Arc<StoreSettings>) -> anyhow::Result<Infallible> {
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(CONNECT_TIMEOUT))
            .set_response_timeout(Some(RESPONSE_TIMEOUT));
        let client = settings.client()?;
        let connected = client.get_multiplexed_async_connection_with_config(&config).await;
        let mut connection = connected.map_err(|error| {
            anyhow!("{error}; check the address, the scheme (rediss:// is TLS), the CA file and the password")
        })?;
        SCRIPT.load_async(&mut connection).await?;

        loop {
            // A real call, so that a server that has become a read-only replica fails it.
            let mut check = SCRIPT.key(format!("scalws:{}", settings.fleet));
            check.arg("health").arg(0).arg(u64::MAX).invoke_async::<()>(&mut connection).await?;
            if self.connected.swap(Some(Arc::new((connection.clone(), Arc::clone(settings))))).is_none() {
                tracing::info!("connected to the rate limit store");
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Counts a request. Returns `None` if there is no store, or if it is down, busy or late.
    pub(super) async fn take(&self, namespace: &Arc<str>, rates: &[StoredRate]) -> Option<Decision> {
        self.checks.inc();
        let decision = self.call(namespace, rates).await;
        if decision.is_none() {
            self.fallbacks.inc();
        }
        decision
    }

    async fn call(&self, namespace: &Arc<str>, rates: &[StoredRate]) -> Option<Decision> {
        let (mut connection, settings) = Arc::unwrap_or_clone(self.connected.load_full()?);
        let mut share = self.calls.share(namespace);
        if !share.grow_to(1) {
            return None;
        }

        let mut call = SCRIPT.key(format!("scalws:{}:{namespace}", settings.fleet));
        for rate in rates {
            call.arg(&rate.counter[..]).arg(rate.interval_ns / 1_000).arg(rate.tolerance_ns / 1_000);
        }

        // The task outlives the timeout, so that the quota covers every call that the store has yet to process.
        let reply = tokio::spawn(async move {
            let _share = share;
            call.invoke_async::<Vec<u64>>(&mut connection).await
        });
        let reply = tokio::time::timeout(settings.timeout, reply).await.ok()?.ok()?;
        let reply =
            reply.inspect_err(|error| tracing::debug!(%error, "failed to count in the rate limit store")).ok()?;

        let (is_admitted, debts_us) = reply.split_first()?;
        let debts_ns = debts_us.iter().map(|debt| debt.saturating_mul(1_000)).collect();
        Some(Decision { is_admitted: *is_admitted == 1, debts_ns })
    }
}

impl StoreSettings {
    fn client(&self) -> anyhow::Result<Client> {
        let read = |path: &Path| std::fs::read_to_string(path).map_err(|error| anyhow!("{}: {error}", path.display()));
        let mut login = self.server.redis_settings().clone();
        if let Some(file) = &self.password_file {
            login = login.set_password(read(file)?.trim_end_matches(['\r', '\n']));
        }

        let server = self.server.clone().set_redis_settings(login);
        let server = server.set_tcp_settings(TcpSettings::default().set_nodelay(true));

        let Some(file) = &self.ca_file else { return Ok(Client::open(server)?) };
        anyhow::ensure!(matches!(server.addr(), ConnectionAddr::TcpTls { .. }), "a CA file needs a rediss:// URL");
        let certificates = TlsCertificates { client_tls: None, root_cert: Some(read(file)?.into()) };
        Ok(Client::build_with_tls(server, certificates)?)
    }
}
