//! Holds the values of one series in atomics, so that requests and scrapes never wait for each other.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{LazyLock, OnceLock};
use std::time::Duration;

use http::StatusCode;
use router::Reason;
use strum::EnumCount;

use super::limit::Permit;
use super::outcomes::Outcomes;
use crate::telemetry::GrpcStatus;

/// The upper bounds in microseconds and as `le` labels. They are the defaults of ingress-nginx, so SLOs carry over.
const BUCKETS: [(u64, &str); 12] = [
    (5_000, "0.005"),
    (10_000, "0.01"),
    (25_000, "0.025"),
    (50_000, "0.05"),
    (100_000, "0.1"),
    (250_000, "0.25"),
    (500_000, "0.5"),
    (1_000_000, "1.0"),
    (2_500_000, "2.5"),
    (5_000_000, "5.0"),
    (10_000_000, "10.0"),
    (u64::MAX, "+Inf"),
];

/// An upper bound on the number of values of the `code` label.
const CODES_MAX: usize = 76;

/// The values of the `code` label. A backend may return any of 900 codes, so unregistered ones count by class.
struct Codes {
    labels: Vec<String>,
    /// The index into `labels` for each status.
    by_status: Vec<usize>,
}

static CODES: LazyLock<Codes> = LazyLock::new(|| {
    let mut labels: Vec<String> = ["200", "1xx", "2xx", "3xx", "4xx", "5xx"].map(str::to_owned).into();
    let index = |status: u16| {
        if status == 200 {
            0
        } else if status == 499 || StatusCode::from_u16(status).is_ok_and(|status| status.canonical_reason().is_some())
        {
            labels.push(status.to_string());
            labels.len() - 1
        } else {
            usize::from(status / 100).clamp(1, 5)
        }
    };
    let by_status = (0..1_000).map(index).collect();
    Codes { labels, by_status }
});

/// The measurements of a finished request.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// The response status, or 499 if the client disconnected first.
    pub status: u16,
    /// The time from the request head to the end of the response.
    pub duration: Duration,
    /// The time spent waiting for the upstream's response head, if there was an attempt.
    pub upstream: Option<Duration>,
    /// Request body bytes.
    pub received: u64,
    /// Response body bytes.
    pub sent: u64,
    /// The status of a gRPC call.
    pub grpc: Option<GrpcStatus>,
    /// Set if the proxy has responded in place of the backend.
    pub reason: Option<Reason>,
}

/// One of the two histograms of a series.
#[derive(Clone, Copy, Debug, EnumCount)]
pub(super) enum Histogram {
    Request,
    Upstream,
}

/// With many routes, cache misses dominate the cost. The layout lets a typical 200 response write two cache lines.
#[derive(Debug)]
#[repr(C, align(64))]
pub(super) struct Counters {
    pub(super) received: AtomicU64,
    pub(super) sent: AtomicU64,
    sums_us: [AtomicU64; Histogram::COUNT],
    codes: [AtomicU64; CODES_MAX],
    buckets: [[AtomicU64; Histogram::COUNT]; BUCKETS.len()],
    outcomes: OnceLock<Box<Outcomes>>,
    /// The encoded labels, without braces.
    pub(super) labels: String,
    /// `None` for the overflow series, which does not count toward the limit.
    permit: Option<Permit>,
}

impl Counters {
    pub(super) fn new([kind, namespace, name, backend]: [&str; 4], permit: Option<Permit>) -> Counters {
        Counters {
            // Prometheus would rename `namespace` and `service`, which its operator sets on targets.
            labels: format!(
                r#"route_kind="{kind}",route_namespace="{namespace}",route_name="{name}",backend="{backend}""#
            ),
            codes: [const { AtomicU64::new(0) }; CODES_MAX],
            buckets: Default::default(),
            sums_us: Default::default(),
            outcomes: OnceLock::new(),
            received: AtomicU64::new(0),
            sent: AtomicU64::new(0),
            permit,
        }
    }

    /// No Kubernetes name contains an underscore, so these labels cannot be those of an object.
    pub(super) fn overflow() -> Counters {
        Counters::new(["_overflow"; 4], None)
    }

    /// The overflow series is exported while it is still zero, so that every metric exists from the start.
    pub(super) fn is_overflow(&self) -> bool {
        self.permit.is_none()
    }

    pub(super) fn add(&self, sample: &Sample) {
        self.add_status(sample.status);
        self.observe(Histogram::Request, sample.duration);
        if let Some(upstream) = sample.upstream {
            self.observe(Histogram::Upstream, upstream);
        }
        self.add_bytes(sample.received, sample.sent);

        if let Some(status) = sample.grpc {
            self.outcomes().add_grpc_call(sample.status, status);
        }
        if let Some(reason) = sample.reason {
            self.outcomes().add_local_response(reason);
        }
    }

    pub(super) fn outcomes(&self) -> &Outcomes {
        self.outcomes.get_or_init(Outcomes::new)
    }

    /// Returns the outcomes without allocating them.
    pub(super) fn used_outcomes(&self) -> Option<&Outcomes> {
        self.outcomes.get().map(|outcomes| &**outcomes)
    }

    pub(super) fn add_status(&self, status: u16) {
        if let Some(counter) = CODES.by_status.get(usize::from(status)).and_then(|at| self.codes.get(*at)) {
            counter.fetch_add(1, Relaxed);
        }
    }

    pub(super) fn add_bytes(&self, received: u64, sent: u64) {
        if received > 0 {
            self.received.fetch_add(received, Relaxed);
        }
        self.sent.fetch_add(sent, Relaxed);
    }

    /// Returns the number of requests for each value of the `code` label.
    pub(super) fn by_code(&self) -> impl Iterator<Item = (&str, u64)> {
        CODES.labels.iter().zip(&self.codes).map(|(code, count)| (code.as_str(), count.load(Relaxed)))
    }

    fn observe(&self, histogram: Histogram, duration: Duration) {
        let us = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        if let Some((_, bucket)) = BUCKETS.iter().zip(&self.buckets).find(|((bound, _), _)| us <= *bound) {
            bucket[histogram as usize].fetch_add(1, Relaxed);
        }
        self.sums_us[histogram as usize].fetch_add(us, Relaxed);
    }

    pub(super) fn sum_us(&self, histogram: Histogram) -> u64 {
        self.sums_us[histogram as usize].load(Relaxed)
    }

    /// Returns each `le` label with its cumulative count. The last is the total.
    pub(super) fn cumulative(&self, histogram: Histogram) -> [(&'static str, u64); BUCKETS.len()] {
        let mut total = 0;
        std::array::from_fn(|at| {
            total += self.buckets[at][histogram as usize].load(Relaxed);
            (BUCKETS[at].1, total)
        })
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_code_has_a_counter() {
        assert!(super::CODES.labels.len() <= super::CODES_MAX, "{:?}", super::CODES.labels);
    }
}
