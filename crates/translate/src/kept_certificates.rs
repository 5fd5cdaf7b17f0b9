//! Remembers the working certificates of the Secrets that were overwritten with an invalid value (ADR 0014).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::objects::{NamespacedName, Secret};

/// A larger Secret is not kept, because a previous version counts against no budget. RSA 4096 with a chain fits.
const BYTES_MAX: usize = 16 << 10;

/// The last valid version of each Secret that is in use and invalid.
#[derive(Clone, Debug, Default)]
pub struct KeptCertificates {
    by_secret: BTreeMap<NamespacedName, Kept>,
    by_expiry: BTreeSet<(i64, NamespacedName)>,
    version: u64,
}

#[derive(Clone, Debug)]
struct Kept {
    secret: Arc<Secret>,
    not_after: i64,
    why: String,
}

impl KeptCertificates {
    /// Returns each Secret with why its current version is invalid.
    pub fn iter(&self) -> impl Iterator<Item = (&NamespacedName, &str)> {
        self.by_secret.iter().map(|(key, kept)| (key, kept.why.as_str()))
    }

    /// Returns a number that increases with every change.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the last second in which all certificates are valid, as Unix time. A later step drops the expired ones.
    pub fn valid_until(&self) -> Option<i64> {
        Some(self.by_expiry.first()?.0)
    }

    pub(crate) fn get(&self, key: &NamespacedName) -> Option<&Secret> {
        Some(&self.by_secret.get(key)?.secret)
    }

    /// Keeps the certificate and key of `valid`, unless an earlier version is kept.
    pub(crate) fn keep(&mut self, valid: &Secret, not_after: i64, why: String) {
        let key = &valid.metadata.key;
        let mut data = valid.data.clone();
        data.retain(|name, _| name == "tls.crt" || name == "tls.key");
        if let Some(kept) = self.by_secret.get_mut(key) {
            kept.why = why;
        } else if data.values().map(|value| value.as_slice().len()).sum::<usize>() <= BYTES_MAX {
            self.by_secret
                .insert(key.clone(), Kept { secret: Arc::new(Secret { data, ..Secret::default() }), not_after, why });
            self.by_expiry.insert((not_after, key.clone()));
        }
        self.version += 1;
    }

    /// Stops keeping the certificate of a Secret.
    pub fn remove(&mut self, key: &NamespacedName) {
        if let Some(kept) = self.by_secret.remove(key) {
            self.by_expiry.remove(&(kept.not_after, key.clone()));
            self.version += 1;
        }
    }

    /// Removes and returns a Secret whose certificate has expired.
    pub(crate) fn pop_expired(&mut self, now: u32) -> Option<NamespacedName> {
        let (_, key) = self.by_expiry.first().filter(|(not_after, _)| *not_after < i64::from(now))?.clone();
        self.remove(&key);
        Some(key)
    }
}
