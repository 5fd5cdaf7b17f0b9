//! Passes the updates of the source through the deletion guard, and adds them to the backlog.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use manifests::FileFinding;
use translate::{Change, ObjectId};

use super::Worker;
use crate::pipeline::fair_queue::FoundBy;
use crate::report::history::parse_object;
use crate::source::cluster::Stored;
use crate::source::{Batch, Seen, Source};

/// What remains to be done for updates that were taken in.
pub(super) struct Intake {
    /// The changes that bypass the backlog, to be published in one step.
    pub(super) immediate: Vec<Change>,
    /// When the oldest of them was observed.
    pub(super) seen: Seen,
    /// See [`Batch::stored`].
    pub(super) stored: Vec<(ObjectId, Option<Arc<Stored>>)>,
}

impl Worker {
    /// Guards and queues the changes in `batches`, and reports their findings. It publishes nothing.
    pub(super) fn take_in(&mut self, batches: impl IntoIterator<Item = Batch>, started: Instant) -> Intake {
        let now_ms = self.clock.now_ms();
        let mut intake = Intake { immediate: Vec::new(), seen: Seen::at(started), stored: Vec::new() };

        for Batch { part, mut observed, mut listed, findings, stored, is_crd_deleted, writes, seen } in batches {
            intake.stored.extend(stored);
            // The history of changes does not include the initial sync.
            if self.has_published {
                self.pending.writes.extend(writes);
            }

            if !self.has_published {
                self.broken_files.update(&findings);
            }
            // Until it gets a list, the guard buffers what it observes.
            if let Some(delayed) = listed.take_if(|_| self.broken_files.delay_list()) {
                observed.extend(delayed.changes);
            }

            let observed = self.guard.observed(part, observed);
            let listed = listed.map(|listing| self.guard.listed(now_ms, part, listing)).unwrap_or_default();

            let seen = seen.unwrap_or(Seen::at(started));
            for (mut changes, found_by) in [(observed, FoundBy::Watch), (listed, FoundBy::List)] {
                if self.has_published {
                    self.safeguards.hold_deletions(&mut changes, is_crd_deleted, self.translator.engine());
                }
                let immediate = self.enqueue(changes, seen, found_by);
                if !immediate.is_empty() {
                    intake.seen = intake.seen.with(seen);
                    intake.immediate.extend(immediate);
                }
            }

            self.report_findings(findings);
        }
        intake
    }

    /// Adds changes to the backlog, or returns them if they must be published in one step.
    pub(super) fn enqueue(&mut self, changes: Vec<Change>, seen: Seen, found_by: FoundBy) -> Vec<Change> {
        if !self.has_published || matches!(self.source, Source::Directory(..)) {
            return changes;
        }

        for change in changes {
            self.pending.backlog.push(change, seen, found_by);
        }
        Vec::new()
    }

    /// Reports findings, but keeps that of a repaired object until its new version is published.
    fn report_findings(&mut self, all: Vec<(PathBuf, Vec<FileFinding>)>) {
        let mut reported = Vec::new();
        for (path, findings) in all {
            if findings.is_empty() && self.is_in_backlog(&path) {
                self.pending.resolved_findings.insert(path);
            } else {
                self.pending.resolved_findings.remove(&path);
                reported.push((path, findings));
            }
        }

        if !reported.is_empty() {
            self.publisher.report.update(|report| report.files(reported));
        }
    }

    /// Clears the findings of the repaired objects that have left the backlog.
    pub(super) fn clear_resolved_findings(&mut self) {
        let cleared = self.pending.resolved_findings.iter().map(|path| (path.clone(), Vec::new())).collect();
        self.report_findings(cleared);
    }

    /// The path of a finding from a cluster is `Kind/namespace/name`.
    fn is_in_backlog(&self, path: &Path) -> bool {
        path.to_str().and_then(parse_object).is_some_and(|id| self.pending.backlog.contains(&id))
    }
}
