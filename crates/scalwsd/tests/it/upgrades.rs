//! Tests the handshakes and tunnels of WebSocket and other upgrades.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::backend::{read_head, scripted};
use crate::client::{connect, read_reply, send, within};
use crate::fixture::Fixture;
use crate::telemetry::Log;

pub(crate) const UPGRADE_REQUEST: &str = "GET /ws HTTP/1.1\r\nHost: a.example\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
                   Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
pub(crate) const ACCEPT: &str = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
                      Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\nSec-WebSocket-Protocol: chat\r\n\r\n";

/// Starts a member that sends `response` and then echoes bytes in uppercase.
pub(crate) async fn member(response: &'static str) -> String {
    let script = move |_, mut stream: TcpStream| async move {
        let head = read_head(&mut stream).await;
        assert!(head.to_lowercase().contains("\r\nupgrade: websocket\r\n"), "{head}");
        stream.write_all(response.as_bytes()).await.unwrap();
        let mut bytes = [0; 1024];
        while let Ok(read @ 1..) = stream.read(&mut bytes).await {
            if stream.write_all(&bytes[..read].to_ascii_uppercase()).await.is_err() {
                return;
            }
        }
    };
    scripted(script).await.0
}

#[tokio::test]
async fn bytes_go_both_ways_after_the_handshake_and_are_logged() {
    let (mut fixture, mut log) = Log::fixture().await;
    fixture.serve("a.example", &[&member(ACCEPT).await], |_| {}).await;
    let mut stream = connect(fixture.http).await;
    let reply = send(&mut stream, UPGRADE_REQUEST).await;
    assert_eq!((reply.status, reply.header("sec-websocket-protocol")), (101, Some("chat")));
    assert_eq!((reply.header("upgrade"), reply.header("connection")), (Some("websocket"), Some("Upgrade")));
    // What looks like a smuggled head is only bytes here.
    for text in ["hello", "post / http/1.1\r\ncontent-length: 1\r\ntransfer-encoding: chunked\r\n\r\n"] {
        within(stream.write_all(text.as_bytes())).await.unwrap();
        let mut back = vec![0; text.len()];
        within(stream.read_exact(&mut back)).await.unwrap();
        assert_eq!(String::from_utf8(back).unwrap(), text.to_uppercase());
    }
    drop(stream);
    within(fixture.worker.proxy.connections.all_closed()).await;
    let line = log.next_json().await;
    assert!(line["bytes"].as_u64() > Some(0) && line["request_bytes"] == line["bytes"], "{line}");
}

#[tokio::test]
async fn another_protocol_is_tunneled_only_after_a_matching_101() {
    let mut fixture = Fixture::new().await;
    for (accepted, status) in [("spdy/3.1", 101), ("SPDY/2", 502), ("h2c", 502), ("SPDY/3.1, h2c", 502), ("", 502)] {
        let script = move |_, mut stream: TcpStream| async move {
            assert!(read_head(&mut stream).await.contains("\r\nUpgrade: SPDY/3.1, x\r\n"));
            stream.read_exact(&mut [0; 2]).await.unwrap();
            let response = format!("HTTP/1.1 101 OK\r\nUpgrade: {accepted}\r\n\r\n");
            stream.write_all(response.as_bytes()).await.unwrap();
            let (mut reading, mut writing) = stream.split();
            let _closed = tokio::io::copy(&mut reading, &mut writing).await;
        };
        fixture.serve("a.example", &[&scripted(script).await.0], |f| f.options.stream_request = false).await;
        let head = "POST / HTTP/1.1\r\nHost: a.example\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1, x\r\n";
        // Bytes that are sent early are not escaped like a request target.
        let (early, mut stream) = ("GET /<", connect(fixture.http).await);
        let reply = send(&mut stream, &format!("{head}Content-Length: 2\r\n\r\n{{}}{early}")).await;
        assert_eq!(reply.status, status, "{accepted}");
        if status == 101 {
            let mut back = vec![0; early.len()];
            within(stream.read_exact(&mut back)).await.unwrap();
            assert_eq!(back, early.as_bytes());
        }
    }
}

#[tokio::test]
async fn an_invalid_handshake_response_is_502() {
    let mut fixture = Fixture::new().await;
    let wrong = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: x\r\n\r\n";
    fixture.serve("a.example", &[&member(wrong).await], |_| {}).await;
    let reply = send(&mut connect(fixture.http).await, UPGRADE_REQUEST).await;
    assert_eq!(reply.status, 502);
}

#[tokio::test]
async fn a_declined_upgrade_is_a_normal_response() {
    let mut fixture = Fixture::new().await;
    let plain = "HTTP/1.1 426 Upgrade Required\r\nContent-Length: 2\r\n\r\nno";
    fixture.serve("a.example", &[&member(plain).await], |_| {}).await;
    let mut stream = connect(fixture.http).await;
    let reply = send(&mut stream, UPGRADE_REQUEST).await;
    assert_eq!((reply.status, reply.body.as_str()), (426, "no"));
    // Later requests on the connection are still validated.
    let smuggled = "POST / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n";
    assert_eq!(send(&mut stream, smuggled).await.status, 400);
}

#[tokio::test]
async fn an_unsolicited_101_is_502() {
    let mut fixture = Fixture::new().await;
    let script = |_, mut stream: TcpStream| async move {
        read_head(&mut stream).await;
        stream.write_all(ACCEPT.as_bytes()).await.unwrap();
        read_head(&mut stream).await;
    };
    fixture.serve("a.example", &[&scripted(script).await.0], |_| {}).await;
    let mut stream = connect(fixture.http).await;
    assert_eq!(send(&mut stream, "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n").await.status, 502);
}

#[tokio::test]
async fn an_idle_tunnel_is_closed() {
    let mut fixture = Fixture::new().await;
    fixture.serve("a.example", &[&member(ACCEPT).await], |f| f.timeouts.idle_ms = Some(50)).await;
    let mut stream = connect(fixture.http).await;
    within(stream.write_all(UPGRADE_REQUEST.as_bytes())).await.unwrap();
    assert_eq!(read_reply(&mut stream).await.status, 101);
    let mut rest = Vec::new();
    within(stream.read_to_end(&mut rest)).await.unwrap();
    assert_eq!(rest, b"");
}

#[tokio::test]
async fn the_log_says_that_an_evicted_tunnel_was_closed_by_the_proxy() {
    let (mut fixture, mut log) = Log::fixture().await;
    fixture.serve("a.example", &[&member(ACCEPT).await], |_| {}).await;
    let mut stream = connect(fixture.http).await;
    assert_eq!(send(&mut stream, UPGRADE_REQUEST).await.status, 101);

    // The memory of a charge that is gone cannot be evicted, so the tunnel is.
    let budget = &fixture.worker.proxy.budget;
    let mut memory = budget.accept([192, 0, 2, 1].into()).reserve(0);
    memory.resize(budget.limits().total.bytes);
    assert_eq!(
        log.next_json().await["why"],
        "the proxy closed the tunnel, because it is overloaded or stopping, or a session ended"
    );
}
