//! A store holds a controller's objects and data: a real API server, a fake one, or the files of a sandbox.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use fake_apiserver::http::Running;
use proxy_api::Digest;
use serde_json::{Value, json};

use super::scenario::find;
use crate::cluster::ControlPlane;
use crate::stored_formats::fake_cluster;
use crate::stored_formats::files::list;
use crate::stored_formats::json::{self, fields, from_base64, items, text};
use crate::stored_formats::sandbox::Sandbox;

/// The resources that a Gateway owns, without the ConfigMap. The controller creates them in this order.
pub(super) const OWNED: [&str; 5] = [
    "serviceaccounts",
    "services",
    "deployments.apps",
    "horizontalpodautoscalers.autoscaling",
    "poddisruptionbudgets.policy",
];
const OTHERS: [&str; 13] = [
    "namespaces",
    "configmaps",
    "secrets",
    "leases.coordination.k8s.io",
    "ingressclasses.networking.k8s.io",
    "ingresses.networking.k8s.io",
    "gatewayclasses.gateway.networking.k8s.io",
    "gateways.gateway.networking.k8s.io",
    "httproutes.gateway.networking.k8s.io",
    "tcproutes.gateway.networking.k8s.io",
    "proxyfleets.scalws.io",
    "proxyfleettemplates.scalws.io",
    "routepolicies.scalws.io",
];

fn resources() -> Vec<&'static str> {
    [&OTHERS[..], &OWNED].concat()
}

/// The data that a controller stores in both modes, decoded to JSON.
pub(super) struct Data {
    pub(super) state: Value,
    /// The crashes by key.
    pub(super) quarantine: Value,
    /// The values of each account and host, by the name of its Secret.
    pub(super) acme: Value,
}

fn json_or_text(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| text.into())
}

pub(super) trait Store {
    /// Creates or replaces an object.
    fn put(&self, object: &Value) -> Result<()>;

    fn delete(&self, object: &Value) -> Result<()>;

    fn objects(&self) -> Result<Vec<Value>>;

    fn data(&self) -> Result<Data> {
        let objects = self.objects()?;
        let claims = find(&objects, "ConfigMap", "scalws-claims")?;
        let state = json_or_text(&from_base64(&claims["binaryData"]["state"])?);

        let mut quarantine = json!({});
        for (key, crashes) in fields(&claims["data"]) {
            quarantine[key.trim_start_matches("quarantine.")] = json_or_text(text(crashes));
        }

        let mut acme = json!({});
        for secret in objects.iter().filter(|object| object["metadata"]["labels"]["scalws.io/acme"].is_string()) {
            for (key, value) in fields(&secret["data"]) {
                acme[text(&secret["metadata"]["name"])][key] = json_or_text(&from_base64(value)?);
            }
        }
        Ok(Data { state, quarantine, acme })
    }
}

impl Store for ControlPlane {
    fn put(&self, object: &Value) -> Result<()> {
        self.kubectl_stdin(&object.to_string(), &["apply", "--server-side", "--filename=-"]).map(drop)
    }

    fn delete(&self, object: &Value) -> Result<()> {
        self.kubectl_stdin(&object.to_string(), &["delete", "--filename=-"]).map(drop)
    }

    fn objects(&self) -> Result<Vec<Value>> {
        let get = ["get", &resources().join(","), "--all-namespaces", "--show-managed-fields", "--output=json"];
        let all: Value = serde_json::from_str(&self.kubectl(&get)?)?;
        let is_ours = |object: &&Value| !["default", "kube-system"].contains(&text(&object["metadata"]["namespace"]));
        Ok(items(&all["items"]).iter().filter(is_ours).cloned().collect())
    }
}

impl Store for Running {
    fn put(&self, object: &Value) -> Result<()> {
        fake_cluster::apply(self, object)
    }

    fn delete(&self, object: &Value) -> Result<()> {
        let namespace = text(&object["metadata"]["namespace"]);
        let name = text(&object["metadata"]["name"]);
        self.with(|server| {
            for resource in resources() {
                if server.object(resource, namespace, name).is_some_and(|found| found["kind"] == object["kind"]) {
                    server.remove(resource, namespace, name);
                }
            }
        });
        Ok(())
    }

    fn objects(&self) -> Result<Vec<Value>> {
        Ok(self.with(|server| resources().into_iter().flat_map(|resource| server.objects(resource)).cloned().collect()))
    }
}

/// Returns the file with the state. Its name depends on the path of the manifest directory.
pub(super) fn state_file(sandbox: &Sandbox) -> Result<PathBuf> {
    let manifests = sandbox.path("manifests").canonicalize()?;
    let digest = Digest::of(manifests.as_os_str().as_encoded_bytes());
    Ok(sandbox.path(&format!("state/last-good-{}.json", digest.short())))
}

fn manifest(sandbox: &Sandbox, object: &Value) -> PathBuf {
    let [kind, namespace, name] = [&object["kind"], &object["metadata"]["namespace"], &object["metadata"]["name"]];
    sandbox.path(&format!("manifests/{}_{}_{}.json", text(kind), text(namespace), text(name)))
}

/// Reads the JSON files of a directory, with their names. Files that are being written have another extension.
fn read_all(directory: &Path) -> Result<Vec<(String, Value)>> {
    let mut all = Vec::new();
    for file in list(directory)? {
        if let Some(name) = file.to_str().context("a file name is not UTF-8")?.strip_suffix(".json") {
            all.push((name.to_owned(), json::read(&directory.join(&file))?));
        }
    }
    Ok(all)
}

impl Store for Sandbox {
    fn put(&self, object: &Value) -> Result<()> {
        fs::write(self.path("manifest.part"), object.to_string())?;
        Ok(fs::rename(self.path("manifest.part"), manifest(self, object))?)
    }

    fn delete(&self, object: &Value) -> Result<()> {
        Ok(fs::remove_file(manifest(self, object))?)
    }

    fn objects(&self) -> Result<Vec<Value>> {
        Ok(read_all(&self.path("manifests"))?.into_iter().map(|(_, object)| object).collect())
    }

    fn data(&self) -> Result<Data> {
        let mut acme = json!({});
        for (name, values) in read_all(&self.path("acme"))? {
            for (key, value) in fields(&values) {
                acme[&name][key] = json_or_text(text(value));
            }
        }
        let quarantine = json::read(&self.path("state/quarantine.json")).unwrap_or_default();
        Ok(Data { state: json::read(&state_file(self)?)?, quarantine, acme })
    }
}
