//! The request tests of the OWASP Core Rule Set pass through the proxy and the firewall of `examples/firewall`.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, Bytes};
use e2e::cluster::built;
use e2e::http_client::Connection;
use e2e::process::{Options, TIMEOUT, tail};
use e2e::shop::{Shop, ingress};
use e2e::swarm::usage;
use futures_util::future::{join_all, try_join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, HOST, TRANSFER_ENCODING};
use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use parking_lot::Mutex;
use prost::encoding::WireType;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use super::external_service;

const MANIFESTS: &str = include_str!("../../../../examples/firewall/firewall.yaml");
const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/firewall/rules.conf");
const FIREWALL: &str = "192.0.2.1:9001";
const BACKEND: &str = "192.0.2.2:8080";
/// `GOMEMLIMIT` and the memory limit in the manifests.
const GO_MEMORY_LIMIT: &str = "400MiB";
const MEMORY_LIMIT_MIB: u64 = 512;

/// Coraza blocks these tests for a part that the proxy never forwards: a header such as `X_Filename` or `X.Filename`,
/// or bytes after a head without `Content-Length`. The rest of each request is harmless.
const NORMALIZED: &str = "920640-5 933110-3 933110-13 933110-14 933110-20 933110-21 933110-22 933110-24 933110-25 \
    933110-26 933110-27 933220-2 933220-4 944140-3 944140-8";

/// The headers of the requests that the backend got.
type Received = Arc<Mutex<Vec<HeaderMap>>>;

/// One request of the rule set's tests.
struct Case {
    name: String,
    request: Vec<u8>,
    /// Whether Coraza blocks it when it is called directly.
    is_blocked: bool,
}

fn cases(program: &Path) -> Result<Vec<Case>> {
    let output = Command::new(program).arg(RULES).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let case = |line: &str| {
        let case: Value = serde_json::from_str(line)?;
        Ok(Case {
            name: case["name"].as_str().context("no name")?.to_owned(),
            request: STANDARD.decode(case["request"].as_str().context("no request")?)?,
            is_blocked: case["blocked"] == true,
        })
    };
    String::from_utf8(output.stdout)?.lines().map(case).collect()
}

/// Returns the example with its endpoints, a fleet that requires it, and the Ingresses.
fn manifests() -> String {
    let slice = |namespace: &str, service: &str, port_name: &str, address: &str| {
        let (ip, port) = address.split_once(':').expect("an address with a port");
        format!(
            "apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\naddressType: IPv4\n\
             metadata: {{name: {service}, namespace: {namespace}, labels: {{kubernetes.io/service-name: {service}}}}}\n\
             ports: [{{name: {port_name}, port: {port}}}]\nendpoints: [{{addresses: [{ip}]}}]\n"
        )
    };
    let service = |namespace: &str| {
        format!(
            "apiVersion: v1\nkind: Service\nmetadata: {{name: app, namespace: {namespace}}}\n\
             spec: {{ports: [{{name: http, port: 80}}]}}\n"
        )
    };
    let settings = json!({"tenancy": {"requiredPolicies": [{"policy": "firewall/firewall", "domain": "*"}]}});
    let fleet = format!(
        "apiVersion: scalws.io/v1alpha1\nkind: ProxyFleet\nmetadata: {{name: default, namespace: scalws}}\n\
         spec: {{workload: {{kind: Deployment, name: proxies}}, settings: {settings}}}\n"
    );
    let annotated = |name: &str, host: &str, annotation: &str| {
        let metadata = format!("metadata: {{annotations: {{nginx.ingress.kubernetes.io/{annotation}}}, ");
        ingress("shop", name, host, "app", 80).replacen("metadata: {", &metadata, 1)
    };
    [
        // Honest requests must pass within half of the example's timeout.
        MANIFESTS.replace("timeoutMilliseconds: 10000", "timeoutMilliseconds: 5000"),
        slice("firewall", "firewall", "grpc", FIREWALL),
        service("shop"),
        slice("shop", "app", "http", BACKEND),
        service("other"),
        slice("other", "app", "http", BACKEND),
        fleet,
        annotated("app", "localhost", "proxy-body-size: '0'"),
        ingress("other", "other", "'*.other.test'", "app", 80),
        annotated("grpc", "grpc.test", "backend-protocol: GRPC"),
    ]
    .join("---\n")
}

