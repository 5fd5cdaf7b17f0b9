//! Makes the root file system of a base image for the Dockerfile's stage `builder`, so that its test needs no registry.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use super::files;
use crate::command::{self, program_at_root};
use crate::repository;

/// The Debian release of the Dockerfile's default base image.
const DEBIAN: &str = "bookworm";

/// Returns a directory with a minimal Debian, the packages that the Dockerfile asks for, and this Rust toolchain in
/// `/usr/local`. It is built once for each version of Rust. Needs root and debootstrap.
pub(crate) fn root_file_system() -> Result<PathBuf> {
    let rustc = command::output(program_at_root("rustc", ["--version"]))?;
    let version = rustc.split(' ').nth(1).context("rustc printed no version")?;
    let root = repository::cache().join("base-image").join(format!("{DEBIAN}-{version}"));
    if root.is_dir() {
        return Ok(root);
    }

    // The cache never holds a partial directory under the final name.
    let partial = files::recreate(root.with_file_name("partial"))?;
    let mut debootstrap =
        program_at_root("debootstrap", ["--variant=minbase", "--include=ca-certificates,gcc,libc6-dev"]);
    debootstrap.arg(DEBIAN).arg(&partial);
    command::succeed(debootstrap)?;

    let sysroot = command::output(program_at_root("rustc", ["--print=sysroot"]))?;
    let mut copy = program_at_root("cp", ["--archive", "--target-directory"]);
    copy.arg(partial.join("usr/local")).args(["bin", "lib"]).current_dir(sysroot.trim());
    command::succeed(copy)?;

    fs::rename(&partial, &root)?;
    Ok(root)
}

#[cfg(test)]
mod tests {
    use super::DEBIAN;

    #[test]
    fn the_default_base_image_has_the_pinned_toolchain_and_the_tested_debian() {
        let toolchain: toml::Table = include_str!("../../../rust-toolchain.toml").parse().unwrap();
        let version = toolchain["toolchain"]["channel"].as_str().unwrap();

        let default = format!("\nARG RUST_IMAGE=docker.io/library/rust:{version}-slim-{DEBIAN}\n");
        assert!(include_str!("../../../Dockerfile").contains(&default), "the Dockerfile lacks {default}");
    }
}
