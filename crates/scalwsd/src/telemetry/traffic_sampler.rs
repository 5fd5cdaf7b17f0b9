//! Samples the outcomes of requests while the controller asks for them, which is only during a staged rollout.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use proxy_api::traffic::TrafficSample;

use crate::clock;

/// How long sampling continues after a sample was taken, in milliseconds.
const SAMPLING_MS: u64 = 3_000;

/// Collects a [`TrafficSample`].
#[derive(Debug, Default)]
pub(crate) struct TrafficSampler {
    /// When sampling ends, or 0 if it is off.
    until_ms: AtomicU64,
    sample: Mutex<TrafficSample>,
}

impl TrafficSampler {
    /// Returns whether requests are being sampled.
    pub(crate) fn is_on(&self) -> bool {
        let until_ms = self.until_ms.load(Ordering::Relaxed);
        if until_ms != 0 && clock::now_ms() >= until_ms {
            self.until_ms.store(0, Ordering::Relaxed);
        }
        until_ms != 0
    }

    /// Counts a request, unless another thread is counting one.
    pub(crate) fn record(&self, host: &str, namespace: &str, client: IpAddr, status: u16) {
        if let Some(mut sample) = self.sample.try_lock() {
            sample.record(host, namespace, client, status);
        }
    }

    /// Counts a connection as [`TrafficSample::UNREADABLE`], if traffic is being sampled.
    pub(crate) fn record_unreadable(&self) {
        if self.is_on() {
            *self.sample.lock().statuses.entry(TrafficSample::UNREADABLE).or_default() += 1;
        }
    }

    /// Returns the requests since the previous call, and starts or continues sampling.
    pub(crate) fn take(&self) -> TrafficSample {
        let now_ms = clock::now_ms();
        let was_on = self.until_ms.swap(now_ms + SAMPLING_MS, Ordering::Relaxed) > now_ms;
        let sample = std::mem::take(&mut *self.sample.lock());
        if was_on { sample } else { TrafficSample::default() }
    }
}
