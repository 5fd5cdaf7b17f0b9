//! Tests client certificate verification, its upstream headers, and attempts to bypass it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use config::{Action, HostTls, RouteAction, UnknownName, UpstreamProtocol};
use proxy_api::admin::codes;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, HandshakeKind};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use crate::backend::{read_head, scripted};
use crate::client::{H2, Reply, Tls, connect_tls, send, until, within};
use crate::fixture::{
    Fixture, act, certificate_name, forward_to, host, policy, policy_name, pool, pool_name, terminate,
};
use crate::listener_options::to_echo;
use crate::overload::MEMORY;

/// A certificate and its key. Its name is its serial number too.
pub(crate) struct TestCert {
    certificate: rcgen::Certificate,
    signer: Issuer<'static, KeyPair>,
}

fn generate(name: &str, by: Option<&TestCert>, change: impl FnOnce(&mut CertificateParams)) -> TestCert {
    let (mut params, key) =
        (CertificateParams::default(), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(name.as_bytes().to_vec().into());
    change(&mut params);
    let certificate = by.map_or_else(|| params.self_signed(&key), |by| params.signed_by(&key, &by.signer)).unwrap();
    TestCert { certificate, signer: Issuer::new(params, key) }
}

pub(crate) fn ca(name: &str, by: Option<&TestCert>) -> TestCert {
    generate(name, by, |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained))
}

fn expire(params: &mut CertificateParams) {
    params.not_after = date_time_ymd(2001, 1, 1);
}

impl TestCert {
    pub(crate) fn issue(&self, name: &str) -> TestCert {
        generate(name, Some(self), |_| {})
    }

    fn der(&self) -> CertificateDer<'static> {
        self.certificate.der().clone()
    }

    pub(crate) fn pem(&self) -> String {
        self.certificate.pem()
    }

    /// Returns this certificate and a CRL that revokes `name` and expires in `year`.
    fn revoking(&self, name: &str, year: i32) -> String {
        let (serial_number, revocation_time) = (name.as_bytes().to_vec().into(), date_time_ymd(2000, 1, 1));
        let list = rcgen::CertificateRevocationListParams {
            this_update: revocation_time,
            next_update: date_time_ymd(year, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![rcgen::RevokedCertParams {
                serial_number,
                revocation_time,
                reason_code: None,
                invalidity_date: None,
            }],
            key_identifier_method: rcgen::KeyIdMethod::Sha256,
        };
        self.pem() + &list.signed_by(&self.signer).unwrap().pem().unwrap()
    }
}

/// Returns a client that presents `chain` and signs with the key of `owner`.
fn signing(tls: &Tls, chain: Vec<CertificateDer<'static>>, owner: &TestCert) -> ClientConfig {
    let key =
        rustls::crypto::aws_lc_rs::sign::any_supported_type(&owner.signer.key().serialize_der().try_into().unwrap());
    let mut config = tls.config();
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key.unwrap())));
    config
}

pub(crate) fn presenting(tls: &Tls, chain: &[&TestCert]) -> ClientConfig {
    chain.first().map_or_else(|| tls.config(), |leaf| signing(tls, chain.iter().map(|one| one.der()).collect(), leaf))
}

fn each_version() -> impl Iterator<Item = Tls> {
    rustls::ALL_VERSIONS.chunks(1).map(|versions| Tls { versions, ..Tls::default() })
}

pub(crate) fn mutual_tls(
    fixture: &Fixture,
    ca_bundle: &str,
    mut rules: Value,
    certificates: &[&str],
) -> Option<HostTls> {
    rules["caBundle"] = json!(fixture.write_key(ca_bundle));
    let certificates = certificates.iter().map(|name| certificate_name(name)).collect();
    Some(HostTls::Terminate {
        certificates,
        fallback: UnknownName::Default,
        client_auth: serde_json::from_value(rules).unwrap(),
    })
}

async fn protect(fixture: &mut Fixture, domain: &str, ca_bundle: &str, rules: Value) {
    let mut passing = forward_to("echo");
    passing.options.pass_client_certificate = true;
    let routes = vec![("/", to_echo()), ("/pass", act(Action::Forward(passing)))];
    fixture.echo_on_both(domain, mutual_tls(fixture, ca_bundle, rules, &[]), routes).await;
    assert_eq!(fixture.not_live(), []);
}

