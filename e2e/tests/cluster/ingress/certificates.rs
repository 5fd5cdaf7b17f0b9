//! These tests cover certificate selection, certificate status and rotation.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use e2e::process::{TIMEOUT, scalwsctl};
use scalwsctl::client::{Controller, Target};
use serde_json::{Value, json};

use crate::ingress::fixture::IngressFixture;
use crate::ingress::fixture::client::Request;
use crate::ingress::fixture::objects::{ingress, rule, service, split, tls_secret};

fn secured(name: &str, created: usize, host: &str) -> Value {
    let mut object = ingress::<&str, &str>(name, created, [], &[rule(host, "/", "Prefix", "web")]);
    object["spec"]["tls"] = json!([{"hosts": [host], "secretName": split(name).1}]);
    object
}

fn shown(fixture: &IngressFixture, host: &str) -> Result<String> {
    fixture.send(&Request::get(&format!("https://{host}/")))?.fields.get("@certificate").context("no TLS")
}

#[test]
fn each_host_gets_the_most_specific_certificate() -> Result<()> {
    let Some(fixture) = IngressFixture::start("the choice of certificates")? else { return Ok(()) };
    let mut objects = service(&fixture.pods, "web", &["web"]).to_vec();
    for (name, host, covered) in [
        ("wide", "*.w.test", "*.w.test"),
        ("exact", "a.w.test", "a.w.test"),
        ("deep", "*.a.w.test", "*.a.w.test"),
        ("shallow", "c.c.w.test", "*.w.test"),
        ("expired", "old.test", "old.test"),
    ] {
        objects.extend([
            secured(name, 0, host),
            tls_secret(name, &*fixture.certificates.issue(name, &[covered], Some("ca"))?),
        ]);
    }
    let mut reversed = tls_secret("reversed", &*fixture.certificates.issue("reversed", &["r.test"], Some("twig"))?);
    let blocks =
        reversed["stringData"]["tls.crt"].as_str().context("no chain")?.split_inclusive("END CERTIFICATE-----\n");
    reversed["stringData"]["tls.crt"] = blocks.fold(String::new(), |rest, block| block.to_owned() + &rest).into();
    objects.extend([reversed, secured("reversed", 0, "r.test")]);
    // Neither has a Secret, but the second's host already has a certificate.
    objects.extend([secured("new", 0, "new.test"), secured("spare", 1, "a.w.test")]);
    fixture.serve(&objects)?;

    for (host, wanted) in [
        ("a.w.test", "exact"),
        ("b.w.test", "wide"),
        ("b.a.w.test", "deep"),
        ("b.b.w.test", "default"),
        ("c.c.w.test", "default"),
        ("w.test", "default"),
        ("old.test", "expired"),
        ("r.test", "reversed"),
        ("new.test", "default"),
    ] {
        let seen = shown(&fixture, host)?;
        ensure!(seen == wanted, "{host} shows the certificate {seen}, not {wanted}");
    }
    let findings = fixture.findings()?;
    for wanted in ["shallow Warning CertificateMismatch", "expired Warning CertificateExpired"] {
        ensure!(findings.iter().any(|finding| finding.contains(wanted)), "no {wanted} among {findings:#?}");
    }
    let status =
        String::from_utf8(scalwsctl(["status", "--state", &fixture.path("state").display().to_string()])?.stdout)?;
    let words = status.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(
        words.contains("EXPIRES STATE shop/expired 2020-01-01T00:00:00Z expired"),
        "what expired is not first:\n{status}"
    );
    ensure!(!words.contains("ACME"), "ACME is off, but the status mentions it:\n{status}");
    let metrics = fixture.runtime.block_on(Controller::at(Target::Up(fixture.path("state"))).get("/metrics"))?;
    for line in ["tls_certificates{state=\"expired\"} 1\n", "secret=\"shop/expired\"} 1577836800\n"] {
        ensure!(metrics.text().contains(line), "the metrics lack {line}");
    }
    Ok(())
}

#[test]
fn every_handshake_during_a_rotation_gets_the_old_certificate_or_the_new() -> Result<()> {
    let Some(fixture) = IngressFixture::start("the rotation of a certificate")? else { return Ok(()) };
    let generated = |round: usize| -> Result<Vec<Value>> {
        let secret = tls_secret("web", &*fixture.certificates.issue(&round.to_string(), &["a.test"], Some("ca"))?);
        Ok([service(&fixture.pods, "web", &["web"]), [secured("web", 0, "a.test"), secret]].concat())
    };
    fixture.serve(&generated(0)?)?;
    let (mut times, mut handshakes) = (Vec::new(), 0);
    for round in 1..=20 {
        fixture.write(&generated(round)?)?;
        let written = Instant::now();
        loop {
            let seen = shown(&fixture, "a.test").with_context(|| format!("a request failed in rotation {round}"))?;
            handshakes += 1;
            if seen == round.to_string() {
                break;
            }
            ensure!(seen == (round - 1).to_string(), "in rotation {round} the certificate {seen} was shown");
            ensure!(written.elapsed() < TIMEOUT, "rotation {round} does not go live");
        }
        times.push(written.elapsed());
    }
    times.sort();
    eprintln!(
        "20 rotations under {handshakes} handshakes: live after {:.1?} (median), {:.1?} at most",
        times[10], times[19]
    );
    Ok(())
}
