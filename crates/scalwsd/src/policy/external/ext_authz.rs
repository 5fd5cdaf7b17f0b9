//! Implements external authorization (GEP-1494) over HTTP and gRPC, for `ExternalAuth` filters and RoutePolicies.

use std::sync::Arc;

use bytes::Bytes;
use config::limits::HEADER_CHANGES_MAX;
use config::text::changeable_header;
use config::{ExtAuthz, FragmentName, Piece, Template};
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HOST, TE};
use http::{HeaderMap, HeaderName, HeaderValue, Request, StatusCode, Version};
use router::{EarlyResponse, Reason, RequestInfo};
use tokio::time::Instant;

use super::envoy::{self, CheckRequest, CheckResponse, Header, HeaderAction};
use super::{
    AuthOutput, ClientHeader, External, Service, failed, forwarded_headers, sanitized_headers, subrequest_path,
};
use crate::policy::{Denial, PolicyInput};
use crate::protocol::body::{Account, BodyStart, Oversize, UnreadBody};
use crate::protocol::headers::{HeaderEdits, for_client, has_grpc_type};
use crate::upstream::{Pool, SendError};

/// The size limit for the body of a denial and for a gRPC response.
const RESPONSE_BYTES_MAX: usize = 256 << 10;
/// Tells the service whether it gets only the start of the body, as in Envoy.
const PARTIAL_BODY: HeaderName = HeaderName::from_static("x-envoy-auth-partial-body");

/// The header changes of a service that admits a request.
#[derive(Default)]
struct Allowed {
    edits: HeaderEdits,
    for_client: Vec<Header>,
}

impl External {
    pub(super) async fn authorize(
        &self,
        settings: &ExtAuthz,
        input: &PolicyInput<'_>,
        body: &mut UnreadBody,
        auth_output: &mut AuthOutput,
    ) -> Result<(), Denial> {
        let Service::Pool(Some(pool)) = &self.service else { return Err(failed("the service's pool is not live")) };
        // The service may compare paths literally, so it must admit each one that a backend could serve.
        let paths = router::paths_to_authorize(input.info.path).ok_or(EarlyResponse::TooManyInterpretations)?;
        let namespace = &FragmentName::from_name(input.fragment).map_err(failed)?.source.namespace;
        let length = body.length();
        let BodyStart { data: body, is_complete } = read_body(settings, pool, namespace, input, body).await?;
        let size = if is_complete { Some(body.len() as u64) } else { length };

        // A gRPC service reads the URL and method from attributes, so it can inspect the headers that could spoof them.
        let mut sanitized = if settings.grpc {
            forwarded_headers(input.info.headers.clone(), input, &auth_output.claim_names, &mut auth_output.id)
        } else {
            sanitized_headers(input, &auth_output.claim_names, &mut auth_output.id)
        };
        auth_output.apply_edits(&mut sanitized);
        auth_output.set_identity(&mut sanitized);

        let mut headers = headers_for_service(settings, &sanitized);
        let mut edits = self.header_edits(&RequestInfo { headers: &sanitized, ..input.info })?;
        let is_partial = HeaderValue::from_static(if is_complete { "false" } else { "true" });
        edits.set(PARTIAL_BODY, if settings.body_bytes > 0 { Some(is_partial) } else { None });
        edits.apply(&mut headers);
        input.info.budget.check()?;

        // The headers stay in memory between the calls, and a gRPC message has another copy of them.
        if !input.charge.admits_head(2 * edits.memory()) {
            return Err(Denial::overloaded());
        }
        let _expanded_memory = input.charge.reserve_head(edits.memory());

        let written = input.info.target;
        let query = written.find('?').map_or("", |at| &written[at..]);
        // Normalized, so that `A.example.` cannot bypass the service's rule for `a.example`.
        let host = input.info.text(&Template(vec![Piece::Host, Piece::Port]));
        let deadline = Instant::now() + self.timeout;

        // Every path must be admitted, but only the header changes for the first one apply.
        let mut first = None;
        for path in &paths {
            let target = [path, query].concat();
            let info = RequestInfo { target: &target, path, headers: &headers, ..input.info };
            let changes = if settings.grpc {
                let id = auth_output.id.as_ref().map_or(&[][..], HeaderValue::as_bytes);
                let request =
                    CheckRequest { info: &info, source: input.source, host: &host, namespace, id, body: &body, size };
                evaluate(call(pool, &self.policy.namespace, request.encode(), input, deadline).await?, &sanitized)?
            } else {
                self.over_http(pool, &PolicyInput { info, ..*input }, &host, body.clone(), deadline).await?
            };
            first.get_or_insert(changes);
        }

        let Allowed { edits, for_client } = first.unwrap_or_default();
        auth_output.authorized_by.push(Arc::clone(&self.policy));
        // The service has not seen the client's value.
        auth_output.edits.extend([HeaderEdits::removing(&[PARTIAL_BODY]), edits]);
        for Header { name, value, .. } in for_client {
            auth_output.for_client.push(ClientHeader { name, value, always: true });
        }
        Ok(())
    }

