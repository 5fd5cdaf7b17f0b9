//! Tests that the heaviest honest load that resembles an attack is served completely, and without a refusal.
//!
//! The attacks are in `overload.rs` and `request_memory.rs`. Each load has a fixed size and a fixed budget, so a test
//! fails if the proxy starts to charge much more for it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::{Action, ForwardAction, Mirror, Piece, Replace, Template, UpstreamProtocol};
use futures_util::future::join_all;
use h2::client::{ResponseFuture, SendRequest};
use http::{HeaderMap, Request};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::Semaphore;

use crate::backend::{Backend, read_head, responding, scripted};
use crate::client::{connect, connect_from, get, read_reply, send, until, within};
use crate::fixture::{Fixture, act, forward_to, fragment, policy, policy_name, pool, pool_name};
use crate::overload::{
    DATA, END_HEADERS, END_STREAM, HEADERS, MEMORY, MIB, PING, SETTINGS, evictions, field_block, frame, preface,
    read_frame, refusals, request, until_closed,
};

use Limit::{Descriptors, MemoryKib};
use UpstreamProtocol::{H2, Http1};

// RFC 9113 section 6.
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;

const UPGRADE: &str = "GET / HTTP/1.1\r\nHost: a.example\r\nConnection: upgrade\r\nUpgrade: tcp\r\n\r\n";
const SWITCHED: &str = "HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: tcp\r\n\r\n";
const CHUNKED: &str = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nTransfer-Encoding: chunked\r\n";

/// How much traffic may use of the resource that a load fills.
#[derive(Clone, Copy)]
enum Limit {
    MemoryKib(u64),
    Descriptors(u64),
}

/// Starts a proxy that serves `a.example` from `address`.
async fn proxy(limit: Limit, address: &str, protocol: UpstreamProtocol) -> Fixture {
    let mut fixture = match limit {
        MemoryKib(kib) => Fixture::with_limits(2 * (kib << 10), 1_000).await,
        // The process keeps 48 for itself.
        Descriptors(count) => Fixture::with_limits(1024 * MIB, count + 48).await,
    };
    fixture.serve("a.example", &[address], |_| {}).await;
    fixture.commit([pool("a.example", protocol)]).await;
    fixture
}

/// Waits until the load uses between half and 7/8 of `limit`. A lighter load would prove nothing.
async fn until_heavily_used(fixture: &Fixture, limit: Limit, name: &str) {
    let (sample, limit) = match limit {
        MemoryKib(kib) => (MEMORY, kib << 10),
        Descriptors(count) => ("budget_used{resource=\"descriptors\"}", count),
    };
    let is_heavy = async || {
        assert_no_refusals(fixture, name);
        (limit / 2..=limit / 8 * 7).contains(&fixture.metric(sample))
    };
    testkit::until_async(Duration::from_secs(20), name, is_heavy).await;
}

fn assert_no_refusals(fixture: &Fixture, name: &str) {
    let others =
        ["http2_flood", "compression", "request_buffer", "nearly_full"].map(|reason| refusals(fixture, reason));
    assert_eq!((evictions(fixture), others), (0, [0; 4]), "{name}");
}

/// Starts a backend that sends the first part of a response at once, and the second when it gets a permit.
async fn responding_in_parts(protocol: UpstreamProtocol, parts: [impl Into<Bytes>; 2]) -> (String, Arc<Semaphore>) {
    let (parts, gate) = (parts.map(Into::into), Arc::new(Semaphore::new(0)));
    let permits = Arc::clone(&gate);
    let script = move |_, mut stream: TcpStream| {
        let ([first, second], permits) = (parts.clone(), Arc::clone(&permits));
        async move {
            if protocol == H2 {
                stream.read_exact(&mut [0; 24]).await.unwrap();
                stream.write_all(&frame(SETTINGS, 0, 0, &[])).await.unwrap();
                while read_frame(&mut stream).await != HEADERS {}
            } else {
                read_head(&mut stream).await;
            }
            stream.write_all(&first).await.unwrap();

            permits.acquire().await.unwrap().forget();
            stream.write_all(&second).await.unwrap();
            until_closed(&mut stream).await;
        }
    };
    (scripted(script).await.0, gate)
}

/// Returns a socket whose kernel accepts little data before it is read, as at the end of a slow link.
fn slow_socket(receive_bytes: u32) -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(receive_bytes).unwrap();
    socket
}

