//! Only the hosts that ask for a certificate and may have one cause an order.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use e2e::acme::{Counts, PebbleOptions};
use e2e::cluster::gateway_api_crds;
use e2e::http_client::Connection;
use e2e::shop::tls_secret;
use http::Request;
use http::header::{AUTHORIZATION, HOST};
use http_body_util::Full;
use serde_json::{Value, json};
use status::AcmeState;

use super::fixture::{Fixture, Options, TEAM};
use super::objects::{ingress, namespace};

const POLICY: &str = "--acme-secret-wait 1s --acme-domains team=example.com --acme-domains visitor=example.com";

const GATEWAY: &str = "
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: scalws}
spec:
  controllerName: scalws.io/gateway-controller
  parametersRef: {group: scalws.io, kind: ProxyFleet, namespace: scalws, name: default}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: web, namespace: team}
spec:
  gatewayClassName: scalws
  allowedListeners: {namespaces: {from: Same}}
  listeners:
  - {name: acme, port: 443, protocol: HTTPS, hostname: gateway.example.com, tls: {options: {scalws.io/acme: 'true'}}}
  - {name: secret, port: 443, protocol: HTTPS, hostname: not-opted-in.example.com, tls: {certificateRefs: [{name: absent}]}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: ListenerSet
metadata: {name: more, namespace: team}
spec:
  parentRef: {name: web}
  listeners:
  - {name: acme, port: 443, protocol: HTTPS, hostname: set.example.com, tls: {options: {scalws.io/acme: 'true'}}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web, namespace: team}
spec:
  parentRefs: [{name: web, sectionName: acme}, {kind: ListenerSet, name: more}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
";

#[test]
fn entitled_hosts_are_served_with_a_certificate_and_no_others_cause_an_order() -> Result<()> {
    let what = "ACME issuance";
    let Some(crds) = gateway_api_crds(what, "v1.7.0/standard") else { return Ok(()) };
    let pebble = PebbleOptions { blocked: vec!["blocked.example.com".to_owned()], ..PebbleOptions::default() };
    let Some(mut fixture) = Fixture::start(what, &Options { pebble, ..Options::default() })? else { return Ok(()) };
    fixture.environment.plane.install_crds(&crds)?;
    fixture.run_controllers(POLICY)?;

    redirects_and_access_control_do_not_block_validation(&fixture).context("access control")?;
    listeners_opt_in(&fixture).context("Gateway API")?;
    other_hosts_cause_no_order(&fixture).context("no order")?;
    // This host waits for its Secret too, so any order for the earlier ones comes before its own.
    a_secret_that_appears_later_wins(&fixture).context("a later Secret")?;
    let expected = Counts { accounts: 1, orders: 5, validations: 5, failed_validations: 0, certificates: 5 };
    ensure!(fixture.pebble.counts() == expected, "{}", fixture.logs());
    fixture.wait_metric("scalws_controller_acme_orders_total", r#"result="issued""#, 5.0)?;

    the_error_of_the_ca_is_reported(&fixture).context("the CA's error")?;
    a_malformed_policy_stops_issuance(&mut fixture).context("a malformed policy")?;
    fixture.finish()
}

fn redirects_and_access_control_do_not_block_validation(fixture: &Fixture) -> Result<()> {
    let (private, closed) = ("private.example.com", "closed.example.com");
    let guarded = |host, allowed: &str| {
        let mut ingress = ingress(TEAM, host);
        ingress["metadata"]["annotations"] = json!({
            "nginx.ingress.kubernetes.io/force-ssl-redirect": "true",
            "nginx.ingress.kubernetes.io/whitelist-source-range": allowed,
            "nginx.ingress.kubernetes.io/auth-type": "basic",
            "nginx.ingress.kubernetes.io/auth-secret": "users",
        });
        ingress
    };
    let users = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "users", "namespace": TEAM },
        "stringData": { "auth": "ann:$apr1$salt$.GqjPUFN/bZBc8acjwZ.4/" },
    });
    fixture.apply(&[users, guarded(private, "127.0.0.0/8"), guarded(closed, "203.0.113.0/24")])?;
    let root = fixture.pebble.root();
    fixture.wait_https(closed, root, 403)?;
    fixture.wait_https(private, root, 401)?;
    for pod in &fixture.proxies {
        fixture.block_on(async {
            // The credentials are ann:open.
            let request = Request::get("/").header(HOST, private).header(AUTHORIZATION, "Basic YW5uOm9wZW4=");
            let mut tls = Connection::open_tls_at((pod.ip, 443).into(), private, root).await?;
            let reply = tls.request(request.body(Full::new(Bytes::new()))?).await?;
            ensure!(reply.status == 200 && reply.echo("pod") == pod.name, "{reply:?}");
            let mut plain = Connection::open_at((pod.ip, 80).into()).await?;
            let reply = plain.get(private, "/").await?;
            ensure!(reply.status == 308, "plain HTTP is not redirected: {reply:?}");
            let reply = plain.get(closed, "/.well-known/acme-challenge/unknown").await?;
            ensure!(matches!(reply.status.as_u16(), 308 | 403), "an unknown token is not routed: {reply:?}");
            Ok(())
        })?;
    }
    fixture.wait_state(TEAM, private, AcmeState::Issued, "")?;
    fixture.wait_event(TEAM, private, "Normal CertificateIssued", private)
}

