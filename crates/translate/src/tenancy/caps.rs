//! Caps limit the hosts, routes, pools and ConfigMap bytes of one namespace in a fleet (ADR 0060).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::Domain;

use crate::cluster::FleetName;
use crate::collections::SmallSet;
use crate::objects::{Caps, NamespacedName, ObjectId, Tenancy};

/// A namespace in a fleet.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Tenant {
    pub(crate) fleet: FleetName,
    pub(crate) namespace: Arc<str>,
}

/// Returns the caps that apply to a namespace.
pub(crate) fn of(tenancy: &Tenancy, namespace: &str) -> Caps {
    *tenancy.namespace_caps.get(namespace).unwrap_or(&tenancy.caps)
}

/// What one object counts against the caps.
#[derive(Clone, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) hosts: SmallSet<Domain>,
    pub(crate) routes: usize,
    pub(crate) pools: SmallSet<String>,
    pub(crate) config_maps: SmallSet<NamespacedName>,
}

/// The name and value of the first cap that an object would exceed.
pub(crate) type Exceeded = (&'static str, u32);

/// The size of each ConfigMap in bytes.
pub(crate) type Sizes = BTreeMap<NamespacedName, usize>;

/// Sorts objects oldest first. Among those of the same age, Ingresses come first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Age {
    created: i64,
    is_route: bool,
    id: ObjectId,
}

impl Age {
    pub(crate) fn new(created: i64, id: ObjectId) -> Age {
        Age { created, is_route: id.kind() != "Ingress", id }
    }
}

/// Counts the objects that use each key. Returns the keys that gained their first user or lost their last.
fn count<'a, K: Ord + Clone>(counts: &mut BTreeMap<K, u32>, keys: &'a SmallSet<K>, add: bool) -> Vec<&'a K> {
    let is_first_or_last = |key: &&K| {
        let users = counts.entry((*key).clone()).or_default();
        *users = if add { *users + 1 } else { users.saturating_sub(1) };
        if add { *users == 1 } else { *users == 0 && counts.remove(*key).is_some() }
    };
    keys.keys().filter(is_first_or_last).collect()
}

/// The usage of several objects together.
#[derive(Clone, Debug, Default)]
struct Totals {
    hosts: BTreeMap<Domain, u32>,
    routes: usize,
    pools: BTreeMap<String, u32>,
    config_maps: BTreeMap<NamespacedName, u32>,
    sizes: Sizes,
    /// The sum of the `sizes` of `config_maps`.
    bytes: usize,
}

impl Totals {
    fn count(&mut self, usage: &Usage, add: bool) {
        count(&mut self.hosts, &usage.hosts, add);
        count(&mut self.pools, &usage.pools, add);
        let maps = count(&mut self.config_maps, &usage.config_maps, add);
        let bytes: usize = maps.into_iter().filter_map(|name| self.sizes.get(name)).sum();
        for (total, own) in [(&mut self.routes, usage.routes), (&mut self.bytes, bytes)] {
            *total = if add { *total + own } else { *total - own };
        }
    }

    fn exceeded(&self, caps: Caps) -> Option<Exceeded> {
        let totals = [
            ("hosts", caps.hosts, self.hosts.len()),
            ("routes", caps.routes, self.routes),
            ("pools", caps.pools, self.pools.len()),
            ("configMapBytes", caps.config_map_bytes, self.bytes),
        ];
        totals.into_iter().find(|(_, cap, total)| *cap > 0 && *total > *cap as usize).map(|(name, cap, _)| (name, cap))
    }
}

/// Admits the objects of one tenant oldest first, skipping those that do not fit.
///
/// Totals only grow with more objects, so if the oldest ones fit together, each of them is admitted. Only the objects
/// from the first rejected one on must be checked in order, and a namespace within its caps has none.
#[derive(Clone, Debug, Default)]
pub(crate) struct Admission {
    /// The oldest objects, whose usage is in `totals`.
    oldest: BTreeMap<Age, Usage>,
    totals: Totals,
    /// All newer objects, with their last result.
    newer: BTreeMap<Age, (Usage, Option<Exceeded>)>,
    /// The objects whose result has not been returned yet.
    unreported: BTreeSet<Age>,
    /// The number of objects that name each ConfigMap.
    config_maps: BTreeMap<NamespacedName, u32>,
}

impl Admission {
    /// Adds an object that is not present.
    pub(crate) fn insert(&mut self, age: Age, usage: Usage) {
        count(&mut self.config_maps, &usage.config_maps, true);
        self.unreported.insert(age.clone());
        if self.oldest.last_key_value().is_some_and(|(last, _)| age < *last) {
            self.totals.count(&usage, true);
            self.oldest.insert(age, usage);
        } else {
            self.newer.insert(age, (usage, None));
        }
    }

    pub(crate) fn remove(&mut self, age: &Age) {
        let counted = self.oldest.remove(age).inspect(|usage| self.totals.count(usage, false));
        let Some(usage) = counted.or_else(|| Some(self.newer.remove(age)?.0)) else { return };
        count(&mut self.config_maps, &usage.config_maps, false);
        self.unreported.remove(age);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.oldest.is_empty() && self.newer.is_empty()
    }

