//! Every metric that a program declares is there, and leaves 0 when what it tells of happens.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use controller::telemetry::timeline::{Lane, Stage};
use e2e::machine::descriptors::allow_more;
use e2e::process::below;
use e2e::replicas::HTTP;
use e2e::replicas::world::{NAMESPACE, STILL};
use e2e::shop::{ingress, ingress_tls, tls_secret};
use proto::v1::agent_message::Message as Up;
use proto::v1::{Hello, MembersResync, Resync, Version};
use rustix::process::{Pid, Signal, kill_process};
use scalwsctl::up::echo::endpoints::Endpoint;
use scalwsctl::up::echo::server::{self, Owner};
use testkit::until;

use crate::telemetry::scene::{ENDPOINT, LIMIT, PLAYED, Scene};
use crate::telemetry::{page, played};

/// What has to be there and is not moved here, and why.
const STAY: [(&str, &str); 3] = [
    ("scalws_controller_ca_expiration_timestamp_seconds", "it needs the authority in a Secret; enrollment.rs reads it"),
    (
        "scalwsd_access_log_lines_dropped",
        "this proxy has no access log, and losing a line takes over 8,192 unread ones",
    ),
    ("scalwsd_spans_dropped", "it needs a ProxyFleet with a collector; the tests of scalwsd move it"),
];

#[test]
fn every_metric_is_there_and_moves() -> Result<()> {
    let Some(mut scene) = Scene::start("every metric moves")? else { return Ok(()) };
    one_change_in_each_lane(&scene)?;
    an_agent_stands_still(&scene)?;
    requests(&scene)?;
    refusals(&scene)?;
    bad_connections(&scene)?;
    a_crowd(&scene)?;
    troubles_of_the_controller(&mut scene)?;

    let (moved, labels) = (scene.moved.borrow(), scene.labels.borrow());
    let declared = page::declared()?.concat();
    let mut faults = Vec::new();
    for row in &declared {
        let name = &row.name;
        if labels.get(name) != Some(&row.labels) {
            faults.push(format!("{name} is declared with {:?} and was seen with {:?}", row.labels, labels.get(name)));
        }
        let has_moved = ["", "_total", "_sum"].iter().any(|end| moved.contains(&format!("{name}{end}")));
        match (has_moved, STAY.iter().find(|(stays, _)| stays == name)) {
            (false, None) => faults.push(format!("{name} never left 0: make happen here what it tells of")),
            (true, Some((_, why))) => faults.push(format!("{name} moved, and is excepted because {why}")),
            _ => {}
        }
    }
    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    eprintln!("{} metrics are there, {} moved", declared.len(), declared.len() - STAY.len());
    Ok(())
}

fn one_change_in_each_lane(scene: &Scene) -> Result<()> {
    scene.is("scalws_controller_pushes_total lane=configuration mode=full", 1)?;
    scene.is("scalws_controller_push_stage_seconds_count", 0).context("the first list is no change")?;
    scene.is("scalws_controller_member_sets", 11)?;
    // An edit in the second of the creation would not move the time in `managedFields`.
    let created = UNIX_EPOCH.elapsed()?.as_secs();
    until(LIMIT, "the next second", || Ok(UNIX_EPOCH.elapsed()?.as_secs() > created))?;
    for lane in Lane::ALL {
        match lane {
            Lane::Configuration => scene.run(scene.world.change_path(0, 1))?,
            Lane::Members => scene.run(scene.world.move_endpoint(0, 1))?,
        }
        let of = |name: &str| format!("scalws_controller_{name} fleet=scalws/default lane={}", lane.as_str());
        scene.is(&of("push_lag_seconds_count"), 1)?;
        scene.is(&of("pushes_total mode=delta"), 1)?;
        let mut stages = Vec::new();
        for stage in Stage::ALL.into_iter().filter(|stage| stage.is_of(lane)).map(Stage::as_str) {
            scene.is(&of(&format!("push_stage_seconds_count stage={stage}")), 1)?;
            stages.push((stage, scene.sum(&of(&format!("push_stage_seconds_sum stage={stage}")))?.context("no sum")?));
        }
        let lag = scene.sum(&of("push_lag_seconds_sum"))?.context("no sum")?;
        let after_seen: f64 = stages.iter().skip(1).map(|(_, seconds)| seconds).sum();
        ensure!((after_seen - lag).abs() < 1e-7, "{stages:?} do not add up to {lag}");
        eprintln!("{lane:?}: {lag} s, {stages:?}");
    }
    Ok(())
}

