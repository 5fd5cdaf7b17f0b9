//! Runs a provisioning controller with the documented RBAC rules and logs its requests.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use e2e::cluster::{API_SERVER, CONTROLLER_RBAC, ControlPlane, Pod, Settings, gateway_api_crds};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// The timeout for operations that should be immediate, with a margin for slow machines and for the longest backoff.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// The resources that every Gateway owns.
pub(super) const OWNED: [&str; 5] =
    ["configmaps", "serviceaccounts", "services", "deployments", "poddisruptionbudgets"];
pub(super) const PROVISION: &str = "--provision-gateways";

const RBAC: &str = include_str!("../../../../../docs/reference/provisioning-rights.yaml");
/// A release with a ProxyFleetTemplate, whose pod template the tests use.
const CHART: &str = include_str!("../../../../../charts/scalws/snapshots/everything.yaml");
const AUDIT_POLICY: &str = "
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules: [{level: Metadata, users: ['system:serviceaccount:scalws:scalws-controller']}]
";
const CLASS: &str = "
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: own}
spec:
  controllerName: scalws.io/gateway-controller
  parametersRef: {group: scalws.io, kind: ProxyFleetTemplate, namespace: scalws, name: own}
";

/// A request of a controller.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Request {
    pub verb: String,
    pub resource: String,
    pub namespace: String,
    pub name: String,
    pub has_selector: bool,
}

/// A cluster without a controller manager, with the GatewayClass `own` and the namespace `team`.
pub(super) struct Fixture {
    controller: Option<Pod>,
    pub plane: ControlPlane,
    pub dir: TempDir,
    pub runtime: Runtime,
}

pub(super) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

impl Fixture {
    pub(super) fn start(what: &str) -> Result<Option<Fixture>> {
        let Some(crds) = gateway_api_crds(what, "v1.7.0/standard") else { return Ok(None) };
        let dir = tempfile::tempdir()?;
        fs::write(dir.path().join("policy"), AUDIT_POLICY)?;
        let at = dir.path().display();
        let api_server = vec![format!("--audit-policy-file={at}/policy"), format!("--audit-log-path={at}/audit")];
        let Some(plane) = ControlPlane::start(what, &Settings { api_server, ..Settings::default() })? else {
            return Ok(None);
        };
        let runtime = plane.enter()?;
        plane.apply(&format!("{CONTROLLER_RBAC}---\n{RBAC}"))?;
        plane.define_fleets()?;
        plane.install_crds(&crds)?;
        let chart = serde_saphyr::from_multiple::<Value>(CHART)?;
        let template =
            chart.iter().find(|it| it["kind"] == "ProxyFleetTemplate").context("the chart has no template")?;
        let limits = json!({ "addresses": ["192.0.2.0/24"], "labels": ["*"], "annotations": ["*"] });
        plane.create(&json!({
            "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleetTemplate",
            "metadata": { "namespace": "scalws", "name": "own" },
            "spec": { "pod": template["spec"]["pod"], "limits": limits },
        }))?;
        plane.apply(CLASS)?;
        let fixture = Fixture { controller: None, plane, dir, runtime };
        fixture.kubectl("create namespace team")?;
        fixture.grant("team")?;
        Ok(Some(fixture))
    }

    /// Stops the controller, if any, and starts another.
    pub(super) fn run(&mut self, flags: &[&str]) -> Result<()> {
        self.controller = None;
        let token = self.plane.token("scalws", "scalws-controller", &[])?;
        let flags = [&["--agent-auth=pod-token", "--ca-secret", "scalws/ca", "--ca-configmap=scalws/ca-bundle"], flags];
        let api = API_SERVER.parse()?;
        self.controller = Some(Pod::start(self.runtime.handle(), &self.plane, api, &token, &flags.concat())?);
        Ok(())
    }

    pub(super) fn controller(&self) -> Result<&Pod> {
        self.controller.as_ref().context("no controller runs")
    }

    pub(super) fn until(&self, what: &str, holds: impl FnMut() -> Result<bool>) -> Result<()> {
        self.controller()?.until(TIMEOUT, what, holds).map(drop)
    }

