//! Tests the forwarding options of Gateway API routes: changes per share, retries, timeouts and sessions.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use config::{Action, UpstreamProtocol};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::backend::{Backend, read_head, scripted};
use crate::client::{H2, Reply, connect, get, read_reply, send, until};
use crate::fixture::{Fixture, act, fragment, gateway_listener, pool, pool_name};

const HOST: &str = "a.example";

/// Returns a fixture with one pool per name and address.
async fn fixture_with(pools: &[(&str, &str)]) -> Fixture {
    let mut fixture = Fixture::new().await;
    for (name, address) in pools {
        fixture.members(name, &[address]);
        fixture.commit([pool(name, UpstreamProtocol::Http1)]).await;
    }
    fixture
}

/// Forwards `/app` to `shares` with these settings, streaming the request body.
async fn route(fixture: &mut Fixture, shares: &[(&str, u32)], mut forward: Value) {
    let share = |(name, weight): &(&str, u32)| json!({"pool": {"name": pool_name(name), "weight": weight}});
    forward["shares"] = shares.iter().map(share).collect();
    forward["options"]["streamRequest"] = json!(true);
    let action = act(Action::Forward(serde_json::from_value(forward).unwrap()));
    let edits = [gateway_listener(fixture.http, HOST, None), fragment(&[fixture.http], HOST, vec![("/app", action)])];
    assert_eq!(fixture.commit(edits).await.not_live, []);
}

async fn get_with(fixture: &Fixture, header: &str) -> Reply {
    send(&mut connect(fixture.http).await, &format!("GET /app/x HTTP/1.1\r\nHost: {HOST}\r\n{header}\r\n\r\n")).await
}

/// Starts a backend whose first `failures` connections get `failure` after the request head and `read` bytes of the
/// body. Later connections reach an echo backend.
async fn failing(failures: usize, read: usize, failure: &'static str) -> (String, Arc<AtomicUsize>) {
    let echo = Backend::start("echo").await.address;
    scripted(move |number, mut stream| {
        let echo = echo.clone();
        async move {
            if number >= failures {
                let _closed =
                    tokio::io::copy_bidirectional(&mut stream, &mut TcpStream::connect(echo).await.unwrap()).await;
                return;
            }
            read_head(&mut stream).await;
            stream.read_exact(&mut vec![0; read]).await.unwrap();
            let _closed = (stream.write_all(failure.as_bytes()).await, stream.read_to_end(&mut Vec::new()).await);
        }
    })
    .await
}

const STATUS_500: &str = "HTTP/1.1 500 X\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";

fn retry(backoff_ms: u64) -> Value {
    json!({"retry": {
        "onError": true, "onTimeout": true, "onStatus": [500], "sameMember": true, "backoffMs": backoff_ms, "replayBytes": 8,
    }})
}

#[tokio::test]
async fn the_changes_of_a_share_apply_to_that_share_only() {
    let (one, two) = (Backend::start("one").await, Backend::start("two").await);
    let mut fixture = fixture_with(&[("one", &one.address), ("two", &two.address)]).await;
    let forward = json!({
        "path": {"prefix": "/route"},
        "requestHeaders": {"add": [["x-order", "route"], ["cookie", "b=2"]]},
        "options": {"shareChanges": [{}, {
            "path": {"prefix": "/share"},
            "host": "two.example",
            "requestHeaders": {"add": [["x-order", "share"]]},
            "responseHeaders": {"remove": ["x-backend"]},
        }]},
    });
    for (weights, target, host, order, backend) in [
        ([1, 0], "/route/x", HOST, &["client", "route"][..], Some("one")),
        ([0, 1], "/share/x", "two.example", &["client", "route", "share"], None),
    ] {
        route(&mut fixture, &[("one", weights[0]), ("two", weights[1])], forward.clone()).await;
        let reply = get_with(&fixture, "X-Order: client\r\nCookie: a=1").await;
        assert_eq!((reply.echo()["target"].as_str(), reply.header("x-backend")), (Some(target), backend));
        assert_eq!(reply.upstream_header("host"), [host]);
        assert_eq!(reply.upstream_header("x-order"), order);
        assert_eq!(reply.upstream_header("cookie"), ["a=1; b=2"]);
    }
}

