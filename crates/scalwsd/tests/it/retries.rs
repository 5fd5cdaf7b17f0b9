//! Tests upstream retries and timeouts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use config::{Balancing, ForwardAction, Retry, Timeouts};
use futures_util::future::join_all;
use socket2::{SockFilter, SockRef};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::backend::{Backend, read_head, refusing, responding, scripted};
use crate::client::{connect, get, send, within};
use crate::fixture::Fixture;

const OK: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
/// `BPF_RET | BPF_K` with 0 drops every packet (socket(7), `SO_ATTACH_FILTER`).
const DROP_ALL: [SockFilter; 1] = [SockFilter::new(0x06, 0, 0, 0)];

#[tokio::test]
async fn a_refused_connection_is_retried_even_with_a_body() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&refusing(), &refusing(), &backend.address], |_| {}).await;
    for _ in 0..20 {
        let request = "POST / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 5\r\n\r\nhello";
        let reply = send(&mut connect(fixture.http).await, request).await;
        assert_eq!((reply.status, reply.echo()["body"].as_str()), (200, Some("hello")));
    }
    assert_eq!(backend.requests(), 20);
}

#[tokio::test]
async fn exhausted_retries_are_502() {
    let mut fixture = Fixture::new().await;
    fixture.serve("a.example", &[&refusing(), &refusing(), &refusing(), &refusing()], |f| f.retries = 2).await;
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 502);
    let text = fixture.worker.proxy.metrics().text();
    assert!(text.contains("scalwsd_upstream_retries_total 2\n"), "{text}");
}

/// The first `good` connections serve one request and close on the second. Later ones never respond.
async fn dies_when_used_again(good: usize) -> (String, Arc<AtomicUsize>) {
    scripted(move |number, mut stream| async move {
        read_head(&mut stream).await;
        if number < good {
            stream.write_all(OK).await.unwrap();
            read_head(&mut stream).await;
        }
    })
    .await
}

#[tokio::test]
async fn a_stale_connection_is_retried_for_idempotent_requests() {
    let mut fixture = Fixture::new().await;
    let (address, connections) = dies_when_used_again(2).await;
    fixture.serve("a.example", &[&address], |_| {}).await;
    let mut stream = connect(fixture.http).await;
    for _ in 0..2 {
        assert_eq!(send(&mut stream, "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n").await.status, 200);
    }
    assert_eq!(connections.load(Ordering::SeqCst), 2);
}

#[tokio::test]
async fn a_retry_sends_the_same_head() {
    for header in ["X-Mixed-Case: 1", "Content-Length: 0", "Authorization: NTLM a", "Connection: upgrade\r\nUpgrade: a"]
    {
        let (heads, mut received) = tokio::sync::mpsc::unbounded_channel();
        let member = || {
            let heads = heads.clone();
            scripted(move |_, mut stream| {
                let heads = heads.clone();
                async move { heads.send(read_head(&mut stream).await).unwrap() }
            })
        };
        let (mut fixture, (one, _), (two, _)) = (Fixture::new().await, member().await, member().await);
        fixture.serve("a.example", &[&one, &two], |_| {}).await;
        let request = format!("GET /?a HTTP/1.1\r\nHost: a.example\r\n{header}\r\n\r\n");
        assert_eq!(send(&mut connect(fixture.http).await, &request).await.status, 502);
        let first = received.try_recv().unwrap();
        assert!(first.contains(header.lines().last().unwrap()), "{first}");
        assert_eq!(received.try_recv().unwrap(), first);
    }
}

#[tokio::test]
async fn a_non_idempotent_or_streamed_request_is_not_resent() {
    for request in [
        "POST / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 0\r\n\r\n",
        "PUT / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 1\r\n\r\nx",
    ] {
        let mut fixture = Fixture::new().await;
        let (address, connections) = dies_when_used_again(9).await;
        fixture.serve("a.example", &[&address], |_| {}).await;
        let mut stream = connect(fixture.http).await;
        assert_eq!(send(&mut stream, "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n").await.status, 200);
        assert_eq!(send(&mut stream, request).await.status, 502, "{request}");
        assert_eq!(connections.load(Ordering::SeqCst), 1);
    }
}

#[tokio::test]
async fn a_failed_new_connection_is_not_retried_on_the_same_member() {
    let mut fixture = Fixture::new().await;
    let (address, connections) = dies_when_used_again(0).await;
    fixture.serve("a.example", &[&address], |_| {}).await;
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 502);
    assert_eq!(connections.load(Ordering::SeqCst), 1);
}

