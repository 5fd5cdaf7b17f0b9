//! Remembers the connections that have just ended, whose late packets must get no answer (RFC 9000 section 10.2).
//!
//! A stateless reset would reach the client together with the CONNECTION_CLOSE, and hide its error code.

use std::collections::{HashSet, VecDeque};
use std::time::{Duration, Instant};

use super::settings::ConnectionKey;

/// After this time, a client that still sends has missed the CONNECTION_CLOSE, and needs a reset.
const CLOSING_PERIOD: Duration = Duration::from_secs(1);

/// The keys of the connections that are in their closing period.
#[derive(Default)]
pub(super) struct RecentlyClosed {
    keys: HashSet<ConnectionKey>,
    /// The same keys, each with the end of its period, oldest first.
    expiries: VecDeque<(Instant, ConnectionKey)>,
}

impl RecentlyClosed {
    pub(super) fn insert(&mut self, key: ConnectionKey) {
        self.expire();
        self.keys.insert(key);
        self.expiries.push_back((Instant::now() + CLOSING_PERIOD, key));
    }

    pub(super) fn contains(&mut self, key: ConnectionKey) -> bool {
        self.expire();
        self.keys.contains(&key)
    }

    fn expire(&mut self) {
        let now = Instant::now();
        while let Some((_, key)) = self.expiries.pop_front_if(|(expiry, _)| *expiry <= now) {
            self.keys.remove(&key);
        }
    }
}
