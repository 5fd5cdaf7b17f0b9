//! Tests socket sharing, handover between workers, and the closing of ports.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use rustix::net::sockopt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use super::*;

struct Fixture {
    dir: tempfile::TempDir,
    keeper: Keeper,
}

impl Fixture {
    async fn new(grace: Duration) -> Fixture {
        Fixture::serving(Keeper::with_grace(grace))
    }

    fn serving(keeper: Keeper) -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join("k")).unwrap();
        let serving = keeper.clone();
        tokio::spawn(async move { serving.serve(listener).await });
        Fixture { dir, keeper }
    }

    async fn client(&self) -> Client {
        Client::connect(self.dir.path().join("k")).await.unwrap()
    }
}

impl Client {
    async fn listen_tcp(&mut self, port: u16) -> Result<TcpListener, KeeperError> {
        self.listen(Transport::Tcp, port).await.map(TcpListener::from)
    }
}

const LONG: Duration = Duration::from_secs(3600);

/// Waits until the keeper has exactly these ports open.
async fn wait_for_ports(keeper: &Keeper, wanted: &[u16]) {
    let wanted: Vec<String> = wanted.iter().map(|p| format!("tcp/{p}")).collect();
    let limit = Instant::now() + Duration::from_secs(10);
    while keeper.open_ports() != wanted {
        assert!(Instant::now() < limit, "open: {:?}, wanted: {wanted:?}", keeper.open_ports());
        tokio::task::yield_now().await;
    }
}

/// A port that was free a moment ago.
fn free_port() -> u16 {
    local_port(&bind(Transport::Tcp, 0).unwrap()).unwrap()
}

fn accept(listener: &TcpListener) -> TcpStream {
    listener.set_nonblocking(false).unwrap();
    listener.accept().unwrap().0
}

#[tokio::test]
async fn a_connection_queued_for_a_dead_worker_is_accepted_by_the_next_one() {
    let fixture = Fixture::new(LONG).await;
    let port = free_port();
    let mut first = fixture.client().await;
    let socket = first.listen_tcp(port).await.unwrap();
    let mut peer = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    peer.write_all(b"hello").unwrap();
    // Simulate a worker crash.
    drop(socket);
    drop(first);
    let mut second = fixture.client().await;
    let socket = second.listen_tcp(port).await.unwrap();
    let mut bytes = [0; 5];
    accept(&socket).read_exact(&mut bytes).unwrap();
    assert_eq!(&bytes, b"hello");
}

#[tokio::test]
async fn clients_share_one_socket() {
    let fixture = Fixture::new(LONG).await;
    let port = free_port();
    let (mut one, mut two) = (fixture.client().await, fixture.client().await);
    let (first, second) = (one.listen_tcp(port).await.unwrap(), two.listen_tcp(port).await.unwrap());
    // Two sockets of one port would need SO_REUSEPORT, and each would have its own queue.
    assert!(!sockopt::socket_reuseport(first.as_fd()).unwrap());
    let cookie = |socket: &TcpListener| sockopt::socket_cookie(socket.as_fd()).unwrap();
    assert_eq!(cookie(&first), cookie(&second));
}

#[test]
fn only_the_ipv6_wildcard_listens_on_both_families() {
    for (address, is_ipv6) in [("[::]:0", true), ("0.0.0.0:0", false)] {
        let listener = listen(address.parse().unwrap()).unwrap();
        let local = listener.local_addr().unwrap();
        TcpStream::connect((Ipv4Addr::LOCALHOST, local.port())).unwrap();
        assert_eq!(local.is_ipv6(), is_ipv6, "{address}");
    }
}

#[tokio::test]
async fn one_socket_serves_ipv4_and_ipv6() {
    let fixture = Fixture::new(LONG).await;
    let port = free_port();
    let socket = fixture.client().await.listen_tcp(port).await.unwrap();
    for address in [SocketAddr::from((Ipv4Addr::LOCALHOST, port)), SocketAddr::from((Ipv6Addr::LOCALHOST, port))] {
        let peer = TcpStream::connect(address).unwrap();
        let accepted = accept(&socket);
        assert_eq!(accepted.peer_addr().unwrap().port(), peer.local_addr().unwrap().port());
    }
}

#[tokio::test]
async fn a_port_closes_when_its_last_holder_releases_it() {
    let fixture = Fixture::new(LONG).await;
    let port = free_port();
    let (mut one, mut two) = (fixture.client().await, fixture.client().await);
    drop(one.listen_tcp(port).await.unwrap());
    drop(two.listen_tcp(port).await.unwrap());
    // Repeated requests count as one holder.
    drop(two.listen_tcp(port).await.unwrap());
    one.release(Transport::Tcp, port).await.unwrap();
    wait_for_ports(&fixture.keeper, &[port]).await;
    TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    two.release(Transport::Tcp, port).await.unwrap();
    wait_for_ports(&fixture.keeper, &[]).await;
    TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap_err();
}

