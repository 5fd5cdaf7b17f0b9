//! The full translation runs every unit once, and is the reference against which the engine is tested.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::{CertificateName, MemberSetName};

use crate::cluster::{ClusterState, FleetName};
use crate::fleet::public_addresses;
use crate::fleet_name::BudgetScope;
use crate::gateway::{class, placement};
use crate::ingress::claims::Registration;
use crate::ingress::{admission, canary, hosts, output};
use crate::model::{BackendRef, Draft, FleetConfig, HostKey, Served, ServicePool, SharedResources, Translation};
use crate::objects::{NamespacedName, ObjectId, ObjectKind};
use crate::references::certificate::{self, CertificateState};
use crate::references::files::Files;
use crate::references::pool;
use crate::stages::{DecidedHost, Key, Reference, Stages, Unit, View, annotation_reads, emit, fleet_reads};
use crate::tenancy::fleet_budget::Division;

/// Translates a cluster state from scratch. [`crate::Engine`] reaches the same result incrementally.
pub fn translate(cluster: &ClusterState) -> Translation {
    let mut stages = Stages::default();
    let mut translation = Translation::default();
    fleets(cluster, &mut stages, &mut translation);
    attach_all(cluster, &mut stages);
    parse_all(cluster, &mut stages);
    admit_all(cluster, &mut stages);
    compile_policies(cluster, &mut stages);
    resolve_ingresses(cluster, &mut stages);
    resolve_gateway_api(cluster, &mut stages);
    claim_all(cluster, &mut stages);
    assign_aliases(cluster, &mut stages);
    // Canaries run last because they read the decisions of their main Ingresses.
    let keys: BTreeSet<_> =
        stages.ours().map(|(key, parsed)| (!parsed.canary_routes.is_empty(), key.clone())).collect();
    for (_, key) in &keys {
        let unit = Unit::Output(key.clone());
        let Some((output, fragments)) = output::output(&View::new(cluster, &stages, &unit), key) else { continue };
        output
            .decisions
            .iter()
            .for_each(|(canary, decisions)| stages.canaries.set_decisions(canary, key, Some(decisions)));
        if !output.passthrough_hosts.is_empty() {
            stages.ingresses.or_default(key).output = Some(Arc::new(output.clone()));
        }
        if let Some(name) = &output.fleet
            && let Some(fleet) = translation.fleets.get_mut(name)
        {
            fleet.resources.extend(fragments.into_iter().map(|resource| (resource.id.clone(), resource)));
            add_shared(name, fleet, &stages, &output.shared);
        }
        output.backends.keys().for_each(|backend| add_backend(&mut translation, &stages, backend));
        let draft: Arc<Draft> = output.draft;
        translation.drafts.insert(ObjectId::new(ObjectKind::Ingress, key.clone()), draft);
    }
    fleet_outputs(cluster, &mut stages, &mut translation);
    serve_all(&stages, &mut translation);
    gateway_outputs(cluster, &mut stages, &mut translation);
    for key in cluster.acme_secrets() {
        if let Some((fleet, resource)) = View::new(cluster, &stages, &Unit::Challenge(key.clone())).challenge(key) {
            translation.fleets.entry(fleet).or_default().resources.insert(resource.id.clone(), resource);
        }
    }
    add_public_addresses(cluster, &mut translation);
    translation
}

/// The proxies of a Gateway's own fleet get none. They run in its namespace, and so reach only what its pods reach.
fn add_public_addresses(cluster: &ClusterState, translation: &mut Translation) {
    let services: Vec<_> = cluster.service_keys().collect();
    for services in services.chunk_by(|one, other| one.namespace == other.namespace) {
        let Some(members) = public_addresses::member_set(cluster, services.iter().copied()) else { continue };
        for (_, fleet) in translation.fleets.iter_mut().filter(|(name, _)| !name.is_of_gateway()) {
            fleet.members.insert(MemberSetName::public_addresses(&services[0].namespace), members.clone());
        }
    }
}

/// Reads the Services and Secrets among `keys`.
fn read_references(cluster: &ClusterState, stages: &mut Stages, keys: impl IntoIterator<Item = Key>) {
    for key in keys {
        match key.reference() {
            Some(Reference::Backend(key)) if !stages.backends.contains_key(key) => {
                let state = View::new(cluster, stages, &Unit::Backend(key.clone())).read_backend(key);
                stages.backends.insert(key.clone(), state);
            }
            Some(Reference::Certificate(key)) if !stages.certificates.contains_key(key) => {
                let state = certificate::read(cluster.kept_certificates.get(key).or(cluster.secret(key)));
                stages.certificates.insert(key.clone(), state);
            }
            Some(Reference::Files(key)) => drop(stages.files.set(key, cluster.secret(key).map(Files::read))),
            Some(
                Reference::Backend(_) | Reference::Certificate(_) | Reference::ConfigMap(_) | Reference::RoutePolicy(_),
            )
            | None => {}
        }
    }
}