/// Returns a head on stream 1 with a field of 20,000 bytes, which takes two frames (RFC 7541 sections 5.1 and 6.2.2).
fn large_head(start: &[u8]) -> [Vec<u8>; 2] {
    let block = [start, b"\x00\x07x-token\x7f\xa1\x9b\x01", &[b't'; 20_000]].concat();
    let (first, second) = block.split_at(16 << 10);
    [frame(HEADERS, END_STREAM, 1, first), frame(CONTINUATION, END_HEADERS, 1, second)]
}

async fn connect_http2(fixture: &Fixture, window: u32) -> SendRequest<Bytes> {
    // By default, h2 would close the connection after a few hundred small unread frames.
    let mut builder = h2::client::Builder::new();
    builder.initial_window_size(window).data_frame_budget(16 << 20);
    let (sender, connection) = within(builder.handshake(connect(fixture.http).await)).await.unwrap();
    tokio::spawn(connection);
    sender
}

/// Reads a whole response with status 200.
async fn read_stream(response: ResponseFuture) -> (Vec<u8>, Option<HeaderMap>) {
    let (head, mut stream) = response.await.unwrap().into_parts();
    assert_eq!(head.status, 200);
    let mut body = Vec::new();
    while let Some(data) = stream.data().await.transpose().unwrap() {
        stream.flow_control().release_capacity(data.len()).unwrap();
        body.extend_from_slice(&data);
    }
    (body, stream.trailers().await.unwrap())
}

/// Twin of `idle_and_incomplete_connections_…`, `the_waiting_requests_…` and `memory_that_a_client_fills_…`.
#[tokio::test]
async fn slow_and_waiting_http_1_requests_of_one_client_are_all_served() {
    let (plain, gated) = (request("a.example", "/"), request("a.example", "/gate"));
    let cookies = |bytes| format!("GET / HTTP/1.1\r\nHost: a.example\r\nCookie: a={}", "c".repeat(bytes));
    let pipeline =
        request("a.example", &format!("/gate?{}", "q".repeat(2_000))) + &(cookies(2_000) + "\r\n\r\n").repeat(15);
    let signed_chunk = format!("2000;chunk-signature={}\r\n{}\r\n", "0".repeat(64), "x".repeat(0x2000));
    let upload = "POST / HTTP/1.1\r\nHost: a.example\r\nTransfer-Encoding: chunked\r\n\r\n".to_owned();
    for (name, limit, count, first, second, responses) in [
        ("connections opened in advance", Descriptors(96), 80, String::new(), plain.as_str(), 1),
        ("connections between requests", Descriptors(160), 80, plain.clone(), &plain, 2),
        ("waiting requests", MemoryKib(2_048), 90, gated, "", 1),
        ("large cookies in parts", MemoryKib(2_048), 24, cookies(30_000), "\r\n\r\n", 1),
        ("a chunk size in parts", MemoryKib(2_048), 18, upload + &signed_chunk.repeat(4) + "0", "\r\n\r\n", 1),
        ("pipelined requests", MemoryKib(1_536), 12, pipeline, "", 16),
    ] {
        let backend = Backend::start("one").await;
        let fixture = proxy(limit, &backend.address, Http1).await;
        let mut clients = Vec::new();
        for _ in 0..count {
            clients.push(connect(fixture.http).await);
            within(clients.last_mut().unwrap().write_all(first.as_bytes())).await.unwrap();
        }
        until_heavily_used(&fixture, limit, name).await;

        backend.gate.add_permits(count);
        for client in &mut clients {
            client.write_all(second.as_bytes()).await.unwrap();
            let mut client = tokio::io::BufReader::new(client);
            for _ in 0..responses {
                assert_no_refusals(&fixture, name);
                assert_eq!(read_reply(&mut client).await.status, 200, "{name}");
            }
        }
        assert_no_refusals(&fixture, name);
    }
}

