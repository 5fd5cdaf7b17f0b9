//! Tests which responses of an authentication service are reused, and for which requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use config::RouteAction;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::{Guarded, guarded_route, request, values};
use crate::backend::{read_head, refusing, scripted};
use crate::client::{send, within};
use crate::fixture::{fragment, host, policy, policy_name, pool_name};

fn cached(lifetime_ms: u64) -> Value {
    json!({"external": {
        "pool": pool_name("auth"),
        "target": [{"text": "/check?team="}, {"header": "x-team"}],
        "responseHeaders": ["x-user"],
        "cache": {
            "key": [{"header": "x-key"}, {"header": "x-more"}],
            "lifetimesMs": [[200, lifetime_ms], [401, lifetime_ms]],
        },
    }})
}

/// Starts a service that returns the status in `X-Status`, the header in `X-Reply` and the number of the call in
/// `X-User`. Returns the count of calls.
async fn with_cache() -> (Guarded, Arc<AtomicUsize>) {
    let script = |number, mut stream: TcpStream| async move {
        let head = read_head(&mut stream).await;
        let status = values(&head, "x-status").pop().unwrap_or("200");
        let header = values(&head, "x-reply").pop().unwrap_or("X-Other: 1");
        let response = format!(
            "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: 0\r\nWWW-Authenticate: Bearer\r\n\
             X-User: {number}\r\n{header}\r\n\r\n"
        );
        stream.write_all(response.as_bytes()).await.unwrap();
    };
    let mut guarded = Guarded::new().await;
    let (address, calls) = scripted(script).await;
    guarded.fixture.members("auth", &[&address]);
    guarded.set_policy(cached(3_600_000)).await;
    (guarded, calls)
}

/// Returns the number of the call that admitted a request.
async fn call_for(guarded: &Guarded, request: &str) -> usize {
    send(&mut guarded.connect(1).await, request).await.upstream_header("x-user").concat().parse().unwrap()
}

#[tokio::test]
async fn a_response_is_reused_with_its_identity_or_challenge() {
    let (guarded, calls) = with_cache().await;
    for path in ["/a", "/b"] {
        let line = format!("GET {path}");
        assert_eq!(call_for(&guarded, &request(&line, &["X-Key: good", "X-User: 99"])).await, 0);
        let denied = guarded.fetch(1, &line, &["X-Key: bad", "X-Status: 401"]).await;
        assert_eq!((denied.status, denied.header("www-authenticate")), (401, Some("Bearer")));
    }
    assert_eq!(calls.load(Ordering::SeqCst), 2);
}

#[tokio::test]
async fn requests_that_differ_in_any_part_of_the_key_share_no_response() {
    let (mut guarded, _) = with_cache().await;
    let port = guarded.fixture.http;
    let other = RouteAction { policies: vec![policy_name("other")], ..guarded_route() };
    let routes = || vec![("/", guarded_route()), ("/other", other.clone())];
    let edits = ["a.example", "b.example"].map(|name| fragment(&[port], name, routes()));
    guarded
        .fixture
        .commit(edits.into_iter().chain([host(port, "b.example", None), policy("other", &cached(3_600_000))]))
        .await;
    let requests = [
        request("GET /", &["X-Key: ab"]),
        request("GET /", &["X-Key: ac"]),
        request("GET /", &["X-Key: a", "X-More: b"]),
        request("GET /", &["X-Key: ab"]).replace("a.example", "b.example"),
        request("GET /other", &["X-Key: ab"]),
        request("DELETE /", &["X-Key: ab"]),
        request("GET /", &["X-Key: ab", "X-Team: 1"]),
        request("GET /", &["X-Key: ab", "Authorization: 1"]),
        request("GET /", &["X-Key: ab", "Authorization: 2"]),
        request("GET /", &["X-Key: ab", "Proxy-Authorization: 1"]),
        request("GET /", &["X-Key: ab", "X-Key: other"]),
        // The service does not get this key.
        request("GET /", &["X-Key: ab", "Connection: X-Key"]),
        request("GET /", &["X-Key: ab", "Cookie: 1"]),
        request("GET /", &["X-Key: ab", "Cookie: 1", "Cookie: 2"]),
    ];
    for _ in 0..2 {
        for (number, request) in requests.iter().enumerate() {
            assert_eq!(call_for(&guarded, request).await, number, "{request}");
        }
    }
}

