//! The charts must lint, match their snapshots and the documented RBAC rules, and reject invalid values.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{CONTROLLER_RBAC, helm};
use serde_json::Value;
use testkit::not_run;

/// The release name and namespace of the snapshots. `ANOTHER` is a fleet-only release.
const NAMES: [&str; 3] = ["scalws", "--namespace", "scalws-system"];
const ANOTHER: [&str; 3] = ["edge", "--namespace", "proxies"];
const VERSION: [&str; 2] = ["--kube-version", "1.37.2"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn chart() -> String {
    root().join("charts/scalws").display().to_string()
}

fn render(names: [&str; 3], arguments: &[&str]) -> Result<Result<String, String>> {
    let chart = chart();
    helm(&[&["template"], &names[..1], &[&*chart], &names[1..], &VERSION[..], arguments].concat())
}

fn objects(text: &str) -> Result<Vec<Value>> {
    let objects = serde_saphyr::from_multiple::<Value>(text)?;
    Ok(objects.into_iter().filter(|object| !object.is_null()).collect())
}

/// Returns a role's rules as text.
fn rules(objects: &[Value], kind: &str) -> Result<BTreeSet<String>> {
    let role = objects.iter().find(|object| object["kind"] == kind).with_context(|| format!("no {kind}"))?;
    let mut rules = role["rules"].as_array().context("no rules")?.clone();
    // Resource names depend on the release name.
    rules.iter_mut().filter_map(|rule| rule.get_mut("resourceNames")).for_each(|names| *names = "named".into());
    Ok(rules.iter().map(Value::to_string).collect())
}

#[test]
fn the_charts_match_their_snapshots_and_reject_invalid_values() -> Result<()> {
    if let Err(why) = helm(&["version"]) {
        not_run("the charts", &format!("{why:#}"));
        return Ok(());
    }
    for name in ["scalws-crds", "scalws"] {
        let linted = helm(&["lint", "--strict", &root().join("charts").join(name).display().to_string()])?;
        ensure!(linted.is_ok(), "helm lint {name}: {linted:?}");
    }
    let dir = root().join("charts/scalws/snapshots");
    let mut seen = 0;
    for entry in fs::read_dir(&dir)? {
        let values = entry?.path();
        let Some(name) = values.file_name().and_then(|name| name.to_str()?.strip_suffix(".values.yaml")) else {
            continue;
        };
        let names = if name == "another-fleet" { ANOTHER } else { NAMES };
        let rendered = render(names, &["--values", &values.display().to_string()])?;
        let rendered = rendered.map_err(|message| anyhow::anyhow!("{name}: {message}"))?;
        let path = dir.join(format!("{name}.yaml"));
        if std::env::var_os("UPDATE_SNAPSHOTS").is_some() {
            fs::write(&path, &rendered)?;
        }
        let reviewed = fs::read_to_string(&path).unwrap_or_default();
        ensure!(
            reviewed == rendered,
            "{} is not what the chart renders: `UPDATE_SNAPSHOTS=1 cargo xtask test --cluster charts::`, and read the difference",
            path.display()
        );
        objects(&rendered)?;
        seen += 1;
    }
    ensure!(seen >= 4, "only {seen} snapshots");

    let documented = objects(CONTROLLER_RBAC)?;
    let rendered = objects(&render(NAMES, &[])?.map_err(|message| anyhow::anyhow!(message))?)?;
    for kind in ["ClusterRole", "Role"] {
        let (chart, documented) = (rules(&rendered, kind)?, rules(&documented, kind)?);
        ensure!(chart == documented, "{kind} of the chart: {chart:#?}\ndocumented: {documented:#?}");
    }

    for (wrong, named) in [
        ("fleet.kind=DaemonSet,fleet.autoscaling.enabled=true", "fleet.autoscaling.enabled"),
        ("fleet.kind=StatefulSet", "fleet.kind"),
        ("fleet.name=controller", "fleet.name"),
        ("fleet.ports.http=0", "fleet.ports.http"),
        ("fleet.ingress.blockedSource={10.0.0.0/8}", "fleet.ingress.blockedSource"),
        ("fleet.ingress.redirectCode=200", "fleet.ingress.redirectCode"),
        ("controller.certificateLifetime=1day", "controller.certificateLifetime"),
        ("prometheusRule.enabled=true,prometheusRule.without={Typo}", "prometheusRule.without"),
        ("prometheusRule.enabled=true,controller.enabled=false", "prometheusRule.enabled"),
        ("grafanaDashboard.enabled=true,controller.enabled=false", "grafanaDashboard.enabled"),
        ("controler.replicas=1", "controler"),
        ("fleet.replicas=two", "fleet.replicas"),
    ] {
        match render(NAMES, &["--set", wrong])? {
            Ok(_) => anyhow::bail!("--set {wrong} was accepted"),
            Err(message) => {
                let parts = named.split('.').all(|part| message.contains(part));
                ensure!(parts, "--set {wrong} is refused without its name: {message}");
            }
        }
    }
    Ok(())
}
