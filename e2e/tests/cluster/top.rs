//! These tests run `scalwsctl top` in a real terminal (tmux).

use anyhow::Result;
use e2e::http_client::get;
use e2e::operator::Operator;
use e2e::process::{Options, Up, send};
use e2e::shop::{Shop, ingress};
use rustix::process::Signal;

#[test]
fn top_shows_stuck_agents_and_stale_data() -> Result<()> {
    let (shop, operator) = (Shop::copy()?, Operator::new(None)?);
    let up =
        Up::start(&shop.manifests(), &operator.home().join(".scalws"), &Options::default().without_hang_restarts())?;
    up.wait()?;
    operator.run("top", 1, &["needs a terminal"])?;
    let Some(top) = operator.open_terminal("top")? else { return up.stop() };
    top.shows(&["local `up`", "2 current", "> proxy-0"])?;
    let (agent, controller) = (up.find("scalws-agent", "proxy-1")?, up.find("scalws-controller", "")?);
    send(agent.pid, Signal::STOP)?;
    shop.write("shop/late.yaml", &ingress("shop", "late", "late.example.com", "web", 80))?;
    top.shows(&["1 current", "> proxy-1"])?;
    send(controller.pid, Signal::STOP)?;
    top.shows(&["STALE"])?;
    send(controller.pid, Signal::KILL)?;
    // The stopped agent never connects to the restarted controller.
    top.shows(&["1 current", "> proxy-1", "not connected"])?;
    send(agent.pid, Signal::CONT)?;
    top.shows(&["2 current"])?;
    top.quit()?;
    up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn top_of_an_object_shows_its_pods() -> Result<()> {
    let shop = Shop::copy()?;
    let operator = Operator::new(None)?;
    shop.write("shop/first.yaml", &ingress("shop", "first", "first.example.com", "web-next", 80))?;
    let up = Up::start(&shop.manifests(), &operator.home().join(".scalws"), &Options::default())?;
    up.wait()?;

    let Some(top) = operator.open_terminal("top ingress/first -n shop --window 5m")? else { return up.stop() };
    top.shows(&["local `up`", "Ingress/shop/first in the last", "No requests."])?;
    get(up.file().http, "first.example.com", "/").await?;
    top.shows(&["REQ/S", "web-next-a (127.", "shop/web-next"])?;
    top.quit()?;
    up.stop()
}
