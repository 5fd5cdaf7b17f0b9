//! Feeds a fleet's publications and session events into its two lanes and records the resulting metrics.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use push::agent_session::Timings;
use push::server_session::Event;
use push::server_session::measure::{Measurement, Position, Push};

use super::lane::{LaneTimeline, Missing};
use super::metrics::FleetSeries;
use super::{Clock, Lane, Origin, spans};

/// Both lanes of a fleet. No other lock may be taken while a lane is locked.
#[derive(Debug)]
pub(crate) struct FleetTimeline {
    pub(super) name: String,
    lanes: [Mutex<LaneTimeline>; Lane::ALL.len()],
    member_version: AtomicU64,
    /// The longest lag that the status page has not taken yet, or 0.
    longest_us: AtomicU64,
    series: FleetSeries,
    clock: Clock,
}

impl FleetTimeline {
    pub(super) fn new(name: String, series: FleetSeries, clock: Clock) -> FleetTimeline {
        FleetTimeline {
            name,
            lanes: Default::default(),
            member_version: AtomicU64::new(0),
            longest_us: AtomicU64::new(0),
            series,
            clock,
        }
    }

    /// Returns the member version of the latest timed publication, without taking a lock.
    pub(crate) fn member_version(&self) -> u64 {
        self.member_version.load(Ordering::Relaxed)
    }

    pub(super) fn lane(&self, lane: Lane) -> MutexGuard<'_, LaneTimeline> {
        self.lanes[lane as usize].lock()
    }

    pub(super) fn published(&self, position: Position, origin: &Origin) {
        let lane = Lane::of(position);
        let now = self.clock.now_us();
        self.lane(lane).published(position, origin, now);
        if let Position::Members(version) = position {
            self.member_version.store(version, Ordering::Relaxed);
        }
        self.series.lane(lane).stages(origin.stages(now));
    }

    /// Records that the proxy of a welcomed session was serving before, and the oldest change that it lacks.
    pub(crate) fn already_serves(&self, session: u64, lane: Lane, oldest: Option<Missing>) {
        self.lane(lane).already_serves(session, oldest, self.clock.now_us());
    }

    /// Records one sample of the lag.
    pub(crate) fn record_lag(&self, lane: Lane, lag_us: u64) {
        self.series.lane(lane).lag(lag_us);
        self.longest_us.fetch_max(lag_us, Ordering::Relaxed);
    }

    /// Returns the longest sample of either lane since the previous call.
    pub(crate) fn take_longest_us(&self) -> Option<u64> {
        Some(self.longest_us.swap(0, Ordering::Relaxed)).filter(|lag_us| *lag_us > 0)
    }

    /// Records the start of a push and returns its `traceparent` if it is traced.
    pub(crate) fn pushing(&self, session: u64, push: Push) -> Option<String> {
        let lane = Lane::of(push.towards);
        self.series.lane(lane).pushed(push);
        let trace = self.lane(lane).sent(session, push.towards, self.clock.now_us())?;
        Some(spans::traceparent(trace, lane, session))
    }

    pub(crate) fn remark(&self, session: u64, remark: Measurement) {
        match remark {
            Measurement::ConfigurationResync => _ = self.series.lane(Lane::Configuration).resyncs.inc(),
            Measurement::MembersResync => _ = self.series.lane(Lane::Members).resyncs.inc(),
            Measurement::ConfigurationTook(us) => self.lane(Lane::Configuration).took(session, us),
            Measurement::MembersTook(us) => self.lane(Lane::Members).took(session, us),
        }
    }

    pub(crate) fn event(&self, session: u64, agent: &str, event: &Event) {
        let now = self.clock.now_us();
        let acknowledged = |position, steps| {
            let lane = Lane::of(position);
            let Some(acked) = self.lane(lane).acknowledged(session, position, steps, now) else { return };
            self.record_lag(lane, acked.lag_us);
            self.series.lane(lane).stages(acked.stages);
        };
        let refused = |lane, position, code: &str| {
            self.series.refused(code);
            self.lane(lane).refused(session, position, code, now);
        };
        match event {
            Event::Welcomed => {
                let agent = Arc::from(agent);
                let [new, _] = Lane::ALL.map(|lane| self.lane(lane).connected(session, &agent));
                self.series.connects.inc_by(new.into());
            }
            Event::Applied { version, timings, .. } => acknowledged(Position::Configuration(*version), *timings),
            Event::MembersCurrent { member_version } => {
                acknowledged(Position::Members(*member_version), Timings::default())
            }
            Event::Refused { version, code, .. } => {
                refused(Lane::Configuration, Some(Position::Configuration(*version)), code)
            }
            Event::MembersRefused { code, .. } => refused(Lane::Members, None, code),
            Event::Closed(close) => {
                let [served, _] = Lane::ALL.map(|lane| self.lane(lane).disconnected(session, now));
                if served {
                    self.series.disconnected(close);
                }
            }
            Event::AwaitsPermit => _ = self.series.not_admitted.inc(),
            _ => {}
        }
    }

    /// Counts the agents with an unacknowledged push.
    pub(super) fn awaited(&self) -> usize {
        let mut sessions = BTreeSet::new();
        for lane in Lane::ALL {
            sessions.extend(self.lane(lane).awaited());
        }
        sessions.len()
    }
}
