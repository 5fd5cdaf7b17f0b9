//! Defines the immutable configuration snapshot. A request uses the snapshot that it started with.

mod challenges;
mod listener_options;
mod logins;
pub mod route;
pub(crate) mod stream;
mod views;

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{AssignedHosts, HostOptions, ListenerName};

use crate::policy::{Logins, PolicyTable};
use crate::tls::Termination;
use crate::tls::certificate::Candidates;
use crate::tls::client_auth::ClientAuth;
pub use challenges::Challenges;
pub use listener_options::ListenerOptions;
pub use logins::ListenerLogins;
use route::{Route, Routes};

/// The state of a host in the router.
#[derive(Clone, Debug)]
pub enum Host {
    /// The host is served, with its TLS handling if it has any.
    Live(Option<Handshake>, HostOptions),
    /// Handshakes are rejected and plain requests get 503, without falling back to a wildcard host.
    NotLive,
}

impl Host {
    /// Returns the TLS handling of a live host that has any.
    pub fn handshake(&self) -> Option<&Handshake> {
        match self {
            Host::Live(handshake, _) => handshake.as_ref(),
            Host::NotLive => None,
        }
    }
}

impl router::HostSettings for Host {
    fn options(&self) -> Option<HostOptions> {
        match self {
            Host::Live(_, options) => Some(*options),
            Host::NotLive => None,
        }
    }

    fn serves_https(&self) -> bool {
        matches!(self.handshake(), Some(Handshake::Terminate { .. }))
    }
}

/// Returns whether a name reaches only a stream host `*` that has no route for it. Such a name counts as unknown, so
/// that a TLS listener without a hostname does not take health checks and clients without SNI from a shared port.
pub(crate) fn is_unrouted_stream(host: &MatchedHost<'_>) -> bool {
    let is_stream = matches!(host.host().and_then(|host| host.handshake()), Some(Handshake::Stream { .. }));
    is_stream && host.is_catch_all() && host.stream().is_none()
}

/// The router of a proxy.
pub type Router = router::Router<Routes, Host>;

/// The host that serves a name, and its routes.
pub type MatchedHost<'t> = router::MatchedHost<'t, Routes, Host>;

/// A live listener.
#[derive(Debug)]
pub struct Listener {
    /// The listener's protocol.
    pub protocol: Protocol,
    /// The listener's options.
    pub options: ListenerOptions,
}

/// The protocol of a listener.
#[derive(Debug)]
pub enum Protocol {
    /// HTTP without TLS.
    Http,
    /// TLS, with the listener's settings and the handshake for unknown server names.
    Tls(Box<Termination>, Handshake),
    /// TCP streams or UDP flows.
    Raw,
}

/// One version of the whole configuration.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// Hosts and routes.
    pub router: Router,
    /// Listeners that are live.
    pub listeners: BTreeMap<ListenerName, Arc<Listener>>,
    /// The responses to ACME challenges.
    pub challenges: Challenges,
    /// The policies that the routes refer to.
    pub policies: PolicyTable,
    /// The policies with an OIDC login.
    pub logins: Logins,
    /// `None` without a controller, or with one of the previous release.
    pub assigned_hosts: Option<Arc<AssignedHosts>>,
}

/// How a host handles TLS handshakes.
#[derive(Clone, Debug)]
pub enum Handshake {
    /// The proxy terminates TLS and serves HTTP.
    Terminate {
        /// The host's certificates, or `None` for the listener's default.
        certificates: Option<Arc<Candidates>>,
        /// The client certificate requirements.
        client_auth: Option<Arc<ClientAuth>>,
    },
    /// The stream is forwarded by the host's routes.
    Stream {
        /// The certificates to terminate TLS with, or `None` if a member terminates it.
        terminate: Option<Arc<Candidates>>,
    },
    /// The stream is forwarded by this route, and a member terminates TLS.
    Passthrough(Arc<Route>),
    /// The handshake fails with `unrecognized_name`.
    Refuse,
    /// The connection is closed without an alert.
    Close,
}
