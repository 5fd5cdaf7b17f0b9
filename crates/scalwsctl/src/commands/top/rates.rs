//! Sums the frames of a watch over a sliding window, and renders the result as a table.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use serde::Serialize;
use traffic_views::{Backend, BackendRates, Coverage, Frame};

use crate::output::columns::{self, Cell, cell, styled};
use crate::output::{Paint, format_duration, traffic};

/// The latest frames, oldest first, each with the time of its arrival.
pub(super) struct Window {
    length: Duration,
    frames: VecDeque<(Instant, Frame)>,
}

/// The figures of a window, as `-o json` prints them.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Summary {
    window_ms: u64,
    /// The most errors first, then the slowest.
    backends: Vec<Row>,
    dropped: u64,
    gap: bool,
    /// That of the frame with the fewest proxies.
    coverage: Coverage,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    backend: Backend,
    requests: u64,
    errors: u64,
    requests_per_second: f64,
    p50_ms: Option<f64>,
    p99_ms: Option<f64>,
}

impl Window {
    pub(super) fn new(length: Duration) -> Window {
        Window { length, frames: VecDeque::new() }
    }

    pub(super) fn add(&mut self, frame: Frame, now: Instant) {
        self.frames.retain(|(arrival, _)| now.duration_since(*arrival) < self.length);
        self.frames.push_back((now, frame));
    }

    /// Returns the time that the frames cover.
    pub(super) fn covered(&self) -> Duration {
        let intervals = self.frames.iter().map(|(_, frame)| frame.interval_ms);
        Duration::from_millis(intervals.fold(0, u64::saturating_add))
    }

    pub(super) fn summary(&self) -> Summary {
        let window_ms = u64::try_from(self.covered().as_millis()).unwrap_or(u64::MAX);
        let mut summary = Summary { window_ms, ..Summary::default() };
        let mut totals: BTreeMap<&Backend, BackendRates> = BTreeMap::new();
        for (_, frame) in &self.frames {
            summary.dropped = summary.dropped.saturating_add(frame.dropped);
            summary.gap |= frame.gap;
            for rates in &frame.rates {
                let total = totals.entry(&rates.backend).or_default();
                total.requests = total.requests.saturating_add(rates.requests);
                total.errors = total.errors.saturating_add(rates.errors);
                total.latency.merge(&rates.latency);
            }
        }
        let coverages = self.frames.iter().map(|(_, frame)| frame.coverage);
        summary.coverage = coverages.min_by_key(|coverage| coverage.responded).unwrap_or_default();

        let mut totals = Vec::from_iter(totals);
        totals.sort_by_key(|(_, total)| Reverse((total.errors, total.latency.percentile(99))));
        summary.backends = totals.iter().map(|(backend, total)| Row::new(backend, total, summary.window_ms)).collect();
        summary
    }
}

impl Summary {
    /// Renders a title, what the figures lack, and the table.
    pub(super) fn render(&self, subject: &str, paint: Paint) -> String {
        let mut out = format!("{subject} in the last {}\n", format_duration(Duration::from_millis(self.window_ms)));
        let mut notes = traffic::coverage_notes(self.coverage, subject);
        if self.dropped > 0 {
            notes.push(format!("too many backends: {} of the requests are not counted", self.dropped));
        }
        if self.gap {
            notes.push("some requests are missing, because of a reconnect".to_owned());
        }
        for note in notes {
            out += &format!("{}: {note}\n", paint.warn("Note"));
        }

        if self.window_ms == 0 {
            return out + "Nothing has been measured yet.\n";
        }
        if self.backends.is_empty() {
            return out + "No requests.\n";
        }
        let rows: Vec<_> = self.backends.iter().map(Row::cells).collect();
        out + &columns::render(["BACKEND", "SERVICE", "REQ/S", "ERRORS", "P50", "P99"], &rows, paint)
    }
}

impl Row {
    fn new(backend: &Backend, total: &BackendRates, window_ms: u64) -> Row {
        let milliseconds = |percent| total.latency.percentile(percent).map(|time| time.as_micros() as f64 / 1e3);
        Row {
            backend: backend.clone(),
            requests: total.requests,
            errors: total.errors,
            requests_per_second: total.requests as f64 * 1e3 / window_ms.max(1) as f64,
            p50_ms: milliseconds(50),
            p99_ms: milliseconds(99),
        }
    }

