//! Builds the responses that the proxy generates itself.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Response, StatusCode};
use router::Reason;

use super::proxy_status::{ERROR_HEADERS, describe_error};
use crate::policy::Denial;
use crate::protocol::body::{BodyEnd, ResponseBody};
use crate::protocol::headers::HeaderEdits;
use crate::telemetry::RequestRecord;

/// Marks an error response that the proxy generated.
#[derive(Clone, Copy)]
struct LocalError;

/// Returns whether the proxy has generated this response, and it is an error.
pub(crate) fn is_local_error(response: &Response<ResponseBody>) -> bool {
    response.extensions().get::<LocalError>().is_some()
}

/// Returns a response whose body is the status code and reason phrase, and finishes `record`.
pub fn local_response(record: Box<RequestRecord>, reason: Reason, status: StatusCode) -> Response<ResponseBody> {
    if status == StatusCode::NO_CONTENT || status == StatusCode::NOT_MODIFIED {
        return fixed_response(record, reason, status, Bytes::new());
    }
    let text = match status.canonical_reason() {
        Some(phrase) => format!("{} {phrase}\n", status.as_u16()),
        None => format!("{}\n", status.as_u16()),
    };
    let mut response = fixed_response(record, reason, status, text.into());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

/// Returns the response of a denial, and finishes `record`.
pub fn denied(mut record: Box<RequestRecord>, denial: Denial) -> Response<ResponseBody> {
    if !denial.why.is_empty() {
        record.explain(denial.why);
    }
    if denial.subject.is_some() {
        record.subject = denial.subject;
    }

    let has_own_body = denial.body.is_some();
    let mut response = match denial.body {
        Some(body) => fixed_response(record, denial.reason, denial.status, body),
        None => local_response(record, denial.reason, denial.status),
    };

    // An authentication service may send these too.
    let is_error = is_local_error(&response);
    let headers = response.headers_mut();
    headers.extend(denial.headers.into_iter().filter(|(name, _)| !(is_error && ERROR_HEADERS.contains(name))));

    // A policy may hide a path by imitating the backend's 404.
    if has_own_body && denial.status == StatusCode::NOT_FOUND {
        HeaderEdits::removing(&ERROR_HEADERS).apply_exact(headers);
    }
    response
}

/// Returns a response with this body, and finishes `record`. Only an error has headers.
pub fn fixed_response(
    mut record: Box<RequestRecord>,
    reason: Reason,
    status: StatusCode,
    body: Bytes,
) -> Response<ResponseBody> {
    record.reason = Some(reason);
    record.set_status(status);
    let bytes = if *record.method() == http::Method::HEAD { 0 } else { body.len() as u64 };
    record.set_sent(bytes, BodyEnd::Complete);
    let mut response = Response::new(ResponseBody::fixed(body));
    *response.status_mut() = status;
    if status >= StatusCode::BAD_REQUEST {
        response.extensions_mut().insert(LocalError);
        describe_error(response.headers_mut(), &mut record, reason, status);
    }
    response
}
