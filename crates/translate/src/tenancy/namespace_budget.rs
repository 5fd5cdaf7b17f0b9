//! The budget of a namespace decides which of its objects a fleet serves (ADR 0016).

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use super::cost::Usage;
use super::refusal::{Allowance, Limit, Refusal};
use crate::collections::Table;
use crate::objects::{ObjectId, ObjectKind};
use crate::owner_table::{OwnerTable, RowId};

/// The number of refused objects that are told the exact excess. It changes with every older object, and each change
/// rebuilds the output of those that report it.
const EXCESSES_MAX: usize = 16;

/// Sorts objects oldest first. Among those of the same age, Gateways and ListenerSets come first, then Ingresses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Age {
    created: i64,
    rank: u8,
    pub(crate) id: ObjectId,
}

impl Age {
    pub(crate) fn new(created: i64, id: ObjectId) -> Age {
        let rank = match id.kind() {
            ObjectKind::Gateway | ObjectKind::ListenerSet => 0,
            ObjectKind::Ingress => 1,
            _ => 2,
        };
        Age { created, rank, id }
    }
}

/// The limits of a namespace, in bytes.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// Its own budget for objects.
    pub(crate) budget: u64,
    /// What the fleet has room for of its objects.
    pub(crate) share: u64,
    /// The budget of the fleet, for messages.
    pub(crate) fleet: u64,
}

/// Returns the limit for data. It is separate, so that a namespace that is full of objects can still scale up.
fn data_limit(budget: u64) -> u64 {
    budget / 2
}

/// Data that objects refer to.
#[derive(Clone, Debug, Default)]
struct Reference {
    bytes: u64,
    users: u32,
    /// The users that are in [`Totals::objects`].
    served_users: u32,
}

/// The cost of a set of served objects.
#[derive(Clone, Debug, Default)]
struct Totals {
    objects: u64,
    data: u64,
    /// The references of all objects, served or not.
    references: Table<ObjectId, Reference>,
}

impl Totals {
    fn add(&mut self, usage: &Usage) {
        self.objects += usage.bytes;
        for id in &usage.references {
            let Some(reference) = self.references.get_mut(id) else { continue };
            reference.served_users += 1;
            if reference.served_users == 1 {
                self.data += reference.bytes;
            }
        }
    }

    fn subtract(&mut self, usage: &Usage) {
        self.objects -= usage.bytes;
        for id in &usage.references {
            let Some(reference) = self.references.get_mut(id) else { continue };
            reference.served_users -= 1;
            if reference.served_users == 0 {
                self.data -= reference.bytes;
            }
        }
    }

    /// Returns the first limit that is exceeded, and by how much.
    fn excess(&self, Limits { budget, share, fleet }: Limits) -> Option<(Limit, u64)> {
        let excesses = [
            (Limit::Objects(budget), self.objects.saturating_sub(budget)),
            (Limit::Data(data_limit(budget)), self.data.saturating_sub(data_limit(budget))),
            (Limit::Fleet(fleet), self.objects.saturating_sub(share)),
        ];
        excesses.into_iter().find(|(_, excess)| *excess > 0)
    }
}

/// Admits the objects of one namespace oldest first, skipping those that do not fit.
///
/// Totals only grow with more objects, so if the oldest ones fit together, each of them is admitted. Only the objects
/// from the first refused one on must be checked in order, and a namespace within its budget has none.
#[derive(Clone, Debug, Default)]
pub(crate) struct NamespaceBudget {
    /// The oldest objects, whose usage is in `totals`.
    oldest: BTreeMap<Age, Usage>,
    totals: Totals,
    /// All newer objects, with their last result.
    newer: BTreeMap<Age, (Usage, Option<Refusal>)>,
    /// The cost of all objects, served or not.
    all_objects: u64,
    /// The cost of all their data.
    all_data: u64,
    /// The cost of the objects that the last [`NamespaceBudget::decide`] admitted.
    ///
    /// It does not fall while objects wait for the fleet, so that reverting an edit restores those that it displaced.
    pub(crate) room_for_objects: u64,
    /// The same with their data.
    pub(crate) room: u64,
}

impl NamespaceBudget {
    /// Adds an object that is not present. `data` gives the cost behind a reference.
    pub(crate) fn insert(&mut self, age: Age, mut usage: Usage, data: &dyn Fn(&ObjectId) -> u64) {
        self.all_objects += usage.bytes;
        for id in &mut usage.references {
            match self.totals.references.key(id) {
                // One copy of the name is enough.
                Some(known) => id.clone_from(known),
                None => {
                    let bytes = data(id);
                    self.all_data += bytes;
                    self.totals.references.insert(id.clone(), Reference { bytes, ..Reference::default() });
                }
            }
            self.totals.references.or_default(id).users += 1;
        }
        if self.oldest.last_key_value().is_some_and(|(last, _)| age < *last) {
            self.totals.add(&usage);
            self.oldest.insert(age, usage);
        } else {
            self.newer.insert(age, (usage, None));
        }
    }

