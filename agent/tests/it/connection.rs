//! Tests the connection and the driver against a real push server and a fake `scalwsd`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use agent::connection;
use agent::connection::bootstrap::{Addresses, Bootstrap, BootstrapError, Bootstrapped};
use agent::driver::{Driver, Options};
use agent::status::Status;
use arc_swap::ArcSwap;
use pki::Ca;
use proxy_api::Key;
use push::fleet::FleetChange;
use push::grpc::{server, tls};
use push::server_session::{Event, Role};
use tokio::sync::mpsc;
use zeroize::Zeroizing;

use crate::fake_controller::{Controller, SharedAddresses, item, members};
use crate::fake_proxy::FakeProxy;
use crate::until;

struct TestBootstrap {
    addresses: SharedAddresses,
    ca: Arc<ArcSwap<Ca>>,
}

impl Bootstrap for TestBootstrap {
    async fn credentials(&mut self) -> Result<Bootstrapped, BootstrapError> {
        Ok(Bootstrapped { token: Zeroizing::new("right".to_owned()), ca_bundle: self.ca.load().bundle().to_vec() })
    }

    async fn candidates(&mut self, _: bool) -> Vec<Addresses> {
        self.addresses.lock().unwrap().iter().cloned().collect()
    }
}

/// A fixed list of controller addresses.
struct Fixed {
    list: Vec<Addresses>,
    ca: Arc<ArcSwap<Ca>>,
}

impl Bootstrap for Fixed {
    async fn credentials(&mut self) -> Result<Bootstrapped, BootstrapError> {
        let ca_bundle = self.ca.load().bundle().to_vec();
        Ok(Bootstrapped { token: Zeroizing::new("right".to_owned()), ca_bundle })
    }

    async fn candidates(&mut self, _: bool) -> Vec<Addresses> {
        self.list.clone()
    }
}

/// An agent among several controllers.
pub struct Agent {
    _dir: tempfile::TempDir,
    pub fake: FakeProxy,
    tasks: Vec<tokio::task::AbortHandle>,
}

impl Agent {
    pub fn start(list: Vec<Addresses>, ca: &Arc<ArcSwap<Ca>>) -> Agent {
        let dir = tempfile::tempdir().unwrap();
        let mut fake = FakeProxy::new(dir.path());
        fake.start();
        let options =
            Options { volume: dir.path().to_owned(), admin: fake.socket(), scalwsd: "/nonexistent/scalwsd".into() };
        let (hand_over, opened) = mpsc::channel(1);
        let driver = Driver::start(&options, Arc::default()).unwrap();
        let driver = tokio::spawn(driver.run(opened)).abort_handle();
        let link =
            tokio::spawn(connection::run(Fixed { list, ca: ca.clone() }, hand_over, Arc::default())).abort_handle();
        Agent { _dir: dir, fake, tasks: vec![driver, link] }
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.tasks.iter().for_each(tokio::task::AbortHandle::abort);
    }
}

fn change(body: &str) -> FleetChange {
    FleetChange { puts: vec![item("a", body, &[])], ..FleetChange::default() }
}

fn follower_of(leader: &Controller) -> Role {
    Role::NotLeader { leader_address: Some(leader.addresses.push.clone()), retry_ms: 500 }
}

/// Returns addresses without a listener.
fn dead(host: &str) -> Addresses {
    let port = std::net::TcpListener::bind((host, 0)).unwrap().local_addr().unwrap().to_string();
    Addresses { host: host.to_owned(), enroll: port.clone(), push: port }
}

#[tokio::test]
async fn finds_the_leader_and_handles_a_leader_change() {
    let (_, ca) = crate::fake_controller::ca();
    let first = Controller::replica(&ca, "127.0.0.3", 1, Role::Leading, 300);
    let second = Controller::replica(&ca, "127.0.0.2", 2, follower_of(&first), 300);
    let list = vec![dead("127.0.0.4"), second.addresses.clone(), first.addresses.clone()];
    let published = first.handler.fleet.publish(change("1"));
    let _agent = Agent::start(list, &ca);
    until("the leader's configuration is applied", || first.applied(published.root)).await;
    assert!(!second.has_event(|event| matches!(event, Event::Welcomed)), "a follower served");
    // The second replica becomes the leader, and the first redirects to it.
    let published = second.handler.fleet.publish(change("2"));
    second.handler.role.send_replace(Role::Leading);
    first.handler.role.send_replace(follower_of(&second));
    until("the new leader's configuration is applied", || second.applied(published.root)).await;
}

