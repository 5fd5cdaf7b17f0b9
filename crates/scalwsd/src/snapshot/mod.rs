//! What requests see: one immutable picture of the whole configuration. A request keeps the one it started with.

mod listener_options;
pub mod route;

use std::collections::BTreeMap;
use std::sync::Arc;

use config::ListenerName;

use crate::policy::Policy;
use crate::tls::Termination;
use crate::tls::certificate::Candidates;
use crate::tls::client_auth::ClientAuth;
use crate::upstream::Pool;
pub use listener_options::ListenerOptions;
use route::Routes;

/// Beside each host in the router.
#[derive(Clone, Debug)]
pub enum Host {
    /// It is served. What its handshakes get, if it says something about TLS.
    Live(Option<Handshake>),
    /// Its handshakes are refused, its plain requests answer 503, and nothing else steps in.
    NotLive,
}

/// The router of a proxy.
pub type Router = router::Router<Routes, Host>;

/// The routes of one host.
pub type HostTable = router::HostTable<Routes, Host>;

/// A listener that is live.
#[derive(Debug)]
pub struct Listener {
    /// What speaks on it.
    pub protocol: Protocol,
    /// Its options.
    pub options: ListenerOptions,
}

/// What speaks on a port.
#[derive(Debug)]
pub enum Protocol {
    /// HTTP without TLS.
    Http,
    /// TLS, which each host ends or passes through.
    Tls(Box<Termination>, Handshake),
}

/// The whole configuration at one time.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// Hosts and routes.
    pub router: Router,
    /// Listeners that are live.
    pub listeners: BTreeMap<ListenerName, Arc<Listener>>,
}

/// What a host's handshakes get.
#[derive(Clone, Debug)]
pub enum Handshake {
    /// TLS ends here; HTTP follows.
    Terminate {
        /// Its own certificates; without, the listener's default.
        certificates: Option<Arc<Candidates>>,
        /// Client certificates, if they are asked for.
        client_auth: Option<Arc<ClientAuth>>,
    },
    /// A member makes the handshake.
    Passthrough(Arc<Passthrough>),
    /// Nothing (alert `unrecognized_name`).
    Refuse,
}

/// Where the connections of a host go.
#[derive(Debug)]
pub struct Passthrough {
    /// Its members make the handshakes.
    pub pool: Arc<Pool>,
    /// What the client's address must pass.
    pub policies: Box<[Arc<Policy>]>,
}
