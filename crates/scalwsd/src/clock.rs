//! Provides the monotonic clock and formats timestamps.

use std::fmt::Display;
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::Context;
use std::time::{Duration, Instant, SystemTime};

use jiff::Timestamp;
use rustix::time::{ClockId, clock_gettime};
use tokio::task::coop::unconstrained;
use tokio::time::Sleep;

/// The first use of the clock, also in nanoseconds of `CLOCK_MONOTONIC`.
static START: LazyLock<(Instant, u64)> = LazyLock::new(|| {
    // In this order, `now_ms` has reached a value when its `instant_of` has passed.
    let start_ns = read_ns(ClockId::Monotonic);
    (Instant::now(), start_ns)
});

/// A request reads the clock about ten times, and `Instant::elapsed` takes several times as many instructions.
fn read_ns(clock: ClockId) -> u64 {
    let now = clock_gettime(clock);
    now.tv_sec.cast_unsigned() * 1_000_000_000 + now.tv_nsec.cast_unsigned()
}

/// Returns monotonic milliseconds since the clock was first used.
pub fn now_ms() -> u64 {
    now_ns() / 1_000_000
}

/// Like [`now_ms`], in nanoseconds.
pub fn now_ns() -> u64 {
    let (_, start_ns) = *START;
    read_ns(ClockId::Monotonic) - start_ns
}

/// Returns nanoseconds of a monotonic clock that is much cheaper to read, but advances only every few milliseconds. Its
/// origin is not that of [`now_ns`].
pub fn coarse_ns() -> u64 {
    read_ns(ClockId::MonotonicCoarse)
}

/// Converts a [`now_ms`] value to an instant.
pub fn instant_of(ms: u64) -> tokio::time::Instant {
    tokio::time::Instant::from_std(START.0 + Duration::from_millis(ms))
}

/// Polls a timer, even if the task has used up Tokio's budget. A peer that keeps a task busy would otherwise hide it.
pub fn has_expired(timer: Pin<&mut Sleep>, cx: &mut Context<'_>) -> bool {
    Pin::new(&mut unconstrained(timer)).poll(cx).is_ready()
}

/// Formats a time as RFC 3339 in UTC, with milliseconds.
pub fn rfc3339(time: SystemTime) -> String {
    format!("{:.3}", Timestamp::try_from(time).unwrap_or_default())
}

/// Formats a time for the Common Log Format, in UTC.
pub fn common_log_time(time: SystemTime) -> impl Display {
    Timestamp::try_from(time).unwrap_or_default().strftime("%d/%b/%Y:%H:%M:%S +0000")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_rfc_3339() {
        let at =
            |seconds, ms| rfc3339(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds) + Duration::from_millis(ms));
        assert_eq!(at(0, 0), "1970-01-01T00:00:00.000Z");
        assert_eq!(at(951_782_399, 7), "2000-02-28T23:59:59.007Z");
        assert_eq!(at(951_782_400, 0), "2000-02-29T00:00:00.000Z");
        assert_eq!(at(951_868_800, 0), "2000-03-01T00:00:00.000Z");
        assert_eq!(at(4_107_542_399, 999), "2100-02-28T23:59:59.999Z");
        assert_eq!(at(4_107_542_400, 0), "2100-03-01T00:00:00.000Z");
    }
}
