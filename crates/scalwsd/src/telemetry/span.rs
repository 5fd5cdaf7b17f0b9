//! Propagates W3C Trace Context and encodes request spans as OTLP JSON.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use http::{HeaderMap, HeaderName, HeaderValue};
use serde_json::json;

use super::Metrics;
use super::access_log::Line;
use super::collector::{Collector, text_attribute};

const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
const TRACESTATE: HeaderName = HeaderName::from_static("tracestate");
const KIND_SERVER: u8 = 2;
const STATUS_UNSET: u8 = 0;
const STATUS_ERROR: u8 = 2;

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
            u128::from_str_radix(field, 16).ok().filter(|_| lower_hex)
        };
        let (version, trace, span, flags) = (number(2)?, number(32)?, number(16)?.try_into().ok()?, number(2)?);
        // Later versions may have more fields.
        let known = version != 0xff && (version > 0 || fields.next().is_none());
        let valid = known && trace != 0 && span != 0 && lines.next().is_none();
        valid.then_some(Context { trace, span, sampled: flags & 1 == 1 })
    }
}

/// A sampled span.
#[derive(Debug)]
pub(super) struct Span {
    collector: Arc<Collector>,
    context: Context,
    parent: Option<u64>,
    name: Option<String>,
}

impl Span {
    /// Joins or starts a trace and sets `traceparent` for the upstream. Returns `None` if it is not sampled.
    pub(super) fn begin(wanted: &config::Span, collector: &Arc<Collector>, headers: &mut HeaderMap) -> Option<Span> {
        let parent = Context::read(headers).filter(|_| !wanted.ignore_incoming);
        let span = rand::random::<u64>().max(1);
        let context = match parent {
            Some(parent) => Context { span, ..parent },
            None => {
                // The state belongs to another trace.
                headers.remove(TRACESTATE);
                Context { trace: rand::random::<u128>().max(1), span, sampled: collector.samples() }
            }
        };
        let line = format!("00-{:032x}-{span:016x}-{:02x}", context.trace, u8::from(context.sampled));
        headers.insert(TRACEPARENT, HeaderValue::try_from(line).ok()?);
        let parent = parent.map(|parent| parent.span);
        context.sampled.then(|| Span { collector: Arc::clone(collector), context, parent, name: wanted.name.clone() })
    }

    /// Queues the span for export. The query is omitted because it may contain secrets.
    pub(super) fn end(&self, line: &Line<'_>, duration: Duration, metrics: &Arc<Metrics>) {
        let start = line.time.0.duration_since(UNIX_EPOCH).unwrap_or_default();
        let client = line.client.map(|client| client.address.to_string()).unwrap_or_default();
        let host = router::authority(line.host).map(|(host, _)| host).unwrap_or_default();
        let texts = [
            ("http.request.method", line.method),
            ("url.scheme", if line.tls { "https" } else { "http" }),
            ("url.path", line.target.split('?').next().unwrap_or("")),
            ("server.address", &host),
            ("client.address", &client),
            ("user_agent.original", line.agent),
            ("scalws.request_id", line.id),
            ("scalws.fragment", line.fragment.as_deref().unwrap_or("")),
            ("scalws.member", line.member.as_deref().unwrap_or("")),
            ("scalws.why", line.why.unwrap_or("")),
        ];
        let texts = texts.into_iter().filter(|(_, text)| !text.is_empty()).map(|(key, text)| text_attribute(key, text));
        let status = json!({"key": "http.response.status_code", "value": {"intValue": line.status.to_string()}});
        let span = json!({
            "traceId": format!("{:032x}", self.context.trace),
            "spanId": format!("{:016x}", self.context.span),
            "parentSpanId": self.parent.map(|parent| format!("{parent:016x}")).unwrap_or_default(),
            "name": self.name.as_deref().unwrap_or(line.method),
            "kind": KIND_SERVER,
            "startTimeUnixNano": start.as_nanos().to_string(),
            "endTimeUnixNano": (start + duration).as_nanos().to_string(),
            "attributes": texts.chain([status]).collect::<Vec<_>>(),
            "status": {"code": if line.status >= 500 || !line.complete { STATUS_ERROR } else { STATUS_UNSET }},
        });
        self.collector.enqueue(span.to_string(), metrics);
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