#[tokio::test]
async fn fails_over_when_the_leader_exits_or_hangs() {
    for silent in [false, true] {
        let (_, ca) = crate::fake_controller::ca();
        let mut leader = Controller::replica(&ca, "127.0.0.3", 1, Role::Leading, 200);
        let next = Controller::replica(&ca, "127.0.0.2", 2, Role::Standby, 200);
        let stopped = Controller::replica(&ca, "127.0.0.5", 1, Role::Leading, 200);
        let list = vec![leader.addresses.clone(), next.addresses.clone(), stopped.addresses.clone()];
        let mut stopped = stopped;
        stopped.silence();
        let published = leader.handler.fleet.publish(change("1"));
        next.handler.fleet.publish(change("2"));
        // A follower that knows of no leader would park the agent.
        next.handler.role.send_replace(follower_of(&leader));
        let _agent = Agent::start(list, &ca);
        until("the leader's configuration is applied", || leader.applied(published.root)).await;
        let published = next.handler.fleet.publish(change("3"));
        next.handler.role.send_replace(Role::Leading);
        if silent {
            leader.silence();
        } else {
            drop(leader);
        }
        until("the other replica's configuration is applied", || next.applied(published.root)).await;
    }
}

#[tokio::test]
async fn stays_with_an_unsure_leader_until_another_replica_is_reachable() {
    let (_, ca) = crate::fake_controller::ca();
    let leader = Controller::replica(&ca, "127.0.0.3", 1, Role::Leading, 200);
    // This listener accepts connections but never responds.
    let hole = std::net::TcpListener::bind("127.0.0.2:0").unwrap();
    hole.set_nonblocking(true).unwrap();
    let at = hole.local_addr().unwrap().to_string();
    let other = Addresses { host: "127.0.0.2".to_owned(), enroll: at.clone(), push: at };
    let published = leader.handler.fleet.publish(change("1"));
    let agent = Agent::start(vec![leader.addresses.clone(), other.clone()], &ca);
    until("the leader's configuration is applied", || leader.applied(published.root)).await;
    while hole.accept().is_ok() {}
    leader.handler.role.send_replace(Role::Unsure);
    until("another replica is looked for", || hole.accept().is_ok()).await;
    let published = leader.handler.fleet.publish(change("2"));
    leader.handler.role.send_replace(Role::Leading);
    until("a recovered leader resumes pushing", || leader.applied(published.root)).await;
    assert!(!leader.has_event(|event| matches!(event, Event::Closed(_))), "the stream was given up for nothing");
    drop(agent);

    let second = Controller::replica(&ca, "127.0.0.2", 2, Role::Standby, 200);
    let _agent = Agent::start(vec![leader.addresses.clone(), second.addresses.clone()], &ca);
    second.handler.role.send_replace(follower_of(&leader));
    until("the leader serves again", || {
        leader.handler.events.lock().unwrap().iter().filter(|event| matches!(event, Event::Welcomed)).count() >= 3
    })
    .await;
    leader.handler.role.send_replace(Role::Unsure);
    let published = second.handler.fleet.publish(change("3"));
    second.handler.role.send_replace(Role::Leading);
    until("the one that is sure is followed", || second.applied(published.root)).await;
}

