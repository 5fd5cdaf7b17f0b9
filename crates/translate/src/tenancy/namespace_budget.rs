//! The budget of a namespace decides which of its objects a fleet serves (ADR 0016).

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use super::cost::Usage;
use super::limits::{Excess, Limits, Reference, Totals, Wait, data_limit};
use super::refusal::{Allowance, Limit, Refusal};
use crate::collections::ChunkedMap;
use crate::fleet_shares::Share;
use crate::objects::{ObjectId, ObjectKind};
use crate::owner_table::{OwnerTable, RowId};

/// The number of refused objects that are told the exact excess. It changes with every older object, and each change
/// rebuilds the output of those that report it.
const EXCESSES_MAX: usize = 16;

const SHARED_DATA_RANK: u8 = 3;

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

    /// Shared data is sorted by its kind and name.
    pub(super) fn of_shared_data(id: ObjectId) -> Age {
        Age { created: 0, rank: SHARED_DATA_RANK, id }
    }

    pub(super) fn is_shared_data(&self) -> bool {
        self.rank == SHARED_DATA_RANK
    }

    /// Returns the name of the object in a [`Share`].
    fn stored_name(&self) -> String {
        format!("{}/{}", self.id.kind(), self.id.key().name)
    }
}

/// Serves the objects of one namespace that the fleet has admitted, oldest first, skipping those that do not fit.
///
/// Totals only grow with more objects, so if the oldest ones fit together, each of them is served. Only the objects
/// from the first refused one on must be checked in order, and a namespace within its budget has none.
///
/// An object that waits for the fleet comes after all of them, whatever its age. Otherwise another namespace could make
/// it displace a served object, by freeing room.
#[derive(Clone, Debug, Default)]
pub(crate) struct NamespaceBudget {
    /// The oldest admitted objects, whose usage is in `totals`.
    oldest: ChunkedMap<Age, Usage>,
    totals: Totals,
    /// All newer admitted objects.
    newer: BTreeMap<Age, Usage>,
    waiting: BTreeMap<Age, (Usage, Wait)>,
    refusals: BTreeMap<Age, Refusal>,
    /// The cost of all objects, served or not.
    all_objects: u64,
    /// The cost of all their data.
    all_data: u64,
    served_objects: u64,
    served_data: u64,
    /// The room that is kept for data, so that endpoints can disappear and return. It falls only with `has_shrunk`.
    data_peak: u64,
    /// Whether an admitted object was removed or made smaller since the last [`NamespaceBudget::decide`].
    has_shrunk: bool,
    pub(super) share: u64,
}

impl NamespaceBudget {
    /// Adds, replaces or removes an object, and returns its old usage. `data` gives the cost behind a reference.
    pub(super) fn replace(&mut self, age: Age, new: Option<Usage>, data: &dyn Fn(&ObjectId) -> u64) -> Option<Usage> {
        let was_refused = self.refusals.remove(&age).is_some();
        let old = self.take(&age);
        if let Some((old, wait)) = &old {
            self.has_shrunk |= wait.is_none() && new.as_ref().is_none_or(|new| new.bytes < old.bytes);
            self.remove_demand(old);
        }

        if let Some(mut new) = new {
            let wait = match &old {
                None => Some(self.first_wait(&age, &new)),
                // The owner of a Gateway must close no object that does not depend on that Gateway.
                Some((old, None)) if !was_refused && new.has_grown_by_listeners(old) => Some(Wait::Displaced),
                Some((_, wait)) => *wait,
            };
            self.add_demand(&mut new, data);
            self.put(age, new, wait);
        }
        old.map(|(usage, _)| usage)
    }

    /// Returns the state of a new object.
    fn first_wait(&self, age: &Age, usage: &Usage) -> Wait {
        // Shared data has no age that could give it precedence over what is served.
        if age.is_shared_data() {
            return Wait::New;
        }
        // A served namespace must be able to renew its certificates in a full fleet.
        if usage.is_solver && self.served_objects > 0 { Wait::Displaced } else { Wait::Unchecked }
    }

    fn add_demand(&mut self, usage: &mut Usage, data: &dyn Fn(&ObjectId) -> u64) {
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
    }

    fn remove_demand(&mut self, usage: &Usage) {
        self.all_objects -= usage.bytes;
        for id in &usage.references {
            let Some(reference) = self.totals.references.get_mut(id) else { continue };
            reference.users -= 1;
            if reference.users == 0 {
                self.all_data -= reference.bytes;
                self.totals.references.remove(id);
            }
        }
    }

    /// Adds an object to the waiting ones, or to the admitted ones if there is no `wait`.
    fn put(&mut self, age: Age, usage: Usage, wait: Option<Wait>) {
        if let Some(wait) = wait {
            self.waiting.insert(age, (usage, wait));
        } else if self.oldest.keys().next_back().is_some_and(|last| age < *last) {
            self.totals.add(&usage);
            self.oldest.insert_new(age, usage);
        } else {
            self.newer.insert(age, usage);
        }
    }

