//! Measures how late the runtime reads its sockets, so that a busy controller does not blame agents for its own delay.
//!
//! Timers fire on time while readable sockets still wait for their turn. So a byte is sent through a socket pair at
//! each interval, and all time beyond the intervals counts as delay.

use std::convert::Infallible;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::Instant;

const INTERVAL_MS: u64 = 250;
/// The longest interval while reads are on time.
const IDLE_INTERVAL_MS: u64 = 1_000;
/// A read that is less late than this is on time.
const TOLERANCE: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(super) struct ReadDelay {
    /// The sum of the intervals that have started.
    on_time_ms: AtomicU64,
}

impl ReadDelay {
    /// Returns the total delay within `elapsed_ms` since the start of [`ReadDelay::measure`]. It is low by up to one
    /// interval.
    pub(super) fn total_ms(&self, elapsed_ms: u64) -> u64 {
        elapsed_ms.saturating_sub(self.on_time_ms.load(Ordering::Relaxed))
    }

    /// While reads are on time, the interval is up to one heartbeat. A session ends only after several missed
    /// heartbeats, so the delay that such an interval hides cannot end one.
    pub(super) async fn measure(&self, heartbeat_ms: impl Fn() -> u64) -> io::Result<Infallible> {
        let (mut sender, mut receiver) = UnixStream::pair()?;
        let mut is_on_time = false;
        loop {
            let interval_ms =
                if is_on_time { heartbeat_ms().clamp(INTERVAL_MS, IDLE_INTERVAL_MS) } else { INTERVAL_MS };
            self.on_time_ms.fetch_add(interval_ms, Ordering::Relaxed);

            let due = Instant::now() + Duration::from_millis(interval_ms);
            let send = async {
                tokio::time::sleep_until(due).await;
                sender.write_u8(0).await
            };
            // The read starts first, so it has to wait for the runtime's notification like any other.
            tokio::try_join!(receiver.read_u8(), send)?;
            is_on_time = due.elapsed() < TOLERANCE;
        }
    }
}
