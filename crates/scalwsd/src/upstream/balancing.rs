//! Which member of a pool gets a try.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::Pool;
use super::member::{self, Load, Member};
use crate::clock;

/// How the member for one request is chosen.
#[derive(Clone, Copy, Debug)]
pub enum Strategy<'a> {
    /// The less loaded of two that are drawn at random.
    LeastLoaded,
    /// The next by this counter.
    RoundRobin(&'a AtomicUsize),
    /// The one that this key leads to on the ring.
    Key(u64),
}

impl Pool {
    /// Passes over members that were tried or refused a connection a moment ago, as long as there are others.
    pub(super) fn choose(&self, strategy: Strategy<'_>, tried: &[SocketAddr]) -> Option<Load> {
        let (members, now_ms) = (self.targets.load(), clock::now_ms());
        let good = |member: &Arc<Member>| !tried.contains(&member.address) && !member.is_backing_off(now_ms);
        let chosen = match strategy {
            Strategy::LeastLoaded => None,
            // Who is passed over uses up a turn, or its neighbour would get two.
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
