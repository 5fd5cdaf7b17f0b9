//! In a namespace with caps, between parsing and all else: which of its Ingresses are admitted (ADR 0060).

use std::collections::BTreeSet;
use std::sync::Arc;

use config::Domain;

use crate::annotations::{Annotations, Refusal};
use crate::few::Map;
use crate::fleet::Rules;
use crate::host::Purpose;
use crate::objects::{Caps, NamespacedName};
use crate::outcome::{Finding, reasons};
use crate::parse::Parsed;
use crate::view::{Key, View};
use crate::{FleetName, referents};

/// A namespace in a fleet.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Tenant {
    pub(crate) fleet: FleetName,
    namespace: Arc<str>,
}

/// What the Ingresses of a tenant ask for, by [`Parsed::age`].
pub(crate) type Demands = Map<(i64, NamespacedName), Arc<Parsed>>;

impl Tenant {
    pub(crate) fn of(parsed: &Parsed) -> Option<Tenant> {
        Some(Tenant { fleet: parsed.fleet.clone()?, namespace: Arc::from(&*parsed.key.namespace) })
    }

    /// That of an Ingress, if it has any cap.
    pub(crate) fn capped(view: &View<'_>, parsed: &Parsed) -> Option<Tenant> {
        let caps = caps(view.rules(parsed.fleet.as_ref()?)?, &parsed.key.namespace);
        if caps == Caps::default() { None } else { Tenant::of(parsed) }
    }
}

fn caps(rules: &Rules, namespace: &str) -> Caps {
    let tenancy = &rules.settings.tenancy;
    *tenancy.namespace_caps.get(namespace).unwrap_or(&tenancy.caps)
}

/// The ConfigMaps that an Ingress names.
pub(crate) fn config_maps(parsed: &Parsed) -> impl Iterator<Item = NamespacedName> {
    referents::keys(&parsed.annotations)
        .filter_map(|key| if let Key::ConfigMap(name) = key { Some(name) } else { None })
}

/// Every Ingress of a tenant as the later stages see it. They are admitted oldest first, each if it still fits.
pub(crate) fn admit(view: &View<'_>, tenant: &Tenant) -> Vec<Arc<Parsed>> {
    let caps = view.rules(&tenant.fleet).map(|rules| caps(rules, &tenant.namespace)).unwrap_or_default();
    let mut used = Usage::default();
    let verdicts: Vec<_> = view.demands(tenant).map(|parsed| (parsed, used.add(view, parsed, caps))).collect();
    let admitted = verdicts.iter().filter(|(_, verdict)| verdict.is_ok());
    let served: BTreeSet<&Domain> = admitted.flat_map(|(parsed, _)| parsed.domains.keys()).chain(used.hosts).collect();
    let seen = verdicts.iter().map(|(parsed, verdict)| match verdict {
        Ok(()) => Arc::clone(parsed),
        Err(why) => Arc::new(refused(parsed, why, &served)),
    });
    seen.collect()
}

/// It keeps its claims where its requests would else go to another Ingress of the tenant, and no others.
fn refused(asked: &Parsed, why: &str, served: &BTreeSet<&Domain>) -> Parsed {
    let mut parsed = asked.clone();
    for host in asked.hosts() {
        if !served.contains(&host.domain) && !host.parent().is_some_and(|wildcard| served.contains(&wildcard.domain)) {
            parsed.domains.remove(&host.domain);
        }
    }
    parsed.domains.iter_mut().for_each(|(_, claim)| claim.names = Box::default());
    let message = format!(
        "{why}, and older Ingresses come first; remove some, or ask the fleet's owner to raise it in spec.ingress.tenancy"
    );
    parsed.findings.push(Finding::warning(reasons::CAP_EXCEEDED, "spec", message));
    Arc::make_mut(&mut parsed.annotations).refusals.push(Refusal { annotation: String::new(), why: why.to_owned() });
    parsed
}

/// What the admitted Ingresses have together.
#[derive(Default)]
struct Usage<'a> {
    hosts: BTreeSet<&'a Domain>,
    routes: usize,
    pools: BTreeSet<String>,
    config_maps: BTreeSet<NamespacedName>,
    config_map_bytes: usize,
}

impl<'a> Usage<'a> {
    /// Adds an Ingress, or tells which cap it would exceed.
    fn add(&mut self, view: &View<'_>, parsed: &'a Parsed, caps: Caps) -> Result<(), String> {
        let (mut hosts, mut routes) = (BTreeSet::new(), self.routes + parsed.shadows.len());
        for (domain, claim) in parsed.domains.iter().filter(|(_, claim)| !claim.weak) {
            hosts.extend(claim.names.iter().map(|(name, _)| name).chain([domain]));
            routes +=
                claim.routes.len() * (1 + claim.names.iter().filter(|(_, purpose)| *purpose == Purpose::Alias).count());
        }
        let pools = if caps.pools == 0 { BTreeSet::new() } else { pools(parsed) };
        let maps: BTreeSet<_> = config_maps(parsed).filter(|name| !self.config_maps.contains(name)).collect();
        let bytes = self.config_map_bytes
            + maps.iter().filter_map(|name| view.config_map(name)).map(|map| map.bytes).sum::<usize>();
        let totals = [
            ("hosts", caps.hosts, self.hosts.len() + hosts.difference(&self.hosts).count()),
            ("routes", caps.routes, routes),
            ("pools", caps.pools, self.pools.len() + pools.difference(&self.pools).count()),
            ("configMapBytes", caps.config_map_bytes, bytes),
        ];
        if let Some((what, cap, _)) = totals.into_iter().find(|(_, cap, total)| *cap > 0 && *total > *cap as usize) {
            return Err(format!(
                "with this Ingress, namespace {} would be above its cap ({what}: {cap})",
                parsed.key.namespace
            ));
        }
        self.hosts.extend(hosts);
        self.pools.extend(pools);
        self.config_maps.extend(maps);
        (self.routes, self.config_map_bytes) = (routes, bytes);
        Ok(())
    }
}

/// One text for each pool that an Ingress asks for. No Service is read, so none that comes or goes changes a verdict.
fn pools(parsed: &Parsed) -> BTreeSet<String> {
    let Annotations { access, upstream, .. } = &*parsed.annotations;
    let way = format!("{:?}", (upstream.protocol, &upstream.tls, upstream.unverified, upstream.service_upstream));
    let routes = parsed.routes();
    let backends = routes.filter_map(|route| route.service.as_ref());
    let servers = access
        .external
        .iter()
        .flat_map(|external| &external.server)
        .chain(upstream.mirror.iter().map(|mirror| &mirror.server));
    let mut pools: BTreeSet<String> = backends.map(|(service, port)| format!("{service} {port} {way}")).collect();
    pools.extend(servers.map(|server| format!("{server:?}")));
    pools.extend(upstream.default_backend.iter().map(ToString::to_string));
    pools
}
