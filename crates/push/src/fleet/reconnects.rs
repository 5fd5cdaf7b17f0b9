//! Gives agents that reconnect priority over member updates for those that are connected.
//!
//! Batches follow ACKs, so a few hundred agents can take all CPU time of a leader during endpoint churn. After a
//! failover, the others would then complete their handshakes ever more slowly, and get no changes at all meanwhile.

/// How long one agent that reconnects defers member updates. Its handshake takes a small part of this.
const DEFER_MS: u64 = 50;
/// How long member updates remain deferred after the last of many agents has reconnected.
const MAX_DEFER_MS: u64 = 500;

/// The recent reconnects of a fleet. Times are milliseconds of the sessions' clock.
#[derive(Debug, Default)]
pub(crate) struct Reconnects {
    until: u64,
}

impl Reconnects {
    /// Records that an agent with a configuration was welcomed on a new stream.
    pub(crate) fn record(&mut self, now: u64) {
        self.until = (self.until.max(now) + DEFER_MS).min(now + MAX_DEFER_MS);
    }

    /// Returns until when the changes for an agent that has caught up wait for its next heartbeat.
    pub(crate) fn defer_until(&self) -> u64 {
        self.until
    }
}
