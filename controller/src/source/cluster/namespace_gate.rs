//! Passes on the objects of a watched namespace only while the controller may read all of its kinds (ADR 0005).
//!
//! A tenant can delete the controller's RoleBinding. Without this gate, its 403 responses would block the initial sync
//! and the cache verification of a new leader for all tenants. The gate does no I/O and reads no clock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use translate::{Change, NamespacedName, ObjectId};

use super::policy_gate::PolicyGate;
use super::types::Output;
use crate::source::stored::Stored;

/// What the gate knows about one watch.
#[derive(Debug, Default)]
struct Watch {
    kind: &'static str,
    /// An index into `tenants`. `None` for a watch that the controller cannot work without.
    tenant: Option<usize>,
    synced_ticket: u64,
    /// While the watch fails with 403, the latest ticket that was requested before a failure.
    forbidden: Option<u64>,
    /// The size of the latest list, and whether the kind was not served.
    listed: Option<(usize, bool)>,
    /// The current objects of a tenant, as `Change::Put`.
    objects: BTreeMap<ObjectId, Change>,
    stored: BTreeMap<NamespacedName, Arc<Stored>>,
}

impl Watch {
    /// Policies are never withdrawn, because the mass-deletion guard may keep the routes and Services that they
    /// protect.
    fn is_policy(&self) -> bool {
        PolicyGate::is_policy(self.kind)
    }

    fn record(&mut self, output: &Output) {
        match output {
            Output::Observed(changes) | Output::Listed { changes, .. } if !self.is_policy() => {
                for change in changes {
                    let Some(id) = change.object_id() else { continue };
                    match change {
                        Change::Delete(_) => self.objects.remove(&id),
                        _ => self.objects.insert(id, change.clone()),
                    };
                }
            }
            Output::Stored(updates) => {
                for (key, stored) in updates {
                    match stored {
                        Some(stored) => self.stored.insert(key.clone(), Arc::clone(stored)),
                        None => self.stored.remove(key),
                    };
                }
            }
            _ => {}
        }
        if let Output::Listed { objects, missing, .. } = output {
            self.listed = Some((*objects, *missing));
        }
    }

    /// Returns the outputs that add all objects to the cluster state.
    fn admit(&self) -> [Output; 2] {
        let (listed, missing) = self.listed.unwrap_or_default();
        let objects = if self.is_policy() { listed } else { self.objects.len() };
        let stored = self.stored.iter().map(|(key, stored)| (key.clone(), Some(Arc::clone(stored))));
        let changes = self.objects.values().cloned().collect();
        [Output::Listed { changes, objects, missing }, Output::Stored(stored.collect())]
    }

