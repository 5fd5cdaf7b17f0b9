//! Converts a gRPC-Web call to gRPC, and its response back (gRPC, `doc/PROTOCOL-WEB.md`).

use futures_util::FutureExt;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response};
use http_body_util::BodyExt;
use tokio::sync::oneshot;
use tonic_web::GrpcWebLayer;
use tower::{Layer, Service, service_fn};

use super::grpc;
use crate::protocol::body::{BodyError, ReceivedBody, ResponseBody, UnreadBody};
use crate::protocol::headers::has_grpc_type;

/// The content types that the library converts. Others, such as `+json`, are forwarded as they are.
const TYPES: [&str; 4] = [
    "application/grpc-web",
    "application/grpc-web+proto",
    "application/grpc-web-text",
    "application/grpc-web-text+proto",
];

/// Converts the response to a call.
pub type ResponseConverter = Box<dyn FnOnce(Response<ResponseBody>) -> Response<ResponseBody> + Send>;

/// Returns whether this is a gRPC-Web request that [`convert_request`] converts.
pub fn is_request(head: &Parts) -> bool {
    let is_known = |content_type: &HeaderValue| TYPES.iter().any(|known| content_type == known);
    head.method == Method::POST && head.headers.get(CONTENT_TYPE).is_some_and(is_known)
}

/// Turns a gRPC-Web request into a gRPC request. Returns `None` for any other request, which stays unchanged.
pub fn convert_request(head: &mut Parts, body: &mut UnreadBody) -> Option<ResponseConverter> {
    if !is_request(head) {
        return None;
    }
    // The library wraps a service. This one hands the request back, and responds with what is sent to it later.
    let (respond, response) = oneshot::channel::<Response<ResponseBody>>();
    let mut response = Some(response);
    let mut converted = None;
    let mut request = Request::new(body.take());
    *request.method_mut() = Method::POST;
    *request.headers_mut() = std::mem::take(&mut head.headers);
    let service = service_fn(|request| {
        converted = Some(request);
        response.take().expect("the service is called once")
    });
    let call = GrpcWebLayer::new().layer(service).call(request);
    let (parts, decoded) = converted.expect("the library passes on a POST with one of its types").into_parts();
    head.headers = parts.headers;
    body.replace(ReceivedBody::converted(decoded.map_err(BodyError::http).boxed_unsync()));

    Some(Box::new(move |response| {
        let mut response = grpc::convert_errors(response);
        if !has_grpc_type(response.headers()) {
            return response;
        }
        // The trailers become part of the body.
        response.headers_mut().remove(CONTENT_LENGTH);
        let _sent = respond.send(response);
        // A channel is not ready for a task that has used up its turn.
        let encoded =
            tokio::task::unconstrained(call).now_or_never().and_then(Result::ok).expect("the service has responded");
        encoded.map(|body| ResponseBody::Converted(body.map_err(BodyError::http).boxed_unsync()))
    }))
}
