//! Tracks the active session of each agent and notifies its task.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::handler::SessionHandler;
use super::signal::{FLEET, REVOKED, SUPERSEDED, Signal};
use crate::server_session::Role;
use pki::AgentIdentity;

/// Interval between authorization checks. Together with the shutdown grace period and watch latency, it must close a
/// revoked stream within 10 s. The handler decides when an agent counts as revoked (ADR 0007).
const REAUTHORIZE: Duration = Duration::from_secs(2);

/// The active sessions, at most one per agent.
#[derive(Default)]
pub(super) struct Sessions {
    live: Mutex<Live>,
}

/// The number and the signal of each session.
#[derive(Default)]
struct Live {
    newest: u64,
    sessions: HashMap<AgentIdentity, (u64, Arc<Signal>)>,
}

impl Sessions {
    /// Registers a session and supersedes any older session of the same agent.
    pub(super) fn begin(self: &Arc<Self>, agent: &AgentIdentity) -> Registered {
        let signal = Arc::new(Signal::default());
        let mut live = self.lock();
        live.newest += 1;
        let number = live.newest;
        if let Some((_, older)) = live.sessions.insert(agent.clone(), (number, Arc::clone(&signal))) {
            older.notify(SUPERSEDED);
        }
        Registered { sessions: Arc::clone(self), agent: agent.clone(), number, signal }
    }

    /// Notifies every session when the role changes.
    pub(super) async fn watch_role(self: Arc<Self>, mut role: watch::Receiver<Role>) -> std::convert::Infallible {
        while role.changed().await.is_ok() {
            for (_, signal) in self.lock().sessions.values() {
                signal.notify(FLEET);
            }
        }
        std::future::pending().await
    }

    /// Periodically revokes the sessions of agents that are no longer authorized.
    pub(super) async fn reauthorize<H: SessionHandler>(self: Arc<Self>, handler: Arc<H>) -> std::convert::Infallible {
        loop {
            tokio::time::sleep(REAUTHORIZE).await;

            // Release the lock first so that the checks do not block new sessions.
            let live: Vec<(AgentIdentity, Arc<Signal>)> =
                self.lock().sessions.iter().map(|(agent, (_, signal))| (agent.clone(), Arc::clone(signal))).collect();
            for (agent, signal) in &live {
                if !handler.is_authorized(agent) {
                    signal.notify(REVOKED);
                }
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Live> {
        self.live.lock()
    }
}

/// Unregisters a session when dropped, unless a newer one has replaced it.
pub(super) struct Registered {
    sessions: Arc<Sessions>,
    agent: AgentIdentity,
    pub(super) number: u64,
    pub(super) signal: Arc<Signal>,
}

impl Drop for Registered {
    fn drop(&mut self) {
        let mut live = self.sessions.lock();
        if live.sessions.get(&self.agent).is_some_and(|(number, _)| *number == self.number) {
            live.sessions.remove(&self.agent);
        }
    }
}
