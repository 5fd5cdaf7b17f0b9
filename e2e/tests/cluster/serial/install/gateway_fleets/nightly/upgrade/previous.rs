//! Finds the examples, programs and charts of the previous release.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tempfile::TempDir;

use super::VERSION;

/// The release that the upgrade starts from.
pub(super) struct Previous {
    pub(super) examples: PathBuf,
    pub(super) programs: PathBuf,
    /// The default tag of its images.
    pub(super) tag: String,
    /// Holds a copy of its directory `charts`.
    copy: TempDir,
}

impl Previous {
    /// Reads a tree whose binaries are in `target/debug`.
    pub(super) fn read(tree: &Path) -> Result<Previous> {
        let copy = tempfile::tempdir()?;
        let copied = Command::new("cp").arg("-R").arg(tree.join("charts")).arg(copy.path()).status()?;
        ensure!(copied.success(), "failed to copy the charts of {}", tree.display());

        let file = copy.path().join("charts/scalws/Chart.yaml");
        let mut chart: Value = serde_saphyr::from_str(&fs::read_to_string(&file)?)?;
        // `--from` can name an earlier commit of this version. With the same tag, no pod would be replaced.
        if chart["appVersion"] == VERSION {
            chart["appVersion"] = "previous".into();
            fs::write(&file, chart.to_string())?;
        }

        let tag = chart["appVersion"].as_str().context("no appVersion")?.to_owned();
        Ok(Previous { examples: tree.join("examples"), programs: tree.join("target/debug"), tag, copy })
    }

    pub(super) fn charts(&self) -> PathBuf {
        self.copy.path().join("charts")
    }
}