async fn open(fixture: &Fixture, client: &ClientConfig) -> TlsStream<TcpStream> {
    connect_tls(client.clone(), fixture.https, Some("a.example")).await.unwrap()
}

async fn get(stream: &mut TlsStream<TcpStream>, host: &str, target: &str) -> Reply {
    let forged = "Ssl-Client-Verify: SUCCESS\r\nSsl-Client-Subject-Dn: CN=admin\r\nConnection: ssl-client-verify";
    send(stream, &format!("GET {target} HTTP/1.1\r\nHost: {host}\r\n{forged}\r\n\r\n")).await
}

/// Returns the `ssl-client-verify` header, or the status if the request is rejected.
async fn outcome(fixture: &Fixture, tls: &Tls, chain: &[&TestCert]) -> String {
    let reply = get(&mut open(fixture, &presenting(tls, chain)).await, "a.example", "/").await;
    if reply.status == 200 { reply.upstream_header("ssl-client-verify").concat() } else { reply.status.to_string() }
}

#[tokio::test]
async fn each_verify_mode_admits_the_expected_clients() {
    let (mut fixture, root) = (Fixture::new().await, ca("root", None));
    let (admin, untrusted) = (root.issue("admin"), ca("other", None).issue("admin"));
    let sly =
        generate("user", Some(&root), |params| params.distinguished_name.push(DnType::OrganizationName, "x,CN=admin"));
    for (rules, expected) in [
        (json!({}), ["400", "SUCCESS", "SUCCESS", "400"]),
        (json!({"verify": "optional"}), ["NONE", "SUCCESS", "SUCCESS", "400"]),
        (json!({"verify": "reportOnly"}), ["NONE", "SUCCESS", "SUCCESS", "FAILED:certificate issuer is unknown"]),
        (json!({"subject": "CN=admin(,|$)"}), ["400", "SUCCESS", "403", "400"]),
        (json!({"subject": "CN=admin", "verify": "optional"}), ["403", "SUCCESS", "403", "400"]),
    ] {
        protect(&mut fixture, "a.example", &root.pem(), rules.clone()).await;
        for tls in each_version() {
            let mut got = Vec::new();
            for chain in [&[][..], &[&admin], &[&sly], &[&untrusted]] {
                got.push(outcome(&fixture, &tls, chain).await);
            }
            assert_eq!(got, expected, "{rules} {:?}", tls.versions);
        }
    }
}

#[tokio::test]
async fn a_chain_must_be_short_current_and_not_revoked() {
    let (mut fixture, root) = (Fixture::new().await, ca("root", None));
    let upper = ca("upper", Some(&root));
    let lower = ca("lower", Some(&upper));
    let (near, middle, far) = (root.issue("near"), upper.issue("middle"), lower.issue("far"));
    let (old, old_root) = (generate("old", Some(&root), expire), generate("old root", None, expire));
    let (orphan, of_leaf, forged) = (old_root.issue("x"), near.issue("x"), ca("root", None).issue("x"));
    let server = generate("x", Some(&root), |params| {
        params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth]
    });
    for (story, ca_bundle, depth, chain, expected) in [
        ("more than is needed, in any order", root.pem(), None, vec![&middle, &root, &lower, &upper], "SUCCESS"),
        ("two between", root.pem(), None, vec![&far, &lower, &upper], "chain too long"),
        ("two between, allowed", root.pem(), Some(2), vec![&far, &lower, &upper], "SUCCESS"),
        ("the file has what is between", root.pem() + &upper.pem(), None, vec![&middle], "SUCCESS"),
        ("the file has no root", upper.pem(), None, vec![&middle], "SUCCESS"),
        ("the client brings its own root", upper.pem(), None, vec![&near, &root], "FAILED"),
        ("only the name of the root", root.pem(), None, vec![&forged], "FAILED"),
        ("issued by a client", root.pem(), None, vec![&of_leaf, &near], "FAILED"),
        ("that of a server", root.pem(), None, vec![&server], "not valid for client"),
        ("expired", root.pem(), None, vec![&old], "certificate has expired"),
        ("the root expired", old_root.pem(), None, vec![&orphan], "not valid now"),
        ("another is revoked", root.revoking("x", 3000), None, vec![&near], "SUCCESS"),
        ("revoked", root.revoking("near", 3000), None, vec![&near], "revoked"),
        ("its issuer is", root.revoking("upper", 3000) + &upper.revoking("x", 3000), None, vec![&middle], "revoked"),
        ("a list is missing", root.revoking("x", 3000), None, vec![&middle, &upper], "has no revocation list"),
        ("the list is old", root.revoking("x", 2001), None, vec![&near], "list has expired"),
    ] {
        protect(&mut fixture, "a.example", &ca_bundle, json!({"verify": "reportOnly", "depth": depth})).await;
        let got = outcome(&fixture, &Tls::default(), &chain).await;
        assert!(got.contains(expected), "{story}: {got}");
    }
}

