//! Tests the access log and span export.

use config::{RouteAction, UpstreamProtocol};
use scalwsd::telemetry::access_log::Destination;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;

use crate::backend::{read_head, scripted};
use crate::client::{until, within};
use crate::fixture::{Fixture, pool, pool_name};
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

async fn sample(fixture: &mut Fixture, per_million: u32) {
    let traces = json!({"pool": pool_name("otel"), "serviceName": "edge", "sampledPerMillion": per_million});
    fixture.listen_with(json!({"traces": traces})).await;
}

/// Starts a collector and returns the batches it receives.
async fn collect(fixture: &mut Fixture) -> mpsc::Receiver<Value> {
    let (taken, batches) = mpsc::channel(8);
    let script = move |_, mut stream| {
        let taken = taken.clone();
        async move {
            let head = read_head(&mut stream).await.to_lowercase();
            assert!(head.starts_with("post /v1/traces ") && head.contains("content-type: application/json"), "{head}");
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
            let mut body = vec![0; length.parse().unwrap()];
            stream.read_exact(&mut body).await.unwrap();
            stream.write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n").await.unwrap();
            taken.send(serde_json::from_slice(&body).unwrap()).await.unwrap();
        }
    };
    fixture.members("otel", &[&scripted(script).await.0]);
    fixture.commit([pool("otel", UpstreamProtocol::Http1)]).await;
    batches
}

#[tokio::test]
async fn a_span_joins_or_begins_a_trace_and_is_the_parent_that_the_backend_sees() {
    let mut fixture = Fixture::new().await;
    serve(&mut fixture).await;
    let mut batches = collect(&mut fixture).await;
    let (trace, parent) = ("a".repeat(32), "b".repeat(16));
    for (per_million, path, flags, joined, exported) in [
        (1_000_000, "/joins", "00", true, None),
        (0, "/begins", "01", false, None),
        (0, "/joins?secret", "01", true, Some(("shop", &*parent))),
        (1_000_000, "/begins", "00", false, Some(("GET", ""))),
    ] {
        sample(&mut fixture, per_million).await;
        let sent = format!("00-{trace}-{parent}-{flags}");
        let lines = format!("traceparent: {sent}\r\ntracestate: a=b\r\n");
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
        let batch = &within(batches.recv()).await.unwrap()["resourceSpans"][0];
        assert_eq!(batch["resource"]["attributes"], json!([{"key": "service.name", "value": {"stringValue": "edge"}}]));
        let span = &batch["scopeSpans"][0]["spans"][0];
        assert_eq!(
            ["traceId", "spanId", "parentSpanId", "name"].map(|field| span[field].as_str().unwrap()),
            [seen[1], seen[2], parent, name]
        );
        assert!(!span.to_string().contains("secret"), "the query is in {span}");
    }
}

#[tokio::test]
async fn spans_are_dropped_while_the_collector_is_missing() {
    let mut fixture = Fixture::new().await;
    serve(&mut fixture).await;
    sample(&mut fixture, 1_000_000).await;
    assert_eq!(fetch(&fixture, "/joins", "").await.status, 200);
    until(|| fixture.worker.proxy.metrics().spans_dropped.get() == 1).await;
    let mut batches = collect(&mut fixture).await;
    fetch(&fixture, "/joins", "").await;
    within(batches.recv()).await.expect("spans flow once the pool is there");
}
