//! Records who claims each host, and dates the claims that would displace them although no edit was seen (ADR 0088).

use std::collections::{BTreeMap, BTreeSet};

use config::ListenerName;

use super::Engine;
use super::entries::{Edits, Entry, PortedClaims};
use crate::claim_record::{ClaimRecord, HostDigest, Recorded};
use crate::model::HostKey;
use crate::objects::{GatewayObjectSpec, Object};
use crate::tenancy::port_claims::{Claim, ClaimKind};

/// The creation time alone ranks a claim for this many seconds, so that replicas agree on objects that were created
/// together, in whichever order their watches deliver them.
const NEW_FOR: i64 = 60;

/// A claim of a namespace that is recorded for its host.
struct Rival {
    port: ListenerName,
    claim: Claim,
    /// The date of the claim, or the recorded one if an edit has moved the host to an older object.
    date: i64,
}

fn digest(host: &HostKey, port: Option<ListenerName>, claim: &Claim) -> HostDigest {
    HostDigest::new(&host.fleet, &host.domain, port, claim.is_weak())
}

impl Engine {
    /// Returns the record of all claims, as of the last [`Engine::apply_and_date_claims`].
    pub fn claim_record(&self) -> &ClaimRecord {
        &self.record
    }

    /// Returns a number that changes whenever [`Engine::claim_record`] does.
    pub fn claim_record_version(&self) -> u64 {
        self.record_version
    }

    /// Sets the record of another engine. No claim that arrives later displaces those in it, unless it is new.
    pub fn restore_claim_record(&mut self, record: ClaimRecord) {
        self.record = record;
        self.record_version += 1;
    }

