//! Remembers which configurations the proxy has served, so that a new leader can tell how long an object has been live.

use std::collections::VecDeque;

use proxy_api::Digest;
use push::{Prefix, limits};

/// The latest roots that were served completely and without interruption, newest first, each with its start time in
/// milliseconds.
#[derive(Debug, Default)]
pub(crate) struct ServedRoots(VecDeque<(Prefix, u64)>);

impl ServedRoots {
    /// Records the root that is being served, or `None` if the proxy is down or a resource is not live.
    pub(crate) fn observe(&mut self, root: Option<Digest>, now_ms: u64) {
        let Some(root) = root else { return self.0.clear() };
        if self.0.front().is_none_or(|(newest, _)| !newest.fits(&root)) {
            self.0.truncate(limits::SERVED_ROOTS - 1);
            self.0.push_front((Prefix::of(&root), now_ms));
        }
    }

    /// Returns the roots, each with the milliseconds since its start.
    pub(crate) fn ages(&self, now_ms: u64) -> Vec<(Prefix, u64)> {
        self.0.iter().map(|(root, since_ms)| (*root, now_ms.saturating_sub(*since_ms))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_roots_are_kept_until_an_interruption() {
        let (mut served, root) = (ServedRoots::default(), |number: u64| Digest::of(&number.to_le_bytes()));
        for (number, now_ms) in [(1, 10), (1, 20), (2, 30)] {
            served.observe(Some(root(number)), now_ms);
        }
        assert_eq!(served.ages(100), [(Prefix::of(&root(2)), 70), (Prefix::of(&root(1)), 90)]);
        (3..100).for_each(|number| served.observe(Some(root(number)), 100));
        assert_eq!(served.ages(100).len(), limits::SERVED_ROOTS);
        served.observe(None, 110);
        served.observe(Some(root(99)), 120);
        assert_eq!(served.ages(125), [(Prefix::of(&root(99)), 5)]);
    }
}
