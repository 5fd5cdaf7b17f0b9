//! Tells `scalwsd` for how long its member sets count as current, and whether the API server is unavailable.
//!
//! A confirmation expires unless it is renewed, so `scalwsd` also notices an agent that has crashed or hangs.

use std::path::{Path, PathBuf};
use std::time::Duration;

use proxy_api::AdminClient;
use proxy_api::admin::{AdminError, PutFreshness};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// The longest validity of one confirmation.
const VALID_MAX: Duration = Duration::from_secs(3);
/// Interval between confirmations.
const RENEW: Duration = Duration::from_millis(500);
/// Interval between connection attempts. A restarted `scalwsd` counts as stale until its first confirmation.
const RETRY: Duration = Duration::from_millis(20);

/// Until when the statements of the controller are valid.
#[derive(Clone, Copy, Default)]
pub(super) struct Deadlines {
    /// `None` if the member sets are stale.
    pub(super) current: Option<Instant>,
    /// `None` unless the controller reports that the API server is unavailable.
    pub(super) outage: Option<Instant>,
}

/// Reports freshness to `scalwsd` until it is dropped.
pub(super) struct FreshnessReporter(watch::Sender<Deadlines>);

impl FreshnessReporter {
    pub(super) fn spawn(socket: PathBuf) -> FreshnessReporter {
        let (sender, mut until) = watch::channel(Deadlines::default());
        tokio::spawn(async move {
            while until.has_changed().is_ok() {
                // The other client tasks log connection errors.
                let _gone = report(&socket, &mut until).await;
                sleep(RETRY).await;
            }
        });
        FreshnessReporter(sender)
    }

    pub(super) fn set(&self, new: Deadlines) {
        // Every message extends a deadline. That can wait for the next renewal.
        self.0.send_if_modified(|stored| {
            let old = std::mem::replace(stored, new);
            old.current.is_some() != new.current.is_some() || old.outage.is_some() != new.outage.is_some()
        });
    }
}

/// Returns the validity of a confirmation that is sent now.
fn remaining_ms(deadline: Option<Instant>) -> u32 {
    let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
    left.unwrap_or_default().min(VALID_MAX).as_millis() as u32
}

/// Sends confirmations on one connection until it closes.
async fn report(socket: &Path, until: &mut watch::Receiver<Deadlines>) -> Result<(), AdminError> {
    let mut client = AdminClient::connect(socket).await?;
    let mut closed = client.closed();
    loop {
        let Deadlines { current, outage } = *until.borrow_and_update();
        client.put_freshness(PutFreshness { valid_ms: remaining_ms(current), outage_ms: remaining_ms(outage) }).await?;
        tokio::select! {
            () = sleep(RENEW) => {}
            changed = until.changed() => if changed.is_err() { return Ok(()) },
            _ = closed.wait_for(|closed| *closed) => return Ok(()),
        }
    }
}
