//! Proxies WebSocket over HTTP/1.1 (RFC 6455): validates the handshake, then relays bytes in both directions.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::header::{
    CONNECTION, HeaderMap, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::request::Parts;
use http::{Method, Response, StatusCode, Version};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;

use super::in_flight::InFlight;
use super::local_response;
use crate::protocol::body::ResponseBody;
use crate::protocol::headers::has_token;
use crate::protocol::pipe::{PipeOutcome, pipe};

/// The key suffix from RFC 6455 section 1.3.
const GUID: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// A valid WebSocket upgrade request.
#[derive(Debug)]
pub(super) struct UpgradeRequest {
    /// The expected `Sec-WebSocket-Accept`.
    accept: String,
}

/// Parses a WebSocket upgrade. Other upgrades are ignored (RFC 9110 section 7.8), because they could bypass routing.
pub(super) fn parse_upgrade(head: &Parts) -> Option<UpgradeRequest> {
    let mut keys = head.headers.get_all(SEC_WEBSOCKET_KEY).iter();
    let key = keys.next()?;
    let requested = head.version == Version::HTTP_11
        && head.method == Method::GET
        && keys.next().is_none()
        && has_token(&head.headers, &CONNECTION, "upgrade")
        && head.headers.get_all(UPGRADE).iter().count() == 1
        && head.headers.get(UPGRADE)?.as_bytes().eq_ignore_ascii_case(b"websocket")
        && head.headers.get(SEC_WEBSOCKET_VERSION)?.as_bytes() == b"13";
    requested.then(|| UpgradeRequest { accept: accept_of(key.as_bytes()) })
}

fn accept_of(key: &[u8]) -> String {
    // The RFC requires SHA-1. It is not used for security.
    let mut hash = ring::digest::Context::new(&ring::digest::SHA1_FOR_LEGACY_USE_ONLY);
    hash.update(key);
    hash.update(GUID.as_bytes());
    STANDARD.encode(hash.finish())
}

impl UpgradeRequest {
    pub(super) fn set_headers(&self, headers: &mut HeaderMap) {
        headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    }
}

/// Validates the member's handshake, then returns 101 and starts the tunnel.
pub(super) fn open(
    requested: UpgradeRequest,
    mut in_flight: InFlight,
    mut response: Response<Incoming>,
    client: OnUpgrade,
    idle_ms: u64,
) -> Response<ResponseBody> {
    let headers = response.headers();
    let valid = headers.get(SEC_WEBSOCKET_ACCEPT).is_some_and(|a| a.as_bytes() == requested.accept.as_bytes())
        && has_token(headers, &UPGRADE, "websocket")
        && has_token(headers, &CONNECTION, "upgrade");
    if !valid {
        in_flight.record.set_reason("invalid WebSocket handshake response from the upstream");
        return local_response(in_flight.record, StatusCode::BAD_GATEWAY);
    }
    let member = hyper::upgrade::on(&mut response);
    in_flight.record.set_status(StatusCode::SWITCHING_PROTOCOLS);
    in_flight.record.peer.mark_upgraded();
    let mut to_client = Response::new(ResponseBody::fixed(""));
    *to_client.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    *to_client.headers_mut() = std::mem::take(response.headers_mut());
    crate::protocol::headers::remove_hop_by_hop(to_client.headers_mut());
    requested.set_headers(to_client.headers_mut());
    tokio::spawn(async move {
        let telemetry = Arc::clone(in_flight.record.telemetry());
        telemetry.metrics.tunnels_active.inc();
        let outcome = match tokio::try_join!(client, member) {
            Ok((client, member)) => pipe(TokioIo::new(client), TokioIo::new(member), idle_ms).await,
            Err(error) => PipeOutcome { why: Some(error.to_string()), ..PipeOutcome::default() },
        };
        telemetry.metrics.tunnels_active.dec();
        in_flight.record.set_sent(outcome.sent, true);
        if let Some(why) = outcome.why {
            in_flight.record.set_reason(why);
        }
        // An upgraded connection is never reused.
        drop(in_flight);
    });
    to_client
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Request;

    #[test]
    fn the_accept_value_is_that_of_the_rfc() {
        assert_eq!(accept_of(b"dGhlIHNhbXBsZSBub25jZQ=="), "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
    }

    fn requested(changes: &[(&str, Option<&str>)]) -> bool {
        let mut request = Request::builder()
            .header("connection", "keep-alive, Upgrade")
            .header("upgrade", "WebSocket")
            .header("sec-websocket-version", "13")
            .header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==")
            .body(())
            .unwrap();
        for (name, value) in changes {
            match value {
                Some(value) => {
                    let name = http::HeaderName::try_from(*name).unwrap();
                    request.headers_mut().insert(name, HeaderValue::from_str(value).unwrap())
                }
                None => request.headers_mut().remove(*name),
            };
        }
        parse_upgrade(&request.into_parts().0).is_some()
    }

    #[test]
    fn an_upgrade_requires_all_websocket_headers() {
        assert!(requested(&[]));
        for change in [
            ("connection", Some("keep-alive")),
            ("connection", None),
            ("upgrade", Some("h2c")),
            ("upgrade", Some("websocket, h2c")),
            ("upgrade", None),
            ("sec-websocket-version", Some("8")),
            ("sec-websocket-version", None),
            ("sec-websocket-key", None),
        ] {
            assert!(!requested(&[change]), "{change:?}");
        }
    }
}
