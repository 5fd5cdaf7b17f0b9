//! Turns election results into the role that sessions act on.
//!
//! Followers watch and translate like the leader but serve no agents. A new leader first verifies its cache against the
//! API server, so that it never rolls back what the previous leader pushed.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use push::server_session::Role;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::leader::election::{ElectionState, Term};
use crate::leader::epoch::Epochs;
use crate::pipeline::{ClaimStore, Publisher, WorkerHandle};
use crate::report::SharedReport;
use crate::source::cluster::WatchStates;

/// The retry delay for an agent that is redirected to a known leader.
const RETRY_MS: u32 = 50;

/// Keeps a new leader on standby until its cache is verified. It has no I/O, so the simulation uses it too.
#[derive(Debug, Default)]
pub struct PromotionBarrier {
    /// The epoch in which the cache was verified.
    verified: Option<u64>,
}

/// The actions for a change of state, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transition {
    /// The new role of the sessions.
    pub role: Role,
    /// The epoch to which all fleets advance.
    pub epoch: Option<u64>,
    /// Whether to verify the cache and then call [`PromotionBarrier::verified`].
    pub verify: bool,
}

impl PromotionBarrier {
    /// Returns the actions for a new election state.
    pub fn on_state_change(&mut self, state: &ElectionState) -> Transition {
        let (epoch, role, verify) = match state {
            ElectionState::Following { leader: Some(address) } => {
                (None, Role::NotLeader { leader_address: Some(address.clone()), retry_ms: RETRY_MS }, false)
            }
            ElectionState::Following { leader: None } => (None, Role::Standby, false),
            ElectionState::Unsure => (None, Role::Unsure, false),
            ElectionState::Leading { epoch } => {
                // Resuming the same epoch is safe: agents that still accept it have had no other leader. A higher epoch
                // means that there may have been one.
                let is_verified = self.verified == Some(*epoch);
                (Some(*epoch), if is_verified { Role::Leading } else { Role::Standby }, !is_verified)
            }
        };
        Transition { role, epoch, verify }
    }

    /// Records that the fleets have caught up with the source in `epoch`, and returns the new role.
    pub fn verified(&mut self, epoch: u64) -> Role {
        self.verified = Some(epoch);
        Role::Leading
    }
}

/// The leadership state that sessions use.
#[derive(Debug)]
pub struct Leadership {
    /// The current role.
    pub role: watch::Sender<Role>,
    /// The expiry of leadership.
    pub term: Arc<Term>,
    /// The source of new epochs.
    pub epochs: Epochs,
    /// The heartbeat interval, or `None` for the protocol default.
    pub heartbeat_ms: Option<u64>,
    /// Whether requests for the Lease fail because the API server is unreachable or too slow.
    pub api_server_unavailable: Arc<AtomicBool>,
}

impl Leadership {
    /// Returns the state of a controller that leads without an election.
    pub fn without_election(epochs: Epochs) -> Leadership {
        Leadership {
            role: watch::Sender::new(Role::Leading),
            term: Arc::new(Term::endless()),
            epochs,
            heartbeat_ms: None,
            api_server_unavailable: Arc::default(),
        }
    }
}

/// Tells the watches whether this replica redirects its agents to a leader. Returns when the role is dropped.
pub(crate) async fn report_following(mut role: watch::Receiver<Role>, watches: Arc<WatchStates>) {
    loop {
        watches.set_following(matches!(*role.borrow_and_update(), Role::NotLeader { .. }));
        if role.changed().await.is_err() {
            return;
        }
    }
}

/// Updates the role and epoch until the election exits.
///
/// # Errors
/// Fails if the pipeline has exited, or if the previous leader has stored data in a newer format.
pub async fn apply_election(
    mut state: watch::Receiver<ElectionState>,
    role: watch::Sender<Role>,
    publisher: Publisher,
    worker: WorkerHandle,
    claims: Option<Arc<ClaimStore>>,
) -> anyhow::Result<()> {
    let mut barrier = PromotionBarrier::default();
    loop {
        let transition = barrier.on_state_change(&state.borrow_and_update().clone());
        // Set the role first, so that no agent is served in a new epoch before verification.
        set(&publisher.report, &role, transition.role);
        if let Some(epoch) = transition.epoch
            && publisher.fleets.epoch() < epoch
        {
            publisher.raise_epoch(epoch);
        }
        if transition.verify
            && let Some(epoch) = transition.epoch
        {
            tokio::select! {
                caught_up = catch_up(&worker, claims.as_deref()) => caught_up?,
                changed = state.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => return Ok(()),
                },
            }
            tracing::info!(epoch, "cache verified; serving agents");
            set(&publisher.report, &role, barrier.verified(epoch));
        }
        if state.changed().await.is_err() {
            return Ok(());
        }
    }
}