    /// Undoes [`NamespaceBudget::put`].
    fn take(&mut self, age: &Age) -> Option<(Usage, Option<Wait>)> {
        if let Some(usage) = self.oldest.remove(age) {
            self.totals.subtract(&usage);
            return Some((usage, None));
        }
        if let Some(usage) = self.newer.remove(age) {
            return Some((usage, None));
        }
        self.waiting.remove(age).map(|(usage, wait)| (usage, Some(wait)))
    }

    fn set_wait(&mut self, age: Age, wait: Option<Wait>) {
        if let Some((usage, _)) = self.take(&age) {
            self.put(age, usage, wait);
        }
    }

    /// Returns what a controller needs to make the same decisions.
    pub(crate) fn to_share(&self) -> Share {
        let mut share = Share { bytes: self.share, data: self.data_peak, ..Share::default() };
        for (age, (_, wait)) in &self.waiting {
            let names = if *wait == Wait::Displaced { &mut share.displaced } else { &mut share.new };
            names.push(age.stored_name());
        }
        share
    }

    /// Takes over a share, and admits all objects that it does not list.
    pub(super) fn restore(&mut self, share: &Share) {
        self.share = share.bytes;
        self.data_peak = share.data;
        for (age, (usage, _)) in std::mem::take(&mut self.waiting) {
            self.put(age, usage, None);
        }

        for (names, wait) in [(&share.displaced, Wait::Displaced), (&share.new, Wait::New)] {
            if names.is_empty() {
                continue;
            }
            let names = BTreeSet::from_iter(names);
            let listed = self.oldest.keys().chain(self.newer.keys()).filter(|age| names.contains(&age.stored_name()));
            for age in Vec::from_iter(listed.cloned()) {
                self.set_wait(age, Some(wait));
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.oldest.is_empty() && self.newer.is_empty() && self.waiting.is_empty()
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

    /// Returns the cost of the served objects and their data.
    pub(super) fn served(&self) -> u64 {
        self.served_objects + self.served_data
    }

    pub(crate) fn served_objects(&self) -> u64 {
        self.served_objects
    }

    pub(super) fn data_peak(&self) -> u64 {
        self.data_peak
    }

    /// Returns the result of the last [`NamespaceBudget::decide`] for an object.
    pub(crate) fn refusal(&self, age: &Age) -> Option<&Refusal> {
        self.refusals.get(age)
    }

    /// Returns the usage of an object that does not wait.
    pub(super) fn admitted(&self, age: &Age) -> Option<&Usage> {
        self.oldest.get(age).or_else(|| self.newer.get(age))
    }

    /// Returns the admitted objects that have any of the references.
    pub(super) fn users_of(&self, ids: &BTreeSet<ObjectId>) -> impl Iterator<Item = &Age> {
        let objects = self.oldest.iter().chain(&self.newer);
        objects.filter(move |(_, usage)| usage.references.iter().any(|id| ids.contains(id))).map(|(age, _)| age)
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(super) fn has_displaced(&self) -> bool {
        self.waiting.values().any(|(_, wait)| *wait == Wait::Displaced)
    }

    /// Adds the objects whose result changes to `changed`. Returns the number of objects that were checked.
    pub(super) fn decide(&mut self, limits: Limits, owners: &OwnerTable, changed: &mut BTreeSet<Age>) -> usize {
        if std::mem::take(&mut self.has_shrunk) {
            self.data_peak = 0;
        }

        let mut excesses = self.check_admitted(limits);
        let (admitted, unused) = self.check_waiting(limits);
        if !admitted.is_empty() {
            self.count_only_oldest(&excesses);
            for age in admitted {
                self.set_wait(age, None);
            }
            excesses = self.check_admitted(limits);
        }
        let checked = self.newer.len() + self.waiting.len();

        self.served_objects = self.totals.objects;
        self.served_data = self.totals.data;
        self.data_peak = (self.totals.data + unused).min(data_limit(limits.budget));

        let refusals = self.refusals(&excesses, limits, owners);
        changed.extend(self.refusals.keys().filter(|age| !refusals.contains_key(age)).cloned());
        changed.extend(refusals.keys().filter(|age| self.refusals.get(age) != refusals.get(age)).cloned());
        self.refusals = refusals;

        self.count_only_oldest(&excesses);
        checked
    }

    /// Makes `totals` the cost of all served objects. Those that the fleet has no room for begin to wait. Returns those
    /// that exceed the namespace's budget.
    fn check_admitted(&mut self, limits: Limits) -> BTreeMap<Age, Excess> {
        while self.totals.excess(limits, limits.room.served).is_some()
            && let Some((age, usage)) = self.oldest.pop_last()
        {
            self.totals.subtract(&usage);
            self.newer.insert(age, usage);
        }

        let mut excesses = Vec::new();
        let mut without_room = Vec::new();
        for (age, usage) in &self.newer {
            match self.totals.try_add(usage, limits, limits.room.served) {
                Ok(()) => {}
                Err((Limit::Fleet(_), _)) => without_room.push(age.clone()),
                Err(excess) => excesses.push((age.clone(), excess)),
            }
        }
        for age in without_room {
            self.set_wait(age, Some(limits.room.otherwise));
        }
        excesses.into_iter().collect()
    }

    /// Returns the waiting objects that the fleet admits beside the served ones, and the unused room for data.
    fn check_waiting(&mut self, limits: Limits) -> (Vec<Age>, u64) {
        let mut admitted = Vec::new();
        let mut room_for_new = limits.room.new;
        for (age, (usage, _)) in self.waiting.iter().filter(|(_, (_, wait))| *wait == Wait::Displaced) {
            match self.totals.try_add(usage, limits, limits.room.displaced) {
                Ok(()) => admitted.push(age.clone()),
                // No new object may take its place.
                Err(_) => room_for_new = 0,
            }
        }

        // Shared data that costs nothing always fits.
        let unused = self.data_peak.saturating_sub(self.totals.data);
        let total = room_for_new.saturating_sub(unused).max(self.totals.objects + self.totals.data);
        let mut over_budget = Vec::new();
        for (age, (usage, wait)) in self.waiting.iter_mut().filter(|(_, (_, wait))| *wait != Wait::Displaced) {
            let is_unchecked = std::mem::replace(wait, Wait::New) == Wait::Unchecked;
            let limits = if age.is_shared_data() { limits.for_first_use(self.totals.data) } else { limits };
            match self.totals.try_add(usage, limits, total) {
                Ok(()) => admitted.push(age.clone()),
                // Within the namespace's budget, age decides and not the order of arrival.
                Err((Limit::Objects(_) | Limit::Data(_), _)) if is_unchecked => over_budget.push(age.clone()),
                Err(_) => {}
            }
        }

        for (usage, _) in admitted.iter().filter_map(|age| self.waiting.get(age)) {
            self.totals.subtract(usage);
        }
        admitted.append(&mut over_budget);
        (admitted, unused)
    }

    /// Makes `oldest` and `totals` hold exactly the objects before the first refused one.
    fn count_only_oldest(&mut self, excesses: &BTreeMap<Age, Excess>) {
        while let Some(first) = self.newer.first_entry().filter(|first| !excesses.contains_key(first.key())) {
            let (age, usage) = first.remove_entry();
            self.oldest.insert_new(age, usage);
        }
        for (_, usage) in self.newer.iter().filter(|(age, _)| !excesses.contains_key(age)) {
            self.totals.subtract(usage);
        }
    }

    /// Returns the refusals of the waiting objects and of those in `excesses`.
    fn refusals(
        &mut self,
        excesses: &BTreeMap<Age, Excess>,
        limits: Limits,
        owners: &OwnerTable,
    ) -> BTreeMap<Age, Refusal> {
        let over_budget = self.newer.iter().filter_map(|(age, usage)| Some((age, usage, *excesses.get(age)?)));
        let mut refused = Vec::from_iter(over_budget);
        for (age, (usage, _)) in &self.waiting {
            // More room in the fleet would not help if the namespace's budget is exceeded too, so that is reported.
            self.totals.add(usage);
            refused.push((age, usage, self.totals.excess(limits, 0).unwrap_or((Limit::Fleet(limits.fleet), 0))));
            self.totals.subtract(usage);
        }
        refused.sort_by_key(|(age, _, _)| *age);

        // The table lacks the hosts that are first claimed in this step.
        let served_hosts = LazyCell::new(|| {
            let newer = self.newer.iter().filter(|(age, _)| !excesses.contains_key(age));
            let hosts = self.oldest.iter().chain(newer).flat_map(|(_, usage)| &usage.hosts);
            hosts.filter_map(|host| host.row).collect::<BTreeSet<_>>()
        });
        let is_in_use = |id: RowId| owners.get(id).is_some_and(|row| !row.is_released) || served_hosts.contains(&id);

        let mut allowance = Allowance::new(limits.budget);
        let refusals = refused.into_iter().enumerate().map(|(index, (age, usage, (limit, excess)))| {
            let is_reported = index < EXCESSES_MAX && !matches!(limit, Limit::Fleet(_));
            let excess = is_reported.then(|| excess.next_multiple_of(1 << 10));
            (age.clone(), Refusal { limit, bytes: usage.bytes, excess, kept: allowance.take(usage, is_in_use) })
        });
        refusals.collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::objects::NamespacedName;
    use crate::tenancy::limits::Room;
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
            references: references.into_iter().map(|number| id(ObjectKind::Secret, number)).collect(),
            ..Usage::default()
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
                    namespace.replace(age.clone(), usage.clone(), &|id| sizes[id]);
                    objects.remove(&age);
                    results.remove(&age);
                    changed.remove(&age);
                    if let Some(usage) = usage {
                        objects.insert(age.clone(), usage);
                        changed.insert(age);
                    }
                }
                let room = Room { new: u64::MAX, ..Room::for_served_objects(u64::MAX) };
                let limits = Limits { budget: budget * UNIT, room, fleet: 0 };
                namespace.decide(limits, &OwnerTable::default(), &mut changed);
                for age in changed {
                    results.insert(age.clone(), namespace.refusal(&age).map(|refusal| refusal.kept == Kept::Paths));
                }
                prop_assert_eq!(&results, &one_by_one(&objects, budget * UNIT, &sizes));
            }
        }
    }
}
