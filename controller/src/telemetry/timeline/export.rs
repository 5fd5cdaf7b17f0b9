//! Exports finished traces to an OpenTelemetry collector without ever blocking a push.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use opentelemetry_sdk::Resource;
use otlp::{Exporter, Settings};

use super::Timeline;
use super::spans::Spans;
use crate::tasks::Tasks;

/// The polling interval for finished traces.
const INTERVAL: Duration = Duration::from_millis(250);
/// The span count at which a batch is closed, well below the default gRPC limit of 4 MiB.
const BATCH: usize = 1_024;

/// Enables tracing and spawns the exporter if the `OTEL_*` variables name a collector.
pub(crate) fn start(timeline: &Arc<Timeline>, tasks: &Tasks) {
    let Some(controller) = Settings::from_env("scalws-controller") else { return };
    timeline.sampler.get_or_init(|| controller.sampler);
    let mut agent = controller.clone();
    // Resource attributes from this process's environment do not apply to agents.
    agent.resource = Resource::builder_empty().with_service_name("scalws-agent").build();
    tasks.spawn("trace exporter", run(Arc::clone(timeline), Exporter::new(controller), Exporter::new(agent)));
}

async fn run(timeline: Arc<Timeline>, mut controller: Exporter, mut agent: Exporter) {
    let exported = timeline.traces.of(["exported"]);
    let failed = timeline.traces.of(["failed"]);
    loop {
        let now_us = timeline.clock.now_us();
        let zero = SystemTime::now() - Duration::from_micros(now_us);
        let mut spans = Spans::default();
        let mut traces = 0;
        while spans.controller.len() < BATCH
            && let Some(trace) = timeline.take_trace(now_us)
        {
            spans.add(trace, zero);
            traces += 1;
        }
        let more = spans.controller.len() >= BATCH;
        let sent = tokio::join!(controller.export(spans.controller), agent.export(spans.agent));
        if sent == (true, true) { &exported } else { &failed }.inc_by(traces);
        if !more {
            tokio::time::sleep(INTERVAL).await;
        }
    }
}
