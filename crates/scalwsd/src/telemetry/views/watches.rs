//! Records requests and rates for the watches that are leased.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use traffic_views::{BackendRates, Subject, WATCH_LEASE_MS, Watch, WatchReport};

use super::finished::Finished;

/// The watches of all namespaces.
#[derive(Debug, Default)]
pub(super) struct Watches {
    /// When the last lease ends, or 0 after a request has noticed that.
    until_ms: AtomicU64,
    /// Requests read this without a lock.
    by_namespace: ArcSwap<BTreeMap<String, Vec<Arc<Leased>>>>,
    /// By ID. Only queries and the sweep lock this.
    by_id: Mutex<BTreeMap<u64, Arc<Leased>>>,
}

#[derive(Debug)]
struct Leased {
    watch: Watch,
    until_ms: AtomicU64,
    buffer: Mutex<Buffer>,
}

#[derive(Debug, Default)]
struct Buffer {
    /// The rates are sorted by address.
    report: WatchReport,
    /// The most requests or rates.
    capacity: usize,
}

impl Watches {
    pub(super) fn is_any_leased(&self) -> bool {
        self.until_ms.load(Relaxed) != 0
    }

    pub(super) fn record(&self, request: &Finished<'_>, now_ms: u64) {
        let until_ms = self.until_ms.load(Relaxed);
        if until_ms == 0 {
            return;
        }
        if now_ms >= until_ms {
            // This fails if a query has just renewed a lease.
            let _renewed = self.until_ms.compare_exchange(until_ms, 0, Relaxed, Relaxed);
            return;
        }

        for leased in self.by_namespace.load().get(request.namespace).into_iter().flatten() {
            if now_ms < leased.until_ms.load(Relaxed) && leased.watch.scope.covers(request.namespace, request.object) {
                leased.record(request);
            }
        }
    }

    /// Starts or renews each watch with a capacity, and returns what each has recorded since the previous call.
    pub(super) fn renew(&self, watches: &[(&Watch, usize)], now_ms: u64) -> Vec<WatchReport> {
        let until_ms = now_ms + WATCH_LEASE_MS;
        let mut by_id = self.by_id.lock();
        by_id.retain(|_, leased| now_ms < leased.until_ms.load(Relaxed));

        let mut reports = Vec::new();
        for &(watch, capacity) in watches {
            let new = || Arc::new(Leased { watch: watch.clone(), until_ms: 0.into(), buffer: Mutex::default() });
            let leased = by_id.entry(watch.id).or_insert_with(new);
            // A reused ID must not reveal the requests of another scope.
            if leased.watch != *watch {
                *leased = new();
            }
            leased.until_ms.store(until_ms, Relaxed);
            self.until_ms.fetch_max(until_ms, Relaxed);

            let mut buffer = leased.buffer.lock();
            buffer.capacity = capacity;
            reports.push(WatchReport { id: watch.id, ..std::mem::take(&mut buffer.report) });
        }

        let mut by_namespace: BTreeMap<String, Vec<Arc<Leased>>> = BTreeMap::new();
        for leased in by_id.values() {
            by_namespace.entry(leased.watch.scope.namespace.clone()).or_default().push(Arc::clone(leased));
        }
        self.by_namespace.store(Arc::new(by_namespace));
        reports
    }

    /// Frees the watches whose lease has ended.
    pub(super) fn expire(&self, now_ms: u64) {
        self.renew(&[], now_ms);
    }
}

impl Leased {
    fn record(&self, request: &Finished<'_>) {
        match &self.watch.subject {
            Subject::Requests(filter) if request.matches(filter) => self.buffer.lock().add_request(request),
            Subject::Requests(_) => {}
            Subject::Rates => self.buffer.lock().add_rates(request),
        }
    }
}

impl Buffer {
    fn add_request(&mut self, request: &Finished<'_>) {
        if self.report.requests.len() < self.capacity {
            self.report.requests.push(request.request());
        } else {
            self.report.dropped += 1;
        }
    }

    fn add_rates(&mut self, request: &Finished<'_>) {
        let all = &mut self.report.rates;
        for outcome in request.outcomes() {
            let key = (outcome.address, request.service);
            let found =
                all.binary_search_by_key(&key, |rates| (rates.backend.address, rates.backend.service.as_deref()));
            let rates = match found {
                Ok(index) => &mut all[index],
                Err(index) if all.len() < self.capacity => all
                    .insert_mut(index, BackendRates { backend: request.backend(&outcome), ..BackendRates::default() }),
                Err(_) => {
                    self.report.dropped += 1;
                    continue;
                }
            };

            rates.requests += 1;
            rates.errors += u64::from(outcome.is_error());
            rates.latency.record(outcome.latency);
        }
    }
}
