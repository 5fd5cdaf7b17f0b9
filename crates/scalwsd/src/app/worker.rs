//! Assembles the proxy, serves until shutdown, and drains connections.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Context;
use process::heartbeat::Readiness;
use proxy_api::admin::ReloadRequest;
use proxy_api::{CONFIG_FILE, JournalReader, KEYS_DIR, MEMBERS_FILE};
use tokio::net::UnixListener;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::cli::{Common, Run};
use super::shutdown::{ShutdownSignals, TERMINATING_FILE};
use crate::admin::{self, Admin};
use crate::budget::{Budget, Limits};
use crate::handler::Proxy;
use crate::listener::{Listeners, Sockets};
use crate::policy::RateLimitStore;
use crate::protocol::body::Buffers;
use crate::reload::quarantine::Startup;
use crate::reload::standalone::ConfigFile;
use crate::reload::state::Builder;
use crate::reload::{Loader, Source};
use crate::resource::Keys;
use crate::telemetry::Telemetry;
use crate::telemetry::access_log::{Destination, Fields};
use crate::tls::{Ticketer, Tls};
use crate::upstream::Locality;
use crate::upstream::dns::{AddressRules, Resolver};
use crate::upstream::member_sets::Members;

/// The components of a running proxy.
pub struct Worker {
    /// The state shared by connections.
    pub proxy: Arc<Proxy>,
    /// Performs reloads.
    pub loader: Arc<Loader>,
    /// Member sets.
    pub members: Arc<Members>,
    /// The session ticket keys.
    pub ticketer: Arc<Ticketer>,
    /// Counts fleet-wide rate limits.
    pub rate_limit_store: Arc<RateLimitStore>,
}

impl Worker {
    /// Creates a proxy with an empty configuration. It needs a Tokio runtime.
    ///
    /// # Errors
    /// Fails if TLS cannot be initialized.
    pub fn new(
        source: Source,
        keys: Keys,
        sockets: Sockets,
        rules: AddressRules,
        telemetry: Telemetry,
        buffers: Arc<Buffers>,
        drain_timeout: Duration,
    ) -> anyhow::Result<Worker> {
        let members = Arc::new(Members::default());
        let proxy = Proxy::new(telemetry, Arc::clone(&buffers.budget), drain_timeout);
        tokio::spawn(Arc::clone(&proxy.budget).monitor());
        let tls = Arc::new(Tls::new().context("failed to initialize TLS")?);
        let ticketer = Arc::clone(&tls.ticketer);
        tokio::spawn(Arc::clone(&ticketer).expire_keys());
        let metrics = proxy.metrics();
        let rate_limit_store = RateLimitStore::new(metrics.store_checks.clone(), metrics.store_fallbacks.clone());
        let rate_limit_store = Arc::new(rate_limit_store);
        let builder = Builder {
            tls,
            members: Arc::clone(&members),
            resolver: Arc::new(Resolver::new(rules)),
            keys,
            buffers,
            outliers: Arc::clone(&metrics.outliers),
            rate_limit_store: Arc::clone(&rate_limit_store),
        };
        let listeners = Listeners::new(Arc::clone(&proxy), sockets);
        let loader = Arc::new(Loader::new(source, builder, listeners, Arc::clone(&proxy)));
        Ok(Worker { proxy, loader, members, ticketer, rate_limit_store })
    }

    /// Returns the admin API of this proxy.
    pub fn admin(&self) -> Admin {
        Admin {
            loader: Arc::clone(&self.loader),
            members: Arc::clone(&self.members),
            proxy: Arc::clone(&self.proxy),
            ticketer: Arc::clone(&self.ticketer),
        }
    }

    /// Stops accepting and waits up to `limit`. Returns whether all connections closed.
    pub async fn drain(&self, limit: Duration) -> bool {
        let drained = async {
            // This waits for a running reload, so it must be inside the timeout.
            self.loader.drain().await;
            self.proxy.connections.all_closed().await;
        };
        // The process exits at the timeout, so no scrape would see a count that is taken then.
        let report = async {
            tokio::time::sleep(limit / 3).await;
            self.proxy.metrics().is_drain_slow.store(true, Ordering::Relaxed);
            tokio::time::sleep(limit - limit / 3).await;
        };
        tokio::select! {
            biased;
            () = drained => true,
            () = report => false,
        }
    }
}