/// Twin of `http_2_request_heads_…`, `an_evicted_stream_…`, `…_stuck_http_2_backend_…` and `memory_that_a_client_…`.
#[tokio::test]
async fn concurrent_streams_with_large_heads_bodies_and_trailers_are_all_served() {
    for (name, limit, protocol, count, frames, frame_bytes) in [
        ("a page's requests", MemoryKib(6_144), Http1, 128, 0, 0),
        ("the descriptors of a page's requests", Descriptors(152), Http1, 128, 0, 0),
        ("calls to a slow HTTP/2 backend", MemoryKib(7_168), H2, 64, 1, 100),
        ("many small messages", MemoryKib(2_048), H2, 16, 200, 50),
    ] {
        let backend = Backend::start("one").await;
        let fixture = proxy(limit, &backend.address, protocol).await;
        let (mut sender, mut responses) = (connect_http2(&fixture, 65_535).await, Vec::new());
        for _ in 0..count {
            let mut head = Request::post("http://a.example/sink").header("cookie", "c".repeat(3_000));
            for number in 0..16 {
                head = head.header(format!("x-{number}"), "v".repeat(40));
            }
            let (response, mut stream) = sender.send_request(head.body(()).unwrap(), frames == 0).unwrap();
            for _ in 0..frames {
                stream.send_data(vec![b'x'; frame_bytes].into(), false).unwrap();
            }
            if frames > 0 {
                let checksum = ("x-checksum".parse().unwrap(), "sum".parse().unwrap());
                stream.send_trailers(HeaderMap::from_iter([checksum])).unwrap();
            }
            responses.push(response);
        }
        until(|| backend.requests() == count).await;
        until_heavily_used(&fixture, limit, name).await;

        backend.gate.add_permits(count);
        for (body, _) in within(join_all(responses.into_iter().map(read_stream))).await {
            let echo: serde_json::Value = serde_json::from_slice(&body).unwrap();
            assert_eq!(echo["length"], frames * frame_bytes, "{name}");
            assert_eq!(echo["trailers"].is_string(), frames > 0, "{name}");
        }
        assert_no_refusals(&fixture, name);
    }
}

/// Twin of the incomplete HTTP/2 head in `memory_that_a_client_fills_is_taken_back_from_that_client`.
#[tokio::test]
async fn http_2_request_heads_that_arrive_in_parts_are_all_served() {
    let (backend, limit) = (Backend::start("one").await, MemoryKib(8_192));
    let fixture = proxy(limit, &backend.address, Http1).await;
    let [first, second] = large_head(&field_block("a.example", "/", 0));
    let mut clients = Vec::new();
    for _ in 0..18 {
        clients.push(connect(fixture.http).await);
        clients.last_mut().unwrap().write_all(&[preface(65_535), first.clone()].concat()).await.unwrap();
    }
    until_heavily_used(&fixture, limit, "heads").await;

    for client in &mut clients {
        client.write_all(&second).await.unwrap();
        while read_frame(client).await != DATA {}
    }
    until(|| fixture.metric("requests_total{code=\"2xx\"}") == 18).await;
    assert_no_refusals(&fixture, "heads");
}

/// Twin of `what_a_backend_makes_…`, `unread_heads_and_trailers_…` and `responses_that_a_backend_leaves_incomplete_…`.
#[tokio::test]
async fn responses_that_arrive_in_parts_or_are_read_late_reach_their_http_2_client() {
    let field = format!("X-Details: {}\r\n", "d".repeat(7_000));
    let text = |first: String, second: &str| [first.into_bytes(), second.into()];
    let head = text(format!("{CHUNKED}{field}"), "\r\n0\r\n\r\n");
    let trailers = text(format!("{CHUNKED}{field}\r\n7d0\r\n{}\r\n0\r\n{field}\r\n", "x".repeat(2_000)), "");
    let events = text(format!("{CHUNKED}\r\n{}", "a\r\ndata: 12\n\n\r\n".repeat(500)), "0\r\n\r\n");
    let messages = [frame(HEADERS, END_HEADERS, 1, &[0x88]), frame(DATA, 0, 1, &[0; 10]).repeat(2_000)].concat();
    let messages = [messages, frame(DATA, END_STREAM, 1, &[])];
    let download = text(format!("HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\n{}", "x".repeat(100_000)), "");
    for (name, limit, protocol, count, parts, body_bytes, has_trailers) in [
        ("a head in parts", MemoryKib(4_096), Http1, 22, head, 0, false),
        ("an HTTP/2 head in parts", MemoryKib(8_192), H2, 16, large_head(&[0x88]), 0, false),
        ("large heads and trailers", MemoryKib(5_120), Http1, 128, trailers, 2_000, true),
        ("small chunks", MemoryKib(512), Http1, 16, events, 5_000, false),
        ("small frames", MemoryKib(1_280), H2, 8, messages, 20_000, false),
        ("downloads", MemoryKib(2_560), Http1, 12, download, 100_000, false),
    ] {
        let (address, gate) = responding_in_parts(protocol, parts).await;
        let fixture = proxy(limit, &address, protocol).await;
        // The window is smaller than the bodies, so that they wait in the proxy.
        let (mut sender, mut responses) = (connect_http2(&fixture, 500).await, Vec::new());
        for _ in 0..count {
            responses.push(sender.send_request(Request::get("http://a.example/").body(()).unwrap(), true).unwrap().0);
        }
        until_heavily_used(&fixture, limit, name).await;

        gate.add_permits(count);
        for (body, trailers) in within(join_all(responses.into_iter().map(read_stream))).await {
            assert_eq!((body.len(), trailers.is_some()), (body_bytes, has_trailers), "{name}");
        }
        assert_no_refusals(&fixture, name);
    }
}

