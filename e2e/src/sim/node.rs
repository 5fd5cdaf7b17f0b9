//! A node is one proxy pod: the production agent with a simulated volume and `scalwsd`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use agent::core::{CallError, Effect, File, Input, Report, VolumeImage};
use agent::state_machine::{Agent, HELLO_WAIT_MS, Input as Event, Output};
use proto::v1::{AgentMessage, ControllerMessage};
use proxy_api::{Digest, Key};
use push::agent_session::{self as session, Timings};
use push::limits::Sizes;
use push::server_session::{Role, ServerSession};
use push::{Version, rejection};
use testkit::Rng;
use translate::FleetName;

mod oracle;

use oracle::marks_of;

use super::faults::Faults;
use super::proxy::{Proxy, Readings, Volume};

/// The timeout for a controller's first response.
const ANSWER_MS: u64 = 1_000;

/// The compaction threshold in bytes, low enough for short runs to reach it.
const FLOOR: u64 = 4_096;
/// The longest compaction time.
const COMPACTION_MS: u64 = 400;

/// A stream to one of the controllers, with the session at its other end.
pub(crate) struct Stream {
    pub(crate) controller: u64,
    /// Identifies the session in the report.
    pub(crate) session: u64,
    pub(crate) server: ServerSession,
    /// On their way to the agent.
    pub(crate) down: VecDeque<ControllerMessage>,
    /// On their way to the controller.
    pub(crate) up: VecDeque<AgentMessage>,
    /// The connection is half-open and silently drops messages.
    pub(crate) dead_link: bool,
    /// The agent does not read before this time.
    pub(crate) reads_from: u64,
    close: Option<session::Close>,
    /// The last role passed to the server session.
    pub(crate) announced_role: Role,
    /// When to disconnect from a controller whose leadership is uncertain.
    leaves_at: Option<u64>,
    /// A transfer is neither acknowledged nor aborted.
    pub(crate) unanswered: bool,
}

pub(crate) struct Node {
    /// Its fleet, by number.
    pub(crate) fleet: usize,
    /// Its name and UID.
    pub(crate) name: Arc<str>,
    agent: Agent,
    volume: Volume,
    pub(crate) proxy: Proxy,
    pub(crate) stream: Option<Stream>,
    /// The closed streams whose controller has yet to notice.
    pub(crate) closed: Vec<Stream>,
    completions: VecDeque<(u64, Input)>,
    /// The running compaction's completion time and content.
    compaction: Option<(u64, proxy_api::Lines)>,
    /// Completed journal compactions.
    pub(crate) compactions: u64,
    /// Redirects to another controller.
    pub(crate) redirected: u64,
    /// Connections that waited at a follower.
    pub(crate) parked: u64,
    /// The redirect target.
    pub(crate) sent_to: Option<u64>,
    /// When it may connect again.
    pub(crate) connect_at: u64,
    /// Since when a stream waits for its Hello.
    waiting: Option<(u64, u64, ServerSession, Role)>,
    boots: u64,
    /// The set whose update has no response yet.
    updating: Option<Arc<str>>,
    /// The set of each update that a crash of the proxy interrupted since the agent started.
    interrupted: Vec<Arc<str>>,
    /// The last applied version, across restarts.
    applied: Option<Version>,
    seen_kept: BTreeSet<Key>,
    /// The newest mark seen for each marked object.
    marks: BTreeMap<String, u64>,
    /// Permanently rejected roots, and how often each was resent.
    refused: BTreeMap<Digest, u64>,
    /// How long a reload takes.
    pub(crate) reload_ms: u64,
    /// When its members were last changed.
    pub(crate) members_changed_at: u64,
    /// When the exited agent restarts.
    starts_at: Option<u64>,
    /// The epoch counter was never reset, so epochs are unique.
    pub(crate) counted: bool,
    /// Leaders never overlapped or started with stale state, so objects must not revert.
    pub(crate) in_order: bool,
    /// Whether the run has no faults.
    pub(crate) calm: bool,
    pub(crate) sizes: Sizes,
    /// How much longer than usual a member update takes.
    pub(crate) member_ms: u64,
}

