//! The status of a Gateway or ListenerSet combines its listeners, the owners of their hosts and the attached routes.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::{Kind, ListenerName, ResourceId};

use super::listener::Listener;
use super::resolve::{Resolved, ResolvedListener};
use super::{Parent, acme};
use crate::cluster::FleetName;
use crate::gateway::fleet::Port;
use crate::model::{
    Condition, ConditionReason, Draft, DraftParts, Finding, GatewayPort, GatewayStatus, HostKey, Infrastructure,
    ListenerDraft, Reason, condition,
};
use crate::objects::{FleetProtocol, ObjectId, ObjectKind};
use crate::tenancy::port_claims::{ClaimedBy, ListenerMode, PortEntry, Section};
use crate::tenancy::port_owner::{Decision, PortOwner};

/// Read access to the owners of hosts.
pub(crate) trait OwnerView {
    fn port_owner(&self, host: &HostKey, port: ListenerName) -> Option<&PortOwner>;
    /// Returns whether the routes of `namespace` are served on the listeners that hold the host.
    fn serves_routes(&self, host: &HostKey, port: ListenerName, namespace: &str) -> bool;
}

/// Read access to what is attached to a parent.
pub(crate) trait AttachedView: OwnerView {
    fn attached_routes(&self, parent: &ObjectId, listener: &Section) -> u32;
    fn attached_listener_sets(&self, gateway: &ObjectId) -> u32;
    /// Returns the ports that a fleet opens because listeners ask for them.
    fn requested_ports(&self, fleet: &FleetName) -> Vec<Port>;
}

/// `findings` are added to those of the parent.
pub(crate) fn draft(
    view: &dyn AttachedView,
    parent: &Parent,
    resolved: &Resolved,
    mut findings: Vec<Finding>,
    affected: Option<Condition>,
) -> Arc<Draft> {
    findings.extend(parent.findings.iter().cloned());
    let mut listeners = Vec::new();
    let mut invalid = Vec::new();
    let mut requests = BTreeSet::new();
    for (index, (listener, own)) in parent.listeners.iter().zip(&resolved.listeners).enumerate() {
        let problem = own.problem.clone().or_else(|| conflict(view, index, listener, own.entry.as_ref()?));
        // Without a refusal of its own or of the parent, an invalid listener lacks a certificate.
        let lacks_certificate = !own.is_valid && parent.refusal.is_none();
        let cause = if lacks_certificate { problem.as_ref().or(own.unresolved.first()) } else { problem.as_ref() };
        findings.extend(listener_findings(listener, own, cause));
        invalid.extend(cause.cloned());
        let wanted = own.request.as_ref().zip(own.entry.as_ref());
        if problem.is_none()
            && parent.refusal.is_none()
            && let Some((request, entry)) = wanted
        {
            match may_order(view, entry) {
                Ok(()) => drop(requests.insert(request.clone())),
                Err(why) => findings.push(Finding::warning(Reason::HostConflict, acme::field(index), why)),
            }
        }
        let mut conditions = listener_conditions(problem.as_ref(), own, cause.or(parent.refusal.as_ref()));
        conditions.extend(overlap(parent, listener));
        let serving = if cause.is_none() && parent.refusal.is_none() { own.entry.as_ref() } else { None };
        listeners.push(ListenerDraft {
            name: listener.name.clone(),
            supported_kinds: listener.kinds.iter().map(|kind| kind.as_str()).collect(),
            attached_routes: view.attached_routes(parent.id(), &parent.section(index)),
            conditions,
            resources: serving.map(resources).unwrap_or_default(),
        });
    }
    if let Some(refusal) = &parent.refusal {
        findings.insert(0, refusal.clone().so("no listener is served").for_event(Reason::Rejected));
    }
    let attached_listener_sets = view.attached_listener_sets(parent.id());
    let is_refused = parent.refusal.is_some() || invalid.len() == listeners.len();
    let mut conditions = parent_conditions(parent, &invalid);
    conditions.extend(affected);
    let status = if parent.id().kind() == ObjectKind::Gateway {
        let client_certificate = resolved.client_certificate.as_ref().and_then(|found| found.as_ref().err());
        findings.extend(client_certificate.map(|problem| problem.for_event(Reason::ReferenceInvalid)));
        conditions.extend(gateway_conditions(parent, resolved, client_certificate));
        if let Some(message) = merged(view, resolved) {
            // Only `scalwsctl up` serves such a Gateway. A cluster would not.
            if parent.asks_for_infrastructure {
                let message = format!("{message}, although it asks for its own address or infrastructure");
                findings.push(Finding::warning(Reason::Merged, "spec.listeners", message));
            } else {
                findings.push(Finding::note(Reason::Merged, "spec.listeners", &message));
            }
            conditions.push(Condition::new("scalws.io/Merged", true, "SharedListener", message));
        }
        let has_listener = !is_refused || attached_listener_sets > 0;
        let infrastructure =
            if parent.refusal.is_none() && has_listener { parent.infrastructure.as_ref() } else { None };
        let infrastructure = infrastructure.map(|infrastructure| with_ports(view, infrastructure));
        GatewayStatus::Gateway {
            listeners,
            attached_listener_sets,
            addresses: parent.addresses.clone(),
            infrastructure,
        }
    } else {
        GatewayStatus::ListenerSet { listeners }
    };
    let fleets = parent.fleet.iter().cloned().collect();
    let mut draft =
        DraftParts { generation: parent.generation, findings, conditions, is_refused, fleets, status }.finish();
    // An object whose listeners all wait for a certificate is refused, and must still order them.
    Arc::make_mut(&mut draft).certificate_requests = requests.into_iter().collect();
    draft
}

