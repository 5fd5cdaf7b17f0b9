//! Lets an event with `repeats = true` pass once a minute for as long as it says the same, numbers aside.

use std::collections::HashMap;
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::callsite::Identifier;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

/// The field by which an event asks for this.
const MARK: &str = "repeats";
/// For how long the same is not said again.
const INTERVAL: Duration = Duration::from_secs(60);
/// How many different things one place in the code may say in that time. A flood at one place silences no other.
const MAX_CAUSES: usize = 100;

/// What each place in the code said lately.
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

/// Digests of causes, and when each was said.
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

/// The fields of an event without its numbers: pauses and counts differ from try to try.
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
    fn what_lasts_is_said_again_each_minute() {
        let (mut recent, start) = (Recent::default(), Instant::now());
        let seconds: Vec<u64> = (0..150).filter(|s| recent.admit(7, start + Duration::from_secs(*s))).collect();
        assert_eq!(seconds, [0, 60, 120]);
    }

    #[test]
    fn ever_new_causes_are_bounded() {
        let (mut recent, now) = (Recent::default(), Instant::now());
        assert_eq!((0..1000).filter(|cause| recent.admit(*cause, now)).count(), MAX_CAUSES);
    }
}
