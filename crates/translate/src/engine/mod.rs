//! The incremental engine turns changes into deltas, at a cost proportional to the change.

mod ledger;
mod readers;
mod refcounts;
mod units;

use std::collections::BTreeSet;

use crate::cluster::{Change, Settings, World};
use crate::collections::{Set, Table};
use crate::model::{Delta, Translation};
use crate::stages::{Key, Stages, Unit};
use ledger::Ledger;
use refcounts::Needs;

/// Keeps a cluster state and its translation up to date.
///
/// After every step the result equals that of [`crate::translate`]. A unit of work runs only if a key that it declares
/// has changed, and an unchanged result invalidates nothing.
#[derive(Debug)]
pub struct Engine {
    world: World,
    stages: Stages,
    ledger: Ledger,
    needs: Needs,
    dependents: Table<Key, Set<Unit>>,
    host_reads: Table<Unit, Box<[Key]>>,
    queue: BTreeSet<Unit>,
    started: bool,
    units_run: usize,
}

impl Engine {
    /// Creates an engine without objects. The first [`Engine::apply`] returns the whole translation as its delta.
    pub fn new(settings: Settings) -> Engine {
        Engine {
            world: World::new(settings),
            stages: Stages::default(),
            ledger: Ledger::default(),
            needs: Needs::default(),
            dependents: Table::default(),
            host_reads: Table::default(),
            queue: BTreeSet::new(),
            started: false,
            units_run: 0,
        }
    }

    /// Applies changes in order, as one step, and returns what changed in the translation.
    ///
    /// The cost depends on the dependents of the changed objects. An IngressClass or ProxyFleet affects all its
    /// Ingresses; new settings cause a full translation.
    pub fn apply(&mut self, changes: Vec<Change>) -> Delta {
        self.units_run = 0;
        let anew = !self.started
            || changes.iter().any(|change| matches!(change, Change::Settings(new) if new != self.world.settings()));
        if anew {
            changes.iter().for_each(|change| self.world.apply(change));
            return self.start_anew();
        }
        for change in &changes {
            self.take(change);
        }
        self.run();
        self.ledger.finish()
    }

    /// Returns a sorted copy of the whole translation.
    pub fn translation(&self) -> Translation {
        self.ledger.translation()
    }

    /// Returns the current cluster state.
    pub fn world(&self) -> &World {
        &self.world
    }

    /// Returns the number of units that the last step ran, as a measure of its cost.
    pub fn units_run(&self) -> usize {
        self.units_run
    }

    fn start_anew(&mut self) -> Delta {
        let old = self.started.then(|| self.translation());
        let world = std::mem::replace(&mut self.world, World::new(Settings::local(80, 443)));
        *self = Engine { world, started: true, ..Engine::new(Settings::local(80, 443)) };
        self.enqueue_all();
        self.run();
        let whole = self.ledger.finish();
        // The new ledger reports everything as added, which is correct only for the first step.
        old.map_or(whole, |old| old.difference(&self.translation()))
    }

    fn run(&mut self) {
        // Units invalidate only later units, so each runs once.
        while let Some(unit) = self.queue.pop_first() {
            self.units_run += 1;
            self.run_unit(&unit);
            debug_assert!(self.queue.first().is_none_or(|next| *next > unit), "{unit:?} woke an earlier unit");
        }
        self.needs.settle(&self.stages, &mut self.ledger);
    }
}
