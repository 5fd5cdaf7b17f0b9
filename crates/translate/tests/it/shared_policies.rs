//! A change of the addresses or passwords of a policy runs the same units however many objects use the policy.

use gateway_types::GROUP;
use serde_json::{Value, json};
use translate::annotations::POLICY;
use translate::{Change, Delta, Engine, Settings, translate};

use crate::support::gateway_api::manifest;
use crate::support::{self, object};

fn put(value: Value) -> Change {
    Change::Put(object(value))
}

fn policy(spec: Value) -> Change {
    put(manifest("RoutePolicy", "a", "p", 0, spec))
}

fn fleet(settings: &Value) -> Change {
    let name = Settings::local(80, 443).default_fleet;
    put(json!({
        "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet",
        "metadata": {"namespace": &*name.namespace, "name": &*name.name},
        "spec": {"workload": {"kind": "Deployment", "name": "local"}, "settings": settings},
    }))
}

fn users(name: &str) -> Change {
    let data = json!({"auth": format!("{name}:{{SHA}}piGucRdTwGb7+i3S1svNik60+fw=")});
    put(json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": "a", "name": "u"}, "stringData": data}))
}

fn ingress(name: &str, annotations: &Value) -> Change {
    let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
    let paths = json!([{"path": "/", "pathType": "Prefix", "backend": backend}]);
    let rules = json!([{"host": format!("{name}.x.io"), "http": {"paths": paths}}]);
    let mut ingress = manifest("Ingress", "a", name, 0, json!({"ingressClassName": "nginx", "rules": rules}));
    ingress["apiVersion"] = json!("networking.k8s.io/v1");
    ingress["metadata"]["annotations"] = support::prefixed(annotations);
    put(ingress)
}

/// Returns an engine with `first`, and with `count` Ingresses and as many HTTPRoutes of the Gateway `g`.
fn engine(count: usize, annotations: &Value, first: Vec<Change>) -> Engine {
    let listeners = json!([{"name": "http", "port": 80, "protocol": "HTTP", "hostname": "*.gw.x.io"}]);
    let mut changes = first;
    changes.push(put(manifest("Gateway", "a", "g", 0, json!({"gatewayClassName": "scalws", "listeners": listeners}))));
    changes.push(put(json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "a", "name": "web"},
        "spec": {"ports": [{"port": 80}]},
    })));
    for number in 0..count {
        let spec = json!({
            "parentRefs": [{"name": "g"}], "hostnames": [format!("r{number}.gw.x.io")],
            "rules": [{"backendRefs": [{"name": "web", "port": 80}]}],
        });
        changes.push(put(manifest("HTTPRoute", "a", &format!("r{number}"), 0, spec)));
        changes.push(ingress(&format!("i{number}"), annotations));
    }

    let mut engine = Engine::new(Settings::local(80, 443));
    engine.apply(changes);
    engine
}

fn apply(engine: &mut Engine, change: Change) -> Delta {
    let delta = engine.apply(vec![change]);
    let translation = engine.translation();
    support::assert_consistent(&translation);
    assert!(translation == translate(engine.cluster()), "the engine differs from a full translation");
    delta
}

fn sent(delta: &Delta) -> Vec<String> {
    delta.fleets.values().flat_map(|fleet| &fleet.puts).map(|put| put.id.name.to_string()).collect()
}

/// Returns one address, and then two lists that are longer and so cost more against the budget.
fn lists() -> [Value; 3] {
    [1, 2, 200].map(|length| (0..length).map(|number| format!("10.0.0.{number}/32")).collect())
}

/// Applies each of `edits` to a few and to many users, and asserts that it sends one policy and runs the same units.
fn assert_constant_cost(annotations: &Value, others: &[Change], edits: &[Change]) {
    let [few, many] = [2, 40].map(|count| {
        let mut engine = engine(count, annotations, others.iter().chain(edits.last()).cloned().collect());
        let cost = |edit: &Change| {
            let sent = sent(&apply(&mut engine, edit.clone()));
            assert_eq!(sent.len(), 1, "{sent:?}");
            engine.units_run()
        };
        edits.iter().map(cost).collect::<Vec<_>>()
    });
    assert_eq!(few, many);
}

#[test]
fn the_addresses_of_a_policy_that_ingresses_name_rerun_no_ingress() {
    let edits = lists().map(|list| policy(json!({"denySourceRanges": list})));
    assert_constant_cost(&json!({POLICY: "p"}), &[], &edits);
}

#[test]
fn the_addresses_of_a_policy_on_a_gateway_rerun_no_route() {
    let targets = json!([{"group": GROUP, "kind": "Gateway", "name": "g"}]);
    let edits = lists().map(|list| policy(json!({"targetRefs": targets, "allowSourceRanges": list})));
    assert_constant_cost(&json!({}), &[], &edits);
}

#[test]
fn the_addresses_of_a_required_policy_rerun_no_ingress_or_route() {
    let fleet = fleet(&json!({"tenancy": {"requiredPolicies": [{"policy": "a/p", "domain": "*"}]}}));
    let edits = lists().map(|list| policy(json!({"denySourceRanges": list})));
    assert_constant_cost(&json!({}), &[fleet], &edits);
}

#[test]
fn the_addresses_of_a_default_list_rerun_no_ingress_or_route() {
    for setting in ["defaultAllowSourceRanges", "defaultDenySourceRanges"] {
        assert_constant_cost(&json!({}), &[], &lists().map(|list| fleet(&json!({setting: list}))));
    }
}

#[test]
fn the_passwords_of_a_policy_rerun_no_ingress() {
    let policy = policy(json!({"basicAuth": {"secretName": "u"}}));
    assert_constant_cost(&json!({POLICY: "p"}), &[policy], &["ann", "bernadette"].map(users));
}

#[test]
fn an_ingress_that_copies_the_default_allow_list_gets_its_new_addresses() {
    let [before, after, _] = lists().map(|list| fleet(&json!({"defaultAllowSourceRanges": list})));
    let copying = ingress("any", &json!({"auth-type": "basic", "auth-secret": "u", "satisfy": "any"}));
    let mut engine = engine(1, &json!({}), vec![before, users("ann"), copying]);

    let delta = apply(&mut engine, after);
    assert!(sent(&delta).contains(&"a/any/access".to_owned()), "{delta:?}");
    let mut puts = delta.fleets.values().flat_map(|fleet| &fleet.puts);
    assert!(puts.all(|put| String::from_utf8_lossy(&put.bytes).contains("10.0.0.1/32")), "{delta:?}");
}

#[test]
fn a_policy_and_its_passwords_are_sent_only_while_an_object_uses_them() {
    let secrets = |engine: &Engine| engine.translation().fleets.values().map(|it| it.secrets.len()).sum::<usize>();
    let mut engine = engine(0, &json!({}), vec![policy(json!({"basicAuth": {"secretName": "u"}})), users("ann")]);
    assert!(sent(&apply(&mut engine, users("bob"))).is_empty());
    assert_eq!(secrets(&engine), 0);

    apply(&mut engine, ingress("i", &json!({POLICY: "p"})));
    apply(&mut engine, users("cem"));
    assert_eq!(secrets(&engine), 1);

    apply(&mut engine, ingress("i", &json!({})));
    assert_eq!(secrets(&engine), 0);
}
