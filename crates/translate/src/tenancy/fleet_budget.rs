//! The budget of a fleet bounds the sum of what its namespaces serve (ADR 0016).
//!
//! A namespace keeps the room that it has, and may add what is free. Within that share, its [`NamespaceBudget`] decides.
//! So no namespace displaces another. The shares of a full fleet depend on the order of changes, so the cluster state
//! records them.

use std::collections::{BTreeMap, BTreeSet};

use compact_str::CompactString;

use super::cost::Usage;
use super::namespace_budget::{Age, Limits, NamespaceBudget};
use super::refusal::Refusal;
use crate::collections::Table;
use crate::fleet_shares::Shares;
use crate::objects::{Budget, ObjectId};
use crate::owner_table::OwnerTable;

/// A namespace that serves less than this is small.
const SMALL_BYTES: u64 = 1 << 20;

/// A budget is reported from this usage on.
const NEARLY_FULL_PERCENT: u64 = 80;

/// The inputs of [`FleetBudget::settle`].
pub(crate) struct BudgetContext<'a> {
    pub(crate) budget: &'a Budget,
    /// Returns the cost behind a reference.
    pub(crate) data: &'a dyn Fn(&ObjectId) -> u64,
    pub(crate) owners: &'a OwnerTable,
    /// The shares in the cluster state. Only the first step reads them.
    pub(crate) recorded: Option<&'a Shares>,
    pub(crate) division: Division,
}

/// How a fleet is divided among its namespaces.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Division {
    Decide,
    /// Exactly as recorded, for the full translation of an engine's state.
    Replay,
}

/// The objects of all namespaces in one fleet.
#[derive(Clone, Debug, Default)]
pub(crate) struct FleetBudget {
    budget: Budget,
    namespaces: Table<CompactString, NamespaceBudget>,
    /// What the small namespaces serve, and what the others do.
    small: u64,
    large: u64,
    /// The namespaces that wait for room.
    pub(crate) waiting: Shares,
    /// The usage of the namespaces that have reached [`NEARLY_FULL_PERCENT`].
    nearly_full: BTreeMap<CompactString, u64>,
    /// The changes since the last [`FleetBudget::settle`]. `None` removes an object.
    requests: BTreeMap<Age, Option<Usage>>,
    changed_data: BTreeSet<ObjectId>,
}

impl FleetBudget {
    /// Adds, replaces or removes an object in the next [`FleetBudget::settle`].
    pub(crate) fn request(&mut self, age: Age, usage: Option<Usage>) {
        self.requests.insert(age, usage);
    }

    /// Notes that the data behind a reference has changed. Returns whether an object refers to it.
    pub(crate) fn data_changed(&mut self, id: &ObjectId) -> bool {
        let is_used = self.namespaces.get(&id.key().namespace).is_some_and(|namespace| namespace.refers_to(id));
        if is_used {
            self.changed_data.insert(id.clone());
        }
        is_used
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.namespaces.is_empty()
    }

    /// Returns the cost of all served objects and their data.
    pub(crate) fn used(&self) -> u64 {
        self.small + self.large
    }

    /// Returns why an object is not served, as of the last [`FleetBudget::settle`].
    pub(crate) fn refusal(&self, age: &Age) -> Option<&Refusal> {
        self.namespaces.get(&age.id.key().namespace)?.refusal(age)
    }

    /// Returns the budgets that are nearly full, in percent by namespace. `None` stands for the fleet.
    pub(crate) fn nearly_full(&self) -> Vec<(Option<&str>, u64)> {
        let mut all = Vec::from_iter(self.nearly_full.iter().map(|(name, percent)| (Some(&**name), *percent)));
        let percent = self.taken().saturating_mul(100) / self.budget.fleet_bytes.max(1);
        if percent >= NEARLY_FULL_PERCENT {
            all.insert(0, (None, percent));
        }
        all
    }

