//! Combines the watches of all kinds into one source for the pipeline.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use manifests::FileFinding;
use rustix::event::{EventfdFlags, eventfd};
use tokio::sync::{mpsc, watch};
use tokio_util::task::AbortOnDropHandle;
use translate::{NamespacedName, ObjectId, ObjectKind};

use super::allowance::Allowance;
use super::cache::{ObservedWrite, reference};
use super::kinds::{KINDS, Kind};
use super::namespace_gate::NamespaceGate;
use super::policy_gate::PolicyGate;
use super::requests::Scope;
use super::state::{EXCLUSION_FIX, Update, WatchKey, WatchStates};
use super::types::{Output, Timing};
use super::watch_task::{Control, QUEUE_CAPACITY, UpdateQueue, WatchTask};
use super::watcher::Watcher;
use crate::fleets::declared::Declared;
use crate::source::api_server::Connections;
use crate::source::retention::Retention;
use crate::source::{Batch, Listing, Write};
use crate::tasks::Tasks;

/// The finding reason for objects that fail to parse.
pub const UNREADABLE: &str = "ObjectUnreadable";

/// The scope and timing of the watches.
#[derive(Clone, Debug)]
pub struct WatchSettings {
    /// The kinds to watch.
    pub kinds: Vec<&'static Kind>,
    /// The namespaces; empty for all.
    pub namespaces: Vec<String>,
    /// The controller's own namespace. Like `acme_namespace`, it is never excluded for a 403.
    pub own_namespace: Option<String>,
    /// The label selector of Secrets; none for all.
    pub secrets: Option<Arc<str>>,
    /// The label selector of ConfigMaps; none for all.
    pub config_maps: Option<Arc<str>>,
    /// The label selector of ProxyFleets; none for all.
    pub fleets: Option<Arc<str>>,
    /// The namespace whose Secrets are all watched, regardless of `namespaces` and `secrets`.
    pub acme_namespace: Option<String>,
    /// The memory limit of the process, which bounds what is cached for a namespace; none for the chart's default.
    pub memory_bytes: Option<u64>,
    /// Timeouts and backoff.
    pub timing: Timing,
}

impl Default for WatchSettings {
    fn default() -> WatchSettings {
        WatchSettings {
            kinds: KINDS.iter().collect(),
            namespaces: Vec::new(),
            own_namespace: None,
            secrets: None,
            config_maps: None,
            fleets: None,
            acme_namespace: None,
            memory_bytes: process::usage::memory_limit(),
            timing: Timing::default(),
        }
    }
}

impl WatchSettings {
    fn scopes(&self) -> Vec<Scope> {
        let mut scopes = Vec::new();
        for kind in &self.kinds {
            let selector = match kind.name {
                "Secret" => self.secrets.clone(),
                "ConfigMap" => self.config_maps.clone(),
                "ProxyFleet" => self.fleets.clone(),
                _ => None,
            };
            let scope = |namespace| Scope { kind, namespace, selector: selector.clone(), field_selector: None };
            // Two watches of one object could deliver its versions out of order.
            let apart = if kind.name == ObjectKind::Secret { self.acme_namespace.as_ref() } else { None };
            if kind.namespaced && !self.namespaces.is_empty() {
                let namespaces = self.namespaces.iter().filter(|namespace| Some(*namespace) != apart);
                scopes.extend(namespaces.map(|namespace| scope(Some(namespace.as_str().into()))));
            } else {
                let field_selector = apart.map(|namespace| format!("metadata.namespace!={namespace}").into());
                scopes.push(Scope { field_selector, ..scope(None) });
            }
            scopes.extend(apart.map(|namespace| Scope { selector: None, ..scope(Some(namespace.as_str().into())) }));
        }
        scopes
    }

    /// Returns the timing of a kind. A replica that follows a leader serves no agent, and verifies its cache before it
    /// does, so it saves the requests that keep every part of the cache current within seconds.
    pub fn timing_of(&self, kind: &Kind, is_following: bool) -> Timing {
        if is_following {
            return Timing { absent_retry_ms: u64::from(self.timing.watch_s) * 1_000, ..self.timing };
        }

        if kind.object_kind().is_some_and(Declared::depends_on) {
            Timing { watch_s: self.timing.watch_s.min(Timing::SHORT_WATCH_S), ..self.timing }
        } else {
            self.timing
        }
    }

    /// Returns the namespace of a watch if the controller can work without it.
    fn tenant(&self, scope: &Scope) -> Option<Arc<str>> {
        let required = [self.own_namespace.as_deref(), self.acme_namespace.as_deref()];
        scope.namespace.clone().filter(|namespace| !required.contains(&Some(&**namespace)))
    }
}

#[derive(Debug)]
struct WatchHandle {
    kind: &'static str,
    control: watch::Sender<Control>,
    /// `None` until the first list completes.
    objects: Option<usize>,
    _task: AbortOnDropHandle<Infallible>,
}

