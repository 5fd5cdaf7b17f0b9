//! A controller crash, hang or restart must not affect traffic or resend state to current agents.

use anyhow::{Result, ensure};
use e2e::http_client::get;
use e2e::process::{Options, send};
use e2e::shop::{Shop, ingress};
use e2e::traffic::fixture::ShopFixture;
use rustix::process::Signal;
use testkit::scaled;

const SENT: &str = "scalws_controller_sent_bytes_total";
const CONFIGURATION: &str = "lane=\"configuration\"";
const MEMBERS: &str = "lane=\"members\"";

/// Checks that a newly started controller sent no configuration and no members.
async fn ensure_nothing_resent(fixture: &ShopFixture, after: &str) -> Result<()> {
    fixture.up.wait()?;
    for lane in [CONFIGURATION, MEMBERS] {
        let bytes = fixture.controller_metric(SENT, lane).await?;
        ensure!(
            bytes == 0.0,
            "{bytes} bytes of {lane} were sent again to current agents after {after}\n{}",
            fixture.up.logs()
        );
    }
    let session = fixture.controller_metric(SENT, "lane=\"session\"").await?;
    ensure!(session > 0.0, "no session bytes were counted after {after}, so the metric is broken");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn controller_crashes_and_hangs_do_not_affect_traffic() -> Result<()> {
    let fixture = ShopFixture::start(Shop::copy()?, &Options::default(), |_, _| Vec::new())?;
    let first = fixture.controller_metric(SENT, CONFIGURATION).await?;
    ensure!(first > 0.0, "the first controller sent a configuration, which is not counted");

    for turn in 0..scaled(3, 50) {
        fixture.traffic.set_phase(&format!("kill -9 of the controller, {turn}"));
        fixture.up.restart("scalws-controller", "")?;
        ensure_nothing_resent(&fixture, "kill -9").await?;
    }

    fixture.traffic.set_phase("SIGTERM of the controller");
    let victim = fixture.up.find("scalws-controller", "")?;
    send(victim.pid, Signal::TERM)?;
    fixture.up.wait_restarted(&victim, "")?;
    ensure_nothing_resent(&fixture, "a restart").await?;

    // The agents' connections stay open, and the change must arrive after SIGCONT.
    fixture.traffic.set_phase("SIGSTOP of the controller");
    let stopped = fixture.up.find("scalws-controller", "")?;
    send(stopped.pid, Signal::STOP)?;
    fixture.shop.write("shop/new.yaml", &ingress("shop", "new", "new.example.com", "web", 80))?;
    // This takes 4 s, or a minute in the nightly tier.
    fixture.wait_responses(scaled(400, 12_000))?;
    send(stopped.pid, Signal::CONT)?;
    fixture.traffic.set_phase("after SIGSTOP");
    fixture.up.wait()?;
    let service = get(fixture.up.file().http, "new.example.com", "/").await?.echo("service");
    assert_eq!(service, "shop/web", "what changed while the controller was stopped is live after it");
    let change = fixture.controller_metric(SENT, CONFIGURATION).await?;
    eprintln!("one Ingress after the stop: {change} bytes of configuration to two agents; the whole was {first}");
    ensure!(change < first / 2.0, "{change} bytes for one Ingress; the whole configuration was {first}");
    ensure!(fixture.up.find("scalws-controller", "")? == stopped, "the controller restarted instead of resuming");

    // An agent that restarts at the same time must be recognized as current too.
    fixture.traffic.set_phase("kill -9 of the controller and of an agent");
    let agent = fixture.up.kill("scalws-agent", "proxy-1")?;
    fixture.up.restart("scalws-controller", "")?;
    fixture.up.wait_restarted(&agent, "proxy-1")?;
    ensure_nothing_resent(&fixture, "killing both").await?;

    fixture.end()?.ensure_undisturbed()
}
