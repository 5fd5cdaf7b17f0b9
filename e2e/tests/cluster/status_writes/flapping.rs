//! Flapping agents and objects must cause a bounded number of writes, and other controllers' fields must survive.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use e2e::process::{scalwsctl, stderr};
use e2e::replicas::agents::AgentGroup;
use e2e::traffic::fixture::at_rate;
use serde_json::{Value, json};

use crate::status_writes::fixture::{
    ADDRESS, AGENTS, AuditFixture, BALANCER, CONTROLLERS, FLEET, STATUS, ingress, ingresses, reached_at,
};

const IP: &str = "/status/loadBalancer/ingress/0/ip";
/// The address of another controller.
const FOREIGN: &str = "203.0.113.99";
const GATEWAY_API: &str = "/apis/gateway.networking.k8s.io/v1";

fn path(name: &str) -> String {
    format!("{}/{name}", ingresses("team"))
}

fn foreign_condition() -> Value {
    json!({
        "type": "example.com/Audited", "status": "True", "reason": "Audited", "message": "by another",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    })
}

fn addresses_follow(fixture: &mut AuditFixture) -> Result<()> {
    let figures = |fixture: &mut AuditFixture| {
        anyhow::Ok((fixture.metric("changes_total")?, fixture.agent_group.progress().generation()))
    };
    let (changes, generation) = figures(fixture)?;
    for address in ["203.0.113.2", ADDRESS] {
        fixture.patch(BALANCER, &reached_at(address))?;
        fixture.until_field(&path("still"), IP, address)?;
        fixture.until_idle()?;
    }
    let after = figures(fixture)?;
    ensure!(after == (changes + 2.0, generation), "changes and generation were {changes}, {generation}; now {after:?}");
    Ok(())
}

/// Agents come and go, `app-0` changes its class, the Service of `app-1` its port, and another controller fights for
/// `app-2`.
fn everything_flaps(fixture: &mut AuditFixture) -> Result<()> {
    const FLAPS: u32 = 40;
    let (began, before, mut visitors) = (Instant::now(), fixture.asked("")?.count(), None);
    at_rate(5, FLAPS, |flap| {
        let (class, port) = if flap.is_multiple_of(2) { ("another", 81) } else { ("nginx", 80) };
        fixture.patch(&path("app-0"), &json!({ "spec": { "ingressClassName": class } }))?;
        let ports = json!({ "spec": { "ports": [{ "name": "http", "port": port, "targetPort": 8080 }] } });
        fixture.patch("/api/v1/namespaces/team/services/app-1", &ports)?;
        fixture.patch(&format!("{}/status", path("app-2")), &reached_at(FOREIGN))?;
        if visitors.take().is_none() {
            let environment = &fixture.environment;
            let agent_group = AgentGroup::start(
                environment.runtime.handle(),
                CONTROLLERS,
                &environment.ca_file,
                &environment.tokens[AGENTS..],
            )?;
            fixture.until("an agent connects", |_| Ok(agent_group.progress().served(1) > 0))?;
            visitors = Some(agent_group);
        }
        Ok(())
    })?;
    let asked: Vec<_> = fixture.asked("")?.skip(before).collect();
    let seconds = usize::try_from(began.elapsed().as_secs())?;
    // The limits of docs/reference/events.md.
    let each = 5 + seconds / 10;
    let limits = [("still", 0..=0), ("app-0", 1..=2 * each), ("app-1", 1..=1), ("app-2", 1..=each)];
    for (name, limit) in limits.into_iter().chain([("default", 1..=seconds + 2)]) {
        let writes: Vec<_> = asked.iter().filter(|entry| entry.name == name).collect();
        eprintln!("{FLAPS} flaps in {seconds} s: {} writes about {name}", writes.len());
        ensure!(limit.contains(&writes.len()), "not {limit:?}: {writes:#?}");
    }
    ["app-0", "app-2"].into_iter().try_for_each(|name| fixture.until_field(&path(name), IP, ADDRESS))
}

