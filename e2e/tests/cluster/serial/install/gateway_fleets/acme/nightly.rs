//! cert-manager must obtain certificates through our proxies while our own ACME is on. The CA requires
//! external account binding, which also covers those values of the chart.

use std::fs::{self, File};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use e2e::acme::PebbleOptions;
use e2e::cluster::{Settings, built};
use e2e::markdown;
use e2e::process::{ChildGuard, tail};
use serde_json::{Value, json};

use super::{Acme, Fixture};

const WHAT: &str = "cert-manager on a cluster with a node";
const GUIDE: &str = include_str!("../../../../../../../docs/guides/cert-manager.md");
const HMAC_KEY: &str = "YW4gSE1BQyBrZXkgdGhhdCBvbmx5IHRoaXMgdGVzdCB1c2Vz";

fn issuer(acme: &Acme, name: &str, http01: &Value) -> Result<Value> {
    let spec = json!({ "acme": {
        "server": acme.pebble.directory(),
        "caBundle": BASE64_STANDARD.encode(fs::read(acme.pebble.ca_file())?),
        "privateKeySecretRef": { "name": name },
        "externalAccountBinding": { "keyID": "kid", "keySecretRef": { "name": "eab", "key": "secret" } },
        "solvers": [{ "http01": http01 }],
    } });
    let metadata = json!({ "name": name, "namespace": "default" });
    Ok(json!({ "apiVersion": "cert-manager.io/v1", "kind": "Issuer", "metadata": metadata, "spec": spec }))
}

/// Fails unless the API server accepts the objects of the guide, which needs cert-manager's CRDs.
fn validate_guide(fixture: &Fixture) -> Result<()> {
    let create = ["create", "--dry-run=server", "--validate=strict", "--filename=-"];
    for (language, text) in markdown::blocks(GUIDE) {
        if language == "yaml" && text.contains("apiVersion:") {
            fixture.release.plane.kubectl_stdin(&text, &create).context(text)?;
        }
    }
    Ok(())
}

fn obtain_certificates(acme: &Acme) -> Result<()> {
    let parent = json!({ "kind": "Gateway", "namespace": "default", "name": "secure" });
    acme.fixture.apply(&[
        issuer(acme, "ingress", &json!({ "ingress": { "ingressClassName": "scalws" } }))?,
        issuer(acme, "route", &json!({ "gatewayHTTPRoute": { "parentRefs": [parent] } }))?,
    ])?;
    let issued_by = |issuer: &str| json!({ "cert-manager.io/issuer": issuer });
    let shared = acme.ingress("ingress.test", &issued_by("ingress"), json!({ "secretName": "ingress-tls" }))?;
    let tls = json!({ "certificateRefs": [{ "name": "gateway-tls" }], "options": { "scalws.io/acme": "true" } });
    let own = acme.gateway("default", "gateway.test", &issued_by("route"), &tls)?;
    acme.ingress("ours.test", &json!({}), json!({ "secretName": "absent" }))?;
    for (address, host) in [(shared, "ingress.test"), (own, "gateway.test"), (shared, "ours.test")] {
        acme.wait_until_verified(address, host)?;
    }
    acme.fixture.kubectl("wait certificate/ingress-tls certificate/gateway-tls --for=condition=Ready")?;
    let stored: Vec<_> = acme.stored()?.iter().map(|secret| secret["metadata"]["name"].to_string()).collect();
    ensure!(stored.len() == 1 && stored[0].contains("ours"), "the store has {stored:?}");
    acme.ensure_orders(3)
}

#[test]
fn cert_manager_solves_challenges_with_an_ingress_and_an_http_route_and_we_skip_its_hosts() -> Result<()> {
    let files = ["cert-manager", "acmesolver", "cert-manager-crds"].map(built);
    let [Some(controller), Some(solver), Some(crds)] = files else {
        testkit::not_run(WHAT, "missing: cert-manager; `cargo xtask nightly serial cert_manager` builds it");
        return Ok(());
    };
    let Some(fixture) = Fixture::start(WHAT, Settings::default(), 1, &["shop"])? else { return Ok(()) };
    for namespace in ["default", "scalws-system"] {
        fixture.kubectl(&format!("create secret generic eab -n {namespace} --from-literal=secret={HMAC_KEY}"))?;
    }
    let options = PebbleOptions { external_account: Some(("kid".into(), HMAC_KEY.into())), ..PebbleOptions::default() };
    let binding = "--set=acme.externalAccount.keyId=kid,acme.externalAccount.secretName=eab";
    // Without the wait for a named Secret, only the annotations keep us from ordering before cert-manager.
    let values = ["--set=controller.extraArgs={--acme-secret-wait=0s}", binding];
    let Some(acme) = Acme::enable(&fixture, WHAT, options, &values)? else { return Ok(()) };
    let plane = &fixture.release.plane;
    // kubectl does not follow a link to a directory.
    plane.install_crds(&crds.canonicalize()?)?;
    validate_guide(&fixture)?;
    plane.image_of_file(&solver)?;

    let log = tempfile::NamedTempFile::new()?;
    let mut command = Command::new(controller);
    command.env_clear().arg("--solver-image=localhost/acmesolver:1").arg("--kubeconfig").arg(plane.kubeconfig());
    command.arg(format!("--nameserver={}", acme.pebble.resolver())).stderr(File::create(&log)?);
    let _cert_manager = ChildGuard::spawn(&mut command)?;
    obtain_certificates(&acme).with_context(|| format!("cert-manager:\n{}", tail(log.path(), 40)))
}
