//! Tests the client timeouts. A stalled stream or connection shows when a timeout has passed.

use futures_util::FutureExt;
use serde_json::json;

use super::client::Dialer;
use super::raw::{DATA, LARGEST_ID, NO_ERROR, Outcome, RawClient, RawStream, frame, get, head};
use super::site::Site;
use crate::client::{until, within};

/// Long enough for a client that makes progress on a loaded machine.
const TIMEOUT_MS: u64 = 1_500;

fn is_reset(stream: &mut RawStream) -> bool {
    matches!(stream.receive.received_reset().now_or_never(), Some(Ok(Some(_))))
}

#[tokio::test]
async fn the_header_timeout_ends_an_incomplete_head_but_no_slow_request() {
    let site = Site::with_clients(json!({"headerMs": TIMEOUT_MS})).await;
    let client = site.raw().await;
    let mut slow = client.send(&get("/gate")).await;
    let mut silent = client.open(&[]).await;
    let mut incomplete = client.open(&get("/")[..20]).await;

    for stream in [&mut silent, &mut incomplete] {
        let outcome = stream.outcome().await;
        assert!(matches!(outcome, Outcome::Reset(_) | Outcome::Status(408)), "{outcome:?}");
    }
    site.echo.gate.add_permits(1);
    assert_eq!(slow.outcome().await, Outcome::Status(200));
    client.round_trip().await;
}

#[tokio::test]
async fn the_body_timeout_ends_a_stalled_upload_but_no_slow_one() {
    let site = Site::with_clients(json!({"bodyMs": TIMEOUT_MS})).await;
    let client = site.raw().await;
    let start = [head("POST", "/buffered", &[]), frame(DATA, b"x")].concat();
    let mut slow = client.open(&start).await;
    client.round_trip().await;

    let mut stalled = client.open(&start).await;
    let stalled = tokio::spawn(async move { stalled.outcome().await });
    while !stalled.is_finished() {
        slow.write(&frame(DATA, b"x")).await;
        client.round_trip().await;
    }
    assert_eq!(stalled.await.unwrap(), Outcome::Status(408));

    slow.finish();
    assert_eq!(slow.outcome().await, Outcome::Status(200));
    assert_eq!(site.uploads.started(), 1);
}

#[tokio::test]
async fn the_send_timeout_ends_an_unread_response_but_no_slowly_read_one() {
    let site = Site::with_clients(json!({"sendMs": TIMEOUT_MS})).await;
    let quic = Dialer { stream_window: 4_000, ..Dialer::default() }.connect(site.port()).await.unwrap();
    let client = RawClient::over(quic).await;
    let mut slow = client.send(&get("/endless")).await;
    client.round_trip().await;

    let mut unread = client.send(&get("/endless")).await;
    within(async {
        while !is_reset(&mut unread) {
            slow.receive.read_exact(&mut [0; 1_000]).await.unwrap();
            client.round_trip().await;
        }
    })
    .await;

    site.until_active_requests(1).await;
    within(slow.receive.read_exact(&mut [0; 20_000])).await.unwrap();
}

#[tokio::test]
async fn the_send_timeout_ends_a_response_to_a_client_that_acknowledges_nothing() {
    let site = Site::with_clients(json!({"sendMs": TIMEOUT_MS})).await;
    let client = site.raw().await;
    let _stream = client.send(&get("/endless")).await;
    site.until_active_requests(1).await;

    // The proxy drops the datagrams from another address.
    client.quic.move_to(2);
    site.until_active_requests(0).await;
}

#[tokio::test]
async fn the_keep_alive_timeout_closes_an_idle_connection_but_none_with_a_request() {
    let site = Site::with_clients(json!({"keepAliveMs": TIMEOUT_MS})).await;
    let busy = site.raw().await;
    let mut waiting = busy.send(&get("/gate")).await;
    until(|| site.echo.requests() == 1).await;

    let mut used = site.raw().await;
    used.round_trip().await;
    let unused = site.raw().await;
    assert_eq!([used.next_goaway().await, used.next_goaway().await], [LARGEST_ID, 4]);
    for idle in [used, unused] {
        assert_eq!(idle.quic.close_code().await, NO_ERROR);
    }

    site.echo.gate.add_permits(1);
    assert_eq!(waiting.outcome().await, Outcome::Status(200));
    busy.round_trip().await;
}

#[tokio::test]
async fn a_connection_with_a_slow_request_gets_a_ping() {
    let site = Site::new().await;
    let client = site.raw().await;
    let _waiting = client.send(&get("/gate")).await;
    // The probes for the path MTU are PINGs too, and end after a few round trips.
    for _ in 0..50 {
        client.round_trip().await;
    }

    let pings = || client.quic.connection.stats().frame_rx.ping;
    let before = pings();
    until(|| pings() > before).await;
}
