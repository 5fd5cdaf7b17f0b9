//! These tests open the status page in Chromium, and save screenshots if `SCREENSHOTS=DIR` is set.

use std::net::TcpListener;
use std::path::Path;

use anyhow::{Result, ensure};
use e2e::http_client::{Connection, get};
use e2e::process::{Options, Up, send};
use e2e::shop::{Shop, ingress, ingress_tls};
use http::Request;
use http_body_util::Full;
use rustix::process::Signal;
use serde_json::json;
use status::{AgentState, AgentStatus, Event, FleetStatus, ObjectStatus, Overview, Served};
use tokio::runtime::Runtime;

use crate::browser::Browser;
use crate::monitoring::fixture::{MonitoringFixture, STATUS};
use crate::monitoring::has;

const MARKUP: &str = "<img src=x onerror=alert(1)>";
/// The lowest contrast of any text to what is behind it (WCAG 2.2, "contrast ratio").
const CONTRAST: &str = r"{
  const linear = (c) => (c <= 0.04045 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4);
  const light = (colour) => [0.2126, 0.7152, 0.0722].reduce((sum, w, i) => sum + w * linear(colour.match(/\d+/g)[i] / 255), 0.05);
  const behind = (e) => ((c) => (c.startsWith('rgba') ? behind(e.parentElement) : c))(getComputedStyle(e).backgroundColor);
  const ratios = [...document.querySelectorAll('body *')].map((e) => light(getComputedStyle(e).color) / light(behind(e)));
  Math.min(...ratios.map((ratio) => Math.max(ratio, 1 / ratio)))
}";

/// Checks overflow, contrast and the accessibility tree in a desktop and a phone layout.
fn is_usable(browser: &mut Browser, name: &str, nodes: &[&str]) -> Result<()> {
    for (width, scheme) in [(360, "dark"), (1040, "light")] {
        browser.emulate(width, scheme)?;
        if let Some(dir) = std::env::var_os("SCREENSHOTS") {
            browser.screenshot(&Path::new(&dir).join(format!("{name}-{scheme}.png")))?;
        }
        let taken = browser.value("document.documentElement.scrollWidth")?;
        ensure!(taken.as_u64().is_some_and(|taken| taken <= width.into()), "{name} takes {taken} of {width} px");
        let contrast = browser.value(CONTRAST)?;
        ensure!(contrast.as_f64() >= Some(4.5), "{name}, {scheme}: a contrast of {contrast}");
        let tree = browser.accessible()?;
        let has = |node: &str| tree.iter().any(|found| found == node);
        for node in nodes.iter().chain(&["main: ", "status: "]) {
            ensure!(has(node), "{name} at {width} px has no {node:?}: {tree:#?}");
        }
        for nameless in ["link: ", "button: ", "searchbox: ", "table: ", "image: "] {
            ensure!(!has(nameless), "{name} has a {nameless:?} without a name: {tree:#?}");
        }
    }
    Ok(())
}

