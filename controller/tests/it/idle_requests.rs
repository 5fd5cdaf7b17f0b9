//! Counts the API requests of three idle controllers in simulated time.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use controller::ca::{Lifetimes, poll_interval};
use controller::source::cluster::{Event, KINDS, Kind, KindWatch, Moment, Request, Timing, Version, WatchSettings};
use testkit::Rng;

use crate::election::lease_requests;

const MINUTES: u64 = 60;
/// The requests per minute that have no state machine: the leader checks the CA bundle and the webhook every 5 s, the
/// replicas read `--claims-configmap` and reopen their watch of the Lease, and the leader confirms the fleet's status.
const OTHERS: u64 = 12 + 12 + 8 + 1 + 1;

/// Returns the watches and verifications of a kind that never changes.
fn watch_requests(kind: &'static Kind, timing: Timing, rng: &mut Rng) -> u64 {
    let mut moment = |now_ms| Moment { now_ms, jitter: u16::try_from(rng.below(1 << 16)).unwrap() };
    let mut watch: KindWatch = KindWatch::new(kind, timing, moment(0));
    watch.events(moment(0), vec![Event::Bookmark { version: Version::Number(1), initial_end: true }]);

    let mut now_ms = 0;
    let mut requests = 0;
    while now_ms < MINUTES * 60_000 {
        let Some((_, Request::Watch { seconds, .. })) = watch.request() else { panic!("{watch:?}") };
        now_ms += u64::from(*seconds) * 1_000;
        watch.ended(moment(now_ms));
        watch.tick(moment(now_ms));
        requests += 1;

        if watch.verification_request().is_some() {
            watch.verification_page(moment(now_ms), Vec::new(), Version::Number(1), None);
            requests += 1;
        }
    }
    requests
}

#[test]
fn three_idle_controllers_send_at_most_243_requests_a_minute() {
    let settings = WatchSettings::default();
    let lifetimes = Lifetimes { ca: Duration::from_hours(8_760), certificate: Duration::from_hours(24) };
    let pods = Timing { watch_s: Timing::SHORT_WATCH_S, ..Timing::default() };
    let rng = &mut Rng::new(0);

    let mut requests = lease_requests(MINUTES) + OTHERS * MINUTES;
    for is_following in [false, true, true] {
        for kind in &KINDS {
            requests += watch_requests(kind, settings.timing_of(kind, is_following), rng);
        }
        requests += watch_requests(&KINDS[0], pods, rng);
        requests += MINUTES * 60 / poll_interval(!is_following, lifetimes).as_secs();
    }
    assert!(requests <= 243 * MINUTES, "{} requests a minute", requests / MINUTES);
}
