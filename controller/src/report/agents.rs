//! What is known of each agent: desired, sent and applied are three different things.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proxy_api::Digest;
use proxy_api::admin::{NotLive, codes};
use push::{Version, limits};
use status::AgentState;
use translate::FleetName;

use super::marks::Marks;
use super::{ProxyPod, Report};

/// What an agent refused as a whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The generation.
    pub version: Version,
    /// A stable word for programs.
    pub code: String,
    /// A sentence for people.
    pub message: String,
    /// It may be accepted later.
    pub transient: bool,
}

/// One agent.
#[derive(Clone, Debug, Default)]
pub struct Agent {
    /// Whether it is served on a stream now.
    pub connected: bool,
    /// Whether it has a stream, served or parked.
    pub(crate) has_stream: bool,
    /// Its pod, while that runs and is not ending.
    pub pod: Option<ProxyPod>,
    /// It was sent away for its protocol.
    pub outdated: bool,
    /// Its `scalwsd` does not serve what was applied.
    pub proxy_down: bool,
    /// How often it is sent a heartbeat, in microseconds.
    pub(crate) heartbeat_us: Option<u64>,
    /// Tells its sessions apart.
    pub session: u64,
    /// The UID of its pod.
    pub uid: String,
    /// The version of its `scalwsd`.
    pub scalwsd_version: String,
    /// What it applied last.
    pub applied: Option<Version>,
    /// The root of that.
    pub root: Option<Digest>,
    /// The member version up to which it has every set.
    pub member_version: u64,
    /// What is loaded there and not live, by `kind/name`.
    pub not_live: BTreeMap<String, NotLive>,
    /// That list is so long that the agent may have cut it.
    pub(crate) lists_too_much: bool,
    /// What it refused as a whole, until it applies something later.
    pub refused: Option<Refusal>,
    /// Member sets that it refused, with the reason.
    pub refused_sets: BTreeMap<String, String>,
    /// When something last came from it, in microseconds since the controller began.
    pub last_seen_us: u64,
    /// When it said Hello, on the same clock.
    pub came_us: u64,
    /// From the publication of a generation, or from its Hello if that came later, to its verdict, for the last one, in microseconds.
    pub lag_us: Option<u64>,
    /// When it applied the first and the last generations of this stream and epoch.
    pub(crate) history: Marks<16>,
    /// When something last changed in what it cannot serve.
    pub(crate) mended_us: u64,
    /// Since when it owed a verdict at the last review.
    pub(crate) owes_generation_us: Option<u64>,
    /// Since when it owed an acknowledgement of members then.
    pub(crate) owes_members_us: Option<u64>,
    /// Its state then, and roughly how many seconds it was behind.
    pub(crate) reviewed: (AgentState, u64),
}

impl Agent {
    /// What it applied, while it is connected.
    fn stands(&self) -> Option<Option<Version>> {
        self.connected.then_some(self.applied)
    }

    /// Whether a listener is wanted and not open for a reason that may go away.
    pub fn closed_listener(&self) -> Option<&NotLive> {
        self.dead_listeners().find(|entry| codes::is_environment(&entry.code))
    }

    /// The listeners that are wanted and not open.
    pub(crate) fn dead_listeners(&self) -> impl Iterator<Item = &NotLive> {
        const KIND: &str = "listener/";
        self.not_live
            .range(KIND.to_owned()..)
            .map(|(_, entry)| entry)
            .take_while(|entry| entry.resource.starts_with(KIND))
    }
}

/// How many agents without a stream are remembered of each fleet, at least. Pods that replace others have new names, so most never come back.
const ABSENT: usize = 1_000;

/// How many connected agents applied each version last; without one: nothing yet. The lowest is found without looking at
/// every agent, which each verdict of thousands asks for.
pub(crate) type Standing = BTreeMap<Option<Version>, usize>;

