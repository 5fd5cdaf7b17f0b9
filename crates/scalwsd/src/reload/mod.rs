//! Loads the configuration from the journal or a file and activates it with one atomic swap.

mod error;
// A workspace build enables the features of the tests, so the feature alone would not keep this out of a release.
#[cfg(all(feature = "poison", debug_assertions))]
pub mod poison;
pub mod quarantine;
pub mod standalone;
pub mod state;
pub mod watchdog;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use bytes::Bytes;
use config::{Kind, Name, ResourceId};
use proxy_api::admin::{ConfigResponse, NotLive, ReloadRequest, ReloadResponse, codes};
use proxy_api::members::read_sets;
use proxy_api::{Digest, Head, JournalError, JournalReader, Key};
use tokio::sync::Mutex;

use crate::handler::Proxy;
use crate::listener::Listeners;
use crate::resource::{Fault, Faults, Keys, list};
use crate::upstream::dns::Resolver;
use crate::upstream::member_sets::Members;
pub use error::{Cause, ReloadError};
use quarantine::Quarantine;
use standalone::ConfigFile;
use state::{Bodies, Builder, Change, State};
use watchdog::{AbortOnPanic, Watchdog};

/// The initial and maximum backoff for retrying environment faults.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));

/// Where the configuration comes from.
pub enum Source {
    /// The journal on a volume.
    Volume(Box<JournalReader>),
    /// A standalone `scalws.yaml`.
    File(ConfigFile),
}

/// Serializes reloads and reports the active configuration. Status queries never wait for a reload.
pub struct Loader {
    inner: Mutex<Inner>,
    status: ArcSwap<Status>,
    proxy: Arc<Proxy>,
    start: String,
    draining: AtomicBool,
    /// Set at the start if `--rate-limit-store` is.
    pub(crate) has_rate_limit_store: AtomicBool,
}

struct Inner {
    source: Source,
    state: State,
    builder: Builder,
    listeners: Listeners,
    /// Resources of kinds that this version does not know.
    unknown_kinds: Faults,
    quarantine: Quarantine,
    loaded: Loaded,
    watchdog: Watchdog,
}

#[derive(Clone, Debug, Default)]
struct Loaded {
    journal: Option<String>,
    commit: u64,
    root: Option<Digest>,
}

impl Loaded {
    fn root(&self) -> Digest {
        self.root.unwrap_or_else(|| proxy_api::Tree::default().root())
    }
}

/// The state reported by `GET /v1/config`.
#[derive(Debug, Default)]
struct Status {
    loaded: Loaded,
    not_live: Vec<NotLive>,
    listening: Vec<String>,
    /// Whether this process has had a configuration without a listener that it cannot read. A later one must not make
    /// it unready, because that would take all serving proxies out of service at once.
    has_read_listeners: bool,
}

/// A source whose quarantined resources are disabled.
struct Filtered<'a>(&'a Source, &'a Quarantine);

impl Bodies for Filtered<'_> {
    fn body(&self, id: &ResourceId) -> std::io::Result<Option<Bytes>> {
        match self.0 {
            Source::Volume(reader) => {
                let key = Key::new(id.kind.as_str(), id.name.as_str());
                Ok(reader.body(&key)?.map(|body| self.1.filter(id, &key, body)))
            }
            Source::File(file) => file.body(id),
        }
    }
}

impl Loader {
    /// Creates a loader with an empty configuration.
    pub fn new(source: Source, builder: Builder, listeners: Listeners, proxy: Arc<Proxy>) -> Loader {
        let inner = Inner {
            source,
            state: State::default(),
            builder,
            listeners,
            unknown_kinds: Faults::new(),
            quarantine: Quarantine::default(),
            loaded: Loaded::default(),
            watchdog: Watchdog::default(),
        };
        let start = format!("{:032x}", rand::random::<u128>());
        let status = ArcSwap::default();
        Loader {
            inner: Mutex::new(inner),
            status,
            proxy,
            start,
            draining: AtomicBool::new(false),
            has_rate_limit_store: AtomicBool::new(false),
        }
    }

    /// Sets the resources that [`Loader::load_volume`] disables.
    pub async fn set_quarantine(&self, quarantine: Quarantine) {
        self.inner.lock().await.quarantine = quarantine;
    }

    /// Loads the last accepted configuration and the member sets of a volume.
    ///
    /// # Errors
    /// Fails if a journal cannot be read or an envelope is invalid. A missing journal is not an error.
    pub async fn load_volume(&self, accepted: Option<Head>, members: Option<PathBuf>) -> Result<(), ReloadError> {
        let mut inner = self.inner.lock().await;
        if let Some(path) = members {
            load_members(&path, &inner.builder.members).map_err(|e| format!("{}: {e}", path.display()))?;
        }
        let Some(accepted) = accepted else { return Ok(()) };
        let _guard = AbortOnPanic;
        let Source::Volume(reader) = &inner.source else { return Ok(()) };
        let journal = reader.journal().map(str::to_owned);
        inner.fill(&self.proxy)?;
        inner.loaded = Loaded { journal, commit: accepted.commit, root: Some(accepted.root) };
        self.publish(&mut inner).await;
        Ok(())
    }

