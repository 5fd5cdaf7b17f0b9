//! The chart's ACME values must lead to certificates from Pebble, which validates through the Services of the fleets.

mod nightly;

use std::net::IpAddr;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use e2e::acme::{Pebble, PebbleOptions};
use e2e::cluster::release::NAMESPACE;
use e2e::http_client::Connection;
use e2e::operator::Operator;
use e2e::secrets::Secrets;
use serde_json::{Value, json};

use super::fixture::{Fixture, NODE, gateway, ingress, serves};

const STORE: &str = "scalws-system-acme";

/// A release with ACME, and its CA.
pub(super) struct Acme<'a> {
    fixture: &'a Fixture,
    pebble: Pebble,
}

impl<'a> Acme<'a> {
    /// Starts Pebble and upgrades the release to use it, with one proxy in the shared fleet and further `values`.
    pub(super) fn enable(
        fixture: &'a Fixture,
        what: &str,
        options: PebbleOptions,
        values: &[&str],
    ) -> Result<Option<Acme<'a>>> {
        let Some(pebble) = Pebble::start(what, &PebbleOptions { ip: NODE, ..options })? else { return Ok(None) };
        let acme = Acme { fixture, pebble };
        acme.helm(
            &[&["upgrade", "--reset-then-reuse-values", "--set=controller.replicas=1,fleet.replicas=1"], values]
                .concat(),
        )?;
        fixture.release.is_rolled_out()?;
        Ok(Some(acme))
    }

    fn helm(&self, arguments: &[&str]) -> Result<String> {
        let directory = self.pebble.directory();
        let values = format!("--set=acme.directory={directory},acme.contact=admin@example.com,acme.acceptTerms=true");
        let bundle = format!("--set-file=acme.caBundle={}", self.pebble.ca_file().display());
        let release = ["scalws", &self.fixture.chart("scalws"), &values, &bundle];
        self.fixture.release.plane.helm(&[arguments, &release, NAMESPACE].concat())
    }

    /// Points `host` at `address` and waits until it is served on port 80, so that no validation has a reason to fail.
    fn publish(&self, host: &str, address: IpAddr) -> Result<IpAddr> {
        let IpAddr::V4(v4) = address else { bail!("{address} is not an IPv4 address") };
        self.pebble.resolve(host, v4);
        self.fixture.until(&format!("{host} is served on port 80"), || serves(address, 80, host))?;
        Ok(address)
    }

    /// Creates an Ingress in `default` whose Secret, if `tls` names one, does not exist. Returns its address.
    pub(super) fn ingress(&self, host: &str, annotations: &Value, mut tls: Value) -> Result<IpAddr> {
        let mut ingress = ingress("scalws", host);
        ingress["metadata"]["annotations"] = annotations.clone();
        self.fixture.apply(std::slice::from_ref(&ingress))?;
        let mut address = String::new();
        self.fixture.until(&format!("Ingress {host} has an address"), || {
            address = self.fixture.kubectl(&format!("get ingress {host} -o jsonpath={{.status..ip}}"))?;
            Ok(!address.is_empty())
        })?;
        let address = self.publish(host, address.parse()?)?;
        tls["hosts"] = json!([host]);
        ingress["spec"]["tls"] = json!([tls]);
        self.fixture.apply(&[ingress]).map(|()| address)
    }

    /// Creates the Gateway `secure` with its own fleet and an HTTPS listener with `tls`. Returns its address.
    pub(super) fn gateway(&self, namespace: &str, host: &str, annotations: &Value, tls: &Value) -> Result<IpAddr> {
        let mut objects = gateway(namespace, "secure", host, &[80]);
        objects[0]["metadata"]["annotations"] = annotations.clone();
        self.fixture.apply(&objects)?;
        let address = self.publish(host, self.fixture.address(namespace, "secure")?)?;
        let https = json!({ "name": "https", "port": 443, "protocol": "HTTPS", "hostname": host, "tls": tls });
        objects[0]["spec"]["listeners"].as_array_mut().context("no listeners")?.push(https);
        self.fixture.apply(&objects).map(|()| address)
    }

    /// Waits for a response from the backend over a connection that is verified against Pebble's root.
    pub(super) fn wait_until_verified(&self, address: IpAddr, host: &str) -> Result<()> {
        let get = || async {
            Connection::open_tls_at((address, 443).into(), host, self.pebble.root()).await?.get(host, "/").await
        };
        let verified = self.fixture.until(&format!("{host} is served with a certificate from Pebble"), || {
            let reply = self.fixture.runtime.block_on(get());
            Ok(reply.is_ok_and(|reply| String::from_utf8_lossy(&reply.body).contains("default/web")))
        });
        verified.with_context(|| {
            let events = self.fixture.kubectl("get events -A --field-selector=involvedObject.kind!=Pod");
            format!("{}\n{}", events.unwrap_or_default(), self.pebble.logs())
        })
    }

    /// Returns the certificate Secrets in the store.
    pub(super) fn stored(&self) -> Result<Vec<Value>> {
        let list = self.fixture.kubectl(&format!("get secrets -n {STORE} -l scalws.io/acme=certificate -o json"))?;
        Ok(serde_json::from_value(serde_json::from_str::<Value>(&list)?["items"].take())?)
    }

    /// Fails unless the CA received exactly `count` orders, and fulfilled each without a failed validation.
    pub(super) fn ensure_orders(&self, count: usize) -> Result<()> {
        let counts = self.pebble.counts();
        let seen = [counts.orders, counts.validations, counts.certificates];
        ensure!(seen == [count; 3] && counts.failed_validations == 0, "{}", self.pebble.logs());
        Ok(())
    }
}

