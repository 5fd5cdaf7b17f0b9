//! Tests UDP flows.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use config::{ListenerName, UpstreamProtocol};
use serde_json::json;
use tokio::net::UdpSocket;

use super::{Route, add_pools, assert_weighted, listener_id, raw_listener, read, share, weighted_shares};
use crate::binary::free_port;
use crate::client::{connect, until, within};
use crate::fixture::{Edit, Fixture, policy, pool};
use crate::telemetry::Log;

const ACTIVE: &str = r#"streams_active{protocol="udp"}"#;
const REFUSED: &str = r#"udp_datagrams_dropped_total{reason="refused"}"#;
const DENIED: &str = r#"udp_datagrams_dropped_total{reason="denied"}"#;

/// Starts a server that returns each datagram with its first byte replaced by `letter`.
async fn echo(address: &str, letter: u8) -> String {
    let socket = UdpSocket::bind(address).await.unwrap();
    let address = socket.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let mut buffer = vec![0; 1 << 16];
        while let Ok((length, client)) = socket.recv_from(&mut buffer).await {
            buffer[0] = letter;
            socket.send_to(&buffer[..length], client).await.unwrap();
        }
    });
    address
}

/// Opens a listener with a route to the pool `a`. The pools `a`, `b` and `c` answer with their names.
async fn serve(fixture: &mut Fixture) -> Route {
    for name in ["a", "b", "c"] {
        fixture.members(name, &[&echo("127.0.0.1:0", name.as_bytes()[0]).await]);
        fixture.commit([pool(name, UpstreamProtocol::Raw)]).await;
    }
    let route = Route::new("a", ListenerName::udp(free_port()));
    assert_eq!(fixture.commit([raw_listener(route.listener, &json!({})), route.put()]).await.not_live, []);
    route
}

async fn client(route: &Route) -> UdpSocket {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    socket.connect(("127.0.0.1", route.listener.port)).await.unwrap();
    socket
}

async fn receive(client: &UdpSocket) -> char {
    let mut letter = [0];
    within(client.recv(&mut letter)).await.unwrap();
    letter[0].into()
}

/// Sends a datagram. Returns the answer, or `None` if the proxy has dropped it.
async fn ask(fixture: &Fixture, client: &UdpSocket) -> Option<char> {
    let failed = r#"udp_datagrams_dropped_total{reason="failed"}"#;
    let dropped = || [REFUSED, DENIED, failed].map(|sample| fixture.metric(sample));
    let before = dropped();
    client.send(b"?").await.unwrap();
    tokio::select! {
        biased;
        letter = receive(client) => Some(letter),
        () = until(|| dropped() != before) => None,
    }
}

/// Makes a silent socket the member of `a`, and opens a flow. Returns the client, the member and the proxy's address.
async fn open_flow(fixture: &Fixture, route: &Route) -> (UdpSocket, UdpSocket, SocketAddr) {
    let (client, member) = (client(route).await, UdpSocket::bind("127.0.0.1:0").await.unwrap());
    fixture.members("a", &[&member.local_addr().unwrap().to_string()]);
    client.send(b"?").await.unwrap();
    let (_, proxy) = within(member.recv_from(&mut [0])).await.unwrap();
    (client, member, proxy)
}

#[tokio::test]
async fn datagrams_of_any_size_are_answered_from_the_address_that_was_asked() {
    let mut fixture = Fixture::new().await;
    let route = serve(&mut fixture).await;
    let mut cases = vec![("127.0.0.1", "127.0.0.1:0", vec!["127.0.0.1", "127.0.0.2", "127.9.9.9"])];
    if UdpSocket::bind("[::1]:0").await.is_ok() {
        cases.extend([("::1", "127.0.0.1:0", vec!["::1"]), ("127.0.0.1", "[::1]:0", vec!["127.0.0.2"])]);
    }
    for (from, member, destinations) in cases {
        fixture.members("a", &[&echo(member, b'a').await]);
        let client = UdpSocket::bind((from, 0)).await.unwrap();
        for destination in destinations {
            let asked = SocketAddr::new(destination.parse::<IpAddr>().unwrap(), route.listener.port);
            for length in [0, 1, 1_473, 65_507] {
                let (sent, mut received) = (vec![b'a'; length], vec![0; 1 << 16]);
                client.send_to(&sent, asked).await.unwrap();
                assert_eq!(within(client.recv_from(&mut received)).await.unwrap(), (length, asked));
                assert!(received.starts_with(&sent));
            }
        }
    }
}