    /// Returns the ConfigMaps that the objects name.
    pub(crate) fn config_maps(&self) -> impl Iterator<Item = &NamespacedName> {
        self.config_maps.keys()
    }

    /// Returns the results that are new or have changed, and the number of objects that were checked.
    pub(crate) fn decide(&mut self, caps: Caps, sizes: Sizes) -> (Vec<(ObjectId, Option<Exceeded>)>, usize) {
        let totals = &mut self.totals;
        totals.bytes = totals.config_maps.keys().filter_map(|name| sizes.get(name)).sum();
        totals.sizes = sizes;
        while totals.exceeded(caps).is_some()
            && let Some((age, usage)) = self.oldest.pop_last()
        {
            totals.count(&usage, false);
            self.newer.insert(age, (usage, None));
        }
        let checked = self.newer.len();
        for (age, (usage, result)) in &mut self.newer {
            totals.count(usage, true);
            let exceeded = totals.exceeded(caps).inspect(|_| totals.count(usage, false));
            if std::mem::replace(result, exceeded) != exceeded {
                self.unreported.insert(age.clone());
            }
        }
        while let Some(first) = self.newer.first_entry().filter(|first| first.get().1.is_none()) {
            let (age, (usage, _)) = first.remove_entry();
            self.oldest.insert(age, usage);
        }
        let admitted = self.newer.values().filter(|(_, result)| result.is_none());
        admitted.for_each(|(usage, _)| totals.count(usage, false));
        let result = |age: Age| (age.id.clone(), self.newer.get(&age).and_then(|(_, result)| *result));
        (std::mem::take(&mut self.unreported).into_iter().map(result).collect(), checked)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn name(number: u8) -> NamespacedName {
        NamespacedName::new("n", number.to_string())
    }

    /// Checks each object in order against the union of those admitted before it.
    fn one_by_one(objects: &BTreeMap<Age, Usage>, caps: Caps, sizes: &Sizes) -> BTreeMap<ObjectId, Option<Exceeded>> {
        let mut admitted: Vec<&Usage> = Vec::new();
        let results = objects.iter().map(|(age, usage)| {
            let all = || admitted.iter().chain([&usage]);
            let maps: BTreeSet<_> = all().flat_map(|one| one.config_maps.keys()).collect();
            let totals = [
                ("hosts", caps.hosts, all().flat_map(|one| one.hosts.keys()).collect::<BTreeSet<_>>().len()),
                ("routes", caps.routes, all().map(|one| one.routes).sum()),
                ("pools", caps.pools, all().flat_map(|one| one.pools.keys()).collect::<BTreeSet<_>>().len()),
                ("configMapBytes", caps.config_map_bytes, maps.into_iter().map(|name| sizes[name]).sum()),
            ];
            let exceeded = totals.into_iter().find(|(_, cap, total)| *cap > 0 && *total > *cap as usize);
            admitted.extend(exceeded.is_none().then_some(usage));
            (age.id.clone(), exceeded.map(|(name, cap, _)| (name, cap)))
        });
        results.collect()
    }

    fn usage() -> impl Strategy<Value = Usage> {
        let some = || prop::collection::vec(0..6u8, 0..3);
        (some(), 0..4usize, some(), some()).prop_map(|(hosts, routes, pools, maps)| Usage {
            hosts: hosts.into_iter().map(|host| (format!("h{host}").parse().unwrap(), ())).collect(),
            routes,
            pools: pools.into_iter().map(|pool| (pool.to_string(), ())).collect(),
            config_maps: maps.into_iter().map(|map| (name(map), ())).collect(),
        })
    }

    proptest! {
        #[test]
        fn admits_the_same_objects_as_checking_each_in_order(
            steps in prop::collection::vec(
                (prop::collection::vec((0..10u8, prop::option::of(usage())), 0..4), any::<[u8; 4]>(), any::<[u8; 6]>()),
                1..20,
            ),
        ) {
            let (mut admission, mut objects, mut results) = (Admission::default(), BTreeMap::new(), BTreeMap::new());
            for (changes, caps, sizes) in steps {
                for (number, usage) in changes {
                    let kind = if number < 5 { "HTTPRoute" } else { "Ingress" };
                    let age = Age::new(i64::from(number % 3), ObjectId::new(kind, name(number)));
                    admission.remove(&age);
                    objects.remove(&age);
                    results.remove(&age.id);
                    if let Some(usage) = usage {
                        admission.insert(age.clone(), usage.clone());
                        objects.insert(age, usage);
                    }
                }
                let [hosts, routes, pools, config_map_bytes] = caps.map(|cap| u32::from(cap % 9));
                let caps = Caps { hosts, routes, pools, config_map_bytes, ..Caps::default() };
                let all: Sizes = (0..).zip(sizes).map(|(map, size)| (name(map), usize::from(size % 4))).collect();
                let named = admission.config_maps().map(|name| (name.clone(), all[name])).collect();
                results.extend(admission.decide(caps, named).0);
                prop_assert_eq!(&results, &one_by_one(&objects, caps, &all));
            }
        }
    }
}
