//! Models a volume and `scalwsd` in memory, with crash injection.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use agent::core::{AgentCore, CallError, Effect, File, Input, MemberChange, Report, VolumeImage};
use bytes::Bytes;
use proxy_api::admin::{ConfigResponse, NotLive, ReloadResponse};
use proxy_api::members::{MemberSet, MembersReplay};
use proxy_api::packed::{Resource, Resources};
use proxy_api::{Digest, Key, Lines, MemberTree, Replay, RestoredConfig, RestoredMembers, Tree, digest};
use push::agent_session::{MembersChange, Timings, Transfer};
use push::{Prefix, Secret, Version};

/// A desired configuration: bodies with the secrets that they reference.
pub type Desired = BTreeMap<Key, (Bytes, Vec<Digest>)>;

/// The files of a volume.
#[derive(Clone, Debug, Default)]
pub struct Volume {
    pub config: Vec<u8>,
    /// A compacted journal that has not been renamed yet.
    pub compacted: Option<Vec<u8>>,
    pub members: Vec<u8>,
    pub keys: BTreeMap<Digest, Vec<u8>>,
    /// Writes that make the volume larger than this fail half-way.
    pub limit: Option<usize>,
}

impl Volume {
    pub fn image(&self) -> VolumeImage {
        let right = self.keys.iter().filter(|(digest, bytes)| Digest::of(bytes) == **digest);
        VolumeImage {
            config: RestoredConfig::read(&self.config.as_slice()).expect("a journal in memory"),
            members: RestoredMembers::read(&self.members.as_slice()).expect("a journal in memory"),
            keys: right.map(|(digest, _)| *digest).collect(),
        }
    }

    pub fn file(&mut self, file: File) -> &mut Vec<u8> {
        match file {
            File::Config => &mut self.config,
            File::Members => &mut self.members,
        }
    }

    fn room(&self) -> usize {
        let used = self.config.len() + self.members.len() + self.keys.values().map(Vec::len).sum::<usize>();
        self.limit.map_or(usize::MAX, |limit| limit.saturating_sub(used))
    }

    /// Returns `None` for a non-file effect and `false` if the volume is full.
    pub fn perform(&mut self, effect: &Effect) -> Option<bool> {
        let room = self.room();
        Some(match effect {
            Effect::WriteKey { bytes, .. } if bytes.bytes().len() > room => false,
            Effect::WriteKey { digest, bytes } => {
                self.keys.insert(*digest, bytes.bytes().to_vec());
                true
            }
            Effect::UnlinkKeys(digests) => {
                self.keys.retain(|digest, _| !digests.contains(digest));
                true
            }
            Effect::Append { file, lines } => {
                let fits = lines.len().min(room);
                self.file(*file).extend_from_slice(&lines.to_vec()[..fits]);
                fits == lines.len()
            }
            Effect::Truncate { file, len } => {
                let len = usize::try_from(*len).expect("a file in memory");
                assert!(len <= self.file(*file).len(), "a cut never makes a file longer");
                self.file(*file).truncate(len);
                true
            }
            Effect::Replace { content, .. } if content.len() > room => false,
            Effect::Replace { file, content } => {
                *self.file(*file) = content.to_vec();
                true
            }
            _ => return None,
        })
    }
}

impl Volume {
    /// Writes a compacted journal. Returns `false` if the volume is full.
    fn compact(&mut self, content: &Lines) -> bool {
        let new = content.to_vec();
        self.compacted = (new.len() <= self.room()).then_some(new);
        self.compacted.is_some()
    }

    /// Renames the compacted journal into place and returns its length.
    fn adopt(&mut self) -> Option<u64> {
        self.config = self.compacted.take()?;
        Some(self.config.len() as u64)
    }
}