fn add_backend(translation: &mut Translation, stages: &Stages, backend: &BackendRef) {
    translation.backends.extend(stages.endpoints(backend).map(|members| (backend.clone(), members)));
}

fn add_shared(name: &FleetName, fleet: &mut FleetConfig, stages: &Stages, shared: &SharedResources) {
    for ServicePool { backend, is_plain } in shared.pools.keys() {
        let Some(info) = stages.backends.get(&backend.service).and_then(|state| state.info.as_ref()) else { continue };
        if *is_plain {
            let resource = pool::plain(backend, info);
            fleet.resources.insert(resource.id.clone(), resource);
        }
        if info.external.is_none() {
            let name = backend.set_name();
            for (set, members) in stages.derived(backend).into_iter().flat_map(|sets| sets.iter()) {
                fleet.members.insert(set.name(&name), members.clone());
            }
            fleet.members.insert(name, stages.members(backend));
        }
    }
    let Some(extras) = &shared.extras else { return };
    extras.certificates.keys().for_each(|name| add_certificate(fleet, stages, name));
    for contents in extras.policies.keys().filter_map(|id| stages.policy_contents(name, id)) {
        add_shared(name, fleet, stages, contents);
    }
    fleet.resources.extend(extras.resources.iter().map(|(id, resource)| (id.clone(), resource.clone())));
    fleet.secrets.extend(extras.files.iter().map(|(digest, bytes)| (digest.clone(), bytes.clone())));
    fleet.members.extend(extras.sets.iter().map(|(name, members)| (name.clone(), members.clone())));
}

fn add_certificate(fleet: &mut FleetConfig, stages: &Stages, name: &CertificateName) {
    let secret = certificate::secret_of(name);
    let Some(CertificateState::Usable(usable)) = stages.certificates.get(&secret) else { return };
    let resource = certificate::resource(name, usable);
    fleet.resources.insert(resource.id.clone(), resource);
    fleet.secrets.insert(usable.digest.clone(), usable.key.clone());
}

fn fleet_names(cluster: &ClusterState, stages: &Stages) -> Vec<FleetName> {
    let of_gateways = stages.gateway.placements.values().filter_map(|placement| placement.fleet.clone().ok());
    cluster.fleet_names().into_iter().chain(of_gateways).collect()
}

fn fleets(cluster: &ClusterState, stages: &mut Stages, translation: &mut Translation) {
    stages.gateway.placements = placement::place(cluster);
    for name in fleet_names(cluster, stages) {
        let unit = Unit::Fleet(name.clone());
        let view = View::new(cluster, stages, &unit);
        let Some(state) = view.read_fleet(&name) else { continue };
        if state.settings().is_some() {
            translation.fleets.entry(name.clone()).or_default();
        }
        stages.fleets.insert(name, state);
    }
}

fn parse_all(cluster: &ClusterState, stages: &mut Stages) {
    for key in cluster.ingress_keys() {
        let Some((parsed, _)) = View::new(cluster, stages, &Unit::Parse(key.clone())).parse_ingress(key) else {
            continue;
        };
        if let Some((fleet, ingress)) = parsed.fleet.as_ref().zip(cluster.ingress(key)) {
            stages.request_admission(
                &BudgetScope::of(fleet),
                admission::age(&parsed),
                Some(admission::usage(ingress, &parsed)),
            );
        }
        stages.ingresses.or_default(key).requested = Some(parsed);
    }
}

fn admit_all(cluster: &ClusterState, stages: &mut Stages) {
    let scopes: Vec<_> = stages.budgets.sorted().into_iter().map(|(scope, _)| scope.clone()).collect();
    for scope in scopes {
        stages.admit(cluster, &scope, Division::for_full_translation(&cluster.fleet_shares, &scope.to_string()));
    }
    for key in cluster.ingress_keys() {
        let Some(parsed) = stages.admitted_ingress(key) else { continue };
        stages.ingresses.or_default(key).parsed = Some(parsed);
    }
    for id in gateway_ids(cluster, |kind| kind.is_route()) {
        let Some(route) = stages.admitted_route(&id) else { continue };
        route.entries().iter().for_each(|entry| stages.gateway.claims.add(entry));
        stages.gateway.routes.insert(id, route);
    }
}

