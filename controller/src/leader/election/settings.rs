//! Defines and validates the election settings.

/// A leader that stalls for less than this is not replaced before its Lease expires.
const MIN_SILENCE_MS: u64 = 3_000;

/// The identity and timing of a candidate.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// Unique to each process.
    pub identity: String,
    /// The address advertised to agents.
    pub address: String,
    /// How long other replicas wait for a renewal. Must be whole seconds.
    pub lease_ms: u64,
    /// How long the leader continues without a renewal.
    pub renew_deadline_ms: u64,
    /// The interval between renewals.
    pub retry_ms: u64,
    /// How long other replicas wait for a holder that neither renews nor responds to probes.
    pub silence_ms: u64,
}

/// Timing that would make the election unsafe or unstable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    /// The Lease holds whole seconds.
    #[error("--lease-duration must be whole seconds between 1s and 3600s")]
    Duration,
    /// A leader would still act when another may have taken over.
    #[error("--renew-deadline must be shorter than --lease-duration; client-go's default is two thirds of it")]
    Deadline,
    /// A single dropped request would end the term.
    #[error("--retry-period must be positive and at most half of --renew-deadline")]
    Retry,
}

impl Settings {
    /// Creates settings from the lease duration, renew deadline and retry period. The silence timeout is long enough
    /// for a renewal to be seen: one and a half retry periods, at least 3 s and at most the lease duration.
    pub fn new(identity: String, address: String, [lease_ms, renew_deadline_ms, retry_ms]: [u64; 3]) -> Settings {
        let silence_ms = retry_ms.saturating_add(retry_ms / 2).max(MIN_SILENCE_MS).min(lease_ms);
        Settings { identity, address, lease_ms, renew_deadline_ms, retry_ms, silence_ms }
    }

    /// Returns the interval of heartbeats to agents. An agent leaves after it has missed three, which is two to three
    /// intervals after the leader went silent, and so about when a follower has taken over.
    pub fn heartbeat_ms(&self) -> u64 {
        (self.silence_ms / 2).min(self.lease_ms / 3)
    }

    /// Validates the three durations.
    ///
    /// # Errors
    /// Returns the first violated constraint.
    pub fn check(&self) -> Result<(), SettingsError> {
        if self.lease_ms == 0 || !self.lease_ms.is_multiple_of(1_000) || self.lease_ms > 3_600_000 {
            return Err(SettingsError::Duration);
        }
        if self.renew_deadline_ms >= self.lease_ms {
            return Err(SettingsError::Deadline);
        }
        if self.retry_ms == 0 || self.retry_ms.saturating_mul(2) > self.renew_deadline_ms {
            return Err(SettingsError::Retry);
        }
        Ok(())
    }
}
