//! Tests hosts that are listeners of a Gateway: route hostnames, 421, certificates, HSTS and local responses.

use config::{Action, Kind, ListenerName, PathMatch, ResourceId};
use http::Request;
use http_body_util::Full;
use serde_json::json;

use crate::client::{H2, Reply, Tls, connect, get, send, served};
use crate::fixture::{
    Edit, Fixture, act, certificate_name, claims, fragment, fragment_id, gateway_listener, host, raw, terminate,
};

fn responding(port: u16, domain: &str, path: &str, status: u16) -> Edit {
    fragment(&[port], domain, vec![(path, act(Action::Respond(status)))])
}

/// A fragment that narrows the host `*` to `hostname`.
fn narrowed(port: u16, hostname: &str, path: &str, status: u16) -> Edit {
    let mut claims = claims(&[port], "*", &[PathMatch::Prefix(path.to_owned())]);
    claims.hostname = Some(hostname.parse().unwrap());
    let name = config::FragmentName::from_name(&fragment_id("*").name).unwrap();
    let name = config::FragmentName { variant: hostname.to_owned(), ..name }.to_name();
    let body = json!({"actions": [{"action": {"respond": status}}]});
    raw(ResourceId { kind: Kind::Fragment, name }, Some(claims), &body.to_string())
}

async fn over_tls(fixture: &Fixture, sni: Option<&str>, host: &str) -> Reply {
    let mut stream = Tls::default().connect(fixture.https, sni).await.unwrap();
    send(&mut stream, &format!("GET / HTTP/1.1\r\nHost: {host}\r\n\r\n")).await
}

#[tokio::test]
async fn requests_fall_through_hostnames_but_never_to_another_host() {
    let mut fixture = Fixture::new().await;
    let port = fixture.http;
    let edits = [
        gateway_listener(port, "*", None),
        responding(port, "*", "/any", 201),
        narrowed(port, "**.example", "/wide", 202),
        narrowed(port, "a.x.example", "/exact", 203),
        host(port, "*.x.example", None),
        responding(port, "*.x.example", "/", 206),
    ];
    assert_eq!(fixture.commit(edits).await.not_live, []);
    for (name, expected) in [
        ("A.x.example", [203, 202, 201]),
        ("b.x.example", [206, 206, 206]),
        ("c.b.x.example", [404, 202, 201]),
        ("other.test", [404, 404, 201]),
    ] {
        for (path, status) in ["/exact", "/wide", "/any"].into_iter().zip(expected) {
            assert_eq!(get(port, name, path).await.status, status, "{name}{path}");
        }
    }
}

#[tokio::test]
async fn a_request_is_misdirected_if_only_its_sni_or_its_host_selects_a_gateway_listener() {
    let mut fixture = Fixture::new().await;
    let port = fixture.https;
    fixture.self_signed("any").await;
    for (domain, is_gateway) in [("**.g.test", true), ("one.g.test", true), ("a.test", false), ("b.test", false)] {
        let host = if is_gateway { gateway_listener } else { host };
        fixture.commit([host(port, domain, terminate(&["any"])), responding(port, domain, "/", 200)]).await;
    }
    for (sni, name, status) in [
        (Some("x.g.test"), "y.z.g.test", 200),
        (Some("ONE.g.test"), "one.g.test.", 200),
        (Some("x.g.test"), "one.g.test", 421),
        (Some("one.g.test"), "x.g.test", 421),
        (Some("one.g.test"), "a.test", 421),
        (Some("a.test"), "one.g.test", 421),
        (Some("unknown.test"), "one.g.test", 421),
        (None, "one.g.test", 421),
        (Some("one.g.test"), "unknown.test", 404),
        (Some("a.test"), "b.test", 200),
        (None, "b.test", 200),
    ] {
        assert_eq!(over_tls(&fixture, sni, name).await.status, status, "{name} with SNI {sni:?}");
    }
    let mut h2 = H2::over(Tls { alpn: &["h2"], ..Tls::default() }.connect(port, Some("x.g.test")).await.unwrap()).await;
    for (name, status) in [("one.g.test", 421), ("x.g.test", 200), ("a.test", 421), ("y.g.test", 200)] {
        assert_eq!(h2.get(&format!("https://{name}/")).await.status, status, "{name} on a coalesced connection");
    }
}

