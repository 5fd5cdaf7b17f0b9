//! Owns the listening sockets, serves the probes and supervises the worker, for `scalwsd run` without `--keeper`.

use std::ffi::OsString;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, bail};
use process::sockets::Keeper;
use process::supervisor::Supervisor;

use super::cli::Run;
use super::probes::{self, Readiness};
use super::shutdown::{ShutdownSignals, TERMINATING_FILE};
use crate::admin;

/// The extra time after the drain timeout before the worker is killed.
const EXIT_GRACE: Duration = Duration::from_secs(3);

/// Runs the socket keeper and a worker until shutdown. `arguments` are those after `run`.
pub(super) async fn run(options: &Run, arguments: impl Iterator<Item = OsString>) -> anyhow::Result<()> {
    let socket = options.volume.join("keeper.sock");
    if !options.volume.is_dir() {
        bail!("volume {} is not a directory; create it on tmpfs with mode 0700", options.volume.display());
    }

    // The volume outlives a container that was killed.
    let terminating_file = options.volume.join(TERMINATING_FILE);
    let _gone = std::fs::remove_file(&terminating_file);

    let readiness = Arc::new(Readiness::default());
    if let Some(port) = options.probe_port {
        let listener = probes::bind(port).with_context(|| format!("failed to bind --probe-port {port}"))?;
        tokio::spawn(probes::serve(listener, Arc::clone(&readiness)));
    }
    let listener = admin::bind(&socket).with_context(|| socket.display().to_string())?;
    let keeper = Keeper::new();
    let serving = keeper.clone();
    let keeping = tokio::spawn(async move { serving.serve(listener).await });

    let mut signals = ShutdownSignals::new(options.supervised)?;
    let shutdown = async {
        let why = signals.next().await;
        readiness.is_terminating.store(true, Ordering::Relaxed);
        if let Err(error) = std::fs::write(&terminating_file, "") {
            tracing::warn!(%error, "failed to mark the proxy as terminating; its traffic ports still report it as healthy");
        }
        if !options.drain_delay.is_zero() {
            tracing::info!(why, delay = ?options.drain_delay, "terminating; serving until the drain delay ends");
            tokio::time::sleep(options.drain_delay).await;
        }

        // No worker will accept again, so clients must be refused instead of waiting in the backlog.
        keeper.close_all();
        why
    };

    let mut worker = vec!["worker".into(), "--supervised".into(), "--keeper".into(), socket.clone().into()];
    worker.extend(arguments.filter(|argument| argument != "--supervised"));
    if options.common.access_log.is_none() && !options.supervised {
        // The worker always gets `--supervised`, which would disable the access log.
        worker.push("--access-log=stdout".into());
    }
    let stop_timeout = options.common.drain_timeout.saturating_add(EXIT_GRACE);
    let supervisor = Supervisor { name: "scalwsd", arguments: worker, stop_timeout };
    let result = supervisor.run(&readiness.is_worker_ready, shutdown).await;

    keeping.abort();
    // The next start replaces stale files.
    let _gone = [socket, terminating_file].map(std::fs::remove_file);
    Ok(result?)
}
