//! Forwards a request: selects its destination, rewrites it, and relays the response.

mod action;
mod affinity;
mod destination;
mod error_pages;
pub mod grpc;
pub mod grpc_web;
mod in_flight;
mod local_response;
mod long_lived;
mod mirror;
mod proxy_status;
mod response;
mod response_rewrite;
pub mod session_token;
mod upgrade;

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use config::{ProxyProtocol, UpstreamProtocol};
use futures_util::future::{BoxFuture, Either, FutureExt, Ready, ready};
use http::header::{CONNECTION, CONTENT_LENGTH, HOST, TRAILER};
use http::request::Parts;
use http::{HeaderValue, Request, Response, StatusCode, Uri, Version};
use hyper::body::Body;
use router::Reason;
use tokio::time::Instant;

use crate::budget::Charge;
use crate::policy::{PolicyEvaluation, expand_headers};
use crate::protocol::body::{Account, BodyError, FREE_BYTES, RequestBody, ResponseBody, UnreadBody};
use crate::protocol::headers::{self, HeaderEdits, RequestSource};
use crate::telemetry::RequestRecord;
use crate::telemetry::route_metrics::FragmentSeries;
use crate::upstream::{Attempts, Client, DEFAULT_IDLE_MS, ProxyHeader, SendError, UpstreamResponse};
pub use action::Forward;
use action::ShareChanges;
use destination::Destination;
pub(crate) use destination::Shares;
pub(crate) use local_response::is_local_error;
pub use local_response::{denied, fixed_response, local_response};
pub use proxy_status::describe_error;
use response_rewrite::Replacements;
use upgrade::UpgradeRequest;

/// The matched route of a request that is about to be forwarded.
#[derive(Debug)]
pub struct ForwardContext<'a> {
    /// The route's action.
    pub forward: &'a Forward,
    /// The header with which backend connections start.
    pub proxy_protocol: Option<ProxyProtocol>,
    /// The normalized path.
    pub path: &'a str,
    /// The byte length of the matched path prefix.
    pub covered: usize,
    /// The capture groups of a regular expression match.
    pub captures: Option<&'a router::Captures>,
    /// What the request has left for regexes and variables.
    pub budget: &'a router::MatchBudget,
    /// The result of the route's policies.
    pub evaluation: &'a PolicyEvaluation<'a>,
    /// The series of the route's fragment.
    pub series: &'a FragmentSeries,
    /// The request's part of the resource budget.
    pub charge: &'a Charge,
}

/// Values derived from the request that are needed after it has been sent.
struct Plan<'a> {
    destination: Destination<'a>,
    deadline: Option<Instant>,
    upgrade: Option<UpgradeRequest>,
    replacements: Option<Box<Replacements<'a>>>,
    /// The error page request, still without `X-Code`.
    page: Option<Box<Request<Bytes>>>,
}

impl<'a> ForwardContext<'a> {
    /// Forwards the request and returns the response.
    pub async fn run(
        self,
        mut record: Box<RequestRecord>,
        head: &mut Parts,
        body: UnreadBody,
        source: &RequestSource<'_>,
    ) -> Response<ResponseBody> {
        let (mut body, progress) = RequestBody::new(body, self.forward.body_bytes);
        // A client must not use trailers to supply the headers that the configuration controls.
        let of_fleet = source.listener_headers().flat_map(HeaderEdits::names);
        body.strip_trailers(of_fleet.chain(self.forward.request_header_names()).chain(self.evaluation.reserved()));
        record.progress = progress;

        let mut plan = match self.plan(head, source).await {
            Ok(plan) => plan,
            Err(error) => {
                record.read_request_id(&head.headers);
                return denied(record, error.into());
            }
        };
        if let Some(series) = plan.destination.service.and_then(|service| self.series.of_backend(service)) {
            record.series = Some(series.clone());
        }
        record.uses_error_backend = plan.destination.is_fallback;

        // The block drops the request before the wait for an error page.
        let result = {
            let mut request = Request::new(body);
            match self.prepare(head, &mut request, source, &mut plan, &mut record) {
                Ok(()) => {
                    let sent =
                        self.charge.unless_evicted(pin!(self.send(&mut request, &plan, source, &mut record))).await;
                    sent.unwrap_or_else(|| Err(SendError::evicted()))
                }
                Err(error) => {
                    record.read_request_id(&head.headers);
                    Err(error)
                }
            }
        };
        self.finish(result, plan, record, head.version).await
    }

