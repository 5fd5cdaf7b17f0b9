//! Exports finished traces to an OpenTelemetry collector without ever blocking a push.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::Context;
use opentelemetry::KeyValue;
use opentelemetry_otlp::{SpanExporter, WithExportConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{SpanData, SpanExporter as _};

use super::Timeline;
use super::spans::Spans;

/// The polling interval for finished traces.
const INTERVAL: Duration = Duration::from_millis(250);
/// The timeout of one export request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The span count at which a batch is closed, well below the default gRPC limit of 4 MiB.
const BATCH: usize = 1_024;

/// The tracing flags.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Traces")]
pub struct TraceArgs {
    /// Export traces of changes to this OpenTelemetry collector (OTLP over gRPC), such as http://HOST:4317. Tracing is
    /// off by default.
    #[arg(long, value_name = "URL", value_parser = endpoint)]
    pub trace_endpoint: Option<String>,
    /// The fraction of changes to trace, from 0 to 1.
    #[arg(long, value_name = "RATIO", default_value_t = 0.1, requires = "trace_endpoint", value_parser = ratio)]
    pub trace_sample_ratio: f64,
}

fn endpoint(text: &str) -> Result<String, &'static str> {
    match text.parse::<http::Uri>() {
        Ok(uri) if uri.scheme_str() == Some("http") && uri.path() == "/" && !text.contains('@') => Ok(text.to_owned()),
        _ => Err("expected http://HOST:PORT of an OTLP gRPC receiver; for TLS, forward through a local collector"),
    }
}

fn ratio(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio)).ok_or("expected a number from 0 (none) to 1 (all)")
}

/// Enables tracing and spawns the exporter if a collector is configured.
///
/// # Errors
/// Fails if the `OTEL_EXPORTER_OTLP_*` environment variables are invalid.
pub(crate) fn start(args: &TraceArgs, timeline: &Arc<Timeline>) -> anyhow::Result<()> {
    let Some(endpoint) = &args.trace_endpoint else { return Ok(()) };
    let exporter = |resource: Resource| {
        let built = SpanExporter::builder().with_tonic().with_endpoint(endpoint).with_timeout(TIMEOUT).build();
        let mut exporter = built.with_context(|| format!("--trace-endpoint {endpoint}"))?;
        exporter.set_resource(&resource);
        anyhow::Ok(exporter)
    };
    let version = KeyValue::new("service.version", env!("CARGO_PKG_VERSION"));
    let controller =
        exporter(Resource::builder().with_service_name("scalws-controller").with_attribute(version).build())?;
    // Resource attributes from this process's environment do not apply to agents.
    let agent = exporter(Resource::builder_empty().with_service_name("scalws-agent").build())?;
    timeline.sampled.get_or_init(|| args.trace_sample_ratio);
    tokio::spawn(run(Arc::clone(timeline), endpoint.clone(), controller, agent));
    Ok(())
}

async fn run(timeline: Arc<Timeline>, endpoint: String, controller: SpanExporter, agent: SpanExporter) {
    let (exported, failed) = (timeline.traces.of(["exported"]), timeline.traces.of(["failed"]));
    let mut failing = false;
    loop {
        let now_us = timeline.clock.now_us();
        let zero = SystemTime::now() - Duration::from_micros(now_us);
        let (mut spans, mut traces) = (Spans::default(), 0);
        while spans.controller.len() < BATCH
            && let Some(trace) = timeline.take_trace(now_us)
        {
            spans.add(trace, zero);
            traces += 1;
        }
        let more = spans.controller.len() >= BATCH;
        if traces > 0 {
            let sent = tokio::try_join!(send(&controller, spans.controller), send(&agent, spans.agent));
            match (&sent, std::mem::replace(&mut failing, sent.is_err())) {
                (Err(error), false) => tracing::warn!(endpoint, %error, "failed to export traces; dropping them"),
                (Ok(_), true) => tracing::info!(endpoint, "trace export recovered"),
                _ => {}
            }
            if failing { &failed } else { &exported }.inc_by(traces);
        }
        if !more {
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

async fn send(exporter: &SpanExporter, spans: Vec<SpanData>) -> anyhow::Result<()> {
    if spans.is_empty() {
        return Ok(());
    }
    // The exporter's own timeout does not cover connecting.
    Ok(tokio::time::timeout(TIMEOUT, exporter.export(spans)).await.context("timed out")??)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_trace_flags_are_rejected() {
        assert!(endpoint("http://collector.monitoring:4317").is_ok());
        for wrong in
            ["collector:4317", "https://collector", "http://collector:4318/v1/traces", "http://me:secret@collector"]
        {
            assert!(endpoint(wrong).is_err(), "{wrong}");
        }
        assert_eq!(["0", "1", "10", "NaN"].map(|text| ratio(text).is_ok()), [true, true, false, false]);
    }
}
