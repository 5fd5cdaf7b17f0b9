//! Counts the connection attempts of this process's agents, from their debug log.

use std::collections::BTreeMap;
use std::fmt::Debug;

use parking_lot::Mutex;
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

static COUNTS: Mutex<BTreeMap<String, usize>> = Mutex::new(BTreeMap::new());

/// Returns the attempts by `IP:PORT` since the last call.
pub(super) fn take() -> BTreeMap<String, usize> {
    std::mem::take(&mut COUNTS.lock())
}

/// The subscriber that [`take`] needs.
pub(super) struct AttemptCounter;

impl Subscriber for AttemptCounter {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == "agent::connection::attempts"
    }

    fn event(&self, event: &Event<'_>) {
        event.record(&mut |field: &Field, value: &dyn Debug| {
            if field.name() == "controller" {
                *COUNTS.lock().entry(format!("{value:?}")).or_default() += 1;
            }
        });
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}
