//! The engine: changes in, differences out, at the cost of the change.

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

/// Keeps a world and its translation, and tells what each change makes different.
///
/// After every step the translation equals [`crate::translate`] of the world. Units run in fixed stages; those run whose
/// declared reads changed, and a unit whose result stays the same wakes nobody.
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
    /// Over an empty world. Nothing is translated before the first [`Engine::apply`], whose delta holds everything.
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

    /// Takes in changes, in their order, as one step.
    ///
    /// The cost of an object is that of what depends on it, however large the world is. An IngressClass costs what all
    /// its Ingresses cost, and so does a ProxyFleet; other settings cost what the whole world costs.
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

    /// What the world comes to now. Costs what the world is large.
    pub fn translation(&self) -> Translation {
        self.ledger.translation()
    }

    /// The world.
    pub fn world(&self) -> &World {
        &self.world
    }

    /// How many units the last step ran: the measure of what it cost.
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
        // What was made anew is not what changed, unless there was nothing before.
        old.map_or(whole, |old| old.difference(&self.translation()))
    }

    fn run(&mut self) {
        // Units wake only later units, so each runs once.
        while let Some(unit) = self.queue.pop_first() {
            self.units_run += 1;
            self.run_unit(&unit);
            debug_assert!(self.queue.first().is_none_or(|next| *next > unit), "{unit:?} woke an earlier unit");
        }
        self.needs.settle(&self.stages, &mut self.ledger);
    }
}