/// Starts a backend that returns the length of the body, or at once for gRPC.
async fn backend() -> Result<Received> {
    let listener = TcpListener::bind(BACKEND).await?;
    let received = Received::default();
    let log = Arc::clone(&received);
    let service = service_fn(move |request: Request<Incoming>| {
        log.lock().push(request.headers().clone());
        async move {
            let is_grpc = request.headers().get(CONTENT_TYPE).is_some_and(|value| value == "application/grpc");
            let body = if is_grpc { None } else { request.into_body().collect().await.ok() };
            let length = body.map_or(0, |body| body.to_bytes().len());
            Ok::<_, Infallible>(Response::new(Full::new(Bytes::from(length.to_string()))))
        }
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let service = service.clone();
            let builder = auto::Builder::new(TokioExecutor::new());
            tokio::spawn(async move { builder.serve_connection(TokioIo::new(stream), service).await });
        }
    });
    Ok(received)
}

/// Sends a request as it is written, and returns the start of the status line unless the proxy waits for more.
async fn status_line(port: u16, request: &[u8]) -> Result<Option<String>> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
    // The proxy may respond and close before it has read everything.
    let _refused = stream.write_all(request).await;
    let mut line = [0; 12];
    let read = timeout(TIMEOUT, stream.read_exact(&mut line)).await;
    Ok(matches!(read, Ok(Ok(_))).then(|| String::from_utf8_lossy(&line).into_owned()))
}

fn has_no_file_name_or_body(headers: &HeaderMap) -> bool {
    let has_body = headers.get(CONTENT_LENGTH).is_some_and(|it| it != "0") || headers.contains_key(TRANSFER_ENCODING);
    !has_body && headers.keys().all(|name| !name.as_str().ends_with("filename"))
}

async fn replay(port: u16, cases: &[Case], received: &Received) -> Result<()> {
    received.lock().clear();
    let mut passed = BTreeSet::new();
    let mut denied = 0;
    let mut admitted = 0;
    for case in cases {
        let status = status_line(port, &case.request).await?;
        let forwarded = std::mem::take(&mut *received.lock());
        let has_reached = !forwarded.is_empty();
        if case.is_blocked && has_reached {
            passed.insert(case.name.as_str());
            ensure!(forwarded.iter().all(has_no_file_name_or_body), "{} reached the backend: {forwarded:?}", case.name);
        }
        denied += usize::from(case.is_blocked && status.is_some_and(|line| line.ends_with("403")));
        admitted += usize::from(!case.is_blocked && has_reached);
    }

    let blocked = cases.iter().filter(|case| case.is_blocked).count();
    let allowed = cases.len() - blocked;
    eprintln!("{denied} of {blocked} blocked requests got 403, and {admitted} of {allowed} others reached the backend");
    assert_eq!(passed, NORMALIZED.split_whitespace().collect(), "these blocked requests reached the backend");
    // The proxy itself rejects some as malformed. A firewall that denied everything would fail here.
    ensure!(blocked > 2_000 && denied * 10 > blocked * 9 && admitted * 10 > allowed * 9);
    Ok(())
}

/// Uploads a file of 8 MiB after a field with this text. Returns the status.
async fn upload(port: u16, comment: &str) -> Result<StatusCode> {
    let file = "a".repeat(8 << 20);
    let body = format!(
        "--b\r\nContent-Disposition: form-data; name=\"comment\"\r\n\r\n{comment}\r\n\
         --b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a.png\"\r\n\r\n{file}\r\n--b--\r\n"
    );
    let length = body.len().to_string();
    let request =
        Request::post("/upload").header(HOST, "localhost").header(CONTENT_TYPE, "multipart/form-data; boundary=b");
    let reply = Connection::open(port).await?.request(request.body(body.into())?).await?;
    ensure!(!reply.status.is_success() || reply.body == length, "the backend got {:?} of {length} bytes", reply.body);
    Ok(reply.status)
}

