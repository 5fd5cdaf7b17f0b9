//! A person with only the role `edit` uses `scalwsctl`, although no RoleBinding names all authenticated users.

use std::fs;

use anyhow::Result;
use e2e::cluster::release::charts;
use e2e::operator::Operator;
use serde_json::{Value, json};

use super::fixture::{Fixture, TIMEOUT};

const TOKEN: &str = "token-of-alice";
/// What a kubelet and the controller manager would create. The address is local to the cluster's network namespace.
const CONTROLLER_POD: &str = "
apiVersion: v1
kind: Pod
metadata: {name: controller, namespace: scalws-system}
spec: {serviceAccountName: scalws-controller, containers: [{name: controller, image: controller}]}
---
apiVersion: v1
kind: Endpoints
metadata: {name: scalws-tenants, namespace: scalws-system}
subsets:
- addresses: [{ip: 198.51.100.7, targetRef: {kind: Pod, namespace: scalws-system, name: controller}}]
  ports: [{name: https, port: 9447}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: scalws-tenants, namespace: scalws-system, labels: {kubernetes.io/service-name: scalws-tenants}}
addressType: IPv4
ports: [{name: https, port: 9447}]
endpoints: [{addresses: [198.51.100.7], targetRef: {kind: Pod, namespace: scalws-system, name: controller}}]
";

#[test]
fn a_person_with_the_role_edit_keeps_scalwsctl_when_the_binding_for_all_users_is_removed() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let tokens = directory.path().join("tokens.csv");
    fs::write(&tokens, format!("{TOKEN},alice,1\n"))?;
    let api_server = vec![format!("--token-auth-file={}", tokens.display())];
    let Some(mut fixture) = Fixture::start("scalwsctl for a person", api_server)? else { return Ok(()) };

    fixture.install(&["--set=tenantAPI.groups={system:authenticated}"])?;
    fixture.plane.apply(CONTROLLER_POD)?;
    let status = json!({ "status": { "podIP": "198.51.100.7", "podIPs": [{ "ip": "198.51.100.7" }] } });
    fixture
        .kubectl(&format!("patch pod controller --namespace=scalws-system --subresource=status --patch={status}"))?;
    create_the_team(&fixture)?;

    let kubeconfig = directory.path().join("kubeconfig");
    fs::write(&kubeconfig, kubeconfig_of_alice(&fixture)?.to_string())?;
    let alice = Operator::new(Some(kubeconfig))?;
    fixture.until("Alice sees her route", || {
        let output = alice.command("routes")?.output()?;
        Ok(String::from_utf8(output.stdout)?.contains("shop.test"))
    })?;

    fixture.helm(&["upgrade", "scalws", &charts("scalws"), "--reset-values"])?;
    let reach = "auth can-i get services/https:scalws-tenants:https --subresource=proxy --namespace=scalws-system";
    testkit::until(TIMEOUT, "Alice cannot reach the tenant API as herself", || {
        Ok(fixture.kubectl(&format!("{reach} --as=alice")).is_err())
    })?;

    alice.run("routes", 0, &["namespace shop only", "shop.test"])?;
    alice.run("routes --namespace default", 1, &["you need the role `edit` in namespace default"])?;
    Ok(())
}

fn create_the_team(fixture: &Fixture) -> Result<()> {
    fixture.kubectl("create serviceaccount default --namespace=shop")?;
    // The role `edit` is empty without a controller manager, which aggregates it from these.
    for role in ["system:aggregate-to-edit", "system:aggregate-to-view"] {
        fixture.kubectl(&format!("create rolebinding {role} --clusterrole={role} --user=alice --namespace=shop"))?;
    }
    fixture.kubectl("create ingress web --class=scalws --rule=shop.test/=web:80 --namespace=shop")?;
    Ok(())
}

fn kubeconfig_of_alice(fixture: &Fixture) -> Result<Value> {
    let mut kubeconfig: Value = serde_json::from_str(&fixture.kubectl("config view --flatten --output=json")?)?;
    kubeconfig["users"][0]["user"] = json!({ "token": TOKEN });
    kubeconfig["contexts"][0]["context"]["namespace"] = "shop".into();
    Ok(kubeconfig)
}
