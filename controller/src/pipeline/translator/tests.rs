//! Tests that a panic costs only the object that causes it, and that this object fails closed.

use serde_json::{Value, json};
use translate::{Served, Translation};

use super::*;
use crate::poison::TRIGGER;

fn put(api_version: &str, kind: &str, name: &str, trigger: &str, spec: Value) -> Change {
    let metadata = match trigger.strip_suffix(" in stand-in") {
        Some(word) => json!({ "name": name, "labels": { TRIGGER: word } }),
        None => json!({ "name": name, "annotations": { TRIGGER: trigger } }),
    };
    let value = json!({ "apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec });
    Change::Put(Arc::new(Object::from_value(value).unwrap()))
}

fn service(trigger: &str) -> Change {
    put("v1", "Service", "web", trigger, json!({ "ports": [{ "port": 80 }] }))
}

fn ingress(name: &str, trigger: &str) -> Change {
    let backend = json!({ "service": { "name": "web", "port": { "number": 80 } } });
    let http = json!({ "paths": [{ "path": "/admin", "pathType": "Prefix", "backend": backend }] });
    let spec = json!({ "ingressClassName": "nginx", "rules": [{ "host": format!("{name}.test"), "http": http }] });
    put("networking.k8s.io/v1", "Ingress", name, trigger, spec)
}

fn gateway(trigger: &str) -> Change {
    let spec = json!({ "gatewayClassName": "scalws", "listeners": [{ "name": "a", "port": 80, "protocol": "HTTP" }] });
    put("gateway.networking.k8s.io/v1", "Gateway", "gate", trigger, spec)
}

fn route(trigger: &str) -> Change {
    let matches = json!([{ "path": { "type": "RegularExpression", "value": "/admin(/.*)?" } }]);
    let rule = json!({ "matches": matches, "backendRefs": [{ "name": "web", "port": 80 }] });
    let spec = json!({ "parentRefs": [{ "name": "gate" }], "hostnames": ["route.test"], "rules": [rule] });
    put("gateway.networking.k8s.io/v1", "HTTPRoute", "route", trigger, spec)
}

fn policy(trigger: &str) -> Change {
    let target = json!({ "group": "gateway.networking.k8s.io", "kind": "HTTPRoute", "name": "route" });
    let spec = json!({ "targetRefs": [target], "allowSourceRanges": ["10.0.0.0/8"] });
    put("scalws.io/v1alpha1", "RoutePolicy", "staff", trigger, spec)
}

fn all() -> Vec<Change> {
    vec![service(""), ingress("a", ""), ingress("b", ""), gateway(""), route(""), policy("")]
}

struct Fixture {
    translator: Translator,
    published: Translation,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture { translator: Translator::new(Settings::local(80, 443)), published: Translation::default() }
    }

    /// Returns the quarantined objects among the changes.
    fn apply(&mut self, changes: Vec<Change>) -> BTreeSet<ObjectId> {
        let outcome = self.translator.apply(changes);
        outcome.deltas.iter().for_each(|delta| self.published.apply(delta));
        assert_eq!(self.published, translate::translate(self.translator.cluster()), "the deltas add up");
        outcome.faults.into_iter().collect()
    }

    fn served(&self, change: &Change) -> Served {
        self.published.drafts[&change.object_id().unwrap()].served
    }

    fn resources(&self) -> String {
        self.published.fleets.values().flat_map(|fleet| fleet.resources.keys()).map(|id| format!("{id}\n")).collect()
    }
}

#[test]
fn an_object_that_panics_fails_closed_until_it_is_edited_and_costs_no_other() {
    type Make = fn(&str) -> Change;
    let a: Make = |trigger| ingress("a", trigger);
    let cases: [(Make, Make, &str); 3] =
        [(a, a, "/a.test"), (route, route, "/route.test"), (policy, route, "/route.test")];
    for (bad, closed, host) in cases {
        for is_first in [true, false] {
            let mut fixture = Fixture::new();
            let mut changes = if is_first { all() } else { Vec::new() };
            if !is_first {
                fixture.apply(all());
                assert_eq!(fixture.served(&closed("")), Served::Full);
            }
            let before = fixture.published.clone();
            changes.push(bad("panic"));
            assert_eq!(fixture.apply(changes), bad("").object_id().into_iter().collect());
            assert_ne!(fixture.served(&closed("")), Served::Full, "{host}");
            assert!(fixture.resources().contains(host), "{host} keeps its claim: {}", fixture.resources());
            assert_eq!(fixture.served(&ingress("b", "")), Served::Full);

            assert_eq!(fixture.apply(vec![bad("panic")]).len(), 1, "the same version stays quarantined");
            assert_eq!(fixture.apply(vec![bad("")]).len(), 0);
            assert_eq!(fixture.served(&closed("")), Served::Full);
            assert!(is_first || fixture.published == before);
        }
    }
}

#[test]
fn an_object_without_a_stand_in_counts_as_deleted() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.apply(vec![service("panic")]).len(), 1);
    assert!(fixture.translator.cluster().is_empty());
    assert!(fixture.resources().contains("listener"), "{}", fixture.resources());
}

