//! Two application teams with the role `edit` use an installation of the chart, with `scalwsctl` and standard tools.

mod debugging;
mod isolation;
mod standard_tools;
mod tokens;

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::release::{NAMESPACE, Release, charts};
use e2e::cluster::{ControlPlane, Settings, built, gateway_api_crds};
use e2e::operator::Operator;
use e2e::process::{program, stderr};
use e2e::shop::tls_secret;
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::until;
use tokio::runtime::Runtime;

const LIMIT: Duration = Duration::from_secs(180);

/// `bank` shares its Gateway. Everything that `shop` need not know has `vault` or 198.18.7 in it.
const BANK: &str = "
{apiVersion: v1, kind: Service, metadata: {name: vault}, spec: {ports: [{name: http, port: 80}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: shared}, spec: {ports: [{name: http, port: 80}]}}
---
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: shared, labels: {kubernetes.io/service-name: shared}},
 addressType: IPv4, ports: [{name: http, port: 80}], endpoints: [{addresses: [198.18.7.9]}]}
---
{apiVersion: gateway.networking.k8s.io/v1beta1, kind: ReferenceGrant, metadata: {name: vault-grant},
 spec: {from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: shop},
               {group: networking.k8s.io, kind: Ingress, namespace: shop}], to: [{group: '', kind: Service, name: shared}]}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: public}
spec:
  gatewayClassName: scalws
  listeners:
  - {name: https, port: 443, protocol: HTTPS, hostname: '*.apps.example.com', tls: {certificateRefs: [{name: vault-tls}]},
     allowedRoutes: {namespaces: {from: All}}}
---
{apiVersion: scalws.io/v1alpha1, kind: RoutePolicy, metadata: {name: vault-policy},
 spec: {targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: public}], denySourceRanges: [198.18.7.0/24]}}
---
{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: vault},
 spec: {parentRefs: [{name: public}], hostnames: [vault.apps.example.com], rules: [{backendRefs: [{name: vault, port: 80}]}]}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: vault}, spec: {ingressClassName: scalws, rules: [{host: vault.example.com,
 http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: vault, port: {number: 80}}}}]}}]}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: first}, spec: {ingressClassName: scalws, rules: [{host: taken.example.com,
 http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: vault, port: {number: 80}}}},
                {path: /vault, pathType: Prefix, backend: {service: {name: vault, port: {number: 80}}}}]}}]}}
";

const SHOP: &str = "
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{name: http, port: 80}]}}
---
{apiVersion: scalws.io/v1alpha1, kind: RoutePolicy, metadata: {name: staff},
 spec: {targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: web}], allowSourceRanges: [10.0.0.0/8]}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web}
