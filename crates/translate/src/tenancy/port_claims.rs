//! This index lists the claims of listeners and routes for each port of each host, best first.

use std::sync::Arc;

use compact_str::CompactString;
use config::{CertificateName, ClientAuth, Domain, ListenerName};
use gateway_types::FrontendValidation;

use crate::collections::{SmallMap, Table};
use crate::model::{Claimant, HostKey, SecretFile};
use crate::objects::{NamespacedName, ObjectId, ObjectKind};

/// The kind of a claim. Among claims of the same age, the first variant wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ClaimKind {
    Ingress,
    Gateway,
    ListenerSet,
    Route,
}

/// A claim of either input for a host on one port. The best claim sorts first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Claim {
    /// See [`Claimant::weak`].
    pub(super) weak: bool,
    /// The creation time of the object or, if that is later, of what it attaches to. Otherwise a new Gateway could take
    /// a host by means of an old route.
    since: i64,
    pub(crate) kind: ClaimKind,
    pub(super) created: i64,
    pub(crate) source: ObjectId,
}

impl Claim {
    pub(crate) fn of_ingress(claimant: &Claimant) -> Claim {
        let weak = claimant.weak;
        let created = claimant.created;
        let source = ObjectId::new(ObjectKind::Ingress, claimant.source.clone());
        Claim { weak, since: created, kind: ClaimKind::Ingress, created, source }
    }

    pub(crate) fn of_gateway(source: ObjectId, created: i64) -> Claim {
        Claim { weak: false, since: created, kind: ClaimKind::Gateway, created, source }
    }

    /// Returns the claim of an object that attaches to the source of this one.
    pub(crate) fn attached(&self, kind: ClaimKind, source: ObjectId, created: i64) -> Claim {
        Claim { weak: false, since: self.since.max(created), kind, created, source }
    }

    pub(crate) fn namespace(&self) -> &str {
        &self.source.key().namespace
    }
}

/// Identifies a listener of a Gateway or ListenerSet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ListenerId {
    pub(crate) parent: ObjectId,
    pub(crate) section: Section,
    /// The parent itself, or the Gateway that it attaches to.
    pub(crate) gateway: NamespacedName,
}

/// Identifies a listener within its object. Its position would make every route depend on the other listeners.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Section {
    pub(crate) name: CompactString,
    /// The number of earlier listeners with this name. An API server rejects those, but a manifest file can have them.
    pub(crate) duplicate: usize,
}

impl ListenerId {
    pub(crate) fn namespace(&self) -> &str {
        &self.parent.key().namespace
    }
}

/// The protocol and TLS mode of a listener. Listeners share a host only if these are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListenerMode {
    Http,
    Https,
    TlsTerminate,
    TlsPassthrough,
    Tcp,
    Udp,
}

impl ListenerMode {
    pub(crate) fn route_kinds(self) -> &'static [ObjectKind] {
        match self {
            ListenerMode::Http | ListenerMode::Https => &[ObjectKind::HttpRoute, ObjectKind::GrpcRoute],
            ListenerMode::TlsTerminate | ListenerMode::TlsPassthrough => &[ObjectKind::TlsRoute],
            ListenerMode::Tcp => &[ObjectKind::TcpRoute],
            ListenerMode::Udp => &[ObjectKind::UdpRoute],
        }
    }

    /// Returns whether the proxy forwards connections or datagrams without reading HTTP.
    pub(crate) fn is_stream(self) -> bool {
        !matches!(self, ListenerMode::Http | ListenerMode::Https)
    }

    /// Returns whether traffic names a host. Otherwise the listener claims the catch-all host, and so the whole port.
    pub(crate) fn has_hostname(self) -> bool {
        !matches!(self, ListenerMode::Tcp | ListenerMode::Udp)
    }

    pub(crate) fn terminates_tls(self) -> bool {
        matches!(self, ListenerMode::Https | ListenerMode::TlsTerminate)
    }

    pub(crate) fn uses_tls(self) -> bool {
        self.terminates_tls() || self == ListenerMode::TlsPassthrough
    }
}

/// What a listener brings to its host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListenerClaim {
    pub(crate) mode: ListenerMode,
    /// Whether the listener may serve requests. An invalid listener keeps its claim.
    pub(crate) is_valid: bool,
    /// The client certificate settings as declared, with explicit namespaces. Listeners share a host only if these are
    /// equal, so that breaking a CA does not change which of them do.
    pub(crate) validation: Option<Arc<FrontendValidation>>,
    pub(crate) client_auth: Option<(ClientAuth, SecretFile)>,
    pub(crate) certificates: Vec<CertificateName>,
    /// Whether no Secret of the listener covers the host, so that it depends on ACME.
    pub(crate) uses_acme: bool,
}

