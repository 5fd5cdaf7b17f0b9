//! The unit of a host decides its owner, and then what serves each of its ports.

use std::collections::BTreeSet;
use std::sync::Arc;

use compact_str::CompactString;
use config::ListenerName;

use super::{Key, View};
use crate::collections::{SmallMap, SmallSet};
use crate::gateway::host::{self, ListenerHosts};
use crate::gateway::parent::ParentView;
use crate::ingress::hosts::{self, HostState};
use crate::ingress::rules::FleetView;
use crate::model::HostKey;
use crate::owner_table::{Row, Scope};
use crate::tenancy::domains::Assignment;
use crate::tenancy::host_grants::Grants;
use crate::tenancy::owner::{self, Wildcard};
use crate::tenancy::port_claims::{Claim, PortClaims};
use crate::tenancy::port_owner::{Contest, HostOwners, Wider};

/// The result of the unit of a host.
#[derive(Default)]
pub(crate) struct DecidedHost {
    pub(crate) owners: Option<HostOwners>,
    /// The namespaces whose routes are served on each port. It is apart from `owners`, so that a namespace that joins
    /// a host does not rebuild the routes of all others.
    pub(crate) served: SmallSet<(ListenerName, CompactString)>,
    pub(crate) ingress: Option<HostState>,
    pub(crate) listeners: Option<ListenerHosts>,
    /// See [`crate::tenancy::shared_hosts`].
    pub(crate) is_shared: bool,
}

impl View<'_> {
    pub(crate) fn decide_host(&self, key: &HostKey) -> DecidedHost {
        let Some((fleet, rules)) = self.fleet(&key.fleet).zip(self.rules(&key.fleet)) else {
            return DecidedHost::default();
        };
        self.reads(|| Key::Claims(key.clone()));
        let no_ports = SmallMap::default();
        let no_claims = PortClaims::default();
        let ports = self.stages.gateway.claims.get(key).unwrap_or(&no_ports);
        let default_ports = [fleet.http_port, fleet.https_port].map(ListenerName::tcp);
        let has_one_gateway = key.fleet.is_of_gateway();
        let scope_of = |port| Scope::of(&key.domain, port, !has_one_gateway && default_ports.contains(&port));
        let wider_keys = self.stages.wider_hosts(key);
        let wider: Vec<_> = wider_keys.iter().filter_map(|key| Some((key, self.owners(key)?))).collect();
        let wildcards = if has_one_gateway { Vec::new() } else { self.wildcards(&wider) };

        let mut decided = DecidedHost::default();
        let mut owners = HostOwners::default();
        let is_assigned_host = self.stages.is_assigned_host(key);
        let of_name = (self.stages.claims.host(key).is_some() || is_assigned_host).then_some(Scope::Host);
        for scope in ports.keys().copied().map(scope_of).chain(of_name).collect::<BTreeSet<_>>() {
            let in_scope = || ports.iter().filter(|(port, _)| scope_of(**port) == scope);
            let ingresses = if scope == Scope::Host { self.stages.claims.host(key) } else { None };
            let has_names = in_scope().all(|(_, claims)| claims.has_hostnames());
            let assignment = if has_names { rules.domains.find(&key.domain) } else { Assignment::Open };
            let is_allowed = |namespace: &str| assignment.allows(namespace, |name| self.namespace_labels(name));
            let candidates = owner::candidates(&key.domain, ingresses, in_scope().map(|(_, claims)| claims));
            let ownership =
                owner::decide(&key.domain, candidates, self.row(key, scope), &wildcards, assignment, &is_allowed);

            let mut grants = Grants {
                ownership: &ownership,
                is_allowed: &is_allowed,
                delegates: BTreeSet::new(),
                shares_hosts: rules.settings.tenancy.cross_namespace_paths,
                has_one_gateway,
                is_assigned_explicitly: assignment.is_explicit(),
            };
            in_scope().for_each(|(_, claims)| grants.delegate(&key.domain, claims));
            let ingress = ownership.as_ref().ok().and_then(|owner| ingresses?.of(&owner.namespace)?.oldest());
            let mut contested: BTreeSet<_> = in_scope().map(|(port, _)| *port).collect();
            // Nothing reads the ports of a name that only Ingresses claim.
            let has_readers = key.domain.is_wildcard() || !ports.is_empty() || is_assigned_host;
            if scope == Scope::Host && !has_one_gateway && has_readers {
                contested.extend(default_ports);
            }
            for port in contested {
                let is_default_port = default_ports.contains(&port);
                let contest = Contest {
                    domain: &key.domain,
                    grants: &grants,
                    ingress: if is_default_port { ingress.map(Claim::of_ingress) } else { None },
                    claims: ports.get(&port).unwrap_or(&no_claims),
                    wider: wider.iter().filter_map(|(key, owners)| Wider::new(&key.domain, owners, port)).collect(),
                    route_holder: self.row(key, Scope::Routes(port)).map(|row| &*row.namespace),
                    assignment: is_assigned_host.then_some(assignment),
                    is_default_port,
                };
                let (owner, served) = contest.decide();
                for namespace in served.into_iter() {
                    _ = decided.served.insert((port, namespace.into()), ())
                }
                decided.is_shared |= owner.is_shared;
                owners.ports.insert(port, (scope, owner));
            }
            if ingresses.is_some() {
                decided.is_shared |= ingress.is_some() && rules.shares_host(&key.domain);
                decided.ingress = hosts::decide(self, key, &ownership, &owners, &is_allowed);
            }
            owners.scopes.insert(scope, Arc::new(ownership));
        }
        decided.listeners = host::build(key, ports, &owners, fleet.https_port);
        DecidedHost { owners: Some(owners), ..decided }
    }

    pub(super) fn owners(&self, host: &HostKey) -> Option<&HostOwners> {
        self.reads(|| Key::Owners(host.clone()));
        self.stages.owners.get(host)
    }

    /// The owner table is read without a key. A step changes it only at its end, to what every unit has decided.
    fn row(&self, host: &HostKey, scope: Scope) -> Option<&Row> {
        self.cluster.owner_table().get(host.row(scope))
    }

    fn wildcards<'k>(&'k self, wider: &[(&'k HostKey, &'k HostOwners)]) -> Vec<Wildcard<'k>> {
        let wildcards = wider.iter().filter_map(|(key, owners)| {
            let owner = owners.owner().filter(|owner| owner.covers_names_below(&key.domain))?;
            Some(Wildcard {
                domain: &key.domain,
                owner,
                row: self.row(key, Scope::Host).filter(|row| row.namespace == owner.namespace),
            })
        });
        wildcards.collect()
    }
}
