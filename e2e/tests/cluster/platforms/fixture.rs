//! A release on an API server without nodes. Its controller is a local process with the chart's account and arguments.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::release::{NAMESPACE, charts};
use e2e::cluster::{API_SERVER, ControlPlane, Pod, Settings, built, gateway_api_crds};
use e2e::process::stderr;
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::{not_run, until};
use tokio::runtime::Runtime;
use translate::{FleetName, NamespacedName};

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const AS_CONTROLLER: &str = "--as=system:serviceaccount:scalws-system:scalws-controller";

/// The webhook is unreachable without nodes, so each write that it matches waits for its timeout.
const VALUES: &str = "--set=gatewayFleets.enabled=true,webhook.timeoutSeconds=1";
/// The flags that [`Pod`] sets itself, or that need a kubelet.
const REPLACED_FLAGS: [&str; 9] = [
    "--source",
    "--log",
    "--state",
    "--socket",
    "--listen",
    "--advertise",
    "--lease-duration",
    "--renew-deadline",
    "--retry-period",
];

/// A cluster with the CRDs, and the namespace `shop` for Gateways.
pub(super) struct Fixture {
    controller: Option<Pod>,
    pub plane: ControlPlane,
    helm: PathBuf,
    helm_home: TempDir,
    runtime: Runtime,
}

/// Returns the Helm flag for a file of example values.
pub(super) fn example(platform: &str) -> String {
    format!("--values={}", charts(&format!("scalws/examples/{platform}.yaml")))
}

impl Fixture {
    /// `api_server` has extra arguments of kube-apiserver.
    pub(super) fn start(what: &str, api_server: Vec<String>) -> Result<Option<Fixture>> {
        let Some(helm) = built("helm4") else {
            not_run(what, "missing: Helm 4; install micromamba, with which `cargo xtask test --cluster` fetches it");
            return Ok(None);
        };
        let Some(crds) = gateway_api_crds(what, "v1.7.0/standard") else { return Ok(None) };
        let Some(plane) = ControlPlane::start(what, &Settings { api_server, ..Settings::default() })? else {
            return Ok(None);
        };
        let runtime = plane.enter()?;

        plane.install_crds(&crds)?;
        plane.install_crds(Path::new(&charts("scalws-crds/templates")))?;
        for namespace in ["scalws-system", "shop"] {
            plane.kubectl(&["create", "namespace", namespace])?;
        }
        Ok(Some(Fixture { controller: None, plane, helm, helm_home: tempfile::tempdir()?, runtime }))
    }

    /// Runs `kubectl` with the space-separated arguments in `line`.
    pub(super) fn kubectl(&self, line: &str) -> Result<String> {
        self.plane.kubectl(&line.split(' ').collect::<Vec<_>>())
    }

    /// Returns an object, or null if it does not exist.
    pub(super) fn get(&self, resource: &str, namespace: &str, name: &str) -> Result<Value> {
        let json = self.kubectl(&format!("get {resource} {name} --namespace={namespace} --ignore-not-found -ojson"))?;
        if json.trim().is_empty() {
            return Ok(Value::Null);
        }
        Ok(serde_json::from_str(&json)?)
    }

    /// Waits until a dry run of the `kubectl` command prints `expected`, in the object or in an error.
    pub(super) fn until_admission_reports(&self, command: &str, expected: &str) -> Result<()> {
        let mut output = String::new();
        let waited = until(TIMEOUT, &format!("`{command}` prints {expected}"), || {
            let result = self.kubectl(&format!("{command} --dry-run=server --output=json"));
            output = result.unwrap_or_else(|error| error.to_string());
            Ok(output.contains(expected))
        });
        waited.context(output)
    }

    /// Makes the later commands use Helm 3, which merges on the client.
    pub(super) fn use_helm_3(&mut self) -> Result<()> {
        self.helm = built("current/bin/helm").context("Helm 3 is not built; run `cargo xtask cluster build`")?;
        Ok(())
    }

