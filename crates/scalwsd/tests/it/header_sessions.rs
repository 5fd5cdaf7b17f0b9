//! Tests session persistence on a header that the backend sets too.

use std::sync::Arc;

use config::{Action, UpstreamProtocol};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::backend::{read_head, scripted};
use crate::client::{Reply, connect, send, until};
use crate::fixture::{Fixture, act, fragment, gateway_listener, pool, pool_name};

const HOST: &str = "a.example";
const HEADER: &str = "mcp-session-id";

/// A backend that reports its name and the session header that it got.
///
/// `/app/set` sets the header to the name, `/app/repeat` to the request's value, and `/app/fail-NAME` gets 503 there.
struct Server {
    address: String,
    received: Arc<Mutex<Vec<String>>>,
}

impl Server {
    async fn start(name: &'static str) -> Server {
        let received = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&received);
        let script = move |_, mut stream: TcpStream| {
            let received = Arc::clone(&shared);
            async move {
                let head = read_head(&mut stream).await;
                let lines = head.lines().filter_map(|line| line.split_once(": "));
                let values = lines.filter(|(name, _)| name.eq_ignore_ascii_case(HEADER)).map(|(_, value)| value);
                let value = values.collect::<Vec<_>>().join("&");
                received.lock().push(value.clone());

                let path = head.split(' ').nth(1).unwrap();
                let status = if path == format!("/app/fail-{name}") { 503 } else { 200 };
                let line = match path {
                    "/app/set" => format!("{HEADER}: {name}\r\n"),
                    "/app/repeat" => format!("{HEADER}: {value}\r\n"),
                    _ => String::new(),
                };
                let body = format!("{name} got {value}");
                let length = body.len();
                let response =
                    format!("HTTP/1.1 {status} X\r\nConnection: close\r\n{line}Content-Length: {length}\r\n\r\n{body}");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        };
        Server { address: scripted(script).await.0, received }
    }
}

/// Forwards `/app` to the pools `one` and `two` by these weights, with the further settings in `forward`.
async fn route(fixture: &mut Fixture, shares: &[(&str, u32)], mut forward: Value) {
    let share = |(name, weight): &(&str, u32)| json!({"pool": {"name": pool_name(name), "weight": weight}});
    forward["shares"] = shares.iter().map(share).collect();
    forward["options"]["balancing"]["cookie"] = json!({
        "name": HEADER, "path": "/", "inHeader": true, "persistent": true, "changeOnFailure": true,
        "absoluteTimeout": 3600,
    });
    let action = act(Action::Forward(serde_json::from_value(forward).unwrap()));
    let edits = [
        pool("one", UpstreamProtocol::Http1),
        pool("two", UpstreamProtocol::Http1),
        gateway_listener(fixture.http, HOST, None),
        fragment(&[fixture.http], HOST, vec![("/app", action)]),
    ];
    assert_eq!(fixture.commit(edits).await.not_live, []);
}

/// Returns a fixture that forwards to the server `a`.
async fn with_one_server(forward: Value) -> (Fixture, Server) {
    let (mut fixture, a) = (Fixture::new().await, Server::start("a").await);
    fixture.members("one", &[&a.address]);
    route(&mut fixture, &[("one", 1)], forward).await;
    (fixture, a)
}

async fn call(fixture: &Fixture, path: &str, values: &[&str]) -> Reply {
    let lines: String = values.iter().flat_map(|value| ["Mcp-Session-Id: ", value, "\r\n"]).collect();
    send(&mut connect(fixture.http).await, &format!("GET /app{path} HTTP/1.1\r\nHost: {HOST}\r\n{lines}\r\n")).await
}

/// Returns the only value of the session header.
fn session_of(reply: &Reply) -> String {
    assert_eq!(reply.headers.iter().filter(|(name, _)| name == HEADER).count(), 1, "{reply:?}");
    reply.header(HEADER).unwrap().to_owned()
}

#[tokio::test]
async fn each_session_returns_to_its_member_with_the_value_of_that_member() {
    let (mut fixture, a) = with_one_server(json!({})).await;
    fixture.members("one", &[&a.address, &Server::start("b").await.address]);
    fixture.members("two", &[&Server::start("c").await.address]);
    route(&mut fixture, &[("one", 2), ("two", 1)], json!({})).await;

    for _ in 0..12 {
        let first = call(&fixture, "/set", &[]).await;
        let (name, session) = (&first.body[..1], session_of(&first));
        for (path, header) in [("", None), ("/repeat", Some(&*session)), ("", None)] {
            let reply = call(&fixture, path, &[&session]).await;
            assert_eq!((&reply.body, reply.header(HEADER)), (&format!("{name} got {name}"), header));
        }
    }
}

