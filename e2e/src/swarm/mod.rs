//! A swarm connects many in-process agents to a real controller.

pub mod agent;
mod cached_lane;
pub mod controller;
pub mod manifest_set;
mod members;
pub mod metered;
pub mod progress;
pub mod usage;
mod views;
pub mod volume;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use agent::Enrolled;
use controller::Supervisor;
use metered::Meter;
use progress::Progress;
use usage::Cpu;

/// The number of concurrent enrollments.
const ENROLLING: usize = 32;

/// In-process agents, stopped on drop.
#[derive(Debug)]
pub struct Swarm {
    runtime: tokio::runtime::Runtime,
    /// The ID of the runtime's thread.
    tid: u32,
    progress: Arc<Progress>,
    meter: Meter,
    agents: Vec<JoinHandle<()>>,
    /// The number of agents whose sessions decode member updates.
    decoding_agents: usize,
}

impl Drop for Swarm {
    fn drop(&mut self) {
        self.agents.iter().for_each(JoinHandle::abort);
    }
}

impl Swarm {
    /// Creates an empty swarm on one thread, optionally pinned to `cpu`.
    pub fn new(cpu: Option<usize>) -> Result<Swarm> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("swarm")
            .on_thread_start(move || usage::bind_this_thread(cpu))
            .enable_all()
            .max_io_events_per_tick(push::grpc::IO_EVENTS_PER_TICK)
            .build()?;
        let tid = runtime.block_on(runtime.spawn(async { rustix::thread::gettid() }))?;
        Ok(Swarm {
            runtime,
            tid: tid.as_raw_nonzero().get().unsigned_abs(),
            progress: Arc::default(),
            meter: Meter::default(),
            agents: Vec::new(),
            decoding_agents: usize::MAX,
        })
    }

    /// Lets only the first `count` agents decode member updates in their sessions. The others look them up in a shared
    /// cache.
    pub fn with_decoding_agents(mut self, count: usize) -> Swarm {
        self.decoding_agents = count;
        self
    }

    /// Returns the CPU time that the agents have used so far.
    pub fn cpu(&self) -> Cpu {
        Cpu::of(std::process::id()).of_thread(self.tid)
    }

    /// Returns the agents' progress.
    pub fn progress(&self) -> &Arc<Progress> {
        &self.progress
    }

    /// Returns the byte counters of all connections.
    pub fn meter(&self) -> &Meter {
        &self.meter
    }

    /// Returns the number of agents.
    pub fn len(&self) -> usize {
        self.agents.len()
    }

    /// Returns whether the swarm has no agents.
    pub fn is_empty(&self) -> bool {
        self.agents.is_empty()
    }

    /// Enrolls and starts agents until there are `count`.
    pub fn grow(&mut self, supervisor: &Arc<Supervisor>, count: usize) -> Result<()> {
        for member in self.enroll(supervisor, count)? {
            let decodes = self.agents.len() < self.decoding_agents;
            self.agents.push(self.runtime.spawn(member.run(decodes)));
        }
        Ok(())
    }

    fn enroll(&self, supervisor: &Arc<Supervisor>, count: usize) -> Result<Vec<Enrolled>> {
        let places = Arc::new(Semaphore::new(ENROLLING));
        let first = self.agents.len();
        let enrolling: Vec<_> = (first..count)
            .map(|number| {
                let (supervisor, places) = (Arc::clone(supervisor), Arc::clone(&places));
                let (progress, meter) = (Arc::clone(&self.progress), self.meter.clone());
                self.runtime.spawn(async move {
                    let _place = places.acquire().await?;
                    Enrolled::enroll(number, supervisor, progress, meter).await
                })
            })
            .collect();
        enrolling.into_iter().map(|member| self.runtime.block_on(member).context("an agent panicked")?).collect()
    }

    /// Waits until all agents run the newest announced version and have `sets` member sets.
    pub fn settled(&self, epoch: u64, sets: usize, limit: Duration) -> Result<()> {
        if self.progress.wait_current(epoch, sets, self.len(), limit) {
            return Ok(());
        }
        bail!("not all of {} agents are current within {limit:?}: {}", self.len(), self.progress.describe())
    }
}