/// Serves a volume with sockets from the keeper.
pub(super) async fn run(options: &Run) -> anyhow::Result<()> {
    let common = &options.common;
    let started = Arc::new(OnceLock::<(Arc<Loader>, Arc<Proxy>)>::new());
    if options.supervised {
        // A spawned task runs on the threads that serve requests, and continues during the initial load.
        let started = Arc::clone(&started);
        tokio::spawn(process::heartbeat::send(move || {
            Some(started.get().map_or(Readiness::Unready, |(loader, proxy)| readiness(loader, proxy)))
        }));
    }
    let default = if options.supervised { Destination::Off } else { Destination::Stdout };
    let telemetry = open_telemetry(common, default)?;
    let keeper = options.keeper.as_deref().context("a worker needs --keeper")?;
    let sockets = Sockets::Keeper(process::sockets::Client::connect(keeper).await?);
    let journal = options.volume.join(CONFIG_FILE);
    let admin = common.admin.clone().unwrap_or_else(|| options.volume.join("admin.sock"));
    // Bind first: a process that fails to start must not accept connections.
    let admin = open_admin(Some(&admin))?;
    let (mut reader, mut accepted) = JournalReader::open(&journal).with_context(|| journal.display().to_string())?;
    let startup = Startup::begin(&options.volume, &reader).await;
    if startup.quarantine.is_none() {
        reader = JournalReader::empty(&journal);
        accepted = None;
    }
    let keys = Keys::Directory(options.volume.join(KEYS_DIR));
    let rules = AddressRules::for_this_host(common.allow_loopback);
    let buffers = buffers(common, &telemetry);
    let worker =
        Worker::new(Source::Volume(Box::new(reader)), keys, sockets, rules, telemetry, buffers, common.drain_timeout)?;
    if options.service_fallback {
        worker.members.freshness.track();
    }
    configure(&worker, common);
    worker.proxy.terminating_file.get_or_init(|| options.volume.join(TERMINATING_FILE));
    worker.proxy.reset_key_file.get_or_init(|| options.volume.join("quic-reset.key"));
    worker.members.set_locality(Locality { node: options.node.clone(), zone: options.zone.clone() });
    started.get_or_init(|| (Arc::clone(&worker.loader), Arc::clone(&worker.proxy)));
    worker.loader.set_quarantine(startup.quarantine.clone().unwrap_or_default()).await;
    // Once listeners are open, SIGTERM must drain them.
    let signals = ShutdownSignals::new(options.supervised)?;
    // Keep running: the agent detects the mismatch and sends another configuration.
    if let Err(error) = worker.loader.load_volume(accepted, Some(options.volume.join(MEMBERS_FILE))).await {
        tracing::error!(%error, "failed to load the last accepted configuration");
    }
    startup.finish();
    serve(&worker, admin, common.drain_timeout, signals, None).await
}

/// kube-proxy deletes the conntrack entries of UDP flows to a pod that is not ready, and sends their next packets to
/// another pod. So a draining proxy stays ready until its last QUIC connection has closed.
fn readiness(loader: &Loader, proxy: &Proxy) -> Readiness {
    let is_serving = loader.is_ready() || loader.is_draining();
    if is_serving && proxy.quic_connections.count() > 0 {
        return Readiness::ReadyWhileDraining;
    }
    loader.is_ready().into()
}

/// Serves a standalone configuration file.
pub(super) async fn run_standalone(file: &Path, common: &Common) -> anyhow::Result<()> {
    // Install the signal handlers before serving, or an early signal would kill the process.
    let signals = ShutdownSignals::new(false)?;
    let hangup = signal(SignalKind::hangup())?;
    let telemetry = open_telemetry(common, Destination::Stdout)?;
    let source = Source::File(ConfigFile::new(file));
    let keys = Keys::Memory(Default::default());
    let rules = AddressRules::for_this_host(common.allow_loopback);
    let buffers = buffers(common, &telemetry);
    let worker = Worker::new(source, keys, Sockets::Own, rules, telemetry, buffers, common.drain_timeout)?;
    configure(&worker, common);
    let admin = open_admin(common.admin.as_deref())?;
    let response = worker.loader.reload(&ReloadRequest::default()).await?;
    for fault in response.not_live {
        tracing::warn!(resource = %fault.resource, code = %fault.code, why = fault.message, "resource is not live");
    }
    serve(&worker, admin, common.drain_timeout, signals, Some(hangup)).await
}