/// A model of `scalwsd` as the agent observes it.
#[derive(Clone, Debug, Default)]
pub struct Scalwsd {
    pub starts: u64,
    pub crashes: u64,
    /// The validity in the last `PUT /v1/freshness`.
    pub valid_ms: Option<u32>,
    /// The validity of the outage report in that request.
    pub outage_ms: u32,
    journal: Option<String>,
    commit: u64,
    pub state: BTreeMap<Key, Bytes>,
    pub sets: BTreeMap<Arc<str>, MemberSet>,
    pub not_live: Vec<NotLive>,
    /// Bodies that crash it.
    pub crashing: BTreeSet<Bytes>,
    /// Whether `check` fails to find them.
    pub check_is_blind: bool,
    /// The number of reloads aborted without a crash.
    pub aborted_reloads: u64,
    /// Bodies that make it reject a reload.
    pub refused: BTreeSet<Bytes>,
    /// A member that crashes it.
    pub crashing_member: Option<Arc<str>>,
    /// How many more calls of `GET /v1/upstreams` get an error.
    pub failing_lists: u32,
    /// Whether it rejects `PUT /v1/upstreams`.
    pub rejects_batches: bool,
    /// The bodies of all calls of `POST /v1/views`.
    pub queries: Vec<Bytes>,
    /// The number of those calls.
    pub batches: u64,
}

impl Scalwsd {
    pub fn root(&self) -> Digest {
        let mut tree = Tree::default();
        for (key, body) in &self.state {
            tree.insert(key.clone(), digest::leaf(key, body));
        }
        tree.root()
    }

    pub fn start(&mut self, volume: &Volume) {
        self.starts += 1;
        let replay = Replay::of(&volume.config).unless_corrupt();
        self.state = replay.resources.iter().map(|(k, s)| (k.clone(), s.body.clone())).collect();
        (self.journal, self.commit) = (replay.journal, replay.head.map_or(0, |h| h.commit));
        self.sets = MembersReplay::of(&volume.members).sets;
    }

    pub fn config(&self) -> ConfigResponse {
        ConfigResponse {
            start: format!("start-{}", self.starts),
            version: "test".to_owned(),
            schema: 1,
            has_rate_limit_store: false,
            journal: self.journal.clone(),
            commit: self.commit,
            root: self.root(),
            not_live: self.not_live.clone(),
            listening: Vec::new(),
        }
    }

    /// The state of a commit in a journal, accepted or open.
    pub fn read(volume: &Volume, journal: &str, commit: u64) -> Option<(BTreeMap<Key, Bytes>, Vec<Key>)> {
        let replay = Replay::of(&volume.config);
        let mut state: BTreeMap<Key, Bytes> = replay.resources.into_iter().map(|(k, s)| (k, s.body)).collect();
        if replay.journal.as_deref() != Some(journal) {
            return None;
        }
        if replay.head.is_some_and(|head| head.commit == commit) {
            return Some((state, Vec::new()));
        }
        let open = replay.open.filter(|open| open.commit.id == commit)?;
        let mut puts = Vec::new();
        for change in open.changes {
            match change.put {
                Some(put) => {
                    for secret in put.secrets.iter() {
                        assert!(volume.keys.contains_key(secret), "a key file stands before the commit that names it");
                    }
                    puts.push(change.key.clone());
                    state.insert(change.key, put.body(&volume.config));
                }
                None => {
                    state.remove(&change.key);
                }
            }
        }
        Some((state, puts))
    }

    pub fn reload(&mut self, volume: &Volume, journal: &str, commit: u64) -> Result<ReloadResponse, CallError> {
        let Some((state, _)) = Scalwsd::read(volume, journal, commit) else {
            return Err(CallError::Journal(format!("no commit {commit}")));
        };
        if state.values().any(|body| self.crashing.contains(body)) {
            return Err(CallError::Gone);
        }
        if state.values().any(|body| self.refused.contains(body)) {
            return Err(CallError::Refused("unusable".to_owned()));
        }
        self.state = state;
        (self.journal, self.commit) = (Some(journal.to_owned()), commit);
        Ok(ReloadResponse { root: self.root(), changed: 0, not_live: self.not_live.clone() })
    }
}

/// The process that crashes before an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    Agent,
    /// The agent, in the middle of a write.
    AgentTorn,
    Both,
    Scalwsd,
}

/// An agent core with its volume and its `scalwsd`.
pub struct Model {
    pub core: AgentCore,
    pub volume: Volume,
    pub scalwsd: Scalwsd,
    pub reports: Vec<Report>,
    pub effects: u64,
    pub kill: Option<(u64, Crash)>,
    pub fatal: Option<String>,
    pub secrets: BTreeMap<Digest, Vec<u8>>,
    /// Whether a compaction lasts until [`Model::end_compaction`].
    pub slow_compaction: bool,
    pub compacting: Option<Lines>,
    boots: u64,
}

