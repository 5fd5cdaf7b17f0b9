//! Authorizes agent sessions and forwards their events to the report and the timeline.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use parking_lot::Mutex;
use pki::AgentIdentity;
use prometheus_client::metrics::counter::Counter;
use push::grpc::server::{Lane, SessionHandler, Welcome};
use push::server_session::measure::{Measurement, Push};
use push::server_session::{Close, Event, OTHER_PROTOCOL, Role};
use push::{Version, ViewReport, limits};
use tokio::sync::watch;
use translate::FleetName;

use crate::auth::{Membership, Progress};
use crate::fleets::convert;
use crate::leader::epoch::{Epochs, RaiseBackoff};
use crate::leader::leadership::Leadership;
use crate::pipeline::Publisher;
use crate::report::{AgentEvent, Rejection};
use crate::telemetry::metrics::Registry;
use crate::telemetry::timeline::FleetTimeline;
use crate::traffic::{Delivery, Traffic};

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

/// A leader of many agents sends heartbeats less often. An agent leaves after it has missed three, and its return costs
/// far more than they do, so a leader that needs that long for a round over all agents would never recover.
const HEARTBEAT_MS_PER_AGENT: u64 = 5;

/// The controller's handler for all push sessions.
#[derive(Debug)]
pub struct Sessions {
    publisher: Publisher,
    lead: Leadership,
    membership: Option<Membership>,
    sent: SentBytes,
    traffic: Arc<Traffic>,
    tenant_raises: Mutex<RaiseBackoff>,
}

impl Sessions {
    /// Creates the handler. Without `membership`, a valid certificate is sufficient authorization.
    pub fn new(publisher: Publisher, lead: Leadership, membership: Option<Membership>, sent: SentBytes) -> Sessions {
        Sessions { publisher, lead, membership, sent, traffic: Arc::default(), tenant_raises: Mutex::default() }
    }

    /// Returns the collector that gets the agents' reports of traffic views.
    pub(crate) fn traffic(&self) -> Arc<Traffic> {
        Arc::clone(&self.traffic)
    }

    /// Returns a fleet's timeline, creating it for the first agent so that unused fleets cost no series.
    fn timeline_of(&self, name: &FleetName) -> Option<Arc<FleetTimeline>> {
        let Publisher { report, timeline, .. } = &self.publisher;
        // The lock keeps the fleet from being deleted in between.
        report.update(|report| {
            if report.proxies().fleets().contains_key(name) && timeline.fleet(name).is_none() {
                timeline.add_fleet(name);
            }
            let fleet = timeline.fleet(name)?;
            report.set_timeline(name, Arc::clone(&fleet));
            Some(fleet)
        })
    }

    /// Before the initial sync the declarations are unknown, but sessions are parked and receive nothing.
    fn is_member(&self, agent: &AgentIdentity) -> bool {
        let Some(membership) = &self.membership else { return true };
        membership.is_member(agent, || self.progress(agent), Instant::now()) || !self.publisher.fleets.is_published()
    }

    fn progress(&self, agent: &AgentIdentity) -> Progress {
        if *self.lead.role.borrow() != Role::Leading {
            return Progress::Parked;
        }

        let name = convert::fleet_name(&agent.fleet);
        let Publisher { fleets, report, .. } = &self.publisher;
        // Not the root: an old ACK has the same one if the class was restored and deleted again.
        let latest = fleets.get(&name).map(|fleet| fleet.with(|fleet| fleet.version()));
        let applied = report.read(|report| report.proxies().fleets().get(&name)?.agents.get(&agent.pod)?.applied);
        if applied == latest { Progress::Acknowledged } else { Progress::Pending }
    }

