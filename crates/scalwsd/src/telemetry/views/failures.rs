//! Keeps the recent failures of one namespace in a bounded table.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use traffic_views::{FailingObject, FailureGroup, Failures, Scope};

use super::finished::{Class, Failure, Finished, Outcome};
use super::recent_count::RecentCount;

/// The groups that a namespace gets whatever the others use.
pub(super) const RESERVED_GROUPS: usize = 4;
/// The most groups of a namespace.
pub(super) const GROUPS_MAX: usize = 64;
/// The groups beyond the reserved ones, of all namespaces together.
pub(super) const SHARED_GROUPS: usize = 8_192;
/// After this time without a failure, a group gives way to any new one.
pub(super) const IDLE_MS: u64 = 60_000;
/// How old an example must be before the next failure replaces it.
const EXAMPLE_MS: u64 = 1_000;

/// The recent failures of a namespace.
#[derive(Debug, Default)]
pub(super) struct FailureTable {
    sections: Vec<Section>,
    /// The failures that have no section.
    omitted: RecentCount,
}

/// The groups of one object and reason. A full table is divided equally among its sections.
#[derive(Debug)]
struct Section {
    object: Box<str>,
    failure: Failure,
    groups: Vec<Group>,
    /// The failures that have no group.
    omitted: RecentCount,
}

#[derive(Debug)]
struct Group {
    /// Without the object, the reason and the count.
    details: FailureGroup,
    count: RecentCount,
    /// When the example was taken.
    example_ms: u64,
    /// `None` for a reserved group.
    permit: Option<OwnedSemaphorePermit>,
}

impl FailureTable {
    /// Counts `outcome` if it is a failure. `shared` has a permit for each of the [`SHARED_GROUPS`].
    pub(super) fn record(
        &mut self,
        request: &Finished<'_>,
        outcome: &Outcome<'_>,
        shared: &Arc<Semaphore>,
        now_ms: u64,
    ) {
        let Some(failure) = outcome.failure else { return };
        let is_own = |section: &Section| section.failure == failure && *section.object == *request.object;

        let mut own_groups = 0;
        if let Some(section) = self.sections.iter_mut().find(|section| is_own(section)) {
            if let Some(group) = section.groups.iter_mut().find(|group| group.matches(request, outcome)) {
                group.record(request, outcome, now_ms);
                return;
            }
            own_groups = section.groups.len();
        }

        let room = self.make_room(own_groups, shared, now_ms);
        let section = self.sections.iter_mut().find(|section| is_own(section));
        let Some(Room(permit)) = room else {
            section.map_or(&mut self.omitted, |section| &mut section.omitted).increment(now_ms);
            return;
        };

        let group = Group::new(request, outcome, permit, now_ms);
        match section {
            Some(section) => section.groups.push(group),
            None => {
                let omitted = RecentCount::default();
                self.sections.push(Section { object: request.object.into(), failure, groups: vec![group], omitted });
            }
        }
    }

    /// Finds room for another group of a section that has `own_groups`.
    fn make_room(&mut self, own_groups: usize, shared: &Arc<Semaphore>, now_ms: u64) -> Option<Room> {
        let groups: usize = self.sections.iter().map(|section| section.groups.len()).sum();
        if groups < RESERVED_GROUPS {
            return Some(Room(None));
        }
        if groups < GROUPS_MAX
            && let Ok(permit) = Arc::clone(shared).try_acquire_owned()
        {
            return Some(Room(Some(permit)));
        }

        let (section_index, group_index) = self.replaceable(own_groups, now_ms)?;
        let section = &mut self.sections[section_index];
        let replaced = section.groups.swap_remove(group_index);
        section.groups.shrink_to_fit();
        section.omitted.add(replaced.count, now_ms);
        self.remove_empty_sections(now_ms);
        Some(Room(replaced.permit))
    }

    /// Returns the indices of the oldest group that is idle, or whose section has more than its share.
    fn replaceable(&self, own_groups: usize, now_ms: u64) -> Option<(usize, usize)> {
        let mut oldest = None;
        let mut oldest_ms = u64::MAX;
        for (section_index, section) in self.sections.iter().enumerate() {
            let is_larger = section.groups.len() > own_groups + 1;
            for (group_index, group) in section.groups.iter().enumerate() {
                if group.example_ms < oldest_ms && (is_larger || now_ms >= group.example_ms + IDLE_MS) {
                    oldest = Some((section_index, group_index));
                    oldest_ms = group.example_ms;
                }
            }
        }
        oldest
    }

