//! Tests that the resource budget refuses the heaviest user, and only when a limit is reached.

use std::sync::atomic::Ordering;
use std::time::Duration;

use config::{Action, ForwardAction, Mirror, PoolName, Share, UpstreamProtocol};
use http::Request;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::backend::{Backend, read_head, responding, scripted};
use crate::client::{H2, Tls, connect, connect_from, get, read_reply, send, until, within};
use crate::fixture::{Fixture, act, certificate, fragment, host, pool, pool_name, pool_named, terminate};

pub(crate) const MIB: u64 = 1 << 20;
pub(crate) const MEMORY: &str = "budget_used{resource=\"memory_bytes\"}";
const DESCRIPTORS: &str = "budget_used{resource=\"descriptors\"}";

// RFC 9113 section 6.
pub(crate) const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
pub(crate) const SETTINGS: u8 = 4;
pub(crate) const PING: u8 = 6;
const ACK: u8 = 1;
pub(crate) const END_STREAM: u8 = 1;
pub(crate) const END_HEADERS: u8 = 4;

pub(crate) fn refusals(fixture: &Fixture, reason: &str) -> u64 {
    fixture.metric(&format!("overload_refusals_total{{reason=\"{reason}\"}}"))
}

pub(crate) fn evictions(fixture: &Fixture) -> u64 {
    ["idle", "memory", "descriptors"].map(|reason| refusals(fixture, reason)).iter().sum()
}

pub(crate) fn request(host: &str, path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n")
}

pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Returns the start of an HTTP/2 connection whose streams have this window.
pub(crate) fn preface(window: u32) -> Vec<u8> {
    let settings = frame(SETTINGS, 0, 0, &[&[0, 4][..], &window.to_be_bytes()].concat());
    [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &settings].concat()
}

/// Returns the field block of a GET, with this many further fields.
pub(crate) fn field_block(host: &str, path: &str, fields: usize) -> Vec<u8> {
    let literal = |index: u8, value: &str| [&[index, value.len() as u8], value.as_bytes()].concat();
    let mut block = [vec![0x82, 0x86], literal(4, path), literal(1, host)].concat();
    for number in 0..fields {
        block.extend(literal(0, &format!("x{number:03x}")));
        block.push(0);
    }
    block
}

/// Returns the type of the next frame.
pub(crate) async fn read_frame(stream: &mut TcpStream) -> u8 {
    let mut header = [0; 9];
    within(stream.read_exact(&mut header)).await.unwrap();
    within(stream.read_exact(&mut vec![0; u16::from_be_bytes([header[1], header[2]]).into()])).await.unwrap();
    header[3]
}

pub(crate) async fn until_closed(stream: &mut TcpStream) {
    let _reset = within(tokio::io::copy(stream, &mut tokio::io::sink())).await;
}

/// Serves `a.example` and `b.example` from two Services of one namespace, and `other.example` from another namespace.
async fn three_hosts(memory: u64, descriptors: u64) -> (Fixture, Backend) {
    let (mut fixture, backend) = (Fixture::with_limits(memory, descriptors).await, Backend::start("one").await);
    for domain in ["a.example", "b.example"] {
        fixture.serve(domain, &[&backend.address], |_| {}).await;
    }
    fixture.members("other", &[&backend.address]);
    let other = PoolName { namespace: "other".to_owned(), ..pool_name("other") };
    let route = act(Action::Forward(ForwardAction::to(vec![Share::Pool { name: other.clone(), weight: 1 }])));
    let edits = [
        pool_named(&other, UpstreamProtocol::Http1),
        host(fixture.http, "other.example", None),
        fragment(&[fixture.http], "other.example", vec![("/", route)]),
    ];
    fixture.commit(edits).await;
    (fixture, backend)
}

/// Sends a request from `127.0.0.{client}`, and waits until the backend has it or the proxy has responded.
///
/// If the proxy measures the socket before reading it, this client is the heaviest and may be evicted at once.
async fn start(fixture: &Fixture, backend: &Backend, client: u8, host: &str, path: &str) -> TcpStream {
    let (mut stream, before) = (connect_from(client, fixture.http).await, backend.requests());
    stream.write_all(request(host, path).as_bytes()).await.unwrap();
    until(|| backend.requests() > before || rustix::io::ioctl_fionread(&stream) != Ok(0)).await;
    stream
}

