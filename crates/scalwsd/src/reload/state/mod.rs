//! Tracks loaded resources and their references. A change rebuilds only the resource and its dependents.
//!
//! The routes of a policy depend only on its handle, which most changes of the policy keep.

mod build;
mod last_listeners;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use config::{CertificateName, EnvelopeError, Kind, Loaded, ResourceId, TypedName};

use crate::policy::{Policies, PolicyHandle};
use crate::resource::{Fault, Faults};
use crate::snapshot::route::Routes;
use crate::snapshot::{Host, Listener, Snapshot};
use crate::telemetry::route_metrics::SeriesIndex;
use crate::tls::certificate::Certificate;
use crate::upstream::{Pool, Pools};
pub use build::Builder;
use last_listeners::{Decoded, LastListeners};

/// The number of changed resources that stay decoded between their check and their build. The others are decoded twice.
const DECODED_MAX: usize = 256;
/// The number of changes that are applied to the router at once, which bounds its temporary memory.
const ROUTER_BATCH: usize = 256;

/// A resource that changed.
#[derive(Clone, Debug)]
pub struct Change {
    /// The resource.
    pub id: ResourceId,
    /// The new content, or `None` for a deletion.
    pub bytes: Option<Bytes>,
}

/// Rereads loaded resources, whose raw bytes are not kept in memory.
pub trait Bodies {
    /// Returns the bytes of a loaded resource.
    ///
    /// # Errors
    /// Fails if they cannot be read.
    fn body(&self, id: &ResourceId) -> std::io::Result<Option<Bytes>>;
}

/// The loaded configuration. It has a single writer; readers use [`Snapshot`]s.
#[derive(Debug, Default)]
pub struct State {
    resources: HashMap<ResourceId, References>,
    /// The reverse index of `resources`.
    referrers: HashMap<ResourceId, Referrers>,
    faults: Faults,
    pub(crate) pools: Pools,
    pub(crate) policies: Policies,
    pub(crate) certificates: BTreeMap<CertificateName, Certificate>,
    series: SeriesIndex,
    last_listeners: LastListeners,
    snapshot: Snapshot,
}

/// The resources that a resource references, sorted and deduplicated.
type References = Box<[ResourceId]>;

/// The resources that reference a resource. There is usually only one.
#[derive(Debug)]
enum Referrers {
    One(ResourceId),
    Many(BTreeSet<ResourceId>),
}

impl Referrers {
    fn add(&mut self, id: &ResourceId) {
        match self {
            Referrers::One(one) if one == id => {}
            Referrers::One(one) => *self = Referrers::Many([one.clone(), id.clone()].into()),
            Referrers::Many(many) => {
                many.insert(id.clone());
            }
        }
    }

    /// Returns whether no referrer remains.
    fn remove(&mut self, id: &ResourceId) -> bool {
        match self {
            Referrers::One(one) => one == id,
            Referrers::Many(many) => {
                many.remove(id);
                many.is_empty()
            }
        }
    }

    fn each(&self, visit: impl FnMut(&ResourceId)) {
        match self {
            Referrers::One(one) => std::slice::from_ref(one).iter().for_each(visit),
            Referrers::Many(many) => many.iter().for_each(visit),
        }
    }
}

/// A changed resource whose envelope is valid.
enum Checked {
    Decoded(Box<Decoded>),
    Encoded(Bytes),
}

/// The scratch state of one rebuild.
#[derive(Default)]
pub(crate) struct Batch {
    pub(crate) router: Vec<router::Change<Routes, Host>>,
}

impl State {
    /// Returns a snapshot for serving requests.
    pub fn snapshot(&self) -> Snapshot {
        self.snapshot.clone()
    }

    /// Returns the resources that are not live.
    pub fn faults(&self) -> &Faults {
        &self.faults
    }

    /// Returns the number of loaded resources.
    pub fn len(&self) -> usize {
        self.resources.len()
    }

    /// Returns whether no resource is loaded.
    pub fn is_empty(&self) -> bool {
        self.resources.is_empty()
    }

    /// Applies changes and rebuilds their dependents, which are reread from `bodies`.
    ///
    /// # Errors
    /// Fails without changing anything if an envelope is invalid, which indicates a controller bug.
    pub fn apply(&mut self, changes: Vec<Change>, builder: &Builder, bodies: &dyn Bodies) -> Result<(), Vec<String>> {
        let mut decoded = BTreeMap::new();
        let mut errors = Vec::new();
        for Change { id, bytes } in changes {
            let check = |bytes: Bytes| {
                let new = self.last_listeners.decode(&id, &bytes)?;
                let references = references_of(&new.loaded);
                let checked =
                    if decoded.len() < DECODED_MAX { Checked::Decoded(new.into()) } else { Checked::Encoded(bytes) };
                Ok::<_, EnvelopeError>((references, checked))
            };
            match bytes.map(check).transpose() {
                Ok(checked) => {
                    decoded.insert(id, checked);
                }
                Err(error) => errors.push(error.to_string()),
            }
        }
        if !errors.is_empty() {
            return Err(errors);
        }
        let mut touched: BTreeSet<ResourceId> = BTreeSet::new();
        let mut loaded = BTreeMap::new();
        for (id, new) in decoded {
            let (references, new) = new.unzip();
            self.index_references(&id, references);
            self.touch_referrers(&id, &mut touched);
            touched.insert(id.clone());
            if let Some(new) = new {
                loaded.insert(id, new);
            }
        }
        self.rebuild(&Vec::from_iter(touched), loaded, builder, bodies, &mut Vec::new());
        Ok(())
    }

