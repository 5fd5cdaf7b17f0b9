//! Units read through a view, which in debug builds panics on a key that the unit did not declare.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::{Domain, Level, Network, Resource};

use super::{Key, Stages, Unit};
use crate::cluster::{ClusterState, FleetName, FleetSettings, Settings};
use crate::collections::{SmallMap, SmallSet};
use crate::fleet::{self, FleetOutput, FleetState, PortUse};
use crate::fleet_rules::{FleetView, Rules};
use crate::gateway::backend_tls::{self, TlsPolicyView as _};
use crate::gateway::parent::ParentView;
use crate::gateway::route::policies;
use crate::ingress::canary::{Candidate, Decisions};
use crate::ingress::class::ClassView;
use crate::ingress::hosts::{AliasClaim, AliasState, HostRequests, HostState, HostView};
use crate::ingress::output::OutputView;
use crate::ingress::parse::{self, Parsed, Route};
use crate::ingress::path_claims::{Contender, PathSlot};
use crate::ingress::tls::{self, TlsChoices};
use crate::model::{Draft, Finding, HostKey};
use crate::objects::{
    ConfigMap, FINDINGS_MAX, Ingress, IngressClass, NamespacedName, ObjectKind, ProxyFleet, ProxySettings, Secret,
    Tenancy,
};
use crate::references::backend::{self, BackendState, ServiceInfo, ServiceTls};
use crate::references::certificate::CertificateState;
use crate::references::files::Files;
use crate::references::pool::Server;
use crate::references::route_policy::RoutePolicy;
use crate::references::{ReferenceView, acme};
use crate::tenancy::claims::HostClaims;
use crate::tenancy::login_hosts::{self, MissingAssignment};
use crate::tenancy::port_claims::ListenerId;
use crate::tenancy::required_policies;

/// The read access of one unit. It implements the view traits of all lower modules.
pub(crate) struct View<'a> {
    pub(super) cluster: &'a ClusterState,
    pub(super) stages: &'a Stages,
    declared: Option<(Unit, Vec<Key>)>,
}

