//! Rejects pushes and rolls back their commits; [`push::rejection`] lists all reasons.

use proxy_api::{Digest, Record};
use push::Version;

use super::{ConfigLane, Phase, version_of};
use crate::core::types::{Effect, Report};

/// Whether a retry of the rejected root may succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    Transient,
    Permanent,
}

impl ConfigLane {
    /// Returns the reason if a version is outdated or conflicts with the applied one.
    pub(super) fn fence(&self, version: Version, root: Digest) -> Option<String> {
        if version.epoch < self.highest_epoch {
            return Some(format!(
                "epoch {} is older than the highest seen epoch {}",
                version.epoch, self.highest_epoch
            ));
        }

        let head = self.head?;
        let applied = version_of(&head);
        if version < applied {
            return Some(format!("version {version} is older than the applied version {applied}"));
        }
        if version == applied && root != head.root {
            return Some(format!("version {version} was already applied with a different root"));
        }
        None
    }

    /// Rolls back the open commit and rejects its push.
    pub(super) fn roll_back(
        &mut self,
        code: &'static str,
        message: String,
        leaves: Vec<Digest>,
        failure: Failure,
        out: &mut Vec<Effect>,
    ) {
        let Some(pending) = self.pending.take() else { return };
        self.phase = Phase::Idle;
        self.truncate_to(self.settled, out);
        if std::mem::take(&mut self.quarantined_unwritten) {
            self.append_settled(&[Record::Quarantined { leaves: self.quarantined.clone() }], out);
        }

        // Only the stream that sent the transfer expects its NACK.
        if pending.stream == self.stream {
            let version = version_of(&pending.head);
            let root = pending.head.root;
            let transient = failure == Failure::Transient;
            out.push(Effect::Report(Report::Refused { version, root, code, message, leaves, transient }));
        }

        self.unlink_unreferenced(out);
        self.advance(out);
    }

    pub(super) fn refuse(
        &mut self,
        version: Version,
        root: Digest,
        code: &'static str,
        message: String,
        failure: Failure,
        out: &mut Vec<Effect>,
    ) {
        let transient = failure == Failure::Transient;
        out.push(Effect::Report(Report::Refused { version, root, code, message, leaves: Vec::new(), transient }));
    }
}