    /// Loads resources into an empty state, decoding one at a time to limit peak memory.
    ///
    /// # Errors
    /// Fails and leaves the state empty if an envelope is invalid.
    pub fn fill(&mut self, ids: &[ResourceId], builder: &Builder, bodies: &dyn Bodies) -> Result<(), Vec<String>> {
        // Register all IDs first, so that references resolve.
        self.resources = ids.iter().map(|id| (id.clone(), References::default())).collect();
        let mut errors = Vec::new();
        self.rebuild(ids, BTreeMap::new(), builder, bodies, &mut errors);
        if errors.is_empty() {
            return Ok(());
        }
        self.clear();
        Err(errors)
    }

    /// Unloads all resources.
    pub fn clear(&mut self) {
        std::mem::take(self).pools.values().for_each(|pool| release(pool));
    }

    /// Rebuilds resources with environment faults. Returns whether any such fault cleared.
    pub fn retry(&mut self, builder: &Builder, bodies: &dyn Bodies) -> bool {
        let environment = |fault: &Fault| proxy_api::admin::codes::is_environment(fault.code);
        let before: Vec<String> =
            self.faults.iter().filter(|(_, fault)| environment(fault)).map(|(name, _)| name.clone()).collect();
        let failing = |id: &ResourceId| before.binary_search(&id.to_string()).is_ok();
        let failing: Vec<ResourceId> = self.resources.keys().filter(|id| failing(id)).cloned().collect();
        let mut touched: BTreeSet<ResourceId> = failing.iter().cloned().collect();
        for id in &failing {
            self.touch_referrers(id, &mut touched);
        }
        self.rebuild(&Vec::from_iter(touched), BTreeMap::new(), builder, bodies, &mut Vec::new());
        before.iter().any(|name| !self.faults.get(name).is_some_and(environment))
    }

    /// Adds the dependents of a resource. Those of a policy are left to [`State::touch_users_of_policies`].
    fn touch_referrers(&self, id: &ResourceId, touched: &mut BTreeSet<ResourceId>) {
        if id.kind == Kind::Policy {
            return;
        }
        if let Some(referrers) = self.referrers.get(id) {
            referrers.each(|id| {
                // Dependencies are transitive: route or policy, pool, certificate.
                if touched.insert(id.clone()) {
                    self.touch_referrers(id, touched);
                }
            });
        }
    }

