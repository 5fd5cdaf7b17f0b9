//! Tests that heavy but honest traffic fits the resource budget. `overload.rs` has the attacks that it resembles.

use std::future::poll_fn;
use std::time::Duration;

use bytes::Bytes;
use h2::client::{ResponseFuture, SendRequest};
use http::Request;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::backend::{Backend, read_head, scripted};
use crate::client::{Tls, connect, send, until, within};
use crate::fixture::Fixture;
use crate::overload::{
    END_HEADERS, END_STREAM, HEADERS, MEMORY, MIB, PING, evictions, field_block, frame, preface, queued_bytes,
    read_frame, request, stall,
};

const KIB: u64 = 1 << 10;
/// The stream window of a connection without a fast upload.
const ORDINARY_WINDOW: usize = 256 << 10;

#[tokio::test]
async fn a_wave_of_connections_is_charged_little_before_and_during_its_handshakes() {
    let fixture = Fixture::with_limits(16 * MIB, 1_000).await;
    let mut clients = Vec::new();
    for _ in 0..200 {
        clients.push(connect(fixture.https).await);
    }
    until(|| fixture.metric("connections_total") == 200).await;
    assert_eq!(fixture.metric(MEMORY), 200 * 4 * KIB);

    for client in &mut clients {
        client.write_all(b"\x16\x03\x01").await.unwrap();
    }
    until(|| fixture.metric(MEMORY) >= 200 * 28 * KIB).await;
    Tls::default().connect(fixture.https, Some("a.example")).await.unwrap();
    assert_eq!(evictions(&fixture), 0);
}

#[tokio::test]
async fn an_idle_tunnel_holds_no_buffers_whatever_it_has_carried() {
    let mut fixture = Fixture::new().await;
    let (address, _) = scripted(|_, mut stream| async move {
        read_head(&mut stream).await;
        stream.write_all(b"HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: tcp\r\n\r\n").await.unwrap();
        let mut message = vec![0; 40_000];
        stream.read_exact(&mut message).await.unwrap();
        stream.write_all(&message).await.unwrap();
        drop(message);
        let _closed = stream.read_u8().await;
    })
    .await;
    fixture.serve("a.example", &[&address], |_| {}).await;

    let upgrade = "GET / HTTP/1.1\r\nHost: a.example\r\nConnection: upgrade\r\nUpgrade: tcp\r\n\r\n";
    let mut message = vec![1; 40_000];
    let mut open_tunnel = async || {
        let mut tunnel = connect(fixture.http).await;
        assert_eq!(send(&mut tunnel, upgrade).await.status, 101);
        tunnel.write_all(&message).await.unwrap();
        within(tunnel.read_exact(&mut message)).await.unwrap();
        tunnel
    };

    // The first tunnel makes the kernel load program code, which also counts as resident memory.
    let mut tunnels = vec![open_tunnel().await];
    let before = process::usage::resident_bytes().unwrap();
    for _ in 0..200 {
        tunnels.push(open_tunnel().await);
    }
    until(|| fixture.metric(MEMORY) == 201 * 18 * KIB).await;
    // Two buffers would take 32 KiB.
    let grown = process::usage::resident_bytes().unwrap() - before;
    assert!(grown < 200 * (32 << 10), "{grown}");
}

#[tokio::test]
async fn the_consumed_part_of_an_upload_is_not_charged() {
    let mut fixture = Fixture::new().await;
    let backend = TcpListener::bind("127.0.0.1:0").await.unwrap();
    fixture.serve("a.example", &[&backend.local_addr().unwrap().to_string()], |_| {}).await;
    let mut client = connect(fixture.http).await;
    client.write_all(b"POST / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 1000000\r\n\r\n").await.unwrap();
    let (mut member, _) = within(backend.accept()).await.unwrap();
    within(read_head(&mut member)).await;

    let mut part = vec![0; 50_000];
    for _ in 0..4 {
        client.write_all(&part).await.unwrap();
        within(member.read_exact(&mut part)).await.unwrap();
    }
    until(|| fixture.metric(MEMORY) == 18 * KIB).await;
}

#[tokio::test]
async fn a_backend_queues_little_for_a_slow_download_once_memory_is_no_longer_plentiful() {
    let mut fixture = Fixture::with_limits(1024 * MIB, 1_000).await;
    let backend = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = backend.local_addr().unwrap().to_string();
    fixture.serve("a.example", &[&address], |_| {}).await;
    let _other_traffic = fixture.worker.proxy.budget.accept([192, 0, 2, 1].into()).reserve(129 * MIB);

    let mut client = connect(fixture.http).await;
    client.write_all(request("a.example", "/").as_bytes()).await.unwrap();
    let (mut member, _) = within(backend.accept()).await.unwrap();
    member.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
    stall(&mut client, &mut member).await;
    // Port 0 leaves out the connection to the client.
    let queued = queued_bytes(0, &address);
    assert!((1..=192 * KIB).contains(&queued), "{queued}");
}

