//! Provides the registry in which each module declares its own metrics.
//!
//! Labels must not contain arbitrary tenant input. docs/reference/metrics.md is generated from the declarations.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use prometheus_client::encoding::{EncodeMetric, MetricEncoder, text};
use prometheus_client::metrics::{MetricType, TypedMetric};
use prometheus_client::registry::{Metric, Registry};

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
#[derive(Debug, Default)]
pub struct Table {
    registry: Registry,
    rows: Vec<Row>,
}

impl Table {
    /// Registers and returns the metric `scalws_controller_NAME`. The name must end in its unit.
    pub fn add<M: Metric + Clone>(&mut self, name: &str, labels: &[&str], help: &str, metric: M) -> M {
        self.add_unprefixed(&format!("scalws_controller_{name}"), labels, help, metric)
    }

    pub(super) fn add_unprefixed<M: Metric + Clone>(
        &mut self,
        name: &str,
        labels: &[&str],
        help: &str,
        metric: M,
    ) -> M {
        let (kind, labels) =
            (metric.metric_type().as_str().to_owned(), labels.iter().map(ToString::to_string).collect());
        self.rows.push(Row { name: name.to_owned(), kind, labels, help: help.to_owned() });
        self.registry.register(name, help, metric.clone());
        metric
    }

    /// Registers a labeled metric. `new` creates each series.
    pub(super) fn series<M, const N: usize>(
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

    pub(super) fn rows(&self) -> &[Row] {
        &self.rows
    }

    /// Runs the scrape hooks and returns the OpenMetrics text. The caller must not hold the report lock.
    pub(super) fn text(&self) -> String {
        let mut out = String::new();
        if let Err(error) = text::encode(&mut out, &self.registry) {
            tracing::error!(%error, "metrics cannot be written");
            out.clear();
        }
        out
    }
}

/// A labeled metric. Unlike a `Family`, it can remove all series that share their first label.
#[derive(Clone, Debug)]
pub(super) struct Series<M, const N: usize> {
    labels: [&'static str; N],
    new: fn() -> M,
    all: Arc<Mutex<BTreeMap<[String; N], M>>>,
}

impl<M: Clone, const N: usize> Series<M, N> {
    fn all(&self) -> MutexGuard<'_, BTreeMap<[String; N], M>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the series with these label values, creating it if necessary.
    pub(super) fn of(&self, values: [&str; N]) -> M {
        self.all().entry(values.map(str::to_owned)).or_insert_with(self.new).clone()
    }

    pub(super) fn forget(&self, first: &str) {
        self.all().retain(|values, _| values.first().is_none_or(|value| value != first));
    }

    pub(super) fn clear(&self) {
        self.all().clear();
    }
}

impl<M: EncodeMetric + TypedMetric + Clone, const N: usize> EncodeMetric for Series<M, N> {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        // Encode a copy, so that a scrape does not block the creation of a fleet.
        let all = self.all().clone();
        all.iter().try_for_each(|(values, metric)| {
            let labels: Vec<_> = self.labels.into_iter().zip(values).collect();
            metric.encode(encoder.encode_family(&labels)?)
        })
    }

    fn metric_type(&self) -> MetricType {
        M::TYPE
    }

    fn is_empty(&self) -> bool {
        self.all().is_empty()
    }
}
