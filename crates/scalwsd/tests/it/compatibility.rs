//! Tests unusual traffic that works behind nginx.

use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::backend::{Backend, read_head, responding, scripted};
use crate::client::{H2, connect, get, raw, read_reply, send};
use crate::fixture::Fixture;

const GET: &str = "GET / HTTP/1.1\r\nHost: a.example\r\nConnection: close\r\n";

/// Starts a backend that returns the request head as the body, after `head`.
async fn returning_the_request(head: &'static str) -> String {
    let script = move |_, mut stream: TcpStream| async move {
        let request = read_head(&mut stream).await;
        let response = format!("{head}Connection: close\r\nContent-Length: {}\r\n\r\n{request}", request.len());
        stream.write_all(response.as_bytes()).await.unwrap();
    };
    scripted(script).await.0
}

#[tokio::test]
async fn header_case_and_the_reason_phrase_are_kept_between_http_1_peers() {
    let mut fixture = Fixture::new().await;
    let member = returning_the_request("HTTP/1.1 409 Version exists\r\nETag: 1\r\n").await;
    // With retries, the proxy sends a copy of the request.
    for retries in [0, 2] {
        fixture.serve("a.example", &[&member], |forward| forward.retries = retries).await;
        let text = raw(fixture.http, format!("{GET}SOAPAction: a\r\n\r\n").as_bytes()).await;
        for part in ["HTTP/1.1 409 Version exists\r\n", "\r\nETag: 1\r\n", "\r\nSOAPAction: a\r\n"] {
            assert!(text.contains(part), "{text}");
        }
    }
}

#[tokio::test]
async fn headers_are_limited_by_size_in_both_directions() {
    let mut fixture = Fixture::new().await;
    let fields = |count: usize| (0..count).map(|number| format!("x-{number}: 1\r\n")).collect::<String>();
    let member = responding(format!("HTTP/1.1 204 No Content\r\nConnection: close\r\n{}\r\n", fields(1_000))).await;
    fixture.serve("a.example", &[&member], |_| {}).await;
    let large = format!("Cookie: {}\r\n", "x".repeat(70_000));
    for (limit, lines, status) in [
        (None, fields(1_000), 204),
        (None, large.clone(), 431),
        (Some(100_000), large, 204),
        (Some(1_024), fields(200), 431),
        (Some(512 << 10), fields(30_000), 431),
    ] {
        fixture.listen_with(limit.map_or(json!({}), |limit| json!({"clients": {"headBytes": limit}}))).await;
        let (mut reading, mut writing) = connect(fixture.http).await.into_split();
        let _rejected = writing.write_all(format!("{GET}{lines}\r\n").as_bytes()).await;
        let reply = read_reply(&mut reading).await;
        assert_eq!((reply.status, reply.header("x-999").is_some()), (status, status == 204), "{limit:?}");
    }
}

#[tokio::test]
async fn odd_response_headers_are_repaired_or_dropped() {
    let mut fixture = Fixture::new().await;
    let odd = "X-Meta-a/b: 1\r\nX-A : 1\r\nX-B: 1\r\n 2\r\nX-Accel-Redirect: /internal\r\nContent-Length : 2, 2";
    let member = responding(format!("HTTP/1.1 200 OK\r\nConnection: close\r\n{odd}\r\n\r\nok")).await;
    fixture.serve("a.example", &[&member], |_| {}).await;
    let http2 = H2::over(connect(fixture.http).await).await.get("http://a.example/").await;
    for reply in [get(fixture.http, "a.example", "/").await, http2] {
        let fields = ["x-meta-a/b", "x-a", "x-b", "x-accel-redirect", "content-length"].map(|name| reply.header(name));
        assert_eq!((fields, reply.body.as_str()), ([None, Some("1"), Some("1 2"), None, Some("2")], "ok"));
    }
}

#[tokio::test]
async fn a_response_with_another_transfer_coding_is_502() {
    let mut fixture = Fixture::new().await;
    for coding in ["gzip", "gzip, chunked", "chunked\r\nTransfer-Encoding: chunked"] {
        let response = format!("HTTP/1.1 200 OK\r\nTransfer-Encoding: {coding}\r\n\r\n1\r\nx\r\n0\r\n\r\n");
        fixture.serve("a.example", &[&responding(response).await], |_| {}).await;
        assert_eq!(get(fixture.http, "a.example", "/").await.status, 502, "{coding}");
    }
}

#[tokio::test]
async fn every_visible_byte_in_a_query_reaches_the_backend() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let mut stream = connect(fixture.http).await;
    // A declined upgrade does not affect later requests.
    send(&mut stream, "GET / HTTP/1.1\r\nHost: a.example\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n").await;
    for byte in (b'!'..=0xff).filter(|byte| ![b'#', 0x7f].contains(byte)) {
        stream.write_all(&[b"GET /?a", &[byte][..], b"z HTTP/1.1\r\nHost: a.example\r\n\r\n"].concat()).await.unwrap();
        let echo = read_reply(&mut stream).await.echo();
        let target: Vec<u8> = percent_encoding::percent_decode_str(echo["target"].as_str().unwrap()).collect();
        assert_eq!(target, [b'/', b'?', b'a', byte, b'z']);
    }
}

#[tokio::test]
async fn an_empty_body_gets_100_continue_in_order() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let put = |host| format!("PUT / HTTP/1.1\r\nHost: {host}\r\nExpect: 100-continue\r\nContent-Length: 0\r\n\r\n");
    let mut stream = connect(fixture.http).await;
    stream.write_all([put("a.example"), put("unknown"), put("a.example")].concat().as_bytes()).await.unwrap();
    for status in [100, 200, 100, 404, 100, 200] {
        assert_eq!(read_reply(&mut stream).await.status, status);
    }
}

#[tokio::test]
async fn load_balancers_can_probe_any_unclaimed_host_until_the_drain() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    assert_eq!(get(fixture.http, "a.example", "/healthz").await.echo()["target"], "/healthz");
    assert_eq!(get(fixture.http, "10.0.0.4", "/").await.status, 404);
    for has_catch_all in [false, true] {
        if has_catch_all {
            fixture.serve("*", &[], |_| {}).await;
        }
        assert_eq!(get(fixture.http, "10.0.0.4", "/healthz").await.status, 200);
        assert!(raw(fixture.http, b"GET /healthz HTTP/1.0\r\n\r\n").await.starts_with("HTTP/1.0 200"));
    }
    let (probe, mut stream) = ("GET /healthz HTTP/1.1\r\nHost: 10.0.0.4\r\n\r\n", connect(fixture.http).await);
    assert_eq!(send(&mut stream, probe).await.status, 200);
    fixture.worker.loader.drain().await;
    assert_eq!(send(&mut stream, probe).await.status, 503);
}