#[tokio::test]
async fn the_only_member_is_retried_until_the_retries_are_used_up() {
    for (retries, status, attempts) in [(0, 500, 1), (1, 500, 2), (2, 200, 3), (5, 200, 3)] {
        let (address, count) = failing(2, 0, STATUS_500).await;
        let mut fixture = fixture_with(&[("app", &address)]).await;
        route(&mut fixture, &[("app", 1)], json!({"retries": retries, "options": retry(10)})).await;
        let began = Instant::now();
        assert_eq!((get(fixture.http, HOST, "/app").await.status, count.load(Ordering::SeqCst)), (status, attempts));
        assert!(began.elapsed() >= Duration::from_millis(10) * (attempts as u32 - 1), "a retry did not back off");
    }
}

#[tokio::test]
async fn the_request_timeout_ends_a_backoff() {
    let (address, count) = failing(1, 0, STATUS_500).await;
    let mut fixture = fixture_with(&[("app", &address)]).await;
    route(&mut fixture, &[("app", 1)], json!({"timeouts": {"requestMs": 300}, "options": retry(3_600_000)})).await;
    assert_eq!((get(fixture.http, HOST, "/app").await.status, count.load(Ordering::SeqCst)), (504, 1));
}

#[tokio::test]
async fn the_attempt_timeout_starts_again_for_a_retry_and_covers_the_response_body() {
    let stalled = "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\npart";
    for (failure, retries, start, end) in
        [("", 0, "504", "Timeout\n"), ("", 1, "200", "0\r\n\r\n"), (stalled, 1, "200", "part")]
    {
        let mut fixture = fixture_with(&[("app", &failing(1, 0, failure).await.0)]).await;
        let forward = json!({"retries": retries, "timeouts": {"attemptMs": 400}, "options": retry(0)});
        route(&mut fixture, &[("app", 1)], forward).await;
        let request = format!("GET /app HTTP/1.1\r\nHost: {HOST}\r\nConnection: close\r\n\r\n");
        let response = crate::client::raw(fixture.http, request.as_bytes()).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {start}")) && response.ends_with(end), "{response}");
    }
}

#[tokio::test]
async fn a_streamed_body_is_replayed_whole_or_not_retried() {
    let chunked = "Transfer-Encoding: chunked\r\nTrailer: x-sum";
    // The first member fails after `early`. The client sends `late` once the retry has begun.
    for (method, framing, early, late, expected) in [
        ("PUT", "Content-Length: 5", "hello", "", Some("hello")),
        ("PUT", "Content-Length: 17", "hello", " wide world!", Some("hello wide world!")),
        ("PUT", chunked, "5\r\nhello\r\n0\r\nx-sum: 1\r\n\r\n", "", Some("hello")),
        ("PUT", chunked, "5\r\nhello\r\n", "1\r\n!\r\n0\r\nx-sum: 1\r\n\r\n", Some("hello!")),
        ("PUT", "Content-Length: 9", "too large", "", None),
        ("POST", "Content-Length: 5", "hello", "", None),
    ] {
        let (address, count) = failing(1, early.len(), STATUS_500).await;
        let mut fixture = fixture_with(&[("app", &address)]).await;
        route(&mut fixture, &[("app", 1)], json!({"options": retry(0)})).await;
        let mut client = connect(fixture.http).await;
        let request = format!("{method} /app HTTP/1.1\r\nHost: {HOST}\r\n{framing}\r\n\r\n{early}");
        client.write_all(request.as_bytes()).await.unwrap();
        until(|| late.is_empty() || count.load(Ordering::SeqCst) == 2).await;
        client.write_all(late.as_bytes()).await.unwrap();
        let reply = read_reply(&mut client).await;
        let Some(body) = expected else {
            assert_eq!((reply.status, count.load(Ordering::SeqCst)), (500, 1), "{request}");
            continue;
        };
        let echo = reply.echo();
        assert_eq!(
            (echo["body"].as_str(), echo["trailers"].is_string()),
            (Some(body), framing == chunked),
            "{request}"
        );
    }
}

