//! Tests CA rotation with overlap, without overlap and with a stale CA file.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use agent::connection;
use agent::connection::bootstrap::{Addresses, Bootstrap, BootstrapError, Bootstrapped};
use agent::driver::{Driver, Options};
use agent::status::Status;
use arc_swap::ArcSwap;
use pki::{Ca, CaPem, bundle_from_pem};
use push::fleet::FleetChange;
use push::server_session::{Close, Event};
use tokio::sync::mpsc;
use zeroize::Zeroizing;

use crate::fake_controller::{Controller, SharedAddresses, item};
use crate::fake_proxy::FakeProxy;
use crate::until;

/// The lifetime of agent certificates. Renewal happens at half of it.
const LIFETIME: Duration = Duration::from_secs(2);

fn generate() -> CaPem {
    Ca::generate("test", SystemTime::now(), Duration::from_secs(3_600)).unwrap()
}

/// The first signs, all are trusted.
fn ca(signer: &CaPem, also: &[&CaPem]) -> Ca {
    let certificates: String =
        std::iter::once(&signer).chain(also).map(|generated| generated.certificate_pem.as_str()).collect();
    Ca::from_pem(&certificates, &signer.key_pem).unwrap().with_lifetime(LIFETIME)
}

/// Reads the CA file at each enrollment.
struct Files {
    addresses: SharedAddresses,
    ca_file: Arc<Mutex<String>>,
}

impl Bootstrap for Files {
    async fn credentials(&mut self) -> Result<Bootstrapped, BootstrapError> {
        let ca_bundle = bundle_from_pem(&self.ca_file.lock().unwrap()).unwrap();
        Ok(Bootstrapped { token: Zeroizing::new("right".to_owned()), ca_bundle })
    }

    async fn candidates(&mut self, _: bool) -> Vec<Addresses> {
        self.addresses.lock().unwrap().iter().cloned().collect()
    }
}

/// An agent that runs for the whole test without a restart.
struct Agent {
    _dir: tempfile::TempDir,
    _fake: FakeProxy,
    status: Arc<Status>,
    addresses: SharedAddresses,
    ca_file: Arc<Mutex<String>>,
    tasks: Vec<tokio::task::AbortHandle>,
}

impl Agent {
    fn start(trusted: &CaPem) -> Agent {
        let dir = tempfile::tempdir().unwrap();
        let mut fake = FakeProxy::new(dir.path());
        fake.start();
        let options =
            Options { volume: dir.path().to_owned(), admin: fake.socket(), scalwsd: "/nonexistent/scalwsd".into() };
        let (hand_over, opened) = mpsc::channel(1);
        let status = Arc::new(Status::default());
        let (addresses, ca_file) = (SharedAddresses::default(), Arc::new(Mutex::new(trusted.certificate_pem.clone())));
        let driver = Driver::start(&options, Arc::clone(&status)).unwrap();
        let files = Files { addresses: Arc::clone(&addresses), ca_file: Arc::clone(&ca_file) };
        let tasks = vec![
            tokio::spawn(driver.run(opened)).abort_handle(),
            tokio::spawn(connection::run(files, hand_over, Arc::clone(&status))).abort_handle(),
        ];
        Agent { _dir: dir, _fake: fake, status, addresses, ca_file, tasks }
    }

    fn controller(&self, ca: Ca, epoch: u64) -> Controller {
        Controller::start(&Arc::new(ArcSwap::from_pointee(ca)), &self.addresses, epoch)
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.tasks.iter().for_each(tokio::task::AbortHandle::abort);
    }
}

async fn applies(controller: &Controller, what: &str) {
    let change = FleetChange { puts: vec![item("a", what, &[])], ..FleetChange::default() };
    let published = controller.handler.fleet.publish(change);
    until(what, || controller.applied(published.root)).await;
}

/// Asserts that streams closed only because their certificate expired.
fn assert_no_stream_dropped(controller: &Controller) {
    let events = controller.handler.events.lock().unwrap();
    let closes = events.iter().filter(|event| matches!(event, Event::Closed(_)));
    let other: Vec<_> = closes.filter(|event| !matches!(event, Event::Closed(Close::Expired))).collect();
    assert!(other.is_empty(), "{other:?}");
}

#[tokio::test]
async fn ca_rotation_succeeds_with_a_stale_ca_file() {
    let (old, new) = (generate(), generate());
    let agent = Agent::start(&old);
    let controller = agent.controller(ca(&old, &[]), 1);
    applies(&controller, "under the old one").await;
    let first_ends = agent.status.certificate_expiration.get();
    for (what, next) in [("announced", ca(&old, &[&new])), ("promoted", ca(&new, &[&old])), ("dropped", ca(&new, &[]))]
    {
        controller.swap(next);
        // The first enrollment may have started before the swap.
        controller.enrolls(what, 2).await;
        applies(&controller, what).await;
    }
    assert_no_stream_dropped(&controller);
    let ends = agent.status.certificate_expiration.get();
    assert!(0 < first_ends && first_ends < ends, "the metrics follow the certificate: {first_ends}, then {ends}");

    // Fail while the certificate expires. The agent keeps the cached CA bundle.
    let unused = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let at = unused.local_addr().unwrap().to_string();
    let nowhere = Addresses { host: "127.0.0.1".to_owned(), enroll: at.clone(), push: at };
    unused.set_nonblocking(true).unwrap();
    *agent.addresses.lock().unwrap() = Some(nowhere);
    drop(controller);
    let mut dialled = 0;
    until("attempts that fail", || {
        dialled += usize::from(unused.accept().is_ok());
        dialled >= 5
    })
    .await;
    let controller = agent.controller(ca(&new, &[]), 2);
    applies(&controller, "under the new one alone, after a loss").await;
    assert_eq!(*agent.ca_file.lock().unwrap(), old.certificate_pem);
}

#[tokio::test]
async fn a_ca_replaced_without_overlap_is_read_from_the_ca_file() {
    let (first, second, third) = (generate(), generate(), generate());
    let agent = Agent::start(&first);
    let controller = agent.controller(ca(&first, &[]), 1);
    applies(&controller, "under the first").await;
    agent.ca_file.lock().unwrap().clone_from(&second.certificate_pem);
    controller.swap(ca(&second, &[]));
    controller.enrolls("renewed under the second, beside the stream", 2).await;
    applies(&controller, "under the second").await;
    assert_no_stream_dropped(&controller);

    drop(controller);
    until("the stream is lost", || agent.status.connected.get() == 0).await;
    agent.ca_file.lock().unwrap().clone_from(&third.certificate_pem);
    let controller = agent.controller(ca(&third, &[]), 2);
    applies(&controller, "under the third").await;
}
