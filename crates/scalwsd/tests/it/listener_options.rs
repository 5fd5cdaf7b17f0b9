//! Tests listener options: trusted proxies, headers, TLS versions and the PROXY protocol.

use config::{Action, HostTls, Kind, ListenerName, ResourceId, RouteAction, ToHttps, UnknownName, UpstreamProtocol};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

use crate::backend::{Backend, responding};
use crate::client::{self, Reply, Tls, connect, send};
use crate::fixture::{Fixture, act, forward_to, fragment, host, pool, raw, terminate};

impl Fixture {
    /// Sets these options on both listeners.
    pub(crate) async fn listen_with(&mut self, options: Value) {
        let listeners = [(self.http, "http"), (self.https, "tls")].map(|(port, protocol)| {
            let id = ResourceId { kind: Kind::Listener, name: ListenerName::tcp(port).to_name() };
            raw(id, None, &json!({"protocol": protocol, "options": options}).to_string())
        });
        self.commit(listeners).await;
    }

    /// A host on both listeners, whose routes may be [`to_echo`].
    pub(crate) async fn echo_on_both(&mut self, domain: &str, tls: Option<HostTls>, routes: Vec<(&str, RouteAction)>) {
        self.members("echo", &[&Backend::start("echo").await.address]);
        let edits = [
            pool("echo", UpstreamProtocol::H2),
            host(self.http, domain, None),
            host(self.https, domain, tls),
            fragment(&[self.http, self.https], domain, routes),
        ];
        self.commit(edits).await;
    }
}

pub(crate) fn to_echo() -> RouteAction {
    act(Action::Forward(forward_to("echo")))
}

/// Sends a plain GET for `a.example` with extra header lines.
pub(crate) async fn fetch(fixture: &Fixture, path: &str, lines: &str) -> Reply {
    send(&mut connect(fixture.http).await, &format!("GET {path} HTTP/1.1\r\nHost: a.example\r\n{lines}\r\n")).await
}

async fn fixture(options: Value) -> Fixture {
    let mut fixture = Fixture::new().await;
    let secure = RouteAction { to_https: Some(ToHttps { status: 308, port: 443, trim_slash: false }), ..to_echo() };
    let response_headers = json!({"set": [["x-who", "route"], ["strict-transport-security", "max-age=1"]]});
    let own = RouteAction { response_headers: serde_json::from_value(response_headers).unwrap(), ..to_echo() };
    let moved = act(serde_json::from_value(json!({"redirect": {"status": 302, "path": {"full": "/app"}}})).unwrap());
    let strict = RouteAction { tls_only: true, ..to_echo() };
    let routes = vec![("/", to_echo()), ("/secure", secure), ("/own", own), ("/moved", moved), ("/strict", strict)];
    fixture.echo_on_both("a.example", terminate(&[]), routes).await;
    fixture.listen_with(options).await;
    fixture
}

/// Returns the forwarding headers that the backend received.
fn reported(reply: &Reply) -> String {
    let forwarded = ["for", "proto", "host", "port", "prefix"].map(|name| format!("x-forwarded-{name}"));
    let others = ["x-real-ip", "x-original-forwarded-for", "x-original-forwarded-host"].map(str::to_owned);
    forwarded.iter().chain(&others).map(|name| reply.upstream_header(name).join("&")).collect::<Vec<_>>().join("|")
}

const CLAIMS: &str = "X-Forwarded-For: 6.6.6.6\r\nX-Forwarded-For: 1.1.1.1\r\nX-Forwarded-Proto: https\r\n\
    X-Forwarded-Host: b.example\r\nX-Forwarded-Prefix: /p\r\n";
const PLAIN: &str = "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n";

