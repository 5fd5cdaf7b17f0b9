//! Tests unusual and malformed frames, by what the client and the backend see of them.

use config::UpstreamProtocol;
use quinn::ConnectionError;

use super::raw::{
    CLOSED_CRITICAL_STREAM, DATA, FRAME_ERROR, FRAME_UNEXPECTED, HEADERS, MESSAGE_ERROR, Outcome, REQUEST_CANCELLED,
    REQUEST_INCOMPLETE, SETTINGS, UNKNOWN_FRAME, frame, frame_header, get, head, headers,
};
use super::site::Site;
use crate::client::{until, within};
use crate::fixture::pool;

/// More than a connection with one request needs, and much less than the flow control window of a stream.
const LITTLE_MEMORY: u64 = 384 << 10;
/// The most that stays charged for quinn's queue of frames, for each stream that was open at the same time.
const FRAME_QUEUE: u64 = 256 << 10;

/// Returns a size that is several times the flow control window, so the proxy must read what a client writes.
fn many_windows() -> usize {
    testkit::scaled(4 << 20, 32 << 20)
}

#[tokio::test]
async fn a_huge_headers_frame_is_refused_by_its_declared_length() {
    let site = Site::new().await;
    let client = site.raw().await;
    let mut stream = client.open(&frame_header(HEADERS, 32 << 20)).await;
    assert_eq!(stream.outcome().await, Outcome::Status(431));

    assert!(!stream.write(&vec![0; many_windows()]).await);
    until(|| site.memory() < LITTLE_MEMORY).await;
    client.round_trip().await;
}

#[tokio::test]
async fn a_huge_unknown_frame_is_skipped_on_a_request_stream_and_on_the_control_stream() {
    let site = Site::new().await;
    let mut client = site.raw().await;
    let all_but_one_byte = [frame_header(UNKNOWN_FRAME, many_windows() + 1), vec![0; many_windows()]].concat();

    within(client.control.write_all(&all_but_one_byte)).await.unwrap();
    let mut before_head = client.open(&all_but_one_byte).await;
    let mut inside_body = client.open(&[&head("POST", "/upload", &[]), &all_but_one_byte[..]].concat()).await;
    until(|| site.memory() < LITTLE_MEMORY + 2 * FRAME_QUEUE).await;

    before_head.write(&[vec![0], get("/")].concat()).await;
    before_head.finish();
    assert_eq!(before_head.outcome().await, Outcome::Status(200));

    inside_body.write(&[vec![0], frame(DATA, b"body")].concat()).await;
    inside_body.finish();
    assert_eq!(inside_body.outcome_and_body().await, (Outcome::Status(200), "body".to_owned()));
}

#[tokio::test]
async fn data_frames_of_one_byte_take_little_memory() {
    let site = Site::new().await;
    let client = site.raw().await;
    let mut stream = client.open(&head("POST", "/upload", &[])).await;
    for _ in 0..25 {
        stream.write(&[DATA as u8, 1, b'x'].repeat(1_000)).await;
        client.round_trip().await;
        assert!(site.memory() < LITTLE_MEMORY, "{}", site.memory());
    }
    stream.finish();
    assert!(stream.outcome_and_body().await == (Outcome::Status(200), "x".repeat(25_000)));
}

#[tokio::test]
async fn a_head_with_one_byte_in_each_datagram_takes_little_memory() {
    let site = Site::new().await;
    let client = site.raw().await;
    let request = head("GET", "/", &[("x-long", &"x".repeat(testkit::scaled(3_000, 60_000)))]);
    let (last, start) = request.split_last().unwrap();

    let mut stream = client.open(&[]).await;
    let sent_frames = || client.quic.connection.stats().frame_tx.stream;
    for byte in start {
        let before = sent_frames();
        stream.write(&[*byte]).await;
        while sent_frames() == before {
            tokio::task::yield_now().await;
        }
    }
    client.round_trip().await;
    assert!(site.memory() < LITTLE_MEMORY + 2 * FRAME_QUEUE, "{}", site.memory());

    stream.write(&[*last]).await;
    stream.finish();
    assert_eq!(stream.outcome().await, Outcome::Status(200));
}

