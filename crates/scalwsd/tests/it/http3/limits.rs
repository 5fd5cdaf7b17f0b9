//! Tests the limits on the size of a head, on concurrent streams and on cancellations.

use futures_util::FutureExt;
use serde_json::json;

use super::raw::{EXCESSIVE_LOAD, HEADERS, Outcome, RawClient, RawStream, frame, get, head};
use super::site::Site;
use crate::client::{until, within};

const MAX_STREAMS: usize = 128;

/// Returns a GET of this size, as RFC 9114 section 4.2.2 counts it.
fn head_of_size(size: usize) -> Vec<u8> {
    let names_and_values = [":method", "GET", ":scheme", "https", ":authority", "a.example", ":path", "/", "x"];
    let used = names_and_values.concat().len() + 5 * 32;
    head("GET", "/", &[("x", &"x".repeat(size - used))])
}

#[tokio::test]
async fn a_head_may_be_as_large_as_the_limit_and_no_larger() {
    for limit in [1 << 10, 64 << 10] {
        let site = Site::with_clients(json!({"headBytes": limit})).await;
        let client = site.raw().await;
        for (size, status) in [(limit, 200), (limit + 1, 431), (limit, 200)] {
            assert_eq!(client.send(&head_of_size(size)).await.outcome().await, Outcome::Status(status), "{size}");
        }
        assert_eq!(site.echo.requests(), 2);
    }
}

#[tokio::test]
async fn a_small_frame_that_decodes_to_a_large_head_gets_431() {
    // Index 85 of the static table is a field of 76 bytes.
    let expanding = frame(HEADERS, &[&get("/")[16..], &[0xff, 85 - 63].repeat(10_000)].concat());
    let site = Site::new().await;
    let client = site.raw().await;
    assert_eq!(client.send(&expanding).await.outcome().await, Outcome::Status(431));
    client.round_trip().await;
}

/// Sends as many requests as a connection may have, and waits until the backend has them.
async fn fill(site: &Site, client: &RawClient, path: &str) -> Vec<RawStream> {
    let before = site.echo.requests();
    let mut streams = Vec::new();
    for _ in 0..MAX_STREAMS {
        streams.push(client.send(&get(path)).await);
    }
    until(|| site.echo.requests() == before + MAX_STREAMS).await;
    streams
}

#[tokio::test]
async fn a_connection_serves_128_requests_at_once_and_the_next_waits_for_a_free_stream() {
    let site = Site::new().await;
    let client = site.raw().await;
    for _ in 0..2 {
        let mut streams = fill(&site, &client, "/gate").await;
        assert!(client.quic.connection.open_bi().now_or_never().is_none());
        site.raw().await.round_trip().await;

        site.echo.gate.add_permits(MAX_STREAMS);
        for stream in &mut streams {
            assert_eq!(stream.outcome().await, Outcome::Status(200));
        }
    }
}

#[tokio::test]
async fn one_free_stream_serves_requests_while_all_others_wait() {
    let site = Site::new().await;
    let client = site.raw().await;
    let mut streams = fill(&site, &client, "/hang").await;
    streams[0].cancel();
    for _ in 0..3 {
        client.round_trip().await;
    }
}

#[tokio::test]
async fn a_client_may_cancel_all_its_requests_at_once() {
    let site = Site::new().await;
    let client = site.raw().await;
    for _ in 0..3 {
        for stream in &mut fill(&site, &client, "/hang").await {
            stream.cancel();
        }
        site.until_active_requests(0).await;
    }
    client.round_trip().await;
}

#[tokio::test]
async fn a_flood_of_streams_without_responses_closes_only_its_connection() {
    let site = Site::new().await;
    let honest = site.raw().await;
    type Abandon = fn(&mut RawStream);
    let floods: [(&str, Vec<u8>, Abandon); 3] = [
        ("cancelled after the head", get("/silent"), RawStream::cancel),
        ("cancelled before the head", Vec::new(), RawStream::cancel),
        ("ended before the head", Vec::new(), RawStream::finish),
    ];

    for (name, start, abandon) in floods {
        let client = site.raw().await;
        let mut opened = 0;
        while let Ok((send, receive)) = within(client.quic.connection.open_bi()).await {
            let mut stream = RawStream { send, receive };
            stream.write(&start).await;
            // A reset would discard a head that has not been sent.
            tokio::task::yield_now().await;
            abandon(&mut stream);
            opened += 1;
            assert!(opened < 20_000, "{name}");
        }
        assert_eq!(client.quic.close_code().await, EXCESSIVE_LOAD, "{name}");
        site.until_active_requests(0).await;
        honest.round_trip().await;
    }
}