#[tokio::test]
async fn forwarded_headers_count_only_from_trusted_peers() {
    for (forwarded, https, expected) in [
        (json!(null), false, "127.0.0.1|http|a.example|80||127.0.0.1||"),
        (json!({"trusted": ["10.0.0.0/8"], "append": true}), false, "127.0.0.1|http|a.example|80||127.0.0.1||"),
        (json!({"trusted": ["127.0.0.1"]}), true, "1.1.1.1|https|b.example|443|/p|1.1.1.1|6.6.6.6, 1.1.1.1|b.example"),
        (
            json!({"trusted": ["127.0.0.1"], "addressOnly": true, "append": true}),
            false,
            "6.6.6.6, 1.1.1.1, 127.0.0.1|http|a.example|80||1.1.1.1|6.6.6.6, 1.1.1.1|",
        ),
    ] {
        let fixture = fixture(json!({"forwarded": forwarded, "publicPort": 80, "hsts": "max-age=9"})).await;
        let reply = fetch(&fixture, "/", CLAIMS).await;
        assert_eq!(reported(&reply), expected, "{forwarded}");
        assert_eq!(reply.echo()["authority"], "a.example", "the backend is asked for the host that was routed");
        assert_eq!(reply.header("strict-transport-security").is_some(), https, "{forwarded}");
        assert_eq!(fetch(&fixture, "/secure", CLAIMS).await.status, if https { 200 } else { 308 }, "{forwarded}");
        let location = if https { "https://a.example/app" } else { "http://a.example/app" };
        assert_eq!(fetch(&fixture, "/moved", CLAIMS).await.header("location"), Some(location), "{forwarded}");
        assert_eq!(
            fetch(&fixture, "/strict", CLAIMS).await.status,
            403,
            "no header stands in for a client certificate"
        );
    }
}

/// Returns a fixture whose HTTP listener is offloaded, and whose host has these `client_auth` settings there.
async fn offloaded(client_auth: Option<Value>) -> Fixture {
    let mut fixture = fixture(json!({})).await;
    let ca = rcgen::generate_simple_self_signed(["ca.example".to_owned()]).unwrap().cert.pem();
    let client_auth = client_auth.map(|mut settings| {
        settings["caBundle"] = json!(fixture.write_key(&ca));
        serde_json::from_value(settings).unwrap()
    });
    let tls = HostTls::Terminate { certificates: Vec::new(), fallback: UnknownName::Default, client_auth };

    let id = ResourceId { kind: Kind::Listener, name: ListenerName::tcp(fixture.http).to_name() };
    let body = json!({"protocol": "http", "options": {"tlsOffloaded": true, "publicPort": 443, "hsts": "max-age=9"}});
    let edits = [raw(id, None, &body.to_string()), host(fixture.http, "a.example", Some(tls))];
    assert_eq!(fixture.commit(edits).await.not_live, []);
    fixture
}

#[tokio::test]
async fn plain_http_on_an_offloaded_listener_counts_as_https() {
    let fixture = offloaded(None).await;
    let reply = fetch(&fixture, "/secure", "X-Forwarded-Proto: http\r\nX-Forwarded-For: 6.6.6.6\r\n").await;
    assert_eq!(reported(&reply), "127.0.0.1|https|a.example|443||127.0.0.1||");
    assert_eq!(reply.header("strict-transport-security"), Some("max-age=9"));
    assert_eq!(fetch(&fixture, "/moved", "").await.header("location"), Some("https://a.example/app"));
    assert_eq!(fetch(&fixture, "https://a.example/secure", "").await.status, 200);
    assert_eq!(fetch(&fixture, "http://a.example/secure", "").await.status, 400);
}

#[tokio::test]
async fn what_requires_a_client_certificate_is_closed_on_an_offloaded_listener() {
    let forged = "Ssl-Client-Verify: SUCCESS\r\n";
    assert_eq!(fetch(&offloaded(Some(json!({}))).await, "/strict", forged).await.status, 403);
    assert_eq!(fetch(&offloaded(Some(json!({"failHandshake": true}))).await, "/", forged).await.status, 421);

    let optional = fetch(&offloaded(Some(json!({"verify": "optional"}))).await, "/", forged).await;
    assert_eq!((optional.status, optional.upstream_header("ssl-client-verify")), (200, Vec::new()));
}

