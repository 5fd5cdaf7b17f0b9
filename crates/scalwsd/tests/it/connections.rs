//! Tests when an HTTP/1 connection to a client or to a member carries another message, and when it closes.

use std::sync::atomic::Ordering;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use crate::backend::{Backend, read_head, responding, scripted};
use crate::client::{H2, connect, get, raw, send, until, within};
use crate::fixture::Fixture;

const GET: &str = "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n";
const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";

#[tokio::test]
async fn bytes_beyond_a_response_never_reach_another_client() {
    let secret = "HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nsecret";
    for first in [
        OK,
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        "HTTP/1.1 204 No Content\r\nContent-Length: 44\r\n\r\n",
        "HTTP/1.1 304 Not Modified\r\nTransfer-Encoding: chunked\r\n\r\n",
    ] {
        let (address, connections) = scripted(move |number, mut stream: TcpStream| async move {
            read_head(&mut stream).await;
            let response = if number == 0 { format!("{first}{secret}") } else { OK.to_owned() };
            stream.write_all(response.as_bytes()).await.unwrap();
            let _closed = stream.read_to_end(&mut Vec::new()).await;
        })
        .await;
        let mut fixture = Fixture::new().await;
        fixture.serve("a.example", &[&address], |_| {}).await;
        let text = raw(fixture.http, b"GET / HTTP/1.1\r\nHost: a.example\r\nConnection: close\r\n\r\n").await;
        assert!(!text.contains("secret"), "{text}");
        assert_eq!(get(fixture.http, "a.example", "/").await.body, "ok", "{first}");
        assert_eq!(connections.load(Ordering::SeqCst), 2, "{first}");
    }
}