fn an_agent_stands_still(scene: &Scene) -> Result<()> {
    let agent = Pid::from_raw(scene.proxy.process("scalws-agent")?.pid).context("no process")?;
    kill_process(agent, Signal::STOP)?;
    scene.run(scene.world.change_path(1, 1))?;
    scene.becomes("scalws_controller_oldest_unacknowledged_seconds lane=configuration", |age| age > Some(1.1))?;
    scene.is("scalws_controller_agent_stuck agent=agent-0", 1)?;
    scene.is("scalws_controller_queue_depth queue=push", 1)?;
    kill_process(agent, Signal::CONT)?;
    scene.becomes("scalws_controller_push_lag_seconds_sum", |lag| lag > Some(1.1))?;
    scene.becomes("scalws_controller_agent_stuck", |named| named.is_none())?;
    scene.is("scalws_controller_queue_depth", 0)
}

/// A Service with a member at each of these ports, and an Ingress to it for `NAME.example.com`.
fn route(name: &str, ports: &[u16]) -> String {
    let mut text = format!(
        "apiVersion: v1\nkind: Service\nmetadata: {{name: {name}, namespace: {NAMESPACE}}}\nspec: {{ports: [{{name: http, port: 80}}]}}\n---\n"
    );
    for port in ports {
        text += &format!(
            "apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\naddressType: IPv4\n\
             metadata: {{name: {name}-{port}, namespace: {NAMESPACE}, labels: {{kubernetes.io/service-name: {name}}}}}\n\
             ports: [{{name: http, port: {port}}}]\nendpoints: [{{addresses: [{ENDPOINT}]}}]\n---\n"
        );
    }
    text + &ingress(NAMESPACE, name, &format!("{name}.example.com"), name, 80)
}

fn send(port: u16, text: &str) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.write_all(text.as_bytes())?;
    Ok(stream)
}

fn requests(scene: &Scene) -> Result<()> {
    let echo = Owner::new(Endpoint { service: "team/still".to_owned(), pod: "still".to_owned() });
    let _echo = scene.run(server::open(format!("{ENDPOINT}:8080").parse()?, echo))?;
    let _posted = send(HTTP, &format!("POST / HTTP/1.1\r\nhost: {STILL}\r\ncontent-length: 5\r\n\r\nhello"))?;
    scene.is("scalwsd_requests_total code=2xx", 1)?;
    let upgrade = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==";
    let tunnel = send(HTTP, &format!("GET / HTTP/1.1\r\nhost: {STILL}\r\n{upgrade}\r\n\r\n"))?;
    scene.is("scalwsd_tunnels_active", 1)?;
    drop(tunnel);
    scene.is("scalwsd_tunnels_active", 0)?;

    let member = TcpListener::bind((ENDPOINT, 8081))?;
    let list = "metadata: {annotations: {nginx.ingress.kubernetes.io/allowlist-source-range: 192.0.2.0/24}, ";
    let listed = ingress(NAMESPACE, "listed", "listed.example.com", "still", 80).replace("metadata: {", list);
    scene.apply(&format!("{listed}\n---\n{}\n---\n{}", route("cut", &[8081]), route("closed", &[1, 2])))?;
    // One is the API server's own.
    scene.is("scalws_controller_objects kind=EndpointSlice", 15)?;
    scene.is("scalws_controller_member_sets", 13)?;
    scene.settled(1)?;
    let _denied = send(HTTP, "GET / HTTP/1.1\r\nhost: listed.example.com\r\n\r\n")?;
    scene.is("scalwsd_requests_denied_total reason=address", 1)?;
    let _failed = send(HTTP, "GET / HTTP/1.1\r\nhost: closed.example.com\r\n\r\n")?;
    scene.is("scalwsd_requests_total code=5xx", 1)?;
    scene.is("scalwsd_requests_active", 0)?;
    let _cut = send(HTTP, "GET / HTTP/1.1\r\nhost: cut.example.com\r\n\r\n")?;
    scene.is("scalwsd_requests_active", 1)?;
    let (mut asked, _) = member.accept()?;
    ensure!(asked.read(&mut [0; 4096])? > 0, "no request came");
    asked.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nless")?;
    drop(asked);
    scene.rises("scalwsd_upstream_responses_aborted_total")
}

