//! An upgrade from an earlier commit and a rollback must fail no request, order no certificate and move no host.

use std::net::IpAddr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use e2e::acme::PebbleOptions;
use e2e::cluster::Settings;
use e2e::cluster::release::{NAMESPACE, charts};
use e2e::operator::Operator;
use e2e::traffic::{AllowedCertificates, Plan, Protocol, Target, Traffic};
use serde_json::{Value, json};

use super::super::acme::Acme;
use super::super::fixture::{Fixture, gateway, ingress, serves};

const WHAT: &str = "an upgrade from an earlier commit";
/// The variable that names the tree of the earlier commit, with its binaries in `target/debug`.
const PREVIOUS: &str = "SCALWS_UPGRADE_FROM";
/// The only Service with a backend. A request that another namespace takes over fails.
const BACKEND: &[&str] = &["default/web"];
const CONTESTED: &str = "contested.test";

struct Installation<'a> {
    fixture: &'a Fixture,
    admin: Operator,
    /// The addresses of the shared fleet and of the Gateway with its own fleet.
    shared: IpAddr,
    own: IpAddr,
}

impl Installation<'_> {
    /// Returns the owner of the contested host, since when it has the host, and the claims that wait.
    fn owners(&self) -> Result<Value> {
        let hosts: Value = serde_json::from_str(&self.admin.run("hosts --output json", 0, &[CONTESTED])?)?;
        let mut rows = hosts.as_array().context("not a list")?.iter();
        rows.find(|row| row["host"] == CONTESTED).cloned().context("the contested host has no owner")
    }

    /// Waits until only pods with these image tags are left, and then for a new route in each fleet.
    fn runs(&self, controllers: &str, proxies: &str, new_host: &str) -> Result<()> {
        let fixture = self.fixture;
        for (component, tag) in [("controller", controllers), ("proxy", proxies), ("gateway-proxy", proxies)] {
            fixture.until(&format!("every {component} pod runs the tag {tag}"), || {
                let selector = format!("app.kubernetes.io/component={component}");
                let images =
                    fixture.kubectl(&format!("get pods -A -l {selector} -o jsonpath={{..containers[*].image}}"))?;
                Ok(!images.is_empty() && images.split(' ').all(|image| image.ends_with(&format!(":{tag}"))))
            })?;
        }
        fixture.release.is_rolled_out()?;
        let [_, mut route] = gateway("shop", "secure", new_host, &[]);
        route["metadata"]["name"] = new_host.into();
        fixture.apply(&[ingress("scalws", new_host), route])?;
        for address in [self.shared, self.own] {
            fixture.until(&format!("{new_host} is served at {address}"), || serves(address, 80, new_host))?;
        }
        fixture.release.is_current(2, 0)
    }
}

/// Makes `blog` the oldest claimant of a host that `default` owns. Only the stored owner table knows who was first.
fn contest_a_host(fixture: &Fixture, address: IpAddr) -> Result<()> {
    let mut older = ingress("scalws", "blog.test");
    older["metadata"]["namespace"] = "blog".into();
    fixture.apply(std::slice::from_ref(&older))?;
    let conflicts = || fixture.kubectl("get events -n blog --field-selector=reason=HostConflict -o name");
    fixture.apply(&[ingress("scalws", CONTESTED)])?;
    fixture.until("the contested host is served", || serves(address, 80, CONTESTED))?;
    older["spec"]["rules"][0]["host"] = CONTESTED.into();
    fixture.apply(&[older])?;
    fixture.until("the edit has lost the host", || Ok(!conflicts()?.is_empty()))
}

/// Returns requests in every protocol. A handshake must present one of the certificates that are stored now.
fn targets(acme: &Acme, installation: &Installation) -> Result<Vec<Target>> {
    let certificates = AllowedCertificates::default();
    for secret in acme.stored()? {
        let chain = BASE64_STANDARD.decode(secret["data"]["tls.crt"].as_str().context("no tls.crt")?)?;
        certificates.also(&String::from_utf8(chain)?)?;
    }
    let mut targets = vec![Target { address: installation.shared, ..Target::http(80, CONTESTED, BACKEND) }];
    for (address, host) in [(installation.shared, "ingress.test"), (installation.own, "gateway.test")] {
        for protocol in [Protocol::Http1, Protocol::Http2, Protocol::WebSocket] {
            targets.push(Target { address, protocol, ..Target::https(443, host, BACKEND, &certificates) });
        }
    }
    Ok(targets)
}