fn resolve_ingresses(cluster: &ClusterState, stages: &mut Stages) {
    let reads = stages.ours().flat_map(|(_, parsed)| {
        let direct = parsed.services().map(Key::Backend).chain(parsed.secrets().map(Key::Certificate));
        direct.chain(annotation_reads(parsed))
    });
    let reads: BTreeSet<_> = reads.collect();
    read_references(cluster, stages, reads);
    let keys: Vec<NamespacedName> = stages.ours().map(|(key, _)| key.clone()).collect();
    for key in keys {
        let unit = Unit::Tls(key.clone());
        let view = View::new(cluster, stages, &unit);
        let choices = view.choose_tls(&key);
        let candidates = stages.parsed(&key).map(|parsed| canary::candidates(&view, parsed));
        stages.canaries.set_candidates(&key, candidates.unwrap_or_default());
        stages.ingresses.or_default(&key).tls = choices.map(Arc::new);
    }
}

fn claim_all(cluster: &ClusterState, stages: &mut Stages) {
    for (_, ingress) in stages.ingresses.sorted() {
        let Some(parsed) = &ingress.parsed else { continue };
        let claims = Registration::new(parsed, ingress.tls.as_deref());
        for (host, (claim, request)) in claims.hosts {
            stages.claims.add_host(&host, &claim);
            for request in request.iter() {
                stages.requests.add(&host, &claim.claimant, request);
            }
        }
        for (slot, contender) in claims.slots {
            stages.paths.add_path(slot, contender);
        }
    }
    let keys = stages.claims.host_keys().chain(stages.gateway.claims.host_keys());
    let assigned = stages.fleets.sorted().into_iter().flat_map(|(name, fleet)| fleet.assigned_hosts(name));
    let stored = cluster.owner_table().hosts().cloned().map(|(fleet, domain)| HostKey { fleet, domain });
    for unit in keys.cloned().chain(assigned).chain(stored).map(Unit::host).collect::<BTreeSet<_>>() {
        let Unit::Host(_, key) = &unit else { continue };
        stages.note_release(cluster, key);
        if !stages.is_claimed(key) && !stages.is_protected_host(key) {
            continue;
        }
        let DecidedHost { owners, served, ingress, listeners, answers, .. } =
            View::new(cluster, stages, &unit).decide_host(key);
        stages.hosts.set(key, ingress.map(Arc::new));
        stages.owners.set(key, owners);
        stages.login_hosts.set(key, answers);
        stages.gateway.served_routes.insert(key.clone(), served);
        stages.gateway.hosts.set(key, listeners);
    }
}

fn assign_aliases(cluster: &ClusterState, stages: &mut Stages) {
    for (name, claim) in stages.hosts.sorted().into_iter().flat_map(|(key, state)| state.alias_claims(key)) {
        stages.alias_claims.or_default(&name).insert(claim, ());
    }
    for (name, _) in stages.alias_claims.sorted() {
        if let Some(state) = hosts::alias::decide(&View::new(cluster, stages, &Unit::Alias(name.clone())), name) {
            stages.aliases.insert(name.clone(), state);
        }
    }
}

fn fleet_outputs(cluster: &ClusterState, stages: &mut Stages, translation: &mut Translation) {
    for name in fleet_names(cluster, stages) {
        read_references(cluster, stages, fleet_reads(&name, stages.fleets.get(&name)));
        let (output, draft) = View::new(cluster, stages, &Unit::FleetOutput(name.clone())).fleet_output(&name);
        translation
            .drafts
            .extend(draft.map(|draft| (ObjectId::new(ObjectKind::ProxyFleet, name.key().clone()), draft)));
        output.iter().flat_map(|output| &output.backend).for_each(|backend| add_backend(translation, stages, backend));
        let (Some(output), Some(fleet)) = (output, translation.fleets.get_mut(&name)) else { continue };
        add_shared(&name, fleet, stages, &output.shared);
        stages.fleet_outputs.insert(name.clone(), output.clone());
        let resources = output.listeners.into_iter().chain(emit::host(stages, &HostKey::any(&name)));
        fleet.resources.extend(resources.map(|r| (r.id.clone(), r)));
    }
}

fn serve_all(stages: &Stages, translation: &mut Translation) {
    for key in stages.names() {
        let (Some(fleet), Some(state)) = (translation.fleets.get_mut(&key.fleet), stages.served(key)) else { continue };
        add_shared(&key.fleet, fleet, stages, &state.shared());
        fleet.resources.extend(emit::host(stages, key).into_iter().map(|r| (r.id.clone(), r)));
    }
}

/// Returns the Gateway API objects of some kinds, sorted by kind and name.
fn gateway_ids(cluster: &ClusterState, is_kind: impl Fn(ObjectKind) -> bool) -> Vec<ObjectId> {
    cluster.gateway_objects().map(|object| object.id()).filter(|id| is_kind(id.kind())).collect()
}

