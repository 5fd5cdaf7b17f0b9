//! Collects the configuration for one host name, locking per resource so that publishing is not blocked.

use std::collections::BTreeSet;

use config::{
    Body, Disabled, Domain, Envelope, FragmentName, HostName, Kind, ListenerName, Loaded, MemberSource, Name, PoolBody,
    Resource, ResourceId, State,
};
use push::grpc::SharedFleet;
use status::Excerpt;
use translate::{FleetName, route_fragment_hostname};

use super::redact::redact;
use super::restrict;
use crate::fleets::convert;
use crate::report::StatusView;

/// How much configuration one request of a tenant may read, in bytes.
const TENANT_BYTES_MAX: usize = 4 << 20;

/// Why there is no excerpt.
#[derive(Clone, Copy, Debug)]
pub(super) enum Incomplete {
    /// The host changed while it was being read.
    Changed,
    /// It exceeds [`TENANT_BYTES_MAX`].
    TooLarge,
}

impl StatusView {
    /// Returns each fleet's excerpt for a lowercase host name. With a `tenant`, the excerpts have only the fleets,
    /// routes and policies of that namespace.
    pub(super) fn excerpts(&self, name: &str, tenant: Option<&str>) -> Result<Vec<Excerpt>, Incomplete> {
        let domains = covering(name);
        let refused = self.report.read(|report| report.refused_routes(name, tenant));
        let mut budget = if tenant.is_some() { TENANT_BYTES_MAX } else { usize::MAX };
        let mut excerpts = Vec::new();
        for (name, fleet) in self.fleets.all() {
            if let Some(excerpt) = self.excerpt(&name, &fleet, &domains, tenant, &mut budget)? {
                excerpts.push(Excerpt { refused_routes: refused.clone(), ..excerpt });
            }
        }
        Ok(excerpts)
    }

    /// Returns `None` if the tenant has nothing on the host in this fleet.
    fn excerpt(
        &self,
        name: &FleetName,
        fleet: &SharedFleet,
        domains: &[Domain],
        tenant: Option<&str>,
        budget: &mut usize,
    ) -> Result<Option<Excerpt>, Incomplete> {
        let begun = fleet.with(|fleet| fleet.version());
        let mut excerpt = Excerpt { fleet: name.to_string(), ..Excerpt::default() };
        let mut seen = self.roots(name, fleet, domains, tenant);
        if tenant.is_some() && seen.iter().all(|id| id.kind == Kind::Listener) {
            return Ok(None);
        }
        let mut waiting: Vec<_> = seen.iter().map(|id| (id.clone(), false)).collect();
        let mut newest = 1;
        while let Some((id, is_named)) = waiting.pop() {
            let key = convert::key(&id);
            let bytes =
                match fleet.with(|fleet| (fleet.body(&key).cloned().zip(fleet.generation_of(&key)), fleet.version())) {
                    (Some((_, generation)), _) if generation > begun.generation => return Err(Incomplete::Changed),
                    (None, now) if is_named && now != begun => return Err(Incomplete::Changed),
                    (None, _) => continue,
                    (Some((bytes, generation)), _) => {
                        newest = newest.max(generation);
                        bytes
                    }
                };
            *budget = budget.checked_sub(bytes.len()).ok_or(Incomplete::TooLarge)?;
            let Ok(mut loaded) = config::load(id, &bytes) else { continue };
            if let Some(tenant) = tenant {
                restrict::resource(&mut loaded, tenant);
            }
            if let State::Live(body) = &loaded.state {
                for id in body.references().into_iter().filter(|id| !restrict::is_hidden(id)) {
                    if seen.insert(id.clone()) {
                        waiting.push((id, true));
                    }
                }
                excerpt.members.extend(members(fleet, body));
            }
            let Resource { id, bytes, .. } = redacted(loaded);
            excerpt.resources.insert(id.to_string(), String::from_utf8_lossy(&bytes).into_owned());
        }
        // Liveness covers the listeners of the hosts. A taken port elsewhere does not affect this name.
        seen.retain(|id| id.kind != Kind::Listener);
        let sets = excerpt.members.keys().cloned().collect();
        excerpt.agents = self
            .report
            .read(|report| report.agents_with(name, &seen, newest, sets, &self.fleets, self.report.now_us()));
        if tenant.is_some() {
            restrict::agents(&mut excerpt.agents);
        }
        Ok(Some(excerpt))
    }

