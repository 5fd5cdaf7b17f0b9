//! The incremental engine matches the full translation for any sequence of changes.

use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::json;
use translate::objects::{GatewayObject, GatewayObjectSpec};
use translate::{Change, ClusterState, Engine, FleetName, Object, ObjectKind, Settings, Translation, translate};

use crate::support::gateway_api::manifest;
use crate::support::{self, annotated_change, assert_consistent, change, settings};

proptest! {
    #![proptest_config(ProptestConfig { cases: testkit::scaled(16, 256), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_engine_matches_the_full_translation(
        steps in prop_oneof![vec(vec(change(), 1..4), 1..40), vec(vec(annotated_change(), 1..4), 1..40)]
    ) {
        let mut engine = Engine::new(settings(true, false));
        let mut follower = Translation::default();
        for step in steps {
            let mut cluster = engine.cluster().clone();
            for change in step.iter() { cluster.apply(change); }
            let delta = engine.apply(step);
            follower.apply(&delta);
            cluster.kept_certificates = engine.cluster().kept_certificates.clone();
            cluster.fleet_shares = engine.cluster().fleet_shares.clone();
            let whole = translate(&cluster);
            prop_assert_eq!(&whole, &engine.translation(), "the engine's state differs");
            prop_assert_eq!(&whole, &follower, "the applied deltas differ");
            assert_consistent(&whole);
        }
        prop_assert!(engine.apply(Vec::new()).is_empty(), "no change, no difference");
    }

    #[test]
    fn the_engine_matches_the_full_translation_on_shared_hosts(
        steps in vec(vec(support::shared_hosts::change(), 1..4), 1..14)
    ) {
        let mut engine = Engine::new(settings(false, false));
        let mut follower = Translation::default();
        for step in std::iter::once(support::shared_hosts::start()).chain(steps) {
            let mut cluster = engine.cluster().clone();
            for change in step.iter() { cluster.apply(change); }
            follower.apply(&engine.apply(step));
            cluster.kept_certificates = engine.cluster().kept_certificates.clone();
            cluster.fleet_shares = engine.cluster().fleet_shares.clone();
            prop_assert_eq!(&translate(&cluster), &follower, "the applied deltas differ");
        }
        assert_consistent(&follower);
    }

    #[test]
    fn a_preview_matches_the_full_translation_and_neither_engine_affects_the_other(
        steps in vec((vec(annotated_change(), 1..4), vec(annotated_change(), 1..4)), 1..16)
    ) {
        let [mut engine, mut never_copied] = [(); 2].map(|()| Engine::new(settings(true, false)));
        for (previewed, applied) in steps {
            let objects = previewed.into_iter().filter_map(|change| match change {
                Change::Put(object) => Some(object),
                _ => None,
            });
            let (copy, _) = engine.preview(objects.collect(), &|| true).unwrap();

            prop_assert_eq!(engine.apply(applied.clone()), never_copied.apply(applied));
            prop_assert_eq!(translate(copy.cluster()), copy.translation());
        }
    }

    #[test]
    fn the_order_of_arrival_matters_only_through_the_owner_table(
        changes in vec(change(), 1..30), seed in any::<u64>()
    ) {
        let mut cluster = ClusterState::new(settings(true, false));
        for change in changes.iter() { cluster.apply(change); }
        let mut objects: Vec<_> = cluster.iter().cloned().collect();
        // Any fixed shuffle will do; this one is a multiplicative hash of the position.
        let mut order: Vec<usize> = (0..objects.len()).collect();
        order.sort_by_key(|i| (*i as u64 + 1).wrapping_mul(seed | 1));
        objects = order.into_iter().map(|i| objects[i].clone()).collect();
        let mut engine = Engine::new(cluster.settings().clone());
        engine.apply(Vec::new());
        for object in objects {
            engine.apply(vec![Change::Put(object)]);
        }
        let mut leader = Engine::new(cluster.settings().clone());
        leader.apply(cluster.iter().cloned().map(Change::Put).collect());
        engine.restore_owner_table(leader.cluster().owner_table());
        // In its order, the engine may have seen a claim come and go that the leader never saw. It keeps that reservation.
        crate::ownership::end_reservations(&mut engine);
        prop_assert_eq!(&translate(&cluster), &engine.translation());
    }

    #[test]
    fn a_fleet_depends_only_on_the_objects_it_may_see(
        changes in prop_oneof![vec(change(), 1..80), vec(annotated_change(), 1..80)]
    ) {
        let mut cluster = ClusterState::new(settings(true, false));
        for change in changes.iter() { cluster.apply(change); }
        // Every ProxyFleet may see the public addresses of all Services.
        let translate = |cluster: &ClusterState| {
            let mut translation = translate(cluster);
            for fleet in translation.fleets.values_mut() {
                fleet.members.retain(|set, _| *set != config::MemberSetName::public_addresses(&set.namespace));
            }
            translation
        };
        let whole = translate(&cluster);
        for (fleet, config) in &whole.fleets {
            let alone = translate(&closure(&cluster, &whole, fleet));
            prop_assert_eq!(Some(config), alone.fleets.get(fleet), "{}", fleet);
        }
    }

    #[test]
    fn ingresses_of_other_fleets_do_not_affect_a_fleet(changes in vec(change(), 1..40)) {
        let mut cluster = ClusterState::new(settings(true, false));
        changes.iter().filter(|c| !matches!(c, Change::Settings(_))).for_each(|change| cluster.apply(change));
        let whole = translate(&cluster);
        for (fleet, config) in &whole.fleets {
            // Leave out the Ingresses of other fleets.
            let mut closure = ClusterState::new(cluster.settings().clone());
            let ours: Vec<_> = whole.drafts.iter().filter(|(_, draft)| draft.fleets.contains(fleet)).map(|(r, _)| r).collect();
            for object in cluster.iter() {
                let keep = match object.as_ref() {
                    Object::Ingress(_) => ours.contains(&&object.id()),
                    _ => true,
                };
                if keep {
                    closure.apply(&Change::Put(object.clone()));
                }
            }
            prop_assert_eq!(config, &translate(&closure).fleets[fleet]);
            let mut engine = Engine::new(cluster.settings().clone());
            engine.apply(closure.iter().cloned().map(Change::Put).collect());
            let others = cluster.iter().filter(|o| closure.get(&o.reference()).is_none());
            for object in others {
                let delta = engine.apply(vec![Change::Put(object.clone())]);
                prop_assert!(!delta.fleets.contains_key(fleet), "{} changed {}", object.reference(), fleet);
            }
        }
    }
}

