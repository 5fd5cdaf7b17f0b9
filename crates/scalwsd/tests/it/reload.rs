//! Tests that reloads are atomic and incremental, and that failures are isolated.

use std::net::TcpListener;
use std::sync::Arc;

use config::{Action, Kind, ListenerProtocol, ResourceId, UpstreamProtocol};
use proxy_api::AdminClient;
use proxy_api::admin::{ReloadRequest, codes};
use scalwsd::telemetry::access_log::Destination;

use crate::backend::Backend;
use crate::binary::free_port;
use crate::client::{connect, get, read_reply, until, within};
use crate::fixture::{
    Edit, Fixture, act, forward_to, fragment, fragment_id, host, host_id, listener_on, pool, pool_id, raw,
};

#[tokio::test]
async fn an_in_flight_request_keeps_its_snapshot() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let port = fixture.http;
    let waiting = tokio::spawn(async move { get(port, "a.example", "/gate").await });
    until(|| backend.requests() > 0).await;
    let gone = [fragment_id("a.example"), pool_id("a.example"), host_id(fixture.http, "a.example")];
    fixture.commit(gone.map(Edit::Remove)).await;
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 404);
    backend.gate.add_permits(1);
    assert_eq!(waiting.await.unwrap().status, 200);
}

#[tokio::test]
async fn the_admin_api_reloads_and_reports_the_active_configuration() {
    let mut fixture = Fixture::new().await;
    let socket = fixture.dir.path().join("admin");
    tokio::spawn(fixture.worker.admin().serve(scalwsd::admin::bind(&socket).unwrap()));
    let mut client = AdminClient::connect(&socket).await.unwrap();
    let request = fixture.write([host(fixture.http, "a.example", None)]);
    let response = client.reload(&request).await.unwrap();
    assert_eq!((response.changed, response.not_live.len()), (1, 0));
    let config = client.config().await.unwrap();
    assert_eq!(
        (config.root, Some(config.commit), config.journal),
        (response.root, request.commit, request.journal.clone())
    );
    assert_eq!(config.listening.len(), 2);
    assert!(client.ready().await.unwrap());
    // Reloading is idempotent.
    let again = client.reload(&request).await.unwrap();
    assert_eq!((again.root, again.changed), (response.root, 0));
    let refused = client.reload(&ReloadRequest { commit: Some(99), ..request }).await.unwrap_err();
    assert!(refused.to_string().contains("99"), "{refused}");
    assert_eq!(client.config().await.unwrap().root, response.root);
    let refused = client.reload(&ReloadRequest::default()).await.unwrap_err();
    assert!(refused.to_string().contains("journal and commit"), "{refused}");
    client.drain().await.unwrap();
    assert!(!client.ready().await.unwrap());
}

#[tokio::test]
async fn an_invalid_envelope_rejects_the_whole_reload() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let before = fixture.worker.loader.config();
    let broken = Edit::Unchecked("fragment", "Ingress/t/x/x.example", r#"{"body":{"actions":[]}}"#);
    let error = fixture.commit_rejected([Edit::Remove(pool_id("a.example")), broken]).await;
    assert!(error.to_string().contains("Ingress/t/x/x.example"), "{error}");
    assert_eq!(fixture.worker.loader.config(), before);
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 200);
}

