//! Wall clock jumps must not affect traffic, stop updates or lock out agents.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::http_client::{Connection, connected_agents, get};
use e2e::machine::clock::{Clocks, PROGRAMS};
use e2e::process::Options;
use e2e::shop::{Shop, ingress, ingress_tls, tls_secret};
use e2e::traffic::fixture::ShopFixture;
use http::StatusCode;
use testkit::until;

const HOUR: i64 = 3_600;
/// The recovery time after a jump: 10 s to replace the controller's certificate and 10 s for an agent to retry.
const RECOVERY: Duration = Duration::from_secs(25);

async fn connected(fixture: &ShopFixture) -> Result<usize> {
    let socket = &fixture.up.file().controller_socket;
    // The socket is closed during a restart.
    if Connection::open_unix(socket).await.is_ok() { connected_agents(socket).await } else { Ok(0) }
}

/// Edits routes and a certificate, and checks that they become live.
async fn edit(fixture: &ShopFixture, number: &mut u32) -> Result<()> {
    let host = format!("clock-{number}.example.com");
    fixture.shop.write("shop/clock.yaml", &ingress("shop", "clock", &host, "web", 80))?;
    let (_, secret) = tls_secret("shop", "clock-tls", "clock-tls.example.com")?;
    let route = ingress_tls("shop", "clock-tls", "clock-tls.example.com", "web", 80, "clock-tls");
    fixture.shop.write("shop/clock-tls.yaml", &format!("{secret}---\n{route}"))?;
    // A file that is truncated and rewritten in place must be read regardless of its modification time.
    let path = fixture.shop.manifests().join("shop/in-place.yaml");
    std::fs::write(&path, "")?;
    std::fs::write(&path, ingress("shop", "in-place", &format!("in-place-{number}.example.com"), "web", 80))?;
    fixture.up.wait()?;
    for host in [host, format!("in-place-{number}.example.com")] {
        let response = get(fixture.up.file().http, &host, "/").await?;
        ensure!(response.status == StatusCode::OK, "{host} is live: {response:?}");
    }
    *number += 1;
    Ok(())
}

/// Checks edits and restarts with the current clock offsets.
async fn works(fixture: &ShopFixture, what: &str, number: &mut u32) -> Result<()> {
    edit(fixture, number).await.with_context(|| format!("{what}: an edit"))?;
    for (program, argument) in [("scalws-agent", "proxy-0"), ("scalws-controller", ""), ("scalws-agent", "proxy-1")] {
        fixture.traffic.set_phase(&format!("{what}: {program} {argument} restarts"));
        let began = Instant::now();
        fixture.up.restart(program, argument)?;
        let mut seen = 0;
        loop {
            seen = connected(fixture).await?.max(seen);
            if seen == 2 {
                break;
            }
            ensure!(
                began.elapsed() < RECOVERY,
                "{what}: only {seen} agents connected {RECOVERY:?} after {program} {argument} restarted\n{}",
                fixture.up.logs()
            );
            // sleep: polling interval.
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        edit(fixture, number).await.with_context(|| format!("{what}: an edit after {program} {argument} restarted"))?;
        eprintln!("{what}: {program} {argument} restarted, all connected and live after {:?}", began.elapsed());
    }
    fixture.wait_responses(50)
}

#[tokio::test(flavor = "multi_thread")]
async fn clock_jumps_lock_out_no_agent() -> Result<()> {
    let clocks = Clocks::new()?;
    let options = Options { variables: clocks.variables(), ..Options::default() };
    let fixture = ShopFixture::start(Shop::copy()?, &options, |_, _| Vec::new())?;
    let mut number = 0;
    let all = PROGRAMS.as_slice();
    let mut steps: Vec<(&str, &[&str], i64)> = vec![
        ("all clocks an hour back", all, -HOUR),
        ("all clocks right again", all, 0),
        ("the controller's clock an hour ahead", &["scalws-controller"], HOUR),
        ("the agents' clock an hour back, the controller's an hour ahead", &["scalws-agent"], -HOUR),
    ];
    if testkit::nightly() {
        steps.extend([
            ("all clocks right once more", all, 0),
            ("the agents' clock an hour ahead", &["scalws-agent"], HOUR),
            ("all clocks 30 hours ahead", all, 30 * HOUR),
            ("all clocks right after that", all, 0),
            ("the controller's clock 20 hours back", &["scalws-controller"], -20 * HOUR),
            ("all clocks right at the end", all, 0),
        ]);
    }
    for (what, programs, seconds) in steps {
        fixture.traffic.set_phase(what);
        clocks.set(programs, seconds)?;
        works(&fixture, what, &mut number).await?;
    }
    fixture.end()?.ensure_undisturbed()
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_rejected_by_clock_skew_are_logged_and_recover() -> Result<()> {
    let clocks = Clocks::new()?;
    let options = Options { variables: clocks.variables(), ..Options::default() };
    let fixture = ShopFixture::start(Shop::copy()?, &options, |_, _| Vec::new())?;
    // The agent now considers every controller certificate expired.
    fixture.traffic.set_phase("the agents' clock is a month ahead");
    clocks.set(&["scalws-agent"], 30 * 24 * HOUR)?;
    fixture.up.restart("scalws-agent", "proxy-0")?;
    until(RECOVERY, "the agent logs an expired certificate", || {
        Ok(fixture.up.logs().lines().any(|line| line.contains("proxy-0/agent") && line.contains("expired")))
    })
    .with_context(|| fixture.up.logs())?;
    // The other agent keeps its stream, and both proxies keep serving.
    fixture.wait_responses(200)?;
    fixture.traffic.set_phase("the agents' clock is right");
    clocks.set(&["scalws-agent"], 0)?;
    let mut number = 0;
    edit(&fixture, &mut number).await?;

    // The agents' certificates last a day. They have now expired for the controller, which logs that, but not for the
    // agents, which would otherwise enroll again without presenting them.
    fixture.traffic.set_phase("another controller is 30 hours ahead, and the agents 12 hours");
    clocks.set(&PROGRAMS, 30 * HOUR)?;
    clocks.set(&["scalws-agent"], 12 * HOUR)?;
    fixture.up.restart("scalws-controller", "")?;
    edit(&fixture, &mut number).await?;
    let text = fixture.up.logs();
    ensure!(
        text.contains("agent certificate is expired or not yet valid"),
        "the controller did not log the rejected certificate\n{text}"
    );
    fixture.end()?.ensure_undisturbed()
}
