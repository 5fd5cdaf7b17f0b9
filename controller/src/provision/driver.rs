//! Runs a reconciler for each Gateway with its own fleet, and feeds all of them from one watch per kind.

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::sync::Arc;

use futures_util::{Stream, StreamExt as _, stream};
use push::server_session::Role;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;
use translate::{Infrastructure, NamespacedName};

use super::abandoned::is_abandoned;
use super::metrics::ProvisionMetrics;
use super::observed::Observed;
use super::reconciler::{Cached, Context};
use super::slot;
use crate::fleets::Fleets;
use crate::fleets::declared::{Declared, GATEWAY_FLEET_LABEL};
use crate::leader::election::Term;
use crate::report::{Report, SharedReport};
use crate::source::api_server::Connections;
use crate::source::cluster::{FailureKind, OWNED_KINDS, Output, Scope, Timing, Watcher};
use crate::tasks::restart_on_panic;

/// The provisioning task.
pub(crate) struct Provisioner {
    pub(crate) report: Arc<SharedReport>,
    pub(crate) fleets: Arc<Fleets>,
    pub(crate) metrics: ProvisionMetrics,
    pub(crate) term: Arc<Term>,
    pub(crate) connections: Connections,
    /// The watched namespaces; empty means all.
    pub(crate) namespaces: Vec<String>,
    /// The CA bundle in PEM format, or `None` while it may be stale.
    pub(crate) ca_bundle: watch::Receiver<Option<Arc<str>>>,
}

/// The result of one step of a watch.
struct WatchStep {
    /// The kind's index in [`OWNED_KINDS`], and the namespace.
    watch: (usize, Option<Arc<str>>),
    changes: Vec<(NamespacedName, Option<Arc<Observed>>)>,
    has_listed: bool,
    /// Why the API server refuses the watch.
    refusal: Option<String>,
}

/// The watched objects by workload name. An entry lives as long as it has an object or a reconciler.
#[derive(Default)]
struct Cache(HashMap<NamespacedName, watch::Sender<Cached>>);

impl Cache {
    fn set(&mut self, name: &NamespacedName, kind: usize, object: Option<Arc<Observed>>) {
        let Some((slot, workload)) = slot::find(&OWNED_KINDS[kind], &name.name) else { return };
        let name = NamespacedName::new(&name.namespace, workload);
        let entry = self.0.entry(name.clone()).or_default();
        entry.send_modify(|objects| objects[slot] = object);
        if entry.is_closed() && entry.borrow().iter().all(Option::is_none) {
            self.0.remove(&name);
        }
    }

    fn subscribe(&mut self, infrastructure: &Infrastructure) -> watch::Receiver<Cached> {
        let name = NamespacedName::new(&infrastructure.gateway.namespace, infrastructure.fleet.workload_name());
        self.0.entry(name).or_default().subscribe()
    }

    /// Returns the names of the abandoned Deployments by UID.
    fn abandoned(&self, declared: &Declared) -> HashMap<String, &NamespacedName> {
        let deployments = self.0.iter().filter_map(|(name, entry)| {
            let [_, _, _, _, deployment, _, _] = &*entry.borrow();
            let deployment = deployment.as_ref().filter(|it| is_abandoned(&name.name, it, declared))?;
            Some((deployment.uid.clone(), name))
        });
        deployments.collect()
    }

    fn prune(&mut self) {
        self.0.retain(|_, entry| !entry.is_closed() || entry.borrow().iter().any(Option::is_some));
    }
}

impl Provisioner {
    /// Provisions whenever this replica is the leader and has verified its cache. Returns when the `role` sender is
    /// dropped.
    pub(crate) async fn run(self, mut role: watch::Receiver<Role>) {
        while role.wait_for(|role| *role == Role::Leading).await.is_ok() {
            tokio::select! {
                // Losing leadership cancels the watches and the requests in flight.
                biased;
                _ = role.wait_for(|role| *role != Role::Leading) => {}
                never = self.lead() => match never {},
            }
            self.report.update(Report::forget_provisioned);
        }
    }

