//! Replaces all proxy pods while HTTP/3 clients reach them through kube-proxy.

use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::{BufMut, Bytes};
use e2e::cluster::release::{NAMESPACE, Release, charts};
use e2e::cluster::{ControlPlane, Settings};
use e2e::http3_client::{Connection, Stream, read_body};
use e2e::shop::tls_secret;
use h3::error::{Code, StreamError};
use testkit::until;
use tokio::time::{Interval, MissedTickBehavior, timeout};

const TIMEOUT: Duration = Duration::from_secs(90);
const HOST: &str = "secure.example.com";
const CLIENTS: usize = 4;
/// The time between two requests of a client, and between two reads of the download.
const PERIOD: Duration = Duration::from_millis(40);
/// So many responses take at least 10 s, in which a failing readiness probe would reach kube-proxy.
const RESPONSES_AFTER_THE_DELAY: usize = 1_000;
const UPLOAD: &[u8] = &[b'x'; 3_000];
const DOWNLOAD_BYTES: usize = 16 << 20;

/// The drain timeout is longer than the test waits, so the old pods must exit because their connections have closed.
const VALUES: &str = "--set=fleet.replicas=2,fleet.service.type=ClusterIP,fleet.settings.tls.http3=true,\
                      fleet.drain.delaySeconds=3,fleet.drain.timeoutSeconds=600,controller.replicas=1,\
                      fleet.requestBufferMiB=64";

const APPLICATION: &str = "
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: team, labels: {app: web}}
spec:
  containers:
  - name: web
    image: localhost/echo-server:1
    env: [{name: SERVICE, value: team/web}, {name: POD, value: web}]
    readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, timeoutSeconds: 10}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: team}
spec: {selector: {app: web}, ports: [{name: http, port: 80, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: secure, namespace: team}
spec:
  ingressClassName: scalws
  tls: [{hosts: [secure.example.com], secretName: secure}]
  rules:
  - host: secure.example.com
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {name: http}}}}]}
";

/// The state that the test shares with its clients.
#[derive(Debug, Default)]
struct Progress {
    responses: AtomicUsize,
    reconnects: AtomicUsize,
    may_finish_download: AtomicBool,
    is_over: AtomicBool,
}

