//! Admission decides which Ingresses of a namespace fit within its caps (ADR 0060).

use std::collections::BTreeSet;
use std::sync::Arc;

use super::annotations::{Annotations, Rejection};
use super::parse::Parsed;
use super::rules::FleetView;
use crate::collections::SmallMap;
use crate::model::{Finding, reasons};
use crate::objects::{Caps, NamespacedName};
use crate::tenancy::caps::{self, Quota, Tenant, Usage};

/// The Ingresses of a tenant before admission, by [`Parsed::age`].
pub(crate) type AdmissionQueue = SmallMap<(i64, NamespacedName), Arc<Parsed>>;

pub(crate) fn tenant(parsed: &Parsed) -> Option<Tenant> {
    Some(Tenant { fleet: parsed.fleet.clone()?, namespace: Arc::from(&*parsed.key.namespace) })
}

/// Returns the tenant of an Ingress if any cap applies to it.
pub(crate) fn capped_tenant(view: &dyn FleetView, parsed: &Parsed) -> Option<Tenant> {
    let caps = caps::of(&view.rules(parsed.fleet.as_ref()?)?.settings.tenancy, &parsed.key.namespace);
    if caps == Caps::default() { None } else { tenant(parsed) }
}

/// Returns the ConfigMaps that the annotations of an Ingress refer to.
pub(crate) fn config_maps(parsed: &Parsed) -> impl Iterator<Item = NamespacedName> {
    let Annotations { access, routing, .. } = &*parsed.annotations;
    access.external.iter().flat_map(|external| &external.headers).chain(&routing.custom_headers).cloned()
}

/// Counts an Ingress against the quota. Returns it, marked as rejected if it does not fit.
pub(crate) fn admit<'a>(
    quota: &mut Quota<'a>,
    view: &dyn FleetView,
    parsed: &'a Arc<Parsed>,
    caps: Caps,
) -> Arc<Parsed> {
    match charge(quota, view, parsed, caps) {
        Ok(()) => Arc::clone(parsed),
        Err(why) => Arc::new(reject(parsed, &why)),
    }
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
fn pools(parsed: &Parsed) -> BTreeSet<String> {
    let Annotations { access, upstream, .. } = &*parsed.annotations;
    let options = format!("{:?}", (upstream.protocol, &upstream.tls, upstream.unverified, upstream.service_upstream));
    let routes = parsed.routes();
    let backends = routes.filter_map(|route| route.service.as_ref());
    let servers = access
        .external
        .iter()
        .flat_map(|external| &external.server)
        .chain(upstream.mirror.iter().map(|mirror| &mirror.server));
    let mut pools: BTreeSet<String> = backends.map(|(service, port)| format!("{service} {port} {options}")).collect();
    pools.extend(servers.map(|server| format!("{server:?}")));
    pools.extend(upstream.default_backend.iter().map(ToString::to_string));
    pools
}

/// Counts an Ingress against the quota. The error names the cap that it would exceed.
fn charge<'a>(quota: &mut Quota<'a>, view: &dyn FleetView, parsed: &'a Parsed, caps: Caps) -> Result<(), String> {
    let (mut hosts, mut routes) = (BTreeSet::new(), parsed.canary_routes.len());
    for (domain, claim) in parsed.domains.iter().filter(|(_, claim)| !claim.weak) {
        hosts.insert(domain);
        routes += claim.routes.len() * (1 + claim.copies());
    }
    let pools = if caps.pools == 0 { BTreeSet::new() } else { pools(parsed) };
    let usage = Usage { hosts, routes, pools, config_maps: config_maps(parsed).collect() };
    quota.add(view, usage, caps).map_err(|(what, cap)| {
        format!("this Ingress would put namespace {} above its cap ({what}: {cap})", parsed.key.namespace)
    })
}
