//! Fetches custom error pages from an error backend. Of the denials of policies, only the pages of a login are replaced.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use router::Reason;
use tokio::time::Instant;

use super::in_flight::{InFlight, is_request_sent};
use super::{describe_error, local_response};
use crate::budget::Charge;
use crate::policy::PolicyEvaluation;
use crate::protocol::body::ResponseBody;
use crate::protocol::headers::{HeaderEdits, for_client};
use crate::telemetry::RequestRecord;
use crate::upstream::{Pool, UpstreamResponse};

/// The timeout for the response head and between body frames.
const TIMEOUT_MS: u64 = 10_000;

const CODE: &str = "x-code";
const FORMAT: &str = "x-format";
const ORIGINAL_URI: &str = "x-original-uri";
/// Error backends trust these headers, so client-supplied values are removed.
const RESERVED_HEADERS: [&str; 7] =
    [CODE, FORMAT, ORIGINAL_URI, "x-namespace", "x-ingress-name", "x-service-name", "x-service-port"];

/// The runtime form of [`config::ErrorPages`].
#[derive(Debug)]
pub(crate) struct ErrorPages {
    pool: Arc<Pool>,
    statuses: Box<[u16]>,
    only_own: bool,
    keep_status: bool,
    when_empty: bool,
    headers: HeaderEdits,
}

impl ErrorPages {
    pub(super) fn build(pages: &config::ErrorPages, pool: Arc<Pool>) -> Result<ErrorPages, String> {
        let headers =
            HeaderEdits::compile(&config::HeaderChanges { set: pages.headers.clone(), ..Default::default() })?;
        let config::ErrorPages { only_own, keep_status, when_empty, .. } = *pages;
        Ok(ErrorPages { pool, statuses: pages.statuses.as_slice().into(), only_own, keep_status, when_empty, headers })
    }

    /// Returns the pool that receives requests when the selected share has no members.
    pub(super) fn fallback_pool(&self) -> Option<&Pool> {
        if self.when_empty { Some(&self.pool) } else { None }
    }

    /// Returns whether a proxy-generated status has an error page.
    pub(crate) fn has(&self, status: StatusCode) -> bool {
        self.statuses.contains(&status.as_u16())
    }

    /// Returns whether an upstream status has an error page.
    pub(super) fn intercepts(&self, status: StatusCode) -> bool {
        !self.only_own && self.has(status)
    }

    /// Marks a request that goes to the error backend because its pool is empty.
    pub(super) fn set_fallback_headers(&self, original: &Parts, headers: &mut HeaderMap) {
        self.set_error_headers(original, headers);
        headers.insert(CODE, HeaderValue::from_static("503"));
    }

    fn set_error_headers(&self, original: &Parts, headers: &mut HeaderMap) {
        HeaderEdits::removing(&RESERVED_HEADERS.map(HeaderName::from_static)).apply(headers);
        self.headers.apply(headers);
        if let Some(format) = headers.get(ACCEPT).cloned() {
            headers.insert(FORMAT, format);
        }
        if let Some(Ok(target)) = original.uri.path_and_query().map(|target| target.as_str().try_into()) {
            headers.insert(ORIGINAL_URI, target);
        }
    }

    /// Builds the error page request from the prepared headers. Returns `None` if no status has a page.
    pub(crate) fn request(
        &self,
        original: &Parts,
        headers: &HeaderMap,
        evaluation: &PolicyEvaluation<'_>,
    ) -> Option<Box<Request<Bytes>>> {
        if self.statuses.is_empty() {
            return None;
        }

        // These headers describe the original resource. An error page must not be 304 or 206.
        let about_another = |name: &str| name == "range" || name.starts_with("if-") || name.starts_with("content-");
        let kept = headers.iter().filter(|(name, _)| !about_another(name.as_str()));
        let mut request = Box::new(Request::new(Bytes::new()));
        *request.method_mut() = if original.method == Method::HEAD { Method::HEAD } else { Method::GET };
        *request.headers_mut() = kept.map(|(name, value)| (name.clone(), value.clone())).collect();

        // Removed but not set: a value may be a credential for the backend, and the error backend may be shared.
        HeaderEdits::removing(evaluation.reserved()).apply(request.headers_mut());
        self.set_error_headers(original, request.headers_mut());
        evaluation.set_identity(request.headers_mut());
        Some(request)
    }

    /// Discards an upstream response and returns the error page for its status, or a plain response without a `request`.
    pub(super) async fn replace(
        &self,
        upstream: UpstreamResponse,
        request: Option<Box<Request<Bytes>>>,
        mut record: Box<RequestRecord>,
        charge: &Charge,
    ) -> Response<ResponseBody> {
        let UpstreamResponse { response, connection, .. } = upstream;
        let status = response.status();
        let challenges: Vec<_> = response.headers().get_all(WWW_AUTHENTICATE).iter().cloned().collect();

        // Reading the rest of the response keeps its connection reusable.
        if is_request_sent(&record) {
            ResponseBody::upstream(response, 0, Some(deadline()), Box::new(connection))
                .into_body()
                .discard(self.pool.budget());
        }

        record.explain(format!("upstream status {} was replaced with an error page", status.as_u16()));
        let mut response = match request {
            Some(request) => self.page(Reason::ErrorPage, status, *request, record, charge).await,
            None => local_response(record, Reason::ErrorPage, status),
        };

        // Clients need the challenge to authenticate (RFC 9110 section 11.6.1).
        for challenge in challenges {
            response.headers_mut().append(WWW_AUTHENTICATE, challenge);
        }
        response
    }

    /// Returns the error page for `status`, or a plain response if the error backend fails.
    pub(crate) async fn page(
        &self,
        reason: Reason,
        status: StatusCode,
        mut request: Request<Bytes>,
        mut record: Box<RequestRecord>,
        charge: &Charge,
    ) -> Response<ResponseBody> {
        request.headers_mut().insert(CODE, status.as_u16().into());
        let mut upstream = match self.pool.send_head(request, deadline()).await {
            Ok(upstream) => upstream,
            Err(error) => {
                tracing::warn!(%error, repeats = true, "failed to fetch an error page");
                return local_response(record, reason, status);
            }
        };
        if upstream.response.status().is_informational() {
            return local_response(record, reason, status);
        }

        upstream.charge_to(charge);
        let UpstreamResponse { mut response, connection, .. } = upstream;
        if self.keep_status {
            *response.status_mut() = status;
        }
        record.reason = Some(reason);
        record.set_status(response.status());
        describe_error(response.headers_mut(), &mut record, reason, status);

        let in_flight = Box::new(InFlight { record, connection });
        for_client(ResponseBody::upstream(response, TIMEOUT_MS, None, in_flight))
    }
}

fn deadline() -> Instant {
    Instant::now() + Duration::from_millis(TIMEOUT_MS)
}
