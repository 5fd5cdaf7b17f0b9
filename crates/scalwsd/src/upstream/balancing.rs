//! Selects the member for an attempt.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::Pool;
use super::member::{self, Load, Member};
use crate::clock;

/// The load balancing strategy for one request.
#[derive(Clone, Copy, Debug)]
pub enum Strategy<'a> {
    /// The less loaded of two random members.
    LeastLoaded,
    /// The next member according to this counter.
    RoundRobin(&'a AtomicUsize),
    /// Consistent hashing of this key.
    Key(u64),
}

impl Pool {
    /// Selects a member. Members that were tried or are backing off are used only if there is no other.
    pub(super) fn choose(&self, strategy: Strategy<'_>, tried: &[SocketAddr]) -> Option<Load> {
        let (members, now_ms) = (self.targets.load(), clock::now_ms());
        let good = |member: &Arc<Member>| !tried.contains(&member.address) && !member.is_backing_off(now_ms);
        let chosen = match strategy {
            Strategy::LeastLoaded => None,
            // A skipped member advances the counter; otherwise its successor would get a double share.
            Strategy::RoundRobin(counter) => (0..members.len())
                .filter_map(|_| members.get(counter.fetch_add(1, Ordering::Relaxed) % members.len()))
                .find(|member| good(member)),
            Strategy::Key(key) => {
                members.by_key(key, good).or_else(|| members.by_key(key, |member| !tried.contains(&member.address)))
            }
        };
        chosen
            .or_else(|| member::choose(&members, tried, now_ms, |n| rand::random_range(0..n)))
            .map(Member::start_request)
    }
}