/// Returns only the objects that a fleet may see: its ProxyFleet, classes, Ingresses and their referenced objects.
fn closure(cluster: &ClusterState, whole: &Translation, fleet: &FleetName) -> ClusterState {
    let mut settings = cluster.settings().clone();
    settings.fleets.retain(|name, _| name == fleet);
    // Omitting another fleet's class must not restore the built-in class that it hides.
    let hides = |object: &Object| {
        object.kind() == ObjectKind::IngressClass && object.metadata().name() == translate::BUILTIN_CLASS
    };
    settings.builtin_classes &= !cluster.iter().any(|object| hides(object));
    let mut closure = ClusterState::new(settings);
    let ours = |object: &Object| whole.drafts.get(&object.id()).is_some_and(|draft| draft.fleets.contains(fleet));
    let mut named = BTreeSet::new();
    for ingress in cluster.iter().filter(|object| matches!(object.as_ref(), Object::Ingress(_)) && ours(object)) {
        let Object::Ingress(ingress) = ingress.as_ref() else { continue };
        let rules = ingress.spec.rules.iter().flat_map(|rule| &rule.http).flat_map(|http| &http.paths);
        let backends = rules.map(|path| &path.backend).chain(ingress.spec.default_backend.as_deref());
        let services = backends.filter_map(|backend| Some(("Service", backend.service.as_ref()?.name.to_string())));
        let secrets = ingress.spec.tls.iter().filter_map(|tls| Some(("Secret", tls.secret_name.clone()?)));
        let annotated = ingress.metadata.annotations.iter().filter_map(|(name, value)| {
            let kinds = [("-secret", "Secret"), ("-headers", "ConfigMap"), ("/default-backend", "Service")];
            let (_, kind) = kinds.into_iter().find(|(ending, _)| name.ends_with(ending))?;
            Some((kind, value.rsplit('/').next()?.to_owned()))
        });
        let hosts = ingress.metadata.annotations.iter().filter_map(|(_, url)| translate::annotations::url_host(url));
        for translate::ServiceHost { service, .. } in hosts.filter_map(|host| translate::ServiceHost::parse(&host)) {
            named.insert(("Service", service.namespace.to_string(), service.name.to_string()));
        }
        named.extend(
            services
                .chain(secrets)
                .chain(annotated)
                .map(|(kind, name)| (kind, ingress.metadata.namespace().to_owned(), name)),
        );
    }
    for object in cluster.iter() {
        if let Object::ProxyFleet(own) = object.as_ref()
            && ours(object)
            && let Some(backend) = &own.spec.settings.default_backend
        {
            named.insert(("Service", fleet.namespace.to_string(), backend.service_name.clone()));
        }
    }
    for object in cluster.iter() {
        let names =
            |kind, name: &str| named.contains(&(kind, object.metadata().namespace().to_owned(), name.to_owned()));
        let keep = match object.as_ref() {
            Object::Ingress(_) => ours(object),
            Object::IngressClass(class) => match &class.spec.parameters {
                None => *fleet == cluster.settings().default_fleet,
                Some(p) => p.kind == "ProxyFleet" && FleetName::new(&p.namespace, &p.name) == *fleet,
            },
            Object::Gateway(GatewayObject { spec: GatewayObjectSpec::GatewayClass(class), .. }) => match &class
                .parameters_ref
            {
                None => *fleet == cluster.settings().default_fleet,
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
        ["listener/tcp/443", "listener/tcp/80", "policy/scalws/default/fleet-assignments"]
    );
    assert!(engine.apply(Vec::new()).is_empty());
}

/// The host is unchanged, so only the Secret can invalidate the alias. Random changes rarely reach this case.
#[test]
fn an_alias_loses_a_certificate_that_no_longer_covers_it() {
    let ingress = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": {"namespace": "a", "name": "i", "annotations": {"nginx.ingress.kubernetes.io/server-alias": "h2.x.io"}},
        "spec": {"ingressClassName": "nginx", "rules": [{"host": "h1.x.io"}], "tls": [{"secretName": "t0"}]},
    });
    let mut engine = Engine::new(Settings::local(80, 443));
    engine.apply(support::shared_hosts::start());
    engine.apply(vec![Change::Put(support::object(ingress))]);
    let delta = engine.apply(vec![Change::Put(support::object(support::shared_hosts::secret("a", 0, 0)))]);
    let mut puts = delta.fleets.values().flat_map(|fleet| &fleet.puts);
    assert!(puts.any(|put| put.id.to_string() == "host/tcp/443/h2.x.io"), "the alias was not updated");
    assert_eq!(engine.translation(), translate(engine.cluster()));
}

