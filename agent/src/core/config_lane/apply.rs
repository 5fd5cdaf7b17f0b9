//! Applies a transfer: validates, journals, reloads, reads back and accepts it.

use std::collections::BTreeSet;
use std::sync::Arc;

use proxy_api::admin::{ConfigResponse, NotLive, ReloadResponse};
use proxy_api::packed::{Changes, Digests, PackedResource};
use proxy_api::record::encode_transaction;
use proxy_api::{Digest, Head, Lines, Record};
use push::Version;
use push::agent_session::{Timings, Transfer};
use push::rejection;

use super::reject::Failure;
use super::{ConfigLane, OpenCommit, Phase, leaves, pair, version_of};
use crate::core::compaction;
use crate::core::types::{CallError, Effect, Report};
use crate::core::validate::{TransferError, plan};

impl ConfigLane {
    pub(super) fn start(&mut self, mut transfer: Transfer, out: &mut Vec<Effect>) {
        let version = transfer.version;
        if let Some(fenced) = self.fence(version, transfer.root) {
            return self.refuse(version, transfer.root, rejection::FENCED, fenced, Failure::Transient, out);
        }

        // Collected first, because `plan` takes the puts out of the transfer.
        let referenced: BTreeSet<Digest> = transfer.puts.packed().flat_map(PackedResource::secrets).collect();
        let planned = plan(&mut transfer, &self.tree, &self.absent, &self.keys);
        let changes = match planned {
            Ok(changes) => changes,
            Err(e) => {
                let (code, failure) = match &e {
                    TransferError::Body(_) => (rejection::INVALID_BODY, Failure::Permanent),
                    TransferError::BaseLost | TransferError::SecretsMissing(_) => {
                        (rejection::BASE_LOST, Failure::Transient)
                    }
                };
                return self.refuse(version, transfer.root, code, e.to_string(), failure, out);
            }
        };

        let quarantined: Vec<Digest> = leaves(&changes).filter(|leaf| self.quarantined.contains(leaf)).collect();
        if !quarantined.is_empty() {
            let message = "the configuration contains a resource that previously crashed scalwsd".to_owned();
            let report = Report::Refused {
                version,
                root: transfer.root,
                code: rejection::CRASHED,
                message,
                leaves: quarantined,
                transient: false,
            };
            return out.push(Effect::Report(report));
        }

        // The key files come before the commit, so that the journal never refers to a missing one.
        self.truncate_to(self.settled, out);
        for (digest, bytes) in transfer.blobs {
            if referenced.contains(&digest) && self.keys.insert(digest) {
                out.push(Effect::WriteKey { digest, bytes });
            }
        }
        self.begin_commit(version, transfer.root, changes, out);
    }

    /// Journals the changes and starts the reload.
    fn begin_commit(&mut self, version: Version, root: Digest, changes: Changes, out: &mut Vec<Effect>) {
        self.last_commit += 1;
        let head = Head { commit: self.last_commit, version: pair(version), root };
        let changes = Arc::new(changes);
        self.append(Lines::transaction(Arc::clone(&changes), head), out);

        self.pending = Some(OpenCommit {
            head,
            changes,
            tries: Vec::new(),
            checked_for: 0,
            dead: Vec::new(),
            end: self.len,
            timings: Timings::default(),
            stream: self.stream,
        });
        self.attempt(out);
    }

    /// Requests a reload of the open commit.
    pub(super) fn attempt(&mut self, out: &mut Vec<Effect>) {
        let (Some(up), Some(pending)) = (&self.up, &mut self.pending) else { return };
        let start = up.start.clone();
        // Record each process once, because the records are used to count crashes.
        let is_new_process = !pending.tries.contains(&start);
        if is_new_process {
            pending.tries.push(start.clone());
        }

        let commit = pending.head.commit;
        let end = pending.end;
        self.truncate_to(end, out);
        if is_new_process {
            let mut lines = Vec::new();
            Record::Try { commit, start }.encode_into(&mut lines);
            self.append(lines, out);
        }
        if let Some(pending) = &mut self.pending {
            pending.end = self.len;
        }

        self.phase = Phase::Reloading;
        out.push(Effect::Reload { journal: self.journal.clone(), commit });
    }

    pub(in crate::core) fn reloaded(
        &mut self,
        result: Result<ReloadResponse, CallError>,
        timings: Timings,
        out: &mut Vec<Effect>,
    ) {
        match self.phase {
            Phase::Reloading => {}
            Phase::Repairing => return self.repaired(result, out),
            _ => return,
        }

        let Some(pending) = &mut self.pending else { return };
        match result {
            Ok(response) if response.root == pending.head.root => {
                pending.timings = timings;
                self.phase = Phase::ReadingBack;
                out.push(Effect::ReadBack);
            }
            Ok(response) => {
                let message = format!("scalwsd loaded root {} instead of {}", response.root, pending.head.root);
                if let Some(up) = &mut self.up {
                    up.root = response.root;
                }
                self.roll_back(rejection::READ_BACK, message, Vec::new(), Failure::Permanent, out);
            }
            Err(CallError::Refused(message)) => {
                self.roll_back(rejection::PROXY_ERROR, message, Vec::new(), Failure::Permanent, out)
            }
            Err(CallError::Gone | CallError::Conflict(_)) => self.down(),
            Err(CallError::Journal(message)) => {
                self.roll_back(rejection::VOLUME, message, Vec::new(), Failure::Transient, out)
            }
        }
    }