#[tokio::test]
async fn streams_that_are_cancelled_at_their_deadline_are_no_flood() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let mut client = connect(fixture.http).await;
    client.write_all(&preface(0)).await.unwrap();

    let block = field_block("a.example", "/hang", 0);
    for round in 1..=20 {
        let streams = (100 * round..100 * round + 100).map(|number| 2 * number + 1);
        let heads = streams.clone().flat_map(|stream| frame(HEADERS, END_STREAM | END_HEADERS, stream, &block));
        client.write_all(&heads.collect::<Vec<_>>()).await.unwrap();
        until(|| backend.requests() == 100 * round as usize).await;

        // sleep: this is the deadline of the calls.
        tokio::time::sleep(Duration::from_millis(80)).await;
        let resets = streams.flat_map(|stream| frame(3, 0, stream, &8_u32.to_be_bytes()));
        client.write_all(&[resets.collect(), frame(PING, 0, 0, &[0; 8])].concat()).await.unwrap();
        while read_frame(&mut client).await != PING {}
        until(|| fixture.metric("requests_active") == 0).await;
    }
}

/// Starts an upload over HTTP/2 to a backend that reads as fast as it can. The capacity of the stream is its window.
async fn begin_upload(fixture: &mut Fixture) -> (h2::SendStream<Bytes>, (SendRequest<Bytes>, ResponseFuture)) {
    let discard =
        |_, mut stream: TcpStream| async move { drop(tokio::io::copy(&mut stream, &mut tokio::io::sink()).await) };
    fixture.serve("a.example", &[&scripted(discard).await.0], |forward| forward.options.body_bytes = Some(0)).await;

    let handshake = h2::client::Builder::new().max_send_buffer_size(64 << 20).handshake(connect(fixture.http).await);
    let (mut sender, connection) = within(handshake).await.unwrap();
    tokio::spawn(connection);
    let (response, stream) = sender.send_request(Request::post("http://a.example/").body(()).unwrap(), false).unwrap();
    (stream, (sender, response))
}

/// Sends `bytes` in parts, and returns the largest window that the stream had.
async fn upload(stream: &mut h2::SendStream<Bytes>, bytes: usize) -> usize {
    const PART: &[u8] = &[0; 16 << 10];
    let mut largest = 0;
    for _ in 0..bytes / PART.len() {
        stream.reserve_capacity(32 << 20);
        while stream.capacity() == 0 {
            within(poll_fn(|cx| stream.poll_capacity(cx))).await.unwrap().unwrap();
        }
        largest = largest.max(stream.capacity());
        stream.send_data(Bytes::from_static(PART), false).unwrap();
        tokio::task::yield_now().await;
    }
    largest
}

#[tokio::test]
async fn a_fast_upload_has_a_large_window_until_it_pauses_and_can_then_continue() {
    let mut fixture = Fixture::with_limits(1024 * MIB, 1_000).await;
    let (mut stream, _open) = begin_upload(&mut fixture).await;
    within(async { while upload(&mut stream, 64 << 10).await <= ORDINARY_WINDOW {} }).await;

    // More than an ordinary window, and too little for a WINDOW_UPDATE of the large one.
    upload(&mut stream, 512 << 10).await;
    until(|| stream.capacity() <= ORDINARY_WINDOW).await;
    upload(&mut stream, 1 << 20).await;
}

#[tokio::test]
async fn a_window_does_not_grow_while_memory_is_scarce_or_beyond_the_share_of_its_client() {
    for (limit, used) in [(1024 * MIB, 257 * MIB), (64 * MIB, 0)] {
        let mut fixture = Fixture::with_limits(limit, 1_000).await;
        let _other_traffic = fixture.worker.proxy.budget.accept([192, 0, 2, 1].into()).reserve(used);
        let (mut stream, _open) = begin_upload(&mut fixture).await;
        assert!(upload(&mut stream, 4 << 20).await <= ORDINARY_WINDOW, "{limit}");
    }
}

#[tokio::test]
async fn a_connection_with_more_large_windows_than_its_share_is_retired_and_its_upload_continues() {
    let mut fixture = Fixture::with_limits(1024 * MIB, 1_000).await;
    let (mut stream, (mut sender, _response)) = begin_upload(&mut fixture).await;
    within(async { while upload(&mut stream, 64 << 10).await <= ORDINARY_WINDOW {} }).await;

    let mut others = Vec::new();
    while let Ok(other) = sender.send_request(Request::get("http://a.example/").body(()).unwrap(), true) {
        others.push(other);
        assert!(others.len() < 100, "no GOAWAY");
        upload(&mut stream, 64 << 10).await;
    }
    assert!(others.len() >= 5, "{}", others.len());
    upload(&mut stream, 8 << 20).await;
}