/// The running watches. Dropping this stops them.
#[derive(Debug)]
pub struct Cluster {
    watches: Vec<WatchHandle>,
    pub(in crate::source) retention: Arc<Retention>,
    /// The watches that can read an object again, by kind and namespace.
    reloaders: BTreeMap<WatchKey, mpsc::UnboundedSender<NamespacedName>>,
    namespaces: NamespaceGate,
    states: Arc<WatchStates>,
    started: Instant,
    updates: mpsc::Receiver<Update>,
    wake: Arc<OwnedFd>,
    last_ticket: u64,
}

impl Cluster {
    /// Spawns the watches on the current runtime.
    ///
    /// # Errors
    /// Fails if the eventfd cannot be created.
    pub fn start(
        connections: &Connections,
        settings: &WatchSettings,
        states: &Arc<WatchStates>,
        tasks: &Tasks,
    ) -> io::Result<Cluster> {
        let wake = Arc::new(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?);
        let (sender, updates) = mpsc::channel(QUEUE_CAPACITY);
        states.set_queue(&sender);
        let queue = UpdateQueue::new(sender, Arc::clone(&wake));

        let mut watches = Vec::new();
        let retention = Arc::default();
        let mut reloaders = BTreeMap::new();
        let scopes = settings.scopes();
        let mut gate = PolicyGate::default();
        let tenants = scopes.iter().map(|scope| (scope.kind.name, settings.tenant(scope)));
        let namespaces = NamespaceGate::new(tenants, settings.timing.access_check_ms);
        let policies: Vec<_> =
            scopes.iter().map(|scope| PolicyGate::is_policy(scope.kind.name).then(|| gate.add_watch())).collect();

        for (index, (scope, policies)) in scopes.into_iter().zip(policies).enumerate() {
            let kind = scope.kind.name;
            let key = (kind, scope.namespace.as_deref().unwrap_or_default().to_owned());
            let is_namespaced = scope.kind.namespaced;
            let timing = settings.timing_of(scope.kind, false);
            let follower_timing = settings.timing_of(scope.kind, true);

            let mut watcher = Watcher::new(connections.clone(), scope, timing);
            watcher.kind.cache.writers = (kind != ObjectKind::EndpointSlice).then(Vec::new);
            // The controller itself reads the Secrets of ACME.
            let is_acme = kind == ObjectKind::Secret && settings.acme_namespace.as_ref() == Some(&key.1);
            if is_namespaced && !is_acme {
                watcher.kind.cache.allowance = Some(Allowance::new(kind, settings.memory_bytes));
            }
            if ObjectKind::parse(kind).is_some_and(Retention::applies_to) && !is_acme {
                reloaders.insert(key.clone(), watcher.retain_with(&retention));
            }
            states.set(&key, &watcher.kind, watcher.last_activity);

            let (control, controls) = watch::channel(Control::default());
            let task = WatchTask {
                index,
                key,
                watcher,
                controls,
                is_following: states.is_following.subscribe(),
                timing,
                follower_timing,
                gate: PolicyGate::applies_to(kind).then(|| gate.clone()),
                policies,
                states: Arc::clone(states),
                queue: queue.clone(),
            };
            let task = tasks.spawn("watch", task.run());
            watches.push(WatchHandle { kind, control, objects: None, _task: AbortOnDropHandle::new(task) });
        }

        let states = Arc::clone(states);
        let started = Instant::now();
        Ok(Cluster { watches, retention, reloaders, namespaces, states, started, updates, wake, last_ticket: 0 })
    }

