//! Tests that a panic costs only the object that causes it, and that this object fails closed.

use serde_json::{Value, json};
use translate::{Served, Translation};

use super::*;
use crate::poison::TRIGGER;

fn put(api_version: &str, kind: &str, name: &str, trigger: &str, spec: Value) -> Change {
    let metadata = json!({ "name": name, "annotations": { TRIGGER: trigger } });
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
        for trigger in ["panic", "panic in stand-in"] {
            for is_first in [true, false] {
                let mut fixture = Fixture::new();
                let mut changes = if is_first { all() } else { Vec::new() };
                if !is_first {
                    fixture.apply(all());
                    assert_eq!(fixture.served(&closed("")), Served::Full);
                }
                let before = fixture.published.clone();
                changes.push(bad(trigger));
                assert_eq!(fixture.apply(changes), bad("").object_id().into_iter().collect());
                assert_ne!(fixture.served(&closed("")), Served::Full, "{host}, {trigger}");
                assert!(fixture.resources().contains(host), "{host} keeps its claim: {}", fixture.resources());
                assert_eq!(fixture.served(&ingress("b", "")), Served::Full);

                assert_eq!(fixture.apply(vec![bad(trigger)]).len(), 1, "the same version stays quarantined");
                assert_eq!(fixture.apply(vec![bad("")]).len(), 0);
                assert_eq!(fixture.served(&closed("")), Served::Full);
                assert!(is_first || fixture.published == before);
                assert!(fixture.translator.quarantine.subscribe().borrow().is_empty());
            }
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
