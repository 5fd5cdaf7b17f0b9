//! Every registered metric must be exported, and become nonzero when its event occurs.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use controller::telemetry::timeline::{Lane, Stage};
use e2e::machine::descriptors::allow_more;
use e2e::process::children_of;
use e2e::replicas::HTTP;
use e2e::replicas::workload::{NAMESPACE, STILL};
use e2e::shop::{ingress, ingress_tls, tls_secret};
use proto::v1::agent_message::Message as Up;
use proto::v1::{Hello, MembersResync, Resync, Version};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::process::{Pid, Signal, kill_process};
use scalwsctl::up::echo::endpoints::Endpoint;
use scalwsctl::up::echo::server::{self, Owner};
use testkit::until;

use crate::telemetry::fixture::{ENDPOINT, FAKE_AGENTS, LIMIT, TelemetryFixture};
use crate::telemetry::{fake_agent, reference};

const ACME: &str = "it needs an ACME CA; the tests in acme/ have one";
const PROVISIONING: &str = "it needs a Gateway with its own fleet; gateway_api/provisioning checks it";
const WEBHOOK: &str = "it needs --webhook-listen; webhook.rs checks it";
const FALLBACK: &str = "it needs --service-fallback and kube-proxy; nightly/outage.rs checks it";
const OUTLIERS: &str = "it needs an endpoint that hangs for seconds; the tests of scalwsd move it";
const STORE: &str = "it needs a fleet-wide rate limit; clients/rate_limit_store.rs checks it";
const HTTP3: &str = "it needs HTTP/3; the tests of scalwsd move it";
const STREAMS: &str = "it needs a stream listener; the tests of scalwsd move it";

/// Metrics that stay zero in this test, with the reason.
const STAY: [(&str, &str); 29] = [
    ("scalws_controller_webhook_requests", WEBHOOK),
    ("scalws_controller_webhook_review_seconds", WEBHOOK),
    ("scalws_controller_acme_hosts", ACME),
    ("scalws_controller_acme_orders", ACME),
    ("scalws_controller_acme_failing_renewals", ACME),
    ("scalws_controller_namespace_failing_renewals", ACME),
    ("scalws_controller_provision_failed_gateways", PROVISIONING),
    ("scalws_controller_provision_writes", PROVISIONING),
    ("scalws_controller_ca_expiration_timestamp_seconds", "it needs a CA Secret; enrollment.rs checks it"),
    ("scalwsd_access_log_lines_dropped", "this proxy has no access log, and losing a line takes 8 MiB of unread ones"),
    ("scalwsd_spans_dropped", "it needs a traced route and a failing collector; the tests of scalwsd move it"),
    ("scalwsd_endpoints_stale_seconds", FALLBACK),
    ("scalwsd_service_fallbacks", FALLBACK),
    ("scalwsd_upstream_ejections", OUTLIERS),
    ("scalwsd_upstream_members_ejected", OUTLIERS),
    ("scalwsd_route_ejections", OUTLIERS),
    ("scalwsd_route_grpc_calls", "it needs a gRPC backend; the tests of scalwsd move it"),
    ("scalwsd_overload_refusals", "it needs an overloaded proxy; the tests of scalwsd move it"),
    ("scalwsd_upstream_retries_refused", "it needs over 10 retries to one backend; the tests of scalwsd move it"),
    ("scalwsd_connections_undrained", "it needs a proxy that shuts down; monitoring/outages.rs checks it"),
    ("scalwsd_quic_connections_active", HTTP3),
    ("scalwsd_quic_ports_unbound", HTTP3),
    ("scalwsd_rate_limit_store_checks", STORE),
    ("scalwsd_rate_limit_store_fallbacks", STORE),
    ("scalwsd_streams", STREAMS),
    ("scalwsd_streams_active", STREAMS),
    ("scalwsd_stream_bytes", STREAMS),
    ("scalwsd_udp_datagrams_dropped", STREAMS),
    ("scalwsd_udp_flows_evicted", STREAMS),
];

