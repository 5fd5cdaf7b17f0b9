//! A Gateway or ListenerSet is parsed into the listeners that routes attach to, without reading any Secret.

pub(crate) mod listener;
pub(crate) mod resolve;
pub(crate) mod status;

use std::net::IpAddr;

use gateway_types::{FrontendTls, GROUP, GatewayAddress, GatewaySpec, ListenerSetSpec, ObjectReference};

use self::listener::Listener;
use super::class::{self, GatewayClassView};
use super::problem::Problem;
use super::selector::Namespaces;
use crate::cluster::FleetName;
use crate::model::{Finding, reasons};
use crate::objects::{FleetProtocol, GatewayObject, GatewayObjectSpec, NamespacedName, ObjectId, StringMap};
use crate::tenancy::port_claims::{Claim, ClaimKind, ListenerId};

/// Read access to what Gateways, ListenerSets and routes attach to.
pub(crate) trait ParentView: GatewayClassView {
    /// Returns a Gateway or ListenerSet of this controller.
    fn parent(&self, id: &ObjectId) -> Option<&Parent>;
    /// Returns `None` if the Namespace is not known.
    fn namespace_labels(&self, name: &str) -> Option<StringMap>;
    fn fleet_addresses(&self, fleet: &FleetName) -> Vec<String>;
}

/// A Gateway or ListenerSet of this controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Parent {
    pub(crate) claim: Claim,
    /// The parent itself, or the Gateway that it attaches to.
    pub(crate) gateway: NamespacedName,
    generation: i64,
    /// `None` if the fleet is missing or rejected.
    pub(crate) fleet: Option<FleetName>,
    /// Why no listener is served. They keep their claims.
    refusal: Option<Problem>,
    /// Empty for a ListenerSet that its Gateway does not allow.
    pub(crate) listeners: Vec<Listener>,
    pub(crate) listener_sets: Namespaces,
    /// Whether `spec.allowedListeners` is invalid.
    closes_listener_sets: bool,
    /// The Gateway's settings, which also apply to its ListenerSets.
    frontend: Option<FrontendTls>,
    pub(crate) client_certificate: Option<ObjectReference>,
    addresses: Vec<String>,
    findings: Vec<Finding>,
}

/// The reason for `Programmed` if the fleet lacks a requested address. The Gateway is still `Accepted`.
const ADDRESS_NOT_USABLE: &str = "AddressNotUsable";

impl Parent {
    pub(crate) fn id(&self) -> &ObjectId {
        &self.claim.source
    }

    pub(crate) fn gateway_id(&self) -> ObjectId {
        ObjectId::new("Gateway", self.gateway.clone())
    }

    pub(crate) fn listener_id(&self, index: usize) -> ListenerId {
        ListenerId { parent: self.id().clone(), index, gateway: self.gateway.clone() }
    }

    /// Returns the ports that are opened only because a listener asks for them, with its position.
    pub(crate) fn requested_ports(&self) -> impl Iterator<Item = (u16, usize, FleetProtocol)> {
        let listeners = self.listeners.iter().enumerate().filter(|(_, listener)| listener.opens_port);
        listeners.filter_map(|(index, listener)| Some((listener.container_port?, index, listener.protocol?)))
    }
}

/// Returns the Gateway that a ListenerSet refers to.
pub(crate) fn gateway_of(namespace: &str, spec: &ListenerSetSpec) -> Option<ObjectId> {
    let ObjectReference { group, kind, name, namespace: other } = &spec.parent_ref;
    let is_gateway =
        group.as_deref().is_none_or(|group| group == GROUP) && kind.as_deref().is_none_or(|kind| kind == "Gateway");
    is_gateway.then(|| ObjectId::new("Gateway", NamespacedName::new(other.as_deref().unwrap_or(namespace), name)))
}

/// Parses a Gateway or ListenerSet. Returns `None` if it does not belong to this controller.
pub(crate) fn parse(view: &dyn ParentView, id: &ObjectId, object: &GatewayObject) -> Option<Parent> {
    let (mut parent, listeners) = match &object.spec {
        GatewayObjectSpec::Gateway(spec) => (gateway(view, id, object, spec)?, &spec.listeners[..]),
        GatewayObjectSpec::ListenerSet(spec) => {
            let (parent, is_allowed) = listener_set(view, id, object, spec)?;
            (parent, if is_allowed { &spec.listeners[..] } else { &[] })
        }
        _ => return None,
    };
    let unknown = object.unknown_outside("spec.listeners");
    let unknown = unknown.map(|field| Problem { reason: "Invalid", ..Problem::unknown_field(field) });
    parent.refusal = unknown.filter(|_| parent.fleet.is_some()).or(parent.refusal);
    let fleet = parent.fleet.as_ref().and_then(|fleet| view.gateway_fleet(fleet));
    let frontend = parent.frontend.as_ref().map(|tls| (&*parent.gateway.namespace, tls));
    parent.listeners = listener::parse_all(object, listeners, fleet.map(|fleet| &fleet.ports), frontend);
    Some(parent)
}

