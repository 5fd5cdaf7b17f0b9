//! Tracks each agent's connection and the version it has applied.

use std::collections::BTreeMap;
use std::sync::Arc;

use proxy_api::Digest;
use proxy_api::admin::{NotLive, codes};
use push::{Version, limits};
use status::AgentState;
use translate::FleetName;

use super::Report;
use super::marks::Marks;

/// A running pod of a fleet's workload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProxyPod {
    /// `spec.nodeName`.
    pub node: String,
    /// Whether the pod's `Ready` condition is true, so that Services route to it.
    pub ready: bool,
}

/// The running pods of a fleet by name. They let a new leader report agents that never connected.
pub type ExpectedPods = BTreeMap<String, ProxyPod>;

/// An agent's NACK of a whole generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The rejected epoch and generation.
    pub version: Version,
    /// A stable, machine-readable reason.
    pub code: String,
    /// A human-readable explanation.
    pub message: String,
    /// Whether a retry may succeed.
    pub transient: bool,
}

/// The last known state of an agent. Times are microseconds since the controller started.
#[derive(Clone, Debug, Default)]
pub struct Agent {
    /// Whether the agent has a stream that receives pushes.
    pub connected: bool,
    /// Whether the agent has a stream, even a parked one.
    pub(crate) has_stream: bool,
    /// The agent's pod, while it is running and not terminating.
    pub pod: Option<ProxyPod>,
    /// Whether the agent was turned away for an unsupported protocol version.
    pub outdated: bool,
    /// Whether `scalwsd` fails to serve the applied configuration.
    pub proxy_down: bool,
    /// The heartbeat interval.
    pub(crate) heartbeat_us: Option<u64>,
    /// The ID of the current session.
    pub session: u64,
    /// The pod UID.
    pub uid: String,
    /// The `scalwsd` release.
    pub scalwsd_version: String,
    /// The last acknowledged version.
    pub applied: Option<Version>,
    /// The root digest of that version.
    pub root: Option<Digest>,
    /// The last acknowledged member version.
    pub member_version: u64,
    /// Resources that the proxy loaded but cannot serve, by `kind/name`.
    pub not_live: BTreeMap<String, NotLive>,
    /// Whether the agent may have truncated `not_live`.
    pub(crate) lists_too_much: bool,
    /// The last NACK, until the agent applies that version or a later one.
    pub refused: Option<Refusal>,
    /// Rejected member sets, with the reason.
    pub refused_sets: BTreeMap<String, String>,
    /// When the last message arrived.
    pub last_seen_us: u64,
    /// When the Hello arrived.
    pub came_us: u64,
    /// The time to the last ACK, from the publication or the Hello, whichever was later.
    pub lag_us: Option<u64>,
    /// When the first and the most recent generations of this stream and epoch were applied.
    pub(crate) history: Marks<16>,
    /// When `not_live` last changed or the proxy was last down.
    pub(crate) mended_us: u64,
    /// Since when a configuration ACK has been outstanding, as of the last health check.
    pub(crate) owes_generation_us: Option<u64>,
    /// Since when a member ACK has been outstanding, as of the last health check.
    pub(crate) owes_members_us: Option<u64>,
    /// The state and the rounded lag in seconds at the last health check.
    pub(crate) reviewed: (AgentState, u64),
}

impl Agent {
    /// Returns the pod's node, or "" if unknown.
    pub fn node(&self) -> &str {
        self.pod.as_ref().map_or("", |pod| &pod.node)
    }

    /// Returns the agent's key in [`AppliedCounts`], or `None` while it is disconnected.
    fn stands(&self) -> Option<Option<Version>> {
        self.connected.then_some(self.applied)
    }

    /// Returns a listener that failed to open for a transient reason, such as a port in use.
    pub fn closed_listener(&self) -> Option<&NotLive> {
        self.dead_listeners().find(|entry| codes::is_environment(&entry.code))
    }

    /// Returns the configured listeners that are not open.
    pub(crate) fn dead_listeners(&self) -> impl Iterator<Item = &NotLive> {
        const KIND: &str = "listener/";
        self.not_live
            .range(KIND.to_owned()..)
            .map(|(_, entry)| entry)
            .take_while(|entry| entry.resource.starts_with(KIND))
    }
}

