//! Keeps connection attempts running while other replicas are tried, so that a busy leader never repeats a handshake.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use push::grpc::client::{self, ClientError, Credentials, Link};

use super::candidates::Attempt;

type Connecting = Pin<Box<dyn Future<Output = Result<Link, ClientError>> + Send>>;

/// At most one attempt per replica. They make progress only during [`Attempts::next_finished`].
#[derive(Default)]
pub(super) struct Attempts(Vec<(Attempt, Connecting)>);

impl Attempts {
    /// Starts an attempt, unless one for its address is still running.
    pub(super) fn start(&mut self, attempt: Attempt, credentials: Credentials) {
        if self.0.iter().any(|(running, _)| running.address == attempt.address) {
            return;
        }
        let address = attempt.address.push.clone();
        tracing::debug!(controller = %address, "connecting");
        self.0.push((attempt, Box::pin(async move { client::connect(&address, &credentials).await })));
    }

    /// Waits until any attempt has a result, or forever if there is none. Cancel safe.
    pub(super) async fn next_finished(&mut self) -> (Attempt, Result<Link, ClientError>) {
        poll_fn(|context| {
            for index in 0..self.0.len() {
                if let Poll::Ready(result) = self.0[index].1.as_mut().poll(context) {
                    return Poll::Ready((self.0.remove(index).0, result));
                }
            }
            Poll::Pending
        })
        .await
    }

    pub(super) fn cancel_all(&mut self) {
        self.0.clear();
    }
}
