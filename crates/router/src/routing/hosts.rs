//! Looks up a name among the hosts and route hostnames of one listener.

use std::iter::{once, successors};
use std::sync::Arc;

use config::Domain;

use super::domain_map::{DomainKey, DomainMap};
use super::matched_host::MatchedHost;
use super::table::{HostTable, HostnameTable};

/// The route tables of one listener.
#[derive(Debug)]
pub(crate) struct Hosts<F, H> {
    pub(crate) tables: DomainMap<Arc<HostTable<F, H>>>,
    /// For each hostname, one table per host that it narrows, the most specific host first. Usually there is one.
    hostnames: DomainMap<Arc<[HostnameTable<F>]>>,
}

impl<F, H> Clone for Hosts<F, H> {
    fn clone(&self) -> Hosts<F, H> {
        Hosts { tables: self.tables.clone(), hostnames: self.hostnames.clone() }
    }
}

impl<F, H> Default for Hosts<F, H> {
    fn default() -> Hosts<F, H> {
        Hosts { tables: DomainMap::default(), hostnames: DomainMap::default() }
    }
}

impl<F, H> Hosts<F, H> {
    pub(crate) fn hostname(&self, host: &Domain, hostname: DomainKey<'_>) -> Option<&HostnameTable<F>> {
        self.hostnames.get(hostname)?.iter().find(|table| table.host == *host)
    }

    /// Puts the table of a hostname, or removes it if it is empty.
    pub(crate) fn set_hostname(&mut self, hostname: &Domain, table: HostnameTable<F>) {
        let old = self.hostnames.get(DomainKey::of(hostname)).into_iter().flat_map(|tables| tables.iter());
        let mut tables: Vec<_> = old.filter(|other| other.host != table.host).cloned().collect();
        if !table.index.is_empty() {
            tables.insert(tables.partition_point(|other| table.host.includes(&other.host)), table);
        }
        self.hostnames.set(hostname, (!tables.is_empty()).then(|| tables.into()));
    }

    /// Looks up a lowercase name.
    pub(crate) fn find(&self, name: &str) -> Option<MatchedHost<'_, F, H>> {
        let mut key = DomainKey::Exact(name);
        loop {
            // The hostnames of this host are more specific, so none of them covers the name.
            if let Some(table) = self.tables.get(key) {
                return Some(MatchedHost { table, hostnames: Vec::new() });
            }
            if let Some(first) = self.hostnames.get(key).and_then(|tables| tables.first()) {
                let wider = successors(key.wider(), |key| key.wider());
                let hostnames = once(first).chain(wider.filter_map(|key| self.hostname(&first.host, key))).collect();
                return Some(MatchedHost { table: self.tables.get(DomainKey::of(&first.host))?, hostnames });
            }
            key = key.wider()?;
        }
    }
}
