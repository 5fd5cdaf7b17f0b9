//! Records who claims each host, and dates the claims that would displace them although no edit was seen (ADR 0088).

use std::collections::BTreeSet;

use config::ListenerName;

use super::Engine;
use super::entries::{Edits, Entry, PortedClaims};
use crate::claim_record::{ClaimRecord, HostDigest, Recorded};
use crate::model::HostKey;
use crate::tenancy::port_claims::Claim;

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

    /// Returns the dates for those of `entries` that are not recorded and rank ahead of a recorded claim.
    pub(super) fn dates_for_unrecorded<'a>(
        &self,
        host: &HostKey,
        entries: impl Iterator<Item = &'a Entry>,
    ) -> Vec<(&'a Entry, i64)> {
        let mut rivals = None;
        let mut dates = Vec::new();
        for entry in entries.filter(|entry| entry.claim.since() < self.now.saturating_sub(NEW_FOR)) {
            let (claim, namespace) = (&entry.claim, entry.claim.namespace());
            for port in self.ports(host, entry) {
                let rank = self.recorded(claim, host, port);
                if rank.is_some_and(|rank| rank <= claim.since()) {
                    continue;
                }
                let [same, related] = &*rivals.get_or_insert_with(|| self.recorded_rivals(host));
                // The oldest claim on any port gets the ACME certificate, but the catch-all has none.
                let own = same.iter().filter(|rival| rival.claim.namespace() == namespace);
                let elsewhere = own.map(|own| own.date).min();
                let is_displaced = |rival: &&Rival| {
                    let rank = if rival.port == port { rank } else { elsewhere };
                    (rival.port == port || !host.domain.is_any())
                        && rival.claim.namespace() != namespace
                        && rival.claim.is_weak() == claim.is_weak()
                        && (*claim < rival.claim || claim.since() < rival.date)
                        && rank.is_none_or(|rank| claim.since() < rank && rival.date <= rank)
                };
                let displaced = same.iter().chain(related).filter(is_displaced);
                dates.extend(displaced.map(|rival| rival.date).max().map(|date| (entry, date.saturating_add(1))));
            }
        }
        dates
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
        let removed = edits.removed.iter().filter(|_| !edits.keeps_dates).map(|changed| (changed, false));
        let (mut old, mut hosts) = (Vec::new(), BTreeSet::new());
        for ((host, entries), is_added) in edits.added.iter().map(|changed| (changed, true)).chain(removed) {
            for (port, claim) in self.with_ports(host, entries.iter().cloned()) {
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

    /// Replaces the record after a full translation.
    pub(super) fn record_all_claims(&mut self) {
        let current: Vec<_> = self.claimed_hosts().iter().flat_map(|host| self.current(host)).collect();
        let present: BTreeSet<_> = self.cluster.namespaces_with_objects().collect();
        // The proxies of a rejected fleet keep their configuration, so its claims still count.
        if self.stages.fleets.sorted().iter().all(|(name, fleet)| name.is_of_gateway() || fleet.settings().is_some()) {
            self.record.keep_absent(|namespace| !present.contains(namespace), self.now);
        }
        self.record.update(&[], &current, |_| false, self.now);
        self.record_version += 1;
    }

    pub(super) fn claimed_hosts(&self) -> BTreeSet<HostKey> {
        let hosts = self.stages.claims.host_keys().chain(self.stages.gateway.claims.host_keys());
        hosts.filter(|host| !host.fleet.is_of_gateway()).cloned().collect()
    }
}
