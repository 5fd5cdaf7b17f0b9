//! A route is attached to the listeners that admit it, and claims its hostnames on them.
//!
//! [`output`] later builds its [`fragment`]s from the [`matches`] and the [`rule`]s, with their [`filters`],
//! [`policies`] and [`backend`]s. A [`stream`] route has only backends.

pub(crate) mod admission;
pub(crate) mod backend;
mod filters;
mod fragment;
mod matches;
pub(crate) mod output;
pub(crate) mod policies;
mod rule;
mod spec;
mod stream;
mod unknown_parents;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Domain, ListenerName};
use gateway_types::{GROUP, ParentReference};

use self::spec::RouteSpec;
use super::fleet::GatewayFleet;
use super::parent::listener::{Listener, hostname};
use super::parent::{Parent, ParentView};
use crate::cluster::FleetName;
use crate::model::{ConditionReason, Finding, HostKey};
use crate::objects::{GatewayObject, NamespacedName, Object, ObjectId, ObjectKind, Tenancy};
use crate::tenancy::port_claims::{Claim, ClaimKind, ClaimedBy, ListenerId, ListenerMode, PortEntry, RouteGroup};
use crate::tenancy::port_owner::PortOwner;
use crate::tenancy::required_policies;

/// A route with a parent of this controller.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Route {
    pub(crate) id: ObjectId,
    object: Arc<Object>,
    pub(crate) attachments: Box<[Attachment]>,
}

/// The result of one `parentRef`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Attachment {
    /// The position in `spec.parentRefs`.
    index: usize,
    pub(crate) fleet: Option<FleetName>,
    pub(crate) gateway: NamespacedName,
    /// Whether the Gateway presents a certificate to backends.
    pub(crate) has_client_certificate: bool,
    claim: Claim,
    /// The listeners, or why none admits the route. Only a budget can leave the list empty.
    sites: Result<Box<[Site]>, Box<Finding<ConditionReason>>>,
    /// Set if the route exceeds a budget in the fleet.
    refusal: Option<Box<Finding<ConditionReason>>>,
    /// See [`config::Claims::closes_namespace`].
    closes_namespace: bool,
}

/// A listener that admits the route.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Site {
    listener: ListenerId,
    /// The port that the proxies listen on, if the fleet has it.
    port: Option<ListenerName>,
    mode: ListenerMode,
    /// See [`RouteGroup::is_listener_open`].
    is_open: bool,
    /// Whether ListenerSets of other namespaces may take the names that only a wildcard serves.
    admits_sets: bool,
    /// The hostname of the listener.
    host: Domain,
    /// The intersections with the hostnames of the route, each with the precedence of the route's own hostname.
    hostnames: Vec<(Domain, u32)>,
}

