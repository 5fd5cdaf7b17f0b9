//! The budget of a fleet bounds the sum of its namespaces (ADR 0016).
//!
//! Ranking all objects by age would let an old object grow at the expense of other namespaces. So an object enters the
//! [`Admission`] of its namespace only if the fleet has room when it arrives or grows, and waits otherwise. No object
//! is ever removed for another. Which objects wait depends on the order of changes, so the cluster state records it.

use std::collections::{BTreeMap, BTreeSet};

use compact_str::CompactString;

use super::admission::{Admission, Age, Limit, Refusal};
use super::cost::Usage;
use crate::collections::Table;
use crate::objects::{Budget, ObjectId};

/// What waiting objects may cost, to keep their claims. Those that are known to be new get only half of it.
const CLAIMS_BYTES: u64 = 64 << 20;

/// An object for which the fleet has no room.
#[derive(Clone, Debug)]
struct Waiting {
    usage: Usage,
    /// Whether it had entered before it grew. It may then use the reserve.
    had_entered: bool,
    keeps_claims: bool,
}

/// The inputs of [`FleetBudget::settle`].
pub(crate) struct BudgetContext<'a> {
    pub(crate) budget: &'a Budget,
    /// Returns the cost behind a reference.
    pub(crate) data: &'a dyn Fn(&ObjectId) -> u64,
    /// If the cluster state records that an object waits, returns whether it keeps its claims.
    pub(crate) recorded: &'a dyn Fn(&ObjectId) -> Option<bool>,
    /// Whether only the recorded objects wait, as in a full translation of an engine's state.
    pub(crate) is_replay: bool,
}

/// The objects of all namespaces in one fleet.
#[derive(Clone, Debug, Default)]
pub(crate) struct FleetBudget {
    budget: Budget,
    namespaces: Table<CompactString, Admission>,
    /// The sum of [`Admission::cost`].
    pub(crate) used: u64,
    waiting: BTreeMap<Age, Waiting>,
    /// The cost of the waiting objects that keep their claims.
    waiting_claims: u64,
    /// The changes since the last [`FleetBudget::settle`]. `None` removes an object.
    requests: BTreeMap<Age, Option<Usage>>,
    changed_data: BTreeSet<ObjectId>,
    changed_namespaces: BTreeSet<CompactString>,
}

impl FleetBudget {
    /// Adds, replaces or removes an object in the next [`FleetBudget::settle`].
    pub(crate) fn request(&mut self, age: Age, usage: Option<Usage>) {
        self.requests.insert(age, usage);
    }

    /// Notes that the data behind a reference has changed. Returns whether an object refers to it.
    pub(crate) fn data_changed(&mut self, id: &ObjectId) -> bool {
        let is_used = self.namespaces.get(&id.key().namespace).is_some_and(|admission| admission.refers_to(id));
        if is_used {
            self.changed_data.insert(id.clone());
        }
        is_used
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.namespaces.is_empty() && self.waiting.is_empty()
    }

    /// If an object waits for room in the fleet, returns whether it keeps its claims.
    pub(crate) fn waits(&self, age: &Age) -> Option<bool> {
        self.waiting.get(age).map(|waiting| waiting.keeps_claims)
    }

    /// Returns why an object is not served, as of the last [`FleetBudget::settle`].
    pub(crate) fn refusal(&self, age: &Age) -> Option<Refusal> {
        let Some(Waiting { usage, keeps_claims, .. }) = self.waiting.get(age) else {
            return self.namespaces.get(&age.id.key().namespace)?.refusal(age);
        };
        let limit = Limit::Fleet(self.budget.fleet_bytes);
        Some(Refusal { limit, bytes: usage.bytes, excess: None, keeps_claims: *keeps_claims })
    }

    /// Applies the changes. Returns the objects that were requested or whose result changed, and the number of checks.
    pub(crate) fn settle(&mut self, context: &BudgetContext<'_>) -> (BTreeSet<Age>, usize) {
        let is_first = self.is_empty();
        let used_before = self.used;
        let mut changed = BTreeSet::new();
        let has_new_budget = self.budget != *context.budget;
        if has_new_budget {
            self.set_budget(context.budget);
            changed.extend(self.waiting.keys().cloned());
        }
        for id in std::mem::take(&mut self.changed_data) {
            let bytes = (context.data)(&id);
            let was_changed = self.changed_namespaces.contains(&id.key().namespace);
            let is_resized = self.update(&id.key().namespace, |admission| admission.resize(&id, bytes));
            if !is_resized && !was_changed {
                self.changed_namespaces.remove(&id.key().namespace);
            }
        }
        let requests = std::mem::take(&mut self.requests);
        changed.extend(requests.keys().cloned());
        // Removals come first, because they make room.
        for (age, _) in requests.iter().filter(|(_, usage)| usage.is_none()) {
            self.take_waiting(age);
            self.update(&age.id.key().namespace, |admission| admission.remove(age));
        }
        for (age, usage) in requests {
            let Some(usage) = usage else { continue };
            self.place(age, usage, is_first, context);
        }
        let mut checked = 0;
        if !is_first && (has_new_budget || self.used < used_before) {
            checked += self.waiting.len();
            self.retry_waiting(context, &mut changed);
        }
        for namespace in std::mem::take(&mut self.changed_namespaces) {
            let admission = self.namespaces.or_default(&namespace);
            checked += admission.decide(self.budget.of(&namespace), &mut changed);
            if admission.is_empty() {
                self.namespaces.remove(&namespace);
            }
        }
        (changed, checked)
    }

