//! Builds the request to `envoy.service.auth.v3.Authorization`, and interprets its response.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode, Version};
use prost::Message;
use router::RequestInfo;

use super::envoy_messages as wire;
use crate::protocol::headers::RequestSource;

pub(super) const CHECK_PATH: &str = "/envoy.service.auth.v3.Authorization/Check";

/// The attributes `source`, `destination`, `request.http` and `context_extensions`.
pub(super) struct CheckRequest<'a> {
    pub(super) info: &'a RequestInfo<'a>,
    pub(super) source: &'a RequestSource<'a>,
    pub(super) host: &'a str,
    /// The namespace of the route. A client cannot invent one, as it can a host below a wildcard.
    pub(super) namespace: &'a str,
    pub(super) id: &'a [u8],
    /// Empty unless the body is forwarded.
    pub(super) body: &'a [u8],
    /// The length of the request body in bytes, if it is known.
    pub(super) size: Option<u64>,
}

impl CheckRequest<'_> {
    pub(super) fn encode(&self) -> Vec<u8> {
        let CheckRequest { info, source, host, namespace, id, body, size } = *self;
        let scheme = if info.https { "https" } else { "http" };

        let pseudo = [(":authority", host), (":method", info.method), (":path", info.target), (":scheme", scheme)];
        let mut headers: BTreeMap<_, _> = pseudo.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        for name in info.headers.keys() {
            let values = info.headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
            headers.insert(name.to_string(), values.collect::<Vec<_>>().join(","));
        }

        // A backend may read each line on its own, so a firewall needs them unjoined too.
        let lines = info.headers.iter().map(|(name, value)| wire::HeaderValue {
            key: name.as_str().into(),
            value: Vec::new(),
            raw_value: value.as_bytes().to_vec(),
        });

        let protocol = match source.version {
            Version::HTTP_10 => "HTTP/1.0",
            Version::HTTP_2 => "HTTP/2",
            Version::HTTP_3 => "HTTP/3",
            _ => "HTTP/1.1",
        };
        let http = wire::HttpRequest {
            id: id.to_vec(),
            method: info.method.to_owned(),
            headers,
            path: info.target.to_owned(),
            host: host.to_owned(),
            scheme: scheme.to_owned(),
            size: size.and_then(|size| size.try_into().ok()).unwrap_or(-1),
            protocol: protocol.to_owned(),
            body: body_text(body),
            raw_body: body.to_vec(),
            header_map: Some(wire::HeaderMap { headers: lines.collect() }),
        };

        let principal = source.certificate.and_then(|certificate| certificate.principal.clone()).unwrap_or_default();
        let attributes = wire::AttributeContext {
            source: Some(wire::Peer { principal, ..peer(source.client_socket()) }),
            destination: Some(source.local.map(peer).unwrap_or_default()),
            request: Some(wire::Request { http: Some(http) }),
            context_extensions: [("namespace".to_owned(), namespace.to_owned())].into(),
        };
        wire::CheckRequest { attributes: Some(attributes) }.encode_to_vec()
    }
}

/// Replaces each byte that is not UTF-8 with `!`, as Envoy does. U+FFFD would triple the size of a binary body.
fn body_text(body: &[u8]) -> String {
    let mut text = String::with_capacity(body.len());
    for chunk in body.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|_| '!'));
    }
    text
}

fn peer(address: SocketAddr) -> wire::Peer {
    let socket =
        wire::SocketAddress { address: address.ip().to_canonical().to_string(), port_value: address.port().into() };
    wire::Peer { address: Some(wire::Address { socket_address: Some(socket) }), principal: String::new() }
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
        let wire::CheckResponse { status, denied_response, ok_response, error_response } =
            Message::decode(message).ok()?;
        if let Some(error) = error_response {
            return CheckResponse::denied(error, StatusCode::INTERNAL_SERVER_ERROR);
        }

        let is_ok = status.map_or(ok_response.is_some(), |status| status.code == 0);
        if !is_ok || denied_response.is_some() {
            return CheckResponse::denied(denied_response.unwrap_or_default(), StatusCode::FORBIDDEN);
        }

        let ok = ok_response.unwrap_or_default();
        let headers_to_remove: Vec<_> =
            ok.headers_to_remove.iter().filter_map(|name| HeaderName::from_bytes(name).ok()).collect();
        if headers_to_remove.len() > HEADERS_MAX {
            return None;
        }
        let response_headers = headers(ok.response_headers_to_add)?;
        Some(CheckResponse::Ok { headers: headers(ok.headers)?, headers_to_remove, response_headers })
    }

    fn denied(response: wire::DeniedHttpResponse, default_status: StatusCode) -> Option<CheckResponse> {
        let status = match response.status.unwrap_or_default().code {
            0 => default_status,
            code => StatusCode::from_u16(code.try_into().ok()?).ok()?,
        };
        Some(CheckResponse::Denied { status, headers: headers(response.headers)?, body: response.body.into() })
    }
}

