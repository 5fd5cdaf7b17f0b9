//! The incremental engine matches the full translation for any sequence of changes.

use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::prelude::*;
use translate::objects::{GatewayObject, GatewayObjectSpec};
use translate::{Change, Engine, FleetName, Object, Settings, Translation, World, translate};

use crate::support::{self, annotated_change, change, is_sound, settings};

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn change_by_change_gives_what_the_whole_world_gives(
        steps in prop_oneof![vec(vec(change(), 1..4), 1..40), vec(vec(annotated_change(), 1..4), 1..40)]
    ) {
        let mut engine = Engine::new(settings(true, false));
        let mut world = World::new(settings(true, false));
        let mut follower = Translation::default();
        for step in steps {
            step.iter().for_each(|change| world.apply(change));
            let delta = engine.apply(step);
            follower.apply(&delta);
            let whole = translate(&world);
            prop_assert_eq!(&whole, &engine.translation(), "the engine keeps what the definition gives");
            prop_assert_eq!(&whole, &follower, "the deltas lead there too");
            is_sound(&whole);
        }
        prop_assert!(engine.apply(Vec::new()).is_empty(), "no change, no difference");
    }

    #[test]
    fn so_it_is_where_ingresses_contend_for_what_holds_for_a_whole_host(
        steps in vec(vec(support::shared_hosts::change(), 1..4), 1..14)
    ) {
        let (mut engine, mut world) = (Engine::new(settings(false, false)), World::new(settings(false, false)));
        let mut follower = Translation::default();
        for step in std::iter::once(support::shared_hosts::start()).chain(steps) {
            step.iter().for_each(|change| world.apply(change));
            follower.apply(&engine.apply(step));
            prop_assert_eq!(&translate(&world), &follower, "the deltas lead to what the definition gives");
        }
        is_sound(&follower);
    }

    #[test]
    fn the_order_of_arrival_does_not_matter(
        changes in vec(change(), 1..30), seed in any::<u64>()
    ) {
        let mut world = World::new(settings(true, false));
        changes.iter().for_each(|change| world.apply(change));
        let mut objects: Vec<_> = world.iter().cloned().collect();
        // Any fixed shuffle will do; this one is a multiplicative hash of the position.
        let mut order: Vec<usize> = (0..objects.len()).collect();
        order.sort_by_key(|i| (*i as u64 + 1).wrapping_mul(seed | 1));
        objects = order.into_iter().map(|i| objects[i].clone()).collect();
        let mut engine = Engine::new(world.settings().clone());
        engine.apply(Vec::new());
        for object in objects {
            engine.apply(vec![Change::Put(object)]);
        }
        prop_assert_eq!(&translate(&world), &engine.translation());
    }

    #[test]
    fn the_bytes_of_a_fleet_are_those_of_a_world_with_only_what_it_may_see(
        changes in prop_oneof![vec(change(), 1..80), vec(annotated_change(), 1..80)]
    ) {
        let mut world = World::new(settings(true, false));
        changes.iter().for_each(|change| world.apply(change));
        let whole = translate(&world);
        for (fleet, config) in &whole.fleets {
            let alone = translate(&closure(&world, &whole, fleet));
            prop_assert_eq!(Some(config), alone.fleets.get(fleet), "{}", fleet);
        }
    }

    #[test]
    fn the_bytes_of_a_fleet_depend_on_nothing_of_another_fleet(changes in vec(change(), 1..40)) {
        let mut world = World::new(settings(true, false));
        changes.iter().filter(|c| !matches!(c, Change::Settings(_))).for_each(|change| world.apply(change));
        let whole = translate(&world);
        for (fleet, config) in &whole.fleets {
            // Leave out the Ingresses of other fleets.
            let mut closure = World::new(world.settings().clone());
            let ours: Vec<_> = whole.drafts.iter().filter(|(_, draft)| draft.fleets.contains(fleet)).map(|(r, _)| r).collect();
            for object in world.iter() {
                let keep = match object.as_ref() {
                    Object::Ingress(_) => ours.contains(&&object.id()),
                    _ => true,
                };
                if keep {
                    closure.apply(&Change::Put(object.clone()));
                }
            }
            prop_assert_eq!(config, &translate(&closure).fleets[fleet]);
            let mut engine = Engine::new(world.settings().clone());
            engine.apply(closure.iter().cloned().map(Change::Put).collect());
            let others = world.iter().filter(|o| closure.get(&o.reference()).is_none());
            for object in others {
                let delta = engine.apply(vec![Change::Put(object.clone())]);
                prop_assert!(!delta.fleets.contains_key(fleet), "{} changed {}", object.reference(), fleet);
            }
        }
    }
}

