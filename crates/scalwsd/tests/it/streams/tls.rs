//! Tests streams on TLS listeners, with termination and passthrough.

use std::io::ErrorKind;
use std::sync::Arc;

use config::{
    Action, BackendTls, Body, HostTls, Kind, ListenerName, MemberSource, PoolBody, Restriction, Share, UpstreamProtocol,
};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Route, add_pools, echoes, listener_id, read};
use crate::backend::scripted;
use crate::client::{H2, Tls, get, send, served, until, within};
use crate::fixture::{
    Edit, Fixture, act, certificate_name, forward_to, fragment, gateway_listener, host, policy, pool_name, put, raw,
    set_name, terminate,
};

fn stream_host(fixture: &Fixture, domain: &str, certificate: Option<&str>) -> Edit {
    let terminate = certificate.map(|name| vec![certificate_name(name)]);
    gateway_listener(fixture.https, domain, Some(HostTls::Stream { terminate }))
}

fn route(fixture: &Fixture, name: &'static str, host: &'static str) -> Route {
    Route { host, ..Route::new(name, ListenerName::tcp(fixture.https)) }
}

/// Adds the pool `secure`, whose member has a certificate for `secure.t` and greets with `s`. The pool trusts that
/// certificate under `server_name`. Returns the certificate.
async fn add_tls_pool(fixture: &mut Fixture, server_name: &str) -> Vec<u8> {
    let made = rcgen::generate_simple_self_signed(["secure.t".to_owned()]).unwrap();
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], made.signing_key.serialize_der().try_into().unwrap());
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config.unwrap()));
    let (address, _) = scripted(move |_, stream| {
        let accepting = acceptor.accept(stream);
        async move {
            let Ok(mut stream) = accepting.await else { return };
            let _closed = (stream.write_u8(b's').await, stream.shutdown().await, stream.read_u8().await);
        }
    })
    .await;
    fixture.members("secure", &[&address]);
    let ca_bundle = Some(fixture.write_key(&made.cert.pem()));
    let tls = Some(BackendTls { server_name: server_name.to_owned(), ca_bundle, ..BackendTls::default() });
    let body = PoolBody {
        members: MemberSource::Set(set_name("secure")),
        protocol: UpstreamProtocol::Raw,
        tls,
        restriction: None,
        other_servers: None,
    };
    let response = fixture.commit([put(Kind::Pool, pool_name("secure").to_name(), None, &Body::Pool(body))]).await;
    assert_eq!(response.not_live, []);
    made.cert.der().to_vec()
}

/// Returns the greeting, or `None` if the connection is closed during the handshake. Panics on an alert.
async fn greeting(fixture: &Fixture, name: &str) -> Option<char> {
    match Tls::default().connect(fixture.https, Some(name)).await {
        Ok(mut stream) => Some(read(&mut stream).await.unwrap_or('-')),
        Err(error) if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => None,
        Err(error) => panic!("{name}: {error}"),
    }
}

