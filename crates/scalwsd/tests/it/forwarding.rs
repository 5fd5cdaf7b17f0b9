//! Tests forwarding across HTTP versions, with header and path changes.

use bytes::Bytes;
use config::{
    Action, HeaderChanges, PathMatch, PathRewrite, Piece, Redirect, RedirectPath, Template, UpstreamProtocol,
};
use http::Request;
use http_body_util::Full;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::backend::Backend;
use crate::client::{H2, Tls, connect, get, read_reply, send, within};
use crate::fixture::{Fixture, act, forward_to, fragment, fragment_of, host, pool, terminate};

#[tokio::test]
async fn http_1_is_forwarded_with_what_the_upstream_needs_to_know() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let mut stream = connect(fixture.http).await;
    let request = format!(
        "POST /p%2fq?x=1 HTTP/1.1\r\nHost: A.example:{}\r\nContent-Length: 5\r\nX-Forwarded-For: 6.6.6.6\r\nConnection: x-a\r\nX-A: 1\r\nTE: gzip\r\n\r\nhello",
        fixture.http
    );
    let reply = send(&mut stream, &request).await;
    let echo = reply.echo();
    assert_eq!((reply.status, reply.header("x-backend")), (200, Some("one")));
    assert_eq!(
        (echo["method"].as_str(), echo["target"].as_str(), echo["body"].as_str()),
        (Some("POST"), Some("/p%2fq?x=1"), Some("hello"))
    );
    assert_eq!(reply.upstream_header("host"), [format!("A.example:{}", fixture.http)]);
    assert_eq!(reply.upstream_header("x-forwarded-for"), ["127.0.0.1"]);
    assert_eq!(reply.upstream_header("x-forwarded-proto"), ["http"]);
    assert_eq!(reply.upstream_header("x-forwarded-port"), [fixture.http.to_string()]);
    for gone in ["x-a", "te", "connection"] {
        assert_eq!(reply.upstream_header(gone), [] as [&str; 0], "{gone}");
    }
    // The connections on both sides are used again.
    let again = send(&mut stream, "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n").await;
    assert_eq!((again.status, backend.requests(), backend.connections()), (200, 2, 1));
}

#[tokio::test]
async fn hop_by_hop_response_headers_are_removed() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let reply = get(fixture.http, "a.example", "/hopby").await;
    assert_eq!((reply.header("x-kept"), reply.header("x-mine"), reply.header("keep-alive")), (Some("1"), None, None));
}

#[tokio::test]
async fn http_2_by_prior_knowledge_is_forwarded_as_http_1() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let mut h2 = H2::over(connect(fixture.http).await).await;
    let request = Request::post("http://a.example/x").body(Full::new(Bytes::from("hello"))).unwrap();
    let (reply, _) = h2.send(request).await;
    assert_eq!(reply.echo()["version"], "HTTP/1.1");
    assert_eq!(reply.echo()["body"], "hello");
    assert_eq!(reply.upstream_header("host"), ["a.example"]);
}

async fn h2_fixture(backend: &Backend) -> Fixture {
    let mut fixture = Fixture::new().await;
    fixture.members("grpc", &[&backend.address]);
    let ports = [fixture.http, fixture.https];
    let forward = act(Action::Forward(forward_to("grpc")));
    let edits = [
        pool("grpc", UpstreamProtocol::H2),
        host(ports[0], "g.example", None),
        host(ports[1], "g.example", terminate(&[])),
        fragment(&ports, "g.example", vec![("/", forward)]),
    ];
    assert_eq!(fixture.commit(edits).await.not_live, []);
    fixture
}

#[tokio::test]
async fn grpc_passes_over_tls_and_without_with_its_trailers() {
    let backend = Backend::start("grpc").await;
    let fixture = h2_fixture(&backend).await;
    let tls = Tls { alpn: &["h2"], ..Tls::default() }.connect(fixture.https, Some("g.example")).await.unwrap();
    for mut h2 in [H2::over(connect(fixture.http).await).await, H2::over(tls).await] {
        let request = Request::post("https://g.example/trailers")
            .header("te", "trailers")
            .header("content-type", "application/grpc")
            .body(Full::new(Bytes::from("x")))
            .unwrap();
        let (reply, trailers) = h2.send(request).await;
        assert_eq!(reply.echo()["version"], "HTTP/2.0");
        assert_eq!(reply.echo()["authority"], "g.example");
        assert_eq!(reply.upstream_header("te"), ["trailers"]);
        assert_eq!(trailers.unwrap()["grpc-status"], "0");
    }
    assert_eq!(backend.connections(), 1, "one connection carries all requests");
}

#[tokio::test]
async fn http_1_reaches_members_that_speak_http_2() {
    let backend = Backend::start("grpc").await;
    let fixture = h2_fixture(&backend).await;
    let reply = get(fixture.http, "g.example", "/x").await;
    assert_eq!((reply.status, reply.echo()["version"].as_str()), (200, Some("HTTP/2.0")));
}

#[tokio::test]
async fn bodies_are_streamed_both_ways() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let mut stream = connect(fixture.http).await;
    within(stream.write_all(b"GET /stream HTTP/1.1\r\nHost: a.example\r\n\r\n")).await.unwrap();
    let mut seen = Vec::new();
    while !seen.ends_with(b"first\r\n") {
        seen.push(within(stream.read_u8()).await.unwrap());
    }
    backend.gate.add_permits(1);
    while !seen.ends_with(b"second\r\n") {
        seen.push(within(stream.read_u8()).await.unwrap());
    }
}

