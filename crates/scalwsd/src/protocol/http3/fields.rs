//! Builds a request head or trailers from a field section, and rejects malformed ones (RFC 9114 sections 4.2 and 4.3).

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, TE};
use http::request::Parts;
use http::uri::{self, Authority, PathAndQuery, Scheme};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, Version};

use super::error::Error;
use super::qpack::FieldReader;
use super::static_table::Name;

/// The capacity that the headers of a request start with. It saves the smallest steps of growth.
const INITIAL_HEADERS: usize = 12;

#[derive(Default)]
struct PseudoHeaders {
    authority: Option<Bytes>,
    method: Option<Bytes>,
    path: Option<Bytes>,
    scheme: Option<Bytes>,
}

/// Decodes a request head. As in HTTP/2, split `cookie` fields stay separate until the request is forwarded.
pub(super) fn head(section: &[u8], limit: u32) -> Result<Parts, Error> {
    let mut reader = FieldReader::new(section, limit)?;
    let mut pseudo = PseudoHeaders::default();
    let mut headers = HeaderMap::with_capacity(INITIAL_HEADERS);

    while let Some((name, value)) = reader.next()? {
        let slot = match name {
            Name::Regular(name) => {
                append(&mut headers, name, value)?;
                continue;
            }
            Name::Authority => &mut pseudo.authority,
            Name::Method => &mut pseudo.method,
            Name::Path => &mut pseudo.path,
            Name::Scheme => &mut pseudo.scheme,
            Name::Status => return Err(Error::malformed(":status in a request")),
        };
        if !headers.is_empty() {
            return Err(Error::malformed("a pseudo-header follows a regular field"));
        }
        if slot.is_some() {
            return Err(Error::malformed("duplicate pseudo-header"));
        }
        *slot = Some(value);
    }

    let method = pseudo.method.as_ref().ok_or(Error::malformed("missing :method"))?;
    let (mut head, ()) = Request::new(()).into_parts();
    head.method = Method::from_bytes(method).or(Err(Error::malformed("invalid :method")))?;
    head.uri = target(&head.method, pseudo)?;
    head.version = Version::HTTP_3;
    head.headers = headers;
    Ok(head)
}

pub(super) fn trailers(section: &[u8], limit: u32) -> Result<HeaderMap, Error> {
    let mut reader = FieldReader::new(section, limit)?;
    let mut trailers = HeaderMap::new();
    while let Some((name, value)) = reader.next()? {
        let Name::Regular(name) = name else {
            return Err(Error::malformed("a pseudo-header in trailers"));
        };
        append(&mut trailers, name, value)?;
    }
    Ok(trailers)
}

/// Returns the length that all `content-length` fields agree on.
pub(super) fn content_length(headers: &HeaderMap) -> Result<Option<u64>, Error> {
    let mut agreed = None;
    for value in headers.get_all(CONTENT_LENGTH) {
        let length = parse_length(value).ok_or(Error::malformed("invalid Content-Length"))?;
        if agreed.is_some_and(|earlier| earlier != length) {
            return Err(Error::malformed("conflicting Content-Length"));
        }
        agreed = Some(length);
    }
    Ok(agreed)
}

/// Whether a field makes any HTTP/3 message malformed (RFC 9114 section 4.2).
pub(super) fn is_connection_specific(name: &HeaderName) -> bool {
    matches!(name.as_str(), "connection" | "keep-alive" | "proxy-connection" | "transfer-encoding" | "upgrade")
}

fn parse_length(value: &HeaderValue) -> Option<u64> {
    // `parse` accepts a sign, and the limit of 19 digits is that of HTTP/2 requests.
    let digits = value.to_str().ok()?;
    if digits.starts_with('+') || digits.len() > 19 {
        return None;
    }
    digits.parse().ok()
}

fn append(fields: &mut HeaderMap, name: HeaderName, value: Bytes) -> Result<(), Error> {
    if is_connection_specific(&name) {
        return Err(Error::malformed("connection-specific field"));
    }
    if name == TE && value != "trailers" {
        return Err(Error::malformed("TE is not \"trailers\""));
    }

    let value = HeaderValue::from_maybe_shared(value).or(Err(Error::malformed("invalid field value")))?;
    fields.try_append(name, value).or(Err(Error::HeadTooLarge))?;
    Ok(())
}

fn target(method: &Method, pseudo: PseudoHeaders) -> Result<Uri, Error> {
    let mut parts = uri::Parts::default();
    if let Some(authority) = pseudo.authority {
        let authority = Authority::from_maybe_shared(authority).or(Err(Error::malformed("invalid :authority")))?;
        parts.authority = Some(authority);
    }

    if method == Method::CONNECT {
        if parts.authority.is_none() || pseudo.scheme.is_some() || pseudo.path.is_some() {
            return Err(Error::malformed("CONNECT needs :authority, and neither :scheme nor :path"));
        }
    } else {
        let scheme = pseudo.scheme.ok_or(Error::malformed("missing :scheme"))?;
        let scheme = Scheme::try_from(&scheme[..]).or(Err(Error::malformed("invalid :scheme")))?;
        // A `Uri` cannot have a scheme without an authority.
        if parts.authority.is_some() {
            parts.scheme = Some(scheme);
        }
        parts.path_and_query = Some(path(pseudo.path.unwrap_or_default())?);
    }
    Uri::from_parts(parts).or(Err(Error::malformed("invalid request target")))
}

fn path(text: Bytes) -> Result<PathAndQuery, Error> {
    if text.is_empty() {
        return Err(Error::malformed("missing :path"));
    }
    // `PathAndQuery` drops a fragment without validating it.
    if str::from_utf8(&text).is_err() || memchr::memchr3(b'\r', b'\n', 0, &text).is_some() {
        return Err(Error::malformed("invalid :path"));
    }
    PathAndQuery::from_maybe_shared(text).or(Err(Error::malformed("invalid :path")))
}
