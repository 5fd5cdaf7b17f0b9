//! Authorizes agent sessions and forwards their events to the report and the timeline.

use std::sync::Arc;
use std::time::Instant;

use pki::AgentIdentity;
use prometheus_client::metrics::counter::Counter;
use push::grpc::server::{Lane, SessionHandler, Welcome};
use push::server_session::measure::{Measurement, Push};
use push::server_session::{Close, Event, OTHER_PROTOCOL, Role};
use push::{Version, limits};
use tokio::sync::watch;
use translate::FleetName;

use crate::auth::Membership;
use crate::fleets::convert;
use crate::leader::epoch::Epochs;
use crate::leader::leadership::Lead;
use crate::pipeline::Publisher;
use crate::report::{AgentNews, Refusal};
use crate::telemetry::metrics::Registry;
use crate::telemetry::timeline::FleetLine;

/// Counts the bytes sent to agents. The series are resolved once, so counting takes no lock.
#[derive(Debug)]
pub struct SentBytes {
    configuration: Counter,
    members: Counter,
    session: Counter,
}

impl SentBytes {
    pub(crate) fn new(registry: &mut Registry) -> SentBytes {
        let help = "Bytes sent to agents, excluding gRPC and TLS framing: `configuration` (including secrets), \
            `members` or `session` (handshakes, heartbeats, resync requests)";
        let sent = registry.series("sent_bytes", ["lane"], help, Counter::default);
        let [configuration, members, session] = ["configuration", "members", "session"].map(|lane| sent.of([lane]));
        SentBytes { configuration, members, session }
    }
}

/// The controller's handler for all push sessions.
#[derive(Debug)]
pub struct Sessions {
    publisher: Publisher,
    lead: Lead,
    membership: Option<Membership>,
    sent: SentBytes,
}

impl Sessions {
    /// Creates the handler. Without `membership`, a valid certificate is sufficient authorization.
    pub fn new(publisher: Publisher, lead: Lead, membership: Option<Membership>, sent: SentBytes) -> Sessions {
        Sessions { publisher, lead, membership, sent }
    }

    /// Returns a fleet's timeline, creating it for the first agent so that unused fleets cost no series.
    fn timeline_of(&self, name: &FleetName) -> Option<Arc<FleetLine>> {
        let Publisher { report, timeline, .. } = &self.publisher;
        // The lock keeps the fleet from being deleted in between.
        report.read(|report| {
            if report.fleets().contains_key(name) && timeline.fleet(name).is_none() {
                timeline.begin_fleet(name);
            }
            timeline.fleet(name)
        })
    }

    /// Before the initial sync the declarations are unknown, but sessions are parked and receive nothing.
    fn is_member(&self, agent: &AgentIdentity) -> bool {
        let holds =
            |membership: &Membership| membership.holds(agent, Instant::now()) || !self.publisher.fleets.is_published();
        self.membership.as_ref().is_none_or(holds)
    }

    /// Raises the epoch above one that an agent has seen, persisting it first. The agent stays parked meanwhile.
    fn raise_epoch(&self, reported: u64) {
        match &self.lead.epochs {
            // The elector writes the Lease and then moves the fleets, or steps down if it cannot.
            Epochs::Lease(highest) => {
                highest.send_if_modified(|highest| {
                    let higher = reported > *highest;
                    *highest = reported.max(*highest);
                    higher
                });
            }
            Epochs::Counter(counter) => {
                let (publisher, counter) = (self.publisher.clone(), counter.clone());
                // Sessions must not wait for the disk.
                tokio::task::spawn_blocking(move || {
                    if publisher.fleets.epoch() > reported {
                        return;
                    }
                    match counter.raise(reported) {
                        Ok(epoch) => {
                            tracing::warn!(reported, epoch, "an agent has seen a later epoch; raised ours");
                            publisher.raise_epoch(epoch);
                        }
                        Err(error) => {
                            tracing::error!(%error, repeats = true, "the epoch cannot be raised; agents with a later one are not served")
                        }
                    }
                });
            }
        }
    }
}

/// Identifies a session's agent in the report and the timeline.
#[derive(Debug)]
pub struct Place {
    fleet: FleetName,
    agent: String,
    /// `None` while the fleet is unknown before the initial sync.
    line: Option<Arc<FleetLine>>,
}

impl SessionHandler for Sessions {
    type Context = Place;

