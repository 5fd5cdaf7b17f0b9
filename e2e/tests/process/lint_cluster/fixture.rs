//! This fixture is an in-memory API server with the objects of the chart's default release.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use anyhow::{Context, Result, anyhow};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use e2e::http_client::unix_get;
use e2e::operator::Operator;
use e2e::process::{ChildGuard, program};
use fake_apiserver::Server;
use fake_apiserver::changes::SAMPLES;
use fake_apiserver::http::Running;
use serde_json::{Value, json};
use status::ObjectStatus;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use translate::{Change, Engine, Object, ObjectKind, Settings};

pub(super) const HOME: &str = "scalws-system";
/// The creation time of objects, in 2026.
const NOW_MS: u64 = 1_780_000_000_000;
const RELEASE: &str = include_str!("../../../../charts/scalws/snapshots/defaults.yaml");
const FULL_RELEASE: &str = include_str!("../../../../charts/scalws/snapshots/everything.yaml");
/// The chart renders this class only for a cluster with the Gateway API.
const GATEWAY_CLASS: &str = "
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: scalws}
spec: {controllerName: scalws.io/gateway-controller}
";
/// Parts of the chart's flags that work only in a pod. None of those flags affects translation.
const POD_FLAGS: [&str; 5] = ["listen=", "--advertise", "--state", "--socket", "--webhook"];

pub(super) struct Fixture {
    pub(super) api: Running,
    pub(super) operator: Operator,
    pub(super) runtime: Runtime,
    dir: TempDir,
}