/// Starts a backend that ignores request bodies and responds with the path, and with the connection's login.
async fn forgetful_backend(first_status: &'static str) -> String {
    let script = move |_, mut stream: TcpStream| async move {
        let mut login = String::new();
        while let head = read_head(&mut stream).await.to_lowercase()
            && let Some(path) = head.split(' ').nth(1)
        {
            if let Some(user) = head.lines().find_map(|line| line.strip_prefix("authorization: ")) {
                login = format!(" as {user}");
            }
            let status = if path == "/first" { first_status } else { "200 OK" };
            let response = format!("HTTP/1.1 {status}\r\nX-Seen: {path}{login}\r\nContent-Length: 0\r\n\r\n");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    };
    scripted(script).await.0
}

#[tokio::test]
async fn a_body_that_the_backend_may_ignore_never_reaches_the_next_request() {
    let body = "GET /from-the-body HTTP/1.1\r\nX-Rest: ";
    let length = format!("Content-Length: {}", body.len());
    for (line, fields, rest) in [
        ("POST /first", "Connection: upgrade\r\nUpgrade: foo\r\n", ""),
        ("GET /first", "", ""),
        // The backend responds before the body is sent.
        ("POST /first", "", body),
    ] {
        let mut fixture = Fixture::new().await;
        fixture.serve("a.example", &[&forgetful_backend("200 OK").await], |_| {}).await;
        let mut first = connect(fixture.http).await;
        let early = if rest.is_empty() { body } else { "" };
        let request = format!("{line} HTTP/1.1\r\nHost: a.example\r\n{fields}{length}\r\n\r\n{early}");
        assert_eq!(send(&mut first, &request).await.status, 200);
        let _closed = first.write_all(rest.as_bytes()).await;
        assert_eq!(get(fixture.http, "a.example", "/second").await.header("x-seen"), Some("/second"), "{request}");
    }
}

#[tokio::test]
async fn a_connection_is_not_reused_after_a_204_that_announces_a_body() {
    for (field, connections) in [("Content-Length: 2", 2), ("Transfer-Encoding: chunked", 2), ("Content-Length: 0", 1)]
    {
        let (address, opened) = scripted(move |_, mut stream: TcpStream| async move {
            while !read_head(&mut stream).await.is_empty() {
                stream.write_all(format!("HTTP/1.1 204 OK\r\n{field}\r\n\r\n").as_bytes()).await.unwrap();
            }
        })
        .await;
        let mut fixture = Fixture::new().await;
        fixture.serve("a.example", &[&address], |_| {}).await;
        let mut client = connect(fixture.http).await;
        for _ in 0..2 {
            assert_eq!(send(&mut client, GET).await.status, 204);
        }
        assert_eq!(opened.load(Ordering::SeqCst), connections, "{field}");
    }
}

#[tokio::test]
async fn a_login_that_is_bound_to_a_connection_stays_with_its_client() {
    for scheme in ["ntlm", "Negotiate", "KERBEROS"] {
        let mut fixture = Fixture::new().await;
        let members = [forgetful_backend("401 No").await, forgetful_backend("401 No").await];
        fixture.serve("a.example", &[&members[0], &members[1]], |_| {}).await;
        fixture.serve("b.example", &[&forgetful_backend("200 OK").await], |_| {}).await;
        let mut owner = connect(fixture.http).await;
        send(&mut owner, &format!("GET /first HTTP/1.1\r\nHost: a.example\r\nAuthorization: {scheme} a\r\n\r\n")).await;
        let logged_in = format!("/ as {} a", scheme.to_lowercase());
        for _ in 0..4 {
            assert_eq!(get(fixture.http, "a.example", "/").await.header("x-seen"), Some("/"), "another client");
            let elsewhere = send(&mut owner, "GET / HTTP/1.1\r\nHost: b.example\r\n\r\n").await;
            assert_eq!(elsewhere.header("x-seen"), Some("/"), "another backend");
            assert_eq!(send(&mut owner, GET).await.header("x-seen"), Some(&*logged_in));
        }
        drop(owner);
        within(fixture.worker.proxy.connections.all_closed()).await;
        for _ in 0..4 {
            assert_eq!(
                get(fixture.http, "a.example", "/").await.header("x-seen"),
                Some("/"),
                "after the owner has left"
            );
        }
    }
}

#[tokio::test]
async fn an_http_2_client_gets_no_content_length_that_it_would_reject() {
    for (response, expected) in [
        ("204 No Content\r\nContent-Length: 2\r\n\r\n{}", (204, None)),
        ("200 OK\r\nContent-Length: 0\r\nContent-Length: 0\r\n\r\n", (200, None)),
        ("200 OK\r\nContent-Length: 0, 0\r\n\r\n", (200, None)),
        ("200 OK\r\nContent-Length: 2, 2\r\n\r\n{}", (200, Some("2"))),
        ("304 Not Modified\r\nContent-Length: x\r\n\r\n", (304, None)),
    ] {
        let mut fixture = Fixture::new().await;
        fixture.serve("a.example", &[&responding(format!("HTTP/1.1 {response}")).await], |_| {}).await;
        let reply = H2::over(connect(fixture.http).await).await.get("http://a.example/").await;
        assert_eq!((reply.status, reply.header("content-length")), expected, "{response}");
    }
}

#[tokio::test]
async fn a_client_that_disconnects_closes_the_connection_to_the_member() {
    let post = "POST / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 2\r\n\r\n";
    let partial = "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf";
    for (request, response) in [(GET, ""), (GET, partial), (post, ""), (post, partial), (&format!("{post}ab\r\n"), "")]
    {
        let (events, mut seen) = mpsc::unbounded_channel();
        let (address, _) = scripted(move |_, mut stream: TcpStream| {
            let events = events.clone();
            async move {
                read_head(&mut stream).await;
                stream.write_all(response.as_bytes()).await.unwrap();
                events.send("request").unwrap();
                let _closed = stream.read_to_end(&mut Vec::new()).await;
                events.send("closed").unwrap();
            }
        })
        .await;
        let mut fixture = Fixture::new().await;
        fixture.serve("a.example", &[&address], |forward| forward.options.stream_request = true).await;
        let mut client = connect(fixture.http).await;
        client.write_all(request.as_bytes()).await.unwrap();
        assert_eq!(within(seen.recv()).await, Some("request"));
        if !response.is_empty() {
            read_head(&mut client).await;
        }
        drop(client);
        assert_eq!(within(seen.recv()).await, Some("closed"), "{request:?} {response:?}");
        until(|| fixture.worker.proxy.connections.count() == 0).await;
    }
}

#[tokio::test]
async fn an_idle_connection_that_the_member_closed_is_released_and_not_reused() {
    let (closed, mut seen) = mpsc::unbounded_channel();
    let (address, _) = scripted(move |_, mut stream: TcpStream| {
        let closed = closed.clone();
        async move {
            read_head(&mut stream).await;
            stream.write_all(OK.as_bytes()).await.unwrap();
            stream.shutdown().await.unwrap();
            closed.send(stream.read_to_end(&mut Vec::new()).await.unwrap()).unwrap();
        }
    })
    .await;
    let mut fixture = Fixture::new().await;
    fixture.serve("a.example", &[&address], |forward| forward.retries = 0).await;
    for _ in 0..2 {
        assert_eq!(get(fixture.http, "a.example", "/").await.status, 200);
        until(|| {
            fixture.worker.members.sweep();
            !seen.is_empty()
        })
        .await;
        assert_eq!(seen.recv().await, Some(0));
    }
}

#[tokio::test]
async fn an_early_response_is_relayed_while_the_upload_continues() {
    let (address, connections) = scripted(|_, mut stream: TcpStream| async move {
        while !read_head(&mut stream).await.is_empty() {
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\n").await.unwrap();
            let mut body = [0; 4];
            stream.read_exact(&mut body).await.unwrap();
            stream.write_all(&body).await.unwrap();
        }
    })
    .await;
    let mut fixture = Fixture::new().await;
    fixture.serve("a.example", &[&address], |forward| forward.options.stream_request = true).await;
    let (mut client, mut echo) = (connect(fixture.http).await, [0; 4]);
    for _ in 0..2 {
        client.write_all(b"PUT / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 4\r\n\r\nab").await.unwrap();
        assert!(within(read_head(&mut client)).await.starts_with("HTTP/1.1 200"));
        client.write_all(b"cd").await.unwrap();
        within(client.read_exact(&mut echo)).await.unwrap();
        assert_eq!(&echo, b"abcd");
    }
    assert_eq!(connections.load(Ordering::SeqCst), 2, "the proxy cannot know that the member has read the body");
}

#[tokio::test]
async fn an_unread_body_is_never_parsed_as_a_request() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let chunked = format!("Transfer-Encoding: chunked\r\n\r\n{:x}\r\n{GET}\r\n0\r\n\r\n", GET.len());
    for rest in [format!("Content-Length: {}\r\n\r\n{GET}", GET.len()), chunked] {
        let mut client = connect(fixture.http).await;
        assert_eq!(send(&mut client, &format!("POST / HTTP/1.1\r\nHost: unknown\r\n{rest}")).await.status, 404);
        assert_eq!(send(&mut client, "GET / HTTP/1.1\r\nHost: unknown\r\n\r\n").await.status, 404);
        // Without a 100, it is unknown whether the body follows.
        let request = format!("POST / HTTP/1.1\r\nHost: unknown\r\nExpect: 100-continue\r\n{rest}");
        assert_eq!(raw(fixture.http, request.as_bytes()).await.matches("HTTP/1.1 ").count(), 1);
    }
    assert_eq!(backend.requests(), 0);
}

