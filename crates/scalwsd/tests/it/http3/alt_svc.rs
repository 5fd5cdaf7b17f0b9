//! Tests that `Alt-Svc` advertises HTTP/3 exactly while its UDP port is open.

use std::net::{Ipv6Addr, UdpSocket};
use std::sync::Arc;

use serde_json::json;

use super::raw::NO_ERROR;
use super::site::Site;
use crate::backend::responding;
use crate::client::{H2, Tls, get, send, until};
use crate::fixture::Fixture;

const DEFAULT_PORT: &str = r#"h3=":443"; ma=300"#;

async fn without_http3() -> Site {
    Site::on(Fixture::new().await, json!({"http3": false})).await
}

async fn http2(site: &Site) -> H2 {
    H2::over(Tls { alpn: &["h2"], ..Tls::default() }.connect(site.port(), Some("a.example")).await.unwrap()).await
}

fn is_listening_on_udp(site: &Site) -> bool {
    site.fixture.worker.loader.config().listening.contains(&format!("udp/{}", site.port()))
}

#[tokio::test]
async fn https_responses_name_the_port_that_the_client_dialed() {
    let site = Site::new().await;
    let mut http1 = Tls::default().connect(site.port(), Some("a.example")).await.unwrap();
    let mut http2 = http2(&site).await;

    for (authority, expected) in [("a.example", DEFAULT_PORT), ("a.example:8443", r#"h3=":8443"; ma=300"#)] {
        let reply = send(&mut http1, &format!("GET / HTTP/1.1\r\nHost: {authority}\r\n\r\n")).await;
        assert_eq!(reply.header("alt-svc"), Some(expected));
        assert_eq!(http2.get(&format!("https://{authority}/")).await.header("alt-svc"), Some(expected));
    }
    assert_eq!(site.h3().await.get("/").await.header("alt-svc"), Some(DEFAULT_PORT));

    let plain = get(site.fixture.http, "a.example", "/").await;
    assert_eq!((plain.status, plain.header("alt-svc")), (200, None));
}

#[tokio::test]
async fn the_header_of_a_backend_is_replaced() {
    let site = Site::new().await;
    let response = "HTTP/1.1 200 OK\r\nAlt-Svc: h3=\":9\"\r\nAlt-Svc: h2=\":9\"\r\nContent-Length: 0\r\n\r\n";
    site.fixture.members("echo", &[&responding(response).await]);

    let reply = http2(&site).await.get("https://a.example/").await;
    let values: Vec<_> = reply.headers.iter().filter(|(name, _)| name == "alt-svc").map(|(_, value)| value).collect();
    assert_eq!(values, [DEFAULT_PORT]);
}

#[tokio::test]
async fn tcp_serves_without_the_header_until_a_taken_udp_port_is_free() {
    let mut site = without_http3().await;
    let taken = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, site.port())).unwrap();
    site.listen_with(json!({})).await;

    let mut client = http2(&site).await;
    let reply = client.get("https://a.example/").await;
    assert_eq!((reply.status, reply.header("alt-svc"), is_listening_on_udp(&site)), (200, None, false));
    assert_eq!(site.fixture.metric("quic_ports_unbound"), 1);

    drop(taken);
    tokio::spawn(Arc::clone(&site.fixture.worker.loader).maintain());
    until(|| is_listening_on_udp(&site)).await;
    assert_eq!(client.get("https://a.example/").await.header("alt-svc"), Some(DEFAULT_PORT));
    assert_eq!(site.h3().await.get("/").await.status, 200);
    assert_eq!((site.fixture.not_live(), site.fixture.metric("quic_ports_unbound")), (vec![], 0));
}

#[tokio::test]
async fn turning_http3_on_and_off_disturbs_no_tcp_connection() {
    let mut site = without_http3().await;
    let mut tcp = http2(&site).await;
    tokio::spawn(Arc::clone(&site.fixture.worker.loader).maintain());

    for _ in 0..2 {
        assert_eq!(tcp.get("https://a.example/").await.header("alt-svc"), None);
        assert!(!is_listening_on_udp(&site));

        site.listen_with(json!({})).await;
        assert_eq!(tcp.get("https://a.example/").await.header("alt-svc"), Some(DEFAULT_PORT));
        let quic = site.raw().await;
        quic.round_trip().await;

        site.listen_with(json!({"http3": false})).await;
        assert_eq!(quic.quic.close_code().await, NO_ERROR);
        until(|| UdpSocket::bind((Ipv6Addr::UNSPECIFIED, site.port())).is_ok()).await;
    }
    assert_eq!(tcp.get("https://a.example/").await.status, 200);
}

#[tokio::test]
async fn http3_serves_again_if_it_is_turned_on_while_its_connections_drain() {
    let mut site = Site::new().await;
    let earlier = site.h3().await;
    let mut waiting = earlier.start("/gate").await;
    until(|| site.echo.requests() == 1).await;

    site.listen_with(json!({"http3": false})).await;
    site.listen_with(json!({})).await;
    assert!(is_listening_on_udp(&site));
    for _ in 0..4 {
        assert_eq!(site.h3().await.get("/").await.status, 200);
    }

    site.echo.gate.add_permits(1);
    assert_eq!(waiting.reply().await.status, 200);
}
