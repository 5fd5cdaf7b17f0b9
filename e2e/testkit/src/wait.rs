//! Tests poll a condition until a deadline instead of sleeping for a fixed time.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

/// Blocks until `condition` returns `true`.
///
/// # Errors
/// Fails if `condition` fails or is still `false` after `timeout`. `what` describes the condition in the message.
pub fn until(timeout: Duration, what: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
    let start = Instant::now();
    while !condition()? {
        ensure!(start.elapsed() <= timeout, "timed out after {timeout:?} waiting for: {what}");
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
    let result = tokio::time::timeout(timeout, async {
        while !condition().await {
            // sleep: polling interval.
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    });
    assert!(result.await.is_ok(), "timed out after {timeout:?} waiting for: {what}");
}