/// Returns only the objects that a fleet may see: its ProxyFleet, classes, Ingresses and their referenced objects.
fn closure(world: &World, whole: &Translation, fleet: &FleetName) -> World {
    let mut settings = world.settings().clone();
    settings.fleets.retain(|name, _| name == fleet);
    // Omitting another fleet's class must not restore the built-in class that it hides.
    let hides =
        |object: &Object| object.kind() == "IngressClass" && object.metadata().name() == translate::BUILTIN_CLASS;
    settings.builtin_classes &= !world.iter().any(|object| hides(object));
    let mut closure = World::new(settings);
    let ours = |object: &Object| whole.drafts.get(&object.id()).is_some_and(|draft| draft.fleets.contains(fleet));
    let mut named = BTreeSet::new();
    for ingress in world.iter().filter(|object| matches!(object.as_ref(), Object::Ingress(_)) && ours(object)) {
        let Object::Ingress(ingress) = ingress.as_ref() else { continue };
        let rules = ingress.spec.rules.iter().flat_map(|rule| &rule.http).flat_map(|http| &http.paths);
        let backends = rules.map(|path| &path.backend).chain(ingress.spec.default_backend.as_deref());
        let services = backends.filter_map(|backend| Some(("Service", backend.service.as_ref()?.name.clone())));
        let secrets = ingress.spec.tls.iter().filter_map(|tls| Some(("Secret", tls.secret_name.clone()?)));
        let annotated = ingress.metadata.annotations.iter().filter_map(|(name, value)| {
            let kinds = [("-secret", "Secret"), ("-headers", "ConfigMap"), ("/default-backend", "Service")];
            let (_, kind) = kinds.into_iter().find(|(ending, _)| name.ends_with(ending))?;
            Some((kind, value.rsplit('/').next()?.to_owned()))
        });
        named.extend(
            services
                .chain(secrets)
                .chain(annotated)
                .map(|(kind, name)| (kind, ingress.metadata.namespace().to_owned(), name)),
        );
    }
    for object in world.iter() {
        if let Object::ProxyFleet(own) = object.as_ref()
            && ours(object)
            && let Some(backend) = &own.spec.ingress.default_backend
        {
            named.insert(("Service", fleet.namespace.to_string(), backend.service.clone()));
        }
    }
    for object in world.iter() {
        let names =
            |kind, name: &str| named.contains(&(kind, object.metadata().namespace().to_owned(), name.to_owned()));
        let keep = match object.as_ref() {
            Object::Ingress(_) => ours(object),
            Object::IngressClass(class) => match &class.spec.parameters {
                None => *fleet == world.settings().default_fleet,
                Some(p) => p.kind == "ProxyFleet" && FleetName::new(&p.namespace, &p.name) == *fleet,
            },
            Object::Gateway(GatewayObject { spec: GatewayObjectSpec::GatewayClass(class), .. }) => match &class
                .parameters_ref
            {
                None => *fleet == world.settings().default_fleet,
                Some(p) => p.namespace.as_ref().is_some_and(|namespace| FleetName::new(namespace, &p.name) == *fleet),
            },
            Object::ProxyFleet(o) => FleetName::new(o.metadata.namespace(), o.metadata.name()) == *fleet,
            Object::Service(_) => names("Service", object.metadata().name()),
            Object::EndpointSlice(slice) => slice.service().is_some_and(|service| names("Service", &service.name)),
            Object::ConfigMap(_) => names("ConfigMap", object.metadata().name()),
            Object::Secret(_) => names("Secret", object.metadata().name()),
            _ => false,
        };
        if keep {
            closure.apply(&Change::Put(object.clone()));
        }
    }
    closure
}

#[test]
fn the_first_delta_holds_everything() {
    let mut engine = Engine::new(Settings::local(80, 443));
    assert!(engine.translation().fleets.is_empty());
    let delta = engine.apply(Vec::new());
    let fleet = delta.fleets.values().next().unwrap();
    assert_eq!(
        fleet.puts.iter().map(|r| r.id.to_string()).collect::<Vec<_>>(),
        ["listener/tcp/443", "listener/tcp/80"]
    );
    assert!(engine.apply(Vec::new()).is_empty());
}

/// The host is unchanged, so only the Secret can invalidate the alias. Random changes rarely reach this case.
#[test]
fn an_alias_loses_a_certificate_that_no_longer_covers_it() {
    let ingress = serde_json::json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": {"namespace": "a", "name": "i", "annotations": {"nginx.ingress.kubernetes.io/server-alias": "h2.x.io"}},
        "spec": {"ingressClassName": "nginx", "rules": [{"host": "h1.x.io"}], "tls": [{"secretName": "t0"}]},
    });
    let mut engine = Engine::new(Settings::local(80, 443));
    engine.apply(support::shared_hosts::start());
    engine.apply(vec![Change::Put(support::object(ingress))]);
    let delta = engine.apply(vec![Change::Put(support::object(support::shared_hosts::secret("a", 0, 0)))]);
    let mut puts = delta.fleets.values().flat_map(|fleet| &fleet.puts);
    assert!(puts.any(|put| put.id.to_string() == "host/tcp/443/h2.x.io"), "the alias is as it was");
    assert_eq!(engine.translation(), translate(engine.world()));
}
