//! Tests the content, independence and limits of mirror requests.

use config::{ForwardAction, Mirror, Piece, Template};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};

use crate::backend::{Backend, read_head, refusing};
use crate::client::{connect, get, send, within};
use crate::fixture::{Fixture, pool_name};

fn mirrored(without_body: bool, streamed: bool) -> impl FnOnce(&mut ForwardAction) {
    move |forward| {
        let (host, target) = (Template::text("m.example"), Template(vec![Piece::Text("/copy".into()), Piece::Target]));
        let (host, target) = (Some(host), Some(target));
        forward.options.mirrors =
            vec![Mirror { pool: pool_name("mirror"), host, target, fraction: None, without_body }];
        forward.options.stream_request = streamed;
    }
}

/// Returns a fixture whose mirror never responds.
async fn fixture_with(change: impl FnOnce(&mut ForwardAction)) -> (Fixture, TcpListener) {
    let (mut fixture, mirror) = (Fixture::new().await, TcpListener::bind("127.0.0.1:0").await.unwrap());
    fixture.serve("mirror", &[&mirror.local_addr().unwrap().to_string()], |_| {}).await;
    fixture.serve("a.example", &[&Backend::start("one").await.address], change).await;
    (fixture, mirror)
}

async fn next_copy(mirror: &TcpListener) -> (String, TcpStream) {
    let (mut stream, _) = within(mirror.accept()).await.unwrap();
    (within(read_head(&mut stream)).await, stream)
}

#[tokio::test]
async fn the_mirror_gets_a_copy_and_the_original_never_depends_on_it() {
    let request = "POST /x?y HTTP/1.1\r\nHost: a.example\r\nX-Real-IP: 6.6.6.6\r\nContent-Length: 5\r\n\r\nhello";
    for (streamed, expected) in [(false, "hello"), (true, "hello"), (true, "")] {
        let (fixture, mirror) = fixture_with(mirrored(expected.is_empty(), streamed)).await;
        assert_eq!(send(&mut connect(fixture.http).await, request).await.echo()["body"], "hello");
        let (head, mut stream) = next_copy(&mirror).await;
        let length = format!("content-length: {}", expected.len());
        for line in ["POST /copy/x?y HTTP/1.1", "host: m.example", "x-real-ip: 127.0.0.1", &length] {
            assert!(head.lines().any(|has| has == line), "{line} is not in {head}");
        }
        let mut body = vec![0; expected.len()];
        within(stream.read_exact(&mut body)).await.unwrap();
        assert_eq!(body, expected.as_bytes());
        fixture.members("mirror", &[&refusing()]);
        assert_eq!(get(fixture.http, "a.example", "/").await.status, 200);
    }
}

#[tokio::test]
async fn mirror_loops_are_detected_and_cannot_be_spoofed() {
    let (fixture, mirror) = fixture_with(mirrored(false, false)).await;
    let mut client = connect(fixture.http).await;
    let of_another_proxy = "scalws-0000000000000001; for=\"192.0.2.1\"";
    send(&mut client, &format!("GET / HTTP/1.1\r\nHost: a.example\r\nCDN-Loop: {of_another_proxy}\r\n\r\n")).await;
    let (head, _open) = next_copy(&mirror).await;
    let both_marks = format!("cdn-loop: {of_another_proxy}, scalws-");
    assert!(head.contains(&both_marks), "two proxies would copy to each other for ever: {head}");
    assert_eq!(send(&mut client, &head.replace("m.example", "a.example")).await.status, 200);
    get(fixture.http, "a.example", "/last").await;
    assert_eq!(next_copy(&mirror).await.0.lines().next(), Some("GET /copy/last HTTP/1.1"));
}

#[tokio::test]
async fn a_mirror_that_hangs_holds_a_bounded_number_of_copies() {
    let (fixture, _mirror) = fixture_with(mirrored(false, false)).await;
    let mut client = connect(fixture.http).await;
    for _ in 0..140 {
        assert_eq!(send(&mut client, "GET /hopby HTTP/1.1\r\nHost: a.example\r\n\r\n").await.status, 200);
    }
    let copies = fixture.worker.members.targets(crate::fixture::set_name("mirror").to_name().as_str()).load()[0].load();
    assert!((1..=128).contains(&copies), "{copies} mirror requests are in flight");
}

#[tokio::test]
async fn each_mirror_gets_its_fraction_of_the_forwarded_requests() {
    let (mut fixture, all) = fixture_with(|_| {}).await;
    let (half, none) = (Backend::start("half").await, Backend::start("none").await);
    fixture.serve("half", &[&half.address], |_| {}).await;
    fixture.serve("none", &[&none.address], |_| {}).await;
    let mirror =
        |name, fraction| Mirror { pool: pool_name(name), host: None, target: None, fraction, without_body: false };
    let change = |forward: &mut ForwardAction| {
        forward.options.mirrors =
            vec![mirror("half", Some((1, 2))), mirror("none", Some((0, 1))), mirror("mirror", None)];
        (forward.path, forward.host) = (Some(config::PathRewrite::Full("/new".into())), Some("b.example".into()));
        forward.request_headers.set.push(("x-route".into(), "1".into()));
    };
    fixture.serve("a.example", &[&Backend::start("one").await.address], change).await;
    let mut client = connect(fixture.http).await;
    for _ in 0..40 {
        send(&mut client, "POST /old?q HTTP/1.1\r\nHost: a.example\r\nContent-Length: 1\r\n\r\n!").await;
        let (head, mut stream) = next_copy(&all).await;
        for line in ["POST /new?q HTTP/1.1", "host: b.example", "x-route: 1"] {
            assert!(head.lines().any(|has| has == line), "{line} is not in {head}");
        }
        assert_eq!(within(stream.read_u8()).await.unwrap(), b'!');
    }
    crate::client::until(|| half.requests() > 0).await;
    assert!(half.requests() < 39 && none.requests() == 0, "{} and {} of 40", half.requests(), none.requests());
}
