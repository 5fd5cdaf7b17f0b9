//! An agent behind a slow, lossy link must converge without reconnecting or affecting traffic.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use e2e::http_client::{get, unix_json};
use e2e::machine::link::{Conditions, Link};
use e2e::process::{Options, TIMEOUT, Up, stderr};
use e2e::shop::{Shop, ingress};
use e2e::traffic::fixture::ShopFixture;
use http::StatusCode;
use serde_json::Value;
use testkit::{scaled, until};

/// A 200 ms round trip with 5% loss in each direction.
const SLOW: Conditions =
    Conditions { delay: Duration::from_millis(100), loss: 0.05, bytes_per_second: None, queue: Duration::from_secs(1) };
const SEED: u64 = 5;

/// Returns the controller's view of the remote agent, and the desired version.
async fn behind_the_link(fixture: &ShopFixture) -> Result<(Value, String)> {
    let view = unix_json(&fixture.up.file().controller_socket, "/debug/agents").await?;
    let fleet = view["fleets"][0].clone();
    let agent = fleet["agents"].as_array().into_iter().flatten().find(|agent| agent["name"] == "proxy-0").cloned();
    Ok((agent.context("proxy-0 is not known")?, fleet["version"].as_str().unwrap_or_default().to_owned()))
}

fn count_log_lines(up: &Up, replica: u16, what: &str) -> usize {
    let prefix = format!("proxy-{replica}/agent");
    up.logs().lines().filter(|line| line.contains(&prefix) && line.contains(what)).count()
}

#[test]
fn over_a_slow_and_lossy_link_everything_converges_without_flapping() -> Result<()> {
    let Some(link) = Link::new(SLOW, SEED, "a link with 200 ms and 5 % of loss")? else { return Ok(()) };
    link.near().enter()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let programs = link.behind("proxy-0")?;
    let shop = Shop::copy()?;
    let began = Instant::now();
    let up = shop.up(&Options { programs: programs.dir(), ..Options::default() })?;
    let first = began.elapsed();
    let fixture = ShopFixture::over(shop, up, |_, _| Vec::new())?;

    let (mut routes, mut members) = (Vec::new(), Vec::new());
    let web = fixture.shop.read("shop/web.yaml")?;
    let turns = scaled(4, 200);
    for turn in 0..turns {
        fixture.traffic.set_phase(&format!("a new host, {turn}"));
        let (name, host) = (format!("slow-{turn}"), format!("slow-{turn}.example.com"));
        let began = Instant::now();
        fixture.shop.write(&format!("shop/{name}.yaml"), &ingress("shop", &name, &host, "web", 80))?;
        fixture.up.wait()?;
        routes.push(began.elapsed());
        fixture.traffic.set_phase(&format!("a member, {turn}"));
        let ready = if turn % 2 == 0 { "{ready: false}" } else { "{ready: true}" };
        let began = Instant::now();
        fixture.shop.write("shop/web.yaml", &web.replacen("{ready: true}", ready, 1))?;
        fixture.up.wait()?;
        members.push(began.elapsed());
        for _ in 0..8 {
            let response = runtime.block_on(get(fixture.up.file().http, &host, "/"))?;
            ensure!(response.status == StatusCode::OK, "{host} is reported as live but returns {response:?}");
            let pod = response.echo("pod");
            ensure!(ready == "{ready: true}" || pod == "web-b", "{pod} received a request after its removal");
        }
    }
    for (replica, what) in [(0, "the agent behind the link"), (1, "the agent before it")] {
        let (served, lost) = (
            count_log_lines(&fixture.up, replica, "connected to the leader"),
            count_log_lines(&fixture.up, replica, "the stream"),
        );
        ensure!(
            served == 1 && lost == 0,
            "{what} was served {served} times and lost its stream {lost} times\n{}",
            fixture.up.logs()
        );
    }
    let worst = |times: &[Duration]| times.iter().max().copied().unwrap_or_default();
    let packets = link.packets();
    let report = fixture.end().context("shutdown")?;
    eprintln!(
        "a link with 200 ms and 5 % of loss: all live {first:?} after the start; {turns} hosts, each live within {:?}; {turns} members, \
         each within {:?}; {packets:?}",
        worst(&routes),
        worst(&members)
    );
    ensure!(packets.lost > 0 && packets.crowded == 0, "the link is not what it should be: {packets:?}");
    report.ensure_undisturbed()
}

/// Ingresses, paths per Ingress and bytes per path, for 20 MB in total.
const LARGE: (usize, usize, usize) = (40, 64, 8_000);
/// The bandwidth in bytes per second during the large transfer.
const NARROW: u64 = 4_000_000;

fn large(number: usize) -> String {
    let (_, paths, length) = LARGE;
    // The first path is `/`.
    let rule = |number: usize| {
        let path = if number == 0 { String::new() } else { format!("{number:0length$}") };
        let backend = "{service: {name: assets, port: {number: 8080}}}";
        format!("      - path: /{path}\n        pathType: Prefix\n        backend: {backend}\n")
    };
    format!(
        "apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {{name: large-{number}, namespace: shop}}\nspec:\n  \
         ingressClassName: nginx\n  rules:\n  - host: large-{number}.example.com\n    http:\n      paths:\n{}",
        (0..paths).map(rule).collect::<String>()
    )
}

/// The latencies of a member update during the large transfer.
struct Change {
    acknowledged: Duration,
    served: Duration,
}