    /// Returns the response for the result of the attempts. Only an error page needs waiting.
    // In an `async fn`, the arguments would enlarge the future of every request.
    fn finish(
        &self,
        result: Result<UpstreamResponse, SendError>,
        mut plan: Plan<'a>,
        mut record: Box<RequestRecord>,
        version: Version,
    ) -> Either<Ready<Response<ResponseBody>>, BoxFuture<'a, Response<ResponseBody>>> {
        record.end_upstream();

        // An error page would need another connection.
        let page = if self.charge.is_evicted() { None } else { plan.page.take() };
        let pages = self.forward.options().error_pages.as_deref();

        let error = match result {
            Ok(mut upstream) => {
                upstream.charge_to(self.charge);
                // Without a page the body is still dropped, because any client can pose as an authentication subrequest.
                if let Some(pages) = pages
                    && pages.intercepts(upstream.response.status())
                    && !plan.destination.is_fallback
                {
                    return Either::Right(pages.replace(upstream, page, record, self.charge).boxed());
                }
                return Either::Left(ready(self.respond(upstream, plan, record)));
            }
            Err(error) => error,
        };

        record.explain(error.to_string());
        let status = plan.destination.status_of(&error);
        // The client may stop sending (RFC 9110 sections 15.5.9 and 15.5.14), or the connection's memory is needed.
        let closes = matches!(status.as_u16(), 408 | 413) || error.reason() == Reason::Overloaded;
        let close_if_needed = move |mut response: Response<ResponseBody>| {
            if closes && version < Version::HTTP_2 {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            response
        };

        if let Some((pages, request)) = pages.zip(page)
            && pages.has(status)
        {
            let page = pages.page(error.reason(), status, *request, record, self.charge);
            return Either::Right(page.map(close_if_needed).boxed());
        }
        Either::Left(ready(close_if_needed(local_response(record, error.reason(), status))))
    }

