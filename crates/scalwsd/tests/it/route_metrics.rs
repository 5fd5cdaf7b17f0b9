//! Tests the metrics per object and backend, as the admin API serves them.

use config::{Action, Canary, Disabled, Envelope, ForwardAction, Kind, Name, PathMatch, ResourceId, UpstreamProtocol};
use http_body_util::BodyExt;
use proxy_api::AdminClient;
use serde_json::json;

use crate::backend::Backend;
use crate::client::{connect, get, send, until};
use crate::fixture::{Edit, Fixture, act, claims, forward_to, fragment_id, host, pool, pool_name, raw};
use crate::telemetry::Log;

pub(crate) async fn scrape(admin: &mut AdminClient) -> String {
    String::from_utf8(admin.metrics().await.unwrap().collect().await.unwrap().to_bytes().into()).unwrap()
}

/// Waits until the request counters of all objects are `expected`, each given as `NAME BACKEND CODE COUNT`.
async fn counts_become(fixture: &Fixture, expected: &[&str]) {
    let counts = || {
        let summarize = |line: &str| {
            let line =
                line.strip_prefix(r#"scalwsd_route_requests_total{route_kind="Ingress",route_namespace="t","#)?;
            let values: Vec<_> = line.split('"').skip(1).step_by(2).collect();
            Some(format!("{} {}", values.join(" "), line.rsplit_once(' ')?.1))
        };
        let mut counts: Vec<_> = fixture.worker.proxy.metrics().text().lines().filter_map(summarize).collect();
        counts.sort();
        counts
    };
    eprintln!("waiting for {expected:?}, starting from {:?}", counts());
    until(|| counts() == expected).await;
}

fn id_of_web(domain: &str) -> ResourceId {
    ResourceId { kind: Kind::Fragment, name: Name::from_wire(format!("Ingress/t/web/{domain}")) }
}

/// Returns a host and a fragment of the Ingress `web`.
fn web(port: u16, domain: &str, forward: ForwardAction) -> [Edit; 2] {
    let body = json!({"actions": [act(Action::Forward(forward))]}).to_string();
    let claims = claims(&[port], domain, &[PathMatch::Prefix("/".to_owned())]);
    [host(port, domain, None), raw(id_of_web(domain), Some(claims), &body)]
}

#[tokio::test]
async fn series_appear_on_first_use_survive_reloads_and_go_with_their_object() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    let http = fixture.http;
    fixture.members("app", &[&backend.address]);
    let routes = ["a.example", "b.example"].into_iter().flat_map(|domain| web(http, domain, forward_to("app")));
    fixture.commit(routes.chain([pool("app", UpstreamProtocol::Http1)])).await;
    counts_become(&fixture, &[]).await;
    for domain in ["a.example", "b.example", "chosen-by-the-client.example"] {
        get(http, domain, "/").await;
    }
    counts_become(&fixture, &["web t/app 200 2"]).await;

    // One reload rebuilds the pool and replaces every fragment of the object.
    let removed = ["a.example", "b.example"].map(|domain| Edit::Remove(id_of_web(domain)));
    let added = web(http, "c.example", ForwardAction { retries: 0, ..forward_to("app") });
    fixture.commit(removed.into_iter().chain(added).chain([pool("app", UpstreamProtocol::Http1)])).await;
    get(http, "c.example", "/").await;
    counts_become(&fixture, &["web t/app 200 3"]).await;

    let moved = web(http, "c.example", forward_to("empty"));
    fixture.commit(moved.into_iter().chain([pool("empty", UpstreamProtocol::Http1)])).await;
    get(http, "c.example", "/").await;
    counts_become(&fixture, &["web t/empty 503 1"]).await;

    fixture.commit([Edit::Remove(id_of_web("c.example"))]).await;
    counts_become(&fixture, &[]).await;
}

#[tokio::test]
async fn the_503s_of_a_refused_object_count_for_it() {
    let mut fixture = Fixture::new().await;
    let claims = claims(&[fixture.http], "a.example", &[PathMatch::Prefix("/".to_owned())]);
    let reason = Disabled { code: "AnnotationRefused".to_owned(), message: String::new() };
    let refused = Envelope::without_body(fragment_id("a.example"), Vec::new(), Some(claims), reason);
    fixture.commit([host(fixture.http, "a.example", None), Edit::Put(refused)]).await;
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 503);
    counts_become(&fixture, &["a.example  503 1"]).await;
    let labels = r#"route_kind="Ingress",route_namespace="t",route_name="a.example",backend="",reason="not_live""#;
    assert_eq!(fixture.metric(&format!("route_local_responses_total{{{labels}}}")), 1);
}

#[tokio::test]
async fn a_canary_has_its_own_series_and_the_access_log_names_its_service() {
    let ((mut fixture, mut log), backend) = (Log::fixture().await, Backend::start("one").await);
    fixture.members("next", &[&backend.address]);
    fixture.commit([pool("next", UpstreamProtocol::Http1)]).await;
    let rule = json!({"cookie": "canary", "total": 1});
    let canary: Canary = serde_json::from_value(json!({"pool": pool_name("next"), "rule": rule})).unwrap();
    fixture.serve("a.example", &[], |forward| forward.options.canary = Some(Box::new(canary))).await;

    let post = "POST / HTTP/1.1\r\nhost: a.example\r\ncookie: canary=always\r\nuser-agent: test\r\ncontent-length: 2\r\n\r\nhi";
    send(&mut connect(fixture.http).await, post).await;
    let line = log.next_json().await;
    assert_eq!([&line["namespace"], &line["service"], &line["agent"]], ["t", "t/next", "test"]);
    assert!(line["upstream_ms"].as_f64().unwrap() <= line["duration_ms"].as_f64().unwrap(), "{line}");
    get(fixture.http, "a.example", "/").await;
    let without_endpoints = log.next_json().await;
    assert!(without_endpoints["service"] == "t/a.example" && without_endpoints["upstream_ms"].is_null());
    counts_become(&fixture, &["a.example t/a.example 503 1", "a.example t/next 200 1"]).await;

    let socket = fixture.dir.path().join("admin.sock");
    tokio::spawn(fixture.worker.admin().serve(scalwsd::admin::bind(&socket).unwrap()));
    let text = scrape(&mut AdminClient::connect(&socket).await.unwrap()).await;
    let labels = r#"{route_kind="Ingress",route_namespace="t",route_name="a.example",backend="t/next"}"#;
    for (name, value) in [
        ("request_duration_seconds_count", &json!(1)),
        ("upstream_duration_seconds_count", &json!(1)),
        ("request_bytes_total", &json!(2)),
        ("response_bytes_total", &line["bytes"]),
    ] {
        assert!(text.contains(&format!("\nscalwsd_route_{name}{labels} {value}\n")), "{name} is not {value}: {text}");
    }
    assert!(text.ends_with("\n# EOF\n") && text.matches("# EOF").count() == 1);
}
