//! A claim that an edit adds is dated after the claims of other namespaces that it would displace (ADR 0087).
//!
//! This happens in the middle of a step: the claim indexes are up to date, but no host has been decided again. So the
//! previous owners are still known, and no result ever depends on the undated claim.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Domain, ListenerName};

use super::Engine;
use crate::claim_dates::{ClaimDates, ClaimKey};
use crate::cluster::Change;
use crate::collections::SmallMap;
use crate::model::{Claimant, Delta, HostKey};
use crate::objects::{NO_TIME, NamespacedName, ObjectId};
use crate::stages::Unit;
use crate::tenancy::port_claims::{Claim, ClaimedBy, ListenerId, PortEntry};

/// A claim of either input, without what it brings to its host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    claim: Claim,
    /// `None` for an Ingress.
    port: Option<ListenerName>,
    /// The parent, Gateway and hostname of the listener. Its position is left out, because reordering adds no claim.
    listener: Option<(ObjectId, NamespacedName, Domain)>,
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

    fn key(&self, host: &HostKey) -> ClaimKey {
        (host.fleet.clone(), host.domain.clone(), self.port)
    }
}

/// The edits of one step, and the claims that the step added and removed.
#[derive(Debug, Default)]
pub(super) struct Edits {
    objects: BTreeSet<ObjectId>,
    /// Whether a class or fleet changed. Claims that this withdraws keep their dates, because they can return unedited.
    keeps_dates: bool,
    added: BTreeMap<HostKey, BTreeSet<Entry>>,
    removed: BTreeMap<HostKey, BTreeSet<Entry>>,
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
    fn explain(&self, Entry { claim, listener, .. }: &Entry) -> bool {
        self.objects.contains(&claim.source)
            || listener.as_ref().is_some_and(|(parent, gateway, _)| {
                self.objects.contains(parent)
                    || self.objects.contains(&ObjectId::new("Gateway", gateway.clone()))
                    || self.objects.contains(&ObjectId::new("Namespace", NamespacedName::new("", claim.namespace())))
            })
    }
}

/// Claims with their ports.
type PortedClaims = Vec<(ListenerName, Claim)>;

impl Engine {
    /// Like [`Engine::apply`], but an edit cannot take a host from another namespace: the claims that it adds get
    /// [dates](crate::ClusterState::claim_dates). An edit replaces an object that has the same UID and creation time,
    /// or one of `repaired`, whose previous version in the API server could not be decoded.
    pub fn apply_and_date_claims(&mut self, changes: Vec<Change>, repaired: &BTreeSet<ObjectId>) -> Delta {
        let (mut edits, dates) = (Edits::default(), self.cluster.claim_dates());
        let mut prunes = !self.started && !dates.is_empty();
        for change in changes.iter().filter(|_| self.started) {
            let Some(id) = change.object_id() else { continue };
            let is_repair =
                matches!(change, Change::Put(new) if repaired.contains(&id) && !new.metadata().uid.is_empty());
            let is_edit = is_repair
                || matches!((change, self.cluster.object(&id)), (Change::Put(new), Some(old)) if {
                    let (old, new) = (old.metadata(), new.metadata());
                    let created = new.creation_timestamp;
                    old.uid == new.uid && old.creation_timestamp == created && created != NO_TIME
                });
            prunes |= !is_edit && dates.mentions(&id);
            edits.keeps_dates |= matches!(id.kind(), "IngressClass" | "GatewayClass" | "ProxyFleet");
            if is_edit && (matches!(id.kind(), "Ingress" | "Namespace") || Unit::first_of(&id).is_some()) {
                edits.objects.insert(id);
            }
        }
        self.edits = (self.started && !(edits.objects.is_empty() && dates.is_empty())).then_some(edits);
        let delta = self.apply(changes);
        if prunes {
            let mut dates = ClaimDates::clone(self.cluster.claim_dates());
            dates.prune(&|id| self.cluster.object(id), &|namespace| self.cluster.has_objects_in(namespace));
            *self.cluster.claim_dates_mut() = dates;
        }
        delta
    }

