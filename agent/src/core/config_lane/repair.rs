//! Repairs a damaged journal from memory, and reports lost key files so that the controller resends them.

use std::collections::BTreeSet;

use proxy_api::Digest;

use super::ConfigLane;
use crate::core::types::{Effect, File, Report};

impl ConfigLane {
    /// Rewrites the journal as soon as no commit is open.
    pub(in crate::core) fn damaged(&mut self, out: &mut Vec<Effect>) {
        self.needs_rewrite = true;
        self.advance(out);
    }

    /// Replaces the journal with the accepted state. Its new ID makes `scalwsd` discard its position in the old one.
    pub(super) fn rewrite(&mut self, out: &mut Vec<Effect>) {
        let content = self.begin_replacement();
        // scalwsd keeps the damaged file open until its next reload.
        self.needs_reload = true;
        out.push(Effect::Replace { file: File::Config, content });
    }

    /// Returns whether `scalwsd` runs a commit that the journal had lost before this agent started.
    pub(super) fn scalwsd_is_ahead(&self) -> bool {
        self.up.as_ref().is_some_and(|up| up.commit > self.last_commit)
    }

    /// Discards an accepted state that is older than what `scalwsd` runs. A restarted `scalwsd` must stay unready
    /// rather than serve it, because it may lack a later restriction.
    pub(super) fn discard_outdated(&mut self, out: &mut Vec<Effect>) {
        (self.head, self.tree, self.absent, self.references) = Default::default();
        out.push(Effect::Report(Report::LocalStateChanged));
    }

    /// Forgets the key files that are not in `valid`. Their resources count as absent until they are pushed again.
    pub(in crate::core) fn retain_keys(&mut self, valid: &BTreeSet<Digest>, out: &mut Vec<Effect>) {
        self.keys.retain(|key| valid.contains(key));
        self.find_all_absent();
        out.push(Effect::Report(Report::LocalStateChanged));
    }
}
