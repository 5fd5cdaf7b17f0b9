//! Tests that variables keep the proxy within its budget, wherever they expand.

use std::time::Duration;

use config::{Action, ForwardAction, Mirror, Piece, Template, UpstreamProtocol, UrlTemplate};
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::{TcpSocket, TcpStream};

use crate::backend::{read_head, responding, scripted};
use crate::client::{Reply, connect_from, read_reply, send, until};
use crate::fixture::{Fixture, act, fragment, pool, pool_name};
use crate::overload::{END_HEADERS, END_STREAM, HEADERS, MEMORY, MIB, evictions, field_block, frame, preface, request};
use crate::request_memory::{serve_with_policy, stalling};

/// The memory limit of the process, half of which is for traffic.
const LIMIT: u64 = 48 * MIB;
const VALUE_BYTES: usize = 8_000;
const OK: &str = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";

/// Expands to 480 kB.
fn wide() -> Template {
    Template(vec![Piece::Header("a".to_owned()); 60])
}

fn wide_response_headers(count: usize) -> Value {
    (0..count).map(|number| json!({"name": format!("x-{number}"), "value": wide()})).collect()
}

fn wide_request() -> String {
    format!("GET / HTTP/1.1\r\nHost: a.example\r\nA: {}\r\n\r\n", "a".repeat(VALUE_BYTES))
}

fn peak_resident_bytes() -> i64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")).unwrap();
    kib.parse::<i64>().unwrap() * 1024
}

/// Sends 200 requests at once and reads no response. The proxy must stay within its limit, serve another host, and
/// free all memory afterwards.
async fn withstand_burst(fixture: &mut Fixture) {
    fixture.serve("light.example", &[&responding(OK.to_owned()).await], |_| {}).await;
    let clients = join_all((0..200).map(|_| connect_from(2, fixture.http))).await;
    until(|| fixture.worker.proxy.connections.count() == clients.len()).await;
    let before = process::usage::resident_bytes().unwrap();

    // The proxy runs on this thread, so it finds all requests at once.
    for client in &clients {
        client.try_write(wide_request().as_bytes()).unwrap();
    }
    let mut light = connect_from(1, fixture.http).await;
    assert_eq!(send(&mut light, &request("light.example", "/")).await.status, 200);
    let grown = peak_resident_bytes() - before;
    assert!(grown < LIMIT.cast_signed(), "{grown}");

    drop((clients, light));
    until(|| fixture.worker.proxy.connections.count() == 0).await;
}

/// Starts a proxy with this policy, whose backend and authentication service never respond.
async fn with_policy(body: impl FnOnce(&mut Fixture) -> Value) -> Fixture {
    let mut fixture = Fixture::with_limits(LIMIT, 2_000).await;
    let body = body(&mut fixture);
    serve_with_policy(&mut fixture, &stalling("").await, &stalling("").await, &body).await;
    fixture
}

fn external(fixture: &mut Fixture) -> Value {
    let headers = fixture.write_key(&json!([("x-wide", wide())]).to_string());
    json!({"pool": pool_name("auth"), "target": [{"text": "/"}], "secretHeaders": headers})
}

async fn fetch(fixture: &Fixture) -> Reply {
    let mut client = BufReader::new(connect_from(1, fixture.http).await);
    client.write_all(wide_request().as_bytes()).await.unwrap();
    read_reply(&mut client).await
}

#[tokio::test]
async fn requests_beyond_the_matching_budget_get_400_without_their_headers() {
    let mut fixture = with_policy(|_| json!({"responseHeaders": wide_response_headers(4)})).await;
    withstand_burst(&mut fixture).await;
    assert_eq!(evictions(&fixture), 0);

    let reply = fetch(&fixture).await;
    assert_eq!((reply.status, reply.header("x-0")), (400, None));
}

#[tokio::test]
async fn a_burst_with_large_response_headers_stays_within_the_limit() {
    withstand_burst(&mut with_policy(|_| json!({"responseHeaders": wide_response_headers(1)})).await).await;
}

#[tokio::test]
async fn an_error_of_the_proxy_has_expanded_headers_of_up_to_64_kib() {
    for (repeats, expected) in [(8, Some(8 * VALUE_BYTES)), (9, None)] {
        let headers = json!([{"name": "x-0", "value": wide().0[..repeats]}]);
        let fixture = with_policy(|_| json!({"responseHeaders": headers, "rules": [{"status": 403}]})).await;
        let reply = fetch(&fixture).await;
        assert_eq!((reply.status, reply.header("x-0").map(str::len)), (403, expected));
    }
}

#[tokio::test]
async fn the_response_of_a_backend_has_all_expanded_headers_whatever_its_status() {
    for status in [200, 400, 503] {
        let mut fixture = Fixture::with_limits(LIMIT, 2_000).await;
        let app = responding(OK.replace("200", &status.to_string())).await;
        serve_with_policy(&mut fixture, &app, &app, &json!({"responseHeaders": wide_response_headers(3)})).await;
        let reply = fetch(&fixture).await;
        assert_eq!((reply.status, reply.header("x-2").map(str::len)), (status, Some(60 * VALUE_BYTES)));
    }
}

