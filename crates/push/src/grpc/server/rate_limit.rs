//! Limits the rate of messages from an agent, with an allowance for responses.

use std::time::Duration;

use tokio::time::Instant;

use crate::limits::MEMBER_RESPONSES;

/// Maximum burst of unsolicited messages.
const BURST: f64 = 2_048.0;
/// Unsolicited messages allowed per second.
const PER_SECOND: f64 = 100.0;
/// Responses allowed for each message sent to the agent.
const RESPONSES: f64 = 3.0;

/// A token bucket. While it is empty the stream is not read, so HTTP/2 flow control (RFC 9113, section 5.2) slows down
/// only this agent.
#[derive(Debug)]
pub(super) struct MessageLimit {
    left: f64,
    at: Instant,
    sent: u64,
}

impl MessageLimit {
    pub(super) fn new(now: Instant) -> MessageLimit {
        MessageLimit { left: BURST, at: now, sent: 0 }
    }

    /// Counts a received message. `sent` is the total number of messages sent to the agent.
    pub(super) fn on_message(&mut self, now: Instant, sent: u64) {
        self.refill(now, sent);
        self.left -= 1.0;
    }

    /// Returns when the next message may be read, or `None` if it may be read now.
    pub(super) fn until(&mut self, now: Instant, sent: u64) -> Option<Instant> {
        self.refill(now, sent);
        (self.left < 1.0).then(|| now + Duration::from_secs_f64((1.0 - self.left) / PER_SECOND))
    }

    fn refill(&mut self, now: Instant, sent: u64) {
        let time = now.saturating_duration_since(self.at).as_secs_f64();
        // Message counts stay far below 2^53.
        #[allow(clippy::cast_precision_loss)]
        let responses = sent.saturating_sub(self.sent) as f64 * RESPONSES;
        if self.left < BURST {
            self.left = (self.left + time * PER_SECOND).min(BURST);
        }
        self.left = (self.left + responses).min(MEMBER_RESPONSES as f64);
        self.at = now;
        self.sent = sent;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_update_of_a_full_window_may_get_a_response() {
        let now = Instant::now();
        let mut rate_limit = MessageLimit::new(now);
        for _ in 0..MEMBER_RESPONSES {
            assert_eq!(rate_limit.until(now, 1_000_000), None);
            rate_limit.on_message(now, 1_000_000);
        }
        assert!(rate_limit.until(now, 1_000_000).is_some());
    }

    #[test]
    fn responses_pass_and_floods_are_throttled() {
        let began = Instant::now();
        let mut rate_limit = MessageLimit::new(began);
        for sent in 1..100_000 {
            for _ in 0..2 {
                assert_eq!(rate_limit.until(began, sent), None, "the response to message {sent} was delayed");
                rate_limit.on_message(began, sent);
            }
        }
        let mut rate_limit = MessageLimit::new(began);
        let mut read = 0;
        while rate_limit.until(began, 0).is_none() {
            rate_limit.on_message(began, 0);
            read += 1;
        }
        assert_eq!(read, 2_048);
        let later = rate_limit.until(began, 0).expect("it waits");
        assert!(later - began <= Duration::from_millis(11), "{:?}", later - began);
        assert_eq!(rate_limit.until(later, 0), None);
        rate_limit.on_message(later, 0);
        assert!(rate_limit.until(later, 0).is_some());
        // Sending a message allows a response.
        assert_eq!(rate_limit.until(later, 1), None);
    }
}