fn no_key_is_in_a_dump(admin: &Operator, stored: &[Value]) -> Result<()> {
    let mut secrets = Secrets::default();
    for secret in stored {
        let key = BASE64_STANDARD.decode(secret["data"]["tls.key"].as_str().context("no tls.key")?)?;
        secrets.add_key(&secret["metadata"]["name"].to_string(), &String::from_utf8(key)?)?;
    }
    let dump = admin.dump("dump", &[("status.json", "issued"), ("controller.log", "ingress.test")])?;
    secrets.search()?.none_in(&dump).map(drop)
}

/// Switches ACME on, limits the controllers to two namespaces, and finally uninstalls the release.
pub(super) fn three_values_lead_to_certificates_that_outlive_the_release(fixture: &Fixture) -> Result<()> {
    let began = Instant::now();
    let values = ["--set=controller.watchNamespaces={default,shop}"];
    let generation = || {
        let text =
            fixture.kubectl("get validatingwebhookconfigurations -o jsonpath={.items[0].metadata.generation}")?;
        anyhow::Ok(text.parse::<u32>()?)
    };
    let before = generation()?;
    let Some(acme) = Acme::enable(fixture, "ACME through the chart", PebbleOptions::default(), &values)? else {
        return Ok(());
    };
    // Helm adds a match condition. Had it reset caBundle too, the leader would have written again.
    ensure!(generation()? == before + 1, "helm upgrade and the controller both changed the webhook");
    let shared = acme.ingress("ingress.test", &json!({}), json!({}))?;
    let own = acme.gateway("shop", "gateway.test", &json!({}), &json!({ "options": { "scalws.io/acme": "true" } }))?;
    acme.wait_until_verified(shared, "ingress.test")?;
    acme.wait_until_verified(own, "gateway.test")?;
    acme.ensure_orders(2)?;
    let stored = acme.stored()?;
    ensure!(stored.len() == 2, "the store has {} certificates", stored.len());
    no_key_is_in_a_dump(&Operator::new(Some(fixture.release.plane.kubeconfig()))?, &stored)?;

    fixture.release.plane.helm(&[&["uninstall", "scalws"], NAMESPACE].concat())?;
    let phase = fixture.kubectl(&format!("get namespace {STORE} -o jsonpath={{.status.phase}}"))?;
    ensure!(phase == "Active" && acme.stored()?.len() == 2, "uninstalling deleted the store");
    // Helm refuses to install over a namespace that it cannot adopt.
    acme.helm(&["install", "--dry-run=server"])?;
    eprintln!("ACME took {:.0} s", began.elapsed().as_secs_f64());
    Ok(())
}
