//! Derives the status of each object from a translation.

use std::collections::BTreeSet;

use config::ObjectRef;
use manifests::Packed;
use serde_json::Value;
use status::{AcmeState, AcmeStatus, ConditionStatus, Event, EventType, ListenerStatus, ObjectStatus};
use translate::{
    Cause, ClusterState, Condition, Draft, Finding, ForeignClass, GatewayStatus, Object, ObjectKind, Reason, Served,
    Severity, Translation,
};

use crate::client::cluster::{list, text};
use crate::output::health::{Health, StatusExt as _};
use crate::repository::{implemented_kind, namespace_of, object_id};

/// Returns whether the objects of a kind belong to the controller of their parents.
pub(super) fn has_parents(kind: ObjectKind) -> bool {
    kind.is_route() || kind == ObjectKind::ListenerSet
}

/// Returns every object with a status, and every Ingress, Gateway and route of another controller. `children`
/// are the objects of the kinds that [`has_parents`] accepts.
pub(super) fn statuses<'a>(
    children: impl Iterator<Item = &'a Packed> + Clone,
    cluster: &ClusterState,
    translation: &Translation,
) -> Vec<ObjectStatus> {
    let values = children.map(Packed::value);
    let mut theirs = BTreeSet::new();
    for object in cluster.iter().filter(|object| !translation.drafts.contains_key(&object.id())) {
        if object.kind() == ObjectKind::Ingress || object.kind().is_parent() || object.kind().is_route() {
            theirs.insert(object.id().to_string());
        }
    }
    // Translation ignores a ListenerSet without its Gateway, which may well be ours.
    let mut statuses = Vec::new();
    for set in values.clone().filter(|it| implemented_kind(it) == Some(ObjectKind::ListenerSet)) {
        let gateway = parent_name(&set, &set["spec"]["parentRef"]);
        if !theirs.contains(&format!("Gateway/{gateway}")) && theirs.remove(&object_id(&set)) {
            let message = format!("spec.parentRef: Gateway {gateway} does not exist");
            let event = Event::warning(Reason::Rejected.as_str(), message);
            let events = vec![Event { missing_object: Some(format!("Gateway/{gateway}")), ..event }];
            statuses.push(ObjectStatus { reference: object_id(&set), events, ..ObjectStatus::default() });
        }
    }

    // Translation rejects a route whose Gateway has an unknown class, but the input rarely has every class.
    let routes = values.filter(|it| implemented_kind(it).is_some_and(ObjectKind::is_route));
    let their_routes = routes.filter(|route| has_only_parents_in(route, &theirs));
    let their_routes = Vec::from_iter(their_routes.map(|route| object_id(&route)));
    theirs.extend(their_routes);

    for object in cluster.iter() {
        let id = object.id();
        if theirs.contains(&id.to_string()) {
            statuses.push(not_ours(object, cluster));
        } else if let Some(draft) = translation.drafts.get(&id) {
            statuses.push(status_of(&id.reference(), draft));
        }
        statuses.extend(invalid_template(object));
    }
    statuses.sort_by(|a, b| a.reference.cmp(&b.reference));
    statuses
}

fn has_only_parents_in(route: &Value, objects: &BTreeSet<String>) -> bool {
    let parents = list(&route["spec"]["parentRefs"]);
    !parents.is_empty() && parents.iter().all(|parent| objects.contains(&parent_id(route, parent)))
}

/// Returns the `Kind/namespace/name` that a parent reference of `route` means.
pub(super) fn parent_id(route: &Value, parent: &Value) -> String {
    format!("{}/{}", parent["kind"].as_str().unwrap_or("Gateway"), parent_name(route, parent))
}

/// Returns the `namespace/name` that a parent reference of `child` means.
fn parent_name(child: &Value, parent: &Value) -> String {
    format!("{}/{}", parent["namespace"].as_str().unwrap_or(namespace_of(child)), text(&parent["name"]))
}

