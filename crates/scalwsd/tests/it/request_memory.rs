//! Tests that what a client, a route or a backend adds to a request counts for that request, and is bounded.

use config::{ForwardAction, Piece, Replace, Template, UpstreamProtocol};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::backend::{Backend, read_head, responding, scripted};
use crate::client::{connect, get, read_reply, until};
use crate::fixture::{Fixture, act, forward_to, fragment, host, policy, policy_name, pool, pool_name};

const MEMORY: &str = "budget_used{resource=\"memory_bytes\"}";

/// Starts a backend that sends `bytes` after a request head, and then nothing more.
pub(crate) async fn stalling(bytes: &'static str) -> String {
    let script = move |_, mut stream| async move {
        read_head(&mut stream).await;
        let _closed = stream.write_all(bytes.as_bytes()).await;
        let _closed = stream.read_u8().await;
    };
    scripted(script).await.0
}

/// Serves `a.example` from `app` through a policy, whose authentication service is `auth`.
pub(crate) async fn serve_with_policy(fixture: &mut Fixture, app: &str, auth: &str, body: &serde_json::Value) {
    fixture.members("app", &[app]);
    fixture.members("auth", &[auth]);
    let mut route = act(config::Action::Forward(forward_to("app")));
    route.policies = vec![policy_name("p")];
    let edits = [
        pool("app", UpstreamProtocol::Http1),
        pool("auth", UpstreamProtocol::Http1),
        policy("p", body),
        host(fixture.http, "a.example", None),
        fragment(&[fixture.http], "a.example", vec![("/", route)]),
    ];
    assert_eq!(fixture.commit(edits).await.not_live, []);
}

fn repeated_target(count: usize) -> Template {
    Template(vec![Piece::Target; count])
}

/// Sends a request with a target of 10,000 bytes, and waits until at least `bytes` are charged.
async fn expect_charge(fixture: &Fixture, name: &str, bytes: u64) {
    let mut client = connect(fixture.http).await;
    let request = format!("GET /{} HTTP/1.1\r\nHost: a.example\r\n\r\n", "a".repeat(9_999));
    client.write_all(request.as_bytes()).await.unwrap();
    testkit::until_async(std::time::Duration::from_secs(20), name, async || fixture.metric(MEMORY) >= bytes).await;
}

#[tokio::test]
async fn the_target_and_what_a_route_adds_to_it_are_charged() {
    type Change = fn(&mut ForwardAction);
    let changes: [(&str, u64, Change); 4] = [
        ("a long target", 70_000, |_| {}),
        ("a query", 250_000, |forward| forward.options.query = Some(repeated_target(5))),
        ("a computed header", 300_000, |forward| {
            forward.options.computed_headers = vec![("x-a".to_owned(), repeated_target(30))];
        }),
        ("a replacement", 300_000, |forward| {
            forward.options.cookie_path = Some(Replace { from: "/".to_owned(), to: repeated_target(30) });
        }),
    ];
    for (name, bytes, change) in changes {
        let mut fixture = Fixture::new().await;
        fixture.serve("a.example", &[&stalling("").await], change).await;
        expect_charge(&fixture, name, bytes).await;
    }
}

#[tokio::test]
async fn the_headers_of_a_policy_are_charged_while_the_request_waits() {
    let literals: Vec<_> = (0..60).map(|n| (format!("x-{n}"), Template::text("a".repeat(4_000)))).collect();
    let response: Vec<_> = literals.iter().map(|(name, value)| json!({"name": name, "value": value})).collect();
    for name in ["request", "response", "subrequest", "response during a subrequest"] {
        let mut fixture = Fixture::new().await;
        let file = fixture.write_key(&json!(literals).to_string());
        let mut external = json!({"pool": pool_name("auth"), "target": [{"text": "/"}]});
        let body = match name {
            "request" => json!({"requestHeaders": file}),
            "response" => json!({"responseHeaders": response}),
            "subrequest" => {
                external["secretHeaders"] = json!(file);
                json!({"external": external})
            }
            _ => json!({"responseHeaders": response, "external": external}),
        };
        serve_with_policy(&mut fixture, &stalling("").await, &stalling("").await, &body).await;
        // A request head is also held encoded.
        expect_charge(&fixture, name, if name.contains("response") { 300_000 } else { 500_000 }).await;
    }
}