/// Starts a gRPC call, sends one message, and returns the status without ending the stream.
async fn streaming_call(port: u16) -> Result<StatusCode> {
    let stream = TokioIo::new(TcpStream::connect(("127.0.0.1", port)).await?);
    let (mut client, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await?;
    tokio::spawn(connection);
    let body = Full::new(Bytes::from_static(&[0; 5])).with_trailers(std::future::pending());
    let call = Request::post("http://grpc.test/shop.Chat/Talk").header(CONTENT_TYPE, "application/grpc");
    Ok(timeout(TIMEOUT, client.send_request(call.body(body)?)).await??.status())
}

/// A form, and who sends it where.
#[derive(Clone)]
struct Form {
    /// The last byte of the source address, which is in 127.0.0.0/24.
    client: u8,
    host: String,
    content_type: &'static str,
    body: Bytes,
}

impl Form {
    /// Returns a form for `localhost` with one field, in which `words` repeats for about `kib` KiB.
    fn new(client: u8, words: &str, kib: usize) -> Form {
        let body = format!("q={}", words.repeat((kib << 10) / words.len()));
        let content_type = "application/x-www-form-urlencoded";
        Form { client, host: "localhost".to_owned(), content_type, body: body.into() }
    }

    fn honest(client: u8, kib: usize) -> Form {
        Form::new(client, "hello+world+", kib)
    }

    /// Returns a form that is slow to inspect.
    fn expensive(client: u8, kib: usize) -> Form {
        Form::new(client, "select+a+", kib)
    }

    /// Returns JSON that takes seconds to inspect, because Coraza repeats the long key for each element.
    fn slowest(client: u8) -> Form {
        let body = format!(r#"{{"{}":[1,1,1,1,1,1]}}"#, "select a ".repeat(14_000));
        Form { content_type: "application/json", body: body.into(), ..Form::honest(client, 0) }
    }

    /// Addresses the form to the namespace `other`, under a host that was never used before.
    fn for_other_namespace(self) -> Form {
        static HOSTS: AtomicU32 = AtomicU32::new(0);
        Form { host: format!("{}.other.test", HOSTS.fetch_add(1, Ordering::Relaxed)), ..self }
    }

    async fn post(self, port: u16) -> Result<StatusCode> {
        let request = Request::post("/").header(HOST, self.host).header(CONTENT_TYPE, self.content_type);
        let source = [127, 0, 0, self.client].into();
        let mut connection = Connection::open_from(source, ([127, 0, 0, 1], port).into()).await?;
        Ok(connection.request(request.body(self.body.into())?).await?.status)
    }
}

/// Overloads the firewall with `attack`, while `honest` must pass again and again. The attacker must recover afterwards.
async fn flood(port: u16, attack: Vec<Form>, honest: Form) -> Result<()> {
    let repeated = attack[0].clone();
    let attack = tokio::spawn(try_join_all(attack.into_iter().map(|form| form.post(port))));
    while !attack.is_finished() {
        let status = honest.clone().post(port).await?;
        ensure!(status == StatusCode::OK, "the honest client got {status}");
    }
    ensure!(attack.await??.iter().any(StatusCode::is_server_error), "the flood did not overload the firewall");

    let status = repeated.post(port).await?;
    ensure!(!status.is_server_error(), "the attacker still gets {status} after the flood");
    Ok(())
}

/// Each of `attackers` keeps an expensive form in the queue for a quiet namespace, while `clients` wait for another.
async fn a_busy_namespace_is_not_starved(port: u16, attackers: &[u8], clients: &[u8]) -> Result<()> {
    let attack = try_join_all(attackers.iter().map(|client| attack_other_namespace(port, *client)));
    let honest = async {
        // By the end of this request, the attack occupies the workers.
        Form::honest(3, 2).post(port).await?;
        try_join_all(clients.iter().map(|client| Form::honest(*client, 2).post(port))).await
    };

    let statuses = tokio::select! {
        statuses = honest => statuses?,
        Err(error) = attack => return Err(error),
    };
    ensure!(statuses.iter().all(StatusCode::is_success), "the clients of the busy namespace got {statuses:?}");
    Ok(())
}

/// Returns only if a request fails.
async fn attack_other_namespace(port: u16, client: u8) -> Result<()> {
    loop {
        Form::expensive(client, 12).for_other_namespace().post(port).await?;
    }
}

/// `honest` passes several times before any request of `attack` gets a response.
async fn long_inspections_do_not_block(port: u16, attack: Vec<Form>, honest: Form) -> Result<()> {
    let mut attack: FuturesUnordered<_> = attack.into_iter().map(|form| form.post(port)).collect();
    let honest = async {
        for _ in 0..3 {
            let status = honest.clone().post(port).await?;
            ensure!(status == StatusCode::OK, "the honest client got {status}");
        }
        Ok(())
    };
    tokio::select! {
        biased;
        status = attack.next() => bail!("the honest client waited until an attacker got {status:?}"),
        result = honest => result,
    }
}

async fn long_inspections_delay_only_the_attacker(port: u16) -> Result<()> {
    let honest = Form::honest(3, 17);
    let one_address = vec![Form::slowest(5); 8];
    long_inspections_do_not_block(port, one_address, honest.clone()).await.context("an attacker with one address")?;

    let one_namespace = (10..18).map(Form::slowest).collect();
    let elsewhere = honest.clone().for_other_namespace();
    long_inspections_do_not_block(port, one_namespace, elsewhere).await.context("an attack on another namespace")?;

    let both = (20..24).flat_map(|client| [Form::slowest(client), Form::slowest(client + 4).for_other_namespace()]);
    long_inspections_do_not_block(port, both.collect(), honest).await.context("an attack on both namespaces")
}

/// Each form needs several time slices, and together they need more than the timeout.
async fn a_burst_of_large_forms_does_not_fail_as_a_whole(port: u16) -> Result<()> {
    let statuses = try_join_all((10..210).map(|client| Form::honest(client, 60).post(port))).await?;
    let passed = statuses.iter().filter(|status| status.is_success()).count();
    ensure!(passed >= 3, "only {passed} forms of the burst passed");
    Ok(())
}

async fn floods_delay_only_the_attacker(port: u16) -> Result<()> {
    let burst = try_join_all((0..500).map(|_| Form::honest(2, 0).post(port))).await?;
    ensure!(burst.iter().all(StatusCode::is_success), "an honest burst from one address got {burst:?}");

    let large = vec![Form::expensive(2, 124); 100];
    flood(port, large.clone(), Form::honest(3, 127)).await.context("a larger form from another address")?;
    flood(port, large, Form::honest(2, 24)).await.context("a smaller form from the same address")?;

    let many_hosts = (0..800).map(|_| Form::expensive(2, 7).for_other_namespace()).collect();
    flood(port, many_hosts, Form::honest(2, 12)).await.context("a larger form for another namespace")?;

    let distributed = (10..110).map(|client| Form::expensive(client, 124)).collect();
    flood(port, distributed, Form::honest(2, 8)).await.context("an attacker with many addresses")
}

/// Encodes `value` as a Protobuf field inside of nested messages. `tags` starts with the outermost.
fn nested(tags: &[u32], value: &[u8]) -> Bytes {
    let mut message = value.to_vec();
    for tag in tags.iter().rev() {
        let inner = std::mem::take(&mut message);
        prost::encoding::bytes::encode(*tag, &inner, &mut message);
    }
    message.into()
}

/// Encodes `form` as the field `request` of an `AttributeContext`, with this many empty header lines.
fn encode_request(form: &Form, empty_lines: usize) -> Bytes {
    let content_type = [nested(&[1], b"content-type"), nested(&[2], form.content_type.as_bytes())].concat();
    let lines = nested(&[1, 1], b"a").repeat(empty_lines);
    // The method, headers, path, host and protocol, the body as text and as bytes, and the header lines.
    let fields: [(u32, &[u8]); 8] = [
        (2, b"POST"),
        (3, &content_type),
        (4, b"/"),
        (5, b"localhost"),
        (10, b"HTTP/1.1"),
        (11, &form.body),
        (12, &form.body),
        (13, &lines),
    ];
    fields.map(|(tag, value)| nested(&[4, 2, tag], value)).concat().into()
}

/// Calls the firewall on a new connection, as a proxy does, and returns the body of its response.
async fn check(client: u16, request: Bytes) -> Result<Bytes> {
    let source = nested(&[1, 1, 1, 2], format!("10.0.{}.{}", client / 256, client % 256).as_bytes());
    let entry = [nested(&[1], b"namespace"), nested(&[2], format!("flood-{}", client % 2).as_bytes())].concat();
    let caller = [source, nested(&[10], &entry)].concat();

    // All calls share the memory of `request`, so the start of the message is encoded by hand.
    let mut start = Vec::new();
    prost::encoding::encode_key(1, WireType::LengthDelimited, &mut start);
    prost::encode_length_delimiter(caller.len() + request.len(), &mut start)?;
    start.extend(caller);
    let length = u32::try_from(start.len() + request.len())?.to_be_bytes();
    let body = Full::new(Bytes::from([&[0], &length[..], &start].concat()).chain(request));
    let call = Request::post("http://firewall/envoy.service.auth.v3.Authorization/Check");
    let call = call.header(CONTENT_TYPE, "application/grpc").body(body)?;

    let stream = TokioIo::new(TcpStream::connect(FIREWALL).await?);
    let (mut sender, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await?;
    tokio::spawn(connection);
    Ok(sender.send_request(call).await?.into_body().collect().await?.to_bytes())
}

/// More inspections are paused than the firewall keeps. It aborts one before the rule set has added up its score.
async fn aborted_inspections_admit_nothing(port: u16) -> Result<()> {
    let body = format!(r#"{{"q":"<script>alert(1)</script>","{}":[1,1,1,1,1,1]}}"#, "select a ".repeat(14_000));
    let request = encode_request(&Form { body: body.into(), ..Form::slowest(2) }, 0);
    // These calls bypass the proxy, because they would time out before so many have used up their grace time.
    let mut calls: FuturesUnordered<_> = (0..30).map(|client| check(client, request.clone())).collect();
    let first = timeout(Duration::from_mins(1), calls.next()).await?.context("no call was made")??;
    // This is `denied_response.status.code`, as a varint.
    let unavailable = nested(&[2, 1], &[0x08, 0xf7, 0x03]);
    ensure!(first.ends_with(&unavailable), "the first response is not 503, but {first:?}");
    drop(calls);

    // These reuse the transactions of the aborted inspections.
    assert_eq!(Form::new(2, "%3Cscript%3E", 1).post(port).await?, StatusCode::FORBIDDEN);
    assert_eq!(Form::honest(2, 24).post(port).await?, StatusCode::OK);
    Ok(())
}

/// Sends 4,000 calls at once. They bypass the proxy, because the limits of a single one would stop them.
async fn many_addresses_do_not_exhaust_the_memory(port: u16, pid: u32, request: Bytes) -> Result<()> {
    let times_out = |client| timeout(Duration::from_secs(5), check(client, request.clone())).map(|it| it.is_err());
    let attack = tokio::spawn(join_all((0..4_000).map(times_out)));
    while !attack.is_finished() {
        // These wait for each other in the full queue.
        let statuses = try_join_all((0..4).map(|_| Form::honest(3, 2).post(port))).await?;
        ensure!(statuses.iter().all(StatusCode::is_success), "another namespace got {statuses:?}");
    }
    ensure!(attack.await?.contains(&true), "no call had to wait");

    let peak_mib = usage::memory(pid)?.peak >> 10;
    eprintln!("the firewall used at most {peak_mib} MiB");
    ensure!(peak_mib < MEMORY_LIMIT_MIB, "the firewall used {peak_mib} MiB");
    let status = Form::expensive(2, 124).post(port).await?;
    ensure!(!status.is_server_error(), "a large form still gets {status} after the flood");
    Ok(())
}

async fn protect(program: &Path, cases: &[Case]) -> Result<()> {
    let shop = Shop::copy()?;
    let directory = tempfile::tempdir()?;
    let log = directory.path().join("log");
    let mut command = Command::new(program);
    command.args(["-listen", FIREWALL, "-rules", RULES]).env("GOMEMLIMIT", GO_MEMORY_LIMIT);
    let firewall = external_service::start(&mut command, FIREWALL, &log)?;

    let received = backend().await?;
    shop.write("firewall.yaml", &manifests())?;
    let up = shop.up(&Options { replicas: 1, ..Options::default() })?;
    let port = up.file().http;

    assert_eq!(upload(port, "holiday").await?, StatusCode::OK, "{}\n{}", tail(&log, 10), up.logs());
    assert_eq!(upload(port, "<script>alert(1)</script>").await?, StatusCode::FORBIDDEN);
    assert_eq!(streaming_call(port).await?, StatusCode::OK, "{}", tail(&log, 10));
    let padded = "a&".repeat(1000) + "q=%3Cscript%3Ealert(1)%3C/script%3E";
    assert_eq!(Form { body: padded.into(), ..Form::honest(1, 0) }.post(port).await?, StatusCode::BAD_REQUEST);
    let cookies = format!("GET / HTTP/1.1\r\nHost: localhost\r\nCookie: {}\r\n\r\n", "a=1;".repeat(1001));
    assert_eq!(status_line(port, cookies.as_bytes()).await?.as_deref(), Some("HTTP/1.1 400"));
    let repeated = b"GET / HTTP/1.1\r\nHost: localhost\r\nX-A: a\r\nX-A: () { :;}; a\r\n\r\n";
    assert_eq!(status_line(port, repeated).await?.as_deref(), Some("HTTP/1.1 403"));
    replay(port, cases, &received).await?;
    let many = Vec::from_iter(10..110);
    a_busy_namespace_is_not_starved(port, &[2; 8], &many).await.context("an attacker with one address")?;
    // These attackers look like the clients, so the busy namespace gets half of the time, for half as many requests.
    let addresses = Vec::from_iter(200..208);
    a_busy_namespace_is_not_starved(port, &[2; 8], &[2; 50]).await.context("an attacker with the clients' address")?;
    a_busy_namespace_is_not_starved(port, &addresses, &many[..50]).await.context("an attacker with 8 addresses")?;
    a_busy_namespace_is_not_starved(port, &[2; 4], &[4; 50]).await.context("clients with one address")?;
    floods_delay_only_the_attacker(port).await?;
    long_inspections_delay_only_the_attacker(port).await?;
    a_burst_of_large_forms_does_not_fail_as_a_whole(port).await?;
    aborted_inspections_admit_nothing(port).await?;
    let large = encode_request(&Form::expensive(2, 124), 0);
    many_addresses_do_not_exhaust_the_memory(port, firewall.0.id(), large).await.context("1 GB of large forms")?;
    let lines = encode_request(&Form::expensive(2, 2), 2_000);
    many_addresses_do_not_exhaust_the_memory(port, firewall.0.id(), lines).await.context("many header lines")?;

    drop(firewall);
    assert_eq!(upload(port, "holiday").await?, StatusCode::INTERNAL_SERVER_ERROR, "the route must fail closed");
    up.stop()
}

/// The floods use all cores, and the honest requests have five seconds.
mod serial {
    use super::{Command, Path, RULES, Result, Runtime, built, cases, ensure, external_service, protect, usage};

    #[test]
    fn the_queue_of_the_firewall_passes_its_own_tests() -> Result<()> {
        let mut go = Command::new("go");
        go.args(["test", "-trimpath", "-count=1"])
            .env("CGO_ENABLED", "0")
            .current_dir(Path::new(RULES).with_file_name(""));
        let Ok(output) = go.output() else {
            testkit::not_run("the tests of the firewall", "missing: `go` on the PATH");
            return Ok(());
        };
        let text = [output.stdout, output.stderr].concat();
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&text));
        Ok(())
    }

    #[test]
    fn nothing_that_coraza_blocks_reaches_the_backend_and_uploads_and_streams_do() -> Result<()> {
        let Some((firewall, crs_requests)) = built("firewall").zip(built("crs-requests")) else {
            testkit::not_run("a real firewall", "missing: the firewall; `cargo xtask nightly serial coraza` builds it");
            return Ok(());
        };
        let Some(_network) = external_service::enter_network("a real firewall")? else { return Ok(()) };
        usage::raise_descriptors();
        Runtime::new()?.block_on(protect(&firewall, &cases(&crs_requests)?))
    }
}