fn gateway(view: &dyn ParentView, id: &ObjectId, object: &GatewayObject, spec: &GatewaySpec) -> Option<Parent> {
    let of_class = |Problem { reason, field, message }| {
        let message = format!("GatewayClass {} is not accepted: {field}: {message}", spec.gateway_class_name);
        Problem::new(reason, "spec.gatewayClassName", message)
    };
    let fleet = class::resolve(view, &spec.gateway_class_name)?.map_err(of_class);
    let unknown = class::unknown_field(view, &spec.gateway_class_name).map(of_class);
    let mut findings = Vec::new();
    let mut ignore = |field: &str, why: &str| findings.push(Finding::note(reasons::FIELD_IGNORED, field, why));
    let infrastructure = spec.infrastructure.clone().unwrap_or_default();
    if !infrastructure.labels.is_empty() || !infrastructure.annotations.is_empty() {
        ignore("spec.infrastructure", "ignored: the Gateway shares a fleet, so no object is created for it");
    }
    if spec.default_scope.as_deref().is_some_and(|scope| scope != "None") {
        ignore("spec.defaultScope", "ignored: default Gateways are not supported; use parentRefs in each route");
    }
    let is_local = view.controller_settings().opens_ports;
    if is_local && !spec.addresses.is_empty() {
        ignore("spec.addresses", "ignored: the proxies run on this machine");
    }
    let requested = if is_local { &[] } else { &spec.addresses[..] };
    let addresses = fleet.clone().and_then(|fleet| addresses(view, &fleet, requested));
    let parameters = infrastructure.parameters_ref.map(|_| {
        let message = "a Gateway on a shared fleet has no parameters; remove the field";
        Problem::new("InvalidParameters", "spec.infrastructure.parametersRef", message)
    });
    let allowed = spec.allowed_listeners.as_ref().and_then(|allowed| allowed.namespaces.as_ref());
    let (listener_sets, invalid) = Namespaces::read(allowed, Namespaces::None, "spec.allowedListeners.namespaces");
    findings.extend(
        invalid.clone().map(|problem| problem.so("no ListenerSet is served").finding(reasons::LISTENER_INVALID)),
    );
    let tls = spec.tls.clone().unwrap_or_default();
    Some(Parent {
        claim: Claim::of_gateway(id.clone(), object.metadata.creation_timestamp),
        gateway: id.key().clone(),
        generation: object.metadata.generation,
        fleet: fleet.ok(),
        refusal: unknown.or(parameters).or(addresses.clone().err()),
        listeners: Vec::new(),
        listener_sets,
        closes_listener_sets: invalid.is_some(),
        frontend: tls.frontend,
        client_certificate: tls.backend.and_then(|backend| backend.client_certificate_ref),
        addresses: addresses.unwrap_or_default(),
        findings,
    })
}

/// Returns the requested addresses. A Gateway that asks for another address than the fleet's is not served, because
/// that address may be meant to be private.
fn addresses(view: &dyn ParentView, fleet: &FleetName, requested: &[GatewayAddress]) -> Result<Vec<String>, Problem> {
    let field = |at| format!("spec.addresses[{at}]");
    let is_supported = |address: &GatewayAddress| {
        matches!(address.kind.as_deref(), None | Some("IPAddress" | "Hostname"))
            && address.routability.as_deref().is_none_or(str::is_empty)
    };
    if let Some(at) = requested.iter().position(|address| !is_supported(address)) {
        let message = "only the types IPAddress and Hostname are supported, without routability";
        return Err(Problem::new("UnsupportedAddress", field(at), message));
    }
    let values = requested.iter().enumerate().filter_map(|(at, address)| Some((at, address.value.as_deref()?)));
    let values = values.filter(|(_, value)| !value.is_empty()).map(|(at, value)| {
        let value = value.parse::<IpAddr>().map_or_else(|_| value.to_owned(), |ip| ip.to_canonical().to_string());
        if view.fleet_addresses(fleet).contains(&value) {
            return Ok(value);
        }
        let message = format!("{value:?} is not an address of ProxyFleet {fleet}; remove it to use the fleet's");
        Err(Problem::new(ADDRESS_NOT_USABLE, field(at), message))
    });
    values.collect()
}

/// Also returns whether the Gateway allows the ListenerSet.
fn listener_set(
    view: &dyn ParentView,
    id: &ObjectId,
    object: &GatewayObject,
    spec: &ListenerSetSpec,
) -> Option<(Parent, bool)> {
    let namespace = object.metadata.namespace();
    let gateway = view.parent(&gateway_of(namespace, spec)?)?;
    let name = &gateway.gateway;
    let is_allowed = gateway.listener_sets.admit(&name.namespace, namespace, || view.namespace_labels(namespace));
    let refusal = if is_allowed {
        let message = format!("Gateway {name} is invalid; see its status");
        (gateway.refusal.is_some() || gateway.closes_listener_sets)
            .then(|| Problem::new("ParentNotAccepted", "spec.parentRef", message))
    } else {
        let message = format!(
            "Gateway {name} allows no ListenerSet from namespace {namespace}; its owner must change spec.allowedListeners"
        );
        Some(Problem::new("NotAllowed", "spec.parentRef", message))
    };
    let parent = Parent {
        claim: gateway.claim.attached(ClaimKind::ListenerSet, id.clone(), object.metadata.creation_timestamp),
        gateway: name.clone(),
        generation: object.metadata.generation,
        fleet: gateway.fleet.clone().filter(|_| is_allowed),
        refusal,
        listeners: Vec::new(),
        listener_sets: Namespaces::None,
        closes_listener_sets: false,
        frontend: gateway.frontend.clone().filter(|_| is_allowed),
        client_certificate: gateway.client_certificate.clone().filter(|_| is_allowed),
        addresses: Vec::new(),
        findings: Vec::new(),
    };
    Some((parent, is_allowed))
}
