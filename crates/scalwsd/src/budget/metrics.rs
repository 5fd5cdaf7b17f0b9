//! Defines the metrics of the budget.

use std::sync::Arc;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::limits::{Cost, Resource};

type Label = [(&'static str, &'static str); 1];

/// The reason that the proxy refused work to protect itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overload {
    /// A connection without a request was closed.
    Idle,
    /// A request, stream or connection was evicted for lack of memory.
    Memory,
    /// A request, stream or connection was evicted for lack of file descriptors.
    Descriptors,
    /// An HTTP/2 connection was closed for sending too many control frames.
    Http2Flood,
    /// A response was sent uncompressed.
    Compression,
    /// A request got 503, because its body could not be buffered.
    RequestBuffer,
    /// A connection waited long for its turn on a thread.
    Cpu,
    /// A tunnel, stream or long transfer was refused, because the budget was nearly full.
    NearlyFull,
}

/// The labels of [`Overload`], in variant order.
const REASONS: [&str; 8] =
    ["idle", "memory", "descriptors", "http2_flood", "compression", "request_buffer", "cpu", "nearly_full"];

/// The usage, limits and refusals of a budget. The default is not exported.
#[derive(Debug, Default)]
pub struct BudgetMetrics {
    used: [Gauge; 2],
    limits: [Gauge; 2],
    refusals: [Counter; REASONS.len()],
}

impl BudgetMetrics {
    pub(crate) fn register(registry: &mut Registry) -> Arc<BudgetMetrics> {
        let refusals = Family::<Label, Counter>::default();
        let help = format!("Work refused because of overload, by reason: `{}`", REASONS.join("`, `"));
        registry.register("overload_refusals", help, refusals.clone());
        let mut by_resource = |name, help| {
            let family = Family::<Label, Gauge>::default();
            registry.register(name, help, family.clone());
            ["memory_bytes", "descriptors"].map(|resource| family.get_or_create_owned(&[("resource", resource)]))
        };
        Arc::new(BudgetMetrics {
            used: by_resource("budget_used", "Estimated use by traffic, by resource: `memory_bytes` or `descriptors`"),
            limits: by_resource(
                "budget_limit",
                "The value of `scalwsd_budget_used` above which work is ended. Refusals begin at 15/16 of it",
            ),
            refusals: REASONS.map(|reason| refusals.get_or_create_owned(&[("reason", reason)])),
        })
    }

    pub(super) fn set_limits(&self, limits: Cost) {
        for resource in [Resource::Memory, Resource::Descriptors] {
            self.limits[resource as usize].set(limits.of(resource).cast_signed());
        }
    }

    pub(super) fn count(&self, reason: Overload) {
        self.refusals[reason as usize].inc();
    }

    pub(super) fn used(&self, resource: Resource) -> u64 {
        self.used[resource as usize].get().cast_unsigned()
    }

    /// Returns the new total.
    pub(super) fn add(&self, resource: Resource, amount: u64) -> u64 {
        self.used[resource as usize].inc_by(amount.cast_signed()).cast_unsigned() + amount
    }

    pub(super) fn subtract(&self, resource: Resource, amount: u64) {
        if amount > 0 {
            self.used[resource as usize].dec_by(amount.cast_signed());
        }
    }
}