    /// Returns every listener, its most specific matching host and the fragments that this host may have for the name.
    fn roots(
        &self,
        name: &FleetName,
        fleet: &SharedFleet,
        domains: &[Domain],
        tenant: Option<&str>,
    ) -> BTreeSet<ResourceId> {
        let mut roots = BTreeSet::new();
        for listener in fleet.with(|fleet| fleet.names_of(Kind::Listener.as_str())) {
            let Ok(listener) = ListenerName::from_name(&Name::from_wire(listener)) else { continue };
            roots.insert(ResourceId { kind: Kind::Listener, name: listener.to_name() });
            let host = |domain: &Domain| ResourceId {
                kind: Kind::Host,
                name: HostName { listener, domain: domain.clone() }.to_name(),
            };
            let is_there = |domain: &&Domain| fleet.with(|fleet| fleet.body(&convert::key(&host(domain))).is_some());
            let users = |domain: &Domain| {
                let host = HostName { listener, domain: domain.clone() };
                self.report.read(|report| report.objects().users_of_name(name, &host, domains, tenant))
            };
            let mut hosts = domains.iter().filter(is_there);
            let Some((domain, users)) = hosts.find_map(|domain| Some((domain, users(domain)?))) else { continue };
            for user in users {
                // A route has a fragment per hostname, and an Ingress one per host.
                let draft = self.report.read(|report| report.objects().drafts().get(&user).cloned());
                let own = draft.iter().filter(|it| it.gateway.is_some()).flat_map(|draft| &draft.resources);
                let is_covering = |id: &&ResourceId| {
                    let fragment = (id.kind == Kind::Fragment).then(|| FragmentName::from_name(&id.name).ok());
                    let Some(fragment) = fragment.flatten() else { return false };
                    domains.iter().any(|domain| domain.as_str() == route_fragment_hostname(&fragment))
                };
                roots.extend(own.filter(|(fleet, _)| fleet == name).map(|(_, id)| id).filter(is_covering).cloned());
                // The fragment of an ACME solver on a listener has the name as its variant.
                let of_solver = domains.first().map_or("", Domain::as_str);
                for variant in ["", FragmentName::WITHOUT_HOST, of_solver].map(str::to_owned) {
                    let fragment = FragmentName { source: user.reference(), domain: domain.clone(), variant };
                    roots.insert(ResourceId { kind: Kind::Fragment, name: fragment.to_name() });
                }
            }
            roots.insert(host(domain));
            roots.extend(tenant.is_none().then(|| translate::default_backend_fragment(name, domain)));
        }
        roots
    }
}

/// Returns the domains that match a name, most specific first.
fn covering(name: &str) -> Vec<Domain> {
    let suffixes = || name.match_indices('.').map(|(dot, _)| &name[dot..]);
    let one_label = suffixes().take(1).map(|suffix| format!("*{suffix}"));
    let texts = [name.to_owned()].into_iter().chain(one_label).chain(suffixes().map(|suffix| format!("**{suffix}")));
    texts.filter_map(|text| text.parse().ok()).chain([Domain::any()]).collect()
}

/// Returns the name and members of a pool's member set.
fn members(fleet: &SharedFleet, body: &Body) -> Option<(String, Vec<String>)> {
    let Body::Pool(PoolBody { members: MemberSource::Set(set), .. }) = body else { return None };
    let set = set.to_string();
    let members = fleet.with(|fleet| fleet.members().get(&set).map(|set| std::sync::Arc::clone(set.members())))?;
    Some((set, members.iter().map(ToString::to_string).collect()))
}

/// Returns a resource that is safe to expose. A body that cannot be parsed cannot be redacted, so it is dropped.
fn redacted(Loaded { id, origin, claims, state, .. }: Loaded) -> Resource {
    let reason = match state {
        State::Live(mut body) => {
            redact(&mut body);
            return Envelope::with_body(id, origin, claims, &body);
        }
        State::NotLive { code, message } => Disabled { code: code.to_owned(), message },
        State::Disabled(reason) => reason,
    };
    Envelope::without_body(id, origin, claims, reason)
}
