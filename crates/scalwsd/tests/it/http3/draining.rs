//! Tests the graceful shutdown of HTTP/3 connections (RFC 9114 section 5.2).

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::task::JoinHandle;

use super::client::Dialer;
use super::raw::{DATA, LARGEST_ID, NO_ERROR, Outcome, REQUEST_REJECTED, RawClient, frame, get, head};
use super::site::Site;
use crate::client::{until, within};
use crate::fixture::Fixture;

/// Returns a proxy whose drain timeout does not expire during a test.
async fn patient_site() -> Site {
    Site::on(Fixture::with_drain_timeout(Duration::from_secs(3_600)).await, json!({})).await
}

/// Stops the listeners. The task ends when all connections are closed.
fn drain(site: &Site) -> JoinHandle<()> {
    let loader = Arc::clone(&site.fixture.worker.loader);
    let proxy = Arc::clone(&site.fixture.worker.proxy);
    tokio::spawn(async move {
        loader.drain().await;
        proxy.connections.all_closed().await;
    })
}

#[tokio::test]
async fn the_last_goaway_names_the_first_stream_that_was_not_accepted() {
    let site = patient_site().await;
    let mut client = site.raw().await;
    let mut accepted = vec![client.send(&get("/gate")).await, client.send(&get("/gate")).await];
    until(|| site.echo.requests() == 2).await;

    let drained = drain(&site);
    assert_eq!(client.next_goaway().await, LARGEST_ID);
    assert_eq!(client.next_goaway().await, 8);

    for id in [8, 12] {
        let mut late = client.send(&get("/")).await;
        assert_eq!((late.id(), late.outcome().await), (id, Outcome::Reset(REQUEST_REJECTED)));
    }
    assert!(site.echo.requests() == 2 && !drained.is_finished());

    site.echo.gate.add_permits(2);
    for stream in &mut accepted {
        assert_eq!(stream.outcome().await, Outcome::Status(200));
    }
    assert_eq!(client.quic.close_code().await, NO_ERROR);
    within(drained).await.unwrap();
}

#[tokio::test]
async fn each_request_during_a_drain_is_either_served_or_rejected_as_the_goaway_says() {
    let site = patient_site().await;
    let mut client = site.raw().await;
    let _keeps_connection_open = client.send(&get("/hang")).await;
    until(|| site.echo.requests() == 1).await;
    drain(&site);

    let post = [head("POST", "/upload", &[]), frame(DATA, b"once")].concat();
    let mut served = 0;
    let first_rejected = loop {
        let mut stream = client.send(&post).await;
        match stream.outcome().await {
            Outcome::Status(200) => served += 1,
            Outcome::Reset(REQUEST_REJECTED) => break stream.id(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!([client.next_goaway().await, client.next_goaway().await], [LARGEST_ID, first_rejected]);
    assert_eq!(site.uploads.started(), served);
}

#[tokio::test]
async fn a_stream_below_the_last_goaway_is_served_even_if_its_head_arrives_later() {
    let site = patient_site().await;
    let mut client = site.raw().await;
    let mut delayed = client.open(&[]).await;
    client.round_trip().await;

    drain(&site);
    assert_eq!([client.next_goaway().await, client.next_goaway().await], [LARGEST_ID, 8]);
    delayed.write(&get("/")).await;
    delayed.finish();
    assert_eq!(delayed.outcome().await, Outcome::Status(200));
}

#[tokio::test]
async fn a_drain_waits_until_a_slow_client_has_received_its_response() {
    let site = patient_site().await;
    let quic = Dialer { stream_window: 1_000, ..Dialer::default() }.connect(site.port()).await.unwrap();
    let mut client = RawClient::over(quic).await;
    let body = "x".repeat(20_000);
    let mut stream = client.send(&[head("POST", "/upload", &[]), frame(DATA, body.as_bytes())].concat()).await;
    until(|| site.uploads.completed() == 1).await;

    let drained = drain(&site);
    assert_eq!([client.next_goaway().await, client.next_goaway().await], [LARGEST_ID, 4]);
    assert!(stream.outcome_and_body().await == (Outcome::Status(200), body));
    within(drained).await.unwrap();
}

#[tokio::test]
async fn a_draining_listener_leaves_new_connections_to_another_proxy() {
    let site = patient_site().await;
    let mut client = site.raw().await;
    let _keeps_connection_open = client.send(&get("/hang")).await;
    until(|| site.echo.requests() == 1).await;
    drain(&site);
    client.next_goaway().await;

    // A refusal would fail the client, whose next packet may reach a proxy that is not draining.
    let socket = Dialer::default().abandon_handshake(site.port()).await;
    client.send(&get("/")).await.outcome().await;
    assert_eq!(site.fixture.metric("connections_total"), 1);
    assert!(socket.into_std().unwrap().recv(&mut [0; 2_000]).is_err());
}

#[tokio::test]
async fn the_drain_timeout_closes_a_connection_whose_request_does_not_end() {
    let mut site = Site::new().await;
    let client = site.raw().await;
    let mut stream = client.send(&get("/hang")).await;
    until(|| site.echo.requests() == 1).await;

    site.listen_with(json!({"http3": false})).await;
    assert!(matches!(stream.outcome().await, Outcome::Closed(_) | Outcome::Reset(_)));
    until(|| site.quic_connections() == 0).await;
}
