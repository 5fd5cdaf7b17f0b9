//! Time limits, and who is to blame when one is over.

use std::pin::Pin;
use std::time::Duration;

use tokio::time::Instant;

use crate::clock;
use crate::protocol::body::{Progress, Stage};

/// Times in milliseconds; 0 is without limit.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// To a connection, and again for its TLS handshake.
    pub connect_ms: u64,
    /// Between two reads, and for a WebSocket connection that stands still.
    pub idle_ms: u64,
    /// Between two writes of the request's body.
    pub send_ms: u64,
    /// For the whole.
    pub request_ms: u64,
}

impl From<&config::Timeouts> for Timeouts {
    fn from(timeouts: &config::Timeouts) -> Timeouts {
        let idle_ms = timeouts.idle_ms.unwrap_or(60_000);
        Timeouts {
            connect_ms: timeouts.connect_ms.unwrap_or(5_000),
            idle_ms,
            send_ms: timeouts.send_ms.unwrap_or(idle_ms),
            request_ms: timeouts.request_ms.unwrap_or(0),
        }
    }
}

impl Timeouts {
    /// When a request that begins now must be over.
    pub fn deadline(&self) -> Option<Instant> {
        (self.request_ms > 0).then(|| Instant::now() + Duration::from_millis(self.request_ms))
    }

    /// The limit for a connection that is within the deadline.
    pub(super) fn connect_within(&self, deadline: Option<Instant>) -> u64 {
        let Some(deadline) = deadline else { return self.connect_ms };
        let left = deadline.saturating_duration_since(Instant::now()).as_millis();
        let left = u64::try_from(left).unwrap_or(u64::MAX).max(1);
        if self.connect_ms == 0 { left } else { left.min(self.connect_ms) }
    }

    /// Waits for as long as there are signs of life and the deadline allows. Each part of the request's body is a sign.
    ///
    /// # Errors
    /// What the body was at when the time was over.
    pub async fn wait<F: Future>(
        &self,
        mut future: Pin<&mut F>,
        progress: Option<&Progress>,
        deadline: Option<Instant>,
    ) -> Result<F::Output, Stage> {
        let after = |from: u64, ms: u64| (ms > 0).then(|| clock::instant_of(from.saturating_add(ms)));
        let earlier = |a: Option<Instant>, b: Option<Instant>| a.into_iter().chain(b).min();
        let began = clock::now_ms();
        let mut now = began;
        loop {
            let (stage, since) = progress.map_or((Stage::Done, began), Progress::stage);
            let (limit, other) = match stage {
                Stage::Sending => (self.send_ms, self.idle_ms),
                Stage::Receiving => (self.idle_ms, self.send_ms),
                _ => (self.idle_ms, 0),
            };
            let end = earlier(after(since.max(began), limit), deadline);
            if end.is_some_and(|end| end <= clock::instant_of(now)) {
                return Err(stage);
            }
            // The body may move on to a stage with a shorter limit meanwhile.
            let Some(until) = earlier(end, after(now, other)) else { return Ok(future.await) };
            if let Ok(output) = tokio::time::timeout_at(until, future.as_mut()).await {
                return Ok(output);
            }
            // Rounded up, since a deadline lies between two milliseconds.
            now = clock::now_ms() + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn waiting_ends_when_there_is_no_sign_of_life_or_at_the_deadline() {
        let mut never = std::pin::pin!(std::future::pending::<()>());
        let timeouts = |idle_ms, send_ms| Timeouts { connect_ms: 0, idle_ms, send_ms, request_ms: 0 };
        assert_eq!(timeouts(10, 0).wait(never.as_mut(), None, None).await, Err(Stage::Done));
        let soon = Instant::now() + Duration::from_millis(5);
        assert_eq!(timeouts(0, 0).wait(never.as_mut(), None, Some(soon)).await, Err(Stage::Done));
        let progress = Progress::default();
        assert_eq!(timeouts(0, 10).wait(never.as_mut(), Some(&progress), None).await, Err(Stage::Sending));
        progress.enter(Stage::Receiving);
        assert_eq!(timeouts(10, 0).wait(never.as_mut(), Some(&progress), None).await, Err(Stage::Receiving));
        assert_eq!(timeouts(50, 0).wait(std::pin::pin!(async { 1 }), None, None).await, Ok(1));
    }
}
