//! These units index claims and decide hosts and aliases.

use std::collections::BTreeSet;
use std::sync::Arc;

use compact_str::CompactString;
use config::ListenerName;

use crate::collections::{SmallMap, SmallSet};
use crate::engine::Engine;
use crate::fleet;
use crate::gateway::host::ListenerHosts;
use crate::ingress::claims::Registration;
use crate::ingress::hosts::{HostState, alias};
use crate::ingress::parse::Parsed;
use crate::ingress::tls::TlsChoices;
use crate::model::HostKey;
use crate::objects::NamespacedName;
use crate::stages::{DecidedHost, Key, Unit, View, emit};
use crate::tenancy::claims::HostClaims;

impl Engine {
    /// Updates the claim indexes for one Ingress.
    pub(super) fn register(&mut self, key: &NamespacedName) {
        let Some(ingress) = self.stages.ingresses.get_mut(key) else { return };
        let new = ingress.parsed.clone().map(|parsed| (parsed, ingress.tls.clone()));
        if ingress.registered == new {
            return;
        }
        let registration = |of: &Option<(Arc<Parsed>, Option<Arc<TlsChoices>>)>| {
            let made = of.as_ref().map(|(parsed, tls)| Registration::new(parsed, tls.as_deref()));
            made.unwrap_or_default()
        };
        let old = registration(&std::mem::replace(&mut ingress.registered, new.clone()));
        let new = registration(&new);
        let mut hosts = BTreeSet::new();
        for (host, claim) in &old.hosts {
            if new.hosts.get(host) != Some(claim) {
                self.stages.claims.remove_host(host, &claim.0);
                self.stages.requests.remove(host, &claim.0.claimant);
                hosts.insert(host.clone());
            }
        }
        for (host, claim) in &new.hosts {
            if !old.hosts.contains_key(host) {
                self.index_paths_of_only_claimant(host);
            }
            if old.hosts.get(host) != Some(claim) {
                self.stages.claims.add_host(host, &claim.0);
                claim.1.iter().for_each(|request| self.stages.requests.add(host, &claim.0.claimant, request));
                hosts.insert(host.clone());
            }
        }
        for host in hosts {
            self.invalidate(&Key::Claims(host));
        }
        for (slot, contender) in old.slots.iter().filter(|slot| new.slots.binary_search(slot).is_err()) {
            if self.stages.paths.remove_path(slot, contender) {
                self.invalidate(&Key::Path(slot.clone().into()));
            }
        }
        for contenders in new.slots.chunk_by(|(one, _), (other, _)| one == other) {
            for entry @ (slot, contender) in contenders {
                let has_rivals = || self.stages.claims.host(&slot.host).is_some_and(|claims| claims.only().is_none());
                let is_due = contenders.len() > 1 || old.slots.binary_search(entry).is_err() && has_rivals();
                if is_due && self.stages.paths.add_path(slot.clone(), contender.clone()) {
                    self.invalidate(&Key::Path(slot.clone().into()));
                }
            }
        }
    }

    /// Indexes the paths of the only Ingress on a host, before a second one claims it.
    fn index_paths_of_only_claimant(&mut self, host: &HostKey) {
        let only = self.stages.claims.host(host).and_then(HostClaims::only);
        let registered = only.and_then(|only| self.stages.ingresses.get(&only.source)?.registered.as_ref());
        for (slot, contender) in registered.into_iter().flat_map(|(parsed, _)| parsed.slots_on(host.clone())) {
            self.stages.paths.add_path(slot, contender);
        }
    }

    pub(super) fn host(&mut self, unit: &Unit, key: &HostKey) {
        self.stages.note_release(&self.cluster, key);
        let claimed = self.stages.is_claimed(key) || self.stages.is_protected_host(key);
        self.declare_while(unit, claimed);
        self.subdomains.set(key, claimed);
        let decided = claimed.then(|| View::new(&self.cluster, &self.stages, unit).decide_host(key));
        let DecidedHost { owners, served, ingress, listeners, answers, reservations, waiting } =
            decided.unwrap_or_default();
        if self.stages.login_hosts.set(key, answers) {
            self.invalidate(&Key::LoginHost(key.domain.clone()));
        }
        self.record_owner_changes(key, owners.as_ref());
        self.waiting.set(key, (!waiting.is_empty()).then_some(waiting));
        self.reservations.set(key, reservations);
        self.queue_rows(key, owners.as_ref());
        if self.stages.owners.get(key) != owners.as_ref() {
            self.stages.owners.set(key, owners);
            self.invalidate(&Key::Owners(key.clone()));
        }
        self.set_served_routes(key, served);
        self.set_listener_hosts(key, listeners);
        self.set_ingress_host(key, ingress);
    }

