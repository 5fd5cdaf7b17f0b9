//! This module runs the production agent against a stub proxy that accepts everything immediately.

use std::sync::Arc;

use agent::core::{Effect, File, Input, Report, VolumeImage};
use agent::state_machine::{self, Output};
use anyhow::{Context, Result, bail};
use prost::Message;
use proto::v1::ControllerMessage;
use proxy_api::Digest;
use proxy_api::admin::{ConfigResponse, ReloadResponse};
use push::agent_session::Timings;

pub(super) struct Agent {
    agent: state_machine::Agent,
    /// What `scalwsd` would run.
    runs: ConfigResponse,
    /// The root of the transfer in progress.
    loads: Option<Digest>,
    /// Encoded, for the controller.
    replies: Vec<Vec<u8>>,
    /// Bytes appended to the journals.
    pub(super) journaled: u64,
}

impl Agent {
    /// Creates an agent with an empty volume and queues its Hello.
    pub(super) fn connect() -> Result<Agent> {
        let mut agent = state_machine::Agent::open(VolumeImage::default(), "counts", 0);
        let root = agent.core.facts().root;
        let runs = ConfigResponse {
            start: "counts".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            schema: config::SCHEMA_VERSION,
            has_rate_limit_store: false,
            journal: None,
            commit: 0,
            root,
            not_live: Vec::new(),
            listening: Vec::new(),
        };
        let mut agent = Agent { agent, runs: runs.clone(), loads: None, replies: Vec::new(), journaled: 0 };
        agent.handle(state_machine::Input::Core(Input::Up(runs)))?;
        agent.handle(state_machine::Input::Connected { response_ms: u64::MAX })?;
        Ok(agent)
    }

    pub(super) fn replies(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.replies)
    }

    pub(super) fn receive(&mut self, message: &[u8]) -> Result<()> {
        self.handle(state_machine::Input::Received(ControllerMessage::decode(message)?))
    }

    fn handle(&mut self, event: state_machine::Input) -> Result<()> {
        self.agent.handle(event);
        while let Some(output) = self.agent.step(0) {
            match output {
                Output::Core(effect) => self.perform(effect)?,
                Output::Send(message) => self.replies.push(message.encode_to_vec()),
                Output::Queued(Input::Transfer(transfer)) => self.loads = Some(transfer.root),
                Output::Queued(_)
                | Output::Welcomed(..)
                | Output::LeaderUnsure
                | Output::SampleTraffic
                | Output::Query(_) => {}
                Output::Close(close) => bail!("the agent closed the stream: {close:?}"),
            }
        }
        Ok(())
    }

    fn perform(&mut self, effect: Effect) -> Result<()> {
        let reply = match effect {
            Effect::Append { lines, .. } => {
                self.journaled += lines.len() as u64;
                return Ok(());
            }
            Effect::WriteKey { .. } | Effect::UnlinkKeys(_) | Effect::Truncate { .. } => return Ok(()),
            Effect::Compact(content) => Input::Replaced { file: File::Config, len: Some(content.len() as u64) },
            Effect::Replace { file, .. } => Input::Replaced { file, len: Some(0) },
            Effect::Reload { journal, commit } => {
                self.runs.root = self.loads.take().context("a reload without a transfer")?;
                (self.runs.journal, self.runs.commit) = (Some((*journal).to_owned()), commit);
                let reply = ReloadResponse { root: self.runs.root, changed: 0, not_live: Vec::new() };
                Input::Reloaded { result: Ok(reply), timings: Timings::default() }
            }
            Effect::ReadBack => Input::ReadBack { result: Ok(self.runs.clone()), took_us: 0 },
            Effect::PutMembers { set, members } => {
                let digest = proxy_api::digest::members(&set, members.iter().map(|member| &**member));
                Input::MembersUpdated(Ok(Some(digest)))
            }
            Effect::PutMemberSets(batch) => {
                let digest = |(set, members): &(Arc<str>, Arc<[Arc<str>]>)| {
                    proxy_api::digest::members(set, members.iter().map(|member| &**member))
                };
                Input::MemberSetsPut(Ok(batch.sets.iter().map(digest).collect()))
            }
            Effect::PatchMembers { set, base, add, remove } => self.patch(&set, base, &add, &remove)?,
            Effect::DeleteMembers { .. } => Input::MembersUpdated(Ok(None)),
            Effect::ListUpstreams => Input::Upstreams(Vec::new()),
            Effect::Report(Report::Applied { .. } | Report::LocalStateChanged | Report::MembersApplied { .. }) => {
                return Ok(());
            }
            Effect::Report(_) | Effect::GetMembers { .. } | Effect::Check { .. } | Effect::Fatal(_) => {
                bail!("the agent wants {effect:?}")
            }
        };
        self.agent.handle(state_machine::Input::Core(reply));
        Ok(())
    }

    fn patch(&self, set: &str, base: Digest, add: &[Arc<str>], remove: &[Arc<str>]) -> Result<Input> {
        let held = self.agent.core.member_set(set).with_context(|| format!("unknown member set {set}"))?;
        let result = if held.digest == base { Ok(Some(held.changed(set, add, remove).digest)) } else { bail!("{set}") };
        Ok(Input::MembersUpdated(result))
    }
}