    fn cells(&self) -> [Cell; 6] {
        let name = if self.backend.address.is_some() { traffic::backend(&self.backend) } else { "(none)".to_owned() };
        let rate = match self.requests_per_second {
            rate if rate < 0.1 && self.requests > 0 => "<0.1".to_owned(),
            rate => format!("{rate:.1}"),
        };
        let percent = self.errors as f64 * 100.0 / self.requests.max(1) as f64;
        let errors =
            if self.errors == 0 { cell("0") } else { styled(&format!("{} ({percent:.1}%)", self.errors), Paint::bad) };
        let latency = |milliseconds: Option<f64>| match milliseconds {
            Some(milliseconds) => cell(&format_duration(Duration::from_secs_f64(milliseconds / 1e3))),
            None => cell("-"),
        };

        [
            cell(&name),
            cell(self.backend.service.as_deref().unwrap_or_default()),
            cell(&rate),
            errors,
            latency(self.p50_ms),
            latency(self.p99_ms),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rates(pod: &str, requests: u64, errors: u64, milliseconds: u64) -> BackendRates {
        let address = Some("10.0.0.1:80".parse().unwrap());
        let backend = Backend { service: Some("shop/web".to_owned()), address, pod: Some(pod.to_owned()) };
        let mut rates = BackendRates { backend, requests, errors, ..BackendRates::default() };
        rates.latency.record(Duration::from_millis(milliseconds));
        rates
    }

    fn frame(rates: Vec<BackendRates>) -> Frame {
        Frame {
            interval_ms: 1_000,
            rates,
            coverage: Coverage { proxies: 2, asked: 2, responded: 2 },
            ..Frame::default()
        }
    }

    #[test]
    fn the_window_slides_and_lists_the_worst_pod_first() {
        let start = Instant::now();
        let mut window = Window::new(Duration::from_secs(2));
        let limited = BackendRates { requests: 1, errors: 1, ..BackendRates::default() };
        window.add(frame(vec![rates("gone", 9, 9, 1)]), start);
        window.add(frame(vec![rates("fine", 3, 0, 1), rates("resets", 2, 1, 1)]), start + Duration::from_secs(1));
        window.add(
            frame(vec![rates("slow", 1, 0, 2_000), rates("resets", 2, 2, 1), limited]),
            start + Duration::from_secs(2),
        );

        let expected = "\
namespace shop in the last 2.0s
BACKEND               SERVICE   REQ/S  ERRORS      P50    P99
resets (10.0.0.1:80)  shop/web  2.0    3 (75.0%)   1.0ms  1.0ms
(none)                          0.5    1 (100.0%)  -      -
slow (10.0.0.1:80)    shop/web  0.5    0           2.1s   2.1s
fine (10.0.0.1:80)    shop/web  1.5    0           1.0ms  1.0ms
";
        assert_eq!(window.summary().render("namespace shop", Paint::plain()), expected);
    }

    #[test]
    fn a_single_request_is_not_rounded_to_zero() {
        let mut window = Window::new(Duration::from_secs(30));
        window.add(Frame { interval_ms: 30_000, ..frame(vec![rates("quiet", 1, 0, 1)]) }, Instant::now());
        let text = window.summary().render("", Paint::plain());
        assert!(text.contains("shop/web  <0.1"), "{text}");
    }

    #[test]
    fn a_loss_is_mentioned_while_it_is_in_the_window() {
        let mut window = Window::new(Duration::from_secs(2));
        let coverage = Coverage { proxies: 2, asked: 2, responded: 1 };
        window.add(Frame { dropped: 7, gap: true, coverage, ..frame(Vec::new()) }, Instant::now());
        window.add(frame(Vec::new()), Instant::now());
        let text = window.summary().render("", Paint::plain());
        for note in ["1 of 2 proxies did not respond", "7 of the requests", "reconnect", "No requests."] {
            assert!(text.contains(note), "{note}: {text}");
        }
    }

    #[test]
    fn the_largest_figures_do_not_overflow() {
        let mut window = Window::new(Duration::from_secs(2));
        let largest = frame(vec![rates("a", u64::MAX, u64::MAX, u64::MAX)]);
        for _ in 0..2 {
            window.add(Frame { interval_ms: u64::MAX, dropped: u64::MAX, ..largest.clone() }, Instant::now());
        }
        assert!(window.summary().render("", Paint::plain()).contains("(100.0%)"));
    }
}