/// Returns the status of a request whose member goes silent after its kernel has acknowledged the request, and the
/// number of retries. An earlier request has used the connection if `reused`.
async fn lose_the_node(method: &str, retry: Retry, reused: bool) -> (u16, u64) {
    let is_lost = Arc::new(AtomicBool::new(false));
    let member = || {
        let is_lost = Arc::clone(&is_lost);
        scripted(move |_, mut stream| {
            let is_lost = Arc::clone(&is_lost);
            async move {
                while let head = read_head(&mut stream).await
                    && !head.is_empty()
                {
                    if head.contains("/lose") && !is_lost.swap(true, Ordering::SeqCst) {
                        SockRef::from(&stream).attach_filter(&DROP_ALL).unwrap();
                        std::future::pending::<()>().await;
                    }
                    stream.write_all(OK).await.unwrap();
                }
            }
        })
    };
    let (mut fixture, (one, _), (two, _)) = (Fixture::new().await, member().await, member().await);
    fixture.worker.members.set_tcp_timeout(Duration::from_secs(3));
    let change = |f: &mut ForwardAction| (f.options.retry, f.timeouts.idle_ms) = (retry, Some(3_600_000));
    fixture.serve("a.example", &[&one, &two], change).await;
    let mut stream = connect(fixture.http).await;
    // Both members get a connection.
    for _ in 0..if reused { 20 } else { 0 } {
        assert_eq!(send(&mut stream, "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n").await.status, 200);
    }
    let reply = send(&mut stream, &format!("{method} /lose HTTP/1.1\r\nHost: a.example\r\n\r\n")).await;
    (reply.status, fixture.worker.proxy.metrics().retries.get())
}

/// No retransmission reveals this loss. The cases run concurrently, because keepalive probes take 3 s.
#[tokio::test]
async fn a_node_that_is_lost_before_the_response_is_a_timeout_and_retried_as_configured() {
    let cases = [
        ("GET", true, true, (200, 1)),
        ("GET", false, true, (200, 1)),
        ("GET", true, false, (200, 1)),
        ("GET", false, false, (504, 0)),
        ("POST", true, true, (504, 0)),
    ];
    let cases = [false, true].into_iter().flat_map(|reused| cases.map(|case| (reused, case)));
    join_all(cases.map(async |(reused, (method, on_error, on_timeout, expected))| {
        let retry = Retry { on_error, on_timeout, ..Retry::default() };
        assert_eq!(lose_the_node(method, retry, reused).await, expected, "{method} {on_error} {on_timeout} {reused}");
    }))
    .await;
}

/// Both cases take 12 s, so they run concurrently.
#[tokio::test]
async fn a_silent_member_fails_its_requests_early_only_if_it_has_left_the_endpoints() {
    let outcome = async |is_removed: bool| {
        let (sender, mut requests) = tokio::sync::mpsc::unbounded_channel();
        let script = move |_, mut stream| {
            let sender = sender.clone();
            async move {
                read_head(&mut stream).await;
                sender.send(stream).unwrap();
            }
        };
        let mut fixture = Fixture::new().await;
        if is_removed {
            fixture.worker.members.set_tcp_timeout(Duration::from_secs(3_600));
        }
        fixture.serve("a.example", &[&scripted(script).await.0], |f| f.timeouts.idle_ms = Some(3_600_000)).await;
        let mut client = connect(fixture.http).await;
        let backend = async {
            let mut stream = requests.recv().await.unwrap();
            SockRef::from(&stream).attach_filter(&DROP_ALL).unwrap();
            if is_removed {
                fixture.members("a.example", &[]);
            } else {
                // sleep: this is the network outage.
                tokio::time::sleep(Duration::from_secs(12)).await;
                SockRef::from(&stream).detach_filter().unwrap();
                stream.write_all(OK).await.unwrap();
            }
            stream
        };
        tokio::join!(send(&mut client, "POST / HTTP/1.1\r\nHost: a.example\r\n\r\n"), backend).0.status
    };
    assert_eq!(tokio::join!(outcome(false), outcome(true)), (200, 504));
}

#[tokio::test]
async fn retries_to_a_failing_backend_are_limited_but_failed_connects_are_not() {
    const BUSY: &str = "HTTP/1.1 503 Busy\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    let mut fixture = Fixture::new().await;
    let retry = |forward: &mut ForwardAction| {
        forward.options.retry = Retry { on_status: vec![503], same_member: true, ..Retry::default() };
        forward.retries = 2;
    };
    for host in ["busy.example", "other.example"] {
        fixture.serve(host, &[&responding(BUSY).await], retry).await;
    }
    fixture.serve("gone.example", &[&refusing()], retry).await;
    let metrics = fixture.worker.proxy.metrics();
    let retries_of = async |host, requests, status| {
        let before = metrics.retries.get();
        for _ in 0..requests {
            assert_eq!(get(fixture.http, host, "/").await.status, status);
        }
        metrics.retries.get() - before
    };
    assert_eq!(retries_of("gone.example", 200, 502).await, 400);
    assert_eq!(metrics.retries_refused.get(), 0);
    // 10, and some more for each 2 s that a slow machine takes.
    let retries = retries_of("busy.example", 200, 503).await;
    assert!((10..100).contains(&retries), "{retries}");
    assert!(metrics.retries_refused.get() >= 100);
    assert_eq!(retries_of("other.example", 5, 503).await, 10);
}