fn listeners_opt_in(fixture: &Fixture) -> Result<()> {
    fixture.environment.plane.apply(GATEWAY)?;
    for (kind, name, host) in [("Gateway", "web", "gateway.example.com"), ("ListenerSet", "more", "set.example.com")] {
        fixture.wait_served(host)?;
        fixture.wait_event(TEAM, name, "Normal CertificateIssued", host)?;
        let status = fixture.status(&format!("{kind}/{TEAM}/{name}"))?;
        ensure!(status.len() == 1 && status[0].host == host, "{status:?}");
    }
    Ok(())
}

/// Returns an Ingress that names a Secret.
fn named(namespace: &str, host: &str) -> Value {
    let mut ingress = ingress(namespace, host);
    ingress["spec"]["tls"][0]["secretName"] = json!(host);
    ingress
}

fn other_hosts_cause_no_order(fixture: &Fixture) -> Result<()> {
    let mut managed = named(TEAM, "cert-manager.example.com");
    managed["metadata"]["annotations"] = json!({ "cert-manager.io/cluster-issuer": "letsencrypt" });
    let mut plain = ingress(TEAM, "plain.example.com");
    plain["spec"]["tls"] = json!([]);
    let (covered, secret) = tls_secret(TEAM, "covered.example.com", "covered.example.com")?;
    fixture.environment.plane.apply(&secret)?;
    fixture.apply(&[namespace("visitor"), namespace("unlisted")].concat())?;
    fixture.apply(&[managed, plain, named(TEAM, "covered.example.com")])?;
    fixture.wait_https("covered.example.com", &covered, 200)?;
    fixture.apply(&[
        // The namespace that does not own the host asks for the certificate, and the owner does not. Both Ingresses
        // may be created in the same second, so its name must sort after the owner's.
        ingress("visitor", "plain.example.com"),
        ingress("unlisted", "unlisted.example.com"),
        ingress(TEAM, "notexample.com"),
    ])?;
    for host in ["plain.example.com", "unknown.example.com"] {
        ensure!(fixture.https(&fixture.proxies[0], host, fixture.pebble.root()).is_err(), "{host} has a certificate");
    }

    for (namespace, host) in [("unlisted", "unlisted.example.com"), (TEAM, "notexample.com")] {
        fixture.wait_state(namespace, host, AcmeState::Denied, "")?;
        fixture.wait_event(namespace, host, "Warning CertificateDenied", host)?;
    }
    fixture.wait_event("visitor", "plain.example.com", "Warning HostConflict", "")?;
    for object in ["visitor/plain", "team/plain", "team/cert-manager", "team/covered"] {
        let status = fixture.status(&format!("Ingress/{object}.example.com"))?;
        ensure!(status.is_empty(), "{object} asks for a certificate: {status:?}");
    }
    Ok(())
}

fn a_secret_that_appears_later_wins(fixture: &Fixture) -> Result<()> {
    let host = "later.example.com";
    fixture.apply(&[named(TEAM, host)])?;
    fixture.wait_served(host)?;
    let (certificate, secret) = tls_secret(TEAM, host, host)?;
    fixture.environment.plane.apply(&secret)?;
    fixture.wait_https(host, &certificate, 200)
}

fn the_error_of_the_ca_is_reported(fixture: &Fixture) -> Result<()> {
    fixture.pebble.resolve("elsewhere.example.com", [127, 0, 4, 99].into());
    let errors = [("blocked.example.com", "forbidden by policy"), ("elsewhere.example.com", "connection refused")];
    fixture.apply(&errors.map(|(host, _)| ingress(TEAM, host)))?;
    for (host, error) in errors {
        fixture.wait_state(TEAM, host, AcmeState::Failed, error)?;
        fixture.wait_event(TEAM, host, "Warning CertificateFailed", error)?;
        fixture.delete(TEAM, &format!("ingress/{host}"))?;
    }
    Ok(())
}

fn a_malformed_policy_stops_issuance(fixture: &mut Fixture) -> Result<()> {
    let (host, before) = ("stopped.example.com", fixture.pebble.counts());
    fixture.run_controllers(&format!("{POLICY} --acme-domains no-equals-sign"))?;
    fixture.apply(&[ingress(TEAM, host)])?;
    fixture.wait_state(TEAM, host, AcmeState::Denied, "value 3 of --acme-domains is malformed")?;
    fixture.wait_event(TEAM, host, "Warning CertificateDenied", "malformed")?;
    ensure!(fixture.pebble.counts() == before, "{}", fixture.logs());
    // A typo in the policy must not take certificates away.
    fixture.wait_served("gateway.example.com")?;

    fixture.run_controllers(POLICY)?;
    fixture.wait_served(host)
}
