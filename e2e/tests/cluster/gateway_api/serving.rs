//! A controller with the documented RBAC rules serves routes from a real API server, whichever bundle it has.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{CONTROLLER_RBAC, DISCOVERY_TIMEOUT, gateway_api_crds};
use e2e::http_client::get;
use e2e::operator::Operator;
use e2e::replicas::controller::Replica;
use e2e::replicas::environment::Environment;
use e2e::replicas::proxy::Proxy;
use e2e::replicas::workload::{STILL, Workload};
use testkit::until;
use tokio::task::JoinHandle;

const TIMEOUT: Duration = Duration::from_secs(30);
const BACKEND: &str = "198.51.100.20";
/// The host of the HTTPRoute. That of the Ingress is [`STILL`].
const ROUTED: &str = "routed.example.com";
const PROGRAMMED: &str = r#"{.status.conditions[?(@.type=="Programmed")].status}"#;

const FLEET: &str = "
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata: {name: default, namespace: scalws}
spec:
  workload: {kind: Deployment, name: proxies}
  addresses: [192.0.2.1]
  extraPorts: [{port: 8080, containerPort: 18080, protocol: HTTP}]
";

const OBJECTS: &str = "
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: scalws}
spec:
  controllerName: scalws.io/gateway-controller
  parametersRef: {group: scalws.io, kind: ProxyFleet, namespace: scalws, name: default}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: web, namespace: team}
spec:
  gatewayClassName: scalws
  listeners: [{name: http, port: 80, protocol: HTTP}, {name: extra, port: 8080, protocol: HTTP}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web, namespace: team}
spec:
  parentRefs: [{name: web}]
  hostnames: [routed.example.com]
  rules: [{backendRefs: [{name: still, port: 80}]}]
";

/// The Ingress names this policy, which also targets the route.
const POLICY: &str = "
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: staff, namespace: team}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: web}]
  rules: [{when: [{path: {prefix: [/private]}}], respond: {statusCode: 403}}]
";

/// A cluster with a fleet, an Ingress and its backend.
struct Fixture {
    _echo: JoinHandle<()>,
    crds: PathBuf,
    environment: Environment,
}

impl Fixture {
    fn start(bundle: &str) -> Result<Option<Fixture>> {
        let what = format!("serving routes with the CRDs of {bundle}");
        let Some(crds) = gateway_api_crds(&what, bundle) else { return Ok(None) };
        let Some(environment) = Environment::start(&what, 1, ["15s", "10s", "2s"])? else { return Ok(None) };
        environment.plane.apply(CONTROLLER_RBAC)?;
        environment.plane.define_fleets()?;
        environment.plane.apply(FLEET)?;
        environment.runtime.block_on(Workload::create(environment.client.clone(), 0, 1, BACKEND))?;
        Ok(Some(Fixture { _echo: environment.start_echo("still", BACKEND)?, crds, environment }))
    }

    fn install_gateway_api(&self) -> Result<()> {
        self.environment.plane.install_crds(&self.crds)?;
        self.environment.plane.apply(OBJECTS)
    }

