//! Sends the queries of the traffic views, and accepts the reports that they asked for.

use bytes::Bytes;
use proto::v1::controller_message::Message as ToAgent;
use proto::v1::{ControllerMessage, ViewQuery, ViewReport};

use super::{Phase, ServerSession};
use crate::limits;
use crate::wire::{self, ProtocolError};

/// The state of the traffic views on one stream.
#[derive(Debug, Default)]
pub(super) struct Views {
    /// The number of reports that the agent may still send.
    awaited: u8,
    received: Option<ViewReport>,
}

impl Views {
    pub(super) fn receive(&mut self, report: ViewReport) -> Result<(), ProtocolError> {
        if report.body.len() > limits::VIEW_REPORT {
            return Err(ProtocolError("a report of a traffic view is too large"));
        }
        // An agent that resumes after a pause may respond to more queries than are still awaited.
        if self.awaited == 0 {
            return Ok(());
        }

        self.awaited -= 1;
        // A slice would keep the memory of the whole message, which can be much larger.
        let body = Bytes::copy_from_slice(&report.body);
        self.received = Some(ViewReport { body, ..report });
        Ok(())
    }
}

impl ServerSession {
    /// Returns whether the agent is served, and its protocol version has traffic views.
    pub fn is_queryable(&self) -> bool {
        matches!(self.phase, Phase::Live) && self.protocol >= limits::VIEWS_PROTOCOL
    }

    /// Returns the message for `query`, if the agent can be asked. Call this only after [`ServerSession::poll`] has
    /// returned `None`, so that pushes come first.
    pub fn send_query(&mut self, query: ViewQuery) -> Option<ControllerMessage> {
        if !self.is_queryable() {
            return None;
        }

        let reports = if query.repeat { 2 } else { 1 };
        self.views.awaited = (self.views.awaited + reports).min(limits::AWAITED_REPORTS);
        Some(wire::to_agent(ToAgent::ViewQuery(query)))
    }

    /// Returns the report that the last step has accepted, if any.
    pub fn take_report(&mut self) -> Option<ViewReport> {
        self.views.received.take()
    }
}
