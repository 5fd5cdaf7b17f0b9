//! A release is an installation of the Helm charts on a cluster with nodes.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use testkit::until;

use super::ControlPlane;
use crate::process::{Process, command_of, parent_of};

/// The arguments that select the release's namespace.
pub const NAMESPACE: &[&str] = &["--namespace", "scalws-system"];

/// Returns the path of a chart.
pub fn charts(name: &str) -> String {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../charts").join(name).display().to_string()
}

/// Returns the host PID of the main process of each container in a pod that runs one of `programs`.
pub fn processes_of(pod_uid: &str, programs: &[&str]) -> Result<Vec<i32>> {
    let pids = fs::read_dir("/proc")?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let in_pod = |pid: &i32| fs::read_to_string(format!("/proc/{pid}/cgroup")).is_ok_and(|text| text.contains(pod_uid));
    let processes = pids.filter(in_pod).filter_map(|pid| Some(Process { pid, command: command_of(pid)? }));
    let found: Vec<_> =
        processes.filter(|process| programs.iter().any(|name| process.is(name))).map(|process| process.pid).collect();
    Ok(found.iter().copied().filter(|pid| parent_of(*pid).is_some_and(|parent| !found.contains(&parent))).collect())
}

/// The release `scalws`.
#[derive(Debug)]
pub struct Release {
    /// The cluster.
    pub plane: ControlPlane,
}

impl Release {
    /// Runs `kubectl` in the release's namespace.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        self.plane.kubectl(&[arguments, NAMESPACE].concat())
    }

    /// Waits until the controllers and proxies are rolled out.
    pub fn is_rolled_out(&self) -> Result<()> {
        for workload in ["deployment/scalws-controller", "deployment/scalws-default"] {
            self.kubectl(&["rollout", "status", workload, "--timeout=180s"]).with_context(|| self.logs())?;
        }
        Ok(())
    }

    /// Waits until the ProxyFleet reports `proxies` current proxies and `not_live` resources that are not live.
    pub fn is_current(&self, proxies: usize, not_live: u8) -> Result<()> {
        let columns =
            "--output=jsonpath={.items[0].status.agents} {.items[0].status.current} {.items[0].status.notLive}";
        until(Duration::from_secs(90), &format!("the fleet is current with {not_live} resources not live"), || {
            Ok(self.kubectl(&["get", "proxyfleets", columns])? == format!("{proxies} {proxies} {not_live}"))
        })
        .with_context(|| self.logs())
    }

    /// Waits until no proxy is terminating, and returns the addresses of the others, with their nodes.
    ///
    /// A rollout is complete before its old pods are gone, and their addresses are about to become unreachable.
    pub fn proxies(&self) -> Result<Vec<(SocketAddr, String)>> {
        let selector = "--selector=app.kubernetes.io/component=proxy";
        let deleted = "--output=jsonpath={.items[*].metadata.deletionTimestamp}";
        until(Duration::from_secs(180), "no proxy is terminating", || {
            Ok(self.kubectl(&["get", "pods", selector, deleted])?.trim().is_empty())
        })
        .with_context(|| self.logs())?;

        let columns = "--output=jsonpath={range .items[*]}{.status.podIP}:80 {.spec.nodeName}{\"\\n\"}{end}";
        let text = self.kubectl(&["get", "pods", selector, "--field-selector=status.phase=Running", columns])?;
        text.lines()
            .map(|line| {
                let (address, node) = line.split_once(' ').context("a proxy without a node")?;
                Ok((address.parse()?, node.to_owned()))
            })
            .collect()
    }

    /// Returns pods, events and logs for an error message.
    pub fn logs(&self) -> String {
        let look = |arguments: &[&str]| self.kubectl(arguments).unwrap_or_else(|error| format!("{error:#}"));
        let logs = |part: &str| {
            let selector = format!("--selector=app.kubernetes.io/component={part}");
            look(&["logs", &selector, "--all-containers", "--prefix", "--tail=15"])
        };
        let pods = look(&["get", "pods,proxyfleets", "--output=wide"]);
        let events = look(&["get", "events", "--sort-by=.lastTimestamp"]);
        format!("{pods}\n{events}\n{}\n{}", logs("controller"), logs("proxy"))
    }
}
