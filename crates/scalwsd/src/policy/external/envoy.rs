//! Encodes and decodes the messages of `envoy.service.auth.v3.Authorization`.

use std::net::SocketAddr;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode, Version};
use router::RequestInfo;

use super::protobuf::{Fields, Writer};
use crate::protocol::headers::Origin;

pub(super) const CHECK_PATH: &str = "/envoy.service.auth.v3.Authorization/Check";

/// The attributes `source`, `destination` and `request.http`.
pub(super) struct CheckRequest<'a> {
    pub(super) info: &'a RequestInfo<'a>,
    pub(super) origin: &'a Origin<'a>,
    pub(super) host: &'a str,
    pub(super) id: &'a [u8],
    /// Empty unless the body is forwarded.
    pub(super) body: &'a [u8],
    /// The length of the request body in bytes, if it is known.
    pub(super) size: Option<u64>,
}

impl CheckRequest<'_> {
    pub(super) fn encode(&self) -> Vec<u8> {
        let CheckRequest { info, origin, host, id, body, size } = *self;
        let new = Writer::default;
        let scheme = if info.https { "https" } else { "http" };
        // `HttpRequest`: id, method, path, host, scheme.
        let mut http = new().bytes(1, id).bytes(2, info.method).bytes(4, info.target).bytes(5, host).bytes(6, scheme);
        // `headers` is a map of UTF-8 strings.
        for (name, value) in
            [(":authority", host), (":method", info.method), (":path", info.target), (":scheme", scheme)]
        {
            http = http.bytes(3, new().bytes(1, name).bytes(2, value));
        }
        for name in info.headers.keys() {
            let values = info.headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
            http = http.bytes(3, new().bytes(1, name).bytes(2, values.collect::<Vec<_>>().join(",")));
        }
        let protocol = match origin.version {
            Version::HTTP_10 => "HTTP/1.0",
            Version::HTTP_2 => "HTTP/2",
            _ => "HTTP/1.1",
        };
        // `size` is an int64, and -1 if unknown.
        http = http.integer(9, size.unwrap_or(u64::MAX)).bytes(10, protocol);
        if !body.is_empty() {
            // `raw_body` and `body`, which is a string.
            http = http.bytes(12, body).bytes(11, str::from_utf8(body).unwrap_or_default());
        }
        // Forwarding headers do not carry the client's port.
        let port = if info.client == origin.peer { origin.peer_port } else { 0 };
        let principal = origin.certificate.and_then(|certificate| certificate.principal.as_deref());
        let source = peer((info.client, port).into()).bytes(4, principal.unwrap_or_default());
        let destination = origin.local.map(peer).unwrap_or_default();
        new().bytes(1, new().bytes(1, source).bytes(2, destination).bytes(4, new().bytes(2, http))).finish()
    }
}

/// Encodes a `Peer` with `address.socket_address`.
fn peer(address: SocketAddr) -> Writer {
    let new = Writer::default;
    let socket = new().bytes(2, address.ip().to_canonical().to_string()).integer(3, address.port().into());
    new().bytes(1, new().bytes(1, socket))
}

/// The decision of the service.
pub(super) enum CheckResponse {
    Ok { headers: Vec<Header>, headers_to_remove: Vec<HeaderName>, response_headers: Vec<Header> },
    Denied { status: StatusCode, headers: Vec<Header>, body: Bytes },
}

/// A `HeaderValueOption`.
pub(super) struct Header {
    pub(super) name: HeaderName,
    pub(super) value: HeaderValue,
    pub(super) action: HeaderAction,
}

/// The combination of `append` and `append_action`.
#[derive(Clone, Copy)]
pub(super) enum HeaderAction {
    Append,
    AddIfAbsent,
    Overwrite,
    OverwriteIfExists,
}

impl CheckResponse {
    /// Returns `None` if the message is malformed or has an invalid header. An empty message is a denial.
    pub(super) fn decode(message: &[u8]) -> Option<CheckResponse> {
        const STATUS: u64 = 1;
        const DENIED_RESPONSE: u64 = 2;
        const OK_RESPONSE: u64 = 3;
        const ERROR_RESPONSE: u64 = 5;
        let response = Fields::decode(message)?;
        let has = |field| response.bytes(field).is_some();
        let (denial, default_status) = if has(ERROR_RESPONSE) {
            (ERROR_RESPONSE, StatusCode::INTERNAL_SERVER_ERROR)
        } else {
            (DENIED_RESPONSE, StatusCode::FORBIDDEN)
        };
        if response.message(STATUS)?.integer(1) == 0 && !has(denial) && (has(STATUS) || has(OK_RESPONSE)) {
            let ok = response.message(OK_RESPONSE)?;
            let headers_to_remove = ok.repeated(5).filter_map(|name| HeaderName::from_bytes(name).ok());
            let headers_to_remove =
                Some(headers_to_remove.collect::<Vec<_>>()).filter(|names| names.len() <= HEADERS_MAX)?;
            return Some(CheckResponse::Ok {
                headers: headers(&ok, 2)?,
                headers_to_remove,
                response_headers: headers(&ok, 6)?,
            });
        }
        let denied = response.message(denial)?;
        let status = match denied.message(1)?.integer(1) {
            0 => default_status,
            code => StatusCode::from_u16(code.try_into().ok()?).ok()?,
        };
        let body = Bytes::copy_from_slice(denied.bytes(3).unwrap_or_default());
        Some(CheckResponse::Denied { status, headers: headers(&denied, 2)?, body })
    }
}

/// Limits the headers in one list, well below the capacity of a `HeaderMap`.
const HEADERS_MAX: usize = config::limits::HEADER_CHANGES_MAX;

fn headers(message: &Fields<'_>, field: u64) -> Option<Vec<Header>> {
    let decode = |option| {
        let option = Fields::decode(option)?;
        let header = option.message(1)?;
        // `value` or `raw_value`.
        let value = header.bytes(2).or(header.bytes(3)).unwrap_or_default();
        Some(Header {
            name: HeaderName::from_bytes(header.bytes(1)?).ok()?,
            value: HeaderValue::from_bytes(value).ok()?,
            action: match (option.message(2)?.integer(1), option.integer(3)) {
                (1.., _) => HeaderAction::Append,
                // Action 0 cannot be told from an unset field, which must replace the client's value.
                (0, 0 | 2) => HeaderAction::Overwrite,
                (0, 1) => HeaderAction::AddIfAbsent,
                (0, 3) => HeaderAction::OverwriteIfExists,
                _ => return None,
            },
        })
    };
    message.repeated(field).map(decode).collect::<Option<Vec<_>>>().filter(|headers| headers.len() <= HEADERS_MAX)
}
