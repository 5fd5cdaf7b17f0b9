//! Tests TLS passthrough.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use config::{HostTls, Kind, PolicyName, ResourceId, UpstreamProtocol};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::backend::scripted;
use crate::client::{Tls, connect, send, until, within};
use crate::fixture::{Edit, Fixture, host, pool, pool_name, raw};
use crate::telemetry::Log;

/// Passes `p.example` through to a member that echoes after EOF. Returns its connection counter.
async fn pass(fixture: &mut Fixture, policies: Vec<PolicyName>) -> Arc<AtomicUsize> {
    let (address, connections) = scripted(|_, mut stream| async move {
        let mut got = Vec::new();
        stream.read_to_end(&mut got).await.unwrap();
        stream.write_all(&got).await.unwrap();
    })
    .await;
    fixture.members("p", &[&address]);
    let tls = HostTls::Passthrough { pool: pool_name("p"), policies };
    fixture.commit([pool("p", UpstreamProtocol::Raw), host(fixture.https, "p.example", Some(tls))]).await;
    connections
}

/// Returns a ClientHello for `p.example` in records of at most `size` bytes (RFC 8446 section 5.1).
fn hello(size: usize) -> Vec<u8> {
    let client = rustls::ClientConnection::new(Arc::new(Tls::default().config()), "P.example".try_into().unwrap());
    let mut record = Vec::new();
    client.unwrap().write_tls(&mut record).unwrap();
    record[5..]
        .chunks(size)
        .flat_map(|part| [&record[..3], &(part.len() as u16).to_be_bytes(), part].concat())
        .collect()
}

async fn finish(mut stream: TcpStream, last: &[u8]) -> Vec<u8> {
    stream.write_all(last).await.unwrap();
    stream.shutdown().await.unwrap();
    let mut got = Vec::new();
    within(stream.read_to_end(&mut got)).await.unwrap();
    got
}

#[tokio::test]
async fn passthrough_relays_a_fragmented_hello_and_half_close() {
    let (mut fixture, mut log) = Log::fixture().await;
    pass(&mut fixture, Vec::new()).await;
    for (record, segment) in [(9999, 9999), (9999, 3), (40, 9999), (1, 7)] {
        let mut stream = connect(fixture.https).await;
        let sent = [hello(record), b"and what follows at once".to_vec()].concat();
        for piece in sent.chunks(segment) {
            stream.write_all(piece).await.unwrap();
            tokio::task::yield_now().await;
        }
        assert_eq!(finish(stream, b"").await, sent, "records of {record}, segments of {segment}");
        let line = log.next_json().await;
        let logged = ["protocol", "host", "status", "bytes", "request_bytes"].map(|field| &line[field]);
        assert_eq!(json!(logged), json!(["TLS", "p.example", 200, sent.len(), sent.len()]));
    }
}

#[tokio::test]
async fn ip_lists_use_the_proxy_protocol_address_and_fail_closed() {
    let mut fixture = Fixture::new().await;
    let name = PolicyName { namespace: "t".to_owned(), name: "p".to_owned(), variant: String::new() };
    let id = ResourceId { kind: Kind::Policy, name: name.to_name() };
    let connections = pass(&mut fixture, vec![name]).await;
    fixture.listen_with(json!({"proxyProtocol": ["127.0.0.1"]})).await;
    fixture.commit([raw(id.clone(), None, r#"{"allow":["1.1.1.1/32"]}"#)]).await;
    let (port, hello) = (fixture.https, hello(9999));
    let passes = async |client: &str| {
        let header = format!("PROXY TCP4 {client} 2.2.2.2 9 443\r\n");
        finish(connect(port).await, &[header.as_bytes(), &hello].concat()).await == hello
    };
    assert_eq!([passes("1.1.1.1").await, passes("6.6.6.6").await], [true, false]);
    let keys = json!({"remote": {"pool": pool_name("p"), "host": "id.example", "target": "/"}});
    let rule = json!({"when": [{"test": {"method": ["PUT"]}}], "status": 403});
    for body in [json!({"rules": [rule]}), json!({"jwt": {"issuer": "a", "audiences": ["a"], "keys": keys}})] {
        assert_eq!(fixture.commit([raw(id.clone(), None, &body.to_string())]).await.not_live, []);
        assert!(!passes("1.1.1.1").await, "{body} was skipped");
    }
    fixture.commit([Edit::Remove(id)]).await;
    assert!(!passes("1.1.1.1").await, "a policy that is gone was skipped");
    assert_eq!(connections.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_request_for_the_host_on_a_terminated_connection_is_misdirected() {
    let mut fixture = Fixture::new().await;
    pass(&mut fixture, Vec::new()).await;
    let mut stream = Tls::default().connect(fixture.https, Some("other.example")).await.unwrap();
    assert_eq!(send(&mut stream, "GET / HTTP/1.1\r\nHost: p.example\r\n\r\n").await.status, 421);
}

#[tokio::test]
async fn a_drain_waits_for_passthrough_connections() {
    let mut fixture = Fixture::new().await;
    let connections = pass(&mut fixture, Vec::new()).await;
    let mut stream = connect(fixture.https).await;
    stream.write_all(&hello(9999)).await.unwrap();
    until(|| connections.load(Ordering::SeqCst) == 1).await;
    fixture.worker.loader.drain().await;
    assert_eq!(fixture.worker.proxy.connections.count(), 1);
    assert!(finish(stream, b"late").await.ends_with(b"late"));
    assert!(fixture.worker.drain(Duration::from_secs(20)).await);
}
