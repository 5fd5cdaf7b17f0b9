//! Converts an upstream response into the response to the client.

use http::{HeaderName, Response, StatusCode};
use hyper::body::Body;
use router::Reason;

use super::in_flight::{InFlight, is_request_sent};
use super::{ForwardContext, Plan, describe_error, local_response};
use crate::protocol::body::ResponseBody;
use crate::protocol::headers::for_client;
use crate::telemetry::RequestRecord;
use crate::upstream::UpstreamResponse;

const X_ACCEL_REDIRECT: HeaderName = HeaderName::from_static("x-accel-redirect");

impl ForwardContext<'_> {
    /// Applies the route's changes to the response head. The body keeps the record and the connection until it ends.
    pub(super) fn respond(
        &self,
        UpstreamResponse { mut response, connection, deadline }: UpstreamResponse,
        plan: Plan<'_>,
        mut record: Box<RequestRecord>,
    ) -> Response<ResponseBody> {
        if let Some(replacements) = plan.replacements {
            replacements.apply(response.headers_mut());
        }
        if let Some(share) = self.forward.share_changes(plan.destination.share) {
            share.response_headers.apply_exact(response.headers_mut());
        }

        if let (Some(session), Ok(pool)) = (&plan.destination.session, plan.destination.pool) {
            // A session that is bound to the cluster IP would lose its member for good.
            let member = connection.member();
            let responder = if pool.is_cluster_ip(member) { None } else { Some(member.address) };
            session.bind_response(response.headers_mut(), responder, &pool.targets.load());
        }

        if plan.destination.is_fallback {
            record.reason = Some(Reason::NoEndpoints);
            record.explain("the Service has no ready endpoint; using the error backend");
            describe_error(response.headers_mut(), &mut record, Reason::NoEndpoints, StatusCode::SERVICE_UNAVAILABLE);
        }

        let idle_ms = self.forward.timeouts.idle_ms;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let Some(requested) = plan.upgrade else {
                record.explain("unexpected 101 response from the upstream");
                return local_response(record, Reason::UpstreamError, StatusCode::BAD_GATEWAY);
            };
            return requested.open(InFlight { record, connection }, response, idle_ms);
        }

        record.set_status(response.status());
        record.read_grpc_status(response.headers());
        if response.headers().contains_key(X_ACCEL_REDIRECT) {
            record.explain("X-Accel-Redirect is not supported and was removed");
        }

        let buffered =
            self.forward.options().buffer_response && !response.body().is_end_stream() && is_request_sent(&record);
        for_client(match plan.destination.pool {
            Ok(pool) if buffered => ResponseBody::upstream(response, idle_ms, deadline, Box::new(connection))
                .map(|body| body.read_ahead(&pool.account, record)),
            _ => ResponseBody::upstream(response, idle_ms, deadline, Box::new(InFlight { record, connection })),
        })
    }
}
