//! Runs enrollment and push listeners on loopback, in a separate runtime.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use agent::connection::bootstrap::Addresses;
use arc_swap::ArcSwap;
use bytes::Bytes;
use pki::join_token::JoinKey;
use pki::{AgentIdentity, Ca, FleetId};
use proxy_api::{Digest, Key};
use push::fleet::{Fleet, FleetChange, Item};
use push::grpc::accept::Limits;
use push::grpc::enroll::Authenticator;
use push::grpc::server::{SessionHandler, Welcome};
use push::grpc::{SharedFleet, enroll, server, tls};
use push::server_session::{Event, Role};
use tokio::net::TcpListener;
use tokio::sync::watch;
use zeroize::Zeroizing;

use crate::until;

pub fn ca() -> (String, Arc<ArcSwap<Ca>>) {
    let generated = Ca::generate("test", SystemTime::now(), Duration::from_secs(3_600)).unwrap();
    let ca = Ca::from_pem(&generated.certificate_pem, &generated.key_pem).unwrap();
    (generated.certificate_pem, Arc::new(ArcSwap::from_pointee(ca)))
}

pub type SharedAddresses = Arc<Mutex<Option<Addresses>>>;

/// Accepts the token `right` and join tokens of its CA, and counts enrollments.
struct Tokens(JoinKey, Arc<Enrollments>);

#[derive(Default)]
struct Enrollments {
    count: AtomicUsize,
    are_refused: AtomicBool,
}

pub fn identity() -> AgentIdentity {
    AgentIdentity::new(FleetId::new("scalws", "default"), "replica-0", "uid-0").unwrap()
}

impl Authenticator for Tokens {
    async fn authenticate(&self, token: Zeroizing<String>) -> Option<AgentIdentity> {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
        self.1.count.fetch_add(1, Ordering::SeqCst);
        if self.1.are_refused.load(Ordering::SeqCst) {
            return None;
        }
        if *token == "right" { Some(identity()) } else { self.0.verify(&token, now).ok() }
    }
}

pub struct TestHandler {
    pub fleet: SharedFleet,
    pub role: watch::Sender<Role>,
    pub api_server_unavailable: AtomicBool,
    heartbeat_ms: u64,
    pub events: Mutex<Vec<Event>>,
    pub reports: Mutex<Vec<push::ViewReport>>,
}

impl SessionHandler for TestHandler {
    type Context = ();

    fn admit(&self, agent: &AgentIdentity) -> Option<Welcome<()>> {
        let welcome = || Welcome { fleet: self.fleet.clone(), name: "replica-0".to_owned(), context: () };
        (agent.uid == "uid-0").then(welcome)
    }

    fn role(&self) -> watch::Receiver<Role> {
        self.role.subscribe()
    }

    fn is_api_server_unavailable(&self) -> bool {
        self.api_server_unavailable.load(Ordering::SeqCst)
    }

    fn heartbeat_ms(&self) -> u64 {
        self.heartbeat_ms
    }

    fn view_report(&self, _: &AgentIdentity, (): &(), report: push::ViewReport) {
        self.reports.lock().unwrap().push(report);
    }

    fn event(&self, _: &AgentIdentity, (): &(), _: u64, event: Event) {
        self.events.lock().unwrap().push(event);
    }
}

fn slots(ca: &Ca) -> [tls::TlsSlot; 2] {
    let (now, lifetime) = (SystemTime::now(), Duration::from_secs(600));
    let own = ca.server_identity(tls::CONTROLLER_NAME, now, lifetime).unwrap();
    [tls::slot(tls::push_server(&own, ca.bundle()).unwrap()), tls::slot(tls::enrollment_server(&own).unwrap())]
}

/// A controller that stops when dropped.
pub struct Controller {
    pub handler: Arc<TestHandler>,
    pub addresses: Addresses,
    enrolled: Arc<Enrollments>,
    ca: Arc<ArcSwap<Ca>>,
    /// The TLS configurations of the push and enrollment listeners.
    slots: [tls::TlsSlot; 2],
    /// Blocks the runtime's only thread until dropped.
    silenced: Option<std::sync::mpsc::Sender<()>>,
    /// A separate runtime, so that dropping it closes all connections.
    runtime: Option<tokio::runtime::Runtime>,
}

impl Controller {
    /// Writes a token and the CA certificate to `directory` and returns the flags with which an agent enrolls here.
    pub fn agent_args(&self, directory: &std::path::Path, ca_pem: &str) -> Vec<String> {
        let port = |address: &str| address.rsplit_once(':').unwrap().1.to_owned();
        let file = |flag: &str, text: &str| {
            std::fs::write(directory.join(flag), text).unwrap();
            format!("--{flag}={}", directory.join(flag).display())
        };
        vec![
            "--controller=127.0.0.1".to_owned(),
            format!("--enroll-port={}", port(&self.addresses.enroll)),
            format!("--push-port={}", port(&self.addresses.push)),
            file("ca-file", ca_pem),
            file("token", "right"),
        ]
    }

