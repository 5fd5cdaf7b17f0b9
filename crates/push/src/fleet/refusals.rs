//! Decides whether and when a root that an agent rejected is sent again.

use std::collections::VecDeque;

use proxy_api::Digest;

/// Maximum number of rejected roots per agent.
const ROOTS: usize = 64;
/// The delay after the first transient rejection. It doubles with each further one.
const FIRST_WAIT_MS: u64 = 250;
const LONGEST_WAIT_MS: u64 = 30_000;

/// When a root may be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// Immediately.
    Now,
    /// At this time in milliseconds, or later.
    At(u64),
    /// Never, because the rejection was permanent.
    Never,
}

#[derive(Debug)]
struct Refused {
    root: Digest,
    retry: Retry,
    times: u32,
}

/// The roots that one agent rejected.
#[derive(Debug, Default)]
pub struct Refusals {
    scalwsd_version: String,
    refused: VecDeque<Refused>,
}

impl Refusals {
    /// Clears the list if the `scalwsd` version changed, because the new version may accept them.
    pub(super) fn of_version(&mut self, version: &str) {
        if self.scalwsd_version != version {
            self.scalwsd_version = version.to_owned();
            self.refused.clear();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.refused.is_empty()
    }

    /// Records a rejection.
    pub fn add(&mut self, root: Digest, transient: bool, now: u64) {
        let position = self.refused.iter().position(|refused| refused.root == root);
        let times = position.and_then(|at| self.refused.remove(at)).map_or(0, |refused| refused.times);
        let wait = FIRST_WAIT_MS.saturating_mul(1 << times.min(16)).min(LONGEST_WAIT_MS);
        let retry = if transient { Retry::At(now.saturating_add(wait)) } else { Retry::Never };
        if self.refused.len() >= ROOTS {
            self.refused.pop_front();
        }
        self.refused.push_back(Refused { root, retry, times: times.saturating_add(1) });
    }

    /// Removes a root that the agent has now applied.
    pub fn applied(&mut self, root: &Digest) {
        self.refused.retain(|refused| refused.root != *root);
    }

    /// Returns when this root may be sent.
    pub fn retry(&self, root: &Digest) -> Retry {
        let same = |refused: &&Refused| refused.root == *root;
        self.refused.iter().find(same).map_or(Retry::Now, |refused| refused.retry)
    }
}