impl Node {
    pub(crate) fn new(fleet: usize, number: usize, readings: &mut Readings) -> Node {
        let mut node = Node {
            fleet,
            name: format!("pod-{number}").into(),
            agent: Agent::open(VolumeImage::default(), "boot-0", 0),
            volume: Volume::default(),
            proxy: Proxy::default(),
            stream: None,
            closed: Vec::new(),
            completions: VecDeque::new(),
            compaction: None,
            compactions: 0,
            redirected: 0,
            parked: 0,
            sent_to: None,
            connect_at: 0,
            waiting: None,
            boots: 0,
            updating: None,
            interrupted: Vec::new(),
            applied: None,
            seen_kept: BTreeSet::new(),
            marks: BTreeMap::new(),
            refused: BTreeMap::new(),
            reload_ms: 1,
            members_changed_at: 0,
            starts_at: None,
            counted: true,
            in_order: true,
            calm: false,
            sizes: Sizes::default(),
            member_ms: 0,
        };
        let mut calm = Rng::new(0);
        node.agent.core.set_journal_floor(FLOOR);
        node.drain(0, &mut calm, Faults::default(), readings);
        node.end_compaction(0, &mut calm, Faults::default(), readings);
        node.proxy.start(&node.volume, readings);
        node.completions.push_back((0, Input::Up(node.proxy.config())));
        node
    }

    pub(crate) fn fleet_name(&self) -> FleetName {
        super::manifests::fleets()[self.fleet].clone()
    }

    pub(crate) fn applied(&self) -> Option<Version> {
        self.applied
    }

    pub(crate) fn set_full(&mut self, full: bool) {
        self.volume.full = full;
    }

    /// A new stream; Hello follows when the agent is ready for it.
    pub(crate) fn connect(&mut self, now: u64, controller: u64, server: ServerSession, role: Role) {
        self.waiting = Some((now, controller, server, role));
    }

    /// Chooses the next controller, and returns the delay before connecting to it.
    pub(crate) fn follow_redirect(&mut self, leader_address: &str, retry_ms: u64, rng: &mut Rng) -> u64 {
        self.redirected += 1;
        self.sent_to = leader_address.parse().ok();
        retry_ms + rng.below(50)
    }

    pub(crate) fn may_connect(&self, now: u64) -> bool {
        self.stream.is_none() && self.waiting.is_none() && self.starts_at.is_none() && now >= self.connect_at
    }

    /// Closes both ends of the stream.
    pub(crate) fn cut(&mut self, now: u64, wait: u64, rng: &mut Rng, faults: Faults, readings: &mut Readings) {
        self.waiting = None;
        self.connect_at = now + wait;
        if let Some(stream) = self.stream.take() {
            self.closed.push(stream);
            self.feed(now, Event::Disconnected, rng, faults, readings);
        }
    }

    /// Restarts the agent on its volume.
    pub(crate) fn crash(&mut self, now: u64, rng: &mut Rng, readings: &mut Readings) {
        self.boots += 1;
        self.updating = None;
        self.interrupted.clear();
        self.closed.extend(self.stream.take());
        self.waiting = None;
        self.completions.clear();
        if let Some((_, content)) = self.compaction.take() {
            // Leave a partial file.
            self.volume.compact(&content, true);
        }
        self.connect_at = now + rng.below(300);
        self.agent = Agent::open(self.volume.image(), &format!("boot-{}", self.boots), now);
        self.agent.core.set_journal_floor(FLOOR);
        let found = self.agent.core.facts().applied.map(|(version, _)| version);
        assert!(
            found >= self.applied,
            "{} found {found:?} on its volume after acknowledging {:?}",
            self.name,
            self.applied
        );
        self.drain(now, rng, Faults::default(), readings);
        // An agent waits for its startup compaction.
        self.end_compaction(now, rng, Faults::default(), readings);
        self.completions.push_back((now, Input::Up(self.proxy.config())));
    }

