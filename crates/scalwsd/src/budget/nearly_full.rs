//! Slows and refuses new work when the budget is nearly full, so that established work need not be evicted for it.
//!
//! Short requests are never refused here. They use the rest of the budget, so that a site stays reachable while an
//! attacker whom the proxy cannot tell from its users holds long-lived connections to it.

use std::time::Duration;

use super::eviction::Totals;
use super::fair_queues::{FairQueues, Permits};
use super::limits::{Cost, Limits, Resource};
use super::{BATCH_DIVISOR, Budget, Charge, Overload};
use crate::clock;

/// The budget is nearly full when work other than idle connections leaves less than this part of it.
const HEADROOM_DIVISOR: u64 = 16;
/// Users that differ by less than this part of the budget count as equal, such as a browser with three tabs and one.
const MARGIN_DIVISOR: u64 = 512;
/// How long [`Totals`] are reused, since they take a pass over all charges.
const TOTALS_TTL_NS: u64 = 1_000_000_000;
/// The longest wait for a handshake. It then begins anyway, so that stalled handshakes can delay others but not fail
/// them.
const HANDSHAKE_WAIT: Duration = Duration::from_secs(1);

/// Returns the queue of handshakes. Together they take half of the headroom, and those of one client a quarter of that.
fn handshake_queue(limits: &Limits) -> FairQueues {
    let total = limits.total.bytes / BATCH_DIVISOR / Cost::HANDSHAKE_BYTES.start();
    let total = (total as usize).max(4);
    FairQueues::new([total / 4, total / 4, total])
}

impl Budget {
    /// Returns whether `resource` is nearly full and `applies` returns `true` for its totals.
    fn is_nearly_full(&self, resource: Resource, applies: impl FnOnce(&Totals) -> bool) -> bool {
        let limit = self.limits.total.of(resource);
        let threshold = limit - limit / HEADROOM_DIVISOR;
        if self.metrics.used(resource) <= threshold {
            return false;
        }

        let now_ns = clock::coarse_ns();
        let cached = &mut self.totals.lock()[resource as usize];
        cached.take_if(|totals| now_ns.saturating_sub(totals.taken_ns) > TOTALS_TTL_NS);
        let totals = cached.get_or_insert_with(|| {
            let usages: Vec<_> = self.holders().iter().map(|holder| holder.usage(resource)).collect();
            Totals::new(&usages, now_ns)
        });
        self.remaining(resource).saturating_sub(totals.expendable) > threshold && applies(totals)
    }
}

impl Charge {
    /// Returns whether this request may become long-lived, and counts a refusal otherwise.
    ///
    /// While the budget is nearly full, it may do so only at the expense of a heavier client, namespace or backend.
    pub(crate) fn admits_long_lived(&self) -> bool {
        let budget = &self.holder.budget;
        let is_refused = [Resource::Memory, Resource::Descriptors].into_iter().any(|resource| {
            let margin = budget.limits.total.of(resource) / MARGIN_DIVISOR;
            budget.is_nearly_full(resource, |totals| !totals.has_heavier_user(&self.holder.usage(resource), margin))
        });
        if is_refused {
            budget.count(Overload::NearlyFull);
        }
        !is_refused
    }

    /// Waits for the turn of a TLS handshake, if memory is nearly full. The turn lasts until the result is dropped.
    pub(crate) async fn handshake_turn(&self) -> Option<Permits<'_>> {
        let budget = &self.holder.budget;
        if !budget.is_nearly_full(Resource::Memory, |_| true) {
            return None;
        }

        let queue = budget.handshakes.get_or_init(|| handshake_queue(&budget.limits));
        let turn = tokio::time::timeout(HANDSHAKE_WAIT, queue.acquire(self.holder.client(), 0, 1)).await;
        // The wait was not the client's, so it must not make the connection look silent.
        self.set_idle();
        turn.ok()
    }
}
