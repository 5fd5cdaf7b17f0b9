//! Enforces upstream timeouts and reports whether the client or the member stalled.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

use crate::clock;
use crate::protocol::body::{Progress, Stage};

/// Timeouts in milliseconds; 0 disables one.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// For the TCP handshake, and separately for the TLS handshake.
    pub connect_ms: u64,
    /// Between two reads. Also the idle timeout of upgraded connections.
    pub idle_ms: u64,
    /// Between two writes of the request's body.
    pub send_ms: u64,
    /// For the whole request, including retries.
    pub request_ms: u64,
    /// For one attempt, including its response body.
    pub attempt_ms: u64,
}

impl From<&config::Timeouts> for Timeouts {
    fn from(timeouts: &config::Timeouts) -> Timeouts {
        let idle_ms = timeouts.idle_ms.unwrap_or(config::Timeouts::IDLE_MS);
        Timeouts {
            connect_ms: timeouts.connect_ms.unwrap_or(config::Timeouts::CONNECT_MS),
            idle_ms,
            send_ms: timeouts.send_ms.unwrap_or(idle_ms),
            request_ms: timeouts.request_ms.unwrap_or(0),
            attempt_ms: timeouts.attempt_ms.unwrap_or(0),
        }
    }
}

impl Timeouts {
    /// Returns the deadline of a request that starts now.
    pub fn deadline(&self) -> Option<Instant> {
        if self.request_ms == 0 {
            return None;
        }
        Some(Instant::now() + Duration::from_millis(self.request_ms))
    }

    /// Returns the deadline of an attempt that starts now, capped by that of the request.
    pub(super) fn attempt_deadline(&self, request: Option<Instant>) -> Option<Instant> {
        if self.attempt_ms == 0 {
            return request;
        }
        let own = Instant::now() + Duration::from_millis(self.attempt_ms);
        Some(request.map_or(own, |request| request.min(own)))
    }

    /// Returns the connect timeout, capped by `deadline`.
    pub(super) fn connect_within(&self, deadline: Option<Instant>) -> u64 {
        let Some(deadline) = deadline else { return self.connect_ms };
        let left = deadline.saturating_duration_since(Instant::now()).as_millis();
        let left = u64::try_from(left).unwrap_or(u64::MAX).max(1);
        if self.connect_ms == 0 { left } else { left.min(self.connect_ms) }
    }

    /// Awaits `future` until `deadline` or an idle timeout. Progress of the request body resets the idle timeout.
    ///
    /// `timer` is kept between calls, because postponing a timer is cheaper than registering a new one.
    ///
    /// # Errors
    /// Returns the stage of the request body at the timeout.
    pub async fn wait<F: Future>(
        &self,
        mut future: Pin<&mut F>,
        timer: &mut Option<Pin<Box<Sleep>>>,
        progress: Option<&Progress>,
        deadline: Option<Instant>,
    ) -> Result<F::Output, Stage> {
        let began = clock::now_ms();
        let mut now = began;
        loop {
            let (stage, since) = progress.map_or((Stage::Done, began), Progress::stage);
            let (limit_ms, next_limit_ms) = match stage {
                Stage::Sending => (self.send_ms, self.idle_ms),
                Stage::Receiving => (self.idle_ms, self.send_ms),
                _ => (self.idle_ms, 0),
            };
            let end = earlier(expiry(since.max(began), limit_ms), deadline);
            if end.is_some_and(|end| end <= clock::instant_of(now)) {
                return Err(stage);
            }

            // Wake early, because the body may enter a stage with a shorter timeout.
            let Some(until) = earlier(end, expiry(now, next_limit_ms)) else { return Ok(future.await) };
            let timer = timer.get_or_insert_with(|| Box::pin(sleep_until(until)));
            timer.as_mut().reset(until);

            let output = poll_fn(|cx| match future.as_mut().poll(cx) {
                Poll::Ready(output) => Poll::Ready(Some(output)),
                Poll::Pending if clock::has_expired(timer.as_mut(), cx) => Poll::Ready(None),
                Poll::Pending => Poll::Pending,
            });
            if let Some(output) = output.await {
                return Ok(output);
            }

            // Round up, because the deadline has sub-millisecond precision.
            now = clock::now_ms() + 1;
        }
    }
}

/// Returns when a timeout that starts at `from_ms` expires, or `None` if it is disabled.
fn expiry(from_ms: u64, timeout_ms: u64) -> Option<Instant> {
    if timeout_ms == 0 {
        return None;
    }
    Some(clock::instant_of(from_ms.saturating_add(timeout_ms)))
}

/// Returns the earlier of two deadlines, where `None` means never.
fn earlier(one: Option<Instant>, other: Option<Instant>) -> Option<Instant> {
    one.into_iter().chain(other).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn wait_enforces_idle_timeouts_and_the_deadline() {
        let timer = &mut None;
        let mut never = std::pin::pin!(std::future::pending::<()>());
        let timeouts = |idle_ms, send_ms| Timeouts { connect_ms: 0, idle_ms, send_ms, request_ms: 0, attempt_ms: 0 };
        assert_eq!(timeouts(10, 0).wait(never.as_mut(), timer, None, None).await, Err(Stage::Done));
        let soon = Instant::now() + Duration::from_millis(5);
        assert_eq!(timeouts(0, 0).wait(never.as_mut(), timer, None, Some(soon)).await, Err(Stage::Done));
        let progress = Progress::default();
        assert_eq!(timeouts(0, 10).wait(never.as_mut(), timer, Some(&progress), None).await, Err(Stage::Sending));
        progress.enter(Stage::Receiving);
        assert_eq!(timeouts(10, 0).wait(never.as_mut(), timer, Some(&progress), None).await, Err(Stage::Receiving));
        assert_eq!(timeouts(50, 0).wait(std::pin::pin!(async { 1 }), timer, None, None).await, Ok(1));
    }
}
