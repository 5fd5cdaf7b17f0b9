//! The one version that the programs, the charts and the changelog share.

use std::fs;

use anyhow::{Context, Result};

use crate::repository;

/// `workspace.package.version` in Cargo.toml.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

const CHARTS: [&str; 2] = ["charts/scalws/Chart.yaml", "charts/scalws-crds/Chart.yaml"];
const CHANGELOG: &str = "CHANGELOG.md";
/// The heading that each section of the changelog begins with.
const UPGRADE_STEPS: &str = "### Upgrade steps";

/// Returns each file that disagrees with Cargo.toml or lacks upgrade steps, and how to fix it.
pub(crate) fn mismatches() -> Result<Vec<(&'static str, String)>> {
    let mut found = Vec::new();
    for chart in CHARTS {
        for key in wrong_keys(&read(chart)?, VERSION) {
            found.push((chart, format!("set {key} to {VERSION}, as in Cargo.toml")));
        }
    }

    let changelog = read(CHANGELOG)?;
    if sections(&changelog).next().is_none_or(|(version, _)| version != VERSION) {
        found.push((CHANGELOG, format!("the first section must be `## {VERSION}`, as in Cargo.toml")));
    }
    for version in versions_without_upgrade_steps(&changelog) {
        let fix = format!("begin `## {version}` with `{UPGRADE_STEPS}`: who is affected, and what to do beforehand");
        found.push((CHANGELOG, fix));
    }
    Ok(found)
}

/// Returns the changelog's section for the newest version, as a Markdown page.
pub(crate) fn release_notes() -> Result<String> {
    let changelog = read(CHANGELOG)?;
    let (version, text) = sections(&changelog).next().with_context(|| format!("{CHANGELOG} has no version"))?;
    Ok(format!("# ScalWS Controller {version}\n\n{text}\n"))
}

fn read(file: &str) -> Result<String> {
    fs::read_to_string(repository::root().join(file)).with_context(|| format!("failed to read {file}"))
}

fn wrong_keys(chart: &str, version: &str) -> Vec<&'static str> {
    let value = |key: &str| chart.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(": "));
    ["version", "appVersion"]
        .into_iter()
        .filter(|key| value(key).map(|v| v.trim_matches('"')) != Some(version))
        .collect()
}

/// Returns the version and text of each section, newest first. A date may follow the version.
fn sections(changelog: &str) -> impl Iterator<Item = (&str, &str)> {
    changelog.split("\n## ").skip(1).map(|section| {
        let (heading, text) = section.split_once('\n').unwrap_or((section, ""));
        let (version, _date) = heading.split_once(' ').unwrap_or((heading, ""));
        (version, text.trim())
    })
}

fn versions_without_upgrade_steps(changelog: &str) -> Vec<&str> {
    sections(changelog).filter(|(_, text)| !begins_with_upgrade_steps(text)).map(|(version, _)| version).collect()
}

/// The heading alone is not enough: a version that needs no step says so.
fn begins_with_upgrade_steps(section: &str) -> bool {
    let mut lines = section.lines().filter(|line| !line.trim().is_empty());
    if lines.next() != Some(UPGRADE_STEPS) {
        return false;
    }
    lines.next().is_some_and(|line| !line.starts_with("### "))
}

#[cfg(test)]
mod tests {
    use super::{sections, versions_without_upgrade_steps, wrong_keys};

    #[test]
    fn a_chart_needs_both_versions() {
        assert_eq!(wrong_keys("apiVersion: v2\nversion: 1.2.0\nappVersion: \"1.2.0\"\n", "1.2.0"), [""; 0]);
        assert_eq!(wrong_keys("version: 1.2.0\nappVersion: 1.2.0-rc.1\n", "1.2.0"), ["appVersion"]);
        assert_eq!(wrong_keys("kubeVersion: 1.2.0\n", "1.2.0"), ["version", "appVersion"]);
    }

    #[test]
    fn a_section_has_only_the_changes_of_its_version() {
        let changelog = "# Changelog\n\n## 1.2.0 (2027-01-05)\n\n### Fixed\n- b\n\n## 1.1.0\n\n- a\n";
        assert_eq!(Vec::from_iter(sections(changelog)), [("1.2.0", "### Fixed\n- b"), ("1.1.0", "- a")]);
        assert_eq!(sections("# Changelog\n").next(), None);
    }

    #[test]
    fn every_section_must_begin_with_upgrade_steps_that_have_text() {
        let changelog = [
            "# Changelog",
            "## 5.0.0\n\n### Upgrade steps\n\nNone.\n\n### Fixed\n\n- a",
            "## 4.0.0\n\n### Fixed\n\n- a\n\n### Upgrade steps\n\nNone.",
            "## 3.0.0\n\n### Upgrade steps\n\n### Fixed\n\n- a",
            "## 2.0.0\n\nA summary.\n\n### Upgrade steps\n\nNone.",
            "## 1.0.0",
        ];
        assert_eq!(versions_without_upgrade_steps(&changelog.join("\n\n")), ["4.0.0", "3.0.0", "2.0.0", "1.0.0"]);
    }
}
