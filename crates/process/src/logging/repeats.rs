//! Limits identical events with `repeats = true` to one per minute, ignoring integer fields.

use std::collections::HashMap;
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::callsite::Identifier;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

/// The field that enables rate limiting.
const MARK: &str = "repeats";
const INTERVAL: Duration = Duration::from_secs(60);
/// The maximum distinct events per call site and interval. A flood does not affect other call sites.
const MAX_CAUSES: usize = 100;

/// The recent events of each call site.
#[derive(Default)]
pub(crate) struct Repeats(Mutex<HashMap<Identifier, Recent>>);

impl<S: Subscriber> Layer<S> for Repeats {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        if event.metadata().fields().field(MARK).is_none() {
            return true;
        }
        let mut cause = Cause::default();
        event.record(&mut cause);
        let mut callsites = self.0.lock();
        !cause.repeats
            || callsites.entry(event.metadata().callsite()).or_default().admit(cause.text.finish(), Instant::now())
    }
}

/// Event hashes and the times they were logged.
#[derive(Default)]
struct Recent(Vec<(u64, Instant)>);

impl Recent {
    fn admit(&mut self, cause: u64, now: Instant) -> bool {
        self.0.retain(|(_, at)| now.duration_since(*at) < INTERVAL);
        let is_new = self.0.len() < MAX_CAUSES && self.0.iter().all(|(recent, _)| *recent != cause);
        if is_new {
            self.0.push((cause, now));
        }
        is_new
    }
}

/// Hashes an event's fields, except integers: delays and counters differ between retries.
#[derive(Default)]
struct Cause {
    repeats: bool,
    text: DefaultHasher,
}

impl Visit for Cause {
    fn record_debug(&mut self, _: &Field, value: &dyn fmt::Debug) {
        format!("{value:?}").hash(&mut self.text);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.repeats |= value && field.name() == MARK;
        value.hash(&mut self.text);
    }

    fn record_u64(&mut self, _: &Field, _: u64) {}

    fn record_i64(&mut self, _: &Field, _: i64) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_event_is_logged_once_a_minute() {
        let (mut recent, start) = (Recent::default(), Instant::now());
        let seconds: Vec<u64> = (0..150).filter(|s| recent.admit(7, start + Duration::from_secs(*s))).collect();
        assert_eq!(seconds, [0, 60, 120]);
    }

    #[test]
    fn distinct_events_are_bounded() {
        let (mut recent, now) = (Recent::default(), Instant::now());
        assert_eq!((0..1000).filter(|cause| recent.admit(*cause, now)).count(), MAX_CAUSES);
    }
}
