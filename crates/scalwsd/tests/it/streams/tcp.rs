//! Tests streams on raw TCP listeners.

use std::time::{Duration, Instant};

use config::{Action, ListenerName, PoolName, Share, UpstreamProtocol};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{
    Route, add_pools, assert_weighted, echoes, greeter, listener_id, raw_listener, read, share, weighted_shares,
};
use crate::backend::scripted;
use crate::client::{connect, connect_from, get, send, until, within};
use crate::fallback::DeletedPod;
use crate::fixture::{DRAIN_TIMEOUT, Edit, Fixture, act, fragment, host, policy, pool_name, pool_named};
use crate::telemetry::Log;

/// Opens a raw listener with a route to the pool `name`.
async fn serve(fixture: &mut Fixture, name: &'static str) -> Route {
    let route = Route::new(name, ListenerName::tcp(fixture.keeper.pin(0).unwrap()));
    add_pools(fixture, &[name]).await;
    assert_eq!(fixture.commit([raw_listener(route.listener, &json!({})), route.put()]).await.not_live, []);
    route
}

async fn greeting(route: &Route) -> Option<char> {
    read(&mut connect(route.listener.port).await).await
}

/// Returns a stream whose greeting was read.
async fn open(route: &Route) -> TcpStream {
    let mut stream = connect(route.listener.port).await;
    assert!(read(&mut stream).await.is_some());
    stream
}