fn limits(idle_ms: u64, request_ms: u64) -> impl FnOnce(&mut ForwardAction) {
    move |forward| {
        forward.timeouts = Timeouts {
            connect_ms: None,
            idle_ms: Some(idle_ms),
            request_ms: Some(request_ms),
            send_ms: None,
            attempt_ms: None,
        };
    }
}

#[tokio::test]
async fn idle_and_request_timeouts_are_504() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("idle.example", &[&backend.address], limits(50, 0)).await;
    fixture.serve("whole.example", &[&backend.address], limits(0, 50)).await;
    for host in ["idle.example", "whole.example"] {
        assert_eq!(get(fixture.http, host, "/hang").await.status, 504, "{host}");
    }
    assert_eq!(get(fixture.http, "idle.example", "/").await.status, 200);
}

#[tokio::test]
async fn a_stalled_response_is_aborted() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], limits(50, 0)).await;
    let mut stream = connect(fixture.http).await;
    within(stream.write_all(b"GET /stream HTTP/1.1\r\nHost: a.example\r\n\r\n")).await.unwrap();
    let mut text = Vec::new();
    let _reset = within(stream.read_to_end(&mut text)).await;
    let text = String::from_utf8(text).unwrap();
    assert!(text.contains("first") && !text.ends_with("0\r\n\r\n"), "{text}");
    assert!(fixture.worker.proxy.metrics().text().contains("upstream_responses_aborted_total 1\n"));
}

#[tokio::test]
async fn a_client_that_stops_sending_is_408() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], limits(100, 0)).await;
    let mut stream = connect(fixture.http).await;
    let reply = send(&mut stream, "POST / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 9\r\n\r\nhalf").await;
    assert_eq!(reply.status, 408);
}

#[tokio::test]
async fn upload_progress_resets_the_idle_timeout() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], limits(400, 0)).await;
    let mut stream = connect(fixture.http).await;
    within(stream.write_all(b"POST / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 10\r\n\r\n")).await.unwrap();
    let began = std::time::Instant::now();
    for _ in 0..10 {
        // sleep: each pause is below the idle timeout, but their sum exceeds it.
        tokio::time::sleep(Duration::from_millis(60)).await;
        within(stream.write_all(b"x")).await.unwrap();
    }
    assert!(began.elapsed() > Duration::from_millis(400));
    assert_eq!(send(&mut stream, "").await.status, 200);
}

#[tokio::test]
async fn retry_conditions_come_from_the_route() {
    let (mut fixture, good) = (Fixture::new().await, Backend::start("good").await);
    let busy = responding("HTTP/1.1 503 Busy\r\nConnection: close\r\nContent-Length: 0\r\n\r\n").await;
    let (garbled, dead) = (responding("no HTTP\r\n\r\n").await, refusing());
    for (bad, retry, method, streamed, worst) in [
        (&garbled, "{}", "PUT", false, 200),
        (&garbled, "{}", "PUT", true, 502),
        (&garbled, "{}", "POST", false, 502),
        (&garbled, r#"{"nonIdempotent": true}"#, "POST", false, 200),
        (&garbled, r#"{"onError": false}"#, "PUT", false, 502),
        (&dead, r#"{"onError": false}"#, "PUT", false, 502),
        (&busy, "{}", "PUT", false, 503),
        (&busy, r#"{"onStatus": [503]}"#, "PUT", false, 200),
        (&busy, r#"{"onStatus": [503]}"#, "POST", false, 503),
    ] {
        let change = |forward: &mut ForwardAction| {
            forward.options.retry = serde_json::from_str(retry).unwrap();
            (forward.options.stream_request, forward.options.balancing) = (streamed, Balancing::RoundRobin);
        };
        fixture.serve("a.example", &[bad, &good.address], change).await;
        let request = format!("{method} / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 5\r\n\r\nhello");
        // Round robin sends one of the two to the bad member first.
        let replies = [
            send(&mut connect(fixture.http).await, &request).await,
            send(&mut connect(fixture.http).await, &request).await,
        ];
        assert_eq!(replies[0].status.max(replies[1].status), worst, "{retry} {method}, streamed: {streamed}");
        assert!(replies.iter().all(|reply| reply.status != 200 || reply.echo()["body"] == "hello"), "{replies:?}");
    }
}

#[tokio::test]
async fn timeouts_are_retried_once_per_member_within_the_time_limit() {
    let (a, b) = (Backend::start("a").await, Backend::start("b").await);
    for (on_timeout, within_ms, retries) in [(true, 0, 1), (false, 0, 0), (true, 1, 0)] {
        let (mut fixture, retry) = (Fixture::new().await, Retry { on_timeout, within_ms, ..Retry::default() });
        let change = |f: &mut ForwardAction| (f.options.retry, f.timeouts.idle_ms) = (retry, Some(20));
        fixture.serve("a.example", &[&a.address, &b.address], change).await;
        assert_eq!(get(fixture.http, "a.example", "/hang").await.status, 504);
        assert_eq!(fixture.worker.proxy.metrics().retries.get(), retries, "{on_timeout} {within_ms}");
    }
}
