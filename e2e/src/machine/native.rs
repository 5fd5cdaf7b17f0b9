//! This module compiles the C code in `e2e/native`, which does what would need `unsafe` in Rust.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Compiles `source` with `$CC` or `cc` and returns the output path.
pub fn compile(source: &str, into: &Path, options: &[&str]) -> Result<PathBuf> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("native").join(source);
    let built = into.join(Path::new(source).with_extension("built"));
    let compiler = std::env::var_os("CC").unwrap_or_else(|| "cc".into());
    let mut command = Command::new(&compiler);
    command.args(["-O1", "-Wall", "-Werror", "-o"]).arg(&built).arg(&file).args(options);
    let output = command.output().with_context(|| format!("the C compiler {}", compiler.display()))?;
    ensure!(output.status.success(), "{}: {}", file.display(), String::from_utf8_lossy(&output.stderr));
    Ok(built)
}
