//! This test covers ProxyFleet validation and reconciliation, and `scalwsctl migrate`, on a real API server.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{API_SERVER, CONTROLLER_RBAC, ControlPlane, DISCOVERY_TIMEOUT, Pod, Settings};
use e2e::process::scalwsctl;
use serde_json::{Value, json};
use testkit::until;

/// The timeout for operations that should be immediate, with a margin for slow machines.
const TIMEOUT: Duration = Duration::from_secs(30);
const FLEET: &str = "proxies/edge";

const SHOP: &str = "
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: edge}
spec:
  controller: scalws.io/ingress-controller
  parameters: {apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: proxies, name: edge}
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: other}
spec: {controller: scalws.io/ingress-controller}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web, namespace: shop}
spec:
  ingressClassName: edge
  rules:
  - host: web.example.com
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: elsewhere, namespace: shop}
spec:
  ingressClassName: other
  rules:
  - host: web.example.com
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}
";

/// The objects of an ingress-nginx installation, and a role that can read all but Secrets.
const NGINX: &str = "
apiVersion: v1
kind: ConfigMap
metadata: {name: old-controller, namespace: proxies, labels: {app.kubernetes.io/name: ingress-nginx}}
data: {proxy-body-size: 8g, proxy-next-upstream: 'off', block-cidrs: '10.1.2.3/8,::1', add-headers: proxies/more, hide-headers: Server}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: more, namespace: proxies}, data: {X-Frame-Options: DENY}}
---
{apiVersion: v1, kind: Secret, metadata: {name: users, namespace: shop}, stringData: {auth: 'me:in-the-clear'}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: reader}
rules: [{apiGroups: ['', networking.k8s.io], resources: [ingresses, ingressclasses, services, configmaps], verbs: [get, list]}]
";
/// More Ingresses than one page of `scalwsctl migrate` has.
const MANY: usize = 251;

fn listener(name: &str, port: u32, protocol: &str) -> Value {
    json!({ "name": name, "port": port, "protocol": protocol })
}

fn fleet(name: &str, workload: Value, listeners: Option<Value>) -> Value {
    let mut spec = json!({ "workload": workload });
    if let Some(listeners) = listeners {
        spec["listeners"] = listeners;
    }
    json!({
        "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": { "name": name, "namespace": "proxies" }, "spec": spec,
    })
}

fn with_settings(name: &str, settings: Value) -> Value {
    let mut fleet = fleet(name, workload(), None);
    fleet["spec"]["settings"] = settings;
    fleet
}

fn workload() -> Value {
    json!({ "kind": "DaemonSet", "name": "edge" })
}

fn apply(plane: &ControlPlane, object: &Value) -> Result<String> {
    plane.kubectl_stdin(&object.to_string(), &["apply", "--server-side", "--filename", "-"])
}