#[tokio::test]
async fn passthrough_termination_and_https_share_a_port_without_mixing() {
    let mut fixture = Fixture::new().await;
    add_pools(&mut fixture, &["a"]).await;
    let (backend, own) = (add_tls_pool(&mut fixture, "secure.t").await, fixture.self_signed("own").await);
    let port = fixture.https;
    let respond = |domain| fragment(&[port], domain, vec![("/web", act(Action::Respond(204)))]);
    let edits = [
        stream_host(&fixture, "pass.x", None),
        route(&fixture, "secure", "pass.x").put(),
        stream_host(&fixture, "end.x", Some("own")),
        route(&fixture, "a", "end.x").put(),
        respond("end.x"),
        gateway_listener(port, "gateway.x", terminate(&["own"])),
        respond("gateway.x"),
        host(port, "ingress.x", terminate(&["own"])),
        respond("ingress.x"),
    ];
    assert_eq!(fixture.commit(edits).await.not_live, []);
    let h2 = Tls { alpn: &["h2"], ..Tls::default() };
    for (name, certificate, wanted) in [("pass.x", &backend, 's'), ("end.x", &own, 'a')] {
        let mut stream = h2.connect(port, Some(name)).await.unwrap();
        assert_eq!((&served(&stream), stream.get_ref().1.alpn_protocol()), (certificate, None));
        assert_eq!(read(&mut stream).await, Some(wanted));
        for web in ["gateway.x", "ingress.x"] {
            let mut coalesced = H2::over(h2.connect(port, Some(web)).await.unwrap()).await;
            assert_eq!(coalesced.get(&format!("https://{web}/web")).await.status, 204);
            assert_eq!(coalesced.get(&format!("https://{name}/web")).await.status, 421);
        }
    }
    // On a stream, a request for an HTTPS host is only data.
    let mut stream = Tls::default().connect(port, Some("end.x")).await.unwrap();
    let request = "GET /web HTTP/1.1\r\nHost: ingress.x\r\n\r\n";
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.shutdown().await.unwrap();
    let mut echoed = String::new();
    within(stream.read_to_string(&mut echoed)).await.unwrap();
    assert_eq!(echoed, format!("a{request}."), "the response follows the client's close_notify");

    // An HTTPS connection outlives the change of its host to a stream host.
    let mut older = Tls::default().connect(port, Some("gateway.x")).await.unwrap();
    fixture.commit([stream_host(&fixture, "gateway.x", Some("own"))]).await;
    assert_eq!(send(&mut older, "GET /web HTTP/1.1\r\nHost: gateway.x\r\n\r\n").await.status, 421);
}

#[tokio::test]
async fn the_most_specific_hostname_wins_and_then_the_oldest_route() {
    let mut fixture = Fixture::new().await;
    add_pools(&mut fixture, &["all", "wide", "exact", "newer"]).await;
    fixture.self_signed("own").await;
    let on = |name, hostname, created| Route { hostname, created, ..route(&fixture, name, "**.x") };
    let exact = on("exact", Some("db.a.x"), 3);
    let others = [on("all", None, 1), on("wide", Some("**.a.x"), 2), on("newer", Some("db.a.x"), 4)];
    let edits = others.iter().chain([&exact]).map(Route::put).chain([stream_host(&fixture, "**.x", Some("own"))]);
    fixture.commit(edits).await;
    for (name, wanted) in [("DB.a.x", 'e'), ("other.b.a.x", 'w'), ("b.x", 'a')] {
        assert_eq!(greeting(&fixture, name).await, Some(wanted), "{name}");
    }
    fixture.commit([exact.broken()]).await;
    assert_eq!(greeting(&fixture, "db.a.x").await, None, "no other route takes over");
}

