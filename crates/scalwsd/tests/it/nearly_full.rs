//! Tests that a nearly full proxy slows and refuses new work instead of ending established work.

use std::io::ErrorKind;
use std::time::Duration;

use scalwsd::budget::{Cost, Reservation};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::backend::{read_head, scripted};
use crate::client::{H2, Tls, connect, connect_from, get, send, until, within};
use crate::fixture::Fixture;
use crate::overload::{
    DATA, END_HEADERS, END_STREAM, HEADERS, MEMORY, MIB, evictions, field_block, frame, preface, read_frame, refusals,
    request,
};

const UPGRADE: &str = "Connection: upgrade\r\nUpgrade: tcp\r\n";

/// The request line and the further fields of a request that stays open.
type LongLived = (&'static str, &'static str);
const TUNNEL: LongLived = ("GET /tunnel", UPGRADE);
const KINDS: [LongLived; 4] = [
    TUNNEL,
    ("GET /events", ""),
    ("GET /download", ""),
    ("POST /upload", "Content-Length: 1048576\r\nExpect: 100-continue\r\n"),
];

/// Serves `a.example` and `b.example` from two Services, which end no response except that to `/`.
async fn two_sites(memory: u64, descriptors: u64) -> Fixture {
    let mut fixture = Fixture::with_limits(memory, descriptors).await;
    let (address, _) = scripted(|_, mut stream| async move {
        let response = match read_head(&mut stream).await.split(' ').nth(1) {
            Some("/tunnel") => format!("HTTP/1.1 101 OK\r\n{UPGRADE}\r\n"),
            Some("/events") => "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream; charset=utf-8\r\n\r\n".to_owned(),
            Some("/download") => "HTTP/1.1 200 OK\r\nContent-Length: 1048576\r\n\r\n".to_owned(),
            Some("/upload") => String::new(),
            _ => "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n".to_owned(),
        };
        let _closed = stream.write_all(response.as_bytes()).await;
        let _closed = stream.read_u8().await;
    })
    .await;
    for domain in ["a.example", "b.example"] {
        fixture.serve(domain, &[&address], |forward| forward.options.body_bytes = Some(0)).await;
    }
    fixture
}

/// Returns the connection from `127.0.0.{client}`, or `None` if it got 503 and was closed.
async fn open(fixture: &Fixture, client: u8, host: &str, (line, fields): LongLived) -> Option<TcpStream> {
    let mut stream = connect_from(client, fixture.http).await;
    stream.write_all(format!("{line} HTTP/1.1\r\nHost: {host}\r\n{fields}\r\n").as_bytes()).await.unwrap();
    let head = within(read_head(&mut stream)).await;
    if head.starts_with("HTTP/1.1 503") {
        assert!(head.to_lowercase().contains("connection: close"), "{head}");
        return None;
    }
    assert!(["100", "101", "200"].contains(&head.split(' ').nth(1).unwrap_or_default()), "{head}");
    Some(stream)
}

/// Opens connections to `a.example` until one is refused. `client` maps their number to a client.
async fn fill(fixture: &Fixture, kind: LongLived, client: fn(u8) -> u8) -> Vec<TcpStream> {
    let mut streams = Vec::new();
    for number in 1..=u8::MAX {
        let Some(stream) = open(fixture, client(number), "a.example", kind).await else { return streams };
        streams.push(stream);
    }
    panic!("none was refused: {kind:?}, {} evictions, {} bytes", evictions(fixture), fixture.metric(MEMORY));
}

/// Returns memory that cannot be evicted, so that few connections fill a budget with a realistic headroom.
fn other_traffic(fixture: &Fixture, bytes: u64) -> Reservation {
    fixture.worker.proxy.budget.accept([192, 0, 2, 1].into()).reserve(bytes)
}

