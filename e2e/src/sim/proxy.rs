//! This module simulates `scalwsd` and its volume, which outlives both the agent and the proxy.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent::core::{CallError, Effect, File, VolumeImage};
use bytes::Bytes;
use config::{Body, Kind, MemberSource, Name, ResourceId, Share, State};
use proxy_api::admin::{ConfigResponse, NotLive, ReloadResponse, codes};
use proxy_api::members::{MemberSet, MembersReplay};
use proxy_api::traffic::TrafficSample;
use proxy_api::{Digest, Key, Lines, Replay, RestoredConfig, RestoredMembers, Tree, digest};
use push::Version;

use super::manifests::{DEADLY, HARMFUL, NAMESPACES, UNBUILT};

#[derive(Clone, Debug, Default)]
pub(crate) struct Volume {
    config: Vec<u8>,
    /// The temporary, possibly partial, output of a compaction.
    beside: Option<Vec<u8>>,
    members: Vec<u8>,
    pub(crate) keys: BTreeMap<Digest, Bytes>,
    /// Whether writes fail for lack of space.
    pub(crate) full: bool,
}

impl Volume {
    /// Returns what an agent reads at startup.
    pub(crate) fn image(&mut self) -> VolumeImage {
        // Opening a real volume also discards the temporary file.
        self.beside = None;
        VolumeImage {
            config: RestoredConfig::read(&self.config.as_slice()).expect("a journal in memory"),
            members: RestoredMembers::read(&self.members.as_slice()).expect("a journal in memory"),
            keys: self.keys.keys().copied().collect(),
        }
    }

    pub(crate) fn file(&mut self, file: File) -> &mut Vec<u8> {
        match file {
            File::Config => &mut self.config,
            File::Members => &mut self.members,
        }
    }

    /// Writes half of an append, as a crash would.
    pub(crate) fn tear(&mut self, effect: &Effect) {
        if let Effect::Append { file, lines } = effect {
            let half = lines.len() / 2;
            self.file(*file).extend_from_slice(&lines.to_vec()[..half]);
        }
    }

    /// Writes the compacted journal to the temporary file, or only `half` of it.
    pub(crate) fn compact(&mut self, content: &Lines, half: bool) {
        self.beside = None;
        if self.full {
            return;
        }
        let mut new = content.to_vec();
        new.truncate(if half { new.len() / 2 } else { new.len() });
        self.beside = Some(new);
    }

    /// Renames the temporary file into place and returns its length.
    pub(crate) fn adopt(&mut self) -> Option<u64> {
        self.config = self.beside.take()?;
        Some(self.config.len() as u64)
    }

    /// Performs a file effect and returns whether it succeeded, or `None` for other effects.
    pub(crate) fn perform(&mut self, effect: &Effect) -> Option<bool> {
        let full = self.full;
        match effect {
            Effect::WriteKey { .. } | Effect::Append { .. } | Effect::Replace { .. } if full => Some(false),
            Effect::WriteKey { digest, bytes } => {
                self.keys.insert(*digest, Bytes::copy_from_slice(bytes.bytes()));
                Some(true)
            }
            Effect::UnlinkKeys(digests) => {
                self.keys.retain(|digest, _| !digests.contains(digest));
                Some(true)
            }
            Effect::Append { file, lines } => {
                self.file(*file).extend(lines.to_vec());
                Some(true)
            }
            Effect::Truncate { file, len } => {
                let len = usize::try_from(*len).unwrap_or(usize::MAX);
                self.file(*file).truncate(len);
                Some(true)
            }
            Effect::Replace { file, content } => {
                *self.file(*file) = content.to_vec();
                Some(true)
            }
            _ => None,
        }
    }
}

/// The properties of a decoded resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reading {
    /// The resources it refers to.
    pub(crate) names: Vec<Key>,
    /// Loading it kills the proxy.
    pub(crate) deadly: bool,
    /// The proxy cannot build it.
    pub(crate) unbuilt: bool,
    /// The member set behind a pool.
    pub(crate) set: Option<Arc<str>>,
}

