//! When `scalwsd` crashes under traffic, new connections must wait for its successor and be served.

use anyhow::{Context, Result, ensure};
use e2e::http_client::get;
use e2e::process::{Options, TIMEOUT, send};
use e2e::shop::{Shop, ingress};
use e2e::traffic::Report;
use e2e::traffic::crashes::{Crash, CrashWatcher};
use e2e::traffic::fixture::ShopFixture;
use http::StatusCode;
use rustix::process::Signal;
use testkit::{scaled, until};

/// Asserts that every failed request was in flight during a crash.
fn explained(report: &Report, crashes: &[Crash]) {
    let rest = report.unexplained(|failed| crashes.iter().any(|crash| crash.explains(failed)));
    assert!(rest.is_empty(), "requests failed outside a crash ({crashes:?}): {rest:#?}");
    let cut = |crash: &Crash| report.failed.iter().filter(|failed| crash.explains(failed)).count();
    let most = crashes.iter().map(cut).max().unwrap_or_default();
    let cut = report.failed.len();
    eprintln!("{report}; {} crashes aborted {cut} requests, at most {most} each", crashes.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_wait_for_a_killed_proxy_and_it_comes_back_without_the_controller() -> Result<()> {
    let options = Options { replicas: 1, ..Options::default() }.without_hang_restarts();
    let fixture = ShopFixture::start(Shop::copy()?, &options, |_, _| Vec::new())?;
    let crashes = CrashWatcher::watch(fixture.up.file().pid, "scalwsd", fixture.traffic.began());
    let mut killed = 0;
    for turn in 0..scaled(5, 100) {
        fixture.traffic.set_phase(&format!("kill -9 of scalwsd, {turn}"));
        let victim = fixture.up.kill("scalwsd", "/r0")?;
        killed += 1;
        // The connection waits in the backlog of the supervisor's listening socket.
        let service = get(fixture.up.file().http, "assets.example.com", "/").await?.echo("service");
        assert_eq!(service, "shop/assets");
        fixture.up.wait_restarted(&victim, "/r0")?;
        fixture.up.wait()?;
        // Drain the backlog before the next crash. Restart backoff reaches 2 s, at up to 200 requests per second.
        fixture.wait_responses(scaled(60, 460))?;
    }

    // Without an agent or controller, the new proxy must load the last accepted members from its volume.
    fixture.shop.write("shop/new.yaml", &ingress("shop", "web", "web.example.com", "web", 80))?;
    let web = fixture.shop.read("shop/web.yaml")?;
    fixture.shop.write("shop/web.yaml", &web.replacen("{ready: true}", "{ready: false}", 1))?;
    fixture.up.wait()?;
    let quiet = [fixture.up.find("scalws-controller", "")?, fixture.up.find("scalws-agent", "proxy-0")?];
    for process in &quiet {
        send(process.pid, Signal::STOP)?;
    }
    fixture.traffic.set_phase("kill -9 of scalwsd while controller and agent are stopped");
    fixture.up.kill("scalwsd", "/r0")?;
    killed += 1;
    for _ in 0..8 {
        let response = get(fixture.up.file().http, "assets.example.com", "/").await?;
        assert_eq!(response.echo("service"), "shop/assets", "the last accepted state is served without the controller");
        let response = get(fixture.up.file().http, "web.example.com", "/").await?;
        assert_eq!(response.echo("pod"), "web-b", "an unready member received a request after the crash");
    }
    fixture.wait_responses(200)?;
    for process in &quiet {
        send(process.pid, Signal::CONT)?;
    }
    fixture.up.wait()?;
    let crashes = crashes.stop()?;
    let report = fixture.end()?;
    ensure!(crashes.len() == killed, "{killed} kills, but {} crashes were observed", crashes.len());
    explained(&report, &crashes);
    Ok(())
}

/// Returns an Ingress and a Service that crash proxies built with the `poison` feature.
fn deadly(number: u32) -> String {
    format!(
        "apiVersion: v1\nkind: Service\nmetadata: {{name: scalws-test-abort, namespace: shop}}\nspec: {{ports: [{{port: 80, \
         targetPort: 8080}}]}}\n---\n{}",
        ingress("shop", &format!("deadly-{number}"), &format!("deadly-{number}.example.com"), "scalws-test-abort", 80)
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_reload_crashes_leave_other_hosts_served() -> Result<()> {
    let fixture = ShopFixture::start(Shop::copy()?, &Options::default(), |_, _| Vec::new())?;
    let died = |text: &str| text.matches("restarted scalwsd of").count();
    let seen = CrashWatcher::watch(fixture.up.file().pid, "scalwsd", fixture.traffic.began());
    let rounds = scaled(3, 40);
    for round in 0..rounds {
        fixture.traffic.set_phase(&format!("a body that kills proxies, {round}"));
        fixture.shop.write(&format!("shop/deadly-{round}.yaml"), &deadly(round))?;
        fixture.up.wait()?;
        for number in 0..=round {
            let host = format!("deadly-{number}.example.com");
            let status = get(fixture.up.file().http, &host, "/").await?.status;
            assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{host} is claims only, on every proxy");
        }
        let events = fixture.up.events(&format!("Ingress/shop/deadly-{round}"))?;
        ensure!(events.iter().any(|e| e.contains("crashed a proxy")), "missing event: {events:?}");
    }
    let crashes = died(&fixture.up.logs());
    let most = usize::try_from(rounds)? * 4;
    ensure!((1..=most).contains(&crashes), "{crashes} crashes for {rounds} resources; each may crash each proxy twice");
    // A restarted proxy must not load the quarantined resources.
    fixture.traffic.set_phase("kill -9 of scalwsd after that");
    fixture.up.restart("scalwsd", "/r1")?;
    fixture.up.wait()?;
    until(TIMEOUT, "the restart is logged", || Ok(died(&fixture.up.logs()) > crashes)).context("restart")?;
    fixture.wait_responses(100)?;
    let after = died(&fixture.up.logs());
    ensure!(after == crashes + 1, "a quarantined resource crashed a proxy: {crashes} crashes, then {after}");
    let seen = seen.stop()?;
    let report = fixture.end()?;
    ensure!(seen.len() == after, "{after} crashes were logged, {} observed", seen.len());
    explained(&report, &seen);
    Ok(())
}
