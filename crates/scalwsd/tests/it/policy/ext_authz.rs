//! Tests the Gateway API's external authorization over HTTP and gRPC.

use bytes::Bytes;
use config::{Action, RouteAction, UpstreamProtocol};
use http::{HeaderMap, Response};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::{Guarded, guarded_route, lines, request, values};
use crate::backend::{Backend, refusing, responding, scripted};
use crate::client::{send, within};
use crate::fixture::{policy, policy_name, pool, pool_name};

pub(super) fn ext_authz(settings: Value, response_headers: &[&str]) -> Value {
    json!({"external": {
        "pool": pool_name("auth"),
        "target": [{"text": "/check"}, "target"],
        "responseHeaders": response_headers,
        "extAuthz": settings,
    }})
}

#[tokio::test]
async fn a_denial_has_the_request_id_and_proxy_status_of_the_proxy_alone() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(ext_authz(json!({}), &[])).await;
    let denial =
        "HTTP/1.1 403 No\r\nX-Request-ID: other\r\nProxy-Status: mesh; next-hop=pod\r\nContent-Length: 0\r\n\r\n";
    guarded.fixture.members("auth", &[&responding(denial).await]);

    let reply = guarded.get(&["X-Request-ID: mine"]).await;
    assert_eq!(lines(&reply, "x-request-id"), ["mine"]);
    assert_eq!(lines(&reply, "proxy-status"), ["ingress; error=http_request_denied"]);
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
        assert!(sent.remove(1).starts_with("cdn-loop: scalws-"), "{head}");
        assert_eq!(
            sent,
            ["authorization: a", "content-length: 0", "host: a.example", "x-allowed: 1", "x-real-ip: 127.0.0.1"]
        );
        assert_eq!(lines(&reply, "set-cookie"), [""; 0]);
    }
    for path in ["/../admin", "/..%2Fadmin", "/..;/admin", "/%2e%2e/admin", "/..%5Cadmin"] {
        guarded.fetch(1, &format!("GET {path}"), &[]).await;
        let head = guarded.requested.try_recv().ok();
        assert!(head.as_ref().is_none_or(|head| head.starts_with("GET /check/admin ")), "{path}: {head:?}");
    }
}

#[tokio::test]
async fn a_prefix_that_ends_in_a_slash_is_followed_by_the_whole_path() {
    let mut guarded = Guarded::new().await;
    let mut settings = ext_authz(json!({}), &[]);
    settings["external"]["target"][0]["text"] = json!("/check/");
    guarded.set_policy(settings).await;
    for path in ["/", "/admin", "/@public.example/x"] {
        assert_eq!(guarded.fetch(1, &format!("GET {path}"), &[]).await.status, 200);
        let head = guarded.requested.try_recv().unwrap();
        assert!(head.starts_with(&format!("GET /check/{path} ")), "{head}");
    }
}

#[tokio::test]
async fn a_target_with_dot_segments_is_not_sent_to_the_service() {
    let mut guarded = Guarded::new().await;
    let mut settings = ext_authz(json!({}), &[]);
    settings["external"]["target"][0]["text"] = json!("/check/..");
    guarded.set_policy(settings).await;
    assert_eq!(guarded.fetch(1, "GET /healthz", &[]).await.status, 500);
    assert!(guarded.requested.try_recv().is_err());
}

#[tokio::test]
async fn only_listed_end_to_end_headers_of_the_service_replace_those_of_the_client() {
    let mut guarded = Guarded::new().await;
    guarded.listen(json!({"underscoresInHeaders": true})).await;
    guarded.set_policy(ext_authz(json!({}), &[])).await;
    let response = "HTTP/1.1 200 OK\r\nX-User: alice\r\nX-Groups:\r\nHost: b.example\r\nContent-Type: text/plain\r\n\
                    X-Hop: 1\r\nConnection: close, x-hop\r\nContent-Length: 2\r\n\r\nok";
    guarded.fixture.members("auth", &[&responding(response).await]);
    assert!(guarded.get(&[]).await.upstream_header("x-user").is_empty(), "an empty list copies nothing");

    guarded.set_policy(ext_authz(json!({}), &["x-user", "x-groups", "x-hop"])).await;
    let reply = guarded.get(&["X-User: root", "X_User: root", "X-Groups: root", "Content-Type: a/b", "X-Own: 1"]).await;
    let received = ["x-user", "x_user", "x-groups", "host", "content-type", "x-hop", "x-own"];
    assert_eq!(
        received.map(|name| reply.upstream_header(name).concat()),
        ["alice", "", "", "a.example", "a/b", "", "1"]
    );

    let many: String = (0..=config::limits::HEADER_CHANGES_MAX).map(|number| format!("X-User: {number}\r\n")).collect();
    guarded.fixture.members("auth", &[&responding(format!("HTTP/1.1 200 OK\r\n{many}\r\n")).await]);
    assert_eq!(guarded.get(&[]).await.status, 500);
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
    [&[(number << 3) | 2, length], content.as_ref()].concat()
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
        for part in [
            [field(2, "127.0.0.1"), vec![3 << 3]].concat(),
            [&[9 << 3, 2], &field(10, "HTTP/1.1")[..]].concat(),
            field(2, "PUT"),
            field(3, pair("x-list", "1")),
            field(1, [field(1, "x-list"), field(3, "1")].concat()),
            field(4, "/a?q"),
            field(5, "a.example"),
            field(11, "hi"),
            field(10, pair("namespace", "t")),
        ] {
            assert!(has(part.clone()), "{part:?} is not in {message:?}");
        }
        assert_eq!(has(pair("x-token", "t")), sends_token);
    }
}

