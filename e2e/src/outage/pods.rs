//! This module summarizes pods and finds their processes on the host.

use std::net::IpAddr;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use rustix::process::Signal;

use crate::cluster::release::processes_of;
use crate::process::{children_of, send, stderr};

/// A program that runs in a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// `scalws-controller`.
    Controller,
    /// `scalws-agent`.
    Agent,
    /// `scalwsd`.
    Proxy,
    /// `echo-server`.
    Backend,
}

impl Program {
    fn binary(self) -> &'static str {
        match self {
            Program::Controller => "scalws-controller",
            Program::Agent => "scalws-agent",
            Program::Proxy => "scalwsd",
            Program::Backend => "echo-server",
        }
    }

    /// Returns the label selector of the pods that run this program.
    pub(super) fn selector(self) -> &'static str {
        match self {
            Program::Controller => "app.kubernetes.io/component=controller",
            Program::Agent | Program::Proxy => "app.kubernetes.io/component=proxy",
            Program::Backend => "app=web",
        }
    }
}

/// A pod as the API server last reported it.
#[derive(Clone, Debug, PartialEq)]
pub struct PodState {
    /// The name.
    pub name: String,
    /// The node, or an empty string before the pod is scheduled.
    pub node: String,
    /// The address, or 0.0.0.0 before the pod has one.
    pub address: IpAddr,
    pub(super) namespace: String,
    pub(super) uid: String,
    pub(super) ready: bool,
    /// When `ready` last changed.
    pub(super) ready_changed: Option<Time>,
    pub(super) terminating: bool,
    pub(super) restarts: i32,
}

impl From<Pod> for PodState {
    fn from(pod: Pod) -> PodState {
        let status = pod.status.unwrap_or_default();
        let ready = status.conditions.into_iter().flatten().find(|condition| condition.type_ == "Ready");
        let containers = status.container_statuses.into_iter().chain(status.init_container_statuses).flatten();
        PodState {
            name: pod.metadata.name.unwrap_or_default(),
            node: pod.spec.and_then(|spec| spec.node_name).unwrap_or_default(),
            address: status.pod_ip.and_then(|ip| ip.parse().ok()).unwrap_or([0; 4].into()),
            namespace: pod.metadata.namespace.unwrap_or_default(),
            uid: pod.metadata.uid.unwrap_or_default(),
            ready: ready.as_ref().is_some_and(|condition| condition.status == "True"),
            ready_changed: ready.and_then(|condition| condition.last_transition_time),
            terminating: pod.metadata.deletion_timestamp.is_some(),
            restarts: containers.map(|container| container.restart_count).sum(),
        }
    }
}

impl PodState {
    /// Returns the host PID of the process that does the work of `program`: the child, if it has a supervisor.
    pub fn process(&self, program: Program) -> Result<i32> {
        let main = self.main_process(program)?;
        Ok(children_of(main).first().map_or(main, |worker| worker.pid))
    }

    fn main_process(&self, program: Program) -> Result<i32> {
        let found = processes_of(&self.uid, &[program.binary()])?;
        found.first().copied().with_context(|| format!("{} does not run in {}", program.binary(), self.name))
    }

    /// Sends SIGKILL to [`PodState::process`].
    pub fn kill(&self, program: Program) -> Result<()> {
        send(self.process(program)?, Signal::KILL)
    }

    /// Sends SIGKILL to the whole container of `program`, which the kubelet then restarts.
    pub fn kill_container(&self, program: Program) -> Result<()> {
        send(self.main_process(program)?, Signal::KILL)
    }

    /// Runs an nftables script in the network namespace of a proxy pod.
    pub(super) fn nft(&self, script: &str) -> Result<()> {
        let pid = self.process(Program::Proxy)?.to_string();
        let output = Command::new("nsenter").args(["--target", &pid, "--net", "nft", script]).output()?;
        ensure!(output.status.success(), "nft in {}: {}", self.name, stderr(&output));
        Ok(())
    }
}
