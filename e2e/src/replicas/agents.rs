//! An agent group runs the real connection and session code against several controller replicas, without proxies.

use std::path::Path;
use std::sync::Arc;

use agent::connection::replicas::{Options, Replicas};
use agent::connection::{self, Opened};
use anyhow::Result;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::controller::{ENROLL, PUSH, advertised_ip};
use crate::swarm::agent::{StreamControl, SwarmAgent};
use crate::swarm::progress::Progress;

/// In-process agents, stopped on drop.
#[derive(Debug)]
pub struct AgentGroup {
    progress: Arc<Progress>,
    agents: usize,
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
    pub fn start(
        runtime: &Handle,
        controllers: u8,
        ca_file: &Path,
        tokens: &[std::path::PathBuf],
    ) -> Result<AgentGroup> {
        let progress: Arc<Progress> = Arc::default();
        let mut tasks = Vec::new();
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
            let member = SwarmAgent::new(number, Arc::clone(&progress));
            tasks.push(runtime.spawn(async move {
                connection::run(bootstrap, hand_over, Arc::default()).await;
            }));
            tasks.push(runtime.spawn(async move {
                let mut member = member;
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
        Ok(AgentGroup { progress, agents: tokens.len(), tasks })
    }

    /// Returns the number of agents.
    #[allow(clippy::len_without_is_empty, reason = "no caller needs it")]
    pub fn len(&self) -> usize {
        self.agents
    }

    /// Returns the agents' progress.
    pub fn progress(&self) -> &Arc<Progress> {
        &self.progress
    }
}

impl Drop for AgentGroup {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}