/// Describes the first listener of a Gateway that is served together with one of another.
fn merged(view: &dyn OwnerView, resolved: &Resolved) -> Option<String> {
    resolved.entries().find_map(|entry| {
        let ClaimedBy::Listener(own, _) = &entry.claimed_by else { return None };
        let listeners = &view.port_owner(&entry.host, entry.port)?.listeners;
        let mut served = listeners.iter().filter(|(_, decision)| **decision == Decision::Serves).map(|(id, _)| id);
        let other = served.find(|id| id.gateway != own.gateway)?;
        let message = format!(
            "listener {:?} is merged with one of Gateway {}, so the routes of both are served at one address",
            own.section.name, other.gateway
        );
        (listeners.get(own) == Some(&Decision::Serves)).then_some(message)
    })
}

/// Checks that the namespace of a listener owns its host.
fn may_order(view: &dyn OwnerView, entry: &PortEntry) -> Result<(), String> {
    let winner = view.port_owner(&entry.host, entry.port).and_then(PortOwner::listener);
    if winner.is_some_and(|winner| !winner.is_non_owner && winner.claim.namespace() == entry.claim.namespace()) {
        return Ok(());
    }
    let host = entry.host.describe();
    Err(format!("no certificate is ordered for {host}, because it belongs to another namespace; use another hostname"))
}

fn with_ports(view: &dyn AttachedView, infrastructure: &Infrastructure) -> Arc<Infrastructure> {
    let mut complete = infrastructure.clone();
    for Port { public, container, protocol, http3 } in view.requested_ports(&infrastructure.fleet) {
        let port = GatewayPort { port: public, is_udp: protocol == FleetProtocol::Udp, target_port: container };
        complete.service.ports.push(port);
        if http3 {
            complete.service.ports.push(GatewayPort { is_udp: true, ..port });
        }
    }
    complete.service.ports.sort();
    if let Some(internal) = &mut complete.internal_service {
        internal.ports.clone_from(&complete.service.ports);
    }
    Arc::new(complete)
}

/// Returns why another object has the host of a listener.
fn conflict(
    view: &dyn OwnerView,
    index: usize,
    listener: &Listener,
    entry: &PortEntry,
) -> Option<Finding<ConditionReason>> {
    let ClaimedBy::Listener(id, _) = &entry.claimed_by else { return None };
    let why = match view.port_owner(&entry.host, entry.port)?.listeners.get(id)? {
        Decision::Serves | Decision::Invalid | Decision::Isolated(_) => return None,
        Decision::Lost(conflict) => conflict.to_string(),
        Decision::Incompatible(older) => {
            format!("{} {} is older and has other settings for client certificates", older.kind(), older.key())
        }
    };
    if listener.mode.is_some_and(|mode| !mode.has_hostname()) {
        let message = format!("port {} is taken: {why}; use another port", listener.port);
        return Some(Finding::new(ConditionReason::HostnameConflict, format!("spec.listeners[{index}].port"), message));
    }
    let host = entry.host.describe();
    let message = format!("{host} on port {} is taken: {why}; use another hostname", listener.port);
    Some(Finding::new(ConditionReason::HostnameConflict, format!("spec.listeners[{index}].hostname"), message))
}

/// `cause` is why the listener is not served.
fn listener_findings(
    listener: &Listener,
    own: &ResolvedListener,
    cause: Option<&Finding<ConditionReason>>,
) -> Vec<Finding> {
    let mut findings = own.findings.clone();
    if let Some(cause) = cause {
        let reason = if cause.reason == ConditionReason::HostnameConflict {
            Reason::HostConflict
        } else {
            Reason::ListenerInvalid
        };
        findings.push(cause.clone().so(&format!("listener {:?} is not served", listener.name)).for_event(reason));
    }
    let others = own.unresolved.iter().filter(|other| cause.is_none_or(|cause| cause.field != other.field));
    findings.extend(others.map(|problem| problem.for_event(Reason::ReferenceInvalid)));
    findings
}

