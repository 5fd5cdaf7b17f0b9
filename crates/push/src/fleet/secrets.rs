//! Stores the secrets of a fleet by digest, with reference counts.

use std::collections::BTreeMap;

use proxy_api::Digest;

use crate::secret::Secret;

struct Entry {
    secret: Option<Secret>,
    /// The number of bodies that reference the secret.
    names: usize,
    /// The serial since which the secret has been referenced.
    since: u64,
    /// Whether to delete the secret with its last reference.
    doomed: bool,
}

#[derive(Default)]
pub(super) struct Secrets {
    entries: BTreeMap<Digest, Entry>,
    /// The number of secrets that are referenced but were not provided.
    missing: usize,
}

impl Secrets {
    pub(super) fn give(&mut self, digest: Digest, secret: Secret) {
        let entry = self.entries.entry(digest).or_insert(Entry { secret: None, names: 0, since: 0, doomed: false });
        if entry.secret.is_none() && entry.names > 0 {
            self.missing -= 1;
        }
        entry.secret = Some(secret);
        entry.doomed = false;
    }

    /// Adds a reference to each secret.
    pub(super) fn claim(&mut self, digests: &[Digest], serial: u64) {
        for digest in digests {
            let entry = self.entries.entry(*digest).or_insert(Entry { secret: None, names: 0, since: 0, doomed: true });
            if entry.names == 0 {
                entry.since = serial;
                if entry.secret.is_none() {
                    self.missing += 1;
                }
            }
            entry.names += 1;
        }
    }

    /// Removes a reference from each secret.
    pub(super) fn release(&mut self, digests: &[Digest]) {
        for digest in digests {
            let Some(entry) = self.entries.get_mut(digest) else { continue };
            entry.names = entry.names.saturating_sub(1);
            if entry.names == 0 {
                if entry.secret.is_none() {
                    self.missing -= 1;
                }
                if entry.doomed || entry.secret.is_none() {
                    self.entries.remove(digest);
                }
            }
        }
    }

    pub(super) fn drop_when_unused(&mut self, digest: &Digest) {
        match self.entries.get_mut(digest) {
            Some(entry) if entry.names == 0 => {
                self.entries.remove(digest);
            }
            Some(entry) => entry.doomed = true,
            None => {}
        }
    }

    /// Returns the available secrets among `digests`, each with the serial of its first reference.
    pub(super) fn known(&self, digests: &[Digest]) -> Vec<(Digest, Secret, u64)> {
        let known = |digest: &Digest| {
            let entry = self.entries.get(digest)?;
            Some((*digest, entry.secret.clone()?, entry.since))
        };
        digests.iter().filter_map(known).collect()
    }

    pub(super) fn missing(&self) -> Vec<Digest> {
        if self.missing == 0 {
            return Vec::new();
        }
        let missing = self.entries.iter().filter(|(_, entry)| entry.names > 0 && entry.secret.is_none());
        missing.map(|(digest, _)| *digest).collect()
    }
}
