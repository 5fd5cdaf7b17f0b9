//! Remembers recent digests of each member bucket, so that a reconnect costs only what has changed.
//!
//! Two controller replicas group the same changes into different publications, so an agent's member root is often
//! unknown to a new leader. The digests of its buckets are not, because few publications change a given bucket.

use std::collections::VecDeque;

use proxy_api::Digest;

use crate::Prefix;

#[derive(Default)]
pub(super) struct BucketHistory {
    /// The digests at the latest publication.
    latest: Vec<Digest>,
    /// The member version of that publication.
    version: u64,
    /// A bucket, an earlier digest of it, and the last member version with that digest. Oldest first.
    earlier: VecDeque<(u8, Prefix, u64)>,
}

impl BucketHistory {
    /// Records the digests of a publication.
    pub(super) fn record(&mut self, digests: &[Digest], version: u64, capacity: usize) {
        for (number, (old, new)) in (0..=u8::MAX).zip(self.latest.iter().zip(digests)) {
            if old != new {
                if self.earlier.len() >= capacity {
                    self.earlier.pop_front();
                }
                self.earlier.push_back((number, Prefix::of(old), self.version));
            }
        }
        digests.clone_into(&mut self.latest);
        self.version = version;
    }

    /// Returns, for each bucket, the last member version at which it had the agent's digest before it changed.
    pub(super) fn versions_of(&self, agent: &[Digest]) -> [Option<u64>; 256] {
        let mut versions = [None; 256];
        for (number, prefix, version) in &self.earlier {
            if agent.get(usize::from(*number)).is_some_and(|digest| prefix.fits(digest)) {
                versions[usize::from(*number)] = Some(*version);
            }
        }
        versions
    }
}