    pub fn start(ca: &Arc<ArcSwap<Ca>>, addresses: &SharedAddresses, epoch: u64) -> Controller {
        let controller = Controller::replica(ca, "127.0.0.1", epoch, Role::Leading, push::limits::HEARTBEAT_MS);
        *addresses.lock().unwrap() = Some(controller.addresses.clone());
        controller
    }

    /// Starts a controller replica on the given host.
    pub fn replica(ca: &Arc<ArcSwap<Ca>>, host: &str, epoch: u64, role: Role, heartbeat_ms: u64) -> Controller {
        let handler = Arc::new(TestHandler {
            fleet: SharedFleet::new(Fleet::new(epoch)),
            role: watch::Sender::new(role),
            api_server_unavailable: AtomicBool::new(false),
            heartbeat_ms,
            events: Mutex::default(),
            reports: Mutex::default(),
        });
        let slots = slots(&ca.load());
        let [push_tls, enroll_tls] = slots.clone();
        let enrolled = Arc::new(Enrollments::default());
        let (counted, current) = (enrolled.clone(), ca.clone());
        let bind = || {
            let listener = std::net::TcpListener::bind((host, 0)).unwrap();
            listener.set_nonblocking(true).unwrap();
            listener
        };
        let (push, enroll) = (bind(), bind());
        let text = |address: std::io::Result<SocketAddr>| address.unwrap().to_string();
        let (enroll_at, push_at) = (text(enroll.local_addr()), text(push.local_addr()));
        let here = Addresses { host: host.to_owned(), enroll: enroll_at, push: push_at };
        let (served, ca) = (handler.clone(), ca.clone());
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        runtime.spawn(async move {
            let push = TcpListener::from_std(push).unwrap();
            server::serve(push, push_tls, Limits::default(), served, std::future::pending()).await.unwrap();
        });
        runtime.spawn(async move {
            let enroll = TcpListener::from_std(enroll).unwrap();
            let tokens = Tokens(JoinKey::of(&ca.load()), counted);
            enroll::serve(enroll, enroll_tls, Limits::default(), ca, tokens, std::future::pending()).await.unwrap();
        });
        Controller { handler, addresses: here, enrolled, ca: current, slots, silenced: None, runtime: Some(runtime) }
    }

    /// Replaces the CA without closing existing connections.
    pub fn swap(&self, ca: Ca) {
        for (slot, new) in self.slots.iter().zip(slots(&ca)) {
            slot.store(new.load_full());
        }
        self.ca.store(Arc::new(ca));
    }

    /// Waits for this many further enrollments.
    pub async fn enrolls(&self, what: &str, times: usize) {
        let enough = self.enrollments() + times;
        until(what, || self.enrollments() >= enough).await;
    }

    pub fn enrollments(&self) -> usize {
        self.enrolled.count.load(Ordering::SeqCst)
    }

    /// Rejects every token from now on.
    pub fn refuse_enrollments(&self) {
        self.enrolled.are_refused.store(true, Ordering::SeqCst);
    }

    /// Simulates SIGSTOP: the kernel accepts connections, but nothing responds.
    pub fn silence(&mut self) {
        let (sender, receiver) = std::sync::mpsc::channel::<()>();
        self.silenced = Some(sender);
        // Blocks until the sender is dropped.
        self.runtime.as_ref().unwrap().spawn(async move { receiver.recv().unwrap_or_default() });
    }

    pub fn has_event(&self, desired: impl Fn(&Event) -> bool) -> bool {
        self.handler.events.lock().unwrap().iter().any(desired)
    }

    pub fn applied(&self, root: Digest) -> bool {
        let events = self.handler.events.lock().unwrap();
        events.iter().any(|event| matches!(event, Event::Applied { root: applied, .. } if *applied == root))
    }
}

impl Drop for Controller {
    fn drop(&mut self) {
        self.silenced = None;
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

pub fn item(name: &str, body: &str, secrets: &[Digest]) -> Item {
    let body = Bytes::from(format!("{{\"body\":\"{body}\"}}"));
    Item { key: Key::new("fragment", name), body, secrets: secrets.to_vec() }
}

pub fn members(set: &str, list: &[&str]) -> FleetChange {
    let list: Arc<[Arc<str>]> = list.iter().map(|m| Arc::from(*m)).collect();
    FleetChange { members: vec![(set.into(), Some(list))], ..FleetChange::default() }
}