impl Model {
    pub fn new() -> Model {
        let (core, effects) = AgentCore::open(VolumeImage::default(), "boot-0");
        let mut model = Model {
            core,
            volume: Volume::default(),
            scalwsd: Scalwsd::default(),
            reports: Vec::new(),
            effects: 0,
            kill: None,
            fatal: None,
            secrets: BTreeMap::new(),
            slow_compaction: false,
            compacting: None,
            boots: 0,
        };
        model.perform(effects);
        model.scalwsd.start(&model.volume);
        model.feed(Input::Up(model.scalwsd.config()));
        model
    }

    pub fn restart_agent(&mut self) {
        self.boots += 1;
        // Opening the volume removes an unfinished compaction.
        (self.compacting, self.volume.compacted) = (None, None);
        let (core, effects) = AgentCore::open(self.volume.image(), &format!("boot-{}", self.boots));
        self.core = core;
        self.perform(effects);
        let response = self.scalwsd.config();
        self.feed(Input::Up(response));
    }

    pub fn restart_scalwsd(&mut self) {
        self.scalwsd.crashes += 1;
        self.scalwsd.start(&self.volume);
    }

    pub fn feed(&mut self, input: Input) {
        let effects = self.core.step(input);
        self.perform(effects);
    }

    pub fn end_compaction(&mut self) {
        let content = self.compacting.take().expect("a journal is being written");
        self.volume.compact(&content);
        let len = self.volume.adopt();
        self.feed(Input::Replaced { file: File::Config, len });
    }

    fn perform(&mut self, effects: Vec<Effect>) {
        let mut queue: VecDeque<Effect> = effects.into();
        let mut failed: BTreeSet<File> = BTreeSet::new();
        let mut responses: VecDeque<Input> = VecDeque::new();
        loop {
            let Some(effect) = queue.pop_front() else {
                let Some(response) = responses.pop_front() else { return };
                failed.clear();
                queue = self.core.step(response).into();
                continue;
            };
            if effect.file().is_some_and(|file| failed.contains(&file)) {
                continue;
            }
            self.effects += 1;
            if let Some((_, crash)) = self.kill.take_if(|(at, _)| *at == self.effects) {
                match (crash, &effect) {
                    (Crash::AgentTorn, Effect::Append { file, lines }) => {
                        self.volume.file(*file).extend_from_slice(&lines.to_vec()[..lines.len() / 2]);
                    }
                    (Crash::AgentTorn, Effect::Compact(content)) => {
                        self.volume.compact(content);
                    }
                    _ => {}
                }
                match crash {
                    Crash::Both => {
                        self.restart_scalwsd();
                        return self.restart_agent();
                    }
                    Crash::Agent | Crash::AgentTorn => return self.restart_agent(),
                    Crash::Scalwsd => {
                        self.restart_scalwsd();
                        responses.push_back(Input::Down);
                        responses.push_back(Input::Up(self.scalwsd.config()));
                        match effect {
                            // A compaction is unaffected and is handled below.
                            Effect::Compact(_) => {}
                            Effect::Report(report) => {
                                self.reports.push(report);
                                continue;
                            }
                            // A call on the closed connection gets no response.
                            other => {
                                let _none_if_a_call = self.volume.perform(&other);
                                continue;
                            }
                        }
                    }
                }
            }
            if let Effect::Compact(content) = effect {
                if self.slow_compaction {
                    let before = self.compacting.replace(content);
                    assert_eq!(before, None, "one at a time");
                    continue;
                }
                self.volume.compact(&content);
                // The rename is an effect of its own.
                self.effects += 1;
                match self.kill.take_if(|(at, _)| *at == self.effects) {
                    None => {}
                    Some((_, Crash::Agent | Crash::AgentTorn)) => return self.restart_agent(),
                    Some((_, Crash::Both)) => {
                        self.restart_scalwsd();
                        return self.restart_agent();
                    }
                    Some((_, Crash::Scalwsd)) => {
                        self.restart_scalwsd();
                        responses.push_back(Input::Down);
                        responses.push_back(Input::Up(self.scalwsd.config()));
                    }
                }
                let len = self.volume.adopt();
                responses.push_back(Input::Replaced { file: File::Config, len });
                continue;
            }
            if let Some(done) = self.volume.perform(&effect) {
                match effect {
                    Effect::Replace { file, .. } => {
                        let len = done.then(|| self.volume.file(file).len() as u64);
                        responses.push_back(Input::Replaced { file, len });
                    }
                    other if !done => {
                        let file = other.file().expect("every write has its file");
                        failed.insert(file);
                        responses.push_back(Input::VolumeFailed { file, message: "no room".to_owned() });
                    }
                    _ => {}
                }
                continue;
            }
            self.call(effect, &mut responses);
        }
    }

