//! Tests the Gateway API's external authorization over HTTP and gRPC.

use bytes::Bytes;
use config::UpstreamProtocol;
use http::{HeaderMap, Response};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::{Guarded, lines, request, values};
use crate::backend::{Backend, refusing, responding, scripted};
use crate::client::{send, within};
use crate::fixture::{pool, pool_name};

fn ext_authz(settings: Value, response_headers: &[&str]) -> Value {
    json!({"external": {
        "pool": pool_name("auth"),
        "target": [{"text": "/check"}, "target"],
        "responseHeaders": response_headers,
        "extAuthz": settings,
    }})
}

#[tokio::test]
async fn the_service_gets_the_routed_path_and_only_the_allowed_headers() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(ext_authz(json!({"allowedHeaders": ["x-allowed", "x-real-ip", "connection"]}), &[])).await;
    let headers = ["Authorization: a", "X-Allowed: 1", "Cookie: c=1", "X-Real-IP: 6.6.6.6", "Connection: keep-alive"];
    for (line, expected) in [
        ("GET /a?q=/../b", "GET /check/a?q=/../b"),
        ("DELETE /public/../%61dmin", "DELETE /check/admin"),
        ("GET /a/%2e%2e/b", "GET /check/b"),
    ] {
        let reply = guarded.fetch(1, line, &headers).await;
        let head = guarded.requested.try_recv().unwrap();
        let mut sent: Vec<_> = head.trim_end().lines().collect();
        assert_eq!(sent.remove(0), format!("{expected} HTTP/1.1"));
        sent.sort_unstable();
        assert_eq!(
            sent,
            ["authorization: a", "content-length: 0", "host: a.example", "x-allowed: 1", "x-real-ip: 127.0.0.1"]
        );
        assert_eq!((reply.upstream_header("x-user"), lines(&reply, "set-cookie")), (vec![], vec![]));
    }
    for path in ["/../admin", "/..%2Fadmin", "/..;/admin", "/%2e%2e/admin", "/..%5Cadmin"] {
        guarded.fetch(1, &format!("GET {path}"), &[]).await;
        let head = guarded.requested.try_recv().ok();
        assert!(head.as_ref().is_none_or(|head| head.starts_with("GET /check/admin ")), "{path}: {head:?}");
    }
}

#[tokio::test]
async fn only_200_admits_and_only_listed_headers_are_copied() {
    let mut guarded = Guarded::new().await;
    let copied = ["x-user", "x-absent", "content-length", "connection", "host"];
    guarded.set_policy(ext_authz(json!({"allowedHeaders": ["x-status"]}), &copied)).await;
    let reply = guarded.get(&["X-User: root", "X-Absent: 1"]).await;
    let received = ["x-user", "x-absent", "x-unlisted", "content-length", "connection", "host"];
    assert_eq!(received.map(|name| reply.upstream_header(name).concat()), ["ali", "", "", "", "", "a.example"]);
    for status in [201, 302, 401, 403, 503] {
        let reply = guarded.get(&[&format!("X-Status: {status}")]).await;
        assert_eq!((reply.status, &*reply.body, lines(&reply, "set-cookie")), (status, "secret", vec!["a=1", "b=2"]));
        assert_eq!((reply.header("www-authenticate"), reply.header("connection")), (Some("Bearer"), None));
    }
    for broken in [refusing(), responding("nonsense").await] {
        guarded.fixture.members("auth", &[&broken]);
        assert_eq!(guarded.get(&[]).await.status, 500);
    }
    assert_eq!(guarded.backend.requests(), 1);
}

#[tokio::test]
async fn the_service_and_the_backend_get_the_same_body_up_to_the_limit() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(ext_authz(json!({}), &[])).await;
    let post = async |guarded: &Guarded, framing: &str, body: &str| {
        send(&mut guarded.connect(1).await, &(request("POST /", &[framing]) + body)).await
    };
    assert_eq!(post(&guarded, "Content-Length: 6", "hello!").await.echo()["body"], "hello!");
    assert_eq!(values(&guarded.requested.try_recv().unwrap(), "content-length"), ["0"]);
    let (sender, mut bodies) = mpsc::channel(8);
    let script = move |_, mut stream| {
        let sender = sender.clone();
        async move {
            use tokio::io::{AsyncReadExt, AsyncWriteExt};
            let head = crate::backend::read_head(&mut stream).await;
            let mut body = vec![0; values(&head, "content-length")[0].parse().unwrap()];
            stream.read_exact(&mut body).await.unwrap();
            sender.try_send(body).unwrap();
            stream.write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n").await.unwrap();
        }
    };
    guarded.fixture.members("auth", &[&scripted(script).await.0]);
    guarded.set_policy(ext_authz(json!({"bodyBytes": 5}), &[])).await;
    let chunked = "Transfer-Encoding: chunked\r\nTrailer: x-sum";
    for (framing, body) in [("Content-Length: 5", "hello"), (chunked, "2\r\nhe\r\n3\r\nllo\r\n0\r\nx-sum: 1\r\n\r\n")] {
        let echo = post(&guarded, framing, body).await.echo();
        assert_eq!((echo["body"].as_str(), echo["trailers"].is_string()), (Some("hello"), framing == chunked));
        assert_eq!(bodies.try_recv().unwrap(), b"hello");
    }
    for (framing, body) in [("Content-Length: 6", "hello!"), (chunked, "6\r\nhello!\r\n0\r\n\r\n")] {
        assert_eq!(post(&guarded, framing, body).await.status, 413);
    }
    assert_eq!((bodies.is_empty(), guarded.backend.requests()), (true, 3));
}