    /// Ends the agent's process, which its supervisor restarts.
    fn exit(&mut self, now: u64) {
        self.closed.extend(self.stream.take());
        self.waiting = None;
        self.starts_at = Some(now + 500);
    }

    /// Completes a compaction, with a possible crash between any two steps.
    fn end_compaction(&mut self, now: u64, rng: &mut Rng, faults: Faults, readings: &mut Readings) {
        let Some((_, content)) = &self.compaction else { return };
        if rng.one_in(faults.die_at_effect) {
            return self.crash(now, rng, readings);
        }
        self.volume.compact(content, false);
        self.compaction = None;
        if rng.one_in(faults.die_at_effect) {
            return self.crash(now, rng, readings);
        }
        let len = self.volume.adopt();
        self.compactions += u64::from(len.is_some());
        if rng.one_in(faults.die_at_effect) {
            return self.crash(now, rng, readings);
        }
        self.completions.push_back((now, Input::Replaced { file: File::Config, len }));
    }

    /// Restarts the proxy and drops its pending responses.
    pub(crate) fn crash_proxy(&mut self, now: u64, readings: &mut Readings) {
        self.proxy.start(&self.volume, readings);
        self.completions.retain(|(_, input)| {
            !matches!(
                input,
                Input::Reloaded { .. }
                    | Input::ReadBack { .. }
                    | Input::MembersUpdated(_)
                    | Input::MemberSetsPut(_)
                    | Input::Upstreams(_)
                    | Input::Up(_)
                    | Input::Down
            )
        });
        self.completions.push_back((now, Input::Down));
        self.completions.push_back((now + 1, Input::Up(self.proxy.config())));
    }

    /// Returns the time of the next scheduled event.
    pub(crate) fn next_at(&self) -> u64 {
        let completions = self.completions.iter().map(|(at, _)| *at).min();
        let hello = self.waiting.as_ref().map(|(at, ..)| at + HELLO_WAIT_MS);
        let stream = self.stream.as_ref().and_then(|s| s.leaves_at);
        let server = self.stream.as_ref().and_then(|s| s.server.deadline());
        if let Some(at) = self.starts_at {
            return at;
        }
        let connect = (self.stream.is_none() && self.waiting.is_none()).then_some(self.connect_at);
        let compaction = self.compaction.as_ref().map(|(at, ..)| *at);
        [compaction, completions, hello, stream, server, connect, Some(self.agent.deadline_ms())]
            .into_iter()
            .flatten()
            .min()
            .unwrap_or(u64::MAX)
    }

    /// Runs one turn and returns whether anything happened.
    pub(crate) fn turn(&mut self, now: u64, rng: &mut Rng, faults: Faults, readings: &mut Readings) -> bool {
        self.look();
        if let Some(at) = self.starts_at {
            if now >= at {
                self.starts_at = None;
                self.crash(now, rng, readings);
            }
            return true;
        }
        let mut busy = false;
        if now >= self.agent.deadline_ms() {
            self.feed(now, Event::Tick, rng, faults, readings);
        }
        if self.compaction.as_ref().is_some_and(|(at, ..)| now >= *at) {
            busy = true;
            self.end_compaction(now, rng, faults, readings);
        }
        // Responses are ordered within a lane, but not between lanes.
        if let Some(at) = self.completions.iter().position(|(at, _)| *at <= now)
            && let Some((_, input)) = self.completions.remove(at)
        {
            busy = true;
            match input {
                Input::MembersUpdated(_) => self.updating = None,
                Input::Down => self.interrupted.extend(self.updating.take()),
                _ => {}
            }
            self.feed(now, Event::Core(input), rng, faults, readings);
        }
        busy |= self.say_hello(now, rng, faults, readings);
        let Some(stream) = &mut self.stream else { return busy };
        if now >= stream.reads_from
            && !rng.one_in(3)
            && let Some(message) = stream.down.pop_front()
        {
            busy = true;
            self.count_resends(&message);
            let standby = matches!(message.message, Some(proto::v1::controller_message::Message::Standby(_)));
            self.parked += u64::from(standby);
            self.feed(now, Event::Received(message), rng, faults, readings);
        }
        if let Some(close) = self.stream.as_mut().and_then(|stream| stream.close.take()) {
            let wait = match close {
                session::Close::NotLeader { leader_address, retry_ms } => {
                    self.follow_redirect(&leader_address.unwrap_or_default(), retry_ms, rng)
                }
                _ => 50 + rng.below(500),
            };
            self.cut(now, wait, rng, faults, readings);
            busy = true;
        }
        if self.stream.as_ref().is_some_and(|stream| stream.leaves_at.is_some_and(|at| now >= at)) {
            self.cut(now, 0, rng, faults, readings);
            busy = true;
        }
        busy
    }