    pub(in crate::core) fn read_back(
        &mut self,
        result: Result<ConfigResponse, CallError>,
        took_us: u64,
        out: &mut Vec<Effect>,
    ) {
        let follows_reload = match self.phase {
            Phase::ReadingBack => true,
            Phase::Polling => false,
            _ => return,
        };

        match result {
            Ok(response) => {
                self.phase = Phase::Idle;
                let is_same_process = self.up.as_ref().is_some_and(|up| up.start == response.start);
                self.set_running(&response);

                if follows_reload
                    && is_same_process
                    && let Some(pending) = &mut self.pending
                {
                    pending.timings.read_back_us = took_us;
                    self.not_live = response.not_live;
                    if response.root == pending.head.root && response.commit == pending.head.commit {
                        return self.accept(out);
                    }
                    let message = format!("scalwsd runs root {} instead of {}", response.root, pending.head.root);
                    return self.roll_back(rejection::READ_BACK, message, Vec::new(), Failure::Permanent, out);
                }

                self.take_not_live(response.not_live, out);
                self.advance(out);
            }
            Err(CallError::Gone) => self.down(),
            Err(CallError::Refused(message)) if follows_reload => {
                self.roll_back(rejection::READ_BACK, message, Vec::new(), Failure::Permanent, out);
            }
            Err(_) => {
                self.phase = Phase::Idle;
                self.advance(out);
            }
        }
    }

    /// Accepts the open commit, which `scalwsd` now runs.
    pub(super) fn accept(&mut self, out: &mut Vec<Effect>) {
        let Some(pending) = self.pending.take() else { return };
        self.truncate_to(pending.end, out);
        let mut lines = Vec::new();
        Record::Accepted { id: pending.head.commit }.encode_into(&mut lines);
        self.append(lines, out);
        self.settled = self.len;

        let released = self.merge(Arc::unwrap_or_clone(pending.changes));
        self.head = Some(pending.head);
        self.saw_epoch(pending.head.version.0);
        self.phase = Phase::Idle;

        // Only the stream that sent the transfer expects its ACK.
        if pending.stream == self.stream {
            self.applied_report(pending.timings, out);
        } else {
            out.push(Effect::Report(Report::LocalStateChanged));
        }

        self.unlink_among(released, out);
        self.advance(out);
    }

    /// Applies changes to the accepted resources. Returns the secrets that are no longer referenced.
    fn merge(&mut self, changes: Changes) -> Vec<Digest> {
        for put in changes.puts.packed() {
            self.live += compaction::put_len(put);
            for secret in put.secrets() {
                *self.references.entry(secret).or_default() += 1;
            }
        }

        let lacking = self.lacking_secrets(&changes.puts);
        let tree = Arc::make_mut(&mut self.tree);
        // A changed resource must replace its absent version.
        let absent = std::mem::take(&mut self.absent);
        let suspects = absent.packed().map(|resource| resource.key().to_key()).chain(lacking).collect();
        tree.append(absent);

        let mut released = Vec::new();
        let replaced = changes.puts.packed().filter_map(|put| tree.same_key(put));
        for old in replaced.chain(changes.removes.iter().filter_map(|key| tree.get(key))) {
            self.live = self.live.saturating_sub(compaction::put_len(old));
            for secret in old.secrets() {
                let Some(count) = self.references.get_mut(&secret) else { continue };
                if *count > 1 {
                    *count -= 1;
                } else {
                    self.references.remove(&secret);
                    released.push(secret);
                }
            }
        }

        changes.apply_to(tree);
        self.find_absent(suspects);
        released
    }

    pub(super) fn applied_report(&mut self, timings: Timings, out: &mut Vec<Effect>) {
        if let Some(head) = self.head {
            let not_live = self.not_live.clone();
            out.push(Effect::Report(Report::Applied {
                version: version_of(&head),
                root: head.root,
                timings,
                not_live,
            }));
        }
    }

    /// Updates the not-live list and reports it if it changed without a reload.
    pub(super) fn take_not_live(&mut self, mut list: Vec<NotLive>, out: &mut Vec<Effect>) {
        list.sort_unstable();
        if list == self.not_live {
            return;
        }
        self.not_live = list;
        if self.scalwsd_runs_head() && self.pending.is_none() {
            out.push(Effect::Report(Report::NotLiveChanged(self.not_live.clone())));
        }
    }

    pub(super) fn saw_epoch(&mut self, epoch: u64) {
        self.highest_epoch = self.highest_epoch.max(epoch);
        self.recorded_epoch = self.recorded_epoch.max(epoch);
    }

    pub(super) fn do_adopt(&mut self, version: Version, root: Digest, out: &mut Vec<Effect>) {
        if let Some(fenced) = self.fence(version, root) {
            return self.refuse(version, root, rejection::FENCED, fenced, Failure::Transient, out);
        }

        if self.head.is_none() && self.tree.current_root() == root {
            // Load even an empty first configuration, so that scalwsd becomes ready.
            self.truncate_to(self.settled, out);
            return self.begin_commit(version, root, Changes::default(), out);
        }

        let Some(head) = self.head.filter(|head| head.root == root && self.absent.is_empty()) else {
            let message = "the agent has a different root".to_owned();
            return self.refuse(version, root, rejection::BASE_LOST, message, Failure::Transient, out);
        };

        if version_of(&head) != version {
            self.truncate_to(self.settled, out);
            self.last_commit += 1;
            let new = Head { commit: self.last_commit, version: pair(version), root };
            let mut lines = Vec::new();
            encode_transaction([], new.commit, new.version, root, &mut lines);
            Record::Accepted { id: new.commit }.encode_into(&mut lines);
            self.append(lines, out);
            self.settled = self.len;
            self.head = Some(new);
            self.saw_epoch(version.epoch);
        }
        self.applied_report(Timings::default(), out);
    }
}
