//! Defines the metrics of the budget.

use std::sync::Arc;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use strum::VariantArray;

use super::limits::{Cost, Resource};

type Label = [(&'static str, &'static str); 1];

/// The reason that the proxy refused work to protect itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub enum Overload {
    /// A connection without a request was closed.
    Idle,
    /// A request, stream or connection was evicted for lack of memory.
    Memory,
    /// A request, stream or connection was evicted for lack of file descriptors.
    Descriptors,
    /// An HTTP/2 or HTTP/3 connection was closed for too many control frames or cancelled requests.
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

impl Overload {
    const ALL: [Overload; Self::VARIANTS.len()] = *Self::VARIANTS.as_array().unwrap();

    /// Returns the metric label value.
    fn as_str(self) -> &'static str {
        match self {
            Overload::Idle => "idle",
            Overload::Memory => "memory",
            Overload::Descriptors => "descriptors",
            Overload::Http2Flood => "http2_flood",
            Overload::Compression => "compression",
            Overload::RequestBuffer => "request_buffer",
            Overload::Cpu => "cpu",
            Overload::NearlyFull => "nearly_full",
        }
    }
}

/// The usage, limits and refusals of a budget. The default is not exported.
#[derive(Debug, Default)]
pub struct BudgetMetrics {
    used: [Gauge; Resource::ALL.len()],
    limits: [Gauge; Resource::ALL.len()],
    refusals: [Counter; Overload::ALL.len()],
}

impl BudgetMetrics {
    pub(crate) fn register(registry: &mut Registry) -> Arc<BudgetMetrics> {
        let reasons = Overload::ALL.map(Overload::as_str);
        let refusals = Family::<Label, Counter>::default();
        let help = format!("Work refused because of overload, by reason: `{}`", reasons.join("`, `"));
        registry.register("overload_refusals", help, refusals.clone());
        let mut by_resource = |name, help| {
            let family = Family::<Label, Gauge>::default();
            registry.register(name, help, family.clone());
            Resource::ALL.map(|resource| family.get_or_create_owned(&[("resource", resource.as_str())]))
        };
        Arc::new(BudgetMetrics {
            used: by_resource("budget_used", "Estimated use by traffic, by resource: `memory_bytes` or `descriptors`"),
            limits: by_resource(
                "budget_limit",
                "The value of `scalwsd_budget_used` above which work is ended. Refusals begin at 15/16 of it",
            ),
            refusals: reasons.map(|reason| refusals.get_or_create_owned(&[("reason", reason)])),
        })
    }

    pub(super) fn set_limits(&self, limits: Cost) {
        for resource in Resource::ALL {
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
