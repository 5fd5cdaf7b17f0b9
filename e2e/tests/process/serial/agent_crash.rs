//! An update must arrive complete and leave no unused key, whichever step the agent crashes at.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use e2e::process::{Options, TIMEOUT};
use e2e::shop::{Shop, ingress_tls, tls_secret};
use e2e::traffic::fixture::ShopFixture;
use e2e::traffic::{AllowedCertificates, Target};
use testkit::{scaled, until};

/// The host that is changed.
const HOST: &str = "moving.example.com";
/// The time within which a restarted agent must be current.
const CONVERGED: Duration = Duration::from_secs(1);
/// No update has more effects than this.
const MANY: u32 = 200;

/// Returns one file, so that the certificate, route and members change atomically.
fn objects(secret: &str, turn: u32, address: &str) -> String {
    let (service, port) = if turn.is_multiple_of(2) { ("web", 80) } else { ("moving", 80) };
    let route = ingress_tls("shop", "moving", HOST, service, port, "moving");
    // The Service always exists, but is pushed only while the route refers to it.
    let service = format!(
        "---\napiVersion: v1\nkind: Service\nmetadata: {{name: moving, namespace: shop}}\nspec: {{ports: [{{port: 80, \
         targetPort: 19090}}]}}\n---\napiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\nmetadata: {{name: moving-1, \
         namespace: shop, labels: {{kubernetes.io/service-name: moving}}}}\naddressType: IPv4\nports: [{{port: \
         19090}}]\nendpoints: [{{addresses: [{address}], conditions: {{ready: true}}}}]\n"
    );
    format!("{secret}---\n{route}{service}")
}

#[test]
fn an_update_survives_an_agent_crash_at_any_step() -> Result<()> {
    let shop = Shop::copy()?;
    let web = shop.read("shop/web.yaml")?;
    let address = web.split(['[', ']']).find(|part| part.starts_with("127.")).context("no address")?.to_owned();
    let orders = tempfile::tempdir()?;
    let order = orders.path().join("order");
    let (certificate, text) = tls_secret("shop", "moving", HOST)?;
    let trusted = AllowedCertificates::only(&certificate)?;
    shop.write("shop/moving.yaml", &objects(&text, 0, &address))?;
    let options = Options {
        replicas: 1,
        variables: vec![("SCALWS_FAULT".to_owned(), format!("kill-by@{}", order.display()))],
        ..Options::default()
    };
    let moving = trusted.clone();
    let fixture = ShopFixture::start(shop, &options, |_, https| {
        vec![Target::https(https, HOST, &["shop/web", "shop/moving"], &moving)]
    })?;
    let keys = fixture.keys(0)?.len();
    let (mut crashes, mut slowest) = (0, Duration::ZERO);
    // The default tier crashes at every second effect.
    let step = scaled(2, 1);
    for (turn, effect) in (1..=MANY).step_by(step).enumerate() {
        let turn = u32::try_from(turn)? + 1;
        let agent = fixture.up.find("scalws-agent", "proxy-0")?;
        fixture.traffic.set_phase(&format!("the agent dies before effect {effect}"));
        fs::write(&order, effect.to_string())?;
        let (certificate, text) = tls_secret("shop", "moving", HOST)?;
        trusted.also(&certificate)?;
        fixture.shop.write("shop/moving.yaml", &objects(&text, turn, &address))?;
        // Either it dies, or the update is done without reaching that effect.
        let mut died = false;
        until(TIMEOUT, "the agent dies or is done", || {
            died = !order.exists();
            Ok(died || fixture.up.wait_output("200ms")?.status.success())
        })
        .with_context(|| fixture.up.logs())?;
        // Cleanup after the ACK, such as deleting old keys, has effects too.
        died = died || fs::remove_file(&order).is_err();
        if died {
            crashes += 1;
            fixture.up.wait_restarted(&agent, "proxy-0")?;
            let back = Instant::now();
            fixture.up.wait()?;
            slowest = slowest.max(back.elapsed());
            ensure!(
                back.elapsed() < CONVERGED,
                "took {:?} after a crash before effect {effect}\n{}",
                back.elapsed(),
                fixture.up.logs()
            );
        }
        trusted.newest_only();
        fixture.wait_responses(8)?;
        let left = fixture.keys(0)?;
        ensure!(left.len() == keys, "after a crash before effect {effect}: keys {left:?}, expected {keys}");
        if !died {
            let report = fixture.end()?;
            eprintln!("{crashes} crashes in updates of at most {effect} effects; slowest recovery {slowest:?}");
            ensure!(
                crashes >= 4,
                "only {crashes} crashes: the order is not obeyed (is the agent built with `faults`?)"
            );
            return report.ensure_undisturbed();
        }
    }
    bail!("an update with more than {MANY} effects")
}
