//! Holds the desired state of every fleet.

pub mod convert;
pub mod declared;
pub mod quarantine;
#[cfg(all(feature = "skew", debug_assertions))]
mod skew;

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use config::ResourceId;
use proxy_api::Digest;
use push::fleet::Fleet;
use push::grpc::SharedFleet;
use serde_json::{Value, json};
use tokio::sync::watch;
use translate::{FleetName, Infrastructure, NamespacedName};

use declared::Declared;

/// The versions that a fleet's agents must reach to include a scan.
#[derive(Clone, Debug)]
pub struct Target {
    /// The fleet.
    pub fleet: FleetName,
    /// Epoch and generation.
    pub version: push::Version,
    /// The member version.
    pub member_version: u64,
}

/// An immutable snapshot of the set of fleets.
#[derive(Clone, Debug)]
struct Snapshot {
    epoch: u64,
    fleets: BTreeMap<FleetName, SharedFleet>,
    /// The last generation of fleets deleted in this epoch, by [`ended_key`]. A recreated fleet continues from there.
    ended: BTreeMap<Option<FleetName>, u64>,
}

/// The fleets of Gateways share one entry, because each Gateway has a new name and most never return.
fn ended_key(name: &FleetName) -> Option<FleetName> {
    name.gateway().is_none().then(|| name.clone())
}

/// What to create for each Gateway that has its own fleet. An entry gets a new allocation whenever it changes.
pub(crate) type DesiredInfrastructure = BTreeMap<NamespacedName, Arc<Infrastructure>>;

/// The set of fleets. Lookups are lock-free; the publisher serializes changes with the report lock.
#[derive(Debug)]
pub struct Fleets {
    current: ArcSwap<Snapshot>,
    /// Parks agents of unknown fleets until the initial sync. They then reconnect.
    unknown: SharedFleet,
    declared: watch::Sender<Arc<Declared>>,
    infrastructure: watch::Sender<DesiredInfrastructure>,
}

impl Fleets {
    /// Creates empty fleets in `epoch`.
    pub(crate) fn new(names: impl IntoIterator<Item = FleetName>, epoch: u64) -> Fleets {
        let current = Snapshot { epoch, fleets: BTreeMap::new(), ended: BTreeMap::new() };
        let unknown = SharedFleet::new(Fleet::new(epoch));
        let (declared, infrastructure) = Default::default();
        let fleets = Fleets { current: ArcSwap::from_pointee(current), unknown, declared, infrastructure };
        names.into_iter().for_each(|name| drop(fleets.create(&name)));
        fleets
    }

    fn change(&self, change: impl FnOnce(&mut Snapshot)) {
        let mut current = Snapshot::clone(&self.current.load());
        change(&mut current);
        self.current.store(Arc::new(current));
    }

    /// Returns a fleet by name.
    pub fn get(&self, name: &FleetName) -> Option<SharedFleet> {
        self.current.load().fleets.get(name).cloned()
    }

    /// Returns all fleets, sorted by name.
    pub(crate) fn all(&self) -> Vec<(FleetName, SharedFleet)> {
        self.current.load().fleets.iter().map(|(name, fleet)| (name.clone(), fleet.clone())).collect()
    }

    /// Returns the placeholder for unknown fleets, or `None` after the initial sync.
    pub(crate) fn unknown(&self) -> Option<SharedFleet> {
        let waits = self.unknown.with(|fleet| !fleet.is_ended());
        waits.then(|| self.unknown.clone())
    }

    /// Completes the initial sync and disconnects the parked agents.
    pub(crate) fn finish_initial_sync(&self) {
        let ends = self.unknown.with(|fleet| {
            let ends = !fleet.is_ended();
            fleet.end();
            ends
        });
        if ends {
            self.unknown.wake();
        }
    }

    /// Subscribes to the fleet declarations, which are empty until the initial sync.
    pub fn declared(&self) -> watch::Receiver<Arc<Declared>> {
        self.declared.subscribe()
    }

