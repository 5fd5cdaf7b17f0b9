//! Builds the responses that the proxy generates itself.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Response, StatusCode};

use crate::protocol::body::ResponseBody;
use crate::telemetry::RequestRecord;

/// Returns a response whose body is the status code and reason phrase, and finishes `record`.
pub fn local_response(mut record: RequestRecord, status: StatusCode) -> Response<ResponseBody> {
    record.set_status(status);
    let bodiless = status == StatusCode::NO_CONTENT || status == StatusCode::NOT_MODIFIED;
    let text = match status.canonical_reason() {
        _ if bodiless => Bytes::new(),
        Some(reason) => Bytes::from(format!("{} {reason}\n", status.as_u16())),
        None => Bytes::from(format!("{}\n", status.as_u16())),
    };
    record.set_sent(if *record.method() == http::Method::HEAD { 0 } else { text.len() as u64 }, true);
    let mut response = Response::new(ResponseBody::fixed(text));
    *response.status_mut() = status;
    if !bodiless {
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    }
    response
}
