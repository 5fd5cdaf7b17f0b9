//! Finishes the request record and releases the upstream connection when a response body ends.

use crate::protocol::body::Watch;
use crate::telemetry::Trace;
use crate::upstream::Lease;

/// What a request holds until its answer is over.
#[derive(Debug)]
pub(super) struct Flight {
    /// Its trace.
    pub trace: Trace,
    /// Its member and its connection.
    pub lease: Lease,
}

/// A connection whose request is still being written cannot take another one.
pub(super) fn is_sent(trace: &Trace) -> bool {
    trace.progress.as_ref().is_none_or(|progress| progress.is_done())
}

fn record_end(trace: &mut Trace, bytes: u64, complete: bool) {
    trace.sent(bytes, complete);
    if !complete {
        trace.telemetry().metrics.responses_aborted.inc();
        trace.because("the answer did not go through whole");
    }
}

impl Watch for Flight {
    fn ended(mut self: Box<Self>, bytes: u64, complete: bool) {
        record_end(&mut self.trace, bytes, complete);
        if complete && is_sent(&self.trace) {
            self.lease.give_back();
        }
    }
}

impl Watch for Trace {
    fn ended(mut self: Box<Self>, bytes: u64, complete: bool) {
        record_end(&mut self, bytes, complete);
    }
}
