//! Chromium, libcurl and aioquic use HTTP/3. The scenarios of the last two are in `e2e/clients/http3_scenarios.py`.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use e2e::process::TIMEOUT;
use rcgen::PublicKeyData as _;
use serde_json::json;
use testkit::{scaled, until};

use super::program;
use crate::browser::Browser;
use crate::ingress::fixture::IngressFixture;
use crate::ingress::fixture::certificates::Identity;
use crate::ingress::fixture::objects::{fleet, ingress, object, rule, service, tls_secret};
use crate::ingress::fixture::pods::POD_PORT;
use crate::monitoring::has;

/// Each host with its annotations.
const HOSTS: [(&str, &[(&str, &str)]); 4] = [
    ("open.test", &[("proxy-body-size", "0")]),
    ("unbuffered.test", &[("proxy-body-size", "0"), ("proxy-request-buffering", "off")]),
    ("limited.test", &[("proxy-body-size", "1k")]),
    ("mutual.test", &[("auth-tls-secret", "ca")]),
];
/// The port of the backend that the Python scenarios start.
const SCRIPT_PORT: u16 = 9000;

/// Serves [`HOSTS`] from one backend, and returns their certificate.
fn serve(fixture: &IngressFixture, backend_port: u16) -> Result<Arc<Identity>> {
    let identity = fixture.certificates.issue("server", &HOSTS.map(|(host, _)| host), Some("ca"))?;
    let ca = json!({"stringData": {"ca.crt": fixture.certificates.named("ca")?.chain}});
    let [service, mut slice] = service(&fixture.pods, "app", &["app"]);
    slice["ports"][0]["port"] = json!(backend_port);
    let fleet = fleet(json!({"settings": {"tls": {"http3": true}}}));
    let mut objects = vec![fleet, service, slice, tls_secret("server", &identity), object("v1", "Secret", "ca", ca)];

    for (host, annotations) in HOSTS {
        let mut ingress = ingress(host, 0, annotations.iter().copied(), &[rule(host, "/", "Prefix", "app")]);
        ingress["spec"]["tls"] = json!([{"hosts": [host], "secretName": "server"}]);
        objects.push(ingress);
    }
    fixture.serve(&objects)?;
    Ok(identity)
}

/// Runs a scenario with each client. libcurl transfers four times `mebibytes`, because it is much faster.
fn run(scenario: &str, mebibytes: usize) -> Result<()> {
    let what = format!("HTTP/3 clients: {scenario}");
    let Some(python) = program::find(&what, "python/clients/bin/python") else { return Ok(()) };
    let Some(fixture) = IngressFixture::start(&what)? else { return Ok(()) };
    serve(&fixture, SCRIPT_PORT)?;

    let home = tempfile::tempdir()?;
    for name in ["ca", "bob", "untrusted"] {
        let identity = fixture.certificates.named(name)?;
        fs::write(home.path().join(format!("{name}.crt")), &identity.chain)?;
        fs::write(home.path().join(format!("{name}.key")), identity.key.serialize_pem())?;
    }

    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/http3_scenarios.py");
    for (client, mebibytes) in [("libcurl", 4 * mebibytes), ("aioquic", mebibytes)] {
        let mut command = program::isolated(&python, home.path());
        command.env("PYTHONDONTWRITEBYTECODE", "1").arg(&script).args([client, scenario, &mebibytes.to_string()]);
        program::run(&mut command).with_context(|| format!("{client}\n{}", fixture.up.logs()))?;
    }
    Ok(())
}

#[test]
fn large_uploads_and_downloads_arrive_intact() -> Result<()> {
    run("transfers", scaled(4, 64))
}

#[test]
fn uploads_and_downloads_arrive_intact_despite_packet_loss() -> Result<()> {
    run("packet_loss", scaled(1, 16))
}

#[test]
fn a_host_requires_a_client_certificate_of_its_ca() -> Result<()> {
    run("client_certificate", 0)
}

#[test]
fn a_response_arrives_before_the_upload_has_been_read() -> Result<()> {
    run("early_response", 16)
}

#[test]
fn chromium_switches_to_http3_through_alt_svc() -> Result<()> {
    let what = "HTTP/3 in Chromium";
    if !has("chromium", what) {
        return Ok(());
    }
    let Some(fixture) = IngressFixture::start(what)? else { return Ok(()) };
    let identity = serve(&fixture, POD_PORT)?;

    let key_digest = BASE64_STANDARD.encode(digest(&SHA256, &identity.key.subject_public_key_info()));
    let trust = format!("--ignore-certificate-errors-spki-list={key_digest}");
    // Over QUIC, Chromium accepts a private CA only for the hosts in this flag. It forces QUIC only on the port that
    // the flag names, which this test never uses.
    let private_ca = "--origin-to-force-quic-on=open.test:1";
    let flags = [trust.as_str(), private_ca, "--host-resolver-rules=MAP open.test 127.0.0.1, MAP * ~NOTFOUND"];
    let mut browser = Browser::with_flags(&flags, "https://open.test/")?;
    until(TIMEOUT, "the page has loaded", || Ok(browser.value("location.host")? == "open.test"))?;
    let first = browser.value("performance.getEntriesByType('navigation')[0].nextHopProtocol")?;
    ensure!(first == "h2", "Chromium used {first} before it had seen Alt-Svc");

    // Chromium keeps using HTTP/2 until its QUIC handshake has completed.
    until(TIMEOUT, "Chromium uses HTTP/3", || Ok(post(&mut browser, 0)? == "h3 200 0"))?;
    let size = 4 << 20;
    let outcome = post(&mut browser, size)?;
    ensure!(outcome == format!("h3 200 {size}"), "{outcome}");
    let uploaded = fixture.pods.got("app").pop().and_then(|request| request.get("@bytes"));
    ensure!(uploaded == Some(size.to_string()), "the backend got {uploaded:?} bytes");
    Ok(())
}

/// Uploads and downloads `size` bytes from the page. Returns the protocol, the status and the size of the response.
fn post(browser: &mut Browser, size: usize) -> Result<serde_json::Value> {
    browser.value(&format!(
        "(async () => {{
            const timing = new Promise(resolve => new PerformanceObserver(list => {{
                list.getEntriesByName(location.origin + '/post').forEach(resolve);
            }}).observe({{type: 'resource'}}));
            const options = {{method: 'POST', body: new Uint8Array({size}), headers: {{'tell-app': 'body {size}'}}}};
            const response = await fetch('/post', options);
            const body = await response.arrayBuffer();
            return `${{(await timing).nextHopProtocol}} ${{response.status}} ${{body.byteLength}}`;
        }})()"
    ))
}
