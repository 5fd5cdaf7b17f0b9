//! The result of each unit is stored for the units after it.

use std::sync::Arc;

use compact_str::CompactString;
use config::{ListenerName, ResourceId, TypedName};

use super::Key;
use super::gateway_results::GatewayStages;
use crate::cluster::{ClusterState, FleetName};
use crate::collections::{SmallMap, SmallSet, Table};
use crate::fleet::{FleetOutput, FleetState, Unmatched};
use crate::fleet_name::BudgetScope;
use crate::ingress::canary::Canaries;
use crate::ingress::hosts::{AliasClaim, AliasState, HostState, RequestIndex};
use crate::ingress::output::Output;
use crate::ingress::parse::Parsed;
use crate::ingress::path_claims::PathClaims;
use crate::ingress::tls::TlsChoices;
use crate::model::{BackendRef, HostKey, Members, SharedResources};
use crate::objects::NamespacedName;
use crate::owner_table::Scope;
use crate::references::backend::BackendState;
use crate::references::certificate::CertificateState;
use crate::references::derived::DerivedSets;
use crate::references::files::Files;
use crate::route_policy::NamespacePolicies;
use crate::tenancy::claims::{Claims, HostClaims};
use crate::tenancy::fleet_budget::FleetBudget;
use crate::tenancy::login_hosts::LoginHosts;
use crate::tenancy::port_claims::PortClaims;
use crate::tenancy::port_owner::HostOwners;
use crate::tenancy::reservation::Reservation;

/// The results of all units.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stages {
    pub(crate) fleets: Table<FleetName, FleetState>,
    pub(crate) fleet_outputs: Table<FleetName, FleetOutput>,
    /// One entry holds all results of an Ingress, which saves lookups.
    pub(crate) ingresses: Table<NamespacedName, IngressStages>,
    pub(crate) backends: Table<NamespacedName, BackendState>,
    pub(crate) certificates: Table<NamespacedName, CertificateState>,
    pub(crate) files: Table<NamespacedName, Arc<Files>>,
    /// By namespace.
    pub(crate) route_policies: Table<CompactString, NamespacePolicies>,
    /// The resource that each Secret with an ACME challenge has produced.
    pub(crate) challenges: Table<NamespacedName, (FleetName, ResourceId)>,
    pub(crate) canaries: Canaries,
    pub(crate) claims: Claims,
    pub(crate) requests: RequestIndex,
    pub(crate) login_hosts: LoginHosts,
    /// The hosts that are reserved for a namespace without an Ingress for them. They are decided even without claims.
    pub(crate) released_hosts: Table<HostKey, ()>,
    pub(crate) paths: PathClaims,
    pub(crate) owners: Table<HostKey, HostOwners>,
    pub(crate) hosts: Table<HostKey, Arc<HostState>>,
    pub(crate) alias_claims: Table<HostKey, SmallSet<AliasClaim>>,
    pub(crate) aliases: Table<HostKey, AliasState>,
    pub(crate) budgets: Table<BudgetScope, FleetBudget>,
    /// By namespace, the number of its objects and of its shared data in each of `budgets`.
    pub(crate) scopes_of_namespaces: Table<CompactString, SmallMap<BudgetScope, u32>>,
    pub(crate) gateway: GatewayStages,
}

/// The results of the units of one Ingress.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct IngressStages {
    /// The Ingress before admission.
    pub(crate) requested: Option<Arc<Parsed>>,
    pub(crate) parsed: Option<Arc<Parsed>>,
    pub(crate) tls: Option<Arc<TlsChoices>>,
    pub(crate) output: Option<Arc<Output>>,
    /// The inputs from which the current entries in the claim indexes were built.
    pub(crate) registered: Option<(Arc<Parsed>, Option<Arc<TlsChoices>>)>,
    /// The sorted, indexed reads of the `Parse`, `Tls` and `Output` units.
    pub(crate) reads: [Arc<[Key]>; 3],
}

impl Stages {
    /// Returns the members of a Service port; empty if the port does not exist.
    pub(crate) fn members(&self, BackendRef { service, port, transport }: &BackendRef) -> Members {
        let known = self.backends.get(service).and_then(|state| state.members.get(&(*transport, *port)));
        known.cloned().unwrap_or_else(|| Members::from([]))
    }

    /// Returns the endpoints to report for a Service port, or `None` if the proxy resolves its external name instead.
    pub(crate) fn endpoints(&self, backend: &BackendRef) -> Option<Members> {
        let info = self.backends.get(&backend.service).and_then(|state| state.info.as_ref());
        info.is_none_or(|info| info.external.is_none()).then(|| self.members(backend))
    }

    /// Returns the sets that are derived from a Service port, if there are any.
    pub(crate) fn derived(&self, BackendRef { service, port, transport }: &BackendRef) -> Option<&DerivedSets> {
        self.backends.get(service)?.derived.get(&(*transport, *port))
    }

    /// Returns the contents of a RoutePolicy, or of a default list of `fleet`.
    pub(crate) fn policy_contents(&self, fleet: &FleetName, id: &ResourceId) -> Option<&Arc<SharedResources>> {
        if let Some(contents) = self.fleets.get(fleet)?.default_lists()?.contents.get(id) {
            return Some(contents);
        }
        let Ok(TypedName::Policy(name)) = TypedName::of(id) else { return None };
        self.route_policies.get(&name.namespace.into())?.contents.get(id)
    }