    /// Runs `kubectl` with arguments that contain no spaces.
    pub(super) fn kubectl(&self, line: &str) -> Result<String> {
        self.plane.kubectl(&line.split(' ').collect::<Vec<_>>())
    }

    /// Lets the controller write in a namespace.
    pub(super) fn grant(&self, namespace: &str) -> Result<()> {
        let role = "--clusterrole=scalws-controller-write-gateway-fleets --serviceaccount=scalws:scalws-controller";
        self.kubectl(&format!("create rolebinding scalws --namespace={namespace} {role}")).map(drop)
    }

    /// Returns an object, or null if it does not exist.
    pub(super) fn get(&self, resource: &str, namespace: &str, name: &str) -> Result<Value> {
        let json = self.kubectl(&format!("get {resource} {name} --namespace={namespace} --ignore-not-found -ojson"))?;
        Ok(if json.trim().is_empty() { Value::Null } else { serde_json::from_str(&json)? })
    }

    /// Sends a merge patch for an object, given as `kubectl` arguments, in the namespace `team`.
    pub(super) fn patch(&self, object: &str, patch: &Value) -> Result<()> {
        self.kubectl(&format!("patch {object} --namespace=team --type=merge --patch={patch}")).map(drop)
    }

    /// Creates a Gateway with a listener on port 8080, and returns the name of its objects.
    pub(super) fn gateway(&self, namespace: &str, name: &str) -> Result<String> {
        let uid = self.plane.create(&json!({
            "apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway",
            "metadata": { "namespace": namespace, "name": name },
            "spec": { "gatewayClassName": "own", "listeners": [{ "name": "http", "port": 8080, "protocol": "HTTP" }] },
        }))?;
        Ok(translate::FleetName::of_gateway(&translate::NamespacedName::new(namespace, name), &uid).workload_name())
    }

    /// Waits for the last of a Gateway's objects.
    pub(super) fn until_provisioned(&self, namespace: &str, name: &str) -> Result<()> {
        self.until(&format!("{name} is provisioned"), || Ok(!self.get(OWNED[4], namespace, name)?.is_null()))
    }

    /// Waits until `Programmed` of a Gateway's current generation has this reason and its message contains `message`.
    pub(super) fn until_programmed(&self, namespace: &str, name: &str, reason: &str, message: &str) -> Result<()> {
        let waited = self.until(&format!("{name} has Programmed {reason}: {message}"), || {
            let gateway = self.get("gateway", namespace, name)?;
            Ok(gateway["status"]["conditions"].as_array().into_iter().flatten().any(|it| {
                (it["type"] == "Programmed" && it["observedGeneration"] == gateway["metadata"]["generation"])
                    && (it["reason"] == reason && text(&it["message"]).contains(message))
            }))
        });
        waited.with_context(|| self.get("gateway", namespace, name).unwrap_or_default()["status"].to_string())
    }

    /// Returns the requests of all controllers so far. A watch counts when it starts.
    pub(super) fn requests(&self) -> Result<Vec<Request>> {
        let log = fs::read_to_string(self.dir.path().join("audit"))?;
        let entries = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let entries = entries.filter(|entry| entry["verb"] != "watch" || entry["stage"] == "ResponseStarted");
        let request = |entry: Value| {
            let [resource, namespace, name] = ["resource", "namespace", "name"].map(|it| text(&entry["objectRef"][it]));
            let has_selector = text(&entry["requestURI"]).contains("labelSelector=");
            Request { verb: text(&entry["verb"]), resource, namespace, name, has_selector }
        };
        Ok(entries.map(request).collect())
    }

    /// Returns the requests made while the controller renews its pod watch twice, which takes at least 2 s.
    pub(super) fn idle_requests(&self) -> Result<Vec<Request>> {
        let before = self.requests()?.len();
        let since = || Ok::<_, anyhow::Error>(self.requests()?.split_off(before));
        self.until("the pod watch is renewed", || Ok(since()?.iter().filter(|it| it.resource == "pods").count() >= 2))?;
        since()
    }
}