#[tokio::test]
async fn applies_publications_and_reconnects_after_a_controller_restart() {
    let (_, ca) = crate::fake_controller::ca();
    let addresses: SharedAddresses = Arc::default();
    let dir = tempfile::tempdir().unwrap();
    let mut fake = FakeProxy::new(dir.path());
    fake.start();
    let status = Arc::new(Status::default());
    let options =
        Options { volume: dir.path().to_owned(), admin: fake.socket(), scalwsd: "/nonexistent/scalwsd".into() };
    let (hand_over, opened) = mpsc::channel(1);
    let driver = tokio::spawn(Driver::start(&options, status.clone()).unwrap().run(opened));
    let bootstrap = TestBootstrap { addresses: addresses.clone(), ca: ca.clone() };
    let link = tokio::spawn(connection::run(bootstrap, hand_over, status.clone()));

    let controller = Controller::start(&ca, &addresses, 1);
    let fleet = &controller.handler.fleet;
    let secret = push::Secret::new(b"a private key".to_vec());
    let published = fleet.publish(FleetChange {
        puts: vec![item("a", "1", &[]), item("b", "1", &[secret.digest()])],
        secrets: vec![(secret.digest(), secret.clone())],
        ..members("ns/svc:80/tcp", &["10.0.0.1:80"])
    });
    until("the first configuration is applied", || controller.applied(published.root)).await;
    assert_eq!(fake.scalwsd.lock().unwrap().root(), published.root);
    assert!(fake.volume().keys.contains_key(&secret.digest()));
    until("it is ready", || status.is_ready()).await;
    until("its members are there", || fake.scalwsd.lock().unwrap().sets.contains_key("ns/svc:80/tcp")).await;

    // The key is deleted with the last body that references it.
    let published = fleet.publish(FleetChange {
        puts: vec![item("b", "2", &[])],
        removes: vec![Key::new("fragment", "a")],
        ..FleetChange::default()
    });
    until("the change is applied", || controller.applied(published.root)).await;
    until("the key is gone", || fake.volume().keys.is_empty()).await;
    // Members only.
    fleet.publish(members("ns/svc:80/tcp", &["10.0.0.1:80", "10.0.0.2:80"]));
    until("the members changed", || {
        fake.scalwsd.lock().unwrap().sets.get("ns/svc:80/tcp").is_some_and(|set| set.members.len() == 2)
    })
    .await;

    // The controller restarts with a higher epoch and a different configuration.
    *addresses.lock().unwrap() = None;
    drop(controller);
    until("the stream is lost", || status.connected.get() == 0).await;
    assert!(status.is_ready(), "without a controller it stays ready");
    let controller = Controller::start(&ca, &addresses, 2);
    let mut deadline = testkit::Deadline::after(Duration::from_secs(2));
    let published =
        controller.handler.fleet.publish(FleetChange { puts: vec![item("c", "1", &[])], ..FleetChange::default() });
    until("the new controller's configuration is applied", || controller.applied(published.root)).await;
    assert!(!deadline.has_passed(), "the agent took more than 2 s to find the controller");
    assert_eq!(fake.scalwsd.lock().unwrap().root(), published.root);

    // A restarted scalwsd runs the accepted state without a new push.
    fake.kill();
    until("its end is noticed", || status.scalwsd_up.get() == 0).await;
    fake.start();
    until("it is found again", || status.scalwsd_up.get() == 1 && status.is_ready()).await;
    let published =
        controller.handler.fleet.publish(FleetChange { puts: vec![item("d", "1", &[])], ..FleetChange::default() });
    until("changes still apply", || controller.applied(published.root)).await;

    // A push that scalwsd rejects does not block the next one.
    let bad = item("bad", "refuse me", &[]);
    fake.scalwsd.lock().unwrap().refused.insert(bad.body.clone());
    controller.handler.fleet.publish(FleetChange { puts: vec![bad.clone()], ..FleetChange::default() });
    until("it is refused", || {
        controller.handler.events.lock().unwrap().iter().any(|event| matches!(event, Event::Refused { .. }))
    })
    .await;
    let published = controller.handler.fleet.publish(FleetChange {
        removes: vec![bad.key],
        puts: vec![item("e", "1", &[])],
        ..FleetChange::default()
    });
    until("the fixed configuration is applied", || controller.applied(published.root)).await;
    assert_eq!(fake.scalwsd.lock().unwrap().root(), published.root);
    driver.abort();
    link.abort();
}

#[tokio::test]
async fn scalwsd_is_told_whether_its_members_are_current() {
    let (_, ca) = crate::fake_controller::ca();
    let leader = Controller::replica(&ca, "127.0.0.3", 1, Role::Standby, 200);
    leader.handler.fleet.publish(members("ns/web:80/tcp", &["10.0.0.1:80"]));
    let mut agent = Agent::start(vec![leader.addresses.clone()], &ca);
    let scalwsd = agent.fake.scalwsd.clone();
    let is_current = || scalwsd.lock().unwrap().valid_ms.map(|ms| ms > 0);
    until("a follower confirms nothing", || is_current() == Some(false)).await;
    for (role, expected) in [(Role::Leading, true), (Role::Unsure, false), (Role::Leading, true)] {
        leader.handler.role.send_replace(role);
        until("the role is reported", || is_current() == Some(expected)).await;
    }
    agent.fake.kill();
    scalwsd.lock().unwrap().valid_ms = None;
    agent.fake.start();
    until("a restarted scalwsd is told", || is_current() == Some(true)).await;
    drop(leader);
    until("the loss of the leader is reported", || is_current() == Some(false)).await;
}

#[tokio::test]
async fn scalwsd_is_told_of_an_api_server_outage_only_while_a_controller_reports_it() {
    let (_, ca) = crate::fake_controller::ca();
    let follower = Controller::replica(&ca, "127.0.0.3", 1, Role::Standby, 200);
    let agent = Agent::start(vec![follower.addresses.clone()], &ca);
    let has_outage = || agent.fake.scalwsd.lock().unwrap().outage_ms > 0;
    for is_unavailable in [true, false, true] {
        follower.handler.api_server_unavailable.store(is_unavailable, Ordering::SeqCst);
        until("the report is passed on", || has_outage() == is_unavailable).await;
        assert_eq!(agent.fake.scalwsd.lock().unwrap().valid_ms, Some(0), "the members stay stale");
    }
    drop(follower);
    until("the report ends with its stream", || !has_outage()).await;
}

