//! Emits the configuration lane's writes and tracks the length of its journal.

use std::collections::BTreeSet;
use std::sync::Arc;

use proxy_api::packed::PackedResource;
use proxy_api::{Digest, Lines, Record};

use super::{ConfigLane, Phase};
use crate::core::types::{Effect, File};

impl ConfigLane {
    /// Deletes secret files that neither the accepted state nor the open commit references.
    pub(super) fn unlink_unreferenced(&mut self, out: &mut Vec<Effect>) {
        let open = self.pending.iter().flat_map(|pending| pending.changes.puts.packed());
        let needed: BTreeSet<Digest> = open.flat_map(PackedResource::secrets).collect();
        self.unlink_among(self.keys.difference(&needed).copied().collect(), out);
    }

    /// Deletes those of `candidates` that the accepted state does not reference.
    pub(super) fn unlink_among(&mut self, mut candidates: Vec<Digest>, out: &mut Vec<Effect>) {
        candidates.retain(|key| !self.references.contains_key(key) && self.keys.remove(key));
        if !candidates.is_empty() {
            out.push(Effect::UnlinkKeys(candidates));
        }
    }

    pub(super) fn append(&mut self, lines: impl Into<Lines>, out: &mut Vec<Effect>) {
        let lines = lines.into();
        self.len += lines.len() as u64;
        out.push(Effect::Append { file: File::Config, lines });
    }

    /// Appends records that take effect without a transaction.
    pub(super) fn append_settled(&mut self, records: &[Record], out: &mut Vec<Effect>) {
        self.truncate_to(self.settled, out);
        let mut lines = Vec::new();
        for record in records.iter() {
            record.encode_into(&mut lines);
        }
        self.append(lines, out);
        self.settled = self.len;
    }

    pub(super) fn truncate_to(&mut self, len: u64, out: &mut Vec<Effect>) {
        if self.len != len {
            self.len = len;
            out.push(Effect::Truncate { file: File::Config, len });
        }
    }

    pub(super) fn compact(&mut self, out: &mut Vec<Effect>) {
        out.push(Effect::Compact(self.begin_replacement()));
    }

    /// Returns the accepted state as a journal with a new ID, and stops writing until [`ConfigLane::replaced`] is
    /// called.
    pub(super) fn begin_replacement(&mut self) -> Lines {
        self.journals += 1;
        let journal: Arc<str> = format!("{}-{}", self.boot_id, self.journals).into();
        self.phase = Phase::Compacting;
        let resources = vec![Arc::clone(&self.tree), Arc::new(self.absent.clone())];
        let content =
            Lines::config_journal(&journal, self.highest_epoch, self.quarantined.clone(), self.head, resources);
        self.next_journal = Some(journal);
        content
    }

    pub(in crate::core) fn replaced(&mut self, len: Option<u64>, out: &mut Vec<Effect>) {
        let Some(journal) = self.next_journal.take() else { return };
        self.phase = Phase::Idle;
        match len {
            Some(len) => {
                self.journal = journal;
                self.len = len;
                self.settled = len;
                self.live = len;
            }
            // There is no old journal to fall back to.
            None if self.journal.is_empty() => {
                out.push(Effect::Fatal("cannot write a configuration journal".to_owned()));
                return;
            }
            // Keep the old journal and retry when it has doubled in size.
            None => self.compact_from = self.len.saturating_mul(2),
        }
        self.advance(out);
    }
}