    /// Queues the routes of the namespaces that are newly served or refused.
    fn set_served_routes(&mut self, key: &HostKey, new: SmallSet<(ListenerName, CompactString)>) {
        for (port, claims) in self.stages.gateway.claims.get(key).into_iter().flat_map(SmallMap::iter) {
            for (group, _) in claims.route_groups() {
                if self.stages.serves_routes(key, *port, &group.namespace)
                    != new.contains(&(*port, group.namespace.clone()))
                {
                    self.queue.extend(claims.routes(group).map(|(claim, _)| Unit::RouteOutput(claim.source.clone())));
                }
            }
        }
        self.stages.gateway.served_routes.set(key, (!new.is_empty()).then_some(new));
    }

    fn set_listener_hosts(&mut self, key: &HostKey, new: Option<ListenerHosts>) {
        if self.stages.gateway.hosts.get(key) == new.as_ref() {
            return;
        }
        for new in new.iter() {
            self.refcounts.update(&key.fleet, &new.shared, true);
        }
        if let Some(old) = self.stages.gateway.hosts.set(key, new) {
            self.refcounts.update(&key.fleet, &old.shared, false);
            old.resources.iter().for_each(|resource| self.ledger.resource(&key.fleet, &resource.id, None));
        }
        self.emit_host(key);
    }

    fn set_ingress_host(&mut self, key: &HostKey, new: Option<HostState>) {
        let old = self.stages.hosts.get(key).cloned();
        if old.as_deref() == new.as_ref() {
            return;
        }
        for (name, claim) in old.iter().flat_map(|state| state.alias_claims(key)) {
            self.stages.alias_claims.or_default(&name).remove(&claim);
            self.invalidate(&Key::AliasClaims(name));
        }
        for (name, claim) in new.iter().flat_map(|state| state.alias_claims(key)) {
            self.stages.alias_claims.or_default(&name).insert(claim, ());
            self.invalidate(&Key::AliasClaims(name));
        }
        let served = self.stages.served(key).cloned();
        self.stages.hosts.set(key, new.map(Arc::new));
        self.serve(key, served.as_deref());
        self.invalidate(&Key::Host(key.clone()));
    }

    pub(super) fn alias(&mut self, unit: &Unit, key: &HostKey) {
        let requested = self.stages.alias_claims.get(key).is_some_and(|alias_claims| !alias_claims.is_empty());
        self.declare_while(unit, requested);
        if !requested {
            self.stages.alias_claims.remove(key);
        }
        let new = alias::decide(&View::new(&self.cluster, &self.stages, unit), key);
        if self.stages.aliases.get(key) == new.as_ref() {
            return;
        }
        let served = self.stages.served(key).cloned();
        self.stages.aliases.set(key, new);
        self.serve(key, served.as_deref());
        self.invalidate(&Key::Alias(key.clone()));
    }

    /// Replaces the resources of a host name and their references.
    fn serve(&mut self, key: &HostKey, old: Option<&HostState>) {
        if let Some(new) = self.stages.served(key) {
            self.refcounts.update(&key.fleet, &new.shared(), true);
        }
        if let Some(old) = old {
            self.refcounts.update(&key.fleet, &old.shared(), false);
            let route = self.stages.unmatched(&key.fleet).and_then(|unmatched| unmatched.route.as_ref());
            let last = route.map(|_| fleet::default_backend_fragment(&key.fleet, &key.domain));
            for id in old.ports.ids(key).into_iter().chain(last) {
                self.ledger.resource(&key.fleet, &id, None);
            }
        }
        self.emit_host(key);
    }

    /// Writes the resources of a host. For TLS passthrough it runs again once the Ingress has resolved its pool.
    pub(super) fn emit_host(&mut self, key: &HostKey) {
        for resource in emit::host(&self.stages, key) {
            self.ledger.put(&key.fleet, resource);
        }
    }
}
