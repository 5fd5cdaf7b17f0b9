//! Recognizes the exchanges that will hold their memory for long. A nearly full proxy refuses these first.

use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, Response};
use hyper::body::Body;

use crate::protocol::body::{ReceivedBody, RequestBody};

/// A body of this length is long-lived. It is more than most pages, scripts and forms.
const LONG_BODY_BYTES: u64 = 1 << 20;

/// Returns whether the request declares a long body or asks for an event stream.
pub(super) fn is_request(request: &Request<RequestBody>) -> bool {
    request.body().size_hint().lower() >= LONG_BODY_BYTES || is_event_stream(request.headers().get(ACCEPT))
}

/// Returns whether the response is a long download or an event stream. Only a GET qualifies, because the client repeats
/// a refused request that the backend has already processed.
pub(super) fn is_response(method: &Method, response: &Response<ReceivedBody>) -> bool {
    if method != Method::GET || response.body().is_received() {
        return false;
    }
    response.body().size_hint().lower() >= LONG_BODY_BYTES || is_event_stream(response.headers().get(CONTENT_TYPE))
}

fn is_event_stream(media_types: Option<&HeaderValue>) -> bool {
    media_types.is_some_and(|value| value.as_bytes().starts_with(b"text/event-stream"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_long_lived_if_it_prefers_an_event_stream() {
        for (accept, expected) in
            [("text/event-stream", true), ("application/json, text/event-stream", false), ("*/*", false)]
        {
            let request = Request::get("/").header(ACCEPT, accept).body(RequestBody::default()).unwrap();
            assert_eq!(is_request(&request), expected, "{accept}");
        }
    }
}
