//! Decides which requests a view of an object covers, and which fleets serve them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Kind, PolicyName, PoolName, ResourceId};
use traffic_views::{Backend, Scope};
use translate::objects::GatewayObjectSpec;
use translate::{Draft, FleetName, NamespacedName, Object, ObjectId, ObjectKind, route_policy_resource};

use crate::report::{ObjectReport, SharedReport};

/// The kinds that route HTTP requests.
const ROUTE_KINDS: [ObjectKind; 3] = [ObjectKind::Ingress, ObjectKind::HttpRoute, ObjectKind::GrpcRoute];

/// Why an object has no traffic views.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoScope {
    #[error(
        "{0} has no HTTP requests of its own; name an Ingress, an HTTPRoute, a GRPCRoute or a RoutePolicy with `oidc`, \
         or only the namespace"
    )]
    NoRequests(ObjectId),
    #[error("{0} does not exist, or belongs to another controller; run `scalwsctl routes` to list the routes")]
    NotFound(ObjectId),
}

/// Parses `Kind/namespace/name`.
pub(crate) fn parse_object(reference: &str) -> Option<ObjectId> {
    let (kind, key) = reference.split_once('/')?;
    let (namespace, name) = key.split_once('/')?;
    Some(ObjectId::new(ObjectKind::parse(kind)?, NamespacedName::new(namespace, name)))
}

/// Returns the scope of a route with the login policies of its namespace that it uses, or of a login policy.
pub(crate) fn of_object(report: &SharedReport, object: &ObjectId) -> Result<Scope, NoScope> {
    let namespace = object.key().namespace.to_string();
    let mut objects = vec![object.to_string()];
    let has_login = |policy: &ObjectId| report.read(|report| has_login(report.objects(), policy));

    if ROUTE_KINDS.contains(&object.kind()) {
        let draft = report.read(|report| report.objects().drafts().get(object).cloned());
        let draft = draft.ok_or_else(|| NoScope::NotFound(object.clone()))?;
        let policies: BTreeSet<ObjectId> = draft.resources.iter().filter_map(|(_, id)| route_policy(id)).collect();
        let own = policies.iter().filter(|policy| policy.key().namespace == namespace);
        objects.extend(own.filter(|policy| has_login(policy) == Some(true)).map(ToString::to_string));
        return Ok(Scope { namespace, objects });
    }

    let is_login = if object.kind() == ObjectKind::RoutePolicy { has_login(object) } else { Some(false) };
    match is_login {
        Some(true) => Ok(Scope { namespace, objects }),
        Some(false) => Err(NoScope::NoRequests(object.clone())),
        None => Err(NoScope::NotFound(object.clone())),
    }
}

/// Returns `None` if the RoutePolicy does not exist.
fn has_login(objects: &ObjectReport, policy: &ObjectId) -> Option<bool> {
    let Object::Gateway(object) = &**objects.sources().get(policy)? else { return None };
    Some(matches!(&object.spec, GatewayObjectSpec::RoutePolicy(policy) if policy.spec.oidc.is_some()))
}

fn route_policy(resource: &ResourceId) -> Option<ObjectId> {
    if resource.kind != Kind::Policy {
        return None;
    }
    let name = PolicyName::from_name(&resource.name).ok().filter(|name| name.variant == PolicyName::ROUTE_POLICY)?;
    Some(ObjectId::new(ObjectKind::RoutePolicy, NamespacedName::new(name.namespace, name.name)))
}

/// Returns whether a fleet has resources of a route or a RoutePolicy.
pub(super) fn serves(objects: &ObjectReport, fleet: &FleetName, object: &ObjectId) -> bool {
    if object.kind() == ObjectKind::RoutePolicy {
        return objects.users_of(fleet, &route_policy_resource(object.key()).to_string()).next().is_some();
    }
    objects.drafts().get(object).is_some_and(|draft| resources_in(draft, fleet).next().is_some())
}

fn resources_in<'a>(draft: &'a Draft, fleet: &'a FleetName) -> impl Iterator<Item = &'a ResourceId> {
    let first = draft.resources.partition_point(|(other, _)| other < fleet);
    draft.resources[first..].iter().take_while(move |(other, _)| other == fleet).map(|(_, id)| id)
}

