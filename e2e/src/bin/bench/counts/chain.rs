//! A chain takes one change from its file to an agent on a single thread, stage by stage.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use controller::pipeline::{Outcome, Publisher, Translator};
use e2e::swarm::manifest_set::ManifestSet;
use manifests::Directory;
use prost::Message;
use proto::v1::AgentMessage;
use push::grpc::SharedFleet;
use push::server_session::{Agent as Peer, Input, Role, ServerSession};
use translate::{Change, FleetName, Settings};

use super::agent::Agent;
use crate::stats::thread_cpu;

/// Valgrind collects the `stage_*` function of each name.
pub(super) const STAGES: [&str; 5] = ["read", "translate", "publish", "encode", "apply"];

/// The total cost of a stage.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    /// False under valgrind, where the thread's CPU clock is unavailable.
    measured: bool,
    /// CPU time of the thread.
    pub(super) cpu: Duration,
    /// Allocations of the thread.
    pub(super) allocations: u64,
}

#[cfg(feature = "count-allocations")]
fn count_allocations(run: impl FnOnce()) -> u64 {
    allocation_counter::measure(run).count_total
}

#[cfg(not(feature = "count-allocations"))]
fn count_allocations(run: impl FnOnce()) -> u64 {
    run();
    0
}

/// Runs a stage and adds to its cost.
fn costing<T>(cost: &mut Cost, stage: impl FnOnce() -> T) -> T {
    if !cost.measured {
        return stage();
    }
    let (mut result, cpu) = (None, thread_cpu());
    let allocations = count_allocations(|| result = Some(stage()));
    cost.cpu += thread_cpu().saturating_sub(cpu);
    cost.allocations += allocations;
    match result {
        Some(result) => result,
        None => unreachable!("it was called"),
    }
}

/// The pipeline from a manifest directory to one agent.
pub(super) struct Chain {
    directory: Directory,
    translator: Translator,
    publisher: Publisher,
    fleet: SharedFleet,
    session: ServerSession,
    agent: Agent,
    /// Bytes of messages to the agent.
    pub(super) sent: u64,
    pub(super) costs: [Cost; STAGES.len()],
}

#[inline(never)]
fn stage_read(directory: &mut Directory) -> Vec<Change> {
    directory.step(Instant::now()).observed
}

#[inline(never)]
fn stage_translate(translator: &mut Translator, changes: Vec<Change>) -> Outcome {
    translator.apply(changes)
}

#[inline(never)]
fn stage_publish(publisher: &Publisher, outcome: Outcome) {
    let mut passage = publisher.timeline.translated(Instant::now(), None, &outcome.applied);
    publisher.changed(&outcome.applied, &outcome.faults);
    outcome.deltas.into_iter().for_each(|delta| publisher.publish_timed(delta, Some(&mut passage)));
}

#[inline(never)]
fn stage_encode(session: &mut ServerSession, fleet: &SharedFleet, replies: &[Vec<u8>]) -> Result<Vec<Vec<u8>>> {
    encode(session, fleet, replies)
}

#[inline(never)]
fn stage_apply(agent: &mut Agent, messages: &[Vec<u8>]) -> Result<Vec<Vec<u8>>> {
    apply(agent, messages)
}

/// Feeds the agent's messages to the session and returns its encoded output.
fn encode(session: &mut ServerSession, fleet: &SharedFleet, replies: &[Vec<u8>]) -> Result<Vec<Vec<u8>>> {
    for reply in replies {
        let reply = AgentMessage::decode(&**reply)?;
        fleet.with(|fleet| session.step(0, Input::Received(reply), fleet));
    }
    Ok(std::iter::from_fn(|| fleet.with(|fleet| session.poll(0, fleet))).map(|m| m.encode_to_vec()).collect())
}

/// Feeds the controller's messages to the agent and returns its encoded output.
fn apply(agent: &mut Agent, messages: &[Vec<u8>]) -> Result<Vec<Vec<u8>>> {
    messages.iter().try_for_each(|message| agent.receive(message))?;
    Ok(agent.replies())
}

impl Chain {
    /// Creates a chain and applies the initial state.
    pub(super) fn over(workload: &ManifestSet, measured: bool) -> Result<Chain> {
        let settings = Settings::local(8080, 8443);
        let name: FleetName = settings.fleets.keys().next().context("no fleet")?.clone();
        let publisher = Publisher::new([name.clone()], 1, &mut Default::default());
        let mut directory = Directory::open(workload.dir())?;
        let mut translator = Translator::new(settings);
        let first = directory.rescan(Instant::now()).listed.context("nothing was listed")?;
        let outcome = translator.apply(first.changes);
        publisher.changed(&outcome.applied, &outcome.faults);
        outcome.deltas.into_iter().for_each(|delta| publisher.publish(delta));
        let fleet = publisher.fleets.get(&name).context("no fleet")?.clone();
        let peer = Peer { uid: "counts".into(), name: "counts".to_owned() };
        let session = ServerSession::new(peer, Role::Leading, 0);
        let agent = Agent::connect()?;
        let costs = [Cost { measured, ..Cost::default() }; STAGES.len()];
        let mut chain = Chain { directory, translator, publisher, fleet, session, agent, sent: 0, costs };
        let mut replies = chain.agent.replies();
        loop {
            let messages = encode(&mut chain.session, &chain.fleet, &replies)?;
            if messages.is_empty() {
                return Ok(chain);
            }
            replies = apply(&mut chain.agent, &messages)?;
        }
    }

    /// Propagates pending file changes to the agent.
    pub(super) fn take(&mut self) -> Result<()> {
        let [read, translate, publish, encode, apply] = &mut self.costs;
        let changes = costing(read, || stage_read(&mut self.directory));
        let outcome = costing(translate, || stage_translate(&mut self.translator, changes));
        costing(publish, || stage_publish(&self.publisher, outcome));
        let mut replies = Vec::new();
        loop {
            let messages = costing(encode, || stage_encode(&mut self.session, &self.fleet, &replies))?;
            if messages.is_empty() {
                return Ok(());
            }
            self.sent += messages.iter().map(|message| message.len() as u64).sum::<u64>();
            replies = costing(apply, || stage_apply(&mut self.agent, &messages))?;
        }
    }
}
