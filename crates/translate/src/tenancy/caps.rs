//! Caps limit the hosts, routes, pools and ConfigMap bytes of one namespace in a fleet (ADR 0060).

use std::collections::BTreeSet;
use std::sync::Arc;

use config::Domain;

use crate::cluster::FleetName;
use crate::objects::{Caps, NamespacedName, Tenancy};
use crate::references::ReferenceView;

/// A namespace in a fleet.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Tenant {
    pub(crate) fleet: FleetName,
    pub(crate) namespace: Arc<str>,
}

/// Returns the caps that apply to a namespace.
pub(crate) fn of(tenancy: &Tenancy, namespace: &str) -> Caps {
    *tenancy.namespace_caps.get(namespace).unwrap_or(&tenancy.caps)
}

/// What one object counts against the caps, or all admitted objects together.
#[derive(Default)]
pub(crate) struct Usage<'a> {
    pub(crate) hosts: BTreeSet<&'a Domain>,
    pub(crate) routes: usize,
    pub(crate) pools: BTreeSet<String>,
    pub(crate) config_maps: BTreeSet<NamespacedName>,
}

/// The running total of one tenant.
#[derive(Default)]
pub(crate) struct Quota<'a> {
    used: Usage<'a>,
    config_map_bytes: usize,
}

impl<'a> Quota<'a> {
    /// Adds an object, or returns the name and value of the first cap that it would exceed.
    pub(crate) fn add(
        &mut self,
        view: &dyn ReferenceView,
        new: Usage<'a>,
        caps: Caps,
    ) -> Result<(), (&'static str, u32)> {
        let used = &mut self.used;
        let maps = new.config_maps.difference(&used.config_maps).filter_map(|name| view.config_map(name));
        let bytes = self.config_map_bytes + maps.map(|map| map.bytes).sum::<usize>();
        let totals = [
            ("hosts", caps.hosts, used.hosts.len() + new.hosts.difference(&used.hosts).count()),
            ("routes", caps.routes, used.routes + new.routes),
            ("pools", caps.pools, used.pools.len() + new.pools.difference(&used.pools).count()),
            ("configMapBytes", caps.config_map_bytes, bytes),
        ];
        if let Some((name, cap, _)) = totals.into_iter().find(|(_, cap, total)| *cap > 0 && *total > *cap as usize) {
            return Err((name, cap));
        }
        used.hosts.extend(new.hosts);
        used.routes += new.routes;
        used.pools.extend(new.pools);
        used.config_maps.extend(new.config_maps);
        self.config_map_bytes = bytes;
        Ok(())
    }
}