impl<'a> View<'a> {
    pub(crate) fn new(cluster: &'a ClusterState, stages: &'a Stages, unit: &Unit) -> View<'a> {
        let declared = cfg!(debug_assertions).then(|| (unit.clone(), unit.declared_reads(cluster, stages)));
        View { cluster, stages, declared }
    }

    pub(super) fn reads(&self, key: impl FnOnce() -> Key) {
        if let Some((unit, declared)) = &self.declared {
            let key = key();
            assert!(declared.binary_search(&key).is_ok(), "{unit:?} read {key:?}, which it does not declare");
        }
    }

    fn proxy_fleet(&self, name: &FleetName) -> Option<&'a ProxyFleet> {
        self.reads(|| Key::ProxyFleet(name.clone()));
        self.cluster.proxy_fleet(name)
    }

    pub(crate) fn read_backend(&self, key: &NamespacedName) -> BackendState {
        self.reads(|| Key::Service(key.clone()));
        self.reads(|| Key::Slices(key.clone()));
        let Some(service) = self.cluster.service(key) else { return BackendState::default() };
        backend::read(service, self.cluster.slices_of(key), self.settings().allow_loopback_endpoints)
    }

    /// Also returns [`Parsed::unclaimed`]. The pinned hosts are read under the key of the Ingress.
    pub(crate) fn parse_ingress(&self, key: &NamespacedName) -> Option<(Arc<Parsed>, BTreeSet<Domain>)> {
        let mut parsed = parse::parse(self, key, self.cluster.pinned_hosts(key))?;
        let unclaimed = std::mem::take(&mut parsed.unclaimed);
        let routes = parsed.domains.iter_mut().flat_map(|(_, claim)| &mut claim.routes);
        routes.filter_map(|route| route.service.as_mut()).for_each(|(name, _)| self.cluster.share_service_name(name));
        Some((Arc::new(parsed), unclaimed))
    }

    pub(crate) fn choose_tls(&self, key: &NamespacedName) -> Option<TlsChoices> {
        Some(tls::choose(self, self.parsed(key)?))
    }

    pub(crate) fn read_fleet(&self, name: &FleetName) -> Option<FleetState> {
        self.reads(|| Key::ProxyFleet(name.clone()));
        self.reads(|| Key::Consent(name.clone()));
        match name.gateway() {
            Some(gateway) => Some(fleet::of_template(self.placement(&gateway)?.template_of(name)?)),
            None => fleet::state(self.cluster, name),
        }
    }

    pub(crate) fn fleet_output(&self, name: &FleetName) -> (Option<FleetOutput>, Option<Arc<Draft>>) {
        self.reads(|| Key::Consent(name.clone()));
        self.reads(|| Key::Ports(name.clone()));
        let owners = self.owners(&HostKey::any(name)).into_iter().flat_map(|owners| owners.ports.iter());
        let port_use = self.fleet_state(name).and_then(FleetState::gateway).map(|gateway| PortUse {
            declared: &gateway.ports,
            requested: self.stages.gateway.requested_ports(name).iter().map(|request| request.port).collect(),
            catch_all: owners.filter(|(_, (_, owner))| owner.listener().is_some()).map(|(port, _)| *port).collect(),
        });
        let blocked = self.declared_settings(name).map_or(&[][..], |settings| &settings.blocked_source_ranges);
        let consented = self.cluster.shared_fleets_of_classes().contains(name);
        let (output, mut draft) = fleet::output(self, name, self.proxy_fleet(name), blocked, consented, port_use);
        if let Some(draft) = &mut draft {
            let server = self.rules(name).and_then(|rules| rules.global_auth.as_ref()?.server.as_ref());
            let login = server.and_then(|server| self.missing_assignment(server, &name.namespace));
            let login = login.map(|missing| missing.finding("spec.settings.globalAuth.url"));
            Arc::make_mut(draft).findings.splice(..0, self.missing_requirements(name).into_iter().chain(login));
        }
        (output, draft)
    }

    /// Returns the settings of a fleet as its ProxyFleet or template has them.
    fn declared_settings(&self, name: &FleetName) -> Option<&ProxySettings> {
        match name.gateway() {
            Some(gateway) => self.placement(&gateway)?.template_of(name)?.spec.settings.as_ref(),
            None => Some(&self.proxy_fleet(name)?.spec.settings),
        }
    }

    /// Reports the references of `requiredPolicies` that find nothing. A misspelled Gateway would protect nothing.
    fn missing_requirements(&self, fleet: &FleetName) -> Vec<Finding> {
        let references =
            self.rules(fleet).into_iter().flat_map(|rules| required_policies::references(&rules.settings.tenancy));
        let missing = references.filter_map(|(field, id)| {
            let effect = match id.kind() {
                ObjectKind::Gateway if self.parent(&id).is_none_or(|gateway| gateway.fleet.as_ref() != Some(fleet)) => {
                    " in this fleet, so the policy applies to no route"
                }
                ObjectKind::RoutePolicy if self.route_policy(id.key()).is_none() => {
                    ", so whatever requires it is not served"
                }
                _ => return None,
            };
            Some(Finding::missing(id.kind(), id.key()).map_message(|why| format!("{why}{effect}")).at(field))
        });
        missing.take(FINDINGS_MAX).collect()
    }

    pub(crate) fn challenge(&self, key: &NamespacedName) -> Option<(FleetName, Resource)> {
        acme::challenge(self.settings(), self.secret(key)?).filter(|(fleet, _)| self.fleet(fleet).is_some())
    }

    pub(super) fn fleet_state(&self, name: &FleetName) -> Option<&'a FleetState> {
        self.reads(|| Key::Fleet(name.clone()));
        self.stages.fleets.get(name)
    }

    pub(crate) fn secret(&self, key: &NamespacedName) -> Option<&'a Secret> {
        self.reads(|| Key::Secret(key.clone()));
        self.cluster.secret(key)
    }
}

impl ReferenceView for View<'_> {
    fn backend(&self, key: &NamespacedName) -> Option<&Arc<ServiceInfo>> {
        self.reads(|| Key::Backend(key.clone()));
        self.stages.backends.get(key)?.info.as_ref()
    }

    fn service_tls(&self, service: &NamespacedName, port: &str) -> Result<Option<Arc<ServiceTls>>, NamespacedName> {
        let policy = self.tls_policies(service).and_then(|policies| backend_tls::select(policies, service, port));
        policy.map(|policy| policy.tls.clone().map_err(|_| policy.key.clone())).transpose()
    }

    fn certificate(&self, key: &NamespacedName) -> &CertificateState {
        self.reads(|| Key::Certificate(key.clone()));
        self.stages.certificates.get(key).unwrap_or(&CertificateState::Missing)
    }

    fn files(&self, key: &NamespacedName) -> Option<&Files> {
        self.reads(|| Key::Files(key.clone()));
        self.stages.files.get(key).map(Arc::as_ref)
    }

    fn config_map(&self, key: &NamespacedName) -> Option<&ConfigMap> {
        self.reads(|| Key::ConfigMap(key.clone()));
        self.cluster.config_map(key)
    }

    fn route_policy(&self, key: &NamespacedName) -> Option<&RoutePolicy> {
        self.reads(|| Key::RoutePolicy(key.clone()));
        self.stages.route_policies.get(&key.namespace)?.by_name.get(key).map(Arc::as_ref)
    }
}