#[tokio::test]
async fn no_spelling_and_no_trailer_brings_a_forged_header_to_the_backend() {
    let own = ["X-Real-IP", "X-Scheme", "X-Original-Forwarded-For", "Ssl-Client-Verify", "SSL-CLIENT-CERT"];
    let of_proxies = ["X-Forwarded-For", "X-Forwarded-User", "Forwarded"];
    let lines = |names: &[&str], dashes: &[&str]| -> String {
        names.iter().flat_map(|name| dashes.iter().map(|dash| name.replace('-', dash) + ": forged\r\n")).collect()
    };
    let never = lines(&own, &["-", "_", ".", "~"]) + &lines(&of_proxies[..2], &["_", "."]);
    let all = never.clone() + &lines(&of_proxies, &["-"]);
    for (trusted, head, underscores) in
        [("10.0.0.1", &all, false), ("10.0.0.1", &all, true), ("127.0.0.1", &never, true)]
    {
        let fixture = fixture(json!({"forwarded": {"trusted": [trusted]}, "underscoresInHeaders": underscores})).await;
        let request = format!(
            "POST / HTTP/1.1\r\nHost: a.example\r\nTransfer-Encoding: chunked\r\nContent_Length: forged\r\n\
             my_own: 1\r\n{head}\r\n1\r\nx\r\n0\r\n{all}Checksum: 7\r\n\r\n"
        );
        let reply = send(&mut connect(fixture.http).await, &request).await;
        assert!(!reply.body.contains("forged"), "{}", reply.body);
        assert!(reply.body.contains("checksum"), "other trailers go through: {}", reply.body);
        assert_eq!(reply.upstream_header("my_own").len(), usize::from(underscores));
    }
}

