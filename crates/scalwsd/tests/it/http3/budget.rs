//! Tests that the memory of QUIC connections counts for the budget, and is taken back from the heaviest client.

use std::sync::Arc;

use http::Request;
use scalwsd::budget::Cost;
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::client::{Dialer, url};
use super::raw::{DATA, HEADERS, LARGEST_ID, Outcome, RawClient, RawStream, frame, frame_header, get, head};
use super::site::Site;
use crate::backend::{read_head, scripted};
use crate::client::{until, within};
use crate::fixture::Fixture;
use crate::overload::{MIB, evictions, until_closed};

/// Half of a process's memory is for traffic.
async fn with_budget(bytes: u64) -> Site {
    Site::on(Fixture::with_limits(2 * bytes, 1_000).await, json!({})).await
}

async fn heavy_client(site: &Site) -> RawClient {
    RawClient::over(Dialer { client: 2, ..Dialer::default() }.connect(site.port()).await.unwrap()).await
}

/// Opens streams that start with `bytes`, as long as the connection is open.
async fn open_streams(client: &RawClient, count: usize, bytes: &[u8]) -> Vec<RawStream> {
    let mut streams = Vec::new();
    while streams.len() < count
        && let Ok((send, receive)) = within(client.quic.connection.open_bi()).await
    {
        let mut stream = RawStream { send, receive };
        stream.write(bytes).await;
        streams.push(stream);
    }
    streams
}

/// Returns a request whose body of 900 kB the backend does not read.
fn unread_upload() -> Vec<u8> {
    [head("POST", "/silent", &[]), frame(DATA, &vec![0; 900_000])].concat()
}

#[tokio::test]
async fn an_unread_request_body_is_charged_until_it_is_cancelled() {
    let site = Site::new().await;
    let client = site.raw().await;
    let mut stream = client.open(&unread_upload()).await;
    until(|| site.memory() >= 800_000).await;
    stream.cancel();
    until(|| site.memory() < 300_000).await;
}

#[tokio::test]
async fn unread_frames_stay_charged_while_other_requests_are_read() {
    let site = Site::new().await;
    let client = site.raw().await;
    // The proxy stops reading once the window of the backend is full.
    let mut unread = client.open(&unread_upload()).await;
    let mut send_frames = async |count| {
        for _ in 0..count {
            unread.write(&frame(DATA, b"x")).await;
            client.round_trip().await;
        }
    };

    // Each of these requests takes at least one packet of the rest of the upload with it.
    until(|| site.memory() >= 800_000).await;
    send_frames(200).await;
    let before = site.memory();

    send_frames(500).await;
    assert!(site.memory() >= before + 500 * 1_500, "{before}, and then {}", site.memory());
}

#[tokio::test]
async fn retired_connection_ids_are_charged() {
    let site = Site::new().await;
    let client = site.raw().await;
    client.round_trip().await;
    let before = site.memory();

    // A client takes a new connection ID for each port (RFC 9000 section 9.5).
    for _ in 0..400 {
        client.quic.move_to(1);
        client.round_trip().await;
    }
    assert!(site.memory() >= before + 400 * 100, "{before}, and then {}", site.memory());
}

#[tokio::test]
async fn data_after_a_lost_packet_is_delivered_in_order_and_then_counts_no_longer() {
    let site = Site::new().await;
    let client = site.raw().await;
    let mut stream = client.open(&head("POST", "/upload", &[])).await;
    client.round_trip().await;
    let before = site.memory();

    let mut sent = String::new();
    for round in 0..20 {
        // The proxy drops the datagrams from another address.
        for address in [3, 1] {
            client.quic.move_to(address);
            let text = format!("{round} from {address}, ").repeat(300);
            let packets = client.quic.connection.stats().path.sent_packets;
            stream.write(&frame(DATA, text.as_bytes())).await;
            until(|| client.quic.connection.stats().path.sent_packets > packets).await;
            sent += &text;
        }
        client.round_trip().await;
    }
    assert!(client.quic.connection.stats().path.lost_packets > 0);

    stream.finish();
    assert_eq!(stream.outcome_and_body().await, (Outcome::Status(200), sent));
    until(|| site.memory() < before + 20_000).await;
}

#[tokio::test]
async fn a_client_that_fills_the_budget_with_requests_is_evicted_and_others_are_served() {
    let incomplete_head = [frame_header(HEADERS, 60_000), vec![0; 59_000]].concat();
    for (name, streams, bytes) in [("unread bodies", 4, unread_upload()), ("incomplete heads", 60, incomplete_head)] {
        let site = with_budget(2 * MIB).await;
        let light = site.raw().await;
        let mut waiting = light.send(&get("/gate")).await;
        until(|| site.echo.requests() == 1).await;

        let heavy = heavy_client(&site).await;
        let _streams = open_streams(&heavy, streams, &bytes).await;
        until(|| evictions(&site.fixture) > 0 && site.memory() <= 2 * MIB).await;

        site.echo.gate.add_permits(1);
        assert_eq!(waiting.outcome().await, Outcome::Status(200), "{name}");
        site.raw().await.round_trip().await;
    }
}