    fn remove_empty_sections(&mut self, now_ms: u64) {
        for section in self.sections.extract_if(.., |section| section.groups.is_empty()) {
            self.omitted.add(section.omitted, now_ms);
        }
    }

    /// Frees the groups whose failures have left the window.
    pub(super) fn expire(&mut self, now_ms: u64) {
        for section in &mut self.sections {
            section.groups.retain(|group| group.count.total(now_ms) > 0);
            section.groups.shrink_to_fit();
        }
        self.remove_empty_sections(now_ms);
    }

    pub(super) fn is_empty(&self, now_ms: u64) -> bool {
        self.sections.is_empty() && self.omitted.total(now_ms) == 0
    }

    /// Returns the groups of a scope of this namespace, the largest first.
    pub(super) fn failures(&self, scope: &Scope, now_ms: u64) -> Failures {
        let mut failures = Failures { omitted: self.omitted.total(now_ms), ..Failures::default() };
        for section in self.sections.iter().filter(|section| scope.covers(&scope.namespace, &section.object)) {
            failures.omitted += section.omitted.total(now_ms);
            failures.groups.extend(section.groups.iter().map(|group| FailureGroup {
                object: section.object.to_string(),
                reason: section.failure.reason.to_owned(),
                count: group.count.total(now_ms),
                ..group.details.clone()
            }));
        }

        failures.groups.retain(|group| group.count > 0);
        failures.groups.sort_by_key(|group| Reverse(group.count));
        failures
    }

    /// Returns the objects whose requests have failed because of the proxy or the backend.
    pub(super) fn failing_objects(&self, now_ms: u64) -> Vec<FailingObject> {
        let failed = self.sections.iter().filter(|section| section.failure.class == Class::ServerError);
        let mut totals: Vec<_> = failed.map(|section| (section, section.total(now_ms))).collect();
        // An object gets the reason of its first section.
        totals.sort_by_key(|(_, total)| Reverse(*total));

        let mut objects = BTreeMap::new();
        for (section, total) in totals.into_iter().filter(|(_, total)| *total > 0) {
            let object = objects.entry(&section.object).or_insert_with(|| FailingObject {
                object: section.object.to_string(),
                reason: section.failure.reason.to_owned(),
                count: 0,
            });
            object.count += total;
        }
        objects.into_values().collect()
    }
}

/// The right to add a group, with its [`Group::permit`].
struct Room(Option<OwnedSemaphorePermit>);

impl Section {
    fn total(&self, now_ms: u64) -> u64 {
        let in_groups: u64 = self.groups.iter().map(|group| group.count.total(now_ms)).sum();
        in_groups + self.omitted.total(now_ms)
    }
}

impl Group {
    fn new(request: &Finished<'_>, outcome: &Outcome<'_>, permit: Option<OwnedSemaphorePermit>, now_ms: u64) -> Group {
        let details = FailureGroup {
            status: outcome.status,
            grpc_status: failed_grpc_status(outcome).map(str::to_owned),
            backend: request.backend(outcome),
            example: request.example(outcome),
            ..FailureGroup::default()
        };
        let mut count = RecentCount::default();
        count.increment(now_ms);
        Group { details, count, example_ms: now_ms, permit }
    }

    fn matches(&self, request: &Finished<'_>, outcome: &Outcome<'_>) -> bool {
        request.is_sent_to(&self.details.backend, outcome)
            && self.details.status == outcome.status
            && self.details.grpc_status.as_deref() == failed_grpc_status(outcome)
    }

    fn record(&mut self, request: &Finished<'_>, outcome: &Outcome<'_>, now_ms: u64) {
        self.count.increment(now_ms);
        if now_ms >= self.example_ms + EXAMPLE_MS {
            self.details.example = request.example(outcome);
            self.example_ms = now_ms;
        }
    }
}

fn failed_grpc_status(outcome: &Outcome<'_>) -> Option<&'static str> {
    outcome.grpc_status.filter(|name| *name != "OK")
}
