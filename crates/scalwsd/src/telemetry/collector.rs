//! Exports spans over OTLP/HTTP, one batch at a time, and drops them if the collector falls behind.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::Traces;
use http::Request;
use http::header::CONTENT_TYPE;
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};
use tokio::runtime::Handle;

use super::Metrics;
use crate::upstream::Pool;

/// Limits both the queue and a batch.
const BATCH_BYTES_MAX: usize = 2 << 20;
const BATCH_DELAY: Duration = Duration::from_millis(100);
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// The span exporter of a listener.
#[derive(Debug)]
pub struct Collector {
    /// `None` if the pool is not live. Spans are then dropped, but trace context still propagates.
    pool: Option<Arc<Pool>>,
    resource: Value,
    sampled_per_million: u32,
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    /// JSON-encoded spans.
    spans: Vec<String>,
    bytes: usize,
    /// Whether the export task is running. It exits when the queue is empty.
    exporting: bool,
}

/// Returns an OTLP string attribute.
pub(super) fn text_attribute(key: &str, text: &str) -> Value {
    json!({"key": key, "value": {"stringValue": text}})
}

impl Collector {
    /// Creates an exporter. `pool` is `None` if the collector's pool is not live.
    pub fn new(traces: &Traces, pool: Option<Arc<Pool>>) -> Collector {
        let resource = json!({"attributes": [text_attribute("service.name", &traces.service_name)]});
        Collector { pool, resource, sampled_per_million: traces.sampled_per_million, queue: Mutex::default() }
    }

    /// Makes the sampling decision for a new trace.
    pub(super) fn samples(&self) -> bool {
        rand::random_range(0..1_000_000) < self.sampled_per_million
    }

    /// Queues a JSON-encoded span, or drops it if the queue is full.
    pub(super) fn enqueue(self: &Arc<Self>, span: String, metrics: &Arc<Metrics>) {
        let mut queue = self.queue();
        if queue.bytes + span.len() > BATCH_BYTES_MAX {
            metrics.spans_dropped.inc();
            return;
        }
        queue.bytes += span.len();
        queue.spans.push(span);
        // Requests are also dropped during runtime shutdown.
        if !queue.exporting
            && let Ok(runtime) = Handle::try_current()
        {
            queue.exporting = true;
            runtime.spawn(Arc::clone(self).export_loop(Arc::clone(metrics)));
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock()
    }

    async fn export_loop(self: Arc<Self>, metrics: Arc<Metrics>) {
        loop {
            tokio::time::sleep(BATCH_DELAY).await;
            let Some(batch) = self.next_batch() else { return };
            if let Err(error) = self.send(&batch).await {
                metrics.spans_dropped.inc_by(batch.len() as u64);
                tracing::warn!(%error, repeats = true, "failed to export spans; dropping them");
            }
        }
    }

    fn next_batch(&self) -> Option<Vec<String>> {
        let mut queue = self.queue();
        let spans = std::mem::take(&mut *queue).spans;
        queue.exporting = !spans.is_empty();
        queue.exporting.then_some(spans)
    }

    async fn send(&self, spans: &[String]) -> Result<(), String> {
        let pool = self.pool.as_ref().ok_or("the collector's pool is not live")?;
        let body = format!(
            r#"{{"resourceSpans":[{{"resource":{},"scopeSpans":[{{"scope":{{"name":"scalwsd"}},"spans":[{}]}}]}}]}}"#,
            self.resource,
            spans.join(",")
        );
        let request = Request::post("/v1/traces").header(CONTENT_TYPE, "application/json").body(Bytes::from(body));
        let response =
            pool.send(request.map_err(|e| e.to_string())?, EXPORT_TIMEOUT).await.map_err(|e| e.to_string())?;
        let status = response.status();
        response.into_body().discard();
        if status.is_success() { Ok(()) } else { Err(format!("the collector returned {status}")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_beyond_one_queued_batch_are_dropped() {
        let queue = Mutex::new(Queue { exporting: true, ..Queue::default() });
        let collector = Arc::new(Collector { pool: None, resource: Value::Null, sampled_per_million: 0, queue });
        let metrics = Arc::new(Metrics::new());
        for round in 1..=2 {
            for _ in 0..7 {
                collector.enqueue("x".repeat(BATCH_BYTES_MAX / 4), &metrics);
            }
            assert_eq!((collector.next_batch().unwrap().len(), metrics.spans_dropped.get()), (4, 3 * round));
        }
    }
}