    /// Selects the destination, and keeps what the response needs from the original request.
    async fn plan(&self, head: &Parts, source: &RequestSource<'_>) -> Result<Plan<'a>, router::OverBudget> {
        let info = source.request_info(head, self.path, self.captures, self.budget);
        Ok(Plan {
            deadline: self.forward.timeouts.deadline(),
            destination: self.forward.destination(&info, source.subrequests).await?,
            upgrade: UpgradeRequest::parse(head),
            replacements: Replacements::of(self.forward.options(), &info),
            page: None,
        })
    }

    /// Moves the client's head into the upstream request and schedules the mirror requests.
    fn prepare(
        &self,
        head: &mut Parts,
        request: &mut Request<RequestBody>,
        source: &RequestSource<'_>,
        plan: &mut Plan<'_>,
        record: &mut RequestRecord,
    ) -> Result<(), SendError> {
        let forward = self.forward;
        let options = self.forward.options();

        // Templates refer to the original request, so expand them before modifying it.
        let info = source.request_info(head, self.path, self.captures, self.budget);
        let share = forward.share_changes(plan.destination.share);
        let target = forward.target(share, &info, self.covered)?.or_else(|| head.uri.path_and_query().cloned());
        let host = forward.host(share, &info)?;
        let computed = expand_headers(&options.computed_headers, &info);
        let of_policies = self.evaluation.request_headers(&info);
        let copies: Vec<_> = options.mirrors.iter().filter_map(|mirror| mirror.prepare(&info, source)).collect();
        // A template that exceeded the budget is incomplete.
        if let Err(error) = self.budget.check() {
            return Err(SendError::new(Reason::RegexBudget, StatusCode::BAD_REQUEST, error.to_string()));
        }

        *request.method_mut() = head.method.clone();
        *request.uri_mut() = Uri::from(target.ok_or_else(SendError::invalid_request)?);
        *request.headers_mut() = std::mem::take(&mut head.headers);
        // The extensions hold the original case of the header names.
        *request.extensions_mut() = std::mem::take(&mut head.extensions);

        let headers = request.headers_mut();
        // This comes first, so that a wrapped value cannot replace a header that the proxy or the route sets.
        if let Some(session) = &plan.destination.session {
            session.unwrap_request(headers);
        }
        let http2 = plan.destination.pool.is_ok_and(|pool| pool.protocol == UpstreamProtocol::H2);
        record.id = Some(headers::prepare_request(headers, source, http2));
        // HTTP/2 names the host in `:authority` (RFC 9113 section 8.3.1), and HTTP/1.0 may not name it at all.
        if head.version >= Version::HTTP_2 || !headers.contains_key(HOST) {
            let authority = source.authority.written.as_str().try_into().map_err(|_| SendError::invalid_request())?;
            headers.insert(HOST, authority);
        }

        // The request for an error page is built before the route's header changes, which may add credentials.
        match forward.error_pages(source.subrequests) {
            Some(pages) if plan.destination.is_fallback => pages.set_fallback_headers(head, headers),
            Some(pages) => plan.page = pages.request(head, headers, self.evaluation),
            None => {}
        }
        self.change_headers(headers, source, share, host, &computed, &of_policies);

        // A request that declares too large a body is not mirrored either.
        if request.body().size_hint().lower() > forward.body_bytes {
            return Err(BodyError::TooLarge.into());
        }
        // A copy would keep the head of a request that is refused afterwards.
        if !copies.is_empty() && !self.charge.admits_head(self.head_memory(request, plan)) {
            return Err(SendError::evicted());
        }
        for copy in copies {
            copy.send_after(request, source);
        }
        self.evaluation.set_forwarded_token(request.headers_mut());

        // HTTP/2 has no `Upgrade` (RFC 9113 section 8.6). Any other offer can be ignored, but WebSocket cannot work.
        let declined = if http2 { plan.upgrade.take() } else { None };
        if declined.is_some_and(|upgrade| upgrade.is_websocket()) {
            return Err(SendError::new(
                Reason::NoBackend,
                StatusCode::NOT_IMPLEMENTED,
                "WebSocket is not supported with an HTTP/2 upstream",
            ));
        }
        if let Some(upgrade) = &plan.upgrade {
            upgrade.set_headers(request.headers_mut());
        }
        Ok(())
    }

    /// Applies the changes from the innermost level to the outermost, which therefore wins.
    fn change_headers(
        &self,
        headers: &mut http::HeaderMap,
        source: &RequestSource<'_>,
        share: Option<&ShareChanges>,
        host: Option<HeaderValue>,
        computed: &HeaderEdits,
        of_policies: &[HeaderEdits],
    ) {
        self.evaluation.apply_filters(headers);
        self.forward.request_headers.apply(headers);
        if let Some(share) = share {
            share.request_headers.apply(headers);
        }
        if let Some(host) = host {
            headers.insert(HOST, host);
        }
        computed.apply(headers);
        if self.forward.options().pass_client_certificate {
            source.pass_certificate(headers);
        }
        for edits in of_policies {
            edits.apply(headers);
        }
        self.evaluation.set_identity(headers);
    }

    /// Sends the prepared request to its pool if the budget has room for it, and returns the head of the response.
    async fn send(
        &self,
        request: &mut Request<RequestBody>,
        plan: &Plan<'_>,
        source: &RequestSource<'_>,
        record: &mut RequestRecord,
    ) -> Result<UpstreamResponse, SendError> {
        let Forward { timeouts, retries, stream_request, .. } = self.forward;
        let pool = plan.destination.pool.map_err(|status| {
            SendError::new(Reason::NoBackend, status, "the selected backend is unavailable or has a fixed status")
        })?;
        self.charge.set_backend(pool.id);
        if (plan.upgrade.is_some() || long_lived::is_request(request)) && !self.charge.admits_long_lived() {
            return Err(SendError::nearly_full());
        }

        let head = self.head_memory(request, plan);
        if !self.charge.admits_head(head) {
            return Err(SendError::evicted());
        }
        let _memory = self.charge.reserve_head(head);

        let progress = record.progress.clone();
        let progress = progress.as_deref();
        let deadline = plan.deadline;
        // HTTP/2 pools always stream: a gRPC client may wait for a response before ending its request.
        if progress.is_some() && !stream_request && pool.protocol != UpstreamProtocol::H2 {
            // Boxed to keep the future small for requests without a body.
            Box::pin(buffer(request, &pool.account, self.charge, deadline)).await?;
        }

        // The attempts borrow the record as their observer, so they cannot also borrow its peer.
        let peer = Arc::clone(&record.peer);
        let header = self.proxy_header(plan, source);
        let options = self.forward.options();
        let attempts = Attempts {
            pool,
            strategy: plan.destination.strategy,
            timeouts,
            deadline,
            retry: &options.retry,
            retries: *retries,
            balancing_settings: options.balancing_settings,
            head_bytes: options.head_bytes,
            keep_alive_ms: source.options.backend_idle_ms.unwrap_or(DEFAULT_IDLE_MS),
            progress,
            client: Some(Client { address: source.client, pinned: &peer.pinned, proxy_header: header.as_deref() }),
            charge: self.charge,
        };
        let upstream = attempts.run(request, record).await?;

        // Some exchanges turn out to be long-lived only by their response.
        if long_lived::is_response(request.method(), &upstream.response) && !self.charge.admits_long_lived() {
            return Err(SendError::nearly_full());
        }
        Ok(upstream)
    }

    /// Returns the bytes that the head of a prepared request holds until its response begins.
    fn head_memory(&self, request: &Request<RequestBody>, plan: &Plan<'_>) -> u64 {
        // The route may have enlarged the head, which is also held encoded, by each mirror and for an error page.
        let copies = 2 + self.forward.options().mirrors.len() as u64 + u64::from(plan.page.is_some());
        let heads = copies * headers::request_memory(request.uri(), request.headers());

        // A step of the budget is one expanded byte.
        heads + self.evaluation.auth_memory() + self.budget.used() as u64
    }

    /// Returns the PROXY protocol header with which a connection for this request starts, if any.
    fn proxy_header(&self, plan: &Plan<'_>, source: &RequestSource<'_>) -> Option<Box<ProxyHeader>> {
        // The error backend is another server, which does not expect the header.
        if plan.destination.is_fallback {
            return None;
        }
        let version = self.proxy_protocol?;
        Some(Box::new(ProxyHeader { version, client: source.client_socket(), local: source.local, port: source.port }))
    }
}

/// Buffers the body and sends it with a `Content-Length`, without which WSGI and FastCGI applications see no body.
async fn buffer(
    request: &mut Request<RequestBody>,
    account: &Account,
    charge: &Charge,
    deadline: Option<Instant>,
) -> Result<(), BodyError> {
    let _outside_quota = charge.reserve(FREE_BYTES as u64);
    let buffering = request.body_mut().buffer(account);
    match deadline {
        Some(deadline) => tokio::time::timeout_at(deadline, buffering).await.map_err(|_| BodyError::TimedOut)??,
        None => buffering.await?,
    }

    let length = request.body().size_hint().lower();
    request.headers_mut().insert(CONTENT_LENGTH, length.into());
    request.headers_mut().remove(TRAILER);
    Ok(())
}
