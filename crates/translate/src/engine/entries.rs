//! Lists the claims of both inputs for a host in one form, for the modules that date them.

use std::collections::{BTreeMap, BTreeSet};

use config::{Domain, ListenerName};

use super::Engine;
use crate::claim_dates::ClaimKey;
use crate::collections::SmallMap;
use crate::model::{Claimant, HostKey};
use crate::objects::{NamespacedName, ObjectId};
use crate::tenancy::port_claims::{Claim, ClaimedBy, ListenerId, PortEntry};

/// A claim of either input, without what it brings to its host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub(super) claim: Claim,
    /// `None` for an Ingress.
    pub(super) port: Option<ListenerName>,
    /// The parent, Gateway and hostname of the listener. Its position is left out, because reordering adds no claim.
    pub(super) listener: Option<(ObjectId, NamespacedName, Domain)>,
}

impl Entry {
    pub(super) fn of_ingress(claimant: &Claimant) -> Entry {
        Entry { claim: Claim::of_ingress(claimant), port: None, listener: None }
    }

    pub(super) fn of_port(entry: &PortEntry) -> Entry {
        let hostname = match &entry.claimed_by {
            ClaimedBy::Listener(_) => &entry.host.domain,
            ClaimedBy::Route { host, .. } => host,
        };
        Entry::on_listener(&entry.claim, entry.port, &entry.listener, hostname)
    }

    fn on_listener(claim: &Claim, port: ListenerName, listener: &ListenerId, hostname: &Domain) -> Entry {
        let listener = (listener.parent.clone(), listener.gateway.clone(), hostname.clone());
        Entry { claim: claim.clone(), port: Some(port), listener: Some(listener) }
    }

    pub(super) fn key(&self, host: &HostKey) -> ClaimKey {
        (host.fleet.clone(), host.domain.clone(), self.port)
    }
}

/// The edits of one step, and the claims that the step added and removed.
#[derive(Debug, Default)]
pub(super) struct Edits {
    pub(super) objects: BTreeSet<ObjectId>,
    /// Whether a class or fleet changed. Claims that this withdraws keep their dates, because they can return unedited.
    pub(super) keeps_dates: bool,
    pub(super) added: BTreeMap<HostKey, BTreeSet<Entry>>,
    pub(super) removed: BTreeMap<HostKey, BTreeSet<Entry>>,
}

impl Edits {
    /// Records the previous and current claims of one object.
    pub(super) fn record(&mut self, [old, new]: [BTreeSet<(&HostKey, Entry)>; 2]) {
        for (log, changed) in [(&mut self.removed, old.difference(&new)), (&mut self.added, new.difference(&old))] {
            for (host, entry) in changed.filter(|(host, _)| !host.fleet.is_of_gateway()) {
                log.entry((*host).clone()).or_default().insert(entry.clone());
            }
        }
    }

    /// Returns whether the object of a claim was edited, or what it attaches to, or the labels that admit it.
    pub(super) fn explain(&self, Entry { claim, listener, .. }: &Entry) -> bool {
        self.objects.contains(&claim.source)
            || listener.as_ref().is_some_and(|(parent, gateway, _)| {
                self.objects.contains(parent)
                    || self.objects.contains(&ObjectId::new("Gateway", gateway.clone()))
                    || self.objects.contains(&ObjectId::new("Namespace", NamespacedName::new("", claim.namespace())))
            })
    }
}

/// Claims with their ports.
pub(super) type PortedClaims = Vec<(ListenerName, Claim)>;

impl Engine {
    /// Returns the winning claim on each port when the host was last decided.
    pub(super) fn winners(&self, host: &HostKey) -> BTreeMap<ListenerName, Claim> {
        let of_ingress =
            self.stages.hosts.get(host).into_iter().flat_map(|state| {
                state.ports.listeners().into_iter().map(|port| (port, Claim::of_ingress(&state.owner)))
            });
        let of_ports = self.stages.gateway.owners.get(host).into_iter().flat_map(SmallMap::iter);
        of_ingress.chain(of_ports.map(|(port, owner)| (*port, owner.claim.clone()))).collect()
    }

    /// Returns the current claims for a host.
    pub(super) fn entries(&self, host: &HostKey) -> impl Iterator<Item = Entry> + use<> {
        let ingresses = self.stages.claims.host(host).into_iter().flat_map(|claims| claims.all());
        let mut entries: Vec<_> = ingresses.map(Entry::of_ingress).collect();
        for (port, claims) in self.stages.gateway.claims.get(host).into_iter().flat_map(SmallMap::iter) {
            entries.extend(claims.listeners().map(|(claim, id, _)| Entry::on_listener(claim, *port, id, &host.domain)));
            for ((id, hostname), routes) in claims.routes.iter() {
                entries.extend(routes.keys().map(|claim| Entry::on_listener(claim, *port, id, hostname)));
            }
        }
        entries.into_iter()
    }

    pub(super) fn with_ports(&self, host: &HostKey, entries: impl Iterator<Item = Entry>) -> PortedClaims {
        let each_port =
            |entry: Entry| self.ports(host, &entry).into_iter().map(move |port| (port, entry.claim.clone()));
        entries.flat_map(each_port).collect()
    }

    pub(super) fn ports(&self, host: &HostKey, entry: &Entry) -> Vec<ListenerName> {
        entry.port.map_or_else(|| self.web_ports(host), |port| vec![port])
    }

    /// Returns the HTTP and HTTPS ports of the fleet, which an Ingress claims together.
    pub(super) fn web_ports(&self, host: &HostKey) -> Vec<ListenerName> {
        let fleet = self.stages.fleets.get(&host.fleet).and_then(|fleet| fleet.settings());
        fleet.into_iter().flat_map(|fleet| [fleet.http_port, fleet.https_port]).map(ListenerName::tcp).collect()
    }

    /// Returns the wildcards that cover a host, without the catch-all.
    pub(super) fn hosts_above(host: &HostKey) -> Vec<HostKey> {
        host.parent().into_iter().chain(host.wildcards()).filter(|key| !key.domain.is_any()).collect()
    }

    /// Returns the claimed hosts that a wildcard covers, and none for the catch-all.
    pub(super) fn hosts_below(&self, host: &HostKey) -> Vec<HostKey> {
        if host.domain.is_any() { Vec::new() } else { self.subdomains.covered_by(host).cloned().collect() }
    }
}
