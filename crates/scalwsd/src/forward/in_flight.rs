//! Finishes the request record and releases the upstream connection when a response body ends.

use http::HeaderMap;

use crate::protocol::body::{BodyEnd, BodyError, BodyObserver};
use crate::telemetry::RequestRecord;
use crate::upstream::ActiveConnection;

/// The resources that a request holds until its response ends.
#[derive(Debug)]
pub(super) struct InFlight {
    pub record: Box<RequestRecord>,
    pub connection: ActiveConnection,
}

/// A connection cannot be reused while its request body is still being written.
pub(super) fn is_request_sent(record: &RequestRecord) -> bool {
    record.progress.as_ref().is_none_or(|progress| progress.is_done())
}

fn record_end(record: &mut RequestRecord, bytes: u64, end: BodyEnd) {
    record.set_sent(bytes, end);
    if end == BodyEnd::Aborted {
        record.telemetry().metrics.responses_aborted.inc();
        record.set_aborted();
    }
}

impl BodyObserver for InFlight {
    fn on_end(mut self: Box<Self>, bytes: u64, end: BodyEnd) {
        record_end(&mut self.record, bytes, end);
        if end == BodyEnd::Complete && is_request_sent(&self.record) {
            self.connection.release();
        }
    }

    fn on_trailers(&mut self, trailers: &HeaderMap) {
        self.record.on_trailers(trailers);
    }

    fn on_error(&mut self, error: &BodyError) {
        self.record.on_error(error);
    }

    fn request_progress_ms(&self) -> u64 {
        self.record.progress.as_ref().map_or(0, |progress| progress.stage().1)
    }
}

impl BodyObserver for RequestRecord {
    fn on_end(mut self: Box<Self>, bytes: u64, end: BodyEnd) {
        record_end(&mut self, bytes, end);
    }

    fn on_trailers(&mut self, trailers: &HeaderMap) {
        self.read_grpc_status(trailers);
    }

    fn on_error(&mut self, error: &BodyError) {
        self.set_body_error(error);
    }
}