#[tokio::test]
async fn every_refusal_closes_the_connection_before_the_handshake_completes() {
    for certificate in [None, Some("own")] {
        let mut fixture = Fixture::new().await;
        add_pools(&mut fixture, &["a", "empty"]).await;
        fixture.members("empty", &[]);
        fixture.self_signed("own").await;
        let on = |name, hostname| Route { hostname: Some(hostname), ..route(&fixture, name, "**.x") };
        let listener = listener_id(ListenerName::tcp(fixture.https));
        let edits = [
            raw(listener, None, r#"{"protocol":"tls","unknownName":"close"}"#),
            stream_host(&fixture, "**.x", certificate),
            stream_host(&fixture, "no-certificate.x", Some("missing")),
            route(&fixture, "a", "no-certificate.x").put(),
            policy("deny", &json!({"deny": ["127.0.0.0/8"]})),
            Route { policy: Some("deny"), ..on("a", "denied.x") }.put(),
            Route { shares: vec![Share::Status { status: 500, weight: 1 }], ..on("invalid", "invalid.x") }.put(),
            on("missing", "no-pool.x").put(),
            on("empty", "empty.x").put(),
        ];
        fixture.commit(edits).await;
        for name in ["no-host.y", "no-route.x", "no-certificate.x", "denied.x", "invalid.x", "no-pool.x", "empty.x"] {
            assert_eq!(greeting(&fixture, name).await, None, "{name}, {certificate:?}");
        }
    }
}

#[tokio::test]
async fn a_terminated_stream_is_encrypted_again_for_a_verified_member() {
    let mut fixture = Fixture::new().await;
    fixture.self_signed("own").await;
    fixture.commit([stream_host(&fixture, "end.x", Some("own")), route(&fixture, "secure", "end.x").put()]).await;
    for (server_name, wanted) in [("secure.t", 's'), ("another.t", '-')] {
        add_tls_pool(&mut fixture, server_name).await;
        assert_eq!(greeting(&fixture, "end.x").await, Some(wanted), "{server_name}");
    }
}

#[tokio::test]
async fn a_stream_survives_the_renewal_of_its_certificate() {
    let mut fixture = Fixture::new().await;
    add_pools(&mut fixture, &["a"]).await;
    fixture.self_signed("own").await;
    let routes = ["kept.x", "removed.x"].map(|name| route(&fixture, "a", name));
    let mut streams = Vec::new();
    for route in &routes {
        fixture.commit([stream_host(&fixture, route.host, Some("own")), route.put()]).await;
        let mut stream = Tls::default().connect(fixture.https, Some(route.host)).await.unwrap();
        assert_eq!(read(&mut stream).await, Some('a'));
        streams.push(stream);
    }
    let renewed = fixture.self_signed("own").await;
    fixture.commit([Edit::Remove(routes[1].id())]).await;
    assert_eq!(read(&mut streams[1]).await, None);
    assert!(echoes(&mut streams[0]).await);
    let postgres = Tls { alpn: &["postgresql"], ..Tls::default() };
    let stream = postgres.connect(fixture.https, Some("kept.x")).await.unwrap();
    assert_eq!((served(&stream), stream.get_ref().1.alpn_protocol()), (renewed, Some(&b"postgresql"[..])));
}

#[tokio::test]
async fn a_listener_without_a_hostname_leaves_unknown_names_to_https() {
    let mut fixture = Fixture::new().await;
    add_pools(&mut fixture, &["a"]).await;
    fixture.self_signed("own").await;
    let port = fixture.https;
    let edits = [
        stream_host(&fixture, "*", Some("own")),
        Route { hostname: Some("stream.x"), ..route(&fixture, "a", "*") }.put(),
        host(port, "ingress.x", terminate(&["own"])),
        fragment(&[port], "ingress.x", vec![("/", act(Action::Respond(204)))]),
    ];
    assert_eq!(fixture.commit(edits).await.not_live, []);
    assert_eq!(greeting(&fixture, "stream.x").await, Some('a'));
    for name in [None, Some("unknown.x")] {
        for (host, path, status) in [("127.0.0.1", "/healthz", 200), ("ingress.x", "/", 204), ("stream.x", "/", 421)] {
            let mut stream = Tls::default().connect(port, name).await.unwrap();
            let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n");
            assert_eq!(send(&mut stream, &request).await.status, status, "{name:?} {host}");
        }
    }
}

#[tokio::test]
async fn the_response_follows_a_half_close_without_close_notify() {
    let mut fixture = Fixture::new().await;
    add_pools(&mut fixture, &["a"]).await;
    fixture.self_signed("own").await;
    fixture.commit([stream_host(&fixture, "end.x", Some("own")), route(&fixture, "a", "end.x").put()]).await;
    let mut stream = Tls::default().connect(fixture.https, Some("end.x")).await.unwrap();
    assert_eq!(read(&mut stream).await, Some('a'));
    stream.get_mut().0.shutdown().await.unwrap();
    assert_eq!(read(&mut stream).await, Some('.'));
}

#[tokio::test]
async fn a_subrequest_passes_no_allow_list_that_has_the_address_of_the_proxy() {
    for (certificate, backend) in [(None, "secure"), (Some("own"), "a")] {
        let mut fixture = Fixture::new().await;
        add_pools(&mut fixture, &["a"]).await;
        add_tls_pool(&mut fixture, "secure.t").await;
        fixture.self_signed("own").await;
        fixture.members("fleet", &[&format!("127.0.0.1:{}", fixture.https)]);
        let tls = BackendTls { server_name: "b.x".to_owned(), insecure_skip_verify: true, ..BackendTls::default() };
        let body = Body::Pool(PoolBody {
            members: MemberSource::Set(set_name("fleet")),
            protocol: UpstreamProtocol::Http1,
            tls: Some(tls),
            restriction: Some(Restriction::default()),
            other_servers: None,
        });
        let edits = [
            put(Kind::Pool, pool_name("fleet").to_name(), None, &body),
            host(fixture.http, "a.x", None),
            fragment(&[fixture.http], "a.x", vec![("/", act(Action::Forward(forward_to("fleet"))))]),
            stream_host(&fixture, "b.x", certificate),
            policy("lists", &json!({"allow": ["127.0.0.0/8"]})),
            Route { policy: Some("lists"), ..route(&fixture, backend, "b.x") }.put(),
        ];
        assert_eq!(fixture.commit(edits).await.not_live, []);
        let denied = |fixture: &Fixture| fixture.metric("streams_total{protocol=\"tls\",result=\"denied\"}");
        assert!(greeting(&fixture, "b.x").await.is_some());
        assert_eq!(get(fixture.http, "a.x", "/").await.status, 502);
        until(|| denied(&fixture) > 0).await;
    }
}

#[tokio::test]
async fn a_stream_route_on_a_shared_host_takes_no_subrequest() {
    let mut fixture = Fixture::new().await;
    fixture.self_signed("own").await;
    let login = crate::backend::Backend::start("login").await;
    fixture.members("login", &[&login.address]);
    fixture.members("fleet", &[&format!("127.0.0.1:{}", fixture.https)]);
    for (subrequests, shared_host, status) in [(true, true, 502), (false, true, 200), (true, false, 200)] {
        let server_name = "b.x".to_owned();
        let tls = Some(BackendTls { server_name, insecure_skip_verify: true, subrequests, ..BackendTls::default() });
        let members = MemberSource::Set(set_name("fleet"));
        let body = Body::Pool(PoolBody {
            members,
            protocol: UpstreamProtocol::Http1,
            tls,
            restriction: None,
            other_servers: None,
        });
        let edits = [
            put(Kind::Pool, pool_name("fleet").to_name(), None, &body),
            crate::fixture::pool("login", UpstreamProtocol::Raw),
            host(fixture.http, "a.x", None),
            fragment(&[fixture.http], "a.x", vec![("/", act(Action::Forward(forward_to("fleet"))))]),
            stream_host(&fixture, "b.x", Some("own")),
            Route { shared_host, ..route(&fixture, "login", "b.x") }.put(),
        ];
        assert_eq!(fixture.commit(edits).await.not_live, []);
        assert_eq!(get(fixture.http, "a.x", "/").await.status, status, "{subrequests} {shared_host}");
    }
}

#[tokio::test]
async fn a_stream_route_takes_the_subrequests_of_another_namespace_only_on_an_assigned_host() {
    let mut fixture = Fixture::new().await;
    fixture.self_signed("own").await;
    let login = crate::backend::Backend::start("login").await;
    fixture.members("login", &[&login.address]);
    fixture.members("fleet", &[&format!("127.0.0.1:{}", fixture.https)]);
    let tls = BackendTls {
        server_name: "b.x".to_owned(),
        insecure_skip_verify: true,
        subrequests: true,
        ..BackendTls::default()
    };
    let body = Body::Pool(PoolBody {
        members: MemberSource::Set(set_name("fleet")),
        protocol: UpstreamProtocol::Http1,
        tls: Some(tls),
        restriction: None,
        other_servers: None,
    });
    for (sender, assigned, status) in [("other", &[][..], 502), ("t", &[], 200), ("other", &["b.x"], 200)] {
        let name = config::PoolName { namespace: sender.to_owned(), ..pool_name("fleet") };
        let mut forward = forward_to("fleet");
        forward.shares = vec![Share::Pool { name: name.clone(), weight: 1 }];
        let edits = [
            crate::fixture::assignments(assigned),
            put(Kind::Pool, name.to_name(), None, &body),
            crate::fixture::pool("login", UpstreamProtocol::Raw),
            host(fixture.http, "a.x", None),
            fragment(&[fixture.http], "a.x", vec![("/", act(Action::Forward(forward)))]),
            stream_host(&fixture, "b.x", Some("own")),
            route(&fixture, "login", "b.x").put(),
        ];
        assert_eq!(fixture.commit(edits).await.not_live, []);
        assert_eq!(get(fixture.http, "a.x", "/").await.status, status, "{sender} {assigned:?}");
    }
}
