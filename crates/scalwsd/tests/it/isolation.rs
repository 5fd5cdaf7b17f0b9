//! Tests that slow or idle clients are limited, and that they do not affect other clients.

use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;
use config::{ForwardAction, UpstreamProtocol};
use h2::client::ResponseFuture;
use h2::{RecvStream, SendStream};
use http::{Request, Response};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

use crate::backend::{Backend, read_head, scripted};
use crate::client::{H2, connect, get, raw, send, until, within};
use crate::fixture::{Fixture, act, fragment, host, pool, pool_name, pool_named};

/// Serves `/SIZE` with an endless stream of messages of that size, and other paths with an empty response. Each
/// connection allows one stream. `stalled` gets a permit when the proxy's window for a stream is full.
async fn flood(stream: TcpStream, stalled: Arc<Semaphore>) -> Result<(), h2::Error> {
    let mut connection = h2::server::Builder::new().max_concurrent_streams(1).handshake(stream).await?;
    while let Some((request, mut respond)) = connection.accept().await.transpose()? {
        let size = request.uri().path()[1..].parse::<usize>().ok();
        let mut body = respond.send_response(Response::new(()), size.is_none())?;
        let (Some(size), stalled) = (size, Arc::clone(&stalled)) else { continue };
        tokio::spawn(async move {
            for sent in (0..).step_by(size) {
                body.reserve_capacity(size);
                while body.capacity() == 0 {
                    stalled.add_permits(usize::from(sent >= 128 << 10));
                    poll_fn(|cx| body.poll_capacity(cx)).await?.ok()?;
                }
                body.send_data(Bytes::from(vec![0; size]), false).ok()?;
            }
            Some(())
        });
    }
    Ok(())
}

async fn flooding(fixture: &mut Fixture) -> Arc<Semaphore> {
    let stalled = Arc::new(Semaphore::new(0));
    let shared = Arc::clone(&stalled);
    let script = move |_, stream| {
        let flooding = flood(stream, Arc::clone(&shared));
        async { drop(flooding.await) }
    };
    fixture.serve("a.example", &[&scripted(script).await.0], |_| {}).await;
    fixture.commit([pool("a.example", UpstreamProtocol::H2)]).await;
    stalled
}

/// Opens a stream on a new connection. The client receives only what it reads, plus 1 KiB.
async fn open(fixture: &Fixture, path: &str, ended: bool) -> (ResponseFuture, SendStream<Bytes>) {
    let mut builder = h2::client::Builder::new();
    // The connection window also sets how many small frames h2 accepts.
    builder.initial_window_size(1024).initial_connection_window_size(1 << 20);
    let handshake = builder.handshake(connect(fixture.http).await);
    let (mut sender, connection) = within(handshake).await.unwrap();
    tokio::spawn(connection);
    sender.send_request(Request::post(format!("http://a.example{path}")).body(()).unwrap(), ended).unwrap()
}

async fn read(body: &mut RecvStream, mut bytes: usize) -> Result<(), h2::Error> {
    while bytes > 0 {
        let data = within(body.data()).await.unwrap()?;
        body.flow_control().release_capacity(data.len())?;
        bytes = bytes.saturating_sub(data.len());
    }
    Ok(())
}

#[tokio::test]
async fn a_client_that_pauses_affects_no_other_and_can_resume() {
    for size in [5, 32 << 10] {
        let mut fixture = Fixture::new().await;
        let stalled = flooding(&mut fixture).await;
        let mut paused = within(open(&fixture, &format!("/{size}"), true).await.0).await.unwrap().into_body();
        within(stalled.acquire()).await.unwrap().forget();
        assert_eq!(H2::over(connect(fixture.http).await).await.get("http://a.example/").await.status, 200);
        read(&mut paused, 140 << 10).await.unwrap();
    }
}

