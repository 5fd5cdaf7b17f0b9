//! An `LD_PRELOAD` shim offsets the wall clock of running processes without changing the system clock.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;
use tempfile::TempDir;

use super::native;

/// The binaries that `scalwsctl up` consists of.
pub const PROGRAMS: [&str; 4] = ["scalwsctl", "scalws-controller", "scalws-agent", "scalwsd"];

/// One wall clock offset per binary.
#[derive(Debug)]
pub struct Clocks {
    folder: TempDir,
    shim: PathBuf,
}

impl Clocks {
    /// Compiles the shim and sets all offsets to zero.
    pub fn new() -> Result<Clocks> {
        let folder = tempfile::tempdir()?;
        let shim = native::compile("clock.c", folder.path(), &["-shared", "-fPIC"])?;
        let clocks = Clocks { folder, shim };
        clocks.set(&PROGRAMS, 0)?;
        Ok(clocks)
    }

    /// Returns the environment variables that load the shim.
    pub fn variables(&self) -> Vec<(String, String)> {
        let folder = self.folder.path().display().to_string();
        vec![("LD_PRELOAD".to_owned(), self.shim.display().to_string()), ("SCALWS_TEST_CLOCKS".to_owned(), folder)]
    }

    /// Sets the clock offset of `programs`.
    pub fn set(&self, programs: &[&str], seconds: i64) -> Result<()> {
        for program in programs {
            let part = self.folder.path().join("part");
            fs::write(&part, seconds.to_string())?;
            fs::rename(part, self.folder.path().join(program))?;
        }
        Ok(())
    }
}
