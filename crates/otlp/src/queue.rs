//! Batches spans for export, and drops them if the collector falls behind.
//!
//! Unlike the SDK's batch processor, it reports how many spans were dropped, and it needs no thread.

use std::time::Duration;

use opentelemetry_sdk::trace::SpanData;
use tokio::sync::mpsc;

use crate::exporter::Exporter;
use crate::settings::Settings;

/// The pause after a failed export, which limits the rate of new connections.
const BACKOFF: Duration = Duration::from_secs(1);

/// A bounded queue of spans. At most one more batch is being exported.
#[derive(Debug)]
pub struct Queue(mpsc::Sender<SpanData>);

impl Queue {
    /// Spawns the export task on the current Tokio runtime. It calls `failed` with the size of each batch that it
    /// drops.
    pub fn spawn(settings: Settings, failed: impl Fn(usize) + Send + 'static) -> Queue {
        let (sender, mut receiver) = mpsc::channel(settings.queue_size);
        let size = settings.batch_size;
        let delay = settings.batch_delay;
        let mut exporter = Exporter::new(settings);
        tokio::spawn(async move {
            while let Some(first) = receiver.recv().await {
                let mut batch = vec![first];
                let fill = async {
                    while let room @ 1.. = size - batch.len()
                        && receiver.recv_many(&mut batch, room).await > 0
                    {}
                };
                // After the delay, a partial batch is sent.
                let _ = tokio::time::timeout(delay, fill).await;
                let spans = batch.len();
                if !exporter.export(batch).await {
                    failed(spans);
                    tokio::time::sleep(BACKOFF).await;
                }
            }
        });
        Queue(sender)
    }

    /// Builds and queues a span without waiting. Returns `false`, and builds nothing, if the queue is full.
    pub fn push(&self, span: impl FnOnce() -> SpanData) -> bool {
        self.0.try_reserve().map(|slot| slot.send(span())).is_ok()
    }
}
