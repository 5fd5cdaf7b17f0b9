//! Appends member sets to their journal, and compacts it.

use std::sync::Arc;

use proxy_api::members::MemberSet;
use proxy_api::{Lines, Record};

use super::{MemberLane, Operation};
use crate::core::compaction;
use crate::core::types::{Effect, File};

impl MemberLane {
    pub(super) fn record(&mut self, name: &Arc<str>, set: Option<MemberSet>, out: &mut Vec<Effect>) {
        self.record_all([(name.clone(), set)], out);
    }

    /// Journals sets in one write. `None` drops a set.
    pub(super) fn record_all(
        &mut self,
        changes: impl IntoIterator<Item = (Arc<str>, Option<MemberSet>)>,
        out: &mut Vec<Effect>,
    ) {
        let sets = Arc::make_mut(&mut self.sets);
        let mut lines = Vec::new();
        for (name, set) in changes {
            let old = sets.get(&name).map(|old| compaction::set_len(&name, &old));
            self.live = self.live.saturating_sub(old.unwrap_or_default());
            if let Some(set) = set {
                set.record(&name).encode_into(&mut lines);
                self.live += compaction::set_len(&name, &set);
                sets.insert(&name, &set);
            } else if old.is_some() {
                sets.remove(&name);
                Record::Drop { name }.encode_into(&mut lines);
            }
        }

        if !lines.is_empty() {
            self.len += lines.len() as u64;
            out.push(Effect::Append { file: File::Members, lines: lines.into() });
        }
    }

    pub(super) fn compact(&mut self, out: &mut Vec<Effect>) {
        self.journals += 1;
        let content = Lines::members_journal(&format!("{}-{}", self.boot_id, self.journals), Arc::clone(&self.sets));

        self.lens_before = Some((self.len, self.live));
        self.len = content.len() as u64;
        self.live = self.len;
        self.operation = Operation::Compacting;
        out.push(Effect::Replace { file: File::Members, content });
    }

    pub(in crate::core) fn replaced(&mut self, done: bool, out: &mut Vec<Effect>) {
        if !matches!(self.operation, Operation::Compacting) {
            return;
        }
        self.operation = Operation::Idle;

        // After a failure, the old journal stays in use.
        if let Some((len, live)) = self.lens_before.take()
            && !done
        {
            self.len = len;
            self.live = live;
            self.compact_from = len.saturating_mul(2);
        }
        self.advance(out);
    }

    pub(in crate::core) fn volume_failed(&mut self, message: &str, out: &mut Vec<Effect>) {
        // scalwsd has the set but the journal does not. A restart reconciles them.
        out.push(Effect::Fatal(format!("cannot write the members journal: {message}")));
    }
}