#[tokio::test]
async fn stalled_uploads_do_not_affect_others_on_their_connection() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    // This member never sends its SETTINGS, so it accepts only the default window of each upload.
    let silent = scripted(|_, mut stream| async move { drop(stream.read_to_end(&mut Vec::new()).await) }).await.0;
    fixture.serve("silent.example", &[&silent], |_| {}).await;
    fixture.commit([pool("silent.example", UpstreamProtocol::H2)]).await;
    let (mut sender, connection) = within(h2::client::handshake(connect(fixture.http).await)).await.unwrap();
    tokio::spawn(connection);
    let mut post = |host: &str| sender.send_request(Request::post(format!("http://{host}/")).body(()).unwrap(), false);
    let mut stalled = Vec::new();
    for frame_bytes in [16 << 10; 40].into_iter().chain([6]) {
        let (response, mut upload) = post("silent.example").unwrap();
        for _ in 0..(300 << 10) / frame_bytes {
            upload.send_data(vec![0; frame_bytes].into(), false).unwrap();
        }
        stalled.push((response, upload));
    }
    until(|| fixture.worker.proxy.metrics().requests_active.get() == 41).await;
    // One frame of each stream is sent in turn, so this upload outlasts the others.
    let (response, mut upload) = post("a.example").unwrap();
    (0..50_000).for_each(|_| upload.send_data(Bytes::from_static(b"x"), false).unwrap());
    upload.send_data(Bytes::new(), true).unwrap();
    assert_eq!(within(response).await.unwrap().status(), 200);
}

#[tokio::test]
async fn a_client_can_cancel_all_its_streams_at_once() {
    let fixture = Fixture::new().await;
    let frame = |kind: u8, flags: u8, stream: u32, payload: &[u8]| {
        [&[0, 0, u8::try_from(payload.len()).unwrap(), kind, flags], &stream.to_be_bytes()[..], payload].concat()
    };
    let (headers, reset, go_away) = (1, 3, 7);
    let get = |stream| frame(headers, 5, stream, b"\x82\x86\x84\x01\x01a");
    let mut bytes = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(4, 0, 0, b"")].concat();
    for stream in (1..256).step_by(2) {
        bytes.extend([get(stream), frame(reset, 0, stream, &8_u32.to_be_bytes())].concat());
    }
    let mut client = connect(fixture.http).await;
    client.write_all(&[bytes, get(257)].concat()).await.unwrap();
    let mut head = [0; 9];
    while head[3] != headers || head[5..] != 257_u32.to_be_bytes() {
        within(client.read_exact(&mut head)).await.unwrap();
        assert_ne!(head[3], go_away);
        within(client.read_exact(&mut vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))])).await.unwrap();
    }
}

#[tokio::test]
async fn http_2_connections_to_a_member_are_reused() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    fixture.commit([pool("a.example", UpstreamProtocol::H2)]).await;
    for path in ["/", "/trailers", "/"] {
        let request = Request::post(format!("http://a.example{path}")).body("x".into()).unwrap();
        H2::over(connect(fixture.http).await).await.send(request).await;
    }
    assert_eq!(backend.connections(), 1);
}

#[tokio::test]
async fn a_client_that_reads_nothing_is_disconnected_after_the_send_timeout() {
    let mut fixture = Fixture::new().await;
    fixture.listen_with(json!({"clients": {"sendMs": 100}})).await;
    flooding(&mut fixture).await;
    let mut http2 = within(open(&fixture, "/32768", true).await.0).await.unwrap().into_body();
    let mut http1 = connect(fixture.http).await;
    http1.write_all(b"GET /32768 HTTP/1.1\r\nHost: a.example\r\n\r\n").await.unwrap();
    until(|| fixture.worker.proxy.metrics().responses_aborted.get() == 2).await;
    assert!(read(&mut http2, 1 << 20).await.is_err());
}

#[tokio::test]
async fn a_stream_stays_open_while_only_the_client_sends() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    let script = |_, mut stream: TcpStream| async move {
        read_head(&mut stream).await;
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n").await.unwrap();
        let _closed = stream.read_to_end(&mut Vec::new()).await;
    };
    let idle = |forward: &mut ForwardAction| forward.timeouts.idle_ms = Some(1_000);
    fixture.serve("a.example", &[&scripted(script).await.0], idle).await;
    fixture.serve("clock.example", &[&backend.address], |forward| forward.timeouts.idle_ms = Some(100)).await;
    let (response, mut upload) = open(&fixture, "/", false).await;
    let mut body = within(response).await.unwrap().into_body();
    for _ in 0..20 {
        upload.send_data(Bytes::from("x"), false).unwrap();
        assert_eq!(get(fixture.http, "clock.example", "/hang").await.status, 504);
    }
    assert_eq!(fixture.worker.proxy.metrics().responses_aborted.get(), 0);
    assert!(read(&mut body, 1).await.is_err(), "the timeout applies once both sides are silent");
}