#[test]
fn every_object_of_a_batch_that_panics_is_found() {
    let mut fixture = Fixture::new();
    fixture.apply(all());
    assert_eq!(fixture.apply(vec![ingress("c", "panic"), ingress("d", ""), gateway("panic")]).len(), 2);
    assert_eq!(fixture.served(&ingress("d", "")), Served::Full);
    assert_ne!(fixture.served(&gateway("")), Served::Full);
}

#[test]
fn a_route_or_policy_whose_stand_in_panics_is_never_left_out() {
    let trigger = "panic in stand-in";
    for bad in [ingress("a", trigger), route(trigger), policy(trigger)] {
        let mut fixture = Fixture::new();
        fixture.apply(all());
        let panic = catch_unwind(AssertUnwindSafe(|| fixture.translator.apply(vec![bad]))).unwrap_err();
        assert!(panic.downcast_ref::<String>().unwrap().contains("cannot be left out"));
    }
}

#[test]
fn a_gateway_whose_stand_in_panics_counts_as_deleted() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.apply(vec![gateway("panic in stand-in")]).len(), 1);
    assert!(fixture.translator.cluster().is_empty());
}

/// Returns the Ingress `name` in another version.
fn edited(name: &str, trigger: &str, edit: impl FnOnce(&mut translate::objects::ObjectMeta)) -> Change {
    let Change::Put(object) = ingress(name, trigger) else { unreachable!() };
    let Object::Ingress(mut ingress) = (*object).clone() else { unreachable!() };
    edit(&mut ingress.metadata);
    Change::Put(Arc::new(Object::Ingress(ingress)))
}

#[test]
fn after_two_versions_have_crashed_an_edit_waits_for_the_backoff() {
    let mut fixture = Fixture::new();
    fixture.apply(all());
    for generation in 1..=10 {
        fixture.apply(vec![edited("a", "panic", |metadata| metadata.generation = generation)]);
    }
    let entries = fixture.translator.quarantine.subscribe();
    assert_eq!(entries.borrow().len(), 2, "the other versions were not tried");
    assert_eq!(fixture.apply(vec![ingress("a", ""), ingress("c", "")]).len(), 1);
    assert_eq!(fixture.served(&ingress("c", "")), Served::Full);
    assert!(fixture.translator.quarantine.due().is_empty());

    fixture.translator.quarantine.advance(BACKOFF_SECONDS);
    assert!(fixture.translator.quarantine.retry_at().unwrap() <= Instant::now());
    assert_eq!(fixture.apply(fixture.translator.quarantine.due()).len(), 0);
    assert_eq!(fixture.served(&ingress("a", "")), Served::Full);
    assert_eq!(fixture.translator.quarantine.retry_at(), None);

    fixture.apply(vec![ingress("a", "panic")]);
    assert_eq!(fixture.apply(vec![ingress("a", "")]).len(), 1, "one more crash starts the next backoff");
    fixture.translator.quarantine.advance(24 * 3600);
    fixture.apply(fixture.translator.quarantine.due());
    assert!(entries.borrow().is_empty());
}

#[test]
fn after_four_objects_have_crashed_changes_of_their_kind_and_namespace_wait_for_the_backoff() {
    let mut fixture = Fixture::new();
    fixture.apply(all());
    for copy in 0..10 {
        assert_eq!(fixture.apply(vec![ingress(&format!("copy-{copy}"), "panic")]).len(), 1);
    }
    assert_eq!(fixture.translator.quarantine.subscribe().borrow().len(), 4, "the other copies were not tried");
    let elsewhere = edited("c", "", |metadata| metadata.key = translate::NamespacedName::new("other", "c"));
    let faults = fixture.apply(vec![ingress("new", ""), elsewhere, route("edited"), service("edited")]);
    assert_eq!(faults, ingress("new", "").object_id().into_iter().collect());
    assert_eq!(fixture.served(&ingress("a", "")), Served::Full, "it has not changed");

    let mut restarted = Fixture::new();
    let entries = fixture.translator.quarantine.subscribe().borrow().clone();
    let directory = tempfile::tempdir().unwrap();
    restarted.translator.quarantine = Quarantine::open(directory.path().join("quarantine.json"), entries);
    assert_eq!(restarted.apply(all()).len(), 0, "an ordinary start serves what was served");
}

#[test]
fn after_a_crash_each_change_from_a_cluster_is_a_step_of_its_own() {
    for (is_cluster, steps) in [(true, 2), (false, 1)] {
        let mut translator = Translator::new(Settings::local(80, 443)).for_cluster(is_cluster);
        translator.restarted = Some(Instant::now());
        translator.apply(all());
        assert_eq!(translator.apply(vec![ingress("c", ""), ingress("d", "")]).deltas.len(), steps);
    }
}
