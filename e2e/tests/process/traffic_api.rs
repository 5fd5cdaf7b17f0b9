//! The status API collects the traffic views from real proxies.

use std::fs;
use std::net::TcpListener;

use anyhow::{Context, Result, ensure};
use e2e::http_client::{Connection, get, unix_get, unix_json};
use e2e::operator::Operator;
use e2e::process::{Options, Up, send};
use e2e::shop::ingress;
use e2e::watch_stream::WatchStream;
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;
use traffic_views::{Coverage, FailingObjects, RecentFailures};

const OBJECTS: &str = "
{apiVersion: v1, kind: Service, metadata: {name: web, namespace: shop}, spec: {ports: [{port: 80}]}}
---
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, ports: [{port: ECHO_PORT}],
 metadata: {name: web, namespace: shop, labels: {kubernetes.io/service-name: web}},
 endpoints: [{addresses: [127.0.0.1], targetRef: {kind: Pod, name: web-0}}]}
---
{apiVersion: scalws.io/v1alpha1, kind: RoutePolicy, metadata: {name: plain, namespace: shop}, spec: {denySourceRanges: [192.0.2.0/24]}}
";

const PATH: &str = "/private-path";

struct Fixture {
    up: Up,
    page: u16,
    directory: TempDir,
}

impl Fixture {
    fn start() -> Result<Fixture> {
        let directory = tempfile::tempdir()?;
        let manifests = directory.path().join("manifests");
        fs::create_dir(&manifests)?;

        let reserved = [TcpListener::bind("127.0.0.1:0")?, TcpListener::bind("127.0.0.1:0")?];
        let echo = reserved[0].local_addr()?.port();
        let page = reserved[1].local_addr()?.port();
        fs::write(manifests.join("objects.yaml"), OBJECTS.replace("ECHO_PORT", &echo.to_string()))?;

        // The echo server does not speak TLS, so every request fails.
        let https = "metadata: {annotations: {nginx.ingress.kubernetes.io/backend-protocol: HTTPS}, ";
        let web = ingress("shop", "web", "shop.test", "web", 80).replacen("metadata: {", https, 1);
        fs::write(manifests.join("ingress.yaml"), web)?;

        drop(reserved);
        let options =
            Options { more: vec!["--echo".to_owned(), format!("--status-page={page}")], ..Options::default() };
        let up = Up::start(&manifests, &directory.path().join("state"), &options.without_hang_restarts())?;
        up.wait()?;
        Ok(Fixture { up, page, directory })
    }

    async fn fail(&self, path: &str) -> Result<()> {
        let reply = get(self.up.file().http, "shop.test", path).await?;
        ensure!(reply.status.is_server_error(), "{reply:?}");
        Ok(())
    }

    async fn failures(&self) -> Result<RecentFailures> {
        let path = "/v1/failures?object=Ingress/shop/web";
        Ok(serde_json::from_value(unix_json(&self.up.file().controller_socket, path).await?)?)
    }