fn ticks() -> Interval {
    let mut ticks = tokio::time::interval(PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

async fn connect(service: SocketAddr) -> Result<Connection> {
    let tls = testkit::trust_all_client().with_no_client_auth();
    Connection::open(Ipv4Addr::UNSPECIFIED, service, HOST, tls).await.context("failed to connect")
}

/// Sends one POST. Returns `false` if RFC 9114 (sections 4.1.1 and 5.2) guarantees that it was not processed.
async fn post(connection: &mut Connection) -> Result<bool> {
    let request = http::Request::post(format!("https://{HOST}/")).body(())?;
    let mut stream = match connection.requests.send_request(request).await {
        Err(StreamError::RemoteClosing { .. }) => return Ok(false),
        stream => stream?,
    };

    let exchange = async {
        stream.send_data(Bytes::from_static(UPLOAD)).await?;
        stream.finish().await?;
        stream.recv_response().await
    };
    let response = match exchange.await {
        Err(StreamError::RemoteTerminate { code, .. }) if code == Code::H3_REQUEST_REJECTED => return Ok(false),
        response => response?,
    };
    ensure!(response.status() == 200, "{response:?}");

    let echo: serde_json::Value = serde_json::from_slice(&read_body(&mut stream).await?)?;
    ensure!(echo["body_bytes"] == UPLOAD.len(), "{echo}");
    Ok(true)
}

/// Sends requests until the test is over, and stops at the first failure.
async fn run_client(service: SocketAddr, progress: Arc<Progress>) -> Result<()> {
    let mut connection = connect(service).await?;
    let mut ticks = ticks();
    while !progress.is_over.load(Ordering::Relaxed) {
        ticks.tick().await;
        let is_served = timeout(TIMEOUT, post(&mut connection)).await??;
        if is_served {
            progress.responses.fetch_add(1, Ordering::Relaxed);
        } else {
            connection = connect(service).await?;
            progress.reconnects.fetch_add(1, Ordering::Relaxed);
        }
    }
    Ok(())
}

async fn start_download(connection: &mut Connection) -> Result<Stream> {
    let request = http::Request::get(format!("https://{HOST}/bytes/{DOWNLOAD_BYTES}")).body(())?;
    let mut stream = connection.requests.send_request(request).await?;
    stream.finish().await?;

    let response = stream.recv_response().await?;
    ensure!(response.status() == 200, "{response:?}");
    Ok(stream)
}

/// Reads slowly until the test lets the download finish.
async fn read_download(mut stream: Stream, progress: Arc<Progress>) -> Result<()> {
    let mut body = Vec::new();
    let mut ticks = ticks();
    while !progress.may_finish_download.load(Ordering::Relaxed) {
        ticks.tick().await;
        body.put(stream.recv_data().await?.context("the download ended during the rollout")?);
    }
    ensure!(body.len() < DOWNLOAD_BYTES / 2, "the client may have buffered the rest of the download");

    body.extend(timeout(TIMEOUT, read_body(&mut stream)).await??);
    ensure!(body.len() == DOWNLOAD_BYTES, "the download has {} bytes", body.len());
    Ok(())
}

/// Installs the charts and the application, and returns the HTTPS address of the proxies' Service.
fn install(release: &Release) -> Result<SocketAddr> {
    let plane = &release.plane;
    plane.images(&[])?;
    plane.image_of("echo-server")?;
    plane.kubectl(&["create", "namespace", "team"])?;
    plane.helm(&[&["install", "scalws-crds", &charts("scalws-crds"), "--create-namespace"], NAMESPACE].concat())?;
    plane.helm(&[&["install", "scalws", &charts("scalws"), VALUES], NAMESPACE].concat())?;
    release.is_rolled_out()?;

    plane.apply(&tls_secret("team", "secure", HOST)?.1)?;
    plane.apply(APPLICATION)?;
    plane.kubectl(&["wait", "pod/web", "--namespace=team", "--for=condition=Ready", "--timeout=90s"])?;
    release.is_current(2, 0)?;

    let address = release.kubectl(&["get", "service", "scalws-default", "--output=jsonpath={.spec.clusterIP}"])?;
    Ok(SocketAddr::new(address.parse()?, 443))
}

/// Replaces the proxies, and returns some time after the drain delay of the last old pod has ended.
fn roll_out(release: &Release, progress: &Progress) -> Result<()> {
    let old = release.proxies()?;
    release.kubectl(&["rollout", "restart", "deployment/scalws-default"])?;
    release.is_rolled_out()?;
    until(TIMEOUT, "no old proxy accepts TCP connections", || {
        Ok(old.iter().all(|(address, _)| TcpStream::connect_timeout(address, Duration::from_secs(2)).is_err()))
    })?;

    let wanted = progress.responses.load(Ordering::Relaxed) + RESPONSES_AFTER_THE_DELAY;
    until(TIMEOUT, "the new proxies serve", || Ok(progress.responses.load(Ordering::Relaxed) >= wanted))
}

#[test]
fn a_rollout_of_the_proxies_fails_no_http3_request() -> Result<()> {
    let what = "a rollout of the proxies under HTTP/3 traffic";
    let Some(plane) = ControlPlane::start(what, &Settings { nodes: 1, ..Settings::default() })? else { return Ok(()) };
    let runtime = plane.enter()?;
    let release = Release { plane };
    let service = install(&release)?;
    let proxies = release.proxies()?.into_iter().map(|(proxy, _)| SocketAddr::new(proxy.ip(), 443));
    for address in proxies.chain([service]) {
        let request = async || post(&mut connect(address).await?).await;
        until(TIMEOUT, &format!("{address} serves HTTP/3"), || Ok(runtime.block_on(request()).is_ok()))
            .with_context(|| release.logs())?;
    }

    let progress = Arc::new(Progress::default());
    let clients: Vec<_> = (0..CLIENTS).map(|_| runtime.spawn(run_client(service, Arc::clone(&progress)))).collect();
    let mut connection = runtime.block_on(connect(service))?;
    let stream = runtime.block_on(start_download(&mut connection))?;
    let download = runtime.spawn(read_download(stream, Arc::clone(&progress)));
    let rollout = roll_out(&release, &progress);

    progress.may_finish_download.store(true, Ordering::Relaxed);
    runtime.block_on(download)?.with_context(|| format!("the download failed\n{}", release.logs()))?;
    // This waits until the old pods are gone.
    release.proxies()?;

    progress.is_over.store(true, Ordering::Relaxed);
    for client in clients {
        runtime.block_on(client)?.with_context(|| format!("a request failed\n{}", release.logs()))?;
    }
    eprintln!("{progress:?}");
    ensure!(progress.reconnects.load(Ordering::Relaxed) >= CLIENTS, "a client never left an old proxy");
    rollout
}
