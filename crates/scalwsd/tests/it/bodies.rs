//! Tests body size limits, buffering and the response head limit.

use bytes::Bytes;
use config::{ForwardAction, UpstreamProtocol};
use http::Request;
use http_body_util::Full;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;

use crate::backend::{Backend, read_head, responding, scripted};
use crate::client::{H2, connect, get, read_reply, send, within};
use crate::fixture::{Fixture, pool};

const POST: &str = "POST / HTTP/1.1\r\nHost: a.example\r\n";
const MIB: usize = 1 << 20;

fn with_length(body: &str) -> String {
    format!("{POST}Content-Length: {}\r\n\r\n{body}", body.len())
}

fn chunked(body: &str) -> String {
    let (a, b) = body.split_at(body.len() / 2);
    format!("{POST}Transfer-Encoding: chunked\r\n\r\n{:x}\r\n{a}\r\n{:x}\r\n{b}\r\n0\r\n\r\n", a.len(), b.len())
}

fn limit(bytes: Option<u64>, streamed: bool) -> impl FnOnce(&mut ForwardAction) {
    move |forward| (forward.options.body_bytes, forward.options.stream_request) = (bytes, streamed)
}

/// Opens an HTTP/2 stream without a content length and with a one-byte receive window.
async fn narrow_stream(port: u16, path: &str, ended: bool) -> (h2::client::ResponseFuture, h2::SendStream<Bytes>) {
    let handshake = h2::client::Builder::new().initial_window_size(1).handshake(connect(port).await);
    let (mut sender, connection) = within(handshake).await.unwrap();
    tokio::spawn(connection);
    sender.send_request(Request::post(format!("http://a.example{path}")).body(()).unwrap(), ended).unwrap()
}

#[tokio::test]
async fn an_oversized_body_is_413_in_every_mode() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    for (streamed, protocol) in
        [(false, UpstreamProtocol::Http1), (true, UpstreamProtocol::Http1), (true, UpstreamProtocol::H2)]
    {
        fixture.serve("a.example", &[&backend.address], limit(Some(4), streamed)).await;
        fixture.commit([pool("a.example", protocol)]).await;
        for (body, status) in [("1234", 200), ("12345", 413)] {
            for request in [with_length(body), chunked(body)] {
                let reply = send(&mut connect(fixture.http).await, &request).await;
                assert_eq!(reply.status, status, "streamed: {streamed}, {protocol:?}, {request:?}");
            }
            let (response, mut stream) = narrow_stream(fixture.http, "/", false).await;
            stream.send_data(body.into(), true).unwrap();
            assert_eq!(within(response).await.unwrap().status(), status, "streamed: {streamed}, {protocol:?}, HTTP/2");
        }
    }
}

#[tokio::test]
async fn a_413_replaces_100_continue_and_survives_a_full_upload() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], limit(None, false)).await;
    // Larger than both socket buffers.
    let body = "x".repeat(24 * MIB);
    let waiting = format!("{POST}Expect: 100-continue\r\nContent-Length: {}\r\n\r\n", MIB + 1);
    for request in [waiting, with_length(&body), chunked(&body)] {
        let reply = send(&mut connect(fixture.http).await, &request).await;
        assert_eq!((reply.status, reply.header("connection")), (413, Some("close")));
    }
    assert_eq!(backend.connections(), 0, "the proxy connected to a member");
}

#[tokio::test]
async fn a_local_response_survives_a_full_upload() {
    let fixture = Fixture::new().await;
    let request = with_length(&"x".repeat(24 * MIB));
    assert_eq!(send(&mut connect(fixture.http).await, &request).await.status, 404);
}

#[tokio::test]
async fn request_trailers_are_forwarded_only_without_buffering() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    let trailed = format!("{POST}Trailer: x-sum\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\nx-sum: 7\r\n\r\n");
    for (streamed, trailers) in [(true, Some(r#"{"x-sum": "7"}"#)), (false, None)] {
        fixture.serve("a.example", &[&backend.address], limit(None, streamed)).await;
        let reply = send(&mut connect(fixture.http).await, &trailed).await;
        assert_eq!(reply.echo()["trailers"].as_str(), trailers);
        assert_eq!(reply.upstream_header("trailer").is_empty(), !streamed);
    }
}

#[tokio::test]
async fn small_chunks_reach_an_http2_client_in_few_frames_without_waiting_for_more() {
    let mut fixture = Fixture::new().await;
    let (backend, _) = scripted(|_, mut stream| async move {
        read_head(&mut stream).await;
        let chunks = format!("64\r\n{}\r\n", "x".repeat(100)).repeat(500);
        let response = format!("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{chunks}");
        stream.write_all(response.as_bytes()).await.unwrap();
        // The body stays incomplete.
        let _closed = stream.read_u8().await;
    })
    .await;
    fixture.serve("a.example", &[&backend], |_| {}).await;

    let (mut sender, connection) = within(h2::client::handshake(connect(fixture.http).await)).await.unwrap();
    tokio::spawn(connection);
    let (response, _) = sender.send_request(Request::get("http://a.example/").body(()).unwrap(), true).unwrap();
    let mut body = within(response).await.unwrap().into_body();
    let mut frames = Vec::new();
    while frames.iter().sum::<usize>() < 50_000 {
        frames.push(within(body.data()).await.unwrap().unwrap().len());
    }
    assert!(frames.len() < 20, "{frames:?}");
}

#[tokio::test]
async fn a_body_in_a_file_is_sent_again_on_a_retry() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    let failing = scripted(|_, mut stream| async move { drop(stream.read_exact(&mut vec![0; MIB]).await) }).await;
    fixture.serve("a.example", &[&failing.0, &backend.address], limit(Some(0), false)).await;
    let long: String = (0..MIB / 4).map(|number| format!("{number:06}")).collect();
    while failing.1.load(std::sync::atomic::Ordering::SeqCst) == 0 {
        let reply = send(&mut connect(fixture.http).await, &chunked(&long).replacen("POST", "PUT", 1)).await;
        assert!(reply.echo()["body"] == long, "the body changed");
    }
}