    /// Loads a journal commit or rereads the file. The reload completes even if this future is dropped.
    ///
    /// # Errors
    /// Fails without changing anything if the configuration is rejected as a whole.
    pub async fn reload(self: &Arc<Self>, request: &ReloadRequest) -> Result<ReloadResponse, ReloadError> {
        let loader = Arc::clone(self);
        let request = request.clone();
        let reloading = tokio::spawn(async move { loader.run_reload(&request).await });
        // A panic aborts the process, so a join error means that the runtime is shutting down.
        reloading.await.unwrap_or_else(|why| Err(why.to_string().into()))
    }

    async fn run_reload(&self, request: &ReloadRequest) -> Result<ReloadResponse, ReloadError> {
        let started = Instant::now();
        let mut inner = self.inner.lock().await;
        let _guard = AbortOnPanic;
        let result = match &inner.source {
            Source::Volume(_) => inner.reload_volume(request, &self.proxy),
            Source::File(_) => inner.reload_file(&self.proxy),
        };
        let changed = match result {
            Ok(changed) => changed,
            Err(rejected) => {
                self.proxy.metrics().reloads_refused.inc();
                tracing::error!(errors = ?rejected.0, "reload rejected; keeping the current configuration");
                return Err(rejected);
            }
        };
        self.publish(&mut inner).await;
        let not_live = inner.not_live();
        self.proxy.metrics().reloads.inc();
        self.proxy.metrics().reload_duration.observe(started.elapsed().as_secs_f64());
        tracing::debug!(changed, not_live = not_live.len(), took = ?started.elapsed(), "configuration loaded");
        Ok(ReloadResponse { root: inner.loaded.root(), changed, not_live })
    }

    /// Returns the status of the active configuration.
    pub fn config(&self) -> ConfigResponse {
        let status = self.status.load();
        ConfigResponse {
            start: self.start.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            schema: config::SCHEMA_VERSION,
            has_rate_limit_store: self.has_rate_limit_store.load(Ordering::Relaxed),
            journal: status.loaded.journal.clone(),
            commit: status.loaded.commit,
            root: status.loaded.root(),
            not_live: status.not_live.clone(),
            listening: status.listening.clone(),
        }
    }

    /// Activates the loaded state and updates the status.
    async fn publish(&self, inner: &mut Inner) {
        inner.publish(&self.proxy, self.is_draining()).await;
        self.update_status(inner);
    }

    fn update_status(&self, inner: &Inner) {
        let loaded = inner.loaded.clone();
        let not_live = inner.not_live();
        let is_unreadable = |it: &NotLive| is_listener(it) && it.code == codes::UNSUPPORTED;
        let reads_listeners = loaded.root.is_some() && !not_live.iter().any(is_unreadable);
        let has_read_listeners = reads_listeners || self.status.load().has_read_listeners;
        let listening = inner.listeners.listening();
        self.status.store(Arc::new(Status { loaded, not_live, listening, has_read_listeners }));
    }

    /// Returns whether a configuration is active, the proxy listens and it is not draining. One port that cannot be
    /// opened does not take the others out of service.
    pub fn is_ready(&self) -> bool {
        let status = self.status.load();
        let listens = !status.listening.is_empty() || !status.not_live.iter().any(is_listener);
        !self.is_draining() && status.has_read_listeners && listens
    }

    /// Returns whether draining has started.
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }

    /// Stops accepting and shuts connections down gracefully.
    pub async fn drain(&self) {
        self.draining.store(true, Ordering::Release);
        let mut inner = self.inner.lock().await;
        inner.listeners.drain().await;
        self.update_status(&inner);
    }

    /// Retries environment faults with a backoff of 1 to 30 s, and closes idle upstream connections.
    pub async fn maintain(self: Arc<Self>) {
        let mut backoff = RETRY.0;
        loop {
            tokio::time::sleep(backoff).await;
            if self.is_draining() {
                return;
            }
            let mut inner = self.inner.lock().await;
            inner.builder.members.sweep();
            inner.listeners.update_quic_ports().await;
            // An accept loop may have failed.
            self.update_status(&inner);
            let faulty = |inner: &Inner| inner.not_live().iter().filter(|n| codes::is_environment(&n.code)).count();
            let before = faulty(&inner);
            if before == 0 {
                backoff = RETRY.0;
                continue;
            }
            let inner = &mut *inner;
            if !inner.retry() {
                backoff = RETRY.1;
                continue;
            }
            self.publish(inner).await;
            backoff = if faulty(inner) < before { RETRY.0 } else { (backoff * 2).min(RETRY.1) };
        }
    }
}