    /// Adds dates that another engine has derived. Before the first step this returns an empty delta; later, dates
    /// that are new cause a full translation.
    pub fn restore_claim_dates(&mut self, mut restored: ClaimDates) -> Delta {
        if self.started {
            restored.prune(&|id| self.cluster.object(id), &|namespace| self.cluster.has_objects_in(namespace));
        }
        let mut dates = ClaimDates::clone(self.cluster.claim_dates());
        dates.merge(&restored);
        if dates == **self.cluster.claim_dates() {
            return Delta::default();
        }
        *self.cluster.claim_dates_mut() = dates;
        if self.started { self.rebuild() } else { Delta::default() }
    }

    /// Dates the added claims, forgets the dates of the removed ones, and queues the objects whose dates changed.
    pub(super) fn date_claims(&mut self, edits: &Edits) {
        let mut changed = BTreeSet::new();
        for (host, removed) in edits.removed.iter().filter(|_| !edits.keeps_dates) {
            let dates = self.cluster.claim_dates();
            let dated: Vec<_> =
                removed.iter().filter(|entry| dates.has(&entry.claim.source, &entry.key(host))).collect();
            if dated.is_empty() {
                continue;
            }
            let left: BTreeSet<_> = self.entries(host).map(|entry| (entry.claim.source, entry.port)).collect();
            for entry in dated.into_iter().filter(|entry| !left.contains(&(entry.claim.source.clone(), entry.port))) {
                self.cluster.claim_dates_mut().remove(&entry.claim.source, &entry.key(host));
                changed.insert(&entry.claim.source);
            }
        }
        for (host, added) in &edits.added {
            for (entry, date) in self.dates_for(edits, host, added) {
                let source = &entry.claim.source;
                let Some(object) = self.cluster.object(source).map(Arc::clone) else { continue };
                self.cluster.claim_dates_mut().insert(source, &object.metadata().uid, entry.key(host), date);
                changed.insert(source);
            }
        }
        let first_unit = |id: &ObjectId| Unit::first_of(id).unwrap_or_else(|| Unit::Parse(id.key().clone()));
        self.queue.extend(changed.into_iter().map(first_unit));
    }

