//! Tests the fallback to a Service's cluster IP while its members are stale.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use config::{Balancing, ForwardAction, Mirror, UpstreamProtocol};
use proxy_api::AdminClient;
use proxy_api::admin::PutFreshness;
use scalwsd::clock;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::backend::{Backend, read_head, refusing, scripted};
use crate::client::{connect, get, send, until, within};
use crate::fixture::{Fixture, pool, pool_name, set_name};
use crate::route_metrics::scrape;
use crate::telemetry::Log;

const HOST: &str = "a.example";
const POST: &str = "POST / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 5\r\n\r\nhello";

/// An address that drops packets like a deleted pod, because its accept queue is full.
pub(crate) struct DeletedPod {
    pub(crate) address: String,
    _sockets: (TcpListener, TcpStream),
}

impl DeletedPod {
    pub(crate) async fn new() -> DeletedPod {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let listener = socket.listen(0).unwrap();
        let address = listener.local_addr().unwrap();
        let queued = TcpStream::connect(address).await.unwrap();
        DeletedPod { address: address.to_string(), _sockets: (listener, queued) }
    }
}

impl Fixture {
    /// Sets the cluster IP of a Service whose pool is not loaded yet, and enables the fallback. Members are current.
    pub(crate) fn cluster_ip(&self, service: &str, address: &str) {
        self.worker.members.put(&set_name(service).fallback().to_string(), vec![address.into()]).unwrap();
        self.expire_members();
        self.confirm_members();
    }

    pub(crate) fn confirm_members(&self) {
        self.worker.members.freshness.confirm(clock::now_ms(), u32::MAX);
    }

    /// Starts the period in which stale members are raced.
    pub(crate) async fn lose_controller(&self) {
        // The time 0 means that members were never confirmed.
        until(|| clock::now_ms() > 0).await;
        self.confirm_members();
        self.worker.members.freshness.confirm(clock::now_ms(), 0);
    }

    pub(crate) fn expire_members(&self) {
        self.worker.members.freshness.track();
    }
}

/// Returns a fixture with current members, and the backend behind the cluster IP.
async fn fixture_with(members: &[&str], change: impl FnOnce(&mut ForwardAction)) -> (Fixture, Backend) {
    let (mut fixture, service) = (Fixture::new().await, Backend::start("service").await);
    fixture.cluster_ip(HOST, &service.address);
    fixture.serve(HOST, members, change).await;
    (fixture, service)
}

/// Returns the name of the backend that responds, or else the status.
async fn responder(fixture: &Fixture) -> String {
    let reply = get(fixture.http, HOST, "/").await;
    reply.header("x-backend").map_or_else(|| reply.status.to_string(), str::to_owned)
}

fn without_retries_or_timeout(forward: &mut ForwardAction) {
    (forward.retries, forward.timeouts.connect_ms) = (0, Some(0));
}

#[tokio::test]
async fn a_request_for_a_missing_member_reaches_the_cluster_ip_once_and_without_a_retry() {
    let deleted = DeletedPod::new().await;
    for protocol in [UpstreamProtocol::Http1, UpstreamProtocol::H2] {
        for members in [&[deleted.address.as_str()][..], &[&refusing()], &[]] {
            let ((mut fixture, mut log), service) = (Log::fixture().await, Backend::start("service").await);
            fixture.cluster_ip(HOST, &service.address);
            fixture.serve(HOST, members, without_retries_or_timeout).await;
            fixture.commit([pool(HOST, protocol)]).await;
            fixture.lose_controller().await;
            let reply = send(&mut connect(fixture.http).await, POST).await;
            assert_eq!((reply.status, reply.echo()["body"].as_str()), (200, Some("hello")), "{members:?}");
            assert_eq!(service.requests(), 1);
            assert_eq!(log.next_json().await["member"], service.address);
            assert!(fixture.worker.proxy.metrics().text().contains("scalwsd_service_fallbacks_total 1\n"));
        }
    }
}

#[tokio::test]
async fn current_members_are_never_raced() {
    let deleted = DeletedPod::new().await;
    for (members, status) in [(&[deleted.address.as_str()][..], "504"), (&[&refusing()], "502"), (&[], "503")] {
        let (fixture, service) = fixture_with(members, |f| (f.retries, f.timeouts.connect_ms) = (0, Some(300))).await;
        assert_eq!((responder(&fixture).await.as_str(), service.connections()), (status, 0));
    }
}