#[tokio::test]
async fn unacknowledged_responses_are_charged_after_their_requests_end_and_are_evicted() {
    let site = with_budget(64 * MIB).await;
    let client = heavy_client(&site).await;
    let gate = Arc::clone(&site.echo.gate);
    let script = move |_, mut stream| {
        let gate = Arc::clone(&gate);
        async move {
            read_head(&mut stream).await;
            gate.acquire().await.unwrap().forget();
            let response = format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 8000\r\n\r\n{:8000}", "");
            stream.write_all(response.as_bytes()).await.unwrap();
            until_closed(&mut stream).await;
        }
    };
    site.fixture.members("echo", &[&scripted(script).await.0]);
    let idle = site.memory();

    let mut streams = Vec::new();
    for _ in 0..40 {
        streams.push(client.send(&get("/")).await);
    }
    site.until_active_requests(40).await;
    // The proxy drops the datagrams from another address, and the acknowledgements with them.
    client.quic.move_to(3);
    site.echo.gate.add_permits(40);
    until(|| site.fixture.metric("budget_used{resource=\"descriptors\"}") <= 1).await;
    until(|| site.memory() >= idle + 40 * 7_000).await;

    let mut other_traffic = site.fixture.worker.proxy.budget.accept([192, 0, 2, 1].into()).reserve(0);
    other_traffic.resize(64 * MIB - 200_000);
    until(|| evictions(&site.fixture) > 0).await;
    drop(other_traffic);
    until(|| site.memory() < idle + 100_000).await;
}

#[tokio::test]
async fn large_transfers_fit_into_a_small_budget() {
    let site = with_budget(8 * MIB).await;
    let client = site.h3().await;
    let body = "x".repeat(testkit::scaled(3 << 20, 16 << 20));
    let transfer = || client.send(Request::post(url("/upload")), body.clone());
    for reply in futures_util::future::join_all([transfer(), transfer(), transfer()]).await {
        assert_eq!((reply.status, reply.body.len()), (200, body.len()));
    }
    assert_eq!(evictions(&site.fixture), 0);
}

#[tokio::test]
async fn idle_connections_give_way_to_new_ones() {
    let site = with_budget(MIB).await;
    let mut idle = Vec::new();
    while evictions(&site.fixture) == 0 {
        assert!(idle.len() < 100, "100 idle connections take {} bytes of the budget", site.memory());
        idle.push(heavy_client(&site).await);
    }
    within(idle[0].quic.connection.closed()).await;
    site.raw().await.round_trip().await;
}

#[tokio::test]
async fn a_new_client_is_served_while_requests_fill_the_budget() {
    let site = with_budget(2 * MIB).await;
    let heavy = heavy_client(&site).await;
    let mut waiting = Vec::new();
    // Less than a handshake takes is left.
    while site.memory() < 2 * MIB - (80 << 10) {
        waiting.push(heavy.send(&head("GET", "/hang", &[("x", &"x".repeat(8_000))])).await);
        until(|| site.echo.requests() == waiting.len()).await;
    }
    site.raw().await.round_trip().await;
}

#[tokio::test]
async fn the_budget_is_empty_after_the_connections_close() {
    let site = Site::new().await;
    let before = site.memory();
    let client = site.raw().await;
    let _streams = [
        // With a body that fills its congestion window, quinn would not send the client's CONNECTION_CLOSE.
        client.open(&[head("POST", "/hang", &[]), frame(DATA, b"the start")].concat()).await,
        client.open(&get("/")[..20]).await,
        client.send(&get("/endless")).await,
        client.send(&get("/hang")).await,
    ];
    site.until_active_requests(3).await;

    client.quic.close();
    until(|| site.quic_connections() == 0).await;
    until(|| site.memory() == before).await;
}

#[tokio::test]
async fn a_connection_with_large_empty_queues_is_replaced_once_a_quarter_of_the_budget_is_used() {
    let site = with_budget(64 * MIB).await;
    let mut client = site.raw().await;
    // Each request gets another queue, although only one is open at a time.
    for _ in 0..25 {
        let before = site.memory();
        let mut stream = client.open(&unread_upload()).await;
        until(|| site.memory() >= before + 800_000).await;
        stream.cancel();
        site.until_active_requests(0).await;
        until(|| site.memory() < before + 300_000).await;
    }
    client.round_trip().await;
    assert!(site.memory() > MIB, "{}", site.memory());

    let _other_traffic = site.fixture.worker.proxy.budget.pin(Cost { bytes: 16 * MIB, descriptors: 0 });
    client.round_trip().await;
    assert_eq!(client.next_goaway().await, LARGEST_ID);
    until(|| site.memory() < 16 * MIB + 200_000).await;
}
