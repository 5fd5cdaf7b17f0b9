//! Sends arbitrary bytes to the enrollment and push ports: before TLS, inside TLS, and as the first gRPC message.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use pki::join_token::JoinKey;
use pki::{AgentIdentity, Ca, FleetId};
use prost::Message;
use proto::v1::enrollment_client::EnrollmentClient;
use proto::v1::push_client::PushClient;
use proto::v1::{AgentMessage, EnrollRequest};
use push::fleet::Fleet;
use push::grpc::accept::Limits;
use push::grpc::client::key_and_request;
use push::grpc::server::{self, SessionHandler, Welcome};
use push::grpc::tls::{self, CONTROLLER_NAME};
use push::grpc::{SharedFleet, client, enroll};
use push::server_session::{Event, Role};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio_rustls::TlsConnector;
use tonic::transport::Channel;
use zeroize::Zeroizing;

/// The controller must close a half-closed connection within this time.
const LIMIT: Duration = Duration::from_secs(8);
const DAY: Duration = Duration::from_secs(24 * 3600);
/// The only valid token.
const TOKEN: &str = "t";

/// Set by the panic hook, because Tokio contains panics within their task.
static PANICKED: AtomicBool = AtomicBool::new(false);
static FIXTURE: LazyLock<Fixture> = LazyLock::new(Fixture::new);

/// The client side of a controller port.
struct Listener {
    at: SocketAddr,
    config: Arc<ClientConfig>,
    channel: Channel,
}

struct Fixture {
    runtime: Runtime,
    /// Enrollment, then push.
    listeners: [Listener; 2],
    /// A valid ClientHello.
    hello: Vec<u8>,
}

struct OneFleet(SharedFleet, watch::Sender<Role>);

impl SessionHandler for OneFleet {
    type Context = ();

    fn admit(&self, agent: &AgentIdentity) -> Option<Welcome<()>> {
        Some(Welcome { fleet: self.0.clone(), name: agent.uid.clone(), context: () })
    }

    fn role(&self) -> watch::Receiver<Role> {
        self.1.subscribe()
    }

    fn event(&self, _: &AgentIdentity, (): &(), _: u64, _: Event) {}
}

struct Authenticator(JoinKey);

impl enroll::Authenticator for Authenticator {
    async fn authenticate(&self, token: Zeroizing<String>) -> Option<AgentIdentity> {
        if *token == TOKEN { Some(identity()) } else { self.0.verify(&token, 0).ok() }
    }
}

fn identity() -> AgentIdentity {
    AgentIdentity::new(FleetId::new("scalws", "default"), "pod", "uid").expect("valid names")
}

impl Fixture {
    fn new() -> Fixture {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            PANICKED.store(true, Ordering::SeqCst);
            before(info);
        }));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let (listeners, hello) = runtime.block_on(Fixture::listeners()).expect("two listeners");
        Fixture { runtime, listeners, hello }
    }

    async fn listeners() -> Result<([Listener; 2], Vec<u8>), Box<dyn std::error::Error>> {
        let now = SystemTime::now();
        let pem = Ca::generate("fuzz", now, DAY)?;
        let ca = Ca::from_pem(&pem.certificate_pem, &pem.key_pem)?;
        let own = ca.server_identity(CONTROLLER_NAME, now, DAY)?;
        let (key, request) = key_and_request()?;
        let agent = ca.sign(&request, &identity(), now)?.chain;
        let ca_bundle = ca.bundle().to_vec();
        let (to_enroll, to_push) = (tls::client(&ca_bundle, None)?, tls::client(&ca_bundle, Some((&agent, &key)))?);
        let (enroll, push) = (TcpListener::bind("127.0.0.1:0").await?, TcpListener::bind("127.0.0.1:0").await?);
        let at = [enroll.local_addr()?, push.local_addr()?];
        let slots = (tls::slot(tls::enrollment_server(&own)?), tls::slot(tls::push_server(&own, &ca_bundle)?));
        let fleets = Arc::new(OneFleet(SharedFleet::new(Fleet::new(1)), watch::Sender::new(Role::Leading)));
        tokio::spawn(server::serve(push, slots.1, Limits::default(), fleets, std::future::pending()));
        let authenticator = Authenticator(JoinKey::of(&ca));
        let ca = Arc::new(ArcSwap::from_pointee(ca));
        tokio::spawn(enroll::serve(enroll, slots.0, Limits::default(), ca, authenticator, std::future::pending()));
        let mut hello = Vec::new();
        ClientConnection::new(Arc::new(to_enroll.clone()), name())?.write_tls(&mut hello)?;
        let listener = async |at: SocketAddr, config: ClientConfig| {
            let channel = client::channel(&at.to_string(), config.clone()).await?;
            Ok::<_, client::ClientError>(Listener { at, config: Arc::new(config), channel })
        };
        Ok(([listener(at[0], to_enroll).await?, listener(at[1], to_push).await?], hello))
    }
}