#[tokio::test]
async fn a_pending_handshake_is_raced_once_members_turn_stale() {
    let deleted = DeletedPod::new().await;
    let (fixture, _service) = fixture_with(&[&deleted.address], without_retries_or_timeout).await;
    let member = Arc::clone(&fixture.worker.members.targets(&set_name(HOST).to_string()).load()[0]);
    let outage = async {
        until(|| member.load() == 1).await;
        fixture.lose_controller().await;
    };
    assert_eq!(tokio::join!(responder(&fixture), outage).0, "service");
}

#[tokio::test]
async fn a_handshake_that_began_while_members_were_stale_is_still_raced_once_they_are_current() {
    let (deleted, new) = (DeletedPod::new().await, Backend::start("new").await);
    let (fixture, _service) = fixture_with(&[&deleted.address], without_retries_or_timeout).await;
    let member = Arc::clone(&fixture.worker.members.targets(&set_name(HOST).to_string()).load()[0]);
    fixture.lose_controller().await;
    let recovery = async {
        until(|| member.load() == 1).await;
        fixture.members(HOST, &[&new.address]);
        fixture.confirm_members();
    };
    assert_eq!(tokio::join!(responder(&fixture), recovery).0, "service");
}

#[tokio::test]
async fn a_member_is_used_until_it_expires_and_again_once_it_is_confirmed() {
    let member = Backend::start("member").await;
    let (fixture, _service) = fixture_with(&[&member.address], |_| {}).await;
    assert_eq!(responder(&fixture).await, "member");
    fixture.lose_controller().await;
    assert_eq!(responder(&fixture).await, "member");
    fixture.expire_members();
    assert_eq!(responder(&fixture).await, "service", "an idle connection to the member was reused");
    fixture.confirm_members();
    assert_eq!(responder(&fixture).await, "member", "an idle connection to the cluster IP was reused");
}

#[tokio::test]
async fn an_expired_member_is_not_used_even_if_the_cluster_ip_refuses() {
    let (mut fixture, member) = (Fixture::new().await, Backend::start("member").await);
    fixture.cluster_ip(HOST, &refusing());
    fixture.serve(HOST, &[&member.address], |f| (f.retries, f.timeouts.connect_ms) = (0, Some(500))).await;
    fixture.expire_members();
    assert_eq!((responder(&fixture).await.as_str(), member.connections()), ("502", 0));
    fixture.members(HOST, &[]);
    assert_eq!(responder(&fixture).await, "503", "a Service without endpoints");
}

#[tokio::test]
async fn a_cluster_ip_that_refuses_until_kube_proxy_catches_up_is_tried_again() {
    let (mut fixture, socket) = (Fixture::new().await, TcpSocket::new_v4().unwrap());
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    fixture.cluster_ip(HOST, &socket.local_addr().unwrap().to_string());
    fixture.serve(HOST, &[&refusing()], without_retries_or_timeout).await;
    fixture.expire_members();
    let cluster_ip = Arc::clone(&fixture.worker.members.targets(&set_name(HOST).fallback().to_string()).load()[0]);
    let service = async {
        until(|| cluster_ip.is_backing_off(0)).await;
        let (mut stream, _) = within(socket.listen(8).unwrap().accept()).await.unwrap();
        read_head(&mut stream).await;
        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
    };
    assert_eq!(tokio::join!(responder(&fixture), service).0, "204");
}

#[tokio::test]
async fn a_service_without_a_cluster_ip_keeps_its_members() {
    let (mut fixture, member) = (Fixture::new().await, Backend::start("member").await);
    fixture.expire_members();
    fixture.serve(HOST, &[&member.address], |_| {}).await;
    assert_eq!(responder(&fixture).await, "member");
}

#[tokio::test]
async fn an_idle_connection_to_a_stale_member_is_not_reused() {
    // Each connection responds once and then stays silent, like one to a pod that vanished without a FIN.
    let (address, _) = scripted(|_, mut stream| async move {
        read_head(&mut stream).await;
        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
        std::future::pending().await
    })
    .await;
    let (fixture, _service) = fixture_with(&[&address], |_| {}).await;
    assert_eq!(responder(&fixture).await, "204");
    let responded_ms = clock::now_ms();
    until(|| clock::now_ms() > responded_ms + 100).await;
    fixture.lose_controller().await;
    assert_eq!(send(&mut connect(fixture.http).await, POST).await.status, 204);
}

#[tokio::test]
async fn only_an_idempotent_request_is_resent_through_the_cluster_ip() {
    let (closes, connections) = scripted(|_, mut stream| async move { drop(read_head(&mut stream).await) }).await;
    let get = "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n";
    for (request, non_idempotent, status, resent) in [(POST, false, 502, 0), (POST, true, 502, 0), (get, false, 200, 1)]
    {
        let (fixture, service) = fixture_with(&[&closes], |it| it.options.retry.non_idempotent = non_idempotent).await;
        fixture.lose_controller().await;
        assert_eq!(send(&mut connect(fixture.http).await, request).await.status, status);
        assert_eq!((connections.swap(0, Ordering::SeqCst), service.requests()), (1, resent));
    }
}

