//! An upgrade in two steps runs the previous proxy image with this chart, so the chart may pass only the flags,
//! variables and probe paths that the `--help` of that release names.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use e2e::cluster::release::charts;
use serde_json::Value;

/// The help of this release, which names the variables that stand for flags.
const CLI: &str = include_str!("../../../../docs/reference/cli.md");

/// Adds the program and each flag, such variable and probe path of every proxy container below `value`.
fn add_used(value: &Value, used: &mut BTreeSet<(String, String)>) {
    let is_proxy = value["image"].as_str().is_some_and(|image| image.contains("scalws-proxy"));
    if is_proxy && let Some(program) = value["command"][0].as_str().and_then(|path| path.rsplit('/').next()) {
        let arguments = value["args"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let flags = arguments.filter(|word| word.starts_with("--")).filter_map(|flag| flag.split('=').next());
        let probes = ["livenessProbe", "readinessProbe", "startupProbe"];
        let paths = probes.iter().filter_map(|probe| value[probe]["httpGet"]["path"].as_str());
        let variables = value["env"].as_array().into_iter().flatten().filter_map(|variable| variable["name"].as_str());
        let variables = variables.filter(|name| CLI.contains(&format!("[env: {name}=")));
        used.extend(flags.chain(variables).chain(paths).map(|word| (program.to_owned(), word.to_owned())));
    }

    let fields = value.as_object().into_iter().flat_map(|fields| fields.values());
    for child in fields.chain(value.as_array().into_iter().flatten()) {
        add_used(child, used);
    }
}

/// Returns what the snapshots use. A test of the cluster tier keeps them equal to what Helm renders.
fn used_by_the_chart() -> Result<BTreeSet<(String, String)>> {
    let mut used = BTreeSet::new();
    for entry in fs::read_dir(charts("scalws/snapshots"))? {
        for object in serde_saphyr::from_multiple::<Value>(&fs::read_to_string(entry?.path())?)? {
            add_used(&object, &mut used);
        }
    }

    ensure!(used.iter().any(|(_, word)| word.starts_with("SCALWS_")), "no variable was found");

    let template = fs::read_to_string(charts("scalws/templates/_pod.tpl"))?;
    for flag in words(&template).filter(|word| word.starts_with("--")) {
        ensure!(used.iter().any(|(_, word)| word == flag), "no snapshot of the chart renders {flag}; add one");
    }
    Ok(used)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && !"-/_".contains(c))
}

fn unknown_to(release: &Path) -> Result<Vec<String>> {
    let mut unknown = Vec::new();
    for (program, word) in used_by_the_chart()? {
        let file = release.join(format!("{program}.help.txt"));
        let help = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
        if !words(&help).any(|known| known == word) {
            unknown.push(format!("{program} {word}"));
        }
    }
    Ok(unknown)
}

#[test]
fn the_chart_passes_only_flags_and_probe_paths_that_the_previous_proxy_has() -> Result<()> {
    let unknown = unknown_to(&testkit::previous_release())?;
    ensure!(unknown.is_empty(), "the chart may use these only from the next release on: {unknown:?}");
    Ok(())
}

#[test]
fn the_check_finds_the_flag_and_the_probe_path_that_the_first_release_lacks() -> Result<()> {
    let unknown = unknown_to(&testkit::release("0.1.0"))?;
    for wanted in ["scalwsd --drain-delay", "scalwsd /servingz"] {
        ensure!(unknown.iter().any(|found| found == wanted), "{wanted} is not among {unknown:?}");
    }
    Ok(())
}
