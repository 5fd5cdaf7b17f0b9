//! Finds the prebuilt programs that some commands need, and installs missing ones from conda-forge.

use std::path::PathBuf;

use anyhow::{Result, ensure};

use crate::command::{self, program_at_root};
use crate::repository;

/// A program, and the conda-forge package that has it.
#[derive(Clone, Copy)]
pub(crate) struct Tool {
    program: &'static str,
    /// `NAME=VERSION`.
    package: &'static str,
}

pub(crate) const ACTIONLINT: Tool = Tool { program: "actionlint", package: "actionlint=1.7.12" };
pub(crate) const BIOME: Tool = Tool { program: "biome", package: "biome=2.4.10" };
pub(crate) const CADDY: Tool = Tool { program: "caddy", package: "caddy=2.11.2" };
pub(crate) const CARGO_DENY: Tool = Tool { program: "cargo-deny", package: "cargo-deny=0.19.0" };
pub(crate) const COSIGN: Tool = Tool { program: "cosign", package: "cosign=3.0.4" };
pub(crate) const CRANE: Tool = Tool { program: "crane", package: "crane=0.21.6" };
pub(crate) const HELM: Tool = Tool { program: "helm", package: "kubernetes-helm=4.2.0" };
pub(crate) const JAVA: Tool = Tool { program: "java", package: "openjdk=25.0.2" };
/// The package has all components of Kubernetes. Its minor version must be the oldest that the charts allow.
pub(crate) const OLDEST_KUBERNETES: Tool = Tool { program: "kube-apiserver", package: "kubernetes-server=1.31.4" };
pub(crate) const LYCHEE: Tool = Tool { program: "lychee", package: "lychee=0.23.0" };
pub(crate) const MAVEN: Tool = Tool { program: "mvn", package: "maven=3.9.16" };
pub(crate) const MDBOOK: Tool = Tool { program: "mdbook", package: "mdbook=0.5.2" };
pub(crate) const MYPY: Tool = Tool { program: "mypy", package: "mypy=2.3.0" };
pub(crate) const RUFF: Tool = Tool { program: "ruff", package: "ruff=0.16.9" };
pub(crate) const SHELLCHECK: Tool = Tool { program: "shellcheck", package: "shellcheck=0.11.0" };
pub(crate) const TRAEFIK: Tool = Tool { program: "traefik", package: "traefik=3.7.1" };

impl Tool {
    /// Returns the pinned version, which micromamba installs once into the user's cache. Without micromamba, returns
    /// the version on `PATH`.
    ///
    /// # Errors
    /// Fails if neither micromamba nor the program is installed.
    pub(crate) fn find(self) -> Result<PathBuf> {
        let Tool { program, package } = self;
        let prefix = repository::cache().join("tools").join(package.replace('=', "-"));
        let pinned = prefix.join("bin").join(program);
        if pinned.is_file() {
            return Ok(pinned);
        }
        if !command::works("micromamba", &["--version"]) {
            let is_on_path = command::works(program, &["--help"]);
            ensure!(is_on_path, "{program} is missing; put it on PATH, or install micromamba, which fetches {package}");
            return Ok(program.into());
        }
        let mut create = program_at_root("micromamba", ["create", "--quiet", "--yes", "--override-channels"]);
        create.args(["--channel=conda-forge", package, "--prefix"]).arg(prefix);
        command::succeed(create)?;
        Ok(pinned)
    }
}

#[cfg(test)]
mod tests {
    use super::OLDEST_KUBERNETES;

    #[test]
    fn the_oldest_tested_kubernetes_is_the_oldest_that_the_chart_allows() {
        let (_, version) = OLDEST_KUBERNETES.package.split_once('=').unwrap();
        let (minor, _) = version.rsplit_once('.').unwrap();

        let chart = include_str!("../../charts/scalws/Chart.yaml");
        assert!(chart.contains(&format!("kubeVersion: \">={minor}.0-0\"")), "{chart}");
    }
}