#[test]
fn every_metric_is_exported_and_changes() -> Result<()> {
    let Some(mut fixture) = TelemetryFixture::start("every metric moves")? else { return Ok(()) };
    one_change_in_each_lane(&fixture)?;
    stopped_agent(&fixture)?;
    requests(&fixture)?;
    refusals(&fixture)?;
    bad_connections(&fixture)?;
    reconnect_storm(&fixture)?;
    mistakes(&fixture)?;
    controller_failures(&mut fixture)?;

    let (moved, labels) = (fixture.moved.borrow(), fixture.labels.borrow());
    let declared = reference::declared()?.concat();
    let mut faults = Vec::new();
    for row in &declared {
        let name = &row.name;
        if labels.get(name) != Some(&row.labels) {
            faults.push(format!("{name} is declared with {:?} and was seen with {:?}", row.labels, labels.get(name)));
        }
        let has_moved = ["", "_total", "_sum"].iter().any(|end| moved.contains(&format!("{name}{end}")));
        match (has_moved, STAY.iter().find(|(stays, _)| stays == name)) {
            (false, None) => faults.push(format!("{name} stayed 0; trigger it in this test")),
            (true, Some((_, why))) => faults.push(format!("{name} moved, and is excepted because {why}")),
            _ => {}
        }
    }
    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    eprintln!("{} metrics are there, {} moved", declared.len(), declared.len() - STAY.len());
    Ok(())
}

fn one_change_in_each_lane(fixture: &TelemetryFixture) -> Result<()> {
    fixture.is("scalws_controller_pushes_total lane=configuration mode=full", 1)?;
    fixture.is("scalws_controller_push_stage_seconds_count", 0).context("the first list is no change")?;
    fixture.is("scalws_controller_member_sets", 11)?;
    // An edit in the second of the creation would not move the time in `managedFields`.
    let created = UNIX_EPOCH.elapsed()?.as_secs();
    until(LIMIT, "the next second", || Ok(UNIX_EPOCH.elapsed()?.as_secs() > created))?;
    for lane in Lane::ALL {
        match lane {
            Lane::Configuration => fixture.run(fixture.workload.change_path(0, 1))?,
            Lane::Members => fixture.run(fixture.workload.move_endpoint(0, 1))?,
        }
        let of = |name: &str| format!("scalws_controller_{name} fleet=scalws/default lane={}", lane.as_str());
        fixture.is(&of("push_lag_seconds_count"), 1)?;
        fixture.is(&of("pushes_total mode=delta"), 1)?;
        let mut stages = Vec::new();
        for stage in Stage::ALL.into_iter().filter(|stage| stage.is_of(lane)).map(Stage::as_str) {
            fixture.is(&of(&format!("push_stage_seconds_count stage={stage}")), 1)?;
            stages
                .push((stage, fixture.sum(&of(&format!("push_stage_seconds_sum stage={stage}")))?.context("no sum")?));
        }
        let lag = fixture.sum(&of("push_lag_seconds_sum"))?.context("no sum")?;
        let after_seen: f64 = stages.iter().skip(1).map(|(_, seconds)| seconds).sum();
        ensure!((after_seen - lag).abs() < 1e-7, "{stages:?} do not add up to {lag}");
        eprintln!("{lane:?}: {lag} s, {stages:?}");
    }
    Ok(())
}