fn configure(worker: &Worker, common: &Common) {
    worker.members.set_tcp_timeout(Duration::from_secs(common.tcp_timeout.into()));
    if let Some(settings) = common.rate_limit_store.settings() {
        worker.loader.has_rate_limit_store.store(true, Ordering::Relaxed);
        tokio::spawn(Arc::clone(&worker.rate_limit_store).maintain(settings));
    }
}

fn buffers(common: &Common, telemetry: &Telemetry) -> Arc<Buffers> {
    let directory = common.buffer_dir.clone().unwrap_or_else(std::env::temp_dir);
    // Not fatal, because most requests need no file.
    if let Err(error) = rustix::fs::access(&directory, rustix::fs::Access::WRITE_OK) {
        tracing::warn!(%error, "--buffer-dir is not writable; large chunked uploads will return 503");
    }
    let budget = Budget::new(Limits::of_process(), Arc::clone(&telemetry.metrics.budget));
    Buffers::new(budget, directory, u64::from(common.buffer_size_mib) << 20)
}

fn open_telemetry(common: &Common, default: Destination) -> anyhow::Result<Telemetry> {
    let destination = common.access_log.clone().unwrap_or(default);
    let fields = Fields::named(&common.access_log_fields, &common.access_log_headers);
    Telemetry::with_options(&destination, fields, common.route_metrics_limit)
        .map(|telemetry| telemetry.with_tracing(otlp::Settings::from_env("scalws-proxy")))
        .with_context(|| format!("failed to open the access log {destination:?}"))
}

fn open_admin(path: Option<&Path>) -> anyhow::Result<Option<(PathBuf, UnixListener)>> {
    let Some(path) = path else { return Ok(None) };
    let listener = admin::bind(path).with_context(|| path.display().to_string())?;
    Ok(Some((path.to_owned(), listener)))
}

async fn serve(
    worker: &Worker,
    admin: Option<(PathBuf, UnixListener)>,
    drain_timeout: Duration,
    mut signals: ShutdownSignals,
    hangup: Option<Signal>,
) -> anyhow::Result<()> {
    let admin = admin.map(|(path, listener)| {
        tokio::spawn(worker.admin().serve(listener));
        path
    });
    tokio::spawn(Arc::clone(&worker.loader).maintain());
    tokio::spawn(sweep_views(Arc::clone(&worker.proxy)));
    let hangup_reloads = hangup.is_some();
    let mut hangup = match hangup {
        Some(hangup) => hangup,
        None => signal(SignalKind::hangup())?,
    };
    loop {
        tokio::select! {
            why = signals.next() => {
                tracing::info!(why, open = worker.proxy.connections.count(), "shutting down");
                break;
            }
            _ = hangup.recv(), if hangup_reloads => {
                // The loader logs errors.
                if let Ok(response) = worker.loader.reload(&ReloadRequest::default()).await {
                    tracing::info!(
                        changed = response.changed,
                        root = %response.root.short(),
                        "configuration file reloaded"
                    );
                }
            }
        }
    }
    if !worker.drain(drain_timeout).await {
        tracing::warn!(open = worker.proxy.connections.count(), "drain timeout expired with connections still open");
    }
    worker.proxy.telemetry.access_log.flush();
    if let Some(path) = admin {
        // The next start replaces a stale socket file.
        let _gone = std::fs::remove_file(path);
    }
    Ok(())
}

/// Sweeps the traffic views twice a minute, on a thread that serves no requests.
async fn sweep_views(proxy: Arc<Proxy>) {
    loop {
        tokio::time::sleep(Duration::from_secs(30)).await;
        let proxy = Arc::clone(&proxy);
        let _panicked = tokio::task::spawn_blocking(move || proxy.sweep_views()).await;
    }
}