/// Something that an agent said, or that happened to its stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentNews {
    /// It said Hello.
    Hello {
        /// Tells its sessions apart.
        session: u64,
        /// The UID of its pod.
        uid: String,
        /// The version of its `scalwsd`.
        scalwsd_version: String,
    },
    /// It is sent heartbeats from now on, and has to answer them.
    Heartbeats {
        /// How often, in milliseconds.
        every_ms: u64,
    },
    /// It answered one.
    Heard {
        /// Its `scalwsd` does not serve what was applied.
        proxy_down: bool,
    },
    /// It speaks no version of the protocol that we do.
    Outdated,
    /// Of the member sets that it refused it still lacks these, sorted.
    MembersStillRefused(Vec<Arc<str>>),
    /// It is served from now on.
    Welcomed {
        /// Tells its sessions apart.
        session: u64,
    },
    /// Its stream ended.
    Gone {
        /// Tells its sessions apart.
        session: u64,
        /// Why.
        why: String,
        /// It did not answer any more.
        silent: bool,
    },
    /// It runs this.
    Applied {
        /// The version.
        version: Version,
        /// Its root.
        root: Digest,
        /// What is not live.
        not_live: Vec<NotLive>,
    },
    /// It could use nothing of a generation.
    Refused(Refusal),
    /// It has every member set as of this version.
    Members {
        /// The member version.
        member_version: u64,
    },
    /// It could not use a member set.
    MembersRefused {
        /// The set.
        set: String,
        /// Why.
        message: String,
    },
}

/// Moves an agent from where it stood to where it stands.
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

/// Forgets the absent agents that were seen longest ago: half of them, once there are twice too many.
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
    /// Takes in news of an agent.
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
        // Thousands of heartbeats that say nothing new wake nobody.
        self.revision += u64::from(news != AgentNews::Heard { proxy_down: agent.proxy_down });
        let stood = agent.stands();
        agent.last_seen_us = now_us;
        match news {
            AgentNews::Hello { session, uid, scalwsd_version } => {
                // What it has is what it says from now on: its volume may be a new one.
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
                    // What was published before it came, a new pod for one, is no older for it than itself.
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
            AgentNews::Refused(refusal) => {
                tracing::warn!(
                    agent = agent_name, fleet = %name, version = %refusal.version, code = %refusal.code,
                    transient = refusal.transient, repeats = refusal.transient, why = refusal.message, "agent refused a generation"
                );
                agent.refused = Some(refusal);
            }
            AgentNews::Members { member_version } => {
                agent.member_version = member_version;
                agent.owes_members_us = None;
            }
            AgentNews::MembersStillRefused(sets) => {
                agent.refused_sets.retain(|set, _| sets.binary_search_by(|still| (**still).cmp(set)).is_ok());
            }
            AgentNews::MembersRefused { set, message } => {
                tracing::warn!(agent = agent_name, fleet = %name, set, why = message, "agent refused a member set");
                if agent.refused_sets.len() < limits::NOT_LIVE {
                    agent.refused_sets.insert(set, message);
                }
            }
        }
    }

    /// Says which resources stopped or started to be live at an agent.
    fn log_not_live(&self, name: &FleetName, agent_name: &str, old: &BTreeMap<String, NotLive>) {
        let Some(agent) = self.fleets.get(name).and_then(|fleet| fleet.agents.get(agent_name)) else { return };
        for (resource, entry) in &agent.not_live {
            if old.get(resource) != Some(entry) {
                let objects: Vec<String> =
                    self.users_of(name, resource).take(super::objects::TALK).map(ToString::to_string).collect();
                tracing::warn!(
                    agent = agent_name, resource, code = %entry.code, objects = objects.join(" "),
                    why = entry.message, "resource is not live"
                );
            }
        }
        let now: BTreeSet<&String> = agent.not_live.keys().collect();
        for resource in old.keys().filter(|resource| !now.contains(resource)) {
            tracing::info!(agent = agent_name, resource, "live again, or gone");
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
            // A second stream takes over, and the end of the first one comes late.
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