/// State shared by all pods, including a cache of decoded resources.
#[derive(Debug, Default)]
pub(crate) struct Readings {
    by_leaf: BTreeMap<Digest, Arc<Reading>>,
    /// The root of each applied version per fleet, on which all pods must agree.
    pub(crate) roots: BTreeMap<(usize, Version), Digest>,
}

impl Readings {
    /// Reads a resource with the code that the real proxy loads it with.
    pub(crate) fn of(&mut self, key: &Key, body: &Bytes) -> Arc<Reading> {
        let leaf = digest::leaf(key, body);
        Arc::clone(self.by_leaf.entry(leaf).or_insert_with(|| Arc::new(read(key, body))))
    }
}

fn read(key: &Key, body: &Bytes) -> Reading {
    let kind: Kind = key.kind.parse().expect("the controller sends known kinds");
    let id = ResourceId { kind, name: Name::from_wire(&*key.name) };
    let loaded = config::load(id, body).expect("every envelope decodes");
    let mut reading = Reading::default();
    let mut name = |kind: Kind, name: Name| reading.names.push(Key::new(kind.as_str(), name.as_str()));
    match loaded.state {
        State::Live(Body::Fragment(fragment)) => {
            for action in fragment.actions {
                let config::Action::Forward(forward) = action.action else { continue };
                for share in forward.shares {
                    if let Share::Pool { name: pool, .. } = share {
                        reading.deadly |= pool.service == DEADLY;
                        reading.unbuilt |= pool.service == UNBUILT;
                        name(Kind::Pool, pool.to_name());
                    }
                }
            }
        }
        State::Live(Body::Host(host)) => {
            if let Some(config::HostTls::Terminate { certificates, .. }) = host.tls {
                for certificate in certificates.iter() {
                    name(Kind::Certificate, certificate.to_name());
                }
            }
        }
        State::Live(Body::Pool(pool)) => {
            if let MemberSource::Set(set) = pool.members {
                reading.set = Some(set.to_string().into());
            }
        }
        State::Live(_) | State::Disabled(_) => {}
        State::NotLive { message, .. } => panic!("translate made a body that scalwsd refuses: {key}: {message}"),
    }
    reading
}

/// A model of the admin API of `scalwsd`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Proxy {
    starts: u64,
    journal: Option<String>,
    commit: u64,
    /// The active resources.
    pub(crate) state: BTreeMap<Key, Bytes>,
    pub(crate) sets: BTreeMap<Arc<str>, MemberSet>,
    not_live: Vec<NotLive>,
    /// Whether it refuses every configuration as a whole.
    pub(crate) refuses: bool,
    pub(crate) crashes: u64,
}

impl Proxy {
    fn root(&self) -> Digest {
        let mut tree = Tree::default();
        for (key, body) in &self.state {
            tree.insert(key.clone(), digest::leaf(key, body));
        }
        tree.root()
    }

    /// Starts on the accepted state of the volume, without agent or controller.
    pub(crate) fn start(&mut self, volume: &Volume, readings: &mut Readings) {
        self.starts += 1;
        let replay = Replay::of(&volume.config);
        self.state = replay.resources.iter().map(|(key, stored)| (key.clone(), stored.body.clone())).collect();
        (self.journal, self.commit) = (replay.journal, replay.head.map_or(0, |head| head.commit));
        self.sets = MembersReplay::of(&volume.members).sets;
        self.judge(readings);
    }

    fn judge(&mut self, readings: &mut Readings) {
        let unbuilt = self.state.iter().filter(|(key, body)| readings.of(key, body).unbuilt);
        self.not_live = unbuilt
            .map(|(key, _)| NotLive {
                resource: key.to_string(),
                code: codes::UNSUPPORTED.to_owned(),
                message: "not built yet".to_owned(),
            })
            .collect();
    }

    /// `GET /v1/config`.
    pub(crate) fn blocks(&self, user_agent: &str) -> bool {
        let is_policy = |key: &Key| matches!(&*key.kind, "listener" | "policy");
        self.state.iter().any(|(key, body)| is_policy(key) && String::from_utf8_lossy(body).contains(user_agent))
    }

