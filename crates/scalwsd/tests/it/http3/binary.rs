//! Tests the shutdown and the crash of a `scalwsd` process that serves HTTP/3.

use config::{Action, Body, Kind, ListenerName, MemberSource, PoolBody, ResourceId, UpstreamProtocol};
use quinn::ConnectionError;
use rustix::process::Signal;
use serde_json::json;
use tokio::io::AsyncWriteExt as _;

use super::client::Quic;
use super::raw::{LARGEST_ID, NO_ERROR, Outcome, RawClient, get};
use super::site::tls_listener;
use crate::backend::Backend;
use crate::binary::{Process, children, fetch, free_port};
use crate::client::{self, Tls, until, within};
use crate::fixture::{Edit, Fixture, act, forward_to, fragment, host, pool_name, put, terminate};
use crate::listener_options::to_echo;

/// A `scalwsd run` that forwards `a.example` to `backend`. A request for `/hang` times out after 3 s.
struct Running {
    process: Process,
    port: u16,
    probe_port: u16,
    backend: Backend,
    /// Only its volume is used.
    _fixture: Fixture,
}

impl Running {
    async fn start(drain_delay: &str) -> Running {
        let mut fixture = Fixture::new().await;
        let backend = Backend::start("echo").await;
        let port = free_port();
        write_volume(&mut fixture, port, &backend);

        let volume = fixture.dir.path().to_str().unwrap();
        let options = ["--allow-loopback", "--access-log=off", "--drain-timeout=1h", "--drain-delay", drain_delay];
        let probe_port = free_port();
        let probes = format!("--probe-port={probe_port}");
        let process = Process::start(&[&["run", "--volume", volume, &probes], &options[..]].concat());
        let admin = fixture.dir.path().join("admin.sock");
        let is_listening = |(_, config): (u16, String)| config.contains(&format!("\"udp/{port}\""));
        until(|| fetch(&admin, "GET", "/v1/config", "").is_some_and(is_listening)).await;
        Running { process, port, probe_port, backend, _fixture: fixture }
    }

    async fn probe(&self, path: &str) -> u16 {
        client::get(self.probe_port, "probe", path).await.status
    }

    async fn connect(&self) -> RawClient {
        RawClient::over(Quic::connect(self.port).await).await
    }
}

/// Writes a configuration that the fixture's own worker does not load.
fn write_volume(fixture: &mut Fixture, port: u16, backend: &Backend) {
    let backend_port = backend.address.rsplit_once(':').unwrap().1.parse().unwrap();
    let members = MemberSource::Dns { host: "127.0.0.1".to_owned(), port: backend_port };
    let pool =
        PoolBody { members, protocol: UpstreamProtocol::Http1, tls: None, restriction: None, other_servers: None };
    let remove = |port| Edit::Remove(ResourceId { kind: Kind::Listener, name: ListenerName::tcp(port).to_name() });
    let mut with_timeout = forward_to("echo");
    with_timeout.timeouts.request_ms = Some(3_000);

    fixture.write([
        remove(fixture.http),
        remove(fixture.https),
        tls_listener(port, "default", json!({})),
        put(Kind::Pool, pool_name("echo").to_name(), None, &Body::Pool(pool)),
        host(port, "a.example", terminate(&[])),
        fragment(&[port], "a.example", vec![("/", to_echo()), ("/hang", act(Action::Forward(with_timeout)))]),
    ]);
    fixture.accept();
}

#[tokio::test]
async fn a_terminating_process_finishes_its_requests_and_then_exits() {
    let mut proxy = Running::start("0s").await;
    let mut client = proxy.connect().await;
    let mut waiting = client.send(&get("/gate")).await;
    until(|| proxy.backend.requests() == 1).await;

    proxy.process.signal(Signal::TERM);
    assert_eq!([client.next_goaway().await, client.next_goaway().await], [LARGEST_ID, 4]);
    proxy.backend.gate.add_permits(1);
    assert_eq!(waiting.outcome().await, Outcome::Status(200));
    assert_eq!(client.quic.close_code().await, NO_ERROR);
    assert!(proxy.process.ended().success());
}

#[tokio::test]
async fn a_draining_process_passes_its_readiness_probe_only_while_it_has_quic_connections() {
    let proxy = Running::start("0s").await;
    let mut tcp = Tls::default().connect(proxy.port, Some("a.example")).await.unwrap();
    tcp.write_all(b"GET /gate HTTP/1.1\r\nHost: a.example\r\n\r\n").await.unwrap();
    let client = proxy.connect().await;
    let _waiting = client.send(&get("/gate")).await;
    let mut timing_out = client.send(&get("/hang")).await;
    until(|| proxy.backend.requests() == 3).await;

    proxy.process.signal(Signal::TERM);
    until(|| std::net::TcpStream::connect(("127.0.0.1", proxy.port)).is_err()).await;
    // This takes twice as long as the supervisor needs to notice that the heartbeats have stopped.
    assert_eq!(timing_out.outcome().await, Outcome::Status(504));
    assert_eq!([proxy.probe("/servingz").await, proxy.probe("/readyz").await], [200, 503]);

    // The request over TCP keeps the process running.
    client.quic.close();
    within(async { while proxy.probe("/servingz").await != 503 {} }).await;
}

#[tokio::test]
async fn during_the_drain_delay_old_connections_get_goaway_at_once_and_new_ones_after_a_request() {
    let proxy = Running::start("1h").await;
    let mut old = proxy.connect().await;
    old.round_trip().await;

    proxy.process.signal(Signal::TERM);
    assert_eq!([old.next_goaway().await, old.next_goaway().await], [LARGEST_ID, 4]);
    assert_eq!(old.quic.close_code().await, NO_ERROR);

    let mut new = proxy.connect().await;
    new.round_trip().await;
    assert_eq!([new.next_goaway().await, new.next_goaway().await], [LARGEST_ID, 4]);
    assert_eq!(new.quic.close_code().await, NO_ERROR);
}

#[tokio::test]
async fn after_a_crash_of_the_worker_the_next_request_gets_a_stateless_reset() {
    let proxy = Running::start("0s").await;
    let client = proxy.connect().await;
    client.round_trip().await;

    let workers = || children(proxy.process.0.id());
    let worker = workers()[0];
    rustix::process::kill_process(worker, Signal::KILL).unwrap();
    until(|| !workers().contains(&worker)).await;

    // A retransmission may already have caused the reset.
    if let Ok((mut request, _response)) = client.quic.connection.open_bi().await {
        let _reset = request.write_all(&get("/")).await;
    }
    assert_eq!(within(client.quic.connection.closed()).await, ConnectionError::Reset);
    proxy.connect().await.round_trip().await;
}