fn is_listener(entry: &NotLive) -> bool {
    entry.resource.split('/').next() == Some(Kind::Listener.as_str())
}

fn load_members(path: &Path, members: &Members) -> std::io::Result<()> {
    let (_, corrupt) = read_sets(&*proxy_api::open_or_empty(path)?, |name, set| match set {
        Some(set) => {
            if let Err(error) = members.insert(Arc::clone(&name), set) {
                tracing::warn!(%error, "ignoring an invalid member set in the journal");
                members.remove(&name);
            }
        }
        None => drop(members.remove(&name)),
    })?;
    if let Some(corrupt) = corrupt {
        tracing::warn!(
            path = %path.display(),
            offset = corrupt.offset,
            why = %corrupt.why,
            "the members journal is corrupt; ignoring the remaining records"
        );
    }
    Ok(())
}

const UNKNOWN_KIND: &str = "this version of scalwsd does not support the resource kind";

/// Runs blocking work without stalling the other tasks of a multi-threaded runtime.
fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    let multi = tokio::runtime::Handle::try_current()
        .is_ok_and(|r| r.runtime_flavor() == tokio::runtime::RuntimeFlavor::MultiThread);
    if multi { tokio::task::block_in_place(work) } else { work() }
}

impl Inner {
    fn reload_volume(&mut self, request: &ReloadRequest, proxy: &Proxy) -> Result<usize, ReloadError> {
        let (Some(journal), Some(commit)) = (&request.journal, request.commit) else {
            return Err("reloading from a volume requires journal and commit".to_owned().into());
        };
        let Source::Volume(reader) = &mut self.source else { return Ok(0) };
        let unreadable = |error: JournalError| ReloadError(vec![error.to_string()], Cause::Journal);
        let staged = run_blocking(|| reader.read_to(journal, commit)).map_err(unreadable)?;
        let loaded = Loaded { journal: Some(journal.clone()), commit, root: Some(staged.root) };
        let changed = if reader.is_empty() {
            reader.keep(staged);
            reader.keys().for_each(|key| self.quarantine.release(key));
            self.load_first(proxy)?
        } else {
            let changes = run_blocking(|| reader.changes(&staged)).map_err(unreadable)?;
            let keys: Vec<Key> = changes.iter().map(|change| change.key.clone()).collect();
            self.load(changes.into_iter().map(|change| (change.key, change.body)).collect(), proxy)?;
            for key in keys.iter() {
                self.quarantine.release(key);
            }
            if let Source::Volume(reader) = &mut self.source {
                reader.keep(staged);
            }
            keys.len()
        };
        self.loaded = loaded;
        Ok(changed)
    }

    /// Loads the first configuration without holding its bodies. There is nothing to preserve, so a failure just
    /// restores the empty state.
    fn load_first(&mut self, proxy: &Proxy) -> Result<usize, ReloadError> {
        let filled = self.fill(proxy).and_then(|()| {
            // A fragment that was not read has no claims, so its requests would reach another route.
            let unread = self.state.faults().iter().find(|(_, fault)| fault.code == codes::VOLUME);
            unread.map_or(Ok(()), |(name, fault)| {
                Err(ReloadError(vec![format!("{name}: {}", fault.message)], Cause::Journal))
            })
        });
        if let (Err(_), Source::Volume(reader)) = (&filled, &mut self.source) {
            reader.clear();
            self.state.clear();
            self.unknown_kinds.clear();
            self.count(proxy);
        }
        filled.map(|()| self.state.len() + self.unknown_kinds.len())
    }

    fn reload_file(&mut self, proxy: &Proxy) -> Result<usize, ReloadError> {
        let Source::File(file) = &mut self.source else { return Ok(0) };
        let read = file.read().map_err(ReloadError::invalid)?;
        let changes = file.changes(&read);
        let changed = changes.len();
        // Standalone mode has no partial loads, so validate the file on a scratch state first.
        let trial = Builder {
            tls: Arc::clone(&self.builder.tls),
            members: Arc::default(),
            resolver: Arc::new(Resolver::default()),
            keys: Keys::Memory(read.keys.clone()),
            buffers: Arc::clone(&self.builder.buffers),
            outliers: Arc::default(),
            rate_limit_store: Arc::default(),
        };
        let mut state = State::default();
        // A panic only affects the scratch state. Aborting would lose the previous configuration for good.
        catch_unwind(AssertUnwindSafe(|| state.apply(read.changes(), &trial, &read)))
            .map_err(|_| "panicked while loading the file; this is a bug in scalwsd".to_owned())?
            .map_err(ReloadError::invalid)?;
        if !state.faults().is_empty() {
            let errors = state.faults().iter().map(|(name, fault)| format!("{name}: {}", fault.message));
            return Err(ReloadError::invalid(errors.collect()));
        }
        self.builder.keys = Keys::Memory(read.keys.clone());
        self.load(changes, proxy)?;
        if let Source::File(file) = &mut self.source {
            self.loaded = Loaded { journal: None, commit: self.loaded.commit + 1, root: Some(read.root) };
            for (set, members) in file.keep(read) {
                let result = match members {
                    Some(members) => self.builder.members.put(&set, members).map(drop),
                    None => {
                        self.builder.members.remove(&set);
                        Ok(())
                    }
                };
                // The addresses were validated when the file was parsed.
                result.map_err(|e| e.to_string())?;
            }
        }
        Ok(changed)
    }