#[test]
fn the_page_shows_stuck_proxies_findings_and_staleness() -> Result<()> {
    if !has("chromium", "the status page") {
        return Ok(());
    }
    let shop = Shop::copy()?;
    let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
    let mut more = vec![
        format!("--status-page={port}"),
        format!("--acme-store={}", shop.state().with_file_name("acme").display()),
    ];
    // The malformed domain policy stops every order, and puts markup into the ACME state of each host.
    more.extend(
        ["--echo", "--acme-directory=https://127.0.0.1:1", "--acme-accept-terms", "--acme-domains=<img>=a.test"]
            .map(str::to_owned),
    );
    let up = shop.up(&Options { replicas: 20, more, ..Options::default() }.without_hang_restarts())?;
    let mut browser = Browser::open(&format!("http://127.0.0.1:{port}/"))?;
    browser.shows("#banner", "Every proxy is current")?;
    browser.value("window.neverReloaded = true")?;

    let idle = "{apiVersion: v1, kind: Service, metadata: {name: idle, namespace: shop}, spec: {ports: [{port: 80}]}}";
    shop.write("shop/idle.yaml", &format!("{}---\n{idle}\n", ingress("shop", "idle", "idle.example.com", "idle", 80)))?;
    browser.shows("#banner strong", "1 backend has no ready endpoint")?;
    browser.shows("#view section", "shop/idle:80")?;
    shop.remove("shop/idle.yaml")?;
    browser.shows("#banner", "Every proxy is current")?;

    // Updates must preserve the focus and expanded sections.
    browser.tab_to("summary")?;
    browser.press("Enter")?;
    shop.write("shop/cart.yaml", &ingress("shop", "cart", "cart.example.com", "basket", 80))?;
    browser.shows("#banner strong", "1 object is not fully served")?;
    browser.shows("#view section", "Ingress/shop/cart")?;
    ensure!(browser.is_at("details[open] > summary")?, "an update took the focus, or folded the proxies");
    browser.press("Enter")?;
    let link = "a[href='#/Ingress/shop/cart']";
    browser.tab_to(link)?;
    let agent = up.find("scalws-agent", "proxy-4")?;
    send(agent.pid, Signal::STOP)?;
    shop.write("shop/news.yaml", &ingress_tls("shop", "news", "news.example.com", "web", 80, "absent"))?;
    let named = browser.shows("#banner", "proxy-4").and_then(|took| {
        eprintln!("the page names a stopped proxy after {took:.1?}");
        while_one_is_stopped(&mut browser, &shop, link)
    });
    send(agent.pid, Signal::CONT)?;
    named?;
    browser.shows("#banner", "Live on 20 of 20 proxies")?;

    let controller = up.find("scalws-controller", "")?;
    send(controller.pid, Signal::STOP)?;
    let stale = browser.shows("#banner", "Stale").and_then(|_| is_usable(&mut browser, "stale", &[]));
    send(controller.pid, Signal::CONT)?;
    stale?;
    browser.shows("#banner", "Live on")?;
    browser.tab_to("#pause")?;
    for expected in ["This page is not refreshing", "Live on"] {
        browser.press("Enter")?;
        browser.shows("#banner", expected)?;
    }

    browser.value("location.hash = '#*'")?;
    browser.shows("[aria-label='cart.example.com']", "Ingress/shop/cart")?;
    browser.shows("[aria-label='news.example.com']", "shop/web:80")?;
    is_usable(&mut browser, "routes", &["columnheader: Ready endpoints", "link: Ingress/shop/news"])?;
    browser.value("document.querySelector('input').value = ''")?;
    search(&mut browser, "news.example")?;
    browser.shows("#banner", "1 route on 1 host")?;

    recent_failures_are_shown(&mut browser, &up)?;
    a_large_installation_fits(&mut browser)?;

    ensure!(browser.value("window.neverReloaded")? == true, "the page was loaded again");
    ensure!(browser.faults.is_empty(), "{:#?}", browser.faults);
    ensure!(browser.value("document.body.innerHTML = '<b>'").is_err(), "the policy lets text become markup");
    up.stop()
}

fn search(browser: &mut Browser, text: &str) -> Result<()> {
    browser.tab_to("input")?;
    browser.call("Input.insertText", json!({ "text": text }))?;
    browser.press("Enter")
}

fn recent_failures_are_shown(browser: &mut Browser, up: &Up) -> Result<()> {
    const SECTION: &str = "[aria-label='Recent failures']";
    browser.value("location.hash = '#/Ingress/shop/cart'")?;
    browser.shows(SECTION, "None in the last 10 minutes, on 20 of 20 proxies")?;

    let request = Request::get("/").header("host", "cart.example.com").header("x-request-id", "<img>");
    let request = request.body(Full::default())?;
    let port = up.file().http;
    let reply = Runtime::new()?.block_on(async { Connection::open(port).await?.request(request).await })?;
    ensure!(reply.status == 503, "{reply:?}");

    browser.shows(SECTION, "503")?;
    browser.shows(SECTION, "ID <img>")?;
    ensure!(browser.value("document.querySelectorAll('main img').length")? == 0, "a client made an element");
    is_usable(browser, "failures", &["region: Recent failures", "columnheader: Backend"])
}

