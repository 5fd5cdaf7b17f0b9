//! Tests what a firewall needs of external authorization: partial bodies, a timeout, and a login beside it.

use bytes::Bytes;
use config::{Action, Kind, ResourceId, RouteAction, UpstreamProtocol};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::ext_authz::ext_authz;
use super::{Guarded, guarded_route, request, values};
use crate::backend::{read_head, scripted};
use crate::client::{read_reply, send, until, within};
use crate::fixture::{Fixture, act, claims, forward_to, fragment_id, host, policy, policy_name, pool, pool_name, put};

/// The head and the body of a request to the service.
type Inspected = (String, String);

/// Makes `auth` a service that denies requests with the word `attack`. Returns its requests.
async fn firewall(guarded: &mut Guarded, settings: Value) -> mpsc::Receiver<Inspected> {
    let (sender, requests) = mpsc::channel(256);
    let script = move |_, mut stream: TcpStream| {
        let sender = sender.clone();
        async move {
            let head = read_head(&mut stream).await;
            let mut body = vec![0; values(&head, "content-length")[0].parse().unwrap()];
            stream.read_exact(&mut body).await.unwrap();
            let body = String::from_utf8(body).unwrap();
            let status = if head.contains("attack") || body.contains("attack") { 403 } else { 200 };
            let _unread = sender.try_send((head, body));
            let response = format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    };
    guarded.fixture.members("auth", &[&scripted(script).await.0]);
    guarded.set_policy(ext_authz(settings, &[])).await;
    requests
}

fn post(body: &str) -> String {
    request("POST /", &[&format!("Content-Length: {}", body.len())]) + body
}

#[tokio::test]
async fn the_service_gets_the_start_of_a_large_body_and_the_backend_all_of_it() {
    let mut guarded = Guarded::new().await;
    let settings = json!({"bodyBytes": 6, "partialBody": true, "allowedHeaders": ["x-envoy-auth-partial-body"]});
    let mut inspected = firewall(&mut guarded, settings).await;
    let chunked = |chunks: &str| {
        let head = ["Transfer-Encoding: chunked", "Trailer: x-sum", "X-Envoy-Auth-Partial-Body: forged"];
        request("POST /", &head) + chunks + "0\r\nx-sum: 1\r\n\r\n"
    };
    let upload = "123456".repeat(500_000);
    for (sent, body, is_partial) in [
        (post("123456"), "123456", "false"),
        (post("1234567"), "1234567", "true"),
        (post(&upload), &upload, "true"),
        (chunked("6\r\n123456\r\n"), "123456", "false"),
        (chunked("6\r\n123456\r\n1\r\n7\r\n"), "1234567", "true"),
        (chunked("4\r\n1234\r\n4\r\n5678\r\n1\r\n9\r\n"), "123456789", "true"),
    ] {
        let echo = send(&mut guarded.connect(1).await, &sent).await.echo();
        assert!(echo["body"] == body, "the backend got {} of {} bytes", echo["length"], body.len());
        assert_eq!(echo["trailers"].is_string(), sent.contains("chunked"));
        let (head, start) = inspected.try_recv().unwrap();
        assert_eq!((&*start, values(&head, "x-envoy-auth-partial-body")), ("123456", vec![is_partial]));
    }

    assert_eq!(send(&mut guarded.connect(1).await, &post("attack and padding")).await.status, 403);
    assert_eq!(guarded.backend.requests(), 6);
}

#[tokio::test]
async fn a_streaming_grpc_call_is_inspected_without_its_body_only_if_partial_bodies_are_allowed() {
    let mut guarded = Guarded::new().await;
    guarded.fixture.commit([pool("app", UpstreamProtocol::H2)]).await;
    for (partial_body, status) in [(true, 200), (false, 403)] {
        let mut inspected = firewall(&mut guarded, json!({"bodyBytes": 100, "partialBody": partial_body})).await;
        let (mut client, connection) = h2::client::handshake(guarded.connect(1).await).await.unwrap();
        tokio::spawn(connection);
        let call = http::Request::post("http://a.example/stream").header("content-type", "application/grpc");
        let (response, mut stream) = client.send_request(call.body(()).unwrap(), false).unwrap();
        stream.send_data(Bytes::from_static(b"attack"), !partial_body).unwrap();
        assert_eq!(within(response).await.unwrap().status(), status);
        let (head, _) = inspected.try_recv().unwrap();
        assert_eq!(values(&head, "x-envoy-auth-partial-body"), [partial_body.to_string()]);
    }
}

#[tokio::test]
async fn the_content_type_of_grpc_hides_no_body_over_http_1() {
    let mut guarded = Guarded::new().await;
    firewall(&mut guarded, json!({"bodyBytes": 100, "partialBody": true})).await;
    let sent = request("POST /", &["Content-Type: application/grpc", "Content-Length: 6"]) + "attack";
    assert_eq!(send(&mut guarded.connect(1).await, &sent).await.status, 403);
}

#[tokio::test]
async fn slow_uploads_to_one_namespace_leave_buffer_space_for_others_behind_the_same_service() {
    // A namespace may hold 3/8 of this, which is one body.
    let mut guarded = Guarded::on(Fixture::with_buffers(256 << 10, 0).await).await;
    firewall(&mut guarded, json!({"bodyBytes": 64 << 10})).await;
    let port = guarded.fixture.http;
    let mut name = config::FragmentName::from_name(&fragment_id("b.example").name).unwrap();
    name.source.namespace = "other".to_owned();
    let id = ResourceId { kind: Kind::Fragment, name: name.to_name() };
    let claims = claims(&[port], "b.example", &[config::PathMatch::Prefix("/".to_owned())]);
    let body = config::Body::Fragment(config::FragmentBody { actions: vec![guarded_route()] });
    let other = [host(port, "b.example", None), put(id.kind, id.name, Some(claims), &body)];
    assert_eq!(guarded.fixture.commit(other).await.not_live, []);

    // Whichever of the two comes second is refused, and the first keeps its buffer.
    let upload = post(&"a".repeat(64 << 10));
    let (start, end) = upload.split_at(upload.len() - 1);
    let [mut one, mut two] = [guarded.connect(1).await, guarded.connect(1).await];
    for stream in [&mut one, &mut two] {
        stream.write_all(start.as_bytes()).await.unwrap();
    }
    until(|| guarded.denied("external") == 1).await;
    let to_other = upload.replace("a.example", "b.example");
    assert_eq!(send(&mut guarded.connect(2).await, &to_other).await.status, 200);

    let mut statuses = Vec::new();
    for stream in [&mut one, &mut two] {
        let _refused = stream.write_all(end.as_bytes()).await;
        statuses.push(read_reply(stream).await.status);
    }
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 503]);
    assert_eq!(send(&mut guarded.connect(1).await, &upload).await.status, 200);
}

