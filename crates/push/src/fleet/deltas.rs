//! Computes the transfers that bring an agent to the newest configuration or to a snapshot.

use std::sync::Arc;

use proxy_api::{Digest, Key};

use super::frames::{Builder, FrameKey};
use super::{Desired, Fleet, Frames};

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
            self.put_all(&mut builder, to, keys, true);
        } else if *base != to.root {
            let from = self.history.serial_of(base)?;
            let mut changed = self.history.changed_since(from);
            // A root can recur, so `from` may be the later one.
            for key in self.snapshots.by_serial.get(&to.serial).into_iter().flat_map(|it| it.replaced.keys()) {
                changed.entry(key).or_insert_with(|| self.tree.get(key));
            }
            for (key, before) in changed {
                match self.entry_at(to.serial, key) {
                    Some(now) if Some(now.leaf) == before => {}
                    Some(now) => {
                        let old = before.and_then(|leaf| self.bodies.get(&leaf));
                        builder.put(key, &now.resource, old, now.secrets, |since| since > from);
                    }
                    None if before.is_some() => builder.remove(key),
                    None => {}
                }
            }
        }
        let frames = Arc::new(builder.build(self.sizes.sent_chunk));
        self.cache.insert(key, &frames);
        Some(frames)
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
        self.put_all(&mut builder, to, self.keys_at(to, &differing), false);
        builder.replace(differing);
        let frames = Arc::new(builder.build(self.sizes.sent_chunk));
        self.cache.insert(key, &frames);
        frames
    }

    /// Returns the keys that `to` may have in some buckets, whose numbers are sorted.
    fn keys_at(&self, to: &Desired, buckets: &[u8]) -> Vec<&Key> {
        let current = buckets.iter().flat_map(|number| self.tree.bucket(*number)).map(|(key, _)| key);
        let replaced = self.snapshots.by_serial.get(&to.serial).into_iter().flat_map(|it| it.replaced.keys());
        let removed =
            replaced.filter(|key| self.tree.get(key).is_none() && buckets.binary_search(&key.bucket()).is_ok());
        current.chain(removed).collect()
    }

    fn put_all(&self, builder: &mut Builder, to: &Desired, keys: Vec<&Key>, with_secrets: bool) {
        for key in keys {
            if let Some(entry) = self.entry_at(to.serial, key) {
                builder.put(key, &entry.resource, None, entry.secrets, |_| with_secrets);
            }
        }
    }
}
