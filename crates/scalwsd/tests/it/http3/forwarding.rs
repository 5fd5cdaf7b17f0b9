//! Tests that requests over HTTP/3 are handled like those over HTTP/2.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use config::{RouteAction, UpstreamProtocol};
use http::{HeaderMap, HeaderValue, Request};
use serde_json::json;
use tokio::sync::mpsc;

use super::client::{Dialer, url};
use super::raw::{DATA, NO_ERROR, Outcome, RawClient, frame, get, head};
use super::site::Site;
use crate::backend::{read_head, responding, scripted};
use crate::client::{until, within};
use crate::fixture::{fragment, policy, policy_name, pool};
use crate::listener_options::to_echo;
use crate::overload::until_closed;
use crate::telemetry::Log;

#[tokio::test]
async fn a_backend_receives_the_request_and_the_address_of_its_client() {
    let site = Site::new().await;
    let client = Dialer { client: 2, ..Dialer::default() }.h3(site.port()).await;
    let request = Request::put(url("/a?b=c")).header("x-forwarded-for", "192.0.2.1");
    let reply = client.send(request.header("cookie", "a=1").header("cookie", "b=2"), "the body").await;

    let echo = reply.echo();
    assert_eq!([&echo["method"], &echo["target"], &echo["body"]], ["PUT", "/a?b=c", "the body"]);
    for (name, value) in [
        ("host", "a.example"),
        ("x-forwarded-for", "127.0.0.2"),
        ("x-forwarded-proto", "https"),
        ("cookie", "a=1; b=2"),
    ] {
        assert_eq!(reply.upstream_header(name), [value], "{name}");
    }
}

#[tokio::test]
async fn a_response_has_a_date_and_no_hop_by_hop_headers() {
    let site = Site::new().await;
    let response = "HTTP/1.1 200 OK\r\nConnection: x-mine\r\nX-Mine: 1\r\nKeep-Alive: 9\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n";
    site.fixture.members("echo", &[&responding(response).await]);

    let reply = site.h3().await.get("/").await;
    assert!(reply.status == 200 && reply.header("date").is_some(), "{reply:?}");
    for name in ["connection", "x-mine", "keep-alive", "transfer-encoding"] {
        assert_eq!(reply.header(name), None, "{name}");
    }
}

#[tokio::test]
async fn an_allow_list_sees_the_address_of_the_client() {
    let mut site = Site::new().await;
    let route = RouteAction { policies: vec![policy_name("p")], ..to_echo() };
    let edits =
        [policy("p", &json!({"allow": ["127.0.0.2/32"]})), fragment(&[site.port()], "a.example", vec![("/", route)])];
    assert_eq!(site.fixture.commit(edits).await.not_live, []);

    for (client, status) in [(1, 403), (2, 200)] {
        let client = Dialer { client, ..Dialer::default() }.h3(site.port()).await;
        assert_eq!(client.get("/").await.status, status);
    }
}

#[tokio::test]
async fn a_body_over_the_limit_gets_413_with_or_without_a_length() {
    let site = Site::new().await;
    let client = site.h3().await;
    for (body, status) in [("1234", 200), ("12345", 413)] {
        let request = || Request::post(url("/limited"));
        assert_eq!(client.send(request(), body).await.status, status);
        assert_eq!(client.send(request().header("content-length", body.len()), body).await.status, status);
    }
    assert_eq!(site.uploads.completed(), 2);
}

#[tokio::test]
async fn an_unread_request_body_is_stopped_without_an_error() {
    let site = Site::new().await;
    let client = site.raw().await;
    let request = [head("POST", "/limited", &[("content-length", "100")]), frame(DATA, b"the start")].concat();
    let mut stream = client.open(&request).await;
    assert_eq!(stream.outcome().await, Outcome::Status(413));
    assert_eq!(stream.stop_code().await, Some(NO_ERROR));
}

