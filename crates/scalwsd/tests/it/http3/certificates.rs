//! Tests that QUIC handshakes follow the TLS settings of each host.

use config::{HostTls, UpstreamProtocol};
use http::Request;
use quinn::ConnectionError;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde_json::json;

use super::client::{Dialer, TLS};
use super::raw::NO_ERROR;
use super::site::{Site, tls_listener};
use crate::backend::Backend;
use crate::client::{Tls, send, until, within};
use crate::client_auth::{ca, mutual_tls, presenting};
use crate::fixture::{certificate, host, pool, pool_name, terminate};
use crate::tls::PAIRS;

/// Returns whether the proxy sent a TLS alert (RFC 9001 section 4.8).
fn is_alert(error: &ConnectionError) -> bool {
    matches!(error, ConnectionError::ConnectionClosed(close) if u64::from(close.error_code) >> 8 == 1)
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_that_are_added_at_run_time_get_their_ecdsa_or_rsa_certificate() {
    let mut site = Site::new().await;
    let earlier = site.h3().await;

    for (domain, pair) in [("ecdsa.example", "p521"), ("rsa.example", "pkcs1")] {
        let read = |extension| std::fs::read_to_string(format!("{PAIRS}/{pair}.{extension}")).unwrap();
        let key = site.fixture.write_key(&read("key"));
        site.fixture.commit([certificate(pair, &read("crt"), key)]).await;
        site.add_host(domain, terminate(&[pair])).await;

        let client = Dialer::to(domain).h3(site.port()).await;
        let expected = CertificateDer::from_pem_slice(read("crt").as_bytes()).unwrap().to_vec();
        assert!(client.quic.certificate() == expected, "{domain}");
        assert_eq!(client.send(Request::get(format!("https://{domain}/")), "").await.status, 200, "{domain}");
    }
    assert_eq!(earlier.get("/").await.status, 200);
}

#[tokio::test]
async fn only_a_client_with_a_trusted_certificate_reaches_a_protected_host() {
    let mut site = Site::new().await;
    let root = ca("root", None);
    let trusted = root.issue("user");
    let untrusted = ca("other", None).issue("user");
    site.add_host("a.example", mutual_tls(&site.fixture, &root.pem(), json!({}), &[])).await;

    for chain in [&[][..], &[&untrusted]] {
        let client = Dialer { tls: presenting(&TLS, chain), ..Dialer::default() }.h3(site.port()).await;
        let forged = Request::get("https://a.example/").header("ssl-client-verify", "SUCCESS");
        assert_eq!(client.send(forged, "").await.status, 400);
    }
    assert_eq!(site.echo.requests(), 0);

    // The second connection may resume the session of the first.
    let dialer = Dialer { tls: presenting(&TLS, &[&trusted]), ..Dialer::default() };
    for _ in 0..2 {
        let reply = dialer.h3(site.port()).await.get("/").await;
        assert_eq!(reply.upstream_header("ssl-client-verify"), ["SUCCESS"]);
        assert!(reply.upstream_header("ssl-client-subject-dn")[0].contains("CN=user"));
    }
}

#[tokio::test]
async fn a_host_may_fail_the_handshake_of_a_client_without_a_trusted_certificate() {
    let mut site = Site::new().await;
    let root = ca("root", None);
    let trusted = root.issue("user");
    let untrusted = ca("other", None).issue("user");
    site.add_host("a.example", mutual_tls(&site.fixture, &root.pem(), json!({"failHandshake": true}), &[])).await;

    for chain in [&[][..], &[&untrusted]] {
        // With TLS 1.3, the client finishes its part of the handshake before the alert arrives.
        let error = match (Dialer { tls: presenting(&TLS, chain), ..Dialer::default() }).connect(site.port()).await {
            Ok(quic) => within(quic.connection.closed()).await,
            Err(error) => error,
        };
        assert!(is_alert(&error), "{error}");
    }
    until(|| site.fixture.metric("handshakes_failed_total") == 2).await;

    let client = Dialer { tls: presenting(&TLS, &[&trusted]), ..Dialer::default() }.h3(site.port()).await;
    assert_eq!(client.get("/").await.status, 200);
}

#[tokio::test]
async fn a_request_for_a_protected_host_is_misdirected_on_a_connection_to_an_open_host() {
    let mut site = Site::new().await;
    let root = ca("root", None);
    site.add_host("protected.example", mutual_tls(&site.fixture, &root.pem(), json!({}), &[])).await;

    let dialer = Dialer { tls: presenting(&TLS, &[&root.issue("user")]), ..Dialer::default() };
    let client = dialer.h3(site.port()).await;
    assert_eq!(client.send(Request::get("https://protected.example/"), "").await.status, 421);
    assert_eq!(site.echo.requests(), 0);
    // Many clients make no new connection while one is open.
    assert_eq!(client.quic.close_code().await, NO_ERROR);
}

#[tokio::test]
async fn an_unknown_name_gets_404_unless_the_listener_refuses_it() {
    let mut site = Site::new().await;
    let unknown = Dialer::to("unknown.example");
    assert_eq!(unknown.h3(site.port()).await.send(Request::get("https://unknown.example/"), "").await.status, 404);

    for unknown_name in ["refuse", "close"] {
        site.fixture.commit([tls_listener(site.port(), unknown_name, json!({}))]).await;
        let error = unknown.connect(site.port()).await.unwrap_err();
        assert!(matches!(error, ConnectionError::ConnectionClosed(_)), "{unknown_name}: {error}");
        assert_eq!(site.h3().await.get("/").await.status, 200);
    }
}

#[tokio::test]
async fn a_client_that_does_not_offer_h3_fails_the_handshake() {
    let site = Site::new().await;
    let dialer = Dialer { tls: Tls { alpn: &["h2"], ..TLS }.config(), ..Dialer::default() };
    let error = dialer.connect(site.port()).await.unwrap_err();
    assert!(is_alert(&error), "{error}");
}

#[tokio::test]
async fn a_passthrough_host_is_neither_served_nor_advertised() {
    let mut site = Site::new().await;
    let member = Backend::start("passthrough").await;
    site.fixture.members("p", &[&member.address]);
    let tls = HostTls::Passthrough { pool: pool_name("p"), policies: Vec::new() };
    site.fixture.commit([pool("p", UpstreamProtocol::Raw), host(site.port(), "p.example", Some(tls))]).await;

    let error = Dialer::to("p.example").connect(site.port()).await.unwrap_err();
    assert!(is_alert(&error), "{error}");

    // A client can name the host on a connection whose TLS the proxy terminates.
    let mut stream = Tls::default().connect(site.port(), Some("a.example")).await.unwrap();
    let over_tcp = send(&mut stream, "GET / HTTP/1.1\r\nHost: p.example\r\n\r\n").await;
    let over_quic = site.h3().await.send(Request::get("https://p.example/"), "").await;
    assert_eq!((over_quic.status, over_quic.header("alt-svc")), (over_tcp.status, None));
    assert_eq!((over_tcp.header("alt-svc"), member.connections()), (None, 0));
}
