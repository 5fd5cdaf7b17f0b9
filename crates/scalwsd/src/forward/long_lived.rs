//! Recognizes the exchanges that will hold their memory for long. A nearly full proxy refuses these first.

use http::header::CONTENT_TYPE;
use http::{Method, Request, Response};
use hyper::body::Body;

use crate::protocol::body::{ReceivedBody, RequestBody};

/// A body of this length is long-lived. It is more than most pages, scripts and forms.
const LONG_BODY_BYTES: u64 = 1 << 20;

/// Returns whether the request declares a long body.
pub(super) fn is_upload(request: &Request<RequestBody>) -> bool {
    request.body().size_hint().lower() >= LONG_BODY_BYTES
}

/// Returns whether the response is a long download or an event stream. Only a GET qualifies, because the client repeats
/// a refused request that the backend has already processed.
pub(super) fn is_download(method: &Method, response: &Response<ReceivedBody>) -> bool {
    if method != Method::GET || response.body().is_received() {
        return false;
    }
    let content_type = response.headers().get(CONTENT_TYPE);
    response.body().size_hint().lower() >= LONG_BODY_BYTES
        || content_type.is_some_and(|value| value.as_bytes().starts_with(b"text/event-stream"))
}
