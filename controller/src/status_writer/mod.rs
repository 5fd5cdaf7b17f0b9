//! Statuses and Events at the API server: written by whoever leads, only what is missing, at a pace of their own.
//!
//! `plan` says what an object lacks, `queue` whose turn it is, and `driver` sends it. The rules are in docs/reference/events.md.

mod api;
mod driver;
mod event;
pub(crate) mod file;
mod metrics;
mod patch;
mod plan;
mod queue;

use std::num::NonZeroU16;
use std::sync::Arc;
use std::time::Duration;

use push::server_session::Role;
use tokio::sync::watch;

use driver::Driver;
pub(crate) use metrics::StatusMetrics;
use queue::{Pace, Rate, SECOND};

use crate::hub::Hub;
use crate::leader::election::Term;
use crate::source::api_server::Connections;

/// How long agents have to come to a new leader before it writes: until then the one before it said it better.
const ARRIVAL: Duration = Duration::from_secs(3);
/// ProxyFleets have a queue of their own: that a proxy is stuck must not wait behind thousands of Ingresses.
const FLEETS: Pace = Pace {
    all: Rate { burst: 20, every_us: SECOND / 20 },
    each: Rate { burst: 1, every_us: SECOND },
    longest_retry_us: 10 * SECOND,
};
/// For the status of any other object, and again for its Events.
const EACH: Rate = Rate { burst: 5, every_us: 10 * SECOND };

/// Who writes.
pub(crate) struct Writer {
    pub(crate) hub: Arc<Hub>,
    pub(crate) term: Arc<Term>,
    pub(crate) connections: Connections,
    /// This replica, as Events name it.
    pub(crate) instance: Arc<str>,
    /// The namespaces that are read; none means all.
    pub(crate) namespaces: Vec<String>,
    /// Writes a second, those of the status of ProxyFleets aside.
    pub(crate) rate: NonZeroU16,
}

impl Writer {
    /// Writes while we lead, until nobody tells the role any more.
    pub(crate) async fn run(self, mut role: watch::Receiver<Role>) {
        while role.wait_for(|role| *role == Role::Leading).await.is_ok() {
            let has_ended = tokio::select! {
                // Requests that are under way end with the lead.
                biased;
                role = role.wait_for(|role| *role != Role::Leading) => role.is_err(),
                () = self.lead() => true,
            };
            self.hub.tell(|report| report.note_touched(false));
            if has_ended {
                return;
            }
        }
    }

    /// Begins with nothing: another one may have written meanwhile.
    async fn lead(&self) {
        tokio::time::sleep(ARRIVAL).await;
        let rate = u64::from(self.rate.get());
        let all = Rate { burst: rate, every_us: SECOND.div_ceil(rate) };
        let objects = Pace { all, each: EACH, longest_retry_us: 60 * SECOND };
        tokio::select! {
            never = Driver::new(self, FLEETS).fleets() => match never {},
            never = Driver::new(self, objects).objects() => match never {},
        }
    }
}

#[cfg(test)]
mod tests;
