//! The full translation runs every unit once, and is the reference against which the engine is tested.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::CertificateName;

use crate::cluster::World;
use crate::ingress::claims::Registration;
use crate::ingress::{admission, canary, hosts, output, parse};
use crate::model::{Draft, FleetConfig, Held, HostKey, Translation};
use crate::objects::{NamespacedName, ObjectId};
use crate::references::certificate::{self, CertificateState};
use crate::references::files::Files;
use crate::references::pool;
use crate::stages::{Key, Stages, Unit, View, annotation_reads, emit, fleet_reads};
use crate::{fleet, gateway};

/// Translates a cluster state from scratch. [`crate::Engine`] reaches the same result incrementally.
pub fn translate(world: &World) -> Translation {
    let mut stages = Stages::default();
    let mut translation = Translation::default();
    fleets(world, &mut stages, &mut translation);
    parse_all(world, &mut stages);
    claim_all(world, &mut stages);
    name_all(world, &mut stages);
    // Canaries run last because they read the decisions of their main Ingresses.
    let keys: BTreeSet<_> = stages.ours().map(|(key, parsed)| (!parsed.shadows.is_empty(), key.clone())).collect();
    for (_, key) in &keys {
        let unit = Unit::Output(key.clone());
        let Some(output) = output::output(&View::new(world, &stages, &unit), key) else { continue };
        output.answers.iter().for_each(|(canary, answers)| stages.canaries.answer(canary, key, Some(answers)));
        if !output.passed.is_empty() {
            stages.ingresses.or_default(key).output = Some(Arc::new(output.clone()));
        }
        if let Some(name) = &output.fleet
            && let Some(fleet) = translation.fleets.get_mut(name)
        {
            fleet.resources.extend(output.fragments.into_iter().map(|resource| (resource.id.clone(), resource)));
            keep(fleet, &stages, &output.held);
        }
        for backend in output.backends {
            let service = NamespacedName::new(&backend.namespace, &backend.service);
            translation.backends.insert(backend.clone(), stages.members(&service, backend.port));
        }
        let draft: Arc<Draft> = output.draft;
        translation.drafts.insert(ObjectId::new("Ingress", key.clone()), draft);
    }
    fleet_outputs(world, &mut stages, &mut translation);
    serve_all(&stages, &mut translation);
    for object in world.gateway_objects() {
        translation.drafts.extend(gateway::draft(object).map(|draft| (object.id(), draft)));
    }
    translation
}

fn keep(fleet: &mut FleetConfig, stages: &Stages, held: &Held) {
    for pool in held.pools.keys() {
        let service = NamespacedName::new(&pool.namespace, &pool.service);
        let Some(shape) = stages.backends.get(&service).and_then(|state| state.shape.as_ref()) else { continue };
        if pool.variant.is_empty() {
            let resource = pool::plain(pool, shape);
            fleet.resources.insert(resource.id.clone(), resource);
        }
        if shape.external.is_none() {
            fleet.members.insert(pool::set_name(pool), stages.members(&service, pool.port));
        }
    }
    let Some(rare) = &held.rare else { return };
    rare.certificates.keys().for_each(|name| keep_certificate(fleet, stages, name));
    fleet.resources.extend(rare.resources.iter().map(|(id, resource)| (id.clone(), resource.clone())));
    fleet.secrets.extend(rare.files.iter().map(|(digest, bytes)| (digest.clone(), bytes.clone())));
    fleet.members.extend(rare.sets.iter().map(|(name, members)| (name.clone(), members.clone())));
}

fn keep_certificate(fleet: &mut FleetConfig, stages: &Stages, name: &CertificateName) {
    let secret = NamespacedName::new(&name.namespace, &name.name);
    let Some(CertificateState::Usable(usable)) = stages.certificates.get(&secret) else { return };
    let resource = certificate::resource(name, usable);
    fleet.resources.insert(resource.id.clone(), resource);
    fleet.secrets.insert(usable.digest.clone(), usable.key.clone());
}

fn fleets(world: &World, stages: &mut Stages, translation: &mut Translation) {
    for name in world.fleet_names() {
        let unit = Unit::Fleet(name.clone());
        let view = View::new(world, stages, &unit);
        let Some(state) = fleet::state(world.settings(), &name, view.proxy_fleet(&name)) else { continue };
        if state.settings().is_some() {
            translation.fleets.entry(name.clone()).or_default();
        }
        stages.fleets.insert(name, state);
    }
}

