//! Tests custom error pages and failures of the error backend.

use config::{Canary, ErrorPages, ForwardAction, Share};

use crate::backend::{Backend, refusing, responding};
use crate::client::{connect, get, send};
use crate::fixture::{Fixture, pool_name};

const FORGED: &str = "POST /x?y HTTP/1.1\r\nHost: a.example\r\nAccept: text/css\r\nX-Code: 200\r\nX-Format: evil\r\n\
                      X-Namespace: evil\r\nX-Service-Name: evil\r\nX-Original-URI: /evil\r\nRange: bytes=0-1\r\nContent-Length: 2\r\n\r\nhi";

async fn fixture() -> Fixture {
    let mut fixture = Fixture::new().await;
    fixture.serve("pages", &[&Backend::start("pages").await.address], |_| {}).await;
    fixture
}

fn pages(only_own: bool, when_empty: bool) -> impl Fn(&mut ForwardAction) {
    move |forward| {
        let statuses = vec![401, 413, 502, 503];
        let headers = vec![("x-namespace".into(), "t".into())];
        forward.options.error_pages = Some(Box::new(ErrorPages {
            pool: pool_name("pages"),
            statuses,
            only_own,
            keep_status: false,
            when_empty,
            headers,
        }));
    }
}

async fn member(status: u16) -> String {
    responding(format!(
        "HTTP/1.1 {status} X\r\nConnection: close\r\nWWW-Authenticate: Basic\r\nContent-Length: 6\r\n\r\nsecret"
    ))
    .await
}

/// Describes the request that the error backend received, or returns the status if it received none.
async fn outcome(fixture: &Fixture) -> String {
    let reply = send(&mut connect(fixture.http).await, FORGED).await;
    if reply.header("x-backend").is_none() {
        return reply.status.to_string();
    }
    let reported = ["host", "x-format", "x-original-uri", "x-namespace", "x-service-name"]
        .map(|name| reply.upstream_header(name).concat());
    assert_eq!(reported, ["a.example", "text/css", "/x?y", "t", ""]);
    let [method, target, body] =
        ["method", "target", "body"].map(|part| reply.echo()[part].as_str().unwrap().to_owned());
    assert_eq!(reply.upstream_header("range").is_empty(), method == "GET", "only the request itself keeps its range");
    format!("{} {method} {target} {body}", reply.upstream_header("x-code").concat()).trim_end().to_owned()
}

#[tokio::test]
async fn listed_statuses_get_an_error_page_without_spoofed_headers() {
    let mut fixture = fixture().await;
    let listed = member(401).await;
    let unlisted = member(404).await;
    let dead = refusing();
    for (members, only_own, when_empty, expected) in [
        (&[listed.as_str()][..], false, true, "401 GET /"),
        (&[&unlisted], false, true, "404"),
        (&[&listed], true, true, "401"),
        (&[&dead], true, true, "502 GET /"),
        (&[], false, false, "503 GET /"),
        (&[], false, true, "503 POST /x?y hi"),
    ] {
        fixture.serve("a.example", members, pages(only_own, when_empty)).await;
        assert_eq!(outcome(&fixture).await, expected);
    }
}

#[tokio::test]
async fn pages_cover_a_missing_service_the_body_limit_and_the_canary() {
    let mut fixture = fixture().await;
    fixture.serve("canary", &[&member(401).await], |_| {}).await;
    let canary: fn(&mut ForwardAction) = |forward| {
        let rule = serde_json::from_str(r#"{"weight": 1, "total": 1}"#).unwrap();
        forward.options.canary =
            Some(Box::new(Canary { pool: pool_name("canary"), balancing: Default::default(), rule }));
    };
    for (change, expected) in [
        (canary, "401 GET /"),
        (|forward| forward.options.body_bytes = Some(1), "413 GET /"),
        (|forward| forward.shares = vec![Share::Status { status: 503, weight: 1 }], "503 POST /x?y hi"),
    ] {
        let both = |forward: &mut ForwardAction| {
            pages(false, true)(forward);
            change(forward);
        };
        fixture.serve("a.example", &[&refusing()], both).await;
        assert_eq!(outcome(&fixture).await, expected);
    }
}

#[tokio::test]
async fn a_failing_error_backend_preserves_the_original_status() {
    let mut fixture = fixture().await;
    fixture.members("pages", &[&refusing()]);
    fixture.serve("a.example", &[&member(401).await], pages(false, true)).await;
    let reply = get(fixture.http, "a.example", "/").await;
    assert_eq!((reply.body.as_str(), reply.header("www-authenticate")), ("401 Unauthorized\n", Some("Basic")));
    fixture.members("a.example", &[]);
    assert_eq!(outcome(&fixture).await, "503");
}

#[tokio::test]
async fn a_page_has_the_original_status_if_the_route_keeps_it() {
    let mut fixture = fixture().await;
    let denying = member(401).await;
    let dead = refusing();
    for (member, keep_status, expected) in [(&denying, false, 200), (&denying, true, 401), (&dead, true, 502)] {
        let change = |forward: &mut ForwardAction| {
            pages(false, false)(forward);
            forward.options.error_pages.as_mut().unwrap().keep_status = keep_status;
        };
        fixture.serve("a.example", &[member], change).await;
        let reply = get(fixture.http, "a.example", "/").await;
        assert_eq!((reply.status, reply.header("x-backend")), (expected, Some("pages")));
    }
}
