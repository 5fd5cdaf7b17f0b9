//! The answer of a member on its way to the client.

use http::header::SET_COOKIE;
use http::{Response, StatusCode};
use hyper::body::{Body, Incoming};
use hyper::upgrade::OnUpgrade;

use super::{Plan, Way};
use crate::body::{ResponseBody, Watch};
use crate::pool::{Answer, Lease};
use crate::service::fixed;
use crate::trace::Trace;
use crate::{headers, tunnel};

/// What a request holds until its answer is over.
#[derive(Debug)]
pub struct Flight {
    /// Its trace.
    pub trace: Trace,
    /// Its member and its connection.
    pub lease: Lease,
}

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
            return tunnel::open(asked, Flight { trace, lease }, response, upgrade, idle_ms);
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

/// A connection whose request is still being written cannot take another one.
pub(super) fn is_sent(trace: &Trace) -> bool {
    trace.progress.as_ref().is_none_or(|progress| progress.is_done())
}

fn record_end(trace: &mut Trace, bytes: u64, complete: bool) {
    trace.sent(bytes, complete);
    if !complete {
        trace.proxy().metrics.responses_aborted.inc();
        trace.because("the answer did not go through whole");
    }
}

impl Watch for Flight {
    fn ended(mut self: Box<Self>, bytes: u64, complete: bool) {
        record_end(&mut self.trace, bytes, complete);
        if complete && is_sent(&self.trace) {
            self.lease.give_back();
        }
    }
}

impl Watch for Trace {
    fn ended(mut self: Box<Self>, bytes: u64, complete: bool) {
        record_end(&mut self, bytes, complete);
    }
}
