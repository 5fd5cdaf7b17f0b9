//! Translates one step of changes, and makes the result the desired state of the fleets.

use k8s_openapi::jiff::Timestamp;
use translate::{Change, OwnerTable};

use super::{Worker, status_inputs};
use crate::changes::recorder::Recorder;
use crate::fleets::declared::Declared;
use crate::report::Report;
use crate::source::{Batch, Seen};

impl Worker {
    /// Translates and publishes changes, unless the guard still waits for the initial sync. The initial state is
    /// published even if it is empty.
    ///
    /// Returns the objects whose data the source has read again as a result.
    pub(super) fn publish_once(&mut self, mut changes: Vec<Change>, seen: Seen) -> Option<Batch> {
        let paused = self.broken_files.paused().or_else(|| self.guard.suspicion());
        self.publisher.report.update(|report| report.set_paused(paused));
        if !self.guard.is_open() {
            return None;
        }

        // The history shows what was edited, so it gets the changes before the safeguards replace any.
        let edits = if self.has_published { &changes[..] } else { &[] };
        let mut recorder = Recorder::new(edits, self.translator.cluster(), &mut self.pending.writes);
        self.safeguards.prepare(self.clock.now_ms(), &mut changes, self.translator.engine());
        changes.append(&mut self.pending.internal);

        let has_work = !changes.is_empty() || !self.has_published || self.has_expired_state();
        let reloaded = if has_work { self.translate(changes, seen, &mut recorder) } else { None };

        self.safeguards.published(self.translator.engine());
        recorder.finish(&self.publisher.status());
        reloaded
    }

    /// Returns the objects whose data the source has read again as a result.
    fn translate(&mut self, changes: Vec<Change>, seen: Seen, recorder: &mut Recorder) -> Option<Batch> {
        let is_initial_sync = !self.has_published;
        // The initial sync is no change, and a follower pushes nothing. Its report keeps the times for a failover.
        let is_timed = !is_initial_sync && self.publisher.report.read(Report::leads);
        if is_initial_sync {
            self.has_published = true;
            // Save first, so that the counts survive a crash right after publishing.
            self.save_counts();
        }

        let outcome = self.translator.apply(changes);
        self.announce_owner_table();

        let mut timer =
            is_timed.then(|| self.publisher.timeline.translated(seen.at, seen.after_write, &outcome.applied));
        self.publisher.changed(&outcome.applied, &outcome.faults);
        let changed: Vec<_> = outcome.applied.iter().filter_map(Change::object_id).collect();
        // Publishing the initial sync needs the most memory.
        drop(outcome.applied);

        for delta in outcome.deltas {
            recorder.capture(&delta, &self.publisher.fleets);
            self.publisher.publish_timed(delta, timer.as_mut());
        }
        if is_initial_sync || changed.iter().any(Declared::depends_on_object) {
            self.publisher.fleets.declare(Declared::of(self.translator.cluster()));
        }
        drop(timer);

        // The rest comes last, so that it does not delay the push.
        status_inputs::report_budgets(&self.publisher, self.translator.engine());
        self.report_owner_changes();
        let references = self.translator.take_changed_references();
        let reloaded = self.source.review_data(self.translator.engine(), &changed, references);
        self.status_inputs.update(&self.publisher, self.translator.cluster(), changed);
        reloaded
    }

    fn save_counts(&self) {
        if let Some(uid) = self.guard.cluster_id() {
            self.saved_counts.set_cluster_id(uid);
        }
        if let Err(error) = self.saved_counts.save(&self.guard.objects()) {
            tracing::warn!(%error, repeats = true, "failed to save the object counts");
        }
    }

    /// Applies a stored owner table. Before the first publication, it becomes part of that.
    pub(crate) fn restore_owner_table(&mut self, table: &OwnerTable) {
        let delta = self.translator.restore_owner_table(table);
        if !delta.is_empty() {
            self.publisher.publish(delta);
        }
        self.announce_owner_table();
        self.report_owner_changes();
    }

    fn report_owner_changes(&mut self) {
        let changes = self.translator.take_owner_changes();
        if !changes.is_empty() {
            self.publisher.report.update(|report| report.owners_changed(changes, Timestamp::now().as_second()));
        }
    }

    fn announce_owner_table(&self) {
        let version = self.has_published.then(|| self.translator.cluster().owner_table().version());
        self.owner_table_version.send_if_modified(|known| std::mem::replace(known, version) != version);
    }
}
