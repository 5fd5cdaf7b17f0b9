//! Measures the agent's processing time for traced pushes and reports it in the response.

use proto::v1::agent_message::Message as ToController;
use proto::v1::controller_message::Message as FromController;
use proto::v1::{AgentMessage, ControllerMessage, MembersBatch, Version};

/// Times the traced pushes of one stream. Times are microseconds of a monotonic clock.
#[derive(Debug, Default)]
pub struct Stopwatch {
    /// The version, start time and trace ID of the traced transfer in progress.
    transfer: Option<(Option<Version>, u64, String)>,
    /// The latest unacknowledged traced member message, and the arrival time of the oldest.
    members: Option<(u64, u64)>,
}

/// Returns the trace ID of a `traceparent` (W3C Trace Context, section 3.2).
fn trace_id(traceparent: &str) -> Option<&str> {
    traceparent.split('-').nth(1).filter(|id| id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

impl Stopwatch {
    /// Starts timing if the message begins a traced push.
    pub fn received(&mut self, message: &ControllerMessage, now_us: u64) {
        match (&message.message, trace_id(&message.traceparent)) {
            (Some(FromController::Begin(begin)), id) => {
                self.transfer = id.map(|id| (begin.version, now_us, id.to_owned()));
            }
            (Some(FromController::MembersBatch(MembersBatch { seq, .. })), Some(_)) => {
                self.members = Some((*seq, self.members.map_or(now_us, |(_, since)| since)));
            }
            _ => {}
        }
    }

    /// Returns the trace ID of the transfer in progress.
    pub fn trace_id(&self) -> Option<&str> {
        self.transfer.as_ref().map(|(.., id)| id.as_str())
    }

    /// Sets `took_us` if the message is the response to a traced push.
    pub fn stamp(&mut self, message: &mut AgentMessage, now_us: u64) {
        let mut take_start = |on| self.transfer.take_if(|(version, ..)| *version == on).map(|(_, since, _)| since);
        let since = match &message.message {
            Some(ToController::Applied(applied)) => take_start(applied.version),
            Some(ToController::Refused(refused)) => take_start(refused.version),
            Some(ToController::MembersAck(ack)) => {
                let since = self.members.map(|(_, since)| since);
                self.members.take_if(|(seq, _)| *seq <= ack.seq);
                since
            }
            _ => None,
        };
        message.took_us = since.map_or(0, |since| now_us.saturating_sub(since).max(1));
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::{Applied, Begin, MembersAck};

    use super::*;
    use crate::wire;

    #[test]
    fn only_responses_to_traced_pushes_carry_a_duration() {
        let traced = format!("00-{}-{}-01", "a".repeat(32), "b".repeat(16));
        let version = |generation| Some(Version { epoch: 1, generation });
        let applied =
            |generation| ToController::Applied(Applied { version: version(generation), ..Applied::default() });
        let ack = |seq| ToController::MembersAck(MembersAck { seq });
        for (traceparent, expected) in [(&*traced, [0, 30, 0, 30, 0]), ("", [0; 5]), ("00-two\nlines-01", [0; 5])] {
            let mut watch = Stopwatch::default();
            let begin = FromController::Begin(Begin { version: version(2), ..Begin::default() });
            for push in [begin, FromController::MembersBatch(MembersBatch { seq: 1, ..MembersBatch::default() })] {
                watch.received(
                    &ControllerMessage {
                        message: Some(push),
                        traceparent: traceparent.to_owned(),
                        ..Default::default()
                    },
                    100,
                );
            }
            let durations = [applied(1), applied(2), applied(2), ack(1), ack(2)].map(|response| {
                let mut response = wire::to_controller(response);
                watch.stamp(&mut response, 130);
                response.took_us
            });
            assert_eq!(durations, expected, "with {traceparent:?}");
        }
    }
}