    async fn over_http(
        &self,
        pool: &Pool,
        input: &PolicyInput<'_>,
        host: &str,
        body: Bytes,
        deadline: Instant,
    ) -> Result<Allowed, Denial> {
        let PolicyInput { info, source, charge, .. } = input;
        let target = info.target(&self.target);
        info.budget.check()?;
        subrequest_path(&target, info)?;

        let request = Request::builder().method(info.method).uri(target).header(HOST, host);
        let mut request = request.header(CONTENT_LENGTH, body.len()).body(body).map_err(failed)?;
        request.headers_mut().extend(info.headers.clone());
        source.mark_authentication(request.headers_mut(), &self.policy.namespace);

        let response = pool.send(request, deadline - Instant::now()).await.map_err(failed)?;
        let (response, body) = for_client(response).into_parts();
        if response.status == StatusCode::OK {
            body.discard(pool.budget());
            return Ok(Allowed { edits: self.copy_headers(&response.headers)?, for_client: Vec::new() });
        }
        let (body, _) = body.read_to_end(RESPONSE_BYTES_MAX, charge).await.map_err(failed)?;
        Err(denial(response.status, &response.headers, body))
    }

    /// Returns the edits that replace the client's headers with those of the service (`allowedResponseHeaders`). An
    /// empty value only removes the header.
    fn copy_headers(&self, response: &HeaderMap) -> Result<HeaderEdits, Denial> {
        let copied = select(response, |name| self.response_headers.contains(name));
        if copied.len() > HEADER_CHANGES_MAX {
            return Err(failed(format_args!("the service returned more than {HEADER_CHANGES_MAX} headers to copy")));
        }

        let mut edits = HeaderEdits::removing(copied.keys());
        for (name, value) in &copied {
            if !value.is_empty() {
                edits.add(name.clone(), value.clone());
            }
        }
        Ok(edits)
    }
}

/// Returns the part of the request body that the service gets.
async fn read_body(
    settings: &ExtAuthz,
    pool: &Pool,
    namespace: &str,
    input: &PolicyInput<'_>,
    body: &mut UnreadBody,
) -> Result<BodyStart, Denial> {
    let is_empty = body.length() == Some(0);
    // The client of a streaming call may wait for a response before it sends anything more. Any client can claim that.
    let is_grpc = input.source.version >= Version::HTTP_2 && has_grpc_type(input.info.headers);
    let may_stream = is_grpc && input.has_http2_backend;
    if is_empty || settings.body_bytes == 0 || (settings.partial_body && may_stream) {
        return Ok(BodyStart { data: Bytes::new(), is_complete: is_empty });
    }

    // Many namespaces may use one service, so each buffers within its own quota.
    let account = Account { buffers: Arc::clone(&pool.account.buffers), namespace: namespace.into() };
    let oversize = if settings.partial_body { Oversize::Truncate } else { Oversize::Reject };
    body.peek(&account, settings.body_bytes as usize, oversize).await.map_err(|error| {
        let error = SendError::from(error);
        Denial::new(Reason::External, error.status(), format!("external authorization: {error}"))
    })
}

/// Returns the headers of a request that the service gets.
fn headers_for_service(settings: &ExtAuthz, headers: &HeaderMap) -> HeaderMap {
    if settings.grpc && settings.allowed_headers.is_empty() {
        let mut all = headers.clone();
        // Attributes have these two.
        all.remove(HOST);
        all.remove(CONTENT_LENGTH);
        return all;
    }

    let is_listed = |name: &HeaderName| settings.allowed_headers.iter().any(|allowed| name == allowed.as_str());
    select(headers, |name| is_listed(name) || (!settings.grpc && name == AUTHORIZATION))
}