/// Encodes a length-delimited protobuf field of less than 128 bytes.
fn field(number: u8, content: impl AsRef<[u8]>) -> Vec<u8> {
    let length = i8::try_from(content.as_ref().len()).unwrap() as u8;
    [&[number << 3 | 2, length], content.as_ref()].concat()
}

fn pair(name: &str, value: &str) -> Vec<u8> {
    [field(1, name), field(2, value)].concat()
}

/// Makes `auth` a gRPC service that returns `message` and `code`. Returns the request messages.
async fn grpc_service(guarded: &Guarded, message: &[u8], code: &'static str) -> mpsc::Receiver<Vec<u8>> {
    let framed = Bytes::from([&[0, 0, 0, 0, u8::try_from(message.len()).unwrap()], message].concat());
    let (sender, requests) = mpsc::channel(8);
    let script = move |_, stream| {
        let (sender, framed) = (sender.clone(), framed.clone());
        async move {
            let mut connection = h2::server::handshake(stream).await.unwrap();
            let (mut request, mut respond) = connection.accept().await.unwrap().unwrap();
            tokio::spawn(async move { connection.accept().await.map(drop) });
            assert_eq!(request.uri().path(), "/envoy.service.auth.v3.Authorization/Check");
            assert_eq!(
                [&request.headers()["content-type"], &request.headers()["te"]],
                ["application/grpc", "trailers"]
            );
            let mut body = Vec::new();
            while let Some(data) = request.body_mut().data().await {
                body.extend(data.unwrap());
            }
            let _unread = sender.try_send(body);
            let mut stream = respond.send_response(Response::new(()), false).unwrap();
            stream.send_data(framed, false).unwrap();
            stream
                .send_trailers(HeaderMap::from_iter([("grpc-status".parse().unwrap(), code.parse().unwrap())]))
                .unwrap();
        }
    };
    guarded.fixture.members("auth", &[&scripted(script).await.0]);
    requests
}

async fn over_grpc(settings: Value) -> Guarded {
    let mut guarded = Guarded::new().await;
    guarded.fixture.commit([pool("auth", UpstreamProtocol::H2)]).await;
    guarded.set_policy(ext_authz(settings, &[])).await;
    guarded
}

#[tokio::test]
async fn a_grpc_service_gets_the_attributes_and_changes_the_headers() {
    let set = |number, name, value| field(number, field(1, pair(name, value)));
    let append = field(2, [field(1, pair("x-list", "2")), field(2, [8, 1])].concat());
    let ok = [set(2, "x-user", "ali"), set(2, "host", "evil"), append, field(5, "x-token"), set(6, "x-reply", "1")];
    for (allowed, sends_token) in [(vec![], true), (vec!["x-list"], false)] {
        let guarded = over_grpc(json!({"grpc": true, "allowedHeaders": allowed, "bodyBytes": 5})).await;
        let mut requests = grpc_service(&guarded, &[field(1, []), field(3, ok.concat())].concat(), "0").await;
        let head = request("PUT /x/../a?q", &["X-User: root", "X-Token: t", "X-List: 1", "Content-Length: 2"]);
        let reply = send(&mut guarded.connect(1).await, &(head + "hi")).await;
        let received = ["x-user", "host", "x-list", "x-token"].map(|name| reply.upstream_header(name).join(","));
        assert_eq!(received, ["ali", "a.example", "1,2", ""]);
        assert_eq!((reply.header("x-reply"), reply.echo()["body"].as_str()), (Some("1"), Some("hi")));
        let message = within(requests.recv()).await.unwrap();
        let has = |part: Vec<u8>| message.windows(part.len()).any(|window| window == part);
        let source = field(1, field(1, field(1, field(2, "127.0.0.1"))));
        for part in [
            source,
            field(2, "PUT"),
            field(3, pair("x-list", "1")),
            field(4, "/a?q"),
            field(5, "a.example"),
            field(11, "hi"),
        ] {
            assert!(has(part.clone()), "{part:?} is not in {message:?}");
        }
        assert_eq!(has(pair("x-token", "t")), sends_token);
    }
}

#[tokio::test]
async fn every_grpc_response_but_an_explicit_ok_denies() {
    let guarded = over_grpc(json!({"grpc": true})).await;
    let (ok, permission_denied) = (field(1, []), field(1, [8, 7]));
    let found =
        field(2, [field(1, [8, 0xae, 2]), field(2, field(1, pair("location", "/login"))), field(3, "no")].concat());
    for (message, code, status) in [
        ([&permission_denied[..], &found].concat(), "0", 302),
        ([&ok[..], &found].concat(), "0", 302),
        ([&permission_denied[..], &field(3, [])].concat(), "0", 403),
        (Vec::new(), "0", 403),
        (ok.clone(), "14", 500),
        (vec![0x0a, 9], "0", 500),
    ] {
        grpc_service(&guarded, &message, code).await;
        let reply = guarded.get(&[]).await;
        assert_eq!(reply.status, status, "{message:?}");
        assert_eq!(status == 302, (reply.header("location"), &*reply.body) == (Some("/login"), "no"));
    }
    guarded.fixture.members("auth", &[&Backend::start("not gRPC").await.address]);
    assert_eq!((guarded.get(&[]).await.status, guarded.backend.requests()), (500, 0));
}
