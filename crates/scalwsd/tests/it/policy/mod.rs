//! Provides a host protected by a policy, and clients on different loopback addresses.

mod access;
mod auth_cache;
mod basic;
mod cors;
mod edits;
mod exemptions;
mod ext_authz;
mod external;
mod firewall;
mod headers;
mod identity_headers;
mod jwt;
mod limits;
mod oidc;
mod rules;
mod subrequests;
mod views;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use config::{Action, Kind, ListenerName, ResourceId, RouteAction, UpstreamProtocol};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use crate::backend::{Backend, read_head, scripted};
use crate::client::{Reply, connect_from, send};
use crate::fixture::{Fixture, act, forward_to, fragment, host, policy, policy_name, pool, raw};

/// An htpasswd file; the password is `open sesame`.
const ALI: &str = "ali:{SHA}W8r/fyL/UzygmbNAjq2HbA67qac=";
/// A WebSocket upgrade request and its matching response.
const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==";
const UPGRADED: &str =
    "101 Switching\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=";

/// Routes `a.example` through policy `p` to pool `app`. Pool `auth` returns the status in `X-Status`.
struct Guarded {
    fixture: Fixture,
    backend: Backend,
    /// The heads of the requests to `auth`.
    requested: mpsc::Receiver<String>,
}

impl Guarded {
    async fn new() -> Guarded {
        Guarded::on(Fixture::new().await).await
    }

    async fn on(mut fixture: Fixture) -> Guarded {
        let backend = Backend::start("app").await;
        let (heads, requested) = mpsc::channel(256);
        fixture.members("app", &[&backend.address]);
        fixture.members("auth", &[&scripted(move |_, stream| authenticate(stream, heads.clone())).await.0]);
        let pools = ["app", "auth"].map(|name| pool(name, UpstreamProtocol::Http1));
        fixture.commit(pools.into_iter().chain([host(fixture.http, "a.example", None)])).await;
        let mut guarded = Guarded { fixture, backend, requested };
        guarded.set_policy(json!({})).await;
        guarded.routes(vec![("/", guarded_route())]).await;
        guarded
    }

    async fn routes(&mut self, routes: Vec<(&str, RouteAction)>) {
        self.fixture.commit([fragment(&[self.fixture.http], "a.example", routes)]).await;
    }

    async fn set_policy(&mut self, body: Value) {
        assert_eq!(self.fixture.commit([policy("p", &body)]).await.not_live, []);
    }

    async fn listen(&mut self, options: Value) {
        let id = ResourceId { kind: Kind::Listener, name: ListenerName::tcp(self.fixture.http).to_name() };
        let body = json!({"protocol": "http", "options": options});
        assert_eq!(self.fixture.commit([raw(id, None, &body.to_string())]).await.not_live, []);
    }

    /// Makes `app` return this status and headers on keep-alive connections.
    async fn app_responds(&self, response: &'static str) {
        let script = move |_, mut stream: TcpStream| async move {
            while !read_head(&mut stream).await.is_empty() {
                stream.write_all(format!("HTTP/1.1 {response}\r\n\r\n").as_bytes()).await.unwrap();
            }
        };
        self.fixture.members("app", &[&scripted(script).await.0]);
    }

    /// A connection from `127.0.0.{client}`.
    async fn connect(&self, client: u8) -> TcpStream {
        connect_from(client, self.fixture.http).await
    }

    async fn fetch(&self, client: u8, line: &str, headers: &[&str]) -> Reply {
        send(&mut self.connect(client).await, &request(line, headers)).await
    }

    async fn get(&self, headers: &[&str]) -> Reply {
        self.fetch(1, "GET /", headers).await
    }

    fn denied(&self, reason: &str) -> u64 {
        let series = format!("scalwsd_local_responses_total{{reason=\"{reason}\"}} ");
        self.fixture
            .worker
            .proxy
            .metrics()
            .text()
            .lines()
            .find_map(|line| line.strip_prefix(&series)?.parse().ok())
            .unwrap()
    }
}

async fn authenticate(mut stream: TcpStream, heads: mpsc::Sender<String>) {
    let head = read_head(&mut stream).await;
    let status = values(&head, "x-status").pop().unwrap_or("200");
    let response = format!(
        "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: 6\r\nWWW-Authenticate: Bearer\r\nSet-Cookie: a=1\r\n\
         Set-Cookie: b=2\r\nX-User: ali\r\nX-Forwarded-Groups: one\r\nX-Forwarded-Groups: two\r\nX-Unlisted: 1\r\n\r\nsecret"
    );
    heads.try_send(head).unwrap();
    stream.write_all(response.as_bytes()).await.unwrap();
}

fn guarded_route() -> RouteAction {
    RouteAction { policies: vec![policy_name("p")], ..act(Action::Forward(forward_to("app"))) }
}

fn request(line: &str, headers: &[&str]) -> String {
    let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
    format!("{line} HTTP/1.1\r\nHost: a.example\r\n{headers}\r\n")
}

fn login(credentials: &str) -> String {
    format!("Authorization: Basic {}", STANDARD.encode(credentials))
}

/// The values of a header in the head of a request.
fn values<'h>(head: &'h str, name: &str) -> Vec<&'h str> {
    head.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).collect()
}

/// Returns all values of a response header.
fn lines<'r>(reply: &'r Reply, name: &str) -> Vec<&'r str> {
    reply.headers.iter().filter(|(its, _)| its == name).map(|(_, value)| value.as_str()).collect()
}
