//! Connects OIDC logins to the handling of a request: their own paths, their pages and their cookies.

use std::pin::pin;

use http::header::CACHE_CONTROL;
use http::request::Parts;
use http::{HeaderValue, Response};
use router::{EarlyResponse, RequestInfo};

use super::routing::Routed;
use crate::budget::Charge;
use crate::forward::denied;
use crate::policy::{Denial, LoginCookies, LoginRequest, PolicyEvaluation};
use crate::protocol::body::ResponseBody;
use crate::protocol::headers::subrequest::Subrequest;
use crate::protocol::headers::{self, RequestSource};
use crate::snapshot::route::Action;
use crate::snapshot::{ListenerLogins, Snapshot};
use crate::telemetry::RequestRecord;

/// Returns the response to the callback, login or logout path.
pub(super) async fn respond(
    snapshot: &Snapshot,
    record: &mut RequestRecord,
    source: &RequestSource<'_>,
    info: &RequestInfo<'_>,
    head: &Parts,
    charge: &Charge,
) -> Denial {
    if source.options.blocked.contains(info.client) {
        return EarlyResponse::Blocked.into();
    }
    // Only browsers come here. A token request that led back to a callback would start another one.
    if !Subrequest::chain(&head.headers).is_empty() {
        return EarlyResponse::Loop.into();
    }

    record.login_policy = snapshot.logins.policy_of_path(info.path);
    let lookup = ListenerLogins { snapshot, listener: record.peer.listener };
    let request = LoginRequest { info, cookies: head.extensions.get(), lookup: &lookup, charge };
    charge.unless_evicted(pin!(snapshot.logins.respond(&request))).await.unwrap_or_else(Denial::overloaded)
}

/// Returns the page of a denied or failed login, or the route's own error page for its status.
pub(super) async fn page(
    routed: &Routed<'_>,
    source: &RequestSource<'_>,
    evaluation: &PolicyEvaluation<'_>,
    mut record: Box<RequestRecord>,
    head: &Parts,
    denial: Denial,
    charge: &Charge,
) -> Response<ResponseBody> {
    let Action::Forward(forward) = &routed.route.action else { return denied(record, denial) };
    let Some(pages) = forward.error_pages(source.subrequests) else { return denied(record, denial) };
    let is_own = routed.found.fragment.namespace().is_some_and(|namespace| evaluation.is_denied_by_login_of(namespace));
    if !is_own || !pages.has(denial.status) {
        return denied(record, denial);
    }

    let mut prepared = head.headers.clone();
    evaluation.redact(&mut prepared);
    record.id = Some(headers::prepare_request(&mut prepared, source, false));
    prepared.extend(source.authority.written.parse().map(|authority| (http::header::HOST, authority)));
    let Some(request) = pages.request(head, &prepared, evaluation) else { return denied(record, denial) };

    record.explain(denial.why);
    pages.page(denial.reason, denial.status, *request, record, charge).await
}

/// Lets the policies change a response. `cookies` are the `Set-Cookie` values of a login that it starts.
pub(super) fn finish(
    mut evaluation: PolicyEvaluation<'_>,
    response: &mut Response<ResponseBody>,
    mut cookies: Vec<HeaderValue>,
) {
    cookies.append(&mut evaluation.take_login_cookies());
    evaluation.limit_to_sessions(response.body_mut());
    evaluation.decorate(response);

    // A shared cache must not give one user's cookies to another.
    if !cookies.is_empty() {
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
    LoginCookies::set(response.headers_mut(), cookies);
}