    /// Loads all resources of the journal reader into the empty state.
    fn fill(&mut self, proxy: &Proxy) -> Result<(), ReloadError> {
        let Inner { source, state, builder, unknown_kinds, quarantine, watchdog, .. } = self;
        let Source::Volume(reader) = &*source else { return Ok(()) };
        let mut known = Vec::with_capacity(reader.keys().count());
        for key in reader.keys() {
            match key.kind.parse::<Kind>() {
                Ok(kind) => known.push(ResourceId { kind, name: Name::from_wire(Arc::clone(&key.name)) }),
                Err(_) => drop(unknown_kinds.insert(key.to_string(), Fault::unsupported(UNKNOWN_KIND))),
            }
        }
        let armed = watchdog.arm(watchdog::limit(known.len()));
        run_blocking(|| state.fill(&known, builder, &Filtered(source, quarantine))).map_err(ReloadError::invalid)?;
        drop(armed);
        self.count(proxy);
        Ok(())
    }

    fn count(&self, proxy: &Proxy) {
        proxy.metrics().resources.set(i64::try_from(self.state.len() + self.unknown_kinds.len()).unwrap_or(i64::MAX));
    }

    /// Loads changes into the state. Requests do not see them before [`Inner::publish`].
    fn load(&mut self, changes: Vec<(Key, Option<Bytes>)>, proxy: &Proxy) -> Result<(), ReloadError> {
        let mut known = Vec::with_capacity(changes.len());
        let mut unknown_kinds: BTreeMap<String, bool> = BTreeMap::new();
        for (key, bytes) in changes {
            match key.kind.parse::<Kind>() {
                Ok(kind) => {
                    known.push(Change { id: ResourceId { kind, name: Name::from_wire(key.name) }, bytes });
                }
                Err(_) => {
                    unknown_kinds.insert(key.to_string(), bytes.is_some());
                }
            }
        }
        let Inner { source, state, builder, quarantine, watchdog, .. } = self;
        let armed = watchdog.arm(watchdog::limit(known.len()));
        run_blocking(|| state.apply(known, builder, &Filtered(source, quarantine))).map_err(ReloadError::invalid)?;
        drop(armed);
        for (name, present) in unknown_kinds {
            if present {
                self.unknown_kinds.insert(name, Fault::unsupported(UNKNOWN_KIND));
            } else {
                self.unknown_kinds.remove(&name);
            }
        }
        self.count(proxy);
        Ok(())
    }

    /// Rebuilds resources with environment faults. On a panic, restores the faults and returns `false`. Aborting would
    /// not help, because the next process would panic the same way.
    fn retry(&mut self) -> bool {
        let Inner { source, state, builder, quarantine, .. } = self;
        let faults = state.faults().clone();
        let done = catch_unwind(AssertUnwindSafe(|| state.retry(builder, &Filtered(source, quarantine)))).is_ok();
        if !done {
            tracing::error!("panicked while rebuilding failed resources; keeping the current configuration");
            state.restore_faults(faults);
        }
        done
    }

    async fn publish(&mut self, proxy: &Proxy, draining: bool) {
        let snapshot = Arc::new(self.state.snapshot());
        // This order ensures that a port accepts connections only while it is in the snapshot.
        self.listeners.close_missing(&snapshot).await;
        proxy.snapshot.store(Arc::clone(&snapshot));
        proxy.reloads.send_replace(());
        if !draining {
            self.listeners.open_missing(&snapshot).await;
        }
        proxy.metrics().not_live.set(i64::try_from(self.not_live().len()).unwrap_or(i64::MAX));
    }

    fn not_live(&self) -> Vec<NotLive> {
        let listeners = self.listeners.faults();
        let quarantined = self.quarantine.faults();
        let mut all = list(self.state.faults().iter().chain(&self.unknown_kinds).chain(&listeners).chain(&quarantined));
        all.sort();
        all
    }
}