    /// Removes an object, and returns its cost if it was served.
    pub(crate) fn remove(&mut self, age: &Age) -> Option<u64> {
        let (usage, refusal) = match self.oldest.remove(age) {
            Some(usage) => {
                self.totals.subtract(&usage);
                (usage, None)
            }
            None => self.newer.remove(age)?,
        };
        self.all_objects -= usage.bytes;
        for id in &usage.references {
            let Some(reference) = self.totals.references.get_mut(id) else { continue };
            reference.users -= 1;
            if reference.users == 0 {
                self.all_data -= reference.bytes;
                self.totals.references.remove(id);
            }
        }
        refusal.is_none().then_some(usage.bytes)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.oldest.is_empty() && self.newer.is_empty()
    }

    pub(crate) fn refers_to(&self, id: &ObjectId) -> bool {
        self.totals.references.contains_key(id)
    }

    /// Sets the cost behind a reference. Returns whether it changed.
    pub(crate) fn resize(&mut self, id: &ObjectId, bytes: u64) -> bool {
        let Some(reference) = self.totals.references.get_mut(id) else { return false };
        let old = std::mem::replace(&mut reference.bytes, bytes);
        self.all_data = self.all_data - old + bytes;
        if reference.served_users > 0 {
            self.totals.data = self.totals.data - old + bytes;
        }
        old != bytes
    }

    /// Returns the cost of all objects and their data, served or not.
    pub(crate) fn demand(&self) -> u64 {
        self.all_objects + self.all_data
    }

    /// Returns what all objects or all their data ask of a budget, whichever is more, in percent.
    pub(crate) fn percent_of(&self, budget: u64) -> u64 {
        (100 * self.all_objects / budget.max(1)).max(100 * self.all_data / data_limit(budget).max(1))
    }

    /// Returns the result of the last [`NamespaceBudget::decide`] for an object.
    pub(crate) fn refusal(&self, age: &Age) -> Option<&Refusal> {
        self.newer.get(age)?.1.as_ref()
    }

    /// Returns whether an object is refused only for lack of room in the fleet.
    pub(crate) fn waits_for_fleet(&self) -> bool {
        self.newer.values().any(|(_, result)| matches!(result, Some(Refusal { limit: Limit::Fleet(_), .. })))
    }

    /// Adds the objects whose result changes to `changed`. Returns the number of objects that were checked.
    pub(crate) fn decide(&mut self, limits: Limits, owners: &OwnerTable, changed: &mut BTreeSet<Age>) -> usize {
        while self.totals.excess(limits).is_some()
            && let Some((age, usage)) = self.oldest.pop_last()
        {
            self.totals.subtract(&usage);
            self.newer.insert(age, (usage, None));
        }

        let mut excesses = Vec::new();
        for (usage, _) in self.newer.values() {
            self.totals.add(usage);
            let excess = self.totals.excess(limits);
            if excess.is_some() {
                self.totals.subtract(usage);
            }
            excesses.push(excess);
        }

        let refusals = self.refusals(&excesses, limits.budget, owners);
        for ((age, (_, result)), refusal) in self.newer.iter_mut().zip(refusals) {
            if *result != refusal {
                *result = refusal;
                changed.insert(age.clone());
            }
        }

        let kept = if self.waits_for_fleet() { self.room_for_objects } else { 0 };
        self.room_for_objects = self.totals.objects.max(kept);
        self.room = self.room_for_objects + self.totals.data;

        // `totals` must again hold only the objects before the first refused one.
        while let Some(first) = self.newer.first_entry().filter(|first| first.get().1.is_none()) {
            let (age, (usage, _)) = first.remove_entry();
            self.oldest.insert(age, usage);
        }
        for (usage, _) in self.newer.values().filter(|(_, result)| result.is_none()) {
            self.totals.subtract(usage);
        }
        excesses.len()
    }

