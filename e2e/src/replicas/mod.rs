//! This module runs several controller replicas against a real API server, with many agents and a proxy under traffic.

pub mod agents;
pub mod controller;
pub mod environment;
mod expected;
pub mod proxy;
pub mod relay;
pub mod workload;

use std::time::{Duration, Instant};

use agents::AgentGroup;
use anyhow::{Context, Result, ensure};
use controller::Replica;
use environment::Environment;
use kube::Client;
use proxy::Proxy;
use tempfile::TempDir;
use testkit::until;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use translate::{FleetName, FleetSettings, Settings};
use workload::{STILL, Workload};

use crate::cluster::ControlPlane;
use crate::traffic::{Plan, Target, Traffic};

/// The number of controller replicas.
pub const CONTROLLERS: u8 = 3;
/// The backend of the route that never changes.
const STILL_ENDPOINT: &str = "198.51.100.20";
/// The proxy's HTTP port.
pub const HTTP: u16 = 8088;
const LIMIT: Duration = Duration::from_secs(60);

/// A highly available deployment under traffic, stopped on drop.
pub struct HaFixture {
    /// Traffic to the real proxy.
    pub traffic: Traffic,
    /// The controller replicas.
    pub replicas: Vec<Replica>,
    /// The Kubernetes objects.
    pub workload: Workload,
    agent_group: AgentGroup,
    proxy: Proxy,
    client: Client,
    settings: Settings,
    _echo: JoinHandle<()>,
    /// A runtime inside the cluster's network namespace.
    pub runtime: Runtime,
    _folder: TempDir,
    /// The cluster.
    pub plane: ControlPlane,
}

/// The size and election timing of a deployment.
#[derive(Clone, Debug)]
pub struct Size {
    /// The number of in-process agents.
    pub agents: usize,
    /// The number of routes that change.
    pub routes: u64,
    /// The lease duration, renew deadline and retry period.
    pub times: [&'static str; 3],
}

impl HaFixture {
    /// Starts the deployment in a new [`Environment`] and waits until all agents are current.
    pub fn start(what: &str, size: &Size) -> Result<Option<HaFixture>> {
        let Some(environment) = Environment::start(what, size.agents + 1, size.times)? else { return Ok(None) };
        let workload = Workload::create(environment.client.clone(), size.routes, 2, STILL_ENDPOINT);
        let workload = environment.runtime.block_on(workload)?;
        let echo = environment.start_echo("still", STILL_ENDPOINT)?;

        let start = |number| Replica::start(environment.runtime.handle(), number, &environment.config);
        let replicas = (1..=CONTROLLERS).map(start).collect::<Result<Vec<_>>>()?;
        let proxy = environment.start_proxy(CONTROLLERS)?;
        let agent_group = AgentGroup::start(
            environment.runtime.handle(),
            CONTROLLERS,
            &environment.ca_file,
            &environment.tokens[..size.agents],
        )?;
        let Environment { runtime, client, dir, plane, .. } = environment;
        let mut targets = vec![Target::http(HTTP, STILL, &["team/still"])];
        let up = until(LIMIT, "the proxy responds", || {
            Ok(runtime.block_on(crate::http_client::get(HTTP, STILL, "/")).is_ok_and(|reply| reply.status == 200))
        });
        let logs = || replicas.iter().map(Replica::logs).collect::<Vec<_>>().join("\n");
        up.with_context(|| format!("{}\n{}", logs(), proxy.logs()))?;
        targets.push(Target { path: "/deeper".to_owned(), ..targets[0].clone() });
        let traffic = Traffic::start(Plan { per_second: 50, ..Plan::of(targets) })?;
        let fleet = FleetName::new("scalws", "default");
        let ports = FleetSettings { http_port: HTTP, https_port: 8443 };
        let settings = Settings {
            fleets: [(fleet.clone(), ports)].into(),
            default_fleet: fleet,
            builtin_classes: false,
            ..Settings::local(HTTP, 8443)
        };
        let fixture = HaFixture {
            traffic,
            replicas,
            workload,
            agent_group,
            proxy,
            client,
            settings,
            _echo: echo,
            runtime,
            _folder: dir,
            plane,
        };
        fixture.wait_converged()?;
        Ok(Some(fixture))
    }