#[tokio::test]
async fn one_client_and_one_backend_may_use_the_whole_budget() {
    // 40 descriptors are for traffic, and a request takes two.
    let (fixture, backend) = three_hosts(1024 * MIB, 80).await;
    let mut waiting = Vec::new();
    for _ in 0..20 {
        waiting.push(start(&fixture, &backend, 1, "a.example", "/gate").await);
    }
    assert_eq!(fixture.metric(DESCRIPTORS), 40);
    backend.gate.add_permits(20);
    for stream in &mut waiting {
        assert_eq!(read_reply(stream).await.status, 200);
    }
    assert_eq!(evictions(&fixture), 0);
    drop(waiting);
    until(|| fixture.metric(DESCRIPTORS) == 20).await;

    // The idle connections to the backend give way to clients.
    let mut silent = Vec::new();
    for _ in 0..40 {
        silent.push(connect(fixture.http).await);
    }
    until(|| fixture.worker.proxy.connections.count() == 40 || refusals(&fixture, "idle") > 20).await;
    assert_eq!(refusals(&fixture, "idle"), 20);
    drop(silent);
    until(|| fixture.metric(DESCRIPTORS) == 0 && fixture.metric(MEMORY) == 0).await;
}

#[tokio::test]
async fn the_surplus_connections_of_a_burst_are_closed_after_it() {
    let (fixture, backend) = three_hosts(1024 * MIB, 1_000).await;
    let mut waiting = Vec::new();
    for _ in 0..150 {
        waiting.push(start(&fixture, &backend, 1, "a.example", "/gate").await);
    }
    backend.gate.add_permits(150);
    for mut stream in waiting {
        assert_eq!(read_reply(&mut stream).await.status, 200);
    }
    until(|| fixture.metric(DESCRIPTORS) == 150).await;
    tokio::spawn(std::sync::Arc::clone(&fixture.worker.loader).maintain());
    until(|| fixture.metric(DESCRIPTORS) == 128).await;
}

#[tokio::test]
async fn idle_and_incomplete_connections_are_closed_oldest_first_and_requests_are_not() {
    let (fixture, backend) = three_hosts(1024 * MIB, 80).await;
    let mut waiting = start(&fixture, &backend, 1, "a.example", "/gate").await;
    let http2 = preface(0);
    for (port, bytes) in [
        (fixture.http, &b""[..]),
        (fixture.http, b"GET / HTTP/1.1\r\nHost: a"),
        (fixture.http, b"GET / HTTP/1.1\r\nHost: unknown\r\n\r\n"),
        (fixture.http, &http2),
        (fixture.https, b"\x16\x03\x01"),
    ] {
        let (mut idle, before) = (Vec::new(), evictions(&fixture));
        for _ in 0..80 {
            idle.push(connect(port).await);
            let _evicted = idle.last_mut().unwrap().write_all(bytes).await;
        }
        until(|| evictions(&fixture) >= before + 40).await;
        until_closed(&mut idle[0]).await;
        assert_eq!(get(fixture.http, "a.example", "/").await.status, 200, "{bytes:?}");
        drop(idle);
        until(|| fixture.worker.proxy.connections.count() == 1).await;
    }
    assert!(refusals(&fixture, "idle") >= 80);
    backend.gate.add_permits(1);
    assert_eq!(read_reply(&mut waiting).await.status, 200);
}

