//! An agent group runs the real connection and session code against several controller replicas, without proxies.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent::connection::replicas::{Options, Replicas};
use agent::connection::{self, Opened};
use anyhow::{Context, Result, ensure};
use proxy_api::Digest;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinHandle;

use super::controller::{ENROLL, PUSH, advertised_ip};
use crate::swarm::agent::{StreamControl, SwarmAgent};
use crate::swarm::progress::Progress;

/// The agents that start at once. One thread cannot enroll thousands within their timeout.
const ENROLLING: usize = 200;

/// In-process agents, stopped on drop.
pub struct AgentGroup {
    progress: Arc<Progress>,
    /// Each agent is locked while its task runs.
    agents: Vec<Arc<Mutex<SwarmAgent>>>,
    tasks: Vec<JoinHandle<()>>,
}

struct Linked {
    response_ms: u64,
    unsure: tokio::sync::watch::Sender<bool>,
    opened: mpsc::Receiver<Opened>,
    next: Option<Opened>,
}

impl StreamControl for Linked {
    fn response_ms(&self) -> Option<u64> {
        Some(self.response_ms)
    }

    fn unsure(&mut self, unsure: bool) {
        self.unsure.send_replace(unsure);
    }

    async fn replaced(&mut self) {
        match self.opened.recv().await {
            Some(opened) => self.next = Some(opened),
            None => std::future::pending().await,
        }
    }
}

impl AgentGroup {
    /// Starts one agent per join token file.
    pub fn start(runtime: &Handle, controllers: u8, ca_file: &Path, tokens: &[PathBuf]) -> Result<AgentGroup> {
        AgentGroup::spawn(runtime, controllers, ca_file, tokens, |number, progress| {
            Ok(SwarmAgent::new(number, progress))
        })
    }

    /// Like [`AgentGroup::start`], but waits until all agents are current with `sets` member sets. Only one downloads
    /// the configuration, which they share until it changes, so that many agents with many routes fit on one machine.
    /// Agents after the first `decoding_agents` look up member updates in a shared cache.
    pub fn start_current(
        runtime: &Handle,
        controllers: u8,
        ca_file: &Path,
        tokens: &[PathBuf],
        sets: usize,
        decoding_agents: usize,
        limit: Duration,
    ) -> Result<AgentGroup> {
        let current = |group: AgentGroup| {
            let progress = &group.progress;
            ensure!(progress.wait_current(1, sets, group.len(), limit), "not all are current: {}", progress.describe());
            Ok(group)
        };
        let group = current(AgentGroup::start(runtime, controllers, ca_file, tokens.get(..1).context("no tokens")?)?)?;
        let first = Arc::clone(&group.agents[0]);
        drop(group);
        let mut first = first.blocking_lock();
        current(AgentGroup::spawn(runtime, controllers, ca_file, tokens, |number, progress| {
            testkit::until(limit, "earlier agents are connected", || Ok(progress.served(1) + ENROLLING > number))?;
            Ok(first.copy(number, progress, number < decoding_agents))
        })?)
    }

    fn spawn(
        runtime: &Handle,
        controllers: u8,
        ca_file: &Path,
        tokens: &[PathBuf],
        mut create: impl FnMut(usize, Arc<Progress>) -> Result<SwarmAgent>,
    ) -> Result<AgentGroup> {
        let progress: Arc<Progress> = Arc::default();
        let (mut agents, mut tasks) = (Vec::new(), Vec::new());
        for (number, token) in tokens.iter().enumerate() {
            let hosts: Vec<String> =
                (1..=controllers).map(|controller| advertised_ip(controller).to_string()).collect();
            let bootstrap = Replicas::new(Options {
                hosts,
                enroll_port: ENROLL,
                push_port: PUSH,
                ca_file: ca_file.to_owned(),
                token: token.clone(),
            });
            let (hand_over, mut opened) = mpsc::channel(1);
            let agent = Arc::new(Mutex::new(create(number, Arc::clone(&progress))?));
            let mut member = Arc::clone(&agent).try_lock_owned()?;
            agents.push(agent);
            tasks.push(runtime.spawn(async move {
                connection::run(bootstrap, hand_over, Arc::default()).await;
            }));
            tasks.push(runtime.spawn(async move {
                let mut next = opened.recv().await;
                let mut opened = opened;
                while let Some(Opened { link, response_ms, ended, unsure }) = next {
                    let mut linked = Linked { response_ms, unsure, opened, next: None };
                    let end = member.run_session(link, &mut linked).await;
                    // A replaced stream has no receiver.
                    let _ = ended.send(end);
                    opened = linked.opened;
                    next = match linked.next {
                        Some(other) => Some(other),
                        None => opened.recv().await,
                    };
                }
            }));
        }
        Ok(AgentGroup { progress, agents, tasks })
    }

    /// Returns the number of agents.
    #[allow(clippy::len_without_is_empty, reason = "no caller needs it")]
    pub fn len(&self) -> usize {
        self.agents.len()
    }

    /// Returns the agents' progress.
    pub fn progress(&self) -> &Arc<Progress> {
        &self.progress
    }

    /// Stops the agents, and returns the roots of the configuration and of the member sets of each.
    pub fn stop(self) -> Vec<Option<(Digest, Digest)>> {
        let agents = self.agents.clone();
        drop(self);
        agents.iter().map(|agent| agent.blocking_lock().roots()).collect()
    }
}

impl Drop for AgentGroup {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}