#[tokio::test]
async fn a_client_that_waits_for_100_gets_it_when_its_body_is_wanted() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let mut stream = connect(fixture.http).await;
    let head = "POST / HTTP/1.1\r\nHost: a.example\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\n";
    let first = send(&mut stream, head).await;
    assert_eq!(first.status, 100);
    let reply = send(&mut stream, "hello").await;
    assert_eq!((reply.status, reply.echo()["body"].as_str()), (200, Some("hello")));
    assert_eq!(reply.upstream_header("expect"), [] as [&str; 0]);
}

#[tokio::test]
async fn head_requests_have_no_body_and_keep_the_connection() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let mut stream = connect(fixture.http).await;
    within(stream.write_all(b"HEAD / HTTP/1.1\r\nHost: a.example\r\n\r\nGET /nowhere HTTP/1.1\r\nHost: b\r\n\r\n"))
        .await
        .unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(within(stream.read_u8()).await.unwrap());
    }
    assert!(head.starts_with(b"HTTP/1.1 200"));
    assert_eq!(read_reply(&mut stream).await.status, 404);
}

#[tokio::test]
async fn routes_change_path_host_and_headers() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.members("s", &[&backend.address]);
    let pair = |n: &str, v: &str| (n.to_owned(), v.to_owned());
    let mut prefix = forward_to("s");
    prefix.path = Some(PathRewrite::Prefix("/new".to_owned()));
    prefix.host = Some("inner.example:81".to_owned());
    prefix.request_headers =
        HeaderChanges { remove: vec!["x-gone".to_owned()], set: vec![pair("x-set", "1")], add: Vec::new() };
    let mut template = forward_to("s");
    template.path = Some(PathRewrite::Template(Template(vec![
        Piece::Text("/t/".into()),
        Piece::Group(2),
        Piece::Text("/".into()),
        Piece::Group(1),
    ])));
    let mut changed = act(Action::Forward(prefix));
    changed.response_headers =
        HeaderChanges { remove: vec!["x-backend".to_owned()], set: vec![pair("x-status", "2")], add: Vec::new() };
    let paths = [PathMatch::Prefix("/old".to_owned()), PathMatch::Regex("/r/([a-z]+)/([0-9]+)".to_owned())];
    let edits = [
        pool("s", UpstreamProtocol::Http1),
        host(fixture.http, "a.example", None),
        fragment_of(&[fixture.http], "a.example", &paths, vec![changed, act(Action::Forward(template))]),
    ];
    assert_eq!(fixture.commit(edits).await.not_live, []);
    let request = "GET /old/x?q=%20 HTTP/1.1\r\nHost: a.example\r\nX-Gone: 1\r\nX-Set: 0\r\n\r\n";
    let reply = send(&mut connect(fixture.http).await, request).await;
    assert_eq!(reply.echo()["target"], "/new/x?q=%20");
    assert_eq!(
        (reply.upstream_header("host"), reply.upstream_header("x-set")),
        (vec!["inner.example:81".to_owned()], vec!["1".to_owned()])
    );
    assert_eq!(reply.upstream_header("x-gone"), [] as [&str; 0]);
    assert_eq!((reply.header("x-backend"), reply.header("x-status")), (None, Some("2")));
    assert_eq!(reply.upstream_header("x-forwarded-host"), ["a.example"], "it keeps the original host");
    let reply = get(fixture.http, "a.example", "/r/abc/42?z").await;
    assert_eq!(reply.echo()["target"], "/t/42/abc?z");
}

#[tokio::test]
async fn a_prefix_rewrite_replaces_exactly_the_matched_prefix() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.members("s", &[&backend.address]);
    let mut prefix = forward_to("s");
    prefix.path = Some(PathRewrite::Prefix("/new".to_owned()));
    let redirect = Redirect {
        status: 302,
        scheme: None,
        host: None,
        port: None,
        path: Some(RedirectPath::Prefix("/new".to_owned())),
    };
    let spellings = ["/a b", "/100%", "/%7eme", "/u%40h", "/g:v", "/\u{fc}", "/a%2fb", "/x//y", "/plain"];
    let requests = ["/a%20b", "/100%25", "/~me", "/u@h", "/g%3Av", "/%C3%BC", "/a%2Fb", "/x//y", "/pl%61in"];
    for (action, redirects) in [(Action::Forward(prefix), false), (Action::Redirect(redirect), true)] {
        let routes = spellings.iter().map(|spelling| (*spelling, act(action.clone()))).collect();
        let edits = [
            pool("s", UpstreamProtocol::Http1),
            host(fixture.http, "a.example", None),
            fragment(&[fixture.http], "a.example", routes),
        ];
        assert_eq!(fixture.commit(edits).await.not_live, []);
        for request in requests {
            for (rest, expected) in [("/x", "/new/x"), ("/x%40y?q", "/new/x%40y?q"), ("", "/new"), ("/", "/new/")] {
                let reply = get(fixture.http, "a.example", &format!("{request}{rest}")).await;
                if redirects {
                    let location = reply.header("location").unwrap_or_default();
                    assert_eq!(location, format!("http://a.example:{}{expected}", fixture.http), "{request}{rest}");
                } else {
                    assert_eq!(reply.echo()["target"], *expected, "{request}{rest}");
                }
            }
        }
    }
}

#[tokio::test]
async fn dot_segments_are_resolved_before_forwarding() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    for (sent, forwarded) in [("/a/../b?q", "/b?q"), ("/a/%2e%2E/b", "/b"), ("/a%2Db", "/a%2Db"), ("/a//b", "/a//b")] {
        let reply = get(fixture.http, "a.example", sent).await;
        assert_eq!(reply.echo()["target"], forwarded, "{sent}");
    }
}