#[tokio::test]
async fn a_session_is_not_bound_to_the_cluster_ip() {
    let cookie = serde_json::from_str(r#"{"name": "s", "path": "/"}"#).unwrap();
    let member = Backend::start("member").await;
    let (fixture, _service) =
        fixture_with(&[&member.address], |f| f.options.balancing = Balancing::Cookie(cookie)).await;
    assert!(get(fixture.http, HOST, "/").await.header("set-cookie").is_some());
    fixture.expire_members();
    let reply = get(fixture.http, HOST, "/").await;
    assert_eq!((reply.header("x-backend"), reply.header("set-cookie")), (Some("service"), None));
}

#[tokio::test]
async fn a_subrequest_falls_back_too() {
    let (mut fixture, service, member) = (Fixture::new().await, Backend::start("s").await, Backend::start("m").await);
    fixture.cluster_ip("mirror", &service.address);
    fixture.serve("mirror", &[], |_| {}).await;
    let mirror = Mirror { pool: pool_name("mirror"), host: None, target: None, fraction: None, without_body: false };
    fixture.serve(HOST, &[&member.address], |forward| forward.options.mirrors = vec![mirror]).await;
    fixture.lose_controller().await;
    assert_eq!(responder(&fixture).await, "m");
    until(|| service.requests() == 1).await;
}

#[tokio::test]
async fn a_confirmation_through_the_admin_api_ends_the_fallback_until_it_expires() {
    let (fixture, _service) = fixture_with(&[], |_| {}).await;
    let socket = fixture.dir.path().join("admin.sock");
    tokio::spawn(fixture.worker.admin().serve(scalwsd::admin::bind(&socket).unwrap()));
    let mut admin = within(AdminClient::connect(&socket)).await.unwrap();
    fixture.expire_members();
    admin.put_freshness(PutFreshness { valid_ms: 600_000, outage_ms: 0 }).await.unwrap();
    assert_eq!(responder(&fixture).await, "503");
    let current = "scalwsd_endpoints_stale_seconds 0.0\n";
    assert!(scrape(&mut admin).await.contains(current));
    admin.put_freshness(PutFreshness { valid_ms: 1, outage_ms: 0 }).await.unwrap();
    let is_stale = async || !scrape(&mut admin).await.contains(current);
    testkit::until_async(Duration::from_secs(20), "the confirmation expires", is_stale).await;
    assert_eq!(responder(&fixture).await, "service");
}

/// Reports an API server outage through the admin API, as the agent does.
async fn lose_api_server(fixture: &Fixture) {
    let socket = fixture.dir.path().join("admin.sock");
    tokio::spawn(fixture.worker.admin().serve(scalwsd::admin::bind(&socket).unwrap()));
    let mut admin = within(AdminClient::connect(&socket)).await.unwrap();
    until(|| clock::now_ms() > 0).await;
    admin.put_freshness(PutFreshness { valid_ms: 0, outage_ms: 600_000 }).await.unwrap();
}

#[tokio::test]
async fn during_an_api_server_outage_a_session_keeps_its_member_and_its_idle_connection() {
    let cookie = serde_json::from_str(r#"{"name": "s", "path": "/"}"#).unwrap();
    let (one, two) = (Backend::start("one").await, Backend::start("two").await);
    let (fixture, service) =
        fixture_with(&[&one.address, &two.address], |f| f.options.balancing = Balancing::Cookie(cookie)).await;
    let mut client = connect(fixture.http).await;
    let first = send(&mut client, "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n").await;
    let session = first.header("set-cookie").unwrap().split(';').next().unwrap();
    let responded_ms = clock::now_ms();
    lose_api_server(&fixture).await;
    until(|| clock::now_ms() > responded_ms + 100).await;

    let request = format!("GET / HTTP/1.1\r\nHost: a.example\r\nCookie: {session}\r\n\r\n");
    for _ in 0..8 {
        assert_eq!(send(&mut client, &request).await.header("x-backend"), first.header("x-backend"));
    }
    assert_eq!((one.connections() + two.connections(), service.connections()), (1, 0));
}

#[tokio::test]
async fn during_an_api_server_outage_the_cluster_ip_still_replaces_a_member_that_is_gone() {
    let deleted = DeletedPod::new().await;
    for member in [deleted.address.clone(), refusing()] {
        let (fixture, _service) = fixture_with(&[&member], without_retries_or_timeout).await;
        lose_api_server(&fixture).await;
        assert_eq!(responder(&fixture).await, "service");
    }
}