    /// Returns the dates that keep the added `entries` of a host from displacing a recorded claim, whether that is
    /// present or withdrawn. `edits` is `None` in the first step.
    pub(super) fn dates_from_record<'a>(
        &self,
        host: &HostKey,
        entries: impl IntoIterator<Item = &'a Entry>,
        edits: Option<&Edits>,
    ) -> Vec<(&'a Entry, i64)> {
        let is_wildcard = host.domain.is_wildcard() && !host.domain.is_any();
        // The record has only digests, so any withdrawn claim may be for a name below a wildcard.
        let newest_withdrawn = is_wildcard.then(|| self.record.newest_withdrawn()).flatten();
        let (mut rivals, mut withdrawn, mut dates) = (None, BTreeMap::new(), Vec::new());
        for entry @ Entry { claim, listener, .. } in entries {
            let is_new = claim.since() >= self.now.saturating_sub(NEW_FOR);
            // A route that has the hostname of its listener covers nothing by itself.
            let inherits = claim.kind == ClaimKind::Route && listener.as_ref().is_some_and(|it| it.2 == host.domain);
            let may_cover = !inherits && edits.is_none_or(|edits| edits.objects.contains(&claim.source));
            let covered = newest_withdrawn.filter(|newest| may_cover && claim.since() <= *newest);
            if is_new && covered.is_none() {
                continue;
            }
            for port in self.ports(host, entry) {
                let rank = self.recorded(claim, host, port);
                dates.extend(covered.filter(|_| rank.is_none()).map(|date| (entry, date.saturating_add(1))));
                if is_new || rank.is_some_and(|rank| rank <= claim.since()) {
                    continue;
                }
                // An edit that was seen is dated against the present claims by `dates_for`.
                if edits.is_none_or(|edits| !edits.explain(entry)) {
                    let rivals = rivals.get_or_insert_with(|| self.recorded_rivals(host));
                    dates.extend(self.date_after_rivals(host, port, claim, rank, rivals).map(|date| (entry, date)));
                }
                let absent =
                    withdrawn.entry((port, claim.is_weak())).or_insert_with(|| self.withdrawn(host, port, claim));
                let displaced = absent.iter().filter(|(namespace, date)| {
                    *namespace != claim.namespace() && claim.since() <= *date && rank.is_none_or(|rank| *date <= rank)
                });
                dates.extend(displaced.map(|(_, date)| *date).max().map(|date| (entry, date.saturating_add(1))));
            }
        }
        dates
    }

    /// Returns the date for a claim that ranks ahead of a recorded one. `rank` is the recorded date of its own namespace.
    fn date_after_rivals(
        &self,
        host: &HostKey,
        port: ListenerName,
        claim: &Claim,
        rank: Option<i64>,
        [same, related]: &[Vec<Rival>; 2],
    ) -> Option<i64> {
        // The oldest claim on any port gets the ACME certificate, but the catch-all has none.
        let own = same.iter().filter(|rival| rival.claim.namespace() == claim.namespace());
        let elsewhere = own.map(|own| own.date).min();
        let is_displaced = |rival: &&Rival| {
            let rank = if rival.port == port { rank } else { elsewhere };
            (rival.port == port || !host.domain.is_any())
                && rival.claim.namespace() != claim.namespace()
                && rival.claim.is_weak() == claim.is_weak()
                && (*claim < rival.claim || claim.since() < rival.date)
                && rank.is_none_or(|rank| claim.since() < rank && rival.date <= rank)
        };
        let newest = same.iter().chain(related).filter(is_displaced).map(|rival| rival.date).max();
        newest.map(|date| self.date_after(date, elsewhere.is_some()))
    }

    /// Returns the date for a claim that must rank after `rival`. Unless its namespace already claimed the host, the claim
    /// is as new as that of a new object, so that it does not outrank the later objects of the owner.
    pub(super) fn date_after(&self, rival: i64, was_claimed: bool) -> i64 {
        rival.saturating_add(1).max(if was_claimed { i64::MIN } else { self.now })
    }

    /// Returns the namespaces and dates that are recorded for `host` or a wildcard above it, but have no claim now.
    fn withdrawn(&self, host: &HostKey, port: ListenerName, claim: &Claim) -> Vec<(&str, i64)> {
        let ports = if self.web_ports(host).contains(&port) { vec![None, Some(port)] } else { vec![Some(port)] };
        let mut withdrawn = Vec::new();
        for key in Engine::hosts_above(host).iter().chain([host]) {
            let present: BTreeSet<_> = self.entries(key).map(|entry| entry.claim.namespace().to_owned()).collect();
            for port in &ports {
                let claimants = self.record.claimants(digest(key, *port, claim));
                withdrawn.extend(claimants.filter(|(namespace, _)| !present.contains(*namespace)));
            }
        }
        withdrawn
    }

    /// Returns the recorded claims for `host`, and those for the wildcards above it and the names below it.
    fn recorded_rivals(&self, host: &HostKey) -> [Vec<Rival>; 2] {
        [vec![host.clone()], [Engine::hosts_above(host), self.hosts_below(host)].concat()].map(|hosts| {
            let rivals = hosts.iter().flat_map(|host| {
                self.with_ports(host, self.entries(host)).into_iter().filter_map(move |(port, claim)| {
                    let date = self.recorded(&claim, host, port)?.max(claim.since());
                    Some(Rival { port, claim, date })
                })
            });
            rivals.collect()
        })
    }

    /// Returns the best explicit and the best weak claim of each namespace on each port.
    fn best_claims(&self, host: &HostKey) -> PortedClaims {
        let mut claims = self.with_ports(host, self.entries(host));
        claims.sort_by(|(_, one), (_, other)| one.cmp(other));
        let mut seen = BTreeSet::new();
        claims.retain(|(port, claim)| seen.insert((*port, claim.is_weak(), claim.source.key().namespace.clone())));
        claims
    }

    /// Returns the recorded date for the namespace of `claim`.
    fn recorded(&self, claim: &Claim, host: &HostKey, port: ListenerName) -> Option<i64> {
        let get = |port| self.record.get(claim.namespace(), digest(host, port, claim));
        self.web_ports(host).contains(&port).then(|| get(None)).flatten().or_else(|| get(Some(port)))
    }

    /// Returns the entries of the record for the current claims of a host.
    fn current(&self, host: &HostKey) -> Vec<Recorded> {
        let (claims, web_ports) = (self.best_claims(host), self.web_ports(host));
        let all: BTreeSet<_> = claims.iter().map(|(port, claim)| (*port, claim)).collect();
        let entries = claims.iter().map(|(port, claim)| {
            // Most claims are for both ports, and so need one entry.
            let has_both = web_ports.contains(port) && web_ports.iter().all(|port| all.contains(&(*port, claim)));
            (claim.namespace().into(), digest(host, Some(*port).filter(|_| !has_both), claim), claim.since())
        });
        entries.collect()
    }

    /// Records the claims that a step added and removed.
    pub(super) fn record_claims(&mut self, edits: &Edits) {
        let removed = edits.removed.iter().map(|changed| (changed, false));
        let (mut old, mut hosts) = (Vec::new(), BTreeSet::new());
        for ((host, entries), is_added) in edits.added.iter().map(|changed| (changed, true)).chain(removed) {
            let (withdrawn, changed): (Vec<_>, Vec<_>) =
                entries.iter().partition(|entry| !is_added && (edits.keeps_dates || self.has_absent_parent(entry)));
            withdrawn.into_iter().for_each(|entry| self.record.withdraw(entry.claim.since()));
            for (port, claim) in self.with_ports(host, changed.into_iter().cloned()) {
                // Only the best claim of a namespace is recorded, so a host with many routes is rarely read again.
                let recorded = self.recorded(&claim, host, port);
                if recorded.is_some_and(|date| date < claim.since()) || !is_added && recorded.is_none() {
                    continue;
                }
                let ports = self.web_ports(host).into_iter().chain([port]).map(Some).chain([None]);
                old.extend(ports.map(|port| (claim.namespace().into(), digest(host, port, &claim))));
                hosts.insert(host);
            }
        }
        if !hosts.is_empty() {
            let new: Vec<_> = hosts.into_iter().flat_map(|host| self.current(host)).collect();
            self.record.update(&old, &new, |namespace| !self.cluster.has_objects_in(namespace), self.now);
            self.record_version += 1;
        }
    }

    /// Returns whether a claim attaches to an object of another namespace that has lost all its objects.
    fn has_absent_parent(&self, entry: &Entry) -> bool {
        let parents = entry.listener.iter().flat_map(|(parent, gateway, _)| [parent.key(), gateway]);
        let mut namespaces = parents.map(|key| &*key.namespace).filter(|name| *name != entry.claim.namespace());
        self.has_lost_parent(entry) && namespaces.any(|name| !self.cluster.has_objects_in(name))
    }

    /// Returns whether a route or ListenerSet names a parent in a namespace that is recorded, but has no objects.
    fn awaits_parent(&self) -> bool {
        self.cluster.gateway_objects().any(|object| {
            let Object::Gateway(object) = &**object else { return false };
            let of_set = match &object.spec {
                GatewayObjectSpec::ListenerSet(spec) => spec.parent_ref.namespace.as_deref(),
                _ => None,
            };
            let of_route = object.parents().into_iter().flatten().filter_map(|parent| parent.namespace.as_deref());
            of_route.chain(of_set).any(|name| !self.cluster.has_objects_in(name) && self.record.has(name))
        })
    }

    /// Replaces the record after a full translation.
    pub(super) fn record_all_claims(&mut self) {
        let current: Vec<_> = self.claimed_hosts().iter().flat_map(|host| self.current(host)).collect();
        // The claims that a rejected fleet or an absent Gateway has withdrawn cannot be told from deleted ones.
        let fleets = self.stages.fleets.sorted();
        let is_rejected = fleets.iter().any(|(name, fleet)| !name.is_of_gateway() && fleet.settings().is_none());
        let keeps_all = is_rejected || self.awaits_parent();
        self.record.reset(|namespace| !self.cluster.has_objects_in(namespace), keeps_all, self.now);
        self.record.update(&[], &current, |_| false, self.now);
        self.record_version += 1;
    }

    pub(super) fn claimed_hosts(&self) -> BTreeSet<HostKey> {
        let hosts = self.stages.claims.host_keys().chain(self.stages.gateway.claims.host_keys());
        hosts.filter(|host| !host.fleet.is_of_gateway()).cloned().collect()
    }
}
