//! Builds cert-manager, which only a nightly test needs.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::programs::{CERT_MANAGER, ENVIRONMENT, FOLDER};
use super::{build, machine};
use crate::{command, repository};

/// Links the two programs and the directory of the CRDs into `target/cluster`.
pub(crate) fn build() -> Result<()> {
    let go = machine::go()?;
    CERT_MANAGER.into_iter().try_for_each(|program| build::tool(&go, program))?;
    // Unlike `go list -m`, this downloads the module if only the binaries are cached.
    let mut list = Command::new(&go.program);
    list.current_dir(repository::root().join(FOLDER).join(CERT_MANAGER[0].module)).envs(ENVIRONMENT);
    list.args(["list", "-find", "-f", "{{.Module.Dir}}", "github.com/cert-manager/cert-manager/pkg/controller"]);
    let crds = Path::new(command::output(list)?.trim()).join("deploy/crds");
    build::link(&repository::target().join("cluster"), "cert-manager-crds", &crds)
}