/// Disconnected agents kept per fleet after pruning. Replacement pods have new names, so most never return.
const ABSENT: usize = 1_000;

/// The number of connected agents at each applied version (`None`: nothing applied). Every ACK needs the minimum, and
/// this avoids a scan of all agents.
pub(crate) type Standing = BTreeMap<Option<Version>, usize>;

/// A message from an agent, or a change of its stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentNews {
    /// The agent sent its Hello.
    Hello {
        /// The session ID.
        session: u64,
        /// The pod UID.
        uid: String,
        /// The `scalwsd` release.
        scalwsd_version: String,
    },
    /// The agent must acknowledge heartbeats from now on.
    Heartbeats {
        /// The interval in milliseconds.
        every_ms: u64,
    },
    /// The agent acknowledged a heartbeat.
    Heard {
        /// Whether `scalwsd` fails to serve the applied configuration.
        proxy_down: bool,
    },
    /// The agent supports none of the controller's protocol versions.
    Outdated,
    /// The rejected member sets that the agent still lacks, sorted.
    MembersStillRefused(Vec<Arc<str>>),
    /// The agent was admitted and receives pushes.
    Welcomed {
        /// The session ID.
        session: u64,
    },
    /// The stream closed.
    Gone {
        /// The session ID.
        session: u64,
        /// The reason, for the log.
        why: String,
        /// Whether heartbeats timed out.
        silent: bool,
    },
    /// The agent acknowledged a generation.
    Applied {
        /// The applied epoch and generation.
        version: Version,
        /// The root digest.
        root: Digest,
        /// Resources that the proxy cannot serve.
        not_live: Vec<NotLive>,
    },
    /// The agent rejected a whole generation.
    Refused(Refusal),
    /// The agent acknowledged all member sets up to a version.
    Members {
        /// The member version.
        member_version: u64,
    },
    /// The agent rejected a member set.
    MembersRefused {
        /// The name of the set.
        set: String,
        /// The reason.
        message: String,
    },
}

/// Moves an agent from its `previous` entry in `applied_counts` to its current one.
fn restand(standing: &mut Standing, stood: Option<Option<Version>>, agent: &Agent) {
    let stands = agent.stands();
    if stands == stood {
        return;
    }
    if let Some(old) = stood
        && let Some(count) = standing.get_mut(&old)
    {
        *count -= 1;
        if *count == 0 {
            standing.remove(&old);
        }
    }
    if let Some(new) = stands {
        *standing.entry(new).or_default() += 1;
    }
}

/// Drops the older half of the disconnected agents once there are twice [`KEPT_DISCONNECTED`].
fn forget_some(agents: &mut BTreeMap<String, Agent>, standing: &Standing) {
    if agents.len() - standing.values().sum::<usize>() < 2 * ABSENT {
        return;
    }
    let mut seen: Vec<u64> = agents.values().filter(|agent| !agent.connected).map(|agent| agent.last_seen_us).collect();
    let (_, oldest_kept, _) = seen.select_nth_unstable(ABSENT);
    let oldest_kept = *oldest_kept;
    agents.retain(|_, agent| agent.has_stream || agent.connected || agent.last_seen_us >= oldest_kept);
}

impl Report {
    /// Replaces a fleet's expected pods, and drops agents that have neither a pod nor a stream.
    pub fn set_expected_pods(&mut self, name: &FleetName, mut roster: ExpectedPods, now_us: u64) {
        let Some(fleet) = self.fleet_mut(name) else { return };
        fleet.has_expected_pods = true;
        fleet.agents.retain(|name, agent| {
            agent.pod = roster.remove(name);
            agent.has_stream || agent.pod.is_some()
        });
        let new = |(name, pod)| (name, Agent { pod: Some(pod), came_us: now_us, ..Agent::default() });
        fleet.agents.extend(roster.into_iter().map(new));
    }

