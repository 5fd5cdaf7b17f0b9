//! Builds the controllers that users run beside ScalWS, which only nightly tests need.

use std::path::Path;

use anyhow::Result;

use super::machine::Go;
use super::programs::EXTERNAL_DNS;
use super::{build, gateway_api};
use crate::command;

/// Builds a program and links it into `target/cluster`.
type Build = fn() -> Result<()>;

/// The name of each test module, and the build of the program that it needs.
pub(crate) const BUILDS: [(&str, Build); 1] = [("external_dns", external_dns)];

fn external_dns() -> Result<()> {
    build::tool(&newer_go()?, EXTERNAL_DNS)
}

/// Returns the toolchain for modules that need a newer Go than the cluster does.
fn newer_go() -> Result<Go> {
    let mut ask = gateway_api::go()?;
    ask.args(["env", "GOROOT"]);
    let program = Path::new(command::output(ask)?.trim()).join("bin/go");
    Ok(Go { program: program.into(), version: gateway_api::TOOLCHAIN.to_owned() })
}