impl Route {
    fn spec(&self) -> Option<RouteSpec<'_>> {
        let Object::Gateway(object) = &*self.object else { return None };
        Some(RouteSpec(object))
    }

    /// Returns the claims of the route, possibly with duplicates.
    pub(crate) fn entries(&self) -> Vec<PortEntry> {
        let mut entries = Vec::new();
        for Attachment { fleet, claim, sites, .. } in &self.attachments {
            for Site { listener, port, mode, is_open, admits_sets, host, hostnames, .. } in sites.iter().flatten() {
                let Some((fleet, port)) = fleet.as_ref().zip(*port) else { continue };
                for (domain, precedence) in hostnames {
                    let group = RouteGroup {
                        listener: listener.clone(),
                        host: host.clone(),
                        namespace: self.id.key().namespace.clone(),
                        names_host: *precedence == self::precedence(domain),
                        is_listener_open: *is_open || (*admits_sets && domain.is_wildcard()),
                        is_stream: mode.is_stream(),
                    };
                    entries.push(PortEntry {
                        host: HostKey { fleet: fleet.clone(), domain: domain.clone() },
                        port,
                        claim: claim.clone(),
                        claimed_by: ClaimedBy::Route(group, *precedence),
                    });
                }
            }
        }
        entries
    }

    /// Returns the Services that the route refers to, whether or not it may.
    pub(crate) fn services(&self) -> BTreeSet<NamespacedName> {
        let references = self.spec().map(RouteSpec::service_references).unwrap_or_default();
        references.iter().filter_map(|reference| backend::service(&self.id, reference)).collect()
    }

    /// Returns the RoutePolicies that the filters of the route name.
    pub(crate) fn policy_references(&self) -> BTreeSet<NamespacedName> {
        let rules = self.spec().map(RouteSpec::rules).unwrap_or_default();
        let references =
            rules.iter().flat_map(|rule| rule.filters).filter_map(|filter| filter.extension_ref.as_deref());
        references.filter_map(|reference| filters::route_policy(&self.id, reference)).collect()
    }

    /// Returns the RoutePolicies that the fleets require on any listener of the route.
    pub(crate) fn required_policies<'f>(
        &self,
        fleet_of: impl Fn(&FleetName) -> Option<&'f GatewayFleet>,
    ) -> BTreeSet<NamespacedName> {
        let mut policies = BTreeSet::new();
        for attachment in &self.attachments {
            let Some(fleet) = attachment.fleet.as_ref().and_then(&fleet_of) else { continue };
            policies.extend(attachment.sites.iter().flatten().flat_map(|site| self.required_on(&fleet.tenancy, site)));
        }
        policies
    }

    /// Returns the other namespaces whose wider routes get the requests that the route leaves on an exclusive hostname.
    fn fallthrough_namespaces(&self, site: &Site, port: &PortOwner) -> BTreeSet<String> {
        if site.mode.is_stream() {
            return BTreeSet::new();
        }

        let namespaces = port.host_owner.iter().chain([&site.listener.gateway.namespace]);
        namespaces.filter(|namespace| **namespace != self.id.key().namespace).map(ToString::to_string).collect()
    }

    fn required_on(&self, tenancy: &Tenancy, site: &Site) -> Vec<NamespacedName> {
        let mut policies = Vec::from_iter(required_policies::of_gateway(tenancy, &site.listener.gateway));
        if !tenancy.required_policies.is_empty() {
            // A TCP or UDP route serves no domain in particular, so it gets only the policies for `*`.
            let has_backends =
                site.mode.has_hostname() && self.spec().is_some_and(|spec| !spec.service_references().is_empty());
            let hosts = site.hostnames.iter().map(|(host, _)| host);
            policies.extend(hosts.flat_map(|host| required_policies::of_host(tenancy, host, has_backends)));
        }
        policies
    }

    /// Returns the route and its parents, any of which a RoutePolicy may target.
    pub(crate) fn policy_targets(&self) -> BTreeSet<ObjectId> {
        let gateways =
            self.attachments.iter().map(|attachment| ObjectId::new(ObjectKind::Gateway, attachment.gateway.clone()));
        let sites = self.attachments.iter().flat_map(|attachment| attachment.sites.iter().flatten());
        gateways.chain(sites.map(|site| site.listener.parent.clone())).chain([self.id.clone()]).collect()
    }
}

/// Returns the Gateway or ListenerSet that a route in `namespace` refers to.
pub(crate) fn parent_id(namespace: &str, reference: &ParentReference) -> Option<ObjectId> {
    let kind = reference.kind.as_deref().map_or(Some(ObjectKind::Gateway), ObjectKind::parse)?;
    if !kind.is_parent() || reference.group.as_deref().is_some_and(|group| group != GROUP) {
        return None;
    }
    Some(ObjectId::new(kind, NamespacedName::new(reference.namespace.as_deref().unwrap_or(namespace), &reference.name)))
}

/// Attaches a route. Returns `None` if no parent belongs to this controller. Without an API server no other controller
/// would report on it, so it is kept.
pub(crate) fn attach(view: &dyn ParentView, id: &ObjectId, object: &Arc<Object>) -> Option<Route> {
    let Object::Gateway(route) = &**object else { return None };
    let namespace = route.metadata.namespace();
    let references = route.parents()?;
    let attachments = references.iter().enumerate().filter_map(|(index, reference)| {
        if references[..index].contains(reference) {
            return None;
        }
        let parent = view.parent(&parent_id(namespace, reference)?)?;
        Some(Attachment {
            index,
            fleet: parent.fleet.clone(),
            gateway: parent.gateway.clone(),
            has_client_certificate: parent.client_certificate.is_some(),
            claim: parent.claim.attached(ClaimKind::Route, id.clone(), route.metadata.creation_timestamp),
            sites: sites(view, route, &format!("spec.parentRefs[{index}]"), reference, parent).map_err(Box::new),
            refusal: None,
            closes_namespace: false,
        })
    });
    let attachments: Box<[_]> = attachments.collect();
    let is_ours = !attachments.is_empty() || view.controller_settings().builtin_classes;
    is_ours.then(|| Route { id: id.clone(), object: Arc::clone(object), attachments })
}