    async fn lead(&self) -> Infallible {
        let term = Arc::clone(&self.term);
        let report = Arc::clone(&self.report);
        let context = Arc::new(Context::new(self.connections.clone(), term, report, self.metrics.clone()));
        let namespaces: Vec<Option<Arc<str>>> = match &*self.namespaces {
            [] => vec![None],
            some => some.iter().map(|namespace| Some(namespace.as_str().into())).collect(),
        };
        let watches = (0..OWNED_KINDS.len()).flat_map(|kind| namespaces.iter().map(move |it| (kind, it.clone())));
        // The watches without a list. Starting earlier would cost a request for every object.
        let mut unlisted: BTreeMap<_, Option<String>> = watches.map(|watch| (watch, None)).collect();
        let mut steps = stream::select_all(unlisted.keys().map(|watch| Box::pin(self.watch(watch.clone()))));
        let mut desired = self.fleets.infrastructure();
        let mut ca_bundle = self.ca_bundle.clone();
        let mut cache = Cache::default();
        let mut reconcilers = HashMap::new();
        let mut declared = self.fleets.declared();
        let mut deletions = HashMap::new();
        loop {
            let abandoned = cache.abandoned(&declared.borrow_and_update());
            deletions.retain(|uid, _| abandoned.contains_key(uid));
            for (uid, name) in abandoned {
                deletions.entry(uid.clone()).or_insert_with(|| {
                    let context = Arc::clone(&context);
                    let deployment = name.clone();
                    let start = move || Arc::clone(&context).delete_deployment(deployment.clone(), uid.clone());
                    AbortOnDropHandle::new(tokio::spawn(restart_on_panic(
                        "provisioning",
                        name.to_string(),
                        start,
                        drop,
                    )))
                });
            }
            tokio::select! {
                Some(WatchStep { watch, changes, has_listed, refusal }) = steps.next() => {
                    for (name, object) in changes.into_iter() { cache.set(&name, watch.0, object); }
                    if !has_listed {
                        unlisted.insert(watch, refusal);
                    } else if unlisted.remove(&watch).is_none() {
                        continue;
                    }
                }
                Ok(()) = declared.changed() => continue,
                Ok(()) = desired.changed() => {}
                Ok(()) = ca_bundle.changed() => reconcilers.clear(),
            }
            let mut desired = desired.borrow_and_update().clone();
            let ca_bundle = ca_bundle.borrow().clone();
            // A Gateway waits only for the watches of its own namespace.
            desired.retain(|_, infrastructure| {
                let covers =
                    |watched: &Option<Arc<str>>| watched.iter().all(|it| **it == *infrastructure.gateway.namespace);
                let awaited = unlisted.iter().filter(|((_, watched), _)| covers(watched));
                if let Some(refusal) = awaited.clone().find_map(|(_, refusal)| refusal.as_ref()) {
                    self.report.update(|report| report.set_provisioned(infrastructure, Some(refusal.clone())));
                }
                awaited.count() == 0
            });
            let Some(ca_bundle) = ca_bundle else { continue };
            // A changed Gateway gets a new reconciler, which also resets its backoff.
            reconcilers.retain(|gateway, (old, _)| desired.get(gateway).is_some_and(|new| Arc::ptr_eq(old, new)));
            for (gateway, infrastructure) in desired {
                reconcilers.entry(gateway).or_insert_with(|| {
                    let cached = cache.subscribe(&infrastructure);
                    let context = Arc::clone(&context);
                    let report = Arc::clone(&self.report);
                    let task = reconcile(context, report, Arc::clone(&infrastructure), Arc::clone(&ca_bundle), cached);
                    (infrastructure, AbortOnDropHandle::new(tokio::spawn(task)))
                });
            }
            cache.prune();
        }
    }

    fn watch(&self, watch: (usize, Option<Arc<str>>)) -> impl Stream<Item = WatchStep> + use<> {
        let kind = &OWNED_KINDS[watch.0];
        let mut connections = self.connections.clone();
        connections.reconnect();
        let selector = Some(GATEWAY_FLEET_LABEL.into());
        let scope = Scope { kind, namespace: watch.1.clone(), selector, field_selector: None };
        let watcher = Watcher::<Observed>::new(connections, scope, Timing::default());
        stream::unfold((watcher, watch), move |(mut watcher, watch)| async move {
            watcher.step().await;
            let changes = watcher.kind.take().into_iter().flat_map(|output| match output {
                Output::Observed(changes) | Output::Listed { changes, .. } => changes,
                Output::Findings(_) | Output::Stored(_) | Output::Synced(_) => Vec::new(),
            });
            let refusal = watcher.kind.last_error().filter(|failure| failure.class == FailureKind::Forbidden);
            let step = WatchStep {
                watch: watch.clone(),
                changes: changes.collect(),
                has_listed: watcher.kind.has_listed(),
                refusal: refusal.map(|failure| format!("failed to watch {}: {failure}", kind.plural)),
            };
            Some((step, (watcher, watch)))
        })
    }
}

async fn reconcile(
    context: Arc<Context>,
    report: Arc<SharedReport>,
    infrastructure: Arc<Infrastructure>,
    ca_bundle: Arc<str>,
    cached: watch::Receiver<Cached>,
) {
    let start = || Arc::clone(&context).reconcile(Arc::clone(&infrastructure), Arc::clone(&ca_bundle), cached.clone());
    let report = |message| report.update(|report| report.set_provisioned(&infrastructure, Some(message)));
    restart_on_panic("provisioning", infrastructure.gateway.to_string(), start, report).await;
}
