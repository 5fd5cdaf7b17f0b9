//! The static table of QPACK (RFC 9204 appendix A).

use std::sync::LazyLock;

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

/// The name of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Name {
    Authority,
    Method,
    Path,
    Scheme,
    Status,
    Regular(HeaderName),
}

/// How much of a field an entry of the table supplies.
pub(super) enum Match {
    NameAndValue(usize),
    Name(usize),
    None,
}

/// The indices of the entries of each regular name.
static INDICES: LazyLock<HeaderMap<usize>> = LazyLock::new(|| {
    let mut indices = HeaderMap::default();
    for (index, (name, _)) in ENTRIES.iter().enumerate() {
        if let Name::Regular(name) = name {
            indices.append(name, index);
        }
    }
    indices
});

pub(super) fn find(name: &HeaderName, value: &HeaderValue) -> Match {
    let mut found = Match::None;
    for &index in INDICES.get_all(name) {
        if value == ENTRIES[index].1 {
            return Match::NameAndValue(index);
        }
        found = Match::Name(index);
    }
    found
}

pub(super) fn find_status(status: StatusCode) -> Match {
    let mut indices = (24..=28).chain(63..=71);
    match indices.find(|&index| ENTRIES[index].1 == status.as_str()) {
        Some(index) => Match::NameAndValue(index),
        None => Match::Name(24),
    }
}

const fn regular(name: &'static str) -> Name {
    Name::Regular(HeaderName::from_static(name))
}

pub(super) static ENTRIES: [(Name, &str); 99] = [
    (Name::Authority, ""),
    (Name::Path, "/"),
    (regular("age"), "0"),
    (regular("content-disposition"), ""),
    (regular("content-length"), "0"),
    (regular("cookie"), ""),
    (regular("date"), ""),
    (regular("etag"), ""),
    (regular("if-modified-since"), ""),
    (regular("if-none-match"), ""),
    (regular("last-modified"), ""),
    (regular("link"), ""),
    (regular("location"), ""),
    (regular("referer"), ""),
    (regular("set-cookie"), ""),
    (Name::Method, "CONNECT"),
    (Name::Method, "DELETE"),
    (Name::Method, "GET"),
    (Name::Method, "HEAD"),
    (Name::Method, "OPTIONS"),
    (Name::Method, "POST"),
    (Name::Method, "PUT"),
    (Name::Scheme, "http"),
    (Name::Scheme, "https"),
    (Name::Status, "103"),
    (Name::Status, "200"),
    (Name::Status, "304"),
    (Name::Status, "404"),
    (Name::Status, "503"),
    (regular("accept"), "*/*"),
    (regular("accept"), "application/dns-message"),
    (regular("accept-encoding"), "gzip, deflate, br"),
    (regular("accept-ranges"), "bytes"),
    (regular("access-control-allow-headers"), "cache-control"),
    (regular("access-control-allow-headers"), "content-type"),
    (regular("access-control-allow-origin"), "*"),
    (regular("cache-control"), "max-age=0"),
    (regular("cache-control"), "max-age=2592000"),
    (regular("cache-control"), "max-age=604800"),
    (regular("cache-control"), "no-cache"),
    (regular("cache-control"), "no-store"),
    (regular("cache-control"), "public, max-age=31536000"),
    (regular("content-encoding"), "br"),
    (regular("content-encoding"), "gzip"),
    (regular("content-type"), "application/dns-message"),
    (regular("content-type"), "application/javascript"),
    (regular("content-type"), "application/json"),
    (regular("content-type"), "application/x-www-form-urlencoded"),
    (regular("content-type"), "image/gif"),
    (regular("content-type"), "image/jpeg"),
    (regular("content-type"), "image/png"),
    (regular("content-type"), "text/css"),
    (regular("content-type"), "text/html; charset=utf-8"),
    (regular("content-type"), "text/plain"),
    (regular("content-type"), "text/plain;charset=utf-8"),
    (regular("range"), "bytes=0-"),
    (regular("strict-transport-security"), "max-age=31536000"),
    (regular("strict-transport-security"), "max-age=31536000; includesubdomains"),
    (regular("strict-transport-security"), "max-age=31536000; includesubdomains; preload"),
    (regular("vary"), "accept-encoding"),
    (regular("vary"), "origin"),
    (regular("x-content-type-options"), "nosniff"),
    (regular("x-xss-protection"), "1; mode=block"),
    (Name::Status, "100"),
    (Name::Status, "204"),
    (Name::Status, "206"),
    (Name::Status, "302"),
    (Name::Status, "400"),
    (Name::Status, "403"),
    (Name::Status, "421"),
    (Name::Status, "425"),
    (Name::Status, "500"),
    (regular("accept-language"), ""),
    (regular("access-control-allow-credentials"), "FALSE"),
    (regular("access-control-allow-credentials"), "TRUE"),
    (regular("access-control-allow-headers"), "*"),
    (regular("access-control-allow-methods"), "get"),
    (regular("access-control-allow-methods"), "get, post, options"),
    (regular("access-control-allow-methods"), "options"),
    (regular("access-control-expose-headers"), "content-length"),
    (regular("access-control-request-headers"), "content-type"),
    (regular("access-control-request-method"), "get"),
    (regular("access-control-request-method"), "post"),
    (regular("alt-svc"), "clear"),
    (regular("authorization"), ""),
    (regular("content-security-policy"), "script-src 'none'; object-src 'none'; base-uri 'none'"),
    (regular("early-data"), "1"),
    (regular("expect-ct"), ""),
    (regular("forwarded"), ""),
    (regular("if-range"), ""),
    (regular("origin"), ""),
    (regular("purpose"), "prefetch"),
    (regular("server"), ""),
    (regular("timing-allow-origin"), "*"),
    (regular("upgrade-insecure-requests"), "1"),
    (regular("user-agent"), ""),
    (regular("x-forwarded-for"), ""),
    (regular("x-frame-options"), "deny"),
    (regular("x-frame-options"), "sameorigin"),
];