    fn set_budget(&mut self, budget: &Budget) {
        self.budget = budget.clone();
        self.used = 0;
        for (namespace, admission) in self.namespaces.sorted() {
            self.used += admission.cost(budget.of(namespace));
            self.changed_namespaces.insert(namespace.clone());
        }
    }

    /// Changes the admission of a namespace, and keeps the total up to date.
    fn update<T>(&mut self, namespace: &CompactString, change: impl FnOnce(&mut Admission) -> T) -> T {
        let budget = self.budget.of(namespace);
        let admission = self.namespaces.or_default(namespace);
        self.used -= admission.cost(budget);
        let result = change(admission);
        self.used += admission.cost(budget);
        self.changed_namespaces.insert(namespace.clone());
        result
    }

    /// Returns whether the fleet has room. Its reserve of half the budget is for the growth of what is already served.
    fn has_room(&self, bytes: u64, may_use_reserve: bool) -> bool {
        let reserve = if may_use_reserve { self.budget.fleet_bytes / 2 } else { 0 };
        self.used + bytes <= self.budget.fleet_bytes.saturating_add(reserve)
    }

    /// Lets a new or changed object enter or wait. In the first step, any object may have been served before a restart.
    fn place(&mut self, age: Age, usage: Usage, is_first: bool, context: &BudgetContext<'_>) {
        let namespace = age.id.key().namespace.clone();
        let old_bytes = self.update(&namespace, |admission| admission.remove(&age));
        let waited = self.take_waiting(&age);
        let had_entered = old_bytes.is_some() || waited.as_ref().is_some_and(|waited| waited.had_entered);
        let was_served = had_entered || is_first;
        let recorded = if is_first { (context.recorded)(&age.id) } else { None };
        let has_not_grown = old_bytes.is_some_and(|old_bytes| usage.bytes <= old_bytes);
        if recorded.is_none() && (context.is_replay || has_not_grown || self.has_room(usage.bytes, was_served)) {
            self.update(&namespace, |admission| admission.insert(age, usage, context.data));
            return;
        }
        // What was served under the default budget fails closed under a lower one.
        let lowered = Budget::FLEET_BYTES.saturating_sub(self.budget.fleet_bytes);
        let limit = if was_served { CLAIMS_BYTES + lowered + lowered / 2 } else { CLAIMS_BYTES / 2 };
        let kept_as_much = waited.is_some_and(|waited| waited.keeps_claims && usage.bytes <= waited.usage.bytes);
        let keeps_claims = recorded.unwrap_or(kept_as_much || self.waiting_claims + usage.bytes <= limit);
        self.waiting_claims += if keeps_claims { usage.bytes } else { 0 };
        self.waiting.insert(age, Waiting { usage, had_entered, keeps_claims });
    }

    fn take_waiting(&mut self, age: &Age) -> Option<Waiting> {
        let waiting = self.waiting.remove(age)?;
        self.waiting_claims -= if waiting.keeps_claims { waiting.usage.bytes } else { 0 };
        Some(waiting)
    }

    /// Lets the waiting objects enter that now fit, oldest first.
    fn retry_waiting(&mut self, context: &BudgetContext<'_>, changed: &mut BTreeSet<Age>) {
        let fits = |fleet: &FleetBudget, waiting: &Waiting| fleet.has_room(waiting.usage.bytes, waiting.had_entered);
        let candidates = self.waiting.iter().filter(|(_, waiting)| fits(self, waiting));
        for age in candidates.map(|(age, _)| age.clone()).collect::<Vec<_>>() {
            if !self.waiting.get(&age).is_some_and(|waiting| fits(self, waiting)) {
                continue;
            }
            let Some(Waiting { usage, .. }) = self.take_waiting(&age) else { continue };
            self.update(&age.id.key().namespace, |admission| admission.insert(age.clone(), usage, context.data));
            changed.insert(age);
        }
    }
}
