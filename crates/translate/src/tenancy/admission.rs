//! Admission decides which objects of one namespace fit within its budget in a fleet (ADR 0016).

use std::collections::{BTreeMap, BTreeSet};

use super::cost::Usage;
use crate::collections::Table;
use crate::objects::{Budget, ObjectId, ObjectKind};

/// What refused objects may cost beyond the budget, to keep their claims.
const CLAIMS_BYTES: u64 = 32 << 20;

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

/// The limit that an object would exceed, with its value in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    Objects(u64),
    Data(u64),
    Fleet(u64),
}

/// Why an object is not served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) limit: Limit,
    /// The cost of the object, without data.
    pub(crate) bytes: u64,
    pub(crate) excess: Option<u64>,
    /// Whether the object keeps its hosts and paths, which then return 503.
    pub(crate) keeps_claims: bool,
}

impl Refusal {
    /// Describes the cause and the fix.
    pub(crate) fn message(&self, id: &ObjectId) -> String {
        let kind = id.kind();
        let namespace = &id.key().namespace;
        let cost = size(self.bytes);
        let over = self.excess.map_or("over".to_owned(), |excess| format!("{} over", size(excess)));
        let cause = match self.limit {
            Limit::Objects(limit) => format!(
                "this {kind} costs {cost}, which puts namespace {namespace} {over} its budget of {}, and older \
                 objects take precedence; make it smaller, delete other Ingresses or routes, or",
                size(limit)
            ),
            Limit::Data(limit) => format!(
                "the endpoints, Secrets, ConfigMaps and policies of this {kind} put namespace {namespace} {over} the \
                 {} that its budget allows for them, and older objects take precedence; remove or shrink some, or",
                size(limit)
            ),
            Limit::Fleet(limit) => {
                format!("this {kind} costs {cost}, and the fleet has less than that left of its {};", size(limit))
            }
        };
        let claims = if self.keeps_claims { "" } else { "; so much is refused that it does not claim its hosts" };
        format!("{cause} ask the fleet owner to raise spec.settings.tenancy.budget{claims}")
    }
}

/// Formats bytes, rounded up.
fn size(bytes: u64) -> String {
    if bytes < 10 << 20 {
        format!("{} KiB", bytes.div_ceil(1 << 10))
    } else {
        format!("{} MiB", bytes.div_ceil(1 << 20))
    }
}

/// The limits that follow from the budget of a namespace.
#[derive(Clone, Copy)]
struct Limits {
    objects: u64,
    /// Separate from `objects`, so that a namespace that is full of objects can still scale up.
    data: u64,
    /// For served and refused objects together. A budget below the default does not lower it, so that everything that
    /// was served before the budget was lowered fails closed.
    claims: u64,
}

impl Limits {
    fn of(budget: u64) -> Limits {
        let claims = budget.max(Budget::NAMESPACE_BYTES).saturating_add(CLAIMS_BYTES);
        Limits { objects: budget, data: budget / 2, claims }
    }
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

    /// Returns the first limit that is exceeded, and by how much. `refused` is the cost of the claims that are kept.
    fn excess(&self, limits: Limits, refused: u64) -> Option<(Limit, u64)> {
        let excesses = [
            (Limit::Objects(limits.objects), self.objects.saturating_sub(limits.objects)),
            (Limit::Data(limits.data), self.data.saturating_sub(limits.data)),
            (Limit::Objects(limits.objects), (self.objects + refused).saturating_sub(limits.claims)),
        ];
        excesses.into_iter().find(|(_, excess)| *excess > 0)
    }
}

/// Admits the objects of one namespace oldest first, skipping those that do not fit.
///
/// Totals only grow with more objects, so if the oldest ones fit together, each of them is admitted. Only the objects
/// from the first refused one on must be checked in order, and a namespace within its budget has none.
#[derive(Clone, Debug, Default)]
pub(crate) struct Admission {
    /// The oldest objects, whose usage is in `totals`.
    oldest: BTreeMap<Age, Usage>,
    totals: Totals,
    /// All newer objects, with their last result.
    newer: BTreeMap<Age, (Usage, Option<Refusal>)>,
    /// The cost of all objects, served or not.
    all_objects: u64,
    /// The cost of all their data.
    all_data: u64,
}

impl Admission {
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

