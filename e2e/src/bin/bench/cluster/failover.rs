//! Kills the leader of three controllers, and measures what the return of the agents costs each side.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use e2e::http_client::unix_get;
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
    leader_attempts: f64,
    /// The same at the remaining follower, which responds to most with a redirect.
    follower_attempts: f64,
    leader_cpu: Duration,
    follower_cpu: Duration,
    agents_cpu: Duration,
    /// The CPU time that nothing on the machine used.
    idle: Duration,
}

impl Failover {
    pub(super) const HEADER: &str = "\n| failover | all current s | elections | leader connections per agent \
        | follower connections per agent | leader CPU s | follower CPU s | agents' CPU s | idle CPU s |\n\
        | --- | --- | --- | --- | --- | --- | --- | --- | --- |";

    pub(super) fn print(&self, name: &str, current: Instant) {
        let seconds = |time: Duration| format!("{:.2}", time.as_secs_f64());
        let cpu = [self.leader_cpu, self.follower_cpu, self.agents_cpu, self.idle].map(seconds).join(" | ");
        println!(
            "| {name} | {} | {} | {:.2} | {:.2} | {cpu} |",
            seconds(current - self.killed),
            self.elections,
            self.leader_attempts,
            self.follower_attempts
        );
    }
}

fn args(number: u8, agents: usize) -> Vec<String> {
    // Followers probe the leader on this port, as in the chart.
    let metrics = format!("--metrics-listen={}:9445", advertised_ip(number));
    let expected = (0..agents).map(|agent| format!("--expect-agent=agent-{agent}"));
    std::iter::once(metrics).chain(expected).collect()
}

pub(super) struct Controllers<'a> {
    environment: &'a Environment,
    replicas: Vec<Replica>,
    limits: Vec<CpuLimit>,
    /// The ID of the thread that runs the simulated agents.
    agents_thread: u32,
}

impl<'a> Controllers<'a> {
    pub(super) fn start(environment: &'a Environment, agents_thread: u32) -> Result<Controllers<'a>> {
        let start = |number| {
            let config = ReplicaConfig { more: args(number, 0), relay_agents: false, ..environment.config.clone() };
            Replica::start(environment.runtime.handle(), number, &config)
        };
        let replicas = (1..=CONTROLLERS).map(start).collect::<Result<_>>()?;
        let mut controllers = Controllers { environment, replicas, limits: Vec::new(), agents_thread };
        controllers.restore(None)?;
        Ok(controllers)
    }

    /// Restarts all replicas with the names of this many agents, which they would otherwise learn from the pods.
    pub(super) fn expect_agents(&mut self, agents: usize) -> Result<()> {
        for (number, replica) in (1..).zip(&mut self.replicas) {
            replica.set_args(args(number, agents));
            if replica.process().is_ok() {
                replica.end()?;
            }
        }
        self.restore(None)
    }

    /// Restarts a killed replica and waits until all are ready. Each then gets at most `cores`.
    pub(super) fn restore(&mut self, cores: Option<f64>) -> Result<()> {
        self.limits.clear();
        for replica in self.replicas.iter_mut().filter(|replica| replica.process().is_err()) {
            replica.start_again()?;
        }
        for replica in &self.replicas {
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

    /// Followers take over before the Lease expires only from a leader that has responded to their probes.
    fn wait_for_probes(&self, leader: usize) -> Result<()> {
        let reply = self.environment.runtime.block_on(unix_get(&self.replicas[leader].socket(), "/identity"))?;
        let identity = std::str::from_utf8(&reply.body)?;
        let is_response = |line: &str| line.contains("the leader responds to probes") && line.contains(identity);

        for (_, follower) in self.replicas.iter().enumerate().filter(|(at, _)| *at != leader) {
            let has_probed = || Ok(fs::read_to_string(follower.log())?.lines().any(is_response));
            until(LIMIT, "the follower has probed the leader", has_probed).with_context(|| follower.logs())?;
        }
        Ok(())
    }

    pub(super) fn fail_over(&mut self, group: &AgentGroup) -> Result<Failover> {
        let progress = group.progress();
        let old = self.leader(group)?;
        self.wait_for_probes(old)?;
        let epoch = progress.epoch();
        let before = self.cpu();
        let own_before = Cpu::of(std::process::id());
        let idle_before = usage::idle()?;
        attempts::take();

        let killed = Instant::now();
        self.replicas[old].kill()?;
        let all_connected = || Ok(progress.served(epoch + 1) >= group.len());
        let outcome = until(LIMIT, "all agents are connected to the new leader", all_connected);
        let connected = Instant::now();
        let agents_cpu = Cpu::of(std::process::id()).of_thread(self.agents_thread).since(&own_before);
        let idle = usage::idle()?.saturating_sub(idle_before);
        let cpu: Vec<_> = self.cpu().iter().zip(&before).map(|(after, before)| after.since(before)).collect();

        // Without a recovery there is no table, and this shows which side lacked CPU time.
        eprintln!(
            "{} agents connected in {:.1?}; CPU time: controllers {cpu:.1?}, agents {agents_cpu:.1?}, idle {idle:.1?}",
            progress.served(epoch + 1),
            connected - killed,
        );
        outcome.with_context(|| progress.describe())?;

        let new = self.leader(group)?;
        let address = |at: usize| anyhow::Ok(format!("{}:{PUSH}", advertised_ip(u8::try_from(at + 1)?)));
        let mut attempts = attempts::take();
        attempts.remove(&address(old)?);
        let at_leader = attempts.remove(&address(new)?).context("the agents logged no connection attempt")?;
        let at_follower: usize = attempts.values().sum();
        Ok(Failover {
            killed,
            connected,
            elections: progress.epoch() - epoch,
            leader_attempts: at_leader as f64 / group.len() as f64,
            follower_attempts: at_follower as f64 / group.len() as f64,
            leader_cpu: cpu[new],
            follower_cpu: cpu.iter().sum::<Duration>().saturating_sub(cpu[new]),
            agents_cpu,
            idle,
        })
    }
}
