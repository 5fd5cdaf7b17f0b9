//! Tests what `POST /v1/views` reports of real requests.

use std::time::Duration;

use bytes::Bytes;
use config::{Action, Balancing, Body, FragmentBody, Kind, Name, PathMatch, Share, UpstreamProtocol};
use http_body_util::Full;
use proxy_api::admin::{AdminClient, AdminError};
use scalwsd::telemetry::views::QUERY_PARTS_MAX;
use tokio::io::AsyncWriteExt;
use traffic_views::{FailureGroup, Failures, Filter, Query, Report, SLOW_MS, Scope, Subject, Watch, WatchReport};

use crate::backend::{Backend, read_head, refusing, responding, scripted};
use crate::client::{H2, connect, get, raw, read_reply, send, until};
use crate::fixture::{Edit, Fixture, act, claims, forward_to, fragment, fragment_id, host, pool, pool_name, put};
use crate::upgrades::{ACCEPT, UPGRADE_REQUEST, member};

/// Queries the admin API of a fixture.
pub(crate) struct Observer<'a> {
    fixture: &'a Fixture,
    admin: AdminClient,
}

impl Observer<'_> {
    pub(crate) async fn of(fixture: &Fixture) -> Observer<'_> {
        let socket = fixture.dir.path().join(format!("admin{}", rand::random::<u32>()));
        tokio::spawn(fixture.worker.admin().serve(scalwsd::admin::bind(&socket).unwrap()));
        Observer { fixture, admin: AdminClient::connect(&socket).await.unwrap() }
    }

    /// Waits for the requests in flight, whose records may outlive their responses.
    async fn report(&mut self, query: &Query) -> Result<Report, AdminError> {
        until(|| self.fixture.metric("requests_active") == 0).await;
        let report = self.admin.views(serde_json::to_vec(query).unwrap().into()).await?;
        Ok(serde_json::from_slice(&report).unwrap())
    }

    pub(crate) async fn failures(&mut self, namespace: &str, objects: &[&str]) -> Failures {
        let query = Query { failures: vec![scope(namespace, objects)], ..Query::default() };
        self.report(&query).await.unwrap().failures.remove(0)
    }

    /// Starts or renews a watch of a namespace, and returns what it has recorded.
    pub(crate) async fn watch(&mut self, id: u64, namespace: &str, subject: Subject) -> WatchReport {
        let query = Query { watches: vec![Watch { id, scope: scope(namespace, &[]), subject }], ..Query::default() };
        self.report(&query).await.unwrap().watches.pop().unwrap_or_default()
    }
}

fn scope(namespace: &str, objects: &[&str]) -> Scope {
    Scope { namespace: namespace.to_owned(), objects: objects.iter().map(ToString::to_string).collect() }
}

pub(crate) fn all_requests() -> Subject {
    Subject::Requests(Filter::default())
}

/// Returns the object's name, the reason, the status and the count of each group, sorted.
pub(crate) fn summary(failures: &Failures) -> Vec<String> {
    let describe = |group: &FailureGroup| {
        let status = group.status.map_or("retried".to_owned(), |status| status.to_string());
        format!("{} {} {status} x{}", group.object.rsplit('/').next().unwrap(), group.reason, group.count)
    };
    let mut lines: Vec<_> = failures.groups.iter().map(describe).collect();
    lines.sort();
    lines
}

pub(crate) fn cause(group: &FailureGroup) -> &str {
    group.example.cause.as_deref().unwrap_or_default()
}

async fn resetting() -> String {
    scripted(|_, mut stream| async move { drop(read_head(&mut stream).await) }).await.0
}

