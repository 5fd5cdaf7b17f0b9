//! Stages the files that the Dockerfile copies: the programs in `bin`, and what all images share in `base`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Args;

use super::crates::{self, Crates};
use super::files;
use super::system::{self, Package};
use crate::command::{self, program_at_root};
use crate::{binaries, repository};

/// Our license, relative to the context.
pub(super) const LICENSE: &str = "base/usr/share/doc/scalws/LICENSE";
/// The licenses of the linked crates, relative to the context.
pub(super) const THIRD_PARTY_LICENSES: &str = "base/usr/share/doc/scalws/THIRD-PARTY-LICENSES";

/// The software in a context.
pub(super) struct Contents {
    pub(super) crates: Crates,
    pub(super) packages: Vec<Package>,
    /// The version of the Rust standard library.
    pub(super) rust: String,
}

#[derive(Args)]
#[command(after_help = "Example:
  cargo xtask image-context --profile dev /tmp/context

The stage `builder` of the Dockerfile runs this. Needs Debian or Ubuntu, with binutils and ca-certificates.

Exit codes: 0 done, 1 failed or a prerequisite is missing, 2 invalid arguments.")]
pub(crate) struct Options {
    /// A new or empty directory
    output: PathBuf,
    /// The Cargo profile
    #[arg(long, default_value = "release")]
    profile: binaries::Profile,
}

/// `cargo xtask image-context`: builds the programs and stages them.
pub(crate) fn run(options: &Options) -> Result<()> {
    let output = files::require_empty(&options.output)?;
    let built = binaries::build(options.profile)?;
    stage(&built, &output)?;
    Ok(())
}

/// Replaces `context` with one for the programs in the directory `built`.
pub(super) fn stage(built: &Path, context: &Path) -> Result<Contents> {
    let base = files::recreate(context.to_owned())?.join("base");
    fs::create_dir(context.join("bin"))?;
    let programs = binaries::NAMES.map(|name| context.join("bin").join(name));
    for (name, program) in binaries::NAMES.iter().zip(&programs) {
        // The symbol table stays, for backtraces and profiles.
        let mut strip = program_at_root("strip", ["--strip-debug", "-o"]);
        strip.arg(program).arg(std::path::absolute(built)?.join(name));
        command::output(strip)?;
    }
    let packages = system::copy(&programs, &base)?;
    let crates = crates::linked()?;
    files::copy(&repository::root().join("LICENSE"), &context.join(LICENSE))?;
    files::write(&context.join(THIRD_PARTY_LICENSES), &crates::licenses(&crates)?)?;

    // Any UID must be able to read everything, whatever the umask was.
    let mut chmod = program_at_root("chmod", ["-R", "u=rwX,go=rX"]);
    chmod.arg(context);
    command::output(chmod)?;
    // scalwsd buffers requests there unless it has `--buffer-dir`.
    fs::create_dir(base.join("tmp"))?;
    fs::set_permissions(base.join("tmp"), Permissions::from_mode(0o1777))?;

    let rustc = command::output(program_at_root("rustc", ["--version"]))?;
    Ok(Contents { crates, packages, rust: rustc.split(' ').nth(1).unwrap_or_default().to_owned() })
}

/// Adds the path and content of everything in `context` below `relative` to `hasher`.
pub(super) fn hash(context: &Path, relative: &Path, hasher: &mut blake3::Hasher) -> Result<()> {
    let path = context.join(relative);
    hasher.update(relative.as_os_str().as_encoded_bytes());
    if path.is_file() {
        hasher.update_reader(fs::File::open(path)?)?;
        return Ok(());
    }
    files::list(&path)?.iter().try_for_each(|entry| hash(context, entry.strip_prefix(context)?, hasher))
}
