//! A controller with only the documented RBAC rules must survive revoked permissions, token rotation, API outages and
//! CRD changes.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{API_RELAY, API_SERVER, CONTROLLER_RBAC, Component, ControlPlane, DISCOVERY_TIMEOUT, Pod, Settings};
use e2e::replicas::relay::{Relay, RelayMode};
use fake_apiserver::changes::{NAMESPACE, SAMPLES};
use tokio::runtime::Runtime;

/// The timeout for operations that should be immediate, with a margin for slow machines.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Watch retries back off for at most 10 s; the rest is margin.
const TRIED_AGAIN: Duration = Duration::from_secs(25);
/// An unreachable server is retried every 2 to 4 s, and can reject requests just after it starts.
const BACK: Duration = Duration::from_secs(15);
/// The interval at which the client rereads its token file.
const TOKEN_IS_READ: Duration = Duration::from_secs(60);
/// How long the API server may accept a token after its Secret is deleted. It caches reviews for 10 s, and its own
/// Secret watch may be backing off after the restart.
const TOKEN_ENDS: Duration = Duration::from_secs(120);
/// An empty list of a small kind is accepted after two lists 10 s apart; the rest is margin.
const SHOWN_TWICE: Duration = Duration::from_secs(25);
/// The duration of the API outage.
const AWAY: Duration = Duration::from_secs(30);

struct Fixture {
    pod: Pod,
    relay: Relay,
    plane: ControlPlane,
    began: Instant,
    /// Dropped last, after the tasks' owners.
    _runtime: Runtime,
}

impl Fixture {
    fn log_step(&self, what: &str) {
        eprintln!("{:5.1} s  {what}", self.began.elapsed().as_secs_f64());
    }

    fn until_known(&self, limit: Duration, name: &str, known: bool) -> Result<Duration> {
        let what = format!("{name} is {}", if known { "known" } else { "gone" });
        self.pod.until(limit, &what, || Ok(self.pod.objects()?.contains(name) == known))
    }

    /// Applies a sample object and returns its `Kind/namespace/name`.
    fn put(&self, kind: &str, name: &str) -> Result<String> {
        let sample = SAMPLES.iter().find(|sample| sample.kind == kind).context("a watched kind")?;
        self.plane.apply(&sample.object(name, 1).to_string())?;
        Ok(format!("{kind}/{}/{name}", sample.namespace()))
    }

    /// Closes the controller's current API connections.
    fn cut(&self) {
        self.relay.set(RelayMode::Cut);
        self.relay.set(RelayMode::Open);
    }
}

/// Returns a token bound to a new Secret. Tokens last at least ten minutes, so deleting the Secret stands in for
/// expiry.
fn token(plane: &ControlPlane, secret: &str) -> Result<String> {
    plane.kubectl(&["create", "secret", "generic", secret, "--namespace", "scalws"])?;
    let bound = ["--bound-object-kind", "Secret", "--bound-object-name", secret, "--duration", "10m"];
    plane.token("scalws", "scalws-controller", &bound)
}

/// Returns the fixture and the controller's token.
fn start(what: &str) -> Result<Option<(Fixture, String)>> {
    let Some(plane) = ControlPlane::start(what, &Settings::default())? else { return Ok(None) };
    let runtime = plane.enter()?;
    plane.apply(CONTROLLER_RBAC)?;
    plane.kubectl(&["create", "namespace", NAMESPACE])?;
    let token = token(&plane, "first")?;
    let relay = Relay::start(runtime.handle(), API_RELAY.parse()?, API_SERVER.parse()?)?;
    let pod = Pod::start(runtime.handle(), &plane, API_RELAY.parse()?, &token, &[])?;
    Ok(Some((Fixture { pod, relay, plane, began: Instant::now(), _runtime: runtime }, token)))
}

fn documented_rbac_suffices(fixture: &Fixture) -> Result<()> {
    let names = ["Ingress", "IngressClass", "Service", "EndpointSlice", "Secret", "ConfigMap", "Namespace"];
    let names = names.iter().map(|kind| fixture.put(kind, "first")).collect::<Result<Vec<_>>>()?;
    fixture.pod.until(TIMEOUT, "the controller is ready", || Ok(fixture.pod.is_healthy()))?;
    for name in names {
        fixture.until_known(TIMEOUT, &name, true)?;
    }
    fixture.pod.until(TIMEOUT, "it leads", || Ok(fixture.pod.metric("scalws_controller_leader", "")? == 1.0))?;
    ensure!(!fixture.pod.log().contains("watch failed; keeping the cached objects"), "{}", fixture.pod.log());
    fixture.log_step("ready and leading with the documented RBAC rules");
    Ok(())
}

