//! These units decide across both inputs: which objects fit within the caps, and who serves a host.

use std::sync::Arc;

use super::{Key, View};
use crate::cluster::FleetSettings;
use crate::collections::SmallMap;
use crate::gateway::host::{self, ListenerHosts};
use crate::gateway::parent::status::OwnerView;
use crate::gateway::route::Route;
use crate::ingress::admission;
use crate::ingress::hosts::{self, HostState, HostView};
use crate::ingress::parse::Parsed;
use crate::ingress::rules::FleetView;
use crate::model::HostKey;
use crate::objects::ObjectId;
use crate::tenancy::caps::{self, Quota, Tenant};
use crate::tenancy::port_claims::{Claim, PortClaims};
use crate::tenancy::port_owner::{Contest, PortOwner};

/// The objects of a tenant after admission.
#[derive(Default)]
pub(crate) struct Admitted {
    /// Those that do not fit are marked as rejected.
    pub(crate) ingresses: Vec<Arc<Parsed>>,
    /// Each with the reason if it does not fit.
    pub(crate) routes: Vec<(ObjectId, Option<String>)>,
}

/// The result of the unit of a host.
#[derive(Default)]
pub(crate) struct DecidedHost {
    pub(crate) ingress: Option<HostState>,
    /// `None` unless the Gateway API claims the host.
    pub(crate) owners: Option<SmallMap<u16, PortOwner>>,
    pub(crate) listeners: Option<ListenerHosts>,
}

impl View<'_> {
    /// Admits objects oldest first. Among those of the same age, Ingresses come first.
    pub(crate) fn admit(&self, tenant: &Tenant) -> Admitted {
        self.reads(|| Key::AdmissionQueue(tenant.clone()));
        let caps = self.rules(&tenant.fleet).map(|rules| caps::of(&rules.settings.tenancy, &tenant.namespace));
        let (caps, mut quota, mut admitted) = (caps.unwrap_or_default(), Quota::default(), Admitted::default());
        let mut ingresses = self.stages.admission.get(tenant).into_iter().flat_map(SmallMap::values).peekable();
        let mut routes = self.stages.gateway.admission.get(tenant).into_iter().flat_map(SmallMap::values).peekable();
        loop {
            let is_next = |parsed: &&Arc<Parsed>| routes.peek().is_none_or(|route| parsed.created <= route.age().0);
            if let Some(parsed) = ingresses.next_if(is_next) {
                admitted.ingresses.push(admission::admit(&mut quota, self, parsed, caps));
            } else if let Some(route) = routes.next() {
                let Route { id, .. } = &**route;
                let exceeded = quota.add(self, route.usage(&tenant.fleet), caps).err().map(|(what, cap)| {
                    format!(
                        "this route would put namespace {} above its cap ({what}: {cap}), and older Ingresses and \
                         routes take precedence; remove some, or ask the fleet owner to raise the cap in \
                         spec.ingress.tenancy",
                        tenant.namespace
                    )
                });
                admitted.routes.push((id.clone(), exceeded));
            } else {
                return admitted;
            }
        }
    }

    /// Decides among the Ingresses of a host, and then between their winner and the Gateway API on each port.
    pub(crate) fn decide_host(&self, key: &HostKey) -> DecidedHost {
        let mut ingress = hosts::decide(self, key);
        let fleet = self.fleet(&key.fleet).zip(self.rules(&key.fleet));
        let Some((FleetSettings { http_port, https_port }, rules)) =
            fleet.filter(|_| !self.stages.gateway.claims.is_empty())
        else {
            return DecidedHost { ingress, ..DecidedHost::default() };
        };
        self.reads(|| Key::Claims(key.clone()));
        let claims = self.stages.gateway.claims.get(key);
        let of_ingress = self.ingress_claim(key, ingress.as_ref());
        let ingress_ports = of_ingress.iter().flat_map(|_| [*http_port, *https_port]);
        let ports: SmallMap<u16, ()> =
            claims.into_iter().flat_map(SmallMap::keys).copied().chain(ingress_ports).map(|port| (port, ())).collect();

        let (wildcards, none) = (key.wildcards(), PortClaims::default());
        let one_label = key.parent().and_then(|parent| Some((self.host(&parent)?, parent)));
        let mut owners = SmallMap::default();
        for &port in ports.keys() {
            let one_label = one_label.as_ref().filter(|(state, _)| state.first.is_some() && state.ports.has(port));
            let one_label =
                one_label.map(|(state, key)| (&key.domain, PortOwner::of_ingress(Claim::of_ingress(&state.owner))));
            let wider =
                wildcards.iter().filter_map(|wildcard| Some((&wildcard.domain, self.port_owner(wildcard, port)?)));
            let contest = Contest {
                domain: &key.domain,
                ingress: of_ingress.clone().filter(|_| [*http_port, *https_port].contains(&port)),
                claims: claims.and_then(|claims| claims.get(&port)).unwrap_or(&none),
                wildcards: one_label.iter().map(|(domain, owner)| (*domain, owner)).chain(wider).collect(),
                shares_hosts: rules.settings.tenancy.cross_namespace_paths,
                is_auth_host: rules.global_auth.as_ref().is_some_and(|auth| auth.host.as_ref() == Some(&key.domain)),
            };
            let Some(owner) = contest.decide() else { continue };
            if let Some(state) = ingress.as_mut().filter(|_| contest.ingress.is_some() && !owner.is_ingress()) {
                state.lose(port, owner.conflict());
            }
            owners.insert(port, owner);
        }
        let listeners = claims.and_then(|claims| host::build(key, claims, &owners));
        DecidedHost { ingress, owners: claims.map(|_| owners), listeners }
    }

    /// Returns the oldest claim for exactly this host of the namespace that won among Ingresses.
    fn ingress_claim(&self, key: &HostKey, state: Option<&HostState>) -> Option<Claim> {
        self.claims(key)?.0.of(state?.namespace())?.oldest().map(Claim::of_ingress)
    }
}