#[tokio::test]
async fn flows_are_forwarded_or_dropped_by_weight_and_keep_their_result() {
    let mut fixture = Fixture::new().await;
    let route = Route { shares: weighted_shares(), ..serve(&mut fixture).await };
    fixture.commit([route.put()]).await;
    let (mut results, mut refused) = (Vec::new(), None);
    for n in 0..300_u16 {
        // Ephemeral ports repeat, so each client has its own address.
        let client = UdpSocket::bind(format!("127.1.{}.{}:0", n / 200, 1 + n % 200)).await.unwrap();
        client.connect(("127.0.0.1", route.listener.port)).await.unwrap();
        let result = ask(&fixture, &client).await;
        if n < 60 {
            assert_eq!(ask(&fixture, &client).await, result);
        }
        results.push(result);
        refused = result.map_or(Some(client), |_| refused);
    }
    assert_weighted(&results);
    fixture.commit([Route { shares: vec![share("c", 1)], ..route }.put()]).await;
    assert_eq!(ask(&fixture, &refused.unwrap()).await, Some('c'), "a refused flow recovers with its route");
}

#[tokio::test]
async fn a_flow_keeps_its_socket_across_reloads_and_hears_only_its_member() {
    let mut fixture = Fixture::new().await;
    let route = serve(&mut fixture).await;
    let (client, member, proxy) = open_flow(&fixture, &route).await;
    fixture.members("a", &[&member.local_addr().unwrap().to_string(), "127.0.0.1:1"]);
    let changed = Route { shares: vec![share("a", 0), share("b", 1)], ..route };
    fixture.commit([changed.put(), raw_listener(changed.listener, &json!({"accessLog": "off"}))]).await;
    UdpSocket::bind("127.0.0.1:0").await.unwrap().send_to(b"x", proxy).await.unwrap();
    // More than one batch, without a request for each.
    for _ in 0..100 {
        member.send_to(b"m", proxy).await.unwrap();
    }
    for _ in 0..100 {
        assert_eq!(receive(&client).await, 'm');
    }
    client.send(b"?").await.unwrap();
    assert_eq!(within(member.recv_from(&mut [0])).await.unwrap().1, proxy);
}

#[tokio::test]
async fn a_flow_moves_when_its_member_or_backend_is_gone() {
    let mut fixture = Fixture::new().await;
    let route = serve(&mut fixture).await;
    let (client, member, proxy) = open_flow(&fixture, &route).await;
    fixture.members("a", &[&echo("127.0.0.1:0", b'2').await]);
    member.send_to(b"1", proxy).await.unwrap();
    assert_eq!(receive(&client).await, '1', "an outstanding reply is delivered");
    assert_eq!(ask(&fixture, &client).await, Some('2'));
    fixture.members("a", &[]);
    assert_eq!(ask(&fixture, &client).await, None);

    // A member that is still listed but answers with ICMP "port unreachable".
    fixture.members("a", &["127.0.0.1:1"]);
    // Each error doubles the time that the member is avoided.
    for _ in 0..6 {
        assert_eq!(ask(&fixture, &client).await, None);
    }
    fixture.members("a", &["127.0.0.1:1", &echo("127.0.0.1:0", b'3').await]);
    assert_eq!(ask(&fixture, &client).await, Some('3'));

    fixture.commit([Route { shares: vec![share("b", 1)], ..route.clone() }.put()]).await;
    assert_eq!(ask(&fixture, &client).await, Some('b'));
    fixture.commit([Edit::Remove(route.id())]).await;
    assert_eq!(ask(&fixture, &client).await, None);
}

#[tokio::test]
async fn address_lists_apply_to_open_flows_in_both_directions_and_fail_closed() {
    let mut fixture = Fixture::new().await;
    let route = Route { policy: Some("p"), ..serve(&mut fixture).await };
    fixture.commit([route.put()]).await;
    assert_eq!(ask(&fixture, &client(&route).await).await, None, "the policy is missing");
    fixture.commit([policy("p", &json!({"allow": ["127.0.0.1/32"]}))]).await;
    let (client, member, proxy) = open_flow(&fixture, &route).await;
    fixture.commit([policy("p", &json!({"allow": ["10.0.0.0/8"]}))]).await;
    assert_eq!(ask(&fixture, &client).await, None);
    member.send_to(b"m", proxy).await.unwrap();
    until(|| fixture.metric(DENIED) == 2).await;
    assert_eq!(fixture.metric(ACTIVE), 0);
    client.try_recv(&mut [0]).unwrap_err();
}

