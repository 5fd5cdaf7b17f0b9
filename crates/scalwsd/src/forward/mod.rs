//! Forwarding: where a request goes, the request as the upstream gets it, and the answer on its way back.

mod action;
mod affinity;
mod destination;
mod error_pages;
mod in_flight;
mod local_response;
mod mirror;
mod response;
mod response_rewrite;
mod websocket;

use std::pin::pin;

use bytes::Bytes;
use config::UpstreamProtocol;
use http::header::{CONNECTION, CONTENT_LENGTH, HOST};
use http::request::Parts;
use http::{HeaderName, HeaderValue, Request, Response, StatusCode, Uri, Version};
use hyper::body::Body;
use hyper::upgrade::OnUpgrade;
use router::RequestInfo;
use tokio::time::Instant;

use crate::policy::Admission;
use crate::protocol::body::{BodyError, RequestBody, ResponseBody, Unread};
use crate::protocol::headers::{self, Origin};
use crate::telemetry::Trace;
use crate::upstream::{Answer, SendError, Tries};
pub use action::Forward;
use destination::Destination;
pub use local_response::fixed;
use response_rewrite::Replacements;

/// The route that a request takes, and what matching it showed.
#[derive(Debug)]
pub struct Way<'a> {
    /// The route's action.
    pub forward: &'a Forward,
    /// The path in normal form.
    pub path: &'a str,
    /// How many bytes of it a prefix match covered, as the router says.
    pub covered: usize,
    /// The groups of the expression that matched.
    pub captures: Option<&'a router::Captures>,
    /// What the policies made of the request.
    pub admission: &'a Admission<'a>,
}

/// What is settled while the request is still there, for when it is gone.
struct Plan<'a> {
    to: Destination<'a>,
    deadline: Option<Instant>,
    websocket: Option<websocket::Asked>,
    replacements: Option<Box<Replacements<'a>>>,
    /// The request for an error page, but for its status.
    page: Option<Box<Request<Bytes>>>,
}