#[tokio::test]
async fn a_gateway_listener_gets_neither_hsts_nor_the_default_certificate() {
    let mut fixture = Fixture::new().await;
    let port = fixture.https;
    fixture.self_signed("any").await;
    let listener = ResourceId { kind: Kind::Listener, name: ListenerName::tcp(port).to_name() };
    let edits = [
        raw(listener, None, r#"{"protocol":"tls","options":{"hsts":"max-age=1"}}"#),
        host(port, "ingress.test", terminate(&["any"])),
        gateway_listener(port, "g.test", terminate(&["any"])),
        responding(port, "g.test", "/", 200),
        gateway_listener(port, "bare.test", terminate(&[])),
    ];
    assert_eq!(fixture.commit(edits).await.not_live, []);
    for (sni, name, hsts) in
        [("ingress.test", "ingress.test", Some("max-age=1")), ("g.test", "g.test", None), ("g.test", "x.test", None)]
    {
        assert_eq!(over_tls(&fixture, Some(sni), name).await.header("strict-transport-security"), hsts, "{name}");
    }
    Tls::default().connect(port, Some("bare.test")).await.unwrap_err();
}

#[tokio::test]
async fn the_certificate_that_covers_the_sni_is_preferred() {
    let mut fixture = Fixture::new().await;
    let (first, second) = (fixture.self_signed("a.test").await, fixture.self_signed("*.b.test").await);
    fixture.commit([gateway_listener(fixture.https, "*", terminate(&["a.test", "*.b.test"]))]).await;
    for (sni, expected) in
        [(Some("a.test"), &first), (Some("x.b.test"), &second), (Some("c.test"), &first), (None, &first)]
    {
        assert_eq!(&served(&Tls::default().connect(fixture.https, sni).await.unwrap()), expected, "{sni:?}");
    }
}

#[tokio::test]
async fn no_catch_all_breaks_a_client_without_sni() {
    let mut fixture = Fixture::new().await;
    let port = fixture.https;
    let default = fixture.self_signed("default").await;
    fixture.self_signed("any").await;
    let ca_bundle = fixture.write_key(&rcgen::generate_simple_self_signed([]).unwrap().cert.pem());
    let listener = ResourceId { kind: Kind::Listener, name: ListenerName::tcp(port).to_name() };
    let body = json!({"protocol": "tls", "defaultCertificate": certificate_name("default")});
    let edits = [
        raw(listener, None, &body.to_string()),
        host(port, "a.test", terminate(&["any"])),
        responding(port, "a.test", "/", 200),
        responding(port, "*", "/", 201),
    ];
    assert_eq!(fixture.commit(edits).await.not_live, []);
    let validating = |fail_handshake: bool| {
        let auth = json!({"caBundle": ca_bundle, "verify": "required", "failHandshake": fail_handshake});
        let tls = json!({"terminate": {"certificates": [certificate_name("any")], "clientAuth": auth}});
        Some(serde_json::from_value(tls).unwrap())
    };
    for (catch_all, own_status) in [
        (gateway_listener(port, "*", terminate(&["any"])), 201),
        (gateway_listener(port, "*", terminate(&[])), 421),
        (gateway_listener(port, "*", validating(true)), 400),
        (host(port, "*", validating(false)), 400),
    ] {
        assert_eq!(fixture.commit([catch_all]).await.not_live, []);
        assert_eq!(served(&Tls::default().connect(port, None).await.unwrap()), default);
        assert_eq!(over_tls(&fixture, None, "a.test").await.status, 200);
        assert_eq!(over_tls(&fixture, None, "other.test").await.status, own_status);
    }
}

#[tokio::test]
async fn healthz_is_built_in_only_where_no_gateway_route_applies() {
    let mut fixture = Fixture::new().await;
    let port = fixture.http;
    fixture.commit([gateway_listener(port, "*", None), narrowed(port, "a.test", "/app", 201)]).await;
    assert_eq!(
        [get(port, "a.test", "/healthz").await.status, get(port, "b.test", "/healthz").await.status],
        [404, 200]
    );
    fixture.commit([responding(port, "*", "/", 202)]).await;
    assert_eq!(get(port, "b.test", "/healthz").await.status, 202);
    for address in ["10.0.0.4", "10.0.0.4:80", "[fd00::4]"] {
        assert_eq!(get(port, address, "/healthz").await.status, 200, "a route answered a probe of {address}");
    }
    let response = crate::client::raw(port, b"GET /healthz HTTP/1.0\r\n\r\n").await;
    assert!(response.starts_with("HTTP/1.0 200"), "{response}");
    fixture.commit([host(port, "*", None)]).await;
    assert_eq!(get(port, "b.test", "/healthz").await.status, 200);
}

#[tokio::test]
async fn grpc_clients_get_local_errors_as_a_grpc_status() {
    let mut fixture = Fixture::new().await;
    let port = fixture.http;
    fixture
        .commit([
            gateway_listener(port, "g.test", None),
            responding(port, "g.test", "/invalid", 500),
            host(port, "i.test", None),
        ])
        .await;
    let mut client = H2::over(connect(port).await).await;
    for (uri, content_type, expected) in [
        ("http://g.test/invalid", "application/grpc", (200, Some("14"))),
        ("http://g.test/unknown", "application/grpc+proto", (200, Some("12"))),
        ("http://g.test/unknown", "application/grpc-web", (404, None)),
        ("http://i.test/unknown", "application/grpc", (404, None)),
    ] {
        let request = Request::post(uri).header("content-type", content_type).body(Full::default()).unwrap();
        let (reply, _) = client.send(request).await;
        assert_eq!((reply.status, reply.header("grpc-status")), expected, "{uri} {content_type}");
        assert_eq!(reply.body.is_empty(), expected.1.is_some());
    }
}

#[tokio::test]
async fn open_connections_survive_a_move_between_an_ingress_and_a_gateway() {
    let mut fixture = Fixture::new().await;
    let port = fixture.https;
    fixture.self_signed("any").await;
    let mut streams = Vec::new();
    for owner in [host, gateway_listener, host] {
        fixture.commit([owner(port, "a.test", terminate(&["any"])), responding(port, "a.test", "/", 200)]).await;
        streams.push(Tls::default().connect(port, Some("a.test")).await.unwrap());
        for stream in &mut streams {
            assert_eq!(send(stream, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").await.status, 200);
        }
    }
}

#[tokio::test]
async fn open_connections_are_misdirected_after_their_port_changes_protocol() {
    use config::ListenerProtocol::{Http, Tls as Https};
    let mut fixture = Fixture::new().await;
    fixture.self_signed("any").await;
    let (plain, secure) = (fixture.http, fixture.https);
    let serve = |port, protocol, tls| {
        let listener = crate::fixture::listener_on(port, protocol);
        [
            listener,
            gateway_listener(port, "a.test", tls),
            fragment(&[plain, secure], "a.test", vec![("/", act(Action::Respond(200)))]),
        ]
    };
    fixture.commit(serve(plain, Http, None).into_iter().chain(serve(secure, Https, terminate(&["any"])))).await;
    let (mut one, mut other) = (connect(plain).await, Tls::default().connect(secure, Some("a.test")).await.unwrap());
    let request = "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n";
    assert_eq!([send(&mut one, request).await.status, send(&mut other, request).await.status], [200, 200]);
    fixture.commit(serve(secure, Http, None).into_iter().chain(serve(plain, Https, terminate(&["any"])))).await;
    for reply in [send(&mut one, request).await, send(&mut other, request).await] {
        assert_eq!((reply.status, reply.header("connection")), (421, Some("close")));
    }
}
