//! Tells `scalwsd` for how long its member sets count as current.
//!
//! A confirmation expires unless it is renewed, so `scalwsd` also notices an agent that has crashed or hangs.

use std::path::{Path, PathBuf};
use std::time::Duration;

use proxy_api::AdminClient;
use proxy_api::admin::AdminError;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// The longest validity of one confirmation.
const VALID_MAX: Duration = Duration::from_secs(3);
/// Interval between confirmations.
const RENEW: Duration = Duration::from_millis(500);
/// Interval between connection attempts. A restarted `scalwsd` counts as stale until its first confirmation.
const RETRY: Duration = Duration::from_millis(20);

/// Reports freshness to `scalwsd` until it is dropped.
pub(super) struct FreshnessReporter(watch::Sender<Option<Instant>>);

impl FreshnessReporter {
    pub(super) fn spawn(socket: PathBuf) -> FreshnessReporter {
        let (sender, mut until) = watch::channel(None);
        tokio::spawn(async move {
            while until.has_changed().is_ok() {
                // The other client tasks log connection errors.
                let _gone = report(&socket, &mut until).await;
                sleep(RETRY).await;
            }
        });
        FreshnessReporter(sender)
    }

    /// Sets until when the member sets are current; `None` if they are stale.
    pub(super) fn set(&self, until: Option<Instant>) {
        // Every message extends the deadline. That can wait for the next renewal.
        self.0.send_if_modified(|old| std::mem::replace(old, until).is_some() != until.is_some());
    }
}

/// Sends confirmations on one connection until it closes.
async fn report(socket: &Path, until: &mut watch::Receiver<Option<Instant>>) -> Result<(), AdminError> {
    let mut client = AdminClient::connect(socket).await?;
    let mut closed = client.closed();
    loop {
        let left = until.borrow_and_update().map(|until| until.saturating_duration_since(Instant::now()));
        client.put_freshness(left.unwrap_or_default().min(VALID_MAX).as_millis() as u32).await?;
        tokio::select! {
            () = sleep(RENEW) => {}
            changed = until.changed() => if changed.is_err() { return Ok(()) },
            _ = closed.wait_for(|closed| *closed) => return Ok(()),
        }
    }
}
