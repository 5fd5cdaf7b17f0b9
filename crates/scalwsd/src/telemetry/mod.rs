//! Records requests and streams in metrics, the access log and trace spans.

pub mod access_log;
mod failed_attempt;
mod grpc_status;
mod metrics;
mod request_record;
pub mod route_metrics;
mod span;
mod status_class;
mod stream_metrics;
mod stream_record;
mod traffic_sampler;
pub mod views;

use std::io;
use std::sync::Arc;

use access_log::{AccessLog, Destination, Fields};
pub use failed_attempt::FailedAttempt;
pub use grpc_status::GrpcStatus;
pub use metrics::Metrics;
pub use request_record::RequestRecord;
use route_metrics::RouteMetrics;
use span::Tracer;
pub(crate) use stream_metrics::StreamProtocol;
pub(crate) use stream_record::StreamRecord;
use traffic_sampler::TrafficSampler;
use views::Views;

/// The telemetry outputs of the process.
#[derive(Debug)]
pub struct Telemetry {
    /// The Prometheus metrics.
    pub metrics: Arc<Metrics>,
    /// The access log.
    pub access_log: AccessLog,
    /// `None` without a collector.
    tracer: Option<Tracer>,
    pub(crate) traffic: TrafficSampler,
    /// The recent failures and the watches.
    pub views: Views,
}

impl Telemetry {
    /// Registers the metrics and opens the access log, with all fields and the default limit of route metrics.
    ///
    /// # Errors
    /// Fails if the log file cannot be opened.
    pub fn new(access_log: &Destination) -> io::Result<Telemetry> {
        Telemetry::with_options(access_log, Fields::ALL, RouteMetrics::DEFAULT_LIMIT)
    }

    pub(crate) fn with_options(access_log: &Destination, fields: Fields, route_limit: u32) -> io::Result<Telemetry> {
        let metrics = Arc::new(Metrics::with_route_limit(route_limit));
        let access_log = AccessLog::open(access_log, fields, Arc::clone(&metrics))?;
        Ok(Telemetry { access_log, metrics, tracer: None, traffic: TrafficSampler::default(), views: Views::default() })
    }

    /// Exports the spans of traced routes if there are `settings`. Must be called within a Tokio runtime.
    pub fn with_tracing(self, settings: Option<otlp::Settings>) -> Telemetry {
        Telemetry { tracer: settings.map(|settings| Tracer::spawn(settings, &self.metrics)), ..self }
    }
}
