//! Installs the previous release with its examples, and observes what runs.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use e2e::acme::PebbleOptions;
use e2e::operator::Operator;
use e2e::traffic::{AllowedCertificates, Target};
use serde_json::{Value, json};

use super::examples::Examples;
use super::{WHAT, data_file, workloads};
use crate::serial::install::gateway_fleets::acme::Acme;
use crate::serial::install::gateway_fleets::fixture::{Fixture, gateway, ingress, serves};

const CONTESTED: &str = "contested.test";
/// How long the backends may take to start.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(45);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Installation<'a> {
    pub(super) fixture: &'a Fixture,
    pub(super) acme: Acme<'a>,
    pub(super) shared_fleet: IpAddr,
    /// The address of the Gateway with its own proxies.
    pub(super) own_proxies: IpAddr,
    admin: Operator,
}

impl<'a> Installation<'a> {
    /// Installs the fixture's charts with `values.yaml` and the examples. Adds two ACME certificates, a Gateway with its
    /// own proxies and a host that two namespaces claim.
    pub(super) fn create(fixture: &'a Fixture, examples: &Examples, objects: &[Value]) -> Result<Option<Self>> {
        fixture.install("controller.replicas=1")?;
        fixture.release.is_rolled_out()?;
        workloads::apply(fixture, &examples.objects)?;
        workloads::create_secrets(fixture)?;

        let mut values = vec!["--set=controller.replicas=2,fleet.replicas=2".to_owned()];
        let values_files = examples.values_files.iter().cloned().chain([data_file("values.yaml")]);
        values.extend(values_files.map(|file| format!("--values={}", file.display())));
        let values = Vec::from_iter(values.iter().map(String::as_str));
        let Some(acme) = Acme::enable(fixture, WHAT, PebbleOptions::default(), &values)? else { return Ok(None) };
        // The webhook admits some of these only with the fleet's settings.
        workloads::apply(fixture, objects)?;

        let shared_fleet = acme.ingress("ingress.test", &json!({}), json!({}))?;
        let tls = json!({ "options": { "scalws.io/acme": "true" } });
        let own_proxies = acme.gateway("shop", "gateway.test", &json!({}), &tls)?;
        contest_a_host(fixture, shared_fleet)?;
        acme.wait_until_verified(shared_fleet, "ingress.test")?;
        acme.wait_until_verified(own_proxies, "gateway.test")?;

        let admin = Operator::new(Some(fixture.release.plane.kubeconfig()))?;
        Ok(Some(Installation { fixture, acme, shared_fleet, own_proxies, admin }))
    }

    /// Returns the certificates that are stored now: by the `NAMESPACE/NAME` of each TLS Secret, and all issued ones as
    /// `ACME`.
    pub(super) fn certificates(&self) -> Result<BTreeMap<String, AllowedCertificates>> {
        let issued = AllowedCertificates::default();
        for secret in self.acme.stored()? {
            issued.also(&chain_of(&secret)?)?;
        }
        let mut certificates = BTreeMap::from([("ACME".to_owned(), issued)]);

        let list = self.fixture.kubectl("get secrets -A --field-selector=type=kubernetes.io/tls -o json")?;
        let list: Value = serde_json::from_str(&list)?;
        for secret in list["items"].as_array().context("a list without items")? {
            let field = |key: &str| secret["metadata"][key].as_str().unwrap_or_default();
            let name = format!("{}/{}", field("namespace"), field("name"));
            certificates.insert(name, AllowedCertificates::only(&chain_of(secret)?)?);
        }
        Ok(certificates)
    }

