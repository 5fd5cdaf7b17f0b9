//! Waits for the events that shut the process down.

use std::io::{self, Read};

use tokio::signal::unix::{Signal, SignalKind, signal};

/// The file in the volume that exists while the proxy terminates. Unlike a signal, it also reaches a worker that is
/// restarted during the drain delay.
pub(super) const TERMINATING_FILE: &str = "terminating";

/// Waits for EOF on standard input. Only the supervisor holds the other end.
async fn stdin_closed() {
    let (ended, end) = tokio::sync::oneshot::channel();
    // A blocking read on the runtime would delay its shutdown, so use a dedicated thread.
    let spawned = std::thread::Builder::new().name("stdin".to_owned()).spawn(move || {
        let mut bytes = [0; 1024];
        while matches!(io::stdin().read(&mut bytes), Ok(1..)) {}
        // The receiver may be gone during shutdown.
        let _closed = ended.send(());
    });
    if let Err(error) = spawned {
        tracing::error!(%error, "failed to watch standard input for the supervisor's exit");
        std::future::pending::<()>().await;
    }
    // An error also means that the reader has exited.
    let _ended = end.await;
}

/// SIGTERM, SIGINT and, if supervised, the supervisor's exit.
pub(super) struct ShutdownSignals {
    terminate: Signal,
    interrupt: Signal,
    supervised: bool,
}

impl ShutdownSignals {
    /// Installs the signal handlers.
    pub(super) fn new(supervised: bool) -> io::Result<ShutdownSignals> {
        Ok(ShutdownSignals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            supervised,
        })
    }

    /// Waits for a shutdown event and returns its description.
    pub(super) async fn next(&mut self) -> &'static str {
        let supervised = self.supervised;
        let supervisor = async move {
            if supervised {
                stdin_closed().await;
            } else {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
            () = supervisor => "the supervisor exited",
        }
    }
}