    fn call(&mut self, effect: Effect, responses: &mut VecDeque<Input>) {
        let crashed = |model: &mut Model, responses: &mut VecDeque<Input>| {
            model.restart_scalwsd();
            responses.push_back(Input::Down);
            responses.push_back(Input::Up(model.scalwsd.config()));
        };
        match effect {
            Effect::Reload { journal, commit } => {
                let result = self.scalwsd.reload(&self.volume, &journal, commit);
                let gone = result == Err(CallError::Gone);
                responses.push_back(Input::Reloaded { result, timings: Timings::default() });
                if gone {
                    crashed(self, responses);
                }
            }
            Effect::ReadBack => {
                responses.push_back(Input::ReadBack { result: Ok(self.scalwsd.config()), took_us: 1 });
            }
            Effect::Check { journal, commit } => {
                let read = Scalwsd::read(&self.volume, &journal, commit);
                let (state, _) = read.expect("a commit that is checked is in the journal");
                let crashing = |key: &Key| !self.scalwsd.check_is_blind && self.scalwsd.crashing.contains(&state[key]);
                responses
                    .push_back(Input::Checked { dead: state.keys().filter(|key| crashing(key)).cloned().collect() });
            }
            Effect::ListUpstreams => {
                let sets = self.scalwsd.sets.iter().map(|(name, set)| (name.clone(), set.digest)).collect();
                responses.push_back(Input::Upstreams(sets));
            }
            Effect::GetMembers { set } => {
                responses.push_back(Input::MembersRead(self.scalwsd.sets.get(&set).map(|set| set.members.to_vec())));
            }
            Effect::PutMembers { set, members } => {
                if self.scalwsd.crashing_member.as_ref().is_some_and(|m| members.contains(m)) {
                    responses.push_back(Input::MembersUpdated(Err(CallError::Gone)));
                    return crashed(self, responses);
                }
                let taken = MemberSet::new(&set, members.to_vec());
                responses.push_back(Input::MembersUpdated(Ok(Some(taken.digest))));
                self.scalwsd.sets.insert(set, taken);
            }
            Effect::PutMemberSets(_) if self.scalwsd.rejects_batches => {
                responses.push_back(Input::MemberSetsPut(Err(CallError::Refused("method not allowed".to_owned()))));
            }
            Effect::PutMemberSets(batch) => {
                self.scalwsd.batches += 1;
                let mut digests = Vec::new();
                for (set, members) in batch.sets {
                    if self.scalwsd.crashing_member.as_ref().is_some_and(|m| members.contains(m)) {
                        responses.push_back(Input::MemberSetsPut(Err(CallError::Gone)));
                        return crashed(self, responses);
                    }
                    let taken = MemberSet::new(&set, members.to_vec());
                    digests.push(taken.digest);
                    self.scalwsd.sets.insert(set, taken);
                }
                responses.push_back(Input::MemberSetsPut(Ok(digests)));
            }
            Effect::PatchMembers { set, base, add, remove } => {
                let current = self.scalwsd.sets.get(&set);
                match current {
                    Some(current) if current.digest == base => {
                        let taken = current.changed(&set, &add, &remove);
                        responses.push_back(Input::MembersUpdated(Ok(Some(taken.digest))));
                        self.scalwsd.sets.insert(set, taken);
                    }
                    current => {
                        let has = current.map_or(digest::members(&set, []), |current| current.digest);
                        responses.push_back(Input::MembersUpdated(Err(CallError::Conflict(has))));
                    }
                }
            }
            Effect::DeleteMembers { set } => {
                self.scalwsd.sets.remove(&set);
                responses.push_back(Input::MembersUpdated(Ok(None)));
            }
            Effect::Report(report) => self.reports.push(report),
            Effect::Fatal(why) => self.fatal = Some(why),
            other => panic!("{other:?} is an effect on files"),
        }
    }

