//! These tests run the chart's alerts through half an hour of ordinary work, and the status page at full size.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cluster::release::{NAMESPACE, Release, charts};
use e2e::http_client::get;
use e2e::outage::Installation;
use e2e::process::program;
use e2e::swarm::Swarm;
use e2e::swarm::controller::Supervisor;
use e2e::swarm::manifest_set::ManifestSet;
use serde_json::{Value, json};
use testkit::until;

use crate::browser::Browser;
use crate::monitoring::has;
use crate::monitoring::prometheus::{DIR, Prometheus};

/// Writes the running pods as targets, with the labels of the chart's monitors.
fn discover(release: &Release, file: &Path) -> Result<()> {
    let pods: Value = serde_json::from_str(&release.kubectl(&["get", "pods", "--output=json"])?)?;
    let target = |pod: &Value| {
        let mut labels = json!({ "namespace": NAMESPACE[1], "pod": pod["metadata"]["name"] });
        let is_proxy = pod["metadata"]["labels"]["app.kubernetes.io/component"] == "proxy";
        if is_proxy {
            labels["fleet"] = "scalws-system/default".into();
        }
        let address = format!("{}:{}", pod["status"]["podIP"].as_str()?, if is_proxy { 9446 } else { 9445 });
        Some(json!({ "targets": [address], "labels": labels }))
    };
    let targets: Vec<_> = pods["items"].as_array().context("no pods")?.iter().filter_map(target).collect();
    fs::write(file.with_extension("new"), json!(targets).to_string())?;
    Ok(fs::rename(file.with_extension("new"), file)?)
}