    fn say_hello(&mut self, now: u64, rng: &mut Rng, faults: Faults, readings: &mut Readings) -> bool {
        let ready = self.agent.is_ready_for_hello();
        let Some((_, controller, server, announced_role)) =
            self.waiting.take_if(|(since, ..)| ready || now >= *since + HELLO_WAIT_MS)
        else {
            return false;
        };
        self.stream = Some(Stream {
            controller,
            session: now,
            server,
            down: VecDeque::new(),
            up: VecDeque::new(),
            dead_link: false,
            reads_from: now,
            close: None,
            announced_role,
            leaves_at: None,
            unanswered: false,
        });
        self.agent.sizes = self.sizes;
        self.feed(now, Event::Connected { response_ms: ANSWER_MS }, rng, faults, readings);
        true
    }

    fn feed(&mut self, now: u64, event: Event, rng: &mut Rng, faults: Faults, readings: &mut Readings) {
        self.agent.handle(event);
        self.drain(now, rng, faults, readings);
    }

    /// Runs the agent until it is idle or exits.
    fn drain(&mut self, now: u64, rng: &mut Rng, faults: Faults, readings: &mut Readings) {
        while self.starts_at.is_none()
            && let Some(output) = self.agent.step(now * 1_000)
        {
            match (output, &mut self.stream) {
                (Output::Core(effect), _) => self.perform(now, effect, rng, faults, readings),
                (Output::Queued(Input::Members(change)), _) => {
                    if let Some((what, mark)) = marks_of(&change.set, &change.change) {
                        self.mark(what, mark);
                    }
                }
                (Output::Send(message), Some(stream)) if !stream.dead_link => {
                    faults.carry(rng, &mut stream.up, message)
                }
                (Output::SampleTraffic, _) => self.agent.handle(Event::Traffic(self.proxy.traffic())),
                (Output::LeaderUnsure, Some(stream)) => stream.leaves_at = Some(now + rng.below(500)),
                (Output::Close(close), Some(stream)) => stream.close = Some(close),
                _ => {}
            }
        }
    }

    /// Performs one effect, unless the agent crashes first.
    fn perform(&mut self, now: u64, effect: Effect, rng: &mut Rng, faults: Faults, readings: &mut Readings) {
        if rng.one_in(faults.die_at_effect) {
            if rng.one_in(2) {
                self.volume.tear(&effect);
            }
            return self.crash(now, rng, readings);
        }
        match (self.volume.perform(&effect), effect) {
            (Some(done), Effect::Replace { file, .. }) => {
                let len = done.then(|| self.volume.file(file).len() as u64);
                self.completions.push_back((now, Input::Replaced { file, len }));
            }
            (Some(true), _) => {}
            (Some(false), effect) => {
                let file = effect.file().expect("every write has its file");
                self.agent.handle(Event::Core(Input::VolumeFailed { file, message: "no space left".to_owned() }));
            }
            (None, effect) => self.call(now, effect, rng, readings),
        }
    }

