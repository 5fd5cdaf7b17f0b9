//! A real API server calls the webhook that the chart configures, and lets the controller change only its `caBundle`
//! and path.

use std::io::Write as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use e2e::cluster::{API_SERVER, ControlPlane, Pod, Settings};
use serde_json::{Value, json};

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

/// Returns an Ingress with one annotation, for port 80 of the Service `web`.
fn ingress(name: &str, class: &str, [key, value]: [&str; 2]) -> Value {
    let backend = json!({ "service": { "name": "web", "port": { "number": 80 } } });
    let path = json!({ "path": "/", "pathType": "Prefix", "backend": backend });
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": { "name": name, "annotations": { (format!("nginx.ingress.kubernetes.io/{key}")): value } },
        "spec": { "ingressClassName": class, "rules": [{ "host": "shop.test", "http": { "paths": [path] } }] },
    })
}

/// Runs `kubectl apply`. Warnings are errors.
fn apply(plane: &ControlPlane, name: &str, class: &str, annotation: [&str; 2], flags: &[&str]) -> Result<String> {
    let arguments = [&["apply", "--warnings-as-errors", "--filename=-"], flags].concat();
    plane.kubectl_stdin(&ingress(name, class, annotation).to_string(), &arguments)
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

    let mut patch = json!({ "spec": { "settings": { "globalAuth": { "url": "http://auth.test/$typo" } } } });
    let line = "patch proxyfleet default -n scalws-system --dry-run=server --type=merge -p";
    fails_with(kubectl(plane, &format!("{line} {patch}")), &["denied the request", "spec.settings.globalAuth.url:"])?;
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
        ("add", "/webhooks/1/clientConfig/service/name", json!("evil")),
        ("add", "/webhooks/1/clientConfig/service/port", json!(8443)),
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

/// Posts `body` as any pod could, and returns the response body followed by the status code.
fn post(path: &str, body: &[u8]) -> Result<String> {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--insecure", "--noproxy", "*", "--data-binary", "@-", "--write-out", "%{http_code}"]);
    let mut curl = curl.arg(format!("https://127.0.0.1{path}")).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    curl.stdin.take().context("no pipe")?.write_all(body)?;
    Ok(String::from_utf8(curl.wait_with_output()?.stdout)?)
}

const USERS: [&str; 2] = ["auth-tls-secret", "clients"];

/// Returns the output of a dry run in the namespace `blog`, with its warnings.
fn dry_run_in_blog(plane: &ControlPlane) -> String {
    let result = apply(plane, "new", "scalws", USERS, &["--namespace=blog", "--dry-run=server"]);
    result.unwrap_or_else(|error| error.to_string())
}

/// Posts the Ingress of [`dry_run_in_blog`].
fn post_for_blog(path: &str) -> Result<String> {
    let mut object = ingress("new", "scalws", USERS);
    object["metadata"]["namespace"] = "blog".into();
    post(path, json!({ "request": { "uid": "1", "operation": "CREATE", "object": object } }).to_string().as_bytes())
}

fn token_path(plane: &ControlPlane) -> Result<String> {
    kubectl(plane, &format!("get {CONFIGURATION} -o jsonpath={{.webhooks[1].clientConfig.service.path}}"))
}

/// The namespace `default` owns the host. Other clients get the same response whatever exists.
fn only_the_api_server_is_told_what_is_missing(plane: &ControlPlane, pod: &Pod) -> Result<()> {
    let warned = |present: &[&str], absent: &[&str]| {
        pod.until(TIMEOUT, &format!("kubectl warns of {present:?} and not of {absent:?}"), || {
            let output = dry_run_in_blog(plane);
            let has = |part: &&str| output.lines().any(|line| line.starts_with("Warning: ") && line.contains(part));
            Ok(output.contains("created") && present.iter().all(has) && !absent.iter().any(has))
        })
    };
    let unauthenticated = || {
        for path in ["/".to_owned(), format!("/{}", "0".repeat(64))] {
            let response = post_for_blog(&path)?;
            let review: Value = serde_json::from_str(response.strip_suffix("200").context("not 200")?)?;
            ensure!(review["response"] == json!({ "uid": "1", "allowed": true, "warnings": [] }), "{response}");
        }
        Ok(())
    };
    kubectl(plane, "create namespace blog")?;
    let host = "host shop.test belongs to another namespace";
    warned(&[host, "Service blog/web does not exist", "Secret blog/clients does not exist"], &["default"])?;
    unauthenticated()?;
    kubectl(plane, "create service clusterip web --namespace=blog --tcp=81")?;
    kubectl(plane, "create secret generic clients --namespace=blog")?;
    warned(&[host, "Service blog/web has no TCP port 80"], &["does not exist", "Secret"])?;
    unauthenticated()
}

/// The Ingress `default/live` has the host until the fleet assigns it by a label.
fn a_host_outside_the_domains_of_a_namespace_is_denied(plane: &ControlPlane, pod: &Pod) -> Result<()> {
    let assign = |domains: Value| {
        let patch = json!({ "spec": { "settings": { "tenancy": { "domains": domains } } } });
        kubectl(plane, &format!("patch proxyfleet default -n scalws-system --type=merge -p {patch}"))
    };
    fails_with(assign(json!([{ "domain": "shop.test" }])), &["must have either domain or host"])?;
    assign(json!([{ "domain": "shop.test", "namespaceSelector": { "matchLabels": { "team": "shop" } } }]))?;
    let is_denied = || dry_run_in_blog(plane).contains("does not assign host shop.test to this namespace");
    pod.until(TIMEOUT, "the host is denied", || Ok(is_denied()))?;
    kubectl(plane, "label ingress live a=b").context("an Ingress that has the host can be edited")?;
    kubectl(plane, "label namespace blog team=shop")?;
    pod.until(TIMEOUT, "the host is admitted", || Ok(!is_denied()))?;
    assign(Value::Null).map(drop)
}

#[test]
fn a_typo_is_refused_at_kubectl_apply() -> Result<()> {
    let Some(plane) = ControlPlane::start("the validating webhook", &Settings::default())? else { return Ok(()) };
    let runtime = plane.enter()?;
    plane.define_fleets()?;
    plane.kubectl(&["create", "namespace", HOME])?;
    install(&plane, &[])?;
    kubectl(&plane, "create service clusterip web --tcp=80")?;
    apply(&plane, "old", "scalws", TYPO, &[]).context("without a controller, nothing is denied")?;

    let (token, arguments) = (plane.token(HOME, "scalws-controller", &[])?, ARGUMENTS.split(' ').collect::<Vec<_>>());
    let mut pod = Pod::start(runtime.handle(), &plane, API_SERVER.parse()?, &token, &arguments)?;
    pod.until(TIMEOUT, "the typo is denied", || Ok(typo_is_denied(&plane)))?;
    only_added_faults_are_denied(&plane)?;
    pod.until(TIMEOUT, "a snippet on a served Ingress is denied", || {
        let result = apply(&plane, "live", "scalws", ["server-snippet", "a;"], &["--dry-run=server"]);
        Ok(fails_with(result, &["denied the request", "would no longer be served"]).is_ok())
    })?;
    only_the_api_server_is_told_what_is_missing(&plane, &pod)?;
    a_host_outside_the_domains_of_a_namespace_is_denied(&plane, &pod)?;
    the_controller_may_change_nothing_else(&plane)?;

    let generation = || kubectl(&plane, &format!("get {CONFIGURATION} -o jsonpath={{.metadata.generation}}"));
    let before = generation()?;
    for flags in [&[][..], &["--server-side", "--force-conflicts"]] {
        install(&plane, flags)?;
        ensure!(generation()? == before, "applying the chart again with {flags:?} changed the configuration");
    }

    let old_path = token_path(&plane)?;
    // The last step of a rotation at once: the Secret holds only a new CA.
    let new = pki::Ca::generate("new", std::time::SystemTime::now(), Duration::from_secs(365 * 24 * 3600))?;
    let patch = json!({ "stringData": { "ca.crt": new.certificate_pem, "ca.key": *new.key_pem } }).to_string();
    plane.kubectl(&["patch", "secret/scalws-ca", "--namespace", HOME, "--patch", &patch])?;
    let bundle = format!("get {CONFIGURATION} -o jsonpath={{.webhooks[1].clientConfig.caBundle}}");
    pod.until(TIMEOUT, "the API server trusts only the new CA, and the typo is denied", || {
        let trusted = String::from_utf8(BASE64_STANDARD.decode(kubectl(&plane, &bundle)?)?)?;
        Ok(trusted.trim() == new.certificate_pem.trim() && typo_is_denied(&plane))
    })?;
    pod.until(TIMEOUT, "the API server has the new token", || Ok(dry_run_in_blog(&plane).contains("no TCP port 80")))?;
    ensure!(!post_for_blog(&old_path)?.contains("no TCP port 80"), "the old token is still accepted");
    for path in [old_path, token_path(&plane)?] {
        ensure!(path.len() == 65 && !pod.log().contains(&path[1..]), "a token is malformed or in the log");
    }

    let statuses = [post("/", b"{}")?, post("/", &vec![b' '; translate::webhook::REQUEST_BYTES_MAX + 1])?];
    ensure!(statuses == ["400", "413"], "{statuses:?}");
    for result in ["allowed", "warned", "denied", "failed"] {
        let count = pod.metric("scalws_controller_webhook_requests_total", &format!("result=\"{result}\""))?;
        ensure!(count > 0.0, "no request is counted as {result}");
    }
    ensure!(pod.metric("scalws_controller_webhook_review_seconds_sum", "")? > 0.0, "no request is timed");
    pod.ensure_running()
}