fn is_open(stream: &TcpStream) -> bool {
    stream.try_read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

#[tokio::test]
async fn a_full_site_refuses_long_lived_requests_keeps_those_it_has_serves_short_ones_and_recovers() {
    let clients: [fn(u8) -> u8; 2] = [|number| number, |_| 1];
    for (kind, client) in KINDS.into_iter().flat_map(|kind| clients.map(|client| (kind, client))) {
        for (memory, descriptors) in [(64 * MIB, 1_000), (1024 * MIB, 200)] {
            let case = format!("{kind:?}, client {}, {descriptors} descriptors", client(2));
            let fixture = two_sites(memory, descriptors).await;
            let _others = other_traffic(&fixture, 28 * MIB);
            let mut streams = fill(&fixture, kind, client).await;
            assert!(streams.len() >= 70, "{case}: {}", streams.len());

            for number in 200..220 {
                streams.extend(open(&fixture, client(number), "a.example", kind).await);
                assert_eq!(get(fixture.http, "a.example", "/").await.status, 200, "{case}");
                until(|| fixture.worker.proxy.connections.count() <= streams.len() + 1).await;
            }
            assert!(refusals(&fixture, "nearly_full") >= 18, "{case}");
            assert_eq!(evictions(&fixture), 0, "{case}");
            assert!(streams.iter().all(is_open), "{case}");

            streams.truncate(streams.len() - 5);
            until(|| fixture.worker.proxy.connections.count() == streams.len()).await;
            assert!(open(&fixture, client(250), "a.example", kind).await.is_some(), "{case}");
        }
    }
}

#[tokio::test]
async fn a_full_proxy_admits_a_client_or_backend_below_its_share_at_the_expense_of_the_heaviest() {
    type Client = fn(u8) -> u8;
    let cases: [(&str, Client, Client, &str); 3] = [
        ("another client", |_| 2, |_| 1, "a.example"),
        ("another backend", |number| number, |number| 200 + number, "b.example"),
        ("another backend behind a load balancer", |_| 1, |_| 1, "b.example"),
    ];
    for (name, heavy_client, light_client, light_host) in cases {
        let fixture = two_sites(1024 * MIB, 200).await;
        let heavy = fill(&fixture, TUNNEL, heavy_client).await;

        let mut light = Vec::new();
        for number in 0..30 {
            light.push(open(&fixture, light_client(number), light_host, TUNNEL).await.expect(name));
        }
        let has_made_room = async || heavy.iter().filter(|stream| !is_open(stream)).count() >= 20;
        testkit::until_async(Duration::from_secs(20), name, has_made_room).await;
        assert!(light.iter().all(is_open), "{name}");
    }
}

#[tokio::test]
async fn a_burst_of_short_requests_loses_keep_alive_and_ends_no_tunnel() {
    for is_http2 in [false, true] {
        let fixture = two_sites(1024 * MIB, 400).await;
        let tunnels = fill(&fixture, TUNNEL, |number| number).await;

        // 21 descriptors are left.
        let (mut http1, mut http2) = (Vec::new(), Vec::new());
        for client in 170..250 {
            let mut stream = connect_from(client, fixture.http).await;
            if is_http2 {
                let mut connection = H2::over(stream).await;
                assert_eq!(connection.get("http://a.example/").await.status, 200);
                http2.push(connection);
            } else {
                let reply = send(&mut stream, &request("a.example", "/")).await;
                assert_eq!(reply.status, 200);
                http1.extend(reply.header("connection").is_none().then_some(stream));
            }
        }
        assert_eq!(refusals(&fixture, "descriptors"), 0, "HTTP/2: {is_http2}");
        assert!(tunnels.iter().all(is_open));

        let other_site = send(&mut connect(fixture.http).await, &request("b.example", "/")).await;
        assert_eq!(other_site.header("connection"), None);
    }
}

const UNFINISHED_HEAD: &[u8] = b"GET / HT";

#[tokio::test]
async fn a_burst_of_unfinished_heads_ends_no_tunnel_and_another_site_is_served() {
    type Client = fn(u8) -> u8;
    let cases: [(&str, Client, Client); 3] = [
        ("one client", |number| number, |_| 250),
        ("many clients", |number| number, |number| 100 + number),
        ("a load balancer", |_| 1, |_| 1),
    ];
    for (name, tunnel_client, burst_client) in cases {
        for (memory, descriptors) in [(32 * MIB, 1_000), (1024 * MIB, 200)] {
            let case = format!("{name}, {descriptors} descriptors");
            let fixture = two_sites(memory, descriptors).await;
            let _others = other_traffic(&fixture, 12 * MIB);
            let tunnels = fill(&fixture, TUNNEL, tunnel_client).await;

            // These take more than twice what is left.
            let head = [UNFINISHED_HEAD, &[b'T'; 8_000]].concat();
            let mut burst = Vec::new();
            for client in (0..150).map(burst_client) {
                burst.push(connect_from(client, fixture.http).await);
                let _evicted = burst.last_mut().unwrap().write_all(&head).await;
            }
            assert_eq!(get(fixture.http, "b.example", "/").await.status, 200, "{case}");
            assert!(refusals(&fixture, "idle") >= 50, "{case}");
            assert_eq!(evictions(&fixture), refusals(&fixture, "idle"), "{case}");
            assert!(tunnels.iter().all(is_open), "{case}");

            drop(burst);
            until(|| fixture.worker.proxy.connections.count() == tunnels.len()).await;
        }
    }
}

#[tokio::test]
async fn unfinished_second_heads_end_no_tunnel() {
    let fixture = two_sites(32 * MIB, 1_000).await;
    let _others = other_traffic(&fixture, 12 * MIB);
    let tunnels = fill(&fixture, TUNNEL, |number| number).await;

    let mut burst = Vec::new();
    for client in 200..230 {
        burst.push(connect_from(client, fixture.http).await);
        assert_eq!(send(burst.last_mut().unwrap(), &request("b.example", "/")).await.status, 200);
    }
    let head = [UNFINISHED_HEAD, &[b'T'; 30_000]].concat();
    for stream in &mut burst {
        let _evicted = stream.write_all(&head).await;
    }
    until(|| evictions(&fixture) >= 10).await;
    assert_eq!(evictions(&fixture), refusals(&fixture, "idle"));
    assert!(tunnels.iter().all(is_open));
}

#[tokio::test]
async fn slow_heads_for_another_site_are_served_when_tunnels_fill_the_whole_budget() {
    let fixture = two_sites(1024 * MIB, 400).await;
    let tunnels = fill(&fixture, TUNNEL, |number| number).await;
    until(|| fixture.worker.proxy.connections.count() == tunnels.len()).await;
    let budget = &fixture.worker.proxy.budget;
    let left = budget.limits().total.descriptors - 2 * tunnels.len() as u64;
    let _others = budget.pin(Cost { bytes: 0, descriptors: left });

    // Five are 1/64 of the 350 descriptors for traffic.
    let mut slow = Vec::new();
    for _ in 0..5 {
        slow.push(connect_from(250, fixture.http).await);
        slow.last_mut().unwrap().write_all(UNFINISHED_HEAD).await.unwrap();
    }
    until(|| refusals(&fixture, "descriptors") > 0).await;
    for stream in &mut slow {
        assert_eq!(send(stream, "TP/1.1\r\nHost: b.example\r\n\r\n").await.status, 200);
    }
}

#[tokio::test]
async fn refused_http_2_clients_that_ignore_goaway_end_no_tunnel() {
    let fixture = two_sites(64 * MIB, 1_000).await;
    let _others = other_traffic(&fixture, 28 * MIB);
    let tunnels = fill(&fixture, TUNNEL, |number| number).await;

    // These take twice the 2 MiB that are left.
    let events = frame(HEADERS, END_STREAM | END_HEADERS, 1, &field_block("a.example", "/events", 0));
    let mut refused = Vec::new();
    for client in 170..250 {
        let mut stream = connect_from(client, fixture.http).await;
        stream.write_all(&[preface(65_535), events.clone()].concat()).await.unwrap();
        while read_frame(&mut stream).await != DATA {}
        refused.push(stream);
    }
    assert_eq!((refusals(&fixture, "nearly_full"), refusals(&fixture, "memory")), (81, 0));
    assert!(tunnels.iter().all(is_open));
}

#[tokio::test]
async fn stalled_handshakes_that_hold_every_turn_fail_no_other() {
    let fixture = two_sites(64 * MIB, 10_000).await;
    let _others = other_traffic(&fixture, 30 * MIB + 1);

    // One client has ten turns.
    let mut stalled = Vec::new();
    for _ in 0..20 {
        stalled.push(connect(fixture.https).await);
        stalled.last_mut().unwrap().write_all(b"\x16\x03\x01").await.unwrap();
    }
    until(|| fixture.metric(MEMORY) >= 30 * MIB + (20 * 4 + 10 * 24) * 1024).await;

    Tls::default().connect(fixture.https, Some("a.example")).await.unwrap();
    assert!(stalled.iter().all(is_open));
}
