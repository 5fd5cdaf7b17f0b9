//! Stores the secrets of a fleet by digest, with reference counts.

use std::collections::BTreeMap;

use proxy_api::Digest;

use crate::secret::Secret;

struct Entry {
    secret: Option<Secret>,
    /// The number of bodies that reference the secret.
    references: usize,
    /// The serial since which the secret has been referenced.
    since: u64,
    /// Whether to delete the secret with its last reference.
    delete_when_unused: bool,
}

#[derive(Default)]
pub(super) struct Secrets {
    entries: BTreeMap<Digest, Entry>,
    /// The number of secrets that are referenced but were not provided.
    missing: usize,
}

impl Secrets {
    pub(super) fn provide(&mut self, digest: Digest, secret: Secret) {
        let entry = self.entries.entry(digest).or_insert(Entry {
            secret: None,
            references: 0,
            since: 0,
            delete_when_unused: false,
        });
        if entry.secret.is_none() && entry.references > 0 {
            self.missing -= 1;
        }
        entry.secret = Some(secret);
        entry.delete_when_unused = false;
    }

    /// Adds a reference to each secret.
    pub(super) fn acquire(&mut self, digests: &[Digest], serial: u64) {
        for digest in digests {
            let entry = self.entries.entry(*digest).or_insert(Entry {
                secret: None,
                references: 0,
                since: 0,
                delete_when_unused: true,
            });
            if entry.references == 0 {
                entry.since = serial;
                if entry.secret.is_none() {
                    self.missing += 1;
                }
            }
            entry.references += 1;
        }
    }

    /// Removes a reference from each secret.
    pub(super) fn release(&mut self, digests: &[Digest]) {
        for digest in digests {
            let Some(entry) = self.entries.get_mut(digest) else { continue };
            entry.references = entry.references.saturating_sub(1);
            if entry.references == 0 {
                if entry.secret.is_none() {
                    self.missing -= 1;
                }
                if entry.delete_when_unused || entry.secret.is_none() {
                    self.entries.remove(digest);
                }
            }
        }
    }

    pub(super) fn drop_when_unused(&mut self, digest: &Digest) {
        match self.entries.get_mut(digest) {
            Some(entry) if entry.references == 0 => {
                self.entries.remove(digest);
            }
            Some(entry) => entry.delete_when_unused = true,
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
        let missing = self.entries.iter().filter(|(_, entry)| entry.references > 0 && entry.secret.is_none());
        missing.map(|(digest, _)| *digest).collect()
    }
}