#[tokio::test]
async fn an_empty_data_frame_does_not_end_a_body() {
    let site = Site::new().await;
    let client = site.raw().await;
    let body = ["", "first", "", " second", ""].map(|part| frame(DATA, part.as_bytes())).concat();
    for fields in [&[][..], &[("content-length", "12")]] {
        let mut stream = client.send(&[head("POST", "/upload", fields), body.clone()].concat()).await;
        assert_eq!(stream.outcome_and_body().await, (Outcome::Status(200), "first second".to_owned()));
    }
}

#[tokio::test]
async fn a_truncated_or_overlong_body_never_reaches_a_backend_as_a_complete_request() {
    let malformed = Outcome::Reset(MESSAGE_ERROR);
    let truncated = Outcome::Closed(FRAME_ERROR);
    let trailers = headers(&[("x-sum", "1")]);
    // Each request has 5 bytes of its body when the rest arrives.
    let cases = [
        ("an end inside a DATA frame", None, [frame_header(DATA, 5), b"678".to_vec()].concat(), truncated),
        ("an end inside a frame header", None, vec![DATA as u8], truncated),
        ("an end inside the trailers", None, trailers[..trailers.len() - 1].to_vec(), truncated),
        ("a short body", Some("6"), Vec::new(), malformed),
        ("a short body with trailers", Some("6"), trailers.clone(), malformed),
        ("a frame that crosses the length", Some("6"), frame(DATA, b"67"), malformed),
        ("a frame after the length", Some("5"), frame(DATA, b"6"), malformed),
        ("a pseudo-header in the trailers", None, headers(&[(":path", "/")]), malformed),
        ("DATA after the trailers", None, [trailers, frame(DATA, b"6")].concat(), Outcome::Closed(FRAME_UNEXPECTED)),
    ];

    for protocol in [UpstreamProtocol::Http1, UpstreamProtocol::H2] {
        let mut site = Site::new().await;
        site.fixture.commit([pool("upload", protocol)]).await;
        for (name, length, rest, expected) in &cases {
            let client = site.raw().await;
            let fields = Vec::from_iter(length.map(|length| ("content-length", length)));
            let started = site.uploads.started();
            let mut stream = client.open(&[head("POST", "/upload", &fields), frame(DATA, b"12345")].concat()).await;
            until(|| site.uploads.started() > started).await;
            client.round_trip().await;

            stream.write(rest).await;
            stream.finish();
            let outcome = stream.outcome().await;
            assert!([*expected, Outcome::Status(400)].contains(&outcome), "{name}, {protocol:?}: {outcome:?}");
            site.raw().await.round_trip().await;
            assert_eq!(site.uploads.completed(), 0, "{name}, {protocol:?}");
        }
    }
}

#[tokio::test]
async fn a_request_without_its_declared_body_or_with_an_undeclared_one_is_not_forwarded_as_complete() {
    let site = Site::new().await;
    let client = site.raw().await;
    for path in ["/upload", "/buffered"] {
        for (length, body) in [("5", Vec::new()), ("0", frame(DATA, b"12345"))] {
            let request = [head("POST", path, &[("content-length", length)]), body].concat();
            let outcome = client.send(&request).await.outcome().await;
            assert!(matches!(outcome, Outcome::Reset(MESSAGE_ERROR) | Outcome::Status(400)), "{length}: {outcome:?}");
        }
    }
    client.round_trip().await;
    assert_eq!(site.uploads.completed(), 0);
}

#[tokio::test]
async fn a_body_that_is_reset_or_loses_its_connection_is_not_forwarded_as_complete() {
    let site = Site::new().await;
    let client = site.raw().await;
    for (earlier, closes_connection) in [false, true].into_iter().enumerate() {
        let mut stream = client.open(&[head("POST", "/upload", &[]), frame(DATA, b"12345")].concat()).await;
        until(|| site.uploads.started() > earlier).await;
        if closes_connection {
            client.quic.close();
        } else {
            stream.send.reset(REQUEST_CANCELLED.try_into().unwrap()).unwrap();
        }
        until(|| site.uploads.open_connections() == 0).await;
        assert_eq!(site.uploads.completed(), 0);
    }
}

