//! This module holds the processes of a product while it is measured.

use std::process::Command;

use anyhow::{Result, ensure};
use e2e::process::ChildGuard;
use e2e::replicas::proxy::Proxy;

/// The processes of a product, killed on drop.
#[derive(Default)]
pub(super) struct Running {
    /// The PIDs of all processes. The first is the controller, which in Traefik is also the proxy.
    pub(super) pids: Vec<u32>,
    /// A policy for the route `retried`, which then has no `retry` of its own, because that would override the policy.
    pub(super) retry_policy: Option<&'static str>,
    _children: Vec<ChildGuard>,
    pub(super) scalws_proxy: Option<Proxy>,
}

impl Running {
    pub(super) fn of(children: Vec<ChildGuard>) -> Running {
        Running { pids: children.iter().map(|child| child.0.id()).collect(), _children: children, ..Running::default() }
    }

    /// Restricts all threads to a list of CPUs in the syntax of taskset(1).
    pub(super) fn pin(&self, cpus: &str) -> Result<()> {
        for pid in &self.pids {
            let output = Command::new("taskset").args(["-a", "-c", "-p", cpus, &pid.to_string()]).output()?;
            ensure!(output.status.success(), "taskset: {output:?}");
        }
        Ok(())
    }
}