spec:
  parentRefs: [{name: public, namespace: bank}]
  hostnames: [shop.apps.example.com]
  rules:
  - {backendRefs: [{name: web, port: 80}]}
  - {matches: [{path: {value: /pay}}], backendRefs: [{name: shared, namespace: bank, port: 80}]}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: login, annotations: {nginx.ingress.kubernetes.io/auth-url: 'http://shared.bank.svc/'}},
 spec: {ingressClassName: scalws, rules: [{host: login.example.com,
 http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}}
---
{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: lost}, spec: {parentRefs: [{name: public}]}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: late}, spec: {ingressClassName: scalws, rules: [{host: taken.example.com,
 http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}}
";

/// A user with the role `edit` in one namespace, which is that of the kubeconfig's context.
struct Team {
    cli: Operator,
    dir: TempDir,
}

impl Team {
    fn new(plane: &ControlPlane, namespace: &str) -> Result<Team> {
        let create = |line: &str| {
            plane.kubectl(&format!("create {line} --namespace={namespace}").split(' ').collect::<Vec<_>>())
        };
        create(&format!("namespace {namespace}"))?;
        create("serviceaccount developer")?;
        create(&format!("rolebinding developer --clusterrole=edit --serviceaccount={namespace}:developer"))?;
        let mut config: Value =
            serde_json::from_str(&plane.kubectl(&["config", "view", "--flatten", "--output=json"])?)?;
        config["users"][0]["user"] = json!({ "token": create("token developer")?.trim() });
        config["contexts"][0]["context"]["namespace"] = namespace.into();
        let dir = tempfile::tempdir()?;
        fs::write(dir.path().join("config"), config.to_string())?;
        std::os::unix::fs::symlink(program("scalwsctl")?, dir.path().join("kubectl-scalws"))?;
        Ok(Team { cli: Operator::new(Some(dir.path().join("config")))?, dir })
    }

    /// Runs the real `kubectl`, with the plugin on its PATH.
    fn kubectl(&self, line: &str) -> Result<String> {
        let mut kubectl = Command::new(built("current/bin/kubectl").context("kubectl is not built")?);
        kubectl
            .env("PATH", self.dir.path())
            .env("HOME", self.dir.path())
            .env("KUBECONFIG", self.dir.path().join("config"));
        let output = kubectl.current_dir(self.dir.path()).args(line.split(' ')).output()?;
        ensure!(output.status.success(), "kubectl {line}: {}", stderr(&output));
        Ok(String::from_utf8(output.stdout)?)
    }

    fn apply(&self, manifests: &str) -> Result<String> {
        fs::write(self.dir.path().join("manifests.yaml"), manifests)?;
        self.kubectl("apply --filename=manifests.yaml")
    }
}

struct Fixture {
    shop: Team,
    bank: Team,
    runtime: Runtime,
    release: Release,
}

impl Fixture {
    fn start(what: &str) -> Result<Option<Fixture>> {
        let Some(crds) = gateway_api_crds(what, "v1.7.0/standard") else { return Ok(None) };
        let settings = Settings { nodes: 1, load_balancer: true, ..Settings::default() };
        let Some(plane) = ControlPlane::start(what, &settings)? else { return Ok(None) };
        let runtime = plane.enter()?;
        plane.images(&[])?;
        plane.helm(&[&["install", "scalws-crds", &charts("scalws-crds"), "--create-namespace"], NAMESPACE].concat())?;
        plane.install_crds(&crds)?;
        // A request reaches the follower half of the time.
        let values = "--set=controller.replicas=2,fleet.replicas=1,fleet.drain.delaySeconds=1,webhook.enabled=false";
        plane.helm(&[&["install", "scalws", &charts("scalws"), values], NAMESPACE].concat())?;
        let shop = Team::new(&plane, "shop")?;
        let bank = Team::new(&plane, "bank")?;
        plane.apply(&tls_secret("bank", "vault-tls", "*.apps.example.com")?.1)?;
        plane.kubectl_stdin(BANK, &["apply", "--namespace=bank", "--filename=-"])?;
        let release = Release { plane };
        release.is_rolled_out()?;
        release.is_current(1, 0)?;
        until(LIMIT, "the roles are aggregated", || Ok(shop.kubectl("auth can-i create routepolicies").is_ok()))?;
        bank.cli.run("wait --strict --timeout 3m", 0, &["namespace bank only"])?;
        shop.apply(SHOP)?;
        Ok(Some(Fixture { shop, bank, runtime, release }))
    }
}

#[test]
fn application_teams_see_their_own_namespace_and_standard_tools_understand_the_status() -> Result<()> {
    let Some(fixture) = Fixture::start("two application teams")? else { return Ok(()) };
    let steps = [
        isolation::the_roles_cover_routes_and_policies_only,
        isolation::every_command_works_and_reveals_nothing,
        isolation::every_endpoint_reveals_nothing,
        isolation::one_namespace_cannot_crowd_out_another,
        isolation::costly_requests_are_refused,
        standard_tools::kubectl_waits_for_exactly_one_generation,
        standard_tools::policies_follow_the_conventions,
        isolation::a_change_of_a_shared_policy_reveals_nothing,
        isolation::a_host_that_changes_hands_reveals_nothing,
        debugging::one_command_names_the_cause_of_each_fault,
        standard_tools::a_fleet_without_proxies_is_not_green,
        standard_tools::the_crds_survive_their_release,
    ];
    steps.iter().try_for_each(|step| step(&fixture)).with_context(|| fixture.release.logs())
}
