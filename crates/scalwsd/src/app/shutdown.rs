//! What this process asks of the operating system: no core dumps, many descriptors, an end together with its parent.

use std::io::{self, Read};

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Ends when standard input does: the other end is held by the supervisor alone.
async fn stdin_closed() {
    let (ended, end) = tokio::sync::oneshot::channel();
    // A thread of its own: a blocking read would hold up the end of the runtime.
    let spawned = std::thread::Builder::new().name("stdin".to_owned()).spawn(move || {
        let mut bytes = [0; 1024];
        while matches!(io::stdin().read(&mut bytes), Ok(1..)) {}
        // Nobody waits any more when the process is ending anyway.
        let _closed = ended.send(());
    });
    if let Err(error) = spawned {
        tracing::error!(%error, "failed to watch standard input for the supervisor's exit");
        std::future::pending::<()>().await;
    }
    // An error means that the thread is gone, and the input with it.
    let _ended = end.await;
}

/// What ends the process.
pub(super) struct ShutdownSignals {
    terminate: Signal,
    interrupt: Signal,
    supervised: bool,
}

impl ShutdownSignals {
    /// Watches for signals and, when supervised, for the end of the supervisor.
    ///
    /// # Errors
    /// When signals cannot be watched.
    pub(super) fn new(supervised: bool) -> io::Result<ShutdownSignals> {
        Ok(ShutdownSignals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            supervised,
        })
    }

    /// Waits for the first reason to end.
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
