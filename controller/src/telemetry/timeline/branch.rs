//! Collects the part of a trace for one lane of one fleet: counts for all agents and details for the slowest.

use std::sync::Arc;

use push::server_session::measure::Position;

use super::stages::RoundTrip;

/// The maximum number of agents with their own spans.
pub(super) const MAX_DELIVERIES: usize = 8;

/// The result of delivering a change to an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Applied,
    /// Rejected with this code.
    Refused(String),
    Disconnected,
    TimedOut,
}

/// The delivery of a change to one agent.
#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) session: u64,
    pub(super) agent: Arc<str>,
    /// `None` if the change was never sent.
    pub(super) trip: Option<RoundTrip>,
    pub(super) ended_us: u64,
    pub(super) outcome: Outcome,
}

/// A traced publication.
#[derive(Debug)]
pub(super) struct Branch {
    pub(super) trace: u128,
    pub(super) position: Position,
    pub(super) queued_us: u64,
    /// The time of the last response.
    pub(super) ended_us: u64,
    /// The number of agents connected at publication.
    pub(super) agents: usize,
    pub(super) applied: usize,
    pub(super) failed: usize,
    /// The latest deliveries in order. Successful ones are evicted first.
    pub(super) deliveries: Vec<Delivery>,
}

impl Branch {
    pub(super) fn new(trace: u128, position: Position, queued_us: u64, agents: usize) -> Branch {
        Branch {
            trace,
            position,
            queued_us,
            ended_us: queued_us,
            agents,
            applied: 0,
            failed: 0,
            deliveries: Vec::new(),
        }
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
        if self.deliveries.len() == MAX_DELIVERIES {
            self.deliveries.remove(
                self.deliveries.iter().position(|deliveries| deliveries.outcome == Outcome::Applied).unwrap_or(0),
            );
        }
        self.deliveries.push(delivery);
    }
}