    pub(crate) fn parsed(&self, key: &NamespacedName) -> Option<&Arc<Parsed>> {
        self.ingresses.get(key)?.parsed.as_ref()
    }

    pub(crate) fn tls(&self, key: &NamespacedName) -> Option<&Arc<TlsChoices>> {
        self.ingresses.get(key)?.tls.as_ref()
    }

    /// Returns the state of a name as an alias, or else as a host. `None` if no Ingress of its owner claims it.
    pub(crate) fn served(&self, key: &HostKey) -> Option<&Arc<HostState>> {
        match self.aliases.get(key) {
            Some(AliasState::Granted(_, state)) => Some(state),
            _ => self.hosts.get(key).filter(|state| state.first.is_some()),
        }
    }

    /// Returns whether an object of either input claims a host.
    pub(crate) fn is_claimed(&self, key: &HostKey) -> bool {
        self.claims.host(key).is_some() || self.gateway.claims.get(key).is_some()
    }

    /// Returns whether `tenancy.domains` of a shared fleet names a host, which is then decided even without claims.
    pub(crate) fn is_assigned_host(&self, key: &HostKey) -> bool {
        let rules = self.fleets.get(&key.fleet).and_then(FleetState::rules);
        !key.fleet.is_of_gateway() && rules.is_some_and(|rules| rules.domains.is_assigned_host(&key.domain))
    }

    /// See [`crate::tenancy::domains::Assignment::is_explicit`].
    pub(crate) fn is_assigned_explicitly(&self, key: &HostKey) -> bool {
        let rules = self.fleets.get(&key.fleet).and_then(FleetState::rules);
        rules.is_some_and(|rules| rules.domains.find(&key.domain).is_explicit())
    }

    /// Returns whether a host is kept from the wildcards and catch-all of other namespaces even without an owner.
    pub(crate) fn is_protected_host(&self, key: &HostKey) -> bool {
        self.released_hosts.contains_key(key) || self.is_assigned_host(key)
    }

    /// Updates [`Stages::released_hosts`], before the unit of the host runs.
    pub(crate) fn note_release(&mut self, cluster: &ClusterState, key: &HostKey) {
        let rules = self.fleets.get(&key.fleet).and_then(FleetState::rules);
        let is_released = rules.zip(cluster.owner_table().get(key.row(Scope::Host))).is_some_and(|(rules, row)| {
            if key.fleet.is_of_gateway() {
                return false;
            }
            let has_ingress = self.claims.host(key).is_some_and(|claims| claims.of(&row.namespace).is_some());
            // A full translation finds a host without claims only through its row.
            let is_named = row.host.is_some() || self.is_claimed(key);
            !has_ingress && is_named && Reservation::of(row, &rules.settings.tenancy, cluster).is_some()
        });

        // The routes of a held row are the usual case, and their hosts are decided like protected ones anyway.
        let is_listed = is_released && self.gateway.claims.get(key).is_none();
        self.released_hosts.set(key, is_listed.then_some(()));
    }

    /// Returns the namespaces of the objects that claim a host and of their listeners, possibly more than once.
    pub(crate) fn claiming_namespaces(&self, key: &HostKey) -> impl Iterator<Item = &str> {
        let ingresses = self.claims.host(key).into_iter().flat_map(HostClaims::oldest_of_each_namespace);
        let ports = || self.gateway.claims.get(key).into_iter().flat_map(SmallMap::values);
        let listeners = ports().flat_map(PortClaims::listeners).map(|(claim, ..)| claim.namespace());
        let routes = ports()
            .flat_map(PortClaims::route_groups)
            .flat_map(|(group, _)| [&group.namespace, group.listener.namespace()]);
        ingresses.map(|claimant| &*claimant.source.namespace).chain(listeners).chain(routes)
    }

    /// Returns the wildcards that could cover a host, from the most specific to the catch-all.
    pub(crate) fn wider_hosts(&self, key: &HostKey) -> Vec<HostKey> {
        let mut wider = Vec::from_iter(key.parent());
        if !self.gateway.claims.is_empty() || self.is_protected_host(key) {
            wider.extend(key.wildcards());
        }
        wider
    }

    pub(crate) fn serves_routes(&self, host: &HostKey, port: ListenerName, namespace: &str) -> bool {
        self.gateway.served_routes.get(host).is_some_and(|served| served.contains(&(port, namespace.into())))
    }

    /// Returns all hosts and aliases that Ingresses claim.
    pub(crate) fn names(&self) -> impl Iterator<Item = &HostKey> {
        self.claims.host_keys().chain(self.aliases.sorted().into_iter().map(|(key, _)| key))
    }

    pub(crate) fn unmatched(&self, fleet: &FleetName) -> Option<&Unmatched> {
        self.fleet_outputs.get(fleet).map(|output| &output.unmatched)
    }

    /// Returns the Ingresses of this controller, sorted.
    pub(crate) fn ours(&self) -> impl Iterator<Item = (&NamespacedName, &Arc<Parsed>)> {
        self.ingresses.sorted().into_iter().filter_map(|(key, stages)| Some((key, stages.parsed.as_ref()?)))
    }
}