/// Narrows the listeners of a parent down step by step, so that the error names the step that left none.
fn sites(
    view: &dyn ParentView,
    route: &GatewayObject,
    field: &str,
    reference: &ParentReference,
    parent: &Parent,
) -> Result<Box<[Site]>, Finding<ConditionReason>> {
    let kind = route.kind();
    let namespace = route.metadata.namespace();
    let name = format_args!("{} {}", parent.id().kind(), parent.id().key());
    let mut listeners: Vec<(usize, &Listener)> = parent.listeners.iter().enumerate().collect();
    listeners.retain(|(_, listener)| {
        reference.section_name.as_ref().is_none_or(|name| *name == listener.name)
            && reference.port.is_none_or(|port| port == listener.port)
    });
    if listeners.is_empty() {
        let all: Vec<_> = parent.listeners.iter().map(|one| format!("{} on port {}", one.name, one.port)).collect();
        let message = if all.is_empty() {
            format!("{name} has no listeners; see its status")
        } else {
            format!("{name} has no listener with this sectionName and port (available: {})", all.join(", "))
        };
        return Err(Finding::new(ConditionReason::NoMatchingParent, field, message));
    }
    listeners.retain(|(_, listener)| listener.mode.is_some_and(|mode| mode.route_kinds().contains(&kind)));
    if listeners.is_empty() {
        let message = format!("no selected listener of {name} has a protocol that takes a {kind}; select another");
        return Err(Finding::new(ConditionReason::NotAllowedByListeners, field, message));
    }
    let own = &parent.id().key().namespace;
    listeners.retain(|(_, listener)| {
        listener.kinds.contains(&kind) && listener.namespaces.admit(own, namespace, || view.namespace_labels(namespace))
    });
    if listeners.is_empty() {
        let message = format!(
            "no selected listener of {name} admits a {kind} from namespace {namespace}; its owner must change \
             allowedRoutes"
        );
        return Err(Finding::new(ConditionReason::NotAllowedByListeners, field, message));
    }
    let written = route.hostnames().unwrap_or_default();
    // It would get the connections without SNI, whose requests may be for the hosts of other namespaces.
    if kind == ObjectKind::TlsRoute
        && written.is_empty()
        && parent.fleet.as_ref().is_some_and(|fleet| fleet.gateway().is_none())
    {
        listeners.retain(|(_, listener)| listener.domain.as_ref().is_none_or(|domain| !domain.is_any()));
        if listeners.is_empty() {
            let message = "on a shared fleet, a TLSRoute or its listener needs a hostname; set spec.hostnames";
            return Err(Finding::new(ConditionReason::NoMatchingListenerHostname, field, message));
        }
    }
    let valid = written.iter().filter_map(|text| hostname(text).ok());
    let hostnames: Vec<_> = if written.is_empty() { vec![Domain::any()] } else { valid.collect() };
    let sites = listeners.iter().filter_map(|(index, listener)| {
        let host = listener.domain.clone()?;
        let hostnames = Some(intersect(&host, &hostnames)).filter(|hostnames| !hostnames.is_empty())?;
        let port = listener.container_port;
        let is_open = listener.namespaces.has_others() || parent.shares_own_fleet();
        let admits_sets = parent.admits_other_sets();
        let mode = listener.mode?;
        Some(Site { listener: parent.listener_id(*index), port, mode, is_open, admits_sets, host, hostnames })
    });
    Some(sites.collect::<Box<[_]>>()).filter(|sites| !sites.is_empty()).ok_or_else(|| {
        let message =
            format!("no selected listener of {name} has a hostname that overlaps spec.hostnames; change either");
        Finding::new(ConditionReason::NoMatchingListenerHostname, field, message)
    })
}

/// An exact name precedes every wildcard, and a longer wildcard a shorter one.
fn precedence(hostname: &Domain) -> u32 {
    let length = u32::try_from(hostname.as_str().len()).unwrap_or_default();
    if hostname.is_wildcard() { length } else { 256 + length }
}

/// Returns the names that both a listener and a route match (Gateway API, `HTTPRouteSpec.hostnames`).
fn intersect(listener: &Domain, hostnames: &[Domain]) -> Vec<(Domain, u32)> {
    let mut all: BTreeMap<&Domain, u32> = BTreeMap::new();
    for own in hostnames {
        let narrower = match (listener.covers(own.as_str()), own.covers(listener.as_str())) {
            (true, _) => own,
            (_, true) => listener,
            _ => continue,
        };
        let best = all.entry(narrower).or_default();
        *best = precedence(own).max(*best);
    }
    all.into_iter().map(|(domain, precedence)| (domain.clone(), precedence)).collect()
}