    async fn watch(&self, request: &Value) -> Result<WatchStream> {
        WatchStream::open(Connection::open_unix(&self.up.file().controller_socket).await?, "", request).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failures_name_their_pod_and_only_the_owner_of_the_socket_sees_paths_and_causes() -> Result<()> {
    let fixture = Fixture::start()?;
    fixture.fail(PATH).await?;

    let socket = &fixture.up.file().controller_socket;
    let (found, on_page, failing) = tokio::try_join!(
        fixture.failures(),
        get(fixture.page, "localhost", "/v1/failures?namespace=shop"),
        unix_json(socket, "/v1/failing-objects"),
    )?;
    let group = found.failures.groups.first().context("no failure")?;
    ensure!(found.coverage == Coverage { proxies: 2, asked: 2, responded: 2 } && !found.redacted, "{found:?}");
    ensure!(group.backend.pod.as_deref() == Some("web-0"), "{group:?}");
    ensure!(group.example.path.as_deref() == Some(PATH) && group.example.cause.is_some(), "{group:?}");

    let on_page: RecentFailures = serde_json::from_slice(&on_page.body)?;
    let example = &on_page.failures.groups.first().context("no failure on the page")?.example;
    ensure!(on_page.redacted && example.path.is_none() && example.cause.is_none(), "{on_page:?}");
    ensure!(get(fixture.page, "localhost", "/v1/failing-objects").await?.status == 403);
    let refused = WatchStream::open(Connection::open(fixture.page).await?, "", &json!({ "namespace": "shop" })).await;
    ensure!(refused.is_err_and(|error| error.to_string().starts_with("403")));

    let failing: FailingObjects = serde_json::from_value(failing)?;
    ensure!(failing.objects.first().is_some_and(|worst| worst.object == "Ingress/shop/web"), "{failing:?}");

    let state = fixture.directory.path().join("state");
    let operator = Operator::new(None)?;
    for (name, bytes) in operator.dump(&format!("dump --state {}", state.display()), &[])? {
        ensure!(!String::from_utf8_lossy(&bytes).contains(PATH), "{name} has the path");
    }

    // A pod that is no longer ready keeps its name.
    let objects = fixture.directory.path().join("manifests/objects.yaml");
    let unready = fs::read_to_string(&objects)?.replace("web-0}", "web-1}, conditions: {ready: false}");
    fs::write(fixture.directory.path().join("part"), unready)?;
    fs::rename(fixture.directory.path().join("part"), objects)?;
    fixture.up.wait()?;
    let groups = fixture.failures().await?.failures.groups;
    ensure!(groups.iter().any(|group| group.backend.pod.as_deref() == Some("web-1")), "{groups:?}");
    fixture.up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_stream_and_resume_and_a_frozen_agent_holds_up_no_view() -> Result<()> {
    let fixture = Fixture::start()?;
    let mut request = json!({ "namespace": "shop", "subject": { "requests": { "pathPrefix": PATH } } });
    let mut tail = fixture.watch(&request).await?;
    let mut top = fixture.watch(&json!({ "object": "Ingress/shop/web" })).await?;
    let _never_read = fixture.watch(&request).await?;
    tail.find(|frame| frame.coverage.responded == 2).await?;
    top.find(|frame| frame.interval_ms > 0).await?;

    fixture.fail("/other").await?;
    fixture.fail(PATH).await?;
    let frame = tail.find(|frame| !frame.requests.is_empty()).await?;
    ensure!(frame.requests.len() == 1 && frame.requests[0].proxy.starts_with("proxy-"), "{frame:?}");
    top.find(|frame| frame.rates.iter().any(|rates| rates.backend.pod.as_deref() == Some("web-0"))).await?;

    drop(tail);
    fixture.fail("/private-path/missed").await?;
    request["after"] = frame.cursor.into();
    let mut tail = fixture.watch(&request).await?;
    let frame = tail.find(|frame| frame.gap || !frame.requests.is_empty()).await?;
    ensure!(!frame.gap && frame.requests[0].path.as_deref() == Some("/private-path/missed"), "{frame:?}");

    let agent = fixture.up.find("scalws-agent", "proxy-1")?;
    send(agent.pid, Signal::STOP)?;
    let coverage = fixture.failures().await?.coverage;
    ensure!(coverage.proxies == 2 && coverage.responded <= 1, "{coverage:?}");
    tail.find(|frame| frame.coverage.responded == 1).await?;
    send(agent.pid, Signal::CONT)?;
    tail.find(|frame| frame.coverage.responded == 2).await?;
    fixture.up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_request_for_a_view_is_told_the_field_and_the_fix() -> Result<()> {
    let fixture = Fixture::start()?;
    for (query, status, words) in [
        ("", 400, "1 to 63"),
        (&format!("namespace={}", "a".repeat(64)), 400, "1 to 63"),
        ("object=web", 400, "KIND/NAMESPACE/NAME"),
        ("object=Service/shop/web", 400, "no HTTP requests of its own"),
        ("object=RoutePolicy/shop/plain", 400, "with `oidc`"),
        ("object=Ingress/shop/absent", 404, "does not exist"),
        ("object=Ingress/shop/web&namespace=bank", 400, "not in `namespace`"),
        ("namespace=absent", 200, "\"proxies\":0"),
    ] {
        let reply = unix_get(&fixture.up.file().controller_socket, &format!("/v1/failures?{query}")).await?;
        ensure!(reply.status == status && String::from_utf8_lossy(&reply.body).contains(words), "{query}: {reply:?}");
    }

    let with = |filter: Value| json!({ "namespace": "shop", "subject": { "requests": filter } });
    let range = json!({ "start": 100, "end": 999 });
    for (filter, words) in [
        (json!({ "statuses": vec![&range; 17] }), "`statuses` has 17 ranges"),
        (json!({ "statuses": [{ "start": 599, "end": 500 }] }), "599-500"),
        (json!({ "pathPrefix": "cart" }), "start it with /"),
        (json!({ "pathPrefix": "/".repeat(257) }), "at most 256 bytes"),
        (json!({ "requestId": "0".repeat(129) }), "1 to 128 bytes"),
    ] {
        let error = fixture.watch(&with(filter)).await.err().context(words)?.to_string();
        ensure!(error.starts_with("400") && error.contains(words), "{error}");
    }

    let mut streams = Vec::new();
    for number in 0..32 {
        let prefix = format!("/{number:0>255}");
        let largest = json!({ "statuses": vec![&range; 16], "pathPrefix": prefix, "requestId": "0".repeat(128) });
        streams.push(fixture.watch(&with(largest)).await?);
    }
    let error = fixture.watch(&with(json!({}))).await.err().context("a 33rd stream was admitted")?.to_string();
    ensure!(error.starts_with("429"), "{error}");
    for stream in &mut streams {
        stream.find(|frame| frame.coverage.responded == 2).await?;
    }
    fixture.up.stop()
}
