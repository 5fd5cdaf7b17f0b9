//! Tests certificate selection by SNI, rotation and fallbacks.

use config::{ClientAuth, HostTls, SecretDigest, UnknownName, UpstreamProtocol};
use proxy_api::admin::codes;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use scalwsd::resource::Keys;
use scalwsd::tls::ca_bundle::CaBundle;

use crate::backend::Backend;
use crate::client::{H2, Tls, send, served, until};
use crate::fixture::{
    Edit, Fixture, act, certificate, certificate_name, forward_to, fragment, host, listener_with_default, pool, raw,
    terminate,
};

pub(crate) const PAIRS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../translate/tests/pairs");

struct Pair {
    chain: String,
    key: String,
    der: Vec<u8>,
}

fn pair(name: &str) -> Pair {
    let made = rcgen::generate_simple_self_signed(vec![name.to_owned()]).unwrap();
    Pair { chain: made.cert.pem(), key: made.signing_key.serialize_pem(), der: made.cert.der().to_vec() }
}

/// A certificate resource with its key on the volume.
fn with_key(fixture: &Fixture, name: &str, pair: &Pair) -> Edit {
    certificate(name, &pair.chain, fixture.write_key(&pair.key))
}

async fn serve(fixture: &mut Fixture, backend: &Backend, domain: &str, tls: Option<HostTls>) {
    fixture.members("s", &[&backend.address]);
    let ports = [fixture.http, fixture.https];
    let edits = [
        pool("s", UpstreamProtocol::Http1),
        host(ports[0], domain, None),
        host(ports[1], domain, tls),
        fragment(&ports, domain, vec![("/", act(config::Action::Forward(forward_to("s"))))]),
    ];
    fixture.commit(edits).await;
}

#[tokio::test]
async fn each_name_gets_its_certificate_in_any_case_and_version() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    let (a, wild) = (pair("a.example"), pair("*.example"));
    let edits = [with_key(&fixture, "a", &a), with_key(&fixture, "wild", &wild)];
    fixture.commit(edits).await;
    serve(&mut fixture, &backend, "a.example", terminate(&["a"])).await;
    serve(&mut fixture, &backend, "*.example", terminate(&["wild"])).await;
    for version in rustls::ALL_VERSIONS {
        let tls = Tls { versions: std::slice::from_ref(version), ..Tls::default() };
        for (name, expected) in [("a.example", &a), ("A.Example", &a), ("b.example", &wild)] {
            let mut stream = tls.connect(fixture.https, Some(name)).await.unwrap();
            assert!(served(&stream) == expected.der, "{name} {version:?}");
            let reply = send(&mut stream, &format!("GET / HTTP/1.1\r\nHost: {name}\r\n\r\n")).await;
            assert_eq!((reply.status, reply.upstream_header("x-forwarded-proto")), (200, vec!["https".to_owned()]));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_key_serves_with_post_quantum_key_exchange() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    let read = |file: String| std::fs::read_to_string(format!("{PAIRS}/{file}")).unwrap();
    for name in ["pkcs1", "p521", "rsa8192"] {
        let pair = Pair { chain: read(format!("{name}.crt")), key: read(format!("{name}.key")), der: Vec::new() };
        assert_eq!(fixture.commit([with_key(&fixture, "a", &pair)]).await.not_live, []);
        serve(&mut fixture, &backend, "a.example", terminate(&["a"])).await;
        let mut stream = Tls::default().connect(fixture.https, Some("a.example")).await.unwrap();
        let group = stream.get_ref().1.negotiated_key_exchange_group().unwrap();
        assert_eq!(group.name(), rustls::NamedGroup::X25519MLKEM768);
        assert_eq!(served(&stream), CertificateDer::from_pem_slice(pair.chain.as_bytes()).unwrap().to_vec());
        assert_eq!(send(&mut stream, "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n").await.status, 200, "{name}");
    }
    let other_key = fixture.write_key(&read("pkcs1.key".to_owned()));
    let response = fixture.commit([certificate("a", &read("rsa8192.crt".to_owned()), other_key)]).await;
    assert_eq!(response.not_live[0].code, codes::INVALID);
}

#[tokio::test]
async fn http_2_is_negotiated() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    let a = pair("a.example");
    fixture.commit([with_key(&fixture, "a", &a)]).await;
    serve(&mut fixture, &backend, "a.example", terminate(&["a"])).await;
    let tls = Tls { alpn: &["h2", "http/1.1"], ..Tls::default() };
    let mut h2 = H2::over(tls.connect(fixture.https, Some("a.example")).await.unwrap()).await;
    assert_eq!(h2.get("https://a.example/").await.status, 200);
    Tls { alpn: &["spdy/3"], ..Tls::default() }.connect(fixture.https, Some("a.example")).await.unwrap_err();
}