#[tokio::test]
async fn replacements_add_little_to_a_response() {
    let mut fixture = Fixture::new().await;
    let head = format!("Set-Cookie: a=b{}\r\n{}", ";path=/".repeat(300), "Location: /\r\n".repeat(50));
    let backend = responding(format!("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n{head}\r\n")).await;
    let replace = Some(Replace { from: "/".to_owned(), to: repeated_target(10) });
    let change = |forward: &mut ForwardAction| {
        forward.options.cookie_path = replace.clone();
        forward.options.location = replace;
    };
    fixture.serve("a.example", &[&backend], change).await;
    let mut client = connect(fixture.http).await;
    let request = format!("GET /{} HTTP/1.1\r\nHost: a.example\r\n\r\n", "a".repeat(999));
    client.write_all(request.as_bytes()).await.unwrap();
    let length = read_head(&mut client).await.len();
    assert!((60_000..70_000).contains(&length), "{length}");
}

#[tokio::test]
async fn responses_that_a_backend_leaves_incomplete_displace_no_other_request() {
    for is_auth in [false, true] {
        let mut fixture = Fixture::with_limits(16 << 20, 80).await;
        let backend = Backend::start("light").await;
        fixture.serve("light.example", &[&backend.address], |_| {}).await;
        let mut light = connect(fixture.http).await;
        light.write_all(b"GET /gate HTTP/1.1\r\nHost: light.example\r\n\r\n").await.unwrap();
        until(|| backend.requests() == 1).await;
        if is_auth {
            // More unfinished bodies than there are descriptors.
            let auth = stalling("HTTP/1.1 403 Forbidden\r\nContent-Length: 1\r\n\r\n").await;
            let external = json!({"external": {"pool": pool_name("auth"), "target": [{"text": "/"}]}});
            serve_with_policy(&mut fixture, &backend.address, &auth, &external).await;
            for _ in 0..60 {
                assert_eq!(get(fixture.http, "a.example", "/").await.status, 403);
            }
        } else {
            // Each incomplete head may take a quarter of the memory for traffic.
            let large = |forward: &mut ForwardAction| forward.options.response_head_bytes = Some(1 << 20);
            fixture.serve("a.example", &[&stalling("H").await], large).await;
            let mut heavy = Vec::new();
            for _ in 0..8 {
                heavy.push(connect(fixture.http).await);
                heavy.last_mut().unwrap().write_all(b"GET / HTTP/1.1\r\nHost: a.example\r\n\r\n").await.unwrap();
            }
            until(|| fixture.metric("overload_refusals_total{reason=\"memory\"}") >= 5).await;
        }
        backend.gate.add_permits(1);
        assert_eq!(read_reply(&mut light).await.status, 200, "authentication: {is_auth}");
    }
}

#[tokio::test]
async fn a_burst_of_requests_with_large_expansions_stays_near_the_limit() {
    let mut fixture = Fixture::with_limits(64 << 20, 2_000).await;
    let computed = |forward: &mut ForwardAction| {
        forward.options.computed_headers = vec![("x-a".to_owned(), repeated_target(60))];
    };
    fixture.serve("a.example", &[&stalling("").await], computed).await;
    let mut clients = Vec::new();
    for _ in 0..300 {
        clients.push(connect(fixture.http).await);
    }
    until(|| fixture.metric("connections_total") == 300).await;
    let before = process::usage::resident_bytes().unwrap();

    // The proxy runs on this thread, so it finds all requests at once.
    let request = format!("GET /{} HTTP/1.1\r\nHost: a.example\r\n\r\n", "a".repeat(8_000));
    for client in &clients {
        client.try_write(request.as_bytes()).unwrap();
    }
    until(|| fixture.metric("overload_refusals_total{reason=\"memory\"}") > 0).await;

    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let peak_kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")).unwrap();
    let grown = peak_kib.parse::<i64>().unwrap() * 1024 - before;
    assert!(grown < 64 << 20, "{grown}");
}
