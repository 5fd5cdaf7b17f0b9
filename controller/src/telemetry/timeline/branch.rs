//! What a trace keeps of one lane of one fleet: all agents counted, the slowest few by name. Pure.

use std::sync::Arc;

use push::server_session::measure::Position;

use super::stages::RoundTrip;

/// So many agents have spans of their own.
pub(super) const SHOWN: usize = 8;

/// How a change ended at an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Applied,
    /// With this code.
    Refused(String),
    Disconnected,
    Unanswered,
}

/// The way of a change to one agent.
#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) session: u64,
    pub(super) agent: Arc<str>,
    /// None when it was never sent.
    pub(super) trip: Option<RoundTrip>,
    pub(super) ended_us: u64,
    pub(super) outcome: Outcome,
}

/// A publication that is traced.
#[derive(Debug)]
pub(super) struct Branch {
    pub(super) trace: u128,
    pub(super) position: Position,
    pub(super) queued_us: u64,
    /// The last answer.
    pub(super) ended_us: u64,
    /// Agents that were served when it was published.
    pub(super) agents: usize,
    pub(super) applied: usize,
    pub(super) failed: usize,
    /// The last to answer, in that order; those that failed stay longest.
    pub(super) shown: Vec<Delivery>,
}

impl Branch {
    pub(super) fn new(trace: u128, position: Position, queued_us: u64, agents: usize) -> Branch {
        Branch { trace, position, queued_us, ended_us: queued_us, agents, applied: 0, failed: 0, shown: Vec::new() }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.applied + self.failed >= self.agents
    }

    pub(super) fn add(&mut self, delivery: Delivery) {
        match delivery.outcome {
            Outcome::Applied => self.applied += 1,
            _ => self.failed += 1,
        }
        self.ended_us = self.ended_us.max(delivery.ended_us);
        if self.shown.len() == SHOWN {
            self.shown.remove(self.shown.iter().position(|shown| shown.outcome == Outcome::Applied).unwrap_or(0));
        }
        self.shown.push(delivery);
    }
}