#[tokio::test]
async fn a_malformed_head_fails_only_its_own_stream() {
    let site = Site::new().await;
    let client = site.raw().await;
    let with = |fields: &[(&str, &str)]| head("POST", "/upload", fields);
    for (name, request) in [
        ("a second :path", with(&[(":path", "/")])),
        ("a second :path after a header", with(&[("x", "1"), (":path", "/")])),
        (":status", with(&[(":status", "200")])),
        ("no :path", headers(&[(":method", "GET"), (":scheme", "https"), (":authority", "a.example")])),
        ("no :authority", headers(&[(":method", "GET"), (":scheme", "https"), (":path", "/upload")])),
        ("another Host", with(&[("host", "b.example")])),
        ("Transfer-Encoding", with(&[("transfer-encoding", "chunked")])),
        ("Connection", with(&[("connection", "close")])),
        ("TE with a coding", with(&[("te", "gzip")])),
        ("two lengths", with(&[("content-length", "0"), ("content-length", "1")])),
        ("an uppercase name", with(&[("X", "1")])),
        ("a line break in a value", with(&[("x", "1\r\ny: 2")])),
        ("a space in the path", head("GET", "/upload HTTP/1.1", &[])),
    ] {
        let outcome = client.send(&request).await.outcome().await;
        assert!(matches!(outcome, Outcome::Reset(MESSAGE_ERROR) | Outcome::Status(400)), "{name}: {outcome:?}");
    }
    client.round_trip().await;
    assert_eq!((site.uploads.started(), site.echo.requests()), (0, 1));
}

#[tokio::test]
async fn a_frame_on_the_wrong_stream_or_a_closed_control_stream_closes_the_connection() {
    let site = Site::new().await;
    for request in [frame(DATA, b"x"), frame(SETTINGS, &[])] {
        let client = site.raw().await;
        assert_eq!(client.send(&request).await.outcome().await, Outcome::Closed(FRAME_UNEXPECTED));
    }

    let mut client = site.raw().await;
    within(client.control.write_all(&get("/"))).await.unwrap();
    assert_eq!(client.quic.close_code().await, FRAME_UNEXPECTED);

    let mut client = site.raw().await;
    client.control.finish().unwrap();
    assert_eq!(client.quic.close_code().await, CLOSED_CRITICAL_STREAM);
    assert_eq!(site.echo.requests(), 0);
}

#[tokio::test]
async fn a_client_learns_of_a_connection_error_during_a_download() {
    let site = Site::new().await;
    let mut client = site.raw().await;
    let mut download = client.send(&get("/endless")).await;
    within(download.receive.read_exact(&mut [0; 20_000])).await.unwrap();

    within(client.control.write_all(&get("/"))).await.unwrap();
    let error = within(client.quic.connection.closed()).await;
    assert!(matches!(error, ConnectionError::ApplicationClosed(_) | ConnectionError::Reset), "{error}");
}

#[tokio::test]
async fn the_control_stream_is_decoded_in_order_when_its_packets_are_lost() {
    let site = Site::new().await;
    let mut client = site.raw().await;
    client.round_trip().await;

    // The proxy drops the datagrams from another address, so the payload arrives before its frame header.
    client.quic.move_to(2);
    let sent_frames = || client.quic.connection.stats().frame_tx.stream;
    let before = sent_frames();
    within(client.control.write_all(&frame_header(UNKNOWN_FRAME, 2))).await.unwrap();
    until(|| sent_frames() > before).await;

    // Read without their frame header, the two bytes would be an empty DATA frame.
    client.quic.move_back();
    within(client.control.write_all(&[0, 0])).await.unwrap();
    client.control.finish().unwrap();
    assert_eq!(client.quic.close_code().await, CLOSED_CRITICAL_STREAM);
}

#[tokio::test]
async fn streams_that_end_before_their_head_leave_no_memory_behind() {
    let site = Site::new().await;
    let client = site.raw().await;
    client.round_trip().await;
    site.until_active_requests(0).await;
    let before = site.memory();

    for _ in 0..testkit::scaled(300, 20_000) {
        assert_eq!(client.send(&[]).await.outcome().await, Outcome::Reset(REQUEST_INCOMPLETE));
        // Without complete requests in between, the streams would be a flood.
        client.round_trip().await;
    }
    until(|| site.memory() <= before).await;
}
