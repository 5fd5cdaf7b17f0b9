//! The full translation runs every unit once, and is the reference against which the engine is tested.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::CertificateName;

use crate::cluster::ClusterState;
use crate::gateway;
use crate::ingress::claims::Registration;
use crate::ingress::{admission, canary, hosts, output, parse};
use crate::model::{Draft, FleetConfig, HostKey, SharedResources, Translation};
use crate::objects::{NamespacedName, ObjectId};
use crate::references::certificate::{self, CertificateState};
use crate::references::files::Files;
use crate::references::pool;
use crate::stages::{Key, Stages, Unit, View, annotation_reads, emit, fleet_reads};

/// Translates a cluster state from scratch. [`crate::Engine`] reaches the same result incrementally.
pub fn translate(cluster: &ClusterState) -> Translation {
    let mut stages = Stages::default();
    let mut translation = Translation::default();
    fleets(cluster, &mut stages, &mut translation);
    parse_all(cluster, &mut stages);
    claim_all(cluster, &mut stages);
    assign_aliases(cluster, &mut stages);
    // Canaries run last because they read the decisions of their main Ingresses.
    let keys: BTreeSet<_> =
        stages.ours().map(|(key, parsed)| (!parsed.canary_routes.is_empty(), key.clone())).collect();
    for (_, key) in &keys {
        let unit = Unit::Output(key.clone());
        let Some(output) = output::output(&View::new(cluster, &stages, &unit), key) else { continue };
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
            fleet.resources.extend(output.fragments.into_iter().map(|resource| (resource.id.clone(), resource)));
            add_shared(fleet, &stages, &output.shared);
        }
        for backend in output.backends {
            let service = NamespacedName::new(&backend.namespace, &backend.service);
            translation.backends.insert(backend.clone(), stages.members(&service, backend.port));
        }
        let draft: Arc<Draft> = output.draft;
        translation.drafts.insert(ObjectId::new("Ingress", key.clone()), draft);
    }
    fleet_outputs(cluster, &mut stages, &mut translation);
    serve_all(&stages, &mut translation);
    for object in cluster.gateway_objects() {
        translation.drafts.extend(gateway::draft(object).map(|draft| (object.id(), draft)));
    }
    translation
}

fn add_shared(fleet: &mut FleetConfig, stages: &Stages, shared: &SharedResources) {
    for pool in shared.pools.keys() {
        let service = NamespacedName::new(&pool.namespace, &pool.service);
        let Some(info) = stages.backends.get(&service).and_then(|state| state.info.as_ref()) else { continue };
        if pool.variant.is_empty() {
            let resource = pool::plain(pool, info);
            fleet.resources.insert(resource.id.clone(), resource);
        }
        if info.external.is_none() {
            fleet.members.insert(pool::set_name(pool), stages.members(&service, pool.port));
        }
    }
    let Some(extras) = &shared.extras else { return };
    extras.certificates.keys().for_each(|name| add_certificate(fleet, stages, name));
    fleet.resources.extend(extras.resources.iter().map(|(id, resource)| (id.clone(), resource.clone())));
    fleet.secrets.extend(extras.files.iter().map(|(digest, bytes)| (digest.clone(), bytes.clone())));
    fleet.members.extend(extras.sets.iter().map(|(name, members)| (name.clone(), members.clone())));
}

fn add_certificate(fleet: &mut FleetConfig, stages: &Stages, name: &CertificateName) {
    let secret = NamespacedName::new(&name.namespace, &name.name);
    let Some(CertificateState::Usable(usable)) = stages.certificates.get(&secret) else { return };
    let resource = certificate::resource(name, usable);
    fleet.resources.insert(resource.id.clone(), resource);
    fleet.secrets.insert(usable.digest.clone(), usable.key.clone());
}