    fn admit(&self, agent: &AgentIdentity) -> Option<Welcome<Place>> {
        if !self.is_member(agent) {
            return None;
        }
        let name = convert::fleet_name(&agent.fleet);
        let fleet = self.publisher.fleets.get(&name).or_else(|| self.publisher.fleets.unknown())?;
        let agent = if agent.pod.is_empty() { &agent.uid } else { &agent.pod }.clone();
        Some(Welcome {
            fleet,
            name: agent.clone(),
            context: Place { line: self.timeline_of(&name), fleet: name, agent },
        })
    }

    fn is_authorized(&self, agent: &AgentIdentity) -> bool {
        self.is_member(agent)
    }

    fn role(&self) -> watch::Receiver<Role> {
        self.lead.role.subscribe()
    }

    fn still_leads(&self) -> bool {
        self.lead.term.holds()
    }

    fn event(&self, agent: &AgentIdentity, place: &Place, session: u64, event: Event) {
        let Place { fleet, agent: name, line } = place;
        if let Some(line) = line {
            line.event(session, name, &event);
        }
        let tell = |news: AgentNews| self.publisher.report.news(fleet, name, news);
        match event {
            Event::Hello(facts) => {
                tell(AgentNews::Hello {
                    session,
                    uid: agent.uid.clone(),
                    scalwsd_version: facts.scalwsd_version.clone(),
                });
                tell(AgentNews::Heartbeats { every_ms: self.heartbeat_ms() });
            }
            Event::HeartbeatReply { proxy_down } => tell(AgentNews::Heard { proxy_down }),
            Event::MembersStillRefused(sets) => tell(AgentNews::MembersStillRefused(sets)),
            Event::EpochReported(epoch) => self.raise_epoch(epoch),
            Event::EpochRejected(epoch) => {
                tracing::error!(agent = name, fleet = %fleet, epoch, repeats = true, "an agent reports an epoch that is not to be believed");
            }
            Event::Welcomed => tell(AgentNews::Welcomed { session }),
            Event::Quarantined { leaves, .. } => {
                self.publisher.quarantine(fleet, name, &leaves);
            }
            Event::Applied { version, root, not_live, .. } => {
                tell(AgentNews::Applied { version, root, not_live });
            }
            Event::Refused { version, code, message, transient, .. } => {
                tell(AgentNews::Refused(Refusal { version, code, message, transient }));
            }
            Event::Overdue { version } => overdue(fleet, name, version),
            Event::MembersCurrent { member_version } => tell(AgentNews::Members { member_version }),
            Event::MembersRefused { set, message, .. } => tell(AgentNews::MembersRefused { set, message }),
            Event::Closed(close) => {
                if close == Close::GoAway(OTHER_PROTOCOL) {
                    tell(AgentNews::Outdated);
                }
                tell(AgentNews::Gone { session, why: reason(&close), silent: close == Close::Silent });
            }
        }
    }

    fn heartbeat_ms(&self) -> u64 {
        let (shortest, longest) = limits::HEARTBEAT_RANGE_MS;
        self.lead.heartbeat_ms.unwrap_or(limits::HEARTBEAT_MS).clamp(shortest, longest)
    }

    fn push_started(&self, place: &Place, session: u64, push: Push) -> Option<String> {
        place.line.as_ref()?.pushing(session, push)
    }

    fn measure(&self, place: &Place, session: u64, remark: Measurement) {
        if let Some(line) = &place.line {
            line.remark(session, remark);
        }
    }

    fn sent(&self, lane: Lane, bytes: usize) {
        let counter = match lane {
            Lane::Configuration => &self.sent.configuration,
            Lane::Members => &self.sent.members,
            Lane::Session => &self.sent.session,
        };
        counter.inc_by(bytes as u64);
    }
}

fn overdue(fleet: &FleetName, name: &str, version: Version) {
    tracing::warn!(agent = name, fleet = %fleet, %version, repeats = true, "no verdict came in time; starting a resync");
}

fn reason(close: &Close) -> String {
    match close {
        Close::GoAway(word) => format!("told it {word}"),
        Close::Revoked => "its pod is gone, or its fleet is not declared or served by a class any more".to_owned(),
        Close::NoHello => "no Hello came in time".to_owned(),
        Close::Silent => "it did not answer three heartbeats".to_owned(),
        Close::Protocol(what) => format!("it broke the protocol: {what}"),
        other => format!("{other:?}").to_lowercase(),
    }
}