    fn call(&mut self, now: u64, effect: Effect, rng: &mut Rng, readings: &mut Readings) {
        if let Effect::PutMembers { set, .. } | Effect::PatchMembers { set, .. } = &effect {
            self.updating = Some(Arc::clone(set));
        }

        // Until the agent notices a crash, its calls go to the old connection and get no response.
        let is_local =
            matches!(effect, Effect::Check { .. } | Effect::Compact(_) | Effect::Report(_) | Effect::Fatal(_));
        if !is_local && self.completions.iter().any(|(_, input)| matches!(input, Input::Down)) {
            return;
        }
        let soon = now + rng.below(5);
        let completion = match effect {
            Effect::Reload { journal, commit } => {
                let is_first = self.proxy.state.is_empty();
                let result = self.proxy.reload(&self.volume, readings, &journal, commit);
                if result == Err(CallError::Gone) {
                    return self.crash_proxy(now, readings);
                }
                self.look_at_members(is_first, readings);
                let done = (now + self.reload_ms, Input::Reloaded { result, timings: Timings::default() });
                return self.completions.push_back(done);
            }
            Effect::ReadBack => Input::ReadBack { result: Ok(self.proxy.config()), took_us: 1 },
            Effect::Check { journal, commit } => {
                Input::Checked { dead: Proxy::check(&self.volume, readings, &journal, commit) }
            }
            Effect::ListUpstreams => {
                let sets = self.proxy.sets.iter().map(|(name, set)| (Arc::clone(name), set.digest)).collect();
                Input::Upstreams(sets)
            }
            Effect::GetMembers { set } => Input::MembersRead(self.proxy.sets.get(&set).map(|set| set.members.to_vec())),
            Effect::PutMembers { set, members } => {
                self.members_changed_at = now;
                Input::MembersUpdated(Ok(Some(self.proxy.put(set, &members))))
            }
            // The proxy rejects a whole batch if one set is invalid.
            Effect::PutMemberSets(_) if rng.one_in(8) => Input::MemberSetsPut(Err(CallError::Refused(String::new()))),
            Effect::PutMemberSets(batch) => {
                self.members_changed_at = now;
                let digests = batch.sets.into_iter().map(|(set, members)| self.proxy.put(set, &members));
                Input::MemberSetsPut(Ok(digests.collect()))
            }
            Effect::PatchMembers { set, base, add, remove } => {
                self.members_changed_at = now;
                Input::MembersUpdated(self.proxy.patch(set, base, &add, &remove).map(Some))
            }
            Effect::DeleteMembers { set } => {
                self.look_at_drop(&set, readings);
                self.proxy.sets.remove(&set);
                Input::MembersUpdated(Ok(None))
            }
            Effect::Compact(content) => {
                assert!(self.compaction.is_none(), "{}: two concurrent compactions", self.name);
                self.compaction = Some((now + rng.below(COMPACTION_MS), content));
                return;
            }
            Effect::Report(Report::Applied { version, root, .. }) => return self.check(version, root, readings),
            Effect::Report(Report::Refused { root, transient: false, .. }) => {
                self.refused.entry(root).or_insert(0);
                return;
            }
            // An agent cannot tell two injected crashes from a set that causes them. Its restart ends the refusal.
            Effect::Report(Report::MembersRefused { set, code: rejection::CRASHED, .. }) => {
                let crashes = self.interrupted.iter().filter(|name| **name == set).count();
                assert!(crashes >= 2, "{} blamed {set}, but {crashes} crashes interrupted its updates", self.name);
                return self.exit(now);
            }
            Effect::Report(_) => return,
            Effect::Fatal(_) => return self.exit(now),
            other => panic!("{other:?} is an effect on files"),
        };
        let is_update = matches!(completion, Input::MembersUpdated(_) | Input::MemberSetsPut(_));
        self.completions.push_back((soon + if is_update { self.member_ms } else { 0 }, completion));
    }
}