/// While one kind is forbidden, the controller reports it, keeps watching the others, and recovers without a restart.
fn recovers_from_revoked_rbac(fixture: &Fixture) -> Result<()> {
    let fewer = CONTROLLER_RBAC.replace("services, secrets, configmaps", "services, configmaps");
    ensure!(fewer != CONTROLLER_RBAC, "the RBAC rule for Secrets was not found");
    fixture.plane.apply(&fewer)?;
    // RBAC applies only to new watches.
    fixture.cut();
    let message = "Secret is not watched; using cached objects: HTTP 403";
    fixture.pod.until(TIMEOUT, "/readyz reports the 403", || {
        let (status, text) = fixture.pod.readyz()?;
        ensure!(status == 200, "it has what it needs to serve, and is not ready: {text}");
        Ok(text.contains(message) && text.lines().count() == 2)
    })?;
    let metric = |name: &str, labels: &str| fixture.pod.metric(name, labels);
    fixture.pod.until(TIMEOUT, "the refusal is counted", || {
        Ok(metric("scalws_controller_watch_restarts_total", "kind=\"Secret\",reason=\"forbidden\"")? > 1.0)
    })?;
    ensure!(
        metric("scalws_controller_watches", "kind=\"Ingress\",state=\"watching\"")? == 1.0,
        "Ingresses are followed: {:?}",
        fixture.pod.readyz()
    );
    let log = fixture.pod.log();
    let named = ["watch failed; keeping the cached objects", "\"Secret\"", "HTTP 403"];
    let line = log.lines().find(|line| named.iter().all(|part| line.contains(part)));
    ensure!(line.is_some(), "the log does not name the kind and the reason\n{log}");
    let hidden = fixture.put("Secret", "hidden")?;
    let other = fixture.put("Ingress", "other")?;
    fixture.until_known(TIMEOUT, &other, true)?;
    let objects = fixture.pod.objects()?;
    ensure!(objects.contains("Secret/shop/first") && !objects.contains(&hidden), "what was known stays: {objects:?}");
    fixture.plane.apply(CONTROLLER_RBAC)?;
    let time = fixture.until_known(TRIED_AGAIN, &hidden, true)?;
    fixture.pod.until(TIMEOUT, "the controller is healthy again", || Ok(fixture.pod.is_healthy()))?;
    fixture.log_step(&format!("allowed again: known after {:.1} s", time.as_secs_f64()));
    Ok(())
}

/// CRDs installed after startup are watched, and deleting one removes its objects.
fn definitions_come_and_go(fixture: &Fixture, defined: Instant) -> Result<()> {
    let (gateway, route) = (fixture.put("Gateway", "late")?, fixture.put("HTTPRoute", "late")?);
    fixture.until_known(DISCOVERY_TIMEOUT, &gateway, true)?;
    fixture.until_known(DISCOVERY_TIMEOUT, &route, true)?;
    fixture.log_step(&format!("kinds defined {:.0} s ago are watched", defined.elapsed().as_secs_f64()));
    fixture.plane.kubectl(&["delete", "customresourcedefinition", "httproutes.gateway.networking.k8s.io"])?;
    fixture.until_known(TIMEOUT, &route, false)?;
    fixture.pod.until(TIMEOUT, "the kind is reported as absent", || {
        let absent = "kind=\"HTTPRoute\",state=\"absent\"";
        Ok(fixture.pod.metric("scalws_controller_watches", absent)? == 1.0)
    })?;
    let log = fixture.pod.log();
    let absent = |line: &str| line.contains("does not serve this kind") && line.contains("\"HTTPRoute\"");
    ensure!(
        log.lines().filter(|line| absent(line)).count() >= 2,
        "expected a log line before and after the CRD existed\n{log}"
    );
    // Other watches can fail briefly while the API server rebuilds its handlers.
    fixture.pod.until(TIMEOUT, "the other kinds are watched", || Ok(fixture.pod.is_healthy()))?;
    ensure!(fixture.pod.objects()?.contains(&gateway), "deleting a CRD removed an object of another kind");
    fixture.log_step("deleting a CRD removed its objects");
    Ok(())
}

