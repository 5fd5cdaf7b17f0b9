//! Renders a request as one line.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use traffic_views::Request;

use crate::cli::LineFormat;
use crate::output::{Paint, format_duration, sanitize, sanitize_json, traffic};

/// Renders a request. The object is left out if it is the `watched` one.
pub(super) fn render(
    request: &Request,
    watched: Option<&str>,
    format: LineFormat,
    paint: Paint,
) -> serde_json::Result<String> {
    if format == LineFormat::Json {
        return Ok(sanitize_json(&serde_json::to_string(request)?));
    }
    let wide = format == LineFormat::Wide;

    let mut fields = vec![format!("{} {}", request.method, request.path.as_deref().unwrap_or("-"))];
    if wide || watched != Some(&request.object) {
        fields.push(request.object.clone());
    }
    fields.push(traffic::backend(&request.backend));
    fields.extend(request.client.map(|client| format!("client={client}")));
    fields.push(format!("id={}", request.request_id));
    if wide {
        fields.push(format!("proxy={}", request.proxy));
    }
    fields.extend(outcome(request));
    fields.retain(|field| !field.is_empty());

    let status = format!("{:3}", request.status);
    let status = match request.status {
        500.. => paint.bad(&status),
        400.. => paint.warn(&status),
        _ => status,
    };
    let duration = format_duration(Duration::from_micros(request.duration_us));
    Ok(format!("{}  {status}  {duration:>7}  {}", time_of_day(request.time_ms), sanitize(&fields.join("  "))))
}

/// Returns what the HTTP status does not show.
fn outcome(request: &Request) -> Vec<String> {
    let mut fields = Vec::new();
    fields.extend(request.grpc_status.as_ref().map(|name| format!("gRPC {name}")));
    if !request.retried.is_empty() {
        let backends: Vec<_> = request.retried.iter().map(traffic::backend).collect();
        fields.push(format!("retried after {}", backends.join(", ")));
    }

    let explanation: Vec<&str> = request.reason.iter().chain(&request.cause).map(String::as_str).collect();
    fields.push(explanation.join(": "));
    fields
}

fn time_of_day(unix_ms: u64) -> String {
    let time = i64::try_from(unix_ms).ok().and_then(|unix_ms| Timestamp::from_millisecond(unix_ms).ok());
    time.unwrap_or_default().strftime("%H:%M:%S%.3fZ").to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_line_shows_the_pod_the_retries_and_the_cause() {
        let request = json!({
            "timeMs": 3_723_040, "proxy": "proxy-0", "object": "Ingress/shop/web", "requestId": "r1", "method": "GET",
            "path": "/a", "client": "10.0.0.7", "status": 502, "durationUs": 3_100, "reason": "upstream_error",
            "cause": "reset", "backend": { "pod": "web-1", "address": "10.0.0.1:80" },
            "retried": [{ "address": "10.0.0.2:80" }],
        });
        let request = serde_json::from_value(request).unwrap();
        let line = |watched, format| render(&request, watched, format, Paint::plain()).unwrap();

        assert_eq!(
            line(Some("Ingress/shop/web"), LineFormat::Text),
            "01:02:03.040Z  502    3.1ms  GET /a  web-1 (10.0.0.1:80)  client=10.0.0.7  id=r1  \
             retried after 10.0.0.2:80  upstream_error: reset"
        );
        assert!(line(None, LineFormat::Text).contains("GET /a  Ingress/shop/web  web-1"));
        assert!(line(None, LineFormat::Wide).contains("proxy=proxy-0"));
    }

    #[test]
    fn text_from_a_proxy_stays_on_one_line_of_text() {
        let text = "a\x1b[2J\u{9b}\r\n\u{202e}";
        let request = json!({
            "timeMs": u64::MAX, "durationUs": u64::MAX, "proxy": text, "object": text, "requestId": text,
            "method": text, "path": text, "grpcStatus": text, "reason": text, "cause": text,
            "backend": { "pod": text, "address": "10.0.0.1:80" }, "retried": [{ "service": text }],
        });
        let request: Request = serde_json::from_value(request).unwrap();

        let line = render(&request, None, LineFormat::Wide, Paint::plain()).unwrap();
        assert_eq!(line.matches(&sanitize(text)).count(), 10, "{line:?}");
        assert_eq!(sanitize(&line), line);

        let json = render(&request, None, LineFormat::Json, Paint::plain()).unwrap();
        assert_eq!(sanitize(&json), json);
        assert_eq!(serde_json::from_str::<Request>(&json).unwrap(), request);
    }
}