fn attach_all(cluster: &ClusterState, stages: &mut Stages) {
    for id in gateway_ids(cluster, ObjectKind::is_parent) {
        let Some(parent) = View::new(cluster, stages, &Unit::Parent(id.clone())).parse_parent(&id) else { continue };
        stages.gateway.index_ports(&parent, true);
        if let Some(fleet) = &parent.fleet {
            stages.request_admission(&BudgetScope::of(fleet), parent.age(), Some(parent.usage()));
        }
        stages.gateway.parents.insert(id, parent);
    }
    for id in gateway_ids(cluster, |kind| kind.is_route()) {
        let Some(route) = View::new(cluster, stages, &Unit::Route(id.clone())).attach_route(&id) else { continue };
        for scope in route.budget_scopes() {
            stages.request_admission(&scope, route.age(), Some(route.usage(&scope)));
        }
        stages.gateway.requested_routes.insert(id, route);
    }
}

/// Returns the view of a unit, after reading the Services and Secrets that it declares.
fn prepared<'a>(cluster: &'a ClusterState, stages: &'a mut Stages, unit: Unit) -> View<'a> {
    read_references(cluster, stages, unit.declared_reads(cluster, stages));
    View::new(cluster, stages, &unit)
}

fn compile_policies(cluster: &ClusterState, stages: &mut Stages) {
    for id in gateway_ids(cluster, |kind| kind == ObjectKind::BackendTlsPolicy) {
        let Some(policy) = prepared(cluster, stages, Unit::TlsPolicy(id.clone())).resolve_policy(&id) else { continue };
        stages.gateway.index_policy(&policy, true);
        stages.gateway.policies.insert(id.key().clone(), policy);
    }
    let ids = gateway_ids(cluster, |kind| kind == ObjectKind::RoutePolicy);
    for namespace in ids.iter().map(|id| id.key().namespace.clone()).collect::<BTreeSet<_>>() {
        let policies = prepared(cluster, stages, Unit::Policies(namespace.clone())).compile_policies(&namespace);
        stages.route_policies.insert(namespace, policies);
    }
}

fn resolve_gateway_api(cluster: &ClusterState, stages: &mut Stages) {
    for id in gateway_ids(cluster, ObjectKind::is_parent) {
        let Some(resolved) = prepared(cluster, stages, Unit::Listeners(id.clone())).resolve_parent(&id) else {
            continue;
        };
        resolved.entries().for_each(|entry| stages.gateway.claims.add(entry));
        stages.gateway.resolved.insert(id, resolved);
    }
}

fn gateway_outputs(cluster: &ClusterState, stages: &mut Stages, translation: &mut Translation) {
    for (key, hosts) in stages.gateway.hosts.sorted() {
        let Some(fleet) = translation.fleets.get_mut(&key.fleet) else { continue };
        add_shared(&key.fleet, fleet, stages, &hosts.shared);
        fleet.resources.extend(hosts.resources.iter().map(|resource| (resource.id.clone(), resource.clone())));
    }
    for id in gateway_ids(cluster, |kind| kind.is_route()) {
        let Some((output, fragments)) = prepared(cluster, stages, Unit::RouteOutput(id.clone())).route_output(&id)
        else {
            continue;
        };
        for (name, fleet) in &mut translation.fleets {
            let fragments = fragments.iter().filter(|(of, _)| of == name);
            fleet.resources.extend(fragments.map(|(_, resource)| (resource.id.clone(), resource.clone())));
            for (_, shared) in output.shared.iter().filter(|(of, _)| of == name) {
                add_shared(name, fleet, stages, shared);
            }
        }
        output.backends.keys().for_each(|backend| add_backend(translation, stages, backend));
        stages.gateway.count_route(&output, true);
        translation.drafts.insert(id, Arc::clone(&output.draft));
    }
    // A Gateway counts its accepted ListenerSets, so they come first.
    for id in gateway_ids(cluster, ObjectKind::is_parent).into_iter().rev() {
        let Some(draft) = View::new(cluster, stages, &Unit::parent_status(id.clone())).parent_draft(&id) else {
            continue;
        };
        if id.kind() == ObjectKind::ListenerSet
            && draft.served != Served::Refused
            && let Some(set) = stages.gateway.parents.get(&id)
        {
            stages.gateway.attached_sets.or_default(&set.gateway_id()).insert(id.clone());
        }
        translation.drafts.insert(id, draft);
    }
    for id in gateway_ids(cluster, ObjectKind::is_policy) {
        let draft = prepared(cluster, stages, Unit::PolicyStatus(id.clone())).policy_draft(&id);
        translation.drafts.extend(draft.map(|draft| (id, draft)));
    }
    for id in gateway_ids(cluster, |kind| kind == ObjectKind::GatewayClass) {
        let draft = class::draft(&View::new(cluster, stages, &Unit::ClassStatus(id.clone())), &id.key().name);
        translation.drafts.extend(draft.map(|draft| (id, draft)));
    }
}