    /// Returns the result for each object in `newer`, given the limit that it exceeds.
    fn refusals(&self, excesses: &[Option<(Limit, u64)>], budget: u64, owners: &OwnerTable) -> Vec<Option<Refusal>> {
        let newer = || self.newer.values().map(|(usage, _)| usage).zip(excesses);
        // The table lacks the hosts that are first claimed in this step.
        let served_hosts = LazyCell::new(|| {
            let admitted = newer().filter(|(_, excess)| excess.is_none()).map(|(usage, _)| usage);
            let hosts = self.oldest.values().chain(admitted).flat_map(|usage| &usage.hosts);
            hosts.filter_map(|host| host.row).collect::<BTreeSet<_>>()
        });
        let is_in_use = |id: RowId| owners.get(id).is_some_and(|row| !row.is_released) || served_hosts.contains(&id);

        let mut allowance = Allowance::new(budget);
        let mut count = 0;
        let refusals = newer().map(|(usage, excess)| {
            let (limit, excess) = (*excess)?;
            count += 1;
            let is_reported = count <= EXCESSES_MAX && !matches!(limit, Limit::Fleet(_));
            let excess = is_reported.then_some(excess.next_multiple_of(1 << 10));
            Some(Refusal { limit, bytes: usage.bytes, excess, kept: allowance.take(usage, is_in_use) })
        });
        refusals.collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::objects::NamespacedName;
    use crate::tenancy::refusal::Kept;

    /// Large enough for a few objects to exceed the allowance for refused ones.
    const UNIT: u64 = 16 << 20;

    fn id(kind: ObjectKind, number: u8) -> ObjectId {
        ObjectId::new(kind, NamespacedName::new("n", number.to_string()))
    }

    /// Checks each object in order against those before it. A refused object has whether it keeps its paths.
    fn one_by_one(
        objects: &BTreeMap<Age, Usage>,
        budget: u64,
        sizes: &BTreeMap<ObjectId, u64>,
    ) -> BTreeMap<Age, Option<bool>> {
        let mut served: Vec<&Usage> = Vec::new();
        let mut refused = 0;
        let results = objects.iter().map(|(age, usage)| {
            let all = || served.iter().chain([&usage]);
            let references: BTreeSet<_> = all().flat_map(|one| &one.references).collect();
            let keeps_paths = refused == 0 || refused < budget / 4;
            let fits = all().map(|one| one.bytes).sum::<u64>() <= budget
                && references.into_iter().map(|id| sizes[id]).sum::<u64>() <= budget / 2;
            refused += if fits { 0 } else { usage.refused_bytes };
            served.extend(fits.then_some(usage));
            (age.clone(), (!fits).then_some(keeps_paths))
        });
        results.collect()
    }

    fn usage() -> impl Strategy<Value = Usage> {
        (1..5u64, prop::collection::btree_set(0..6u8, 0..3)).prop_map(|(units, references)| Usage {
            bytes: units * UNIT,
            refused_bytes: units * UNIT / 2,
            hosts: Box::default(),
            references: references.into_iter().map(|number| id(ObjectKind::Secret, number)).collect(),
        })
    }

    proptest! {
        #[test]
        fn admits_the_same_objects_as_checking_each_in_order(
            steps in prop::collection::vec(
                (prop::collection::vec((0..10u8, prop::option::of(usage())), 0..4), 0..14u64, any::<[u8; 6]>()),
                1..20,
            ),
        ) {
            let mut namespace = NamespaceBudget::default();
            let mut objects = BTreeMap::new();
            let mut results = BTreeMap::new();
            for (changes, budget, sizes) in steps {
                let sizes = (0..).zip(sizes).map(|(number, size)| (id(ObjectKind::Secret, number), u64::from(size % 4) * UNIT));
                let sizes: BTreeMap<_, _> = sizes.collect();
                for (id, bytes) in &sizes {
                    namespace.resize(id, *bytes);
                }
                let mut changed = BTreeSet::new();
                for (number, usage) in changes {
                    let age = Age::new(i64::from(number % 3), id(if number < 5 { ObjectKind::HttpRoute } else { ObjectKind::Ingress }, number));
                    namespace.remove(&age);
                    objects.remove(&age);
                    results.remove(&age);
                    changed.remove(&age);
                    if let Some(usage) = usage {
                        namespace.insert(age.clone(), usage.clone(), &|id| sizes[id]);
                        objects.insert(age.clone(), usage);
                        changed.insert(age);
                    }
                }
                let limits = Limits { budget: budget * UNIT, share: u64::MAX, fleet: 0 };
                namespace.decide(limits, &OwnerTable::default(), &mut changed);
                for age in changed {
                    results.insert(age.clone(), namespace.refusal(&age).map(|refusal| refusal.kept == Kept::Paths));
                }
                prop_assert_eq!(&results, &one_by_one(&objects, budget * UNIT, &sizes));
            }
        }
    }
}
