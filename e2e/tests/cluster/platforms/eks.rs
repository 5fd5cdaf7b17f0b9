//! On EKS, a webhook sets the class of a Service that has none.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::fixture::{AS_CONTROLLER, Fixture, example};

const CLASS: &str = "service.k8s.aws/nlb";
const SCHEME: &str = "service.beta.kubernetes.io/aws-load-balancer-scheme";

#[test]
fn a_gateway_gets_the_default_class_and_its_owner_cannot_choose_the_load_balancer() -> Result<()> {
    let Some(mut fixture) = Fixture::start("the rules of EKS", Vec::new())? else { return Ok(()) };
    fixture.plane.apply(include_str!("eks.yaml"))?;
    fixture.until_admission_reports("create service loadbalancer probe --tcp=80", CLASS)?;
    fixture.install(&[&example("aws")])?;

    let workload = fixture.provision_gateway("of-example", &json!({ "annotations": { SCHEME: "internet-facing" } }))?;
    ensure_private(&fixture, &workload)?;
    fixture.upgrade_reaches(&workload)?;

    // Without a class in the values, both Services get it from the webhook.
    let internal = json!({ "enabled": true, "annotations": { SCHEME: "internal" } });
    let service = json!({ "loadBalancerClass": "", "internal": internal });
    fixture.upgrade(&[&format!("--set-json=gatewayFleets.service={service}")])?;
    until_service_exists(&fixture, &format!("{workload}-internal"))?;
    ensure_private(&fixture, &format!("{workload}-internal"))?;
    let workload = fixture.provision_gateway("of-webhook", &json!({ "annotations": { SCHEME: "internet-facing" } }))?;
    ensure_private(&fixture, &workload)?;

    the_owner_cannot_choose_a_class(&fixture)?;
    the_controller_cannot_choose_another_class(&fixture, &workload)
}

fn until_service_exists(fixture: &Fixture, name: &str) -> Result<()> {
    fixture.until(&format!("Service {name} exists"), || Ok(!fixture.get("service", "shop", name)?.is_null()))
}

fn ensure_private(fixture: &Fixture, name: &str) -> Result<()> {
    let service = fixture.get("service", "shop", name)?;
    ensure!(service["spec"]["loadBalancerClass"] == CLASS, "{service:#}");
    ensure!(service["metadata"]["annotations"][SCHEME] == "internal", "{service:#}");
    Ok(())
}

fn the_owner_cannot_choose_a_class(fixture: &Fixture) -> Result<()> {
    fixture.plane.create(&json!({
        "apiVersion": "scalws.io/v1alpha1",
        "kind": "ProxyFleetTemplate",
        "metadata": { "namespace": "shop", "name": "own" },
        "spec": { "service": { "loadBalancerClass": "eks.amazonaws.com/nlb" } },
    }))?;
    let reference = json!({ "group": "scalws.io", "kind": "ProxyFleetTemplate", "name": "own" });
    let workload = fixture.create_gateway("own-class", &json!({ "parametersRef": reference }))?;

    fixture.until("the Gateway is refused", || {
        let status = fixture.get("gateway", "shop", "own-class")?["status"].to_string();
        Ok(status.contains("spec.service.loadBalancerClass can be set only in the template of a class"))
    })?;
    ensure!(fixture.get("service", "shop", &workload)?.is_null(), "the refused Gateway has a Service");
    Ok(())
}

fn the_controller_cannot_choose_another_class(fixture: &Fixture, workload: &str) -> Result<()> {
    let owners = &fixture.get("service", "shop", workload)?["metadata"]["ownerReferences"];
    let create = |suffix: &str, class: &str| {
        let service = service(suffix, class, owners).to_string();
        fixture.plane.kubectl_stdin(&service, &["create", "--filename=-", "--dry-run=server", AS_CONTROLLER])
    };

    for suffix in ["", "-internal"] {
        // The default class of EKS Auto Mode.
        create(suffix, "eks.amazonaws.com/nlb")?;

        let denied = format!("{:?}", create(suffix, "example.com/public"));
        ensure!(denied.contains("denied request") && denied.contains("example.com/public"), "{denied}");
    }
    Ok(())
}

fn service(suffix: &str, class: &str, owners: &Value) -> Value {
    let workload = "gw-other-0123456789";
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {
            "namespace": "shop",
            "name": format!("{workload}{suffix}"),
            "annotations": { SCHEME: "internal" },
            "ownerReferences": owners,
        },
        "spec": {
            "type": "LoadBalancer",
            "loadBalancerClass": class,
            "selector": { "scalws.io/gateway-fleet": workload },
            "ports": [{ "port": 80 }],
        },
    })
}
