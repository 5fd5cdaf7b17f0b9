//! The answer of a member on its way to the client.

use http::header::SET_COOKIE;
use http::{Response, StatusCode};
use hyper::body::{Body, Incoming};
use hyper::upgrade::OnUpgrade;

use super::in_flight::{Flight, is_sent};
use super::{Plan, Way, fixed, websocket};
use crate::protocol::body::ResponseBody;
use crate::protocol::headers;
use crate::telemetry::Trace;
use crate::upstream::Answer;

impl Way<'_> {
    pub(super) fn answer(
        &self,
        Answer { mut response, lease }: Answer,
        plan: Plan<'_>,
        mut trace: Trace,
        upgrade: OnUpgrade,
    ) -> Response<ResponseBody> {
        if let Some(replacements) = plan.replacements {
            replacements.apply(response.headers_mut());
        }
        if let (Some(session), Ok(pool)) = (plan.to.session, plan.to.pool)
            && let Some(cookie) = session.cookie(lease.member().address, &pool.targets.load())
        {
            response.headers_mut().append(SET_COOKIE, cookie);
        }
        if plan.to.stands_in {
            trace.because("the pool has no member, and the backend for errors stands in");
        }
        let idle_ms = self.forward.limits.idle_ms;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let Some(asked) = plan.websocket else {
                trace.because("the member switches protocols and was not asked to");
                return fixed(trace, StatusCode::BAD_GATEWAY);
            };
            return websocket::open(asked, Flight { trace, lease }, response, upgrade, idle_ms);
        }
        trace.answered(response.status());
        passed_on(response).map(|body| {
            if self.forward.options().buffer_response && !body.is_end_stream() && is_sent(&trace) {
                ResponseBody::upstream(body, idle_ms, plan.deadline, Box::new(lease)).read_ahead(Box::new(trace))
            } else {
                ResponseBody::upstream(body, idle_ms, plan.deadline, Box::new(Flight { trace, lease }))
            }
        })
    }
}

/// An answer without what belongs to the member's connection.
pub(super) fn passed_on(response: Response<Incoming>) -> Response<Incoming> {
    let (mut head, body) = response.into_parts();
    headers::remove_hop_by_hop(&mut head.headers);
    let mut response = Response::new(body);
    *response.status_mut() = head.status;
    *response.headers_mut() = head.headers;
    response
}