fn not_ours(object: &Object, cluster: &ClusterState) -> ObjectStatus {
    let class = match object {
        Object::Ingress(ingress) => ForeignClass::of(cluster, ingress),
        _ => None,
    };
    ObjectStatus {
        reference: object.id().to_string(),
        served: Some(status::Served::NotOurs),
        not_ours: class.map(|class| class.to_string()),
        ..ObjectStatus::default()
    }
}

/// Returns the invalid settings of a ProxyFleetTemplate. Translation reports them only on a class that uses it, and
/// that is often not in the directory.
fn invalid_template(object: &Object) -> Option<ObjectStatus> {
    let Object::FleetTemplate(template) = object else { return None };
    if template.bad_settings.is_empty() {
        return None;
    }
    let events = template
        .bad_settings
        .iter()
        .map(|bad| Event::warning(Reason::SettingInvalid.as_str(), format!("{}: {}", bad.field, bad.why)));
    Some(ObjectStatus { reference: object.id().to_string(), events: events.collect(), ..ObjectStatus::default() })
}

pub(in crate::commands) fn status_of(reference: &ObjectRef, draft: &Draft) -> ObjectStatus {
    let mut events: Vec<Event> = draft.findings.iter().map(event_of).collect();
    let has_event = events.iter().any(|e| e.kind == EventType::Warning && e.reason == Reason::Rejected.as_str());
    let mut status = ObjectStatus { reference: reference.to_string(), ..ObjectStatus::default() };
    add_gateway_status(&mut status, &reference.namespace, draft);
    // A Gateway API object is rated by its conditions: an accepted route may only lack its listener's Secret.
    if draft.served == Served::Refused && !has_event && draft.gateway.is_none() && status.health() != Health::Refused {
        let message = "the object would not be served".to_owned();
        events.push(Event::warning(Reason::Rejected.as_str(), message));
    }
    let acme = draft.certificate_requests.iter().map(|request| AcmeStatus {
        host: request.host.host.to_string(),
        state: AcmeState::Waiting,
        message: "would be ordered, if the domain policy allows it".to_owned(),
    });
    ObjectStatus { events, acme: acme.collect(), ..status }
}

fn event_of(finding: &Finding) -> Event {
    Event {
        kind: if finding.severity == Severity::Warning { EventType::Warning } else { EventType::Normal },
        reason: finding.reason.to_string(),
        message: finding.to_string(),
        is_about_annotation: finding.annotation().is_some(),
        missing_object: missing_object(finding.cause.as_deref()),
    }
}

fn missing_object(cause: Option<&Cause>) -> Option<String> {
    cause?.missing_object().map(ToString::to_string)
}

/// Adds the conditions of a Gateway API object. `Programmed` is present only if it is false.
fn add_gateway_status(status: &mut ObjectStatus, namespace: &str, draft: &Draft) {
    let Some(gateway) = &draft.gateway else { return };
    let convert = |conditions: &[Condition], parent: Option<String>| -> Vec<_> {
        let one = |condition: &Condition| ConditionStatus {
            kind: condition.kind.to_owned(),
            status: if condition.status { "True" } else { "False" }.to_owned(),
            reason: condition.reason.to_owned(),
            message: condition.message.to_string(),
            parent: parent.clone(),
            missing_object: missing_object(condition.cause.as_deref()),
        };
        conditions.iter().map(one).collect()
    };
    status.conditions = convert(&draft.conditions, None);
    match &gateway.status {
        GatewayStatus::Class { .. } | GatewayStatus::RoutePolicy(_) => {}
        GatewayStatus::Gateway { listeners, .. } | GatewayStatus::ListenerSet { listeners } => {
            for listener in listeners {
                let entry = ListenerStatus {
                    attached_routes: listener.attached_routes,
                    supported_kinds: listener.supported_kinds.iter().map(ToString::to_string).collect(),
                    conditions: convert(&listener.conditions, None),
                };
                status.listeners.insert(listener.name.clone(), entry);
            }
        }
        GatewayStatus::Route(parents) | GatewayStatus::Policy(parents) => {
            status.conditions.extend(parents.iter().flat_map(|it| convert(&it.conditions, Some(it.name(namespace)))));
        }
    }
}
