//! Modes are settings that one Ingress of the owning namespace applies to the whole host (ADR 0014, 0015).

use std::collections::BTreeMap;

use config::{ClientAuth, Domain, UrlTemplate};

use super::requests::{AliasKind, Mode, NamespaceRequests};
use super::reservations::Reservations;
use crate::model::{Claimant, SecretFile};
use crate::objects::NamespacedName;

/// The maximum number of aliases of a host. Each alias copies all its routes.
pub(crate) const NAMES_MAX: usize = 100;

/// The maximum size of an Ingress, and of the routes of one host with all copies. The unit is one short prefix path.
pub(crate) const SIZE_MAX: usize = 5_000;

/// The modes of a host, each with the Ingress that set it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Modes {
    /// In regex mode, all paths of a host are case-insensitive and anchored only at the start.
    pub(crate) regex: Option<NamespacedName>,
    pub(crate) app_root: Option<(NamespacedName, UrlTemplate)>,
    pub(crate) client_auth: Option<(NamespacedName, ClientAuth, SecretFile)>,
    pub(crate) passthrough: Option<NamespacedName>,
    /// The older Ingress whose access control the requested passthrough would bypass.
    pub(crate) passthrough_blocked_by: Option<NamespacedName>,
    /// Set if the TLS mode of the host cannot be applied. All other Ingresses then return 503.
    pub(crate) closed: Option<(NamespacedName, Closure)>,
    /// Whether an Ingress of the owning namespace has access control or is rejected.
    pub(crate) protected: bool,
    /// The requested aliases. [`super::alias::decide`] grants them.
    pub(crate) names: BTreeMap<Domain, (Claimant, AliasKind)>,
    /// Set on a host that several namespaces share.
    pub(crate) reservations: Option<Box<Reservations>>,
}

/// Why an Ingress closes its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Closure {
    /// Its client certificate settings are invalid.
    ClientAuth,
    /// It asks for passthrough, but is rejected or has no backend.
    Passthrough,
    /// It is rejected, so it is unknown whether the passthrough of a newer Ingress may bypass it.
    BlocksPassthrough,
}

impl Modes {
    pub(super) const NONE: &Modes = &Modes {
        regex: None,
        app_root: None,
        client_auth: None,
        passthrough: None,
        passthrough_blocked_by: None,
        closed: None,
        protected: false,
        names: BTreeMap::new(),
        reservations: None,
    };

    /// For each mode, the oldest Ingress of the owning namespace that requests it wins. `size` is that of all routes of
    /// the host.
    pub(super) fn of(owner: &NamespaceRequests, size: usize) -> Modes {
        let app_root = owner
            .requests(Mode::AppRoot)
            .find_map(|(claimant, request)| Some((claimant.source.clone(), request.app_root.clone()?)));
        let regex = owner.oldest(Mode::Regex).map(|claimant| claimant.source.clone());
        let protected = owner.oldest(Mode::Protected).is_some();
        let mut modes = Modes { regex, app_root, protected, ..Modes::default() };

        modes.decide_passthrough(owner);
        if modes.passthrough.is_none()
            && let Some((claimant, request)) = owner.requests(Mode::ClientAuth).next()
        {
            match request.client_auth.clone() {
                Some((auth, file)) => modes.client_auth = Some((claimant.source.clone(), auth, file)),
                None => modes.closed = Some((claimant.source.clone(), Closure::ClientAuth)),
            }
        }

        modes.add_names(owner, size);
        modes
    }

    /// Terminating TLS instead of a failed passthrough would serve the paths of other Ingresses, so the host closes.
    fn decide_passthrough(&mut self, owner: &NamespaceRequests) {
        let Some((passing, request)) = owner.requests(Mode::Passthrough).next() else { return };

        // Passthrough would bypass the access control of an older Ingress.
        let older = || owner.requests(Mode::Protected).take_while(|(claimant, _)| *claimant < passing);
        if let Some((blocker, its)) = older().find(|(_, its)| !its.rejected).or_else(|| older().next()) {
            self.passthrough_blocked_by = Some(blocker.source.clone());
            if its.rejected {
                self.closed = Some((blocker.source.clone(), Closure::BlocksPassthrough));
            }
            return;
        }

        if !request.rejected {
            self.passthrough = Some(passing.source.clone());
        }
        if request.rejected || request.lacks_passthrough_backend {
            self.closed = Some((passing.source.clone(), Closure::Passthrough));
        }
    }

    /// One copy is always allowed, because it costs no more than the Ingresses themselves.
    fn add_names(&mut self, owner: &NamespaceRequests, size: usize) {
        let mut copies = 0..(SIZE_MAX / size.max(1)).saturating_sub(1).max(1);
        for (claimant, request) in owner.requests(Mode::Aliases) {
            for (domain, kind) in &request.names {
                if self.names.len() < NAMES_MAX && !self.names.contains_key(domain) {
                    let fits = !kind.copies_routes() || copies.next().is_some();
                    let kind = if fits { *kind } else { AliasKind::Unavailable };
                    self.names.insert(domain.clone(), (claimant.clone(), kind));
                }
            }
        }
    }

    /// Returns `None` if no mode is set.
    pub(super) fn boxed(self) -> Option<Box<Modes>> {
        if self == *Modes::NONE { None } else { Some(Box::new(self)) }
    }
}