#[tokio::test]
async fn certificate_rotation_keeps_connections_open() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    let (old, new) = (pair("a.example"), pair("a.example"));
    fixture.commit([with_key(&fixture, "a", &old)]).await;
    serve(&mut fixture, &backend, "a.example", terminate(&["a"])).await;
    let mut open = Tls::default().connect(fixture.https, Some("a.example")).await.unwrap();
    assert!(served(&open) == old.der);
    fixture.commit([with_key(&fixture, "a", &new)]).await;
    assert!(served(&Tls::default().connect(fixture.https, Some("a.example")).await.unwrap()) == new.der);
    assert_eq!(send(&mut open, "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n").await.status, 200);
}

#[tokio::test]
async fn names_without_a_host_and_no_name_get_the_default_certificate_and_404() {
    let (fixture, unknown) = (Fixture::new().await, Some("unknown.example"));
    let first = Tls::default().connect(fixture.https, unknown).await.unwrap();
    let mut second = Tls::default().connect(fixture.https, None).await.unwrap();
    assert!(served(&first) == served(&second), "one certificate for the life of the process");
    assert_eq!(send(&mut second, "GET / HTTP/1.1\r\nHost: unknown.example\r\n\r\n").await.status, 404);
}

#[tokio::test]
async fn a_default_certificate_that_comes_with_its_listener_is_served_at_once() {
    let (mut fixture, own) = (Fixture::new().await, pair("own.example"));
    let listener = listener_with_default(fixture.https, "own");
    let response = fixture.commit([with_key(&fixture, "own", &own), listener]).await;
    assert_eq!(response.not_live, []);
    let unknown = Tls::default().connect(fixture.https, Some("unknown.example")).await.unwrap();
    assert!(served(&unknown) == own.der);
}