#[tokio::test]
async fn a_busy_leader_gets_one_handshake_a_follower_none_and_neither_a_second_enrollment() {
    let (_, ca) = crate::fake_controller::ca();
    let leader = Controller::replica(&ca, "127.0.0.3", 1, Role::Leading, 300);
    let follower = Controller::replica(&ca, "127.0.0.2", 1, follower_of(&leader), 300);
    let published = leader.handler.fleet.publish(change("1"));
    let backlog = tokio::net::TcpListener::bind("127.0.0.3:0").await.unwrap();
    let busy = Addresses { push: backlog.local_addr().unwrap().to_string(), ..leader.addresses.clone() };
    let relay = tokio::net::TcpListener::bind("127.0.0.2:0").await.unwrap();
    let relayed = Addresses { push: relay.local_addr().unwrap().to_string(), ..follower.addresses.clone() };
    let _agent = Agent::start(vec![busy, relayed], &ca);

    // Only the first connection is ever served, and only after the follower has pointed to it again.
    let follower_push = follower.addresses.push.clone();
    let redirects = tokio::spawn(async move {
        for _ in 0..2 {
            let (mut near, _) = relay.accept().await.unwrap();
            let mut far = tokio::net::TcpStream::connect(&follower_push).await.unwrap();
            // The follower resets the connection when the agent's TLS alert arrives.
            let _ = tokio::io::copy_bidirectional(&mut near, &mut far).await;
        }
    });
    until("the follower redirects twice", || redirects.is_finished()).await;
    let (mut near, _) = backlog.accept().await.unwrap();
    let mut far = tokio::net::TcpStream::connect(&leader.addresses.push).await.unwrap();
    tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
    until("the configuration is applied", || leader.applied(published.root)).await;

    assert!(backlog.into_std().unwrap().accept().is_err(), "the agent connected twice");
    assert!(!follower.has_event(|_| true), "the follower had a session");
    assert_eq!(leader.enrollments() + follower.enrollments(), 1);
}

#[tokio::test]
async fn an_agent_enrolls_again_only_if_its_certificate_is_rejected() {
    let (_, ca) = crate::fake_controller::ca();
    let leader = Controller::replica(&ca, "127.0.0.3", 1, Role::Leading, 300);
    let listener = tokio::net::TcpListener::bind("127.0.0.3:0").await.unwrap();
    let push = listener.local_addr().unwrap().to_string();
    // Several names for one listener make the attempts follow each other without a backoff.
    let named = |host: u8| Addresses { host: host.to_string(), push: push.clone(), ..leader.addresses.clone() };
    let _agent = Agent::start((0..3).map(named).collect(), &ca);
    let attempts = std::cell::Cell::new(0);
    let listener = listener.into_std().unwrap();
    until("ten attempts fail before the handshake", || {
        attempts.set(attempts.get() + u32::from(listener.accept().is_ok()));
        attempts.get() == 10
    })
    .await;
    assert_eq!(leader.enrollments(), 1);

    serve_with_other_ca(tokio::net::TcpListener::from_std(listener).unwrap(), &leader, &ca.load());
    until("the agent enrolls again", || leader.enrollments() > 1).await;
}

/// A pod whose fleet has lost its class cannot enroll, but must still learn that its routes are gone.
#[tokio::test]
async fn an_agent_whose_enrollment_is_refused_still_connects_with_its_certificate() {
    let (_, ca) = crate::fake_controller::ca();
    let leader = Controller::replica(&ca, "127.0.0.3", 1, Role::Leading, 300);
    let published = leader.handler.fleet.publish(change("1"));
    let listener = tokio::net::TcpListener::bind("127.0.0.3:0").await.unwrap();
    let addresses = Addresses { push: listener.local_addr().unwrap().to_string(), ..leader.addresses.clone() };
    let _agent = Agent::start(vec![addresses], &ca);

    // The agent connects only once it has its certificate.
    drop(listener.accept().await.unwrap());
    leader.refuse_enrollments();
    let slot = serve_with_other_ca(listener, &leader, &ca.load());
    until("the agent fails to replace its certificate", || leader.enrollments() > 1).await;

    slot.store(push_tls(&ca.load(), &ca.load()).load_full());
    until("the configuration is applied", || leader.applied(published.root)).await;
}

fn push_tls(own: &Ca, trusted: &Ca) -> tls::TlsSlot {
    let own = own.server_identity(tls::CONTROLLER_NAME, SystemTime::now(), Duration::from_secs(600)).unwrap();
    tls::slot(tls::push_server(&own, trusted.bundle()).unwrap())
}

/// Serves the fleet of `controller` with a certificate of `ca`, but rejects the agents of that CA.
fn serve_with_other_ca(listener: tokio::net::TcpListener, controller: &Controller, ca: &Ca) -> tls::TlsSlot {
    let (_, other_ca) = crate::fake_controller::ca();
    let slot = push_tls(ca, &other_ca.load());
    let handler = Arc::clone(&controller.handler);
    tokio::spawn(server::serve(listener, Arc::clone(&slot), Default::default(), handler, std::future::pending()));
    slot
}
