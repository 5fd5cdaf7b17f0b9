//! The engine writes the owners that a step has decided to the owner table.

use std::collections::BTreeSet;

use compact_str::CompactString;
use config::Domain;

use super::Engine;
use crate::ingress::parse::{HOSTS_MAX, Parsed};
use crate::model::{Delta, HostKey};
use crate::objects::NamespacedName;
use crate::owner_table::{OwnerTable, RowHost, Scope};
use crate::stages::Unit;
use crate::tenancy::port_owner::HostOwners;

/// What a step does with a row of the owner table.
#[derive(Clone, Debug, Default)]
pub(super) struct RowChange {
    host: Option<RowHost>,
    /// `None` releases the row.
    namespace: Option<CompactString>,
}

impl Engine {
    /// Applies the table of another engine or of a backup, whose rows replace those of this one. Before the first step,
    /// the delta is empty.
    pub fn restore_owner_table(&mut self, stored: &OwnerTable) -> Delta {
        let stored = &self.without_outdated_rows(stored);
        let mut changed = self.cluster.owner_table_mut().overwrite(stored);
        if !self.started {
            return Delta::default();
        }
        // The units hold again what is claimed.
        self.changed_rows.extend(changed.iter().map(|id| (*id, RowChange::default())));
        let restored = changed.iter().filter_map(|id| self.cluster.owner_table().get(*id)?.host.clone());
        let restored = restored.map(|(fleet, domain)| HostKey { fleet, domain });
        self.queue.extend(restored.chain(self.reservations.hosts().cloned()).map(Unit::host));

        for (host, owners) in self.stages.owners.sorted() {
            // A name has no row if it came after a wildcard of another namespace, which this engine may not know.
            let row = host.row(Scope::Host);
            if stored.get(row).is_none_or(|row| row.is_released)
                && let Some(owner) = owners.owner()
            {
                let wider = self.stages.wider_hosts(host).into_iter();
                if wider
                    .filter(|key| !key.domain.is_any() && self.stages.is_claimed(key))
                    .filter_map(|key| stored.get(key.row(Scope::Host)))
                    .any(|row| !row.is_released && row.namespace != owner.namespace)
                {
                    self.cluster.owner_table_mut().set(row, None);
                    changed.insert(row);
                }
            }
            let of_routes = owners.ports.keys().map(|port| Scope::Routes(*port));
            let mut scopes = owners.scopes.keys().copied().chain(of_routes).chain([Scope::Keeper]);
            if scopes.any(|scope| changed.contains(&host.row(scope))) {
                self.queue.insert(Unit::host(host.clone()));
            }
        }
        self.run();
        self.ledger.finish()
    }

    /// Notes the rows of a host before and after its unit.
    pub(super) fn queue_rows(&mut self, host: &HostKey, new: Option<&HostOwners>) {
        let change = |namespace: Option<&str>| RowChange {
            host: Some((host.fleet.clone(), host.domain.clone())),
            namespace: namespace.map(Into::into),
        };
        let old = self.stages.owners.get(host).into_iter().flat_map(HostOwners::rows);
        self.changed_rows.extend(old.map(|(scope, _)| (host.row(scope), change(None))));

        let Some(new) = new else { return };
        // A row that another engine has released learns its host here.
        let unowned = new.scopes.iter().filter(|(_, ownership)| ownership.is_err());
        self.changed_rows.extend(unowned.map(|(scope, _)| (host.row(*scope), change(None))));
        self.changed_rows.extend(new.rows().map(|(scope, namespace)| (host.row(scope), change(Some(namespace)))));
    }

    /// Also queues the hosts that lose their reservation because there are too many.
    pub(super) fn flush_rows(&mut self) {
        let now = self.cluster.time();
        let table = self.cluster.owner_table_mut();
        for (id, RowChange { host, namespace }) in std::mem::take(&mut self.changed_rows) {
            table.update(id, host, namespace.as_deref(), now);
        }
        self.queue.extend(table.expire(now).into_iter().map(|(fleet, domain)| Unit::host(HostKey { fleet, domain })));
    }

    /// Makes an Ingress that is too large to claim all its hosts keep those that its namespace holds, wherever it lists
    /// them (ADR 0016). Returns whether it must be parsed again.
    pub(super) fn pin_hosts(&mut self, key: &NamespacedName, parsed: Option<(&Parsed, &BTreeSet<Domain>)>) -> bool {
        let mut pinned = BTreeSet::new();
        if let Some((parsed, unclaimed)) = parsed
            && let Some(fleet) = &parsed.fleet
            && !unclaimed.is_empty()
        {
            let is_held = |domain: &&Domain| {
                let row = HostKey { fleet: fleet.clone(), domain: (*domain).clone() }.row(Scope::Host);
                self.cluster.owner_table().get(row).is_some_and(|row| row.namespace == key.namespace)
            };
            pinned.extend(parsed.domains.keys().chain(unclaimed).filter(is_held).take(HOSTS_MAX).cloned());
        }
        self.cluster.pin_hosts(key, pinned)
    }
}