fn name() -> ServerName<'static> {
    ServerName::try_from(CONTROLLER_NAME).expect("a DNS name")
}

/// Sends `bytes`, half-closes, and waits for the server to close.
async fn send_and_close(mut io: impl AsyncRead + AsyncWrite + Unpin, bytes: &[u8]) {
    // The server may close early.
    if io.write_all(bytes).await.is_ok() && io.shutdown().await.is_ok() {
        let _ = io.read_to_end(&mut Vec::new()).await;
    }
}

async fn first_message(enrolls: bool, channel: Channel, data: &[u8]) {
    if !enrolls {
        let Ok(message) = AgentMessage::decode(data) else { return };
        let only = futures_util::stream::iter([message]);
        if let Ok(response) = PushClient::new(channel).sync(only).await {
            let mut responses = response.into_inner();
            while let Ok(Some(_)) = responses.message().await {}
        }
        return;
    }
    let Ok(message) = EnrollRequest::decode(data) else { return };
    let is_good = message.token == TOKEN;
    if let Ok(response) = EnrollmentClient::new(channel).enroll(message).await {
        assert!(is_good, "a client enrolled without a valid token");
        let chain = response.into_inner().chain;
        let leaf = chain.first().map(|leaf| CertificateDer::from(leaf.to_vec())).expect("a certificate");
        let who = AgentIdentity::from_certificate(&leaf).map(|agent| agent.spiffe_id());
        assert_eq!(who.ok(), Some(identity().spiffe_id()), "the CSR influenced the identity");
    }
}

pub(crate) fn run(data: &[u8]) {
    let Some((choice, rest)) = data.split_first() else { return };
    let fixture = &*FIXTURE;
    let enrolls = choice.is_multiple_of(2);
    let Listener { at, config, channel } = &fixture.listeners[usize::from(!enrolls)];
    let exchange = async {
        let connect = async || TcpStream::connect(at).await.expect("the listener is there");
        match choice / 2 % 4 {
            0 => send_and_close(connect().await, rest).await,
            1 => {
                // Overwrite part of a valid ClientHello.
                let Some((place, rest)) = rest.split_first() else { return };
                let mut hello = fixture.hello.clone();
                let from = usize::from(*place) * hello.len() / 256;
                hello.iter_mut().skip(from).zip(rest).for_each(|(old, new)| *old = *new);
                send_and_close(connect().await, &hello).await;
            }
            2 => {
                let connected = TlsConnector::from(Arc::clone(config)).connect(name(), connect().await).await;
                send_and_close(connected.expect("a successful handshake"), rest).await;
            }
            _ => first_message(enrolls, channel.clone(), rest).await,
        }
    };
    let ended = fixture.runtime.block_on(async { tokio::time::timeout(LIMIT, exchange).await });
    assert!(ended.is_ok(), "the controller kept a half-closed connection open");
    assert!(!PANICKED.swap(false, Ordering::SeqCst), "untrusted input caused a panic");
}
