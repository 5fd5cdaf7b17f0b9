//! Counts the requests of three idle controllers in the audit log of a real API server.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::cluster::{API_SERVER, CONTROLLER_RBAC, ControlPlane, Pod, Settings, gateway_api_crds};
use serde_json::Value;
use testkit::until;

const WHAT: &str = "three idle controllers at a real API server";
/// The leader's renewals are the clock, so a slow machine changes no count.
const RENEWALS_PER_MINUTE: usize = 30;
/// Each kind is verified once in this time.
const MINUTES: usize = 10;
/// Only the leader's renewals have this verb.
const RENEWAL: &str = r#""verb":"update""#;

/// Logs each request of the controllers once.
const POLICY: &str = "
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [ResponseStarted, ResponseComplete]
rules:
- {level: Metadata, users: ['system:serviceaccount:scalws:scalws-controller']}
";

const OBJECTS: &str = "
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: scalws-controller, namespace: scalws}
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: scalws}
spec:
  controller: scalws.io/ingress-controller
  parameters: {apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: scalws, name: default}
---
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata: {name: default, namespace: scalws}
spec:
  workload: {kind: Deployment, name: proxies}
  listeners: [{name: http, port: 8080, protocol: HTTP}, {name: https, port: 8443, protocol: HTTPS}]
";

/// The chart's flags that cause requests, with its default values.
const FLAGS: &str = "--lease-duration 15s --agent-auth pod-token --ca-secret scalws/ca --ca-configmap scalws/ca-bundle \
    --claims-configmap scalws/claims --webhook-listen 127.0.0.1:0 --webhook-service scalws/webhook \
    --webhook-configuration webhook --enroll-port 0 --push-port 0";

/// Returns the verb and resource of each logged request.
fn requests(log: &Path) -> Result<Vec<String>> {
    let mut requests = Vec::new();
    for line in fs::read_to_string(log)?.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
        let entry: Value = serde_json::from_str(line)?;
        let text = |path| entry.pointer(path).and_then(Value::as_str).unwrap_or_default();
        ensure!(text("/userAgent") == concat!("scalws-controller/", env!("CARGO_PKG_VERSION")), "{entry}");
        requests.push(format!("{} {}", text("/verb"), text("/objectRef/resource")));
    }
    Ok(requests)
}

#[test]
fn three_idle_controllers_send_at_most_243_requests_a_minute() -> Result<()> {
    let Some(crds) = gateway_api_crds(WHAT, "v1.7.0/standard") else { return Ok(()) };
    let dir = tempfile::tempdir()?;
    let (policy, log) = (dir.path().join("policy"), dir.path().join("log"));
    fs::write(&policy, POLICY)?;
    let api_server =
        vec![format!("--audit-policy-file={}", policy.display()), format!("--audit-log-path={}", log.display())];
    let Some(plane) = ControlPlane::start(WHAT, &Settings { api_server, ..Settings::default() })? else {
        return Ok(());
    };
    let runtime = plane.enter()?;
    plane.apply(CONTROLLER_RBAC)?;
    plane.define_fleets()?;
    plane.install_crds(&crds)?;
    plane.apply(OBJECTS)?;

    let token = plane.token("scalws", "scalws-controller", &[])?;
    let mut controllers = Vec::new();
    for address in ["127.0.0.1", "127.0.0.2", "127.0.0.3"] {
        let flags: Vec<_> = FLAGS.split_whitespace().chain(["--listen", address]).collect();
        let controller = Pod::start(runtime.handle(), &plane, API_SERVER.parse()?, &token, &flags)?;
        controller.until(Duration::from_mins(1), "the controller is ready", || Ok(controller.is_healthy()))?;
        controllers.push(controller);
    }

    let start = requests(&log)?.len();
    let renewals = || Ok::<_, anyhow::Error>(fs::read_to_string(&log)?.matches(RENEWAL).count());
    let end = renewals()? + MINUTES * RENEWALS_PER_MINUTE;
    until(Duration::from_mins(12), "the leader has renewed for ten minutes", || {
        // sleep: each check reads the whole log.
        std::thread::sleep(Duration::from_secs(1));
        Ok(renewals()? >= end)
    })?;

    let idle = requests(&log)?.split_off(start);
    let mut counts = BTreeMap::<_, usize>::new();
    for request in &idle {
        *counts.entry(request).or_default() += 1;
    }
    eprintln!("{} requests a minute; in {MINUTES} minutes: {counts:#?}", idle.len() / MINUTES);
    ensure!(idle.len() <= 243 * MINUTES, "too many requests");
    Ok(())
}