    /// Runs Helm in the release's namespace, and returns its stdout.
    pub(super) fn helm(&self, arguments: &[&str]) -> Result<String> {
        let mut helm = Command::new(&self.helm);
        helm.args(arguments).args(NAMESPACE).env_clear();
        helm.env("HOME", self.helm_home.path()).env("KUBECONFIG", self.plane.kubeconfig());

        let output = helm.output()?;
        ensure!(output.status.success(), "helm {}: {}", arguments.join(" "), stderr(&output));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Installs the chart with Helm's flags in `values`, and starts the controller once the chart's policy applies.
    pub(super) fn install(&mut self, values: &[&str]) -> Result<()> {
        self.helm(&[&["install", "scalws", &charts("scalws"), VALUES], values].concat())?;
        let forbidden = format!("create configmap probe --namespace=shop {AS_CONTROLLER}");
        self.until_admission_reports(&forbidden, "the name must be")?;

        let deployment = self.get("deployment", "scalws-system", "scalws-controller")?;
        let of_chart = deployment["spec"]["template"]["spec"]["containers"][0]["args"].as_array();
        let mut arguments = Vec::new();
        for argument in of_chart.context("the controller has no arguments")?.iter().filter_map(Value::as_str) {
            let flag_and_value: Vec<_> = argument.splitn(2, '=').collect();
            if !REPLACED_FLAGS.contains(&flag_and_value[0]) {
                arguments.extend(flag_and_value);
            }
        }

        let token = self.plane.token("scalws-system", "scalws-controller", &[])?;
        let api = API_SERVER.parse()?;
        self.controller = Some(Pod::start(self.runtime.handle(), &self.plane, api, &token, &arguments)?);
        Ok(())
    }

    /// Upgrades the release as the guides do.
    pub(super) fn upgrade(&self, values: &[&str]) -> Result<()> {
        self.helm(&[&["upgrade", "scalws", &charts("scalws"), "--reset-then-reuse-values"], values].concat())?;
        Ok(())
    }

    /// Waits for a condition. A timeout reports the controller's log.
    pub(super) fn until(&self, what: &str, holds: impl FnMut() -> Result<bool>) -> Result<()> {
        let controller = self.controller.as_ref().context("no controller runs")?;
        controller.until(TIMEOUT, what, holds)?;
        Ok(())
    }

    /// Creates a Gateway in `shop`, and returns the name of its objects.
    pub(super) fn create_gateway(&self, name: &str, infrastructure: &Value) -> Result<String> {
        let uid = self.plane.create(&json!({
            "apiVersion": "gateway.networking.k8s.io/v1",
            "kind": "Gateway",
            "metadata": { "namespace": "shop", "name": name },
            "spec": {
                "gatewayClassName": "scalws-per-gateway",
                "infrastructure": infrastructure,
                "listeners": [{ "name": "http", "port": 80, "protocol": "HTTP" }],
            },
        }))?;
        Ok(FleetName::of_gateway(&NamespacedName::new("shop", name), &uid).workload_name())
    }

    /// Like [`Fixture::create_gateway`], and waits for the Gateway's Service and Deployment.
    pub(super) fn provision_gateway(&self, name: &str, infrastructure: &Value) -> Result<String> {
        let workload = self.create_gateway(name, infrastructure)?;
        for resource in ["service", "deployment"] {
            let exists = || Ok(!self.get(resource, "shop", &workload)?.is_null());
            self.until(&format!("Gateway {name} has its {resource}"), exists)?;
        }
        Ok(workload)
    }

    /// Upgrades to other images and Service labels, and waits until the objects of a Gateway have both.
    pub(super) fn upgrade_reaches(&self, workload: &str) -> Result<()> {
        self.upgrade(&["--set=image.tag=next,gatewayFleets.service.labels.release=next"])?;

        self.until("the Deployment has the new image", || {
            let deployment = self.get("deployment", "shop", workload)?;
            Ok(deployment["spec"]["template"]["spec"]["containers"][0]["image"] == "localhost/scalws-proxy:next")
        })?;
        self.until("the Service has the new label", || {
            Ok(self.get("service", "shop", workload)?["metadata"]["labels"]["release"] == "next")
        })
    }
}
