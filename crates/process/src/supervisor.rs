//! Runs this executable again as a worker process, and restarts the worker when it exits or hangs.
//!
//! Unlike a restart by the kubelet, this keeps the container running and the supervisor's sockets open.

use std::ffi::OsString;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal};
use tokio::process::{Child, Command};

use crate::heartbeat::{Monitor, Readiness};

/// A worker that exits sooner is restarted with a backoff.
const MIN_UPTIME: Duration = Duration::from_secs(1);
/// The initial and maximum restart delay.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));

/// Describes a worker, which must call [`crate::heartbeat::send`].
#[derive(Debug)]
pub struct Supervisor {
    /// The worker's `argv[0]`.
    pub name: &'static str,
    /// Its remaining arguments.
    pub arguments: Vec<OsString>,
    /// The time between SIGTERM and SIGKILL at shutdown.
    pub stop_timeout: Duration,
}

impl Supervisor {
    /// Keeps a worker running until `shutdown` completes with its reason, and stores the worker's readiness in `ready`.
    /// From then on, only [`Readiness::ReadyWhileDraining`] counts as ready.
    ///
    /// Call this on the main thread: the worker's parent-death signal is sent when the spawning thread exits.
    ///
    /// # Errors
    /// Fails if the worker does not exit successfully at shutdown.
    pub async fn run(&self, ready: &AtomicBool, shutdown: impl Future<Output = &'static str>) -> io::Result<()> {
        let set_ready = |value| ready.store(value, Ordering::Relaxed);
        let mut shutdown = std::pin::pin!(shutdown);
        let mut backoff = BACKOFF.0;
        loop {
            let started = Instant::now();
            match self.start() {
                Ok((mut worker, mut monitor)) => {
                    let pid = worker.id().unwrap_or_default();
                    tokio::select! {
                        status = worker.wait() => match status {
                            Ok(status) => tracing::error!(%status, "worker exited; restarting it"),
                            Err(error) => tracing::error!(%error, "failed to wait for the worker; restarting it"),
                        },
                        () = monitor.hung(pid, |readiness| set_ready(readiness != Readiness::Unready)) => {
                            let killed = worker.kill().await.is_ok();
                            tracing::error!(killed, "worker is not responding; restarting it");
                        }
                        why = &mut shutdown => {
                            tracing::info!(why, "shutting down");
                            let report = |readiness| set_ready(readiness == Readiness::ReadyWhileDraining);
                            let mut exit = std::pin::pin!(self.terminate(&mut worker));
                            return tokio::select! {
                                result = &mut exit => result,
                                () = monitor.hung(pid, report) => exit.await,
                            };
                        }
                    }
                }
                Err(error) => tracing::error!(%error, repeats = true, "failed to start the worker; retrying"),
            }
            set_ready(false);
            if started.elapsed() < MIN_UPTIME {
                tokio::select! {
                    () = tokio::time::sleep(backoff) => {}
                    _ = &mut shutdown => return Ok(()),
                }
                backoff = (backoff * 2).min(BACKOFF.1);
            } else {
                backoff = BACKOFF.0;
            }
        }
    }

    fn start(&self) -> io::Result<(Child, Monitor)> {
        let (monitor, stdin) = Monitor::new()?;
        // This works even if the binary was replaced or deleted.
        let mut command = Command::new("/proc/self/exe");
        command.arg0(self.name).args(&self.arguments).stdin(stdin).kill_on_drop(true);
        Ok((command.spawn()?, monitor))
    }

    async fn terminate(&self, worker: &mut Child) -> io::Result<()> {
        // The child has not been reaped, so its PID cannot have been reused.
        if let Some(pid) = worker.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw) {
            rustix::process::kill_process(pid, Signal::TERM)?;
            // A stopped process handles SIGTERM only when it continues.
            rustix::process::kill_process(pid, Signal::CONT)?;
        }
        let Ok(status) = tokio::time::timeout(self.stop_timeout, worker.wait()).await else {
            tracing::warn!("worker did not exit in time; killing it");
            return worker.kill().await;
        };
        let status = status?;
        if status.success() { Ok(()) } else { Err(io::Error::other(format!("the worker exited with {status}"))) }
    }
}
