//! Some annotations affect a whole host; this index finds the oldest Ingress that requests each of them.

use std::sync::Arc;

use compact_str::CompactString;
use config::{ClientAuth, Domain, UrlTemplate};

use crate::collections::{SmallMap, Table};
use crate::model::{Claimant, HostKey, SecretFile};

/// The host-wide modes that one Ingress requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ModeRequest {
    /// Sorted.
    pub(crate) modes: Vec<Mode>,
    pub(crate) rejected: bool,
    /// `None` if the settings are absent or invalid.
    pub(crate) client_auth: Option<(ClientAuth, SecretFile)>,
    pub(crate) lacks_passthrough_backend: bool,
    pub(crate) app_root: Option<UrlTemplate>,
    pub(crate) names: Vec<(Domain, AliasKind)>,
    pub(crate) protected: Vec<ProtectedPath>,
}

/// A path of an Ingress that has access control or is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProtectedPath {
    /// The lowercase prefix of every path that it matches.
    pub(crate) prefix: String,
    pub(crate) exact: bool,
    /// Whether it is a default backend.
    pub(crate) is_default: bool,
    /// The literal prefix and the text length, if the path is a regex or looks like one.
    pub(crate) pattern: Option<(String, usize)>,
    /// Whether the path is matched as text.
    pub(crate) literal: bool,
}

/// The key by which requests are indexed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mode {
    Regex,
    AppRoot,
    Aliases,
    /// The Ingress asks for client certificates, even if its settings are invalid.
    ClientAuth,
    /// The Ingress asks for TLS passthrough, even if it is rejected.
    Passthrough,
    /// The Ingress has access control, or is rejected and might have.
    Protected,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AliasKind {
    /// Redirects to the host (`from-to-www-redirect`).
    WwwRedirect,
    /// Serves the routes of the host (`server-alias`).
    Alias,
    /// Serves the routes of the catch-all (a name that appears only in `spec.tls`).
    TlsHost,
    /// Returns 503, because a copy of the routes would exceed the size limit.
    Unavailable,
}

impl AliasKind {
    pub(crate) fn copies_routes(self) -> bool {
        matches!(self, AliasKind::Alias | AliasKind::TlsHost)
    }
}

/// The requests of one namespace for one host.
#[derive(Clone, Debug, Default)]
pub(crate) struct NamespaceRequests(SmallMap<Mode, SmallMap<Claimant, Arc<ModeRequest>>>);

impl NamespaceRequests {
    /// Returns the requests for a mode, oldest first.
    pub(crate) fn requests(&self, mode: Mode) -> impl Iterator<Item = (&Claimant, &Arc<ModeRequest>)> {
        self.0.get(&mode).into_iter().flat_map(SmallMap::iter)
    }

    pub(crate) fn oldest(&self, mode: Mode) -> Option<&Claimant> {
        self.requests(mode).next().map(|(claimant, _)| claimant)
    }
}

/// The requests for one host, by namespace.
pub(crate) type HostRequests = SmallMap<CompactString, NamespaceRequests>;

/// The requests for all hosts. Most hosts have no entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct RequestIndex(Table<HostKey, HostRequests>);

impl RequestIndex {
    pub(crate) fn get(&self, key: &HostKey) -> Option<&HostRequests> {
        self.0.get(key)
    }

    pub(crate) fn add(&mut self, key: &HostKey, claimant: &Claimant, request: &Arc<ModeRequest>) {
        let modes = &mut self.0.or_default(key).or_default(claimant.source.namespace.clone()).0;
        for mode in &request.modes {
            modes.or_default(*mode).insert(claimant.clone(), Arc::clone(request));
        }
    }

    pub(crate) fn remove(&mut self, key: &HostKey, claimant: &Claimant) {
        let namespace = &claimant.source.namespace;
        let Some(NamespaceRequests(modes)) = self.0.get_mut(key).and_then(|host| host.get_mut(namespace)) else {
            return;
        };
        modes.iter_mut().for_each(|(_, claimants)| drop(claimants.remove(claimant)));
        if modes.values().all(SmallMap::is_empty) {
            self.0.remove_nested(key, namespace);
        }
    }
}
