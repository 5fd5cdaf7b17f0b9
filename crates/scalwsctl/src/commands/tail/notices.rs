//! Tells which requests a `tail` misses, without repeating it for every frame.

use std::time::{Duration, Instant};

use traffic_views::{Coverage, Frame};

use crate::output::traffic;

/// The time for which notices are collected after some were printed.
const INTERVAL: Duration = Duration::from_secs(10);

/// What has not been printed yet.
#[derive(Default)]
pub(super) struct Notices {
    subject: String,
    dropped: u64,
    has_gap: bool,
    coverage: Coverage,
    /// What was last printed about the coverage.
    missing_proxies: Vec<String>,
    printed_at: Option<Instant>,
}

impl Notices {
    pub(super) fn new(subject: String) -> Notices {
        Notices { subject, ..Notices::default() }
    }

    /// Adds a frame, and returns the notices that are due.
    pub(super) fn add(&mut self, frame: &Frame, now: Instant) -> Vec<String> {
        self.dropped = self.dropped.saturating_add(frame.dropped);
        self.has_gap |= frame.gap;
        self.coverage = frame.coverage;
        if self.printed_at.is_some_and(|printed_at| now < printed_at + INTERVAL) {
            return Vec::new();
        }

        let notices = self.take();
        if !notices.is_empty() {
            self.printed_at = Some(now);
        }
        notices
    }

    /// Returns all notices, due or not.
    pub(super) fn take(&mut self) -> Vec<String> {
        let mut notices = Vec::new();
        let missing_proxies = traffic::coverage_notes(self.coverage, &self.subject);
        if missing_proxies != self.missing_proxies {
            notices.clone_from(&missing_proxies);
            if missing_proxies.is_empty() {
                notices.push("all proxies respond again".to_owned());
            }
            self.missing_proxies = missing_proxies;
        }

        if self.dropped > 0 {
            notices.push(format!("too many requests: {} left out; add a filter", self.dropped));
        }
        if self.has_gap {
            notices.push("some requests are missing, because of a reconnect or a slow reader".to_owned());
        }
        self.dropped = 0;
        self.has_gap = false;
        notices
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(responded: usize, dropped: u64, gap: bool) -> Frame {
        Frame { coverage: Coverage { proxies: 2, asked: 2, responded }, dropped, gap, ..Frame::default() }
    }

    #[test]
    fn notices_are_collected_and_none_is_lost() {
        let start = Instant::now();
        let mut notices = Notices::default();
        let mut at = |second, frame| notices.add(&frame, start + Duration::from_secs(second)).join("\n");

        assert_eq!(at(0, frame(2, 0, false)), "");
        assert_eq!(at(1, frame(1, 0, false)), "1 of 2 proxies did not respond");
        assert_eq!(at(2, frame(1, 5, false)), "");
        assert_eq!(at(11, frame(1, 7, false)), "too many requests: 12 left out; add a filter");
        assert_eq!(at(30, frame(1, 0, false)), "");
        assert_eq!(at(31, frame(2, 0, false)), "all proxies respond again");
        assert_eq!(at(32, frame(2, 0, true)), "");
        assert_eq!(notices.take(), ["some requests are missing, because of a reconnect or a slow reader"]);
    }
}
