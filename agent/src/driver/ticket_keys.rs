//! Passes the fleet's session ticket keys to `scalwsd`, and back to the next leader. They never reach the volume.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use proxy_api::AdminClient;
use proxy_api::admin::AdminError;
use proxy_api::ticket_keys::TicketKeys;
use push::agent_session::{AgentMessage, ControllerMessage};
use tokio::sync::watch;

/// Interval between connection attempts.
const RETRY: Duration = Duration::from_millis(20);

/// Keeps the keys and sends them to `scalwsd` until it is dropped.
pub(super) struct TicketKeyRelay {
    keys: watch::Sender<TicketKeys>,
    began: Instant,
}

impl TicketKeyRelay {
    pub(super) fn spawn(socket: PathBuf) -> TicketKeyRelay {
        let (sender, mut keys) = watch::channel(TicketKeys::default());
        let began = Instant::now();
        tokio::spawn(async move {
            // Until a restarted agent has keys, scalwsd keeps those it has.
            while keys.wait_for(|keys| !keys.is_empty()).await.is_ok() && keys.has_changed().is_ok() {
                // The other client tasks log connection errors.
                let _gone = send(&socket, &mut keys, began).await;
                tokio::time::sleep(RETRY).await;
            }
        });
        TicketKeyRelay { keys: sender, began }
    }

    /// Takes the keys out of a message, if it has any.
    pub(super) fn receive(&self, message: &mut ControllerMessage) {
        let keys = push::ticket_keys::take(&mut message.ticket_keys);
        if !keys.is_empty() {
            self.keys.send_replace(TicketKeys::new(&keys, millis_since(self.began)));
        }
    }

    /// Adds the keys to a message if it is Hello.
    pub(super) fn add_to_hello(&self, message: &mut AgentMessage) {
        push::ticket_keys::add_to_hello(message, &self.keys.borrow(), millis_since(self.began));
    }

    /// Destroys the expired keys.
    pub(super) fn expire(&self) {
        self.keys.send_if_modified(|keys| keys.expire(millis_since(self.began)));
    }
}

/// Sends every change on one connection until it closes.
async fn send(socket: &Path, keys: &mut watch::Receiver<TicketKeys>, began: Instant) -> Result<(), AdminError> {
    let mut client = AdminClient::connect(socket).await?;
    let mut closed = client.closed();
    loop {
        let current = keys.borrow_and_update().export(millis_since(began));
        client.put_ticket_keys(&current).await?;
        // The wait is long, and these keys may expire meanwhile.
        drop(current);
        tokio::select! {
            changed = keys.changed() => if changed.is_err() { return Ok(()) },
            _ = closed.wait_for(|closed| *closed) => return Ok(()),
        }
    }
}

fn millis_since(start: Instant) -> u64 {
    u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX)
}