    /// Waits until every target has its expected outcome. The error lists all that do not.
    pub(super) fn wait_until_served(&self, targets: &[Target]) -> Result<()> {
        let mut problems = Vec::new();
        let served = testkit::until(STARTUP_TIMEOUT, "every request has its expected outcome", || {
            problems.clear();
            for target in targets {
                if let Err(failure) = self.fixture.runtime.block_on(target.send(REQUEST_TIMEOUT)) {
                    let Target { protocol, host, port, path, .. } = target;
                    problems.push(format!("{protocol:?} {host}:{port}{path}: {failure:?}"));
                }
            }
            Ok(problems.is_empty())
        });

        served.with_context(|| {
            let pods = self.fixture.kubectl("get pods -A").unwrap_or_default();
            let warnings = self.fixture.kubectl("get events -A --field-selector=type=Warning").unwrap_or_default();
            format!("{}\n{pods}\n{warnings}\n{}", problems.join("\n"), self.fixture.release.logs())
        })
    }

    /// Returns a row for each host: its owner, since when it has the host, and the claims that wait.
    pub(super) fn owners(&self) -> Result<Vec<Value>> {
        Ok(serde_json::from_str(&self.admin.run("hosts --output json", 0, &[CONTESTED])?)?)
    }

    /// Returns the digests of the images that the controllers and proxies run.
    pub(super) fn image_digests(&self) -> Result<BTreeSet<String>> {
        let mut digests = BTreeSet::new();
        for component in ["controller", "proxy"] {
            let selector = format!("app.kubernetes.io/component={component}");
            let list = self.fixture.kubectl(&format!("get pods -A -l {selector} -o jsonpath={{..imageID}}"))?;
            digests.extend(list.split(' ').map(str::to_owned));
        }
        Ok(digests)
    }

    /// Waits until only pods with these image tags are left, and then for a new route in each fleet.
    pub(super) fn runs(&self, controllers: &str, proxies: &str, new_host: &str) -> Result<()> {
        let fixture = self.fixture;
        fixture.release.is_rolled_out()?;
        for (component, tag) in [("controller", controllers), ("proxy", proxies), ("gateway-proxy", proxies)] {
            fixture.until(&format!("every {component} pod runs the tag {tag}, and none is terminating"), || {
                let pods = format!("get pods -A -l app.kubernetes.io/component={component} -o jsonpath=");
                let terminating = fixture.kubectl(&format!("{pods}{{..deletionTimestamp}}"))?;
                let images = fixture.kubectl(&format!("{pods}{{..containers[*].image}}"))?;
                Ok(terminating.is_empty() && images.split(' ').all(|image| image.ends_with(&format!(":{tag}"))))
            })?;
        }

        let [_, mut route] = gateway("shop", "secure", new_host, &[]);
        route["metadata"]["name"] = new_host.into();
        fixture.apply(&[ingress("scalws", new_host), route])?;
        for address in [self.shared_fleet, self.own_proxies] {
            fixture.until(&format!("{new_host} is served at {address}"), || serves(address, 80, new_host))?;
        }
        fixture.release.is_current(2, 0)
    }
}

fn chain_of(secret: &Value) -> Result<String> {
    let encoded = secret["data"]["tls.crt"].as_str().context("no tls.crt")?;
    Ok(String::from_utf8(BASE64_STANDARD.decode(encoded)?)?)
}

/// Makes `blog` the oldest claimant of a host that `default` owns. Only the stored owner table knows who was first.
fn contest_a_host(fixture: &Fixture, address: IpAddr) -> Result<()> {
    let mut older = ingress("scalws", "blog.test");
    older["metadata"]["namespace"] = "blog".into();
    older["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]["name"] = "blog".into();
    fixture.apply(std::slice::from_ref(&older))?;

    fixture.apply(&[ingress("scalws", CONTESTED)])?;
    fixture.until("the contested host is served", || serves(address, 80, CONTESTED))?;

    // The Ingress keeps its first host. Otherwise it would be refused, and `lint --cluster` would stop the upgrade.
    let mut rule = older["spec"]["rules"][0].clone();
    rule["host"] = CONTESTED.into();
    older["spec"]["rules"].as_array_mut().context("no rules")?.push(rule);
    fixture.apply(&[older])?;
    fixture.until("the edit has lost the path", || {
        let conflicts = fixture.kubectl("get events -n blog --field-selector=reason=PathConflict -o name")?;
        Ok(!conflicts.is_empty())
    })
}
