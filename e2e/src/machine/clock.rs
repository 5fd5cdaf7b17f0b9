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
    dir: TempDir,
    shim: PathBuf,
}

impl Clocks {
    /// Compiles the shim and sets all offsets to zero.
    pub fn new() -> Result<Clocks> {
        let dir = tempfile::tempdir()?;
        let shim = native::compile("clock.c", dir.path(), &["-shared", "-fPIC"])?;
        let clocks = Clocks { dir, shim };
        clocks.set(&PROGRAMS, 0)?;
        Ok(clocks)
    }

    /// Returns the environment variables that load the shim.
    pub fn variables(&self) -> Vec<(String, String)> {
        let dir = self.dir.path().display().to_string();
        vec![("LD_PRELOAD".to_owned(), self.shim.display().to_string()), ("SCALWS_TEST_CLOCKS".to_owned(), dir)]
    }

    /// Sets the clock offset of `programs`.
    pub fn set(&self, programs: &[&str], seconds: i64) -> Result<()> {
        for program in programs {
            let part = self.dir.path().join("part");
            fs::write(&part, seconds.to_string())?;
            fs::rename(part, self.dir.path().join(program))?;
        }
        Ok(())
    }
}