#[tokio::test]
async fn a_root_that_is_not_a_ca_cannot_issue_certificates() {
    let mut fixture = Fixture::new().await;
    let pinned = generate("pinned", None, |params| params.is_ca = IsCa::ExplicitNoCa);
    let plain = generate("plain", None, |_| {});
    let for_signatures = generate("for signatures", None, |params| {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![rcgen::KeyUsagePurpose::DigitalSignature];
    });
    for root in [&pinned, &plain, &for_signatures] {
        protect(&mut fixture, "a.example", &root.pem(), json!({"verify": "reportOnly"})).await;
        assert_eq!(outcome(&fixture, &Tls::default(), &[root]).await, "SUCCESS");
        let forged = outcome(&fixture, &Tls::default(), &[&root.issue("admin")]).await;
        assert!(forged.starts_with("FAILED"), "{forged}");
    }
}

#[tokio::test]
async fn a_certificate_without_its_key_fails_the_handshake() {
    let (mut fixture, root) = (Fixture::new().await, ca("root", None));
    protect(&mut fixture, "a.example", &(root.pem() + &from_openssl("ca.crt")), json!({"verify": "reportOnly"})).await;
    let version_1 = CertificateDer::from_pem_slice(from_openssl("v1.crt").as_bytes()).unwrap();
    let stolen = [root.issue("admin").der(), root.der(), version_1];
    for (tls, stolen) in stolen.iter().flat_map(|stolen| each_version().map(move |tls| (tls, stolen))) {
        let thief = signing(&tls, vec![stolen.clone()], &root.issue("thief"));
        let mutual_tls = async {
            let mut stream = connect_tls(thief, fixture.https, Some("a.example")).await?;
            stream.write_all(b"GET / HTTP/1.1\r\nHost: a.example\r\n\r\n").await?;
            stream.read_u8().await
        };
        assert!(within(mutual_tls).await.is_err(), "a client without the key was served in {:?}", tls.versions);
    }
}