    /// Starts a controller that impersonates the documented service account, and a proxy.
    fn run(&self, flags: &[&str]) -> Result<(Replica, Proxy)> {
        let mut config = self.environment.config.clone();
        let admin = fs::read_to_string(&config.kubeconfig)?;
        let limited = admin.replace("user: {", r#"user: {as: "system:serviceaccount:scalws:scalws-controller", "#);
        ensure!(limited != admin, "the kubeconfig has no user");
        config.kubeconfig = config.dir.join("limited-kubeconfig");
        fs::write(&config.kubeconfig, limited)?;
        config.more = flags.iter().map(|flag| (*flag).to_owned()).collect();
        Ok((Replica::start(self.environment.runtime.handle(), 1, &config)?, self.environment.start_proxy(1)?))
    }

    fn response(&self, port: u16, host: &str) -> Option<u16> {
        self.response_to(port, host, "/")
    }

    fn response_to(&self, port: u16, host: &str, path: &str) -> Option<u16> {
        self.environment.runtime.block_on(get(port, host, path)).ok().map(|reply| reply.status.as_u16())
    }

    fn wait_status(&self, host: &str, path: &str, status: u16) -> Result<()> {
        let what = format!("{host}{path} returns {status}");
        until(TIMEOUT, &what, || Ok(self.response_to(80, host, path) == Some(status)))
    }

    /// Checks that [`POLICY`] is enforced, and that a misspelled field closes its routes.
    fn check_policy(&self) -> Result<()> {
        let reason = r#"{.status.conditions[?(@.type=="Accepted")].reason}"#;
        self.wait_for("routepolicy/staff", reason, "Accepted")?;
        for host in [STILL, ROUTED] {
            self.wait_status(host, "/private", 403)?;
            self.wait_status(host, "/", 200)?;
        }
        self.environment.plane.apply(&format!("{POLICY}  basicAuht: {{secretName: users}}\n"))?;
        self.wait_for("routepolicy/staff", reason, "Invalid")?;
        self.wait_status(STILL, "/", 503)?;
        self.wait_status(ROUTED, "/", 500)
    }

    fn field(&self, object: &str, path: &str) -> Result<String> {
        self.environment.plane.kubectl(&["get", object, "--namespace=team", &format!("--output=jsonpath={path}")])
    }

    fn wait_for(&self, object: &str, path: &str, expected: &str) -> Result<()> {
        let what = format!("{path} of {object} is {expected}");
        until(DISCOVERY_TIMEOUT, &what, || Ok(self.field(object, path)? == expected))
            .with_context(|| self.field(object, "{.status}").unwrap_or_default())
    }

    /// Waits for the status of each kind and for the route to serve on both ports.
    fn wait_for_gateway_api(&self) -> Result<()> {
        self.wait_for("gatewayclass/scalws", r#"{.status.conditions[?(@.type=="Accepted")].status}"#, "True")?;
        self.wait_for("gateway/web", PROGRAMMED, "True")?;
        let listeners = "{.status.addresses[*].value} {.status.listeners[*].attachedRoutes}";
        self.wait_for("gateway/web", listeners, "192.0.2.1 1 1")?;
        self.wait_for("httproute/web", r#"{.status.parents[*].conditions[?(@.type=="Accepted")].status}"#, "True")?;
        [80, 18080].into_iter().try_for_each(|port| self.wait_served(port, ROUTED))
    }

    fn wait_served(&self, port: u16, host: &str) -> Result<()> {
        until(TIMEOUT, &format!("{host} is served on port {port}"), || Ok(self.response(port, host) == Some(200)))
    }
}

#[test]
fn crds_that_are_installed_after_the_controller_started_are_served() -> Result<()> {
    let Some(fixture) = Fixture::start("v1.7.0/standard")? else { return Ok(()) };
    let plane = &fixture.environment.plane;
    plane.kubectl(&["delete", "crd/routepolicies.scalws.io"])?;
    let (controller, _proxy) = fixture.run(&[])?;
    fixture.wait_served(80, STILL).with_context(|| controller.logs())?;
    plane.kubectl(&["annotate", "ingress/still", "--namespace=team", "scalws.io/policy=staff"])?;
    fixture.wait_status(STILL, "/", 503).with_context(|| controller.logs())?;
    plane.define_fleets()?;
    plane.apply(POLICY)?;
    fixture.install_gateway_api()?;
    fixture.wait_for_gateway_api().with_context(|| controller.logs())?;
    ensure!(fixture.response_to(80, ROUTED, "/private") == Some(403), "the route is served without its policy");
    ensure!(fixture.response(18080, STILL) == Some(404), "the Ingress is served on an extra port");
    fixture.check_policy().with_context(|| controller.logs())?;
    Ok(())
}

#[test]
fn the_routes_of_a_deleted_crd_stay_until_an_operator_confirms() -> Result<()> {
    let Some(fixture) = Fixture::start("v1.7.0/standard")? else { return Ok(()) };
    let plane = &fixture.environment.plane;
    fixture.install_gateway_api()?;
    let (controller, _proxy) = fixture.run(&[])?;
    fixture.wait_for_gateway_api().with_context(|| controller.logs())?;
    let operator = Operator::new(None)?;
    let run = |line: &str, code, wanted: &[&str]| {
        operator.run(&format!("{line} --socket {}", controller.socket().display()), code, wanted)
    };
    // A tenant's own deletion takes effect.
    plane.kubectl(&["delete", "httproute/web", "--namespace=team"])?;
    fixture.wait_status(ROUTED, "/", 404)?;
    plane.apply(OBJECTS)?;
    fixture.wait_served(80, ROUTED)?;

    plane.kubectl(&["delete", "crd/httproutes.gateway.networking.k8s.io"])?;
    run("wait", 3, &["the CRD of HTTPRoute was deleted"]).with_context(|| controller.logs())?;
    plane.kubectl(&["delete", "ingress/still", "--namespace=team"])?;
    fixture.wait_status(STILL, "/", 404)?;
    ensure!(fixture.response(80, ROUTED) == Some(200), "the route was removed\n{}", controller.logs());
    run("confirm", 0, &[])?;
    fixture.wait_status(ROUTED, "/", 404).with_context(|| controller.logs())
}

#[test]
fn with_ingress_switched_off_only_routes_are_served() -> Result<()> {
    let Some(fixture) = Fixture::start("v1.6.3/experimental")? else { return Ok(()) };
    fixture.install_gateway_api()?;
    let (controller, _proxy) = fixture.run(&["--ingress=false"])?;
    fixture.wait_for_gateway_api().with_context(|| controller.logs())?;
    ensure!(fixture.response(80, STILL) == Some(404), "the Ingress is served");
    ensure!(fixture.field("ingress/still", "{.status.loadBalancer.ingress}")?.is_empty(), "the Ingress has an address");
    Ok(())
}

#[test]
fn with_the_gateway_api_switched_off_only_ingresses_are_served() -> Result<()> {
    let Some(fixture) = Fixture::start("v1.7.0/standard")? else { return Ok(()) };
    fixture.install_gateway_api()?;
    let (controller, _proxy) = fixture.run(&["--gateway-api=false"])?;
    fixture.wait_served(80, STILL).with_context(|| controller.logs())?;
    fixture.wait_for("ingress/still", "{.status.loadBalancer.ingress[*].ip}", "192.0.2.1")?;
    ensure!(fixture.response(80, ROUTED) == Some(404), "the route is served");
    ensure!(fixture.field("gateway/web", PROGRAMMED)? == "Unknown", "the Gateway lost its default status");
    // This check shares the API server to save its start.
    super::migration::converted_ingresses_are_accepted(&fixture.environment.plane)
}