/// Replaces the controller's response with that for 10,000 objects and 500 proxies, many of them with problems.
fn a_large_installation_fits(browser: &mut Browser) -> Result<()> {
    let agent = |at: usize| {
        let state = if at < 200 { AgentState::Absent } else { AgentState::Current };
        AgentStatus { name: format!("proxy-{at}"), state, ..AgentStatus::default() }
    };
    let object = |at| {
        let event = |_| Event::warning("Rejected", "invalid");
        let (reference, events) = (format!("Ingress/shop/app-{at}"), (0..100).map(event).collect());
        ObjectStatus { reference, events, served: Some(Served::Refused), ..ObjectStatus::default() }
    };
    let agents = (0..500).map(agent).collect();
    let rollout = Some(status::Rollout::new(status::RolloutState::Complete, "released".to_owned()));
    let overview = Overview {
        leading: true,
        fleets: vec![FleetStatus { name: "scalws/default".to_owned(), agents, rollout, ..FleetStatus::default() }],
        objects: 10_000,
        troubled: 3_000,
        unserved: 3_000,
        troubles: (0..100).map(object).collect(),
        push_lag_us: (0..60).map(|at| (at % 7 != 0).then_some(300 << (at % 15))).collect(),
        ..Overview::default()
    };
    browser.value(&format!("fetch = async () => Response.json({}); location.hash = ''", json!(overview)))?;
    browser.shows("#banner", "3,000 objects are not fully served; 200 proxies are not current")?;
    is_usable(browser, "large", &["rowheader: proxy-0", "link: Ingress/shop/app-0", "region: Rollouts"])?;
    let height = browser.value("document.documentElement.scrollHeight")?;
    ensure!(height.as_u64() < Some(2_500), "the page is {height} px high");
    browser.tab_to("[data-key='proxies with trouble'] summary")?;
    browser.press("Enter")?;
    browser.shows("#view", "proxy-199").map(drop)
}

fn while_one_is_stopped(browser: &mut Browser, shop: &Shop, link: &str) -> Result<()> {
    browser.shows("tbody tr", "proxy-4")?;
    let nodes = ["rowheader: proxy-4", "columnheader: Push lag", "link: Ingress/shop/cart", "region: Push lag"];
    is_usable(browser, "overview", &nodes)?;
    ensure!(browser.value("document.querySelector('svg rect').getBBox().height > 0")? == true, "the plot is empty");

    let hostile = ingress("shop", &"a".repeat(200), &format!("'{MARKUP}'"), "web", 80);
    shop.write("shop/a.yaml", &hostile)?;
    browser.shows("#view", MARKUP)?;
    ensure!(browser.value("document.querySelectorAll('main img').length")? == 0, "a tenant made an element");
    is_usable(browser, "hostile", &[])?;

    ensure!(browser.is_at(link)?, "an update took the focus");
    browser.press("Enter")?;
    browser.shows("[aria-label=Reasons]", "basket")?;
    ensure!(browser.is_at("h1")?, "the focus did not follow the link");
    is_usable(browser, "reason", &["heading: Ingress/shop/cart", "region: Reasons"])?;

    for (text, found) in [("https://cart.example.com/a", "Ingress/shop/cart"), ("new", "news.example.com")] {
        search(browser, text)?;
        browser.shows("[aria-label=Results]", found)?;
        browser.shows("#banner", "1 object matches")?;
    }
    is_usable(browser, "search", &["link: Ingress/shop/news"])?;
    for (text, expected) in [
        ("nothing", "No object matches"),
        ("Ingress/shop/nwes", "did you mean Ingress/shop/news?"),
        ("Ingress/shop/news", "live on 19 of 20 proxies"),
    ] {
        search(browser, text)?;
        browser.shows("#banner", expected)?;
    }
    browser.shows("[aria-label='Automatic certificates']", "<img>")?;
    ensure!(browser.value("document.querySelectorAll('main img').length")? == 0, "an ACME message made an element");
    browser.shows("tbody tr", "proxy-4").map(drop)
}

#[test]
fn the_page_is_opt_in_and_a_follower_shows_no_fleets() -> Result<()> {
    let what = "the status page of a follower";
    if !has("chromium", what) {
        return Ok(());
    }
    let Some(mut fixture) = MonitoringFixture::start(what)? else { return Ok(()) };
    let without = fixture.runtime.block_on(get(STATUS[0], "localhost", "/"))?;
    ensure!(without.status == 404, "without --status-page: {without:?}");
    let mut browser = Browser::open(&format!("http://127.0.0.1:{}/#/Ingress/team/still", STATUS[1]))?;
    browser.shows("#banner", "This controller is a follower")?;
    browser.tab_to("#back")?;
    browser.press("Enter")?;
    browser.shows("#banner", "Only the leader knows")?;
    ensure!(browser.value("document.querySelector('#view').innerText")? == "", "a follower shows fleets");
    drop(fixture.controllers.remove(0));
    browser.shows("tbody tr", "on node-7").map(drop)
}