    /// Records an agent event. Events for unknown fleets are ignored.
    pub fn news(&mut self, name: &FleetName, agent_name: &str, now_us: u64, news: AgentNews) {
        let Some(super::FleetReport { agents, standing, generations, has_expected_pods, .. }) =
            self.fleets.get_mut(name)
        else {
            return;
        };
        if matches!(news, AgentNews::Hello { .. } | AgentNews::Welcomed { .. }) {
            agents.entry(agent_name.to_owned()).or_default();
        }
        let Some(agent) = agents.get_mut(agent_name) else { return };
        // An unchanged heartbeat must not wake subscribers.
        self.revision += u64::from(news != AgentNews::Heard { proxy_down: agent.proxy_down });
        let stood = agent.stands();
        agent.last_seen_us = now_us;
        match news {
            AgentNews::Hello { session, uid, scalwsd_version } => {
                // Reset the applied state: the agent may have a new volume.
                let Agent { pod, reviewed, .. } = std::mem::take(agent);
                let (last_seen_us, came_us, has_stream) = (now_us, now_us, true);
                *agent = Agent {
                    session,
                    uid,
                    scalwsd_version,
                    pod,
                    reviewed,
                    last_seen_us,
                    came_us,
                    has_stream,
                    ..Agent::default()
                };
                restand(standing, stood, agent);
            }
            AgentNews::Heartbeats { every_ms } => agent.heartbeat_us = Some(every_ms * 1_000),
            AgentNews::Heard { proxy_down } => {
                if std::mem::replace(&mut agent.proxy_down, proxy_down) {
                    agent.mended_us = now_us;
                }
            }
            AgentNews::Outdated => agent.outdated = true,
            AgentNews::Welcomed { session } => {
                let scalwsd = &agent.scalwsd_version;
                tracing::info!(agent = agent_name, fleet = %name, scalwsd, "agent connected");
                agent.session = session;
                (agent.connected, agent.has_stream) = (true, true);
                restand(standing, stood, agent);
            }
            AgentNews::Gone { session, why, silent } => {
                // A newer session may have taken over.
                if agent.session == session {
                    if agent.connected {
                        tracing::info!(agent = agent_name, fleet = %name, why, "agent disconnected");
                    }
                    (agent.connected, agent.has_stream) = (false, false);
                    restand(standing, stood, agent);
                    if !*has_expected_pods {
                        forget_some(agents, standing);
                    } else if agent.pod.is_none() {
                        agents.remove(agent_name);
                    }
                    self.lost_in_silence = silent;
                }
            }
            AgentNews::Applied { version, root, not_live } => {
                if agent.applied.is_none_or(|old| old < version) {
                    // Time before the agent connected does not count as lag.
                    let lag =
                        generations.reached(version.generation).map(|at| now_us.saturating_sub(at.max(agent.came_us)));
                    agent.lag_us = lag.or(agent.lag_us);
                    agent.owes_generation_us = None;
                    if agent.applied.is_some_and(|old| old.epoch != version.epoch) {
                        agent.history = Marks::default();
                    }
                    agent.history.note(version.generation, now_us);
                }
                agent.applied = Some(version);
                restand(standing, stood, agent);
                agent.root = Some(root);
                if agent.refused.as_ref().is_some_and(|refusal| refusal.version <= version) {
                    agent.refused = None;
                }
                let bytes: usize = not_live.iter().map(|entry| entry.resource.len() + entry.message.len()).sum();
                agent.lists_too_much = not_live.len() >= limits::NOT_LIVE || bytes > limits::CONTENT / 2;
                let new: BTreeMap<String, NotLive> =
                    not_live.into_iter().map(|entry| (entry.resource.clone(), entry)).collect();
                let old = std::mem::replace(&mut agent.not_live, new);
                if old != agent.not_live {
                    agent.mended_us = now_us;
                    let news = agent.not_live.iter().filter(|(resource, entry)| old.get(*resource) != Some(entry));
                    let resources: Vec<_> = news.map(|(resource, _)| resource.clone()).collect();
                    self.touch_users(name, &resources);
                    self.log_not_live(name, agent_name, &old);
                }
                self.log_landed(name, now_us);
            }
            AgentNews::Refused(refusal) => agent.record_rejection(name, agent_name, refusal),
            AgentNews::Members { member_version } => {
                agent.member_version = member_version;
                agent.owes_members_us = None;
            }
            AgentNews::MembersStillRefused(sets) => {
                agent.refused_sets.retain(|set, _| sets.binary_search_by(|still| (**still).cmp(set)).is_ok());
            }
            AgentNews::MembersRefused { set, message } => agent.record_rejected_set(name, agent_name, set, message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_before_an_agent_came_is_no_lag() {
        let fleet = FleetName::new("scalws", "default");
        let mut report = Report::default();
        report.begin_fleet(&fleet, Version::new(1, 0));
        for (generation, published_at_us) in [(1, 100), (2, 5_000)] {
            report.fleets.get_mut(&fleet).unwrap().generations.note(generation, published_at_us);
        }
        let applied = |generation| AgentNews::Applied {
            version: Version::new(1, generation),
            root: Digest([0; 32]),
            not_live: Vec::new(),
        };
        let hello = AgentNews::Hello { session: 1, uid: "u".to_owned(), scalwsd_version: "1".to_owned() };
        report.news(&fleet, "new", 4_000, hello);
        report.news(&fleet, "new", 4_030, applied(1));
        assert_eq!(report.fleets[&fleet].agents["new"].lag_us, Some(30), "since it came");
        report.news(&fleet, "new", 5_040, applied(2));
        assert_eq!(report.fleets[&fleet].agents["new"].lag_us, Some(40), "since the publication");
    }

    #[test]
    fn of_pods_that_come_and_go_under_new_names_only_the_last_are_remembered() {
        let fleet = FleetName::new("scalws", "default");
        let mut report = Report::default();
        report.begin_fleet(&fleet, Version::new(1, 0));
        report.news(&fleet, "stays", 0, AgentNews::Welcomed { session: 0 });
        for pod in 1..=2 * ABSENT as u64 {
            let name = format!("pod-{pod}");
            report.news(&fleet, &name, pod, AgentNews::Welcomed { session: pod });
            report.news(&fleet, &name, pod, AgentNews::Gone { session: pod, why: "ended".to_owned(), silent: false });
        }
        let agents = &report.fleets[&fleet].agents;
        assert_eq!(agents.len(), ABSENT + 1);
        let is_known = ["stays", "pod-1000", "pod-1001"].map(|name| agents.contains_key(name));
        assert_eq!(is_known, [true, false, true], "the oldest are gone, and who is connected never is");
    }

    #[test]
    fn where_agents_stand_is_counted_as_if_every_agent_was_looked_at() {
        let fleet = FleetName::new("scalws", "default");
        let mut report = Report::default();
        report.begin_fleet(&fleet, Version::new(1, 0));
        let applied = |generation| AgentNews::Applied {
            version: Version::new(1, generation),
            root: Digest([0; 32]),
            not_live: Vec::new(),
        };
        let hello = |session| AgentNews::Hello { session, uid: "u".to_owned(), scalwsd_version: "1".to_owned() };
        let gone = |session| AgentNews::Gone { session, why: "lost".to_owned(), silent: false };
        let story = [
            ("a", hello(1)),
            ("a", AgentNews::Welcomed { session: 1 }),
            ("a", applied(1)),
            ("b", hello(2)),
            ("b", applied(3)),
            ("b", AgentNews::Welcomed { session: 2 }),
            ("a", applied(2)),
            ("a", AgentNews::Members { member_version: 1 }),
            // A second stream takes over before the first one is reported closed.
            ("a", hello(3)),
            ("a", AgentNews::Welcomed { session: 3 }),
            ("a", gone(1)),
            ("a", applied(2)),
            ("b", gone(2)),
            ("b", gone(2)),
        ];
        for (step, (agent, news)) in story.into_iter().enumerate() {
            report.news(&fleet, agent, 0, news);
            let mut looked_at = Standing::new();
            let known = &report.fleets[&fleet];
            known.agents.values().filter_map(Agent::stands).for_each(|at| *looked_at.entry(at).or_default() += 1);
            assert_eq!(known.standing, looked_at, "after step {step}");
        }
    }
}
