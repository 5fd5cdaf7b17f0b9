//! Tests TCP streams, TLS streams and UDP flows.

mod tcp;
mod tls;
mod udp;

use std::io::ErrorKind;

use config::{
    Action, Body, Claims, FragmentBody, FragmentName, Kind, ListenerName, Match, ObjectRef, OrderKey, ResourceId,
    RouteAction, Share, UpstreamProtocol,
};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::backend::scripted;
use crate::client::within;
use crate::fixture::{Edit, Fixture, policy_name, pool, pool_name, put, raw};

/// The fragment of a stream route.
#[derive(Clone)]
struct Route {
    name: &'static str,
    listener: ListenerName,
    host: &'static str,
    hostname: Option<&'static str>,
    created: i64,
    shares: Vec<Share>,
    policy: Option<&'static str>,
    shared_host: bool,
    proxy_protocol: Option<config::ProxyProtocol>,
}

impl Route {
    /// Returns a route to the pool of the same name.
    fn new(name: &'static str, listener: ListenerName) -> Route {
        Route {
            name,
            listener,
            host: "*",
            hostname: None,
            created: 0,
            shares: vec![share(name, 1)],
            policy: None,
            shared_host: false,
            proxy_protocol: None,
        }
    }

    fn id(&self) -> ResourceId {
        let source = ObjectRef { kind: "TCPRoute".to_owned(), namespace: "t".to_owned(), name: self.name.to_owned() };
        let name = FragmentName { source, domain: self.host.parse().unwrap(), variant: String::new() };
        ResourceId { kind: Kind::Fragment, name: name.to_name() }
    }

    fn claims(&self) -> Option<Claims> {
        let key = OrderKey { rank: Vec::new(), created: self.created, tie: ("t".to_owned(), self.name.to_owned(), 0) };
        Some(Claims {
            listeners: vec![self.listener],
            host: self.host.parse().unwrap(),
            hostname: self.hostname.map(|hostname| hostname.parse().unwrap()),
            exclusive: false,
            trusted: Vec::new(),
            closes_namespace: false,
            grpc: false,
            matches: vec![Match::stream(key)],
        })
    }

    fn put(&self) -> Edit {
        let policies = self.policy.map(policy_name).into_iter().collect();
        let actions = vec![RouteAction {
            policies,
            shared_host: self.shared_host,
            proxy_protocol: self.proxy_protocol,
            ..RouteAction::of(Action::Stream(self.shares.clone()))
        }];
        put(Kind::Fragment, self.id().name, self.claims(), &Body::Fragment(FragmentBody { actions }))
    }

    /// Returns the route with a body that does not load.
    fn broken(&self) -> Edit {
        raw(self.id(), self.claims(), r#"{"newer":true}"#)
    }
}

fn share(pool: &str, weight: u32) -> Share {
    Share::Pool { name: pool_name(pool), weight }
}

fn listener_id(name: ListenerName) -> ResourceId {
    ResourceId { kind: Kind::Listener, name: name.to_name() }
}

fn raw_listener(name: ListenerName, options: &Value) -> Edit {
    raw(listener_id(name), None, &json!({"protocol": "raw", "options": options}).to_string())
}

/// Starts a server that sends `greeting`, then echoes until EOF, and then sends `.`. Returns its address.
async fn greeter(greeting: u8) -> String {
    let script = move |_, mut stream: tokio::net::TcpStream| async move {
        let (mut reader, mut writer) = stream.split();
        if writer.write_u8(greeting).await.is_ok() && tokio::io::copy(&mut reader, &mut writer).await.is_ok() {
            let _closed = writer.write_u8(b'.').await;
        }
    };
    scripted(script).await.0
}

/// Adds a pool for each name, with a server that greets with its first letter.
async fn add_pools(fixture: &mut Fixture, names: &[&str]) {
    for name in names {
        fixture.members(name, &[&greeter(name.as_bytes()[0]).await]);
    }
    fixture.commit(names.iter().map(|name| pool(name, UpstreamProtocol::Raw))).await;
}

/// Reads one byte. Returns `None` if the connection is closed.
async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Option<char> {
    match within(stream.read_u8()).await {
        Ok(byte) => Some(byte.into()),
        Err(error) if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => None,
        Err(error) => panic!("{error}"),
    }
}

async fn echoes(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> bool {
    stream.write_u8(b'?').await.is_ok() && stream.flush().await.is_ok() && read(stream).await == Some('?')
}

/// Checks 300 results of the shares `a` (3), `b` (2), `c` (0) and invalid ones (1). The margins are above five
/// standard deviations.
fn assert_weighted(results: &[Option<char>]) {
    let counts = [Some('a'), Some('b'), Some('c'), None].map(|one| results.iter().filter(|r| **r == one).count());
    assert!(matches!(counts, [106..=194, 58..=142, 0, 17..=85]), "{counts:?}");
}

/// Returns the shares that [`assert_weighted`] expects.
fn weighted_shares() -> Vec<Share> {
    vec![share("a", 6), share("b", 4), share("c", 0), Share::Status { status: 500, weight: 1 }, share("missing", 1)]
}