    /// Returns the dates for those claims of a host that an edit added ahead of a claim of another namespace.
    fn dates_for<'a>(&self, edits: &Edits, host: &HostKey, added: &'a BTreeSet<Entry>) -> Vec<(&'a Entry, i64)> {
        let edited: Vec<_> = added.iter().filter(|entry| edits.explain(entry)).collect();
        if edited.is_empty() {
            return Vec::new();
        }
        let (before, rivals) = (self.claims_before(edits, host), self.rivals(edits, host));
        // The many routes of an edited Gateway share this result.
        let mut newest_rivals = BTreeMap::new();
        let dates = edited.into_iter().filter_map(|entry| {
            let (claim, namespace) = (&entry.claim, entry.claim.namespace());
            let newest = *newest_rivals.entry((namespace, entry.port, claim.is_weak())).or_insert_with(|| {
                let (own_ports, ranks) = (self.ports(host, entry), self.ranks(host, namespace, &before));
                let is_displaced = |(port, rival): &&(ListenerName, Claim)| {
                    let rank = match own_ports.contains(port) {
                        true => ranks.get(port),
                        // The oldest claim on any port gets the ACME certificate, but the catch-all has none.
                        false if host.domain.is_any() => return false,
                        false => ranks.values().min(),
                    };
                    rival.namespace() != namespace
                        && rival.is_weak() == claim.is_weak()
                        && rank.is_none_or(|rank| rival < rank)
                };
                rivals.iter().filter(is_displaced).map(|(_, rival)| rival).max()
            });
            newest.filter(|rival| claim < *rival).map(|rival| (entry, rival.since().saturating_add(1)))
        });
        dates.collect()
    }

    /// Returns the claim with which a namespace held a host, or waited for it, on each port before the step. An older
    /// claim that did not win, such as that of a route on a conflicted listener, does not count.
    fn ranks(&self, host: &HostKey, namespace: &str, before: &PortedClaims) -> BTreeMap<ListenerName, Claim> {
        let ranks = self.owners(host).into_iter().filter_map(|(port, owner)| {
            let claims = before.iter().filter(|(on, _)| *on == port).map(|(_, claim)| claim).chain([&owner]);
            Some((port, claims.filter(|claim| claim.namespace() == namespace && **claim >= owner).min()?.clone()))
        });
        ranks.collect()
    }

    /// Returns the claims that compete with one for `host`: for the same name, for a wildcard above it, or below it.
    fn rivals(&self, edits: &Edits, host: &HostKey) -> PortedClaims {
        let above = host.parent().into_iter().chain(host.wildcards()).filter(|key| !key.domain.is_any());
        let mut rivals: PortedClaims = above.flat_map(|key| self.owners(&key)).collect();
        let suffix = host.domain.as_str().strip_prefix('*').filter(|_| !host.domain.is_any());
        let widest = suffix.and_then(|suffix| format!("**{}", suffix.trim_start_matches('*')).parse().ok());
        let widest = widest.map(|domain| host.with(&domain));
        let below = widest.iter().flat_map(|widest| self.subdomains.below(widest));
        let below = below.filter(|key| widest.as_ref() == Some(host) || key.parent().as_ref() == Some(host));
        for key in below.chain([host]) {
            rivals.extend(self.claims_before(edits, key));
            // A namespace may have moved the host to a newer object in the same step.
            let removed = self.with_ports(key, edits.removed.get(key).into_iter().flatten().cloned());
            let removed: BTreeMap<_, _> = removed.iter().map(|(port, old)| ((*port, old.namespace()), old)).collect();
            let added = self.with_ports(key, edits.added.get(key).into_iter().flatten().cloned());
            let replaces = |(port, new): &(ListenerName, Claim)| {
                removed.get(&(*port, new.namespace())).is_some_and(|old| *old < new)
            };
            rivals.extend(added.into_iter().filter(replaces));
        }
        rivals
    }

    /// Returns the winning claim on each port before the step.
    fn owners(&self, host: &HostKey) -> BTreeMap<ListenerName, Claim> {
        let of_ingress =
            self.stages.hosts.get(host).into_iter().flat_map(|state| {
                state.ports.listeners().into_iter().map(|port| (port, Claim::of_ingress(&state.owner)))
            });
        let of_ports = self.stages.gateway.owners.get(host).into_iter().flat_map(SmallMap::iter);
        of_ingress.chain(of_ports.map(|(port, owner)| (*port, owner.claim.clone()))).collect()
    }

    fn claims_before(&self, edits: &Edits, host: &HostKey) -> PortedClaims {
        let added = edits.added.get(host);
        let kept = self.entries(host).filter(|entry| added.is_none_or(|added| !added.contains(entry)));
        self.with_ports(host, kept.chain(edits.removed.get(host).into_iter().flatten().cloned()))
    }

    /// Returns the current claims for a host.
    fn entries(&self, host: &HostKey) -> impl Iterator<Item = Entry> + use<> {
        let ingresses = self.stages.claims.host(host).into_iter().flat_map(|claims| claims.all());
        let mut entries: Vec<_> = ingresses.map(Entry::of_ingress).collect();
        for (port, claims) in self.stages.gateway.claims.get(host).into_iter().flat_map(SmallMap::iter) {
            entries
                .extend(claims.listeners.keys().map(|(claim, id)| Entry::on_listener(claim, *port, id, &host.domain)));
            for ((id, hostname), routes) in claims.routes.iter() {
                entries.extend(routes.keys().map(|claim| Entry::on_listener(claim, *port, id, hostname)));
            }
        }
        entries.into_iter()
    }

    fn with_ports(&self, host: &HostKey, entries: impl Iterator<Item = Entry>) -> PortedClaims {
        let each_port =
            |entry: Entry| self.ports(host, &entry).into_iter().map(move |port| (port, entry.claim.clone()));
        entries.flat_map(each_port).collect()
    }

    fn ports(&self, host: &HostKey, entry: &Entry) -> Vec<ListenerName> {
        let fleet = self.stages.fleets.get(&host.fleet).and_then(|fleet| fleet.settings());
        match (entry.port, fleet) {
            (None, Some(fleet)) => vec![ListenerName::tcp(fleet.http_port), ListenerName::tcp(fleet.https_port)],
            (port, _) => port.into_iter().collect(),
        }
    }
}