/// Returns invalid ProxyFleets, each with a fragment of the expected error.
fn wrong() -> Vec<(Value, &'static str)> {
    let (http, https) = (listener("http", 80, "HTTP"), listener("https", 443, "HTTPS"));
    let of = |listeners: Value| fleet("wrong", workload(), Some(listeners));
    let one_of_each = "exactly one HTTP and one HTTPS listener are required";
    let with = |settings| with_settings("wrong", settings);
    let long = "a".repeat(64);
    vec![
        (of(json!([http])), one_of_each),
        (of(json!([])), one_of_each),
        (of(json!([http, listener("more", 81, "HTTP")])), one_of_each),
        (of(json!([http, https, listener("more", 444, "HTTPS")])), one_of_each),
        (of(json!([http, listener("https", 80, "HTTPS")])), "listener ports must be unique"),
        (of(json!([http, listener("http", 443, "HTTPS")])), "Duplicate value"),
        (of(json!([http, listener("https", 70_000, "HTTPS")])), "spec.listeners[1].port"),
        (of(json!([http, listener("https", 443, "TCP")])), "spec.listeners[1].protocol"),
        (fleet("wrong", json!({ "kind": "DaemonSet", "name": "Edge.1" }), None), "must be a DNS label"),
        (fleet("wrong", json!({ "kind": "DaemonSet", "name": long }), None), "must be a DNS label"),
        (fleet("wrong", json!({ "kind": "Pod", "name": "edge" }), None), "spec.workload.kind"),
        (fleet("wrong", json!({ "kind": "DaemonSet" }), None), "spec.workload.name"),
        (with(json!({ "blockedSourceRanges": ["10.0.0.0/33"] })), "must be a CIDR"),
        (with(json!({ "blockedSource": ["10.0.0.0/8"] })), "unknown field"),
        (with(json!({ "ingress": {"redirectStatusCode": 200} })), "spec.settings.ingress.redirectStatusCode"),
        (with(json!({ "publicPorts": { "https": 70_000 } })), "spec.settings.publicPorts.https"),
        (
            with(json!({ "ingress": {"defaults": {"proxyBodySizeBytes": "8m"}} })),
            "spec.settings.ingress.defaults.proxyBodySizeBytes",
        ),
        (with(json!({ "globalAuth": { "method": "GET" } })), "spec.settings.globalAuth.url"),
        (with(json!({ "tls": { "versions": ["TLSv1.1"] } })), "spec.settings.tls.versions"),
        (with(json!({ "headers": { "request": { "Host": "a" } } })), "excluding reserved headers"),
        (with(json!({ "headers": { "hide": ["Content-Length"] } })), "excluding reserved headers"),
        (with(json!({ "headers": { "response": { "X-A": "a\nb" } } })), "spec.settings.headers.response"),
        (
            with(json!({ "tenancy": { "budget": { "namespaces": { "a": -1 } } } })),
            "spec.settings.tenancy.budget.namespaces",
        ),
    ]
}

/// Installs the CRD and checks that its schema is structural.
fn define(plane: &ControlPlane) -> Result<()> {
    plane.define_fleets()?;
    let name = "customresourcedefinition/proxyfleets.scalws.io";
    let faults = "jsonpath={.status.conditions[?(@.type==\"NonStructuralSchema\")].message}";
    let faults = plane.kubectl(&["get", name, "--output", faults])?;
    ensure!(faults.is_empty(), "the schema is not structural: {faults}");
    Ok(())
}

fn words(line: Option<&str>) -> Vec<String> {
    line.unwrap_or_default().split_whitespace().map(str::to_owned).collect()
}

/// Checks the CRD's validation messages and printer columns.
fn the_definition_holds(plane: &ControlPlane) -> Result<()> {
    for (object, why) in wrong() {
        if let Some(mut settings) = object["spec"].get("settings").cloned() {
            ensure!(
                !translate::objects::remove_bad_settings(&mut settings).is_empty(),
                "{object} is accepted from a manifest directory"
            );
        }
        match plane.kubectl_stdin(&object.to_string(), &["create", "--filename", "-"]) {
            Ok(_) => anyhow::bail!("{object} was accepted"),
            Err(error) => {
                ensure!(format!("{error:#}").contains(why), "{object} was refused without {why:?}: {error:#}")
            }
        }
    }
    let listeners = json!([listener("http", 8080, "HTTP"), listener("https", 8443, "HTTPS")]);
    apply(plane, &fleet("edge", workload(), Some(listeners)))?;
    let shown = plane.kubectl(&["get", "scalws", "--namespace", "proxies"])?;
    let mut lines = shown.lines();
    ensure!(
        words(lines.next())
            == ["NAME", "AGENTS", "CURRENT", "GENERATION", "LAG", "NOTLIVE", "STUCK", "CONFIRMED", "AGE"],
        "{shown}"
    );
    let explained = plane.kubectl(&["explain", "proxyfleet.spec.listeners"])?;
    ensure!(explained.contains("The ports that the proxies listen on"), "{explained}");
    Ok(())
}

