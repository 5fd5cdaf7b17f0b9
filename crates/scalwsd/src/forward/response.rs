//! Converts an upstream response into the response to the client.

use http::header::SET_COOKIE;
use http::{Response, StatusCode};
use hyper::body::{Body, Incoming};
use hyper::upgrade::OnUpgrade;

use super::in_flight::{InFlight, is_request_sent};
use super::{ForwardContext, Plan, local_response, websocket};
use crate::protocol::body::ResponseBody;
use crate::protocol::headers;
use crate::telemetry::RequestRecord;
use crate::upstream::UpstreamResponse;

impl ForwardContext<'_> {
    pub(super) fn respond(
        &self,
        UpstreamResponse { mut response, lease }: UpstreamResponse,
        plan: Plan<'_>,
        mut record: RequestRecord,
        upgrade: OnUpgrade,
    ) -> Response<ResponseBody> {
        if let Some(replacements) = plan.replacements {
            replacements.apply(response.headers_mut());
        }
        if let (Some(session), Ok(pool)) = (plan.destination.session, plan.destination.pool)
            && let Some(cookie) = session.cookie(lease.member().address, &pool.targets.load())
        {
            response.headers_mut().append(SET_COOKIE, cookie);
        }
        if plan.destination.is_fallback {
            record.set_reason("the pool has no members; using the error backend");
        }
        let idle_ms = self.forward.timeouts.idle_ms;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let Some(requested) = plan.websocket else {
                record.set_reason("unexpected 101 response from the upstream");
                return local_response(record, StatusCode::BAD_GATEWAY);
            };
            return websocket::open(requested, InFlight { record, lease }, response, upgrade, idle_ms);
        }
        record.set_status(response.status());
        without_hop_by_hop(response).map(|body| {
            if self.forward.options().buffer_response && !body.is_end_stream() && is_request_sent(&record) {
                ResponseBody::upstream(body, idle_ms, plan.deadline, Box::new(lease)).read_ahead(Box::new(record))
            } else {
                ResponseBody::upstream(body, idle_ms, plan.deadline, Box::new(InFlight { record, lease }))
            }
        })
    }
}

/// Keeps only the status, the end-to-end headers and the body.
pub(super) fn without_hop_by_hop(response: Response<Incoming>) -> Response<Incoming> {
    let (mut head, body) = response.into_parts();
    headers::remove_hop_by_hop(&mut head.headers);
    let mut response = Response::new(body);
    *response.status_mut() = head.status;
    *response.headers_mut() = head.headers;
    response
}
