//! What is recorded of requests: lines of the access log, and spans.

use config::{RouteAction, UpstreamProtocol};
use scalwsd::telemetry::access_log::Destination;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;

use crate::backend::{read_head, scripted};
use crate::client::{until, within};
use crate::fixture::{Site, pool, pool_name};
use crate::listener_options::{ask, to_echo};

/// An access log that is read line by line.
pub(crate) struct Log {
    file: tempfile::NamedTempFile,
    read: usize,
}

impl Log {
    pub(crate) async fn site() -> (Site, Log) {
        let file = tempfile::NamedTempFile::new().unwrap();
        (Site::with_log(Destination::File(file.path().to_owned())).await, Log { file, read: 0 })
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

async fn serve(site: &mut Site) {
    let route = |recording| RouteAction { recording: serde_json::from_value(recording).unwrap(), ..to_echo() };
    let routes = vec![
        ("/", to_echo()),
        ("/quiet", route(json!({"unlogged": true}))),
        ("/joins", route(json!({"span": {"name": "shop"}}))),
        ("/begins", route(json!({"span": {"ignoreIncoming": true}}))),
    ];
    site.echo_on_both("a.example", None, routes).await;
}

#[tokio::test]
async fn a_line_names_the_believed_client_in_the_listeners_form_unless_it_is_switched_off() {
    let (mut site, mut log) = Log::site().await;
    serve(&mut site).await;
    let lines = "X-Forwarded-For: 1.1.1.1\r\nReferer: \"r\r\nX-Request-ID: id\r\n";
    let forwarded = json!({"trusted": ["127.0.0.1"]});
    ask(&site, "/quiet", lines).await;
    ask(&site, "/first", lines).await;
    let line = log.next_json().await;
    assert!(line["target"] == "/first" && line["client"].as_str().unwrap().starts_with("127.0.0.1:"), "{line}");
    for form in ["off", "json", "ingressNginx"] {
        site.listen_with(json!({"accessLog": form, "forwarded": forwarded})).await;
        ask(&site, &format!("/{form}"), lines).await;
    }
    let line = log.next_json().await;
    assert!(line["target"] == "/json" && line["client"] == "1.1.1.1" && line["peer"].is_string(), "{line}");
    let line = log.next().await;
    for part in ["1.1.1.1 - - [", r#"] "GET /ingressNginx HTTP/1.1" 200 "#, r#" "\x22r" "-" 104 "#, " 200 id"] {
        assert!(line.contains(part), "{part} is not in {line}");
    }
}

async fn sample(site: &mut Site, per_million: u32) {
    let traces = json!({"pool": pool_name("otel"), "serviceName": "edge", "sampledPerMillion": per_million});
    site.listen_with(json!({"traces": traces})).await;
}

/// Starts a collector; gives the batches that it takes.
async fn collect(site: &mut Site) -> mpsc::Receiver<Value> {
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
    site.members("otel", &[&scripted(script).await.0]);
    site.commit([pool("otel", UpstreamProtocol::Http1)]).await;
    batches
}

#[tokio::test]
async fn a_span_joins_or_begins_a_trace_and_is_the_parent_that_the_backend_sees() {
    let mut site = Site::new().await;
    serve(&mut site).await;
    let mut batches = collect(&mut site).await;
    let (trace, parent) = ("a".repeat(32), "b".repeat(16));
    for (per_million, path, flags, joined, exported) in [
        (1_000_000, "/joins", "00", true, None),
        (0, "/begins", "01", false, None),
        (0, "/joins?secret", "01", true, Some(("shop", &*parent))),
        (1_000_000, "/begins", "00", false, Some(("GET", ""))),
    ] {
        sample(&mut site, per_million).await;
        let sent = format!("00-{trace}-{parent}-{flags}");
        let lines = format!("traceparent: {sent}\r\ntracestate: a=b\r\n");
        assert_eq!(ask(&site, "/", &lines).await.saw("traceparent"), [sent], "a route without spans changes nothing");
        let reply = ask(&site, path, &lines).await;
        let seen = reply.saw("traceparent").concat();
        let seen: Vec<&str> = seen.split('-').collect();
        assert_eq!((seen[1] == trace, reply.saw("tracestate").len() == 1), (joined, joined), "{path}");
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
async fn without_its_collector_a_listener_serves_and_counts_what_is_lost() {
    let mut site = Site::new().await;
    serve(&mut site).await;
    sample(&mut site, 1_000_000).await;
    assert_eq!(ask(&site, "/joins", "").await.status, 200);
    until(|| site.worker.proxy.metrics().spans_dropped.get() == 1).await;
    let mut batches = collect(&mut site).await;
    ask(&site, "/joins", "").await;
    within(batches.recv()).await.expect("spans flow once the pool is there");
}