/// Limits the headers in one list, well below the capacity of a `HeaderMap`.
const HEADERS_MAX: usize = config::limits::HEADER_CHANGES_MAX;

fn headers(options: Vec<wire::HeaderValueOption>) -> Option<Vec<Header>> {
    if options.len() > HEADERS_MAX {
        return None;
    }
    options.into_iter().map(header).collect()
}

fn header(option: wire::HeaderValueOption) -> Option<Header> {
    let wire::HeaderValue { key, value, raw_value } = option.header?;
    let action = match option.append_action {
        _ if option.append.is_some_and(|append| append.value) => HeaderAction::Append,
        // Action 0 cannot be told from an unset field, which must replace the client's value.
        0 | 2 => HeaderAction::Overwrite,
        1 => HeaderAction::AddIfAbsent,
        3 => HeaderAction::OverwriteIfExists,
        _ => return None,
    };
    let value = if value.is_empty() { raw_value } else { value };
    Some(Header { name: HeaderName::from_bytes(&key).ok()?, value: HeaderValue::from_bytes(&value).ok()?, action })
}

#[cfg(test)]
mod tests {
    use router::{Hop, MatchBudget};

    use super::*;
    use crate::protocol::headers::{CertificateHeaders, ForwardingOptions};
    use crate::protocol::validate::Authority;

    /// Returns the attributes that the service receives.
    fn attributes(source: &RequestSource<'_>, body: &[u8]) -> wire::AttributeContext {
        let (head, ()) = http::Request::new(()).into_parts();
        let budget = MatchBudget::default();
        let info = source.request_info(&head, "/", None, &budget);
        let request =
            CheckRequest { info: &info, source, host: "a.example", namespace: "a", id: b"", body, size: None };
        wire::CheckRequest::decode(&request.encode()[..]).unwrap().attributes.unwrap()
    }

    #[test]
    fn bytes_that_are_not_utf_8_hide_no_other_part_of_the_body() {
        let authority = Authority { written: "a.example".to_owned(), host: "a.example".to_owned() };
        let options = ForwardingOptions::default();
        let client = Hop { address: [192, 0, 2, 1].into(), https: true, port: 443 };
        let source = RequestSource::direct(client, &authority, &options);
        for (body, text) in [
            ("q=DROP TABLE&x=é".as_bytes(), "q=DROP TABLE&x=é"),
            (b"x=\xff\xfe&q=DROP TABLE", "x=!!&q=DROP TABLE"),
            (b"q=DROP TABLE&cut=\xc3", "q=DROP TABLE&cut=!"),
        ] {
            let http = attributes(&source, body).request.unwrap().http.unwrap();
            assert_eq!((http.body.as_str(), &http.raw_body[..]), (text, body));
        }
    }

    #[test]
    fn the_service_learns_the_principal_the_protocol_and_only_a_port_that_is_the_clients() {
        let authority = Authority { written: "a.example".to_owned(), host: "a.example".to_owned() };
        let options = ForwardingOptions::default();
        let client = Hop { address: [192, 0, 2, 1].into(), https: true, port: 443 };
        let certificate = CertificateHeaders {
            verify: HeaderValue::from_static("SUCCESS"),
            subject: None,
            issuer: None,
            pem: None,
            principal: Some("spiffe://a/b".to_owned()),
            variables: Vec::new(),
        };
        let direct = RequestSource { peer_port: 4711, ..RequestSource::direct(client, &authority, &options) };
        for (source, expected) in [
            (direct, "192.0.2.1:4711 HTTP/1.1 "),
            (
                RequestSource { peer: [10, 0, 0, 1].into(), version: Version::HTTP_10, ..direct },
                "192.0.2.1:0 HTTP/1.0 ",
            ),
            (
                RequestSource { certificate: Some(&certificate), version: Version::HTTP_2, ..direct },
                "192.0.2.1:4711 HTTP/2 spiffe://a/b",
            ),
        ] {
            let attributes = attributes(&source, b"");
            let wire::Peer { address, principal } = attributes.source.unwrap();
            let wire::SocketAddress { address, port_value } = address.unwrap().socket_address.unwrap();
            let protocol = attributes.request.unwrap().http.unwrap().protocol;
            assert_eq!(format!("{address}:{port_value} {protocol} {principal}"), expected);
        }
    }

    #[test]
    fn each_list_of_headers_is_limited() {
        // `headers`, `headers_to_remove` and `response_headers_to_add` of `OkHttpResponse`, each with the name `a`.
        for entry in [&b"\x12\x05\x0a\x03\x0a\x01a"[..], b"\x2a\x01a", b"\x32\x05\x0a\x03\x0a\x01a"] {
            for (count, is_valid) in [(HEADERS_MAX, true), (HEADERS_MAX + 1, false), (10 * HEADERS_MAX, false)] {
                let mut message = Vec::new();
                prost::encoding::bytes::encode(3, &entry.repeat(count), &mut message);
                assert_eq!(CheckResponse::decode(&message).is_some(), is_valid, "{count} of {entry:?}");
            }
        }
    }
}
