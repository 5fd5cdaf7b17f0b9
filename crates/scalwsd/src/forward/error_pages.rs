//! Error pages: another backend answers when a member or the way to it fails. What a policy answers never comes here.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use tokio::time::Instant;

use super::in_flight::{InFlight, is_request_sent};
use super::local_response;
use super::response::without_hop_by_hop;
use crate::policy::Admission;
use crate::protocol::body::ResponseBody;
use crate::protocol::headers::{Changes, remove_all_spellings};
use crate::telemetry::RequestRecord;
use crate::upstream::{Pool, UpstreamResponse};

/// How long a page may take to begin, and from one part to the next, in milliseconds.
const TIMEOUT_MS: u64 = 10_000;

const CODE: &str = "x-code";
const FORMAT: &str = "x-format";
const ORIGINAL_URI: &str = "x-original-uri";
/// What backends for errors take for the word of the proxy.
const RESERVED_HEADERS: [&str; 7] =
    [CODE, FORMAT, ORIGINAL_URI, "x-namespace", "x-ingress-name", "x-service-name", "x-service-port"];

/// [`config::ErrorPages`], built.
#[derive(Debug)]
pub(super) struct ErrorPages {
    pool: Arc<Pool>,
    statuses: Box<[u16]>,
    only_own: bool,
    when_empty: bool,
    headers: Changes,
}

impl ErrorPages {
    pub(super) fn build(pages: &config::ErrorPages, pool: Arc<Pool>) -> Result<ErrorPages, String> {
        let headers = Changes::compile(&config::HeaderChanges { set: pages.headers.clone(), ..Default::default() })?;
        let config::ErrorPages { only_own, when_empty, .. } = *pages;
        Ok(ErrorPages { pool, statuses: pages.statuses.as_slice().into(), only_own, when_empty, headers })
    }

    /// The pool that gets the requests of a share without members.
    pub(super) fn fallback_pool(&self) -> Option<&Pool> {
        self.when_empty.then_some(&self.pool)
    }

    /// Whether there is a page for this status of the proxy's.
    pub(super) fn has(&self, status: StatusCode) -> bool {
        self.statuses.contains(&status.as_u16())
    }

    /// Whether there is one for this status of a member's.
    pub(super) fn intercepts(&self, status: StatusCode) -> bool {
        !self.only_own && self.has(status)
    }

    /// Says in a request why the backend for errors gets it.
    pub(super) fn set_fallback_headers(&self, original: &Parts, headers: &mut HeaderMap) {
        self.set_error_headers(original, headers);
        headers.insert(CODE, HeaderValue::from_static("503"));
    }

    fn set_error_headers(&self, original: &Parts, headers: &mut HeaderMap) {
        for name in RESERVED_HEADERS {
            remove_all_spellings(headers, &HeaderName::from_static(name));
        }
        self.headers.apply(headers);
        if let Some(format) = headers.get(ACCEPT).cloned() {
            headers.insert(FORMAT, format);
        }
        if let Some(Ok(target)) = original.uri.path_and_query().map(|target| target.as_str().try_into()) {
            headers.insert(ORIGINAL_URI, target);
        }
    }

    /// The request for a page, from prepared headers; none if no status has one.
    pub(super) fn request(
        &self,
        original: &Parts,
        headers: &HeaderMap,
        admission: &Admission<'_>,
    ) -> Option<Box<Request<Bytes>>> {
        self.statuses.first()?;
        // These are about another body and another resource: a page is never 304 or 206.
        let about_another = |name: &str| name == "range" || name.starts_with("if-") || name.starts_with("content-");
        let kept = headers.iter().filter(|(name, _)| !about_another(name.as_str()));
        let mut request = Box::new(Request::new(Bytes::new()));
        *request.method_mut() = if original.method == Method::HEAD { Method::HEAD } else { Method::GET };
        *request.headers_mut() = kept.map(|(name, value)| (name.clone(), value.clone())).collect();
        self.set_error_headers(original, request.headers_mut());
        admission.set_identity(request.headers_mut());
        Some(request)
    }

    /// The page for the answer of a member, whose body no client sees.
    pub(super) async fn replace(
        &self,
        upstream: UpstreamResponse,
        request: Request<Bytes>,
        mut record: RequestRecord,
    ) -> Response<ResponseBody> {
        let (head, body) = upstream.response.into_parts();
        if is_request_sent(&record) {
            ResponseBody::upstream(body, 0, Some(deadline()), Box::new(upstream.lease)).discard();
        }
        record.set_reason(format!("upstream status {} was replaced with an error page", head.status.as_u16()));
        let mut response = self.page(head.status, request, record).await;
        // Without it nobody could log in (RFC 9110 section 11.6.1).
        for challenge in head.headers.get_all(WWW_AUTHENTICATE) {
            response.headers_mut().append(WWW_AUTHENTICATE, challenge.clone());
        }
        response
    }

    /// What the backend answers for a status, or that status if it does not.
    pub(super) async fn page(
        &self,
        status: StatusCode,
        mut request: Request<Bytes>,
        mut record: RequestRecord,
    ) -> Response<ResponseBody> {
        request.headers_mut().insert(CODE, status.as_u16().into());
        match self.pool.send_head(request, deadline()).await {
            Ok(UpstreamResponse { response, lease }) if !response.status().is_informational() => {
                record.set_status(response.status());
                without_hop_by_hop(response)
                    .map(|body| ResponseBody::upstream(body, TIMEOUT_MS, None, Box::new(InFlight { record, lease })))
            }
            Ok(_) => local_response(record, status),
            Err(error) => {
                tracing::warn!(%error, repeats = true, "failed to fetch an error page");
                local_response(record, status)
            }
        }
    }
}

fn deadline() -> Instant {
    Instant::now() + Duration::from_millis(TIMEOUT_MS)
}
