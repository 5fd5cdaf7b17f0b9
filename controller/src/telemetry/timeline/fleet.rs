//! Feeds a fleet's publications and session events into its two lanes and records the resulting metrics.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use push::agent_session::Timings;
use push::server_session::measure::{Measurement, Position, Push};
use push::server_session::{BUSY, Close, Event};

use super::line::Line;
use super::metrics::FleetSeries;
use super::{Clock, Lane, Origin, spans};

/// Both lanes of a fleet. No other lock may be taken while a lane is locked.
#[derive(Debug)]
pub(crate) struct FleetLine {
    pub(super) name: String,
    lines: [Mutex<Line>; 2],
    series: FleetSeries,
    clock: Clock,
}

impl FleetLine {
    pub(super) fn new(name: String, series: FleetSeries, clock: Clock) -> FleetLine {
        FleetLine { name, lines: Default::default(), series, clock }
    }

    pub(super) fn line(&self, lane: Lane) -> MutexGuard<'_, Line> {
        self.lines[lane as usize].lock()
    }

    pub(super) fn published(&self, position: Position, origin: &Origin) {
        let (lane, now) = (Lane::of(position), self.clock.now_us());
        self.line(lane).published(position, origin, now);
        self.series.lane(lane).stages(origin.stages(now));
    }

    /// Records the start of a push and returns its `traceparent` if it is traced.
    pub(crate) fn pushing(&self, session: u64, push: Push) -> Option<String> {
        let lane = Lane::of(push.towards);
        self.series.lane(lane).pushed(push);
        let trace = self.line(lane).sent(session, push.towards, self.clock.now_us())?;
        Some(spans::traceparent(trace, lane, session))
    }

    pub(crate) fn remark(&self, session: u64, remark: Measurement) {
        match remark {
            Measurement::ConfigurationResync => _ = self.series.lane(Lane::Configuration).resyncs.inc(),
            Measurement::MembersResync => _ = self.series.lane(Lane::Members).resyncs.inc(),
            Measurement::ConfigurationTook(us) => self.line(Lane::Configuration).took(session, us),
            Measurement::MembersTook(us) => self.line(Lane::Members).took(session, us),
        }
    }

    pub(crate) fn event(&self, session: u64, agent: &str, event: &Event) {
        let now = self.clock.now_us();
        let acknowledged = |position, steps| {
            let lane = Lane::of(position);
            let Some(landed) = self.line(lane).acknowledged(session, position, steps, now) else { return };
            self.series.lane(lane).lag(landed.lag_us);
            self.series.lane(lane).stages(landed.stages);
        };
        let refused = |lane, position, code: &str| {
            self.series.refused(code);
            self.line(lane).refused(session, position, code, now);
        };
        match event {
            Event::Welcomed => {
                let agent = Arc::from(agent);
                let [new, _] = Lane::ALL.map(|lane| self.line(lane).came(session, &agent, now));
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
                let [served, _] = Lane::ALL.map(|lane| self.line(lane).left(session, now));
                if served {
                    self.series.disconnected(close);
                }
                if *close == Close::GoAway(BUSY) {
                    self.series.not_admitted.inc();
                }
            }
            _ => {}
        }
    }

    /// Counts the agents with an unacknowledged push.
    pub(super) fn awaited(&self) -> usize {
        let mut sessions = BTreeSet::new();
        Lane::ALL.into_iter().for_each(|lane| sessions.extend(self.line(lane).awaited()));
        sessions.len()
    }
}