    /// Removes an object, and returns its cost if it was present.
    pub(crate) fn remove(&mut self, age: &Age) -> Option<u64> {
        let usage = match self.oldest.remove(age) {
            Some(usage) => {
                self.totals.subtract(&usage);
                usage
            }
            None => self.newer.remove(age)?.0,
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
        Some(usage.bytes)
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

    /// Returns the most that the namespace costs under a budget, whichever objects are served.
    pub(crate) fn cost(&self, budget: u64) -> u64 {
        let limits = Limits::of(budget);
        self.all_objects.min(limits.claims) + self.all_data.min(limits.data)
    }

    /// Returns the result of the last [`Admission::decide`] for an object.
    pub(crate) fn refusal(&self, age: &Age) -> Option<Refusal> {
        self.newer.get(age)?.1
    }

    /// Adds the objects whose result changes to `changed`. Returns the number of objects that were checked.
    pub(crate) fn decide(&mut self, budget: u64, changed: &mut BTreeSet<Age>) -> usize {
        let limits = Limits::of(budget);
        let totals = &mut self.totals;
        while totals.excess(limits, 0).is_some()
            && let Some((age, usage)) = self.oldest.pop_last()
        {
            totals.subtract(&usage);
            self.newer.insert(age, (usage, None));
        }
        let checked = self.newer.len();
        let mut refused_objects = 0;
        let mut refused_bytes = 0;
        for (age, (usage, result)) in &mut self.newer {
            totals.add(usage);
            let mut refusal = None;
            if let Some((limit, excess)) = totals.excess(limits, refused_bytes) {
                let keeps_claims = totals.objects + refused_bytes <= limits.claims;
                totals.subtract(usage);
                refused_objects += 1;
                refused_bytes += if keeps_claims { usage.bytes } else { 0 };
                let excess = (refused_objects <= EXCESSES_MAX).then_some(excess.next_multiple_of(1 << 10));
                refusal = Some(Refusal { limit, bytes: usage.bytes, excess, keeps_claims });
            }
            if *result != refusal {
                *result = refusal;
                changed.insert(age.clone());
            }
        }
        while let Some(first) = self.newer.first_entry().filter(|first| first.get().1.is_none()) {
            let (age, (usage, _)) = first.remove_entry();
            self.oldest.insert(age, usage);
        }
        let admitted = self.newer.values().filter(|(_, result)| result.is_none());
        admitted.for_each(|(usage, _)| totals.subtract(usage));
        checked
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::objects::NamespacedName;

    /// Large enough for a few objects to exceed the limit for claims.
    const UNIT: u64 = 16 << 20;

    fn id(kind: ObjectKind, number: u8) -> ObjectId {
        ObjectId::new(kind, NamespacedName::new("n", number.to_string()))
    }

    /// Checks each object in order against those before it. A refused object has whether it keeps its claims.
    fn one_by_one(
        objects: &BTreeMap<Age, Usage>,
        budget: u64,
        sizes: &BTreeMap<ObjectId, u64>,
    ) -> BTreeMap<Age, Option<bool>> {
        let mut served: Vec<&Usage> = Vec::new();
        let mut claims = 0;
        let results = objects.iter().map(|(age, usage)| {
            let all = || served.iter().chain([&usage]);
            let references: BTreeSet<_> = all().flat_map(|one| &one.references).collect();
            let keeps_claims = claims + usage.bytes <= budget.max(Budget::NAMESPACE_BYTES) + CLAIMS_BYTES;
            let fits = keeps_claims
                && all().map(|one| one.bytes).sum::<u64>() <= budget
                && references.into_iter().map(|id| sizes[id]).sum::<u64>() <= budget / 2;
            claims += if keeps_claims { usage.bytes } else { 0 };
            served.extend(fits.then_some(usage));
            (age.clone(), (!fits).then_some(keeps_claims))
        });
        results.collect()
    }

    fn usage() -> impl Strategy<Value = Usage> {
        (1..5u64, prop::collection::btree_set(0..6u8, 0..3)).prop_map(|(units, references)| Usage {
            bytes: units * UNIT,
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
            let (mut admission, mut objects, mut results) = (Admission::default(), BTreeMap::new(), BTreeMap::new());
            for (changes, budget, sizes) in steps {
                let sizes = (0..).zip(sizes).map(|(number, size)| (id(ObjectKind::Secret, number), u64::from(size % 4) * UNIT));
                let sizes: BTreeMap<_, _> = sizes.collect();
                for (id, bytes) in &sizes {
                    admission.resize(id, *bytes);
                }
                let mut changed = BTreeSet::new();
                for (number, usage) in changes {
                    let age = Age::new(i64::from(number % 3), id(if number < 5 { ObjectKind::HttpRoute } else { ObjectKind::Ingress }, number));
                    admission.remove(&age);
                    objects.remove(&age);
                    results.remove(&age);
                    changed.remove(&age);
                    if let Some(usage) = usage {
                        admission.insert(age.clone(), usage.clone(), &|id| sizes[id]);
                        objects.insert(age.clone(), usage);
                        changed.insert(age);
                    }
                }
                admission.decide(budget * UNIT, &mut changed);
                for age in changed {
                    results.insert(age.clone(), admission.refusal(&age).map(|refusal| refusal.keeps_claims));
                }
                prop_assert_eq!(&results, &one_by_one(&objects, budget * UNIT, &sizes));
            }
        }
    }
}
