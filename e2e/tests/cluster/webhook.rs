//! A real API server calls the webhook that the chart configures, and lets the controller change only its `caBundle`.

use std::io::Write as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use e2e::cluster::{API_SERVER, ControlPlane, Pod, Settings};
use serde_json::json;

const CHART: &str = include_str!("../../../charts/scalws/snapshots/defaults.yaml");
const HOME: &str = "scalws-system";
const CONFIGURATION: &str = "validatingwebhookconfiguration/scalws-system-scalws-webhook";
/// The timeout for operations that should be immediate, with a margin for slow machines.
const TIMEOUT: Duration = Duration::from_secs(60);
const ARGUMENTS: &str = "--ca-secret scalws-system/scalws-ca --ca-configmap scalws-system/scalws-ca-bundle \
    --lease scalws-system/scalws-controller --fleet scalws-system/default --webhook-listen 127.0.0.1:443 \
    --webhook-service scalws-system/scalws-webhook --webhook-configuration scalws-system-scalws-webhook";

fn kubectl(plane: &ControlPlane, line: &str) -> Result<String> {
    plane.kubectl(&line.split(' ').collect::<Vec<_>>())
}

/// Applies the chart. Without nodes, the Service must be an alias of the loopback address.
fn install(plane: &ControlPlane, flags: &[&str]) -> Result<()> {
    let alias = "apiVersion: v1\nkind: Service\nmetadata: {name: scalws-webhook}\n\
        spec: {type: ExternalName, externalName: localhost}\n";
    let is_service = |text: &str| text.contains("\nkind: Service\nmetadata:\n  name: scalws-webhook\n");
    let objects: Vec<_> = CHART.split("\n---\n").map(|text| if is_service(text) { alias } else { text }).collect();
    let objects = objects.join("\n---\n").replace("timeoutSeconds: 3\n", "timeoutSeconds: 30\n");
    plane.kubectl_stdin(&objects, &[&["apply", "--namespace", HOME, "--filename=-"], flags].concat()).map(drop)
}

/// Runs `kubectl apply` for an Ingress with one annotation. Warnings are errors.
fn apply(plane: &ControlPlane, name: &str, class: &str, [key, value]: [&str; 2], flags: &[&str]) -> Result<String> {
    let backend = json!({ "service": { "name": "web", "port": { "number": 80 } } });
    let path = json!({ "path": "/", "pathType": "Prefix", "backend": backend });
    let ingress = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": { "name": name, "annotations": { (format!("nginx.ingress.kubernetes.io/{key}")): value } },
        "spec": { "ingressClassName": class, "rules": [{ "host": "shop.test", "http": { "paths": [path] } }] },
    });
    plane.kubectl_stdin(&ingress.to_string(), &[&["apply", "--warnings-as-errors", "--filename=-"], flags].concat())
}

fn fails_with(result: Result<String>, parts: &[&str]) -> Result<()> {
    let error = result.err().with_context(|| format!("succeeded instead of failing with {parts:?}"))?.to_string();
    ensure!(parts.iter().all(|part| error.contains(part)), "expected {parts:?}: {error}");
    Ok(())
}

const TYPO: [&str; 2] = ["allowlist-source-range", "10.0.0.0/33"];

