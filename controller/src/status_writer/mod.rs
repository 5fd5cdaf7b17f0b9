//! Writes statuses and Events to the API server, rate-limited and only on the leader.
//!
//! `plan` computes the missing write, `queue` schedules it and `driver` sends it. See docs/reference/events.md.

mod adaptive_rate;
mod api;
mod driver;
mod event;
mod gateway_patch;
mod metrics;
mod patch;
mod plan;
mod queue;
pub(crate) mod state_files;

use std::num::NonZeroU16;
use std::sync::Arc;
use std::time::Duration;

use push::server_session::Role;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use driver::Driver;
pub(crate) use metrics::StatusMetrics;
use queue::{Limits, Rate, SECOND};

use crate::fleets::Fleets;
use crate::leader::election::Term;
use crate::report::{Report, SharedReport};
use crate::source::api_server::Connections;
use crate::source::cluster::FIELD_MANAGER;

/// How long a new leader waits for agents to reconnect, at least and at most. Until then the previous leader's status
/// is more accurate.
const RECONNECT_GRACE: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(30));
/// Agents count as still reconnecting if another one has done so within this time.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);
/// Extends that time for each absent agent. Thousands of handshakes can take seconds before the first ACK, and checking
/// every object against every agent meanwhile would take CPU time from them.
const RECONNECT_INTERVAL_PER_AGENT: Duration = Duration::from_millis(1);
/// ProxyFleets have their own queue, so that reporting a stuck proxy does not wait behind thousands of Ingresses.
const FLEETS: Limits = Limits {
    all: Rate { burst: 20, every_us: SECOND / 20 },
    each: Rate { burst: 1, every_us: SECOND },
    longest_retry_us: 10 * SECOND,
};
/// GatewayClasses, Gateways and ListenerSets have their own queue, so that `attachedRoutes` does not wait behind
/// routes.
const PARENTS: Limits = Limits { all: Rate::per_second(100), each: Rate::per_second(4), longest_retry_us: 10 * SECOND };
/// The limit for any other object, applied separately to its status and its Events.
const EACH: Rate = Rate { burst: 5, every_us: 10 * SECOND };

/// The status writer task.
pub(crate) struct Writer {
    pub(crate) report: Arc<SharedReport>,
    pub(crate) fleets: Arc<Fleets>,
    pub(crate) metrics: StatusMetrics,
    pub(crate) term: Arc<Term>,
    pub(crate) connections: Connections,
    /// The `reportingInstance` of Events.
    pub(crate) instance: Arc<str>,
    /// The watched namespaces; empty means all.
    pub(crate) namespaces: Vec<String>,
    /// The writes per second of Events, and the lowest rate of Ingress and route status.
    pub(crate) rate: NonZeroU16,
    /// The `controllerName` of this controller's entries in Gateway API statuses.
    pub(crate) gateway_controller: Arc<str>,
    /// See [`field_manager`].
    pub(crate) field_manager: Arc<str>,
}

/// Returns the field manager of an installation's status writes.
///
/// The controller removes its addresses from Ingresses of other classes, so installations that shared a field manager
/// would remove each other's. A hash keeps the name within the limit of 128 characters.
pub(crate) fn field_manager(ingress_controller: &str) -> Arc<str> {
    if ingress_controller == translate::INGRESS_CONTROLLER {
        return FIELD_MANAGER.into();
    }
    format!("{FIELD_MANAGER}-{}", &blake3::hash(ingress_controller.as_bytes()).to_hex()[..10]).into()
}

impl Writer {
    /// Writes whenever this replica is the leader. Returns when the `role` sender is dropped.
    pub(crate) async fn run(self, mut role: watch::Receiver<Role>) {
        while role.wait_for(|role| *role == Role::Leading).await.is_ok() {
            let has_ended = tokio::select! {
                // Losing leadership cancels in-flight requests.
                biased;
                role = role.wait_for(|role| *role != Role::Leading) => role.is_err(),
                () = self.lead() => true,
            };
            self.report.update(Report::forget_dirty);
            if has_ended {
                return;
            }
        }
    }

    /// Starts with empty state, because another leader may have written in the meantime.
    async fn lead(&self) {
        let expected = self.report.read(|report| report.proxies().known_agents());
        wait_for_reconnects(expected, || self.report.read(|report| report.proxies().acknowledging_agents())).await;

        let rate = u64::from(self.rate.get());
        let objects = Limits { all: Rate::per_second(rate), each: EACH, longest_retry_us: 60 * SECOND };
        tokio::select! {
            never = Driver::new(self, FLEETS).fleets() => match never {},
            never = Driver::new(self, PARENTS).parents() => match never {},
            never = Driver::new(self, objects).routes(rate) => match never {},
            never = Driver::new(self, objects).events() => match never {},
        }
    }
}

/// Waits until the number of `agents` stops growing, within [`RECONNECT_GRACE`].
async fn wait_for_reconnects(expected: usize, agents: impl Fn() -> usize) {
    let (shortest, longest) = RECONNECT_GRACE;
    let began = Instant::now();
    sleep(shortest.saturating_sub(RECONNECT_INTERVAL)).await;

    while began.elapsed() < longest {
        let before = agents();
        let interval = reconnect_interval(expected.saturating_sub(before));
        sleep(interval.min(longest.saturating_sub(began.elapsed()))).await;
        if agents() <= before {
            return;
        }
    }
}

fn reconnect_interval(absent_agents: usize) -> Duration {
    RECONNECT_INTERVAL + RECONNECT_INTERVAL_PER_AGENT * u32::try_from(absent_agents).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests;
