//! Implements the Gateway API's `ExternalAuth` filter (GEP-1494) over HTTP and gRPC.

use bytes::Bytes;
use config::text::changeable_header;
use config::{ExtAuthz, Piece, Template};
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HOST, TE};
use http::{HeaderMap, HeaderName, HeaderValue, Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use router::RequestInfo;

use super::envoy::{self, CheckResponse};
use super::{AuthOutput, External, Service, TIMEOUT, failed, sanitized_headers};
use crate::policy::{AdmissionRequest, Denial, Reason};
use crate::protocol::body::UnreadBody;
use crate::protocol::headers::for_client;
use crate::upstream::{Pool, SendError};

/// The size limit for the body of a denial and for a gRPC response.
const RESPONSE_BYTES_MAX: usize = 256 << 10;

impl External {
    pub(super) async fn authorize(
        &self,
        settings: &ExtAuthz,
        incoming: &AdmissionRequest<'_>,
        body: &mut UnreadBody,
        auth_output: &mut AuthOutput,
    ) -> Result<(), Denial> {
        let Service::Pool(Some(pool)) = &self.service else { return Err(failed("the service's pool is not live")) };
        let body = match settings.body_bytes {
            0 => Bytes::new(),
            max_bytes => body.peek(&pool.account, max_bytes as usize).await.map_err(|error| {
                let error = SendError::from(error);
                Denial::new(Reason::External, error.status(), format!("external authorization: {error}"))
            })?,
        };
        let sanitized = sanitized_headers(incoming, &mut auth_output.id);
        let headers = select(&sanitized, |name| match settings.grpc {
            true if settings.allowed_headers.is_empty() => true,
            false if name == AUTHORIZATION => true,
            _ => settings.allowed_headers.iter().any(|allowed| name == allowed.as_str()),
        });
        // The service sees the path that was routed, so `/%61dmin` and `/a/../admin` are `/admin`.
        let written = incoming.info.target;
        let target = [incoming.info.path, written.find('?').map_or("", |at| &written[at..])].concat();
        let info = RequestInfo { target: &target, headers: &headers, ..incoming.info };
        // Normalized, so that `A.example.` cannot bypass the service's rule for `a.example`.
        let host = info.text(&Template(vec![Piece::Host, Piece::Port]));
        if settings.grpc {
            let id = auth_output.id.as_ref().map_or(&[][..], HeaderValue::as_bytes);
            let response = call(pool, envoy::check_request(&info, &host, id, &body)).await?;
            apply(response, &sanitized, auth_output)
        } else {
            self.over_http(pool, &info, &host, body, auth_output).await
        }
    }

    async fn over_http(
        &self,
        pool: &Pool,
        info: &RequestInfo<'_>,
        host: &str,
        body: Bytes,
        auth_output: &mut AuthOutput,
    ) -> Result<(), Denial> {
        let target = info.target(&self.target);
        let path = router::normalize(target.split('?').next().unwrap_or_default()).map_err(failed)?;
        if router::upstream_target(None, None, &RequestInfo { target: &target, path: &path, ..*info }, 0) != Ok(None) {
            return Err(failed("the subrequest path contains dot segments"));
        }
        let request = Request::builder().method(info.method).uri(&target).header(HOST, host);
        let mut request = request.header(CONTENT_LENGTH, body.len()).body(body).map_err(failed)?;
        request.headers_mut().extend(info.headers.clone());
        let (response, body) = for_client(pool.send(request, TIMEOUT).await.map_err(failed)?).into_parts();
        if response.status == StatusCode::OK {
            body.discard();
            self.copy_identity(&response.headers, auth_output);
            return Ok(());
        }
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map_err(failed)?.to_bytes();
        Err(denial(response.status, &response.headers, body))
    }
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

/// Makes the unary gRPC call.
async fn call(pool: &Pool, message: Vec<u8>) -> Result<CheckResponse, Denial> {
    let length = u32::try_from(message.len()).map_err(failed)?.to_be_bytes();
    let request = Request::post(envoy::CHECK_PATH).header(CONTENT_TYPE, "application/grpc").header(TE, "trailers");
    // The first byte says that the message is not compressed.
    let request = request.body([&[0][..], &length, &message].concat().into()).map_err(failed)?;
    let (response, body) = pool.send(request, TIMEOUT).await.map_err(failed)?.into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map_err(failed)?;
    let code = body.trailers().unwrap_or(&response.headers).get("grpc-status");
    if response.status != StatusCode::OK || code.is_none_or(|code| code != "0") {
        return Err(failed(format_args!("the service returned {} with grpc-status {code:?}", response.status)));
    }
    let body = body.to_bytes();
    let message = match body.split_first_chunk() {
        Some((&[0, a, b, c, d], message)) if u32::from_be_bytes([a, b, c, d]) as usize == message.len() => {
            Some(message)
        }
        _ => None,
    };
    message.and_then(CheckResponse::decode).ok_or_else(|| failed("the response is not a valid CheckResponse"))
}

/// Applies the response of a gRPC service to a request with these headers.
fn apply(response: CheckResponse, request: &HeaderMap, auth_output: &mut AuthOutput) -> Result<(), Denial> {
    let (changes, removed, for_client) = match response {
        CheckResponse::Ok { headers, headers_to_remove, response_headers } => {
            (headers, headers_to_remove, response_headers)
        }
        CheckResponse::Denied { status, headers, body } => {
            let headers = headers.into_iter().map(|header| (header.name, header.value)).collect();
            return Err(denial(status, &headers, body));
        }
    };
    let identity = &mut auth_output.identity;
    for header in changes.into_iter().filter(|header| is_changeable(&header.name)) {
        if !header.append {
            identity.retain(|(name, _)| *name != header.name);
        } else if identity.iter().all(|(name, _)| *name != header.name) {
            identity.extend(request.get_all(&header.name).iter().map(|value| (header.name.clone(), value.clone())));
        }
        auth_output.removed.push(header.name.clone());
        identity.push((header.name, header.value));
    }
    auth_output.removed.extend(removed.into_iter().filter(is_changeable));
    let for_client = for_client.into_iter().filter(|header| is_changeable(&header.name));
    auth_output.for_client.extend(for_client.map(|header| (header.name, header.value, true)));
    Ok(())
}
