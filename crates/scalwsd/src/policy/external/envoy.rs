//! Encodes and decodes the messages of `envoy.service.auth.v3.Authorization`.

use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode};
use router::RequestInfo;

use super::protobuf::{Fields, Writer};

pub(super) const CHECK_PATH: &str = "/envoy.service.auth.v3.Authorization/Check";

/// Encodes a `CheckRequest` with the attributes `source.address` and `request.http`.
pub(super) fn check_request(info: &RequestInfo<'_>, host: &str, id: &[u8], body: &[u8]) -> Vec<u8> {
    let new = Writer::default;
    let scheme = if info.https { "https" } else { "http" };
    // `HttpRequest`: id, method, path, host, scheme.
    let mut http = new().bytes(1, id).bytes(2, info.method).bytes(4, info.target).bytes(5, host).bytes(6, scheme);
    // `headers` is a map of UTF-8 strings.
    for (name, value) in [(":authority", host), (":method", info.method), (":path", info.target), (":scheme", scheme)] {
        http = http.bytes(3, new().bytes(1, name).bytes(2, value));
    }
    for name in info.headers.keys() {
        let values = info.headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
        http = http.bytes(3, new().bytes(1, name).bytes(2, values.collect::<Vec<_>>().join(",")));
    }
    if !body.is_empty() {
        // `size`, `raw_body` and `body`, which is a string.
        http = http.integer(9, body.len() as u64).bytes(12, body).bytes(11, str::from_utf8(body).unwrap_or_default());
    }
    // `Peer.address.socket_address.address`
    let source = new().bytes(1, new().bytes(1, new().bytes(2, info.client.to_string())));
    // `attributes`, with `source` and `request.http`.
    new().bytes(1, new().bytes(1, source).bytes(4, new().bytes(2, http))).finish()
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
    pub(super) append: bool,
}

impl CheckResponse {
    /// Returns `None` if the message is malformed or has an invalid header. An empty message is a denial.
    pub(super) fn decode(message: &[u8]) -> Option<CheckResponse> {
        const STATUS: u64 = 1;
        const DENIED_RESPONSE: u64 = 2;
        const OK_RESPONSE: u64 = 3;
        let response = Fields::decode(message)?;
        let has = |field| response.bytes(field).is_some();
        if response.message(STATUS)?.integer(1) == 0 && !has(DENIED_RESPONSE) && (has(STATUS) || has(OK_RESPONSE)) {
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
        let denied = response.message(DENIED_RESPONSE)?;
        let status = match denied.message(1)?.integer(1) {
            0 => StatusCode::FORBIDDEN,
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
            append: option.message(2)?.integer(1) != 0,
        })
    };
    message.repeated(field).map(decode).collect::<Option<Vec<_>>>().filter(|headers| headers.len() <= HEADERS_MAX)
}
