//! `scalwsctl up` supervises a controller, agents and proxies on one machine.

pub mod acme;
pub mod backoff;
pub mod banner;
pub mod children;
pub mod echo;
pub mod enrollment;
pub mod lock;
pub mod log;
pub mod orphans;
pub mod plan;
pub mod readiness;
pub mod role;
mod rows;
pub mod runtime_dir;
pub mod supervisor;

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use process::sockets::Keeper;
use process::sockets::{KeeperError, Transport};

use crate::cli::UpArguments;
use crate::exit_code::{FAILED, SUCCESS};
use crate::state::UpFile;

use acme::Acme;
use lock::StateLock;
use log::Log;
use plan::Plan;
use runtime_dir::RuntimeDir;
use supervisor::Supervisor;

/// Runs until a termination signal and returns the exit code.
pub fn run(arguments: &UpArguments) -> u8 {
    let log = Log::new(arguments.log);
    let code = match serve(arguments, log) {
        Ok(()) => SUCCESS,
        Err(error) => {
            log.message(&format!("{error:#}"));
            FAILED
        }
    };
    log.finish();
    code
}

fn serve(arguments: &UpArguments, log: Log) -> Result<()> {
    process::hardening::disable_core_dumps().context("failed to disable core dumps")?;
    orphans::adopt().context("failed to become a child subreaper")?;
    let manifests = manifest_dir(&arguments.manifests)?;
    let binaries = plan::find_binaries()?;
    let _lock = StateLock::take(&arguments.state)?;
    // A file left by a killed `up` would point clients to stale sockets.
    UpFile::remove(&arguments.state);
    let state = std::fs::canonicalize(&arguments.state)
        .with_context(|| format!("failed to open the state directory {}", arguments.state.display()))?;
    check_not_nested(&manifests, &state)?;
    let acme = Acme::prepare(&arguments.acme, &manifests, &state)?;

    let keeper = if arguments.replicas > 1 { Keeper::for_several_proxies() } else { Keeper::new() };
    let http = pin(&keeper, arguments.http)?;
    if arguments.https == arguments.http && arguments.http != 0 {
        anyhow::bail!("--http and --https are both {http}; use different ports");
    }
    let https = pin(&keeper, arguments.https)?;
    if let Some(port) = arguments.status_page {
        // Fail here instead of restarting the controller in a loop.
        std::net::TcpListener::bind(("127.0.0.1", port))
            .with_context(|| format!("--status-page {port}: failed to bind; use another port"))?;
    }

    let directory = RuntimeDir::create()?;
    let plan = Plan {
        binaries,
        manifests,
        state: state.clone(),
        runtime: directory.path().to_owned(),
        http,
        https,
        replicas: arguments.replicas,
        echo: arguments.echo,
        allow_empty: arguments.allow_empty,
        cross_namespace_paths: arguments.cross_namespace_paths,
        status_page: arguments.status_page,
        acme,
        verbose: arguments.verbose,
        log,
    };
    let result = run_plan(&plan, &directory, keeper);
    UpFile::remove(&state);
    orphans::kill_all();
    directory.remove().context("failed to remove the runtime directory")?;
    result
}

/// Runs the supervisor on the main thread, because children receive the parent-death signal when the *thread* that
/// spawned them exits (prctl(2), PR_SET_PDEATHSIG).
fn run_plan(plan: &Plan, directory: &RuntimeDir, keeper: Keeper) -> Result<()> {
    plan.check_sockets()?;
    for proxy in 0..plan.replicas {
        directory.volume(proxy).context("failed to create a proxy volume")?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(Supervisor::new(plan, keeper)?.run())
}

fn manifest_dir(path: &std::path::Path) -> Result<PathBuf> {
    let found = std::fs::canonicalize(path)
        .with_context(|| format!("failed to read the manifest directory {}", path.display()))?;
    std::fs::read_dir(&found).with_context(|| format!("failed to list the manifest directory {}", path.display()))?;
    Ok(found)
}

/// The controller writes JSON files into the state directory; they must not be read as manifests.
fn check_not_nested(manifests: &std::path::Path, state: &std::path::Path) -> Result<()> {
    if manifests::is_scanned(manifests, state) {
        anyhow::bail!(
            "the state directory {} is inside the manifest directory {}; pass a different --state",
            state.display(),
            manifests.display()
        );
    }
    Ok(())
}

fn pin(keeper: &Keeper, port: u16) -> Result<u16> {
    keeper.pin(port).map_err(|error| KeeperError::from_bind(Transport::Tcp, port, &error).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn a_nested_state_directory_must_be_hidden() {
        assert!(check_not_nested(Path::new("/m"), Path::new("/s")).is_ok());
        assert!(check_not_nested(Path::new("/m"), Path::new("/m/.scalws")).is_ok());
        assert!(check_not_nested(Path::new("/m"), Path::new("/m/state")).is_err());
        assert!(check_not_nested(Path::new("/m"), Path::new("/m")).is_err());
        assert!(check_not_nested(Path::new("/m"), Path::new("/mm")).is_ok());
    }

    #[test]
    fn a_missing_directory_is_named() {
        let error = format!("{:#}", manifest_dir(Path::new("/nonexistent/shop")).unwrap_err());
        assert!(error.contains("/nonexistent/shop") && error.contains("No such file"), "{error}");
    }
}