/// Returns the headers that `wanted` accepts, without framing, hop-by-hop and `Host` headers.
fn select(headers: &HeaderMap, wanted: impl Fn(&HeaderName) -> bool) -> HeaderMap {
    let selected = headers.iter().filter(|(name, _)| is_changeable(name) && wanted(name));
    selected.map(|(name, value)| (name.clone(), value.clone())).collect()
}

fn is_changeable(name: &HeaderName) -> bool {
    changeable_header(name.as_str()).is_ok()
}

fn denial(status: StatusCode, headers: &HeaderMap, body: Bytes) -> Denial {
    if status.is_informational() {
        return failed(format_args!("the service returned {status}"));
    }
    let headers = headers.iter().filter(|(name, _)| is_changeable(name));
    Denial {
        headers: headers.map(|(name, value)| (name.clone(), value.clone())).collect(),
        body: Some(body),
        ..Denial::new(Reason::External, status, format!("the authorization service returned {status}"))
    }
}

/// Makes the unary gRPC call for a policy of `namespace`.
async fn call(
    pool: &Pool,
    namespace: &str,
    mut message: Vec<u8>,
    input: &PolicyInput<'_>,
    deadline: Instant,
) -> Result<CheckResponse, Denial> {
    let [a, b, c, d] = u32::try_from(message.len()).map_err(failed)?.to_be_bytes();
    // The first byte says that the message is not compressed.
    message = [&[0, a, b, c, d][..], &message].concat();
    let framed = input.charge.reserve(message.len() as u64).move_to(message);
    let request = Request::post(envoy::CHECK_PATH).header(CONTENT_TYPE, "application/grpc").header(TE, "trailers");
    let mut request = request.body(framed).map_err(failed)?;
    input.source.mark_authentication(request.headers_mut(), namespace);

    let (response, body) = pool.send(request, deadline - Instant::now()).await.map_err(failed)?.into_parts();
    let (body, trailers) = body.read_to_end(RESPONSE_BYTES_MAX, input.charge).await.map_err(failed)?;
    let code = trailers.as_ref().unwrap_or(&response.headers).get("grpc-status");
    if response.status != StatusCode::OK || code.is_none_or(|code| code != "0") {
        let code = code.map(|code| String::from_utf8_lossy(code.as_bytes()));
        return Err(failed(format_args!("the service returned {} with grpc-status {code:?}", response.status)));
    }

    let message = match body.split_first_chunk() {
        Some((&[0, a, b, c, d], message)) if u32::from_be_bytes([a, b, c, d]) as usize == message.len() => {
            Some(message)
        }
        _ => None,
    };
    message.and_then(CheckResponse::decode).ok_or_else(|| failed("the response is not a valid CheckResponse"))
}

/// Evaluates the response of a gRPC service to a request with these headers.
fn evaluate(response: CheckResponse, request: &HeaderMap) -> Result<Allowed, Denial> {
    let (changes, removed, mut for_client) = match response {
        CheckResponse::Ok { headers, headers_to_remove, response_headers } => {
            (headers, headers_to_remove, response_headers)
        }
        CheckResponse::Denied { status, headers, body } => {
            let headers = headers.into_iter().map(|header| (header.name, header.value)).collect();
            return Err(denial(status, &headers, body));
        }
    };

    // A service may replace a header by both removing and setting it.
    let mut edits = HeaderEdits::removing(removed.iter().filter(|name| is_changeable(name)));
    let mut added = Vec::new();
    for Header { name, value, action } in changes.into_iter().filter(|header| is_changeable(&header.name)) {
        let exists = (request.contains_key(&name) && !removed.contains(&name)) || added.contains(&name);
        match (action, exists) {
            (HeaderAction::AddIfAbsent, true) | (HeaderAction::OverwriteIfExists, false) => continue,
            (HeaderAction::Append, _) => edits.add(name.clone(), value),
            _ => edits.set(name.clone(), Some(value)),
        }
        added.push(name);
    }

    for_client.retain(|header| is_changeable(&header.name));
    Ok(Allowed { edits, for_client })
}
