//! Tests address validation, and changes of a client's address (RFC 9000 sections 8 and 9).

use serde_json::json;
use tokio::net::UdpSocket;

use super::client::Dialer;
use super::site::{Site, tls_listener};
use crate::client::{Tls, send, until, within};
use crate::overload::{MIB, evictions};

const MAX_UNVALIDATED: usize = 64;

/// Returns whether the next packet is a Retry (RFC 9000 section 17.2.5).
async fn receives_retry(socket: &UdpSocket) -> bool {
    let mut datagram = [0; 2_000];
    within(socket.recv(&mut datagram)).await.unwrap();
    datagram[0] >> 4 == 0b1111
}

#[tokio::test]
async fn beyond_64_unvalidated_handshakes_a_client_gets_a_retry_and_is_then_served() {
    for server_name in ["a.example", "refused.example"] {
        let mut site = Site::new().await;
        site.fixture.commit([tls_listener(site.port(), "refuse", json!({}))]).await;

        let mut sockets = Vec::new();
        for number in 0..MAX_UNVALIDATED + 2 {
            let socket = Dialer::to(server_name).abandon_handshake(site.port()).await;
            assert_eq!(receives_retry(&socket).await, number >= MAX_UNVALIDATED, "{server_name}: {number}");
            sockets.push(socket);
        }
        site.raw().await.round_trip().await;
    }
}

#[tokio::test]
async fn unvalidated_handshakes_lead_to_no_retry_after_the_handshake_timeout() {
    let mut site = Site::new().await;
    site.fixture.commit([tls_listener(site.port(), "refuse", json!({}))]).await;

    // A refused handshake fails at once, and a later one for `a.example` only at its timeout.
    let mut sockets = Vec::new();
    for server_name in ["refused.example", "a.example"] {
        for _ in 0..MAX_UNVALIDATED / 2 {
            let socket = Dialer::to(server_name).abandon_handshake(site.port()).await;
            assert!(!receives_retry(&socket).await);
            sockets.push(socket);
        }
    }
    assert!(receives_retry(&Dialer::default().abandon_handshake(site.port()).await).await);

    until(|| site.fixture.metric("handshakes_failed_total") == MAX_UNVALIDATED as u64).await;
    site.raw().await.round_trip().await;

    for number in 0..MAX_UNVALIDATED {
        let socket = Dialer::default().abandon_handshake(site.port()).await;
        assert!(!receives_retry(&socket).await, "{number}");
        sockets.push(socket);
    }
}

#[tokio::test]
async fn completed_handshakes_do_not_lead_to_a_retry() {
    let site = Site::new().await;
    let mut clients = Vec::new();
    for _ in 0..=MAX_UNVALIDATED {
        let client = site.raw().await;
        client.round_trip().await;
        clients.push(client);
    }
    assert!(!receives_retry(&Dialer::default().abandon_handshake(site.port()).await).await);
}

#[tokio::test]
async fn a_flood_of_handshakes_takes_bounded_memory_and_stops_neither_tcp_nor_open_connections() {
    let site = Site::new().await;
    let established = site.raw().await;
    let port = site.port();
    let (sent, mut flooded) = tokio::sync::watch::channel(0);
    let flood = tokio::spawn(async move {
        let dialer = Dialer { client: 2, ..Dialer::default() };
        loop {
            dialer.abandon_handshake(port).await;
            sent.send_modify(|count| *count += 1);
            tokio::task::yield_now().await;
        }
    });

    for round in 1..=5 {
        within(flooded.wait_for(|count| *count >= round * 100)).await.unwrap();
        let mut tcp = Tls::default().connect(port, Some("a.example")).await.unwrap();
        assert_eq!(send(&mut tcp, "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n").await.status, 200);
        established.round_trip().await;
        assert!(site.memory() < 16 * MIB, "{}", site.memory());
    }
    site.raw().await.round_trip().await;
    assert!(!flood.is_finished());
    assert_eq!(evictions(&site.fixture), 0);
}

#[tokio::test]
async fn a_connection_survives_a_change_of_its_port() {
    let site = Site::new().await;
    let client = site.h3().await;
    let mut waiting = client.start("/gate").await;
    until(|| site.echo.requests() == 1).await;

    for _ in 0..2 {
        client.quic.move_to(1);
        assert_eq!(client.get("/").await.status, 200);
    }
    site.echo.gate.add_permits(1);
    assert_eq!(waiting.reply().await.status, 200);
}

#[tokio::test]
async fn a_connection_is_not_served_from_another_ip_address() {
    let site = Site::new().await;
    let client = site.h3().await;
    assert_eq!(client.get("/").await.status, 200);

    client.quic.move_to(2);
    let mut moved = client.start("/upload").await;
    // The client sends its request again only if the proxy has not acknowledged it.
    let sent_datagrams = || client.quic.connection.stats().udp_tx.datagrams;
    let before = sent_datagrams();
    until(|| sent_datagrams() > before + 2).await;
    site.raw().await.round_trip().await;
    assert_eq!(site.uploads.started(), 0);

    // A forged source address must not let anyone end the connection.
    client.quic.move_to(1);
    assert_eq!(moved.reply().await.status, 200);
}

#[tokio::test]
async fn a_datagram_of_an_unknown_connection_gets_a_smaller_reset_unless_it_is_too_large() {
    let site = Site::new().await;
    let client = site.raw().await;
    for (size, is_answered) in [(100, true), (1_472, true), (1_473, false)] {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_nonblocking(true).unwrap();
        // Each byte could begin a short header.
        socket.send_to(&vec![0x40; size], ("127.0.0.1", site.port())).unwrap();
        client.round_trip().await;

        let answer = socket.recv(&mut [0; 2_000]).ok();
        assert_eq!(answer.map(|length| length < size), is_answered.then_some(true), "{size}");
    }
}

#[tokio::test]
async fn junk_for_an_unvalidated_handshake_cannot_fill_the_budget() {
    let site = Site::new().await;
    let established = site.raw().await;
    let socket = Dialer::default().abandon_handshake(site.port()).await;
    let mut answer = [0; 2_000];
    within(socket.recv(&mut answer)).await.unwrap();

    // A short header with the source connection ID of the answer (RFC 8999 section 5).
    let source_id = 7 + usize::from(answer[5]);
    let junk = [&[0x40], &answer[source_id..source_id + 12], &[0; 1_400][..]].concat();
    for _ in 0..40 {
        for _ in 0..20 {
            socket.send_to(&junk, ("127.0.0.1", site.port())).await.unwrap();
        }
        established.round_trip().await;
        assert!(site.memory() < 2 * MIB, "{}", site.memory());
    }
    assert_eq!(site.fixture.metric("handshakes_failed_total"), 1);
}
