//! Handles the commands that other tasks send to the pipeline thread.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use serde_json::{Value, json};
use translate::objects::NO_TIME;

use super::Worker;
use crate::pipeline::fair_queue::FoundBy;
use crate::pipeline::handle::{Command, DebugView};
use crate::pipeline::safeguards::StoredState;
use crate::source::{Seen, Source};

impl Worker {
    pub(super) fn handle(&mut self, command: Command) {
        match command {
            Command::Rescan(reply) => self.rescans.request(reply),
            Command::CatchUp(reply) => match self.source {
                Source::Directory(..) => self.rescans.request(reply),
                Source::Cluster(_) => self.rescans.wait_for_backlog(&self.pending.backlog, reply),
            },
            Command::Apply(change) => self.pending.internal.push(change),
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
            Command::Snapshot(reply) => drop(reply.send(self.translator.engine().clone())),
            Command::HostOwners(None, reply) => drop(reply.send(self.translator.engine().hosts())),
            Command::HostOwners(Some(objects), reply) => drop(reply.send(self.translator.engine().hosts_of(&objects))),
            Command::ContestedHosts(id, _permit, reply) => {
                drop(reply.send(self.translator.engine().contested_hosts(&id)));
            }
            Command::LookUp(references, _permit, reply) => {
                // The lookup only reads, so a panic on a tenant's request leaves the engine intact.
                let look_up = AssertUnwindSafe(|| references.look_up(self.translator.engine()));
                drop(reply.send(catch_unwind(look_up).ok().flatten()));
            }
            Command::Confirm(reply) => {
                self.broken_files.confirm();
                let mut passed = self.guard.confirm();
                passed.extend(self.safeguards.confirm());
                let seen = Seen::at(Instant::now());
                let immediate = self.enqueue(passed, seen, FoundBy::List);
                self.publish(immediate, seen);
                self.rescans.wait_for_backlog(&self.pending.backlog, reply);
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
            let delta = self.translator.restore_fleet_shares(&state.shares);
            if !delta.is_empty() {
                self.publisher.publish(delta);
                super::status_inputs::report_budgets(&self.publisher, self.translator.engine());
            }
        }

        let unconfirmed = state.as_ref().map(|state| state.definitions.kinds.clone()).unwrap_or_default();
        let mut passed = self.guard.set_unconfirmed(&unconfirmed);
        let confirmed = self.safeguards.restore(state);

        // A new leader must not serve the confirmed deletions for another moment, so they bypass the backlog.
        passed.extend(confirmed);
        self.publish(passed, Seen::at(Instant::now()));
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
        json!({ "objects": objects, "ignored": self.source.ignored(), "paused": self.paused() })
    }
}
