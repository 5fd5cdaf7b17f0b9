//! Recovers an interrupted commit by accepting it, retrying it or finding the resource that crashed `scalwsd`.

use std::collections::BTreeSet;

use proxy_api::admin::ReloadResponse;
use proxy_api::{Digest, Key, digest};
use push::rejection;

use super::{ConfigLane, Phase, QUARANTINED, leaves};
use crate::core::types::{CallError, Effect};

impl ConfigLane {
    /// Decides what to do with the open commit, based on the state that `scalwsd` reported.
    pub(super) fn settle(&mut self, out: &mut Vec<Effect>) {
        let (Some(up), Some(work)) = (&self.up, &self.work) else { return };
        let runs = up.root == work.head.root
            && (up.commit == work.head.commit && up.journal.as_deref() == Some(&*self.journal)
                || work.changes.is_empty() && self.head.is_some());
        if runs {
            return self.accept(out);
        }
        let deaths: BTreeSet<&String> = work.tries.iter().filter(|start| **start != up.start).collect();
        if deaths.is_empty() {
            return self.attempt(out);
        }
        if work.checked_for < deaths.len() {
            let commit = work.head.commit;
            self.phase = Phase::Checking;
            out.push(Effect::Check { journal: self.journal.clone(), commit });
            return;
        }
        let message = match deaths.len() {
            1 => "scalwsd died while it loaded it".to_owned(),
            n => format!("scalwsd died {n} times while it loaded it"),
        };
        if !work.dead.is_empty() {
            // The cause can also be an accepted resource, since a new process loads everything.
            let body = |key: &Key| match work.changes.get(key) {
                Some(change) => change.as_ref().map(|stored| &stored.body),
                None => self.resources.get(key).map(|stored| &stored.body),
            };
            let leaf = |key: &Key| body(key).map(|body| digest::leaf(key, body));
            let blamed: Vec<Digest> = work.dead.iter().filter_map(leaf).take(QUARANTINED).collect();
            self.quarantine(&blamed);
            return self.abandon(rejection::CRASHED, message, blamed, false, out);
        }
        if deaths.len() < 2 {
            return self.attempt(out);
        }
        // The crashes may have an external cause, so quarantine nothing locally. The controller decides, based on what
        // is live on other proxies. Too many suspects are not reported at all.
        let suspects: Vec<Digest> = leaves(&work.changes).collect();
        if suspects.is_empty() || suspects.len() > QUARANTINED {
            let message = format!("{message}, and no single resource is to blame");
            return self.abandon(rejection::DIED, message, Vec::new(), true, out);
        }
        self.abandon(rejection::CRASHED, message, suspects, false, out);
    }

    /// Quarantines leaves. They are journaled when the open commit is rolled back.
    fn quarantine(&mut self, leaves: &[Digest]) {
        let new: BTreeSet<Digest> = leaves.iter().copied().collect();
        self.quarantined.retain(|leaf| !new.contains(leaf));
        self.quarantined.splice(0..0, new);
        self.quarantined.truncate(QUARANTINED);
        self.quarantined_unwritten = true;
    }

    pub(in crate::core) fn checked(&mut self, dead: &[Key], out: &mut Vec<Effect>) {
        if self.phase != Phase::Checking {
            return;
        }
        self.phase = Phase::Idle;
        if let Some(work) = &mut self.work {
            let now = self.up.as_ref().map(|up| up.start.as_str());
            let deaths: BTreeSet<&str> = work.tries.iter().map(String::as_str).filter(|s| Some(*s) != now).collect();
            work.checked_for = deaths.len();
            work.dead = dead.to_vec();
        }
        self.pump(out);
    }

    pub(super) fn repaired(&mut self, result: Result<ReloadResponse, CallError>, out: &mut Vec<Effect>) {
        match result {
            Ok(answer) => {
                let good = self.head.is_some_and(|head| head.root == answer.root);
                if let Some(up) = &mut self.up {
                    up.root = answer.root;
                    up.repair_failed = !good;
                }
                self.phase = Phase::Idle;
                self.take_not_live(answer.not_live, out);
            }
            Err(CallError::Refused(_) | CallError::Conflict(_)) => {
                self.phase = Phase::Idle;
                if let Some(up) = &mut self.up {
                    up.repair_failed = true;
                }
            }
            Err(CallError::Gone) => return self.down(),
        }
        self.pump(out);
    }

    /// Handles a failed write. An open commit is rolled back. Any other failure leaves the journal and the core
    /// inconsistent and requires a restart.
    pub(in crate::core) fn volume_failed(&mut self, message: &str, out: &mut Vec<Effect>) {
        if self.phase == Phase::Reloading && self.work.is_some() {
            // The file length is now unknown, so force a truncation.
            self.len = u64::MAX;
            return self.abandon(rejection::VOLUME, message.to_owned(), Vec::new(), true, out);
        }
        out.push(Effect::Fatal(format!("cannot write the configuration journal: {message}")));
    }
}
