//! Runs the action of a route for a request that it has admitted.

use http::request::Parts;
use http::{Response, StatusCode};
use router::{EarlyResponse, Reason, redirect};

use super::routing::Routed;
use crate::budget::Charge;
use crate::forward::{ForwardContext, denied, grpc_web};
use crate::policy::{Denial, PolicyEvaluation};
use crate::protocol::body::{ResponseBody, UnreadBody};
use crate::protocol::headers::RequestSource;
use crate::snapshot::route::Action;
use crate::telemetry::RequestRecord;

/// Returns the response of the action. The head is borrowed to keep nested futures small.
pub(super) async fn run(
    routed: &Routed<'_>,
    source: &RequestSource<'_>,
    evaluation: &PolicyEvaluation<'_>,
    mut record: Box<RequestRecord>,
    head: &mut Parts,
    mut body: UnreadBody,
    charge: &Charge,
) -> Response<ResponseBody> {
    evaluation.redact(&mut head.headers);

    let Routed { route, found, path, budget, .. } = routed;
    let captures = found.captures.as_ref();
    let local = match &route.action {
        Action::Forward(forward) => {
            let series = &found.fragment.payload().series;
            let covered = found.covered;
            let proxy_protocol = route.proxy_protocol;
            let context =
                ForwardContext { forward, proxy_protocol, path, covered, captures, budget, evaluation, series, charge };

            // A gRPC-Web call reaches the backend as gRPC, and its response is converted back.
            let call = if found.fragment.is_grpc() { grpc_web::convert_request(head, &mut body) } else { None };
            let response = context.run(record, head, body, source).await;
            return match call {
                Some(convert_response) => convert_response(response),
                None => response,
            };
        }
        Action::Redirect { redirect: change, status } => {
            let info = source.request_info(head, path, captures, budget);
            Denial::redirect(*status, &redirect::location(change, &info, found.covered, source.port))
        }
        Action::RedirectTo(status, url) => {
            let location = source.request_info(head, path, captures, budget).url(url);
            match budget.check() {
                Ok(()) => Denial::redirect(*status, &location),
                Err(error) => error.into(),
            }
        }
        Action::Respond(status) if status.is_server_error() => {
            let why = "the rule is invalid or has no usable backend; see the status of its object";
            Denial::new(Reason::NoBackend, *status, why)
        }
        Action::Respond(status) => Denial::new(Reason::NoBackend, *status, ""),
        Action::Unavailable => EarlyResponse::PolicyNotLive.into(),
        Action::Stream(_) => {
            Denial::new(Reason::Misdirected, StatusCode::MISDIRECTED_REQUEST, "the route does not serve HTTP")
        }
    };

    record.read_request_id(&head.headers);
    denied(record, local.or_overloaded(charge))
}