fn fleets(cluster: &ClusterState, stages: &mut Stages, translation: &mut Translation) {
    for name in cluster.fleet_names() {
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
        let unit = Unit::Parse(key.clone());
        let view = View::new(cluster, stages, &unit);
        let Some(parsed) = parse::parse(&view, key).map(Arc::new) else { continue };
        match admission::capped_tenant(&view, &parsed) {
            Some(tenant) => drop(stages.admission.or_default(&tenant).insert(parsed.age(), parsed)),
            None => stages.ingresses.or_default(key).parsed = Some(parsed),
        }
    }
    for (tenant, _) in stages.admission.sorted() {
        for parsed in View::new(cluster, stages, &Unit::Caps(tenant.clone())).admit(tenant) {
            stages.ingresses.or_default(&parsed.key).parsed = Some(Arc::clone(&parsed));
        }
    }
    let services: BTreeSet<_> = stages.ours().flat_map(|(_, parsed)| parsed.services()).collect();
    for key in services {
        let state = View::new(cluster, stages, &Unit::Backend(key.clone())).read_backend(&key);
        stages.backends.insert(key, state);
    }
    let mut secrets: BTreeSet<_> = stages.ours().flat_map(|(_, parsed)| parsed.secrets()).collect();
    let named: BTreeSet<_> = stages.ours().flat_map(|(_, parsed)| annotation_reads(&parsed.annotations)).collect();
    for key in named {
        if let Key::Certificate(key) = key {
            secrets.insert(key);
        } else if let Key::Files(key) = key
            && let Some(secret) = cluster.secret(&key)
        {
            stages.files.insert(key, Files::read(secret));
        }
    }
    for key in secrets {
        let view = View::new(cluster, stages, &Unit::Certificate(key.clone()));
        let state = certificate::read(view.secret(&key));
        stages.certificates.insert(key, state);
    }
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
            request.iter().for_each(|request| stages.requests.add(&host, &claim.claimant, request));
        }
        for (host, user) in claims.auth_users {
            stages.auth_users.or_default(&host).insert(user, ());
        }
        for (slot, contender) in claims.slots {
            stages.paths.add_path(slot, contender);
        }
    }
    let units: BTreeSet<Unit> = stages.claims.host_keys().cloned().map(Unit::host).collect();
    for unit in units {
        let Unit::Host(_, key) = &unit else { continue };
        if let Some(state) = hosts::decide(&View::new(cluster, stages, &unit), key) {
            stages.hosts.insert(key.clone(), Arc::new(state));
        }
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
    for name in cluster.fleet_names() {
        for key in fleet_reads(&name, stages.fleets.get(&name)) {
            if let Key::Backend(key) = key {
                let state = View::new(cluster, stages, &Unit::Backend(key.clone())).read_backend(&key);
                stages.backends.insert(key, state);
            } else if let Key::Certificate(key) = key {
                stages.certificates.insert(key.clone(), certificate::read(cluster.secret(&key)));
            }
        }
        let (output, draft) = View::new(cluster, stages, &Unit::FleetOutput(name.clone())).fleet_output(&name);
        translation.drafts.extend(draft.map(|draft| (ObjectId::new("ProxyFleet", name.key().clone()), draft)));
        let (Some(output), Some(fleet)) = (output, translation.fleets.get_mut(&name)) else { continue };
        if let Some(backend) = &output.backend {
            let service = NamespacedName::new(&backend.namespace, &backend.service);
            translation.backends.insert(backend.clone(), stages.members(&service, backend.port));
        }
        add_shared(fleet, stages, &output.shared);
        stages.fleet_outputs.insert(name.clone(), output.clone());
        let resources = output.listeners.into_iter().chain(emit::host(stages, &HostKey::any(&name)));
        fleet.resources.extend(resources.map(|r| (r.id.clone(), r)));
    }
}

fn serve_all(stages: &Stages, translation: &mut Translation) {
    for key in stages.names() {
        let (Some(fleet), Some(state)) = (translation.fleets.get_mut(&key.fleet), stages.served(key)) else { continue };
        add_shared(fleet, stages, &state.shared());
        fleet.resources.extend(emit::host(stages, key).into_iter().map(|r| (r.id.clone(), r)));
    }
}
