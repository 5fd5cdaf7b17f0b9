//! This agent runs the session of this build on a volume in memory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use e2e::swarm::volume::MemoryVolume;
use proto::v1::AgentMessage;
use proxy_api::digest::leaf;
use proxy_api::packed::Digests;
use proxy_api::{Digest, Key};
use push::Version;
use push::agent_session::{self, AgentSession, Effect, HelloFacts, LocalState, Transfer};
use serde::{Deserialize, Serialize};

/// The contents of `state.json`.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct FinalState {
    pub(super) version: String,
    pub(super) root: String,
    pub(super) member_root: String,
    pub(super) secrets: Vec<String>,
}

/// An in-memory volume that also tracks secrets.
#[derive(Default)]
pub(super) struct Volume {
    pub(super) stored: MemoryVolume,
    secrets: BTreeSet<Digest>,
    named: BTreeMap<Key, Vec<Digest>>,
    applied: Option<Version>,
}

impl LocalState for Volume {
    fn tree(&self) -> &dyn Digests<Key> {
        &self.stored.tree
    }

    fn members(&self) -> &dyn Digests<Arc<str>> {
        &self.stored.members
    }

    fn has_secret(&self, digest: &Digest) -> bool {
        self.secrets.contains(digest)
    }

    fn body(&self, key: &Key) -> Option<Bytes> {
        self.stored.bodies.get(key).cloned()
    }
}

impl Volume {
    fn apply(&mut self, transfer: &Transfer) -> Result<()> {
        self.secrets.extend(transfer.blobs.iter().map(|(digest, _)| *digest));
        for key in &transfer.removes {
            self.stored.tree.remove(key);
            self.named.remove(key);
            self.stored.bodies.remove(key);
        }
        for put in transfer.puts.iter() {
            self.stored.tree.insert(put.key.clone(), leaf(&put.key, &put.body));
            self.named.insert(put.key.clone(), put.secrets.clone());
            self.stored.bodies.insert(put.key.clone(), put.body.clone());
        }
        ensure!(self.stored.tree.root() == transfer.root, "a transfer leads to another root than the one it names");
        self.applied = Some(transfer.version);
        let named: BTreeSet<Digest> = self.named.values().flatten().copied().collect();
        self.secrets.retain(|secret| named.contains(secret));
        Ok(())
    }

    pub(super) fn final_state(&mut self) -> FinalState {
        FinalState {
            version: self.applied.map(|version| version.to_string()).unwrap_or_default(),
            root: self.stored.tree.root().to_string(),
            member_root: self.stored.members.root().to_string(),
            secrets: self.secrets.iter().map(ToString::to_string).collect(),
        }
    }

    pub(super) fn facts() -> HelloFacts {
        HelloFacts {
            boot_id: "boot".to_owned(),
            schema_version: 1,
            scalwsd_version: "0.0.0".to_owned(),
            scalwsd_state: "ready".to_owned(),
            ..HelloFacts::default()
        }
    }
}

pub(super) struct TestAgent {
    session: AgentSession,
    pub(super) volume: Volume,
}

impl TestAgent {
    pub(super) fn new() -> TestAgent {
        TestAgent { session: AgentSession::new(64 << 20), volume: Volume::default() }
    }

    /// Processes an input and returns the messages that the agent sends.
    pub(super) fn step(&mut self, now: u64, input: agent_session::Input) -> Result<Vec<AgentMessage>> {
        use agent_session::Input;
        let mut printed = Vec::new();
        let mut effects = VecDeque::from(self.session.step(now, input, &self.volume));
        while let Some(effect) = effects.pop_front() {
            let follows = match effect {
                Effect::Send(message) => {
                    printed.push(message);
                    None
                }
                Effect::Apply(transfer) => {
                    self.volume.apply(&transfer)?;
                    Some((transfer.version, transfer.root))
                }
                Effect::Adopt { version, root } => {
                    self.volume.applied = Some(version);
                    Some((version, root))
                }
                Effect::Members { seq, set, change, digest } => {
                    ensure!(self.volume.stored.change(&set, &change, digest), "{set}: wrong base or digest");
                    let root = self.volume.stored.members.root();
                    effects.extend(self.session.step(now, Input::MembersApplied { seq, root }, &self.volume));
                    None
                }
                Effect::Close(close) => bail!("the agent closes the stream: {close:?}"),
                Effect::RecordEpoch(_)
                | Effect::Welcomed { .. }
                | Effect::LeaderUnsure
                | Effect::SampleTraffic
                | Effect::Query(_) => None,
            };
            if let Some((version, root)) = follows {
                let applied = Input::Applied { version, root, timings: Default::default(), not_live: Vec::new() };
                effects.extend(self.session.step(now, applied, &self.volume));
            }
        }
        Ok(printed)
    }
}
