//! Tests the gRPC transport and its access control over loopback with real TLS.

mod redirect;
mod views;

use std::future::Future;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use bytes::Bytes;
use pki::{AgentIdentity, Ca, FleetId};
use prost::Message as _;
use proto::v1::agent_message::Message as ToController;
use proto::v1::controller_message::Message as ToAgent;
use proto::v1::{AgentMessage, ControllerMessage, EnrollRequest, EnrollResponse};
use proxy_api::Key;
use push::agent_session::{AgentSession, Effect, Input};
use push::fleet::{Fleet, FleetChange, Item};
use push::grpc::accept::Limits;
use push::grpc::client::{self, Credentials, Link};
use push::grpc::server::{self, SessionHandler, Welcome};
use push::grpc::tls::{self, CONTROLLER_NAME, TlsSlot};
use push::grpc::{SharedFleet, enroll};
use push::server_session::measure::Push;
use push::server_session::{Close, Event, Role};
use rustls_pki_types::CertificateDer;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tokio_rustls::client::TlsStream;
use zeroize::Zeroizing;

use crate::model::Volume;
use crate::server_session::resident_mib;

/// A timeout that only a hanging test reaches.
const LIMIT: Duration = Duration::from_secs(20);

async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    testkit::within(LIMIT, future).await.unwrap_or_else(|| panic!("{what}: not within {LIMIT:?}"))
}

struct TestHandler {
    fleet: SharedFleet,
    role: watch::Sender<Role>,
    /// Whether the leadership has expired without a role update.
    lapsed: AtomicBool,
    expected_agents: AtomicUsize,
    events: Mutex<Vec<(String, u64, Event)>>,
    /// The session of each push.
    pushes: Mutex<Vec<u64>>,
    reports: Mutex<Vec<push::ViewReport>>,
}

impl SessionHandler for TestHandler {
    type Context = ();

    fn admit(&self, agent: &AgentIdentity) -> Option<Welcome<()>> {
        let welcome = || Welcome { fleet: self.fleet.clone(), name: agent.uid.clone(), context: () };
        self.is_authorized(agent).then(welcome)
    }

    fn is_authorized(&self, agent: &AgentIdentity) -> bool {
        [FleetId::new("scalws", "default"), FleetId::new("tenant", "gateway")].contains(&agent.fleet)
    }

    fn is_tenant(&self, agent: &AgentIdentity) -> bool {
        agent.fleet.namespace == "tenant"
    }

    fn role(&self) -> watch::Receiver<Role> {
        self.role.subscribe()
    }

    fn expected_agents(&self) -> usize {
        self.expected_agents.load(Ordering::SeqCst)
    }

    fn still_leads(&self) -> bool {
        !self.lapsed.load(Ordering::SeqCst)
    }

    fn view_report(&self, _: &AgentIdentity, (): &(), report: push::ViewReport) {
        self.reports.lock().unwrap().push(report);
    }

    fn event(&self, agent: &AgentIdentity, (): &(), session: u64, event: Event) {
        self.events.lock().unwrap().push((agent.uid.clone(), session, event));
    }

    fn push_started(&self, (): &(), session: u64, _: Push) -> Option<String> {
        self.pushes.lock().unwrap().push(session);
        None
    }
}

/// Takes each of these tokens once.
struct Tokens(Mutex<Vec<String>>);

impl enroll::Authenticator for Tokens {
    async fn authenticate(&self, token: Zeroizing<String>) -> Option<AgentIdentity> {
        let mut tokens = self.0.lock().unwrap();
        let at = tokens.iter().position(|known| *known == *token)?;
        tokens.remove(at);
        Some(agent("uid-1"))
    }
}

fn agent(uid: &str) -> AgentIdentity {
    AgentIdentity::new(FleetId::new("scalws", "default"), "replica-0", uid).unwrap()
}

fn generate() -> (Ca, String, Zeroizing<String>) {
    let generated = Ca::generate("test", SystemTime::now(), Duration::from_secs(3600)).unwrap();
    let ca = Ca::from_pem(&generated.certificate_pem, &generated.key_pem).unwrap();
    (ca, generated.certificate_pem, generated.key_pem)
}

struct Controller {
    handler: Arc<TestHandler>,
    ca: Arc<ArcSwap<Ca>>,
    push: SocketAddr,
    enroll: SocketAddr,
    push_tls: TlsSlot,
}

impl Controller {
    async fn start(tokens: &[&str]) -> Controller {
        Controller::start_with(tokens, Limits::default()).await
    }

    async fn start_with(tokens: &[&str], limits: Limits) -> Controller {
        let (ca, ..) = generate();
        let own = ca.server_identity(CONTROLLER_NAME, SystemTime::now(), Duration::from_secs(3600)).unwrap();
        let push_tls = tls::slot(tls::push_server(&own, ca.bundle()).unwrap());
        let enroll_tls = tls::slot(tls::enrollment_server(&own).unwrap());
        let ca = Arc::new(ArcSwap::from_pointee(ca));
        let fleet = SharedFleet::new(Fleet::new(1));
        let handler = Arc::new(TestHandler {
            fleet,
            role: watch::Sender::new(Role::Leading),
            lapsed: AtomicBool::new(false),
            expected_agents: AtomicUsize::new(0),
            events: Mutex::default(),
            pushes: Mutex::default(),
            reports: Mutex::default(),
        });
        let (push, enroll) =
            (TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let (push_at, enroll_at) = (push.local_addr().unwrap(), enroll.local_addr().unwrap());
        tokio::spawn(server::serve(
            push,
            Arc::clone(&push_tls),
            limits.clone(),
            Arc::clone(&handler),
            std::future::pending(),
        ));
        let tokens = Tokens(Mutex::new(tokens.iter().map(|token| (*token).to_owned()).collect()));
        tokio::spawn(enroll::serve(enroll, enroll_tls, limits, Arc::clone(&ca), tokens, std::future::pending()));
        Controller { handler, ca, push: push_at, enroll: enroll_at, push_tls }
    }

    fn ca_bundle(&self) -> Vec<CertificateDer<'static>> {
        self.ca.load().bundle().to_vec()
    }

