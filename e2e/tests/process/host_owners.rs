//! A host changes its owner only when its reservation has ended, and the controller says so.

use anyhow::{Result, ensure};
use e2e::http_client::get;
use e2e::operator::Operator;
use e2e::process::{Options, TIMEOUT};
use e2e::shop::{Shop, ingress, reservation_setting};
use testkit::until;

const HOST: &str = "contested.test";

/// Returns an Ingress that redirects to a host with the name of its namespace.
fn claim(namespace: &str) -> String {
    let redirect = format!("nginx.ingress.kubernetes.io/temporal-redirect: 'https://{namespace}.test/'");
    let metadata = format!("metadata: {{annotations: {{{redirect}}}, ");
    ingress(namespace, "claim", HOST, "web", 80).replacen("metadata: {", &metadata, 1)
}

/// Returns whether the controller's owner file has a host. It has the names of released hosts only.
fn has_stored(shop: &Shop, host: &str) -> Result<bool> {
    for entry in std::fs::read_dir(shop.state())? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "owners") {
            return Ok(String::from_utf8_lossy(&std::fs::read(path)?).contains(host));
        }
    }
    Ok(false)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_claim_is_visible_and_gets_the_host_only_when_the_reservation_ends() -> Result<()> {
    let (shop, operator) = (Shop::copy()?, Operator::new(None)?);
    shop.write("shop/claim.yaml", &claim("shop"))?;
    let up = shop.up(&Options { replicas: 1, ..Options::default() })?;
    let run = |command: &str, wanted: &[&str]| {
        operator.run(&format!("{command} --state {}", shop.state().display()), 0, wanted).map(drop)
    };
    let location = async || {
        up.wait()?;
        let reply = get(up.file().http, HOST, "/").await?;
        anyhow::Ok(reply.headers.get("location").and_then(|value| value.to_str().ok()).map(str::to_owned))
    };

    shop.write("other.yaml", &claim("other"))?;
    ensure!(location().await?.as_deref() == Some("https://shop.test/"));
    run("why ingress/shop/claim", &["HostContested"])?;
    run("check", &["Ingress/other/claim is waiting for the unassigned host contested.test"])?;

    shop.remove("shop/claim.yaml")?;
    ensure!(location().await?.is_none());
    let events = up.events("Ingress/other/claim")?;
    ensure!(events.iter().any(|event| event.contains("reserved until")), "{events:?}");
    until(TIMEOUT, "the reservation is stored", || has_stored(&shop, HOST))?;
    up.restart("scalws-controller", "")?;
    ensure!(location().await?.is_none());
    shop.write("shop/claim.yaml", &claim("shop"))?;
    ensure!(location().await?.as_deref() == Some("https://shop.test/"));

    // No change follows the deletion, so only the controller's timer can end the reservation.
    shop.write("fleet.yaml", &reservation_setting(2))?;
    up.wait()?;
    shop.remove("shop/claim.yaml")?;
    until(TIMEOUT, "the change of owner is logged", || Ok(up.logs().contains("a host has changed its owner")))?;
    ensure!(location().await?.as_deref() == Some("https://other.test/"));
    let events = up.events("Ingress/other/claim")?;
    ensure!(events.iter().any(|event| event.contains("from namespace shop to namespace other")), "{events:?}");
    up.stop()
}
