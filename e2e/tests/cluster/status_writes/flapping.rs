//! Agents and objects that flap cause a bounded number of writes, and what other controllers wrote survives.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use e2e::process::{scalwsctl, stderr};
use e2e::replicas::crowd::Crowd;
use e2e::traffic::scene::at_rate;
use serde_json::{Value, json};

use crate::status_writes::scene::{
    ADDRESS, AGENTS, BALANCER, CONTROLLERS, FLEET, STATUS, Scene, ingress, ingresses, reached_at,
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

/// The load balancer moves: Ingresses of ours follow, and that is no change to anybody.
fn addresses_follow(scene: &mut Scene) -> Result<()> {
    let figures = |scene: &mut Scene| anyhow::Ok((scene.metric("changes_total")?, scene.crowd.board().generation()));
    let (changes, generation) = figures(scene)?;
    for address in ["203.0.113.2", ADDRESS] {
        scene.patch(BALANCER, &reached_at(address))?;
        scene.until_field(&path("still"), IP, address)?;
        scene.until_idle()?;
    }
    let after = figures(scene)?;
    ensure!(after == (changes + 2.0, generation), "changes and generation were {changes}, {generation}; now {after:?}");
    Ok(())
}

/// Agents come and go, `app-0` changes its class, the Service of `app-1` its port, and another controller fights for `app-2`.
fn everything_flaps(scene: &mut Scene) -> Result<()> {
    const FLAPS: u32 = 40;
    let (began, before, mut visitors) = (Instant::now(), scene.asked("")?.count(), None);
    at_rate(5, FLAPS, |flap| {
        let (class, port) = if flap.is_multiple_of(2) { ("another", 81) } else { ("nginx", 80) };
        scene.patch(&path("app-0"), &json!({ "spec": { "ingressClassName": class } }))?;
        let ports = json!({ "spec": { "ports": [{ "name": "http", "port": port, "targetPort": 8080 }] } });
        scene.patch("/api/v1/namespaces/team/services/app-1", &ports)?;
        scene.patch(&format!("{}/status", path("app-2")), &reached_at(FOREIGN))?;
        if visitors.take().is_none() {
            let ground = &scene.ground;
            let crowd = Crowd::start(ground.runtime.handle(), CONTROLLERS, &ground.trust, &ground.tokens[AGENTS..])?;
            scene.until("an agent has come", |_| Ok(crowd.board().served(1) > 0))?;
            visitors = Some(crowd);
        }
        Ok(())
    })?;
    let asked: Vec<_> = scene.asked("")?.skip(before).collect();
    let seconds = usize::try_from(began.elapsed().as_secs())?;
    // The limits of docs/reference/events.md.
    let each = 5 + seconds / 10;
    let limits = [("still", 0..=0), ("app-0", 1..=2 * each), ("app-1", 1..=1), ("app-2", 1..=each)];
    for (name, limit) in limits.into_iter().chain([("default", 1..=seconds + 2)]) {
        let writes: Vec<_> = asked.iter().filter(|entry| entry.name == name).collect();
        eprintln!("{FLAPS} flaps in {seconds} s: {} writes about {name}", writes.len());
        ensure!(limit.contains(&writes.len()), "not {limit:?}: {writes:#?}");
    }
    ["app-0", "app-2"].into_iter().try_for_each(|name| scene.until_field(&path(name), IP, ADDRESS))
}

/// Our conditions come and go beside those of another controller.
fn gateways_are_shared(scene: &mut Scene) -> Result<()> {
    let object = |kind: &str, name: &str, spec: Value| json!({ "apiVersion": "gateway.networking.k8s.io/v1", "kind": kind, "metadata": { "name": name }, "spec": spec });
    let [gateways, routes] = ["gateways", "httproutes"].map(|kind| format!("{GATEWAY_API}/namespaces/team/{kind}"));
    let (gateway, route) = (format!("{gateways}/ours"), format!("{routes}/shared"));
    for name in ["ours", "foreign"] {
        let listeners = json!([{ "name": "http", "port": 80, "protocol": "HTTP" }]);
        let spec = json!({ "gatewayClassName": name, "listeners": listeners });
        scene.create(&gateways, &object("Gateway", name, spec))?;
    }
    let parents = json!({ "parentRefs": [{ "name": "foreign" }, { "name": "ours" }] });
    scene.create(&routes, &object("HTTPRoute", "shared", parents))?;
    let conditions = [foreign_condition()];
    let entry =
        json!({ "parentRef": { "name": "foreign" }, "controllerName": "example.com/x", "conditions": conditions });
    scene.patch(&format!("{route}/status"), &json!({ "status": { "parents": [entry] } }))?;
    scene.patch(&format!("{gateway}/status"), &json!({ "status": { "conditions": conditions } }))?;
    for (name, controller) in [("foreign", "example.com/x"), ("ours", "scalws.io/gateway-controller")] {
        let class = object("GatewayClass", name, json!({ "controllerName": controller }));
        scene.create(&format!("{GATEWAY_API}/gatewayclasses"), &class)?;
    }
    scene.until_field(&gateway, "/status/conditions/1/reason", "NotSupportedYet")?;
    scene.until_field(&gateway, "/status/conditions/0", foreign_condition())?;
    scene.until_field(&route, "/status/parents/1/parentRef/name", "ours")?;
    scene.until_field(&route, "/status/parents/1/conditions/0/reason", "NotSupportedYet")?;
    scene.patch(&route, &json!({ "spec": { "parentRefs": [{ "name": "foreign" }] } }))?;
    scene.until_field(&route, "/status/parents", [entry])
}

/// Of the two Gateways and the route that has left ours, only our Gateway counts as not served.
fn wait_judges_only_ours(scene: &mut Scene) -> Result<()> {
    let leader = scene.leader()?;
    let socket = scene.replicas[leader].socket().display().to_string();
    let output = scalwsctl(["wait", "gateway", "httproute", "--socket", &socket, "-o", "json"])?;
    let answer: status::WaitAnswer = serde_json::from_slice(&output.stdout).with_context(|| stderr(&output))?;
    let named: Vec<_> = answer.troubles.iter().map(|object| &object.reference).collect();
    ensure!(named == ["Gateway/team/ours"], "{answer:?}");
    Ok(())
}

#[test]
fn flapping_causes_bounded_writes_and_foreign_fields_survive() -> Result<()> {
    let Some(mut scene) = Scene::start("statuses of what flaps", 50)? else { return Ok(()) };
    addresses_follow(&mut scene)?;
    // Behind the same load balancer: the address does not tell who wrote it.
    scene.create(&ingresses("team"), &ingress("foreign", "another", "still"))?;
    scene.patch(&format!("{}/status", path("foreign")), &reached_at(ADDRESS))?;
    scene.patch(&format!("{FLEET}/status"), &json!({ "status": { "conditions": [foreign_condition()] } }))?;

    scene.create(&ingresses("team"), &ingress("leaves", "nginx", "still"))?;
    scene.until_field(&path("leaves"), IP, ADDRESS)?;
    scene.patch(&path("leaves"), &ingress("leaves", "another", "still"))?;
    scene.until_field(&path("leaves"), IP, Value::Null)?;
    scene.patch(&format!("{}/status", path("leaves")), &reached_at(FOREIGN))?;

    gateways_are_shared(&mut scene)?;
    wait_judges_only_ours(&mut scene)?;
    everything_flaps(&mut scene)?;

    scene.until_field(FLEET, "/status/conditions/1/type", "Accepted")?;
    scene.until_field(FLEET, "/status/conditions/0", foreign_condition())?;
    ensure!(scene.asked("foreign")?.count() == 0, "an object of another controller was written to");
    for (name, what, expected) in
        [("leaves", STATUS, 2), ("ours", "gateways/status", 1), ("shared", "httproutes/status", 2)]
    {
        let writes = scene.asked(name)?.filter(|entry| entry.what == what && entry.code < 300).count();
        ensure!(writes == expected, "{writes} times {what} of {name} instead of {expected}");
    }
    let refused: Vec<_> = scene.asked("")?.filter(|entry| entry.code >= 300 && entry.code != 409).collect();
    ensure!(refused.is_empty(), "{refused:#?}");
    Ok(())
}