    /// Returns agent credentials signed by this CA at the given time.
    fn credentials(&self, ca: &Ca, agent: &AgentIdentity, now: SystemTime) -> Credentials {
        let (key, request) = client::key_and_request().unwrap();
        let signed = ca.sign(&request, agent, now).unwrap();
        Credentials {
            chain: signed.chain,
            key: Arc::new(key),
            ca_bundle: self.ca_bundle(),
            renew_after: signed.renew_after,
        }
    }

    fn good(&self, uid: &str) -> Credentials {
        self.credentials(&self.ca.load(), &agent(uid), SystemTime::now())
    }

    fn of_tenant(&self, fleet: &str, uid: &str) -> Credentials {
        let agent = AgentIdentity::new(FleetId::new("tenant", fleet), "replica-0", uid).unwrap();
        self.credentials(&self.ca.load(), &agent, SystemTime::now())
    }

    fn publish(&self, name: &str, body: &str) -> push::fleet::Published {
        let item = Item { key: Key::new("fragment", name), body: Bytes::from(body.to_owned()), secrets: Vec::new() };
        self.handler.fleet.publish(FleetChange { puts: vec![item], ..FleetChange::default() })
    }

    async fn event(&self, what: &str, mut wanted: impl FnMut(&Event) -> bool) {
        within(what, async {
            while !self.handler.events.lock().unwrap().iter().any(|(_, _, event)| wanted(event)) {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }
}

/// A real session over a real stream, with the model's volume.
struct TestAgent {
    link: Link,
    session: AgentSession,
    volume: Volume,
    start: std::time::Instant,
}

impl TestAgent {
    async fn connect(controller: &Controller, credentials: &Credentials) -> TestAgent {
        TestAgent::connect_with(controller, credentials, 1 << 20).await
    }

    async fn connect_with(controller: &Controller, credentials: &Credentials, staging: u64) -> TestAgent {
        let link = within("connect", client::connect(&controller.push.to_string(), credentials)).await.unwrap();
        let mut agent = TestAgent {
            link,
            session: AgentSession::new(staging),
            volume: Volume::default(),
            start: std::time::Instant::now(),
        };
        let facts = agent.volume.facts(1);
        agent.step(Input::Connected(facts)).await;
        agent
    }

    async fn step(&mut self, input: Input) {
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            let now = self.start.elapsed().as_millis() as u64;
            for effect in self.session.step(now, input, &self.volume) {
                match effect {
                    Effect::Send(message) => self.link.send.send(message).await.unwrap(),
                    Effect::Apply(transfer) => {
                        self.volume.apply(&transfer);
                        let (version, root) = (transfer.version, transfer.root);
                        inputs.push(Input::Applied {
                            version,
                            root,
                            timings: Default::default(),
                            not_live: Vec::new(),
                        });
                    }
                    Effect::Adopt { version, root } => {
                        self.volume.applied = Some(version);
                        inputs.push(Input::Applied {
                            version,
                            root,
                            timings: Default::default(),
                            not_live: Vec::new(),
                        });
                    }
                    Effect::RecordEpoch(epoch) => self.volume.epoch = epoch,
                    Effect::Members { seq, set, change, digest } => {
                        self.volume.change_members(&set, &change, digest).unwrap();
                        inputs.push(Input::MembersApplied { seq, root: self.volume.member_tree.root() });
                    }
                    Effect::Welcomed { .. }
                    | Effect::SampleTraffic
                    | Effect::Query(_)
                    | Effect::LeaderUnsure
                    | Effect::Close(_) => {}
                }
            }
        }
    }

    async fn until(&mut self, what: &str, done: impl Fn(&Volume) -> bool) {
        within(what, async {
            while !done(&self.volume) {
                let message = self.link.receive.message().await.unwrap().expect("the stream is open");
                self.step(Input::Received(message)).await;
            }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_enrolls_connects_and_receives_every_publication() {
    let controller = Controller::start(&["token-1"]).await;
    let first = controller.publish("a", "{\"n\":1}");
    let token = Zeroizing::new("token-1".to_owned());
    let enrolled =
        within("enroll", client::enroll(&controller.enroll.to_string(), &controller.ca_bundle(), token)).await.unwrap();
    assert_eq!(enrolled.ca_bundle, controller.ca_bundle());
    assert_eq!(AgentIdentity::from_certificate(&enrolled.chain[0]).unwrap().uid, "uid-1");
    assert_eq!(enrolled.renew_after, Duration::from_secs(12 * 3600));
    let mut agent = TestAgent::connect(&controller, &enrolled).await;
    agent.until("first state", |volume| volume.applied == Some(first.version)).await;
    for n in 2..30 {
        let published = controller.publish("a", &format!("{{\"n\":{n}}}"));
        agent.until("next state", |volume| volume.applied == Some(published.version)).await;
        let body = agent.volume.bodies.get(&Key::new("fragment", "a")).unwrap();
        assert_eq!(body, format!("{{\"n\":{n}}}").as_bytes());
    }
    let set: Arc<str> = "ns/svc:80/tcp".into();
    let members: Arc<[Arc<str>]> = vec![Arc::from("10.0.0.1:80")].into();
    let change = FleetChange { members: vec![(set.clone(), Some(members))], ..FleetChange::default() };
    let version = controller.handler.fleet.publish(change).member_version;
    agent.until("members", |volume| volume.sets.contains_key(&set)).await;
    controller.event("members current", |event| *event == Event::MembersCurrent { member_version: version }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_transfer_does_not_block_the_member_lane() {
    let controller = Controller::start(&[]).await;
    let filler = "x".repeat(100_000);
    let puts = (0..40)
        .map(|n| Item {
            key: Key::new("fragment", &n.to_string()),
            body: Bytes::from(format!("\"{filler}\"")),
            secrets: Vec::new(),
        })
        .collect();
    controller.handler.fleet.publish(FleetChange { puts, ..FleetChange::default() });
    let mut agent = TestAgent::connect_with(&controller, &controller.good("uid-1"), 64 << 20).await;
    let (mut chunks, mut bytes, mut members_after) = (0, 0, None);
    within("commit", async {
        loop {
            let message = agent.link.receive.message().await.unwrap().expect("the stream is open");
            match &message.message {
                Some(ToAgent::Chunk(chunk)) => {
                    chunks += 1;
                    bytes += chunk.data.len();
                    if chunks == 2 {
                        let set: Arc<str> = "ns/late:80/tcp".into();
                        let members = vec![(set, Some(vec![Arc::from("10.0.0.1:80")].into()))];
                        controller.handler.fleet.publish(FleetChange { members, ..FleetChange::default() });
                    }
                }
                Some(ToAgent::MembersBatch(_)) => members_after = members_after.or(Some(bytes)),
                Some(ToAgent::Commit(_)) => break,
                _ => {}
            }
            agent.step(Input::Received(message)).await;
        }
    })
    .await;
    assert!(chunks >= 15 && bytes > 40 * filler.len(), "{chunks} chunks, {bytes} bytes");
    let at = members_after.expect("a member message came before the end of the transfer");
    // Only the flow control window and socket buffers can precede it.
    assert!(at <= 1024 * 1024, "it came after {at} of {bytes} bytes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newer_session_of_one_identity_supersedes_the_older() {
    let controller = Controller::start(&[]).await;
    let published = controller.publish("a", "1");
    let credentials = controller.good("uid-1");
    let mut older = TestAgent::connect(&controller, &credentials).await;
    older.until("first state", |volume| volume.applied == Some(published.version)).await;
    let mut newer = TestAgent::connect(&controller, &credentials).await;
    newer.until("first state", |volume| volume.applied == Some(published.version)).await;
    within("superseded", async {
        loop {
            let message = older.link.receive.message().await.unwrap().expect("a final message before the close");
            if matches!(message.message, Some(ToAgent::Superseded(_))) {
                break;
            }
        }
    })
    .await;
    within("end", async { while let Ok(Some(_)) = older.link.receive.message().await {} }).await;
    let next = controller.publish("a", "2");
    newer.until("next state", |volume| volume.applied == Some(next.version)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_swap_affects_only_new_connections() {
    let controller = Controller::start(&[]).await;
    let published = controller.publish("a", "1");
    let mut old = TestAgent::connect(&controller, &controller.good("uid-1")).await;
    old.until("first state", |volume| volume.applied == Some(published.version)).await;
    // The new CA signs, and both are trusted.
    let (_, next_pem, next_key) = generate();
    let (next_ca, _) = {
        let old_pem = {
            let der = controller.ca_bundle();
            pem(&der[0])
        };
        (Ca::from_pem(&format!("{next_pem}{old_pem}"), &next_key).unwrap(), ())
    };
    let own = next_ca.server_identity(CONTROLLER_NAME, SystemTime::now(), Duration::from_secs(3600)).unwrap();
    controller.push_tls.store(Arc::new(tls::push_server(&own, next_ca.bundle()).unwrap()));
    let old_credentials = controller.good("uid-2");
    let untrusting = client::connect(&controller.push.to_string(), &old_credentials).await;
    assert!(untrusting.is_err(), "a client without the new CA cannot connect");
    let mut credentials = old_credentials;
    credentials.ca_bundle = next_ca.bundle().to_vec();
    let mut both = TestAgent::connect(&controller, &credentials).await;
    both.until("first state", |volume| volume.applied == Some(published.version)).await;
    let next = controller.publish("a", "2");
    old.until("next state", |volume| volume.applied == Some(next.version)).await;
    both.until("next state", |volume| volume.applied == Some(next.version)).await;
}

fn pem(der: &CertificateDer<'_>) -> String {
    use std::fmt::Write;
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for group in der.chunks(3) {
        let bits = group.iter().fold(0u32, |bits, byte| (bits << 8) | u32::from(*byte)) << (8 * (3 - group.len()));
        for at in 0..4 {
            let digit = DIGITS[((bits >> (18 - 6 * at)) & 63) as usize];
            text.push(if at <= group.len() { char::from(digit) } else { '=' });
        }
    }
    let mut lines = String::from("-----BEGIN CERTIFICATE-----\n");
    for line in text.as_bytes().chunks(64) {
        writeln!(lines, "{}", std::str::from_utf8(line).unwrap()).unwrap();
    }
    lines + "-----END CERTIFICATE-----\n"
}

/// Every method of every service that the protocol has, and some that it does not have.
fn methods() -> Vec<String> {
    let descriptors = prost_types::FileDescriptorSet::decode(proto::DESCRIPTORS).unwrap();
    let mut methods = Vec::new();
    for file in &descriptors.file {
        for service in &file.service {
            for method in &service.method {
                methods.push(format!("/{}.{}/{}", file.package(), service.name(), method.name()));
            }
        }
    }
    assert_eq!(methods.len(), 2, "{methods:?}");
    methods.push("/scalws.push.v1.Push/Other".to_owned());
    methods.push("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo".to_owned());
    methods.push("/grpc.health.v1.Health/Check".to_owned());
    methods.push("/".to_owned());
    methods
}

/// Calls a method with an empty message.
async fn call(channel: tonic::transport::Channel, method: &str) -> Result<EnrollResponse, tonic::Status> {
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.map_err(|error| tonic::Status::from_error(error.into()))?;
    let codec = tonic_prost::ProstCodec::<EnrollRequest, EnrollResponse>::default();
    let path = method.parse().unwrap();
    client.unary(tonic::Request::new(EnrollRequest::default()), path, codec).await.map(tonic::Response::into_inner)
}

// One thread, because hyper can lose a request that one thread sends while another sees the connection close
// (hyperium/hyper#4122). The server closes most of these connections just as the request is sent.
#[tokio::test]
async fn every_method_requires_valid_credentials_of_a_declared_fleet() {
    let controller = Controller::start(&[]).await;
    controller.publish("a", "1");
    let ca = controller.ca.load_full();
    let (foreign, ..) = generate();
    let now = SystemTime::now();
    let day = Duration::from_secs(24 * 3600);
    let other_fleet = AgentIdentity::new(FleetId::new("other", "fleet"), "", "uid-9").unwrap();
    let server = ca.server_identity(CONTROLLER_NAME, now, day).unwrap();
    let as_client = Credentials {
        chain: server.chain.clone(),
        key: Arc::new(server.key.clone()),
        ca_bundle: controller.ca_bundle(),
        renew_after: day,
    };
    let attacks: Vec<(&str, Option<Credentials>)> = vec![
        ("no certificate", None),
        ("a certificate from another CA", Some(controller.credentials(&foreign, &agent("uid-1"), now))),
        ("an expired certificate", Some(controller.credentials(&ca, &agent("uid-1"), now - 2 * day))),
        // Certificates are backdated by a day.
        ("a certificate of the future", Some(controller.credentials(&ca, &agent("uid-1"), now + 2 * day))),
        ("the controller's own certificate", Some(as_client)),
        ("another fleet's certificate", Some(controller.credentials(&ca, &other_fleet, now))),
    ];
    for (what, credentials) in &attacks {
        let own = credentials.as_ref().map(|own| (&*own.chain, &*own.key));
        for method in methods() {
            let config = tls::client(&controller.ca_bundle(), own).unwrap();
            // In TLS 1.3 the client finishes before the server verifies its certificate, so a failed handshake may
            // surface only in the call, as a local status with a source.
            let Ok(channel) = client::channel(&controller.push.to_string(), config).await else { continue };
            let status = within(what, call(channel, &method)).await.unwrap_err();
            let handshake = std::error::Error::source(&status).is_some();
            let fixed = ["no credentials", "not permitted"].contains(&status.message());
            assert!(handshake || fixed, "{what}, {method}: {status:?}");
        }
    }
    assert!(controller.handler.events.lock().unwrap().is_empty(), "no session began");
    // Good credentials open exactly one method of this listener.
    for method in methods().iter().filter(|method| !method.ends_with("/Sync")) {
        let good = controller.good("uid-1");
        let config = tls::client(&controller.ca_bundle(), Some((&good.chain, &good.key))).unwrap();
        let channel = client::channel(&controller.push.to_string(), config).await.unwrap();
        let status = within(method, call(channel, method)).await.unwrap_err();
        assert_eq!(status.message(), "not permitted", "{method}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_enrollment_listener_allows_one_method_and_checks_the_token() {
    let controller = Controller::start(&["once"]).await;
    for method in methods().iter().filter(|method| !method.ends_with("/Enroll")) {
        let config = tls::client(&controller.ca_bundle(), None).unwrap();
        let channel = client::channel(&controller.enroll.to_string(), config).await.unwrap();
        let status = within(method, call(channel, method)).await.unwrap_err();
        assert_eq!(status.message(), "not permitted", "{method}");
    }
    let (address, ca_bundle) = (controller.enroll.to_string(), controller.ca_bundle());
    let attempt = |token: &str| {
        let (address, ca_bundle, token) = (address.clone(), ca_bundle.clone(), Zeroizing::new(token.to_owned()));
        async move { within("enroll", client::enroll(&address, &ca_bundle, token)).await.map_err(|error| error.to_string()) }
    };
    let refused = "the controller rejected the request: enrollment refused";
    assert_eq!(attempt("wrong").await.unwrap_err(), refused);
    assert_eq!(attempt("").await.unwrap_err(), refused);
    assert!(attempt("once").await.is_ok());
    assert_eq!(attempt("once").await.unwrap_err(), refused, "a replayed token");
    // An invalid CSR does not consume the token.
    let config = tls::client(&ca_bundle, None).unwrap();
    let channel = client::channel(&address, config).await.unwrap();
    let mut raw = proto::v1::enrollment_client::EnrollmentClient::new(channel);
    let request = EnrollRequest { csr: Bytes::from_static(b"nonsense"), token: "x".to_owned() };
    assert_eq!(raw.enroll(request).await.unwrap_err().message(), "invalid CSR");
    // An untrusted server never receives the token.
    let (foreign, ..) = generate();
    let wrong = client::enroll(&address, foreign.bundle(), Zeroizing::new("x".to_owned())).await;
    assert!(matches!(wrong, Err(client::ClientError::Untrusted { .. })));
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_enrollments_from_an_agents_address_do_not_lock_it_out() {
    let controller = Controller::start(&["good"]).await;
    let (address, ca_bundle) = (controller.enroll.to_string(), controller.ca_bundle());
    let channel = client::channel(&address, tls::client(&ca_bundle, None).unwrap()).await.unwrap();
    for _ in 0..200 {
        let status = call(channel.clone(), push::grpc::Method::Enroll.path()).await.unwrap_err();
        assert_eq!(status.message(), "enrollment refused");
    }
    client::enroll(&address, &ca_bundle, Zeroizing::new("good".to_owned())).await.unwrap();
}

/// The point at which an unauthenticated client stops.
#[derive(Clone, Copy, Debug)]
enum Stall {
    Silent,
    InClientHello,
    AfterClientHello,
    AfterHandshake,
    AfterPreface,
    /// Sends PING frames and never reads, until the server's writes block.
    BlockingWrites,
}

/// The HTTP/2 client preface with empty SETTINGS (RFC 9113, section 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const PING: &[u8] = b"\0\0\x08\x06\0\0\0\0\0\0\0\0\0\0\0\0\0";

/// Opens a connection from `127.0.0.SOURCE` and stalls it. The server may close it at any point.
async fn stalled(
    controller: &Controller,
    to: SocketAddr,
    source: u8,
    stall: Stall,
) -> std::io::Result<tokio::net::TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(4096)?;
    socket.bind(([127, 0, 0, source], 0).into())?;
    let mut tcp = socket.connect(to).await?;
    let config = Arc::new(tls::client(&controller.ca_bundle(), None).unwrap());
    let name = rustls_pki_types::ServerName::try_from(CONTROLLER_NAME).unwrap();
    let hello = client_hello(controller);
    match stall {
        Stall::Silent => {}
        Stall::InClientHello => tcp.write_all(&hello[..hello.len() / 2]).await?,
        Stall::AfterClientHello => tcp.write_all(&hello).await?,
        Stall::AfterHandshake | Stall::AfterPreface | Stall::BlockingWrites => {
            let mut tls = tokio_rustls::TlsConnector::from(config).connect(name, &mut tcp).await?;
            if !matches!(stall, Stall::AfterHandshake) {
                tls.write_all(PREFACE).await?;
            }
            if matches!(stall, Stall::BlockingWrites) {
                let pings = PING.repeat(1_000);
                while let Ok(written) = tokio::time::timeout(Duration::from_millis(200), tls.write_all(&pings)).await {
                    written?;
                }
            }
        }
    }
    Ok(tcp)
}

/// Floods both ports with four times the limit, then checks that agents enroll, connect and stay connected.
async fn agents_are_served_during(stall: Stall, source: fn(u8) -> u8) {
    let (unauthenticated, handshake) = (8, Duration::from_secs(3600));
    let limits = Limits { connections: 2, unauthenticated, handshake };
    let controller = Controller::start_with(&["token"], limits).await;
    let mut connected = TestAgent::connect(&controller, &controller.good("uid-0")).await;
    let mut flood = Vec::new();
    for n in 0..32 {
        for port in [controller.enroll, controller.push] {
            flood.push(within("a handshake", stalled(&controller, port, source(n), stall)).await);
        }
    }
    let token = Zeroizing::new("token".to_owned());
    let enrolled = client::enroll(&controller.enroll.to_string(), &controller.ca_bundle(), token).await;
    let mut new = TestAgent::connect(&controller, &enrolled.unwrap_or_else(|error| panic!("{stall:?}: {error}"))).await;
    let published = controller.publish("a", "1");
    for agent in [&mut connected, &mut new] {
        agent.until("the state", |volume| volume.applied == Some(published.version)).await;
    }
    // The first connection to each port was evicted.
    for mut tcp in flood.into_iter().take(2).flatten() {
        let _ = within("eviction", tcp.read_to_end(&mut Vec::new())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_connections_from_the_agents_address_or_many_others_do_not_lock_agents_out() {
    use Stall::{AfterClientHello, AfterHandshake, AfterPreface, InClientHello, Silent};
    for stall in [Silent, InClientHello, AfterClientHello, AfterHandshake, AfterPreface] {
        agents_are_served_during(stall, |_| 1).await;
        agents_are_served_during(stall, |n| n + 2).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_blocks_writes_is_evicted() {
    let controller = Controller::start_with(&["token"], Limits { unauthenticated: 1, ..Limits::default() }).await;
    let _blocking = stalled(&controller, controller.enroll, 1, Stall::BlockingWrites).await.unwrap();
    let token = Zeroizing::new("token".to_owned());
    client::enroll(&controller.enroll.to_string(), &controller.ca_bundle(), token).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn all_expected_agents_can_be_in_their_handshake_at_once_and_then_occupy_that_room() {
    const AGENTS: usize = 8;
    let limits = Limits { unauthenticated: 1, handshake: Duration::from_secs(3600), ..Limits::default() };
    let controller = Controller::start_with(&[], limits).await;
    controller.publish("a", "1");
    controller.handler.expected_agents.store(AGENTS, Ordering::SeqCst);
    let mut accepted = Vec::new();
    for _ in 0..AGENTS {
        accepted.push(tokio::net::TcpStream::connect(controller.push).await.unwrap());
    }

    // Once the newest is served, the listener has accepted all others.
    let mut links = Vec::new();
    for (number, tcp) in accepted.into_iter().enumerate().rev() {
        let mut tcp = Some(tcp);
        let dial = move || std::future::ready(Ok(tcp.take().unwrap()));
        let credentials = controller.good(&format!("uid-{number}"));
        links.push(client::connect_with("controller", &credentials, LIMIT, dial).await.unwrap());
    }

    let mut first = stalled(&controller, controller.push, 1, Stall::Silent).await.unwrap();
    let _second = stalled(&controller, controller.push, 1, Stall::Silent).await.unwrap();
    let _ = within("eviction", first.read_to_end(&mut Vec::new())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_loses_the_room_of_agents_that_are_no_longer_expected() {
    let limits = Limits { unauthenticated: 1, handshake: Duration::from_secs(3600), ..Limits::default() };
    let controller = Controller::start_with(&[], limits).await;
    controller.handler.expected_agents.store(4, Ordering::SeqCst);
    let mut flood = Vec::new();
    for _ in 0..5 {
        flood.push(stalled(&controller, controller.push, 1, Stall::AfterHandshake).await.unwrap());
    }

    controller.handler.expected_agents.store(0, Ordering::SeqCst);
    let _last = stalled(&controller, controller.push, 1, Stall::Silent).await.unwrap();
    for mut tcp in flood {
        let _ = within("eviction", tcp.read_to_end(&mut Vec::new())).await;
    }
}

#[test]
fn connections_leave_a_part_of_the_open_files_unused() {
    for open_files in [256, 1_024, 20_000] {
        // The enrollment listener has a pool of its own.
        let limits = Limits::for_open_files(open_files);
        assert!(limits.connections + 2 * limits.unauthenticated <= open_files * 19 / 20);
    }
    assert_eq!(Limits::for_open_files(1 << 20).connections, Limits::default().connections);
}

#[tokio::test]
async fn a_burst_of_handshakes_begins_a_few_at_a_time() {
    let controller = Controller::start(&[]).await;
    let mut others = Vec::new();
    for _ in 0..300 {
        others.push(tokio::net::TcpStream::connect(controller.push).await.unwrap().into_std().unwrap());
    }
    let _all_are_accepted = stalled(&controller, controller.push, 1, Stall::AfterHandshake).await.unwrap();

    // The controller runs on this thread, so it finds all of these at once.
    let hello = client_hello(&controller);
    for tcp in &mut others {
        std::io::Write::write_all(tcp, &hello).unwrap();
    }
    let has_response = |tcp: &&std::net::TcpStream| tcp.peek(&mut [0]).is_ok();
    let responses = || others.iter().filter(has_response).count();

    // Each yield lets the runtime poll for events, and so lets other handshakes continue.
    let mut most_at_once = 0;
    within("all get a response", async {
        while responses() < others.len() {
            let before = responses();
            tokio::task::yield_now().await;
            most_at_once = most_at_once.max(responses() - before);
        }
    })
    .await;
    assert!(most_at_once <= 16, "{most_at_once} handshakes began at once");
}

fn client_hello(controller: &Controller) -> Vec<u8> {
    let config = Arc::new(tls::client(&controller.ca_bundle(), None).unwrap());
    let name = rustls_pki_types::ServerName::try_from(CONTROLLER_NAME).unwrap();
    let mut hello = Vec::new();
    rustls::ClientConnection::new(config, name).unwrap().write_tls(&mut hello).unwrap();
    hello
}

#[tokio::test]
async fn sessions_with_many_member_updates_take_turns() {
    let controller = Controller::start(&[]).await;
    controller.publish("a", "1");
    let mut agents = Vec::new();
    for uid in ["uid-1", "uid-2"] {
        let mut agent = TestAgent::connect(&controller, &controller.good(uid)).await;
        agent.until("the configuration", |volume| volume.applied.is_some()).await;
        agents.push(agent);
    }
    controller.handler.pushes.lock().unwrap().clear();

    let set = |number: u32| (format!("{number:0200}").into(), Some(["10.0.0.1:80".into()].into()));
    controller.handler.fleet.publish(FleetChange { members: (0..2_000).map(set).collect(), ..FleetChange::default() });
    for agent in &mut agents {
        agent.until("all sets", |volume| volume.member_tree.len() == 2_000).await;
    }

    let pushes = controller.handler.pushes.lock().unwrap();
    assert_ne!(pushes[0], pushes[1], "{pushes:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handshake_has_room_for_the_longest_identity_but_not_for_large_messages() {
    let limits = Limits { handshake: Duration::from_secs(3600), ..Limits::default() };
    let controller = Controller::start_with(&[], limits).await;
    let name = "n".repeat(253);
    let fleet = FleetId::new(&name[..63], &format!("{name}_{}", &name[..46]));
    let longest = AgentIdentity::new(fleet, &name, &name).unwrap().of_workload(format!("Deployment/{name}"));
    let credentials = controller.credentials(&controller.ca.load(), &longest, SystemTime::now());
    let opened = within("connect", client::connect(&controller.push.to_string(), &credentials)).await;
    assert!(matches!(opened, Ok(_) | Err(client::ClientError::Refused(_))), "{opened:?}");

    for port in [controller.enroll, controller.push] {
        // The first record of 16,000 bytes, of a ClientHello of 60,000.
        let mut record = vec![22, 3, 1, 0x3e, 0x80, 1, 0, 0xea, 0x60];
        record.resize(5 + 16_000, 0);
        let mut tcp = tokio::net::TcpStream::connect(port).await.unwrap();
        let _ = tcp.write_all(&record).await;
        let _ = within("the connection is closed", tcp.read_to_end(&mut Vec::new())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unfinished_handshake_times_out() {
    let limits = Limits { handshake: Duration::from_millis(50), ..Limits::default() };
    let controller = Controller::start_with(&[], limits).await;
    let mut silent = tokio::net::TcpStream::connect(controller.push).await.unwrap();
    let mut byte = [0];
    let read = within("cut", silent.read(&mut byte)).await;
    assert!(matches!(read, Ok(0) | Err(_)));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tls_handshake_and_the_stream_each_have_a_timeout() {
    let controller = Controller::start(&[]).await;
    let credentials = controller.good("uid-1");
    let times_out = async |listener: &TcpListener, limit| {
        let address = listener.local_addr().unwrap().to_string();
        match within("connect", client::connect_with(&address, &credentials, limit, client::dial(&address))).await {
            Err(client::ClientError::Timeout { what, .. }) => what,
            other => panic!("{other:?}"),
        }
    };
    let frozen = TcpListener::bind("127.0.0.1:0").await.unwrap();
    assert_eq!(times_out(&frozen, Duration::from_millis(10)).await, "the TLS handshake");

    let busy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(controller.push_tls.load_full());
    let handshake = async { acceptor.accept(busy.accept().await.unwrap().0).await.unwrap() };
    let began = std::time::Instant::now();
    let (what, _connection) = tokio::join!(times_out(&busy, Duration::from_secs(5)), handshake);
    assert_eq!(what, "opening the stream");
    assert!(began.elapsed() >= Duration::from_secs(5));
}

/// Connects with a certificate and waits for the controller's HTTP/2 settings, but opens no stream.
async fn idle_connection(controller: &Controller, own: &Credentials) -> TlsStream<tokio::net::TcpStream> {
    let config = Arc::new(tls::client(&own.ca_bundle, Some((&own.chain, &own.key))).unwrap());
    let name = rustls_pki_types::ServerName::try_from(CONTROLLER_NAME).unwrap();
    let tcp = tokio::net::TcpStream::connect(controller.push).await.unwrap();
    let mut connection = tokio_rustls::TlsConnector::from(config).connect(name, tcp).await.unwrap();
    within("the settings", connection.read_u8()).await.unwrap();
    connection
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_one_pod_nor_many_revoked_ones_fill_the_listener() {
    let controller = Controller::start_with(&[], Limits { connections: 3, ..Limits::default() }).await;
    controller.publish("a", "1");
    let mut idle = Vec::new();
    for number in 0..10 {
        idle.push(idle_connection(&controller, &controller.of_tenant("gateway", "hostile")).await);
        idle.push(idle_connection(&controller, &controller.of_tenant("deleted", &format!("uid-{number}"))).await);
    }

    let mut neighbor = TestAgent::connect(&controller, &controller.of_tenant("gateway", "honest")).await;
    neighbor.until("the configuration", |volume| volume.applied.is_some()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_namespace_may_fill_the_listener_until_another_needs_its_share() {
    let controller = Controller::start_with(&[], Limits { connections: 4, ..Limits::default() }).await;
    controller.publish("a", "1");
    let is_refused = async |credentials| client::connect(&controller.push.to_string(), &credentials).await.is_err();
    let mut agents = Vec::new();
    for uid in ["t-1", "t-2", "t-3", "t-4"] {
        agents.push(TestAgent::connect(&controller, &controller.of_tenant("gateway", uid)).await);
    }
    assert!(is_refused(controller.of_tenant("gateway", "t-5")).await);

    for uid in ["uid-1", "uid-2"] {
        agents.push(TestAgent::connect(&controller, &controller.good(uid)).await);
    }
    controller.event("an eviction", |event| *event == Event::Closed(Close::Gone)).await;
    assert!(is_refused(controller.good("uid-3")).await);
    assert!(is_refused(controller.of_tenant("gateway", "t-1")).await);

    let published = controller.publish("a", "2");
    let served = agents[2..].iter_mut().map(|it| it.until("the change", |it| it.applied == Some(published.version)));
    futures_util::future::join_all(served).await;

    drop(agents.pop());
    within("a free place", async { while is_refused(controller.of_tenant("gateway", "t-1")).await {} }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_protocol_violation_closes_only_that_connection() {
    let controller = Controller::start(&[]).await;
    let published = controller.publish("a", "1");
    let mut good = TestAgent::connect(&controller, &controller.good("uid-good")).await;
    good.until("first state", |volume| volume.applied == Some(published.version)).await;
    let ack = |seq| proto::v1::MembersAck { seq };
    let broken = [
        AgentMessage { message: None, ..Default::default() },
        AgentMessage { message: Some(ToController::MembersAck(ack(7))), ..Default::default() },
        AgentMessage { message: Some(ToController::Hello(proto::v1::Hello::default())), ..Default::default() },
    ];
    for message in broken {
        let mut link = client::connect(&controller.push.to_string(), &controller.good("uid-bad")).await.unwrap();
        link.send.send(message).await.unwrap();
        within("cut", async { while let Ok(Some(_)) = link.receive.message().await {} }).await;
    }
    // A message above the limit.
    let mut link = client::connect(&controller.push.to_string(), &controller.good("uid-bad")).await.unwrap();
    let boot_id = "x".repeat(push::limits::AGENT_MESSAGE);
    let hello = proto::v1::Hello { boot_id, member_root: vec![0; 32].into(), ..proto::v1::Hello::default() };
    let _ = link.send.send(AgentMessage { message: Some(ToController::Hello(hello)), ..Default::default() }).await;
    let response = within("cut", link.receive.message()).await;
    assert!(!matches!(response, Ok(Some(_))), "{response:?}");
    let next = controller.publish("a", "2");
    good.until("next state", |volume| volume.applied == Some(next.version)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_parked_stream_is_served_the_moment_the_controller_leads() {
    let controller = Controller::start(&[]).await;
    let published = controller.publish("a", "1");
    controller.handler.role.send_replace(Role::Standby);
    let mut agent = TestAgent::connect(&controller, &controller.good("uid-1")).await;
    let message = within("standby", agent.link.receive.message()).await.unwrap().unwrap();
    assert!(matches!(message.message, Some(ToAgent::Standby(_))));
    agent.step(Input::Received(message)).await;
    controller.handler.role.send_replace(Role::Leading);
    agent.until("first state", |volume| volume.applied == Some(published.version)).await;
}

/// Returns the messages received before Unsure.
async fn until_unsure(agent: &mut TestAgent) -> Vec<ToAgent> {
    let mut before = Vec::new();
    loop {
        let message = within("unsure", agent.link.receive.message()).await.unwrap().unwrap().message.unwrap();
        if matches!(message, ToAgent::Unsure(_)) {
            return before;
        }
        before.push(message);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_leadership_stops_pushes_before_the_role_changes() {
    let controller = Controller::start(&[]).await;
    let first = controller.publish("a", "1");
    let mut agent = TestAgent::connect(&controller, &controller.good("uid-1")).await;
    agent.until("first state", |volume| volume.applied == Some(first.version)).await;
    // As after SIGCONT: the role is stale, a change is pending and the Lease has expired.
    controller.handler.lapsed.store(true, Ordering::SeqCst);
    let second = controller.publish("a", "2");
    let pushed = until_unsure(&mut agent).await;
    let quiet = pushed.iter().all(|message| matches!(message, ToAgent::Heartbeat(_)));
    assert!(quiet, "pushed after leadership expired: {pushed:?}");
    // The Lease is renewed after all.
    controller.handler.role.send_replace(Role::Unsure);
    controller.handler.lapsed.store(false, Ordering::SeqCst);
    controller.handler.role.send_replace(Role::Leading);
    agent.until("second state", |volume| volume.applied == Some(second.version)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_epoch_is_not_pushed_until_leadership_resumes() {
    let controller = Controller::start(&[]).await;
    let first = controller.publish("a", "1");
    let mut agent = TestAgent::connect(&controller, &controller.good("uid-1")).await;
    agent.until("first state", |volume| volume.applied == Some(first.version)).await;
    for epoch in 2..40 {
        // This is the sequence that a controller follows when an agent reports a higher epoch.
        controller.handler.role.send_replace(Role::Standby);
        controller.handler.fleet.raise_epoch(epoch);
        let published = controller.publish("a", &epoch.to_string());
        let parked = loop {
            let message = within("standby", agent.link.receive.message()).await.unwrap().unwrap();
            match message.message {
                Some(ToAgent::Heartbeat(_)) => {}
                other => break other,
            }
        };
        assert!(matches!(parked, Some(ToAgent::Standby(_))), "pushed from an unverified cache: {parked:?}");
        agent.step(Input::Received(ControllerMessage { message: parked, ..Default::default() })).await;
        controller.handler.role.send_replace(Role::Leading);
        agent.until("the new epoch", |volume| volume.applied == Some(published.version)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_agent_does_not_block_others() {
    let controller = Controller::start(&[]).await;
    let filler = "x".repeat(200_000);
    let puts = (0..60)
        .map(|n| Item {
            key: Key::new("fragment", &n.to_string()),
            body: Bytes::from(format!("\"{filler}\"")),
            secrets: Vec::new(),
        })
        .collect();
    let first = controller.handler.fleet.publish(FleetChange { puts, ..FleetChange::default() });
    // Its windows fill up and stay full.
    let _stalled = TestAgent::connect(&controller, &controller.good("uid-stalled")).await;
    let mut good = TestAgent::connect_with(&controller, &controller.good("uid-good"), 64 << 20).await;
    good.until("first state", |volume| volume.applied == Some(first.version)).await;
    for n in 0..20 {
        let next = controller.publish("a", &n.to_string());
        good.until("next state", |volume| volume.applied == Some(next.version)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn publications_are_sent_without_a_timer_delay() {
    let controller = Controller::start(&[]).await;
    let first = controller.publish("a", "0");
    let mut agent = TestAgent::connect(&controller, &controller.good("uid-1")).await;
    agent.until("first state", |volume| volume.applied == Some(first.version)).await;
    let start = std::time::Instant::now();
    for n in 1..=200 {
        let next = controller.publish("a", &n.to_string());
        agent.until("next state", |volume| volume.applied == Some(next.version)).await;
    }
    let each = start.elapsed() / 200;
    // This takes about 0.25 ms on an idle machine. The shortest session timer is 50 ms.
    assert!(each < Duration::from_millis(25), "{each:?} for each publication");
    eprintln!("{each:?} from a publication to the agent's application");
}

/// Encodes an HTTP/2 frame (RFC 9113, section 4.1).
fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags, 0, 0, 0, stream], payload].concat()
}

/// Encodes a short gRPC message.
fn prefixed(message: ToController) -> Vec<u8> {
    let bytes = AgentMessage { message: Some(message), ..Default::default() }.encode_to_vec();
    [&[0, 0, 0, 0, bytes.len() as u8], &bytes[..]].concat()
}

/// Returns the first bytes of an agent's connection.
fn request_with_hello() -> Vec<u8> {
    let path = server::Method::Sync.path();
    // POST, https and the path (RFC 7541, appendix A).
    let headers = [&[0x83, 0x87, 4, path.len() as u8], path.as_bytes()].concat();
    let hello =
        proto::v1::Hello { protocol_min: 2, protocol_max: 2, member_root: vec![0; 32].into(), ..Default::default() };
    [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(4, 0, 0, &[]),
        frame(4, 1, 0, &[]),
        frame(1, 4, 1, &headers),
        frame(0, 0, 1, &prefixed(ToController::Hello(hello))),
    ]
    .concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_that_fills_its_memory_budget_loses_only_the_streams_that_need_more() {
    let controller = Controller::start(&[]).await;
    controller.publish("a", "1");
    let prefix = [&[0], &(push::limits::AGENT_MESSAGE as u32).to_be_bytes()[..], &[0]].concat();
    let unfinished_message = [request_with_hello(), frame(0, 0, 1, &prefix)].concat();
    let mut connections = Vec::new();
    for number in 0..300 {
        let mut connection = idle_connection(&controller, &controller.of_tenant("gateway", &number.to_string())).await;
        connection.write_all(&unfinished_message).await.unwrap();
        connections.push(connection);
    }
    controller.event("a stream is closed", |event| *event == Event::Closed(Close::Gone)).await;

    let mut neighbor = TestAgent::connect(&controller, &controller.of_tenant("gateway", "honest")).await;
    neighbor.until("the configuration", |volume| volume.applied.is_some()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_unread_frames_of_a_throttled_agent_take_only_their_own_size() {
    let controller = Controller::start(&[]).await;
    controller.publish("a", "1");
    let ack = prefixed(ToController::MembersAck(proto::v1::MembersAck { seq: 0 }));
    let start = [request_with_hello(), frame(0, 0, 1, &ack.repeat(2_100))];
    // The second frame has an unknown type, so flow control does not count it.
    let small_and_large = [frame(0, 0, 1, &ack.repeat(40)), frame(0x55, 0, 0, &[0; 16_384])].concat();

    let before = resident_mib();
    let mut connections = Vec::new();
    for number in 0..16 {
        let mut connection = idle_connection(&controller, &controller.good(&format!("uid-{number}"))).await;
        connection.write_all(&start.concat()).await.unwrap();
        for _ in 0..1_600 {
            within("a write", connection.write_all(&small_and_large)).await.unwrap();
        }
        connections.push(connection);
    }
    let growth = resident_mib().saturating_sub(before);
    assert!(growth < 64, "{growth} MiB");
    assert!(!controller.handler.events.lock().unwrap().iter().any(|(_, _, event)| matches!(event, Event::Closed(_))));
}