    /// Publishes the declared fleets.
    pub fn declare(&self, new: Declared) {
        self.declared.send_if_modified(|old| {
            let changed = **old != new;
            if changed {
                for (name, now) in &new.fleets {
                    if now.workload.is_none() && old.get(name).is_some_and(|before| before.workload.is_some()) {
                        tracing::warn!(fleet = %name, "ProxyFleet deleted; the fleet continues with default settings");
                    }
                }
                *old = Arc::new(new);
            }
            changed
        });
    }

    /// Subscribes to what must be created for Gateways.
    pub(crate) fn infrastructure(&self) -> watch::Receiver<DesiredInfrastructure> {
        self.infrastructure.subscribe()
    }

    pub(crate) fn set_infrastructure(&self, gateway: &NamespacedName, new: Option<&Infrastructure>) {
        self.infrastructure.send_if_modified(|all| {
            if all.get(gateway).map(Arc::as_ref) == new {
                return false;
            }
            match new {
                Some(new) => all.insert(gateway.clone(), Arc::new(new.clone())),
                None => all.remove(gateway),
            };
            true
        });
    }

    /// Returns the current versions of all fleets.
    pub fn targets(&self) -> Vec<Target> {
        let target = |(name, fleet): (FleetName, SharedFleet)| {
            let published = fleet.with(|fleet| fleet.published());
            Target { fleet: name, version: published.version, member_version: published.member_version }
        };
        self.all().into_iter().map(target).collect()
    }

    /// Returns whether the initial sync is complete.
    pub fn is_published(&self) -> bool {
        self.unknown().is_none()
    }

    /// Lists the names, sizes and digests of all published resources, without their bodies.
    pub fn debug_config(&self) -> Value {
        let one = |name: &FleetName, fleet: &Fleet| {
            let resources: Vec<Value> = fleet
                .resources()
                .map(|(key, body)| {
                    json!({
                        "resource": key.to_string(),
                        "bytes": body.len(),
                        "leaf": fleet.tree().get(key).map(|leaf| leaf.to_string()),
                        "generation": fleet.generation_of(key),
                        "secrets": fleet.secrets_of(key).iter().map(Digest::to_string).collect::<Vec<_>>(),
                    })
                })
                .collect();
            let published = fleet.published();
            json!({
                "name": name.to_string(),
                "epoch": published.version.epoch,
                "generation": published.version.generation,
                "root": published.root.to_string(),
                "memberVersion": published.member_version,
                "memberRoot": published.member_root.to_string(),
                "resources": resources,
            })
        };
        let fleets = self.all();
        let fleets: Vec<Value> = fleets.iter().map(|(name, fleet)| fleet.with(|fleet| one(name, fleet))).collect();
        json!({ "fleets": fleets })
    }

    /// Returns the generation in which a resource last changed.
    pub(crate) fn generation_of(&self, fleet: &FleetName, resource: &ResourceId) -> Option<u64> {
        self.get(fleet)?.with(|fleet| fleet.generation_of(&convert::key(resource)))
    }

    /// Returns the member version in which a set last changed.
    pub(crate) fn member_version_of(&self, fleet: &FleetName, set: &str) -> Option<u64> {
        self.get(fleet)?.with(|fleet| Some(fleet.members().get(set)?.version()))
    }

    /// Returns the current epoch.
    pub fn epoch(&self) -> u64 {
        self.current.load().epoch
    }

    /// Moves all fleets to `epoch` if it is higher than the current one.
    pub(crate) fn raise_epoch(&self, epoch: u64) {
        if epoch <= self.epoch() {
            return;
        }
        self.change(|current| {
            current.epoch = epoch;
            current.ended.clear();
        });
        for fleet in self.current.load().fleets.values() {
            fleet.raise_epoch(epoch);
        }
    }

