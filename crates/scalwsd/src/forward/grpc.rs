//! Reports the proxy's own errors to gRPC clients (gRPC over HTTP/2, "Trailers-Only").

use http::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderValue};
use http::request::Parts;
use http::{HeaderMap, Response, StatusCode, Version};

use super::local_response::is_local_error;
use crate::protocol::body::ResponseBody;
use crate::protocol::headers::{GRPC_STATUS, has_grpc_type};
use crate::telemetry::GrpcStatus;

const GRPC: &str = "application/grpc";

/// Returns whether this is a gRPC request. gRPC-Web is not.
pub fn is_request(head: &Parts) -> bool {
    head.version >= Version::HTTP_2 && has_grpc_type(&head.headers)
}

/// Converts an error that the proxy generated into a gRPC status, and makes a timeout end a response stream with one.
pub fn convert_errors(mut response: Response<ResponseBody>) -> Response<ResponseBody> {
    let status = response.status();
    if !is_local_error(&response) {
        if has_grpc_type(response.headers()) && !response.headers().contains_key(CONTENT_LENGTH) {
            response.body_mut().end_timeout_with(deadline_exceeded);
        }
        return response;
    }

    *response.status_mut() = StatusCode::OK;
    *response.body_mut() = ResponseBody::Fixed(None);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(GRPC));
    headers.insert(GRPC_STATUS, GrpcStatus::for_http(status).into());
    headers.insert("grpc-message", HeaderValue::from_static(status.canonical_reason().unwrap_or_default()));
    response
}

fn deadline_exceeded() -> HeaderMap {
    let mut trailers = HeaderMap::new();
    trailers.insert(GRPC_STATUS, GrpcStatus::DEADLINE_EXCEEDED.into());
    trailers.insert("grpc-message", HeaderValue::from_static("Gateway Timeout"));
    trailers
}
