//! Tests the access log and span export.

use config::RouteAction;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use prost::Message;
use scalwsd::telemetry::access_log::Destination;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;

use crate::backend::{read_head, refusing, responding, scripted};
use crate::client::{H2, connect, get, raw, until, within};
use crate::fixture::Fixture;
use crate::listener_options::{fetch, to_echo};

/// An access log that is read line by line.
pub(crate) struct Log {
    file: tempfile::NamedTempFile,
    read: usize,
}

impl Log {
    pub(crate) async fn fixture() -> (Fixture, Log) {
        let file = tempfile::NamedTempFile::new().unwrap();
        (Fixture::with_log(Destination::File(file.path().to_owned())).await, Log { file, read: 0 })
    }

    async fn next(&mut self) -> String {
        let text = || std::fs::read_to_string(self.file.path()).unwrap();
        until(|| text().matches('\n').count() > self.read).await;
        self.read += 1;
        text().lines().nth(self.read - 1).unwrap().to_owned()
    }

    pub(crate) async fn next_json(&mut self) -> Value {
        serde_json::from_str(&self.next().await).unwrap()
    }
}

async fn serve(fixture: &mut Fixture) {
    let route = |recording| RouteAction { recording: serde_json::from_value(recording).unwrap(), ..to_echo() };
    let routes = vec![
        ("/", to_echo()),
        ("/quiet", route(json!({"unlogged": true}))),
        ("/joins", route(json!({"span": {"name": "shop"}}))),
        ("/begins", route(json!({"span": {"ignoreIncoming": true}}))),
    ];
    fixture.echo_on_both("a.example", None, routes).await;
}

#[tokio::test]
async fn the_access_log_uses_the_trusted_client_and_the_listener_format() {
    let (mut fixture, mut log) = Log::fixture().await;
    serve(&mut fixture).await;
    let lines = "X-Forwarded-For: 1.1.1.1\r\nReferer: \"r\r\nX-Request-ID: id\r\n";
    let forwarded = json!({"trusted": ["127.0.0.1"]});
    fetch(&fixture, "/quiet", lines).await;
    fetch(&fixture, "/first", lines).await;
    let line = log.next_json().await;
    assert!(line["target"] == "/first" && line["client"].as_str().unwrap().starts_with("127.0.0.1:"), "{line}");
    for form in ["off", "json", "ingressNginx"] {
        fixture.listen_with(json!({"accessLog": form, "forwarded": forwarded})).await;
        fetch(&fixture, &format!("/{form}"), lines).await;
    }
    let line = log.next_json().await;
    assert!(line["target"] == "/json" && line["client"] == "1.1.1.1" && line["peer"].is_string(), "{line}");
    let line = log.next().await;
    for part in ["1.1.1.1 - - [", r#"] "GET /ingressNginx HTTP/1.1" 200 "#, r#" "\x22r" "-" 104 "#, " 200 id"] {
        assert!(line.contains(part), "{part} is not in {line}");
    }
}

#[tokio::test]
async fn the_access_log_names_every_endpoint_that_was_tried() {
    let (mut fixture, mut log) = Log::fixture().await;
    let dead = refusing();
    let busy = responding("HTTP/1.1 503 Busy\r\nConnection: close\r\nContent-Length: 0\r\n\r\n").await;
    let closing = responding("").await;
    let retry = |forward: &mut config::ForwardAction| forward.options.retry.on_status = vec![503];
    fixture.serve("a.example", &[&dead, &busy, &closing], retry).await;

    get(fixture.http, "a.example", "/").await;
    let line = log.next_json().await;
    let earlier = line["earlier_attempts"].as_array().unwrap();
    assert!(earlier.iter().all(|attempt| attempt["why"].is_string() && attempt["duration_ms"].is_number()), "{line}");
    let attempts = earlier.iter().chain([&line]).map(|it| json!([it["member"], it["status"], it["reason"]]));
    let attempts: Vec<_> = attempts.collect();
    assert_eq!((attempts.len(), &line["tries"]), (3, &json!(3)));
    for expected in
        [json!([dead, 502, "upstream_connect"]), json!([busy, 503, null]), json!([closing, 502, "upstream_error"])]
    {
        assert!(attempts.contains(&expected), "{expected} is not in {line}");
    }

    fixture.listen_with(json!({"accessLog": "ingressNginx"})).await;
    get(fixture.http, "a.example", "/").await;
    let line = log.next().await.replace(", ", ",");
    let addresses: Vec<_> = line.rsplit(' ').nth(4).unwrap().split(',').collect();
    assert!([&dead, &busy, &closing].iter().all(|member| addresses.contains(&member.as_str())), "{line}");
}