impl Fixture {
    pub(super) fn start() -> Result<Fixture> {
        let mut server = Server::default();
        for sample in SAMPLES.iter().filter(|sample| sample.is_custom()) {
            server.define(sample.custom_kind());
        }
        let runtime = Runtime::new()?;
        let api = runtime.block_on(Running::start(server))?;

        let dir = tempfile::tempdir()?;
        let kubeconfig = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test", "users": [{ "name": "u", "user": {} }],
            "clusters": [{ "name": "k", "cluster": { "server": api.url() } }],
            "contexts": [{ "name": "test", "context": { "cluster": "k", "user": "u" } }],
        });
        fs::write(dir.path().join("kubeconfig"), kubeconfig.to_string())?;
        let operator = Operator::new(Some(dir.path().join("kubeconfig")))?;

        let fixture = Fixture { api, operator, runtime, dir };
        fixture.apply(RELEASE)?;
        fixture.apply(GATEWAY_CLASS)?;
        Ok(fixture)
    }

    pub(super) fn kubeconfig(&self) -> PathBuf {
        self.dir.path().join("kubeconfig")
    }

    /// Applies the Deployments, the Leases and the kinds that translation reads.
    pub(super) fn apply(&self, manifests: &str) -> Result<()> {
        for object in manifests::values(manifests.as_bytes()) {
            self.put(object?)?;
        }
        Ok(())
    }

    pub(super) fn apply_example(&self, name: &str) -> Result<()> {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples").join(name);
        for (_, object) in manifests::read_values(&directory)? {
            self.put(object.map_err(anyhow::Error::msg)?)?;
        }
        Ok(())
    }

    /// Applies `gateways.yaml`, and the chart's template for Gateways with their own fleet.
    pub(super) fn apply_gateways(&self) -> Result<()> {
        let mut objects = manifests::values(FULL_RELEASE.as_bytes()).into_iter().flatten();
        let mut template = objects.find(|object| object["kind"] == "ProxyFleetTemplate").context("no template")?;
        template["spec"]["limits"]["namespaces"] = json!(["b"]);
        self.put(template)?;
        self.apply(include_str!("gateways.yaml"))
    }

    pub(super) fn put(&self, mut object: Value) -> Result<()> {
        let kind = object["kind"].as_str().unwrap_or_default();
        if !matches!(kind, "Deployment" | "Lease") && ObjectKind::parse(kind).is_none() {
            return Ok(());
        }
        // Convert `stringData` as an API server does.
        if let Some(Value::Object(texts)) = object.as_object_mut().and_then(|object| object.remove("stringData")) {
            for (key, text) in texts {
                object["data"][key] = STANDARD.encode(text.as_str().unwrap_or_default()).into();
            }
        }
        self.api.with(|server| server.apply(NOW_MS, object)).map_err(|failure| anyhow!("{failure:?}"))
    }

    pub(super) fn edit(&self, resource: &str, name: &str, change: impl FnOnce(&mut Value)) -> Result<()> {
        let mut object = self.api.with(|server| server.object(resource, HOME, name).cloned()).context("no object")?;
        change(&mut object);
        self.put(object)
    }

    pub(super) fn edit_containers(&self, change: impl FnOnce(&mut Vec<Value>)) -> Result<()> {
        self.edit("deployments.apps", "scalws-controller", |deployment| {
            change(deployment["spec"]["template"]["spec"]["containers"].as_array_mut().expect("a list of containers"));
        })
    }

    pub(super) fn add_flags(&self, flags: &[&str]) -> Result<()> {
        self.edit_containers(|containers| {
            containers[0]["args"]
                .as_array_mut()
                .expect("a list of arguments")
                .extend(flags.iter().map(|flag| json!(flag)));
        })
    }

    /// Replaces the ConfigMap in which the leader stores its data.
    pub(super) fn store(&self, key: &str, bytes: &[u8]) -> Result<()> {
        let metadata = json!({ "namespace": HOME, "name": "scalws-claims" });
        let data = json!({ key: STANDARD.encode(bytes) });
        self.put(json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "binaryData": data }))
    }

    /// Stores the owners of the hosts of Ingresses. A leader needs server-side apply for that, which this server lacks.
    pub(super) fn store_owners(&self) -> Result<()> {
        let mut changes = Vec::new();
        for resource in ["proxyfleets.scalws.io", "ingressclasses.networking.k8s.io", "ingresses.networking.k8s.io"] {
            for object in self.api.with(|server| Vec::from_iter(server.objects(resource).cloned())) {
                changes.push(Change::Put(Arc::new(Object::from_value(object)?)));
            }
        }
        let mut engine = Engine::new(Settings::local(80, 443));
        engine.apply(changes);
        self.store("owners", &engine.cluster().owner_table().encode(1 << 20).0)
    }

    /// Runs the command, which must exit with `code`, and returns its report.
    pub(super) fn report(&self, code: i32) -> Result<Value> {
        Ok(serde_json::from_str(&self.operator.run("lint --cluster --output json", code, &[])?)?)
    }

    /// Like [`Fixture::report`], and returns the level of the worst finding of each object.
    pub(super) fn levels(&self, code: i32) -> Result<Value> {
        let mut levels = json!({});
        for finding in self.report(code)?["findings"].as_array().context("no findings")?.iter().rev() {
            levels[finding["object"].as_str().context("no object")?] = finding["level"].clone();
        }
        Ok(levels)
    }

    /// Starts a controller with the flags of the Deployment.
    pub(super) fn start_controller(&self) -> Result<ChildGuard> {
        let deployment = self.api.with(|server| server.object("deployments.apps", HOME, "scalws-controller").cloned());
        let flags = deployment.context("no Deployment")?["spec"]["template"]["spec"]["containers"][0]["args"].take();
        let mut flags: Vec<String> = serde_json::from_value(flags)?;
        flags.retain(|flag| !POD_FLAGS.iter().any(|part| flag.contains(part)));

        let mut command = Command::new(program("scalws-controller")?);
        command.current_dir(self.dir.path()).args(flags).stdin(Stdio::null());
        command.args(["--kubeconfig=kubeconfig", "--state=state", "--socket=c.sock"]);
        command.args(["--listen=127.0.0.1", "--enroll-port=0", "--push-port=0"]);
        ChildGuard::spawn(&mut command)
    }

    /// Returns the objects in the status of the running controller, or none while it starts.
    pub(super) fn controller_objects(&self) -> BTreeMap<String, ObjectStatus> {
        let reply = self.runtime.block_on(unix_get(&self.dir.path().join("c.sock"), "/v1/status"));
        let status = reply.ok().and_then(|reply| serde_json::from_slice(&reply.body).ok());
        objects_in(&status.unwrap_or_default())
    }
}

/// Returns the objects of a report or a status document by their reference.
pub(super) fn objects_in(document: &Value) -> BTreeMap<String, ObjectStatus> {
    let objects: Vec<ObjectStatus> = serde_json::from_value(document["objects"].clone()).unwrap_or_default();
    objects.into_iter().map(|object| (object.reference.clone(), object)).collect()
}

/// Returns an Ingress of our class for the Service `web`, with annotations of ingress-nginx.
pub(super) fn ingress(namespace: &str, name: &str, host: &str, annotations: &[(&str, &str)]) -> Value {
    let annotations = annotations.iter().map(|(key, value)| (format!("nginx.ingress.kubernetes.io/{key}"), *value));
    let backend = json!({ "service": { "name": "web", "port": { "number": 80 } } });
    let path = json!({ "path": format!("/{name}"), "pathType": "Prefix", "backend": backend });
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": { "namespace": namespace, "name": name, "annotations": Value::from_iter(annotations) },
        "spec": { "ingressClassName": "scalws", "rules": [{ "host": host, "http": { "paths": [path] } }] },
    })
}

pub(super) fn service(namespace: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "namespace": namespace, "name": "web" },
        "spec": { "ports": [{ "port": 80 }] },
    })
}
