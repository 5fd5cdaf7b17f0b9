//! Owns the listening sockets, serves the probes and supervises the worker, for `scalwsd run` without `--keeper`.

use std::ffi::OsString;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Context, bail};
use process::sockets::Keeper;
use process::supervisor::Supervisor;

use super::cli::Run;
use super::probes;
use super::shutdown::ShutdownSignals;
use crate::admin;

/// The extra time after the drain timeout before the worker is killed.
const EXIT_GRACE: Duration = Duration::from_secs(3);

/// Runs the socket keeper and a worker until shutdown. `arguments` are those after `run`.
pub(super) async fn run(options: &Run, arguments: impl Iterator<Item = OsString>) -> anyhow::Result<()> {
    let socket = options.volume.join("keeper.sock");
    if !options.volume.is_dir() {
        bail!("volume {} is not a directory; create it on tmpfs with mode 0700", options.volume.display());
    }
    let ready = Arc::new(AtomicBool::new(false));
    if let Some(port) = options.probe_port {
        let listener = probes::bind(port).with_context(|| format!("failed to bind --probe-port {port}"))?;
        tokio::spawn(probes::serve(listener, Arc::clone(&ready)));
    }
    let listener = admin::bind(&socket).with_context(|| socket.display().to_string())?;
    let keeper = Keeper::new();
    let keeping = tokio::spawn(async move { keeper.serve(listener).await });
    let mut signals = ShutdownSignals::new(options.supervised)?;
    let mut worker = vec!["worker".into(), "--supervised".into(), "--keeper".into(), socket.clone().into()];
    worker.extend(arguments.filter(|argument| argument != "--supervised"));
    if options.common.access_log.is_none() && !options.supervised {
        // The worker always gets `--supervised`, which would disable the access log.
        worker.push("--access-log=stdout".into());
    }
    let stop_timeout = options.common.drain_timeout.saturating_add(EXIT_GRACE);
    let result = Supervisor { name: "scalwsd", arguments: worker, stop_timeout }.run(&ready, signals.next()).await;
    keeping.abort();
    // The next start replaces a stale socket file.
    let _gone = std::fs::remove_file(&socket);
    Ok(result?)
}
