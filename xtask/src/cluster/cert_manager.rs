//! Builds cert-manager, which only a nightly test needs.

use anyhow::Result;

use super::programs::CERT_MANAGER;
use super::{build, machine};
use crate::repository;

/// Links the two programs and the directory of the CRDs into `target/cluster`.
pub(crate) fn build() -> Result<()> {
    let go = machine::go()?;
    CERT_MANAGER.into_iter().try_for_each(|program| build::tool(&go, program))?;
    let module = build::module_directory(&go, CERT_MANAGER[0], "github.com/cert-manager/cert-manager/pkg/controller")?;
    build::link(&repository::target().join("cluster"), "cert-manager-crds", &module.join("deploy/crds"))
}
