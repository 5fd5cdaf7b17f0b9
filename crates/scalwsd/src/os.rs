//! What this process asks of the operating system: no core dumps, many descriptors, an end together with its parent.

use std::io::{self, Read};

use rustix::process::{Resource, Rlimit};

/// Raises the limit of open descriptors to what is allowed: each connection takes one or two.
pub fn raise_descriptors() {
    let limit = rustix::process::getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    if let Err(error) = rustix::process::setrlimit(Resource::Nofile, raised) {
        tracing::warn!(%error, "the limit of open descriptors stays as it is");
    }
}

/// Ends when standard input does: the other end is held by the supervisor alone.
pub async fn stdin_ended() {
    let (ended, end) = tokio::sync::oneshot::channel();
    // A thread of its own: a blocking read would hold up the end of the runtime.
    let spawned = std::thread::Builder::new().name("stdin".to_owned()).spawn(move || {
        let mut bytes = [0; 1024];
        while matches!(io::stdin().read(&mut bytes), Ok(1..)) {}
        // Nobody waits any more when the process is ending anyway.
        let _nobody = ended.send(());
    });
    if let Err(error) = spawned {
        tracing::error!(%error, "the end of the supervisor will not be noticed by its pipe");
        std::future::pending::<()>().await;
    }
    // An error means that the thread is gone, and the input with it.
    let _ended = end.await;
}