/// Returns the fleet's published resources, or `None` if it does not exist.
fn resources(pod: &Pod) -> Result<Option<Vec<String>>> {
    let config = pod.view("/debug/config")?;
    let fleets = config["fleets"].as_array().context("no fleets")?;
    let Some(fleet) = fleets.iter().find(|fleet| fleet["name"] == FLEET) else { return Ok(None) };
    let resources = fleet["resources"].as_array().context("no resources")?;
    Ok(Some(resources.iter().filter_map(|resource| resource["resource"].as_str().map(str::to_owned)).collect()))
}

fn served(pod: &Pod, object: &str) -> Result<Value> {
    let status = pod.view("/v1/status")?;
    let objects = status["objects"].as_array().context("no objects")?;
    Ok(objects.iter().find(|known| known["ref"] == object).map_or(Value::Null, |known| known["served"].clone()))
}

fn of_nginx(number: usize) -> Value {
    let guarded =
        json!({ "nginx.ingress.kubernetes.io/auth-type": "basic", "nginx.ingress.kubernetes.io/auth-secret": "users" });
    let path = json!({ "path": "/", "pathType": "Prefix", "backend": { "service": { "name": "web", "port": { "number": 80 } } } });
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": { "name": format!("old-{number}"), "namespace": "shop", "annotations": (number == 0).then_some(guarded) },
        "spec": { "ingressClassName": "nginx", "rules": [{ "host": format!("h{number}.test"), "http": { "paths": [path] } }] },
    })
}

/// Checks that `scalwsctl migrate` reads every page, with and without access to Secrets, and prints valid settings.
fn a_migration_is_examined(plane: &ControlPlane) -> Result<()> {
    let ingresses = json!({ "apiVersion": "v1", "kind": "List", "items": Vec::from_iter((0..MANY).map(of_nginx)) });
    for objects in [NGINX, &ingresses.to_string()] {
        plane.kubectl_stdin(objects, &["create", "--validate=false", "--filename", "-"])?;
    }
    plane.kubectl(&["create", "clusterrolebinding", "reader", "--clusterrole=reader", "--user=reader"])?;
    until(TIMEOUT, "the reader is authorized", || {
        Ok(plane.kubectl(&["get", "ingressclasses", "--as=reader"]).is_ok())
    })?;
    let mut config: Value =
        serde_json::from_str(&plane.kubectl(&["config", "view", "--flatten", "--minify", "--output=json"])?)?;
    config["users"][0]["user"]["as"] = json!("reader");
    let reader = tempfile::NamedTempFile::new()?;
    std::fs::write(&reader, config.to_string())?;
    for (kubeconfig, code, expected) in [(&*plane.kubeconfig(), 1, "refused"), (reader.path(), 0, "not_checked")] {
        let ran = scalwsctl(["migrate", "--cluster", "--kubeconfig", &kubeconfig.display().to_string(), "-o", "json"])?;
        let report: Value = serde_json::from_slice(&ran.stdout).with_context(|| format!("{ran:?}"))?;
        let (objects, settings) =
            (report["objects"].as_array().context("no objects")?, &report["values"]["fleet"]["settings"]);
        ensure!(
            objects.len() == MANY && report["left_out"] == json!({ "edge": 1, "other": 1 }),
            "{} were read",
            objects.len()
        );
        ensure!(
            ran.status.code() == Some(code) && objects[0]["remarks"][0]["result"] == expected,
            "{}: {}",
            ran.status,
            objects[0]
        );
        ensure!(objects[1]["remarks"] == json!([]), "the Service was not seen: {}", objects[1]);
        ensure!(settings["headers"]["response"]["X-Frame-Options"] == "DENY", "a ConfigMap was not found: {settings}");
        apply(plane, &with_settings("migrated", settings.clone()))?;
    }
    Ok(())
}

