//! Tests that no request is lost when a backend closes an idle connection, stops or dies.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use config::{Balancing, ForwardAction, Retry, UpstreamProtocol};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::SetOnce;

use crate::backend::{Backend, read_head, refusing, scripted};
use crate::client::{connect, get, read_reply, send, until};
use crate::fixture::{Fixture, pool};
use crate::overload::{DATA, SETTINGS, frame, read_frame, request, until_closed};

const POST: &str = "POST / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 5\r\n\r\nhello";

/// Starts a backend that responds once on each connection, with these header lines, and closes it at the next request.
async fn closing_when_reused(lines: &'static str) -> (String, Arc<AtomicUsize>) {
    scripted(move |_, mut stream| async move {
        read_head(&mut stream).await;
        let response = format!("HTTP/1.1 200 OK\r\n{lines}Content-Length: 0\r\n\r\n");
        stream.write_all(response.as_bytes()).await.unwrap();
        read_head(&mut stream).await;
    })
    .await
}

#[tokio::test]
async fn a_stale_connection_uses_up_no_try_and_its_member_can_be_tried_again() {
    let mut fixture = Fixture::new().await;
    let (healthy, _) = closing_when_reused("").await;
    for strategy in [Balancing::RoundRobin, Balancing::default()] {
        for _ in 0..10 {
            // A new address is not backing off.
            let change =
                |forward: &mut ForwardAction| (forward.retries, forward.options.balancing) = (1, strategy.clone());
            fixture.serve("a.example", &[&healthy, &refusing()], change).await;
            for _ in 0..3 {
                assert_eq!(get(fixture.http, "a.example", "/").await.status, 200);
            }
        }
    }
}

#[tokio::test]
async fn a_request_that_kills_every_connection_gets_at_most_one_further_attempt() {
    for (retry, attempts) in [(Retry::default(), 4), (Retry { same_member: true, ..Retry::default() }, 3)] {
        let (mut fixture, killed) = (Fixture::new().await, Arc::new(AtomicUsize::new(0)));
        let mut members = Vec::new();
        for _ in 0..8 {
            let killed = Arc::clone(&killed);
            let script = move |_, mut stream| {
                let killed = Arc::clone(&killed);
                async move {
                    while read_head(&mut stream).await.starts_with("GET / ") {
                        stream.write_all(b"HTTP/1.1 204 OK\r\n\r\n").await.unwrap();
                    }
                    killed.fetch_add(1, Ordering::SeqCst);
                }
            };
            members.push(scripted(script).await.0);
        }
        let members: Vec<_> = members.iter().map(String::as_str).collect();
        fixture.serve("a.example", &members, |forward| forward.options.retry = retry).await;
        for _ in 0..8 {
            assert_eq!(get(fixture.http, "a.example", "/").await.status, 204);
        }

        assert_eq!(get(fixture.http, "a.example", "/kill").await.status, 502);
        assert_eq!(killed.load(Ordering::SeqCst), attempts);
    }
}

#[tokio::test]
async fn a_connection_is_reused_only_within_the_idle_timeouts_of_the_backend_and_the_listener() {
    for (lines, options, status) in [
        ("", json!({}), 502),
        ("Keep-Alive: timeout=60\r\n", json!({}), 502),
        ("Keep-Alive: timeout=99999999999999999, max=5\r\n", json!({}), 502),
        ("Keep-Alive: max=5, Timeout=1\r\n", json!({}), 200),
        ("Keep-Alive: timeout=0\r\n", json!({}), 200),
        ("Keep-Alive: timeout=60\r\n", json!({"backendIdleMs": 500}), 200),
    ] {
        let mut fixture = Fixture::new().await;
        fixture.listen_with(options).await;
        fixture.serve("a.example", &[&closing_when_reused(lines).await.0], |_| {}).await;
        assert_eq!(get(fixture.http, "a.example", "/").await.status, 200);

        // sleep: the connection is idle for most of a second.
        tokio::time::sleep(Duration::from_millis(600)).await;
        // A POST on the old connection cannot be retried.
        assert_eq!(send(&mut connect(fixture.http).await, POST).await.status, status, "{lines}");
    }
}

#[tokio::test]
async fn a_post_is_retried_only_if_an_http_2_backend_declares_it_unprocessed() {
    let go_away = |last: u32, code: u32| frame(7, 0, 0, &[last, code].map(u32::to_be_bytes).concat());
    let reset = |code: u32| frame(3, 0, 1, &code.to_be_bytes());
    for (name, answer, status) in [
        ("GOAWAY", go_away(0, 0), 200),
        ("GOAWAY with an error", go_away(0, 2), 200),
        ("REFUSED_STREAM", reset(7), 200),
        ("GOAWAY after the stream", go_away(1, 0), 502),
        ("GOAWAY with an error after the stream", go_away(1, 7), 502),
        ("INTERNAL_ERROR", reset(2), 502),
    ] {
        let (mut fixture, good) = (Fixture::new().await, Backend::start("good").await);
        let (stopping, connections) = scripted(move |_, mut stream| {
            let answer = answer.clone();
            async move {
                stream.read_exact(&mut [0; 24]).await.unwrap();
                stream.write_all(&frame(SETTINGS, 0, 0, &[])).await.unwrap();
                while read_frame(&mut stream).await != DATA {}
                stream.write_all(&answer).await.unwrap();
                stream.shutdown().await.unwrap();
                until_closed(&mut stream).await;
            }
        })
        .await;
        let round_robin = |forward: &mut ForwardAction| forward.options.balancing = Balancing::RoundRobin;
        fixture.serve("a.example", &[&stopping, &good.address], round_robin).await;
        fixture.commit([pool("a.example", UpstreamProtocol::H2)]).await;

        let mut worst = 200;
        while connections.load(Ordering::SeqCst) == 0 {
            let reply = send(&mut connect(fixture.http).await, POST).await;
            assert!(reply.status != 200 || reply.echo()["body"] == "hello", "{name}: {reply:?}");
            worst = worst.max(reply.status);
        }
        assert_eq!(worst, status, "{name}");
    }
}

#[tokio::test]
async fn the_long_polls_of_a_pod_that_dies_all_move_to_the_other() {
    let (mut fixture, survivor) = (Fixture::new().await, Backend::start("survivor").await);
    let death = Arc::new(SetOnce::new());
    let dies = Arc::clone(&death);
    let (dying, connections) = scripted(move |_, mut stream| {
        let dies = Arc::clone(&dies);
        async move {
            read_head(&mut stream).await;
            dies.wait().await;
        }
    })
    .await;
    let round_robin = |forward: &mut ForwardAction| forward.options.balancing = Balancing::RoundRobin;
    fixture.serve("a.example", &[&dying, &survivor.address], round_robin).await;

    let mut polls = Vec::new();
    for _ in 0..100 {
        polls.push(connect(fixture.http).await);
        polls.last_mut().unwrap().write_all(request("a.example", "/gate").as_bytes()).await.unwrap();
    }
    until(|| survivor.requests() == 50 && connections.load(Ordering::SeqCst) == 50).await;
    death.set(()).unwrap();
    until(|| survivor.requests() == 100).await;
    survivor.gate.add_permits(100);
    for poll in &mut polls {
        assert_eq!(read_reply(poll).await.status, 200);
    }
}
