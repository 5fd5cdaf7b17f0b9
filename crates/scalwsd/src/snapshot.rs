//! What requests see: one immutable picture of the whole configuration. A request keeps the one it started with.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::ListenerName;

use crate::listening::Listening;
use crate::route::Routes;
use crate::tls::{Handshake, Termination};

/// Beside each host in the router.
#[derive(Clone, Debug)]
pub enum Host {
    /// It is served. What its handshakes get, if it says something about TLS.
    Live(Option<Handshake>),
    /// Its handshakes are refused, its plain requests answer 503, and nothing else steps in.
    Dead,
}

/// The router of a proxy.
pub type Router = router::Router<Routes, Host>;

/// The routes of one host.
pub type HostTable = router::HostTable<Routes, Host>;

/// A listener that is live.
#[derive(Debug)]
pub struct Listener {
    /// What speaks on it.
    pub speaks: Speaks,
    /// Its options.
    pub options: Listening,
}

/// What speaks on a port.
#[derive(Debug)]
pub enum Speaks {
    /// HTTP without TLS.
    Http,
    /// TLS, which each host ends or passes through.
    Tls(Box<Termination>),
}

/// The whole configuration at one time.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// Hosts and routes.
    pub router: Router,
    /// Listeners that are live.
    pub listeners: BTreeMap<ListenerName, Arc<Listener>>,
}