/// Twin of `a_flood_of_control_frames_closes_its_connection`.
#[tokio::test]
async fn window_updates_and_a_ping_for_every_frame_of_a_download_are_no_flood() {
    let response = format!("HTTP/1.1 200 OK\r\n\r\n{}", "x".repeat(1_000_000));
    let fixture = proxy(MemoryKib(1 << 20), &responding(response).await, Http1).await;
    let mut client = connect(fixture.http).await;
    let head = frame(HEADERS, END_STREAM | END_HEADERS, 1, &field_block("a.example", "/", 0));
    client.write_all(&[preface(1_000), head].concat()).await.unwrap();

    let updates = [0, 1].map(|stream| frame(WINDOW_UPDATE, 0, stream, &1_000_u32.to_be_bytes())).concat();
    for _ in 0..1_000 {
        while read_frame(&mut client).await != DATA {}
        client.write_all(&[frame(PING, 0, 0, &[0; 8]), updates.clone()].concat()).await.unwrap();
    }
    until(|| fixture.metric("requests_active") == 0).await;
    assert_no_refusals(&fixture, "a download");
}

/// Twin of `copies_for_a_stuck_mirror_give_way_to_requests`.
#[tokio::test]
async fn a_slow_mirror_gets_every_copy() {
    let (backend, slow, limit) = (Backend::start("one").await, Backend::start("mirror").await, Descriptors(152));
    let mut fixture = proxy(limit, &backend.address, Http1).await;
    fixture.serve("mirror", &[&slow.address], |_| {}).await;
    let target = Some(Template::text("/gate"));
    let mirror = Mirror { pool: pool_name("mirror"), host: None, target, fraction: None, without_body: false };
    fixture.serve("a.example", &[&backend.address], |forward| forward.options.mirrors = vec![mirror]).await;

    let mut client = connect(fixture.http).await;
    let post = format!("POST / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 1000\r\n\r\n{}", "x".repeat(1_000));
    for _ in 0..128 {
        assert_eq!(send(&mut client, &post).await.status, 200);
    }
    until(|| slow.requests() == 128).await;
    until_heavily_used(&fixture, limit, "copies").await;

    // A copy that the proxy has abandoned takes no permit.
    slow.gate.add_permits(128);
    until(|| slow.gate.available_permits() == 0).await;
    assert_no_refusals(&fixture, "copies");
}

