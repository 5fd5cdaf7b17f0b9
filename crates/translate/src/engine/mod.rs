//! The incremental engine turns changes into deltas, at a cost proportional to the change.

mod class_usage;
mod data_references;
mod host_list;
mod ledger;
mod owner_changes;
mod owners;
mod preview;
mod public_services;
mod readers;
mod refcounts;
mod reservations;
mod subdomains;
mod units;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use compact_str::CompactString;

use crate::cluster::{Change, ClusterState, Settings};
use crate::collections::{SmallSet, Table};
use crate::fleet_name::BudgetScope;
use crate::fleet_shares::FleetShares;
use crate::kept_certificates::KeptCertificates;
use crate::model::{Delta, HostKey, Translation};
use crate::objects::ObjectId;
use crate::owner_table::RowId;
use crate::stages::{Key, Stages, Unit};
pub use class_usage::ClassUsage;
pub use host_list::HostOwner;
use ledger::Ledger;
pub use owner_changes::OwnerChange;
use owners::RowChange;
use public_services::PublicServices;
use refcounts::RefCounts;
use reservations::Reservations;
use subdomains::Subdomains;
pub use units::BudgetUsage;

/// Keeps a cluster state and its translation up to date.
///
/// After every step the result equals that of [`crate::translate`], with the owner table from before the step or after
/// it. A unit of work runs only if a key that it declares has changed, and an unchanged result invalidates nothing.
///
/// A clone is independent and cheap, because the large collections are copied only where one side writes.
#[derive(Clone, Debug)]
pub struct Engine {
    cluster: ClusterState,
    stages: Stages,
    ledger: Ledger,
    refcounts: RefCounts,
    public_services: PublicServices,
    readers: Table<Key, SmallSet<Unit>>,
    unit_reads: Table<Unit, Arc<[Key]>>,
    changed_references: BTreeSet<ObjectId>,
    subdomains: Subdomains,
    queue: BTreeSet<Unit>,
    changed_rows: BTreeMap<RowId, RowChange>,
    reservations: Reservations,
    /// See [`crate::stages::DecidedHost::waiting`].
    waiting: Table<HostKey, SmallSet<CompactString>>,
    owner_changes: Vec<OwnerChange>,
    is_rebuilding: bool,
    nearly_full: BTreeMap<BudgetScope, Vec<BudgetUsage>>,
    started: bool,
    units_run: usize,
}

impl Engine {
    /// Creates an engine without objects. The first [`Engine::apply`] returns the whole translation as its delta.
    pub fn new(settings: Settings) -> Engine {
        Engine {
            cluster: ClusterState::new(settings),
            stages: Stages::default(),
            ledger: Ledger::default(),
            refcounts: RefCounts::default(),
            public_services: PublicServices::default(),
            readers: Table::default(),
            unit_reads: Table::default(),
            changed_references: BTreeSet::new(),
            subdomains: Subdomains::default(),
            queue: BTreeSet::new(),
            changed_rows: BTreeMap::new(),
            reservations: Reservations::default(),
            waiting: Table::default(),
            owner_changes: Vec::new(),
            is_rebuilding: false,
            nearly_full: BTreeMap::new(),
            started: false,
            units_run: 0,
        }
    }

    /// Applies changes in order, as one step, and returns what changed in the translation.
    ///
    /// The cost depends on the dependents of the changed objects. A class, Gateway or ProxyFleet affects all its
    /// Ingresses and routes; new settings cause a full translation.
    pub fn apply(&mut self, changes: Vec<Change>) -> Delta {
        self.units_run = 0;
        let changes_settings =
            |change: &Change| matches!(change, Change::Settings(new) if new != self.cluster.settings());
        if !self.started || changes.iter().any(changes_settings) {
            for change in changes.into_iter() {
                self.cluster.apply(&change);
            }
            return self.rebuild();
        }

        self.queue_changes(&changes);
        self.run();
        self.ledger.finish()
    }

    /// Queues the units that read what has changed or expired.
    fn queue_changes(&mut self, changes: &[Change]) {
        while let Some(target) = self.cluster.pop_expired_warning() {
            self.invalidate(&Key::PoliciesOf(target));
        }
        for change in changes {
            self.apply_change(change);
        }
        let now = self.cluster.time();
        while let Some(secret) = self.cluster.kept_certificates.pop_expired(now) {
            self.invalidate(&Key::Secret(secret));
        }
        self.queue.extend(self.reservations.ended(now).cloned().map(Unit::host));
    }

    /// Sets the time of the following steps, in Unix seconds. It only dates and expires what the engine records.
    pub fn set_time(&mut self, time: u32) {
        self.cluster.set_time(time);
    }

    /// Returns when the next reservation of a host ends, in Unix seconds. A step must run then, even without changes.
    pub fn next_reservation_end(&self) -> Option<u32> {
        self.reservations.next_end()
    }

    /// Serves the certificates that another engine has kept. Call it before the first step.
    pub fn restore_kept_certificates(&mut self, kept: KeptCertificates) {
        self.cluster.kept_certificates = kept;
    }

    /// Returns a sorted copy of the whole translation.
    pub fn translation(&self) -> Translation {
        self.ledger.translation()
    }

    /// Returns the current cluster state.
    pub fn cluster(&self) -> &ClusterState {
        &self.cluster
    }

    pub(crate) fn stages(&self) -> &Stages {
        &self.stages
    }

    /// Returns the number of units that the last step ran, as a measure of its cost. Each object that is checked
    /// against a budget counts as a unit.
    pub fn units_run(&self) -> usize {
        self.units_run
    }

    /// Returns what the served objects and their data cost against the budgets of their fleets, in bytes.
    pub fn cost(&self) -> u64 {
        self.stages.budgets.sorted().into_iter().map(|(_, budget)| budget.used()).sum()
    }

    /// Returns the budgets of which 80 % or more is used.
    pub fn nearly_full_budgets(&self) -> impl Iterator<Item = &BudgetUsage> {
        self.nearly_full.values().flatten()
    }

    fn rebuild(&mut self) -> Delta {
        let old = self.started.then(|| self.translation());
        let cluster = std::mem::replace(&mut self.cluster, ClusterState::new(Settings::local(80, 443)));
        *self = Engine { cluster, started: true, is_rebuilding: true, ..Engine::new(Settings::local(80, 443)) };

        self.changed_rows.extend(self.cluster.owner_table().ids().map(|id| (id, RowChange::default())));
        self.cluster.fleet_shares = FleetShares::restored_from(Arc::clone(self.cluster.fleet_shares.latest()));
        self.enqueue_all();
        self.run();
        self.is_rebuilding = false;
        self.cluster.fleet_shares.restored = None;

        let whole = self.ledger.finish();
        // The new ledger reports everything as added, which is correct only for the first step.
        old.map_or(whole, |old| old.difference(&self.translation()))
    }

    fn run_first_unit(&mut self) {
        let Some(unit) = self.queue.pop_first() else { return };
        self.units_run += 1;
        self.run_unit(&unit);
        // Units invalidate only later units, so each runs once.
        debug_assert!(self.queue.first().is_none_or(|next| *next > unit), "{unit:?} woke an earlier unit");
    }

    fn run(&mut self) {
        while !self.queue.is_empty() {
            self.run_first_unit();
        }

        self.refcounts.flush(&self.stages, &mut self.ledger);
        self.flush_public_addresses();
        // Last, so that the table of a step that panics can be used again.
        self.flush_rows();
        if !self.queue.is_empty() {
            self.run();
        }
    }
}