#[tokio::test]
async fn the_access_log_lists_earlier_attempts_up_to_the_limit_on_retries() {
    let (mut fixture, mut log) = Log::fixture().await;
    let dead = refusing();
    for (retries, listed) in [(0, None), (10, Some(10))] {
        fixture.serve("a.example", &[&dead], |forward| forward.retries = retries).await;
        get(fixture.http, "a.example", "/").await;
        let line = log.next_json().await;
        assert_eq!(line["earlier_attempts"].as_array().map(Vec::len), listed, "{line}");
        assert_eq!(line["tries"].as_u64().unwrap_or(1), u64::from(retries) + 1);
    }
}

/// Starts a collector that responds with `status`, or never. Returns its URL and the batches that it receives.
async fn collector(status: Option<u16>) -> (String, mpsc::Receiver<ExportTraceServiceRequest>) {
    let (taken, batches) = mpsc::channel(8);
    let script = move |_, mut stream| {
        let taken = taken.clone();
        async move {
            let head = read_head(&mut stream).await.to_lowercase();
            assert!(head.starts_with("post /v1/traces ") && head.contains("application/x-protobuf"), "{head}");
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
            let mut body = vec![0; length.parse().unwrap()];
            stream.read_exact(&mut body).await.unwrap();
            taken.send(ExportTraceServiceRequest::decode(&*body).unwrap()).await.unwrap();
            let Some(status) = status else { return std::future::pending().await };
            let response = format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    };
    (format!("http://{}", scripted(script).await.0), batches)
}

async fn traced(url: &str, variables: &[(&str, &str)]) -> Fixture {
    let mut fixture = Fixture::with_tracing(&[&[("OTEL_EXPORTER_OTLP_ENDPOINT", url)], variables].concat()).await;
    serve(&mut fixture).await;
    fixture
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[tokio::test]
async fn a_span_joins_or_begins_a_trace_and_is_the_parent_that_the_backend_sees() {
    let (url, mut batches) = collector(Some(200)).await;
    let (trace, parent) = ("a".repeat(32), "b".repeat(16));
    for (sampler, path, flags, joined, exported) in [
        ("parentbased_always_on", "/joins", "00", true, None),
        ("parentbased_always_off", "/begins", "01", false, None),
        ("always_off", "/joins", "01", true, None),
        ("parentbased_always_off", "/joins?secret", "01", true, Some(("shop", &*parent))),
        ("parentbased_always_on", "/begins", "00", false, Some(("GET", ""))),
    ] {
        let fixture = traced(&url, &[("OTEL_TRACES_SAMPLER", sampler), ("OTEL_SERVICE_NAME", "edge")]).await;
        let sent = format!("00-{trace}-{parent}-{flags}");
        let lines = format!("traceparent: {sent}\r\ntracestate: a=b\r\nUser-Agent: {}\r\n", "u".repeat(2000));
        assert_eq!(
            fetch(&fixture, "/", &lines).await.upstream_header("traceparent"),
            [sent],
            "a route without spans changes nothing"
        );
        let reply = fetch(&fixture, path, &lines).await;
        let seen = reply.upstream_header("traceparent").concat();
        let seen: Vec<&str> = seen.split('-').collect();
        assert_eq!((seen[1] == trace, reply.upstream_header("tracestate").len() == 1), (joined, joined), "{path}");
        assert_eq!((seen[2] != parent, seen[3] == "01"), (true, exported.is_some()), "{path}");
        let Some((name, parent)) = exported else { continue };
        let batch = &within(batches.recv()).await.unwrap().resource_spans[0];
        assert!(format!("{:?}", batch.resource).contains(r#""edge""#), "{batch:?}");
        let span = &batch.scope_spans[0].spans[0];
        let ids = [&span.trace_id, &span.span_id, &span.parent_span_id].map(|id| hex(id));
        assert_eq!((ids.each_ref().map(String::as_str), &*span.name), ([seen[1], seen[2], parent], name));
        let text = format!("{span:?}");
        assert!(!text.contains("secret"), "the query is in {text}");
        assert!(text.contains(&format!("\"{}\"", "u".repeat(512))), "the user agent is not truncated in {text}");
    }
}

#[tokio::test]
async fn the_span_of_a_grpc_call_has_its_status_and_fails_with_a_server_error() {
    let (url, mut batches) = collector(Some(200)).await;
    let fixture = traced(&url, &[]).await;
    // The echo backend sends no status.
    let call = http::Request::post("http://a.example/joins").header("content-type", "application/grpc");
    H2::over(connect(fixture.http).await).await.send(call.body(Default::default()).unwrap()).await;

    let batch = within(batches.recv()).await.unwrap();
    let span = &batch.resource_spans[0].scope_spans[0].spans[0];
    let status = span.attributes.iter().find(|attribute| attribute.key == "rpc.response.status_code");
    assert!(format!("{status:?}").contains(r#""UNKNOWN""#), "{span:?}");
    assert_eq!(span.status.as_ref().unwrap().code().as_str_name(), "STATUS_CODE_ERROR");
}

#[tokio::test]
async fn a_rejected_batch_is_counted_and_the_next_one_is_sent() {
    let (url, mut batches) = collector(Some(401)).await;
    let fixture = traced(&url, &[]).await;
    for dropped in 1..=2 {
        assert_eq!(fetch(&fixture, "/joins", "").await.status, 200);
        within(batches.recv()).await.unwrap();
        until(|| fixture.worker.proxy.metrics().spans_dropped.get() == dropped).await;
    }
}

#[tokio::test]
async fn a_hung_collector_delays_no_request_and_spans_beyond_the_queue_are_dropped() {
    let (url, mut batches) = collector(None).await;
    let fixture = traced(&url, &[("OTEL_BSP_MAX_QUEUE_SIZE", "3"), ("OTEL_EXPORTER_OTLP_TIMEOUT", "1000000")]).await;
    fetch(&fixture, "/joins", "").await;
    within(batches.recv()).await.unwrap();
    for _ in 0..10 {
        assert_eq!(fetch(&fixture, "/joins", "").await.status, 200);
    }
    until(|| fixture.worker.proxy.metrics().spans_dropped.get() == 7).await;
}

#[tokio::test]
async fn a_head_that_cannot_be_parsed_is_logged_with_what_is_known_of_it() {
    let (fixture, mut log) = Log::fixture().await;
    let large = "a".repeat(70_000);
    for (request, expected) in [
        (
            format!("PUT /a?b HTTP/1.1\r\nhost: a.example\r\nCookie: {large}\r\n\r\n"),
            json!([431, "PUT", "/a?b", "a.example"]),
        ),
        (format!("GET /{large} HTTP/1.1\r\n\r\n"), json!([431, "GET", format!("/{}", &large[..1_019]), ""])),
        ("\x16\x03\x01".to_owned(), json!([400, "-", "-", ""])),
    ] {
        raw(fixture.http, request.as_bytes()).await;
        let line = log.next_json().await;
        assert_eq!(json!([line["status"], line["method"], line["target"], line["host"]]), expected);
        assert!(line["why"].is_string(), "{line}");
    }
}
