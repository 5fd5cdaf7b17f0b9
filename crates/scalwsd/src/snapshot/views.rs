//! Finds what the traffic views need from the configuration. Each function visits every fragment.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use traffic_views::{Backend, Ejection, Scope};

use super::Snapshot;
use crate::upstream::member_sets::Targets;

impl Snapshot {
    /// Returns the namespaces that have a route or a login.
    pub(crate) fn namespaces(&self) -> HashSet<String> {
        let mut namespaces: HashSet<String> = self.logins.namespaces().map(str::to_owned).collect();
        self.router.for_each_fragment(&mut |fragment| {
            let namespace = fragment.payload().series.local().namespace();
            if !namespaces.contains(namespace) {
                namespaces.insert(namespace.to_owned());
            }
        });
        namespaces
    }

    /// Returns, for each scope, the ejected endpoints of the Services that its routes forward to.
    pub(crate) fn ejections(&self, scopes: &[Scope]) -> Vec<Vec<Ejection>> {
        if scopes.is_empty() {
            return Vec::new();
        }

        // Tenants choose the number of both scopes and fragments, so not every pair is compared.
        let mut by_namespace: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (index, scope) in scopes.iter().enumerate() {
            by_namespace.entry(&scope.namespace).or_default().push(index);
        }

        // Many routes and pools can share their endpoints.
        let mut backends = vec![BTreeMap::new(); scopes.len()];
        self.router.for_each_fragment(&mut |fragment| {
            let routes = fragment.payload();
            let namespace = routes.series.local().namespace();
            let Some(indexes) = by_namespace.get(namespace) else { return };

            let object = routes.series.local().object();
            for index in indexes.iter().filter(|index| scopes[**index].covers(namespace, object)) {
                let found = &mut backends[*index];
                for pool in routes.by_claim.iter().flatten().flat_map(|route| route.pools()) {
                    found.insert((Arc::clone(&pool.service), Arc::as_ptr(&pool.targets)), Arc::clone(&pool.targets));
                }
            }
        });

        let of_scope = |found: BTreeMap<(Arc<str>, _), Arc<Targets>>| {
            found.iter().flat_map(|((service, _), targets)| ejections_of(service, targets)).collect()
        };
        backends.into_iter().map(of_scope).collect()
    }
}

fn ejections_of(service: &str, targets: &Targets) -> Vec<Ejection> {
    let mut ejections = Vec::new();
    for member in targets.load().iter() {
        let Some(reason) = member.ejection_reason() else { continue };
        let backend = Backend { service: Some(service.to_owned()), address: Some(member.address), pod: None };
        ejections.push(Ejection { backend, reason: reason.to_owned(), proxies: 0 });
    }
    ejections
}
