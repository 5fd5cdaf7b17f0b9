//! The unit of a host decides across both inputs who serves it.

use std::collections::BTreeSet;

use config::ListenerName;

use super::{Key, View};
use crate::collections::SmallMap;
use crate::gateway::host::{self, ListenerHosts};
use crate::gateway::parent::status::OwnerView;
use crate::ingress::hosts::{self, HostState, HostView};
use crate::ingress::rules::FleetView;
use crate::model::HostKey;
use crate::tenancy::port_claims::{Claim, PortClaims};
use crate::tenancy::port_owner::{Conflict, Contest, PortOwner};

/// The result of the unit of a host.
#[derive(Default)]
pub(crate) struct DecidedHost {
    pub(crate) ingress: Option<HostState>,
    /// `None` unless the Gateway API claims the host.
    pub(crate) owners: Option<SmallMap<ListenerName, PortOwner>>,
    pub(crate) listeners: Option<ListenerHosts>,
}

impl View<'_> {
    /// Decides among the Ingresses of a host, and then between their winner and the Gateway API on each port.
    pub(crate) fn decide_host(&self, key: &HostKey) -> DecidedHost {
        let mut ingress = hosts::decide(self, key, None);
        let fleet = self.fleet(&key.fleet).zip(self.rules(&key.fleet));
        let Some((fleet, rules)) = fleet.filter(|_| !self.stages.gateway.claims.is_empty()) else {
            return DecidedHost { ingress, ..DecidedHost::default() };
        };
        self.reads(|| Key::Claims(key.clone()));
        let claims = self.stages.gateway.claims.get(key);
        let ingress_ports = [fleet.https_port, fleet.http_port].map(ListenerName::tcp);
        let (wildcards, none) = (key.wildcards(), PortClaims::default());
        let parent = key.parent();
        let one_label = parent
            .as_ref()
            .and_then(|parent| Some((&parent.domain, self.host(parent).filter(|state| state.first.is_some())?)));
        let one_label = one_label
            .map(|(domain, state)| (domain, state.ports, PortOwner::of_ingress(Claim::of_ingress(&state.owner))));
        let has_one_gateway = key.fleet.is_of_gateway();
        let contest = |port: ListenerName, ingress: Option<Claim>| {
            let one_label =
                one_label.iter().filter(|(_, ports, _)| ports.has(port)).map(|(domain, _, owner)| (*domain, owner));
            let wider =
                wildcards.iter().filter_map(|wildcard| Some((&wildcard.domain, self.port_owner(wildcard, port)?)));
            Contest {
                domain: &key.domain,
                ingress,
                claims: claims.and_then(|claims| claims.get(&port)).unwrap_or(&none),
                wildcards: one_label.chain(wider).collect(),
                shares_hosts: rules.settings.tenancy.cross_namespace_paths || has_one_gateway,
                has_one_gateway,
                is_auth_host: rules.global_auth.as_ref().is_some_and(|auth| auth.host.as_ref() == Some(&key.domain)),
            }
        };

        // A covered Ingress gets neither port. With one of them, it would keep out the Ingresses of the wildcard's owner.
        let mut of_ingress = self.ingress_claim(key, ingress.as_ref());
        let cover = |claim: &Claim, port| {
            contest(port, None)
                .ingress_cover(claim)
                .map(|(wildcard, owner)| (wildcard.clone(), owner.claim.source.clone()))
        };
        if let Some((wildcard, winner)) =
            of_ingress.as_ref().and_then(|claim| ingress_ports.into_iter().find_map(|port| cover(claim, port)))
        {
            let of_owner = hosts::decide(self, key, Some((&wildcard, &winner.key().namespace)));
            of_ingress = self.ingress_claim(key, of_owner.as_ref());
            ingress = of_owner.or_else(|| {
                let conflict = Conflict { winner, wildcard: Some(wildcard) };
                let mut state = ingress.take()?;
                ingress_ports.into_iter().for_each(|port| state.lose(port, conflict.clone()));
                Some(state)
            });
        }

        let ports = claims.into_iter().flat_map(SmallMap::keys).copied().chain(ingress_ports);
        let mut owners = SmallMap::default();
        for port in ports.collect::<BTreeSet<_>>() {
            let contest = contest(port, of_ingress.clone().filter(|_| ingress_ports.contains(&port)));
            let Some(owner) = contest.decide() else { continue };
            if let Some(state) = ingress.as_mut().filter(|_| contest.ingress.is_some() && !owner.is_ingress()) {
                state.lose(port, owner.conflict());
            }
            owners.insert(port, owner);
        }
        if self.cluster.settings().acme_namespace.is_some() {
            let of_wildcards = wildcards.iter().filter_map(|wildcard| self.port_owners(wildcard));
            let claimed = of_wildcards.chain([&owners]).flat_map(SmallMap::keys).copied();
            let ports: BTreeSet<_> = claimed.chain(ingress_ports).collect();
            let older_claim = |owners: &SmallMap<_, _>, claim: &Claim, listener| {
                let older_on =
                    |port: &ListenerName| contest(*port, None).older_claim(owners.get(port), claim, listener);
                ports.iter().find_map(older_on).map(Box::new)
            };
            if let Some((state, claim)) = ingress.as_mut().zip(of_ingress.as_ref()) {
                state.set_older_claim(older_claim(&owners, claim, None));
            }
            for (port, of_port) in claims.into_iter().flat_map(SmallMap::iter) {
                let Some(owner) = owners.get(port) else { continue };
                let Some((claim, id, _)) = of_port.listeners().find(|(claim, ..)| **claim == owner.claim) else {
                    continue;
                };
                owners.insert(*port, PortOwner { older_claim: older_claim(&owners, claim, Some(id)), ..owner.clone() });
            }
        }
        let listeners = claims.and_then(|claims| host::build(key, claims, &owners));
        DecidedHost { ingress, owners: claims.map(|_| owners), listeners }
    }

    fn port_owners(&self, host: &HostKey) -> Option<&SmallMap<ListenerName, PortOwner>> {
        self.reads(|| Key::PortOwners(host.clone()));
        self.stages.gateway.owners.get(host)
    }

    /// Returns the oldest claim for exactly this host of the namespace that won among Ingresses.
    fn ingress_claim(&self, key: &HostKey, state: Option<&HostState>) -> Option<Claim> {
        self.claims(key)?.0.of(state?.namespace())?.oldest().map(Claim::of_ingress)
    }
}