#[tokio::test]
async fn the_waiting_requests_of_the_heaviest_user_get_503_and_others_are_served() {
    type Heavy = fn(u8) -> (u8, &'static str);
    let cases: [(&str, Heavy, &str); 4] = [
        ("a client", |_| (2, "a.example"), "a.example"),
        ("a backend with many clients", |number| (number + 2, "a.example"), "b.example"),
        ("a backend behind a load balancer", |_| (1, "a.example"), "b.example"),
        ("a namespace", |number| (1, ["a.example", "b.example"][usize::from(number % 2)]), "other.example"),
    ];
    for (name, heavy, light_host) in cases {
        for (memory, descriptors, reason) in [(1024 * MIB, 80, "descriptors"), (720 << 10, 1_000, "memory")] {
            let (fixture, backend) = three_hosts(memory, descriptors).await;
            let mut light = vec![start(&fixture, &backend, 1, light_host, "/gate").await];
            let mut stuck = Vec::new();
            for (client, host) in (0..30).map(heavy) {
                stuck.push(start(&fixture, &backend, client, host, "/hang").await);
            }
            for _ in 0..4 {
                light.push(start(&fixture, &backend, 1, light_host, "/gate").await);
            }
            let refused = read_reply(&mut stuck[0]).await;
            assert_eq!((refused.status, refused.header("connection")), (503, Some("close")), "{name}, {reason}");
            backend.gate.add_permits(light.len());
            for stream in &mut light {
                assert_eq!(read_reply(stream).await.status, 200, "{name}, {reason}");
            }
            assert!((15..20).contains(&refusals(&fixture, reason)), "{name}, {reason}: {}", evictions(&fixture));
        }
    }
}

#[tokio::test]
async fn an_evicted_stream_leaves_the_others_of_its_connection_alone() {
    let (fixture, backend) = three_hosts(1024 * MIB, 80).await;
    let (mut sender, connection) = within(h2::client::handshake(connect(fixture.http).await)).await.unwrap();
    tokio::spawn(connection);
    let mut responses = Vec::new();
    for uri in std::iter::once("http://b.example/gate").chain(["http://a.example/hang"; 60]) {
        responses.push(sender.send_request(Request::get(uri).body(()).unwrap(), true).unwrap().0);
        until(|| backend.requests() == responses.len()).await;
    }
    assert_eq!(within(responses.remove(1)).await.unwrap().status(), 503);
    backend.gate.add_permits(1);
    assert_eq!(within(responses.remove(0)).await.unwrap().status(), 200);
}

#[tokio::test]
async fn copies_for_a_stuck_mirror_give_way_to_requests() {
    let (mut fixture, backend) = three_hosts(1024 * MIB, 80).await;
    let silent = scripted(|_, mut stream| async move { drop(stream.read_to_end(&mut Vec::new()).await) }).await.0;
    fixture.serve("mirror", &[&silent], |_| {}).await;
    let mirror = Mirror { pool: pool_name("mirror"), host: None, target: None, fraction: None, without_body: false };
    fixture.serve("a.example", &[&backend.address], |forward| forward.options.mirrors = vec![mirror]).await;
    let mut light = start(&fixture, &backend, 1, "other.example", "/gate").await;
    for _ in 0..60 {
        assert_eq!(get(fixture.http, "a.example", "/").await.status, 200);
    }
    backend.gate.add_permits(1);
    assert_eq!(read_reply(&mut light).await.status, 200);
    until(|| fixture.metric(DESCRIPTORS) <= 40).await;
}

#[tokio::test]
async fn tunnels_of_the_heaviest_client_are_closed() {
    let mut fixture = Fixture::with_limits(1024 * MIB, 80).await;
    let (address, _) = scripted(|_, mut stream| async move {
        read_head(&mut stream).await;
        let _closed = stream.write_all(b"HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: tcp\r\n\r\n").await;
        let _closed = stream.read_u8().await;
    })
    .await;
    fixture.serve("a.example", &[&address], |_| {}).await;
    let upgrade = "GET / HTTP/1.1\r\nHost: a.example\r\nConnection: upgrade\r\nUpgrade: tcp\r\n\r\n";
    let mut tunnels = Vec::new();
    // 19 tunnels fit.
    for client in [1].into_iter().chain([2; 18]).chain(3..8) {
        tunnels.push(connect_from(client, fixture.http).await);
        assert_eq!(send(tunnels.last_mut().unwrap(), upgrade).await.status, 101);
    }
    until_closed(&mut tunnels[1]).await;
    assert_eq!(tunnels[0].try_read(&mut [0]).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
    drop(tunnels);
    until(|| fixture.metric("tunnels_active") == 0).await;
}

#[tokio::test]
async fn http_2_request_heads_are_neither_queued_nor_kept_for_unread_responses() {
    let fixture = Fixture::new().await;
    let (mut client, block) = (connect(fixture.http).await, field_block("unknown", "/", 1_700));
    let before = process::usage::resident_bytes().unwrap();
    let heads = (1..256).step_by(2).flat_map(|stream| frame(HEADERS, END_STREAM | END_HEADERS, stream, &block));
    within(client.write_all(&[preface(0), heads.collect()].concat())).await.unwrap();
    for _ in 0..128 {
        while read_frame(&mut client).await != HEADERS {}
    }
    assert_eq!(fixture.metric("requests_total{code=\"4xx\"}"), 128);
    // The heads take more than 30 MiB.
    let grown = process::usage::resident_bytes().unwrap() - before;
    assert!(grown < 16 << 20, "{grown}");
}

#[tokio::test]
async fn memory_that_a_client_fills_is_taken_back_from_that_client() {
    let streams = |flags, block: Vec<u8>, count: u32| -> Vec<u8> {
        (0..count).flat_map(|number| frame(HEADERS, flags, 2 * number + 1, &block)).collect()
    };
    let (get, large) = (field_block("a.example", "/hang", 0), field_block("a.example", "/hang", 1_700));
    let upload =
        [streams(END_HEADERS, field_block("silent.example", "/", 0), 1), frame(DATA, 0, 1, &[0; 16_000]).repeat(16)];
    let download = streams(END_STREAM | END_HEADERS, field_block("large.example", "/", 0), 2);
    let fields = &large[get.len()..];
    let trailers = [
        streams(END_HEADERS, field_block("silent.example", "/", 0), 1),
        frame(DATA, 0, 1, &[0; 16_000]).repeat(5),
        frame(HEADERS, END_HEADERS | END_STREAM, 1, fields),
    ];
    // The first read of a connection is short, and must not complete the head.
    let long_target = format!("/hang?{}", "x".repeat(2_000));
    let chunked = "POST /hang HTTP/1.1\r\nHost: a.example\r\nTransfer-Encoding: chunked\r\n\r\n";
    let chunks = format!("1;{}\r\nx\r\n", "e".repeat(15_000)).repeat(4);
    for (name, connections, bytes) in [
        ("an incomplete chunk size", 20, format!("{chunked}{chunks}1").into_bytes()),
        ("an incomplete head", 20, format!("GET / HTTP/1.1\r\nX: {}", "x".repeat(60_000)).into_bytes()),
        ("pipelined input", 20, (request("a.example", &long_target) + &"x".repeat(60_000)).into_bytes()),
        ("an incomplete HTTP/2 head", 20, [preface(0), streams(END_STREAM, large, 1)].concat()),
        ("waiting streams", 20, [preface(0), streams(END_STREAM | END_HEADERS, get, 8)].concat()),
        ("an unread upload", 15, [preface(0), frame(SETTINGS, ACK, 0, &[]), upload.concat()].concat()),
        ("HTTP/2 trailers", 6, [preface(0), frame(SETTINGS, ACK, 0, &[]), trailers.concat()].concat()),
        ("an unread download", 20, [preface(0), download].concat()),
    ] {
        // Except with many streams, the fixed costs are within the 2 MiB for traffic.
        let (mut fixture, backend) = three_hosts(4 * MIB, 1_000).await;
        let silent = scripted(|_, mut stream| async move { drop(stream.read_to_end(&mut Vec::new()).await) }).await.0;
        fixture.serve("silent.example", &[&silent], |_| {}).await;
        fixture.commit([pool("silent.example", UpstreamProtocol::H2)]).await;
        let large = responding(format!("HTTP/1.1 200 OK\r\n\r\n{}", "x".repeat(100_000))).await;
        fixture.serve("large.example", &[&large], |_| {}).await;
        let mut light = start(&fixture, &backend, 1, "a.example", "/gate").await;
        let mut heavy = Vec::new();
        for _ in 0..connections {
            heavy.push(connect_from(2, fixture.http).await);
            let _evicted = within(heavy.last_mut().unwrap().write_all(&bytes)).await;
        }
        let is_back_within_limit = async || evictions(&fixture) > 0 && fixture.metric(MEMORY) <= 2 * MIB;
        testkit::until_async(Duration::from_secs(20), name, is_back_within_limit).await;
        backend.gate.add_permits(1);
        assert_eq!(read_reply(&mut light).await.status, 200, "{name}");
    }
}

/// Returns the bytes in the kernel's queues of the proxy's connections from its `listener` and to a `backend`.
pub(crate) fn queued_bytes(listener: u16, backend: &str) -> u64 {
    let backend: std::net::SocketAddr = backend.parse().unwrap();
    let tables = ["tcp", "tcp6"].map(|name| std::fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default());
    let has_port = |address: &str, port: u16| address.ends_with(&format!(":{port:04X}"));
    let mut bytes = 0;
    for line in tables.concat().lines() {
        let [_, local, remote, _, queues, ..] = line.split_whitespace().collect::<Vec<_>>()[..] else { continue };
        if has_port(local, listener) || has_port(remote, backend.port()) {
            bytes += queues.split(':').map(|queue| u64::from_str_radix(queue, 16).unwrap()).sum::<u64>();
        }
    }
    bytes
}

/// Reads fast, which makes the kernel enlarge the buffers on the way, and then stops. The other end writes until it
/// is blocked.
pub(crate) async fn stall(receiver: &mut TcpStream, sender: &mut TcpStream) {
    let data = vec![b'x'; MIB as usize];
    let (mut first, mut sink) = (receiver.take(16 * MIB), tokio::io::sink());
    tokio::select! {
        read = within(tokio::io::copy(&mut first, &mut sink)) => assert_eq!(read.unwrap(), 16 * MIB),
        () = async { while sender.write_all(&data).await.is_ok() {} } => panic!("the connection was closed"),
    }
    while let Ok(written) = tokio::time::timeout(Duration::from_millis(200), sender.write(&data)).await {
        written.unwrap();
    }
}

#[tokio::test]
async fn what_the_kernel_holds_for_a_stalled_transfer_is_counted_and_freed_by_an_eviction() {
    let upload = "POST / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 1000000000\r\n\r\n";
    let upgrade = "GET / HTTP/1.1\r\nHost: a.example\r\nConnection: upgrade\r\nUpgrade: tcp\r\n\r\n";
    let switched = "HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: tcp\r\n\r\n";
    for (name, head, response, is_download) in [
        ("a download", request("a.example", "/").as_str(), "HTTP/1.1 200 OK\r\n\r\n", true),
        ("an upload", upload, "", false),
        ("a tunnel to the client", upgrade, switched, true),
        ("a tunnel to the backend", upgrade, switched, false),
    ] {
        let mut fixture = Fixture::with_limits(1024 * MIB, 1_000).await;
        let backend = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = backend.local_addr().unwrap().to_string();
        fixture
            .serve("a.example", &[&address], |forward| {
                forward.options.stream_request = true;
                forward.options.body_bytes = Some(0);
            })
            .await;
        let mut client = connect(fixture.http).await;
        client.write_all(head.as_bytes()).await.unwrap();
        let (mut member, _) = within(backend.accept()).await.unwrap();
        within(read_head(&mut member)).await;
        if !response.is_empty() {
            member.write_all(response.as_bytes()).await.unwrap();
            within(read_head(&mut client)).await;
        }
        if is_download {
            stall(&mut client, &mut member).await;
        } else {
            stall(&mut member, &mut client).await;
        }
        let is_counted = async || fixture.metric(MEMORY) >= queued_bytes(fixture.http, &address);
        testkit::until_async(Duration::from_secs(20), name, is_counted).await;
        if is_download {
            // The memory of a charge that is gone cannot be evicted, so the transfer is.
            let mut memory = fixture.worker.proxy.budget.accept([192, 0, 2, 1].into()).reserve(0);
            memory.resize(512 * MIB);
            until(|| queued_bytes(fixture.http, &address) == 0).await;
        }
    }
}

#[tokio::test]
async fn a_closed_connection_counts_until_its_data_is_read_or_it_is_evicted() {
    // More than the client's receive buffer holds, and little enough for the proxy to finish writing.
    let body = "x".repeat(14_000);
    let address = responding(format!("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{body}")).await;
    for is_read in [true, false] {
        let mut fixture = Fixture::with_limits(1024 * MIB, 1_000).await;
        fixture.serve("a.example", &[&address], |_| {}).await;
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(2_048).unwrap();
        let mut client = socket.connect(([127, 0, 0, 1], fixture.http).into()).await.unwrap();
        client.write_all(b"GET / HTTP/1.0\r\nHost: a.example\r\n\r\n").await.unwrap();
        within(client.readable()).await.unwrap();
        until(|| fixture.worker.proxy.connections.count() == 0).await;
        let queued = queued_bytes(fixture.http, &address);
        assert!(queued > 8_000, "{queued}");
        until(|| fixture.metric(MEMORY) >= queued && fixture.metric(DESCRIPTORS) == 1).await;
        if is_read {
            let mut response = String::new();
            within(client.read_to_string(&mut response)).await.unwrap();
            assert!(response.ends_with(&body));
        } else {
            let mut memory = fixture.worker.proxy.budget.accept([192, 0, 2, 1].into()).reserve(0);
            memory.resize(512 * MIB);
            until(|| queued_bytes(fixture.http, &address) == 0).await;
        }
        until(|| fixture.metric(MEMORY) == 0 && fixture.metric(DESCRIPTORS) == 0).await;
    }
}

/// Starts an HTTP/2 backend that sends `bytes` after a request head, and then nothing more.
async fn sending_frames(bytes: Vec<u8>) -> String {
    let script = move |_, mut stream: TcpStream| {
        let bytes = bytes.clone();
        async move {
            stream.read_exact(&mut [0; 24]).await.unwrap();
            stream.write_all(&frame(SETTINGS, 0, 0, &[])).await.unwrap();
            while read_frame(&mut stream).await != HEADERS {}
            let _closed = stream.write_all(&bytes).await;
            until_closed(&mut stream).await;
        }
    };
    scripted(script).await.0
}

/// Starts a backend that sends chunks of one byte, one at a time, because the proxy joins those that arrive together.
async fn sending_single_chunks() -> String {
    let (address, _) = scripted(|_, mut stream| async move {
        read_head(&mut stream).await;
        stream.set_nodelay(true).unwrap();
        stream.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n").await.unwrap();
        while stream.write_all(b"1\r\nx\r\n").await.is_ok() {
            // The proxy runs on this thread.
            tokio::task::yield_now().await;
        }
    })
    .await;
    address
}

#[tokio::test]
async fn what_a_backend_makes_an_http_2_stream_hold_is_charged() {
    let fields = field_block("a", "/", 1_700).split_off(field_block("a", "/", 0).len());
    let begun = [frame(HEADERS, END_HEADERS, 1, &[0x88]), frame(DATA, 0, 1, b"x")].concat();
    let trailers = [begun, frame(HEADERS, END_HEADERS | END_STREAM, 1, &fields)].concat();
    let (http1, http2) = (UpstreamProtocol::Http1, UpstreamProtocol::H2);
    // A stream and both connections take about 70 KiB, or 120 KiB with an HTTP/2 backend.
    for (name, address, protocol, window, bytes) in [
        ("an incomplete head", sending_frames(frame(HEADERS, 0, 1, &fields)).await, http2, 0, 350_000),
        ("HTTP/2 trailers", sending_frames(trailers).await, http2, 0, 350_000),
        ("small frames", sending_single_chunks().await, http1, 1 << 20, 2 * MIB),
    ] {
        let mut fixture = Fixture::new().await;
        fixture.serve("a.example", &[&address], |_| {}).await;
        fixture.commit([pool("a.example", protocol)]).await;
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(2_048).unwrap();
        let mut client = socket.connect(([127, 0, 0, 1], fixture.http).into()).await.unwrap();
        let get = frame(HEADERS, END_STREAM | END_HEADERS, 1, &field_block("a.example", "/", 0));
        client.write_all(&[preface(window), get].concat()).await.unwrap();
        testkit::until_async(Duration::from_secs(20), name, async || fixture.metric(MEMORY) >= bytes).await;
    }
}

#[tokio::test]
async fn unread_heads_and_trailers_are_charged_after_their_streams_end() {
    let fields = |count: usize| (0..count).map(|n| format!("x-{n}: {}\r\n", "~".repeat(3_500))).collect::<String>();
    let start = "HTTP/1.1 200 OK\r\nConnection: close\r\n";
    for (name, response) in [
        ("heads", format!("{start}{}Content-Length: 0\r\n\r\n", fields(2))),
        ("trailers", format!("{start}Transfer-Encoding: chunked\r\n\r\n0\r\n{}\r\n", fields(2))),
        ("trailers of several frames", format!("{start}Transfer-Encoding: chunked\r\n\r\n0\r\n{}\r\n", fields(4))),
    ] {
        let mut fixture = Fixture::with_limits(1024 * MIB, 1_000).await;
        let (address, connections) = scripted(move |_, mut stream| {
            let response = response.clone();
            async move {
                read_head(&mut stream).await;
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        })
        .await;
        fixture.serve("a.example", &[&address], |_| {}).await;
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(2_048).unwrap();
        let mut client = socket.connect(([127, 0, 0, 1], fixture.http).into()).await.unwrap();
        let block = field_block("a.example", "/", 0);
        let gets = (0..120).flat_map(|number| frame(HEADERS, END_STREAM | END_HEADERS, 2 * number + 1, &block));
        client.write_all(&[preface(65_535), gets.collect()].concat()).await.unwrap();
        until(|| connections.load(Ordering::SeqCst) == 120 && fixture.metric(DESCRIPTORS) == 1).await;
        testkit::until_async(Duration::from_secs(20), name, async || fixture.metric(MEMORY) >= 800_000).await;
    }
}

#[tokio::test]
async fn the_connections_to_a_stuck_http_2_backend_count_for_its_requests() {
    let (mut fixture, backend) = three_hosts(2 * MIB, 1_000).await;
    fixture.serve("silent.example", &[&sending_frames(Vec::new()).await], |_| {}).await;
    fixture.commit([pool("silent.example", UpstreamProtocol::H2)]).await;
    // More requests, but less memory.
    let mut light = Vec::new();
    for _ in 0..20 {
        light.push(start(&fixture, &backend, 1, "other.example", "/gate").await);
    }
    let mut heavy = Vec::new();
    for _ in 0..15 {
        heavy.push(connect_from(2, fixture.http).await);
        heavy.last_mut().unwrap().write_all(request("silent.example", "/").as_bytes()).await.unwrap();
    }
    until(|| evictions(&fixture) > 0).await;
    backend.gate.add_permits(20);
    for stream in &mut light {
        assert_eq!(read_reply(stream).await.status, 200);
    }
}

#[tokio::test]
async fn a_backend_that_floods_its_http_2_connection_is_disconnected() {
    let interim = [&[8, 3][..], b"103"].concat();
    for (name, flood) in [
        ("PING", frame(PING, 0, 0, &[0; 8]).repeat(2_000)),
        ("SETTINGS", frame(SETTINGS, 0, 0, &[]).repeat(2_000)),
        ("an unknown type", frame(0xee, 0, 0, &[]).repeat(2_000)),
        ("interim responses", frame(HEADERS, END_HEADERS, 1, &interim).repeat(20)),
    ] {
        let mut fixture = Fixture::new().await;
        let address = sending_frames(flood).await;
        fixture.serve("a.example", &[&address], |_| {}).await;
        fixture.commit([pool("a.example", UpstreamProtocol::H2)]).await;
        assert_eq!(get(fixture.http, "a.example", "/").await.status, 502, "{name}");
        assert!(refusals(&fixture, "http2_flood") > 0, "{name}");
    }
}

#[tokio::test]
async fn a_backend_may_send_a_ping_and_an_interim_response_for_every_request() {
    let mut fixture = Fixture::new().await;
    let (address, connections) = scripted(|_, mut stream| async move {
        stream.read_exact(&mut [0; 24]).await.unwrap();
        stream.write_all(&frame(SETTINGS, 0, 0, &[])).await.unwrap();
        for id in (1..).step_by(2) {
            while read_frame(&mut stream).await != HEADERS {}
            let interim = frame(HEADERS, END_HEADERS, id, &[&[8, 3][..], b"103"].concat());
            let ok = frame(HEADERS, END_STREAM | END_HEADERS, id, &[0x88]);
            stream.write_all(&[frame(PING, 0, 0, &[0; 8]).repeat(4), interim, ok].concat()).await.unwrap();
        }
    })
    .await;
    fixture.serve("a.example", &[&address], |_| {}).await;
    fixture.commit([pool("a.example", UpstreamProtocol::H2)]).await;
    let mut client = connect(fixture.http).await;
    for _ in 0..500 {
        assert_eq!(send(&mut client, &request("a.example", "/")).await.status, 200);
    }
    assert_eq!(connections.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_flood_of_control_frames_closes_its_connection() {
    let fixture = Fixture::new().await;
    let cancelled = |number: u32| {
        let head = frame(HEADERS, END_STREAM | END_HEADERS, 2 * number + 1, &field_block("unknown", "/", 0));
        [head, frame(3, 0, 2 * number + 1, &8_u32.to_be_bytes())].concat()
    };
    type Flood<'a> = &'a dyn Fn(u32) -> Vec<u8>;
    let floods: [(&str, Flood<'_>); 6] = [
        ("PING", &|_| frame(PING, 0, 0, &[0; 8])),
        ("SETTINGS", &|_| frame(SETTINGS, 0, 0, &[])),
        ("PRIORITY", &|_| frame(2, 0, 1, &[0; 5])),
        ("WINDOW_UPDATE", &|_| frame(8, 0, 0, &1_u32.to_be_bytes())),
        ("an unknown type", &|_| frame(0xee, 0, 0, &[])),
        ("RST_STREAM", &cancelled),
    ];
    for (earlier, (name, flood)) in floods.into_iter().enumerate() {
        let mut client = connect(fixture.http).await;
        client.write_all(&preface(0)).await.unwrap();
        // Each batch is below h2's own limit for streams that are reset before they are accepted.
        let mut batches = (0..30).map(|batch| (batch * 100..(batch + 1) * 100).flat_map(flood).collect::<Vec<_>>());
        while refusals(&fixture, "http2_flood") == earlier as u64 {
            let batch = [batches.next().expect(name), frame(PING, 0, 0, b"the last")].concat();
            let _closed = client.write_all(&batch).await;
            let mut received = Vec::new();
            while !received.windows(8).any(|bytes| bytes == b"the last") {
                let Ok(1..) = within(client.read_buf(&mut received)).await else { break };
            }
        }
        until_closed(&mut client).await;
    }
    assert_eq!(H2::over(connect(fixture.http).await).await.get("http://unknown/").await.status, 404);
}

#[tokio::test]
async fn a_ping_for_every_response_is_no_flood() {
    let fixture = Fixture::new().await;
    let mut client = connect(fixture.http).await;
    client.write_all(&preface(1_000)).await.unwrap();
    for number in 0..1_500 {
        let head = frame(HEADERS, END_STREAM | END_HEADERS, 2 * number + 1, &field_block("unknown", "/", 0));
        client.write_all(&[frame(PING, 0, 0, &[0; 8]), head].concat()).await.unwrap();
        while read_frame(&mut client).await != DATA {}
    }
}

#[tokio::test]
async fn a_client_or_namespace_that_holds_encoders_leaves_compression_to_others() {
    let (address, _) = scripted(|_, mut stream| async move {
        read_head(&mut stream).await;
        let _closed = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\n\r\nthe start").await;
        let _closed = stream.read_u8().await;
    })
    .await;
    type Heavy = fn(u8) -> u8;
    let cases: [(Heavy, &str); 2] = [(|_| 2, "a.example"), (|number| number + 2, "other.example")];
    for (heavy, light_host) in cases {
        let (mut fixture, _backend) = three_hosts(64 * MIB, 1_000).await;
        fixture.members("a.example", &[&address]);
        fixture.members("other", &[&address]);
        fixture.listen_with(json!({"compression": {"encodings": ["gzip"], "types": ["*"], "minBytes": 1}})).await;
        let (mut open, mut compressed) = (Vec::new(), Vec::new());
        for (client, host) in (0..70).map(|number| (heavy(number), "a.example")).chain([(1, light_host)]) {
            let mut stream = connect_from(client, fixture.http).await;
            let head = format!("GET / HTTP/1.1\r\nHost: {host}\r\nAccept-Encoding: gzip\r\n\r\n");
            stream.write_all(head.as_bytes()).await.unwrap();
            compressed.push(within(read_head(&mut stream)).await.to_lowercase().contains("content-encoding: gzip"));
            open.push(stream);
        }
        assert_eq!([compressed[0], compressed[69], compressed[70]], [true, false, true], "{light_host}");
        assert_eq!(refusals(&fixture, "compression"), compressed.iter().filter(|is| !**is).count() as u64);
        assert_eq!(evictions(&fixture), 0);
    }
}

#[tokio::test]
async fn a_tls_handshake_is_charged_for_what_its_client_has_sent() {
    let fixture = Fixture::new().await;
    // The first records of a ClientHello of 65,000 bytes.
    let message = [&[1, 0, 0xfd, 0xe8][..], &[0; 47_996]].concat();
    let records = message.chunks(16_000).flat_map(|part| [&[0x16, 3, 1, 0x3e, 0x80][..], part].concat());
    let mut client = connect(fixture.https).await;
    client.write_all(&records.collect::<Vec<_>>()).await.unwrap();
    until(|| fixture.metric(MEMORY) >= 128 << 10).await;
}

#[tokio::test]
async fn a_tls_handshake_is_charged_for_a_certificate_chain_that_its_client_does_not_read() {
    let mut fixture = Fixture::new().await;
    let made = rcgen::generate_simple_self_signed(["a.example".to_owned()]).unwrap();
    let key = fixture.write_key(&made.signing_key.serialize_pem());
    let chain = certificate("a", &made.cert.pem().repeat(1_500), key);
    assert_eq!(fixture.commit([chain, host(fixture.https, "a.example", terminate(&["a"]))]).await.not_live, []);

    let config = std::sync::Arc::new(Tls::default().config());
    let mut hello = Vec::new();
    rustls::ClientConnection::new(config, "a.example".try_into().unwrap()).unwrap().write_tls(&mut hello).unwrap();
    let mut client = connect(fixture.https).await;
    client.write_all(&hello).await.unwrap();
    until(|| fixture.metric(MEMORY) >= 1_500 * made.cert.der().len() as u64).await;
}

#[tokio::test]
async fn tls_input_that_yields_no_plaintext_is_charged_after_the_handshake() {
    let fixture = Fixture::new().await;
    let (mut socket, mut session) =
        Tls::default().connect(fixture.https, Some("a.example")).await.unwrap().into_inner();
    let established = (4 + 16) << 10;
    until(|| fixture.metric(MEMORY) == established).await;

    let mut record = Vec::new();
    let head = format!("GET / HTTP/1.1\r\nHost: unknown\r\nX: {}\r\n\r\n", "x".repeat(16_000));
    std::io::Write::write_all(&mut session.writer(), head.as_bytes()).unwrap();
    session.write_tls(&mut record).unwrap();
    socket.write_all(&record[..15_000]).await.unwrap();
    until(|| fixture.metric(MEMORY) == established + 2 * 15_000).await;

    socket.write_all(&record[15_000..]).await.unwrap();
    until(|| fixture.metric(MEMORY) == established).await;
}
