//! On AKS, the admissions enforcer edits the namespace selector of each webhook, and so becomes its field manager.

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::fixture::{Fixture, example};

const WEBHOOKS: &str = "scalws-system-scalws-webhook";

#[test]
fn an_upgrade_succeeds_after_the_enforcer_has_edited_the_webhook() -> Result<()> {
    let Some(mut fixture) = Fixture::start("the rules of AKS", Vec::new())? else { return Ok(()) };
    fixture.install(&[&example("aks"), "--set=controller.watchNamespaces={shop}"])?;
    let workload = fixture.provision_gateway("web", &json!({ "annotations": {} }))?;

    exclude_the_namespaces_of_aks(&fixture)?;
    fixture.upgrade_reaches(&workload)?;

    the_webhook_covers_only_watched_namespaces(&fixture)
}

/// Applies the JSON patch operation that `operation` returns for the path and the value of each webhook.
fn patch_webhooks(fixture: &Fixture, manager: &str, operation: impl Fn(&str, &Value) -> Value) -> Result<()> {
    let configuration = fixture.get("validatingwebhookconfiguration", "default", WEBHOOKS)?;
    let webhooks = configuration["webhooks"].as_array().context("no webhooks")?.iter().enumerate();
    let patch = Value::from_iter(webhooks.map(|(index, webhook)| operation(&format!("/webhooks/{index}"), webhook)));

    let flags = format!("--type=json --field-manager={manager} --patch={patch}");
    fixture.kubectl(&format!("patch validatingwebhookconfiguration {WEBHOOKS} {flags}"))?;
    Ok(())
}

fn exclude_the_namespaces_of_aks(fixture: &Fixture) -> Result<()> {
    patch_webhooks(fixture, "admissionsenforcer", |path, webhook| {
        let mut expressions = webhook["namespaceSelector"]["matchExpressions"].as_array().cloned().unwrap_or_default();
        expressions.push(json!({ "key": "control-plane", "operator": "NotIn", "values": ["true"] }));
        expressions.push(json!({ "key": "kubernetes.azure.com/managedby", "operator": "NotIn", "values": ["aks"] }));
        json!({ "op": "add", "path": format!("{path}/namespaceSelector/matchExpressions"), "value": expressions })
    })
}

fn the_webhook_covers_only_watched_namespaces(fixture: &Fixture) -> Result<()> {
    // The webhook is unreachable, so each request that it matches now fails.
    patch_webhooks(
        fixture,
        "test",
        |path, _| json!({ "op": "add", "path": format!("{path}/failurePolicy"), "value": "Fail" }),
    )?;

    let create = "create ingress web --rule=web.test/=web:80";
    fixture.until_admission_reports(&format!("{create} --namespace=shop"), "failed calling webhook")?;
    fixture.kubectl(&format!("{create} --namespace=default"))?;
    Ok(())
}