#[tokio::test]
async fn an_idle_flow_expires_and_is_logged() {
    let (mut fixture, mut log) = Log::fixture().await;
    let route = serve(&mut fixture).await;
    let client = client(&route).await;
    assert_eq!([ask(&fixture, &client).await, ask(&fixture, &client).await], [Some('a'); 2]);
    assert_eq!(fixture.metric(ACTIVE), 1);
    fixture.commit([raw_listener(route.listener, &json!({"streamIdleMs": 1}))]).await;
    let line = log.next_json().await;
    let logged = ["protocol", "client", "status", "bytes", "request_bytes"].map(|field| &line[field]);
    assert_eq!(json!(logged), json!(["UDP", client.local_addr().unwrap(), 200, 2, 2]));
    let text = fixture.worker.proxy.metrics().text();
    let of_route = |line: &&str| line.starts_with("scalwsd_route_requests_total") && !line.contains("_overflow");
    assert!(text.lines().find(of_route).is_some_and(|line| line.ends_with(r#"code="200"} 1"#)), "{text}");
    assert_eq!(fixture.metric(ACTIVE), 0);
}

#[tokio::test]
async fn a_full_table_evicts_the_oldest_flow_of_the_source() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    // The budget is fixed when the worker starts.
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: Some(1_000), ..limit }).unwrap();
    let (mut fixture, mut log) = Log::fixture().await;
    setrlimit(Resource::Nofile, limit).unwrap();
    let (route, mut clients) = (serve(&mut fixture).await, Vec::new());
    for _ in 0..100 {
        let client = client(&route).await;
        assert_eq!(ask(&fixture, &client).await, Some('a'));
        clients.push(client);
    }
    assert_eq!([ACTIVE, "udp_flows_evicted_total"].map(|sample| fixture.metric(sample)), [83, 17]);
    let line = log.next_json().await;
    let wanted = json!([clients[0].local_addr().unwrap(), "evicted from the full flow table"]);
    assert_eq!(json!([line["client"], line["why"]]), wanted);
}

#[tokio::test]
async fn tcp_and_udp_listeners_with_one_port_number_are_independent() {
    let mut fixture = Fixture::new().await;
    let udp = serve(&mut fixture).await;
    let tcp = Route::new("tcp", ListenerName::tcp(udp.listener.port));
    add_pools(&mut fixture, &["tcp"]).await;
    fixture.commit([raw_listener(tcp.listener, &json!({})), tcp.put()]).await;
    assert_eq!(ask(&fixture, &client(&udp).await).await, Some('a'));
    fixture.commit([Edit::Remove(listener_id(udp.listener))]).await;
    let ports = fixture.keeper.open_ports();
    assert!(ports.contains(&tcp.listener.to_string()) && !ports.contains(&udp.listener.to_string()), "{ports:?}");
    assert_eq!(fixture.metric(ACTIVE), 0);
    assert_eq!(read(&mut connect(tcp.listener.port).await).await, Some('t'));
}

#[tokio::test]
async fn a_shutdown_delivers_outstanding_replies_and_leaves_new_datagrams_to_the_next_worker() {
    let mut fixture = Fixture::new().await;
    let route = serve(&mut fixture).await;
    let (client, member, proxy) = open_flow(&fixture, &route).await;
    let late_reply = async {
        // Runs after the drain has signaled the listeners.
        tokio::task::yield_now().await;
        assert!(fixture.worker.loader.is_draining());
        member.send_to(b"m", proxy).await.unwrap();
    };
    assert!(tokio::join!(fixture.worker.drain(Duration::from_secs(20)), late_reply).0);
    assert_eq!(receive(&client).await, 'm');

    // The volume has no members, so the next worker counts the datagram as refused.
    client.send(b"?").await.unwrap();
    let next = fixture.another_worker().await;
    let sample = format!("{REFUSED} 1");
    until(|| next.proxy.metrics().text().contains(&sample)).await;
    assert_eq!(fixture.metric(REFUSED), 0);
}

#[tokio::test]
async fn a_datagram_is_never_sent_to_a_listener_of_the_proxy() {
    let mut fixture = Fixture::new().await;
    let route = serve(&mut fixture).await;
    fixture.members("a", &[&format!("127.0.0.1:{}", route.listener.port)]);
    assert_eq!(ask(&fixture, &client(&route).await).await, None);
    assert_eq!((fixture.metric(REFUSED), fixture.metric(ACTIVE)), (1, 0));
}

#[tokio::test]
async fn flows_move_to_the_cluster_ip_only_while_members_are_stale() {
    let mut fixture = Fixture::new().await;
    fixture.cluster_ip("a", &echo("127.0.0.1:0", b's').await);
    let route = serve(&mut fixture).await;
    let (old, new) = (client(&route).await, client(&route).await);
    assert_eq!(ask(&fixture, &old).await, Some('a'));
    fixture.lose_controller().await;
    assert_eq!([ask(&fixture, &old).await, ask(&fixture, &new).await], [Some('a'), Some('s')]);
    fixture.expire_members();
    assert_eq!([ask(&fixture, &old).await, ask(&fixture, &new).await], [Some('s'); 2]);
    assert_eq!(fixture.metric("service_fallbacks_total"), 2);
    fixture.confirm_members();
    let later = client(&route).await;
    assert_eq!([ask(&fixture, &new).await, ask(&fixture, &later).await], [Some('s'), Some('a')], "sessions survive");
}