    /// Returns a transfer from the agent's state to the desired state.
    pub fn transfer_to(&mut self, desired: &Desired, version: (u64, u64)) -> Transfer {
        let current: BTreeMap<Key, Bytes> = {
            let resources = Replay::of(&self.volume.config).resources;
            self.core.config().tree().iter().map(|one| (one.key.clone(), resources[&one.key].body.clone())).collect()
        };
        let base_root = self.core.facts().root;
        let puts: Resources = desired
            .iter()
            .filter(|(key, (body, _))| current.get(*key) != Some(body))
            .map(|(key, (body, secrets))| Resource {
                key: key.clone(),
                body: body.clone(),
                leaf: digest::leaf(key, body),
                secrets: secrets.clone(),
            })
            .collect();
        let named: BTreeSet<Digest> = puts.iter().flat_map(|put| put.secrets.clone()).collect();
        let missing = named.iter().filter(|secret| !self.core.secrets().contains(secret));
        let blobs = missing.map(|secret| (*secret, Secret::new(self.secrets[secret].clone()))).collect();
        Transfer {
            version: Version::new(version.0, version.1),
            base_root,
            root: root_of(desired),
            puts,
            removes: current.keys().filter(|key| !desired.contains_key(*key)).cloned().collect(),
            blobs,
        }
    }

    pub fn push(&mut self, desired: &Desired, version: (u64, u64)) {
        let transfer = self.transfer_to(desired, version);
        self.feed(Input::Transfer(Box::new(transfer)));
    }

    pub fn secret(&mut self, text: &str) -> Digest {
        let digest = Digest::of(text.as_bytes());
        self.secrets.insert(digest, text.as_bytes().to_vec());
        digest
    }

    pub fn put_set(&mut self, seq: u64, set: &str, members: &[&str]) {
        let members: Vec<Arc<str>> = members.iter().map(|m| Arc::from(*m)).collect();
        let digest = Prefix::of(&MemberSet::new(set, members.clone()).digest);
        self.feed(Input::Members(MemberChange { seq, set: set.into(), change: MembersChange::Full(members), digest }));
    }

    /// Asserts the invariants of an idle agent.
    pub fn assert_consistent(&mut self) {
        assert_eq!(self.fatal, None);
        let facts = self.core.facts();
        let resources = Replay::of(&self.volume.config).resources;
        let current: BTreeMap<Key, Bytes> = resources.iter().map(|(k, s)| (k.clone(), s.body.clone())).collect();
        assert_eq!(self.scalwsd.state, current, "scalwsd runs what the agent accepted");
        let named: BTreeSet<Digest> = resources.values().flat_map(|s| s.secrets.iter().copied()).collect();
        let files: BTreeSet<Digest> = self.volume.keys.keys().copied().collect();
        assert_eq!(files, named, "exactly the keys that the accepted state names are on the volume");
        let replay = Replay::of(&self.volume.config);
        assert!(replay.corrupt.is_none(), "{:?}", replay.corrupt);
        assert_eq!(replay.head.map(|h| (Version::new(h.version.0, h.version.1), h.root)), facts.applied);
        assert_eq!(replay.tree.clone().root(), facts.root);
        let ours = self.core.member_sets();
        let theirs: BTreeMap<Arc<str>, Digest> = self.scalwsd.sets.iter().map(|(n, s)| (n.clone(), s.digest)).collect();
        assert_eq!(ours, theirs, "scalwsd has the member sets that the agent holds");
        let mut tree = MemberTree::default();
        for (name, set) in MembersReplay::of(&self.volume.members).sets {
            tree.insert(name, set.digest);
        }
        assert_eq!(tree.root(), facts.member_root);
    }
}

pub fn root_of(desired: &Desired) -> Digest {
    let mut tree = Tree::default();
    for (key, (body, _)) in desired {
        tree.insert(key.clone(), digest::leaf(key, body));
    }
    tree.root()
}

pub fn resource(desired: &mut Desired, name: &str, body: &str, secrets: &[Digest]) {
    let body = Bytes::from(format!("{{\"body\":\"{body}\"}}"));
    desired.insert(Key::new("fragment", name), (body, secrets.to_vec()));
}
