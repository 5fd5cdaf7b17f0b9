//! Builds the cluster's Go binaries into the user's cache directory, where every clone finds them.

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::key::BuildInputs;
use super::machine::Go;
use super::programs::{ENVIRONMENT, FOLDER, Mode, Program};
use crate::command;
use crate::repository;

/// The symbolic link in `target/cluster` that points to the build this clone uses.
const CURRENT: &str = "current";

/// Downloads the Go modules for `mode`, unless its binaries are cached.
pub(super) fn fetch(go: &Go, mode: Mode) -> Result<()> {
    let sources = repository::root().join(FOLDER);
    let key = BuildInputs::read(&sources, &go.version)?.key();
    let bin = repository::cache().join("cluster").join(key).join("bin");
    if mode.programs().iter().all(|program| bin.join(program.path).is_file()) {
        return Ok(());
    }
    eprintln!("cluster: fetching modules");
    let modules: BTreeSet<_> = mode.programs().iter().map(|program| program.module).collect();
    for module in modules {
        let mut list = Command::new(&go.program);
        list.current_dir(sources.join(module)).envs(ENVIRONMENT).args(["list", "-deps"]);
        list.args(mode.programs().iter().filter(|program| program.module == module).map(|program| program.package));
        command::output(list).context("Go modules cannot be fetched")?;
    }
    Ok(())
}

/// Builds the missing binaries for `mode` and returns their directory.
pub(super) fn run(go: &Go, mode: Mode) -> Result<PathBuf> {
    let sources = repository::root().join(FOLDER);
    let inputs = BuildInputs::read(&sources, &go.version)?;
    let directory = repository::cache().join("cluster").join(inputs.key());
    let bin = directory.join("bin");
    let programs = mode.programs();
    let began = Instant::now();
    let mut built = 0;
    for (index, program) in programs.iter().enumerate() {
        let to = bin.join(program.path);
        if !to.is_file() {
            let name = format!("[{}/{}] {}", index + 1, programs.len(), program.path);
            let mut command = Command::new(&go.program);
            command.current_dir(sources.join(program.module)).envs(ENVIRONMENT).args(&inputs.arguments);
            build(command, program.package, &to, &name)?;
            built += 1;
        }
    }
    link(&repository::target().join("cluster"), CURRENT, &directory)?;
    let kept = programs.len() - built;
    eprintln!("cluster: {built} built, {kept} kept in {}, {:.1} s", bin.display(), began.elapsed().as_secs_f64());
    Ok(bin)
}

/// Builds a program under its own cache key, unless it is cached, and links it into `target/cluster`.
pub(super) fn tool(go: &Go, program: Program) -> Result<()> {
    let sources = repository::root().join(FOLDER);
    let inputs = BuildInputs::of(&sources, &go.version, &[program])?;
    let module = Path::new(program.module).file_name().context("the module has no directory name")?;
    let to = repository::cache().join(module).join(inputs.key()).join(program.path);
    if !to.is_file() {
        let mut command = Command::new(&go.program);
        command.current_dir(sources.join(program.module)).envs(ENVIRONMENT).args(&inputs.arguments);
        build(command, program.package, &to, program.path)?;
    }
    link(&repository::target().join("cluster"), program.path, &to)
}

/// Returns the directory of the module that has `package`, in the version that `program` is built from.
pub(super) fn module_directory(go: &Go, program: Program, package: &str) -> Result<PathBuf> {
    // Unlike `go list -m`, this downloads the module if only the binaries are cached.
    let mut list = Command::new(&go.program);
    list.current_dir(repository::root().join(FOLDER).join(program.module)).envs(ENVIRONMENT);
    list.args(["list", "-find", "-f", "{{.Module.Dir}}", package]);
    Ok(command::output(list)?.trim().into())
}

/// Builds `package` with a `go` command, under a temporary name so that the cache never holds a partial file.
pub(crate) fn build(mut command: Command, package: &str, to: &Path, name: &str) -> Result<()> {
    let folder = to.parent().context("the binary has no parent directory")?;
    std::fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
    // The directory of an image's binary must hold nothing else.
    let partial = folder.with_file_name(format!(".{}-{}", package.replace('/', "-"), std::process::id()));
    command.arg("-o").arg(&partial).arg(package);
    let began = Instant::now();
    let child = command.spawn().with_context(|| format!("starting go for {name}"))?;
    let status = wait(child, name)?;
    if !status.success() {
        let _ = std::fs::remove_file(&partial);
        bail!("failed to build {name} ({status}); see the output above");
    }
    std::fs::rename(&partial, to).with_context(|| format!("moving {} to {}", partial.display(), to.display()))?;
    let size = std::fs::metadata(to).map_or(0, |data| data.len() >> 20);
    eprintln!("{name}: {:.0} s, {size} MiB", began.elapsed().as_secs_f64());
    Ok(())
}

/// Waits for a build, printing progress.
fn wait(mut child: Child, name: &str) -> Result<ExitStatus> {
    let start = Instant::now();
    loop {
        eprintln!("{name}: building ({} s)", start.elapsed().as_secs());
        if let Some(status) = command::wait_timeout(&mut child, Duration::from_secs(30))? {
            return Ok(status);
        }
    }
}

/// Atomically points the link `name` at `build`.
pub(crate) fn link(builds: &Path, name: &str, build: &Path) -> Result<()> {
    std::fs::create_dir_all(builds)?;
    let current = builds.join(name);
    if std::fs::read_link(&current).is_ok_and(|there| there == build) {
        return Ok(());
    }
    let next = builds.join(format!(".{name}-{}", std::process::id()));
    let _ = std::fs::remove_file(&next);
    symlink(build, &next)
        .and_then(|()| std::fs::rename(&next, &current))
        .with_context(|| format!("linking {}", current.display()))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::link;

    #[test]
    fn current_names_the_last_build() {
        let builds = std::env::temp_dir().join(format!("scalws-xtask-current-{}", std::process::id()));
        std::fs::create_dir_all(&builds).unwrap();
        for key in ["one", "two", "two"] {
            link(&builds, "current", Path::new(key)).unwrap();
            assert_eq!(std::fs::read_link(builds.join("current")).unwrap(), Path::new(key));
        }
        assert_eq!(std::fs::read_dir(&builds).unwrap().count(), 1, "nothing else is left there");
        std::fs::remove_dir_all(&builds).unwrap();
    }
}