/// `problem` is why the listener is not accepted, and `cause` why it is not served.
fn listener_conditions(
    problem: Option<&Finding<ConditionReason>>,
    own: &ResolvedListener,
    cause: Option<&Finding<ConditionReason>>,
) -> Vec<Condition> {
    let conflict = problem.filter(|problem| {
        matches!(problem.reason, ConditionReason::HostnameConflict | ConditionReason::ProtocolConflict)
    });
    let conflicted = match conflict {
        Some(conflict) => Condition { status: true, ..conflict.condition("Conflicted") },
        None => Condition::new("Conflicted", false, "NoConflicts", ""),
    };
    let reason = conflict.map_or("Invalid", |conflict| conflict.reason.into());
    let programmed = cause.map(|cause| Condition { reason, ..cause.condition("Programmed") });
    let always = [condition("Accepted", problem), condition("ResolvedRefs", own.unresolved.first()), conflicted];
    always.into_iter().chain(programmed).collect()
}

/// Reports HTTPS and TLS listeners whose hostnames overlap, so that clients may get 421 (GEP-3567).
fn overlap(parent: &Parent, listener: &Listener) -> Option<Condition> {
    let tls = |one: &Listener| if one.mode.is_some_and(ListenerMode::uses_tls) { one.domain.clone() } else { None };
    let own = tls(listener)?;
    let overlaps = |other: &&Listener| {
        let other = tls(other).filter(|domain| other.port == listener.port && *domain != own);
        other.is_some_and(|other| other.covers(own.as_str()) || own.covers(other.as_str()))
    };
    let other = parent.listeners.iter().find(overlaps)?;
    let message =
        format!("the hostname overlaps that of listener {:?}; clients may reuse a connection for both", other.name);
    Some(Condition::new("OverlappingTLSConfig", true, "OverlappingHostnames", message))
}

fn resources(entry: &PortEntry) -> Vec<ResourceId> {
    let listener = ResourceId { kind: Kind::Listener, name: entry.port.to_name() };
    let mut ids = vec![listener, entry.host.resource_id(entry.port)];
    if let ClaimedBy::Listener(_, claim) = &entry.claimed_by {
        ids.extend(claim.certificates.iter().map(|name| ResourceId { kind: Kind::Certificate, name: name.to_name() }));
    }
    ids.sort();
    ids
}

/// `invalid` has one entry per listener that is not served for a reason of its own.
fn parent_conditions(parent: &Parent, invalid: &[Finding<ConditionReason>]) -> Vec<Condition> {
    let is_gateway = parent.id().kind() == ObjectKind::Gateway;
    let empty = Finding::unsupported("spec.listeners", "at least one listener is required");
    let not_valid = invalid.first().or(parent.listeners.is_empty().then_some(&empty));
    let not_valid = not_valid.map(|first| Finding { reason: ConditionReason::ListenersNotValid, ..first.clone() });
    let all_invalid = if invalid.len() == parent.listeners.len() { not_valid.as_ref() } else { None };
    let rejection =
        parent.refusal.as_ref().filter(|refusal| refusal.reason != ConditionReason::AddressNotUsable).or(all_invalid);
    let accepted = match (rejection, &not_valid) {
        (None, Some(some)) => Condition { status: true, ..some.condition("Accepted") },
        (rejection, _) => condition("Accepted", rejection),
    };
    let programmed = rejection.or(parent.refusal.as_ref()).map(|cause| {
        let reason = if is_gateway && rejection.is_some() { "Invalid" } else { cause.reason.into() };
        Condition { reason, ..cause.condition("Programmed") }
    });
    [accepted].into_iter().chain(programmed).collect()
}

fn gateway_conditions(
    parent: &Parent,
    resolved: &Resolved,
    client_certificate: Option<&Finding<ConditionReason>>,
) -> Vec<Condition> {
    let of_listener = resolved.listeners.iter().find_map(|listener| listener.unresolved.first());
    let of_listener =
        of_listener.map(|problem| Finding { reason: ConditionReason::ListenersNotResolved, ..problem.clone() });
    let mut validations = parent.listeners.iter().filter_map(|listener| listener.validation.as_ref());
    let insecure = validations.find(|(validation, _)| validation.mode.as_deref() == Some("AllowInsecureFallback"));
    let insecure = insecure.map(|(_, field)| {
        let message = format!("{field}.mode: clients without a valid certificate are admitted");
        Condition::new("InsecureFrontendValidationMode", true, "ConfigurationChanged", message)
    });
    [condition("ResolvedRefs", client_certificate.or(of_listener.as_ref()))].into_iter().chain(insecure).collect()
}