#[tokio::test]
async fn an_empty_key_an_error_a_cookie_and_a_private_response_are_not_cached() {
    let (guarded, calls) = with_cache().await;
    for (headers, status) in [
        (["X-Key:", "X-Status: 200"], 200),
        (["X-Key: a", "X-Status: 503"], 500),
        (["X-Key: a", "X-Status: 403"], 403),
        (["X-Key: a", "X-Reply: Set-Cookie: session=1"], 200),
        (["X-Key: a", "X-Reply: Cache-Control: max-age=60, Private"], 200),
        (["X-Key: a", "X-Reply: Cache-Control: no-store"], 200),
        (["X-Key: a", "X-Reply: Expires: 0"], 200),
        (["X-Key: a", "X-Reply: Vary: *"], 200),
        (["X-Key: a", "X-Reply: Vary: Cookie, X-Original-URL"], 200),
        (["X-Key: a", "X-Reply: Cache-Control: private=\"X-User\""], 200),
    ] {
        let before = calls.load(Ordering::SeqCst);
        for _ in 0..2 {
            assert_eq!(guarded.get(&headers).await.status, status, "{headers:?}");
        }
        assert_eq!(calls.load(Ordering::SeqCst), before + 2, "{headers:?}");
    }
}

#[tokio::test]
async fn two_paths_with_one_policy_share_no_response_even_after_an_edit_swaps_them() {
    let (mut guarded, _) = with_cache().await;
    let port = guarded.fixture.http;
    let paths =
        |paths: [&'static str; 2]| [fragment(&[port], "a.example", paths.map(|it| (it, guarded_route())).into())];
    let visit = |path: &str| request(&format!("GET {path}"), &["X-Key: a"]);

    guarded.fixture.commit(paths(["/app", "/admin"])).await;
    assert_eq!(call_for(&guarded, &visit("/app")).await, 0);
    assert_eq!(call_for(&guarded, &visit("/app/page")).await, 0);
    assert_eq!(call_for(&guarded, &visit("/admin")).await, 1);

    guarded.fixture.commit(paths(["/admin", "/app"])).await;
    assert_eq!(call_for(&guarded, &visit("/admin")).await, 2);
}

#[tokio::test]
async fn a_response_that_varies_only_by_the_key_is_reused() {
    let (guarded, _) = with_cache().await;
    let request = request("GET /", &["X-Key: a", "X-Reply: Vary: authorization, X-Key,Accept-Encoding"]);
    assert_eq!([call_for(&guarded, &request).await, call_for(&guarded, &request).await], [0, 0]);
}

#[tokio::test]
async fn the_shorter_of_the_stated_and_the_configured_lifetime_counts() {
    for (configured_ms, stated) in [(3_600_000, "max-age=1"), (50, "max-age=3600")] {
        let (mut guarded, _) = with_cache().await;
        guarded.set_policy(cached(configured_ms)).await;
        let request = request("GET /", &["X-Key: a", &format!("X-Reply: Cache-Control: {stated}")]);
        within(async { while call_for(&guarded, &request).await == 0 {} }).await;
    }
}

#[tokio::test]
async fn an_edit_clears_the_cache_and_an_unrelated_reload_does_not() {
    let (mut guarded, _) = with_cache().await;
    let request = request("GET /", &["X-Key: a"]);
    assert_eq!(call_for(&guarded, &request).await, 0);
    guarded.fixture.commit([policy("other", &cached(1))]).await;
    assert_eq!(call_for(&guarded, &request).await, 0);
    guarded.set_policy(cached(7_200_000)).await;
    assert_eq!(call_for(&guarded, &request).await, 1);
}

#[tokio::test]
async fn an_edit_of_another_policy_of_the_route_clears_the_cache() {
    let (mut guarded, _) = with_cache().await;
    guarded.fixture.commit([policy("outer", &json!({}))]).await;
    let policies = ["outer", "p"].map(policy_name).into();
    guarded.routes(vec![("/", RouteAction { policies, ..guarded_route() })]).await;
    let request = request("GET /", &["X-Key: a"]);
    assert_eq!([call_for(&guarded, &request).await, call_for(&guarded, &request).await], [0, 0]);

    guarded.fixture.commit([policy("outer", &json!({"deny": ["192.0.2.0/24"]}))]).await;
    assert_eq!(call_for(&guarded, &request).await, 1);
}

#[tokio::test]
async fn an_expired_response_is_not_used_while_the_service_is_down() {
    let (mut guarded, _) = with_cache().await;
    guarded.set_policy(cached(50)).await;
    assert_eq!(guarded.get(&["X-Key: a"]).await.status, 200);
    guarded.fixture.members("auth", &[&refusing()]);
    within(async { while guarded.get(&["X-Key: a"]).await.status != 500 {} }).await;
}

#[tokio::test]
async fn a_policy_that_would_cache_an_error_or_a_check_with_a_body_is_not_live() {
    let mut guarded = Guarded::new().await;
    let mut of_errors = cached(1);
    of_errors["external"]["cache"]["lifetimesMs"][0][0] = json!(500);
    let mut with_body = cached(1);
    with_body["external"]["extAuthz"] = json!({"bodyBytes": 1});
    for body in [of_errors, with_body] {
        guarded.fixture.commit([policy("p", &body)]).await;
        assert_eq!(guarded.get(&["X-Key: a"]).await.status, 503, "{body}");
    }
}