/// Also checks that the whole location is sent once the burst is over.
async fn withstand_burst_of_redirects(fixture: &mut Fixture) {
    withstand_burst(fixture).await;
    until(|| fixture.metric(MEMORY) < MIB).await;
    let reply = fetch(fixture).await;
    assert_eq!((reply.status, reply.header("location").map(str::len)), (302, Some(1 + 60 * VALUE_BYTES)));
}

#[tokio::test]
async fn a_burst_of_redirects_by_a_rule_stays_within_the_limit() {
    let mut fixture = with_policy(|_| json!({"rules": [{"status": 302, "location": {"target": wide()}}]})).await;
    withstand_burst_of_redirects(&mut fixture).await;
}

#[tokio::test]
async fn a_burst_of_redirects_by_a_route_stays_within_the_limit() {
    let mut fixture = with_policy(|_| json!({})).await;
    let url = UrlTemplate { origin: Template::default(), target: wide() };
    let route = act(Action::RedirectTo { status: 302, url });
    fixture.commit([fragment(&[fixture.http], "a.example", vec![("/", route)])]).await;
    withstand_burst_of_redirects(&mut fixture).await;
}

#[tokio::test]
async fn a_burst_of_requests_for_authentication_stays_within_the_limit() {
    withstand_burst(&mut with_policy(|fixture| json!({"external": external(fixture)})).await).await;
}

#[tokio::test]
async fn a_burst_of_calls_to_a_grpc_service_stays_within_the_limit() {
    let mut fixture = with_policy(|fixture| {
        let mut external = external(fixture);
        external["extAuthz"] = json!({"grpc": true});
        json!({"external": external})
    })
    .await;
    fixture.commit([pool("auth", UpstreamProtocol::H2)]).await;
    withstand_burst(&mut fixture).await;
}

#[tokio::test]
async fn a_burst_of_mirrored_requests_stays_within_the_limit() {
    let mut fixture = Fixture::with_limits(LIMIT, 2_000).await;
    fixture.serve("mirror", &[&stalling("").await], |_| {}).await;
    let mirror = Mirror { pool: pool_name("mirror"), host: None, target: None, fraction: None, without_body: false };
    let change = |forward: &mut ForwardAction| {
        forward.options.computed_headers = vec![("x-wide".to_owned(), wide())];
        forward.options.mirrors = vec![mirror];
    };
    fixture.serve("a.example", &[&stalling("").await], change).await;
    withstand_burst(&mut fixture).await;
}

async fn until_charged(fixture: &Fixture, bytes: u64) {
    testkit::until_async(Duration::from_secs(20), "the head is charged", async || fixture.metric(MEMORY) >= bytes)
        .await;
}

async fn connect_with_small_buffer(fixture: &Fixture) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(2_048).unwrap();
    socket.connect(([127, 0, 0, 1], fixture.http).into()).await.unwrap()
}

#[tokio::test]
async fn a_response_head_is_charged_while_its_client_does_not_read() {
    let upgrade = "Connection: upgrade\r\nUpgrade: tcp\r\n\r\n";
    let switched = "HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: tcp\r\n\r\n";
    // A literal field `a`, whose length of 8,000 is encoded as in RFC 7541 section 5.1.
    let field = [&[0, 1, b'a', 0x7f, 0xc1, 0x3d][..], &[b'a'; VALUE_BYTES]].concat();
    let head = frame(HEADERS, END_STREAM | END_HEADERS, 1, &[field_block("a.example", "/", 0), field].concat());

    for (bytes, response) in [
        (wide_request().into_bytes(), OK),
        (wide_request().replace("\r\n\r\n", &format!("\r\n{upgrade}")).into_bytes(), switched),
        ([preface(65_535), head].concat(), OK),
    ] {
        let mut fixture = Fixture::new().await;
        let app = stalling(response).await;
        serve_with_policy(&mut fixture, &app, &app, &json!({"responseHeaders": wide_response_headers(3)})).await;
        let mut client = connect_with_small_buffer(&fixture).await;
        client.write_all(&bytes).await.unwrap();

        until(|| rustix::io::ioctl_fionread(&client).unwrap() > 500).await;
        until_charged(&fixture, 1_440_000).await;
    }
}

#[tokio::test]
async fn a_request_head_is_charged_while_a_backend_responds_without_reading_it() {
    let (address, _) = scripted(|_, mut stream| async move {
        stream.readable().await.unwrap();
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\nstart").await.unwrap();
        std::future::pending::<()>().await;
    })
    .await;
    let mut fixture = Fixture::new().await;
    let computed = (0..3).map(|number| (format!("x-{number}"), wide())).collect();
    fixture.serve("a.example", &[&address], |forward| forward.options.computed_headers = computed).await;

    let mut client = connect_from(1, fixture.http).await;
    // The proxy accepts an early response only for a request with a body.
    let upload = wide_request().replace("\r\n\r\n", "\r\nContent-Length: 1\r\n\r\nx");
    client.write_all(upload.as_bytes()).await.unwrap();
    assert!(read_head(&mut client).await.starts_with("HTTP/1.1 200"));
    until_charged(&fixture, 1_440_000).await;
}
