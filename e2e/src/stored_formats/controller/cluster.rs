//! Starts a controller on the recorded objects of a cluster, and checks the stores that only a cluster has.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Result, ensure};
use fake_apiserver::Verb;
use fake_apiserver::http::Running;
use serde_json::{Value, json};

use super::open::Recording;
use super::scenario::{APPLIED, ISSUED, LIVE, Mode, RELEASED, UNAPPLIED, find, ingress, released_ingress, report};
use super::store::{OWNED, Store};
use crate::stored_formats::fake_cluster;
use crate::stored_formats::json::{self, ensure_whole, fields, items, text};
use crate::stored_formats::sandbox::SOCKET;

/// The kinds whose conditions are compared. Classes are left out, because their generation is part of the state.
const WITH_CONDITIONS: [&str; 5] = ["Gateway", "HTTPRoute", "TCPRoute", "ProxyFleet", "RoutePolicy"];
/// Higher than any recorded generation.
const GENERATION: u64 = 11;

pub(in crate::stored_formats) fn open_cluster(release: &Path) -> Result<()> {
    let mut recording = Recording::new(release, Mode::Cluster)?;
    recording.objects.push(json::read(&release.join(Mode::Cluster.fixture()).join(UNAPPLIED))?);
    let api = fake_cluster::start(&recording.sandbox)?;
    recording.objects.iter().try_for_each(|object| restore(&api, object.clone()))?;
    let recorded = api.data()?;

    // Without the owner table, the oldest claim would win.
    let mut rival = ingress("blog", "rival", "edge", &[ISSUED, RELEASED], 1);
    rival["metadata"]["creationTimestamp"] = "2000-01-01T00:00:00Z".into();
    let mut returning = released_ingress();
    returning["metadata"]["creationTimestamp"] = "2001-01-01T00:00:00Z".into();
    api.put(&rival)?;
    api.put(&returning)?;

    let controller = recording.start_controller()?;
    take_over_lease(&recording, &api)?;
    recording.ensure_same_report()?;
    let owner = report(&recording.sandbox)?["owners"][format!("scalws/default host {RELEASED}")]["owner"].take();
    ensure!(owner == "shop", "the released row is ignored: the owner is {owner}");
    // The rival would otherwise get a host when its Ingress is deleted.
    api.delete(&rival)?;

    recording.ensure_data_survives(&api, &recorded)?;
    ensure_gateway_keeps_its_objects(&recording, &api)?;
    ensure_conditions_survive_a_write(&recording, &api)?;
    ensure_ca_is_unchanged(&recording, &api)?;
    drop(controller);

    recording.ensure_quarantine_survives_a_write(&recorded.quarantine)?;
    recording.ensure_counts_are_read()
}

/// Puts a recorded object into the API server, with the edits that the checks need.
fn restore(api: &Running, mut object: Value) -> Result<()> {
    let kind = text(&object["kind"]).to_owned();
    match kind.as_str() {
        // An existing namespace would keep its UID, by which the saved counts identify the cluster.
        "Namespace" => api.delete(&object)?,
        "Lease" => object["spec"]["leaseDurationSeconds"] = 3600.into(),
        "PodDisruptionBudget" => object["metadata"]["annotations"]["scalws.io/applied-digest"] = "outdated".into(),
        _ => {}
    }
    // Without proxies, a route stays live only in the generation that its condition names.
    let conditions = object.pointer_mut("/status/parents/0/conditions").and_then(Value::as_array_mut);
    for live in conditions.into_iter().flatten().filter(|condition| condition["type"] == LIVE) {
        live["observedGeneration"] = GENERATION.into();
    }
    api.put(&object)?;

    // A new generation makes the controller write the status.
    if WITH_CONDITIONS.contains(&kind.as_str()) {
        let mut edited = object.clone();
        edited["spec"]["edited"] = true.into();
        for _ in 0..GENERATION / 2 {
            api.put(&edited)?;
            api.put(&object)?;
        }
    }
    Ok(())
}