/// The claims of the Gateway API for one host on one port.
#[derive(Clone, Debug, Default)]
pub(crate) struct PortClaims {
    /// Boxed, because most hostnames are only on routes.
    listeners: SmallMap<Box<(Claim, ListenerId)>, Box<ListenerClaim>>,
    /// The routes that serve exactly this hostname, each with the precedence of its own hostname.
    routes: SmallMap<RouteGroup, SmallMap<Claim, u32>>,
}

/// What the routes have in common that are admitted or refused together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RouteGroup {
    pub(crate) listener: ListenerId,
    /// The hostname of the listener.
    pub(crate) host: Domain,
    pub(crate) namespace: CompactString,
    /// Whether the routes list the host, and do not only get it from the listener.
    pub(crate) names_host: bool,
    /// Whether other namespaces may attach to the listener, or replace it.
    pub(crate) is_listener_open: bool,
    pub(crate) is_stream: bool,
}

impl PortClaims {
    /// Returns the listeners that have exactly this hostname, best first.
    pub(crate) fn listeners(&self) -> impl Iterator<Item = (&Claim, &ListenerId, &ListenerClaim)> {
        self.listeners.iter().map(|(key, listener)| (&key.0, &key.1, &**listener))
    }

    /// Returns `false` for a TCP or UDP port.
    pub(crate) fn has_hostnames(&self) -> bool {
        self.listeners().all(|(.., listener)| listener.mode.has_hostname())
    }

    /// Returns each group with its oldest route.
    pub(crate) fn route_groups(&self) -> impl Iterator<Item = (&RouteGroup, &Claim)> {
        self.routes.iter().filter_map(|(group, routes)| Some((group, routes.first()?.0)))
    }

    pub(crate) fn routes(&self, group: &RouteGroup) -> impl Iterator<Item = (&Claim, &u32)> + use<'_> {
        self.routes.get(group).into_iter().flat_map(SmallMap::iter)
    }

    /// Returns the objects with a claim, possibly more than once.
    pub(crate) fn claims(&self) -> impl Iterator<Item = &Claim> {
        self.listeners().map(|(claim, ..)| claim).chain(self.routes.values().flat_map(SmallMap::keys))
    }
}

/// One entry of the index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PortEntry {
    pub(crate) host: HostKey,
    /// The port that the proxies listen on.
    pub(crate) port: ListenerName,
    pub(crate) claim: Claim,
    pub(crate) claimed_by: ClaimedBy,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ClaimedBy {
    Listener(ListenerId, Box<ListenerClaim>),
    /// With the precedence of the route's own hostname.
    Route(RouteGroup, u32),
}

/// The claims for all hosts, by port.
#[derive(Clone, Debug, Default)]
pub(crate) struct PortClaimIndex(Table<HostKey, SmallMap<ListenerName, PortClaims>>);

impl PortClaimIndex {
    pub(crate) fn get(&self, host: &HostKey) -> Option<&SmallMap<ListenerName, PortClaims>> {
        self.0.get(host)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns all claimed hosts, sorted.
    pub(crate) fn host_keys(&self) -> impl Iterator<Item = &HostKey> {
        self.0.sorted().into_iter().map(|(key, _)| key)
    }

    pub(crate) fn add(&mut self, entry: &PortEntry) {
        let PortEntry { host, port, claim, claimed_by } = entry.clone();
        let claims = self.0.or_default(&host).or_default(port);

        match claimed_by {
            ClaimedBy::Listener(id, listener) => {
                claims.listeners.insert(Box::new((claim, id)), listener);
            }
            ClaimedBy::Route(group, precedence) => {
                claims.routes.or_default(group).insert(claim, precedence);
            }
        }
    }

    pub(crate) fn remove(&mut self, entry: &PortEntry) {
        let PortEntry { host, port, claim, claimed_by } = entry.clone();
        let Some(claims) = self.0.get_mut(&host).and_then(|ports| ports.get_mut(&port)) else { return };

        match claimed_by {
            ClaimedBy::Listener(id, _) => {
                claims.listeners.remove(&(claim, id));
            }
            ClaimedBy::Route(group, _) => claims.routes.remove_nested(&group, &claim),
        }

        if claims.listeners.is_empty() && claims.routes.is_empty() {
            self.0.remove_nested(&host, &port);
        }
    }
}
