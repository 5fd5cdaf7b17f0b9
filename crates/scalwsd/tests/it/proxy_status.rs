//! Tests that an error of the proxy has the request ID and a `Proxy-Status`, and reveals nothing else.

use config::{ErrorPages, RouteAction};
use serde_json::json;

use crate::backend::{Backend, refusing, responding};
use crate::client::{H2, Reply, connect, get, send};
use crate::fixture::{Fixture, policy, policy_name, pool_name};
use crate::listener_options::{fetch, to_echo};
use crate::telemetry::Log;

const REFUSED: &str = r#"ingress; error=destination_unavailable; details="upstream_connect""#;
const DENIED: &str = "ingress; error=http_request_denied";
const CLIENT_ERROR: &str = "ingress; error=http_request_error";

fn described(reply: &Reply) -> (u16, Option<&str>, Option<&str>) {
    (reply.status, reply.header("x-request-id"), reply.header("proxy-status"))
}

#[tokio::test]
async fn a_failure_of_the_backend_is_named_and_has_the_id_of_the_log_line() {
    let (mut fixture, mut log) = Log::fixture().await;
    let hanging = Backend::start("hanging").await;
    let closing = responding("").await;
    let dead = refusing();

    for (members, status, expected) in [
        (vec![&*dead], 502, REFUSED),
        (vec![], 503, r#"ingress; error=destination_unavailable; details="no_endpoints""#),
        (vec![&*closing], 502, r#"ingress; error=http_protocol_error; details="upstream_error""#),
        (vec![&*hanging.address], 504, r#"ingress; error=http_response_timeout; details="upstream_timeout""#),
    ] {
        let request_ms = if status == 504 { Some(200) } else { None };
        fixture.serve("a.example", &members, |forward| forward.timeouts.request_ms = request_ms).await;
        let over_http1 = get(fixture.http, "a.example", "/hang").await;
        let over_http2 = H2::over(connect(fixture.http).await).await.get("http://a.example/hang").await;

        for reply in [over_http1, over_http2] {
            let line = log.next_json().await;
            assert_eq!(described(&reply), (status, Some(line["id"].as_str().unwrap()), Some(expected)));
        }
    }
}

#[tokio::test]
async fn an_error_of_the_backend_gets_no_header() {
    let mut fixture = Fixture::new().await;
    let backend = responding("HTTP/1.1 503 Busy\r\nContent-Length: 0\r\n\r\n").await;
    fixture.serve("a.example", &[&backend], |_| {}).await;
    assert_eq!(described(&get(fixture.http, "a.example", "/").await), (503, None, None));
}

#[tokio::test]
async fn denials_with_one_status_look_alike_whatever_their_cause() {
    let mut fixture = Fixture::new().await;
    let rule = |path, status| json!({"when": [{"test": {"path": [{"exact": path}]}}], "status": status});
    let mut imitation = rule("/rule/imitation", 404);
    imitation["body"] = "Not here".into();
    let rules = [rule("/rule/403", 403), rule("/rule/404", 404), rule("/rule/503", 503), imitation];
    let address = policy("address", &json!({"allow": ["192.0.2.1/32"]}));
    fixture.commit([policy("rule", &json!({"rules": rules})), address]).await;

    let guarded = |name| RouteAction { policies: vec![policy_name(name)], ..to_echo() };
    let tls_only = RouteAction { tls_only: true, ..to_echo() };
    let routes = vec![("/rule", guarded("rule")), ("/address", guarded("address")), ("/tls", tls_only)];
    fixture.echo_on_both("a.example", None, routes).await;

    for (path, status, expected) in [
        ("/address", 403, DENIED),
        ("/tls", 403, DENIED),
        ("/rule/403", 403, DENIED),
        ("/rule/503", 503, DENIED),
        ("/rule/404", 404, CLIENT_ERROR),
        ("/missing", 404, CLIENT_ERROR),
    ] {
        let reply = fetch(&fixture, path, "X-Request-ID: mine\r\n").await;
        assert_eq!(described(&reply), (status, Some("mine"), Some(expected)), "{path}");
    }
    assert_eq!(get(fixture.http, "b.example", "/").await.header("proxy-status"), Some(CLIENT_ERROR));
    assert_eq!(described(&fetch(&fixture, "/rule/imitation", "").await), (404, None, None));
}

#[tokio::test]
async fn a_malformed_request_has_both_headers_unless_the_fleet_hides_them() {
    let (mut fixture, mut log) = Log::fixture().await;
    let requests = ["GET / HTTP/1.1\r\nno colon\r\n\r\n", "GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n"];
    for request in requests {
        let reply = send(&mut connect(fixture.http).await, request).await;
        let line = log.next_json().await;
        assert_eq!(described(&reply), (400, Some(line["id"].as_str().unwrap()), Some(CLIENT_ERROR)));
    }

    fixture.listen_with(json!({"responseHeaders": {"remove": ["server", "proxy-status", "x-request-id"]}})).await;
    for request in requests {
        let reply = send(&mut connect(fixture.http).await, request).await;
        assert_eq!((described(&reply), reply.header("server")), ((400, None, None), None));
    }
}

#[tokio::test]
async fn only_a_harmless_id_of_the_client_is_sent_back() {
    let fixture = Fixture::new().await;
    let longest = "a".repeat(128);
    let reply = fetch(&fixture, "/", &format!("X-Request-ID: {longest}\r\n")).await;
    assert_eq!(reply.header("x-request-id"), Some(&*longest));

    for id in ["", "a b", "a\tb", "\u{202e}", &"a".repeat(129)] {
        let reply = fetch(&fixture, "/", &format!("X-Request-ID: {id}\r\n")).await;
        let sent_back = reply.header("x-request-id").unwrap();
        assert!(sent_back.len() == 32 && sent_back.bytes().all(|byte| byte.is_ascii_hexdigit()), "{id:?}");
    }
}

#[tokio::test]
async fn an_error_page_has_a_proxy_status_only_if_the_error_is_the_proxys() {
    let mut fixture = Fixture::new().await;
    fixture.serve("pages", &[&Backend::start("pages").await.address], |_| {}).await;
    let failing = responding("HTTP/1.1 502 Bad\r\nContent-Length: 0\r\n\r\n").await;
    let dead = refusing();

    for (members, expected) in [
        (vec![&*dead], Some(REFUSED)),
        (vec![], Some(r#"ingress; error=destination_unavailable; details="no_endpoints""#)),
        (vec![&*failing], None),
    ] {
        let pages = ErrorPages {
            pool: pool_name("pages"),
            statuses: vec![502],
            only_own: false,
            keep_status: false,
            when_empty: true,
            headers: Vec::new(),
        };
        fixture.serve("a.example", &members, |forward| forward.options.error_pages = Some(Box::new(pages))).await;
        let reply = fetch(&fixture, "/", "X-Request-ID: mine\r\n").await;
        assert_eq!((described(&reply), reply.header("x-backend")), ((200, Some("mine"), expected), Some("pages")));
    }
}