#[tokio::test]
async fn a_large_reload_is_loaded_whole_or_not_at_all() {
    let mut fixture = Fixture::new().await;
    let port = fixture.http;
    let routes = || {
        let respond = |domain: &str| fragment(&[port], domain, vec![("/", act(Action::Respond(204)))]);
        (0..300).map(|n| format!("h{n}.example")).flat_map(move |domain| [host(port, &domain, None), respond(&domain)])
    };
    let broken = Edit::Unchecked("fragment", "Ingress/z/x/x.example", r#"{"body":{"actions":[]}}"#);
    fixture.commit_rejected(routes().chain([broken])).await;
    assert_eq!(get(port, "h0.example", "/").await.status, 404);
    assert_eq!(fixture.commit(routes()).await.not_live, []);
    for n in (0..300).step_by(23) {
        assert_eq!(get(port, &format!("h{n}.example"), "/").await.status, 204);
    }
}

#[tokio::test]
async fn a_rejected_first_configuration_leaves_nothing_behind() {
    let mut fixture = Fixture::new().await;
    let port = fixture.http;
    let listeners = [port, fixture.https].map(|port| config::ListenerName::tcp(port).to_name());
    fixture.commit(listeners.map(|name| Edit::Remove(ResourceId { kind: Kind::Listener, name }))).await;
    let before = fixture.worker.loader.config();
    let broken = Edit::Unchecked("fragment", "Ingress/t/x/x.example", r#"{"body":{"actions":[]}}"#);
    let unknown = Edit::Unchecked("wormhole", "t/x", "{}");
    fixture.commit_rejected([listener_on(port, ListenerProtocol::Http), unknown, broken]).await;
    assert_eq!(fixture.worker.loader.config(), before);
    let response = fixture.commit([host(port, "a.example", None)]).await;
    assert_eq!((response.changed, response.not_live), (1, vec![]));
    assert_eq!(fixture.worker.loader.config().listening, [] as [&str; 0]);
}

#[tokio::test]
async fn an_unknown_kind_is_not_live_and_hurts_nothing() {
    let mut fixture = Fixture::new().await;
    let response =
        fixture.commit([Edit::Unchecked("wormhole", "t/x", "{}"), host(fixture.http, "a.example", None)]).await;
    assert_eq!((response.not_live.len(), response.not_live[0].resource.as_str()), (1, "wormhole/t/x"));
    assert_eq!(response.not_live[0].code, codes::UNSUPPORTED);
}

#[tokio::test]
async fn listeners_come_and_go_without_a_restart() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    let (mut other, request) = (connect(fixture.http).await, "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n");
    assert_eq!(crate::client::send(&mut other, request).await.status, 200);
    let port = fixture.keeper.pin(0).unwrap();
    let edits = [
        listener_on(port, ListenerProtocol::Http),
        host(port, "b.example", None),
        fragment(&[port], "b.example", vec![("/", act(Action::Respond(204)))]),
    ];
    fixture.commit(edits).await;
    let mut open = connect(port).await;
    assert_eq!(crate::client::send(&mut open, "GET / HTTP/1.1\r\nHost: b.example\r\n\r\n").await.status, 204);
    assert_eq!(get(fixture.http, "b.example", "/").await.status, 404, "the other listener does not serve it");
    let id = ResourceId { kind: Kind::Listener, name: config::ListenerName::tcp(port).to_name() };
    fixture.commit([Edit::Remove(id)]).await;
    let mut rest = Vec::new();
    within(tokio::io::AsyncReadExt::read_to_end(&mut open, &mut rest)).await.unwrap();
    assert_eq!(rest, b"", "its connections close gracefully");
    assert_eq!(fixture.worker.loader.config().listening.len(), 2);
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 200);
    let reply = crate::client::send(&mut other, request).await;
    assert_eq!((reply.status, reply.header("connection")), (200, None), "other listeners keep their connections");
}

#[tokio::test]
async fn a_taken_port_is_reported_hurts_nothing_else_and_is_opened_when_it_is_free() {
    let mut fixture = Fixture::new().await;
    // The kernel could give an ephemeral port to another test between its release and the proxy's next attempt.
    let port = free_port();
    let other = TcpListener::bind(("::", port)).unwrap();
    let edits = [
        listener_on(port, ListenerProtocol::Http),
        host(port, "a.example", None),
        fragment(&[port], "a.example", vec![("/", act(Action::Respond(204)))]),
    ];
    let response = fixture.commit(edits).await;
    assert_eq!(response.not_live[0].resource, format!("listener/tcp/{port}"));
    assert_eq!(response.not_live[0].code, codes::PORT_TAKEN);
    assert!(fixture.worker.loader.is_ready(), "it is reported, so the proxy is ready");
    let maintaining = tokio::spawn(Arc::clone(&fixture.worker.loader).maintain());
    drop(other);
    until(|| fixture.not_live().is_empty()).await;
    maintaining.abort();
    assert_eq!(get(port, "a.example", "/").await.status, 204);
}

#[tokio::test]
async fn an_empty_volume_is_not_ready() {
    let dir = tempfile::tempdir().unwrap();
    let (reader, accepted) = proxy_api::JournalReader::open(&dir.path().join("config.jsonl")).unwrap();
    let worker = scalwsd::app::Worker::new(
        scalwsd::reload::Source::Volume(Box::new(reader)),
        scalwsd::resource::Keys::Directory(dir.path().join("keys")),
        scalwsd::listener::Sockets::Own,
        scalwsd::upstream::dns::AddressRules::default(),
        scalwsd::telemetry::Telemetry::new(&Destination::Off).unwrap(),
        scalwsd::protocol::body::Buffers::none(),
        crate::fixture::DRAIN_TIMEOUT,
    )
    .unwrap();
    worker.loader.load_volume(accepted, Some(dir.path().join("members.jsonl"))).await.unwrap();
    assert!(!worker.loader.is_ready());
    assert_eq!(worker.loader.config().commit, 0);
}