#[tokio::test]
async fn a_backend_gets_no_token_and_may_set_its_value_later() {
    let (fixture, a) = with_one_server(json!({})).await;
    let token = session_of(&call(&fixture, "", &[]).await);
    fixture.members("one", &[&a.address, &Server::start("b").await.address]);

    for _ in 0..12 {
        let reply = call(&fixture, "", &[&token]).await;
        assert_eq!((&*reply.body, reply.header(HEADER)), ("a got ", None));
    }
    assert_eq!(session_of(&call(&fixture, "/set", &[&token]).await), format!("{token}~a"));
}

#[tokio::test]
async fn the_value_outlives_its_member_its_service_and_its_token() {
    let (mut fixture, _a) = with_one_server(json!({})).await;
    let moves_to = async |fixture: &Fixture, session: &str, name: &str| {
        let reply = call(fixture, "", &[session]).await;
        assert_eq!(reply.body, format!("{name} got a"));
        let moved = session_of(&reply);
        let reply = call(fixture, "", &[&moved]).await;
        assert_eq!((&reply.body, reply.header(HEADER)), (&format!("{name} got a"), None));
        moved
    };
    let session = session_of(&call(&fixture, "/set", &[]).await);

    let began_in_1970 = format!("{}1~a", &session[..32]);
    moves_to(&fixture, &began_in_1970, "a").await;

    fixture.members("one", &[&Server::start("b").await.address]);
    let session = moves_to(&fixture, &session, "b").await;

    fixture.members("two", &[&Server::start("c").await.address]);
    route(&mut fixture, &[("two", 1)], json!({})).await;
    moves_to(&fixture, &session, "c").await;
}

#[tokio::test]
async fn the_token_of_another_share_does_not_become_a_value() {
    let (mut fixture, _a) = with_one_server(json!({})).await;
    let token = session_of(&call(&fixture, "", &[]).await);
    fixture.members("one", &[]);
    fixture.members("two", &[&Server::start("b").await.address]);
    route(&mut fixture, &[("one", 0), ("two", 1)], json!({})).await;

    let reply = call(&fixture, "", &[&token]).await;
    assert_eq!((&*reply.body, session_of(&reply).len()), ("b got ", token.len()));
}

#[tokio::test]
async fn a_retry_and_a_mirror_get_the_value_and_do_not_move_the_session() {
    let mirror = Server::start("mirror").await;
    let options = json!({"retry": {"onStatus": [503]}, "mirrors": [{"pool": pool_name("two")}]});
    let (fixture, a) = with_one_server(json!({"retries": 1, "options": options})).await;
    let session = session_of(&call(&fixture, "/set", &[]).await);
    fixture.members("one", &[&a.address, &Server::start("b").await.address]);
    fixture.members("two", &[&mirror.address]);

    let retried = call(&fixture, "/fail-a", &[&session]).await;
    assert_eq!((&*retried.body, retried.header(HEADER)), ("b got a", None));
    until(|| mirror.received.lock().contains(&"a".to_owned())).await;
    assert_eq!(call(&fixture, "", &[&session]).await.body, "a got a");
}

#[tokio::test]
async fn a_malformed_or_forged_value_reaches_only_the_backends_of_the_route() {
    let (fixture, _a) = with_one_server(json!({})).await;
    let hex = "0123456789abcdef".repeat(2);
    let forged = format!("{hex}~forged");
    let short = format!("{}~x", &hex[1..]);
    for (values, expected) in [
        (&["plain"][..], "plain"),
        (&["~"], "~"),
        (&["ü"], "ü"),
        (&[&hex], &hex),
        (&[&short], &short),
        (&[&forged], "forged"),
        (&["first", &forged], "first&forged"),
    ] {
        assert_eq!(call(&fixture, "", values).await.body, format!("a got {expected}"));
    }
}

#[tokio::test]
async fn a_wrapped_value_does_not_replace_a_header_that_the_route_sets() {
    let (fixture, _a) = with_one_server(json!({"requestHeaders": {"set": [[HEADER, "fixed"]]}})).await;
    let token = session_of(&call(&fixture, "", &[]).await);
    assert_eq!(call(&fixture, "", &[&format!("{token}~forged")]).await.body, "a got fixed");
}
