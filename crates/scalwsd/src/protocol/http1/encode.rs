//! Writes request heads, response heads and the last chunk (RFC 9112 sections 3 to 7).
//!
//! `Content-Length` and `Transfer-Encoding` always follow from the [`Framing`], whatever the header map contains.

use std::time::SystemTime;

use http::header::{
    AUTHORIZATION, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, DATE, HOST,
    MAX_FORWARDS, SET_COOKIE, TE, TRAILER, TRANSFER_ENCODING,
};
use http::{HeaderMap, HeaderName, Request, Response, Version};

use super::Framing;
use super::spelling::Spelling;
use crate::protocol::headers::tokens;

/// Fields that must be known before the content (RFC 9110 section 6.5.1).
const NOT_IN_TRAILERS: [HeaderName; 12] = [
    AUTHORIZATION,
    CACHE_CONTROL,
    CONTENT_ENCODING,
    CONTENT_LENGTH,
    CONTENT_RANGE,
    CONTENT_TYPE,
    HOST,
    MAX_FORWARDS,
    SET_COOKIE,
    TE,
    TRAILER,
    TRANSFER_ENCODING,
];
const DECLARED_TRAILERS_MAX: usize = 128;

/// Appends an HTTP/1.1 request head. A length of 0 is written only if the request has a `Content-Length`.
pub fn request<B>(out: &mut Vec<u8>, request: &Request<B>, framing: Framing) {
    out.extend_from_slice(request.method().as_str().as_bytes());
    out.push(b' ');
    out.extend_from_slice(request.uri().path().as_bytes());
    if let Some(query) = request.uri().query() {
        out.push(b'?');
        out.extend_from_slice(query.as_bytes());
    }
    out.extend_from_slice(b" HTTP/1.1\r\n");
    let is_implicit = framing == Framing::Length(0) && !request.headers().contains_key(CONTENT_LENGTH);
    fields(out, request.headers(), request.extensions().get(), (!is_implicit).then_some(framing));
    out.extend_from_slice(b"\r\n");
}

/// Appends a response head, with a `Date` if it has none (RFC 9110 section 6.6.1). `None` declares no framing.
pub fn response<B>(out: &mut Vec<u8>, response: &Response<B>, version: Version, framing: Option<Framing>) {
    let status = response.status();
    let spelling = response.extensions().get::<Spelling>();
    out.extend_from_slice(if version == Version::HTTP_10 { b"HTTP/1.0 " } else { b"HTTP/1.1 " });
    out.extend_from_slice(status.as_str().as_bytes());
    out.push(b' ');
    let reason = spelling.and_then(|spelling| spelling.reason(status));
    out.extend_from_slice(reason.unwrap_or_else(|| status.canonical_reason().unwrap_or_default().as_bytes()));
    out.extend_from_slice(b"\r\n");
    fields(out, response.headers(), spelling, framing);
    if !response.headers().contains_key(DATE) {
        field(out, &DATE, httpdate::fmt_http_date(SystemTime::now()).as_bytes(), None);
    }
    out.extend_from_slice(b"\r\n");
}

fn fields(out: &mut Vec<u8>, headers: &HeaderMap, spelling: Option<&Spelling>, framing: Option<Framing>) {
    for (name, value) in headers {
        if !matches!(*name, CONTENT_LENGTH | TRANSFER_ENCODING) {
            field(out, name, value.as_bytes(), spelling);
        }
    }
    match framing {
        Some(Framing::Length(length)) => {
            field(out, &CONTENT_LENGTH, itoa::Buffer::new().format(length).as_bytes(), spelling);
        }
        Some(Framing::Chunked) => field(out, &TRANSFER_ENCODING, b"chunked", spelling),
        Some(Framing::UntilClose) | None => {}
    }
}

fn field(out: &mut Vec<u8>, name: &HeaderName, value: &[u8], spelling: Option<&Spelling>) {
    let name = name.as_str().as_bytes();
    out.extend_from_slice(spelling.and_then(|spelling| spelling.name(name)).unwrap_or(name));
    out.extend_from_slice(b": ");
    out.extend_from_slice(value);
    out.extend_from_slice(b"\r\n");
}

/// Returns the trailers that `Trailer` announces and that may be sent (RFC 9110 section 6.6.2).
pub fn declared_trailers(headers: &HeaderMap) -> Vec<HeaderName> {
    let names = headers.get_all(TRAILER).iter().flat_map(|value| tokens(value.as_bytes()));
    let names = names.filter_map(|name| HeaderName::from_bytes(name).ok());
    names.filter(|name| !NOT_IN_TRAILERS.contains(name)).take(DECLARED_TRAILERS_MAX).collect()
}

/// Appends the end of a chunked body, with those of the `trailers` that were `declared`.
pub fn last_chunk(out: &mut Vec<u8>, trailers: &HeaderMap, declared: &[HeaderName]) {
    out.extend_from_slice(b"0\r\n");
    for (name, value) in trailers.iter().filter(|(name, _)| declared.contains(name)) {
        field(out, name, value.as_bytes(), None);
    }
    out.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_framing_replaces_the_length_fields_of_the_map() {
        let forged = Request::put("http://a?q").header(CONTENT_LENGTH, 1).header(CONTENT_LENGTH, 2);
        let forged = forged.header(TRANSFER_ENCODING, "gzip").body(()).unwrap();
        for (framing, expected) in
            [(Framing::Length(0), "content-length: 0"), (Framing::Chunked, "transfer-encoding: chunked")]
        {
            let mut out = Vec::new();
            request(&mut out, &forged, framing);
            assert_eq!(String::from_utf8(out).unwrap(), format!("PUT /?q HTTP/1.1\r\n{expected}\r\n\r\n"));
        }
    }

    #[test]
    fn only_declared_and_allowed_trailers_are_sent() {
        let map =
            |pairs: &[(&str, &str)]| pairs.iter().map(|(n, v)| (n.parse().unwrap(), v.parse().unwrap())).collect();
        let (declared, mut out) = (declared_trailers(&map(&[("trailer", "A, Host")])), Vec::new());
        last_chunk(&mut out, &map(&[("a", "1"), ("b", "2"), ("host", "3")]), &declared);
        assert_eq!(out, b"0\r\na: 1\r\n\r\n");
    }

    #[test]
    fn a_response_has_exactly_one_date() {
        for head in [Response::builder(), Response::builder().header(DATE, "Sun, 06 Nov 1994 08:49:37 GMT")] {
            let mut out = Vec::new();
            response(&mut out, &head.body(()).unwrap(), Version::HTTP_11, None);
            assert_eq!(String::from_utf8(out).unwrap().to_lowercase().matches("\r\ndate: ").count(), 1);
        }
    }
}
