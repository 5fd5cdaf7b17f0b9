//! Kills the leader of three controllers, and measures what the return of the agents costs each side.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use e2e::replicas::CONTROLLERS;
use e2e::replicas::agents::AgentGroup;
use e2e::replicas::controller::{PUSH, Replica, ReplicaConfig, advertised_ip};
use e2e::replicas::environment::Environment;
use e2e::swarm::usage::{self, Cpu};
use testkit::until;

use super::attempts;
use super::cpu_limit::CpuLimit;
use super::latency::LIMIT;

pub(super) struct Failover {
    pub(super) killed: Instant,
    /// When all agents were connected to the successor.
    pub(super) connected: Instant,
    elections: u64,
    /// The connection attempts per agent at the successor, including those before its election.
    handshakes: f64,
    leader_cpu: Duration,
    follower_cpu: Duration,
    own_cpu: Duration,
}

impl Failover {
    pub(super) const HEADER: &str = "\n| failover | all current s | elections | handshakes with the leader per agent \
        | leader CPU s | follower CPU s | agents and writer CPU s |\n| --- | --- | --- | --- | --- | --- | --- |";

    pub(super) fn print(&self, name: &str, current: Instant) {
        let seconds = |time: Duration| format!("{:.2}", time.as_secs_f64());
        let cpu = [self.leader_cpu, self.follower_cpu, self.own_cpu].map(seconds).join(" | ");
        println!(
            "| {name} | {} | {} | {:.2} | {cpu} |",
            seconds(current - self.killed),
            self.elections,
            self.handshakes
        );
    }
}

pub(super) struct Controllers<'a> {
    environment: &'a Environment,
    replicas: Vec<Replica>,
    limits: Vec<CpuLimit>,
}

impl<'a> Controllers<'a> {
    pub(super) fn start(environment: &'a Environment) -> Result<Controllers<'a>> {
        let start = |number| {
            // Followers probe the leader on this port, as in the chart.
            let metrics = format!("--metrics-listen={}:9445", advertised_ip(number));
            let more = vec![metrics, "--agents-per-address=16384".to_owned()];
            let config = ReplicaConfig { more, relay_agents: false, ..environment.config.clone() };
            Replica::start(environment.runtime.handle(), number, &config)
        };
        let replicas = (1..=CONTROLLERS).map(start).collect::<Result<_>>()?;
        let mut controllers = Controllers { environment, replicas, limits: Vec::new() };
        controllers.restore(None)?;
        Ok(controllers)
    }

    /// Restarts a killed replica and waits until all are ready. Each then gets at most `cores`.
    pub(super) fn restore(&mut self, cores: Option<f64>) -> Result<()> {
        self.limits.clear();
        for replica in &mut self.replicas {
            if replica.process().is_err() {
                replica.start_again()?;
            }
            until(LIMIT, "the controller is ready", || Ok(self.environment.runtime.block_on(replica.is_ready())))
                .with_context(|| replica.logs())?;
            if let Some(cores) = cores {
                self.limits.push(CpuLimit::new(replica.process()?, cores)?);
            }
        }
        Ok(())
    }

    fn leader(&self, group: &AgentGroup) -> Result<usize> {
        let leads = |replica: &Replica| self.environment.runtime.block_on(replica.leads_in(group.progress().epoch()));
        self.replicas.iter().position(leads).context("no controller leads in the agents' epoch")
    }

    fn cpu(&self) -> Vec<Cpu> {
        self.replicas.iter().map(|replica| replica.process().map(Cpu::of).unwrap_or_default()).collect()
    }

    /// Prints a table row for each running controller, with its usage during the next `period`.
    pub(super) fn print_usage(&self, phase: &str, group: &AgentGroup, period: Duration) -> Result<()> {
        let before = self.cpu();
        // sleep: the measurement interval.
        std::thread::sleep(period);
        let after = self.cpu();

        let leader = self.leader(group)?;
        for (at, replica) in self.replicas.iter().enumerate() {
            let Ok(pid) = replica.process() else { continue };
            let role = if at == leader { "leader" } else { "follower" };
            let cores = after[at].since(&before[at]).div_duration_f64(period);
            let memory = usage::memory(pid)?;
            println!("| {role} {phase} | {cores:.2} | {} | {} |", memory.resident / 1024, memory.peak / 1024);
        }
        Ok(())
    }

    pub(super) fn fail_over(&mut self, group: &AgentGroup) -> Result<Failover> {
        let progress = group.progress();
        let old = self.leader(group)?;
        let epoch = progress.epoch();
        let before = self.cpu();
        let own_before = Cpu::of(std::process::id());
        attempts::take();

        let killed = Instant::now();
        self.replicas[old].kill()?;
        until(LIMIT, "all agents are connected to the new leader", || Ok(progress.served(epoch + 1) >= group.len()))
            .with_context(|| progress.describe())?;
        let connected = Instant::now();
        let own_cpu = Cpu::of(std::process::id()).since(&own_before);
        let cpu: Vec<_> = self.cpu().iter().zip(&before).map(|(after, before)| after.since(before)).collect();

        let new = self.leader(group)?;
        let address = format!("{}:{PUSH}", advertised_ip(u8::try_from(new + 1)?));
        let attempts = attempts::take().remove(&address).context("the agents logged no connection attempt")?;
        Ok(Failover {
            killed,
            connected,
            elections: progress.epoch() - epoch,
            handshakes: attempts as f64 / group.len() as f64,
            leader_cpu: cpu[new],
            follower_cpu: cpu.iter().sum::<Duration>().saturating_sub(cpu[new]),
            own_cpu,
        })
    }
}