#[tokio::test]
async fn a_response_to_head_has_a_length_but_no_body() {
    let site = Site::new().await;
    let client = site.h3().await;
    site.fixture.members("echo", &[&responding("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n").await]);
    let forwarded = client.send(Request::head(url("/")), "").await;
    assert_eq!((forwarded.status, forwarded.header("content-length"), &*forwarded.body), (200, Some("5"), ""));

    let local = client.send(Request::head("https://unknown.example/"), "").await;
    assert_eq!((local.status, &*local.body), (404, ""));
}

#[tokio::test]
async fn trailers_are_forwarded_in_both_directions_also_for_grpc() {
    let mut site = Site::new().await;
    site.fixture.commit([pool("echo", UpstreamProtocol::H2)]).await;
    let client = site.h3().await;

    for (path, content_type) in [("/trailers", "text/plain"), ("/grpc", "application/grpc")] {
        let request = Request::post(url(path)).header("content-type", content_type).header("te", "trailers");
        let mut exchange = client.open(request).await;
        exchange.write("message").await;
        let trailers = HeaderMap::from_iter([("x-sum".parse().unwrap(), HeaderValue::from(7))]);
        within(exchange.0.send_trailers(trailers)).await.unwrap();
        exchange.finish().await;

        let reply = exchange.reply().await;
        assert_eq!([&reply.echo()["body"], &reply.echo()["trailers"]], ["message", r#"{"x-sum": "7"}"#], "{path}");
        assert_eq!(reply.upstream_header("te"), ["trailers"], "{path}");
        assert_eq!(exchange.trailers().await.unwrap()["grpc-status"], "0", "{path}");
    }
}

#[tokio::test]
async fn each_part_of_a_response_arrives_without_waiting_for_the_next() {
    let site = Site::new().await;
    let client = site.h3().await;
    let mut exchange = client.start("/stream").await;
    exchange.head().await;
    assert_eq!(exchange.chunk().await.unwrap().unwrap(), "first");
    site.echo.gate.add_permits(1);
    assert_eq!(exchange.body().await.unwrap(), b"second");
}

#[tokio::test]
async fn a_response_that_the_backend_cuts_short_does_not_end_cleanly() {
    let site = Site::new().await;
    let response = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nstart\r\n";
    site.fixture.members("echo", &[&responding(response).await]);
    let outcome = site.raw().await.send(&get("/")).await.outcome().await;
    assert!(matches!(outcome, Outcome::Reset(code) if code != NO_ERROR), "{outcome:?}");
}

#[tokio::test]
async fn a_response_is_compressed() {
    let mut site = Site::new().await;
    site.listen_with(json!({"compression": {"encodings": ["gzip"], "types": ["*"], "minBytes": 1}})).await;
    let text = "text ".repeat(10_000);
    let response = format!("HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 50000\r\n\r\n{text}");
    site.fixture.members("echo", &[&responding(response).await]);

    let client = site.h3().await;
    let mut exchange = client.open(Request::get(url("/")).header("accept-encoding", "gzip")).await;
    exchange.finish().await;
    let head = exchange.head().await;
    assert_eq!((head.header("content-encoding"), head.header("content-length")), (Some("gzip"), None));

    let mut decoded = String::new();
    flate2::read::GzDecoder::new(&exchange.body().await.unwrap()[..]).read_to_string(&mut decoded).unwrap();
    assert!(decoded == text);
}

#[tokio::test]
async fn a_get_whose_fin_arrives_late_is_forwarded_without_a_body() {
    let site = Site::new().await;
    let client = site.raw().await;
    let mut stream = client.open(&get("/")).await;
    client.round_trip().await;
    stream.finish();

    let (outcome, echo) = stream.outcome_and_body().await;
    assert_eq!(outcome, Outcome::Status(200));
    assert!(!echo.contains("transfer-encoding") && !echo.contains("content-length"), "{echo}");
}

#[tokio::test]
async fn a_body_of_many_windows_arrives_intact_in_both_directions() {
    let site = Site::new().await;
    let client = site.h3().await;
    let lines = testkit::scaled(500_000, 8_000_000);
    let body: String = (0..lines).map(|number| format!("{number:07}\n")).collect();
    for path in ["/upload", "/buffered"] {
        let reply = client.send(Request::post(url(path)), body.clone()).await;
        assert!(reply.status == 200 && reply.body == body, "{path}: {} with {} bytes", reply.status, reply.body.len());
    }
}

#[tokio::test]
async fn a_cancellation_or_a_closed_connection_reaches_the_backend() {
    let site = Site::new().await;
    let (sender, mut events) = mpsc::unbounded_channel();
    let script = move |_, mut stream| {
        let sender = sender.clone();
        async move {
            read_head(&mut stream).await;
            sender.send("received").unwrap();
            until_closed(&mut stream).await;
            sender.send("closed").unwrap();
        }
    };
    site.fixture.members("echo", &[&scripted(script).await.0]);

    let client = site.raw().await;
    for closes_connection in [false, true] {
        let mut stream = client.send(&get("/")).await;
        assert_eq!(within(events.recv()).await, Some("received"));
        if closes_connection {
            client.quic.close();
        } else {
            stream.cancel();
        }
        assert_eq!(within(events.recv()).await, Some("closed"));
        site.until_active_requests(0).await;
    }
}

#[tokio::test]
async fn a_cancellation_ends_a_response_that_waits_for_the_backend_or_for_the_client() {
    let site = Site::new().await;
    let client = site.raw().await;
    for path in ["/stream", "/endless"] {
        let mut stream = client.send(&get(path)).await;
        within(stream.receive.read_exact(&mut [0])).await.unwrap();
        site.until_active_requests(1).await;
        stream.cancel();
        site.until_active_requests(0).await;
    }
}

#[tokio::test]
async fn a_request_is_logged_and_counted() {
    let (fixture, mut log) = Log::fixture().await;
    let site = Site::on(fixture, json!({})).await;
    let client = site.h3().await;
    client.send(Request::post(url("/upload")), "12345").await;

    let line = log.next_json().await;
    let expected = json!({
        "protocol": "HTTP/3.0",
        "tls": true,
        "client": client.quic.endpoint.local_addr().unwrap().to_string(),
        "port": site.port(),
        "target": "/upload",
        "status": 200,
        "bytes": 5,
        "request_bytes": 5,
    });
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(&line[name], value, "{name} in {line}");
    }
    for sample in ["requests_total{code=\"2xx\"}", "connections_total", "connections_active", "quic_connections_active"]
    {
        assert_eq!(site.fixture.metric(sample), 1, "{sample}");
    }

    client.quic.close();
    until(|| site.fixture.metric("connections_active") == 0 && site.quic_connections() == 0).await;
}

#[tokio::test]
async fn no_download_starves_another_one_of_its_connection() {
    let site = Site::new().await;
    // As on a slow network, the connection has room for only a few packets at a time.
    let quic = Dialer { connection_window: 8_000, ..Dialer::default() }.connect(site.port()).await.unwrap();
    let client = RawClient::over(quic).await;
    let received: Arc<[AtomicUsize; 8]> = Arc::default();
    for number in 0..received.len() {
        let mut stream = client.send(&get("/endless")).await;
        let received = Arc::clone(&received);
        tokio::spawn(async move {
            while let Ok(Some(chunk)) = stream.receive.read_chunk(usize::MAX, true).await {
                received[number].fetch_add(chunk.bytes.len(), Ordering::SeqCst);
            }
        });
    }

    let shares = || received.each_ref().map(|bytes| bytes.load(Ordering::SeqCst));
    until(|| shares().iter().sum::<usize>() > 3 << 20).await;
    assert!(shares().iter().all(|bytes| *bytes > 128 << 10), "{:?}", shares());
}