    /// Handles an epoch that an agent has seen. The agents of tenants can raise the epoch only with a backoff.
    fn epoch_reported(&self, agent: &AgentIdentity, reported: u64) {
        if !self.is_tenant(agent) {
            return self.raise_epoch(reported);
        }

        let allowed = self.tenant_raises.lock().report(reported, Instant::now());
        if let Some(epoch) = allowed {
            self.raise_epoch(epoch);
        }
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
                let publisher = self.publisher.clone();
                let counter = counter.clone();
                // Sessions must not wait for the disk.
                tokio::task::spawn_blocking(move || {
                    if publisher.fleets.epoch() > reported {
                        return;
                    }

                    match counter.raise(reported) {
                        Ok(epoch) => {
                            tracing::warn!(reported, epoch, "raised the epoch above one reported by an agent");
                            publisher.raise_epoch(epoch);
                        }
                        Err(error) => {
                            tracing::error!(
                                %error,
                                repeats = true,
                                "failed to raise the epoch; agents with a higher one get no updates"
                            )
                        }
                    }
                });
            }
        }
    }
}

/// Identifies a session's agent in the report and the timeline.
#[derive(Debug)]
pub struct SessionContext {
    fleet: FleetName,
    agent: String,
    /// `None` while the fleet is unknown before the initial sync.
    timeline: Option<Arc<FleetTimeline>>,
    member_acks: Mutex<MemberAckThrottle>,
}

/// The minimum interval between recorded member ACKs of an agent that is still behind, in microseconds.
const MEMBER_ACK_INTERVAL_US: u64 = 250_000;

/// Keeps most member ACKs away from the report under sustained churn, because each takes the report's lock and wakes
/// its subscribers. The ACK of the latest version is always recorded at once.
#[derive(Debug, Default)]
struct MemberAckThrottle {
    next_us: u64,
    /// The acknowledged version that is not recorded yet. A later ACK replaces it, and a heartbeat reply records it.
    deferred: Option<u64>,
}

impl MemberAckThrottle {
    /// Returns the version to record, if any.
    fn acknowledged(&mut self, version: u64, latest: u64, now_us: u64) -> Option<u64> {
        if version < latest && now_us < self.next_us {
            self.deferred = Some(version);
            return None;
        }

        *self = MemberAckThrottle { next_us: now_us + MEMBER_ACK_INTERVAL_US, deferred: None };
        Some(version)
    }
}

impl SessionHandler for Sessions {
    type Context = SessionContext;

    fn admit(&self, agent: &AgentIdentity) -> Option<Welcome<SessionContext>> {
        if !self.is_member(agent) {
            return None;
        }

        let fleet_name = convert::fleet_name(&agent.fleet);
        let fleet = self.publisher.fleets.get(&fleet_name).or_else(|| self.publisher.fleets.unknown())?;

        let name = if agent.pod.is_empty() { agent.uid.clone() } else { agent.pod.clone() };
        let timeline = self.timeline_of(&fleet_name);
        let context =
            SessionContext { fleet: fleet_name, agent: name.clone(), timeline, member_acks: Mutex::default() };
        Some(Welcome { fleet, name, context })
    }

    fn is_authorized(&self, agent: &AgentIdentity) -> bool {
        self.is_member(agent)
    }

    fn is_tenant(&self, agent: &AgentIdentity) -> bool {
        convert::fleet_name(&agent.fleet).gateway().is_some()
    }

    fn expected_agents(&self) -> usize {
        self.publisher.report.read(|report| report.proxies().known_agents())
    }

    fn role(&self) -> watch::Receiver<Role> {
        self.lead.role.subscribe()
    }

    fn still_leads(&self) -> bool {
        self.lead.term.holds()
    }

    fn is_api_server_unavailable(&self) -> bool {
        self.lead.api_server_unavailable.load(Ordering::Relaxed)
    }