#[tokio::test]
async fn the_access_log_names_route_member_and_reason() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let mut fixture = Fixture::with_log(Destination::File(path.clone())).await;
    let backend = Backend::start("one").await;
    fixture.serve("a.example", &[&backend.address], |_| {}).await;
    assert_eq!(get(fixture.http, "a.example", "/x?y").await.status, 200);
    assert_eq!(get(fixture.http, "b.example", "/").await.status, 404);
    let text = within(async {
        loop {
            let text = std::fs::read_to_string(&path).unwrap();
            if text.lines().count() == 2 {
                return text;
            }
            tokio::task::yield_now().await;
        }
    })
    .await;
    let lines: Vec<serde_json::Value> = text.lines().map(|l| serde_json::from_str(l).unwrap()).collect();
    let good = lines.iter().find(|l| l["status"] == 200).unwrap();
    assert_eq!(
        (&good["host"], &good["target"], &good["member"]),
        (&"a.example".into(), &"/x?y".into(), &backend.address.clone().into())
    );
    assert_eq!(good["fragment"], fragment_id("a.example").name.as_str());
    assert!(lines.iter().any(|l| l["status"] == 404 && l["why"] == "no such host"));
}

#[tokio::test]
async fn a_change_costs_the_same_with_few_and_many_resources() {
    let mut fixture = Fixture::new().await;
    let many = |fixture: &Fixture, from: usize, to: usize| -> Vec<Edit> {
        let http = fixture.http;
        (from..to)
            .flat_map(|n| {
                let domain = format!("h{n}.example");
                let route = vec![("/", act(Action::Forward(forward_to("shared"))))];
                [host(http, &domain, None), fragment(&[http], &domain, route)]
            })
            .collect()
    };
    fixture.commit([pool("shared", UpstreamProtocol::Http1)]).await;
    let mut best = Vec::new();
    for size in [100, testkit::scaled(4_000, 10_000)] {
        let from = if size == 100 { 0 } else { 100 };
        let edits = many(&fixture, from, size);
        fixture.commit(edits).await;
        // Use the minimum, because noise only adds time.
        let mut least = std::time::Duration::MAX;
        for n in 0..20 {
            let route = vec![("/", act(Action::Respond(200 + n)))];
            let request = fixture.write([fragment(&[fixture.http], "h1.example", route)]);
            let began = std::time::Instant::now();
            fixture.worker.loader.reload(&request).await.unwrap();
            least = least.min(began.elapsed());
            fixture.accept();
        }
        best.push(least);
    }
    assert!(best[1] < best[0] * 4, "{best:?}: a change grows with what is loaded");
}

#[tokio::test]
async fn a_partial_http_2_preface_is_400() {
    // A partial HTTP/2 preface is treated as a malformed HTTP/1 request.
    let fixture = Fixture::new().await;
    let mut stream = connect(fixture.http).await;
    within(tokio::io::AsyncWriteExt::write_all(&mut stream, b"PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n")).await.unwrap();
    assert_eq!(read_reply(&mut stream).await.status, 400);
}

#[cfg(all(feature = "poison", debug_assertions))]
#[tokio::test]
async fn a_poisoned_body_is_refused_by_its_trigger() {
    let mut fixture = Fixture::new().await;
    let mut route = act(Action::Respond(200));
    route.response_headers.set = vec![("x-scalws-test-poison".to_owned(), "refuse".to_owned())];
    let edits = [host(fixture.http, "a.example", None), fragment(&[fixture.http], "a.example", vec![("/", route)])];
    let response = fixture.commit(edits).await;
    assert_eq!(response.not_live[0].code, codes::INVALID);
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 503);
}

#[tokio::test]
async fn a_disabled_fragment_returns_503_without_a_fault() {
    let mut fixture = Fixture::new().await;
    let id = fragment_id("a.example");
    let claims = crate::fixture::claims(&[fixture.http], "a.example", &[config::PathMatch::Prefix("/".to_owned())]);
    let reason = config::Disabled { code: "AnnotationRefused".to_owned(), message: "not served yet".to_owned() };
    let disabled = config::Envelope::without_body(id.clone(), Vec::new(), Some(claims.clone()), reason);
    let response = fixture.commit([host(fixture.http, "a.example", None), Edit::Put(disabled)]).await;
    assert_eq!(response.not_live, [], "translation has already reported it");
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 503);
    fixture.commit([raw(id, Some(claims), r#"{"actions":[{"action":{"respond":204}}]}"#)]).await;
    assert_eq!(get(fixture.http, "a.example", "/").await.status, 204);
}

#[tokio::test]
async fn the_admin_api_rejects_invalid_requests_with_json_errors() {
    let fixture = Fixture::new().await;
    let socket = fixture.dir.path().join("admin");
    tokio::spawn(fixture.worker.admin().serve(scalwsd::admin::bind(&socket).unwrap()));
    let mut stream = tokio::net::UnixStream::connect(&socket).await.unwrap();
    for (line, status) in [
        ("GET /x", 404),
        ("GET /v1/reload", 405),
        ("POST /v1/upstreams/a", 405),
        ("GET /v1/upstreams/a/b", 400),
        ("GET /v1/upstreams/%ff", 400),
        ("PUT /v1/upstreams/a", 400),
    ] {
        let reply = crate::client::send(&mut stream, &format!("{line} HTTP/1.1\r\nHost: x\r\n\r\n")).await;
        assert_eq!((reply.status, reply.echo()["errors"].is_array()), (status, true), "{line}");
    }
}