/// Twin of `tunnels_of_the_heaviest_client_are_closed` and `what_the_kernel_holds_for_a_stalled_transfer_…`.
#[tokio::test]
async fn tunnels_and_slow_transfers_of_one_client_deliver_all_data() {
    let (download, ok) = (request("a.example", "/"), "HTTP/1.1 200 OK\r\nContent-Length: 300000\r\n\r\n");
    let upload = "POST / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 300000\r\n\r\n";
    for (name, limit, count, head, response, is_download, bytes) in [
        ("the descriptors of tunnels", Descriptors(160), 70, UPGRADE, SWITCHED, true, 100),
        ("the memory of tunnels", MemoryKib(2_048), 96, UPGRADE, SWITCHED, false, 100),
        ("downloads", MemoryKib(4_096), 8, &download, ok, true, 300_000),
        ("uploads", MemoryKib(3_584), 8, upload, "", false, 300_000),
        ("tunnels to slow clients", MemoryKib(4_096), 8, UPGRADE, SWITCHED, true, 300_000),
        ("tunnels to a slow backend", MemoryKib(2_304), 8, UPGRADE, SWITCHED, false, 300_000),
    ] {
        let socket = slow_socket(16 << 10);
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let backend = socket.listen(8).unwrap();
        let fixture = proxy(limit, &backend.local_addr().unwrap().to_string(), Http1).await;
        let mut transfers = Vec::new();
        for _ in 0..count {
            let mut client = slow_socket(16 << 10).connect(([127, 0, 0, 1], fixture.http).into()).await.unwrap();
            client.write_all(head.as_bytes()).await.unwrap();
            let (mut member, _) = within(backend.accept()).await.unwrap();
            within(read_head(&mut member)).await;
            if !response.is_empty() {
                member.write_all(response.as_bytes()).await.unwrap();
                within(read_head(&mut client)).await;
            }
            let (mut sender, receiver) = if is_download { (member, client) } else { (client, member) };
            // The task returns the socket to keep it open.
            let sending = tokio::spawn(async move { sender.write_all(&vec![b'x'; bytes]).await.map(|()| sender) });
            transfers.push((receiver, sending));
        }
        until_heavily_used(&fixture, limit, name).await;

        for (receiver, _) in &mut transfers {
            within(receiver.read_exact(&mut vec![0; bytes])).await.expect(name);
        }
        assert_no_refusals(&fixture, name);
    }
}

/// Twin of `a_closed_connection_counts_until_its_data_is_read_or_it_is_evicted`.
#[tokio::test]
async fn slow_clients_get_their_whole_responses_after_the_proxy_has_closed_their_connections() {
    let (body, limit) = ("x".repeat(14_000), MemoryKib(1_280));
    let address = responding(format!("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{body}")).await;
    let fixture = proxy(limit, &address, Http1).await;
    let mut clients = Vec::new();
    for _ in 0..40 {
        let mut client = slow_socket(2_048).connect(([127, 0, 0, 1], fixture.http).into()).await.unwrap();
        client.write_all(b"GET / HTTP/1.0\r\nHost: a.example\r\n\r\n").await.unwrap();
        within(client.readable()).await.unwrap();
        clients.push(client);
    }
    until(|| fixture.worker.proxy.connections.count() == 0).await;
    until_heavily_used(&fixture, limit, "closed connections").await;

    let read = async |mut client: TcpStream| {
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert!(response.ends_with(&body));
    };
    within(join_all(clients.into_iter().map(read))).await;
    assert_no_refusals(&fixture, "closed connections");
}

/// Twin of `a_client_or_namespace_that_holds_encoders_leaves_compression_to_others`.
#[tokio::test]
async fn all_responses_of_a_client_or_namespace_within_its_share_of_encoders_are_compressed() {
    // Of 32 MiB, the encoders of a client may use 3/16, and those of a namespace a quarter.
    for (name, share, count, addresses) in [("a client", 6_144, 12, 1), ("a namespace", 8_192, 16, 16)] {
        let parts = [format!("{CHUNKED}\r\n5\r\nfirst\r\n"), "0\r\n\r\n".to_owned()];
        let (address, gate) = responding_in_parts(Http1, parts).await;
        let mut fixture = proxy(MemoryKib(32_768), &address, Http1).await;
        fixture.listen_with(json!({"compression": {"encodings": ["gzip"], "types": ["*"], "minBytes": 1}})).await;
        let mut clients = Vec::new();
        for number in 0..count {
            let mut client = connect_from(1 + number % addresses, fixture.http).await;
            let head = "GET / HTTP/1.1\r\nHost: a.example\r\nAccept-Encoding: gzip\r\nConnection: close\r\n\r\n";
            client.write_all(head.as_bytes()).await.unwrap();
            assert!(within(read_head(&mut client)).await.to_lowercase().contains("content-encoding: gzip"), "{name}");
            clients.push(client);
        }
        until_heavily_used(&fixture, MemoryKib(share), name).await;

        gate.add_permits(clients.len());
        for mut client in clients {
            let mut body = Vec::new();
            within(client.read_to_end(&mut body)).await.unwrap();
            assert!(body.ends_with(b"\r\n0\r\n\r\n"), "{name}");
        }
        assert_no_refusals(&fixture, name);
    }
}

