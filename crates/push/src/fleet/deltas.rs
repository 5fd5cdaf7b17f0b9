//! Computes the transfers that bring an agent to the newest configuration or to a snapshot.

use std::sync::Arc;

use proxy_api::{Digest, Key};

use super::frames::{Builder, FrameKey};
use super::{Desired, Fleet, Frames};

/// How an agent gets the secrets that the resources of a transfer reference.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SecretDelivery {
    InTransfer,
    OnRequest,
}

impl Fleet {
    /// Returns the shared delta from `base` to `to`, or `None` if `base` is neither empty nor in the history.
    pub fn delta(&mut self, base: &Digest, to: &Desired) -> Option<Arc<Frames>> {
        let key = FrameKey::Delta(*base, to.root);
        if let Some(frames) = self.cache.get(&key) {
            return Some(frames);
        }

        let mut builder = Builder::new(*base, to.root);
        if *base == self.empty_root {
            let mut keys = self.keys_at(to, &Vec::from_iter(0..=u8::MAX));
            // The stable sort merges the sorted buckets.
            keys.sort();
            self.put_all(&mut builder, to, keys, SecretDelivery::InTransfer);
        } else if *base != to.root {
            let from = self.history.serial_of(base)?;
            self.put_changes(&mut builder, from, to);
        }

        let frames = Arc::new(builder.build(self.sizes.sent_chunk));
        self.cache.insert(key, &frames);
        Some(frames)
    }

    /// Adds the differences between the configuration with the serial `from` and `to`.
    fn put_changes(&self, builder: &mut Builder, from: u64, to: &Desired) {
        let mut changed = self.history.changed_since(from);
        // A root can recur, so `from` may be the later one.
        for key in self.keys_replaced_after(to.serial) {
            changed.entry(key).or_insert_with(|| self.tree.get(key));
        }

        for (key, old_leaf) in changed {
            let Some(entry) = self.entry_at(to.serial, key) else {
                if old_leaf.is_some() {
                    builder.remove(key);
                }
                continue;
            };
            if old_leaf == Some(entry.leaf) {
                continue;
            }

            let old_body = old_leaf.and_then(|leaf| self.bodies.get(&leaf));
            let is_new_secret = |first_referenced| first_referenced > from;
            builder.put(key, &entry.resource, old_body, entry.secrets, is_new_secret);
        }
    }

    /// Returns a transfer that replaces every bucket whose digest differs from the agent's. It contains no secrets; the
    /// agent requests those that it lacks.
    pub fn replacement(&mut self, agent: &[Digest], to: &Desired) -> Arc<Frames> {
        let base = proxy_api::digest::root_of(agent);
        let ours = match self.snapshots.by_serial.get(&to.serial) {
            Some(snapshot) => &snapshot.buckets,
            None => self.tree.bucket_digests(),
        };
        let differing: Vec<u8> =
            (0..=u8::MAX).filter(|n| agent.get(usize::from(*n)) != ours.get(usize::from(*n))).collect();

        let key = FrameKey::Buckets(base, to.root, differing.clone());
        if let Some(frames) = self.cache.get(&key) {
            return frames;
        }

        let mut builder = Builder::new(base, to.root);
        self.put_all(&mut builder, to, self.keys_at(to, &differing), SecretDelivery::OnRequest);
        builder.replace(differing);

        let frames = Arc::new(builder.build(self.sizes.sent_chunk));
        self.cache.insert(key, &frames);
        frames
    }

    /// Returns the keys that `to` may have in some buckets, whose numbers are sorted.
    fn keys_at(&self, to: &Desired, buckets: &[u8]) -> Vec<&Key> {
        let current = buckets.iter().flat_map(|number| self.tree.bucket(*number)).map(|(key, _)| key);
        let was_removed = |key: &&Key| self.tree.get(key).is_none() && buckets.binary_search(&key.bucket()).is_ok();
        let removed = self.keys_replaced_after(to.serial).filter(was_removed);
        current.chain(removed).collect()
    }

    /// Returns the keys that have changed since a snapshot was taken, or none if `serial` has no snapshot.
    fn keys_replaced_after(&self, serial: u64) -> impl Iterator<Item = &Key> {
        self.snapshots.by_serial.get(&serial).into_iter().flat_map(|snapshot| snapshot.replaced.keys())
    }

    fn put_all(&self, builder: &mut Builder, to: &Desired, keys: Vec<&Key>, delivery: SecretDelivery) {
        for key in keys {
            if let Some(entry) = self.entry_at(to.serial, key) {
                builder.put(key, &entry.resource, None, entry.secrets, |_| delivery == SecretDelivery::InTransfer);
            }
        }
    }
}