/// Rolls and scales the application and the proxies, fails over, and upgrades the release with new settings.
fn work(installation: &Installation, prometheus: &Prometheus, round: u32) -> Result<()> {
    let release = &installation.release;
    let application = |line: &str| {
        release.plane.kubectl(&line.split(' ').chain(["deployment/web", "--namespace=team"]).collect::<Vec<_>>())?;
        release.plane.kubectl(&["rollout", "status", "deployment/web", "--namespace=team", "--timeout=300s"])
    };

    // A rate needs two scrapes of the same leader. On a fast machine, a round would replace it sooner.
    until(Duration::from_mins(10), "Prometheus sees the changes of the leader", || {
        for line in ["rollout restart", "scale --replicas=6", "scale --replicas=3"] {
            application(line)?;
            installation.new_ingress(&[])?;
        }
        let leader = installation.leader()?.pod.name;
        let changes = format!(r#"increase(scalws_controller_fleet_changes_total{{pod="{leader}"}}[5m]) > 0"#);
        Ok(!prometheus.query(&changes)?.is_empty())
    })?;

    release.kubectl(&["delete", "pod", &installation.leader()?.pod.name])?;
    let replicas = 3 - round % 2;
    let values = format!(
        "--set=fleet.replicas={replicas},controller.podAnnotations.round=r{round},fleet.podAnnotations.round=r{round},\
         fleet.settings.blockedUserAgents={{bot{round}}}"
    );
    release.plane.helm(&[&["upgrade", "scalws", &charts("scalws"), "--reuse-values", &values], NAMESPACE].concat())?;
    release.is_rolled_out()
}

#[test]
fn half_an_hour_of_ordinary_work_fires_no_alert() -> Result<()> {
    let what = "the alerts during ordinary work";
    if !has("prometheus", what) {
        return Ok(());
    }
    let Some(installation) = Installation::start(what)? else { return Ok(()) };
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("targets.json");
    let release = &installation.release;
    discover(release, &file)?;
    let runtime = tokio::runtime::Runtime::new()?;
    let jobs = json!([{ "job_name": "scalws", "file_sd_configs": [{ "files": [file] }] }]);
    let rules = fs::read_to_string(format!("{DIR}/alerts.yaml"))?;
    let prometheus = Prometheus::scraping(runtime.handle(), "15s", &jobs, &rules, 5)?;
    let traffic = installation.traffic("web", [installation.service])?;
    let began = Instant::now();
    let is_over = AtomicBool::new(false);
    let rounds = std::thread::scope(|scope| {
        scope.spawn(|| {
            let watch = ["wait", "pods", "--all", "--for=delete", "--timeout=3s"];
            while !is_over.load(Ordering::Relaxed) {
                // Either fails while pods come and go. The wait times out, which paces this loop.
                let _results = (discover(release, &file), release.kubectl(&watch));
            }
        });
        let mut rounds = (0..).take_while(|_| began.elapsed() < Duration::from_mins(30));
        let worked = rounds.try_fold(0, |_, round| work(&installation, &prometheus, round).map(|()| round + 1));
        is_over.store(true, Ordering::Relaxed);
        worked
    })?;
    eprintln!("{rounds} rounds: {}", traffic.stop()?);
    let changes = "sum by (result) (increase(scalws_controller_fleet_changes_total[1h]))";
    eprintln!("{:?}", prometheus.query(changes)?);
    for evidence in [format!("{changes} > 20"), "fleet:scalws_successful_requests:median30m > 1".to_owned()] {
        until(Duration::from_mins(1), &evidence, || Ok(!prometheus.query(&evidence)?.is_empty()))?;
    }
    let fired = prometheus.query(r#"max_over_time(ALERTS{alertstate="firing"}[2h])"#)?;
    ensure!(fired.is_empty(), "{fired:#?}");
    Ok(())
}

#[test]
fn the_page_works_with_1000_proxies_and_20000_routes() -> Result<()> {
    const ROUTES: usize = 20_000;
    if !has("chromium", "the status page at full size") {
        return Ok(());
    }
    let dir = tempfile::tempdir()?;
    let manifests = ManifestSet::write(&dir.path().join("manifests"), 1, false)?;
    let supervisor = Supervisor::new(&dir.path().join("log"))?;
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let mut command = Command::new(program("scalws-controller")?);
    command.arg("--supervised").arg("--manifests").arg(manifests.dir()).arg("--state").arg(dir.path());
    command.arg("--socket").arg(dir.path().join("c.sock")).args(supervisor.enrollment.controller_args());
    command.args(["--status-page", &format!("--status-listen={address}")]);
    let _controller = supervisor.start_command(command, None)?;
    let mut swarm = Swarm::new(None)?.with_decoding_agents(1);
    swarm.grow(&supervisor, 1_000)?;
    swarm.settled(1, 1, Duration::from_mins(10))?;
    let mut browser = Browser::open(&format!("http://{address}/"))?;
    eprintln!("1000 proxies: shown after {:.1?}", browser.shows("#view", "1000 of 1000 current")?);

    // The page has most to show when no proxy is current. It also saves sending the routes 1,000 times.
    drop(swarm);
    let manifests = ManifestSet::write(manifests.dir(), ROUTES, false)?;
    let runtime = tokio::runtime::Runtime::new()?;
    until(Duration::from_mins(10), "all routes are translated", || {
        let metrics = runtime.block_on(get(address.port(), "localhost", "/metrics"))?;
        Ok(String::from_utf8_lossy(&metrics.body).contains(&format!("routes{{fleet=\"scalws/default\"}} {ROUTES}")))
    })?;
    let host = manifests.host(ROUTES - 1);
    for (name, fragment, text) in [
        ("overview", "#/".to_owned(), "0 of 1000 current"),
        ("routes", "#*".to_owned(), "Ready endpoints"),
        ("host", format!("#*{host}"), &*host),
    ] {
        browser.value(&format!("location.hash = '{fragment}'"))?;
        eprintln!("{name}: shown after {:.1?}", browser.shows("#view", text)?);
        if let Some(dir) = std::env::var_os("SCREENSHOTS") {
            browser.emulate(1040, "light")?;
            browser.screenshot(&Path::new(&dir).join(format!("full-size-{name}.png")))?;
        }
    }
    ensure!(browser.faults.is_empty(), "{:#?}", browser.faults);
    Ok(())
}
