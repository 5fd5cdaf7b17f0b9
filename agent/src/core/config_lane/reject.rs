//! Rejects pushes and rolls back their commits; [`push::rejection`] lists all reasons.

use proxy_api::{Digest, Record};
use push::Version;

use super::{ConfigLane, Phase, version_of};
use crate::core::types::{Effect, Report};

impl ConfigLane {
    /// Returns the reason if a version is outdated or conflicts with the applied one.
    pub(super) fn fence(&self, version: Version, root: Digest) -> Option<String> {
        if version.epoch < self.highest_epoch {
            return Some(format!("epoch {} is below {}, which was seen", version.epoch, self.highest_epoch));
        }
        let head = self.head?;
        let applied = version_of(&head);
        if version < applied {
            return Some(format!("{version} is below {applied}, which was applied"));
        }
        (version == applied && root != head.root).then(|| format!("{version} was applied with another root"))
    }

    /// Rolls back the open commit and rejects its push.
    pub(super) fn abandon(
        &mut self,
        code: &'static str,
        message: String,
        leaves: Vec<Digest>,
        transient: bool,
        out: &mut Vec<Effect>,
    ) {
        let Some(work) = self.work.take() else { return };
        self.phase = Phase::Idle;
        self.cut_to(self.settled, out);
        if std::mem::take(&mut self.quarantined_unwritten) {
            self.append_settled(&[Record::Quarantined { leaves: self.quarantined.clone() }], out);
        }
        let (version, root) = (version_of(&work.head), work.head.root);
        if work.stream == self.stream {
            out.push(Effect::Report(Report::Refused { version, root, code, message, leaves, transient }));
        }
        self.unlink_unnamed(out);
        self.pump(out);
    }

    pub(super) fn refuse(
        &mut self,
        version: Version,
        root: Digest,
        code: &'static str,
        message: String,
        transient: bool,
        out: &mut Vec<Effect>,
    ) {
        out.push(Effect::Report(Report::Refused { version, root, code, message, leaves: Vec::new(), transient }));
    }
}
