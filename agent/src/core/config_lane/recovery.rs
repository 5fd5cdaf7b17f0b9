//! Recovers an interrupted commit by accepting it, retrying it or finding the resource that crashed `scalwsd`.

use std::collections::BTreeSet;

use proxy_api::admin::ReloadResponse;
use proxy_api::packed::PackedResource;
use proxy_api::{Digest, Key};
use push::rejection;

use super::reject::Failure;
use super::{ConfigLane, Phase, QUARANTINED, leaves};
use crate::core::types::{CallError, Effect};

impl ConfigLane {
    /// Decides what to do with the open commit, based on the state that `scalwsd` reported.
    pub(super) fn recover(&mut self, out: &mut Vec<Effect>) {
        let (Some(up), Some(pending)) = (&self.up, &self.pending) else { return };
        let runs = up.root == pending.head.root
            && (up.commit == pending.head.commit && up.journal.as_deref() == Some(&*self.journal)
                || pending.changes.is_empty() && self.head.is_some());
        if runs {
            return self.accept(out);
        }

        let crashes: BTreeSet<&String> = pending.tries.iter().filter(|start| **start != up.start).collect();
        if crashes.is_empty() {
            return self.attempt(out);
        }
        if pending.checked_for < crashes.len() {
            let commit = pending.head.commit;
            self.phase = Phase::Checking;
            out.push(Effect::Check { journal: self.journal.clone(), commit });
            return;
        }

        let message = match crashes.len() {
            1 => "scalwsd crashed while loading the configuration".to_owned(),
            n => format!("scalwsd crashed {n} times while loading the configuration"),
        };
        if !pending.dead.is_empty() {
            // The cause can also be an accepted resource, since a new process loads everything.
            let kept = |key: &Key| if pending.changes.removes.contains(key) { None } else { self.accepted(key) };
            let leaf = |key: &Key| pending.changes.puts.get(key).or_else(|| kept(key)).map(PackedResource::leaf);
            let blamed: Vec<Digest> = pending.dead.iter().filter_map(leaf).take(QUARANTINED).collect();
            self.quarantine(&blamed);
            return self.roll_back(rejection::CRASHED, message, blamed, Failure::Permanent, out);
        }
        if crashes.len() < 2 {
            return self.attempt(out);
        }

        // The crashes may have an external cause, so quarantine nothing locally. The controller decides, based on what
        // is live on other proxies. Too many suspects are not reported at all.
        let suspects: Vec<Digest> = leaves(&pending.changes).take(QUARANTINED + 1).collect();
        if suspects.is_empty() || suspects.len() > QUARANTINED {
            let message = format!("{message}; no resource was identified as the cause");
            return self.roll_back(rejection::CRASH_LOOP, message, Vec::new(), Failure::Transient, out);
        }
        self.roll_back(rejection::CRASHED, message, suspects, Failure::Permanent, out);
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
        if let Some(pending) = &mut self.pending {
            let now = self.up.as_ref().map(|up| up.start.as_str());
            let crashes: BTreeSet<&str> =
                pending.tries.iter().map(String::as_str).filter(|s| Some(*s) != now).collect();
            pending.checked_for = crashes.len();
            pending.dead = dead.to_vec();
        }
        self.advance(out);
    }

    pub(super) fn repaired(&mut self, result: Result<ReloadResponse, CallError>, out: &mut Vec<Effect>) {
        match result {
            Ok(response) => {
                let good = self.head.is_some_and(|head| head.root == response.root);
                if let Some(up) = &mut self.up {
                    up.root = response.root;
                    up.repair_failed = !good;
                }
                self.phase = Phase::Idle;
                self.take_not_live(response.not_live, out);
            }
            Err(CallError::Refused(_) | CallError::Journal(_) | CallError::Conflict(_)) => {
                self.phase = Phase::Idle;
                if let Some(up) = &mut self.up {
                    up.repair_failed = true;
                }
            }
            Err(CallError::Gone) => return self.down(),
        }
        self.advance(out);
    }

    /// Handles a failed write. An open commit is rolled back. Any other failure leaves the journal and the core
    /// inconsistent and requires a restart.
    pub(in crate::core) fn volume_failed(&mut self, message: &str, out: &mut Vec<Effect>) {
        if self.phase == Phase::Reloading && self.pending.is_some() {
            // The file length is now unknown, so force a truncation.
            self.len = u64::MAX;
            return self.roll_back(rejection::VOLUME, message.to_owned(), Vec::new(), Failure::Transient, out);
        }
        out.push(Effect::Fatal(format!("cannot write the configuration journal: {message}")));
    }
}