#[tokio::test]
async fn a_malformed_body_ends_the_connection_before_the_next_request() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |forward| forward.options.stream_request = false).await;
    for body in ["0\r\n\n", "0\r\nX: a\n\r\n", "1\nx\r\n0\r\n\r\n", "1\r\nxy\r\n0\r\n\r\n", "0\r\n"] {
        for (host, status) in [("a.example", "400"), ("unknown", "404")] {
            let request =
                format!("POST / HTTP/1.1\r\nHost: {host}\r\nTransfer-Encoding: chunked\r\n\r\n{body}{GET}{GET}");
            let text = raw(fixture.http, request.as_bytes()).await;
            assert_eq!((&text[9..12], text.matches("HTTP/1.1 ").count()), (status, 1), "{body:?}: {text}");
        }
    }
    assert_eq!(backend.connections(), 0);
}

#[tokio::test]
async fn an_http_1_0_connection_persists_only_on_request() {
    let fixture = Fixture::new().await;
    let mut client = connect(fixture.http).await;
    let reply = send(&mut client, "GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n").await;
    assert_eq!((reply.status, reply.header("connection")), (404, Some("keep-alive")));
    assert_eq!(send(&mut client, "GET / HTTP/1.0\r\n\r\n").await.status, 404);
    assert_eq!(within(client.read(&mut [0])).await.unwrap(), 0);
}

/// Writes `first`, and then `repeated` until the connection fails. It runs on a thread, so it is faster than the proxy.
async fn flood(stream: TcpStream, first: &'static str, repeated: &'static str) {
    use std::io::Write;
    let mut stream = stream.into_std().unwrap();
    stream.set_nonblocking(false).unwrap();
    let (block, (ended, end)) = (repeated.repeat(64 << 10), tokio::sync::oneshot::channel::<()>());
    std::thread::spawn(move || {
        let _ended = ended;
        let _failed = stream.write_all(first.as_bytes());
        while stream.write_all(block.as_bytes()).is_ok() {}
    });
    let _dropped = end.await;
}

#[tokio::test]
async fn a_client_that_never_pauses_cannot_evade_the_header_timeout() {
    let mut fixture = Fixture::new().await;
    fixture.listen_with(serde_json::json!({"clients": {"headerMs": 100}})).await;
    within(flood(connect(fixture.http).await, "", "\n")).await;
}

#[tokio::test]
async fn a_member_that_never_pauses_cannot_evade_the_request_timeout() {
    let mut fixture = Fixture::new().await;
    for (first, repeated) in [
        ("", "HTTP/1.1 102 Processing\r\n\r\n"),
        ("HTTP/1.1 200 OK\r\n\r\n", "x"),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n", "1\r\nx\r\n"),
    ] {
        let (address, _) = scripted(move |_, stream| flood(stream, first, repeated)).await;
        fixture.serve("a.example", &[&address], |forward| forward.timeouts.request_ms = Some(100)).await;
        let mut client = connect(fixture.http).await;
        client.write_all(b"GET / HTTP/1.1\r\nHost: a.example\r\nConnection: close\r\n\r\n").await.unwrap();
        within(tokio::io::copy(&mut client, &mut tokio::io::sink())).await.unwrap();
    }
}