#[tokio::test]
async fn listener_headers_apply_unless_a_route_overrides_them() {
    let changes = json!({"remove": ["x-backend"], "set": [["x-who", "listener"]]});
    let fixture = fixture(json!({"requestHeaders": changes, "responseHeaders": changes, "hsts": "max-age=9"})).await;
    assert_eq!(fetch(&fixture, "/", "X-Who: client\r\n").await.upstream_header("x-who"), ["listener"]);
    let mut stream = Tls::default().connect(fixture.https, Some("a.example")).await.unwrap();
    for (host, path, status, who, hsts) in [
        ("a.example", "/", 200, "listener", "max-age=9"),
        ("a.example", "/own", 200, "route", "max-age=1"),
        ("b.example", "/", 404, "listener", "max-age=9"),
        ("a.example:x", "/", 400, "listener", "max-age=9"),
    ] {
        let reply = send(&mut stream, &format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n")).await;
        let headers = ["x-who", "strict-transport-security", "x-backend"].map(|name| reply.header(name));
        assert_eq!((reply.status, headers), (status, [Some(who), Some(hsts), None]), "{host}{path}");
    }
}

#[tokio::test]
async fn a_change_of_the_listener_alone_changes_the_handshakes_of_its_hosts() {
    let mut fixture = fixture(json!({})).await;
    for (options, expected) in [
        (json!({"tlsVersions": "tls13"}), ["h2", "refused"]),
        (json!({"tlsVersions": "tls12", "http1Only": true}), ["refused", "http/1.1"]),
        (json!({}), ["h2", "h2"]),
    ] {
        fixture.listen_with(options.clone()).await;
        for (versions, expected) in rustls::ALL_VERSIONS.chunks(1).zip(expected) {
            let stream = Tls { versions, alpn: &["h2", "http/1.1"] }.connect(fixture.https, Some("a.example")).await;
            let spoken = stream.as_ref().map_or(&b"refused"[..], |stream| stream.get_ref().1.alpn_protocol().unwrap());
            assert_eq!(spoken, expected.as_bytes(), "{options} {versions:?}");
        }
    }
}

/// Returns a PROXY v2 header from 1.1.1.1 to port 81, with one TLV.
fn binary(command: u8, length: u16) -> Vec<u8> {
    let rest = [1, 1, 1, 1, 2, 2, 2, 2, 0, 9, 0, 81, 4, 0, 1, 0];
    [&b"\r\n\r\n\0\r\nQUIT\n"[..], &[0x20 | command, 0x11], &length.to_be_bytes(), &rest].concat()
}

#[tokio::test]
async fn fragmented_proxy_protocol_headers_are_parsed() {
    let fixture = fixture(json!({"proxyProtocol": ["127.0.0.1"], "publicPort": 80})).await;
    for (header, expected) in [
        (b"PROXY TCP4 1.1.1.1 2.2.2.2 9 81\r\n".to_vec(), "1.1.1.1|http|a.example|81|"),
        (b"PROXY TCP6 2001:db8::1 ::1 9 443\r\n".to_vec(), "2001:db8::1|https|a.example|443|"),
        (b"PROXY UNKNOWN\r\n".to_vec(), "127.0.0.1|http|a.example|80|"),
        (binary(1, 16), "1.1.1.1|http|a.example|81|"),
        (binary(0, 16), "127.0.0.1|http|a.example|80|"),
    ] {
        for size in [1, 1000] {
            let mut stream = connect(fixture.http).await;
            for piece in [&header, PLAIN.as_bytes()].concat().chunks(size) {
                stream.write_all(piece).await.unwrap();
                tokio::task::yield_now().await;
            }
            let reported = reported(&client::read_reply(&mut stream).await);
            assert!(reported.starts_with(expected), "{reported} is not {expected}");
        }
    }
}

#[tokio::test]
async fn the_proxy_protocol_is_required_from_listed_peers_only() {
    let mut fixture = fixture(json!({"proxyProtocol": ["127.0.0.1"]})).await;
    let long = format!("PROXY UNKNOWN {}\r\n", "x".repeat(200));
    let texts =
        ["", "PROXY TCP4 1.1.1 2.2.2.2 9 81\r\n", "PROXY UNKNOWN \rü\r\n", &long].map(|text| text.as_bytes().to_vec());
    for header in texts.into_iter().chain([binary(1, 4), binary(1, 5000), binary(7, 16)]) {
        assert_eq!(client::raw(fixture.http, &[&header, PLAIN.as_bytes()].concat()).await, "", "{header:?}");
    }
    fixture.listen_with(json!({"proxyProtocol": ["10.0.0.0/8"]})).await;
    let forged = format!("PROXY TCP4 1.1.1.1 2.2.2.2 9 81\r\n{PLAIN}");
    assert_eq!(send(&mut connect(fixture.http).await, &forged).await.status, 400);
    assert_eq!(fetch(&fixture, "/", "").await.status, 200);
}

#[tokio::test]
async fn a_cdn_behind_the_proxy_protocol_reports_the_client_and_nobody_else_does() {
    let forwarded = json!({"trusted": ["198.51.100.0/24"], "header": "cf-connecting-ip"});
    let fixture = fixture(json!({"proxyProtocol": ["127.0.0.1"], "forwarded": forwarded})).await;
    for (peer, client) in [("198.51.100.7", "1.1.1.1"), ("6.6.6.6", "6.6.6.6")] {
        let request = format!(
            "PROXY TCP4 {peer} 2.2.2.2 9 80\r\nGET / HTTP/1.1\r\nHost: a.example\r\nCF-Connecting-IP: 1.1.1.1\r\n\r\n"
        );
        assert_eq!(send(&mut connect(fixture.http).await, &request).await.upstream_header("x-real-ip"), [client]);
    }
}

#[tokio::test]
async fn listener_headers_have_variables_and_an_empty_value_removes_the_clients() {
    let computed = json!([["x-where", ["host", "path"]], ["x-session", [{"cookie": "id"}]]]);
    let fixture = fixture(json!({"computedRequestHeaders": computed, "computedResponseHeaders": computed})).await;
    let reply = fetch(&fixture, "/a/../b", "X-Where: forged\r\nX-Session: forged\r\n").await;
    assert_eq!(reply.upstream_header("x-where"), ["a.example/b"]);
    assert!(!reply.body.contains("forged"), "{}", reply.body);
    assert_eq!([reply.header("x-where"), reply.header("x-session")], [Some("a.example/b"), None]);
    let unrouted = client::get(fixture.http, "b.example", "/c").await;
    assert_eq!((unrouted.status, unrouted.header("x-where")), (404, Some("b.example/c")));
}

#[tokio::test]
async fn a_backend_neither_names_its_software_nor_weakens_hsts() {
    let head = "Server: old/1\r\nServer: old/2\r\nStrict-Transport-Security: max-age=0\r\nContent-Length: 0";
    let backend = responding(format!("HTTP/1.1 200 OK\r\nConnection: close\r\n{head}\r\n\r\n")).await;
    let mut fixture = Fixture::new().await;
    fixture.serve("a.example", &[&backend], |_| {}).await;
    for (mut options, expected) in [
        (json!({"hsts": "max-age=9"}), "scalws|max-age=9"),
        (json!({}), "scalws|max-age=0"),
        (json!({"hsts": "max-age=9", "responseHeaders": {"remove": ["server"]}}), "|max-age=9"),
    ] {
        options["forwarded"] = json!({"trusted": ["127.0.0.1"]});
        fixture.listen_with(options).await;
        let reply = fetch(&fixture, "/", "X-Forwarded-Proto: https\r\n").await;
        let values =
            |name| reply.headers.iter().filter(|(it, _)| it == name).map(|(_, value)| &**value).collect::<String>();
        assert_eq!(["server", "strict-transport-security"].map(values).join("|"), expected);
    }
}