#[tokio::test]
async fn a_grpc_service_sees_every_header_that_the_backend_gets() {
    let guarded = over_grpc(json!({"grpc": true, "bodyBytes": 5})).await;
    let long_name = "x".repeat(config::limits::HEADER_NAME_BYTES_MAX + 1);
    for name in
        ["X-Original-URL", "X-Originally", "X-Forwarded-Uri", "Trailer", "X-Envoy-Auth-Partial-Body", &long_name]
    {
        let mut requests = grpc_service(&guarded, &field(1, []), "0").await;
        let reply = guarded.get(&[&format!("{name}: attack")]).await;
        let message = within(requests.recv()).await.unwrap();
        let is_seen = message.windows(6).any(|window| window == b"attack");
        assert_eq!((reply.status, reply.body.contains("attack")), (200, is_seen), "{name}");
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
        // `status {} error_response {}`
        (b"\x0a\x00\x2a\x00".to_vec(), "0", 500),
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

#[tokio::test]
async fn the_service_must_admit_every_interpretation_of_the_path() {
    let mut guarded = Guarded::new().await;
    let script = |_, mut stream: tokio::net::TcpStream| async move {
        let head = crate::backend::read_head(&mut stream).await;
        let is_denied = ["/admin ", "/app/admin ", "/a:b "].iter().any(|path| head.contains(&format!(" /check{path}")));
        let status = if is_denied { 403 } else { 200 };
        let response = format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
        tokio::io::AsyncWriteExt::write_all(&mut stream, response.as_bytes()).await.unwrap();
    };
    guarded.fixture.members("auth", &[&scripted(script).await.0]);
    guarded.set_policy(ext_authz(json!({}), &[])).await;
    let denied = "//admin /%2Fadmin /app%2fadmin /app%5Cadmin /app;v/admin /admin%3Bv /admin%0A //x/admin /a%3Ab";
    for path in denied.split(' ') {
        assert_eq!(guarded.fetch(1, &format!("GET {path}"), &[]).await.status, 403, "{path}");
    }
    assert_eq!(guarded.fetch(1, "GET /a//b%2Fc%5Cd;e/f%0Ag%3Ah", &[]).await.status, 400);
    assert_eq!(guarded.backend.requests(), 0);
    for path in ["/projects/group%2Fname", "/@scope%2Fpackage", "/a;v=1"] {
        assert_eq!(guarded.fetch(1, &format!("GET {path}"), &[]).await.status, 200, "{path}");
    }
}

#[tokio::test]
async fn a_rewrite_never_produces_a_path_that_an_auth_url_service_would_deny() {
    let mut guarded = Guarded::new().await;
    let script = |_, mut stream: tokio::net::TcpStream| async move {
        let head = crate::backend::read_head(&mut stream).await;
        let status = if values(&head, "x-original-uri") == ["/app/admin?q"] { 403 } else { 200 };
        let response = format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
        tokio::io::AsyncWriteExt::write_all(&mut stream, response.as_bytes()).await.unwrap();
    };
    guarded.fixture.members("auth", &[&scripted(script).await.0]);
    guarded.set_policy(json!({"external": {"pool": pool_name("auth"), "target": [{"text": "/"}]}})).await;
    let mut route = guarded_route();
    let Action::Forward(forward) = &mut route.action else { unreachable!() };
    forward.path = Some(config::PathRewrite::Prefix("/".to_owned()));
    guarded.routes(vec![("/app", route)]).await;
    for path in ["/app/admin", "//app/admin", "/app//admin", "/app%2Fadmin"] {
        assert_eq!(guarded.fetch(1, &format!("GET {path}?q"), &[]).await.status, 403, "{path}");
    }
    for path in ["/app/%2Fx/admin", "/app/%5Cx/admin"] {
        assert_eq!(guarded.fetch(1, &format!("GET {path}?q"), &[]).await.status, 400, "{path}");
    }
    assert_eq!(guarded.backend.requests(), 0);
    assert_eq!(guarded.fetch(1, "GET /app/group%2Fname?q", &[]).await.status, 200);
}

#[tokio::test]
async fn filters_change_headers_in_order_and_the_fleet_identity_wins() {
    let mut guarded = Guarded::new().await;
    let allowed = ["x-tenant", "x-user", "x-absent"];
    let modifier = json!({"set": [["x-tenant", "real"]], "add": [["x-once", "1"]]});
    let first = ext_authz(json!({"allowedHeaders": allowed, "requestHeaders": modifier}), &["x-user", "x-absent"]);
    let second = ext_authz(json!({"allowedHeaders": allowed}), &["x-unlisted"]);
    let spoofing = ext_authz(json!({"allowedHeaders": allowed, "requestHeaders": {"set": [["x-user", "route"]]}}), &[]);
    let fleet =
        json!({"external": {"pool": pool_name("auth"), "target": [{"text": "/"}], "responseHeaders": ["x-user"]}});
    let policies = [("first", first), ("second", second), ("spoofing", spoofing), ("fleet", fleet)];
    assert_eq!(guarded.fixture.commit(policies.map(|(name, body)| policy(name, &body))).await.not_live, []);
    for (names, last_service, backend) in [
        (["second", "first"], ["real", "root", "1"], ["real", "later", "1"]),
        (["first", "second"], ["real", "ali", ""], ["real", "later", "1"]),
        (["fleet", "spoofing"], ["fake", "ali", "1"], ["fake", "ali", ""]),
    ] {
        let mut route = RouteAction { policies: names.map(policy_name).into(), ..guarded_route() };
        let Action::Forward(forward) = &mut route.action else { unreachable!() };
        forward.request_headers.set.push(("x-user".to_owned(), "later".to_owned()));
        guarded.routes(vec![("/", route)]).await;
        let reply = guarded.get(&["X-Tenant: fake", "X-User: root", "X-Absent: 1"]).await;
        let [_, head] = names.map(|_| guarded.requested.try_recv().unwrap());
        assert_eq!(allowed.map(|name| values(&head, name).join(",")), last_service, "{names:?}");
        assert_eq!(["x-tenant", "x-user", "x-once"].map(|name| reply.upstream_header(name).join(",")), backend);
    }
}

#[tokio::test]
async fn a_grpc_service_gets_the_size_of_a_body_that_is_not_forwarded() {
    let guarded = over_grpc(json!({"grpc": true})).await;
    let unknown = b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01";
    for (framing, body, size) in
        [("Content-Length: 2", "hi", &[2][..]), ("Transfer-Encoding: chunked", "2\r\nhi\r\n0\r\n\r\n", unknown)]
    {
        let mut requests = grpc_service(&guarded, &field(1, []), "0").await;
        send(&mut guarded.connect(1).await, &(request("POST /", &[framing]) + body)).await;
        let message = within(requests.recv()).await.unwrap();
        // The size and the protocol are followed by `header_map`, with no field for the body between them.
        let expected = [&[9 << 3], size, &field(10, "HTTP/1.1"), &[(13 << 3) | 2]].concat();
        assert!(message.windows(expected.len()).any(|bytes| bytes == expected), "{message:?}");
    }
}

#[tokio::test]
async fn header_actions_of_a_response_from_the_reference_encoder_are_applied() {
    // Serialized by the Python classes that are generated from Envoy's definitions.
    let message = b"\x0a\x00\x1a\x5a\x12\x0a\x0a\x06\x0a\x01\x61\x12\x01\x73\x18\x01\x12\x0a\x0a\x06\x0a\x01\x62\x12\
        \x01\x73\x18\x01\x12\x0a\x0a\x06\x0a\x01\x63\x12\x01\x73\x18\x03\x12\x0a\x0a\x06\x0a\x01\x64\x12\
        \x01\x73\x18\x03\x12\x0a\x0a\x06\x0a\x01\x65\x12\x01\x73\x18\x02\x12\x11\x0a\x0b\x0a\x06\x63\x6f\
        \x6f\x6b\x69\x65\x12\x01\x73\x12\x02\x08\x01\x2a\x09\x78\x2d\x72\x65\x61\x6c\x2d\x69\x70";
    let guarded = over_grpc(json!({"grpc": true})).await;
    grpc_service(&guarded, message, "0").await;
    let reply = guarded.get(&["A: client", "C: client", "E: client", "Cookie: c=1"]).await;
    let received = ["a", "b", "c", "d", "e", "cookie", "x-real-ip"].map(|name| reply.upstream_header(name).join("|"));
    assert_eq!(received, ["client", "s", "s", "", "s", "c=1; s", ""]);
}

#[tokio::test]
async fn a_denial_without_a_body_reaches_a_grpc_client_as_a_status() {
    let mut guarded = over_grpc(json!({"grpc": true})).await;
    guarded.fixture.commit([crate::fixture::gateway_listener(guarded.fixture.http, "a.example", None)]).await;
    grpc_service(&guarded, &field(1, [8, 7]), "0").await;
    let request = http::Request::post("http://a.example/").header("content-type", "application/grpc");
    let mut client = crate::client::H2::over(guarded.connect(1).await).await;
    let (reply, _) = client.send(request.body(Default::default()).unwrap()).await;
    assert_eq!((reply.status, reply.header("grpc-status")), (200, Some("7")));
}
