//! The timer that the periodic checks share. Waking a thread costs more than a check does, so they wake it together.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::Instant;

/// Shorter than the second within which a change must be live, so that a tick can still count the change as on time.
pub(crate) const INTERVAL: Duration = Duration::from_millis(750);

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Waits for the next tick.
pub(crate) async fn next() {
    tokio::time::sleep_until(*ORIGIN + first_after(ORIGIN.elapsed())).await;
}

/// Returns the time of the first tick after `elapsed`.
fn first_after(elapsed: Duration) -> Duration {
    let into_interval = Duration::from_nanos_u128(elapsed.as_nanos() % INTERVAL.as_nanos());
    elapsed - into_interval + INTERVAL
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_waits_that_start_in_one_interval_end_with_it() {
        for start in [Duration::ZERO, INTERVAL / 3, INTERVAL - Duration::from_nanos(1)] {
            assert_eq!(first_after(INTERVAL * 7 + start), INTERVAL * 8);
        }
    }
}