    fn event(&self, agent: &AgentIdentity, context: &SessionContext, session: u64, event: Event) {
        let SessionContext { fleet, agent: name, timeline, member_acks } = context;
        if let Some(timeline) = timeline {
            timeline.event(session, name, &event);
        }

        let record = |event: AgentEvent| self.publisher.report.record(fleet, name, event);
        match event {
            Event::Hello(facts) => {
                record(AgentEvent::Hello {
                    session,
                    uid: agent.uid.clone(),
                    scalwsd_version: facts.scalwsd_version.clone(),
                });
                record(AgentEvent::Roots(facts.applied.map(|(_, root)| [root, facts.member_root])));
                record(AgentEvent::Served(facts.served));
                if facts.lacks_rate_limit_store {
                    record(AgentEvent::NoRateLimitStore);
                }
                record(AgentEvent::Heartbeats { every_ms: self.heartbeat_ms() });
            }
            Event::HeartbeatReply { proxy_down } => {
                let deferred = member_acks.lock().deferred.take();
                if let Some(member_version) = deferred {
                    record(AgentEvent::Members { member_version });
                }
                record(AgentEvent::HeartbeatReply { proxy_down });
            }
            Event::Traffic { applied, sample } => {
                self.publisher.report.add_traffic_sample(fleet, (agent.uid.clone(), applied, sample));
            }
            Event::MembersStillRefused(sets) => record(AgentEvent::MembersStillRejected(sets)),
            Event::EpochReported(epoch) => self.epoch_reported(agent, epoch),
            Event::EpochRejected(epoch) => log_rejected_epoch(fleet, name, epoch),
            Event::Welcomed => record(AgentEvent::Welcomed { session }),
            // Only a metric counts these.
            Event::AwaitsPermit => {}
            Event::Quarantined { leaves, .. } => {
                self.publisher.quarantine(fleet, name, &leaves);
            }
            Event::Applied { version, root, not_live, .. } => {
                record(AgentEvent::Applied { version, root, not_live });
            }
            Event::Refused { version, code, message, transient, .. } => {
                record(AgentEvent::Rejected(Rejection { version, code, message, transient }));
            }
            Event::Overdue { version } => log_overdue(fleet, name, version),
            Event::MembersCurrent { member_version } => {
                let latest = timeline.as_ref().map_or(0, |timeline| timeline.member_version());
                let due = member_acks.lock().acknowledged(member_version, latest, self.publisher.report.now_us());
                if let Some(member_version) = due {
                    record(AgentEvent::Members { member_version });
                }
            }
            Event::MembersRefused { set, message, .. } => record(AgentEvent::MembersRejected { set, message }),
            Event::Closed(close) => {
                if close == Close::GoAway(OTHER_PROTOCOL) {
                    record(AgentEvent::Outdated);
                }
                record(AgentEvent::Disconnected { session, why: reason(&close), silent: close == Close::Silent });
            }
        }
    }

    fn view_report(&self, agent: &AgentIdentity, context: &SessionContext, report: ViewReport) {
        let fleet = context.fleet.clone();
        self.traffic.receive(Delivery { fleet, uid: agent.uid.clone(), proxy: context.agent.clone(), report });
    }

    fn heartbeat_ms(&self) -> u64 {
        let (shortest, longest) = limits::HEARTBEAT_RANGE_MS;
        let for_failover = self.lead.heartbeat_ms.unwrap_or(limits::HEARTBEAT_MS);
        let for_load = self.expected_agents() as u64 * HEARTBEAT_MS_PER_AGENT;
        for_failover.max(for_load).clamp(shortest, longest)
    }

    fn push_started(&self, context: &SessionContext, session: u64, push: Push) -> Option<String> {
        context.timeline.as_ref()?.pushing(session, push)
    }

