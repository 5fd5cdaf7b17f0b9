//! Writes statuses and Events to the API server, rate-limited and only on the leader.
//!
//! `plan` computes the missing write, `queue` schedules it and `driver` sends it. See docs/reference/events.md.

mod api;
mod driver;
mod event;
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

use driver::Driver;
pub(crate) use metrics::StatusMetrics;
use queue::{Limits, Rate, SECOND};

use crate::fleets::Fleets;
use crate::leader::election::Term;
use crate::report::SharedReport;
use crate::source::api_server::Connections;

/// How long a new leader waits for agents to reconnect. Until then the previous leader's status is more accurate.
const RECONNECT_GRACE: Duration = Duration::from_secs(3);
/// ProxyFleets have their own queue, so that reporting a stuck proxy does not wait behind thousands of Ingresses.
const FLEETS: Limits = Limits {
    all: Rate { burst: 20, every_us: SECOND / 20 },
    each: Rate { burst: 1, every_us: SECOND },
    longest_retry_us: 10 * SECOND,
};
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
    /// Writes per second, excluding ProxyFleet status.
    pub(crate) rate: NonZeroU16,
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
            self.report.update(|report| report.track_dirty(false));
            if has_ended {
                return;
            }
        }
    }

    /// Starts with empty state, because another leader may have written in the meantime.
    async fn lead(&self) {
        tokio::time::sleep(RECONNECT_GRACE).await;
        let rate = u64::from(self.rate.get());
        let all = Rate { burst: rate, every_us: SECOND.div_ceil(rate) };
        let objects = Limits { all, each: EACH, longest_retry_us: 60 * SECOND };
        tokio::select! {
            never = Driver::new(self, FLEETS).fleets() => match never {},
            never = Driver::new(self, objects).objects() => match never {},
        }
    }
}

#[cfg(test)]
mod tests;
