//! Reports the proxy's own errors to gRPC clients (gRPC over HTTP/2, "Trailers-Only").

use http::header::{CONTENT_TYPE, HeaderValue};
use http::request::Parts;
use http::{Response, StatusCode, Version};

use crate::protocol::body::ResponseBody;

const GRPC: &str = "application/grpc";

/// Returns whether this is a gRPC request. gRPC-Web is not.
pub fn is_request(head: &Parts) -> bool {
    let suffix = head.headers.get(CONTENT_TYPE).and_then(|value| value.as_bytes().strip_prefix(GRPC.as_bytes()));
    head.version == Version::HTTP_2 && matches!(suffix, Some([] | [b'+' | b';', ..]))
}

/// Converts an error that the proxy generated into a gRPC status. Other responses are unchanged.
pub fn convert_local_error(mut response: Response<ResponseBody>) -> Response<ResponseBody> {
    let status = response.status();
    if status.as_u16() < 400 || !matches!(response.body(), ResponseBody::Fixed(Some(_))) {
        return response;
    }
    let code: u16 = match status.as_u16() {
        408 | 504 => 4,          // DEADLINE_EXCEEDED
        403 => 7,                // PERMISSION_DENIED
        413 => 8,                // RESOURCE_EXHAUSTED
        404 => 12,               // UNIMPLEMENTED
        400 => 13,               // INTERNAL
        421 | 429 | 500.. => 14, // UNAVAILABLE
        401 => 16,               // UNAUTHENTICATED
        _ => 2,                  // UNKNOWN
    };
    *response.status_mut() = StatusCode::OK;
    *response.body_mut() = ResponseBody::Fixed(None);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(GRPC));
    headers.insert("grpc-status", code.into());
    headers.insert("grpc-message", HeaderValue::from_static(status.canonical_reason().unwrap_or_default()));
    response
}
