//! Waits for the signal that shuts a listener and its connections down.

use tokio::sync::watch;

/// Waits until shutdown is requested or the sender is dropped. The change stays unseen for `stop` itself.
pub(super) async fn stopped(stop: &watch::Receiver<bool>) {
    // The result holds a lock, which must not be held across an await.
    let _stopped = stop.clone().wait_for(|stop| *stop).await.is_ok();
}