#[tokio::test]
async fn a_failed_file_write_fails_only_a_body_without_a_length() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], limit(Some(0), false)).await;
    std::fs::remove_dir(fixture.dir.path().join("buffers")).unwrap();
    let long: String = (0..MIB / 4).map(|number| format!("{number:06}")).collect();
    assert_eq!(send(&mut connect(fixture.http).await, &chunked(&long)).await.status, 503);
    assert!(send(&mut connect(fixture.http).await, &with_length(&long)).await.echo()["body"] == long);
}

#[tokio::test]
async fn a_failure_while_buffering_never_reaches_a_member() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.listen_with(serde_json::json!({"clients": {"bodyMs": 50}})).await;
    fixture.serve("a.example", &[&backend.address], limit(None, false)).await;
    for (rest, status) in
        [("Content-Length: 9\r\n\r\nhalf", 408), ("Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\nz\r\n", 400)]
    {
        assert_eq!(send(&mut connect(fixture.http).await, &format!("{POST}{rest}")).await.status, status);
    }
    assert_eq!(backend.connections(), 0);
}

#[tokio::test]
async fn a_member_that_takes_no_more_of_the_body_is_504() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    for streamed in [true, false] {
        let options = |f: &mut ForwardAction| (f.timeouts.send_ms, f.options.stream_request) = (Some(50), streamed);
        fixture.serve("a.example", &[&backend.address], options).await;
        let request = with_length(&"x".repeat(24 * MIB)).replacen('/', "/hang", 1);
        let (mut reading, mut writing) = connect(fixture.http).await.into_split();
        let _writing = tokio::spawn(async move { (writing.write_all(request.as_bytes()).await, writing) });
        assert_eq!(read_reply(&mut reading).await.status, 504, "streamed: {streamed}");
    }
}

#[tokio::test]
async fn buffering_neither_stalls_a_grpc_stream_nor_loses_its_trailers() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    let both = |f: &mut ForwardAction| (f.options.stream_request, f.options.buffer_response) = (false, true);
    fixture.serve("a.example", &[&backend.address], both).await;
    fixture.commit([pool("a.example", UpstreamProtocol::H2)]).await;
    let (response, _open) = narrow_stream(fixture.http, "/stream", false).await;
    assert_eq!(within(response).await.unwrap().status(), 200);
    let request = Request::post("http://a.example/trailers").body(Full::from("x")).unwrap();
    let (_, trailers) = H2::over(connect(fixture.http).await).await.send(request).await;
    assert_eq!(trailers.unwrap()["grpc-status"], "0");
}

#[tokio::test]
async fn response_buffering_releases_the_member_early() {
    let (freed, mut reported) = mpsc::channel(2);
    let (address, _) = scripted(move |number, mut stream| {
        let freed = freed.clone();
        async move {
            read_head(&mut stream).await;
            let body = "x".repeat([MIB, 3 * MIB][number]);
            let response =
                format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            stream.write_all(response.as_bytes()).await.unwrap();
            freed.send(stream.read(&mut [0]).await.unwrap()).await.unwrap();
        }
    })
    .await;
    let mut fixture = Fixture::new().await;
    fixture.serve("a.example", &[&address], |forward| forward.options.buffer_response = true).await;
    let _unread = within(narrow_stream(fixture.http, "/", true).await.0).await.unwrap();
    assert_eq!(within(reported.recv()).await, Some(0));
    assert_eq!(get(fixture.http, "a.example", "/").await.body.len(), 3 * MIB, "more than is read ahead");
}

#[tokio::test]
async fn an_aborted_buffered_response_never_looks_complete() {
    let mut fixture = Fixture::new().await;
    let broken = responding("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n").await;
    fixture.serve("a.example", &[&broken], |forward| forward.options.buffer_response = true).await;
    let text =
        crate::client::raw(fixture.http, b"GET / HTTP/1.1\r\nHost: a.example\r\nConnection: close\r\n\r\n").await;
    assert!(!text.ends_with("\r\n0\r\n\r\n"), "{text}");
}

#[tokio::test]
async fn a_large_head_passes_only_where_the_route_takes_it() {
    let mut fixture = Fixture::new().await;
    let member = responding(format!("HTTP/1.1 204 No Content\r\nX-Big: {}\r\n\r\n", "x".repeat(140_000))).await;
    for (bytes, status) in [(None, "502"), (Some(1), "502"), (Some(150_000), "204")] {
        fixture.serve("a.example", &[&member], |forward| forward.options.response_head_bytes = bytes).await;
        let text =
            crate::client::raw(fixture.http, b"GET / HTTP/1.1\r\nHost: a.example\r\nConnection: close\r\n\r\n").await;
        assert_eq!(text.split(' ').nth(1), Some(status), "{bytes:?}");
    }
}