fn stopped_agent(fixture: &TelemetryFixture) -> Result<()> {
    let agent = Pid::from_raw(fixture.proxy.process("scalws-agent")?.pid).context("no process")?;
    kill_process(agent, Signal::STOP)?;
    fixture.run(fixture.workload.change_path(1, 1))?;
    fixture.becomes("scalws_controller_oldest_unacknowledged_seconds lane=configuration", |age| age > Some(1.1))?;
    fixture.is("scalws_controller_agent_stuck agent=agent-0", 1)?;
    fixture.is("scalws_controller_queue_depth queue=push", 1)?;
    fixture.rises("scalws_controller_fleet_changes_total result=late")?;
    kill_process(agent, Signal::CONT)?;
    fixture.becomes("scalws_controller_push_lag_seconds_sum", |lag| lag > Some(1.1))?;
    fixture.becomes("scalws_controller_agent_stuck", |named| named.is_none())?;
    fixture.is("scalws_controller_queue_depth", 0)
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

fn requests(fixture: &TelemetryFixture) -> Result<()> {
    let echo = Owner::new(Endpoint { service: "team/still".to_owned(), pod: "still".to_owned() });
    let _echo = fixture.run(server::open(format!("{ENDPOINT}:8080").parse()?, echo))?;
    let _posted = send(HTTP, &format!("POST / HTTP/1.1\r\nhost: {STILL}\r\ncontent-length: 5\r\n\r\nhello"))?;
    fixture.is("scalwsd_requests_total code=2xx", 1)?;
    let upgrade = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==";
    let tunnel = send(HTTP, &format!("GET / HTTP/1.1\r\nhost: {STILL}\r\n{upgrade}\r\n\r\n"))?;
    fixture.is("scalwsd_tunnels_active", 1)?;
    drop(tunnel);
    fixture.is("scalwsd_tunnels_active", 0)?;

    let member = TcpListener::bind((ENDPOINT, 8081))?;
    let list = "metadata: {annotations: {nginx.ingress.kubernetes.io/allowlist-source-range: 192.0.2.0/24}, ";
    let listed = ingress(NAMESPACE, "listed", "listed.example.com", "still", 80).replace("metadata: {", list);
    fixture.apply(&format!("{listed}\n---\n{}\n---\n{}", route("cut", &[8081]), route("closed", &[1, 2])))?;
    // One is the API server's own.
    fixture.is("scalws_controller_objects kind=EndpointSlice", 15)?;
    fixture.is("scalws_controller_member_sets", 13)?;
    fixture.settled(1)?;
    let _denied = send(HTTP, "GET / HTTP/1.1\r\nhost: listed.example.com\r\n\r\n")?;
    fixture.is("scalwsd_local_responses_total reason=address", 1)?;
    let _failed = send(HTTP, "GET / HTTP/1.1\r\nhost: closed.example.com\r\n\r\n")?;
    fixture.is("scalwsd_requests_total code=5xx", 1)?;
    fixture.is("scalwsd_requests_active", 0)?;
    let _cut = send(HTTP, "GET / HTTP/1.1\r\nhost: cut.example.com\r\n\r\n")?;
    fixture.is("scalwsd_requests_active", 1)?;
    let (mut asked, _) = member.accept()?;
    ensure!(asked.read(&mut [0; 4096])? > 0, "no request arrived");
    asked.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nless")?;
    drop(asked);
    fixture.rises("scalwsd_upstream_responses_aborted_total")
}

fn refusals(fixture: &TelemetryFixture) -> Result<()> {
    let (keys, aside) = (fixture.proxy.volume().join("keys"), fixture.proxy.volume().join("aside"));
    // The agent would recreate a missing directory, so swap it with a file.
    let swap = || renameat_with(CWD, &keys, CWD, &aside, RenameFlags::EXCHANGE);
    fs::write(&aside, "")?;
    swap()?;
    let (_, secret) = tls_secret(NAMESPACE, "tls", "tls.example.com")?;
    fixture
        .apply(&format!("{secret}\n---\n{}", ingress_tls(NAMESPACE, "tls", "tls.example.com", "still", 80, "tls")))?;
    fixture.rises("scalws_controller_rejections_total code=volume")?;
    fixture.is("scalws_controller_agents state=refused", 1)?;
    fixture.is("scalws_controller_tls_certificates state=valid", 1)?;
    fixture.rises("scalws_controller_tls_certificate_expiration_timestamp_seconds secret=team/tls")?;
    swap()?;

    let typo = "metadata: {annotations: {nginx.ingress.kubernetes.io/allowlist-source-range: 10.0.0.0/33}, ";
    fixture.apply(&ingress(NAMESPACE, "typo", "typo.example.com", "still", 80).replace("metadata: {", typo))?;
    fixture.is("scalws_controller_object_refused object_kind=Ingress object_namespace=team object_name=typo", 1)?;

    let lost = ingress(NAMESPACE, "lost", "lost.example.com", "no-such-service", 80);
    fixture.apply(&format!("{lost}\n---\n{}", route("scalws-test-refuse", &[1])))?;
    fixture.is("scalws_controller_object_without_backend object_name=lost", 1)?;
    fixture.is("scalws_controller_agents state=not_live", 1)?;
    fixture.is("scalws_agent_not_live_resources", 1)
}

fn bad_connections(fixture: &TelemetryFixture) -> Result<()> {
    let _ambiguous = send(HTTP, "GET / HTTP/1.1\r\nhost: one\r\nhost: another\r\n\r\n")?;
    fixture.is("scalwsd_requests_rejected_total", 1)?;
    let _plain = send(8443, "GET / HTTP/1.1\r\n\r\n")?;
    fixture.is("scalwsd_handshakes_failed_total", 1)?;
    let proxy = children_of(fixture.proxy.process("scalwsd")?.pid).pop().context("scalwsd has no worker")?;
    allow_more(&proxy, Some(0))?;
    let _waiting = (0..16).map(|_| send(HTTP, "")).collect::<Result<Vec<_>>>()?;
    until(LIMIT, "the proxy is out of descriptors", || {
        Ok(fixture.proxy.logs().contains("failed to accept connections"))
    })?;
    allow_more(&proxy, None)?;
    fixture.rises("scalwsd_accept_pauses_total")
}

/// Connects more agents with unknown state than there are admission slots.
fn reconnect_storm(fixture: &TelemetryFixture) -> Result<()> {
    let runs = Hello {
        applied: Some(Version { epoch: 0, generation: 1 }),
        applied_root: vec![7; 32].into(),
        ..Hello::default()
    };
    // All enroll first, so that the last connects before the first has missed its heartbeats.
    let credentials = (1..=FAKE_AGENTS).map(|number| fixture.run(fake_agent::enroll(&fixture.environment, number)));
    let credentials = credentials.collect::<Result<Vec<_>>>()?;
    let agent_group = credentials.iter().map(|one| fixture.run(fake_agent::connect(one, runs.clone())));
    let agent_group = agent_group.collect::<Result<Vec<_>>>()?;
    fixture.rises("scalws_controller_admission_rejections_total")?;
    fixture.rises("scalws_controller_queue_depth queue=admission")?;
    fixture.run(fake_agent::send_message(&agent_group[0], Up::Resync(Resync::default())))?;
    fixture.rises("scalws_controller_resyncs_total lane=configuration")?;
    fixture.run(fake_agent::send_message(
        &agent_group[0],
        Up::MembersResync(MembersResync { set_name: "any".to_owned() }),
    ))?;
    fixture.rises("scalws_controller_resyncs_total lane=members")?;
    fixture.is("scalws_controller_agent_stuck", 20)?;
    drop(agent_group);
    fixture.rises("scalws_controller_disconnects_total reason=gone")
}

fn mistakes(fixture: &TelemetryFixture) -> Result<()> {
    let plane = &fixture.environment.plane;
    let fleet = "apiVersion: scalws.io/v1alpha1\nkind: ProxyFleet\nmetadata: {name: default, namespace: scalws}\n\
                 spec:\n  workload: {kind: Deployment, name: proxies}\n";
    plane.apply(fleet)?;
    fixture.rises("scalws_controller_last_change_timestamp_seconds kind=ProxyFleet")?;
    plane.apply(&format!("{fleet}  settings: {{globalAuth: {{url: 'http://sso.test/$unknown'}}}}\n"))?;
    fixture.is("scalws_controller_rollout_stalled reason=SettingInvalid", 1)?;
    plane.apply(&format!("{fleet}  settings: {{tenancy: {{budget: {{fleetBytes: 1024}}}}}}\n"))?;
    fixture.rises("scalws_controller_budget_used_ratio")?;
    plane.apply(&format!("{fleet}  settings: {{tenancy: {{hostReservationSeconds: 0}}}}\n"))?;
    takeover(fixture)?;
    plane.apply(fleet)?;
    fixture.is("scalws_controller_rollout_stalled", 0)?;

    plane.kubectl(&["delete", "ingressclass/nginx"])?;
    fixture.is("scalws_controller_deletions_unconfirmed", 1)?;
    plane.apply(
        "{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: nginx}, \
         spec: {controller: scalws.io/ingress-controller}}",
    )?;
    fixture.is("scalws_controller_deletions_unconfirmed", 0)
}

fn takeover(fixture: &TelemetryFixture) -> Result<()> {
    let plane = &fixture.environment.plane;
    plane.kubectl(&["create", "namespace", "waiting"])?;
    for namespace in [NAMESPACE, "waiting"] {
        plane.apply(&ingress(namespace, "contested", "contested.test", "web", 80))?;
    }
    fixture.rises("scalws_controller_findings reason=HostConflict")?;
    plane.kubectl(&["delete", "ingress/contested", "--namespace", NAMESPACE])?;
    fixture.rises("scalws_controller_host_takeover_timestamp_seconds")?;
    plane.kubectl(&["delete", "ingress/contested", "--namespace", "waiting"]).map(drop)
}

fn controller_failures(fixture: &mut TelemetryFixture) -> Result<()> {
    fixture.rises("scalws_controller_watch_restarts_total")?;
    fixture.rises("scalws_controller_status_lag_seconds_count")?;
    // Block the temporary file of the object counts, then change a count.
    let temporary = fixture.file("state/status/last.json.new");
    until(LIMIT, "no write is in progress", || Ok(fs::create_dir(&temporary).is_ok()))?;
    fixture.environment.plane.kubectl(&[
        "create",
        "service",
        "clusterip",
        "uncounted",
        "--tcp=80",
        "--namespace",
        NAMESPACE,
    ])?;
    fixture.rises("scalws_controller_state_write_failures_total")?;
    fixture.controller.kill()?;
    fixture.environment.plane.kubectl(&["delete", "ingresses", "--all", "--wait=false", "--namespace", NAMESPACE])?;
    // An initial sync is paused only if the counts are from another cluster.
    let counts = fixture.file("state/status/last.json");
    fs::write(&counts, fs::read_to_string(&counts)?.replace("\"cluster_id\":\"", "\"cluster_id\":\"another-"))?;
    fixture.controller.start_again()?;
    fixture.is("scalws_controller_updates_paused", 1)?;
    ensure!(fixture.sum("scalws_controller_agents")?.is_none(), "a controller that does not lead counts agents");
    Ok(())
}