async fn with_status(status: u16) -> String {
    responding(format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: 6\r\n\r\nsecret")).await
}

#[tokio::test]
async fn each_failure_has_its_reason_endpoint_and_cause_without_the_access_log() {
    let mut fixture = Fixture::new().await;
    let truncating = responding("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nsecret").await;
    let cases = [
        ("reset", resetting().await, "reset upstream_error 502 x2", "closed before the end of the head"),
        ("port", refusing(), "port upstream_connect 502 x2", "Connection refused"),
        ("error", with_status(500).await, "error backend_error 500 x2", ""),
        ("cut", truncating, "cut upstream_error 200 x2", "the response body of the endpoint broke off"),
    ];
    for (name, address, ..) in &cases {
        fixture.serve(name, &[address], |forward| forward.retries = 0).await;
        let request = format!("GET /a?secret HTTP/1.1\r\nHost: {name}\r\nCookie: secret\r\nConnection: close\r\n\r\n");
        for _ in 0..2 {
            raw(fixture.http, request.as_bytes()).await;
        }
    }

    let mut observer = Observer::of(&fixture).await;
    for (name, address, expected, expected_cause) in cases {
        let failures = observer.failures("t", &[&format!("Ingress/t/{name}")]).await;
        assert_eq!(summary(&failures), [expected]);
        assert!(!format!("{failures:?}").contains("secret"), "{failures:?}");

        let group = &failures.groups[0];
        assert_eq!(group.backend.service, Some(format!("t/{name}")));
        assert_eq!(group.backend.address, address.parse().ok());
        assert_eq!(group.example.path.as_deref(), Some("/a"));
        assert!(cause(group).contains(expected_cause) && !group.example.request_id.is_empty(), "{group:?}");
    }
    assert_eq!(observer.failures("other", &["Ingress/t/reset"]).await, Failures::default());

    let query = Query { failing_objects: true, ..Query::default() };
    assert_eq!(observer.report(&query).await.unwrap().failing_objects.len(), 4);
}

#[tokio::test]
async fn redirects_fixed_responses_a_backends_4xx_and_a_client_that_leaves_are_no_failures() {
    let mut fixture = Fixture::new().await;
    fixture.serve("missing", &[&with_status(404).await], |_| {}).await;
    fixture.serve("stream", &[&Backend::start("a").await.address], |_| {}).await;
    let redirect = serde_json::from_str(r#"{"status": 302}"#).unwrap();
    let routes = vec![("/gone", act(Action::Respond(410))), ("/moved", act(Action::Redirect(redirect)))];
    fixture.commit([host(fixture.http, "fixed", None), fragment(&[fixture.http], "fixed", routes)]).await;
    for (host, path, status) in [("missing", "/", 404), ("fixed", "/gone", 410), ("fixed", "/moved", 302)] {
        assert_eq!(get(fixture.http, host, path).await.status, status);
    }

    let mut leaving = connect(fixture.http).await;
    leaving.write_all(b"GET /stream HTTP/1.1\r\nHost: stream\r\n\r\n").await.unwrap();
    read_head(&mut leaving).await;
    drop(leaving);
    assert_eq!(Observer::of(&fixture).await.failures("t", &[]).await, Failures::default());
}

#[tokio::test]
async fn a_request_without_a_route_belongs_to_no_namespace() {
    let mut fixture = Fixture::new().await;
    let port = fixture.http;
    let default_backend = put(
        Kind::Fragment,
        Name::from_wire("ProxyFleet/t/fleet/default"),
        Some(claims(&[port], "default", &[PathMatch::Prefix("/".to_owned())])),
        &Body::Fragment(FragmentBody { actions: vec![act(Action::Respond(503))] }),
    );
    let app = fragment(&[port], "web", vec![("/app", act(Action::Respond(503)))]);
    fixture.commit([host(port, "web", None), host(port, "default", None), app, default_backend]).await;

    let mut observer = Observer::of(&fixture).await;
    observer.watch(1, "t", all_requests()).await;
    for (host, path, status) in [("none", "/", 404), ("web", "/", 404), ("default", "/", 503), ("web", "/app", 503)] {
        assert_eq!(get(port, host, path).await.status, status, "{host}{path}");
    }
    assert_eq!(observer.watch(1, "t", all_requests()).await.requests.len(), 1);
    assert_eq!(summary(&observer.failures("t", &[]).await), ["web no_backend 503 x1"]);
    assert_eq!(observer.failures("", &[]).await, Failures::default());
}

#[tokio::test]
async fn an_endpoint_that_retries_hide_shows_in_every_view_and_then_as_ejected() {
    let mut fixture = Fixture::new().await;
    let bad = resetting().await;
    let good = with_status(200).await;
    fixture.serve("web", &[&bad, &good], |forward| forward.options.balancing = Balancing::RoundRobin).await;
    fixture.serve("other", &[&good], |_| {}).await;
    let mut observer = Observer::of(&fixture).await;
    observer.watch(1, "t", all_requests()).await;
    observer.watch(2, "t", Subject::Rates).await;
    for _ in 0..4 {
        assert_eq!(get(fixture.http, "web", "/").await.status, 200);
    }

    let requests = observer.watch(1, "t", all_requests()).await.requests;
    let retried: Vec<_> = requests.iter().flat_map(|request| &request.retried).collect();
    assert!(!retried.is_empty() && retried.iter().all(|backend| backend.address == bad.parse().ok()), "{requests:?}");

    let failed = retried.len() as u64;
    let rates = observer.watch(2, "t", Subject::Rates).await.rates;
    for (address, expected) in [(&bad, (failed, failed)), (&good, (4, 0))] {
        let rates = rates.iter().find(|rates| rates.backend.address == address.parse().ok()).unwrap();
        assert_eq!((rates.requests, rates.errors), expected);
    }
    assert_eq!(summary(&observer.failures("t", &[]).await), [format!("web upstream_error retried x{failed}")]);

    testkit::until_async(Duration::from_secs(20), "the ejection", async || {
        get(fixture.http, "web", "/").await;
        fixture.metric("upstream_members_ejected") == 1
    })
    .await;
    let [ejection] = &observer.failures("t", &["Ingress/t/web"]).await.ejections[..] else { panic!() };
    assert_eq!((ejection.backend.address, &*ejection.reason), (bad.parse().ok(), "reset"));
    assert_eq!(observer.failures("t", &["Ingress/t/other"]).await.ejections, []);
}

#[tokio::test]
async fn a_late_response_head_is_slow_but_not_after_a_slow_upload() {
    let mut fixture = Fixture::new().await;
    let backend = Backend::start("a").await;
    let mut streams = Vec::new();
    for (name, line, length) in [("late", "GET /gate", 0), ("hung", "GET /hang", 0), ("upload", "PUT /", 2)] {
        fixture.serve(name, &[&backend.address], |_| {}).await;
        let mut stream = connect(fixture.http).await;
        let head = format!("{line} HTTP/1.1\r\nHost: {name}\r\nContent-Length: {length}\r\n\r\n");
        stream.write_all([head.as_str(), &"a".repeat(length / 2)].concat().as_bytes()).await.unwrap();
        streams.push(stream);
    }
    until(|| backend.requests() == 3).await;

    // sleep: the time after which a response is slow.
    tokio::time::sleep(Duration::from_millis(SLOW_MS)).await;
    backend.gate.add_permits(1);
    assert_eq!(read_reply(&mut streams[0]).await.status, 200);
    assert_eq!(send(&mut streams[2], "b").await.status, 200);
    drop(streams);
    assert_eq!(
        summary(&Observer::of(&fixture).await.failures("t", &[]).await),
        ["hung client_closed 499 x1", "late slow 200 x1"]
    );
}

#[tokio::test]
async fn an_endpoint_that_hangs_is_named_however_soon_its_client_gives_up() {
    let mut fixture = Fixture::new().await;
    let backend = Backend::start("a").await;
    fixture.serve("hung", &[&backend.address], |_| {}).await;
    let mut observer = Observer::of(&fixture).await;
    observer.watch(1, "t", Subject::Rates).await;

    let mut stream = connect(fixture.http).await;
    stream.write_all(b"GET /hang HTTP/1.1\r\nHost: hung\r\n\r\n").await.unwrap();
    until(|| backend.requests() == 1).await;
    drop(stream);

    let failures = observer.failures("t", &[]).await;
    assert_eq!(summary(&failures), ["hung client_closed 499 x1"]);
    assert_eq!(failures.groups[0].backend.address, backend.address.parse().ok());
    assert_eq!(observer.watch(1, "t", Subject::Rates).await.rates[0].errors, 1);
    let query = Query { failing_objects: true, ..Query::default() };
    assert_eq!(observer.report(&query).await.unwrap().failing_objects, []);
}

#[tokio::test]
async fn a_tunnel_that_times_out_shows_its_cause_in_a_watch() {
    let mut fixture = Fixture::new().await;
    fixture.serve("a.example", &[&member(ACCEPT).await], |forward| forward.timeouts.idle_ms = Some(500)).await;
    let mut observer = Observer::of(&fixture).await;
    observer.watch(1, "t", all_requests()).await;

    raw(fixture.http, UPGRADE_REQUEST.as_bytes()).await;
    let requests = observer.watch(1, "t", all_requests()).await.requests;
    assert_eq!((requests[0].status, requests[0].cause.as_deref()), (101, Some("idle timeout after 500 ms")));
}

#[tokio::test]
async fn a_grpc_error_is_a_failure_of_the_backend() {
    let mut fixture = Fixture::new().await;
    let failing = "HTTP/1.1 200 OK\r\nGrpc-Status: 13\r\nGrpc-Message: secret\r\nContent-Length: 0\r\n\r\n";
    fixture.serve("bad", &[&responding(failing).await], |_| {}).await;
    fixture.members("good", &[&Backend::start("a").await.address]);
    let good = fragment(&[fixture.http], "good", vec![("/", act(Action::Forward(forward_to("good"))))]);
    fixture.commit([pool("good", UpstreamProtocol::H2), host(fixture.http, "good", None), good]).await;

    let mut client = H2::over(connect(fixture.http).await).await;
    for url in ["http://bad/grpc", "http://good/grpc"] {
        let call = http::Request::post(url).header("content-type", "application/grpc").header("te", "trailers");
        assert_eq!(client.send(call.body(Full::<Bytes>::default()).unwrap()).await.0.status, 200);
    }
    let failures = Observer::of(&fixture).await.failures("t", &[]).await;
    assert_eq!(summary(&failures), ["bad backend_error 200 x1"]);
    assert_eq!((failures.groups[0].grpc_status.as_deref(), cause(&failures.groups[0])), (Some("INTERNAL"), ""));
}

#[tokio::test]
async fn the_endpoints_of_an_error_backend_stay_hidden() {
    let mut fixture = Fixture::new().await;
    let pages = config::ErrorPages {
        pool: pool_name("pages"),
        statuses: Vec::new(),
        only_own: false,
        keep_status: false,
        when_empty: true,
        headers: Vec::new(),
    };
    for address in [with_status(200).await, refusing()] {
        fixture.serve("pages", &[&address], |_| {}).await;
        fixture.serve("web", &[], |forward| forward.options.error_pages = Some(Box::new(pages.clone()))).await;
        get(fixture.http, "web", "/").await;
    }

    let failures = Observer::of(&fixture).await.failures("t", &[]).await;
    assert_eq!(summary(&failures), ["web no_endpoints 200 x1", "web no_endpoints 503 x1"]);
    let text = format!("{failures:?}");
    assert!(!text.contains("127.") && !text.contains("pages"), "{text}");
}

#[tokio::test]
async fn failures_outlive_an_edit_but_not_the_last_route_of_their_namespace() {
    let mut fixture = Fixture::new().await;
    fixture.serve("web", &[], |_| {}).await;
    get(fixture.http, "web", "/").await;

    fixture.serve("web", &[], |forward| forward.shares = vec![Share::Pool { name: pool_name("web"), weight: 2 }]).await;
    fixture.worker.proxy.sweep_views();
    assert_eq!(summary(&Observer::of(&fixture).await.failures("t", &[]).await), ["web no_endpoints 503 x1"]);

    fixture.commit([Edit::Remove(fragment_id("web"))]).await;
    fixture.worker.proxy.sweep_views();
    assert_eq!(Observer::of(&fixture).await.failures("t", &[]).await, Failures::default());
}

#[tokio::test]
async fn a_query_with_too_many_parts_is_refused_and_the_largest_one_is_served() {
    let fixture = Fixture::new().await;
    let mut observer = Observer::of(&fixture).await;
    let mut query = Query { failures: vec![scope("t", &[]); QUERY_PARTS_MAX + 1], ..Query::default() };
    let refusal = observer.report(&query).await.unwrap_err().to_string();
    assert!(refusal.contains("has 1001 scopes and watches, and at most 1000"), "{refusal}");

    query.failures.pop();
    assert_eq!(observer.report(&query).await.unwrap().failures.len(), QUERY_PARTS_MAX);
}
