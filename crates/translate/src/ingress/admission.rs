//! Admission decides which Ingresses of a namespace fit within its caps (ADR 0060).

use std::sync::Arc;

use super::annotations::{Annotations, Rejection};
use super::parse::Parsed;
use super::rules::FleetView;
use crate::collections::SmallSet;
use crate::model::{Finding, reasons};
use crate::objects::{Caps, ObjectId};
use crate::tenancy::caps::{self, Age, Exceeded, Tenant, Usage};

pub(crate) fn tenant(parsed: &Parsed) -> Option<Tenant> {
    Some(Tenant { fleet: parsed.fleet.clone()?, namespace: Arc::from(&*parsed.key.namespace) })
}

/// Returns the tenant of an Ingress if any cap applies to it.
pub(crate) fn capped_tenant(view: &dyn FleetView, parsed: &Parsed) -> Option<Tenant> {
    let caps = caps::of(&view.rules(parsed.fleet.as_ref()?)?.settings.tenancy, &parsed.key.namespace);
    if caps == Caps::default() { None } else { tenant(parsed) }
}

pub(crate) fn age(parsed: &Parsed) -> Age {
    Age::new(parsed.created, ObjectId::new("Ingress", parsed.key.clone()))
}

/// Returns an Ingress after admission, marked as rejected if it does not fit.
pub(crate) fn admitted(parsed: &Arc<Parsed>, exceeded: Option<Exceeded>) -> Arc<Parsed> {
    let Some((what, cap)) = exceeded else { return Arc::clone(parsed) };
    let why = format!("this Ingress would put namespace {} above its cap ({what}: {cap})", parsed.key.namespace);
    Arc::new(reject(parsed, &why))
}

/// Rejects an Ingress. It keeps all its claims, or its requests would reach another route or namespace.
fn reject(requested: &Parsed, why: &str) -> Parsed {
    let mut parsed = requested.clone();
    let message = format!(
        "{why}, and older Ingresses and routes take precedence; remove some, or ask the fleet owner to raise the cap in spec.ingress.tenancy"
    );
    parsed.findings.push(Finding::warning(reasons::CAP_EXCEEDED, "spec", message));
    Arc::make_mut(&mut parsed.annotations)
        .rejections
        .push(Rejection { annotation: String::new(), why: why.to_owned() });
    parsed
}

/// Returns one key per pool of an Ingress. Services are not read, so creating one cannot change admission.
fn pools(parsed: &Parsed) -> SmallSet<String> {
    let Annotations { access, upstream, .. } = &*parsed.annotations;
    let options = format!("{:?}", (upstream.protocol, &upstream.tls, upstream.unverified, upstream.service_upstream));
    let routes = parsed.routes();
    let backends = routes.filter_map(|route| route.service.as_ref());
    let servers = access
        .external
        .iter()
        .flat_map(|external| &external.server)
        .chain(upstream.mirror.iter().map(|mirror| &mirror.server));
    let pools = backends.map(|(service, port)| format!("{service} {port} {options}"));
    let others =
        servers.map(|server| format!("{server:?}")).chain(upstream.default_backend.iter().map(ToString::to_string));
    pools.chain(others).map(|pool| (pool, ())).collect()
}

/// Returns what an Ingress counts against the caps.
pub(crate) fn usage(parsed: &Parsed) -> Usage {
    let (mut hosts, mut routes) = (SmallSet::default(), parsed.canary_routes.len());
    for (domain, claim) in parsed.domains.iter().filter(|(_, claim)| !claim.weak) {
        hosts.insert(domain.clone(), ());
        routes += claim.routes.len() * (1 + claim.copies());
    }
    let Annotations { access, routing, .. } = &*parsed.annotations;
    let config_maps = access.external.iter().flat_map(|external| &external.headers).chain(&routing.custom_headers);
    Usage { hosts, routes, pools: pools(parsed), config_maps: config_maps.map(|name| (name.clone(), ())).collect() }
}
