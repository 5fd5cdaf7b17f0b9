//! Records requests and streams in metrics, the access log and trace spans.

pub mod access_log;
pub mod collector;
mod metrics;
mod request_record;
mod span;
mod stream_metrics;
mod stream_record;

use std::io;
use std::sync::Arc;

use access_log::{AccessLog, Destination};
pub use metrics::Metrics;
pub use request_record::RequestRecord;
pub(crate) use stream_metrics::StreamProtocol;
pub(crate) use stream_record::StreamRecord;

/// The telemetry outputs of the process. Span collectors are configured per listener.
#[derive(Debug)]
pub struct Telemetry {
    /// The Prometheus metrics.
    pub metrics: Arc<Metrics>,
    /// The access log.
    pub access_log: AccessLog,
}

impl Telemetry {
    /// Registers the metrics and opens the access log.
    ///
    /// # Errors
    /// Fails if the log file cannot be opened.
    pub fn new(access_log: &Destination) -> io::Result<Telemetry> {
        let metrics = Arc::new(Metrics::new());
        Ok(Telemetry { access_log: AccessLog::open(access_log, Arc::clone(&metrics))?, metrics })
    }
}