#[tokio::test]
async fn a_port_whose_holder_vanished_closes_after_the_grace() {
    let fixture = Fixture::new(Duration::from_millis(20)).await;
    let port = free_port();
    let mut client = fixture.client().await;
    drop(client.listen_tcp(port).await.unwrap());
    drop(client);
    wait_for_ports(&fixture.keeper, &[]).await;
}

#[tokio::test]
async fn a_pinned_port_stays_open_after_release() {
    let fixture = Fixture::new(Duration::ZERO).await;
    let port = fixture.keeper.pin(0).unwrap();
    let mut client = fixture.client().await;
    drop(client.listen_tcp(port).await.unwrap());
    client.release(Transport::Tcp, port).await.unwrap();
    wait_for_ports(&fixture.keeper, &[port]).await;
    TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
}

#[tokio::test]
async fn a_bind_error_has_a_code_and_keeps_the_connection_usable() {
    let fixture = Fixture::new(LONG).await;
    let other = TcpListener::bind((Ipv6Addr::UNSPECIFIED, 0)).unwrap();
    let taken = other.local_addr().unwrap().port();
    let mut client = fixture.client().await;
    let error = client.listen_tcp(taken).await.unwrap_err();
    assert_eq!(error.code, codes::PORT_TAKEN);
    assert!(error.message.contains(&taken.to_string()), "{error}");
    assert_eq!(fixture.keeper.pin(taken).unwrap_err().kind(), std::io::ErrorKind::AddrInUse);
    drop(other);
    client.listen_tcp(taken).await.unwrap();
}

#[tokio::test]
async fn an_invalid_request_does_not_affect_other_clients() {
    let fixture = Fixture::new(LONG).await;
    let path = fixture.dir.path().join("k");
    for bad in [
        "nonsense\n".to_owned(),
        r#"{"listen":{"transport":"sctp","port":80}}"#.to_owned() + "\n",
        r#"{"listen":{"transport":"tcp","port":0}}"#.to_owned() + "\n",
        r#"{"listen":{"transport":"tcp","port":80,"more":1}}"#.to_owned() + "\n",
        "x".repeat(5000),
    ] {
        let mut stream = UnixStream::connect(&path).await.unwrap();
        stream.write_all(bad.as_bytes()).await.unwrap();
        let mut response = [0; 200];
        let read = tokio::time::timeout(Duration::from_secs(10), stream.read(&mut response)).await.unwrap().unwrap();
        let response = String::from_utf8_lossy(&response[..read]).into_owned();
        assert!(response.contains(codes::BAD_REQUEST), "{bad:?} returned {response:?}");
    }
    fixture.client().await.listen_tcp(free_port()).await.unwrap();
}

#[tokio::test]
async fn an_unreachable_keeper_error_includes_the_path() {
    let error = Client::connect("/nonexistent/keeper.sock").await.unwrap_err();
    assert_eq!(error.code, codes::UNREACHABLE);
    assert!(error.message.contains("/nonexistent/keeper.sock"), "{error}");
}

#[tokio::test]
async fn udp_ports_are_kept_too() {
    let fixture = Fixture::new(LONG).await;
    let port = local_port(&bind(Transport::Udp, 0).unwrap()).unwrap();
    let socket = fixture.client().await.listen(Transport::Udp, port).await.unwrap();
    assert_eq!(local_port(&socket).unwrap(), port);
}

#[tokio::test]
async fn with_several_proxies_only_one_can_read_the_datagrams_of_a_flow() {
    let fixture = Fixture::serving(Keeper::for_several_proxies());
    let port = local_port(&bind(Transport::Udp, 0).unwrap()).unwrap();
    let first = UdpSocket::from(fixture.client().await.listen(Transport::Udp, port).await.unwrap());
    let second = UdpSocket::from(fixture.client().await.listen(Transport::Udp, port).await.unwrap());
    let proxies = [first, second];

    let client = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    for _ in 0..20 {
        client.send_to(b"x", (Ipv4Addr::LOCALHOST, port)).unwrap();
    }
    let mut received = [0, 0];
    let limit = Instant::now() + Duration::from_secs(10);
    while received.iter().sum::<u32>() < 20 {
        assert!(Instant::now() < limit, "{received:?}");
        for (count, proxy) in received.iter_mut().zip(&proxies) {
            *count += u32::from(proxy.recv(&mut [0]).is_ok());
        }
    }
    assert!(received.contains(&0), "{received:?}");
}
