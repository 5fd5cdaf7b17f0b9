//! From what the election says to what the sessions may do: a new epoch, then the promotion barrier, then the lead.
//!
//! A follower watches and translates like a leader, into fleets that nobody is served from. Before it serves them its view is
//! compared with the API server's, so that nothing goes back to what the leader before it had already moved on from
//! (protocol, rule 11).

use std::sync::Arc;
use std::time::Duration;

use push::server_session::Role;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::leader::election::{ElectionState, Term};
use crate::leader::epoch::Epochs;
use crate::pipeline::{Publisher, Stopped, WorkerHandle};
use crate::report::{Report, SharedReport};

/// How long an agent waits that is sent to the leader, in milliseconds: the leader is there already.
const RETRY_MS: u32 = 50;

/// What a standing means for the sessions. No clock and no I/O, so that the simulation runs the same rules.
#[derive(Debug, Default)]
pub struct PromotionBarrier {
    /// The epoch for which our view was proven.
    verified: Option<u64>,
}

/// What is to be done, in this order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transition {
    /// What the sessions are told.
    pub role: Role,
    /// Every fleet enters this epoch.
    pub epoch: Option<u64>,
    /// Our view has to be proven, for [`PromotionBarrier::verified`].
    pub verify: bool,
}

impl PromotionBarrier {
    /// The election says what we are.
    pub fn on_state_change(&mut self, state: &ElectionState) -> Transition {
        let (epoch, role, verify) = match state {
            ElectionState::Following { leader: Some(address) } => {
                (None, Role::NotLeader { leader_address: Some(address.clone()), retry_ms: RETRY_MS }, false)
            }
            ElectionState::Following { leader: None } => (None, Role::Standby, false),
            ElectionState::Unsure => (None, Role::Unsure, false),
            ElectionState::Leading { epoch } => {
                // The same epoch again after we were unsure: nobody else published meanwhile to whoever still takes it from us.
                // A higher one in the same lead is different: we were told of an epoch that was not ours.
                let is_verified = self.verified == Some(*epoch);
                // What was said before this point is about an older lead.
                (Some(*epoch), if is_verified { Role::Leading } else { Role::Standby }, !is_verified)
            }
        };
        Transition { role, epoch, verify }
    }

    /// Everything that the source had when we were asked to prove our view in this epoch is published into our fleets.
    pub fn verified(&mut self, epoch: u64) -> Role {
        self.verified = Some(epoch);
        Role::Leading
    }
}

/// What the sessions know of our lead.
#[derive(Debug)]
pub struct Leadership {
    /// What we are.
    pub role: watch::Sender<Role>,
    /// Until when we are it, if we lead.
    pub term: Arc<Term>,
    /// Where a higher epoch comes from.
    pub epochs: Epochs,
    /// How often agents hear from us, in milliseconds; none: as the protocol has it.
    pub heartbeat_ms: Option<u64>,
}

/// Turns standings into roles until the election ends or the pipeline does.
pub async fn apply_election(
    mut state: watch::Receiver<ElectionState>,
    role: watch::Sender<Role>,
    publisher: Publisher,
    worker: WorkerHandle,
) {
    let mut barrier = PromotionBarrier::default();
    loop {
        let transition = barrier.on_state_change(&state.borrow_and_update().clone());
        // The role first: with a higher epoch in office nobody is to be served before our view is proven again.
        set(&publisher.report, &role, transition.role);
        if let Some(epoch) = transition.epoch
            && publisher.fleets.epoch() < epoch
        {
            publisher.raise_epoch(epoch);
        }
        if let Some(epoch) = transition.epoch.filter(|_| transition.verify) {
            tokio::select! {
                caught_up = worker.rescan() => match caught_up {
                    Ok(_) => tracing::info!(epoch, "cache verified; serving agents"),
                    Err(Stopped) => return,
                },
                changed = state.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => return,
                },
            }
            set(&publisher.report, &role, barrier.verified(epoch));
        }
        if state.changed().await.is_err() {
            return;
        }
    }
}

fn set(report: &SharedReport, role: &watch::Sender<Role>, new: Role) {
    report.set_role(new.clone());
    role.send_if_modified(|old| {
        let changed = *old != new;
        *old = new;
        changed
    });
}

/// Tells when a leader lost all its agents: others may reach them. At once when the last of them stopped answering, as behind a
/// cut network; when it ended its stream itself, it has `patience` to come back, as after a restart. For ever.
pub async fn step_down_without_agents(
    mut role: watch::Receiver<Role>,
    report: Arc<SharedReport>,
    grace: Duration,
    step_down: Arc<Notify>,
) {
    let mut changes = report.subscribe();
    let mut had_agents = false;
    // While there is none: until when one may come back.
    let mut until: Option<Instant> = None;
    loop {
        let leads = *role.borrow_and_update() == Role::Leading;
        let (connected, cut_off) = report.read(|report| (report.has_connected_agents(), report.is_partitioned()));
        // Agents of a fleet that ended are known no more, and nobody misses them.
        had_agents = leads && (connected || had_agents && report.read(Report::has_agents));
        let grace = if cut_off { Duration::ZERO } else { grace };
        until = (had_agents && !connected).then(|| until.unwrap_or_else(|| Instant::now() + grace));
        tokio::select! {
            () = async { tokio::time::sleep_until(until.unwrap_or_else(Instant::now)).await }, if until.is_some() => {
                had_agents = false;
                tracing::warn!("all agents disconnected; stepping down as leader");
                step_down.notify_one();
            }
            // An error is a process that ends.
            changed = role.changed() => if changed.is_err() { return },
            changed = changes.changed() => if changed.is_err() { return },
        }
    }
}

#[cfg(test)]
mod tests {
    use translate::{Delta, FleetDelta, FleetName};

    use super::*;
    use crate::report::AgentEvent;

    /// Nothing here takes this long, and what must not happen would have happened.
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

        comes(&names[0]).await;
        let ended = FleetDelta { ended: true, ..FleetDelta::default() };
        publisher.publish(Delta { fleets: [(names[0].clone(), ended)].into(), ..Delta::default() });
        assert!(!stepped_down().await, "another leader would have no agents either");

        comes(&names[1]).await;
        publisher.report.record(
            &names[1],
            "a",
            AgentEvent::Disconnected { session: 1, why: "lost".to_owned(), silent: false },
        );
        assert!(stepped_down().await, "another one may reach them");
        assert!(!stepped_down().await, "once is enough");
        watching.abort();
    }
}
