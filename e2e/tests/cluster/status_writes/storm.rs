//! While thousands of Ingresses change and leaders fail, each transition must be written once and never delay a push.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::swarm::progress::Mark;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::Method;
use serde_json::{Value, json};
use testkit::scaled;

use crate::status_writes::fixture::{ADDRESS, AGENTS, AuditFixture, FLEET, LIMIT, MERGE, STATUS, ingress, ingresses};

const NAMESPACES: usize = 4;
/// The name prefix of the test's objects.
const STORM: &str = "storm-";
/// A leader's limit on requests in flight.
const UNDER_WAY: usize = 8;

/// Even Ingresses lose their Service, and odd ones move to another class.
fn changed(number: usize, name: &str) -> Value {
    if number.is_multiple_of(2) { ingress(name, "nginx", "missing") } else { ingress(name, "another", "web") }
}

/// Sends one request per object, and kills the leader `kills` times at even intervals.
fn wave(
    fixture: &mut AuditFixture,
    count: usize,
    kills: usize,
    method: &Method,
    body: fn(usize, &str) -> Value,
) -> Result<()> {
    let began = Instant::now();
    for part in 0..=kills {
        let leader = fixture.leader()?;
        let (workload, method) = (fixture.workload.clone(), method.clone());
        let requests = stream::iter(count * part / (kills + 1)..count * (part + 1) / (kills + 1)).map(move |number| {
            let (workload, method, name) = (workload.clone(), method.clone(), format!("{STORM}{number}"));
            let all = ingresses(&format!("{STORM}{}", number % NAMESPACES));
            let path = if method == Method::POST { all } else { format!("{all}/{name}") };
            let form = if method == Method::PATCH { MERGE } else { "application/json" };
            async move { workload.send(method, &path, form, &body(number, &name)).await }
        });
        let sending = fixture.environment.runtime.spawn(requests.buffer_unordered(16).try_collect::<()>());
        if part > 0 {
            let epoch = fixture.agent_group.progress().epoch();
            fixture.replicas[leader].kill()?;
            fixture.replicas[leader].start_again()?;
            fixture.until("another leads", |fixture| Ok(fixture.agent_group.progress().served(epoch + 1) == AGENTS))?;
        }
        fixture.environment.runtime.block_on(sending)??;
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
fn status_lag(fixture: &mut AuditFixture, what: &str) -> Result<String> {
    let entries = fixture.audit.entries()?;
    let done = |what| entries.iter().filter(move |it| it.what == what && it.code < 300 && it.name.starts_with(STORM));
    let made: HashMap<_, _> = done("ingresses").map(|entry| (&entry.name, entry.at)).collect();
    Ok(spread(done(what).filter_map(|it| Some(it.at.duration_since(*made.get(&it.name)?).unsigned_abs())).collect()))
}

/// From sending an edit to its last acknowledgement, of one edit after the other.
fn push_lag(fixture: &AuditFixture, serials: std::ops::Range<u64>) -> Result<String> {
    let progress = fixture.agent_group.progress();
    let times = serials.map(|serial| {
        progress.expect(Mark::Above(progress.generation()));
        let began = Instant::now();
        fixture.environment.runtime.block_on(fixture.workload.change_path(0, serial))?;
        Ok(progress.wait_passed(AGENTS, LIMIT).context("an edit was not acknowledged")? - began)
    });
    Ok(spread(times.collect::<Result<_>>()?))
}

/// Waits until `count` objects have an address and an Event with this reason.
fn until_stored(fixture: &mut AuditFixture, count: usize, reason: &str) -> Result<()> {
    fixture.until_written(STORM, reason, count)?;
    let ingresses = ("/apis/networking.k8s.io/v1/ingresses".to_owned(), "/status/loadBalancer/ingress/0/ip", ADDRESS);
    for (path, field, value) in
        [ingresses, (format!("/api/v1/events?fieldSelector=reason={reason}"), "/reason", reason)]
    {
        fixture.until(&format!("{count} objects have {value}"), |fixture| {
            let items = fixture.field(&path, "/items")?;
            let having =
                items.as_array().into_iter().flatten().filter(|it| it.pointer(field).is_some_and(|at| at == value));
            let names = having.filter_map(|it| it["metadata"]["name"].as_str());
            Ok(names.filter(|name| name.starts_with(STORM)).count() == count)
        })?;
    }
    Ok(())
}

/// Checks that no object received more writes than it had transitions.
fn count_writes(fixture: &mut AuditFixture, count: usize, kills: usize) -> Result<()> {
    let mut written: BTreeMap<(&str, &str), usize> = BTreeMap::new();
    let (done, others): (Vec<_>, Vec<_>) = fixture.asked(STORM)?.partition(|entry| entry.code < 300);
    for entry in done.iter() {
        *written.entry((&entry.name, &entry.what)).or_default() += 1;
    }
    for ((name, what), writes) in written {
        let stays_ours = name[STORM.len()..].parse::<usize>()?.is_multiple_of(2);
        let transitions = match (what, stays_ours) {
            (STATUS, false) => 2,
            (STATUS | "ServiceNotFound", true) | ("Live" | "PartlyLive", _) => 1,
            _ => 0,
        };
        ensure!(writes <= transitions, "{writes} times {what} of {name} for {transitions} transitions");
    }
    let codes: Vec<_> = others.iter().map(|entry| entry.code).collect();
    eprintln!("{} writes for {} transitions; other responses: {codes:?}", done.len(), 3 * count);
    ensure!(
        others.len() <= kills * UNDER_WAY,
        "more failed writes than the kills explain: {:#?}",
        &others[..UNDER_WAY]
    );
    Ok(())
}

/// Restarts both controllers at one write per second, and checks that they repeat no write.
fn restart_throttled(fixture: &mut AuditFixture) -> Result<()> {
    let (leader, before) = (fixture.leader()?, fixture.asked(STORM)?.count());
    for at in [1 - leader, leader] {
        fixture.replicas[at].end()?;
    }
    for replica in &mut fixture.replicas {
        replica.set_args(vec!["--status-rate=1".to_owned()]);
        replica.start_again()?;
    }
    // A new leader looks at Ingresses in the order of their namespaces and names, and this is the last.
    fixture.create(&ingresses("team"), &ingress("ultimate", "nginx", "still"))?;
    fixture.until_written("ultimate", "Live", 1)?;
    fixture.until_idle()?;
    let again: Vec<_> = fixture.asked(STORM)?.skip(before).collect();
    ensure!(again.is_empty(), "a restart repeated {again:#?}");
    Ok(())
}

/// Checks that a write backlog delays neither pushes, the fleet's status nor a small namespace.
fn pass_a_backlog(fixture: &mut AuditFixture) -> Result<()> {
    eprintln!("push lag without a backlog: {}", push_lag(fixture, 1..51)?);
    let (began, before) = (Instant::now(), fixture.asked(STORM)?.count());
    fixture.patch(FLEET, &json!({ "spec": { "addresses": ["edge.example.com"] } }))?;
    fixture.until_field(FLEET, "/status/observedGeneration", 2)?;
    eprintln!("the status of the fleet came after {:.1?}", began.elapsed());
    fixture.until_written("app-0", STATUS, 2)?;
    let lag = push_lag(fixture, 51..101)?;
    let (waiting, written) = (fixture.metric("status_queue_depth")?, fixture.asked(STORM)?.count() - before);
    eprintln!("push lag with {waiting} writes waiting: {lag}");
    ensure!(waiting >= 20.0, "something waited for the backlog: only {waiting} writes are left");
    // The rate rises from one write per second to 20.
    ensure!(written as u64 <= 20 * (began.elapsed().as_secs() + 2), "{written} writes in {:?}", began.elapsed());
    Ok(())
}

mod nightly {
    /// A starved API server makes the leader miss Lease renewals. Each miss cancels the writes in flight, as a kill does.
    mod serial {
        #[test]
        fn each_transition_is_written_once_across_failovers() -> anyhow::Result<()> {
            super::super::run()
        }
    }
}

fn run() -> Result<()> {
    let Some(mut fixture) = AuditFixture::start("a storm of statuses", scaled(100, 1_000))? else { return Ok(()) };
    let count = 2 * scaled(100, 5_000);
    let kills = [scaled(1, 2), scaled(0, 2), scaled(0, 1)];
    for number in 0..NAMESPACES {
        fixture.create("/api/v1/namespaces", &json!({ "metadata": { "name": format!("{STORM}{number}") } }))?;
        let service = json!({ "metadata": { "name": "web" }, "spec": { "ports": [{ "port": 80 }] } });
        fixture.create(&format!("/api/v1/namespaces/{STORM}{number}/services"), &service)?;
        // Without an endpoint, a long run would add a `NoEndpoints` Event to each Ingress.
        let slice = json!({
            "metadata": { "name": "web", "labels": { "kubernetes.io/service-name": "web" } },
            "addressType": "IPv4",
            "endpoints": [{ "addresses": ["198.51.100.1"] }],
            "ports": [{ "port": 80 }],
        });
        fixture.create(&format!("/apis/discovery.k8s.io/v1/namespaces/{STORM}{number}/endpointslices"), &slice)?;
    }
    // Service events are ordered, so the leader has seen them all once this is live.
    fixture.create(&ingresses(&format!("{STORM}{}", NAMESPACES - 1)), &ingress("first", "nginx", "web"))?;
    fixture.until_written("first", "Live", 1)?;

    wave(&mut fixture, count, kills[0], &Method::POST, |_, name| ingress(name, "nginx", "web"))?;
    fixture.until_written(STORM, STATUS, count)?;
    until_stored(&mut fixture, count, "Live")?;
    for what in [STATUS, "Live"] {
        eprintln!("from creation to {what}, failovers included: {}", status_lag(&mut fixture, what)?);
    }
    wave(&mut fixture, count, kills[1], &Method::PATCH, changed)?;
    fixture.until_written(STORM, STATUS, count + count / 2)?;
    until_stored(&mut fixture, count / 2, "ServiceNotFound")?;
    restart_throttled(&mut fixture)?;
    count_writes(&mut fixture, count, kills[0] + kills[1])?;
    pass_a_backlog(&mut fixture)?;

    wave(&mut fixture, count, kills[2], &Method::DELETE, |_, _| json!({}))?;
    let before = fixture.asked(STORM)?.count();
    fixture
        .until("the backlog is dropped with its objects", |fixture| Ok(fixture.metric("status_queue_depth")? < 10.0))?;
    let late = fixture.asked(STORM)?.count() - before;
    ensure!(late <= UNDER_WAY, "{late} writes about objects that are gone");
    Ok(())
}
