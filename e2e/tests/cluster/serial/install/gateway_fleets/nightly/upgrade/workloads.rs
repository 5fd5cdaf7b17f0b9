//! Applies manifests to the test cluster, with a running pod behind every Service.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use e2e::cluster::built;
use e2e::shop::Pair;
use serde_json::{Value, json};

use super::Fixture;

/// The user of pods whose test image names none.
const USER: u32 = 65532;

/// The programs of the examples' Deployments.
pub(super) struct Programs {
    firewall: PathBuf,
    rate_limit_store: PathBuf,
}

impl Programs {
    /// Returns `None` if a program is missing, and reports `what` as not run.
    pub(super) fn find(what: &str) -> Option<Programs> {
        let Some(firewall) = built("firewall") else {
            testkit::not_run(what, "missing: the example firewall; `cargo xtask nightly upgrade` builds it");
            return None;
        };
        let Some(rate_limit_store) = on_path("valkey-server").or_else(|| on_path("redis-server")) else {
            testkit::not_run(what, "valkey-server and redis-server are missing; .ci/run installs one");
            return None;
        };
        Some(Programs { firewall, rate_limit_store })
    }

    /// Loads an image for each program. The firewall gets its rules from the directory `examples`.
    pub(super) fn load(&self, fixture: &Fixture, examples: &Path) -> Result<()> {
        let firewall = image_root()?;
        fs::copy(&self.firewall, firewall.path().join("firewall"))?;
        fs::copy(examples.join("firewall/rules.conf"), firewall.path().join("rules.conf"))?;
        fixture.release.plane.load_image("firewall", firewall.path(), false)?;

        let store = image_root()?;
        fs::copy(&self.rate_limit_store, store.path().join("valkey-server"))?;
        fixture.release.plane.load_image("valkey-server", store.path(), true)
    }
}

fn on_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|directory| directory.join(program)).find(|file| file.is_file())
}

/// Returns a directory that a pod's user can read.
fn image_root() -> Result<tempfile::TempDir> {
    Ok(tempfile::Builder::new().permissions(Permissions::from_mode(0o755)).tempdir()?)
}

/// Creates the namespaces of `objects`, and then the objects.
pub(super) fn apply(fixture: &Fixture, objects: &[Value]) -> Result<()> {
    let mut namespaces = BTreeSet::new();
    let mut adapted = Vec::new();
    for object in objects {
        namespaces.extend(object["metadata"]["namespace"].as_str());
        adapted.extend(adapt(object.clone())?);
    }

    let namespace = |name| json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } });
    fixture.apply(&Vec::from_iter(namespaces.into_iter().map(namespace)))?;
    fixture.apply(&adapted)
}

/// Creates the Secrets that the manifests and values name but do not contain.
pub(super) fn create_secrets(fixture: &Fixture) -> Result<()> {
    let certificates = [
        ("scalws-system", "rate-limit-store-tls", "rate-limit-store"),
        ("scalws-system", "default-tls", "default.test"),
        ("platform", "apps-tls", "*.apps.test"),
    ];
    for (namespace, name, host) in certificates {
        let pair = Pair::new(host)?;
        fixture.release.plane.apply(&pair.secret(namespace, name, &pair.key))?;
    }
    fixture.kubectl("create secret generic rate-limit-store -n scalws-system --from-literal=password=test").map(drop)
}

/// Returns the objects that stand for `object` in the test cluster.
fn adapt(mut object: Value) -> Result<Vec<Value>> {
    // The rate limit store has no namespace, and belongs beside the proxies. Cluster-scoped kinds ignore the field.
    if object["metadata"]["namespace"].is_null() {
        object["metadata"]["namespace"] = "scalws-system".into();
    }

    match object["kind"].as_str() {
        // These have the loopback addresses of `scalwsctl up --echo`.
        Some("EndpointSlice") => Ok(Vec::new()),
        Some("Service") if object["spec"]["selector"].is_null() => with_echo_server(object),
        Some("Deployment") => Ok(vec![with_local_images(object)?]),
        _ => Ok(vec![object]),
    }
}

/// Returns the Service with a selector, and the Deployment that it selects.
fn with_echo_server(mut service: Value) -> Result<Vec<Value>> {
    let name = service["metadata"]["name"].as_str().context("a Service without a name")?.to_owned();
    let namespace = service["metadata"]["namespace"].as_str().context("a Service without a namespace")?.to_owned();
    let labels = json!({ "echo": name });
    service["spec"]["selector"] = labels.clone();
    for port in service["spec"]["ports"].as_array_mut().context("a Service without ports")? {
        port["targetPort"] = 8080.into();
    }

    // Some namespaces enforce the restricted Pod Security Standard.
    let container = json!({
        "name": "echo",
        "image": "localhost/echo-server:1",
        "env": [{ "name": "SERVICE", "value": format!("{namespace}/{name}") }, { "name": "POD", "value": name }],
        "securityContext": {
            "runAsUser": USER,
            "runAsNonRoot": true,
            "allowPrivilegeEscalation": false,
            "capabilities": { "drop": ["ALL"] },
            "seccompProfile": { "type": "RuntimeDefault" },
        },
    });
    let deployment = json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": { "name": name, "namespace": namespace },
        "spec": {
            "selector": { "matchLabels": labels },
            "template": { "metadata": { "labels": labels }, "spec": { "containers": [container] } },
        },
    });
    Ok(vec![service, deployment])
}

/// Gives a Deployment the images of [`Programs`], and no resource requests, because all pods share one small node.
fn with_local_images(mut deployment: Value) -> Result<Value> {
    let pod = &mut deployment["spec"]["template"]["spec"];
    if pod["securityContext"]["runAsUser"].is_null() {
        pod["securityContext"]["runAsUser"] = USER.into();
    }

    for container in pod["containers"].as_array_mut().context("a Deployment without containers")? {
        let image = match container["name"].as_str() {
            Some("firewall") => "localhost/firewall:1",
            Some("valkey") => "localhost/valkey-server:1",
            _ => bail!("the test has no image for the container {}; add one to `Programs`", container["name"]),
        };
        container["image"] = image.into();
        container["resources"] = json!({});
    }
    Ok(deployment)
}