/// Follows docs/guides/upgrade.md: an upgrade at once, a rollback, and an upgrade in two steps.
fn upgrade_and_roll_back(installation: &Installation, traffic: &Traffic) -> Result<()> {
    let helm = |arguments: &[&str]| installation.fixture.release.plane.helm(&[arguments, NAMESPACE].concat());
    let upgrade =
        |values| helm(&["upgrade", "scalws", &charts("scalws"), "--reset-then-reuse-values", "--set", values]);
    let owners = installation.owners()?;
    let check = |controllers, proxies, new_host| {
        installation.runs(controllers, proxies, new_host)?;
        let now = installation.owners()?;
        ensure!(now == owners, "the owners changed from {owners} to {now}");
        eprintln!("controllers {controllers}, proxies {proxies}: {} responses so far", traffic.responses());
        Ok(())
    };

    traffic.set_phase("upgrade");
    helm(&["upgrade", "scalws-crds", &charts("scalws-crds")])?;
    upgrade("image.tag=next")?;
    check("next", "next", "upgraded.test")?;
    traffic.set_phase("rollback");
    helm(&["rollback", "scalws"])?;
    check("previous", "previous", "rolled-back.test")?;
    traffic.set_phase("upgrade of the controllers");
    upgrade("image.tag=previous,controller.image.tag=next")?;
    check("next", "previous", "mixed.test")?;
    traffic.set_phase("upgrade of the proxies");
    upgrade("image.tag=next,controller.image.tag=")?;
    check("next", "next", "upgraded-again.test")
}

#[test]
fn an_upgrade_and_a_rollback_fail_no_request_and_move_no_host() -> Result<()> {
    let Some(previous) = std::env::var_os(PREVIOUS) else {
        testkit::not_run(WHAT, "missing: the earlier commit; `cargo xtask nightly upgrade` builds it");
        return Ok(());
    };
    let previous = Path::new(&previous);
    let Some(mut fixture) = Fixture::start_empty(WHAT, Settings::default(), &["shop", "blog"])? else { return Ok(()) };
    fixture.release.plane.images_from(&previous.join("target/debug"), &["previous"])?;
    fixture.release.plane.images(&["next"])?;
    fixture.charts = previous.join("charts");
    fixture.install("image.tag=previous,fleet.drain.delaySeconds=5,fleet.drain.timeoutSeconds=10")?;
    let replicas = "--set=controller.replicas=2,fleet.replicas=2";
    let Some(acme) = Acme::enable(&fixture, WHAT, PebbleOptions::default(), &[replicas])? else { return Ok(()) };

    let shared = acme.ingress("ingress.test", &json!({}), json!({}))?;
    let own = acme.gateway("shop", "gateway.test", &json!({}), &json!({ "options": { "scalws.io/acme": "true" } }))?;
    contest_a_host(&fixture, shared)?;
    acme.wait_until_verified(shared, "ingress.test")?;
    acme.wait_until_verified(own, "gateway.test")?;
    let admin = Operator::new(Some(fixture.release.plane.kubeconfig()))?;
    let installation = Installation { fixture: &fixture, admin, shared, own };
    installation.runs("previous", "previous", "installed.test")?;

    let traffic = Traffic::start(Plan { per_second: 50, ..Plan::of(targets(&acme, &installation)?) })?;
    let result = upgrade_and_roll_back(&installation, &traffic);
    let report = traffic.stop()?;
    eprintln!("{report}");
    result?;
    ensure!(report.failed.is_empty(), "{:#?}\n{}", report.failed, fixture.release.logs());
    acme.ensure_orders(2)
}