impl FleetView for View<'_> {
    fn fleet(&self, name: &FleetName) -> Option<&FleetSettings> {
        self.fleet_state(name)?.settings()
    }

    fn rules(&self, name: &FleetName) -> Option<&Rules> {
        self.fleet_state(name)?.rules()
    }

    fn default_allow_list(&self, name: &FleetName) -> &[Network] {
        self.reads(|| Key::DefaultAllowList(name.clone()));
        self.stages.fleets.get(name).map_or(&[], FleetState::default_allow_list)
    }
}

impl ClassView for View<'_> {
    fn settings(&self) -> &Settings {
        self.cluster.settings()
    }

    fn ingress(&self, key: &NamespacedName) -> Option<&Ingress> {
        self.reads(|| Key::Ingress(key.clone()));
        self.cluster.ingress(key)
    }

    fn class(&self, name: &str) -> Option<&IngressClass> {
        self.reads(|| Key::Class(name.into()));
        self.cluster.class(name)
    }

    fn default_class(&self) -> Option<&IngressClass> {
        self.reads(|| Key::DefaultClass);
        self.cluster.default_class()
    }

    fn is_declared(&self, fleet: &FleetName) -> bool {
        self.fleet_state(fleet).is_some()
    }
}

impl HostView for View<'_> {
    fn claims(&self, key: &HostKey) -> Option<(&HostClaims, Option<&HostRequests>)> {
        self.reads(|| Key::Claims(key.clone()));
        Some((self.stages.claims.host(key)?, self.stages.requests.get(key)))
    }

    fn host(&self, key: &HostKey) -> Option<&HostState> {
        self.reads(|| Key::Host(key.clone()));
        self.stages.hosts.get(key).map(Arc::as_ref)
    }

    fn alias_claims(&self, key: &HostKey) -> Option<&SmallSet<AliasClaim>> {
        self.reads(|| Key::AliasClaims(key.clone()));
        self.stages.alias_claims.get(key)
    }

    fn covers(&self, secret: &NamespacedName, name: &Domain) -> bool {
        self.reads(|| Key::Coverage(secret.clone()));
        matches!(self.stages.certificates.get(secret), Some(CertificateState::Usable(usable)) if usable.covers(name))
    }
}

impl OutputView for View<'_> {
    fn listener_policies(
        &self,
        tenancy: &Tenancy,
        host: &Domain,
        listeners: &[ListenerId],
    ) -> Result<Vec<(Level, &RoutePolicy)>, String> {
        policies::of_listeners(self, tenancy, host, listeners)
    }

    fn parsed(&self, key: &NamespacedName) -> Option<&Parsed> {
        self.reads(|| Key::Parsed(key.clone()));
        self.stages.parsed(key).map(Arc::as_ref)
    }

    fn tls(&self, key: &NamespacedName) -> Option<&TlsChoices> {
        self.reads(|| Key::Tls(key.clone()));
        self.stages.tls(key).map(Arc::as_ref)
    }

    fn alias(&self, key: &HostKey) -> Option<&AliasState> {
        self.reads(|| Key::Alias(key.clone()));
        self.stages.aliases.get(key)
    }

    fn missing_assignment(&self, server: &Server, sender: &str) -> Option<MissingAssignment> {
        let hosts = login_hosts::hosts_of(server);
        for host in &hosts {
            self.reads(|| Key::LoginHost(host.clone()));
        }
        self.stages.login_hosts.find(&hosts, sender)
    }

    fn path_winner(&self, slot: &PathSlot, namespace: &str) -> Option<&Contender> {
        self.reads(|| Key::Path(slot.clone().into()));
        self.stages.paths.winner(slot, namespace)
    }

    fn candidates(&self, host: &HostKey, route: &Route, namespace: &str) -> Vec<&Candidate> {
        self.reads(|| Key::Path(route.slot(host.clone()).into()));
        self.stages.canaries.candidates(host, route, namespace)
    }

    fn decisions(&self, canary: &NamespacedName) -> Option<&SmallMap<NamespacedName, Decisions>> {
        self.reads(|| Key::Decisions(canary.clone()));
        self.stages.canaries.decisions(canary)
    }
}
