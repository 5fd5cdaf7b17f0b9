//! The incremental engine turns changes into deltas, at a cost proportional to the change.

mod data_references;
mod edits;
mod entries;
mod ledger;
mod pins;
mod public_services;
mod readers;
mod record;
mod refcounts;
mod subdomains;
mod units;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::claim_record::ClaimRecord;
use crate::cluster::{Change, ClusterState, Settings};
use crate::collections::{SmallSet, Table};
use crate::model::{Delta, Translation};
use crate::objects::ObjectId;
use crate::stages::{Key, Stages, Unit};
use crate::waiting_objects::WaitingObjects;
use entries::Edits;
use ledger::Ledger;
use public_services::PublicServices;
use refcounts::RefCounts;
use subdomains::Subdomains;

/// Keeps a cluster state and its translation up to date.
///
/// After every step the result equals that of [`crate::translate`]. A unit of work runs only if a key that it declares
/// has changed, and an unchanged result invalidates nothing.
#[derive(Debug)]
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
    /// Set during a step that dates claims, until they are dated.
    edits: Option<Edits>,
    record: ClaimRecord,
    record_version: u64,
    /// The time of the last step that dated claims, in Unix seconds.
    now: i64,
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
            edits: None,
            record: ClaimRecord::default(),
            record_version: 0,
            now: 0,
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
        let rebuild = !self.started
            || changes.iter().any(|change| matches!(change, Change::Settings(new) if new != self.cluster.settings()));
        if rebuild {
            changes.into_iter().for_each(|change| self.cluster.apply(&change));
            return self.rebuild();
        }
        for change in &changes {
            self.apply_change(change);
        }
        self.run();
        self.ledger.finish()
    }

    /// Makes the objects wait that waited in another engine. Call it before the first step.
    pub fn restore_waiting_objects(&mut self, waiting: WaitingObjects) {
        *self.cluster.waiting_objects_mut() = waiting;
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

    /// Returns the number of units that the last step ran, as a measure of its cost. Each object that is checked against
    /// a budget counts as a unit.
    pub fn units_run(&self) -> usize {
        self.units_run
    }

    /// Returns what all objects and their data cost against the budgets of their fleets, in bytes.
    pub fn cost(&self) -> u64 {
        self.stages.budgets.sorted().into_iter().map(|(_, budget)| budget.used).sum()
    }

    fn rebuild(&mut self) -> Delta {
        let old = self.started.then(|| self.translation());
        let cluster = std::mem::replace(&mut self.cluster, ClusterState::new(Settings::local(80, 443)));
        let (record, record_version, now) = (std::mem::take(&mut self.record), self.record_version, self.now);
        *self = Engine { cluster, record, record_version, now, started: true, ..Engine::new(Settings::local(80, 443)) };
        self.cluster.waiting_objects_mut().is_recorded = true;
        self.enqueue_all();
        self.run();
        let whole = self.ledger.finish();
        // The new ledger reports everything as added, which is correct only for the first step.
        old.map_or(whole, |old| old.difference(&self.translation()))
    }

    fn run(&mut self) {
        if self.edits.is_some() {
            self.run_while(Unit::precedes_hosts);
        }
        let edits = self.edits.take();
        edits.iter().for_each(|edits| self.date_claims(edits));
        self.run_while(|_| true);
        edits.iter().for_each(|edits| self.record_claims(edits));
        self.refcounts.flush(&self.stages, &mut self.ledger);
        self.flush_public_addresses();
    }

    fn run_while(&mut self, is_due: fn(&Unit) -> bool) {
        // Units invalidate only later units, so each runs once.
        while self.queue.first().is_some_and(is_due)
            && let Some(unit) = self.queue.pop_first()
        {
            self.units_run += 1;
            self.run_unit(&unit);
            debug_assert!(self.queue.first().is_none_or(|next| *next > unit), "{unit:?} woke an earlier unit");
        }
    }
}