fn refusals(scene: &Scene) -> Result<()> {
    let (keys, aside) = (scene.proxy.volume().join("keys"), scene.proxy.volume().join("aside"));
    fs::rename(&keys, &aside)?;
    let (_, secret) = tls_secret(NAMESPACE, "tls", "tls.example.com")?;
    scene.apply(&format!("{secret}\n---\n{}", ingress_tls(NAMESPACE, "tls", "tls.example.com", "still", 80, "tls")))?;
    scene.rises("scalws_controller_refusals_total code=volume")?;
    scene.is("scalws_controller_agents state=refused", 1)?;
    scene.is("scalws_controller_tls_certificates state=valid", 1)?;
    scene.rises("scalws_controller_tls_certificate_expiration_timestamp_seconds secret=team/tls")?;
    fs::rename(&aside, &keys)?;

    let lost = ingress(NAMESPACE, "lost", "lost.example.com", "no-such-service", 80);
    scene.apply(&format!("{lost}\n---\n{}", route("scalws-test-refuse", &[1])))?;
    scene.is("scalws_controller_agents state=not_live", 1)?;
    scene.is("scalws_agent_not_live_resources", 1)
}

fn bad_connections(scene: &Scene) -> Result<()> {
    let _ambiguous = send(HTTP, "GET / HTTP/1.1\r\nhost: one\r\nhost: another\r\n\r\n")?;
    scene.is("scalwsd_requests_rejected_total", 1)?;
    let _plain = send(8443, "GET / HTTP/1.1\r\n\r\n")?;
    scene.is("scalwsd_handshakes_failed_total", 1)?;
    let proxy = below(scene.proxy.process("scalwsd")?.pid).pop().context("scalwsd has no worker")?;
    allow_more(&proxy, Some(0))?;
    let _waiting = (0..16).map(|_| send(HTTP, "")).collect::<Result<Vec<_>>>()?;
    until(LIMIT, "the proxy is out of descriptors", || Ok(scene.proxy.said().contains("cannot be accepted")))?;
    allow_more(&proxy, None)?;
    scene.rises("scalwsd_accept_pauses_total")
}

/// More agents than there are places come at once, with what nobody remembers.
fn a_crowd(scene: &Scene) -> Result<()> {
    let runs = Hello {
        applied: Some(Version { epoch: 0, generation: 1 }),
        applied_root: vec![7; 32].into(),
        ..Hello::default()
    };
    let crowd = (1..=PLAYED).map(|number| scene.run(played::greet(&scene.ground, number, runs.clone())));
    let crowd = crowd.collect::<Result<Vec<_>>>()?;
    scene.rises("scalws_controller_admission_refusals_total")?;
    scene.rises("scalws_controller_queue_depth queue=admission")?;
    scene.run(played::say(&crowd[0], Up::Resync(Resync::default())))?;
    scene.rises("scalws_controller_resyncs_total lane=configuration")?;
    scene.run(played::say(&crowd[0], Up::MembersResync(MembersResync { set_name: "any".to_owned() })))?;
    scene.rises("scalws_controller_resyncs_total lane=members")?;
    scene.is("scalws_controller_agent_stuck", 20)?;
    drop(crowd);
    scene.rises("scalws_controller_disconnects_total reason=gone")
}

fn troubles_of_the_controller(scene: &mut Scene) -> Result<()> {
    scene.rises("scalws_controller_watch_restarts_total")?;
    scene.rises("scalws_controller_status_lag_seconds_count")?;
    scene.controller.kill()?;
    let statuses = scene.file("state/status/objects.json");
    fs::remove_file(&statuses)?;
    fs::create_dir(&statuses)?;
    scene.ground.plane.kubectl(&["delete", "ingresses", "--all", "--wait=false", "--namespace", NAMESPACE])?;
    scene.controller.start_again()?;
    scene.is("scalws_controller_updates_paused", 1)?;
    scene.rises("scalws_controller_state_write_failures_total")?;
    ensure!(scene.sum("scalws_controller_agents")?.is_none(), "a controller that does not lead counts agents");
    Ok(())
}