/// Reads a file that `openssl/generate.sh` made.
fn from_openssl(file: &str) -> String {
    std::fs::read_to_string(format!("{}/tests/it/openssl/{file}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

#[tokio::test]
async fn version_1_and_ca_certificates_are_accepted_only_with_direct_trust() {
    const NOT_DIRECT: &str = "FAILED:certificate is X.509 version 1 and not issued directly";
    const NOT_A_ROOT: &str = "FAILED:certificate has CA:TRUE and is not a root";
    const NOT_FOR_CLIENTS: &str = "FAILED:certificate is not valid for client authentication";
    const HAS_CRL: &str = "FAILED:with a revocation list";
    let mut fixture = Fixture::new().await;
    let key = PrivateKeyDer::from_pem_slice(from_openssl("client.key").as_bytes()).unwrap();
    let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).unwrap();
    let pem = |name: &str| match name {
        "crl" => ca("other", None).revoking("x", 3000),
        _ => from_openssl(&format!("{name}.crt")),
    };
    for (leaf, ca_bundle, expected) in [
        ("v1", "ca", "SUCCESS"),
        ("v1", "intermediate impostor self-signed ca", "SUCCESS"),
        ("v1", "impostor", NOT_DIRECT),
        ("v1-sha1", "ca", NOT_DIRECT),
        ("v1-constrained", "constrained", NOT_DIRECT),
        ("v1-of-leaf", "not-a-ca", NOT_DIRECT),
        ("v1-of-intermediate", "ca intermediate", NOT_DIRECT),
        ("v1-expired", "ca", "FAILED:certificate has expired"),
        ("v1", "ca crl", HAS_CRL),
        ("self-signed", "ca self-signed", "SUCCESS"),
        ("self-signed", "ca for-servers", NOT_A_ROOT),
        ("intermediate", "ca intermediate", NOT_A_ROOT),
        ("for-servers", "for-servers", NOT_FOR_CLIENTS),
        ("for-signing", "for-signing", NOT_FOR_CLIENTS),
        ("self-signed", "self-signed crl", HAS_CRL),
    ] {
        let bundle: String = ca_bundle.split(' ').map(pem).collect();
        protect(&mut fixture, "a.example", &bundle, json!({"verify": "reportOnly"})).await;
        let chain = vec![CertificateDer::from_pem_slice(pem(leaf).as_bytes()).unwrap()];
        for tls in each_version() {
            let (mut client, certified) = (tls.config(), CertifiedKey::new(chain.clone(), Arc::clone(&key)));
            client.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(certified));
            let reply = get(&mut open(&fixture, &client).await, "a.example", "/").await;
            let reported = reply.upstream_header("ssl-client-verify").concat();
            assert!(reported.starts_with(expected), "{leaf} with {ca_bundle} in {:?}: {reported}", tls.versions);
        }
    }
}

#[tokio::test]
async fn a_downgraded_or_expired_certificate_gets_no_direct_trust() {
    let (mut fixture, root) = (Fixture::new().await, ca("root", None));
    let expired = generate("expired", None, |params| {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        expire(params);
    });
    protect(&mut fixture, "a.example", &(root.pem() + &expired.pem()), json!({})).await;
    assert_eq!(outcome(&fixture, &Tls::default(), &[&expired]).await, "400");
    let user = root.issue("user");
    let mut der = user.der().to_vec();
    // The first field is the version, counted from 0 (RFC 5280 section 4.1).
    let field = der.windows(5).position(|bytes| bytes == [0xa0, 3, 2, 1, 2]).unwrap();
    der[field + 4] = 0;
    let mut stream = open(&fixture, &signing(&Tls::default(), vec![der.into()], &user)).await;
    assert_eq!(get(&mut stream, "a.example", "/").await.status, 400);
}

#[tokio::test]
async fn backends_receive_client_certificate_headers() {
    let (mut fixture, root) = (Fixture::new().await, ca("root", None));
    let user = root.issue("user");
    protect(&mut fixture, "a.example", &root.pem(), json!({"verify": "optional"})).await;
    let reported = |reply: Reply| {
        ["subject-dn", "issuer-dn", "cert"].map(|name| reply.upstream_header(&format!("ssl-client-{name}")).concat())
    };
    let mut stream = open(&fixture, &presenting(&Tls::default(), &[&user])).await;
    assert_eq!(reported(get(&mut stream, "a.example", "/").await), ["CN=user", "CN=root", ""]);
    let [.., pem] = reported(get(&mut stream, "a.example", "/pass").await);
    assert_eq!(percent_encoding::percent_decode_str(&pem).decode_utf8().unwrap(), user.pem());
    assert!(!pem.contains(['+', ' ']), "{pem}");
    let mut stream = open(&fixture, &Tls::default().config()).await;
    assert_eq!(reported(get(&mut stream, "a.example", "/pass").await), ["", "", ""]);
}

#[tokio::test]
async fn clients_with_different_certificates_share_no_cached_authentication() {
    let (mut fixture, root) = (Fixture::new().await, ca("root", None));
    let (service, calls) = scripted(|_, mut stream: TcpStream| async move {
        read_head(&mut stream).await;
        stream.write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n").await.unwrap();
    })
    .await;
    fixture.members("auth", &[&service]);
    let cache = json!({"key": ["path"], "lifetimesMs": [[200, 3_600_000]]});
    let login = json!({"external": {"pool": pool_name("auth"), "target": [{"text": "/"}], "cache": cache}});
    fixture.commit([pool("auth", UpstreamProtocol::Http1), policy("login", &login)]).await;
    let route = RouteAction { policies: vec![policy_name("login")], ..to_echo() };
    let tls = mutual_tls(&fixture, &root.pem(), json!({"verify": "optional"}), &[]);
    fixture.echo_on_both("a.example", tls, vec![("/", route)]).await;

    // The second certificate has the subject of the first.
    let (first, second) = (root.issue("user"), root.issue("user"));
    let tls = Tls::default();
    let clients = [presenting(&tls, &[&first]), presenting(&tls, &[&second]), tls.config()];
    for (client, expected_calls) in clients.iter().zip(1..) {
        for _ in 0..2 {
            assert_eq!(get(&mut open(&fixture, client).await, "a.example", "/").await.status, 200);
        }
        assert_eq!(calls.load(Ordering::SeqCst), expected_calls);
    }
}

#[tokio::test]
async fn sni_cannot_bypass_client_authentication() {
    let (mut fixture, root) = (Fixture::new().await, ca("root", None));
    protect(&mut fixture, "a.example", &root.pem(), json!({})).await;
    protect(&mut fixture, "twin.example", &root.pem(), json!({})).await;
    protect(&mut fixture, "lax.example", &root.pem(), json!({"verify": "optional"})).await;
    protect(&mut fixture, "other.example", &ca("other", None).pem(), json!({})).await;
    fixture.echo_on_both("*.example", terminate(&[]), vec![("/", to_echo())]).await;
    let client = presenting(&Tls::default(), &[&root.issue("user")]);
    for (name, to_protected, to_open) in [
        (Some("a.example"), 200, 421),
        (Some("A.Example"), 200, 421),
        (Some("twin.example"), 200, 421),
        (Some("lax.example"), 421, 421),
        (Some("other.example"), 421, 421),
        (Some("open.example"), 421, 200),
        (Some("unknown.test"), 421, 200),
        (None, 421, 200),
    ] {
        for (host, target, expected) in [
            ("a.example", "/", to_protected),
            ("A.EXAMPLE.:443", "/", to_protected),
            ("a.example:", "/", to_protected),
            ("a.example", "https://a.example/", to_protected),
            ("a.example:x", "/", 400),
            ("open.example", "https://a.example/", 400),
            ("open.example", "/", to_open),
        ] {
            let reply = get(&mut connect_tls(client.clone(), fixture.https, name).await.unwrap(), host, target).await;
            let closed = reply.header("connection") == Some("close");
            assert_eq!((reply.status, closed), (expected, expected != 200), "{name:?} {host} {target}");
        }
    }
}

#[tokio::test]
async fn a_coalesced_request_is_misdirected_and_its_connection_ends() {
    let (mut fixture, root) = (Fixture::new().await, ca("root", None));
    protect(&mut fixture, "strict.example", &root.pem(), json!({})).await;
    fixture.echo_on_both("*.example", terminate(&[]), vec![("/", to_echo())]).await;
    let mut h2 = H2::over(open(&fixture, &Tls { alpn: &["h2"], ..Tls::default() }.config()).await).await;
    assert_eq!(h2.get("https://b.example/").await.status, 200);
    assert_eq!(h2.get("https://strict.example/").await.status, 421);
    until(|| h2.is_closed()).await;
}

#[tokio::test]
async fn open_connections_are_verified_again_when_the_settings_change() {
    let (mut fixture, root) = (Fixture::new().await, ca("root", None));
    protect(&mut fixture, "a.example", &root.pem(), json!({})).await;
    let client = presenting(&Tls { alpn: &["h2"], ..Tls::default() }, &[&root.issue("user")]);
    let mut h2 = H2::over(open(&fixture, &client).await).await;
    assert_eq!(h2.get("https://a.example/").await.status, 200);
    fixture.commit([host(fixture.https, "a.example", None)]).await;
    protect(&mut fixture, "a.example", &root.pem(), json!({})).await;
    fixture.listen_with(json!({"hsts": "max-age=1"})).await;
    assert_eq!(h2.get("https://a.example/").await.status, 200, "a rebuild leaves the settings equal");
    protect(&mut fixture, "a.example", &(root.pem() + &ca("next", None).pem()), json!({})).await;
    assert_eq!(h2.get("https://a.example/").await.status, 200, "the certificate is still valid");
    protect(&mut fixture, "a.example", &ca("next", None).pem(), json!({"verify": "reportOnly"})).await;
    let reported = h2.get("https://a.example/").await.upstream_header("ssl-client-verify");
    assert_eq!(reported, ["FAILED:certificate issuer is unknown"]);
    protect(&mut fixture, "a.example", &root.revoking("user", 3000), json!({})).await;
    assert_eq!(h2.get("https://a.example/").await.status, 421);
    until(|| h2.is_closed()).await;
    assert_eq!(H2::over(open(&fixture, &client).await).await.get("https://a.example/").await.status, 400);
}

#[tokio::test]
async fn client_authentication_disables_resumption() {
    let (mut fixture, root) = (Fixture::new().await, ca("root", None));
    for tls in each_version() {
        let client = presenting(&tls, &[&root.issue("user")]);
        let resumed = async |fixture: &Fixture| {
            let mut stream = open(fixture, &client).await;
            assert_eq!(get(&mut stream, "a.example", "/").await.status, 200);
            stream.get_ref().1.handshake_kind() == Some(HandshakeKind::Resumed)
        };
        fixture.echo_on_both("a.example", terminate(&[]), vec![("/", to_echo())]).await;
        assert_eq!([resumed(&fixture).await, resumed(&fixture).await], [false, true], "{:?}", tls.versions);
        protect(&mut fixture, "a.example", &root.pem(), json!({})).await;
        assert_eq!([resumed(&fixture).await, resumed(&fixture).await], [false, false], "{:?}", tls.versions);
    }
}

#[tokio::test]
async fn an_invalid_ca_bundle_or_certificate_rejects_handshakes() {
    let (mut fixture, root) = (Fixture::new().await, ca("root", None));
    let broken_list = root.pem() + "-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n";
    for (ca_bundle, certificates, code) in [
        ("nothing", &[][..], codes::INVALID),
        (&broken_list, &[], codes::INVALID),
        (&root.pem(), &["gone"], codes::MISSING),
    ] {
        let response = fixture
            .commit([host(fixture.https, "a.example", mutual_tls(&fixture, ca_bundle, json!({}), certificates))])
            .await;
        assert_eq!(response.not_live[0].code, code);
        Tls::default().connect(fixture.https, Some("a.example")).await.unwrap_err();
    }
}

#[tokio::test]
async fn fail_handshake_rejects_clients_before_any_request_and_never_resumes() {
    let (mut fixture, root) = (Fixture::new().await, ca("root", None));
    let (good, expired) = (root.issue("good"), generate("old", Some(&root), expire));
    let untrusted = ca("other", None).issue("good");
    for (verify, expected) in
        [("required", [true, false, false, false]), ("optional", [true, true, false, false]), ("reportOnly", [true; 4])]
    {
        protect(&mut fixture, "a.example", &root.pem(), json!({"verify": verify, "failHandshake": true})).await;
        for tls in each_version() {
            for (chain, is_served) in [&[&good][..], &[], &[&untrusted], &[&expired]].into_iter().zip(expected) {
                let client = presenting(&tls, chain);
                for _ in 0..2 {
                    // With TLS 1.3, the client sees the alert only when it reads.
                    let exchange = async {
                        let mut stream = connect_tls(client.clone(), fixture.https, Some("a.example")).await?;
                        assert_eq!(stream.get_ref().1.handshake_kind(), Some(HandshakeKind::Full));
                        stream.write_all(b"GET / HTTP/1.1\r\nHost: a.example\r\n\r\n").await?;
                        let mut status = [0; 12];
                        stream.read_exact(&mut status).await.map(|_| status)
                    };
                    assert_eq!(within(exchange).await.ok(), is_served.then_some(*b"HTTP/1.1 200"), "{verify}");
                }
            }
        }
    }
}

#[tokio::test]
async fn a_connection_that_was_not_asked_for_a_certificate_needs_a_new_handshake() {
    let (mut fixture, root) = (Fixture::new().await, ca("root", None));
    for verify in ["required", "optional", "reportOnly"] {
        fixture.echo_on_both("a.example", terminate(&[]), vec![("/", to_echo())]).await;
        let mut stream = open(&fixture, &presenting(&Tls::default(), &[&root.issue("user")])).await;
        assert_eq!(get(&mut stream, "a.example", "/").await.status, 200);
        protect(&mut fixture, "a.example", &root.pem(), json!({"verify": verify})).await;
        assert_eq!(get(&mut stream, "a.example", "/").await.status, 421, "{verify}");
    }
}

#[tokio::test]
async fn variables_have_the_fields_of_a_certificate_only_if_it_is_verified() {
    let (mut fixture, root) = (Fixture::new().await, ca("root", None));
    let add_names = |params: &mut CertificateParams| {
        let uri = |text: &str| rcgen::SanType::URI(text.try_into().unwrap());
        let dns = rcgen::SanType::DnsName("a.test".try_into().unwrap());
        params.subject_alt_names = vec![uri("spiffe://a/b"), uri("spiffe://a/c,spiffe://a/admin"), dns];
    };
    let (user, untrusted) = (generate("user", Some(&root), add_names), generate("user", None, add_names));
    let fields = ["verify", "subject", "issuer", "serial", "dnsNames", "uris", "fingerprint", "pem"];
    let headers = fields.map(|field| format!("x-{}", field.to_lowercase()));
    let templates = headers.iter().zip(fields).map(|(name, field)| json!([name, [{"certificate": field}]]));
    let mut forward = forward_to("echo");
    forward.options.computed_headers = serde_json::from_value(templates.collect()).unwrap();
    let tls = mutual_tls(&fixture, &root.pem(), json!({"verify": "reportOnly"}), &[]);
    fixture.echo_on_both("a.example", tls, vec![("/", act(Action::Forward(forward)))]).await;
    let forged: String = headers.iter().flat_map(|name| [name, ": forged\r\n"]).collect();
    let request = format!("GET / HTTP/1.1\r\nHost: a.example\r\n{forged}\r\n");
    let seen = async |chain: &[&TestCert]| {
        let reply = send(&mut open(&fixture, &presenting(&Tls::default(), chain)).await, &request).await;
        headers.clone().map(|name| reply.upstream_header(&name).concat())
    };

    let [names @ .., fingerprint, pem] = seen(&[&user]).await;
    assert_eq!(names, ["SUCCESS", "CN=user", "CN=root", "75736572", "a.test", "spiffe://a/b"]);
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA1_FOR_LEGACY_USE_ONLY, &user.der());
    assert_eq!(format!("SHA1:{fingerprint}"), format!("{digest:?}"));
    assert_eq!(percent_encoding::percent_decode_str(&pem).decode_utf8().unwrap(), user.pem());
    for (chain, result) in [(&[][..], "NONE"), (&[&untrusted], "FAILED:certificate issuer is unknown")] {
        assert_eq!(seen(chain).await.concat(), result);
    }
}

#[tokio::test]
async fn the_chain_that_a_client_presents_is_charged_while_it_is_connected() {
    let (mut fixture, root) = (Fixture::new().await, ca("root", None));
    protect(&mut fixture, "a.example", &root.pem(), json!({})).await;
    let leaf = root.issue("leaf");
    let chain = [vec![leaf.der()], vec![root.der(); 100]].concat();
    let bytes: usize = chain.iter().map(|one| one.len()).sum();

    for tls in each_version() {
        let mut stream =
            connect_tls(signing(&tls, chain.clone(), &leaf), fixture.https, Some("a.example")).await.unwrap();
        send(&mut stream, "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n").await;
        let connected = fixture.metric(MEMORY);
        drop(stream);
        until(|| fixture.metric(MEMORY) + 3 * bytes as u64 <= connected).await;
    }
}