    /// Adds an empty fleet in the current epoch.
    pub(crate) fn create(&self, name: &FleetName) -> SharedFleet {
        let current = self.current.load();
        let generation = current.ended.get(&ended_key(name)).copied().unwrap_or(0);
        let fleet = SharedFleet::new(Fleet::new(current.epoch).after_generation(generation));
        self.change(|current| drop(current.fleets.insert(name.clone(), fleet.clone())));
        fleet
    }

    /// Removes a fleet and returns whether it existed. Its agents are disconnected and keep their configuration.
    pub(crate) fn remove(&self, name: &FleetName) -> bool {
        let Some(fleet) = self.get(name) else { return false };
        let version = fleet.with(|fleet| {
            fleet.end();
            fleet.version()
        });
        self.change(|current| {
            current.fleets.remove(name);
            let ended = current.ended.entry(ended_key(name)).or_default();
            *ended = version.generation.max(*ended);
        });
        fleet.wake();
        true
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use push::Version;
    use push::fleet::{FleetChange, Item};

    fn publish(fleet: &SharedFleet, body: &'static str) -> Version {
        let item = Item { key: proxy_api::Key::new("listener", "tcp/80"), body: body.into(), secrets: Vec::new() };
        fleet.publish(FleetChange { puts: vec![item], ..FleetChange::default() }).version
    }

    #[test]
    fn a_recreated_fleet_continues_from_its_last_generation() {
        let name = FleetName::new("edge", "one");
        let fleets = Fleets::new([name.clone()], 7);
        let first = fleets.get(&name).unwrap();
        publish(&first, "{}");
        assert_eq!(publish(&first, "{\"a\":1}"), Version::new(7, 2));
        assert!(fleets.remove(&name) && !fleets.remove(&name));
        assert!(fleets.get(&name).is_none() && first.with(|fleet| fleet.is_ended()));
        let second = fleets.create(&name);
        assert_eq!(publish(&second, "{}"), Version::new(7, 3), "its agents take nothing older than they have");
        fleets.remove(&name);
        fleets.raise_epoch(8);
        assert_eq!(publish(&fleets.create(&name), "{}"), Version::new(8, 1), "generations restart in a new epoch");
    }

    #[test]
    fn deleted_gateways_need_constant_memory_and_their_generations_never_decrease() {
        let fleets = Fleets::new([], 1);
        let name = |uid: u32| FleetName::of_gateway(&NamespacedName::new("team", "web"), &uid.to_string());
        let [first, _] = [0, 1].map(|uid| fleets.create(&name(uid)));
        let last = publish(&first, "{}");
        assert!(fleets.remove(&name(0)) && fleets.remove(&name(1)));
        assert_eq!(fleets.current.load().ended.len(), 1);
        assert!(publish(&fleets.create(&name(0)), "{}") > last);
    }

    #[test]
    fn a_new_fleet_starts_in_the_current_epoch() {
        let fleets = Fleets::new([FleetName::new("edge", "one")], 0);
        fleets.raise_epoch(3);
        fleets.raise_epoch(2);
        assert_eq!(fleets.epoch(), 3);
        assert_eq!(fleets.create(&FleetName::new("edge", "two")).with(|fleet| fleet.epoch()), 3);
        assert!(fleets.all().iter().all(|(_, fleet)| fleet.with(|fleet| fleet.epoch()) == 3));
    }

    #[test]
    fn the_full_syncs_of_one_fleet_do_not_delay_those_of_another() {
        let names = ["a", "b"].map(|name| FleetName::new("scalws", name));
        let fleets = Fleets::new(names.clone(), 1);
        let [a, b] = names.map(|name| fleets.get(&name).unwrap().with(|fleet| Arc::clone(fleet.full_sync_limit())));
        let taken: Vec<_> = std::iter::from_fn(|| a.try_acquire(true)).collect();
        assert!(!taken.is_empty());
        assert!(b.try_acquire(true).is_some());
    }
}