    /// Returns the outputs that remove all objects. They form a list, so the mass-deletion guard applies.
    fn withdraw(&self) -> [Output; 2] {
        let objects = match self.listed {
            Some((objects, _)) if self.is_policy() => objects,
            _ => 0,
        };
        let stored = self.stored.keys().map(|key| (key.clone(), None));
        let changes = self.objects.keys().map(|id| Change::Delete(id.reference())).collect();
        [Output::Listed { changes, objects, missing: false }, Output::Stored(stored.collect())]
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum NamespaceState {
    /// Some kind has not been listed yet.
    #[default]
    Pending,
    Admitted,
    Excluded,
}

/// A watched namespace that can be excluded.
#[derive(Debug, Default)]
struct Tenant {
    name: Arc<str>,
    watches: Vec<usize>,
    state: NamespaceState,
    /// The ticket of the access check in progress.
    check: Option<u64>,
    /// Whether one check has already found that the 403 is specific to this namespace.
    failed_check: bool,
    /// The earliest start of the next check. This also limits the load that a tenant can cause.
    next_check_ms: u64,
    /// Whether a check is waiting for `next_check_ms`.
    is_waiting: bool,
}

/// The result of [`NamespaceGate::decide`].
#[derive(Debug, Default)]
pub(super) struct Decision {
    /// Whether to request the offered ticket from all watches.
    pub(super) verify: bool,
    /// Outputs by watch index. They must be published together.
    pub(super) outputs: Vec<(usize, Output)>,
    /// The namespaces that were excluded (`true`) or have recovered (`false`).
    pub(super) changed: Vec<(Arc<str>, bool)>,
}

/// Admits and excludes namespaces as a whole.
#[derive(Debug)]
pub(super) struct NamespaceGate {
    watches: Vec<Watch>,
    /// The indexes of the watches without a tenant.
    required: Vec<usize>,
    tenants: Vec<Tenant>,
    check_interval_ms: u64,
}

impl NamespaceGate {
    /// `scopes` has the kind of each watch, and its namespace if that can be excluded.
    pub(super) fn new(
        scopes: impl IntoIterator<Item = (&'static str, Option<Arc<str>>)>,
        check_interval_ms: u64,
    ) -> NamespaceGate {
        let mut watches = Vec::new();
        let mut required = Vec::new();
        let mut tenants = Vec::<Tenant>::new();
        for (index, (kind, namespace)) in scopes.into_iter().enumerate() {
            let tenant = namespace.map(|name| {
                tenants.iter().position(|tenant| tenant.name == name).unwrap_or_else(|| {
                    tenants.push(Tenant { name, ..Tenant::default() });
                    tenants.len() - 1
                })
            });
            tenant.map_or(&mut required, |tenant| &mut tenants[tenant].watches).push(index);
            watches.push(Watch { kind, tenant, ..Watch::default() });
        }
        NamespaceGate { watches, required, tenants, check_interval_ms }
    }

    /// Records whether a watch fails with 403, and the latest ticket that was requested before it did.
    pub(super) fn set_forbidden(&mut self, index: usize, forbidden: Option<u64>) {
        self.watches[index].forbidden = forbidden;
    }

    /// Records the output of a watch, and returns it if the pipeline may apply it.
    pub(super) fn pass(&mut self, index: usize, output: Output) -> Option<Output> {
        let watch = &mut self.watches[index];
        if let Output::Synced(ticket) = output {
            watch.synced_ticket = ticket;
        }
        let Some(tenant) = watch.tenant else { return Some(output) };
        watch.record(&output);
        let passes = match output {
            Output::Observed(_) | Output::Listed { .. } if watch.is_policy() => true,
            Output::Findings(_) => true,
            _ => self.tenants[tenant].state == NamespaceState::Admitted,
        };
        passes.then_some(output)
    }

    /// Returns whether a watch belongs to an excluded namespace.
    pub(super) fn is_excluded(&self, index: usize) -> bool {
        self.watches[index].tenant.is_some_and(|tenant| self.tenants[tenant].state == NamespaceState::Excluded)
    }

    /// Returns the excluded namespaces.
    pub(super) fn excluded(&self) -> BTreeSet<Arc<str>> {
        let excluded = self.tenants.iter().filter(|tenant| tenant.state == NamespaceState::Excluded);
        excluded.map(|tenant| Arc::clone(&tenant.name)).collect()
    }

    /// Returns the latest ticket that all watches have completed, except those of excluded namespaces.
    pub(super) fn synced_ticket(&self) -> u64 {
        let included = self.watches.iter().enumerate().filter(|(index, _)| !self.is_excluded(*index));
        included.map(|(_, watch)| watch.synced_ticket).min().unwrap_or(u64::MAX)
    }

    /// Returns when [`NamespaceGate::decide`] is due even without input.
    pub(super) fn wake_at(&self) -> Option<u64> {
        self.tenants.iter().filter(|tenant| tenant.is_waiting).map(|tenant| tenant.next_check_ms).min()
    }

    /// Starts and evaluates access checks. `ticket` must be greater than all earlier tickets.
    pub(super) fn decide(&mut self, now_ms: u64, ticket: u64) -> Decision {
        let mut decision = Decision::default();
        let may_exclude = !self.is_forbidden(&self.required);
        for index in 0..self.tenants.len() {
            let tenant = &self.tenants[index];
            if tenant.state == NamespaceState::Pending && self.select(&tenant.watches).all(|it| it.listed.is_some()) {
                self.set_state(index, NamespaceState::Admitted, &mut decision);
            }

            // A check starts when the 403s disagree with the state, and the state changes only once it confirms them.
            let tenant = &self.tenants[index];
            let is_excluded = tenant.state == NamespaceState::Excluded;
            let is_forbidden = self.is_forbidden(&tenant.watches);
            let needs_check = if is_excluded { !is_forbidden } else { is_forbidden && may_exclude };
            let is_confirmed = tenant.check.is_some_and(|check| {
                if is_excluded {
                    self.select(&tenant.watches).all(|watch| watch.synced_ticket >= check)
                } else {
                    self.is_forbidden_alone(tenant, check)
                }
            });

            let tenant = &mut self.tenants[index];
            tenant.is_waiting = false;
            if !needs_check {
                tenant.check = None;
                tenant.failed_check = false;
            } else if is_confirmed && (is_excluded || tenant.failed_check) {
                tenant.check = None;
                tenant.failed_check = false;
                decision.changed.push((Arc::clone(&tenant.name), !is_excluded));
                let state = if is_excluded { NamespaceState::Admitted } else { NamespaceState::Excluded };
                self.set_state(index, state, &mut decision);
            } else if is_confirmed {
                // The 403 may be older than the other responses, or come from an API server that has just started.
                tenant.check = None;
                tenant.failed_check = true;
                tenant.is_waiting = true;
                tenant.next_check_ms = now_ms.saturating_add(self.check_interval_ms);
            } else if tenant.check.is_none() && now_ms < tenant.next_check_ms {
                tenant.is_waiting = true;
            } else if tenant.check.is_none() {
                tenant.check = Some(ticket);
                decision.verify = true;
                tenant.next_check_ms = now_ms.saturating_add(self.check_interval_ms);
            }
        }
        decision
    }

    fn set_state(&mut self, tenant: usize, state: NamespaceState, decision: &mut Decision) {
        self.tenants[tenant].state = state;
        for &index in &self.tenants[tenant].watches {
            let watch = &self.watches[index];
            let outputs = if state == NamespaceState::Excluded { watch.withdraw() } else { watch.admit() };
            decision.outputs.extend(outputs.map(|output| (index, output)));
        }
    }

    fn select<'a>(&'a self, indexes: &'a [usize]) -> impl Iterator<Item = &'a Watch> {
        indexes.iter().map(|index| &self.watches[*index])
    }

    fn is_forbidden(&self, indexes: &[usize]) -> bool {
        self.select(indexes).any(|watch| watch.forbidden.is_some())
    }

    /// Returns whether, since `ticket`, some kind was forbidden for `tenant` but was read for another tenant, and the
    /// required watches were verified. An established watch is no evidence, because RBAC applies only to new requests.
    fn is_forbidden_alone(&self, tenant: &Tenant, ticket: u64) -> bool {
        // Routes may be waiting for the policies of `tenant`.
        let mut required = self.select(&self.required).filter(|watch| !PolicyGate::applies_to(watch.kind));
        if required.any(|watch| watch.synced_ticket < ticket) {
            return false;
        }
        self.select(&tenant.watches).filter(|watch| watch.forbidden >= Some(ticket)).any(|forbidden| {
            let was_read = |indexes: &[usize]| {
                self.select(indexes).filter(|it| it.kind == forbidden.kind).all(|it| it.synced_ticket >= ticket)
            };
            let is_readable = |other: &Tenant| !self.is_forbidden(&other.watches) && was_read(&other.watches);
            was_read(&self.required) && self.tenants.iter().any(is_readable)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: usize = 0;
    const SHOP: usize = 1;
    const BLOG: usize = 2;
    const INTERVAL_MS: u64 = 10_000;

    /// Returns a gate whose watches have listed, after which that of `blog` failed with 403 and ticket 1 was requested.
    fn checking() -> NamespaceGate {
        let scopes = [None, Some("shop".into()), Some("blog".into())].map(|namespace| ("Secret", namespace));
        let mut gate = NamespaceGate::new(scopes, INTERVAL_MS);
        for index in [OWN, SHOP, BLOG] {
            gate.pass(index, Output::Listed { changes: Vec::new(), objects: 0, missing: false });
        }
        assert!(!gate.decide(0, 1).verify);
        gate.set_forbidden(BLOG, Some(0));
        assert!(gate.decide(0, 1).verify);
        gate
    }

    /// Completes a ticket in the `readable` watches, and fails it with 403 in the others.
    fn respond(gate: &mut NamespaceGate, ticket: u64, readable: &[usize]) {
        for index in [OWN, SHOP, BLOG] {
            gate.set_forbidden(index, (!readable.contains(&index)).then_some(ticket));
        }
        for index in readable.iter() {
            drop(gate.pass(*index, Output::Synced(ticket)));
        }
    }

    #[test]
    fn a_namespace_is_excluded_by_the_second_check_and_admitted_once_it_has_caught_up() {
        let mut gate = checking();
        respond(&mut gate, 1, &[OWN, SHOP]);
        assert!(gate.decide(100, 2).changed.is_empty());
        assert_eq!((gate.wake_at(), gate.synced_ticket()), (Some(10_100), 0));
        assert!(!gate.decide(10_099, 2).verify && gate.decide(10_100, 2).verify);
        respond(&mut gate, 2, &[OWN, SHOP]);
        assert_eq!(gate.decide(10_200, 3).changed, [("blog".into(), true)]);
        assert_eq!((gate.wake_at(), gate.synced_ticket()), (None, 2));

        gate.set_forbidden(BLOG, None);
        assert!(!gate.decide(10_300, 3).verify, "a tenant cannot cause more than one check per interval");
        assert!(gate.decide(20_100, 3).verify);
        assert!(gate.decide(20_200, 4).changed.is_empty(), "its cache may be stale");
        respond(&mut gate, 3, &[OWN, SHOP, BLOG]);
        assert_eq!(gate.decide(20_300, 4).changed, [("blog".into(), false)]);
    }

    #[test]
    fn a_403_that_is_not_specific_to_a_tenant_excludes_nothing() {
        for readable in [&[][..], &[OWN], &[SHOP], &[SHOP, BLOG]] {
            let (mut gate, mut ticket) = (checking(), 1);
            for round in 1..10 {
                respond(&mut gate, ticket, readable);
                let decision = gate.decide(round * INTERVAL_MS, ticket + 1);
                assert!(decision.changed.is_empty() && decision.outputs.is_empty(), "{readable:?}");
                ticket += u64::from(decision.verify);
            }
            assert!(ticket <= 2, "{readable:?}: the check is repeated");
        }
    }

    #[test]
    fn a_namespace_whose_retry_comes_last_after_a_general_403_is_not_excluded() {
        let mut gate = checking();
        respond(&mut gate, 1, &[OWN, SHOP]);
        gate.decide(0, 2);
        assert!(gate.decide(INTERVAL_MS, 2).verify);
        for index in [OWN, SHOP] {
            gate.pass(index, Output::Synced(2));
        }
        assert!(gate.decide(INTERVAL_MS, 3).changed.is_empty(), "the 403 is older than the check");
        respond(&mut gate, 2, &[OWN, SHOP, BLOG]);
        assert!(gate.decide(INTERVAL_MS, 3).changed.is_empty());
        assert_eq!(gate.wake_at(), None);
    }
}
