//! Tests poll a condition until a deadline instead of sleeping for a fixed time.
//!
//! Timeouts are those of an idle machine, and stretch with its load.

use std::pin::pin;
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::Instant;

/// A time limit for an idle machine. It runs more slowly while more tasks are runnable than there are CPUs.
#[derive(Debug)]
pub struct Deadline {
    remaining: Duration,
    checked: Instant,
}

impl Deadline {
    /// Starts the time limit.
    pub fn after(timeout: Duration) -> Deadline {
        Deadline { remaining: timeout, checked: Instant::now() }
    }

    /// Returns whether the limit is used up. The current load counts for the time since the previous call.
    pub fn has_passed(&mut self) -> bool {
        let now = Instant::now();
        self.remaining = self.remaining.saturating_sub((now - self.checked).div_f64(overload()));
        self.checked = now;
        self.remaining.is_zero()
    }
}

/// Returns the number of runnable tasks per CPU, at least 1 (proc_loadavg(5)).
pub fn overload() -> f64 {
    static CPUS: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let runnable = load.split([' ', '/']).nth(3).and_then(|count| count.parse().ok()).unwrap_or(0.0);
    f64::max(1.0, runnable / *CPUS as f64)
}

/// Blocks until `condition` returns `true`.
///
/// # Errors
/// Fails if `condition` fails or is still `false` after `timeout`. `what` describes the condition in the message.
pub fn until(timeout: Duration, what: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
    let mut deadline = Deadline::after(timeout);
    while !condition()? {
        ensure!(!deadline.has_passed(), "timed out after {timeout:?} waiting for: {what}");
        // sleep: polling interval.
        std::thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}

/// Waits until `condition` returns `true`.
///
/// # Panics
/// Panics after `timeout`. `what` describes the condition in the message.
pub async fn until_async(timeout: Duration, what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let result = within(timeout, async {
        while !condition().await {
            // sleep: polling interval.
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    });
    assert!(result.await.is_some(), "timed out after {timeout:?} waiting for: {what}");
}

/// Returns the output of `future`, or `None` after `timeout`. Use it to wait for something that must happen.
pub async fn within<T>(timeout: Duration, future: impl Future<Output = T>) -> Option<T> {
    let mut deadline = Deadline::after(timeout);
    let mut future = pin!(future);
    loop {
        let step = deadline.remaining.clamp(Duration::from_millis(1), Duration::from_millis(100));
        if let Ok(output) = tokio::time::timeout(step, &mut future).await {
            return Some(output);
        }
        // Checked last, because it reads a file, and tests wait for single bytes with this function.
        if deadline.has_passed() {
            return None;
        }
    }
}
