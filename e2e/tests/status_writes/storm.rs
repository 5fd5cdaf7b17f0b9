//! Thousands of Ingresses appear, change and vanish while leaders fail: one write for each transition, and no push waits for any.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::swarm::board::Mark;
use e2e::traffic::scene::scaled;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::Method;
use serde_json::{Value, json};

use crate::scene::{AGENTS, FLEET, LIMIT, MERGE, STATUS, Scene, ingress, ingresses};

const NAMESPACES: usize = 4;
/// How the names of the storm's objects begin.
const STORM: &str = "storm-";
/// How many requests a leader has under way: only those can meet the writes of the next one.
const UNDER_WAY: usize = 8;

/// Of the objects, every second loses its Service and the others go to another controller.
fn changed(number: usize, name: &str) -> Value {
    if number.is_multiple_of(2) { ingress(name, "nginx", "missing") } else { ingress(name, "another", "web") }
}

/// Sends a request about each object. At so many even distances the leader is killed meanwhile.
fn wave(scene: &mut Scene, count: usize, kills: usize, method: &Method, body: fn(usize, &str) -> Value) -> Result<()> {
    let began = Instant::now();
    for part in 0..=kills {
        let leader = scene.leader()?;
        let (world, method) = (scene.world.clone(), method.clone());
        let requests = stream::iter(count * part / (kills + 1)..count * (part + 1) / (kills + 1)).map(move |number| {
            let (world, method, name) = (world.clone(), method.clone(), format!("{STORM}{number}"));
            let all = ingresses(&format!("{STORM}{}", number % NAMESPACES));
            let path = if method == Method::POST { all } else { format!("{all}/{name}") };
            let form = if method == Method::PATCH { MERGE } else { "application/json" };
            async move { world.send(method, &path, form, &body(number, &name)).await }
        });
        let sending = scene.ground.runtime.spawn(requests.buffer_unordered(16).try_collect::<()>());
        if part > 0 {
            let epoch = scene.crowd.board().epoch();
            scene.replicas[leader].kill()?;
            scene.replicas[leader].start_again()?;
            scene.until("another leads", |scene| Ok(scene.crowd.board().served(epoch + 1) == AGENTS))?;
        }
        scene.ground.runtime.block_on(sending)??;
    }
    eprintln!("{method} of {count} Ingresses, the leader killed {kills} times: {:.1?}", began.elapsed());
    Ok(())
}

fn spread(mut times: Vec<Duration>) -> String {
    times.sort();
    let [median, most, all] = [50, 90, 100].map(|percent| times[(times.len() - 1) * percent / 100]);
    format!("median {median:.1?}, 90 % {most:.1?}, longest {all:.1?}")
}

/// From the creation of each object to this write about it, by the API server's clock.
fn status_lag(scene: &mut Scene, what: &str) -> Result<String> {
    let entries = scene.audit.entries()?;
    let done = |what| entries.iter().filter(move |it| it.what == what && it.code < 300 && it.name.starts_with(STORM));
    let made: HashMap<_, _> = done("ingresses").map(|entry| (&entry.name, entry.at)).collect();
    Ok(spread(done(what).filter_map(|it| Some(it.at.duration_since(*made.get(&it.name)?).unsigned_abs())).collect()))
}

/// From sending an edit to its last acknowledgement, of one edit after the other.
fn push_lag(scene: &Scene, serials: std::ops::Range<u64>) -> Result<String> {
    let board = scene.crowd.board();
    let times = serials.map(|serial| {
        board.expect(Mark::Above(board.generation()));
        let began = Instant::now();
        scene.ground.runtime.block_on(scene.world.change_path(0, serial))?;
        Ok(board.wait_passed(AGENTS, LIMIT).context("an edit was not acknowledged")? - began)
    });
    Ok(spread(times.collect::<Result<_>>()?))
}

/// Each object got exactly what its two transitions ask for.
fn count_writes(scene: &mut Scene, count: usize, kills: usize) -> Result<()> {
    let mut written: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let (done, in_vain): (Vec<_>, Vec<_>) = scene.asked(STORM)?.partition(|entry| entry.code < 300);
    done.iter().for_each(|entry| written.entry(&entry.name).or_default().push(&entry.what));
    for number in 0..count {
        let mut writes = written.remove(&*format!("{STORM}{number}")).unwrap_or_default();
        writes.sort_unstable();
        // One more transition, where some agents were slow.
        if writes.get(1) == Some(&"PartlyLive") {
            writes.remove(1);
        }
        let expected = ["Live", if number.is_multiple_of(2) { "ServiceNotFound" } else { STATUS }, STATUS];
        ensure!(writes == expected, "{STORM}{number} got {writes:?} instead of {expected:?}");
    }
    eprintln!("{} writes for {count} Ingresses, and {} requests in vain", done.len(), in_vain.len());
    ensure!(in_vain.len() <= kills * UNDER_WAY, "{:#?}", &in_vain[..UNDER_WAY]);
    Ok(())
}

