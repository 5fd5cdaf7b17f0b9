//! Defines the signals of a session's task, and the signal that aborts a connection.

use std::sync::Arc;
use std::task::{Context, Poll};

pub(super) use crate::grpc::signal::{CONNECTION, STREAM, Signal, TURNS};

/// The fleet or the controller's role changed.
pub(super) const FLEET: u8 = 4;
/// A newer session of the same agent started.
pub(super) const SUPERSEDED: u8 = 8;
/// The agent is no longer authorized.
pub(super) const REVOKED: u8 = 16;
/// The session's timer fired.
pub(super) const TIMER: u8 = 32;
/// A query for traffic views is waiting.
pub(super) const QUERY: u8 = 64;

/// A cloneable handle that aborts a connection.
#[derive(Clone, Debug, Default)]
pub struct AbortHandle(Arc<Signal>);

const ABORT: u8 = 1;

impl AbortHandle {
    /// Makes pending reads and writes on the connection fail.
    pub fn abort(&self) {
        self.0.notify(ABORT);
    }

    /// Only the task that drives the connection may call this.
    pub(super) fn poll_aborted(&self, context: &mut Context<'_>) -> Poll<()> {
        if self.0.poll_is_set(context, ABORT) { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Runs `future` until it completes, or returns `None` after an abort.
    pub(super) async fn unless_aborted<F: Future>(&self, future: F) -> Option<F::Output> {
        tokio::select! {
            biased;
            () = self.aborted() => None,
            output = future => Some(output),
        }
    }

    pub(super) async fn aborted(&self) {
        std::future::poll_fn(|context| self.poll_aborted(context)).await;
    }
}
