//! Provides the registry in which each module declares its own metrics.
//!
//! Labels must not contain arbitrary tenant input. docs/reference/metrics.md is generated from the declarations.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, text};
use prometheus_client::metrics::{MetricType, TypedMetric};
use prometheus_client::registry::{self, Metric};

/// A metric's entry in the reference documentation.
#[derive(Clone, Debug)]
pub struct Row {
    /// The full name, without a counter's `_total` suffix.
    pub name: String,
    /// `counter`, `gauge` or `histogram`.
    pub kind: String,
    /// The names of its labels.
    pub labels: Vec<String>,
    /// The help text.
    pub help: String,
}

/// A Prometheus registry that can also list metrics that have no series yet.
#[derive(Default)]
pub struct Registry {
    inner: registry::Registry,
    rows: Vec<Row>,
    /// Locked for a whole scrape, so that it never sees series that another scrape is rebuilding.
    hooks: Mutex<Vec<Box<dyn Fn() + Send>>>,
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

impl Registry {
    /// Registers and returns the metric `scalws_controller_NAME`. The name must end in its unit.
    pub fn add<M: Metric + Clone>(&mut self, name: &str, labels: &[&str], help: &str, metric: M) -> M {
        self.add_unprefixed(&format!("scalws_controller_{name}"), labels, help, metric)
    }

    pub(crate) fn add_unprefixed<M: Metric + Clone>(
        &mut self,
        name: &str,
        labels: &[&str],
        help: &str,
        metric: M,
    ) -> M {
        let kind = metric.metric_type().as_str().to_owned();
        let labels = labels.iter().map(ToString::to_string).collect();
        self.rows.push(Row { name: name.to_owned(), kind, labels, help: help.to_owned() });
        self.inner.register(name, help, metric.clone());
        metric
    }

    /// Registers a labeled metric. `new` creates each series.
    pub(crate) fn series<M, const N: usize>(
        &mut self,
        name: &str,
        labels: [&'static str; N],
        help: &str,
        new: fn() -> M,
    ) -> Series<M, N>
    where
        M: Metric + TypedMetric + Clone,
    {
        self.add(name, &labels, help, Series { labels, new, all: Arc::default() })
    }

    /// Runs `hook` before each scrape, to compute gauges from the current state.
    pub(crate) fn on_scrape(&mut self, hook: impl Fn() + Send + 'static) {
        self.hooks.get_mut().push(Box::new(hook));
    }

    pub(crate) fn rows(&self) -> &[Row] {
        &self.rows
    }

    /// Runs the scrape hooks and returns the OpenMetrics text. The caller must not hold the report lock.
    pub fn text(&self) -> String {
        let hooks = self.hooks.lock();
        hooks.iter().for_each(|hook| hook());
        let mut out = String::new();
        if let Err(error) = text::encode(&mut out, &self.inner) {
            tracing::error!(%error, "failed to encode metrics");
            out.clear();
        }
        out
    }
}

/// A labeled metric. Unlike a `Family`, it can remove all series that share their first label.
#[derive(Clone, Debug)]
pub(crate) struct Series<M, const N: usize> {
    labels: [&'static str; N],
    new: fn() -> M,
    all: Arc<Mutex<BTreeMap<[String; N], M>>>,
}

impl<M: Clone, const N: usize> Series<M, N> {
    /// Returns the series with these label values, creating it if necessary.
    pub(crate) fn of(&self, values: [&str; N]) -> M {
        self.all.lock().entry(values.map(str::to_owned)).or_insert_with(self.new).clone()
    }

    pub(crate) fn forget(&self, first: &str) {
        self.all.lock().retain(|values, _| values.first().is_none_or(|value| value != first));
    }

    pub(crate) fn clear(&self) {
        self.all.lock().clear();
    }
}

impl<M: EncodeMetric + TypedMetric + Clone, const N: usize> EncodeMetric for Series<M, N> {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        // Encode a copy, so that a scrape does not block the creation of a fleet.
        let all = self.all.lock().clone();
        all.iter().try_for_each(|(values, metric)| {
            let labels: Vec<_> = self.labels.into_iter().zip(values).collect();
            metric.encode(encoder.encode_family(&labels)?)
        })
    }

    fn metric_type(&self) -> MetricType {
        M::TYPE
    }

    fn is_empty(&self) -> bool {
        self.all.lock().is_empty()
    }
}

/// Converts microseconds to the seconds that Prometheus expects.
pub(crate) fn seconds(us: u64) -> f64 {
    Duration::from_micros(us).as_secs_f64()
}
