//! Propagates W3C Trace Context and records a span per request.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use opentelemetry::trace::{SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceState};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanLinks};
use otlp::{Queue, Sampler, Settings};
use prometheus_client::metrics::counter::Counter;

use super::access_log::Line;
use super::{GrpcStatus, Metrics};

const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
const TRACESTATE: HeaderName = HeaderName::from_static("tracestate");
/// The length limit of a name or attribute. It keeps a default batch below the gRPC limit of 4 MiB, whatever clients
/// send.
const TEXT_BYTES_MAX: usize = 512;

/// The sampler and the export queue of the process.
#[derive(Debug)]
pub(super) struct Tracer {
    sampler: Sampler,
    queue: Queue,
    dropped: Counter,
}

impl Tracer {
    pub(super) fn spawn(settings: Settings, metrics: &Metrics) -> Tracer {
        let sampler = settings.sampler;
        let dropped = metrics.spans_dropped.clone();
        let queue = Queue::spawn(settings, move |spans| {
            dropped.inc_by(spans as u64);
        });
        Tracer { sampler, queue, dropped: metrics.spans_dropped.clone() }
    }
}

/// A parsed `traceparent` header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Context {
    trace: u128,
    span: u64,
    sampled: bool,
}

impl Context {
    /// Returns `None` unless there is exactly one valid header (Trace Context section 3.2).
    fn read(headers: &HeaderMap) -> Option<Context> {
        let mut lines = headers.get_all(TRACEPARENT).iter();
        let mut fields = lines.next()?.to_str().ok()?.split('-');
        let mut number = |digits: usize| {
            let field = fields.next().filter(|field| field.len() == digits)?;
            let lower_hex = field.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            if lower_hex { u128::from_str_radix(field, 16).ok() } else { None }
        };
        let version = number(2)?;
        let trace = number(32)?;
        let span = number(16)?.try_into().ok()?;
        let flags = number(2)?;
        // Later versions may have more fields.
        let known = version != 0xff && (version > 0 || fields.next().is_none());
        let valid = known && trace != 0 && span != 0 && lines.next().is_none();
        valid.then_some(Context { trace, span, sampled: flags & 1 == 1 })
    }
}

/// A sampled span.
#[derive(Debug)]
pub(super) struct Span {
    context: Context,
    parent: Option<u64>,
    name: Option<String>,
}

impl Span {
    /// Joins or starts a trace and sets `traceparent` for the upstream. Returns `None` if it is not sampled.
    pub(super) fn begin(wanted: &config::Span, tracer: &Tracer, headers: &mut HeaderMap) -> Option<Span> {
        let parent = if !wanted.ignore_incoming { Context::read(headers) } else { None };
        let span = rand::random::<u64>().max(1);
        if parent.is_none() {
            // The state belongs to another trace.
            headers.remove(TRACESTATE);
        }
        let trace = parent.map_or_else(|| rand::random::<u128>().max(1), |parent| parent.trace);
        let context =
            Context { trace, span, sampled: tracer.sampler.samples(trace, parent.map(|parent| parent.sampled)) };
        let line = format!("00-{:032x}-{span:016x}-{:02x}", context.trace, u8::from(context.sampled));
        headers.insert(TRACEPARENT, HeaderValue::try_from(line).ok()?);
        let parent = parent.map(|parent| parent.span);
        context.sampled.then(|| Span { context, parent, name: wanted.name.clone() })
    }

    /// Queues the span for export, or drops it if the queue is full.
    pub(super) fn end(&self, line: &Line<'_>, duration: Duration, tracer: &Tracer) {
        if !tracer.queue.push(|| self.data(line, duration)) {
            tracer.dropped.inc();
        }
    }

    /// The query is omitted because it may contain secrets.
    fn data(&self, line: &Line<'_>, duration: Duration) -> SpanData {
        let limited = |text: &str| text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        let client = line.client.map(|client| client.address.to_string()).unwrap_or_default();
        let host = router::authority(line.host).map(|(host, _)| host).unwrap_or_default();
        let texts = [
            ("http.request.method", line.method),
            ("url.scheme", if line.tls { "https" } else { "http" }),
            ("url.path", line.target.split('?').next().unwrap_or("")),
            ("server.address", &host),
            ("client.address", &client),
            ("user_agent.original", line.agent),
            ("rpc.response.status_code", line.grpc_status.map_or("", GrpcStatus::name)),
            ("scalws.request_id", line.id),
            ("scalws.fragment", line.fragment.as_deref().unwrap_or("")),
            ("scalws.member", line.member.as_deref().unwrap_or("")),
            ("scalws.why", line.why.unwrap_or("")),
        ];
        let texts = texts.into_iter().filter(|(_, text)| !text.is_empty());
        let status = KeyValue::new("http.response.status_code", i64::from(line.status));
        let is_error =
            line.status >= 500 || !line.complete || line.grpc_status.is_some_and(GrpcStatus::is_server_error);
        let Context { trace, span, .. } = self.context;
        SpanData {
            span_context: SpanContext::new(trace.into(), span.into(), TraceFlags::SAMPLED, false, TraceState::NONE),
            parent_span_id: self.parent.map_or(SpanId::INVALID, SpanId::from),
            parent_span_is_remote: self.parent.is_some(),
            span_kind: SpanKind::Server,
            name: limited(self.name.as_deref().unwrap_or(line.method)).into(),
            start_time: line.time.0,
            end_time: line.time.0 + duration,
            attributes: texts.map(|(key, text)| KeyValue::new(key, limited(text))).chain([status]).collect(),
            dropped_attributes_count: 0,
            events: SpanEvents::default(),
            links: SpanLinks::default(),
            status: if is_error { Status::error("") } else { Status::Unset },
            instrumentation_scope: InstrumentationScope::builder("scalwsd").build(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_valid_traceparent_is_joined() {
        let read = |lines: &[&str]| {
            let filled = lines.iter().map(|line| line.replace('T', &"0".repeat(31)).replace('S', &"0".repeat(15)));
            Context::read(&filled.map(|line| (TRACEPARENT, line.parse().unwrap())).collect())
        };
        assert_eq!(read(&["00-Ta-Sb-03"]), Some(Context { trace: 10, span: 11, sampled: true }));
        assert_eq!(read(&["01-Ta-Sb-02-more"]), Some(Context { trace: 10, span: 11, sampled: false }));
        assert_eq!(read(&["00-Ta-Sb-01", "00-Ta-Sb-01"]), None);
        for line in
            ["", "00-T0-Sb-01", "00-Ta-S0-01", "ff-Ta-Sb-01", "00-TA-Sb-01", "00-a-b-01", "00-Ta-Sb-+1", "00-Ta-Sb-01-"]
        {
            assert_eq!(read(&[line]), None, "{line}");
        }
    }
}
