//! Wrapper scripts change how `scalwsctl up` starts its children.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::process::program;

/// A temporary directory of binaries and wrapper scripts.
#[derive(Debug)]
pub struct Programs(TempDir);

impl Programs {
    /// Wraps each named binary in a script that runs the given shell lines and then executes `"$program" "$@"`.
    pub fn new(scripts: &[(&str, &str)]) -> Result<Programs> {
        let first = program("scalwsctl")?;
        // `up` finds its children next to its resolved path, so it needs a hard link on the same file system.
        let dir = TempDir::with_prefix_in("e2e-", first.parent().context("no parent directory")?)?;
        fs::hard_link(&first, dir.path().join("scalwsctl"))?;
        for name in ["scalws-controller", "scalws-agent", "scalwsd"] {
            let (built, here) = (program(name)?, dir.path().join(name));
            match scripts.iter().find(|(of, _)| *of == name) {
                None => symlink(built, here)?,
                Some((_, lines)) => {
                    let built = built.display();
                    fs::write(&here, format!("#!/bin/sh\nprogram='{built}'\n{lines}\nexec \"$program\" \"$@\"\n"))?;
                    fs::set_permissions(&here, fs::Permissions::from_mode(0o755))?;
                }
            }
        }
        Ok(Programs(dir))
    }

    /// Returns the directory.
    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Returns the directory as a value for `Options::programs`.
    pub fn dir(&self) -> Option<PathBuf> {
        Some(self.path().to_owned())
    }
}
