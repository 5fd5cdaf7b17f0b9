//! Holds the counters that many series never use, so that only the others pay for their memory.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use router::Reason;

use crate::telemetry::GrpcStatus;
use crate::telemetry::status_class::{CLASSES, class_index};
use crate::upstream::Failure;

/// The local responses, gRPC calls and ejections of one series.
#[derive(Debug)]
pub(super) struct Outcomes {
    local_responses: [AtomicU64; Reason::CODES.len()],
    grpc_calls: [[AtomicU64; GrpcStatus::NAMES.len()]; CLASSES.len()],
    ejections: [AtomicU64; Failure::ALL.len()],
}

impl Outcomes {
    pub(super) fn new() -> Box<Outcomes> {
        Box::new(Outcomes {
            local_responses: [const { AtomicU64::new(0) }; Reason::CODES.len()],
            grpc_calls: Default::default(),
            ejections: Default::default(),
        })
    }

    pub(super) fn add_local_response(&self, reason: Reason) {
        self.local_responses[reason as usize].fetch_add(1, Relaxed);
    }

    pub(super) fn add_grpc_call(&self, http_status: u16, status: GrpcStatus) {
        self.grpc_calls[class_index(http_status)][usize::from(status.code())].fetch_add(1, Relaxed);
    }

    pub(super) fn add_ejection(&self, failure: Failure) {
        self.ejections[failure as usize].fetch_add(1, Relaxed);
    }

    /// Returns the count of each reason code that has occurred.
    pub(super) fn local_responses(&self) -> impl Iterator<Item = (&str, u64)> {
        nonzero(Reason::CODES, &self.local_responses)
    }

    /// Returns the count of each HTTP status class and gRPC status that have occurred together.
    pub(super) fn grpc_calls(&self) -> impl Iterator<Item = (&str, &str, u64)> {
        CLASSES.into_iter().zip(&self.grpc_calls).flat_map(|(class, counters)| {
            nonzero(GrpcStatus::NAMES, counters).map(move |(status, count)| (class, status, count))
        })
    }

    /// Returns the count of each reason for an ejection that has occurred.
    pub(super) fn ejections(&self) -> impl Iterator<Item = (&str, u64)> {
        nonzero(Failure::ALL.map(Failure::as_str), &self.ejections)
    }
}

fn nonzero<'a, const N: usize>(
    labels: [&'a str; N],
    counters: &'a [AtomicU64; N],
) -> impl Iterator<Item = (&'a str, u64)> {
    let counts = counters.iter().map(|counter| counter.load(Relaxed));
    labels.into_iter().zip(counts).filter(|(_, count)| *count > 0)
}