fn parse_all(world: &World, stages: &mut Stages) {
    for key in world.ingress_keys() {
        let unit = Unit::Parse(key.clone());
        let view = View::new(world, stages, &unit);
        let Some(parsed) = parse::parse(&view, key).map(Arc::new) else { continue };
        match admission::capped_tenant(&view, &parsed) {
            Some(tenant) => drop(stages.demands.or_default(&tenant).insert(parsed.age(), parsed)),
            None => stages.ingresses.or_default(key).parsed = Some(parsed),
        }
    }
    for (tenant, _) in stages.demands.sorted() {
        for parsed in View::new(world, stages, &Unit::Caps(tenant.clone())).admit(tenant) {
            stages.ingresses.or_default(&parsed.key).parsed = Some(Arc::clone(&parsed));
        }
    }
    let services: BTreeSet<_> = stages.ours().flat_map(|(_, parsed)| parsed.services()).collect();
    for key in services {
        let state = View::new(world, stages, &Unit::Backend(key.clone())).read_backend(&key);
        stages.backends.insert(key, state);
    }
    let mut secrets: BTreeSet<_> = stages.ours().flat_map(|(_, parsed)| parsed.secrets()).collect();
    let named: BTreeSet<_> = stages.ours().flat_map(|(_, parsed)| annotation_reads(&parsed.annotations)).collect();
    for key in named {
        if let Key::Certificate(key) = key {
            secrets.insert(key);
        } else if let Key::Files(key) = key
            && let Some(secret) = world.secret(&key)
        {
            stages.files.insert(key, Files::read(secret));
        }
    }
    for key in secrets {
        let view = View::new(world, stages, &Unit::Certificate(key.clone()));
        let state = certificate::read(view.secret(&key));
        stages.certificates.insert(key, state);
    }
    let keys: Vec<NamespacedName> = stages.ours().map(|(key, _)| key.clone()).collect();
    for key in keys {
        let unit = Unit::Tls(key.clone());
        let view = View::new(world, stages, &unit);
        let choices = view.choose_tls(&key);
        let bids = stages.parsed(&key).map(|parsed| canary::bids(&view, parsed));
        stages.canaries.bid(&key, bids.unwrap_or_default());
        stages.ingresses.or_default(&key).tls = choices.map(Arc::new);
    }
}

fn claim_all(world: &World, stages: &mut Stages) {
    for (_, ingress) in stages.ingresses.sorted() {
        let Some(parsed) = &ingress.parsed else { continue };
        let claims = Registration::new(parsed, ingress.tls.as_deref());
        for (host, (claim, wishes)) in claims.hosts {
            stages.claims.add_host(&host, &claim);
            wishes.iter().for_each(|wishes| stages.requests.add(&host, &claim.claimant, wishes));
        }
        for (slot, contender) in claims.slots {
            stages.paths.add_path(slot, contender);
        }
    }
    let units: BTreeSet<Unit> = stages.claims.host_keys().cloned().map(Unit::host).collect();
    for unit in units {
        let Unit::Host(_, key) = &unit else { continue };
        if let Some(state) = hosts::decide(&View::new(world, stages, &unit), key) {
            stages.hosts.insert(key.clone(), Arc::new(state));
        }
    }
}

fn name_all(world: &World, stages: &mut Stages) {
    for (name, applicant) in stages.hosts.sorted().into_iter().flat_map(|(key, state)| state.applications(key)) {
        stages.applicants.or_default(&name).insert(applicant, ());
    }
    for (name, _) in stages.applicants.sorted() {
        if let Some(state) = hosts::alias::decide(&View::new(world, stages, &Unit::Alias(name.clone())), name) {
            stages.aliases.insert(name.clone(), state);
        }
    }
}

fn fleet_outputs(world: &World, stages: &mut Stages, translation: &mut Translation) {
    for name in world.fleet_names() {
        for key in fleet_reads(&name, stages.fleets.get(&name)) {
            if let Key::Backend(key) = key {
                let state = View::new(world, stages, &Unit::Backend(key.clone())).read_backend(&key);
                stages.backends.insert(key, state);
            } else if let Key::Certificate(key) = key {
                stages.certificates.insert(key.clone(), certificate::read(world.secret(&key)));
            }
        }
        let (output, draft) = View::new(world, stages, &Unit::FleetOutput(name.clone())).fleet_output(&name);
        translation.drafts.extend(draft.map(|draft| (ObjectId::new("ProxyFleet", name.key().clone()), draft)));
        let (Some(output), Some(fleet)) = (output, translation.fleets.get_mut(&name)) else { continue };
        if let Some(backend) = &output.backend {
            let service = NamespacedName::new(&backend.namespace, &backend.service);
            translation.backends.insert(backend.clone(), stages.members(&service, backend.port));
        }
        keep(fleet, stages, &output.held);
        stages.fleet_outputs.insert(name.clone(), output.clone());
        let resources = output.listeners.into_iter().chain(emit::host(stages, &HostKey::any(&name)));
        fleet.resources.extend(resources.map(|r| (r.id.clone(), r)));
    }
}

fn serve_all(stages: &Stages, translation: &mut Translation) {
    for key in stages.names() {
        let (Some(fleet), Some(state)) = (translation.fleets.get_mut(&key.fleet), stages.served(key)) else { continue };
        keep(fleet, stages, &state.held());
        fleet.resources.extend(emit::host(stages, key).into_iter().map(|r| (r.id.clone(), r)));
    }
}