/// Twin of `the_target_and_what_a_route_adds_…`, `the_headers_of_a_policy_…` and `a_burst_of_requests_with_large_…`.
#[tokio::test]
async fn a_burst_of_sign_ins_with_long_targets_and_added_headers_is_served() {
    let (app, auth, limit) = (Backend::start("app").await, Backend::start("auth").await, MemoryKib(10_240));
    let mut fixture = proxy(limit, &app.address, Http1).await;
    fixture.serve("auth", &[&auth.address], |_| {}).await;
    let token = fixture.write_key(&json!([("x-token", Template::text("t".repeat(4_000)))]).to_string());
    let body = json!({
        "requestHeaders": token,
        "responseHeaders": [{"name": "content-security-policy", "value": Template::text("p".repeat(4_000))}],
        "external": {"pool": pool_name("auth"), "target": [{"text": "/gate"}], "secretHeaders": token},
    });
    let mut forward = forward_to("a.example");
    forward.options.computed_headers = vec![("x-original-uri".to_owned(), Template(vec![Piece::Target]))];
    let mut route = act(Action::Forward(forward));
    route.policies = vec![policy_name("p")];
    let edits = [policy("p", &body), fragment(&[fixture.http], "a.example", vec![("/", route)])];
    assert_eq!(fixture.commit(edits).await.not_live, []);

    // The proxy runs on this thread, so it finds all requests at once.
    let target = format!("/gate?SAMLRequest={}", "s".repeat(8_000));
    let mut clients = join_all((0..50).map(|_| connect(fixture.http))).await;
    for client in &clients {
        client.try_write(request("a.example", &target).as_bytes()).unwrap();
    }
    for (name, backend) in [("authentication", &auth), ("the application", &app)] {
        until(|| backend.requests() == 50).await;
        until_heavily_used(&fixture, limit, name).await;
        backend.gate.add_permits(50);
    }
    for client in &mut clients {
        let reply = read_reply(&mut tokio::io::BufReader::new(client)).await;
        assert_eq!(reply.upstream_header("x-original-uri"), [target.as_str()]);
    }
    assert_no_refusals(&fixture, "sign-ins");
}

/// Twin of `replacements_add_little_to_a_response`.
#[tokio::test]
async fn the_path_of_every_cookie_of_a_large_response_head_is_replaced() {
    let cookies = format!("Set-Cookie: a={}; path=/\r\n", "c".repeat(1_000)).repeat(50);
    let address = responding(format!("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n{cookies}\r\n")).await;
    let (mut fixture, path) = (Fixture::new().await, format!("/{}", "p".repeat(999)));
    let replace = Replace { from: "/".to_owned(), to: Template(vec![Piece::Target]) };
    let change = |forward: &mut ForwardAction| forward.options.cookie_path = Some(replace);
    fixture.serve("a.example", &[&address], change).await;

    let reply = get(fixture.http, "a.example", &path).await;
    assert_eq!(reply.headers.iter().filter(|(_, value)| value.ends_with(&path)).count(), 50);
}

#[tokio::test]
async fn the_copy_of_a_body_that_is_kept_for_an_http_2_backend_is_charged() {
    let backend = Backend::start("one").await;
    let fixture = proxy(MemoryKib(1 << 20), &backend.address, H2).await;
    let mut sender = connect_http2(&fixture, 65_535).await;
    let (response, mut stream) =
        sender.send_request(Request::post("http://a.example/grpc").body(()).unwrap(), false).unwrap();
    // A request and two HTTP/2 connections. The totals are exact, because data in transit is charged too.
    let fixed = (12 + 4 + 2 + 2 * 48) << 10;
    until(|| fixture.metric(MEMORY) == fixed).await;

    // Beyond 8 KiB, the copy counts for the quota of buffered requests instead.
    for charged in [5_000, 8 << 10] {
        stream.send_data(vec![b'x'; 5_000].into(), false).unwrap();
        until(|| fixture.metric(MEMORY) == fixed + charged).await;
    }
    stream.send_data(Bytes::new(), true).unwrap();
    within(read_stream(response)).await;
    until(|| fixture.metric(MEMORY) < fixed).await;
}