/// The cluster state stays active during an outage. Afterwards the controller must relist, and it removes the only
/// Gateway, whose deletion it missed, once two lists agree.
fn api_server_goes_away_and_comes_back(fixture: &Fixture) -> Result<()> {
    let before = fixture.pod.objects()?;
    fixture.relay.set(RelayMode::Cut);
    fixture.plane.kubectl(&["delete", "gateway", "late", "--namespace", NAMESPACE])?;
    fixture.plane.compact()?;
    fixture.plane.stop(Component::ApiServer)?;
    fixture.relay.set(RelayMode::Open);
    let gone = Instant::now();
    let waiting = || fixture.pod.metric("scalws_controller_watches", "state=\"waiting\"");
    fixture.pod.until(TIMEOUT, "/readyz reports the failed watches", || {
        let (status, text) = fixture.pod.readyz()?;
        ensure!(status == 200, "it is not ready without an API server: {text}");
        Ok(text.contains("Ingress is not watched; using cached objects: ") && waiting()? >= 8.0)
    })?;
    // sleep: the duration of the outage.
    std::thread::sleep(AWAY.saturating_sub(gone.elapsed()));
    ensure!(fixture.pod.objects()? == before, "the cluster state changed during the outage");
    let silence = fixture.pod.metric("scalws_controller_watch_silence_seconds", "kind=\"Ingress\"")?;
    let lines = fixture.pod.log().lines().filter(|line| line.contains("\"ERROR\"")).count();
    ensure!(lines == 0, "{lines} unexpected error lines\n{}", fixture.pod.log());
    ensure!(silence >= AWAY.as_secs_f64() / 2.0, "silent for {silence} s");
    fixture.plane.start_again(Component::ApiServer)?;
    fixture.plane.wait_ready()?;
    let meanwhile = fixture.put("ConfigMap", "meanwhile")?;
    let time = fixture.pod.until(BACK, "all watches recover", || {
        Ok(fixture.pod.readyz().is_ok_and(|(status, text)| status == 200 && !text.contains("is not watched")))
    })?;
    fixture.until_known(BACK, &meanwhile, true)?;
    fixture.log_step(&format!(
        "down for {:.0} s; all watches recovered after {:.1} s",
        AWAY.as_secs_f64(),
        time.as_secs_f64()
    ));
    let time = fixture.until_known(SHOWN_TWICE, &format!("Gateway/{NAMESPACE}/late"), false)?;
    fixture.pod.until(TIMEOUT, "the controller is healthy again", || Ok(fixture.pod.is_healthy()))?;
    fixture.log_step(&format!("the missed Gateway deletion was applied {:.1} s later", time.as_secs_f64()));
    let after: Vec<_> = before.difference(&fixture.pod.objects()?).cloned().collect();
    ensure!(after == [format!("Gateway/{NAMESPACE}/late")], "nothing else went: {after:?}");
    Ok(())
}

fn uses_the_rotated_token(fixture: &Fixture, replaced: Instant, first: &str) -> Result<()> {
    let wait = TOKEN_IS_READ.saturating_sub(replaced.elapsed());
    fixture.log_step(&format!("waiting for {:.0} s more until the file was read again", wait.as_secs_f64()));
    // sleep: the client gives no signal when it rereads the file.
    std::thread::sleep(wait);
    fixture.plane.kubectl(&["delete", "secret", "first", "--namespace", "scalws"])?;
    let token = format!("--token={first}");
    let anonymous = ["--kubeconfig=/dev/null", "--server=https://127.0.0.1:6443", "--insecure-skip-tls-verify", &token];
    let mut last = String::new();
    let refused = fixture.pod.until(TOKEN_ENDS, "the first token is refused", || {
        let asked = fixture.plane.kubectl(&[&anonymous[..], &["get", "ingresses", "--all-namespaces"]].concat());
        last = asked.unwrap_or_else(|error| format!("{error:#}"));
        // kubectl's message depends on its discovery cache.
        Ok(["Unauthorized", "asked for the client to provide credentials"].iter().any(|word| last.contains(word)))
    });
    let time = refused.with_context(|| format!("the last response was {last:?}"))?;
    fixture.log_step(&format!("the first token is refused after {:.1} s", time.as_secs_f64()));
    fixture.cut();
    let after = fixture.put("Service", "after")?;
    fixture.until_known(TIMEOUT, &after, true)?;
    fixture.pod.until(TIMEOUT, "all kinds are watched", || Ok(fixture.pod.is_healthy()))?;
    ensure!(!fixture.pod.log().contains("HTTP 401"), "{}", fixture.pod.log());
    fixture.log_step("the first token is refused, and the controller has the second");
    Ok(())
}

#[test]
fn a_controller_survives_rbac_changes_token_rotation_and_api_outages() -> Result<()> {
    let what = "a controller in a pod of a real cluster";
    let Some((mut fixture, first)) = start(what)? else { return Ok(()) };
    documented_rbac_suffices(&fixture)?;
    let second = token(&fixture.plane, "second")?;
    fixture.pod.set_token(&second)?;
    let replaced = Instant::now();
    fixture.plane.define_sample_kinds()?;
    let defined = Instant::now();
    recovers_from_revoked_rbac(&fixture)?;
    definitions_come_and_go(&fixture, defined)?;
    api_server_goes_away_and_comes_back(&fixture)?;
    uses_the_rotated_token(&fixture, replaced, &first)?;
    fixture.pod.ensure_running()
}
