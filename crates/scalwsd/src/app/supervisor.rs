//! Owns the listening sockets and restarts the worker process, for `scalwsd run` without `--keeper`.

use std::io;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use process::sockets::Keeper;
use rustix::process::{Pid, Signal};
use tokio::process::{Child, Command};

use super::cli::Run;
use super::shutdown::ShutdownSignals;
use crate::admin;

/// A worker that exits sooner is restarted with a backoff.
const MIN_UPTIME: Duration = Duration::from_secs(1);
/// The initial and maximum restart delay.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));
/// The extra time after the drain timeout before the worker is killed.
const EXIT_GRACE: Duration = Duration::from_secs(3);

/// Runs the socket keeper and a worker until shutdown.
pub(super) async fn run(options: &Run, arguments: &[String]) -> anyhow::Result<()> {
    let socket = options.volume.join("keeper.sock");
    if !options.volume.is_dir() {
        bail!("volume {} is not a directory; create it on tmpfs with mode 0700", options.volume.display());
    }
    let listener = admin::bind(&socket).with_context(|| socket.display().to_string())?;
    let keeper = Keeper::new();
    let keeping = tokio::spawn(async move { keeper.serve(listener).await });
    let mut signals = ShutdownSignals::new(options.supervised)?;
    let mut arguments = arguments.to_vec();
    if options.common.access_log.is_none() && !options.supervised {
        // The worker always gets `--supervised`, which would disable the access log.
        arguments.push("--access-log=stdout".to_owned());
    }
    let mut backoff = BACKOFF.0;
    let result = loop {
        let started = Instant::now();
        match start(&arguments, &socket) {
            Ok((mut worker, _pipe)) => tokio::select! {
                status = worker.wait() => match status {
                    Ok(status) => tracing::error!(%status, "worker exited; restarting it"),
                    Err(error) => tracing::error!(%error, "failed to wait for the worker; restarting it"),
                },
                why = signals.next() => {
                    tracing::info!(why, "shutting down");
                    break terminate(&mut worker, options.common.drain_timeout.saturating_add(EXIT_GRACE)).await;
                }
            },
            // The sockets stay open, so queued connections survive.
            Err(error) => tracing::error!(%error, repeats = true, "failed to start the worker; retrying"),
        }
        if started.elapsed() < MIN_UPTIME {
            tokio::select! {
                () = tokio::time::sleep(backoff) => {}
                _ = signals.next() => break Ok(()),
            }
            backoff = (backoff * 2).min(BACKOFF.1);
        } else {
            backoff = BACKOFF.0;
        }
    };
    keeping.abort();
    // The next start replaces a stale socket file.
    let _gone = std::fs::remove_file(&socket);
    result
}

/// Starts the worker: the same command line with `worker` in place of `run`, and the keeper's socket.
fn start(arguments: &[String], keeper: &Path) -> io::Result<(Child, Option<tokio::process::ChildStdin>)> {
    // This works even if the binary was replaced or deleted.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("scalwsd").arg("worker").args(arguments.iter().filter(|a| *a != "--supervised"));
    // The pipe closes however this process exits.
    command.arg("--keeper").arg(keeper).arg("--supervised").stdin(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn()?;
    // `Child::wait` would close standard input.
    let pipe = child.stdin.take();
    Ok((child, pipe))
}

async fn terminate(worker: &mut Child, limit: Duration) -> anyhow::Result<()> {
    if let Some(pid) = worker.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw) {
        // The child has not been reaped, so its PID cannot have been reused.
        rustix::process::kill_process(pid, Signal::TERM)?;
    }
    match tokio::time::timeout(limit, worker.wait()).await {
        Ok(status) => {
            let status: ExitStatus = status?;
            anyhow::ensure!(status.success(), "the worker exited with {status}");
        }
        Err(_) => {
            tracing::warn!("worker did not exit in time; killing it");
            worker.kill().await?;
        }
    }
    Ok(())
}
