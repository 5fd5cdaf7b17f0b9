//! `scalwsd run` without a keeper outside: this process keeps the sockets and restarts the worker that proxies.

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

/// A worker that lived for less than this is not started again at once.
const MIN_UPTIME: Duration = Duration::from_secs(1);
/// The pause before such a restart, at first and at most.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));
/// How long after the drain time a worker may still take to end.
const EXIT_GRACE: Duration = Duration::from_secs(3);

/// Keeps sockets and a worker until it is told to end.
///
/// # Errors
/// When it cannot start.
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
        // The worker is always supervised, and would take that for the wish to have no log.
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
                    break terminate(&mut worker, options.common.drain_timeout + EXIT_GRACE).await;
                }
            },
            // The sockets stay open meanwhile: what waits in their queues is not lost.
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
    // Whoever starts next replaces it anyway.
    let _gone = std::fs::remove_file(&socket);
    result
}

/// Starts the worker: the same command line with `worker` in place of `run`, and the keeper's socket.
fn start(arguments: &[String], keeper: &Path) -> io::Result<(Child, Option<tokio::process::ChildStdin>)> {
    // The very program that runs here, even if its file was replaced or removed since.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("scalwsd").arg("worker").args(arguments.iter().filter(|a| *a != "--supervised"));
    // The pipe ends with this process, whatever ends it.
    command.arg("--keeper").arg(keeper).arg("--supervised").stdin(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn()?;
    // Waiting for a child closes its standard input, unless somebody else holds it.
    let pipe = child.stdin.take();
    Ok((child, pipe))
}

async fn terminate(worker: &mut Child, limit: Duration) -> anyhow::Result<()> {
    if let Some(pid) = worker.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw) {
        // It is not reaped yet, so the number is its own.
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
