//! Tests response compression: its headers, streaming, trailers and errors.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

use crate::backend::{read_head, responding, scripted};
use crate::client::{connect, within};
use crate::fixture::Fixture;

const ENCODINGS: [&str; 3] = ["gzip", "br", "zstd"];

/// Serves `backend` as `a.example`, and compresses every media type.
async fn compressing(backend: &str, buffer_response: bool) -> Fixture {
    let mut fixture = Fixture::new().await;
    fixture.serve("a.example", &[backend], |forward| forward.options.buffer_response = buffer_response).await;
    fixture.listen_with(json!({"compression": {"encodings": ENCODINGS, "types": ["*"], "minBytes": 10}})).await;
    fixture
}

async fn get(fixture: &Fixture, accepted: &str, http2: bool) -> Response<Incoming> {
    let io = TokioIo::new(connect(fixture.http).await);
    let request = Request::get("http://a.example/").header("accept-encoding", accepted).header("te", "trailers");
    let request = request.header("host", "a.example").body(Empty::<Bytes>::new()).unwrap();
    if http2 {
        let (mut sender, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), io).await.unwrap();
        tokio::spawn(connection);
        return within(sender.send_request(request)).await.unwrap();
    }
    let (mut sender, connection) = hyper::client::conn::http1::handshake(io).await.unwrap();
    tokio::spawn(connection);
    within(sender.send_request(request)).await.unwrap()
}

/// Returns the text that can be decoded, and whether the stream is complete.
fn decode(encoding: &str, bytes: &[u8]) -> (String, bool) {
    let mut decoder: Box<dyn Read + '_> = match encoding {
        "gzip" => Box::new(flate2::read::GzDecoder::new(bytes)),
        "br" => Box::new(brotli::Decompressor::new(bytes, 4096)),
        "zstd" => Box::new(zstd::Decoder::new(bytes).unwrap()),
        _ => Box::new(bytes),
    };
    let mut text = Vec::new();
    let is_complete = decoder.read_to_end(&mut text).is_ok();
    (String::from_utf8(text).unwrap(), is_complete)
}

#[tokio::test]
async fn a_response_is_compressed_only_if_the_listener_and_the_client_ask_for_it() {
    let text: String = (0..50_000).map(|n| format!("line {n}\n")).collect();
    let head =
        "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: text/plain\r\nETag: \"1\"\r\nAccept-Ranges: bytes";
    let backend = responding(format!("{head}\r\nContent-Length: {}\r\n\r\n{text}", text.len())).await;
    let headers = |response: &Response<Incoming>| {
        let value = |name| response.headers().get(name).map_or("", |value| value.to_str().unwrap());
        ["content-encoding", "vary", "etag", "accept-ranges", "content-length"].map(value).join("|")
    };
    for (http2, buffer_response) in [(false, false), (true, true)] {
        let mut fixture = compressing(&backend, buffer_response).await;
        for encoding in ENCODINGS {
            let response = get(&fixture, encoding, http2).await;
            assert_eq!(headers(&response), format!("{encoding}|Accept-Encoding|W/\"1\"||"));
            let bytes = within(response.collect()).await.unwrap().to_bytes();
            assert!(bytes.len() < text.len() / 2, "{encoding}: {} bytes", bytes.len());
            assert!(decode(encoding, &bytes) == (text.clone(), true), "{encoding}");
        }
        let unchanged = format!("\"1\"|bytes|{}", text.len());
        assert_eq!(headers(&get(&fixture, "deflate", http2).await), format!("|Accept-Encoding|{unchanged}"));
        fixture.listen_with(json!({})).await;
        assert_eq!(headers(&get(&fixture, "gzip", http2).await), format!("||{unchanged}"));
    }
}

/// Starts a backend that sends the chunk `first`, waits for a permit, and then sends `rest` and closes.
async fn pausing(media_type: &'static str, rest: &'static str) -> (String, Arc<Semaphore>) {
    let gate = Arc::new(Semaphore::new(0));
    let shared = Arc::clone(&gate);
    let script = move |_, mut stream: TcpStream| {
        let gate = Arc::clone(&shared);
        async move {
            read_head(&mut stream).await;
            let head = format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: {media_type}\r\nTrailer: x-sum");
            let first = format!("{head}\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nfirst\r\n");
            stream.write_all(first.as_bytes()).await.unwrap();
            gate.acquire().await.unwrap().forget();
            stream.write_all(rest.as_bytes()).await.unwrap();
        }
    };
    (scripted(script).await.0, gate)
}

/// Reads until the first chunk can be decoded, and returns the bytes so far.
async fn read_first(encoding: &str, body: &mut Incoming) -> Vec<u8> {
    let mut bytes = Vec::new();
    while decode(encoding, &bytes).0 != "first" {
        bytes.extend(within(body.frame()).await.unwrap().unwrap().into_data().unwrap());
    }
    bytes
}

#[tokio::test]
async fn no_chunk_waits_for_the_next_and_trailers_are_kept() {
    for (media_type, is_compressed) in [("text/plain", true), ("text/event-stream", false), ("application/grpc", false)]
    {
        let (backend, gate) = pausing(media_type, "6\r\nsecond\r\n0\r\nx-sum: 1\r\n\r\n").await;
        let fixture = compressing(&backend, false).await;
        for accepted in ENCODINGS {
            let (head, mut body) = get(&fixture, accepted, true).await.into_parts();
            assert_eq!(head.headers.contains_key("content-encoding"), is_compressed, "{media_type}");
            let encoding = if is_compressed { accepted } else { "identity" };
            let mut bytes = read_first(encoding, &mut body).await;
            gate.add_permits(1);
            let rest = within(body.collect()).await.unwrap();
            assert_eq!(rest.trailers().unwrap()["x-sum"], "1", "{media_type} {accepted}");
            bytes.extend(rest.to_bytes());
            assert_eq!(decode(encoding, &bytes), ("firstsecond".to_owned(), true), "{media_type} {accepted}");
        }
    }
}

#[tokio::test]
async fn a_truncated_response_stays_an_error() {
    let (backend, gate) = pausing("text/plain", "6\r\nsec").await;
    let fixture = compressing(&backend, false).await;
    for http2 in [false, true] {
        let mut body = get(&fixture, "gzip", http2).await.into_body();
        read_first("gzip", &mut body).await;
        gate.add_permits(1);
        assert!(within(body.collect()).await.is_err(), "HTTP/2: {http2}");
    }
}

#[tokio::test]
async fn the_compression_of_a_route_replaces_that_of_the_listener() {
    let response =
        "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: text/html\r\nContent-Length: 11\r\n\r\nhello world";
    let backend = responding(response).await;
    for listener in [json!(null), json!({"encodings": ["gzip"], "types": ["*"], "minBytes": 1})] {
        let mut fixture = Fixture::new().await;
        fixture.listen_with(json!({"compression": listener})).await;
        for (encodings, types, expected) in [
            (json!(["br"]), json!([]), Some("br")),
            (json!(["br"]), json!(["text/css"]), None),
            (json!([]), json!([]), None),
        ] {
            let own = serde_json::from_value(json!({"encodings": encodings, "types": types, "minBytes": 1})).unwrap();
            fixture.serve("a.example", &[&backend], |forward| forward.options.compression = own).await;
            let response = get(&fixture, "gzip, br", false).await;
            let encoding = response.headers().get("content-encoding").map(|value| value.to_str().unwrap());
            assert_eq!(encoding, expected, "{encodings} {types} on {listener}");
        }
    }
}