/// Verifies the cache, and then applies the previous leader's last good settings and owner table. This replica may have
/// seen the claims in another order.
async fn catch_up(worker: &WorkerHandle, claims: Option<&ClaimStore>) -> anyhow::Result<()> {
    let Some(claims) = claims else { return Ok(worker.rescan().await.map(drop)?) };
    let (scan, table, state) = tokio::join!(worker.rescan(), claims.load(), claims.load_state());
    scan?;
    worker.restore_state(state?).await?;
    Ok(worker.restore_owner_table(table?).await?)
}

fn set(report: &SharedReport, role: &watch::Sender<Role>, new: Role) {
    report.set_role(new.clone());
    role.send_if_modified(|old| {
        let changed = *old != new;
        *old = new;
        changed
    });
}

/// Notifies `step_down` when the leader has lost all agents, because another replica may reach them. This is immediate
/// if the last one timed out. If it closed its stream, it has `grace` to reconnect.
pub async fn step_down_without_agents(
    mut role: watch::Receiver<Role>,
    report: Arc<SharedReport>,
    grace: Duration,
    step_down: Arc<Notify>,
) {
    let mut changes = report.subscribe();
    let mut had_agents = false;
    // The deadline for an agent to reconnect.
    let mut until: Option<Instant> = None;
    loop {
        let leads = *role.borrow_and_update() == Role::Leading;
        let (connected, timed_out) =
            report.read(|report| (report.proxies().has_connected_agents(), report.proxies().last_agent_timed_out()));
        had_agents = leads && (connected || had_agents && timed_out.is_some());
        let grace = if timed_out == Some(true) { Duration::ZERO } else { grace };
        until = (had_agents && !connected).then(|| until.unwrap_or_else(|| Instant::now() + grace));
        tokio::select! {
            () = async { tokio::time::sleep_until(until.unwrap_or_else(Instant::now)).await }, if until.is_some() => {
                had_agents = false;
                tracing::warn!("all agents disconnected; stepping down as leader");
                step_down.notify_one();
            }
            // The senders are dropped at shutdown.
            changed = role.changed() => if changed.is_err() { return },
            changed = changes.changed() => if changed.is_err() { return },
        }
    }
}

#[cfg(test)]
mod tests {
    use translate::{Delta, FleetDelta, FleetName};

    use super::*;
    use crate::report::{AgentEvent, ProxyPod};

    /// Long enough for any notification to arrive.
    const LIMIT: Duration = Duration::from_millis(500);

    #[tokio::test]
    async fn a_leader_steps_down_when_agents_are_lost_but_not_when_their_fleet_is_deleted() {
        let names = ["one", "two"].map(|name| FleetName::new("proxies", name));
        let publisher = Publisher::new(names.clone(), 1, &mut Default::default());
        let step_down = Arc::new(Notify::new());
        let role = watch::Sender::new(Role::Leading);
        let grace = Duration::from_millis(1);
        let watching = tokio::spawn(step_down_without_agents(
            role.subscribe(),
            Arc::clone(&publisher.report),
            grace,
            Arc::clone(&step_down),
        ));
        let stepped_down = async || tokio::time::timeout(LIMIT, step_down.notified()).await.is_ok();
        let comes = async |fleet: &FleetName| {
            let hello = AgentEvent::Hello { session: 1, uid: "u".to_owned(), scalwsd_version: "1".to_owned() };
            publisher.report.record(fleet, "a", hello);
            publisher.report.record(fleet, "a", AgentEvent::Welcomed { session: 1 });
            // The watcher is the only other task.
            tokio::task::yield_now().await;
        };
        let leaves = async |fleet: &FleetName| {
            let event = AgentEvent::Disconnected { session: 1, why: "lost".to_owned(), silent: false };
            publisher.report.record(fleet, "a", event);
            tokio::task::yield_now().await;
        };

        // The other fleet has an absent agent, which is no reason to step down when this fleet ends.
        comes(&names[0]).await;
        comes(&names[1]).await;
        leaves(&names[1]).await;
        let ended = FleetDelta { ended: true, ..FleetDelta::default() };
        let fleets = [(names[0].clone(), ended), (names[1].clone(), FleetDelta::default())].into();
        publisher.publish(Delta { fleets, ..Delta::default() });
        assert!(!stepped_down().await, "another leader would have no agents either");

        comes(&names[1]).await;
        publisher.report.set_expected_pods(&names[1], Default::default());
        leaves(&names[1]).await;
        assert!(!stepped_down().await, "its pod was deleted");

        let pod = ProxyPod { node: String::new(), ready: true };
        publisher.report.set_expected_pods(&names[1], [("a".to_owned(), pod)].into());
        comes(&names[1]).await;
        leaves(&names[1]).await;
        assert!(stepped_down().await, "another one may reach them");
        assert!(!stepped_down().await, "once is enough");
        watching.abort();
    }
}
