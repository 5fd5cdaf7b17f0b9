//! Rotating a certificate under constant handshakes must never present a wrong one or leave an old key.

use anyhow::{Result, ensure};
use e2e::process::Options;
use e2e::shop::{Shop, ingress_tls, tls_secret};
use e2e::traffic::fixture::ShopFixture;
use e2e::traffic::{AllowedCertificates, Plan, Target, Traffic};
use testkit::scaled;

const HOST: &str = "rotating.example.com";

#[test]
fn every_handshake_gets_a_valid_certificate_during_rotation() -> Result<()> {
    let shop = Shop::copy()?;
    let (certificate, text) = tls_secret("shop", "rotating", HOST)?;
    let trusted = AllowedCertificates::only(&certificate)?;
    shop.write("shop/rotating.yaml", &text)?;
    shop.write("shop/rotating-ingress.yaml", &ingress_tls("shop", "rotating", HOST, "web", 80, "rotating"))?;
    let fixture = ShopFixture::start(shop, &Options::default(), |_, _| Vec::new())?;
    let target = Target::https(fixture.up.file().https, HOST, &["shop/web"], &trusted);
    // Every request has a connection of its own: one handshake every 10 ms.
    let handshakes = Traffic::start(Plan { per_second: 100, kept: 0, ..Plan::of(vec![target]) })?;
    let keys = fixture.keys(0)?.len();
    let rotations = scaled(120, 1_000);
    for turn in 1..=rotations {
        let (certificate, text) = tls_secret("shop", "rotating", HOST)?;
        // The old certificates stay allowed until the new one is acknowledged.
        trusted.also(&certificate)?;
        fixture.shop.write("shop/rotating.yaml", &text)?;
        // Some come in bursts, before the last one is acknowledged.
        if turn % 4 == 0 || turn == rotations {
            fixture.up.wait()?;
            trusted.newest_only();
            fixture.wait_responses(4)?;
        }
    }
    for replica in 0..2 {
        let left = fixture.keys(replica)?;
        ensure!(left.len() == keys, "replica {replica} has {left:?}, where {keys} are used");
    }
    let handshakes = handshakes.stop()?;
    let report = fixture.end()?;
    eprintln!("{rotations} rotations; handshakes: {handshakes}");
    ensure!(handshakes.responses() > 50, "only {} handshakes", handshakes.responses());
    assert!(handshakes.failed.is_empty(), "{:#?}", handshakes.failed);
    report.ensure_undisturbed()
}
