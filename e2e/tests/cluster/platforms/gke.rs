//! GKE restricts RoleBindings and the system's priority classes, and mutates Services and, in Autopilot, Deployments.

use std::fs;

use anyhow::{Context, Result, ensure};
use e2e::markdown;
use serde_json::{Value, json};

use super::fixture::{Fixture, example};

const PRODUCTION_GUIDE: &str = include_str!("../../../../docs/guides/production.md");
const NEG: &str = "cloud.google.com/neg";
const WARDEN_VERSION: &str = "autopilot.gke.io/warden-version";
/// A pod of these classes needs a ResourceQuota that covers the class.
const ADMISSION_CONFIGURATION: &str = "
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: ResourceQuota
  configuration:
    apiVersion: apiserver.config.k8s.io/v1
    kind: ResourceQuotaConfiguration
    limitedResources:
    - resource: pods
      matchScopes:
      - {scopeName: PriorityClass, operator: In, values: [system-cluster-critical, system-node-critical]}
";

#[test]
fn the_production_guide_gives_pods_and_a_gateway_gets_only_the_annotations_of_the_platform() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let configuration = directory.path().join("admission.yaml");
    fs::write(&configuration, ADMISSION_CONFIGURATION)?;
    let api_server = vec![format!("--admission-control-config-file={}", configuration.display())];
    let Some(mut fixture) = Fixture::start("the rules of GKE", api_server)? else { return Ok(()) };
    enforce_the_rules(&fixture)?;

    let values = directory.path().join("values.yaml");
    fs::write(&values, prepare_for_production(&fixture)?)?;
    fixture.install(&[&example("gke"), &format!("--values={}", values.display())])?;
    for deployment in ["scalws-controller", "scalws-default"] {
        let pod = admitted_pod(&fixture, "scalws-system", deployment)?;
        ensure!(pod["spec"]["priority"].as_i64() > Some(0), "{deployment} has no priority: {pod:#}");
    }

    let asked = json!({ NEG: r#"{"exposed_ports":{"80":{"name":"of-the-bank"}}}"#, WARDEN_VERSION: "of-the-owner" });
    let workload = fixture.provision_gateway("web", &json!({ "annotations": asked }))?;
    let service = fixture.get("service", "shop", &workload)?;
    ensure!(service["metadata"]["annotations"][NEG] == r#"{"ingress":true}"#, "{service:#}");
    let deployment = fixture.get("deployment", "shop", &workload)?;
    ensure!(deployment["metadata"]["annotations"][WARDEN_VERSION] == "37.9.0-gke.3", "{deployment:#}");

    let pod = admitted_pod(&fixture, "shop", &workload)?;
    ensure!(pod["metadata"]["annotations"].is_null(), "the pod has the owner's annotations: {pod:#}");
    ensure!(pod["spec"]["priority"] == 0, "the pod has the priority of the shared fleet: {pod:#}");
    // The volume for request bodies holds 4160 MiB.
    ensure!(pod["spec"]["containers"][0]["resources"]["limits"]["ephemeral-storage"] == "4224Mi", "{pod:#}");

    fixture.upgrade_reaches(&workload)
}

fn enforce_the_rules(fixture: &Fixture) -> Result<()> {
    fixture.plane.apply(include_str!("gke.yaml"))?;
    let binding = "create rolebinding probe --clusterrole=view --group=system:authenticated";
    fixture.until_admission_reports(binding, "denied by rbac-binding-limitation")?;
    fixture.until_admission_reports("create service clusterip probe --tcp=80", NEG)?;
    fixture.until_admission_reports("create deployment probe --image=probe", WARDEN_VERSION)?;

    fixture.kubectl("create serviceaccount default")?;
    let critical = r#"run probe --image=probe --overrides={"spec":{"priorityClassName":"system-cluster-critical"}}"#;
    fixture.until_admission_reports(critical, "insufficient quota")
}

/// Runs the guide's `kubectl create` commands, and returns its values.
fn prepare_for_production(fixture: &Fixture) -> Result<String> {
    for script in markdown::commands(PRODUCTION_GUIDE) {
        for arguments in script.lines().filter_map(|line| line.strip_prefix("kubectl create ")) {
            fixture.kubectl(&format!("create {arguments}"))?;
        }
    }

    let mut blocks = markdown::blocks(PRODUCTION_GUIDE).into_iter().map(|(_, text)| text);
    blocks.find(|text| text.starts_with("# values.yaml")).context("the guide has no values")
}

/// Returns a pod of a Deployment as the API server would store it. No controller manager runs that would create one.
fn admitted_pod(fixture: &Fixture, namespace: &str, deployment: &str) -> Result<Value> {
    let mut pod = fixture.get("deployment", namespace, deployment)?["spec"]["template"].take();
    pod["apiVersion"] = "v1".into();
    pod["kind"] = "Pod".into();
    pod["metadata"]["namespace"] = namespace.into();
    pod["metadata"]["name"] = deployment.into();

    let create = ["create", "--filename=-", "--dry-run=server", "--output=json"];
    Ok(serde_json::from_str(&fixture.plane.kubectl_stdin(&pod.to_string(), &create)?)?)
}