    /// Waits for the leader of the agents' epoch and returns its index. A resumed replica may still claim an older
    /// epoch.
    pub fn leader(&self) -> Result<usize> {
        let mut found = None;
        until(LIMIT, "a controller leads", || {
            let epoch = self.epoch();
            let leads = |at: &usize| self.runtime.block_on(self.replicas[*at].leads_in(epoch));
            found = (0..self.replicas.len()).find(leads);
            Ok(found.is_some())
        })
        .with_context(|| self.logs())?;
        found.context("none leads")
    }

    /// Waits until all controller replicas are ready.
    pub fn all_ready(&self) -> Result<()> {
        until(LIMIT, "all controllers are ready", || {
            Ok(self.replicas.iter().all(|replica| self.runtime.block_on(replica.is_ready())))
        })
        .with_context(|| self.logs())
    }

    /// Waits until every agent has what a fresh translation of the API server's objects produces.
    pub fn wait_converged(&self) -> Result<()> {
        let roots = self.runtime.block_on(expected::roots(&self.client, &self.settings))?;
        let (progress, agents) = (self.agent_group.progress(), self.agent_group.len());
        until(LIMIT, "all agents hold what the API server has", || Ok(progress.holding(roots) == agents)).with_context(
            || format!("{} of {agents} do: {}\n{}", progress.holding(roots), progress.describe(), self.logs()),
        )
    }

    /// Returns the highest epoch of any agent.
    pub fn epoch(&self) -> u64 {
        self.agent_group.progress().epoch()
    }

    /// Waits until all agents are connected in an epoch after `epoch`, and returns that time.
    pub fn served_above(&self, epoch: u64) -> Result<Instant> {
        let (progress, agents) = (self.agent_group.progress(), self.agent_group.len());
        until(
            LIMIT,
            &format!("all agents are served above epoch {epoch}"),
            || Ok(progress.served(epoch + 1) >= agents),
        )
        .with_context(|| format!("{}\n{}", progress.describe(), self.logs()))?;
        Ok(Instant::now())
    }

    /// Returns the number of configuration transfers so far.
    pub fn transfers(&self) -> u64 {
        self.agent_group.progress().counts().transfers
    }

    /// Stops the traffic and returns the number of responses. Fails if an agent rolled back or a request failed.
    pub fn end(self) -> Result<usize> {
        let logs = self.logs();
        let back = self.agent_group.progress().counts().back;
        ensure!(back == 0, "{back} times an agent was served in a lower epoch or ran something lower\n{logs}");
        let report = self.traffic.stop()?;
        ensure!(report.failed.is_empty(), "{:#?}\n{logs}", report.failed);
        ensure!(!logs.contains("panicked"), "{logs}");
        Ok(report.responses())
    }

    /// Returns the last log lines.
    pub fn logs(&self) -> String {
        let mut logs: Vec<String> = self.replicas.iter().map(Replica::logs).collect();
        logs.push(self.proxy.logs());
        logs.join("\n")
    }
}

/// Duration samples.
#[derive(Clone, Debug, Default)]
pub struct Times(Vec<Duration>);

impl Times {
    /// Adds a sample.
    pub fn add(&mut self, time: Duration) {
        self.0.push(time);
    }

    /// Formats the minimum, median and maximum, and counts per half second.
    pub fn histogram(&self) -> String {
        let mut sorted = self.0.clone();
        sorted.sort();
        let mut counts = std::collections::BTreeMap::<u128, usize>::new();
        for time in &sorted {
            *counts.entry(time.as_millis() / 500).or_default() += 1;
        }
        let bars: Vec<String> = counts
            .iter()
            .map(|(half, count)| format!("{:.1}s:{count}", f64::from(u32::try_from(*half).unwrap_or(0)) / 2.0))
            .collect();
        let at = |place: usize| sorted.get(place).map_or(0, Duration::as_millis);
        format!(
            "{} rounds, {} / {} / {} ms; {}",
            sorted.len(),
            at(0),
            at(sorted.len() / 2),
            at(sorted.len().saturating_sub(1)),
            bars.join(" ")
        )
    }
}