    /// Returns the policies among `ids`, each with its handle if it is live.
    fn policy_handles<'a>(&self, ids: &'a [ResourceId]) -> Vec<(&'a ResourceId, Option<PolicyHandle>)> {
        let policies = ids.iter().filter(|id| id.kind == Kind::Policy);
        policies.map(|id| (id, self.policies.handle(&id.name).cloned())).collect()
    }

    /// Adds the fragments and hosts of each policy that has not kept its handle from `before`.
    fn touch_users_of_policies(
        &self,
        before: &[(&ResourceId, Option<PolicyHandle>)],
        touched: &mut Cow<'_, [ResourceId]>,
    ) {
        let mut users = BTreeSet::new();
        for (id, handle) in before {
            let is_kept = handle.is_some() && handle.as_ref() == self.policies.handle(&id.name);
            if !is_kept && let Some(referrers) = self.referrers.get(*id) {
                referrers.each(|user| {
                    users.insert(user.clone());
                });
            }
        }

        if !users.is_empty() {
            users.extend(touched.iter().cloned());
            *touched = users.into_iter().collect();
        }
    }

    /// Restores the faults after a failed retry.
    pub(crate) fn restore_faults(&mut self, faults: Faults) {
        self.faults = faults;
    }

    fn index_references(&mut self, id: &ResourceId, new: Option<References>) {
        let exists = new.is_some();
        let mut names = new.unwrap_or_default();
        for named in &mut names {
            // Share the allocation of the name.
            if let Some((known, _)) = self.resources.get_key_value(named) {
                *named = known.clone();
            }
            match self.referrers.get_mut(named) {
                Some(referrers) => referrers.add(id),
                None => drop(self.referrers.insert(named.clone(), Referrers::One(id.clone()))),
            }
        }
        let old = if exists { self.resources.insert(id.clone(), names.clone()) } else { self.resources.remove(id) };
        for named in old.iter().flat_map(|names| names.iter()) {
            if !names.contains(named) && self.referrers.get_mut(named).is_some_and(|referrers| referrers.remove(id)) {
                self.referrers.remove(named);
            }
        }
    }

    /// Rebuilds `touched`, rereading what is not in `loaded`. Only the initial load can add decoding `errors`.
    fn rebuild(
        &mut self,
        touched: &[ResourceId],
        mut loaded: BTreeMap<ResourceId, Checked>,
        builder: &Builder,
        bodies: &dyn Bodies,
        errors: &mut Vec<String>,
    ) {
        let mut batch = Batch::default();
        // A panic must leave the previous router in place.
        let mut router = self.snapshot.router.clone();
        let handles = self.policy_handles(touched);
        let mut touched = Cow::Borrowed(touched);
        // `Kind::ALL` is in dependency order.
        for kind in Kind::ALL {
            for id in touched.iter().filter(|id| id.kind == kind) {
                if batch.router.len() >= ROUTER_BATCH {
                    router.apply(batch.router.drain(..));
                }
                if !self.faults.is_empty() {
                    self.faults.remove(&id.to_string());
                }
                if !self.resources.contains_key(id) {
                    self.unload(id, &mut batch);
                    continue;
                }
                let new = match loaded.remove(id) {
                    Some(Checked::Decoded(new)) => Ok(*new),
                    Some(Checked::Encoded(bytes)) => {
                        self.last_listeners.decode(id, &bytes).map_err(|error| Fault::invalid(error.to_string()))
                    }
                    None => self.read_again(id, bodies, errors),
                };
                let dangling =
                    self.resources.get(id).and_then(|names| names.iter().find(|n| !self.resources.contains_key(n)));
                let dangling =
                    dangling.map(|named| Fault::missing(format!("referenced resource {named} does not exist")));
                let result = new.and_then(|Decoded { loaded, fault }| {
                    self.last_listeners.remember(&loaded);
                    let built = builder.build(loaded, self, &mut batch);
                    fault.map_or(built, Err)
                });
                if let Some(fault) = result.err().or(dangling) {
                    self.faults.insert(id.to_string(), fault);
                }
            }
            if kind == Kind::Policy {
                self.touch_users_of_policies(&handles, &mut touched);
            }
        }
        router.apply(batch.router);
        self.snapshot.router = router;
        self.snapshot.policies = self.policies.table.clone();
        self.snapshot.logins = self.policies.logins.clone();
        self.snapshot.assigned_hosts = self.policies.assigned_hosts();
    }

    fn read_again(&mut self, id: &ResourceId, bodies: &dyn Bodies, errors: &mut Vec<String>) -> Result<Decoded, Fault> {
        let unread = |why: String| Fault { code: proxy_api::admin::codes::VOLUME, message: why };
        let bytes = bodies.body(id).map_err(|e| unread(format!("failed to reread the resource: {e}")))?;
        let bytes = bytes.ok_or_else(|| unread("the resource is missing from the configuration source".to_owned()))?;
        let decoded = self.last_listeners.decode(id, &bytes).map_err(|error| {
            errors.push(error.to_string());
            Fault::invalid(error.to_string())
        })?;
        self.index_references(id, Some(references_of(&decoded.loaded)));
        Ok(decoded)
    }

    fn unload(&mut self, id: &ResourceId, batch: &mut Batch) {
        // A resource with an invalid name was never loaded.
        let Ok(name) = TypedName::of(id) else { return };
        match name {
            TypedName::Listener(name) => {
                self.snapshot.listeners.remove(&name);
                self.last_listeners.forget(id);
            }
            TypedName::Certificate(name) => {
                self.certificates.remove(&name);
            }
            TypedName::Pool(_) => self.remove_pool(&id.name),
            TypedName::Policy(name) => self.policies.remove(&name),
            TypedName::Challenge(name) => self.snapshot.challenges.set(name, None),
            TypedName::Host(name) => batch.router.push(router::Change::NoHost(name)),
            TypedName::Fragment(name) => batch.router.push(router::Change::NoFragment(name)),
        }
    }

    pub(crate) fn remove_pool(&mut self, name: &config::Name) {
        if let Some(pool) = self.pools.remove(name) {
            release(&pool);
        }
    }

    pub(crate) fn set_listener(&mut self, name: config::ListenerName, listener: Option<Arc<Listener>>) {
        match listener {
            Some(listener) => self.snapshot.listeners.insert(name, listener),
            None => self.snapshot.listeners.remove(&name),
        };
    }
}

/// Records that a pool no longer uses its member sets.
fn release(pool: &Pool) {
    pool.targets.release();
    pool.fallback.iter().for_each(|fallback| fallback.cluster_ip.release());
}

/// Listeners are not included, because adding or removing one requires no rebuild.
fn references_of(loaded: &Loaded) -> References {
    let config::State::Live(body) = &loaded.state else { return References::default() };
    body.references().into_iter().collect()
}