#[tokio::test]
async fn idle_connections_are_closed_after_the_keep_alive_timeout_and_busy_ones_are_not() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.listen_with(json!({"clients": {"keepAliveMs": 500}})).await;
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let busy = open(&fixture, "/gate", true).await.0;
    assert!(raw(fixture.http, b"GET / HTTP/1.1\r\nHost: a.example\r\n\r\n").await.starts_with("HTTP/1.1 200"));
    let idle = H2::over(connect(fixture.http).await).await;
    until(|| idle.is_closed()).await;
    backend.gate.add_permits(1);
    assert_eq!(within(busy).await.unwrap().status(), 200);
}

#[tokio::test]
async fn the_header_timeout_applies_to_a_partial_head_and_not_to_an_idle_connection() {
    let mut fixture = Fixture::new().await;
    fixture.listen_with(json!({"clients": {"headerMs": 500}})).await;
    let (request, mut idle) = ("GET / HTTP/1.1\r\nHost: a.example\r\n\r\n", connect(fixture.http).await);
    assert_eq!(send(&mut idle, request).await.status, 404);
    for partial in [String::new(), "GET / HT".to_owned(), format!("{request}GET / HTTP/1.1\r\nHo")] {
        raw(fixture.http, partial.as_bytes()).await;
    }
    assert_eq!(send(&mut idle, request).await.status, 404);
}

#[tokio::test]
async fn unfinished_uploads_use_up_only_the_buffer_share_of_their_namespace() {
    let (mut fixture, backend) = (Fixture::with_buffers(0, 64 << 20).await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |forward| forward.options.stream_request = false).await;
    fixture.members("other", &[&backend.address]);
    let other = config::PoolName { namespace: "other".to_owned(), ..pool_name("other") };
    let shares = vec![config::Share::Pool { name: other.clone(), weight: 1 }];
    let route = act(config::Action::Forward(ForwardAction::to(shares)));
    let edits = [
        pool_named(&other, UpstreamProtocol::Http1),
        host(fixture.http, "b.example", None),
        fragment(&[fixture.http], "b.example", vec![("/", route)]),
    ];
    fixture.commit(edits).await;
    let start = |host| {
        format!(
            "PUT / HTTP/1.1\r\nHost: {host}\r\nTransfer-Encoding: chunked\r\n\r\n5000\r\n{}\r\n",
            "x".repeat(0x5000)
        )
    };
    // Each file is charged as 256 KiB, and one namespace gets 9/16 of the budget.
    let mut unfinished = Vec::new();
    for _ in 0..145 {
        unfinished.push(connect(fixture.http).await);
        unfinished.last_mut().unwrap().write_all(start("a.example").as_bytes()).await.unwrap();
    }
    until(|| fixture.worker.proxy.metrics().text().contains("scalwsd_requests_total{code=\"5xx\"} 1\n")).await;
    for (host, status) in [("a.example", 503), ("b.example", 200)] {
        assert_eq!(send(&mut connect(fixture.http).await, &(start(host) + "0\r\n\r\n")).await.status, status);
    }
    assert_eq!(backend.requests(), 1);
    assert_eq!(fixture.metric("overload_refusals_total{reason=\"request_buffer\"}"), 2);
    let small = "PUT / HTTP/1.1\r\nHost: a.example\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n";
    assert_eq!(send(&mut connect(fixture.http).await, small).await.status, 200, "a small body needs no budget");
    assert_eq!(std::fs::read_dir(fixture.dir.path().join("buffers")).unwrap().count(), 0, "the files are unlinked");
    drop(unfinished);
    until(|| fixture.worker.proxy.metrics().requests_active.get() == 0).await;
    assert_eq!(send(&mut connect(fixture.http).await, &(start("a.example") + "0\r\n\r\n")).await.status, 200);
}