#[test]
fn members_change_while_20_mb_of_configuration_are_under_way() -> Result<()> {
    let fast = Conditions { delay: Duration::from_millis(5), ..Conditions::default() };
    let Some(link) = Link::new(fast, SEED, "member updates during a 20 MB transfer")? else {
        return Ok(());
    };
    link.near().enter()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let programs = link.behind("proxy-0")?;
    let options = Options { replicas: 1, programs: programs.dir(), ..Options::default() };
    let fixture = ShopFixture::start(Shop::copy()?, &options, |_, _| Vec::new())?;
    fixture.shop.write("shop/web-ingress.yaml", &ingress("shop", "web-only", "web.example.com", "web", 80))?;
    fixture.up.wait()?;
    let sent = |lane: &str| runtime.block_on(fixture.controller_metric("scalws_controller_sent_bytes_total", lane));
    let configuration = "lane=\"configuration\"";

    // Moving a directory in is a single change.
    let (outside, inside) = (fixture.shop.state().join("large"), fixture.shop.manifests().join("large"));
    std::fs::create_dir(&outside)?;
    let mut bytes = 0;
    for number in 0..LARGE.0 {
        let text = large(number);
        bytes += text.len();
        std::fs::write(outside.join(format!("large-{number}.yaml")), text)?;
    }
    let before = sent(configuration)?;
    link.set(Conditions { bytes_per_second: Some(NARROW), ..fast });
    fixture.traffic.set_phase("a 20 MB transfer");
    std::fs::rename(outside, inside)?;
    until(TIMEOUT, "a large transfer begins", || Ok(sent(configuration)? > before + 1e6))
        .with_context(|| fixture.up.logs())?;
    let began = Instant::now();

    // A change counts only if it is served before the large configuration is applied.
    let web = fixture.shop.read("shop/web.yaml")?;
    let [head, between, tail] = web.splitn(3, "{ready: true}").collect::<Vec<_>>()[..] else {
        bail!("other pods: {web}")
    };
    let mut changes = Vec::new();
    let port = fixture.up.file().http;
    for turn in 0.. {
        let (gone, text) = if turn % 2 == 0 {
            ("web-a", [head, "{ready: false}", between, "{ready: true}", tail].concat())
        } else {
            ("web-b", [head, "{ready: true}", between, "{ready: false}", tail].concat())
        };
        let members = runtime.block_on(behind_the_link(&fixture))?.0["memberVersion"].clone();
        let made = Instant::now();
        fixture.shop.write("shop/web.yaml", &text)?;
        let mut now = Value::Null;
        until(TIMEOUT, "a change of members is acknowledged", || {
            now = runtime.block_on(behind_the_link(&fixture))?.0;
            Ok(now["memberVersion"] != members)
        })
        .with_context(|| fixture.up.logs())?;
        let acknowledged = made.elapsed();
        for _ in 0..4 {
            let response = runtime.block_on(get(port, "web.example.com", "/"))?;
            ensure!(response.echo("pod") != gone, "{gone} received a request after its removal was acknowledged");
        }
        let served = made.elapsed();
        // Check this last, to prove that the requests above ran during the transfer.
        let (agent, version) = runtime.block_on(behind_the_link(&fixture))?;
        if agent["applied"] == *version {
            break;
        }
        changes.push(Change { acknowledged, served });
    }
    let under_way = began.elapsed();
    fixture.up.wait()?;
    let carried = sent(configuration)? - before;
    let response = runtime.block_on(get(port, &format!("large-{}.example.com", LARGE.0 - 1), "/"))?;
    ensure!(response.status == StatusCode::OK, "the large configuration is not served: {response:?}");
    let worst = |of: fn(&Change) -> Duration| changes.iter().map(of).max().unwrap_or_default();
    eprintln!(
        "{bytes} bytes of manifests, {carried} bytes of configuration in {under_way:?} over a link of {NARROW} bytes a second; meanwhile \
         {} changes of members, each acknowledged within {:?} and served within {:?}; {:?}",
        changes.len(),
        worst(|change| change.acknowledged),
        worst(|change| change.served),
        link.packets()
    );
    let once = count_log_lines(&fixture.up, 0, "connected to the leader");
    ensure!(once == 1, "the agent was served {once} times\n{}", fixture.up.logs());
    let report = fixture.end()?;
    ensure!(carried > 19e6, "only {carried} bytes of configuration were sent");
    ensure!(changes.len() >= 5, "only {} member updates were served during the transfer", changes.len());
    report.ensure_undisturbed()
}

#[test]
fn a_slow_transfer_over_a_lossy_link_completes_without_a_resend() -> Result<()> {
    let Some(link) = Link::new(SLOW, SEED, "a large configuration over a link with loss")? else { return Ok(()) };
    // Reno treats loss as congestion, which is the worst case.
    link.near().set("ipv4/tcp_congestion_control", "reno")?;
    link.near().enter()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let programs = link.behind("proxy-0")?;
    let options = Options { replicas: 1, programs: programs.dir(), ..Options::default() };
    let fixture = ShopFixture::start(Shop::copy()?, &options, |_, _| Vec::new())?;
    let sent =
        || runtime.block_on(fixture.controller_metric("scalws_controller_sent_bytes_total", "lane=\"configuration\""));
    let before = sent()?;
    let began = Instant::now();
    let objects = scaled(1, 8);
    for number in 0..objects {
        fixture.shop.write(&format!("shop/large-{number}.yaml"), &large(number as usize))?;
    }
    let waited = fixture.up.wait_output("280s")?;
    let (took, carried) = (began.elapsed(), sent()? - before);
    ensure!(waited.status.success(), "after {took:?} and {carried} bytes: {}\n{}", stderr(&waited), fixture.up.logs());
    let report = fixture.end()?;
    eprintln!("{objects} objects of 0.5 MB over a link with loss: {carried} bytes in {took:?}; {:?}", link.packets());
    // The transfer must not have restarted.
    ensure!(carried < f64::from(objects) * 530_000.0, "{carried} bytes were sent for {objects} objects of 512,000");
    report.ensure_undisturbed()
}