#[tokio::test]
async fn a_service_that_does_not_respond_in_time_closes_the_route_until_it_recovers() {
    let mut guarded = Guarded::new().await;
    let silent = |_, stream: TcpStream| async move {
        let _open = stream;
        std::future::pending::<()>().await;
    };
    guarded.fixture.members("auth", &[&scripted(silent).await.0]);
    for (settings, protocol) in [
        (Value::Null, UpstreamProtocol::Http1),
        (json!({"grpc": true}), UpstreamProtocol::H2),
        (json!({}), UpstreamProtocol::Http1),
    ] {
        guarded.fixture.commit([pool("auth", protocol)]).await;
        let mut body = ext_authz(settings, &[]);
        body["external"]["timeoutMs"] = json!(50);
        guarded.set_policy(body).await;
        assert_eq!(guarded.get(&[]).await.status, 500);
    }
    assert_eq!((guarded.backend.requests(), guarded.denied("external_error")), (0, 3));

    firewall(&mut guarded, json!({})).await;
    assert_eq!(guarded.get(&[]).await.status, 200);
}

#[tokio::test]
async fn the_headers_for_the_service_do_not_reach_the_backend() {
    let mut guarded = Guarded::new().await;
    let mut body = ext_authz(json!({"allowedHeaders": ["x-key"]}), &[]);
    body["external"]["requestHeaders"] = json!([["x-key", [{"text": "secret "}, {"header": "x-team"}]]]);
    guarded.set_policy(body).await;
    let reply = guarded.get(&["X-Key: forged", "X-Team: a"]).await;
    assert_eq!(values(&guarded.requested.try_recv().unwrap(), "x-key"), ["secret a"]);
    assert_eq!(reply.upstream_header("x-key"), ["forged"]);
}

#[tokio::test]
async fn a_login_service_on_the_same_host_is_reachable_only_through_a_firewall_that_the_request_has_passed() {
    let mut guarded = Guarded::new().await;
    guarded.fixture.members("login", &[&guarded.backend.address]);
    let login = json!({"external": {"target": [{"text": "/oauth2/auth"}]}});
    let mut unrelated = ext_authz(json!({}), &[]);
    unrelated["external"]["pool"] = json!(pool_name("login"));
    guarded
        .fixture
        .commit([pool("login", UpstreamProtocol::Http1), policy("login", &login), policy("unrelated", &unrelated)])
        .await;
    firewall(&mut guarded, json!({})).await;

    let service = RouteAction { policies: vec![policy_name("p")], ..act(Action::Forward(forward_to("login"))) };
    for (policies, status) in [(["p", "login"], 200), (["login", "p"], 500), (["unrelated", "login"], 500)] {
        let route = RouteAction { policies: policies.map(policy_name).into(), ..guarded_route() };
        guarded.routes(vec![("/", route), ("/oauth2", service.clone())]).await;
        assert_eq!(guarded.get(&[]).await.status, status, "{policies:?}");
        assert_eq!(guarded.fetch(1, "GET /oauth2/start?attack", &[]).await.status, 403);
    }
}
