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

const INTERVAL_MS: u64 = 250;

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

    pub(super) async fn measure(&self) -> io::Result<Infallible> {
        let (mut sender, mut receiver) = UnixStream::pair()?;
        loop {
            self.on_time_ms.fetch_add(INTERVAL_MS, Ordering::Relaxed);
            let send = async {
                tokio::time::sleep(Duration::from_millis(INTERVAL_MS)).await;
                sender.write_u8(0).await
            };
            // The read starts first, so it has to wait for the runtime's notification like any other.
            tokio::try_join!(receiver.read_u8(), send)?;
        }
    }
}