/// What the reports of a fleet may say about a scope.
#[derive(Debug, Default)]
pub(super) struct Served {
    /// Only administrators control a shared fleet, so it may also report routes and backends that it no longer has.
    is_shared: bool,
    /// Whether the fleet belongs to a Gateway of the namespace, whose policies apply to the routes of any namespace.
    has_gateway: bool,
    /// Objects as `Kind/namespace/name`, and Services as `namespace/name`.
    names: BTreeSet<String>,
}

impl Served {
    pub(super) fn has_object(&self, object: &str) -> bool {
        self.is_shared || self.names.contains(object) || self.has_gateway && object.starts_with("RoutePolicy/")
    }

    pub(super) fn has_backend(&self, backend: &Backend) -> bool {
        self.is_shared || backend.service.as_ref().map_or(backend.address.is_none(), |name| self.names.contains(name))
    }

    /// Removes the pod, and the address unless the fleet has the Service. Naming a pod takes an index of all endpoints
    /// of its Service, so a tenant's proxy must not choose the Services.
    pub(super) fn restrict(&self, backend: &mut Backend) {
        backend.pod = None;
        if !self.has_backend(backend) {
            backend.address = None;
        }
    }

    fn add_resource(&mut self, resource: &ResourceId) {
        self.names.extend(route_policy(resource).map(|policy| policy.to_string()));
        if resource.kind == Kind::Pool
            && let Ok(pool) = PoolName::from_name(&resource.name)
        {
            self.names.insert(format!("{}/{}", pool.namespace, pool.service));
        }
    }
}

/// Finds the fleets that serve a scope. It lives for one round, and reads the objects of a namespace only once.
#[derive(Debug, Default)]
pub(super) struct Fleets(BTreeMap<(String, Option<ObjectId>), BTreeMap<FleetName, Arc<Served>>>);

impl Fleets {
    pub(super) fn of(&mut self, report: &SharedReport, scope: &Scope) -> &BTreeMap<FleetName, Arc<Served>> {
        // The status of a policy names no fleet, so its view asks those of the namespace.
        let first = scope.objects.first().and_then(|object| parse_object(object));
        let route = first.filter(|object| ROUTE_KINDS.contains(&object.kind()));

        self.0.entry((scope.namespace.clone(), route)).or_insert_with_key(|(namespace, route)| {
            let drafts = report.read(|report| drafts(report.objects(), namespace, route.as_ref()));
            served_by_fleet(&drafts).into_iter().map(|(fleet, served)| (fleet, Arc::new(served))).collect()
        })
    }
}

/// Returns the draft of `route`, or those of the routes and their possible parents in `namespace`.
fn drafts(objects: &ObjectReport, namespace: &str, route: Option<&ObjectId>) -> Vec<(ObjectId, Arc<Draft>)> {
    let mut drafts = Vec::new();
    if let Some(route) = route {
        drafts.extend(objects.drafts().get_key_value(route));
    } else {
        for kind in ROUTE_KINDS.into_iter().chain([ObjectKind::Gateway, ObjectKind::ListenerSet]) {
            let rest = objects.drafts().range(ObjectId::new(kind, NamespacedName::new(namespace, ""))..);
            drafts.extend(rest.take_while(|(id, _)| id.kind() == kind && id.key().namespace == namespace));
        }
    }
    drafts.into_iter().map(|(id, draft)| (id.clone(), Arc::clone(draft))).collect()
}

fn served_by_fleet(drafts: &[(ObjectId, Arc<Draft>)]) -> BTreeMap<FleetName, Served> {
    let mut fleets: BTreeMap<FleetName, Served> = BTreeMap::new();
    for (object, draft) in drafts {
        for fleet in &draft.fleets {
            if fleet.gateway().is_none() {
                fleets.entry(fleet.clone()).or_default().is_shared = true;
            } else if object.kind().is_parent() {
                if fleet.namespace == object.key().namespace {
                    fleets.entry(fleet.clone()).or_default().has_gateway = true;
                }
            } else if resources_in(draft, fleet).next().is_some() {
                // A route that the Gateway does not accept has no resources there.
                let served = fleets.entry(fleet.clone()).or_default();
                served.names.insert(object.to_string());
                for resource in resources_in(draft, fleet) {
                    served.add_resource(resource);
                }
            }
        }
    }
    fleets
}
