//! Tests graceful shutdown and handover to another worker.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::backend::Backend;
use crate::client::{H2, connect, get, read_reply, send, until, within};
use crate::fixture::Fixture;

const GET: &str = "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n";

#[tokio::test]
async fn a_drain_completes_in_flight_requests() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let mut busy = connect(fixture.http).await;
    within(busy.write_all(b"GET /gate HTTP/1.1\r\nHost: a.example\r\n\r\n")).await.unwrap();
    let mut h2 = H2::over(connect(fixture.http).await).await;
    assert_eq!(h2.get("http://a.example/").await.status, 200);
    let mut idle = connect(fixture.http).await;
    assert_eq!(send(&mut idle, GET).await.status, 200);
    until(|| backend.requests() == 3).await;
    let mut silent = connect(fixture.http).await;
    until(|| fixture.worker.proxy.connections.count() == 4).await;

    let proxy = std::sync::Arc::clone(&fixture.worker.proxy);
    let draining = tokio::spawn(async move { fixture.worker.drain(Duration::from_secs(20)).await });
    let mut rest = Vec::new();
    within(idle.read_to_end(&mut rest)).await.unwrap();
    within(silent.read_to_end(&mut rest)).await.unwrap();
    assert_eq!(rest, b"");
    until(|| h2.is_closed()).await;
    until(|| proxy.connections.count() == 1).await;
    backend.gate.add_permits(1);
    let reply = read_reply(&mut busy).await;
    assert_eq!((reply.status, reply.header("connection")), (200, Some("close")));
    assert!(within(draining).await.unwrap(), "all connections closed before the timeout");
}

#[tokio::test]
async fn a_keep_alive_request_during_a_drain_gets_connection_close() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let mut kept = connect(fixture.http).await;
    assert_eq!(send(&mut kept, GET).await.status, 200);
    let proxy = std::sync::Arc::clone(&fixture.worker.proxy);
    // After this call, all connections have the stop signal.
    fixture.worker.loader.drain().await;
    let reply = send(&mut kept, GET).await;
    assert_eq!(
        (reply.status, reply.header("connection")),
        (200, Some("close")),
        "it was sent before the end was known"
    );
    let mut rest = Vec::new();
    within(kept.read_to_end(&mut rest)).await.unwrap();
    assert_eq!(rest, b"");
    until(|| proxy.connections.count() == 0).await;
}

#[tokio::test]
async fn a_drain_times_out() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let mut busy = connect(fixture.http).await;
    within(busy.write_all(b"GET /hang HTTP/1.1\r\nHost: a.example\r\n\r\n")).await.unwrap();
    until(|| backend.requests() == 1).await;
    assert!(!within(fixture.worker.drain(Duration::from_millis(50))).await);
}

#[tokio::test]
async fn a_draining_proxy_is_not_ready_and_accepts_nothing() {
    let mut fixture = Fixture::new().await;
    fixture.serve("a.example", &[], |_| {}).await;
    assert!(fixture.worker.loader.is_ready());
    fixture.worker.loader.drain().await;
    assert!(!fixture.worker.loader.is_ready());
    // The keeper's socket is still open, so the connection waits for another worker.
    let mut stream = TcpStream::connect(("127.0.0.1", fixture.http)).await.unwrap();
    stream.write_all(GET.as_bytes()).await.unwrap();
    let other = fixture.another_worker().await;
    assert_eq!(read_reply(&mut stream).await.status, 503, "the other worker serves it");
    other.loader.drain().await;
}

#[tokio::test]
async fn another_worker_serves_what_was_accepted() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let other = fixture.another_worker().await;
    assert_eq!(other.loader.config().root, fixture.worker.loader.config().root);
    assert_ne!(other.loader.config().start, fixture.worker.loader.config().start);
    fixture.worker.loader.drain().await;
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 503, "the member set was not journaled");
}

#[tokio::test]
async fn another_worker_has_the_member_sets_of_the_volume_up_to_a_torn_end() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[], |_| {}).await;
    let name: std::sync::Arc<str> = crate::fixture::set_name("a.example").to_name().as_str().into();
    let set = proxy_api::members::MemberSet::new(&name, vec![backend.address.as_str().into()]);
    let mut lines = Vec::new();
    proxy_api::Record::Journal { id: "m".to_owned() }.encode_into(&mut lines);
    set.record(&name).encode_into(&mut lines);
    lines.extend_from_slice(br#"{"set":{"name":"torn"#);
    std::fs::write(fixture.dir.path().join(proxy_api::MEMBERS_FILE), lines).unwrap();
    let other = fixture.another_worker().await;
    fixture.worker.loader.drain().await;
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 200);
    assert_eq!(other.members.get(&name).unwrap().digest, set.digest);
}
