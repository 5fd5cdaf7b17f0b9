//! A claim that an edit adds is dated after the claims of other namespaces that it would displace (ADR 0087).
//!
//! This happens in the middle of a step: the claim indexes are up to date, but no host has been decided again. So the
//! previous owners are still known, and no result ever depends on the undated claim.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::ListenerName;

use super::Engine;
use super::entries::{Edits, Entry, PortedClaims};
use crate::claim_dates::ClaimDates;
use crate::cluster::Change;
use crate::model::{Delta, HostKey};
use crate::objects::{NO_TIME, ObjectId};
use crate::stages::Unit;
use crate::tenancy::port_claims::Claim;

impl Engine {
    /// Like [`Engine::apply`], but an edit cannot take a host from another namespace: the claims that it adds get
    /// [dates](crate::ClusterState::claim_dates). An edit replaces an object that has the same UID and creation time,
    /// or one of `edited`, whose previous version in the API server the engine may not have seen.
    ///
    /// Any other claim that arrives, as in the first step, is dated after the [recorded claims](Engine::claim_record)
    /// that it would displace, unless its object was created in the minute before `now`, in Unix seconds.
    pub fn apply_and_date_claims(&mut self, changes: Vec<Change>, edited: &BTreeSet<ObjectId>, now: i64) -> Delta {
        self.now = now;
        let (mut edits, dates) = (Edits::default(), self.cluster.claim_dates());
        let mut prunes = !self.started && !dates.is_empty();
        for change in changes.iter().filter(|_| self.started) {
            let Some(id) = change.object_id() else { continue };
            let is_known_edit =
                matches!(change, Change::Put(new) if edited.contains(&id) && !new.metadata().uid.is_empty());
            let is_edit = is_known_edit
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
        let is_first = !self.started;
        let is_full = is_first || changes.iter().any(|change| matches!(change, Change::Settings(_)));
        self.edits = Some(edits);
        let mut delta = self.apply(changes);
        if is_first && self.date_all_claims() {
            // Nothing is published yet, so the delta must be the whole translation again.
            self.started = false;
            delta = self.rebuild();
        }
        if is_full {
            self.record_all_claims();
        }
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
        if !self.started {
            return Delta::default();
        }
        let delta = self.rebuild();
        self.record_all_claims();
        delta
    }

    /// Dates the claims of a first step that rank ahead of a recorded one. Returns whether a date changed.
    fn date_all_claims(&mut self) -> bool {
        if self.record.is_empty() {
            return false;
        }
        let mut has_changed = false;
        for host in self.claimed_hosts() {
            let entries: Vec<_> = self.entries(&host).collect();
            for (entry, date) in self.dates_from_record(&host, &entries, None) {
                has_changed = true;
                self.set_date(&host, entry, date);
            }
        }
        has_changed
    }

    fn set_date(&mut self, host: &HostKey, entry: &Entry, date: i64) {
        let source = &entry.claim.source;
        let Some(object) = self.cluster.object(source).map(Arc::clone) else { return };
        self.cluster.claim_dates_mut().insert(source, &object.metadata().uid, entry.key(host), date);
    }

    /// Dates the added claims, forgets the dates of the removed ones, and queues the objects whose dates changed.
    pub(super) fn date_claims(&mut self, edits: &Edits) {
        let mut changed = BTreeSet::new();
        for (host, removed) in edits.removed.iter().filter(|_| !edits.keeps_dates) {
            let dates = self.cluster.claim_dates();
            let dated: Vec<_> = removed
                .iter()
                .filter(|entry| dates.has(&entry.claim.source, &entry.key(host)) && !self.has_lost_parent(entry))
                .collect();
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
            let recorded = self.dates_from_record(host, added, Some(edits));
            for (entry, date) in self.dates_for(edits, host, added).into_iter().chain(recorded) {
                self.set_date(host, entry, date);
                changed.insert(&entry.claim.source);
            }
        }
        let first_unit = |id: &ObjectId| Unit::first_of(id).unwrap_or_else(|| Unit::Parse(id.key().clone()));
        self.queue.extend(changed.into_iter().map(first_unit));
    }

    /// Returns whether what a claim attaches to was deleted. The claim then keeps its date, because it can return unedited.
    pub(super) fn has_lost_parent(&self, entry: &Entry) -> bool {
        entry.listener.as_ref().is_some_and(|(parent, gateway, _)| {
            let gateway = ObjectId::new("Gateway", gateway.clone());
            self.cluster.object(parent).is_none() || self.cluster.object(&gateway).is_none()
        })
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
            let was_claimed = || before.iter().any(|(_, old)| old.namespace() == namespace);
            newest.filter(|rival| claim < *rival).map(|rival| (entry, self.date_after(rival.since(), was_claimed())))
        });
        dates.collect()
    }

    /// Returns the claim with which a namespace held a host, or waited for it, on each port before the step. An older
    /// claim that did not win, such as that of a route on a conflicted listener, does not count.
    fn ranks(&self, host: &HostKey, namespace: &str, before: &PortedClaims) -> BTreeMap<ListenerName, Claim> {
        let ranks = self.winners(host).into_iter().filter_map(|(port, owner)| {
            let claims = before.iter().filter(|(on, _)| *on == port).map(|(_, claim)| claim).chain([&owner]);
            Some((port, claims.filter(|claim| claim.namespace() == namespace && **claim >= owner).min()?.clone()))
        });
        ranks.collect()
    }

    /// Returns the claims that compete with one for `host`: for the same name, for a wildcard above it, or below it.
    fn rivals(&self, edits: &Edits, host: &HostKey) -> PortedClaims {
        let mut rivals: PortedClaims = Engine::hosts_above(host).iter().flat_map(|key| self.winners(key)).collect();
        for key in self.hosts_below(host).iter().chain([host]) {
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

    fn claims_before(&self, edits: &Edits, host: &HostKey) -> PortedClaims {
        let added = edits.added.get(host);
        let kept = self.entries(host).filter(|entry| added.is_none_or(|added| !added.contains(entry)));
        self.with_ports(host, kept.chain(edits.removed.get(host).into_iter().flatten().cloned()))
    }
}
