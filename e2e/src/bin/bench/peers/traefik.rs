//! This module runs Traefik with its Gateway API provider.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use e2e::replicas::HTTP;
use e2e::replicas::workload::concurrently;
use serde_json::{Value, json};

use super::cluster::{Cluster, FLAPPING, PORT, namespace_of, parent, routes_in};
use super::running::Running;

pub(super) const CONTROLLER: &str = "traefik.io/gateway-controller";
pub(super) const SETTINGS: &str = "no throttle, the experimental fastProxy, a default certificate, no access log and \
    no metrics. The routes already have Traefik's status at the start. The route with retries comes from the file \
    provider, with a retry middleware and a passive health check";

const FLAGS: [&str; 5] = [
    "--providers.kubernetesgateway",
    "--providers.providersthrottleduration=0s",
    "--experimental.fastproxy",
    "--global.checknewversion=false",
    "--global.sendanonymoususage=false",
];

pub(super) fn start(cluster: &Cluster, traefik: &Path) -> Result<Running> {
    write_status(cluster)?;
    let file = cluster.environment.dir.path().join("traefik.yaml");
    fs::write(&file, json!({ "http": retried_route(), "tls": default_certificate()? }).to_string())?;

    let mut command = Command::new(traefik);
    command.args(FLAGS).arg(format!("--entrypoints.web.address=:{HTTP}"));
    command.arg(format!("--providers.file.filename={}", file.display())).arg("--providers.file.watch=false");
    Ok(Running::of(vec![cluster.spawn(&mut command)?]))
}

/// Gives each route the status that Traefik would write. Version 3.7.1 serves no route until all have a status, and
/// writes five per second, with no setting for that rate.
fn write_status(cluster: &Cluster) -> Result<()> {
    let conditions = ["Accepted", "ResolvedRefs"].map(|name| {
        json!({
            "type": name, "reason": name, "status": "True", "message": "",
            "observedGeneration": 1, "lastTransitionTime": "2026-01-01T00:00:00Z",
        })
    });
    let parents = json!([{ "parentRef": parent(), "controllerName": CONTROLLER, "conditions": conditions }]);
    let patch = json!({ "status": { "parents": parents } });
    cluster.environment.runtime.block_on(concurrently(0..cluster.routes, async |number| {
        cluster.workload.patch(&format!("{}/app-{number}/status", routes_in(&namespace_of(number))), &patch).await
    }))
}

/// Returns a router that overrides the HTTPRoute `retried`. The Gateway API provider ignores `retry`, and has no
/// passive health check.
fn retried_route() -> Value {
    let servers: Vec<_> = FLAPPING.addresses.iter().map(|ip| json!({ "url": format!("http://{ip}:{PORT}") })).collect();
    let router = json!({ "rule": "Host(`retried.test`)", "priority": 1_000_000, "middlewares": ["retry"], "service": "flapping" });
    json!({
        "routers": { "retried": router },
        "middlewares": { "retry": { "retry": { "attempts": 3, "status": ["500-504"] } } },
        "services": { "flapping": { "loadBalancer": { "servers": servers, "passiveHealthCheck": { "maxFailedAttempts": 1 } } } },
    })
}

/// Without a default certificate, Traefik generates an RSA key for every change.
fn default_certificate() -> Result<Value> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = rcgen::CertificateParams::new(["default.test".to_owned()])?.self_signed(&key)?;
    let pair = json!({ "certFile": certificate.pem(), "keyFile": key.serialize_pem() });
    Ok(json!({ "stores": { "default": { "defaultCertificate": pair } } }))
}