#[tokio::test]
async fn a_session_keeps_its_share_until_it_expires_or_its_member_is_gone() {
    let (one, two) = (Backend::start("one").await, Backend::start("two").await);
    for (in_header, response_header, prefix) in [(false, "set-cookie", "Cookie: "), (true, "s", "S: ")] {
        let mut fixture = fixture_with(&[("one", &one.address), ("two", &two.address)]).await;
        let affinity =
            json!({"name": "s", "path": "/", "persistent": true, "inHeader": in_header, "absoluteTimeout": 3600});
        let forward = json!({"options": {"balancing": {"cookie": affinity}}});
        route(&mut fixture, &[("one", 1), ("two", 0)], forward.clone()).await;
        let first = get(fixture.http, HOST, "/app").await;
        let session = format!("{prefix}{}", first.header(response_header).unwrap().split(';').next().unwrap());
        route(&mut fixture, &[("two", 1), ("one", 0)], forward).await;
        let outcome = async |fixture: &Fixture, session: &str| {
            let reply = get_with(fixture, session).await;
            (reply.header("x-backend").unwrap().to_owned(), reply.header(response_header).is_some())
        };
        assert_eq!(outcome(&fixture, &session).await, ("one".to_owned(), false));
        // The value ends with the start of the session in milliseconds.
        let (token, began_ms) = session.split_at(session.len() - 11);
        let expired = format!("{token}{:x}", u64::from_str_radix(began_ms, 16).unwrap() - 3_600_000);
        for invalid in [&expired, token] {
            assert_eq!(outcome(&fixture, invalid).await, ("two".to_owned(), true), "{invalid}");
        }
        fixture.members("one", &[&two.address]);
        assert_eq!(outcome(&fixture, &session).await, ("two".to_owned(), true));
    }
}

#[tokio::test]
async fn a_session_keeps_its_share_among_shares_of_one_service() {
    let backend = Backend::start("one").await;
    let mut fixture = fixture_with(&[("one", &backend.address)]).await;
    let changes = ["0", "1", "2"].map(|share| json!({"responseHeaders": {"set": [["x-share", share]]}}));
    let affinity = json!({"name": "s", "path": "/", "persistent": true});
    let forward = json!({"options": {"balancing": {"cookie": affinity}, "shareChanges": changes}});
    for share in 0..3 {
        route(&mut fixture, &[0, 1, 2].map(|at| ("one", u32::from(at == share))), forward.clone()).await;
        let first = get(fixture.http, HOST, "/app").await;
        let session = format!("Cookie: {}", first.header("set-cookie").unwrap().split(';').next().unwrap());
        route(&mut fixture, &[0, 1, 2].map(|at| ("one", u32::from(at != share))), forward.clone()).await;
        assert_eq!(get_with(&fixture, &session).await.header("x-share"), Some(&*share.to_string()));
    }
}

#[tokio::test]
async fn a_timeout_ends_a_grpc_stream_with_deadline_exceeded() {
    let stalled = "HTTP/1.1 200 OK\r\nContent-Type: application/grpc\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n";
    let mut fixture = fixture_with(&[("one", &failing(1, 0, stalled).await.0)]).await;
    route(&mut fixture, &[("one", 1)], json!({"timeouts": {"requestMs": 500}})).await;
    let request = http::Request::post(format!("http://{HOST}/app")).header("content-type", "application/grpc");
    let mut client = H2::over(connect(fixture.http).await).await;
    let (reply, trailers) = client.send(request.body(Default::default()).unwrap()).await;
    assert_eq!((&*reply.body, trailers.unwrap()["grpc-status"].to_str().unwrap()), ("a", "4"));
}

#[tokio::test]
async fn stripping_a_prefix_never_produces_a_network_path_reference() {
    let backend = Backend::start("one").await;
    let mut fixture = fixture_with(&[("one", &backend.address)]).await;
    route(&mut fixture, &[("one", 1)], json!({"path": {"prefix": "/"}})).await;
    for (path, forwarded) in [("/app//x/admin", "/x/admin"), ("/app///x", "/x"), ("/app/x//y", "/x//y")] {
        assert_eq!(get(fixture.http, HOST, path).await.echo()["target"], forwarded);
    }
}
