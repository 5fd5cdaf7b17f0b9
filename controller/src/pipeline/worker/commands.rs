//! Handles the commands that other tasks send to the pipeline thread.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use serde_json::{Value, json};
use translate::objects::NO_TIME;

use super::Worker;
use crate::pipeline::handle::{Command, DebugView};
use crate::pipeline::safeguards::StoredState;
use crate::source::Seen;

impl Worker {
    pub(super) fn handle(&mut self, command: Command) {
        match command {
            Command::Rescan(reply) => self.waiting.push(reply),
            Command::Apply(change) => self.queued.push(change),
            Command::RestoreOwnerTable(table, reply) => {
                self.restore_owner_table(&table);
                let _ = reply.send(());
            }
            Command::OwnerTable(reply) => drop(reply.send(self.translator.cluster().owner_table().clone())),
            Command::RestoreState(state, reply) => {
                self.restore_state(state);
                let _ = reply.send(());
            }
            Command::Promote(fleet, reply) => {
                let promoted = self.safeguards.rollouts.promote(fleet.as_deref());
                self.publish(Vec::new(), Seen::at(Instant::now()));
                drop(reply.send(promoted));
            }
            Command::Snapshot(reply) => {
                drop(reply.send((self.translator.cluster().clone(), self.translator.engine().translation())));
            }
            Command::HostOwners(reply) => drop(reply.send(self.translator.engine().hosts())),
            Command::LookUp(references, _permit, reply) => {
                // The lookup only reads, so a panic on a tenant's request leaves the engine intact.
                let look_up = AssertUnwindSafe(|| references.look_up(self.translator.engine()));
                drop(reply.send(catch_unwind(look_up).ok().flatten()));
            }
            Command::Confirm(reply) => {
                let mut passed = self.guard.confirm();
                passed.extend(self.safeguards.confirm());
                let seen = Seen::at(Instant::now());
                let immediate = self.enqueue(passed, seen, true);
                self.publish(immediate, seen);
                self.scanned.push((self.backlog.position(), reply));
            }
            Command::Debug(view, reply) => {
                let _ = reply.send(match view {
                    DebugView::Objects => self.debug_objects(),
                    DebugView::Config => self.publisher.fleets.debug_config(),
                });
            }
        }
    }

    /// Applies what a leader has stored. Before the first publication, it becomes part of that.
    pub(crate) fn restore_state(&mut self, state: Option<StoredState>) {
        if let Some(state) = &state {
            self.translator.restore_fleet_shares(&state.shares);
        }
        let mut passed =
            self.guard.set_unconfirmed(&state.as_ref().map(|it| it.definitions.kinds.clone()).unwrap_or_default());
        let confirmed = self.safeguards.restore(state);
        let seen = Seen::at(Instant::now());
        // A new leader must not serve the confirmed deletions for another moment, so they bypass the backlog.
        passed.extend(confirmed);
        self.publish(passed, seen);
    }

    /// Lists the active objects without their contents, which may be secret.
    fn debug_objects(&self) -> Value {
        let objects: Vec<Value> = self
            .translator
            .cluster()
            .iter()
            .map(|object| {
                let metadata = object.metadata();
                json!({
                    "ref": object.reference().to_string(),
                    "uid": &*metadata.uid,
                    "creationTimestamp": Some(metadata.creation_timestamp).filter(|created| *created != NO_TIME),
                    "generation": metadata.generation,
                })
            })
            .collect();
        json!({ "objects": objects, "ignored": self.source.ignored(), "paused": self.guard.paused() })
    }
}
