//! Tracks the callers that wait for a rescan, from their request until its result is published.

use tokio::sync::oneshot;

use crate::pipeline::fair_queue::FairQueue;
use crate::pipeline::handle::Scan;

type Reply = oneshot::Sender<Scan>;

/// A caller moves through these lists in order.
#[derive(Debug, Default)]
pub(super) struct Rescans {
    /// Callers whose rescan has not started.
    requested: Vec<Reply>,
    /// Callers whose rescan has started, with its ticket.
    started: Vec<(u64, Reply)>,
    /// Callers whose rescan is complete, with the position in the backlog that they wait for.
    scanned: Vec<(u64, Reply)>,
}

impl Rescans {
    pub(super) fn request(&mut self, reply: Reply) {
        self.requested.push(reply);
    }

    /// Adds a caller that needs no rescan, and waits only for what is in the backlog now.
    pub(super) fn wait_for_backlog(&mut self, backlog: &FairQueue, reply: Reply) {
        self.scanned.push((backlog.position(), reply));
    }

    pub(super) fn is_requested(&self) -> bool {
        !self.requested.is_empty()
    }

    pub(super) fn is_in_progress(&self) -> bool {
        !self.started.is_empty() || !self.scanned.is_empty()
    }

    /// Assigns all requests so far to the rescan with this ticket.
    pub(super) fn mark_started(&mut self, ticket: u64) {
        self.started.extend(self.requested.drain(..).map(|reply| (ticket, reply)));
    }

    /// Removes and returns the callers whose rescan is complete and published.
    pub(super) fn take_published(&mut self, synced_ticket: u64, backlog: &FairQueue) -> Vec<Reply> {
        // What a complete rescan has found may still be in the backlog.
        let complete = self.started.extract_if(.., |(ticket, _)| *ticket <= synced_ticket);
        self.scanned.extend(complete.map(|(_, reply)| (backlog.position(), reply)));

        let published = self.scanned.extract_if(.., |(position, _)| backlog.has_passed(*position));
        published.map(|(_, reply)| reply).collect()
    }
}