#[test]
fn a_proxy_fleet_is_validated_and_reconciled() -> Result<()> {
    let what = "ProxyFleet at a real API server";
    let Some(plane) = ControlPlane::start(what, &Settings::default())? else { return Ok(()) };
    let runtime = plane.enter()?;
    plane.apply(CONTROLLER_RBAC)?;
    for namespace in ["proxies", "shop"] {
        plane.kubectl(&["create", "namespace", namespace])?;
    }
    plane.apply(SHOP)?;
    let token = plane.kubectl(&["create", "token", "scalws-controller", "--namespace", "scalws"])?;
    let mut pod = Pod::start(runtime.handle(), &plane, API_SERVER.parse()?, token.trim(), &[])?;

    pod.until(TIMEOUT, "the controller is ready without the definition", || Ok(pod.is_healthy()))?;
    ensure!(served(&pod, "Ingress/shop/web")? == "refused" && resources(&pod)?.is_none(), "its fleet is not there yet");
    ensure!(served(&pod, "Ingress/shop/elsewhere")? == "full", "the fleet of the command line is");

    define(&plane)?;
    the_definition_holds(&plane)?;
    pod.until(DISCOVERY_TIMEOUT, "the fleet is published", || Ok(resources(&pod)?.is_some()))?;
    pod.until(TIMEOUT, "the Ingress is served", || Ok(served(&pod, "Ingress/shop/web")? == "full"))?;
    ensure!(served(&pod, "ProxyFleet/proxies/edge")? == "full", "{:?}", pod.view("/v1/status"));
    let mut has = resources(&pod)?.context("the fleet disappeared")?;
    has.retain(|resource| resource.starts_with("listener/") || resource.starts_with("fragment/"));
    let expected = ["fragment/Ingress/shop/web/web.example.com", "listener/tcp/8080", "listener/tcp/8443"];
    ensure!(has == expected, "its own routes, and no others: {has:?}");

    let shown = || {
        let status = "jsonpath={.status.agents} {.status.generation} {.status.conditions[*].type} {.status.conditions[*].status}";
        plane.kubectl(&["get", "pf", "edge", "--namespace", "proxies", "--output", status])
    };
    // The generation depends on how the changes above were batched.
    let well = |text: &str| {
        text.starts_with("0 ")
            && !text.starts_with("0 0")
            && text.ends_with(" Accepted Consented Live Ready Reconciling True True False False True")
    };
    pod.until(TIMEOUT, "the leader writes the status", || Ok(well(&shown()?)))?;
    plane.kubectl(&["delete", "ingressclass", "edge"])?;
    pod.until(TIMEOUT, "the status reflects the deleted class", || {
        Ok(shown()?.ends_with(" Accepted Consented Live Ready Reconciling True False False False True"))
    })?;
    let columns = plane.kubectl(&["get", "proxyfleets", "edge", "--namespace", "proxies", "--no-headers"])?;
    ensure!(words(columns.lines().next())[..3] == ["edge", "0", "0"], "{columns}");
    // STUCK is empty, so the last two of eight cells are CONFIRMED and AGE.
    let cells = words(columns.lines().next());
    ensure!(cells.len() == 8 && cells[6].ends_with(['s', 'm']), "CONFIRMED is not an age: {columns}");
    plane.apply(SHOP)?;

    apply(&plane, &fleet("edge", workload(), None))?;
    pod.until(TIMEOUT, "the ports change", || {
        Ok(resources(&pod)?.is_some_and(|all| all.contains(&"listener/tcp/443".to_owned())))
    })?;
    plane.kubectl(&["delete", "proxyfleet", "edge", "--namespace", "proxies"])?;
    pod.until(TIMEOUT, "the fleet is dropped", || Ok(resources(&pod)?.is_none()))?;
    pod.until(TIMEOUT, "the Ingress is reported as refused", || Ok(served(&pod, "Ingress/shop/web")? == "refused"))?;
    ensure!(served(&pod, "Ingress/shop/elsewhere")? == "full", "another fleet was affected");
    a_migration_is_examined(&plane)?;
    pod.ensure_running()
}