#[tokio::test]
async fn a_listener_can_refuse_unknown_names() {
    let mut fixture = Fixture::new().await;
    let id =
        config::ResourceId { kind: config::Kind::Listener, name: config::ListenerName::tcp(fixture.https).to_name() };
    fixture.commit([raw(id, None, r#"{"protocol":"tls","unknownName":"refuse"}"#)]).await;
    for name in [Some("unknown.example"), None] {
        let error = Tls::default().connect(fixture.https, name).await.unwrap_err();
        assert!(error.to_string().contains("UnrecognisedName"), "{error}");
    }
}

#[tokio::test]
async fn a_certificate_that_is_not_live_leads_to_the_fallback_of_its_host() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    let (a, other) = (pair("a.example"), pair("other.example"));
    let key_of_other = fixture.write_key(&other.key);
    let response = fixture.commit([certificate("a", &a.chain, key_of_other)]).await;
    assert_eq!(response.not_live[0].code, codes::INVALID);
    assert!(!response.not_live[0].message.contains("PRIVATE"), "{:?}", response.not_live);
    serve(&mut fixture, &backend, "a.example", terminate(&["a"])).await;
    let unknown = Tls::default().connect(fixture.https, Some("unknown.example")).await.unwrap();
    let fallen = Tls::default().connect(fixture.https, Some("a.example")).await.unwrap();
    assert!(served(&fallen) == served(&unknown));
    let refuse = HostTls::Terminate {
        certificates: vec![certificate_name("a")],
        fallback: UnknownName::Refuse,
        client_auth: None,
    };
    fixture.commit([host(fixture.https, "a.example", Some(refuse))]).await;
    Tls::default().connect(fixture.https, Some("a.example")).await.unwrap_err();
    fixture.commit([with_key(&fixture, "a", &a)]).await;
    assert!(served(&Tls::default().connect(fixture.https, Some("a.example")).await.unwrap()) == a.der);
}

#[tokio::test]
async fn the_next_certificate_serves_when_the_first_is_not_live() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    let second = pair("a.example");
    fixture.commit([with_key(&fixture, "second", &second)]).await;
    serve(&mut fixture, &backend, "a.example", terminate(&["first", "second"])).await;
    assert_eq!(fixture.not_live()[0].code, codes::MISSING);
    assert!(served(&Tls::default().connect(fixture.https, Some("a.example")).await.unwrap()) == second.der);
}

#[tokio::test]
async fn a_missing_key_file_is_retried() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    let a = pair("a.example");
    let digest = SecretDigest(proxy_api::Digest::of(a.key.as_bytes()).to_string().into());
    let response = fixture.commit([certificate("a", &a.chain, digest)]).await;
    assert_eq!(response.not_live[0].code, codes::KEY_MISSING);
    serve(&mut fixture, &backend, "a.example", terminate(&["a"])).await;
    let maintaining = tokio::spawn(std::sync::Arc::clone(&fixture.worker.loader).maintain());
    fixture.write_key(&a.key);
    until(|| fixture.not_live().is_empty()).await;
    maintaining.abort();
    assert!(served(&Tls::default().connect(fixture.https, Some("a.example")).await.unwrap()) == a.der);
}

#[tokio::test]
async fn a_host_with_client_authentication_is_never_reached_without_it() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    let auth = ClientAuth {
        ca_bundle: SecretDigest("a".repeat(64).into()),
        verify: Default::default(),
        depth: None,
        subject: None,
        fail_handshake: false,
    };
    let strict = HostTls::Terminate { certificates: vec![], fallback: UnknownName::Default, client_auth: Some(auth) };
    serve(&mut fixture, &backend, "open.example", terminate(&[])).await;
    serve(&mut fixture, &backend, "strict.example", Some(strict.clone())).await;
    assert_eq!(fixture.not_live()[0].code, codes::KEY_MISSING);
    Tls::default().connect(fixture.https, Some("strict.example")).await.unwrap_err();
    let mut open = Tls::default().connect(fixture.https, Some("open.example")).await.unwrap();
    assert_eq!(send(&mut open, "GET / HTTP/1.1\r\nHost: open.example\r\n\r\n").await.status, 200);
    // The policy of the host changes under an open connection.
    fixture.commit([host(fixture.https, "open.example", Some(strict))]).await;
    let reply = send(&mut open, "GET / HTTP/1.1\r\nHost: open.example\r\n\r\n").await;
    assert_eq!((reply.status, reply.header("connection")), (421, Some("close")));
    assert_eq!(backend.requests(), 1);
}

#[test]
fn a_ca_bundle_is_parsed_once_for_as_long_as_it_is_used() {
    let pem = pair("ca.test").chain.into_bytes();
    let digest = SecretDigest(proxy_api::Digest::of(&pem).to_string().into());
    let load = |keys: &Keys| CaBundle::load(&digest, keys, &rustls::crypto::aws_lc_rs::default_provider());
    let first = load(&Keys::Memory([(digest.clone(), pem.into())].into())).unwrap();
    let no_keys = Keys::Memory(Default::default());
    assert!(std::sync::Arc::ptr_eq(&first, &load(&no_keys).unwrap()));
    drop(first);
    assert_eq!(load(&no_keys).unwrap_err().code, codes::KEY_MISSING);
}