    fn measure(&self, context: &SessionContext, session: u64, remark: Measurement) {
        if let Some(timeline) = &context.timeline {
            timeline.remark(session, remark);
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

fn log_rejected_epoch(fleet: &FleetName, name: &str, epoch: u64) {
    tracing::error!(agent = name, fleet = %fleet, epoch, repeats = true, "agent reported an implausible epoch");
}

fn log_overdue(fleet: &FleetName, name: &str, version: Version) {
    tracing::warn!(
        agent = name,
        fleet = %fleet,
        %version,
        repeats = true,
        "timed out waiting for an ACK; starting a resync"
    );
}

fn reason(close: &Close) -> String {
    match close {
        Close::GoAway(code) => format!("closed by the controller: {code}"),
        Close::Revoked => "its pod or fleet was deleted, or no class references the fleet".to_owned(),
        Close::NoHello => "timed out waiting for Hello".to_owned(),
        Close::Silent => "missed three heartbeats".to_owned(),
        Close::Protocol(what) => format!("protocol violation: {what}"),
        other => format!("{other:?}").to_lowercase(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::leader::election::Term;

    #[test]
    fn an_agent_that_stays_behind_is_recorded_once_per_interval_and_a_current_one_at_once() {
        let mut throttle = MemberAckThrottle::default();
        let recorded = (1..=12).filter_map(|version| throttle.acknowledged(version, version + 1, version * 50_000));
        assert_eq!(recorded.collect::<Vec<_>>(), [1, 6, 11]);
        assert_eq!(throttle.deferred, Some(12));
        assert_eq!((throttle.acknowledged(13, 13, 600_001), throttle.deferred), (Some(13), None));
    }

    #[test]
    fn the_heartbeat_interval_grows_with_the_expected_agents_up_to_its_maximum() {
        let fleet = FleetName::new("edge", "public");
        let registry = &mut Registry::default();
        let publisher = Publisher::new([fleet.clone()], 1, registry);
        let lead = Leadership {
            role: watch::Sender::new(Role::Leading),
            term: Arc::new(Term::endless()),
            epochs: Epochs::Lease(watch::Sender::new(0)),
            heartbeat_ms: Some(1_500),
            api_server_unavailable: Arc::default(),
        };
        let sessions = Sessions::new(publisher.clone(), lead, None, SentBytes::new(registry));

        for (pods, heartbeat_ms) in [(0, 1_500), (300, 1_500), (600, 3_000), (5_000, 5_000)] {
            let names = (0..pods).map(|pod: usize| (pod.to_string(), Default::default()));
            publisher.report.set_expected_pods(&fleet, names.collect());
            assert_eq!((sessions.expected_agents(), sessions.heartbeat_ms()), (pods, heartbeat_ms));
        }
    }

    #[test]
    fn only_the_agent_of_a_gateway_waits_for_a_second_raise_of_the_epoch() {
        for (fleet, expected) in [("public", 9), ("gateway_shop_0123456789", 5)] {
            let registry = &mut Registry::default();
            let (highest, raised) = watch::channel(0);
            let lead = Leadership {
                role: watch::Sender::new(Role::Leading),
                term: Arc::new(Term::endless()),
                epochs: Epochs::Lease(highest),
                heartbeat_ms: None,
                api_server_unavailable: Arc::default(),
            };
            let sessions = Sessions::new(Publisher::new([], 1, registry), lead, None, SentBytes::new(registry));
            let agent = AgentIdentity::new(pki::FleetId::new("edge", fleet), "proxy", "uid").unwrap();
            let context = sessions.admit(&agent).unwrap().context;

            for epoch in [5, 9] {
                sessions.event(&agent, &context, 1, Event::EpochReported(epoch));
            }
            assert_eq!(*raised.borrow(), expected, "{fleet}");
        }
    }

    #[test]
    fn a_heartbeat_reply_records_a_deferred_member_ack() {
        let (fleet, registry) = (FleetName::new("edge", "public"), &mut Registry::default());
        let (publisher, sent) = (Publisher::new([fleet.clone()], 1, registry), SentBytes::new(registry));
        let lead = Leadership::without_election(Epochs::Lease(watch::Sender::new(0)));
        let sessions = Sessions::new(publisher.clone(), lead, None, sent);
        let agent = AgentIdentity::new(pki::FleetId::new("edge", "public"), "proxy", "uid").unwrap();
        let context = sessions.admit(&agent).unwrap().context;
        let hello = AgentEvent::Hello { session: 1, uid: "uid".to_owned(), scalwsd_version: String::new() };
        publisher.report.record(&fleet, "proxy", hello);
        context.member_acks.lock().deferred = Some(7);
        sessions.event(&agent, &context, 1, Event::HeartbeatReply { proxy_down: false });
        assert_eq!(publisher.report.read(|report| report.proxies().fleets()[&fleet].agents["proxy"].member_version), 7);
    }
}
