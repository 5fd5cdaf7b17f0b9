//! Finishes the request record and releases the upstream connection when a response body ends.

use crate::protocol::body::BodyObserver;
use crate::telemetry::RequestRecord;
use crate::upstream::Lease;

/// What a request holds until its answer is over.
#[derive(Debug)]
pub(super) struct InFlight {
    /// Its trace.
    pub record: RequestRecord,
    /// Its member and its connection.
    pub lease: Lease,
}

/// A connection whose request is still being written cannot take another one.
pub(super) fn is_request_sent(record: &RequestRecord) -> bool {
    record.progress.as_ref().is_none_or(|progress| progress.is_done())
}

fn record_end(record: &mut RequestRecord, bytes: u64, complete: bool) {
    record.set_sent(bytes, complete);
    if !complete {
        record.telemetry().metrics.responses_aborted.inc();
        record.set_reason("the response was aborted");
    }
}

impl BodyObserver for InFlight {
    fn on_end(mut self: Box<Self>, bytes: u64, complete: bool) {
        record_end(&mut self.record, bytes, complete);
        if complete && is_request_sent(&self.record) {
            self.lease.release();
        }
    }
}

impl BodyObserver for RequestRecord {
    fn on_end(mut self: Box<Self>, bytes: u64, complete: bool) {
        record_end(&mut self, bytes, complete);
    }
}