/// Our conditions come and go beside those of another controller.
fn gateways_are_shared(fixture: &mut AuditFixture) -> Result<()> {
    let object = |kind: &str, name: &str, spec: Value| json!({ "apiVersion": "gateway.networking.k8s.io/v1", "kind": kind, "metadata": { "name": name }, "spec": spec });
    let [gateways, routes] = ["gateways", "httproutes"].map(|kind| format!("{GATEWAY_API}/namespaces/team/{kind}"));
    let (gateway, route) = (format!("{gateways}/ours"), format!("{routes}/shared"));
    for name in ["ours", "foreign"] {
        let listeners = json!([{ "name": "http", "port": 80, "protocol": "HTTP", "hostname": "gate.test" }]);
        let spec = json!({ "gatewayClassName": name, "listeners": listeners });
        fixture.create(&gateways, &object("Gateway", name, spec))?;
    }
    let parents = json!({ "parentRefs": [{ "name": "foreign" }, { "name": "ours" }] });
    fixture.create(&routes, &object("HTTPRoute", "shared", parents))?;
    let conditions = [foreign_condition()];
    let entry =
        json!({ "parentRef": { "name": "foreign" }, "controllerName": "example.com/x", "conditions": conditions });
    fixture.patch(&format!("{route}/status"), &json!({ "status": { "parents": [entry] } }))?;
    fixture.patch(&format!("{gateway}/status"), &json!({ "status": { "conditions": conditions } }))?;
    for (name, controller) in [("foreign", "example.com/x"), ("ours", "scalws.io/gateway-controller")] {
        let class = object("GatewayClass", name, json!({ "controllerName": controller }));
        fixture.create(&format!("{GATEWAY_API}/gatewayclasses"), &class)?;
    }
    fixture.until_field(&gateway, "/status/listeners/0/attachedRoutes", 1)?;
    fixture.until_field(&gateway, "/status/conditions/1/reason", "Accepted")?;
    fixture.until_field(&gateway, "/status/conditions/3/reason", "Programmed")?;
    fixture.until_field(&gateway, "/status/addresses", json!([{ "type": "IPAddress", "value": ADDRESS }]))?;
    fixture.until_field(&gateway, "/status/conditions/0", foreign_condition())?;
    fixture.until_field(&route, "/status/parents/1/parentRef/name", "ours")?;
    fixture.until_field(&route, "/status/parents/1/conditions/0/reason", "Accepted")?;
    fixture.patch(&route, &json!({ "spec": { "parentRefs": [{ "name": "foreign" }] } }))?;
    fixture.until_field(&route, "/status/parents", [entry])
}

/// Only the Gateway of our class counts.
fn wait_judges_only_ours(fixture: &mut AuditFixture) -> Result<()> {
    let leader = fixture.leader()?;
    let socket = fixture.replicas[leader].socket().display().to_string();
    let output = scalwsctl(["wait", "gateway", "httproute", "--socket", &socket, "-o", "json"])?;
    let response: status::WaitResponse = serde_json::from_slice(&output.stdout).with_context(|| stderr(&output))?;
    ensure!((response.objects, response.unserved) == (1, 0), "{response:?}");
    Ok(())
}

#[test]
fn flapping_causes_bounded_writes_and_foreign_fields_survive() -> Result<()> {
    let Some(mut fixture) = AuditFixture::start("statuses of what flaps", 50)? else { return Ok(()) };
    addresses_follow(&mut fixture)?;
    // The foreign Ingress has the same address, so the address cannot identify the writer.
    fixture.create(&ingresses("team"), &ingress("foreign", "another", "still"))?;
    fixture.patch(&format!("{}/status", path("foreign")), &reached_at(ADDRESS))?;
    fixture.patch(&format!("{FLEET}/status"), &json!({ "status": { "conditions": [foreign_condition()] } }))?;

    fixture.create(&ingresses("team"), &ingress("leaves", "nginx", "still"))?;
    fixture.until_field(&path("leaves"), IP, ADDRESS)?;
    fixture.patch(&path("leaves"), &ingress("leaves", "another", "still"))?;
    fixture.until_field(&path("leaves"), IP, Value::Null)?;
    fixture.patch(&format!("{}/status", path("leaves")), &reached_at(FOREIGN))?;

    gateways_are_shared(&mut fixture)?;
    wait_judges_only_ours(&mut fixture)?;
    everything_flaps(&mut fixture)?;

    fixture.until_field(FLEET, "/status/conditions/1/type", "Accepted")?;
    fixture.until_field(FLEET, "/status/conditions/0", foreign_condition())?;
    ensure!(fixture.asked("foreign")?.count() == 0, "an object of another controller was written to");
    // The Gateway is written with its route and without it, and once more if the agents have not acknowledged it yet.
    for (name, what, expected) in
        [("leaves", STATUS, 2..=2), ("ours", "gateways/status", 2..=3), ("shared", "httproutes/status", 2..=2)]
    {
        let writes = fixture.asked(name)?.filter(|entry| entry.what == what && entry.code < 300).count();
        ensure!(expected.contains(&writes), "{writes} times {what} of {name} instead of {expected:?}");
    }
    let refused: Vec<_> = fixture.asked("")?.filter(|entry| entry.code >= 300 && entry.code != 409).collect();
    ensure!(refused.is_empty(), "{refused:#?}");
    Ok(())
}