/// The engine finds the readers of these objects without the reader index, and indexes only contested paths.
#[test]
fn removing_and_restoring_an_object_reaches_its_indirect_readers() {
    // A host name has at most 253 characters.
    let [longest_wildcard, longest_covered] =
        ["*", "h"].map(|label| label.to_owned() + &format!(".{:062}", 0).repeat(4));
    let ingress = |namespace, name, created, host: &str, paths: &[&str]| {
        let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
        let paths =
            Vec::from_iter(paths.iter().map(|path| json!({"path": path, "pathType": "Prefix", "backend": backend})));
        let spec = json!({"ingressClassName": "nginx", "rules": [{"host": host, "http": {"paths": paths}}]});
        let mut ingress = manifest("Ingress", namespace, name, created, spec);
        ingress["apiVersion"] = json!("networking.k8s.io/v1");
        ingress
    };
    let mut canary = ingress("a", "canary", 1, "main.y.io", &["/"]);
    canary["metadata"]["annotations"] = support::prefixed(&json!({"canary": "true", "canary-weight": "10"}));
    let listeners = |hostname| json!([{"name": "http", "port": 80, "protocol": "HTTP", "hostname": hostname}]);
    let route = |name, kind| {
        let rules = json!([{"backendRefs": [{"name": "web", "port": 80}]}]);
        manifest("HTTPRoute", "a", name, 1, json!({"parentRefs": [{"kind": kind, "name": "edge"}], "rules": rules}))
    };
    let allowed = json!({"namespaces": {"from": "Same"}});
    let gateway = json!({"gatewayClassName": "scalws", "listeners": listeners("g.z.io"), "allowedListeners": allowed});
    let target = |group, kind, name| json!([{"group": group, "kind": kind, "name": name}]);
    let validation = json!({"hostname": "web.io", "wellKnownCACertificates": "System"});
    let access = json!({"targetRefs": target("gateway.networking.k8s.io", "Gateway", "edge"), "denySourceRanges": ["10.0.0.0/8"]});
    let fleet = json!({"workload": {"kind": "Deployment", "name": "edge"}, "settings": {"globalAuth": {"url": "http://auth.io/"}}});
    let objects = [
        json!({"apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "a", "name": "web"}, "spec": {"ports": [{"port": 80}]}}),
        ingress("b", "wildcard", 0, "*.x.io", &["/"]),
        ingress("a", "covered", 1, "h.x.io", &["/"]),
        ingress("b", "longest-wildcard", 0, &longest_wildcard, &["/"]),
        ingress("a", "longest-covered", 1, &longest_covered, &["/"]),
        ingress("a", "older", 0, "shared.y.io", &["/"]),
        ingress("a", "newer", 1, "shared.y.io", &["/"]),
        ingress("a", "twice", 0, "twice.y.io", &["/", "/"]),
        ingress("a", "main", 0, "main.y.io", &["/"]),
        canary,
        manifest("Gateway", "a", "edge", 0, gateway),
        manifest("ListenerSet", "a", "edge", 0, json!({"parentRef": {"name": "edge"}, "listeners": listeners("s.z.io")})),
        route("direct", "Gateway"),
        route("through-set", "ListenerSet"),
        manifest("BackendTLSPolicy", "a", "tls", 0, json!({"targetRefs": target("", "Service", "web"), "validation": validation})),
        manifest("RoutePolicy", "a", "access", 0, access),
        json!({"apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": {"namespace": "scalws", "name": "default"}, "spec": fleet}),
    ]
    .map(support::object);
    let mut engine = Engine::new(Settings::local(80, 443));
    engine.apply(objects.iter().cloned().map(Change::Put).collect());
    for object in objects {
        for change in [Change::Delete(object.reference()), Change::Put(object.clone())] {
            assert!(!engine.apply(vec![change]).is_empty(), "{} has no effect", object.id());
            assert_eq!(engine.translation(), translate(engine.cluster()), "after a change of {}", object.id());
        }
    }
}