    /// Returns the traffic of eight clients to each of the fleet's kept hosts.
    pub(crate) fn traffic(&self) -> TrafficSample {
        let status = if self.blocks(HARMFUL) { 403 } else { 200 };
        let mut sample = TrafficSample::default();
        for namespace in NAMESPACES[1] {
            (1..=8).for_each(|client| sample.record(namespace, namespace, [10, 0, 0, client].into(), status));
        }
        sample
    }

    pub(crate) fn config(&self) -> ConfigResponse {
        ConfigResponse {
            start: format!("start-{}", self.starts),
            version: "simulated".to_owned(),
            schema: 1,
            has_rate_limit_store: false,
            journal: self.journal.clone(),
            commit: self.commit,
            root: self.root(),
            not_live: self.not_live.clone(),
            listening: Vec::new(),
        }
    }

    /// The state of a commit and the resources that it puts.
    fn read(volume: &Volume, journal: &str, commit: u64) -> Option<(BTreeMap<Key, Bytes>, Vec<Key>)> {
        let replay = Replay::of(&volume.config);
        if replay.journal.as_deref() != Some(journal) {
            return None;
        }
        let mut state: BTreeMap<Key, Bytes> =
            replay.resources.into_iter().map(|(key, stored)| (key, stored.body)).collect();
        if replay.head.is_some_and(|head| head.commit == commit) {
            return Some((state, Vec::new()));
        }
        let mut puts = Vec::new();
        for change in replay.open.filter(|open| open.commit.id == commit)?.changes {
            match change.put {
                Some(put) => {
                    for secret in put.secrets.iter() {
                        assert!(volume.keys.contains_key(secret), "{} loads without its key", change.key);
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

    /// `POST /v1/reload`. A deadly resource crashes the proxy.
    pub(crate) fn reload(
        &mut self,
        volume: &Volume,
        readings: &mut Readings,
        journal: &str,
        commit: u64,
    ) -> Result<ReloadResponse, CallError> {
        if self.refuses {
            return Err(CallError::Refused("unusable".to_owned()));
        }
        let Some((state, _)) = Proxy::read(volume, journal, commit) else {
            return Err(CallError::Refused(format!("no commit {commit}")));
        };
        if state.iter().any(|(key, body)| readings.of(key, body).deadly) {
            self.crashes += 1;
            return Err(CallError::Gone);
        }
        self.state = state;
        (self.journal, self.commit) = (Some(journal.to_owned()), commit);
        self.judge(readings);
        Ok(ReloadResponse { root: self.root(), changed: 0, not_live: self.not_live.clone() })
    }

    /// Models `scalwsd check`: returns the resources of a commit that crash the proxy.
    pub(crate) fn check(volume: &Volume, readings: &mut Readings, journal: &str, commit: u64) -> Vec<Key> {
        let Some((state, puts)) = Proxy::read(volume, journal, commit) else { return Vec::new() };
        puts.into_iter().filter(|key| readings.of(key, &state[key]).deadly).collect()
    }

    /// PUT of a member set.
    pub(crate) fn put(&mut self, set: Arc<str>, members: &[Arc<str>]) -> Digest {
        let taken = MemberSet::new(&set, members.to_vec());
        let digest = taken.digest;
        self.sets.insert(set, taken);
        digest
    }

    /// PATCH of a member set, which conflicts if `base` does not match.
    pub(crate) fn patch(
        &mut self,
        set: Arc<str>,
        base: Digest,
        add: &[Arc<str>],
        remove: &[Arc<str>],
    ) -> Result<Digest, CallError> {
        let has = self.sets.get(&set).map_or(digest::members(&set, []), |held| held.digest);
        match self.sets.get(&set) {
            Some(held) if held.digest == base => {
                let taken = held.changed(&set, add, remove);
                let digest = taken.digest;
                self.sets.insert(set, taken);
                Ok(digest)
            }
            _ => Err(CallError::Conflict(has)),
        }
    }
}