    /// Applies the changes. Returns the objects that were requested or whose result changed, and the number of checks.
    pub(crate) fn settle(&mut self, context: &BudgetContext<'_>) -> (BTreeSet<Age>, usize) {
        let is_first = self.is_empty();
        let mut changed: BTreeSet<_> = self.requests.keys().cloned().collect();
        let mut checked = 0;

        for (name, growth) in self.apply_changes(context) {
            let recorded = context.recorded.and_then(|shares| shares.get(&name)).copied().unwrap_or(u64::MAX);
            let share = match context.division {
                Division::Replay => recorded,
                // Any object that was not known to wait may have been served before a restart.
                Division::Decide if is_first => self.share(&name, u64::MAX).min(recorded),
                Division::Decide => self.share(&name, growth),
            };
            checked += self.decide(&name, share, context.owners, &mut changed);
        }

        if context.division == Division::Decide {
            for (name, last_share) in self.smallest_first(self.waiting.clone()) {
                let share = self.share(&name, 0);
                if share > last_share {
                    checked += self.decide(&name, share, context.owners, &mut changed);
                }
            }
        }
        (changed, checked)
    }

    /// Returns the namespaces to decide again, each with the bytes by which its served objects have grown.
    fn apply_changes(&mut self, context: &BudgetContext<'_>) -> Vec<(CompactString, u64)> {
        let mut namespaces = BTreeMap::new();
        if self.budget != *context.budget {
            self.budget = context.budget.clone();
            namespaces.extend(self.namespaces.sorted().into_iter().map(|(name, _)| (name.clone(), 0)));
        }

        for id in std::mem::take(&mut self.changed_data) {
            let name = &id.key().namespace;
            if self.namespaces.or_default(name).resize(&id, (context.data)(&id)) {
                namespaces.insert(name.clone(), 0);
            }
        }

        for (age, usage) in std::mem::take(&mut self.requests) {
            let growth = namespaces.entry(age.id.key().namespace.clone()).or_default();
            let namespace = self.namespaces.or_default(&age.id.key().namespace);
            let served = namespace.remove(&age);
            let Some(usage) = usage else { continue };
            *growth += served.map_or(0, |served| usage.bytes.saturating_sub(served));
            namespace.insert(age, usage, context.data);
        }
        self.smallest_first(namespaces)
    }

    /// Sorts namespaces so that, if there is not enough room for all, it is the largest that lack it.
    fn smallest_first(&self, namespaces: BTreeMap<CompactString, u64>) -> Vec<(CompactString, u64)> {
        let mut sorted = Vec::from_iter(namespaces);
        sorted.sort_by_cached_key(|(name, _)| self.namespaces.get(name).map(NamespaceBudget::demand));
        sorted
    }

    /// Returns the part of the budget that only small namespaces may use.
    fn reserve(&self) -> u64 {
        self.budget.fleet_bytes / 8
    }

    /// Returns the part of the budget that is used or reserved.
    fn taken(&self) -> u64 {
        self.large + self.small.max(self.reserve())
    }

    /// Returns what the objects of a namespace may cost, after its served ones have grown by `growth` bytes.
    fn share(&self, name: &CompactString, growth: u64) -> u64 {
        let Some(namespace) = self.namespaces.get(name) else { return 0 };
        let total = self.budget.fleet_bytes;
        let free = total.saturating_sub(self.taken());

        let left_for_small = total.saturating_sub(self.large).max(self.reserve()).saturating_sub(self.small);
        let while_small = left_for_small.min((SMALL_BYTES - 1).saturating_sub(namespace.room));

        // An edit must not close what is served only because others have filled the fleet.
        let for_growth = total.saturating_add(total / 2).saturating_sub(self.taken()).min(growth);

        namespace.room_for_objects.saturating_add(free.max(while_small).max(for_growth))
    }

    /// Admits the objects of a namespace, and updates the totals. Returns the number of checks.
    fn decide(&mut self, name: &CompactString, share: u64, owners: &OwnerTable, changed: &mut BTreeSet<Age>) -> usize {
        let mut namespace = self.namespaces.remove(name).unwrap_or_default();
        let limits = Limits { budget: self.budget.of(name), share, fleet: self.budget.fleet_bytes };
        *self.total_for(namespace.room) -= namespace.room;
        let checked = namespace.decide(limits, owners, changed);
        *self.total_for(namespace.room) += namespace.room;

        self.waiting.remove(name);
        if namespace.waits_for_fleet() {
            self.waiting.insert(name.clone(), share);
        }
        self.nearly_full.remove(name);
        if let percent @ NEARLY_FULL_PERCENT.. = namespace.percent_of(limits.budget) {
            self.nearly_full.insert(name.clone(), percent);
        }
        if !namespace.is_empty() {
            self.namespaces.insert(name.clone(), namespace);
        }
        checked
    }

    fn total_for(&mut self, served: u64) -> &mut u64 {
        if served < SMALL_BYTES { &mut self.small } else { &mut self.large }
    }
}