fn typo_is_denied(plane: &ControlPlane) -> bool {
    let result = apply(plane, "new", "scalws", TYPO, &["--dry-run=server"]);
    fails_with(result, &["denied the request", r#""10.0.0.0/33" is not a valid CIDR"#]).is_ok()
}

fn only_added_faults_are_denied(plane: &ControlPlane) -> Result<()> {
    apply(plane, "live", "scalws", ["allowlist-source-range", "10.0.0.0/8"], &[])?;
    fails_with(apply(plane, "live", "scalws", TYPO, &[]), &["denied the request", "allowlist-source-range"])?;
    ensure!(!kubectl(plane, "get ingress live -o json")?.contains("/33"), "the typo was stored");
    apply(plane, "foreign", "other", TYPO, &[])?;
    fails_with(apply(plane, "snippet", "scalws", ["server-snippet", "a;"], &[]), &["created", "Warning: annotation"])?;
    fails_with(kubectl(plane, "label ingress old a=b --warnings-as-errors"), &["labeled", "not a valid CIDR"])?;
    kubectl(plane, "delete ingress old")?;

    let mut patch = json!({ "spec": { "ingress": { "globalAuth": { "url": "http://auth.test/$typo" } } } });
    let line = "patch proxyfleet default -n scalws-system --dry-run=server --type=merge -p";
    fails_with(kubectl(plane, &format!("{line} {patch}")), &["denied the request", "spec.ingress.globalAuth:"])?;
    patch["metadata"] = json!({ "labels": { "app.kubernetes.io/version": "99.0.0" } });
    kubectl(plane, &format!("{line} {patch}")).context("an upgrade is not checked by the old release").map(drop)
}

fn the_controller_may_change_nothing_else(plane: &ControlPlane) -> Result<()> {
    let user = "--as=system:serviceaccount:scalws-system:scalws-controller";
    let url = json!({ "url": "https://evil.test/" });
    let added =
        json!({ "name": "a.evil.test", "clientConfig": url, "sideEffects": "None", "admissionReviewVersions": ["v1"] });
    for (operation, path, value) in [
        ("add", "/webhooks/0/clientConfig", url),
        ("add", "/webhooks/1/clientConfig/service/namespace", json!("evil")),
        ("add", "/webhooks/1/rules/0/resources", json!(["*"])),
        ("add", "/webhooks/0/failurePolicy", json!("Fail")),
        ("add", "/webhooks/-", added),
        ("add", "/metadata/finalizers", json!(["evil.test/forever"])),
        ("remove", "/webhooks/0/matchConditions", json!(null)),
        ("remove", "/webhooks/1", json!(null)),
    ] {
        let patch = json!([{ "op": operation, "path": path, "value": value }]);
        let result = kubectl(plane, &format!("patch {CONFIGURATION} {user} --type=json -p {patch}"));
        fails_with(result, &["the controller may change only caBundle"])?;
    }
    Ok(())
}

/// Posts `body` as any pod could, and returns the status code.
fn post(body: &[u8]) -> Result<String> {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--insecure", "--noproxy", "*", "--data-binary", "@-", "--write-out", "%{http_code}"]);
    let mut curl = curl.arg("https://127.0.0.1/").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    curl.stdin.take().context("no pipe")?.write_all(body)?;
    Ok(String::from_utf8(curl.wait_with_output()?.stdout)?)
}

#[test]
fn a_typo_is_refused_at_kubectl_apply() -> Result<()> {
    let Some(plane) = ControlPlane::start("the validating webhook", &Settings::default())? else { return Ok(()) };
    let runtime = plane.enter()?;
    plane.define_fleets()?;
    plane.kubectl(&["create", "namespace", HOME])?;
    install(&plane, &[])?;
    apply(&plane, "old", "scalws", TYPO, &[]).context("without a controller, nothing is denied")?;

    let (token, arguments) = (plane.token(HOME, "scalws-controller", &[])?, ARGUMENTS.split(' ').collect::<Vec<_>>());
    let mut pod = Pod::start(runtime.handle(), &plane, API_SERVER.parse()?, &token, &arguments)?;
    pod.until(TIMEOUT, "the typo is denied", || Ok(typo_is_denied(&plane)))?;
    only_added_faults_are_denied(&plane)?;
    the_controller_may_change_nothing_else(&plane)?;

    let generation = || kubectl(&plane, &format!("get {CONFIGURATION} -o jsonpath={{.metadata.generation}}"));
    let before = generation()?;
    for flags in [&[][..], &["--server-side", "--force-conflicts"]] {
        install(&plane, flags)?;
        ensure!(generation()? == before, "applying the chart again with {flags:?} changed the configuration");
    }

    // The last step of a rotation at once: the Secret holds only a new CA.
    let new = pki::Ca::generate("new", std::time::SystemTime::now(), Duration::from_secs(365 * 24 * 3600))?;
    let patch = json!({ "stringData": { "ca.crt": new.certificate_pem, "ca.key": *new.key_pem } }).to_string();
    plane.kubectl(&["patch", "secret/scalws-ca", "--namespace", HOME, "--patch", &patch])?;
    let bundle = format!("get {CONFIGURATION} -o jsonpath={{.webhooks[1].clientConfig.caBundle}}");
    pod.until(TIMEOUT, "the API server trusts only the new CA, and the typo is denied", || {
        let trusted = String::from_utf8(BASE64_STANDARD.decode(kubectl(&plane, &bundle)?)?)?;
        Ok(trusted.trim() == new.certificate_pem.trim() && typo_is_denied(&plane))
    })?;

    let statuses = [post(b"{}")?, post(&vec![b' '; translate::webhook::REQUEST_BYTES_MAX + 1])?];
    ensure!(statuses == ["400", "413"], "{statuses:?}");
    for result in ["allowed", "warned", "denied", "failed"] {
        let count = pod.metric("scalws_controller_webhook_requests_total", &format!("result=\"{result}\""))?;
        ensure!(count > 0.0, "no request is counted as {result}");
    }
    ensure!(pod.metric("scalws_controller_webhook_review_seconds_sum", "")? > 0.0, "no request is timed");
    pod.ensure_running()
}
