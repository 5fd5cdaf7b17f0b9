//! Counts requests per source object and backend Service (ADR 0012).
//!
//! A reload assigns each fragment its [`Series`] (`index`), so a request neither hashes labels nor takes a lock. The
//! first request of a series allocates its values (`counters`) if the `limit` allows it, and a scrape encodes them in
//! small chunks (`encode`).

mod counters;
mod encode;
mod index;
mod limit;
mod outcomes;

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::upstream::Failure;
use counters::Counters;
pub use counters::Sample;
pub(crate) use index::SeriesIndex;
pub use index::{FragmentSeries, Series, namespace_of};
use limit::Limit;

/// The series that have received a request.
#[derive(Debug)]
pub struct RouteMetrics {
    /// Locked only by the first request of a series and at the start of a scrape.
    active: Mutex<Vec<Weak<Series>>>,
    max_series: usize,
    limit: Limit,
    overflow: Arc<Counters>,
}

impl RouteMetrics {
    /// The default maximum number of active series.
    pub const DEFAULT_LIMIT: u32 = 10_000;

    pub(super) fn new(limit: u32) -> RouteMetrics {
        let max_series = limit as usize;
        RouteMetrics {
            active: Mutex::default(),
            max_series,
            limit: Limit::new(max_series),
            overflow: Arc::new(Counters::overflow()),
        }
    }

    /// Counts a finished request, in the overflow series if `series` is new and its namespace may have no more.
    pub fn record(&self, series: &Arc<Series>, sample: &Sample) {
        self.counters(series).add(sample);
    }

    /// Counts a new stream or UDP flow as a request with the equivalent status. Its duration is not a latency.
    pub(crate) fn count_stream(&self, series: &Arc<Series>, status: u16) {
        self.counters(series).add_status(status);
    }

    /// Counts bytes of an open stream.
    pub(crate) fn count_bytes(&self, series: &Arc<Series>, received: u64, sent: u64) {
        self.counters(series).add_bytes(received, sent);
    }

    /// Counts the ejection of an endpoint, which a request of `series` has caused.
    pub(crate) fn count_ejection(&self, series: &Arc<Series>, failure: Failure) {
        self.counters(series).outcomes().add_ejection(failure);
    }

    fn counters<'a>(&'a self, series: &'a Arc<Series>) -> &'a Counters {
        series.counters.get().map(|counters| &**counters).unwrap_or_else(|| self.activate(series))
    }

    #[cold]
    fn activate<'a>(&'a self, series: &'a Arc<Series>) -> &'a Counters {
        let Some(permit) = self.limit.try_acquire(&series.namespace) else { return &self.overflow };
        series.counters.get_or_init(|| {
            let mut active = self.active.lock();
            // Scrapes remove dropped series, but there may be no scrapes.
            if active.len() / 2 >= self.max_series {
                active.retain(|series| series.strong_count() > 0);
            }
            active.push(Arc::downgrade(series));
            Box::new(Counters::new(series.labels(), Some(permit)))
        })
    }

