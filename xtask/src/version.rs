//! The one version that the programs, the charts and the changelog share.

use std::fs;

use anyhow::{Context, Result};

use crate::repository;

/// `workspace.package.version` in Cargo.toml.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

const CHARTS: [&str; 2] = ["charts/scalws/Chart.yaml", "charts/scalws-crds/Chart.yaml"];
const CHANGELOG: &str = "CHANGELOG.md";

/// Returns each file that disagrees with Cargo.toml, and how to fix it.
pub(crate) fn mismatches() -> Result<Vec<(&'static str, String)>> {
    let mut found = Vec::new();
    for chart in CHARTS {
        for key in wrong_keys(&read(chart)?, VERSION) {
            found.push((chart, format!("set {key} to {VERSION}, as in Cargo.toml")));
        }
    }
    if newest_section(&read(CHANGELOG)?).is_none_or(|(version, _)| version != VERSION) {
        found.push((CHANGELOG, format!("the newest version must be `## {VERSION}`, as in Cargo.toml")));
    }
    Ok(found)
}

/// Returns the changelog's section for the newest version, as a Markdown page.
pub(crate) fn release_notes() -> Result<String> {
    let changelog = read(CHANGELOG)?;
    let (version, text) = newest_section(&changelog).with_context(|| format!("{CHANGELOG} has no version"))?;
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

/// Returns the version and text of the first section after `## Unreleased`. A date may follow the version.
fn newest_section(changelog: &str) -> Option<(&str, &str)> {
    let mut sections = changelog.split("\n## ").skip(1).filter_map(|section| section.split_once('\n'));
    let (heading, text) = sections.find(|(heading, _)| *heading != "Unreleased")?;
    Some((heading.split(' ').next()?, text.trim()))
}

#[cfg(test)]
mod tests {
    use super::{newest_section, wrong_keys};

    #[test]
    fn a_chart_needs_both_versions() {
        assert_eq!(wrong_keys("apiVersion: v2\nversion: 1.2.0\nappVersion: \"1.2.0\"\n", "1.2.0"), [""; 0]);
        assert_eq!(wrong_keys("version: 1.2.0\nappVersion: 1.2.0-rc.1\n", "1.2.0"), ["appVersion"]);
        assert_eq!(wrong_keys("kubeVersion: 1.2.0\n", "1.2.0"), ["version", "appVersion"]);
    }

    #[test]
    fn the_newest_section_excludes_unreleased_and_older_changes() {
        let changelog =
            "# Changelog\n\n## Unreleased\n\n- c\n\n## 1.2.0 (2027-01-05)\n\n### Fixed\n- b\n\n## 1.1.0\n\n- a\n";
        assert_eq!(newest_section(changelog), Some(("1.2.0", "### Fixed\n- b")));
        assert_eq!(newest_section("# Changelog\n\n## Unreleased\n\n- c\n"), None);
    }
}
