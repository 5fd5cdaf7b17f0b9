//! Lists the routes that the fleets serve, for `scalwsctl routes` and the status page.

use std::collections::BTreeSet;

use config::{Action, Kind, PolicyName, ResourceId, RouteAction, Share};
use status::RouteStatus;
use translate::{BackendRef, FleetName, ObjectId, ObjectKind};

use super::routes::{Budget, Routes};
use crate::fleets::convert;
use crate::report::{Report, StatusView};

/// How many bytes of configuration are read for each route that the caller asks for.
const BYTES_PER_ROUTE: usize = 4 << 10;
/// The same for a whole list, at least. One large object must fit.
const BYTES_MIN: usize = 16 << 20;

/// Selects routes.
#[derive(Clone, Debug)]
pub(crate) struct Query {
    pub(crate) namespace: Option<String>,
    /// Part of a host or of `kind/namespace/name`, in lower case.
    pub(crate) text: String,
    pub(crate) limit: usize,
    /// Whether to omit what belongs to other namespaces.
    pub(crate) is_tenant: bool,
}

impl Query {
    fn selects(&self, report: &Report, object: &ObjectId) -> bool {
        let matches = |name: String| name.contains(&self.text);
        (object.kind() == ObjectKind::Ingress || object.kind().is_route())
            && report.objects().is_ours(object)
            && (matches(object.to_string().to_ascii_lowercase()) || report.hosts_of(object).into_iter().any(matches))
    }

    fn may_see(&self, namespace: &str) -> bool {
        !self.is_tenant || self.namespace.as_deref() == Some(namespace)
    }
}

/// Returns the selected routes, by object.
pub(crate) fn list(status: &StatusView, query: &Query) -> status::Routes {
    let budget = Budget(Some(BYTES_MIN.max(query.limit.saturating_mul(BYTES_PER_ROUTE))).into());
    let selected = status
        .objects_in(query.namespace.as_deref(), |report, object| query.selects(report, object).then(|| object.clone()));
    let mut routes = Vec::new();
    for object in selected.flatten() {
        let of_object = of_object(status, query, &object, &budget);
        let is_complete = budget.spend(0);
        if is_complete {
            routes.extend(of_object);
        }
        if !is_complete || routes.len() > query.limit {
            routes.truncate(query.limit);
            return status::Routes { routes, truncated: true };
        }
    }
    status::Routes { routes, truncated: false }
}

fn of_object(status: &StatusView, query: &Query, object: &ObjectId, budget: &Budget) -> Vec<RouteStatus> {
    let StatusView { report, fleets } = status;
    let draft = report.read(|report| report.objects().drafts().get(object).cloned());
    let resources = draft.as_ref().map_or(&[][..], |draft| &draft.resources);
    let live_for_ms = report.read(|state| state.live_for_ms(object, fleets, report.now_us()));
    let own = RouteStatus { object: object.to_string(), live_for_ms, ..RouteStatus::default() };
    let mut rows = Vec::new();
    // Most routes are the same on several listeners.
    let mut seen = BTreeSet::new();
    for name in resources.iter().map(|(fleet, _)| fleet).collect::<BTreeSet<&FleetName>>() {
        let Some(fleet) = fleets.get(name) else { continue };
        let lookup = |id: &ResourceId| {
            fleet.with(|fleet| fleet.body(&convert::key(id)).cloned()).filter(|bytes| budget.spend(bytes.len()))
        };
        let fragments = resources.iter().filter(|(of, id)| of == name && id.kind == Kind::Fragment).map(|(_, id)| id);
        for (key, route) in Routes::read(fragments, &lookup, budget).0 {
            let action = route.action.as_ref();
            // A canary lists the fragment of its main Ingress.
            let is_canary = route.object != own.object;
            let canary = action.and_then(canary_pool).map(BackendRef::from);
            let (backend, pools) = match canary {
                Some(canary) if is_canary => (format!("{canary} (canary)"), vec![canary]),
                None if is_canary => continue,
                _ => (route.target.clone(), action.map(backends).unwrap_or_default()),
            };
            let mut policies = Vec::new();
            for policy in action.iter().flat_map(|action| &action.policies) {
                let is_exempt = action.is_some_and(|action| action.auth_exemption(policy).is_some());
                policies.push(policy_name(policy, object, query) + if is_exempt { " (exempt)" } else { "" });
            }
            policies.dedup();
            if seen.insert((key.host.clone(), route.name.clone(), backend.clone(), policies.clone())) {
                let endpoints = report.read(|report| ready_endpoints(report, &pools, query));
                let path = route.name.clone();
                rows.push(RouteStatus { host: key.host, path, backend, endpoints, policies, ..own.clone() });
            }
        }
    }
    if rows.is_empty() {
        let host = Vec::from_iter(report.read(|report| report.hosts_of(object)).into_iter().take(3)).join(", ");
        rows.push(RouteStatus { host, ..own });
    }
    rows
}

fn canary_pool(route: &RouteAction) -> Option<&config::PoolName> {
    let Action::Forward(forward) = &route.action else { return None };
    Some(&forward.options.canary.as_ref()?.pool)
}

fn backends(route: &RouteAction) -> Vec<BackendRef> {
    let shares = match &route.action {
        Action::Forward(forward) => &forward.shares[..],
        Action::Stream(shares) => shares,
        _ => &[],
    };
    Vec::from_iter(shares.iter().filter_map(Share::pool).map(BackendRef::from).collect::<BTreeSet<_>>())
}

fn ready_endpoints(report: &Report, backends: &[BackendRef], query: &Query) -> Option<usize> {
    if backends.is_empty() || !backends.iter().all(|backend| query.may_see(&backend.service.namespace)) {
        return None;
    }
    backends.iter().map(|backend| report.objects().endpoint_count(backend)).sum()
}

fn policy_name(PolicyName { namespace, name, variant }: &PolicyName, object: &ObjectId, query: &Query) -> String {
    if variant.starts_with("fleet-") {
        "fleet".to_owned()
    } else if !query.may_see(namespace) {
        "(other namespace)".to_owned()
    } else if variant != PolicyName::ROUTE_POLICY {
        if object.kind() == ObjectKind::Ingress { "annotations" } else { "filters" }.to_owned()
    } else if **namespace == *object.key().namespace {
        name.clone()
    } else {
        format!("{namespace}/{name}")
    }
}