/// Checks that the controller follows the recorded leader, and then releases that leader's Lease.
fn take_over_lease(recording: &Recording, api: &Running) -> Result<()> {
    let mut lease = find(&recording.objects, "Lease", "scalws-controller")?.clone();
    let annotations = lease["metadata"]["annotations"].clone();
    recording.sandbox.until_ok("the controller follows the recorded leader", || {
        let leader = recording.sandbox.get(SOCKET, "/v1/overview")?["leader"].take();
        ensure!(leader.is_string() && leader == annotations["scalws.io/address"], "the leader is {leader}");
        Ok(())
    })?;

    // The number of transitions must not stand in for the epoch.
    lease["spec"] = json!({});
    api.put(&lease)?;
    recording.ensure_next_epoch(text(&annotations["scalws.io/epoch"]))
}

/// The controller writes a Gateway's objects in order, and only the last one has an outdated digest. A write to any
/// other means that it does not recognize that object's name, labels, digest or field manager.
fn ensure_gateway_keeps_its_objects(recording: &Recording, api: &Running) -> Result<()> {
    let writes = |resource: &str| -> u64 {
        api.with(|server| [Verb::Create, Verb::Patch, Verb::Delete].map(|verb| server.counts.of(verb, resource)))
            .iter()
            .sum()
    };
    let [unchanged @ .., outdated] = OWNED;
    recording.sandbox.until("the outdated object of the Gateway is written", || Ok(writes(outdated) > 0))?;
    for resource in unchanged {
        ensure!(writes(resource) == 0, "the controller writes the Gateway's {resource}:\n{}", recording.sandbox.log());
    }
    Ok(())
}

/// Collects the conditions in a status by their path and type.
fn add_conditions<'a>(path: &str, status: &'a Value, conditions: &mut BTreeMap<String, &'a Value>) {
    for (name, value) in fields(status) {
        for (index, item) in items(value).iter().enumerate() {
            if name == "conditions" {
                conditions.insert(format!("{path} {}", text(&item["type"])), item);
            } else {
                add_conditions(&format!("{path}.{name}[{index}]"), item, conditions);
            }
        }
    }
}

fn conditions(objects: &[Value]) -> BTreeMap<String, &Value> {
    let mut conditions = BTreeMap::new();
    for object in objects.iter().filter(|object| WITH_CONDITIONS.contains(&text(&object["kind"]))) {
        let name = format!("{}/{}", text(&object["kind"]), text(&object["metadata"]["name"]));
        add_conditions(&name, &object["status"], &mut conditions);
    }
    conditions
}

/// A condition that the controller has read keeps its transition time as long as its status is the same.
fn ensure_conditions_survive_a_write(recording: &Recording, api: &Running) -> Result<()> {
    recording.sandbox.until_ok("the conditions are written whole", || {
        let objects = api.objects()?;
        let written = conditions(&objects);
        for (name, recorded) in conditions(&recording.objects) {
            let condition = written.get(&name).copied().unwrap_or(&Value::Null);
            // A controller removes only conditions that it knows as its own.
            if recorded["type"] == APPLIED {
                ensure!(condition.is_null(), "{name} remains although no proxy has failed");
                continue;
            }
            // The invalid settings replace this condition with `Stalled`.
            if name.starts_with("ProxyFleet/") && recorded["type"] == "Reconciling" {
                continue;
            }
            ensure!(condition["observedGeneration"] == GENERATION, "{name} is not written: {condition}");
            if condition["status"] == recorded["status"] {
                ensure_whole(&name, &recorded["lastTransitionTime"], &condition["lastTransitionTime"])?;
            }
        }
        Ok(())
    })
}

fn ensure_ca_is_unchanged(recording: &Recording, api: &Running) -> Result<()> {
    let objects = api.objects()?;
    for (kind, name) in [("Secret", "scalws-ca"), ("ConfigMap", "scalws-ca-bundle")] {
        ensure_whole(name, &find(&recording.objects, kind, name)?["data"], &find(&objects, kind, name)?["data"])?;
    }

    // The fake API server refuses the server-side apply with which the bundle would be replaced.
    let log = recording.sandbox.log();
    ensure!(!log.contains("failed to publish the CA bundle"), "the controller replaces the CA bundle:\n{log}");
    Ok(())
}