impl<'a> Way<'a> {
    /// Forwards a request and gives the answer.
    pub async fn go(
        self,
        mut trace: Trace,
        head: &mut Parts,
        body: Unread,
        upgrade: OnUpgrade,
        origin: &Origin<'_>,
    ) -> Response<ResponseBody> {
        let (mut body, progress) = RequestBody::new(body, self.forward.body_bytes);
        body.withhold_trailers(self.admission.reserved());
        trace.progress = progress;
        let mut plan = self.plan(head, origin).await;
        let result = {
            let mut request = Request::new(body);
            match self.prepare(head, &mut request, origin, &mut plan, &mut trace) {
                Ok(()) => self.send(&mut request, &plan, &mut trace).await,
                Err(error) => Err(error),
            }
        };
        let pages = self.forward.options().error_pages.as_ref().zip(plan.page.take());
        let error = match result {
            Ok(answer) => {
                return match pages.filter(|(pages, _)| pages.intercepts(answer.response.status())) {
                    Some((pages, request)) => Box::pin(pages.instead_of(answer, *request, trace)).await,
                    None => self.answer(answer, plan, trace, upgrade),
                };
            }
            Err(error) => error,
        };
        trace.because(error.to_string());
        let status = plan.to.status_of(&error);
        let mut response = match pages.filter(|(pages, _)| pages.has(status)) {
            Some((pages, request)) => Box::pin(pages.page(status, *request, trace)).await,
            None => fixed(trace, status),
        };
        // The client may stop sending (RFC 9110 sections 15.5.9 and 15.5.14).
        if matches!(status.as_u16(), 408 | 413) && head.version != Version::HTTP_2 {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    async fn plan(&self, head: &Parts, origin: &Origin<'_>) -> Plan<'a> {
        let facts = origin.facts(head, self.path, self.captures);
        Plan {
            deadline: self.forward.limits.deadline(),
            to: self.forward.destination(&facts).await,
            websocket: websocket::asked_for(head),
            replacements: Replacements::of(self.forward.options(), &facts),
            page: None,
        }
    }

    /// Moves the client's head into the request for the upstream, and sends the mirror its copy.
    fn prepare(
        &self,
        head: &mut Parts,
        request: &mut Request<RequestBody>,
        origin: &Origin<'_>,
        plan: &mut Plan<'_>,
        trace: &mut Trace,
    ) -> Result<(), SendError> {
        let (forward, options) = (self.forward, self.forward.options());
        // Templates see the request as it came, so all are filled before it changes.
        let facts = origin.facts(head, self.path, self.captures);
        let target = forward.target(&facts, self.covered)?.or_else(|| head.uri.path_and_query().cloned());
        let host = forward.host(&facts)?;
        let computed = computed_headers(&options.computed_headers, &facts);
        let copy = options.mirror.as_ref().and_then(|mirror| mirror.address(&facts));
        *request.method_mut() = head.method.clone();
        *request.uri_mut() = Uri::from(target.ok_or_else(SendError::unwritable)?);
        *request.headers_mut() = std::mem::take(&mut head.headers);
        let headers = request.headers_mut();
        let http2 = plan.to.pool.is_ok_and(|pool| pool.protocol == UpstreamProtocol::H2);
        trace.id = Some(headers::prepare_request(headers, origin, http2));
        if head.version == Version::HTTP_2 || !headers.contains_key(HOST) {
            headers.insert(HOST, origin.authority.written.as_str().try_into().map_err(|_| SendError::unwritable())?);
        }
        match &options.error_pages {
            Some(pages) if plan.to.stands_in => pages.tell_of_empty(head, headers),
            Some(pages) => plan.page = pages.request(head, headers, self.admission),
            None => {}
        }
        self.change_headers(headers, origin, host, computed);
        if request.body().size_hint().lower() > forward.body_bytes {
            return Err(BodyError::TooLarge.into());
        }
        if let Some(copy) = copy {
            copy.follow(request);
        }
        if let Some(websocket) = &plan.websocket {
            if http2 || trace.progress.is_some() {
                let why = "WebSocket with a body, or to members that speak HTTP/2";
                return Err(SendError::new(StatusCode::NOT_IMPLEMENTED, why));
            }
            websocket.ask(request.headers_mut());
        }
        Ok(())
    }

    fn change_headers(
        &self,
        headers: &mut http::HeaderMap,
        origin: &Origin<'_>,
        host: Option<HeaderValue>,
        computed: Vec<(&HeaderName, Option<HeaderValue>)>,
    ) {
        self.forward.request_headers.apply(headers);
        if let Some(host) = host {
            headers.insert(HOST, host);
        }
        for (name, value) in computed {
            headers::remove_every_spelling(headers, name);
            headers.extend(value.map(|value| (name.clone(), value)));
        }
        if self.forward.options().pass_client_certificate {
            origin.pass_certificate(headers);
        }
        self.admission.set_identity(headers);
    }

    async fn send(
        &self,
        request: &mut Request<RequestBody>,
        plan: &Plan<'_>,
        trace: &mut Trace,
    ) -> Result<Answer, SendError> {
        let Forward { limits, retries, stream_request, .. } = self.forward;
        let pool = plan.to.pool.map_err(|status| SendError::new(status, "the share of the route answers by itself"))?;
        let progress = trace.progress.clone();
        let (progress, deadline) = (progress.as_deref(), plan.deadline);
        // A gRPC client may wait for an answer before it ends its stream.
        if progress.is_some() && !stream_request && pool.protocol != UpstreamProtocol::H2 {
            limits.wait(pin!(request.body_mut().hold()), progress, deadline).await.unwrap_or(Err(BodyError::Late))?;
            if let Some(length) = request.body().whole().map(Bytes::len) {
                request.headers_mut().entry(CONTENT_LENGTH).or_insert_with(|| length.into());
            }
        }
        let options = self.forward.options();
        let (choice, retry, head_bytes) = (plan.to.choice, &options.retry, options.head_bytes);
        let tries = Tries { pool, choice, limits, deadline, retry, retries: *retries, head_bytes, progress };
        tries.run(request, trace).await
    }
}

/// Each header with its value, if it has one.
fn computed_headers<'a>(
    templates: &'a [(HeaderName, config::Template)],
    facts: &RequestInfo<'_>,
) -> Vec<(&'a HeaderName, Option<HeaderValue>)> {
    let value = |template| HeaderValue::from_str(facts.text(template).trim()).ok().filter(|value| !value.is_empty());
    templates.iter().map(|(name, template)| (name, value(template))).collect()
}