/// Both controllers begin anew, with one write a second. They write nothing again.
fn restart_throttled(scene: &mut Scene) -> Result<()> {
    let (before, leader) = (scene.asked(STORM)?.count(), scene.leader()?);
    for at in [1 - leader, leader] {
        scene.replicas[at].end()?;
    }
    for replica in &mut scene.replicas {
        replica.set_more(vec!["--status-rate=1".to_owned()]);
        replica.start_again()?;
    }
    // A new leader looks at Ingresses in the order of their namespaces and names, and this is the last.
    scene.create(&ingresses("team"), &ingress("ultimate", "nginx", "still"))?;
    scene.until_written("ultimate", "Live", 1)?;
    scene.until_idle()?;
    let again: Vec<_> = scene.asked(STORM)?.skip(before).collect();
    ensure!(again.is_empty(), "a restart repeated {again:#?}");
    Ok(())
}

/// A new address for everybody at one write a second holds up neither pushes, nor the fleet's status, nor a small namespace.
fn pass_a_backlog(scene: &mut Scene) -> Result<()> {
    eprintln!("push lag without a backlog: {}", push_lag(scene, 1..51)?);
    let (began, before) = (Instant::now(), scene.asked(STORM)?.count());
    scene.patch(FLEET, &json!({ "spec": { "addresses": ["edge.example.com"] } }))?;
    scene.until_field(FLEET, "/status/observedGeneration", 2)?;
    eprintln!("the status of the fleet came after {:.1?}", began.elapsed());
    scene.until_written("app-0", STATUS, 2)?;
    let lag = push_lag(scene, 51..101)?;
    let (waiting, written) = (scene.metric("status_queue_depth")?, scene.asked(STORM)?.count() - before);
    eprintln!("push lag with {waiting} writes waiting at one a second: {lag}");
    ensure!(waiting >= 20.0, "something waited for the backlog: only {waiting} writes are left");
    ensure!(written as u64 <= began.elapsed().as_secs() + 1, "{written} writes in {:?}", began.elapsed());
    Ok(())
}

#[test]
fn each_transition_is_written_once_whoever_leads() -> Result<()> {
    let Some(mut scene) = Scene::start("a storm of statuses", scaled(100, 1_000))? else { return Ok(()) };
    let count = 2 * scaled(100, 5_000) as usize;
    let kills = [scaled(1, 2), scaled(0, 2), scaled(0, 1)].map(|kills| kills as usize);
    for number in 0..NAMESPACES {
        scene.create("/api/v1/namespaces", &json!({ "metadata": { "name": format!("{STORM}{number}") } }))?;
        let service = json!({ "metadata": { "name": "web" }, "spec": { "ports": [{ "port": 80 }] } });
        scene.create(&format!("/api/v1/namespaces/{STORM}{number}/services"), &service)?;
    }
    // Services come in their order, so the leader knows them all when this is live.
    scene.create(&ingresses(&format!("{STORM}{}", NAMESPACES - 1)), &ingress("first", "nginx", "web"))?;
    scene.until_written("first", "Live", 1)?;

    wave(&mut scene, count, kills[0], &Method::POST, |_, name| ingress(name, "nginx", "web"))?;
    for what in [STATUS, "Live"] {
        scene.until_written(STORM, what, count)?;
        eprintln!("from creation to {what}, failovers included: {}", status_lag(&mut scene, what)?);
    }
    wave(&mut scene, count, kills[1], &Method::PATCH, changed)?;
    scene.until_written(STORM, "ServiceNotFound", count / 2)?;
    scene.until_written(STORM, STATUS, count + count / 2)?;
    restart_throttled(&mut scene)?;
    count_writes(&mut scene, count, kills[0] + kills[1])?;
    pass_a_backlog(&mut scene)?;

    wave(&mut scene, count, kills[2], &Method::DELETE, |_, _| json!({}))?;
    let before = scene.asked(STORM)?.count();
    scene.until("the backlog goes with its objects", |scene| Ok(scene.metric("status_queue_depth")? < 10.0))?;
    let late = scene.asked(STORM)?.count() - before;
    ensure!(late <= UNDER_WAY, "{late} writes about objects that are gone");
    Ok(())
}