    /// Returns the metrics in the OpenMetrics text format, without `# EOF`. Each chunk is encoded when it is requested.
    pub(super) fn chunks(&self) -> impl Iterator<Item = String> + Send + use<> {
        let mut active = self.active.lock();
        active.retain(|series| series.strong_count() > 0);
        encode::chunks(Arc::clone(&self.overflow), active.as_slice().into())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use config::Name;

    use super::*;

    const OK: Sample = Sample {
        status: 200,
        duration: Duration::from_millis(5),
        upstream: None,
        received: 0,
        sent: 0,
        grpc: None,
        reason: None,
    };

    fn series(index: &mut SeriesIndex, name: &str) -> Arc<Series> {
        series_in(index, "t", name)
    }

    fn series_in(index: &mut SeriesIndex, namespace: &str, name: &str) -> Arc<Series> {
        Arc::clone(index.of_fragment(&Name::from_wire(format!("Ingress/{namespace}/{name}/host")), []).local())
    }

    /// Returns the sample lines of an object, without the prefix and the labels that all of them share.
    fn lines(metrics: &RouteMetrics, name: &str) -> Vec<String> {
        let text: String = metrics.chunks().collect();
        let shorten = |line: &str| {
            let (metric, rest) = line.strip_prefix("scalwsd_route_")?.split_once('{')?;
            let (_, rest) = rest.split_once(&format!("route_name=\"{name}\",backend=\""))?;
            Some(format!("{metric}{}", rest.split_once('"')?.1.replace('}', "")))
        };
        text.lines().filter_map(shorten).collect()
    }

    #[test]
    fn buckets_are_cumulative_and_unregistered_codes_are_counted_by_class() {
        let (metrics, series) = (RouteMetrics::new(1), series(&mut SeriesIndex::default(), "a"));
        let upstream = Some(Duration::from_secs(11));
        metrics.record(&series, &OK);
        metrics.record(&series, &Sample { status: 499, duration: Duration::from_micros(5_001), received: 3, ..OK });
        metrics.record(&series, &Sample { status: 599, duration: Duration::from_secs(12), upstream, sent: 7, ..OK });
        metrics.record(&series, &Sample { status: 999, ..OK });
        let lines = lines(&metrics, "a");
        for expected in [
            r#"requests_total,code="200" 1"#,
            r#"requests_total,code="499" 1"#,
            r#"requests_total,code="5xx" 2"#,
            r#"request_duration_seconds_bucket,le="0.005" 2"#,
            r#"request_duration_seconds_bucket,le="0.01" 3"#,
            r#"request_duration_seconds_bucket,le="10.0" 3"#,
            r#"request_duration_seconds_bucket,le="+Inf" 4"#,
            "request_duration_seconds_count 4",
            "request_duration_seconds_sum 12.015001",
            "upstream_duration_seconds_count 1",
            "upstream_duration_seconds_sum 11.000000",
            "request_bytes_total 3",
            "response_bytes_total 7",
        ] {
            assert!(lines.iter().any(|line| line == expected), "{expected} is not in {lines:#?}");
        }
    }

    #[test]
    fn outcomes_take_memory_and_lines_only_once_they_occur_and_share_the_limit() {
        let metrics = RouteMetrics::new(1);
        let mut index = SeriesIndex::default();
        let first = series(&mut index, "a");
        metrics.record(&first, &OK);
        let plain = lines(&metrics, "a");
        assert!(first.counters.get().unwrap().used_outcomes().is_none());
        assert!(size_of::<Counters>() <= 896);

        let internal = Sample { grpc: Some(crate::telemetry::GrpcStatus::INTERNAL), ..OK };
        metrics.record(&first, &internal);
        metrics.record(&series(&mut index, "b"), &internal);
        let added = r#"grpc_calls_total,code="2xx",grpc_status="INTERNAL" 1"#.to_owned();
        assert_eq!(lines(&metrics, "a")[plain.len()..], *std::slice::from_ref(&added));
        assert!(lines(&metrics, "b").is_empty() && lines(&metrics, "_overflow").contains(&added));
    }

    #[test]
    fn series_over_the_limit_share_the_overflow_series_until_there_is_room() {
        let (metrics, mut index) = (RouteMetrics::new(1), SeriesIndex::default());
        let (first, second) = (series(&mut index, "a"), series(&mut index, "b"));
        let requests = || ["a", "b", "_overflow"].map(|name| lines(&metrics, name).into_iter().next());
        let count = |count: u32| Some(format!("requests_total,code=\"200\" {count}"));
        assert_eq!(requests(), [None, None, count(0)]);
        for series in [&first, &second, &second, &first] {
            metrics.record(series, &OK);
        }
        assert_eq!(requests(), [count(2), None, count(2)]);
        drop(first);
        metrics.record(&second, &OK);
        assert_eq!(requests(), [None, count(1), count(2)]);
    }

    #[test]
    fn a_namespace_leaves_room_for_the_others_and_gets_its_share_back() {
        let (metrics, mut index) = (RouteMetrics::new(400), SeriesIndex::default());
        let mut flood = |namespace| {
            let all: Vec<_> = (0..500).map(|number| series_in(&mut index, namespace, &number.to_string())).collect();
            for series in all.iter() {
                metrics.record(series, &OK);
            }
            (all.iter().filter(|series| series.counters.get().is_some()).count(), all)
        };
        let [first, second, third] = ["a", "b", "c"].map(&mut flood);
        assert_eq!([first.0, second.0, third.0], [300, 75, 19]);
        drop((first, second, third));
        assert_eq!(flood("a").0, 300);
    }

    #[test]
    fn dropped_series_do_not_accumulate_without_scrapes() {
        let (metrics, mut index) = (RouteMetrics::new(2), SeriesIndex::default());
        (0..1_000).for_each(|number| metrics.record(&series_in(&mut index, &number.to_string(), "a"), &OK));
        assert!(metrics.active.lock().len() <= 4 && index.len() <= 64, "{metrics:?} {index:?}");
    }

    #[test]
    fn a_scrape_of_5000_series_comes_in_small_chunks_and_holds_no_lock_between_them() {
        let (metrics, mut index) = (RouteMetrics::new(RouteMetrics::DEFAULT_LIMIT), SeriesIndex::default());
        let all: Vec<_> = (0..=5_000).map(|number| series(&mut index, &number.to_string())).collect();
        all[1..].iter().for_each(|series| metrics.record(series, &OK));
        let mut counted = 0;
        for chunk in metrics.chunks() {
            assert!(chunk.len() < 64 << 10 && !metrics.active.is_locked());
            metrics.record(&all[0], &OK);
            counted += chunk.matches("code=\"200\"} 1\n").count();
        }
        assert_eq!(counted, 5_000);
    }
}
