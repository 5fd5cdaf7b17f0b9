//! Defines the objects and flags of the recorded controller, and what is kept of its status API.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::stored_formats::fake_cluster::CLUSTER_FLAGS;
use crate::stored_formats::json::{items, text};
use crate::stored_formats::sandbox::{SOCKET, Sandbox};

/// The hosts that get a certificate, wait for a proxy to serve their challenge, and are refused by the ACME CA.
pub(super) const ISSUED: &str = "issued.example.com";
pub(super) const PENDING: &str = "pending.example.com";
pub(super) const REFUSED: &str = "refused.example.com";
/// The host whose Ingress is deleted, so that its row in the owner table is released.
pub(super) const RELEASED: &str = "released.example.com";
/// The conditions that exist only while they are false, and only while they are true.
pub(super) const APPLIED: &str = "scalws.io/Applied";
pub(super) const LIVE: &str = "scalws.io/Live";
/// The file of the fixture with a Gateway that has the condition [`APPLIED`].
pub(super) const UNAPPLIED: &str = "unapplied-gateway.json";
/// The running translation step, beside the admin socket.
pub(super) const STEP: &str = "run/controller.step";

/// Where the controller reads its objects and stores its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Cluster,
    Directory,
}

impl Mode {
    /// Returns the name of the fixture in the directory of a release.
    pub(super) fn fixture(self) -> &'static str {
        match self {
            Mode::Cluster => "cluster",
            Mode::Directory => "directory",
        }
    }

    /// Returns the address of the ACME CA. Accounts and orders belong to its URL, so it is the same in every run.
    pub(super) fn acme_address(self) -> (Ipv4Addr, SocketAddr) {
        let ip = Ipv4Addr::new(127, 0, 86, 1 + self as u8);
        (ip, (ip, 14_000).into())
    }

    /// Returns the controller's flags. Agents with join tokens rule out provisioning.
    pub(super) fn flags(self, has_agents: bool) -> String {
        let acme = format!(
            "--acme-directory https://{}/dir --acme-ca-bundle acme-ca.crt --acme-accept-terms \
             --acme-contact admin@example.com --acme-retry-delay 4h",
            self.acme_address().1
        );
        if self == Mode::Directory {
            return format!("--manifests manifests --leader-elect=false --ca-dir ca --acme-store acme {acme}");
        }
        let provisioning = if has_agents { "" } else { "--agent-auth pod-token --provision-gateways" };
        format!(
            "{CLUSTER_FLAGS} --ca-configmap scalws/scalws-ca-bundle --claims-configmap scalws/scalws-claims \
             --acme-namespace acme {acme} {provisioning}"
        )
    }
}

/// Returns an Ingress with `paths` paths on each host.
pub(super) fn ingress(namespace: &str, name: &str, class: &str, hosts: &[impl AsRef<str>], paths: usize) -> Value {
    let backend = json!({ "service": { "name": "web", "port": { "number": 80 } } });
    let path = |number| json!({ "path": format!("/{}", "p".repeat(number)), "pathType": "Prefix", "backend": backend });
    let paths: Vec<Value> = (0..paths).map(path).collect();
    let rules: Vec<Value> =
        hosts.iter().map(|host| json!({ "host": host.as_ref(), "http": { "paths": paths } })).collect();
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": { "namespace": namespace, "name": name },
        "spec": { "ingressClassName": class, "rules": rules },
    })
}

/// Returns the Ingresses that ask for a certificate.
pub(super) fn acme_ingresses() -> [Value; 3] {
    [(ISSUED, "edge"), (PENDING, "idle"), (REFUSED, "edge")].map(|(host, class)| {
        let mut ingress = ingress("shop", host, class, &[host], 1);
        ingress["spec"]["tls"] = json!([{ "hosts": [host] }]);
        ingress
    })
}

pub(super) fn released_ingress() -> Value {
    ingress("shop", "released", "edge", &[RELEASED], 1)
}

/// Returns enough hosts for the deletion of their class to need confirmation. They respond with 200.
pub(super) fn retired_hosts() -> Vec<String> {
    (0..10).map(|number| format!("app-{number}.example.com")).collect()
}

/// Returns the objects that the recording starts with.
pub(super) fn objects() -> Result<Vec<Value>> {
    let mut retired = ingress("shop", "apps", "retired", &retired_hosts(), 1);
    retired["metadata"]["annotations"] = json!({ "scalws.io/policy": "ok" });

    let mut objects: Vec<Value> = serde_saphyr::from_multiple(include_str!("objects.yaml"))?;
    objects.extend(acme_ingresses());
    objects.extend([released_ingress(), retired]);
    Ok(objects)
}

pub(super) fn find<'a>(objects: &'a [Value], kind: &str, name: &str) -> Result<&'a Value> {
    let found = objects.iter().find(|object| object["kind"] == kind && object["metadata"]["name"] == name);
    found.with_context(|| format!("there is no {kind} {name}"))
}

/// Returns the parts of the status API that depend on stored data.
pub(super) fn report(sandbox: &Sandbox) -> Result<Value> {
    let status = sandbox.get(SOCKET, "/v1/status")?;
    let mut report = json!({ "has_unconfirmed_deletion": status["unconfirmed"].is_string() });
    for fleet in items(&status["fleets"]) {
        report["rollouts"][text(&fleet["name"])] = fleet["rollout"].clone();
    }
    for object in items(&status["objects"]) {
        let summary = json!({ "served": object["served"], "certificates": object["certificates"] });
        report["objects"][text(&object["ref"])] = summary;
    }
    for row in items(&sandbox.get(SOCKET, "/v1/owners")?) {
        let scope = if row["routes"] == true { "routes" } else { "host" };
        let name = [text(&row["fleet"]), scope, text(&row["host"]), text(&row["port"])].join(" ");
        report["owners"][name.trim()] = json!({ "owner": row["owner"], "since": row["since"] });
    }
    Ok(report)
}