#[tokio::test]
async fn a_server_speaks_first_and_answers_after_the_client_has_closed_its_half() {
    let (mut fixture, mut log) = Log::fixture().await;
    let route = serve(&mut fixture, "a").await;
    let mut stream = open(&route).await;
    assert_eq!(fixture.metric(r#"streams_active{protocol="tcp"}"#), 1);
    stream.write_all(b"hello").await.unwrap();
    stream.shutdown().await.unwrap();
    let mut rest = String::new();
    within(stream.read_to_string(&mut rest)).await.unwrap();
    assert_eq!(rest, "hello.");
    let line = log.next_json().await;
    let logged = ["protocol", "status", "bytes", "request_bytes", "fragment", "why"].map(|field| &line[field]);
    assert_eq!(json!(logged), json!(["TCP", 200, 7, 5, "TCPRoute/t/a/*", null]));
    let samples = [
        r#"streams_active{protocol="tcp"}"#,
        r#"streams_total{protocol="tcp",result="forwarded"}"#,
        r#"stream_bytes_total{protocol="tcp",direction="sent"}"#,
        r#"stream_bytes_total{protocol="tcp",direction="received"}"#,
    ];
    assert_eq!(samples.map(|sample| fixture.metric(sample)), [0, 1, 7, 5]);
    let labels = r#"route_kind="TCPRoute",route_namespace="t",route_name="a",backend="t/a""#;
    let samples = [
        format!(r#"route_requests_total{{{labels},code="200"}}"#),
        format!("route_response_bytes_total{{{labels}}}"),
        format!("route_request_bytes_total{{{labels}}}"),
    ];
    assert_eq!(samples.map(|sample| fixture.metric(&sample)), [1, 7, 5]);
}

#[tokio::test]
async fn a_client_sends_after_the_server_has_closed_its_half() {
    let mut fixture = Fixture::new().await;
    let route = serve(&mut fixture, "a").await;
    let (sender, mut received) = tokio::sync::mpsc::unbounded_channel();
    let (address, _) = scripted(move |_, mut stream| {
        let sender = sender.clone();
        async move {
            stream.shutdown().await.unwrap();
            sender.send(tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.unwrap()).unwrap();
        }
    })
    .await;
    fixture.members("a", &[&address]);
    let mut stream = connect(route.listener.port).await;
    assert_eq!(read(&mut stream).await, None);
    within(stream.write_all(&vec![0; 1 << 20])).await.unwrap();
    stream.shutdown().await.unwrap();
    assert_eq!(within(received.recv()).await, Some(1 << 20));
}

#[tokio::test]
async fn connections_are_forwarded_or_closed_by_weight() {
    let mut fixture = Fixture::new().await;
    add_pools(&mut fixture, &["b", "c"]).await;
    let route = Route { shares: weighted_shares(), ..serve(&mut fixture, "a").await };
    fixture.commit([route.put()]).await;
    let mut results = Vec::new();
    for _ in 0..300 {
        results.push(greeting(&route).await);
    }
    assert_weighted(&results);
    for shares in [Vec::new(), vec![share("a", 0)]] {
        fixture.commit([Route { shares, ..route.clone() }.put()]).await;
        assert_eq!(greeting(&route).await, None);
    }
}

#[tokio::test]
async fn the_oldest_route_wins_even_while_it_is_not_live() {
    let mut fixture = Fixture::new().await;
    let newer = Route { created: 2, ..serve(&mut fixture, "a").await };
    let older = Route { created: 1, ..Route::new("b", newer.listener) };
    add_pools(&mut fixture, &["b"]).await;
    for (edits, wanted) in [
        (vec![newer.put(), older.put()], Some('b')),
        (vec![older.broken()], None),
        (vec![Edit::Remove(older.id())], Some('a')),
        (vec![Edit::Remove(newer.id())], None),
    ] {
        fixture.commit(edits).await;
        assert_eq!(greeting(&newer).await, wanted);
    }
}

#[tokio::test]
async fn a_connection_fails_over_to_another_member() {
    let (mut fixture, mut log) = Log::fixture().await;
    let route = serve(&mut fixture, "a").await;
    fixture.members("a", &["127.0.0.1:1"]);
    assert_eq!(greeting(&route).await, None);
    assert_eq!(log.next_json().await["status"], 502);
    let alive = greeter(b'a').await;
    for n in 2..20 {
        // New members are not backing off.
        fixture.members("a", &[&format!("127.0.0.{n}:1"), &format!("127.0.1.{n}:1"), &alive]);
        assert_eq!(greeting(&route).await, Some('a'));
    }
    assert_eq!(fixture.metric(r#"streams_total{protocol="tcp",result="failed"}"#), 1);
    assert!(fixture.metric("upstream_connect_errors_total") > 3);
}

#[tokio::test]
async fn a_full_budget_closes_the_oldest_streams_of_the_heaviest_client() {
    // 40 descriptors are for traffic, and a stream takes two.
    let mut fixture = Fixture::with_limits(1 << 30, 80).await;
    let (route, mut streams) = (serve(&mut fixture, "a").await, Vec::new());
    // 19 streams fit.
    for (number, client) in [1].into_iter().chain([2; 30]).chain(3..8).enumerate() {
        let mut stream = connect_from(client, route.listener.port).await;
        assert_eq!(read(&mut stream).await, (!(19..=30).contains(&number)).then_some('a'), "{number}");
        streams.push(stream);
    }
    assert_eq!(read(&mut streams[1]).await, None);
    for kept in [0, 18, 31, 35] {
        assert!(echoes(&mut streams[kept]).await, "{kept}");
    }
}

#[tokio::test]
async fn an_idle_stream_is_closed() {
    let (mut fixture, mut log) = Log::fixture().await;
    let route = serve(&mut fixture, "a").await;
    fixture.commit([raw_listener(route.listener, &json!({"streamIdleMs": 50}))]).await;
    within(connect(route.listener.port).await.read_to_end(&mut Vec::new())).await.unwrap();
    assert_eq!(log.next_json().await["why"], "idle timeout after 50 ms");
}

#[tokio::test]
async fn address_lists_use_the_proxy_protocol_address_and_fail_closed() {
    let mut fixture = Fixture::new().await;
    let route = Route { policy: Some("p"), ..serve(&mut fixture, "a").await };
    let listener = raw_listener(route.listener, &json!({"proxyProtocol": ["127.0.0.1"]}));
    fixture.commit([listener, route.put()]).await;
    let greeting_of = async |client: &str| {
        let mut stream = connect(route.listener.port).await;
        stream.write_all(format!("PROXY TCP4 {client} 2.2.2.2 9 5432\r\n").as_bytes()).await.unwrap();
        read(&mut stream).await
    };
    assert_eq!(greeting_of("1.1.1.1").await, None, "the policy is missing");
    fixture.commit([policy("p", &json!({"allow": ["1.1.1.0/24"], "deny": ["1.1.1.2/32"]}))]).await;
    for (client, wanted) in [("1.1.1.1", Some('a')), ("1.1.1.2", None), ("6.6.6.6", None)] {
        assert_eq!(greeting_of(client).await, wanted, "{client}");
    }
    assert_eq!(fixture.metric(r#"streams_total{protocol="tcp",result="denied"}"#), 2);
    let labels = r#"route_kind="TCPRoute",route_namespace="t",route_name="a",backend="""#;
    assert_eq!(fixture.metric(&format!(r#"route_requests_total{{{labels},code="403"}}"#)), 2);
}

#[tokio::test]
async fn an_open_stream_ends_only_when_the_configuration_no_longer_allows_it() {
    let mut fixture = Fixture::new().await;
    add_pools(&mut fixture, &["other"]).await;
    let variant = PoolName { variant: "v".to_owned(), ..pool_name("a") };
    fixture.commit([policy("deny", &json!({"deny": ["127.0.0.1/32"]})), policy("allow", &json!({}))]).await;
    fixture.commit([pool_named(&variant, UpstreamProtocol::Raw)]).await;
    let to = |route: &Route, shares| Route { shares, ..route.clone() }.put();
    type Change<'a> = &'a dyn Fn(&Route) -> Edit;
    let changes: [(&str, bool, Change<'_>); 12] = [
        ("weight 0", true, &|route| to(route, vec![share("a", 0), share("other", 1)])),
        ("other pool settings", true, &|route| to(route, vec![Share::Pool { name: variant.clone(), weight: 1 }])),
        ("listener options", true, &|route| raw_listener(route.listener, &json!({"accessLog": "off"}))),
        ("a new policy", true, &|route| Route { policy: Some("allow"), ..route.clone() }.put()),
        ("denied", false, &|route| Route { policy: Some("deny"), ..route.clone() }.put()),
        ("blocked", false, &|route| raw_listener(route.listener, &json!({"blocked": ["127.0.0.1"]}))),
        ("a missing policy", false, &|route| Route { policy: Some("missing"), ..route.clone() }.put()),
        ("another backend", false, &|route| to(route, vec![share("other", 1)])),
        ("an invalid backend", false, &|route| to(route, vec![Share::Status { status: 500, weight: 1 }])),
        ("a broken route", false, &Route::broken),
        ("no route", false, &|route| Edit::Remove(route.id())),
        ("no listener", false, &|route| Edit::Remove(listener_id(route.listener))),
    ];
    let first = serve(&mut fixture, "a").await;
    let (mut streams, mut edits) = (Vec::new(), Vec::new());
    for (what, survives, change) in changes {
        let route = Route { name: what, listener: ListenerName::tcp(fixture.keeper.pin(0).unwrap()), ..first.clone() };
        fixture.commit([raw_listener(route.listener, &json!({})), route.put()]).await;
        streams.push((what, survives, open(&route).await));
        edits.push(change(&route));
    }
    streams.insert(0, ("other members", true, open(&first).await));
    fixture.members("a", &[]);
    let changed = Instant::now();
    fixture.commit(edits).await;
    // The streams that end come first, so that the others have had the time to end too.
    for (what, survives, stream) in streams.iter_mut().rev() {
        if *survives {
            assert!(echoes(stream).await, "{what}");
        } else {
            assert_eq!(read(stream).await, None, "{what}");
            assert!(changed.elapsed() >= DRAIN_TIMEOUT, "{what}");
        }
    }
}

#[tokio::test]
async fn a_shutdown_waits_for_open_streams() {
    let mut fixture = Fixture::new().await;
    let route = serve(&mut fixture, "a").await;
    let mut stream = open(&route).await;
    assert!(!fixture.worker.drain(Duration::from_millis(50)).await);
    assert_eq!(fixture.metric("connections_undrained"), 1);
    assert!(echoes(&mut stream).await);
    drop(stream);
    until(|| fixture.worker.proxy.connections.count() == 0).await;
}

#[tokio::test]
async fn requests_and_streams_never_use_each_others_routes() {
    let mut fixture = Fixture::new().await;
    add_pools(&mut fixture, &["a"]).await;
    let (port, request) = (fixture.http, "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n");
    let route = Route::new("a", ListenerName::tcp(port));
    fixture.commit([host(port, "*", None), route.put()]).await;
    assert_eq!(get(port, "a.example", "/").await.status, 421);

    fixture.commit([Edit::Remove(route.id()), fragment(&[port], "*", vec![("/", act(Action::Respond(204)))])]).await;
    let mut older = connect(port).await;
    assert_eq!(send(&mut older, request).await.status, 204);
    fixture.commit([raw_listener(route.listener, &json!({}))]).await;
    assert_eq!(greeting(&route).await, None);
    assert_eq!(send(&mut older, request).await.status, 421);
}

#[tokio::test]
async fn a_stream_is_never_sent_to_a_listener_of_the_proxy() {
    let mut fixture = Fixture::new().await;
    let (other, route) = (serve(&mut fixture, "a").await, serve(&mut fixture, "b").await);
    for port in [route.listener.port, other.listener.port] {
        fixture.members("b", &[&format!("127.0.0.1:{port}")]);
        assert_eq!(greeting(&route).await, None);
    }
    assert_eq!(fixture.metric(r#"streams_total{protocol="tcp",result="forwarded"}"#), 0);
}

#[tokio::test]
async fn a_stream_falls_back_to_the_cluster_ip_while_members_are_stale() {
    let (mut fixture, deleted) = (Fixture::new().await, DeletedPod::new().await);
    fixture.cluster_ip("a", &greeter(b's').await);
    let route = serve(&mut fixture, "a").await;
    for members in [&[deleted.address.as_str()][..], &[]] {
        fixture.members("a", members);
        fixture.lose_controller().await;
        assert_eq!(greeting(&route).await, Some('s'));
    }
    assert_eq!(fixture.metric("service_fallbacks_total"), 2);
    assert_eq!(fixture.metric("upstream_connect_errors_total"), 0, "the handshake was to be raced");
}

#[tokio::test]
async fn the_proxy_protocol_header_comes_before_the_clients_data() {
    let mut fixture = Fixture::new().await;
    let route = Route { proxy_protocol: Some(config::ProxyProtocol::V2), ..serve(&mut fixture, "a").await };
    fixture.commit([raw_listener(route.listener, &json!({"publicPort": 25})), route.put()]).await;
    let mut stream = connect_from(2, route.listener.port).await;
    stream.write_all(b"hello").await.unwrap();
    stream.shutdown().await.unwrap();
    let mut echoed = Vec::new();
    within(stream.read_to_end(&mut echoed)).await.unwrap();
    let port = stream.local_addr().unwrap().port().to_be_bytes();
    let header = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\x7f\0\0\x02\x7f\0\0\x01";
    assert_eq!(echoed, [&b"a"[..], header, &port, &[0, 25], b"hello."].concat());
}