    /// Returns a descriptor that is readable when [`Cluster::step`] has work.
    pub fn fd(&self) -> BorrowedFd<'_> {
        self.wake.as_fd()
    }

    /// Returns when [`Cluster::step`] is due even without input.
    pub fn wake_at(&self) -> Option<Instant> {
        self.started.checked_add(Duration::from_millis(self.namespaces.wake_at()?))
    }

    /// Returns the watched kinds.
    pub fn parts(&self) -> Vec<&'static str> {
        let mut parts: Vec<_> = self.watches.iter().map(|watch| watch.kind).collect();
        parts.dedup();
        parts
    }

    /// Returns the namespaces that are excluded as of the latest [`Cluster::step`].
    pub fn excluded(&self) -> BTreeSet<Arc<str>> {
        self.namespaces.excluded()
    }

    /// Takes the queued updates.
    pub fn step(&mut self) -> Vec<Batch> {
        let mut count = [0; 8];
        // The eventfd is empty if something else woke the pipeline.
        let _ = rustix::io::read(&self.wake, &mut count);

        let mut batches = Vec::new();
        while let Ok(Update { scope, outputs, seen, is_crd_deleted, writers, forbidden, .. }) = self.updates.try_recv()
        {
            self.namespaces.set_forbidden(scope, forbidden);
            let mut writes = writes(self.watches[scope].kind, writers);
            for out in outputs {
                let Some(out) = self.namespaces.pass(scope, out) else { continue };
                let Some(batch) = self.batch(scope, out) else { continue };
                batches.push(Batch { seen: Some(seen), is_crd_deleted, writes: std::mem::take(&mut writes), ..batch });
            }
        }

        batches.extend(self.check_access());
        batches
    }

    /// Admits and excludes namespaces, and returns the resulting changes.
    fn check_access(&mut self) -> Vec<Batch> {
        let now_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let decision = self.namespaces.decide(now_ms, self.last_ticket + 1);
        if decision.verify {
            self.request_sync(None);
        }
        for (namespace, is_excluded) in &decision.changed {
            let namespace = &**namespace;
            self.states.set_excluded(namespace, *is_excluded);
            if *is_excluded {
                tracing::warn!(namespace, fix = EXCLUSION_FIX, "access to a namespace is forbidden; not serving it");
            } else {
                tracing::info!(namespace, "access to a namespace is restored; serving it");
            }
        }
        if !decision.changed.is_empty() {
            for (index, watch) in self.watches.iter().enumerate() {
                watch.control.send_modify(|control| control.is_excluded = self.namespaces.is_excluded(index));
            }
        }
        decision.outputs.into_iter().filter_map(|(scope, out)| self.batch(scope, out)).collect()
    }

    fn batch(&mut self, scope: usize, out: Output) -> Option<Batch> {
        let watch = self.watches.get_mut(scope)?;
        let part = watch.kind;
        match out {
            Output::Observed(observed) => Some(Batch { part, observed, ..Batch::default() }),
            Output::Findings(findings) => {
                let findings = findings.into_iter().map(|(key, why)| finding(part, &key, why)).collect();
                Some(Batch { part, findings, ..Batch::default() })
            }
            Output::Stored(stored) => {
                let kind = ObjectKind::parse(part)?;
                let stored = stored.into_iter().map(|(key, stored)| (ObjectId::new(kind, key), stored)).collect();
                Some(Batch { part, stored, ..Batch::default() })
            }
            Output::Synced(_) => None,
            Output::Listed { changes, objects, missing } => {
                watch.objects = Some(objects);
                // A kind counts as listed once every namespace is.
                let of_kind = self.watches.iter().filter(|watch| watch.kind == part);
                match of_kind.map(|watch| watch.objects).sum::<Option<usize>>() {
                    Some(objects) => {
                        Some(Batch { part, listed: Some(Listing { changes, objects, missing }), ..Batch::default() })
                    }
                    None => Some(Batch { part, observed: changes, ..Batch::default() }),
                }
            }
        }
    }

    /// Requests that an object is read again. It arrives as a change.
    pub(in crate::source) fn reload(&self, id: &ObjectId) {
        let kind = id.kind().as_str();
        let watch_of = |namespace: &str| self.reloaders.get(&(kind, namespace.to_owned()));
        if let Some(watch) = watch_of(&id.key().namespace).or_else(|| watch_of("")) {
            // Fails only if the watch task has exited, which ends the controller.
            let _ = watch.send(id.key().clone());
        }
    }

    /// Requests that one kind, or all kinds, catch up with the API server. Returns a ticket.
    pub fn request_sync(&mut self, part: Option<&str>) -> u64 {
        self.last_ticket += 1;
        for watch in self.watches.iter().filter(|watch| part.is_none_or(|part| part == watch.kind)) {
            watch.control.send_modify(|control| control.ticket = self.last_ticket);
        }
        self.last_ticket
    }

    /// Returns the latest ticket for which [`Cluster::step`] has returned all changes of all kinds, except in excluded
    /// namespaces.
    pub fn synced_ticket(&self) -> u64 {
        self.namespaces.synced_ticket()
    }
}

/// Names the field manager only of a recent write. Some writes, such as removing a field, leave only an older one's time.
fn writes(kind: &str, observed: Vec<ObservedWrite>) -> Vec<(ObjectId, Write)> {
    let Some(kind) = ObjectKind::parse(kind) else { return Vec::new() };
    let is_recent = |second: u32| k8s_openapi::jiff::Timestamp::now().as_second() - i64::from(second) < 30;
    let write = |ObservedWrite { key, version, writer }| {
        let recent = writer.filter(|(_, second)| is_recent(*second));
        let manager = recent.map(|(manager, _)| manager.into()).unwrap_or_default();
        (ObjectId::new(kind, key), Write { manager, resource_version: version.to_string() })
    };
    observed.into_iter().map(write).collect()
}

/// Reports a parse error as if the object were a file.
fn finding(kind: &'static str, key: &NamespacedName, why: Option<String>) -> (PathBuf, Vec<FileFinding>) {
    let object = Some(reference(kind, key));
    let findings = why.map(|message| FileFinding { document: 0, line: 0, object, reason: UNREADABLE, message });
    (PathBuf::from(format!("{kind}/{key}")), findings.into_iter().collect())
}
